//! When each limit last held a client back, for `oxkeeper status`.

use std::sync::atomic::{AtomicI64, Ordering};

/// A limit counts as active for this long after it has acted.
pub(crate) const ACTIVE_MS: i64 = 15_000;

/// A limit that acts on single requests or connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limit {
    IdentityRate,
    PrefixRate,
    DelayingRate,
    RequestThrottle,
    Connections,
    ClosingThrottle,
    Block,
}

/// In the order of [`Limit`].
const EFFECTS: [&str; 7] = [
    "rejects requests above a rate limit (requestRate.perIdentity, requestRate.identities)",
    "rejects requests above a rate limit (requestRate.prefixes)",
    "delays requests above a rate limit (requestRate.*)",
    "throttles requests (request_throttle_max_requests)",
    "refuses connections above a limit (maxClientCnxns, maxCnxns, TLS handshakes or open files)",
    "closes connections at a throttle (connection_throttle_*, request_throttle_*, largeRequestMaxBytes)",
    "refuses a blocked client (blockedClients, oxkeeper session block)",
];

impl Limit {
    /// What the server does, as a sentence without its subject.
    pub(crate) fn effect(self) -> &'static str {
        EFFECTS[self as usize]
    }
}

/// Until when each limit is active. The times order no other memory.
#[derive(Debug, Default)]
pub(crate) struct LimitHits([AtomicI64; EFFECTS.len()]);

impl LimitHits {
    pub(crate) fn record(&self, limit: Limit, now_ms: i64) {
        self.0[limit as usize].store(now_ms + ACTIVE_MS, Ordering::Relaxed);
    }

    /// The effects of the active limits.
    pub(crate) fn active(&self, now_ms: i64) -> impl Iterator<Item = &'static str> {
        self.0
            .iter()
            .zip(EFFECTS)
            .filter(move |(until_ms, _)| now_ms < until_ms.load(Ordering::Relaxed))
            .map(|(_, effect)| effect)
    }
}
