//! Two ways to bound the total usage of a reactor's connections. A [`Pool`] is for requests that can wait: a connection
//! that needs more than its allowance queues while the pool is full. A [`Backlog`] is for bytes that cannot be
//! deferred, such as watch events. `limits` applies both.

use super::Number;
use std::collections::VecDeque;

/// Bounds the total usage of the connections that exceed their allowance.
#[derive(Debug)]
pub(super) struct Pool {
    pub max: usize,
    /// The amount that a connection may hold even when the pool is full.
    pub allowance: usize,
    /// One connection counts for no more than this, so that it cannot fill the pool by itself.
    largest: usize,
    /// The usage of all connections, including those within their allowance.
    pub total: usize,
    /// The part of `total` that counts against `max`.
    pub used: usize,
    /// Like `used`, without the cap of `largest`.
    uncapped: usize,
    /// Space beyond `max` for what slow clients hold, so that the others still have the whole pool.
    pub extension: usize,
    waiting: VecDeque<Number>,
    newest_is_next: bool,
}

impl Pool {
    /// A pool that takes at least `holders` connections to fill.
    pub(super) fn new(max: usize, allowance: usize, holders: usize) -> Self {
        let largest = max.div_ceil(holders);
        Pool {
            max,
            allowance,
            largest,
            total: 0,
            used: 0,
            uncapped: 0,
            extension: 0,
            waiting: VecDeque::new(),
            newest_is_next: false,
        }
    }

    /// The amount to reserve for a connection that needs `amount`.
    pub(super) fn capped(&self, amount: usize) -> usize {
        amount.min(self.largest)
    }

    /// A connection's usage, or 0 if it is within the allowance.
    pub(super) fn counted(&self, held: usize) -> usize {
        if held > self.allowance { held } else { 0 }
    }

    /// Sets the extension to the current usage without `exempt`, up to `most`. It grows only while connections wait.
    pub(super) fn extend(&mut self, exempt: usize, most: usize) {
        let most = if self.has_waiting() { most } else { self.extension };
        self.extension = self.uncapped.saturating_sub(exempt).min(most);
    }

    /// Changes a connection's `share` of the pool to `held`.
    pub(super) fn set(&mut self, share: &mut usize, held: usize) {
        if held != *share {
            let (before, after) = (self.counted(*share), self.counted(held));
            self.uncapped = self.uncapped + after - before;
            self.used = self.used + self.capped(after) - self.capped(before);
            self.total = self.total + held - *share;
            *share = held;
        }
    }

    /// Whether less than `most` is used, apart from the extension.
    pub(super) fn has_space(&self, most: usize) -> bool {
        self.used < most || self.uncapped < most + self.extension
    }

    /// Whether a connection may exceed its allowance now, without overtaking another.
    pub(super) fn is_open(&self) -> bool {
        self.has_space(self.max) && self.waiting.is_empty()
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether [`Pool::next`] has a connection.
    pub(super) fn has_next(&self) -> bool {
        self.has_waiting() && self.has_space(self.max)
    }

    pub(super) fn enqueue(&mut self, number: Number, is_queued: &mut bool) {
        if !std::mem::replace(is_queued, true) {
            self.waiting.push_back(number);
        }
    }

    /// Dequeues a waiting connection if the pool has space. The oldest and the newest alternate: none starves, and a
    /// client that arrives behind a thousand misbehaving ones does not wait for all of them.
    pub(super) fn next(&mut self) -> Option<Number> {
        if !self.has_next() {
            return None;
        }
        self.newest_is_next = !self.newest_is_next;
        if self.newest_is_next { self.waiting.pop_back() } else { self.waiting.pop_front() }
    }
}

/// With at most this many slow clients, [`Backlog::limit`] is not reduced.
const FEW: usize = 4;

/// The bytes that are buffered for slow clients, and the number of those clients.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub bytes: usize,
    pub clients: usize,
    /// The most clients since the backlog was last empty. The limit depends on this number, so that disconnecting some
    /// clients does not raise it for the rest.
    peak: usize,
    /// The limit has been exceeded since the backlog was last empty.
    overrun: bool,
}

impl Backlog {
    /// Changes a client's part from `held` to `now`.
    pub(super) fn set(&mut self, held: &mut usize, now: usize) {
        if now != *held {
            self.bytes = self.bytes + now - *held;
            self.clients = self.clients + usize::from(now > 0) - usize::from(*held > 0);
            self.peak = if self.clients == 0 { 0 } else { self.peak.max(self.clients) };
            self.overrun &= self.clients > 0;
            *held = now;
        }
    }

    /// Whether the limit has been exceeded and `held` is more than an equal share of it. The shares apply until the
    /// backlog is empty. Otherwise the remaining clients would fill the space of each one that is closed.
    pub(super) fn is_over_share(&mut self, held: usize, limit: usize) -> bool {
        self.overrun |= self.bytes > limit;
        self.overrun && held > limit / self.peak.max(1)
    }

    /// The limit for all clients together. A few clients with a large backlog are normal, but many indicate a fault or
    /// an attack. So the limit falls from `most` to `least` as their number grows.
    ///
    /// Clients are spread over all reactors. Each reactor extrapolates the server's count from its own, and gets an
    /// equal part of the limit.
    pub(super) fn limit(&self, least: usize, most: usize, reactors: usize) -> usize {
        if self.peak <= FEW { most.max(least) } else { (most / (self.peak * reactors) * FEW / reactors).max(least) }
    }
}
