//! Autopurge: removes old snapshots and logs, at once or in steps. Must not sleep or lock: the driver does that between steps.

use super::Storage;
use crate::disk::{self, Disk, Purged, RETAIN_MIN};

/// Bounds the work, because each step checks all snapshots that it keeps. The first step removes any excess.
const STEPS_MAX: usize = 1_000;

impl<D: Disk> Storage<D> {
    /// Whether `autopurge.purgeInterval` enables purging.
    pub(crate) fn purges(&self) -> bool {
        self.config.autopurge_purge_interval_hours > 0
    }

    /// Removes old snapshots and logs if autopurge is on, and logs the result. Returns whether any file was removed.
    pub(crate) fn purge(&self) -> bool {
        let mut job = self.begin_purge();
        if self.purges() {
            job.step(false);
        }
        job.purged != Purged::default()
    }

    /// Touches no file. The caller checks that autopurge is on.
    pub(crate) fn begin_purge(&self) -> PurgeJob<D> {
        let retain = usize::try_from(self.config.autopurge_snap_retain_count).unwrap_or(RETAIN_MIN);
        PurgeJob { storage: self.clone(), retain, keep: retain + STEPS_MAX, purged: Purged::default() }
    }
}

/// A purge in steps. Each step is a complete purge with its own retain count, so a sync may run between two steps.
pub(crate) struct PurgeJob<D> {
    storage: Storage<D>,
    retain: usize,
    /// The retain count of the last step.
    keep: usize,
    purged: Purged,
}

impl<D: Disk> PurgeJob<D> {
    /// Keeps one snapshot fewer than the step before if it `has_time`, and otherwise removes all that is left to remove.
    /// Returns whether another step is needed. The last step logs the result.
    pub(crate) fn step(&mut self, has_time: bool) -> bool {
        let Storage { disk, dirs, .. } = &self.storage;
        let present = || dirs.list_snapshots(disk).map_or(0, |snapshots| snapshots.len());
        self.keep = if has_time { self.keep.min(present()).saturating_sub(1).max(self.retain) } else { self.retain };
        let step = disk::purge(disk, dirs, self.keep).inspect_err(|error| tracing::error!(%error, "autopurge failed"));
        let (Ok(step), purged) = (step, &mut self.purged) else { return false };
        purged.snapshots.extend(step.snapshots);
        purged.logs.extend(step.logs);
        if self.keep == self.retain {
            let (snapshots, logs) = (purged.snapshots.len(), purged.logs.len());
            tracing::info!(snapshots, logs, "old snapshots and logs purged");
            tracing::debug!(?purged, "purged files");
        }
        self.keep > self.retain
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::disk::RealDisk;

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
        let (mut job, mut seen) = (storage.begin_purge(), vec![oldest()]);
        while job.step(seen.len() <= slow_steps) {
            seen.push(oldest());
        }
        seen.push(oldest());
        assert!(!storage.purge(), "nothing is left to remove");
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
