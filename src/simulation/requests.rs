//! What a server does for clients: a reactor takes their bytes and watches the tree; a leader prepares and proposes what they
//! want, a learner forwards it; the reactor hears of it when the transaction is applied.

use super::clients::{ToClient, ToServer};
use super::process::{Asker, Connection, Death, Input, Process, Role, Write};
use super::world::{Event, World};
use crate::consensus::zab::{LEADER, LinkId, Packet, kind};
use crate::mutant::{self, Mutant};
use crate::policy::guard::PrefixRates;
use crate::policy::throttle::{LargeRequests, RequestThrottle};
use crate::reactor::{
    Item, Listings, Number, ReadRequest, Settings, Submission, Turn, Wanted, execute, put_write_reply,
};
use crate::state::engine::{Prepared, Request, Standing};
use crate::state::tree::{Change, Outcome};
use crate::storage::LogEntry;
use crate::telemetry::metrics::Provider;
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::{self, SessionId};
use crate::wire::proto::txn::Txn;
use crate::wire::proto::{ErrorCode, JUTE_MAX_BUFFER, OpCode, Zxid};
use bytes::Bytes;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// Where all clients come from.
const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 5000);

/// What the operator has decided about connections.
pub fn settings() -> Arc<Settings> {
    Arc::new(Settings {
        policy: Arc::default(),
        frame_max: JUTE_MAX_BUFFER,
        field_max: JUTE_MAX_BUFFER,
        eager_acl_check: false,
        min_session_timeout_ms: 400,
        max_session_timeout_ms: 40_000,
        sessionless_timeout_ms: 10_000,
        ensemble: true,
        outstanding_max: 1000,
        throttle: RequestThrottle::default(),
        large: Arc::new(LargeRequests::new(-1, -1)),
        provider: Provider::default(),
        sasl: None,
        talkers: None,
        audit: false,
        budget: Arc::default(),
        rates: None,
        prefix_rates: Arc::new(PrefixRates::default()),
        slow_request_ms: 0,
        is_word: |_| false,
    })
}

impl World {
    /// As leader: a request becomes a transaction.
    #[allow(clippy::too_many_arguments)]
    pub fn submit(
        &mut self,
        n: usize,
        p: &mut Process,
        session: SessionId,
        xid: i32,
        op: OpCode,
        body: &[u8],
        link: LinkId,
        asker: Option<Asker>,
    ) -> Result<(), Death> {
        if !p.serving {
            return Ok(());
        }
        if op == OpCode::RECONFIG {
            p.engine.configurations = self.configurations(p);
        }
        let administrator = [Id::new("super", "")];
        let request = Request {
            session,
            xid,
            op,
            body,
            identities: if op == OpCode::RECONFIG { &administrator } else { &[] },
            time_ms: super::world::EPOCH_MS + self.now + self.nodes[n].wall_ms,
            field_max: JUTE_MAX_BUFFER,
        };
        let moved = op != OpCode::CLOSE_SESSION && !p.engine.sessions.own(session, link);
        let mut record = Vec::new();
        let zxid = match moved {
            true => p.engine.refuse(&request, ErrorCode::SESSION_MOVED, &mut record),
            false => match p.engine.prepare(&p.tree, &request, &mut record) {
                Prepared::Logged(zxid) => zxid,
                Prepared::Undecodable => p.engine.refuse(&request, ErrorCode::MARSHALLING_ERROR, &mut record),
            },
        };
        let record = Bytes::from(record);
        let now = self.clock(n);
        self.check.proposes(zxid, &record);
        self.model(super::model::Step::Propose { node: n, epoch: p.epoch, zxid });
        let reconfiguration = self.reconfiguration(n, p, zxid)?;
        let Role::Leading(leader) = &mut p.role else { return Ok(()) };
        let mut out = Vec::new();
        leader.propose(zxid, record.clone(), reconfiguration, now, &mut out);
        p.outputs.extend(out);
        p.to_log.push(LogEntry { zxid, record: record.clone(), since_us: 0 });
        p.unapplied.push_back(Write { zxid, record, op, xid, session, asker, sync: None });
        Ok(())
    }

    /// A client's message.
    pub fn client_says(
        &mut self,
        n: usize,
        p: &mut Process,
        connection: u64,
        client: usize,
        message: ToServer,
    ) -> Result<(), Death> {
        let number = p.connections.iter().find(|(_, of)| of.id == connection).map(|(number, _)| *number);
        let (number, bytes) = match (message, number) {
            (ToServer::Connect(bytes), _) => {
                let number = p.reactor.open(PEER, self.clock(n));
                p.connections.insert(number, Connection { client, id: connection, last_at: 0 });
                (number, bytes)
            }
            (ToServer::Frame(bytes), Some(number)) => (number, bytes),
            (ToServer::Frame(_), None) => {
                self.tell_client(client, connection, 0, ToClient::Closed);
                return Ok(());
            }
            (ToServer::Bye, number) => {
                number.into_iter().for_each(|number| self.hung_up(p, number));
                return Ok(());
            }
        };
        self.turn(n, p, Some((number, &bytes)))
    }

    /// A connection is gone; its session stays.
    fn hung_up(&mut self, p: &mut Process, number: Number) {
        p.connections.remove(&number);
        if let Some(session) = p.reactor.closed(number) {
            p.engine.sessions.unbind(session, p.reactor.key(number));
        }
    }

    /// A turn of the reactor, as its thread makes it: everything delivered, then these bytes; then out with what came of it.
    pub fn turn(&mut self, n: usize, p: &mut Process, input: Option<(Number, &[u8])>) -> Result<(), Death> {
        for submission in self.react(n, p, input) {
            self.take(n, p, submission)?;
        }
        self.turn_later(n, p);
        Ok(())
    }

    fn react(&mut self, n: usize, p: &mut Process, input: Option<(Number, &[u8])>) -> Vec<Submission> {
        let now = self.clock(n);
        let (mut turn, mut delivery) = (Turn::default(), std::mem::take(&mut p.delivery));
        let read_first = mutant::is(Mutant::ReadsBeforeDelivered);
        if !read_first {
            p.reactor.deliver(&p.tree, [std::mem::take(&mut delivery)], 0, now, &mut turn);
        }
        if let Some((number, bytes)) = input {
            p.reactor.receive(&p.tree, number, bytes, 0, now, &mut turn);
            // A copy shows parts of transactions that have not come yet; clients are not served before they have.
            let (zxid, fuzzy) = (p.tree.zxid(), self.nodes[n].fuzzy_until);
            if p.serving && self.nodes[n].ghost.last().is_none_or(|(last, _)| *last < fuzzy) && zxid < fuzzy {
                self.check.fail(format!("ATOMIC: server {} serves a copy at {zxid} that is whole at {fuzzy}", n + 1));
            }
        }
        if read_first {
            p.reactor.deliver(&p.tree, [delivery], 0, now, &mut turn);
        }
        p.watching = !p.reactor.watches().is_empty();
        turn.flush.sort_unstable();
        turn.flush.dedup();
        for number in turn.flush {
            let bytes = p.reactor.output(number).map(std::mem::take).unwrap_or_default().waiting().to_vec();
            if let Some(of) = p.connections.get_mut(&number).filter(|_| !bytes.is_empty()) {
                of.last_at = self.tell_client(of.client, of.id, of.last_at, ToClient::Frames { bytes, epoch: p.epoch });
            }
        }
        turn.close.sort_unstable();
        turn.close.dedup();
        for number in turn.close {
            if let Some(of) = p.connections.get(&number) {
                self.tell_client(of.client, of.id, of.last_at, ToClient::Closed);
            }
            self.hung_up(p, number);
        }
        turn.submissions
    }

    /// The reactor hears soon of what was delivered, or sooner if something else comes to it.
    pub fn turn_later(&mut self, n: usize, p: &mut Process) {
        if p.delivery.items.is_empty() || p.turn_due {
            return;
        }
        p.turn_due = true;
        let (incarnation, at) = (self.nodes[n].incarnation, self.now + self.range(0, 4));
        self.at(at, Event::Input(n, incarnation, Box::new(Input::Turn)));
    }

    /// Nobody is served any more.
    pub fn close_all(&mut self, n: usize, p: &mut Process) {
        p.delivery.items.push(Item::CloseAll);
        self.react(n, p, None);
    }

    /// Something for the engine.
    fn take(&mut self, n: usize, p: &mut Process, submission: Submission) -> Result<(), Death> {
        let (now, connection) = (self.clock(n), submission.connection);
        let number = connection.number;
        if !p.serving {
            p.delivery.items.push(Item::Close { number });
            return Ok(());
        }
        let leads = matches!(p.role, Role::Leading(_));
        let sessions = &mut p.engine.sessions;
        let asker = Asker { connection, identities: Arc::new([]), reads: Vec::new(), opened: None };
        match submission.what {
            Wanted::NewSession { timeout_ms } => {
                let session = sessions.next_id();
                let touch = sessions.track(session, timeout_ms, now);
                sessions.bind(session, connection);
                let asker = Asker { opened: Some((timeout_ms, touch)), ..asker };
                self.ask(n, p, session, 0, OpCode::CREATE_SESSION, &timeout_ms.to_bytes(), asker)
            }
            Wanted::Resume { session, password, timeout_ms } => {
                if let Some(old) = sessions.connection(session).filter(|old| *old != connection) {
                    p.delivery.items.push(Item::Close { number: old.number });
                }
                if let Role::Leading(leader) = &mut p.role {
                    let Some(attached) = sessions.attach(session, password.as_deref(), timeout_ms, connection, now)
                    else {
                        let mut out = Vec::new();
                        leader.refuse((connection.reactor, number), now, &mut out);
                        p.outputs.extend(out);
                        return Ok(());
                    };
                    sessions.set_owner(session, 0);
                    let touch = attached.touch;
                    p.delivery.items.push(Item::SessionOpened { number, session, timeout_ms, touch, behind: false });
                } else {
                    let mut data = session.to_bytes();
                    timeout_ms.encode(&mut data);
                    self.tell_leader(n, p, Packet::with(kind::REVALIDATE, Zxid(-1), data));
                    p.resuming.push_back((session, connection, timeout_ms));
                }
                Ok(())
            }
            Wanted::Write { session, xid, op, body, identities, reads } => {
                let asker = Asker { identities, reads, ..asker };
                if op != OpCode::SYNC {
                    return self.ask(n, p, session, xid, op, &body, asker);
                }
                let (zxid, record) = (p.engine.zxid(), Bytes::new());
                let sync = Write { zxid, record, op, xid, session, asker: Some(asker), sync: Some(body) };
                if !leads {
                    let data = request(session, xid, op, sync.sync.as_deref().unwrap_or_default());
                    p.syncs.push_back(sync);
                    self.tell_leader(n, p, Packet::with(kind::REQUEST, Zxid(-1), data));
                } else if mutant::is(Mutant::SyncAnsweredAtOnce) || p.unapplied.is_empty() {
                    self.finish_sync(p, &sync);
                } else {
                    p.unapplied.push_back(sync);
                }
                Ok(())
            }
        }
    }

    /// A write of an own client: to the machine, or to the leader.
    #[allow(clippy::too_many_arguments)]
    fn ask(
        &mut self,
        n: usize,
        p: &mut Process,
        session: i64,
        xid: i32,
        op: OpCode,
        body: &[u8],
        asker: Asker,
    ) -> Result<(), Death> {
        let Role::Learning(learner) = &p.role else {
            return self.submit(n, p, session, xid, op, body, 0, Some(asker));
        };
        p.waiting.entry(session).or_default().push_back((learner.last_made(), xid, op, asker));
        self.tell_leader(n, p, Packet::with(kind::REQUEST, Zxid(-1), request(session, xid, op, body)));
        Ok(())
    }

    fn tell_leader(&mut self, n: usize, p: &Process, packet: Packet) {
        if let Some(wire) = p.wires.get(&LEADER).copied() {
            self.transmit(wire, n, super::network::Message::Packet(packet.encode()));
        }
    }

    /// Who asked for a transaction that is to be applied: a learner knows by the order of what it has forwarded.
    pub fn adopt(p: &mut Process, write: &mut Write) {
        let Some(queue) = p.waiting.get_mut(&write.session).filter(|_| write.asker.is_none()) else { return };
        let is_its = |(last, xid, op, _): &mut (Zxid, i32, OpCode, Asker)| {
            *xid == write.xid && (*op == write.op || write.op == OpCode::ERROR) && write.zxid > *last
        };
        write.asker = queue.pop_front_if(is_its).map(|(.., asker)| asker);
        if queue.is_empty() || write.op == OpCode::CLOSE_SESSION {
            p.waiting.remove(&write.session);
        }
    }

    /// Reads in front of a write or sync see the state before it.
    pub fn read_ahead(p: &mut Process, write: &Write) {
        let Some(asker) = &write.asker else { return };
        for read in &asker.reads {
            let request = ReadRequest {
                xid: read.xid,
                op: read.op,
                body: &read.body,
                session: write.session,
                identities: &read.identities,
                field_max: JUTE_MAX_BUFFER,
                refused: read.refused,
            };
            let (number, policy) = (asker.connection.number, p.engine.rules().policy.clone());
            p.watching |= p.delivery.read_ahead_behind(0, &p.tree, &policy, number, read, &request);
        }
    }

    /// A sync has had its turn.
    pub fn finish_sync(&mut self, p: &mut Process, write: &Write) {
        Self::read_ahead(p, write);
        let (Some(asker), Some(body)) = (&write.asker, &write.sync) else { return };
        let request = ReadRequest {
            xid: write.xid,
            op: write.op,
            body,
            session: write.session,
            identities: &asker.identities,
            field_max: JUTE_MAX_BUFFER,
            refused: None,
        };
        let (mut reply, policy) = (Vec::new(), p.engine.rules().policy.clone());
        execute(&p.tree, &policy, &request, &mut Listings::default(), &mut reply, &mut Vec::new());
        p.delivery.written(asker.connection.number, &reply, write.xid, p.tree.zxid(), false);
    }

    /// A transaction was applied: the reactor hears of the changes, then of the answer.
    pub fn finish(&mut self, p: &mut Process, write: Write, txn: &Txn<'_>, reply: &[u8], changes: Option<Vec<Change>>) {
        let changes = changes.into_iter().flatten().map(|change| Item::Change(Arc::new(change)));
        p.delivery.items.extend(changes);
        let good = !matches!(txn, Txn::Error { .. });
        let ended = match write.op == OpCode::CLOSE_SESSION && good {
            true => p.engine.sessions.remove(write.session),
            false => None,
        };
        let asked_by = write.asker.as_ref().map(|asker| asker.connection);
        if let Some(Asker { connection, opened, .. }) = write.asker {
            let number = connection.number;
            match opened {
                Some((timeout_ms, touch)) => {
                    p.delivery.items.push(Item::SessionOpened {
                        number,
                        session: write.session,
                        timeout_ms,
                        touch,
                        behind: false,
                    });
                }
                None => {
                    let close = write.op == OpCode::CLOSE_SESSION;
                    p.delivery.written(number, reply, write.xid, p.tree.zxid(), close);
                }
            }
        }
        // The session may have moved to another connection, or have expired while connected.
        if let Some(connection) = ended.filter(|ended| Some(*ended) != asked_by) {
            p.delivery.items.push(Item::Close { number: connection.number });
        }
    }

    /// As learner: the oldest sync is answered, in its turn behind what is committed.
    pub fn synced(&mut self, n: usize, p: &mut Process) {
        let Role::Learning(learner) = &p.role else { return };
        let (committed, applied) = (learner.committed(), learner.history().applied());
        let Some(mut sync) = p.syncs.pop_front() else { return };
        sync.zxid = committed;
        let at = p.unapplied.iter().position(|write| write.zxid > committed).unwrap_or(p.unapplied.len());
        p.unapplied.insert(at, sync);
        self.apply(n, p, applied);
    }

    /// As learner: whether a session lives.
    pub fn revalidated(&mut self, n: usize, p: &mut Process, data: &[u8]) {
        let mut reader = Reader::unlimited(data);
        let (Ok(session), Ok(valid)) = (reader.long(), reader.bool()) else { return };
        let Some(at) = p.resuming.iter().position(|(id, _, _)| *id == session) else { return };
        let Some((_, connection, timeout_ms)) = p.resuming.remove(at) else { return };
        let (now, number) = (self.clock(n), connection.number);
        let sessions = &mut p.engine.sessions;
        let attached = valid.then(|| {
            if sessions.standing(session) == Standing::Unknown {
                sessions.track(session, timeout_ms, now);
            }
            sessions.attach(session, Some(&session::password(session)), timeout_ms, connection, now)
        });
        p.delivery.items.push(match attached.flatten() {
            Some(attached) => Item::SessionOpened { number, session, timeout_ms, touch: attached.touch, behind: false },
            None => Item::SessionRefused { number },
        });
        self.turn_later(n, p);
    }
}

/// A request as it travels to the leader.
fn request(session: SessionId, xid: i32, op: OpCode, body: &[u8]) -> Vec<u8> {
    let mut data = session.to_bytes();
    xid.encode(&mut data);
    op.0.encode(&mut data);
    data.extend_from_slice(body);
    data
}

/// The answer to a write.
pub fn reply(write: &Write, outcome: &Outcome<'_>) -> Vec<u8> {
    let mut reply = Vec::new();
    put_write_reply(&mut reply, write.xid, write.zxid, write.op, outcome);
    reply
}
