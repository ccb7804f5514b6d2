//! The server: threads, sockets and files around the pure core. The way of a request through these rooms is drawn in
//! `src/ARCHITECTURE.md`.

mod admin;
mod batch;
mod clients;
mod counts;
mod digests;
mod disk;
mod gate;
mod in_flight;
mod known;
mod local;
mod log_limit;
mod measures;
mod member;
mod own;
mod peers;
mod pipeline;
mod quorum;
mod resume;
mod security;
mod stall;
mod syncs;

#[cfg(test)]
mod promises;

pub use disk::give_up::{start_over, wait_for_space};

use crate::config::Config;
use crate::os::clock::Clock;
use crate::policy::auth::Policy;
use crate::policy::guard::PrefixRates;
use crate::policy::throttle::{
    ConnectionThrottle, ConnectionThrottleSettings, LargeRequests, RequestThrottle, SessionWeights,
};
use crate::reactor::Settings;
use crate::state::engine::{Engine, MemberRules, Reaper, ReaperRules, Rules, SessionTable};
use crate::store::{FolderLock, StoreError};
use crate::telemetry::audit::{Operation, Result as AuditResult};
use crate::telemetry::talkers;
use crate::wire::jute::Encode;
use crate::wire::proto::records::PathRequest;
use crate::wire::proto::{OpCode, session};
use admin::audit_log::AuditLog;
pub use admin::http::AdminRefused;
use admin::http::AdminServer;
use admin::monitor::Monitor;
use admin::words::Words;
use clients::client_port::ClientPort;
use clients::limits::Connections;
use clients::reactor_thread::ReactorShared;
use disk::log_thread::Log;
use disk::rescue::Rescue;
use disk::snapshots::Snapshotter;
use measures::Measures;
use pipeline::Pipeline;
use security::tls::SecurePort;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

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
    Tls(#[from] crate::os::tls::Flaw),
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

/// Entries of each sketch of top talkers: who causes more than 1/256 of the load is never missed, and everybody's
/// figure is right to that.
const TALKERS_MAX: usize = 256;

/// A server that runs.
pub struct Server {
    pipeline: Arc<Pipeline>,
    address: SocketAddr,
    log_thread: std::thread::JoinHandle<Result<(), StoreError>>,
    admin: Option<AdminServer>,
    metrics: Option<SocketAddr>,
    /// How long what was accepted may take to be committed once the server ends.
    patience: Duration,
    /// Keeps other servers and tools away from the folders.
    lock: FolderLock,
    rescue: Arc<Rescue>,
}

/// Refuses a configuration that [`Server::start`] would refuse; touches nothing.
pub fn check(config: &Config) -> Result<(), ServerError> {
    if config.is_quorum() {
        peers::election::has_line(config)?;
        security::credentials::Credentials::new(config)?;
    }
    Ok(())
}

impl Server {
    /// Loads the data, listens and serves. Returns once clients can connect.
    pub fn start(config: &Config) -> Result<Server, ServerError> {
        let clock = Clock::default();
        check(config)?;
        let audit = AuditLog::open(config, clock)?.map(Arc::new);
        let server = Self::start_audited(config, clock, audit.clone());
        if let Some(audit) = audit {
            let result = if server.is_ok() { AuditResult::Success } else { AuditResult::Failure };
            audit.server(Operation::ServerStart, result);
            audit.flush();
        }
        server
    }

    fn start_audited(config: &Config, clock: Clock, audit: Option<Arc<AuditLog>>) -> Result<Server, ServerError> {
        let config = &peers::own_names::resolve(config);
        let started = Instant::now();
        let policy = Arc::new(policy_of(config)?);
        let storage = disk::storage(config, clock);
        let (owners, dirs, field_max) = (storage.owner_rules(), storage.dirs().clone(), storage.field_max());
        let frame_max = usize::try_from(config.jute_max_buffer).unwrap_or(0);
        let lock = storage.open(FolderLock::take)?;
        let metrics_page = admin::scrape::listen(config)?;
        let trace_mask = Arc::new(AtomicI64::new(admin::words::TRACE_MASK));
        let admin = AdminServer::start(config, policy.clone(), trace_mask.clone())?;
        let mut loaded = storage.load()?;
        let config = &known::effective_config(config, &dirs, &loaded.tree)?;
        let storage = disk::storage(config, clock);

        // Session ids of a standalone server carry server id 1, as the original's do.
        let my_id = config.is_quorum().then_some(config.more.my_id).flatten();
        let first_id = session::first_id(my_id.unwrap_or(1) as u8, clock.wall_ms() as u64);
        let known = my_id.map(|me| known::Known::new(config, me).map(Arc::new)).transpose()?;
        if let Some(known) = &known {
            known.put_into(&mut loaded.tree, clock.wall_ms());
        }
        let start = storage.finish_start(&mut loaded)?;
        let tree = loaded.tree;
        let mut sessions = SessionTable::new(i64::from(config.tick_time_ms), first_id);
        for (id, timeout_ms) in tree.sessions() {
            sessions.track(*id, *timeout_ms, clock.now_ms());
        }
        let rules = Rules {
            policy: policy.clone(),
            owners,
            enforce_quota: config.enforce_quota,
            digest: config.digest_enabled,
            close_session_paths: config.close_session_txn_enabled,
            reconfig: config.reconfig_enabled,
            member: my_id.map(|me| MemberRules {
                me: me as u8,
                local_sessions: config.local_sessions_enabled,
                upgrading: config.local_sessions_upgrading_enabled,
            }),
        };
        let zxid = tree.zxid();
        let engine = Engine::new(rules, sessions, &tree);
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
        // One core is left to the log and what else runs beside the reactors.
        let reactors = cores.saturating_sub(1).clamp(1, pipeline::REACTORS_MAX);
        let throttle = ConnectionThrottle::new(connection_throttle(config), clock.now_ms());
        let mut pipeline = Pipeline::new(
            tree,
            engine,
            reactors,
            field_max,
            throttle,
            clock,
            my_id,
            usize::try_from(config.commit_log_count).unwrap_or(500),
        );
        pipeline.audit.clone_from(&audit);
        pipeline.leader_serves = config.leader_serves;
        let pipeline = Arc::new(pipeline);
        if loaded.is_partial {
            pipeline.set_partial();
        }

        pipeline.set_provider(admin::monitor::provider_of(config));
        pipeline.set_ack_logging_frequency(i64::from(config.leader_ack_logging_frequency));
        let measures = Arc::new(Measures::new(admin::monitor::provider_of(config)));
        let snapshotter = Snapshotter::new(pipeline.clone(), storage.clone(), measures.clone());
        let rescue = Rescue::new(config, pipeline.clone(), snapshotter.clone())?;
        start.snapshot.iter().for_each(|snapshot| snapshotter.record(snapshot));
        if start.wants_snapshot {
            snapshotter.start();
        }

        let (taking, digest) = (snapshotter.clone(), config.digest_enabled);
        let secure = SecurePort::open(config)?;
        let secure_address = secure.as_ref().and_then(|(port, _)| port.address);
        let (client_port, address, listeners) = ClientPort::open(config, secure_address)?;
        let member_clock = config.is_quorum().then_some(clock);
        let log =
            Arc::new(Log::new(pipeline.clone(), measures.clone(), snapshotter.clone(), member_clock, start.unsaved));
        let (writing, lone) = (log.clone(), log.clone());
        let log_thread = thread("log".into(), move || writing.run())?;
        let monitor = Monitor::new(config, pipeline.clone(), measures.clone(), loaded.times, known.clone());
        let words = Words::new(
            config,
            config.client_port.map_or(-1, |_| i32::from(address.port())),
            dirs.clone(),
            monitor.clone(),
            trace_mask,
        );
        let words = Arc::new(words);
        let shared = Arc::new(ReactorShared {
            pipeline: pipeline.clone(),
            log,
            limits: Connections::of_port(config, false),
            words: words.clone(),
            keep_alive: config.client_tcp_keep_alive,
            set_watches_max: usize::try_from(config.set_watches_max_bytes()).unwrap_or(0),
            decides: secure.as_ref().map(|(port, _)| port.clone()).filter(|_| config.client_port_unification),
            complaints: Default::default(),
        });
        if let Some((_, work)) = secure {
            let shared = shared.clone();
            thread("tls".into(), move || {
                if let Err(error) = work.run(shared) {
                    tracing::error!(%error, "the TLS listener failed; exiting");
                    std::process::exit(1);
                }
            })?;
        }
        let budget = clients::budgets::start(config, &dirs, pipeline.clone())?;
        let settings = Arc::new(Settings {
            policy,
            eager_acl_check: config.enable_eager_acl_check && config.is_quorum(),
            sasl: security::logins::of_clients(config)?,
            frame_max,
            field_max,
            min_session_timeout_ms: config.min_session_timeout_ms,
            max_session_timeout_ms: config.max_session_timeout_ms,
            sessionless_timeout_ms: i64::from(config.sessionless_cnxn_timeout_ms),
            ensemble: config.is_quorum(),
            outstanding_max: config.global_outstanding_limit,
            throttle: RequestThrottle {
                max_requests: config.request_throttle_max_requests,
                stall_time_ms: i64::from(config.request_throttle_stall_time_ms),
                drop_stale: config.request_throttle_drop_stale,
                stale_connection_check: config.request_stale_connection_check,
                stale_latency_check: config.request_stale_latency_check,
                throttled_op_wait_ms: i64::from(config.throttled_op_wait_time_ms),
            },
            large: Arc::new(LargeRequests::new(config.large_request_threshold, config.large_request_max_bytes)),
            provider: admin::monitor::provider_of(config),
            talkers: config.top_talkers_enabled.then(|| talkers::Settings {
                half_life_ms: i64::from(config.top_talkers_half_life_ms),
                prefix_depth: usize::try_from(config.top_talkers_prefix_depth).unwrap_or(1),
                capacity: TALKERS_MAX,
            }),
            audit: audit.is_some(),
            budget: budget.clone(),
            rates: clients::budgets::rates(config, clock),
            prefix_rates: Arc::new(PrefixRates::new(config.prefix_rates())),
            slow_request_ms: config.slow_request_threshold_ms.max(0),
            is_word: crate::telemetry::admin::four_letter::is_word,
        });
        if let Some(known) = &known {
            let (words, (to, wanted)) = (words.clone(), std::sync::mpsc::channel());
            thread("client-port".into(), move || {
                client_port.follow(&wanted, |address| words.set_client_address(address));
            })?;
            known.listen(Box::new(move |_, _, activated| {
                if let Some(client) = activated.client.clone() {
                    // The thread ends with this sender.
                    let _ = to.send(client);
                }
            }));
        }
        let mut listeners = Some(listeners);
        for id in 0..reactors {
            let (shared, settings, listeners) = (shared.clone(), settings.clone(), listeners.take());
            thread(format!("reactor-{id}"), move || {
                if let Err(error) = clients::reactor_thread::run(id, shared, settings, listeners) {
                    tracing::error!(%error, "a client I/O thread failed; exiting");
                    std::process::exit(1);
                }
            })?;
        }
        if let (Some(me), Some(known)) = (my_id, known) {
            let mut election = Box::new(peers::election::Election::start(config, me)?);
            let (handle, newer, voted) = (election.handle(), known.clone(), pipeline.clone());
            known.listen(Box::new(move |active, proposed, _| handle.install(active, proposed)));
            // Nobody leads while this server looks for a leader.
            election.take_newer(Box::new(move |ensemble| {
                if let Err(error) = voted.take_up(ensemble, &newer) {
                    tracing::error!(%error, "cannot write the ensemble configuration; stopping this member");
                    disk::give_up::give_up(&error.into());
                }
            }));
            let setup =
                quorum::Setup::new(config, election.credentials(), known.clone(), pipeline.clone(), lone, taking);
            pipeline.set_duties(quorum::duties(storage, known, election.settle(), election.voted()));
            let leading = pipeline.clone();
            election.on_desertion(Box::new(move |desertion| leading.deserted(desertion)));
            quorum::start(Arc::new(setup), election)?;
        }
        let purging = snapshotter.clone();
        let metrics = metrics_page.map(|page| admin::scrape::start(page, monitor.clone())).transpose()?;
        if let Some(admin) = &admin {
            admin.set_running(admin::http::Running {
                words,
                pipeline: pipeline.clone(),
                snapshotter,
                monitor,
                measures: measures.clone(),
                owners,
                digest,
                ensemble: config.is_quorum(),
            });
        }
        // Their clients could not speak until now, and the snapshot before may have taken longer than they last.
        pipeline.engine(|engine| engine.sessions.touch_all(clock.now_ms()));
        start_ticking(config, pipeline.clone(), measures)?;
        disk::autopurge::start(config, purging, budget)?;
        rescue.start()?;
        tracing::info!(
            version = env!("CARGO_PKG_VERSION"),
            address = (address.port() > 0).then(|| tracing::field::display(address)),
            secure = secure_address.map(tracing::field::display),
            data_dir = %config.data_dir.display(),
            %zxid,
            ms = started.elapsed().as_millis() as u64,
            "ready"
        );
        let patience = Duration::from_millis(u64::try_from(config.tick_time_ms).unwrap_or(0));
        Ok(Server { pipeline, address, log_thread, admin, metrics, patience, lock, rescue })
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
    pub fn stop(self) -> Result<(), ServerError> {
        self.rescue.request_stop();
        self.wait()
    }

    /// Waits until the log ends, by [`Server::closer`] or by a failure.
    pub fn wait(self) -> Result<(), ServerError> {
        let Ok(ended) = self.log_thread.join() else { std::process::abort() };
        if ended.is_ok() {
            self.pipeline.settle(self.patience);
        }
        let saved = self.rescue.save_if_lost(self.lock);
        if let Some(audit) = &self.pipeline.audit {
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

fn connection_throttle(config: &Config) -> ConnectionThrottleSettings {
    ConnectionThrottleSettings {
        tokens: config.connection_throttle_tokens,
        fill_time_ms: config.connection_throttle_fill_time_ms,
        fill_count: config.connection_throttle_fill_count,
        freeze_time_ms: config.connection_throttle_freeze_time_ms,
        drop_increase: config.connection_throttle_drop_increase,
        drop_decrease: config.connection_throttle_drop_decrease,
        decrease_ratio: config.connection_throttle_decrease_ratio,
        weights: config.connection_throttle_weight_enabled.then(|| {
            SessionWeights::new(
                config.connection_throttle_global_session_weight,
                config.connection_throttle_local_session_weight,
                config.connection_throttle_renew_session_weight,
            )
        }),
    }
}

fn policy_of(config: &Config) -> Result<Policy, ServerError> {
    let schemes = config.auth_schemes();
    let enforced = if config.session_require_sasl {
        Some(vec!["sasl".to_owned()])
    } else {
        config.enforce_auth_enabled.then(|| config.enforce_auth_schemes.clone())
    };
    let policy = Policy {
        skip_acl: config.skip_acl,
        digest_enabled: config.digest_auth_enabled,
        digest_algorithm: crate::policy::auth::Algorithm::parse(&config.digest_auth_algorithm)
            .map_err(|error| ServerError::Unsupported(error.to_string()))?,
        super_digest: config.super_digest.as_ref().map(|digest| digest.expose().to_owned()),
        sasl: schemes.contains("sasl"),
        let_any_sasl_user: config.let_any_sasl_user_do_x.clone(),
        sasl_super_users: config.more.super_users.values().cloned().collect(),
        x509: schemes.contains("x509"),
        x509_super_user: config.x509_super_user.clone(),
        ensemble: schemes.contains("ensemble"),
        ensemble_names: (!config.ensemble_auth_names.is_empty()).then(|| config.ensemble_auth_names.clone()),
        enforced_schemes: enforced,
    };
    policy.validate().map_err(|error| ServerError::Unsupported(error.to_string()))?;
    Ok(policy)
}

/// Expires sessions at each tick, lets quantiles forget, and looks for containers and TTL nodes that are done.
fn start_ticking(config: &Config, pipeline: Arc<Pipeline>, measures: Arc<Measures>) -> Result<(), ServerError> {
    let tick_ms = i64::from(config.tick_time_ms);
    let sync_ms = tick_ms * i64::from(config.sync_limit_ticks.max(1));
    let rules = ReaperRules {
        interval_ms: u64::try_from(config.container_check_interval_ms).unwrap_or(0).max(1),
        max_per_minute: u32::try_from(config.container_max_per_minute).unwrap_or(0).max(1),
        never_used_ms: config.container_max_never_used_interval_ms,
    };
    let reaping = pipeline.clone();
    thread("sessions".into(), move || {
        loop {
            let slept_ms = pipeline.clock.now_ms();
            let planned_ms = (slept_ms / tick_ms + 1) * tick_ms;
            std::thread::sleep(pipeline.clock.until(planned_ms));
            let now_ms = pipeline.clock.now_ms();
            pipeline.stall.wakes(slept_ms, planned_ms, now_ms);
            let heard_ms = pipeline.stall.heard_until(now_ms);
            if heard_ms < now_ms {
                pipeline.speak_up();
                pipeline.let_go(pipeline.stall.deaf_for(now_ms), sync_ms);
            }
            pipeline.expire_local_sessions(heard_ms);
            // Whoever is late with it forgets what is new along with what is old: scrapes may be rare.
            pipeline.count_event(|readings| readings.turn(now_ms));
            measures.with(|readings| readings.turn(now_ms));
            pipeline.expire_sessions(heard_ms);
        }
    })?;
    thread("containers".into(), move || {
        let pause = Duration::from_millis(60_000 / u64::from(rules.max_per_minute));
        loop {
            std::thread::sleep(Duration::from_millis(rules.interval_ms));
            if !reaping.judges() {
                continue;
            }
            let now_ms = reaping.clock.wall_ms();
            let candidates = reaping.gate.read(Reaper::candidates);
            let due = |some| reaping.gate.read(|tree| Reaper::due(tree, &rules, some, now_ms));
            let mut paths: Vec<String> = candidates.chunks(Reaper::VISIT).flat_map(due).collect();
            paths.sort_unstable();
            for path in paths {
                let now_ms = reaping.clock.wall_ms();
                if !reaping.gate.read(|tree| Reaper::is_due(tree, &rules, &path, now_ms)) {
                    continue;
                }
                tracing::debug!(path, "deleting an empty container or expired TTL node");
                let body = PathRequest { path: Some(path.into()) }.to_bytes();
                reaping.submit_own(&[(0, OpCode::DELETE_CONTAINER, body)]);
                std::thread::sleep(pause);
            }
        }
    })
    .map(drop)
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn thread<R: Send + 'static>(
    name: String,
    run: impl FnOnce() -> R + Send + 'static,
) -> Result<std::thread::JoinHandle<R>, ServerError> {
    std::thread::Builder::new().name(name).spawn(run).map_err(|error| ServerError::System { what: "thread", error })
}
