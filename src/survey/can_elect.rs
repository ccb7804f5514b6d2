//! Whether the voters could elect a leader after a change of the membership, whichever of them wins. No I/O.

use super::quorum::failures_tolerated;
use super::rehearsal::ends;
use super::status::Status;
use crate::config::Ensemble;

/// Sets of voters that are tried. The search is exponential, and its input comes from the network.
const ATTEMPTS_MAX: usize = 4096;

impl Status {
    /// Whether the healthy voters other than `id` could elect a leader under the configuration `next`. It leaves out a
    /// voter of each failure until a quorum without one remains. The error explains the first failure.
    pub(crate) fn can_elect_without(&self, id: i64, next: &Ensemble) -> Result<(), String> {
        let rehearsal = self.evidence();
        let others = self.members.iter().filter(|one| one.id != id && one.voter && one.healthy);
        let voters = Vec::from_iter(others.map(|one| one.id));
        let Err(first) = rehearsal.among(&voters) else { return Ok(()) };

        let mut candidates = vec![voters];
        for _ in 0..ATTEMPTS_MAX {
            let Some(voters) = candidates.pop() else { break };
            let Err(failure) = rehearsal.among(&voters) else { return Ok(()) };

            let without = |end: i64| Vec::from_iter(voters.iter().copied().filter(|voter| *voter != end));
            let is_quorum = |voters: &Vec<i64>| failures_tolerated(next, |id| voters.contains(&id)).is_some();
            candidates.extend(ends(&failure).map(without).filter(is_quorum));
        }
        Err(first.explain())
    }
}
