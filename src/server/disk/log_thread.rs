//! The log and its thread: takes what was prepared since the last sync, appends and syncs it as one group, then commits it.
//! While it syncs, the next group gathers. Also decides when the log is rolled and a snapshot is due. A client that is
//! alone saves the way to the thread and back: its reactor writes the record itself.

use super::snapshots::Snapshotter;
use crate::server::counts::{ms, record_age};
use crate::server::measures::Measures;
use crate::server::member::Role;
use crate::server::pipeline::{Pipeline, ToLog};
use crate::store::{LogWriter, RealDisk, SnapshotPolicy, StoreError};
use crate::telemetry::metrics::{self, PROPOSAL_ACK_CREATION_LATENCY as ACK_CREATION, Readings};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long the thread waits before it uses the pause for housekeeping.
const PATIENCE: Duration = Duration::from_millis(500);
/// A reactor waits for the disk itself only where the last sync was as quick as this: a slow disk must not hold up who
/// comes meanwhile, and makes the time that is saved small.
const QUICK: Duration = Duration::from_micros(500);
/// What is synced and acknowledged at once: a disk that is slow but writes must not look as if it hung.
const GROUP_BYTES: usize = 4 << 20;
const GROUP_RECORDS: usize = 10_000;

/// The log of a server.
pub struct Log {
    pipeline: Arc<Pipeline>,
    measures: Arc<Measures>,
    snapshotter: Arc<Snapshotter>,
    quick: Duration,
    /// Taken by the log thread for each group, and by a reactor only while that thread sleeps.
    held: Mutex<Held>,
}

/// What whoever writes the log holds.
pub struct Held {
    writer: LogWriter<RealDisk>,
    policy: SnapshotPolicy,
    transactions: u64,
    bytes_before: u64,
    syncs: u64,
    /// A reactor could not write: the thread ends with this.
    failure: Option<StoreError>,
}

impl Log {
    /// A log that has a snapshot written after so many transactions or kilobytes; `behind` the last one are some already.
    pub fn new(
        pipeline: Arc<Pipeline>,
        measures: Arc<Measures>,
        snapshotter: Arc<Snapshotter>,
        writer: LogWriter<RealDisk>,
        (snap_count, snap_size_limit_kb): (u64, i64),
        behind: u64,
    ) -> Self {
        let policy = SnapshotPolicy::new(snap_count, snap_size_limit_kb, (rand::random(), rand::random()));
        let held = Held { writer, policy, transactions: behind, bytes_before: 0, syncs: 0, failure: None };
        Log { pipeline, measures, snapshotter, quick: QUICK, held: Mutex::new(held) }
    }

    /// The log thread. Runs until the pipeline is closed, or the log fails: then nothing of the group was acknowledged,
    /// and nothing more may be.
    pub fn run(&self) -> Result<(), StoreError> {
        while let Some(batch) = self.pipeline.next_batch(PATIENCE) {
            let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(error) = held.failure.take() {
                return Err(error);
            }
            if !batch.is_empty() {
                self.write(&mut held, &batch)?;
                self.snapshot_when_due(&mut held)?;
            } else if let Some(waiting) = self.pipeline.take_roll() {
                self.roll(&mut held)?;
                // Whoever waited has given up, and ends the process.
                let _ = waiting.send(());
            }
        }
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        match held.failure.take() {
            Some(error) => Err(error),
            None => self.roll(&mut held),
        }
    }

    /// For a reactor, while the log thread sleeps: the log, if a write of one record is quick.
    pub fn hold_if_quick(&self) -> Option<MutexGuard<'_, Held>> {
        let held = self.held.try_lock().ok()?;
        let quick = held.writer.current_bytes() > 0
            && held.writer.stats().sync_time_last < self.quick
            && !held.policy.is_due(held.transactions + 1, held.writer.stats().bytes - held.bytes_before);
        quick.then_some(held)
    }

    /// For a reactor that holds the log: writes, syncs and commits what was prepared.
    pub fn write_held(&self, mut held: MutexGuard<'_, Held>, batch: &[ToLog]) {
        self.pipeline.stall.begins(self.pipeline.clock.now_ms());
        let written = self.write(&mut held, batch);
        self.pipeline.stall.ends(self.pipeline.clock.now_ms());
        if let Err(error) = written {
            held.failure = Some(error);
            // Wakes the log thread, which ends with the failure.
            self.pipeline.close();
        }
    }

    /// Closes the current log file.
    fn roll(&self, held: &mut Held) -> Result<(), StoreError> {
        held.writer.roll()?;
        self.snapshotter.files.log_closed();
        Ok(())
    }

    fn write(&self, held: &mut Held, mut batch: &[ToLog]) -> Result<(), StoreError> {
        while !batch.is_empty() {
            let group;
            (group, batch) = batch.split_at(group_length(batch));
            self.write_group(held, group)?;
        }
        Ok(())
    }

    /// One group: on disk first, then acknowledged (DURABLE).
    fn write_group(&self, held: &mut Held, batch: &[ToLog]) -> Result<(), StoreError> {
        let (Some((first, ..)), Some((last, ..))) = (batch.first(), batch.last()) else { return Ok(()) };
        let taken_us = self.pipeline.clock.now_us();
        batch.iter().for_each(|(zxid, record, _)| held.writer.append(*zxid, record));
        let appended_us = self.pipeline.clock.now_us();
        held.writer.commit()?;
        let flushed_us = self.pipeline.clock.now_us();
        held.transactions += batch.len() as u64;
        self.pipeline.logged(*last);
        let stats = held.writer.stats();
        self.snapshotter.files.logged((*first, *last), stats.files, held.writer.current_bytes());
        let synced = (stats.syncs > held.syncs).then_some(stats.sync_time_last);
        let (member, wall_ms) = (self.pipeline.role() != Role::Alone, self.pipeline.clock.wall_ms());
        self.measures.with(|readings| {
            count_group(readings, batch, [taken_us, appended_us, flushed_us], synced);
            if member {
                batch.iter().for_each(|(_, record, _)| record_age(readings, ACK_CREATION, record, wall_ms));
            }
            readings.set_own(metrics::LOG_BYTES_TOTAL, "", stats.bytes as f64);
        });
        self.measures.set_syncs(&stats);
        held.syncs = stats.syncs;
        Ok(())
    }

    fn snapshot_when_due(&self, held: &mut Held) -> Result<(), StoreError> {
        let bytes = held.writer.stats().bytes;
        // While a member has no leader, or gets in step, its tree holds what may never be committed.
        let is_due = held.policy.is_due(held.transactions, bytes - held.bytes_before);
        if is_due && !matches!(self.pipeline.role(), Role::Looking | Role::Syncing) {
            // The roll stands even if the last snapshot is still being written and this one is left out.
            self.roll(held)?;
            (held.transactions, held.bytes_before) = (0, bytes);
            held.policy.taken((rand::random(), rand::random()));
            self.snapshotter.start();
        }
        Ok(())
    }
}

/// How many records of a batch are written together: one at least.
fn group_length(batch: &[ToLog]) -> usize {
    let mut bytes = 0;
    let fits = |(_, record, _): &&ToLog| {
        let fits = bytes < GROUP_BYTES;
        bytes += record.len();
        fits
    };
    batch.iter().take(GROUP_RECORDS).take_while(fits).count()
}

/// What the original's `SyncRequestProcessor` counts: a group was taken, appended and flushed at these times, µs.
fn count_group(
    readings: &mut Readings,
    group: &[ToLog],
    [taken_us, appended_us, flushed_us]: [i64; 3],
    synced: Option<Duration>,
) {
    let count = group.len() as i64;
    readings.turn(ms(flushed_us));
    readings.add(metrics::SYNC_PROCESSOR_REQUEST_QUEUED, count);
    readings.record(metrics::SYNC_PROCESSOR_QUEUE_SIZE, count);
    readings.record(metrics::SYNC_PROCESSOR_BATCH_SIZE, count);
    for (_, _, since_us) in group {
        readings.record(metrics::SYNC_PROCESSOR_QUEUE_TIME_MS, ms(taken_us - since_us));
        readings.record(metrics::SYNC_PROCESSOR_QUEUE_AND_FLUSH_TIME_MS, ms(flushed_us - since_us));
    }
    readings.record_shared(metrics::SYNC_PROCESS_TIME, ms(flushed_us - taken_us), group.len() as u32);
    readings.record(metrics::SYNC_PROCESSOR_QUEUE_FLUSH_TIME_MS, ms(flushed_us - appended_us));
    let us = u64::try_from(flushed_us - taken_us).unwrap_or(0);
    readings.observe(metrics::FSYNC_SECONDS, "", us, 1);
    if let Some(synced) = synced {
        readings.record(metrics::FSYNCTIME, synced.as_millis() as i64);
    }
}

#[cfg(test)]
pub(in crate::server) mod tests {
    use super::*;
    use crate::os::clock::Clock;
    use crate::policy::throttle::{ConnectionThrottle, ConnectionThrottleSettings};
    use crate::reactor::{Submission, Wanted};
    use crate::server::disk::snapshots::SnapshotOptions;
    use crate::state::engine::{ConnectionKey, Engine, Replay, Rules, SessionTable};
    use crate::state::tree::{OwnerRules, Tree};
    use crate::store::{Compression, Dirs, LogOptions, RecoverOptions, recover};
    use crate::telemetry::metrics::{Provider, Summary};
    use crate::wire::proto::Zxid;
    use bytes::Bytes;

    const OWNERS: OwnerRules = OwnerRules { extended_types: true, emulate_353: false };

    /// A log that nobody runs: the test is its thread.
    pub fn log_in(dirs: &Dirs) -> Log {
        log_behind(dirs, 0)
    }

    /// The same, with so many transactions that no snapshot has.
    fn log_behind(dirs: &Dirs, behind: u64) -> Log {
        let tree = Tree::new(OWNERS, true);
        let rules = Rules {
            policy: Arc::default(),
            owners: OWNERS,
            enforce_quota: false,
            digest: true,
            close_session_paths: true,
            reconfig: false,
            member: None,
        };
        let engine = Engine::new(rules, SessionTable::new(1000, 1 << 56), &tree);
        let throttle = ConnectionThrottle::new(ConnectionThrottleSettings::default(), 0);
        let pipeline = Arc::new(Pipeline::new(tree, engine, 1, 1 << 20, throttle, Clock::default(), None, 0));
        let measures = Arc::new(Measures::new(Provider::Default));
        let options =
            SnapshotOptions { compression: Compression::None, digest: true, last_zxid: true, purge_retain: None };
        let snapshotter = Snapshotter::new(pipeline.clone(), dirs.clone(), options, measures.clone());
        let writer = LogWriter::new(&RealDisk, dirs, LogOptions::default());
        Log { quick: Duration::MAX, ..Log::new(pipeline, measures, snapshotter, writer, (100_000, -1), behind) }
    }

    fn open_sessions(log: &Log, count: u64) {
        let connection = |number| ConnectionKey { reactor: 0, number };
        let what = || Wanted::NewSession { timeout_ms: 5000 };
        let open = |number| Submission { connection: connection(number), what: what() };
        log.pipeline.submit(&mut (0..count).map(open).collect(), Some(log));
    }

    fn sessions_on_disk(dirs: &Dirs) -> usize {
        let mut replay = Replay::new(Tree::new(OWNERS, true));
        let options = RecoverOptions { trust_empty: true, ..RecoverOptions::default() };
        recover(&RealDisk, dirs, &options, &mut replay).unwrap();
        replay.tree.sessions().len()
    }

    #[test]
    fn durable_a_lone_record_is_on_disk_when_its_reactor_has_submitted_it() {
        let folder = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(folder.path(), None);
        dirs.open(&RealDisk, true).unwrap();
        let log = log_in(&dirs);
        let turn_of_the_thread = || {
            let batch = log.pipeline.next_batch(Duration::ZERO).unwrap();
            log.write(&mut log.held.lock().unwrap(), &batch).unwrap();
        };
        open_sessions(&log, 1);
        assert_eq!(log.pipeline.outstanding(), 1, "a file is begun by the log thread");
        turn_of_the_thread();
        assert_eq!(log.pipeline.outstanding(), 0);

        open_sessions(&log, 1);
        assert_eq!(log.pipeline.outstanding(), 1, "the log thread is awake, and will look for more itself");
        turn_of_the_thread();

        log.pipeline.lock().log_sleeps = true;
        open_sessions(&log, 1);
        assert_eq!((log.pipeline.outstanding(), sessions_on_disk(&dirs)), (0, 3));
        assert!(log.pipeline.lock().log_sleeps, "whoever comes next still has to wake it");

        open_sessions(&log, 2);
        assert_eq!((log.pipeline.outstanding(), sessions_on_disk(&dirs)), (2, 3), "a group is for the log thread");
        assert!(!log.pipeline.lock().log_sleeps);
        turn_of_the_thread();
        assert_eq!((log.pipeline.outstanding(), sessions_on_disk(&dirs)), (0, 5));
    }

    /// Records may come while somebody else holds the log: it is written out only when they are, too.
    #[test]
    fn durable_the_log_is_not_called_written_out_while_records_wait() {
        let folder = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(folder.path(), None);
        dirs.open(&RealDisk, true).unwrap();
        let log = log_in(&dirs);
        open_sessions(&log, 2);
        assert!(!log.pipeline.flush_log(Duration::ZERO), "nobody runs the log");
        assert!(log.pipeline.take_roll().is_none());
        let batch = log.pipeline.next_batch(Duration::ZERO).unwrap();
        log.write(&mut log.held.lock().unwrap(), &batch).unwrap();
        assert!(log.pipeline.take_roll().is_some());
    }

    #[test]
    fn durable_a_reactor_that_cannot_write_acknowledges_nothing_and_ends_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let log = log_in(&Dirs::new(&folder.path().join("missing"), None));
        open_sessions(&log, 1);
        let batch = log.pipeline.next_batch(Duration::ZERO).unwrap();
        log.write_held(log.held.lock().unwrap(), &batch);
        assert_eq!(log.pipeline.outstanding(), 1);
        assert!(matches!(log.run(), Err(StoreError::Io { .. })), "the thread ends with what the reactor met");
        open_sessions(&log, 1);
        assert_eq!(log.pipeline.outstanding(), 1, "nothing is taken any more");
    }

    /// A leader that goes on proposing would keep its log busy for as long as others write.
    #[test]
    fn a_server_that_is_stopped_hears_its_leader_no_more() {
        let folder = tempfile::tempdir().unwrap();
        let log = log_in(&Dirs::new(folder.path(), None));
        let hears = || {
            let packet = crate::consensus::zab::Packet::bare(crate::consensus::zab::kind::PING, Zxid(0));
            log.pipeline.receive::<crate::consensus::zab::Violation>(packet, || Ok(None), &log).is_ok()
        };
        assert!(hears());
        log.pipeline.close();
        assert!(!hears());
    }

    #[test]
    fn a_snapshot_is_due_for_what_was_replayed_too_once_a_member_is_in_step() {
        let (epoch, later) = (Zxid(4 << 32), Zxid((4 << 32) + 1));
        for (behind, role, zxid, expected) in [
            (0, Role::Alone, later, 0),
            (100_000, Role::Alone, later, 1),
            (100_000, Role::Syncing, later, 0),
            (100_000, Role::Leading, later, 1),
            (100_000, Role::Leading, epoch, 1),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let dirs = Dirs::new(folder.path(), None);
            dirs.open(&RealDisk, true).unwrap();
            let log = log_behind(&dirs, behind);
            open_sessions(&log, 1);
            let batch = log.pipeline.next_batch(Duration::ZERO).unwrap();
            let mut held = log.held.lock().unwrap();
            log.write(&mut held, &batch).unwrap();
            log.pipeline.lock().member.role = role;
            log.pipeline.gate.write(|tree| tree.set_zxid(zxid));
            log.snapshot_when_due(&mut held).unwrap();
            drop(log.snapshotter.lock());
            let snapshots = dirs.list_snapshots(&RealDisk).unwrap();
            assert_eq!(snapshots.len(), expected, "{behind} {role:?} {zxid}");
            assert!(
                snapshots.iter().all(|snapshot| snapshot.zxid != epoch),
                "its name would say that a copy was installed"
            );
        }
    }

    /// A leader's copy holds parts of what is yet to come: it must not say that the tree was whole.
    #[test]
    fn a_copy_names_no_digest_that_would_accuse_what_follows() {
        let folder = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(folder.path(), None);
        dirs.open(&RealDisk, true).unwrap();
        let log = log_in(&dirs);
        let digest = || {
            let mut replay = Replay::new(Tree::new(OWNERS, true));
            let options = RecoverOptions { trust_empty: true, ..RecoverOptions::default() };
            recover(&RealDisk, &dirs, &options, &mut replay).unwrap().snapshot.unwrap().1.digest
        };
        log.snapshotter.take_copy().unwrap();
        assert!(digest().is_none());
        log.snapshotter.take().unwrap();
        assert!(digest().is_some());
    }

    #[test]
    fn a_large_batch_is_acknowledged_in_groups() {
        let batch = |count: usize, bytes: usize| vec![(Zxid(1), Bytes::from(vec![0; bytes]), 0); count];
        assert_eq!(group_length(&batch(3, 100)), 3);
        assert_eq!(group_length(&batch(20_000, 1)), GROUP_RECORDS);
        assert_eq!(group_length(&batch(10, GROUP_BYTES)), 1);
        assert_eq!(group_length(&batch(10, GROUP_BYTES / 2)), 2);
    }

    #[test]
    fn a_group_is_counted_record_by_record() {
        let mut readings = Readings::new(Provider::Prometheus);
        let group = [1_000, 2_000, 9_000].map(|since_us| (Zxid(since_us), Bytes::new(), since_us));
        count_group(&mut readings, &group, [10_000, 11_000, 20_000], Some(Duration::from_millis(7)));
        let summed = |wanted: Summary| {
            let (_, _, values) = readings.summaries().find(|(summary, ..)| *summary == wanted).unwrap();
            (values.count(), values.sum())
        };
        assert_eq!(summed(metrics::SYNC_PROCESSOR_BATCH_SIZE), (1, 3));
        assert_eq!(summed(metrics::SYNC_PROCESSOR_QUEUE_TIME_MS), (3, 9 + 8 + 1));
        assert_eq!(summed(metrics::SYNC_PROCESSOR_QUEUE_AND_FLUSH_TIME_MS), (3, 19 + 18 + 11));
        assert_eq!(summed(metrics::SYNC_PROCESS_TIME), (3, 10));
        assert_eq!(summed(metrics::SYNC_PROCESSOR_QUEUE_FLUSH_TIME_MS), (1, 9));
        assert_eq!(summed(metrics::FSYNCTIME), (1, 7));
        assert_eq!(readings.histograms().map(|(.., histogram)| histogram.count()).sum::<u64>(), 1);
    }
}
