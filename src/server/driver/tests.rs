//! The driver's queues, with the test as the log thread and as the reactors.

use super::*;
use crate::config::{Config, SystemProperties};
use crate::disk::{FolderLock, StoreError};
use crate::reactor::Wanted;
use crate::server::disk_threads::Host;
use crate::server::start::{Loaded, load};
use crate::state::engine::ConnectionKey;
use std::time::Duration;

/// A standalone server none of whose threads runs.
pub(in crate::server) struct Unstarted {
    pub server: Loaded,
    directory: tempfile::TempDir,
}

impl Unstarted {
    pub fn new() -> Unstarted {
        let directory = tempfile::tempdir().unwrap();
        // Without an fsync the disk always counts as quick.
        let text = format!("dataDir={}\nforceSync=no", directory.path().display());
        let config = Config::parse(text.as_bytes(), "zoo.cfg".as_ref(), &SystemProperties::default()).unwrap();
        crate::server::disk_threads::storage(&config, Clock::default()).open(FolderLock::take).unwrap();
        let server = load(&config, Clock::default(), &Arc::default(), None).unwrap();
        server.driver.step(Input::Start);
        Unstarted { server, directory }
    }

    pub fn reactor(&self, id: u16) -> Reactor {
        let Loaded { config, driver, .. } = &self.server;
        let settings =
            crate::server::clients::reactor_settings(config, 1 << 20, Default::default(), Arc::default(), driver);
        Reactor::new(id, Arc::new(settings))
    }

    fn open_sessions(&self, count: u64, may_block: bool) {
        let what = || Wanted::NewSession { timeout_ms: 5000 };
        let open = |number| Submission { connection: ConnectionKey { reactor: 0, number }, what: what() };
        self.server.driver.submit(0, &mut (0..count).map(open).collect(), may_block.then_some(&*self.server.log));
    }

    fn run_log_once(&self) {
        self.server.log.perform(self.server.driver.next_log_work(Duration::ZERO).unwrap()).unwrap();
    }

    /// Sessions without a reply, and sessions on disk.
    fn progress(&self) -> (usize, usize) {
        let driver = &self.server.driver;
        (driver.outstanding(), driver.storage.load().unwrap().tree.sessions().len())
    }
}

#[test]
fn durable_a_reactor_writes_a_single_record_itself_only_while_the_log_thread_sleeps() {
    let fixture = Unstarted::new();
    let driver = &fixture.server.driver;
    let mut sessions = 0;
    for (is_asleep, count, may_block, is_inline, case) in [
        (true, 1, true, false, "only the log thread creates a file"),
        (false, 1, true, false, "the log thread is awake"),
        (true, 1, false, false, "the reactor has other clients"),
        (true, 2, true, false, "a group"),
        (true, 1, true, true, "a single record"),
    ] {
        driver.lock().log.is_asleep = is_asleep;
        fixture.open_sessions(count, may_block);
        assert_eq!(driver.lock().log.is_asleep, is_inline, "{case}: whether the log thread sleeps on");
        if !is_inline {
            assert_eq!(fixture.progress(), (count as usize, sessions), "{case}");
            fixture.run_log_once();
        }
        sessions += count as usize;
        assert_eq!(fixture.progress(), (0, sessions), "{case}");
    }
}

#[test]
fn durable_a_flush_is_answered_after_the_queued_records_are_written() {
    let fixture = Unstarted::new();
    fixture.open_sessions(2, false);
    let driver = fixture.server.driver.clone();
    let flushing = std::thread::spawn(move || driver.flush_log());
    while fixture.server.driver.lock().log.flushed.is_none() {
        std::thread::yield_now();
    }
    assert!(!flushing.is_finished());
    fixture.run_log_once();
    assert_eq!((flushing.join().unwrap(), fixture.progress()), (true, (0, 2)));
    fixture.server.driver.halt();
    assert!(!fixture.server.driver.flush_log(), "nothing waits for a log thread that has ended");
}

#[test]
fn durable_a_failed_inline_write_acknowledges_nothing_and_ends_the_log_thread() {
    let fixture = Unstarted::new();
    let Loaded { driver, log, .. } = &fixture.server;
    fixture.open_sessions(1, false);
    fixture.run_log_once();
    let mut held = log.hold_if_quick().unwrap();
    log.flush(&mut held, &[]).unwrap();
    std::fs::remove_dir_all(fixture.directory.path()).unwrap();
    fixture.open_sessions(1, false);
    log.write_held(held, &driver.next_log_work(Duration::ZERO).unwrap().entries);
    assert!(matches!(log.run(), Err(StoreError::Io { .. })));
    fixture.open_sessions(1, true);
    assert_eq!((driver.outstanding(), driver.tree.read(|tree| tree.sessions().len())), (1, 1));
}

#[test]
fn log_progress_that_is_left_to_the_reactor_precedes_any_other_input() {
    let fixture = Unstarted::new();
    let driver = &fixture.server.driver;
    driver.reactor_applies.store(true, Ordering::Relaxed);
    for (sessions, step) in [(2, Driver::report_logged as fn(&Driver)), (4, |driver| driver.step(Input::Timeout))] {
        fixture.open_sessions(2, false);
        driver.report_logged();
        fixture.run_log_once();
        assert_eq!(fixture.progress(), (2, sessions));
        step(driver);
        assert_eq!(fixture.progress(), (0, sessions));
    }
}
