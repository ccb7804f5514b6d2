//! On a follower or an observer: forwards writes to the leader, and matches the committed transactions with the
//! clients that wait for them (`FollowerRequestProcessor`, `CommitProcessor`).

mod queue;

pub(super) use queue::Forwarding;

use super::pending::{Pending, Work};
use super::requests::Write;
use super::role::Role;
use super::{SharedTree, Step};
use crate::consensus::zab::{LEADER, Packet, kind};
use crate::state::engine::{Before, forwarding_error};
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{ErrorCode, OpCode, Zxid, keeper};
use queue::AwaitedSync;

/// The data of a REQUEST packet.
pub(super) struct ForwardedRequest<'a> {
    pub session: SessionId,
    pub xid: i32,
    pub op: OpCode,
    pub body: &'a [u8],
}

impl<'a> ForwardedRequest<'a> {
    /// Stands in for a request that must not reach the leader. It deletes no path, so every leader refuses it with an
    /// error transaction, which keeps the request's place in the order of its session.
    pub fn placeholder(session: SessionId, xid: i32) -> Self {
        ForwardedRequest { session, xid, op: OpCode::DELETE, body: &[0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff] }
    }

    pub fn decode(data: &'a [u8]) -> Self {
        let mut reader = Reader::unlimited(data);
        let (Ok(session), Ok(xid), Ok(op)) = (reader.long(), reader.int(), reader.int()) else {
            unreachable!("Zab rejects a REQUEST without its header")
        };
        ForwardedRequest { session, xid, op: OpCode(op), body: reader.rest() }
    }
}

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn send_request(&mut self, request: &ForwardedRequest<'_>, identities: &[Id]) {
        let ForwardedRequest { session, xid, op, body } = *request;
        let data: [&[u8]; 4] = [&session.to_be_bytes(), &xid.to_be_bytes(), &op.0.to_be_bytes(), body];
        let encoder = self.member.role.as_learner().learner.encoder();
        let packet = encoder.encode(kind::REQUEST, Zxid(-1), &data, Some(identities));
        self.send(LEADER, packet);
    }

    pub(super) fn forward(&mut self, Write { session, mut requester }: Write) {
        let (xid, op, field_max) = (requester.xid, requester.op, self.member.settings.field_max);
        match self.member.engine.before(session, op, &requester.body, field_max) {
            Before::Nothing => {}
            // The leader refuses the request, because it does not know the session.
            Before::Refuse => requester.error = Some(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION),
            Before::Upgrade => {
                if let Some(timeout_ms) = self.member.engine.upgrade(session) {
                    let body = &timeout_ms.to_bytes();
                    let upgrade = ForwardedRequest { session, xid: 0, op: OpCode::CREATE_SESSION, body };
                    self.send_request(&upgrade, &[]);
                    self.member.leases.upgrade(session);
                }
            }
        }
        if op == OpCode::CLOSE_SESSION && self.member.engine.is_local(session) {
            self.member.engine.local_sessions.set_closing(session);
            return self.member.role.as_learner().forwarding.defer_local_close(session, requester);
        }
        let error = match requester.opens {
            Some(_) => None,
            None if keeper::is_write(op) && !self.member.has_keeper_writes() => Some(ErrorCode::UNIMPLEMENTED),
            None => forwarding_error(op, &requester.body, field_max),
        };
        if error.is_some() {
            requester.error = error;
            self.send_request(&ForwardedRequest::placeholder(session, xid), &[]);
        } else {
            self.send_request(&ForwardedRequest { session, xid, op, body: &requester.body }, &requester.identities);
        }
        let learning = self.member.role.as_learner();
        learning.forwarding.sent(session, requester, learning.learner.last_made());
    }

    /// The leader has answered the oldest sync. The reply follows everything that is committed by now.
    pub(super) fn sync_answered(&mut self) {
        let learning = self.member.role.as_learner();
        match learning.forwarding.pop_sync() {
            Some(AwaitedSync::Client(session, requester)) => {
                let zxid =
                    learning.learner.committed().max(self.member.pending.barrier_of(session).unwrap_or(Zxid::ZERO));
                self.member.pending.push(Pending { zxid, session, work: Work::Sync(requester, 0) });
                self.apply_due();
            }
            Some(AwaitedSync::Observer(link)) => self.send(link, Packet::bare(kind::SYNC, Zxid(0)).encode()),
            None => {}
        }
    }

    /// Closes the local sessions whose earlier requests have all been answered.
    pub(super) fn finish_local_closes(&mut self) {
        let Role::Learning(learning) = &mut self.member.role else { return };
        if learning.forwarding.release_local_closes(learning.learner.committed(), &mut self.member.pending) {
            self.apply_due();
        }
    }
}
