//! Decides when a background snapshot pauses, so that client requests get most of the disk time, the CPU time and the
//! tree's lock. Must not read a clock or sleep.

use crate::wire::proto::Zxid;
use std::time::Duration;

/// The minimum working time between two pauses.
const SLICE_US: i64 = 1_000;
/// A pause is this many times as long as the work before it, up to [`PAUSE_MAX_US`].
const PAUSE_FACTOR: i64 = 3;
const PAUSE_MAX_US: i64 = 50_000;

/// The progress of one snapshot, compared with that of the log.
pub(super) struct Pace {
    first: Zxid,
    nodes: u64,
    /// The snapshot must be complete after this many transactions: the next one may be due after half of `snapCount`.
    transactions_max: u64,
    slice_began_us: i64,
    /// The last transaction at the end of the previous slice.
    last: Zxid,
}

impl Pace {
    /// Starts pacing a snapshot of `nodes` nodes that begins at transaction `zxid`.
    pub fn new(zxid: Zxid, nodes: u64, snap_count: u64, now_us: i64) -> Pace {
        Pace { first: zxid, nodes, transactions_max: snap_count / 4, slice_began_us: now_us, last: zxid }
    }

    /// The pause that is due after `written` nodes. There is none if no transaction was applied during the last slice,
    /// or if the snapshot is behind schedule.
    pub fn pause(&mut self, written: u64, now_us: i64, zxid: impl FnOnce() -> Zxid) -> Option<Duration> {
        let worked_us = now_us - self.slice_began_us;
        if worked_us < SLICE_US {
            return None;
        }
        self.slice_began_us = now_us;
        let zxid = zxid();
        let has_writes = std::mem::replace(&mut self.last, zxid) != zxid;
        let transactions = zxid.0.abs_diff(self.first.0);
        let is_ahead = transactions.saturating_mul(self.nodes) < self.transactions_max.saturating_mul(written);
        let pause_us = (PAUSE_FACTOR * worked_us).min(PAUSE_MAX_US);
        (has_writes && is_ahead).then(|| Duration::from_micros(pause_us.unsigned_abs()))
    }

    /// Starts the next slice after a pause.
    pub fn resume(&mut self, now_us: i64) {
        self.slice_began_us = now_us;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_pauses_only_beside_writes_and_while_it_is_ahead() {
        let pause = |written, worked_us, transactions: i64| {
            Pace::new(Zxid(7), 1_000, 400, 0).pause(written, worked_us, || Zxid(7 + transactions))
        };
        assert_eq!(pause(500, 2_000, 49), Some(Duration::from_millis(6)));
        assert_eq!(pause(500, 9_000_000, 49), Some(Duration::from_millis(50)));
        assert_eq!(pause(500, 999, 49), None, "the slice is not over");
        assert_eq!(pause(500, 2_000, 0), None, "no client writes");
        assert_eq!(pause(500, 2_000, 50), None, "half of the transactions have passed");
        assert_eq!(pause(500, 2_000, 1 << 32), None, "a new epoch has begun");
    }
}
