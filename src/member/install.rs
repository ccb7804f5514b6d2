//! The learner's side of a TRUNC or SNAP sync: the files and the tree are replaced while no client is served.

use super::reconfig::put_configuration;
use super::role::Stage;
use super::{Job, Output, SharedTree, Step};
use crate::arbiter::Arbiter;
use crate::reactor::CloseReason;
use crate::state::tree::Tree;
use crate::wire::proto::{Zxid, path};

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn truncate(&mut self, zxid: Zxid) {
        if self.check_leader(|arbiter, facts| arbiter.check_sync_to(zxid, facts.now_ms)).is_some() {
            self.truncate_held(zxid);
            self.begin_file_job(Job::Truncate(zxid, self.member.hold.is_some()));
        }
    }

    pub(super) fn receive_snapshot(&mut self, zxid: Zxid) {
        let link = self.member.role.as_learner().link;
        if self.check_leader(|arbiter, facts| arbiter.check_sync_to(zxid, facts.now_ms)).is_some() {
            self.give_up_hold(
                CloseReason::SnapshotSync,
                "a snapshot does not show what became of their requests and watches",
            );
            self.begin_file_job(Job::ReceiveSnapshot { link, zxid });
        }
    }

    fn begin_file_job(&mut self, job: Job) {
        assert!(self.member.pending.is_empty(), "{job:?} begins while transactions are pending");
        self.member.role.as_learner().stage = Stage::ReplacingFiles;
        self.emit(Output::Job(job));
    }

    /// The same leader is asked for a snapshot, without an election. An election could lead to another leader with a
    /// new epoch, to which this server must report its real history.
    pub(super) fn cannot_truncate(&mut self, why: &str) {
        let learning = self.member.role.as_learner();
        learning.stage = Stage::Syncing;
        let leader = learning.dial.leader;
        self.give_up_hold(CloseReason::SnapshotSync, "the log cannot be truncated");
        let quorum = self.member.quorum();
        (quorum.wants_snapshot, quorum.successor) = (true, Some(leader));
        self.end_role(format!("{why}; requesting a SNAP sync instead"));
    }

    /// The files were loaded again: after a truncation, or because the leader's snapshot was unreadable or refused.
    pub(super) fn reloaded(&mut self, mut tree: Tree, is_partial: bool, loss: Option<String>, failure: Option<String>) {
        put_configuration(&self.member.quorum().membership, &mut tree, self.now.wall_ms);
        self.replace_tree(tree, is_partial);
        self.files_replaced();
        if let Some(why) = failure {
            self.end_role(why);
        }
        if let Some(why) = loss {
            self.arbitrate(|arbiter, _| arbiter.data_lost(why));
            self.give_up_hold(CloseReason::DataInDoubt, "this server's files are damaged");
            self.end_role("this server's files are damaged");
        }
        if self.member.ending.is_none() && self.member.role.learning().is_some() {
            self.arbitrate(Arbiter::adopt_history);
        }
    }

    pub(super) fn snapshot_received(&mut self, mut tree: Tree) {
        if self.check_leader(|arbiter, _| arbiter.check_snapshot(&tree)).is_none() {
            return self.emit(Output::Job(Job::Reload));
        }
        if self.member.quorum().arbiter.disputes.opponent().is_some() {
            self.member.digests.repaired();
        }
        self.arbitrate(|arbiter, _| arbiter.prepare_for_snapshot(tree.zxid()));

        if !self.member.engine.rules().reconfig {
            put_configuration(&self.member.quorum().membership, &mut tree, self.now.wall_ms);
        }
        // A reconfiguration in the snapshot is on disk before the snapshot is.
        let text = tree.get(path::CONFIG).and_then(|node| node.data());
        if let Some(next) = self.member.quorum().membership.newer(text) {
            self.propose_configuration(next);
        }
        let zxid = tree.zxid();
        self.replace_tree(tree, true);
        self.emit(Output::Job(Job::InstallSnapshot(zxid)));
    }

    pub(super) fn replace_tree(&mut self, mut tree: Tree, is_partial: bool) {
        self.member.is_partial = is_partial;
        self.member.digests.samples.clear();
        self.shared.write(|current| std::mem::swap(current, &mut tree));
        self.reset_sessions();
    }

    pub(super) fn snapshot_installed(&mut self) {
        self.files_replaced();
        self.arbitrate(Arbiter::adopt_history);
    }

    fn files_replaced(&mut self) {
        let learning = self.member.role.as_learner();
        assert_eq!(learning.stage, Stage::ReplacingFiles, "files were replaced outside a sync");
        learning.stage = Stage::Syncing;
        learning.learner.installed(self.shared.read(Tree::zxid), self.now.ms());
    }
}
