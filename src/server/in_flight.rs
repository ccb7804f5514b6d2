//! Writes between prepare and apply, in the order of their zxids.

use crate::reactor::WaitingRead;
use crate::state::engine::{ConnectionKey, Touch};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use bytes::Bytes;
use hashbrown::HashMap;
use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::Arc;

/// A write between prepare and apply.
pub struct InFlight {
    /// Until the leader has given it one: the last of which this server knew when it asked.
    pub zxid: Zxid,
    /// Header, body and digest; empty for a request that could not be decoded and only waits for its turn to be refused.
    pub record: Bytes,
    /// What a sync asks for; empty otherwise.
    pub body: Bytes,
    pub op: OpCode,
    pub xid: i32,
    pub session: SessionId,
    /// `None` for the server's own (expiry, reaper) and for what comes from other members.
    pub connection: Option<ConnectionKey>,
    pub identities: Arc<[Id]>,
    pub reads: Vec<WaitingRead>,
    pub opened: Option<(i32, Arc<Touch>)>,
    /// When it was taken, or sent to the leader, µs of the monotonic clock.
    pub since_us: i64,
    /// What its client is told instead of the leader's refusal: the leader does not know this local session.
    pub refused: Option<ErrorCode>,
}

impl InFlight {
    /// No request: a place behind what was asked for before. Its connection goes on there.
    pub fn place(zxid: Zxid, session: SessionId, connection: ConnectionKey) -> Self {
        InFlight { connection: Some(connection), ..InFlight::of_nobody(zxid, session, 0, OpCode::PING) }
    }

    /// A request that nobody here waits for.
    pub fn of_nobody(zxid: Zxid, session: SessionId, xid: i32, op: OpCode) -> Self {
        InFlight {
            zxid,
            record: Bytes::new(),
            body: Bytes::new(),
            op,
            xid,
            session,
            connection: None,
            identities: Arc::new([]),
            reads: Vec::new(),
            opened: None,
            since_us: 0,
            refused: None,
        }
    }

    pub fn is_place(&self) -> bool {
        self.op == OpCode::PING
    }
}

/// All of them. They are changed in these ways only, for those of this server's clients are counted.
#[derive(Default)]
pub struct Writes {
    all: VecDeque<InFlight>,
    own: usize,
    /// How many of them are places.
    places: usize,
    /// The last transaction of each session among them.
    last: HashMap<SessionId, Zxid>,
}

impl Deref for Writes {
    type Target = VecDeque<InFlight>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl Writes {
    /// How many clients of this server wait for.
    pub fn own(&self) -> usize {
        self.own
    }

    /// The last transaction that the session has asked for, here or by way of another member.
    pub fn last_of(&self, session: SessionId) -> Option<Zxid> {
        self.last.get(&session).copied()
    }

    /// Where a connection of the session has its place. Most have none.
    pub fn place_of(&self, session: SessionId) -> Option<Zxid> {
        if self.places == 0 {
            return None;
        }
        self.all.iter().rfind(|write| write.is_place() && write.session == session).map(|place| place.zxid)
    }

    pub fn push(&mut self, write: InFlight) {
        if !write.record.is_empty() {
            self.last.insert(write.session, write.zxid);
        }
        self.own += usize::from(write.connection.is_some());
        self.places += usize::from(write.is_place());
        self.all.push_back(write);
    }

    /// Something that is no transaction takes its place behind what has its zxid.
    pub fn insert(&mut self, place: InFlight) {
        self.own += usize::from(place.connection.is_some());
        self.places += usize::from(place.is_place());
        self.all.insert(self.all.partition_point(|write| write.zxid <= place.zxid), place);
    }

    /// The first one, if it is not behind this transaction.
    pub fn pop(&mut self, committed: Zxid) -> Option<InFlight> {
        let write = self.all.pop_front_if(|write| write.zxid <= committed)?;
        self.own -= usize::from(write.connection.is_some());
        self.places -= usize::from(write.is_place());
        if !write.record.is_empty() && self.last_of(write.session) == Some(write.zxid) {
            self.last.remove(&write.session);
        }
        Some(write)
    }

    /// Nobody waits for them any more; what is in the log stays.
    pub fn abandon(&mut self) {
        // Places have no record.
        (self.own, self.places) = (0, 0);
        self.all.retain(|write| !write.record.is_empty());
        for write in &mut self.all {
            (write.connection, write.opened) = (None, None);
            write.reads.clear();
        }
    }

    pub fn clear(&mut self) {
        *self = Writes::default();
    }
}

/// On a learner: requests of own clients on their way to the leader, by session, and places behind them. They are changed in these ways
/// only, for they are counted.
#[derive(Default)]
pub struct Forwarded {
    of: HashMap<SessionId, VecDeque<InFlight>>,
    len: usize,
}

impl Forwarded {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn has_of(&self, session: SessionId) -> bool {
        self.len > 0 && self.of.contains_key(&session)
    }

    pub fn push(&mut self, write: InFlight) {
        self.len += 1;
        self.of.entry(write.session).or_default().push_back(write);
    }

    /// The first one of the session, if it is such a one.
    pub fn pop_if(&mut self, session: SessionId, is: impl FnOnce(&mut InFlight) -> bool) -> Option<InFlight> {
        let queue = self.of.get_mut(&session)?;
        let first = queue.pop_front_if(is)?;
        self.len -= 1;
        if queue.is_empty() {
            self.of.remove(&session);
        }
        Some(first)
    }

    /// The session has ended.
    pub fn forget(&mut self, session: SessionId) {
        self.len -= self.of.remove(&session).map_or(0, |queue| queue.len());
    }

    pub fn clear(&mut self) {
        *self = Forwarded::default();
    }
}
