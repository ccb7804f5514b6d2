//! The server: threads, sockets and files around the pure member core and the reactors. `src/ARCHITECTURE.md` follows a
//! request through them. Must not make protocol decisions, nor depend on the simulator or the commands.
//!
//! Each submodule depends only on those before it: `live`, `net`, `tls`, `disk_threads`, `peers`, `driver`, `admin`, `clients`.
//! `start` connects them.

mod admin;
mod clients;
mod disk_threads;
mod driver;
mod dry_run;
mod full_disk;
mod live;
mod net;
mod pause_monitor;
mod peers;
mod preconditions;
#[cfg(test)]
mod sasl_tests;
mod start;
#[cfg(test)]
mod tests;
mod tls;
mod tree_lock;

pub(crate) use crate::member::recovery_advice;
pub use admin::http::AdminRefused;
pub(crate) use disk_threads::restart::forbid_restart;
pub use disk_threads::restart::start_over;
pub(crate) use dry_run::{DataSummary, describe_choice, describe_dispute, dry_run_recovery, dry_run_settings};
pub use full_disk::wait_for_space;
pub(crate) use tls::certificate_obstacles;

use crate::config::{Config, ConfigFile, SystemProperties};
use crate::disk::{Dirs, FolderLock, StoreError, owner};
use crate::os::clock::Clock;
use crate::os::locked;
use crate::telemetry::audit::{Operation, Result as AuditResult};
use crate::telemetry::logging::CALLERS;
use crate::telemetry::metrics::Provider;
use admin::http::AdminServer;
use disk_threads::audit_log::AuditLog;
use disk_threads::lost_files::Rescue;
use driver::Driver;
use serde_json::json;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

/// An error that keeps a server from starting, or stops it.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// A data directory, snapshot or transaction log cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A port cannot be bound.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// The address that the server tried to bind.
        address: SocketAddr,
        /// The cause of the failure.
        error: io::Error,
    },
    /// The operating system did not provide a resource, such as a thread or a runtime.
    #[error("cannot set up the {what}: {error}")]
    System {
        /// The name of the resource.
        what: &'static str,
        /// The cause of the failure.
        error: io::Error,
    },
    /// The admin server's port cannot be bound.
    #[error("{0}\nUnable to start AdminServer, exiting abnormally")]
    Admin(AdminRefused),
    /// The audit log cannot be opened for writing.
    #[error("cannot write the audit log {}: {error} (audit.file)", .path.display())]
    AuditLog {
        /// The value of `audit.file`.
        path: std::path::PathBuf,
        /// The cause of the failure.
        error: io::Error,
    },
    /// The server cannot run with this configuration or data. The text gives the reason.
    #[error("{0}")]
    Unsupported(String),
    /// A key store, a trust store or a TLS setting is invalid.
    #[error(transparent)]
    Tls(#[from] crate::security::tls::Flaw),
}

impl ServerError {
    /// A JAAS file or a keytab may arrive after the start, so this has the exit code of a temporary failure.
    fn login(why: String) -> ServerError {
        ServerError::System { what: "SASL login", error: io::Error::other(why) }
    }

    /// The exit code that Apache ZooKeeper uses for this kind of failure.
    pub fn exit_code(&self) -> i32 {
        match self {
            ServerError::Store(error) => error.exit_code(),
            ServerError::Unsupported(_) => 2,
            // A store may arrive after the start, so the service manager must try again.
            ServerError::Tls(_) => 1,
            ServerError::Admin(_) => 4,
            ServerError::Listen { .. } | ServerError::System { .. } | ServerError::AuditLog { .. } => 1,
        }
    }
}

/// A running server: standalone, or a member of an ensemble. If it is dropped, it goes on serving.
pub struct Server {
    driver: Arc<Driver>,
    address: SocketAddr,
    log_thread: JoinHandle<Result<(), StoreError>>,
    timer_thread: JoinHandle<()>,
    admin: Option<AdminServer>,
    metrics: Option<SocketAddr>,
    /// Keeps other servers and offline tools from using the data directories. The log thread shares it, because a
    /// dropped server goes on serving.
    lock: Arc<Mutex<Option<FolderLock>>>,
    rescue: Arc<Rescue>,
}

/// Checks the server list, the quorum credentials and the HTTPS settings as [`Server::start`] does. Changes no file.
pub fn check(config: &Config) -> Result<(), ServerError> {
    if config.is_quorum() {
        peers::check_listed(config)?;
        peers::authentication::Credentials::new(config)?;
    }
    tls::Https::of_admin(config)?;
    tls::Https::of_metrics(config)?;
    Ok(())
}

impl Server {
    /// Loads the data, listens and serves. Returns once clients can connect.
    pub fn start(config: &Config) -> Result<Server, ServerError> {
        let started = Self::try_start(config);
        // Every configuration that a unit test sees refused must also be refused by `oxkeeper check`.
        #[cfg(test)]
        dry_run::assert_dry_run_fails_too(config, started.as_ref().err());
        started
    }

    fn try_start(config: &Config) -> Result<Server, ServerError> {
        let clock = Clock::default();
        check(config)?;
        owner::act_for_owners(&Dirs::new(&config.data_dir, Some(&config.data_log_dir)));

        let mut audit = None;
        let server = start::start(config, clock, &mut audit);
        // A refused start changes no file, but its event may go to the server's log.
        if audit.is_none() && config.audit_file.is_none() {
            audit = AuditLog::open(config, clock)?.map(Arc::new);
        }
        if let Some(audit) = audit {
            let result = if server.is_ok() { AuditResult::Success } else { AuditResult::Failure };
            audit.server(Operation::ServerStart, result);
            audit.flush();
        }
        server
    }

    /// Lets `oxkeeper reload` read the files again. `config` is the configuration of the start, and `system` has the
    /// properties with which it was loaded. `oxkeeper reload --pid` reaches the first such server of a process.
    pub fn enable_reload(&self, config: &Config, system: &SystemProperties) {
        let live = self.driver.live.clone();
        live.enable(ConfigFile::new(config, system));

        let reload = move |user, is_forced: bool| {
            let caller = format!("uid:{user}");
            let arguments = is_forced.then_some("force=true");
            tracing::info!(target: CALLERS, command = "reload", arguments, caller, "running an admin command");
            live.reload(is_forced).map_or_else(|why| json!({ "error": why }), |report| json!(report)).to_string()
        };
        if let Err(error) = crate::os::reload_socket::serve(reload) {
            tracing::info!(%error, "oxkeeper reload reaches this server only through the admin port");
        }
    }

    /// The address of the admin server, if there is one.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin.as_ref().map(AdminServer::address)
    }

    /// The address of the client port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the Prometheus metrics port, if there is one.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics
    }

    /// Rejects further writes, and returns when all accepted writes are on disk and, within one tick, committed.
    /// Another server may then start on the same directories.
    pub fn stop(self) -> Result<(), ServerError> {
        self.rescue.request_stop();
        self.wait()
    }

    /// Blocks until the server has stopped, through [`Server::closer`] or because of a failure.
    pub fn wait(self) -> Result<(), ServerError> {
        let Ok(ended) = self.log_thread.join() else { std::process::abort() };
        self.driver.halt();
        let Ok(()) = self.timer_thread.join() else { std::process::abort() };
        let saved = self.rescue.save_if_lost(locked(&self.lock).take());
        if let Some(audit) = &self.driver.audit {
            audit.server(Operation::ServerStop, AuditResult::Invoked);
            audit.flush();
        }
        Ok(saved.and(ended)?)
    }

    /// Returns a function that stops the server from another thread, such as one that handles signals.
    pub fn closer(&self) -> impl Fn() + Send + Sync + 'static {
        let rescue = self.rescue.clone();
        move || rescue.request_stop()
    }
}

/// The provider of metrics that a configuration names (`metricsProvider.className`).
fn provider_of(config: &Config) -> Provider {
    match config.metrics_provider_class.rsplit('.').next() {
        Some("PrometheusMetricsProvider") => Provider::Prometheus,
        Some("NullMetricsProvider") => Provider::None,
        _ => Provider::Default,
    }
}

fn thread<R: Send + 'static>(
    name: String,
    run: impl FnOnce() -> R + Send + 'static,
) -> Result<JoinHandle<R>, ServerError> {
    std::thread::Builder::new().name(name).spawn(run).map_err(|error| ServerError::System { what: "thread", error })
}
