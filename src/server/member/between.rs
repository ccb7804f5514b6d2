//! Between two terms, and while a learner gets in step: the log is written out, the tree is what the log says, or another one.

use super::super::digests::Digests;
use super::super::pipeline::{Pipeline, Wakes};
use super::{Machine, Member, Role};
use crate::consensus::zab::Leader;
use crate::state::tree::Tree;
use crate::wire::proto::{OpCode, Zxid};
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

/// How long the log may take to be written out before somebody hears of it.
const LOG_PATIENCE: Duration = Duration::from_secs(60);

impl Pipeline {
    /// Waits until the log has written everything and closed its file.
    pub fn flush_log(&self, patience: Duration) -> bool {
        let (to, from) = sync_channel(1);
        self.lock().member.roll = Some(to);
        self.to_log.notify_all();
        from.recv_timeout(patience).is_ok()
    }

    /// Ends the current role: clients are sent away, the log is written out, and what is in it is applied, as the next
    /// start would. Returns the last transaction in the log. `None` when the log does not answer: the process must end.
    pub fn stand_down(&self) -> Option<Zxid> {
        self.part_from_all();
        while !self.flush_log(LOG_PATIENCE) {
            if self.is_closed() {
                return None;
            }
            tracing::error!(
                "the transaction log has not been fsynced for a minute; this server stays out of the ensemble until \
                 the disk responds"
            );
        }
        let (mut state, mut wakes) = (self.lock(), Wakes::default());
        state.member.machine.rest().fast_forward();
        self.apply(&mut state, Zxid(i64::MAX), &mut wakes);
        self.wake(&wakes);
        self.begin(&mut state);
        Some(state.member.machine.history().last())
    }

    /// The first part of that, which waits for nothing: members and clients hear that this server has no part in the ensemble, or clients
    /// would believe in sessions that others let expire.
    pub fn part_from_all(&self) {
        {
            let mut state = self.lock();
            let state = &mut *state;
            state.unavailable(self.clock.now_us());
            let member = &mut state.member;
            member.role = Role::Looking;
            member.term += 1;
            member.local_ends.clear();
            member.machine.rest();
            member.links.drain().for_each(|(_, link)| link.close());
            member.elected = None;
            member.waiting.clear();
            member.syncs.clear();
            member.heard.clear();
            member.resuming.clear();
            (member.work, member.ended) = (None, None);
            state.in_flight.abandon();
        }
        self.read_only.store(false, Ordering::Relaxed);
        self.begun.store(0, Ordering::Relaxed);
        self.close_all();
    }

    /// Ephemeral nodes whose session nobody knows, in data of the original, go as if it ended. Every new leader of the original drops them
    /// from its own memory alone.
    pub fn end_orphans(&self) {
        let orphans = self.gate.read(Tree::orphaned_sessions);
        let ends: Vec<_> = orphans
            .into_iter()
            .inspect(|session| {
                tracing::info!(
                    session = format_args!("0x{session:x}"),
                    "deleting the ephemeral nodes of a session that no longer exists"
                )
            })
            .map(|session| (session, OpCode::CLOSE_SESSION, Vec::new()))
            .collect();
        self.submit_own(&ends);
    }

    /// The files hold a copy of a leader's whose rest has not come.
    pub fn set_partial(&self) {
        self.lock().member.is_partial = true;
    }

    /// Takes another tree, after the files were changed under this one, as a learner that gets in step. Only while nobody
    /// is served. A copy of a leader's holds parts of what is yet to come.
    pub fn replace_tree(&self, tree: Tree, is_copy: bool) {
        let mut state = self.lock();
        state.member.is_partial = is_copy;
        state.in_flight.clear();
        let zxid = tree.zxid();
        self.gate.write(|old| *old = tree);
        self.begin(&mut state);
        let now_ms = self.clock.now_ms();
        match &mut state.member.machine {
            Machine::Learning(learner) => learner.installed(zxid, now_ms),
            Machine::Resting(history) => history.reset(zxid),
            Machine::Leading(_) => unreachable!("a leader's files are its own"),
        }
    }

    /// On a server that is alone: puts another tree in the place of this one. Clients are sent away and find out what has
    /// become of their sessions when they come back. `keep` writes the new tree to disk; when it fails, the old one is
    /// put back. Numbers never go back, for clients' sake and because newer logs are on disk: a tree that is no newer than
    /// what it replaces gets the next number.
    pub fn restore<E>(&self, mut tree: Tree, keep: impl FnOnce() -> Result<(), E>) -> Result<Zxid, E> {
        assert!(self.role() == Role::Alone, "only a standalone server is restored while it runs");
        let Some(last) = self.stand_down() else {
            tracing::error!("the transaction log thread has stopped; exiting. The log is replayed at the next start");
            std::process::exit(1);
        };
        let last = last.max(self.gate.read(Tree::zxid));
        tree.replace_at(tree.zxid().max(last.next()));
        let old = self.gate.swap(tree);
        let kept = keep();
        if kept.is_err() {
            self.gate.write(|current| *current = old);
        }
        let zxid = self.gate.read(Tree::zxid);
        let mut state = self.lock();
        self.begin(&mut state);
        state.member = Member::new(Role::Alone, Machine::Leading(Leader::alone(0, zxid).into()));
        state.digests = Digests::default();
        kept.map(|()| zxid)
    }
}
