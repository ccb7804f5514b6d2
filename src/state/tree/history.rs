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
        self.tracker.last_write(self.last_transaction())
    }

    pub(crate) fn last_time_ms(&self) -> Option<i64> {
        self.tracker.last_time_ms
    }

    /// A snapshot does not show the time of its last transaction.
    pub(crate) fn supply_last_time(&mut self, time_ms: Option<i64>) {
        self.tracker.last_time_ms = self.tracker.last_time_ms.or(time_ms);
    }

    /// The latest zxid in the stats. Visits every node.
    pub(crate) fn last_change(&self) -> Zxid {
        // Each start sets the configuration node without a transaction.
        let config = self.find(path::CONFIG);
        let stats = self.pages.iter().filter(|(id, _)| Some(*id) != config).map(|(_, node)| &node.stat);
        Zxid(stats.map(|stat| stat.mzxid.max(stat.pzxid)).fold(0, i64::max))
    }
}
