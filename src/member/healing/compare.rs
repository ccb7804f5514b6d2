//! Compares a peer's history with this member's before its vote or its epoch is accepted. A peer that lacks committed
//! transactions is refused, and the other peers are not affected.

use super::{Finding, JOIN_MS};
use crate::consensus::election::{Notification, PeerState, Vote};
use crate::consensus::extension::{self, Extension, Field};
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::{LEADER, LinkId, Packet, ServerId, kind};
use crate::disk::markers::Phase;
use crate::lineage::Relation;
use crate::member::guard::Guard;
use crate::member::role::Role;
use crate::member::{SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::state::tree::Tree;
use crate::wire::jute::Reader;
use crate::wire::proto::Zxid;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// What this member has learned about the other voters since it last began to serve.
#[derive(Default)]
pub(super) struct Peers {
    /// The voters that must not lead this member: why, and from when on that is the reason for not serving.
    refused: BTreeMap<ServerId, (Guard, i64)>,
    /// The voters without the extension.
    stock: BTreeSet<ServerId>,
    /// The time of an operator's choice that is older than this member's last write.
    outdated_choice_ms: i64,
}

/// What a member does about an operator's choice of another member's data.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Response {
    Yield,
    /// It continues that data and will win the election, so the members that yield must accept it as their leader.
    Inherit,
}

impl Peers {
    pub fn lasting_conflict(&self, now_ms: i64) -> Option<Guard> {
        let oldest = self.refused.values().min_by_key(|(_, due_ms)| *due_ms);
        oldest.filter(|(_, due_ms)| now_ms >= *due_ms).map(|(guard, _)| guard.clone())
    }

    pub fn have_stock_voter(&self) -> bool {
        !self.stock.is_empty()
    }
}

impl<S: SharedTree> Step<'_, S> {
    fn own_rank(&mut self) -> (i64, Zxid) {
        let last = self.member.role.history().last();
        self.healing().rank(last)
    }

    fn own_summary(&mut self, recipient: Option<ServerId>) -> Summary {
        let (serves, rank, mut lineage) = (self.member.is_in_epoch(), self.own_rank(), self.own_lineage());
        if serves {
            // A learner may have applied a transaction before this server has.
            lineage = lineage.led_to(self.member.role.history().last().max(self.member.status.epoch_start));
        }
        let (last_write, healing) = (self.shared.read(Tree::last_write), self.healing());
        Summary {
            standing: healing.standing(),
            serves,
            choice: if let Phase::Chosen { rolls_back } = healing.state.phase { Some(rolls_back) } else { None },
            rank,
            committed: if healing.yields_to_ms.is_some() { Zxid::ZERO } else { healing.commitment.zxid() },
            last_write,
            acknowledged: recipient.map_or(Zxid::ZERO, |id| healing.commitment.acknowledged_by(id)),
            lineage,
        }
    }

    /// The extension of a notification. A learner is no candidate, and its tree may be being replaced.
    pub(in crate::member) fn vote_extension(&mut self, to: ServerId) -> Option<Extension> {
        let settings = &self.member.settings;
        let has_summary = settings.self_healing && matches!(self.member.role, Role::Looking(..) | Role::Leading(_));
        let has_extension = settings.has_extension;
        let summary = (has_extension && has_summary).then(|| Field::Summary(self.own_summary(Some(to)).into()));
        has_extension.then(|| Extension(Vec::from_iter(summary)))
    }

    /// Adds this member's summary to the packets of discovery and to NEWLEADER.
    pub(in crate::member) fn with_summary(&mut self, link: LinkId, packet: Bytes) -> Bytes {
        let role = &mut self.member.role;
        let is_wanted = match Reader::unlimited(&packet).int() {
            Ok(kind::FOLLOWERINFO) => self.member.settings.has_extension,
            Ok(kind::ACKEPOCH) => role.as_learner().has_extension,
            Ok(kind::LEADERINFO | kind::NEWLEADER) => role.learners().is_some_and(|it| it.has_extension(link)),
            _ => false,
        };
        if !is_wanted || !self.member.settings.self_healing {
            return packet;
        }
        let recipient = match link {
            LEADER => self.member.elected(),
            _ => self.member.role.leading().and_then(|leading| leading.leader.member(link)),
        };
        extension::attach(packet, &Extension(vec![Field::Summary(self.own_summary(recipient).into())]))
    }

    fn reads_summaries(&self) -> bool {
        self.member.settings.self_healing && self.member.settings.has_extension && !mutant::is(Mutant::LineageIgnored)
    }

    pub(super) fn summary_in(&self, packet: &Packet) -> Option<Summary> {
        extension::attached(packet).find_map(|it| it.summary().cloned()).filter(|_| self.reads_summaries())
    }

    /// Whether a peer has what this member knows to be committed.
    pub(super) fn relation_of(&mut self, peer: &Summary) -> Relation {
        if mutant::is(Mutant::CommittedDiscarded) {
            return Relation::Contains;
        }
        peer.lineage.relation_to(&self.own_lineage().ending_at(self.healing().commitment.zxid()))
    }

    /// Why this member would lose data under this peer. That a peer is behind counts only if it `would_lead`.
    pub(super) fn conflict_with(&mut self, leader: ServerId, peer: &Summary, would_lead: bool) -> Option<Guard> {
        let (relation, lineage, end) = (self.relation_of(peer), self.own_lineage(), peer.lineage.end());
        let healing = self.healing();
        let committed = format!("this member's history is committed up to {}", healing.commitment.zxid());
        let unrivalled = healing.standalone.filter(|run| run.has_writes && peer.last_write <= run.after);
        let (theirs, ours) = match relation {
            _ if healing.yields_to_ms.is_some_and(|at_ms| peer.lineage.chosen_ms() >= at_ms) => return None,
            _ if healing.state.phase == (Phase::Chosen { rolls_back: true })
                && peer.lineage.chosen_ms() < lineage.chosen_ms() =>
            {
                return Some(Guard::ChoiceIgnored(leader));
            }
            Relation::Forked(Zxid::ZERO) => (format!("its history up to {end} is unrelated"), committed),
            Relation::Forked(at) => (format!("its history forks after {at} and goes on to {end}"), committed),
            Relation::Behind if would_lead => (format!("its history ends at {end}"), committed),
            _ => (
                format!("it has no write after {}", unrivalled.filter(|_| would_lead)?.after),
                format!("a standalone server has acknowledged writes here up to {}", lineage.end()),
            ),
        };
        Some(Guard::ForeignHistory { leader, theirs, ours })
    }

    /// A quorum follows a leader that this member refuses.
    pub(super) fn stay_apart(&mut self, guard: Guard) {
        self.set_guard(guard);
        let healing = self.healing();
        healing.refusal.stays_out |= healing.peers.have_stock_voter();
        if healing.standalone.is_some_and(|run| run.has_writes) {
            // The leader's later writes must not displace those of the standalone run.
            self.record_tree_as_committed();
        }
    }

    /// Takes in what a peer knows about this member. Returns whether the standing or the vote may have changed.
    pub(super) fn learn_from(&mut self, from: ServerId, peer: &Summary) -> bool {
        if peer.serves && self.cancel_choice(from, peer.lineage.chosen_ms()) {
            return true;
        }
        let response = self.respond_to_choice(from, peer);
        if response == Some(Response::Inherit) {
            tracing::warn!(from, "the operator has chosen another member's data; this member has all of it and more");
            let state = &mut self.healing().state;
            state.lineage = std::mem::take(&mut state.lineage).chosen_at(peer.lineage.chosen_ms());
            (state.phase, state.server_lists) = (Phase::Chosen { rolls_back: false }, Vec::new());
            self.save_member_state();
            return true;
        } else if response == Some(Response::Yield) {
            tracing::warn!(from, "the operator has chosen another member's data; this member will set its own aside");
            let healing = self.healing();
            (healing.yields_to_ms, healing.guard) = (Some(peer.lineage.chosen_ms()), None);
            return true;
        }
        let ((epoch, last), last_write) = (self.own_rank(), self.shared.read(Tree::last_write));
        // With forceSync=no the operator has accepted that a member loses the end of its log.
        let has_lost = peer.acknowledged > last.max(Zxid(epoch.max(0) << 32))
            && self.member.settings.force_sync
            && !mutant::is(Mutant::ProgressIgnored)
            && self.relation_of(peer) == Relation::Contains
            // A clone knows only how far its own member with this server id has come.
            && (self.healing().standalone.is_some() || !self.own_lineage().has_rival_epoch(&peer.lineage));
        let healing = self.healing();
        if has_lost && healing.standing() == Standing::New && healing.finding.is_none() {
            healing.note_ensemble_exists();
        } else if has_lost
            && healing.finding.is_none()
            && healing.yields_to_ms.is_none()
            && healing.state.phase == Phase::Settled
        {
            let why = format!("it ends at {last}, but server.{from} knows that it has reached {}", peer.acknowledged);
            (healing.finding, healing.state.acknowledged) = (Some(Finding::Incomplete(why)), peer.acknowledged.0);
        } else {
            let is_outranked = healing.standalone.is_some()
                && peer.standing != Standing::Damaged
                && (peer.rank, peer.last_write) > ((epoch, last), last_write);
            return is_outranked
                && self.relation_of(peer) != Relation::Forked(Zxid::ZERO)
                && self.demote_standalone_run();
        }
        self.save_member_state();
        true
    }

    /// A quorum serves under `leader`, whose history was chosen at `chosen_ms`. A later choice of this member's data has
    /// then failed for good. Otherwise the next member that restarts would yield to it, and roll a running ensemble back.
    pub(super) fn cancel_choice(&mut self, leader: ServerId, chosen_ms: i64) -> bool {
        let state = &mut self.healing().state;
        let Phase::Chosen { rolls_back } = state.phase else { return false };
        if state.lineage.chosen_ms() <= chosen_ms {
            return false;
        }
        tracing::error!(
            leader,
            "the restore or recovery on this member is cancelled, because a quorum already serves without it. To replace \
             the ensemble's data, stop all members, repeat the command, and start this member first"
        );
        (state.phase, state.lineage) = (Phase::Rejoining, std::mem::take(&mut state.lineage).chosen_at(0));
        if rolls_back {
            // The member joins only a leader that has all of the restored data.
            self.record_tree_as_committed();
        }
        self.save_member_state();
        true
    }

    /// Returns whether the vote has changed.
    fn demote_standalone_run(&mut self) -> bool {
        self.healing().standalone.as_mut().is_some_and(|run| !std::mem::replace(&mut run.is_outranked, true))
    }

    /// A choice replaces only data that the operator could see: all members were stopped, and this one has taken no
    /// write since. So a forgotten or misplaced directory cannot roll an ensemble back.
    fn respond_to_choice(&mut self, from: ServerId, peer: &Summary) -> Option<Response> {
        let (chosen_ms, rank, quorum) = (peer.lineage.chosen_ms(), self.own_rank(), self.member.quorum());
        let (me, healing) = (quorum.me, &quorum.healing);
        let may_lead = quorum.election.membership().may_lead(me) && healing.standing() == Standing::Intact;
        let known = [healing.state.lineage.chosen_ms(), healing.peers.outdated_choice_ms];
        if known.into_iter().chain(healing.yields_to_ms).any(|known_ms| chosen_ms <= known_ms) {
            // Two members may have continued the chosen data in different ways.
            let shares_choice = healing.state.phase == Phase::Chosen { rolls_back: false } && chosen_ms == known[0];
            let loses =
                shares_choice && healing.yields_to_ms.is_none() && (peer.serves || (peer.rank, from) > (rank, me));
            return (loses && self.conflict_with(from, peer, true).is_some()).then_some(Response::Yield);
        }
        let response = match peer.choice {
            None if peer.serves && self.relation_of(peer) != Relation::Contains => Response::Yield,
            Some(rolls_back) if self.member.status.last_epoch_start == Zxid::ZERO => {
                let lineage = self.own_lineage();
                // Without proof, this could be the very history that the operator has rejected.
                let continues = lineage.relation_to(&peer.lineage) == Relation::Contains;
                let is_ahead = may_lead && rank > peer.rank && continues && lineage.end() > peer.lineage.end();
                if is_ahead && !rolls_back { Response::Inherit } else { Response::Yield }
            }
            _ => return None,
        };
        let is_outdated = self.shared.read(Tree::last_write_ms) >= chosen_ms;
        if is_outdated {
            tracing::error!(
                chosen_ms,
                "ignoring the operator's choice of another member's data, because this member has a later write. Check \
                 the clocks, stop all members, and repeat the command"
            );
            self.healing().peers.outdated_choice_ms = chosen_ms;
        }
        (!is_outdated).then_some(response)
    }

    /// Returns the notification as the election may see it. A vote for a refused candidate becomes the worst possible
    /// one, so that its round still counts.
    pub(in crate::member) fn screen_vote(
        &mut self,
        from: ServerId,
        notification: &Notification,
        extension: Option<&Extension>,
    ) -> Option<Notification> {
        if !self.member.settings.self_healing {
            return Some(notification.clone());
        }
        self.voter_seen(from, notification);
        let may_compare = !self.member.is_in_epoch() && !self.member.role.has_file_job();
        if may_compare && self.member.quorum().election.membership().is_voter(from) {
            self.compare_voter(from, notification, extension);
        }
        let (vote, healing) = (notification.vote, self.healing());
        let is_refused = healing.peers.refused.contains_key(&vote.leader);
        if notification.state == PeerState::Looking && (is_refused || healing.refusal.shuns(from, vote)) {
            return Some(Notification { vote: Vote { zxid: Zxid::ZERO, epoch: -2, ..vote }, ..notification.clone() });
        }
        // Only a vote that the leader has sent itself can end an election.
        (!is_refused || from != vote.leader).then(|| notification.clone())
    }

    fn compare_voter(&mut self, from: ServerId, notification: &Notification, extension: Option<&Extension>) {
        let (is_looking, now_ms) = (matches!(self.member.role, Role::Looking(..)), self.now.ms());
        let peers = &mut self.healing().peers;
        peers.stock.remove(&from);
        peers.stock.extend(extension.is_none().then_some(from));
        let before = peers.refused.remove(&from);
        let Some(peer) = extension.and_then(Extension::summary).filter(|_| self.reads_summaries()) else { return };
        let mut must_restart = is_looking && self.learn_from(from, peer);
        // A vote may be old, and a leader's history grows. So one that ranks lower is only refused at LEADERINFO.
        let committed = self.healing().commitment.zxid();
        let would_lead = peer.rank > self.own_rank().max((committed.epoch().into(), committed));
        // So is one that seems to have no write that competes with a standalone run, because that refusal is permanent.
        let would_lead = would_lead && !(peer.serves && self.healing().standalone.is_some());
        let is_candidate = peer.standing != Standing::Damaged && peer.rank.0 >= 0;
        if let Some(guard) = self.conflict_with(from, peer, would_lead).filter(|_| is_candidate) {
            if before.is_none() {
                tracing::warn!(member = from, "not voting for a member whose history conflicts with this member's");
            }
            let due_ms = if peer.serves { i64::MIN } else { before.map_or(now_ms + JOIN_MS, |(_, due_ms)| due_ms) };
            self.healing().peers.refused.insert(from, (guard.clone(), due_ms));
            // Only a new round withdraws a vote.
            must_restart |= self.member.quorum().election.vote().leader == from;
            if is_looking && peer.serves && notification.state == PeerState::Leading {
                self.stay_apart(guard);
                must_restart |= self.healing().refusal.stays_out && self.member.quorum().election.vote().epoch >= 0;
            }
        }
        if is_looking && must_restart {
            let voters = self.member.quorum().election.membership().clone();
            self.restart_election(voters);
        }
    }

    /// On a leader: looks at a packet of discovery before Zab does. Returns false if this server steps down for it.
    pub(in crate::member) fn examine_learner(&mut self, link: LinkId, packet: &Packet) -> bool {
        if !matches!(packet.kind, kind::FOLLOWERINFO | kind::ACKEPOCH) || self.member.role.leading().is_none() {
            return true;
        }
        let peer = self.summary_in(packet);
        if let Some(peer) = peer.as_ref().filter(|_| packet.kind == kind::ACKEPOCH) {
            let shared = self.truncation_for(peer, packet.zxid);
            self.member.role.as_leader().learners.set_truncation(link, shared);
        }

        let leader = &mut self.member.role.as_leader().leader;
        if let Some(peer) = peer.as_ref().filter(|peer| peer.standing != Standing::Damaged) {
            leader.introduce(link, peer.rank, peer.standing == Standing::Incomplete);
        }
        let greeted = || Reader::unlimited(packet.data.as_deref()?).long().ok();
        let member = leader.member(link).or_else(greeted).unwrap_or(-1);
        if !leader.is_discovering() || !self.member.quorum().election.membership().is_voter(member) {
            return true;
        }
        let steps_down = match peer {
            None => packet.kind == kind::ACKEPOCH && packet.zxid > self.own_rank().1 && self.demote_standalone_run(),
            Some(peer) => self.learn_from(member, &peer) || self.is_better_leader(member, &peer),
        };
        if steps_down {
            self.end_role(format!("server.{member} has connected, and knows of transactions that this server lacks"));
        }
        !steps_down
    }

    /// On a leader: the zxid after which a learner, whose log ends at `last`, has only proposals that a later epoch has
    /// dropped. A replaced leader usually has some.
    fn truncation_for(&mut self, peer: &Summary, last: Zxid) -> Option<Zxid> {
        if peer.standing != Standing::Intact || peer.lineage.end() != last || mutant::is(Mutant::SnapshotAfterElection)
        {
            return None;
        }

        let leader = &self.member.role.leading()?.leader;
        let end = leader.history().last().max(Zxid(leader.epoch()? << 32));
        self.own_lineage().led_to(end).truncation_point(&peer.lineage).filter(|shared| *shared >= peer.committed)
    }

    /// Such a voter refuses this leader's epoch, and wins the next election.
    fn is_better_leader(&mut self, member: ServerId, peer: &Summary) -> bool {
        self.own_lineage().end() < peer.committed
            && peer.standing != Standing::Damaged
            && peer.rank > self.own_rank()
            && self.member.quorum().election.membership().may_lead(member)
            && self.conflict_with(member, peer, true).is_none()
    }

    /// On a leader or an observer master: whether a DIFF could leave a learner at `peer` with another tree.
    pub(in crate::member) fn must_send_snapshot(&mut self, link: LinkId, peer: Zxid) -> bool {
        let compares = self.member.role.learners().is_some_and(|learners| learners.has_extension(link));
        self.member.settings.self_healing
            && (self.member.is_partial || !compares && self.own_lineage().may_have_reused(peer))
    }
}
