//! Whether this member counts towards a new leader's quorum. [`Arbiter::standing`] decides it, and the vote, the
//! ACKEPOCH and a leader's safeguards follow from that.
//!
//! A voter abstains in the way that Apache ZooKeeper provides for a server without a database: it reports the zxid -1.
//! No stock leader then counts it, and every leader sends it a snapshot.

use super::peers::Peer;
use super::stance::Stance;
use super::{Arbiter, Facts, Finding, server_lists};
use crate::config::Ensemble;
use crate::consensus::election::{PeerState, Vote};
use crate::consensus::membership::startup::is_from_reconfig;
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::{Safeguards, ServerId};
use crate::disk::markers::{MemberState, Phase};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use std::collections::BTreeSet;

/// Why usable data that ends at `last` may lack what member `me` has acknowledged.
pub(crate) fn shortfall(state: &MemberState, me: ServerId, last: Zxid, matches_lineage: bool) -> Option<String> {
    let last = state.standalone_writes_after(last).unwrap_or(last).max(Zxid::ZERO);
    if let Some(owner) = state.server_id.filter(|owner| *owner != me) {
        Some(format!("the directory is a copy of that of server.{owner}, or myid is wrong"))
    } else if !matches_lineage || state.standalone_after == Some(-1) {
        Some("its snapshots and logs were replaced".into())
    } else {
        (last.0 < state.acknowledged)
            .then(|| format!("it ends at {last}, but has reached {}", Zxid(state.acknowledged)))
    }
}

impl Arbiter {
    pub(super) fn standing_of_files(&self) -> Standing {
        match (&self.finding, &self.state.phase) {
            (Some(Finding::Damaged(_)), _) if mutant::is(Mutant::DamagedMemberVotes) => Standing::New,
            (Some(Finding::Damaged(_)), _) => Standing::Damaged,
            (Some(Finding::Incomplete(_)), _) if mutant::is(Mutant::IncompleteVoterCounts) => Standing::Intact,
            (Some(Finding::Incomplete(_)), _) | (None, Phase::Rejoining | Phase::Replacing(_)) => Standing::Incomplete,
            (None, Phase::Founding) => Standing::New,
            (None, Phase::Settled) if self.epoch <= 0 => Standing::New,
            (None, Phase::Settled | Phase::Chosen { .. }) => Standing::Intact,
        }
    }

    /// An intact member that gives way still counts: like a lagging voter, it has acknowledged nothing in the winner's
    /// history.
    pub(super) fn standing(&self) -> Standing {
        match self.standing_of_files() {
            Standing::Intact if self.position.witness.is_some() || self.position.is_blank => Standing::Incomplete,
            Standing::New | Standing::Damaged if self.gives_way() => Standing::Incomplete,
            standing => standing,
        }
    }

    /// Why usable data may lack what this member has acknowledged.
    pub(super) fn incompleteness(&self) -> Option<String> {
        match (&self.finding, self.position.witness) {
            (Some(Finding::Incomplete(why)), _) => Some(why.clone()),
            (None, Some((peer, reached))) => Some(format!("server.{peer} knows that it has reached {reached}")),
            _ => None,
        }
    }

    /// A current epoch claims the whole history up to that epoch. An incomplete member has only a prefix, like a
    /// follower in the epoch of its last transaction.
    pub(super) fn epoch_for(&self, standing: Standing, last: Zxid) -> i64 {
        match standing {
            Standing::New => self.epoch.min(0),
            Standing::Incomplete => self.epoch.min(last.0 >> 32),
            Standing::Intact | Standing::Damaged => self.epoch,
        }
    }

    /// The position of this member's history, which ends at `last`, in Zab's order.
    pub(super) fn rank(&self, last: Zxid) -> (i64, Zxid) {
        if self.gives_way() {
            return super::peers::GIVES_WAY;
        }
        (self.epoch_for(self.standing(), last), self.standalone.map_or(last, |run| run.after))
    }

    pub(super) fn abstains(&self) -> bool {
        matches!(self.position.stance, Stance::GivesWay(_) | Stance::Waits(_))
    }

    /// The last zxid and the epoch for this member's vote. With epoch 0, every member with data is the better candidate.
    pub(crate) fn vote(&self, last: Zxid) -> (Zxid, i64) {
        let (epoch, zxid) = self.rank(last);
        let epoch = if self.disputes.may_lead() { epoch } else { epoch.min(0) };

        match self.standalone {
            _ if self.abstains() => (Zxid::ZERO, -1),
            _ if self.stock.stays_out || self.standing() == Standing::Damaged => (Zxid(-1), -1),
            _ if self.is_damaged() => (Zxid::ZERO, 0),
            // Win against the voters whose history the run continues, and against no other.
            Some(run) if !run.is_outranked && !self.position.is_outranked => (zxid.next(), epoch),
            _ => (zxid, epoch),
        }
    }

    pub(crate) fn may_lead(&self) -> bool {
        !self.is_damaged() && !self.stock.stays_out && !self.abstains() && self.disputes.may_lead()
    }

    /// What a new leader whose log ends at `last` requires beyond a quorum. A choice lifts these requirements.
    pub(crate) fn safeguards(&self, last: Zxid, active: &Ensemble, voters: BTreeSet<ServerId>) -> Safeguards {
        if !self.settings.is_enabled {
            return Safeguards::default();
        }
        let is_chosen = self.choice().is_some() || matches!(self.position.stance, Stance::Backs(_));
        let shares_lists = !is_from_reconfig(active) && !mutant::is(Mutant::EarlierVotersIgnored);
        let earlier = server_lists::earlier(&self.state, active, self.settings.me);

        let rank = self.rank(last);
        let is_outvoted = |peer: &&Peer| {
            let theirs = &peer.summary;
            let takes_part = peer.is_present && !peer.is_outsider && !peer.gives_way();
            takes_part && theirs.standing == Standing::Intact && theirs.rank <= rank
        };

        Safeguards {
            earlier: earlier.filter(|_| shares_lists && !is_chosen).collect(),
            newcomers: match self.standing() {
                _ if is_chosen || mutant::is(Mutant::EmptyVoterCounts) => Some(voters),
                Standing::New => None,
                _ => Some(self.newcomers.clone()),
            },
            shares_lists,
            has_oracle: self.settings.has_oracle,
            rank: Some(rank),
            empty: BTreeSet::from_iter(
                (self.epoch <= 0 || self.standing() == Standing::Incomplete).then_some(self.settings.me),
            ),
            is_chosen,
            replaced: server_lists::replaced(&self.state).collect(),
            outvoted: self.peers.values().filter(is_outvoted).map(|peer| peer.id).collect(),
        }
    }

    /// On a leader in discovery: whether this voter would refuse the epoch, and win the next election.
    pub(crate) fn is_better_leader(&self, facts: &Facts<'_>, voter: ServerId, peer: &Summary) -> bool {
        let own = self.own(facts);

        own.lineage.end() < peer.committed
            && peer.standing != Standing::Damaged
            && peer.rank > self.rank(facts.last)
            && self.conflict_with(&own, voter, peer, true).is_none()
            && self.supports(&own, voter, peer)
    }

    /// On a leader in discovery: the log of a voter without the extension ends at `last`. Returns whether this member's
    /// vote has changed.
    pub(crate) fn stock_voter_connected(&mut self, last: Zxid) -> bool {
        let Some(run) = self.standalone.as_mut().filter(|run| last > run.after && !run.is_outranked) else {
            return false;
        };

        run.is_outranked = true;
        true
    }

    /// A server has sent a notification. From now on, it may acknowledge transactions without this member's knowledge.
    pub(crate) fn server_seen(&mut self, facts: &Facts<'_>, from: ServerId, is_voter: bool, vote: Vote) {
        self.seen.extend(is_voter.then_some(from));
        if facts.serving.is_some() || (vote.leader == from && vote.epoch > 0) {
            self.newcomers.remove(&from);
        }

        if self.state.never_seen.contains(&from) {
            self.state.never_seen.retain(|id| *id != from);
            self.save();
        }
    }

    /// A voter has sent a notification while this member has no leader.
    pub(crate) fn voter_seen(&mut self, state: PeerState, vote: Vote) {
        if state != PeerState::Looking && vote.epoch > 0 && self.standing_of_files() == Standing::New {
            self.note_ensemble_exists();
            self.save();
        }
    }

    /// An election has ended. If it founds the ensemble, this member knows which voters have never run.
    pub(crate) fn note_elected(&mut self, vote: Vote, voters: BTreeSet<ServerId>) {
        if self.standing() == Standing::New && self.epoch == 0 && vote.epoch == 0 {
            self.state.never_seen =
                voters.difference(&self.seen).copied().filter(|id| *id != self.settings.me).collect();
            self.newcomers = voters;
        }
    }
}
