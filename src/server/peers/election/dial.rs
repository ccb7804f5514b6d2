//! Dialling another member: its names are looked up anew each time, its addresses tried side by side, and the first that
//! answers is greeted (`QuorumCnxManager.initiateConnection`).

use super::super::addresses::look_up;
use super::{Conversation, HostPort, Shared, bracketed, locked};
use crate::consensus::quorum::Greeting;
use crate::consensus::zab::ServerId;
use crate::server::thread;
use socket2::{SockRef, TcpKeepalive};
use std::collections::HashSet;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

/// Addresses of one member that are tried.
const ADDRESSES_MAX: usize = 8;
/// Names of a member that are looked up beyond those of the configuration.
const NAMES_MAX: usize = 4;
/// How much earlier an address is tried than the next one.
const HEAD_START: Duration = Duration::from_millis(250);
/// Members that start together refuse each other for a moment; that is not worth a warning.
const STARTUP_GRACE: Duration = Duration::from_secs(1);

impl Shared {
    /// Dials a peer unless there is a connection or somebody is at it. `extra`: where else it may be.
    pub(super) fn dial(self: &Arc<Self>, peer: ServerId, extra: Vec<HostPort>) {
        self.dial_if(peer, extra, false);
    }

    /// A smaller id has asked to be dialled, and said where it is.
    pub(super) fn dial_back(self: &Arc<Self>, peer: ServerId, says: Vec<HostPort>) {
        self.dial_if(peer, says, true);
    }

    fn dial_if(self: &Arc<Self>, peer: ServerId, extra: Vec<HostPort>, asked: bool) {
        let known = self.knows(peer);
        if self.ended() || !self.peers.begin_dial(peer, known, asked.then_some(&extra)) {
            return;
        }
        let shared = self.clone();
        let dialing = thread("election-dial".into(), move || {
            let (mut conversation, mut greeted) = (None, false);
            match shared.greet(peer, &extra) {
                Ok(Some(socket)) => conversation = shared.join(peer, socket),
                Ok(None) => greeted = true,
                Err(error) if error.kind() == io::ErrorKind::InvalidData && shared.may_warn(peer, &error) => {
                    tracing::warn!(peer, address = shared.address_of(peer), %error, "TLS or SASL handshake with a member failed on its election port");
                }
                Err(error) => shared.warn_unreachable(peer, &error),
            }
            if greeted && shared.peers.asked_in_vain(peer) {
                let me = shared.me;
                tracing::warn!(
                    peer,
                    address = shared.address_of(peer),
                    "a member's election port accepts connections, but the member does not connect back. It may be down \
                     behind a proxy, hang, require TLS or SASL (see its log), be unable to reach the election address \
                     in its server.{me} line, or find another server with myid {me} there"
                );
            }
            // Only now, or somebody else dials, and one of two good connections is dropped.
            let again = shared.peers.end_dial(peer, greeted);
            if conversation.is_some_and(Conversation::hear) {
                let why = "the connection was accepted and then closed: the member is down behind a proxy, or it rejects \
                           this server (see its log)";
                shared.warn_unreachable(peer, &io::Error::new(io::ErrorKind::UnexpectedEof, why));
            }
            if let Some(says) = again {
                shared.dial(peer, says);
            }
        });
        if dialing.is_err() {
            self.peers.end_dial(peer, false);
        }
    }

    /// The configured election addresses of a member.
    fn address_of(&self, peer: ServerId) -> String {
        Vec::from_iter(locked(&self.book).of(peer).iter().map(bracketed)).join("|")
    }

    /// Anyone can claim an unlisted id, so those share one limit.
    fn may_warn(&self, peer: ServerId, error: &io::Error) -> bool {
        self.unreachable.allows((self.knows(peer).then_some(peer), error.kind()))
    }

    fn warn_unreachable(&self, peer: ServerId, error: &io::Error) {
        let (address, text) = (self.address_of(peer), "cannot connect to a member's election port");
        let may_be_starting =
            error.kind() == io::ErrorKind::ConnectionRefused && self.started.elapsed() < STARTUP_GRACE;
        if !may_be_starting && self.may_warn(peer, error) {
            tracing::warn!(peer, address, %error, "{text}");
        } else {
            tracing::debug!(peer, address, %error, "{text}");
        }
    }

    /// Has a ticket for every other member ready, until the elections end.
    pub(super) fn keep_tickets(&self) {
        while !self.ended() {
            let mut book = locked(&self.book).0.clone();
            book.remove(&self.me);
            book.values().filter_map(|names| names.last()).for_each(|(host, _)| self.credentials.renew(host));
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    /// Dials; `None` when the other side will dial back. Where else it says it is, is tried when it is not where the configuration
    /// says: whoever says so may be nobody's member, and look-ups take time.
    fn greet(&self, peer: ServerId, extra: &[HostPort]) -> io::Result<Option<TcpStream>> {
        let configured = locked(&self.book).of(peer);
        let names = if configured.is_empty() { extra } else { &configured };
        let names: Vec<String> = names.iter().map(|(host, _)| host.clone()).collect();
        // Of several addresses the last one names a member, as in the original.
        let host = names.last().map_or("", String::as_str);
        self.credentials.get_ready(host)?;
        let elsewhere: Vec<&HostPort> =
            extra.iter().filter(|name| !configured.contains(name)).take(NAMES_MAX).collect();
        let connect = |names: &mut dyn Iterator<Item = &HostPort>| {
            let mut found: Vec<SocketAddr> = names.flat_map(|(host, port)| look_up(host, *port)).collect();
            let mut seen = HashSet::new();
            found.retain(|address| seen.insert(*address));
            found.truncate(ADDRESSES_MAX);
            connect_to_any(found, self.options.connect)
        };
        let socket = connect(&mut configured.iter()).or_else(|error| match elsewhere.is_empty() {
            true => Err(error),
            false => connect(&mut elsewhere.into_iter()),
        })?;
        self.prepare(&socket, Some(peer))?;
        let mut socket = self.credentials.dialled(socket, &names, self.options.handshake)?;
        let mut addresses = locked(&self.own_addresses).clone();
        if !self.options.tell_all_addresses {
            addresses.truncate(1);
        }
        // In one piece, or the original does not read it.
        socket.write_all(&Greeting { server: self.me, addresses }.encode())?;
        self.credentials.prove(&socket, host, self.options.handshake)?;
        Ok((peer < self.me).then_some(socket))
    }

    /// Sets what every connection of the election needs; for a peer that is known, also how long it may leave bytes
    /// unacknowledged. Then it is dialled again, maybe by another way.
    pub(super) fn prepare(&self, socket: &TcpStream, peer: Option<ServerId>) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let Some(peer) = peer else { return Ok(()) };
        socket.set_read_timeout(None)?;
        let raw = SockRef::from(socket);
        raw.set_keepalive(self.options.keep_alive)?;
        let has_others = locked(&self.book).of(peer).len() > 1;
        let patience = self.options.detour.filter(|_| has_others).unwrap_or(self.options.handshake);
        #[cfg(target_os = "linux")]
        raw.set_tcp_user_timeout(Some(patience))?;
        if self.options.keep_alive {
            raw.set_tcp_keepalive(&TcpKeepalive::new().with_time(patience.max(Duration::from_secs(1))))?;
        }
        Ok(())
    }
}

/// The first address that takes the connection.
fn connect_to_any(found: Vec<SocketAddr>, timeout: Duration) -> io::Result<TcpStream> {
    if let [only] = found[..] {
        return TcpStream::connect_timeout(&only, timeout);
    }
    let mut error = io::Error::new(io::ErrorKind::NotFound, "its host name cannot be resolved");
    let (to, outcomes) = channel();
    let mut tried = 0;
    let mut waiting = found.into_iter();
    loop {
        match waiting.next() {
            Some(address) => {
                let to = to.clone();
                let dialing = thread("election-dial".into(), move || {
                    // Nobody waits any more: another was faster.
                    let _ = to.send(TcpStream::connect_timeout(&address, timeout));
                });
                tried += usize::from(dialing.is_ok());
            }
            None if tried == 0 => return Err(error),
            None => {}
        }
        let pause = if waiting.len() > 0 { HEAD_START } else { timeout + HEAD_START };
        match outcomes.recv_timeout(pause) {
            Ok(Ok(socket)) => return Ok(socket),
            Ok(Err(refused)) => {
                tried -= 1;
                error = refused;
            }
            Err(_) if waiting.len() == 0 => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn of_several_addresses_one_that_answers_is_enough() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let there = listener.local_addr().unwrap();
        // A listener whose accept queue is full never answers.
        let full = TcpListener::bind("127.0.0.1:0").unwrap();
        socket2::SockRef::from(&full).listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = TcpStream::connect(silent).unwrap();
        for found in [vec![silent, free, there], vec![there, silent], vec![free, there], vec![there]] {
            let socket = connect_to_any(found, Duration::from_secs(5)).unwrap();
            assert_eq!(socket.peer_addr().unwrap(), there);
        }
        assert!(connect_to_any(vec![free, free], Duration::from_secs(5)).is_err());
        assert!(connect_to_any(Vec::new(), Duration::from_secs(5)).is_err());
    }
}
