//! The member core: every decision of a server between Zab and its clients, as one deterministic state machine.
//!
//! A [`Member`] owns the election, the role, the sessions, the pending requests and all protocol timers. It has no
//! socket, file, lock, clock or thread, and its randomness comes from a seed. It must not depend on `server`,
//! `simulation` or `disk::procedures`. The server and the simulator are its two drivers; [`io`] has their contract.
//!
//! The state is in four parts: the [`role`], the [`clients`], the [`replica`] and, in an ensemble, the [`quorum`]. A [`step`]
//! routes each input to them. A handler gets the parts that it needs as arguments, and a [`context`] for its outputs.
//!
//! Each of these has a directory. A read enters the core only if a later write of its connection carries it.
//! `step/writes.rs` leads a write through `clients/requests.rs`, then `role/propose.rs` on a leader or `role/forward` on
//! a learner, then `step/broadcast.rs`, and last `clients/apply.rs`. A change of role passes through `step/lifecycle.rs`,
//! `step/election.rs` and `role/dial.rs`, and then `role/sync.rs` on the leader and `role/install.rs` on the learner.

mod clients;
mod context;
mod io;
mod metrics;
mod quorum;
mod replica;
mod report;
mod role;
mod settings;
mod step;
#[cfg(test)]
mod tests;

pub(crate) use crate::arbiter::{Guard, SPLIT_ADVICE, binds, recovery_advice, shortfall};
pub(crate) use io::*;
pub(crate) use metrics::{ms, record_age};
pub(crate) use quorum::contacts::Contacts;
pub(crate) use quorum::health::{Cause, Health, Sickness};
pub(crate) use settings::Settings;
pub(crate) use step::stall::Stall;

use crate::consensus::membership::Membership;
use crate::consensus::zab::History;
use crate::disk::markers::Markers;
use crate::state::engine::Rules;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use clients::Clients;
use clients::hold::HeldClients;
use context::Context;
use metrics::Metrics;
use quorum::Quorum;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use replica::Replica;
use role::{Ending, Flushing, Leading, Next, Role};
use step::Step;
use step::barrier::Barrier;
use step::membership_saves::MembershipSaves;
use step::timers::Timers;

/// What a start has found on disk.
pub(crate) struct Recovered<'a> {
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
pub(crate) struct Member {
    settings: Settings,
    role: Role,
    quorum: Option<Quorum>,
    clients: Clients,
    replica: Replica,
    process: Process,
    timers: Timers,
    /// Why the role ends with the current step, or with the file job that is running.
    ending: Option<Ending>,
    status: Status,
    barrier: Barrier,
    saves: MembershipSaves,
    metrics: Metrics,
    random: SmallRng,
}

/// How far a shutdown has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Process {
    Running,
    /// The member accepts no new requests, and waits for the admitted ones to complete.
    Draining,
    Stopped,
}

impl Member {
    /// A member that waits for [`Input::Start`]. Session ids derive from `seed`, so it must be secret, and new at each start.
    pub(crate) fn new(settings: Settings, recovered: Recovered<'_>, seed: u64, now: Now) -> Member {
        let Recovered { tree, rules, membership, is_partial, loss, markers } = recovered;
        let last_old_session = markers.state.as_ref().and_then(|state| state.last_old_session);
        let quorum = membership.map(|membership| {
            step::reconfig::put_configuration(&membership, tree, now.wall_ms);
            let markers = if settings.self_healing { markers } else { Markers::default() };
            Quorum::new(membership, &settings, tree, loss, markers)
        });

        let role = if quorum.is_some() {
            let mut history = History::new(tree.zxid(), settings.history_max);
            history.limit_bytes(settings.history_bytes_max, settings.lag_bytes_max);
            history.ahead_max = settings.ahead_max;
            Role::Flushing(Flushing::new(history, Next::Election { not_before_ms: 0 }, now))
        } else {
            let mut leading = Leading::standalone(tree, &settings, now);
            leading.last_old_session = last_old_session;
            Role::Leading(leading)
        };

        Member {
            clients: Clients::new(rules, tree, &settings, seed, now),
            replica: Replica::new(is_partial),
            status: Status { mode: role.mode(), ..Status::INITIAL },
            metrics: Metrics::new(settings.provider),
            settings,
            role,
            quorum,
            process: Process::Running,
            timers: Timers::default(),
            ending: None,
            barrier: Barrier::default(),
            saves: MembershipSaves::default(),
            random: SmallRng::seed_from_u64(seed),
        }
    }

    /// Takes one step, and appends to `out` what the driver must do.
    pub(crate) fn handle(&mut self, mut now: Now, input: Input, shared: &impl SharedTree, out: &mut Vec<Output>) {
        if !matches!(input, Input::Timeout) {
            // An overdue heartbeat shows a pause that the driver's timer has not noticed yet.
            now.read_until_ms = now.read_until_ms.min(self.timers.next_heartbeat_ms.unwrap_or(i64::MAX));
        }

        let Member {
            settings,
            role,
            quorum,
            clients,
            replica,
            process,
            timers,
            ending,
            status,
            barrier,
            saves,
            metrics,
            random,
        } = self;
        let cx = Context { now, settings, shared, status, metrics, random, ending, barrier, saves, out };
        Step { role, quorum, clients, replica, process, timers, cx }.run(input);
    }

    /// When [`Input::Timeout`] is next due, in milliseconds of the monotonic clock.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        if self.process == Process::Stopped {
            return None;
        }

        let hold = self.clients.hold.as_ref().and_then(HeldClients::deadline);
        let urgent = earliest([hold, self.clients.leases.deadline(), self.timers.next_heartbeat_ms]);
        if self.is_blocked() {
            return urgent;
        }

        let election = self.quorum.as_ref().and_then(|quorum| quorum.election.deadline_ms());
        let sweep = earliest([self.clients.local_expiry.deadline(), self.replica.memory.deadline()]);
        earliest([self.timers.next_tick_ms, self.timers.next_check_ms, election, sweep, urgent, self.role.deadline()])
    }

    /// Whether a barrier job is outstanding. Inputs are queued meanwhile, so a driver should stop reading from peers.
    pub(crate) fn is_blocked(&self) -> bool {
        self.barrier.is_outstanding()
    }

    /// Whether it discards all packets. [`Output::Stopped`] may still wait for a save of the membership.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn has_stopped(&self) -> bool {
        self.process == Process::Stopped
    }

    /// Whether the files have yet to get a change of the membership that a serving member has made.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn is_saving_membership(&self) -> bool {
        !self.saves.is_idle()
    }

    /// The size of the applied transactions that stay in memory for DIFF syncs.
    pub(crate) fn retained_bytes(&self) -> usize {
        self.role.history().retained_bytes()
    }

    /// The end of the log, and the bytes that a driver may queue for one peer. Beyond those, it reads the logged
    /// transactions again when the peer is ready for them.
    pub(crate) fn link_limits(&self) -> (Zxid, usize) {
        (self.role.history().logged(), self.settings.link_bytes_max)
    }

    /// Whether the driver may read more packets from its quorum connections.
    pub(crate) fn wants_packets(&self) -> bool {
        !self.is_blocked() && self.role.wants_packets(&self.settings)
    }
}

/// A random delay, so that not all observers connect at once (`Observer.waitForReconnectDelay`).
fn observer_delay_ms(max_ms: i64, random: &mut SmallRng) -> i64 {
    let ms = random.random_range(0..=max_ms.max(0));
    if ms > 0 {
        tracing::info!(ms, "observer waits for a random delay before it reconnects");
    }
    ms
}

fn earliest(deadlines: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
    deadlines.into_iter().flatten().min()
}
