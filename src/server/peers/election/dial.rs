//! Dials the election port of a peer: resolves its names, connects, and sends the greeting, which is ZooKeeper's
//! `InitialMessage` (`QuorumCnxManager.initiateConnection`). Must not depend on the election algorithm.

use super::table::Dial;
use super::{HostPort, Shared, bracketed, millis};
use crate::consensus::election::Greeting;
use crate::consensus::zab::ServerId;
use crate::os::dial::connect_to_any;
use crate::os::platform;
use crate::os::resolver;
use crate::os::resolver::look_up;
use crate::server::threads::{sleep, thread};
use socket2::{SockRef, TcpKeepalive};
use std::collections::HashSet;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Addresses of one member that are tried.
const ADDRESSES_MAX: usize = 8;
/// Names of a member that are looked up beyond those of the configuration.
const NAMES_MAX: usize = 4;
/// How long only the configured addresses of a member are dialled, if its greeting names others.
const CONFIGURED_HEAD_START: Duration = Duration::from_millis(500);
/// Members that start together refuse each other for a moment; that is not worth a warning.
const STARTUP_GRACE: Duration = Duration::from_secs(1);

fn resolve<'a>(names: impl Iterator<Item = &'a HostPort>) -> Vec<SocketAddr> {
    let mut seen = HashSet::new();
    let found = names.flat_map(|(host, port)| look_up(host, *port));
    found.filter(|address| seen.insert(*address)).take(ADDRESSES_MAX).collect()
}

impl Shared {
    /// Dials a peer unless it is connected or being dialled. `dial_back` is set if a peer with a smaller id has
    /// connected in order to be dialled back, and holds the addresses from its greeting.
    pub(super) fn dial(self: &Arc<Self>, peer: ServerId, dial_back: Option<Vec<HostPort>>) {
        // An Apache ZooKeeper peer accepts a clone in place of the real member, which then takes its connection back.
        if self.may_be_clone.load(Ordering::Relaxed) && self.table.has_answered(peer) {
            return;
        }
        if self.is_closed() {
            return;
        }
        let Some(dial) = self.table.begin_dial(peer, self.lists(peer), dial_back.as_deref()) else { return };

        let shared = self.clone();
        let dialing = thread("election-dial".into(), move || {
            let (mut connection, mut greeted) = (None, false);
            match shared.greet(peer, dial, &dial_back.unwrap_or_default()) {
                Ok(Some((socket, from))) => connection = shared.attach(peer, socket).zip(Some(from)),
                Ok(None) => greeted = true,
                Err(_) if !shared.table.is_latest_dial(peer, dial) => {}
                Err(error) if error.kind() == io::ErrorKind::InvalidData && shared.may_warn(peer, &error) => {
                    tracing::warn!(peer, address = shared.address_of(peer), %error, "TLS or SASL handshake with a member failed on its election port");
                }
                Err(error) => {
                    shared.warn_unreachable(peer, &error);
                    shared.peers.host.unreachable(peer);
                }
            }
            if greeted && shared.table.count_unanswered_greeting(peer) {
                let me = shared.peers.me;
                tracing::warn!(
                    peer,
                    address = shared.address_of(peer),
                    "a member's election port accepts connections, but the member does not connect back. It may be down \
                     behind a proxy, hang, require TLS or SASL (see its log), be unable to reach the election address \
                     in its server.{me} line, or find another server with myid {me} there"
                );
            }
            // End the dial only after the connection is attached, or a second dial could replace a working connection.
            let again = shared.table.end_dial(peer, dial, greeted);
            if connection.is_some_and(|(socket, from)| shared.read(peer, from, &socket)) {
                let why = "the connection was accepted and then closed: the member is down behind a proxy, or it rejects \
                           this server (see its log)";
                shared.warn_unreachable(peer, &io::Error::new(io::ErrorKind::UnexpectedEof, why));
            }
            if again.is_some() {
                shared.dial(peer, again);
            }
        });
        if dialing.is_err() {
            self.table.end_dial(peer, dial, false);
        }
    }

    /// The configured election addresses of a member.
    fn address_of(&self, peer: ServerId) -> String {
        Vec::from_iter(self.peers.address_book.election_ports(peer).iter().map(bracketed)).join("|")
    }

    /// Rate-limits warnings for each peer. Any host can claim an unlisted id, so those ids share one limit.
    fn may_warn(&self, peer: ServerId, error: &io::Error) -> bool {
        self.unreachable.allows((self.lists(peer).then_some(peer), error.kind()))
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

    /// Keeps a Kerberos ticket for every other member ready.
    pub(super) fn renew_tickets(&self) {
        let address_book = &self.peers.address_book;
        while !self.is_closed() {
            let others = address_book.ids().into_iter().filter(|id| *id != self.peers.me);
            others
                .filter_map(|id| address_book.election_ports(id).pop())
                .for_each(|(host, _)| self.peers.credentials.renew(&host));
            if !sleep(Duration::from_secs(1)) {
                return;
            }
        }
    }

    /// Connects and sends the greeting. Returns `None` if the peer has the larger id, and will dial back. `extra` has the
    /// addresses from the peer's own greeting.
    fn greet(&self, peer: ServerId, dial: Dial, extra: &[HostPort]) -> io::Result<Option<(TcpStream, IpAddr)>> {
        let configured = self.peers.address_book.election_ports(peer);
        let names = if configured.is_empty() { extra } else { &configured };
        let names: Vec<String> = names.iter().map(|(host, _)| host.clone()).collect();
        // As in Apache ZooKeeper, the last of several addresses supplies the host of the member's Kerberos principal.
        let host = names.last().map_or("", String::as_str);
        self.peers.credentials.fetch_ticket(host)?;

        let socket = self.connect(&configured, extra).inspect(resolver::connected)?;
        let address = socket.peer_addr()?.ip();
        self.prepare(&socket, Some(peer))?;
        let mut socket = self.peers.credentials.dialled(socket, &names, self.timeout)?;
        if !self.table.begin_greeting(peer, dial) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }

        let mut addresses = Vec::from_iter(self.peers.address_book.own_election_ports().iter().map(bracketed));
        if !self.peers.config.multi_address_enabled {
            addresses.truncate(1);
        }
        // Use a single write: the Java server fails to read a greeting that arrives in parts.
        socket.write_all(&Greeting { server: self.peers.me, addresses }.encode())?;
        self.peers.credentials.authenticate_to_peer(&socket, host, self.timeout)?;
        Ok((peer < self.peers.me).then_some((socket, address)))
    }

    /// The `extra` addresses join the configured ones late, because they are untrusted and their lookups take time.
    fn connect(&self, configured: &[HostPort], extra: &[HostPort]) -> io::Result<TcpStream> {
        let timeout = millis(self.peers.config.cnx_timeout_ms.into());
        let mut addresses = resolve(configured.iter());
        let elsewhere = Vec::from_iter(extra.iter().filter(|name| !configured.contains(name)).take(NAMES_MAX));

        if !elsewhere.is_empty() {
            if let Ok(socket) = connect_to_any(&addresses, timeout.min(CONFIGURED_HEAD_START)) {
                return Ok(socket);
            }
            addresses.extend(resolve(elsewhere.into_iter()));
        }
        connect_to_any(&addresses, timeout)
    }

    /// Sets the socket options. Once the peer is identified, they limit how long it may leave bytes unacknowledged; it
    /// is then dialled again, sooner if it has other addresses.
    pub(super) fn prepare(&self, socket: &TcpStream, peer: Option<ServerId>) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let Some(peer) = peer else { return Ok(()) };
        socket.set_read_timeout(None)?;
        let (raw, config) = (SockRef::from(socket), &self.peers.config);
        raw.set_keepalive(config.tcp_keep_alive)?;
        let has_others = self.peers.address_book.election_ports(peer).len() > 1;
        let checks = has_others && config.multi_address_enabled && config.multi_address_reachability_check_enabled;
        let timeout =
            if checks { millis(config.multi_address_reachability_check_timeout_ms.into()) } else { self.timeout };
        platform::limit_unacknowledged(&raw, timeout)?;
        if config.tcp_keep_alive {
            raw.set_tcp_keepalive(&TcpKeepalive::new().with_time(timeout.max(Duration::from_secs(1))))?;
        }
        Ok(())
    }
}
