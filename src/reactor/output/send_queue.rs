//! Spreads the socket writes for watch events over several iterations, so that an event for thousands of connections
//! does not delay the replies to other clients. An event is appended to a connection's output at once, which keeps its
//! order (WATCH-1); only the write is deferred. This module must not depend on the contents of the events.

use crate::reactor::connection::Connection;
use crate::reactor::limits::Resource;
use crate::reactor::limits::work::{ITERATION_WORK, SOCKET_WORK};
use crate::reactor::{Number, Reactor, Turn};
use std::collections::VecDeque;

#[derive(Debug)]
enum Entry {
    /// Write this connection's output.
    Send(Number),
    /// Let this connection continue with its requests.
    Resume(Number),
}

/// The entries that one connection has in the [`SendQueue`]: at most one of each kind.
#[derive(Debug, Default)]
pub(in crate::reactor) struct SendSlot {
    /// Bytes of the connection's queued events; 0 if it has no [`Entry::Send`].
    bytes: usize,
    awaits_resume: bool,
}

impl SendSlot {
    /// Whether the connection's next request waits until the events of its last write have left the queue.
    pub(in crate::reactor) fn blocks_requests(&self) -> bool {
        self.awaits_resume
    }
}

/// The connections whose events have not been offered to their sockets yet, oldest first.
#[derive(Debug, Default)]
pub(in crate::reactor) struct SendQueue {
    entries: VecDeque<Entry>,
    /// Bytes of those events.
    bytes: usize,
    /// The part of `bytes` that was added in this iteration.
    added: usize,
    /// What the total of all reactors has of `bytes`.
    counted: usize,
}

impl SendQueue {
    pub(in crate::reactor) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Notes an event of this size in a connection's output.
    pub(in crate::reactor) fn push(&mut self, number: Number, connection: &mut Connection, bytes: usize) {
        if connection.send_slot.bytes == 0 {
            self.entries.push_back(Entry::Send(number));
        }
        connection.send_slot.bytes += bytes;
        self.bytes += bytes;
        self.added += bytes;
    }

    /// Notes a completed write. After an expensive one, the connection's next request waits until the watch events that
    /// are now queued, for any connection, have left the queue (BOUNDED).
    pub(in crate::reactor) fn write_done(&mut self, number: Number, connection: &mut Connection, work: usize) {
        if work > ITERATION_WORK
            && !self.is_empty()
            && !std::mem::replace(&mut connection.send_slot.awaits_resume, true)
        {
            self.entries.push_back(Entry::Resume(number));
        }
    }

    /// Stops counting a connection's events, and returns their bytes.
    pub(in crate::reactor) fn forget(&mut self, connection: &mut Connection) -> usize {
        let bytes = std::mem::take(&mut connection.send_slot.bytes);
        assert!(bytes <= self.bytes, "BOUNDED: a connection has {bytes} of {} queued bytes", self.bytes);
        self.bytes -= bytes;
        bytes
    }
}

impl Reactor {
    /// Moves one iteration's share of the send queue to `turn.flush`.
    pub(in crate::reactor) fn flush_events(&mut self, turn: &mut Turn) {
        let queue = &mut self.send_queue;
        if queue.is_empty() {
            return;
        }

        let added = std::mem::take(&mut queue.added);
        // Writers on other reactors and servers do not wait for this queue. So once it is long, each iteration sends at
        // least as many bytes as it has added. Otherwise clients would be disconnected for unread events that the
        // server never tried to send.
        let of_others = self.limits.queued_events.get().saturating_sub(queue.counted);
        let is_long = of_others + queue.bytes - added > self.limits.pool(Resource::Output).max;
        let (mut due, mut work) = (if is_long { added } else { 0 }, 0);
        while (work < ITERATION_WORK || due > 0)
            && let Some(entry) = queue.entries.pop_front()
        {
            let (Entry::Send(number) | Entry::Resume(number)) = entry;
            let Some(connection) = self.connections.get_mut(number) else { continue };
            match entry {
                Entry::Send(_) => {
                    let bytes = queue.forget(connection);
                    work += SOCKET_WORK + bytes;
                    due = due.saturating_sub(bytes);
                }
                Entry::Resume(_) => connection.send_slot.awaits_resume = false,
            }
            turn.flush.push(number);
        }

        self.limits.queued_events.replace(std::mem::replace(&mut queue.counted, queue.bytes), queue.bytes);
        self.work.add_to_total(work);
    }
}
