//! The end of a write: applies committed transactions to the tree, and delivers replies and watch events to the
//! reactors before any reader can see the new state (`FinalRequestProcessor`).

use super::hold::Request;
use super::metrics::{ApplyCounts, count_written};
use super::pending::{Pending, Requester, Work};
use super::role::Role;
use super::{Output, SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::reactor::{CloseReason, Delivery, Item, Listings, ReadRequest, execute, keeper, put_write_reply};
use crate::state::tree::{Change, Outcome, Tree};
use crate::wire::jute::Text;
use crate::wire::proto::keeper::is_write as is_keeper_write;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::{Txn, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use std::sync::Arc;

/// The bytes of records after which the write lock is released early.
const APPLY_BYTES_MAX: usize = 256 << 10;
/// The usual bytes of the reply to a write: header, path and stat.
const REPLY_BYTES: usize = 192;
/// Memory is reserved for at most this many replies and transactions.
const RESERVED_MAX: usize = 128;

/// What one hold of the write lock produces.
struct Replies {
    /// One for each reactor.
    deliveries: Vec<Delivery>,
    /// The reply that is being encoded.
    frame: Vec<u8>,
    /// The changes of the transaction that is being applied.
    changes: Vec<Change>,
    /// The replies for which a delivery reserves memory.
    expected: usize,
}

impl Replies {
    fn new(reactors: u16, requests: usize) -> Replies {
        let deliveries = (0..reactors).map(|_| Delivery::default()).collect();
        let expected = requests.div_ceil(reactors.max(1).into());
        Replies { deliveries, frame: Vec::new(), changes: Vec::new(), expected }
    }

    fn push(&mut self, reactor: u16, item: Item) {
        self.deliveries[usize::from(reactor)].items.push(item);
    }

    /// Delivers `frame` to its client.
    fn send(&mut self, requester: &Requester, zxid: Zxid) {
        let (connection, closes) = (requester.connection, requester.op == OpCode::CLOSE_SESSION);
        let delivery = &mut self.deliveries[usize::from(connection.reactor)];
        if delivery.items.is_empty() {
            delivery.items.reserve(self.expected);
            delivery.bytes.reserve(self.expected * self.frame.len().min(REPLY_BYTES));
        }
        delivery.written(connection.number, &self.frame, requester.xid, zxid, closes);
        self.frame.clear();
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// Finishes the work that follows the transactions which are applied already.
    pub(super) fn apply_due(&mut self) {
        if self.member.pending.iter().next().is_some_and(|first| first.record().is_none()) {
            self.apply(self.member.role.history().applied());
        }
    }

    /// Finishes all pending work up to `committed`, in bounded holds of the write lock.
    pub(super) fn apply(&mut self, committed: Zxid) {
        let (shared, reactors, mode) = (self.shared, self.member.settings.reactors, self.member.mode());
        let round = self.member.role.leading().map_or(0, |leading| leading.leader.confirmed_round());
        if !self.member.is_tree_ahead && self.member.role.history().logged_if_behind().is_some() {
            self.member.is_tree_ahead = true;
            self.publish_log_position();
        }
        while self.member.hold.is_some()
            && let Some(pending) = self.member.pending.pop(committed, round)
        {
            self.apply_held(pending);
        }
        while self.member.pending.is_due(committed, round) {
            let expected = self.member.pending.len().min(RESERVED_MAX);
            let mut replies = Replies::new(reactors, expected.min(self.member.pending.requesters()));
            let mut finished = Vec::with_capacity(expected);
            let mut counts = ApplyCounts::new(mode, self.member.pending.len());
            let times = shared.write(|tree| {
                let mut bytes = 0;
                for _ in 0..self.member.settings.apply_batch_max {
                    let Some(mut pending) = self.member.pending.pop(committed, round) else { break };
                    if let Role::Learning(learning) = &mut self.member.role {
                        learning.forwarding.match_requester(&mut pending, &mut self.member.pending);
                    }
                    bytes += pending.record().map_or(0, |record| record.len());
                    self.finish(tree, &pending, &mut replies);
                    finished.push(pending);
                    if bytes >= APPLY_BYTES_MAX {
                        break;
                    }
                }
                for (reactor, delivery) in (0..).zip(replies.deliveries).filter(|(_, some)| !some.items.is_empty()) {
                    self.deliver(reactor, delivery);
                }
            });
            // Readers need not wait while the requests are counted and freed.
            finished.iter().for_each(|pending| counts.count(&mut self.member.metrics, pending, self.now));
            counts.record(&mut self.member.metrics.readings, times);
        }
        self.note_committed(false);
    }

    /// Tells snapshots how far the log is, if the tree has been ahead of it.
    pub(super) fn publish_log_position(&mut self) {
        if self.member.is_tree_ahead {
            let logged = self.member.role.history().logged_if_behind();
            self.member.is_tree_ahead = logged.is_some();
            self.shared.write(|tree| tree.set_logged(logged));
        }
    }

    /// Applies a transaction that answers the last of these requests; the others are syncs. Returns the deliveries.
    pub(super) fn apply_for(
        &mut self,
        tree: &mut Tree,
        zxid: Zxid,
        session: SessionId,
        record: &[u8],
        requests: &[Request],
    ) -> Vec<Delivery> {
        let mut replies = Replies::new(self.member.settings.reactors, requests.len());
        for Request { requester, .. } in requests {
            self.answer_earlier_reads(tree, session, requester, &mut replies);
            if requester.op == OpCode::SYNC {
                self.answer_sync(tree, session, requester, &mut replies);
            }
        }
        self.apply_txn(tree, zxid, record, requests.last().map(|request| &request.requester), &mut replies);
        replies.deliveries
    }

    fn put_reply(&self, frame: &mut Vec<u8>, requester: &Requester, record: &TxnRecord<'_>, mut outcome: Outcome<'_>) {
        if let (Outcome::Failed(error), Some(known)) = (&mut outcome, requester.error) {
            *error = known;
        }
        frame.reserve(REPLY_BYTES);
        if is_keeper_write(requester.op) {
            let request = (requester.op, &*requester.body);
            keeper::put_reply(frame, request, record, &outcome, self.member.settings.audit);
        } else {
            put_write_reply(frame, requester.xid, record.header.zxid(), requester.op, &outcome);
        }
    }

    fn answer_sync(&self, tree: &Tree, session: SessionId, requester: &Requester, replies: &mut Replies) {
        let Requester { xid, op, ref body, ref identities, .. } = *requester;
        let (field_max, policy) = (self.member.settings.field_max, &self.member.engine.rules().policy);
        let request = ReadRequest { xid, op, body, session, identities, field_max, refused: None };
        execute(tree, policy, &request, &mut Listings::default(), &mut replies.frame, &mut Vec::new());
        replies.send(requester, tree.zxid());
    }

    fn finish(&mut self, tree: &mut Tree, pending: &Pending, replies: &mut Replies) {
        if let Some(requester) = pending.requester() {
            self.answer_earlier_reads(tree, pending.session, requester, replies);
        }
        let Pending { zxid, session, ref work } = *pending;
        let (requester, outcome) = match work {
            Work::Txn { record, requester, .. } => {
                return self.apply_txn(tree, zxid, record, requester.as_ref(), replies);
            }
            Work::Barrier(connection) => {
                return replies.push(connection.reactor, Item::CaughtUp { number: connection.number });
            }
            Work::Sync(requester, _) => return self.answer_sync(tree, session, requester, replies),
            Work::LocalClose(requester) => {
                let connection = self.member.engine.local_sessions.remove(session);
                if let Some(other) = connection.filter(|other| *other != requester.connection) {
                    replies.deliveries[usize::from(other.reactor)].close(other.number, CloseReason::SessionClosed);
                }
                (requester, Outcome::Done)
            }
            Work::Rejected(requester) => (requester, Outcome::Failed(ErrorCode::MARSHALLING_ERROR)),
        };
        put_write_reply(&mut replies.frame, requester.xid, tree.zxid(), requester.op, &outcome);
        replies.send(requester, tree.zxid());
    }

    /// ORDER-2: reads that were sent before a write see the state before it.
    fn answer_earlier_reads(&mut self, tree: &Tree, session: SessionId, requester: &Requester, replies: &mut Replies) {
        let (reactor, number) = (requester.connection.reactor, requester.connection.number);
        let (delivery, policy) = (&mut replies.deliveries[usize::from(reactor)], &self.member.engine.rules().policy);
        for read in &requester.reads {
            let (xid, op, refused, field_max) = (read.xid, read.op, read.refused, self.member.settings.field_max);
            let request =
                ReadRequest { xid, op, body: &read.body, session, identities: &read.identities, field_max, refused };
            let (start, undelivered) = (delivery.bytes.len(), self.shared.undelivered_bytes(reactor));
            if delivery.read_ahead_behind(undelivered, tree, policy, number, read, &request) {
                // The read may register a watch, so the reactor must receive all later changes, including those of this
                // batch.
                self.shared.set_watching(reactor);
            }
            read.count_namespace(&mut self.member.metrics.readings, &request, &delivery.bytes[start..]);
        }
    }

    fn apply_txn(
        &mut self,
        tree: &mut Tree,
        zxid: Zxid,
        record: &[u8],
        requester: Option<&Requester>,
        replies: &mut Replies,
    ) {
        let mut record = TxnRecord::decode(record).expect("the record was prepared or decoded before");
        let (session, forwards) = (record.header.client_id, self.member.mode().forwards());
        assert_eq!(record.header.zxid(), zxid, "a record is pending under another zxid");
        self.member.log_expiry_by_leader(&record.header);
        match &mut record.txn {
            Txn::CreateSession { timeout_ms } => self.session_created(session, *timeout_ms),
            Txn::CloseSession { paths } if mutant::is(Mutant::EphemeralsSurvive) && forwards => {
                (*paths, record.header.client_id) = (Some(Vec::new()), 0);
            }
            Txn::CloseSession { paths } if self.member.settings.audit => {
                self.emit(Output::Audit { session, ephemerals: ephemerals_of(tree, session, paths.as_deref()) });
            }
            _ => {}
        }
        if !self.member.is_partial {
            tree.keep_changes(self.member.settings.changes_bytes_max);
        }
        let changes = (0..self.member.settings.reactors).any(|id| self.is_watching(id)).then_some(&mut replies.changes);
        let ttl_nodes = tree.ttl_count();
        let outcome = self.member.engine.apply(tree, &record, changes);
        let has_moved = outcome.says(ErrorCode::SESSION_MOVED);
        let closes = matches!(record.txn, Txn::CloseSession { .. }) && !matches!(outcome, Outcome::Failed(_));
        count_written(&mut self.member.metrics.readings, &record.txn, &outcome, tree.ttl_count() - ttl_nodes);
        if let Some(requester) = requester.filter(|requester| requester.opens.is_none()) {
            self.put_reply(&mut replies.frame, requester, &record, outcome);
        }
        self.deliver_changes(replies);
        // The session may have moved to another connection, or have expired while it was connected.
        let last_connection = if closes { self.member.engine.sessions.remove(session) } else { None };
        if let Some(other) = last_connection.filter(|other| requester.is_none_or(|own| own.connection != *other)) {
            // The leader closes an expired session with the xid 0.
            let reason = if record.header.cxid == 0 { CloseReason::SessionExpired } else { CloseReason::SessionClosed };
            replies.deliveries[usize::from(other.reactor)].close(other.number, reason);
        }
        if let Some(requester) = requester {
            let (reactor, number) = (requester.connection.reactor, requester.connection.number);
            if let Some((timeout_ms, touch)) = requester.opens.clone() {
                replies.push(reactor, Item::SessionOpened { number, session, timeout_ms, touch, behind: false });
            } else {
                // The leader believes that the client is elsewhere. It reconnects, and then they agree (ZOOKEEPER-710).
                if has_moved {
                    replies.deliveries[usize::from(reactor)].moved(number);
                }
                replies.send(requester, tree.zxid());
            }
        }
        // The session has moved if a local client's write failed with SessionMoved, or if the session has written
        // through another member since it was resumed here.
        let is_foreign = || !has_moved && !matches!(record.txn, Txn::Error { .. } | Txn::CreateSession { .. });
        if requester.map_or_else(|| is_foreign() && self.member.pending.barrier_of(session).is_none(), |_| has_moved) {
            self.member.engine.sessions.set_moved(session);
        }
        self.check_digest(tree, &record);
    }

    /// Whether a reactor needs every change. The results that are kept for held clients may register watches.
    fn is_watching(&self, reactor: u16) -> bool {
        self.member.hold.is_some() || self.shared.is_watching(reactor)
    }

    fn deliver_changes(&self, replies: &mut Replies) {
        for change in replies.changes.drain(..).map(Arc::new) {
            for reactor in (0..self.member.settings.reactors).filter(|reactor| self.is_watching(*reactor)) {
                replies.deliveries[usize::from(reactor)].items.push(Item::Change(change.clone()));
            }
        }
    }
}

/// The ephemeral nodes that go with a session, and whether each still exists.
fn ephemerals_of(tree: &Tree, session: SessionId, paths: Option<&[Text<'_>]>) -> Vec<(String, bool)> {
    match paths {
        Some(paths) => paths.iter().flatten().map(|path| (path.to_string(), tree.get(path).is_some())).collect(),
        None => tree.ephemerals(session).map(|id| (tree.path(id), true)).collect(),
    }
}
