//! Self-healing: whether this member's data can be trusted, what it may do while it cannot, and whose votes count.
//!
//! Zab assumes that a voter still has all that it acknowledged. A voter that may have lost data abstains in the way
//! that Apache ZooKeeper provides for a server without a database: it reports the zxid -1. No leader then counts it,
//! and every leader sends it a snapshot.

use super::guard::Guard;
use super::lifecycle::REPORT_INTERVAL_MS;
use super::role::Role;
use super::{Job, Member, Output, SharedTree, Step};
use crate::config::Ensemble;
use crate::consensus::election::{Notification, PeerState};
use crate::consensus::membership::startup::is_from_reconfig;
use crate::consensus::membership::{Membership, parse};
use crate::consensus::zab::{Learner, Packet, Safeguards, ServerId, Shortfall, Voters, kind};
use crate::disk::markers::{Markers, MemberState};
use crate::disk::{EpochFile, Epochs};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use std::collections::{BTreeMap, BTreeSet};

/// How long a voter is no candidate after it has voted for a leader from which this member has diverged.
const SUPPORTER_TIMEOUT_MS: i64 = 5_000;

/// How long an empty member may take to join before that is logged as an error.
const JOIN_MS: i64 = 5_000;

/// Why the data must be replaced by a leader's snapshot.
enum Distrust {
    Damaged(String),
    /// A standalone server has written after this transaction.
    Standalone(Zxid),
    /// The digest differed from a leader's. Either of the two may be wrong.
    Diverged {
        zxid: Zxid,
        leader: ServerId,
        epoch: i64,
    },
}

pub(super) struct Healing {
    distrust: Option<Distrust>,
    state: MemberState,
    /// What the disk holds.
    saved: Option<MemberState>,
    /// The current epoch that this process has last written, or 0.
    synced_epoch: i64,
    /// The voters that cannot have acknowledged anything: those never seen, and those first seen without data since
    /// this member last began to serve.
    newcomers: BTreeSet<ServerId>,
    /// The voters that have sent a notification to this process.
    seen: BTreeSet<ServerId>,
    /// When each voter last voted for the leader from which this member has diverged.
    supporters: BTreeMap<ServerId, i64>,
    /// The operator has declared this member's data the start of the ensemble.
    is_forced: bool,
    /// The server list of the leader with which this member synchronizes.
    leaders_list: Option<Ensemble>,
    /// The server lists in the last LEADERINFO, until the sync begins.
    offered_lists: Vec<Ensemble>,
    guard: Option<Guard>,
    /// When the guard was last logged.
    reported_ms: Option<i64>,
    /// How often a leader's snapshot has replaced distrusted data.
    pub repairs: u32,
}

impl Healing {
    /// `last` is the end of the data, and `loss` why there is none.
    pub fn new(markers: &Markers, loss: Option<String>, last: Zxid, membership: &Membership<()>) -> Healing {
        let mut state = markers.state.clone().unwrap_or_else(|| MemberState::new(0));
        state.standalone_after.take_if(|after| last.0 <= *after && loss.is_none() || markers.forces_election);
        state.had_data |= last.0 <= 0 && is_from_reconfig(membership.last_seen());
        state.is_joining &= !markers.forces_election;
        if markers.forces_election || is_from_reconfig(membership.active()) {
            state.server_lists.clear();
        }
        let lists = Vec::from_iter(state.server_lists.iter().filter_map(|text| parse(text.as_bytes()).ok()));
        let is_new = |id: &ServerId| !lists.is_empty() && lists.iter().all(|list| !list.members.contains_key(id));
        let added = membership.active().voters().map(|voter| voter.id).filter(is_new);
        let newcomers = BTreeSet::from_iter(state.never_seen.iter().copied().chain(added));
        state.never_seen = Vec::from_iter(newcomers.iter().copied());
        let standalone = state.standalone_after.filter(|_| !mutant::is(Mutant::StandaloneRunIgnored));
        Healing {
            distrust: loss.map(Distrust::Damaged).or(standalone.map(|after| Distrust::Standalone(Zxid(after.max(0))))),
            state,
            saved: markers.state.clone(),
            synced_epoch: 0,
            newcomers,
            seen: BTreeSet::new(),
            supporters: BTreeMap::new(),
            is_forced: markers.forces_election,
            leaders_list: None,
            offered_lists: Vec::new(),
            guard: None,
            reported_ms: None,
            repairs: 0,
        }
    }

    /// Whether clients may read the tree without a leader.
    pub fn trusts_data(&self) -> bool {
        self.distrust.is_none()
    }

    /// Whether the member has no data at all, and so cannot lead.
    pub fn is_damaged(&self) -> bool {
        matches!(self.distrust, Some(Distrust::Damaged(_)))
    }

    /// Whether this is a vote for the leader from which this member has diverged. If a majority differs from that
    /// leader, it must not be elected again. Votes for a server that supports that leader are ignored too, because it
    /// does not vote for itself and so would never start to lead.
    pub fn shuns(&mut self, from: ServerId, notification: &Notification, now_ms: i64) -> bool {
        let (Some(Distrust::Diverged { leader, .. }), PeerState::Looking) = (&self.distrust, notification.state) else {
            return false;
        };
        if notification.vote.leader == *leader && self.seen.contains(&from) {
            self.supporters.insert(from, now_ms);
        }
        notification.vote.leader == *leader || self.is_supporter(notification.vote.leader, now_ms)
    }

    pub fn is_supporter(&self, voter: ServerId, now_ms: i64) -> bool {
        self.supporters.get(&voter).is_some_and(|voted_ms| now_ms - voted_ms < SUPPORTER_TIMEOUT_MS)
    }

    fn distrust_guard(&self) -> Option<Guard> {
        Some(match self.distrust.as_ref()? {
            Distrust::Damaged(why) => Guard::Damaged(why.clone()),
            Distrust::Standalone(after) => Guard::Standalone(*after),
            Distrust::Diverged { zxid, leader, .. } => Guard::Diverged(*zxid, *leader),
        })
    }

    /// Remembers a server list, unless a reconfig made it.
    fn add_list(&mut self, list: Option<&Ensemble>) {
        let Some(list) = list.filter(|list| !is_from_reconfig(list)) else { return };
        let is_same = |text: &String| parse(text.as_bytes()).is_ok_and(|other| Voters::of(&other) == Voters::of(list));
        if !self.state.server_lists.iter().any(is_same) {
            self.state.server_lists.push(list.to_string());
        }
    }
}

impl Member {
    /// Why self-healing keeps this member from serving.
    pub fn guard(&self) -> Option<&Guard> {
        self.quorum.as_ref()?.healing.guard.as_ref()
    }

    /// What must be written again if the files are lost. The epochs are lower bounds. `None` on a standalone server.
    pub fn persistent_state(&self) -> Option<(Epochs, Markers)> {
        let quorum = self.quorum.as_ref()?;
        let healing = &quorum.healing;
        let markers = Markers {
            state: self.settings.self_healing.then(|| healing.state.clone()),
            committed: quorum.commitment.known.clone(),
            forces_election: healing.is_forced,
        };
        Some((Epochs { accepted: *healing.state.accepted.end(), current: healing.synced_epoch }, markers))
    }

    /// The last zxid and the epoch for this member's vote.
    pub(super) fn own_vote(&mut self, last: Zxid, epoch: i64) -> (Zxid, i64) {
        let quorum = self.quorum();
        match quorum.healing.distrust {
            _ if quorum.commitment.stays_out => (Zxid(-1), -1),
            Some(Distrust::Damaged(_)) if mutant::is(Mutant::DamagedMemberVotes) => (Zxid::ZERO, 0),
            Some(Distrust::Damaged(_)) => (Zxid(-1), -1),
            // Every member with data of the ensemble is the better candidate.
            Some(Distrust::Standalone(after)) => (after, 0),
            _ => (last, epoch),
        }
    }

    /// What a new leader requires beyond a quorum.
    pub(super) fn safeguards(&mut self, epochs: &mut Epochs) -> Safeguards {
        let is_on = self.settings.self_healing;
        let quorum = self.quorum();
        let (healing, active) = (&quorum.healing, quorum.membership.active());
        if !is_on {
            return Safeguards::default();
        }
        let lists = healing.state.server_lists.iter().filter_map(|text| parse(text.as_bytes()).ok());
        let needs_earlier = !is_from_reconfig(active) && !mutant::is(Mutant::EarlierVotersIgnored);
        let lists = lists.map(|list| (Voters::of(&list), list.to_string()));
        let earlier = lists.filter(|(voters, _)| needs_earlier && *voters != Voters::of(active));
        let counts_all = healing.is_forced || mutant::is(Mutant::EmptyVoterCounts);
        let newcomers = match healing.distrust {
            // Votes from before its restart may have elected it. It leads only if no voter has data of the ensemble.
            Some(Distrust::Standalone(_)) => {
                epochs.current = 0;
                Some(BTreeSet::new())
            }
            _ if counts_all => Some(quorum.election.membership().voters()),
            _ => (epochs.current > 0 || healing.state.had_data).then(|| healing.newcomers.clone()),
        };
        Safeguards { earlier: earlier.collect(), newcomers, shares_lists: needs_earlier }
    }
}

impl<S: SharedTree> Step<'_, S> {
    fn healing(&mut self) -> &mut Healing {
        &mut self.member.quorum().healing
    }

    /// Logs a new guard at once, and a lasting one now and then.
    pub(super) fn set_guard(&mut self, guard: Guard) {
        let (now_ms, healing) = (self.now.ms(), self.healing());
        let is_new = healing.guard.as_ref().is_none_or(|old| old.label() != guard.label());
        match guard {
            // Every new member passes through this state.
            Guard::NoDatabase | Guard::Empty(_) if is_new => {
                healing.reported_ms = Some(now_ms - REPORT_INTERVAL_MS + JOIN_MS);
            }
            _ if is_new || healing.reported_ms.is_none_or(|at_ms| now_ms - at_ms >= REPORT_INTERVAL_MS) => {
                healing.reported_ms = Some(now_ms);
                tracing::error!("not serving: {guard}");
            }
            _ => {}
        }
        healing.guard = Some(guard);
    }

    /// Runs with the periodic checks.
    pub(super) fn check_guard(&mut self) {
        let shortfall = self.member.role.leading().and_then(|leading| leading.leader.guarded(self.now.ms()));
        let lacks_database = self.member.settings.self_healing
            && matches!(&self.member.role, Role::Looking(leaderless, _) if leaderless.history.last() < Zxid::ZERO);
        let healing = self.healing();
        let guard = match shortfall {
            Some(Shortfall::Empty(ids)) => Some(Guard::EmptyVoters(ids)),
            Some(Shortfall::Earlier(ids)) => Some(Guard::EarlierVoters(ids)),
            None => healing
                .guard
                .clone()
                .or_else(|| healing.distrust_guard())
                .or(lacks_database.then_some(Guard::NoDatabase)),
        };
        guard.into_iter().for_each(|guard| self.set_guard(guard));
    }

    /// Saves the state if it has changed. `accepted` is the epoch that is accepted next, if any.
    fn save_member_state(&mut self, accepted: Option<i64>) {
        let is_on = self.member.settings.self_healing;
        let healing = self.healing();
        if let Some(epoch) = accepted.filter(|epoch| epoch != healing.state.accepted.end()) {
            healing.state.accepted = *healing.state.accepted.end()..=epoch;
        }
        if is_on && healing.saved.as_ref() != Some(&healing.state) {
            let state = healing.saved.insert(healing.state.clone()).clone();
            self.emit(Output::Job(Job::SaveMemberState(state)));
        }
    }

    /// Writes an epoch file. Zab writes `currentEpoch` only once this member has all of its leader's history.
    pub(super) fn write_epoch(&mut self, file: EpochFile, epoch: i64) {
        self.save_member_state((file == EpochFile::Accepted).then_some(epoch));
        self.emit(Output::Job(Job::WriteEpoch(file, epoch)));
        if file == EpochFile::Current {
            let healing = self.healing();
            (healing.synced_epoch, healing.state.is_joining) = (epoch, false);
        }
        self.save_member_state(None);
    }

    /// The epochs were read before an election. A member whose first sync was interrupted still counts as empty.
    pub(super) fn epochs_read(&mut self, epochs: &mut Epochs) {
        let state = &mut self.healing().state;
        if state.is_joining {
            epochs.current = epochs.current.min(0);
        }
        if *state.accepted.end() != epochs.accepted {
            state.accepted = epochs.accepted..=epochs.accepted;
        }
        self.save_member_state(None);
        self.check_guard();
    }

    /// From now on, this voter may acknowledge transactions without this member's knowledge.
    pub(super) fn voter_seen(&mut self, from: ServerId, notification: &Notification) {
        let is_voter = self.member.quorum().election.membership().is_voter(from);
        let is_empty = matches!(&self.member.role, Role::Looking(leaderless, _) if leaderless.epochs.current == 0);
        let (serves, healing) = (self.member.status.epoch_start != Zxid::ZERO, self.healing());
        let has_data = notification.vote.leader == from && notification.vote.epoch > 0;
        if is_voter {
            healing.seen.insert(from);
            // The ensemble exists, so this member must not found it again.
            healing.state.had_data |=
                is_empty && notification.state != PeerState::Looking && notification.vote.epoch > 0;
        }
        if serves || has_data {
            healing.newcomers.remove(&from);
        }
        if healing.state.never_seen.contains(&from) {
            healing.state.never_seen.retain(|id| *id != from);
            self.save_member_state(None);
        }
    }

    /// An election has ended. If it founds the ensemble, this member knows which voters have never run.
    pub(super) fn note_elected(&mut self, epochs: Epochs) {
        let quorum = self.member.quorum();
        let healing = &mut quorum.healing;
        if epochs.current == 0 && quorum.election.vote().epoch == 0 && healing.trusts_data() && !healing.state.had_data
        {
            healing.newcomers = quorum.election.membership().voters();
            healing.state.never_seen =
                Vec::from_iter(healing.newcomers.difference(&healing.seen).copied().filter(|id| *id != quorum.me));
        }
    }

    /// Tells a new learner how to answer LEADERINFO.
    pub(super) fn restrict(&mut self, learner: &mut Learner, epochs: Epochs, leader: ServerId) {
        let is_on = self.member.settings.self_healing;
        let quorum = self.member.quorum();
        quorum.healing.state.is_joining |= is_on && epochs.current <= 0;
        let is_founding = quorum.election.vote().epoch <= 0 && !quorum.healing.state.had_data;
        let may_count = is_founding || quorum.election.was_unanimous() || mutant::is(Mutant::EmptyVoterCounts);
        match quorum.healing.distrust {
            Some(Distrust::Damaged(_)) if mutant::is(Mutant::DamagedMemberVotes) => {}
            Some(Distrust::Damaged(_)) => learner.abstain(-1),
            Some(Distrust::Standalone(_)) => learner.abstain(0),
            Some(Distrust::Diverged { .. }) => learner.want_copy(),
            None if is_on && epochs.current == 0 && !may_count && !learner.observes() => {
                learner.abstain(0);
                self.set_guard(Guard::Empty(leader));
            }
            None => {}
        }
    }

    /// LEADERINFO has an acceptable epoch. A digest mismatch with the leader of another epoch no longer applies.
    pub(super) fn epoch_offered(&mut self, offered: i64) {
        let distrust = &mut self.healing().distrust;
        distrust.take_if(|distrust| matches!(distrust, Distrust::Diverged { epoch, .. } if *epoch != offered));
    }

    /// Saves a leader's server lists before any of its data. At LEADERINFO, its epoch may still fail to get a quorum.
    pub(super) fn inherit_server_lists(&mut self, packet: &Packet) {
        match packet.kind {
            kind::LEADERINFO => {
                let lists = packet.server_lists().filter_map(|text| parse(text.as_bytes()).ok());
                self.healing().offered_lists = lists.collect();
            }
            kind::DIFF | kind::TRUNC | kind::SNAP => {
                for list in std::mem::take(&mut self.healing().offered_lists) {
                    self.healing().add_list(Some(&list));
                }
                self.save_member_state(None);
            }
            _ => {}
        }
    }

    /// NEWLEADER has told the leader's server list. Until that leader serves, the earlier lists count too.
    pub(super) fn server_list_seen(&mut self, text: &[u8]) {
        if self.member.status.epoch_start == Zxid::ZERO && self.member.role.learning().is_some() {
            let list = parse(text).ok();
            self.healing().add_list(list.as_ref());
            self.healing().leaders_list = list;
            self.save_member_state(None);
        }
    }

    /// This member begins to serve.
    pub(super) fn healed(&mut self) {
        let leads = self.member.role.leading().is_some();
        let quorum = self.member.quorum();
        quorum.commitment.end_refusal();
        let healing = &mut quorum.healing;
        let list = if leads { Some(quorum.membership.active().clone()) } else { healing.leaders_list.take() };
        healing.state.server_lists.clear();
        healing.add_list(list.as_ref());
        (healing.state.had_data, healing.state.standalone_after) = (false, None);
        healing.newcomers = BTreeSet::from_iter(healing.state.never_seen.iter().copied());
        (healing.distrust, healing.guard, healing.is_forced) = (None, None, false);
        self.save_member_state(None);
    }

    /// The leader's snapshot is about to be installed.
    pub(super) fn set_distrusted_data_aside(&mut self) {
        let healing = self.healing();
        let had_diverged = matches!(healing.distrust, Some(Distrust::Diverged { .. }));
        let reason = match healing.distrust.take() {
            None => return,
            Some(Distrust::Damaged(why)) => why,
            Some(Distrust::Standalone(after)) => format!("a standalone server wrote to it after {after}"),
            Some(Distrust::Diverged { zxid, .. }) => format!("its digest differed from the leader's after {zxid}"),
        };
        (healing.guard, healing.state.standalone_after, healing.state.is_joining) = (None, None, true);
        healing.repairs += 1;
        if had_diverged {
            self.member.digests.repaired();
        }
        self.emit(Output::Job(Job::SetDataAside(reason)));
        self.save_member_state(None);
    }

    /// The files were found damaged when they were loaded again.
    pub(super) fn data_lost(&mut self, why: String) {
        self.healing().distrust = Some(Distrust::Damaged(why.clone()));
        // A foreign leader's DIFF causes such damage, and its snapshot is no remedy.
        if !matches!(self.healing().guard, Some(Guard::ForeignHistory { .. })) {
            self.set_guard(Guard::Damaged(why));
        }
        self.give_up_hold("this server's files are damaged");
        self.end_role("this server's files are damaged");
    }

    /// After a digest mismatch, stops serving at once. The pause gives the other followers time to apply the same transaction: if they leave
    /// too, the leader is the one that differs, and no quorum leads this member back to it.
    pub(super) fn leave_if_diverged(&mut self) -> bool {
        let Role::Learning(learning) = &self.member.role else { return false };
        let (leader, epoch) = (learning.dial.leader, learning.learner.epoch());
        let acts = self.member.settings.self_healing && !mutant::is(Mutant::DivergenceServed);
        let Some(zxid) = self.member.digests.mismatch(epoch).filter(|_| acts) else { return false };
        if self.healing().distrust.is_none() {
            self.healing().distrust = Some(Distrust::Diverged { zxid, leader, epoch });
            self.set_guard(Guard::Diverged(zxid, leader));
            self.disconnect_all_clients();
            self.member.ending = None;
            self.end_role_and_pause("this server's data differs from the leader's", self.member.settings.times.tick_ms);
        }
        true
    }
}
