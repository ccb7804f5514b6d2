//! Keeps clients connected while this member has no leader.
//!
//! The reactors are paused, so nothing is answered and no client reads the tree. The log is applied as usual, although it
//! may not all be committed; the replies and watch events that follow from it are kept here. When the member serves
//! again they are delivered, and the requests that the new history lacks are submitted again.
//!
//! A request that was sent in an earlier epoch and is not in the new history can never take effect. In the same epoch
//! it may still be on its way, so its connection is closed, and its session too if that is local.

use super::pending::{Pending, Requester, Work};
use super::propose::THIS_SERVER;
use super::role::Role;
use super::{Member, Mode, Output, SharedTree, Step};
use crate::consensus::zab::Voters;
use crate::mutant::{self, Mutant};
use crate::reactor::{Delivery, Item, Submission, Wanted};
use crate::state::engine::{Connected, ConnectionKey};
use crate::state::tree::Tree;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{OpCode, Zxid};
use hashbrown::HashMap;
use std::collections::VecDeque;

/// The memory for replies and watch events that wait. Above it, all clients are disconnected.
const DELIVERY_BYTES_MAX: usize = 32 << 20;
/// The memory of one item of a delivery, beyond its path or reply.
const ITEM_BYTES: usize = 160;

/// The clients that wait for the next leader.
pub(super) struct Hold {
    /// The epoch in which their requests were sent.
    epoch: i64,
    /// They may have seen every transaction up to this one.
    visible: Zxid,
    /// No transaction up to this one answers a later request. An observer gets them only once they are committed.
    made: Zxid,
    /// When each is disconnected; the earliest is last.
    connections: Vec<(i64, SessionId, ConnectionKey)>,
    /// The requests without a transaction, for each session in their order.
    requests: HashMap<SessionId, VecDeque<Request>>,
    /// What the transactions since `visible` have produced, in their order.
    results: Vec<Results>,
    result_bytes: usize,
}

/// A request that has no reply yet.
pub(super) struct Request {
    /// Its transaction comes after this one. `None` if it was not sent, or is a sync.
    pub after: Option<Zxid>,
    pub requester: Requester,
}

/// The results of one transaction.
struct Results {
    zxid: Zxid,
    session: SessionId,
    /// One for each reactor.
    deliveries: Vec<Delivery>,
    /// The requests that it answers, in case it is truncated.
    requests: Vec<Request>,
}

impl Hold {
    pub fn deadline(&self) -> Option<i64> {
        self.connections.last().map(|(at_ms, ..)| *at_ms)
    }

    pub fn connections(&self) -> usize {
        self.connections.len()
    }

    /// Takes the request that a transaction answers, and the syncs before it. The transaction confirms those.
    fn take_answered(&mut self, pending: &Pending) -> Vec<Request> {
        let (Work::Txn { xid, op, .. }, Some(requests)) = (&pending.work, self.requests.get_mut(&pending.session))
        else {
            return Vec::new();
        };
        let first_write = requests.iter().position(|request| request.requester.op != OpCode::SYNC);
        let matches = |at: &usize| {
            let Request { after, requester } = &requests[*at];
            after.is_some_and(|after| pending.zxid > after) && requester.is_answered_by(*xid, *op)
        };
        let found = first_write.filter(matches).filter(|_| !mutant::is(Mutant::HeldWriteRepeated));
        found.map_or_else(Vec::new, |at| requests.drain(..=at).collect())
    }
}

/// When a held connection is closed. `heard_ms` is when this member last heard from a leader.
fn deadline_ms(heard_ms: i64, session: &Connected) -> i64 {
    let timeout_ms = i64::from(session.timeout_ms);
    if mutant::is(Mutant::HeldPastExpiry) {
        return heard_ms + 4 * timeout_ms;
    }
    let may_expire_ms = session.reported_ms.unwrap_or(session.heard_ms) + timeout_ms;
    // By then the client has given up on this connection, and what still arrives on it is out of date.
    let gives_up_ms = session.heard_ms + timeout_ms * 2 / 3;
    (heard_ms + timeout_ms / 3).min(may_expire_ms).min(gives_up_ms)
}

impl Member {
    /// When this member last heard from its leader, or as a leader from a quorum.
    pub(super) fn last_contact_ms(&self, now_ms: i64) -> Option<i64> {
        let (leading, quorum) = match &self.role {
            Role::Leading(leading) => (leading, self.quorum.as_ref()?),
            role => return role.learning().map(|learning| learning.heard_ms),
        };
        let voters = Voters::of(quorum.membership.active());
        let has_heard = |id, since_ms: i64| id == quorum.me || leading.heard.get(&id).is_some_and(|ms| *ms >= since_ms);
        let times = leading.heard.values().copied().chain([now_ms]);
        times.filter(|since_ms| voters.is_quorum(|id| has_heard(id, *since_ms))).max()
    }
}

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
        // The next role begins with several fsyncs, so clients reach another member sooner than a sick disk does that.
        let may_hold = member.settings.holds_clients && member.is_in_epoch() && !member.quorum().disk.is_sick();
        let Some(heard_ms) = member.last_contact_ms(self.now.read_until_ms).filter(|_| may_hold) else {
            return self.disconnect_all_clients();
        };
        let (mut requests, mut unfinished) = member.pending.take_requests();
        if let Role::Learning(learning) = &mut member.role {
            learning.forwarding.take_requests(&mut requests, &mut unfinished);
        }
        unfinished.extend(
            requests
                .iter()
                .filter(|(_, it)| it.requester.opens.is_some())
                .map(|(id, it)| (*id, it.requester.connection)),
        );
        // The order of a hash table must not reach the outputs.
        unfinished.sort_unstable();
        unfinished.into_iter().for_each(|(session, connection)| self.drop_client(session, connection));
        if let Role::Leading(leading) = &mut self.member.role {
            leading.leader.take_unrefused().into_iter().for_each(|client| self.refuse_session(client, false));
        }

        let engine = &self.member.engine;
        let sessions = engine.sessions.connected(THIS_SERVER).chain(engine.local_sessions.connected(THIS_SERVER));
        let until_ms =
            |it: &Connected| if it.has_moved || !it.is_answered { now_ms } else { deadline_ms(heard_ms, it) };
        let mut connections = Vec::from_iter(sessions.map(|it| (until_ms(&it), it.id, it.connection)));
        connections.sort_unstable_by(|left, right| right.cmp(left));
        let (epoch, visible) = (self.member.status.epoch_start.0 >> 32, self.shared.read(Tree::last_transaction));
        let made =
            self.member.role.learning().map_or(Zxid(epoch << 32).max(visible), |learning| learning.learner.last_made());
        let mut hold =
            Hold { epoch, visible, made, connections, requests: HashMap::new(), results: vec![], result_bytes: 0 };
        requests.sort_unstable_by_key(|(_, request)| request.requester.order);
        for (session, request) in requests {
            if self.member.engine.table_of(session).connection(session) == Some(request.requester.connection) {
                hold.requests.entry(session).or_default().push_back(request);
            }
        }
        self.member.hold = Some(hold);
        self.shared.write(|_| self.shared.pause_reactors(true));
        self.close_overdue_clients();
    }

    /// Closes a connection, and refuses whatever it has still submitted.
    pub(super) fn drop_client(&mut self, session: SessionId, connection: ConnectionKey) {
        self.member.engine.table_of(session).disown(session, connection);
        self.disconnect(connection);
    }

    /// The sessions of these clients are at risk, so they must look for another server.
    pub(super) fn close_overdue_clients(&mut self) {
        let now_ms = self.now.ms();
        while let Some(hold) = &mut self.member.hold {
            let Some((_, session, connection)) = hold.connections.pop_if(|(at_ms, ..)| now_ms >= *at_ms) else {
                if hold.connections.is_empty() {
                    self.disconnect_all_clients();
                }
                return;
            };
            hold.requests.remove(&session);
            self.drop_client(session, connection);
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
                    hold.requests.entry(session).or_default().push_back(Request { after: None, requester });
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
        let Some(hold) = &mut self.member.hold else { return };
        let bytes = |item: &Item| ITEM_BYTES + if let Item::Change(change) = item { change.path.len() } else { 0 };
        let bytes = |delivery: &Delivery| delivery.bytes.len() + delivery.items.iter().map(bytes).sum::<usize>();
        hold.result_bytes += ITEM_BYTES + deliveries.iter().map(bytes).sum::<usize>();
        hold.results.push(Results { zxid, session, deliveries, requests });
        if hold.result_bytes > DELIVERY_BYTES_MAX {
            self.give_up_hold("too much has changed meanwhile");
        }
    }

    /// The leader's history ends at `zxid`. The results of later transactions are dropped, and their requests wait again.
    pub(super) fn truncate_held(&mut self, zxid: Zxid) {
        let Some(hold) = &mut self.member.hold else { return };
        if zxid < hold.visible {
            return self.give_up_hold("the leader lacks transactions that they may have seen");
        }
        let mut closes = Vec::new();
        while let Some(results) = hold.results.pop_if(|results| results.zxid > zxid) {
            let waiting = hold.requests.entry(results.session).or_default();
            results.requests.into_iter().rev().for_each(|request| waiting.push_front(request));
            for (reactor, delivery) in (0..).zip(results.deliveries) {
                let closed = |item| if let Item::Close { number } = item { Some(number) } else { None };
                closes.extend(
                    delivery.items.into_iter().filter_map(closed).map(|number| ConnectionKey { reactor, number }),
                );
            }
        }
        closes.into_iter().for_each(|connection| self.disconnect(connection));
    }

    pub(super) fn give_up_hold(&mut self, why: &str) {
        if let Some(hold) = &self.member.hold {
            tracing::info!(connections = hold.connections(), why, "disconnecting the clients that waited for a leader");
            self.disconnect_all_clients();
        }
    }

    /// This member serves in `epoch`, so everything that it has applied is committed.
    pub(super) fn release_clients(&mut self, epoch: i64) {
        if self.member.mode() == Mode::Leading && !self.member.settings.leader_serves {
            self.give_up_hold("this server leads, and leaderServes is off");
        }
        let Some(mut hold) = self.member.hold.take() else { return };
        let (shared, mut waiting, mut kept) = (self.shared, Vec::new(), 0);
        shared.write(|_| {
            for results in hold.results {
                let deliveries = (0..).zip(results.deliveries).filter(|(_, delivery)| !delivery.items.is_empty());
                deliveries.for_each(|(reactor, delivery)| shared.deliver(reactor, delivery));
            }
            for (_, session, connection) in hold.connections {
                let requests = hold.requests.remove(&session).unwrap_or_default();
                let may_be_in_flight = epoch == hold.epoch && requests.iter().any(|request| request.after.is_some());
                if self.member.engine.table_of(session).is_at(session, connection) && !may_be_in_flight {
                    waiting.extend(requests.into_iter().map(|request| (session, request.requester)));
                    kept += 1;
                } else {
                    self.drop_client(session, connection);
                    // A leader does not know a local session, so it could not refuse these writes once it has resumed.
                    self.member.engine.local_sessions.remove(session);
                }
            }
            // The deliveries may register watches.
            (0..self.member.settings.reactors).for_each(|reactor| shared.set_watching(reactor));
            shared.pause_reactors(false);
        });
        (0..self.member.settings.reactors).for_each(|reactor| self.emit(Output::Wake(reactor)));
        tracing::info!(
            connections = kept,
            resubmitted = waiting.len(),
            "resuming the clients that waited for a leader"
        );
        if self.member.mode().forwards() {
            self.member.role.as_learner().learner.note_made(hold.made);
            self.report_sessions(self.member.role.history().last());
        }
        waiting.sort_unstable_by_key(|(_, requester)| requester.order);
        let submissions = waiting.into_iter().map(|(session, requester)| requester.into_submission(session));
        self.requests(self.member.generation, self.now.us, submissions.collect());
    }
}
