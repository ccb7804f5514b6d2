//! The periodic work of a reactor's thread. It pauses while the reactor is idle, so that the thread sleeps. The reactor
//! decides when that is; this module must not depend on connections.

use super::EventLoop;
use crate::os::threads::cpu_time;
use crate::reactor::{CloseReason, Reactor};
use crate::telemetry::metrics;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The time between two updates of the statistics and checks for silent connections.
const STATISTICS_MS: i64 = 1_000;

/// This precedes the first request after an idle period, which would otherwise age with the old ones.
fn age_statistics(reactor: &mut Reactor, now_ms: i64) {
    reactor.count_talkers(now_ms);
    reactor.readings.turn(now_ms);
}

impl EventLoop {
    /// Enforces the limits, answers the pings of connections that wait, and closes silent ones.
    pub(super) async fn sweep(self: Rc<Self>) {
        let clock = self.shared.driver.clock;
        let interval = Duration::from_millis(self.sockets().reactor.sweep_interval_ms().unsigned_abs());
        let mut counted_ms = clock.now_ms();

        loop {
            let work_before = self.sockets().reactor.work_done();
            let cpu_before = cpu_time();
            let began = Instant::now();
            tokio::time::sleep(interval).await;
            self.record_load(cpu_time().saturating_sub(cpu_before), began.elapsed());

            let idle_until_ms = self.run(|sockets| {
                sockets.step(None);
                sockets.enforce_limits(clock.now_ms());
                (sockets.reactor.work_done() == work_before).then(|| sockets.reactor.idle_until_ms()).flatten()
            });

            let now_ms = clock.now_ms();
            if idle_until_ms.is_some() || now_ms - counted_ms >= STATISTICS_MS {
                counted_ms = now_ms;
                self.newly_heavy.set(0);
                age_statistics(&mut self.sockets().reactor, now_ms);
                self.close_silent(now_ms);
            }

            if let Some(until_ms) = idle_until_ms {
                self.idle(until_ms).await;
            }
        }
    }

    fn record_load(&self, cpu: Duration, elapsed: Duration) {
        let driver = &self.shared.driver;
        driver.reactor_load.record(self.id, cpu, elapsed);

        if let Some(advice) = driver.reactor_load.advice(driver.connections())
            && self.shared.may_log(&self.shared.log_limits.busy).is_some()
        {
            tracing::warn!("this server {advice}");
        }
    }

    fn close_silent(&self, now_ms: i64) {
        let mut sockets = self.sockets();
        let mut silent = Vec::new();
        sockets.reactor.silent(self.shared.driver.stall.read_until(now_ms), &mut silent);
        sockets.reactor.readings.add(metrics::SESSIONLESS_CONNECTIONS_EXPIRED, silent.len() as i64);

        for number in silent {
            sockets.reactor.note_close(number, CloseReason::IdleTimeout);
            sockets.close(number);
        }
        sockets.wake_blocked();
    }

    /// Waits for the reactor's next step, or until this time.
    async fn idle(&self, until_ms: i64) {
        let driver = &self.shared.driver;
        driver.mailboxes[self.id].set_idle_stats(Some(self.sockets().reactor.stats));
        driver.reactor_load.set_idle(self.id);
        self.is_idle.set(true);

        let ended = self.idle_ended.notified();
        match until_ms {
            i64::MAX => ended.await,
            _ => drop(tokio::time::timeout(driver.clock.until(until_ms), ended).await),
        }
    }

    #[cold]
    pub(super) fn end_idle(&self, reactor: &mut Reactor) {
        let driver = &self.shared.driver;
        driver.mailboxes[self.id].set_idle_stats(None);
        self.is_idle.set(false);
        self.idle_ended.notify_waiters();

        age_statistics(reactor, driver.clock.now_ms());
    }
}
