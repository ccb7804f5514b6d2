//! The periodic check of all connections. It keeps the clients that wait for the server alive, makes room beside slow
//! clients, and closes stalled ones when no room is left. Its times derive from each session's timeout. The limits on
//! memory are in `limits`.

use super::{Connection, State};
use crate::reactor::keeper::HugeReply;
use crate::reactor::limits::Resource;
use crate::reactor::limits::work::HEAVY_MS;
use crate::reactor::{CloseReason, Number, Reactor, Turn};
use crate::state::engine::Touch;

/// The checks in the shortest session timeout. A ping may need three of them to be answered, and kazoo allows a third of
/// the timeout for that.
const SWEEPS_PER_TIMEOUT: i64 = 16;
const INTERVAL_MIN_MS: i64 = 50;
const INTERVAL_MAX_MS: i64 = 1_000;
/// A connection is *delayed* when its requests have waited for the server for this share of its session timeout.
const DELAYED_PERCENT: i64 = 5;

pub(in crate::reactor) fn is_long_wait(waited_ms: i64, timeout_ms: i64) -> bool {
    waited_ms >= timeout_ms * DELAYED_PERCENT / 100
}

impl Connection {
    /// Whether the server's own limits keep it from taking the next request.
    fn is_held_up(&self, is_paused: bool) -> bool {
        let has_backpressure = self.backpressure.is_held_back() || self.backpressure.is_throttled();
        self.usage.is_waiting() || self.usage.has_grant() || (!is_paused && has_backpressure)
    }

    fn waits_for_server(&self) -> bool {
        !self.is_socket_full && (self.is_held_up(false) || !self.queue.is_empty())
    }

    /// Whether a sweep would find nothing to do.
    fn is_idle(&self) -> bool {
        self.input.is_empty() && self.queue.is_empty() && self.output.is_empty() && !self.is_held_up(false)
    }

    /// If so, its output is withheld because of its own silence.
    fn has_missed_ping(&self, now_ms: i64) -> bool {
        let State::Open { touch, .. } = &self.state else { return true };
        Touch::has_missed_ping(now_ms - touch.last_ms(), self.timeout_ms().into())
    }

    /// Keeps the session of a connection that waits from expiring. Some libraries do not ping while they wait, and
    /// cannot be told from a dead client. So while the socket is read, silence is excused for one timeout only.
    fn excuse_silence(&mut self, is_read: bool, now_ms: i64) {
        if !is_read {
            self.activity.mark_heard(now_ms);
        }
        if self.activity.silence_ms(now_ms) <= i64::from(self.timeout_ms()) {
            self.activity.mark_active(now_ms);
            self.touch_session(now_ms);
        }
    }
}

impl Reactor {
    /// How often the driver calls [`Reactor::enforce_limits`].
    pub(crate) fn sweep_interval_ms(&self) -> i64 {
        (i64::from(self.settings.min_session_timeout_ms) / SWEEPS_PER_TIMEOUT).clamp(INTERVAL_MIN_MS, INTERVAL_MAX_MS)
    }

    /// Called after a sweep. If the reactor is *idle*, returns when the next sweep is due unless another iteration runs
    /// first: `i64::MAX` without connections.
    pub(crate) fn idle_until_ms(&self) -> Option<i64> {
        if [Resource::Output, Resource::Input].iter().any(|resource| self.limits.pool(*resource).extension() > 0) {
            return None;
        }

        self.connections.iter().try_fold(i64::MAX, |until_ms, (number, connection)| {
            let is_idle = connection.is_idle() && !connection.is_delayed && !self.withheld.contains(number);
            is_idle.then(|| until_ms.min(self.idle_deadline_ms(connection)))
        })
    }

    /// Lets a connection pass the next check for stalled clients.
    pub(crate) fn excuse_stall(&mut self, number: Number) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.activity.mark_progress();
        }
    }

    /// Checks all connections. It may answer pings, so it follows [`Reactor::run`], which has applied any pause or close
    /// (F1).
    pub(crate) fn enforce_limits(&mut self, now_ms: i64, turn: &mut Turn) {
        self.enforce_exclusions(now_ms, turn);

        // After a pause of the process, the sockets may not have been read yet.
        let last_sweep_ms = std::mem::replace(&mut self.swept_ms, now_ms);
        let is_paused = self.mode.is_paused();
        let mut delayed = Vec::new();
        let mut stalled = Vec::new();
        let mut silent = Vec::new();
        let mut retried = Vec::new();
        let mut queued_input = 0;

        for (number, connection) in self.connections.iter_mut() {
            let timeout_ms = match connection.timeout_ms() {
                0 => self.settings.sessionless_timeout_ms,
                timeout_ms => i64::from(timeout_ms),
            };
            // A connection with a full socket does no work, but is marked as heavy, so that the driver serves it last:
            // many such connections may become writable at once.
            if connection.is_socket_full {
                connection.activity.mark_heavy(now_ms + 2 * HEAVY_MS);
            }

            connection.queue.trim();
            let is_paced = self.pacer.has_reservation(number);
            connection.check_backlog(is_paced, now_ms);

            let is_withheld = self.withheld.contains(number);
            let waits = connection.waits_for_server();
            connection.check_reading(waits, last_sweep_ms);
            if waits || is_withheld {
                connection.activity.mark_progress();
                queued_input += self.limits.counted(connection, Resource::Input);
            }
            let is_overdue = !is_withheld && connection.huge_reply.is_overdue(timeout_ms, now_ms);
            if connection.activity.check_stalled(timeout_ms, now_ms) || is_overdue {
                stalled.extend(self.limits.blocks_others(connection).map(|reason| (number, reason)));
            }

            let waits_for_lease = is_withheld && !connection.has_missed_ping(now_ms);
            let waited_ms = connection.activity.check_waiting(waits && !connection.is_disconnected, now_ms);
            let waits_in_delay = waited_ms.is_some() && connection.is_delayed;
            if waited_ms.is_some() && connection.is_held_up(is_paused) {
                connection.excuse_silence(connection.listens_for_pings(&self.limits), now_ms);
            } else if !is_paused && (waits_in_delay || waits_for_lease) {
                connection.excuse_silence(true, now_ms);
            }

            let hides_pings = is_paced && connection.check_overflow(&self.limits, now_ms);
            if !is_paused && (hides_pings || connection.has_silent_backlog(last_sweep_ms)) {
                silent.push(number);
            }

            connection.is_delayed = waited_ms.is_some_and(|ms| is_long_wait(ms, timeout_ms));
            if connection.is_delayed && !is_paused {
                delayed.push(number);
            }
            if matches!(connection.huge_reply, HugeReply::Wanted) && connection.usage.cancel_wait() {
                retried.push(number);
            }
        }

        // The order of a hash table must not reach the outputs.
        retried.sort_unstable();
        turn.flush.extend(retried);
        delayed.sort_unstable();
        stalled.sort_unstable_by_key(|(number, _)| *number);
        silent.sort_unstable();
        silent.into_iter().for_each(|number| self.close_within_lease(number, CloseReason::SilentBacklog, now_ms, turn));
        for number in delayed {
            self.answer_waiting_ping(number, now_ms);
            // The driver may also have to start reading the socket.
            turn.flush.push(number);
        }
        stalled.into_iter().for_each(|(number, reason)| self.evict(number, reason, now_ms, turn));

        self.limits.extend_pools(queued_input, self.sweep_interval_ms(), now_ms);
        self.limit_watches(self.watches.bytes(), now_ms, turn);
    }
}
