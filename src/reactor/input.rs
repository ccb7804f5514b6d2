//! What clients have sent: when a socket is read, and when the next frame is looked at. Pressure travels back to the socket
//! (BOUNDED), but not where the client would wait for the server while the server waits for the client.

use super::connection::{Connection, State};
use super::limits::{Limits, Resource, SMALL_REQUEST, TIGHT_INPUT};
use super::oversize::{Oversize, Verdict};
use super::set_watches::is_set_watches;
use super::work::{self, PROBE_WORK, REQUEST_WORK, SOCKET_WORK, TURN_WORK};
use super::{LANE_MAX, Number, OUTPUT_SOFT_MAX, Reactor, Turn, op_of, statistics, travels};
use crate::policy::throttle::{Entry, pauses_reading};
use crate::state::tree::Tree;
use crate::telemetry::metrics;
use crate::wire::proto::ErrorCode;

/// Requests that are kept for a client which does not take its answers yet, bytes.
pub const INPUT_MAX: usize = 128 << 20;
/// The same for a few clients of a reactor together. The limit for a crowd of them is lower.
pub const INPUT_OF_ALL_MAX: usize = 4 * INPUT_MAX;

/// A request that is about to be processed.
pub(super) struct Frame<'a> {
    pub bytes: &'a [u8],
    /// Its reply, if it is too large or has waited too long for the request throttle.
    pub refused: Option<ErrorCode>,
    /// Nothing was received behind it.
    pub is_last: bool,
    /// Its estimated work, if it is a write.
    pub write_work: usize,
}

/// Backpressure: a connection's next request is not processed while its reply would have to wait too long (BOUNDED).
#[inline]
fn may_go_on(connection: &Connection, limits: &Limits, outstanding_max: i32, load: usize) -> bool {
    match connection.state {
        State::Fresh | State::Open { .. } => {}
        State::Connecting | State::Closing => return false,
    }
    let waits_for_queue = || {
        connection.reads_wait()
            || connection.lane.len() >= LANE_MAX
            || connection.lane_bytes >= limits.lane_bytes_max()
            || connection.crowded && connection.is_crowded(limits.carried_max())
            || pauses_reading(outstanding_max, 0, load, connection.outstanding())
    };
    let must_wait =
        limits.is_backed_up(connection) || connection.behind_events || !connection.lane.is_empty() && waits_for_queue();
    connection.left || !must_wait
}

impl Reactor {
    /// One iteration: first everything that was delivered, then the bytes of one connection. In this order a reply
    /// never overtakes the watch event of a change that it shows (WATCH-1). The caller holds the tree's read lock from
    /// before it takes the deliveries.
    pub(crate) fn run(
        &mut self,
        tree: &Tree,
        mut deliveries: Vec<super::Delivery>,
        input: Option<(Number, &[u8])>,
        load: usize,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        let is_late = crate::mutant::is(crate::mutant::Mutant::ReadsBeforeDelivered);
        if !is_late {
            self.deliver(tree, std::mem::take(&mut deliveries), load, now_ms, turn);
        }
        match input {
            Some((number, bytes)) => self.receive(tree, number, bytes, load, now_ms, turn),
            // Only here: the steps of many ready connections would each wait for a batch.
            None => {
                self.watches.remove_closed(TURN_WORK);
                self.flush_withheld(turn);
            }
        }
        if is_late {
            self.deliver(tree, deliveries, load, now_ms, turn);
        }
    }

    /// How often all clients have been disconnected, as far as this reactor has been told.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether the shell should read more of this connection; `load` is the number of requests in work on this server.
    pub fn wants_input(&self, number: Number, load: usize) -> bool {
        let talks = |connection: &&Connection| matches!(connection.state, State::Fresh | State::Open { .. });
        let connection = self.connections.get(&number).filter(talks);
        let needs_more = |connection: &Connection| !connection.held_back && self.goes_on(connection, load);
        connection.is_some_and(|connection| needs_more(connection) || self.reads_ahead(connection))
    }

    /// Many clients write a request to its end before they read an answer, and kazoo reads one answer for each request that it writes.
    /// While answers wait for such a client, its requests are kept without being looked at, or both sides would wait. The original
    /// keeps the answers instead, without a bound.
    fn reads_ahead(&self, connection: &Connection) -> bool {
        let kept = connection.input.len();
        if connection.waits_in_pause(self.is_paused()) {
            return kept < TIGHT_INPUT;
        }
        let most = self.limits.read_ahead_max().max(self.settings.frame_max + OUTPUT_SOFT_MAX);
        self.limits.is_backed_up(connection)
            && (kept < connection.frame_reserved.max(TIGHT_INPUT) || kept < most && !self.limits.is_read_ahead_full())
    }

    /// How many bytes to read from a connection's socket at most. What a turn does not process stays in memory.
    pub(crate) fn read_max(&self, number: Number) -> usize {
        let is_counted = |connection: &Connection| connection.frame_reserved > 0 || connection.read_ahead > 0;
        let is_tight = self.limits.is_input_tight() && !self.connections.get(&number).is_some_and(is_counted);
        if is_tight { TIGHT_INPUT } else { usize::MAX }
    }

    /// As if so much were kept for others; returns what is kept for all.
    #[cfg(test)]
    pub fn keep_for_others(&mut self, bytes: usize) -> usize {
        self.limits.read_ahead.bytes += bytes;
        self.limits.input += bytes;
        self.limits.input
    }

    fn goes_on(&self, connection: &Connection, load: usize) -> bool {
        connection.stalled_ms.is_none()
            && !connection.waits_in_pause(self.is_paused())
            && connection.waits_for.is_none()
            && may_go_on(connection, &self.limits, self.outstanding_max(), load)
    }

    /// Whether a connection was held back with requests in its input, and may go on now without a byte from its socket.
    pub fn can_resume(&self, number: Number, load: usize) -> bool {
        self.connections.get(&number).is_some_and(|connection| match connection.state {
            State::Closing => false,
            _ if connection.waits_in_pause(self.is_paused()) => false,
            _ if connection.granted.is_some() => true,
            _ if connection.reads_wait() => connection.waits_for.is_none() && !self.limits.is_backed_up(connection),
            _ => connection.held_back && self.goes_on(connection, load),
        })
    }

    /// Connections whose next request waits for the entry to clear (`request_throttle_max_requests`).
    pub fn stalled(&self) -> Vec<Number> {
        let stalled = self.connections.iter().filter(|(_, connection)| connection.stalled_ms.is_some());
        stalled.map(|(number, _)| *number).collect()
    }

    /// This member's part of `globalOutstandingLimit`.
    fn outstanding_max(&self) -> i32 {
        self.settings.outstanding_max / self.sharers
    }

    /// Bytes from a client. The first of a connection decide between a four-letter word and a handshake.
    pub fn receive(&mut self, tree: &Tree, number: Number, bytes: &[u8], load: usize, now_ms: i64, turn: &mut Turn) {
        self.stats.bytes_received += bytes.len() as u64;
        (self.work, self.work_max) = (SOCKET_WORK + bytes.len().min(TURN_WORK / 2), TURN_WORK);
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.heavy_until_ms.take_if(|until_ms| now_ms >= *until_ms);
            if self.is_scheduled && connection.heavy_until_ms.is_none() {
                self.work_max = self.work + PROBE_WORK;
            }
            connection.heard_ms = now_ms;
            connection.moved = connection.moved.saturating_add(bytes.len());
        }
        self.read_on(tree, number, bytes, load, now_ms, turn);
        self.charge(number, 0, now_ms, turn);
    }

    /// Works off what is in the input buffer and `bytes` behind it, frame by frame, as far as the lane allows.
    pub(super) fn read_on(
        &mut self,
        tree: &Tree,
        number: Number,
        bytes: &[u8],
        load: usize,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        let open = |connection: &&mut Connection| !matches!(connection.state, State::Closing);
        let Some(mut connection) = self.connections.get_mut(&number).filter(open) else { return };
        // It tries again, and may need less by now.
        connection.waits_for = None;
        if connection.reads_wait() {
            self.advance(tree, number, now_ms, turn);
            connection = self.connections.get_mut(&number).expect("advancing the lane removes no connection");
        }
        let mut input = std::mem::take(&mut connection.input);
        self.limits.input -= input.len();
        if input.is_empty() {
            let used = self.frames(tree, number, bytes, load, now_ms, turn);
            input.end().extend_from_slice(&bytes[used..]);
        } else {
            input.end().extend_from_slice(bytes);
            let used = self.frames(tree, number, input.waiting(), load, now_ms, turn);
            input.took(used);
        }
        let is_paused = self.is_paused();
        // An idle connection owns no buffer.
        if let Some(connection) = self.connections.get_mut(&number).filter(|_| !input.is_empty()) {
            self.limits.input += input.len();
            connection.input = input;
            // What has just arrived is not processed for now, and may be a ping.
            if let State::Open { touch, .. } = &connection.state
                && (self.limits.is_backed_up(connection) || connection.held_back && !is_paused)
                && !bytes.is_empty()
            {
                touch.touch(now_ms);
            }
        }
    }

    /// Whole frames at the start of `bytes`; returns how many bytes they were.
    fn frames(
        &mut self,
        tree: &Tree,
        number: Number,
        bytes: &[u8],
        load: usize,
        now_ms: i64,
        turn: &mut Turn,
    ) -> usize {
        let (mut used, outstanding_max) = (0, self.outstanding_max());
        let is_paused = self.is_paused();
        let limits = self.length_limits();
        while used < bytes.len() {
            let Some(connection) = self.connections.get_mut(&number) else { break };
            connection.held_back = self.work >= self.work_max
                || connection.waits_in_pause(is_paused)
                || !may_go_on(connection, &self.limits, outstanding_max, load);
            if connection.held_back {
                break;
            }
            let rest = &bytes[used..];
            if connection.oversize.is_some() {
                used += self.discard(tree, number, rest, now_ms, turn);
                continue;
            }
            let Some((head, body)) = rest.split_first_chunk::<4>() else { break };
            if matches!(connection.state, State::Fresh) && (self.settings.is_word)(*head) {
                let argument = if head == b"stmk" && self.reads_trace_mask { 8 } else { 0 };
                if body.len() < argument {
                    break;
                }
                connection.state = State::Closing;
                // The original counts a word and each piece of 2 KB of its answer; here the answer is one.
                self.stats.received += 1;
                self.stats.sent += 1;
                // `srvr+` asks for the status report.
                let argument = if head == b"srvr" && body.starts_with(b"+") { 1 } else { argument };
                turn.words.push((number, *head, body[..argument].to_vec()));
                return bytes.len();
            }
            let length = usize::try_from(i32::from_be_bytes(*head)).unwrap_or(usize::MAX);
            let is_open = matches!(connection.state, State::Open { .. });
            let op = op_of(body).filter(|_| is_open);
            if length > self.settings.frame_max {
                match Verdict::of(length, is_open, op, limits) {
                    Verdict::Accept => {}
                    Verdict::AwaitHeader => break,
                    Verdict::Discard => {
                        connection.oversize = Some(Oversize::new(length, body));
                        used += size_of::<i32>();
                        continue;
                    }
                    Verdict::Close => {
                        self.refuse_length(number, head, op.is_some_and(is_set_watches), now_ms, turn);
                        return bytes.len();
                    }
                }
            }
            if let Err(why) = self.settings.large.check(length) {
                self.refuse_large(number, why, now_ms, turn);
                return bytes.len();
            }
            let Some(frame) = body.get(..length) else {
                // Room for the whole frame at once: many frames that each have a part of theirs would wait for each other.
                if length > SMALL_REQUEST && connection.frame_reserved == 0 {
                    match self.limits.is_open(connection, Resource::Input) {
                        true => connection.reserve_frame(4 + length),
                        false => self.limits.wait(number, connection, Resource::Input, length),
                    }
                }
                break;
            };
            let write = op.filter(|op| travels(op.class(), *op, self.settings.ensemble)).zip(frame.get(8..));
            let syncs = op.zip(frame.get(8..)).is_some_and(|(op, body)| self.linearizable.covers(op, body));
            connection.crowded = (write.is_some() || syncs) && connection.is_crowded(self.limits.carried_max());
            if connection.crowded {
                connection.held_back = true;
                break;
            }
            let write_work =
                write.map_or(0, |(op, body)| work::of_write(op, body, &connection.identities, &self.watches));
            if write_work > 0 && !self.limits.admit_write(number, connection, write_work) {
                self.work += length;
                break;
            }
            let entry = connection.entry(&self.settings.throttle, frame, load, now_ms);
            if entry == Entry::Stall {
                connection.stalled_ms.get_or_insert(now_ms);
                self.readings.add(metrics::REQUEST_THROTTLE_WAIT_COUNT, 1);
                break;
            }
            let waited_ms = connection.stalled_ms.take().map_or(0, |since_ms| now_ms - since_ms);
            if entry != Entry::Drop && statistics::passes_the_throttle(connection, frame) {
                self.readings.record(metrics::REQUEST_THROTTLE_QUEUE_TIME_MS, waited_ms);
                self.readings.add(metrics::THROTTLED_OPS, i64::from(entry == Entry::SubmitThrottled));
                let stale = self.settings.throttle.stale_latency_check && waited_ms > i64::from(connection.timeout_ms);
                self.readings.add(metrics::STALE_REQUESTS, i64::from(stale));
            }
            used += 4 + length;
            self.work += REQUEST_WORK + length.max(write_work.min(TURN_WORK));
            connection.frame_reserved = 0;
            self.stats.received += 1;
            connection.stats.received += 1;
            connection.tally.requests += 1;
            connection.tally.bytes += 4 + length as u64;
            match (&connection.state, entry) {
                (State::Fresh, _) => self.connect(tree, number, frame, now_ms, turn),
                (_, Entry::Drop) => {
                    self.readings.add(metrics::STALE_REQUESTS_DROPPED, 1);
                    self.hang_up(number, turn);
                }
                (_, entry) => {
                    let refused = (entry == Entry::SubmitThrottled).then_some(ErrorCode::THROTTLED_OP);
                    let is_last = used == bytes.len();
                    self.request(tree, number, &Frame { bytes: frame, refused, is_last, write_work }, now_ms, turn);
                }
            }
        }
        used
    }
}
