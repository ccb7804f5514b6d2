//! The table of admin commands and their output, as four-letter word text and as the admin server's JSON.
//!
//! It renders a [`View`] that the server fills in. Must not depend on the server, reactors or the data tree.

pub mod commands;
pub mod environment;
pub mod four_letter;
pub mod jackson;
pub(crate) mod java_text;
pub mod json;
mod monitor;
pub mod process;
pub mod prometheus;
mod text;
pub mod top;
pub mod version;
pub mod view;

#[cfg(test)]
mod json_tests;
#[cfg(test)]
mod prometheus_tests;
#[cfg(test)]
mod queries_tests;
#[cfg(test)]
mod tests;

pub use commands::{Command, Effect, Part, Work};
pub use view::View;
