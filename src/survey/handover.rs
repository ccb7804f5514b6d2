//! Gathers the candidates for a hand-over from a survey. `consensus::successor` ranks them. No I/O.

use super::status::{MemberStatus, Status};
use crate::consensus::successor::{Candidates, Follower, Move};
use crate::consensus::zab::Voters;

impl Status {
    /// The `wanted` follower, or else the best one that can take over.
    pub(crate) fn successor(&self, wanted: Option<i64>) -> Result<Move, String> {
        let leader = self.leader.ok_or("there is no leader")?;
        let follows = |one: &&MemberStatus| one.voter && one.is_synced && one.id != leader;
        let follower = |one: &MemberStatus| Follower {
            id: one.id,
            has_other_data: one.has_other_data(),
            is_healthy: one.healthy,
            lag: one.lag.unwrap_or(u64::MAX),
        };

        let candidates = Candidates {
            voters: Voters::of(&self.ensemble),
            leader,
            followers: self.members.iter().filter(follows).map(follower).collect(),
            preferred: self.preferred_leaders(leader),
            deposed: None,
        };
        let rehearsal = self.fresh_rehearsal.is_some().then(|| self.evidence());
        candidates.choose(wanted, rehearsal.as_ref())
    }

    /// The leader's list or, if the leader does not report one, that of another member.
    fn preferred_leaders(&self, leader: i64) -> Vec<i64> {
        let mut members = self.member(leader).into_iter().chain(&self.members);
        members.find_map(|one| one.report.as_ref()?.preferred_leaders.clone()).unwrap_or_default()
    }
}
