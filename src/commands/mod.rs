//! The program: its command line, and every subcommand.
//!
//! This is the last layer: no other layer may depend on it. It must not depend on reactors or the simulator, and only
//! `server`, `dev` and `check` may use the module `server`.

pub(crate) mod bench;
pub(crate) mod cli;
pub(crate) mod command_line;
pub(crate) mod connect;
pub(crate) mod dev;
mod ensemble;
mod environment_file;
mod http;
mod installation;
mod output_file;
mod own_server;
mod pipeline;
mod subtree;
pub(crate) mod terminal;
pub(crate) mod tools;
pub(crate) mod top;
