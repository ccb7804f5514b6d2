//! Which voters a leader lacks, and what it is waiting for.

use super::{Leader, Link, Pending, Phase, Step};
use crate::zab::{ServerId, Voters};
use std::collections::BTreeSet;

impl Leader {
    /// The voters of the active configuration, and of a proposed one.
    fn voter_sets(&self) -> impl Iterator<Item = &Voters> {
        let next = match &self.pending {
            Pending::Proposed(next) => Some(next),
            _ => self.next.as_ref().map(|(_, next)| next),
        };
        std::iter::once(&self.active).chain(next).map(|membership| &membership.voters)
    }

    fn link_of(&self, id: ServerId) -> Option<&Link> {
        self.links.values().find(|link| link.member == id && link.step != Step::Greeting)
    }

    /// The state of each other voter, for the reason of a step-down.
    pub(super) fn shortfall(&self) -> String {
        let voters: BTreeSet<ServerId> = self.voter_sets().flat_map(Voters::ids).filter(|id| *id != self.me).collect();
        let state = |id| match self.link_of(id) {
            None => "is not connected",
            Some(link) if link.observer => "is connected as an observer",
            Some(link) => match link.step {
                Step::Ready | Step::Serving => "is synchronized",
                Step::Joining | Step::Synchronizing(_) => "is still synchronizing",
                Step::Accepting => "has not sent ACKEPOCH",
                Step::Accepted(_) if self.phase == Phase::Accepting && !self.accepted.contains_key(&id) => {
                    "does not count (it has no data, or accepted this epoch before)"
                }
                Step::Greeting | Step::Waiting | Step::Accepted(_) => "is connected",
            },
        };
        Vec::from_iter(voters.into_iter().map(|id| format!("server.{id} {}", state(id)))).join(", ")
    }
}
