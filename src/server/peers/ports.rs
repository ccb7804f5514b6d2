//! The addresses on which a member listens for other members. Must not depend on a socket.

use super::address_book::{AddressBook, HostPort};
use crate::config::Config;
use crate::consensus::zab::ServerId;
use crate::member::Port;
use crate::os::resolver;
use crate::os::resolver::{look_up, look_up_quickly};
use crate::server::net::addresses::anywhere;
use crate::server::net::endpoint::Endpoint;
use std::net::SocketAddr;

/// The election ports, of which one must be open. The empty host stands for all addresses of this machine.
pub(super) fn election(config: &Config, address_book: &AddressBook) -> Vec<HostPort> {
    let mut addresses = address_book.own_election_ports();
    if config.quorum_listen_on_all_ips {
        addresses.iter_mut().for_each(|(host, _)| host.clear());
        addresses.sort();
        addresses.dedup();
    }
    addresses
}

/// The socket addresses to try for one of the [`election`] ports.
pub(super) fn resolve((host, port): &HostPort) -> Vec<SocketAddr> {
    if host.is_empty() { anywhere(*port).to_vec() } else { look_up(host, *port) }
}

/// The hosts and ports on which learners are accepted.
pub(super) fn learner_names(config: &Config, address_book: &AddressBook, me: ServerId, port: Port) -> Vec<HostPort> {
    let number = |quorum| if port == Port::Quorum { quorum } else { observer_master(config) };
    address_book.quorum_ports(me).into_iter().map(|(host, port)| (host, number(port))).collect()
}

/// The addresses on which learners are accepted. Each entry lists alternatives.
pub(super) fn learners(config: &Config, address_book: &AddressBook, me: ServerId, port: Port) -> Vec<Vec<SocketAddr>> {
    let own = learner_names(config, address_book, me, port).into_iter();
    let mut wanted: Vec<Vec<SocketAddr>> = match config.quorum_listen_on_all_ips {
        true => own.map(|(_, port)| anywhere(port).to_vec()).collect(),
        false => own.flat_map(|(host, port)| current_and_previous(&host, port)).map(|address| vec![address]).collect(),
    };
    wanted.sort_unstable();
    wanted.dedup();
    wanted
}

/// The host's current and previous IP addresses. A learner whose resolver is stale or down dials a previous one.
fn current_and_previous(host: &str, port: u16) -> Vec<SocketAddr> {
    let mut addresses = look_up_quickly(host, port);
    addresses.extend(resolver::previous(host).into_iter().filter(|address| !address.ip().is_unspecified()));
    addresses.iter_mut().for_each(|address| address.set_port(port));
    addresses
}

/// `observerMasterPort`, or 0.
pub(super) fn observer_master(config: &Config) -> u16 {
    u16::try_from(config.observer_master_port).unwrap_or(0)
}

/// All ports on which this member listens for peers. Only the election port is open in every role.
pub(in crate::server) fn endpoints(config: &Config) -> Vec<Endpoint> {
    let Some(me) = config.more.my_id.filter(|_| config.is_quorum()) else { return Vec::new() };
    let address_book = AddressBook::new(config, me);
    let of_election = |at: HostPort| Endpoint {
        key: format!("the election port of server.{me}"),
        name: format!("{}:{}", if at.0.is_empty() { "*" } else { &at.0 }, at.1),
        addresses: resolve(&at),
        is_required: true,
    };
    let mut all = Vec::from_iter(election(config, &address_book).into_iter().map(of_election));
    let master = (observer_master(config) > 0).then(|| (Port::ObserverMaster, "observerMasterPort".to_owned()));
    for (port, key) in [(Port::Quorum, format!("the quorum port of server.{me}"))].into_iter().chain(master) {
        let addresses = learners(config, &address_book, me, port).concat();
        // One of these addresses is enough.
        if let Some(name) = addresses.first().map(SocketAddr::to_string) {
            all.push(Endpoint { key, name, addresses, is_required: false });
        }
    }
    all
}
