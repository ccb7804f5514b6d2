//! The end of a write's way: what is committed is applied to the tree, and the reactors are told, with the replies.

use super::{Pipeline, State, Wakes};
use crate::reactor::{Delivery, Item, Listings, ReadRequest, WaitingRead, count_namespace, execute, put_write_reply};
use crate::server::admin::audit_log::AuditLog;
use crate::server::clients::mailbox::Mailbox;
use crate::server::counts::{Visit, count_written};
use crate::server::in_flight::InFlight;
use crate::server::peers::link::Link;
use crate::state::engine::{ConnectionKey, Engine};
use crate::state::tree::{Outcome, Tree};
use crate::telemetry::metrics::{self, Readings};
use crate::wire::jute::Text;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::{Txn, TxnDigest, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use std::sync::Arc;

/// Transactions applied in one exclusive visit of the tree.
const APPLY_BATCH: usize = 64;
/// Bytes of records after which a visit ends early.
const APPLY_BATCH_BYTES: usize = 256 << 10;

/// Bytes of the reply to a write, as a rule: header, path and stat.
const REPLY_BYTES: usize = 192;

impl Pipeline {
    /// Applies in zxid order, a batch in each exclusive visit, and tells the reactors before anybody can read the new state.
    pub(in crate::server) fn apply(&self, state: &mut State, committed: Zxid, wakes: &mut Wakes) {
        // A write that is alone: others wait to hear that it is committed, first the member whose client it is.
        let is_lone = state.in_flight.len() == 1;
        if let Some(write) = state.in_flight.front().filter(|_| is_lone) {
            let mut links: Vec<_> = std::mem::take(&mut wakes.links).into_values().collect();
            links.sort_by_key(|link| state.engine.sessions.has_left(write.session, link.id));
            links.iter().for_each(Link::flush);
        }
        let mut reply = Vec::new();
        while state.in_flight.front().is_some_and(|first| first.zxid <= committed) {
            let mut deliveries: Vec<Delivery> = self.mailboxes.iter().map(|_| Delivery::default()).collect();
            let mut started_us = 0;
            let (wall_ms, queued, mut visit) = (self.clock.wall_ms(), state.in_flight.len(), Visit::default());
            let waited_us = self.gate.write_waited(|tree| {
                let now_us = self.clock.now_us();
                let mut bytes = 0;
                for _ in 0..APPLY_BATCH {
                    let Some(write) = state.in_flight.pop(committed) else { break };
                    let write = state.member.adopt(write);
                    let (zxid, logged) = (write.zxid, !write.record.is_empty());
                    bytes += write.record.len();
                    reply.clear();
                    visit.count(&mut state.readings, state.member.role, &write, wall_ms, now_us);
                    let (engine, readings) = (&mut state.engine, &mut state.readings);
                    let prepared = self.finish(tree, engine, readings, write, &mut reply, &mut deliveries);
                    state.catch_up();
                    if logged && tree.digest_enabled() {
                        let learns = state.member.role.learns();
                        state.digests.look(zxid, tree.digest(), prepared, learns, &mut state.readings);
                    }
                    if bytes >= APPLY_BATCH_BYTES {
                        break;
                    }
                }
                for (id, (mailbox, delivery)) in self.mailboxes.iter().zip(deliveries).enumerate() {
                    if !delivery.items.is_empty() {
                        mailbox.deliver(delivery);
                        wakes.reactor(id);
                    }
                }
                started_us = now_us;
            });
            state.readings.observe(metrics::GATE_WAIT_SECONDS, "writer", waited_us, 1);
            visit.done(&mut state.readings, queued, waited_us, self.clock.now_us() - started_us);
        }
        self.count(state);
    }

    /// Applies a write and tells the reactors; `reply` is empty room for its reply. Returns the digest that it was prepared with.
    fn finish(
        &self,
        tree: &mut Tree,
        engine: &mut Engine,
        readings: &mut Readings,
        write: InFlight,
        reply: &mut Vec<u8>,
        deliveries: &mut [Delivery],
    ) -> Option<TxnDigest> {
        if let Some(connection) = write.connection.filter(|_| write.is_place()) {
            deliveries[usize::from(connection.reactor)].items.push(Item::CaughtUp { number: connection.number });
            return None;
        }
        let (mut prepared, mut moved, mut failed) = (None, false, false);
        // ORDER-2: reads that were sent before this write see the state before it.
        if let Some(connection) = write.connection {
            let delivery = &mut deliveries[usize::from(connection.reactor)];
            write.reads.iter().for_each(|read| self.read_ahead(tree, readings, &write, connection, read, delivery));
        }
        let mut changes = self.mailboxes.iter().any(Mailbox::is_watching).then(Vec::new);
        if write.op == OpCode::SYNC {
            let request = ReadRequest {
                xid: write.xid,
                op: write.op,
                body: &write.body,
                session: write.session,
                identities: &write.identities,
                field_max: self.field_max,
                refused: None,
            };
            execute(tree, &self.policy, &request, &mut Listings::default(), reply, &mut Vec::new());
        } else if write.op == OpCode::CLOSE_SESSION && write.record.is_empty() {
            // A local session ends without a transaction.
            put_write_reply(reply, write.xid, tree.zxid(), write.op, &Outcome::Done);
        } else if write.record.is_empty() {
            let refused = Outcome::Failed(ErrorCode::MARSHALLING_ERROR);
            put_write_reply(reply, write.xid, tree.zxid(), write.op, &refused);
        } else {
            let record = TxnRecord::decode(&write.record).expect("prepare encoded this record");
            prepared = record.digest;
            if let Txn::CreateSession { timeout_ms } = record.txn {
                // It may have become local again: it moved before its upgrade was committed.
                engine.upgrade(write.session);
                engine.sessions.track(write.session, timeout_ms, self.clock.now_ms());
            }
            if let (Some(audit), Txn::CloseSession { paths }) = (&self.audit, &record.txn) {
                audit_ephemerals(audit, tree, write.session, paths.as_deref());
            }
            let mut outcome = tree.apply(&record.header, &record.txn, changes.as_mut());
            (moved, failed) = (outcome.says(ErrorCode::SESSION_MOVED), matches!(outcome, Outcome::Failed(_)));
            if let (Outcome::Failed(error), Some(refused)) = (&mut outcome, write.refused) {
                *error = refused;
            }
            count_written(readings, &record.txn, &outcome);
            if write.connection.is_some() {
                reply.reserve(REPLY_BYTES);
                put_write_reply(reply, write.xid, write.zxid, write.op, &outcome);
            }
        }
        engine.applied(write.zxid);
        for change in changes.into_iter().flatten() {
            let change = Arc::new(change);
            for (mailbox, delivery) in self.mailboxes.iter().zip(deliveries.iter_mut()) {
                if mailbox.is_watching() {
                    delivery.items.push(Item::Change(change.clone()));
                }
            }
        }
        let ended = match write.op {
            OpCode::CLOSE_SESSION if write.record.is_empty() => engine.local_sessions.remove(write.session),
            OpCode::CLOSE_SESSION if !failed => engine.sessions.remove(write.session),
            _ => None,
        };
        if let Some(connection) = write.connection {
            let number = connection.number;
            let delivery = &mut deliveries[usize::from(connection.reactor)];
            match write.opened {
                Some((timeout_ms, touch)) => {
                    let (session, behind) = (write.session, false);
                    delivery.items.push(Item::SessionOpened { number, session, timeout_ms, touch, behind });
                }
                None => {
                    // The leader and the client do not agree on where the client is. It asks anew, and then they do (ZOOKEEPER-710).
                    if moved {
                        delivery.moved(number);
                    }
                    let close = write.op == OpCode::CLOSE_SESSION;
                    delivery.written(number, reply, write.xid, tree.zxid(), close);
                }
            }
        }
        // The session may have moved to another connection, or have expired while connected.
        if let Some(connection) = ended.filter(|ended| Some(*ended) != write.connection) {
            deliveries[usize::from(connection.reactor)].items.push(Item::Close { number: connection.number });
        }
        prepared
    }

    fn read_ahead(
        &self,
        tree: &Tree,
        readings: &mut Readings,
        write: &InFlight,
        connection: ConnectionKey,
        read: &WaitingRead,
        delivery: &mut Delivery,
    ) {
        let request = ReadRequest {
            xid: read.xid,
            op: read.op,
            body: &read.body,
            session: write.session,
            identities: &read.identities,
            field_max: self.field_max,
            refused: read.refused,
        };
        let (start, mailbox) = (delivery.bytes.len(), &self.mailboxes[usize::from(connection.reactor)]);
        let asks =
            delivery.read_ahead_behind(mailbox.undelivered(), tree, &self.policy, connection.number, read, &request);
        count_namespace(readings, &request, &delivery.bytes[start..]);
        if asks {
            // Before the changes of this very batch are told: the reactor registers in stream order.
            mailbox.set_watching(true);
        }
    }
}

/// Tells which ephemeral nodes go with their session, before they go.
fn audit_ephemerals(audit: &AuditLog, tree: &Tree, session: SessionId, paths: Option<&[Text<'_>]>) {
    let listed = paths.into_iter().flatten().flatten();
    let listed = listed.map(|path| (path.clone().into_owned(), tree.get(path).is_some()));
    match paths {
        Some(_) => audit.ephemerals(session, listed),
        None => audit.ephemerals(session, tree.ephemerals(session).map(|id| (tree.path(id), true))),
    }
}
