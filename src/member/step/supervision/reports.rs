//! What a member tells the other voters about its leader, and what it notes of theirs. It acts on the verdict of
//! `join_watch`, and [`super`] on that of `failover`.

use crate::consensus::election::{Notification, PeerState};
use crate::consensus::extension::{Extension, Field, Leadership, PreVote, VoterReport};
use crate::consensus::zab::ServerId;
use crate::member::clients::lease::Leases;
use crate::member::clients::session_expiry::Succession;
use crate::member::context::Context;
use crate::member::quorum::{Quorum, join_watch};
use crate::member::role::Role;
use crate::member::{Now, Output, SharedTree};

/// The epoch in which this member serves fresh data, or 0.
fn fresh_epoch(leases: &Leases, cx: &Context<impl SharedTree>) -> i64 {
    let is_fresh = leases.read_age_ms(cx.status, cx.now).is_some_and(|age_ms| age_ms < cx.settings.health.unit_ms);
    if is_fresh { cx.status.epoch() } else { 0 }
}

impl Quorum {
    /// The heartbeat timer has fired `late_ms` after its time.
    pub(super) fn note_own_delays(
        &mut self,
        late_ms: i64,
        is_blocked: bool,
        role: &Role,
        cx: &Context<impl SharedTree>,
    ) {
        let paused_ms = late_ms.min(cx.now.stalled_ms);
        let has_disk_job = is_blocked || matches!(role, Role::Flushing(_));
        self.vitals.note_delays(paused_ms, has_disk_job, cx.now.ms());

        let has_missed_heartbeat = late_ms > cx.settings.health.heartbeat_ms;
        if has_missed_heartbeat && paused_ms > 0 {
            self.disk.discard_samples();
        }

        if is_blocked || !role.wants_packets(cx.settings) {
            self.reading_since_ms = cx.now.ms();
            self.reports.expect(&[], cx.now.ms());
        }
    }

    /// A notification has arrived on the election port.
    pub(in crate::member) fn note_contact(
        &mut self,
        from: ServerId,
        state: PeerState,
        extension: Option<&Extension>,
        now: Now,
    ) {
        self.arbiter.note_contact(from, now.ms());
        if self.election.membership().is_voter(from) {
            self.hold_watch.note_voter(from, extension.is_none().then_some(state), now.ms());
        }

        self.rehearser.note(from, extension);
        if extension.is_some() {
            self.reports.add_recipient(from);
        }
        if extension.is_none() || self.election.membership().is_voter(from) {
            self.reports.note(self.me, from, extension, now.ms());
        }
    }

    /// A role ends. If its leader was silent or `is_unreachable`, the next election first tries to do without it.
    pub(in crate::member) fn avoid_failed_leader(&mut self, leader: Option<ServerId>, is_unreachable: bool, now: Now) {
        let was_silent = self.failover.end_role();
        let Some(leader) = leader.filter(|_| was_silent || is_unreachable) else { return };

        let is_dispensable = self.election.membership().is_quorum(|id| id != leader);
        if is_dispensable {
            self.failover.avoid(Leadership { leader, epoch: self.election.vote().epoch }, now.ms());
        }
    }

    /// Leaves an elected leader that has fallen silent before it has confirmed a heartbeat of this member.
    pub(super) fn watch_elected_leader(
        &mut self,
        facts: &join_watch::Facts,
        succession: &mut Succession,
        cx: &mut Context<impl SharedTree>,
    ) {
        if cx.ending.is_some() {
            return;
        }
        let Some(silence_ms) = self.join_watch.tick(facts, &self.reports, cx.now) else { return };

        // It may have begun to serve, and clients may wait there.
        let epoch =
            if cx.status.is_in_epoch() { cx.status.epoch() } else { self.election.vote().epoch.saturating_add(1) };
        let leadership = Leadership { leader: facts.leader, epoch };
        succession.deposed(leadership, cx.now.ms() - silence_ms + cx.settings.times.sync_ms);

        self.avoid_failed_leader(Some(facts.leader), true, cx.now);
        cx.end_role(format!("it has been silent for {silence_ms} ms since its election, and a quorum misses it"));
    }

    /// A leader that waits for a slow disk is not silent. Nor is a voter that the others may be electing.
    pub(super) fn report_during_barrier(&mut self, role: &Role, leases: &Leases, cx: &mut Context<impl SharedTree>) {
        if let Role::Leading(leading) = role {
            leading.report_to_learners(self, cx);
        }
        if role.leader(self.me).is_none_or(|leader| leader == self.me) {
            self.send_voter_report(role, leases, cx);
        }
    }

    /// The heartbeats of the `live` members reach the leader, so their reports should reach this member.
    pub(super) fn expect_reports(&mut self, mut live: Vec<ServerId>, leases: &Leases, cx: &Context<impl SharedTree>) {
        if fresh_epoch(leases, cx) == 0 {
            live.clear();
        }
        live.iter().for_each(|id| self.reports.add_recipient(*id));

        let voters = self.election.membership();
        let expects_reports = cx.settings.has_extension && voters.is_voter(self.me);
        live.retain(|id| expects_reports && *id != self.me && voters.is_voter(*id));
        self.reports.expect(&live, cx.now.ms());
    }

    pub(in crate::member) fn voter_report(
        &self,
        is_looking: bool,
        leases: &Leases,
        cx: &Context<impl SharedTree>,
    ) -> Extension {
        let deposed = self.failover.announcement();
        let wants_election = is_looking || deposed.is_some() || self.failover.wants_election();
        let receives = self.reports.recent(cx.now.ms()).map(|(id, _)| id).collect();

        let fields = [
            Field::Voter(VoterReport { wants_election, serving_epoch: fresh_epoch(leases, cx), receives }),
            Field::PreVote(PreVote { question: self.failover.question(), answers: self.reports.questions() }),
            Field::Rehearsal(self.rehearser.report().into()),
        ];
        Extension(fields.into_iter().chain(deposed.map(Field::Deposed)).collect())
    }

    pub(super) fn send_voter_report(&mut self, role: &Role, leases: &Leases, cx: &mut Context<impl SharedTree>) {
        if !cx.settings.has_extension || !self.election.membership().is_voter(self.me) {
            return;
        }

        let report = self.voter_report(matches!(role, Role::Looking(..)), leases, cx);
        let mut recipients = self.reports.take_due(&report, cx.now.ms());
        recipients.retain(|id| *id != self.me && self.membership.active().members.contains_key(id));
        recipients.into_iter().for_each(|to| self.send_report(to, report.clone(), cx));
    }

    /// Uses the state OBSERVING, so that the recipient counts no vote if it has just been replaced by a Java server.
    pub(in crate::member) fn send_report(&self, to: ServerId, report: Extension, cx: &mut Context<impl SharedTree>) {
        let notification =
            Notification::new(PeerState::Observing, self.election.vote(), self.election.membership().text());
        cx.emit(Output::SendVote { to, notification, extension: Some(report) });
    }
}
