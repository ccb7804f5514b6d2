//! Merges the counters of all threads and the current gauges into one set of metrics, for `mntr`, the metrics port and
//! the admin server. A reactor copies its own counters on request, and the others are behind locks that are taken once
//! per batch. So the request path updates no shared metric.

use super::command_runner::{Output, Worker, listing};
use super::file_gauges::FileGauges;
use super::memory_watch;
use crate::config::Config;
use crate::consensus::rehearsal::Rehearsal;
use crate::disk::procedures::LoadTimes;
use crate::member::{Member, Mode};
use crate::reactor::{CatchUps, Reactor, ReactorStats};
use crate::security::tls;
use crate::server::admin::health::HealthView;
use crate::server::disk_threads::disk_metrics::DiskMetrics;
use crate::server::driver::Driver;
use crate::server::provider_of;
use crate::state::tree::{SEQUENCE_RESERVE, Tree};
use crate::survey::{Findings, SecretsReport, blamed_voters, failures_tolerated};
use crate::telemetry::admin::process::{Process, open_fds};
use crate::telemetry::admin::prometheus;
use crate::telemetry::log_output;
use crate::telemetry::metrics::{self, Provider, Readings};
use std::collections::{BTreeSet, HashSet};
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How long a collection waits for the reactors. One that is stuck, or busy with a huge request, cannot respond, and
/// operators need the metrics most at that time.
const REACTOR_TIMEOUT: Duration = Duration::from_secs(1);

/// Collects the metrics of a server.
pub(crate) struct Monitor {
    provider: Provider,
    /// `metricsProvider.exportJvmInfo`.
    shows_process: bool,
    /// Whether a client port may use TLS.
    serves_tls: bool,
    /// `observerMasterPort`.
    serves_observers: bool,
    pub(in crate::server::admin) files: FileGauges,
    pub(in crate::server) driver: Arc<Driver>,
    pub(in crate::server) disk_metrics: Arc<DiskMetrics>,
    /// The metric keys of earlier collections, without their values, so that a key stays once it has been exported.
    keys: Mutex<Readings>,
    /// The most recent sample of each reactor, by reactor id.
    last_samples: Mutex<Vec<Option<Arc<ReactorSample>>>>,
    /// Runs scrapes and `mntr`.
    pub(in crate::server) worker: Worker,
}

/// The counters of one reactor at one time.
struct ReactorSample {
    at: Instant,
    stats: ReactorStats,
    readings: Readings,
    watches: usize,
    waiting: usize,
    catch_ups: CatchUps,
    /// The earliest among the clients that have a session.
    certificate_expiry_s: Option<i64>,
}

impl Monitor {
    /// Also records the startup metrics in `loaded`.
    pub(crate) fn new(
        config: &Config,
        driver: Arc<Driver>,
        disk_metrics: Arc<DiskMetrics>,
        loaded: LoadTimes,
    ) -> Arc<Self> {
        disk_metrics.with(|readings| count_start(loaded, readings));
        let last_samples = Mutex::new(vec![None; driver.mailboxes.len()]);
        Arc::new(Monitor {
            provider: provider_of(config),
            shows_process: config.metrics_export_jvm_info,
            serves_tls: config.may_serve_tls(),
            serves_observers: config.observer_master_port > 0,
            files: FileGauges::new(config),
            driver,
            disk_metrics,
            keys: Mutex::new(Readings::new(provider_of(config))),
            last_samples,
            worker: Worker::new("admin-metrics"),
        })
    }

    /// Renders the Prometheus text. If `names` is not empty, only samples with those names are included.
    pub(in crate::server) async fn scrape(
        self: &Arc<Self>,
        names: HashSet<String>,
        shows_namespaces: impl FnOnce() -> bool + Send + 'static,
    ) -> io::Result<Output> {
        let monitor = self.clone();
        self.worker.run(async move { monitor.scrape_text(&names, shows_namespaces()).await }).await
    }

    async fn scrape_text(&self, names: &HashSet<String>, shows_namespaces: bool) -> String {
        let started = Instant::now();
        let process = self.process();
        let mut readings = self.readings().await;
        if !shows_namespaces {
            readings.forget_namespaces();
        }
        for (state, bytes) in [("allocated", process.heap_used), ("active", process.heap_committed)] {
            readings.set_own(metrics::HEAP_BYTES, state, bytes as f64);
        }
        self.files.readings_into(&mut readings);
        readings.set_own(metrics::DISK_FULL, "", 0.0);
        let health = HealthView::of(&self.driver);
        health.put_metrics(&mut readings);
        let blamed = blamed_voters(self.driver.rehearsal().iter().flat_map(Rehearsal::latent_failures));
        if let Some(failures) = self.driver.member(|member| redundancy(member, &health.findings, &blamed)) {
            readings.set_own(metrics::FAILURES_TOLERATED, "", failures as f64);
        }
        self.put_session_secrets(&mut readings);
        for (store, seconds) in self.certificate_expiries() {
            readings.set_own(metrics::CERTIFICATE_EXPIRY_TIMESTAMP_SECONDS, &store, seconds as f64);
        }
        if let Some(ratio) = memory_watch::resources(self.driver.budget.memory()).limit_ratio() {
            readings.set_own(metrics::MEMORY_LIMIT_RATIO, "", ratio);
        }
        readings.set_own(metrics::LOG_LINES_DROPPED_TOTAL, "", log_output::dropped_lines() as f64);
        let dropped_events = self.driver.audit.as_ref().map_or(0, |audit| audit.dropped());
        readings.set_own(metrics::AUDIT_EVENTS_DROPPED_TOTAL, "", dropped_events as f64);
        readings.set_own(metrics::THREADS, "", process.threads as f64);
        readings.set_own(metrics::REACTOR_THREADS, "", self.driver.mailboxes.len() as f64);
        readings.set_own(metrics::REACTOR_BUSY_RATIO, "mean", self.driver.reactor_load.mean());
        readings.set_own(metrics::REACTOR_BUSY_RATIO, "max", self.driver.reactor_load.max());
        readings.set_own(metrics::SCRAPE_SECONDS, "", started.elapsed().as_secs_f64());
        prometheus::filtered(prometheus::text(&readings, self.shows_process.then_some(&process)), names)
    }

    /// A standalone server exports none, because its clients reconnect to no other server.
    fn put_session_secrets(&self, readings: &mut Readings) {
        if self.driver.ensemble().is_none() {
            return;
        }

        let secrets = self.driver.session_secrets.report().unwrap_or_else(SecretsReport::stock);
        for name in &secrets.accepted {
            readings.set_own(metrics::SESSION_SECRET_ACCEPTED, name, 1.0);
        }
        for name in secrets.in_use() {
            readings.set_own(metrics::SESSION_SECRET_IN_USE, name, 1.0);
        }
    }

    /// When the certificates in use expire, in Unix time, by the setting of their key store.
    pub(super) fn certificate_expiries(&self) -> impl Iterator<Item = (String, i64)> {
        tls::expiries(&tls::server_files(&self.driver.live.config())).into_iter()
    }

    /// The process metrics. The memory budget, if there is one, is reported as the maximum heap size.
    fn process(&self) -> Process {
        let process = Process::this();
        Process { heap_max: self.driver.budget.memory().or(process.heap_max), ..process }
    }

    /// The process metrics for `mntr`, if Apache ZooKeeper would include JVM metrics with this configuration.
    pub(crate) fn shown_process(&self) -> Option<Process> {
        (self.shows_process && self.provider == Provider::Prometheus).then(|| self.process())
    }

    /// The counters of all threads, and the current gauges.
    pub(crate) async fn readings(&self) -> Readings {
        let all = self.sample_reactors().await;
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        let mut readings = keys.clone();
        let (mut stats, mut watches, mut waiting) = (ReactorStats::default(), 0, 0);
        let (mut complete, mut incomplete) = (0, 0);
        let certificate_expiry_s = all.iter().filter_map(|sample| sample.certificate_expiry_s).min();
        for sample in all {
            stats.merge(&sample.stats);
            readings.merge(&sample.readings);
            watches += sample.watches;
            waiting += sample.waiting;
            complete += sample.catch_ups.complete;
            incomplete += sample.catch_ups.incomplete;
        }
        readings.add(metrics::BYTES_RECEIVED_COUNT, stats.bytes_received as i64);
        self.disk_metrics.with(|theirs| {
            theirs.turn(self.driver.clock.now_ms());
            readings.merge(theirs);
        });
        self.driver.readings_into(&mut readings);
        *keys = readings.keys();
        drop(keys);
        self.put_refused(&stats, &mut readings);
        if let Some(seconds) = certificate_expiry_s {
            readings.set_own(metrics::CLIENT_CERTIFICATE_EXPIRY_TIMESTAMP_SECONDS, "", seconds as f64);
        }
        readings.set_own(metrics::WATCH_CATCH_UPS_TOTAL, "complete", complete as f64);
        readings.set_own(metrics::WATCH_CATCH_UPS_TOTAL, "incomplete", incomplete as f64);
        // These gauges would make a member without a leader look healthy. Apache ZooKeeper also removes them when it
        // stops serving (`ZooKeeperServer.unregisterMetrics`).
        if self.driver.is_serving() {
            self.put_connections(&stats, watches, &mut readings);
            self.put_tree(&mut readings);
        }
        self.put_member(&mut readings);
        readings.set_own(metrics::QUEUE_LENGTH, "lanes", waiting as f64);
        readings
    }

    /// Samples every reactor. For one that does not respond in time, returns its previous sample.
    async fn sample_reactors(&self) -> Vec<Arc<ReactorSample>> {
        let take_sample = |reactor: &mut Reactor| ReactorSample {
            at: Instant::now(),
            stats: reactor.stats,
            readings: reactor.readings.clone(),
            watches: reactor.watches().count(),
            waiting: reactor.waiting(),
            catch_ups: reactor.catch_ups,
            certificate_expiry_s: reactor
                .connections()
                .filter_map(|(_, connection)| connection.session().and(connection.transport.certificate_expiry_s))
                .min(),
        };
        let mut pending = Vec::new();
        for mailbox in &self.driver.mailboxes {
            let (to, from) = oneshot::channel();
            mailbox.query(Box::new(move |reactor| {
                if !to.is_closed() {
                    drop(to.send(Arc::new(take_sample(reactor))));
                }
            }));
            pending.push(from);
        }
        let (end, mut all) = (tokio::time::Instant::now() + REACTOR_TIMEOUT, Vec::new());
        for (id, from) in pending.into_iter().enumerate() {
            let sample = tokio::time::timeout_at(end, from).await.ok().and_then(Result::ok);
            let last = &mut self.last_samples.lock().unwrap_or_else(PoisonError::into_inner)[id];
            keep_newest(last, sample);
            all.extend(last.clone());
        }
        all
    }

    fn put_refused(&self, stats: &ReactorStats, readings: &mut Readings) {
        let budget = stats.refused - stats.refused_for_rate;
        for (limit, refused) in [("budget", budget), ("rate", stats.refused_for_rate)] {
            readings.set_own(metrics::REFUSED_TOTAL, limit, refused as f64);
        }
        readings.set_own(metrics::AUTH_REFUSED_TOTAL, "", stats.identities_refused as f64);
    }

    fn put_connections(&self, stats: &ReactorStats, watches: usize, readings: &mut Readings) {
        let connections = self.driver.connections();
        let mean =
            if stats.latency_count == 0 { 0.0 } else { stats.latency_sum_ms as f64 / stats.latency_count as f64 };
        readings.set(metrics::AVG_LATENCY, mean);
        let [last, least, greatest] = stats.responses.shown();
        // Apache ZooKeeper counts plaintext connections only with Netty, which it needs for TLS and does not use by
        // default.
        let plain = |arrived: u64| if self.serves_tls { arrived as i64 } else { 0 };
        for (gauge, value) in [
            (metrics::MIN_LATENCY, stats.min_latency_ms.unwrap_or(0)),
            (metrics::MAX_LATENCY, stats.max_latency_ms),
            (metrics::PACKETS_RECEIVED, stats.received as i64),
            (metrics::PACKETS_SENT, stats.sent as i64),
            (metrics::NUM_ALIVE_CONNECTIONS, connections as i64),
            (metrics::OUTSTANDING_REQUESTS, self.driver.outstanding() as i64),
            (metrics::WATCH_COUNT, watches as i64),
            (metrics::AUTH_FAILED_COUNT, self.driver.auth_failed.load(Ordering::Relaxed)),
            (metrics::OPEN_FILE_DESCRIPTOR_COUNT, open_fds() as i64),
            (metrics::MAX_FILE_DESCRIPTOR_COUNT, file_descriptors_max()),
            (metrics::UPTIME, self.driver.uptime_ms()),
            (metrics::LAST_CLIENT_RESPONSE_SIZE, last),
            (metrics::MIN_CLIENT_RESPONSE_SIZE, least),
            (metrics::MAX_CLIENT_RESPONSE_SIZE, greatest),
            (metrics::OUTSTANDING_TLS_HANDSHAKE, self.driver.handshakes.load(Ordering::Relaxed) as i64),
            (metrics::NON_MTLS_LOCAL_CONN_COUNT, plain(stats.plain_local)),
            (metrics::NON_MTLS_REMOTE_CONN_COUNT, plain(stats.plain_remote)),
        ] {
            readings.set(gauge, value);
        }
    }

    fn put_tree(&self, readings: &mut Readings) {
        let (nodes, ephemerals, bytes, sessions) = self.driver.tree.read(|tree| {
            (tree.node_count(), tree.ephemeral_count(), tree.approximate_data_size(), tree.sessions().len())
        });
        for (namespace, [count_limit, bytes_limit, count, bytes]) in listing::quotas(&self.driver.tree) {
            readings.set_for(metrics::QUOTA_COUNT_LIMIT_PER_NAMESPACE, &namespace, count_limit);
            readings.set_for(metrics::QUOTA_BYTES_LIMIT_PER_NAMESPACE, &namespace, bytes_limit);
            readings.set_for(metrics::QUOTA_COUNT_USAGE_PER_NAMESPACE, &namespace, count);
            readings.set_for(metrics::QUOTA_BYTES_USAGE_PER_NAMESPACE, &namespace, bytes);
        }
        let left = self.driver.tree.read(Tree::ending_sequences).first().map_or(SEQUENCE_RESERVE, |(left, _)| *left);
        readings.set_own(metrics::SEQUENCE_NUMBERS_LEFT, "", f64::from(left));
        let local_sessions = self.driver.member(|member| member.engine().local_sessions.len());
        for (gauge, value) in [
            (metrics::ZNODE_COUNT, nodes as i64),
            (metrics::EPHEMERALS_COUNT, ephemerals as i64),
            (metrics::APPROXIMATE_DATA_SIZE, bytes as i64),
            (metrics::GLOBAL_SESSIONS, sessions as i64),
            (metrics::LOCAL_SESSIONS, local_sessions as i64),
        ] {
            readings.set(gauge, value);
        }
    }

    fn put_member(&self, readings: &mut Readings) {
        let mode = self.driver.status().mode;
        if mode == Mode::Leading {
            let learners = self.driver.member(Member::learners);
            for (gauge, value) in [
                (metrics::LEARNERS, learners.connected),
                (metrics::SYNCED_FOLLOWERS, learners.followers),
                (metrics::SYNCED_NON_VOTING_FOLLOWERS, learners.without_vote),
                (metrics::SYNCED_OBSERVERS, learners.observers),
            ] {
                readings.set(gauge, value as i64);
            }
        }
        // Unlike in Apache ZooKeeper, this gauge also exists without a leader: an alert on quorum loss needs it then.
        if let Some(ensemble) = self.driver.ensemble() {
            readings.set(metrics::QUORUM_SIZE, ensemble.voters().count() as i64);
        }
        // Apache ZooKeeper's default provider omits this gauge on a follower that is not an observer master.
        if mode == Mode::Following && (self.serves_observers || self.provider == Provider::Prometheus) {
            readings.set(metrics::SYNCED_OBSERVERS, self.driver.member(Member::learners).observers as i64);
        }
        let led = self.driver.member(Member::leader_counts);
        readings.add(metrics::PROPOSAL_COUNT, led.proposals);
        readings.add(metrics::COMMIT_COUNT, led.commits);
        readings.add(metrics::SNAP_COUNT, led.snaps);
        readings.add(metrics::DIFF_COUNT, led.diffs);
    }
}

/// On a leader: how many more voters can fail. Sick ones do not count, nor do those that a rehearsal has blamed.
fn redundancy(member: &Member, findings: &Findings, blamed: &BTreeSet<i64>) -> Option<usize> {
    let followers = member.followers().filter(|_| member.status().mode == Mode::Leading)?;
    let is_up = |id| Some(id) == member.elected() || followers.iter().any(|(follower, _)| *follower == id);
    let is_sound = |id| findings.causes_of(id).next().is_none() && !blamed.contains(&id);
    Some(failures_tolerated(&member.configuration()?.active, |id| is_up(id) && is_sound(id)).unwrap_or(0))
}

/// Concurrent collections may receive their samples out of order. Keeping an older one would make counters decrease.
fn keep_newest(last: &mut Option<Arc<ReactorSample>>, sample: Option<Arc<ReactorSample>>) {
    if sample.as_ref().map(|sample| sample.at) >= last.as_ref().map(|last| last.at) {
        *last = sample;
    }
}

fn count_start(loaded: LoadTimes, readings: &mut Readings) {
    let LoadTimes { snapshot_ms, replay, digest_mismatches } = loaded;
    readings.record(metrics::STARTUP_SNAP_LOAD_TIME, snapshot_ms);
    if let Some((replay_ms, replayed)) = replay {
        readings.record(metrics::STARTUP_TXNS_LOAD_TIME, replay_ms);
        readings.record(metrics::STARTUP_TXNS_LOADED, replayed);
    }
    readings.record(metrics::DBINITTIME, snapshot_ms + replay.map_or(0, |(ms, _)| ms));
    readings.add(metrics::DIGEST_MISMATCHES_COUNT, digest_mismatches);
}

fn file_descriptors_max() -> i64 {
    rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .current
        .map_or(-1, |soft| i64::try_from(soft).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unresponsive_reactor_keeps_its_last_sample() {
        let fixture = crate::server::driver::tests::Unstarted::new();
        let (server, mut reactor) = (&fixture.server, fixture.reactor(0));
        let monitor =
            Monitor::new(&server.config, server.driver.clone(), server.disk_metrics.clone(), LoadTimes::default());
        reactor.stats.bytes_received = 7;
        let answer = async {
            server.driver.mailboxes[0].take_arrivals_and_queries().1.into_iter().for_each(|query| query(&mut reactor))
        };
        let (answered, ()) = tokio::join!(biased; monitor.readings(), answer);
        for readings in [answered, monitor.readings().await] {
            let found = readings.counters().find(|(counter, ..)| *counter == metrics::BYTES_RECEIVED_COUNT);
            assert_eq!(found.map(|(.., bytes)| bytes), Some(7));
        }
    }

    #[test]
    fn an_answer_that_is_read_late_replaces_no_newer_one() {
        let start = Instant::now();
        let sample = |ms| {
            let (stats, readings) = (ReactorStats::default(), Readings::new(Provider::Default));
            let (at, catch_ups) = (start + Duration::from_millis(ms), CatchUps::default());
            Some(Arc::new(ReactorSample {
                at,
                stats,
                readings,
                watches: 0,
                waiting: 0,
                catch_ups,
                certificate_expiry_s: None,
            }))
        };
        let mut last = None;
        for (answer, kept) in
            [(None, None), (sample(2), Some(2)), (sample(1), Some(2)), (None, Some(2)), (sample(3), Some(3))]
        {
            keep_newest(&mut last, answer);
            assert_eq!(last.as_ref().map(|last| last.at), kept.map(|ms| start + Duration::from_millis(ms)));
        }
    }
}
