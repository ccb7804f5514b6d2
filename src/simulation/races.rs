//! Reconnections that must fall within a few milliseconds of a step of the protocol. Zab tolerates all of them. They are
//! one drill, and a race that misses its moment is an ordinary fault.

use super::coverage::Situation;
use super::driver::Task;
use super::phases::{Run, Stuck};
use super::world::World;
use crate::consensus::zab::ServerId;
use crate::wire::proto::Zxid;

/// How long the leader's disk hangs: well below `syncLimit`.
const HANG_MS: i64 = 400;
/// The time in which an ACK reaches the leader.
const ACK_MS: i64 = 10;
/// The time in which a hand-over reaches the new leader's discovery phase.
const HAND_OVER_MS: i64 = 400;

fn durable(world: &World, n: usize) -> Zxid {
    world.checker.files(n).rank().1
}

impl Run {
    pub(super) fn run_races(&mut self) -> Result<(), Stuck> {
        let rejoins: [fn(&mut Run, usize); 2] = [Run::rejoin_after_commit, Run::rejoin_after_ack];
        for race in rejoins.into_iter().cycle().take(4) {
            self.race(race)?;
        }
        self.race(Run::lose_ack_epochs)
    }

    fn race(&mut self, race: fn(&mut Run, usize)) -> Result<(), Stuck> {
        if let Some(leader) = self.leader() {
            race(self, leader);
        }
        self.run_for(2 * HANG_MS);
        self.recover()
    }

    pub(super) fn leader(&self) -> Option<usize> {
        self.world.nodes.iter().position(|node| node.steady().is_some_and(|p| p.is_leader))
    }

    /// Whether `goal` is reached before `end`. Stops in the same millisecond.
    pub(super) fn catches(&mut self, end: i64, goal: impl Fn(&World) -> bool) -> bool {
        while self.world.now < end && !self.world.has_failed() {
            if goal(&self.world) {
                return true;
            }
            self.run_for(1);
        }
        false
    }

    /// A follower reconnects with a transaction that is committed, and that the leader has neither logged nor applied.
    fn rejoin_after_commit(&mut self, leader: usize) {
        let end = self.world.now + HANG_MS;
        self.world.nodes[leader].hangs_until = end;
        let (last, n) = (self.world.checker.files(leader).last(), (leader + 1) % self.world.plan.voters);
        if self.catches(end, |world| world.history.last().min(durable(world, n)) > last) {
            self.world.reach(Situation::RejoinedAfterCommit);
            self.world.break_wires_of(n);
        }
    }

    /// A follower acknowledges a proposal, reconnects and truncates it. Then the leader logs it, which would have
    /// completed the quorum.
    fn rejoin_after_ack(&mut self, leader: usize) {
        let (quorum, end) = (self.draw_quorum(), self.world.now + HANG_MS);
        let Some(&n) = quorum.iter().find(|n| **n != leader).filter(|_| quorum.contains(&leader)) else { return };
        for other in (0..self.world.nodes.len()).filter(|other| !quorum.contains(other)) {
            self.world.nodes[other].hangs_until = end + HANG_MS / 4;
        }
        self.world.nodes[leader].hangs_until = end;
        let last = self.world.checker.files(leader).last();
        if !self.catches(end, |world| durable(world, n) > last) {
            return;
        }
        self.run_for(ACK_MS);
        self.world.break_wires_of(n);
        if self.catches(end, |world| durable(world, n) <= last) {
            self.world.reach(Situation::AckWithdrawn);
            self.world.pause(n, end + HANG_MS / 4);
        }
    }

    /// Each learner of the next leader accepts its epoch, loses the connection before ACKEPOCH arrives, and returns.
    fn lose_ack_epochs(&mut self, leader: usize) {
        let (since, mut returning) = (self.world.now, Vec::new());
        self.world.run_task(leader, Task::MoveLeader(None));
        for _ in 0..HAND_OVER_MS {
            self.run_for(1);
            let world = &mut self.world;
            let accepted = Vec::from_iter((0..world.nodes.len()).filter(|n| world.nodes[*n].wrote_epoch_at > since));
            let leads = |n: &&usize| world.nodes[**n].process.as_ref().is_some_and(|p| p.is_leader);
            let Some(&next) = accepted.iter().find(leads) else { continue };
            for n in accepted.into_iter().filter(|n| *n != next) {
                if !returning.contains(&n) {
                    returning.push(n);
                    world.break_wires_of(n);
                }
                world.run_task(n, Task::Follow(next as ServerId + 1));
            }
        }
    }
}
