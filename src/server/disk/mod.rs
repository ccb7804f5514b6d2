//! Data directories: loading, the log and snapshot threads, purging and disk failures.

pub(super) mod autopurge;
pub(super) mod give_up;
pub(super) mod load;
pub(super) mod log_thread;
pub(super) mod rescue;
pub(super) mod snapshots;
