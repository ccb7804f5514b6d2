//! Keeps clients connected while this member has no leader.
//!
//! The reactors are paused, so nothing is answered and no client reads the tree. The log is applied as usual, although it
//! may not all be committed; the replies and watch events that follow from it are kept here. When the member serves
//! again they are delivered, and the requests that the new history lacks are submitted again.
//!
//! A request that was sent in an earlier epoch and is not in the new history can never take effect. In the same epoch
//! it may still be on its way, so its connection is closed, and its session too if that is local.

mod clients;

pub(super) use clients::{HeldClients, Request};

use super::pending::Pending;
use super::propose::THIS_SERVER;
use super::role::Role;
use super::{Mode, Output, SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::reactor::{CloseReason, Submission, Wanted};
use crate::state::engine::ConnectionKey;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;
use clients::{Position, Release};

impl<S: SharedTree> Step<'_, S> {
    /// The earliest time at which the packets of this step may have arrived. An overdue timer shows a pause that the
    /// driver has not noticed yet.
    pub(super) fn arrival_ms(&self) -> i64 {
        self.now.read_until_ms.min(self.member.next_check_ms.unwrap_or(i64::MAX))
    }

    /// This member stops serving. Its clients are held if they can be, and otherwise disconnected.
    pub(super) fn hold_clients(&mut self) {
        if self.member.hold.is_some() {
            return;
        }
        let (member, now_ms) = (&mut *self.member, self.now.ms());
        if !member.settings.holds_clients || !member.is_in_epoch() {
            return self.disconnect_all_clients(CloseReason::NoLeader);
        }

        let (mut requests, mut unfinished) = member.pending.take_requests();
        if let Role::Learning(learning) = &mut member.role {
            learning.forwarding.take_requests(&mut requests, &mut unfinished);
            unfinished.extend(std::mem::take(&mut learning.sessions).into_resuming());
        }
        requests.sort_unstable_by_key(|(_, request)| request.requester.order);

        // A handshake starts again with another session id. If the first one is created after all, it expires unused.
        let mut handshakes = Vec::new();
        for (session, Request { requester, .. }) in &requests {
            if let Some((timeout_ms, _)) = requester.opens {
                member.engine.sessions.disown(*session, requester.connection);
                handshakes.push((requester.connection, timeout_ms));
            }
        }

        // The order of a hash table must not reach the outputs.
        unfinished.sort_unstable();
        unfinished
            .into_iter()
            .for_each(|(session, connection)| self.drop_client(session, connection, CloseReason::OutcomeUnknown));
        let mut unadmitted = Vec::new();
        if let Role::Leading(leading) = &mut self.member.role {
            for submission in leading.admission.take_own() {
                match submission.what {
                    Wanted::NewSession { timeout_ms } => handshakes.push((submission.connection, timeout_ms)),
                    _ => unadmitted.push(submission),
                }
            }
            leading.leader.take_waiting_clients().into_iter().for_each(|client| self.refuse_session(client, false));
        }

        let engine = &self.member.engine;
        let sessions = engine.sessions.connected(THIS_SERVER).chain(engine.local_sessions.connected(THIS_SERVER));
        let (epoch, visible) = (self.member.status.epoch_start.0 >> 32, self.shared.read(Tree::last_transaction));
        let proposed =
            self.member.role.learning().map_or(Zxid(epoch << 32).max(visible), |learning| learning.learner.last_made());
        let stock_contact_ms = self.member.role.learning().filter(|it| !it.has_extension).map(|it| it.contact_ms);
        let position = Position { epoch, visible, proposed };

        let mut hold = HeldClients::new(position, sessions, &self.member.leases, stock_contact_ms, now_ms);
        for (connection, timeout_ms) in handshakes {
            hold.push_handshake(connection, timeout_ms, now_ms);
        }
        for (session, request) in requests {
            if self.member.engine.table_of(session).connection(session) == Some(request.requester.connection) {
                hold.push(session, request);
            }
        }
        self.member.hold = Some(hold);
        let refused = self.hold_requests(unadmitted, self.now.us);
        self.refuse_clients(refused, CloseReason::NoLeader);

        self.shared.write(|_| self.shared.pause_reactors(true));
        self.close_overdue_clients();
    }

    /// Closes a connection, and refuses whatever it has still submitted.
    pub(super) fn drop_client(&mut self, session: SessionId, connection: ConnectionKey, reason: CloseReason) {
        self.member.engine.table_of(session).disown(session, connection);
        self.disconnect(connection, reason);
    }

    /// The sessions of these clients are at risk, so they must look for another server.
    pub(super) fn close_overdue_clients(&mut self) {
        let now_ms = self.now.ms();
        while let Some(hold) = &mut self.member.hold {
            let Some((session, connection)) = hold.pop_overdue(now_ms) else {
                if hold.connections() == 0 {
                    self.disconnect_all_clients(CloseReason::NoLeader);
                }
                return;
            };
            self.drop_client(session, connection, CloseReason::NoLeader);
        }
    }

    /// Keeps what a reactor gathered before it was paused. Returns the rest, which is refused.
    pub(super) fn hold_requests(&mut self, submissions: Vec<Submission>, since_us: i64) -> Vec<Submission> {
        let mut refused = Vec::new();
        for Submission { connection, what } in submissions {
            match what {
                Wanted::Write { session, xid, op, body, identities, reads }
                    if self.member.hold.is_some()
                        && self.member.engine.table_of(session).connection(session) == Some(connection) =>
                {
                    let requester = self.requester(connection, (xid, op, body), identities, reads, since_us);
                    let hold = self.member.hold.as_mut().expect("checked above");
                    hold.push(session, Request { after: None, requester });
                }
                what => refused.push(Submission { connection, what }),
            }
        }
        refused
    }

    /// Applies the next transaction, and keeps its results.
    pub(super) fn apply_held(&mut self, pending: Pending) {
        let (shared, zxid, session) = (self.shared, pending.zxid, pending.session);
        let requests = self.member.hold.as_mut().expect("clients are held").take_answered(&pending);
        let record = pending.record().expect("only transactions are pending while clients are held");
        let mut deliveries = Vec::new();
        shared.write(|tree| deliveries = self.apply_for(tree, zxid, session, record, &requests));
        if mutant::is(Mutant::UncommittedResultsDelivered) {
            return (0..).zip(deliveries).for_each(|(reactor, delivery)| self.deliver(reactor, delivery));
        }
        // A digest mismatch disconnects all clients.
        if self.member.hold.as_mut().is_some_and(|hold| !hold.keep(&pending, deliveries, requests)) {
            self.give_up_hold(CloseReason::SnapshotSync, "too much has changed meanwhile");
        }
    }

    /// The leader's history ends at `zxid`. The results of later transactions are dropped, and their requests wait again.
    pub(super) fn truncate_held(&mut self, zxid: Zxid) {
        let Some(hold) = &mut self.member.hold else { return };
        match hold.truncate(zxid) {
            Some(closed) => {
                closed.into_iter().for_each(|connection| self.disconnect(connection, CloseReason::OutcomeUnknown))
            }
            None => {
                self.give_up_hold(CloseReason::DataInDoubt, "the leader lacks transactions that they may have seen")
            }
        }
    }

    pub(super) fn give_up_hold(&mut self, reason: CloseReason, why: &str) {
        if let Some(hold) = &self.member.hold {
            tracing::info!(connections = hold.connections(), why, "disconnecting the clients that waited for a leader");
            self.disconnect_all_clients(reason);
        }
    }

    /// This member serves in `epoch`, so everything that it has applied is committed.
    pub(super) fn release_clients(&mut self, epoch: i64) {
        if self.member.mode() == Mode::Leading && !self.member.settings.leader_serves {
            self.give_up_hold(CloseReason::NotServing, "this server leads, and leaderServes is off");
        }
        let (shared, Some(hold)) = (self.shared, self.member.hold.take()) else { return };
        self.review_keeper_offers();
        assert!(!self.member.is_partial, "ATOMIC: clients resume on an incomplete snapshot");
        let Release { deliveries, closed, resumed, resubmitted, position } =
            hold.release(epoch, |session, connection| self.member.engine.table_of(session).is_at(session, connection));
        shared.write(|_| {
            deliveries.into_iter().for_each(|(reactor, delivery)| shared.deliver(reactor, delivery));
            for (session, connection) in closed {
                self.drop_client(session, connection, CloseReason::OutcomeUnknown);
                // End a local session too. The leader does not track it, and so could not reject the writes of the old
                // connection after the client has reconnected.
                self.member.engine.local_sessions.remove(session);
            }
            // The deliveries may register watches.
            (0..self.member.settings.reactors).for_each(|reactor| shared.set_watching(reactor));
            shared.pause_reactors(false);
        });
        (0..self.member.settings.reactors).for_each(|reactor| self.emit(Output::Wake(reactor)));
        tracing::info!(
            connections = resumed,
            resubmitted = resubmitted.len(),
            "resuming the clients that waited for a leader"
        );
        if self.member.mode().forwards() {
            self.member.role.as_learner().learner.note_leader_zxid(position.proposed);
            self.report_sessions(self.member.role.history().last());
        }
        self.requests(self.member.generation, self.now.us, resubmitted);
    }
}
