//! One client connection: handshake state, identities, the lane of requests that wait their turn, bytes not yet read or
//! written, and the numbers that `cons` shows.

use super::auditing::Audited;
use super::buffer::Buffer;
use super::limits::Resource;
use super::oversize::Oversize;
use super::pool::Share;
use super::receipts::Receipts;
use super::set_watches::{Cursor, EVENT_GROWTH};
use super::work::identity_bytes;
use crate::policy::guard::Rate;
use crate::policy::throttle::{Entry, LargeCharge, RequestThrottle, WaitingRequest};
use crate::security::auth::sasl::Exchange;
use crate::state::engine::Touch;
use crate::state::tree::Tree;
use crate::telemetry::talkers::{Ledger, Place, Tally, path_of};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use compact_str::CompactString;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

/// Reads of a connection that travel with the writes behind them. They are answered all at once, while nobody else may use the
/// tree, and before the client can take any of the answers.
const READS_AHEAD_MAX: usize = 32;

/// Memory for a read in the lane, in addition to its record.
const QUEUED_BYTES: usize = 128;
/// Entries for which a lane keeps its memory.
const LANE_KEPT: usize = 128;
/// The estimate for a reply that may have any size. It is too large to travel with a write.
const ANY_SIZE: usize = 16 << 20;
/// Names and ACL entries that an estimate looks at.
const ESTIMATED_MAX: usize = 1_000;

/// The size of a read's reply without its header, if the tree stays as it is.
fn reply_bytes(tree: &Tree, op: OpCode, body: &[u8], identities: &[Id]) -> usize {
    let node = || path_of(op, body).and_then(|path| tree.get(path));
    match op {
        OpCode::MULTI_READ | OpCode::GET_EPHEMERALS => ANY_SIZE,
        OpCode::GET_DATA => node().map_or(0, |node| node.data_len()),
        OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => match node().map_or(&[][..], |node| node.children()) {
            children if children.len() > ESTIMATED_MAX => ANY_SIZE,
            children => children.iter().map(|child| 4 + tree.node(*child).name().len()).sum(),
        },
        OpCode::GET_ACL => match node().and_then(|node| tree.acl(node.acl())).map_or(&[][..], |list| list) {
            list if list.len() > ESTIMATED_MAX => ANY_SIZE,
            list => list.iter().map(|acl| identity_bytes(std::slice::from_ref(&acl.id))).sum(),
        },
        OpCode::WHO_AM_I => identity_bytes(identities),
        // Only the reactor can let its persistent watches catch up.
        OpCode::SET_WATCHES2 => ANY_SIZE,
        OpCode::SET_WATCHES => EVENT_GROWTH * body.len(),
        _ => body.len(),
    }
}

/// How far a connection has come.
#[derive(Debug)]
pub(super) enum State {
    /// Nothing but a four-letter word or a ConnectRequest is expected.
    Fresh,
    /// The session is being opened; what the client sent behind its ConnectRequest waits.
    Connecting,
    /// Requests flow.
    Open { session: SessionId, touch: Arc<Touch> },
    /// Nothing is read any more; what is in the output is still sent.
    Closing,
}

/// A request that needs no transaction and waits behind a write of its session.
#[derive(Debug)]
pub struct WaitingRead {
    /// The client's number.
    pub xid: i32,
    /// Operation.
    pub op: OpCode,
    /// Encoded record.
    pub body: Box<[u8]>,
    /// Who asks: what is proven later does not count.
    pub identities: Arc<[Id]>,
    /// Refused in its turn: it waited too long at the entry, is over a limit, or is no read while there is no leader.
    pub refused: Option<ErrorCode>,
    pub(super) since_ms: i64,
    /// The estimated size of its reply.
    pub(super) reply_bytes: usize,
}

impl WaitingRead {
    /// When it was received, ms of the monotonic clock.
    pub fn since_ms(&self) -> i64 {
        self.since_ms
    }
}

/// A read that runs.
pub(super) struct Running<'a> {
    pub xid: i32,
    pub op: OpCode,
    pub body: &'a [u8],
    pub since_ms: i64,
    /// Of one that has waited.
    pub identities: Option<&'a [Id]>,
    /// The client has sent nothing behind it.
    pub is_last: bool,
}

/// The head of a lane is what runs next (ORDER-2). Reads stand behind the last write only: those in front of one travel with it.
#[derive(Debug)]
pub(super) enum Waiting {
    Write {
        op: OpCode,
        since_ms: i64,
        charge: LargeCharge,
        /// What the audit log is to say of it.
        audited: Option<Box<Audited>>,
        /// Where the ledger counts it.
        place: Option<Place>,
        /// For the log of slow requests and large replies.
        path: Option<CompactString>,
        /// Its estimated work.
        work: usize,
        /// It is the sync of a linearizable read, and the client gets no reply.
        is_hidden: bool,
    },
    Read(WaitingRead),
    /// Writes that the session asked for by another connection, at the head of the lane.
    Place,
}

/// What `cons` shows of a connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConnectionStats {
    /// When it came, ms of the monotonic clock.
    pub established_ms: i64,
    /// Packets received.
    pub received: u64,
    /// Packets sent.
    pub sent: u64,
    /// Last operation.
    pub last_op: Option<OpCode>,
    /// Its xid.
    pub last_cxid: i64,
    /// The zxid of the last reply.
    pub last_zxid: i64,
    /// When the last reply was made, ms.
    pub last_response_ms: i64,
    /// Latency of the last request, ms.
    pub last_latency_ms: i64,
    /// Least latency; `None` before the first.
    pub min_latency_ms: Option<i64>,
    /// Greatest latency.
    pub max_latency_ms: i64,
    /// Sum and number, for the mean.
    pub latency_sum_ms: i64,
    /// Requests counted.
    pub latency_count: i64,
}

/// A connection.
#[derive(Debug)]
pub struct Connection {
    pub(super) remote: SocketAddr,
    secure: bool,
    pub(super) state: State,
    pub(super) identities: Arc<[Id]>,
    pub(super) sasl: Exchange,
    pub(super) timeout_ms: i32,
    /// The client sent, so it also gets, the readOnly byte.
    pub(super) knows_read_only: bool,
    /// When it asked for a new session, ms; never, if it wants an old one back.
    pub(super) asked_ms: Option<i64>,
    /// It came while there was no leader.
    pub(super) read_only: bool,
    /// No reply has a lower zxid (MONOTONE). It is the last start of an epoch that the client has seen, or 0. A leader reports that
    /// zxid before its first transaction, while the same tree has a lower one on other members, and on this one after an election.
    pub(super) zxid_floor: i64,
    pub(super) lane: VecDeque<Waiting>,
    pub(super) writes_in_flight: usize,
    /// Their estimated work.
    pub(super) write_work: usize,
    /// The largest write since none was in flight: a read behind it may find that much more.
    largest_write: usize,
    /// Memory for the reads in the lane.
    pub(super) lane_bytes: usize,
    /// Estimated replies of the reads that travel with writes in flight, and their sum.
    reads_ahead: VecDeque<usize>,
    pub(super) carried_bytes: usize,
    /// How far the setWatches at the head of the lane has come.
    pub(super) set_watches: Option<Box<Cursor>>,
    /// The request whose bytes are being discarded.
    pub(super) oversize: Option<Box<Oversize>>,
    /// What it holds of each pool, by [`Resource`].
    pub(super) shares: [Share; 3],
    /// Its next request waits for this much room.
    pub(super) waits_for: Option<(Resource, usize)>,
    /// Room that is reserved for its next request.
    pub(super) granted: Option<(Resource, usize)>,
    /// The size of the large frame that it may receive now.
    pub(super) frame_reserved: usize,
    /// Its part of the bytes that were read while replies wait.
    pub(super) read_ahead: usize,
    /// Bytes sent and received since it last made progress, and when that was, ms.
    pub(super) moved: usize,
    pub(super) progress_ms: i64,
    /// Until when it counts as heavy, ms.
    pub(super) heavy_until_ms: Option<i64>,
    /// Bytes of its events in the reactor's send queue; 0 if it is not queued.
    pub(super) queued_events: usize,
    /// Its next request waits until the events of its last write have left the send queue.
    pub(super) behind_events: bool,
    /// The client is gone, and what it had said is still heard.
    pub(super) left: bool,
    pub(super) input: Buffer,
    pub(super) output: Buffer,
    /// The socket did not take all of the output when it was asked last.
    pub(super) backlog: bool,
    /// Bytes of the output that are watch events, at most.
    pub(super) events_waiting: usize,
    /// Those of them that were added since the socket last took anything.
    pub(super) events_stalled: usize,
    pub(super) receipts: Receipts,
    pub(super) heard_ms: i64,
    /// The input was left with frames in it, because the connection had to be held back.
    pub(super) held_back: bool,
    /// The next request is a write, and too many reads would travel with it and those in flight.
    pub(super) crowded: bool,
    /// Since when the next request waits for the entry to clear.
    pub(super) stalled_ms: Option<i64>,
    pub(super) stats: ConnectionStats,
    /// What it cost since the ledger heard of it.
    pub(super) tally: Tally,
    /// Who the ledger says it is.
    pub(super) name: Arc<str>,
    /// The rate of its identity.
    pub(super) rate: Option<Arc<Rate>>,
}

impl Connection {
    pub(super) fn new(
        remote: SocketAddr,
        secure: bool,
        identities: Arc<[Id]>,
        name: Arc<str>,
        rate: Option<Arc<Rate>>,
        now_ms: i64,
    ) -> Self {
        Connection {
            remote,
            secure,
            state: State::Fresh,
            identities,
            sasl: Exchange::default(),
            timeout_ms: 0,
            knows_read_only: false,
            asked_ms: None,
            read_only: false,
            zxid_floor: 0,
            lane: VecDeque::new(),
            writes_in_flight: 0,
            lane_bytes: 0,
            write_work: 0,
            largest_write: 0,
            reads_ahead: VecDeque::new(),
            carried_bytes: 0,
            set_watches: None,
            oversize: None,
            shares: Default::default(),
            waits_for: None,
            granted: None,
            frame_reserved: 0,
            read_ahead: 0,
            moved: 0,
            progress_ms: now_ms,
            heavy_until_ms: None,
            queued_events: 0,
            behind_events: false,
            events_stalled: 0,
            receipts: Receipts::default(),
            left: false,
            input: Buffer::default(),
            output: Buffer::default(),
            backlog: false,
            events_waiting: 0,
            heard_ms: now_ms,
            held_back: false,
            crowded: false,
            stalled_ms: None,
            stats: ConnectionStats { established_ms: now_ms, last_cxid: -1, ..ConnectionStats::default() },
            tally: Tally::default(),
            name,
            rate,
        }
    }

    /// The client's address.
    pub fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Whether it came to the port for TLS.
    pub fn is_secure(&self) -> bool {
        self.secure
    }

    /// Its address, and the identities that it has authenticated.
    pub(crate) fn identities(&self) -> &[Id] {
        &self.identities
    }

    /// Negotiated session timeout; 0 before.
    pub fn timeout_ms(&self) -> i32 {
        self.timeout_ms
    }

    /// Requests in work.
    pub fn queued(&self) -> usize {
        self.lane.len()
    }

    /// Output waits for the socket.
    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    /// When the client was last heard, ms of the monotonic clock.
    pub fn heard_ms(&self) -> i64 {
        self.heard_ms
    }

    /// What `cons` shows.
    pub fn stats(&self) -> &ConnectionStats {
        &self.stats
    }

    /// The session, once it is open.
    pub fn session(&self) -> Option<SessionId> {
        match &self.state {
            State::Open { session, .. } => Some(*session),
            _ => None,
        }
    }

    /// Output of a connection that ends has an end as well.
    pub(super) fn put(&mut self, frame: &[u8]) {
        if !matches!(self.state, State::Closing) {
            self.output.end().extend_from_slice(frame);
        }
    }

    /// A read waits for its turn, or its refusal does. Returns the estimated size of its reply.
    pub(super) fn put_off(
        &mut self,
        tree: &Tree,
        xid: i32,
        op: OpCode,
        body: &[u8],
        refused: Option<ErrorCode>,
        since_ms: i64,
    ) -> usize {
        self.lane_bytes += QUEUED_BYTES + body.len();
        let reply_bytes = reply_bytes(tree, op, body, &self.identities) + self.largest_write;
        let (body, identities) = (body.into(), self.identities.clone());
        let read = WaitingRead { xid, op, body, identities, refused, since_ms, reply_bytes };
        self.lane.push_back(Waiting::Read(read));
        reply_bytes
    }

    /// The read at the head of the lane.
    pub(super) fn take_read(&mut self) -> Option<WaitingRead> {
        let Waiting::Read(read) = self.lane.pop_front_if(|waiting| matches!(waiting, Waiting::Read(_)))? else {
            return None;
        };
        self.lane_bytes -= QUEUED_BYTES + read.body.len();
        self.shrink_lane();
        Some(read)
    }

    /// It could not be completed, and stays at the head.
    pub(super) fn put_back(&mut self, read: WaitingRead) {
        self.lane_bytes += QUEUED_BYTES + read.body.len();
        self.lane.push_front(Waiting::Read(read));
    }

    pub(super) fn drop_reads(&mut self) {
        self.lane.retain(|waiting| !matches!(waiting, Waiting::Read(_)));
        (self.lane_bytes, self.set_watches) = (0, None);
    }

    /// The limits count requests, so a short lane does not keep the memory of a long one.
    fn shrink_lane(&mut self) {
        if self.lane.capacity() > LANE_KEPT + 4 * self.lane.len() {
            self.lane.shrink_to(2 * self.lane.len());
        }
    }

    /// A write of this many bytes is submitted.
    pub(super) fn put_write(&mut self, write: Waiting, bytes: usize) {
        if let Waiting::Write { work, .. } = write {
            self.write_work += work;
        }
        self.lane.push_back(write);
        self.writes_in_flight += 1;
        self.largest_write = self.largest_write.max(bytes);
    }

    /// It may receive a large frame of this size.
    pub(super) fn reserve_frame(&mut self, bytes: usize) {
        (self.frame_reserved, self.granted) = (bytes, None);
        self.count_progress();
    }

    /// It has just got room in a pool, and is not stalled before it had time to use it.
    pub(super) fn count_progress(&mut self) {
        self.moved = usize::MAX;
    }

    /// The oldest write is done. A place in front of it stays: it has a word of its own, and what takes it twice would wait for ever.
    pub(super) fn take_write(&mut self) -> Option<Waiting> {
        let at = self.lane.iter().position(|waiting| matches!(waiting, Waiting::Write { .. }))?;
        let write = self.lane.remove(at)?;
        if let Waiting::Write { work, .. } = write {
            self.write_work -= work;
        }
        self.writes_in_flight -= 1;
        if self.writes_in_flight == 0 {
            self.largest_write = 0;
        }
        self.shrink_lane();
        Some(write)
    }

    /// Reads are at the head of the lane: they wait until the client has taken the answers before.
    pub(super) fn reads_wait(&self) -> bool {
        matches!(self.lane.front(), Some(Waiting::Read(_)))
    }

    /// Its own requests that are not answered yet; the place of a connection before it is none.
    pub(super) fn outstanding(&self) -> usize {
        self.writes_in_flight - usize::from(matches!(self.lane.front(), Some(Waiting::Place)))
    }

    /// More reads stand behind the last write than may travel with another one now, or their replies would exceed `bytes_max`.
    pub(super) fn is_crowded(&self, bytes_max: usize) -> bool {
        let reply_bytes = |waiting: &Waiting| match waiting {
            Waiting::Read(read) => Some(read.reply_bytes),
            _ => None,
        };
        let waiting = self.lane.iter().rev().map_while(reply_bytes).take(READS_AHEAD_MAX + 1);
        let carried = (self.reads_ahead.len(), self.carried_bytes);
        let (count, bytes) = waiting.fold(carried, |(count, bytes), more| (count + 1, bytes + more));
        !self.left && self.writes_in_flight > 0 && (count > READS_AHEAD_MAX || bytes > bytes_max)
    }

    /// The reads behind the last write leave with another one.
    pub(super) fn send_reads_ahead(&mut self) -> Vec<WaitingRead> {
        let mut reads = Vec::new();
        let is_read = |waiting: &mut Waiting| matches!(waiting, Waiting::Read(_));
        while let Some(Waiting::Read(read)) = self.lane.pop_back_if(is_read) {
            self.lane_bytes -= QUEUED_BYTES + read.body.len();
            self.carried_bytes += read.reply_bytes;
            reads.push(read);
        }
        reads.reverse();
        self.reads_ahead.extend(reads.iter().map(|read| read.reply_bytes));
        reads
    }

    /// The first of them has its answer. Returns the size that was estimated for it.
    pub(super) fn answered_ahead(&mut self, answer: &[u8]) -> usize {
        let estimate = self.reads_ahead.pop_front().unwrap_or(0);
        self.carried_bytes -= estimate;
        self.put_reply(answer);
        estimate
    }

    /// Tells the ledger what this connection cost since the last time.
    pub(super) fn fold(&self, ledger: &mut Ledger) {
        if self.tally != Tally::default() {
            ledger.fold(self.session(), self.remote.ip(), &self.name, self.tally);
        }
    }

    /// Whether a request may enter, by the operator's throttle.
    pub(super) fn entry(&self, throttle: &RequestThrottle, frame: &[u8], load: usize, now_ms: i64) -> Entry {
        let Some(op) = super::op_of(frame) else { return Entry::Submit };
        if self.left || !matches!(self.state, State::Open { .. }) || matches!(op, OpCode::AUTH | OpCode::SASL) {
            return Entry::Submit;
        }
        let since_ms = self.stalled_ms.unwrap_or(now_ms);
        let request = WaitingRequest {
            op,
            created_at: since_ms,
            entered_at: since_ms,
            session_timeout_ms: i64::from(self.timeout_ms),
            // What such a one has sent does not come here.
            connection_gone: false,
            follows_dropped: false,
        };
        throttle.decide(&request, load, now_ms)
    }

    /// A reply of this connection was made: the numbers of `cons` and `srvr`.
    pub(super) fn replied(&mut self, op: OpCode, xid: i32, zxid: i64, since_ms: i64, now_ms: i64) -> i64 {
        if Zxid(zxid).counter() == 0 {
            self.zxid_floor = self.zxid_floor.max(zxid);
        }
        let latency = (now_ms - since_ms).max(0);
        let stats = &mut self.stats;
        stats.sent += 1;
        stats.last_op = Some(op);
        if xid >= 0 {
            stats.last_cxid = i64::from(xid);
        }
        stats.last_zxid = zxid;
        stats.last_response_ms = now_ms;
        stats.last_latency_ms = latency;
        stats.min_latency_ms = Some(stats.min_latency_ms.map_or(latency, |min| min.min(latency)));
        stats.max_latency_ms = stats.max_latency_ms.max(latency);
        stats.latency_sum_ms += latency;
        stats.latency_count += 1;
        latency
    }
}
