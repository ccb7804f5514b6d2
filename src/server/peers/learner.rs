//! The dialling side of a quorum connection: one attempt to reach a leader or an observer master, the handshake, and
//! the thread that reads from it. Must not depend on the state of the protocol: the core decides when to try again.

use super::link::Link;
use super::loan::Lender;
use super::packet_reader::{PacketReader, ends_batch};
use super::{Peers, millis};
use crate::consensus::zab::{LinkId, ServerId};
use crate::member::{Disconnect, Port};
use crate::os::resolver;
use crate::os::resolver::look_up_quickly;
use crate::server::net::addresses::connect_to_any;
use crate::server::threads::sleep;
use crate::server::{ServerError, thread};
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// The first pause before an address is tried again. It doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// The longest packet of a leader: a Java server may propose transactions that it could not read itself.
const FROM_LEADER_MAX: usize = 64 << 20;

/// Connects on a new thread, which then reads the link. Every outcome, including a failure, is reported to the
/// [`Host`](super::Host).
pub(in crate::server) fn dial(
    peers: &Arc<Peers>,
    link: LinkId,
    (to, port): (ServerId, Port),
    timeout_ms: i64,
) -> Result<(), ServerError> {
    let peers = peers.clone();
    let run = move || {
        let reason = match connect(&peers, to, port, millis(timeout_ms)).inspect(resolver::connected) {
            Ok(socket) => authenticate(&peers, link, to, socket).map_or_else(disconnect, |link| read(&peers, &link)),
            Err(error) => Disconnect::Unreachable(error.to_string()),
        };
        peers.host.closed(link, reason);
    };
    thread("from-leader".into(), run).map(drop)
}

fn connect(peers: &Peers, to: ServerId, port: Port, timeout: Duration) -> io::Result<TcpStream> {
    let number = |quorum| if port == Port::Quorum { quorum } else { peers.observer_master_port() };
    let names = peers.address_book.quorum_ports(to);
    let addresses = Vec::from_iter(names.iter().flat_map(|(host, port)| look_up_quickly(host, number(*port))));
    match (port, addresses.len()) {
        (Port::Quorum, 2..) => race(addresses, Instant::now() + timeout),
        _ => connect_to_any(addresses, timeout),
    }
}

/// Tries all addresses side by side (`Learner.connectToLeader`). One that refuses is tried again, because a new leader
/// may open its port a moment later, and a silent address must not delay that.
fn race(addresses: Vec<SocketAddr>, deadline: Instant) -> io::Result<TcpStream> {
    let left = move || deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
    let (sender, outcomes) = mpsc::channel();
    for address in addresses {
        let (sender, mut pause) = (sender.clone(), FIRST_PAUSE);
        let attempts = move || {
            loop {
                let outcome = TcpStream::connect_timeout(&address, left());
                let is_last = outcome.is_ok() || left() <= pause;
                // The receiver is gone when another address has won.
                if sender.send(outcome).is_err() || is_last || !sleep(pause) {
                    return;
                }
                pause = (pause * 2).min(FIRST_PAUSE * 10);
            }
        };
        thread("dial-leader".into(), attempts).map_err(io::Error::other)?;
    }
    drop(sender);
    let mut failure = io::ErrorKind::TimedOut.into();
    outcomes.iter().find_map(|outcome| outcome.map_err(|error| failure = error).ok()).ok_or(failure)
}

fn authenticate(peers: &Arc<Peers>, link: LinkId, to: ServerId, socket: TcpStream) -> io::Result<Link> {
    let (peer, timeout) = (socket.peer_addr()?, peers.init_timeout());
    socket.set_nodelay(true)?;
    let names = Vec::from_iter(peers.address_book.quorum_ports(to).into_iter().map(|(host, _)| host));
    let socket = peers.credentials.dialled(socket, &names, timeout)?;
    peers.credentials.authenticate_to_peer(&socket, names.last().map_or("", String::as_str), timeout)?;
    // This timeout can fail only a snapshot transfer. Between packets, the core's timers detect a silent leader.
    socket.set_read_timeout(Some(timeout))?;
    let reader = PacketReader::new(socket.try_clone()?, peers.packet_max.max(FROM_LEADER_MAX));
    Link::start(peers, link, peer, socket, reader)
}

fn read(peers: &Peers, link: &Link) -> Disconnect {
    let is_arriving = |_| {
        peers.host.received(link.id, Vec::new(), false);
        Ok(())
    };
    let mut lender = Lender::new();
    let error = loop {
        let packets = match link.read(is_arriving) {
            Ok(packets) => packets,
            Err(error) => break error,
        };
        // The wait during a TRUNC or SNAP sync is not a stall: the core expects no packets from the leader then.
        let (count, is_stall) = (packets.len(), !packets.last().is_some_and(ends_batch));
        peers.host.received(link.id, packets, is_stall);
        if let Err(error) = lender.lend_if_busy(peers, link, count, true) {
            break error;
        }
    };
    let closing = Instant::now();
    link.close(None);
    peers.host.record_closing(closing.elapsed());
    // A proxy that closes the connection at once can also make the first send fail.
    let has_received = link.traffic().0.received > 0;
    link.close_reason().filter(|_| has_received).map_or_else(|| disconnect(error), Disconnect::Failed)
}

fn disconnect(error: io::Error) -> Disconnect {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, UnexpectedEof};
    match error.kind() {
        UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe | NotConnected => Disconnect::ClosedByPeer,
        _ => Disconnect::Failed(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::net::addresses::socket_at;

    #[test]
    fn an_address_that_refuses_at_first_wins_against_one_that_always_does() {
        let [never, late] = [(); 2].map(|()| socket_at(([127, 0, 0, 1], 0).into()).unwrap());
        let addresses = [&never, &late].map(|socket| socket.local_addr().unwrap().as_socket().unwrap());
        assert_eq!(race(addresses.into(), Instant::now()).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        let racing = std::thread::spawn(move || race(addresses.into(), Instant::now() + Duration::from_secs(60)));
        std::thread::sleep(FIRST_PAUSE * 3);
        late.listen(1).unwrap();
        assert_eq!(racing.join().unwrap().unwrap().peer_addr().unwrap(), addresses[1]);
    }
}
