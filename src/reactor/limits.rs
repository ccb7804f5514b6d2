//! The limits on what clients make a reactor hold (BOUNDED), and which client pays when one is reached.
//!
//! Small requests and replies always pass. A large reply, a large request and an expensive write each need room in a pool; without
//! room, that connection waits and the others go on. While any connection waits, those that hold room and make no progress are
//! closed. Watches cannot wait, so the connection with the most is closed. Watch events are bounded in `events`.

use super::connection::{Connection, State};
use super::pool::{Backlog, Pool};
use super::work::{HEAVY_MS, HEAVY_WORK};
use super::{EVENTS_MAX, EVENTS_OF_ALL_MAX, INPUT_MAX, INPUT_OF_ALL_MAX, LANE_BYTES_MAX, OUTPUT_SOFT_MAX};
use super::{Number, Reactor, Turn};
use crate::policy::guard::Shortage;

/// Large replies that wait for their sockets, on the whole server. Large requests have a pool of the same size.
pub(crate) const POOL_BYTES: usize = 16 << 20;
/// The least part of it that a reactor gets.
const POOL_BYTES_MIN: usize = 4 << 20;
/// It takes this many connections to fill one of these two pools.
const POOL_HOLDERS_MIN: usize = 3;
/// A reply up to this size never waits for the pool.
pub(crate) const SMALL_REPLY: usize = 48 << 10;
/// A request up to this size never waits for the pool.
pub(super) const SMALL_REQUEST: usize = 32 << 10;
/// Work of a reactor's writes in flight. A write waits for all writes in front of it.
pub(crate) const WRITE_WORK_MAX: usize = 8 << 20;
/// The same on the whole server. It also bounds what a follower has queued for the leader.
const WRITE_WORK_OF_ALL_MAX: usize = 4 * WRITE_WORK_MAX;
/// Work of one connection's writes in flight that never waits for that pool.
const SMALL_WRITES: usize = 32 << 10;
/// Estimated replies of the reads that travel with one connection's writes.
const CARRIED_BYTES_MAX: usize = 256 << 10;
/// Replaces that and [`OUTPUT_SOFT_MAX`] while unsent replies take half of their pool.
const TIGHT_OUTPUT: usize = 8 << 10;
/// Replaces [`LANE_BYTES_MAX`] and the size of a socket read while unprocessed requests take half of their pool.
pub(super) const TIGHT_INPUT: usize = 8 << 10;
/// A connection that moves fewer bytes than this in [`STALL_MS`] is stalled.
const PROGRESS_MIN: usize = 32 << 10;
pub(crate) const STALL_MS: i64 = 1_000;
/// The watches of one connection: about two million with short paths.
const WATCH_BYTES_MAX: usize = 512 << 20;
/// Entries for which the journal of watched paths keeps its memory.
const JOURNAL_KEPT: usize = 1_024;

/// What a connection may have to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resource {
    /// Bytes of replies that the socket has not taken.
    Output,
    /// Bytes of requests that are partly received or wait in the lane.
    Input,
    /// Work of writes in flight.
    Writes,
}

impl Resource {
    const ALL: [Resource; 3] = [Resource::Output, Resource::Input, Resource::Writes];
}

/// The limits of one reactor, and how much of each is used.
#[derive(Debug)]
pub(super) struct Limits {
    pools: [Pool; 3],
    reactors: usize,
    /// The memory that the server may use.
    memory: usize,
    /// Bytes in the input buffers of all connections.
    pub input: usize,
    /// Those of them that were read while replies wait for the client.
    pub read_ahead: Backlog,
    /// Watch events that clients have not read.
    pub events: Backlog,
    /// Those of them that were added since the client's socket last took anything.
    pub stalled_events: Backlog,
    /// Memory for the watches of the other reactors.
    other_watches: usize,
    /// Memory for this reactor's watches, as the others know it.
    published_watches: usize,
}

impl Limits {
    pub(super) fn new(reactors: usize, memory: usize) -> Self {
        let bytes = (POOL_BYTES.min(memory / 16) / reactors).max(POOL_BYTES_MIN);
        Limits {
            pools: [
                Pool::new(bytes, SMALL_REPLY, POOL_HOLDERS_MIN),
                Pool::new(bytes, SMALL_REQUEST, POOL_HOLDERS_MIN),
                Pool::new(WRITE_WORK_MAX.min(WRITE_WORK_OF_ALL_MAX / reactors), SMALL_WRITES, 1),
            ],
            reactors,
            memory,
            input: 0,
            read_ahead: Backlog::default(),
            events: Backlog::default(),
            stalled_events: Backlog::default(),
            other_watches: 0,
            published_watches: 0,
        }
    }

    pub(super) fn pool(&self, resource: Resource) -> &Pool {
        &self.pools[resource as usize]
    }

    fn is_output_tight(&self) -> bool {
        let pool = self.pool(Resource::Output);
        pool.total > pool.max / 2
    }

    pub(super) fn is_input_tight(&self) -> bool {
        let pool = self.pool(Resource::Input);
        self.input + pool.total > pool.max / 2
    }

    /// Whether a connection's unsent output stops its next request.
    pub(super) fn is_backed_up(&self, connection: &Connection) -> bool {
        let unsent = connection.output.len();
        unsent > TIGHT_OUTPUT && (unsent > OUTPUT_SOFT_MAX || self.is_output_tight())
    }

    pub(super) fn carried_max(&self) -> usize {
        if self.is_output_tight() { TIGHT_OUTPUT } else { CARRIED_BYTES_MAX }
    }

    pub(super) fn lane_bytes_max(&self) -> usize {
        if self.is_input_tight() { TIGHT_INPUT } else { LANE_BYTES_MAX }
    }

    /// A limit on a backlog, lowered on a server with little memory.
    fn scaled(&self, bytes: usize) -> usize {
        bytes.min(self.memory / 4)
    }

    pub(super) fn read_ahead_max(&self) -> usize {
        self.scaled(INPUT_MAX)
    }

    pub(super) fn is_read_ahead_full(&self) -> bool {
        self.read_ahead.bytes >= self.limit_of(&self.read_ahead, INPUT_OF_ALL_MAX)
    }

    fn limit_of(&self, backlog: &Backlog, most: usize) -> usize {
        backlog.limit(self.pool(Resource::Input).max, self.scaled(most), self.reactors)
    }

    /// Whether a connection has to be closed for its unread events. One that keeps up does not pay for those that do not: a single
    /// transaction may have a million events.
    pub(super) fn has_too_many_events(&mut self, connection: &Connection) -> bool {
        let (unread, stalled) = (connection.events_waiting, connection.events_stalled);
        let of_all = self.scaled(EVENTS_OF_ALL_MAX);
        let most = if connection.backlog { of_all } else { 2 * of_all };
        unread > self.scaled(EVENTS_MAX)
            || self.events.bytes > most && unread > of_all / self.events.clients.max(1)
            || stalled > 0
                && self.stalled_events.is_over_share(stalled, self.limit_of(&self.stalled_events, EVENTS_OF_ALL_MAX))
    }

    /// Whether a connection may exceed its allowance now.
    pub(super) fn is_open(&self, connection: &Connection, resource: Resource) -> bool {
        self.pool(resource).is_open() || connection.granted.is_some_and(|(granted, _)| granted == resource)
    }

    /// The largest reply that a connection may get now. A request with nothing behind it may use a reserve of the pool's size, so that
    /// a client that waits for each reply does not queue behind clients that never read theirs.
    pub(super) fn reply_max(&self, connection: &Connection, is_last: bool) -> usize {
        let pool = self.pool(Resource::Output);
        let has_reserve = is_last && connection.output.is_empty() && pool.used < 2 * pool.max;
        if has_reserve || self.is_open(connection, Resource::Output) { usize::MAX } else { SMALL_REPLY }
    }

    /// Whether a write may be submitted now. If not, the connection waits.
    pub(super) fn admit_write(&mut self, number: Number, connection: &mut Connection, work: usize) -> bool {
        let held = connection.write_work.saturating_add(work);
        if held <= SMALL_WRITES || self.is_open(connection, Resource::Writes) {
            return true;
        }
        self.wait(number, connection, Resource::Writes, work);
        false
    }

    /// The connection waits until the pool has room for this much.
    pub(super) fn wait(&mut self, number: Number, connection: &mut Connection, resource: Resource, wanted: usize) {
        let pool = &mut self.pools[resource as usize];
        connection.waits_for = Some((resource, pool.capped(wanted)));
        pool.enqueue(number, &mut connection.shares[resource as usize]);
    }

    /// Updates the sums with what a connection holds now.
    pub(super) fn account(&mut self, connection: &mut Connection) {
        // Events have their own limits, and so has the answer to a four-letter word, whose connection has no timeout.
        let unsent = if connection.timeout_ms > 0 { connection.output.footprint() } else { 0 };
        let replies = unsent.saturating_sub(2 * connection.events_waiting);
        let mut held = [
            replies + connection.carried_bytes,
            connection.frame_reserved + connection.lane_bytes,
            connection.write_work,
        ];
        if let Some((resource, amount)) = connection.granted {
            held[resource as usize] += amount;
        }
        for ((pool, share), held) in self.pools.iter_mut().zip(&mut connection.shares).zip(held) {
            pool.set(share, held);
        }
        let is_ahead = connection.input.len() > TIGHT_INPUT && self.is_backed_up(connection);
        self.read_ahead.set(&mut connection.read_ahead, if is_ahead { connection.input.len() } else { 0 });
    }

    /// Frees the buffers of a connection that ends.
    pub(super) fn release(&mut self, connection: &mut Connection) {
        self.input -= connection.input.len();
        connection.input.clear();
        (connection.frame_reserved, connection.waits_for, connection.granted) = (0, None, None);
        self.drop_replies(connection);
    }

    /// Frees the output and the queued reads of a connection that gets no more replies.
    pub(super) fn drop_replies(&mut self, connection: &mut Connection) {
        connection.output.clear();
        connection.drop_reads();
        self.events.set(&mut connection.events_waiting, 0);
        self.stalled_events.set(&mut connection.events_stalled, 0);
        self.account(connection);
    }
}

impl Reactor {
    /// Sets how many reactors share the server's limits, and the memory that the process may use where `memoryBudgetInMb` is
    /// higher or not set. Called before the first connection.
    pub(crate) fn share_limits(&mut self, reactors: usize, memory: Option<u64>) {
        let memory = memory.into_iter().chain(self.settings.budget.memory()).min();
        self.limits = Limits::new(reactors, memory.and_then(|bytes| bytes.try_into().ok()).unwrap_or(usize::MAX));
    }

    /// Whether another step is due without any input: a pool has room for a waiting connection, watches are left to remove, or events
    /// are left to send.
    pub(crate) fn needs_step(&self) -> bool {
        self.limits.pools.iter().any(Pool::has_next) || self.watches.has_closed() || !self.send_queue.is_empty()
    }

    /// Whether a connection's turns have been expensive lately.
    pub(crate) fn is_heavy(&self, number: Number, now_ms: impl FnOnce() -> i64) -> bool {
        let until_ms = self.connections.get(&number).and_then(|connection| connection.heavy_until_ms);
        until_ms.is_some_and(|until_ms| now_ms() < until_ms)
    }

    /// Whether a connection has requests that wait for a pool, or writes in flight that count against one.
    pub(crate) fn is_pooled(&self, number: Number) -> bool {
        let open = self.connections.get(&number).filter(|connection| !matches!(connection.state, State::Closing));
        open.is_some_and(|connection| connection.waits_for.is_some() || connection.write_work > SMALL_WRITES)
    }

    /// The work of all turns so far. It wraps around.
    pub(crate) fn work_done(&self) -> usize {
        self.work_done
    }

    /// Reserves room for waiting connections and has them resumed.
    pub(super) fn admit_waiting(&mut self, turn: &mut Turn) {
        for resource in Resource::ALL {
            while let Some(number) = self.limits.pools[resource as usize].next() {
                let Some(connection) = self.connections.get_mut(&number) else { continue };
                connection.shares[resource as usize].queued = false;
                if let Some(wanted) = connection.waits_for.take_if(|(wanted, _)| *wanted == resource) {
                    connection.granted = Some(wanted);
                    self.limits.account(connection);
                    turn.flush.push(number);
                }
            }
        }
    }

    /// Ends a connection's part of a turn, which began when the turn's work was `work_before`.
    pub(super) fn charge(&mut self, number: Number, work_before: usize, now_ms: i64, turn: &mut Turn) {
        let work = self.work - work_before;
        self.work_done = self.work_done.wrapping_add(work);
        let Some(connection) = self.connections.get_mut(&number) else { return };
        if work >= HEAVY_WORK || work > 0 && (connection.held_back || connection.waits_for.is_some()) {
            connection.heavy_until_ms = Some(now_ms + HEAVY_MS);
        }
        // The room was for the request that waited.
        if work > 0 {
            connection.granted = None;
        }
        self.limits.account(connection);
        if std::mem::take(&mut self.watches_grew) {
            self.limit_watches(now_ms, turn);
        }
    }

    /// To be called once a second: closes the stalled connections that hold what others wait for. `other_watches` is
    /// the memory for the watches of the other reactors.
    pub(crate) fn enforce_limits(&mut self, other_watches: usize, now_ms: i64, turn: &mut Turn) {
        self.limits.other_watches = other_watches;
        let (is_paused, limits, mut stalled) = (self.is_paused(), &self.limits, Vec::new());
        for (number, connection) in &mut self.connections {
            let blocks = |resource: Resource| {
                let pool = limits.pool(resource);
                pool.has_waiting() && connection.shares[resource as usize].held > pool.allowance
            };
            let reason = match () {
                () if blocks(Resource::Output) => Some("it does not read its replies"),
                () if blocks(Resource::Input) => Some("it does not complete a large request"),
                () if connection.read_ahead > 0 && limits.is_read_ahead_full() => {
                    Some("it sends requests without reading its replies")
                }
                () => None,
            };
            // A blocked connection gets no steps, but has not become cheap: all of them may continue at once.
            if connection.backlog {
                connection.heavy_until_ms = Some(now_ms + 2 * HEAVY_MS);
            }
            let waits = connection.waits_for.or(connection.granted).is_some();
            let is_servers_move = !connection.backlog && (waits || connection.held_back || !connection.lane.is_empty());
            if connection.moved >= PROGRESS_MIN || is_servers_move {
                (connection.moved, connection.progress_ms) = (0, now_ms);
            } else if now_ms - connection.progress_ms >= STALL_MS {
                stalled.extend(reason.map(|reason| (*number, reason)));
            }
            // Its pings are not read while it waits.
            let is_unread = is_servers_move && (waits || connection.held_back && !is_paused);
            if let (true, State::Open { touch, .. }) = (is_unread, &connection.state) {
                touch.touch(now_ms);
                connection.heard_ms = connection.heard_ms.max(now_ms);
            }
        }
        stalled.into_iter().for_each(|(number, reason)| self.evict(number, reason, now_ms, turn));
        self.limit_watches(now_ms, turn);
    }

    /// All watches together may take half of the memory. Those of one connection may take a quarter, and an eighth once the memory
    /// budget is used up.
    fn limit_watches(&mut self, now_ms: i64, turn: &mut Turn) {
        let Limits { memory, reactors, other_watches, .. } = self.limits;
        let is_short = self.settings.budget.shortages().any(|shortage| shortage == Shortage::Memory);
        let of_one = WATCH_BYTES_MAX.min(memory / if is_short { 8 } else { 4 });
        let of_all = (memory / 2).saturating_sub(other_watches).max(memory / 2 / reactors);
        while self.watches.bytes() > of_one.min(of_all)
            && let Some(largest) = self.watches.largest()
            && (self.watches.bytes() > of_all || self.watches.bytes_of(largest) > of_one)
        {
            self.evict(largest, "its watches take too much memory", now_ms, turn);
        }
    }

    /// Closes a connection and frees what it holds at once. Its session stays, so the client can reconnect.
    pub(super) fn evict(&mut self, number: Number, reason: &str, now_ms: i64, turn: &mut Turn) {
        let watch_bytes = self.watches.bytes_of(number);
        self.watches.close(number);
        let Some(connection) = self.connections.get_mut(&number) else { return };
        if let Some(withheld) = self.complaints.evicted.pass(now_ms) {
            tracing::warn!(
                peer = %connection.remote,
                session = format_args!("0x{:x}", connection.session().unwrap_or(0)),
                reply_bytes = connection.output.len(),
                request_bytes = connection.input.len() + connection.lane_bytes,
                watch_bytes,
                withheld,
                "closing a client connection to free memory: {reason}"
            );
        }
        self.limits.release(connection);
        self.end_behind_output(number, turn);
    }

    /// Reports changes of the watches, if there were any: the hashes of the paths that got their first data watcher (true) or lost
    /// their last, and the memory for all of this reactor's watches.
    pub(crate) fn publish_watches(&mut self, publish: impl FnOnce(&[(u64, bool)], usize)) {
        let bytes = self.watches.bytes();
        let journal = self.watches.journal();
        if std::mem::replace(&mut self.limits.published_watches, bytes) != bytes || !journal.is_empty() {
            publish(journal, bytes);
            journal.clear();
            journal.shrink_to(JOURNAL_KEPT);
        }
    }
}
