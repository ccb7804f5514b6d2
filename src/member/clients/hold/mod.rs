//! Keeps clients connected while this member has no leader.
//!
//! The reactors are paused, so nothing is answered and no client reads the tree. The sync applies transactions before
//! the new epoch has a quorum; the replies and watch events that follow from them are kept here. When the member serves
//! again they are delivered, and the requests that the new history lacks are submitted again.
//!
//! A request that was sent in an earlier epoch and is not in the new history can never take effect. In the same epoch
//! it may still be on its way, so its connection is closed, and its session too if that is local.
//!
//! A connection whose session has moved is closed. So is one with an unanswered write, if this member may have missed a move.

mod clients;

pub(in crate::member) use clients::{HeldClients, Request};

use super::Clients;
use super::pending::Pending;
use super::requests::refuse_clients;
use super::sessions::refuse_session;
use crate::member::context::Context;
use crate::member::role::propose::THIS_SERVER;
use crate::member::role::{Learning, Role};
use crate::member::{Mode, SharedTree};
use crate::mutant::{self, Mutant};
use crate::reactor::messages::{Delivery, Item};
use crate::reactor::{CloseReason, Submission, Wanted};
use crate::state::engine::Engine;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use clients::{Position, Release};

impl Clients {
    /// This member stops serving. Its clients are held if they can be, and otherwise disconnected.
    pub(in crate::member) fn begin_hold(&mut self, role: &mut Role, cx: &mut Context<impl SharedTree>) {
        if self.hold.is_some() {
            return;
        }
        if !cx.settings.holds_clients || !cx.status.is_in_epoch() {
            return role.disconnect_clients(self, CloseReason::NoLeader, cx);
        }

        let (mut requests, mut unfinished) = self.pending.take_requests();
        if let Role::Learning(learning) = role {
            learning.forwarding.take_requests(&mut requests, &mut unfinished);
            unfinished.extend(std::mem::take(&mut learning.sessions).into_resuming());
        }
        requests.sort_unstable_by_key(|(_, request)| request.requester.order);

        // A handshake starts again with another session id. If the first one is created after all, it expires unused.
        let mut handshakes = Vec::new();
        for (session, Request { requester, .. }) in &requests {
            if let Some((timeout_ms, _)) = requester.opens {
                self.engine.sessions.disown(*session, requester.connection);
                handshakes.push((requester.connection, timeout_ms));
            }
        }

        // The order of a hash table must not reach the outputs.
        unfinished.sort_unstable();
        for (session, connection) in unfinished {
            self.drop_client(session, connection, CloseReason::OutcomeUnknown, cx);
        }

        let mut unadmitted = Vec::new();
        if let Role::Leading(leading) = role {
            for submission in leading.admission.take_own() {
                match submission.what {
                    Wanted::NewSession { timeout_ms } => handshakes.push((submission.connection, timeout_ms)),
                    _ => unadmitted.push(submission),
                }
            }
            leading.leader.take_waiting_clients().into_iter().for_each(|client| refuse_session(client, false, cx));
        }

        self.record_held_timeouts(cx);
        let mut hold = self.connections_to_hold(role.learning(), cx);
        for (connection, timeout_ms) in handshakes {
            hold.push_handshake(connection, timeout_ms, cx.now.ms());
        }
        for (session, request) in requests {
            if self.engine.table_of(session).connection(session) == Some(request.requester.connection) {
                hold.push(session, request);
            }
        }
        self.hold = Some(hold);
        self.hold_requests(unadmitted, cx.now.us, cx);

        cx.shared.write(|_| cx.shared.pause_reactors(true));
        self.close_overdue_held(cx);
    }

    fn connections_to_hold(&self, learning: Option<&Learning>, cx: &Context<impl SharedTree>) -> HeldClients {
        let epoch = cx.status.epoch_start.0 >> 32;
        let visible = cx.shared.read(Tree::last_transaction);
        let proposed = learning.map_or(Zxid(epoch << 32).max(visible), |learning| learning.learner.last_made());

        let Engine { sessions, local_sessions, .. } = &self.engine;
        let connected = sessions.connected(THIS_SERVER).chain(local_sessions.connected(THIS_SERVER));
        let stock_contact_ms = learning.filter(|it| !it.has_extension).map(|it| it.contact_ms);
        HeldClients::new(Position { epoch, visible, proposed }, connected, &self.leases, stock_contact_ms, cx.now.ms())
    }

    /// The sessions of these clients are at risk, so they must look for another server.
    pub(in crate::member) fn close_overdue_held(&mut self, cx: &mut Context<impl SharedTree>) {
        while let Some(hold) = &mut self.hold
            && let Some((session, connection)) = hold.pop_overdue(cx.now.ms())
        {
            self.drop_client(session, connection, CloseReason::NoLeader, cx);
        }

        if self.hold.as_ref().is_some_and(|hold| hold.connections() == 0) {
            self.disconnect_all(CloseReason::NoLeader, cx);
        }
    }

    /// Keeps the writes that a reactor gathered before it was paused, and refuses the rest.
    pub(in crate::member) fn hold_requests(
        &mut self,
        submissions: Vec<Submission>,
        since_us: i64,
        cx: &mut Context<impl SharedTree>,
    ) {
        let mut refused = Vec::new();
        for Submission { connection, what } in submissions {
            match (what, &mut self.hold) {
                (Wanted::Write { session, xid, op, body, identities, reads }, Some(hold))
                    if self.engine.table_of(session).connection(session) == Some(connection) =>
                {
                    let requester = self.intake.requester(connection, (xid, op, body), identities, reads, since_us);
                    hold.push(session, Request { after: None, requester });
                }
                (what, _) => refused.push(Submission { connection, what }),
            }
        }

        refuse_clients(refused, CloseReason::NoLeader, cx);
    }

    /// Keeps the results of a transaction that was applied during the hold.
    pub(in crate::member) fn keep_results(
        &mut self,
        applied: &Pending,
        deliveries: Vec<Delivery>,
        requests: Vec<Request>,
        cx: &mut Context<impl SharedTree>,
    ) {
        if mutant::is(Mutant::UncommittedResultsDelivered) {
            return (0..).zip(deliveries).for_each(|(reactor, delivery)| cx.deliver(reactor, delivery));
        }

        // A digest mismatch in this transaction may have ended the hold.
        if let Some(hold) = &mut self.hold
            && !hold.keep(applied, deliveries, requests)
        {
            self.give_up_hold(CloseReason::SnapshotSync, "too much has changed meanwhile", cx);
        }
    }

    /// The leader's history ends at `zxid`. The results of later transactions are dropped, and their requests wait again.
    pub(in crate::member) fn truncate_held(&mut self, zxid: Zxid, cx: &mut Context<impl SharedTree>) {
        let Some(hold) = &mut self.hold else { return };
        let Some(closed) = hold.truncate(zxid) else {
            let why = "the leader lacks transactions that they may have seen";
            return self.give_up_hold(CloseReason::DataInDoubt, why, cx);
        };

        closed.into_iter().for_each(|connection| cx.disconnect(connection, CloseReason::OutcomeUnknown));
    }

    pub(in crate::member) fn give_up_hold(
        &mut self,
        reason: CloseReason,
        why: &str,
        cx: &mut Context<impl SharedTree>,
    ) {
        if let Some(hold) = &self.hold {
            tracing::info!(connections = hold.connections(), why, "disconnecting the clients that waited for a leader");
            self.disconnect_all(reason, cx);
        }
    }

    /// This member serves in `epoch`, so everything that it has applied is committed.
    /// Returns the requests that must be submitted again.
    pub(in crate::member) fn end_hold(
        &mut self,
        epoch: i64,
        role: &mut Role,
        cx: &mut Context<impl SharedTree>,
    ) -> Vec<Submission> {
        if role.mode() == Mode::Leading && !cx.settings.leader_serves {
            self.give_up_hold(CloseReason::NotServing, "this server leads, and leaderServes is off", cx);
        }
        let held_epoch = self.hold.as_ref().map_or(epoch, HeldClients::epoch);
        let is_in_doubt = self.take_doubt(held_epoch, epoch, cx.now.ms());
        let Some(hold) = self.hold.take() else { return Vec::new() };

        self.review_keeper_offers(role.has_keeper_writes(cx.settings), cx);
        let Release { deliveries, closed, resumed, resubmitted, position } =
            hold.release(epoch, |session, connection, is_writing| {
                let may_be_late = is_in_doubt && is_writing && !self.engine.is_local(session);
                self.engine.table_of(session).is_at(session, connection) && !may_be_late
            });

        cx.shared.write(|_| {
            deliveries.into_iter().for_each(|(reactor, delivery)| cx.shared.deliver(reactor, delivery));
            for (session, connection) in closed {
                self.drop_client(session, connection, CloseReason::OutcomeUnknown, cx);
                // End a local session too. The leader does not track it, and so could not reject the writes of the old
                // connection after the client has reconnected.
                self.engine.local_sessions.remove(session);
            }
            // Only the reactors know of the writes that have arrived during the hold.
            for (_, connection) in resumed.iter().filter(|(session, _)| is_in_doubt && !self.engine.is_local(*session))
            {
                let items = vec![Item::CloseIfWriting { number: connection.number }];
                cx.shared.deliver(connection.reactor, Delivery { items, bytes: Vec::new() });
            }

            cx.shared.pause_reactors(false);
        });
        cx.wake_reactors();
        tracing::info!(
            connections = resumed.len(),
            resubmitted = resubmitted.len(),
            may_have_missed_moves = is_in_doubt,
            "resuming the clients that waited for a leader"
        );

        if !is_in_doubt {
            self.continue_held_timeouts(held_epoch, role, cx);
        }
        if let Role::Learning(learning) = role {
            learning.learner.note_leader_zxid(position.proposed);
            learning.report_sessions(&mut self.engine.sessions, cx);
        }
        resubmitted
    }
}
