//! Trial handshakes, which show whether a new connection between members would succeed. An open connection proves
//! nothing, because certificates are checked only once. A trial ends before the greeting, so no election sees it.

use crate::config::{Config, Member};
use crate::os::dial::connect_to_any;
use crate::os::resolver::look_up;
use crate::security::tls::{Accepting, Rules, check_peer, explain, server_name};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};
use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

/// For the connection, and for each message.
const TIMEOUT: Duration = Duration::from_secs(1);
/// TLS 1.2 needs two, and TLS 1.3 with a retry three.
const ROUND_TRIPS_MAX: usize = 3;

/// The TLS contexts for incoming and for outgoing connections.
pub(super) type Contexts = (Accepting, Arc<ClientConfig>);

/// The checks of host names, for outgoing and for incoming connections.
#[derive(Clone, Copy)]
pub(super) struct NameChecks {
    /// As in ZooKeeper 3.9.7, `fips-mode` makes no difference.
    is_on: (bool, bool),
    /// `ssl.quorum.allowReverseDnsLookup`. With `fips-mode`, Java uses no reverse lookup on outgoing connections.
    reverse_dns: (bool, bool),
}

type Chain<'a> = Option<&'a [CertificateDer<'a>]>;

impl NameChecks {
    pub(super) fn of(config: &Config) -> Self {
        let (checks, reverse_dns) =
            (config.ssl_quorum_hostname_verification, config.ssl_quorum_allow_reverse_dns_lookup);
        NameChecks {
            is_on: (checks, checks && config.ssl_quorum_client_hostname_verification),
            reverse_dns: (reverse_dns && !config.fips_mode, reverse_dns),
        }
    }

    pub(super) fn outgoing(self, chain: Chain<'_>, names: &[String], address: IpAddr) -> io::Result<()> {
        match self.is_on.0 {
            true => check_names(chain, names, address, self.reverse_dns.0, "ssl.quorum.hostnameVerification"),
            false => Ok(()),
        }
    }

    /// `ssl.quorum.clientAuth` may allow a member without a certificate. There is then no name to verify (`ZKTrustManager`).
    pub(super) fn incoming(self, chain: Chain<'_>, names: &[String], address: IpAddr) -> io::Result<()> {
        match self.is_on.1 && chain.is_some() {
            true => check_names(chain, names, address, self.reverse_dns.1, "ssl.quorum.clientHostnameVerification"),
            false => Ok(()),
        }
    }
}

/// Rejects a certificate that matches neither one of these host names nor the address.
fn check_names(chain: Chain<'_>, names: &[String], address: IpAddr, reverse_dns: bool, key: &str) -> io::Result<()> {
    let mut hosts: Vec<String> = names.iter().cloned().chain([address.to_canonical().to_string()]).collect();
    hosts.sort_unstable();
    hosts.dedup();
    check_peer(chain, &hosts, reverse_dns.then_some(address), Rules::Own, key)
}

fn refusal(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Whether a trial has failed in TLS. After any other error, the peer may merely be down.
pub(super) fn is_refusal(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

fn hosts(member: &Member) -> Vec<String> {
    member.addresses.iter().map(|at| at.host.as_str().to_owned()).collect()
}

/// Connects to the election port of `peer`.
fn handshake(context: Arc<ClientConfig>, peer: &Member) -> io::Result<(TcpStream, ClientConnection)> {
    let addresses = peer.addresses.iter().flat_map(|at| look_up(at.host.as_str(), at.election_port));
    let mut socket = connect_to_any(&Vec::from_iter(addresses), TIMEOUT)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_nodelay(true)?;

    let name = server_name(peer.addresses[0].host.as_str(), socket.peer_addr()?.ip());
    let mut tls = ClientConnection::new(context, name).map_err(refusal)?;
    while tls.is_handshaking() {
        tls.complete_io(&mut socket).map_err(explain)?;
    }
    Ok((socket, tls))
}

/// The address at which a member has answered, and its certificates.
pub(crate) type Presented = (IpAddr, Vec<CertificateDer<'static>>);

pub(super) fn certificates_of(context: Arc<ClientConfig>, peer: &Member) -> io::Result<Presented> {
    let (mut socket, mut tls) = handshake(context, peer)?;
    let address = socket.peer_addr()?.ip().to_canonical();
    tls.send_close_notify();
    let _ = tls.write_tls(&mut socket);
    Ok((address, tls.peer_certificates().unwrap_or_default().to_vec()))
}

/// Both certificates are checked, each by the other side.
pub(super) fn with_peer(context: Arc<ClientConfig>, names: NameChecks, peer: &Member) -> io::Result<()> {
    let (mut socket, mut tls) = handshake(context, peer)?;
    names.outgoing(tls.peer_certificates(), &hosts(peer), socket.peer_addr()?.ip()).map_err(refusal)?;

    // In TLS 1.3, the peer's verdict follows the handshake: an alert, or an orderly close. It can be read even if the
    // peer has closed its socket, and the write fails.
    tls.send_close_notify();
    let _ = tls.write_tls(&mut socket);
    loop {
        match tls.reader().read(&mut [0]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result.map(drop),
        }
        tls.read_tls(&mut socket)?;
        tls.process_new_packets()
            .map_err(|error| refusal(format!("it refuses this member's certificate ({error})")))?;
    }
}

/// A handshake in memory between two members that both have these stores. Returns the accepting side's certificates.
pub(super) fn with_itself((accepting, dialling): Contexts) -> io::Result<Vec<CertificateDer<'static>>> {
    let name = server_name("", Ipv4Addr::LOCALHOST.into());
    let mut client = Connection::from(ClientConnection::new(dialling, name).map_err(refusal)?);
    let mut server = Connection::from(ServerConnection::new(accepting.for_any_client()).map_err(refusal)?);

    for _ in 0..ROUND_TRIPS_MAX {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
    }
    Ok(client.peer_certificates().unwrap_or_default().to_vec())
}

fn transfer(from: &mut Connection, to: &mut Connection) -> io::Result<()> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes)?;
    }

    let mut unread = &bytes[..];
    while !unread.is_empty() && to.read_tls(&mut unread)? > 0 {
        to.process_new_packets().map_err(|error| explain(refusal(error)))?;
    }
    Ok(())
}

/// Whether the members that dial `own` would accept the names in its certificate. A wildcard in its own server line
/// does not tell which name they use.
pub(super) fn check_own_names(chain: &[CertificateDer<'_>], names: NameChecks, own: &Member) -> io::Result<()> {
    let named = own.addresses.iter().filter(|at| !at.host.is_any());
    let results =
        named.flat_map(|at| look_up(at.host.as_str(), 0)).map(|at| names.outgoing(Some(chain), &hosts(own), at.ip()));
    results.reduce(Result::or).unwrap_or(Ok(()))
}
