//! Obtains tickets: finds the KDCs of a realm, asks one after the other, and follows trusts between realms. Keeps no ticket.

use super::transport::{over_tcp, over_udp};
use super::{Krb5Conf, Krb5Source, dns, fresh, realm_of};
use crate::policy::auth::kerberos::{Denial, Key, Request, Ticket};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// Realms on the trust path from a client to a service.
const REALMS_MAX: usize = 6;

/// Why there is no ticket.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Denied(#[from] Denial),
    #[error("no KDC is reachable: {0}")]
    Unreached(String),
    #[error("the trust path to the service's realm has more than {REALMS_MAX} realms")]
    NoTrustPath,
}

type Transport = fn(SocketAddr, &[u8], Duration) -> io::Result<Vec<u8>>;

/// A client of KDCs. It reads krb5.conf for each ticket, so a KDC can be replaced without a restart.
pub(crate) struct Kdcs {
    source: Krb5Source,
    resolve: fn(&str, u16) -> Vec<SocketAddr>,
    /// The KDC that has answered last is asked first.
    answering: Option<(String, u16)>,
}

impl Kdcs {
    pub fn new(source: Krb5Source, resolve: fn(&str, u16) -> Vec<SocketAddr>) -> Self {
        Kdcs { source, resolve, answering: None }
    }

    /// The ticket-granting ticket of a principal with these keys.
    pub fn log_in(&mut self, principal: &str, keys: &[Key]) -> Result<Ticket, Failure> {
        let conf = self.source.read();
        let kinds = conf.enctypes("default_tkt_enctypes");
        let mut with = |wanted: Option<&[i64]>| {
            self.ask(&conf, realm_of(principal), &Request::login_with(principal, keys, &kinds, wanted, &fresh())?)
        };
        match with(None) {
            Err(Failure::Denied(Denial::WantsProof(kinds))) => with(Some(&kinds)),
            other => other,
        }
    }

    /// A ticket for `name/host@REALM`. For another realm, each KDC on the way grants a ticket for the next one.
    pub fn service_ticket(&mut self, granting: &Ticket, service: &str) -> Result<Ticket, Failure> {
        let conf = self.source.read();
        let (kinds, target) = (conf.enctypes("default_tgs_enctypes"), realm_of(service));
        let mut ticket = granting.clone();
        for _ in 0..=REALMS_MAX {
            let Some(realm) = ticket.granting_realm() else { return Ok(ticket) };
            let wanted =
                if realm.eq_ignore_ascii_case(target) { service.into() } else { format!("krbtgt/{target}@{realm}") };
            ticket = self.ask(&conf, realm, &Request::for_service_with(&ticket, &wanted, &kinds, &fresh())?)?;
        }
        Err(Failure::NoTrustPath)
    }

    fn ask(&mut self, conf: &Krb5Conf, realm: &str, request: &Request) -> Result<Ticket, Failure> {
        let mut kdcs = conf.kdcs(realm);
        if kdcs.is_empty() {
            let unlisted = format!("{} lists no KDC for {realm}", self.source.file.display());
            let found = match conf.looks_up_kdcs() {
                true => dns::kdcs(realm, &dns::name_servers()),
                false => Err("dns_lookup_kdc is false".to_owned()),
            };
            kdcs = found.map_err(|why| Failure::Unreached(format!("{unlisted}, and {why}")))?;
        }
        kdcs.sort_by_key(|kdc| Some(kdc) != self.answering.as_ref());
        let (tcp, udp): ((_, Transport), (_, Transport)) = (("TCP", over_tcp::<4>), ("UDP", over_udp));
        // TCP goes first by default: the replies of Active Directory do not fit into a datagram.
        let transports = match conf.udp_preference_limit(realm) {
            None => vec![tcp, udp],
            Some(limit) if request.message.len() <= limit => vec![udp, tcp],
            Some(_) => vec![tcp],
        };
        let (timeout, mut failures) = (conf.kdc_timeout(realm), Vec::new());
        for (protocol, send) in transports {
            for (host, port) in &kdcs {
                let mut why = "cannot resolve the host name".to_owned();
                for address in (self.resolve)(host, *port) {
                    match send(address, &request.message, timeout).map(|reply| request.read(&reply)) {
                        Ok(Err(denial)) if denial.is_of_kdc() => why = denial.to_string(),
                        Ok(answer) => {
                            self.answering = Some((host.clone(), *port));
                            return Ok(answer?);
                        }
                        Err(error) => why = error.to_string(),
                    }
                }
                failures.push(format!("{host}:{port} over {protocol}: {why}"));
            }
        }
        Err(Failure::Unreached(failures.join("; ")))
    }
}
