//! What waits for the sockets. The shell sends it and says how much was taken; what comes into it is written everywhere else in
//! this room.

use super::connection::{Connection, State};
use super::read::{begin_reply, end_reply};
use super::{Buffer, LANE_BYTES_MAX, Number, Reactor};
use crate::wire::jute::{Decode, Reader};
use crate::wire::proto::ErrorCode;
use crate::wire::proto::records::ReplyHeader;

impl Buffer {
    /// Appends a reply without a record, and says how long it is.
    pub(super) fn reply(&mut self, xid: i32, zxid: i64, error: ErrorCode) -> usize {
        let bytes = self.end();
        let frame = begin_reply(bytes, xid, zxid, error);
        end_reply(bytes, frame);
        bytes.len() - frame
    }
}

impl Connection {
    /// Appends a reply without a record, and returns its length.
    pub(super) fn reply(&mut self, xid: i32, zxid: i64, error: ErrorCode) -> usize {
        self.output.reply(xid, zxid.max(self.zxid_floor), error)
    }

    /// Appends a reply from the committing thread, which does not know the connection's zxid floor.
    pub(super) fn put_reply(&mut self, reply: &[u8]) {
        if self.zxid_floor == 0 || reply.is_empty() || matches!(self.state, State::Closing) {
            return self.put(reply);
        }
        let mut reader = Reader::unlimited(&reply[size_of::<i32>()..]);
        let ReplyHeader { xid, zxid, err } = ReplyHeader::decode(&mut reader).expect("a reply starts with its header");
        let bytes = self.output.end();
        let frame = begin_reply(bytes, xid, zxid.max(self.zxid_floor), ErrorCode(err));
        bytes.extend_from_slice(reader.rest());
        end_reply(bytes, frame);
    }
}

impl Reactor {
    /// Output to send; [`Reactor::sent`] says what the socket took.
    pub fn output(&mut self, number: Number) -> Option<&mut Buffer> {
        let output = &mut self.connections.get_mut(&number)?.output;
        // The caller needs the shared frames too.
        output.end();
        Some(output)
    }

    /// The client is gone: nothing is read for it any more, and nobody takes what is said. What it still wants done waits for nothing, or
    /// it would be lost: often the end of its session. But not if it was far ahead of its answers: all of that would be done at once (BOUNDED).
    pub fn left(&mut self, number: Number) {
        let is_paused = self.is_paused();
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.left = true;
            // After a pause, its session may be on another member.
            if connection.waits_in_pause(is_paused) || connection.input.len() > self.settings.frame_max + LANE_BYTES_MAX
            {
                connection.state = State::Closing;
            }
            connection.held_back |= connection.stalled_ms.take().is_some() | connection.waits_for.take().is_some();
            self.limits.drop_replies(connection);
        }
    }

    /// The socket took so many bytes of the output. Returns whether some are left.
    ///
    /// Behind a backlog nothing that a client says is looked at, and not all of it is read: it lives as long as it works that off. For
    /// one that is dead, the socket takes no more once it has left something.
    pub fn sent(&mut self, number: Number, count: usize, now_ms: impl FnOnce() -> i64) -> bool {
        let Some(connection) = self.connections.get_mut(&number) else { return false };
        connection.output.took(count);
        connection.receipts.sent_bytes = connection.receipts.sent_bytes.saturating_add(count);
        let events = connection.events_waiting.min(connection.output.len());
        self.limits.events.set(&mut connection.events_waiting, events);
        if count > 0 {
            self.limits.stalled_events.set(&mut connection.events_stalled, 0);
            connection.moved = connection.moved.saturating_add(count);
        }
        self.limits.account(connection);
        if connection.backlog && count > 0 {
            connection.heard_ms = now_ms();
            if let State::Open { touch, .. } = &connection.state {
                touch.touch(connection.heard_ms);
            }
        }
        connection.backlog = !connection.output.is_empty();
        connection.backlog
    }
}
