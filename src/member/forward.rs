//! On a follower or an observer: forwards writes to the leader, and matches the committed transactions with the
//! clients that wait for them (`FollowerRequestProcessor`, `CommitProcessor`).

use super::hold::Request;
use super::pending::{Pending, PendingQueue, Requester, Work};
use super::requests::Write;
use super::role::Role;
use super::sessions::Revalidator;
use super::{SharedTree, Step};
use crate::consensus::zab::{LEADER, LinkId, Packet, kind};
use crate::state::engine::{Before, ConnectionKey, unfit};
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use hashbrown::HashMap;
use std::collections::{BTreeMap, VecDeque};

/// The data of a REQUEST packet.
pub(super) struct ForwardedRequest<'a> {
    pub session: SessionId,
    pub xid: i32,
    pub op: OpCode,
    pub body: &'a [u8],
}

impl<'a> ForwardedRequest<'a> {
    /// Stands in for a request that must not reach the leader. It deletes no path, so every leader refuses it with an
    /// error transaction, which keeps the request's place in the order of its session.
    pub fn placeholder(session: SessionId, xid: i32) -> Self {
        ForwardedRequest { session, xid, op: OpCode::DELETE, body: &[0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff] }
    }

    pub fn decode(data: &'a [u8]) -> Self {
        let mut reader = Reader::unlimited(data);
        let (Ok(session), Ok(xid), Ok(op)) = (reader.long(), reader.int(), reader.int()) else {
            unreachable!("Zab rejects a REQUEST without its header")
        };
        ForwardedRequest { session, xid, op: OpCode(op), body: reader.rest() }
    }

    pub fn packet(&self, identities: &[Id]) -> Packet {
        let mut data = Vec::with_capacity(16 + self.body.len());
        self.session.encode(&mut data);
        self.xid.encode(&mut data);
        self.op.0.encode(&mut data);
        data.extend_from_slice(self.body);
        Packet { ids: Some(identities.to_vec()), ..Packet::with(kind::REQUEST, Zxid(-1), data) }
    }
}

/// What a learner has asked its leader, and what it has to tell it.
#[derive(Default)]
pub(super) struct Forwarding {
    /// For each session, in order.
    awaited: HashMap<SessionId, VecDeque<Awaited>>,
    awaited_count: usize,
    /// The syncs that the leader has not answered, in order.
    syncs: VecDeque<AwaitedSync>,
    /// Closes of local sessions, which wait for the earlier requests of their sessions.
    local_closes: Vec<(SessionId, Requester)>,
    /// For each session, one entry per REVALIDATE packet that the leader has not answered, in order.
    pub revalidations: HashMap<SessionId, VecDeque<Revalidator>>,
    /// The sessions that this follower's observers have reported since the leader's last ping, with their timeouts.
    pub observed: BTreeMap<SessionId, i32>,
}

enum Awaited {
    /// A write, whose transaction will come after `after`.
    Write { after: Zxid, requester: Requester },
    /// A resumed connection, which also waits for the transaction `after`.
    Barrier { after: Zxid, connection: ConnectionKey },
}

enum AwaitedSync {
    Client(SessionId, Requester),
    Observer(LinkId),
}

impl Forwarding {
    /// The requests that are on their way to the leader.
    pub fn len(&self) -> usize {
        self.awaited_count + self.syncs.len()
    }

    fn awaits(&self, session: SessionId) -> bool {
        self.awaited_count > 0 && self.awaited.contains_key(&session)
    }

    fn push(&mut self, session: SessionId, awaited: Awaited) {
        self.awaited_count += 1;
        self.awaited.entry(session).or_default().push_back(awaited);
    }

    /// Makes a resumed connection wait for the forwarded writes of its session. Returns whether there are any.
    pub fn add_barrier(&mut self, session: SessionId, after: Zxid, connection: ConnectionKey) -> bool {
        let awaits = self.awaits(session);
        if awaits {
            self.push(session, Awaited::Barrier { after, connection });
        }
        awaits
    }

    /// Gives a committed transaction the client that requested it, and moves the barriers behind it to `queue`.
    pub fn match_requester(&mut self, committed: &mut Pending, queue: &mut PendingQueue) {
        let (zxid, session) = (committed.zxid, committed.session);
        let Work::Txn { xid, op, requester, .. } = &mut committed.work else { return };
        let Some(awaited) = self.awaited.get_mut(&session) else { return };
        let before = awaited.len();
        // A client may restart its xids with each connection, so an older request through another member can look the same.
        let is_its_request = |first: &mut Awaited| {
            matches!(first, Awaited::Write { after, requester }
                if requester.is_answered_by(*xid, *op) && zxid > *after)
        };
        if let Some(Awaited::Write { requester: found, .. }) = awaited.pop_front_if(is_its_request) {
            *requester = Some(found);
        }
        while let Some(&Awaited::Barrier { after, connection }) = awaited.front() {
            awaited.pop_front();
            queue.push(Pending { zxid: after, session, work: Work::Barrier(connection) });
        }
        if *op == OpCode::CLOSE_SESSION {
            awaited.clear();
        }
        self.awaited_count -= before - awaited.len();
        if awaited.is_empty() {
            self.awaited.remove(&session);
        }
    }

    /// Takes out the requests of this server's clients, and the connections that wait for something else.
    pub fn take_requests(
        &mut self,
        requests: &mut Vec<(SessionId, Request)>,
        unfinished: &mut Vec<(SessionId, ConnectionKey)>,
    ) {
        let Forwarding { awaited, syncs, local_closes, revalidations, .. } = std::mem::take(self);
        for (session, awaited) in awaited.into_iter().flat_map(|(id, all)| all.into_iter().map(move |it| (id, it))) {
            match awaited {
                Awaited::Write { after, requester } => {
                    requests.push((session, Request { after: Some(after), requester }))
                }
                Awaited::Barrier { connection, .. } => unfinished.push((session, connection)),
            }
        }
        for sync in syncs {
            if let AwaitedSync::Client(session, requester) = sync {
                requests.push((session, Request { after: None, requester }));
            }
        }
        unfinished.extend(local_closes.into_iter().map(|(session, requester)| (session, requester.connection)));
        for (session, waiting) in revalidations {
            unfinished.extend(waiting.iter().filter_map(Revalidator::client).map(|connection| (session, connection)));
        }
    }

    fn is_busy(&self, session: SessionId) -> bool {
        self.awaits(session)
            || self.syncs.iter().any(|sync| matches!(sync, AwaitedSync::Client(of, ..) if *of == session))
    }
}

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn forward(&mut self, Write { session, mut requester }: Write) {
        let (xid, op, field_max) = (requester.xid, requester.op, self.member.settings.field_max);
        match self.member.engine.before(session, op, &requester.body, field_max) {
            Before::Nothing => {}
            // The leader refuses the request, because it does not know the session.
            Before::Refuse => requester.error = Some(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION),
            Before::Upgrade => {
                if let Some(timeout_ms) = self.member.engine.upgrade(session) {
                    let body = &timeout_ms.to_bytes();
                    let upgrade = ForwardedRequest { session, xid: 0, op: OpCode::CREATE_SESSION, body };
                    self.send(LEADER, upgrade.packet(&[]).encode());
                    self.member.leases.upgrade(session);
                }
            }
        }
        if op == OpCode::CLOSE_SESSION && self.member.engine.is_local(session) {
            self.member.engine.local_sessions.set_closing(session);
            return self.member.role.as_learner().forwarding.local_closes.push((session, requester));
        }
        let packet = match if requester.opens.is_some() { None } else { unfit(op, &requester.body, field_max) } {
            None => ForwardedRequest { session, xid, op, body: &requester.body }.packet(&requester.identities),
            Some(error) => {
                requester.error = Some(error);
                ForwardedRequest::placeholder(session, xid).packet(&[])
            }
        };
        self.send(LEADER, packet.encode());
        let learning = self.member.role.as_learner();
        if op == OpCode::SYNC {
            learning.forwarding.syncs.push_back(AwaitedSync::Client(session, requester));
        } else {
            learning.forwarding.push(session, Awaited::Write { after: learning.learner.last_made(), requester });
        }
    }

    /// An observer's sync takes its place among those of this follower's clients.
    pub(super) fn relay_sync(&mut self, link: LinkId) {
        self.member.role.as_learner().forwarding.syncs.push_back(AwaitedSync::Observer(link));
    }

    /// The leader has answered the oldest sync. The reply follows everything that is committed by now.
    pub(super) fn sync_answered(&mut self) {
        let learning = self.member.role.as_learner();
        match learning.forwarding.syncs.pop_front() {
            Some(AwaitedSync::Client(session, requester)) => {
                let zxid =
                    learning.learner.committed().max(self.member.pending.barrier_of(session).unwrap_or(Zxid::ZERO));
                self.member.pending.push(Pending { zxid, session, work: Work::Sync(requester, 0) });
                self.apply_due();
            }
            Some(AwaitedSync::Observer(link)) => self.send(link, Packet::bare(kind::SYNC, Zxid(0)).encode()),
            None => {}
        }
    }

    /// Closes the local sessions whose earlier requests have all been answered.
    pub(super) fn finish_local_closes(&mut self) {
        let Role::Learning(learning) = &mut self.member.role else { return };
        if learning.forwarding.local_closes.is_empty() {
            return;
        }
        let zxid = learning.learner.committed();
        for (session, requester) in std::mem::take(&mut learning.forwarding.local_closes) {
            if learning.forwarding.is_busy(session) {
                learning.forwarding.local_closes.push((session, requester));
            } else {
                self.member.pending.push(Pending { zxid, session, work: Work::LocalClose(requester) });
            }
        }
        self.apply_due();
    }
}
