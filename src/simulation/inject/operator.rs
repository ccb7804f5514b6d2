//! The procedures of `docs/reference/recovery.md`.

use super::copies::{self, CONFIG_VOLUME, Image};
use crate::config::Ensemble;
use crate::consensus::membership::startup::RESET_FILE;
use crate::consensus::zab::Voters;
use crate::disk::markers::refuse_unfinished_rescue;
use crate::disk::procedures::Storage;
use crate::disk::{SimDisk, StoreError};
use crate::simulation::check::Files;
use crate::simulation::coverage::{Fault, Situation};
use crate::simulation::driver::Death;
use crate::simulation::ensemble::{Part, first, members};
use crate::simulation::plan::CONFIG_FILE;
use crate::simulation::world::World;
use rand::seq::SliceRandom;
use std::path::Path;

/// An operator needs longer than the wall clocks of the members differ.
const THINKING_MS: i64 = 60_000;

pub(crate) fn stop_all(world: &mut World) {
    (0..world.nodes.len()).for_each(|n| world.switch_off(n, Death::Kill));
}

pub(crate) fn start_all(world: &mut World) {
    (0..world.nodes.len()).for_each(|n| world.switch_on(n));
}

/// "Replace the server list": all stopped servers become voters. Returns that list.
pub(crate) fn replace_server_list(world: &mut World) -> Ensemble {
    let lines = members(&vec![Part::Votes; world.nodes.len()], false);
    world.may_reconfigure = false;
    for node in &world.nodes {
        node.disk.erase(Path::new(CONFIG_VOLUME));
        node.disk.install(Path::new(CONFIG_FILE), lines.clone().into());
        node.disk.install(&node.storage.dirs().snapshots.join(RESET_FILE), Vec::new());
    }
    first(&lines)
}

/// The tools refuse a directory with an unfinished save from memory.
pub(crate) fn tools_accept(world: &World, n: usize) -> bool {
    refuse_unfinished_rescue(&world.nodes[n].disk, world.nodes[n].storage.dirs()).is_ok()
}

/// Runs a tool on stopped member `n`, and again if the power fails meanwhile.
fn run_tool<T>(world: &mut World, n: usize, tool: fn(&Storage<SimDisk>, i64) -> Result<T, StoreError>) -> Option<T> {
    world.repair_disk(n);
    loop {
        if world.chance(0.3) {
            world.burn_fuse(n, 100);
        }
        let result = tool(&world.nodes[n].storage, world.wall_clock(n));
        if !world.nodes[n].disk.is_dead() {
            world.nodes[n].disk.burn_fuse(u64::MAX);
            return result.map_err(|error| world.fail(n, format_args!("recover fails: {error}"))).ok();
        }
        world.note(n, "loses power in recover", 0, 0);
        world.cut_power(n);
    }
}

/// `oxkeeper recover --rejoin`.
pub(crate) fn rejoin(world: &mut World, n: usize) {
    world.count(Fault::Rejoin);
    world.note(n, "is emptied to rejoin", 0, 0);
    run_tool(world, n, Storage::rejoin);
    world.check().replaced(n, Files::default());
}

/// `oxkeeper restore --replace` on a stopped member, or without a backup `oxkeeper recover --empty`.
pub(crate) fn restore(world: &mut World, n: usize, backup: Option<&Image>) {
    match backup {
        Some(backup) => backup.copy(world, n, Fault::Restored),
        None => copies::wipe(world, n, copies::VOLUMES, Fault::Wipe),
    }
    world.note(n, "is restored for the ensemble", 0, 0);
    run_tool(world, n, Storage::restore_own_data);
    world.check().record_lost(n);
}

/// Time passes for the stopped members.
pub(crate) fn think(world: &mut World) {
    world.nodes.iter_mut().for_each(|node| node.wall_offset_ms += THINKING_MS);
}

/// Stops all members, runs `oxkeeper recover` on any one that can lead, and starts that one. If none has data, the operator
/// begins anew.
pub(crate) fn choose_history(world: &mut World) {
    world.reach(Situation::OperatorChose);
    stop_all(world);
    think(world);
    let list = if world.plan.reconfigures { replace_server_list(world) } else { world.history.configuration().clone() };
    let voters = Voters::of(&list);
    let mut candidates = Vec::from_iter(voters.ids().filter(|id| voters.weight(*id) > 0).map(|id| id as usize - 1));
    candidates.shuffle(&mut world.random);
    candidates.retain(|n| tools_accept(world, *n));
    for n in candidates {
        if let Some(last) = run_tool(world, n, Storage::choose_own_data).flatten() {
            world.note(n, "is chosen with", last.0, 0);
            world.check().chosen(n, last);
            return world.switch_on(n);
        }
    }
    (0..world.nodes.len()).for_each(|n| copies::wipe(world, n, copies::VOLUMES, Fault::Wipe));
}
