//! The member core: every decision of a server between Zab and its clients, as one deterministic state machine.
//!
//! A [`Member`] owns the election, the role, the sessions, the pending requests and all protocol timers. It has no
//! socket, file, lock, clock or thread, and its randomness comes from a seed. It must not depend on `server`,
//! `simulation` or `disk::procedures`. The server and the simulator are its two drivers; [`io`] has their contract.
//!
//! A read enters the core only if a later write of its connection carries it. A write passes through [`requests`], then
//! [`admission`] and [`propose`] on a leader or [`forward`] on a learner, then [`broadcast`], and ends in [`apply`].
//! A change of role passes through [`lifecycle`], [`election`] and [`dial`], and then [`sync`] on the leader and [`install`] on the
//! learner. [`healing`] drives the arbiter, which decides whose data counts. [`hold`] keeps clients
//! connected between two roles, and [`handover`] is a planned change of the leader. [`heartbeat`] drives [`lease`]
//! and [`claims`], and [`supervision`] drives [`failover`], [`slow_disk`] and [`health`]. [`digests`] and [`memory`] find a
//! wrong tree, and [`divergence`] acts on that.
//!
//! State belongs to types with private fields, such as `HeldClients`, `Forwarding`, `LearnerSessions`, `SessionExpiry` and
//! `Leases`. The methods of [`Step`] connect these types and emit their results.

mod admission;
mod apply;
mod barrier;
mod broadcast;
mod claims;
mod contacts;
mod containers;
mod dial;
mod digests;
mod divergence;
mod election;
mod failover;
mod forward;
mod handover;
mod healing;
mod health;
mod heartbeat;
mod hold;
mod install;
mod io;
mod keeper;
mod lease;
mod lifecycle;
mod memory;
mod metrics;
mod observer_master;
mod pending;
mod propose;
mod receipts;
mod reconfig;
mod report;
mod requests;
mod role;
mod sequences;
mod session_expiry;
mod sessions;
mod settings;
mod slow_disk;
mod stall;
mod supervision;
mod sync;
#[cfg(test)]
mod tests;
mod voter_reports;

pub use crate::arbiter::{Guard, SPLIT_ADVICE, binds, recovery_advice, shortfall};
pub use contacts::Contacts;
pub use health::{Cause, Health, Sickness};
pub use io::*;
pub use metrics::{ms, record_age};
pub use settings::Settings;
pub use stall::Stall;

use crate::arbiter::{self, Arbiter};
use crate::consensus::election::Election;
use crate::consensus::membership::Membership;
use crate::consensus::zab::{History, ServerId};
use crate::disk::markers::Markers;
use crate::policy::throttle::ConnectionThrottle;
use crate::reactor::{CloseReason, Delivery, Item};
use crate::state::engine::{ConnectionKey, Engine, Rules};
use crate::state::tree::Tree;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use role::{Ending, Flushing, Leading, Next, Role};

/// What a start has found on disk.
pub struct Recovered<'a> {
    /// Becomes the shared tree.
    pub tree: &'a mut Tree,
    pub rules: Rules,
    /// `None` on a standalone server.
    pub membership: Option<Membership<()>>,
    /// The files hold an incomplete SNAP sync.
    pub is_partial: bool,
    /// Why the files cannot be used; the tree is then empty.
    pub loss: Option<String>,
    pub markers: Markers,
}

/// One server: standalone, or a member of an ensemble.
pub struct Member {
    settings: Settings,
    role: Role,
    /// Why the role ends with the current step, or with the file job that is running.
    ending: Option<Ending>,
    process: Process,
    quorum: Option<Quorum>,
    engine: Engine,
    pending: pending::PendingQueue,
    /// The clients that wait for the next leader.
    hold: Option<hold::HeldClients>,
    leases: lease::Leases,
    /// The earliest time of the next warning about a raised session timeout.
    next_timeout_warning_ms: i64,
    succession: session_expiry::Succession,
    /// The number of requests so far.
    admitted: u64,
    throttle: ConnectionThrottle,
    /// The tree is a leader's fuzzy snapshot without the transactions that complete it. No client may read it.
    is_partial: bool,
    /// The tree holds committed transactions that the log lacks.
    is_tree_ahead: bool,
    /// How often all clients have been disconnected.
    generation: u64,
    status: Status,
    local_expiry: session_expiry::LocalExpiry,
    /// When sessions are next examined, and when Zab's timeouts are. `None` until the start.
    next_tick_ms: Option<i64>,
    next_check_ms: Option<i64>,
    next_heartbeat_ms: Option<i64>,
    barrier: barrier::Barrier,
    digests: digests::Digests,
    memory: memory::MemoryCheck,
    warned_sequences: sequences::Warned,
    metrics: metrics::Metrics,
    random: SmallRng,
    #[cfg(any(test, feature = "simulation"))]
    rejection: Option<(crate::consensus::zab::LinkId, crate::consensus::zab::Rejection)>,
}

/// How far a shutdown has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Process {
    Running,
    /// The member accepts no new requests, and waits for the admitted ones to complete.
    Draining,
    Stopped,
}

/// What a member of an ensemble keeps across its roles.
struct Quorum {
    me: ServerId,
    election: Election,
    membership: Membership<()>,
    arbiter: Arbiter,
    guard_log: healing::GuardLog,
    failover: failover::Failover,
    reports: voter_reports::VoterReports,
    disk: slow_disk::DiskLag,
    vitals: health::Vitals,
    /// When the core last refused packets. The silence of its peers counts from then at the earliest.
    reading_since_ms: i64,
    /// The leader of the next role, if it is known without an election.
    successor: Option<ServerId>,
    /// The last TRUNC was impossible, so the leader is asked for a snapshot.
    wants_snapshot: bool,
    /// The last attempt to observe failed before it served, so the next one goes directly to the leader.
    skips_observer_masters: bool,
    /// Since when every leader has had an older epoch than this server's data.
    stale_leaders_since_ms: Option<i64>,
    /// The server that this one last learned from, or -1.
    learner_master: ServerId,
    dials: u64,
}

impl Quorum {
    fn new(
        membership: Membership<()>,
        settings: &Settings,
        tree: &Tree,
        loss: Option<String>,
        markers: Markers,
    ) -> Self {
        let mut election = Election::new(membership.me(), reconfig::voters(&membership), settings.notification_pauses);
        election.rest();
        let rules = arbiter::Settings {
            me: membership.me(),
            is_enabled: settings.self_healing,
            force_sync: settings.force_sync,
            has_oracle: settings.oracle,
            times: settings.times,
            pause_min_ms: settings.check_interval_ms,
            silence_max_ms: settings.times.sync_ms.max(3 * settings.health.unit_ms),
        };

        Quorum {
            me: membership.me(),
            election,
            arbiter: Arbiter::new(rules, markers, loss, tree, membership.active()),
            guard_log: Default::default(),
            failover: failover::Failover::new(membership.me(), settings.health),
            reports: voter_reports::VoterReports::new(settings.health),
            disk: Default::default(),
            vitals: health::Vitals::new(membership.me(), settings.health, settings.times.sync_ms),
            reading_since_ms: 0,
            membership,
            successor: None,
            wants_snapshot: false,
            skips_observer_masters: false,
            stale_leaders_since_ms: None,
            learner_master: -1,
            dials: 0,
        }
    }
}

impl Member {
    /// A member that waits for [`Input::Start`].
    pub fn new(settings: Settings, recovered: Recovered<'_>, seed: u64, now: Now) -> Member {
        let Recovered { tree, rules, membership, is_partial, loss, markers } = recovered;
        let quorum = membership.map(|membership| {
            reconfig::put_configuration(&membership, tree, now.wall_ms);
            let markers = if settings.self_healing { markers } else { Markers::default() };
            Quorum::new(membership, &settings, tree, loss, markers)
        });
        let role = if quorum.is_some() {
            let mut history = History::new(tree.zxid(), settings.history_max);
            history.limit_bytes(settings.history_bytes_max);
            Role::Flushing(Flushing::new(history, Next::Election { not_before_ms: 0 }, now))
        } else {
            Role::Leading(Leading::standalone(tree, &settings, now))
        };
        let mut member = Member {
            engine: sessions::new_engine(rules, tree, &settings, now),
            throttle: ConnectionThrottle::new(settings.throttle, now.ms()),
            metrics: metrics::Metrics::new(settings.provider),
            settings,
            role,
            ending: None,
            process: Process::Running,
            quorum,
            pending: Default::default(),
            hold: None,
            leases: Default::default(),
            next_timeout_warning_ms: 0,
            succession: Default::default(),
            admitted: 0,
            is_partial,
            is_tree_ahead: false,
            generation: 0,
            status: Status::INITIAL,
            local_expiry: Default::default(),
            next_tick_ms: None,
            next_check_ms: None,
            next_heartbeat_ms: None,
            barrier: Default::default(),
            digests: Default::default(),
            memory: Default::default(),
            warned_sequences: Default::default(),
            random: SmallRng::seed_from_u64(seed),
            #[cfg(any(test, feature = "simulation"))]
            rejection: None,
        };
        member.status.mode = member.mode();
        member
    }

    /// Takes one step, and appends to `out` what the driver must do.
    pub fn handle(&mut self, mut now: Now, input: Input, shared: &impl SharedTree, out: &mut Vec<Output>) {
        if !matches!(input, Input::Timeout) {
            // An overdue heartbeat shows a pause that the driver's timer has not noticed yet.
            now.read_until_ms = now.read_until_ms.min(self.next_heartbeat_ms.unwrap_or(i64::MAX));
        }

        let mut step = Step { member: self, now, shared, out };
        match input {
            Input::JobDone(Done::Saved | Done::Oracle(_)) => {
                step.member.barrier.complete(step.out);
                step.dispatch(input);
            }
            // Clients and heartbeats do not wait for the disk. The other deadlines are reported again after the barrier.
            Input::Timeout if step.member.is_blocked() => {
                let barrier = std::mem::take(&mut step.member.barrier);
                step.close_overdue_clients();
                step.close_overdue_leases();
                step.heartbeat_if_due(true);
                assert!(!step.member.is_blocked(), "a barrier job has overtaken another");
                step.member.barrier = barrier;
            }
            _ if step.member.is_blocked() => step.member.barrier.defer(input),
            _ => step.dispatch(input),
        }
        while let Some(input) = step.member.barrier.next_input() {
            step.dispatch(input);
        }
    }

    /// When [`Input::Timeout`] is next due, in milliseconds of the monotonic clock.
    pub fn next_deadline(&self) -> Option<i64> {
        let hold = self.hold.as_ref().and_then(hold::HeldClients::deadline);
        if self.process == Process::Stopped {
            return None;
        }
        let urgent = earliest([hold, self.leases.deadline(), self.next_heartbeat_ms]);
        if self.is_blocked() {
            return urgent;
        }
        let election = self.quorum.as_ref().and_then(|quorum| quorum.election.deadline_ms());
        let sweep = earliest([self.local_expiry.deadline(), self.memory.deadline()]);
        earliest([self.next_tick_ms, self.next_check_ms, election, sweep, urgent, self.role.deadline()])
    }

    /// Whether a barrier job is outstanding. Inputs are queued meanwhile, so a driver should stop reading from peers.
    pub fn is_blocked(&self) -> bool {
        self.barrier.is_outstanding()
    }

    /// Whether the driver may read more packets from its quorum connections.
    pub fn wants_packets(&self) -> bool {
        let is_behind = |learning: &role::Learning| learning.unlogged_bytes > self.settings.unlogged_bytes_max;
        !self.is_blocked() && !self.role.has_file_job() && !self.role.learning().is_some_and(is_behind)
    }

    fn mode(&self) -> Mode {
        match self.role.mode() {
            Mode::Leading if self.quorum.is_none() => Mode::Standalone,
            mode => mode,
        }
    }

    fn quorum(&mut self) -> &mut Quorum {
        self.quorum.as_mut().expect("a standalone server has no peers and no election")
    }

    /// A random delay, so that not all observers connect at once (`Observer.waitForReconnectDelay`).
    fn observer_delay_ms(&mut self, max_ms: i64) -> i64 {
        let ms = self.random.random_range(0..=max_ms.max(0));
        if ms > 0 {
            tracing::info!(ms, "observer waits for a random delay before it reconnects");
        }
        ms
    }
}

fn earliest(deadlines: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
    deadlines.into_iter().flatten().min()
}

/// The context of one call of [`Member::handle`]: the member, the time, the shared tree and the output buffer.
struct Step<'a, S> {
    member: &'a mut Member,
    now: Now,
    shared: &'a S,
    out: &'a mut Vec<Output>,
}

impl<S: SharedTree> Step<'_, S> {
    fn dispatch(&mut self, input: Input) {
        let is_stopped = self.member.process == Process::Stopped;
        match input {
            Input::Logged(zxid) => self.logged(zxid),
            Input::JobDone(done) => self.job_done(done),
            Input::Restore(tree) => self.restore(tree),
            Input::Abort => self.abort(),
            Input::PeerOpened(link) if is_stopped => self.emit(Output::Close { link, why: None }),
            _ if is_stopped => {}
            Input::Start => {
                self.warn_of_ending_sequences();
                self.start();
            }
            Input::Timeout => self.timeout(),
            Input::Requests { generation, since_us, submissions } => self.requests(generation, since_us, submissions),
            Input::ClientClosed { session, connection } => {
                self.member.engine.table_of(session).unbind(session, connection);
            }
            Input::Vote { from, notification, extension } => {
                self.vote_received(from, &notification, extension.as_ref())
            }
            Input::VoterUnreachable(voter) => self.member.quorum().election.voter_unreachable(voter, self.now.ms()),
            Input::MoveLeader(successor) => self.move_leader(successor),
            Input::PeerOpened(link) => self.peer_opened(link),
            Input::PeerClosed { link, reason } => self.peer_closed(link, reason),
            Input::Packets { link, packets } => self.packets(link, packets),
            Input::Transferred(link) => self.transferred(link, true),
            Input::TransferRefused(link) => self.transferred(link, false),
            Input::Shutdown => self.shut_down(),
            #[cfg(any(test, feature = "simulation"))]
            Input::FalseElection(leader) => self.false_election(leader),
        }
        self.admit_waiting(false);
        self.end_role_if_due();
        self.measure_disk();
        self.renew_leases();
    }

    fn job_done(&mut self, done: Done) {
        match done {
            Done::Saved => self.resume_heartbeats(),
            Done::Oracle(grants) => self.oracle_read(grants),
            Done::Flushed(epochs) => self.flushed(epochs),
            Done::Reloaded { tree, is_partial, loss, failure } => self.reloaded(*tree, is_partial, loss, failure),
            Done::CannotTruncate(why) => self.cannot_truncate(&why),
            Done::Received(tree) => self.snapshot_received(*tree),
            Done::Installed => self.snapshot_installed(),
            Done::Rebuilt(tree) => self.rebuilt(*tree),
            Done::RestoreSaved(is_saved) => self.restore_saved(is_saved),
        }
    }

    fn timeout(&mut self) {
        let now_ms = self.now.ms();
        self.close_overdue_leases();
        self.heartbeat_if_due(false);
        if self.member.next_tick_ms.is_some_and(|at_ms| now_ms >= at_ms) {
            self.session_tick();
        }
        if self.member.next_check_ms.is_some_and(|at_ms| now_ms >= at_ms) {
            self.share_receipts();
            self.share_fingerprint();
            self.review_dispute();
            self.check_timeouts();
        }
        self.close_overdue_clients();
        self.expire_local_sessions();
        self.expire_sessions();
        self.delete_expired_nodes();
        self.continue_syncs();
        self.read_only_if_due();
        self.election_timeout();
        self.dial_if_due();
        self.check_memory();
    }

    /// Passes an output to the driver, or withholds it behind an outstanding barrier.
    fn emit(&mut self, output: Output) {
        self.member.barrier.emit(output, self.out);
    }

    fn deliver(&mut self, reactor: u16, delivery: Delivery) {
        self.shared.deliver(reactor, delivery);
        self.emit(Output::Wake(reactor));
    }

    /// Delivers something that no change of the tree has caused.
    fn notify(&mut self, reactor: u16, item: Item) {
        self.deliver(reactor, Delivery { items: vec![item], bytes: Vec::new() });
    }

    fn disconnect(&mut self, connection: ConnectionKey, reason: CloseReason) {
        let mut delivery = Delivery::default();
        delivery.close(connection.number, reason);
        self.deliver(connection.reactor, delivery);
    }

    fn disconnect_all_clients(&mut self, reason: CloseReason) {
        self.member.generation += 1;
        if let Role::Leading(leading) = &mut self.member.role {
            leading.admission.take_own();
        }
        self.member.engine.sessions.disown_all();
        self.member.engine.local_sessions.disown_all();
        (0..self.member.settings.reactors).for_each(|reactor| self.deliver(reactor, Delivery::close_all(reason)));
        if self.member.hold.take().is_some() {
            self.shared.pause_reactors(false);
        }
    }

    /// Ends the role when the current step is complete. The first reason counts.
    fn end_role(&mut self, why: impl Into<String>) {
        self.end_role_and_pause(why, 0);
    }

    /// The same, with a pause before the next election.
    fn end_role_and_pause(&mut self, why: impl Into<String>, pause_ms: i64) {
        self.member.ending.get_or_insert_with(|| Ending { why: why.into(), pause_ms });
    }
}
