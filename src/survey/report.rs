//! The state that one server reports. Oxkeeper sends it as JSON; for other servers it is collected from four-letter
//! words.

use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::confinement::ConfinementReport;
use super::findings::Findings;
use super::intake::Intake;
use super::peers::PeerView;
use super::session_secrets::SecretsReport;
use crate::config::Ensemble;
use crate::consensus::rehearsal::Rehearsal;
use crate::disk::SPACE_TO_RESTART;

/// Oxkeeper responds with a [`Report`]. Apache ZooKeeper ignores the last byte, as it does a line end, and runs `srvr`.
/// A new four-letter word would put a warning into its log each time.
pub(crate) const REPORT_REQUEST: &[u8; 5] = b"srvr+";
/// Oxkeeper has the voters rehearse an election, and responds at once. The result appears in [`Report::rehearsal`].
pub(crate) const REHEARSAL_REQUEST: &[u8; 5] = b"srvr!";
/// Oxkeeper tries a TLS handshake with each other member, and responds with [`Report::failed_handshakes`]. It stands in for
/// a rehearsal beside members that cannot rehearse.
pub(crate) const TRIAL_REQUEST: &[u8; 5] = b"srvr?";
/// Where clients must authenticate, the response is the text of `srvr`, with a part of the report in this field.
pub(crate) const BRIEF_FIELD: &str = "Oxkeeper";

/// Servers of different versions exchange this, so every field is optional.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// `oxkeeper` or `zookeeper`; empty if unknown.
    pub implementation: String,
    pub version: String,
    pub id: Option<i64>,
    pub role: Role,
    /// Why the server does not serve.
    pub reason: Option<String>,
    /// The name of the guard that keeps it from serving.
    pub guard: Option<String>,
    /// At its start, the server has preferred the server list in its data to a different configured one.
    pub uses_saved_list: bool,
    /// With `oraclePath`: whether that file now lets this server continue alone.
    pub oracle: Option<bool>,
    pub zxid: Option<i64>,
    pub clients: Option<u64>,
    /// Digests of the tree by zxid, oldest first.
    pub digests: Vec<(i64, i64)>,
    /// The volume of `dataDir` or `dataLogDir`, whichever is fuller.
    pub disk: Option<DiskSpace>,
    /// The active configuration, as in `/zookeeper/config`.
    pub membership: Option<String>,
    /// A new configuration is proposed and not yet committed.
    pub is_reconfiguring: bool,
    /// On a leader: the id and the last acknowledged zxid of each voter that follows it.
    pub followers: Option<Vec<(i64, i64)>>,
    /// The observers that are connected to this server.
    pub observers: Vec<i64>,
    /// The quorum port and the election port of this server.
    pub peer_ports: Option<(u16, u16)>,
    pub admin: Option<AdminEndpoint>,
    pub local: Option<LocalEndpoint>,
    pub findings: Findings,
    pub peers: Option<PeerView>,
    /// The server was started with its secure client port in its server line.
    pub has_secure_line: bool,
    /// The server has `enforceQuota=false`. Never true on an observer, because only a leader checks quotas.
    pub ignores_hard_quotas: bool,
    pub resources: Option<Resources>,
    pub znodes: Option<u64>,
    /// `None` until the server has written to its transaction log.
    pub fsync: Option<FsyncTime>,
    /// The time until the leader answers a heartbeat. `None` unless this server follows or observes one.
    pub round_trip_ms: Option<i64>,
    /// The numbers of transactions with a matching digest and with another one, since the tree was loaded.
    pub digest_counts: Option<[u64; 2]>,
    /// The keys of the budgets because of which it rejects writes.
    pub budgets_reached: Vec<String>,
    /// Sentences without their subject, about other limits and about certificates.
    pub warnings: Vec<String>,
    /// For example a leader with `leaderServes=no`.
    pub refuses_clients: bool,
    pub intake: Option<Intake>,
    /// The members use TLS, and this one answers a [`TRIAL_REQUEST`].
    pub has_quorum_tls: bool,
    /// `None` if the server has the session passwords of Apache ZooKeeper.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_secrets: Option<SecretsReport>,
    /// `None` if the server confines no client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confinement: Option<ConfinementReport>,
    /// `setup.stage`, as the server was started with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup_stage: Option<u16>,
    /// `failover.preferredLeaders`. `None` if the server does not report it.
    pub preferred_leaders: Option<Vec<i64>>,
    /// The last rehearsal that has finished.
    pub rehearsal: Option<Rehearsal>,
    /// The time of which the limits of a rehearsal are multiples. `None` if the server cannot rehearse.
    pub rehearsal_unit_ms: Option<i64>,
    /// The members with which a new TLS connection fails, and why. `None` unless the server was asked, and has answered.
    #[serde(skip)]
    pub failed_handshakes: Option<Vec<(i64, String)>>,
    /// Why the server itself could not be asked, if this report is derived from a [`PeerView`].
    #[serde(skip)]
    pub unreachable: Option<String>,
}

impl Report {
    pub(crate) fn ensemble(&self) -> Option<Ensemble> {
        Ensemble::parse_text(self.membership.as_deref()?, false, true).ok()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Role {
    Standalone,
    Leader,
    Follower,
    Observer,
    ReadOnly,
    Looking,
    Syncing,
    Stopping,
    /// Apache ZooKeeper reports no more than this while it is looking or syncing.
    #[default]
    #[serde(other)]
    NotServing,
}

impl Role {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Role::Standalone => "standalone",
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Observer => "observer",
            Role::ReadOnly => "read-only",
            Role::Looking => "looking",
            Role::Syncing => "syncing",
            Role::Stopping => "stopping",
            Role::NotServing => "not-serving",
        }
    }

    /// Whether a server in this role takes writes.
    pub(crate) fn serves(self) -> bool {
        matches!(self, Role::Standalone | Role::Leader | Role::Follower | Role::Observer)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskSpace {
    pub free_bytes: u64,
    pub size_bytes: u64,
}

impl DiskSpace {
    /// The file system that holds `dir`.
    pub(crate) fn of(dir: &Path) -> Option<DiskSpace> {
        let disk = rustix::fs::statvfs(dir).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(DiskSpace { free_bytes: bytes(disk.f_bavail), size_bytes: bytes(disk.f_blocks) })
    }

    pub(crate) fn free_percent(self) -> u64 {
        (u128::from(self.free_bytes) * 100).checked_div(self.size_bytes.into()).map_or(100, |percent| percent as u64)
    }

    /// Whether the next few writes can fail. A small volume may never have much free space, so its share counts too.
    pub(crate) fn is_full(self) -> bool {
        self.free_bytes < SPACE_TO_RESTART && self.free_percent() < 10
    }
}

/// How long the latest writes to the transaction log took, with their fsyncs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FsyncTime {
    /// The median.
    pub ms: f64,
    /// The time since the last of these writes.
    pub age_ms: i64,
}

/// What a server's process uses.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Resources {
    /// Resident memory.
    pub memory_bytes: u64,
    /// The memory limit, unless a budget keeps the server below it.
    pub unguarded_limit_bytes: Option<u64>,
    /// The memory budget, or else the limit of the process, or else the memory of the host.
    pub memory_max_bytes: Option<u64>,
    pub cpu_seconds: f64,
    pub uptime_seconds: u64,
}

impl Resources {
    /// As in the alert `OxkeeperMemoryNearLimit`.
    const LIMIT_RATIO_MAX: f64 = 0.75;

    pub(crate) fn limit_ratio(&self) -> Option<f64> {
        Some(self.memory_bytes as f64 / self.unguarded_limit_bytes? as f64)
    }

    /// A sentence without its subject.
    pub(crate) fn memory_warning(&self) -> Option<String> {
        let percent = 100.0 * self.limit_ratio().filter(|ratio| *ratio > Self::LIMIT_RATIO_MAX)?;
        Some(format!(
            "uses {percent:.0}% of its memory limit, at which the kernel throttles or kills it; raise the limit, and set \
             memoryBudgetInMb below it"
        ))
    }
}

/// Where a server's admin server listens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AdminEndpoint {
    pub address: SocketAddr,
    pub command_url: String,
    pub accepts_http: bool,
    pub accepts_https: bool,
}

impl AdminEndpoint {
    pub(crate) fn uses_https(&self, prefers_https: bool) -> bool {
        self.accepts_https && (!self.accepts_http || prefers_https)
    }
}

/// Identifies a server's local admin socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LocalEndpoint {
    pub pid: u32,
    /// The inode of the PID namespace.
    pub namespace: Option<u64>,
    /// A random number, because a server on another host can have the same process id.
    pub instance: u32,
}
