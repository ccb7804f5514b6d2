//! What a seed of the mild mode decides once. The servers have the times and limits of a real configuration.

use super::trouble::{Interruption, Slowdown};
use crate::config::Config;
use crate::member::Settings;
use crate::simulation::FaultMode;
use crate::simulation::clients::{Habits, Library};
use crate::simulation::plan::{Plan, STREAM_PAUSE_MS, Sessions, default_config, one_of};
use crate::telemetry::metrics::Provider;
use rand::RngExt;
use rand::rngs::StdRng;
use std::fmt::Write;
use std::ops::Range;

/// The client that sends the bursts, unless a crowd does.
pub(crate) const WRITER: usize = 0;
/// The client that dies while it holds a lock.
pub(super) const MORTAL: usize = 1;
/// The writers that a crowd has on each server.
const CROWD_PER_SERVER: usize = 12;
/// The round trips in which a leader's admission window grows from its initial size to the burst of the largest crowd.
const ROUND_TRIPS_TO_OPEN_WINDOW: i64 = 3;
/// The most that the driver's threads, healthy disks and local links add to a request.
const JITTER_MS: i64 = 60;

/// `tickTime`, `syncLimit` and the session timeout.
const TIMES: [(i32, i32, i32); 12] = [
    (500, 5, 2_000),
    (1_000, 5, 8_000),
    (2_000, 2, 10_000),
    (2_000, 5, 4_000),
    (2_000, 5, 6_000),
    (2_000, 5, 10_000),
    (2_000, 5, 10_000),
    (2_000, 5, 10_000),
    (2_000, 5, 18_000),
    (2_000, 5, 20_000),
    (2_000, 5, 30_000),
    (3_000, 5, 30_000),
];

#[derive(Debug, Clone)]
pub(crate) struct MildPlan {
    /// The servers are dealt out to so many sites.
    sites: usize,
    /// Between two sites.
    pub(super) round_trip_ms: i64,
    /// What trouble may add to a request before it takes a quarter of the session timeout.
    request_slack_ms: i64,
    /// What trouble may add to a round trip before it takes half of `syncLimit`.
    link_slack_ms: i64,
    /// Clients also write and read a value that is large enough for its replies to be shared.
    pub has_large_value: bool,
    /// The clients that share each burst, with one write at a time each. It may be empty.
    pub(super) crowd: Range<usize>,
    pub habits: Vec<Habits>,
    pub(super) interruptions: Vec<Interruption>,
    pub(super) slowdowns: Vec<Slowdown>,
}

impl MildPlan {
    pub(crate) fn distance_ms(&self, from: usize, to: usize) -> i64 {
        if from % self.sites == to % self.sites { 0 } else { self.round_trip_ms / 2 }
    }

    /// The longest mild delay, if a request can meet it so many times.
    pub(super) fn delay_max_ms(&self, times: i64) -> i64 {
        (self.request_slack_ms / times).min(self.link_slack_ms)
    }
}

pub(crate) fn draw(random: &mut StdRng) -> Plan {
    let (tick_time_ms, sync_limit_ticks, session_timeout_ms) = one_of(random, TIMES);
    let config = Config {
        tick_time_ms,
        sync_limit_ticks,
        init_limit_ticks: 10,
        max_session_timeout_ms: 20 * tick_time_ms,
        standalone_enabled: false,
        extended_types_enabled: true,
        container_check_interval_ms: 2_000,
        snap_count: one_of(random, [200, 100_000, 100_000]),
        ..default_config()
    };

    let voters = one_of(random, [3, 3, 3, 5]);
    let observers = one_of(random, [0, 0, 0, 1, 1, 2]);
    let servers = voters + observers;
    let mut settings = Settings::new(&config, one_of(random, [1, 2, 4, 4]), Provider::default());
    settings.observer_masters = observers > 0 && random.random_bool(0.4);
    settings.follower_commit = random.random_bool(0.25);

    let mut plan = Plan {
        mode: FaultMode::Mild,
        voters,
        observers,
        joiners: 0,
        reconfigures: false,
        sessions: if random.random_bool(0.15) { Sessions::Upgrading } else { Sessions::Global },
        has_orphan: false,
        drill: None,
        scrub_pause_ms: 600_000,
        stock_servers: if random.random_bool(0.1) { 1 << random.random_range(0..servers) } else { 0 },
        has_clock_jumps: false,
        settings,
        config,
        root: "",
        linearizable: Vec::from_iter(random.random_bool(0.2).then(|| "/n0".into())),
        clients: servers + 4,
        movers: 0,
        has_holder: false,
        session_timeout_ms,
        varies_timeouts: false,
        kinds: Vec::new(),
        accidents: Vec::new(),
        delay: 0.0,
        false_elections: false,
        stream_pause_ms: STREAM_PAUSE_MS,
        // Seed 0 stands for an ensemble without groups, an oracle or older members.
        ..Plan::draw_mixed(FaultMode::Strict, 0, random)
    };
    plan.log.size_limit = None;

    let crowd_size = if random.random_bool(0.12) { CROWD_PER_SERVER * servers } else { 0 };
    let crowd = plan.clients..plan.clients + crowd_size;
    plan.clients = crowd.end;
    plan.mild = Some(draw_surroundings(&plan, crowd, random));
    plan
}

fn draw_surroundings(plan: &Plan, crowd: Range<usize>, random: &mut StdRng) -> MildPlan {
    // A write goes to the leader and back, and to a quorum and back. An observer master relays it.
    let route_round_trips = if plan.settings.observer_masters { 3 } else { 2 };
    let round_trips = route_round_trips + if crowd.is_empty() { 0 } else { ROUND_TRIPS_TO_OPEN_WINDOW };
    let request_max_ms = i64::from(plan.session_timeout_ms) / 4 - JITTER_MS;
    let round_trip_ms = one_of(random, [0, 0, 0, 0, 20, 80, 80, 200]).min(request_max_ms * 3 / 4 / round_trips);

    // A run with few kinds of trouble repeats them, and is easier to read.
    let (interruptions, slowdowns) = match random.random_range(0..10) {
        0..6 if !crowd.is_empty() => (Vec::new(), vec![Slowdown::NarrowUplink, Slowdown::NarrowLeaderLinks]),
        0..2 => (vec![Interruption::LeaderPause], Vec::new()),
        2..4 => (vec![one_of(random, Interruption::ALL)], Vec::new()),
        4..7 => (Vec::new(), vec![one_of(random, Slowdown::ALL)]),
        7 => (Interruption::ALL.to_vec(), Vec::new()),
        _ => (Interruption::ALL.to_vec(), Slowdown::ALL.to_vec()),
    };

    MildPlan {
        sites: one_of(random, [2, 3, 3]),
        round_trip_ms,
        request_slack_ms: request_max_ms - round_trips * round_trip_ms,
        link_slack_ms: plan.settings.times.sync_ms / 2 - JITTER_MS - round_trip_ms,
        has_large_value: slowdowns.is_empty() && random.random_bool(0.3),
        habits: (0..plan.clients).map(|c| draw_habits(plan, c, crowd.contains(&c), random)).collect(),
        crowd,
        interruptions,
        slowdowns,
    }
}

fn draw_habits(plan: &Plan, c: usize, is_in_crowd: bool, random: &mut StdRng) -> Habits {
    let timeout_ms = i64::from(plan.session_timeout_ms);
    // Without the extension, pings reach the leader up to half a tick late. A ping after two thirds of the timeout that is
    // delayed by a quarter has only a twelfth to spare, in Apache ZooKeeper too.
    let needs_early_pings = plan.stock_servers != 0 && timeout_ms / 12 < plan.settings.times.tick_ms;
    let library = match one_of(random, Library::ALL) {
        Library::RustCrate if needs_early_pings => Library::Java,
        library => library,
    };

    let pause_max_ms = match c {
        WRITER => Some(timeout_ms / 20),
        _ if is_in_crowd => None,
        _ => one_of(random, [None, Some(timeout_ms), Some(timeout_ms / 8)]),
    };
    // Each server has a client that stays alive.
    let home = if c > MORTAL + 2 { c % plan.servers() } else { random.random_range(0..plan.servers()) };

    Habits { library, home, knows_only_home: random.random_bool(0.3), pause_max_ms }
}

/// The ensemble and its times, in one line.
pub(super) fn summary(plan: &Plan, mild: &MildPlan) -> String {
    let Plan { voters, observers, session_timeout_ms, config, .. } = plan;
    let mut line = format!(
        "voters={voters} observers={observers} tickTime={} syncLimit={} session={session_timeout_ms} rtt={}",
        config.tick_time_ms, config.sync_limit_ticks, mild.round_trip_ms
    );

    if plan.size.znodes > 0 {
        _ = write!(line, " znodes={}", plan.size.znodes);
    }
    if mild.round_trip_ms > 0 {
        _ = write!(line, " sites={}", mild.sites);
    }
    if !mild.crowd.is_empty() {
        _ = write!(line, " writers={}", mild.crowd.len());
    }
    if plan.settings.observer_masters {
        line += " observer-masters";
    }
    if plan.sessions != Sessions::Global {
        line += " local-sessions";
    }
    if plan.stock_servers != 0 {
        _ = write!(line, " no-extension={}", plan.stock_servers.trailing_zeros() + 1);
    }
    line
}
