//! The reasons for which self-healing keeps a member from serving, in words for the operator.

use crate::consensus::zab::ServerId;
use crate::wire::proto::Zxid;
use std::fmt;

/// Why a member refuses to serve although Apache ZooKeeper might.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Guard {
    /// The files are unusable for this reason.
    Damaged(String),
    /// A standalone server has written after this transaction.
    Standalone(Zxid),
    /// The member has no database, and `db.autocreate=false` keeps it from voting.
    NoDatabase,
    /// The member is empty, and does not count towards the quorum of this leader.
    Empty(ServerId),
    /// On a leader: a quorum would need these voters, which have no data.
    EmptyVoters(Vec<ServerId>),
    /// On a leader: no majority of these voters, of an earlier server list, follows it.
    EarlierVoters(Vec<ServerId>),
    /// The digest after this transaction differs from that of this leader.
    Diverged(Zxid, ServerId),
    /// A leader's history, and this member's, which it does not contain.
    ForeignHistory { leader: ServerId, theirs: String, ours: String },
}

impl Guard {
    /// All values of [`Guard::label`].
    pub const LABELS: [&str; 7] =
        ["damaged", "standalone", "empty", "empty_voters", "earlier_voters", "diverged", "foreign_history"];

    /// The name in metrics.
    pub fn label(&self) -> &'static str {
        Guard::LABELS[match self {
            Guard::Damaged(_) => 0,
            Guard::Standalone(_) => 1,
            Guard::NoDatabase | Guard::Empty(_) => 2,
            Guard::EmptyVoters(_) => 3,
            Guard::EarlierVoters(_) => 4,
            Guard::Diverged(..) => 5,
            Guard::ForeignHistory { .. } => 6,
        }]
    }
}

const IF_LOST: &str = "If that cannot happen, stop all members, run `oxkeeper recover ZOO_CFG` on the one with the newest \
     data, and `oxkeeper recover --rejoin ZOO_CFG` on the others. This can lose writes, so each command first shows its plan";

impl fmt::Display for Guard {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Guard::Damaged(why) => write!(
                out,
                "this member's data is damaged ({why}). It does not vote, and takes a snapshot from the leader as soon as a \
                 quorum of the other members has one. {IF_LOST}"
            ),
            Guard::Standalone(after) => write!(
                out,
                "a standalone server wrote to this member's directory after {after}. The member sets those writes aside \
                 and takes a snapshot from the leader as soon as the other members have one. {IF_LOST}"
            ),
            Guard::NoDatabase => write!(
                out,
                "this member has no data and does not vote (db.autocreate=false). It takes a snapshot from the leader as \
                 soon as a quorum of the other members has one. {IF_LOST}. Run `oxkeeper init` only for a new ensemble, in \
                 which no member has data"
            ),
            Guard::Empty(leader) => write!(
                out,
                "this member has no data and may have lost committed writes, so server.{leader} leads only with a quorum \
                 of other voters, or when all voters are running. {IF_LOST}"
            ),
            Guard::EmptyVoters(ids) => write!(
                out,
                "the voters {ids:?} have no usable data and do not count: a stopped voter may have committed writes that this \
                 member lacks. Start the other voters. {IF_LOST}"
            ),
            Guard::EarlierVoters(ids) => write!(
                out,
                "the server list has changed, and the earlier voters {ids:?} may have another leader. This member leads \
                 once a majority of them follows it: restart them with the same server list. {IF_LOST}"
            ),
            Guard::Diverged(zxid, leader) => write!(
                out,
                "digest mismatch: after transaction {zxid}, this member's data differs from that of the leader, \
                 server.{leader}. It takes a snapshot if a quorum still follows that leader, and otherwise helps to elect \
                 another one. {IF_LOST}"
            ),
            Guard::ForeignHistory { leader, theirs, ours } => write!(
                out,
                "the leader, server.{leader}, lacks committed transactions: {theirs}, but {ours}. Either the other members \
                 have lost their data, or this is another ensemble's. This member keeps its files and stays out. If its \
                 data is right, stop all members, run `oxkeeper recover ZOO_CFG` here and `oxkeeper recover --rejoin \
                 ZOO_CFG` on the others. If the leader's is right, stop this member and run `oxkeeper recover --rejoin ZOO_CFG`"
            ),
        }
    }
}
