//! How many members are brought up to date at once, by what they lack and by a copy of everything: counted for metrics, and
//! limited, so that a crowd of observers does not take the disk and the network from those who vote.

use super::member::Machine;
use super::pipeline::{Pipeline, State};
use crate::consensus::zab::LinkId;
use crate::telemetry::metrics;
use std::io;
use std::time::Duration;

/// Pause between looks whether there is room.
const LOOK: Duration = Duration::from_millis(100);

/// A member that is being brought up to date counts until this is dropped.
pub(super) struct Syncing<'p> {
    pipeline: &'p Pipeline,
    by_copy: bool,
}

impl Pipeline {
    /// As leader or follower: a member is about to be brought up to date (`LearnerHandler.run`). Who votes never waits for
    /// that. An observer does while `max` are at it, as long as it has the patience; the original sends it away, to come
    /// back at once (`LearnerSyncThrottler`).
    pub(super) fn begin_sync(&self, link: LinkId, by_copy: bool, max: i64) -> io::Result<Syncing<'_>> {
        let mut told = false;
        while self.lock().member.links.contains_key(&link) {
            if let Some(syncing) = self.try_sync(link, by_copy, max) {
                return Ok(syncing);
            }
            if !std::mem::replace(&mut told, true) {
                tracing::info!(
                    max,
                    snap = by_copy,
                    "an observer waits to synchronize (leader.maxConcurrentSnapSyncs, leader.maxConcurrentDiffSyncs)"
                );
            }
            std::thread::sleep(LOOK);
        }
        Err(io::Error::other("it disconnected while waiting to synchronize"))
    }

    pub(super) fn try_sync(&self, link: LinkId, by_copy: bool, max: i64) -> Option<Syncing<'_>> {
        let mut state = self.lock();
        let votes = matches!(&state.member.machine, Machine::Leading(leader) if leader.votes(link));
        if !votes && state.inflight_syncs[usize::from(by_copy)] >= max {
            return None;
        }
        state.count_inflight(by_copy, 1);
        Some(Syncing { pipeline: self, by_copy })
    }
}

impl Syncing<'_> {
    /// The member is in step.
    pub(super) fn is_done(&self) {
        let counts = &mut self.pipeline.lock().member.counts;
        *(if self.by_copy { &mut counts.snaps } else { &mut counts.diffs }) += 1;
    }
}

impl State {
    fn count_inflight(&mut self, by_copy: bool, change: i64) {
        let (kind, summaries) = (usize::from(by_copy), [metrics::INFLIGHT_DIFF_COUNT, metrics::INFLIGHT_SNAP_COUNT]);
        self.inflight_syncs[kind] += change;
        self.readings.record(summaries[kind], self.inflight_syncs[kind]);
    }
}

impl Drop for Syncing<'_> {
    fn drop(&mut self) {
        self.pipeline.lock().count_inflight(self.by_copy, -1);
    }
}
