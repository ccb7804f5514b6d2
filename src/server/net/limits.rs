//! Connection limits: per address and login (`maxClientCnxns`), in total (`maxCnxns`), and by the remaining file descriptors.

use crate::config::Config;
use crate::os::platform;
use crate::policy::guard::{ConnectionCounts, ConnectionLimits, Source};
use crate::server::locked;
use rustix::process::{Resource, getrlimit};
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex};

/// Connections beyond the limits that a client port keeps for four-letter words, from one address and in all.
const SPARES: ConnectionLimits = ConnectionLimits { per_source: 8, total: 64 };

/// The kinds of connections, by their priority for file descriptors. The last descriptors are reserved for transaction
/// logs and snapshots, because the server stops if it cannot open a log. Members have the next priority, then the HTTP
/// ports, which an operator needs for diagnosis.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PortKind {
    Clients,
    /// Connections to the admin server and to the metrics port.
    Http,
    /// Connections to the quorum and election ports.
    Members,
}

impl PortKind {
    /// The number of descriptors that this kind must leave free.
    const fn reserved(self) -> u64 {
        match self {
            PortKind::Clients => 160,
            PortKind::Http => 128,
            PortKind::Members => 64,
        }
    }

    /// Whether an accepted socket may stay open. The kernel assigns the lowest free descriptor, so all lower ones are
    /// in use.
    pub(crate) fn may_keep(self, socket: &impl AsRawFd) -> bool {
        self.may_take(socket.as_raw_fd(), getrlimit(Resource::Nofile).current)
    }

    /// How many more descriptors this kind may take. `None` without a limit.
    pub(crate) fn free_descriptors(self) -> Option<u64> {
        Some(getrlimit(Resource::Nofile).current?.saturating_sub(self.reserved() + platform::open_fds()))
    }

    fn may_take(self, descriptor: i32, max: Option<u64>) -> bool {
        max.is_none_or(|max| u64::try_from(descriptor).unwrap_or(0) + self.reserved() < max)
    }
}

/// Counts connections and admits new ones.
#[derive(Debug, Clone)]
pub(crate) struct Connections {
    limits: ConnectionLimits,
    secure: bool,
    /// The counts of regular and of spare connections.
    counts: Arc<[Mutex<ConnectionCounts>; 2]>,
}

/// A connection's permit. Dropping it releases the permit.
#[derive(Debug)]
pub(crate) struct Admitted {
    source: Source,
    is_spare: bool,
    connections: Connections,
}

/// The limits of a client port, which a reload can change.
fn client_limits(config: &Config) -> ConnectionLimits {
    let max = |count: i32| usize::try_from(count).unwrap_or(0);
    ConnectionLimits { per_source: max(config.max_client_cnxns), total: max(config.max_cnxns) }
}

impl Connections {
    /// A limit of 0 means unlimited.
    pub(crate) fn new(per_address_max: usize, total_max: usize) -> Self {
        let limits = ConnectionLimits { per_source: per_address_max, total: total_max };
        Connections { limits, secure: false, counts: Arc::default() }
    }

    /// For the secure or the plain client port. As in Java, each port counts its connections separately.
    pub(crate) fn of_port(secure: bool) -> Self {
        Connections { secure, ..Self::new(0, 0) }
    }

    /// A permit on a client port.
    pub(crate) fn admit_client(&self, address: IpAddr, config: &Config) -> Option<Admitted> {
        self.admit_within(Source::new(address), client_limits(config), false)
    }

    /// Returns a permit, unless a limit is reached.
    pub(crate) fn admit(&self, address: IpAddr) -> Option<Admitted> {
        self.admit_within(Source::new(address), self.limits, false)
    }

    /// A permit beyond the limits, for a connection that may only prove a certificate or send a four-letter word.
    pub(crate) fn admit_spare(&self, address: IpAddr) -> Option<Admitted> {
        self.admit_within(Source::new(address), SPARES, true)
    }

    /// The regular connections of each source, without the one of a `caller`.
    pub(crate) fn by_source(&self, caller: Option<&Source>) -> Vec<(Source, u64)> {
        let [regular, spare] = &*self.counts;
        let has_callers_address = |source: &Source| {
            caller.is_some_and(|caller| caller.address.to_canonical() == source.address.to_canonical())
        };
        let has_spare = locked(spare).by_source().any(|(source, _)| has_callers_address(source));

        let others = |(source, count): (&Source, usize)| {
            let is_caller = has_callers_address(source) && caller.is_some_and(|caller| caller.login == source.login);
            (source.clone(), count as u64 - u64::from(is_caller && !has_spare))
        };
        locked(regular).by_source().map(others).filter(|(_, count)| *count > 0).collect()
    }

    fn admit_within(&self, source: Source, limits: ConnectionLimits, is_spare: bool) -> Option<Admitted> {
        if !locked(&self.counts[usize::from(is_spare)]).admit(&source, limits) {
            return None;
        }
        Some(Admitted { source, is_spare, connections: self.clone() })
    }
}

impl Admitted {
    /// Whether the permit is from [`Connections::admit_spare`].
    pub(crate) fn is_spare(&self) -> bool {
        self.is_spare
    }

    /// Whether the connection is on `secureClientPort`.
    pub(crate) fn is_secure(&self) -> bool {
        self.connections.secure
    }

    /// The permit of a client that has proven a certificate. It is a spare one if that certificate is at its limit.
    pub(crate) fn with_certificate(mut self, subject: &str, config: &Config) -> Option<Admitted> {
        let source = self.source.with_certificate(subject);
        if self.is_spare {
            return self.connections.admit_within(source, client_limits(config), false).or(Some(self));
        }
        if self.transfer(source, config) { Some(self) } else { self.connections.admit_spare(self.source.address) }
    }

    /// Counts the connection for the SASL user that it has proven. Returns false if that user is at its limit.
    pub(crate) fn log_in(&mut self, user: &str, config: &Config) -> bool {
        self.transfer(self.source.with_sasl_user(user), config)
    }

    fn transfer(&mut self, to: Source, config: &Config) -> bool {
        let is_admitted = locked(self.counts()).transfer(&self.source, &to, client_limits(config));
        if is_admitted {
            self.source = to;
        }
        is_admitted
    }

    fn counts(&self) -> &Mutex<ConnectionCounts> {
        &self.connections.counts[usize::from(self.is_spare)]
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        locked(self.counts()).release(&self.source);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_reserved_for_files_and_higher_priorities() {
        let last = |kind: PortKind| (0..1024).rfind(|descriptor| kind.may_take(*descriptor, Some(1024)));
        assert_eq!([PortKind::Clients, PortKind::Http, PortKind::Members].map(last), [Some(863), Some(895), Some(959)]);
        assert!(PortKind::Clients.may_take(i32::MAX, None));
    }

    #[test]
    fn permits_are_limited_per_address_and_in_total_and_released() {
        let limits = Connections::new(2, 3);
        let (a, b): (IpAddr, IpAddr) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let (first, _second) = (limits.admit(a).unwrap(), limits.admit(a).unwrap());
        assert!(limits.admit(a).is_none());
        let _third = limits.admit(b).unwrap();
        assert!(limits.admit(b).is_none(), "three in all");
        drop(first);
        let _fourth = limits.admit(b).unwrap();
        assert!(limits.admit(b).is_none(), "three again");
    }

    #[test]
    fn a_certificate_gets_a_regular_permit_exactly_while_it_has_room() {
        let (port, address) = (Connections::of_port(true), IpAddr::from([10, 0, 0, 1]));
        let config = Config { max_client_cnxns: 1, max_cnxns: 3, ..Config::default() };
        let accept = || port.admit_client(address, &config).or_else(|| port.admit_spare(address)).unwrap();
        let connect = |subject| accept().with_certificate(subject, &config).unwrap();

        let blog = connect("CN=blog");
        assert!(!blog.is_spare() && connect("CN=blog").is_spare());

        let anonymous = accept();
        let shop = connect("CN=shop");
        assert!(!anonymous.is_spare() && accept().is_spare() && !shop.is_spare());
        assert!(connect("CN=wiki").is_spare(), "maxCnxns holds for all");

        let others = port.by_source(Some(&shop.source));
        assert!(others.len() == 2 && others.iter().all(|(source, _)| *source != shop.source));
    }

    #[test]
    fn spare_permits_are_bounded_and_take_no_regular_one() {
        let limits = Connections::new(1, 1);
        let spares = |addresses: u8| {
            Vec::from_iter((0..200).filter_map(|at| limits.admit_spare([10, 0, 0, at % addresses].into())))
        };
        assert_eq!(spares(1).len(), SPARES.per_source);
        let held = spares(200);
        assert!(held.len() == SPARES.total && limits.admit([10, 0, 0, 0].into()).is_some());
    }
}
