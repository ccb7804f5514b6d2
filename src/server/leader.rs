//! Leading: the quorum port, a pair of threads for each learner, and the files that bring one up to date. What is said,
//! and when, is decided by `zab::Leader`. A follower serves observers in the same way, on a port of their own.

use super::addresses::{anywhere, bind, look_up};
use super::election::oracle_says;
use super::learner::FOLLOWERS_BEGIN;
use super::link::{Link, PacketReader};
use super::quorum::Setup;
use super::strangers::Strangers;
use super::syncs::Syncing;
use super::{ServerError, thread};
use crate::proto::Zxid;
use crate::store::{self, Epochs, ReadOptions, RealDisk};
use crate::zab::catch_up::{CatchUp, Next};
use crate::zab::{Packet, Plan, ServerId};
use std::io::{self, BufWriter, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Pause between looks at the listener.
const LOOK: Duration = Duration::from_millis(20);
/// Connections to the quorum port at a time; each costs two threads that sleep.
const CONNECTIONS_MAX: usize = 2_000;

/// A term as leader, or the part of a follower's in which observers learn from it.
struct Term {
    setup: Arc<Setup>,
    over: AtomicBool,
    connections: AtomicUsize,
    strangers: Strangers,
    /// Only observers come, and only to a follower that serves.
    of_follower: bool,
}

/// Leads until the term is over; returns why it is.
pub fn lead(setup: &Arc<Setup>, epochs: Epochs) -> Result<String, ServerError> {
    let listeners = listen(setup)?;
    let (active, pending) = setup.known.term();
    setup.pipeline.begin_leading(active, pending, epochs, setup.times());
    let _port = Port::open(setup, "quorum-port", false, listeners)?;
    let (mut begun, mut ends) = (false, None);
    let why = loop {
        if let Some(why) = setup.pipeline.ended(setup.look) {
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
        setup.pipeline.tick(setup.pipeline.stall.heard_until(setup.pipeline.clock.now_ms()));
    };
    Ok(why)
}

/// `observerMasterPort`: as a follower, lets observers learn from this server until the port is dropped. Without it they
/// learn from others: a port that cannot be had is no reason to stop following.
pub fn serve_observers(setup: &Arc<Setup>) -> Option<Port> {
    let port = setup.observer_port?;
    match open(setup, Some(port)).and_then(|listeners| Port::open(setup, "observer-port", true, listeners)) {
        Ok(port) => Some(port),
        Err(error) => {
            tracing::error!(%error, "cannot listen on observerMasterPort; observers connect to other members");
            None
        }
    }
}

/// Where learners connect. Dropped, it takes no more of them, and its port is free for the next term.
pub struct Port {
    term: Arc<Term>,
    threads: Vec<JoinHandle<()>>,
}

impl Port {
    fn open(
        setup: &Arc<Setup>,
        name: &str,
        of_follower: bool,
        listeners: Vec<TcpListener>,
    ) -> Result<Port, ServerError> {
        let (over, connections, strangers) = (AtomicBool::new(false), AtomicUsize::new(0), Strangers::default());
        let term = Arc::new(Term { setup: setup.clone(), over, connections, strangers, of_follower });
        let mut port = Port { term: term.clone(), threads: Vec::new() };
        for listener in listeners {
            let term = term.clone();
            port.threads.push(thread(name.into(), move || term.accept(&listener))?);
        }
        Ok(port)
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
    let deadline = Instant::now() + setup.init;
    loop {
        match open(setup, None) {
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(100)),
            opened => return opened,
        }
    }
}

impl Term {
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
                let mut greeted = false;
                match term.serve(socket, &mut greeted) {
                    // One line for a member; of strangers in crowds not one each.
                    Err(error) if greeted || term.strangers.may_remark(Some(peer.ip())) => {
                        tracing::warn!(%peer, %error, "closed a connection on the quorum port");
                    }
                    _ => {}
                }
                term.connections.fetch_sub(1, Ordering::Relaxed);
            });
            if let Err(error) = served {
                self.connections.fetch_sub(1, Ordering::Relaxed);
                tracing::error!(%error, "cannot start a thread for a follower or observer");
            }
        }
    }

    /// A learner, from its first word to its last. `greeted` tells whether it said who it is and accepted the epoch.
    fn serve(self: &Arc<Self>, socket: TcpStream, greeted: &mut bool) -> io::Result<()> {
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
            outgoing.run(|member, peer, socket| {
                bring_up_to_date(&setup, id, member, peer, socket).inspect_err(
                    |error| tracing::warn!(member, %error, "synchronizing a member failed; it will reconnect"),
                )
            });
        })
        .map_err(io::Error::other)?;
        pipeline.opened(link.clone());
        let ended = loop {
            match reader.next_packet() {
                Ok(Some(packet)) => {
                    link.heard(&packet);
                    let more =
                        || reader.read_packet().inspect(|more| more.iter().for_each(|packet| link.heard(packet)));
                    match pipeline.receive_from(id, packet, more, &self.setup.log) {
                        Ok(count) => packets += count,
                        Err(error) => break error,
                    }
                    // Who it is, and that it accepts the epoch: from here on it is a member. Who has a line in the configuration
                    // is one at once, for it may have to wait until a quorum is there.
                    if !*greeted && (packets >= 2 || pipeline.is_listed(id)) {
                        place = None;
                        *greeted = true;
                    }
                }
                Ok(None) => {}
                Err(error) => break error,
            }
        };
        drop(place);
        pipeline.parted(id);
        link.close();
        match ended.kind() {
            io::ErrorKind::UnexpectedEof => Ok(()),
            _ => Err(ended),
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
            Next::Files { head: Some(_), from, to } if !in_files(setup, from, to) => learner.refused(),
            Next::Files { head, from, to } => {
                tracing::info!(member, %from, %to, "DIFF sync: sending transactions from the transaction log");
                head.into_iter().try_for_each(|head| put(head, &mut out))?;
                store::between(&RealDisk, &setup.dirs, options(setup), from, to, |zxid, record| {
                    Packet::history(zxid, record.to_vec()).into_iter().try_for_each(|packet| put(packet, &mut out))
                })?;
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

/// Whether the log files hold everything from `peer` to `until`, and little enough of it (`snapshotSizeFactor`).
fn in_files(setup: &Setup, peer: Zxid, until: Zxid) -> bool {
    let factor = setup.snapshot_size_factor;
    if factor < 0.0 {
        return false;
    }
    if factor > 0.0 {
        let size = |path: std::path::PathBuf| path.metadata().map_or(0, |file| file.len());
        let snapshot = setup.dirs.list_snapshots(&RealDisk).ok().and_then(|all| all.into_iter().next());
        let snapshot = snapshot.map_or(0, |snapshot| size(setup.dirs.snapshots.join(snapshot.name)));
        let Ok(logs) = setup.dirs.list_logs(&RealDisk) else { return false };
        // The first file does not count, as in the original.
        let first = logs.iter().rposition(|log| log.zxid <= peer).unwrap_or(0);
        let bytes: u64 = logs[first..].iter().skip(1).map(|log| size(setup.dirs.logs.join(&log.name))).sum();
        if bytes as f64 > factor * snapshot as f64 {
            return false;
        }
    }
    store::between(&RealDisk, &setup.dirs, options(setup), peer, until, |_, _| Ok(())).is_ok()
}

fn options(setup: &Setup) -> ReadOptions {
    ReadOptions { body_max: setup.packet_max, accept_damage: false }
}
