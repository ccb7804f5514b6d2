//! A member of an ensemble: election, then leading or following, then election again, until the process ends. Each term
//! begins with the log written out and the tree at its end, so that the vote speaks of what is on disk.

use super::disk::give_up::give_up;
use super::disk::log_thread::Log;
use super::disk::snapshots::Snapshotter;
use super::known::Known;
use super::log_limit::LogLimit;
use super::member::Duties;
use super::peers::addresses::look_up;
use super::peers::leader;
use super::peers::learner::{self, Ended};
use super::peers::link::Backlog;
use super::pipeline::Pipeline;
use super::security::credentials::Credentials;
use super::{ServerError, thread};
use crate::config::Config;
use crate::consensus::zab::{ServerId, Times};
use crate::state::tree::Tree;
use crate::storage::Storage;
use crate::store::RealDisk;
use crate::telemetry::metrics;
use crate::wire::proto::{Zxid, path};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// After this time everybody has noticed that a leader cannot be reached.
const TOGETHER: Duration = Duration::from_secs(1);
/// Least time without a leader before clients may read (`QuorumPeer.run`).
const READ_ONLY_PATIENCE: Duration = Duration::from_secs(2);

/// Transactions that are retained for learners take at most this fraction of `memoryBudgetInMb`: a delete does not free them.
const HISTORY_BUDGET_DIVISOR: usize = 8;

/// What an election decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// This server leads.
    Lead,
    /// Another does.
    Follow(ServerId),
}

/// Elections as the member sees them: this server's last transaction and epoch in, a decision out.
pub trait Electing: Send {
    /// Takes part until a leader is found.
    fn elect(&mut self, last: Zxid, epoch: i64) -> Decision;
    /// The term is over: until the next election, nobody is told of a leader.
    fn rest(&mut self);
    /// The leader is known without an election; others who look are told so.
    fn appoint(&mut self, leader: ServerId);
}

/// What every term needs to know.
pub struct Setup {
    /// This server.
    pub me: ServerId,
    /// The configurations, active and proposed.
    pub known: Arc<Known>,
    /// Time to connect and to get in step.
    pub init: Duration,
    /// Time to connect (`connectToLearnerMasterLimit`), and the pause between attempts.
    pub connect: Duration,
    /// `leaderConnectDelayDuringRetryMs`.
    pub redial: Duration,
    /// `observer.reconnectDelayMs`.
    pub observer_reconnect: Duration,
    /// `observer.election.DelayMs`.
    pub observer_election: Duration,
    /// Time to be silent.
    pub sync: Duration,
    /// One tick.
    pub tick: Duration,
    /// How often the time is looked at.
    pub look: Duration,
    /// `forceSnapshotSync`.
    pub force_snapshot: bool,
    /// `leader.maxConcurrentDiffSyncs` and `leader.maxConcurrentSnapSyncs`.
    pub syncs_max: [i64; 2],
    /// Bytes that wait for all links.
    pub queued: Arc<Backlog>,
    /// Longest packet.
    pub packet_max: usize,
    /// `jute.maxbuffer`.
    pub request_max: usize,
    /// For warnings about a lost follower or observer. Unlisted ids share the key `None`.
    pub lost_learners: LogLimit<Option<ServerId>, 5>,
    /// `quorumListenOnAllIPs`.
    pub listen_on_all: bool,
    /// What members prove to each other.
    pub credentials: Arc<Credentials>,
    /// `oraclePath`.
    pub oracle: Option<PathBuf>,
    /// `observerMasterPort`: where followers serve observers.
    pub observer_port: Option<u16>,
    /// Files.
    pub(super) storage: Storage<RealDisk>,
    /// The write path.
    pub pipeline: Arc<Pipeline>,
    /// The log, for whoever has time to write it.
    pub log: Arc<Log>,
    /// Snapshots.
    pub snapshotter: Arc<Snapshotter>,
    /// `readonlymode.enabled`: how long there must be no leader before clients may read without one.
    pub read_only_after: Option<Duration>,
    /// Numbers of links.
    pub links: AtomicU64,
    /// The last leader could not be reached, for so long that others have given up on it, too.
    pub unreached: AtomicBool,
    /// What the last leader wanted to be taken back could not be: it is asked for a copy.
    pub wants_copy: AtomicBool,
    /// The last attempt at observing came to nothing: the next one goes to the leader.
    pub skips_followers: AtomicBool,
    /// Since when every leader has had an older epoch than this server's data.
    pub outrunning: Mutex<Option<Instant>>,
}

impl Setup {
    /// What a configuration says.
    pub fn new(
        config: &Config,
        credentials: Arc<Credentials>,
        known: Arc<Known>,
        pipeline: Arc<Pipeline>,
        log: Arc<Log>,
        snapshotter: Arc<Snapshotter>,
    ) -> Self {
        let tick = Duration::from_millis(u64::try_from(config.tick_time_ms).unwrap_or(2000));
        let ticks = |count: i32| tick * u32::try_from(count).unwrap_or(1).max(1);
        let millis = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let connect_limit = Some(config.connect_to_learner_master_limit_ticks).filter(|limit| *limit > 0);
        let frame = usize::try_from(config.jute_max_buffer).unwrap_or(0);
        if let Ok(budget_mb @ 1..) = usize::try_from(config.memory_budget_mb) {
            pipeline.limit_history(budget_mb.saturating_mul(1 << 20) / HISTORY_BUDGET_DIVISOR);
        }
        Setup {
            me: pipeline.me,
            known,
            look: (tick / 4).clamp(Duration::from_millis(5), Duration::from_millis(500)),
            force_snapshot: config.force_snapshot_sync,
            syncs_max: [config.leader_max_concurrent_diff_syncs, config.leader_max_concurrent_snap_syncs]
                .map(|max| i64::from(max.max(1))),
            queued: Arc::default(),
            init: ticks(config.init_limit_ticks),
            // A leader that cannot be reached waits for `initLimit` as well: who gives up at the same moment elects it again.
            connect: connect_limit.map_or(ticks(config.init_limit_ticks) / 2, ticks),
            redial: millis(config.leader_connect_delay_during_retry_ms.into()),
            observer_reconnect: millis(config.observer_reconnect_delay_ms),
            observer_election: millis(config.observer_election_delay_ms),
            sync: ticks(config.sync_limit_ticks),
            tick,
            packet_max: snapshotter.storage().packet_max(),
            request_max: frame,
            lost_learners: LogLimit::default(),
            listen_on_all: config.quorum_listen_on_all_ips,
            credentials,
            oracle: config.oracle_path.clone(),
            observer_port: u16::try_from(config.observer_master_port).ok().filter(|port| *port > 0),
            storage: snapshotter.storage().clone(),
            pipeline,
            log,
            snapshotter,
            read_only_after: config.read_only_mode.then(|| tick.max(READ_ONLY_PATIENCE)),
            links: AtomicU64::new(1),
            wants_copy: AtomicBool::new(false),
            unreached: AtomicBool::new(false),
            skips_followers: AtomicBool::new(false),
            outrunning: Mutex::new(None),
        }
    }

    /// A number for a link.
    pub fn link_id(&self) -> u64 {
        self.links.fetch_add(1, Ordering::Relaxed)
    }

    /// Times, as Zab wants them.
    pub fn times(&self) -> Times {
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Times { tick_ms: ms(self.tick), init_ms: ms(self.init), sync_ms: ms(self.sync) }
    }

    /// Where a member's quorum port is now.
    pub fn resolve(&self, member: ServerId) -> Vec<SocketAddr> {
        self.known.quorum_ports(member).iter().flat_map(|(host, port)| look_up(host, *port)).collect()
    }

    /// Where followers serve observers now, the voters in random order; the leader is among them, and does not.
    pub fn observer_ports(&self) -> Vec<(ServerId, SocketAddr)> {
        let Some(port) = self.observer_port else { return Vec::new() };
        let mut voters: Vec<ServerId> = self.known.active().voters().map(|voter| voter.id).collect();
        voters.sort_by_cached_key(|_| rand::random::<u64>());
        let of = |voter| self.resolve(voter).into_iter().map(move |at| (voter, SocketAddr::new(at.ip(), port)));
        voters.into_iter().flat_map(of).collect()
    }
}

/// What the write path does for a member. What cannot be written ends the process: it was promised to others.
pub fn duties(
    storage: Storage<RealDisk>,
    known: Arc<Known>,
    settled: Box<dyn Fn(i64) + Send + Sync>,
    voted: Box<dyn Fn(ServerId) -> Option<i64> + Send + Sync>,
) -> Duties {
    let synced = storage.clone();
    let settled = move |epoch| {
        settled(epoch);
        synced.complete_sync();
    };
    let write_epoch = move |which, epoch| {
        if let Err(error) = storage.write_epoch(which, epoch) {
            tracing::error!(%error, "cannot write the epoch file; stopping");
            give_up(&error.into());
        }
    };
    Duties { write_epoch: Box::new(write_epoch), known, settled: Box::new(settled), voted }
}

/// Runs terms on a thread of its own. What cannot be gone on from ends the process: the others are a quorum without it.
pub fn start(setup: Arc<Setup>, mut electing: Box<dyn Electing>) -> Result<(), ServerError> {
    thread("member".into(), move || {
        loop {
            // The process ends as soon as its log is written.
            if setup.pipeline.is_closed() {
                setup.pipeline.part_from_all();
                electing.rest();
                loop {
                    std::thread::park();
                }
            }
            if let Err(error) = term(&setup, &mut *electing)
                && !setup.snapshotter.close_if_files_lost()
            {
                tracing::error!(%error, "this server cannot continue as a member; stopping");
                give_up(&error);
            }
        }
    })
    .map(drop)
}

/// Waits for a random part of a time: not all observers come at once to whoever served them or leads now
/// (`Observer.waitForReconnectDelay`).
pub fn linger(longest: Duration) {
    let pause = longest.mul_f64(rand::random());
    if !pause.is_zero() {
        tracing::info!(ms = pause.as_millis() as u64, "observer waits for a random delay before it reconnects");
        std::thread::sleep(pause);
    }
}

/// Without a leader for a while, clients may read.
fn offer_reading(setup: &Arc<Setup>) -> Result<(), ServerError> {
    let Some(after) = setup.read_only_after else { return Ok(()) };
    let (pipeline, term) = (setup.pipeline.clone(), setup.pipeline.term());
    thread("read-only".into(), move || {
        std::thread::sleep(after);
        pipeline.serve_read_only(term);
    })
    .map(drop)
}

fn term(setup: &Arc<Setup>, electing: &mut dyn Electing) -> Result<(), ServerError> {
    let stopped = || {
        ServerError::Unsupported("the transaction log thread has stopped; the log is replayed at the next start".into())
    };
    electing.rest();
    if setup.unreached.swap(false, Ordering::Relaxed) {
        // Who still says that it follows that leader would lead this server back to it.
        std::thread::sleep(TOGETHER);
    }
    let last = setup.pipeline.stand_down().ok_or_else(stopped)?;
    let epochs = setup.storage.epochs(last)?;
    tracing::info!(%last, epoch = epochs.current, "LOOKING: starting leader election");
    setup.pipeline.count_event(|readings| readings.add(metrics::LOOKING_COUNT, 1));
    let looking = Instant::now();
    let decision = match setup.pipeline.take_successor() {
        // A reconfiguration has said who leads on, or there is unfinished business with the leader.
        Some(leader) => {
            let decision = if leader == setup.me { Decision::Lead } else { Decision::Follow(leader) };
            electing.appoint(leader);
            decision
        }
        None => {
            let text = |tree: &Tree| Some(tree.get(path::CONFIG)?.data()?.to_vec());
            let made = setup.pipeline.gate.read(text);
            setup.known.forget_lost(last, made.as_deref())?;
            if setup.pipeline.term() > 1 && setup.known.observes() {
                linger(setup.observer_election);
            }
            offer_reading(setup)?;
            electing.elect(last, epochs.current)
        }
    };
    // Of who votes alone, as rules that alert on elections expect (`Follower`, `Leader`).
    let took = looking.elapsed();
    if !setup.known.observes() {
        setup.pipeline.count_time(metrics::ELECTION_TIME, took);
    }
    debug_assert!(!setup.pipeline.role().serves() || setup.pipeline.is_read_only());
    setup.pipeline.set_elected(match decision {
        Decision::Lead => setup.me,
        Decision::Follow(leader) => leader,
    });
    match decision {
        Decision::Lead => {
            tracing::info!("LEADING - LEADER ELECTION TOOK - {} MS", took.as_millis());
            *setup.outrunning.lock().unwrap_or_else(PoisonError::into_inner) = None;
            match leader::lead(setup, epochs) {
                Ok(why) => tracing::warn!(why, "stepping down as leader"),
                Err(ServerError::Store(error)) => return Err(error.into()),
                Err(error) => tracing::warn!(%error, "stepping down as leader"),
            }
        }
        Decision::Follow(leader) => {
            tracing::info!(leader, "FOLLOWING - LEADER ELECTION TOOK - {} MS", took.as_millis());
            match learner::follow(setup, leader, epochs) {
                Ended::Connection(why) => tracing::warn!(leader, why, "disconnected from the leader"),
                Ended::Files(error) => return Err(error),
            }
        }
    }
    Ok(())
}
