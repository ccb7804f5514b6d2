//! The reactor: bytes and deliveries in; bytes, submissions and connections to close out. It owns connections, their
//! lanes and their watches, and no socket, clock or lock, so that the server and a simulator run the same code. The
//! shell that moves the bytes is `server::reactor_thread`; what the operations read is in `read`.
//!
//! The catch-up rule: a turn runs under shared access to the tree, works off everything that was delivered up to the
//! tree's zxid, and only then reads, also for connections whose reads a delivered answer sets free. Deliveries are made under exclusive access, so nothing can be missing (WATCH-1, WATCH-3).

mod admission;
mod auditing;
mod buffer;
mod catch_up;
mod client_log;
mod closing;
mod connection;
mod events;
mod handshake;
mod identities;
mod input;
mod large_replies;
mod lease;
mod limits;
mod linearizable;
mod listing;
mod messages;
mod output;
mod oversize;
mod pause;
mod pool;
mod read;
mod receipts;
mod reply;
mod send_queue;
mod set_watches;
mod slow;
mod statistics;
mod top_talkers;
mod watched_paths;
mod watchers;
mod watches;
mod work;

pub use buffer::Buffer;
pub use connection::{Connection, ConnectionStats, WaitingRead};
pub use input::{INPUT_MAX, INPUT_OF_ALL_MAX};
pub use listing::Listings;
pub use messages::{Delivery, Item, Submission, Turn, Wanted};
pub use read::{ReadRequest, WatchAction, event, execute, put_event};
pub use reply::put_write_reply;
pub use statistics::{ReactorStats, Sizes, count_namespace};
pub use watches::{Number, WatchKind, WatcherType, Watches};

pub(crate) use catch_up::CatchUps;
#[cfg(test)]
pub(crate) use limits::{POOL_BYTES, STALL_MS, WRITE_WORK_MAX};
pub(crate) use linearizable::Linearizable;
pub(crate) use read::MultiReadLimits;
pub(crate) use watched_paths::{WATCH_SHARDS, watch_shard};
pub(crate) use work::TURN_WORK;

use crate::policy::guard::{Budget, PrefixRates, Rates};
use crate::policy::throttle::{LargeRequests, RequestThrottle};
use crate::security::auth::sasl::Logins;
use crate::security::auth::{Policy, Verdicts};
use crate::state::engine::ConnectionKey;
use crate::state::tree::Tree;
use crate::telemetry::audit;
use crate::telemetry::metrics::{self, Provider, Readings};
use crate::telemetry::metrics::{
    RESPONSE_PACKET_GET_CHILDREN_CACHE_HITS as CACHE_HITS, RESPONSE_PACKET_GET_CHILDREN_CACHE_MISSES as CACHE_MISSES,
};
use crate::telemetry::talkers::{self, Ledger, Tally, path_bytes, path_of};
use crate::wire::jute::{Decode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::records::RequestHeader;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{Class, ErrorCode, OpCode, Zxid};
use auditing::{Audited, Departed};
use catch_up::Batch;
use client_log::Complaints;
use connection::{Running, State, Waiting};
use hashbrown::HashMap;
use input::Frame;
use limits::{Limits, Resource, SMALL_REPLY};
use read::{Progress, Room, execute_within};
use send_queue::SendQueue;
use slow::Slow;
use std::net::SocketAddr;
use std::sync::Arc;
use work::{HEAVY_WORK, REQUEST_WORK, WATCH_WORK};

/// Requests of one connection that may wait in its lane.
pub const LANE_MAX: usize = 4096;
/// Bytes of requests of one connection that may wait in its lane.
pub const LANE_BYTES_MAX: usize = 4 << 20;
/// Output that a client has not taken yet and above which no further request of it is looked at.
pub const OUTPUT_SOFT_MAX: usize = 64 << 10;
/// Watch events that a client has not taken yet and above which its connection is closed: it does not read. Persistent watches
/// miss events by that, so it must be more than the end of a large session makes at once (a million nodes).
pub const EVENTS_MAX: usize = 128 << 20;
/// The same for all clients of a reactor together; above, whoever has more than its share of them is closed.
pub const EVENTS_OF_ALL_MAX: usize = 4 * EVENTS_MAX;

/// What the operator decides about connections.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Who may do what.
    pub policy: Arc<Policy>,
    /// `enableEagerACLCheck`: a member of an ensemble does not ask the leader for what the access lists here forbid.
    pub eager_acl_check: bool,
    /// Who may log in by SASL; `None` answers every token with none, as the original does without a JAAS section.
    pub sasl: Option<Arc<Logins>>,
    /// `jute.maxbuffer`: longest frame.
    pub frame_max: usize,
    /// Longest string or buffer in a frame.
    pub field_max: usize,
    /// Least session timeout, ms.
    pub min_session_timeout_ms: i32,
    /// Greatest session timeout, ms.
    pub max_session_timeout_ms: i32,
    /// Connections without a session and without a word are closed after this, ms.
    pub sessionless_timeout_ms: i64,
    /// A member of an ensemble: a sync waits for the leader.
    pub ensemble: bool,
    /// `globalOutstandingLimit`.
    pub outstanding_max: i32,
    /// `request_throttle_*`.
    pub throttle: RequestThrottle,
    /// `largeRequest*`, over all reactors.
    pub large: Arc<LargeRequests>,
    /// Which metrics provider is configured.
    pub provider: Provider,
    /// How it is counted who loads the server; `None` counts nothing.
    pub talkers: Option<talkers::Settings>,
    /// `audit.enable`.
    pub audit: bool,
    /// Budgets of memory and disk, over all reactors.
    pub budget: Arc<Budget>,
    /// Rates of identities.
    pub rates: Option<Arc<dyn Rates>>,
    /// Rates of places in the tree, over all reactors.
    pub prefix_rates: Arc<PrefixRates>,
    /// Requests that take at least so long are logged, ms; 0 logs none.
    pub slow_request_ms: i64,
    /// Words of four letters that are commands.
    pub is_word: fn([u8; 4]) -> bool,
}

/// Bytes in front of a request's record: the frame's length, xid and operation.
const HEADER: usize = 12;

/// Output capacity for the replies to pipelined reads. One allocation replaces several doublings.
const PIPELINED_OUTPUT: usize = 4 << 10;

/// Whether a request goes to the engine, and not to the tree.
fn travels(class: Option<Class>, op: OpCode, ensemble: bool) -> bool {
    matches!(class, Some(Class::Write | Class::Session)) || ensemble && op == OpCode::SYNC
}

/// The operation of a request, once its header has been received.
fn op_of(frame: &[u8]) -> Option<OpCode> {
    frame.get(4..8).and_then(|op| op.try_into().ok()).map(|op| OpCode(i32::from_be_bytes(op)))
}

/// A reactor.
#[derive(Debug)]
pub struct Reactor {
    id: u16,
    settings: Arc<Settings>,
    /// There is no leader: clients may read.
    read_only: bool,
    begun: Zxid,
    /// How many members share `globalOutstandingLimit`.
    sharers: i32,
    connections: HashMap<Number, Connection>,
    watches: Watches,
    next_number: Number,
    /// Sums.
    pub stats: ReactorStats,
    /// What is counted for metrics.
    pub readings: Readings,
    listings: Listings,
    told: Vec<Number>,
    limits: Limits,
    send_queue: SendQueue,
    /// `setWatches.maxBytes`: the longest setWatches request, if that is more than the longest frame.
    pub(crate) set_watches_max: usize,
    /// `oversizeRequest.reply`.
    pub(crate) answers_oversize: bool,
    pub(crate) multi_read: MultiReadLimits,
    /// Whether `KeyAuthenticationProvider` is configured.
    pub(crate) has_key_scheme: bool,
    pub(crate) catch_ups: CatchUps,
    /// `watchCatchUp.skipReceived`.
    pub(crate) skips_received: bool,
    /// Who may hear of changes, while these are told.
    verdicts: Verdicts,
    /// Connections that go on once everything is delivered, and whether behind a write.
    free: Vec<(Number, bool)>,
    actions: Vec<WatchAction>,
    ledger: Option<Box<Ledger>>,
    departed: Departed,
    slow: Slow,
    large_replies: large_replies::LargeReplies,
    complaints: Complaints,
    /// The name of who has proven nothing, of most connections.
    anyone: Arc<str>,
    /// Reads of this turn.
    reads: u32,
    /// Work since the deliveries of this turn, or since its input.
    work: usize,
    /// At this much, the next request waits for another turn.
    work_max: usize,
    /// The driver queues heavy connections and follows [`Reactor::needs_step`]. So other connections get short steps, and a step sends
    /// only a part of a large batch of watch events.
    pub(crate) is_scheduled: bool,
    work_done: usize,
    /// The number of [`Item::CloseAll`] that were delivered.
    generation: u64,
    /// How often the reactors were paused or resumed.
    pause_changes: u64,
    /// The connections whose output waits for a lease.
    withheld: std::collections::BTreeSet<Number>,
    pub(crate) linearizable: Linearizable,
    /// Whether `stmk` is enabled. Otherwise it is refused without waiting for its argument.
    pub(crate) reads_trace_mask: bool,
    /// Watches were added since their memory was last checked.
    watches_grew: bool,
}

impl Reactor {
    /// A reactor without connections.
    pub fn new(id: u16, settings: Arc<Settings>) -> Self {
        // The clock of a server begins with it.
        let ledger = settings.talkers.map(|settings| Box::new(Ledger::new(settings, 0)));
        let mut reactor = Reactor {
            id,
            readings: Readings::new(settings.provider),
            settings,
            read_only: false,
            begun: Zxid::ZERO,
            sharers: 1,
            connections: HashMap::new(),
            watches: Watches::default(),
            next_number: 1,
            stats: ReactorStats::default(),
            listings: Listings::default(),
            told: Vec::new(),
            limits: Limits::new(1, usize::MAX),
            verdicts: Verdicts::default(),
            free: Vec::new(),
            actions: Vec::new(),
            ledger,
            departed: Departed::default(),
            slow: Slow::default(),
            large_replies: Default::default(),
            complaints: Complaints::default(),
            anyone: top_talkers::ANYONE.into(),
            reads: 0,
            send_queue: SendQueue::default(),
            set_watches_max: 0,
            answers_oversize: false,
            multi_read: MultiReadLimits::DEFAULT,
            has_key_scheme: false,
            catch_ups: CatchUps::default(),
            skips_received: true,
            work: 0,
            work_max: TURN_WORK,
            is_scheduled: false,
            work_done: 0,
            generation: 0,
            pause_changes: 0,
            withheld: Default::default(),
            reads_trace_mask: true,
            linearizable: Linearizable::default(),
            watches_grew: false,
        };
        reactor.share_limits(1, None);
        reactor
    }

    /// Whether clients may do nothing but read from here on.
    pub fn set_read_only(&mut self, read_only: bool) {
        self.read_only = read_only;
    }

    /// How many members share `globalOutstandingLimit` from here on.
    pub fn set_sharers(&mut self, sharers: i32) {
        self.sharers = sharers;
    }

    /// A client has come.
    pub fn open(&mut self, remote: SocketAddr, now_ms: i64) -> Number {
        self.open_as(remote, None, false, now_ms)
    }

    /// A client has come, with a certificate of this name, to the port for TLS or the plain one.
    pub fn open_as(&mut self, remote: SocketAddr, certified: Option<&str>, secure: bool, now_ms: i64) -> Number {
        let number = self.next_number;
        self.next_number += 1;
        let certified = certified.map(|name| self.settings.policy.x509_ids(name)).unwrap_or_default();
        let identities: Arc<[Id]> =
            std::iter::once(crate::security::auth::ip_identity(remote.ip())).chain(certified).collect();
        let name = self.name_of(&identities);
        let rate = self.rate_of(&identities);
        self.stats.arrived(remote, secure);
        self.connections.insert(number, Connection::new(remote, secure, identities, name, rate, now_ms));
        number
    }

    /// A connection is gone. Returns its session, which stays.
    pub fn closed(&mut self, number: Number) -> Option<SessionId> {
        self.watches.close(number);
        self.watches.remove_closed(HEAVY_WORK);
        let mut connection = self.connections.remove(&number)?;
        (connection.write_work, connection.carried_bytes) = (0, 0);
        self.limits.release(&mut connection);
        self.send_queue.forget(&mut connection);
        let session = connection.session();
        self.remember_departed(number, &connection);
        if let Some(ledger) = &mut self.ledger {
            connection.fold(ledger);
        }
        for waiting in connection.lane {
            if let Waiting::Write { charge, place, .. } = waiting {
                self.settings.large.release(charge);
                if let (Some(ledger), Some(place)) = (&mut self.ledger, place) {
                    ledger.abandoned(place);
                }
            }
        }
        session
    }

    /// The key of a connection.
    pub fn key(&self, number: Number) -> ConnectionKey {
        ConnectionKey { reactor: self.id, number }
    }

    /// Connections, with what `cons` shows.
    pub fn connections(&self) -> impl Iterator<Item = (Number, &Connection)> {
        self.connections.iter().map(|(number, connection)| (*number, connection))
    }

    /// A connection by its number.
    pub fn connection(&self, number: Number) -> Option<&Connection> {
        self.connections.get(&number)
    }

    /// The watches.
    pub fn watches(&self) -> &Watches {
        &self.watches
    }

    /// Requests in the lanes of all connections.
    pub fn waiting(&self) -> usize {
        self.connections.values().map(Connection::queued).sum()
    }

    /// Connections that have been silent too long: without a session after their own limit, with one after its timeout.
    pub fn silent(&self, now_ms: i64, out: &mut Vec<Number>) {
        for (number, connection) in &self.connections {
            let least = self.settings.sessionless_timeout_ms;
            let limit = match connection.state {
                State::Open { .. } => i64::from(connection.timeout_ms).max(least) * 2,
                State::Connecting => i64::from(connection.timeout_ms).max(least),
                _ => least,
            };
            if now_ms - connection.heard_ms > limit {
                out.push(*number);
            }
        }
    }

    /// Everything the committing side has told, up to the tree's zxid. What stands behind a write that is done reads the tree as it
    /// is now, so it comes after all of that (WATCH-1).
    pub fn deliver(
        &mut self,
        tree: &Tree,
        deliveries: impl IntoIterator<Item = Delivery>,
        load: usize,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        self.watches.remove_closed(if self.is_scheduled { 0 } else { TURN_WORK });
        deliveries.into_iter().for_each(|delivery| self.hears(tree, delivery, now_ms, turn));
        self.verdicts = Verdicts::default();
        self.flush_events(turn);
        (self.work, self.work_max) = (0, TURN_WORK);
        let mut free = std::mem::take(&mut self.free);
        for (number, behind_write) in free.drain(..) {
            if self.connections.get(&number).is_none_or(|connection| matches!(connection.state, State::Closing)) {
                continue;
            }
            let work_before = self.work;
            let reads = self.advance(tree, number, now_ms, turn);
            if behind_write && self.settings.ensemble {
                self.readings.record(metrics::READS_AFTER_WRITE_IN_SESSION_QUEUE, reads);
                self.readings.record(metrics::READS_ISSUED_FROM_SESSION_QUEUE, reads);
                self.readings.record(metrics::SESSION_QUEUES_DRAINED, 1);
            }
            self.read_on(tree, number, &[], load, now_ms, turn);
            self.charge(number, work_before, now_ms, turn);
        }
        self.free = free;
        self.admit_waiting(turn);
    }

    fn hears(&mut self, tree: &Tree, delivery: Delivery, now_ms: i64, turn: &mut Turn) {
        for item in delivery.items {
            match item {
                Item::Change(change) => self.notify(tree, &change, now_ms, turn),
                Item::Written { number, bytes, xid, zxid, close } => {
                    let reply = &delivery.bytes[bytes];
                    let Some(connection) = self.connections.get_mut(&number) else {
                        self.readings.add(metrics::STALE_REPLIES, i64::from(!close));
                        self.audit_departed(number, reply, turn);
                        continue;
                    };
                    turn.flush.push(number);
                    let write = connection.take_write();
                    if let Some(Waiting::Write { is_hidden: true, .. }) = write {
                        self.free.push((number, true));
                        continue;
                    }
                    connection.put_reply(reply);
                    if self.settings.ensemble {
                        self.readings.record(metrics::REQUESTS_IN_SESSION_QUEUE, connection.lane.len() as i64 + 1);
                    }
                    if let Some(Waiting::Write { op, since_ms, charge, place, path, audited, work, .. }) = write {
                        self.settings.large.release(charge);
                        self.send_queue.write_done(number, connection, work);
                        let latency = connection.replied(op, xid, zxid.0, since_ms, now_ms);
                        self.stats.count(latency);
                        statistics::count_reply(&mut self.readings, &mut self.stats, op, reply.len(), latency, now_ms);
                        if statistics::is_good(reply) {
                            statistics::count_operation(&mut self.readings, op);
                        }
                        if let Some(ledger) = &mut self.ledger {
                            let time_us = latency.unsigned_abs() * 1_000;
                            let tally = Tally { requests: 0, bytes: reply.len() as u64, time_us };
                            connection.tally.add(tally);
                            ledger.came_back(op, place, tally);
                        }
                        if let Some(audited) = audited {
                            audited.tell(&self.settings, reply, turn);
                        }
                        self.slow.waited(&self.settings, connection, op, xid, path.as_deref(), latency, now_ms);
                        self.large_replies.check(connection, Some(op), reply.len(), || path.as_deref(), now_ms);
                    }
                    if close {
                        self.withheld.remove(&number);
                        connection.state = State::Closing;
                        turn.close.push(number);
                    } else {
                        self.free.push((number, true));
                    }
                }
                Item::Read { number, bytes, op, xid, zxid, since_ms, actions } => {
                    let Some(connection) = self.connections.get_mut(&number) else { continue };
                    let answer = &delivery.bytes[bytes];
                    if let Some(ledger) = &mut self.ledger {
                        // That it came was counted when it left the lane.
                        let tally = Tally { requests: 0, bytes: answer.len() as u64, time_us: 0 };
                        connection.tally.add(tally);
                        ledger.answered(op, tally);
                    }
                    let estimate = connection.answered_ahead(answer);
                    self.limits.account(connection);
                    let latency = connection.replied(op, xid, zxid.0, since_ms, now_ms);
                    self.stats.count(latency);
                    self.slow.waited(&self.settings, connection, op, xid, None, latency, now_ms);
                    self.large_replies.check(connection, Some(op), answer.len(), || None, now_ms);
                    if !answer.is_empty() {
                        statistics::count_answer(&mut self.readings, &mut self.stats, op, answer, latency, now_ms);
                    }
                    turn.flush.push(number);
                    self.act(number, zxid, actions, now_ms);
                    // The node has grown since the read was admitted, and there is no room for the difference.
                    let pool = self.limits.pool(Resource::Output);
                    if answer.len() > estimate + SMALL_REPLY && pool.total > 2 * pool.max {
                        self.evict(number, "the replies to its pipelined reads are too large", now_ms, turn);
                    }
                }
                // Read-only mode has begun or ended since the handshake was checked.
                Item::SessionOpened { number, .. }
                    if self.connections.get(&number).is_some_and(|it| it.read_only != self.read_only) =>
                {
                    self.hang_up(number, turn);
                }
                Item::SessionOpened { number, session, timeout_ms, touch, behind } => {
                    if self.session_opened(number, session, timeout_ms, touch, behind, now_ms) {
                        turn.flush.push(number);
                        self.free.push((number, false));
                    }
                }
                Item::CaughtUp { number } => {
                    let place = |waiting: &mut Waiting| matches!(waiting, Waiting::Place);
                    if let Some(connection) = self.connections.get_mut(&number)
                        && connection.lane.pop_front_if(place).is_some()
                    {
                        connection.writes_in_flight -= 1;
                        // What it said meanwhile may wait in its socket.
                        turn.flush.push(number);
                        self.free.push((number, false));
                    }
                }
                Item::SessionRefused { number } => {
                    if let Some(connection) = self.connections.get_mut(&number) {
                        connection.refuse_session();
                        self.stats.sent += 1;
                        turn.flush.push(number);
                        turn.close.push(number);
                    }
                }
                Item::NotReadOnly { number } => {
                    self.last_words(number, 0, tree.zxid().0, ErrorCode::NOT_READ_ONLY, turn);
                }
                Item::CloseAll => {
                    self.generation += 1;
                    // What follows may never have been committed: nobody is told of it, in this very turn either.
                    for number in Vec::from_iter(self.connections.keys().copied()) {
                        self.close_for_core(number, now_ms, turn);
                    }
                    turn.submissions.clear();
                    self.free.clear();
                    // Another tree may follow, whose nodes have the same numbers.
                    self.listings = Listings::default();
                    // What they asked for is not answered any more.
                    self.departed = Departed::default();
                }
                Item::Close { number } => self.close_for_core(number, now_ms, turn),
            }
        }
    }

    fn request(&mut self, tree: &Tree, number: Number, frame: &Frame<'_>, now_ms: i64, turn: &mut Turn) {
        let Frame { bytes: frame, refused, is_last, write_work } = *frame;
        let Some(connection) = self.connections.get_mut(&number) else { return };
        let State::Open { session, touch } = &connection.state else { return };
        let session = *session;
        let mut reader = Reader::new(frame, self.settings.field_max);
        let Ok(header) = RequestHeader::decode(&mut reader) else {
            if let Some(withheld) = self.complaints.header.pass(now_ms) {
                let session = format_args!("0x{session:x}");
                tracing::warn!(peer = %connection.remote, session, withheld, "closing the connection: the packet is too short for a request header");
            }
            return self.hang_up(number, turn);
        };
        if touch.is_closing() {
            // As the original: a request of a session that is ending is dropped without a word.
            return;
        }
        touch.touch(now_ms);
        let (op, body) = (OpCode(header.op), reader.rest());
        if matches!(op, OpCode::AUTH | OpCode::SASL) {
            self.work += work::of_authentication(body, &connection.identities);
        }
        match op {
            OpCode::AUTH => return self.authenticate(tree, number, header.xid, body, now_ms, turn),
            OpCode::SASL => return self.sasl(number, header.xid, body, now_ms, turn),
            OpCode::PING => connection.pinged(tree.zxid(), self.watches.is_subscriber(number), now_ms),
            _ => {}
        }
        if !self.settings.policy.admits(&connection.identities) {
            return self.last_words(number, header.xid, 0, ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH, turn);
        }
        let xid = if op == OpCode::PING { -2 } else { header.xid };
        let syncs = self.linearizable.covers(op, body);
        let changes = self.read_only && (op.class() == Some(Class::Write) || op == OpCode::SYNC || syncs);
        let refusal = match (changes, refused) {
            (true, _) => Some(ErrorCode::NOT_READ_ONLY),
            (_, Some(_)) => refused,
            _ => match self.refusal(number, op, body, now_ms) {
                None if self.settings.eager_acl_check => self.forbidden(tree, number, op, body),
                refusal => refusal,
            },
        };
        let Some(connection) = self.connections.get_mut(&number) else { return };
        match (op.class(), refusal) {
            (None, _) => self.last_words(number, xid, -1, ErrorCode::UNIMPLEMENTED, turn),
            (Some(_), refused @ Some(_)) => {
                connection.put_off(tree, xid, op, &[], refused, now_ms);
                self.count_request(op, body, frame.len());
                self.advance(tree, number, now_ms, turn);
            }
            (class, None) if travels(class, op, self.settings.ensemble) => {
                let reads = connection.send_reads_ahead();
                let charge = match self.settings.large.charge(frame.len()) {
                    Ok(charge) => charge,
                    Err(why) => return self.refuse_large(number, why, now_ms, turn),
                };
                let bytes = HEADER + frame.len();
                let place = self.ledger.as_mut().and_then(|ledger| ledger.went(op, path_bytes(op, body), bytes));
                let may_be_logged = self.settings.slow_request_ms > 0 || bytes > SMALL_REPLY;
                let path = if may_be_logged { path_of(op, body).map(Into::into) } else { None };
                let identities = connection.identities.clone();
                let audited = self.settings.audit && audit::is_audited(op);
                let audited = audited.then(|| Audited::new(session, op, body, identities.clone()));
                let (work, is_hidden) = (write_work, false);
                connection.put_write(
                    Waiting::Write { op, since_ms: now_ms, charge, place, path, audited, work, is_hidden },
                    bytes,
                );
                connection.granted = None;
                if self.settings.ensemble {
                    self.readings.record(metrics::REQUESTS_IN_SESSION_QUEUE, connection.lane.len() as i64);
                }
                // What was refused is counted already.
                let reading = reads.iter().filter(|read| read.refused.is_none());
                reading.for_each(|read| self.count_request(read.op, &read.body, read.body.len()));
                let what = Wanted::Write { session, xid, op, body: body.into(), identities, reads };
                turn.submissions.push(Submission { connection: ConnectionKey { reactor: self.id, number }, what });
            }
            (Some(_), None) if syncs && !connection.left => {
                self.read_after_sync(tree, (number, session), (xid, op, body), now_ms, turn);
            }
            (Some(_), None) if !connection.lane.is_empty() && !connection.left => {
                self.work += connection.put_off(tree, xid, op, body, None, now_ms).min(HEAVY_WORK / 4);
                if self.settings.ensemble {
                    self.readings.record(metrics::REQUESTS_IN_SESSION_QUEUE, connection.lane.len() as i64);
                }
            }
            (Some(_), None) => {
                let read = Running { xid, op, body, since_ms: now_ms, identities: None, is_last };
                if !self.read(tree, number, &read, now_ms)
                    && let Some(connection) = self.connections.get_mut(&number)
                {
                    connection.put_off(tree, xid, op, body, None, now_ms);
                }
                if turn.flush.last() != Some(&number) {
                    turn.flush.push(number);
                }
            }
        }
    }

    /// Runs a read. Returns false if it has to stay at the head of the lane: it waits for memory or for its next batch.
    fn read(&mut self, tree: &Tree, number: Number, read: &Running<'_>, now_ms: i64) -> bool {
        let Running { xid, op, body, since_ms, identities, is_last } = *read;
        let Some(connection) = self.connections.get_mut(&number).filter(|connection| !connection.left) else {
            return true;
        };
        let reply_max = self.limits.reply_max(connection, is_last);
        let request = ReadRequest {
            xid,
            op,
            body,
            session: connection.session().unwrap_or(0),
            identities: identities.unwrap_or(&connection.identities),
            field_max: self.settings.field_max,
            refused: None,
        };
        let mut actions = std::mem::take(&mut self.actions);
        let (listings, start) = (&mut self.listings, connection.output.len());
        let found_before = listings.found;
        let batch = Batch {
            watches: &self.watches,
            number,
            counts: &mut self.catch_ups,
            received: if self.skips_received { connection.received() } else { Zxid::ZERO },
            work_max: self.work_max.saturating_sub(self.work),
            bytes_max: reply_max,
            now_ms,
            silence_max_ms: i64::from(connection.timeout_ms) / 3,
        };
        let (zxid_floor, batch) = (connection.zxid_floor, Some((batch, &mut connection.set_watches)));
        let room = Room { reply_max, zxid_floor, batch, multi_read: self.multi_read };
        let (policy, out) = (&self.settings.policy, connection.output.end());
        if !is_last && out.capacity() <= buffer::KEEP {
            out.reserve(PIPELINED_OUTPUT);
        }
        let (progress, work) = execute_within(tree, policy, &request, room, listings, out, &mut actions);
        self.work += work;
        let answer = &connection.output.waiting()[start..];
        if progress != Progress::Done {
            match progress {
                Progress::TooLarge(bytes) => {
                    connection.output.took(0);
                    self.limits.wait(number, connection, Resource::Output, bytes);
                }
                _ => {
                    statistics::count_events(&mut self.readings, &mut self.stats, answer, now_ms);
                    self.work += TURN_WORK;
                }
            }
            self.act(number, tree.zxid(), actions.drain(..), now_ms);
            self.actions = actions;
            return false;
        }
        statistics::count_namespace(&mut self.readings, &request, answer);
        if op == OpCode::GET_CHILDREN2 && statistics::is_good(answer) {
            let found = listings.found > found_before;
            self.readings.add(if found { CACHE_HITS } else { CACHE_MISSES }, 1);
        }
        if self.settings.ensemble {
            self.reads += 1;
            self.readings.record(metrics::READ_COMMITPROC_TIME_MS, now_ms - since_ms);
        }
        let (size, path) = (answer.len(), || path_of(op, body));
        let latency = connection.replied(op, xid, tree.zxid().0, since_ms, now_ms);
        self.stats.count(latency);
        if let Some(ledger) = &mut self.ledger {
            connection.tally.bytes += size as u64;
            ledger.read(number, op, path_bytes(op, body), HEADER + body.len() + size);
        }
        if self.settings.slow_request_ms > 0 {
            self.slow.waited(&self.settings, connection, op, xid, path(), latency, now_ms);
            self.slow.read(number, op, xid, path(), size);
        }
        if size > 0 {
            let answer = &connection.output.waiting()[start..];
            statistics::count_answer(&mut self.readings, &mut self.stats, op, answer, latency, now_ms);
        }
        if size > SMALL_REPLY {
            self.large_replies.check(connection, Some(op), size, path, now_ms);
            connection.granted = None;
            connection.count_progress();
        }
        if !actions.is_empty() {
            self.act(number, tree.zxid(), actions.drain(..), now_ms);
        }
        self.actions = actions;
        true
    }

    /// Registers and removes watches at this point of the stream of changes.
    fn act(&mut self, number: Number, zxid: Zxid, actions: impl IntoIterator<Item = WatchAction>, now_ms: i64) {
        if self.connections.get(&number).is_none_or(|connection| matches!(connection.state, State::Closing)) {
            return;
        }
        for action in actions {
            self.work += WATCH_WORK;
            match action {
                WatchAction::Add(path, kind) => {
                    self.watches.add(number, &path, kind);
                    self.watches_grew = true;
                }
                WatchAction::Find { path, kind, remove, xid } => {
                    let found = match remove {
                        true => self.watches.remove(number, &path, kind),
                        false => self.watches.contains(number, &path, kind),
                    };
                    let error = if found { ErrorCode::OK } else { ErrorCode::NO_WATCHER };
                    if let Some(connection) = self.connections.get_mut(&number) {
                        let size = connection.reply(xid, zxid.0, error);
                        let latency = connection.stats.last_latency_ms;
                        let op = if remove { OpCode::REMOVE_WATCHES } else { OpCode::CHECK_WATCHES };
                        statistics::count_operation(&mut self.readings, op);
                        statistics::count_reply(&mut self.readings, &mut self.stats, op, size, latency, now_ms);
                    }
                }
            }
        }
    }

    /// What stands at the head of a lane and is no write runs now, as far as the client takes the answers. Returns how many these
    /// were.
    fn advance(&mut self, tree: &Tree, number: Number, now_ms: i64, turn: &mut Turn) -> i64 {
        let mut ran = 0;
        while self.work < self.work_max
            && !self.is_paused()
            && let Some(connection) = self.connections.get_mut(&number)
            && connection.waits_for.is_none()
            && !self.limits.is_backed_up(connection)
            && let Some(waiting) = connection.take_read()
        {
            ran += 1;
            turn.flush.push(number);
            self.work += REQUEST_WORK + waiting.body.len();
            // Its pings stand behind all of this.
            if let State::Open { touch, .. } = &connection.state {
                touch.touch(now_ms);
            }
            let WaitingRead { xid, op, ref body, ref identities, refused, since_ms, .. } = waiting;
            let Some(error) = refused else {
                let read = Running { xid, op, body, since_ms, identities: Some(identities), is_last: false };
                if !self.read(tree, number, &read, now_ms)
                    && let Some(connection) = self.connections.get_mut(&number)
                {
                    connection.put_back(waiting);
                }
                continue;
            };
            let zxid = tree.zxid().0;
            let size = connection.reply(xid, zxid, error);
            let latency = connection.replied(op, xid, zxid, since_ms, now_ms);
            self.stats.count(latency);
            statistics::count_reply(&mut self.readings, &mut self.stats, op, size, latency, now_ms);
        }
        ran
    }
}
