//! Rate limits for log messages about misbehaving clients. A single client could otherwise fill the disk, and the
//! messages are written under the tree's read lock. A message's `withheld` field counts those suppressed before it.

use super::large_replies::LargeReplies;
use super::near_limit::{Direction, NearLimit, Packet};
use super::slow::SlowRequests;
use crate::policy::throttle::{LogLimiter, TooManyLargeRequests};
use crate::reactor::common::Lock;
use crate::reactor::connection::handshake::hint_of;
use crate::reactor::{CloseReason, Connection, Number, Reactor, Turn};
use crate::telemetry::metrics;
use crate::wire::proto::OpCode;
use std::sync::Arc;

/// The shortest time between two messages of one topic.
const INTERVAL_MS: i64 = 1_000;

/// A kind of message. Each has its own rate limit.
#[derive(Debug, Clone, Copy)]
pub(in crate::reactor) enum Topic {
    AuthFailed,
    WrongEnsemble,
    SaslFailed,
    TooManyConnections,
    BadConnectRequest,
    ReadOnlyRefused,
    ClientAhead,
    WrongPassword,
    ShortHeader,
    Evicted,
    Oversize,
    BadLength,
    KeeperShadowed,
    OverRate,
    Confined,
    TooManyLargeRequests,
}

impl Topic {
    /// Must be derived from the last variant.
    const COUNT: usize = Topic::TooManyLargeRequests as usize + 1;
}

/// The rate limits of all messages that clients can cause. Clones share them.
#[derive(Debug, Clone)]
pub(in crate::reactor) struct ClientLog {
    limiters: Arc<Lock<[LogLimiter; Topic::COUNT]>>,
    pub slow: SlowRequests,
    large_replies: LargeReplies,
    pub near_limit: NearLimit,
}

impl Default for ClientLog {
    fn default() -> Self {
        ClientLog {
            limiters: Arc::new(Lock::new([const { LogLimiter::new(INTERVAL_MS) }; Topic::COUNT])),
            slow: SlowRequests::default(),
            large_replies: LargeReplies::default(),
            near_limit: NearLimit::default(),
        }
    }
}

impl ClientLog {
    /// If a message may be logged now, returns how many of its topic were suppressed since the last one.
    pub(in crate::reactor) fn pass(&mut self, topic: Topic, now_ms: i64) -> Option<u64> {
        self.limiters.with(|limiters| limiters[topic as usize].pass(now_ms))
    }

    /// Logs a reply that is near `limit`, or too large for a client's default. `op` is `None` for a watch event.
    #[inline]
    pub(in crate::reactor) fn check_reply<'a>(
        &mut self,
        to: &Connection,
        op: Option<OpCode>,
        bytes: usize,
        limit: usize,
        path: impl Fn() -> Option<&'a str>,
        now_ms: i64,
    ) {
        self.large_replies.check(to, op, bytes, &path, now_ms);
        self.near_limit.check(to, Packet { direction: Direction::Reply, op, bytes }, limit, &path, now_ms);
    }
}

impl Reactor {
    /// Closes a connection whose next frame has a negative or excessive length.
    pub(in crate::reactor) fn refuse_length(
        &mut self,
        number: Number,
        head: &[u8; 4],
        is_set_watches: bool,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        if let Some(connection) = self.connections.get(number)
            && let Some(withheld) = self.log.pass(Topic::BadLength, now_ms)
        {
            let (limit, max) = match is_set_watches && self.settings.set_watches_max > self.settings.frame_max {
                true => ("setWatches.maxBytes", self.settings.set_watches_max),
                false => ("jute.maxbuffer", self.settings.frame_max),
            };
            let (length, hint) = (i32::from_be_bytes(*head), hint_of(head));
            tracing::warn!(peer = %connection.remote, length, max, hint, withheld, "closing the connection: the packet length is negative or exceeds {limit}");
        }
        self.disconnect(number, CloseReason::BadRequest, turn);
    }

    /// Closes a connection whose request would exceed `largeRequestMaxBytes`.
    pub(in crate::reactor) fn refuse_large(
        &mut self,
        number: Number,
        why: TooManyLargeRequests,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        self.readings.add(metrics::LARGE_REQUESTS_REJECTED, 1);
        if let Some(connection) = self.connections.get(number)
            && let Some(withheld) = self.log.pass(Topic::TooManyLargeRequests, now_ms)
        {
            tracing::warn!(peer = %connection.remote, %why, withheld, "closing the connection: outstanding large requests exceed largeRequestMaxBytes");
        }
        self.disconnect(number, CloseReason::Throttled, turn);
    }
}
