//! The admin server: serves the table of commands over HTTP. It has its own thread and runtime, so that it cannot delay
//! the reactors, and it queries them in the same way as a four-letter word. It also responds while the data is loading
//! and while the server is not serving clients.

mod access;
mod address;
mod commands;
mod control;
mod history;
mod liveness;
mod local;
mod log_level;
mod move_leader;
mod page;
mod page_children;
mod page_ensemble;
mod page_relay;
mod page_statistics;
mod probes;
mod query;
mod restore;
mod routes;
mod shed_connections;
mod snapshot;
mod untrusted;
mod upload;

#[cfg(test)]
mod tests;

pub(crate) use address::Refused as AdminRefused;
pub(crate) use history::Row;
pub(in crate::server) use liveness::inform_watchdog;
pub(in crate::server) use local::LocalAdmin;
pub(in crate::server) use probes::serve_probes;

use super::HttpEndpoint;
use super::command_runner::{CommandRunner, Worker};
use super::listener::Listener;
use super::monitor::Monitor;
use crate::config::{ClientAuth, Config};
use crate::disk::procedures::Progress;
use crate::security::auth::Policy;
use crate::security::logins;
use crate::server::disk_threads::disk_metrics::DiskMetrics;
use crate::server::disk_threads::snapshots::Snapshotter;
use crate::server::driver::Driver;
use crate::server::net::endpoint::Endpoint;
use crate::server::net::named_port::NamedPort;
use crate::server::net::origin::{Origin, Peer};
use crate::server::tls::Https;
use crate::server::{ServerError, task_thread};
use crate::state::tree::{OwnerRules, Tree};
use crate::survey::AdminEndpoint;
use crate::telemetry::admin::View;
use crate::telemetry::admin::environment::Environment;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// The maximum number of connections from one IP address.
const CONNECTIONS_OF_ADDRESS_MAX: usize = 64;

fn admin_listener(idle: Option<Duration>) -> Listener {
    Listener {
        name: "admin port",
        connections_of_address_max: CONNECTIONS_OF_ADDRESS_MAX,
        head_bytes_max: 32 << 10,
        headers_max: 64,
        idle,
        sends_hsts: true,
    }
}

/// The admin server's settings from zoo.cfg.
pub(crate) struct Settings {
    policy: Arc<Policy>,
    /// `IPAuthenticationProvider.usexforwardedfor`.
    trusts_forwarded_for: bool,
    command_url: String,
    /// `admin.page.enabled`.
    page: bool,
    /// The callers that may see znodes on the web page.
    page_access: PageAccess,
    /// Apache ZooKeeper would send no data with this configuration, so no route shows znodes to an untrusted caller.
    hides_data: bool,
    /// The callers that can reach the plaintext client port.
    plain_port: PageAccess,
    /// `ssl.clientAuth=need`.
    needs_certificate: bool,
    idle: Option<Duration>,
    /// `admin.snapshot.enabled`.
    snapshot_enabled: bool,
    move_leader_enabled: bool,
    log_level_enabled: bool,
    accepts_http: bool,
    accepts_https: bool,
    ensemble: page_ensemble::EnsembleView,
    relay: page_relay::Relay,
    /// `admin.restore.enabled`.
    restore_enabled: bool,
    /// `serializeLastProcessedZxid.enabled`. As in Apache ZooKeeper, `snapshot` and `restore` require it.
    last_zxid: bool,
    snapshots: restore::Rate,
    restores: restore::Rate,
    /// The configuration until the data is loaded.
    at_start: Arc<Config>,
}

/// The callers to which the web page shows znodes. By default these are the callers that could also connect as
/// plaintext clients, because a browser presents no client certificate here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PageAccess {
    /// Every caller: the operator has set `admin.page.enabled` explicitly.
    All,
    /// Callers on loopback, and callers that connected to the IP address of the plaintext client port, unless that is
    /// a loopback address. `None`, on a server that has only a TLS client port, admits no caller.
    OfPort(Option<IpAddr>),
}

impl PageAccess {
    fn of(config: &Config) -> Self {
        if config.is_said("admin.page.enabled") { PageAccess::All } else { Self::of_plain_port(config) }
    }

    fn of_plain_port(config: &Config) -> Self {
        let address = config.client_port_address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        PageAccess::OfPort(config.client_port.map(|_| address))
    }

    /// `moved` is the new address of the client port, if a reconfiguration has changed it.
    fn include(self, request: &axum::extract::Request, moved: Option<IpAddr>) -> bool {
        let PageAccess::OfPort(address) = self else { return true };
        let Some(address) = moved.or(address).map(|address| address.to_canonical()) else { return false };

        let has_called_it = request.extensions().get().is_some_and(|peer: &Peer| peer.local_address == address);
        address.is_unspecified()
            || has_called_it && !address.is_loopback()
            || access::holds_for_caller(request, |peer| peer.origin() == Origin::Loopback)
    }
}

/// The parts of a loaded server that the handlers use.
#[derive(Clone)]
pub(crate) struct Running {
    pub runner: Arc<CommandRunner>,
    pub driver: Arc<Driver>,
    pub snapshotter: Arc<Snapshotter>,
    pub monitor: Arc<Monitor>,
    pub disk_metrics: Arc<DiskMetrics>,
    /// How a restored tree interprets `ephemeralOwner`.
    pub owners: OwnerRules,
    /// `digest.enabled`.
    pub digest: bool,
    /// True on a member of an ensemble, which rejects `restore`.
    pub ensemble: bool,
}

impl Running {
    pub(crate) fn new(
        config: &Config,
        runner: Arc<CommandRunner>,
        snapshotter: Arc<Snapshotter>,
        monitor: Arc<Monitor>,
    ) -> Self {
        Running {
            driver: monitor.driver.clone(),
            disk_metrics: monitor.disk_metrics.clone(),
            owners: snapshotter.storage().owner_rules(),
            digest: config.digest_enabled,
            ensemble: config.is_quorum(),
            runner,
            snapshotter,
            monitor,
        }
    }
}

/// The state that all handlers share.
struct Shared {
    settings: Settings,
    trace_mask: Arc<AtomicI64>,
    running: OnceLock<Running>,
    progress: Arc<Progress>,
    history: history::History,
    /// Runs the commands for an incident, which must not queue behind those that need no authorization.
    control: Worker,
    restores: restore::Queue,
    /// Why `/livez` fails.
    stuck: Mutex<Option<&'static str>>,
    /// Held while `/readyz` queries the core, so that a stuck core blocks one thread at most.
    readiness: Arc<tokio::sync::Mutex<()>>,
}

impl Shared {
    fn new(config: &Config, policy: Arc<Policy>, trace_mask: Arc<AtomicI64>) -> Arc<Self> {
        Arc::new(Shared {
            settings: Settings::new(config, policy),
            trace_mask,
            running: OnceLock::new(),
            history: history::History::default(),
            control: Worker::new("admin-control"),
            restores: restore::Queue::default(),
            stuck: Mutex::default(),
            readiness: Arc::default(),
            progress: Arc::default(),
        })
    }

    fn config(&self) -> Arc<Config> {
        self.running.get().map_or_else(|| self.settings.at_start.clone(), |running| running.driver.live.config())
    }

    fn policy(&self) -> Arc<Policy> {
        logins::with_digests(&self.settings.policy, &self.config())
    }

    /// For `system_properties`.
    fn properties(&self) -> Vec<(String, String)> {
        let mut properties = self.config().shown_properties();
        properties.extend(query::process_properties());
        properties.sort();
        properties
    }

    /// The server, if it can authorize a command without a quorum. Only a tree with data has the root's ACL.
    fn with_data(&self, request: &axum::extract::Request) -> Result<&Running, &'static str> {
        let loaded = self
            .running
            .get()
            .filter(|running| access::is_local_user(request) || running.driver.tree.read(Tree::zxid).0 > 0);
        self.serving().or(loaded).ok_or("this server has no data yet, so it cannot authorize the command")
    }

    /// The server, if it serves.
    fn serving(&self) -> Option<&Running> {
        self.running.get().filter(|running| running.runner.is_serving())
    }

    /// Why self-healing keeps this member from serving.
    fn guard(&self) -> Option<String> {
        self.running.get()?.driver.member(|member| member.guard().map(ToString::to_string))
    }

    /// The view that commands render while the server is still loading its data.
    fn unloaded(&self) -> View {
        View {
            trace_mask: self.trace_mask.load(Ordering::Relaxed),
            environment: Environment::of_this_process(),
            ..View::not_serving()
        }
    }
}

/// A running admin server. It ends with the other threads of the server.
pub(crate) struct AdminServer {
    shared: Arc<Shared>,
    address: SocketAddr,
    https: Option<Arc<Https>>,
}

impl AdminServer {
    /// The admin port and its TLS side, if the configuration has one. As in Apache ZooKeeper, a standalone server
    /// requires the port. A member of an ensemble, and a server without a configuration, continue without it.
    pub(in crate::server) fn endpoint(config: &Config) -> Result<Option<HttpEndpoint>, ServerError> {
        if !config.admin_enable_server {
            return Ok(None);
        }
        let https = Https::of_admin(config)?;
        if https.is_none() && config.admin_force_https {
            tracing::error!("admin.forceHttps needs ssl.quorum.keyStore.location; the admin server is disabled");
            return Ok(None);
        }
        if https.is_none() && config.admin_port_unification {
            tracing::warn!(
                "admin.portUnification needs ssl.quorum.keyStore.location; the admin server serves only plain HTTP"
            );
        }
        if config.admin_need_client_auth && !config.admin_force_https {
            tracing::warn!("admin.needClientAuth does not apply to plain HTTP; set admin.forceHttps=true");
        }
        let (host, port) = (&config.admin_server_address, config.admin_server_port);
        let is_required = !config.is_quorum() && !config.is_embedded_admin_port();
        Ok(Some((Endpoint::new("admin.serverPort", host, port, is_required), https)))
    }

    /// Binds the [`AdminServer::endpoint`] and starts the thread that serves it.
    pub(crate) fn start(
        config: &Config,
        policy: Arc<Policy>,
        trace_mask: Arc<AtomicI64>,
    ) -> Result<Option<AdminServer>, ServerError> {
        let Some((endpoint, https)) = Self::endpoint(config)? else { return Ok(None) };
        let (listener, address) = match address::bind(&endpoint, &config.admin_server_address) {
            Ok(bound) => bound,
            Err(error) if !endpoint.is_required => {
                tracing::warn!(%error, "continuing without the admin server");
                return Ok(None);
            }
            Err(error) => return Err(ServerError::Admin(error)),
        };
        let shared = Shared::new(config, policy, trace_mask);

        let serving = shared.clone();
        let tls = https.clone();
        task_thread("admin", async move {
            let idle = serving.settings.idle;
            let routes = routes::router(serving.clone());
            tokio::select! {
                () = admin_listener(idle).serve(listener, routes, tls) => {}
                () = liveness::watch(serving.clone()) => {}
                () = history::record(serving) => {}
            }
        })?;

        tracing::info!(%address, url = config.admin_command_url, "admin server started");
        Ok(Some(AdminServer { shared, address, https }))
    }

    /// Where the load reports to `/readyz`.
    pub(in crate::server) fn progress(&self) -> Arc<Progress> {
        self.shared.progress.clone()
    }

    /// The bound address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Attaches the loaded server, so that the commands that need it begin to work.
    pub(crate) fn set_running(&self, running: Running) {
        let Settings { accepts_http, accepts_https, ref command_url, .. } = self.shared.settings;
        let endpoint =
            AdminEndpoint { address: self.address, command_url: command_url.clone(), accepts_http, accepts_https };
        running.runner.admin.get_or_init(|| endpoint);
        if let Some(https) = &self.https {
            https.register(&running.driver.live, running.driver.member_stores.get());
        }
        // Starts the lookups, so that the first caller on a member's host is recognized.
        running.driver.ensemble().as_ref().map(access::member_addresses);
        assert!(self.shared.running.set(running).is_ok(), "a process loads its server once");
    }
}

impl Settings {
    fn new(config: &Config, policy: Arc<Policy>) -> Self {
        let millis = |ms: i32| u64::try_from(ms).unwrap_or(0);
        let interval = Duration::from_millis(millis(config.admin_rate_limiter_interval_ms));
        let url = config.admin_command_url.trim_end_matches('/');
        Settings {
            policy,
            command_url: if url.starts_with('/') || url.is_empty() { url.to_owned() } else { format!("/{url}") },
            trusts_forwarded_for: config.ip_auth_use_x_forwarded_for,
            page: config.admin_page_enabled,
            page_access: PageAccess::of(config),
            hides_data: config.admin_hides_data(),
            plain_port: PageAccess::of_plain_port(config),
            needs_certificate: config.ssl_client_auth == ClientAuth::Need,
            idle: Some(Duration::from_millis(millis(config.admin_idle_timeout_ms))).filter(|idle| !idle.is_zero()),
            move_leader_enabled: config.admin_move_leader_enabled,
            log_level_enabled: config.admin_log_level_enabled,
            accepts_http: !config.admin_force_https,
            accepts_https: config.admin_force_https || config.admin_port_unification,
            ensemble: page_ensemble::EnsembleView::new(config),
            relay: page_relay::Relay::default(),
            snapshot_enabled: config.admin_snapshot_enabled,
            restore_enabled: config.admin_restore_enabled,
            last_zxid: config.serialize_last_processed_zxid_enabled,
            // Apache ZooKeeper in effect treats this interval as microseconds, so existing tools rely on taking
            // snapshots more often than every five minutes.
            snapshots: restore::Rate::new(interval / 1_000),
            restores: restore::Rate::new(interval),
            at_start: Arc::new(config.clone()),
        }
    }
}

/// The listener of the admin server, which holds the port before the thread runs.
type Bound = (NamedPort, SocketAddr);
