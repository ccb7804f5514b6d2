//! The messages between a reactor, its driver and the member core: submissions to the core, deliveries from the core,
//! and the outputs of an iteration.

use super::limits::{POOL_BYTES, SMALL_REPLY};
use super::listing::Listings;
use super::read::{Progress, ReadLimits, execute_within};
use super::{CloseReason, Number, ReadRequest, WaitingRead, WatchAction};
use crate::security::auth::Policy;
use crate::state::engine::{ConnectionKey, Touch};
use crate::state::tree::{Change, Tree};
use crate::telemetry::audit;
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, Zxid};
use std::ops::Range;
use std::sync::Arc;

/// A request from a reactor to the member core.
#[derive(Debug)]
pub struct Submission {
    /// The connection that gets the reply.
    pub connection: ConnectionKey,
    /// The request and its arguments.
    pub what: Wanted,
}

/// The requests that a reactor cannot serve itself.
#[derive(Debug)]
pub enum Wanted {
    /// Create a session.
    NewSession {
        /// Negotiated timeout.
        timeout_ms: i32,
    },
    /// Resume an existing session on this connection.
    Resume {
        /// The session id from the ConnectRequest.
        session: SessionId,
        /// The session password from the ConnectRequest.
        password: Option<Box<[u8]>>,
        /// Negotiated timeout.
        timeout_ms: i32,
    },
    /// A write, a closeSession or a sync.
    Write {
        /// The session that sent the request.
        session: SessionId,
        /// The request id that the client chose.
        xid: i32,
        /// The request's opcode.
        op: OpCode,
        /// The encoded request, without its header.
        body: Box<[u8]>,
        /// The client's identities, for the ACL check.
        identities: Arc<[Id]>,
        /// Reads of the same connection that must see the state right before this write.
        reads: Vec<WaitingRead>,
    },
}

/// A batch of results from the member core to one reactor.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The results, in the order in which the transactions were applied.
    pub items: Vec<Item>,
    /// Reply frames that the items point into, and one byte with the reason of each close, in the order of the items.
    pub bytes: Vec<u8>,
}

impl Delivery {
    /// Executes a read that a later write of its connection has *carried* to the member core (see `queue.rs`), just
    /// before that write is applied (ORDER-2). Returns true if the read uses the watch tables, in which case the
    /// reactor must be sent all later changes.
    pub fn read_ahead(
        &mut self,
        tree: &Tree,
        policy: &Policy,
        number: Number,
        since_ms: i64,
        request: &ReadRequest<'_>,
    ) -> bool {
        self.put_read(ReadLimits::whole(self.reply_max(0)), tree, policy, number, since_ms, request)
    }

    /// Like [`Delivery::read_ahead`], with `undelivered` bytes of replies that no reactor has taken yet. A write
    /// carries only reads with small replies, but another client may have enlarged the znode since. The read cannot
    /// wait, so a large reply closes its connection if too many bytes are undelivered (BOUNDED).
    pub(crate) fn read_ahead_behind(
        &mut self,
        undelivered: usize,
        tree: &Tree,
        policy: &Policy,
        number: Number,
        read: &WaitingRead,
        request: &ReadRequest<'_>,
    ) -> bool {
        let WaitingRead { dialect, multi_read, .. } = *read;
        let limits = ReadLimits { dialect, multi_read, ..ReadLimits::whole(self.reply_max(undelivered)) };
        self.put_read(limits, tree, policy, number, read.since_ms, request)
    }

    fn reply_max(&self, undelivered: usize) -> usize {
        if undelivered + self.bytes.len() > 2 * POOL_BYTES { SMALL_REPLY } else { usize::MAX }
    }

    fn put_read(
        &mut self,
        limits: ReadLimits<'_>,
        tree: &Tree,
        policy: &Policy,
        number: Number,
        since_ms: i64,
        request: &ReadRequest<'_>,
    ) -> bool {
        let (start, mut actions) = (self.bytes.len(), Vec::new());
        // Carried reads rarely list many children, so they need no lasting cache.
        let listings = &mut Listings::default();
        if execute_within(tree, policy, request, limits, listings, &mut self.bytes, &mut actions).0 != Progress::Done {
            self.bytes.truncate(start);
            self.close(number, CloseReason::RepliesTooLarge);
            return false;
        }
        let (bytes, uses_watches) = (start..self.bytes.len(), !actions.is_empty());
        let (op, xid, zxid) = (request.op, request.xid, tree.zxid());
        self.items.push(Item::Read { number, bytes, op, xid, zxid, since_ms, actions });
        uses_watches
    }

    /// Appends the reply to a write. The write's changes must have been appended first (WATCH-1).
    pub fn written(&mut self, number: Number, reply: &[u8], xid: i32, zxid: Zxid, close: bool) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(reply);
        self.items.push(Item::Written { number, bytes: start..self.bytes.len(), xid, zxid, close });
    }

    /// Closes a connection whose write has failed with SessionMoved, and drops the replies to the reads that the write
    /// carried. A client may reuse xids after it reconnects, so the error may belong to a request of an earlier
    /// connection. In that case, those reads ran too early.
    pub fn moved(&mut self, number: Number) {
        let is_carried = |item: &mut Item| matches!(item, Item::Read { number: of, .. } if *of == number);
        while let Some(Item::Read { bytes, .. }) = self.items.pop_if(is_carried) {
            self.bytes.truncate(bytes.start);
        }
        self.close(number, CloseReason::SessionMoved);
    }

    /// Appends the close of one connection.
    pub(crate) fn close(&mut self, number: Number, reason: CloseReason) {
        self.items.push(Item::Close { number });
        self.bytes.push(reason as u8);
    }

    /// A delivery that closes all connections.
    pub(crate) fn close_all(reason: CloseReason) -> Delivery {
        Delivery { items: vec![Item::CloseAll], bytes: vec![reason as u8] }
    }
}

/// Reads the reasons of a delivery's closes. They are in [`Delivery::bytes`] because a new field or variant would break
/// the programs that use [`Item`].
pub(super) struct CloseReasons<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> CloseReasons<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        CloseReasons { bytes, position: 0 }
    }

    /// To be called for each item, in order.
    pub(super) fn skip_reply(&mut self, item: &Item) {
        if let Item::Written { bytes, .. } | Item::Read { bytes, .. } = item {
            self.position = bytes.end;
        }
    }

    /// The reason of the current item, which is a close. A delivery from outside this crate has none.
    pub(super) fn take(&mut self) -> CloseReason {
        let reason = self.bytes.get(self.position).and_then(|index| CloseReason::ALL.get(usize::from(*index)));
        self.position += 1;
        reason.copied().unwrap_or(CloseReason::NotServing)
    }
}

/// One result in a [`Delivery`].
#[derive(Debug)]
pub enum Item {
    /// A node changed.
    Change(Arc<Change>),
    /// The reply to a connection's oldest write.
    Written {
        /// The connection that sent the write.
        number: Number,
        /// The position of the reply frame in [`Delivery::bytes`].
        bytes: Range<usize>,
        /// The request id that the client chose.
        xid: i32,
        /// The zxid of the reply.
        zxid: Zxid,
        /// The write closed the session, so the connection is closed after the reply.
        close: bool,
    },
    /// The reply to a read that a write has carried.
    Read {
        /// The connection that sent the read.
        number: Number,
        /// The position of the reply frame in [`Delivery::bytes`]; empty for a [`WatchAction::Find`].
        bytes: Range<usize>,
        /// The request's opcode.
        op: OpCode,
        /// The request id that the client chose.
        xid: i32,
        /// The tree's zxid when the read was executed.
        zxid: Zxid,
        /// When the read was received, ms.
        since_ms: i64,
        /// The watches that the reactor has to add, check or remove.
        actions: Vec<WatchAction>,
    },
    /// A session was created or resumed.
    SessionOpened {
        /// The connection that sent the ConnectRequest.
        number: Number,
        /// The session id for the ConnectResponse.
        session: SessionId,
        /// Negotiated timeout.
        timeout_ms: i32,
        /// The handle through which the reactor keeps the session alive.
        touch: Arc<Touch>,
        /// Writes from the session's previous connection are still in flight, so reads wait for [`Item::CaughtUp`].
        behind: bool,
    },
    /// The writes from a resumed session's previous connection have been applied.
    CaughtUp {
        /// The session's new connection.
        number: Number,
    },
    /// The session does not exist, or the password is wrong.
    SessionRefused {
        /// The connection that sent the ConnectRequest.
        number: Number,
    },
    /// The session cannot be created in read-only mode.
    NotReadOnly {
        /// The connection that sent the ConnectRequest.
        number: Number,
    },
    /// The server has stopped serving clients, so all connections are closed.
    CloseAll,
    /// Closes one connection, for example because its session has ended or moved.
    Close {
        /// The connection to close.
        number: Number,
    },
}

/// The outputs of an event-loop iteration. The driver drains and reuses it, so that an iteration need not allocate.
#[derive(Debug, Default)]
pub struct Turn {
    /// Requests for the member core, in order.
    pub submissions: Vec<Submission>,
    /// Connections with output, or that may be read again.
    pub flush: Vec<Number>,
    /// Connections to close once their output is sent.
    pub close: Vec<Number>,
    /// Connections that sent a four-letter word (and, for `stmk`, its argument).
    pub words: Vec<(Number, [u8; 4], Vec<u8>)>,
    /// Events for the audit log, in order.
    pub audited: Vec<audit::Event>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_close_keeps_its_reason_between_replies() {
        let mut delivery = Delivery::default();
        delivery.close(1, CloseReason::SessionExpired);
        delivery.written(2, &[0; 20], 1, Zxid(1), false);
        delivery.close(3, CloseReason::Shed);

        let bytes = delivery.bytes.len()..delivery.bytes.len() + 20;
        delivery.bytes.resize(bytes.end, 0);
        let (op, zxid) = (OpCode::EXISTS, Zxid(1));
        delivery.items.push(Item::Read { number: 4, bytes, op, xid: 1, zxid, since_ms: 0, actions: Vec::new() });
        delivery.moved(4);

        let mut reasons = CloseReasons::new(&delivery.bytes);
        let mut found = Vec::new();
        for item in &delivery.items {
            reasons.skip_reply(item);
            found.extend(matches!(item, Item::Close { .. }).then(|| reasons.take()));
        }
        assert_eq!(found, [CloseReason::SessionExpired, CloseReason::Shed, CloseReason::SessionMoved]);
    }
}
