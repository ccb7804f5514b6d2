//! Whether this member counts towards a new leader's quorum. [`Healing::standing`] decides it, and the vote, the
//! ACKEPOCH and a leader's safeguards follow from that.
//!
//! A voter abstains in the way that Apache ZooKeeper provides for a server without a database: it reports the zxid -1.
//! No stock leader then counts it, and every leader sends it a snapshot.

use super::{Finding, Healing, server_lists};
use crate::consensus::election::{Notification, PeerState};
use crate::consensus::membership::startup::is_from_reconfig;
use crate::consensus::summary::Standing;
use crate::consensus::zab::{Safeguards, ServerId};
use crate::disk::markers::{MemberState, Phase};
use crate::member::role::Role;
use crate::member::{Member, SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;

/// Why usable data that ends at `last` may lack what member `me` has acknowledged.
pub fn shortfall(state: &MemberState, me: ServerId, last: Zxid, matches_lineage: bool) -> Option<String> {
    let last = state.standalone_writes_after(last).unwrap_or(last).max(Zxid::ZERO);
    if let Some(owner) = state.server_id.filter(|owner| *owner != me) {
        Some(format!("the directory is a copy of that of server.{owner}"))
    } else if !matches_lineage || state.standalone_after == Some(-1) {
        Some("its snapshots and logs were replaced".into())
    } else {
        (last.0 < state.acknowledged)
            .then(|| format!("it ends at {last}, but has reached {}", Zxid(state.acknowledged)))
    }
}

impl Healing {
    pub(super) fn standing(&self) -> Standing {
        match (&self.finding, &self.state.phase) {
            _ if self.yields_to_ms.is_some() => Standing::Incomplete,
            (Some(Finding::Damaged(_)), _) if mutant::is(Mutant::DamagedMemberVotes) => Standing::New,
            (Some(Finding::Damaged(_)), _) => Standing::Damaged,
            (Some(Finding::Incomplete(_)), _) if mutant::is(Mutant::IncompleteVoterCounts) => Standing::Intact,
            (Some(Finding::Incomplete(_)), _) | (None, Phase::Rejoining | Phase::Replacing(_)) => Standing::Incomplete,
            (None, Phase::Founding) => Standing::New,
            (None, Phase::Settled) if self.epoch <= 0 => Standing::New,
            (None, Phase::Settled | Phase::Chosen { .. }) => Standing::Intact,
        }
    }

    /// A current epoch claims the whole history up to that epoch. An incomplete member has only a prefix, like a
    /// follower in the epoch of its last transaction.
    pub(super) fn claimable_epoch(&self, last: Zxid) -> i64 {
        match self.standing() {
            Standing::New => self.epoch.min(0),
            Standing::Incomplete if self.yields_to_ms.is_none() => self.epoch.min(last.0 >> 32),
            _ => self.epoch,
        }
    }

    /// The position of this member's history, which ends at `last`, in Zab's order.
    pub(super) fn rank(&self, last: Zxid) -> (i64, Zxid) {
        match self.yields_to_ms {
            Some(_) => (-1, Zxid::ZERO),
            None => (self.claimable_epoch(last), self.standalone.map_or(last, |run| run.after)),
        }
    }

    /// The last zxid and the epoch for this member's vote.
    pub fn own_vote(&self, last: Zxid) -> (Zxid, i64) {
        let (epoch, zxid) = self.rank(last);
        match self.standalone {
            _ if self.yields_to_ms.is_some() => (zxid, epoch),
            _ if self.refusal.stays_out || self.standing() == Standing::Damaged => (Zxid(-1), -1),
            _ if self.is_damaged() => (Zxid::ZERO, 0),
            // Win against the voters whose history the run continues, and against no other.
            Some(run) if run.has_writes && !run.is_outranked => (zxid.next(), epoch),
            _ => (zxid, epoch),
        }
    }

    pub fn may_lead(&self) -> bool {
        !self.is_damaged() && !self.refusal.stays_out && self.yields_to_ms.is_none()
    }

    /// A new member must not found the ensemble again.
    pub(super) fn note_ensemble_exists(&mut self) {
        if self.standing() == Standing::New {
            self.state.phase = Phase::Rejoining;
        }
    }
}

impl Member {
    /// What a new leader whose log ends at `last` requires beyond a quorum.
    pub(in crate::member) fn safeguards(&mut self, last: Zxid) -> Safeguards {
        if !self.settings.self_healing {
            return Safeguards::default();
        }
        let quorum = self.quorum();
        let (healing, active) = (&quorum.healing, quorum.membership.active());
        let shares_lists = !is_from_reconfig(active) && !mutant::is(Mutant::EarlierVotersIgnored);
        let counts_all = matches!(healing.state.phase, Phase::Chosen { .. }) || mutant::is(Mutant::EmptyVoterCounts);
        Safeguards {
            earlier: server_lists::earlier(&healing.state, active, quorum.me).filter(|_| shares_lists).collect(),
            newcomers: match healing.standing() {
                _ if counts_all => Some(quorum.election.membership().voters()),
                Standing::New => None,
                _ => Some(healing.newcomers.clone()),
            },
            shares_lists,
            rank: Some(healing.rank(last)),
            is_incomplete: healing.standing() == Standing::Incomplete,
        }
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// From now on, this voter may acknowledge transactions without this member's knowledge.
    pub(super) fn voter_seen(&mut self, from: ServerId, notification: &Notification) {
        let is_voter = self.member.quorum().election.membership().is_voter(from);
        let is_looking = matches!(self.member.role, Role::Looking(..));
        let (serves, healing) = (self.member.is_in_epoch(), self.healing());
        healing.seen.extend(is_voter.then_some(from));
        if is_voter && is_looking && notification.state != PeerState::Looking && notification.vote.epoch > 0 {
            healing.note_ensemble_exists();
        }
        if serves || notification.vote.leader == from && notification.vote.epoch > 0 {
            healing.newcomers.remove(&from);
        }
        if is_looking || healing.state.never_seen.contains(&from) {
            healing.state.never_seen.retain(|id| *id != from);
            self.save_member_state();
        }
    }

    /// An election has ended. If it founds the ensemble, this member knows which voters have never run.
    pub(in crate::member) fn note_elected(&mut self) {
        let quorum = self.member.quorum();
        let healing = &mut quorum.healing;
        if healing.standing() == Standing::New && healing.epoch == 0 && quorum.election.vote().epoch == 0 {
            healing.newcomers = quorum.election.membership().voters();
            healing.state.never_seen =
                Vec::from_iter(healing.newcomers.difference(&healing.seen).copied().filter(|id| *id != quorum.me));
        }
    }
}
