//! Lines in the log about what clients do wrong. A single wild one could fill the disk with them, and they are written while the
//! tree is held: of each kind one in a while, which tells how many were withheld.

use super::handshake::hint_of;
use super::{Number, Reactor, Turn};
use crate::policy::throttle::{LogLimiter, TooManyLargeRequests};
use crate::telemetry::metrics;

/// Between two lines of a kind.
const INTERVAL_MS: i64 = 1_000;

/// A limiter for each kind.
#[derive(Debug)]
pub(super) struct Complaints {
    pub identity: LogLimiter,
    pub ensemble: LogLimiter,
    pub sasl: LogLimiter,
    pub stranger: LogLimiter,
    pub writer: LogLimiter,
    pub ahead: LogLimiter,
    pub header: LogLimiter,
    pub evicted: LogLimiter,
    pub oversize: LogLimiter,
    length: LogLimiter,
    large: LogLimiter,
}

impl Default for Complaints {
    fn default() -> Self {
        let limiter = || LogLimiter::new(INTERVAL_MS);
        Complaints {
            identity: limiter(),
            ensemble: limiter(),
            sasl: limiter(),
            stranger: limiter(),
            writer: limiter(),
            ahead: limiter(),
            header: limiter(),
            evicted: limiter(),
            oversize: limiter(),
            length: limiter(),
            large: limiter(),
        }
    }
}

impl Reactor {
    /// Ends a connection whose next frame begins with a length that is not allowed.
    pub(super) fn refuse_length(
        &mut self,
        number: Number,
        head: &[u8; 4],
        is_set_watches: bool,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        if let Some(connection) = self.connections.get(&number)
            && let Some(withheld) = self.complaints.length.pass(now_ms)
        {
            let (limit, max) = match is_set_watches && self.set_watches_max > self.settings.frame_max {
                true => ("setWatches.maxBytes", self.set_watches_max),
                false => ("jute.maxbuffer", self.settings.frame_max),
            };
            let (length, hint) = (i32::from_be_bytes(*head), hint_of(head));
            tracing::warn!(peer = %connection.remote, length, max, hint, withheld, "closing the connection: the packet length is negative or exceeds {limit}");
        }
        self.hang_up(number, turn);
    }

    /// Ends a connection whose request is one large one too many.
    pub(super) fn refuse_large(&mut self, number: Number, why: TooManyLargeRequests, now_ms: i64, turn: &mut Turn) {
        self.readings.add(metrics::LARGE_REQUESTS_REJECTED, 1);
        if let Some(connection) = self.connections.get(&number)
            && let Some(withheld) = self.complaints.large.pass(now_ms)
        {
            tracing::warn!(peer = %connection.remote, %why, withheld, "closing the connection: outstanding large requests exceed largeRequestMaxBytes");
        }
        self.hang_up(number, turn);
    }
}
