//! Recovery: rebuilds a server's state from its data directories, at startup and after a TRUNC sync.
//!
//! [`replay`] loads a snapshot and replays the logs, and [`epochs`] reconciles the epoch files with the result. The
//! offline tools use both. [`startup`] applies the server's configuration and builds its tree. [`self_healing`] starts
//! a member without data if [`verdict`] finds its files damaged. [`commands`] records what the operator has asked for.

mod commands;
pub(crate) mod epochs;
pub(crate) mod replay;
pub(super) mod self_healing;
pub(super) mod startup;
#[cfg(test)]
mod tests;
pub(crate) mod verdict;
