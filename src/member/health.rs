//! Which members are sick, and why, as far as this member knows.

use super::role::Role;
use super::{Member, Now};
use crate::consensus::zab::ServerId;

/// Why a member is sick.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Its transaction log trails those of a quorum, or hangs. A follower serves committed writes meanwhile.
    Disk,
    /// Its connection to the leader, or as a leader to a quorum, is cut or too slow.
    Link,
    /// It replicates, but votes do not get through.
    ElectionPort,
    /// Its process has just been paused, or it is silent on all connections: paused or cut off.
    Pause,
}

/// One finding about one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sickness {
    pub member: ServerId,
    pub cause: Cause,
}

/// What a member knows about its own health and that of its peers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    pub sick: Vec<Sickness>,
    /// Set while this member has a role but is of no use to clients.
    pub withdrawn: Option<Cause>,
    /// The other voters to which the election link is not known to be broken; `None` on a standalone server.
    pub election_peers: Option<Vec<ServerId>>,
    /// Reads show every write that was acknowledged this long ago; `None` while there is no proof.
    pub read_age_ms: Option<i64>,
}

impl Member {
    pub fn health(&self, now: Now) -> Health {
        let Some(quorum) = &self.quorum else { return Health { read_age_ms: Some(0), ..Health::default() } };
        let hangs =
            matches!(&self.role, Role::Flushing(flush) if now.ms() - flush.reported_ms > self.settings.times.tick_ms);
        let voters = quorum.membership.active().voters().map(|voter| voter.id);
        Health {
            sick: Vec::from_iter(hangs.then_some(Sickness { member: quorum.me, cause: Cause::Disk })),
            election_peers: Some(voters.filter(|id| *id != quorum.me).collect()),
            ..Health::default()
        }
    }
}
