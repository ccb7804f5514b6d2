//! Runs the core's disk jobs outside its lock: a barrier on the thread whose step asked for it, unless that thread
//! hands it over, and the others on the job thread. A job that fails ends the server. Must not depend on file formats or
//! their order: [`crate::disk::procedures`] does.

use super::{Driver, State};
use crate::disk::StoreError;
use crate::disk::markers::Committed;
use crate::disk::procedures::{Loaded, Receive};
use crate::member::{Done, Input, Job, Member, MembershipChange};
use crate::server::disk_threads::restart::in_control_file;
use crate::server::disk_threads::snapshots::Snapshotter;
use crate::server::locked;
use crate::server::oracle::oracle_grants;
use crate::server::peers::Link;
use crate::wire::proto::Zxid;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

/// An item in the job thread's FIFO queue.
pub(super) enum Task {
    /// A job of the core, with the leader's link if the job receives a snapshot.
    Job(Job, Option<Link>),
    /// Writes [`State::committed`].
    SaveCommitted,
    TakeSnapshot {
        is_extra: bool,
    },
}

impl State {
    pub(super) fn queue_job(&self, job: Job) {
        let link = if let Job::ReceiveSnapshot { link, .. } = &job { self.links.get(link).cloned() } else { None };
        self.queue_task(Task::Job(job, link));
    }

    /// Queues a write of the committed zxid. If the disk is slow, a newer value replaces the one that is still queued.
    pub(super) fn queue_committed(&mut self, committed: Committed) {
        if self.committed.replace(committed).is_none() {
            self.queue_task(Task::SaveCommitted);
        }
    }

    pub(super) fn queue_snapshot(&self, is_extra: bool) {
        self.queue_task(Task::TakeSnapshot { is_extra });
    }

    fn queue_task(&self, task: Task) {
        if let Some(jobs) = &self.jobs {
            // The thread has ended only if the server is stopping.
            let _ = jobs.send(task);
        }
    }
}

impl Driver {
    /// Runs a barrier job, and ends the server if it fails. State that is not durable must not be acknowledged, and
    /// an ensemble tolerates a stopped member better than an inconsistent one. `None` if the server has ended.
    pub(super) fn run_barrier(&self, job: Job) -> Option<Done> {
        let _no_scrub = locked(&self.epoch_files);
        if self.group.is_cancelled() {
            return None;
        }

        let saved = match job {
            Job::WriteEpoch(file, epoch, state) => {
                self.storage.save_epoch(file, epoch, state.as_deref()).map_err(in_control_file)
            }
            Job::SaveMembership(change) => self.save_membership(*change),
            Job::SaveMemberState(state) => self.storage.save_member_state(&state).map_err(in_control_file),
            Job::SetDataAside { reason, is_only_copy, prefix_of } => {
                self.storage.set_data_aside(&reason, is_only_copy, prefix_of)
            }
            Job::LowerCommitted(committed) => {
                self.lock().committed = None;
                self.storage.lower_committed(&committed).map_err(in_control_file)
            }
            Job::CompleteSync => {
                self.storage.complete_sync();
                return Some(Done::Saved);
            }
            Job::ReadOracle => {
                return Some(Done::Oracle(self.storage.config().oracle_path.as_deref().is_some_and(oracle_grants)));
            }
            job => unreachable!("{job:?} is no barrier"),
        };
        if let Err(error) = saved {
            tracing::error!(%error, "cannot save this server's state; it stops serving");
            self.group.fail(error.into());
            return None;
        }
        Some(Done::Saved)
    }

    fn save_membership(&self, change: MembershipChange) -> Result<(), StoreError> {
        let mut membership = locked(&self.membership);
        let membership = membership.as_mut().expect("only a member of an ensemble changes its membership");
        match change {
            MembershipChange::Propose(next) => membership.propose(next),
            MembershipChange::Activate(next) => membership.activate(next, None).map(drop),
        }
    }

    /// The job thread. Ends with the server.
    pub(super) fn run_jobs(&self, jobs: Receiver<Task>, snapshotter: &Arc<Snapshotter>) {
        let mut sync_lock = None;
        for task in jobs.iter().take_while(|_| !self.group.is_cancelled()) {
            if let Task::TakeSnapshot { is_extra } = task {
                snapshotter.start_for_leader(is_extra);
                continue;
            }
            let Task::Job(job, link) = task else {
                // A barrier must not lower the value between these two steps.
                let _no_barrier = locked(&self.epoch_files);
                let committed = self.lock().committed.take();
                committed.iter().for_each(|committed| self.storage.save_committed(committed));
                continue;
            };
            if matches!(job, Job::CutLog(_) | Job::Truncate(..) | Job::ReceiveSnapshot { .. } | Job::RebuildTree(_)) {
                self.lock().is_replacing_files = true;
                let keeps_tree = matches!(job, Job::CutLog(_));
                sync_lock = Some(if keeps_tree { snapshotter.begin_cut() } else { snapshotter.lock_for_sync() });
            }
            let done = match self.run_job(job, link, snapshotter) {
                Ok(Some(done)) => done,
                Ok(None) => return,
                Err(error) => {
                    // The tree may be incomplete, so no snapshot may follow.
                    snapshotter.close();
                    drop(sync_lock);
                    if snapshotter.close_if_files_lost() {
                        return self.halt();
                    }
                    tracing::error!(%error, "this server cannot continue as a member; stopping");
                    return self.group.fail(error.into());
                }
            };
            let is_sync_over = !matches!(done, Done::Received(_));
            // Wait until no barrier can defer this input: the new tree must be in place before the sync lock is
            // released.
            self.step_locked(self.wait_until(|state| !state.member.is_blocked()), Input::JobDone(done));
            if is_sync_over && sync_lock.take().is_some() {
                self.lock().is_replacing_files = false;
                self.stepped.notify_all();
            }
        }
    }

    /// `None` if the log thread has ended.
    fn run_job(&self, job: Job, link: Option<Link>, snapshotter: &Snapshotter) -> Result<Option<Done>, StoreError> {
        Ok(Some(match job {
            Job::SaveMembershipInBackground(change) => self.save_membership(*change).map(|()| Done::MembershipSaved)?,
            Job::FlushLog { .. } if !self.flush_log() => return Ok(None),
            Job::FlushLog { last } => {
                let epochs = self.storage.config().is_quorum().then(|| self.storage.epochs(last));
                Done::Flushed(epochs.transpose().map_err(in_control_file)?)
            }
            Job::CutLog(zxid) => match self.storage.cut_log(zxid) {
                Err(error @ StoreError::CannotTruncate { .. }) => Done::CannotTruncate(error.to_string()),
                cut => cut.map(|()| Done::LogCut)?,
            },
            Job::Truncate(zxid, has_served) => {
                match self.storage.truncate(zxid, has_served, |empty| self.tree.swap(empty)) {
                    Err(error @ StoreError::CannotTruncate { .. }) => Done::CannotTruncate(error.to_string()),
                    loaded => reloaded(loaded?, None),
                }
            }
            Job::ReceiveSnapshot { zxid, .. } => self.receive_snapshot(zxid, link)?,
            Job::InstallSnapshot(zxid, leaders) => {
                snapshotter.record(&self.storage.install_snapshot(zxid, &self.tree, &leaders)?);
                Done::Installed
            }
            Job::Reload => reloaded(self.storage.reload()?, None),
            Job::RebuildTree(last) => {
                Done::Rebuilt(Box::new(self.storage.rebuild_tree(last, |empty| self.tree.swap(empty))?))
            }
            Job::SaveRestored => {
                let saved = snapshotter.write_restored();
                if let (Err(error), Some(waiting)) = (&saved, &self.lock().restore) {
                    let _ = waiting.send(Err(error.to_string()));
                }
                Done::RestoreSaved(saved.is_ok())
            }
            job => unreachable!("{job:?} is a barrier"),
        }))
    }

    fn receive_snapshot(&self, zxid: Zxid, link: Option<Link>) -> Result<Done, StoreError> {
        let znodes = self.member(Member::announced_znodes);
        let (mut reader, mut closed) = (link.as_ref().map(Link::reader), io::empty());
        let source = reader.as_mut().map_or(&mut closed as &mut dyn Read, |reader| &mut **reader);
        Ok(match self.storage.receive_snapshot(zxid, source, znodes, |empty| self.tree.swap(empty))? {
            Receive::Done { tree, unread } => {
                reader.iter_mut().for_each(|reader| reader.put_back(&unread));
                Done::Received(tree)
            }
            Receive::Interrupted { reloaded: loaded, why } => reloaded(*loaded, Some(why.to_string())),
        })
    }
}

fn reloaded(loaded: Loaded, failure: Option<String>) -> Done {
    Done::Reloaded { tree: Box::new(loaded.tree), is_partial: loaded.is_partial, loss: loaded.loss, failure }
}
