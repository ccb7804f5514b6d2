//! Starts and stops the driver's threads, and runs the timer. Must not depend on what a deadline is for.

use super::links::Network;
use super::{Driver, State, keepalive};
use crate::member::{Input, Job, Member};
use crate::server::disk_threads::Host;
use crate::server::disk_threads::disk_metrics::DiskMetrics;
use crate::server::disk_threads::snapshots::Snapshotter;
use crate::server::net::port_moves::PortMoves;
use crate::server::peers::{Election, Link, Peers};
use crate::server::threads::{Completion, disk_thread};
use crate::server::{ServerError, locked, thread};
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

impl Driver {
    /// Opens a member's election port, and starts the job thread, the core and the timer. Returns the timer thread,
    /// which ends when the server has stopped, all connections to peers are closed, and all work on the data files
    /// except the log has ended.
    pub(crate) fn start(
        self: &Arc<Self>,
        snapshotter: Arc<Snapshotter>,
        disk_metrics: Arc<DiskMetrics>,
        client_ports: PortMoves,
    ) -> Result<Completion, ServerError> {
        let config = self.storage.config();
        let me = config.more.my_id.filter(|_| config.is_quorum());
        let peers = me.map(|me| Peers::new(config, me, self.storage.packet_max(), self.clone())).transpose()?;
        self.register_for_reloads(peers.as_deref());
        let (driver, for_jobs, (sender, jobs)) = (self.clone(), snapshotter.clone(), channel());
        let job_thread = disk_thread("jobs".into(), move || driver.run_jobs(jobs, &for_jobs))?;
        let (driver, (to_barriers, barriers)) = (self.clone(), channel());
        disk_thread("barriers".into(), move || barriers.into_iter().for_each(|job| driver.take_over_barrier(job)))?;
        let (to_keepalive, from_timer) = channel();
        if peers.is_some() {
            let interval = Duration::from_millis(self.member(Member::keepalive_interval_ms).unsigned_abs());
            thread("keepalive".into(), move || keepalive::run(&from_timer, interval))?;
        }
        // Incoming votes wait for this lock, so the core receives them after `Input::Start`.
        let mut state = self.lock();
        state.jobs = Some(sender);
        if let Some(peers) = peers {
            let election = Election::start(&peers)?;
            state.network = Some(Network { election, peers, listener: None, rehearsal_listener: None, client_ports });
        }
        self.step_locked(state, Input::Start);
        let driver = self.clone();
        disk_thread("timer".into(), move || {
            driver.run_timer(&disk_metrics, to_keepalive, to_barriers);
            driver.disconnect();
            driver.finish_disk_work(job_thread, &snapshotter);
        })
    }

    fn register_for_reloads(self: &Arc<Self>, peers: Option<&Peers>) {
        self.live.register(self);

        if let Some(stores) = peers.and_then(|peers| peers.credentials.register(&self.live)) {
            let driver = Arc::downgrade(self);
            stores.follow(move || driver.upgrade()?.ensemble());
            self.member_stores.get_or_init(|| stores);
        }
    }

    /// Waits until no job, snapshot or purge can change a file. Another server may start on these directories in the
    /// same process, where this server's threads would still be running.
    fn finish_disk_work(&self, job_thread: Completion, snapshotter: &Snapshotter) {
        snapshotter.close();
        job_thread.wait();
        // A restore that has no result by now has not been applied. Dropping the sender fails it.
        self.lock().restore = None;
        // A barrier job may still be running on another thread.
        while self.member(Member::is_blocked) && !self.group.is_cancelled() {
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(locked(&self.epoch_files));
        drop(snapshotter.lock());
    }

    fn tick_ms(&self) -> i64 {
        i64::from(self.storage.config().tick_time_ms)
    }

    /// Sleeps until the core's next deadline, and one tick at most, so that a pause of the process is noticed. It hands
    /// its barrier jobs over, because reports and leases have deadlines while the disk is slow too.
    fn run_timer(
        &self,
        disk_metrics: &DiskMetrics,
        to_keepalive: Sender<keepalive::TimerRun>,
        to_barriers: Sender<Job>,
    ) {
        let mut woke_ms = self.clock.now_ms();
        loop {
            let mut state = self.lock();
            if state.is_stopped {
                return;
            }
            let links = state.member.keepalive_links().filter_map(|link| state.links.get(&link).cloned());
            // A standalone server has no receiver.
            let _ = to_keepalive.send((Instant::now(), links.collect()));

            // No input was read during this thread's own step either.
            let slept_ms = self.clock.now_ms();
            self.stall.wakes(woke_ms, woke_ms, slept_ms);
            let planned_ms =
                state.member.next_deadline().unwrap_or(i64::MAX).clamp(slept_ms + 1, slept_ms + self.tick_ms());
            state.timer_ms = planned_ms;
            let waited = self.deadline_moved.wait_timeout(state, self.clock.until(planned_ms));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            state.timer_ms = i64::MIN;
            let now_ms = self.clock.now_ms();
            self.stall.wakes(slept_ms, planned_ms, now_ms);
            woke_ms = now_ms;
            if state.member.next_deadline().is_some_and(|deadline_ms| deadline_ms <= now_ms) {
                if let (_, Some(barrier)) = self.step_together(state, [Input::Timeout]) {
                    // The receiver is gone only if the server has failed.
                    let _ = to_barriers.send(barrier);
                }
            } else {
                drop(state);
            }
            // Quantiles must age on time even if nothing reads them.
            disk_metrics.with(|readings| readings.turn(now_ms));
        }
    }

    /// Gives peers and clients one tick to receive their queued output, and closes all ports and links between members.
    fn disconnect(&self) {
        let end_ms = self.clock.now_ms() + self.tick_ms();
        let links = Vec::from_iter(self.lock().links.values().cloned());
        while links.iter().any(Link::has_unsent) && self.clock.now_ms() < end_ms {
            std::thread::sleep(Duration::from_millis(1));
        }
        self.close_network();
        if self.group.is_cancelled() {
            return;
        }

        // A reactor runs a query only after it has sent the earlier deliveries.
        let (sender, answered) = channel::<()>();
        for (mailbox, sender) in self.mailboxes.iter().zip(std::iter::repeat(sender)) {
            mailbox.query(Box::new(move |_| drop(sender)));
        }
        let _ = answered.recv_timeout(self.clock.until(end_ms));
    }

    /// Closes all ports and links between members at once.
    pub(crate) fn close_network(&self) {
        let mut state = self.lock();
        state.network = None;
        state.links.values().for_each(|link| link.close(None));
    }

    /// Ends the driver's threads without waiting for the core: the log or a job has failed, or the core has stopped.
    pub(crate) fn halt(&self) {
        self.close();
        self.set_stopped(&mut self.lock());
    }

    pub(super) fn set_stopped(&self, state: &mut State) {
        (state.is_stopped, state.jobs, state.log.flushed) = (true, None, None);
        [&self.log_work, &self.deadline_moved, &self.stepped].iter().for_each(|condvar| condvar.notify_all());
    }

    /// Replaces all data of a standalone server. The caller holds the snapshot lock.
    pub(crate) fn restore(&self, tree: Tree) -> Result<Zxid, String> {
        let (mut state, (sender, results)) = (self.lock(), channel());
        state.restore = (!state.is_stopped).then_some(sender);
        self.step_locked(state, Input::Restore(Box::new(tree)));
        // An error arrives before the old tree is back in place; the channel closes after that.
        results.iter().last().unwrap_or_else(|| Err("the server is shutting down".into()))
    }
}
