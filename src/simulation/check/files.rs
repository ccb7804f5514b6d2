//! Compares a server's files with what it has written and promised: at each load, between roles, and in the end.

use super::Check;
use super::forks::Transaction;
use super::history::{dump, read_backup};
use crate::config::Ensemble;
use crate::disk::procedures::{Loaded, Storage};
use crate::disk::{
    self, Archive, Dirs, Disk, LogName, NodeRefused, ReadOptions, RecoverOptions, Restore, SimDisk, SnapshotNode,
    StoreError,
};
use crate::simulation::coverage::Situation;
use crate::simulation::driver::{Death, Node, Process};
use crate::simulation::plan::empty_tree;
use crate::state::engine::Replay;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{TxnDigest, TxnRecord};
use bytes::Bytes;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// How many gaps and epoch changes a member remembers in `durableZxid`.
const LINKS_MAX: usize = 63;

/// Encoded transactions in their order. A restore is one without a record.
pub(super) type Transactions = Vec<Transaction>;

/// What the checkers know about a snapshot that was sent.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotEnd {
    /// It may hold parts of the transactions up to this one.
    fuzzy_until: Zxid,
    /// The sender's transactions.
    transactions: Transactions,
    /// The sender's tree was corrupted.
    is_diverged: bool,
}

/// What a server's files must hold.
#[derive(Debug, Clone, Default)]
pub(crate) struct Files {
    /// Its whole history, with what is queued for the log.
    pub(super) transactions: Transactions,
    /// The log ended here at its last successful fsync.
    pub(super) durable: Zxid,
    pub(super) accepted_epoch: i64,
    pub(super) current_epoch: i64,
    /// The version of the active configuration.
    pub(super) version: i64,
    /// Up to here the tree may hold parts of transactions that it has not applied.
    pub(super) fuzzy_until: Zxid,
    /// A leader's snapshot, or a backup, that may be on disk after a crash.
    pub(super) installing: Option<(Zxid, SnapshotEnd)>,
    /// The snapshot with the same zxid that was there before.
    pub(super) replaced: Option<Vec<u8>>,
    pub(super) restoring: Option<(Zxid, Vec<u8>)>,
    /// Older files do not lead to the newest snapshot: a Java server has left them, or a backup was restored.
    pub(super) has_leftovers: bool,
    /// For each SNAP sync that has left older files in place: from its last transaction to the zxid of its snapshot.
    pub(super) gaps: Vec<RangeInclusive<Zxid>>,
    /// An accident has hit `durableZxid` since the first of these syncs.
    pub(super) has_lost_gap_record: bool,

    /// The member has had an accident since it last served.
    pub(super) is_harmed: bool,
    /// That accident may have left no evidence.
    pub(super) is_disguised: bool,
    /// It has lost transactions, and has not received a leader's history since.
    pub(super) lacks_data: bool,
    /// The end of its log before it lost data.
    pub(super) acknowledged: Zxid,
    /// A file that a start needs was damaged since the last SNAP sync and the last pass of the scrubber.
    pub(super) is_damaged: bool,
    /// Any snapshot or log was damaged since the last SNAP sync.
    pub(super) has_old_damage: bool,
    /// The member has given up its files, and H2 has allowed that.
    pub(super) is_lost: bool,
    /// Its tree was corrupted since the last SNAP sync.
    pub(super) is_diverged: bool,
    /// The snapshots that it has written of a corrupted tree, since it last found a difference.
    pub(super) unnoticed_snapshots: Vec<Zxid>,
    /// It has heard from a corrupted leader, and has not taken a snapshot or served under another one since.
    pub(super) is_misled: bool,
    /// The last transaction that it must not discard.
    pub(super) kept: Option<Transaction>,
    /// The last write of a standalone server to these files.
    pub(super) standalone_write: Option<Transaction>,
    /// The files were damaged after such a write, which may have survived. The member has not served since.
    pub(super) may_have_standalone_write: bool,
    /// The operator has chosen other data.
    pub(super) may_yield: bool,
    /// An acknowledged write that was in these files when the member dropped it.
    pub(super) dropped: Option<Transaction>,
}

impl Files {
    /// How many of its transactions a tree at `zxid` has applied.
    pub(crate) fn count_until(&self, zxid: Zxid) -> usize {
        self.transactions.partition_point(|(applied, _)| *applied <= zxid)
    }

    /// Whether a file that a start needs may be damaged.
    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// The last transaction, which may still be queued for the log.
    pub(crate) fn last(&self) -> Zxid {
        self.transactions.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    pub(crate) fn zxids(&self, count: usize) -> Vec<Zxid> {
        self.transactions[..count].iter().map(|(zxid, _)| *zxid).collect()
    }

    /// Whether the member must still know all gaps. If not, only the digests and the lineage reveal them to a start.
    fn must_know_gaps(&self) -> bool {
        let Some(oldest) = self.gaps.first() else { return true };
        let later = &self.transactions[self.count_until(*oldest.start())..];
        let epochs = later.chunk_by(|(one, _), (next, _)| one.epoch() == next.epoch()).count();

        !self.has_lost_gap_record && self.gaps.len() + epochs <= LINKS_MAX
    }

    pub(crate) fn is_whole_at(&self, zxid: Zxid) -> bool {
        zxid >= self.fuzzy_until
    }

    /// Whether a Java server could install the snapshot of `zxid` over these files. If they go beyond it, its own next start
    /// is wrong (ZOOKEEPER-4837).
    pub(crate) fn are_behind(&self, zxid: Zxid) -> bool {
        self.durable < zxid && !self.is_harmed && !self.is_damaged && !self.has_old_damage
    }

    /// A live copy may have any of the transactions that the member logged while it was copied.
    pub(crate) fn may_continue_as(&mut self, later: &Files) {
        self.transactions.clone_from(&later.transactions);
    }

    /// `recover` writes the snapshot of an interrupted sync again, under the last zxid of which it holds parts.
    pub(super) fn rewritten_at(&mut self, last: Zxid) {
        if let Some((zxid, _)) = self.installing.as_mut().filter(|(zxid, end)| *zxid < last && end.fuzzy_until == last)
        {
            *zxid = last;
            self.replaced = None;
        }
    }

    /// The files are based on the snapshot of `zxid`, which may be the one that was being installed.
    fn adopt_snapshot(&mut self, zxid: Zxid) {
        if let Some((_, end)) = self.installing.take().filter(|(installed, _)| *installed == zxid) {
            (self.transactions, self.fuzzy_until) = (end.transactions, end.fuzzy_until);
            (self.is_diverged, self.is_misled) = (false, false);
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

impl Check<'_> {
    /// A file procedure may fail for its disk, but never for what the server itself has written.
    pub(crate) fn disk_error(&mut self, n: usize, what: &str, error: StoreError) -> Death {
        let is_disk = matches!(
            error,
            StoreError::Io { .. }
                | StoreError::DiskFull { .. }
                | StoreError::Poisoned { .. }
                | StoreError::CannotRebuild { .. }
        );
        if !is_disk && !self.nodes[n].disk.is_dead() {
            self.fail(n, format_args!("{what}: {error}"));
        }
        error.into()
    }

    /// The log of server `n` is durable up to `zxid`.
    pub(crate) fn logged(&mut self, n: usize, zxid: Zxid) {
        self.state.files[n].durable = zxid;
    }

    pub(crate) fn snapshot_written(&mut self, n: usize, zxid: Zxid) {
        self.say(n, format_args!("has written snapshot {zxid}"));
        self.report.snapshots += 1;
        let Node { disk, storage, .. } = &self.nodes[n];
        let read = |bytes: Vec<u8>| disk::read_snapshot(&bytes[..], zxid, &mut Replayed::default()).ok()?.last_zxid;
        let end = snapshot_of(disk, storage.dirs(), zxid).and_then(read).unwrap_or(zxid);
        if [zxid, end].iter().any(|shown| *shown > self.state.files[n].durable && shown.counter() > 0) {
            self.fail_always(n, format_args!("D1: completes snapshot {zxid}, which shows {end}, ahead of its log"));
        }

        let files = &mut self.state.files[n];
        files.unnoticed_snapshots.retain(|replaced| *replaced != zxid);
        files.unnoticed_snapshots.extend(files.is_diverged.then_some(zxid));
    }

    pub(crate) fn start_begins(&mut self, n: usize) {
        if unsynced_name(&self.nodes[n]).is_some() {
            self.reach(Situation::UnsyncedName);
        }
    }

    /// A power cut must not undo what a start has loaded (D9).
    pub(crate) fn names_are_durable(&mut self, n: usize, loaded: &Loaded) {
        if let Some(path) = unsynced_name(&self.nodes[n]).filter(|_| loaded.loss.is_none() && self.state.checks_rules) {
            self.fail_always(n, format_args!("D9: starts with {}, whose name is not durable", path.display()));
        }
    }

    /// A TRUNC sync has changed the files, or has begun to.
    pub(crate) fn truncated(&mut self, n: usize, zxid: Zxid, is_finished: bool) {
        let files = &mut self.state.files[n];
        files.durable = files.durable.min(zxid);
        if is_finished {
            files.fuzzy_until = files.fuzzy_until.min(zxid);
        }
        let rest = files.transactions[..files.count_until(zxid)].to_vec();
        self.keeps(n, &rest, "truncates and goes on");
    }

    /// After a TRUNC with a reload, the tree has nothing that the files lack (D10).
    pub(crate) fn reloaded_after_trunc(&mut self, n: usize, loaded: &Loaded) {
        let Node { disk, storage, .. } = &self.nodes[n];
        let mut replay = Replay::new(empty_tree());
        let found = disk::examine(&disk.fork(), storage.dirs(), &RecoverOptions::default(), &mut replay);
        if loaded.loss.is_some() || !found.is_ok_and(|found| found.last_zxid == loaded.tree.zxid()) {
            return;
        }

        replay.tree.restore_done();
        if let Some(odd) = difference(&dump(&replay.tree), &dump(&loaded.tree)) {
            self.fail(n, format_args!("D10: after a TRUNC its tree differs from that on disk: {odd}"));
        }
    }

    /// The log was cut without a reload, so the files must give the tree that has stayed (D10).
    pub(crate) fn log_cut(&mut self, p: &Process, zxid: Zxid) {
        self.truncated(p.n, zxid, true);
        let files = &mut self.state.files[p.n];
        files.transactions.truncate(files.count_until(zxid));

        self.compare_with_disk(p);
    }

    /// Describes a snapshot whose last part was read from this tree.
    pub(crate) fn snapshot_sent(&self, n: usize, tree: &Tree) -> SnapshotEnd {
        let files = &self.state.files[n];
        let transactions = files.transactions[..files.count_until(tree.zxid())].to_vec();
        let fuzzy_until = transactions.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let is_diverged =
            files.is_diverged && self.history.digest_at(fuzzy_until).is_some_and(|right| right != tree.digest());
        SnapshotEnd { fuzzy_until, transactions, is_diverged }
    }

    /// Member `n` has decided to replace its files with this snapshot.
    pub(crate) fn snapshot_accepted(&mut self, n: usize, end: &SnapshotEnd) {
        self.keeps(n, &end.transactions, "takes a snapshot");
        if end.is_diverged {
            self.fail(n, "H4: replaces its data with that of a leader that differs from the majority");
        }
    }

    /// A snapshot is about to replace that of an interrupted SNAP sync. Wherever a kill ends this on a copy of the disk, a
    /// start must not take the earlier snapshot for whole (ATOMIC).
    pub(crate) fn interrupt_second_install(&mut self, p: &Process, zxid: Zxid) {
        let files = &self.state.files[p.n];
        let (last, is_intact) = (files.last(), !files.has_leftovers && !files.is_damaged && !files.has_old_damage);
        let applies =
            is_intact && !self.nodes[p.n].is_misconfigured && !files.is_whole_at(last) && self.history.is_single();
        let Some(active) = p.active().filter(|_| applies) else { return };
        self.reach(Situation::SecondSnapSync);
        let config = self.plan.config(p.id(), active.clone());
        for calls in (0..).step_by(2) {
            let disk = self.nodes[p.n].disk.fork();
            let storage = Storage::new(disk.clone(), &config, || 0);
            disk.burn_fuse(calls);
            if storage.install_snapshot(zxid, &*p.tree(), &Default::default()).is_ok() || !disk.is_dead() {
                return;
            }
            disk.orphan_files();
            let Ok(Loaded { recovered, is_partial, .. }) = storage.open(|_| Ok(())).and_then(|()| storage.load())
            else {
                return self.fail(p.n, format_args!("D7: would not start after {calls} calls of a SNAP sync"));
            };
            if !recovered.snapshot.is_some_and(|(name, summary)| name.zxid != zxid && summary.last_zxid.is_none()) {
                return;
            }
            if !is_partial {
                return self
                    .fail(p.n, format_args!("ATOMIC: a kill would make its fuzzy snapshot look whole at {last}"));
            }
        }
    }

    /// From here on a start may find the leader's snapshot, or what was there before.
    pub(crate) fn install_begins(&mut self, n: usize, zxid: Zxid, end: SnapshotEnd, leaves_old_files: bool) {
        self.note(n, "installs snapshot", zxid.0, end.fuzzy_until.0);
        self.snapshot_accepted(n, &end);
        let (files, node) = (&mut self.state.files[n], &self.nodes[n]);
        (files.installing, files.replaced) = (Some((zxid, end)), snapshot_of(&node.disk, node.storage.dirs(), zxid));
        files.has_leftovers |= leaves_old_files;
        files.durable = files.durable.min(zxid);
    }

    /// A SNAP sync has deleted none of these logs (D7).
    pub(crate) fn logs_kept(&mut self, n: usize, logs: &[LogName]) {
        let (disk, dirs) = (&self.nodes[n].disk, self.nodes[n].storage.dirs());
        let Ok(archives) = Archive::list(disk, dirs) else { return };
        let is_kept = |LogName { name, .. }: &LogName| {
            let archived = archives.last().map(|it| it.dirs(dirs).logs.join(name));
            let in_place = [dirs.logs.join(name), dirs.logs.join(format!("superseded-cut-{name}"))];
            in_place.into_iter().chain(archived).any(|path| disk.is_file(&path))
        };

        // On a full disk, the snapshot may have begun with a purge, which keeps the newest log.
        let purgeable = if self.nodes[n].storage.purges() { logs.len().saturating_sub(1) } else { 0 };
        if let Some(log) = logs[purgeable..].iter().find(|log| !is_kept(log)) {
            self.fail(n, format_args!("D7: a SNAP sync has deleted {}", log.name));
        }
    }

    pub(crate) fn installed(&mut self, n: usize, zxid: Zxid, is_by_java: bool) {
        let (disk, dirs) = (&self.nodes[n].disk, self.nodes[n].storage.dirs());
        let has_old_files = dirs.list_snapshots(disk).is_ok_and(|all| all.len() > 1)
            || dirs.list_logs(disk).is_ok_and(|all| !all.is_empty());

        let files = &mut self.state.files[n];
        files.adopt_snapshot(zxid);
        files.has_leftovers = is_by_java || has_old_files && files.has_leftovers;
        files.has_old_damage &= has_old_files;
        files.durable = zxid;
        files.is_lost = false;
        files.is_damaged = false;
        if !has_old_files {
            files.has_lost_gap_record = false;
            return files.gaps.clear();
        }
        if is_by_java || disk.is_dead() {
            return;
        }

        // If the leader's snapshot is lost, a start must not take the old files for the whole history (D7).
        let last = files.last();
        files.gaps.push(last..=zxid);
        let recover = |disk| disk::recover(&disk, dirs, &RecoverOptions::default(), &mut Replayed::default()).ok();
        let older = without_newest(disk, dirs).and_then(recover).map(|found| found.last_zxid);
        if let Some(older) = older.filter(|older| !(last..=zxid).contains(older)) {
            self.fail(n, format_args!("D7: without snapshot {zxid} it would start at {older}"));
        }
    }

    /// The injector is about to damage `durableZxid` of server `n`.
    pub(crate) fn gap_record_lost(&mut self, n: usize) {
        let files = &mut self.state.files[n];
        files.has_lost_gap_record |= !files.gaps.is_empty() || files.installing.is_some();
    }

    /// The files of server `n` were removed while it ran. If it has saved its state, a start must find all of it.
    pub(crate) fn rescued(&mut self, n: usize, is_saved: bool) {
        let files = &mut self.state.files[n];
        (files.dropped, files.is_damaged) = (None, !is_saved);
        if !is_saved {
            files.record_accident();
            files.forget_epochs();
            files.kept = None;
            self.loses_standalone_writes(n);
        }
    }

    /// The files were loaded: nothing that was durable is gone (D1), and the log has no gap (D7).
    pub(crate) fn loaded(&mut self, n: usize, loaded: &Loaded) {
        if let Some(why) = &loaded.loss {
            return self.data_given_up(n, why, false);
        }
        let (last, snapshot) = (loaded.recovered.last_zxid, loaded.recovered.snapshot.as_ref());
        let base = snapshot.map_or(Zxid::ZERO, |(name, _)| name.zxid);
        let durable = self.state.files[n].durable;
        // A member may start with what damage has left, but must not count with it (H1).
        if last < durable && (self.plan.is_standalone || !self.state.files[n].is_damaged) {
            self.fail(n, format_args!("D1: had {durable} on disk, and has {last}"));
        }
        let (Node { disk, storage, .. }, files) = (&self.nodes[n], &mut self.state.files[n]);
        if last < durable {
            files.record_accident();
            files.lacks_data = true;
            files.kept.take_if(|(kept, _)| *kept > last && files.is_damaged);
        }
        (files.durable, files.is_lost) = (last, false);
        let mut replayed = Replayed::default();
        // Once an empty last log is removed, a start reads the log before it, of which the snapshot has everything.
        let needs_logs = loaded.recovered.replayed > 0 || !files.is_damaged && !files.has_old_damage;
        if let Err(error) = disk::examine(&disk.fork(), storage.dirs(), &RecoverOptions::default(), &mut replayed)
            && needs_logs
        {
            return self.fail_always(n, format_args!("D7: its files cannot be read twice: {error}"));
        }
        let zxids = || replayed.0.iter().map(|(zxid, _)| *zxid);
        if let Some((before, zxid)) = [base].into_iter().chain(zxids()).zip(zxids()).find(|(a, b)| !b.follows(*a)) {
            return self.fail_always(n, format_args!("D7: its log goes from {before} to {zxid}"));
        }
        if files.replaced.take().is_some_and(|replaced| Some(replaced) == snapshot_of(disk, storage.dirs(), base)) {
            files.installing = None;
        }
        if snapshot.is_none() {
            files.fuzzy_until = Zxid::ZERO;
        }
        files.adopt_snapshot(base);
        files.transactions.append(&mut replayed.0);
        if self.plan.is_standalone {
            self.history.forget_proposals_after(last);
        }
        if files.has_leftovers || files.is_damaged || files.has_old_damage || !self.history.is_single() {
            return;
        }
        let is_leaders = snapshot.is_some_and(|(_, summary)| summary.last_zxid.is_none());
        if is_leaders && !files.is_whole_at(last) && !loaded.is_partial {
            return self.fail(n, format_args!("ATOMIC: takes a fuzzy snapshot for whole at {last}"));
        }
        // The logs of the next epoch would fit behind an older snapshot that ends too early.
        let older = without_newest(disk, storage.dirs()).filter(|_| last.counter() != 0 && files.must_know_gaps());
        let recover = |disk| disk::recover(&disk, storage.dirs(), &RecoverOptions::default(), &mut replayed).ok();
        if let Some(older) = older.and_then(recover).map(|found| found.last_zxid).filter(|older| *older != last) {
            self.fail(n, format_args!("D8: its snapshots lead to {last} and to {older}"));
        }
    }

    /// The saved active configuration never goes back, not even across a restart (D12).
    pub(crate) fn configuration(&mut self, n: usize, active: &Ensemble) {
        let before = std::mem::replace(&mut self.state.files[n].version, active.version);
        if active.version < before {
            self.fail(n, format_args!("D12: goes from configuration {before:x} back to {:x}", active.version));
        }
    }

    /// The operator has given all servers this list.
    pub(crate) fn server_list_replaced(&mut self, ensemble: Ensemble) {
        self.state.files.iter_mut().for_each(|files| files.version = 0);
        self.history.replace_configuration(ensemble);
    }

    /// On a standalone server, all that is in the log is committed.
    pub(crate) fn commit_log(&mut self, n: usize) {
        self.history.commit_all(n, &self.state.files[n].transactions);
    }

    /// From here on a start may find this backup as the snapshot of `zxid`.
    pub(crate) fn begin_restore(&mut self, n: usize, zxid: Zxid, backup: Option<Vec<u8>>) {
        self.commit_log(n);
        self.state.files[n].restoring = backup.map(|backup| (zxid, backup));
    }

    /// The newest snapshot is that of `zxid`. Returns whether that is a restored backup, which replaces the committed tree.
    pub(crate) fn finish_restore(&mut self, n: usize, zxid: Option<Zxid>) -> bool {
        let files = &mut self.state.files[n];
        let Some((zxid, backup)) = files.restoring.take().filter(|(restored, _)| Some(*restored) == zxid) else {
            return false;
        };
        files.transactions.push((zxid, Bytes::new()));
        (files.durable, files.has_leftovers) = (zxid, true);
        self.history.restore(zxid, read_backup(&backup));
        self.reach(Situation::Restore);
        true
    }

    /// What a start would find is what is in memory (D8).
    pub(crate) fn compare_with_disk(&mut self, p: &Process) {
        let files = &self.state.files[p.n];
        if files.is_damaged || files.is_diverged || p.has_flipped_bit || p.status.is_stopping {
            return;
        }
        let (disk, dirs, last) = (&self.nodes[p.n].disk, self.nodes[p.n].storage.dirs(), p.tree().zxid());
        let mut replay = Replay::new(empty_tree());
        let disk = &disk.fork();
        // The tree lacks the proposals that the next sync decides about.
        if last < files.last()
            && let Err(error) = Storage::new(disk.clone(), self.nodes[p.n].storage.config(), || 0).cut_log(last)
        {
            return self.fail(p.n, format_args!("D8: its log does not continue its tree: {error}"));
        }
        let found = match disk::examine(disk, dirs, &RecoverOptions::default(), &mut replay) {
            Ok(found) => found,
            Err(error) => return self.fail(p.n, format_args!("D8: would not start: {error}")),
        };
        if found.last_zxid != last && last.counter() != 0 {
            return self.fail(p.n, format_args!("D8: is at {last} in memory and at {} on disk", found.last_zxid));
        }
        // A start refuses even a fuzzy snapshot, unless that is marked. The simulated Java server leaves no marker, and
        // then nothing tells a fuzzy snapshot from a wrong one.
        let is_fuzzy =
            !files.is_whole_at(last) && (files.has_leftovers || matches!(disk::is_incomplete(disk, dirs), Ok(true)));
        if let Some(zxid) = replay.diverged_at().filter(|_| !is_fuzzy && !self.ends_with_wrong_digest(p.n)) {
            return self.fail(p.n, format_args!("D11: would refuse its files for a digest mismatch at {zxid}"));
        }
        replay.tree.restore_done();
        if let Some(odd) = difference(&dump(&p.tree()), &dump(&replay.tree)) {
            self.fail(p.n, format_args!("D8: at {last} its tree on disk differs from that in memory: {odd}"));
        }
        self.report.comparisons += 1;
    }

    /// In the end all servers have one tree and configuration, in memory and on disk: the committed ones, if there is one
    /// history.
    pub(crate) fn compare_all(&mut self) {
        let first = self.nodes[0].process.as_ref().expect("all servers serve");
        let expected = match first.active().filter(|_| !self.history.is_single()) {
            Some(active) => (dump(&first.tree()), active.clone(), self.state.files[0].last()),
            None => (dump(&self.history.tree), self.history.configuration().clone(), self.history.last()),
        };
        for n in 0..self.nodes.len() {
            if let Err(what) = self.compare_one(n, &expected.0, &expected.1, expected.2) {
                self.fail_always(n, what);
            }
            self.still_has_dropped(n);
        }
    }

    fn compare_one(&self, n: usize, expected: &[String], committed: &Ensemble, last: Zxid) -> Result<(), String> {
        let (node, files) = (&self.nodes[n], &self.state.files[n]);
        let p = node.process.as_ref().expect("all servers serve");
        if let Some(known) = p.membership.as_ref().filter(|it| !it.active().is_same(committed) || it.is_pending()) {
            return Err(format!("D12: ends with configuration {}, and {committed} is committed", known.active()));
        }
        if let Some(odd) = difference(expected, &dump(&p.tree())) {
            return Err(format!("D11: ends with another tree: {odd}"));
        }
        if (files.has_leftovers || files.has_old_damage || !files.gaps.is_empty()) && !self.plan.is_standalone {
            check_diffs(node, files, last)?;
        }
        let (mut disk, dirs) = (node.disk.fork(), node.storage.dirs());
        for lost in 0..3 {
            let mut replay = Replay::new(empty_tree());
            let (found, base) = match disk::recover(&disk, dirs, &RecoverOptions::default(), &mut replay) {
                Ok(found) => (found.last_zxid, found.snapshot.map(|(name, _)| name.zxid)),
                Err(error) if lost == 0 => return Err(format!("D8: would not start: {error}")),
                // Without the newest snapshot the logs may have a gap, and recovery says so.
                Err(_) => break,
            };
            replay.tree.restore_done();

            // A SNAP sync has replaced that tree before any comparison, so no member can know that it was wrong.
            let is_unnoticed = lost > 0 && base.is_some_and(|zxid| files.unnoticed_snapshots.contains(&zxid));
            if let Some(odd) = difference(expected, &dump(&replay.tree)).filter(|_| !is_unnoticed) {
                return Err(format!("D8: would start at {found} with another tree ({lost} snapshots lost): {odd}"));
            }
            if found < last {
                return Err(format!("D8: would start at {found} instead of {last}"));
            }
            let may_fall_back = !files.has_leftovers && !files.has_old_damage && files.must_know_gaps();
            let Some(rest) = without_newest(&disk, dirs).filter(|_| may_fall_back) else {
                break;
            };
            disk = rest;
        }
        Ok(())
    }
}

/// The logs of a member, unless they follow the snapshot of an unfinished sync.
pub(crate) fn served_logs(Node { disk, storage, .. }: &Node) -> Vec<LogName> {
    match disk::is_incomplete(disk, storage.dirs()) {
        Ok(false) => storage.dirs().list_logs(disk).unwrap_or_default(),
        _ => Vec::new(),
    }
}

/// Whichever log a DIFF sync would begin in, it is refused or it is this server's history without a gap (D7).
fn check_diffs(node: &Node, files: &Files, last: Zxid) -> Result<(), String> {
    let Node { disk, storage, .. } = node;
    let history = files.zxids(files.count_until(last));
    for log in storage.dirs().list_logs(disk).map_err(|error| error.to_string())? {
        let mut sent = vec![log.zxid];
        let read = disk::between(disk, storage.dirs(), ReadOptions::default(), None, log.zxid, last, |zxid, _| {
            sent.push(zxid);
            Ok(())
        });
        if read.is_ok() && !history.ends_with(&sent) {
            return Err(format!("D7: a DIFF from its logs after {} would not be its history", log.zxid));
        }
    }
    Ok(())
}

/// A snapshot, log or epoch file that a power cut could undo.
fn unsynced_name(node: &Node) -> Option<PathBuf> {
    let is_data = |name: &str| match name.split_once('.') {
        Some((kind, zxid)) => matches!(kind, "snapshot" | "log") && u64::from_str_radix(zxid, 16).is_ok(),
        None => name.ends_with("Epoch"),
    };
    let dirs = node.storage.dirs();
    node.disk.unsynced_names().into_iter().find(|path| {
        [&dirs.snapshots, &dirs.logs].into_iter().filter_map(|dir| path.strip_prefix(dir).ok()?.to_str()).any(is_data)
    })
}

/// The contents of the snapshot file with this zxid.
fn snapshot_of(disk: &SimDisk, dirs: &Dirs, zxid: Zxid) -> Option<Vec<u8>> {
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
