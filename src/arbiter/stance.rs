//! The decision table: whose data wins if this member's history and a peer's differ. It has no state, and
//! [`super::peers`] evaluates it again whenever a peer's summary changes. `docs/contributing/whose-data-counts.md`
//! has the same rule numbers.
//!
//! Zab's order decides unless a rule here applies. A time never orders two histories. It only tells whether this member
//! has served since an event, and each member measures its own times.

use super::peers::Peer;
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::ServerId;
use crate::disk::markers::Service;
use crate::lineage::{Lineage, Relation};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;

/// How a member takes part in an election.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Stance {
    /// It follows any leader that has its committed transactions.
    #[default]
    Ordinary,
    /// It continues the data that `recover` has chosen for this generation, and may lead in that member's place.
    Backs(i64),
    /// It is no candidate, and sets its data aside for the winner's.
    GivesWay(Winner),
    /// It takes no part in elections, because it and this peer each have writes that the other lacks.
    Waits(ServerId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Winner {
    Generation(i64),
    Member(ServerId),
}

/// This member's data, whatever its stance is.
pub(super) struct Own {
    pub id: ServerId,
    pub lineage: Lineage,
    pub rank: (i64, Zxid),
    pub committed: Zxid,
    pub last_write: Zxid,
    pub service: Service,
    pub chosen_ms: i64,
    /// The operator has chosen this data, and it has not been served since.
    pub is_chosen: bool,
    pub is_damaged: bool,
    pub has_standalone_writes: bool,
    /// It has last served standalone, or as the only voter.
    pub has_served_alone: bool,
    pub could_lead: bool,
}

impl Own {
    /// In doubt it has.
    pub fn has_served_since(&self, at_ms: i64) -> bool {
        self.service.latest_ms > at_ms.max(0) && !mutant::is(Mutant::ForgottenChoiceWins)
    }

    /// Whether the peer has this member's transactions up to `end`.
    pub fn relation_of(&self, peer: &Summary, end: Zxid) -> Relation {
        peer.lineage.relation_to(&self.lineage.ending_at(end))
    }

    /// A vote may be old, and a leader's history grows. So a peer's end counts only if it would win the election.
    pub fn is_outranked_by(&self, peer: &Summary) -> bool {
        peer.rank > self.rank.max((self.committed.epoch().into(), self.committed))
    }

    fn forks_from(&self, peer: &Summary) -> bool {
        let relations = [self.lineage.relation_to(&peer.lineage), peer.lineage.relation_to(&self.lineage)];
        relations.iter().any(|relation| matches!(relation, Relation::Forked(_)))
    }
}

pub(super) fn decide(own: &Own, peers: &[&Peer]) -> Stance {
    // Rule 1: a quorum that serves is not disturbed.
    let has_quorum = peers.iter().any(|peer| peer.summary.serves && !peer.is_outsider);
    let peers = Vec::from_iter(peers.iter().copied().filter(|peer| peer.summary.serves || !has_quorum));

    let choices = peers.iter().filter(|peer| is_bound_by(own, peer));
    if let Some(chosen) = choices.max_by_key(|peer| (peer.summary.choice.is_some(), peer.generation())) {
        return match continues_choice(own, &chosen.summary, &peers) {
            true => Stance::Backs(chosen.generation()),
            false => Stance::GivesWay(Winner::Generation(chosen.generation())),
        };
    }
    if own.is_chosen || own.is_damaged {
        return Stance::Ordinary;
    }

    let candidates = || peers.iter().filter(|peer| may_win(own, peer));
    let has_own_writes = |peer: &Peer| own.relation_of(&peer.summary, own.last_write) == Relation::Contains;

    // A member that lags behind the last quorum, or has lost its record of it, shares that quorum's view.
    let is_equal = |other: &Summary| other.rank == own.rank && !own.has_served_alone && !own.forks_from(other);
    let knows_more = |other: &Summary| other.rank > own.rank || is_equal(other);
    let ahead = || candidates().filter(|peer| peer.has_served_in_quorum() && knows_more(&peer.summary));
    let is_open = |peer: &Peer| has_gone_on(own, peer) && ahead().all(|other| other.served_ms <= peer.served_ms);

    // A clone of the ensemble has gone on too, and must not stop a majority.
    let is_rival = |peer: &Peer| peer.has_served_alone() || peer.generation() > own.lineage.generation();
    if let Some(rival) = candidates().find(|peer| is_rival(peer) && is_open(peer) && !has_own_writes(peer)) {
        return Stance::Waits(rival.id);
    }

    let winners = candidates().filter(|it| is_open(it) && has_own_writes(it) || lacks_only_sessions(own, it));
    let winner = winners.max_by_key(|peer| (peer.summary.rank, peer.id));
    winner.map_or(Stance::Ordinary, |peer| Stance::GivesWay(Winner::Member(peer.id)))
}

/// Whether rules 4 and 5 consider this peer. A generation that this member's has replaced does not come back.
fn may_win(own: &Own, peer: &Peer) -> bool {
    let theirs = &peer.summary;
    let stands = peer.is_present && !peer.is_outsider && theirs.rank.0 >= 0 && theirs.standing != Standing::Damaged;
    let is_replaced = peer.generation() < own.lineage.generation() && peer.served_ms <= own.chosen_ms && !theirs.serves;

    stands && theirs.choice.is_none() && !peer.backs_choice() && !is_replaced
}

/// Rule 2: the operator's choice replaces the data of every member that has not served since the command. Once it has
/// been served, it is a later generation, which binds even after its member has stopped.
fn is_bound_by(own: &Own, peer: &Peer) -> bool {
    let is_later = peer.generation() > own.lineage.generation();
    let has_data = own.is_damaged || own.lineage.end() > Zxid::ZERO || own.rank.0 > 0;

    let applies = match peer.summary.choice {
        Some(_) => peer.is_present && peer.generation() > 0 && (is_later || !own.is_chosen),
        None if peer.backs_choice() || peer.gives_way() || mutant::is(Mutant::GenerationIgnored) => false,
        None => is_later && has_data && !own.is_chosen,
    };
    applies && !own.has_served_since(peer.chosen_ms)
}

/// Rule 3: after a plain `recover`, a longer history wins unless it is known to fork from the chosen one.
fn continues_choice(own: &Own, chosen: &Summary, peers: &[&Peer]) -> bool {
    let generation = chosen.lineage.generation();
    let wins = own.rank > chosen.rank || own.rank == chosen.rank && own.has_standalone_writes;
    let is_longer = wins && own.lineage.end() > chosen.lineage.end();

    // All standalone servers count from the same zxid, so their zxids say nothing about a common history.
    let has_unique_zxids = own.lineage.end().epoch() > 0 && !chosen.lineage.may_have_reused(chosen.lineage.end());
    let continues =
        own.lineage.relation_to(&chosen.lineage) == Relation::Contains || has_unique_zxids && !own.forks_from(chosen);

    let backers = || peers.iter().filter(|it| it.is_present && it.backs_choice() && it.generation() == generation);
    let is_best = backers().all(|other| (other.summary.rank, other.id) < (own.rank, own.id));

    chosen.choice == Some(false)
        && generation >= own.lineage.generation()
        && own.could_lead
        && is_longer
        && continues
        && is_best
}

/// Whether the peer has acknowledged writes that this member lacks.
fn has_other_writes(own: &Own, peer: &Peer) -> bool {
    let theirs = &peer.summary;
    let end = if peer.has_served_alone() { theirs.last_write } else { theirs.last_write.min(theirs.committed) };

    match own.lineage.relation_to(&theirs.lineage.ending_at(end)) {
        Relation::Contains => false,
        Relation::Unknown => peer.has_served_alone(),
        Relation::Behind | Relation::Forked(_) => true,
    }
}

/// Rule 4: whether the peer has taken writes that Zab's order would drop. That is settled if this member has served in
/// a quorum since.
fn has_gone_on(own: &Own, peer: &Peer) -> bool {
    let theirs = &peer.summary;
    let is_settled = own.service.earliest_ms > peer.served_ms && !own.has_served_alone && own.last_write > Zxid::ZERO;
    if is_settled || theirs.serves || !has_other_writes(own, peer) || mutant::is(Mutant::RivalWritesIgnored) {
        return false;
    }

    // A leader drops only proposals that no quorum has logged. A server alone cannot know which those are.
    let is_alone = peer.has_served_alone() || own.has_standalone_writes;
    match own.relation_of(theirs, if is_alone { own.lineage.end() } else { own.committed }) {
        // Another ensemble's directory must not stop this one.
        Relation::Forked(at) => at > Zxid::ZERO || own.last_write <= Zxid::ZERO,
        Relation::Contains => own.rank >= theirs.rank,
        Relation::Behind => true,
        Relation::Unknown => own.rank > theirs.rank || own.has_standalone_writes,
    }
}

/// Rule 5: a fork in which no client of this member has changed a znode is not worth a guard.
fn lacks_only_sessions(own: &Own, peer: &Peer) -> bool {
    let theirs = &peer.summary;
    let is_better = || (theirs.rank, peer.id) > (own.rank, own.id) && !has_other_writes(own, peer);

    let is_refused = match own.relation_of(theirs, own.committed) {
        Relation::Forked(_) => theirs.serves || is_better(),
        Relation::Behind => peer.has_lasting_quorum || own.is_outranked_by(theirs) && (theirs.serves || is_better()),
        Relation::Contains | Relation::Unknown => peer.has_lasting_quorum && theirs.rank.0 < own.rank.0,
    };
    let kept = if theirs.serves || own.is_outranked_by(theirs) { own.committed } else { own.last_write };

    is_refused && !own.has_standalone_writes && own.relation_of(theirs, own.last_write.min(kept)) == Relation::Contains
}
