//! Two ways to bound the total usage of a server's connections. A [`Pool`] is for requests that can wait: a connection
//! that needs more than its allowance queues while the pool is full. A [`Backlog`] is for bytes that cannot be
//! deferred, such as watch events. Each is one reactor's view of what all reactors use. `limits` applies both.

use crate::reactor::Number;
use crate::reactor::common::{Lock, ReactorSet, Total};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize, fence};

/// The state of a pool. A reactor that frees space then looks for waiters, and one that adds a waiter then looks for
/// space. Each has a fence in between, so at least one of them sees both.
#[derive(Debug, Default)]
pub(in crate::reactor) struct SharedPool {
    total: Total,
    /// The part of `total` that counts against the limit, and the reservations in `Queue::granted`.
    used: AtomicUsize,
    /// Like `used`, without the cap of `Pool::largest`.
    uncapped: AtomicUsize,
    /// Space beyond the limit for what slow clients hold, so that the others still have the whole pool.
    extension: AtomicUsize,
    queue: Lock<Queue>,
    // Summaries of the queue, which are written under its lock.
    has_waiting: AtomicBool,
    has_granted: ReactorSet,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Waiter>,
    newest_is_next: bool,
    /// Space is reserved for these, but their reactors have yet to resume them.
    granted: VecDeque<Waiter>,
    /// The reactor that has last set the extension, and when.
    extended: Option<(u16, i64)>,
}

#[derive(Debug)]
pub(in crate::reactor) struct Waiter {
    reactor: u16,
    pub number: Number,
    amount: usize,
}

/// Bounds the total usage of the connections that exceed their allowance. Reactors do not wait for each other, so each
/// may exceed the bound by one request.
#[derive(Debug)]
pub(in crate::reactor) struct Pool {
    pub max: usize,
    /// The amount that a connection may hold even when the pool is full.
    pub allowance: usize,
    /// One connection counts for no more than this, so that it cannot fill the pool by itself.
    largest: usize,
    /// The usage of all connections, including those within their allowance.
    pub total: Total,
    reactor: u16,
    shared: Arc<SharedPool>,
}

impl Pool {
    /// A pool that takes at least `holders` connections to fill.
    pub(in crate::reactor) fn new(
        shared: &Arc<SharedPool>,
        reactor: u16,
        max: usize,
        allowance: usize,
        holders: usize,
    ) -> Self {
        let largest = max.div_ceil(holders);
        Pool { max, allowance, largest, total: shared.total.share(), reactor, shared: shared.clone() }
    }

    /// The amount to reserve for a connection that needs `amount`.
    pub(super) fn capped(&self, amount: usize) -> usize {
        amount.min(self.largest)
    }

    /// A connection's usage, or 0 if it is within the allowance.
    pub(in crate::reactor) fn counted(&self, held: usize) -> usize {
        if held > self.allowance { held } else { 0 }
    }

    #[inline]
    pub(in crate::reactor) fn used(&self) -> usize {
        self.shared.used.load(Relaxed)
    }

    #[inline]
    pub(in crate::reactor) fn extension(&self) -> usize {
        self.shared.extension.load(Relaxed)
    }

    /// Sets the extension to the current usage without `exempt`, up to `most`. It grows only while connections wait.
    /// One reactor does this for as long as it sweeps, so that more reactors do not make it grow faster.
    pub(in crate::reactor) fn extend(&self, exempt: usize, most: usize, interval_ms: i64, now_ms: i64) {
        let most = if self.has_waiting() { most } else { self.extension() };
        if most == 0 {
            return;
        }

        self.shared.queue.with(|queue| {
            if queue.extended.is_none_or(|(by, at_ms)| by == self.reactor || now_ms - at_ms >= 2 * interval_ms) {
                queue.extended = Some((self.reactor, now_ms));
                self.shared
                    .extension
                    .store(self.shared.uncapped.load(Relaxed).saturating_sub(exempt).min(most), Relaxed);
            }
        });
    }

    /// Changes a connection's `share` of the pool to `held`.
    #[inline]
    pub(in crate::reactor) fn set(&mut self, share: &mut usize, held: usize) {
        if held == *share {
            return;
        }

        if held.max(*share) > self.allowance {
            self.count(self.counted(*share), self.counted(held));
        }
        self.total.replace(std::mem::replace(share, held), held);
    }

    fn count(&self, before: usize, after: usize) {
        self.shared.uncapped.fetch_add(after.wrapping_sub(before), Relaxed);
        self.shared.used.fetch_add(self.capped(after).wrapping_sub(self.capped(before)), Relaxed);
        if after < before {
            fence(SeqCst);
        }
    }

    /// Whether less than `most` is used, apart from the extension.
    #[inline]
    pub(super) fn has_space(&self, most: usize) -> bool {
        self.used() < most || self.shared.uncapped.load(Relaxed) < most + self.extension()
    }

    /// Whether a connection may exceed its allowance now, without overtaking another.
    #[inline]
    pub(in crate::reactor) fn is_open(&self) -> bool {
        self.has_space(self.max) && !self.has_waiting()
    }

    #[inline]
    pub(super) fn has_waiting(&self) -> bool {
        self.shared.has_waiting.load(Relaxed)
    }

    /// Whether [`Pool::next`] has work to do.
    #[inline]
    pub(super) fn has_next(&self) -> bool {
        (self.has_waiting() && self.has_space(self.max)) || self.shared.has_granted.contains(self.reactor)
    }

    pub(super) fn enqueue(&self, number: Number, amount: usize) {
        self.shared.queue.with(|queue| {
            queue.waiting.push_back(Waiter { reactor: self.reactor, number, amount });
            self.shared.has_waiting.store(true, Relaxed);
        });
        fence(SeqCst);
    }

    /// Reserves the free space for waiting connections, up to the first of this reactor, which it returns. The other
    /// reactors that get space are added to `wakes`.
    ///
    /// The oldest and the newest alternate: none starves, and a client that arrives behind a thousand misbehaving ones
    /// does not wait for all of them.
    pub(in crate::reactor) fn next(&self, wakes: &mut u64) -> Option<Waiter> {
        self.shared.queue.with(|queue| {
            if let Some(at) = queue.granted.iter().position(|waiter| waiter.reactor == self.reactor) {
                return queue.granted.remove(at);
            }
            self.shared.has_granted.remove(self.reactor);

            while self.has_waiting() && self.has_space(self.max) {
                queue.newest_is_next = !queue.newest_is_next;
                let waiter = if queue.newest_is_next { queue.waiting.pop_back() } else { queue.waiting.pop_front() }?;
                self.count(0, waiter.amount);
                self.shared.has_waiting.store(!queue.waiting.is_empty(), Relaxed);
                if waiter.reactor == self.reactor {
                    return Some(waiter);
                }

                self.shared.has_granted.insert(waiter.reactor);
                *wakes |= 1 << waiter.reactor;
                queue.granted.push_back(waiter);
            }
            None
        })
    }

    /// Ends the reservation of [`Pool::next`], once the connection's own share includes it.
    pub(super) fn end_reservation(&self, waiter: Waiter) {
        self.count(waiter.amount, 0);
    }
}

/// With at most this many slow clients, [`Backlog::limit`] is not reduced.
const FEW: usize = 4;

/// These order no other access. A race can only reset the last two early, and the next change sets them again.
#[derive(Debug, Default)]
struct SlowClients {
    count: AtomicUsize,
    /// The most clients since the backlog was last empty. The limit depends on this number, so that disconnecting some
    /// clients does not raise it for the rest.
    peak: AtomicUsize,
    /// The limit has been exceeded since the backlog was last empty.
    overrun: AtomicBool,
}

/// The bytes that are buffered for slow clients, and the number of those clients.
#[derive(Debug, Default)]
pub(in crate::reactor) struct Backlog {
    pub bytes: Total,
    clients: Arc<SlowClients>,
}

impl Backlog {
    /// The view of another reactor.
    pub(in crate::reactor) fn share(&self) -> Backlog {
        Backlog { bytes: self.bytes.share(), clients: self.clients.clone() }
    }

    pub(in crate::reactor) fn clients(&self) -> usize {
        self.clients.count.load(Relaxed)
    }

    fn peak(&self) -> usize {
        self.clients.peak.load(Relaxed).max(self.clients())
    }

    /// Changes a client's part from `held` to `now`.
    #[inline]
    pub(in crate::reactor) fn set(&mut self, held: &mut usize, now: usize) {
        if now != *held {
            self.change(std::mem::replace(held, now), now);
        }
    }

    fn change(&mut self, before: usize, after: usize) {
        self.bytes.replace(before, after);

        let SlowClients { count, peak, overrun } = &*self.clients;
        if before == 0 {
            let clients = count.fetch_add(1, Relaxed) + 1;
            peak.store(peak.load(Relaxed).max(clients), Relaxed);
        } else if after == 0 && count.fetch_sub(1, Relaxed) == 1 {
            peak.store(0, Relaxed);
            overrun.store(false, Relaxed);
        }
    }

    /// Whether the limit has been exceeded and `held` is more than an equal share of it. The shares apply until the
    /// backlog is empty. Otherwise the remaining clients would fill the space of each one that is closed.
    pub(super) fn is_over_share(&self, held: usize, limit: usize) -> bool {
        if self.bytes.get() > limit {
            self.clients.overrun.store(true, Relaxed);
        }
        self.clients.overrun.load(Relaxed) && held > limit / self.peak().max(1)
    }

    /// The limit for all clients together. A few clients with a large backlog are normal, but many indicate a fault or
    /// an attack. So the limit falls from `most` to `least` as their number grows.
    pub(in crate::reactor) fn limit(&self, least: usize, most: usize) -> usize {
        let peak = self.peak();
        least.max(if peak <= FEW { most } else { most / peak * FEW })
    }
}
