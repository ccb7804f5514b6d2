//! Which connections have lost their session to another member.
//!
//! A leader refuses their writes, because it knows the member that owns each session. The next leader does not, so such
//! a connection must not be held through an election. Its member learns of the move from a transaction that it did not
//! forward, or from a PING with the session id as its data, which Apache ZooKeeper ignores.

use crate::consensus::zab::{LinkId, Packet, ROUNDS, kind};
use crate::member::role::Role;
use crate::member::{SharedTree, Step};
use crate::wire::jute::Encode;
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;

/// Owners that are members have this bit. It is neither in a server id nor in the number of an accepted link.
const MEMBER: u64 = 1 << 63;

/// The server id of an owner that is a listed member.
pub(in crate::member) fn member_of(owner: u64) -> Option<u64> {
    (owner & MEMBER != 0).then_some(owner & !MEMBER)
}

/// The session whose move a packet announces.
pub(in crate::member) fn moved_session(packet: &Packet) -> Option<SessionId> {
    let data = packet.data.as_deref().filter(|_| packet.kind == kind::PING)?;
    data.try_into().ok().map(SessionId::from_be_bytes)
}

impl<S: SharedTree> Step<'_, S> {
    /// On a leader: the owner of the sessions that use a link. A listed member keeps them when it connects again, and
    /// what is still on its earlier link is then refused.
    pub(in crate::member) fn owner_of(&mut self, link: LinkId) -> u64 {
        let leader = &self.member.role.as_leader().leader;
        let member = leader.member(link).filter(|_| !leader.is_replaced(link));
        let listed = &self.member.quorum().membership.active().members;
        member.filter(|id| listed.contains_key(id)).map_or(link, |id| MEMBER | id as u64)
    }

    /// On a leader: a session that comes from `creator` has been created. The client of a local session may have moved
    /// before its upgrade arrived, and the REVALIDATE that waits is about to be answered as valid.
    pub(in crate::member) fn set_first_owner(&mut self, session: SessionId, creator: u64) {
        let moved_to = self.member.role.as_leader().leader.revalidating(session);
        let owner = moved_to.map_or(creator, |link| self.owner_of(link));
        self.member.engine.sessions.set_owner(session, owner);
    }

    /// Tells this server's learners that a session is now elsewhere, except the one that it has moved `to`.
    pub(in crate::member) fn announce_move(&mut self, session: SessionId, to: Option<LinkId>) {
        let links = match &self.member.role {
            Role::Leading(leading) => Vec::from_iter(leading.leader.serving_links()),
            _ => Vec::from_iter(self.member.observers().into_iter().map(|(link, _)| link)),
        };
        for link in links.into_iter().filter(|link| Some(*link) != to) {
            self.send(link, Packet::with(kind::PING, Zxid(ROUNDS.start), session.to_bytes()).encode());
        }
    }

    pub(in crate::member) fn move_announced(&mut self, session: SessionId) {
        self.member.engine.sessions.set_moved(session);
        self.announce_move(session, None);
    }
}
