//! Routes one input to the parts of a member, and the results of one part to the next.
//!
//! Only `Step` can change all parts, and only it replaces the role. It matches on the role and calls a handler of
//! `Leading`, `Learning` or `Dial`. A rule that needs no such routing belongs to a part. `tidy.rs` lists the files that
//! extend `Step`.

pub(super) mod barrier;
pub(super) mod broadcast;
pub(super) mod election;
pub(super) mod lifecycle;
pub(super) mod membership_saves;
pub(super) mod packets;
pub(super) mod reconfig;
pub(super) mod stall;
pub(super) mod supervision;
pub(super) mod timers;
pub(super) mod writes;

use super::clients::Clients;
use super::clients::receipts;
use super::context::Context;
use super::quorum::Quorum;
use super::replica::Replica;
use super::role::{Phase, Role};
use super::{Done, Input, Output, Process, SharedTree};
use timers::Timers;

/// The parts of a member during one call of [`super::Member::handle`].
pub(super) struct Step<'a, S> {
    pub role: &'a mut Role,
    /// `None` on a standalone server.
    pub quorum: &'a mut Option<Quorum>,
    pub clients: &'a mut Clients,
    pub replica: &'a mut Replica,
    pub process: &'a mut Process,
    pub timers: &'a mut Timers,
    pub cx: Context<'a, S>,
}

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn run(&mut self, input: Input) {
        let is_blocked = self.cx.barrier.is_outstanding();
        match input {
            Input::JobDone(Done::Saved | Done::Oracle(_)) => {
                let took_ms = self.cx.barrier.complete(self.cx.now.ms(), self.cx.out);
                match self.role {
                    Role::Leading(leading) => leading.leader.postpone_handshakes(took_ms),
                    Role::Learning(learning) => learning.learner.postpone_handshake(took_ms),
                    _ => {}
                }
                self.dispatch(input);
            }
            Input::Timeout if is_blocked => self.timeout_during_barrier(),
            _ if is_blocked => self.cx.barrier.defer(input),
            _ => self.dispatch(input),
        }

        while let Some(input) = self.cx.barrier.next_input() {
            self.dispatch(input);
        }
    }

    fn dispatch(&mut self, input: Input) {
        let is_stopped = *self.process == Process::Stopped;
        match input {
            Input::Logged(zxid) => self.logged(zxid),
            Input::JobDone(done) => self.job_done(done),
            Input::Restore(tree) => self.restore(tree),
            Input::Abort => self.abort(),
            Input::PeerOpened(link) if is_stopped => self.cx.emit(Output::Close { link, why: None }),
            _ if is_stopped => {}
            Input::Start => self.start(),
            Input::Timeout => self.timeout(),
            Input::Requests { generation, since_us, submissions } => self.requests(generation, since_us, submissions),
            Input::ClientClosed { session, connection } => {
                self.clients.engine.table_of(session).unbind(session, connection);
            }
            Input::Vote { from, notification, extension } => {
                self.vote_received(from, &notification, extension.as_ref())
            }
            Input::VoterUnreachable(voter) => {
                if let Some(quorum) = self.quorum {
                    quorum.candidacy.voter_unreachable(voter);
                    quorum.election.voter_unreachable(voter, self.cx.now.ms());
                }
                self.review_candidacy();
            }
            Input::MoveLeader(wanted) => {
                if let Some(quorum) = self.quorum
                    && let Some(successor) = quorum.accept_move(self.role, wanted, self.cx.settings)
                {
                    self.hand_over(Phase::yielding(successor, &self.cx));
                }
            }
            Input::Rehearse => {
                self.quorum.iter_mut().for_each(|quorum| quorum.rehearser.request());
                if let Role::Learning(learning) = self.role {
                    learning.pass_on_rehearsal_request(&mut self.cx);
                }
                self.watch_leader();
            }
            Input::Rehearsed(outcome) => {
                if let Some(quorum) = self.quorum {
                    quorum.rehearser.finished(outcome);
                }
                self.watch_leader();
            }
            Input::ListenFailed(why) => {
                // No follower can connect, and another voter may be able to lead.
                if self.role.leading().is_some() && !self.cx.status.is_in_epoch() {
                    self.cx.end_role(format!("cannot listen on the quorum port: {why}"));
                }
            }
            Input::PeerOpened(link) => self.peer_opened(link),
            Input::PeerClosed { link, reason } => self.peer_closed(link, reason),
            Input::Packets { link, packets } => self.packets(link, packets),
            Input::Transferred(link) => self.transferred(link, true),
            Input::TransferRefused(link) => self.transferred(link, false),
            Input::Shutdown => self.shut_down(),
            #[cfg(any(test, feature = "simulation"))]
            Input::FalseElection(leader) => self.false_election(leader),
        }
        self.finish_input();
    }

    /// The work that any input may have made due.
    fn finish_input(&mut self) {
        self.admit_waiting(false);
        self.propose_longer_timeouts();
        self.continue_saving_membership();
        self.end_role_if_due();
        if let Role::Leading(leading) = self.role {
            leading.commit_conditionally(&mut self.clients.engine, &mut self.cx);
        }
        if let Some(quorum) = self.quorum {
            quorum.disk.observe(self.role.history(), self.role.committed(), self.cx.now.ms());
        } else {
            self.replica.log_stall.observe(self.role.history(), self.cx.now.ms());
        }
        self.clients.renew_leases(self.role, &mut self.cx);
        self.clients.measure_capacity(self.role, &mut self.cx);
    }

    fn job_done(&mut self, done: Done) {
        match done {
            Done::Saved => self.resume_heartbeats(),
            Done::MembershipSaved => self.cx.saves.complete().into_iter().for_each(|output| self.cx.emit(output)),
            Done::Oracle(grants) => self.oracle_read(grants),
            Done::Flushed(epochs) => self.flushed(epochs),
            Done::Rebuilt(tree) => self.rebuilt(*tree),
            Done::RestoreSaved(is_saved) => self.restore_saved(is_saved),
            Done::LogCut | Done::Reloaded { .. } | Done::CannotTruncate(_) | Done::Received(_) | Done::Installed => {
                self.sync_job_done(done)
            }
        }
    }

    /// Clients and heartbeats do not wait for the disk. The other deadlines are reported again after the barrier.
    fn timeout_during_barrier(&mut self) {
        let barrier = std::mem::take(self.cx.barrier);

        self.clients.close_overdue_held(&mut self.cx);
        self.clients.close_overdue_leases(&mut self.cx);
        self.heartbeat_if_due(true);

        assert!(!self.cx.barrier.is_outstanding(), "a barrier job has overtaken another");
        *self.cx.barrier = barrier;
    }

    fn timeout(&mut self) {
        let now_ms = self.cx.now.ms();

        self.clients.close_overdue_leases(&mut self.cx);
        self.heartbeat_if_due(false);
        if self.timers.next_tick_ms.is_some_and(|at_ms| now_ms >= at_ms) {
            self.tick();
        }
        if self.timers.next_check_ms.is_some_and(|at_ms| now_ms >= at_ms) {
            self.run_checks();
        }

        self.clients.close_overdue_held(&mut self.cx);
        self.clients.expire_local_sessions(&mut self.cx);
        self.propose_cleanup();

        for link in self.role.learners().map_or_else(Vec::new, |learners| learners.due_syncs(now_ms)) {
            self.continue_sync(link);
        }
        self.save_leaders_epoch();

        self.read_only_if_due();
        self.election_timeout();
        if let (Role::Connecting(_, dial), Some(quorum)) = (&mut self.role, &mut self.quorum) {
            dial.attempt_if_due(quorum, &mut self.cx);
        }

        // Every timeout looks for a fault, because the writer of a snapshot may have found one too.
        self.replica.memory.verify_if_due(&self.cx);
        self.leave_if_faulty();
    }

    fn tick(&mut self) {
        self.timers.schedule_tick(self.cx.settings, self.cx.now);
        self.replica.log_stall.report(self.cx.settings.health, self.cx.now);
        self.replica.sequences.review(&self.cx);
        self.replica.sizes.review(&self.cx);

        // Scrapes may be rare, and a late rotation of the quantiles would forget new samples with the old ones.
        self.cx.metrics.readings.turn(self.cx.now.ms());
        self.clients.session_tick(self.role, &mut self.cx);
    }

    /// Runs the periodic checks of an ensemble's member.
    fn run_checks(&mut self) {
        receipts::share(self.role, &self.clients.engine.sessions, &mut self.cx);
        match (&mut self.role, &mut self.quorum) {
            (Role::Leading(leading), Some(quorum)) => {
                self.replica.digests.share_as_leader(leading, &mut quorum.arbiter, &mut self.cx)
            }
            (Role::Learning(learning), _) => self.replica.digests.share_with_observers(learning, &mut self.cx),
            _ => {}
        }
        self.review_dispute();

        // A leader forgets the oracle's answer whenever a link closes, so it checks its quorum in `oracle_read`, right
        // after it has read the oracle again.
        if !self.cx.settings.oracle || self.role.leading().is_none() {
            self.check_role();
        }
        if let (Role::Leading(leading), Some(quorum)) = (&self.role, &self.quorum)
            && leading.needs_new_epoch(self.cx.settings)
        {
            self.hand_over(Phase::yielding(quorum.me, &self.cx));
        }

        self.review_peers();
        if let Some(quorum) = self.quorum {
            quorum.update_guard(self.role, &mut self.cx);
            quorum.note_committed(self.role, self.replica, false, &mut self.cx);
        }

        self.timers.schedule_check(self.role, self.cx.settings, self.cx.now);
        self.read_oracle();
    }
}
