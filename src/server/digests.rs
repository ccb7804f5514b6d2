//! The digests of the tree after each transaction: kept for comparison with other servers, and on a learner compared with those that
//! its leader has prepared.

use crate::telemetry::metrics::{self, Readings};
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::{DIGEST_VERSION, TxnDigest};
use std::collections::VecDeque;

/// A digest is kept every so many transactions (`DataTree.DIGEST_LOG_INTERVAL`).
const INTERVAL: i64 = 128;
/// And so many of them at most (`DataTree.DIGEST_LOG_LIMIT`).
const KEPT_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Digests {
    /// For the command `hash`, oldest first.
    pub kept: VecDeque<(Zxid, i64)>,
    /// As a learner: what came until it was up to date. A copy may hold some of it before it is applied.
    caught_up_at: Zxid,
    /// As a learner: its tree has been another than the leader's.
    strays: bool,
}

impl Digests {
    /// A term begins to be served, with everything up to this transaction from before.
    pub fn begin_term(&mut self, caught_up_at: Zxid) {
        (self.caught_up_at, self.strays) = (caught_up_at, false);
    }

    /// After a transaction that was `prepared` with a digest.
    pub fn look(
        &mut self,
        zxid: Zxid,
        digest: u64,
        prepared: Option<TxnDigest>,
        learns: bool,
        readings: &mut Readings,
    ) {
        if zxid.0 % INTERVAL == 0 {
            self.kept.push_back((zxid, digest as i64));
            if self.kept.len() > KEPT_MAX {
                self.kept.pop_front();
            }
        }
        let differs = |prepared: TxnDigest| prepared.version == DIGEST_VERSION && prepared.tree_digest as u64 != digest;
        if !learns || zxid <= self.caught_up_at || !prepared.is_some_and(differs) {
            return;
        }
        readings.add(metrics::DIGEST_MISMATCHES_COUNT, 1);
        if !std::mem::replace(&mut self.strays, true) {
            tracing::error!(
                %zxid,
                "digest mismatch: this member's data differs from the leader's (harmless if the leader is a Java \
                 server whose charset is not UTF-8 and paths contain non-ASCII characters). Compare the members' \
                 snapshots with `oxkeeper snapshot compare`. Stop the member that differs from the others, empty its \
                 version-2 directories, and start it: it then synchronizes with the leader"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::{DIGEST_MISMATCHES_COUNT, Provider};

    /// What came before it was up to date may be in the copy that it took, and a digest of another kind says nothing.
    #[test]
    fn a_learner_counts_transactions_that_find_its_tree_another_than_the_leaders() {
        let (mut digests, mut readings) = (Digests::default(), Readings::new(Provider::default()));
        digests.begin_term(Zxid(3));
        let mut look = |learns, zxid, prepared: u64, version| {
            let prepared = TxnDigest { version, tree_digest: prepared as i64 };
            digests.look(Zxid(zxid), 7, Some(prepared), learns, &mut readings);
            let counted = readings.counters().find(|(counter, ..)| *counter == DIGEST_MISMATCHES_COUNT);
            counted.map_or(0, |(.., events)| events)
        };
        assert_eq!(look(true, 3, 8, DIGEST_VERSION), 0);
        assert_eq!(look(true, 4, 7, DIGEST_VERSION), 0);
        assert_eq!(look(true, 4, 8, DIGEST_VERSION + 1), 0);
        assert_eq!(look(false, 4, 8, DIGEST_VERSION), 0);
        assert_eq!(look(true, 4, 8, DIGEST_VERSION), 1);
        assert_eq!(look(true, 5, 8, DIGEST_VERSION), 2);
    }
}
