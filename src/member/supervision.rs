//! Drives [`super::failover`], [`super::health`] and [`super::slow_disk`] from the heartbeat timer and from the reports on
//! the election port, and carries out their decisions.

mod facts;

use super::failover::Verdict;
use super::role::Role;
use super::{Mode, Output, SharedTree, Step, lease};
use crate::consensus::election::{Notification, PeerState};
use crate::consensus::extension::{Extension, Field, Leadership, PreVote, VoterReport};
use crate::consensus::zab::ServerId;
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;

impl<S: SharedTree> Step<'_, S> {
    /// Runs the periodic work of an ensemble's member that does not wait for a barrier.
    pub(super) fn heartbeat_if_due(&mut self, is_blocked: bool) {
        let now_ms = self.now.ms();
        let Some(due_ms) = self.member.next_heartbeat_ms.filter(|due_ms| now_ms >= *due_ms) else { return };
        self.note_own_delays(now_ms - due_ms, is_blocked);

        if is_blocked {
            // A leader that saves a configuration on a slow disk is not silent.
            self.report_to_learners();
        } else {
            self.watch_disk();
            self.watch_leader();
            self.send_heartbeat();
        }
        self.watch_health();

        let decision_ms = self.member.quorum().failover.deadline().filter(|at_ms| *at_ms > now_ms);
        self.member.next_heartbeat_ms =
            super::earliest([decision_ms, Some(now_ms + self.member.settings.health.heartbeat_ms)]);
    }

    /// The heartbeat timer has fired `late_ms` after its time.
    fn note_own_delays(&mut self, late_ms: i64, is_blocked: bool) {
        let paused_ms = late_ms.min(self.now.stalled_ms);
        let has_disk_job = is_blocked || matches!(self.member.role, Role::Flushing(_));
        let is_reading = !is_blocked && self.member.wants_packets();
        let has_missed_heartbeat = late_ms > self.member.settings.health.heartbeat_ms;

        let quorum = self.member.quorum();
        quorum.vitals.note_delays(paused_ms, has_disk_job, self.now.ms());
        if has_missed_heartbeat && paused_ms > 0 {
            quorum.disk.discard_samples();
        }
        if !is_reading {
            quorum.reading_since_ms = self.now.ms();
            quorum.reports.expect(&[], self.now.ms());
        }
    }

    /// Runs after every input.
    pub(super) fn measure_disk(&mut self) {
        let (role, Some(quorum)) = (&self.member.role, &mut self.member.quorum) else { return };
        let committed = role.learning().map_or(role.history().decided(), |learning| learning.learner.committed());
        quorum.disk.observe(role.history(), committed, self.now.ms());
    }

    fn watch_disk(&mut self) {
        let leaders_wait_ms = match &self.member.role {
            _ if !self.member.is_in_epoch() => None,
            Role::Learning(learning) if learning.learner.observes() && !learning.has_extension => None,
            role => Some(role.learning().map_or(0, |learning| learning.news.report.commit_wait_ms)),
        };
        let times = self.member.settings.health;
        let applies_ahead = self.member.quorum().disk.assess(leaders_wait_ms, self.now.ms(), times);
        if !self.member.is_in_epoch() {
            return;
        }

        let mut out = Vec::new();
        match &mut self.member.role {
            Role::Leading(leading) => leading.leader.apply_ahead(applies_ahead, &mut out),
            role => role.as_learner().learner.apply_ahead(applies_ahead, &mut out),
        }
        self.perform(out);
    }

    fn watch_health(&mut self) {
        let Some(quorum) = &self.member.quorum else { return };
        let facts = self.member.health_facts(quorum, self.now);
        let quorum = self.member.quorum();
        quorum.vitals.tick(&facts, &quorum.reports, self.now);
        if mutant::is(Mutant::LagDisconnects) && quorum.vitals.obstacle(&facts).is_some() {
            self.disconnect_all_clients(CloseReason::NotServing);
        }

        let sync_ms = self.member.settings.times.sync_ms;
        let unproven_ms = self.now.silence_ms(self.member.current_ms());
        let is_outpaced = unproven_ms >= sync_ms && self.member.quorum().reports.serving_epoch(self.now.ms()) > 0;
        match self.member.role {
            // An Apache ZooKeeper leader drops such a follower too. Its clients' writes would wait ever longer.
            Role::Learning(_) if is_outpaced && self.member.mode() == Mode::Following => {
                self.disconnect_all_clients(CloseReason::NoLeader);
                self.end_role("this member is more than syncLimit behind the ensemble");
            }
            // While the leader cannot renew its leases, no learner can either. Clients whose leases have run out then
            // have no server to ping, so their sessions must not expire.
            Role::Leading(_) if self.member.is_in_epoch() && unproven_ms >= self.member.settings.health.unit_ms => {
                self.member.engine.sessions.touch_up_to(lease::longest_closed_timeout_ms(unproven_ms), self.now.ms());
            }
            Role::Connecting(..) | Role::Learning(_) => {}
            _ if facts.log_wait_ms >= sync_ms => {
                self.give_up_hold(CloseReason::NoLeader, "the transaction log has been stalled for syncLimit");
            }
            _ if unproven_ms >= sync_ms && facts.others_serve => {
                self.give_up_hold(CloseReason::NoLeader, "other members serve, and this one cannot join them");
            }
            _ => {}
        }
    }

    /// Returns whether the notification is only the carrier of a report.
    pub(super) fn extension_from_voter(&mut self, from: ServerId, extension: Option<&Extension>) -> bool {
        let quorum = self.member.quorum();
        let report = extension.filter(|extension| extension.voter_report().is_some());
        let is_voter = quorum.election.membership().is_voter(from);
        if extension.is_some() {
            quorum.reports.add_recipient(from);
        }
        if extension.is_none() || is_voter {
            quorum.reports.note(quorum.me, from, extension, self.now.ms());
        }

        let Some(Extension(fields)) = report else { return false };
        for field in fields.iter().filter(|_| is_voter) {
            if let Field::Deposed(leadership) = field {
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
        true
    }

    fn watch_leader(&mut self) {
        if let Some(facts) = self.member.failover_facts() {
            let silence_ms = self.now.silence_ms(facts.heard_ms);
            let quorum = self.member.quorum();
            let me = quorum.me;
            match quorum.failover.tick(&facts, &quorum.reports, self.now) {
                Some(Verdict::Superseded) => self.end_role("other members serve in a later epoch"),
                Some(Verdict::Depose) => {
                    self.end_role(format!("it has been silent for {silence_ms} ms, and a quorum agrees to replace it"));
                    self.leader_deposed(facts.leadership, me);
                }
                None => {}
            }
        }
        self.note_live_members();
        self.send_voter_report();

        let quorum = self.member.quorum();
        if quorum.failover.stop_avoiding_if_due(self.now.ms()) && quorum.election.state() == PeerState::Looking {
            // A new round makes the others repeat the votes that were ignored.
            let voters = quorum.election.membership().clone();
            self.restart_election(voters);
        }
    }

    fn leader_deposed(&mut self, leadership: Leadership, by: ServerId) {
        let is_current = match self.member.is_in_epoch() {
            true => self.member.epoch() == leadership.epoch && self.member.elected() == Some(leadership.leader),
            false => i64::from(self.member.status.last_epoch_start.epoch()) <= leadership.epoch,
        };
        if !is_current || !self.member.quorum().election.membership().is_voter(leadership.leader) {
            return;
        }

        if self.member.is_in_epoch() || !self.member.succession.knows(leadership) {
            let default_ms = self.member.settings.health.leader_timeout_ms;
            let silent_since_ms = self.now.ms() - self.member.failover_facts().map_or(default_ms, |it| it.timeout_ms);
            self.member.succession.deposed(leadership, silent_since_ms + self.member.settings.times.sync_ms);
        }

        self.member.quorum().failover.deposed(leadership, by, self.now.ms());
        if self.member.is_in_epoch() {
            self.end_role(format!("server.{by} reports that a quorum has found the leader silent"));
        }
    }

    /// A role ends. If its leader was silent or `is_unreachable`, the next election first tries to do without it.
    pub(super) fn avoid_failed_leader(&mut self, is_unreachable: bool) {
        let leader = self.member.elected();
        let quorum = self.member.quorum();
        let has_failed = quorum.failover.end_role() || is_unreachable;

        let is_dispensable = |leader: &ServerId| quorum.election.membership().is_quorum(|id| id != *leader);
        if let Some(leader) = leader.filter(is_dispensable).filter(|_| has_failed) {
            quorum.failover.avoid(Leadership { leader, epoch: quorum.election.vote().epoch }, self.now.ms());
        }
    }

    /// The epoch in which this member serves fresh data, or 0.
    fn fresh_epoch(&self) -> i64 {
        let age_ms = self.member.read_age_ms(self.now.ms());
        if age_ms.is_some_and(|ms| ms < self.member.settings.health.unit_ms) { self.member.epoch() } else { 0 }
    }

    /// Takes in whose heartbeats reach the leader.
    fn note_live_members(&mut self) {
        let mut live = self.member.leader_report(self.now).unwrap_or_default().live;
        self.member.succession.note_live(&live, self.member.epoch(), self.now.ms());
        if self.fresh_epoch() == 0 {
            live.clear();
        }

        let expects_reports = self.member.settings.has_extension;
        let quorum = self.member.quorum();
        let voters = quorum.election.membership();
        live.iter().for_each(|id| quorum.reports.add_recipient(*id));
        live.retain(|id| expects_reports && voters.is_voter(quorum.me) && *id != quorum.me && voters.is_voter(*id));
        quorum.reports.expect(&live, self.now.ms());
    }

    pub(super) fn voter_report(&mut self) -> Extension {
        let serving_epoch = self.fresh_epoch();
        let is_looking = matches!(self.member.role, Role::Looking(..));
        let quorum = self.member.quorum();

        let deposed = quorum.failover.announcement();
        let wants_election = is_looking || deposed.is_some() || quorum.failover.wants_election();
        let receives = quorum.reports.recent(self.now.ms()).map(|(id, _)| id).collect();
        let fields = [
            Field::Voter(VoterReport { wants_election, serving_epoch, receives }),
            Field::PreVote(PreVote { question: quorum.failover.question(), answers: quorum.reports.questions() }),
        ];
        Extension(fields.into_iter().chain(deposed.map(Field::Deposed)).collect())
    }

    fn send_voter_report(&mut self) {
        let report = self.voter_report();
        let has_extension = self.member.settings.has_extension;
        let quorum = self.member.quorum();
        if !has_extension || !quorum.election.membership().is_voter(quorum.me) {
            return;
        }

        let mut recipients = quorum.reports.take_due(&report, self.now.ms());
        recipients.retain(|id| *id != quorum.me && quorum.membership.active().members.contains_key(id));
        recipients.into_iter().for_each(|to| self.send_report(to, report.clone()));
    }

    /// Uses the state OBSERVING, so that the recipient counts no vote if it has just been replaced by a Java server.
    pub(super) fn send_report(&mut self, to: ServerId, report: Extension) {
        let election = &self.member.quorum().election;
        let notification = Notification::new(PeerState::Observing, election.vote(), election.membership().text());
        self.emit(Output::SendVote { to, notification, extension: Some(report) });
    }
}
