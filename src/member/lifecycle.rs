//! How roles begin and end: start, serving, stepping down, read-only mode, restore and shutdown.

use super::role::{Cleanup, Ending, Flushing, Leaderless, Leading, Next, Phase, ReadOnly, Role, Stage};
use super::{Job, Mode, Output, Port, Process, SharedTree, Status, Step};
use crate::consensus::zab::{History, Leader};
use crate::disk::Epochs;
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// The time between two checks until a leader serves. The ensemble is down while it waits for voters that have left.
const ESTABLISHING_CHECK_MS: i64 = 50;
/// The time between two log lines about a lasting condition.
pub(super) const REPORT_INTERVAL_MS: i64 = 60_000;

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn start(&mut self) {
        // Clients could not connect while the data was loaded.
        self.member.engine.sessions.touch_all(self.now.ms());
        self.schedule_session_tick();
        if self.member.quorum.is_some() {
            self.member.metrics.unavailable(self.now);
            self.member.next_check_ms = Some(self.now.ms());
            self.member.next_heartbeat_ms = Some(self.now.ms());
            self.emit(Output::Job(Job::FlushLog { last: self.member.role.history().last() }));
        }
    }

    /// Runs the periodic checks of an ensemble's member.
    pub(super) fn check_timeouts(&mut self) {
        // A leader forgets the oracle's answer whenever a link closes, so it checks its quorum in `oracle_read`, right
        // after it has read the oracle again.
        if !self.member.settings.oracle || self.member.role.leading().is_none() {
            self.check_role();
        }
        self.renew_epoch_if_due();
        self.check_guard();
        self.note_committed(false);
        self.schedule_check();
        self.read_oracle();
    }

    pub(super) fn check_role(&mut self) {
        let (now_ms, read_until_ms) = (self.now.ms(), self.now.read_until_ms);
        let mut out = Vec::new();
        match &mut self.member.role {
            Role::Leading(leading) => {
                let missing = leading.leader.missing_voters();
                if leading.leader.serves() && !missing.is_empty() && now_ms >= leading.warn_ms {
                    leading.warn_ms = now_ms + REPORT_INTERVAL_MS;
                    tracing::warn!(
                        ?missing,
                        "some voters are not following this leader; the ensemble tolerates fewer failures"
                    );
                }
                let quits = leading.leader.step_down_if_abandoned(now_ms, &mut out);
                self.member.metrics.count_disloyal_voter(quits);
                leading.leader.tick_deaf(read_until_ms, now_ms, &mut out);
            }
            Role::Learning(learning) => {
                learning.learner.tick(read_until_ms, &mut out);
                learning.learner.watch_disk(now_ms, &mut out);
            }
            Role::Flushing(Flushing { next: Next::Rebuilt(_), .. }) => {}
            Role::Flushing(flushing) if now_ms - flushing.reported_ms >= REPORT_INTERVAL_MS => {
                flushing.reported_ms = now_ms;
                tracing::error!(
                    "the transaction log has not been fsynced for a minute; this server stays out of the ensemble until \
                     the disk responds"
                );
            }
            _ => {}
        }
        self.perform(out);
        self.apply_due();
    }

    fn schedule_check(&mut self) {
        let mut interval_ms = self.member.settings.check_interval_ms;
        if self.member.role.leading().is_some_and(|leading| matches!(leading.phase, Phase::Establishing)) {
            interval_ms = interval_ms.min(ESTABLISHING_CHECK_MS);
        }
        self.member.next_check_ms = Some(self.now.ms() + interval_ms);
    }

    /// This server was elected.
    pub(super) fn lead(&mut self, leaderless: Leaderless) {
        self.leave_read_only(leaderless.read_only);
        let (now_ms, times) = (self.now.ms(), self.member.settings.times);
        let Leaderless { history, epochs, .. } = leaderless;
        self.member.digests.begin_role();
        let (quorum, mut out) = (self.member.quorum(), Vec::new());
        quorum.stale_leaders_since_ms = None;
        let safeguards = quorum.arbiter.safeguards(
            history.last(),
            quorum.membership.active(),
            quorum.election.membership().voters(),
        );
        let term = quorum.membership.term();
        let leader = Leader::with_safeguards(quorum.me, term, (history, epochs), safeguards, times, now_ms, &mut out);
        let (phase, warn_ms) = (Phase::Establishing, now_ms + times.sync_ms);
        self.member.role = Role::Leading(Leading::new(leader, phase, warn_ms, &self.member.settings, self.now));
        self.review_dispute();
        self.emit(Output::Listen(Some(Port::Quorum)));
        self.publish_status();
        self.schedule_check();
        self.perform(out);
    }

    /// A quorum has this server's history: clients are served.
    pub(super) fn serve(&mut self, epoch: i64) {
        let epoch_start = Zxid(epoch << 32);
        if self.leave_if_diverged() {
            return;
        }
        if std::mem::take(&mut self.member.is_partial) {
            self.member.digests.snapshot_completed(self.member.pending.last_zxid());
        }
        self.begin_leases();
        let own_list = self.member.role.leading().is_some().then(|| self.member.quorum().membership.active().clone());
        self.arbitrate(|arbiter, _| arbiter.begin_serving(own_list.as_ref()));

        if let Role::Leading(leading) = &mut self.member.role {
            assert!(self.member.pending.is_empty(), "epoch {epoch} begins with unapplied transactions");
            self.shared.write(|tree| tree.set_zxid(epoch_start));
            leading.phase =
                Phase::Serving(self.shared.read(|tree| Cleanup::new(tree, &self.member.settings, self.now)));
            self.reset_sessions();
            self.allow_reconfiguration(epoch);
        } else {
            self.member.role.as_learner().stage = Stage::Serving;
            self.reset_sessions();
        }
        let mode = self.member.mode();
        self.member.metrics.available(mode, self.now);
        self.member.quorum().election.set_epoch(epoch);
        self.answer_ignored_votes();
        self.member.quorum().disk.begin_role();
        self.emit(Output::Job(Job::CompleteSync));
        if mode == Mode::Following && self.member.settings.observer_masters {
            self.emit(Output::Listen(Some(Port::ObserverMaster)));
        }
        (self.member.status.epoch_start, self.member.status.serving_since_ms) = (epoch_start, self.now.ms());
        self.member.status.last_epoch_start = epoch_start;
        self.publish_status();
        self.note_committed(false);
        tracing::info!(epoch, role = ?mode, "serving clients");
        self.pass_on_silences();
        self.release_clients(epoch);
    }

    pub(super) fn publish_status(&mut self) {
        let mode = self.member.mode();
        // The voters divide `globalOutstandingLimit` (`LeaderZooKeeperServer.getGlobalOutstandingLimit`).
        let voters = self.member.quorum.as_ref().map_or(0, |quorum| quorum.membership.active().voters().count());
        let divides = voters > 2 && matches!(mode, Mode::Leading | Mode::Following);
        self.member.status = Status {
            mode,
            is_stopping: self.member.process != Process::Running,
            outstanding_divisor: if divides { voters as i32 - 1 } else { 1 },
            ..self.member.status
        };
        self.emit(Output::Status(self.member.status));
    }

    /// Runs after every input, so that no role ends in the middle of a step.
    pub(super) fn end_role_if_due(&mut self) {
        if self.member.process == Process::Draining && (self.member.ending.is_some() || self.is_drained()) {
            self.stop();
        }
        if self.member.role.has_file_job() {
            return;
        }
        self.yield_if_due();
        let ending = self.member.ending.take();
        if self.member.process == Process::Stopped {
            self.enter_stopped();
        } else if ending.is_some() && self.member.quorum.is_none() {
            assert!(self.has_faulty_tree(), "a standalone server leaves its role only to rebuild its tree");
            self.flush(Next::Election { not_before_ms: 0 });
        } else if let Some(ending) = ending {
            self.step_down(ending);
        }
    }

    /// Leaves the ensemble. Clients get no more replies, or they would rely on sessions that others expire.
    fn step_down(&mut self, Ending { why, mut pause_ms }: Ending) {
        let quorum = self.member.quorum();
        quorum.election.rest();
        let (me, observes) = (quorum.me, quorum.membership.observes() && quorum.successor.is_none());
        match self.member.role.leader(me).filter(|leader| *leader != me) {
            Some(leader) => tracing::warn!(leader, why, "disconnected from the leader"),
            None if matches!(self.member.role, Role::Looking(..)) => tracing::warn!(why, "leaving the election"),
            None => tracing::warn!(why, "stepping down as leader"),
        }
        if observes {
            pause_ms += self.member.observer_delay_ms(self.member.settings.observer_election_delay_ms);
        }
        self.avoid_failed_leader(false);
        self.record_silences();
        self.hold_clients();
        self.close_links();
        self.flush(Next::Election { not_before_ms: self.now.ms() + pause_ms });
    }

    /// Closes all quorum connections and stops listening.
    pub(super) fn close_links(&mut self) {
        let mut links = self.member.role.learners().map_or_else(Vec::new, |learners| learners.links().collect());
        if let Role::Learning(learning) = &self.member.role {
            links.push(learning.link);
            // If the leader needs this observer for a pending reconfiguration, no follower can serve yet. So after a
            // failed attempt, the observer connects directly to the leader.
            let failed = learning.learner.observes() && learning.stage != Stage::Serving;
            self.member.quorum().skips_observer_masters = failed;
        }
        links.into_iter().for_each(|link| self.close_link(link, None));
        self.emit(Output::Listen(None));
    }

    fn flush(&mut self, next: Next) {
        let history = self.leave_role();
        let last = history.last();
        self.member.role = Role::Flushing(Flushing::new(history, next, self.now));
        self.publish_status();
        self.emit(Output::Job(Job::FlushLog { last }));
    }

    fn leave_role(&mut self) -> History {
        self.note_committed(true);
        self.member.pending.take_requests();
        self.member.metrics.unavailable(self.now);
        self.member.status.epoch_start = Zxid::ZERO;
        let mut history = self.member.role.take().into_history();
        history.set_applies_ahead(false);
        history
    }

    /// The log is written out. All of it is applied, as a restart would do.
    pub(super) fn flushed(&mut self, epochs: Option<Epochs>) {
        let Role::Flushing(flushing) = &mut self.member.role else {
            return assert_eq!(self.member.process, Process::Stopped, "the log was flushed in the middle of a role");
        };
        let committed = flushing.history.applied();
        flushing.history.synced(flushing.history.last());
        flushing.history.fast_forward();
        self.apply(Zxid(i64::MAX));
        self.publish_log_position();
        self.reset_sessions();
        let Role::Flushing(Flushing { mut history, next, .. }) = self.member.role.take() else { unreachable!() };
        match next {
            Next::Rebuilt(_) => unreachable!("the log was flushed during a rebuild"),
            Next::Election { not_before_ms } if self.has_faulty_tree() => self.begin_rebuild(history, not_before_ms),
            Next::Election { not_before_ms } => {
                let last = history.forget_epoch_start();
                self.shared.write(|tree| tree.set_zxid(last));
                if mutant::is(Mutant::VoteOfCommitted) {
                    history.reset(committed);
                }
                let mut epochs = epochs.expect("a member of an ensemble reads its epochs");
                let list = self.member.quorum().membership.last_seen().clone();
                self.arbitrate_at(last, |arbiter, facts| arbiter.epochs_read(facts, &mut epochs, &list));
                self.look(Leaderless { history, epochs, read_only: ReadOnly::Off }, not_before_ms);
            }
            Next::Restore(tree) => self.replace_data(history, tree),
        }
    }

    /// Serves read-only clients if there has been no leader for long enough (`ReadOnlyZooKeeperServer`), and no guard
    /// puts the data in doubt.
    pub(super) fn read_only_if_due(&mut self) {
        let (Role::Looking(leaderless, _) | Role::Connecting(leaderless, _)) = &mut self.member.role else { return };
        let may_be_read = self.member.quorum.as_ref().is_some_and(|quorum| quorum.arbiter.may_be_read());
        if let Some(after_ms) =
            self.member.settings.read_only_after_ms.filter(|_| !may_be_read && leaderless.read_only != ReadOnly::Off)
        {
            let before = std::mem::replace(&mut leaderless.read_only, ReadOnly::DueAt(self.now.ms() + after_ms));
            if before == ReadOnly::On {
                self.leave_read_only(before);
                self.publish_status();
            }
        } else if matches!(leaderless.read_only, ReadOnly::DueAt(at_ms) if self.now.ms() >= at_ms) {
            assert!(!self.member.is_partial, "an incomplete SNAP sync is never read");
            leaderless.read_only = ReadOnly::On;
            if self.member.hold.is_some() {
                self.give_up_hold(CloseReason::ReadOnly, "read-only mode begins");
                self.reset_sessions();
            }
            self.member.status.serving_since_ms = self.now.ms();
            self.publish_status();
            tracing::warn!("no leader: entering read-only mode; reads may be stale");
        }
    }

    pub(super) fn leave_read_only(&mut self, read_only: ReadOnly) {
        if read_only == ReadOnly::On {
            self.disconnect_all_clients(CloseReason::ReadOnly);
            self.reset_sessions();
        }
    }

    /// Clients are disconnected, and learn what became of their sessions when they reconnect.
    pub(super) fn restore(&mut self, tree: Box<Tree>) {
        match (self.member.mode(), self.member.process) {
            (Mode::Standalone, Process::Running) => {
                self.disconnect_all_clients(CloseReason::Restore);
                self.flush(Next::Restore(tree));
            }
            _ => self.emit(Output::Restored(None)),
        }
    }

    /// Zxids never go back, for the clients and because newer logs are on disk. A restored tree that is no newer than
    /// the data it replaces gets the next zxid.
    fn replace_data(&mut self, history: History, mut tree: Box<Tree>) {
        self.shared.write(|current| {
            tree.replace_at(tree.zxid().max(history.last().max(current.zxid()).next()));
            std::mem::swap(current, &mut tree);
        });
        self.member.role = Role::Restoring(history, tree);
        self.emit(Output::Job(Job::SaveRestored));
    }

    pub(super) fn restore_saved(&mut self, is_saved: bool) {
        let Role::Restoring(_, mut previous) = self.member.role.take() else { unreachable!("no restore is running") };
        if is_saved {
            self.member.is_partial = false;
        } else {
            self.shared.write(|current| std::mem::swap(current, &mut previous));
        }
        self.resume_standalone();
        self.emit(Output::Restored(is_saved.then_some(self.member.role.history().last())));
    }

    /// A standalone server serves again, with another tree.
    pub(super) fn resume_standalone(&mut self) {
        let leading = self.shared.read(|tree| Leading::standalone(tree, &self.member.settings, self.now));
        self.member.role = Role::Leading(leading);
        self.member.digests = Default::default();
        self.reset_sessions();
        self.publish_status();
    }

    /// A member first finishes the requests that it has taken, so that its clients know whether they happened. A quorum
    /// then has all transactions of a leader, and elects one of its own at once.
    pub(super) fn shut_down(&mut self) {
        self.admit_waiting(true);

        let now_ms = self.now.ms();
        match &mut self.member.role {
            _ if self.member.process == Process::Draining => {}
            Role::Leading(leading) if matches!(leading.phase, Phase::Serving(_)) => {
                leading.phase = Phase::Draining { since_ms: now_ms, logging_ms: now_ms };
                self.member.process = Process::Draining;
                self.publish_status();
            }
            Role::Learning(learning) if learning.stage == Stage::Serving => {
                learning.drain_until_ms = now_ms + self.member.settings.times.tick_ms;
                self.member.process = Process::Draining;
                self.publish_status();
            }
            _ => self.stop(),
        }
    }

    /// Whether the shutdown may proceed. If all proposals are committed, a leader waits for its own log until one tick
    /// after the shutdown began. Otherwise it waits for its log, and then at most one tick for a quorum.
    fn is_drained(&mut self) -> bool {
        let (now_ms, tick_ms) = (self.now.ms(), self.member.settings.times.tick_ms);
        if let Some(learning) = self.member.role.learning() {
            return self.member.outstanding() == 0 || now_ms >= learning.drain_until_ms;
        }
        let Leading { leader, phase, .. } = self.member.role.as_leader();
        let Phase::Draining { since_ms, logging_ms } = phase else { return true };
        let history = leader.history();
        if history.logged() < history.last() {
            *logging_ms = now_ms;
        }
        let is_committed = history.undecided().next().is_none();
        self.member.pending.is_empty() || now_ms - if is_committed { *since_ms } else { *logging_ms } >= tick_ms
    }

    fn stop(&mut self) {
        if std::mem::replace(&mut self.member.process, Process::Stopped) != Process::Stopped {
            self.disconnect_all_clients(CloseReason::Shutdown);
            self.enter_stopped();
            self.emit(Output::Listen(None));
            self.publish_status();
            self.emit(Output::Stopped);
        }
    }

    fn enter_stopped(&mut self) {
        if !matches!(self.member.role, Role::Stopped(_)) && !self.member.role.has_file_job() {
            self.member.role = Role::Stopped(self.leave_role());
        }
    }

    /// A follower has acknowledged everything that it logged, so a saved tree must hold all of it.
    pub(super) fn abort(&mut self) {
        self.stop();
        if let Role::Stopped(history) = &mut self.member.role
            && let Some(applied) = history.advance(Zxid(i64::MAX), |_, _| {})
        {
            self.apply(applied);
        }
    }
}
