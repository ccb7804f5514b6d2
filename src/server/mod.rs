//! A ZooKeeper server in this process. Start with [`Server::start`].

// This module has the threads, sockets and files around the pure member core and the reactors. `src/ARCHITECTURE.md`
// follows a request through them. Must not make protocol decisions, nor depend on the simulator or the commands.
//
// Each submodule depends only on those before it: `threads`, `live`, `net`, `tls`, `disk_threads`, `peers`, `driver`,
// `admin`, `clients`. `start` connects them, and `stop` ends them.

mod admin;
mod choice_watch;
mod clients;
mod confinement;
mod disk_threads;
mod driver;
mod dry_run;
mod full_disk;
mod guard;
mod live;
mod login_files;
mod net;
mod oracle;
mod pause_monitor;
mod peers;
mod preconditions;
#[cfg(test)]
mod sasl_tests;
mod session_secrets;
mod standalone_secret;
mod start;
mod stop;
#[cfg(test)]
mod tests;
mod threads;
mod tls;
mod tree_lock;

pub(crate) use crate::member::recovery_advice;
use admin::http::AdminRefused;
pub(crate) use disk_threads::restart::{start_over, waiting_server};
pub(crate) use dry_run::{DataSummary, describe_choice, describe_dispute, dry_run_recovery, dry_run_settings};
pub(crate) use full_disk::wait_for_space;
pub use guard::ServerGuard;
pub(crate) use standalone_secret::StandaloneSecret;
pub(crate) use tls::{certificate_obstacles, certificates_of_members};

use crate::config::{Config, ConfigFile, SystemProperties};
use crate::disk::{Dirs, StoreError, owner};
use crate::os::clock::Clock;
use crate::os::locked;
use crate::telemetry::audit::{Operation, Result as AuditResult};
use crate::telemetry::metrics::Provider;
use disk_threads::audit_log::AuditLog;
use start::Started;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use stop::Resources;
use threads::{Group, task_thread, thread};

/// An error that keeps a server from starting, or stops it. Its message names the cause.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Error(pub(crate) ServerError);

/// The kinds of [`Error`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServerError {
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
    /// The operating system did not provide a resource, such as a thread.
    #[error("cannot set up the {what}: {error}")]
    System {
        /// The name of the resource.
        what: &'static str,
        /// The cause of the failure.
        error: io::Error,
    },
    /// A member can bind none of its election addresses.
    #[error("cannot set up the election port: {0}")]
    ElectionPort(io::Error),
    /// A thread has failed after the start.
    #[error("cannot run the server: the thread {name} has failed: {why}")]
    Thread {
        /// The name of the thread.
        name: String,
        /// The cause of the failure.
        why: String,
    },
    /// The admin server's port cannot be bound.
    #[error("Unable to start AdminServer, exiting abnormally\n{0}")]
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

    fn system(what: &'static str) -> impl Fn(io::Error) -> ServerError {
        move |error| ServerError::System { what, error }
    }

    fn of_this_thread(why: impl std::fmt::Display) -> ServerError {
        ServerError::Thread { name: std::thread::current().name().unwrap_or_default().into(), why: why.to_string() }
    }

    /// The exit code that Apache ZooKeeper uses for this kind of failure.
    pub(crate) fn exit_code(&self) -> i32 {
        match self {
            ServerError::Store(error) => error.exit_code(),
            ServerError::Unsupported(_) => 2,
            // A store may arrive after the start, so the service manager must try again.
            ServerError::Tls(_) => 1,
            ServerError::Admin(_) => 4,
            // `ExitCode.UNABLE_TO_BIND_QUORUM_PORT`.
            ServerError::ElectionPort(_) => 14,
            ServerError::Listen { .. }
            | ServerError::System { .. }
            | ServerError::Thread { .. }
            | ServerError::AuditLog { .. } => 1,
        }
    }
}

/// A running server: standalone, or a member of an ensemble.
///
/// If it is dropped, it goes on serving and keeps its directories locked; [`Server::stop_on_drop`] changes that. It never
/// ends or restarts the process: a fatal error stops the server, and [`Server::wait`] returns it.
pub struct Server {
    started: Started,
    group: Arc<Group>,
    supervisor: JoinHandle<()>,
    #[cfg(test)]
    driver: Arc<driver::Driver>,
}

/// Checks the server list, the quorum credentials and the HTTPS settings as [`Server::start`] does. Changes no file.
pub(crate) fn check(config: &Config) -> Result<(), ServerError> {
    if config.is_quorum() {
        peers::check_listed(config)?;
        peers::authentication::Credentials::new(config)?;
    }
    tls::Https::of_admin(config)?;
    tls::Https::of_metrics(config)?;
    Ok(())
}

impl Server {
    /// Loads the data, listens and serves. Returns once clients can connect. A start that fails releases its ports,
    /// threads and directories.
    pub fn start(config: &Config) -> Result<Server, Error> {
        let mut resources = Resources::default();
        let entered = resources.group.enter();
        let started = Self::try_start(config, &mut resources);
        drop(entered);

        let server = match started {
            Ok(started) => Ok(Server {
                started,
                group: resources.group.clone(),
                #[cfg(test)]
                driver: resources.driver.clone().expect("the data is loaded"),
                supervisor: resources.supervise().map_err(Error)?,
            }),
            Err(error) => {
                resources.release_after_failed_start();
                Err(error)
            }
        };

        // Every configuration that a unit test sees refused must also be refused by `oxkeeper check`.
        #[cfg(test)]
        dry_run::assert_dry_run_fails_too(config, server.as_ref().err());
        server.map_err(Error)
    }

    fn try_start(config: &Config, resources: &mut Resources) -> Result<Started, ServerError> {
        let clock = Clock::default();
        check(config)?;
        owner::act_for_owners(&Dirs::new(&config.data_dir, Some(&config.data_log_dir)));

        let server = start::start(config, clock, resources);
        let audit = &mut resources.audit;
        // A refused start changes no file, but its event may go to the server's log.
        if audit.is_none() && config.audit_file.is_none() {
            *audit = AuditLog::open(config, clock)?.map(Arc::new);
        }
        if let Some(audit) = audit {
            let result = if server.is_ok() { AuditResult::Success } else { AuditResult::Failure };
            audit.server(Operation::ServerStart, result);
            audit.flush();
        }
        server
    }

    /// Lets `oxkeeper reload` read the files again. `config` is the configuration of the start, and `system` has the
    /// properties with which it was loaded. The first such server of a process also takes `reload`, `session` and
    /// the like on a local socket, from root and its own user if they can open its data directory.
    pub(crate) fn enable_reload(&self, config: &Config, system: &SystemProperties) {
        self.started.live.enable(ConfigFile::new(config, system));

        let _entered = self.group.enter();
        if let Some(Err(error)) = self.started.local_admin.upgrade().map(|admin| admin.listen()) {
            tracing::info!(%error, "oxkeeper reload and session reach this server only through the admin port");
        }
    }

    /// The address of the admin server, if there is one.
    ///
    /// ```
    /// # use oxkeeper::config::{Config, SystemProperties};
    /// # use oxkeeper::server::Server;
    /// use std::io::{Read, Write};
    ///
    /// let dir = tempfile::tempdir()?;
    /// let ports = "clientPort=0\nclientPortAddress=127.0.0.1\nadmin.serverPort=0\nadmin.serverAddress=127.0.0.1";
    /// let zoo_cfg = format!("{ports}\ndataDir={}", dir.path().display());
    /// let config = Config::parse(zoo_cfg.as_bytes(), &dir.path().join("zoo.cfg"), &SystemProperties::default())?;
    /// let server = Server::start(&config)?.stop_on_drop();
    ///
    /// let mut admin = std::net::TcpStream::connect(server.admin_address().expect("it is enabled by default"))?;
    /// admin.write_all(b"GET /commands/ruok HTTP/1.0\r\n\r\n")?;
    /// let mut response = String::new();
    /// admin.read_to_string(&mut response)?;
    /// assert!(response.contains("200 OK"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.started.admin_address
    }

    /// The address of the client port.
    pub fn address(&self) -> SocketAddr {
        self.started.address
    }

    /// The address of the Prometheus metrics port, if there is one.
    pub(crate) fn metrics_address(&self) -> Option<SocketAddr> {
        self.started.metrics_address
    }

    /// Rejects further writes, and returns when all accepted writes are on disk and, within one tick, committed.
    /// It waits like [`Server::wait`], so another server may then start on the same ports and directories.
    pub fn stop(self) -> Result<(), Error> {
        self.closer()();
        self.wait()
    }

    /// Returns a guard that stops the server when it is dropped.
    pub fn stop_on_drop(self) -> ServerGuard {
        ServerGuard(Some(self))
    }

    /// Blocks until a failure has stopped the server, and it has released its ports, threads and files, and last its
    /// directories.
    ///
    /// It waits for the disk without limit. A thread that still waits for a name server or another host after five
    /// seconds is left to end by itself.
    pub fn wait(self) -> Result<(), Error> {
        #[cfg(test)]
        drop(self.driver);

        self.supervisor.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        self.group.take_failure().map_err(Error)
    }

    /// Like [`Server::wait`], for a program that exits next: returns as soon as the result is known, while the server
    /// may still hold ports and directories.
    pub(crate) fn wait_for_result(self) -> Result<(), ServerError> {
        self.group.wait_until_cancelled();
        self.group.take_failure()
    }

    /// Returns a function that stops the server from another thread, such as one that handles signals.
    pub(crate) fn closer(&self) -> impl Fn() + Send + Sync + use<> {
        let rescue = self.started.rescue.clone();
        let group = Arc::downgrade(&self.group);

        move || {
            if let Some((rescue, group)) = rescue.upgrade().zip(group.upgrade()) {
                let _entered = group.enter();
                rescue.request_stop();
            }
        }
    }
}

/// The provider of metrics that a configuration names (`metricsProvider.className`).
pub(crate) fn provider_of(config: &Config) -> Provider {
    match config.metrics_provider_class.rsplit('.').next() {
        Some("PrometheusMetricsProvider") => Provider::Prometheus,
        Some("NullMetricsProvider") => Provider::None,
        _ => Provider::Default,
    }
}
