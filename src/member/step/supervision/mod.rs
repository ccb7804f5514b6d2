//! Drives `failover`, `health`, `hold_watch`, `join_watch`, `placement`, `rehearsal` and `slow_disk` of
//! [`crate::member::quorum`] from the heartbeat timer and from the reports on the election port, and carries out their
//! decisions. Also ends a role whose tree is in doubt.

mod facts;
mod placement;
mod rehearsal;
mod reports;

use super::Step;
use crate::consensus::election::PeerState;
use crate::consensus::extension::{ExpressHeartbeat, Extension, Field, Leadership};
use crate::consensus::zab::ServerId;
use crate::member::clients::lease;
use crate::member::quorum::failover::Verdict;
use crate::member::quorum::placement::Action;
use crate::member::role::{Phase, Role};
use crate::member::{Mode, Output, SharedTree, earliest};
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::tree::Tree;
use facts::View;

impl<S: SharedTree> Step<'_, S> {
    /// `None` on a standalone server.
    fn view(&self) -> Option<View<'_>> {
        Some(View {
            role: self.role,
            quorum: self.quorum.as_ref()?,
            leases: &self.clients.leases,
            status: self.cx.status,
            settings: self.cx.settings,
            is_blocked: self.cx.barrier.is_outstanding(),
            now: self.cx.now,
        })
    }

    /// Runs the periodic work of an ensemble's member that does not wait for a barrier.
    pub(super) fn heartbeat_if_due(&mut self, is_blocked: bool) {
        let now_ms = self.cx.now.ms();
        let Some(due_ms) = self.timers.next_heartbeat_ms.filter(|due_ms| now_ms >= *due_ms) else { return };
        let Some(quorum) = self.quorum else { return };
        quorum.note_own_delays(now_ms - due_ms, is_blocked, self.role, &self.cx);

        if !is_blocked {
            self.watch_disk();
            self.watch_leader();
            self.send_heartbeat();
        } else {
            quorum.report_during_barrier(self.role, &self.clients.leases, &mut self.cx);
        }
        self.watch_health(is_blocked);
        self.watch_hold();
        if !is_blocked {
            self.place_leader();
        }

        let decision_ms = self.quorum.as_ref().and_then(|it| it.failover.deadline()).filter(|at_ms| *at_ms > now_ms);
        self.timers.next_heartbeat_ms = earliest([decision_ms, Some(now_ms + self.cx.settings.health.heartbeat_ms)]);
    }

    /// A barrier has ended. Heartbeats were skipped meanwhile, and clients may be waiting for one to renew their
    /// leases.
    pub(super) fn resume_heartbeats(&mut self) {
        self.timers.next_heartbeat_ms = Some(self.cx.now.ms() + 1);

        let awaits_first_proof = self.role.leading().is_some() && self.clients.leases.proven_ms().is_none();
        if awaits_first_proof && !self.cx.barrier.is_outstanding() {
            self.send_heartbeat();
        }
    }

    fn send_heartbeat(&mut self) {
        match (&mut self.role, &self.quorum) {
            _ if !self.cx.status.is_in_epoch() => {}
            (Role::Leading(leading), Some(quorum)) => leading.send_heartbeat(self.clients, quorum, &mut self.cx),
            (Role::Learning(learning), Some(quorum)) => {
                learning.send_heartbeat(self.clients, quorum, &self.replica.digests, &mut self.cx)
            }
            _ => {}
        }
    }

    fn watch_disk(&mut self) {
        let Some(leaders_wait_ms) = self.view().map(|view| view.leaders_wait_ms()) else { return };
        let Some(quorum) = self.quorum else { return };
        quorum.disk.assess(leaders_wait_ms, self.cx.now.ms(), self.cx.settings.health);
    }

    fn watch_health(&mut self, is_blocked: bool) {
        let Some(view) = self.view() else { return };
        let facts = view.health_facts();
        let proven_ms = view.current_ms();
        let unproven_ms = self.cx.now.silence_ms(proven_ms);

        let Step { role, quorum: Some(quorum), clients, cx, .. } = self else { return };
        quorum.vitals.tick(&facts, &quorum.reports, cx.now);

        // A heartbeat's outputs overtake a barrier, and the status may name an epoch that is not on disk yet.
        let is_behind = quorum.vitals.is_behind(&facts);
        let transit_ms = role.transit_ms().unwrap_or(cx.status.transit_ms);
        if (cx.status.is_behind != is_behind || cx.status.transit_ms != transit_ms) && !is_blocked {
            cx.status.is_behind = is_behind;
            cx.status.transit_ms = transit_ms;
            cx.emit(Output::Status(*cx.status));
        }

        if mutant::is(Mutant::LagDisconnects) && quorum.vitals.obstacle(&facts).is_some() {
            role.disconnect_clients(clients, CloseReason::NotServing, cx);
        }

        let sync_ms = cx.settings.times.sync_ms;
        let is_outpaced = unproven_ms >= sync_ms && quorum.reports.serving_epoch(cx.now.ms()) > 0;
        match role {
            // An Apache ZooKeeper leader drops such a follower too. Its clients' writes would wait ever longer.
            Role::Learning(_) if is_outpaced && role.mode() == Mode::Following => {
                role.disconnect_clients(clients, CloseReason::NoLeader, cx);
                cx.end_role("this member is more than syncLimit behind the ensemble");
            }
            // While the leader cannot renew its leases, no learner can either. Clients whose leases have run out then
            // have no server to ping, so their sessions must not expire. A client that had left before has no such excuse.
            Role::Leading(leading) if cx.status.is_in_epoch() && unproven_ms >= cx.settings.health.unit_ms => {
                let timeout_max_ms = lease::longest_closed_timeout_ms(unproven_ms);
                let is_claimed = |session| leading.claims.renewed_ms(session).is_some();
                clients.engine.sessions.touch_up_to(timeout_max_ms, proven_ms, is_claimed, cx.now.ms());
            }
            Role::Connecting(..) | Role::Learning(_) => {}
            _ if facts.log_wait_ms >= sync_ms => {
                clients.give_up_hold(CloseReason::NoLeader, "the transaction log has been stalled for syncLimit", cx);
            }
            _ => {}
        }
    }

    fn watch_hold(&mut self) {
        let Some(facts) = self.view().filter(|_| self.clients.hold.is_some()).map(|view| view.hold_facts()) else {
            return;
        };

        if let Some(quorum) = self.quorum
            && let Some(why) = quorum.hold_watch.tick(&facts, self.cx.now.ms())
        {
            self.clients.give_up_hold(CloseReason::NoLeader, why, &mut self.cx);
        }
    }

    fn place_leader(&mut self) {
        let is_serving = self.cx.status.is_in_epoch() && self.cx.ending.is_none();
        let Some(view) = self.view().filter(|_| is_serving) else { return };
        let round_trip_ms = view.quorum_round_trip_ms();
        let facts = view.placement_facts(self.clients);

        let now_ms = self.cx.now.ms();
        let Some(quorum) = self.quorum else { return };
        quorum.placement.note_epoch(round_trip_ms, now_ms - self.cx.status.serving_since_ms);

        match facts.and_then(|facts| quorum.placement.tick(&facts, &self.cx.settings.preference, now_ms)) {
            Some(Action::Rehearse) => {
                quorum.rehearser.request();
                self.watch_leader();
            }
            Some(Action::HandOver(successor)) => self.hand_over(Phase::yielding(successor, &self.cx)),
            None => {}
        }
    }

    pub(super) fn report_received(&mut self, from: ServerId, Extension(fields): &Extension) {
        for field in fields {
            if let Field::Deposed(leadership) = field
                && self.quorum.as_ref().is_some_and(|quorum| quorum.election.membership().is_voter(from))
            {
                self.leader_deposed(*leadership, from);
            }
        }
        self.watch_leader();

        // An express heartbeat is the last report of its step, because a later one would replace it in the queue.
        for field in fields {
            if let Field::Express(heartbeat) = field {
                self.express_received(from, *heartbeat);
            }
        }
    }

    fn express_received(&mut self, from: ServerId, heartbeat: ExpressHeartbeat) {
        if !self.cx.status.is_in_epoch() || heartbeat.epoch != self.cx.status.epoch() {
            return;
        }

        let leases = &mut self.clients.leases;
        match (&mut self.role, &self.quorum) {
            (Role::Leading(leading), Some(quorum)) => {
                leading.express_received(from, heartbeat, leases, quorum, &mut self.cx)
            }
            (Role::Learning(learning), _) => learning.express_received(from, heartbeat, leases, self.cx.now),
            _ => {}
        }
    }

    pub(super) fn watch_leader(&mut self) {
        let Some(view) = self.view() else { return };
        let mut facts = view.failover_facts();
        if let Some(facts) = &mut facts {
            let shortest_session_ms =
                || self.cx.shared.read(|tree| tree.sessions().values().min().map(|ms| (*ms).into()));
            facts.limit_timeout(self.cx.settings.health, self.cx.now, shortest_session_ms);
        }
        let rehearsal_facts = view.rehearsal_facts(facts.as_ref());
        let join_facts = view.join_facts();

        let Some(quorum) = self.quorum else { return };
        if let Some(facts) = join_facts {
            quorum.watch_elected_leader(&facts, &mut self.clients.succession, &mut self.cx);
        }
        let forecast = quorum.rehearse(&rehearsal_facts, &self.clients.leases, &mut self.cx);
        if let Some(facts) = facts {
            let me = quorum.me;
            quorum.hold_watch.note_contact(facts.heard_ms);
            match quorum.failover.tick(&facts, &forecast, &quorum.reports, self.cx.now) {
                Some(Verdict::Superseded) => {
                    quorum.hold_watch.note_early_election();
                    self.cx.end_role("other members serve in a later epoch");
                }
                Some(Verdict::Depose) => {
                    let silence_ms = self.cx.now.silence_ms(facts.heard_ms);
                    let why = format!("it has been silent for {silence_ms} ms, and a quorum agrees to replace it");
                    self.cx.end_role(why);
                    self.leader_deposed(facts.leadership, me);
                }
                None => {}
            }
        }

        let live = self.view().and_then(|view| view.leader_report()).unwrap_or_default().live;
        let Step { role, quorum: Some(quorum), clients, cx, .. } = self else { return };
        clients.succession.note_live(&live, cx.status.epoch(), cx.now.ms());
        quorum.expect_reports(live, &clients.leases, cx);
        quorum.send_voter_report(role, &clients.leases, cx);

        if quorum.failover.stop_avoiding_if_due(cx.now.ms()) && quorum.election.state() == PeerState::Looking {
            // A new round makes the others repeat the votes that were ignored.
            self.restart_election(None);
        }
    }

    fn leader_deposed(&mut self, leadership: Leadership, by: ServerId) {
        let Some(view) = self.view().filter(|view| view.is_current(leadership)) else { return };
        let timeout_ms = view.failover_facts().map_or(self.cx.settings.health.leader_timeout_ms, |it| it.timeout_ms);

        let Step { quorum: Some(quorum), clients, cx, .. } = self else { return };
        if cx.status.is_in_epoch() || !clients.succession.knows(leadership) {
            let silent_since_ms = cx.now.ms() - timeout_ms;
            clients.succession.deposed(leadership, silent_since_ms + cx.settings.times.sync_ms);
        }

        quorum.failover.deposed(leadership, by, cx.now.ms());
        quorum.hold_watch.note_early_election();
        if cx.status.is_in_epoch() {
            cx.end_role(format!("server.{by} reports that a quorum has found the leader silent"));
        }
    }

    /// Ends the role if the tree has a fault, and returns whether it has.
    pub(super) fn leave_if_faulty(&mut self) -> bool {
        let is_faulty = self.cx.has_faulty_tree();
        if is_faulty && !matches!(self.role, Role::Flushing(_)) && !self.role.has_file_job() {
            self.role.disconnect_clients(self.clients, CloseReason::DataInDoubt, &mut self.cx);
            self.cx.end_role("this server's data in memory is in doubt");
        }
        is_faulty
    }

    /// On a learner that has all of the earlier epochs: compares the tree as it is. Returns whether the learner leaves.
    pub(super) fn compare_with_leader(&mut self) -> bool {
        let Role::Learning(learning) = self.role else { return false };

        self.replica.digests.compare_fingerprint(learning.learner.epoch(), &mut self.cx);
        self.cx.shared.read(|tree| self.leave_if_differs(tree))
    }

    /// Runs after a mismatch, before a learner acknowledges NEWLEADER, and before it serves. Returns whether it leaves.
    pub(in crate::member) fn leave_if_differs(&mut self, tree: &Tree) -> bool {
        let (Role::Learning(learning), Some(quorum)) = (&self.role, &mut self.quorum) else { return false };

        if let Some(reason) = learning.leave_if_differs(tree, &mut self.replica.digests, quorum, &mut self.cx) {
            self.role.disconnect_clients(self.clients, reason, &mut self.cx);
        }
        self.replica.digests.is_leaving()
    }
}
