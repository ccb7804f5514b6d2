//! What a follower relays for its observers (`ObserverMaster`). The leader sees all of it as coming from the follower,
//! so the follower must check whether a session has moved between its observers and itself (ORDER-2).

use super::forward::ForwardedRequest;
use super::heartbeat::PROBE_SESSION;
use super::sessions::{Revalidator, revalidation_answer};
use super::{SharedTree, Step};
use crate::consensus::zab::LinkId;
use crate::mutant::{self, Mutant};
use crate::wire::jute::Reader;
use crate::wire::proto::OpCode;
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use bytes::Bytes;

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn relay_request(&mut self, link: LinkId, data: &[u8], identities: &[Id]) {
        let request @ ForwardedRequest { session, xid, op, .. } = ForwardedRequest::decode(data);
        let has_moved = self.member.engine.sessions.has_left(session, link)
            || self.member.role.as_learner().sessions.resuming(session).is_some();
        // closeSession is accepted from any connection of the session.
        if has_moved && op != OpCode::CLOSE_SESSION && !mutant::is(Mutant::MovedRequestRelayed) {
            // The observer waits for a transaction.
            let xid = self.member.role.as_learner().learner.refuse(link, session, xid);
            self.send_request(&ForwardedRequest::placeholder(session, xid), &[]);
        } else {
            self.send_request(&request, identities);
        }
    }

    /// A client of an observer resumes its session.
    pub(super) fn relay_revalidation(&mut self, link: LinkId, data: Bytes) {
        let mut reader = Reader::unlimited(&data);
        let (Ok(session), Ok(timeout_ms)) = (reader.long(), reader.int()) else {
            unreachable!("Zab rejects a short REVALIDATE of an observer")
        };
        if session == PROBE_SESSION {
            // The answer must prove that the leader has the observer's touches.
            self.report_sessions(self.member.role.history().last());
        }
        self.member.engine.sessions.set_owner(session, link);
        self.request_revalidation(session, data, Revalidator::Observer(link, timeout_ms));
    }

    pub(super) fn relay_answer(&mut self, link: LinkId, session: SessionId, is_valid: bool) {
        if is_valid {
            // The session may have been unknown here when its client connected.
            self.member.engine.sessions.set_owner(session, link);
            self.announce_move(session, Some(link));
        }
        let last = self.member.role.as_learner().learner.last_made();
        self.send(link, revalidation_answer(session, is_valid, last));
    }
}
