//! Telemetry: metrics, per-client statistics, audit events, admin command output and logging.

pub mod admin;
pub mod audit;
pub(crate) mod logging;
pub mod metrics;
pub mod talkers;
