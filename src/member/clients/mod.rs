//! This server's clients: their sessions, leases and unanswered requests. They outlast a role.
//! Must not depend on the election or the arbiter. A request begins in [`requests`].

pub(super) mod apply;
mod capacity;
pub(super) mod hold;
mod keeper;
pub(super) mod lease;
mod old_sessions;
pub(super) mod pending;
pub(super) mod receipts;
pub(super) mod requests;
pub(super) mod session_expiry;
pub(super) mod sessions;

use super::context::Context;
use super::role::ReadOnly;
use super::role::propose::THIS_SERVER;
use super::{Now, Settings, SharedTree};
use crate::consensus::moves::MoveLog;
use crate::reactor::CloseReason;
use crate::reactor::messages::Delivery;
use crate::state::engine::{ConnectionKey, Engine, Rules, SessionIds, SessionTable};
use crate::state::tree::Tree;
use crate::wire::proto::session::SessionId;
use capacity::Capacity;
use hold::HeldClients;
use lease::Leases;
use pending::PendingQueue;
use requests::Intake;
use session_expiry::{LocalExpiry, Succession};

pub(super) struct Clients {
    pub engine: Engine,
    pub pending: PendingQueue,
    /// The clients that wait for the next leader.
    pub hold: Option<HeldClients>,
    pub leases: Leases,
    pub intake: Intake,
    capacity: Capacity,
    pub local_expiry: LocalExpiry,
    pub succession: Succession,
    pub moves: MoveLog,
    /// A leader without a log of moves seems to have left in order, if the next one serves before this time.
    orderly_until_ms: Option<i64>,
    generation: u64,
}

/// What the current role offers to a new connection.
#[derive(Clone, Copy)]
pub(super) struct Service {
    /// The core renews the connection's lease. On a standalone server, its reactor does.
    pub needs_lease: bool,
    pub has_keeper_writes: bool,
    /// The leader logs the longer timeout of a resumed session.
    pub logs_timeouts: bool,
}

impl Service {
    pub(super) const READ_ONLY: Service =
        Service { needs_lease: false, has_keeper_writes: false, logs_timeouts: false };
}

/// An engine in which every session of the tree has its full timeout.
fn new_engine(rules: Rules, ids: SessionIds, tree: &Tree, settings: &super::Settings, now: Now) -> Engine {
    let mut sessions = SessionTable::new(settings.times.tick_ms);
    for (id, timeout_ms) in tree.sessions() {
        sessions.track_committed(*id, *timeout_ms, now.ms());
    }
    let mut engine = Engine::new(rules, sessions, tree);
    engine.session_ids = ids;
    engine.has_key_scheme = settings.has_key_scheme;
    engine.refuses_sequence_overflow = settings.refuses_sequence_overflow;
    engine
}

impl Clients {
    pub(super) fn new(rules: Rules, tree: &Tree, settings: &Settings, seed: u64, now: Now) -> Self {
        // As in Apache ZooKeeper, the session ids of a standalone server carry server id 1.
        let server = rules.member.map_or(1, |member| member.me);
        let ids = SessionIds::new(server, u128::from(seed) << 64 | u128::from(now.wall_ms.cast_unsigned()));

        Clients {
            engine: new_engine(rules, ids, tree, settings, now),
            pending: Default::default(),
            hold: None,
            leases: Default::default(),
            intake: Intake::new(settings, now),
            capacity: Default::default(),
            local_expiry: Default::default(),
            succession: Default::default(),
            moves: Default::default(),
            orderly_until_ms: None,
            generation: 0,
        }
    }

    /// How often all clients have been disconnected.
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Rebuilds the engine from the tree. Local sessions end, unless their clients are held.
    pub(super) fn reset_sessions(&mut self, cx: &mut Context<impl SharedTree>) {
        self.engine.count_into(&mut cx.metrics.readings);

        let (rules, ids) = (self.engine.rules().clone(), self.engine.session_ids.clone());
        let engine = cx.shared.read(|tree| new_engine(rules, ids, tree, cx.settings, cx.now));
        let old = std::mem::replace(&mut self.engine, engine);
        self.local_expiry = Default::default();

        let Engine { sessions, local_sessions, .. } = &mut self.engine;
        sessions.copy_client_records(&old.sessions, THIS_SERVER);
        if self.hold.is_some() {
            sessions.inherit(old.sessions, None, cx.now.ms());
            sessions.inherit(old.local_sessions, Some(local_sessions), cx.now.ms());
        }
    }

    /// Closes a connection, and refuses whatever it has still submitted.
    pub(super) fn drop_client(
        &mut self,
        session: SessionId,
        connection: ConnectionKey,
        reason: CloseReason,
        cx: &mut Context<impl SharedTree>,
    ) {
        self.engine.table_of(session).disown(session, connection);
        cx.disconnect(connection, reason);
    }

    /// A leader that serves also has requests that wait for admission, and so needs `Role::disconnect_clients`.
    pub(super) fn disconnect_all(&mut self, reason: CloseReason, cx: &mut Context<impl SharedTree>) {
        self.generation += 1;
        self.engine.sessions.disown_all();
        self.engine.local_sessions.disown_all();

        (0..cx.settings.reactors).for_each(|reactor| cx.deliver(reactor, Delivery::close_all(reason)));
        if self.hold.take().is_some() {
            cx.shared.pause_reactors(false);
        }
    }

    pub(super) fn leave_read_only(&mut self, read_only: ReadOnly, cx: &mut Context<impl SharedTree>) {
        if read_only == ReadOnly::On {
            self.disconnect_all(CloseReason::ReadOnly, cx);
            self.reset_sessions(cx);
        }
    }
}
