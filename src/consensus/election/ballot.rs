//! A vote that somebody cast, how votes compare, and the ballot box of one election.

use super::membership::Membership;
use super::notification::{PeerState, VERSION, Vote};
use crate::consensus::zab::ServerId;
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

/// A vote somebody cast, and what it was at the time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ballot {
    pub state: PeerState,
    pub vote: Vote,
    pub version: i32,
}

impl Ballot {
    /// The vote of a server that looks for a leader.
    pub fn looking(vote: Vote) -> Self {
        Ballot { state: PeerState::Looking, vote, version: VERSION }
    }

    /// Whether two ballots are for the same leader in the same term. Servers that have a leader keep round and zxid of
    /// their own election, so only servers that look for one compare these.
    pub fn agrees(&self, other: &Ballot) -> bool {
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

/// How long the log of a candidate is: the later epoch, then the later transaction.
fn log(vote: &Vote) -> (i64, Zxid) {
    (vote.epoch, if mutant::is(Mutant::VoteIgnoresLog) { Zxid::ZERO } else { vote.zxid })
}

/// Whether a candidate has everything that another one has.
pub(super) fn is_as_long(vote: &Vote, than: &Vote) -> bool {
    log(vote) >= log(than)
}

/// The order of votes: the longer log, then the larger id. Who may not lead stands behind everybody whose log is as long.
pub(super) fn is_better(membership: &Membership, vote: &Vote, than: &Vote) -> bool {
    let rank = |vote: &Vote| (log(vote), membership.may_lead(vote.leader), vote.leader);
    membership.may_lead(vote.leader) && rank(vote) > rank(than)
}

/// What was heard in one election.
#[derive(Debug, Default)]
pub(super) struct Ballots {
    /// Of this round.
    received: BTreeMap<ServerId, Ballot>,
    /// Of servers that have a leader, of any round.
    settled: BTreeMap<ServerId, Ballot>,
    /// Of this server, in the round before.
    before: Option<Ballot>,
}

impl Ballots {
    /// A new round begins: only servers that have a leader already are remembered, and this server's vote, which may have made one.
    pub fn next_round(&mut self, own: Vote) {
        self.received.clear();
        self.before = Some(Ballot::looking(own));
    }

    /// A vote of this round. Returns whether it is the first in this round of a server that looks.
    pub fn put(&mut self, from: ServerId, ballot: Ballot) -> bool {
        let before = self.received.insert(from, ballot);
        ballot.state == PeerState::Looking && before.is_none_or(|before| before.state != PeerState::Looking)
    }

    /// The vote of a server that has a leader.
    pub fn put_settled(&mut self, from: ServerId, ballot: Ballot) {
        self.settled.insert(from, ballot);
    }

    /// The latest vote of a server in this election.
    pub fn of(&self, id: ServerId) -> Option<&Ballot> {
        self.received.get(&id).or_else(|| self.settled.get(&id))
    }

    /// Whether a server votes in this round as this ballot does.
    pub fn agrees(&self, id: ServerId, with: &Ballot) -> bool {
        self.received.get(&id).is_some_and(|ballot| ballot.agrees(with))
    }

    /// Whether this ballot, of a server that has a leader, is shared by a quorum and by the leader itself. In its own
    /// round the vote of this server counts too: the others may have settled on it before it could count theirs.
    pub fn is_led(&self, ballot: &Ballot, membership: &Membership, me: ServerId, round: i64, own: Vote) -> bool {
        let mine = Ballot::looking(own);
        let in_round = ballot.vote.round == round;
        let led = |ballots: &BTreeMap<ServerId, Ballot>, own: Option<&Ballot>| {
            let leader = ballot.vote.leader;
            let leads = if leader == me {
                in_round
            } else {
                ballots.get(&leader).is_some_and(|said| said.state == PeerState::Leading)
            };
            let of = |id| if id == me { own } else { ballots.get(&id) };
            let agrees = |id| of(id).is_some_and(|other: &Ballot| other.agrees(ballot));
            // Who leads already is not made the leader by this. That a reconfiguration is proposed keeps nobody away from him: it may
            // wait for this very server.
            leads && if leader == me { membership.is_quorum(agrees) } else { membership.is_quorum_by_now(agrees) }
        };
        (in_round && led(&self.received, Some(&mine))) || led(&self.settled, self.before.as_ref())
    }
}
