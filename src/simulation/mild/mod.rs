//! The mild mode: trouble that may slow clients down, and must do them no other harm. It judges the servers only by what
//! clients and the network see, and by the committed history.
//!
//! This file has the course of a run. `plan` draws it, `trouble` is the injector, and `harms` collects the violations.
//! `latent` adds what only an election would meet, and `trade` and `hand_over` have the two exceptions.

mod hand_over;
mod harms;
mod latent;
mod plan;
mod slow_election;
mod trade;
mod trouble;

pub(super) use harms::{Harm, Harms};
pub(super) use plan::{MildPlan, WRITER, draw};
pub(super) use trade::Incident;

use super::coverage::Situation;
use super::phases::{RECOVERY_MS, Run, Stuck};
use super::world::World;
use plan::MORTAL;

/// The round trips from the start of a hand-over until all members serve.
const HAND_OVER_ROUND_TRIPS: i64 = 6;

impl Run {
    pub(super) fn complete_mild(&mut self, plan: &MildPlan) {
        let summary = plan::summary(&self.world.plan, plan);
        self.world.journal.announce(0, format_args!("{summary}"));
        for (c, habits) in plan.habits.iter().enumerate() {
            self.world.journal.announce(0, format_args!("client {c}: {habits}"));
        }

        if let Err(what) = self.run_mild_phases(plan) {
            self.world.history.fail_always(format!("liveness: {what}"));
        }

        let mut violations = self.world.harms.descriptions();
        violations.extend(self.world.history.violation.take());
        if !violations.is_empty() {
            self.world.history.fail_always(format!("[{summary}] {}", violations.join(" | ")));
        }
    }

    fn run_mild_phases(&mut self, plan: &MildPlan) -> Result<(), Stuck> {
        // This turns off the driver's own hazards, such as a power cut during a sync.
        self.world.is_calm = true;
        self.expect(RECOVERY_MS, &World::serves, "the ensemble does not start")?;

        self.world.harms.are_checked = true;
        self.world.start_applications();
        let have_locks = |world: &World| (0..world.clients.len()).all(|c| world.has_lock(c));
        self.expect(RECOVERY_MS, &have_locks, "a client gets no lock, although there is no trouble")?;

        self.run_trouble(plan);
        if !self.world.harms.descriptions().is_empty() {
            return Ok(());
        }

        self.world.clients.iter_mut().for_each(|client| client.is_stopped = true);
        let have_left = |world: &World| world.clients.iter().all(|client| client.session == 0);
        self.expect(RECOVERY_MS, &have_left, "a client cannot close its session")?;

        self.settle()?;
        self.world.check().compare_all();
        self.try_latent_election()?;
        self.try_slow_election()
    }

    /// The trouble goes on until the dead client's lock is free or overdue.
    fn run_trouble(&mut self, plan: &MildPlan) {
        let timeout_ms = i64::from(self.world.plan.session_timeout_ms);
        let first_epoch = self.world.history.newest_epoch();

        // The first episode may meet the idle clients at any time between two pings.
        let quiet_ms = self.world.range(200, timeout_ms * 2 / 3);
        let dies_at = self.world.now + self.world.range(quiet_ms, timeout_ms);
        self.world.application(MORTAL).dies_at = Some(dies_at);
        self.await_first_episode(plan, quiet_ms);

        let is_over = |world: &World| !world.has_lock(MORTAL) || world.harms.has(Harm::LockKept);
        while !is_over(&self.world) && !self.world.has_failed() {
            self.run_episode(plan);
        }

        if self.world.history.newest_epoch() > first_epoch {
            self.world.reach(Situation::MildElection);
        }
    }

    /// A hand-over is short, so half of the runs that have one begin their trouble during it.
    fn await_first_episode(&mut self, plan: &MildPlan, quiet_ms: i64) {
        let aims = self.world.plan.preferred_leaders.is_some() && self.world.chance(0.5);

        if self.reaches(quiet_ms, &|world| aims && world.is_handing_over()) {
            let offset_ms = self.world.range(0, 20 + HAND_OVER_ROUND_TRIPS * plan.round_trip_ms);
            self.run_for(offset_ms);
        }
    }
}
