//! Starts a server: loads the data, opens the ports, and connects the threads to the driver.
//! Nothing but `Server` may depend on this module.

use super::admin::command_runner::{CommandRunner, TRACE_MASK};
use super::admin::http::{AdminServer, LocalAdmin, Running, inform_watchdog};
use super::admin::monitor::Monitor;
use super::admin::{memory_watch, scrape};
use super::clients::{self, Ports};
use super::disk_threads::audit_log::AuditLog;
use super::disk_threads::disk_metrics::DiskMetrics;
use super::disk_threads::log_thread::Log;
use super::disk_threads::lost_files::Rescue;
use super::disk_threads::snapshots::Snapshotter;
use super::driver::Driver;
use super::live::Live;
use super::standalone_secret::StandaloneSecret;
use super::stop::{LogThread, Resources};
use super::threads::disk_thread;
use super::{ServerError, confinement, disk_threads, locked, net, provider_of};
use crate::config::Config;
use crate::consensus::membership::Membership;
use crate::consensus::membership::startup::{self, Refusal};
use crate::disk::procedures::{self, LoadTimes, Storage};
use crate::disk::{Disk, FolderLock, RealDisk, StoreError};
use crate::member::{Member, Recovered, Settings};
use crate::os::clock::Clock;
use crate::security::auth::sasl::Logins;
use crate::security::auth::session_password::Passwords;
use crate::security::auth::{Algorithm, Policy};
use crate::security::{logins, session_secret};
use crate::state::engine::{MemberRules, Rules};
use crate::state::tree::Tree;
use crate::wire::proto::{Zxid, path};
use std::net::SocketAddr;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Weak};
use std::time::Instant;

/// A server whose data is loaded. None of its threads runs yet, except perhaps one that writes a snapshot.
pub(super) struct Loaded {
    /// The configuration, with the membership from the data directory.
    pub config: Config,
    pub driver: Arc<Driver>,
    pub log: Arc<Log>,
    pub snapshotter: Arc<Snapshotter>,
    pub disk_metrics: Arc<DiskMetrics>,
    rescue: Arc<Rescue>,
    times: LoadTimes,
}

/// The host program's view of a running server. It keeps no port, file or tree alive.
pub(super) struct Started {
    pub address: SocketAddr,
    pub admin_address: Option<SocketAddr>,
    pub metrics_address: Option<SocketAddr>,
    pub live: Arc<Live>,
    pub local_admin: Weak<LocalAdmin>,
    pub rescue: Weak<Rescue>,
    #[cfg(test)]
    pub runner: Weak<CommandRunner>,
}

/// Opens the audit log of `resources` once no other server can be using it, so that the caller can record the outcome.
pub(super) fn start(config: &Config, clock: Clock, resources: &mut Resources) -> Result<Started, ServerError> {
    let config = &net::own_names::resolve(config);
    let started = Instant::now();
    let Security { policy, logins, passwords, confinement } = Security::load(config)?;
    super::preconditions::check_directories(config)?;
    // Bind the metrics port and start the admin server first, so that probes can connect while the data loads.
    let metrics_page = scrape::listen(config)?;
    let trace_mask = Arc::new(AtomicI64::new(TRACE_MASK));
    let admin = AdminServer::start(config, policy.clone(), trace_mask.clone())?;
    let reserved_ports = super::preconditions::reserve_ports(config)?;

    disk_threads::autopurge::before_start(config, clock);
    resources.audit = AuditLog::open(config, clock)?.map(Arc::new);

    memory_watch::warn_without_budget(config);
    *locked(&resources.lock) = Some(disk_threads::storage(config, clock).open(FolderLock::take)?);
    let Loaded { config, driver, log, snapshotter, disk_metrics, rescue, times } = load(
        config,
        clock,
        &policy,
        resources.audit.clone(),
        admin.as_ref().map(AdminServer::progress).unwrap_or_default(),
    )?;
    resources.driver = Some(driver.clone());
    driver.confinement.set(confinement);
    driver.client_record.start(&config, clock)?;
    driver.session_secrets.start(&config, passwords, standalone_secret(&config, &driver));
    let (config, storage, zxid) = (&config, snapshotter.storage(), driver.tree.read(Tree::zxid));

    // The load has emptied it, if it finished an interrupted save from memory.
    let _ = std::fs::remove_dir(storage.rescue_staging());

    drop(reserved_ports);
    let ports = Ports::open(config)?;
    let (address, secure_address) = (ports.address, ports.secure_address);
    let monitor = Monitor::new(config, driver.clone(), disk_metrics.clone(), times);
    let port = config.client_port.map_or(-1, |_| i32::from(address.port()));
    let runner = Arc::new(CommandRunner::new(config, port, storage.dirs().clone(), monitor.clone(), trace_mask));
    let budget = clients::budgets::start(config, storage.dirs(), driver.clone())?;
    let security = (policy.clone(), logins);
    let settings = clients::reactor_settings(config, storage.field_max(), security, budget.clone(), &driver);

    let (client_ports, moves) = net::port_moves::PortMoves::new(config);
    let timer = driver.start(snapshotter.clone(), disk_metrics.clone(), client_ports)?;
    let lock = resources.lock.clone();
    let log_thread = LogThread {
        log: log.clone(),
        driver: driver.clone(),
        timer,
        rescue: rescue.clone(),
        snapshotter: snapshotter.clone(),
        lock,
    };
    disk_thread("log".into(), move || log_thread.run())?;

    ports.serve(config, settings, &driver, &runner, moves)?;
    let metrics_address = metrics_page.map(|page| scrape::start(page, monitor.clone())).transpose()?;
    disk_threads::autopurge::start(snapshotter.clone(), budget)?;
    rescue.start()?;
    super::pause_monitor::start(config, disk_metrics.clone())?;
    memory_watch::start(driver.budget.clone())?;
    inform_watchdog(driver.clone())?;
    super::choice_watch::start(driver.clone(), storage.clone())?;
    disk_threads::scrubber::start(driver.clone(), log, snapshotter.clone(), disk_metrics)?;

    let running = Running::new(config, runner, snapshotter, monitor);
    admin.iter().for_each(|admin| admin.set_running(running.clone()));
    let local_admin = resources.local_admin.insert(Arc::new(LocalAdmin::new(config, policy, running.clone())));

    resources.group.take_failure()?;
    log_ready(config, address, secure_address, zxid, started);

    Ok(Started {
        address,
        admin_address: admin.as_ref().map(AdminServer::address),
        metrics_address,
        live: driver.live.clone(),
        local_admin: Arc::downgrade(local_admin),
        rescue: Arc::downgrade(&rescue),
        #[cfg(test)]
        runner: Arc::downgrade(&running.runner),
    })
}

fn standalone_secret(config: &Config, driver: &Driver) -> Option<StandaloneSecret> {
    StandaloneSecret::settle(config, || driver.tree.read(|tree| Vec::from_iter(tree.sessions().keys().copied())))
}

fn log_ready(config: &Config, address: SocketAddr, secure_address: Option<SocketAddr>, zxid: Zxid, started: Instant) {
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        address = (address.port() > 0).then(|| tracing::field::display(address)),
        secure = secure_address.map(tracing::field::display),
        data_dir = %config.data_dir.display(),
        %zxid,
        ms = started.elapsed().as_millis() as u64,
        "ready"
    );
}

/// The policy, logins, session passwords and confinement with which clients are authenticated and authorized.
pub(super) struct Security {
    policy: Arc<Policy>,
    logins: Option<Arc<Logins>>,
    passwords: Passwords,
    confinement: confinement::Setting,
}

impl Security {
    pub(super) fn load(config: &Config) -> Result<Security, ServerError> {
        // The file may arrive after the start, so this has the exit code of a temporary failure.
        let (passwords, warning) = session_secret::load(config)
            .map_err(|why| ServerError::System { what: "session passwords", error: std::io::Error::other(why) })?;
        if let Some(warning) = warning {
            tracing::warn!("{warning}");
        }

        let (confinement, warning) = confinement::load(config)
            .map_err(|why| ServerError::System { what: "confinement rules", error: std::io::Error::other(why) })?;
        if let Some(warning) = warning {
            tracing::warn!("{warning}");
        }

        Ok(Security {
            passwords,
            confinement,
            policy: policy_of(config)?,
            logins: logins::of_clients(config).map_err(|error| ServerError::login(error.0))?,
        })
    }
}

/// The state that a start recovers from the data directories.
pub(super) struct Recovery<D> {
    /// The configuration, with the membership from the data directory.
    pub config: Config,
    pub storage: Storage<D>,
    membership: Option<Membership<D>>,
    pub data: procedures::Loaded,
    start: procedures::Started,
}

/// Every step of a start that reads or repairs files. `oxkeeper check` runs it on a disk that changes nothing.
pub(super) fn recover<D: Disk>(
    disk: &D,
    config: &Config,
    storage_of: impl Fn(&Config) -> Storage<D>,
) -> Result<Recovery<D>, ServerError> {
    let storage = storage_of(config);
    let mut data = storage.load()?;
    if data.loss.is_some() {
        // Return the discarded tree's memory to the system, because other threads will allocate the leader's tree.
        crate::os::memory::release_freed();
    }
    let config_node = data.tree.get(path::CONFIG).and_then(|node| node.data());
    let config =
        startup::effective_config(disk, config, storage.dirs(), config_node).map_err(|refusal| match refusal {
            Refusal::Store(error) => error.into(),
            refusal => ServerError::Unsupported(refusal.to_string()),
        })?;
    let (storage, membership) = (storage_of(&config), open_membership(disk, &config)?);
    let start = storage.finish_start(&mut data)?;
    Ok(Recovery { config, storage, membership, data, start })
}

/// Reads the data directories, which the caller has locked, and builds the core on what they hold.
pub(super) fn load(
    config: &Config,
    clock: Clock,
    policy: &Arc<Policy>,
    audit: Option<Arc<AuditLog>>,
    progress: Arc<procedures::Progress>,
) -> Result<Loaded, ServerError> {
    // A standalone start ends a choice.
    let recorded = disk_threads::storage(config, clock).markers().state;
    let Recovery { config, storage, membership, mut data, start } =
        recover(&RealDisk, config, |config| disk_threads::storage(config, clock).with_progress(progress.clone()))?;
    storage.copy_chosen_data(recorded.as_ref(), &data.tree);

    let cores = crate::os::threads::cores();
    let reactors = super::driver::reactor_count(config.reactor_threads, cores);
    tracing::info!(reactors, cores, "threads that serve clients (reactorThreads)");

    let recovered = Recovered {
        tree: &mut data.tree,
        rules: rules(&config, &storage, policy),
        membership: membership.as_ref().map(Membership::without_files),
        is_partial: data.is_partial,
        loss: data.loss,
        markers: storage.markers(),
    };
    let now = crate::member::Stall::default().now(clock.now_us(), clock.wall_ms());
    let settings = Settings {
        config_file: config.tool_argument(),
        ..Settings::new(&config, reactors as u16, provider_of(&config))
    };
    let member = Member::new(settings, recovered, rand::random(), now);
    let driver = Arc::new(Driver::new((member, data.tree), membership, storage.clone(), reactors, clock, audit));

    let disk_metrics = Arc::new(DiskMetrics::new(provider_of(&config)));
    let snapshotter = Snapshotter::new(driver.clone(), storage, disk_metrics.clone());
    let rescue = Rescue::new(&config, driver.clone(), snapshotter.clone())?;
    start.snapshot.iter().for_each(|snapshot| snapshotter.record(snapshot));
    if start.wants_snapshot {
        snapshotter.start();
    }
    let log = Arc::new(Log::new(driver.clone(), disk_metrics.clone(), snapshotter.clone(), clock, start.unsaved));
    Ok(Loaded { config, driver, log, snapshotter, disk_metrics, rescue, times: data.times })
}

/// `None` on a standalone server.
fn open_membership<D: Disk>(disk: &D, config: &Config) -> Result<Option<Membership<D>>, StoreError> {
    let Some(me) = config.more.my_id.filter(|_| config.is_quorum()) else { return Ok(None) };
    let membership = Membership::new(disk.clone(), config, me);
    if config.dynamic_config_file.is_none() {
        membership.back_up()?;
    }
    membership.start().map(|()| Some(membership))
}

fn rules(config: &Config, storage: &Storage<RealDisk>, policy: &Arc<Policy>) -> Rules {
    Rules {
        policy: policy.clone(),
        owners: storage.owner_rules(),
        enforce_quota: config.enforce_quota,
        digest: config.digest_enabled,
        close_session_paths: config.close_session_txn_enabled,
        reconfig: config.reconfig_enabled,
        member: config.more.my_id.filter(|_| config.is_quorum()).map(|me| MemberRules {
            me: me as u8,
            local_sessions: config.local_sessions_enabled,
            upgrading: config.local_sessions_upgrading_enabled,
        }),
    }
}

fn policy_of(config: &Config) -> Result<Arc<Policy>, ServerError> {
    let schemes = config.auth_schemes();
    let enforced = if config.session_require_sasl {
        Some(vec!["sasl".to_owned()])
    } else {
        config.enforce_auth_enabled.then(|| config.enforce_auth_schemes.clone())
    };
    let policy = Policy {
        skip_acl: config.skip_acl,
        digest_enabled: config.digest_auth_enabled,
        digest_algorithm: Algorithm::parse(&config.digest_auth_algorithm)
            .map_err(|error| ServerError::Unsupported(error.to_string()))?,
        sasl: schemes.contains("sasl"),
        let_any_sasl_user: config.let_any_sasl_user_do_x.clone(),
        sasl_super_users: config.more.super_users.values().cloned().collect(),
        x509: schemes.contains("x509"),
        x509_super_user: config.x509_super_user.clone(),
        ensemble: schemes.contains("ensemble"),
        ensemble_names: (!config.ensemble_auth_names.is_empty()).then(|| config.ensemble_auth_names.clone()),
        enforced_schemes: enforced,
        ..Policy::default()
    };
    policy.validate().map_err(|error| ServerError::Unsupported(error.to_string()))?;
    Ok(logins::with_digests(&policy, config))
}
