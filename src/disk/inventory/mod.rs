//! What a data directory holds: its files, their ranges, and their gaps and damage. The commands ask here, and do not
//! read `durableZxid` or judge a log themselves. Changes no file, and may run beside a server. Must not build a tree.
//!
//! `log_walk` reads one log and `snapshot` one snapshot. `log_check` sums up each log, `end` finds the last
//! transaction, and `scan` reads a range of transactions past its gaps.

mod end;
mod log_check;
mod log_walk;
mod scan;
mod snapshot;
#[cfg(test)]
mod tests;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub(crate) use end::Sequel;
pub(crate) use log_check::{CheckedLog, Severity, TORN_TAIL};
pub(crate) use log_walk::{Found, LogWalk};
pub(crate) use scan::{Gap, Mark, Scanned};
pub(crate) use snapshot::CheckedSnapshot;

use crate::disk::format::watermark::Watermark;
use crate::disk::fs::Disk;
use crate::disk::fs::dirs::{Dirs, SnapshotName};
use crate::disk::fs::error::StoreError;
use crate::wire::proto::Zxid;

/// Is told how many bytes have been read, and of how many.
pub(crate) trait ShowProgress: Fn(u64, u64) {}

impl<F: Fn(u64, u64)> ShowProgress for F {}

/// A snapshot or a log, with the zxid in its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Listed {
    pub zxid: Zxid,
    pub path: PathBuf,
}

impl Listed {
    pub(crate) fn snapshot(dirs: &Dirs, name: &SnapshotName) -> Listed {
        Listed { zxid: name.zxid, path: dirs.snapshots.join(&name.name) }
    }

    pub(crate) fn name(&self) -> String {
        name_of(&self.path)
    }
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The files of a data directory at one moment. Only its methods read their content.
#[derive(Debug, Clone)]
pub(crate) struct Inventory {
    pub dirs: Dirs,
    /// Oldest first.
    pub snapshots: Vec<Listed>,
    /// Oldest first.
    pub logs: Vec<Listed>,
    watermark: Watermark,
}

impl Inventory {
    /// Lists the files that a server would read. Fails if a directory is missing.
    pub(crate) fn take(disk: &impl Disk, dirs: &Dirs) -> Result<Inventory, StoreError> {
        Inventory::list(disk, dirs, false)
    }

    /// Like [`Inventory::take`], but a missing directory counts as empty.
    pub(crate) fn of_existing(disk: &impl Disk, dirs: &Dirs) -> Result<Inventory, StoreError> {
        Inventory::list(disk, dirs, true)
    }

    /// Files that a server has taken out of use, of which `durableZxid` says nothing.
    pub(crate) fn of_files(dirs: &Dirs, snapshots: Vec<Listed>, logs: Vec<Listed>) -> Inventory {
        Inventory { dirs: dirs.clone(), snapshots, logs, watermark: Watermark::default() }
    }

    fn list(disk: &impl Disk, dirs: &Dirs, may_be_missing: bool) -> Result<Inventory, StoreError> {
        let check = |error| match error {
            StoreError::Io { source, .. } if may_be_missing && source.kind() == ErrorKind::NotFound => Ok(()),
            error => Err(error),
        };

        // In this order, a running server's `durableZxid` and snapshots name no transaction of a log that is not listed.
        let watermark = Watermark::read(disk, dirs);
        let snapshots = dirs.list_snapshots(disk).or_else(|error| check(error).map(|()| Vec::new()))?;
        let logs = dirs.list_logs(disk).or_else(|error| check(error).map(|()| Vec::new()))?;

        Ok(Inventory {
            dirs: dirs.clone(),
            snapshots: snapshots.iter().rev().map(|name| Listed::snapshot(dirs, name)).collect(),
            logs: logs.into_iter().map(|log| Listed { zxid: log.zxid, path: dirs.logs.join(log.name) }).collect(),
            watermark,
        })
    }

    pub(crate) fn oldest_snapshot(&self) -> Option<Zxid> {
        self.snapshots.first().map(|oldest| oldest.zxid)
    }

    pub(crate) fn newest_snapshot(&self) -> Option<Zxid> {
        self.snapshots.last().map(|newest| newest.zxid)
    }

    /// The logs that a replay from the snapshot of `zxid` reads.
    pub(crate) fn logs_after(&self, zxid: Zxid) -> &[Listed] {
        &self.logs[self.logs.iter().rposition(|log| log.zxid <= zxid.next()).unwrap_or(0)..]
    }

    pub(crate) fn open_log<D: Disk>(&self, disk: &D, path: &Path) -> Result<LogWalk<D>, StoreError> {
        LogWalk::open(disk, path, &self.watermark)
    }

    /// Whether nothing shows a gap between two transactions that are neighbours in the logs.
    ///
    /// By its zxid, the first transaction of an epoch may follow any earlier one. `durableZxid` records the true one. A
    /// Java server does not write that file, but leaves the snapshot of its SNAP sync in the gap. The start of an epoch
    /// is not a transaction, so a snapshot of that name proves nothing.
    pub(crate) fn follows(&self, last: Zxid, next: Zxid) -> bool {
        let has_snapshot = || self.snapshots_between(last, next).iter().any(|snapshot| snapshot.zxid.counter() > 0);
        next == last.next() || self.watermark.follows(last, next) && !has_snapshot()
    }

    /// The snapshots after `last` and before `next`, oldest first.
    fn snapshots_between(&self, last: Zxid, next: Zxid) -> &[Listed] {
        let later = &self.snapshots[self.snapshots.partition_point(|snapshot| snapshot.zxid <= last)..];
        &later[..later.partition_point(|snapshot| snapshot.zxid < next)]
    }

    /// The last transaction of each SNAP sync that `durableZxid` records, oldest first.
    pub(crate) fn syncs(&self) -> impl Iterator<Item = Zxid> {
        self.watermark.syncs()
    }

    /// The last transaction that had been durable, if data that ends with `last` lacks it. `time_ms` is the latest
    /// timestamp in that data's logs.
    pub(crate) fn durable_after(&self, last: Zxid, time_ms: Option<i64>) -> Option<Zxid> {
        self.watermark.missing_after(last, time_ms.unwrap_or(i64::MIN))
    }

    /// Whether the directory is a copy, or its data files were replaced.
    pub(crate) fn is_copy(&self) -> bool {
        self.watermark.is_copy()
    }
}
