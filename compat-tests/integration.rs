//! All integration tests in one binary, so that `cargo test` links the library once.

// Each module is also a test target of its own, so it declares the helper modules that it uses.
#![allow(clippy::duplicate_mod)]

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
#[path = "release/vocabulary.rs"]
mod vocabulary;
