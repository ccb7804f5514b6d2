//! How roles begin and end: start, serving, stepping down, read-only mode, restore and shutdown.

use super::Step;
use crate::consensus::zab::{self, History, Leader};
use crate::disk::Epochs;
use crate::member::clients::Clients;
use crate::member::clients::pending::PendingQueue;
use crate::member::context::Context;
use crate::member::quorum::Quorum;
use crate::member::quorum::undecided::Undecided;
use crate::member::replica::Extent;
use crate::member::role::{
    Cleanup, Ending, Flushing, Leaderless, Leading, Learning, Next, Phase, ReadOnly, Role, Stage,
};
use crate::member::{Disconnect, Job, Mode, Now, Output, Port, Process, SharedTree, observer_delay_ms};
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// The time between two log lines about a lasting condition.
pub(in crate::member) const REPORT_INTERVAL_MS: i64 = 60_000;

impl<S: SharedTree> Step<'_, S> {
    pub(in crate::member) fn start(&mut self) {
        self.replica.sequences.review(&self.cx);
        // Clients could not connect while the data was loaded.
        self.clients.engine.sessions.touch_all(self.cx.now.ms());
        self.timers.schedule_tick(self.cx.settings, self.cx.now);
        self.propose_end_of_old_sessions();

        if self.quorum.is_some() {
            self.cx.metrics.unavailable(self.cx.now);
            self.timers.next_check_ms = Some(self.cx.now.ms());
            self.timers.next_heartbeat_ms = Some(self.cx.now.ms());
            self.cx.emit(Output::Job(Job::FlushLog { last: self.role.history().last() }));
        }
    }

    pub(super) fn check_role(&mut self) {
        let mut out = Vec::new();
        match self.role {
            Role::Leading(leading) => leading.check_followers(&mut out, &mut self.cx),
            Role::Learning(learning) => {
                learning.learner.tick(self.cx.now.read_until_ms, &mut out);
                learning.learner.watch_disk(self.cx.now.ms(), &mut out);
                learning.log_progress_if_due(self.cx.now);
            }
            Role::Flushing(flushing) => flushing.report_if_slow(self.cx.now),
            _ => {}
        }

        self.perform(out);
        self.announce_leadership_if_due();
        self.apply_due();
    }

    /// This server was elected.
    pub(in crate::member) fn lead(&mut self, leaderless: Leaderless) {
        let Some(quorum) = self.quorum else { return };
        self.clients.leave_read_only(leaderless.read_only, &mut self.cx);
        self.replica.digests.begin_role();

        let mut out = Vec::new();
        *self.role = Role::Leading(Leading::elected(leaderless, quorum, &mut out, &self.cx));
        self.review_dispute();

        self.cx.emit(Output::Listen(Some(Port::Quorum)));
        self.publish_status();
        self.timers.schedule_check(self.role, self.cx.settings, self.cx.now);
        self.perform(out);
    }

    /// The connection to the leader is established.
    pub(in crate::member) fn connected(&mut self) {
        let (Role::Connecting(leaderless, dial), Some(quorum)) = (self.role.take(), &mut self.quorum) else {
            unreachable!("nothing was dialled")
        };
        self.clients.leave_read_only(leaderless.read_only, &mut self.cx);
        self.replica.digests.begin_role();

        let mut out = Vec::new();
        *self.role = Role::Learning(dial.connected(leaderless, self.replica.is_partial, quorum, &mut out, &self.cx));

        self.cx.metrics.sync_begins(self.cx.now);
        self.publish_status();
        self.perform(out);
    }

    /// The connection to the leader has ended before its first packet. That counts as a failed attempt.
    pub(super) fn closed_before_greeting(&mut self, reason: Disconnect) {
        let Some(quorum) = self.quorum else { return };
        self.role.close_links(&mut quorum.dialler, &mut self.clients.engine.sessions, &mut self.cx);

        let Role::Learning(learning) = self.role.take() else { unreachable!("the caller has checked") };
        let Learning { learner, epochs, mut dial, .. } = *learning;
        dial.failed(reason, quorum, &mut self.cx);

        let leaderless = Leaderless { history: learner.into_history(), epochs, read_only: ReadOnly::Off };
        *self.role = Role::Connecting(leaderless, dial);
        self.publish_status();
    }

    /// A quorum has this server's history: clients are served.
    pub(super) fn serve(&mut self, epoch: i64) {
        if self.cx.shared.read(|tree| self.leave_if_differs(tree)) {
            return;
        }
        self.enter_epoch(epoch);
        self.answer_ignored_votes();
        let is_early = self.quorum.as_ref().is_some_and(|quorum| quorum.hold_watch.has_left_early());
        if let Some(quorum) = self.quorum {
            quorum.hold_watch.reset();
            quorum.join_watch.begin_serving();
            quorum.candidacy.begin_serving();
            let leader = self.role.leader(quorum.me).expect("a member that serves has a leader");
            quorum.placement.begin_epoch(leader, is_early, self.cx.now.ms());
        }

        let mode = self.role.mode();
        self.cx.emit(Output::Job(Job::CompleteSync));
        // Backup scripts rely on the snapshot that a Java leader writes when it is elected (`Leader.lead`).
        if mode == Mode::Leading {
            let is_named = self.quorum.as_ref().is_some_and(|quorum| quorum.placement.is_named());
            self.cx.emit(Output::TakeSnapshot { is_extra: is_early || is_named });
        }
        if mode == Mode::Following && self.cx.settings.observer_masters {
            self.cx.emit(Output::Listen(Some(Port::ObserverMaster)));
        }

        self.cx.status.epoch_start = Zxid(epoch << 32);
        self.cx.status.last_epoch_start = self.cx.status.epoch_start;
        self.cx.status.serving_since_ms = self.cx.now.ms();
        self.publish_status();
        if let Some(quorum) = self.quorum {
            quorum.note_committed(self.role, self.replica, false, &mut self.cx);
        }
        tracing::info!(epoch, role = ?mode, "serving clients");

        assert!(!self.replica.is_partial, "ATOMIC: clients resume on an incomplete snapshot");
        self.propose_end_of_old_sessions();
        self.clients.pass_on_silences(self.role, &mut self.cx);
        let resubmitted = self.clients.end_hold(epoch, self.role, &mut self.cx);
        self.requests(self.clients.generation(), self.cx.now.us, resubmitted);
    }

    /// Tells each part that the member is about to serve.
    fn enter_epoch(&mut self, epoch: i64) {
        let Step { role, quorum: Some(quorum), clients, replica, timers, cx, .. } = self else { return };
        assert!(quorum.undecided.is_none(), "D15: the sync of epoch {epoch} has left proposals undecided");
        if std::mem::take(&mut replica.is_partial) {
            replica.digests.snapshot_completed(clients.pending.last_zxid());
        }

        clients.begin_leases(role, cx);
        timers.next_heartbeat_ms = Some(cx.now.ms());

        let own_list = role.leading().map(|_| quorum.membership.active());
        quorum.arbiter.begin_serving(own_list);
        quorum.carry_out_arbitration(cx);

        if let Role::Leading(leading) = role {
            assert!(clients.pending.is_empty(), "epoch {epoch} begins with unapplied transactions");
            cx.shared.write(|tree| tree.set_zxid(Zxid(epoch << 32)));
            leading.phase = Phase::Serving(cx.shared.read(|tree| Cleanup::new(tree, cx.settings, cx.now)));
            leading.last_old_session = quorum.arbiter.last_old_session();
            leading.begin_moves(epoch, clients, quorum, cx);
            clients.reset_sessions(cx);
            quorum.allow_reconfiguration(epoch, &mut clients.engine, cx.settings);
        } else if let Role::Learning(learning) = role {
            learning.stage = Stage::Serving;
            clients.reset_sessions(cx);
        }
        clients.review_timeouts(role);

        cx.metrics.available(role.mode(), cx.now);
        quorum.election.set_epoch(epoch);
        quorum.disk.begin_role();
    }

    pub(super) fn publish_status(&mut self) {
        let mode = self.role.mode();
        // The voters divide `globalOutstandingLimit` (`LeaderZooKeeperServer.getGlobalOutstandingLimit`).
        let voters = self.quorum.as_ref().map_or(0, |quorum| quorum.membership.active().voters().count());
        let divides = voters > 2 && matches!(mode, Mode::Leading | Mode::Following);

        self.cx.status.mode = mode;
        self.cx.status.is_stopping = *self.process != Process::Running;
        self.cx.status.outstanding_divisor = if divides { voters as i32 - 1 } else { 1 };
        self.cx.emit(Output::Status(*self.cx.status));
    }

    /// A leader stops serving, and keeps its learners during this last `phase`.
    pub(super) fn hand_over(&mut self, phase: Phase) {
        self.clients.begin_hold(self.role, &mut self.cx);

        if let Role::Leading(leading) = self.role {
            leading.phase = phase;
            leading.end_moves(self.clients, &mut self.cx);
        }
        self.publish_status();
    }

    /// Runs after every input, so that no role ends in the middle of a step.
    pub(super) fn end_role_if_due(&mut self) {
        if *self.process == Process::Draining {
            self.stop_if_drained();
        }
        if self.role.has_file_job() {
            return;
        }
        if let (Role::Leading(leading), Some(quorum)) = (&self.role, &mut self.quorum) {
            leading.yield_if_due(&self.clients.pending, quorum, &mut self.cx);
        }

        let ending = self.cx.ending.take();
        if *self.process == Process::Stopped {
            self.enter_stopped();
        } else if let Some(ending) = ending {
            self.step_down(ending);
        }
    }

    /// Leaves the ensemble. Clients get no more replies, or they would rely on sessions that others expire.
    fn step_down(&mut self, Ending { why, mut pause_ms }: Ending) {
        let Step { role, quorum: Some(quorum), clients, cx, .. } = self else {
            assert!(self.cx.has_faulty_tree(), "a standalone server leaves its role only to rebuild its tree");
            return self.flush(Next::Election { not_before_ms: 0 });
        };

        let leader = role.leader(quorum.me);
        match leader.filter(|leader| *leader != quorum.me) {
            Some(leader) => tracing::warn!(leader, why, "disconnected from the leader"),
            None if matches!(role, Role::Looking(..)) => tracing::warn!(why, "leaving the election"),
            None => tracing::warn!(why, "stepping down as leader"),
        }

        quorum.election.rest();
        quorum.note_failure_to_serve(role);
        quorum.avoid_failed_leader(leader, false, cx.now);
        if quorum.membership.observes() && quorum.successor.is_none() {
            pause_ms += observer_delay_ms(cx.settings.observer_election_delay_ms, cx.random);
        }

        if let Some(leading) = role.leading().filter(|_| cx.status.is_in_epoch()) {
            clients.record_silences(leading, cx);
            leading.end_moves(clients, cx);
        }
        if cx.status.is_in_epoch() {
            clients.moves.leave_epoch(quorum.membership.last_seen().version > quorum.membership.active().version);
        }
        clients.begin_hold(role, cx);
        role.close_links(&mut quorum.dialler, &mut clients.engine.sessions, cx);
        self.flush(Next::Election { not_before_ms: self.cx.now.ms() + pause_ms });

        let (last, now_ms) = (self.role.history().last(), self.cx.now.ms());
        self.step_election(|election, out| election.announce_nominee(last, now_ms, out));
    }

    fn flush(&mut self, next: Next) {
        let history = self.leave_role();
        let last = history.last();

        *self.role = Role::Flushing(Flushing::new(history, next, self.cx.now));
        self.publish_status();
        self.cx.emit(Output::Job(Job::FlushLog { last }));
    }

    fn leave_role(&mut self) -> History {
        if let Some(quorum) = self.quorum {
            quorum.note_committed(self.role, self.replica, true, &mut self.cx);
        }
        self.clients.pending.take_requests();
        self.cx.metrics.unavailable(self.cx.now);
        self.cx.status.epoch_start = Zxid::ZERO;

        self.role.take().into_history()
    }

    /// Leaves the proposals that may not be committed to the next sync (D15). A member that has not served holds no clients,
    /// and one whose tree is partial or in doubt must compare or replace all of it.
    fn leave_undecided(&mut self) {
        let has_served = self.cx.status.last_epoch_start != Zxid::ZERO;
        let is_sound = !self.replica.is_partial && !self.cx.has_faulty_tree() && self.replica.digests.agree();

        if let Some(quorum) = self.quorum
            && has_served
            && is_sound
            && quorum.arbiter.disputes.opponent().is_none()
            && !mutant::is(Mutant::UndecidedApplied)
            && let Some(undecided) = self.cx.shared.read(|tree| Undecided::of(&self.clients.pending, tree))
        {
            quorum.undecided = Some(undecided);
        } else {
            self.apply_whole_log();
        }
    }

    /// Between two roles: applies all that is logged, committed or not, as a restart would. Returns whether there was any.
    pub(super) fn apply_whole_log(&mut self) -> bool {
        let history = match self.role {
            Role::Flushing(flushing) => &mut flushing.history,
            Role::Looking(leaderless, _) | Role::Connecting(leaderless, _) => &mut leaderless.history,
            _ => return false,
        };

        let has_applied = history.fast_forward().is_some();
        self.apply(Zxid(i64::MAX));
        has_applied
    }

    /// The log is written out.
    pub(in crate::member) fn flushed(&mut self, epochs: Option<Epochs>) {
        let Role::Flushing(flushing) = self.role else {
            return assert_eq!(*self.process, Process::Stopped, "the log was flushed in the middle of a role");
        };
        let committed = flushing.history.applied();
        flushing.history.synced(flushing.history.last());
        if let Some(decided) = flushing.history.advance(flushing.history.decided(), |_, _| {}) {
            self.apply(decided);
        }

        self.leave_undecided();
        self.publish_log_position();
        self.clients.reset_sessions(&mut self.cx);

        let Role::Flushing(Flushing { mut history, next, .. }) = self.role.take() else {
            unreachable!("applying does not change the role")
        };
        match (next, self.quorum.as_mut().zip(epochs)) {
            (Next::Restore(tree), _) => self.replace_data(history, tree),
            (Next::Election { not_before_ms }, _) if self.cx.has_faulty_tree() => {
                self.clients.give_up_hold(
                    CloseReason::DataInDoubt,
                    "this server's data in memory is in doubt",
                    &mut self.cx,
                );
                *self.role = Role::Flushing(self.replica.memory.begin_rebuild(history, not_before_ms, &mut self.cx));
            }
            (Next::Election { not_before_ms }, Some((quorum, mut epochs))) => {
                let last = history.forget_epoch_start();
                self.cx.shared.write(|tree| tree.set_zxid(history.applied()));
                if mutant::is(Mutant::VoteOfCommitted) {
                    history.reset(committed);
                }

                let list = quorum.membership.last_seen().clone();
                let extent = Extent { last, is_partial: self.replica.is_partial };
                quorum.arbitrate(extent, &mut self.cx, |arbiter, facts| arbiter.epochs_read(facts, &mut epochs, &list));
                self.look(Leaderless { history, epochs, read_only: ReadOnly::Off }, not_before_ms);
            }
            (Next::Election { .. }, None) => unreachable!("a member of an ensemble reads its epochs"),
            (Next::Rebuilt(_), _) => unreachable!("the log was flushed during a rebuild"),
        }
    }

    pub(in crate::member) fn rebuilt(&mut self, mut tree: Tree) {
        let Role::Flushing(Flushing { history, next: Next::Rebuilt(rebuild), .. }) = self.role.take() else {
            unreachable!("no rebuild is running")
        };

        let next = rebuild.finish(&mut tree, self.quorum.as_mut(), &mut self.cx);
        self.replica.replace_tree(tree, self.replica.is_partial, self.clients, &mut self.cx);
        *self.cx.ending = None;

        if *self.process == Process::Stopped {
            *self.role = Role::Stopped(history);
        } else if self.quorum.is_some() {
            self.cx.emit(Output::Job(Job::FlushLog { last: history.last() }));
            *self.role = Role::Flushing(Flushing::new(history, next, self.cx.now));
        } else {
            self.resume_standalone();
        }
    }

    pub(super) fn read_only_if_due(&mut self) {
        let (Role::Looking(leaderless, _) | Role::Connecting(leaderless, _)) = self.role else { return };
        let may_be_read = self.quorum.as_ref().is_some_and(|quorum| quorum.arbiter.may_be_read());

        if leaderless.update_read_only(may_be_read, self.replica.is_partial, self.clients, &mut self.cx) {
            // A client may have seen the last proposals on another member.
            self.apply_whole_log();
            self.publish_status();
        }
    }

    /// Clients are disconnected, and learn what became of their sessions when they reconnect.
    pub(in crate::member) fn restore(&mut self, tree: Box<Tree>) {
        if self.role.mode() != Mode::Standalone || *self.process != Process::Running {
            return self.cx.emit(Output::Restored(None));
        }

        self.role.disconnect_clients(self.clients, CloseReason::Restore, &mut self.cx);
        self.flush(Next::Restore(tree));
    }

    /// Zxids never go back, for the clients and because newer logs are on disk. A restored tree that is no newer than
    /// the data it replaces gets the next zxid.
    fn replace_data(&mut self, history: History, mut tree: Box<Tree>) {
        self.cx.shared.write(|current| {
            let next = history.last().max(current.zxid()).next();
            tree.end_sessions_changed_in(current);

            tree.replace_at(tree.zxid().max(next));
            std::mem::swap(current, &mut tree);
        });

        *self.role = Role::Restoring(history, tree);
        self.cx.emit(Output::Job(Job::SaveRestored));
    }

    pub(super) fn restore_saved(&mut self, is_saved: bool) {
        let Role::Restoring(_, mut previous) = self.role.take() else { unreachable!("no restore is running") };
        if is_saved {
            self.replica.is_partial = false;
        } else {
            self.cx.shared.write(|current| std::mem::swap(current, &mut previous));
        }

        self.resume_standalone();
        self.cx.emit(Output::Restored(is_saved.then_some(self.role.history().last())));
    }

    /// A standalone server serves again, with another tree.
    fn resume_standalone(&mut self) {
        let leading = self.cx.shared.read(|tree| Leading::standalone(tree, self.cx.settings, self.cx.now));
        *self.role = Role::Leading(leading);

        self.replica.digests = Default::default();
        self.clients.reset_sessions(&mut self.cx);
        self.publish_status();
    }

    /// A member first finishes the requests that it has taken, so that its clients know whether they happened. A quorum
    /// then has all transactions of a leader, and elects one of its own at once.
    pub(super) fn shut_down(&mut self) {
        self.admit_waiting(true);

        let now_ms = self.cx.now.ms();
        match self.role {
            _ if *self.process == Process::Draining => return,
            Role::Leading(leading) if matches!(leading.phase, Phase::Serving(_)) => {
                leading.phase = Phase::Draining { since_ms: now_ms, logging_ms: now_ms };
                leading.end_moves(self.clients, &mut self.cx);
            }
            Role::Learning(learning) if learning.serves() => {
                learning.drain_until_ms = now_ms + self.cx.settings.times.tick_ms;
            }
            _ => return self.stop(),
        }

        *self.process = Process::Draining;
        self.publish_status();
    }

    fn stop_if_drained(&mut self) {
        let outstanding = self.role.outstanding(&self.clients.pending);
        let is_drained = match self.role {
            Role::Leading(leading) => leading.continue_draining(&self.clients.pending, &self.cx),
            Role::Learning(learning) => outstanding == 0 || self.cx.now.ms() >= learning.drain_until_ms,
            _ => true,
        };

        if is_drained || self.cx.ending.is_some() {
            self.stop();
        }
    }

    fn stop(&mut self) {
        if *self.process == Process::Stopped {
            return;
        }

        *self.process = Process::Stopped;
        self.role.disconnect_clients(self.clients, CloseReason::Shutdown, &mut self.cx);
        self.enter_stopped();

        self.cx.emit(Output::Listen(None));
        self.publish_status();
        self.cx.emit(Output::Stopped);
    }

    fn enter_stopped(&mut self) {
        if !matches!(self.role, Role::Stopped(_)) && !self.role.has_file_job() {
            *self.role = Role::Stopped(self.leave_role());
        }
    }

    /// A follower has acknowledged everything that it logged, so a saved tree must hold all of it.
    pub(super) fn abort(&mut self) {
        self.stop();

        if let Role::Stopped(history) = self.role
            && let Some(applied) = history.advance(Zxid(i64::MAX), |_, _| {})
        {
            self.apply(applied);
        }
    }
}

impl Leading {
    fn elected(
        Leaderless { history, epochs, .. }: Leaderless,
        quorum: &mut Quorum,
        out: &mut Vec<zab::Output>,
        cx: &Context<impl SharedTree>,
    ) -> Box<Leading> {
        quorum.stale_leaders_since_ms = None;

        let Quorum { me, arbiter, membership, election, .. } = quorum;
        let safeguards = arbiter.safeguards(history.last(), membership.active(), election.membership().voters());
        let times = cx.settings.times;
        let leader =
            Leader::with_safeguards(*me, membership.term(), (history, epochs), safeguards, times, cx.now.ms(), out);

        Leading::new(leader, Phase::Establishing, cx.now.ms() + times.sync_ms, cx.settings, cx.now)
    }

    fn check_followers(&mut self, out: &mut Vec<zab::Output>, cx: &mut Context<impl SharedTree>) {
        let now_ms = cx.now.ms();
        let missing = self.leader.missing_voters();
        if self.leader.serves() && !missing.is_empty() && now_ms >= self.warn_ms {
            self.warn_ms = now_ms + REPORT_INTERVAL_MS;
            tracing::warn!(
                ?missing,
                "some voters are not following this leader; the ensemble tolerates fewer failures"
            );
        }

        let quits = self.leader.step_down_if_abandoned(now_ms, out);
        cx.metrics.count_disloyal_voter(quits);
        self.leader.tick_deaf(cx.now.read_until_ms, now_ms, out);
    }

    /// Returns whether the shutdown may proceed. If all proposals are committed, a leader waits for its own log until one
    /// tick after the shutdown began. Otherwise it waits for its log, and then at most one tick for a quorum.
    fn continue_draining(&mut self, pending: &PendingQueue, cx: &Context<impl SharedTree>) -> bool {
        let Phase::Draining { since_ms, logging_ms } = &mut self.phase else { return true };
        let history = self.leader.history();
        if history.logged() < history.last() {
            *logging_ms = cx.now.ms();
        }

        let is_committed = history.undecided().next().is_none();
        let waiting_since_ms = if is_committed { *since_ms } else { *logging_ms };
        pending.is_empty() || cx.now.ms() - waiting_since_ms >= cx.settings.times.tick_ms
    }
}

impl Flushing {
    fn report_if_slow(&mut self, now: Now) {
        if !matches!(self.next, Next::Rebuilt(_)) && now.ms() - self.reported_ms >= REPORT_INTERVAL_MS {
            self.reported_ms = now.ms();
            tracing::error!(
                "the transaction log has not been fsynced for a minute; this server stays out of the ensemble until \
                 the disk responds"
            );
        }
    }
}

impl Leaderless {
    /// Serves read-only clients if there has been no leader for long enough (`ReadOnlyZooKeeperServer`), and no guard
    /// puts the data in doubt.
    /// Returns whether the mode has changed.
    fn update_read_only(
        &mut self,
        may_be_read: bool,
        is_partial: bool,
        clients: &mut Clients,
        cx: &mut Context<impl SharedTree>,
    ) -> bool {
        let before = self.read_only;
        if !may_be_read
            && before != ReadOnly::Off
            && let Some(after_ms) = cx.settings.read_only_after_ms
        {
            self.read_only = ReadOnly::DueAt(cx.now.ms() + after_ms);
            clients.leave_read_only(before, cx);
            return before == ReadOnly::On;
        }
        if !matches!(before, ReadOnly::DueAt(at_ms) if cx.now.ms() >= at_ms) {
            return false;
        }

        assert!(!is_partial, "an incomplete SNAP sync is never read");
        if clients.hold.is_some() {
            clients.give_up_hold(CloseReason::ReadOnly, "read-only mode begins", cx);
            clients.reset_sessions(cx);
        }

        self.read_only = ReadOnly::On;
        cx.status.serving_since_ms = cx.now.ms();
        tracing::warn!("no leader: entering read-only mode; reads may be stale");
        true
    }
}
