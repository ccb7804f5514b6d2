//! What clients have sent: when a socket is read, and when the next frame is looked at. Pressure travels back to the socket
//! (BOUNDED), but not where the client would wait for the server while the server waits for the client.

use super::connection::{Connection, State};
use super::{LANE_BYTES_MAX, LANE_MAX, Number, OUTPUT_SOFT_MAX, Reactor, Turn, counts, is_write};
use crate::metrics;
use crate::throttle::{Entry, pauses_reading};
use crate::tree::Tree;

/// Requests that are kept for a client which does not take its answers yet, bytes.
pub const INPUT_MAX: usize = 128 << 20;
/// The same for all clients of a reactor together; above, each has room for one request.
pub const INPUT_OF_ALL_MAX: usize = 4 * INPUT_MAX;
/// Bytes of frames behind which the next one waits for another turn: the tree is closed to writers meanwhile, and the load is that of
/// the turn's beginning.
const TURN_BYTES: usize = 256 << 10;

impl Reactor {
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
        let one_request = self.settings.frame_max + OUTPUT_SOFT_MAX;
        let most = if self.input_of_all < INPUT_OF_ALL_MAX { INPUT_MAX.max(one_request) } else { one_request };
        connection.output.len() > OUTPUT_SOFT_MAX && connection.input.len() < most
    }

    /// As if so much were kept for others; returns what is kept for all.
    #[cfg(test)]
    pub fn keep_for_others(&mut self, bytes: usize) -> usize {
        self.input_of_all += bytes;
        self.input_of_all
    }

    fn goes_on(&self, connection: &Connection, load: usize) -> bool {
        connection.stalled_ms.is_none() && self.may_go_on(connection, load)
    }

    /// Whether a connection was held back with requests in its input, and may go on now without a byte from its socket.
    pub fn can_resume(&self, number: Number, load: usize) -> bool {
        self.connections.get(&number).is_some_and(|connection| match connection.reads_wait() {
            true => connection.output.len() <= OUTPUT_SOFT_MAX && !matches!(connection.state, State::Closing),
            false => connection.held_back && self.goes_on(connection, load),
        })
    }

    /// Connections whose next request waits for the entry to clear (`request_throttle_max_requests`).
    pub fn stalled(&self) -> Vec<Number> {
        let stalled = self.connections.iter().filter(|(_, connection)| connection.stalled_ms.is_some());
        stalled.map(|(number, _)| *number).collect()
    }

    /// Pressure travels back to the socket: no frame is looked at while its answer would have to wait too long (BOUNDED).
    fn may_go_on(&self, connection: &Connection, load: usize) -> bool {
        match connection.state {
            State::Fresh | State::Open { .. } => {}
            State::Connecting | State::Closing => return false,
        }
        let keeps_up = || {
            connection.output.len() <= OUTPUT_SOFT_MAX
                && connection.lane.len() < LANE_MAX
                && connection.lane_bytes < LANE_BYTES_MAX
                && !(connection.crowded && connection.is_crowded())
                && !pauses_reading(self.settings.outstanding_max / self.sharers, 0, load, connection.outstanding())
        };
        connection.left || keeps_up()
    }

    /// Bytes from a client. The first of a connection decide between a four-letter word and a handshake.
    pub fn receive(&mut self, tree: &Tree, number: Number, bytes: &[u8], load: usize, now_ms: i64, turn: &mut Turn) {
        self.stats.bytes_received += bytes.len() as u64;
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.heard_ms = now_ms;
            // None of it is looked at for now, its pings neither.
            if let State::Open { touch, .. } = &connection.state
                && connection.output.len() > OUTPUT_SOFT_MAX
                && !bytes.is_empty()
            {
                touch.touch(now_ms);
            }
        }
        self.looked_at = 0;
        self.read_on(tree, number, bytes, load, now_ms, turn);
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
        if connection.reads_wait() {
            self.advance(tree, number, now_ms, turn);
            connection = self.connections.get_mut(&number).expect("it is there, and stays");
        }
        let mut input = std::mem::take(&mut connection.input);
        self.input_of_all -= input.len();
        if input.is_empty() {
            let used = self.frames(tree, number, bytes, load, now_ms, turn);
            input.end().extend_from_slice(&bytes[used..]);
        } else {
            input.end().extend_from_slice(bytes);
            let used = self.frames(tree, number, input.waiting(), load, now_ms, turn);
            input.took(used);
        }
        // An idle connection owns no buffer.
        if let Some(connection) = self.connections.get_mut(&number).filter(|_| !input.is_empty()) {
            self.input_of_all += input.len();
            connection.input = input;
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
        let mut used = 0;
        while used < bytes.len() {
            let Some(connection) = self.connections.get(&number) else { break };
            let is_long = self.has_walked || self.looked_at >= TURN_BYTES;
            let held_back = is_long && !connection.left || !self.may_go_on(connection, load);
            let Some(connection) = self.connections.get_mut(&number) else { break };
            connection.held_back = held_back;
            if held_back {
                break;
            }
            let rest = &bytes[used..];
            let Some((head, body)) = rest.split_first_chunk::<4>() else { break };
            if matches!(connection.state, State::Fresh) && (self.settings.is_word)(*head) {
                let argument = if head == b"stmk" { 8 } else { 0 };
                if body.len() < argument {
                    break;
                }
                connection.state = State::Closing;
                // The original counts a word and each piece of 2 KB of its answer; here the answer is one.
                self.stats.received += 1;
                self.stats.sent += 1;
                turn.words.push((number, *head, body[..argument].to_vec()));
                return bytes.len();
            }
            let length = usize::try_from(i32::from_be_bytes(*head)).ok();
            let Some(length) = length.filter(|length| *length <= self.settings.frame_max) else {
                self.refuse_length(number, head, now_ms, turn);
                return bytes.len();
            };
            if let Err(why) = self.settings.large.check(length) {
                self.refuse_large(number, why, now_ms, turn);
                return bytes.len();
            }
            let Some(frame) = body.get(..length) else { break };
            connection.crowded = is_write(frame, self.settings.ensemble) && connection.is_crowded();
            if connection.crowded {
                connection.held_back = true;
                break;
            }
            let entry = connection.entry(&self.settings.throttle, frame, load, now_ms);
            if entry == Entry::Stall {
                connection.stalled_ms.get_or_insert(now_ms);
                self.readings.add(metrics::REQUEST_THROTTLE_WAIT_COUNT, 1);
                break;
            }
            let waited_ms = connection.stalled_ms.take().map_or(0, |since_ms| now_ms - since_ms);
            if entry != Entry::Drop && counts::passes_the_throttle(connection, frame) {
                self.readings.record(metrics::REQUEST_THROTTLE_QUEUE_TIME_MS, waited_ms);
                self.readings.add(metrics::THROTTLED_OPS, i64::from(entry == Entry::SubmitThrottled));
                let stale = self.settings.throttle.stale_latency_check && waited_ms > i64::from(connection.timeout_ms);
                self.readings.add(metrics::STALE_REQUESTS, i64::from(stale));
            }
            used += 4 + length;
            self.looked_at += 4 + length;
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
                (_, entry) => self.request(tree, number, frame, entry == Entry::SubmitThrottled, now_ms, turn),
            }
        }
        used
    }
}
