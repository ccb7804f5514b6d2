//! Two ways to bound what the connections of a reactor hold together. A [`Pool`] is for what can wait: a connection that needs
//! more than its allowance queues while the pool is full. A [`Backlog`] is for what cannot. `limits` applies them.

use super::Number;
use std::collections::VecDeque;

/// A bound on the sum of what connections hold above their allowance.
#[derive(Debug)]
pub(super) struct Pool {
    pub max: usize,
    /// What any connection may hold without asking.
    pub allowance: usize,
    /// One connection counts for no more than this, so that it cannot fill the pool by itself.
    largest: usize,
    /// Everything that is held, allowances included.
    pub total: usize,
    /// What counts against `max`.
    pub used: usize,
    waiting: VecDeque<Number>,
    newest_is_next: bool,
}

/// What one connection holds of a pool.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub held: usize,
    /// It is in the pool's queue.
    pub queued: bool,
}

impl Pool {
    /// A pool that takes at least `holders` connections to fill.
    pub(super) fn new(max: usize, allowance: usize, holders: usize) -> Self {
        let largest = max.div_ceil(holders);
        Pool { max, allowance, largest, total: 0, used: 0, waiting: VecDeque::new(), newest_is_next: false }
    }

    /// What to reserve for a connection that wants this much.
    pub(super) fn capped(&self, amount: usize) -> usize {
        amount.min(self.largest)
    }

    pub(super) fn set(&mut self, share: &mut Share, held: usize) {
        if held != share.held {
            let counted = |held| if held > self.allowance { self.capped(held) } else { 0 };
            self.used = self.used + counted(held) - counted(share.held);
            self.total = self.total + held - share.held;
            share.held = held;
        }
    }

    /// Whether a connection may exceed its allowance now, without overtaking another.
    pub(super) fn is_open(&self) -> bool {
        self.used < self.max && self.waiting.is_empty()
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether [`Pool::next`] has a connection.
    pub(super) fn has_next(&self) -> bool {
        self.has_waiting() && self.used < self.max
    }

    pub(super) fn enqueue(&mut self, number: Number, share: &mut Share) {
        if !std::mem::replace(&mut share.queued, true) {
            self.waiting.push_back(number);
        }
    }

    /// The next connection for which there is room. The oldest and the newest alternate: none starves, and a client that arrives
    /// behind a thousand bad ones does not wait for all of them.
    pub(super) fn next(&mut self) -> Option<Number> {
        if !self.has_next() {
            return None;
        }
        self.newest_is_next = !self.newest_is_next;
        if self.newest_is_next { self.waiting.pop_back() } else { self.waiting.pop_front() }
    }
}

/// Up to this many clients, a backlog has its full limit.
const FEW: usize = 4;

/// Bytes that pile up for clients, and for how many.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub bytes: usize,
    pub clients: usize,
    /// The most clients since there were none. Closing some must not raise the limit for the rest.
    peak: usize,
    /// The limit was exceeded since there were none.
    overrun: bool,
}

impl Backlog {
    /// A client's part changes from `held` to `now`.
    pub(super) fn set(&mut self, held: &mut usize, now: usize) {
        if now != *held {
            self.bytes = self.bytes + now - *held;
            self.clients = self.clients + usize::from(now > 0) - usize::from(*held > 0);
            self.peak = if self.clients == 0 { 0 } else { self.peak.max(self.clients) };
            self.overrun &= self.clients > 0;
            *held = now;
        }
    }

    /// Whether a client that holds this much has more than its share of a limit that was exceeded. That lasts while the crowd does:
    /// otherwise the clients that are left would fill the room of each one that is closed.
    pub(super) fn is_over_share(&mut self, held: usize, limit: usize) -> bool {
        self.overrun |= self.bytes > limit;
        self.overrun && held > limit / self.peak.max(1)
    }

    /// The limit for all clients together. A few clients with a large backlog are normal; a crowd of them is a fault or an attack.
    /// So the limit falls from `most` to `least` as their number grows.
    ///
    /// A crowd is spread over all reactors, so each of them takes its own clients for a sample and gets its part of the limit.
    pub(super) fn limit(&self, least: usize, most: usize, reactors: usize) -> usize {
        if self.peak <= FEW { most.max(least) } else { (most / (self.peak * reactors) * FEW / reactors).max(least) }
    }
}
