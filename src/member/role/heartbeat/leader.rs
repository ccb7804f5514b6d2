//! The leader's side of the heartbeats: it pings a quorum for its own leases, and answers the claims of its learners.

use super::send_express;
use crate::consensus::extension::{ExpressHeartbeat, Extension, Field};
use crate::consensus::zab::{LinkId, ServerId};
use crate::member::clients::Clients;
use crate::member::clients::lease::{Leases, Proof};
use crate::member::context::Context;
use crate::member::quorum::Quorum;
use crate::member::role::Leading;
use crate::member::{Now, SharedTree};

impl Leading {
    pub(in crate::member) fn send_heartbeat(
        &mut self,
        clients: &mut Clients,
        quorum: &Quorum,
        cx: &mut Context<impl SharedTree>,
    ) {
        // A leader's own claims need no packet.
        let changes = clients.update_claims(cx.settings, cx.now);
        clients.engine.sessions.note_releases(&changes.releases, cx.now.ms());
        self.ping_quorum(clients, cx);

        // Learners cannot tell by themselves that nothing reaches their leader.
        if self.report(quorum, cx.status, cx.settings, cx.now).lacks_quorum {
            self.report_to_learners(quorum, cx);
        }
    }

    pub(in crate::member) fn ping_quorum(&mut self, clients: &mut Clients, cx: &mut Context<impl SharedTree>) {
        let mut out = Vec::new();
        let round = self.leader.send_round(&mut out);
        self.rounds.sent(round, self.admission.window.mark(cx.now.ms()));

        self.perform_all(out, &mut clients.engine, cx);
        self.confirm_rounds(&mut clients.leases, cx.now);
    }

    /// A round that a quorum has answered is the proof for the leader's own clients.
    pub(in crate::member) fn confirm_rounds(&mut self, leases: &mut Leases, now: Now) {
        if let Some(at_ms) = self.rounds.take_answered(&self.leader, &mut self.admission.window, now.ms()) {
            leases.prove(self.leader.history().decided(), Proof { sent_ms: at_ms, at_ms });
        }
    }

    pub(in crate::member) fn report_to_learners(&self, quorum: &Quorum, cx: &mut Context<impl SharedTree>) {
        let report = self.report(quorum, cx.status, cx.settings, cx.now);
        let packet = Extension(vec![Field::Leader(report)]).packet();

        self.claims.heartbeats().for_each(|(link, ..)| cx.send(link, packet.clone()));
    }

    pub(in crate::member) fn express_received(
        &mut self,
        from: ServerId,
        heartbeat: ExpressHeartbeat,
        leases: &mut Leases,
        quorum: &Quorum,
        cx: &mut Context<impl SharedTree>,
    ) {
        let now_ms = cx.now.ms();
        let claimant @ (link, via) = heartbeat.claimant;
        let is_sender = via.is_some() || self.leader.member(link) == Some(from);
        if !is_sender || !self.claims.renew(claimant, heartbeat.leader_ms.min(now_ms), now_ms) {
            return;
        }

        if let Some(at_ms) = self.rounds.confirm(self.claims.followed_ms(&self.leader)) {
            leases.prove(self.leader.history().decided(), Proof { sent_ms: at_ms, at_ms });
        }

        let quorum_age_ms = self.rounds.quorum_age_ms(&self.leader, claimant, now_ms);
        send_express(from, ExpressHeartbeat { leader_ms: now_ms, quorum_age_ms, ..heartbeat }, leases, quorum, cx);
    }

    pub(in crate::member) fn answer_claimant(
        &mut self,
        link: LinkId,
        mut extension: Extension,
        clients: &mut Clients,
        quorum: &mut Quorum,
        cx: &mut Context<impl SharedTree>,
    ) {
        let via = extension.take_via();
        let by = (link, via);

        let mut answer = Vec::new();
        for field in extension.0 {
            match field {
                Field::Departed => return self.claims.remove(|other| other == by, &clients.engine.sessions),
                Field::Dispute(_) if via.is_none() => self.dispute_received(link, &mut quorum.arbiter, cx.now),
                Field::Silences { epoch, sessions } if via.is_none() => clients.inherit_silences(epoch, &sessions, cx),
                Field::HeldSilences(sessions) if via.is_none() => clients.inherit_held_silences(&sessions, cx),
                Field::LeaderTimeout(ms) => self.claims.set_needed_leader_timeout(by, ms),
                Field::WantsRehearsal => quorum.rehearser.request(),
                Field::Consent(consent) if via.is_none() => quorum.placement.consent_received(link, consent),
                Field::Rehearsal(part) if via.is_none() => quorum.placement.part_received(link, &part),
                Field::Kept(kept) => {
                    kept.into_iter().for_each(|(session, ms)| clients.engine.sessions.keep(session, ms, cx.now.ms()))
                }
                Field::Releases(released) => {
                    self.claims.release(by, &released);
                    clients.engine.sessions.note_releases(&released, cx.now.ms());
                }
                Field::Claims(claimed) => {
                    let new = self.admission.new_sessions(link).collect();
                    let ended = self.claims.claim(by, claimed, &clients.engine.sessions, &new);
                    answer.extend((!ended.is_empty()).then_some(Field::Refusals(ended)));
                }
                Field::Heartbeat(heartbeat) => {
                    self.claims.note_heartbeat(by, heartbeat);
                    let quorum_age_ms = self.rounds.quorum_age_ms(&self.leader, by, cx.now.ms());
                    let own_ms =
                        quorum.leader_timeout_for(clients.leases.round_trip_ms(), &clients.leases, cx.settings);

                    answer.push(Field::Confirmation { sent_ms: heartbeat.sent_ms, quorum_age_ms });
                    answer.push(Field::Claimant(by));
                    answer.push(Field::LeaderTimeout(own_ms.max(self.claims.needed_leader_timeout_ms())));
                    answer.extend(self.rounds.shortest_ms().map(Field::QuorumRoundTrip));
                    answer.extend(quorum.placement.trial().map(Field::Trial));
                }
                _ => {}
            }
        }
        self.claims.received(by, cx.now.ms());
        if answer.is_empty() {
            return;
        }

        answer.push(Field::Leader(self.report(quorum, cx.status, cx.settings, cx.now)));
        if cx.settings.self_healing {
            answer.push(Field::Progress(quorum.voters_progress(&self.leader)));
            answer.push(Field::TreeConfirmed(quorum.arbiter.confirmed()));
        }
        cx.send(link, Extension(via.map(Field::Via).into_iter().chain(answer).collect()).packet());
    }
}
