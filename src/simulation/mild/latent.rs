//! In some episodes, followers could not take part in an election, although they serve. Apache ZooKeeper rides out every
//! mild interruption then, so the leader must stay (SICK-4). Some runs end with an election that is needed beside such a
//! follower (SICK-5).

use super::hand_over::Trouble;
use super::plan::MildPlan;
use crate::simulation::coverage::{Fault, Situation};
use crate::simulation::driver::{Death, Latent, Node, Task};
use crate::simulation::phases::{Run, Stuck};
use crate::simulation::world::World;

/// A latent trouble that has begun.
pub(super) struct LatentSince {
    epoch: i64,
    /// It concerns only the followers' own quorum ports, and spares one follower. All members could follow that one.
    allows_hand_over: bool,
}

impl World {
    pub(super) fn begin_latent_trouble(&mut self, plan: &MildPlan) -> Option<LatentSince> {
        let (leader, epoch) = (self.history.newest_leader(), self.history.newest_epoch());
        let all_serve = self.nodes.iter().all(|node| node.steady().is_some_and(|p| p.epoch() == epoch));
        if plan.interruptions.is_empty() || !all_serve || !self.chance(0.25) {
            return None;
        }

        let trouble = Latent::ALL[self.index(Latent::ALL.len())];
        let mut followers = Vec::from_iter((0..self.plan.voters).filter(|n| *n != leader));
        if self.chance(0.6) {
            followers = vec![followers[self.index(followers.len())]];
        }

        // No other program can take a port that a rehearsal holds.
        let holds_port = |n: &usize| self.nodes[*n].steady().is_some_and(|p| p.listens_for_rehearsal);
        if trouble == Latent::TakenPort && followers.iter().any(holds_port) {
            return None;
        }

        let is_of_own_port = matches!(trouble, Latent::Firewall | Latent::TakenPort);
        let allows_hand_over = is_of_own_port && followers.len() < self.plan.voters - 1;

        self.count(Fault::MildLatent);
        self.note_trouble(Trouble::Latent);
        for n in followers {
            self.nodes[n].latent = Some(trouble);
            self.journal.announce(self.now, format_args!("TROUBLE latent {trouble:?} of follower {}", n + 1));
            self.harms.add_trouble(format!("latent {trouble:?} of follower {}", n + 1));
        }

        // A rehearsal that is running when the leader falls silent must not count.
        if self.chance(0.5) {
            self.later(leader, 0, 1_000, Task::Rehearse);
        }
        Some(LatentSince { epoch, allows_hand_over })
    }

    pub(super) fn end_latent_trouble(&mut self, LatentSince { epoch, allows_hand_over }: LatentSince) {
        self.nodes.iter_mut().for_each(|node| node.latent = None);
        self.journal.announce(self.now, format_args!("TROUBLE ends: the latent one"));

        let hand_overs = &self.harms.hand_overs;
        if hand_overs.has_met_latent_trouble() || (allows_hand_over && hand_overs.has_begun_since(epoch)) {
            return;
        }
        let has_left = self.nodes.iter().position(|node| node.process.as_ref().is_none_or(|p| p.epoch() != epoch));
        if let Some(n) = has_left {
            self.fail(n, "SICK-4: has left its leader, although a follower could not take part in an election");
        }
    }
}

impl Run {
    /// The leader is restarted or moved while one follower's quorum port is unusable. The clients have left by then.
    pub(super) fn try_latent_election(&mut self) -> Result<(), Stuck> {
        let world = &mut self.world;
        if world.plan.stock_servers != 0 || !world.chance(0.25) {
            return Ok(());
        }

        let (leader, epoch) = (world.history.newest_leader(), world.history.newest_epoch());
        let broken = (leader + 1 + world.index(world.plan.voters - 1)) % world.plan.voters;
        let trouble = [Latent::Firewall, Latent::TakenPort][world.index(2)];
        world.journal.announce(world.now, format_args!("TROUBLE latent {trouble:?} of follower {}", broken + 1));
        world.reach(Situation::LatentElection);
        world.harms.are_checked = false;
        world.nodes[broken].latent = Some(trouble);

        if world.chance(0.5) {
            world.later(leader, 0, 0, Task::MoveLeader(None));
        } else {
            world.switch_off(leader, Death::Kill);
            let down_ms = world.range(0, 3_000);
            self.run_for(down_ms);
            self.world.switch_on(leader);
        }

        // A winner that no follower reaches waits for `initLimit`, and then stands back.
        let limit_ms = 2 * self.world.plan.settings.times.init_ms;
        let serves = |node: &Node| node.steady().is_some_and(|p| p.epoch() > epoch);
        let all_serve = |world: &World| world.nodes.iter().all(serves);
        self.expect(limit_ms, &all_serve, "SICK-5: one unusable quorum port keeps the members from serving")?;

        self.world.nodes[broken].latent = None;
        Ok(())
    }
}
