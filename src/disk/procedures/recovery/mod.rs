//! Recovery: rebuilds a server's state from its data directories, at startup and after a TRUNC sync.
//!
//! [`replay`] loads a snapshot and replays the logs, and [`epochs`] reconciles the epoch files with the result. The
//! offline tools use both. [`startup`] applies the server's configuration and builds its tree. [`self_healing`] starts
//! a member without data if its files are damaged.

pub(crate) mod epochs;
pub(crate) mod replay;
mod self_healing;
pub(super) mod startup;
