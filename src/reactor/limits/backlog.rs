//! Tells a live client from a frozen one while a limit that Apache ZooKeeper lacks spreads its requests over a long time.
//! Each request touches the session when it is processed, so such a backlog could keep a dead client's locks for minutes.
//!
//! The backlog is therefore read out of the socket, and any further bytes show that the client lives. If none come for
//! a session timeout, the connection is closed. The session cannot simply expire: the C client does not ping while it
//! waits, and counts as connected for as long as replies arrive (LEASE-1). A live client reconnects, and keeps its session.
//!
//! Behind a backlog that is too large to be read, old bytes look like new ones. If a rate holds such a backlog up for
//! several timeouts, the connection is closed too.

use super::{Limits, Resource};
use crate::reactor::connection::sweep::is_long_wait;
use crate::reactor::connection::{Connection, State};

/// The backlog that is read for one connection. The socket buffers of both hosts usually hold less.
const BYTES_MAX: usize = 16 << 20;
/// The session timeouts in which a backlog that hides the client's pings must pass a rate limit.
const OVERFLOW_TIMEOUTS_MAX: i64 = 3;

/// What is known about a connection's unprocessed input.
#[derive(Debug, Default)]
pub(in crate::reactor) struct InputBacklog {
    /// At the last sweep, it waited for a limit that Apache ZooKeeper lacks.
    is_limited: bool,
    /// The bytes at its start that contain no ping. They are whole frames.
    pub searched_bytes: usize,
    /// When the server had to stop reading it, and how many bytes of that time are left.
    overflow_ms: i64,
    pub overflow_bytes: usize,
}

impl InputBacklog {
    pub(in crate::reactor) fn consume(&mut self, bytes: usize) {
        self.searched_bytes = self.searched_bytes.saturating_sub(bytes);
        self.overflow_bytes = self.overflow_bytes.saturating_sub(bytes);
    }
}

impl Connection {
    /// Runs with each sweep. `is_paced` is true while the next request has a place in a rate limit.
    pub(in crate::reactor) fn check_backlog(&mut self, is_paced: bool, now_ms: i64) {
        // Bulk writers always wait for their pool, which needs no further memory while it moves quickly.
        let latency_ms = self.stats.last_latency_ms.max(now_ms - self.stats.last_response_ms);
        let is_limited = is_paced
            || self.backpressure.waits_for_carried_reads()
            || self.usage.needs(Resource::Output)
            || (self.usage.needs(Resource::Writes) && is_long_wait(latency_ms, self.timeout_ms().into()));

        self.backlog.is_limited = is_limited && matches!(self.state, State::Open { .. }) && !self.is_disconnected;
    }

    /// Whether more of the backlog is read. One connection leaves room for others.
    pub(in crate::reactor) fn reads_backlog(&self, limits: &Limits) -> bool {
        self.backlog.is_limited && self.input.len() < BYTES_MAX.min(limits.backlog_room())
    }

    /// All input that had arrived at `read_until_ms` has been read.
    pub(in crate::reactor) fn has_silent_backlog(&self, read_until_ms: i64) -> bool {
        self.backlog.is_limited && self.activity.silence_ms(read_until_ms) >= i64::from(self.timeout_ms())
    }

    /// Runs with each sweep while a rate holds the requests up. Returns whether they have hidden the pings for too long.
    pub(in crate::reactor) fn check_overflow(&mut self, limits: &Limits, now_ms: i64) -> bool {
        if !self.is_delayed || self.listens_for_pings(limits) {
            return false;
        }

        if self.backlog.overflow_bytes == 0 {
            self.backlog.overflow_ms = now_ms;
            self.backlog.overflow_bytes = self.input.len();
        }
        now_ms - self.backlog.overflow_ms >= OVERFLOW_TIMEOUTS_MAX * i64::from(self.timeout_ms())
    }
}
