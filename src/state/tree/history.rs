//! What a tree knows about the transactions that made it.

use super::Tree;
use crate::lineage::{Lineage, Tracker};
use crate::wire::proto::{Zxid, path};

impl Tree {
    /// Hands what this tree has observed over to a rebuilt one.
    pub(crate) fn swap_tracker(&mut self, other: &mut Tracker) {
        std::mem::swap(&mut self.tracker, other);
    }

    /// The lineage as far as the transactions since the snapshot show it.
    pub(crate) fn lineage(&self) -> Lineage {
        self.tracker.lineage(self.last_transaction())
    }

    /// No client has changed a znode after this transaction.
    pub(crate) fn last_write(&self) -> Zxid {
        self.tracker.last_write(self.last_transaction()).0
    }

    /// The time of the last known change of a znode. Visits every node.
    pub(crate) fn last_write_ms(&self) -> i64 {
        self.tracker.last_write(self.last_transaction()).1.max(self.last_change().1)
    }

    /// The latest zxid and the latest time in the stats. Visits every node.
    pub(crate) fn last_change(&self) -> (Zxid, i64) {
        // Each start sets the configuration node without a transaction.
        let config = self.find(path::CONFIG);
        let stats = self.pages.iter().filter(|(id, _)| Some(*id) != config).map(|(_, node)| &node.stat);
        stats.fold((Zxid::ZERO, 0), |(zxid, ms), stat| (zxid.max(Zxid(stat.mzxid.max(stat.pzxid))), ms.max(stat.mtime)))
    }
}
