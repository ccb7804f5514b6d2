//! Known safety bugs that the simulator can reintroduce, to prove that its checkers find them. Outside tests and the
//! feature `simulation`, [`is`] always returns false and the bugs are compiled out.
//!
//! Must not depend on any other module.

macro_rules! mutants {
    ($($name:ident = $text:literal,)*) => {
        /// A bug that the simulator can enable. Its description cites the ZooKeeper JIRA number, if any.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub enum Mutant { $($name,)* }

        impl Mutant {
            /// Every mutant, in the order of declaration.
            pub const ALL: &'static [Mutant] = &[$(Mutant::$name),*];

            /// Describes the faulty behaviour.
            pub fn text(self) -> &'static str {
                match self { $(Mutant::$name => $text,)* }
            }
        }
    };
}

mutants! {
    AckBeforeSync = "a proposal is acknowledged before it is on disk (3023, 4646)",
    EpochBeforeHistory = "the current epoch is written before the history of the leader is on disk (4643)",
    NewLeaderAckBeforeLog = "NEWLEADER is acknowledged before the history of the leader is on disk (3911, 4646)",
    AcceptedEpochLate = "ACKEPOCH is sent before the accepted epoch is on disk",
    LeaderInfoBeforeEpoch = "LEADERINFO is sent before the leader's accepted epoch is on disk",
    EpochOfLeaderAlone = "a new epoch is derived only from the leader's own accepted epoch",
    RejoinedAcksCount = "acknowledgements from a learner's closed connection count for its next one",
    DecidedTakenBack = "a learner truncates transactions that a quorum has logged while the leader's disk lags",
    AnyAckEpochCounts = "ACKEPOCH with -1 counts towards the quorum",
    LongerHistoryIgnored = "a follower with a more recent history than the leader's is accepted",
    ServesBeforeQuorum = "a leader serves before a quorum has its history",
    ForwardingLate = "proposals are forwarded to a learner only after it has synced (3104)",
    PendingDropped = "proposals that are pending at UPTODATE are dropped (4785)",
    PendingCommitted = "proposals that are pending at UPTODATE count as committed",
    AppliedBeforeLogged = "commits are applied before they are in the local log (4882)",
    SyncAnsweredAtOnce = "sync is answered before the earlier proposals are committed",
    VoteIgnoresLog = "votes are compared by epoch and id, not by the log",
    VoteOfCommitted = "a vote carries the last committed zxid instead of the last logged one",
    TruncKeepsSnapshots = "TRUNC leaves newer snapshots in place (4837)",
    LogsBeforeCopyStay = "logs from before a SNAP sync are kept, and appear to lead up to the snapshot (2846)",
    CopyPassedOver = "logs that a Java server kept from before a SNAP sync appear to continue past it (2846 class)",
    CutOffCopyStays = "a start after an interrupted SNAP sync keeps the files of both histories (2846 class)",
    CopyBeforeForgotten = "an incomplete SNAP sync counts as complete once the next one begins",
    FailedSyncIgnored = "a failed fsync of the log is ignored (4882)",
    LogNameNotSynced = "the directory is not fsynced after a log is created (ZOOKEEPER-2003 class)",
    StartTrustsNames = "a start acts on names of files that a killed server had not made durable (2003 class)",
    SnapshotNotSynced = "a snapshot is renamed without an fsync (2872)",
    SnapshotNamedLate = "a snapshot is named by the last transaction at its end (3127 class)",
    UncommittedTreeKept = "after TRUNC the tree in memory stays as it was (2845, 5094)",
    PartialCopyKept = "the znodes of an interrupted snapshot transfer stay in the tree (3642)",
    StaleLogWriter = "records that are queued for the log at the end of a role are written in the next (4712)",
    ProposedInForce = "a joining learner treats a proposed configuration as committed",
    ProposedForgotten = "a follower acknowledges a proposed configuration and does not keep it",
    ReconfiguredByTheNewAlone = "a reconfiguration is committed by a quorum of the new configuration alone",
    ReadsBeforeDelivered = "a reactor reads before it has processed the applied changes: a reply overtakes an event",
    MissedNotTold = "setWatches registers the watches but sends no events for missed changes",
    EphemeralsSurvive = "closeSession leaves the ephemerals in the tree of a follower (2355)",
    FailureToldAsDone = "a failed write gets a successful reply",
    LivingSessionRefused = "a leader reports a live session to other members as expired",
    ResumeReadsAhead = "a resumed session reads before its earlier write is applied",
    AbandonedRequestAccepted = "a request is accepted from a connection that its session has left",
    RequestSurvivesRoleChange = "a request that a reactor gathered in one role is taken in the next",
    MovedRequestRelayed = "an observer master relays a request of a session that has moved",
    ExpiredBeforeClose = "a session is reported as expired before its close is proposed",
    EmptyVoterCounts = "a voter that has lost its data counts towards the quorum of a new leader",
    DamagedMemberVotes = "a member whose files are damaged votes as a new one",
    CommittedDiscarded = "a member gives up committed transactions for a leader that lacks them",
    StandaloneRunIgnored = "a member rejoins with what a standalone server wrote to its directory",
    DivergenceServed = "a member goes on serving after a digest mismatch",
    DisputedTreeLeads = "a member whose tree differs from its leader's keeps that tree and may be elected",
    FingerprintIgnored = "a learner compares only the digests of transactions, and nothing in a sync or while idle",
    MemoryNotVerified = "a flipped bit in memory stays until a write or a snapshot meets it",
    SnapshotNotVerified = "a flipped bit in memory is written to a snapshot, or sent to a learner",
    EarlierVotersIgnored = "a leader with a changed server list needs no majority of the earlier one",
    SyncUnconfirmed = "a leader answers a sync without asking a quorum whether it still leads",
    HeldWriteRepeated = "a held write is submitted again although the new history has it",
    HeldPastExpiry = "a connection is held beyond the time at which its session may expire",
    UncommittedResultsDelivered = "held clients get replies and watch events before they are known to be committed",
    AnswersUntilClose = "a member answers until it closes a connection, so a pause leaves the client connected",
    ClaimsIgnored = "a leader expires a session while a learner's lease for it runs",
    LeaseWithoutQuorum = "a leader renews leases without asking a quorum whether it still leads",
    SilentLeaderStays = "followers wait for syncLimit although a quorum finds the leader silent",
    LeavesWithoutPreVote = "a follower leaves a silent leader without asking the other voters",
    ClientsWaitForSlowDisk = "a member with a slow disk applies nothing ahead of its log",
    DiskJudgedAlone = "a disk counts as sick although those of a quorum are as slow",
    SnapshotAheadOfLog = "a snapshot is completed before the log has all transactions that it shows",
    WatermarkStalls = "durableZxid is not raised after an fsync, so a lost log goes unnoticed",
    WatermarkNotLowered = "durableZxid stays above the end of a truncated log",
    LineageIgnored = "a member does not compare its lineage with those of its peers",
    ProgressIgnored = "a member counts although a peer knows that it has acknowledged more than it has",
    IncompleteVoterCounts = "a member whose files are an incomplete copy counts like an intact one",
    SnapshotAfterElection = "mild: a replaced leader with uncommitted proposals gets a snapshot in place of a TRUNC",
    LagDisconnects = "mild: a member that is behind disconnects its clients, although their leases run",
    ElectionRestartsTimeouts = "mild: every early election gives a dead client's session a new timeout",
    ProofsBehindWrites = "mild: writes queue on the links without a limit, and all heartbeats wait behind them",
    RivalWritesIgnored = "a majority drops the writes that a member has taken on its own (R1)",
    GenerationIgnored = "a member does not give way to a choice that has been served (R2)",
    ForgottenChoiceWins = "a member gives way to a choice although it has served since the command (R3)",
    LeadersClientsFirst = "mild: the writes of a leader's own clients overtake those that its learners forward",
    DialTimeoutFixed = "mild: each attempt to connect to a leader is given up after one second",
    UndecidedApplied = "a member applies its uncommitted proposals when its role ends, so that a TRUNC reloads the tree",
    UndecidedSkipped = "a TRUNC leaves the proposals that the leader has kept unapplied, and reloads the tree for them",
    SyncConfirmedBySender = "a leader answers a forwarded sync at once, although it and the sender are no quorum",
}

#[cfg(any(test, feature = "simulation"))]
mod chosen {
    use super::Mutant;
    use std::cell::Cell;

    thread_local! {
        static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Enables one mutant, or none, on the current thread.
    pub fn choose(mutant: Option<Mutant>) {
        CHOSEN.set(mutant);
    }

    /// Whether this mutant is enabled on the current thread.
    pub fn is(mutant: Mutant) -> bool {
        CHOSEN.get() == Some(mutant)
    }
}

#[cfg(any(test, feature = "simulation"))]
pub use chosen::{choose, is};

/// Always false: a production build contains no mutants.
#[cfg(not(any(test, feature = "simulation")))]
pub const fn is(_: Mutant) -> bool {
    false
}
