//! What a reactor and its shell tell each other: submissions to the engine, deliveries of what was committed, and what a
//! turn asks for.

use super::limits::{POOL_BYTES, SMALL_REPLY};
use super::listing::Listings;
use super::read::{Progress, Room, execute_within};
use super::{Number, ReadRequest, WaitingRead, WatchAction};
use crate::security::auth::Policy;
use crate::state::engine::{ConnectionKey, Touch};
use crate::state::tree::{Change, Tree};
use crate::telemetry::audit;
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, Zxid};
use std::ops::Range;
use std::sync::Arc;

/// Something for the engine.
#[derive(Debug)]
pub struct Submission {
    /// Who asks.
    pub connection: ConnectionKey,
    /// What for.
    pub what: Wanted,
}

/// What a connection wants of the engine.
#[derive(Debug)]
pub enum Wanted {
    /// A new session.
    NewSession {
        /// Negotiated timeout.
        timeout_ms: i32,
    },
    /// An old session back.
    Resume {
        /// Which.
        session: SessionId,
        /// Proof.
        password: Option<Box<[u8]>>,
        /// Negotiated timeout.
        timeout_ms: i32,
    },
    /// A transaction.
    Write {
        /// Session.
        session: SessionId,
        /// The client's number.
        xid: i32,
        /// Operation.
        op: OpCode,
        /// Encoded record.
        body: Box<[u8]>,
        /// Who asks.
        identities: Arc<[Id]>,
        /// Reads of the same connection that must see the state right before this write.
        reads: Vec<WaitingRead>,
    },
}

/// What the committing side tells a reactor, in the order of application.
#[derive(Debug, Default)]
pub struct Delivery {
    /// In order.
    pub items: Vec<Item>,
    /// Reply frames that the items point into.
    pub bytes: Vec<u8>,
}

impl Delivery {
    /// A read that waits in front of a write of its connection sees the state before that (ORDER-2). True when it asks
    /// something of the watch tables: the reactor has to hear of the changes from here on.
    pub fn read_ahead(
        &mut self,
        tree: &Tree,
        policy: &Policy,
        number: Number,
        since_ms: i64,
        request: &ReadRequest<'_>,
    ) -> bool {
        self.put_read(Room::whole(self.reply_max(0)), tree, policy, number, since_ms, request)
    }

    /// The same for a queued `read`, with `undelivered` bytes of replies that the reactor has not taken yet. Only reads with small replies travel with a
    /// write, but another client may have enlarged the node since. The read cannot wait, so where such replies have piled up, its
    /// connection is closed (BOUNDED).
    pub(crate) fn read_ahead_behind(
        &mut self,
        undelivered: usize,
        tree: &Tree,
        policy: &Policy,
        number: Number,
        read: &WaitingRead,
        request: &ReadRequest<'_>,
    ) -> bool {
        let room = Room::whole(self.reply_max(undelivered));
        self.put_read(room, tree, policy, number, read.since_ms, request)
    }

    fn reply_max(&self, undelivered: usize) -> usize {
        if undelivered + self.bytes.len() > 2 * POOL_BYTES { SMALL_REPLY } else { usize::MAX }
    }

    fn put_read(
        &mut self,
        room: Room<'_>,
        tree: &Tree,
        policy: &Policy,
        number: Number,
        since_ms: i64,
        request: &ReadRequest<'_>,
    ) -> bool {
        let (start, mut actions) = (self.bytes.len(), Vec::new());
        // A reactor remembers large listings; here they are rare.
        let listings = &mut Listings::default();
        if execute_within(tree, policy, request, room, listings, &mut self.bytes, &mut actions).0 != Progress::Done {
            self.items.push(Item::Close { number });
            return false;
        }
        let (bytes, asks) = (start..self.bytes.len(), !actions.is_empty());
        let (op, xid, zxid) = (request.op, request.xid, tree.zxid());
        self.items.push(Item::Read { number, bytes, op, xid, zxid, since_ms, actions });
        asks
    }

    /// A write is done, behind the changes it made.
    pub fn written(&mut self, number: Number, reply: &[u8], xid: i32, zxid: Zxid, close: bool) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(reply);
        self.items.push(Item::Written { number, bytes: start..self.bytes.len(), xid, zxid, close });
    }

    /// A write has failed because its client is said to be elsewhere. The error may be of an older request that looks the same: what was
    /// read ahead for this one has yet to wait for others, and is not told.
    pub fn moved(&mut self, number: Number) {
        while self.items.pop_if(|item| matches!(item, Item::Read { number: of, .. } if *of == number)).is_some() {}
        self.items.push(Item::Close { number });
    }
}

/// One thing that happened.
#[derive(Debug)]
pub enum Item {
    /// A node changed.
    Change(Arc<Change>),
    /// A write of a connection is done.
    Written {
        /// Connection.
        number: Number,
        /// Reply frame.
        bytes: Range<usize>,
        /// The client's number.
        xid: i32,
        /// The zxid of the reply.
        zxid: Zxid,
        /// It was the session's end: close after sending.
        close: bool,
    },
    /// A read in front of a write is done.
    Read {
        /// Connection.
        number: Number,
        /// Reply frame; empty when a watch table has to answer.
        bytes: Range<usize>,
        /// Operation.
        op: OpCode,
        /// The client's number.
        xid: i32,
        /// The zxid it read at.
        zxid: Zxid,
        /// When it was received, ms.
        since_ms: i64,
        /// What it asks of the watch tables.
        actions: Vec<WatchAction>,
    },
    /// The session is there.
    SessionOpened {
        /// Connection.
        number: Number,
        /// Session.
        session: SessionId,
        /// Negotiated timeout.
        timeout_ms: i32,
        /// What to touch.
        touch: Arc<Touch>,
        /// Writes that the session asked for by another connection are on their way: reads wait for `CaughtUp`.
        behind: bool,
    },
    /// What a session that came back had asked for before is done.
    CaughtUp {
        /// Connection.
        number: Number,
    },
    /// There is no such session, or not for this client.
    SessionRefused {
        /// Connection.
        number: Number,
    },
    /// Sessions cannot be made while there is no leader.
    NotReadOnly {
        /// Connection.
        number: Number,
    },
    /// This server serves nobody any more.
    CloseAll,
    /// The session has ended or moved.
    Close {
        /// Connection.
        number: Number,
    },
}

/// What a turn asks of the shell. Kept and drained by the shell, so that nothing is allocated for each turn.
#[derive(Debug, Default)]
pub struct Turn {
    /// For the engine, in order.
    pub submissions: Vec<Submission>,
    /// Connections with output, or that may be read again.
    pub flush: Vec<Number>,
    /// Connections to close once their output is sent.
    pub close: Vec<Number>,
    /// Connections that sent a four-letter word (and, for `stmk`, its argument).
    pub words: Vec<(Number, [u8; 4], Vec<u8>)>,
    /// For the audit log, in order.
    pub audited: Vec<audit::Event>,
}
