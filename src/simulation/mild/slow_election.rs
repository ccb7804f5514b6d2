//! The last phase of some mild runs: all round trips take over a second, and the leader dies (CALM-6). That is no mild
//! trouble for a session, so the clients have left by then.

use crate::simulation::coverage::Situation;
use crate::simulation::driver::{Death, Node};
use crate::simulation::phases::{Run, Stuck};
use crate::simulation::world::World;

const ROUND_TRIP_MIN_MS: i64 = 1_100;
/// The round trips in which all other members must serve again. An observer may first wait for its observer master.
const ROUND_TRIPS_MAX: i64 = 16;

impl Run {
    pub(super) fn try_slow_election(&mut self) -> Result<(), Stuck> {
        let round_trip_max_ms = self.world.plan.settings.times.sync_ms / 4;
        if round_trip_max_ms < ROUND_TRIP_MIN_MS || !self.world.chance(0.25) {
            return Ok(());
        }

        let world = &mut self.world;
        let round_trip_ms = world.range(ROUND_TRIP_MIN_MS, round_trip_max_ms);
        world.journal.announce(world.now, format_args!("TROUBLE all round trips take {round_trip_ms} ms"));
        world.reach(Situation::SlowElection);
        world.harms.are_checked = false;
        world.delays.set_all_distances(round_trip_ms / 2);

        let before_ms = world.range(0, 3 * round_trip_ms);
        self.run_for(before_ms);

        let epoch = self.world.history.newest_epoch();
        self.world.switch_off(self.world.history.newest_leader(), Death::Kill);

        let is_done = |node: &Node| node.is_off || node.steady().is_some_and(|p| p.epoch() > epoch);
        let all_serve = |world: &World| world.nodes.iter().all(is_done);
        self.expect(ROUND_TRIPS_MAX * round_trip_ms, &all_serve, "CALM-6: a member finds no leader over slow links")
    }
}
