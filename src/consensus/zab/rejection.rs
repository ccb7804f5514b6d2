//! Why a packet was rejected, as a type. The public interface reports a [`Violation`], which is only text; the
//! simulator needs to tell a protocol bug from an ordinary refusal without depending on the wording.

use super::{Violation, kind};
use crate::wire::proto::Zxid;

/// Why a leader or a learner rejected a packet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejection {
    /// A correct peer never sends this packet type at this point.
    #[error("unexpected {} while waiting for {awaited}", packet_name(*kind))]
    UnexpectedPacket { kind: i32, awaited: &'static str },
    /// A correct learner never acknowledges this zxid at this point.
    #[error("unexpected ACK of {zxid}; the last proposal is {last}")]
    UnexpectedAck { zxid: Zxid, last: Zxid },
    /// The learner has already accepted a higher epoch. This happens between correct servers.
    #[error("the leader's epoch {epoch} is older than this server's accepted epoch {accepted}")]
    StaleLeader { epoch: i64, accepted: i64 },
    #[error(transparent)]
    Other(#[from] Violation),
}

impl From<Rejection> for Violation {
    fn from(rejection: Rejection) -> Self {
        Violation(rejection.to_string())
    }
}

/// The name that Apache ZooKeeper logs for a packet type (`Leader.getPacketType`).
fn packet_name(packet: i32) -> String {
    macro_rules! names {
        ($($name:ident)*) => {
            match packet {
                $(kind::$name => stringify!($name).to_owned(),)*
                other => format!("packet type {other}"),
            }
        };
    }
    names!(
        REQUEST PROPOSAL ACK COMMIT PING REVALIDATE SYNC INFORM COMMITANDACTIVATE NEWLEADER FOLLOWERINFO UPTODATE DIFF TRUNC
        SNAP OBSERVERINFO LEADERINFO ACKEPOCH INFORMANDACTIVATE
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_are_named_as_in_the_protocol() {
        let text = |kind| Violation::from(Rejection::UnexpectedPacket { kind, awaited: "ACKEPOCH" }).0;
        assert_eq!(text(kind::TRUNC), "unexpected TRUNC while waiting for ACKEPOCH");
        assert_eq!(text(77), "unexpected packet type 77 while waiting for ACKEPOCH");
    }
}
