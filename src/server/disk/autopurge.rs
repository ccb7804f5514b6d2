//! Purges old snapshots and logs: every `autopurge.purgeInterval`, and earlier when disk space is short.

use super::snapshots::Snapshotter;
use crate::config::Config;
use crate::policy::guard::Budget;
use crate::server::{ServerError, thread};
use crate::store::{self, Dirs, RealDisk};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time between two checks of the free space.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the purge thread if autopurge is on.
pub(in crate::server) fn start(
    config: &Config,
    snapshotter: Arc<Snapshotter>,
    budget: Arc<Budget>,
) -> Result<(), ServerError> {
    let storage = snapshotter.storage().clone();
    if !storage.purges() {
        return Ok(());
    }
    let interval = config.purge_interval();
    thread("purge".into(), move || {
        loop {
            // Not during a TRUNC or SNAP sync.
            let lock = snapshotter.lock();
            let (purged_at, written) = (Instant::now(), snapshotter.written());
            storage.purge();
            drop(lock);
            // Only a new snapshot makes more files obsolete.
            let is_urgent = || snapshotter.written() > written && (budget.lacks_disk() || storage.is_space_short());
            while purged_at.elapsed() < interval && !is_urgent() {
                std::thread::sleep(CHECK_INTERVAL);
            }
        }
    })
    .map(drop)
}

/// Frees space by removing the files that a SNAP or TRUNC sync has superseded.
pub(in crate::server) fn forget_superseded(dirs: &Dirs) {
    match store::forget_superseded(&RealDisk, dirs) {
        Ok(files) if files.is_empty() => {}
        Ok(files) => {
            tracing::warn!(?files, "disk space is short: removed the files that a SNAP or TRUNC sync had superseded")
        }
        Err(error) => tracing::error!(%error, "cannot remove the files that a SNAP or TRUNC sync superseded"),
    }
}
