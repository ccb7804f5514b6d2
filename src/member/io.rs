//! The interface between the core and a driver: inputs, outputs, disk jobs and access to the tree.
//!
//! A driver follows three rules:
//!
//! 1. It queues the outputs of a step in their order before it lets another step begin. Socket writes, wake-ups and
//!    disk jobs follow afterwards.
//! 2. It answers each [`Job`] with exactly one [`Input::JobDone`], or stops the process if the job fails. At most one
//!    barrier job and one other job are outstanding.
//! 3. A reactor learns whether it is paused, then takes its deliveries and reads the tree under one hold of the read lock. The core delivers replies
//!    and watch events while it holds the write lock, so they become visible with the change that caused them.

use crate::config::Ensemble;
use crate::consensus::election::Notification;
use crate::consensus::extension::Extension;
use crate::consensus::rehearsal::{DialTimes, RehearsalStep};
use crate::consensus::zab::{LinkId, Packet, ServerId};
use crate::disk::markers::{Committed, MemberState};
use crate::disk::{EpochFile, Epochs};
use crate::lineage::Lineage;
use crate::reactor::messages::Delivery;
use crate::reactor::{Common, Submission};
use crate::state::engine::ConnectionKey;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;
use bytes::Bytes;

/// The time of a step. [`super::Stall::now`] makes one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Now {
    /// The monotonic clock, in microseconds.
    pub us: i64,
    /// The wall clock, for transactions and session ids.
    pub wall_ms: i64,
    /// Input has been read up to this monotonic time. Timeouts are measured against it, so a pause expires nothing.
    pub read_until_ms: i64,
    /// The length of the current or just finished stall, or 0.
    pub stalled_ms: i64,
}

impl Now {
    /// The monotonic clock, in milliseconds.
    pub(crate) fn ms(self) -> i64 {
        self.us / 1_000
    }

    /// How long a peer or client has been silent, if it was last heard at `heard_ms`. Time whose input is still unread
    /// does not count.
    pub(crate) fn silence_ms(self, heard_ms: i64) -> i64 {
        (self.read_until_ms - heard_ms).max(0)
    }
}

/// Something that happened to a member.
pub(crate) enum Input {
    /// The driver is ready. Sent once; timers and the first election begin with it.
    Start,
    /// [`super::Member::next_deadline`] has passed. An early one does no harm.
    Timeout,
    /// A batch of one reactor. It is dropped if all clients were disconnected after the reactor gathered it.
    Requests {
        /// `Reactor::generation` when the batch was taken.
        generation: u64,
        /// When the reactor began to wait for the core, for metrics.
        since_us: i64,
        submissions: Vec<Submission>,
    },
    /// A client connection ended. Its session lives on.
    ClientClosed { session: SessionId, connection: ConnectionKey },
    /// An election notification.
    Vote { from: ServerId, notification: Notification, extension: Option<Extension> },
    /// A voter's election port cannot be reached, or has closed its connection.
    VoterUnreachable(ServerId),
    /// A leader hands over to this server, or to the one that [`crate::consensus::successor`] chooses.
    MoveLeader(Option<ServerId>),
    /// A fresh rehearsal is wanted. [`super::Member::rehearsal`] has its result once it has ended.
    Rehearse,
    /// The result of an [`Output::Rehearse`].
    Rehearsed(RehearsalOutcome),
    /// The quorum port of an [`Output::Listen`] could not be bound for a while. The driver keeps trying.
    ListenFailed(String),
    /// A quorum connection is established and authenticated: the one of an [`Output::Dial`], or an accepted one. The
    /// driver numbers accepted links from 1 and never reuses a number.
    PeerOpened(LinkId),
    /// A quorum connection ended, or an [`Output::Dial`] failed. Unknown links are ignored.
    PeerClosed { link: LinkId, reason: Disconnect },
    /// Packets that arrived together. A batch ends after a TRUNC or SNAP packet, and the driver reads no further from
    /// a link until [`super::Member::wants_packets`] allows it. An empty batch says that a large packet is arriving.
    Packets { link: LinkId, packets: Vec<Packet> },
    /// An [`Output::Transfer`] was written to the socket.
    Transferred(LinkId),
    /// Nothing of a [`Transfer::Log`] with a `head` was sent: the log files lack a part of it, or it is too large.
    TransferRefused(LinkId),
    /// The log is durable up to this transaction.
    Logged(Zxid),
    /// The result of a [`Job`].
    JobDone(Done),
    /// Replaces all data of a standalone server; answered by [`Output::Restored`]. The driver keeps other snapshots
    /// from being written until then.
    Restore(Box<Tree>),
    /// Stops gracefully; answered by [`Output::Stopped`].
    Shutdown,
    /// Stops at once and applies everything that is logged, as a restart would, so that the tree can be saved.
    Abort,
    /// Ends the current election with an arbitrary leader. Zab must be safe with any leader.
    #[cfg(any(test, feature = "simulation"))]
    FalseElection(ServerId),
}

/// Why a quorum connection ended or was never established.
#[derive(Debug, Clone)]
pub(crate) enum Disconnect {
    /// No TCP connection could be made.
    Unreachable(String),
    /// The other end closed or reset the connection, during the handshake or later.
    ClosedByPeer,
    /// Any other failure of the handshake or the connection.
    Failed(String),
}

/// Something that the driver must do.
#[derive(Debug)]
pub(crate) enum Output {
    /// Sends an election notification, dialling if necessary. It replaces one that is still queued for that server.
    /// One that carries a voter's report replaces only an earlier report.
    SendVote { to: ServerId, notification: Notification, extension: Option<Extension> },
    /// Dials the election ports of the servers that have had no connection for this long.
    RedialVoters { after_ms: i64 },
    /// The election has lasted this long: log [`super::Member::explain_election`].
    NoQuorum { seconds: i64 },
    /// The active or the proposed configuration has changed. Election connections begin anew.
    Configuration(Box<Configuration>),
    /// Makes one attempt to connect and authenticate; answered by [`Input::PeerOpened`] or [`Input::PeerClosed`].
    Dial { link: LinkId, to: ServerId, port: Port, timeout_ms: i64 },
    /// Accepts quorum connections on this port, retrying the bind if it fails, or on none.
    Listen(Option<Port>),
    /// Runs a step of a rehearsal. Nothing else may wait for it.
    Rehearse(RehearsalTask),
    /// Sends an encoded packet.
    Send { link: LinkId, packet: Bytes },
    /// Sends bulk data to a learner, after the packets that are queued for it. Answered by [`Input::Transferred`],
    /// [`Input::TransferRefused`] or [`Input::PeerClosed`]. Nothing else is sent on the link until then.
    Transfer { link: LinkId, what: Transfer },
    /// Writes as much of the queued packets as the socket accepts, and closes it. A reason is given if the peer is at
    /// fault.
    Close { link: LinkId, why: Option<String> },
    /// Appends a record to the log; answered by [`Input::Logged`]. `since_us` is when its request was taken.
    Append { zxid: Zxid, record: Bytes, since_us: i64 },
    /// The records of later [`Output::Append`]s must not be written before the matching [`Output::ResumeLog`].
    PauseLog,
    /// Ends the oldest pause of the log.
    ResumeLog,
    /// Runs a disk job; answered by [`Input::JobDone`].
    Job(Job),
    /// Records what is committed, in order with the jobs that are not barriers. Only a shutdown waits for it, and a
    /// later one may replace it.
    SaveCommitted(Committed),
    /// Begins a snapshot in the background, unless the last transaction has one. Nothing waits for it. It `is_extra` if
    /// Apache ZooKeeper would have written none, and must then displace no other snapshot.
    TakeSnapshot { is_extra: bool },
    /// This reactor has deliveries.
    Wake(u16),
    /// The status has changed.
    Status(Status),
    /// For the audit log: the ephemeral nodes that a closed session had, and whether each still existed.
    Audit { session: SessionId, ephemerals: Vec<(String, bool)> },
    /// The end of an [`Input::Restore`]: the zxid of the restored tree, or `None` if the old data is served again.
    Restored(Option<Zxid>),
    /// The core has stopped. The driver writes out the log, sends what is queued for peers and clients, and then
    /// closes all links.
    Stopped,
    /// The process must end.
    Fatal(Fatal),
}

/// The configurations of the ensemble, for whatever dials, listens and reports.
#[derive(Debug, Clone)]
pub(crate) struct Configuration {
    pub active: Ensemble,
    pub proposed: Option<Ensemble>,
}

/// A port on which learners connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    /// The leader's quorum port.
    Quorum,
    /// A follower's `observerMasterPort`.
    ObserverMaster,
}

/// A step of a rehearsal. It uses the code of a real election, but changes no data file and sends no Zab packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RehearsalTask {
    /// Makes the durable writes of an election, on scratch files. Unless it `is_thorough`, it changes no directory.
    /// Answer: [`RehearsalOutcome::Written`].
    Write { is_thorough: bool },
    /// Opens the quorum port. An [`Output::Listen`] for that port takes it over, and then no answer may follow.
    /// Answer: [`RehearsalOutcome::Listening`] or [`RehearsalOutcome::PortShared`].
    Listen,
    /// Closes the quorum port, unless it was taken over.
    StopListening,
    /// Connects to a voter's quorum port, authenticates, and exchanges a packet that is larger than the MTU.
    /// Answer: [`RehearsalOutcome::Dialled`].
    Dial { round: i64, to: ServerId, timeout_ms: i64 },
    /// Connects to a voter's election port, and closes without a byte. A greeting would replace the live connection.
    /// Answer: [`RehearsalOutcome::Probed`].
    Probe { round: i64, to: ServerId, timeout_ms: i64 },
}

/// The result of a [`RehearsalTask`]. An error has its cause.
#[derive(Debug)]
pub(crate) enum RehearsalOutcome {
    /// How many milliseconds the write of an epoch would take.
    Written(Result<i64, String>),
    Listening(Result<(), String>),
    /// The quorum port is in use, and these members on the same host have it in their server lines too.
    PortShared {
        sharers: Vec<ServerId>,
        cause: String,
    },
    Probed {
        round: i64,
        to: ServerId,
        is_open: bool,
    },
    Dialled {
        round: i64,
        to: ServerId,
        result: Result<DialTimes, (RehearsalStep, String)>,
    },
}

/// Bulk data for a learner that synchronizes.
#[derive(Debug)]
pub(crate) enum Transfer {
    /// Nothing more: answered when the queued packets are written, which limits the memory that a DIFF takes.
    Queued,
    /// The transactions after `from` and up to `to` from the log files, preceded by the encoded packet `head`. With a
    /// `head`, the driver first checks that the files hold all of them, within `snapshotSizeFactor` unless the
    /// transfer `is_unlimited`.
    Log { member: ServerId, head: Option<Bytes>, from: Zxid, to: Zxid, is_unlimited: bool },
    /// A fuzzy snapshot of the tree.
    Snapshot,
}

/// Work on files. The first seven are barriers: until one is done, the core holds back its later outputs and defers
/// other inputs, so the driver may run it on any thread, outside its lock.
#[derive(Debug)]
pub(crate) enum Job {
    /// Writes an epoch file durably, and beside it the state of self-healing. Answer: [`Done::Saved`].
    WriteEpoch(EpochFile, i64, Option<Box<MemberState>>),
    /// Passes the change to the driver's `Membership`, which saves it. Answer: [`Done::Saved`].
    SaveMembership(Box<MembershipChange>),
    /// Saves the state of self-healing. Answer: [`Done::Saved`].
    SaveMemberState(Box<MemberState>),
    /// Sets all snapshots and logs aside for this reason, before a [`Job::InstallSnapshot`]. Answer: [`Done::Saved`].
    /// No purge removes them if they may be the only copy of acknowledged writes. They stay ordinary history if they
    /// are an intact prefix of the snapshot `prefix_of`.
    SetDataAside { reason: String, is_only_copy: bool, prefix_of: Option<Zxid> },
    /// Durably replaces the record of what is committed with an earlier one. Answer: [`Done::Saved`].
    LowerCommitted(Committed),
    /// Removes the marker of an incomplete SNAP sync. A failure is only logged. Answer: [`Done::Saved`].
    CompleteSync,
    /// Reads `oraclePath`. Answer: [`Done::Oracle`].
    ReadOracle,
    /// [`Job::SaveMembership`] for a member that goes on serving. Answer: [`Done::MembershipSaved`].
    SaveMembershipInBackground(Box<MembershipChange>),
    /// Writes every appended record and closes the log file. Then a member of an ensemble reads its epochs, given
    /// that its log ends at `last`. Answer: [`Done::Flushed`].
    FlushLog { last: Zxid },
    /// TRUNC sync to the tree's last transaction: removes the later ones from the log. A running snapshot continues.
    /// Answer: [`Done::LogCut`] or [`Done::CannotTruncate`].
    CutLog(Zxid),
    /// Any other TRUNC sync: ends a running snapshot, truncates the log, drops the tree and loads the files again.
    /// The flag says that clients were last served at this transaction or an earlier one, and no snapshot was received since.
    /// Answer: [`Done::Reloaded`] or [`Done::CannotTruncate`].
    Truncate(Zxid, bool),
    /// SNAP sync: ends a running snapshot, drops the tree and reads a snapshot from the link.
    /// Answer: [`Done::Received`], or [`Done::Reloaded`] with a failure. After `Received`, no snapshot may begin
    /// until the [`Job::InstallSnapshot`] or [`Job::Reload`] that follows is done.
    ReceiveSnapshot { link: LinkId, zxid: Zxid },
    /// Writes the received tree, which is now the shared one, and ends the older history. The leader's lineage shows
    /// which of its transactions were never committed. Answer: [`Done::Installed`].
    InstallSnapshot(Zxid, Box<Lineage>),
    /// Loads the files again, because the received tree is refused. Answer: [`Done::Reloaded`].
    Reload,
    /// Ends a running snapshot, drops the tree and builds it from the files, which end at this transaction. No
    /// snapshot may begin until it is done. Answer: [`Done::Rebuilt`].
    RebuildTree(Zxid),
    /// Writes the restored tree, which is now the shared one. Answer: [`Done::RestoreSaved`].
    SaveRestored,
}

impl Job {
    /// Whether the core waits for this job before it does anything else.
    pub(crate) fn is_barrier(&self) -> bool {
        use Job::{
            CompleteSync, LowerCommitted, ReadOracle, SaveMemberState, SaveMembership, SetDataAside, WriteEpoch,
        };
        matches!(
            self,
            WriteEpoch(..)
                | SaveMembership(_)
                | SaveMemberState(_)
                | SetDataAside { .. }
                | LowerCommitted(_)
                | CompleteSync
                | ReadOracle
        )
    }
}

/// A call of `Membership` that the core has already made on its copy without files.
#[derive(Debug)]
pub(crate) enum MembershipChange {
    /// `Membership::propose`.
    Propose(Ensemble),
    /// `Membership::activate`.
    Activate(Ensemble),
}

/// The result of a [`Job`].
pub(crate) enum Done {
    Saved,
    MembershipSaved,
    /// Whether the oracle lets this server decide alone.
    Oracle(bool),
    /// The epochs on disk; `None` on a standalone server.
    Flushed(Option<Epochs>),
    /// The tree as the files hold it. `is_partial`: they hold an incomplete SNAP sync. `loss`: why they
    /// cannot be used. `failure`: why the leader's snapshot could not be read.
    Reloaded {
        tree: Box<Tree>,
        is_partial: bool,
        loss: Option<String>,
        failure: Option<String>,
    },
    LogCut,
    /// No snapshot is old enough for this truncation. Neither the files nor the tree have changed.
    CannotTruncate(String),
    /// The leader's snapshot, with its zxid set.
    Received(Box<Tree>),
    Installed,
    Rebuilt(Box<Tree>),
    /// Whether the restored tree is on disk. If not, the files are unchanged.
    RestoreSaved(bool),
}

/// Why a member cannot continue.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fatal {
    /// For `syncLimit`, every leader has had an older epoch than this server's data, and self-healing is off.
    ForeignData { own_epoch: i64, leader_epoch: i64 },
}

/// What a server is to its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Standalone,
    /// There is no leader, or no connection to it. Clients are not served.
    Looking,
    /// Synchronizing with a leader, or as a leader with a quorum. Clients are not served.
    Syncing,
    Leading,
    Following,
    Observing,
    /// There has been no leader for a while. Read-only clients are served.
    ReadOnly,
}

impl Mode {
    /// Whether clients are served.
    pub(crate) fn serves(self) -> bool {
        !matches!(self, Mode::Looking | Mode::Syncing)
    }

    /// Whether writes are forwarded to a leader.
    pub(crate) fn forwards(self) -> bool {
        matches!(self, Mode::Following | Mode::Observing)
    }
}

/// What reactors, disk threads and admin commands know about the member without asking it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    pub mode: Mode,
    /// A shutdown has begun: no more writes are taken.
    pub is_stopping: bool,
    /// This member lags so far that its clients would be better off on another one.
    pub is_behind: bool,
    /// The time for which a write of this member travels between the members while nothing queues. It is 0 on a local
    /// network.
    pub transit_ms: i64,
    /// The first zxid of the epoch in which clients are served, or 0.
    pub epoch_start: Zxid,
    /// The same, but it outlasts the epoch: a client that has seen this zxid may return in read-only mode.
    pub last_epoch_start: Zxid,
    /// This server's share of `globalOutstandingLimit` is the limit divided by this.
    pub outstanding_divisor: i32,
    /// The outstanding requests that fit on a long link to the other members, or 0.
    pub link_capacity: i32,
    /// When clients began to be served. When it changes, the statistics of `stat` begin anew, as in Apache ZooKeeper.
    pub serving_since_ms: i64,
}

impl Status {
    /// The status of a member of an ensemble before its first leader.
    pub(crate) const INITIAL: Status = Status {
        mode: Mode::Looking,
        is_stopping: false,
        is_behind: false,
        transit_ms: 0,
        epoch_start: Zxid::ZERO,
        last_epoch_start: Zxid::ZERO,
        outstanding_divisor: 1,
        link_capacity: 0,
        serving_since_ms: 0,
    };

    /// Whether this member has begun to serve in its current role. A leader may be handing over by now.
    pub(super) fn is_in_epoch(&self) -> bool {
        self.epoch_start != Zxid::ZERO
    }

    /// The epoch in which this member serves, or 0.
    pub(super) fn epoch(&self) -> i64 {
        self.epoch_start.epoch().into()
    }
}

/// How long a hold of the tree's lock was waited for, and how long it lasted. Used for metrics only.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LockTimes {
    pub waited_us: u64,
    pub held_us: u64,
}

/// The tree and the mailboxes, which the core shares with the reactors. The mailbox methods may be called during
/// `read` and `write`.
pub(crate) trait SharedTree {
    /// Reads the tree beside other readers.
    fn read<R>(&self, visit: impl FnOnce(&Tree) -> R) -> R;
    /// The same, measured.
    fn read_timed(&self, visit: impl FnOnce(&Tree)) -> LockTimes;
    /// Changes the tree, excluding all readers.
    fn write(&self, change: impl FnOnce(&mut Tree)) -> LockTimes;
    /// Adds to a reactor's mailbox without waking it.
    fn deliver(&self, reactor: u16, delivery: Delivery);
    /// The bytes of replies in a reactor's mailbox.
    fn undelivered_bytes(&self, reactor: u16) -> usize;
    /// Tells which reactors need a change or a renewed lease.
    fn common(&self) -> &Common;
    /// Pauses or resumes all reactors; the two alternate. A reactor that sees the change also sees the earlier deliveries.
    fn pause_reactors(&self, is_paused: bool);
}
