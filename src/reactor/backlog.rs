//! Tells a live client from a frozen one while a limit that Apache ZooKeeper lacks spreads its requests over a long time.
//! Each request touches the session when it is processed, so such a backlog could keep a dead client's locks for minutes.
//!
//! The backlog is therefore read out of the socket, and any further bytes show that the client lives. If none come for
//! a session timeout, the connection is closed. The session cannot simply expire: the C client does not ping while it
//! waits, and counts as connected for as long as replies arrive (LEASE-1). A live client reconnects, and keeps its session.

use super::connection::{Connection, State};
use super::limits::Limits;

/// The backlog that is read for one connection. The socket buffers of both hosts usually hold less.
const BYTES_MAX: usize = 16 << 20;

impl Connection {
    /// Runs with each sweep. `is_paced` is true while the next request has a place in a rate limit.
    pub(super) fn check_backlog(&mut self, is_paced: bool) {
        let is_limited = is_paced || self.backpressure.waits_for_carried_reads() || self.usage.waits_for_reply_memory();
        self.has_backlog = is_limited && matches!(self.state, State::Open { .. }) && !self.is_disconnected;
    }

    /// Whether more of the backlog is read. One connection leaves room for others.
    pub(super) fn reads_backlog(&self, limits: &Limits) -> bool {
        self.has_backlog && self.input.len() < BYTES_MAX.min(limits.backlog_room())
    }

    /// All input that had arrived at `read_until_ms` has been read.
    pub(super) fn has_silent_backlog(&self, read_until_ms: i64) -> bool {
        self.has_backlog && self.activity.silence_ms(read_until_ms) >= i64::from(self.timeout_ms())
    }
}
