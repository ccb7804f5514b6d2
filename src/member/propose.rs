//! On a leader or a standalone server: turns requests into transactions and proposes them (`PrepRequestProcessor`,
//! `Leader.propose`).

use super::forward::ForwardedRequest;
use super::pending::{Pending, Work};
use super::requests::Write;
use super::role::Phase;
use super::{LockTimes, Mode, Output, SharedTree, Step};
use crate::consensus::zab::LinkId;
use crate::mutant::{self, Mutant};
use crate::reactor::{Submission, Wanted};
use crate::state::engine::{Before, Prepared, Request};
use crate::state::tree::Tree;
use crate::telemetry::metrics;
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{Class, ErrorCode, OpCode, Zxid, keeper};
use bytes::Bytes;
use std::ops::Range;

/// The usual bytes of a record beyond those of its request: header, digest and counter.
pub(super) const RECORD_OVERHEAD: usize = 64;
/// The owner of a session whose client is connected to this server. Other owners are members or links.
pub(super) const THIS_SERVER: u64 = 0;

/// Requests that are prepared together. Their records share one buffer.
#[derive(Default)]
pub(super) struct Batch {
    records: Vec<u8>,
    prepared: Vec<(Pending, Range<usize>)>,
    since_us: i64,
    session_closes: u32,
    has_sync: bool,
}

impl Batch {
    /// For requests that were taken at `since_us` and whose bodies have these lengths.
    pub fn new(bodies: impl ExactSizeIterator<Item = usize>, since_us: i64) -> Batch {
        let prepared = Vec::with_capacity(bodies.len());
        let records = Vec::with_capacity(bodies.map(|length| length + RECORD_OVERHEAD).sum());
        Batch { records, prepared, since_us, session_closes: 0, has_sync: false }
    }

    pub fn for_submissions(submissions: &[Submission], since_us: i64) -> Batch {
        let length = |submission: &Submission| match &submission.what {
            Wanted::Write { body, .. } => body.len(),
            _ => 0,
        };
        Batch::new(submissions.iter().map(length), since_us)
    }

    pub fn len(&self) -> usize {
        self.prepared.len()
    }

    pub fn bytes(&self) -> usize {
        self.records.len()
    }

    /// Adds work with the record that begins at `start`.
    fn push(&mut self, zxid: Zxid, session: SessionId, work: Work, start: usize) {
        self.prepared.push((Pending { zxid, session, work }, start..self.records.len()));
    }
}

impl<S: SharedTree> Step<'_, S> {
    fn request<'r>(
        &self,
        session: SessionId,
        xid: i32,
        op: OpCode,
        body: &'r [u8],
        identities: &'r [Id],
    ) -> Request<'r> {
        let (time_ms, field_max) = (self.now.wall_ms, self.member.settings.field_max);
        Request { session, xid, op, body, identities, time_ms, field_max }
    }

    /// Prepares a request of this server's client.
    pub(super) fn prepare_write(&mut self, tree: &Tree, batch: &mut Batch, Write { session, requester }: Write) {
        let (op, engine) = (requester.op, &mut self.member.engine);
        if engine.before(session, op, &requester.body, self.member.settings.field_max) == Before::Upgrade
            && let Some(timeout_ms) = engine.upgrade(session)
        {
            self.set_first_owner(session, THIS_SERVER);
            self.prepare_own(tree, batch, session, OpCode::CREATE_SESSION, &timeout_ms.to_bytes());
        }
        let engine = &mut self.member.engine;
        // closeSession is accepted from any connection of the session.
        let needs_ownership = op != OpCode::CLOSE_SESSION && requester.opens.is_none() && self.member.quorum.is_some();
        let has_moved = needs_ownership && !engine.sessions.own(session, THIS_SERVER);
        let (last, start) = (engine.zxid(), batch.bytes());
        if op == OpCode::SYNC {
            let after = if mutant::is(Mutant::SyncAnsweredAtOnce) { Zxid::ZERO } else { last };
            let round = self.member.role.as_leader().leader.next_round();
            batch.has_sync = true;
            batch.push(after, session, Work::Sync(requester, round), start);
        } else if op == OpCode::CLOSE_SESSION && engine.is_local(session) {
            engine.local_sessions.set_closing(session);
            batch.push(last, session, Work::LocalClose(requester), start);
        } else {
            let request = self.request(session, requester.xid, op, &requester.body, &requester.identities);
            let prepared = self.validate(tree, batch, &request, has_moved.then_some(ErrorCode::SESSION_MOVED));
            let work = match prepared {
                Prepared::Logged(_) => {
                    Work::Txn { record: Bytes::new(), xid: requester.xid, op, requester: Some(requester) }
                }
                Prepared::Undecodable => Work::Rejected(requester),
            };
            batch.push(self.member.engine.zxid(), session, work, start);
        }
    }

    /// Prepares a write of the server itself.
    pub(super) fn prepare_own(&mut self, tree: &Tree, batch: &mut Batch, session: SessionId, op: OpCode, body: &[u8]) {
        self.prepare(tree, batch, &self.request(session, 0, op, body, &[]), None);
    }

    /// Prepares and proposes writes of another member's clients as one batch. Each is the data and the identities of a
    /// REQUEST packet.
    pub(super) fn propose_forwarded(&mut self, link: LinkId, writes: &[(Bytes, Vec<Id>)]) {
        if writes.is_empty() || !matches!(self.member.role.as_leader().phase, Phase::Serving(_)) {
            return;
        }
        self.member.metrics.readings.add(metrics::PREP_PROCESSOR_REQUEST_QUEUED, writes.len() as i64);
        let (shared, owner) = (self.shared, self.owner_of(link));
        let requests = || writes.iter().map(|(data, identities)| (ForwardedRequest::decode(data), identities));
        let mut batch = Batch::new(requests().map(|(request, _)| request.body.len()), self.now.us);
        let prepare = |tree: &Tree| {
            for (request @ ForwardedRequest { session, xid, op, body }, identities) in requests() {
                let error = self.admit_forwarded(&request, owner);
                self.prepare(tree, &mut batch, &self.request(session, xid, op, body, identities), error);
            }
        };
        let mut times = LockTimes::default();
        // Only closeSession has a metric, and the clock is not free.
        if requests().any(|(request, _)| request.op == OpCode::CLOSE_SESSION) {
            times = shared.read_timed(prepare);
        } else {
            shared.read(prepare);
        }
        self.propose(batch, times);
    }

    /// Records the owner of the request's session. Returns the error with which the request must be refused, if any.
    fn admit_forwarded(&mut self, request: &ForwardedRequest<'_>, owner: u64) -> Option<ErrorCode> {
        let ForwardedRequest { session, op, body, .. } = *request;
        let is_known = match keeper::is_write(op) {
            true => self.member.has_keeper_writes(),
            false => matches!(op.class(), Some(Class::Write | Class::Session)),
        };
        let sessions = &mut self.member.engine.sessions;
        // A Java follower forwards whatever its client sends. That is the client's fault, and it waits for a reply.
        match (op, Reader::unlimited(body).int()) {
            (OpCode::CREATE_SESSION, Ok(timeout_ms)) => {
                sessions.track(session, timeout_ms, self.now.ms());
                self.set_first_owner(session, owner);
                None
            }
            (OpCode::CREATE_SESSION, Err(_)) => Some(ErrorCode::MARSHALLING_ERROR),
            _ if !is_known => Some(ErrorCode::UNIMPLEMENTED),
            (OpCode::CLOSE_SESSION, _) => None,
            _ => (!sessions.own(session, owner)).then_some(ErrorCode::SESSION_MOVED),
        }
    }

    /// Adds the transaction of a request for which no client of this server waits.
    fn prepare(&mut self, tree: &Tree, batch: &mut Batch, request: &Request<'_>, error: Option<ErrorCode>) {
        let (Request { session, xid, op, .. }, start) = (*request, batch.bytes());
        let zxid = match self.validate(tree, batch, request, error) {
            Prepared::Logged(zxid) => zxid,
            // Another member learns of the failure by a transaction, or its client would wait for ever.
            Prepared::Undecodable => {
                self.member.engine.refuse(request, ErrorCode::MARSHALLING_ERROR, &mut batch.records)
            }
        };
        batch.push(zxid, session, Work::Txn { record: Bytes::new(), xid, op, requester: None }, start);
    }

    /// Validates a request, or refuses it with `error`, and appends the record to those of the batch.
    fn validate(
        &mut self,
        tree: &Tree,
        batch: &mut Batch,
        request: &Request<'_>,
        error: Option<ErrorCode>,
    ) -> Prepared {
        let engine = &mut self.member.engine;
        if let (OpCode::RECONFIG, Some(configurations)) = (request.op, &mut engine.configurations) {
            configurations.synced = self.member.role.as_leader().leader.in_step().collect();
        }
        batch.session_closes += u32::from(request.op == OpCode::CLOSE_SESSION);
        match error {
            Some(error) => Prepared::Logged(engine.refuse(request, error, &mut batch.records)),
            None => engine.prepare(tree, request, &mut batch.records),
        }
    }

    /// Sends a batch to the log and to the followers. `times` are those of its preparation.
    pub(super) fn propose(&mut self, mut batch: Batch, times: LockTimes) {
        if self.leave_if_faulty() {
            return;
        }
        self.member.metrics.count_session_closes(batch.session_closes, times);
        // BOUNDED: the history counts the bytes of records, and a long request that was refused has a short one.
        if batch.records.capacity() > 2 * batch.records.len() + RECORD_OVERHEAD {
            batch.records.shrink_to_fit();
        }
        let (records, now_ms) = (Bytes::from(batch.records), self.now.ms());
        let followers = self.member.role.leading().map_or(0, |leading| leading.leader.in_step().count() - 1);
        let mut out = Vec::with_capacity(batch.prepared.len() * followers);
        let has_followers = self.member.mode() == Mode::Leading;
        for (mut pending, range) in batch.prepared {
            if let Work::Txn { record, .. } = &mut pending.work {
                *record = records.slice(range);
                let (zxid, configuration) = (pending.zxid, self.prepared_configuration(pending.zxid));
                if has_followers {
                    self.member.metrics.count_proposed(record.len(), now_ms);
                }
                self.member.role.as_leader().leader.propose(zxid, record.clone(), configuration, now_ms, &mut out);
                self.emit(Output::Append { zxid, record: record.clone(), since_us: batch.since_us });
            }
            self.member.pending.push(pending);
        }
        if batch.has_sync {
            self.member.role.as_leader().leader.confirm_leadership(&mut out);
        }
        self.perform(out);
        // Work without a transaction, such as the close of a local session, may complete now if no transaction precedes
        // it.
        self.apply_due();
    }
}
