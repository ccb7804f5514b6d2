//! Reads a range of transactions, past any gap or damage. It holds one record at a time.

use super::{Inventory, Listed, ShowProgress};
use crate::disk::format::log_framing::time_of;
use crate::disk::format::log_reader::{LogEnd, LogReader, LogRecord, ReadOptions};
use crate::disk::fs::Disk;
use crate::disk::fs::dirs::length;
use crate::disk::fs::error::StoreError;
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::TxnRecord;

/// Transactions between two reports of the progress.
pub(super) const PROGRESS_INTERVAL: u64 = 4096;

/// The zxid and the time of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub zxid: Zxid,
    pub time_ms: i64,
}

impl Mark {
    pub(super) fn of(record: &LogRecord<'_>) -> Mark {
        Mark { zxid: record.zxid, time_ms: time_of(record.body) }
    }
}

/// A place at which transactions are missing or damaged.
pub(crate) struct Gap {
    pub what: String,
    /// The transactions that the scan has read on both sides.
    pub before: Option<Mark>,
    pub after: Option<Mark>,
}

/// The summary of a scan.
#[derive(Default)]
pub(crate) struct Scanned {
    pub transactions: u64,
    pub first: Option<Mark>,
    pub last: Option<Mark>,
    pub gaps: Vec<Gap>,
}

impl Inventory {
    /// Finds the range and the gaps of the transactions after `after`, up to `until` or to the end of the logs.
    pub(crate) fn survey(&self, disk: &impl Disk, after: Zxid, until: Option<Zxid>) -> Result<Scanned, StoreError> {
        let mut scanned = Scanned::default();
        scanned.read(disk, self, (after, until), &mut |_| Ok::<_, StoreError>(()), |_, _| ())?;
        Ok(scanned)
    }

    /// The newest snapshot that the logs skip if they go from `last` to `next`. It came from a SNAP sync or a restore.
    ///
    /// Java servers also name snapshots after the start of an epoch, which is not a transaction. Only the znodes of such
    /// a snapshot tell whether it came from a sync.
    pub(crate) fn skipped_snapshot(&self, disk: &impl Disk, last: Zxid, next: Zxid) -> Option<Zxid> {
        if next == last.next() {
            return None;
        }

        let has_unlogged = |snapshot: &&Listed| {
            snapshot.zxid.counter() > 0
                || !self.watermark.links(last, next) && snapshot.has_change_between(disk, last, snapshot.zxid)
        };
        self.snapshots_between(last, next).iter().rfind(has_unlogged).map(|snapshot| snapshot.zxid)
    }
}

impl Scanned {
    /// Continues a scan in `files`: visits the transactions after `after`, up to `until` or to the end of the logs.
    pub(crate) fn read<E: From<StoreError>>(
        &mut self,
        disk: &impl Disk,
        files: &Inventory,
        (mut after, until): (Zxid, Option<Zxid>),
        visit: &mut impl FnMut(&TxnRecord) -> Result<(), E>,
        show: impl ShowProgress,
    ) -> Result<(), E> {
        let beyond = Zxid(until.map_or(i64::MAX, |until| until.0.saturating_add(1)));

        // If the last log is damaged, the reader reports that.
        let until = until.or_else(|| Some(files.end_of_logs(disk).ok()??.zxid)).unwrap_or(Zxid(i64::MAX));
        let logs = Vec::from_iter(files.logs_after(after).iter().filter(|log| log.zxid <= until));

        let mut bytes_before = vec![0];
        for (at, log) in logs.iter().enumerate() {
            bytes_before.push(bytes_before[at] + length(disk, &log.path).unwrap_or(0));
        }
        let show = |zxid, offset| {
            let finished = logs.partition_point(|log| log.zxid <= zxid).saturating_sub(1);
            show(bytes_before[finished] + offset, bytes_before[logs.len()]);
        };

        while let Some(error) = self.read_to_failure(disk, files, (after, until), visit, show)? {
            self.add_gap(error.cause());

            let reached = self.last.map_or(after.next(), |last| last.zxid.max(after.next()));
            let Some(next) = logs.iter().find(|log| log.zxid > reached) else { break };
            after = next.zxid.previous();
        }

        let reached = self.last.map_or(after, |last| last.zxid.max(after));
        if self.gaps.last().is_none_or(|gap| gap.after.is_some()) {
            let synced = files.watermark.sync_between(reached, beyond);
            self.add_sync_gap(reached, synced.or_else(|| files.skipped_snapshot(disk, reached, beyond)));
        }
        Ok(())
    }

    /// Returns the error of the first file that cannot be read.
    fn read_to_failure<E: From<StoreError>>(
        &mut self,
        disk: &impl Disk,
        files: &Inventory,
        (after, until): (Zxid, Zxid),
        visit: &mut impl FnMut(&TxnRecord) -> Result<(), E>,
        show_progress: impl Fn(Zxid, u64),
    ) -> Result<Option<StoreError>, E> {
        let options = ReadOptions { accept_damage: true, ..ReadOptions::default() };
        let mut reader = LogReader::open(disk, &files.dirs, after.next(), Some(after), options)?;
        let (mut previous, mut reported) = (after, 0);

        while previous < until {
            let record = match reader.next_record() {
                Ok(Some(record)) if record.zxid <= until => record,
                // The caller reports the gap of a sync that reaches `until`.
                Ok(_) if files.watermark.sync_between(previous, Zxid(until.0.saturating_add(1))).is_some() => {
                    return Ok(None);
                }
                Ok(_) => break,
                Err(error) => return Ok(Some(error)),
            };
            let (mark, zxid, offset) = (Mark::of(&record), record.zxid, record.offset);
            match record.decode() {
                Ok(txn) => visit(&txn)?,
                Err(why) => {
                    let path = reader.path().unwrap_or(&files.dirs.logs).to_owned();
                    return Ok(Some(StoreError::undecodable(path, offset, zxid, why)));
                }
            }

            // The reader reports a gap that the zxids show.
            let skipped = || files.skipped_snapshot(disk, previous, zxid).filter(|_| zxid.follows(previous));
            let synced = files.watermark.sync_between(previous, zxid);
            self.add_sync_gap(previous, synced.or_else(skipped));
            if synced.is_none() {
                self.add_damage(&reader.ends()[reported..]);
            }
            reported = reader.ends().len();

            self.count(mark);
            previous = zxid;
            if self.transactions.is_multiple_of(PROGRESS_INTERVAL) {
                show_progress(zxid, offset);
            }
        }
        self.add_damage(&reader.ends()[reported..]);
        Ok(None)
    }

    fn count(&mut self, mark: Mark) {
        self.last = Some(mark);
        self.first = self.first.or(self.last);
        self.transactions += 1;

        for gap in self.gaps.iter_mut().rev().take_while(|gap| gap.after.is_none()) {
            gap.after = Some(mark);
        }
    }

    fn add_sync_gap(&mut self, after: Zxid, snapshot: Option<Zxid>) {
        if let Some(up_to) = snapshot {
            self.add_gap(format!("a SNAP sync or a restore replaced the transactions after {after}, up to {up_to}"));
        }
    }

    fn add_damage(&mut self, ends: &[LogEnd]) {
        for end in ends.iter().filter(|end| !end.unsynced) {
            self.add_gap(format!("{}: offset {}: {}", end.path.display(), end.offset, end.what));
        }
    }

    pub(crate) fn add_gap(&mut self, what: String) {
        if self.gaps.last().is_none_or(|gap| gap.what != what) {
            self.gaps.push(Gap { what, before: self.last, after: None });
        }
    }
}
