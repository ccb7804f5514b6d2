//! The reasons for which self-healing keeps a member from serving, in words for the operator.

use crate::consensus::zab::ServerId;
use crate::wire::proto::Zxid;
use std::fmt;

/// Why a member refuses to serve although Apache ZooKeeper might.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Guard {
    /// The files are unusable for this reason.
    Damaged(String),
    /// The data is usable, but the member may have acknowledged more, for this reason.
    Incomplete(String),
    /// The operator has chosen another member's data.
    Yielding,
    /// The operator has chosen this member's data, but this server has not given up its own.
    ChoiceIgnored(ServerId),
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

    /// Whether members pass through this guard when they are added, restored or scaled.
    pub(super) fn is_ordinary(&self) -> bool {
        matches!(
            self,
            Guard::NoDatabase | Guard::Empty(_) | Guard::Incomplete(_) | Guard::Standalone(_) | Guard::Yielding
        )
    }

    /// The name in metrics.
    pub fn label(&self) -> &'static str {
        Guard::LABELS[match self {
            Guard::Damaged(_) | Guard::Incomplete(_) => 0,
            Guard::Standalone(_) => 1,
            Guard::NoDatabase | Guard::Empty(_) | Guard::Yielding => 2,
            Guard::EmptyVoters(_) => 3,
            Guard::EarlierVoters(_) => 4,
            Guard::Diverged(..) => 5,
            Guard::ForeignHistory { .. } | Guard::ChoiceIgnored(_) => 6,
        }]
    }
}

const IF_LOST: &str = "If that cannot happen, stop all members, run `oxkeeper recover ZOO_CFG` on the one with the newest \
     data, and start that one first. This can lose writes, so the command first shows its plan";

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
                "a standalone server wrote to this member's directory after {after}. The ensemble adopts those \
                 writes if no other voter has a later transaction. Start the other voters. {IF_LOST}"
            ),
            Guard::Incomplete(why) => write!(
                out,
                "this member's data is incomplete ({why}). It joins a leader that has a quorum without it, and counts \
                 when all voters are running. {IF_LOST}"
            ),
            Guard::Yielding => write!(
                out,
                "the operator has chosen another member's data, and this member waits for it to lead. Start that member \
                 and a quorum of the voters. To keep this member's data instead, stop all members, run \
                 `oxkeeper recover ZOO_CFG` here, and start this member first"
            ),
            Guard::ChoiceIgnored(other) => write!(
                out,
                "this member's data was restored for the whole ensemble, but server.{other} keeps its own: it has served \
                 since its start, has a later write, or does not know this procedure. Stop all members, repeat the \
                 restore, and start this member first. To give up the restore, stop this member and run \
                 `oxkeeper recover --rejoin ZOO_CFG`"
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
                "the voters {ids:?} have no data or incomplete data, and do not count: a stopped voter may have committed writes that this \
                 member lacks. Start the other voters. {IF_LOST}"
            ),
            Guard::EarlierVoters(ids) => write!(
                out,
                "the server list has changed, and the earlier voters {ids:?} may have another leader. This member leads \
                 once a majority of them follows it: restart them with the same server list. If they are gone for good, \
                 run `touch DATA_DIR/version-2/resetMembership` on each remaining member and restart it. Writes that \
                 only the missing voters had are then lost"
            ),
            Guard::Diverged(zxid, leader) => write!(
                out,
                "digest mismatch: after transaction {zxid}, this member's data differs from that of the leader, \
                 server.{leader}. It rebuilds its data from its files. If they differ too, a majority decides whose data is \
                 right, so start the other voters. {IF_LOST}"
            ),
            Guard::ForeignHistory { leader, theirs, ours } => write!(
                out,
                "server.{leader} lacks committed transactions: {theirs}, but {ours}. Members have lost data, or one of the \
                 two has another ensemble's. This member keeps its files and does not follow that server. If this \
                 member's data is right, stop all members, run `oxkeeper recover ZOO_CFG` here, and start this member \
                 first. If the other's is right, stop this member and run `oxkeeper recover --rejoin ZOO_CFG`"
            ),
        }
    }
}
