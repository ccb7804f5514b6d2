//! What a learner has last received from its leader.

use crate::consensus::extension::{ClaimantId, LeaderReport};
use crate::member::Now;

#[derive(Default)]
pub(in crate::member) struct LeaderNews {
    /// When the last packet was read.
    pub received_ms: i64,
    pub report: LeaderReport,
    /// The longest leader timeout that any member needs.
    pub leader_timeout_ms: i64,
    /// The shortest time in which a quorum has answered the leader.
    pub quorum_round_trip_ms: Option<i64>,
    /// The shortest time in which the leader has answered this member.
    pub round_trip_ms: Option<i64>,
    /// Set while the leader considers a hand-over.
    pub trial: Option<i64>,
    /// When the last confirmation arrived, and how long before it a quorum had last followed the leader.
    pub(super) confirmed_ms: i64,
    pub(super) quorum_age_ms: i64,
    /// Set if the leader answers express heartbeats.
    pub(super) claimant: Option<ClaimantId>,
    /// The leader's clock in its last answer to one.
    pub(super) leader_ms: i64,
}

impl LeaderNews {
    /// The last sign of a working leader. One that no quorum reaches does not work, whatever it sends.
    pub(crate) fn heard_ms(&self) -> i64 {
        if self.report.lacks_quorum { self.confirmed_ms - self.quorum_age_ms } else { self.received_ms }
    }

    /// Whether confirmations arrive within this time, from a leader that a quorum answers within this time.
    pub(crate) fn shows_quorum_within(&self, limit_ms: i64, now: Now) -> bool {
        now.ms() - self.confirmed_ms < limit_ms && self.quorum_age_ms < limit_ms
    }
}
