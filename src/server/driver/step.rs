//! One step of the core. Its outputs are queued under the core's lock; socket writes, wake-ups and disk work follow
//! after the unlock. Must not depend on the reason for an output.

use super::{Driver, State};
use crate::disk::procedures::LogEntry;
use crate::member::{Fatal, Input, Job, Output};
use crate::reactor::reactors_in;
use crate::server::ServerError;
use crate::server::peers::Link;
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

/// The capacity that the output vector keeps between steps.
const OUTPUTS_KEPT: usize = 4096;

/// The work that is deferred until the core's lock is released. A thread woken earlier would only wait for that lock.
#[derive(Default)]
pub(super) struct Effects {
    pub flush: Vec<Link>,
    pub close: Vec<(Link, Option<String>)>,
    /// One bit for each reactor that must be woken.
    reactors: u64,
    barrier: Option<Job>,
}

impl Driver {
    /// Passes one input to the core, and carries out its outputs.
    pub(crate) fn step(&self, input: Input) {
        self.step_locked(self.lock(), input);
    }

    /// Like [`Driver::step`], with the lock already held. Returns whether more packets may be read from peers.
    pub(super) fn step_locked(&self, state: MutexGuard<'_, State>, input: impl Into<Option<Input>>) -> bool {
        let (mut wants_packets, mut barrier) = self.step_together(state, input.into());
        while let Some(done) = barrier.and_then(|job| self.run_barrier(job)) {
            (wants_packets, barrier) = self.step_together(self.lock(), [Input::JobDone(done)]);
        }
        wants_packets
    }

    /// Runs a barrier job that another thread has handed over.
    pub(super) fn take_over_barrier(&self, job: Job) {
        if let Some(done) = self.run_barrier(job) {
            self.step(Input::JobDone(done));
        }
    }

    /// Takes a step for each input, and then carries out the outputs of all. Returns whether more packets may be read,
    /// and a barrier job that the caller must run or hand over.
    pub(super) fn step_together(
        &self,
        mut guard: MutexGuard<'_, State>,
        inputs: impl IntoIterator<Item = Input>,
    ) -> (bool, Option<Job>) {
        // The core may be half changed. A runtime catches the panic of a task without ending the server.
        if self.state.is_poisoned() {
            self.group.fail(ServerError::of_this_thread("a thread has panicked under the core's lock"));
        }

        let (state, mut effects) = (&mut *guard, Effects::default());
        let mut outputs = std::mem::take(&mut state.outputs);
        let outcomes = std::mem::take(&mut state.rehearsal_outcomes).into_iter().map(Input::Rehearsed);
        for input in self.take_unreported().into_iter().chain(outcomes).chain(inputs) {
            if self.group.is_cancelled() {
                break;
            }

            let (now, has_requests) = (self.now(), matches!(input, Input::Requests { .. }));
            state.member.handle(now, input, self, &mut outputs);
            outputs.drain(..).for_each(|output| self.queue(state, output, &mut effects));
            if has_requests {
                state.member.record_proposal_time(self.clock.now_us() - now.us);
            }
        }
        outputs.shrink_to(OUTPUTS_KEPT);
        state.outputs = outputs;
        state.send_staged(&mut effects);
        self.published.outstanding.store(state.member.outstanding(), Ordering::Relaxed);

        let wakes_log = state.log.take_wake_up();
        let wakes_timer = state.member.next_deadline().is_some_and(|deadline_ms| deadline_ms < state.timer_ms);
        if wakes_timer {
            state.timer_ms = i64::MIN;
        }
        let (wakes_waiters, wants_packets) = (state.waiters > 0, state.wants_packets());
        drop(guard);

        // Send to peers first, because their round trip takes longest.
        effects.flush.iter().for_each(Link::flush);
        for (link, why) in effects.close {
            link.flush();
            link.close(why);
        }
        for (wakes, condvar) in
            [(wakes_log, &self.log_work), (wakes_timer, &self.deadline_moved), (wakes_waiters, &self.stepped)]
        {
            if wakes {
                condvar.notify_all();
            }
        }
        reactors_in(effects.reactors).for_each(|id| self.mailboxes[usize::from(id)].wake());
        (wants_packets, effects.barrier)
    }

    fn queue(&self, state: &mut State, output: Output, effects: &mut Effects) {
        match output {
            Output::Append { zxid, record, since_us } => {
                state.log_pauses.append(LogEntry { zxid, record, since_us }, &mut state.log.entries)
            }
            Output::PauseLog => state.log_pauses.begin(),
            Output::ResumeLog => state.log_pauses.end_oldest(&mut state.log.entries),
            Output::Wake(reactor) => effects.reactors |= 1 << reactor,
            Output::Job(job) if job.is_barrier() => effects.barrier = Some(job),
            Output::Job(job) => state.queue_job(job),
            Output::SaveCommitted(committed) => state.queue_committed(committed),
            Output::TakeSnapshot { is_extra } => state.queue_snapshot(is_extra),
            Output::Rehearse(task) => {
                let outcome = self.begin_rehearsal_task(state, task);
                state.rehearsal_outcomes.extend(outcome);
            }
            Output::Status(status) => self.publish(state, status),
            Output::Audit { session, ephemerals } => {
                if let Some(audit) = &self.audit {
                    audit.ephemerals(session, ephemerals.into_iter());
                }
            }
            Output::Restored(zxid) => {
                if let Some((waiting, zxid)) = state.restore.take().zip(zxid) {
                    let _ = waiting.send(Ok(zxid));
                }
            }
            Output::Stopped => self.set_stopped(state),
            Output::Fatal(fatal) => self.refuse_foreign_data(fatal),
            output => state.queue_for_peers(output, effects),
        }
    }

    fn refuse_foreign_data(&self, Fatal::ForeignData { own_epoch, leader_epoch }: Fatal) {
        let dirs = self.storage.dirs();
        let error = ServerError::Unsupported(format!(
            "the data in {dirs} has epoch {own_epoch}, but the ensemble is in epoch {leader_epoch}: either it is another \
             ensemble's data, or the other members have lost theirs. If their data is right, move {dirs} away \
             (keep myid) and restart this server; the leader then sends it a snapshot"
        ));
        tracing::error!(%error, "this server cannot continue as a member; stopping");
        self.group.fail(error);
    }

    /// Waits without reading input, so timeouts are suspended if that takes long. The reader of a former leader may
    /// still be in here, and must not end the stall of its successor.
    pub(super) fn stall_until(&self, condition: impl Fn(&State) -> bool) {
        let began_ms = self.clock.now_ms();
        let mut state = self.lock();
        state.stalled_readers += 1;
        if state.stalled_readers == 1 {
            self.stall.begins(began_ms);
        }
        drop(state);

        let mut state = self.wait_until(condition);
        state.stalled_readers -= 1;
        if state.stalled_readers == 0 {
            self.stall.ends(self.clock.now_ms());
        }
    }

    /// Takes the lock once a step has made `condition` true, or the server has stopped.
    pub(super) fn wait_until(&self, condition: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        state.waiters += 1;
        let waited = self.stepped.wait_while(state, |state| !condition(state) && !state.is_stopped);
        state = waited.unwrap_or_else(PoisonError::into_inner);
        state.waiters -= 1;
        state
    }
}
