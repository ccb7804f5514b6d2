//! Expires sessions (`SessionTrackerImpl`): a leader proposes closeSession for global ones, and each server ends its own
//! local ones. The work is done in bounded steps, so that client requests run in between.

mod log;
mod succession;
mod sweep;

pub(in crate::member) use log::log_expiry_by_leader;
pub(in crate::member) use succession::Succession;
pub(in crate::member) use sweep::{LocalExpiry, SessionExpiry};

use super::Clients;
use crate::consensus::extension::{Extension, Field, SESSIONS_MAX};
use crate::member::SharedTree;
use crate::member::context::Context;
use crate::member::role::propose::Batch;
use crate::member::role::{Cleanup, Leading, Phase, Role};
use crate::reactor::CloseReason;
use crate::telemetry::metrics;
use crate::wire::proto::OpCode;
use crate::wire::proto::session::SessionId;

/// The bytes of records after which no more sessions are closed in one step.
const BATCH_BYTES_MAX: usize = 1 << 20;

impl Clients {
    pub(in crate::member) fn session_tick(&mut self, role: &mut Role, cx: &mut Context<impl SharedTree>) {
        if role.mode().serves() {
            self.local_expiry.tick(cx.now);
        }

        match role {
            // The leader's pings are not being read, so this member reports its sessions without one.
            Role::Learning(learning) if learning.serves() && cx.now.read_until_ms < cx.now.ms() => {
                learning.report_sessions(&mut self.engine.sessions, cx);
            }
            // After a pause the pass begins too, and then waits for a quorum.
            Role::Leading(leading) => {
                if let Phase::Serving(cleanup) = &mut leading.phase {
                    cleanup.sessions.tick(cx.now);
                }
            }
            _ => {}
        }
    }

    /// Local sessions own nothing, so they end without a transaction.
    pub(in crate::member) fn expire_local_sessions(&mut self, cx: &mut Context<impl SharedTree>) {
        let batch_max = cx.settings.expiry_batch_max;
        for session in self.local_expiry.advance(&mut self.engine.local_sessions, batch_max, cx.now) {
            log::log_expiry(&mut self.engine, session);
            if let Some(connection) = self.engine.local_sessions.remove(session) {
                cx.disconnect(connection, CloseReason::SessionExpired);
            }
        }
    }

    /// A leader steps down. Silence counts up to the last time at which it had a quorum.
    pub(in crate::member) fn record_silences(&mut self, leading: &Leading, cx: &Context<impl SharedTree>) {
        let epoch = cx.status.epoch();
        let confirmed_ms = leading.rounds.confirmed_ms();
        let mut silences = Vec::from_iter(self.engine.sessions.unused(confirmed_ms).map(|(id, touched_ms)| {
            let renewed_ms = leading.claims.renewed_ms(id).max(self.succession.renewed_ms(id, epoch, cx.now.ms()));
            (id, confirmed_ms - touched_ms.max(renewed_ms.unwrap_or(i64::MIN)))
        }));

        // This leaves out the sessions that learners keep alive.
        silences.retain(|(_, silence_ms)| *silence_ms > cx.settings.health.heartbeat_ms);
        silences.sort_unstable();
        self.succession.set_legacy(epoch, silences);
    }

    /// This member begins to serve. If it led the last epoch, the new leader gets its record.
    pub(in crate::member) fn pass_on_silences(&mut self, role: &Role, cx: &mut Context<impl SharedTree>) {
        let silences = self.succession.take_legacy(cx.status.epoch());
        let epoch = cx.status.epoch() - 1;

        for sessions in silences.chunks(SESSIONS_MAX / 2) {
            match role {
                Role::Leading(_) => self.inherit_silences(epoch, sessions, cx),
                Role::Learning(learning) if learning.has_extension => {
                    let field = Field::Silences { epoch, sessions: sessions.into() };
                    cx.send(learning.link, Extension(vec![field]).packet());
                }
                _ => {}
            }
        }
    }

    /// This member begins to hold its clients. A client that has just sent a packet gets a new timeout anyway.
    pub(in crate::member) fn record_held_timeouts(&mut self, cx: &Context<impl SharedTree>) {
        let timeouts = self.engine.sessions.held_timeouts(cx.now.ms());
        self.succession.held = timeouts.filter(|held| held.silence_ms > cx.settings.health.heartbeat_ms).collect();
        self.succession.held.sort_unstable_by_key(|held| held.id);
    }

    /// This member serves again, and has closed the connections of all sessions that have moved. The timeouts of the
    /// others continue if the leader of `held_epoch` has handed over to the present one.
    pub(in crate::member) fn continue_held_timeouts(
        &mut self,
        held_epoch: i64,
        role: &mut Role,
        cx: &Context<impl SharedTree>,
    ) {
        let mut timeouts = std::mem::take(&mut self.succession.held);
        let named_in = role.learning().map_or(self.succession.named_in(), |learning| learning.leader_named_in);
        if named_in != Some(held_epoch) || cx.status.epoch() != held_epoch + 1 {
            return;
        }

        timeouts.retain(|held| self.engine.sessions.continue_held(held, cx.now.ms()));
        let silences = Vec::from_iter(timeouts.iter().map(|held| (held.id, held.silence_ms)));
        match role {
            Role::Learning(learning) => learning.held_silences = silences,
            _ => self.inherit_held_silences(&silences, cx),
        }
    }

    pub(in crate::member) fn inherit_held_silences(
        &mut self,
        silences: &[(SessionId, i64)],
        cx: &Context<impl SharedTree>,
    ) {
        let since_ms = cx.status.serving_since_ms;
        self.succession.inherit_held(silences, &mut self.engine.sessions, since_ms, cx.now.ms());
    }

    pub(in crate::member) fn inherit_silences(
        &mut self,
        epoch: i64,
        silences: &[(SessionId, i64)],
        cx: &Context<impl SharedTree>,
    ) {
        if epoch == cx.status.epoch() - 1 {
            let since_ms = cx.status.serving_since_ms;
            self.succession.inherit(epoch, silences, &mut self.engine.sessions, since_ms, cx.now.ms());
        }
    }
}

impl Leading {
    /// Prepares the next batch of closes, if one is due.
    ///
    /// Marking a session as closing and proposing its close are one step. So a client that is told that its session
    /// has expired finds the deletion of its nodes pending, and a session of a later batch may still be resumed.
    pub(in crate::member) fn expire_sessions(
        &mut self,
        clients: &mut Clients,
        cx: &mut Context<impl SharedTree>,
    ) -> Option<Batch> {
        let Phase::Serving(Cleanup { sessions: expiry, .. }) = &mut self.phase else { return None };
        if self.admission.window.awaits_quorum() || cx.ending.is_some() {
            return None;
        }

        let Clients { engine, leases, succession, .. } = clients;
        let batch_max = cx.settings.expiry_batch_max;
        if !expiry.begin_batch(self.leader.history().decided(), &mut engine.sessions, batch_max, cx.now) {
            return None;
        }

        let is_full = |batch: &Batch| batch.len() >= batch_max || batch.bytes() >= BATCH_BYTES_MAX;
        let renewed_ms = |id| self.claims.renewed_ms(id).max(succession.renewed_ms(id, cx.status.epoch(), cx.now.ms()));
        let mut batch = Batch::new(std::iter::empty(), cx.now.us);
        let mut expired = Vec::new();

        batch.times = cx.shared.read_timed(|tree| {
            while !is_full(&batch)
                && let Some((session, has_timed_out)) = expiry.next(&mut engine.sessions, renewed_ms)
            {
                expired.extend(has_timed_out.then_some(session));
                batch.prepare_own(tree, engine, session, OpCode::CLOSE_SESSION, &[], cx);
            }
        });
        expiry.end_batch(engine.zxid(), is_full(&batch));
        if batch.len() == 0 {
            return None;
        }

        for session in &expired {
            leases.expired(*session);
            log::log_expiry(engine, *session);
        }

        let readings = &mut cx.metrics.readings;
        readings.add(metrics::PREP_PROCESSOR_REQUEST_QUEUED, batch.len() as i64);
        readings.add(metrics::STALE_SESSIONS_EXPIRED, expired.len() as i64);
        // In Apache ZooKeeper they pass the request throttle.
        readings.record_many(metrics::REQUEST_THROTTLE_QUEUE_TIME_MS, 0, expired.len() as u32);
        Some(batch)
    }
}
