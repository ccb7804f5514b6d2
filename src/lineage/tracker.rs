//! Derives a lineage from the transactions that a tree applies.

use super::{Entry, Identity, Lineage};
use crate::wire::proto::txn::TxnHeader;
use crate::wire::proto::{OpCode, Zxid};
use std::num::NonZeroU32;

/// Members store and exchange these hashes, so the function must never change.
pub(super) fn hash(numbers: [i64; 3]) -> Identity {
    let mix =
        |sum: u64, number: i64| (sum.rotate_left(32) ^ number.cast_unsigned()).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    NonZeroU32::new((numbers.into_iter().fold(1, mix) >> 32) as u32 | 1)
}

/// Tracks the lineage and the last client write over the transactions that a tree has applied since its snapshot.
#[derive(Debug, Default)]
pub struct Tracker {
    lineage: Lineage,
    /// The last transaction that may have changed a znode at a client's request.
    last_write: Option<Zxid>,
    /// The time of the last transaction of any kind.
    pub last_time_ms: Option<i64>,
}

impl Tracker {
    /// A transaction is applied after the one with the zxid `before`.
    pub fn observe(&mut self, before: Zxid, header: &TxnHeader) {
        // An observer master may flip the top bit of the xid in an observer's copy.
        let (zxid, id) = (header.zxid(), hash([header.time_ms, header.client_id, (header.cxid & i32::MAX).into()]));
        match OpCode(header.op) {
            OpCode::CREATE_SESSION | OpCode::CLOSE_SESSION | OpCode::ERROR => {
                self.last_write.get_or_insert(before);
            }
            _ => self.last_write = Some(zxid),
        }
        self.last_time_ms = Some(header.time_ms);

        match self.lineage.entries.last_mut() {
            Some(entry) if entry.start.epoch() == zxid.epoch() => (entry.last, entry.last_id) = (zxid, id),
            _ if zxid.counter() == 1 => {
                self.lineage = self.lineage.ending_at(before);
                self.lineage.push(Entry { after: self.lineage.end(), id, last_id: id, ..Entry::unidentified(zxid) });
            }
            _ => self.lineage.push(Entry { last_id: id, ..Entry::unidentified(zxid) }),
        }
    }

    /// The lineage of a tree whose last transaction is `last`.
    pub fn lineage(&self, last: Zxid) -> Lineage {
        self.lineage.ending_at(last)
    }

    /// The zxid after which no client has changed a znode.
    pub fn last_write(&self, last: Zxid) -> Zxid {
        self.last_write.unwrap_or(last)
    }
}
