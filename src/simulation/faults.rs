//! Chooses and injects faults, and the actions of an operator.

use super::coverage::Fault;
use super::driver::{Death, Task};
use super::world::{Event, World};
use crate::consensus::zab::ServerId;
use crate::disk::fs::sim_disk::Faults as DiskFaults;
use crate::member::Mode;

/// A kind of fault. Each run has a random subset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Kill,
    PowerCut,
    DeathBetweenOutputs,
    PowerCutInDiskCall,
    BrokenConnection,
    Isolation,
    /// The peers of a server see their connections reset, and the server notices nothing.
    SilentIsolation,
    OneWayPartition,
    Split,
    /// One direction carries fewer messages than are sent.
    NarrowLink,
    /// A member freezes while it still serves without a leader, so it cannot close its connections.
    CutThenPause,
    HungDisk,
    FailingSync,
    FullDisk,
    SlowDisk,
    /// A leader's disk lags behind those of its followers, which come and go.
    SlowDiskAndBrokenConnections,
    Pause,
    ReactorPause,
    Clock,
    PowerCutOfAll,
    ClientsMove,
    ClientsAway,
    Shutdown,
    MoveLeader,
}

impl Kind {
    /// A kind that is listed twice happens twice as often.
    pub const ALL: &[Kind] = &[
        Kind::Kill,
        Kind::PowerCut,
        Kind::DeathBetweenOutputs,
        Kind::DeathBetweenOutputs,
        Kind::PowerCutInDiskCall,
        Kind::BrokenConnection,
        Kind::BrokenConnection,
        Kind::Isolation,
        Kind::SilentIsolation,
        Kind::OneWayPartition,
        Kind::Split,
        Kind::NarrowLink,
        Kind::CutThenPause,
        Kind::HungDisk,
        Kind::FailingSync,
        Kind::FullDisk,
        Kind::SlowDisk,
        Kind::SlowDiskAndBrokenConnections,
        Kind::SlowDiskAndBrokenConnections,
        Kind::Pause,
        Kind::ReactorPause,
        Kind::Clock,
        Kind::PowerCutOfAll,
        Kind::ClientsMove,
        Kind::ClientsAway,
        Kind::Shutdown,
        Kind::MoveLeader,
    ];
}

impl World {
    /// Any server, but often the leader.
    pub fn victim(&mut self) -> usize {
        let leader = self.nodes.iter().position(|node| node.process.as_ref().is_some_and(|p| p.role.is_leader));
        match leader {
            Some(leader) if self.chance(0.4) => leader,
            _ => self.index(self.nodes.len()),
        }
    }

    pub fn inject_fault(&mut self) {
        let (kind, n) = (self.index(self.plan.kinds.len()), self.victim());
        let until = self.now + self.range(100, 2_500);
        let kind = self.plan.kinds[kind];
        if self.chance(0.3) {
            self.later(n, 0, 300, Task::Report);
        }
        match kind {
            Kind::Kill => self.kill(n, Death::Kill),
            Kind::PowerCut => self.kill(n, Death::PowerCut),
            Kind::PowerCutOfAll if self.chance(0.3) => {
                (0..self.nodes.len()).for_each(|n| self.kill(n, Death::PowerCut));
            }
            Kind::PowerCutOfAll => {}
            Kind::DeathBetweenOutputs => {
                let death = if self.chance(0.5) { Death::Kill } else { Death::PowerCut };
                self.nodes[n].dies_after = Some((self.index(40), death));
            }
            Kind::PowerCutInDiskCall => self.burn_fuse(n, 30),
            // A standalone server has no peers. Its operator restores backups instead.
            Kind::BrokenConnection | Kind::Isolation if self.plan.is_standalone => self.back_up_or_restore(),
            Kind::BrokenConnection => self.break_a_wire(None),
            Kind::Isolation | Kind::OneWayPartition | Kind::Split => self.cut_network(kind, n, until),
            Kind::SilentIsolation => {
                self.count(Fault::PartitionOneWay);
                (0..self.nodes.len()).for_each(|from| self.partition(from, n, until));
                self.wires_of(n).into_iter().for_each(|(wire, side)| self.reset_wire(wire, 1 - side));
            }
            Kind::NarrowLink => self.narrow_links(n, until + 1_500),
            // Sessions expire only while the others are a quorum.
            Kind::CutThenPause if !self.cut.is_empty() => {}
            Kind::CutThenPause => self.cut_then_pause(n),
            Kind::HungDisk => self.nodes[n].hangs_until = until,
            Kind::FailingSync => self.damage_disk(n, DiskFaults { sync_error: 0.05, ..DiskFaults::default() }, until),
            Kind::FullDisk => {
                let capacity = self.nodes[n].disk.used() + self.index(6_000) as u64;
                self.damage_disk(n, DiskFaults { capacity, short_write: 0.2, ..DiskFaults::default() }, until);
            }
            Kind::SlowDisk => self.nodes[n].slow_until = until,
            Kind::SlowDiskAndBrokenConnections => {
                self.nodes[n].slow_until = until;
                (0..self.range(1, 4)).for_each(|_| self.within(0, 300, Event::BreakOneOf(n)));
            }
            Kind::Pause => self.pause(n, until),
            Kind::ReactorPause => self.pause_reactor(n, until - self.now),
            Kind::Clock if self.plan.has_clock_jumps => {
                self.nodes[n].process.iter_mut().for_each(|p| p.disk.has_been_slow = true);
                self.nodes[n].clock_offset_ms += self.range(50, 3_000);
                self.count(Fault::ClockJump);
            }
            Kind::Clock => {
                self.nodes[n].wall_offset_ms = self.range(-5_000, 5_000);
                self.count(Fault::WallClockJump);
            }
            Kind::ClientsMove => self.disconnect_clients(Fault::ClientMoved, 0),
            Kind::ClientsAway if self.chance(0.4) => {
                self.disconnect_clients(Fault::ClientAway, self.plan.session_timeout_ms.into());
            }
            Kind::ClientsAway => {}
            Kind::MoveLeader => {
                let successor = self.chance(0.5).then(|| self.index(self.nodes.len()) as ServerId + 1);
                (0..self.nodes.len()).for_each(|n| self.run_task(n, Task::MoveLeader(successor)));
            }
            Kind::Shutdown => {
                let task = if self.chance(0.8) { Task::Shutdown } else { Task::Abort };
                self.run_task(n, task);
            }
        }
    }

    /// The power goes, or the process is killed, within the next `calls` that change the disk.
    pub fn burn_fuse(&mut self, n: usize, calls: usize) {
        let calls = self.index(calls) as u64;
        self.nodes[n].disk.burn_fuse(calls);
        self.count(Fault::PowerInDiskCall);
    }

    /// A reconfiguration is undecided for a few milliseconds only. Slow disks prolong that, and learners reconnect meanwhile.
    pub fn disturb_reconfiguration(&mut self, leader: usize) {
        if self.is_calm || !self.chance(0.15) {
            return;
        }
        let until = self.now + self.range(100, 800);
        for n in 0..self.nodes.len() {
            if self.chance(0.7) {
                self.nodes[n].slow_until = self.nodes[n].slow_until.max(until);
            }
        }
        (0..self.range(1, 3)).for_each(|_| self.within(0, 20, Event::BreakOneOf(leader)));
    }

    fn damage_disk(&mut self, n: usize, faults: DiskFaults, until: i64) {
        self.nodes[n].disk.set_faults(faults);
        self.at(until, Event::RepairDisk(n));
    }

    fn cut_network(&mut self, kind: Kind, n: usize, until: i64) {
        let count = self.nodes.len();
        self.count(if kind == Kind::OneWayPartition { Fault::PartitionOneWay } else { Fault::PartitionTwoWay });
        let (mask, is_mute) = (self.index(1 << count), self.chance(0.5));
        let is_chosen = |server: usize| mask >> server & 1 == 1;
        for (from, to) in (0..count).flat_map(|from| (0..count).map(move |to| (from, to))) {
            let is_cut = match kind {
                Kind::Isolation => from == n || to == n,
                Kind::OneWayPartition if is_mute => from == n,
                Kind::OneWayPartition => to == n && is_chosen(from),
                _ => is_chosen(from) != is_chosen(to),
            };
            if is_cut {
                self.partition(from, to, until);
            }
        }
    }

    fn narrow_links(&mut self, n: usize, until: i64) {
        self.count(Fault::NarrowLink);
        let (gap_ms, is_inbound) = (self.range(5, 120), self.chance(0.6));
        for other in 0..self.nodes.len() {
            self.narrow.insert(if is_inbound { (other, n) } else { (n, other) }, (gap_ms, until));
        }
    }

    fn cut_then_pause(&mut self, n: usize) {
        self.count(Fault::CutThenPause);
        let timeout_ms = i64::from(self.plan.session_timeout_ms).min(2_000);
        let until = self.now + timeout_ms + 800;
        let n = self.clients.last().filter(|_| self.plan.has_holder).map_or(n, |holder| holder.server);
        self.cut_network(Kind::Isolation, n, until);
        self.within(0, timeout_ms * 2 / 3, Event::Pause { node: n, until });
    }

    /// No thread of the process runs.
    pub fn pause(&mut self, n: usize, until: i64) {
        if let Some(p) = &mut self.nodes[n].process {
            p.paused_until = p.paused_until.max(until);
            p.disk.has_been_slow = true;
            self.count(Fault::Pause);
        }
    }

    /// The next reactor that has gathered a batch stops before it submits it. Often the role changes meanwhile.
    fn pause_reactor(&mut self, n: usize, length_ms: i64) {
        if let Some(p) = &mut self.nodes[n].process {
            p.next_reactor_pause_ms = Some(length_ms);
            self.within(20, 200, Event::BreakOneOf(n));
        }
    }

    fn disconnect_clients(&mut self, fault: Fault, away_ms: i64) {
        for c in 0..self.clients.len() {
            self.count(fault);
            self.leave(c);
            self.clients[c].away_until = self.now + away_ms + self.range(0, away_ms.min(400));
        }
    }

    fn back_up_or_restore(&mut self) {
        let serves = self.nodes[0].process.as_ref().is_some_and(|p| p.status.mode == Mode::Standalone);
        match self.backup.take() {
            Some(backup) if serves => self.run_task(0, Task::Restore(backup)),
            _ => self.backup = Some(self.history.backup()),
        }
    }

    /// Ends all faults.
    pub fn calm_down(&mut self) {
        self.is_calm = true;
        self.widen_links();
        self.cut.clone().into_iter().for_each(|(from, to)| self.heal(from, to));
        for node in &mut self.nodes {
            let counts = node.disk.counts();
            self.report.faults[Fault::SyncError as usize] += counts.sync_errors;
            self.report.faults[Fault::ShortWrite as usize] += counts.short_writes;
            self.report.faults[Fault::DiskFull as usize] += counts.disk_full;
            node.disk.set_faults(DiskFaults::default());
            node.disk.burn_fuse(u64::MAX);
            (node.dies_after, node.slow_until, node.hangs_until) = (None, 0, 0);
            node.process.iter_mut().for_each(|p| p.next_reactor_pause_ms = None);
        }
    }
}
