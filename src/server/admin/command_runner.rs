//! Answers four-letter words and admin commands: gathers what the command's table entry needs, and lets `admin` render
//! it. Commands whose cost grows with the data run on a [`Worker`]; each reactor reports its own connections.

mod json_list;
pub(in crate::server) mod listing;
mod sessions;
mod status;
mod viewer;
mod watches;
mod worker;

pub(in crate::server) use json_list::JsonList;
pub(in crate::server) use listing::ListingBudget;
pub(in crate::server) use sessions::{Purpose, Selection};
pub(in crate::server) use viewer::Viewer;
pub(in crate::server) use worker::{Output, Worker};

use super::http::Row;
use super::monitor::Monitor;
use crate::config::{self, Config, PeerType};
use crate::consensus::zab::ServerId;
use crate::disk::Dirs;
use crate::member::{Member, Mode as Role};
use crate::policy::guard::ClientPattern;
use crate::reactor::{Reactor, ReactorStats};
use crate::server::disk_threads::disk_metrics::DiskMetrics;
use crate::server::driver::{Driver, Mailbox};
use crate::server::peers::Link;
use crate::survey::{AdminEndpoint, LocalEndpoint, REHEARSAL_REQUEST, REPORT_REQUEST, TRIAL_REQUEST};
use crate::telemetry::admin::top::{TALKERS_SHOWN, Talk};
use crate::telemetry::admin::view::Extent;
use crate::telemetry::admin::view::{
    ConnectedSession, Connection, Endpoints, Ensemble, Latency, MemberSettings, Mode, Observer, Settings, Statistics,
    Voter,
};
use crate::telemetry::admin::{Effect, Part, View, environment::Environment, four_letter};
use crate::telemetry::metrics::Readings;
use crate::telemetry::talkers::{Ledger, Summary};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicI32, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::UNIX_EPOCH;
use tokio::sync::oneshot;

/// The default of ZooTrace's mask.
pub(crate) const TRACE_MASK: i64 = 306;

/// Ends a listing that exceeds its [`ListingBudget`].
const TRUNCATED: &str = "The listing is incomplete because it exceeds the size limit for admin responses";

/// Runs the four-letter words and admin commands of one server.
pub(crate) struct CommandRunner {
    settings: Settings,
    trace_mask: Arc<AtomicI64>,
    driver: Arc<Driver>,
    disk_metrics: Arc<DiskMetrics>,
    monitor: Arc<Monitor>,
    client_port: AtomicI32,
    secure_client_port: AtomicI32,
    /// The IP address of the plaintext client port, if a reconfiguration has changed it.
    moved_to: Mutex<Option<IpAddr>>,
    /// The client address that is shown for this member if its server line has none
    /// (`QuorumPeerConfig.setupClientPort`).
    client_address: Option<String>,
    /// The clients that a command has blocked. Each reactor has a copy.
    blocks: Mutex<BTreeSet<ClientPattern>>,
    /// Runs the commands that list paths. They can take seconds, so no other command queues behind them.
    listings: Worker,
    /// Runs the other commands that are too expensive for the caller's thread.
    pub(in crate::server) reports: Worker,
    /// Builds status reports, which must not queue behind other commands.
    statuses: Worker,
    /// False if status reports are turned off, or only their brief form is allowed.
    gives_full_report: bool,
    /// Tries TLS handshakes with the other members.
    trials: Worker,
    /// False only with `statusReport.enabled=false`.
    reports_findings: bool,
    /// This server was started with its secure client port in its server line.
    has_secure_line: bool,
    /// It has started with the server list in its data, and not with the configured one.
    uses_saved_list: bool,
    /// Set if there is an admin server.
    pub(in crate::server) admin: OnceLock<AdminEndpoint>,
    /// Set if this server has the local socket of its process.
    pub(in crate::server) local: OnceLock<LocalEndpoint>,
}

/// The statistics and connections of one reactor, or the sum over several.
#[derive(Default)]
struct ReactorSample {
    stats: ReactorStats,
    connections: Vec<Connection>,
    secure_connections: Vec<Connection>,
}

impl CommandRunner {
    /// `port` is the bound plaintext client port, or -1 if there is none.
    pub(crate) fn new(
        config: &Config,
        port: i32,
        dirs: Dirs,
        monitor: Arc<Monitor>,
        trace_mask: Arc<AtomicI64>,
    ) -> Self {
        CommandRunner {
            settings: Settings {
                client_port: port,
                secure_client_port: config.secure_client_port.map_or(-1, i32::from),
                data_dir: absolute(&dirs.snapshots),
                data_log_dir: absolute(&dirs.logs),
                tick_time_ms: config.tick_time_ms,
                max_client_cnxns: config.max_client_cnxns,
                min_session_timeout_ms: config.min_session_timeout_ms,
                max_session_timeout_ms: config.max_session_timeout_ms,
                client_port_listen_backlog: config.client_port_listen_backlog,
                server_id: config.more.my_id.filter(|_| config.is_quorum()).unwrap_or(0),
                member: config.is_quorum().then(|| member_settings(config, &config.more.ensemble)),
                text: config.shown_text().filter(|_| !config.is_quorum()),
            },
            trace_mask,
            driver: monitor.driver.clone(),
            disk_metrics: monitor.disk_metrics.clone(),
            monitor,
            client_port: AtomicI32::new(port),
            secure_client_port: AtomicI32::new(config.secure_client_port.map_or(-1, i32::from)),
            moved_to: Mutex::default(),
            blocks: Mutex::default(),
            listings: Worker::new("admin-listing"),
            reports: Worker::new("admin-report"),
            statuses: Worker::new("admin-status"),
            gives_full_report: config.reports_status(),
            trials: Worker::new("admin-trial"),
            reports_findings: config.status_report_enabled,
            has_secure_line: config.own_line().is_some_and(|own| own.secure_client.is_some()),
            uses_saved_list: config.more.uses_saved_list,
            admin: OnceLock::new(),
            local: OnceLock::new(),
            client_address: (port >= 0 && !config.reconfig_enabled).then(|| {
                let address = config.client_port_address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
                SocketAddr::new(address, port as u16).to_string()
            }),
        }
    }

    /// A reconfiguration has moved or closed the plain client port. Without one, only local callers count as clients.
    pub(crate) fn set_client_address(&self, address: Option<SocketAddr>) {
        self.client_port.store(address.map_or(-1, |address| address.port().into()), Ordering::Relaxed);
        let host = address.map_or(Ipv4Addr::LOCALHOST.into(), |address| address.ip());
        *self.moved_to.lock().unwrap_or_else(PoisonError::into_inner) = Some(host);
    }

    /// A reconfiguration has moved or closed the secure client port.
    pub(crate) fn set_secure_client_address(&self, address: Option<SocketAddr>) {
        self.secure_client_port.store(address.map_or(-1, |address| address.port().into()), Ordering::Relaxed);
    }

    /// The IP address of the plaintext client port, if a reconfiguration has changed it.
    pub(crate) fn moved_to(&self) -> Option<IpAddr> {
        *self.moved_to.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::server) fn has_plain_port(&self) -> bool {
        self.client_port.load(Ordering::Relaxed) >= 0
    }

    pub(in crate::server) fn has_secure_port(&self) -> bool {
        self.secure_client_port.load(Ordering::Relaxed) >= 0
    }

    /// The current settings, for `conf`.
    fn settings(&self) -> Settings {
        let mut settings = self.settings.clone();
        settings.max_client_cnxns = self.driver.live.config().max_client_cnxns;
        settings.client_port = self.client_port.load(Ordering::Relaxed);
        settings.secure_client_port = self.secure_client_port.load(Ordering::Relaxed);
        if let (Some(member), Some(ensemble)) = (&mut settings.member, self.driver.ensemble()) {
            let (init_limit, sync_limit) = (member.init_limit, member.sync_limit);
            let active = MemberSettings { init_limit, sync_limit, ..settings_of(&ensemble, settings.server_id) };
            let at_start = std::mem::replace(member, active);
            // A server that waits for `reconfig -add` is not listed, and still listens on the ports that it started
            // with.
            if member.quorum_ports.is_empty() {
                (member.quorum_ports, member.election_ports) = (at_start.quorum_ports, at_start.election_ports);
            }
            if self.driver.status().mode == Role::ReadOnly {
                // As `ReadOnlyZooKeeperServer.dumpConf`.
                member.membership = None;
            }
        }
        settings
    }

    /// Returns the response to a four-letter word. `secure` is true if the word arrived on the TLS port. The caller
    /// closes the connection after the response.
    pub(in crate::server) async fn answer(
        self: &Arc<Self>,
        word: [u8; 4],
        argument: &[u8],
        secure: bool,
        viewer: Viewer,
    ) -> Output {
        // The sequence with which a telnet client disconnects counts as a four-letter word, and gets an empty response.
        let Some(command) = four_letter::command(word) else { return String::new().into() };
        if !self.driver.live.config().four_letter_word_allowed(command.word) {
            return four_letter::not_whitelisted(command).into();
        }
        if let Err(why) = viewer.check_listing(command.parts) {
            return format!("{why}\n").into();
        }
        if [&word[..], argument].concat() == REHEARSAL_REQUEST && self.reports_findings {
            self.driver.request_rehearsal();
            return "A rehearsal was requested\n".to_owned().into();
        }
        if [&word[..], argument].concat() == TRIAL_REQUEST && self.reports_findings {
            let runner = self.clone();
            let failures = self.trials.run(async move { serde_json::json!(runner.handshake_failures()).to_string() });
            return failures.await.unwrap_or_else(|error| format!("srvr cannot start a thread: {error}\n").into());
        }
        let wants_report = [&word[..], argument].concat() == REPORT_REQUEST;
        let caller = viewer.source().map(|source| (source, secure));
        if wants_report && self.gives_full_report {
            let runner = self.clone();
            let report = self.statuses.run(async move { serde_json::json!(runner.report_for(caller)).to_string() });
            return report.await.unwrap_or_else(|error| format!("srvr cannot start a thread: {error}\n").into());
        }
        // Four-letter words describe the client port. A leader with `leaderServes=no` is "not serving" there, and shows
        // its state only through the admin server.
        let serving = self.driver.serves_clients();
        if let Some(effect) = command.effect(serving, argument) {
            viewer.log_change(command.word, None);
            self.perform(effect).await;
        }
        let findings = if wants_report { self.brief_report_lines(caller).await } else { None };
        let output = self.report(command.parts.to_vec(), viewer, move |view, warning| {
            let mut view = View { serving, ..view };
            if secure {
                view.connections = std::mem::take(&mut view.secure_connections);
            }
            let mut text = command.text(&view);
            text.extend(findings);
            text.extend(warning.map(|warning| format!("{warning}\n")));
            text
        });
        output.await.unwrap_or_else(|error| format!("{} cannot start a thread: {error}\n", command.word).into())
    }

    /// Gathers these parts for a caller and renders them, on a worker unless they are cheap. `render` also receives a
    /// warning if a listing is incomplete.
    pub(in crate::server) async fn report(
        self: &Arc<Self>,
        parts: Vec<Part>,
        viewer: Viewer,
        render: impl FnOnce(View, Option<&'static str>) -> String + Send + 'static,
    ) -> io::Result<Output> {
        let (worker, runner) = (self.worker_for(&parts), self.clone());
        let command = async move {
            let mut listing_budget = ListingBudget::new(runner.driver.budget.memory());
            let mut view = runner.view(&parts, &mut listing_budget).await;
            if parts.contains(&Part::Talk) {
                viewer.redact(&runner.driver.tree, &mut view.talk.talkers);
            }
            if parts.contains(&Part::Metrics) && !viewer.sees_namespaces(&runner.driver.tree) {
                view.metrics.forget_namespaces();
            }
            if viewer.is_untrusted {
                viewer.conceal(&runner.driver.tree, &mut view);
            }
            render(view, listing_budget.is_exceeded().then_some(TRUNCATED))
        };
        match worker {
            Some(worker) => worker.run(command).await,
            None => Ok(command.await.into()),
        }
    }

    /// `None` for the commands of health checks, such as `ruok` and `srvr`: they take constant time and never queue.
    fn worker_for(&self, parts: &[Part]) -> Option<&Worker> {
        let is_cheap = |part: &Part| {
            matches!(part, Part::Statistics | Part::Settings | Part::Ensemble | Part::Environment | Part::Properties)
        };
        match parts {
            // The other workers wait for a stalled reactor; metrics must not.
            [Part::Metrics] => Some(&self.monitor.worker),
            _ if parts.contains(&Part::Sessions) || parts.contains(&Part::Watches) => Some(&self.listings),
            _ => (!parts.iter().all(is_cheap)).then_some(&self.reports),
        }
    }

    /// Whether this server has a role in which it serves, and is not stopping.
    pub(crate) fn is_serving(&self) -> bool {
        self.driver.is_serving()
    }

    /// Applies the side effect of a command, such as `srst` or `stmk`.
    pub(crate) async fn perform(&self, effect: Effect) {
        match effect {
            Effect::SetTraceMask(mask) => self.trace_mask.store(mask, Ordering::Relaxed),
            Effect::ResetStatistics => {
                self.disk_metrics.with(Readings::reset);
                self.driver.reset_readings();
                drop(self.query_reactors(|reactor, _| reactor.reset_statistics()).await);
            }
            Effect::ResetConnections => drop(self.query_reactors(|reactor, _| reactor.reset_connections()).await),
            Effect::ResetObservers => self.driver.observers().iter().for_each(|(_, link)| link.reset_traffic()),
        }
    }

    /// A row of the admin server's history: cheap enough to be taken each second.
    pub(crate) async fn history_row(&self) -> Row {
        let sum = self.reactor_stats().await;
        let (syncs, sync_us) = self.disk_metrics.syncs();
        let of = |number: u64| number as i64;
        [
            self.driver.clock.wall_ms(),
            of(sum.received),
            of(sum.sent),
            of(sum.bytes_received),
            sum.latency_sum_ms,
            sum.latency_count,
            of(syncs),
            of(sync_us),
            self.driver.connections() as i64,
            self.driver.outstanding() as i64,
        ]
    }

    /// The sum over all reactors. It wakes no idle one.
    async fn reactor_stats(&self) -> ReactorStats {
        let mut sum = ReactorStats::default();
        let mut active = Vec::new();
        for mailbox in &self.driver.mailboxes {
            match mailbox.idle_stats() {
                Some(stats) => sum.merge(&stats),
                None => active.push(mailbox),
            }
        }

        self.query_some(active, |reactor, _| reactor.stats).await.iter().for_each(|stats| sum.merge(stats));
        sum
    }

    async fn query_reactors<R: Send + 'static>(
        &self,
        query: impl Fn(&mut Reactor, &Driver) -> R + Clone + Send + 'static,
    ) -> Vec<R> {
        self.query_some(self.driver.mailboxes.iter().collect(), query).await
    }

    /// The reactors answer at the same time.
    async fn query_some<R: Send + 'static>(
        &self,
        mailboxes: Vec<&Mailbox>,
        query: impl Fn(&mut Reactor, &Driver) -> R + Clone + Send + 'static,
    ) -> Vec<R> {
        let mut pending = Vec::new();
        for mailbox in mailboxes {
            let (to, from) = oneshot::channel();
            let query = query.clone();
            // A query that a stopped reactor leaves in its mailbox must not keep the driver alive.
            let driver = Arc::downgrade(&self.driver);
            mailbox
                .query(Box::new(move |reactor| drop(driver.upgrade().map(|driver| to.send(query(reactor, &driver))))));
            pending.push(from);
        }

        let mut answers = Vec::new();
        for from in pending {
            answers.extend(from.await);
        }
        answers
    }

    /// The parts that a command needs, without redaction.
    async fn view(&self, parts: &[Part], listing_budget: &mut ListingBudget) -> View {
        let wants = |part: Part| parts.contains(&part);
        let role = self.driver.status().mode;
        let mut view = View {
            serving: self.is_serving(),
            read_only: role == Role::ReadOnly,
            trace_mask: self.trace_mask.load(Ordering::Relaxed),
            ..View::not_serving()
        };
        let mut all = ReactorSample::default();
        if wants(Part::Connections) {
            self.query_reactors(sample_reactor).await.into_iter().for_each(|sample| all.add(sample));
        } else if wants(Part::Statistics) {
            all.stats = self.reactor_stats().await;
        }
        (view.connections, view.secure_connections) = (all.connections, all.secure_connections);
        if wants(Part::Watches) {
            view.watches = watches::listing(self, listing_budget).await;
        }
        if wants(Part::WatchSummary) {
            view.watch_summary = watches::summary(self).await;
        }
        // The ensemble and metrics parts also show this server's role. For those, the statistics are built without
        // querying the reactors.
        if [Part::Statistics, Part::Ensemble, Part::Metrics].into_iter().any(wants) {
            view.statistics = self.statistics(&all.stats, role);
        }
        if wants(Part::Sessions) {
            view.sessions = listing::sessions(&self.driver, !role.forwards() && role != Role::ReadOnly);
            view.ephemerals = listing::ephemerals(&self.driver.tree, listing_budget);
        }
        if wants(Part::Sizes) {
            view.sizes = self.monitor.files.sizes();
        }
        if wants(Part::Settings) {
            view.settings = self.settings();
        }
        if wants(Part::Digests) {
            view.digests = self.driver.member(Member::digests);
        }
        if wants(Part::Snapshot) {
            view.snapshot = self.monitor.files.newest_snapshot();
        }
        if wants(Part::Ensemble) {
            let ensemble = self.driver.ensemble().map(|ensemble| ensemble_of(self.settings.server_id, &ensemble));
            view.ensemble = ensemble.map(|ensemble| self.ensemble_now(ensemble));
        }
        if wants(Part::Environment) {
            view.environment = Environment::of_this_process();
        }
        if wants(Part::Talk) {
            view.talk = self.talk(&all.stats).await;
        }
        if wants(Part::Metrics) {
            view.metrics = self.monitor.readings().await;
            view.process = self.monitor.shown_process();
        }
        view
    }

    fn statistics(&self, stats: &ReactorStats, role: Role) -> Statistics {
        let latency = Latency {
            min: stats.min_latency_ms.unwrap_or(0),
            max: stats.max_latency_ms,
            sum: stats.latency_sum_ms,
            count: stats.latency_count as u64,
        };
        let (zxid, nodes) = self.driver.tree.read(|tree| (tree.zxid(), tree.node_count()));
        Statistics {
            latency,
            received: stats.received,
            sent: stats.sent,
            connections: self.driver.connections(),
            outstanding: self.driver.outstanding(),
            zxid,
            mode: match role {
                Role::Leading => Mode::Leader,
                Role::ReadOnly => Mode::ReadOnly,
                Role::Following => Mode::Follower,
                Role::Observing => Mode::Observer,
                _ => Mode::Standalone,
            },
            peer_state: match role {
                Role::Leading => Some("leading - broadcast".into()),
                Role::Following => Some("following - broadcast".into()),
                Role::Observing => Some("observing - broadcast".into()),
                _ => None,
            },
            observer_master: (role == Role::Observing).then(|| self.driver.member(Member::learner_master)),
            nodes,
            uptime_ms: self.driver.uptime_ms(),
            auth_failed: self.driver.auth_failed.load(Ordering::Relaxed),
            slow_syncs: self.disk_metrics.slow_syncs(),
            proposals: self.driver.member(Member::proposal_sizes).map(|[last, min, max]| Extent { last, min, max }),
        }
    }

    fn ensemble_now(&self, mut ensemble: Ensemble) -> Ensemble {
        if ensemble.own_client.is_none() {
            ensemble.own_client = self.client_address.clone();
            let own = ensemble.voters.iter_mut().find(|voter| voter.id == ensemble.my_id);
            own.into_iter().for_each(|own| own.client = self.client_address.clone());
        }
        ensemble.leader = self.driver.member(Member::elected).map(|leader| {
            let hosts = ensemble.voters.iter().find(|voter| voter.id == leader).map(|voter| &voter.quorum);
            let hosts: Vec<_> =
                hosts.into_iter().flat_map(|hosts| hosts.0.iter().map(|(host, _)| host.clone())).collect();
            (leader, hosts.join("|"))
        });
        ensemble.observers = self.driver.observers().into_iter().map(|(id, link)| observer(id, &link)).collect();
        ensemble
    }

    async fn talk(&self, stats: &ReactorStats) -> Talk {
        let mut talk = Talk {
            sessions: self.driver.tree.read(|tree| tree.sessions().len()),
            uptime_ms: self.driver.clock.now_ms(),
            now_ms: self.driver.clock.wall_ms(),
            bytes_received: stats.bytes_received,
            refused: stats.refused,
            ..Talk::default()
        };
        let mut ledgers = Vec::new();
        for (ledger, clients, watches) in self.query_reactors(sample_talkers).await {
            ledgers.extend(ledger);
            talk.clients.extend(clients);
            talk.watches.extend(watches);
        }
        talk.talkers = Summary::of(&ledgers, TALKERS_SHOWN);
        talk
    }
}

impl ReactorSample {
    fn add(&mut self, other: ReactorSample) {
        self.stats.merge(&other.stats);
        self.connections.extend(other.connections);
        self.secure_connections.extend(other.secure_connections);
    }
}

/// The top-talker ledger of one reactor, and the address and watch count of each of its sessions.
type TalkerSample = (Option<Ledger>, Vec<(i64, std::net::SocketAddr)>, Vec<(i64, usize)>);

fn sample_talkers(reactor: &mut Reactor, driver: &Driver) -> TalkerSample {
    // Include the requests since the last one-second sweep.
    reactor.count_talkers(driver.clock.now_ms());
    let clients =
        reactor.connections().filter_map(|(_, connection)| Some((connection.session()?, connection.remote())));
    let session = |number| reactor.connection(number).and_then(|connection| connection.session());
    let watches = reactor.watches().paths_by_connection();
    let watches = watches.filter(|&(_, paths)| paths > 0).filter_map(|(number, paths)| Some((session(number)?, paths)));
    (reactor.ledger().cloned(), clients.collect(), watches.collect())
}

fn sample_reactor(reactor: &mut Reactor, driver: &Driver) -> ReactorSample {
    let offset = driver.clock.wall_ms() - driver.clock.now_ms();
    let mut sample = ReactorSample { stats: reactor.stats, ..ReactorSample::default() };
    for (_, connection) in reactor.connections() {
        let port = if connection.is_secure() { &mut sample.secure_connections } else { &mut sample.connections };
        port.push(shown(connection, offset));
    }
    sample
}

fn shown(connection: &crate::reactor::Connection, offset: i64) -> Connection {
    let stats = connection.stats();
    Connection {
        remote: connection.remote(),
        reads: true,
        writes: connection.has_output(),
        queued: connection.queued(),
        received: stats.received,
        sent: stats.sent,
        established_ms: stats.established_ms + offset,
        session: connection.session().map(|id| ConnectedSession {
            id,
            last_operation: stats.last_op,
            timeout_ms: connection.timeout_ms(),
            last_cxid: stats.last_cxid,
            last_zxid: stats.last_zxid,
            last_response_ms: stats.last_response_ms,
            last_latency_ms: stats.last_latency_ms,
            latency: Latency {
                min: stats.min_latency_ms.unwrap_or(0),
                max: stats.max_latency_ms,
                sum: stats.latency_sum_ms,
                count: stats.latency_count as u64,
            },
        }),
        expires_ms: connection.heard_ms() + i64::from(connection.timeout_ms()) + offset,
    }
}

fn member_settings(config: &Config, ensemble: &config::Ensemble) -> MemberSettings {
    let id = config.more.my_id.unwrap_or_default();
    MemberSettings {
        init_limit: config.init_limit_ticks,
        sync_limit: config.sync_limit_ticks,
        ..settings_of(ensemble, id)
    }
}

/// The settings of member `id` according to a quorum configuration.
fn settings_of(ensemble: &config::Ensemble, id: ServerId) -> MemberSettings {
    let addresses = ensemble.members.get(&id).map(|member| member.addresses.as_slice()).unwrap_or_default();
    MemberSettings {
        init_limit: 0,
        sync_limit: 0,
        election_alg: 3,
        election_ports: addresses.iter().map(|address| address.election_port).collect(),
        quorum_ports: addresses.iter().map(|address| address.quorum_port).collect(),
        observer: ensemble.role(id) == PeerType::Observer,
        membership: Some(ensemble.to_string()),
    }
}

fn observer(id: ServerId, link: &Link) -> Observer {
    let (traffic, queued, queued_bytes) = link.traffic();
    Observer {
        id,
        remote: link.peer,
        established_ms: link.since.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64),
        queued,
        queued_bytes,
        received: traffic.received,
        sent: traffic.queued.saturating_sub(queued),
        requests: traffic.requests,
        last_zxid: traffic.last_zxid,
    }
}

fn ensemble_of(my_id: ServerId, ensemble: &config::Ensemble) -> Ensemble {
    let shown = |host: &config::Host| host.to_string();
    let voter = |member: &config::Member| Voter {
        id: member.id,
        quorum: Endpoints(member.addresses.iter().map(|at| (shown(&at.host), at.quorum_port)).collect()),
        election: Endpoints(member.addresses.iter().map(|at| (shown(&at.host), at.election_port)).collect()),
        client: member.client.as_ref().map(ToString::to_string),
    };
    let own = ensemble.members.get(&my_id).map(voter);
    Ensemble {
        my_id,
        own_quorum: own.as_ref().map(|own| own.quorum.clone()).unwrap_or_default(),
        own_election: own.as_ref().map(|own| own.election.clone()).unwrap_or_default(),
        own_client: own.and_then(|own| own.client),
        leader: None,
        voters: ensemble.voters().map(voter).collect(),
        observers: Vec::new(),
    }
}

fn absolute(path: &std::path::Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string()
}
