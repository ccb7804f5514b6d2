//! Zab's discovery, synchronization and broadcast phases as deterministic state machines (Junqueira, Reed, Serafini:
//! "Zab: High-performance broadcast for primary-backup systems"). Packets, log syncs and the time come in. [`Output`]s
//! go out, and the caller must perform them in order. A standalone server is a leader with a quorum of one.
//!
//! Must not depend on sockets, clocks, threads, the data tree or leader election, which is in
//! [`quorum`](crate::quorum).

pub mod catch_up;
mod history;
mod leader;
#[cfg(test)]
mod leader_tests;
mod learner;
#[cfg(test)]
mod learner_tests;
mod observers;
pub mod packet;
mod rejection;
mod voters;

pub use history::{History, Lacks, Plan};
pub use leader::{Client, Leader, Learners, Membership, Pending};
pub(crate) use leader::{Safeguards, Shortfall};
pub use learner::{LEADER, Learner};
pub use packet::{PROTOCOL, Packet, kind};
pub(crate) use rejection::Rejection;
pub use voters::Voters;

use crate::disk::EpochFile;
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Id;
use bytes::Bytes;

/// In place of a zxid, a ping that only asks whether its learner is still there tells its round (`leader/doubts`).
pub(crate) const ROUNDS: std::ops::Range<i64> = i64::MIN..-1;

/// A server's id in the ensemble (`myid`).
pub type ServerId = i64;

/// A connection between two servers; never used again in a process. A learner's only one is 0.
pub type LinkId = u64;

/// Something the other side said that cannot be: its connection ends, the process lives.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Violation(pub String);

impl Violation {
    /// With this reason.
    pub fn new(why: impl Into<String>) -> Self {
        Violation(why.into())
    }
}

/// Times of an ensemble, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Times {
    /// `tickTime`.
    pub tick_ms: i64,
    /// `tickTime * initLimit`: to agree and to get in step.
    pub init_ms: i64,
    /// `tickTime * syncLimit`: to be silent.
    pub sync_ms: i64,
}

/// What has to be done now, in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// A packet leaves.
    Send {
        /// By which connection.
        link: LinkId,
        /// Encoded.
        packet: Bytes,
    },
    /// A connection ends.
    Close {
        /// Which.
        link: LinkId,
        /// Why.
        why: String,
    },
    /// An epoch goes to disk; everything behind this output must wait until it is there.
    WriteEpoch(EpochFile, i64),
    /// As learner: a transaction goes to the log. (A leader's caller hands its own to the log itself.)
    Append {
        /// Its zxid.
        zxid: Zxid,
        /// Header, body and digest.
        record: Bytes,
    },
    /// The log is to be synced, also if nothing was appended; answered by `logged`.
    Flush,
    /// Transactions up to this one are applied.
    Apply(Zxid),
    /// As leader, or as follower with observers: a learner waits to be brought up to date; answered by [`Leader::join`],
    /// [`Learner::join_observer`], or the end of the link.
    Join {
        /// Its connection.
        link: LinkId,
        /// Who.
        member: ServerId,
        /// Where its log ends.
        peer: Zxid,
    },
    /// As learner: truncate the log after this zxid (TRUNC sync).
    Truncate(Zxid),
    /// As learner: a copy of everything follows on the connection; answered by [`Learner::installed`].
    Install(Zxid),
    /// A quorum has this history: clients are served from here on.
    Serve {
        /// The epoch of the term.
        epoch: i64,
    },
    /// As leader: a voter has accepted a later epoch than this one; answered by [`Leader::outrun`].
    Outrun {
        /// Its connection.
        link: LinkId,
        /// Who.
        member: ServerId,
        /// The epoch.
        accepted: i64,
    },
    /// As leader that an oracle lets go on alone: transactions wait for its word of now; answered by [`Leader::hear_oracle`].
    AskOracle,
    /// As leader: a client of a learner wants something. As follower with observers: one of them asks the leader for it.
    Request {
        /// The learner's connection.
        link: LinkId,
        /// Session, xid, operation, record.
        data: Bytes,
        /// Who the client is.
        ids: Vec<Id>,
    },
    /// As leader: a client of a learner wants its session back; the answer goes to the link. As follower with observers: one of them
    /// asks the leader for it.
    Revalidate {
        /// The learner's connection.
        link: LinkId,
        /// Session and timeout.
        data: Bytes,
        /// It has waited for a quorum, and only its answer is left to do. Otherwise it has just come: see [`Leader::may_answer`].
        sure: bool,
    },
    /// As leader: the answer to [`Leader::refuse`].
    Refuse {
        /// Who has asked.
        client: Client,
        /// Whether it is told that its session has expired. Otherwise no quorum has answered: it loses its connection, and tries elsewhere.
        expired: bool,
    },
    /// As leader, or as follower with observers: sessions that a learner has heard, 12 bytes each.
    Touched(Bytes),
    /// As follower with observers: a sync of this observer takes its place behind those that the leader was asked for.
    SyncOf(LinkId),
    /// As learner: the leader wants to know which sessions were heard; the answer carries this zxid.
    Pong(Zxid),
    /// As learner: the oldest sync is answered.
    Synced,
    /// As learner: whether a session lives: session, answer.
    Revalidated(Bytes),
    /// A configuration was proposed, or told by the leader: it is kept on disk beside the active one.
    Seen(Bytes),
    /// A configuration is the active one from here on.
    Activate {
        /// Its text; absent when it is the one of the transaction that was applied last.
        text: Option<Bytes>,
        /// Who leads on, by the will of the old leader.
        leader: Option<ServerId>,
    },
    /// The role is over: a new election.
    End(String),
}
