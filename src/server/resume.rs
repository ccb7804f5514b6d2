//! A session comes back by another connection while writes that it has asked for are on their way: they are done before what it reads
//! now (ORDER-2). A client that looks whether its lock is there would make another one otherwise.

use super::batch::Batch;
use super::in_flight::InFlight;
use super::member::Machine;
use super::pipeline::{Pipeline, State};
use crate::consensus::zab::{Client, LinkId, Output};
use crate::reactor::Item;
use crate::state::engine::ConnectionKey;
use crate::wire::proto::session::{self, SessionId};
use crate::wire::proto::{OpCode, Zxid};

/// Whom an answer of the leader's about a session is for. Each session has as many as it was asked for, in that order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asker {
    /// A client of this server, and the timeout that it wants.
    Client(ConnectionKey, i32),
    /// An observer that learns from this server.
    Observer(LinkId),
    /// It was sent away.
    Nobody,
}

/// What a reactor is told of an [`Output::Refuse`].
pub(super) fn refusal((_, number): Client, expired: bool) -> Item {
    if expired { Item::SessionRefused { number } } else { Item::Close { number } }
}

impl State {
    /// Whether the session has come back by another connection before this one's last words were taken, or is about to. They would appear
    /// behind what its client has seen since; it will not wait for their answers any more. Whoever ends a session may.
    pub(super) fn has_left(&mut self, session: SessionId, connection: ConnectionKey, op: OpCode) -> bool {
        if op == OpCode::CLOSE_SESSION {
            return false;
        }
        let learns = self.member.role.learns();
        let comes_by = |by: &Asker| matches!(by, Asker::Client(by, _) if *by != connection);
        let comes = self.member.resuming.get(&session).is_some_and(|askers| askers.iter().any(comes_by));
        let sessions = self.engine.table_of(session);
        // A leader refuses what comes from where the client has been.
        let elsewhere = learns && sessions.has_left(session, 0);
        comes || elsewhere || sessions.connection(session).is_some_and(|now| now != connection)
    }

    /// As learner: whether something that the session has asked for, here or by way of another member, is on its way. Then this connection
    /// has a place behind it. An observer hears of others' writes only when they are done.
    pub(super) fn takes_place(&mut self, session: SessionId, connection: ConnectionKey) -> bool {
        let last = self.in_flight.last_of(session);
        let place = InFlight::place(last.unwrap_or(Zxid::ZERO), session, connection);
        match (self.member.waiting.has_of(session), last) {
            (true, _) => self.member.waiting.push(place),
            (false, Some(_)) => self.in_flight.insert(place),
            (false, None) => return false,
        }
        true
    }

    /// Places whose turn has come behind what was asked for here. What the session had asked for by way of others may be further behind;
    /// otherwise they are next.
    pub(super) fn catch_up(&mut self) {
        self.member.reached.drain(..).for_each(|place| self.in_flight.insert(place));
    }
}

impl Pipeline {
    /// As learner: the client that waits here for this session is sent away.
    pub(super) fn forget_resuming(&self, state: &mut State, session: SessionId) {
        for by in state.member.resuming.get_mut(&session).into_iter().flatten() {
            if let Asker::Client(old, _) = *by {
                *by = Asker::Nobody;
                self.tell(old.reactor, Item::Close { number: old.number });
            }
        }
    }

    /// Alone or as leader: a client wants its session back.
    #[allow(clippy::too_many_arguments)]
    pub(super) fn resume(
        &self,
        state: &mut State,
        batch: &mut Batch,
        connection: ConnectionKey,
        session: SessionId,
        password: Option<&[u8]>,
        timeout_ms: i32,
        replies: &mut Vec<(u16, Item)>,
        out: &mut Vec<Output>,
    ) {
        // Even before the password is looked at, as in the original.
        let (sessions, number) = (state.engine.table_of(session), connection.number);
        if let Some(old) = sessions.connection(session).filter(|old| *old != connection) {
            replies.push((old.reactor, Item::Close { number: old.number }));
        }
        let Some(attached) = sessions.attach(session, password, timeout_ms, connection, self.clock.now_ms()) else {
            return match &mut state.member.machine {
                Machine::Leading(leader) if password == Some(&session::password(session)[..]) => {
                    leader.refuse((connection.reactor, number), self.clock.now_ms(), out);
                }
                // No leader would take that password.
                _ => replies.push((connection.reactor, Item::SessionRefused { number })),
            };
        };
        sessions.set_owner(session, 0);
        let behind = state.in_flight.last_of(session).is_some()
            || batch.writes.iter().any(|(write, record)| write.session == session && !record.is_empty());
        if behind {
            let end = batch.records.len();
            batch.writes.push((InFlight::place(state.engine.zxid(), session, connection), end..end));
        }
        let touch = attached.touch;
        replies.push((connection.reactor, Item::SessionOpened { number, session, timeout_ms, touch, behind }));
    }
}
