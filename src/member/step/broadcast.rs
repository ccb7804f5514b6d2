//! Drives Zab: passes it the progress of the log and of syncs, and is the only place that interprets its outputs.
//! [`super::packets`] passes it the packets.

use super::Step;
use super::reconfig::{configuration_in, put_configuration};
use crate::arbiter::Arbiter;
use crate::consensus::extension;
use crate::consensus::membership::parse;
use crate::consensus::zab::{self, LEADER, LinkId, kind};
use crate::disk::EpochFile;
use crate::member::clients::Clients;
use crate::member::clients::pending::{Pending, PendingQueue};
use crate::member::clients::sessions::{refuse_session, touches};
use crate::member::context::Context;
use crate::member::replica::divergence::TreeCheck;
use crate::member::role::sync::{Progress, SyncSender};
use crate::member::role::{Leading, Learning, Role};
use crate::member::{Done, Job, Now, Output, SharedTree};
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::engine::Engine;
use crate::state::tree::Tree;
use crate::wire::jute::Reader;
use crate::wire::proto::Zxid;
use bytes::Bytes;

impl<S: SharedTree> Step<'_, S> {
    /// The log is durable up to `zxid`. No write is answered before the logs of a quorum are (DURABLE).
    pub(in crate::member) fn logged(&mut self, zxid: Zxid) {
        let mut out = Vec::new();
        match self.role {
            Role::Leading(leading) => leading.leader.logged(zxid, &mut out),
            Role::Learning(learning) => learning.logged(zxid, self.cx.now, &mut out),
            Role::Flushing(flushing) => flushing.history.synced(zxid),
            Role::Stopped(history) => history.synced(zxid),
            // The flush has covered it.
            Role::Looking(..) | Role::Connecting(..) | Role::Restoring(..) => {}
        }

        self.perform(out);
        self.publish_log_position();
    }

    /// Snapshots and `committedZxid` stay behind the log, and can now catch up with a tree that was ahead of it.
    pub(super) fn publish_log_position(&mut self) {
        if self.replica.publish_log_position(self.role.history(), self.cx.shared)
            && let Some(quorum) = self.quorum
        {
            quorum.arbiter.log_reached(self.role.history().logged());
            quorum.carry_out_arbitration(&mut self.cx);
            quorum.note_committed(self.role, self.replica, false, &mut self.cx);
        }
    }

    /// Performs Zab's outputs in order, except that transactions are applied together after the sends and appends
    /// around them. Neither the log nor a peer depends on how far the tree is.
    pub(in crate::member) fn perform(&mut self, outputs: Vec<zab::Output>) {
        let mut committed = None;
        for output in outputs {
            match output {
                zab::Output::Apply(zxid) => committed = Some(zxid),
                // The driver syncs every group of appended records without being asked.
                zab::Output::Flush => {}
                zab::Output::Send { link, packet } => self.send(link, packet),
                zab::Output::Append { .. } => self.perform_in_role(output),
                output => {
                    if let Some(zxid) = committed.take() {
                        self.apply(zxid);
                    }
                    self.perform_one(output);
                }
            }
        }

        if let Some(zxid) = committed {
            self.apply(zxid);
        }
        self.finish_local_closes();
    }

    fn perform_one(&mut self, output: zab::Output) {
        match output {
            zab::Output::Close { link, why } => {
                self.role.close_link(link, Some(why), &mut self.clients.engine.sessions, &mut self.cx)
            }
            zab::Output::WriteEpoch(file, epoch) => self.write_epoch(file, epoch),
            zab::Output::Join { link, member, peer } => {
                let extent = self.replica.extent(self.role.history());
                if let (Some(mut sender), Some(quorum)) = (SyncSender::of(self.role, link), &mut self.quorum) {
                    sender.begin(member, peer, quorum, extent, &mut self.cx);
                }
            }
            zab::Output::Serve { epoch } => {
                self.save_leaders_epoch();
                self.serve(epoch);
            }
            zab::Output::Seen(text) => {
                if !self.cx.status.is_in_epoch()
                    && let (Role::Learning(_), Some(quorum)) = (&self.role, &mut self.quorum)
                {
                    quorum.arbiter.server_list_seen(parse(&text).ok());
                    quorum.carry_out_arbitration(&mut self.cx);
                }
                self.configuration_proposed(&text);
            }
            zab::Output::Activate { text: Some(text), leader } => self.configuration_committed(&text, leader),
            zab::Output::Activate { text: None, .. } => {}
            zab::Output::AskOracle => self.read_oracle(),
            zab::Output::End(why) => self.cx.end_role(why),
            output => self.perform_in_role(output),
        }
    }

    fn perform_in_role(&mut self, output: zab::Output) {
        let Step { role, quorum, clients, cx, .. } = self;
        match (output, role, quorum) {
            (zab::Output::Revalidate { link, data, sure: false }, Role::Leading(leading), Some(quorum)) => {
                leading.revalidate(link, &data, clients, quorum.membership.active(), cx);
            }
            (zab::Output::Outrun { link, member, accepted }, Role::Leading(leading), Some(quorum)) => {
                let out = leading.voter_has_later_epoch(link, member, accepted, &quorum.election, cx.now);
                self.perform(out);
            }
            (output, Role::Leading(leading), _) => leading.perform(output, &mut clients.engine, cx),

            (zab::Output::Truncate(zxid), Role::Learning(learning), Some(quorum)) => {
                learning.truncate(zxid, quorum, clients, cx)
            }
            (zab::Output::Install(zxid), Role::Learning(learning), Some(quorum)) => {
                learning.receive_snapshot(zxid, quorum, clients, cx)
            }
            (zab::Output::Synced, Role::Learning(learning), _) => {
                let has_reply = learning.sync_answered(&mut clients.pending, cx);
                if has_reply {
                    self.apply_due();
                }
            }
            (output, Role::Learning(learning), _) => learning.perform(output, clients, cx),

            (output, ..) => unreachable!("Zab has put out {output:?} between two roles"),
        }
    }

    /// Sends a packet of Zab.
    fn send(&mut self, link: LinkId, mut packet: Bytes) {
        use kind::{ACK, COMMIT, INFORM, PROPOSAL, REQUEST};
        let to = match self.role.learning().filter(|_| link == LEADER) {
            Some(_) if self.replica.digests.is_leaving() => return,
            Some(learning) => learning.link,
            None => link,
        };

        if !matches!(Reader::unlimited(&packet).int(), Ok(REQUEST | PROPOSAL | ACK | COMMIT | INFORM)) {
            packet = self.with_extensions(link, packet);
        }
        self.cx.send(to, packet);
    }

    /// Adds the summary and the announcement to the packets of the handshake that carry them. UPTODATE follows the moves
    /// that its learner lacks.
    #[cold]
    fn with_extensions(&mut self, link: LinkId, mut packet: Bytes) -> Bytes {
        if Reader::unlimited(&packet).int() == Ok(kind::UPTODATE)
            && let Some(peer) = self.role.learners().and_then(|learners| learners.moves(link))
        {
            self.clients.send_moves(link, peer, &mut self.cx);
        }

        if let Some(quorum) = self.quorum {
            packet = quorum.with_summary(link, packet, self.role, self.replica, &mut self.cx);
        }
        extension::announce(packet, || self.role.announcement(link, self.clients, self.cx.settings))
    }

    fn write_epoch(&mut self, file: EpochFile, epoch: i64) {
        // A learner whose tree differs must not count towards the quorum with which the leader begins to serve.
        if matches!(file, EpochFile::Current) && self.compare_with_leader() {
            return;
        }

        if let (EpochFile::Current, Role::Leading(leading), Some(quorum)) = (file, &self.role, &mut self.quorum)
            && leading.leader.discards_history()
        {
            quorum.arbiter.set_last_old_session(self.cx.shared.read(Tree::last_session));
        }

        // The leader needs its own `currentEpoch` only when it counts itself, so the learners write theirs at the same time.
        if let (EpochFile::Current, Role::Leading(leading), Some(quorum)) = (file, &mut self.role, &self.quorum)
            && quorum.arbiter.leads_unchanged()
        {
            leading.unsaved_epoch = Some(epoch);
        } else {
            self.save_epoch(file, epoch);
        }
    }

    /// Runs after the first step of the learners' syncs, and before the leader serves.
    pub(super) fn save_leaders_epoch(&mut self) {
        if let Role::Leading(leading) = self.role
            && let Some(epoch) = leading.unsaved_epoch.take()
            && !mutant::is(Mutant::LeaderEpochNotSaved)
        {
            self.save_epoch(EpochFile::Current, epoch);
        }
    }

    fn save_epoch(&mut self, file: EpochFile, epoch: i64) {
        let Some(quorum) = self.quorum else { return };
        let leads = self.role.leading().is_some();
        quorum.arbitrate(self.replica.extent(self.role.history()), &mut self.cx, |arbiter, facts| match file {
            EpochFile::Accepted => arbiter.accept_epoch(facts, epoch),
            EpochFile::Current => arbiter.enter_epoch(facts, epoch, leads),
        });
    }

    pub(super) fn transferred(&mut self, link: LinkId, was_sent: bool) {
        if let Some(learners) = self.role.learners()
            && learners.end_transfer(link, was_sent)
        {
            self.continue_sync(link);
        }
    }

    pub(super) fn continue_sync(&mut self, link: LinkId) {
        let Step { role, quorum: Some(quorum), clients, replica, cx, .. } = self else { return };
        let Some(mut sender) = SyncSender::of(role, link) else { return };
        if !sender.begin_step(cx) {
            return;
        }

        if let Role::Leading(leading) = role
            && let Some(check) = leading.learners.tree_check(link)
        {
            let check =
                leading.continue_tree_check(check, &mut replica.digests, &mut quorum.arbiter, &mut clients.engine, cx);
            leading.learners.set_tree_check(link, check);
            if matches!(check, TreeCheck::Running { .. }) {
                return;
            }
        }

        let Some(mut sender) = SyncSender::of(role, link) else { return };
        match sender.advance(quorum, cx) {
            Progress::Waiting => {}
            Progress::Permitted => self.continue_sync(link),
            Progress::Failed(why) => role.close_link(link, Some(why), &mut clients.engine.sessions, cx),
            Progress::Joined(plan, out) => {
                self.perform(out);
                if let Some(sender) = SyncSender::of(self.role, link) {
                    sender.finish(plan, &mut self.cx);
                }
            }
        }
    }

    /// A job of a learner's TRUNC or SNAP sync is done.
    pub(super) fn sync_job_done(&mut self, done: Done) {
        let Step { role, quorum, clients, replica, cx, .. } = self;
        if let Some(quorum) = quorum
            && !matches!(done, Done::CannotTruncate(_))
        {
            // The undecided proposals are cut from the log, or belong to a tree that is replaced.
            quorum.undecided = None;
            clients.pending = PendingQueue::default();
        }

        match (done, role, quorum) {
            (Done::CannotTruncate(why), Role::Learning(learning), Some(quorum)) => {
                clients.give_up_hold(CloseReason::SnapshotSync, "the log cannot be truncated", cx);
                learning.cannot_truncate(&why, quorum, cx);
            }
            (Done::Reloaded { mut tree, is_partial, loss, failure }, Role::Learning(learning), Some(quorum)) => {
                put_configuration(&quorum.membership, &mut tree, cx.now.wall_ms);
                replica.replace_tree(*tree, is_partial, clients, cx);
                learning.files_replaced(cx);
                quorum.reloaded(replica.extent(learning.learner.history()), loss, failure, clients, cx);
            }
            (Done::Received(mut tree), Role::Learning(learning), Some(quorum)) => {
                let last_write = learning.snapshot.map(|head| head.last_write);
                if !quorum.accept_snapshot(&mut tree, last_write, &mut replica.digests, clients.engine.rules(), cx) {
                    return cx.emit(Output::Job(Job::Reload));
                }

                let leaders = Box::new(quorum.arbiter.leaders_lineage());

                // A reconfiguration in the snapshot is on disk before the snapshot is.
                if let Some(next) = quorum.membership.newer(configuration_in(&tree)) {
                    self.propose_configuration(next);
                }

                let zxid = tree.zxid();
                self.replica.replace_tree(*tree, true, self.clients, &mut self.cx);
                self.cx.emit(Output::Job(Job::InstallSnapshot(zxid, leaders)));
            }
            (Done::Installed | Done::LogCut, Role::Learning(learning), Some(quorum)) => {
                learning.files_replaced(cx);
                quorum.arbitrate(replica.extent(learning.learner.history()), cx, Arbiter::adopt_history);
            }
            _ => unreachable!("a learner keeps its role until the job of its sync is done"),
        }
    }
}

impl Leading {
    /// Runs after every input. A learner that had to wait for the ordinary COMMIT would trail the others by a round trip.
    pub(super) fn commit_conditionally(&mut self, engine: &mut Engine, cx: &mut Context<impl SharedTree>) {
        if cx.settings.follower_commit && self.leader.can_all_commit_alone() && !self.claims.has_observer_master() {
            let mut out = Vec::new();
            self.leader.commit_conditionally(&mut out);
            self.perform_all(out, engine, cx);
        }
    }

    /// Performs an output of a round of pings or of a leadership check. These change neither the tree nor the role.
    pub(in crate::member) fn perform(
        &mut self,
        output: zab::Output,
        engine: &mut Engine,
        cx: &mut Context<impl SharedTree>,
    ) {
        match output {
            zab::Output::Send { link, packet } => cx.send(link, packet),
            zab::Output::Close { link, why } => {
                self.forget_learner(link, &engine.sessions, &mut cx.metrics.readings);
                cx.emit(Output::Close { link, why: Some(why) });
            }
            zab::Output::Revalidate { link, data, sure: true } => {
                self.answer_revalidation(link, &data, true, engine, cx)
            }
            zab::Output::Refuse { client, expired } => refuse_session(client, expired, cx),
            zab::Output::Touched(data) => {
                for (session, timeout_ms) in touches(&data) {
                    if engine.sessions.touch(session, timeout_ms, cx.now.ms()) {
                        self.longer_timeouts.note(session, timeout_ms, &engine.sessions);
                    }
                }
            }
            output => unreachable!("{output:?} is no output of a leader's pings"),
        }
    }

    pub(in crate::member) fn perform_all(
        &mut self,
        outputs: Vec<zab::Output>,
        engine: &mut Engine,
        cx: &mut Context<impl SharedTree>,
    ) {
        outputs.into_iter().for_each(|output| self.perform(output, engine, cx));
    }
}

impl Learning {
    fn perform(&mut self, output: zab::Output, clients: &mut Clients, cx: &mut Context<impl SharedTree>) {
        let sessions = &mut clients.engine.sessions;
        match output {
            zab::Output::Append { zxid, record } => self.append_proposal(zxid, record, &mut clients.pending, cx),
            zab::Output::Pong(zxid) => self.answer_ping(zxid, sessions, cx),
            zab::Output::Revalidated(data) => self.revalidated(&data, clients, cx),
            zab::Output::Request { link, data, ids } => self.relay_request(link, &data, &ids, sessions, cx),
            zab::Output::Revalidate { link, data, .. } => self.relay_revalidation(link, data, sessions, cx),
            zab::Output::Touched(data) => self.relay_touches(&data, clients, cx.now),
            zab::Output::SyncOf(link) => self.forwarding.sync_relayed(link),
            output => unreachable!("{output:?} is no output of a learner"),
        }
    }

    /// A proposal goes to the log and waits for its commit.
    fn append_proposal(
        &mut self,
        zxid: Zxid,
        record: Bytes,
        pending: &mut PendingQueue,
        cx: &mut Context<impl SharedTree>,
    ) {
        if self.serves() {
            cx.metrics.count_proposal(&record, cx.now);
        }
        self.unlogged.push_back((zxid, record.len()));
        self.unlogged_bytes += record.len();

        cx.emit(Output::Append { zxid, record: record.clone(), since_us: cx.now.us });
        pending.push(Pending::proposal(zxid, record));
    }

    fn logged(&mut self, zxid: Zxid, now: Now, out: &mut Vec<zab::Output>) {
        while let Some((_, bytes)) = self.unlogged.pop_front_if(|(record, _)| *record <= zxid) {
            self.unlogged_bytes -= bytes;
        }
        self.learner.logged(zxid, now.ms(), out);
    }
}
