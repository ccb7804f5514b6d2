//! What a member records about itself and its ensemble. `arbiter` interprets these types, and [`super::markers`] stores
//! them. Must not depend on either.

use crate::lineage::{Entry, Lineage, Run};
use crate::wire::proto::Zxid;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The state record. A change is durable before the member acts on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberState {
    /// The id of the member that last synchronized these files with a leader. A member with another id knows from it
    /// that the directory was copied.
    pub server_id: Option<i64>,
    /// The values of `acceptedEpoch` before and after its next update. A value above this range in the `acceptedEpoch`
    /// file shows that Apache ZooKeeper has used the directory since; the record and `committedZxid` are then out of
    /// date.
    pub accepted: RangeInclusive<i64>,
    /// The value of `currentEpoch`. It is recorded together with that file: after the leader's history is durable, and
    /// before the ACK of NEWLEADER.
    pub current: Option<i64>,
    pub phase: Phase,
    /// The lineage of the data (its epochs, each with an identifying hash) when the record was saved. It may lag behind
    /// the log, or be ahead of it during a sync.
    pub lineage: Lineage,
    /// When the operator gave the command that began the lineage's generation, on this host's wall clock.
    pub chosen_ms: Option<i64>,
    /// `recover` has saved a tree with partly applied transactions, and the member has not served since. No DIFF leads
    /// from this tree to another member's, or the other way.
    pub is_salvaged: bool,
    /// The member once had the transactions up to this zxid. While its data ends earlier, it counts as a member that
    /// has lost transactions.
    pub acknowledged: i64,
    /// The last transaction before a standalone server was started on the directory; -1 if it found no database.
    pub standalone_after: Option<i64>,
    /// Up to this zxid, the standalone server's clients have changed no znode. Only releases 1.0.0 and 1.1.0
    /// advance it, in place of [`super::markers::SnapshotNote`].
    pub standalone_idle_until: i64,
    /// The first recorded start of a standalone server since `standalone_after`. Release 1.1.0 records later starts too,
    /// and Java and release 1.0.0 record none.
    pub standalone_runs: Vec<Run>,
    /// The zxid after which this member's tree differed from its leader's, and the id of that leader, or -1 if it is
    /// unknown or no longer disputed. That leader's tree may have been the wrong one. So if recovery finds the mismatch
    /// again, it does not report damage, and a quorum decides which tree is right.
    pub disputed: Option<(i64, i64)>,
    /// When the member last entered an epoch with a tree that has no time, such as a leader's snapshot, and that tree's
    /// last transaction. Releases up to 1.4.0 ignore it, and drop it when they write the record.
    pub snapshot_service: Option<Service>,
    /// The server lists with which a leader may still be serving. A new leader needs a quorum of each.
    pub server_lists: Vec<String>,
    /// The server lists that `resetMembership` has replaced, until the member serves. Releases up to 2.0.0 ignore this
    /// field and the next, and drop them when they write the record.
    pub replaced_lists: Vec<String>,
    /// The highest session id when a command discarded history. Sessions are then closed in the order of their ids, and
    /// before any new one opens. So the work is unfinished exactly as long as the tree has this session.
    pub last_old_session: Option<i64>,
    /// The voters with which this member has had no contact since they were first listed.
    pub never_seen: Vec<i64>,
}

/// The member's progress in joining or recovery, which its snapshots and logs do not show.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// No join or recovery is in progress: the snapshots, logs and epoch files determine the member's state.
    Settled,
    /// The member had no data, has not finished its first sync, and has seen no sign that the ensemble exists.
    Founding,
    /// The ensemble exists, and the member may lack transactions that it has acknowledged until it has synchronized
    /// with a leader.
    Rejoining,
    /// The files are being replaced for this reason, and must not be loaded.
    Replacing(String),
    /// The operator has chosen this data for the ensemble, and the member has not served since.
    Chosen {
        /// Members that have this data and later transactions must discard those transactions, as after a restore.
        rolls_back: bool,
    },
}

impl MemberState {
    /// In [`Self::disputed`], in place of a server id.
    pub(crate) const NO_LEADER: i64 = -1;

    /// The initial state of a member with this accepted epoch.
    pub(crate) fn new(accepted: i64) -> Self {
        MemberState {
            server_id: None,
            accepted: accepted..=accepted,
            current: None,
            phase: Phase::Settled,
            lineage: Lineage::default(),
            chosen_ms: None,
            is_salvaged: false,
            acknowledged: 0,
            standalone_after: None,
            standalone_idle_until: 0,
            standalone_runs: Vec::new(),
            disputed: None,
            snapshot_service: None,
            server_lists: Vec::new(),
            replaced_lists: Vec::new(),
            last_old_session: None,
            never_seen: Vec::new(),
        }
    }

    /// The state of a member whose data the operator has chosen at `wall_ms`.
    pub(crate) fn chosen(accepted: i64, wall_ms: i64, rolls_back: bool) -> Self {
        let mut state = MemberState { phase: Phase::Chosen { rolls_back }, ..MemberState::new(accepted) };
        state.set_generation(wall_ms, wall_ms);
        state
    }

    pub(crate) fn set_generation(&mut self, generation: i64, chosen_ms: i64) {
        self.lineage = std::mem::take(&mut self.lineage).in_generation(generation);
        self.chosen_ms = (generation > 0).then_some(chosen_ms);
    }

    /// In a record of release 1.0.0, the generation is that time.
    pub(crate) fn time_of_choice(&self) -> i64 {
        self.chosen_ms.unwrap_or(self.lineage.generation())
    }

    /// A choice ends when its own server serves, standalone too.
    pub(crate) fn end_choice_for_standalone(&mut self) {
        if matches!(self.phase, Phase::Chosen { .. }) {
            // The command has erased what the member knew about lost transactions.
            self.phase = if *self.accepted.end() > 0 { Phase::Rejoining } else { Phase::Settled };
            self.set_generation(0, 0);
        }
    }

    /// A standalone server starts on a member's data, which ends at `last`. No other start may have this `id`.
    pub(crate) fn begin_standalone_run(&mut self, id: u32, last: Zxid, is_new_database: bool) {
        if self.standalone_after.is_none() {
            self.standalone_idle_until = last.0;
        }

        // A new database counts as a write. Otherwise the member would vote with its old epoch and an empty tree.
        self.standalone_after = Some(if is_new_database { -1 } else { self.standalone_after.unwrap_or(last.0) });

        let after = last.0.max(0);
        self.standalone_runs.retain(|run| run.after < after);
        if self.standalone_runs.is_empty() {
            self.standalone_runs.push(Run { after, id });
        }
    }

    /// The data has no standalone transactions any more, or they have become part of the ensemble's history.
    pub(crate) fn forget_standalone_runs(&mut self) {
        self.standalone_after = None;
        self.standalone_runs.clear();
    }

    /// The last zxid from the ensemble, if a standalone server has written since. `last` is the last zxid on disk.
    pub(crate) fn standalone_writes_after(&self, last: Zxid) -> Option<Zxid> {
        self.standalone_after.filter(|after| *after < last.0).map(|after| Zxid(after.max(0)))
    }
}

/// A transaction that is known to be committed, and what identifies the history up to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Committed {
    pub zxid: i64,
    /// How many top-level znodes had ever been created. A Java leader sends no lineage, so this count and `nodes` are
    /// used to check that its data has the same history.
    pub creations: i32,
    /// The czxid and the ctime of up to [`Committed::NODES_MAX`] top-level znodes.
    pub nodes: Vec<(i64, i64)>,
    /// Whether `nodes` lists all top-level znodes, and a client has ever changed the tree.
    pub is_complete: bool,
    /// A leader of a later epoch lacked this transaction. The leaders that continue that leader's history lack the
    /// transaction too, although their zxids are higher.
    pub is_lost_elsewhere: bool,
    /// The entry of the lineage that ends with this transaction.
    #[serde(default)]
    pub entry: Option<Entry>,
    /// The id of each voter, and the last committed transaction that it is known to have acknowledged.
    #[serde(default)]
    pub progress: Vec<(i64, i64)>,
    /// The last transaction after which a quorum is known to have had this member's tree.
    #[serde(default)]
    pub confirmed: i64,
    #[serde(default)]
    pub served: Service,
}

/// When a member last served, on its own wall clock. The bounds differ if it does not know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[i64; 3]", into = "[i64; 3]")]
pub struct Service {
    pub earliest_ms: i64,
    pub latest_ms: i64,
    /// The end of its log at that time.
    pub zxid: i64,
}

impl Service {
    pub fn at(wall_ms: i64, last: Zxid) -> Self {
        Service { earliest_ms: wall_ms, latest_ms: wall_ms, zxid: last.0 }
    }
}

/// The second number is the width of the interval, because space in `committedZxid` is short.
impl From<[i64; 3]> for Service {
    fn from([latest_ms, doubt_ms, zxid]: [i64; 3]) -> Self {
        Service { earliest_ms: latest_ms.saturating_sub(doubt_ms), latest_ms, zxid }
    }
}

impl From<Service> for [i64; 3] {
    fn from(service: Service) -> Self {
        [service.latest_ms, service.latest_ms.saturating_sub(service.earliest_ms), service.zxid]
    }
}

impl Committed {
    pub(crate) const NODES_MAX: usize = 9;
}

/// All that a member has recorded.
#[derive(Debug, Clone, Default)]
pub(crate) struct Markers {
    pub state: Option<MemberState>,
    pub committed: Committed,
}

impl Markers {
    /// The record after the operator has chosen data with this lineage at `wall_ms`. It `is_own` unless it replaces the
    /// data that this record describes.
    pub(crate) fn after_choice(
        &self,
        chosen: &Lineage,
        is_own: bool,
        accepted: i64,
        wall_ms: i64,
    ) -> (MemberState, Option<&Committed>) {
        let old = self.state.clone().unwrap_or_else(|| MemberState::new(0));
        let after = old.standalone_writes_after(chosen.end());
        let continued = self.lineage().up_to(after.unwrap_or(chosen.end())).merged(chosen);
        let continued = continued.filter(|_| is_own && after != Some(Zxid::ZERO));

        // A leader that knows nothing of the choice must not make this member give up its writes.
        let committed =
            Some(&self.committed).filter(|it| continued.is_some() && (1..=chosen.end().0).contains(&it.zxid));
        // A longer history must not win if this one was restored, or if this member has refused it without a lineage.
        let rolls_back = !is_own || old.phase == Phase::Chosen { rolls_back: true } || self.committed.is_lost_elsewhere;

        let mut state = MemberState::chosen(accepted, wall_ms, rolls_back);
        state.is_salvaged = is_own && old.is_salvaged;
        if let Some(after) = after.filter(|_| continued.is_some()) {
            (state.standalone_after, state.standalone_runs) = (Some(after.0), old.standalone_runs);
        }
        state.lineage = continued.unwrap_or_else(|| chosen.clone());
        state.set_generation(wall_ms.max(old.lineage.generation().saturating_add(1)), wall_ms);
        (state, committed)
    }

    /// When the member, whose data ends at `last`, has last served. `committedZxid` may have lost its latest content.
    pub(crate) fn service(&self, last: Zxid) -> Service {
        let recorded = self.committed.served;
        let synced = self.state.as_ref().and_then(|state| state.snapshot_service);

        match synced.filter(|it| it.zxid == last.0 && it.zxid > recorded.zxid) {
            Some(synced) => Service { latest_ms: synced.latest_ms.max(recorded.latest_ms), ..synced },
            None => recorded,
        }
    }

    /// The recorded lineage, up to the last committed transaction.
    pub(crate) fn lineage(&self) -> Lineage {
        let saved = self.state.as_ref().map(|state| state.lineage.clone()).unwrap_or_default();
        Lineage::new(Vec::from_iter(self.committed.entry)).and_then(|last| saved.merged(&last)).unwrap_or(saved)
    }

    /// The value for [`MemberState::disputed`], if a leader's wrong digest may explain a mismatch in the log at `zxid`.
    /// That is the case if a dispute is recorded for the same or a later epoch. It is also the case if the transaction
    /// came from the member's last leader, and the member stopped before it had checked the digest.
    pub(crate) fn dispute_at(&self, zxid: Zxid) -> Option<(i64, i64)> {
        let state = self.state.as_ref()?;
        let is_uncompared =
            *state.accepted.end() == i64::from(zxid.epoch()) && (1..zxid.0).contains(&self.committed.zxid);
        state
            .disputed
            .filter(|(at, _)| Zxid(*at).epoch() >= zxid.epoch())
            .or(is_uncompared.then_some((zxid.0, MemberState::NO_LEADER)))
    }

    /// The recorded dispute, unless the member has since agreed with a later leader. The log need not show it: no digest
    /// covers ACLs, and none is compared in the fuzzy range of a snapshot.
    pub(crate) fn open_dispute(&self, last: Zxid) -> Option<(i64, i64)> {
        let state = self.state.as_ref()?;
        let epoch = state.current.unwrap_or(0).max(last.epoch().into());
        state.disputed.filter(|&(at, leader)| leader != MemberState::NO_LEADER && i64::from(Zxid(at).epoch()) >= epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_departure_keeps_the_id_of_the_first_start_that_has_left_a_transaction() {
        let mut state = MemberState::new(1);
        for id in 1..100 {
            state.begin_standalone_run(id, Zxid(id.max(5).into()), false);
        }
        assert_eq!((state.standalone_after, state.standalone_runs), (Some(5), vec![Run { after: 5, id: 5 }]));
    }

    #[test]
    fn a_mismatch_is_damage_unless_the_last_leader_may_have_caused_it() {
        let z = |counter| Zxid::new(2, counter).0;
        for (accepted, committed, disputed, expected) in [
            (2, z(4), None, Some((z(5), -1))),
            (3, z(5), Some((z(5), 1)), Some((z(5), 1))),
            (2, z(5), None, None),
            (2, 0, None, None),
            (3, z(4), Some((3 << 32, 1)), Some((3 << 32, 1))),
            (3, z(4), Some((Zxid::new(1, 5).0, 1)), None),
        ] {
            let state = Some(MemberState { disputed, ..MemberState::new(accepted) });
            let markers = Markers { state, committed: Committed { zxid: committed, ..Committed::default() } };
            assert_eq!(markers.dispute_at(Zxid(z(5))), expected);
        }
    }

    #[test]
    fn a_dispute_stays_open_until_it_is_withdrawn_or_a_later_epoch_begins() {
        let at = Zxid::new(2, 5).0;
        for (leader, current, last_epoch, is_open) in [
            (3, 2, 2, true),
            (3, 1, 1, true),
            (MemberState::NO_LEADER, 2, 2, false),
            (3, 3, 2, false),
            (3, 2, 3, false),
        ] {
            let state = MemberState { disputed: Some((at, leader)), current: Some(current), ..MemberState::new(3) };
            let markers = Markers { state: Some(state), ..Markers::default() };
            assert_eq!(markers.open_dispute(Zxid::new(last_epoch, 5)), is_open.then_some((at, leader)));
        }
    }
}
