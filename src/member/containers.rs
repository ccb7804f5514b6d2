//! On a leader: deletes empty containers and expired TTL nodes (`ContainerManager`). The work is done in bounded steps, so
//! that client requests run in between.

use super::propose::Batch;
use super::{Now, Settings, SharedTree, Step};
use crate::state::engine::Reaper;
use crate::state::tree::{NodeId, Tree};
use crate::telemetry::metrics;
use crate::wire::jute::Encode;
use crate::wire::proto::OpCode;
use crate::wire::proto::records::PathRequest;

/// The pause between two steps of a scan.
const PAUSE_MS: u64 = 1;

pub(super) struct ContainerManager {
    state: State,
    due_ms: i64,
}

enum State {
    Idle,
    Scanning {
        candidates: Vec<NodeId>,
        due: Vec<String>,
    },
    /// The last path is deleted first.
    Deleting(Vec<String>),
}

impl ContainerManager {
    pub fn new(settings: &Settings, now: Now) -> Self {
        ContainerManager { state: State::Idle, due_ms: now.ms().saturating_add_unsigned(settings.reaper.interval_ms) }
    }

    pub fn deadline(&self) -> i64 {
        self.due_ms
    }

    /// Takes the next step, and returns the node to delete in it.
    fn advance(&mut self, tree: &Tree, settings: &Settings, now: Now) -> Option<String> {
        let (rules, wall_ms) = (settings.reaper, now.wall_ms);
        let (mut pause_ms, mut found) = (PAUSE_MS, None);
        match &mut self.state {
            State::Idle => self.state = State::Scanning { candidates: Reaper::candidates(tree), due: Vec::new() },
            State::Scanning { candidates, due } => {
                let some = candidates.split_off(candidates.len().saturating_sub(Reaper::VISIT));
                due.extend(Reaper::due(tree, &rules, &some, wall_ms));
                if candidates.is_empty() {
                    due.sort_unstable_by(|left, right| right.cmp(left));
                    self.state = State::Deleting(std::mem::take(due));
                }
            }
            State::Deleting(paths) => match paths.pop() {
                Some(path) => found = Some(path).filter(|path| Reaper::is_due(tree, &rules, path, wall_ms)),
                None => (self.state, pause_ms) = (State::Idle, rules.interval_ms),
            },
        }
        if found.is_some() {
            pause_ms = 60_000 / u64::from(rules.max_per_minute);
        }
        self.due_ms = now.ms().saturating_add_unsigned(pause_ms);
        found
    }
}

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn delete_expired_nodes(&mut self) {
        let (shared, member) = (self.shared, &mut *self.member);
        let Some(cleanup) = member.role.cleanup() else { return };
        if member.ending.is_some() || self.now.ms() < cleanup.containers.deadline() {
            return;
        }
        let found = shared.read(|tree| cleanup.containers.advance(tree, &member.settings, self.now));
        // The tree shows the node before the pending transactions. They may replace it with one that was never used.
        let Some(path) = found.filter(|path| !self.member.engine.is_changing(path)) else { return };
        tracing::debug!(path, "deleting an empty container or expired TTL node");
        let body = PathRequest { path: Some(path.into()) }.to_bytes();
        let mut batch = Batch::new([body.len()].into_iter(), self.now.us);
        let times = shared.read_timed(|tree| self.prepare_own(tree, &mut batch, 0, OpCode::DELETE_CONTAINER, &body));
        self.member.metrics.readings.add(metrics::PREP_PROCESSOR_REQUEST_QUEUED, 1);
        self.propose(batch, times);
    }
}
