//! A learner's way from LEADERINFO to NEWLEADER: whether it accepts the leader, how it answers, and what becomes of its
//! files and its record. Nothing but the accepted epoch changes on disk before the leader's data arrives.

use super::Finding;
use crate::config::Ensemble;
use crate::consensus::membership::parse;
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::{Packet, kind};
use crate::disk::markers::Phase;
use crate::lineage::{Lineage, Relation};
use crate::member::guard::Guard;
use crate::member::{Job, Output, SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// What the leader has sent about itself, and what this member has concluded.
#[derive(Default)]
pub(super) struct Offer {
    lineage: Option<Lineage>,
    /// The lineages show that this member loses nothing that it must keep.
    pub is_verified: bool,
    /// A quorum already follows this leader.
    pub is_established: bool,
    /// Why the files must be set aside, and whether they may be the only copy of acknowledged writes.
    pub replacement: Option<(String, bool)>,
    /// The server lists in LEADERINFO, until the sync begins.
    lists: Vec<Ensemble>,
    /// The server list in NEWLEADER.
    pub leaders_list: Option<Ensemble>,
}

impl Offer {
    /// Whether the leader itself has said that no quorum follows it yet.
    fn lacks_quorum(&self) -> bool {
        self.lineage.is_some() && !self.is_established
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// Looks at a packet of the leader before Zab does. Ends the role if the leader is refused.
    pub(in crate::member) fn examine_leader(&mut self, packet: &Packet) {
        match packet.kind {
            _ if !self.member.settings.self_healing || self.member.is_in_epoch() => {}
            kind::LEADERINFO => self.consider_offer(packet),
            kind::SNAP if self.healing().offer.lacks_quorum() && self.refuse_disputed_snapshot() => {}
            kind::DIFF | kind::TRUNC | kind::SNAP => {
                // Not at LEADERINFO, because that epoch may fail to get a quorum.
                let (lineage, healing) = (self.own_lineage(), self.healing());
                std::mem::take(&mut healing.offer.lists).iter().for_each(|list| healing.add_list(list));
                healing.state.lineage = lineage;
                if packet.kind == kind::DIFF {
                    self.protect_standalone_writes();
                    self.adopt_history();
                }
                self.save_member_state();
            }
            // The epoch may have had its first transaction since LEADERINFO, and a snapshot does not identify it.
            kind::NEWLEADER => {
                let (leader, recorded) = (self.summary_in(packet), &mut self.healing().state.lineage);
                if let Some(merged) = leader.and_then(|leader| recorded.merged(&leader.lineage)) {
                    *recorded = merged;
                }
            }
            _ => {}
        }
    }

    fn consider_offer(&mut self, packet: &Packet) {
        let (leader, summary) = (self.member.role.as_learner().dial.leader, self.summary_in(packet));
        let quorum = self.member.quorum();
        let is_established = quorum.election.vote().epoch == packet.zxid.0 >> 32;
        let is_established = summary.as_ref().map_or(is_established, |it| it.serves);
        // An observer master may be behind its observer.
        let is_direct = quorum.learner_master == leader;
        let chosen_ms = summary.as_ref().map_or(0, |it| it.lineage.chosen_ms());
        quorum.healing.yields_to_ms.take_if(|at_ms| chosen_ms < *at_ms);
        let conflict = match &summary {
            Some(summary) => {
                self.learn_from(leader, summary);
                self.conflict_with(leader, summary, is_direct)
            }
            None if is_established && self.cancel_choice(leader, 0) => None,
            None => (self.healing().state.phase == Phase::Chosen { rolls_back: true })
                .then_some(Guard::ChoiceIgnored(leader)),
        };
        if let Some(guard) = conflict {
            let pause_ms =
                if is_established { self.member.settings.times.tick_ms } else { self.pause_after_candidate() };
            if is_established {
                self.stay_apart(guard);
            }
            return self.end_role_and_pause("it lacks transactions that were committed", pause_ms);
        }
        let unrivalled = self.healing().standalone.filter(|run| run.has_writes && !is_direct);
        let lacks_rival = unrivalled.zip(summary.as_ref()).is_some_and(|(run, master)| master.last_write <= run.after);
        if lacks_rival && self.healing().yields_to_ms.is_none() {
            let why = "it has no write that competes with those of the standalone run";
            return self.end_role_and_pause(why, self.member.settings.times.tick_ms);
        }
        let replacement = self.replacement(summary.as_ref());
        let contains = summary.as_ref().is_some_and(|it| self.relation_of(it) == Relation::Contains);
        let healing = self.healing();
        healing.offer = Offer {
            is_verified: contains || healing.yields_to_ms.is_some(),
            is_established,
            replacement,
            lineage: summary.map(|summary| summary.lineage),
            lists: packet.server_lists().filter_map(|text| parse(text.as_bytes()).ok()).collect(),
            leaders_list: None,
        };
        self.prepare_ack_epoch();
    }

    /// A leader does not begin a later epoch for an observer, so one that yields gives up its epochs with its data.
    pub(in crate::member) fn forget_observed_epochs(&mut self) {
        let (yields, learning) = (self.healing().yields_to_ms.is_some(), self.member.role.as_learner());
        if yields && learning.learner.observes() {
            (learning.epochs.accepted, learning.epochs.current) = (0, 0);
            learning.learner.lower_accepted_epoch(0);
        }
    }

    /// Why no DIFF or TRUNC can turn this member's data into the leader's.
    fn replacement(&mut self, leader: Option<&Summary>) -> Option<(String, bool)> {
        let (own, is_partial) = (self.own_lineage(), self.member.is_partial);
        let relation = leader.map_or(Relation::Unknown, |leader| leader.lineage.relation_to(&own));
        let is_prefix = relation == Relation::Contains || own.end() == Zxid::ZERO;
        let clashes = |leader: &Summary| {
            !is_prefix && leader.lineage.may_have_reused(own.end())
                || matches!(own.relation_to(&leader.lineage.up_to(own.end())), Relation::Forked(_))
        };
        let healing = self.healing();
        Some(match (&healing.finding, healing.standalone) {
            _ if healing.yields_to_ms.is_some() => {
                ("the operator has chosen other data".into(), !is_prefix || healing.is_damaged())
            }
            (Some(Finding::Damaged(why)), _) => (why.clone(), healing.state.standalone_after.is_some()),
            (_, Some(run)) if !is_prefix => {
                (format!("a standalone server wrote to it after {}", run.after), run.has_writes)
            }
            (Some(Finding::Incomplete(why)), _) if !is_prefix || is_partial => {
                (why.clone(), leader.is_some() && !is_prefix)
            }
            _ if leader.is_some_and(clashes) => ("the leader has other transactions with the same zxids".into(), true),
            _ => return None,
        })
    }

    /// A leader that reads summaries decides by itself whether this member counts. To any other, a member that must not
    /// count reports no history.
    fn prepare_ack_epoch(&mut self) {
        let observes = self.member.role.as_learner().learner.observes();
        let (last, quorum) = (self.member.role.history().last(), self.member.quorum());
        let (healing, vote) = (&quorum.healing, quorum.election.vote());

        let is_diverged = quorum.divergence.wants_snapshot(healing.offer.lacks_quorum());
        let (standing, epoch) = (healing.standing(), healing.yields_to_ms.map_or(healing.claimable_epoch(last), |_| 0));
        let may_count = standing == Standing::Intact
            || standing == Standing::New && vote.epoch <= 0
            || quorum.election.was_unanimous()
            || observes
            || mutant::is(Mutant::EmptyVoterCounts);
        let is_understood = healing.offer.lineage.is_some() && epoch > 0;
        let abstention = match standing {
            Standing::Damaged => Some(-1),
            _ if healing.offer.replacement.is_some() || !may_count && !is_understood => Some(epoch.min(0) as i32),
            _ => None,
        };
        let waits = !may_count && epoch >= 0 && healing.trusts_data();
        let learning = self.member.role.as_learner();
        let leader = learning.dial.leader;
        learning.learner.claim_epoch(epoch);
        abstention.into_iter().for_each(|current| learning.learner.abstain(current));
        if is_diverged {
            learning.learner.want_copy();
        }
        if waits {
            self.set_guard(Guard::Empty(leader));
        }
    }

    /// The files begin to change. Whatever they show after a crash, this member has not finished its sync.
    fn begin_changes(&mut self) {
        let quorum = self.member.quorum();
        let healing = &mut quorum.healing;
        if matches!(healing.state.phase, Phase::Chosen { .. }) {
            healing.state.lineage = std::mem::take(&mut healing.state.lineage).chosen_at(0);
        }
        healing.state.phase = match healing.standing() {
            Standing::Intact => Phase::Settled,
            Standing::New if quorum.election.vote().epoch <= 0 => Phase::Founding,
            _ => Phase::Rejoining,
        };
    }

    /// The data is now a prefix of the leader's history, and the rest of it follows.
    fn adopt_history(&mut self) {
        self.begin_changes();
        let (own, healing) = (self.own_lineage(), self.healing());
        healing.state.lineage = healing.offer.lineage.as_ref().and_then(|leader| own.merged(leader)).unwrap_or(own);
        (healing.standalone, healing.state.standalone_after, healing.yields_to_ms) = (None, None, None);
        self.save_member_state();
        self.lower_committed_if_due();
    }

    /// A TRUNC is done, or the leader's snapshot is installed.
    pub(in crate::member) fn sync_base_reached(&mut self) {
        if self.member.settings.self_healing {
            self.adopt_history();
        }
    }

    /// The leader's snapshot is about to be installed.
    pub(in crate::member) fn prepare_for_snapshot(&mut self, snapshot: &Tree) {
        if !self.member.settings.self_healing {
            return;
        }
        let divergence = self.end_divergence_by_snapshot();
        self.begin_changes();
        let healing = self.healing();
        // A snapshot does not record which epochs led to it, so a crash right after its installation would lose them.
        let leaders = healing.offer.lineage.as_ref().map(|leaders| leaders.up_to(snapshot.zxid()).chosen_at(0));
        let Some((reason, is_only_copy)) = healing.offer.replacement.take().or(divergence) else {
            // After a crash the record must fit the old files as well as the new ones.
            let own = &healing.state.lineage;
            let continued =
                leaders.filter(|it| it.relation_to(own) == Relation::Contains).and_then(|it| own.merged(&it));
            let shared = if healing.offer.is_verified { healing.commitment.zxid() } else { Zxid::ZERO };
            healing.state.lineage = continued.unwrap_or_else(|| own.up_to(shared.min(snapshot.zxid())));
            healing.state.standalone_after = None;
            return self.save_member_state();
        };
        (healing.finding, healing.guard, healing.state.disputed) = (None, None, None);
        (healing.state.phase, healing.state.lineage) = (Phase::Replacing(reason.clone()), leaders.unwrap_or_default());
        // A repair that is interrupted must not leave this member open to a foreign leader.
        if !healing.offer.is_verified || healing.yields_to_ms.is_some() {
            healing.commitment.forget();
        }
        healing.repairs += 1;
        // This job records the phase too, before it moves a file.
        self.emit(Output::Job(Job::SetDataAside { reason, is_only_copy }));
        self.save_member_state();
        self.lower_committed_if_due();
    }
}
