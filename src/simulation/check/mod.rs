//! The checkers. They observe inputs, outputs, replies, trees and disks, and never influence a server.
//!
//! `history` keeps the one order of committed transactions and its tree, `writes` recomputes each write, `protocol`
//! watches what a server sends and applies, `sessions` watches expiry, `files` compares disks, `healing`
//! watches members that have lost data, `holding` watches held connections,
//! `report` asks what admin
//! commands ask, and `model` evaluates a finished trace. What clients check for themselves is in `clients`. Names such as
//! I1 and D1 are those of `docs/invariants.md`.

mod files;
mod healing;
mod history;
mod holding;
mod keeper;
mod model;
mod protocol;
mod report;
mod sessions;
mod writes;

pub use files::{Files, Transactions, snapshot_of};
pub use healing::{Harm, Loss, Servers};
pub use history::{Found, History, Seen, first_tree, read_backup};
pub use model::{Step, Summary, evaluate};
pub use protocol::{LinkView, RoleView};
pub use writes::Issued;
