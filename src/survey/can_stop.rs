//! Whether the other voters could elect a leader, commit, and take over the clients if one member stopped. No I/O.

use super::findings::Cause;
use super::status::{MemberStatus, Status, failures_tolerated};
use crate::config::Ensemble;
use crate::wire::printable::escape;

/// Sets of voters that are tried. The search is exponential, and its input comes from the network.
const ATTEMPTS_MAX: usize = 4096;

impl Status {
    /// The error says why this member must keep running.
    pub(crate) fn can_stop(&self, id: i64) -> Result<(), String> {
        // Both ends of a broken election link are reported as sick, but either can be in a quorum without the other.
        let is_sound = |one: &MemberStatus| {
            one.is_synced && !one.has_full_disk() && one.causes.iter().all(|cause| *cause == Cause::ElectionPort)
        };
        let others = Vec::from_iter(self.members.iter().filter(|one| one.id != id && one.voter && is_sound(one)));
        if self.failures_tolerated.is_none() || !is_quorum(&self.ensemble, &others) {
            return Err("the other healthy voters are no quorum".into());
        }
        if let Some(other) = self.refuser_of_clients(id) {
            return Err(format!(
                "its clients would lose their sessions on server.{other}, which lacks their session secret"
            ));
        }
        match broken_link(&others).filter(|_| !has_connected_quorum(&self.ensemble, others)) {
            Some((_, why)) => Err(format!("the other voters could not elect a leader, because {why}")),
            None => Ok(()),
        }
    }
}

fn is_quorum(ensemble: &Ensemble, voters: &[&MemberStatus]) -> bool {
    failures_tolerated(ensemble, |id| voters.iter().any(|voter| voter.id == id)).is_some()
}

/// Two of these voters whose link is broken, or could not be opened again, and the explanation.
fn broken_link(voters: &[&MemberStatus]) -> Option<([i64; 2], String)> {
    let mut pairs = voters.iter().flat_map(|one| voters.iter().map(move |other| (one, other.id)));
    pairs.find_map(|(one, other)| {
        let id = one.id;
        let report = one.report.as_ref().filter(|_| one.id != other)?;
        if let Some((_, why)) = report.failed_handshakes.iter().flatten().find(|(peer, _)| *peer == other) {
            return Some((
                [id, other],
                format!("a new TLS connection from server.{id} to server.{other} fails: {}", escape(why)),
            ));
        }

        if let Some((_, why)) = one.misleading_lines.iter().find(|(peer, _)| *peer == other) {
            return Some(([id, other], why.clone()));
        }

        let is_cut = !report.findings.election_peers.as_ref()?.contains(&other);
        is_cut.then(|| ([id, other], format!("server.{id} does not reach server.{other} on the election port")))
    })
}

/// Leaves out either end of a broken link until a quorum without one remains.
fn has_connected_quorum(ensemble: &Ensemble, voters: Vec<&MemberStatus>) -> bool {
    let mut candidates = vec![voters];
    for _ in 0..ATTEMPTS_MAX {
        let Some(voters) = candidates.pop() else { break };
        let Some((ends, _)) = broken_link(&voters) else { return true };
        let smaller = ends.map(|end| Vec::from_iter(voters.iter().copied().filter(|voter| voter.id != end)));
        candidates.extend(smaller.into_iter().filter(|voters| is_quorum(ensemble, voters)));
    }
    false
}
