//! What the threads behind the reactors measure: events, which `mntr` shows. One lock that is taken once for each sync and
//! each snapshot, never for a request.

use crate::store::LogStats;
use crate::telemetry::metrics::{Provider, Readings, Summary};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// Where the header of a record has its time: behind session, xid and zxid.
const TIME_AT: usize = 20;

/// When a record's transaction was made, by its leader's wall clock, ms.
pub(super) fn time_of(record: &[u8]) -> Option<i64> {
    record.get(TIME_AT..TIME_AT + 8)?.try_into().ok().map(i64::from_be_bytes)
}

/// Takes the age of a record, unless the clock of whoever made it is ahead (`Request.logLatency`).
pub(super) fn record_age(readings: &mut Readings, summary: Summary, record: &[u8], wall_ms: i64) {
    if let Some(age) = time_of(record).map(|time_ms| wall_ms - time_ms).filter(|age| *age >= 0) {
        readings.record(summary, age);
    }
}

pub(super) fn ms(us: i64) -> i64 {
    us.max(0) / 1_000
}

/// The readings of the log and of snapshots.
#[derive(Debug)]
pub struct Measures {
    readings: Mutex<Readings>,
    syncs: AtomicU64,
    sync_time_us: AtomicU64,
    slow_syncs: AtomicU64,
}

impl Measures {
    /// No events yet.
    pub fn new(provider: Provider) -> Self {
        Measures {
            readings: Mutex::new(Readings::new(provider)),
            syncs: AtomicU64::new(0),
            sync_time_us: AtomicU64::new(0),
            slow_syncs: AtomicU64::new(0),
        }
    }

    /// Takes down what happened, or looks at it.
    pub fn with<R>(&self, record: impl FnOnce(&mut Readings) -> R) -> R {
        record(&mut self.readings.lock().unwrap_or_else(PoisonError::into_inner))
    }
    /// Syncs of the log that took longer than `fsync.warningthresholdms`, since the start.
    pub fn slow_syncs(&self) -> u64 {
        self.slow_syncs.load(Ordering::Relaxed)
    }

    /// Syncs of the log since the start, and the time they took, microseconds.
    pub fn syncs(&self) -> (u64, u64) {
        (self.syncs.load(Ordering::Relaxed), self.sync_time_us.load(Ordering::Relaxed))
    }

    /// Takes over what the log has counted.
    pub fn set_syncs(&self, stats: &LogStats) {
        self.syncs.store(stats.syncs, Ordering::Relaxed);
        self.sync_time_us.store(stats.sync_time.as_micros() as u64, Ordering::Relaxed);
        self.slow_syncs.store(stats.slow_syncs, Ordering::Relaxed);
    }
}
