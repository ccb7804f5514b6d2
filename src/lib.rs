//! Oxkeeper: a drop-in replacement for the Apache ZooKeeper server. The map of the house, and the way of a request:
//!
#![doc = include_str!("ARCHITECTURE.md")]

mod commands;
pub mod config;
mod consensus;
#[doc(hidden)]
pub mod mutant;
mod os;
mod policy;
pub mod reactor;
pub mod server;
#[cfg(any(test, feature = "simulation"))]
#[doc(hidden)]
pub mod simulation;
mod state;
pub mod store;
mod telemetry;
mod wire;

// The layers are private. These are the public paths of their modules.
pub use commands::{bench, cli, client, dev, tools, top};
pub use consensus::{membership, quorum, zab};
pub use os::{clock, signals, tls};
pub use policy::{auth, guard, throttle};
pub use state::{engine, tree};
pub use telemetry::logging::log_to_stdout;
pub use telemetry::{admin, audit, metrics, talkers};
pub use wire::{jute, proto};

#[cfg(test)]
mod tidy;
