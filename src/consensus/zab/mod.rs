//! Zab's discovery, synchronization and broadcast phases as deterministic state machines (Junqueira, Reed, Serafini:
//! "Zab: High-performance broadcast for primary-backup systems"). Packets, log syncs and the time come in. [`Output`]s
//! go out, and the caller must perform them in order. A standalone server is a leader with a quorum of one.
//!
//! Must not depend on sockets, clocks, threads, the data tree or leader election, which is in
//! [`election`](super::election).

pub(crate) mod catch_up;
mod history;
mod leader;
#[cfg(test)]
mod leader_tests;
mod learner;
#[cfg(test)]
mod learner_tests;
mod observer_master;
pub(crate) mod packet;
mod rejection;
mod voters;

pub(crate) use history::{History, Lacks, Plan};
pub(crate) use leader::{Client, Leader, Learners, Membership, Pending};
pub(crate) use leader::{Introduction, Safeguards, Shortfall};
pub(crate) use learner::{LEADER, Learner};
pub(crate) use packet::Encoder;
pub(crate) use packet::{PROTOCOL, Packet, kind};
pub(crate) use rejection::Rejection;
pub(crate) use voters::Voters;

use crate::disk::EpochFile;
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Id;
use bytes::Bytes;

/// The ping of a leadership check carries its round in the zxid field, as an offset into this range. See
/// `leader/leadership_check.rs`.
pub(crate) const ROUNDS: std::ops::Range<i64> = i64::MIN..-1;

/// A server's id in the ensemble (`myid`).
pub(crate) type ServerId = i64;

/// Identifies a connection between two servers. A process never reuses an id, except for [`LEADER`].
pub(crate) type LinkId = u64;

/// A protocol violation by the peer. It closes the connection and does not stop the process.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Violation(pub String);

impl Violation {
    /// Creates a violation with a reason for the log.
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Violation(why.into())
    }
}

/// The ensemble's timeouts, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Times {
    /// `tickTime`.
    pub tick_ms: i64,
    /// `tickTime * initLimit`: the timeout of discovery and synchronization.
    pub init_ms: i64,
    /// `tickTime * syncLimit`: how long a synchronized peer may be silent.
    pub sync_ms: i64,
}

/// An action for the caller, which must perform the actions in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Output {
    /// Send a packet.
    Send {
        /// The connection to send it on.
        link: LinkId,
        /// The encoded packet.
        packet: Bytes,
    },
    /// Close a connection.
    Close {
        /// The connection to close.
        link: LinkId,
        /// The reason, for the log.
        why: String,
    },
    /// Write an epoch file. All later outputs must wait until it is durable.
    WriteEpoch(EpochFile, i64),
    /// As learner: append a transaction to the log. On a leader, the caller appends without this output.
    Append {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The encoded header, body and digest.
        record: Bytes,
    },
    /// Fsync the appended records, and then call `logged`. A caller that does so after every append may ignore this.
    Flush,
    /// Apply the transactions up to this zxid to the tree.
    Apply(Zxid),
    /// As leader or observer master: synchronize a learner. Finish with [`Leader::join`] or [`Learner::join_observer`],
    /// or close the link.
    Join {
        /// The learner's connection.
        link: LinkId,
        /// The learner's server id.
        member: ServerId,
        /// The last zxid in the learner's log.
        peer: Zxid,
    },
    /// As learner: truncate the log after this zxid (TRUNC sync).
    Truncate(Zxid),
    /// As learner: install the snapshot that follows on the connection (SNAP sync), and then call
    /// [`Learner::installed`].
    Install(Zxid),
    /// A quorum is synchronized: start serving clients.
    Serve {
        /// The leader's epoch.
        epoch: i64,
    },
    /// As leader: a voter has accepted a later epoch than this one; answered by [`Leader::outrun`].
    Outrun {
        /// The voter's connection.
        link: LinkId,
        /// The voter's server id.
        member: ServerId,
        /// The voter's `acceptedEpoch`.
        accepted: i64,
    },
    /// As leader without a follower: commits wait for a fresh answer of the oracle. Pass it to [`Leader::hear_oracle`].
    AskOracle,
    /// A learner has forwarded a client's request. A leader processes it, and an observer master relays it to the
    /// leader.
    Request {
        /// The learner's connection.
        link: LinkId,
        /// The encoded session id, xid, opcode and request body.
        data: Bytes,
        /// The client's authenticated identities.
        ids: Vec<Id>,
    },
    /// A learner's client is reconnecting to its session. A leader answers on the link, and an observer master relays
    /// the request to the leader.
    Revalidate {
        /// The learner's connection.
        link: LinkId,
        /// The encoded session id and timeout.
        data: Bytes,
        /// True if the leadership check has passed and only the answer remains. False for a new request: see
        /// [`Leader::may_answer`].
        sure: bool,
    },
    /// As leader: the answer to [`Leader::refuse`].
    Refuse {
        /// The client's connection.
        client: Client,
        /// If true, report the session as expired. If false, leadership is unconfirmed: close the connection, so that
        /// the client tries another server.
        expired: bool,
    },
    /// As leader or observer master: touch the sessions in a learner's PING. Each has 12 bytes, its id and its timeout.
    Touched(Bytes),
    /// As observer master: queue this observer's `sync` behind the syncs that were already forwarded to the leader.
    SyncOf(LinkId),
    /// As learner: answer the leader's PING with this zxid and the sessions that were touched since the last PING.
    Pong(Zxid),
    /// As learner: the leader has answered the oldest forwarded `sync`.
    Synced,
    /// As learner: the leader's reply to REVALIDATE, with the session id and whether the session is valid.
    Revalidated(Bytes),
    /// Save this configuration as the last seen one. It was proposed, or sent in NEWLEADER.
    Seen(Bytes),
    /// Make a configuration the active one. Its files must not name it before the log has its transaction.
    Activate {
        /// The configuration's text. `None` means the configuration in the last applied transaction.
        text: Option<Bytes>,
        /// The leader that the old leader has designated for the new configuration.
        leader: Option<ServerId>,
    },
    /// End the role for this reason, and start an election.
    End(String),
}
