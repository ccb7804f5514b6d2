//! The drill in which a client sends `sync` to a leader that was replaced, or to one of its learners (D14). That leader
//! could answer only if it has no outstanding proposal, and only while the client's lease lasts. Random faults almost never
//! bring these together.

use super::coverage::Situation;
use super::phases::{Run, Stuck};
use super::world::World;

const ROUNDS: usize = 3;
/// The two clients of the plan. The second one never writes.
const WRITER: usize = 0;
const READER: usize = 1;
/// The limit of each step. A round that misses its moment is an ordinary partition.
const STEP_MS: i64 = 1_000;
/// The time in which a server that does not wait for a quorum answers the reader.
const REPLY_MS: i64 = 50;

impl Run {
    pub(super) fn sync_with_deposed_leaders(&mut self) -> Result<(), Stuck> {
        for _ in 0..ROUNDS {
            self.depose_leader();
            self.world.heal_partitions();
            self.recover()?;
        }
        Ok(())
    }

    /// A quorum without the leader elects another one and commits a write. The other members notice nothing, and the
    /// reader sends `sync` to one of them.
    fn depose_leader(&mut self) {
        let Some(leader) = self.leader() else { return };
        let quorum = self.draw_quorum_without(Some(leader));
        let rest = Vec::from_iter((0..self.world.nodes.len()).filter(|n| !quorum.contains(n)));

        let readers_server = rest[self.world.index(rest.len())];
        self.world.leave(WRITER);
        self.world.clients[WRITER].away_until = i64::MAX;
        self.world.restart_client_at(READER, readers_server);
        self.reaches(STEP_MS, &|world| !world.clients[READER].waits() && world.is_settled());

        let epoch = self.world.history.newest_epoch();
        cut_off_silently(&mut self.world, &rest, &quorum);
        let has_new_leader = |world: &World| world.nodes[quorum[0]].steady().is_some_and(|p| p.epoch() > epoch);
        self.catches(self.world.now + STEP_MS, has_new_leader);

        let acknowledged = self.world.history.acknowledged;
        self.world.clients[WRITER].away_until = 0;
        self.world.restart_client_at(WRITER, quorum[0]);
        self.catches(self.world.now + STEP_MS, |world| !world.clients[WRITER].waits());
        self.world.create_new_node(WRITER);
        let has_written = self.catches(self.world.now + STEP_MS, |world| world.history.acknowledged > acknowledged);

        let still_leads = self.world.nodes[leader].steady().is_some_and(|p| p.is_leader);
        if has_written && still_leads {
            self.world.reach(Situation::SyncAtDeposedLeader);
        }
        self.world.sync_and_read(READER);
        self.run_for(REPLY_MS);
    }
}

/// Only the members of `quorum` see their connections reset.
fn cut_off_silently(world: &mut World, rest: &[usize], quorum: &[usize]) {
    for &member in quorum {
        rest.iter().for_each(|other| world.partition(member, *other, i64::MAX));
        world.wires_of(member).into_iter().for_each(|(wire, side)| world.reset_wire(wire, side));
    }
}
