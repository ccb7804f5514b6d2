//! The way of a write: prepare, propose, log, commit, apply, reply. The pure parts are the engine, the broadcast and the
//! tree; here they stand behind one lock that is held for short batches, by the reactor that submits and by the log
//! thread that commits. Taking turns at a lock costs a write two hand-overs between threads; a thread of its own for the
//! engine would cost four.
//!
//! Locks are taken in this order: log, pipeline, gate, mailbox. Who holds the pipeline may still try for the log, but not
//! wait for it.

mod apply;

use super::admin::audit_log::AuditLog;
use super::batch::Batch;
use super::clients::mailbox::Mailbox;
use super::clients::reactor_thread::WatchCensus;
use super::counts::ms;
use super::digests::Digests;
use super::disk::log_thread::{Held, Log};
use super::disk::{Host, LogWork};
use super::gate::Gate;
use super::in_flight::Writes;
use super::member::{Duties, LeaderCounts, Machine, Member, Role};
use super::peers::link::Link;
use super::stall::Stall;
use crate::consensus::zab::{History, Leader, LinkId, ServerId};
use crate::os::clock::Clock;
use crate::policy::auth::Policy;
use crate::policy::throttle::{ConnectionThrottle, SessionKind};
use crate::reactor::{Delivery, Item, Sizes, Submission, Wanted};
use crate::state::engine::{Before, ConnectionKey, Engine, Request};
use crate::state::tree::Tree;
use crate::storage::LogEntry;
use crate::telemetry::metrics::{self, Provider, Readings};
use crate::wire::jute::Encode;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Reactors of a server at most.
pub const REACTORS_MAX: usize = 64;

/// Bytes of a record beside those of its request: header, digest, counter.
pub(super) const RECORD_FRAME: usize = 64;

pub(super) struct State {
    pub(super) engine: Engine,
    pub(super) in_flight: Writes,
    pub(super) to_log: Vec<LogEntry>,
    /// Their bytes.
    pub(super) to_log_bytes: usize,
    pub(super) throttle: ConnectionThrottle,
    /// What is counted for metrics.
    pub(super) readings: Readings,
    /// Sizes of proposals of this term as leader.
    pub(super) proposals: Sizes,
    /// Since when nobody is served, since when this server leads, since when it gets in step with a leader, µs.
    pub(super) unavailable_since_us: Option<i64>,
    pub(super) led_since_us: Option<i64>,
    pub(super) learning_since_us: Option<i64>,
    /// Learners that are being brought up to date, by what they lack and by a copy.
    pub(super) inflight_syncs: [i64; 2],
    pub(super) digests: Digests,
    /// The log thread sleeps until it is told of records.
    pub(super) log_sleeps: bool,
    pub(super) closed: bool,
    /// What this server is to its ensemble.
    pub(super) member: Member,
}

impl State {
    /// Whether the throttle of connections lets this one in (`ZooKeeperServer.processConnectRequest`). Requests always pass.
    pub(super) fn admits(&mut self, what: &Wanted, now_ms: i64) -> bool {
        let kind = match what {
            Wanted::Write { .. } => return true,
            Wanted::NewSession { .. } if self.engine.opens_local_sessions() => SessionKind::Local,
            Wanted::NewSession { .. } => SessionKind::Global,
            Wanted::Resume { .. } => SessionKind::Renewed,
        };
        let admitted = self.throttle.admit(kind, now_ms, rand::random());
        match admitted {
            true => self.count_connect(kind == SessionKind::Renewed),
            false => self.readings.add(metrics::CONNECTION_REJECTED, 1),
        }
        admitted
    }

    /// A new configuration is judged by who follows right now.
    pub(super) fn look_who_is_synced(&mut self) {
        if let (Some(known), Machine::Leading(leader)) = (&mut self.engine.configurations, &self.member.machine) {
            known.synced = leader.in_step().collect();
        }
    }
}

/// What waits until the lock is free. Threads to wake: one that is woken under it would at once wait for it again. Links
/// whose packets go to the socket then.
#[derive(Default)]
pub(super) struct Wakes {
    log: bool,
    /// A bit for each reactor.
    reactors: u64,
    links: BTreeMap<LinkId, Link>,
}

impl Wakes {
    /// Queues a packet, in the order of the lock.
    pub(super) fn send(&mut self, link: &Link, packet: &Bytes) {
        link.send(packet);
        self.link(link);
    }

    /// Something is queued in it.
    pub(super) fn link(&mut self, link: &Link) {
        self.links.entry(link.id).or_insert_with(|| link.clone());
    }

    pub(super) fn reactor(&mut self, id: usize) {
        self.reactors |= 1 << id;
    }
}

/// The write path of a server.
pub struct Pipeline {
    /// The tree.
    pub gate: Gate,
    /// One for each reactor.
    pub mailboxes: Vec<Mailbox>,
    /// The watches of all reactors, counted.
    pub watches: WatchCensus,
    /// The clocks.
    pub clock: Clock,
    state: Mutex<State>,
    pub(super) to_log: Condvar,
    /// A term has ended.
    pub(super) term_changed: Condvar,
    policy: Arc<Policy>,
    pub(super) field_max: usize,
    pub(super) me: ServerId,
    /// In the ids of sessions: a standalone server counts as 1, as the original's does.
    pub(super) session_member: u8,
    outstanding: AtomicUsize,
    /// TLS handshakes under way.
    pub handshakes: AtomicUsize,
    /// Those that failed since clients have been served; the original counts nothing else as a failed authentication.
    pub auth_failed: AtomicI64,
    /// A thread that hears clients or the leader is held up by the disk.
    pub stall: Stall,
    /// Where it is written which ephemeral nodes went with their sessions.
    pub(super) audit: Option<Arc<AuditLog>>,
    /// `leaderServes`: as leader, this server has clients.
    pub(super) leader_serves: bool,
    /// `leader.ackLoggingFrequency`.
    ack_logging_frequency: AtomicI64,
    /// Clients may read, and nothing else: there is no leader.
    pub(super) read_only: AtomicBool,
    /// Where the term began in which clients are served; 0 in none.
    pub(super) begun: AtomicI64,
    /// Members that share `globalOutstandingLimit`.
    pub(super) sharers: AtomicI32,
    /// Since when clients have been served, ms.
    pub(super) served_since_ms: AtomicI64,
}

impl Pipeline {
    /// Begins where the tree stands. Members of an ensemble remember `recent_max` transactions for others.
    #[allow(clippy::too_many_arguments)]
    pub fn new(
        tree: Tree,
        engine: Engine,
        reactors: usize,
        field_max: usize,
        throttle: ConnectionThrottle,
        clock: Clock,
        me: Option<ServerId>,
        recent_max: usize,
    ) -> Self {
        assert!(reactors <= REACTORS_MAX, "{reactors} reactors, and bits for {REACTORS_MAX}");
        let session_member = me.unwrap_or(1) as u8;
        let member = match me {
            Some(_) => Member::new(Role::Looking, Machine::Resting(History::new(tree.zxid(), recent_max))),
            None => Member::new(Role::Alone, Machine::Leading(Leader::alone(0, tree.zxid()).into())),
        };
        let me = me.unwrap_or(0);
        Pipeline {
            policy: engine.rules().policy.clone(),
            gate: Gate::new(tree),
            mailboxes: (0..reactors).map(|_| Mailbox::default()).collect(),
            watches: WatchCensus::new(reactors),
            clock,
            state: Mutex::new(State {
                engine,
                in_flight: Writes::default(),
                to_log: Vec::new(),
                to_log_bytes: 0,
                throttle,
                readings: Readings::new(Provider::default()),
                proposals: Sizes::default(),
                unavailable_since_us: None,
                led_since_us: None,
                learning_since_us: None,
                inflight_syncs: [0; 2],
                digests: Digests::default(),
                log_sleeps: false,
                closed: false,
                member,
            }),
            to_log: Condvar::new(),
            term_changed: Condvar::new(),
            field_max,
            me,
            session_member,
            outstanding: AtomicUsize::new(0),
            handshakes: AtomicUsize::new(0),
            auth_failed: AtomicI64::new(0),
            stall: Stall::default(),
            audit: None,
            leader_serves: true,
            ack_logging_frequency: AtomicI64::new(1_000),
            read_only: AtomicBool::new(false),
            begun: AtomicI64::new(0),
            sharers: AtomicI32::new(1),
            served_since_ms: AtomicI64::new(0),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts for this metrics provider. To be said before anything happens.
    pub fn set_provider(&self, provider: Provider) {
        self.lock().readings = Readings::new(provider);
    }

    /// Of so many acknowledgements one is measured; 0 or less, none is.
    pub fn set_ack_logging_frequency(&self, every: i64) {
        self.ack_logging_frequency.store(every, Ordering::Relaxed);
    }

    pub(super) fn ack_logging_frequency(&self) -> i64 {
        self.ack_logging_frequency.load(Ordering::Relaxed)
    }

    /// Forgets what was counted (`srst`).
    pub fn reset_readings(&self) {
        let mut state = self.lock();
        state.readings.reset();
        state.proposals = Sizes::default();
        if state.readings.provider() != Provider::Prometheus {
            state.member.counts = LeaderCounts::default();
            state.engine.reset_counts();
        }
    }

    /// Writes of this server's clients that are on their way.
    pub fn outstanding(&self) -> usize {
        self.outstanding.load(Ordering::Relaxed)
    }

    /// Whether clients are served: there is a leader, and this server does not end.
    pub fn is_serving(&self) -> bool {
        let state = self.lock();
        state.member.role.serves() && !state.closed
    }

    /// Whether the client port is served: a leader may leave clients to the others.
    pub fn serves_clients(&self) -> bool {
        self.is_serving() && (self.leader_serves || self.role() != Role::Leading)
    }

    /// The digests kept for comparison with other servers, oldest first.
    pub fn digests(&self) -> Vec<(Zxid, i64)> {
        self.lock().digests.kept.iter().copied().collect()
    }

    /// Looks at sessions and transactions in flight.
    pub fn engine<R>(&self, look: impl FnOnce(&mut Engine) -> R) -> R {
        look(&mut self.lock().engine)
    }

    /// How long clients have been served, ms: each term is a new server to the original.
    pub fn uptime_ms(&self) -> i64 {
        self.clock.now_ms() - self.served_since_ms.load(Ordering::Relaxed)
    }

    /// Whether clients may read, and nothing else.
    pub fn is_read_only(&self) -> bool {
        self.read_only.load(Ordering::Relaxed)
    }

    /// The connection of a session is gone; the session stays.
    pub fn unbind(&self, session: SessionId, connection: ConnectionKey) {
        self.lock().engine.table_of(session).unbind(session, connection);
    }

    /// Takes what turns of a reactor want. Afterwards everything has a zxid, or its refusal is on the way. With a log,
    /// the caller has time to write a lone record itself; it is committed then.
    pub fn submit(&self, submissions: &mut Vec<Submission>, log: Option<&Log>) {
        let (now_ms, time_ms) = (self.clock.now_ms(), self.clock.wall_ms());
        let mut replies: Vec<(u16, Item)> = Vec::new();
        let asked_us = self.clock.now_us();
        let mut state = self.lock();
        let taken_us = self.clock.now_us();
        // What a client asked before it was sent away may have been lost: this must not happen without that.
        let asker = submissions.first().and_then(|first| self.mailboxes.get(usize::from(first.connection.reactor)));
        if state.closed || asker.is_some_and(Mailbox::closes_all) {
            submissions.clear();
            return;
        }
        match state.member.role {
            Role::Leading if !self.leader_serves => return self.turn_away(&mut state, submissions),
            Role::Alone | Role::Leading => {}
            Role::Following | Role::Observing => {
                state.count_forwarded(submissions.len());
                let mut wakes = Wakes::default();
                self.forward(&mut state, submissions, &mut wakes);
                drop(state);
                return self.wake(&wakes);
            }
            Role::ReadOnly => return self.submit_read_only(&mut state, submissions),
            Role::Looking | Role::Syncing => return self.turn_away(&mut state, submissions),
        }
        state.count_taken(submissions, taken_us - asked_us);
        let (mut batch, mut out) = (Batch::with_room_for(submissions, asked_us), Vec::new());
        self.gate.read(|tree| {
            for Submission { connection, what } in submissions.drain(..) {
                if !state.admits(&what, now_ms) {
                    replies.push((connection.reactor, Item::Close { number: connection.number }));
                    continue;
                }
                match what {
                    Wanted::Write { session, op, .. } if state.has_left(session, connection, op) => {}
                    Wanted::Write { session, xid, op, body, identities, reads } => {
                        if op == OpCode::RECONFIG {
                            state.look_who_is_synced();
                        }
                        let request = Request {
                            session,
                            xid,
                            op,
                            body: &body,
                            identities: &identities,
                            time_ms,
                            field_max: self.field_max,
                        };
                        if state.engine.before(session, op, &body, self.field_max) == Before::Upgrade
                            && let Some(timeout_ms) = state.engine.upgrade(session)
                        {
                            let (op, body) = (OpCode::CREATE_SESSION, timeout_ms.to_bytes());
                            let upgrade =
                                Request { session, xid: 0, op, body: &body, identities: &[], time_ms, field_max: 4 };
                            batch.prepare(&mut state.engine, tree, &upgrade, None, None, [].into(), Vec::new(), None);
                        }
                        // Whoever ends a session may.
                        let moved = op != OpCode::CLOSE_SESSION
                            && state.member.role != Role::Alone
                            && !state.engine.sessions.own(session, 0);
                        let refused = moved.then_some(ErrorCode::SESSION_MOVED);
                        batch.prepare(
                            &mut state.engine,
                            tree,
                            &request,
                            refused,
                            Some(connection),
                            identities.clone(),
                            reads,
                            None,
                        );
                    }
                    Wanted::NewSession { timeout_ms } if state.engine.opens_local_sessions() => {
                        let (session, touch) = state.engine.open_locally(connection, timeout_ms, now_ms);
                        let number = connection.number;
                        let behind = false;
                        replies.push((
                            connection.reactor,
                            Item::SessionOpened { number, session, timeout_ms, touch, behind },
                        ));
                    }
                    Wanted::NewSession { timeout_ms } => {
                        let session = state.engine.sessions.next_id();
                        let touch = state.engine.sessions.track(session, timeout_ms, now_ms);
                        state.engine.sessions.bind(session, connection);
                        let body = timeout_ms.to_bytes();
                        let op = OpCode::CREATE_SESSION;
                        let request =
                            Request { session, xid: 0, op, body: &body, identities: &[], time_ms, field_max: 4 };
                        let opened = Some((timeout_ms, touch));
                        batch.prepare(
                            &mut state.engine,
                            tree,
                            &request,
                            None,
                            Some(connection),
                            [].into(),
                            Vec::new(),
                            opened,
                        );
                    }
                    Wanted::Resume { session, password, timeout_ms } => {
                        let password = password.as_deref();
                        self.resume(
                            &mut state,
                            &mut batch,
                            connection,
                            session,
                            password,
                            timeout_ms,
                            &mut replies,
                            &mut out,
                        );
                    }
                }
            }
        });
        let mut wakes = Wakes::default();
        let (prepared_us, requests) = (self.clock.now_us(), batch.writes.len() as u32);
        self.propose(&mut state, batch, &mut wakes);
        let readings = &mut state.readings;
        readings.record_shared(metrics::PREP_PROCESS_TIME, ms(prepared_us - taken_us), requests);
        readings.record_shared(metrics::PROPOSAL_PROCESS_TIME, ms(self.clock.now_us() - prepared_us), requests);
        for (reactor, item) in replies {
            self.mailboxes[usize::from(reactor)].deliver(Delivery { items: vec![item], bytes: Vec::new() });
            wakes.reactor(usize::from(reactor));
        }
        self.perform(&mut state, out, &mut wakes);
        let log = log.filter(|_| state.to_log.len() == 1);
        self.leave(state, wakes, log);
    }

    /// Clients are not served here.
    fn turn_away(&self, state: &mut State, submissions: &mut Vec<Submission>) {
        let away = submissions.iter().filter(|submission| submission.connects().is_some()).count();
        state.readings.add(metrics::CNXN_CLOSED_WITHOUT_ZK_SERVER_RUNNING, away as i64);
        for Submission { connection, .. } in submissions.drain(..) {
            self.tell(connection.reactor, Item::Close { number: connection.number });
        }
    }

    /// Frees the lock, and does what waited for that. With a log, the caller has time to write to it itself.
    pub(super) fn leave(&self, mut state: MutexGuard<'_, State>, mut wakes: Wakes, log: Option<&Log>) {
        let log = log.filter(|_| wakes.log);
        let own = log.and_then(|log| Some((log, Self::take_from_sleeper(&mut state, &mut wakes, log)?)));
        drop(state);
        self.wake(&wakes);
        if let Some((log, (held, batch))) = own {
            self.stall.begins(self.clock.now_ms());
            log.write_held(held, &batch);
            self.stall.ends(self.clock.now_ms());
        }
    }

    /// What the log thread would have to be woken for, if it can be written quickly. The thread sleeps on, and whoever
    /// comes now wakes it: what it then takes is written behind this.
    fn take_from_sleeper<'a>(
        state: &mut State,
        wakes: &mut Wakes,
        log: &'a Log,
    ) -> Option<(MutexGuard<'a, Held>, Vec<LogEntry>)> {
        let held = log.hold_if_quick()?;
        (wakes.log, state.log_sleeps, state.to_log_bytes) = (false, true, 0);
        Some((held, std::mem::take(&mut state.to_log)))
    }

    pub(super) fn wake(&self, wakes: &Wakes) {
        // First what others wait for, far away.
        wakes.links.values().for_each(Link::flush);
        if wakes.log {
            self.to_log.notify_one();
        }
        let woken = |id: &usize| wakes.reactors & (1 << id) != 0;
        (0..self.mailboxes.len()).filter(woken).for_each(|id| self.mailboxes[id].wake());
    }

    /// All clients are sent away.
    pub(super) fn close_all(&self) {
        self.mailboxes.iter().for_each(Mailbox::close_all);
    }

    pub(super) fn tell(&self, reactor: u16, item: Item) {
        self.mailboxes[usize::from(reactor)].deliver(Delivery { items: vec![item], bytes: Vec::new() });
        self.mailboxes[usize::from(reactor)].wake();
    }

    /// What was judged, for clients of this server or for a learner, goes to the log and to the followers.
    pub(super) fn propose(&self, state: &mut State, mut batch: Batch, wakes: &mut Wakes) {
        // BOUNDED: history counts the bytes of records, and that of a long request which was refused is short.
        if batch.records.capacity() > 2 * batch.records.len() + RECORD_FRAME {
            batch.records.shrink_to_fit();
        }
        let (records, now_ms) = (Bytes::from(batch.records), self.clock.now_ms());
        let mut out = Vec::new();
        for took_ms in batch.closes_ms {
            state.readings.record(metrics::CLOSE_SESSION_PREP_TIME, took_ms);
        }
        for (mut write, range) in batch.writes {
            write.record = records.slice(range);
            if !write.record.is_empty() {
                let reconfiguration = self.reconfiguration(state, write.zxid);
                let Machine::Leading(leader) = &mut state.member.machine else {
                    unreachable!("only a leader prepares requests")
                };
                if state.member.role == Role::Leading {
                    state.member.counts.proposals += 1;
                    state.proposals.count(write.record.len() as i64, now_ms);
                }
                leader.propose(write.zxid, write.record.clone(), reconfiguration, now_ms, &mut out);
                self.to_disk(state, write.zxid, write.record.clone(), batch.since_us, wakes);
            }
            state.in_flight.push(write);
        }
        self.perform(state, out, wakes);
        self.count(state);
        // A refusal with nothing in front of it waits for no log.
        if state.in_flight.front().is_some_and(|first| first.record.is_empty()) {
            let applied = state.member.machine.history().applied();
            self.apply(state, applied, wakes);
        }
    }

    /// Hands a record that was taken then, µs, to the log thread.
    pub(super) fn to_disk(&self, state: &mut State, zxid: Zxid, record: Bytes, since_us: i64, wakes: &mut Wakes) {
        state.to_log_bytes += record.len();
        state.to_log.push(LogEntry { zxid, record, since_us });
        // While it syncs, the log thread looks for more by itself.
        wakes.log |= std::mem::take(&mut state.log_sleeps);
    }

    /// Bytes that wait for the log thread.
    pub fn log_backlog(&self) -> usize {
        self.lock().to_log_bytes
    }

    pub(super) fn count(&self, state: &State) {
        self.outstanding.store(state.in_flight.own() + Self::forwarded(state), Ordering::Relaxed);
    }

    /// For the log thread: everything up to `zxid` is on this server's disk (DURABLE: no reply before this).
    pub fn logged(&self, zxid: Zxid) {
        let mut guard = self.lock();
        let state = &mut *guard;
        let (mut out, mut wakes) = (Vec::new(), Wakes::default());
        match &mut state.member.machine {
            Machine::Leading(leader) => leader.logged(zxid, &mut out),
            Machine::Learning(learner) => learner.logged(zxid, self.clock.now_ms(), &mut out),
            Machine::Resting(history) => history.synced(zxid),
        }
        self.perform(state, out, &mut wakes);
        drop(guard);
        self.wake(&wakes);
    }

    /// What this server does as a member of an ensemble.
    pub fn set_duties(&self, duties: Duties) {
        self.lock().member.duties = Some(duties);
    }

    /// Takes no more writes; what is on its way is still logged and answered. Clients of a server that does not lead go to others.
    pub fn close(&self) {
        let leads = {
            let mut state = self.lock();
            state.closed = true;
            matches!(state.member.role, Role::Alone | Role::Leading)
        };
        if !leads {
            self.close_all();
        }
        self.to_log.notify_all();
    }

    /// Whether this server ends.
    pub fn is_closed(&self) -> bool {
        self.lock().closed
    }

    /// Behind [`Pipeline::close`] and the end of the log: waits until what was accepted has its quorum, the learners know of it and
    /// its clients have their answers, but not longer than `patience`. A leader that just ended would leave it to the next one
    /// whether its last proposals happened, and its clients would not know.
    pub fn settle(&self, patience: Duration) {
        let end = Instant::now() + patience;
        let left = || end.saturating_duration_since(Instant::now());
        let settled = |state: &State| {
            !matches!(state.member.role, Role::Alone | Role::Leading)
                || state.in_flight.is_empty() && state.member.nothing_to_send()
        };
        while !settled(&self.lock()) && !left().is_zero() {
            std::thread::sleep(Duration::from_millis(1));
        }
        // A reactor comes to a question when it has delivered and sent what came before.
        let (to, from) = std::sync::mpsc::channel::<()>();
        for mailbox in &self.mailboxes {
            let to = to.clone();
            mailbox.ask(Box::new(move |_| drop(to)));
        }
        drop(to);
        let _ = from.recv_timeout(left());
    }
}

impl Host for Pipeline {
    fn tree(&self) -> &Gate {
        &self.gate
    }

    fn next_log_work(&self, patience: Duration) -> Option<LogWork> {
        let mut state = self.lock();
        let idle = |state: &mut State| state.to_log.is_empty() && !state.closed && state.member.roll.is_none();
        if idle(&mut state) {
            state.log_sleeps = true;
            let waited = self.to_log.wait_timeout_while(state, patience, idle);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            state.log_sleeps = false;
        }
        state.to_log_bytes = 0;
        let ends = state.to_log.is_empty() && state.closed;
        (!ends).then(|| LogWork { entries: std::mem::take(&mut state.to_log), flushed: state.member.roll.take() })
    }

    fn logged(&self, zxid: Zxid) {
        Pipeline::logged(self, zxid);
    }

    fn is_synced(&self) -> bool {
        !matches!(self.role(), Role::Looking | Role::Syncing)
    }

    fn is_partial(&self) -> bool {
        self.lock().member.is_partial
    }

    fn close(&self) {
        Pipeline::close(self);
    }

    fn is_closed(&self) -> bool {
        Pipeline::is_closed(self)
    }

    fn apply_logged(&self) {
        self.part_from_all();
        let mut state = self.lock();
        if let Machine::Resting(history) = &mut state.member.machine {
            history.advance(Zxid(i64::MAX), |_, _| {});
            let applied = history.applied();
            self.apply(&mut state, applied, &mut Wakes::default());
        }
    }
}
