//! The learner's side of the heartbeats: it claims sessions, and turns the leader's answers into proofs for its leases.

use super::{ClaimChanges, LATE_HEARTBEATS, LeaderNews, PROBE_SESSION, send_express};
use crate::consensus::extension::{ExpressHeartbeat, Extension, Field, Heartbeat, SESSIONS_MAX};
use crate::consensus::zab::ServerId;
use crate::member::clients::Clients;
use crate::member::clients::lease::{Leases, Proof};
use crate::member::clients::sessions::Revalidator;
use crate::member::context::Context;
use crate::member::quorum::Quorum;
use crate::member::replica::digests::Digests;
use crate::member::role::Learning;
use crate::member::role::consent::consent;
use crate::member::{Now, SharedTree};
use crate::mutant::{self, Mutant};
use crate::state::engine::SessionTable;
use crate::wire::jute::Encode;

impl Learning {
    pub(in crate::member) fn send_heartbeat(
        &mut self,
        clients: &mut Clients,
        quorum: &Quorum,
        digests: &Digests,
        cx: &mut Context<impl SharedTree>,
    ) {
        let changes = clients.update_claims(cx.settings, cx.now);

        if self.has_extension {
            self.send_claims(&changes, &mut clients.engine.sessions, cx);
            cx.send(self.link, self.heartbeat(clients, quorum, digests, cx).packet());
            self.send_express_if_late(&clients.leases, quorum, cx);
        } else if changes.has_swept || !changes.claims.is_empty() {
            self.report_sessions(&mut clients.engine.sessions, cx);
            let data = [PROBE_SESSION.to_bytes(), 0i32.to_bytes()].concat();
            self.request_revalidation(PROBE_SESSION, data.into(), Revalidator::Probe(cx.now.ms()), cx);
        }
    }

    /// An observer cannot begin a rehearsal, so it asks the leader to.
    pub(in crate::member) fn pass_on_rehearsal_request(&self, cx: &mut Context<impl SharedTree>) {
        if self.has_extension && self.learner.observes() && cx.status.is_in_epoch() {
            cx.send(self.link, Extension(vec![Field::WantsRehearsal]).packet());
        }
    }

    fn send_claims(&mut self, changes: &ClaimChanges, sessions: &mut SessionTable, cx: &mut Context<impl SharedTree>) {
        if !changes.releases.is_empty() {
            // The timeout of a released session counts from its last touch.
            self.report_sessions(sessions, cx);
        }

        let kept = changes.kept.chunks(SESSIONS_MAX / 2).map(|chunk| Field::Kept(chunk.into()));
        let releases = changes.releases.chunks(SESSIONS_MAX).map(|chunk| Field::Releases(chunk.into()));
        let claims = changes.claims.chunks(SESSIONS_MAX).map(|chunk| Field::Claims(chunk.into()));
        let silences = std::mem::take(&mut self.held_silences);
        let silences = silences.chunks(SESSIONS_MAX / 2).map(|chunk| Field::HeldSilences(chunk.into()));
        for field in kept.chain(releases).chain(claims).chain(silences) {
            cx.send(self.link, Extension(vec![field]).packet());
        }
    }

    fn heartbeat(
        &self,
        clients: &Clients,
        quorum: &Quorum,
        digests: &Digests,
        cx: &Context<impl SharedTree>,
    ) -> Extension {
        let leases = &clients.leases;
        let has_stock_observers = self.learners.links().any(|link| !self.learners.has_extension(link));
        let heartbeat = Heartbeat {
            sent_ms: cx.now.ms(),
            causes: quorum.vitals.own_causes(),
            has_stock_observers,
            has_other_data: !digests.agree(),
        };

        // A heartbeat that is still unanswered shows a new lag one round trip sooner. If the cause is a frozen leader
        // instead, that leader does not pass the request for a longer timeout on.
        let waited_ms = leases.answered_ms().map_or(0, |ms| cx.now.ms() - ms - 2 * cx.settings.health.heartbeat_ms);
        let round_trip_ms = leases.round_trip_ms().max(waited_ms);
        let timeout_ms = quorum.leader_timeout_for(round_trip_ms, leases, cx.settings);

        let mut fields = vec![Field::LeaderTimeout(timeout_ms), Field::Heartbeat(heartbeat)];
        if let Some(trial) = self.news.trial {
            fields.push(Field::Consent(consent(trial, Some(self), round_trip_ms, clients, quorum, cx.settings)));
            // A voter reports its part on the election port.
            fields.extend(self.learner.observes().then(|| Field::Rehearsal(quorum.rehearser.report().into())));
        }
        Extension(fields)
    }

    /// As in Apache ZooKeeper, a follower may serve while it is up to `syncLimit` behind, and an observer without a limit.
    fn send_express_if_late(&self, leases: &Leases, quorum: &Quorum, cx: &mut Context<impl SharedTree>) {
        let Some(age_ms) = leases.read_age_ms(cx.status, cx.now) else { return };
        let LeaderNews { claimant: Some(claimant), leader_ms, .. } = self.news else { return };

        let is_late = age_ms > LATE_HEARTBEATS * cx.settings.health.heartbeat_ms;
        let may_serve = age_ms < cx.settings.times.sync_ms || self.learner.observes();
        if is_late && may_serve && !mutant::is(Mutant::ProofsBehindWrites) {
            let epoch = cx.status.epoch();
            let heartbeat = ExpressHeartbeat { epoch, claimant, learner_ms: cx.now.ms(), leader_ms, quorum_age_ms: 0 };
            send_express(self.dial.leader, heartbeat, leases, quorum, cx);
        }
    }

    pub(in crate::member) fn express_received(
        &mut self,
        from: ServerId,
        heartbeat: ExpressHeartbeat,
        leases: &mut Leases,
        now: Now,
    ) {
        if self.dial.leader == from && self.news.claimant == Some(heartbeat.claimant) {
            self.news.leader_ms = heartbeat.leader_ms;
            leases.prolong(heartbeat.learner_ms.min(now.ms()) - heartbeat.quorum_age_ms);
        }
    }

    /// The leader has answered the heartbeat or the probe that was sent at `sent_ms`.
    pub(in crate::member) fn round_trip_completed(
        &mut self,
        sent_ms: i64,
        quorum_age_ms: i64,
        leases: &mut Leases,
        now: Now,
    ) {
        self.news.confirmed_ms = now.ms();
        self.news.quorum_age_ms = quorum_age_ms;

        let sent_ms = sent_ms.min(now.ms());
        leases.prove(self.learner.committed(), Proof { sent_ms, at_ms: sent_ms - quorum_age_ms });

        let took_ms = now.ms() - sent_ms;
        self.news.round_trip_ms = Some(self.news.round_trip_ms.map_or(took_ms, |ms| ms.min(took_ms)));
    }

    /// Takes in one field of the leader's answer to a heartbeat.
    pub(in crate::member) fn answer_received(&mut self, field: Field, leases: &mut Leases, now: Now) {
        match field {
            Field::Refusals(sessions) => sessions.into_iter().for_each(|id| leases.refuse(id)),
            Field::Confirmation { sent_ms, quorum_age_ms } => {
                self.news.trial = None;
                self.round_trip_completed(sent_ms, quorum_age_ms, leases, now)
            }
            Field::Trial(number) => self.news.trial = Some(number),
            Field::QuorumRoundTrip(ms) => self.news.quorum_round_trip_ms = Some(ms),
            Field::Leader(report) => self.news.report = report,
            Field::Claimant(claimant) => self.news.claimant = Some(claimant),
            Field::LeaderTimeout(ms) => self.news.leader_timeout_ms = ms,
            _ => {}
        }
    }
}
