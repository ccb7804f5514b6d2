//! The tree's digest after each transaction: sampled for the `hash` command, and on a learner compared with the digest
//! that the leader prepared.

use crate::state::engine::Divergence;
use crate::state::tree::Tree;
use crate::telemetry::metrics::{self, Readings};
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::{DIGEST_VERSION, TxnRecord};
use std::collections::VecDeque;

/// One digest is kept for this many transactions (`DataTree.DIGEST_LOG_INTERVAL`).
const INTERVAL: i64 = 128;
/// `DataTree.DIGEST_LOG_LIMIT`.
const SAMPLES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Digests {
    /// Oldest first.
    pub samples: VecDeque<(Zxid, i64)>,
    /// The last transaction of a SNAP sync. A fuzzy snapshot may hold parts of it early, so digests up to here can differ.
    synced: Zxid,
    divergence: Divergence,
    /// The last transaction that was compared.
    compared: Zxid,
    has_mismatch: bool,
    repair: Repair,
}

/// The result of the last repair in the current role.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Repair {
    /// There was none, or digests have matched since.
    #[default]
    Effective,
    Unconfirmed,
    /// The digests still differ after a SNAP sync from this leader, so further mismatches do not trigger a repair.
    Futile,
}

impl Digests {
    /// A connection to a leader begins, or this server leads.
    pub fn begin_role(&mut self) {
        *self = Digests { samples: std::mem::take(&mut self.samples), ..Digests::default() };
    }

    pub fn snapshot_completed(&mut self, synced: Zxid) {
        self.synced = synced;
    }

    /// The leader's snapshot has replaced the data.
    pub fn repaired(&mut self) {
        self.repair = Repair::Unconfirmed;
    }

    /// Whether nothing shows that the tree differs from the leader's.
    pub fn agree(&self) -> bool {
        self.divergence.since().is_none() || self.repair == Repair::Futile
    }

    pub fn sample(&mut self, zxid: Zxid, digest: u64) {
        if zxid.0 % INTERVAL == 0 && zxid > self.synced {
            self.samples.push_back((zxid, digest as i64));
            if self.samples.len() > SAMPLES_MAX {
                self.samples.pop_front();
            }
        }
    }

    /// Compares the tree with the digest of the transaction that was just applied.
    pub fn compare(&mut self, record: &TxnRecord<'_>, tree: &Tree, readings: &mut Readings) {
        let zxid = record.header.zxid();
        self.divergence.transaction(&record.txn);
        let Some(expected) = record.digest.filter(|digest| digest.version == DIGEST_VERSION && zxid > self.synced)
        else {
            return;
        };
        if expected.tree_digest as u64 != tree.digest() {
            readings.add(metrics::DIGEST_MISMATCHES_COUNT, 1);
            if !std::mem::replace(&mut self.has_mismatch, true) {
                self.divergence.tree(tree);
                tracing::error!(
                    %zxid,
                    "digest mismatch: this member's data differs from the leader's (harmless if the leader is a Java \
                     server and a sequence counter is exhausted, or if its charset is not UTF-8 and paths contain \
                     non-ASCII characters). Compare the members' snapshots with `oxkeeper snapshot compare`"
                );
            }
        }
        self.divergence.compare(zxid, expected.tree_digest as u64, tree);
        self.compared = zxid;
        if self.repair == Repair::Unconfirmed {
            self.repair = if self.divergence.since().is_some() { Repair::Futile } else { Repair::Effective };
        }
    }

    /// The transaction that shows a difference from the leader of `epoch`. Older ones have another leader's digests.
    pub fn mismatch(&self, epoch: i64) -> Option<Zxid> {
        (!self.agree() && i64::from(self.compared.epoch()) == epoch).then_some(self.compared)
    }
}
