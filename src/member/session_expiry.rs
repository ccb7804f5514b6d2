//! Expires sessions (`SessionTrackerImpl`): a leader proposes closeSession for global ones, and each server ends its own
//! local ones. The work is done in bounded steps, so that client requests run in between.

mod log;
mod succession;
mod sweep;

pub(super) use succession::Succession;
pub(super) use sweep::{LocalExpiry, SessionExpiry};

use super::propose::Batch;
use super::role::{Leading, Phase, Role};
use super::{SharedTree, Step};
use crate::consensus::extension::{Extension, Field, SESSIONS_MAX};
use crate::consensus::zab::LEADER;
use crate::reactor::CloseReason;
use crate::telemetry::metrics;
use crate::wire::proto::OpCode;
use crate::wire::proto::session::SessionId;

/// The bytes of records after which no more sessions are closed in one step.
const BATCH_BYTES_MAX: usize = 1 << 20;

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn schedule_session_tick(&mut self) {
        let tick_ms = self.member.settings.times.tick_ms;
        self.member.next_tick_ms = Some((self.now.ms() / tick_ms + 1) * tick_ms);
    }

    pub(super) fn session_tick(&mut self) {
        let (now, mode) = (self.now, self.member.mode());
        self.schedule_session_tick();
        self.warn_of_ending_sequences();
        // Scrapes may be rare, and a late rotation of the quantiles would forget new samples with the old ones.
        self.member.metrics.readings.turn(now.ms());
        if now.read_until_ms < now.ms() && mode.forwards() {
            // The leader's pings are not being read, so this member reports its sessions without one.
            self.report_sessions(self.member.role.history().last());
        }
        if mode.serves() {
            self.member.local_expiry.tick(now);
        }
        // After a pause the pass begins too, and then waits for a quorum.
        if let Role::Leading(leading) = &mut self.member.role
            && let Phase::Serving(cleanup) = &mut leading.phase
        {
            cleanup.sessions.tick(now);
        }
    }

    /// Local sessions own nothing, so they end without a transaction.
    pub(super) fn expire_local_sessions(&mut self) {
        let (table, batch_max) = (&mut self.member.engine.local_sessions, self.member.settings.expiry_batch_max);
        for session in self.member.local_expiry.advance(table, batch_max, self.now) {
            self.member.log_expiry(session);
            if let Some(connection) = self.member.engine.local_sessions.remove(session) {
                self.disconnect(connection, CloseReason::SessionExpired);
            }
        }
    }

    pub(super) fn expire_sessions(&mut self) {
        let (committed, member) = (self.member.role.history().decided(), &mut *self.member);
        let Some(cleanup) = member.role.cleanup().filter(|_| member.ending.is_none()) else { return };
        let (table, batch_max) = (&mut member.engine.sessions, member.settings.expiry_batch_max);
        if cleanup.sessions.begin_batch(committed, table, batch_max, self.now) {
            self.close_expired_sessions();
        }
    }

    /// A leader steps down. Silence counts up to the last time at which it had a quorum.
    pub(super) fn record_silences(&mut self) {
        let member = &mut *self.member;
        let Some(leading) = member.role.leading().filter(|_| member.is_in_epoch()) else { return };

        let confirmed_ms = leading.rounds.confirmed_ms();
        let mut silences = Vec::from_iter(member.engine.sessions.unused(confirmed_ms).map(|(id, touched_ms)| {
            let renewed_ms =
                leading.claims.renewed_ms(id).max(member.succession.renewed_ms(id, member.epoch(), self.now.ms()));
            (id, confirmed_ms - touched_ms.max(renewed_ms.unwrap_or(i64::MIN)))
        }));
        // This leaves out the sessions that learners keep alive.
        silences.retain(|(_, silence_ms)| *silence_ms > member.settings.health.heartbeat_ms);
        silences.sort_unstable();

        member.succession.set_legacy(member.epoch(), silences);
    }

    /// This member begins to serve. If it led the last epoch, the new leader gets its record.
    pub(super) fn pass_on_silences(&mut self) {
        let silences = self.member.succession.take_legacy(self.member.epoch());
        let epoch = self.member.epoch() - 1;

        for sessions in silences.chunks(SESSIONS_MAX / 2) {
            match self.member.role.learning().map(|learning| learning.has_extension) {
                None => self.inherit_silences(epoch, sessions),
                Some(true) => {
                    self.send(LEADER, Extension(vec![Field::Silences { epoch, sessions: sessions.into() }]).packet())
                }
                Some(false) => {}
            }
        }
    }

    pub(super) fn inherit_silences(&mut self, epoch: i64, silences: &[(SessionId, i64)]) {
        let member = &mut *self.member;
        if epoch == member.epoch() - 1 {
            let since_ms = member.status.serving_since_ms;
            member.succession.inherit(epoch, silences, &mut member.engine.sessions, since_ms, self.now.ms());
        }
    }

    /// Marking a session as closing and proposing its close are one step. So a client that is told that its session
    /// has expired finds the deletion of its nodes pending, and a session of a later batch may still be resumed.
    fn close_expired_sessions(&mut self) {
        let (shared, batch_max) = (self.shared, self.member.settings.expiry_batch_max);
        let is_full = |batch: &Batch| batch.len() >= batch_max || batch.bytes() >= BATCH_BYTES_MAX;
        let (mut batch, mut expired) = (Batch::new(std::iter::empty(), self.now.us), Vec::new());
        let now_ms = self.now.ms();
        let epoch = self.member.epoch();
        let times = shared.read_timed(|tree| {
            while !is_full(&batch)
                && let Leading { phase: Phase::Serving(cleanup), claims, .. } = self.member.role.as_leader()
                && let renewed_ms =
                    (|id| claims.renewed_ms(id).max(self.member.succession.renewed_ms(id, epoch, now_ms)))
                && let Some((session, has_timed_out)) =
                    cleanup.sessions.next(&mut self.member.engine.sessions, renewed_ms)
            {
                expired.extend(has_timed_out.then_some(session));
                self.prepare_own(tree, &mut batch, session, OpCode::CLOSE_SESSION, &[]);
            }
        });
        let cleanup = self.member.role.cleanup().expect("the leader serves");
        cleanup.sessions.end_batch(self.member.engine.zxid(), is_full(&batch));
        for session in &expired {
            self.member.log_expiry(*session);
        }
        if batch.len() > 0 {
            let readings = &mut self.member.metrics.readings;
            readings.add(metrics::PREP_PROCESSOR_REQUEST_QUEUED, batch.len() as i64);
            readings.add(metrics::STALE_SESSIONS_EXPIRED, expired.len() as i64);
            // In Apache ZooKeeper they pass the request throttle.
            readings.record_many(metrics::REQUEST_THROTTLE_QUEUE_TIME_MS, 0, expired.len() as u32);
            self.propose(batch, times);
        }
    }
}
