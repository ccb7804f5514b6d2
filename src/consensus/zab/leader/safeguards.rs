//! What a new leader requires beyond Zab's quorums, because voters may have lost their data or have another server list.

use super::{Leader, Phase};
use crate::consensus::zab::{ServerId, Voters};
use std::collections::{BTreeMap, BTreeSet};

/// The default is none, as in Apache ZooKeeper.
#[derive(Debug, Default)]
pub(crate) struct Safeguards {
    /// The voters of earlier server lists. A quorum of each must take part in the new epoch, which ends the old one.
    pub earlier: Vec<Voters>,
    /// If set, a voter without data counts only if it is one of these, or if all voters are present.
    pub newcomers: Option<BTreeSet<ServerId>>,
}

/// The safeguard that keeps a leader from serving.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Shortfall {
    /// These voters have no data.
    Empty(Vec<ServerId>),
    /// Too few of these earlier voters follow.
    Earlier(Vec<ServerId>),
}

impl Leader {
    /// Whether this member, which is among those `present`, counts towards a quorum.
    pub(super) fn counts(&self, id: ServerId, present: &BTreeMap<ServerId, bool>) -> bool {
        let Some(newcomers) = &self.safeguards.newcomers else { return true };
        let all_are_present = || self.voter_sets().flat_map(Voters::ids).all(|id| present.contains_key(&id));
        !self.empty.contains(&id) || newcomers.contains(&id) || all_are_present()
    }

    pub(super) fn earlier_voters_agree(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        self.safeguards.earlier.iter().all(|voters| voters.is_quorum(&agrees))
    }

    /// Whether a safeguard is in use.
    pub(super) fn is_guarded(&self) -> bool {
        !self.safeguards.earlier.is_empty() || self.safeguards.newcomers.is_some() && !self.empty.is_empty()
    }

    /// Why a quorum has been connected for a tick without agreeing on an epoch.
    pub(crate) fn guarded(&self, now_ms: i64) -> Option<Shortfall> {
        let present = match self.phase {
            Phase::Discovery => &self.told,
            Phase::Accepting => &self.accepted,
            Phase::Synchronization | Phase::Broadcast => return None,
        };
        let waited_ms = now_ms - (self.phase_deadline_ms - self.times.init_ms);
        if waited_ms < self.times.tick_ms || !self.active.voters.is_quorum(|id| present.contains_key(&id)) {
            return None;
        }
        let empty = Vec::from_iter(present.keys().copied().filter(|id| !self.counts(*id, present)));
        let earlier = self.safeguards.earlier.iter().find(|voters| !voters.is_quorum(|id| present.contains_key(&id)));
        match earlier {
            Some(voters) => Some(Shortfall::Earlier(voters.ids().collect())),
            None => (!empty.is_empty()).then_some(Shortfall::Empty(empty)),
        }
    }
}
