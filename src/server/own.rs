//! Writes of the server itself: sessions that expired, containers that are empty.

use super::batch::Batch;
use super::pipeline::{Pipeline, State, Wakes};
use crate::state::engine::{Engine, Request, SessionTable};
use crate::telemetry::metrics;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, Zxid};
use std::time::Duration;

/// Bytes of records after which no more are proposed together.
const TOGETHER: usize = 1 << 20;
/// Writes that are proposed together at most: clients wait for the lock meanwhile.
const WRITES_TOGETHER: usize = 1_000;

/// Sessions that are looked at in one visit of the lock.
pub(super) const PORTION: usize = 1_000;

/// Session, operation and record of such a write.
type Own = (SessionId, OpCode, Vec<u8>);

impl Pipeline {
    /// Takes them a few at a time, as from a client: the next ones when these are committed. When all clients of a lost zone expire at
    /// once, that is more than learners can be sent at once. What is left when the term ends is the next leader's to find.
    pub fn submit_own(&self, own: &[Own]) {
        let (term, mut own) = (self.term(), own.iter().cloned());
        while let Some(last) = self.submit_some(term, |_| own.next()) {
            if !self.await_committed(last, term) {
                return;
            }
        }
    }

    /// Ends the sessions that were not heard in time.
    pub fn expire_sessions(&self, heard_ms: i64) {
        let term = self.term();
        self.renew_sessions(heard_ms, |state| state.member.judges().then_some(&mut state.engine.sessions));
        while let Some(last) = self.expire_some(heard_ms, term) {
            if !self.await_committed(last, term) {
                return;
            }
        }
    }

    /// Most sessions that are due have been heard meanwhile, and all of them may be due at once.
    pub(super) fn renew_sessions(&self, heard_ms: i64, table: impl Fn(&mut State) -> Option<&mut SessionTable>) {
        let mut last = Some((0, 0));
        self.in_portions(|state| {
            last = table(state).zip(last).and_then(|(table, last)| table.renew_due(heard_ms, last, PORTION));
            last.is_some()
        });
    }

    /// Does something under the lock for as long as there is more to do, and lets clients have the lock in between.
    pub(super) fn in_portions(&self, mut visit: impl FnMut(&mut State) -> bool) {
        loop {
            let more = visit(&mut self.lock());
            if !more {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Ends as many of them as are proposed together. To mark one as closing and to propose its end is one step: a client that hears that
    /// its session has expired finds the end of its nodes on the way, and those whose turn has not come may still come back.
    pub(super) fn expire_some(&self, heard_ms: i64, term: u64) -> Option<Zxid> {
        let mut expired = Vec::new();
        let last = self.submit_some(term, |engine| {
            let session = engine.sessions.expire_next(heard_ms)?;
            expired.push(session);
            Some((session, OpCode::CLOSE_SESSION, Vec::new()))
        });
        for session in &expired {
            tracing::info!("Expiring session 0x{session:x}: the session timeout was exceeded");
        }
        if !expired.is_empty() {
            self.count_event(|readings| {
                readings.add(metrics::STALE_SESSIONS_EXPIRED, expired.len() as i64);
                // They go through the throttle as any request.
                readings.record_many(metrics::REQUEST_THROTTLE_QUEUE_TIME_MS, 0, expired.len() as u32);
            });
        }
        last
    }

    /// Until a quorum has it, though this server's own disk may take longer. False when the term ended before that.
    fn await_committed(&self, last: Zxid, term: u64) -> bool {
        loop {
            {
                let state = self.lock();
                if state.closed || state.member.term != term {
                    return false;
                }
                if state.member.machine.history().decided() >= last {
                    return true;
                }
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Returns the last transaction if there may be more to take when it is committed.
    fn submit_some(&self, term: u64, mut next: impl FnMut(&mut Engine) -> Option<Own>) -> Option<Zxid> {
        let time_ms = self.clock.wall_ms();
        let mut state = self.lock();
        if state.closed || !state.member.judges() || state.member.term != term {
            return None;
        }
        let mut batch = Batch::taken_at(self.clock.now_us());
        let is_full = |batch: &Batch| batch.records.len() >= TOGETHER || batch.writes.len() >= WRITES_TOGETHER;
        self.gate.read(|tree| {
            while !is_full(&batch)
                && let Some((session, op, body)) = next(&mut state.engine)
            {
                let request =
                    Request { session, xid: 0, op, body: &body, identities: &[], time_ms, field_max: self.field_max };
                batch.prepare(&mut state.engine, tree, &request, None, None, [].into(), Vec::new(), None);
            }
        });
        if batch.writes.is_empty() {
            return None;
        }
        let (taken, last, more) = (batch.writes.len(), state.engine.zxid(), is_full(&batch));
        state.readings.add(metrics::PREP_PROCESSOR_REQUEST_QUEUED, taken as i64);
        let mut wakes = Wakes::default();
        self.propose(&mut state, batch, &mut wakes);
        drop(state);
        self.wake(&wakes);
        more.then_some(last)
    }
}
