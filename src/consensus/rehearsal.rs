//! The result of a rehearsal: what would fail in the next election, between whom, and how long the election would take.
//!
//! Each voter does its own [`Part`] and tells the others, so every member can assemble the whole [`Rehearsal`]. Must not
//! depend on the core, which decides in `member/quorum/rehearsal` when to rehearse.

mod ports;
mod report;

pub(crate) use report::RehearsalReport;

use crate::wire::printable::escape;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The durable writes in a row between an election and serving: two epochs, on the leader and then on a follower.
const WRITES_PER_ELECTION: i64 = 4;
/// The round trips in a row, apart from those that open the connection: the votes, discovery and the sync.
const ROUND_TRIPS_PER_ELECTION: i64 = 5;

/// An election that would take more units is reported as slow.
pub(crate) const SLOW_UNITS: i64 = 2;
/// A rehearsal ends after at most this many units.
pub(crate) const ROUND_UNITS: i64 = 5;
/// A request has its result within this many units: the running rehearsal ends, and then its own.
pub(crate) const WAIT_UNITS: i64 = 2 * ROUND_UNITS + 1;

/// The unit of the times of failure detection and of rehearsals. However short the ticks are, a pause of a few hundred
/// milliseconds is no failure.
pub(crate) fn unit_ms(sync_limit_ms: i64) -> i64 {
    (sync_limit_ms / 10).max(1_000)
}

/// Something that an election needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    /// The durable writes in `dataDir` and `dataLogDir`.
    Write,
    /// Opening the member's own quorum port.
    Listen,
    /// Resolving the peer's name, and connecting to its quorum port.
    Connect,
    /// TLS and SASL.
    Authenticate,
    /// A packet that is larger than the MTU, in both directions.
    Exchange,
    /// Telling the other voters, on the election port. It also stands for a step that only a later release knows.
    #[serde(other)]
    Report,
}

/// The name in the core, which has a `Step` of its own.
pub(crate) type RehearsalStep = Step;

impl Step {
    pub(crate) const ALL: [Step; 6] =
        [Step::Write, Step::Listen, Step::Connect, Step::Authenticate, Step::Exchange, Step::Report];

    /// The name in metrics, in the log and in JSON.
    pub(crate) fn label(self) -> &'static str {
        ["write", "listen", "connect", "authenticate", "exchange", "report"][self as usize]
    }

    pub(crate) fn remedy(self) -> &'static str {
        match self {
            Step::Write => "make dataDir and dataLogDir writable, and free space on their volumes",
            Step::Listen => "stop the program that has the quorum port, or correct the member's server line",
            Step::Connect => "check the member's name in DNS, and the firewall in front of its quorum port",
            Step::Authenticate => "check the certificates, revocation lists, keytabs and passwords of both members",
            Step::Exchange => {
                "check the MTU between both members, that the address leads to that member, and that member's limits on \
                 threads and open files"
            }
            Step::Report => "check that the member runs, and the network path to its election port",
        }
    }
}

/// A step that has failed. `cause` is another member's text: escape it before it is printed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub member: i64,
    /// The member that was dialled. `None` if `member` has failed by itself.
    pub peer: Option<i64>,
    pub step: Step,
    pub cause: String,
}

impl Failure {
    /// Begins the cause if the step could not even be tried.
    pub(crate) const NO_THREAD: &str = "cannot start a thread";

    pub(crate) fn remedy(&self) -> &'static str {
        match self.cause.starts_with(Failure::NO_THREAD) {
            true => "raise the member's limit on threads (TasksMax, ulimit -u or pids.max)",
            false => self.step.remedy(),
        }
    }

    /// The failure and its remedy, for a refusal.
    pub(crate) fn explain(&self) -> String {
        format!("{} ({})", escape(&self.to_string()), self.remedy())
    }

    /// Whether one of these is the same step between the same members. The causes may differ.
    pub(crate) fn is_among(&self, failures: &[Failure]) -> bool {
        failures.iter().any(|it| (it.member, it.peer, it.step) == (self.member, self.peer, self.step))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { member, peer, step, cause } = self;
        let what = match step {
            Step::Write => "cannot write the files of an election",
            Step::Listen => "cannot open its quorum port",
            Step::Connect => "cannot connect to the quorum port of",
            Step::Authenticate => "cannot authenticate with",
            Step::Exchange => "cannot exchange a large packet with",
            Step::Report if peer.is_some() => "has no report from",
            Step::Report => "has not reported",
        };

        write!(f, "server.{member} {what}")?;
        if let Some(peer) = peer {
            write!(f, " server.{peer}")?;
        }
        write!(f, ": {cause}")
    }
}

/// How long a dial took that has succeeded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DialTimes {
    /// From the name lookup to the end of the authentication.
    pub connect_ms: i64,
    pub round_trip_ms: i64,
}

/// The steps of one voter that have succeeded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Part {
    /// How long the durable write of an epoch took.
    pub write_ms: Option<i64>,
    /// The voters whose quorum ports this one has reached.
    pub dials: BTreeMap<i64, DialTimes>,
}

/// One rehearsal, as one member has seen it. Each voter of the configuration is in `parts`, `unable` or `absent`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Rehearsal {
    /// How long ago it began on this member.
    pub age_ms: i64,
    /// The voters that have taken part.
    pub parts: BTreeMap<i64, Part>,
    /// The Apache ZooKeeper members, and those with a release that cannot rehearse.
    pub unable: Vec<i64>,
    /// The voters that have not taken part. One that is known to run also has a failure of [`Step::Report`].
    pub absent: Vec<i64>,
    pub failures: Vec<Failure>,
    /// Each voter with a peer whose election port has not accepted its connection. That is no failure of the next
    /// election, which uses the open connections, but a member that restarts needs new ones.
    pub closed_election_ports: Vec<(i64, i64)>,
}

impl Rehearsal {
    /// How long an election among these voters would take, whichever of them wins. The error is the first obstacle.
    /// Voters that are `unable` are skipped.
    pub(crate) fn among(&self, voters: &[i64]) -> Result<i64, Failure> {
        voters.iter().try_fold(0, |ms: i64, leader| self.led_by(*leader, voters).map(|it| ms.max(it)))
    }

    /// Like [`Rehearsal::among`], if the winner is known. `voters` may include it.
    pub(crate) fn led_by(&self, leader: i64, voters: &[i64]) -> Result<i64, Failure> {
        let is_able = |id: &i64| !self.unable.contains(id);
        let followers = Vec::from_iter(voters.iter().copied().filter(|id| *id != leader).filter(is_able));

        let mut write_ms = 0;
        for &member in followers.iter().chain(Some(&leader).filter(|id| is_able(id))) {
            let written = self.parts.get(&member).and_then(|part| part.write_ms);
            write_ms = write_ms.max(written.ok_or_else(|| self.obstacle(member, None))?);
        }

        let mut network_ms = 0;
        if is_able(&leader) {
            if let Some(failure) = self.failures.iter().find(|it| it.member == leader && it.step == Step::Listen) {
                return Err(failure.clone());
            }
            for &member in &followers {
                let dial = self.parts.get(&member).and_then(|part| part.dials.get(&leader));
                let dial = dial.ok_or_else(|| self.obstacle(member, Some(leader)))?;
                let round_trips_ms = dial.round_trip_ms.saturating_mul(ROUND_TRIPS_PER_ELECTION);
                network_ms = network_ms.max(dial.connect_ms.saturating_add(round_trips_ms));
            }
        }
        Ok(write_ms.saturating_mul(WRITES_PER_ELECTION).saturating_add(network_ms))
    }

    /// How long an election among all voters that have taken part would take. `None` if it could fail.
    pub(crate) fn election_ms(&self) -> Option<i64> {
        self.among(&Vec::from_iter(self.parts.keys().copied())).ok()
    }

    /// The failures that nothing else would show. A missing report is not among them: the members watch their election
    /// links all the time, and that is newer than any rehearsal.
    pub(crate) fn latent_failures(&self) -> impl Iterator<Item = &Failure> {
        self.failures.iter().filter(|failure| failure.step != Step::Report)
    }

    /// The pairs of voters that could not open a new election connection, the higher id first. Only that one's dial
    /// counts, because it also dials without being asked to.
    pub(crate) fn missing_election_links(&self) -> impl Iterator<Item = (i64, i64)> {
        self.closed_election_ports.iter().copied().filter(|(member, peer)| member > peer)
    }

    /// Why a member's write, or its dial to `peer`, has no time.
    fn obstacle(&self, member: i64, peer: Option<i64>) -> Failure {
        let known = self.failures.iter().find(|it| it.member == member && it.peer == peer && it.step != Step::Listen);
        let cause = "it has not taken part in the rehearsal".into();

        known.cloned().unwrap_or(Failure { member, peer, step: Step::Report, cause })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Server 4 runs Apache ZooKeeper, and server 5 is down.
    fn sound() -> Rehearsal {
        let part = |id: i64| Part {
            write_ms: Some(10 * id),
            dials: (1..=3)
                .filter(|to| *to != id)
                .map(|to| (to, DialTimes { connect_ms: 7, round_trip_ms: 2 }))
                .collect(),
        };
        let parts = (1..=3).map(|id| (id, part(id))).collect();
        Rehearsal { parts, unable: vec![4], absent: vec![5], ..Rehearsal::default() }
    }

    #[test]
    fn the_slowest_voter_determines_the_time() {
        assert_eq!(sound().among(&[1, 2, 4]), Ok(4 * 20 + 7 + 5 * 2));
        assert_eq!(sound().election_ms(), Some(4 * 30 + 7 + 5 * 2));
    }

    #[test]
    fn an_absent_voter_is_not_counted_on() {
        let failure = sound().among(&[1, 5]).unwrap_err();
        assert_eq!((failure.member, failure.step), (5, Step::Report));
    }

    #[test]
    fn a_failed_dial_concerns_only_its_two_ends_and_one_direction() {
        let mut rehearsal = sound();
        let failure = Failure { member: 1, peer: Some(3), step: Step::Connect, cause: "timed out".into() };
        rehearsal.parts.get_mut(&1).unwrap().dials.remove(&3);
        rehearsal.failures.push(failure.clone());

        assert_eq!(failure.to_string(), "server.1 cannot connect to the quorum port of server.3: timed out");
        assert_eq!(rehearsal.among(&[1, 3]), Err(failure));
        assert!(rehearsal.among(&[2, 3]).is_ok() && rehearsal.led_by(1, &[1, 2, 3]).is_ok());
    }
}
