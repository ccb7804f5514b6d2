//! One partial failure of an ensemble that has recovered. Among other faults, nothing could be said about how quickly it
//! must react, or that it must not react at all (SICK-1 to SICK-3).

use super::coverage::Situation;
use super::driver::Process;
use super::world::World;
use crate::member::Mode;

/// The time in which earlier faults wear off.
const QUIET_MS: i64 = 3_500;
/// The length of a fault: most of `syncLimit`.
const FAULT_MS: i64 = 700;
/// The longest wait of a client whose member has a hung disk.
const WAIT_MAX_MS: i64 = 250;

impl World {
    pub(super) fn try_single_fault(&mut self) {
        let plan = &self.plan;
        // One voter must be dispensable, and clients must cause no election.
        let is_plain = plan.voters > 2 && !plan.grouped && !plan.reconfigures && plan.stock_servers == 0;
        let is_quick = plan.settings.health.leader_timeout_ms < FAULT_MS && plan.settings.unlogged_bytes_max > 1 << 20;
        if !is_plain || !is_quick || plan.finale.is_some() || plan.session_timeout_ms < 3_000 {
            return;
        }
        let epoch = self.history.newest_epoch();
        self.run_for(QUIET_MS);
        let find = |mode| self.processes().find(|p| p.status.mode == mode).map(|p| p.n);
        let (Some(leader), Some(follower)) = (find(Mode::Leading), find(Mode::Following)) else { return };
        if self.is_over() || !self.serves() || self.history.newest_epoch() != epoch {
            return;
        }
        self.reach(Situation::SingleFault);
        self.clients.iter_mut().for_each(|client| client.longest_wait_ms = 0);
        let (roles, choice) = (self.role_starts(), self.index(5));
        self.note(leader, "leads during single fault", choice as i64, follower as i64 + 1);
        match choice {
            0 => return self.silence_leader(leader),
            1 => self.hang_one_disk([leader, follower]),
            2 => self.stall_all_disks(),
            3 => [(leader, follower), (follower, leader)]
                .into_iter()
                .for_each(|(a, b)| self.partition(a, b, self.now + FAULT_MS)),
            _ => self.pause(leader, self.now + self.plan.settings.health.leader_timeout_ms / 2),
        }
        self.run_for(FAULT_MS + 300);
        if self.role_starts() != roles {
            self.history.fail(format!("SICK-2: a member has left its role in single fault {choice}"));
        }
    }

    fn run_for(&mut self, ms: i64) {
        self.run_until(self.now + ms, |_| false);
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().filter_map(|node| node.process.as_deref())
    }

    fn role_starts(&self) -> Vec<(Mode, i64)> {
        self.processes().map(|p| (p.status.mode, p.status.serving_since_ms)).collect()
    }

    /// The leader freezes, cannot send, or cannot receive.
    fn silence_leader(&mut self, leader: usize) {
        let (epoch, until, how) = (self.history.newest_epoch(), self.now + FAULT_MS, self.index(3));
        for other in 0..self.nodes.len() {
            match how {
                0 => self.pause(leader, until),
                1 => self.partition(leader, other, until),
                _ => self.partition(other, leader, until),
            }
        }
        self.run_for(FAULT_MS);
        if self.history.newest_epoch() == epoch {
            self.fail(leader, format_args!("SICK-1: still leads after {FAULT_MS} ms of silence of kind {how}"));
        }
    }

    fn hang_one_disk(&mut self, choices: [usize; 2]) {
        let n = choices[self.index(2)];
        self.nodes[n].hangs_until = self.now + FAULT_MS;
        self.run_for(FAULT_MS);
        if let Some(ms) = self.clients.iter().map(|client| client.longest_wait_ms).find(|ms| *ms > WAIT_MAX_MS) {
            self.fail(n, format_args!("SICK-3: a client has waited {ms} ms for its hung disk"));
        }
    }

    /// Each stall is shorter than `syncLimit`, and together they are longer than a sick disk is tolerated.
    fn stall_all_disks(&mut self) {
        for _ in 0..4 {
            self.nodes.iter_mut().for_each(|node| node.hangs_until = self.now + 400);
            self.run_for(410);
        }
    }
}
