//! The client library and the subcommands other than `server`.

pub mod bench;
pub mod cli;
pub mod client;
pub mod dev;
pub(crate) mod terminal;
pub mod tools;
pub mod top;
