//! One client connection: handshake state, identities, the lane of requests that wait their turn, bytes not yet read or
//! written, and the numbers that `cons` shows.

use super::auditing::Audited;
use super::buffer::Buffer;
use crate::auth::sasl::Exchange;
use crate::engine::Touch;
use crate::guard::Rate;
use crate::proto::acl::Id;
use crate::proto::session::SessionId;
use crate::proto::{ErrorCode, OpCode};
use crate::talkers::{Ledger, Place, Tally, path_of};
use crate::throttle::{Entry, LargeCharge, RequestThrottle, WaitingRequest};
use crate::tree::{NodeId, Tree};
use compact_str::CompactString;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

/// Reads of a connection that travel with the writes behind them. They are answered all at once, while nobody else may use the
/// tree, and before the client can take any of the answers.
const READS_AHEAD_MAX: usize = 32;

/// Whether a read may look at any number of nodes for a few bytes.
pub(super) fn walks(op: OpCode) -> bool {
    matches!(op, OpCode::GET_ALL_CHILDREN_NUMBER | OpCode::GET_EPHEMERALS)
}

/// Bytes and names in an answer above which it counts as many.
const LARGE_ANSWER: (usize, usize) = (1 << 20, 1_000);

/// As how many reads one counts: a multiRead has the answers of many, and a node may have as many children.
fn weight(tree: &Tree, op: OpCode, body: &[u8]) -> usize {
    let (bytes, names) = LARGE_ANSWER;
    let node = || path_of(op, body).and_then(|path| tree.get(path));
    let is_large = match op {
        OpCode::MULTI_READ => true,
        OpCode::GET_DATA => node().is_some_and(|node| node.data_len() > bytes),
        OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => node().is_some_and(|node| {
            let length = |child: &NodeId| tree.node(*child).name().len();
            node.children().len() > names || node.children().iter().map(length).sum::<usize>() > bytes
        }),
        op => walks(op),
    };
    if is_large { READS_AHEAD_MAX } else { 1 }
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
    /// As how many it counts while it travels with a write.
    pub(super) weight: usize,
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
        /// For the log of slow requests.
        path: Option<CompactString>,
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
    /// What the client had seen when it came, if that was beyond the tree here: as a rule the beginning of an epoch, on a leader.
    /// It is told no zxid before that. Otherwise 0.
    pub(super) seen_ahead: i64,
    pub(super) lane: VecDeque<Waiting>,
    pub(super) writes_in_flight: usize,
    pub(super) lane_bytes: usize,
    /// Weights of the reads that travel with writes in flight.
    reads_ahead: VecDeque<usize>,
    /// The client is gone, and what it had said is still heard.
    pub(super) left: bool,
    pub(super) input: Buffer,
    pub(super) output: Buffer,
    /// The socket did not take all of the output when it was asked last.
    pub(super) backlog: bool,
    /// Bytes of the output that are watch events, at most.
    pub(super) events_waiting: usize,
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
            seen_ahead: 0,
            lane: VecDeque::new(),
            writes_in_flight: 0,
            lane_bytes: 0,
            reads_ahead: VecDeque::new(),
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
            let start = self.output.len();
            self.output.end().extend_from_slice(frame);
            self.never_go_back(start);
        }
    }

    /// A read waits for its turn, or its refusal does.
    pub(super) fn put_off(
        &mut self,
        tree: &Tree,
        xid: i32,
        op: OpCode,
        body: &[u8],
        refused: Option<ErrorCode>,
        since_ms: i64,
    ) {
        self.lane_bytes += body.len();
        let weight = weight(tree, op, body);
        let (body, identities) = (body.into(), self.identities.clone());
        self.lane.push_back(Waiting::Read(WaitingRead { xid, op, body, identities, refused, since_ms, weight }));
    }

    /// The oldest write is done. A place in front of it stays: it has a word of its own, and what takes it twice would wait for ever.
    pub(super) fn take_write(&mut self) -> Option<Waiting> {
        let at = self.lane.iter().position(|waiting| matches!(waiting, Waiting::Write { .. }))?;
        self.lane.remove(at)
    }

    /// Reads are at the head of the lane: they wait until the client has taken the answers before.
    pub(super) fn reads_wait(&self) -> bool {
        matches!(self.lane.front(), Some(Waiting::Read(_)))
    }

    /// Its own requests that are not answered yet; the place of a connection before it is none.
    pub(super) fn outstanding(&self) -> usize {
        self.writes_in_flight - usize::from(matches!(self.lane.front(), Some(Waiting::Place)))
    }

    /// More reads stand behind the last write than may travel with another one now.
    pub(super) fn is_crowded(&self) -> bool {
        let weight_of = |waiting: &Waiting| match waiting {
            Waiting::Read(read) => Some(read.weight),
            _ => None,
        };
        let waiting = || self.lane.iter().rev().map_while(weight_of).take(READS_AHEAD_MAX + 1).sum::<usize>();
        !self.left && self.writes_in_flight > 0 && self.reads_ahead.iter().sum::<usize>() + waiting() > READS_AHEAD_MAX
    }

    /// The reads behind the last write leave with another one.
    pub(super) fn send_reads_ahead(&mut self) -> Vec<WaitingRead> {
        let mut reads = Vec::new();
        let is_read = |waiting: &mut Waiting| matches!(waiting, Waiting::Read(_));
        while let Some(Waiting::Read(read)) = self.lane.pop_back_if(is_read) {
            self.lane_bytes -= read.body.len();
            reads.push(read);
        }
        reads.reverse();
        self.reads_ahead.extend(reads.iter().map(|read| read.weight));
        reads
    }

    /// The first of them has its answer.
    pub(super) fn answered_ahead(&mut self, answer: &[u8]) {
        self.reads_ahead.pop_front();
        self.put(answer);
    }

    /// Tells the ledger what this connection cost since the last time.
    pub(super) fn fold(&self, ledger: &mut Ledger) {
        if self.tally != Tally::default() {
            ledger.fold(self.session(), self.remote.ip(), &self.name, self.tally);
        }
    }

    /// Whether a request may enter, by the operator's throttle.
    pub(super) fn entry(&self, throttle: &RequestThrottle, frame: &[u8], load: usize, now_ms: i64) -> Entry {
        let Some(op) = frame.get(4..8).and_then(|op| op.try_into().ok()) else { return Entry::Submit };
        let op = OpCode(i32::from_be_bytes(op));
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
