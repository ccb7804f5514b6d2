//! What a follower relays for its observers (`ObserverMaster`). The leader sees all of it as coming from the follower,
//! so the follower must check whether a session has moved between its observers and itself (ORDER-2).

use super::Learning;
use super::forward::ForwardedRequest;
use super::heartbeat::PROBE_SESSION;
use crate::consensus::extension::{Extension, Field};
use crate::consensus::zab::LinkId;
use crate::member::clients::Clients;
use crate::member::clients::pending::Work;
use crate::member::clients::sessions::{Revalidator, announce_move, revalidation_answer, session_and_timeout, touches};
use crate::member::context::Context;
use crate::member::{Now, SharedTree};
use crate::mutant::{self, Mutant};
use crate::state::engine::SessionTable;
use crate::wire::proto::OpCode;
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use bytes::Bytes;
use hashbrown::HashSet;

impl Learning {
    pub(in crate::member) fn relay_request(
        &mut self,
        link: LinkId,
        data: &[u8],
        identities: &[Id],
        sessions: &SessionTable,
        cx: &mut Context<impl SharedTree>,
    ) {
        let request @ ForwardedRequest { session, xid, op, .. } = ForwardedRequest::decode(data);
        let has_moved = sessions.has_left(session, link) || self.sessions.resuming(session).is_some();

        // closeSession is accepted from any connection of the session.
        if has_moved && op != OpCode::CLOSE_SESSION && !mutant::is(Mutant::MovedRequestRelayed) {
            // The observer waits for a transaction.
            let xid = self.learner.refuse(link, session, xid);
            self.send_request(&ForwardedRequest::placeholder(session, xid), &[], cx);
        } else {
            self.send_request(&request, identities, cx);
        }
    }

    /// A client of an observer resumes its session.
    pub(in crate::member) fn relay_revalidation(
        &mut self,
        link: LinkId,
        data: Bytes,
        sessions: &mut SessionTable,
        cx: &mut Context<impl SharedTree>,
    ) {
        let Some((session, timeout_ms)) = session_and_timeout(&data) else {
            unreachable!("Zab rejects a short REVALIDATE of an observer")
        };
        if session == PROBE_SESSION {
            // The answer must prove that the leader has the observer's touches.
            self.report_sessions(sessions, cx);
        }

        sessions.set_owner(session, link);
        self.request_revalidation(session, data, Revalidator::Observer(link, timeout_ms), cx);
    }

    pub(in crate::member) fn relay_answer(
        &self,
        link: LinkId,
        session: SessionId,
        is_valid: bool,
        sessions: &mut SessionTable,
        cx: &mut Context<impl SharedTree>,
    ) {
        if is_valid {
            // The session may have been unknown here when its client connected.
            sessions.set_owner(session, link);
            announce_move(session, self.observer_links().filter(|other| *other != link), cx);
        }

        cx.send(link, revalidation_answer(session, is_valid, self.learner.last_made()));
    }

    pub(in crate::member) fn relay_extension(
        &mut self,
        observer: LinkId,
        fields: Vec<Field>,
        sessions: &mut SessionTable,
        cx: &mut Context<impl SharedTree>,
    ) {
        if fields.iter().any(|field| matches!(field, Field::Releases(_))) {
            self.report_sessions(sessions, cx);
        }

        for field in fields {
            cx.send(self.link, Extension(vec![Field::Via(observer), field]).packet());
        }
    }

    /// An observer reports the sessions that it has touched. They are passed on with the next PING reply.
    pub(in crate::member) fn relay_touches(&mut self, data: &[u8], clients: &mut Clients, now: Now) {
        // An observer serves a session once it is committed. A follower with a slow disk applies it later.
        let creations =
            clients.pending.iter().filter(|it| matches!(it.work, Work::Txn { op: OpCode::CREATE_SESSION, .. }));
        let created: HashSet<SessionId> = creations.map(|pending| pending.session).collect();

        for (session, timeout_ms) in touches(data) {
            // BOUNDED: nothing is kept of unknown sessions.
            if clients.engine.sessions.touch(session, timeout_ms, now.ms()) || created.contains(&session) {
                self.sessions.touched_by_observer(session, timeout_ms);
            }
        }
    }
}
