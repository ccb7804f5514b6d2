//! Stands in for the server's log, snapshot and job threads. All file access goes through [`crate::disk::procedures`], after a
//! random delay, on a disk that may fail or lose power in any call.

use super::{Death, Latent, Process, Task};
use crate::consensus::zab::LinkId;
use crate::disk::procedures::{Loaded, LogEntry, LogPauses, Receive, SnapshotJob, TxnLog};
use crate::disk::{SimDisk, StoreError};
use crate::lineage::Lineage;
use crate::member::{Done, Input, Job, MembershipChange};
use crate::simulation::check::{SnapshotEnd, read_backup, served_logs};
use crate::simulation::coverage::{Fault, Situation};
use crate::simulation::plan::empty_tree;
use crate::simulation::world::World;
use crate::wire::proto::Zxid;
use bytes::Bytes;

/// A write of this length counts as slow.
const SLOW_MS: i64 = 5;

/// The result of a job, on its way to the core.
pub(crate) struct Finished(Box<Done>);

impl std::fmt::Debug for Finished {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Finished")
    }
}

/// A [`Job::ReceiveSnapshot`] that waits for more bytes.
pub(crate) struct Incoming {
    pub link: LinkId,
    zxid: Zxid,
    bytes: Vec<u8>,
    progress_at: i64,
}

pub(crate) struct DiskThreads {
    log: TxnLog<SimDisk>,
    queued: Vec<LogEntry>,
    pauses: LogPauses,
    /// How many of the queued entries the log thread is writing.
    taken: usize,
    /// The log thread has taken entries and has not reported them yet.
    is_writing: bool,
    is_flushing: bool,
    /// The bytes of the records that the core has appended and not seen logged.
    pub unlogged_bytes: usize,
    /// Those of them that the last write has made durable.
    written_bytes: usize,
    /// The last transaction that the core has seen logged in its current role.
    pub logged: Zxid,
    /// The last one that the log thread has written in that role.
    pub(super) written: Zxid,
    /// When the last slow write of the log ends.
    pub slow_until: i64,
    snapshot: Option<SnapshotJob<SimDisk>>,
    is_snapshot_extra: bool,
    /// A TRUNC or SNAP sync is changing the files, so no snapshot may begin.
    is_syncing: bool,
    pub incoming: Option<Incoming>,
    received: Option<SnapshotEnd>,
    /// The backup that is being restored. No snapshot may begin.
    pub restoring: Option<Vec<u8>>,
}

impl DiskThreads {
    pub(crate) fn new(log: TxnLog<SimDisk>) -> Self {
        DiskThreads {
            log,
            queued: Vec::new(),
            pauses: LogPauses::default(),
            taken: 0,
            is_writing: false,
            is_flushing: false,
            unlogged_bytes: 0,
            written_bytes: 0,
            logged: Zxid::ZERO,
            written: Zxid::ZERO,
            slow_until: 0,
            snapshot: None,
            is_snapshot_extra: false,
            is_syncing: false,
            incoming: None,
            received: None,
            restoring: None,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.queued.is_empty() && !self.is_writing
    }

    pub(super) fn pause_log(&mut self) {
        self.pauses.begin();
    }

    pub(super) fn resume_log(&mut self) {
        self.pauses.end_oldest(&mut self.queued);
    }

    pub(crate) fn is_syncing(&self) -> bool {
        self.is_syncing
    }

    /// Whether the leader's snapshot is arriving, or waits to be written.
    pub(crate) fn has_new_snapshot(&self) -> bool {
        self.incoming.is_some() || self.received.is_some()
    }

    /// Closes the open log file. No record may be queued.
    pub(super) fn roll(&mut self) -> Result<(), StoreError> {
        self.log.flush(&[], |_| {})
    }

    pub(super) fn close(&mut self) -> Result<(), StoreError> {
        self.log.close()
    }

    /// Whether the server would hold its snapshot lock.
    pub(super) fn is_locked(&self) -> bool {
        self.snapshot.is_some() || self.is_syncing || self.restoring.is_some()
    }
}

fn reloaded(loaded: Loaded, failure: Option<String>) -> Done {
    Done::Reloaded { tree: Box::new(loaded.tree), is_partial: loaded.is_partial, loss: loaded.loss, failure }
}

impl World {
    /// How long a disk operation of server `n` takes.
    pub(super) fn disk_delay(&mut self, n: usize) -> i64 {
        if self.nodes[n].hangs_until > self.now {
            self.count(Fault::HungDisk);
            return self.nodes[n].hangs_until - self.now + self.range(0, 3);
        }
        if let Some(ms) = self.nodes[n].disk_operation_ms {
            return self.range(ms / 2, ms);
        }
        if self.nodes[n].slow_until <= self.now {
            return self.range(0, 3);
        }
        self.count(Fault::SlowSync);
        if self.chance(0.03) { self.range(250, 2_000) } else { self.range(5, 250) }
    }

    /// How long the durable steps of server `n` have taken since its disk counted `before`.
    pub(super) fn steps_ms(&self, n: usize, before: u64) -> i64 {
        (self.nodes[n].disk.steps() - before) as i64 * self.nodes[n].durable_step_ms
    }

    pub(super) fn append(&mut self, p: &mut Process, zxid: Zxid, record: Bytes, since_us: i64) {
        self.check().append(p, zxid, &record);
        self.nodes[p.n].wrote_data_at = self.now;
        p.disk.unlogged_bytes += record.len();
        p.disk.pauses.append(LogEntry { zxid, record, since_us }, &mut p.disk.queued);
    }

    pub(super) fn start_log_write(&mut self, p: &mut Process) {
        let disk = &mut p.disk;
        if disk.is_writing || disk.is_flushing || disk.queued.is_empty() {
            return;
        }
        (disk.is_writing, disk.taken) = (true, disk.queued.len());
        let delay = self.disk_delay(p.n);
        if delay >= SLOW_MS {
            disk.slow_until = self.now + delay;
        }
        self.later(p.n, delay, 0, Task::WriteLog);
    }

    pub(super) fn write_log(&mut self, p: &mut Process) -> Result<(), Death> {
        self.check().begins_to_log(p, &p.disk.queued[..p.disk.taken]);
        let disk = &mut p.disk;
        let taken = std::mem::take(&mut disk.taken);
        let steps = self.nodes[p.n].disk.steps();
        disk.log.write(&disk.queued[..taken], |group| self.check().logged(p.n, group.last))?;
        let steps_ms = self.steps_ms(p.n, steps);

        disk.written_bytes = disk.queued[..taken].iter().map(|entry| entry.record.len()).sum();
        let Some(last) = disk.queued.drain(..taken).next_back().map(|entry| entry.zxid) else { return Ok(()) };
        disk.written = last;
        disk.log.prepare_next();
        if disk.log.roll_for_snapshot(&*p.shared.tree.borrow(), || p.status.mode.serves())? {
            self.start_snapshot(p, false);
        }
        let delay = self.disk_delay(p.n) / 2 + steps_ms;
        if delay >= SLOW_MS {
            p.disk.slow_until = self.now + delay;
        }
        self.later(p.n, delay, 0, Task::Logged(last));
        Ok(())
    }

    pub(super) fn report_logged(&mut self, p: &mut Process, zxid: Zxid) -> Result<(), Death> {
        (p.disk.is_writing, p.disk.logged) = (false, zxid);
        p.disk.unlogged_bytes -= p.disk.written_bytes;
        self.say(p.n, format_args!("has logged {zxid}"));
        self.step(p, Input::Logged(zxid))
    }

    /// Writes all that is queued, and returns the last transaction of it.
    pub(super) fn flush_log(&mut self, p: &mut Process) -> Result<Option<Zxid>, Death> {
        let queued = std::mem::take(&mut p.disk.queued);
        p.disk.written_bytes = queued.iter().map(|entry| entry.record.len()).sum();
        p.disk.log.flush(&queued, |group| self.check().logged(p.n, group.last))?;
        Ok(queued.last().map(|entry| entry.zxid))
    }

    pub(crate) fn start_snapshot(&mut self, p: &mut Process, is_extra: bool) {
        if !p.disk.is_locked() && p.repair.is_none() {
            p.disk.snapshot = Some(self.nodes[p.n].storage.begin_snapshot(false));
            p.disk.is_snapshot_extra = is_extra;
            self.later(p.n, 0, 10, Task::SnapshotStep);
            self.risk_hung_log(p.n);
        }
    }

    pub(super) fn start_missing_snapshot(&mut self, p: &mut Process, is_extra: bool) {
        let last = p.tree().last_transaction();
        if !self.nodes[p.n].storage.has_snapshot(last) {
            self.start_snapshot(p, is_extra);
        }
    }

    pub(super) fn step_snapshot(&mut self, p: &mut Process) -> Result<(), Death> {
        let nodes = 1 + self.index(8);
        if self.advance_snapshot(p, nodes) {
            let pause_ms = if self.is_calm { 40 } else { self.plan.snapshot_pause_ms };
            self.later(p.n, 1, pause_ms, Task::SnapshotStep);
        }
        Ok(())
    }

    /// Returns whether a snapshot is still running. A failed one does no harm: the logs hold everything.
    fn advance_snapshot(&mut self, p: &mut Process, nodes: usize) -> bool {
        let Some(mut job) = p.disk.snapshot.take() else { return false };
        let stepped = job.step(&*p.tree(), nodes);
        match stepped {
            Ok(None) => p.disk.snapshot = Some(job),
            Ok(Some(snapshot)) => {
                self.check().snapshot_written(p.n, snapshot.zxid);
                self.nodes[p.n].storage.replace_extra_snapshot(&snapshot, p.disk.is_snapshot_extra);
                self.maybe_start_purge(p);
            }
            Err(_) => {}
        }
        p.disk.snapshot.is_some()
    }

    fn finish_snapshot(&mut self, p: &mut Process) {
        while self.advance_snapshot(p, usize::MAX) {}
    }

    pub(super) fn start_job(&mut self, p: &mut Process, job: Job) {
        self.check().job(p, &job);
        match job {
            Job::FlushLog { .. } => (p.disk.is_flushing, p.is_leader, p.repair) = (true, false, None),
            Job::Truncate(..) | Job::RebuildTree(_) => p.disk.is_syncing = true,
            Job::SaveMembership(ref change) | Job::SaveMembershipInBackground(ref change)
                if p.is_leader && matches!(**change, MembershipChange::Propose(_)) =>
            {
                self.disturb_reconfiguration(p.n)
            }
            Job::ReceiveSnapshot { link, zxid } => {
                p.disk.is_syncing = true;
                self.finish_snapshot(p);
                p.shared.tree.replace(empty_tree());
                // The core may have refused the last snapshot.
                p.disk.received = None;
                p.disk.incoming = Some(Incoming { link, zxid, bytes: Vec::new(), progress_at: self.now });
                return self.later(p.n, self.plan.settings.times.init_ms, 0, Task::SnapshotTimeout(self.now));
            }
            _ => {}
        }
        let delay = if matches!(job, Job::ReadOracle) { self.range(0, 2) } else { self.disk_delay(p.n) };
        self.later(p.n, delay + p.size.job_ms(&job), 0, Task::RunJob(Box::new(job)));
    }

    pub(super) fn run_job(&mut self, p: &mut Process, job: Job) -> Result<(), Death> {
        let storage = self.nodes[p.n].storage.clone();
        let steps = self.nodes[p.n].disk.steps();
        let done = match job {
            Job::WriteEpoch(..) if self.has_latent(p.n, Latent::ControlFiles) => return Err(Death::DiskFailure),
            Job::WriteEpoch(file, epoch, state) => {
                self.risk_power_cut(p.n, 0.03, 14);
                self.nodes[p.n].wrote_epoch_at = self.now;
                storage.save_epoch(file, epoch, state.as_deref())?;
                self.check().epoch_written(p, file, epoch);
                Done::Saved
            }
            Job::SaveMembership(change) => self.save_membership(p, *change).map(|()| Done::Saved)?,
            Job::SaveMembershipInBackground(change) => {
                self.risk_power_cut(p.n, 0.05, 24);
                self.save_membership(p, *change).map(|()| Done::MembershipSaved)?
            }
            Job::LowerCommitted(known) => storage.lower_committed(&known).map(|()| Done::Saved)?,
            Job::SaveMemberState(state) => storage.save_member_state(&state).map(|()| Done::Saved)?,
            Job::SetDataAside { reason, is_only_copy, prefix_of } => {
                self.risk_power_cut(p.n, 0.1, 40);
                self.nodes[p.n].wrote_data_at = self.now;
                p.disk.received.iter().for_each(|end| self.check().snapshot_accepted(p.n, end));
                self.check().data_given_up(p.n, &reason, true);
                self.reach(Situation::DataReplaced);
                storage.set_data_aside(&reason, is_only_copy, prefix_of)?;
                Done::Saved
            }
            Job::Reload => {
                let loaded = storage.reload()?;
                self.check().loaded(p.n, &loaded);
                reloaded(loaded, None)
            }
            Job::RebuildTree(last) => {
                self.check().rebuilds(p);
                self.finish_snapshot(p);
                Done::Rebuilt(Box::new(storage.rebuild_tree(last, |empty| p.shared.tree.replace(empty))?))
            }
            Job::CompleteSync => {
                storage.complete_sync();
                Done::Saved
            }
            Job::ReadOracle => Done::Oracle(self.plan.oracle == Some(p.n)),
            Job::FlushLog { .. } if p.disk.is_writing => {
                self.later(p.n, 2, 10, Task::RunJob(Box::new(job)));
                return Ok(());
            }
            Job::FlushLog { last } => {
                p.disk.is_flushing = false;
                self.flush_log(p)?.into_iter().try_for_each(|zxid| self.report_logged(p, zxid))?;
                let epochs = (!self.plan.is_standalone).then(|| storage.epochs(last)).transpose();
                Done::Flushed(self.check().flushed(p, last, epochs)?)
            }
            Job::CutLog(zxid) => self.cut_log(p, zxid)?,
            Job::Truncate(zxid, has_served) => self.truncate(p, zxid, has_served)?,
            Job::ReceiveSnapshot { .. } => unreachable!("it runs when its bytes have arrived"),
            Job::InstallSnapshot(zxid, leaders) => self.install_snapshot(p, zxid, &leaders)?,
            Job::SaveRestored => self.save_restored(p)?,
        };
        self.later(p.n, self.steps_ms(p.n, steps), 2, Task::JobDone(Finished(Box::new(done))));
        Ok(())
    }

    fn save_membership(&mut self, p: &mut Process, change: MembershipChange) -> Result<(), Death> {
        let membership = p.membership.as_mut().expect("a standalone server has no membership");
        match change {
            MembershipChange::Propose(next) => membership.propose(next)?,
            MembershipChange::Activate(next) => drop(membership.activate(next, None)?),
        }
        self.check().configuration(p.n, membership.active());
        Ok(())
    }

    pub(super) fn finish_job(&mut self, p: &mut Process, Finished(done): Finished) -> Result<(), Death> {
        let is_flush = matches!(*done, Done::Flushed(_));
        if is_flush {
            (p.disk.logged, p.disk.written) = (Zxid::ZERO, Zxid::ZERO);
        }
        p.disk.is_syncing &=
            !matches!(*done, Done::Reloaded { .. } | Done::CannotTruncate(_) | Done::Installed | Done::Rebuilt(_));
        p.has_flipped_bit &= !matches!(*done, Done::Rebuilt(_));
        p.flipped_session.take_if(|_| matches!(*done, Done::Rebuilt(_) | Done::Reloaded { .. } | Done::Received(_)));
        let is_deferred = p.member.is_blocked();
        self.step(p, Input::JobDone(*done))?;
        if is_flush && !is_deferred {
            self.check().role_ended(p);
        }
        if is_flush && !is_deferred && p.disk.snapshot.is_none() && p.disk.restoring.is_none() && self.chance(0.1) {
            self.check().compare_with_disk(p);
        }
        if is_flush {
            self.plan_false_election(p);
        }
        Ok(())
    }

    fn cut_log(&mut self, p: &mut Process, zxid: Zxid) -> Result<Done, Death> {
        self.note(p.n, "truncates to", zxid.0, 0);
        self.report.truncations += 1;
        self.risk_power_cut(p.n, 0.1, 12);
        self.nodes[p.n].wrote_data_at = self.now;

        match self.nodes[p.n].storage.cut_log(zxid) {
            Ok(()) => {
                self.check().log_cut(p, zxid);
                Ok(Done::LogCut)
            }
            Err(error) => self.truncation_failed(p.n, zxid, error),
        }
    }

    fn truncation_failed(&mut self, n: usize, zxid: Zxid, error: StoreError) -> Result<Done, Death> {
        if matches!(error, StoreError::CannotTruncate { .. }) {
            self.report.stuck += 1;
            return Ok(Done::CannotTruncate(error.to_string()));
        }

        self.check().truncated(n, zxid, false);
        Err(self.check().disk_error(n, "D10: TRUNC sync", error))
    }

    fn truncate(&mut self, p: &mut Process, zxid: Zxid, has_served: bool) -> Result<Done, Death> {
        self.note(p.n, "truncates to", zxid.0, 0);
        self.report.truncations += 1;
        self.finish_snapshot(p);
        self.risk_power_cut(p.n, 0.1, 12);
        self.nodes[p.n].wrote_data_at = self.now;
        match self.nodes[p.n].storage.truncate(zxid, has_served, |empty| p.shared.tree.replace(empty)) {
            Ok(loaded) => {
                self.check().truncated(p.n, zxid, true);
                self.check().reloaded_after_trunc(p.n, &loaded);
                self.check().loaded(p.n, &loaded);
                Ok(reloaded(loaded, None))
            }
            Err(error) => self.truncation_failed(p.n, zxid, error),
        }
    }

    /// A part of the leader's snapshot has arrived.
    pub(super) fn receive_part(&mut self, p: &mut Process, part: &[u8], end: Option<SnapshotEnd>) -> Result<(), Death> {
        let incoming = p.disk.incoming.as_mut().expect("the caller has looked");
        incoming.bytes.extend_from_slice(part);
        incoming.progress_at = self.now;
        p.disk.received = end;
        if p.disk.received.is_some() { self.end_of_snapshot(p) } else { Ok(()) }
    }

    pub(super) fn time_out_snapshot(&mut self, p: &mut Process, since: i64) -> Result<(), Death> {
        let Some(incoming) = &p.disk.incoming else { return Ok(()) };
        if incoming.progress_at == since || !p.links.contains_key(&incoming.link) {
            return self.end_of_snapshot(p);
        }
        let progress_at = incoming.progress_at;
        self.later(
            p.n,
            progress_at + self.plan.settings.times.init_ms - self.now,
            0,
            Task::SnapshotTimeout(progress_at),
        );
        Ok(())
    }

    /// No more bytes of the leader's snapshot come, whether it is complete or not.
    pub(super) fn end_of_snapshot(&mut self, p: &mut Process) -> Result<(), Death> {
        let Some(Incoming { zxid, bytes, .. }) = p.disk.incoming.take() else { return Ok(()) };
        let storage = &self.nodes[p.n].storage;
        let done = match storage.receive_snapshot(zxid, &bytes[..], None, |empty| p.shared.tree.replace(empty)) {
            Ok(Receive::Done { tree, .. }) => Done::Received(tree),
            Ok(Receive::Interrupted { reloaded: loaded, why }) => {
                if p.disk.received.take().is_some() {
                    self.fail(p.n, format_args!("cannot read the leader's snapshot: {why}"));
                }
                self.check().loaded(p.n, &loaded);
                reloaded(*loaded, Some(why.to_string()))
            }
            Err(error) => return Err(self.check().disk_error(p.n, "D7: reload after a SNAP sync", error)),
        };
        self.later(p.n, 0, 2, Task::JobDone(Finished(Box::new(done))));
        Ok(())
    }

    fn install_snapshot(&mut self, p: &mut Process, zxid: Zxid, leaders: &Lineage) -> Result<Done, Death> {
        let end = p.disk.received.take().expect("the snapshot was received whole");
        self.report.copies += 1;
        // A Java server that had this member's place leaves the old files. It leaves no marker of an incomplete sync,
        // without which read-only mode cannot know that the snapshot is fuzzy.
        let may_be_java = !self.is_calm && self.plan.settings.read_only_after_ms.is_none() && self.history.is_single();
        let as_java = may_be_java && self.checker.files(p.n).are_behind(zxid) && self.chance(self.plan.java_syncs);
        self.check().interrupt_second_install(p, zxid);
        self.check().install_begins(p.n, zxid, end, as_java);
        self.risk_power_cut(p.n, 0.3, 55);
        let node = &mut self.nodes[p.n];
        node.wrote_data_at = self.now;
        if as_java {
            node.storage.write_snapshot(&*p.tree(), true)?;
            node.storage.epochs(zxid)?;
            self.count(Fault::Leftovers);
        } else {
            let logs = served_logs(node);
            node.storage.install_snapshot(zxid, &*p.tree(), leaders)?;
            self.check().logs_kept(p.n, &logs);
        }
        self.nodes[p.n].verified_at = self.now;
        self.check().installed(p.n, zxid, as_java);
        Ok(Done::Installed)
    }

    pub(super) fn restore(&mut self, p: &mut Process, backup: Vec<u8>) -> Result<(), Death> {
        if p.disk.restoring.is_some() || p.repair.is_some() || p.status.is_stopping {
            return Ok(());
        }
        self.finish_snapshot(p);
        let tree = Box::new(read_backup(&backup));
        p.disk.restoring = Some(backup);
        self.step(p, Input::Restore(tree))
    }

    fn save_restored(&mut self, p: &mut Process) -> Result<Done, Death> {
        let zxid = p.tree().zxid();
        self.note(p.n, "saves the restored tree as", zxid.0, 0);
        self.check().begin_restore(p.n, zxid, p.disk.restoring.clone());
        self.risk_power_cut(p.n, 0.2, 8);
        let storage = &self.nodes[p.n].storage;
        let is_saved = match storage.write_snapshot(&*p.tree(), false) {
            Err(error) if storage.may_have_snapshot_since(zxid) => return Err(error.into()),
            written => written.is_ok(),
        };
        self.finish_restore(p.n, is_saved.then_some(zxid));
        Ok(Done::RestoreSaved(is_saved))
    }

    /// The newest snapshot of server `n` is that of `zxid`, which may be a restored backup.
    pub(super) fn finish_restore(&mut self, n: usize, zxid: Option<Zxid>) {
        if self.check().finish_restore(n, zxid) {
            (0..self.clients.len()).for_each(|c| self.forget_data(c));
        }
    }

    pub(super) fn restored(&mut self, p: &mut Process, zxid: Option<Zxid>) {
        p.disk.restoring = None;
        if zxid.is_some_and(|zxid| zxid != self.history.last()) {
            self.fail(p.n, format_args!("reports a restore at {zxid:?}, which it has not saved"));
        }
    }
}
