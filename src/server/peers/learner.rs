//! Learning from a leader, Java's or our own: the connection, and what is done to the files. What is said, and when, is
//! decided by `zab::Learner`. Runs on the member's thread; the sending half has a thread of its own.

use super::leader;
use super::link::{Link, PacketReader};
use crate::consensus::zab::{LEADER, ServerId, Violation, kind};
use crate::server::member::Work;
use crate::server::quorum::{Setup, linger};
use crate::server::{ServerError, thread};
use crate::storage::{Loaded, Receive};
use crate::store::{self, Epochs, StoreError};
use crate::telemetry::metrics;
use crate::wire::proto::Zxid;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

/// How often the leader is dialled. The first pause is short: both have just been told of the election, and a leader may open
/// its port a moment later.
const TRIES: u32 = 20;
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// How long a silent address keeps the leader's other ones from being dialled again: they may have refused, a moment too early.
const DETOUR: Duration = Duration::from_secs(1);
/// How long a follower may take to serve observers once it has a leader; after that they learn from the leader.
pub const FOLLOWERS_BEGIN: Duration = Duration::from_secs(2);
/// How long a leader is dialled again after connections that were accepted and then closed before its first packet. A proxy
/// in front of a port that is not open yet does that, where a direct connection would be refused.
const CLOSED_REDIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Least time to connect.
const MOMENT: Duration = Duration::from_millis(1);
/// Longest packet of a leader: one of the original may propose transactions that it could not read itself.
const FROM_LEADER_MAX: usize = 64 << 20;
/// Bytes that may wait for this server's log while it gets in step; above, the leader is read no further.
const BACKLOG_MAX: usize = 64 << 20;

/// Why a term as learner is over.
pub enum Ended {
    /// The leader is gone, or said what cannot be: a new election.
    Connection(String),
    /// The files of this server: it cannot go on.
    Files(ServerError),
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Ended::Connection("it closed the connection".into()),
            _ => Ended::Connection(error.to_string()),
        }
    }
}

impl From<Violation> for Ended {
    fn from(violation: Violation) -> Self {
        Ended::Connection(violation.0)
    }
}

impl From<ServerError> for Ended {
    fn from(error: ServerError) -> Self {
        Ended::Files(error)
    }
}

impl From<store::StoreError> for Ended {
    fn from(error: store::StoreError) -> Self {
        Ended::Files(error.into())
    }
}

/// Learns until it ends.
pub fn follow(setup: &Arc<Setup>, leader: ServerId, epochs: Epochs) -> Ended {
    let (began, mut pause) = (Instant::now(), setup.redial.min(FIRST_PAUSE));
    let mut closed_early = false;
    loop {
        let Err(ended) = term(setup, leader, epochs, &mut closed_early);
        if !closed_early || began.elapsed() >= CLOSED_REDIAL_TIMEOUT || setup.pipeline.is_closed() {
            return ended;
        }
        std::thread::sleep(std::mem::replace(&mut pause, setup.redial.max(FIRST_PAUSE)));
    }
}

fn is_closed_by_peer(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe | NotConnected)
}

/// What never is: a term ends with a reason.
enum Never {}

fn violation<T>(why: impl Into<String>) -> Result<T, Ended> {
    Err(Ended::Connection(why.into()))
}

/// `was_open`: the port accepted a connection a moment ago. If it refuses one now, the leader has stepped down.
fn connect(setup: &Setup, leader: ServerId, was_open: bool) -> Result<TcpStream, Ended> {
    let began = Instant::now();
    let once = |patience| dial(setup.resolve(leader), patience, setup.redial);
    let socket = if was_open { once(setup.connect) } else { persist(setup.connect, setup.redial, once) };
    socket.or_else(|error| {
        setup.unreached.store(began.elapsed() >= setup.connect / 2, Ordering::Relaxed);
        let ports = setup.known.quorum_ports(leader).into_iter().map(|(host, port)| format!("{host}:{port}"));
        violation(format!("cannot connect to the leader's quorum port {}: {error}", Vec::from_iter(ports).join("|")))
    })
}

/// Dials again and again, but no longer than `patience` (`Learner.LeaderConnector`).
fn persist<T>(patience: Duration, pause: Duration, dial: impl Fn(Duration) -> io::Result<T>) -> io::Result<T> {
    let deadline = Instant::now() + patience;
    let left = || deadline.saturating_duration_since(Instant::now());
    let mut tried = 1;
    loop {
        let pause = if tried == 1 { pause.min(FIRST_PAUSE) } else { pause };
        match dial(left().max(MOMENT)) {
            Err(_) if tried < TRIES && left() > pause => std::thread::sleep(pause),
            answer => return answer,
        }
        tried += 1;
    }
}

/// As observer: to a follower that serves observers, if they are to do that (`Observer.findLearnerMaster`). The original does
/// not go to the leader when no follower can be reached.
fn connect_observer(setup: &Setup, leader: ServerId) -> Result<(TcpStream, ServerId), Ended> {
    let ports = if setup.skips_followers.swap(false, Ordering::Relaxed) { Vec::new() } else { setup.observer_ports() };
    let patience = setup.connect / u32::try_from(ports.len().max(1)).unwrap_or(u32::MAX);
    // Right after an election this observer may be quicker than those who are to serve it.
    let deadline = Instant::now() + FOLLOWERS_BEGIN;
    while !ports.is_empty() {
        for (follower, port) in &ports {
            if let Ok(socket) = TcpStream::connect_timeout(port, patience) {
                tracing::info!(master = %port, "connected to a follower's observerMasterPort");
                return Ok((socket, *follower));
            }
        }
        if Instant::now() >= deadline {
            break;
        }
        std::thread::sleep(setup.redial);
    }
    linger(setup.observer_reconnect);
    Ok((connect(setup, leader, false)?, leader))
}

/// Connects to the first of these addresses that answers; a path that is dead must not keep the others waiting
/// (`Learner.connectToLeader`).
fn dial(addresses: Vec<SocketAddr>, patience: Duration, pause: Duration) -> io::Result<TcpStream> {
    if let [address] = addresses[..] {
        // It may be where the member was before: its name is looked up again then.
        return TcpStream::connect_timeout(&address, patience.min((patience / TRIES).max(DETOUR)));
    }
    let patience = patience.min(DETOUR);
    let (to, from) = mpsc::channel();
    for address in addresses {
        let to = to.clone();
        thread("dial-leader".into(), move || {
            // Nobody takes it when another was quicker: it is closed.
            let _ = to.send(persist(patience, pause, |left| TcpStream::connect_timeout(&address, left)));
        })
        .map_err(io::Error::other)?;
    }
    drop(to);
    let mut error = io::Error::other("its host name cannot be resolved");
    for answer in from {
        match answer {
            Ok(socket) => return Ok(socket),
            Err(refused) => error = refused,
        }
    }
    Err(error)
}

/// One connection to the leader. `closed_early` tells whether the other end closed a connection before its first
/// packet: on entry the previous one, on return this one.
fn term(setup: &Arc<Setup>, leader: ServerId, epochs: Epochs, closed_early: &mut bool) -> Result<Never, Ended> {
    let was_open = std::mem::take(closed_early);
    let mut handshake_failed = |error: io::Error| {
        *closed_early = is_closed_by_peer(&error);
        Ended::Connection(match *closed_early {
            true => {
                "the connection to its quorum port was accepted and then closed: the leader is not listening behind \
                     a proxy, or it rejects this server (see its log)"
                    .into()
            }
            false => format!("the handshake on its quorum port failed: {error}"),
        })
    };
    let observes = setup.known.observes();
    let (socket, master) =
        if observes { connect_observer(setup, leader)? } else { (connect(setup, leader, was_open)?, leader) };
    setup.pipeline.set_learner_master(master);
    let _ = socket.set_nodelay(true);
    let peer = socket.peer_addr().map_err(&mut handshake_failed)?;
    // An observer may have dialled any of them.
    let members = setup.known.active().members.into_keys().filter(|member| observes || *member == leader);
    let names: Vec<String> =
        members.flat_map(|member| setup.known.quorum_ports(member)).map(|(host, _)| host).collect();
    let socket = setup.credentials.dialled(socket, &names, setup.init).map_err(&mut handshake_failed)?;
    let host = setup.known.quorum_ports(master).pop().map(|(host, _)| host).unwrap_or_default();
    setup.credentials.prove(&socket, &host, setup.init).map_err(&mut handshake_failed)?;
    // Between packets the machine is asked whether the leader is still heard.
    socket.set_read_timeout(Some(setup.look))?;
    socket.set_write_timeout(Some(setup.init))?;
    let mut reader = PacketReader::new(socket.try_clone()?, setup.packet_max.max(FROM_LEADER_MAX));
    let (link, outgoing) = Link::new(LEADER, peer, socket, setup.queued.clone());
    thread("to-leader".into(), move || {
        outgoing.run(|_, _, _| Err(io::Error::other("the connection to the leader cannot synchronize a member")))
    })?;
    let version = setup.known.version();
    let wants_copy = setup.wants_copy.load(Ordering::Relaxed);
    setup.pipeline.begin_learning(leader, link.clone(), observes, version, wants_copy, epochs, setup.times());
    let observers = if observes { None } else { leader::serve_observers(setup) };
    let ended = converse(setup, &mut reader, &link, epochs, handshake_failed);
    // A follower whose leader waits for this very server serves nobody.
    setup.skips_followers.store(observes && !setup.pipeline.role().serves(), Ordering::Relaxed);
    drop(observers);
    let closing = Instant::now();
    link.close();
    setup.pipeline.count_time(metrics::SOCKET_CLOSING_TIME, closing.elapsed());
    ended
}

/// The leader's epoch is older than that of this server's data. That may be a leader who does not know yet that his term is over; but when
/// it stays so, a quorum has agreed on other data than this, and would lose it if this server took part in its next election.
fn outrun(setup: &Setup, epoch: i64, current: i64) -> Ended {
    let mut outrunning = setup.outrunning.lock().unwrap_or_else(PoisonError::into_inner);
    if outrunning.get_or_insert_with(Instant::now).elapsed() < setup.sync {
        std::thread::sleep(setup.look);
        return Ended::Connection(format!(
            "the leader's epoch {epoch} is older than this server's current epoch {current}"
        ));
    }
    Ended::Files(ServerError::Unsupported(format!(
        "the data in {dirs} has epoch {current}, but the ensemble is in epoch {epoch}: either it is another \
         ensemble's data, or the other members have lost theirs. If their data is right, move {dirs} away \
         (keep myid) and restart this server; the leader then sends it a snapshot",
        dirs = setup.storage.dirs()
    )))
}

fn converse(
    setup: &Setup,
    reader: &mut PacketReader,
    link: &Link,
    epochs: Epochs,
    mut handshake_failed: impl FnMut(io::Error) -> Ended,
) -> Result<Never, Ended> {
    let pipeline = &setup.pipeline;
    let (mut ticked, mut heard) = (Instant::now(), false);
    loop {
        let packet = reader.next_packet().map_err(|error| match heard {
            false => handshake_failed(error),
            true => link.close_reason().map_or_else(|| error.into(), Ended::Connection),
        })?;
        let Some(packet) = packet else {
            pipeline.tick(pipeline.clock.now_ms());
            ticked = Instant::now();
            match pipeline.ended(Duration::ZERO) {
                Some(why) => return violation(why),
                None => continue,
            }
        };
        heard = true;
        if packet.kind == kind::LEADERINFO {
            setup.wants_copy.store(false, Ordering::Relaxed);
            match packet.zxid.0 >> 32 {
                epoch if epoch < epochs.current => return Err(outrun(setup, epoch, epochs.current)),
                // Who has promised more to another leader may not follow, and would be back at once.
                epoch if epoch < epochs.accepted => std::thread::sleep(setup.look),
                _ => *setup.outrunning.lock().unwrap_or_else(PoisonError::into_inner) = None,
            }
        }
        let more = || reader.read_packet().map_err(Ended::from);
        let received = pipeline.receive(packet, more, &setup.log)?;
        match received.work {
            None => {}
            Some(Work::Truncate(zxid)) => truncate(setup, zxid)?,
            Some(Work::Install(zxid)) => install(setup, reader, zxid)?,
        }
        if let Some(why) = received.ended {
            return violation(why);
        }
        // Also while the leader talks all the time: observers are waiting for pings.
        if ticked.elapsed() >= setup.look {
            pipeline.tick(pipeline.stall.heard_until(pipeline.clock.now_ms()));
            ticked = Instant::now();
        }
        if received.backlog > BACKLOG_MAX {
            pipeline.stall.begins(pipeline.clock.now_ms());
            while pipeline.log_backlog() > BACKLOG_MAX {
                std::thread::sleep(Duration::from_millis(1));
            }
            pipeline.stall.ends(pipeline.clock.now_ms());
        }
    }
}

/// TRUNC sync. If the files cannot be truncated, nothing has changed, and the leader is asked for a snapshot.
fn truncate(setup: &Setup, zxid: Zxid) -> Result<(), Ended> {
    let _lock = setup.snapshotter.lock_for_sync();
    match setup.storage.truncate(zxid, |empty| setup.pipeline.gate.swap(empty)) {
        Ok(loaded) => use_loaded(setup, loaded),
        Err(error @ StoreError::CannotTruncate { .. }) => {
            setup.wants_copy.store(true, Ordering::Relaxed);
            // An election would take it to others who hope to lead, each with an epoch that it has to tell the truth in.
            setup.pipeline.learn_again();
            return violation(format!("{error}; requesting a SNAP sync instead"));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// SNAP sync.
fn install(setup: &Setup, reader: &mut PacketReader, zxid: Zxid) -> Result<(), Ended> {
    reader.socket().set_read_timeout(Some(setup.init))?;
    let _lock = setup.snapshotter.lock_for_sync();
    match setup.storage.receive_snapshot(zxid, &mut *reader, |empty| setup.pipeline.gate.swap(empty))? {
        Receive::Done { mut tree, unread } => {
            reader.put_back(&unread);
            if !setup.known.reconfigures() {
                setup.known.put_into(&mut tree, setup.pipeline.clock.wall_ms());
            }
            setup.known.copied(&tree)?;
            setup.snapshotter.record(&setup.storage.install_snapshot(zxid, &*tree)?);
            setup.pipeline.replace_tree(*tree, true);
            Ok(reader.socket().set_read_timeout(Some(setup.look))?)
        }
        Receive::Interrupted { reloaded, why } => {
            use_loaded(setup, *reloaded);
            violation(why.to_string())
        }
    }
}

fn use_loaded(setup: &Setup, Loaded { mut tree, is_partial, .. }: Loaded) {
    setup.known.put_into(&mut tree, setup.pipeline.clock.wall_ms());
    setup.pipeline.replace_tree(tree, is_partial);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_leader_is_dialled_again_until_tries_or_time_are_over() {
        let long = Duration::from_secs(3600);
        for (patience, pause, expected) in
            [(long, Duration::ZERO, TRIES), (Duration::ZERO, Duration::ZERO, 1), (long / 2, long, 2)]
        {
            let dialled = Cell::new(0);
            let refused = persist(patience, pause, |_| {
                dialled.set(dialled.get() + 1);
                Err::<(), _>(io::ErrorKind::ConnectionRefused.into())
            });
            assert!(refused.is_err());
            assert_eq!(dialled.get(), expected, "{patience:?} {pause:?}");
        }
    }
}
