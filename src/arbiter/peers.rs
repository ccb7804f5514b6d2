//! Exchanges summaries with the other voters, and derives from their latest ones how this member votes. Nothing that a
//! peer claims is saved, so each conclusion ends with its cause.

use super::stance::{self, Own, Stance, Winner};
use super::{Arbiter, Facts, Guard, JOIN_MS};
use crate::consensus::election::{PeerState, Vote};
use crate::consensus::summary::{Recency, Standing, Summary};
use crate::consensus::zab::ServerId;
use crate::disk::markers::Phase;
use crate::lineage::Relation;
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;

/// The rank in the summary of a member that gives way.
pub(super) const GIVES_WAY: (i64, Zxid) = (-1, Zxid::ZERO);

/// A voter's last summary. The times of its choice and of its last service are on this member's wall clock.
#[derive(Clone)]
pub(super) struct Peer {
    pub id: ServerId,
    pub summary: Summary,
    pub chosen_ms: i64,
    pub served_ms: i64,
    /// Its rank, or the one that it had before it gave way.
    pub data_rank: (i64, Zxid),
    heard_ms: i64,
    pub is_present: bool,
    /// Its server list lacks this member, so its quorum may be another ensemble's.
    pub is_outsider: bool,
    /// It has served for longer than a replaced leader can.
    pub has_lasting_quorum: bool,
    pub serves_since_ms: Option<i64>,
    /// It follows no other server.
    pub is_candidate: bool,
    /// Why it must not lead this member, and from when on that is the reason for not serving.
    conflict: Option<(Guard, i64)>,
    /// This member helps it to a quorum.
    is_supported: bool,
}

impl Peer {
    pub(super) fn generation(&self) -> i64 {
        self.summary.lineage.generation()
    }

    pub(super) fn gives_way(&self) -> bool {
        self.summary.rank == GIVES_WAY
    }

    pub(super) fn backs_choice(&self) -> bool {
        self.summary.recency.is_some_and(|it| it.backs_choice)
    }

    /// Whether `served_ms` is the time of a quorum. A standalone run adds to the lineage, but not to the rank.
    pub(super) fn has_served_in_quorum(&self) -> bool {
        let Summary { rank, lineage, serves, .. } = &self.summary;
        !self.has_served_alone() && (*serves || rank.0 < 0 || rank.1 >= lineage.end())
    }

    pub(super) fn has_served_alone(&self) -> bool {
        self.summary.recency.is_some_and(|it| it.has_served_alone)
    }
}

/// What follows from the peers' summaries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub stance: Stance,
    /// A peer, and a transaction that it knows this member to have lost.
    pub witness: Option<(ServerId, Zxid)>,
    /// The generation of a choice since which this member has served, or 0.
    pub voids: i64,
    /// This member gives up a history without any write, so its directory may have replaced one with data.
    pub is_blank: bool,
    /// A voter has a later transaction than this member had before its standalone run.
    pub is_outranked: bool,
}

/// What the election may see of a notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Screening {
    Whole,
    RoundOnly,
    Nothing,
}

impl Arbiter {
    /// `Some` while the operator's choice of this member's data is pending; true if it rolls the others back.
    pub(super) fn choice(&self) -> Option<bool> {
        if let Phase::Chosen { rolls_back } = self.state.phase { Some(rolls_back) } else { None }
    }

    /// A summary may have waited in a queue, which makes its times seem later. So the earliest one counts.
    pub(super) fn time_of_choice(&self, generation: i64) -> i64 {
        let holders = self.peers.values().filter(|peer| peer.generation() == generation);
        holders.map(|peer| peer.chosen_ms).min().unwrap_or(0)
    }

    pub(super) fn own(&self, facts: &Facts<'_>) -> Own {
        let epoch = self.position.witness.map_or(self.epoch, |_| self.epoch_for(Standing::Incomplete, facts.last));
        let has_standalone_writes = self.standalone.is_some_and(|run| run.has_writes);

        Own {
            id: self.settings.me,
            lineage: self.lineage(facts.data),
            rank: (epoch, self.standalone.map_or(facts.last, |run| run.after)),
            committed: if mutant::is(Mutant::CommittedDiscarded) { Zxid::ZERO } else { self.commitment.zxid() },
            last_write: facts.data.last_write().zxid,
            service: self.commitment.service(),
            chosen_ms: self.state.time_of_choice(),
            is_chosen: self.choice().is_some(),
            is_damaged: self.is_damaged(),
            has_standalone_writes,
            has_served_alone: self.standalone.is_some() || self.was_sole_voter,
            could_lead: facts.is_electable
                && !self.is_damaged()
                && !facts.is_partial
                && self.disputes.guard().is_none(),
        }
    }

    /// What this member tells a peer about its data.
    pub(crate) fn summary(&self, facts: &Facts<'_>, recipient: Option<ServerId>) -> Summary {
        let own = self.own(facts);
        let mut lineage = own.lineage;
        if let Some(epoch_start) = facts.serving {
            // A learner may have applied a transaction before this server has.
            lineage = lineage.led_to(facts.last.max(epoch_start));
        }

        let (generation, chosen_ms) = match self.position.stance {
            Stance::Backs(generation) => (generation, self.time_of_choice(generation)),
            _ if own.is_chosen && own.is_damaged => (0, 0),
            _ => (lineage.generation(), self.state.time_of_choice()),
        };
        let backs_choice = matches!(self.position.stance, Stance::Backs(_));

        // A standalone run is as old as its last write. In doubt, writes that only this member has count as recent, and
        // any others as old.
        let written_ms = facts.data.last_write().time_ms.filter(|_| own.has_standalone_writes);
        let served_ms = if own.has_served_alone { own.service.latest_ms } else { own.service.earliest_ms };
        let served_ms = served_ms.min(written_ms.unwrap_or(i64::MAX));
        let recency = Recency {
            choice_age_ms: facts.wall_ms.saturating_sub(chosen_ms),
            service_age_ms: facts.wall_ms.saturating_sub(served_ms),
            voids: self.position.voids,
            backs_choice,
            has_served_alone: own.could_lead && (own.has_standalone_writes || self.was_sole_voter),
            confirmed: self.commitment.confirmed(),
        };

        Summary {
            standing: self.standing(),
            serves: facts.serving.is_some(),
            choice: self.choice().filter(|_| !backs_choice),
            rank: self.rank(facts.last),
            committed: if self.gives_way() { Zxid::ZERO } else { self.commitment.zxid() },
            last_write: own.last_write,
            acknowledged: recipient.map_or(Zxid::ZERO, |id| self.commitment.acknowledged_by(id)),
            lineage: lineage.in_generation(generation),
            recency: Some(recency),
        }
    }

    /// Any message of this voter has arrived.
    pub(crate) fn note_contact(&mut self, from: ServerId, now_ms: i64) {
        self.peers.entry(from).and_modify(|peer| peer.heard_ms = now_ms);
    }

    /// Takes in a voter's summary. [`Arbiter::review`] draws the conclusions.
    pub(crate) fn hear(&mut self, facts: &Facts<'_>, from: ServerId, summary: Summary) {
        let before = self.peers.remove(&from);
        let generation = summary.lineage.generation();
        let chosen_ms = match summary.recency {
            // Its clock has been set back, so the time is unknown.
            Some(recency) if recency.choice_age_ms < 0 => 0,
            Some(recency) => facts.wall_ms.saturating_sub(recency.choice_age_ms),
            None => generation,
        };
        let same_choice = before.as_ref().filter(|it| it.generation() == generation);
        let same_quorum = before.as_ref().filter(|it| summary.serves && it.summary.rank.0 == summary.rank.0);

        let peer = Peer {
            id: from,
            chosen_ms: same_choice.map_or(chosen_ms, |it| it.chosen_ms.min(chosen_ms)),
            served_ms: summary.recency.map_or(0, |it| facts.wall_ms.saturating_sub(it.service_age_ms)),
            data_rank: before.as_ref().filter(|_| summary.rank == GIVES_WAY).map_or(summary.rank, |it| it.data_rank),
            heard_ms: facts.now_ms,
            is_present: true,
            is_outsider: false,
            has_lasting_quorum: same_quorum.is_some_and(|it| it.has_lasting_quorum),
            serves_since_ms: same_quorum.and_then(|it| it.serves_since_ms),
            is_candidate: true,
            is_supported: before.as_ref().is_none_or(|it| it.is_supported),
            conflict: before.and_then(|it| it.conflict),
            summary,
        };
        self.peers.insert(from, peer);
        self.stock.voters.remove(&from);
    }

    /// The server list that came with this voter's summary lacks this member.
    pub(crate) fn note_outsider(&mut self, from: ServerId) {
        self.peers.entry(from).and_modify(|peer| peer.is_outsider = true);
    }

    /// A voter has sent no summary: it follows a leader, or it lacks the extension.
    pub(crate) fn hear_no_summary(&mut self, from: ServerId, has_extension: bool, is_learner: bool) {
        match self.peers.get_mut(&from) {
            Some(peer) if has_extension && is_learner => {
                peer.is_candidate = false;
                peer.summary.serves = false;
                peer.has_lasting_quorum = false;
            }
            _ => drop(self.peers.remove(&from)),
        }

        self.stock.voters.remove(&from);
        self.stock.voters.extend((!has_extension).then_some(from));
    }

    /// Applies the rules to the latest summaries. Must not run during a sync. Returns whether this member's vote or
    /// summary has changed, so that the election must begin a new round.
    pub(crate) fn review(&mut self, facts: &Facts<'_>) -> bool {
        if self.peers.is_empty() && self.position == Position::default() {
            return false;
        }
        let face = |it: &Arbiter| {
            (
                it.position.stance,
                it.position.voids,
                it.standing(),
                it.state.lineage.generation(),
                it.choice(),
                it.vote(facts.last),
            )
        };
        let before = face(self);

        for peer in self.peers.values_mut() {
            peer.is_present = facts.now_ms - peer.heard_ms < self.settings.silence_max_ms;
            peer.summary.serves &= peer.is_present;
        }
        self.review_own_choice(facts);

        let own = self.own(facts);
        self.dismiss_witnesses(&own);
        self.take_position(self.position_for(&own));
        self.judge_peers(&own, facts);

        let has_changed = face(self) != before;
        if has_changed {
            self.save();
        }
        has_changed
    }

    fn present_peers(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| peer.is_present)
    }

    fn position_for(&self, own: &Own) -> Position {
        let stance = stance::decide(own, &Vec::from_iter(self.peers.values()));
        stance::assert_invariants(own, stance, &self.peers);

        let is_void = |peer: &&Peer| peer.summary.choice.is_some() && own.has_served_since(peer.chosen_ms);
        let witness = self.peers.values().find(|peer| self.shows_loss(own, stance, &peer.summary));

        Position {
            stance,
            is_blank: matches!(stance, Stance::GivesWay(_)) && own.last_write <= Zxid::ZERO,
            witness: witness.map(|peer| (peer.id, peer.summary.acknowledged)),
            voids: self.present_peers().filter(is_void).map(Peer::generation).max().unwrap_or(0),
            is_outranked: self.standalone.is_some() && self.present_peers().any(|peer| peer.summary.rank > own.rank),
        }
    }

    fn take_position(&mut self, mut position: Position) {
        if self.standing_of_files() == Standing::New && position.witness.take().is_some() {
            self.note_ensemble_exists();
        }
        if position.voids != self.position.voids && position.voids != 0 {
            tracing::error!(
                "ignoring the restore or recovery on another member, because this member has served since. {REPEAT}"
            );
        }
        if position.stance != self.position.stance {
            log_stance(position.stance);
            self.stock.forget_refusals();
        }
        if (position.stance, position.witness) != (self.position.stance, self.position.witness) {
            self.guard = None;
        }
        self.position = position;
    }

    /// Whether the peer knows that this member has acknowledged more than it has. With forceSync=no the operator has
    /// accepted that a member loses the end of its log.
    fn shows_loss(&self, own: &Own, stance: Stance, peer: &Summary) -> bool {
        let end = own.committed.min(own.last_write);
        let is_same_history = || {
            // A clone knows only how far its own member with this server id has come.
            own.relation_of(peer, end) == Relation::Contains
                && (self.standalone.is_some() || !own.lineage.has_rival_epoch(&peer.lineage))
        };

        peer.acknowledged > own.rank.1.max(Zxid(self.epoch.max(0) << 32))
            && self.settings.force_sync
            && self.finding.is_none()
            && matches!(self.state.phase, Phase::Settled | Phase::Founding)
            && !mutant::is(Mutant::ProgressIgnored)
            && (matches!(stance, Stance::GivesWay(Winner::Generation(_))) || is_same_history())
    }

    fn dismiss_witnesses(&mut self, own: &Own) {
        for id in Vec::from_iter(self.peers.values().filter(|peer| !self.is_credible(own, peer)).map(|peer| peer.id)) {
            self.peers.entry(id).and_modify(|peer| peer.summary.acknowledged = Zxid::ZERO);
        }
    }

    /// A witness that has stopped still counts, unless this member may have served in a later quorum, or another voter
    /// shows that the witness has another history.
    fn is_credible(&self, own: &Own, witness: &Peer) -> bool {
        let theirs = &witness.summary;
        let lacks = |one: &Summary, other: &Summary, end| {
            matches!(one.lineage.relation_to(&other.lineage.ending_at(end)), Relation::Forked(_))
        };
        let contradicts = |Peer { summary, .. }: &Peer| {
            lacks(theirs, summary, summary.committed) || lacks(summary, theirs, theirs.acknowledged)
        };
        let is_latest = own.service.earliest_ms <= witness.served_ms && witness.has_served_in_quorum();

        witness.is_present || (is_latest && !self.present_peers().any(contradicts))
    }

    /// A pending choice is void if any member has served since the command. Otherwise it follows every generation that
    /// has been served, also those that this member has never seen.
    fn review_own_choice(&mut self, facts: &Facts<'_>) {
        if self.choice().is_none() {
            return;
        }
        let own = self.state.lineage.generation();
        let voids_choice = |peer: &Peer| own > 0 && peer.summary.recency.is_some_and(|it| it.voids == own);
        let objects = |peer: &&Peer| peer.summary.serves || voids_choice(peer);
        let objector = self.present_peers().find(objects).map(|peer| (peer.id, peer.generation()));
        if let Some((objector, generation)) = objector {
            return self.end_choice(facts, objector, generation);
        }

        let served = self.present_peers().filter(|peer| peer.summary.choice.is_none() && !peer.backs_choice());
        if let Some(latest) = served.map(Peer::generation).max().filter(|latest| *latest > own && own > 0) {
            self.state.set_generation(latest.saturating_add(1), self.state.time_of_choice());
        }
    }

    /// Another member has served in this `generation` since the command.
    pub(super) fn end_choice(&mut self, facts: &Facts<'_>, member: ServerId, generation: i64) {
        let Some(rolls_back) = self.choice() else { return };
        self.state.phase = Phase::Rejoining;
        self.guard = None;

        if generation != self.state.lineage.generation() {
            tracing::error!(
                member,
                "the restore or recovery on this member is cancelled, because another member has served since the command. {REPEAT}"
            );
            self.state.set_generation(0, 0);
            self.standalone = self.chosen_run.take();
            if rolls_back {
                // The member joins only a leader that has all of its data.
                self.record_tree_as_committed(facts);
            }
        }
        self.save();
    }

    fn judge_peers(&mut self, own: &Own, facts: &Facts<'_>) {
        let supported = Vec::from_iter(self.peers.values().map(|peer| self.supports(own, peer.id, &peer.summary)));
        let mut peers = std::mem::take(&mut self.peers);

        for (peer, is_supported) in peers.values_mut().zip(supported) {
            let theirs = &peer.summary;
            let stands =
                peer.is_candidate && peer.is_present && theirs.standing != Standing::Damaged && theirs.rank.0 >= 0;
            let conflict =
                stands.then(|| self.conflict_with(own, peer.id, theirs, own.is_outranked_by(theirs))).flatten();
            peer.is_supported = conflict.is_none() && is_supported;

            let due_ms = peer.conflict.take().map(|(_, due_ms)| due_ms);
            let Some(guard) = conflict else {
                self.guard.take_if(|guard| due_ms.is_some() && guard.rejects_peers());
                continue;
            };
            if due_ms.is_none() {
                tracing::warn!(member = peer.id, "not voting for a member whose history conflicts with this member's");
            }
            if theirs.serves && !peer.is_outsider {
                self.stay_apart(facts, guard.clone());
            }
            peer.conflict =
                Some((guard, if theirs.serves { i64::MIN } else { due_ms.unwrap_or(facts.now_ms + JOIN_MS) }));
        }
        self.peers = peers;
    }

    /// Rule 6: a member follows no server that lacks its committed transactions. That a peer is behind counts only if it
    /// `would_lead`.
    pub(super) fn conflict_with(&self, own: &Own, leader: ServerId, peer: &Summary, would_lead: bool) -> Option<Guard> {
        if matches!(self.position.stance, Stance::GivesWay(_) | Stance::Waits(_)) {
            return None;
        }
        if self.choice() == Some(true) && peer.lineage.generation() < own.lineage.generation() {
            return Some(Guard::ChoiceIgnored(leader));
        }

        let end = peer.lineage.end();
        let theirs = match own.relation_of(peer, own.committed) {
            Relation::Forked(Zxid::ZERO) => format!("its history up to {end} is unrelated"),
            Relation::Forked(at) => format!("its history forks after {at} and goes on to {end}"),
            Relation::Behind if would_lead => format!("its history ends at {end}"),
            _ => return None,
        };
        let ours = format!("this member's history is committed up to {}", own.committed);
        Some(Guard::ForeignHistory { leader, theirs, ours })
    }

    /// Whether this member's stance lets it help the peer to a quorum.
    pub(super) fn supports(&self, own: &Own, id: ServerId, peer: &Summary) -> bool {
        let generation = peer.lineage.generation();
        // The winner may itself follow a longer history, and drop the sessions of a standalone run.
        let continues = |Peer { summary, .. }: &Peer| {
            let kept = summary.lineage.up_to(summary.rank.1.max(summary.last_write));
            peer.rank >= summary.rank && peer.lineage.relation_to(&kept) == Relation::Contains
        };
        let has_served_since = |winner: &Peer| self.peers.get(&id).is_some_and(|it| it.served_ms > winner.chosen_ms);

        match self.position.stance {
            Stance::Waits(_) => false,
            Stance::GivesWay(_) if peer.rank.0 < 0 => false,
            Stance::GivesWay(Winner::Member(winner)) => id == winner || self.peers.get(&winner).is_some_and(continues),
            Stance::GivesWay(Winner::Generation(winner)) => {
                let mut holders =
                    self.peers.values().filter(|it| it.generation() == winner && it.summary.choice.is_none());
                generation == winner || holders.any(|it| has_served_since(it) && continues(it))
            }
            _ if generation > 0 && generation == self.position.voids && peer.choice.is_some() => false,
            _ => !own.has_standalone_writes || peer.lineage.relation_to(&own.lineage) == Relation::Contains,
        }
    }

    /// A quorum follows a leader that this member refuses.
    pub(super) fn stay_apart(&mut self, facts: &Facts<'_>, guard: Guard) {
        self.guard = Some(guard);
        self.is_passed_over = true;
        self.stock.stay_out_if_needed();

        if self.standalone.is_some_and(|run| run.has_writes) {
            // The leader's later writes must not displace those of the standalone run.
            self.record_tree_as_committed(facts);
        }
    }

    pub(super) fn lasting_conflict(&self, now_ms: i64) -> Option<Guard> {
        let oldest = self.peers.values().filter_map(|peer| peer.conflict.as_ref()).min_by_key(|(_, due_ms)| *due_ms);
        oldest.filter(|(_, due_ms)| now_ms >= *due_ms).map(|(guard, _)| guard.clone())
    }

    /// Whether this member adopts no vote for this candidate.
    pub(crate) fn shuns(&self, candidate: ServerId) -> bool {
        self.peers.get(&candidate).map_or(self.abstains(), |peer| !peer.is_supported)
    }

    pub(crate) fn screen(&mut self, from: ServerId, state: PeerState, vote: Vote) -> Screening {
        let has_conflict = self.peers.get(&vote.leader).is_some_and(|peer| peer.conflict.is_some());

        match state {
            PeerState::Looking if self.shuns(vote.leader) || self.stock.shuns(from, vote) => Screening::RoundOnly,
            // Only a vote that the leader has sent itself can end an election.
            _ if has_conflict && from == vote.leader => Screening::Nothing,
            _ => Screening::Whole,
        }
    }
}

const REPEAT: &str =
    "To replace the ensemble's data, stop all members, repeat the command, and start that member first";

fn log_stance(stance: Stance) {
    match stance {
        Stance::Ordinary | Stance::Waits(_) => {}
        Stance::Backs(_) => {
            tracing::warn!("the operator has chosen another member's data; this member has all of it and more")
        }
        Stance::GivesWay(Winner::Generation(_)) => {
            tracing::warn!("the operator has chosen another member's data; this member will set its own aside");
        }
        Stance::GivesWay(Winner::Member(member)) => {
            tracing::warn!(
                member,
                "another member's history differs, but has all writes of this one; this member will take it"
            );
        }
    }
}

#[cfg(test)]
impl Peer {
    /// A running candidate whose choice, if it has one, is as old as its last service.
    pub(super) fn present(id: ServerId, summary: Summary, served_ms: i64) -> Peer {
        Peer {
            id,
            chosen_ms: served_ms,
            served_ms,
            data_rank: summary.rank,
            heard_ms: 0,
            is_present: true,
            is_outsider: false,
            has_lasting_quorum: false,
            serves_since_ms: None,
            is_candidate: true,
            conflict: None,
            is_supported: true,
            summary,
        }
    }
}
