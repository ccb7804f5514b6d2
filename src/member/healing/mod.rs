//! Self-healing: whether this member's data can be trusted, and whether a peer's history agrees with it.
//!
//! Zab assumes that a voter still has all that it acknowledged, and that equal zxids mean equal transactions.
//! [`standing`] checks the first assumption and decides who counts. [`compare`] checks the second with the peers'
//! lineages, and [`stock_leader`] as far as possible without one. Both protect what [`committed`] records. [`join`] takes
//! a learner through its sync. This file has their state, which the rest of the core cannot change.

mod committed;
mod compare;
mod join;
mod server_lists;
mod standing;
mod stock_leader;

pub use server_lists::binds;
pub use standing::shortfall;

use super::guard::Guard;
use super::lifecycle::REPORT_INTERVAL_MS;
use super::role::Role;
use super::{Job, Member, Output, SharedTree, Step};
use crate::consensus::membership::Membership;
use crate::consensus::membership::startup::is_from_reconfig;
use crate::consensus::zab::{ServerId, Shortfall};
use crate::disk::markers::{Markers, MemberState, Phase};
use crate::disk::{EpochFile, Epochs};
use crate::lineage::Lineage;
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use std::collections::BTreeSet;

/// How long a member may take to join before a guard that is part of ordinary procedures is logged as an error.
const JOIN_MS: i64 = 5_000;

/// What is wrong with the data. It is derived at each start and never saved, so it ends with its cause.
enum Finding {
    Damaged(String),
    /// The data is usable, but this member may have acknowledged more, for this reason.
    Incomplete(String),
}

/// The transactions that a standalone server has added to this member's data.
#[derive(Clone, Copy)]
struct StandaloneRun {
    after: Zxid,
    /// Clients have changed znodes, not only opened and closed sessions.
    has_writes: bool,
    /// Another voter has a later transaction.
    is_outranked: bool,
}

pub(super) struct Healing {
    state: MemberState,
    /// What the disk holds.
    saved: Option<MemberState>,
    finding: Option<Finding>,
    standalone: Option<StandaloneRun>,
    /// The current epoch that this member may claim.
    epoch: i64,
    /// The time of the operator's choice for which this member gives up its data.
    yields_to_ms: Option<i64>,
    commitment: committed::Commitment,
    peers: compare::Peers,
    refusal: stock_leader::Refusal,
    offer: join::Offer,
    /// The voters that cannot have acknowledged anything: those never seen, and those first seen without data since
    /// this member last began to serve.
    newcomers: BTreeSet<ServerId>,
    /// The voters that have sent a notification to this process.
    seen: BTreeSet<ServerId>,
    guard: Option<Guard>,
    /// When the guard was last logged.
    reported_ms: Option<i64>,
    /// How often a leader's data has replaced or completed this member's.
    pub repairs: u32,
}

impl Healing {
    /// `loss` says why the tree is empty.
    pub fn new(markers: Markers, loss: Option<String>, tree: &Tree, membership: &Membership<()>) -> Healing {
        let (last, recorded, Markers { state: saved, committed }) = (tree.zxid(), markers.lineage(), markers);
        let mut state = saved.clone().unwrap_or_else(|| MemberState::new(0));
        let is_chosen = matches!(state.phase, Phase::Chosen { .. });
        state.standalone_after.take_if(|after| last.0 <= *after && loss.is_none());
        if is_chosen || is_from_reconfig(membership.active()) {
            state.server_lists.clear();
        }
        let newcomers = server_lists::newcomers(&state, membership.active());
        state.never_seen = Vec::from_iter(newcomers.iter().copied());
        let standalone = state.standalone_writes_after(last).filter(|_| !mutant::is(Mutant::StandaloneRunIgnored));
        let described = recorded.up_to(standalone.unwrap_or(Zxid(i64::MAX))).merged(&tree.lineage());
        let finding = match loss {
            Some(why) => Some(Finding::Damaged(why)),
            None if is_chosen => None,
            None => standing::shortfall(&state, membership.me(), last, described.is_some()).map(Finding::Incomplete),
        };
        let commitment = committed::Commitment::new(committed, tree, described.is_some(), standalone);
        state.lineage = described.unwrap_or_else(|| tree.lineage().chosen_at(recorded.chosen_ms()));
        if let Some(after) = standalone {
            state.lineage = state.lineage.with_standalone_run(after, tree.digest());
        }
        let idle_until = Zxid(state.standalone_idle_until);
        let run =
            |after| StandaloneRun { after, has_writes: tree.last_write() > idle_until.max(after), is_outranked: false };
        Healing {
            state,
            saved,
            finding,
            standalone: standalone.filter(|_| !is_chosen).map(run),
            epoch: 0,
            yields_to_ms: None,
            commitment,
            peers: Default::default(),
            refusal: Default::default(),
            offer: Default::default(),
            newcomers,
            seen: BTreeSet::new(),
            guard: None,
            reported_ms: None,
            repairs: 0,
        }
    }

    /// Whether clients may read the tree without a leader.
    pub fn trusts_data(&self) -> bool {
        self.data_guard().is_none()
    }

    fn is_damaged(&self) -> bool {
        matches!(self.finding, Some(Finding::Damaged(_)))
    }

    /// The lineage of the tree. A damaged member has only its record.
    fn lineage(&self, tree: &Tree) -> Lineage {
        let (recorded, observed) = (&self.state.lineage, tree.lineage());
        match recorded.merged(&observed) {
            _ if self.is_damaged() => recorded.clone(),
            Some(merged) => merged.ending_at(observed.end()),
            None => observed.chosen_at(recorded.chosen_ms()),
        }
    }

    fn data_guard(&self) -> Option<Guard> {
        match &self.finding {
            _ if self.yields_to_ms.is_some() => Some(Guard::Yielding),
            Some(Finding::Damaged(why)) => Some(Guard::Damaged(why.clone())),
            Some(Finding::Incomplete(why)) => Some(Guard::Incomplete(why.clone())),
            None => self.standalone.map(|run| Guard::Standalone(run.after)),
        }
    }

    /// The record to save, if it has changed. While there is a finding, the lineage on disk stays, so that the next
    /// start compares it with the files again.
    fn take_unsaved(&mut self) -> Option<MemberState> {
        let mut state = self.state.clone();
        if let Some(saved) = &self.saved {
            if self.finding.is_some() && state.phase == Phase::Settled || state.lineage.only_extends(&saved.lineage) {
                state.lineage = saved.lineage.clone();
            }
            if state == *saved {
                return None;
            }
        }
        Some(self.saved.insert(state).clone())
    }
}

impl Member {
    /// Why self-healing keeps this member from serving.
    pub fn guard(&self) -> Option<&Guard> {
        self.quorum.as_ref()?.healing.guard.as_ref()
    }

    /// What must be written again if the files are lost. The epochs are lower bounds. `None` on a standalone server.
    pub fn persistent_state(&self) -> Option<(Epochs, Markers)> {
        let healing = &self.quorum.as_ref()?.healing;
        let state = self.settings.self_healing.then(|| healing.saved.as_ref().unwrap_or(&healing.state).clone());
        let epochs = Epochs { accepted: *healing.state.accepted.end(), current: healing.epoch.max(0) };
        Some((epochs, Markers { state, committed: healing.commitment.known().clone() }))
    }
}

impl<S: SharedTree> Step<'_, S> {
    fn healing(&mut self) -> &mut Healing {
        &mut self.member.quorum().healing
    }

    fn own_lineage(&mut self) -> Lineage {
        let healing = &self.member.quorum().healing;
        self.shared.read(|tree| healing.lineage(tree))
    }

    /// Logs a new guard at once, and a lasting one now and then.
    pub(super) fn set_guard(&mut self, guard: Guard) {
        let (now_ms, healing) = (self.now.ms(), self.healing());
        let is_new = healing.guard.as_ref().is_none_or(|old| old.label() != guard.label());
        if is_new && guard.is_ordinary() {
            healing.reported_ms = Some(now_ms - REPORT_INTERVAL_MS + JOIN_MS);
        } else if is_new || healing.reported_ms.is_none_or(|at_ms| now_ms - at_ms >= REPORT_INTERVAL_MS) {
            healing.reported_ms = Some(now_ms);
            tracing::error!("not serving: {}", guard.describe(&self.member.settings.config_file));
        }
        self.healing().guard = Some(guard);
    }

    /// Runs with the periodic checks.
    pub(super) fn check_guard(&mut self) {
        let shortfall = self.member.role.leading().and_then(|leading| leading.leader.guarded(self.now.ms()));
        let lacks_database = self.member.settings.self_healing
            && matches!(&self.member.role, Role::Looking(leaderless, _) if leaderless.history.last() < Zxid::ZERO);
        let (now_ms, quorum) = (self.now.ms(), self.member.quorum());
        let healing = &quorum.healing;
        let guard = match shortfall {
            Some(Shortfall::Empty(ids)) => Some(Guard::EmptyVoters(ids)),
            Some(Shortfall::Earlier(ids)) => Some(Guard::EarlierVoters(ids)),
            None => (healing.peers.lasting_conflict(now_ms).or_else(|| healing.guard.clone()))
                .or_else(|| healing.data_guard())
                .or_else(|| quorum.divergence.guard())
                .or(lacks_database.then_some(Guard::NoDatabase)),
        };
        guard.into_iter().for_each(|guard| self.set_guard(guard));
    }

    fn save_member_state(&mut self) {
        if self.member.settings.self_healing
            && let Some(state) = self.healing().take_unsaved()
        {
            self.emit(Output::Job(Job::SaveMemberState(state)));
        }
    }

    /// Writes an epoch file. Zab writes `currentEpoch` only once this member has all of its leader's history.
    pub(super) fn write_epoch(&mut self, file: EpochFile, epoch: i64) {
        let (lineage, me) = (self.own_lineage(), self.member.quorum().me);
        let state = &mut self.healing().state;
        if file == EpochFile::Current {
            self.protect_standalone_writes();
            self.lower_committed_if_due();
        } else if epoch != *state.accepted.end() {
            (state.accepted, state.lineage) = (epoch.min(*state.accepted.end())..=epoch, lineage);
            self.save_member_state();
        }
        self.emit(Output::Job(Job::WriteEpoch(file, epoch)));
        if file == EpochFile::Current {
            let leads = self.member.role.leading().is_some();
            let healing = self.healing();
            if let Some(Finding::Incomplete(why)) = healing.finding.take() {
                tracing::warn!(why, "this member's data was incomplete; it now has the newest history of the voters");
                healing.repairs += u32::from(!leads);
            }
            (healing.epoch, healing.standalone, healing.yields_to_ms) = (epoch, None, None);
            let state = &mut healing.state;
            (state.current, state.server_id) = (Some(epoch), Some(me));
            (state.acknowledged, state.standalone_after) = (0, None);
            if !leads || !matches!(state.phase, Phase::Chosen { .. }) {
                state.phase = Phase::Settled;
            }
            self.save_member_state();
        }
    }

    /// The epochs were read before an election. Lowers the current one to what the data up to `last` supports.
    pub(super) fn epochs_read(&mut self, epochs: &mut Epochs, last: Zxid) {
        let (is_on, quorum) = (self.member.settings.self_healing, self.member.quorum());
        let healing = &mut quorum.healing;
        healing.epoch = epochs.current;
        if is_on && last <= Zxid::ZERO && is_from_reconfig(quorum.membership.last_seen()) {
            healing.note_ensemble_exists();
        }
        healing.epoch = healing.claimable_epoch(last);
        epochs.current = healing.epoch;
        if *healing.state.accepted.end() != epochs.accepted {
            healing.state.accepted = epochs.accepted..=epochs.accepted;
        }
        self.save_member_state();
        self.check_guard();
    }

    /// This member begins to serve.
    pub(super) fn healed(&mut self) {
        self.keep_only_leaders_list();
        let quorum = self.member.quorum();
        quorum.divergence.clear();
        let healing = &mut quorum.healing;
        healing.commitment.set_lost_elsewhere(false);
        (healing.peers, healing.refusal, healing.offer) = Default::default();
        (healing.state.phase, healing.guard) = (Phase::Settled, None);
        healing.newcomers = BTreeSet::from_iter(healing.state.never_seen.iter().copied());
        self.save_member_state();
    }

    /// The log may now hold a digest that does not fit this member's tree after `zxid`. With a `leader`, the dispute
    /// continues after a restart even if it does not.
    pub(super) fn record_dispute(&mut self, zxid: Zxid, leader: Option<ServerId>) {
        self.healing().state.disputed = Some((zxid.0, leader.unwrap_or(MemberState::NO_LEADER)));
        self.save_member_state();
    }

    /// The record no longer names a leader. It keeps the zxid, because the log may hold an earlier leader's wrong digest.
    pub(super) fn withdraw_dispute(&mut self) {
        if let Some((zxid, _)) = self.healing().state.disputed {
            self.record_dispute(Zxid(zxid), None);
        }
    }

    /// The files were found damaged when they were loaded again.
    pub(super) fn data_lost(&mut self, why: String) {
        self.healing().finding = Some(Finding::Damaged(why.clone()));
        // A foreign leader's DIFF causes such damage, and its snapshot is no remedy.
        if !matches!(self.healing().guard, Some(Guard::ForeignHistory { .. })) {
            self.set_guard(Guard::Damaged(why));
        }
        self.give_up_hold(CloseReason::DataInDoubt, "this server's files are damaged");
        self.end_role("this server's files are damaged");
    }
}
