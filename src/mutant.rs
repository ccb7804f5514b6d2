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
    AcceptedEpochLate = "ACKEPOCH leaves before the accepted epoch is on disk",
    LeaderInfoBeforeEpoch = "LEADERINFO leaves before the leader's accepted epoch is on disk",
    EpochOfLeaderAlone = "a new epoch looks at the leader's own accepted epoch only",
    RejoinedAcksCount = "acknowledgements of a connection that is gone count for the next one",
    DecidedTakenBack = "a learner takes back what a quorum has while the leader's own disk lags behind",
    AnyAckEpochCounts = "ACKEPOCH with -1 counts towards the quorum",
    LongerHistoryIgnored = "a follower with more history than the leader is let in",
    ServesBeforeQuorum = "a leader serves before a quorum has its history",
    ForwardingLate = "proposals go to a learner only once it is in step (3104)",
    PendingDropped = "proposals that are pending at UPTODATE are dropped (4785)",
    PendingCommitted = "proposals that are pending at UPTODATE count as committed",
    AppliedBeforeLogged = "commits are applied before they are in the own log (4882)",
    SyncAnsweredAtOnce = "sync is answered before what was proposed is committed",
    VoteIgnoresLog = "votes are compared by epoch and id, not by the log",
    VoteOfCommitted = "the vote speaks of the last committed transaction, not of the last in the log",
    TruncKeepsSnapshots = "TRUNC leaves newer snapshots in place (4837)",
    LogsBeforeCopyStay = "logs from before a copy stay, and seem to lead up to it (2846)",
    CopyPassedOver = "logs from before a copy, which Apache's server has left, seem to lead past it (2846 class)",
    CutOffCopyStays = "a start leaves the files of both histories behind a copy that was cut off (2846 class)",
    CopyBeforeForgotten = "a copy whose rest has not come passes for whole once the next one begins",
    FailedSyncIgnored = "a failed sync of the log is ignored (4882)",
    LogNameNotSynced = "the folder is not synced after a new log (ZOOKEEPER-2003 class)",
    StartTrustsNames = "a start acts on names of files that a killed server had not made durable (2003 class)",
    SnapshotNotSynced = "a snapshot is renamed without a sync of its bytes (2872)",
    SnapshotNamedLate = "a snapshot is named by the last transaction at its end (3127 class)",
    UncommittedTreeKept = "after TRUNC the tree in memory stays as it was (2845, 5094)",
    PartialCopyKept = "what has come of a broken copy stays in the tree (3642)",
    StaleLogWriter = "what waits for the log at the end of a role is written in the next (4712)",
    ProposedInForce = "a learner that joins takes a configuration that is only proposed for one in force",
    ProposedForgotten = "a follower acknowledges a proposed configuration and does not keep it",
    ReconfiguredByTheNewAlone = "a reconfiguration is committed by a quorum of the new configuration alone",
    ReadsBeforeDelivered = "a reactor reads before it has heard of what was applied: an answer overtakes an event",
    MissedNotTold = "setWatches leaves the watches and tells nothing of what was missed",
    EphemeralsSurvive = "closeSession leaves the ephemerals in the tree of a follower (2355)",
    FailureToldAsDone = "a write that has failed is answered as if it were done",
    LivingSessionRefused = "a leader tells other members that a session is no more, while it lives",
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
