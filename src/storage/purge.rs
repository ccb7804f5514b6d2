//! Autopurge: removes old snapshots and logs, at once or in steps. Must not sleep or lock: the driver does that between steps.

use super::Storage;
use crate::store::{self, Disk, Purged, RETAIN_MIN};

/// Bounds the work, because each step checks all snapshots that it keeps. The first step removes any excess.
const STEPS_MAX: usize = 1_000;

impl<D: Disk> Storage<D> {
    /// Whether `autopurge.purgeInterval` enables purging.
    pub(crate) fn purges(&self) -> bool {
        self.config.autopurge_purge_interval_hours > 0
    }

    /// Removes old snapshots and logs if autopurge is on, and logs the result. Returns whether any file was removed.
    pub(crate) fn purge(&self) -> bool {
        self.purge_in_steps(|| false)
    }

    /// Like [`Storage::purge`]. Calls `has_time` before each step. While it returns true, a step keeps one snapshot
    /// fewer than the step before. Each step is a complete purge with a higher retain count, so a sync may run between two steps.
    pub(crate) fn purge_in_steps(&self, mut has_time: impl FnMut() -> bool) -> bool {
        if !self.purges() {
            return false;
        }
        let retain = usize::try_from(self.config.autopurge_snap_retain_count).unwrap_or(RETAIN_MIN);
        let (mut purged, mut keep) = (Purged::default(), retain + STEPS_MAX);
        while keep > retain {
            keep = if has_time() {
                let present = self.dirs.list_snapshots(&self.disk).map_or(0, |snapshots| snapshots.len());
                keep.min(present).saturating_sub(1).max(retain)
            } else {
                retain
            };
            match store::purge(&self.disk, &self.dirs, keep) {
                Ok(step) => {
                    purged.snapshots.extend(step.snapshots);
                    purged.logs.extend(step.logs);
                }
                Err(error) => {
                    tracing::error!(%error, "autopurge failed");
                    return purged != Purged::default();
                }
            }
        }
        let (snapshots, logs) = (purged.snapshots.len(), purged.logs.len());
        tracing::info!(snapshots, logs, "old snapshots and logs purged");
        tracing::debug!(?purged, "purged files");
        purged != Purged::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::store::RealDisk;

    /// The oldest snapshot and the oldest log before each step, and at the end.
    fn oldest_files(slow_steps: usize) -> Vec<(i64, i64)> {
        let directory = tempfile::tempdir().unwrap();
        let text = format!("dataDir={}\nclientPort=2181\nautopurge.purgeInterval=1", directory.path().display());
        let config = Config::parse(text.as_bytes(), "zoo.cfg".as_ref(), &Default::default()).unwrap();
        let storage = Storage::new(RealDisk, &config, || 0);
        storage.open(|_| Ok(())).unwrap();
        let dirs = &storage.dirs;
        for zxid in 1..=6 {
            let snapshot = [&[0; 100][..], b"\0\0\0\x01/"].concat();
            std::fs::write(dirs.snapshots.join(format!("snapshot.{zxid}")), snapshot).unwrap();
            std::fs::write(dirs.logs.join(format!("log.{zxid}")), b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0").unwrap();
        }
        let oldest = || {
            let snapshot = dirs.list_snapshots(&RealDisk).unwrap().iter().map(|file| file.zxid.0).min();
            let log = dirs.list_logs(&RealDisk).unwrap().iter().map(|file| file.zxid.0).min();
            snapshot.zip(log).unwrap()
        };
        let mut seen = Vec::new();
        assert!(storage.purge_in_steps(|| {
            seen.push(oldest());
            seen.len() <= slow_steps
        }));
        seen.push(oldest());
        assert!(!storage.purge_in_steps(|| true), "nothing is left to remove");
        seen
    }

    #[test]
    fn each_step_removes_the_oldest_snapshot_with_its_logs() {
        assert_eq!(oldest_files(usize::MAX), [(1, 1), (2, 2), (3, 3), (4, 4)]);
    }

    #[test]
    fn the_rest_is_removed_at_once_when_time_is_up() {
        assert_eq!(oldest_files(1), [(1, 1), (2, 2), (4, 4)]);
    }
}
