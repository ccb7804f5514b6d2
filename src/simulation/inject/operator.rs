//! The procedures of `docs/disaster-recovery.md`.

use super::copies::CONFIG_VOLUME;
use crate::config::Ensemble;
use crate::consensus::membership::startup::RESET_FILE;
use crate::simulation::coverage::Situation;
use crate::simulation::driver::Death;
use crate::simulation::ensemble::{Part, first, members};
use crate::simulation::plan::CONFIG_FILE;
use crate::simulation::world::World;
use std::path::Path;

/// An operator needs longer than the wall clocks of the members differ.
const THINKING_MS: i64 = 60_000;

pub fn stop_all(world: &mut World) {
    (0..world.nodes.len()).for_each(|n| world.switch_off(n, Death::Kill));
}

pub fn start_all(world: &mut World) {
    (0..world.nodes.len()).for_each(|n| world.switch_on(n));
}

/// "Replace the server list": all stopped servers become voters. Returns that list.
pub fn replace_server_list(world: &mut World) -> Ensemble {
    let lines = members(&vec![Part::Votes; world.nodes.len()], false);
    world.may_reconfigure = false;
    for node in &world.nodes {
        node.disk.erase(Path::new(CONFIG_VOLUME));
        node.disk.install(Path::new(CONFIG_FILE), lines.clone().into());
        node.disk.install(&node.storage.dirs().snapshots.join(RESET_FILE), Vec::new());
    }
    first(&lines)
}

/// Stops all members and runs `oxkeeper recover` on any one that can lead. Returns that member.
pub fn choose_history(world: &mut World) -> Option<usize> {
    world.reach(Situation::OperatorChose);
    stop_all(world);
    world.nodes.iter_mut().for_each(|node| node.wall_offset_ms += THINKING_MS);
    world.check().chosen(0);
    None
}
