//! Routes a write from its submission to its reply: through [`crate::member::clients::requests`], then [`crate::member::role::propose`] or
//! [`crate::member::role::forward`], and after its commit through [`crate::member::clients::apply`]. Those modules have the rules.

use super::Step;
use crate::consensus::zab::LinkId;
use crate::member::clients::apply::Applier;
use crate::member::clients::hold::Request;
use crate::member::clients::pending::Pending;
use crate::member::clients::requests::refuse_clients;
use crate::member::metrics::ApplyCounts;
use crate::member::replica::Replica;
use crate::member::role::propose::Batch;
use crate::member::role::{Phase, Role};
use crate::member::{Mode, Process, SharedTree};
use crate::mutant::{self, Mutant};
use crate::reactor::{CloseReason, Submission};
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Id;
use crate::wire::proto::txn::TxnRecord;
use bytes::Bytes;

/// The bytes of records and of replies to carried reads after which the write lock is released early.
const APPLY_BYTES_MAX: usize = 256 << 10;
/// Memory is reserved for at most this many replies and transactions.
const RESERVED_MAX: usize = 128;

impl<S: SharedTree> Step<'_, S> {
    pub(in crate::member) fn requests(&mut self, generation: u64, since_us: i64, submissions: Vec<Submission>) {
        let Step { role, clients, cx, .. } = self;
        assert!(generation <= clients.generation(), "a reactor is in generation {generation}, ahead of the core");

        // An earlier request of the same client may have been lost when all clients were disconnected.
        let is_stale = generation < clients.generation() && !mutant::is(Mutant::RequestSurvivesRoleChange);
        if is_stale || *self.process != Process::Running || submissions.is_empty() {
            return;
        }

        match (role.mode(), role) {
            (Mode::Standalone, _) => self.prepare_requests(since_us, submissions),
            (Mode::Leading, _) if !cx.settings.leader_serves => {
                refuse_clients(submissions, CloseReason::NotServing, cx)
            }
            (Mode::Leading, Role::Leading(leading)) => {
                let offer = |submission| leading.admission.offer_own(submission, since_us, cx.now.ms());
                let admitted = submissions.into_iter().filter_map(offer).collect();
                self.prepare_requests(since_us, admitted);
            }
            (Mode::Following | Mode::Observing, Role::Learning(learning)) => {
                learning.forward_all(submissions, since_us, clients, cx);
                self.finish_local_closes();
            }
            (Mode::ReadOnly, _) => {
                submissions.into_iter().for_each(|submission| clients.answer_read_only(submission, cx))
            }
            _ => clients.hold_requests(submissions, since_us, cx),
        }
    }

    /// On a leader: lets waiting requests proceed as far as the window allows, or all if it `is_stopping`. Runs after
    /// every input.
    pub(super) fn admit_waiting(&mut self, is_stopping: bool) {
        while self.cx.status.is_in_epoch()
            && self.cx.ending.is_none()
            && let Role::Leading(leading) = self.role
        {
            if leading.admission.window.wants_round(!leading.admission.is_empty()) {
                leading.ping_quorum(self.clients, &mut self.cx);
            }

            let is_paced = matches!(leading.phase, Phase::Serving(_)) && !is_stopping;
            let admitted = leading.admission.take_while(|window| !is_paced || window.is_open(self.cx.now.ms()));

            match admitted.since_us {
                Some(since_us) => self.prepare_requests(since_us, admitted.own),
                None if admitted.forwarded.is_empty() => return,
                None => {}
            }
            admitted.forwarded.into_iter().for_each(|(link, packets)| self.packets_from_learner(link, packets));
        }
    }

    fn prepare_requests(&mut self, since_us: i64, submissions: Vec<Submission>) {
        self.cx.metrics.count_taken(&submissions, self.cx.now.us - since_us);

        let mut submissions = submissions.into_iter();
        while !submissions.as_slice().is_empty()
            && let Role::Leading(leading) = self.role
        {
            let ensemble = self.quorum.as_ref().map(|quorum| quorum.membership.active());
            let batch = leading.prepare_next(&mut submissions, since_us, self.clients, ensemble, &mut self.cx);
            self.propose(batch);
        }
    }

    /// Prepares and proposes writes of another member's clients as one batch. Each is the data and the identities of a
    /// REQUEST packet.
    pub(super) fn propose_forwarded(&mut self, link: LinkId, writes: &[(Bytes, Vec<Id>)]) {
        if !writes.is_empty()
            && let (Role::Leading(leading), Some(quorum)) = (&self.role, &self.quorum)
            && matches!(leading.phase, Phase::Serving(_))
        {
            let ensemble = quorum.membership.active();
            let batch = leading.prepare_forwarded(link, writes, &mut self.clients.engine, ensemble, &mut self.cx);
            self.propose(batch);
        }
    }

    /// Proposes a leader's own writes, which end sessions, containers and TTL nodes.
    pub(super) fn propose_cleanup(&mut self) {
        if let Role::Leading(leading) = self.role
            && let Some(batch) = leading.expire_sessions(self.clients, &mut self.cx)
        {
            self.propose(batch);
        }

        if let Role::Leading(leading) = self.role
            && let Some(cleanup) = leading.cleanup()
            && let Some(batch) = cleanup.containers.delete_next(&mut self.clients.engine, &mut self.cx)
        {
            self.propose(batch);
        }
    }

    /// Runs in the step in which a server begins to serve, before it takes any request.
    pub(super) fn propose_end_of_old_sessions(&mut self) {
        let Role::Leading(leading) = self.role else { return };
        let sessions = leading.take_old_sessions(&self.cx);

        for some in sessions.chunks(self.cx.settings.expiry_batch_max) {
            let batch = self.clients.prepare_closes(some, &self.cx);
            self.propose(batch);
        }
    }

    /// Runs after every input, because clients wait for these transactions.
    pub(super) fn propose_longer_timeouts(&mut self) {
        if let Role::Leading(leading) = self.role
            && let Some(batch) = leading.log_longer_timeouts(&mut self.clients.engine, &mut self.cx)
        {
            self.propose(batch);
        }
    }

    /// Sends a batch to the log and to the followers.
    fn propose(&mut self, batch: Batch) {
        if self.leave_if_faulty() {
            return;
        }

        let mut proposals = batch.seal(self.cx.metrics);
        let mut out = Vec::new();
        while let Role::Leading(leading) = self.role
            && let Some(text) = leading.propose(&mut proposals, self.clients, &mut out, &mut self.cx)
        {
            // Parsed from its text, so that the leader holds exactly what its learners will.
            self.configuration_proposed(text.as_bytes());
            proposals.configuration = self.quorum.as_ref().map(|quorum| quorum.membership.proposed());
        }
        self.perform(out);

        // Work without a transaction, such as the close of a local session, may complete now if no transaction precedes
        // it.
        self.apply_due();
    }

    /// Closes the local sessions whose earlier requests have all been answered.
    pub(super) fn finish_local_closes(&mut self) {
        if let Role::Learning(learning) = self.role
            && learning.forwarding.release_local_closes(learning.learner.committed(), &mut self.clients.pending)
        {
            self.apply_due();
        }
    }

    /// Finishes the work that follows the transactions which are applied already.
    pub(super) fn apply_due(&mut self) {
        if self.clients.pending.iter().next().is_some_and(|first| first.record().is_none()) {
            self.apply(self.role.history().applied());
        }
    }

    /// Finishes all pending work up to `committed`, in bounded holds of the write lock.
    pub(in crate::member) fn apply(&mut self, committed: Zxid) {
        let round = self.role.leading().map_or(0, |leading| leading.leader.confirmed_round());
        self.replica.begin_applying(self.role.history(), self.cx.shared);

        while let Some(hold) = &mut self.clients.hold
            && let Some(pending) = self.clients.pending.pop(committed, round)
        {
            let requests = hold.take_answered(&pending);
            self.apply_held(&pending, requests);
        }
        while self.clients.pending.is_due(committed, round) {
            self.apply_batch(committed, round);
        }

        if let Some(quorum) = self.quorum {
            quorum.undecided.take_if(|_| self.clients.pending.is_empty());
            quorum.note_committed(self.role, self.replica, false, &mut self.cx);
        }
    }

    /// Finishes work in one hold of the write lock.
    fn apply_batch(&mut self, committed: Zxid, round: i64) {
        let expected = self.clients.pending.len().min(RESERVED_MAX);
        let requests = expected.min(self.clients.pending.requesters());
        let mut applier = Applier::new(self.role, self.replica.is_partial, self.cx.settings.reactors, requests);
        let mut finished = Vec::with_capacity(expected);
        let mut counts = ApplyCounts::new(self.role.mode(), self.clients.pending.len());

        let times = self.cx.shared.write(|tree| {
            let mut bytes = 0;
            while finished.len() < self.cx.settings.apply_batch_max
                && bytes < APPLY_BYTES_MAX
                && let Some(mut pending) = self.clients.pending.pop(committed, round)
            {
                if let Role::Learning(learning) = self.role {
                    learning.forwarding.match_requester(&mut pending, &mut self.clients.pending);
                }
                if let Some(record) = &applier.finish(tree, &pending, self.clients, &mut self.cx) {
                    self.check_digest(tree, record);
                }

                bytes += pending.work_bytes();
                finished.push(pending);
            }

            for (reactor, delivery) in (0..).zip(applier.deliveries).filter(|(_, some)| !some.items.is_empty()) {
                self.cx.deliver(reactor, delivery);
            }
        });

        // Readers need not wait while the requests are counted and freed.
        finished.iter().for_each(|pending| counts.count(self.cx.metrics, pending, self.cx.now));
        counts.record(&mut self.cx.metrics.readings, times);
    }

    /// Applies a transaction while clients are held, and keeps its results.
    fn apply_held(&mut self, pending: &Pending, requests: Vec<Request>) {
        let mut applier = Applier::new(self.role, self.replica.is_partial, self.cx.settings.reactors, requests.len());
        self.cx.shared.write(|tree| {
            let record = applier.finish_held(tree, pending, &requests, self.clients, &mut self.cx);
            self.check_digest(tree, &record);
        });

        self.clients.keep_results(pending, applier.deliveries, requests, &mut self.cx);
    }

    /// Runs after each transaction, under the write lock.
    fn check_digest(&mut self, tree: &mut Tree, record: &TxnRecord<'_>) {
        let Replica { digests, is_partial, .. } = self.replica;
        digests.check(tree, record, self.role, *is_partial, &mut self.cx.metrics.readings);

        // During a sync, a mismatch is acted on at NEWLEADER and at UPTODATE.
        if !digests.agree() && self.role.mode().forwards() {
            self.leave_if_differs(tree);
        }
    }
}
