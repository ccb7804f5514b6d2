//! Logs replies and watch events that a Java client with the default `jute.maxbuffer` refuses. Such a client
//! disconnects at every retry, and its error does not name the znode (`ClientCnxnSocket.readLength`). Must not change
//! what is sent.

use crate::policy::size_limit::shortened;
use crate::reactor::Connection;
use crate::reactor::common::Lock;
use crate::reactor::watches::hash_of;
use crate::wire::proto::OpCode;
use std::sync::Arc;

/// The longest frame that the client accepts, with its length in front.
const FRAME_BYTES_MAX: usize = 0xfffff + size_of::<i32>();
/// In each interval, a server logs at most [`LINES_MAX`] lines, and only one for the same operation and path.
const INTERVAL_MS: i64 = 60_000;
const LINES_MAX: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Lines {
    /// The operation, the hash of the path and the time of each recent line.
    logged: Vec<(Option<OpCode>, u64, i64)>,
    withheld: u64,
}

impl Lines {
    /// If this line may be logged, returns how many were suppressed before it.
    pub(super) fn pass(&mut self, op: Option<OpCode>, hash: u64, interval_ms: i64, now_ms: i64) -> Option<u64> {
        self.logged.retain(|(.., at_ms)| now_ms - at_ms < interval_ms);
        if self.logged.len() >= LINES_MAX || self.logged.iter().any(|line| (line.0, line.1) == (op, hash)) {
            self.withheld += 1;
            return None;
        }

        self.logged.push((op, hash, now_ms));
        Some(std::mem::take(&mut self.withheld))
    }
}

#[derive(Debug, Clone, Default)]
pub(in crate::reactor) struct LargeReplies(Arc<Lock<Lines>>);

impl LargeReplies {
    /// Logs a frame if it is too large. `op` is `None` for a watch event. The path of a multi is that of its first
    /// operation.
    #[inline]
    pub(in crate::reactor) fn check<'a>(
        &mut self,
        to: &Connection,
        op: Option<OpCode>,
        bytes: usize,
        path: impl FnOnce() -> Option<&'a str>,
        now_ms: i64,
    ) {
        // The output of a setWatches consists of many frames.
        if bytes > FRAME_BYTES_MAX && !op.is_some_and(crate::reactor::watches::set_watches::is_set_watches) {
            self.log(to, op, bytes, path(), now_ms);
        }
    }

    #[cold]
    fn log(&mut self, to: &Connection, op: Option<OpCode>, bytes: usize, path: Option<&str>, now_ms: i64) {
        let path = path.map(shortened);
        let hash = path.map_or(0, hash_of);
        let Some(withheld) = self.0.with(|lines| lines.pass(op, hash, INTERVAL_MS, now_ms)) else { return };

        tracing::warn!(
            peer = %to.remote,
            session = format_args!("0x{:x}", to.session().unwrap_or(0)),
            op = op.map(tracing::field::display),
            path,
            length = bytes - size_of::<i32>(),
            withheld,
            "a {} exceeds the default jute.maxbuffer of clients; a Java client disconnects unless its limit is raised",
            if op.is_some() { "reply" } else { "watch event" }
        );
    }
}
