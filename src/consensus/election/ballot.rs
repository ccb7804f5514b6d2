//! The order of votes, and the votes that a server has received in one election.

use super::membership::Membership;
use super::notification::{PeerState, VERSION, Vote};
use crate::consensus::zab::ServerId;
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

/// A vote, with its sender's state and notification version.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ballot {
    pub state: PeerState,
    pub vote: Vote,
    pub version: i32,
}

impl Ballot {
    /// The vote of a LOOKING server.
    pub(super) fn looking(vote: Vote) -> Self {
        Ballot { state: PeerState::Looking, vote, version: VERSION }
    }

    /// Whether two ballots are for the same leader in the same epoch (`Vote.equals`). Servers that have a leader keep
    /// the round and zxid of their own election, so these are compared only if one sender is LOOKING.
    pub(super) fn agrees(&self, other: &Ballot) -> bool {
        let same = |of: fn(&Vote) -> i64| of(&self.vote) == of(&other.vote);
        let looking = self.state == PeerState::Looking || other.state == PeerState::Looking;
        same(|vote| vote.leader)
            && if looking {
                self.vote == other.vote
            } else {
                (self.version == 0) != (other.version == 0) || same(|vote| vote.epoch)
            }
    }
}

/// The key by which candidates' logs are compared: the epoch, then the last zxid.
fn log(vote: &Vote) -> (i64, Zxid) {
    (vote.epoch, if mutant::is(Mutant::VoteIgnoresLog) { Zxid::ZERO } else { vote.zxid })
}

/// Whether a candidate's log is at least as up to date as another's.
pub(super) fn is_as_long(vote: &Vote, than: &Vote) -> bool {
    log(vote) >= log(than)
}

/// The order of votes (`FastLeaderElection.totalOrderPredicate`): the longer log wins, then the higher id. A server
/// that may not lead ranks below every eligible candidate with an equal log.
pub(super) fn is_better(membership: &Membership, vote: &Vote, than: &Vote) -> bool {
    let rank = |vote: &Vote| (log(vote), membership.may_lead(vote.leader), vote.leader);
    membership.may_lead(vote.leader) && rank(vote) > rank(than)
}

/// The votes received in one election.
#[derive(Debug, Default)]
pub(super) struct Ballots {
    /// The votes of this round (`recvset`).
    received: BTreeMap<ServerId, Ballot>,
    /// The votes of FOLLOWING and LEADING servers, from any round (`outofelection`).
    settled: BTreeMap<ServerId, Ballot>,
    /// This server's vote in the previous round.
    before: Option<Ballot>,
}

impl Ballots {
    /// Starts a new round. Keeps the votes of servers that have a leader, and this server's last vote, which may have
    /// helped to elect a leader.
    pub(super) fn next_round(&mut self, own: Vote) {
        self.received.clear();
        self.before = Some(Ballot::looking(own));
    }

    /// Records a vote of this round. Returns whether the sender is newly LOOKING in this round.
    pub(super) fn put(&mut self, from: ServerId, ballot: Ballot) -> bool {
        let before = self.received.insert(from, ballot);
        ballot.state == PeerState::Looking && before.is_none_or(|before| before.state != PeerState::Looking)
    }

    /// Records the vote of a FOLLOWING or LEADING server.
    pub(super) fn put_settled(&mut self, from: ServerId, ballot: Ballot) {
        self.settled.insert(from, ballot);
    }

    /// The latest vote of a server in this election.
    pub(super) fn of(&self, id: ServerId) -> Option<&Ballot> {
        self.received.get(&id).or_else(|| self.settled.get(&id))
    }

    /// Whether a server's vote in this round agrees with a ballot.
    pub(super) fn agrees(&self, id: ServerId, with: &Ballot) -> bool {
        self.received.get(&id).is_some_and(|ballot| ballot.agrees(with))
    }

    /// Whether a quorum supports the leader in this FOLLOWING or LEADING ballot, and that leader reports LEADING. This
    /// server's own vote counts too in the round in which it was cast: the others may have decided with it before this
    /// server received their votes.
    pub(super) fn is_led(&self, ballot: &Ballot, membership: &Membership, me: ServerId, round: i64, own: Vote) -> bool {
        let mine = Ballot::looking(own);
        let in_round = ballot.vote.round == round;
        let led = |ballots: &BTreeMap<ServerId, Ballot>, own: Option<&Ballot>| {
            let leader = ballot.vote.leader;
            let leads = if leader == me {
                in_round
            } else {
                ballots.get(&leader).is_some_and(|of_leader| of_leader.state == PeerState::Leading)
            };
            let of = |id| if id == me { own } else { ballots.get(&id) };
            let agrees = |id| of(id).is_some_and(|other: &Ballot| other.agrees(ballot));
            // Joining an existing leader needs a quorum of the active configuration only. A proposed reconfiguration
            // must not prevent the join, because its commit may be waiting for this server.
            leads && if leader == me { membership.is_quorum(agrees) } else { membership.is_quorum_by_now(agrees) }
        };
        (in_round && led(&self.received, Some(&mine))) || led(&self.settled, self.before.as_ref())
    }
}
