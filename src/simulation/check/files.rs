//! Compares a server's files with what it has written and promised: at each load, between roles, and in the end.

use super::healing::{Harm, Loss, Servers};
use super::history::{History, dump, read_backup};
use crate::config::Ensemble;
use crate::disk::procedures::Loaded;
use crate::disk::{
    self, Dirs, Disk, NodeRefused, ReadOptions, RecoverOptions, Restore, SimDisk, SnapshotNode, StoreError, Watermark,
};
use crate::simulation::coverage::Situation;
use crate::simulation::driver::{Death, Node, Process};
use crate::simulation::network::SnapshotEnd;
use crate::simulation::plan::empty_tree;
use crate::simulation::world::World;
use crate::state::engine::Replay;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{TxnDigest, TxnRecord};
use bytes::Bytes;

/// Encoded transactions in their order. A restore is one without a record.
pub type Transactions = Vec<(Zxid, Bytes)>;

/// What a server's files must hold.
#[derive(Debug, Clone, Default)]
pub struct Files {
    /// Its whole history, with what is queued for the log.
    pub transactions: Transactions,
    /// The log ended here at its last successful fsync.
    pub durable: Zxid,
    pub accepted_epoch: i64,
    pub current_epoch: i64,
    /// The version of the active configuration.
    pub(super) version: i64,
    /// Up to here the tree may hold parts of transactions that it has not applied.
    pub fuzzy_until: Zxid,
    /// A leader's snapshot, or a backup, that may be on disk after a crash.
    pub(super) installing: Option<(Zxid, SnapshotEnd)>,
    /// The snapshot with the same zxid that was there before.
    pub(super) replaced: Option<Vec<u8>>,
    pub restoring: Option<(Zxid, Vec<u8>)>,
    /// Older files do not lead to the newest snapshot: a Java server has left them, or a backup was restored.
    pub has_leftovers: bool,

    pub harm: Option<Harm>,
    /// The end of its log before it lost data.
    pub(super) acknowledged: Zxid,
    /// A file was damaged since the last SNAP sync. A start may not need that file.
    pub is_damaged: bool,
    /// What `durableZxid` recorded at the last start with damaged files.
    pub(super) watermark: Zxid,
    /// That file itself was damaged since the last SNAP sync.
    pub has_lost_watermark: bool,
    /// The member has found that it cannot use its files.
    pub(super) is_lost: bool,
    /// Its tree was corrupted since the last SNAP sync.
    pub is_diverged: bool,
    /// A standalone server has written to them since the last SNAP sync.
    pub has_standalone_writes: bool,
    /// It has served with this data, and has not given it up.
    pub has_served: bool,
    /// The servers whose votes it received while it served.
    pub(super) contacts: Servers,
}

impl Files {
    /// How many of its transactions a tree at `zxid` has applied.
    pub fn count_until(&self, zxid: Zxid) -> usize {
        self.transactions.partition_point(|(applied, _)| *applied <= zxid)
    }

    pub fn zxids(&self, count: usize) -> Vec<Zxid> {
        self.transactions[..count].iter().map(|(zxid, _)| *zxid).collect()
    }

    pub fn is_whole_at(&self, zxid: Zxid) -> bool {
        zxid >= self.fuzzy_until
    }

    /// Describes a snapshot whose last part was read from this tree.
    pub fn snapshot_end(&self, tree: &Tree, history: &History) -> SnapshotEnd {
        let zxid = tree.zxid();
        let transactions = self.transactions[..self.count_until(zxid)].to_vec();
        let fuzzy_until = transactions.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let is_diverged = self.is_diverged && history.digest_at(fuzzy_until) != Some(tree.digest());
        SnapshotEnd { fuzzy_until, transactions, is_diverged }
    }

    /// From here on a start may find the leader's snapshot, or what was there before.
    pub fn begin_install(&mut self, zxid: Zxid, end: SnapshotEnd, replaced: Option<Vec<u8>>, leaves_old_files: bool) {
        (self.installing, self.replaced) = (Some((zxid, end)), replaced);
        self.has_leftovers |= leaves_old_files;
        self.durable = self.durable.min(zxid);
    }

    pub fn finish_install(&mut self, zxid: Zxid, leaves_old_files: bool) {
        self.adopt_snapshot(zxid);
        (self.durable, self.has_leftovers) = (zxid, leaves_old_files);
        self.is_damaged &= leaves_old_files;
        self.has_lost_watermark = false;
        (self.is_lost, self.has_standalone_writes) = (false, false);
    }

    /// The files are based on the snapshot of `zxid`, which may be the one that was being installed.
    fn adopt_snapshot(&mut self, zxid: Zxid) {
        if let Some((_, end)) = self.installing.take().filter(|(installed, _)| *installed == zxid) {
            (self.transactions, self.fuzzy_until) = (end.transactions, end.fuzzy_until);
            self.is_diverged = false;
        }
        self.transactions.truncate(self.count_until(zxid));
    }
}

/// Collects the transactions that a recovery replays.
#[derive(Default)]
struct Replayed(Transactions);

impl Restore for Replayed {
    fn clear(&mut self) {
        self.0.clear();
    }
    fn session(&mut self, _: i64, _: i32) {}
    fn acl(&mut self, _: i64, _: Vec<Acl>) {}
    fn node(&mut self, _: SnapshotNode<'_>) -> Result<(), NodeRefused> {
        Ok(())
    }
    fn snapshot_done(&mut self, _: Zxid, _: Option<(Zxid, TxnDigest)>, _: Option<Zxid>) {}
    fn replay(&mut self, record: &TxnRecord<'_>, body: &[u8]) {
        self.0.push((record.header.zxid(), Bytes::copy_from_slice(body)));
    }
}

impl World {
    /// A file procedure may fail for its disk, but never for what the server itself has written.
    pub fn check_disk_error(&mut self, n: usize, what: &str, error: StoreError) -> Death {
        let is_disk =
            matches!(error, StoreError::Io { .. } | StoreError::DiskFull { .. } | StoreError::Poisoned { .. });
        if !is_disk && !self.nodes[n].disk.is_dead() {
            self.fail(n, format_args!("{what}: {error}"));
        }
        Death::DiskFailure
    }

    /// The files were loaded: nothing that was durable is gone (D1), and the log has no gap (D7).
    pub fn check_loaded(&mut self, n: usize, loaded: &Loaded) {
        if let Some(why) = &loaded.loss {
            return self.check_data_given_up(n, why);
        }
        let (last, snapshot) = (loaded.recovered.last_zxid, loaded.recovered.snapshot.as_ref());
        let base = snapshot.map_or(Zxid::ZERO, |(name, _)| name.zxid);
        self.finish_restore(n, Some(base));
        let Node { disk, storage, files, .. } = &mut self.nodes[n];
        let durable = files.durable;
        if last < durable && files.is_lost && last == Zxid::ZERO {
            // The files were set aside, and the marker of that is lost too.
            files.replace(Files::default(), Loss::Wipe);
        } else if last < durable && files.is_damaged && last >= files.watermark {
            files.suffer(Loss::Tail);
        } else if last < durable {
            return self.fail(n, format_args!("D1: had {durable} on disk, and has {last}"));
        }
        (files.durable, files.is_lost) = (last, false);
        let mut replayed = Replayed::default();
        // Once an empty last log is removed, a start reads the log before it, of which the snapshot has everything.
        let needs_logs = loaded.recovered.replayed > 0 || !files.is_damaged;
        if let Err(error) = disk::examine(&disk.fork(), storage.dirs(), &RecoverOptions::default(), &mut replayed)
            && needs_logs
        {
            return self.fail(n, format_args!("D7: its files cannot be read twice: {error}"));
        }
        let zxids = || replayed.0.iter().map(|(zxid, _)| *zxid);
        if let Some((before, zxid)) = [base].into_iter().chain(zxids()).zip(zxids()).find(|(a, b)| !b.follows(*a)) {
            return self.fail(n, format_args!("D7: its log goes from {before} to {zxid}"));
        }
        if files.replaced.take().is_some_and(|replaced| Some(replaced) == snapshot_of(disk, storage.dirs(), base)) {
            files.installing = None;
        }
        let expected = files.count_until(last) - files.count_until(base);
        if files.installing.is_none() && replayed.0.len() < expected {
            let is_after_java_sync = files.has_leftovers && files.is_damaged && !self.plan.is_standalone;
            if files.has_lost_watermark {
                return self.end_run(n, Situation::UnnoticedGap);
            } else if is_after_java_sync && looks_unfinished(&disk.fork(), storage.dirs(), base, &replayed) {
                return self.end_run(n, Situation::TakenForUnfinished);
            }
        }
        if snapshot.is_none() {
            files.fuzzy_until = Zxid::ZERO;
        }
        files.adopt_snapshot(base);
        files.transactions.append(&mut replayed.0);
        if self.plan.is_standalone {
            self.history.forget_proposals_after(last);
        }
        if files.has_leftovers || files.is_damaged {
            return;
        }
        let is_leaders = snapshot.is_some_and(|(_, summary)| summary.last_zxid.is_none());
        if is_leaders && !files.is_whole_at(last) && !loaded.is_partial {
            return self.fail(n, format_args!("ATOMIC: takes a fuzzy snapshot for whole at {last}"));
        }
        // The logs of the next epoch would fit behind an older snapshot that ends too early.
        let older = without_newest(disk, storage.dirs()).filter(|_| last.counter() != 0);
        let recover = |disk| disk::recover(&disk, storage.dirs(), &RecoverOptions::default(), &mut replayed).ok();
        if let Some(older) = older.and_then(recover).map(|found| found.last_zxid).filter(|older| *older != last) {
            self.fail(n, format_args!("D8: its snapshots lead to {last} and to {older}"));
        }
    }

    /// The active configuration never goes back, not even across a restart (D12).
    pub fn check_configuration(&mut self, n: usize, active: &Ensemble) {
        let before = std::mem::replace(&mut self.nodes[n].files.version, active.version);
        if active.version < before {
            self.fail(n, format_args!("D12: goes from configuration {before:x} back to {:x}", active.version));
        }
    }

    /// On a standalone server, all that is in the log is committed.
    pub fn commit_log(&mut self, n: usize) {
        self.history.commit_all(n, &self.nodes[n].files.transactions);
    }

    /// The newest snapshot is that of `zxid`. If that is a restored backup, it replaces the committed tree.
    pub fn finish_restore(&mut self, n: usize, zxid: Option<Zxid>) {
        let files = &mut self.nodes[n].files;
        let Some((zxid, backup)) = files.restoring.take().filter(|(restored, _)| Some(*restored) == zxid) else {
            return;
        };
        files.transactions.push((zxid, Bytes::new()));
        (files.durable, files.has_leftovers) = (zxid, true);
        self.history.restore(zxid, read_backup(&backup));
        self.reach(Situation::Restore);
        (0..self.clients.len()).for_each(|c| self.forget_data(c));
    }

    /// What a start would find is what is in memory (D8).
    pub fn compare_with_disk(&mut self, p: &Process) {
        let files = &self.nodes[p.n].files;
        if files.is_damaged || files.is_diverged || self.history.has_wrong_digests || p.status.is_stopping {
            return;
        }
        let (disk, dirs, last) = (&self.nodes[p.n].disk, self.nodes[p.n].storage.dirs(), p.tree().zxid());
        let mut replay = Replay::new(empty_tree());
        let Ok(found) = disk::examine(disk, dirs, &RecoverOptions::default(), &mut replay) else { return };
        if found.last_zxid != last && last.counter() != 0 {
            return self.fail(p.n, format_args!("D8: is at {last} in memory and at {} on disk", found.last_zxid));
        }
        if let Some(zxid) = replay.diverged_at().filter(|_| matches!(disk::is_incomplete(disk, dirs), Ok(false))) {
            return self.fail(p.n, format_args!("D11: would refuse its files for a digest mismatch at {zxid}"));
        }
        replay.tree.restore_done();
        if let Some(odd) = difference(&dump(&p.tree()), &dump(&replay.tree)) {
            self.fail(p.n, format_args!("D8: at {last} its tree on disk differs from that in memory: {odd}"));
        }
        self.report.comparisons += 1;
    }

    /// In the end all servers have the committed tree and configuration, in memory and on disk.
    pub fn compare_all(&mut self) {
        let expected = dump(&self.history.tree);
        for n in 0..self.nodes.len() {
            if let Err(what) = self.compare_one(&self.nodes[n], &expected) {
                self.fail(n, what);
            }
        }
    }

    fn compare_one(&self, node: &Node, expected: &[String]) -> Result<(), String> {
        let p = node.process.as_ref().expect("all servers serve");
        let (committed, last) = (self.history.configuration(), self.history.last());
        if let Some(known) = p.membership.as_ref().filter(|it| !it.active().is_same(committed) || it.is_pending()) {
            return Err(format!("D12: ends with configuration {}, and {committed} is committed", known.active()));
        }
        if let Some(odd) = difference(expected, &dump(&p.tree())) {
            return Err(format!("D11: ends with another tree: {odd}"));
        }
        if (node.files.has_leftovers || node.files.is_damaged) && !self.plan.is_standalone {
            check_diffs(node, last)?;
        }
        let (mut disk, dirs) = (node.disk.fork(), node.storage.dirs());
        for lost in 0..3 {
            let mut replay = Replay::new(empty_tree());
            let found = match disk::recover(&disk, dirs, &RecoverOptions::default(), &mut replay) {
                // A start refuses such a tree too.
                Ok(_) if node.files.is_damaged && replay.diverged_at().is_some() => break,
                Ok(found) => found.last_zxid,
                Err(error) if node.files.is_damaged && error.is_damage() => break,
                Err(error) if lost == 0 => return Err(format!("D8: would not start: {error}")),
                // Without the newest snapshot the logs may have a gap, and recovery says so.
                Err(_) => break,
            };
            replay.tree.restore_done();
            if let Some(odd) = difference(expected, &dump(&replay.tree)) {
                return Err(format!("D8: would start at {found} with another tree ({lost} snapshots lost): {odd}"));
            }
            if found < last {
                return Err(format!("D8: would start at {found} instead of {last}"));
            }
            let Some(rest) =
                without_newest(&disk, dirs).filter(|_| !node.files.has_leftovers && !node.files.is_damaged)
            else {
                break;
            };
            disk = rest;
        }
        Ok(())
    }

    /// A member that the others have left behind with a new history still has the committed one in its files (H3).
    pub fn check_history_kept(&mut self, n: usize) {
        let (node, mut replay) = (&self.nodes[n], Replay::new(empty_tree()));
        let found = disk::examine(&node.disk, node.storage.dirs(), &RecoverOptions::default(), &mut replay);
        replay.tree.restore_done();
        let odd = found.map(|_| difference(&dump(&self.history.tree), &dump(&replay.tree)));
        if let Some(odd) = odd.unwrap_or_else(|error| Some(error.to_string())) {
            self.history.violation = Some(format!("server {}: H3: has discarded committed transactions: {odd}", n + 1));
        }
    }
}

/// Whether there are snapshots after `base` that the replay has not reached, and nothing shows that one was ever complete.
fn looks_unfinished(disk: &SimDisk, dirs: &Dirs, base: Zxid, replayed: &Replayed) -> bool {
    let (mut snapshots, watermark) = (dirs.list_snapshots(disk).unwrap_or_default(), Watermark::read(disk, dirs));
    snapshots.retain(|name| name.zxid > base && replayed.0.iter().all(|(zxid, _)| *zxid != name.zxid));
    let lacks_end = |name| matches!(disk::looks_whole(disk, dirs, name), Ok(false));
    !snapshots.is_empty() && snapshots.iter().all(|name| lacks_end(name) && !watermark.completed(name.zxid))
}

/// Whichever log a DIFF sync would begin in, it is refused or it is this server's history without a gap (D7).
fn check_diffs(node: &Node, last: Zxid) -> Result<(), String> {
    let Node { disk, storage, files, .. } = node;
    let history = files.zxids(files.count_until(last));
    for log in storage.dirs().list_logs(disk).map_err(|error| error.to_string())? {
        let mut sent = vec![log.zxid];
        let read = disk::between(disk, storage.dirs(), ReadOptions::default(), log.zxid, last, |zxid, _| {
            sent.push(zxid);
            Ok(())
        });
        if read.is_ok() && !history.ends_with(&sent) {
            return Err(format!("D7: a DIFF from its logs after {} would not be its history", log.zxid));
        }
    }
    Ok(())
}

/// The contents of the snapshot file with this zxid.
pub fn snapshot_of(disk: &SimDisk, dirs: &Dirs, zxid: Zxid) -> Option<Vec<u8>> {
    let snapshot = dirs.list_snapshots(disk).ok()?.into_iter().find(|snapshot| snapshot.zxid == zxid)?;
    disk.content(&dirs.snapshots.join(snapshot.name))
}

/// A copy of the disk that has lost its newest snapshot, if there is an older one.
fn without_newest(disk: &SimDisk, dirs: &Dirs) -> Option<SimDisk> {
    let snapshots = dirs.list_snapshots(disk).ok()?;
    let [newest, _, ..] = snapshots.as_slice() else { return None };
    let rest = disk.fork();
    rest.remove(&dirs.snapshots.join(&newest.name)).ok()?;
    Some(rest)
}

fn difference(expected: &[String], found: &[String]) -> Option<String> {
    if expected == found {
        return None;
    }
    let lacks = expected.iter().find(|line| !found.contains(line));
    let has = found.iter().find(|line| !expected.contains(line));
    Some(format!("lacks {lacks:?}, has {has:?}"))
}
