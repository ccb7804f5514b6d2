//! Purges old snapshots and logs: every `autopurge.purgeInterval`, and earlier when disk space is short.

use super::snapshots::Snapshotter;
use crate::config::Config;
use crate::policy::guard::Budget;
use crate::server::{ServerError, thread};
use crate::store::{self, Dirs, Disk, Purged, RETAIN_MIN, RealDisk};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time between two checks of the free space.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// With less free space than this, plus the size of the newest snapshot, the purge does not wait for its interval.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// How many snapshots autopurge keeps; `None` when it is off.
pub(in crate::server) fn retain_count(config: &Config) -> Option<usize> {
    let count = usize::try_from(config.autopurge_snap_retain_count).unwrap_or(RETAIN_MIN);
    (config.autopurge_purge_interval_hours > 0).then_some(count)
}

/// Starts the purge thread if autopurge is on.
pub(in crate::server) fn start(
    config: &Config,
    dirs: Dirs,
    snapshotter: Arc<Snapshotter>,
    budget: Arc<Budget>,
) -> Result<(), ServerError> {
    let Some(retain) = retain_count(config) else { return Ok(()) };
    let interval = Duration::from_secs(3600) * u32::try_from(config.autopurge_purge_interval_hours).unwrap_or(u32::MAX);
    thread("purge".into(), move || {
        loop {
            // Not during a TRUNC or SNAP sync.
            let lock = snapshotter.lock();
            let (purged_at, written) = (Instant::now(), snapshotter.written());
            purge(&dirs, retain);
            drop(lock);
            // Only a new snapshot makes more files obsolete.
            let is_urgent = || snapshotter.written() > written && (budget.lacks_disk() || is_space_short(&dirs));
            while purged_at.elapsed() < interval && !is_urgent() {
                std::thread::sleep(CHECK_INTERVAL);
            }
        }
    })
    .map(drop)
}

/// Whether the next snapshot or the logs are about to fill a disk.
pub(in crate::server) fn is_space_short(dirs: &Dirs) -> bool {
    let newest = dirs.list_snapshots(&RealDisk).ok().and_then(|snapshots| snapshots.into_iter().next());
    let file = newest.and_then(|snapshot| dirs.snapshots.join(snapshot.name).metadata().ok());
    let wanted = FREE_BYTES_MIN + file.map_or(0, |file| file.len());
    [&dirs.snapshots, &dirs.logs].into_iter().any(|dir| RealDisk.free_space(dir).is_ok_and(|free| free < wanted))
}

/// Purges now and logs the result. Returns whether any file was removed.
pub(in crate::server) fn purge(dirs: &Dirs, retain: usize) -> bool {
    match store::purge(&RealDisk, dirs, retain) {
        Ok(purged) => {
            tracing::info!(
                snapshots = purged.snapshots.len(),
                logs = purged.logs.len(),
                "old snapshots and logs purged"
            );
            tracing::debug!(?purged, "purged files");
            purged != Purged::default()
        }
        Err(error) => {
            tracing::error!(%error, "autopurge failed");
            false
        }
    }
}
