//! Completes what the caller has said about a connection with what the server's installation on this host says: the
//! address, the TLS and SASL settings, and the super user. No credential is ever added for a server outside that
//! ensemble. Opens no session, and must not depend on a command.
//!
//! `files` reads the installation, and this file decides what applies.

mod files;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use super::installation;
use crate::client::{self, DEFAULT_PORT, Login};
use crate::config::address_families::look_up;
use crate::config::{ClientAddress, Ensemble, Host, Member, SystemProperties, text};
use crate::os::dial;
use crate::security::jaas::PROPERTY as JAAS_FILE;
use crate::security::tls::Dialler;
use files::Installed;

const SECURE: &str = "zookeeper.client.secure";
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// How a command reaches its servers.
pub(crate) struct Access {
    /// A connect string. `None` leaves the command's default.
    pub servers: Option<String>,
    /// The client's properties.
    pub system: SystemProperties,
    /// The servers are secure ports of the installed ensemble.
    pub is_secure_port: bool,
    /// The client addresses of the other members, if no server was named.
    pub other_members: Vec<String>,
    /// Present if the installation's credentials are in use, and the caller has brought no login.
    pub super_user: Option<SuperUser>,
}

/// The file with the super user's password, and the ensemble that may receive it.
#[derive(Debug, Clone)]
pub(crate) struct SuperUser {
    file: PathBuf,
    ensemble: Ensemble,
}

impl SuperUser {
    /// The scheme and the credentials. The caller must send them only over TLS.
    pub(crate) fn credentials(&self) -> Result<(String, String), String> {
        let file = self.file.display();
        let text = text::read(&self.file).map_err(|error| format!("cannot read {file}: {error}"))?;
        let login = text.trim().strip_prefix("digest:");
        let login = login.filter(|login| login.contains(':') && !login.contains(char::is_control));
        let login = login.ok_or_else(|| format!("{file} must have one line, digest:USER:PASSWORD"))?;
        Ok(("digest".into(), login.into()))
    }

    /// Whether `host:port` is on this machine, or on that of a member.
    pub(crate) fn is_known_to(&self, server: &str) -> bool {
        client::split(server)
            .is_ok_and(|(host, _)| is_loopback(host) || members_on(&self.ensemble, host).next().is_some())
    }
}

/// `named` is the connect string of an option or a variable, without a chroot, and `own` has the caller's properties.
pub(crate) fn complete(named: Option<&str>, own: SystemProperties) -> Access {
    let is_default_open = || dial::connect((Ipv4Addr::LOCALHOST, DEFAULT_PORT), PROBE_TIMEOUT).is_ok();
    let config = installation::default_config();
    let environment = installation::service_environment(&config);

    match Installed::read(&config, &environment) {
        // With --admin or --pid, the command may do without the client port.
        Ok(installed) => installed.complete(named, own.clone(), is_default_open).unwrap_or_else(|why| {
            note(&why);
            Access::unchanged(named, own)
        }),
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound && named.is_none() && !is_default_open() {
                note(&format!(
                    "the port and the TLS settings of this host's server are unknown, because {} cannot be read: \
                     {error}. Run the command as root, or use --server",
                    config.display()
                ));
            }
            Access::unchanged(named, own)
        }
    }
}

/// The secure port of this host's server, even if a command would choose another port by default.
pub(crate) fn own_secure_port() -> Option<String> {
    let config = installation::default_config();
    let installed = Installed::read(&config, &installation::service_environment(&config)).ok()?;
    installed.secure_address(&installed.own_address(installed.secure.as_ref()?, true), || false)
}

fn note(text: &str) {
    let _ = writeln!(io::stderr(), "note: {text}");
}

impl Access {
    fn unchanged(named: Option<&str>, own: SystemProperties) -> Access {
        Access {
            servers: named.map(str::to_owned),
            system: own,
            is_secure_port: false,
            other_members: Vec::new(),
            super_user: None,
        }
    }
}

/// `zookeeper.client.secure`, if it is set.
pub(crate) fn wants_tls(system: &SystemProperties) -> Option<bool> {
    system.get(SECURE).map(|property| property.value.eq_ignore_ascii_case("true"))
}

fn has_stores(system: &SystemProperties) -> bool {
    system.iter().any(|(key, _)| key.starts_with("zookeeper.ssl.") && key.ends_with("Store.location"))
}

impl Installed {
    /// `is_default_open` says whether 127.0.0.1:2181 accepts connections.
    fn complete(
        &self,
        named: Option<&str>,
        own: SystemProperties,
        is_default_open: impl Fn() -> bool,
    ) -> Result<Access, String> {
        let secure = self.secure.as_ref().filter(|_| self.prefers_tls(&own));
        // A script that relies on the default address must not reach another server than before.
        let is_default_taken = || !self.has_default_address() && is_default_open();

        let Some(named) = named else {
            let Some(port) = secure.or(self.plain.as_ref()) else { return Ok(Access::unchanged(None, own)) };
            if is_default_taken() {
                note(&format!(
                    "using the server at 127.0.0.1:{DEFAULT_PORT}. For that of {}, add --server localhost:{}",
                    self.config.display(),
                    port.port
                ));
                return Ok(Access::unchanged(None, own));
            }

            let mut access = self.with_credentials(own, secure.is_some())?;
            let needs_name = secure.is_some() || access.system.get(JAAS_FILE).is_some();
            let is_default = !needs_name && self.has_default_address();
            access.servers = (!is_default).then(|| self.own_address(port, needs_name));
            access.other_members = self.other_members(port.port, secure.is_some());
            return Ok(access);
        };

        let may_add_port = || secure.is_some() && !is_default_taken();
        let servers = named.split(',').map(str::trim).filter(|server| !server.is_empty());
        let servers: Option<Vec<_>> = servers.map(|server| self.secure_address(server, may_add_port)).collect();
        match servers.filter(|servers| !servers.is_empty() && wants_tls(&own) != Some(false)) {
            Some(servers) => Ok(Access { servers: Some(servers.join(",")), ..self.with_credentials(own, true)? }),
            None => match self.unknown_members.as_ref().filter(|_| self.plain.is_none() && !has_stores(&own)) {
                Some(why) => Err(format!("{named} gets no credentials, because the members are unknown: {why}")),
                None => Ok(Access::unchanged(Some(named), own)),
            },
        }
    }

    /// The plaintext port goes first, because other members may lack a secure port while an ensemble is being secured.
    fn prefers_tls(&self, own: &SystemProperties) -> bool {
        match wants_tls(own) {
            Some(is_wanted) => is_wanted && (self.plain.is_none() || !self.has_port_unification),
            None => self.plain.is_none() || self.is_past_first_stage,
        }
    }

    fn has_default_address(&self) -> bool {
        let is_default = |at: &ClientAddress| at.port == DEFAULT_PORT && !at.host.identifies_a_machine();
        self.plain.as_ref().is_some_and(is_default)
    }

    /// A certificate and a Kerberos principal have the name of the server line. That name may still lead to a host that
    /// this one replaces.
    fn own_address(&self, port: &ClientAddress, needs_name: bool) -> String {
        let leads_to_port = |host: &&Host| match port.host.is_any() {
            true => is_on_this_host(host.as_str()),
            false => is_same_host(host.as_str(), port.host.as_str()),
        };
        let hosts = self.own_member().into_iter().flat_map(|member| &member.addresses).map(|at| &at.host);

        match hosts.filter(|host| needs_name && !host.is_any()).find(leads_to_port) {
            Some(host) => format!("{host}:{}", port.port),
            None if port.host.is_any() => format!("localhost:{}", port.port),
            None => port.to_string(),
        }
    }

    fn other_members(&self, usual_port: u16, uses_tls: bool) -> Vec<String> {
        let address = |member: &Member| {
            let client = if uses_tls { member.secure_client.as_ref() } else { member.client.as_ref() };
            Some(format!("{}:{}", member.addresses.first()?.host, client.map_or(usual_port, |client| client.port)))
        };
        self.ensemble.members.values().filter(|member| Some(*member) != self.own_member()).filter_map(address).collect()
    }

    /// `server` with its port, if it is a secure port of this ensemble.
    fn secure_address(&self, server: &str, may_add_port: impl Fn() -> bool) -> Option<String> {
        let (host, port) = client::split(server).ok()?;
        let has_port = server.trim_matches(['[', ']']) != host;
        let usual = self.secure.as_ref()?;
        let port_of = |member: &Member| member.secure_client.as_ref().unwrap_or(usual).port;
        let is_possible = match has_port {
            true => port == usual.port || self.ensemble.members.values().any(|member| port_of(member) == port),
            false => may_add_port(),
        };
        if !is_possible {
            return None;
        }

        let is_own = is_loopback(host) || self.ensemble.members.is_empty() && is_on_this_host(host);
        let mut ports = is_own.then_some(usual.port).into_iter().chain(members_on(&self.ensemble, host).map(port_of));
        match has_port {
            true => ports.any(|secure| secure == port).then(|| server.to_owned()),
            false if host.contains(':') => ports.next().map(|port| format!("[{host}]:{port}")),
            false => ports.next().map(|port| format!("{host}:{port}")),
        }
    }

    /// A caller that brings its own stores acts as itself, and gets no other identity beside them.
    fn with_credentials(&self, own: SystemProperties, uses_tls: bool) -> Result<Access, String> {
        let is_foreign = has_stores(&own) || wants_tls(&own) == Some(false);
        let has_own_login = own.get(JAAS_FILE).is_some();
        let mut system = if is_foreign { SystemProperties::default() } else { self.client_properties() };
        own.iter().for_each(|(key, property)| system.set(key, &property.value, property.origin));
        if uses_tls {
            system.set(SECURE, "true", files::ORIGIN);
        }

        if let Some(secure) = self.secure.as_ref().filter(|_| uses_tls && !is_foreign) {
            Dialler::of(&system).map_err(|why| {
                format!(
                    "port {} needs TLS, and the stores of this host's server cannot be used: {why}. Run the command \
                     as root, or name other stores in CLIENT_JVMFLAGS",
                    secure.port
                )
            })?;
        }

        let file = self.super_user_file.clone().filter(|_| !is_foreign && !has_own_login);
        let super_user = file.map(|file| SuperUser { file, ensemble: self.ensemble.clone() });
        Ok(Access { servers: None, system, is_secure_port: uses_tls, other_members: Vec::new(), super_user })
    }

    /// The installed properties of a client, without the choice of TLS and without a login that cannot work.
    fn client_properties(&self) -> SystemProperties {
        let mut system = SystemProperties::default();
        // The flags of a secured ensemble are installed before its zoo.cfg is changed.
        if wants_tls(&self.client) == Some(true) && self.secure.is_none() && !self.has_port_unification {
            return system;
        }

        // The secure port may need the login, so there the command says why it is missing.
        let keeps_login = self.plain.is_none() || Login::of(&self.client).is_ok();
        for (key, property) in
            self.client.iter().filter(|(key, _)| *key != SECURE && (keeps_login || *key != JAAS_FILE))
        {
            system.set(key, &property.value, files::ORIGIN);
        }
        system
    }
}

/// The members on `host`. Names are resolved only if no server line has this one.
fn members_on<'a>(ensemble: &'a Ensemble, host: &'a str) -> impl Iterator<Item = &'a Member> {
    let has_name = move |member: &&Member| hosts_of(member).any(|own| own.eq_ignore_ascii_case(host));
    let is_listed = ensemble.members.values().any(|member| has_name(&member));

    ensemble.members.values().filter(move |member| match is_listed {
        true => has_name(member),
        false => hosts_of(member).any(|own| is_same_host(own, host)),
    })
}

fn hosts_of(member: &Member) -> impl Iterator<Item = &str> {
    let clients = member.client.iter().chain(&member.secure_client).map(|at| &at.host);
    member.addresses.iter().map(|at| &at.host).chain(clients).filter(|host| !host.is_any()).map(Host::as_str)
}

fn is_same_host(one: &str, other: &str) -> bool {
    look_up((one, 0))
        .is_ok_and(|all| !all.is_empty() && look_up((other, 0)).is_ok_and(|own| all.iter().all(|at| own.contains(at))))
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || crate::config::address_literal(host).is_some_and(|ip| ip.is_loopback())
}

/// Whether a name or an address leads to this machine.
pub(crate) fn is_on_this_host(host: &str) -> bool {
    look_up((host, 0)).is_ok_and(|all| all.iter().any(|address| UdpSocket::bind(address).is_ok()))
}
