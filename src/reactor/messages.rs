//! The messages between a reactor, its driver and the member core: submissions to the core, deliveries from the core,
//! and the outputs of an iteration.

use super::read::listing::Listings;
use super::read::{Progress, ReadLimits, execute_within};
use super::{CloseReason, Common, Number, ReadRequest, WaitingRead, WatchAction};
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
pub(crate) struct Submission {
    /// The connection that gets the reply.
    pub connection: ConnectionKey,
    /// The request and its arguments.
    pub what: Wanted,
}

/// The requests that a reactor cannot serve itself.
#[derive(Debug)]
pub(crate) enum Wanted {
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
pub(crate) struct Delivery {
    /// The results, in the order in which the transactions were applied.
    pub items: Vec<Item>,
    /// Reply frames that the items point into.
    pub bytes: Vec<u8>,
}

impl Delivery {
    /// Executes a read that a later write of its connection has *carried* to the member core (see `queue.rs`), just
    /// before that write is applied (ORDER-2). Returns true if the read uses the watch tables, in which case the
    /// reactor must be sent all later changes.
    ///
    /// `undelivered` counts the bytes of replies that no reactor has taken yet. Another client may have enlarged the
    /// znode since the reply was estimated. The read cannot wait, so such a reply closes its connection if too many bytes
    /// are undelivered (BOUNDED).
    pub(crate) fn read_ahead(
        &mut self,
        undelivered: usize,
        (tree, common): (&Tree, &Common),
        policy: &Policy,
        number: Number,
        read: &WaitingRead,
        request: &ReadRequest<'_>,
    ) -> bool {
        let WaitingRead { dialect, since_ms, terms, .. } = *read;
        let (start, mut actions) = (self.bytes.len(), Vec::new());
        let reply_max = if undelivered + start > terms.undelivered_max { read.reply_max } else { usize::MAX };
        let limits = ReadLimits { dialect, multi_read: terms.multi_read, ..ReadLimits::whole(reply_max) };

        let listings = &mut Listings::in_era(common.listings.clone(), terms.era);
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
    pub(crate) fn written(&mut self, number: Number, reply: &[u8], xid: i32, zxid: Zxid, close: bool) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(reply);
        self.items.push(Item::Written { number, bytes: start..self.bytes.len(), xid, zxid, close });
    }

    /// Closes a connection whose write has failed with SessionMoved, and drops the replies to the reads that the write
    /// carried. A client may reuse xids after it reconnects, so the error may belong to a request of an earlier
    /// connection. In that case, those reads ran too early.
    pub(crate) fn moved(&mut self, number: Number) {
        let is_carried = |item: &mut Item| matches!(item, Item::Read { number: of, .. } if *of == number);
        while let Some(Item::Read { bytes, .. }) = self.items.pop_if(is_carried) {
            self.bytes.truncate(bytes.start);
        }
        self.close(number, CloseReason::SessionMoved);
    }

    /// Appends the close of one connection.
    pub(crate) fn close(&mut self, number: Number, reason: CloseReason) {
        self.items.push(Item::Close { number, reason });
    }

    /// A delivery that closes all connections.
    pub(crate) fn close_all(reason: CloseReason) -> Delivery {
        Delivery { items: vec![Item::CloseAll(reason)], bytes: Vec::new() }
    }
}

/// One result in a [`Delivery`]. Each `bytes` is the position of a reply frame in [`Delivery::bytes`].
#[derive(Debug)]
pub(crate) enum Item {
    /// A znode changed.
    Change(Arc<Change>),
    /// The reply to a connection's oldest write. With `close`, the write has ended the session.
    Written { number: Number, bytes: Range<usize>, xid: i32, zxid: Zxid, close: bool },
    /// The reply to a read that a write has carried, and the watches that the reactor has to add, check or remove.
    Read {
        number: Number,
        bytes: Range<usize>,
        op: OpCode,
        xid: i32,
        zxid: Zxid,
        since_ms: i64,
        actions: Vec<WatchAction>,
    },
    /// A session was created or resumed. With `behind`, its reads wait for [`Item::CaughtUp`].
    SessionOpened { number: Number, session: SessionId, timeout_ms: i32, touch: Arc<Touch>, behind: bool },
    /// The writes from a resumed session's previous connection have been applied.
    CaughtUp { number: Number },
    /// The session does not exist, or the password is wrong.
    SessionRefused { number: Number },
    /// The session cannot be created in read-only mode.
    NotReadOnly { number: Number },
    /// The server has stopped serving clients, so all connections are closed.
    CloseAll(CloseReason),
    /// Closes a held connection if a write waits in its input. Its client may have abandoned it.
    CloseIfWriting { number: Number },
    /// Closes one connection, for example because its session has ended or moved.
    Close { number: Number, reason: CloseReason },
}

/// The outputs of an event-loop iteration. The driver drains and reuses it, so that an iteration need not allocate.
#[derive(Debug, Default)]
pub(crate) struct Turn {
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
    /// Entries for the record of clients.
    pub writers: Vec<super::Writer>,
    /// Connections that have proven a SASL user, for `maxClientCnxns`.
    pub sasl_logins: Vec<(Number, String)>,
}
