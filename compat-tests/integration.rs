//! All integration tests in one binary, so that `cargo test` links the library once.

// Clippy does not know that the helpers of tests are tests.
#![allow(clippy::unwrap_used)]

#[path = "lib/program.rs"]
mod program;
#[path = "lib/raw_client.rs"]
mod raw_client;

#[path = "features/audit.rs"]
mod audit;
#[path = "tools/backup.rs"]
mod backup;
#[path = "tools/bench.rs"]
mod bench;
#[path = "tools/dev.rs"]
mod dev;
#[path = "features/disk.rs"]
mod disk;
#[path = "features/embedded/main.rs"]
mod embedded;
#[path = "features/limits.rs"]
mod limits;
#[path = "features/metrics.rs"]
mod metrics;
#[path = "release/released/main.rs"]
mod released;
#[path = "release/systemd.rs"]
mod systemd;
#[path = "tools/undelete.rs"]
mod undelete;
