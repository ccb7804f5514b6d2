//! Leading: the quorum port, a pair of threads for each learner, and the files that bring one up to date. What is said,
//! and when, is decided by `zab::Leader`. A follower serves observers in the same way, on a port of their own.

use super::addresses::{anywhere, bind, look_up};
use super::allowance::Allowances;
use super::election::oracle_says;
use super::learner::FOLLOWERS_BEGIN;
use super::link::{Link, PacketReader};
use super::own_names::RETRY_PAUSE;
use super::strangers::Strangers;
use crate::consensus::zab::catch_up::{CatchUp, Next};
use crate::consensus::zab::{Packet, Plan, ServerId, kind};
use crate::server::log_limit::LogLimit;
use crate::server::quorum::Setup;
use crate::server::syncs::Syncing;
use crate::server::{ServerError, thread};
use crate::store::Epochs;
use crate::wire::jute::Reader;
use crate::wire::proto::Zxid;
use std::io::{self, BufWriter, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Pause between looks at the listener.
const LOOK: Duration = Duration::from_millis(20);
/// Pause between ticks until the leader serves: the ensemble is down while it waits for voters that have left.
const ESTABLISHING_LOOK: Duration = Duration::from_millis(50);
/// Connections to the quorum port at a time; each costs two threads that sleep.
const CONNECTIONS_MAX: usize = 2_000;

/// A term as leader, or the part of a follower's in which observers learn from it.
struct Term {
    setup: Arc<Setup>,
    over: AtomicBool,
    connections: AtomicUsize,
    strangers: Strangers,
    allowances: Allowances,
    /// Only observers come, and only to a follower that serves.
    of_follower: bool,
}

/// Leads until the term is over; returns why it is.
pub fn lead(setup: &Arc<Setup>, epochs: Epochs) -> Result<String, ServerError> {
    let listeners = listen(setup)?;
    let (active, pending) = setup.known.term();
    setup.pipeline.begin_leading(active, pending, epochs, setup.times());
    let mut port = Port::new(setup, false);
    port.accept_on(listeners)?;
    let (since, warnings) = (Instant::now(), LogLimit::<()>::default());
    let (mut begun, mut ends) = (false, None);
    let why = loop {
        let pause = if begun { setup.look } else { setup.look.min(ESTABLISHING_LOOK) };
        if let Some(why) = setup.pipeline.ended(pause) {
            break why;
        }
        // Its log may have much to write yet: the others need not wait for that.
        if setup.pipeline.is_closed()
            && ends.get_or_insert_with(Instant::now).elapsed() >= setup.tick
            && setup.pipeline.owes_nothing()
        {
            break "this server is shutting down".into();
        }
        if !begun && setup.pipeline.judges() {
            begun = true;
            let pipeline = setup.pipeline.clone();
            thread("orphans".into(), move || pipeline.end_orphans())?;
        }
        if let Some(oracle) = &setup.oracle {
            setup.pipeline.hear_oracle(oracle_says(oracle));
        }
        let missing = setup.pipeline.missing_voters();
        if begun && !missing.is_empty() && since.elapsed() >= setup.sync && warnings.allows(()) {
            tracing::warn!(
                ?missing,
                "some voters are not following this leader; the ensemble tolerates fewer failures"
            );
        }
        setup.pipeline.step_down_if_abandoned();
        setup.pipeline.tick(setup.pipeline.stall.heard_until(setup.pipeline.clock.now_ms()));
    };
    Ok(why)
}

/// `observerMasterPort`: as a follower, lets observers learn from this server until the port is dropped. Without it they
/// learn from others: a port that cannot be had is no reason to stop following.
pub fn serve_observers(setup: &Arc<Setup>) -> Option<Port> {
    let port = setup.observer_port?;
    let mut opened = Port::new(setup, true);
    if let Err(error) = open(setup, Some(port)).and_then(|listeners| opened.accept_on(listeners)) {
        tracing::error!(%error, "cannot listen on observerMasterPort; retrying, while observers connect to other members");
        // Not joined when the port is dropped: a name lookup must not delay the next election.
        let term = opened.term.clone();
        thread("observer-port".into(), move || term.open_later(port)).ok()?;
    }
    Some(opened)
}

/// Where learners connect. Dropped, it takes no more of them, and its port is free for the next term.
pub struct Port {
    term: Arc<Term>,
    threads: Vec<JoinHandle<()>>,
}

impl Port {
    fn new(setup: &Arc<Setup>, of_follower: bool) -> Port {
        let term = Term {
            setup: setup.clone(),
            over: AtomicBool::new(false),
            connections: AtomicUsize::new(0),
            strangers: Strangers::default(),
            allowances: Allowances::new(setup.request_max),
            of_follower,
        };
        Port { term: Arc::new(term), threads: Vec::new() }
    }

    fn accept_on(&mut self, listeners: Vec<TcpListener>) -> Result<(), ServerError> {
        for listener in listeners {
            self.threads.push(self.term.start_accepting(listener)?);
        }
        Ok(())
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        self.term.over.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// Listens where this server's own line says, on the quorum port or another, or there on all addresses. Of several, those that
/// cannot be had are missing.
fn open(setup: &Setup, port: Option<u16>) -> Result<Vec<TcpListener>, ServerError> {
    let own = setup.known.quorum_ports(setup.me).into_iter().map(|(host, own)| (host, port.unwrap_or(own)));
    // Each as one or several addresses of which one is enough.
    let mut places: Vec<Vec<SocketAddr>> = match setup.listen_on_all {
        true => own.map(|(_, port)| anywhere(port).to_vec()).collect(),
        false => own.flat_map(|(host, port)| look_up(&host, port)).map(|address| vec![address]).collect(),
    };
    places.sort_unstable();
    places.dedup();
    let Some(&address) = places.first().and_then(|place| place.first()) else {
        return Err(ServerError::Unsupported("cannot resolve the host name in this server's own server.N line".into()));
    };
    let mut refused = io::Error::other("no address");
    let mut listeners = Vec::new();
    for place in places {
        let listener = place.into_iter().find_map(|address| bind(address).map_err(|error| refused = error).ok());
        listeners.extend(listener);
    }
    for listener in &listeners {
        listener.set_nonblocking(true).map_err(|error| ServerError::Listen { address, error })?;
    }
    if listeners.is_empty() { Err(ServerError::Listen { address, error: refused }) } else { Ok(listeners) }
}

/// The port may be held by who had it before, and the own name not be known yet: there is time until the others give up.
fn listen(setup: &Setup) -> Result<Vec<TcpListener>, ServerError> {
    let (deadline, warnings) = (Instant::now() + setup.init, LogLimit::<()>::default());
    loop {
        match open(setup, None) {
            Err(error) if Instant::now() < deadline => {
                if warnings.allows(()) {
                    tracing::warn!(%error, "cannot listen on the quorum port; retrying until initLimit expires");
                }
                std::thread::sleep(Duration::from_millis(100));
            }
            opened => return opened,
        }
    }
}

/// The server at the other end of a connection, by its first packet.
#[derive(Clone, Copy)]
struct Identity {
    id: ServerId,
    role: &'static str,
}

impl Identity {
    fn of(packet: &Packet) -> Option<Identity> {
        let role = match packet.kind {
            kind::FOLLOWERINFO => "a follower",
            kind::OBSERVERINFO => "an observer",
            _ => return None,
        };
        Some(Identity { id: Reader::unlimited(packet.data.as_deref()?).long().ok()?, role })
    }
}

impl Term {
    fn start_accepting(self: &Arc<Self>, listener: TcpListener) -> Result<JoinHandle<()>, ServerError> {
        let (term, name) = (self.clone(), if self.of_follower { "observer-port" } else { "quorum-port" });
        thread(name.into(), move || term.accept(&listener))
    }

    /// Tries `observerMasterPort` again and again: this server's own name may resolve to a stale address.
    fn open_later(self: &Arc<Self>, port: u16) {
        while !self.over.load(Ordering::Relaxed) {
            let listeners = open(&self.setup, Some(port)).unwrap_or_default();
            if listeners.into_iter().filter_map(|listener| self.start_accepting(listener).ok()).count() > 0 {
                return tracing::info!(port, "listening on observerMasterPort");
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// The id of a peer that the configuration lists.
    fn listed(&self, identity: Option<Identity>) -> Option<ServerId> {
        identity.map(|identity| identity.id).filter(|id| self.setup.known.lists(*id))
    }

    fn log_end(&self, peer: SocketAddr, identity: Option<Identity>, error: &io::Error) {
        let closed_by_peer = error.kind() == io::ErrorKind::UnexpectedEof;
        match identity {
            Some(Identity { id, role }) if self.setup.lost_learners.allows(self.listed(identity)) => {
                let why = if closed_by_peer { "it closed the connection".into() } else { error.to_string() };
                tracing::warn!(member = id, %peer, why, "lost the connection to {role}");
            }
            // A port check connects and closes.
            None if !closed_by_peer && self.strangers.may_remark(Some(peer.ip())) => {
                tracing::warn!(%peer, %error, "closed a connection on the quorum port");
            }
            _ => tracing::debug!(%peer, %error, "a connection on the quorum port was closed"),
        }
    }

    fn accept(self: &Arc<Self>, listener: &TcpListener) {
        while !self.over.load(Ordering::Relaxed) {
            let (socket, peer) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(_) => {
                    std::thread::sleep(LOOK);
                    continue;
                }
            };
            if !self.strangers.may_keep(&socket) {
                continue;
            }
            if self.connections.fetch_add(1, Ordering::Relaxed) >= CONNECTIONS_MAX {
                self.connections.fetch_sub(1, Ordering::Relaxed);
                if self.strangers.may_remark(Some(peer.ip())) {
                    tracing::warn!(%peer, "closing a connection: too many followers and observers are connected");
                }
                continue;
            }
            let term = self.clone();
            let served = thread("learner".into(), move || {
                let mut identity = None;
                if let Err(error) = term.serve(socket, &mut identity) {
                    term.log_end(peer, identity, &error);
                }
                term.connections.fetch_sub(1, Ordering::Relaxed);
            });
            if let Err(error) = served {
                self.connections.fetch_sub(1, Ordering::Relaxed);
                tracing::error!(%error, "cannot start a thread for a follower or observer");
            }
        }
    }

    /// Serves one connection, and fills in `identity`. Returns `Ok` if it ended because this server's role did.
    fn serve(self: &Arc<Self>, socket: TcpStream, identity: &mut Option<Identity>) -> io::Result<()> {
        let pipeline = &self.setup.pipeline;
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
        let (peer, init, credentials) = (socket.peer_addr()?, self.setup.init, &self.setup.credentials);
        let deadline = Instant::now() + FOLLOWERS_BEGIN;
        while self.of_follower
            && !pipeline.role().serves()
            && !self.over.load(Ordering::Relaxed)
            && Instant::now() < deadline
        {
            std::thread::sleep(LOOK);
        }
        // Who waited for this server to serve was no stranger that takes its time.
        let mut place = Some(self.strangers.admit(Arc::new(socket.try_clone()?))?);
        let hosts = self.setup.known.hosts();
        let socket = credentials.accepted(socket, &hosts, init)?;
        credentials.judge(&socket, &hosts, init)?;
        // How long a learner may be silent is the machine's business: it closes the link.
        socket.set_write_timeout(Some(init))?;
        let id = self.setup.link_id();
        let mut packets = 0;
        let mut reader = PacketReader::of_learner(socket.try_clone()?, self.setup.packet_max);
        let (link, outgoing) = Link::new(id, peer, socket, self.setup.queued.clone());
        let setup = self.setup.clone();
        thread("to-learner".into(), move || {
            outgoing.run(|member, peer, socket| bring_up_to_date(&setup, id, member, peer, socket));
        })
        .map_err(io::Error::other)?;
        pipeline.opened(link.clone());
        let mut allowance = self.allowances.open();
        let ended = loop {
            match reader.next_packet_within(|bytes| allowance.hold(bytes, || self.listed(*identity))) {
                Ok(Some(packet)) => {
                    if packets == 0 {
                        *identity = Identity::of(&packet);
                    }
                    link.heard(&packet);
                    let more =
                        || reader.read_packet().inspect(|more| more.iter().for_each(|packet| link.heard(packet)));
                    match pipeline.receive_from(id, packet, more, &self.setup.log) {
                        Ok(count) => packets += count,
                        Err(error) => break error,
                    }
                    // Who it is, and that it accepts the epoch: from here on it is a member. Who has a line in the configuration
                    // is one at once, for it may have to wait until a quorum is there.
                    if place.is_some() && (packets >= 2 || pipeline.is_listed(id)) {
                        place = None;
                    }
                    if allowance.release() {
                        reader.shrink();
                    }
                }
                Ok(None) => {}
                Err(error) => break error,
            }
        };
        drop(place);
        pipeline.parted(id);
        let closed_here = link.is_closed();
        link.close();
        match link.close_reason() {
            Some(reason) => Err(io::Error::other(reason)),
            None if closed_here => Ok(()),
            None => Err(ended),
        }
    }
}

/// Brings a learner in step, as `zab::catch_up` says.
fn bring_up_to_date(setup: &Setup, link: u64, member: ServerId, peer: Zxid, socket: &TcpStream) -> io::Result<()> {
    let pipeline = &setup.pipeline;
    let mut out = BufWriter::with_capacity(64 << 10, socket);
    let put = |packet: Packet, out: &mut BufWriter<&TcpStream>| out.write_all(&packet.encode());
    // Its turn among those that get in step.
    let mut syncing = None;
    let mut learner = CatchUp::new(if setup.force_snapshot { Zxid(-1) } else { peer });
    loop {
        match pipeline.next_for(link, &mut learner).map_err(io::Error::other)? {
            Next::Turn { by_copy } => {
                drop(syncing.take());
                syncing = Some(pipeline.begin_sync(link, by_copy, setup.syncs_max[usize::from(by_copy)])?);
            }
            Next::Pause => std::thread::sleep(LOOK),
            Next::Send(packets) => packets.into_iter().try_for_each(|packet| put(packet, &mut out))?,
            Next::Files { head, from, to } => {
                let head = head.map(|head| head.encode());
                if !setup.storage.send_diff(member, head, (from, to), |packet| out.write_all(&packet))? {
                    learner.refused();
                }
            }
            Next::Copy(head) => {
                tracing::info!(member, %peer, upto = %head.zxid, "SNAP sync: sending a snapshot");
                put(head, &mut out)?;
                setup.snapshotter.stream(&mut out)?;
            }
            Next::Joined(plan, head) => {
                head.into_iter().try_for_each(|head| put(head, &mut out))?;
                match plan {
                    Plan::Trunc(to) => {
                        tracing::info!(member, %peer, %to, "TRUNC sync: the member must truncate its log")
                    }
                    Plan::Diff { from, to } => {
                        tracing::info!(member, %peer, %from, %to, "DIFF sync: sending the latest transactions")
                    }
                    Plan::Snap => {}
                }
                out.flush()?;
                syncing.iter().for_each(Syncing::is_done);
                pipeline.brought(link);
                return Ok(());
            }
        }
    }
}
