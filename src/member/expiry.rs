//! What ends by time: sessions, containers and TTL nodes. The work is done in bounded steps, so that clients get the
//! core in between.

use super::propose::Batch;
use super::role::{Phase, Role};
use super::{Now, Settings, SharedTree, Step, earliest};
use crate::consensus::zab::History;
use crate::mutant::{self, Mutant};
use crate::state::engine::{Reaper, SessionTable};
use crate::state::tree::{NodeId, Tree};
use crate::telemetry::metrics;
use crate::wire::jute::Encode;
use crate::wire::proto::records::PathRequest;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, Zxid};

/// The bytes of records after which no more sessions are closed in one step.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// The pause between two steps.
const PAUSE_MS: i64 = 1;

/// One pass over the sessions that are due by `cutoff_ms`.
pub(super) struct Sweep {
    cutoff_ms: i64,
    /// Most due sessions have been touched meanwhile, and all may be due at once. They are first moved to later
    /// buckets, and this is the last one that was examined.
    renewing: Option<(i64, SessionId)>,
    pub resume_ms: i64,
}

impl Sweep {
    fn new(now: Now) -> Sweep {
        Sweep { cutoff_ms: now.read_until_ms, renewing: Some((0, 0)), resume_ms: now.ms() }
    }

    /// Takes a step if one is due. Returns whether sessions may be expired in it.
    fn advance(&mut self, table: &mut SessionTable, batch_max: usize, now: Now) -> bool {
        if now.ms() < self.resume_ms {
            return false;
        }
        self.resume_ms = now.ms() + PAUSE_MS;
        self.renewing = self.renewing.and_then(|last| table.renew_due(self.cutoff_ms, last, batch_max));
        self.renewing.is_none()
    }
}

/// The writes of a leader itself. What is left when it steps down, the next leader finds again.
pub(super) struct Cleanup {
    sweep: Option<Sweep>,
    /// Sessions that own ephemeral nodes but do not exist. Data of Apache ZooKeeper can have them, because each of its
    /// leaders drops those nodes from its own memory only.
    orphans: Vec<SessionId>,
    /// The next batch waits until a quorum has this transaction. When all clients of a lost zone expire at once, that
    /// is more than the learners can be sent.
    after: Zxid,
    reaping: Reaping,
    reap_ms: i64,
}

/// `ContainerManager`.
enum Reaping {
    Idle,
    Scanning {
        candidates: Vec<NodeId>,
        due: Vec<String>,
    },
    /// The last path is deleted first.
    Deleting(Vec<String>),
}

impl Cleanup {
    pub fn new(tree: &Tree, settings: &Settings, now: Now) -> Cleanup {
        let mut orphans = tree.orphaned_sessions();
        orphans.sort_unstable();
        for session in &orphans {
            tracing::info!(
                session = format_args!("0x{session:x}"),
                "deleting the ephemeral nodes of a session that no longer exists"
            );
        }
        let (sweep, reap_ms) = (Some(Sweep::new(now)), now.ms().saturating_add_unsigned(settings.reaper.interval_ms));
        Cleanup { sweep, orphans, after: Zxid(-1), reaping: Reaping::Idle, reap_ms }
    }

    pub fn deadline(&self, history: &History) -> Option<i64> {
        let sweep = self.sweep.as_ref().filter(|_| history.decided() >= self.after);
        earliest([sweep.map(|sweep| sweep.resume_ms), Some(self.reap_ms)])
    }
}

impl Role {
    fn cleanup(&mut self) -> Option<&mut Cleanup> {
        let Role::Leading(leading) = self else { return None };
        if let Phase::Serving(cleanup) = &mut leading.phase { Some(cleanup) } else { None }
    }
}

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
            // The leader's pings are not being read, so it is told unasked that this member and its sessions are alive.
            self.report_sessions(self.member.role.history().last());
        }
        if mode.serves() {
            self.member.local_sweep.get_or_insert(Sweep::new(now));
        }
        if let Some(cleanup) = self.member.role.cleanup() {
            cleanup.sweep.get_or_insert(Sweep::new(now));
        }
    }

    /// Local sessions own nothing, so they end without a transaction.
    pub(super) fn expire_local_sessions(&mut self) {
        let (table, batch_max) = (&mut self.member.engine.local_sessions, self.member.settings.expiry_batch_max);
        let Some(sweep) = &mut self.member.local_sweep else { return };
        if !sweep.advance(table, batch_max, self.now) {
            return;
        }
        let expired = Vec::from_iter(std::iter::from_fn(|| table.expire_next(sweep.cutoff_ms)).take(batch_max));
        if expired.len() < batch_max {
            self.member.local_sweep = None;
        }
        for session in expired {
            self.member.log_expiry(session);
            if let Some(connection) = self.member.engine.local_sessions.remove(session) {
                self.disconnect(connection);
            }
        }
    }

    pub(super) fn clean_up(&mut self) {
        let (decided, member) = (self.member.role.history().decided(), &mut *self.member);
        let Some(cleanup) = member.role.cleanup().filter(|_| member.ending.is_none()) else { return };
        let reaps = self.now.ms() >= cleanup.reap_ms;
        if let Some(sweep) = cleanup.sweep.as_mut().filter(|_| decided >= cleanup.after)
            && sweep.advance(&mut member.engine.sessions, member.settings.expiry_batch_max, self.now)
        {
            if mutant::is(Mutant::ExpiredBeforeClose) {
                cleanup.orphans.extend(member.engine.sessions.expire(sweep.cutoff_ms));
            }
            let cutoff_ms = sweep.cutoff_ms;
            self.close_expired_sessions(cutoff_ms);
        }
        if reaps {
            self.reap();
        }
    }

    /// Marking a session as closing and proposing its close are one step. So a client that is told that its session
    /// has expired finds the deletion of its nodes pending, and a session of a later batch may still be resumed.
    fn close_expired_sessions(&mut self, cutoff_ms: i64) {
        let (shared, batch_max) = (self.shared, self.member.settings.expiry_batch_max);
        let is_full = |batch: &Batch| batch.len() >= batch_max || batch.bytes() >= BATCH_BYTES_MAX;
        let (mut batch, mut expired) = (Batch::new(std::iter::empty(), self.now.us), Vec::new());
        let times = shared.read_timed(|tree| {
            while !is_full(&batch) {
                let orphan = self.member.role.cleanup().and_then(|cleanup| cleanup.orphans.pop());
                let (sessions, claims) = (&mut self.member.engine.sessions, &self.member.role.as_leader().claims);
                let expire = || {
                    sessions.expire_next_unless(cutoff_ms, |id| claims.renewed_ms(id)).inspect(|id| expired.push(*id))
                };
                let Some(session) = orphan.or_else(expire) else { break };
                self.prepare_own(tree, &mut batch, session, OpCode::CLOSE_SESSION, &[]);
            }
        });
        let cleanup = self.member.role.cleanup().expect("the leader serves");
        match is_full(&batch) {
            true => cleanup.after = self.member.engine.zxid(),
            false => cleanup.sweep = None,
        }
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

    /// Takes the next step of deleting empty containers and expired TTL nodes.
    fn reap(&mut self) {
        let (shared, rules, wall_ms) = (self.shared, self.member.settings.reaper, self.now.wall_ms);
        let Some(cleanup) = self.member.role.cleanup() else { return };
        let (mut pause_ms, mut found) = (PAUSE_MS as u64, None);
        shared.read(|tree| match &mut cleanup.reaping {
            Reaping::Idle => {
                cleanup.reaping = Reaping::Scanning { candidates: Reaper::candidates(tree), due: Vec::new() }
            }
            Reaping::Scanning { candidates, due } => {
                let some = candidates.split_off(candidates.len().saturating_sub(Reaper::VISIT));
                due.extend(Reaper::due(tree, &rules, &some, wall_ms));
                if candidates.is_empty() {
                    due.sort_unstable_by(|left, right| right.cmp(left));
                    cleanup.reaping = Reaping::Deleting(std::mem::take(due));
                }
            }
            Reaping::Deleting(paths) => match paths.pop() {
                Some(path) => found = Some(path).filter(|path| Reaper::is_due(tree, &rules, path, wall_ms)),
                None => (cleanup.reaping, pause_ms) = (Reaping::Idle, rules.interval_ms),
            },
        });
        if found.is_some() {
            pause_ms = 60_000 / u64::from(rules.max_per_minute);
        }
        cleanup.reap_ms = self.now.ms().saturating_add_unsigned(pause_ms);
        // The tree shows the node before the pending transactions. They may replace it with one that was never used.
        let Some(path) = found.filter(|path| !self.member.engine.is_changing(path)) else { return };
        tracing::debug!(path, "deleting an empty container or expired TTL node");
        let body = PathRequest { path: Some(path.into()) }.to_bytes();
        let mut batch = Batch::new([body.len()].into_iter(), self.now.us);
        let times = shared.read_timed(|tree| self.prepare_own(tree, &mut batch, 0, OpCode::DELETE_CONTAINER, &body));
        self.member.metrics.readings.add(metrics::PREP_PROCESSOR_REQUEST_QUEUED, 1);
        self.propose(batch, times);
    }
}
