//! Collects the facts on which a leader decides to hand over by itself. Must not change any state.

use super::facts::View;
use crate::consensus::zab::LinkId;
use crate::member::clients::Clients;
use crate::member::quorum::placement::{Facts, Learner};
use crate::member::role::Leading;
use crate::member::role::consent::consent;

impl View<'_> {
    /// The shortest time in which a quorum has answered the leader of this epoch.
    pub(super) fn quorum_round_trip_ms(&self) -> Option<i64> {
        match self.role.leading() {
            Some(leading) => leading.rounds.shortest_ms(),
            None => self.role.learning()?.news.quorum_round_trip_ms,
        }
    }

    /// `None` unless this member leads and could hand over.
    pub(super) fn placement_facts(&self, clients: &Clients) -> Option<Facts> {
        let View { quorum, settings, now, .. } = *self;
        let leading = self.role.leading()?;
        let candidates = quorum.candidates(self.role, None, settings).ok()?;
        let trial = quorum.placement.trial();

        Some(Facts {
            candidates,
            learners: leading.learners.links().filter_map(|link| self.learner_on(link, leading)).collect(),
            is_healthy: !quorum.vitals.is_sick(quorum.me),
            awaits_predecessor: clients.succession.awaits_predecessor(self.status.epoch(), now.ms()),
            consent: trial.map(|trial| consent(trial, None, clients.leases.round_trip_ms(), clients, quorum, settings)),
            rehearsal: trial.and_then(|_| quorum.rehearser.finished_round(now)),
        })
    }

    /// `None` if no member has greeted on this link.
    fn learner_on(&self, link: LinkId, leading: &Leading) -> Option<Learner> {
        let is_synchronized = leading.is_synchronized(link);
        // An observer may have no id.
        let id = leading.leader.member(link).or(is_synchronized.then_some(-1))?;

        let is_recent = |received_ms| self.now.silence_ms(received_ms) < self.settings.health.unit_ms;
        let heartbeat = leading.claims.heartbeats().find(|(of, _, received_ms)| *of == link && is_recent(*received_ms));
        let trouble = match heartbeat {
            _ if !leading.learners.has_extension(link) => Some("runs Apache ZooKeeper"),
            None => Some("is silent, or is still synchronizing"),
            Some((_, it, _)) => (it.causes != 0 || self.quorum.vitals.is_sick(id)).then_some("is sick"),
        };

        Some(Learner { link, id, is_voter: leading.leader.votes(link), trouble })
    }
}
