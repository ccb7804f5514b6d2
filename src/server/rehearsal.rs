//! A start that changes nothing, for `oxkeeper check`. It runs the steps of `start` on a [`DryDisk`], takes no lock and
//! listens on no port. What a start would log, it logs. Nothing in `server` but its root may depend on this module.

use super::net::addresses::{look_up, socket_at};
use super::{ServerError, check, clients, provider_of, start};
use crate::config::Config;
use crate::storage::Storage;
use crate::store::{Disk, DryDisk, StoreError, holder};
use crate::telemetry::metrics::Provider;
use crate::wire::proto::Zxid;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// A running server may purge a file while it is read.
const ATTEMPTS_BESIDE_A_SERVER: usize = 3;

/// What a start would find in the data directories.
pub(crate) struct DataSummary {
    pub zxid: Zxid,
    pub nodes: usize,
}

/// A port that a start would listen on.
struct Listener {
    /// The key that sets it.
    key: String,
    host: String,
    port: u16,
    /// A start fails without it.
    is_required: bool,
}

/// Loads the keys, the stores and the logins, and tries the ports and the audit log. `is_in_use`: a server runs on the
/// data directory, and will free its ports.
pub(crate) fn rehearse_settings(config: &Config, is_in_use: bool) -> Result<(), ServerError> {
    check(config)?;
    start::Security::load(config)?;
    clients::check_ports(config)?;
    if let Some(path) = config.audit_file.as_ref().filter(|_| config.audit_enable) {
        let disk = DryDisk::default();
        let opened = match path.exists() {
            _ if path.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            true => rustix::fs::access(path, rustix::fs::Access::WRITE_OK).map_err(io::Error::from),
            false => disk.create(path).map(drop),
        };
        opened.map_err(|error| ServerError::AuditLog { path: path.clone(), error })?;
    }
    let mut taken = Vec::new();
    for listener in listeners(config) {
        match try_port(&listener, &taken, is_in_use) {
            Ok(address) => taken.push((address, listener.key)),
            Err(why) => {
                let why = format!("{}: cannot listen on {}:{}: {why}", listener.key, listener.host, listener.port);
                if listener.is_required {
                    return Err(ServerError::Unsupported(why));
                }
                tracing::warn!("{why}");
            }
        }
    }
    for member in config.more.ensemble.members.values().filter(|_| config.is_quorum()) {
        for address in member.addresses.iter().filter(|address| look_up(address.host.as_str(), 0).is_empty()) {
            tracing::warn!("server.{}: cannot resolve the host name {}", member.id, address.host);
        }
    }
    Ok(())
}

/// Loads the data and chooses the membership. Returns `None` for a member that must take the leader's data.
pub(crate) fn rehearse_recovery(config: &Config, is_in_use: bool) -> Result<Option<DataSummary>, ServerError> {
    let attempt = || {
        let disk = DryDisk::default();
        let storage = Storage::new(disk.clone(), config, || 0);
        if is_in_use {
            disk.freeze(storage.dirs()).map_err(StoreError::io(&storage.dirs().snapshots, "read the directory"))?;
        }
        storage.open(|_| Ok(()))?;
        Ok(start::recover(&disk, config, |config| Storage::new(disk.clone(), config, || 0))?.data)
    };
    let mut result: Result<_, ServerError> = attempt();
    for _ in 1..ATTEMPTS_BESIDE_A_SERVER {
        if is_in_use && !result.as_ref().is_ok_and(|data| data.loss.is_none()) {
            result = attempt();
        }
    }
    let data = result?;
    if let Some(loss) = data.loss {
        tracing::error!("this member cannot use its data, and would replace it with the leader's: {loss}");
        return Ok(None);
    }
    Ok(Some(DataSummary { zxid: data.tree.zxid(), nodes: data.tree.node_count() }))
}

fn listeners(config: &Config) -> Vec<Listener> {
    let host = |address: Option<IpAddr>| address.unwrap_or(Ipv6Addr::UNSPECIFIED.into()).to_string();
    let mut all = Vec::new();
    let mut add = |key: &str, host: String, port: Option<u16>, is_required| {
        all.extend(port.map(|port| Listener { key: key.into(), host, port, is_required }));
    };
    // In the order of a start.
    let has_metrics = provider_of(config) == Provider::Prometheus;
    let https_port = config.metrics_https_port().filter(|_| has_metrics);
    let http_port = config.metrics_plain_port().filter(|port| has_metrics && Some(*port) != https_port);
    add("metricsProvider.httpPort", config.metrics_http_host.clone(), http_port, true);
    add("metricsProvider.httpsPort", config.metrics_http_host.clone(), https_port, true);
    let admin_port = config.admin_enable_server.then_some(config.admin_server_port);
    add("admin.serverPort", config.admin_server_address.clone(), admin_port, !config.is_quorum());
    add("secureClientPort", host(config.secure_client_port_address), config.secure_client_port, true);
    add("clientPort", host(config.client_port_address), config.client_port, true);
    let own = config.more.my_id.filter(|_| config.is_quorum()).and_then(|id| config.more.ensemble.members.get(&id));
    if let Some(own) = own {
        for address in &own.addresses {
            let host = if config.quorum_listen_on_all_ips { host(None) } else { address.host.as_str().to_owned() };
            let (key, is_only) = (format!("server.{}", own.id), own.addresses.len() == 1);
            add(&key, host.clone(), Some(address.election_port), is_only);
            // Only a leader listens here.
            add(&key, host, Some(address.quorum_port), false);
        }
    }
    all
}

/// Binds without listening, which fails on a port in use and disturbs no other program.
fn try_port(listener: &Listener, taken: &[(SocketAddr, String)], is_in_use: bool) -> Result<SocketAddr, String> {
    let mut failure = "cannot resolve the host name".to_owned();
    for address in look_up(&listener.host, listener.port) {
        let is_any = |address: &SocketAddr| address.ip().is_unspecified();
        let overlaps = |other: &SocketAddr| other.ip() == address.ip() || is_any(other) || is_any(&address);
        let clash =
            taken.iter().find(|(other, _)| other.port() == address.port() && other.port() > 0 && overlaps(other));
        if let Some((_, key)) = clash {
            return Err(format!("{key} uses the same port"));
        }
        failure = match socket_at(address) {
            Ok(_) => return Ok(address),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => match holder::listener(address.port()) {
                owner if is_in_use && owner.is_none_or(holder::is_server) => return Ok(address),
                Some(pid) => format!("{error}, by process {pid}"),
                None => format!("{error}; if it is another user's server on this data, run the check as that user"),
            },
            Err(error) => error.to_string(),
        };
    }
    Err(failure)
}

#[cfg(test)]
pub(super) fn assert_foreseen(config: &Config, refusal: Option<&ServerError>) {
    let dirs = crate::store::Dirs::new(&config.data_dir, Some(&config.data_log_dir));
    // A check runs beside the server that it is to replace, and does not foresee that this one keeps running.
    if let Some(refusal) = refusal.filter(|_| !crate::store::FolderLock::is_taken(&dirs.snapshots)) {
        let rehearsed = rehearse_settings(config, false).and_then(|()| rehearse_recovery(config, false));
        assert!(rehearsed.is_err(), "oxkeeper check accepts what a start refuses: {refusal}");
    }
}
