//! The tree's digest after each transaction: sampled for the `hash` command, and on a learner compared with the digest
//! that the leader prepared.

use crate::telemetry::metrics::{self, Readings};
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::{DIGEST_VERSION, TxnDigest};
use std::collections::VecDeque;

/// One digest is kept for this many transactions (`DataTree.DIGEST_LOG_INTERVAL`).
const INTERVAL: i64 = 128;
/// `DataTree.DIGEST_LOG_LIMIT`.
const SAMPLES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Digests {
    /// Oldest first.
    pub samples: VecDeque<(Zxid, i64)>,
    /// The last transaction of the sync. A fuzzy snapshot may hold parts of it early, so digests up to here can differ.
    synced: Zxid,
    has_logged_mismatch: bool,
}

impl Digests {
    pub fn begin_epoch(&mut self, synced: Zxid) {
        (self.synced, self.has_logged_mismatch) = (synced, false);
    }

    pub fn applied(&mut self, zxid: Zxid, digest: u64, expected: Option<TxnDigest>, readings: &mut Readings) {
        if zxid.0 % INTERVAL == 0 {
            self.samples.push_back((zxid, digest as i64));
            if self.samples.len() > SAMPLES_MAX {
                self.samples.pop_front();
            }
        }
        let differs = |expected: TxnDigest| expected.version == DIGEST_VERSION && expected.tree_digest as u64 != digest;
        if zxid <= self.synced || !expected.is_some_and(differs) {
            return;
        }
        readings.add(metrics::DIGEST_MISMATCHES_COUNT, 1);
        if !std::mem::replace(&mut self.has_logged_mismatch, true) {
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
