//! Oxkeeper is a drop-in replacement for the Apache ZooKeeper server.
//!
//! # Embed a server in a test
//!
//! This example starts a standalone server on a free loopback port, with its data in a temporary directory. Any
//! ZooKeeper client can connect to [`Server::address`](server::Server::address); the example uses the crate's own
//! [`client`]. It also needs the crates `tempfile` and `tokio`.
//!
//! ```
//! use oxkeeper::client::{Client, CreateMode, Options};
//! use oxkeeper::config::{Config, SystemProperties};
//! use oxkeeper::proto::acl::Acl;
//! use oxkeeper::server::Server;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let dir = tempfile::tempdir()?;
//!     let zoo_cfg = format!(
//!         "dataDir={}
//!          clientPortAddress=127.0.0.1
//!          clientPort=0
//!          admin.enableServer=false",
//!         dir.path().display()
//!     );
//!     let config = Config::parse(zoo_cfg.as_bytes(), &dir.path().join("zoo.cfg"), &SystemProperties::default())?;
//!     let server = Server::start(&config)?;
//!
//!     let (client, _events) = Client::connect(&[server.address()], &Options::default()).await?;
//!     client.create("/greeting", Some(b"hello"), &Acl::open_unsafe(), CreateMode::Persistent).await?;
//!     let (data, stat) = client.get_data("/greeting", false).await?;
//!     assert_eq!(data, Some(b"hello".to_vec()));
//!     assert_eq!(stat.version, 0);
//!
//!     client.close().await?;
//!     server.stop()?; // Returns when all accepted writes are on disk.
//!     Ok(())
//! }
//! ```
//!
#![doc = include_str!("ARCHITECTURE.md")]
#![cfg_attr(simulator_only, allow(dead_code, unused_imports))]

#[cfg(not(simulator_only))]
mod commands;
pub mod config;
mod consensus;
mod login;
mod member;
#[doc(hidden)]
pub mod mutant;
mod os;
mod policy;
pub mod reactor;
#[cfg(not(simulator_only))]
pub mod server;
#[cfg(any(test, feature = "simulation"))]
#[doc(hidden)]
pub mod simulation;
mod state;
mod storage;
pub mod store;
mod survey;
mod telemetry;
mod wire;

// The layers are private. These are the public paths of their modules.
#[doc(hidden)]
#[cfg(not(simulator_only))]
pub use commands::command_line::run as run_command_line;
#[cfg(not(simulator_only))]
pub use commands::{bench, cli, client, dev, tools, top};
pub use consensus::{membership, quorum, zab};
#[doc(hidden)]
#[cfg(not(simulator_only))]
pub use login::fuzz_logins;
pub use os::{clock, signals, tls};
pub use policy::{auth, guard, throttle};
pub use state::{engine, tree};
#[doc(hidden)]
pub use telemetry::log_output;
pub use telemetry::logging::log_to_stdout;
pub use telemetry::{admin, audit, metrics, talkers};
pub use wire::{jute, proto};

#[cfg(test)]
mod tidy;
