//! The recent activity of one connection, which shows whether it is idle, stalled or heavy (its requests have recently
//! needed much work; see `work.rs`). `limits` closes stalled connections. The driver closes idle ones, and serves heavy
//! ones after all others.

/// A connection that transfers fewer bytes than this in [`STALL_MS`] is stalled.
const PROGRESS_MIN: usize = 32 << 10;
pub(crate) const STALL_MS: i64 = 1_000;

#[derive(Debug)]
pub(super) struct Activity {
    last_active_ms: i64,
    /// When the connection was last found to make progress.
    progress_ms: i64,
    /// Bytes sent and received since `progress_ms`.
    transferred: usize,
    heavy_until_ms: Option<i64>,
}

impl Activity {
    pub(super) fn new(now_ms: i64) -> Self {
        Activity { last_active_ms: now_ms, progress_ms: now_ms, transferred: 0, heavy_until_ms: None }
    }

    /// The start of the current idle period.
    pub(super) fn last_active_ms(&self) -> i64 {
        self.last_active_ms
    }

    pub(super) fn mark_active(&mut self, now_ms: i64) {
        self.last_active_ms = now_ms;
    }

    /// Records input from the client, and stops counting the connection as heavy once `heavy_until_ms` has passed.
    pub(super) fn received(&mut self, bytes: usize, now_ms: i64) {
        self.heavy_until_ms.take_if(|until_ms| now_ms >= *until_ms);
        self.mark_active(now_ms);
        self.count_transfer(bytes);
    }

    pub(super) fn count_transfer(&mut self, bytes: usize) {
        self.transferred = self.transferred.saturating_add(bytes);
    }

    /// Lets the next stall check pass. A connection that has just got space in a memory pool (see `limits.rs`) needs
    /// time to use it.
    pub(super) fn assume_progress(&mut self) {
        self.transferred = usize::MAX;
    }

    /// Returns whether the client is stalled. Progress, or a wait that the server causes, starts a new interval.
    pub(super) fn check_stalled(&mut self, waits_for_server: bool, now_ms: i64) -> bool {
        if self.transferred >= PROGRESS_MIN || waits_for_server {
            (self.transferred, self.progress_ms) = (0, now_ms);
        }
        now_ms - self.progress_ms >= STALL_MS
    }

    pub(super) fn mark_heavy(&mut self, until_ms: i64) {
        self.heavy_until_ms = Some(until_ms);
    }

    /// Whether the connection still counts as heavy. Calls `now_ms` only if the connection was marked as heavy.
    pub(super) fn is_heavy(&self, now_ms: impl FnOnce() -> i64) -> bool {
        self.heavy_until_ms.is_some_and(|until_ms| now_ms() < until_ms)
    }
}
