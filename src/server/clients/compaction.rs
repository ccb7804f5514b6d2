//! Closes the gaps that deleted znodes leave in the allocator's pages. The memory budget does not count the gaps, and
//! znodes of another size cannot fill them. Without compaction, the process could grow far beyond its budget.

use crate::os::memory::{self, Heap};
use crate::server::driver::Driver;
use crate::server::threads::sleep;
use std::time::Duration;

/// A pass over the tree begins when the gaps have grown by this fraction of the budget.
const BUDGET_DIVISOR: u64 = 8;
/// The slots that one hold of the tree's lock covers.
const BATCH_SLOTS: usize = 512;
/// The batches between two measurements of the budgets, and the pause after each.
const BATCHES_MAX: usize = 128;
const PAUSE: Duration = Duration::from_micros(500);

#[derive(Debug, Default)]
pub(super) struct Compaction {
    /// The gaps that another pass would not close, such as those between watches.
    lasting_gap_bytes: u64,
    pass: Option<Pass>,
}

#[derive(Debug, Clone, Copy)]
struct Pass {
    next_slot: usize,
    initial_gap_bytes: u64,
}

impl Compaction {
    /// Does a limited amount of work, if any is due.
    pub(super) fn advance(&mut self, driver: &Driver) {
        let Some(budget_bytes) = driver.budget.memory() else { return };
        let Some(heap) = Heap::measure() else { return };
        let Some(mut pass) = self.due(heap.gap_bytes, budget_bytes) else { return };

        memory::bypass_thread_cache();
        for _ in 0..BATCHES_MAX {
            let next_slot = driver.compact_tree(pass.next_slot, BATCH_SLOTS);
            // The copies may come from another arena, which cannot reuse the freed pages.
            memory::release_freed();

            let Some(next_slot) = next_slot else {
                return self.finish(pass, Heap::measure().unwrap_or(heap).gap_bytes);
            };
            pass.next_slot = next_slot;
            if !sleep(PAUSE) {
                break;
            }
        }
        self.pass = Some(pass);
    }

    /// The pass to continue or to begin.
    fn due(&mut self, gap_bytes: u64, budget_bytes: u64) -> Option<Pass> {
        self.lasting_gap_bytes = self.lasting_gap_bytes.min(gap_bytes);
        let has_grown = gap_bytes - self.lasting_gap_bytes > budget_bytes / BUDGET_DIVISOR;
        self.pass.take().or(has_grown.then_some(Pass { next_slot: 0, initial_gap_bytes: gap_bytes }))
    }

    /// Deletes during a pass leave new gaps, which are left to the next pass.
    fn finish(&mut self, pass: Pass, gap_bytes: u64) {
        self.lasting_gap_bytes = gap_bytes.min(pass.initial_gap_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_gaps_cause_a_pass() {
        let mut compaction = Compaction::default();
        assert!(compaction.due(100, 800).is_none());

        let pass = compaction.due(101, 800).unwrap();
        compaction.finish(pass, 500);
        let pass = compaction.due(500, 800).expect("the deletes went on during the pass");

        compaction.finish(pass, 500);
        assert!(compaction.due(600, 800).is_none(), "the last pass gained nothing");

        assert!(compaction.due(0, 800).is_none());
        assert!(compaction.due(101, 800).is_some());
    }
}
