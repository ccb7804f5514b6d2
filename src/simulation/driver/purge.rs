//! Stands in for the server's purge thread. Syncs, snapshots and power cuts fall between and into its steps.

use super::{Process, Task};
use crate::simulation::coverage::Situation;
use crate::simulation::world::World;

/// The server's longest pause between two steps.
const PAUSE_MAX_MS: i64 = 1_000;

impl World {
    /// Most calls start none, so that old files accumulate.
    pub(super) fn maybe_start_purge(&mut self, p: &mut Process) {
        if p.purge.is_none() && self.nodes[p.n].storage.purges() && self.chance(0.3) {
            p.purge = Some(self.nodes[p.n].storage.begin_purge());
            self.plan_purge_step(p.n);
        }
    }

    fn plan_purge_step(&mut self, n: usize) {
        let pause_ms = if self.chance(0.3) { PAUSE_MAX_MS } else { 10 };
        self.later(n, 1, pause_ms, Task::PurgeStep);
    }

    pub(super) fn step_purge(&mut self, p: &mut Process) {
        if p.disk.is_syncing() {
            self.reach(Situation::SyncDuringPurge);
        }
        if p.disk.is_locked() {
            return self.later(p.n, 1, 100, Task::PurgeStep);
        }
        self.risk_power_cut(p.n, 0.01, 8);
        let has_time = self.chance(0.8);
        p.purge.take_if(|job| !job.step(has_time));
        if self.nodes[p.n].disk.is_dead() {
            self.reach(Situation::PowerCutInPurge);
        }
        if p.purge.is_some() {
            self.plan_purge_step(p.n);
        }
    }
}
