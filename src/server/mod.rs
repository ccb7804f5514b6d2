//! The server: threads, sockets and files around the pure member core and the reactors. `src/ARCHITECTURE.md` follows a
//! request through them. Must not make protocol decisions, nor depend on the simulator or the commands.
//!
//! Each folder depends only on those before it: `net`, `security`, `disk`, `peers`, `driver`, `admin`, `clients`.
//! `start` connects them.

mod admin;
mod clients;
mod disk_threads;
mod driver;
mod full_disk;
pub(crate) mod net;
mod pause_monitor;
mod peers;
mod rehearsal;
#[cfg(test)]
mod sasl_tests;
mod start;
#[cfg(test)]
mod tests;
mod tls;
mod tree_lock;

pub use admin::http::AdminRefused;
pub use disk_threads::give_up::start_over;
pub use full_disk::wait_for_space;
pub(crate) use rehearsal::{rehearse_recovery, rehearse_settings};

use crate::config::Config;
use crate::disk::{FolderLock, StoreError};
use crate::os::clock::Clock;
use crate::telemetry::audit::{Operation, Result as AuditResult};
use crate::telemetry::metrics::Provider;
use admin::http::AdminServer;
use disk_threads::audit_log::AuditLog;
use disk_threads::rescue::Rescue;
use driver::Driver;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

/// Why a server cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The files.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The listener.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// Address and port.
        address: SocketAddr,
        /// Why.
        error: io::Error,
    },
    /// A thread or a runtime.
    #[error("cannot set up the {what}: {error}")]
    System {
        /// What was asked for.
        what: &'static str,
        /// Why not.
        error: io::Error,
    },
    /// The port of the admin server.
    #[error("{0}\nUnable to start AdminServer, exiting abnormally")]
    Admin(AdminRefused),
    /// The audit log.
    #[error("cannot write the audit log {}: {error} (audit.file)", .path.display())]
    AuditLog {
        /// Its file.
        path: std::path::PathBuf,
        /// Why not.
        error: io::Error,
    },
    /// Something that this server cannot do yet.
    #[error("{0}")]
    Unsupported(String),
    /// Keys, trust stores or what is said of them.
    #[error(transparent)]
    Tls(#[from] crate::security::tls::Flaw),
}

impl ServerError {
    /// The exit code of the original for this kind of failure.
    pub fn exit_code(&self) -> i32 {
        match self {
            ServerError::Store(error) => error.exit_code(),
            ServerError::Unsupported(_) | ServerError::Tls(_) => 2,
            ServerError::Admin(_) => 4,
            ServerError::Listen { .. } | ServerError::System { .. } | ServerError::AuditLog { .. } => 1,
        }
    }
}

/// A server that runs.
pub struct Server {
    driver: Arc<Driver>,
    address: SocketAddr,
    log_thread: JoinHandle<Result<(), StoreError>>,
    timer_thread: JoinHandle<()>,
    admin: Option<AdminServer>,
    metrics: Option<SocketAddr>,
    /// Keeps other servers and tools away from the folders.
    lock: FolderLock,
    rescue: Arc<Rescue>,
}

/// Refuses a configuration that [`Server::start`] would refuse; touches nothing.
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
        rehearsal::assert_foreseen(config, started.as_ref().err());
        started
    }

    fn try_start(config: &Config) -> Result<Server, ServerError> {
        let clock = Clock::default();
        check(config)?;
        let audit = AuditLog::open(config, clock)?.map(Arc::new);
        let server = start::start(config, clock, audit.clone());
        if let Some(audit) = audit {
            let result = if server.is_ok() { AuditResult::Success } else { AuditResult::Failure };
            audit.server(Operation::ServerStart, result);
            audit.flush();
        }
        server
    }

    /// Where the admin server listens, if there is one.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin.as_ref().map(AdminServer::address)
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where metrics are shown, if they are.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics
    }

    /// Takes no more writes, and returns when everything that was accepted is on disk and, within one tick, committed.
    /// Another server may then start on the same directories.
    pub fn stop(self) -> Result<(), ServerError> {
        self.rescue.request_stop();
        self.wait()
    }

    /// Waits until the log ends, by [`Server::closer`] or by a failure.
    pub fn wait(self) -> Result<(), ServerError> {
        let Ok(ended) = self.log_thread.join() else { std::process::abort() };
        self.driver.halt();
        let Ok(()) = self.timer_thread.join() else { std::process::abort() };
        let saved = self.rescue.save_if_lost(self.lock);
        if let Some(audit) = &self.driver.audit {
            audit.server(Operation::ServerStop, AuditResult::Invoked);
            audit.flush();
        }
        Ok(saved.and(ended)?)
    }

    /// A handle that closes the server from another thread, a signal's.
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

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn thread<R: Send + 'static>(
    name: String,
    run: impl FnOnce() -> R + Send + 'static,
) -> Result<JoinHandle<R>, ServerError> {
    std::thread::Builder::new().name(name).spawn(run).map_err(|error| ServerError::System { what: "thread", error })
}
