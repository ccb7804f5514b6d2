//! Sessions that open, move between connections and members, and stay alive.
//!
//! A session that resumes while its earlier writes are pending reads only after them (ORDER-2). Otherwise a client
//! that checks whether its lock node exists would create a second one.

mod learner;
mod moves;

pub(super) use learner::{LearnerSessions, Revalidator};
pub(super) use moves::{member_of, moved_session};

use super::pending::{Pending, Work};
use super::propose::THIS_SERVER;
use super::role::Role;
use super::{Now, SharedTree, Step};
use crate::consensus::zab::{Client, LEADER, LinkId, Packet, kind};
use crate::mutant::{self, Mutant};
use crate::reactor::{CloseReason, Item};
use crate::state::engine::{ConnectionKey, Engine, Rules, SessionTable, Standing};
use crate::state::tree::Tree;
use crate::telemetry::metrics;
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::session::{self, SessionId};
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;
use hashbrown::HashSet;

/// An engine in which every session of the tree has its full timeout.
pub(super) fn new_engine(rules: Rules, tree: &Tree, settings: &super::Settings, now: Now) -> Engine {
    // As in Apache ZooKeeper, the session ids of a standalone server carry server id 1.
    let server = rules.member.map_or(1, |member| member.me);
    let mut sessions = SessionTable::new(settings.times.tick_ms, session::first_id(server, now.wall_ms as u64));
    for (id, timeout_ms) in tree.sessions() {
        sessions.track(*id, *timeout_ms, now.ms());
    }
    let mut engine = Engine::new(rules, sessions, tree);
    engine.has_key_scheme = settings.has_key_scheme;
    engine.refuses_sequence_overflow = settings.refuses_sequence_overflow;
    engine
}

/// The answer to a REVALIDATE packet. Apache ZooKeeper ignores its zxid.
pub(super) fn revalidation_answer(session: SessionId, is_valid: bool, last: Zxid) -> Bytes {
    let mut data = session.to_bytes();
    is_valid.encode(&mut data);
    Packet::with(kind::REVALIDATE, last, data).encode()
}

impl<S: SharedTree> Step<'_, S> {
    /// Rebuilds the engine from the tree. Local sessions end, unless their clients are held.
    pub(super) fn reset_sessions(&mut self) {
        let member = &mut *self.member;
        member.engine.count_into(&mut member.metrics.readings);
        let rules = member.engine.rules().clone();
        let engine = self.shared.read(|tree| new_engine(rules, tree, &member.settings, self.now));
        let old = std::mem::replace(&mut member.engine, engine);
        member.engine.sessions.copy_client_records(&old.sessions, THIS_SERVER);
        if member.hold.is_some() {
            let Engine { sessions, local_sessions, .. } = &mut member.engine;
            sessions.inherit(old.sessions, None, self.now.ms());
            sessions.inherit(old.local_sessions, Some(local_sessions), self.now.ms());
        }
        member.local_expiry = Default::default();
    }

    pub(super) fn open_local_session(&mut self, connection: ConnectionKey, timeout_ms: i32) {
        let (session, touch) = self.member.engine.open_locally(connection, timeout_ms, self.now.ms());
        self.open_lease(session, connection, &touch, timeout_ms);
        let number = connection.number;
        self.notify(connection.reactor, Item::SessionOpened { number, session, timeout_ms, touch, behind: false });
    }

    pub(super) fn session_created(&mut self, session: SessionId, timeout_ms: i32) {
        // It may have become local again, if it moved before its upgrade was committed.
        if self.member.engine.upgrade(session).is_some() {
            self.member.leases.upgrade(session);
        }
        self.member.engine.sessions.track(session, timeout_ms, self.now.ms());
    }

    /// Whether the session has reconnected, or is reconnecting, on another connection. A request that is still queued
    /// on this one must be dropped: it would take effect after what the client has seen since. closeSession is always
    /// accepted.
    pub(super) fn is_abandoned(&mut self, session: SessionId, connection: ConnectionKey, op: OpCode) -> bool {
        if op == OpCode::CLOSE_SESSION || mutant::is(Mutant::AbandonedRequestAccepted) {
            return false;
        }
        let resuming = self.member.role.learning().and_then(|learning| learning.sessions.resuming(session));
        let is_resuming = resuming.is_some_and(|other| other != connection);
        let forwards = matches!(self.member.role, Role::Learning(_));
        let sessions = self.member.engine.table_of(session);
        // A leader refuses such a request by a transaction. An observer master must do it for the leader.
        let is_at_an_observer = forwards && sessions.has_left(session, THIS_SERVER);
        // The later connection may have ended already.
        is_resuming || is_at_an_observer || sessions.last_connection(session) != Some(connection)
    }

    /// A client reconnects to its session.
    pub(super) fn resume(
        &mut self,
        connection: ConnectionKey,
        session: SessionId,
        password: Option<&[u8]>,
        timeout_ms: i32,
    ) {
        // As in Apache ZooKeeper, even before the password is checked.
        if let Some(old) = self.member.engine.table_of(session).connection(session).filter(|old| *old != connection) {
            self.disconnect(old, CloseReason::SessionMoved);
        }
        let client = (connection.reactor, connection.number);
        if session == 0 || password != Some(&session::password(session)[..]) {
            self.refuse_session(client, true);
        } else if matches!(self.member.role, Role::Learning(_)) && !self.member.engine.is_local(session) {
            self.member.engine.sessions.set_owner(session, THIS_SERVER);
            let mut data = session.to_bytes();
            timeout_ms.encode(&mut data);
            self.request_revalidation(session, data.into(), Revalidator::Client(connection, timeout_ms));
        } else if !self.attach(connection, session, timeout_ms) {
            // A deposed leader may not know a session that a newer leader has created, so it first confirms that it leads.
            let Role::Leading(leading) = &mut self.member.role else { return self.refuse_session(client, true) };
            let mut out = Vec::new();
            leading.leader.refuse(client, self.now.ms(), &mut out);
            self.perform(out);
        }
    }

    /// Binds a session to a connection and completes the handshake. Returns false if the session is not alive.
    fn attach(&mut self, connection: ConnectionKey, session: SessionId, timeout_ms: i32) -> bool {
        let (sessions, password) = (self.member.engine.table_of(session), session::password(session));
        let Some(attached) = sessions.attach(session, Some(&password), timeout_ms, connection, self.now.ms()) else {
            return false;
        };
        sessions.set_owner(session, THIS_SERVER);
        let behind = !mutant::is(Mutant::ResumeReadsAhead) && self.add_barrier(session, connection);
        let (number, touch) = (connection.number, attached.touch);
        self.open_lease(session, connection, &touch, timeout_ms);
        self.notify(connection.reactor, Item::SessionOpened { number, session, timeout_ms, touch, behind });
        if !self.member.engine.is_local(session) {
            self.announce_move(session, None);
        }
        true
    }

    /// Makes a connection wait for the session's writes that are pending, whichever member took them. Returns whether
    /// there are any. An observer learns of other members' writes only when they are committed.
    fn add_barrier(&mut self, session: SessionId, connection: ConnectionKey) -> bool {
        let last = self.member.pending.last_of(session);
        if let Role::Learning(learning) = &mut self.member.role
            && learning.forwarding.add_barrier(session, last.unwrap_or(Zxid::ZERO), connection)
        {
            return true;
        }
        let Some(zxid) = last else { return false };
        self.member.pending.push(Pending { zxid, session, work: Work::Barrier(connection) });
        true
    }

    /// Tells a client that its session has `expired`, or disconnects it so that it asks another server.
    pub(super) fn refuse_session(&mut self, (reactor, number): Client, expired: bool) {
        if expired {
            self.notify(reactor, Item::SessionRefused { number });
        } else {
            self.disconnect(ConnectionKey { reactor, number }, CloseReason::NoLeader);
        }
    }

    /// Sends a REVALIDATE packet. A client that waits here for the same session is disconnected: either it has given
    /// up and must not get the answer, or it will connect again.
    pub(super) fn request_revalidation(&mut self, session: SessionId, data: Bytes, revalidator: Revalidator) {
        if let Some(old) = self.member.role.as_learner().sessions.begin_revalidation(session, revalidator) {
            self.disconnect(old, CloseReason::SessionMoved);
        }
        self.send(LEADER, Packet::with(kind::REVALIDATE, Zxid(-1), data).encode());
    }

    /// On a leader: a client of another member reconnects to its session. The request `is_confirmed` when it comes a
    /// second time, after a quorum has confirmed that this server leads.
    pub(super) fn revalidate(&mut self, link: LinkId, data: &[u8], is_confirmed: bool) {
        let mut reader = Reader::unlimited(data);
        let (Ok(session), Ok(timeout_ms)) = (reader.long(), reader.int()) else {
            return self.close_link(link, Some("REVALIDATE packet lacks the session id or the timeout".into()));
        };
        // A client whose request has waited may be elsewhere by now.
        if !is_confirmed && self.member.engine.sessions.standing(session) == Standing::Alive {
            let owner = self.owner_of(link);
            self.member.engine.sessions.set_owner(session, owner);
            self.announce_move(session, Some(link));
            // A connection that stayed would keep the session alive and go on reading.
            if let Some(old) = self.member.engine.sessions.connection(session) {
                self.disconnect(old, CloseReason::SessionMoved);
            }
        }
        let is_alive = self.member.engine.sessions.touch(session, timeout_ms, self.now.ms())
            && !mutant::is(Mutant::LivingSessionRefused);
        let mut out = Vec::new();
        if is_confirmed || self.member.role.as_leader().leader.may_answer(link, data, is_alive, &mut out) {
            self.member.metrics.readings.add(metrics::REVALIDATE_COUNT, 1);
            self.send(link, revalidation_answer(session, is_alive, self.member.engine.zxid()));
        }
        self.perform(out);
    }

    /// On a learner: the leader's answer.
    pub(super) fn revalidated(&mut self, data: &[u8]) {
        let mut reader = Reader::unlimited(data);
        let (Ok(session), Ok(is_valid)) = (reader.long(), reader.bool()) else {
            return self.end_role("the leader sent a truncated REVALIDATE packet");
        };
        let revalidator = self.member.role.as_learner().sessions.end_revalidation(session);
        // The session's creation may not be applied here yet, and its owner must be recorded now.
        if let Some(Revalidator::Client(_, timeout_ms) | Revalidator::Observer(_, timeout_ms)) = revalidator
            && is_valid
            && self.member.engine.sessions.standing(session) == Standing::Unknown
        {
            self.member.engine.sessions.track(session, timeout_ms, self.now.ms());
        }
        match revalidator {
            Some(Revalidator::Client(connection, timeout_ms)) => {
                if !(is_valid && self.attach(connection, session, timeout_ms)) {
                    self.refuse_session((connection.reactor, connection.number), true);
                }
            }
            Some(Revalidator::Observer(link, _)) => self.relay_answer(link, session, is_valid),
            Some(Revalidator::Probe(sent_ms)) => self.round_trip_completed(sent_ms, 0),
            Some(Revalidator::Disconnected) | None => {}
        }
    }

    /// A learner reports the sessions that it has touched. An observer master passes them on with its next PING reply.
    pub(super) fn sessions_touched(&mut self, data: &[u8]) {
        let member = &mut *self.member;
        // An observer serves a session once it is committed. A follower with a slow disk applies it later.
        let pending = member.role.learning().map(|_| member.pending.iter()).into_iter().flatten();
        let creations = pending.filter(|pending| matches!(pending.work, Work::Txn { op: OpCode::CREATE_SESSION, .. }));
        let created: HashSet<SessionId> = creations.map(|pending| pending.session).collect();
        for pair in data.chunks_exact(12) {
            let mut reader = Reader::unlimited(pair);
            let (Ok(session), Ok(timeout_ms)) = (reader.long(), reader.int()) else { continue };
            // BOUNDED: nothing is kept of unknown sessions.
            let is_known =
                member.engine.sessions.touch(session, timeout_ms, self.now.ms()) || created.contains(&session);
            if let (true, Role::Learning(learning)) = (is_known, &mut member.role) {
                learning.sessions.touched_by_observer(session, timeout_ms);
            }
        }
    }

    /// On a learner: replies to a ping with the sessions that were touched since the last reply.
    pub(super) fn report_sessions(&mut self, zxid: Zxid) {
        let touched = self.member.engine.sessions.heard();
        for reply in self.member.role.as_learner().sessions.ping_replies(touched, zxid) {
            self.send(LEADER, reply);
        }
    }
}
