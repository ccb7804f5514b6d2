//! The arbiter decides whose data counts. It gets facts and the summaries of peers, and returns decisions and the
//! changes to make on disk. Must not depend on `member`, which drives it, as the exhaustive check does.
//!
//! Zab assumes that a voter still has all that it acknowledged, and that equal zxids mean equal transactions.
//! [`standing`] checks the first assumption, and decides who counts. [`stance`] is the decision table for histories that
//! differ, and [`peers`] applies it. [`stock_leader`] does what is possible without a peer's lineage, and [`dispute`]
//! handles equal histories with different trees. [`join`] takes a learner through its sync.

mod commitment;
mod data;
mod dispute;
mod guard;
mod join;
mod peers;
mod server_lists;
mod stance;
mod standing;
mod stock_leader;

pub(crate) use data::Data;
pub(crate) use dispute::{Disputes, Mismatch, Reaction, VoterTree};
pub(crate) use guard::{Guard, SPLIT_ADVICE, recovery_advice};
#[cfg(any(test, feature = "simulation"))]
pub(crate) use join::Answer;
pub(crate) use join::{Offer, Refusal};
pub(crate) use peers::Screening;
pub(crate) use server_lists::binds;
pub(crate) use standing::shortfall;

use crate::config::Ensemble;
use crate::consensus::membership::startup::is_from_reconfig;
use crate::consensus::summary::Standing;
use crate::consensus::zab::{ServerId, Shortfall, Times};
use crate::disk::markers::{Committed, Markers, MemberState, Phase};
use crate::disk::{EpochFile, Epochs};
use crate::lineage::Lineage;
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;
use stance::{Stance, Winner};
use std::collections::{BTreeMap, BTreeSet};

/// How long a member may take to join before a guard that is part of ordinary procedures is logged as an error.
pub(crate) const JOIN_MS: i64 = 5_000;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    pub me: ServerId,
    /// `selfHealing.enabled`.
    pub is_enabled: bool,
    pub force_sync: bool,
    pub has_oracle: bool,
    pub times: Times,
    /// The first pause after a leader is refused.
    pub pause_min_ms: i64,
    /// A voter that has been silent for this long counts as stopped.
    pub silence_max_ms: i64,
}

/// The member's situation at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Facts<'a> {
    pub now_ms: i64,
    pub wall_ms: i64,
    pub data: &'a dyn Data,
    /// The end of the log.
    pub last: Zxid,
    /// The start of the epoch in which the member serves.
    pub serving: Option<Zxid>,
    /// The server list allows this member to lead.
    pub is_electable: bool,
    /// The tree is a fuzzy snapshot without the transactions that complete it.
    pub is_partial: bool,
}

/// A change on disk. Each must be durable before the next one begins, except for `SaveCommitted`.
#[derive(Debug, Clone)]
pub(crate) enum Change {
    SaveState(MemberState),
    SaveCommitted(Committed),
    LowerCommitted(Committed),
    /// The record, if it has changed, is written beside the epoch file. A crash may leave either one without the other.
    WriteEpoch(EpochFile, i64, Option<MemberState>),
    SetDataAside {
        reason: String,
        is_only_copy: bool,
        prefix_of: Option<Zxid>,
    },
}

/// What is wrong with the data. It is derived at each start and never saved, so it ends with its cause.
#[derive(Clone)]
enum Finding {
    Damaged(String),
    /// The data is usable, but this member may have acknowledged more, for this reason.
    Incomplete(String),
}

/// The transactions that a standalone server has added to this member's data.
#[derive(Clone, Copy)]
struct StandaloneRun {
    after: Zxid,
    /// Clients have changed znodes that are not ephemeral.
    has_writes: bool,
    /// A voter without the extension has a later transaction.
    is_outranked: bool,
}

#[derive(Clone)]
pub(crate) struct Arbiter {
    settings: Settings,
    state: MemberState,
    /// What the disk holds.
    saved: Option<MemberState>,
    changes: Vec<Change>,

    finding: Option<Finding>,
    standalone: Option<StandaloneRun>,
    /// A run is part of the chosen data, unless the choice is cancelled.
    chosen_run: Option<StandaloneRun>,
    /// This member last served as the only voter.
    was_sole_voter: bool,
    /// The current epoch that this member may claim.
    epoch: i64,
    commitment: commitment::Commitment,
    pub disputes: Disputes,

    /// What the other voters have said since this member last began to serve, and what follows from it.
    peers: BTreeMap<ServerId, peers::Peer>,
    position: peers::Position,
    stock: stock_leader::StockPeers,
    sync: join::Sync,
    /// The voters that cannot have acknowledged anything: those never seen, and those first seen without data since
    /// this member last began to serve.
    newcomers: BTreeSet<ServerId>,
    /// The voters that have sent a notification to this process.
    seen: BTreeSet<ServerId>,

    guard: Option<Guard>,
    /// A quorum has served another history since this member last served.
    is_passed_over: bool,
    repairs: u32,
}

impl Arbiter {
    /// `loss` says why the tree is empty.
    pub(crate) fn new(
        settings: Settings,
        markers: Markers,
        loss: Option<String>,
        data: &dyn Data,
        list: &Ensemble,
    ) -> Self {
        let last = data.zxid();
        let recorded = markers.lineage();
        let mut state = markers.state.clone().unwrap_or_else(|| MemberState::new(0));
        let is_chosen = matches!(state.phase, Phase::Chosen { .. });

        if loss.is_none() && state.standalone_writes_after(last).is_none() {
            state.forget_standalone_runs();
        }
        if is_chosen || is_from_reconfig(list) {
            state.server_lists.clear();
        }
        let lists = Vec::from_iter(server_lists::recorded(&state));
        let newcomers = server_lists::newcomers(&state, &lists, list);
        state.never_seen = Vec::from_iter(newcomers.iter().copied());

        let standalone = state.standalone_writes_after(last).filter(|_| !mutant::is(Mutant::StandaloneRunIgnored));
        let before_run = recorded.up_to(standalone.unwrap_or(Zxid(i64::MAX)));
        let described = before_run.merged(&data.lineage());
        let disputes = Disputes::new(state.disputed.filter(|_| loss.is_none()));
        let served = markers.service(data.last_transaction());
        let commitment = commitment::Commitment::new(
            Committed { served, ..markers.committed },
            data,
            described.is_some(),
            standalone,
        );
        let finding = match loss {
            Some(why) => Some(Finding::Damaged(why)),
            None if is_chosen => None,
            None => shortfall(&state, settings.me, last, described.is_some()).map(Finding::Incomplete),
        };

        state.lineage = described.unwrap_or_else(|| data.lineage());
        if let Some(after) = standalone {
            // Only the record identifies the last transaction before the run. Another member's run may end at that zxid.
            let with_runs = state.lineage.with_standalone_runs(after, &state.standalone_runs, data.digest());
            state.lineage = with_runs.merged(&before_run).unwrap_or(with_runs);
        }
        let run = |after| StandaloneRun { after, has_writes: data.last_write().zxid > after, is_outranked: false };

        Arbiter {
            settings,
            state,
            saved: markers.state,
            changes: Vec::new(),
            finding,
            standalone: standalone.filter(|_| !is_chosen).map(run),
            chosen_run: standalone.filter(|_| is_chosen).map(run),
            was_sole_voter: matches!(&lists[..], [list] if list.voters().all(|voter| voter.id == settings.me)),
            epoch: 0,
            commitment,
            disputes,
            peers: BTreeMap::new(),
            position: Default::default(),
            stock: Default::default(),
            sync: Default::default(),
            newcomers,
            seen: BTreeSet::new(),
            guard: None,
            is_passed_over: false,
            repairs: 0,
        }
    }

    /// The driver must make these changes before it acts on a decision.
    pub(crate) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// How often a leader's data has replaced or completed this member's.
    pub(crate) fn repairs(&self) -> u32 {
        self.repairs
    }

    /// What must be written again if the files are lost. The epochs are lower bounds.
    pub(crate) fn persistent_state(&self) -> (Epochs, Markers) {
        let state = self.settings.is_enabled.then(|| self.saved.as_ref().unwrap_or(&self.state).clone());
        let epochs = Epochs { accepted: *self.state.accepted.end(), current: self.epoch.max(0) };

        (epochs, Markers { state, committed: self.commitment.record() })
    }

    fn is_damaged(&self) -> bool {
        matches!(self.finding, Some(Finding::Damaged(_)))
    }

    fn gives_way(&self) -> bool {
        matches!(self.position.stance, Stance::GivesWay(_))
    }

    /// The lineage of the tree. A damaged member has only its record.
    fn lineage(&self, data: &dyn Data) -> Lineage {
        let recorded = &self.state.lineage;
        let observed = data.lineage();

        match recorded.merged(&observed) {
            _ if self.is_damaged() => recorded.clone(),
            Some(merged) => merged.ending_at(observed.end()),
            None => observed.in_generation(recorded.generation()),
        }
    }

    /// Saves the record if it has changed.
    fn save(&mut self) {
        let changed = self.take_changed_state();
        self.changes.extend(changed.map(Change::SaveState));
    }

    /// The record that the caller must save. While there is a finding, the lineage on disk stays, so that the next start
    /// compares it with the files again.
    fn take_changed_state(&mut self) -> Option<MemberState> {
        let mut state = self.state.clone();
        let has_open_finding = self.finding.is_some() && state.phase == Phase::Settled;
        if let Some(saved) = &self.saved
            && (has_open_finding || state.lineage.only_extends(&saved.lineage))
        {
            state.lineage = saved.lineage.clone();
        }

        let has_changed = self.settings.is_enabled && self.saved.as_ref() != Some(&state);
        has_changed.then(|| self.saved.insert(state).clone())
    }

    /// Why this member does not serve. A sync that is under way needs no operator, unless the member refuses that leader.
    pub(crate) fn guard(&self) -> Option<&Guard> {
        self.guard.as_ref().filter(|guard| !self.sync.is_under_way || matches!(guard, Guard::ForeignHistory { .. }))
    }

    /// Whether clients may read the tree without a leader.
    pub(crate) fn may_be_read(&self) -> bool {
        !self.is_passed_over
            && self.data_guard().is_none()
            && self.disputes.guard().is_none()
            && !self.guard.as_ref().is_some_and(Guard::rejects_peers)
    }

    fn data_guard(&self) -> Option<Guard> {
        match (self.position.stance, &self.finding) {
            (Stance::GivesWay(winner), _) => {
                Some(Guard::Yielding { is_chosen: matches!(winner, Winner::Generation(_)) })
            }
            (Stance::Waits(rival), _) => Some(Guard::TwoHistories(rival)),
            (_, Some(Finding::Damaged(why))) => Some(Guard::Damaged(why.clone())),
            _ => self.incompleteness().map(Guard::Incomplete).or(self.standalone.map(|it| Guard::Standalone(it.after))),
        }
    }

    /// Runs with the periodic checks. `shortfall` is what this member waits for as a leader.
    pub(crate) fn update_guard(&mut self, shortfall: Option<Shortfall>, lacks_database: bool, now_ms: i64) {
        self.guard = match shortfall {
            Some(Shortfall::Empty(ids)) => Some(Guard::EmptyVoters(ids)),
            Some(Shortfall::Earlier(ids)) => Some(Guard::EarlierVoters(ids)),
            None => (self.lasting_conflict(now_ms).or_else(|| self.guard.take()))
                .or_else(|| self.data_guard())
                .or_else(|| self.disputes.guard())
                .or((lacks_database && self.settings.is_enabled).then_some(Guard::NoDatabase)),
        };
    }

    /// The epochs were read before an election. Lowers the current one to what the data supports.
    pub(crate) fn epochs_read(&mut self, facts: &Facts<'_>, epochs: &mut Epochs, last_seen: &Ensemble) {
        self.sync.is_under_way = false;
        self.epoch = epochs.current;
        if self.settings.is_enabled && facts.last <= Zxid::ZERO && is_from_reconfig(last_seen) {
            self.note_ensemble_exists();
        }
        self.epoch = self.epoch_for(self.standing_of_files(), facts.last);
        epochs.current = self.epoch;

        if *self.state.accepted.end() != epochs.accepted {
            self.state.accepted = epochs.accepted..=epochs.accepted;
        }
        self.save();
        self.date_last_service(facts);
        self.review(facts);
        self.update_guard(None, false, facts.now_ms);
    }

    pub(crate) fn accept_epoch(&mut self, facts: &Facts<'_>, epoch: i64) {
        let before = *self.state.accepted.end();
        let mut state = None;
        if epoch != before {
            self.state.accepted = epoch.min(before)..=epoch;
            self.state.lineage = self.lineage(facts.data);
            state = self.take_changed_state();
        }
        self.changes.push(Change::WriteEpoch(EpochFile::Accepted, epoch, state));
    }

    /// Whether entering an epoch as its leader changes nothing but the epoch. Only then may the learners take this member's
    /// history first: they would otherwise adopt a repair or a choice that a crash could still undo here.
    pub(crate) fn leads_unchanged(&self) -> bool {
        self.standing_of_files() == Standing::Intact
            && self.state.phase == Phase::Settled
            && self.position == peers::Position::default()
            && self.standalone.is_none()
            && !self.commitment.must_be_lowered()
    }

    /// While the tree has this session, a new leader must end all sessions (R7).
    pub(crate) fn last_old_session(&self) -> Option<SessionId> {
        self.state.last_old_session
    }

    /// A leader decides this, and its learners copy it, so that any of them can finish the work. It is saved with the
    /// current epoch.
    pub(crate) fn set_last_old_session(&mut self, session: Option<SessionId>) {
        self.state.last_old_session = session;
    }

    /// Zab writes `currentEpoch` only once this member has all of its leader's history.
    pub(crate) fn enter_epoch(&mut self, facts: &Facts<'_>, epoch: i64, leads: bool) {
        if leads {
            assert!(!self.is_damaged(), "a damaged member leads epoch {epoch}");
            assert!(!self.abstains(), "a member that gives way or waits leads epoch {epoch}");
        }

        self.protect_standalone_writes(facts);
        self.lower_committed_if_due();
        self.date_snapshot(facts, leads);

        if let Some(why) = self.incompleteness() {
            tracing::warn!(why, "this member's data was incomplete; it now has the newest history of the voters");
            self.repairs += u32::from(!leads);
        }
        if let Stance::Backs(generation) = self.position.stance {
            self.state.set_generation(generation, self.time_of_choice(generation));
            self.state.phase = Phase::Chosen { rolls_back: false };
            self.state.server_lists.clear();
        }
        if !leads || self.choice().is_none() {
            self.state.phase = Phase::Settled;
        }

        self.epoch = epoch;
        self.finding = None;
        self.standalone = None;
        self.chosen_run = None;
        self.position = Default::default();

        self.state.current = Some(epoch);
        self.state.server_id = Some(self.settings.me);
        self.state.acknowledged = 0;
        self.state.forget_standalone_runs();

        let state = self.take_changed_state();
        self.changes.push(Change::WriteEpoch(EpochFile::Current, epoch, state));
    }

    /// This member begins to serve. A leader passes its server list.
    pub(crate) fn begin_serving(&mut self, own_list: Option<&Ensemble>) {
        assert!(self.finding.is_none(), "a member serves damaged or incomplete data");
        assert!(self.standalone.is_none(), "a member serves standalone transactions that no epoch has adopted");

        let leaders_list = std::mem::take(&mut self.sync).leaders_list;
        self.state.server_lists.clear();
        self.state.replaced_lists.clear();
        own_list.or(leaders_list.as_ref()).into_iter().for_each(|list| self.add_list(list));
        self.state.phase = Phase::Settled;
        self.state.is_salvaged = false;
        self.save();

        self.was_sole_voter = false;
        self.is_passed_over = false;
        self.commitment.begin_serving();
        self.disputes = Disputes::default();
        self.peers.clear();
        self.position = Default::default();
        self.stock = Default::default();
        self.newcomers = BTreeSet::from_iter(self.state.never_seen.iter().copied());
        self.guard = None;
    }

    /// The files were found damaged when they were loaded again.
    pub(crate) fn data_lost(&mut self, why: String) {
        self.finding = Some(Finding::Damaged(why.clone()));

        // A foreign leader's DIFF causes such damage, and its snapshot is no remedy.
        if !matches!(self.guard, Some(Guard::ForeignHistory { .. })) {
            self.guard = Some(Guard::Damaged(why));
        }
    }

    /// A new member must not found the ensemble again.
    fn note_ensemble_exists(&mut self) {
        if self.standing_of_files() == Standing::New {
            self.state.phase = Phase::Rejoining;
        }
    }
}
