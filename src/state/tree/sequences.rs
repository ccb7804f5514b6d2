//! The parents whose sequence counter is near its end. The counter is the stored cversion: every create of a child
//! raises it, and it stops at `i32::MAX` (`DataTree.createNode`). Must not depend on how the end is reported.

use super::{NodeId, Tree};
use crate::wire::proto::records::StatPersisted;

/// A counter with fewer numbers left than this, a quarter of all, is near its end.
pub(crate) const SEQUENCE_RESERVE: i32 = 1 << 29;

/// Whether the counter has stopped. The create of a child then changes neither the cversion nor the pzxid.
pub(crate) fn is_sequence_exhausted(stat: &StatPersisted) -> bool {
    stat.cversion == i32::MAX
}

pub(super) fn is_ending(cversion: i32) -> bool {
    cversion > i32::MAX - SEQUENCE_RESERVE
}

impl Tree {
    pub(super) fn track_sequence(&mut self, id: NodeId, cversion: i32) {
        if is_ending(cversion) {
            self.ending_sequences.insert(id);
        }
    }

    pub(crate) fn has_exhausted_sequence(&self) -> bool {
        self.ending_sequences.iter().any(|id| is_sequence_exhausted(&self.node(*id).stat))
    }

    /// The numbers left and the path of each parent whose counter is near its end, the nearest first.
    pub(crate) fn ending_sequences(&self) -> Vec<(i32, String)> {
        let path = |id| if id == NodeId::ROOT { "/".into() } else { self.path(id) };
        let describe = |id: &NodeId| (i32::MAX - self.node(*id).stat.cversion, path(*id));
        let mut ending = Vec::from_iter(self.ending_sequences.iter().map(describe));
        ending.sort_unstable();
        ending
    }
}
