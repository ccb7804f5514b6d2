//! Answers the pings of a delayed connection (see `sweep.rs`) ahead of its waiting requests, so that the client does not
//! time out. This is an exception to ORDER-2. Each ping gets exactly one reply, because some libraries fail on a reply
//! that they did not ask for; `docs/contributing/client-libraries.md` has the details. The reply is ordinary output, and
//! so obeys the lease.
//!
//! A wait is hidden only while the client would be no better off on another member. Otherwise its pings wait in order, as
//! in Apache ZooKeeper, and it moves when its read timeout has passed.

use super::connection::{Connection, State};
use super::input::Backpressure;
use super::limits::{Limits, TIGHT_INPUT};
use super::{HEADER, Number, Reactor, op_of};
use crate::wire::proto::{ErrorCode, OpCode};

pub(super) const PING_XID: i32 = -2;
/// How far behind a waiting request a ping is looked for.
const LOOK_AHEAD_BYTES: usize = 256 << 10;

/// The first frame with its length field, if it is complete.
fn first_frame(input: &[u8]) -> Option<&[u8]> {
    let length = usize::try_from(i32::from_be_bytes(*input.first_chunk()?)).ok()?;
    input.get(..size_of::<i32>() + length)
}

/// The position of the first ping in `input`, which starts with a frame.
fn find_ping(input: &[u8]) -> Option<usize> {
    let end = first_frame(input)?.len() + LOOK_AHEAD_BYTES;
    let mut position = 0;
    while position < end {
        let frame = first_frame(&input[position..])?;
        if frame.len() == HEADER && op_of(&frame[size_of::<i32>()..]) == Some(OpCode::PING) {
            return Some(position);
        }
        position += frame.len();
    }
    None
}

impl Connection {
    /// Whether the socket is read although no request can be processed. That also reveals a client that has left.
    pub(super) fn listens_for_pings(&self, limits: &Limits) -> bool {
        let most = if limits.is_input_tight() { TIGHT_INPUT } else { LOOK_AHEAD_BYTES };
        self.is_delayed && (self.input.len() < self.usage.frame_reserved() + most || self.reads_backlog(limits))
    }

    /// Whether it has had no reply for a whole session timeout, for lack of this server's memory.
    fn is_starved(&self, now_ms: i64) -> bool {
        let unanswered_ms = self.activity.waited_ms(now_ms).unwrap_or(0).min(now_ms - self.stats.last_response_ms);
        self.usage.waits_for_reply_memory() && unanswered_ms >= i64::from(self.timeout_ms())
    }

    /// Removes a ping from the unprocessed input. Returns false if there is none.
    fn take_buffered_ping(&mut self, limits: &mut Limits) -> bool {
        // While a request is being discarded, the input does not start with a frame.
        let Some(position) = find_ping(self.input.waiting()).filter(|_| self.oversize.is_none()) else { return false };

        let mut input = limits.take_input(self);
        input.remove(position..position + HEADER);
        if input.is_empty() {
            self.backpressure = Backpressure::default();
        } else if position == 0 {
            self.backpressure.end_throttling();
        }
        limits.keep_input(self, input);
        true
    }
}

impl Reactor {
    /// Answers the oldest ping of a connection, if it has one. The sweep runs more often than any library pings.
    pub(super) fn answer_waiting_ping(&mut self, number: Number, now_ms: i64) {
        let Some(connection) = self.connections.get_mut(number) else { return };
        if self.mode.is_behind() || self.settings.ensemble && connection.is_starved(now_ms) {
            return;
        }

        let is_open = matches!(&connection.state, State::Open { touch, .. } if !touch.is_closing());
        if !is_open || self.limits.is_backed_up(connection) || !self.settings.policy.admits(connection.principal.ids())
        {
            return;
        }

        if !connection.queue.take_ping() {
            if !connection.take_buffered_ping(&mut self.limits) {
                return;
            }
            connection.stats.received += 1;
            self.stats.received += 1;
        }

        // The zxid of the last reply tells the client nothing new. The tree's could be ahead of the watch events that a
        // waiting setWatches has yet to send.
        connection.reply(PING_XID, connection.stats.last_zxid, ErrorCode::OK);
        connection.stats.sent += 1;
        self.stats.sent += 1;
        self.limits.account(connection);
    }
}
