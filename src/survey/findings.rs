//! The health problems that a member has detected in itself and its peers, and their descriptions. No I/O.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;

/// The field of a `srvr+` text response that holds the [`Findings`] as JSON.
pub(crate) const FINDINGS_FIELD: &str = "Findings";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Cause {
    Disk,
    Link,
    ElectionPort,
    Pause,
    /// Reported by a later release.
    #[serde(other)]
    Other,
}

impl Cause {
    pub(crate) const KNOWN: [Cause; 4] = [Cause::Disk, Cause::Link, Cause::ElectionPort, Cause::Pause];

    /// As in JSON and in metric labels.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Cause::Disk => "disk",
            Cause::Link => "link",
            Cause::ElectionPort => "election_port",
            Cause::Pause => "pause",
            Cause::Other => "other",
        }
    }

    pub(crate) fn text(self) -> &'static str {
        match self {
            Cause::Disk => "its disk is stalled or slow",
            Cause::Link => "its link on the quorum port is cut or too slow",
            Cause::ElectionPort => "votes do not get through on its election port",
            Cause::Pause => "its process was paused, or its link to all members is cut",
            Cause::Other => "it is sick; see its log",
        }
    }
}

/// Two running processes have presented the same voter's id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Duplicate {
    pub id: i64,
    pub connected: IpAddr,
    pub refused: IpAddr,
    /// The election port of the refused process, if both are on one host.
    pub port: Option<u16>,
}

impl fmt::Display for Duplicate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Duplicate { id, connected, refused, port } = self;
        let refused = port.map_or(refused.to_string(), |port| format!("{refused} with the election port {port}"));
        write!(
            out,
            "two servers have the id of server.{id}: the one at {connected} is connected, and the one at {refused} is \
             refused. Stop the wrong one, or correct its myid"
        )
    }
}

/// Empty for Apache ZooKeeper and earlier releases.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Findings {
    /// Server ids with their causes.
    pub sick: Vec<(i64, Cause)>,
    /// Why this member is not ready for new clients although it has a role.
    pub withdrawn: Option<Cause>,
    /// The other voters to which its election link is not known to be broken.
    pub election_peers: Option<Vec<i64>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub duplicates: Vec<Duplicate>,
}

impl Findings {
    pub(crate) fn causes_of(&self, id: i64) -> impl Iterator<Item = Cause> {
        self.sick.iter().filter(move |(member, _)| *member == id).map(|(_, cause)| *cause)
    }
}
