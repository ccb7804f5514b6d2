//! What a member records about itself and its ensemble. `member` interprets these types, and [`super::markers`] stores
//! them. Must not depend on either.

use crate::lineage::{Entry, Lineage};
use crate::wire::proto::Zxid;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The state record. A change is durable before the member acts on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberState {
    /// The id of the member that last synchronized these files with a leader. A member with another id knows from it
    /// that the directory was copied.
    pub server_id: Option<i64>,
    /// The values of `acceptedEpoch` before and after its next update. A value above this range in the `acceptedEpoch`
    /// file shows that Apache ZooKeeper has used the directory since; the record and `committedZxid` are then out of
    /// date.
    pub accepted: RangeInclusive<i64>,
    /// The value of `currentEpoch`. It is recorded here after the `currentEpoch` file is written, and before the ACK of
    /// NEWLEADER.
    pub current: Option<i64>,
    pub phase: Phase,
    /// The lineage of the data (its epochs, each with an identifying hash) when the record was saved. It may lag behind
    /// the log, or be ahead of it during a sync.
    pub lineage: Lineage,
    /// The member once had the transactions up to this zxid. While its data ends earlier, it counts as a member that
    /// has lost transactions.
    pub acknowledged: i64,
    /// The last transaction before a standalone server was started on the directory; -1 if it found no database.
    pub standalone_after: Option<i64>,
    /// Up to this zxid, the standalone server's clients have changed no znode. This is recorded because it cannot be
    /// derived from a snapshot.
    pub standalone_idle_until: i64,
    /// The zxid after which this member's tree differed from its leader's, and the id of that leader, or -1 if it is
    /// unknown or no longer disputed. That leader's tree may have been the wrong one. So if recovery finds the mismatch
    /// again, it does not report damage, and a quorum decides which tree is right.
    pub disputed: Option<(i64, i64)>,
    /// The server lists with which a leader may still be serving. A new leader needs a quorum of each.
    pub server_lists: Vec<String>,
    /// The voters with which this member has had no contact since they were first listed.
    pub never_seen: Vec<i64>,
}

/// The member's progress in joining or recovery, which its snapshots and logs do not show.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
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
    pub fn new(accepted: i64) -> Self {
        MemberState {
            server_id: None,
            accepted: accepted..=accepted,
            current: None,
            phase: Phase::Settled,
            lineage: Lineage::default(),
            acknowledged: 0,
            standalone_after: None,
            standalone_idle_until: 0,
            disputed: None,
            server_lists: Vec::new(),
            never_seen: Vec::new(),
        }
    }

    /// The state of a member whose data the operator has chosen at `wall_ms`.
    pub fn chosen(accepted: i64, wall_ms: i64, rolls_back: bool) -> Self {
        let lineage = Lineage::default().chosen_at(wall_ms);
        MemberState { phase: Phase::Chosen { rolls_back }, lineage, ..MemberState::new(accepted) }
    }

    /// The last zxid from the ensemble, if a standalone server has written since. `last` is the last zxid on disk.
    pub(crate) fn standalone_writes_after(&self, last: Zxid) -> Option<Zxid> {
        self.standalone_after.filter(|after| *after < last.0).map(|after| Zxid(after.max(0)))
    }
}

/// A transaction that is known to be committed, and what identifies the history up to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    pub zxid: i64,
    /// How many top-level znodes had ever been created. A Java leader sends no lineage, so this count and `nodes` are
    /// used to check that its data has the same history.
    pub creations: i32,
    /// The czxid and the ctime of up to [`Committed::NODES_MAX`] top-level znodes.
    pub nodes: Vec<(i64, i64)>,
    /// Whether `nodes` lists all top-level znodes.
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
}

impl Committed {
    pub const NODES_MAX: usize = 9;
}

/// All that a member has recorded.
#[derive(Debug, Clone, Default)]
pub struct Markers {
    pub state: Option<MemberState>,
    pub committed: Committed,
}

impl Markers {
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
