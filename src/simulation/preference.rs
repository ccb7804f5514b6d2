//! The lists of preferred leaders that some seeds have, so that automatic hand-overs happen among all other faults.

use crate::consensus::zab::ServerId;
use crate::member::Settings;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// `failover.preferredLeaderDelayMs`. A run is too short for the default.
const DELAY_MS: i64 = 1_000;

/// `failover.preferredLeaders` of each server.
#[derive(Debug, Clone)]
pub(super) struct PreferredLeaders(Vec<Vec<ServerId>>);

impl PreferredLeaders {
    /// A list may be empty or name an observer. In half of the seeds, each server has its own.
    pub(super) fn draw(seed: u64, servers: usize) -> Self {
        let mut random = StdRng::seed_from_u64(!seed);
        let disagree = random.random_bool(0.5);

        let mut draw_list = || {
            let mut ids = Vec::from_iter(1..=servers as ServerId);
            ids.shuffle(&mut random);
            ids.truncate(random.random_range(usize::from(!disagree)..=2));
            ids
        };
        match disagree {
            true => PreferredLeaders(Vec::from_iter((0..servers).map(|_| draw_list()))),
            false => PreferredLeaders(vec![draw_list(); servers]),
        }
    }

    pub(super) fn configure(&self, n: usize, settings: &mut Settings) {
        settings.preference.voters.clone_from(&self.0[n]);
        settings.preference.delay_ms = DELAY_MS;
    }
}
