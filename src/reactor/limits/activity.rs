//! The recent activity of one connection, which shows whether it is idle, stalled or heavy (its requests have recently
//! needed much work; see `work.rs`). `sweep` closes stalled connections if memory is short. The driver closes idle
//! ones, and serves heavy ones after all others.

#[derive(Debug)]
pub(in crate::reactor) struct Activity {
    last_active_ms: i64,
    /// The client's last sign of life: it has sent bytes, or has made room in a full socket.
    heard_ms: i64,
    /// When the connection was last found to make progress.
    progress_ms: i64,
    has_progressed: bool,
    /// Since when every check has found a request that waits for the server.
    waiting_since_ms: Option<i64>,
    heavy_until_ms: Option<i64>,
}

impl Activity {
    pub(in crate::reactor) fn new(now_ms: i64) -> Self {
        Activity {
            last_active_ms: now_ms,
            heard_ms: now_ms,
            progress_ms: now_ms,
            has_progressed: false,
            waiting_since_ms: None,
            heavy_until_ms: None,
        }
    }

    /// The start of the current idle period.
    pub(in crate::reactor) fn last_active_ms(&self) -> i64 {
        self.last_active_ms
    }

    pub(in crate::reactor) fn mark_active(&mut self, now_ms: i64) {
        self.last_active_ms = now_ms;
    }

    /// Records input from the client, and stops counting the connection as heavy once `heavy_until_ms` has passed.
    pub(in crate::reactor) fn received(&mut self, bytes: usize, now_ms: i64) {
        self.heavy_until_ms.take_if(|until_ms| now_ms >= *until_ms);
        self.mark_active(now_ms);
        if bytes > 0 {
            self.mark_heard(now_ms);
        }
    }

    /// Records a sign of life, or a time at which the server could not have noticed one.
    pub(in crate::reactor) fn mark_heard(&mut self, now_ms: i64) {
        self.heard_ms = now_ms;
        self.mark_active(now_ms);
    }

    /// How long the client has been silent while the server was listening.
    pub(in crate::reactor) fn silence_ms(&self, now_ms: i64) -> i64 {
        now_ms - self.heard_ms
    }

    /// Lets the next stall check pass.
    pub(in crate::reactor) fn mark_progress(&mut self) {
        self.has_progressed = true;
    }

    /// Returns whether the client has made no progress for two thirds of its timeout. Socket buffers hide seconds of
    /// slow reading, but after that time the usual libraries give up the connection themselves.
    pub(in crate::reactor) fn check_stalled(&mut self, timeout_ms: i64, now_ms: i64) -> bool {
        if std::mem::take(&mut self.has_progressed) {
            self.progress_ms = now_ms;
        }
        now_ms - self.progress_ms >= timeout_ms * 2 / 3
    }

    /// Records whether a request waits for the server. If so, returns how long that has been the case.
    pub(in crate::reactor) fn check_waiting(&mut self, is_waiting: bool, now_ms: i64) -> Option<i64> {
        self.waiting_since_ms = is_waiting.then(|| self.waiting_since_ms.unwrap_or(now_ms));
        self.waited_ms(now_ms)
    }

    pub(in crate::reactor) fn waited_ms(&self, now_ms: i64) -> Option<i64> {
        self.waiting_since_ms.map(|since_ms| now_ms - since_ms)
    }

    pub(in crate::reactor) fn mark_heavy(&mut self, until_ms: i64) {
        self.heavy_until_ms = Some(until_ms);
    }

    /// Whether the connection still counts as heavy. Calls `now_ms` only if the connection was marked as heavy.
    pub(in crate::reactor) fn is_heavy(&self, now_ms: impl FnOnce() -> i64) -> bool {
        self.heavy_until_ms.is_some_and(|until_ms| now_ms() < until_ms)
    }
}
