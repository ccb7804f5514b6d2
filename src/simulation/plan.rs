//! What a seed decides once: the ensemble, its configuration, the workload and the kinds of faults. Limits are small, so
//! that a run of a few hundred transactions reaches them.

use super::FaultMode;
use super::clients::{SUPER_USER, Tenant};
use super::drills::Drill;
use super::inject::{Accident, Kind};
use super::mild::{self, MildPlan};
use super::preference::PreferredLeaders;
use super::size::Size;
use super::zones::{self, Zones};
use crate::config::{Config, Ensemble};
use crate::consensus::zab::ServerId;
use crate::disk::{Filling, LogOptions};
use crate::member::Settings;
use crate::reactor;
use crate::security::auth::Policy;
use crate::state::engine::{MemberRules, Rules};
use crate::state::tree::{OwnerRules, Tree};
use crate::telemetry::metrics::Provider;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use std::sync::Arc;

pub(super) const TICK_MS: i64 = 200;
/// `initLimit`.
const INIT_MS: i64 = 2_000;
/// The longest time between two parts of a SNAP sync, as a rule.
pub(super) const STREAM_PAUSE_MS: i64 = 25;
/// An ensemble of three that grows by restarts has so many voters in the end.
pub(super) const GROWN_VOTERS: usize = 5;
/// The zxid counter of some seeds is exhausted after so many transactions.
pub(super) const SHORT_EPOCH_ZXIDS: u32 = 60;
pub(super) const CONFIG_FILE: &str = "/conf/zoo.cfg";
const OWNER_RULES: OwnerRules = OwnerRules { extended_types: true, emulate_353: false };

pub(super) fn empty_tree() -> Tree {
    Tree::new(OWNER_RULES, true)
}

/// How sessions are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sessions {
    Global,
    /// `localSessionsEnabled`.
    Local,
    /// Also `localSessionsUpgradingEnabled`.
    Upgrading,
}

#[derive(Debug, Clone)]
pub(super) struct Plan {
    pub mode: FaultMode,
    pub mild: Option<MildPlan>,
    pub is_standalone: bool,
    pub voters: usize,
    /// Quorums are those of groups and weights.
    pub grouped: bool,
    pub observers: usize,
    pub zones: Option<Zones>,
    pub preferred_leaders: Option<PreferredLeaders>,
    /// Servers that are not members yet.
    pub joiners: usize,
    /// The one of two voters that the oracle lets go on alone.
    pub oracle: Option<usize>,
    /// Clients change who votes, who observes and who is a member.
    pub reconfigures: bool,
    pub sessions: Sessions,
    pub size: Size,
    /// The first snapshot has an ephemeral node without a session.
    pub has_orphan: bool,
    /// Two more voters are added by restarts with a longer server list.
    pub grows: bool,
    pub drill: Option<Drill>,
    /// One bit for each server that has a `dataLogDir`.
    pub log_volumes: u8,
    pub scrub_pause_ms: i64,
    /// Closed ports accept a connection and then close it, as behind a proxy.
    pub has_proxy: bool,
    /// `linearizableReads.prefixes`.
    pub linearizable: Vec<String>,
    /// One bit for each server that does not announce the peer extension.
    pub stock_servers: u32,
    /// One bit for each server whose extension lacks cumulative ACKs and COMMITs, as that of an older release does.
    pub older_servers: u8,
    /// How much faster than real time each server's monotonic clock runs.
    pub drift_per_mille: [i64; 8],
    /// Monotonic clocks jump forward, which no lease survives. All other guarantees must hold.
    pub has_clock_jumps: bool,
    /// The memory that a server may use, from which its reactors derive their limits.
    pub memory_bytes: Option<u64>,
    pub settings: Settings,
    pub log: LogOptions,
    pub config: Config,
    pub policy: Arc<Policy>,

    /// The top-level znode below which clients work, or the empty string.
    pub root: &'static str,
    /// Clients also set the ACL of `/`.
    pub sets_root_acl: bool,
    pub clients: usize,
    /// How many of the clients do nothing but move between servers with writes in flight.
    pub movers: usize,
    /// The last client never writes, so a leader that cannot commit does not hold it up.
    pub has_reader: bool,
    /// The last client takes a lock and then only pings, as rarely as clients may.
    pub has_holder: bool,
    /// If set, the last client is a tenant, which the rules confine or leave free at present.
    pub tenant: Option<Tenant>,
    pub client_pause_ms: i64,
    pub session_timeout_ms: i32,
    /// Clients ask for up to a quarter more than that when they resume their sessions.
    pub varies_timeouts: bool,
    /// Clients never give up on a request, so one that is not answered shows at the end.
    pub clients_wait: bool,

    pub kinds: Vec<Kind>,
    pub fault_pause_ms: i64,
    pub faults_until: i64,
    /// They happen in turn.
    pub accidents: Vec<Accident>,
    pub accident_pause_ms: i64,
    /// The probability that a message is delayed or a vote is lost.
    pub delay: f64,
    /// Servers now and then follow or become a leader that was not elected.
    pub false_elections: bool,
    pub stream_pause_ms: i64,
    /// The longest time between two steps of a server's own snapshot. A slow one outlasts the role in which it began.
    pub snapshot_pause_ms: i64,
    /// The probability that a SNAP sync leaves the files as a Java server would.
    pub java_syncs: f64,
}

pub(super) fn one_of<T: Copy, const N: usize>(random: &mut StdRng, choices: [T; N]) -> T {
    choices[random.random_range(0..N)]
}

impl Plan {
    #[cfg(test)]
    pub(super) fn example() -> Self {
        Plan::draw(FaultMode::Strict, 0, &mut rand::SeedableRng::seed_from_u64(0))
    }

    pub(super) fn draw(mode: FaultMode, seed: u64, random: &mut StdRng) -> Self {
        let plan = Plan::draw_by_mode(mode, seed, random);

        // The other drills choose their moments, and expect the leader to stay.
        let may_prefer = !plan.is_standalone && plan.drill.is_none_or(|drill| drill == Drill::Zones);
        let preferred_leaders = (may_prefer && seed % 5 == 3).then(|| PreferredLeaders::draw(seed, plan.servers()));
        let plan = Plan { preferred_leaders, ..plan };

        // The drills and the mild mode have their own clients.
        let has_tenant = seed % 128 >= 112 && plan.drill.is_none() && plan.mild.is_none() && !plan.has_holder;
        if has_tenant { plan.with_tenant() } else { plan }
    }

    fn draw_by_mode(mode: FaultMode, seed: u64, random: &mut StdRng) -> Self {
        if mode == FaultMode::Mild {
            return mild::draw(random);
        }
        if mode == FaultMode::Strict && seed % 16 == 12 {
            return zones::draw(random);
        }
        let mut plan = Plan::draw_mixed(mode, seed, random);
        if seed % 16 == 6 && plan.drill.is_none() {
            plan.settings.epoch_zxids_max = SHORT_EPOCH_ZXIDS;
            // No sync can end if it takes longer than a whole epoch.
            plan.size = Size { znodes: 0, files: 0 };
        }
        if mode == FaultMode::Disaster {
            let force_sync = seed % 16 != 10 || plan.drill.is_some();
            plan.config.force_sync = force_sync;
            plan.log.force_sync = force_sync;
            plan.settings.force_sync = force_sync;
            return plan;
        }
        if seed % 16 == 8 {
            // Without the extension, a member must be running to close its connections in time.
            let freezes = |kind: &Kind| matches!(kind, Kind::Pause | Kind::CutThenPause | Kind::ReactorPause);
            let kinds = plan.kinds.iter().copied().filter(|kind| !freezes(kind)).chain([Kind::NarrowLink]).collect();
            return Plan { kinds, drill: None, stock_servers: 1 << random.random_range(0..3), ..plan };
        }
        if seed % 16 == 4 {
            // Sessions expire only while an ensemble has a leader for long.
            let kinds = [&[Kind::CutThenPause; 6][..], &[Kind::NarrowLink, Kind::OneWayPartition]].concat();
            let (accidents, session_timeout_ms) = (Vec::new(), one_of(random, [600, 2_000, 2_000]));
            let plan = Plan { fault_pause_ms: 1_200, faults_until: 30_000, has_clock_jumps: false, ..plan };
            return Plan { kinds, accidents, clients: 2, movers: 0, has_holder: true, session_timeout_ms, ..plan };
        }
        if plan.drill == Some(Drill::DeposedLeader) {
            // A follower's sync needs no round of pings if there are three voters, but an observer's does.
            let observers = plan.observers.max(1);
            return Plan { observers, clients: 2, movers: 0, has_reader: true, has_holder: false, ..plan };
        }
        if plan.drill == Some(Drill::LockOwner) {
            return Plan { clients: 2, movers: 0, has_clock_jumps: false, session_timeout_ms: 1_000, ..plan };
        }
        plan
    }

    pub(super) fn draw_mixed(mode: FaultMode, seed: u64, random: &mut StdRng) -> Self {
        let mut kinds: Vec<Kind> = Kind::ALL.iter().copied().filter(|_| random.random_bool(0.6)).collect();
        if kinds.is_empty() {
            kinds = Kind::ALL.to_vec();
        }
        let is_strict = mode == FaultMode::Strict;
        let (is_standalone, has_oracle) = (is_strict && seed % 16 == 3, is_strict && seed % 16 == 11);
        let (grouped, grows) = (seed % 8 == 7, seed % if is_strict { 4 } else { 16 } == 1);
        let voters = match () {
            () if grows => 3,
            () if is_standalone => 1,
            () if has_oracle => 2,
            () if grouped => 5,
            () => one_of(random, [3, 3, 3, 5]),
        };
        let fixed_drill = match () {
            () if is_strict && seed % 16 == 2 => Some(Drill::Races),
            () if is_strict && seed % 64 == 32 => Some(Drill::DeposedLeader),
            () if is_strict && seed % 32 == 16 => Some(Drill::LockOwner),
            () => None,
        };
        let may_reconfigure = voters > 2 && !grows && fixed_drill.is_none();
        let reconfigures = may_reconfigure && random.random_bool(if is_strict { 0.45 } else { 0.1 });
        let observers = if is_standalone || grows { 0 } else { one_of(random, [0, 0, 0, 0, 1, 1, 2]) };
        let has_drill = fixed_drill.is_some() || (!has_oracle && !reconfigures && random.random_bool(0.4));
        let drill = has_drill.then(|| fixed_drill.unwrap_or_else(|| Drill::draw(mode, is_standalone, random)));
        let has_accidents = voters > 2 && if is_strict { random.random_bool(0.55) } else { !has_drill };
        let mut accidents = if has_accidents { Accident::ALL.to_vec() } else { Vec::new() };
        accidents.shuffle(random);
        let root = one_of(random, ["", "/app", "/app", "/äpp"]);
        let faults_until = random.random_range(match (is_strict, has_drill) {
            (true, false) => 6_000..14_000,
            (false, true) => 1_000..2_000,
            _ => 2_500..6_500,
        });
        // Only a Java server leaves such a first snapshot, and a DIFF sync from zxid 0 would not bring it to a wiped member.
        let has_orphan = accidents.is_empty() && drill.is_none() && random.random_bool(0.25);
        let sessions = match is_standalone || random.random_bool(0.75) {
            true => Sessions::Global,
            false => one_of(random, [Sessions::Local, Sessions::Upgrading, Sessions::Upgrading]),
        };
        let config = draw_config(random, reconfigures, sessions);
        let mut settings = draw_settings(random, &config);
        settings.oracle = has_oracle;
        settings.keeper_extensions = seed % 3 == 2;
        settings.follower_commit = seed % 7 < 4;
        settings.observer_masters = (observers > 0 || reconfigures) && random.random_bool(0.5);
        let linearizable = if is_standalone { 0 } else { one_of(random, [0, 0, 3, 6]) };
        let policy = Policy::default();
        let super_digest = Some(policy.digest_algorithm.identity(SUPER_USER));
        Plan {
            is_standalone,
            voters,
            grouped,
            observers,
            zones: None,
            preferred_leaders: None,
            joiners: usize::from(reconfigures && voters + observers < 7 && random.random_bool(0.5)),
            oracle: has_oracle.then(|| random.random_range(0..2)),
            reconfigures,
            sessions,
            size: Size::draw(random),
            has_orphan,
            grows,
            drill,
            mode,
            mild: None,
            root,
            sets_root_acl: random.random_bool(0.2),
            log_volumes: one_of(random, [0, 0b1010_1010, u8::MAX]),
            scrub_pause_ms: if has_accidents || has_drill { one_of(random, [500, 2_000]) } else { 10_000 },
            has_proxy: random.random_bool(0.15),
            linearizable: Vec::from_iter((0..linearizable).map(|node| format!("{root}/n{node}"))),
            stock_servers: 0,
            older_servers: if seed.is_multiple_of(3) { (seed / 3) as u8 } else { 0 },
            drift_per_mille: std::array::from_fn(|_| one_of(random, [-10, 0, 3, 10])),
            has_clock_jumps: random.random_bool(0.15),
            memory_bytes: one_of(random, [None, Some(64 << 20), Some(512 << 20)]),
            settings,
            log: LogOptions {
                preallocate: one_of(random, [0, 4096]),
                size_limit: random.random_bool(0.3).then_some(2000),
                filling: Filling::Inline,
                ..LogOptions::default()
            },
            config,
            policy: Arc::new(Policy { super_digest, ..policy }),
            clients: random.random_range(2..=4),
            movers: one_of(random, [0, 0, 0, 1, 2]),
            has_reader: random.random_bool(0.3),
            has_holder: random.random_bool(0.2),
            tenant: None,
            client_pause_ms: random.random_range(20..100),
            session_timeout_ms: one_of(random, [1_000, 3_000, 3_000, 6_000]),
            varies_timeouts: !is_standalone && seed % 5 == 2,
            clients_wait: random.random_bool(0.3),
            kinds,
            fault_pause_ms: one_of(random, [150, 300, 600, 1_200]),
            faults_until,
            accidents,
            accident_pause_ms: one_of(random, [300, 1_000, 2_500]),
            delay: one_of(random, [0.0, 0.01, 0.05]),
            false_elections: voters > 2 && random.random_bool(0.3),
            // Now and then a SNAP sync takes longer than `initLimit`.
            stream_pause_ms: if random.random_bool(0.1) { 900 } else { STREAM_PAUSE_MS },
            snapshot_pause_ms: one_of(random, [40, 40, 40, 800]),
            java_syncs: one_of(random, [0.0, 0.1, 0.1, 0.6]),
        }
    }

    pub(super) fn member_settings(&self, n: usize) -> Settings {
        let (has_extension, is_cumulative) = (self.stock_servers >> n & 1 == 0, self.older_servers >> n & 1 == 0);
        let follower_commit = self.settings.follower_commit && is_cumulative;
        let mut settings = Settings { has_extension, is_cumulative, follower_commit, ..self.settings.clone() };

        if let Some(lists) = &self.preferred_leaders {
            lists.configure(n, &mut settings);
        }
        settings
    }

    /// A node that clients write and never read.
    pub(super) fn unread_node(&self) -> String {
        format!("{}/private", self.root)
    }

    pub(super) fn servers(&self) -> usize {
        if self.grows { GROWN_VOTERS } else { self.voters + self.observers + self.joiners }
    }

    /// The configuration of a server whose files list this ensemble.
    pub(super) fn config(&self, me: ServerId, ensemble: Ensemble) -> Config {
        let mut config = self.standalone_config(me);
        if !self.is_standalone {
            (config.more.my_id, config.more.ensemble) = (Some(me), ensemble);
        }
        config
    }

    /// The configuration of a server without server lines.
    pub(super) fn standalone_config(&self, me: ServerId) -> Config {
        let mut config = self.config.clone();
        config.data_dir = "/data".into();
        config.data_log_dir = if self.log_volumes >> (me - 1) & 1 == 1 { "/datalog".into() } else { "/data".into() };
        config.more.file = Some(CONFIG_FILE.into());
        config
    }

    pub(super) fn rules(&self, me: ServerId) -> Rules {
        let (local_sessions, upgrading) = (self.sessions != Sessions::Global, self.sessions == Sessions::Upgrading);
        Rules {
            policy: self.policy.clone(),
            owners: OWNER_RULES,
            enforce_quota: false,
            digest: true,
            close_session_paths: true,
            reconfig: self.reconfigures,
            member: (!self.is_standalone).then_some(MemberRules { me: me as u8, local_sessions, upgrading }),
        }
    }

    pub(super) fn reactor_settings(&self) -> Arc<reactor::Settings> {
        Arc::new(reactor::Settings {
            policy: self.policy.clone(),
            min_session_timeout_ms: self.session_timeout_ms,
            ensemble: !self.is_standalone,
            outstanding_max: self.config.global_outstanding_limit,
            is_outstanding_max_chosen: self.config.global_outstanding_limit != 1_000,
            linearizable: reactor::Linearizable::new(&self.linearizable),
            confinement: self.confinement(),
            keeper: Some(Default::default()),
            ..reactor::Settings::default()
        })
    }
}

pub(super) fn default_config() -> Config {
    // The simulated disk has no sparse files, so the padding after a gap takes memory.
    thread_local!(static DEFAULT: Config = Config { prealloc_size_kb: 4, ..Config::default() });
    DEFAULT.with(Config::clone)
}

fn draw_config(random: &mut StdRng, reconfigures: bool, sessions: Sessions) -> Config {
    Config {
        tick_time_ms: TICK_MS as i32,
        init_limit_ticks: (INIT_MS / TICK_MS) as i32,
        sync_limit_ticks: 5,
        reconfig_enabled: reconfigures,
        standalone_enabled: false,
        extended_types_enabled: true,
        read_only_mode: random.random_bool(if sessions == Sessions::Global { 0.1 } else { 0.6 }),
        global_outstanding_limit: one_of(random, [8, 1_000, 1_000]),
        snap_count: one_of(random, [10, 50, 200]),
        autopurge_purge_interval: crate::config::interval::Interval::of_hours(1),
        snapshot_size_factor: one_of(random, [-1.0, -1.0, 0.0, 0.0, 0.33]),
        ..default_config()
    }
}

fn draw_settings(random: &mut StdRng, config: &Config) -> Settings {
    let mut settings = Settings::new(config, one_of(random, [1, 2, 4]), Provider::default());
    (settings.health.heartbeat_ms, settings.health.unit_ms) = (50, 300);
    settings.health.leader_timeout_ms = one_of(random, [300, 300, 300, 5_000]);
    // The checks of these modes assume that every session has the timeout of the plan.
    settings.session_timeout_max_ms = 0;
    settings.read_only_after_ms = settings.read_only_after_ms.map(|_| one_of(random, [100, 400]));
    settings.observer_reconnect_delay_ms = one_of(random, [0, 100]);
    settings.observer_election_delay_ms = one_of(random, [0, 200]);
    settings.epoch_timeout_ms = random.random_bool(0.2).then_some(600);
    settings.holds_clients = random.random_bool(0.8);
    settings.audit = random.random_bool(0.2);
    settings.ack_logging_frequency = one_of(random, [0, 16]);
    settings.force_snapshot_sync = random.random_bool(0.05);
    settings.diff_syncs_max = one_of(random, [1, 100]);
    settings.snap_syncs_max = one_of(random, [1, 1, 10]);
    settings.history_max = one_of(random, [0, 2, 5, 20, 500]);
    settings.history_bytes_max = one_of(random, [0, 1_000, usize::MAX]);
    settings.diff_bytes_max = one_of(random, [100, 1_000, 4 << 20]);
    settings.unlogged_bytes_max = one_of(random, [500, 64 << 20, 64 << 20]);
    if settings.unlogged_bytes_max < 1 << 20 {
        settings.ahead_max = one_of(random, [0, 2]);
        settings.lag_bytes_max = if settings.ahead_max == 0 { 100 } else { settings.lag_bytes_max };
    }
    settings.expiry_batch_max = one_of(random, [1, 2, 1_000]);
    settings.apply_batch_max = one_of(random, [1, 3, 64]);
    settings.reaper.interval_ms = one_of(random, [100, 700]);
    settings.reaper.max_per_minute = one_of(random, [1_000, 100_000]);
    settings.reaper.never_used_ms = one_of(random, [0, 500]);
    settings
}
