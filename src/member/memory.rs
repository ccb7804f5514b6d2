//! Verifies the tree's memory in the background, and rebuilds a tree that has a fault from the files. The server has no
//! role and no clients meanwhile. Must not decide which of two members is right: the arbiter does.

use super::reconfig::put_configuration;
use super::role::{Flushing, Next, Role};
use super::{Job, Output, Process, SharedTree, Step};
use crate::consensus::zab::History;
use crate::lineage::Tracker;
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::tree::{Fingerprint, Tree, Verification};
use crate::telemetry::metrics::{self, Readings};
use crate::wire::proto::Zxid;

/// The work of one hold of the read lock: about 1,500 small znodes.
const STEP_WORK: usize = 256 << 10;
/// The pause between two steps of a pass.
const STEP_PAUSE_MS: i64 = 100;
/// The pause between two passes.
const PASS_PAUSE_TICKS: i64 = 5;

#[derive(Default)]
pub(super) struct MemoryCheck {
    verification: Verification,
    /// `None` until the first timeout.
    due_ms: Option<i64>,
    passes: u64,
    rebuilds: u64,
    /// The longest hold of the lock in the current pass, and in the one before it.
    longest_hold_us: [u64; 2],
}

impl MemoryCheck {
    pub fn deadline(&self) -> Option<i64> {
        self.due_ms
    }

    pub fn readings_into(&self, readings: &mut Readings) {
        readings.set_own(metrics::MEMORY_CHECK_PASSES_TOTAL, "", self.passes as f64);
        readings.set_own(metrics::MEMORY_CHECK_HOLD_SECONDS, "", self.longest_hold_us[1] as f64 / 1e6);
        readings.set_own(metrics::TREE_REBUILDS_TOTAL, "", self.rebuilds as f64);
    }
}

/// What outlasts the tree that is being rebuilt.
pub(super) struct Rebuild {
    fingerprint: Fingerprint,
    /// The files show the lineage only from their newest snapshot on.
    tracker: Tracker,
    not_before_ms: i64,
}

impl<S: SharedTree> Step<'_, S> {
    /// Runs with every timeout, because the writer of a snapshot may have found a fault too.
    pub(super) fn check_memory(&mut self) {
        let (now_ms, check) = (self.now.ms(), &mut self.member.memory);
        if check.due_ms.is_none_or(|due_ms| now_ms >= due_ms) {
            let mut has_more = false;
            if !mutant::is(Mutant::MemoryNotVerified) {
                let times = self.shared.read_timed(|tree| has_more = check.verification.step(tree, STEP_WORK));
                check.longest_hold_us[0] = check.longest_hold_us[0].max(times.held_us);
            }
            check.due_ms = Some(now_ms + STEP_PAUSE_MS);
            if !has_more {
                (check.passes, check.longest_hold_us) = (check.passes + 1, [0, check.longest_hold_us[0]]);
                check.due_ms = Some(now_ms + PASS_PAUSE_TICKS * self.member.settings.times.tick_ms);
            }
        }
        self.leave_if_faulty();
    }

    /// Ends the role if the tree has a fault, and returns whether it has.
    pub(super) fn leave_if_faulty(&mut self) -> bool {
        let is_faulty = self.has_faulty_tree();
        if is_faulty && !matches!(self.member.role, Role::Flushing(_)) && !self.member.role.has_file_job() {
            self.disconnect_all_clients(CloseReason::DataInDoubt);
            self.end_role("this server's data in memory is in doubt");
        }
        is_faulty
    }

    /// A server without a database has nothing to rebuild.
    pub(super) fn has_faulty_tree(&self) -> bool {
        self.shared.read(|tree| tree.fault().is_some() && tree.zxid() >= Zxid::ZERO)
    }

    /// The log is flushed and applied.
    pub(super) fn begin_rebuild(&mut self, mut history: History, not_before_ms: i64) {
        self.give_up_hold(CloseReason::DataInDoubt, "this server's data in memory is in doubt");
        let (fingerprint, why) = self.shared.read(|tree| (tree.fingerprint(), tree.fault().map(String::from)));
        tracing::error!(why, "the data in memory is in doubt; rebuilding it from the snapshot and the transaction log");
        let mut rebuild = Box::new(Rebuild { fingerprint, tracker: Tracker::default(), not_before_ms });
        self.shared.write(|tree| tree.swap_tracker(&mut rebuild.tracker));
        let last = history.forget_epoch_start();
        self.member.memory.rebuilds += 1;
        self.member.role = Role::Flushing(Flushing::new(history, Next::Rebuilt(rebuild), self.now));
        self.emit(Output::Job(Job::RebuildTree(last)));
    }

    pub(super) fn rebuilt(&mut self, mut tree: Tree) {
        let Role::Flushing(Flushing { history, next: Next::Rebuilt(mut rebuild), .. }) = self.member.role.take() else {
            unreachable!("no rebuild is running")
        };
        tracing::info!(nodes = tree.node_count(), zxid = %tree.zxid(), "rebuilt the data in memory");
        tree.swap_tracker(&mut rebuild.tracker);
        if let Some(quorum) = &mut self.member.quorum {
            put_configuration(&quorum.membership, &mut tree, self.now.wall_ms);
            quorum.arbiter.tree_rebuilt(tree.fingerprint() != rebuild.fingerprint);
            self.carry_out_arbitration();
        }
        self.replace_tree(tree, self.member.is_partial);
        self.member.ending = None;
        if self.member.process == Process::Stopped {
            self.member.role = Role::Stopped(history);
        } else if self.member.quorum.is_some() {
            let (last, next) = (history.last(), Next::Election { not_before_ms: rebuild.not_before_ms });
            self.member.role = Role::Flushing(Flushing::new(history, next, self.now));
            self.emit(Output::Job(Job::FlushLog { last }));
        } else {
            self.resume_standalone();
        }
    }
}
