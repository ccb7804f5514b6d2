//! Requests that travel between members: a follower sends the writes of its clients on and remembers what they wait for, and
//! the leader takes them, revalidates sessions that moved, and hears which sessions are alive.

use super::super::batch::Batch;
use super::super::in_flight::InFlight;
use super::super::pipeline::{Pipeline, State, Wakes};
use super::super::resume::Asker;
use super::{Machine, Role, Syncing};
use crate::consensus::zab::{LEADER, LinkId, Packet, Violation, kind};
use crate::reactor::{Delivery, Item, Submission, Wanted};
use crate::state::engine::{Before, Request, Standing};
use crate::telemetry::metrics;
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::{self, SessionId};
use crate::wire::proto::{Class, ErrorCode, OpCode, Zxid};
use bytes::Bytes;
use hashbrown::HashSet;
use std::sync::Arc;

/// A delete of no path. Any leader refuses it by a transaction, which takes the place of a request that must not reach it.
pub(super) const NOTHING: [u8; 8] = [0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff];

/// Sessions that a leader is told of in one packet, of 12 bytes each.
const HEARD_TOGETHER: usize = 10_000;

/// What a learner asks the leader for.
pub(super) fn request(session: SessionId, xid: i32, op: OpCode, body: &[u8], identities: &[Id]) -> Packet {
    let mut data = Vec::with_capacity(16 + body.len());
    session.encode(&mut data);
    xid.encode(&mut data);
    op.0.encode(&mut data);
    data.extend_from_slice(body);
    Packet { ids: Some(identities.to_vec()), ..Packet::with(kind::REQUEST, Zxid(-1), data) }
}

impl Pipeline {
    /// As leader: a client of another member asks for something.
    pub(super) fn submit_of(
        &self,
        state: &mut State,
        link: LinkId,
        data: &[u8],
        identities: &[Id],
        wakes: &mut Wakes,
    ) -> Result<(), Violation> {
        let mut reader = Reader::unlimited(data);
        let short = |_| Violation::new("REQUEST packet is shorter than its 16-byte header");
        let (session, xid, op) =
            (reader.long().map_err(short)?, reader.int().map_err(short)?, OpCode(reader.int().map_err(short)?));
        let body = reader.rest();
        let (now_ms, time_ms) = (self.clock.now_ms(), self.clock.wall_ms());
        if state.member.role != Role::Leading || state.closed {
            return Ok(());
        }
        // A server of the original sends on what its client says, also what nobody may ask for: that is the client's fault, and
        // it waits for an answer.
        let refused = match (op, Reader::unlimited(body).int()) {
            (OpCode::CREATE_SESSION, Ok(timeout_ms)) => {
                state.engine.sessions.track(session, timeout_ms, now_ms);
                state.engine.sessions.set_owner(session, link);
                None
            }
            (OpCode::CREATE_SESSION, Err(_)) => Some(ErrorCode::MARSHALLING_ERROR),
            _ if !matches!(op.class(), Some(Class::Write | Class::Session)) => Some(ErrorCode::UNIMPLEMENTED),
            (OpCode::CLOSE_SESSION, _) => None,
            _ => (!state.engine.sessions.own(session, link)).then_some(ErrorCode::SESSION_MOVED),
        };
        let request = Request { session, xid, op, body, identities, time_ms, field_max: self.field_max };
        state.readings.add(metrics::PREP_PROCESSOR_REQUEST_QUEUED, 1);
        if op == OpCode::RECONFIG {
            state.look_who_is_synced();
        }
        let mut batch = Batch::for_one(body, self.clock.now_us());
        self.gate.read(|tree| {
            batch.prepare(&mut state.engine, tree, &request, refused, None, identities.into(), Vec::new(), None);
        });
        self.propose(state, batch, wakes);
        Ok(())
    }

    /// As leader: another member's client wants its session back. It is `sure` when the question has waited for a quorum.
    pub(in crate::server) fn revalidate(
        &self,
        state: &mut State,
        link: LinkId,
        data: &[u8],
        sure: bool,
        wakes: &mut Wakes,
    ) -> Result<(), Violation> {
        let mut reader = Reader::unlimited(data);
        let short = |_| Violation::new("REVALIDATE packet lacks the session id or the timeout");
        let (session, timeout_ms) = (reader.long().map_err(short)?, reader.int().map_err(short)?);
        let sessions = &mut state.engine.sessions;
        // Who has waited may be elsewhere by now.
        if !sure && sessions.standing(session) == Standing::Alive {
            sessions.set_owner(session, link);
            // Whoever still holds it here would keep it alive for the one who has it now, and read on.
            if let Some(old) = sessions.connection(session) {
                self.tell(old.reactor, Item::Close { number: old.number });
            }
        }
        let now_ms = self.clock.now_ms();
        let alive = sessions.touch(session, timeout_ms, now_ms);
        let mut out = Vec::new();
        if let Machine::Leading(leader) = &mut state.member.machine
            && !sure
            && !leader.may_answer(link, data, alive, &mut out)
        {
            self.perform(state, out, wakes);
            return Ok(());
        }
        state.readings.add(metrics::REVALIDATE_COUNT, 1);
        let mut data = session.to_bytes();
        alive.encode(&mut data);
        if let Some(link) = state.member.links.get(&link) {
            // Nobody of the original looks at the number.
            wakes.send(link, &Packet::with(kind::REVALIDATE, state.engine.zxid(), data).encode());
        }
        Ok(())
    }

    /// The sessions that another member has heard: a follower tells the leader when it is asked next.
    pub(super) fn touched(&self, state: &mut State, data: &[u8]) {
        let (now_ms, judges) = (self.clock.now_ms(), state.member.judges());
        // An observer serves a session once that is committed. It may be applied here later, when the disk hangs.
        let in_flight = (!judges).then(|| state.in_flight.iter()).into_iter().flatten();
        let begin = in_flight.filter(|write| write.op == OpCode::CREATE_SESSION);
        let begin: HashSet<_> = begin.map(|write| write.session).collect();
        for pair in data.chunks_exact(12) {
            let mut reader = Reader::unlimited(pair);
            let (Ok(session), Ok(timeout_ms)) = (reader.long(), reader.int()) else { continue };
            // Of sessions that nobody knows, nothing is kept.
            let known = state.engine.sessions.touch(session, timeout_ms, now_ms) || begin.contains(&session);
            if known && !judges {
                state.member.heard.insert(session, timeout_ms);
            }
        }
    }

    /// As learner: the answer to the oldest sync takes the place of a commit.
    pub(super) fn synced(&self, state: &mut State, wakes: &mut Wakes) {
        let Machine::Learning(learner) = &state.member.machine else { return };
        let (committed, applied) = (learner.committed(), learner.history().applied());
        let mut sync = match state.member.syncs.pop_front() {
            Some(Syncing::Own(sync)) => sync,
            Some(Syncing::Observer(link)) => {
                if let Some(link) = state.member.links.get(&link) {
                    wakes.send(link, &Packet::bare(kind::SYNC, Zxid(0)).encode());
                }
                return;
            }
            None => return,
        };
        // Its connection may have a place further behind.
        sync.zxid = state.in_flight.place_of(sync.session).map_or(committed, |place| place.max(committed));
        state.in_flight.insert(sync);
        self.apply(state, applied, wakes);
    }

    /// As learner: whether a session lives.
    pub(super) fn revalidated(&self, state: &mut State, data: &[u8], wakes: &mut Wakes) {
        let mut reader = Reader::unlimited(data);
        let (Ok(session), Ok(valid)) = (reader.long(), reader.bool()) else {
            state.member.ended.get_or_insert("the leader sent a truncated REVALIDATE packet".into());
            return;
        };
        let Some(askers) = state.member.resuming.get_mut(&session) else { return };
        let asker = askers.pop_front();
        if askers.is_empty() {
            state.member.resuming.remove(&session);
        }
        let (connection, timeout_ms) = match asker {
            Some(Asker::Client(connection, timeout_ms)) => (connection, timeout_ms),
            Some(Asker::Observer(link)) => return self.relay_answer(state, link, session, valid, wakes),
            Some(Asker::Nobody) | None => return,
        };
        let (now_ms, number) = (self.clock.now_ms(), connection.number);
        let sessions = &mut state.engine.sessions;
        let attached = valid.then(|| {
            if sessions.standing(session) == Standing::Unknown {
                sessions.track(session, timeout_ms, now_ms);
            }
            // It may have been unknown here when its client came.
            sessions.set_owner(session, 0);
            sessions.attach(session, Some(&session::password(session)), timeout_ms, connection, now_ms)
        });
        let item = match attached.flatten() {
            Some(attached) => {
                let behind = state.takes_place(session, connection);
                Item::SessionOpened { number, session, timeout_ms, touch: attached.touch, behind }
            }
            None => Item::SessionRefused { number },
        };
        let reactor = usize::from(connection.reactor);
        self.mailboxes[reactor].deliver(Delivery { items: vec![item], bytes: Vec::new() });
        wakes.reactor(reactor);
    }

    /// As learner: the answer to a ping, with the sessions heard since the last. A leader closes the connection at a packet much longer
    /// than a request may be, and takes as many answers as come.
    pub(super) fn pong(&self, state: &mut State, zxid: Zxid, wakes: &mut Wakes) {
        let own = state.engine.sessions.heard();
        let observed = std::mem::take(&mut state.member.heard);
        let Some(leader) = state.member.links.get(&LEADER) else { return };
        let heard: Vec<_> = own.into_iter().chain(observed).collect();
        let nobody = heard.is_empty().then_some(&[][..]);
        for some in heard.chunks(HEARD_TOGETHER).chain(nobody) {
            let mut data = Vec::with_capacity(some.len() * 12);
            for (session, timeout_ms) in some {
                session.encode(&mut data);
                timeout_ms.encode(&mut data);
            }
            wakes.send(leader, &Packet::with(kind::PING, zxid, data).encode());
        }
    }

    /// As learner, while the thread that hears the leader is held up: the leader hears unasked which sessions are alive, and that
    /// this member is.
    pub fn speak_up(&self) {
        let (mut guard, mut wakes) = (self.lock(), Wakes::default());
        let state = &mut *guard;
        if state.member.role.learns() {
            let last = state.member.machine.history().last();
            self.pong(state, last, &mut wakes);
        }
        drop(guard);
        self.wake(&wakes);
    }

    /// As learner that has heard nobody for `deaf_ms`: its leader goes on without it by now, and its clients' sessions are about to expire.
    /// They are sent to other members, unless it has begun another term since.
    pub fn let_go(&self, deaf_ms: i64, sync_ms: i64) {
        if deaf_ms.min(self.uptime_ms()) >= sync_ms && self.role().learns() {
            self.close_all();
        }
    }

    /// As learner: what own clients want goes to the leader, in order.
    pub(in crate::server) fn forward(&self, state: &mut State, submissions: &mut Vec<Submission>, wakes: &mut Wakes) {
        let (now_ms, since_us) = (self.clock.now_ms(), self.clock.now_us());
        let Some(leader) = state.member.links.get(&LEADER).cloned() else { return submissions.clear() };
        let Machine::Learning(learner) = &state.member.machine else { return submissions.clear() };
        let last = learner.last_made();
        let ask = |session: SessionId, xid: i32, op: OpCode, body: &[u8], identities: &[Id], wakes: &mut Wakes| {
            wakes.send(&leader, &request(session, xid, op, body, identities).encode());
        };
        for Submission { connection, what } in submissions.drain(..) {
            if !state.admits(&what, now_ms) {
                self.tell(connection.reactor, Item::Close { number: connection.number });
                continue;
            }
            match what {
                Wanted::Write { session, op, .. } if state.has_left(session, connection, op) => {
                    self.tell(connection.reactor, Item::Close { number: connection.number });
                }
                Wanted::Write { session, xid, op, body, identities, reads } => {
                    let mut refused = None;
                    match state.engine.before(session, op, &body, self.field_max) {
                        Before::Nothing => {}
                        // The leader refuses it, since it does not know the session.
                        Before::Refuse => refused = Some(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION),
                        Before::Upgrade => {
                            if let Some(timeout_ms) = state.engine.upgrade(session) {
                                ask(session, 0, OpCode::CREATE_SESSION, &timeout_ms.to_bytes(), &[], wakes);
                            }
                        }
                    }
                    if op == OpCode::CLOSE_SESSION && state.engine.is_local(session) {
                        state.engine.local_sessions.set_closing(session);
                        state.member.local_ends.push(InFlight {
                            zxid: Zxid::ZERO,
                            record: Bytes::new(),
                            body: Bytes::new(),
                            op,
                            xid,
                            session,
                            connection: Some(connection),
                            identities,
                            reads,
                            opened: None,
                            since_us,
                            refused: None,
                        });
                        continue;
                    }
                    match crate::state::engine::unfit(op, &body, self.field_max) {
                        None => ask(session, xid, op, &body, &identities, wakes),
                        Some(error) => {
                            refused = Some(error);
                            ask(session, xid, OpCode::DELETE, &NOTHING, &[], wakes);
                        }
                    }
                    let sync = op == OpCode::SYNC;
                    let write = InFlight {
                        zxid: last,
                        record: Bytes::new(),
                        body: if sync { Bytes::from(Vec::from(body)) } else { Bytes::new() },
                        op,
                        // The original gives the end of a session this number, whatever the client said.
                        xid,
                        session,
                        connection: Some(connection),
                        identities,
                        reads,
                        opened: None,
                        since_us,
                        refused,
                    };
                    match sync {
                        true => state.member.syncs.push_back(Syncing::Own(write)),
                        false => state.member.waiting.push(write),
                    }
                }
                Wanted::NewSession { timeout_ms } if state.engine.opens_local_sessions() => {
                    let (session, touch) = state.engine.open_locally(connection, timeout_ms, now_ms);
                    let number = connection.number;
                    self.tell(
                        connection.reactor,
                        Item::SessionOpened { number, session, timeout_ms, touch, behind: false },
                    );
                }
                Wanted::NewSession { timeout_ms } => {
                    let session = state.engine.sessions.next_id();
                    let touch = state.engine.sessions.track(session, timeout_ms, now_ms);
                    state.engine.sessions.bind(session, connection);
                    ask(session, 0, OpCode::CREATE_SESSION, &timeout_ms.to_bytes(), &[], wakes);
                    state.member.waiting.push(InFlight {
                        zxid: last,
                        record: Bytes::new(),
                        body: Bytes::new(),
                        op: OpCode::CREATE_SESSION,
                        xid: 0,
                        session,
                        connection: Some(connection),
                        identities: Arc::new([]),
                        reads: Vec::new(),
                        opened: Some((timeout_ms, touch)),
                        since_us,
                        refused: None,
                    });
                }
                Wanted::Resume { session, password, timeout_ms } => {
                    if let Some(item) = self.resume_locally(state, session, password.as_deref(), timeout_ms, connection)
                    {
                        self.tell(connection.reactor, item);
                        continue;
                    }
                    if let Some(old) = state.engine.sessions.connection(session).filter(|old| *old != connection) {
                        self.tell(old.reactor, Item::Close { number: old.number });
                    }
                    if session == 0 || password.as_deref() != Some(&session::password(session)[..]) {
                        self.tell(connection.reactor, Item::SessionRefused { number: connection.number });
                        continue;
                    }
                    state.engine.sessions.set_owner(session, 0);
                    let mut data = session.to_bytes();
                    timeout_ms.encode(&mut data);
                    wakes.send(&leader, &Packet::with(kind::REVALIDATE, Zxid(-1), data).encode());
                    // Who has tried by another one is gone, and must not be given the answer for this one; or it is the other way round,
                    // and it comes again.
                    self.forget_resuming(state, session);
                    let asker = Asker::Client(connection, timeout_ms);
                    state.member.resuming.entry(session).or_default().push_back(asker);
                }
            }
        }
        self.finish_local_ends(state, wakes);
        self.count(state);
    }

    /// Requests on their way to a leader.
    pub(in crate::server) fn forwarded(state: &State) -> usize {
        state.member.waiting.len() + state.member.syncs.len()
    }
}
