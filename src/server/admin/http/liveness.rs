//! Finds stuck threads, for `/livez`. A restart helps against those, but not against a missing quorum, a long load or a
//! hung disk. Must not block: it runs on the admin server's thread.

use super::Shared;
use crate::os::systemd;
use crate::server::driver::{Driver, Vitals};
use crate::server::threads::blocking;
use crate::server::{ServerError, locked, task_thread};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::{self, Receiver};

const ROUND: Duration = Duration::from_secs(1);
/// Rounds are counted instead of time, so that a pause of the whole process is one miss.
const MISSES_MAX: u32 = 15;

/// For each component, the consecutive rounds in which it has not responded.
#[derive(Default)]
struct Misses {
    core: u32,
    timer: u32,
    reactors: u32,
}

impl Misses {
    /// Counts a round, and returns what is stuck. `vitals` is `None` if the core's lock was not available.
    fn count(&mut self, vitals: Option<Vitals>, have_reactors_answered: bool) -> Option<&'static str> {
        let waits_for_disk = vitals.is_some_and(|vitals| vitals.waits_for_disk);
        let is_timer_on_time = vitals.is_some_and(|vitals| vitals.is_timer_on_time);
        let mut stuck = None;
        for (misses, is_alive, what) in [
            (&mut self.core, vitals.is_some(), "the write path is stuck"),
            (&mut self.timer, is_timer_on_time, "the timer thread is stuck"),
            (&mut self.reactors, have_reactors_answered, "a client I/O thread is stuck"),
        ] {
            *misses = if is_alive || waits_for_disk { 0 } else { misses.saturating_add(1) };
            stuck = stuck.or((*misses >= MISSES_MAX).then_some(what));
        }
        stuck
    }
}

/// The liveness checks that have no response yet. None is repeated, so they do not pile up behind a stuck thread.
#[derive(Default)]
struct PendingChecks {
    core: Option<Receiver<Vitals>>,
    reactors: Vec<Receiver<()>>,
}

impl PendingChecks {
    fn send(&mut self, driver: &Arc<Driver>) {
        self.core.get_or_insert_with(|| {
            if let Some(vitals) = driver.try_vitals() {
                let (sender, response) = oneshot::channel();
                let _ = sender.send(vitals);
                return response;
            }

            let driver = driver.clone();
            blocking(move || driver.vitals())
        });
        if self.reactors.is_empty() {
            for mailbox in driver.mailboxes.iter().filter(|mailbox| mailbox.idle_stats().is_none()) {
                let (sender, response) = oneshot::channel();
                mailbox.query(Box::new(move |_| _ = sender.send(())));
                self.reactors.push(response);
            }
        }
    }

    /// The core's answer, and whether all reactors have answered.
    fn responses(&mut self) -> (Option<Vitals>, bool) {
        let vitals = self.core.as_mut().and_then(|response| response.try_recv().ok());
        self.core.take_if(|_| vitals.is_some());
        self.reactors.retain_mut(|response| response.try_recv().is_err());
        (vitals, self.reactors.is_empty())
    }
}

/// Keeps [`Shared::stuck`] up to date, once the data is loaded.
pub(super) async fn watch(shared: Arc<Shared>) {
    let report = |stuck| {
        let before = std::mem::replace(&mut *locked(&shared.stuck), stuck);
        match (before, stuck) {
            (None, Some(what)) => tracing::error!("/livez fails: {what}; restart this server"),
            (Some(_), None) => tracing::warn!("/livez succeeds again"),
            _ => {}
        }
    };

    loop {
        match shared.running.get() {
            Some(running) => return check_rounds(&running.driver, report).await,
            None => tokio::time::sleep(ROUND).await,
        }
    }
}

/// Runs the same checks for systemd's watchdog, if there is one. It must also work without the admin server.
pub(in crate::server) fn inform_watchdog(driver: Arc<Driver>) -> Result<(), ServerError> {
    if !systemd::has_watchdog() {
        return Ok(());
    }

    let report = |stuck: Option<&'static str>| {
        let was_stuck = systemd::set_stuck(stuck.is_some());
        if let Some(what) = stuck.filter(|_| !was_stuck) {
            tracing::error!("{what}; systemd's watchdog will restart this server");
        }
    };
    task_thread("liveness", async move { check_rounds(&driver, report).await })
}

/// Reports what is stuck after each round, for ever.
async fn check_rounds(driver: &Arc<Driver>, report: impl Fn(Option<&'static str>)) {
    let (mut checks, mut misses) = (PendingChecks::default(), Misses::default());
    loop {
        checks.send(driver);
        tokio::time::sleep(ROUND).await;

        let (vitals, have_reactors_answered) = checks.responses();
        report(misses.count(vitals, have_reactors_answered));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_silence_that_the_disk_does_not_explain_fails() {
        let vitals = |is_timer_on_time, waits_for_disk| Some(Vitals { is_timer_on_time, waits_for_disk });
        let mut misses = Misses::default();
        for (core, reactors, expected) in [
            (vitals(true, false), true, None),
            (vitals(false, true), false, None),
            (None, false, Some("the write path is stuck")),
            (vitals(false, false), true, Some("the timer thread is stuck")),
            (vitals(true, false), false, Some("a client I/O thread is stuck")),
        ] {
            (1..MISSES_MAX).for_each(|_| assert_eq!(misses.count(core, reactors), None));
            assert_eq!(misses.count(core, reactors), expected);
            assert_eq!(misses.count(vitals(true, false), true), None, "one sign of life is enough");
        }
    }

    #[tokio::test]
    async fn stuck_threads_are_asked_once_and_do_not_block_the_watchdog() {
        let fixture = crate::server::driver::tests::Unstarted::new();
        let (driver, mut checks) = (&fixture.server.driver, PendingChecks::default());
        driver.member(|_| {
            (0..3).for_each(|_| checks.send(driver));
            assert!(matches!(checks.responses(), (None, false)));
        });
        for mailbox in &driver.mailboxes {
            let mut queued = mailbox.take_arrivals_and_queries().1;
            queued.pop().unwrap()(&mut fixture.reactor(0));
            assert!(queued.is_empty());
        }
        assert!(!checks.core.take().unwrap().await.unwrap().is_timer_on_time, "no timer runs");
        assert!(checks.responses().1);
    }
}
