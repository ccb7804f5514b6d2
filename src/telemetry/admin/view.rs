//! The server state that admin commands render, as plain data. The server fills in only the parts that a command lists
//! (see [`super::Part`]); the others keep their defaults.

use super::environment::Environment;
use super::process::Process;
use super::top::Talk;
use crate::telemetry::metrics::{Provider, Readings};
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, Zxid};
use std::net::SocketAddr;

/// The state of a server at the time of a command.
#[derive(Debug, Clone)]
pub(crate) struct View {
    /// False during startup and shutdown, and while there is no leader. Most commands then return only an error.
    pub serving: bool,
    /// The server serves read-only clients without a quorum.
    pub read_only: bool,
    /// [`super::Part::Statistics`]: the counters of `srvr` and `stat`.
    pub statistics: Statistics,
    /// [`super::Part::Connections`]: the connections of the plaintext port, or of the port that received the
    /// four-letter word.
    pub connections: Vec<Connection>,
    /// [`super::Part::Connections`]: the connections of the TLS port.
    pub secure_connections: Vec<Connection>,
    /// [`super::Part::Sessions`]: the local and global sessions.
    pub sessions: Sessions,
    /// [`super::Part::Sessions`]: sessions that own ephemeral nodes, with the paths.
    pub ephemerals: Vec<(SessionId, Vec<String>)>,
    /// [`super::Part::WatchSummary`]: the watch counts of `wchs`.
    pub watch_summary: WatchSummary,
    /// [`super::Part::Watches`]: data watches (exists and persistent ones included) of each connection, by its session.
    pub watches: Vec<(SessionId, Vec<String>)>,
    /// [`super::Part::Sizes`]: the disk usage of the data directories.
    pub sizes: Sizes,
    /// [`super::Part::Settings`]: the effective configuration.
    pub settings: Settings,
    /// [`super::Part::Digests`]: the kept digests of the tree, by zxid.
    pub digests: Vec<(Zxid, i64)>,
    /// [`super::Part::Metrics`]: the merged metrics of all threads.
    pub metrics: Readings,
    /// [`super::Part::Metrics`]: process statistics, if `metricsProvider.exportJvmInfo` is enabled.
    pub process: Option<Process>,
    /// [`super::Part::Environment`]: the host and user account.
    pub environment: Environment,
    /// The trace mask, which `stmk` sets and `gtmk` returns.
    pub trace_mask: i64,
    /// [`super::Part::Properties`]: the system properties, sorted, with secrets redacted.
    pub properties: Vec<(String, String)>,
    /// [`super::Part::Snapshot`]: the newest snapshot on disk and when it was written, seconds since the Unix epoch.
    pub snapshot: Option<(Zxid, i64)>,
    /// [`super::Part::Ensemble`]: the membership; `None` on a standalone server.
    pub ensemble: Option<Ensemble>,
    /// [`super::Part::Talk`]: the top talkers and watch counts.
    pub talk: Talk,
}

impl View {
    /// The watched paths in ascending order, each with its sessions.
    pub(super) fn watchers_by_path(&self) -> impl Iterator<Item = (&str, Vec<SessionId>)> {
        let watches =
            self.watches.iter().flat_map(|(session, paths)| paths.iter().map(|path| (path.as_str(), *session)));
        let mut watches = Vec::from_iter(watches);
        watches.sort_by_key(|(path, _)| *path);

        let mut watches = watches.into_iter().peekable();
        std::iter::from_fn(move || {
            let (path, first) = watches.next()?;
            let mut sessions = vec![first];
            while let Some((_, session)) = watches.next_if(|(other, _)| *other == path) {
                sessions.push(session);
            }
            Some((path, sessions))
        })
    }

    /// Creates an empty view of a server that is not serving.
    pub(crate) fn not_serving() -> Self {
        View {
            serving: false,
            read_only: false,
            statistics: Statistics::default(),
            connections: Vec::new(),
            secure_connections: Vec::new(),
            sessions: Sessions::default(),
            ephemerals: Vec::new(),
            watch_summary: WatchSummary::default(),
            watches: Vec::new(),
            sizes: Sizes::default(),
            settings: Settings::default(),
            digests: Vec::new(),
            metrics: Readings::new(Provider::None),
            process: None,
            environment: Environment::default(),
            trace_mask: 0,
            properties: Vec::new(),
            snapshot: None,
            ensemble: None,
            talk: Talk::default(),
        }
    }
}

/// The role of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Mode {
    /// A server without an ensemble.
    #[default]
    Standalone,
    /// The leader of an ensemble.
    Leader,
    /// A learner that votes.
    Follower,
    /// A learner that does not vote.
    Observer,
    /// A member without a quorum that serves read-only clients.
    ReadOnly,
}

impl Mode {
    /// Returns the name in the `Mode:` line of `srvr`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::Standalone => "standalone",
            Mode::Leader => "leader",
            Mode::Follower => "follower",
            Mode::Observer => "observer",
            Mode::ReadOnly => "read-only",
        }
    }
}

/// The statistics that `srvr` and `stat` print.
#[derive(Debug, Clone, Default)]
pub(crate) struct Statistics {
    /// Latencies of requests, ms.
    pub latency: Latency,
    /// Packets received. A four-letter word counts as one packet.
    pub received: u64,
    /// Packets sent.
    pub sent: u64,
    /// Connections of all listeners.
    pub connections: usize,
    /// The number of outstanding requests.
    pub outstanding: usize,
    /// Last zxid applied.
    pub zxid: Zxid,
    /// The role of the server.
    pub mode: Mode,
    /// For `mntr` on members of an ensemble: `leading - broadcast` and the like.
    pub peer_state: Option<String>,
    /// For `mntr` on an observer: the id of the leader or follower that it is connected to.
    pub observer_master: Option<i64>,
    /// The number of znodes.
    pub nodes: usize,
    /// Sizes of proposals, on a leader.
    pub proposals: Option<Extent>,
    /// Time since the server started, in milliseconds.
    pub uptime_ms: i64,
    /// TLS handshakes that failed.
    pub auth_failed: i64,
    /// The number of log fsyncs that exceeded the warning threshold.
    pub slow_syncs: u64,
}

/// Latencies in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Latency {
    /// The lowest latency; 0 before the first request.
    pub min: i64,
    /// The highest latency.
    pub max: i64,
    /// The sum of all latencies.
    pub sum: i64,
    /// The number of requests.
    pub count: u64,
}

/// Sizes of messages in bytes; -1 before the first (`BufferStats`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The size of the latest message.
    pub last: i64,
    /// The size of the smallest message.
    pub min: i64,
    /// The size of the largest message.
    pub max: i64,
}

impl Default for Extent {
    fn default() -> Self {
        Extent { last: -1, min: -1, max: -1 }
    }
}

/// A connection in `cons`, `stat` and `dump`.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    /// The client's address.
    pub remote: SocketAddr,
    /// Whether the server is reading from the socket (Java's `OP_READ`).
    pub reads: bool,
    /// Whether output is waiting for the socket to become writable (Java's `OP_WRITE`).
    pub writes: bool,
    /// The number of outstanding requests.
    pub queued: usize,
    /// Packets received.
    pub received: u64,
    /// Packets sent.
    pub sent: u64,
    /// When the connection was established, in milliseconds since the Unix epoch.
    pub established_ms: i64,
    /// The session, once there is one.
    pub session: Option<ConnectedSession>,
    /// When the connection expires if it stays idle, in milliseconds since the Unix epoch.
    pub expires_ms: i64,
}

/// The session of a connection, and its latest request.
#[derive(Debug, Clone)]
pub(crate) struct ConnectedSession {
    /// The session id.
    pub id: SessionId,
    /// The last operation that was answered since the last reset. `None` is printed as `NA`.
    pub last_operation: Option<OpCode>,
    /// Negotiated timeout.
    pub timeout_ms: i32,
    /// Xid of the last request, -1 without one.
    pub last_cxid: i64,
    /// Zxid of the last reply, -1 without one.
    pub last_zxid: i64,
    /// When the last reply was made, ms of the monotonic clock.
    pub last_response_ms: i64,
    /// Latency of the last request.
    pub last_latency_ms: i64,
    /// Latency statistics of the connection's requests.
    pub latency: Latency,
}

/// Session ids grouped by expiry time, in milliseconds since the Unix epoch.
pub(crate) type ExpiryBuckets = Vec<(i64, Vec<SessionId>)>;

/// The contents of a server's session tracker.
#[derive(Debug, Clone)]
pub(crate) enum Sessions {
    /// A standalone server, leader or read-only server, which expires sessions itself.
    Tracked {
        /// The local sessions, if they are enabled.
        local: Option<ExpiryBuckets>,
        /// The global sessions.
        global: ExpiryBuckets,
    },
    /// A follower or observer, whose global sessions the leader expires.
    Learned {
        /// The local sessions, if they are enabled.
        local: Option<ExpiryBuckets>,
        /// The global sessions, with their timeouts in milliseconds.
        global: Vec<(SessionId, i32)>,
    },
}

impl Default for Sessions {
    fn default() -> Self {
        Sessions::Tracked { local: None, global: Vec::new() }
    }
}

/// Numbers of data watches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct WatchSummary {
    /// Connections that have set a data watch, even if all their watches have fired.
    pub connections: usize,
    /// Distinct paths.
    pub paths: usize,
    /// The number of watches, each a pair of connection and path.
    pub total: usize,
}

/// Bytes on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Sizes {
    /// The total size of the files in the snapshot directory.
    pub data_dir: u64,
    /// The total size of the files in the transaction log directory.
    pub log_dir: u64,
}

/// The settings that `conf` prints.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    /// Port for clients, -1 without one.
    pub client_port: i32,
    /// Port for TLS clients, -1 without one.
    pub secure_client_port: i32,
    /// The snapshot directory, including `version-2`.
    pub data_dir: String,
    /// The transaction log directory, including `version-2`.
    pub data_log_dir: String,
    /// The value of `tickTime`.
    pub tick_time_ms: i32,
    /// The maximum number of connections from one address.
    pub max_client_cnxns: i32,
    /// The minimum session timeout that the server negotiates.
    pub min_session_timeout_ms: i32,
    /// The maximum session timeout that the server negotiates.
    pub max_session_timeout_ms: i32,
    /// The configured listen backlog; -1 for the system default.
    pub client_port_listen_backlog: i32,
    /// The server id; 0 on a standalone server.
    pub server_id: i64,
    /// The additional settings that `conf` prints on a member of an ensemble.
    pub member: Option<MemberSettings>,
    /// The text of zoo.cfg as found at the start, without its secrets; not shown by members of an ensemble.
    pub text: Option<String>,
}

/// The additional settings that `conf` prints on a member of an ensemble.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemberSettings {
    /// Ticks that a follower may take to connect and synchronize.
    pub init_limit: i32,
    /// Ticks without a packet after which a leader and a follower disconnect.
    pub sync_limit: i32,
    /// Always 3.
    pub election_alg: i32,
    /// Ports of this server for elections.
    pub election_ports: Vec<u16>,
    /// Ports of this server for the quorum.
    pub quorum_ports: Vec<u16>,
    /// Whether this member is an observer.
    pub observer: bool,
    /// The configuration as text, without a newline at its end; not shown by a read-only server.
    pub membership: Option<String>,
}

/// An ensemble as one of its members sees it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ensemble {
    /// This member's server id.
    pub my_id: i64,
    /// This member's quorum addresses.
    pub own_quorum: Endpoints,
    /// This member's election addresses.
    pub own_election: Endpoints,
    /// The member's client address, if its server line has one.
    pub own_client: Option<String>,
    /// The leader's server id and host names.
    pub leader: Option<(i64, String)>,
    /// The voters, ordered by server id.
    pub voters: Vec<Voter>,
    /// Observers that follow this server.
    pub observers: Vec<Observer>,
}

/// Hosts and ports, as configured.
#[derive(Debug, Clone, Default)]
pub(crate) struct Endpoints(pub Vec<(String, u16)>);

/// A member that votes.
#[derive(Debug, Clone)]
pub(crate) struct Voter {
    /// The server id.
    pub id: i64,
    /// The quorum addresses, to which learners connect.
    pub quorum: Endpoints,
    /// The election addresses.
    pub election: Endpoints,
    /// The member's client address, if its server line has one.
    pub client: Option<String>,
}

/// An observer that follows this server.
#[derive(Debug, Clone)]
pub(crate) struct Observer {
    /// The server id.
    pub id: i64,
    /// The remote address of the observer's connection.
    pub remote: SocketAddr,
    /// When the connection was established, in milliseconds since the Unix epoch.
    pub established_ms: i64,
    /// Packets that wait to be sent.
    pub queued: u64,
    /// The total size of the queued packets.
    pub queued_bytes: usize,
    /// Packets received.
    pub received: u64,
    /// Packets sent.
    pub sent: u64,
    /// Requests received.
    pub requests: u64,
    /// The zxid of the latest packet to the observer that carried a zxid.
    pub last_zxid: i64,
}
