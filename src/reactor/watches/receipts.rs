//! Infers up to which zxid a client that sends only pings has received its watch events. Must not depend on which
//! watches it has.
//!
//! Clients ignore the zxids of pings and events, and acknowledge nothing. But a client that receives nothing
//! disconnects after two thirds of its session timeout, in which it pings at most twice. So if it sends [`PINGS`] more
//! pings after a ping's reply, it has received that reply, and all events up to its zxid (WATCH-3). The rule counts
//! pings instead of time, because a stalled link or a frozen process can delay them, but cannot add any. On a slow
//! link, earlier output that is still arriving keeps the client from timing out, so the count starts only when a link
//! of [`BYTES_PER_MS`] would have delivered the reply.

use crate::reactor::connection::{Connection, State};
use crate::wire::proto::{OpCode, Zxid};
use std::collections::VecDeque;

/// Twice the two pings that a client can send without receiving anything. The margin covers the link's delay.
const PINGS: u8 = 4;
/// The throughput of the slowest link that is assumed.
const BYTES_PER_MS: usize = 8;
/// The most that socket buffers and proxies are assumed to hold.
const IN_TRANSIT_BYTES_MAX: usize = 16 << 20;
/// The most ping replies that are tracked. Skipping a reply only delays a confirmation.
const MARKS_MAX: usize = 16;

/// A reply to a ping.
#[derive(Debug)]
struct Mark {
    zxid: Zxid,
    sent_ms: i64,
    /// When the slowest link would have delivered the reply. `pings` counts from then on.
    delivered_ms: i64,
    pings: u8,
}

#[derive(Debug, Default)]
pub(in crate::reactor) struct Receipts {
    /// Bytes written to the socket since the last ping.
    sent_bytes: usize,
    /// When the slowest link would have delivered all output up to the last ping.
    drained_ms: i64,
    marks: VecDeque<Mark>,
}

impl Receipts {
    /// Records bytes that were written to the socket.
    pub(in crate::reactor) fn sent(&mut self, bytes: usize) {
        self.sent_bytes = self.sent_bytes.saturating_add(bytes);
    }

    fn update_drain_time(&mut self, now_ms: i64) {
        let ms = |bytes: usize| (bytes.min(IN_TRANSIT_BYTES_MAX) / BYTES_PER_MS) as i64;
        let drained_ms = self.drained_ms.max(now_ms) + ms(std::mem::take(&mut self.sent_bytes));
        self.drained_ms = drained_ms.min(now_ms + ms(IN_TRANSIT_BYTES_MAX));
    }

    /// Records a ping that is answered at `zxid`. Returns the zxid of the newest earlier reply that the ping confirms.
    fn ping(&mut self, zxid: Zxid, timeout_ms: i32, now_ms: i64) -> Option<Zxid> {
        for mark in self.marks.iter_mut().filter(|mark| mark.delivered_ms < now_ms) {
            mark.pings = mark.pings.saturating_add(1);
        }
        // Half a session timeout must also have passed. That matters only for a client that pings far more often than
        // the usual libraries.
        let is_confirmed = |mark: &mut Mark| mark.pings >= PINGS && now_ms - mark.sent_ms >= i64::from(timeout_ms) / 2;
        let confirmed = std::iter::from_fn(|| self.marks.pop_front_if(is_confirmed)).last();
        if self.marks.len() < MARKS_MAX && self.marks.back().is_none_or(|last| last.zxid < zxid) {
            self.marks.push_back(Mark { zxid, sent_ms: now_ms, delivered_ms: self.drained_ms, pings: 0 });
        }
        confirmed.map(|mark| mark.zxid)
    }
}

impl Connection {
    /// Records a ping that arrives while the tree is at `zxid`. `is_subscriber` is true if the connection has a
    /// persistent watch.
    pub(in crate::reactor) fn pinged(&mut self, zxid: Zxid, is_subscriber: bool, now_ms: i64) {
        let State::Open { touch, .. } = &self.state else { return };
        self.receipts.update_drain_time(now_ms);
        // The tree of a read-only server may have transactions that are not committed.
        let listens = is_subscriber
            && self.queue.is_empty()
            && !(self.is_socket_full || self.is_disconnected || self.handshake.is_read_only());
        if !listens || self.stats.last_op != Some(OpCode::PING) {
            self.receipts.marks.clear();
        }
        if listens
            && self.output.is_empty()
            && let Some(confirmed) = self.receipts.ping(zxid, self.handshake.timeout_ms(), now_ms)
        {
            touch.client.confirm(confirmed);
        }
    }

    /// Up to which zxid the session's client has received its events, on any member.
    pub(in crate::reactor) fn received(&self) -> Zxid {
        if let State::Open { touch, .. } = &self.state { touch.client.received() } else { Zxid::ZERO }
    }
}
