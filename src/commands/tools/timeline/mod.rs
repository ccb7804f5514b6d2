//! The past that a data directory or a backup records: its archives, and then its current files. Searches begin at the
//! newest log, so old files cost no time and their damage does not matter. Must not change a file.
//!
//! `scan` reads the logs, `target` finds the transaction of a point in time, and `base` the snapshot that leads to it.

mod base;
mod scan;
mod target;

use std::path::{Path, PathBuf};

pub(super) use base::{base_for, read};
pub(super) use scan::{Gap, operations, scan};
pub(super) use target::last_zxid;

use super::backup::snapshot_time_ms;
use super::output::{Failure, print_diagnostic};
use crate::disk::{Archive, Dirs, LogName, LogScan, RealDisk, SnapshotName, StoreError, Watermark, archived_lineage};
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::TxnRecord;
use scan::{Mark, Scanned};

/// The files of one directory, which may have gaps. No replay leads from one period into the next.
struct Period {
    dirs: Dirs,
    /// Newest first.
    snapshots: Vec<SnapshotName>,
    /// Oldest first.
    logs: Vec<LogName>,
    /// `None` for the current files.
    replaced_at: Option<Zxid>,
}

impl Period {
    fn of(dirs: Dirs, replaced_at: Option<Zxid>) -> Result<Period, StoreError> {
        let counts = |zxid| replaced_at.is_none_or(|end| zxid <= end);
        let snapshots = dirs.list_snapshots(&RealDisk)?.into_iter().filter(|it| counts(it.zxid)).collect();
        let logs = dirs.list_logs(&RealDisk)?.into_iter().filter(|it| counts(it.zxid)).collect();
        Ok(Period { dirs, snapshots, logs, replaced_at })
    }

    fn oldest_snapshot(&self) -> Option<Zxid> {
        self.snapshots.last().map(|oldest| oldest.zxid)
    }

    /// The zxid before its first log or of its first snapshot, whichever is earlier.
    fn start(&self) -> Option<Zxid> {
        self.logs.first().map(|log| Zxid(log.zxid.0 - 1)).into_iter().chain(self.oldest_snapshot()).min()
    }

    /// The last transaction of an archive, without those that are known to be uncommitted.
    fn end(&self) -> Option<Zxid> {
        let replaced_at = self.replaced_at?;
        Some(self.last_up_to(last_zxid(&self.dirs).map_or(replaced_at, |last| last.min(replaced_at))))
    }

    /// The last transaction before the gap of a SNAP sync, if `zxid` lies in such a gap.
    fn end_before_sync(&self, zxid: Zxid) -> Option<Zxid> {
        let synced = Watermark::read(&RealDisk, &self.dirs).syncs().find(|synced| zxid < *synced)?;
        let log = self.logs.iter().rfind(|log| log.zxid <= synced).filter(|log| log.zxid <= zxid)?;
        let (end, _) = scan(&self.dirs, (Zxid(log.zxid.0 - 1), Some(zxid)), |_| Ok(())).ok()?.last?;

        (end < zxid && self.snapshots.iter().all(|snapshot| snapshot.zxid != zxid)).then_some(end)
    }

    fn last_up_to(&self, zxid: Zxid) -> Zxid {
        archived_lineage(&RealDisk, &self.dirs).last_up_to(zxid)
    }
}

pub(super) struct Timeline {
    /// Oldest first. The last one has the current files.
    periods: Vec<Period>,
}

impl Timeline {
    /// Only lists the files.
    pub fn of(dirs: &Dirs) -> Result<Timeline, Failure> {
        let mut periods = vec![Period::of(dirs.clone(), None)?];
        for archive in Archive::list(&RealDisk, dirs)?.into_iter().rev() {
            // A restore or a reset has taken the data back to before the end of this archive.
            if periods.iter().rev().find_map(Period::oldest_snapshot).is_some_and(|next| next < archive.replaced_at) {
                continue;
            }
            match Period::of(archive.existing_dirs(&RealDisk, dirs), Some(archive.replaced_at)) {
                Ok(period) => periods.extend(period.start().map(|_| period)),
                Err(error) => print_diagnostic(&format!("note: {error}")),
            }
        }

        periods.reverse();
        Ok(Timeline { periods })
    }

    pub fn current(&self) -> &Dirs {
        &self.periods.last().expect("the current files are always a period").dirs
    }

    /// The directories from which the state at `zxid` can be rebuilt.
    pub fn files_with(&self, zxid: Zxid) -> Result<&Dirs, Failure> {
        let reaches_back = |period: &&Period| period.oldest_snapshot().is_some_and(|oldest| oldest <= zxid);
        let Some(period) = self.periods.iter().rfind(reaches_back) else { return Ok(self.current()) };

        match period.end().filter(|end| *end < zxid).or_else(|| period.end_before_sync(zxid)) {
            None => Ok(&period.dirs),
            Some(end) => Err(Failure::new(format!(
                "{}: transaction {zxid} is not in the history: a SNAP sync or a repair replaced the transactions after \
                 {end}. Use a backup, or the files of another member",
                self.current()
            ))),
        }
    }

    /// The first zxid and the path of each log, newest first.
    fn logs(&self) -> impl Iterator<Item = (Zxid, PathBuf)> {
        let periods = self.periods.iter().rev();
        periods.flat_map(|period| period.logs.iter().rev().map(|log| (log.zxid, period.dirs.logs.join(&log.name))))
    }

    /// The first transaction of each log in which it is readable, newest first.
    fn log_starts(&self) -> impl Iterator<Item = Mark> {
        self.logs().filter_map(|(zxid, path)| Some((zxid, first_time_ms(&path)?)))
    }

    /// The zxid before the newest `count` logs; 0 if there is no older one.
    pub fn start_of_newest(&self, count: usize) -> Zxid {
        let mut logs = self.logs().skip(count - 1);
        logs.next().zip(logs.next()).map_or(Zxid::ZERO, |((first, _), _)| Zxid(first.0 - 1))
    }

    /// A zxid up to which all transactions are older than `time_ms`. Two consecutive logs must begin before that time,
    /// because a leader whose clock was behind may have written one.
    pub fn start_before(&self, time_ms: i64) -> Zxid {
        let mut candidate: Option<Mark> = None;
        for (zxid, first_ms) in self.log_starts() {
            if let Some((first, _)) = candidate.filter(|(_, later_ms)| first_ms <= *later_ms) {
                return Zxid(first.0 - 1);
            }
            candidate = (first_ms < time_ms).then_some((zxid, first_ms));
        }
        Zxid::ZERO
    }

    /// Like [`scan`], through all periods. What is missing before the oldest log is no gap.
    pub fn scan(
        &self,
        (after, until): (Zxid, Option<Zxid>),
        mut visit: impl FnMut(&TxnRecord) -> Result<(), Failure>,
    ) -> Result<Scanned, Failure> {
        let mut scanned = Scanned::default();
        for (at, period) in self.periods.iter().enumerate() {
            let next = self.periods.get(at + 1).and_then(Period::start);
            if next.is_some_and(|next| next <= after) {
                continue;
            }

            let oldest = period.logs.first().filter(|_| at == 0).map(|log| Zxid(log.zxid.0 - 1)).or(period.start());
            let from = oldest.max(scanned.last.map(|(last, _)| last)).map_or(after, |from| from.max(after));
            let end = period.end();
            scanned.read(&period.dirs, (from, end.into_iter().chain(until).min()), &mut visit)?;

            let Some((end, next)) = end.zip(next).filter(|(end, _)| until.is_none_or(|until| until > *end)) else {
                break;
            };
            if end < period.last_up_to(next) {
                scanned.add_gap(format!("a SNAP sync or a repair replaced the transactions after {end}, up to {next}"));
            }
        }
        Ok(scanned)
    }

    /// The snapshot that stands for all that is missing between two transactions, or at either end of the logs.
    fn snapshot_between(&self, before: Option<Mark>, after: Option<Mark>) -> Option<(&Dirs, &SnapshotName)> {
        let periods = self.periods.iter().rev();
        let mut snapshots = periods.flat_map(|period| period.snapshots.iter().map(|name| (&period.dirs, name)));

        snapshots.find(|(_, name)| after.is_none_or(|(after, _)| name.zxid < after)).filter(|(_, name)| {
            before.is_none_or(|(before, _)| before < name.zxid) && after.is_none_or(|(it, _)| it.follows(name.zxid))
        })
    }

    /// Whether all that is missing in `gap` is known to be older than `time_ms`.
    pub fn ends_before(&self, gap: &Gap, time_ms: i64) -> bool {
        gap.after.is_some_and(|(_, after_ms)| after_ms < time_ms) || self.is_covered_before(gap, time_ms)
    }

    fn is_covered_before(&self, gap: &Gap, time_ms: i64) -> bool {
        let Some((dirs, snapshot)) = self.snapshot_between(gap.before, gap.after) else { return false };
        let plausible = gap.before.map_or(1, |(_, before_ms)| before_ms)..time_ms;

        snapshot_time_ms(dirs, &snapshot.name).is_some_and(|written_ms| plausible.contains(&written_ms))
            && self.is_followed_by(snapshot, gap.after)
    }

    /// Whether no log is damaged or missing between `snapshot` and the transaction `next`, or the end.
    fn is_followed_by(&self, snapshot: &SnapshotName, next: Option<Mark>) -> bool {
        let scanned = self.scan((snapshot.zxid, next.map(|(zxid, _)| zxid)), |_| Ok(()));
        scanned.is_ok_and(|scanned| scanned.gaps.is_empty())
    }
}

fn first_time_ms(log: &Path) -> Option<i64> {
    let (mut scan, _) = LogScan::open(&RealDisk, log).ok()?;
    let frame = scan.next_frame().ok()?.ok().filter(|frame| frame.is_good())?;
    Some(TxnRecord::decode(frame.body).ok()?.header.time_ms)
}
