//! What a run counts: the faults that it injected, and the situations that it reached. A long run fails if a counter
//! stays at zero, because the checkers then had nothing to check. A name that begins with a mode occurs only in that mode.

macro_rules! counters {
    ($(#[$doc:meta])* $kind:ident, $names:ident: $($name:ident = $text:literal,)*) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $kind { $($name,)* }

        /// The names of the counters, in their order.
        pub const $names: &[&str] = &[$($text),*];
    };
}

counters! {
    /// A fault that was injected.
    Fault, FAULTS:
    Kill = "process killed",
    PowerCut = "power cut",
    PowerDuringStart = "power cut during start",
    DiesBetweenOutputs = "death between two outputs",
    PowerInDiskCall = "power cut or kill inside a disk operation",
    DiskFailure = "process ended by its disk",
    SyncError = "fsync failed",
    ShortWrite = "short write",
    DiskFull = "write refused, disk full",
    SlowSync = "slow fsync",
    HungDisk = "disk hangs",
    NarrowLink = "narrow link",
    CutThenPause = "member cut off, then paused",
    Leftovers = "SNAP sync as by a Java server: the old files stay",
    ConnectionBroken = "connection broken",
    MessageLost = "message lost with its connection",
    VoteLost = "vote lost",
    Delay = "message delayed",
    PartitionTwoWay = "partition, both ways",
    PartitionOneWay = "partition, one way",
    MessageStalled = "message stalled by a partition",
    Pause = "process paused",
    ReactorPause = "reactor paused with a batch in hand",
    ClockJump = "clock jump",
    WallClockJump = "wall clock set",
    ClientMoved = "client moved",
    ClientAway = "client away for about its session timeout",
    FalseElection = "election decided by chance",
    MoveLeader = "operator moves the leader",
    BitFlip = "bit flipped in a file",
    ZeroedSector = "sector zeroed",
    LostFile = "file lost",
    Wipe = "disk wiped",
    Rollback = "disk rolled back to an old image",
    Restored = "directory replaced by a copy of its files",
    LiveCopy = "directory replaced by a copy from the running server",
    Cloned = "directory replaced by another member's",
    ForeignDirectory = "directory of a second ensemble",
    ForkedDirectory = "disaster: directory of a clone of the ensemble",
    LateVolume = "volume mounted late",
    ReadError = "file unreadable",
    FilesRemoved = "directories removed under the running server",
    StandaloneRun = "standalone run on a member's directory",
    ServerListChanged = "start with five server lines in place of three",
    MemoryFlip = "bit flipped in memory",
    Rejoin = "directory emptied by recover --rejoin",
    LearnerDiverged = "strict: transaction applied wrongly by a learner",
    LeaderDiverged = "strict: transaction applied wrongly by a leader",
    MajorityWiped = "disaster: all members but one wiped",
}

counters! {
    /// A situation that a checker or the core has special rules for.
    Situation, SITUATIONS:
    Standalone = "strict: commit on a standalone server",
    Restore = "strict: restore from a backup",
    SecondReactor = "batch of a second reactor",
    StaleBatch = "batch submitted in a later role than it was gathered in",
    PacketBatch = "several packets in one batch",
    ResumedBehindWrites = "session resumed behind its earlier writes",
    SessionMoved = "write refused, session moved",
    LocalSession = "write of a local session",
    SessionUpgrade = "local session upgraded",
    LocalEphemeralRefused = "ephemeral node refused to a local session",
    ReadOnlyRead = "read in read-only mode",
    ReadOnlyWrite = "write refused in read-only mode",
    ObserverMaster = "observer synchronized by a follower",
    RelayRefused = "follower refuses to relay a moved session's write",
    OracleCommit = "strict: commit by one of two voters and the oracle",
    ContainerDeleted = "empty container deleted",
    TtlExpired = "TTL node expired",
    OrphanDeleted = "strict: orphaned ephemeral node deleted",
    Stall = "timeouts suspended by a stall or pause",
    InlineWrite = "strict: log written inline",
    SyncDuringPurge = "purge step waited for a TRUNC or SNAP sync",
    PowerCutInPurge = "power cut in a purge step",
    Shutdown = "graceful shutdown",
    ShutdownWithWrites = "graceful shutdown with writes in flight",
    Abort = "abort",
    NoAuth = "write refused by an ACL",
    UnfitRequest = "undecodable write answered",
    SyncLimited = "observer waited for its SNAP sync",
    Backpressure = "learner stopped reading for its log",
    Held = "connection held through an election",
    OutputWithheld = "output withheld for lack of a lease",
    AppliedAhead = "transaction applied ahead of a slow log",
    LeaseChecked = "strict: session expired while its client had a connection",
    SingleFault = "strict: one partial failure of a healthy ensemble",
    LinearizableRead = "linearizable read",
    KeeperRead = "read in ClickHouse Keeper's dialect",
    KeeperWrite = "write in ClickHouse Keeper's dialect",
    Healed = "member serves again after an accident",
    DataReplaced = "damaged or diverged data replaced by the leader's",
    ScrubRepair = "damaged file replaced by scrubbing",
    Rescued = "state saved from memory",
    RoomMade = "restart after a full disk",
    HeldBack = "member kept down until a quorum has moved on without it",
    WritesDropped = "acknowledged writes set aside",
    BeyondBudget = "disaster: fault budget exceeded",
    RecoveredAlone = "disaster: ensemble recovers without its operator",
    OperatorChose = "disaster: operator chooses a history",
}
