//! Keeps a write request until its reply arrives, because an audit event needs both. `telemetry::audit` defines the
//! events. Nothing is kept while `audit.enable` is false.

use crate::reactor::{Number, Settings, Turn};
use crate::telemetry::audit::{self, Event};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, keeper};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A write that will be audited when its reply arrives.
#[derive(Debug)]
pub(in crate::reactor) struct Audited {
    session: SessionId,
    op: OpCode,
    body: Box<[u8]>,
    identities: Arc<[Id]>,
}

impl Audited {
    pub(in crate::reactor) fn new(session: SessionId, op: OpCode, body: &[u8], identities: Arc<[Id]>) -> Box<Self> {
        Box::new(Audited { session, op, body: body.into(), identities })
    }

    pub(in crate::reactor) fn record(&self, settings: &Settings, reply: &[u8], turn: &mut Turn) {
        let Audited { session, op, ref body, ref identities } = *self;
        let user = settings.policy.users(identities);
        let ip = identities.iter().find(|id| id.scheme == "ip").map(|id| id.id.as_str());
        let field_max = settings.field_max;
        let request = audit::Request { session, user: user.as_deref(), ip, op, body, field_max };
        let events: Vec<Event> = match keeper::is_write(op) {
            true => audit::keeper::events(&request, split_reply(reply).1),
            false => audit::events(&request, reply),
        };
        turn.audited.extend(events);
    }
}

/// Splits a delivered reply into its frame and the transaction that `keeper::put_reply` may have appended.
pub(in crate::reactor) fn split_reply(delivered: &[u8]) -> (&[u8], &[u8]) {
    delivered.split_at(super::frames(delivered).next().map_or(delivered.len(), <[u8]>::len))
}

/// The writes in flight of closed connections, which still take effect and must be audited. Replies are matched by
/// order, so a write that is not audited has a `None` entry.
#[derive(Debug, Default)]
pub(in crate::reactor) struct OrphanedWrites {
    by_connection: BTreeMap<Number, VecDeque<Option<Box<Audited>>>>,
}

/// Above this many connections, the oldest is forgotten. The limit exceeds the number of connections that can close at
/// the same time.
const CLOSED_CONNECTIONS_MAX: usize = 1_000_000;

impl OrphanedWrites {
    pub(in crate::reactor) fn push(&mut self, number: Number, write: Option<Box<Audited>>) {
        self.by_connection.entry(number).or_default().push_back(write);
    }

    pub(in crate::reactor) fn enforce_limit(&mut self) {
        // Entries can leak: a write may get no reply if its session has resumed on another connection.
        if self.by_connection.len() > CLOSED_CONNECTIONS_MAX {
            self.by_connection.pop_first();
        }
    }

    /// Audits the oldest write of a closed connection with its reply.
    pub(in crate::reactor) fn complete(&mut self, settings: &Settings, number: Number, reply: &[u8], turn: &mut Turn) {
        let Some(writes) = self.by_connection.get_mut(&number) else { return };
        if let Some(Some(audited)) = writes.pop_front() {
            audited.record(settings, reply, turn);
        }
        if writes.is_empty() {
            self.by_connection.remove(&number);
        }
    }
}
