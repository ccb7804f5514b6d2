//! The injector of the mild mode. Trouble comes in episodes of at most two parts, which share one budget of delay. The
//! quiet time after an episode is longer than that budget, so no request meets two episodes.

use super::hand_over::Trouble;
use super::plan::{MildPlan, WRITER};
use super::trade::{Silence, Trade};
use crate::simulation::clients::Burst;
use crate::simulation::coverage::Fault;
use crate::simulation::delays::{Bandwidth, Bottleneck, Lag};
use crate::simulation::phases::Run;
use crate::simulation::world::World;

/// The bandwidth that each narrow link has for heartbeats and the ordinary workload, beside that for the burst.
const BACKGROUND_BYTES_PER_SECOND: i64 = 2_000;

/// Something stops, and its length is its delay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interruption {
    LeaderPause,
    MemberPause,
    PauseOfAll,
    /// Three short pauses of the leader.
    Stutter,
    MemberLinksStall,
    AllLinksStall,
    DiskStall,
    AllDisksStall,
}

impl Interruption {
    pub(super) const ALL: [Self; 8] = [
        Self::LeaderPause,
        Self::MemberPause,
        Self::PauseOfAll,
        Self::Stutter,
        Self::MemberLinksStall,
        Self::AllLinksStall,
        Self::DiskStall,
        Self::AllDisksStall,
    ];
}

/// Something is slow for a long time, with a bounded delay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Slowdown {
    Lag,
    SlowDisk,
    AllDisksSlow,
    NarrowUplink,
    NarrowLeaderLinks,
    NarrowDownlink,
}

impl Slowdown {
    pub(super) const ALL: [Self; 6] = [
        Self::Lag,
        Self::SlowDisk,
        Self::AllDisksSlow,
        Self::NarrowUplink,
        Self::NarrowLeaderLinks,
        Self::NarrowDownlink,
    ];
}

/// A part of an episode's budget.
#[derive(Clone, Copy)]
struct Share<'a> {
    plan: &'a MildPlan,
    percent: i64,
}

impl Share<'_> {
    /// The length of a delay that a request can meet so many times.
    fn delay_ms(self, times: i64) -> i64 {
        (self.plan.delay_max_ms(times) * self.percent / 100).max(1)
    }
}

impl Run {
    /// Runs one episode and the quiet time after it.
    pub(super) fn run_episode(&mut self, plan: &MildPlan) {
        let world = &mut self.world;
        let timeout_ms = i64::from(world.plan.session_timeout_ms);
        let total = if world.chance(0.5) { world.range(85, 100) } else { world.range(20, 85) };
        let first = world.range(5, total - 5);
        let [whole, first, second] = [total, first, total - first].map(|percent| Share { plan, percent });
        world.harms.begin_episode();
        let latent = world.begin_latent_trouble(plan);

        match (pick(world, &plan.slowdowns), pick(world, &plan.interruptions)) {
            (Some(slowdown), interruption) => {
                let length_ms = slow_down(world, slowdown, if interruption.is_some() { first } else { whole });
                let before_ms = world.range(0, length_ms);
                self.run_for(before_ms);

                if let Some(interruption) = interruption {
                    self.world.count(Fault::MildOverlap);
                    self.interrupt(interruption, second);
                }
                self.run_for(length_ms - before_ms);
                end_slowdown(&mut self.world);
            }
            (None, Some(interruption)) => {
                let other =
                    pick(world, &plan.interruptions).filter(|other| *other != interruption && world.chance(0.4));
                self.interrupt(interruption, if other.is_some() { first } else { whole });

                if let Some(other) = other {
                    self.interrupt(other, second);
                }
            }
            (None, None) => unreachable!("a plan has some trouble"),
        }

        let quiet_ms = self.world.range(timeout_ms / 4, timeout_ms * 3 / 4);
        self.run_for(quiet_ms);
        if let Some(latent) = latent {
            self.world.end_latent_trouble(latent);
        }
    }

    /// Returns when the interruption is over.
    fn interrupt(&mut self, kind: Interruption, share: Share<'_>) {
        let world = &mut self.world;
        let target = match kind {
            Interruption::LeaderPause | Interruption::Stutter => Some(world.history.newest_leader()),
            Interruption::MemberPause => Some(learner(world)),
            Interruption::MemberLinksStall | Interruption::DiskStall => Some(any_member(world)),
            Interruption::PauseOfAll | Interruption::AllLinksStall | Interruption::AllDisksStall => None,
        };
        let length_ms = share.delay_ms(1);
        announce(world, &kind, target, length_ms);

        let parts = if kind == Interruption::Stutter { 3 } else { 1 };
        for part in 0..parts {
            let running_ms = if part == 0 { 0 } else { self.world.range(20, 1_000) };
            self.run_for(running_ms);

            stop(&mut self.world, kind, target, length_ms / parts);
            self.run_for(length_ms / parts);
        }
        self.world.journal.announce(self.world.now, format_args!("TROUBLE ends: {kind:?}"));
    }
}

fn stop(world: &mut World, kind: Interruption, target: Option<usize>, length_ms: i64) {
    if target == Some(world.history.newest_leader()) && kind != Interruption::DiskStall {
        note_silent_leader(world, length_ms);
    }

    world.note_trouble(Trouble::Delay);
    let until = world.now + length_ms;
    for n in members(world, target) {
        match kind {
            Interruption::LeaderPause
            | Interruption::MemberPause
            | Interruption::PauseOfAll
            | Interruption::Stutter => {
                world.count(Fault::MildPause);
                world.pause(n, until);
            }
            Interruption::DiskStall | Interruption::AllDisksStall => {
                world.count(Fault::MildDiskStall);
                world.nodes[n].hangs_until = until;
            }
            Interruption::MemberLinksStall | Interruption::AllLinksStall => {
                world.count(Fault::MildLinkStall);
                for (from, to) in members(world, None).flat_map(|other| [(n, other), (other, n)]) {
                    // Each direction resumes with its own retransmission.
                    let early_ms = world.range(0, length_ms / 5);
                    world.delays.stall(from, to, until - early_ms);
                }
            }
        }
    }
}

fn note_silent_leader(world: &mut World, length_ms: i64) {
    let leader = world.history.newest_leader();
    let epoch = world.history.newest_epoch();
    let silence = Silence { leader, epoch, since: world.now, length_ms };

    if let Some(trade) = world.delays.lag.and_then(|lag| Trade::of(&world.plan, lag, silence)) {
        world.journal.announce(world.now, format_args!("        allows {trade:?}"));
        world.harms.trade = Some(trade);
    }
}

/// Begins a slowdown, and returns how long it is to last.
fn slow_down(world: &mut World, kind: Slowdown, share: Share<'_>) -> i64 {
    let leader = world.history.newest_leader();
    let timeout_ms = i64::from(world.plan.session_timeout_ms);
    let length_ms = world.range(timeout_ms / 4, timeout_ms * 3 / 2);
    world.note_trouble(Trouble::Delay);

    let (n, bottleneck) = match kind {
        Slowdown::Lag => {
            lag(world, share);
            return length_ms;
        }
        Slowdown::SlowDisk | Slowdown::AllDisksSlow => {
            slow_disks(world, kind, share);
            return length_ms;
        }
        Slowdown::NarrowUplink => (leader, Bottleneck::Uplink(leader)),
        Slowdown::NarrowLeaderLinks => (leader, Bottleneck::LinksFrom(leader)),
        Slowdown::NarrowDownlink => {
            let n = learner(world);
            (n, Bottleneck::Downlink(n))
        }
    };

    // A PROPOSAL and its COMMIT both wait only if the leader keeps the queue full, as one without the extension may.
    let times = if n == leader && world.plan.stock_servers == 0 { 1 } else { crossings(world, n, share) };
    let wait_max_ms = share.delay_ms(times);
    announce(world, &kind, Some(n), wait_max_ms);
    narrow(world, share.plan, bottleneck, wait_max_ms);

    // A short queue means a fast link, and many writes to simulate.
    length_ms.min(8 * wait_max_ms)
}

/// How many round trips of one write may use the links of this member.
fn crossings(world: &World, n: usize, share: Share<'_>) -> i64 {
    // After an interruption, any voter may lead.
    let may_lead = n == world.history.newest_leader() || !share.plan.interruptions.is_empty();
    if n < world.plan.voters && (may_lead || world.plan.settings.observer_masters) { 2 } else { 1 }
}

fn lag(world: &mut World, share: Share<'_>) {
    let member = if world.chance(0.15) { world.history.newest_leader() } else { learner(world) };
    let round_trip_ms = share.delay_ms(crossings(world, member, share));
    announce(world, &Slowdown::Lag, Some(member), round_trip_ms);

    let inbound_ms = [round_trip_ms, round_trip_ms, round_trip_ms / 2, 0][world.index(4)];
    // To the other members, a leader whose lag jumps beyond the leader timeout looks frozen.
    let health = world.plan.settings.health;
    let may_jump =
        member != world.history.newest_leader() || round_trip_ms + health.heartbeat_ms < health.leader_timeout_ms;
    let growth_ms = if world.chance(0.5) && may_jump { 0 } else { 2 * round_trip_ms };
    let lag = Lag { member, inbound_ms, outbound_ms: round_trip_ms - inbound_ms, since: world.now, growth_ms };

    world
        .journal
        .announce(world.now, format_args!("        {inbound_ms} ms of it inbound, growing for {growth_ms} ms"));
    world.count(Fault::MildLag);
    world.delays.lag = Some(lag);
}

fn slow_disks(world: &mut World, kind: Slowdown, share: Share<'_>) {
    let target = (kind == Slowdown::SlowDisk).then(|| any_member(world));
    let delay_ms = share.delay_ms(1);
    announce(world, &kind, target, delay_ms);

    world.count(Fault::MildSlowDisk);
    for n in members(world, target) {
        // A record waits for the running write and for its own, and each takes an operation and a half.
        world.nodes[n].disk_operation_ms = Some(delay_ms / 3);
    }
}

/// Limits the bandwidth, and starts a burst whose outstanding writes pass it within `wait_max_ms`.
fn narrow(world: &mut World, plan: &MildPlan, bottleneck: Bottleneck, wait_max_ms: i64) {
    let learners = if world.plan.settings.observer_masters { world.plan.voters } else { world.nodes.len() } - 1;
    let copies = if matches!(bottleneck, Bottleneck::Uplink(_)) { learners as i64 } else { 1 };
    let (writers, outstanding_max, bytes) = match plan.crowd.is_empty() {
        true => (WRITER..WRITER + 1, world.range(6, 12), if world.chance(0.8) { 6_000 } else { 20_000 }),
        false => (plan.crowd.clone(), 1, if world.chance(0.5) { 2_000 } else { 6_000 }),
    };

    let outstanding_bytes = writers.len() as i64 * outstanding_max * bytes;
    let link_bytes_per_second = outstanding_bytes * 1_000 / wait_max_ms + BACKGROUND_BYTES_PER_SECOND;
    let bytes_per_second = copies * link_bytes_per_second;
    world.count(Fault::MildNarrowLink);
    world.delays.bandwidth = Some(Bandwidth { bottleneck, bytes_per_second, wait_max_ms });

    let burst = Burst {
        bytes: bytes as usize,
        outstanding_max: outstanding_max as usize,
        interval_ms: (bytes * 1_000 / link_bytes_per_second).max(1),
        next_at: world.now - wait_max_ms,
    };
    let writes = format_args!("{outstanding_max} writes of {bytes} bytes outstanding");
    world
        .journal
        .announce(world.now, format_args!("        {bytes_per_second} bytes/s, clients {writers:?} keep {writes}"));
    writers.for_each(|c| world.application(c).burst = Some(burst));
}

fn end_slowdown(world: &mut World) {
    world.delays.lag = None;
    world.delays.bandwidth = None;
    (0..world.clients.len()).for_each(|c| world.application(c).burst = None);
    world.nodes.iter_mut().for_each(|node| node.disk_operation_ms = None);

    world.journal.announce(world.now, format_args!("TROUBLE ends: the slowdown"));
}

fn announce(world: &mut World, kind: &dyn std::fmt::Debug, target: Option<usize>, delay_ms: i64) {
    let target = match target {
        None => String::new(),
        Some(n) if n == world.history.newest_leader() => format!(" of leader {}", n + 1),
        Some(n) if n < world.plan.voters => format!(" of follower {}", n + 1),
        Some(n) => format!(" of observer {}", n + 1),
    };
    let trouble = format!("{kind:?}{target} ({delay_ms} ms)");

    world.journal.announce(world.now, format_args!("TROUBLE {trouble}"));
    world.harms.add_trouble(trouble);
}

fn pick<T: Copy>(world: &mut World, choices: &[T]) -> Option<T> {
    (!choices.is_empty()).then(|| choices[world.index(choices.len())])
}

/// One member, or all.
fn members(world: &World, target: Option<usize>) -> std::ops::Range<usize> {
    target.map_or(0..world.nodes.len(), |n| n..n + 1)
}

fn learner(world: &mut World) -> usize {
    let count = world.nodes.len();
    (world.history.newest_leader() + 1 + world.index(count - 1)) % count
}

fn any_member(world: &mut World) -> usize {
    if world.chance(0.5) { world.history.newest_leader() } else { learner(world) }
}
