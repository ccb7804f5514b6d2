//! Admission of what this server's clients submit. The rules are the same in every role; what is admitted is then
//! prepared, forwarded or, without a leader, refused.

use super::lifecycle::REPORT_INTERVAL_MS;
use super::pending::Requester;
use super::propose::Batch;
use super::role::{Phase, Role};
use super::{Mode, Process, SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::policy::throttle::SessionKind;
use crate::reactor::{CloseReason, Delivery, Item, Submission, WaitingRead, Wanted, put_write_reply};
use crate::state::engine::{ConnectionKey, Standing};
use crate::state::tree::{Outcome, Tree};
use crate::telemetry::metrics;
use crate::wire::jute::Encode;
use crate::wire::proto::acl::Id;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{ErrorCode, OpCode};
use rand::RngExt;
use std::sync::Arc;

/// An admitted request that takes its place in the order of transactions.
pub(super) struct Write {
    pub session: SessionId,
    pub requester: Requester,
}

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn requests(&mut self, generation: u64, since_us: i64, submissions: Vec<Submission>) {
        assert!(generation <= self.member.generation, "a reactor is in generation {generation}, ahead of the core");
        // An earlier request of the same client may have been lost when all clients were disconnected.
        let is_stale = generation < self.member.generation && !mutant::is(Mutant::RequestSurvivesRoleChange);
        if is_stale || self.member.process != Process::Running || submissions.is_empty() {
            return;
        }
        match self.member.mode() {
            Mode::Leading if !self.member.settings.leader_serves => {
                self.refuse_clients(submissions, CloseReason::NotServing)
            }
            Mode::Looking | Mode::Syncing => {
                let refused = self.hold_requests(submissions, since_us);
                self.refuse_clients(refused, CloseReason::NoLeader);
            }
            Mode::Standalone => self.prepare_requests(since_us, submissions),
            Mode::Leading => {
                let admission = &mut self.member.role.as_leader().admission;
                let offer = |submission| admission.offer_own(submission, since_us, self.now.ms());
                let admitted = submissions.into_iter().filter_map(offer).collect();
                self.prepare_requests(since_us, admitted);
            }
            Mode::ReadOnly => submissions.into_iter().for_each(|submission| self.answer_read_only(submission)),
            Mode::Following | Mode::Observing => {
                let count = submissions.len() as i64;
                self.member.metrics.readings.record(metrics::LEARNER_REQUEST_PROCESSOR_QUEUE_SIZE, count);
                for submission in submissions {
                    if let Some(write) = self.admit(submission, since_us) {
                        self.forward(write);
                    }
                }
                self.finish_local_closes();
            }
        }
    }

    /// On a leader: lets waiting requests proceed as far as the window allows, or all if it `is_stopping`. Runs after
    /// every input.
    pub(super) fn admit_waiting(&mut self, is_stopping: bool) {
        while self.member.is_in_epoch()
            && self.member.ending.is_none()
            && let Role::Leading(leading) = &mut self.member.role
        {
            let is_paced = matches!(leading.phase, Phase::Serving(_)) && !is_stopping;
            if leading.admission.window.wants_round(!leading.admission.is_empty()) {
                self.ping_quorum();
            }

            let now_ms = self.now.ms();
            let admitted = self.member.role.as_leader().admission.take_while(|it| !is_paced || it.is_open(now_ms));
            match admitted.since_us {
                Some(since_us) => self.prepare_requests(since_us, admitted.own),
                None if admitted.forwarded.is_empty() => return,
                None => {}
            }
            admitted.forwarded.into_iter().for_each(|(link, packets)| self.packets_from_learner(link, packets));
        }
    }

    pub(super) fn refuse_clients(&mut self, submissions: Vec<Submission>, reason: CloseReason) {
        let handshakes = submissions.iter().filter(|submission| submission.connects().is_some()).count();
        self.member.metrics.readings.add(metrics::CNXN_CLOSED_WITHOUT_ZK_SERVER_RUNNING, handshakes as i64);
        submissions.into_iter().for_each(|submission| self.disconnect(submission.connection, reason));
    }

    /// Consecutive requests are prepared under one hold of the read lock. A session is resumed between two batches,
    /// so that it finds its earlier writes pending.
    fn prepare_requests(&mut self, since_us: i64, submissions: Vec<Submission>) {
        self.member.metrics.count_taken(&submissions, self.now.us - since_us);
        let (shared, mut submissions) = (self.shared, submissions.into_iter());
        while !submissions.as_slice().is_empty() {
            let is_resume = |submission: &Submission| matches!(submission.what, Wanted::Resume { .. });
            let count = submissions.as_slice().iter().position(is_resume).unwrap_or(submissions.len()).max(1);
            let mut batch = Batch::for_submissions(&submissions.as_slice()[..count], since_us);
            let times = shared.read_timed(|tree| {
                for submission in submissions.by_ref().take(count) {
                    if let Some(write) = self.admit(submission, since_us) {
                        self.prepare_write(tree, &mut batch, write);
                    }
                }
            });
            self.member.metrics.count_prepared(batch.len(), times);
            self.propose(batch, times);
        }
    }

    /// Returns the write that a submission needs, unless it was answered or refused here.
    fn admit(&mut self, Submission { connection, mut what }: Submission, since_us: i64) -> Option<Write> {
        self.raise_short_timeout(&mut what);
        if !self.passes_throttle(&what) {
            self.disconnect(connection, CloseReason::Throttled);
            return None;
        }
        match what {
            Wanted::Write { session, op, .. } if self.is_abandoned(session, connection, op) => {
                self.disconnect(connection, CloseReason::SessionMoved)
            }
            // The close of a local session is no transaction, so nothing else would refuse a request that follows it.
            Wanted::Write { session, .. }
                if self.member.engine.local_sessions.standing(session) == Standing::Closing => {}
            Wanted::Write { session, xid, op, body, identities, reads } => {
                let requester = self.requester(connection, (xid, op, body), identities, reads, since_us);
                return Some(Write { session, requester });
            }
            Wanted::NewSession { timeout_ms } if self.member.engine.opens_local_sessions() => {
                self.open_local_session(connection, timeout_ms);
            }
            Wanted::NewSession { timeout_ms } => return Some(self.create_session(connection, timeout_ms, since_us)),
            Wanted::Resume { session, password, timeout_ms } => {
                self.resume(connection, session, password.as_deref(), timeout_ms);
            }
        }
        None
    }

    /// A lease that runs out while its proof is on the way would let no reply through. An existing session gets no more
    /// than the timeout that the next leader will find in the tree.
    fn raise_short_timeout(&mut self, what: &mut Wanted) {
        let (timeout_ms, existing) = match what {
            Wanted::Write { .. } => return,
            Wanted::NewSession { timeout_ms } => (timeout_ms, None),
            Wanted::Resume { session, timeout_ms, .. } => (timeout_ms, Some(*session)),
        };
        let limit_ms = match existing.filter(|session| !self.member.engine.is_local(*session)) {
            Some(session) => self.member.engine.sessions.first_timeout_ms(session).unwrap_or(0),
            None => self.member.settings.session_timeout_max_ms,
        };
        let granted_ms = self.member.leases.timeout_min_ms().min(limit_ms.into()) as i32;
        if granted_ms <= *timeout_ms {
            return;
        }

        if self.now.ms() >= self.member.next_timeout_warning_ms {
            self.member.next_timeout_warning_ms = self.now.ms() + REPORT_INTERVAL_MS;
            tracing::warn!(
                requested_ms = *timeout_ms,
                granted_ms,
                "granting a longer session timeout, because the round trip between the members is long"
            );
        }
        *timeout_ms = granted_ms;
    }

    /// The connection throttle (`ZooKeeperServer.processConnectRequest`). It applies to handshakes only.
    fn passes_throttle(&mut self, what: &Wanted) -> bool {
        let member = &mut *self.member;
        let kind = match what {
            Wanted::Write { .. } => return true,
            Wanted::NewSession { .. } if member.engine.opens_local_sessions() => SessionKind::Local,
            Wanted::NewSession { .. } => SessionKind::Global,
            Wanted::Resume { .. } => SessionKind::Renewed,
        };
        let passes = member.throttle.admit(kind, self.now.ms(), member.random.random());
        let readings = &mut member.metrics.readings;
        if passes {
            readings.add(metrics::CONNECTION_REQUEST_COUNT, 1);
            readings.record(metrics::CONNECTION_TOKEN_DEFICIT, member.throttle.deficit());
            readings.add(metrics::CONNECTION_REVALIDATE_COUNT, i64::from(kind == SessionKind::Renewed));
        } else {
            readings.add(metrics::CONNECTION_REJECTED, 1);
        }
        passes
    }

    fn create_session(&mut self, connection: ConnectionKey, timeout_ms: i32, since_us: i64) -> Write {
        let sessions = &mut self.member.engine.sessions;
        let session = sessions.next_id();
        let touch = sessions.track(session, timeout_ms, self.now.ms());
        sessions.bind(session, connection);
        self.open_lease(session, connection, &touch, timeout_ms);
        let opens = Some((timeout_ms, touch));
        let request = (0, OpCode::CREATE_SESSION, timeout_ms.to_bytes().into());
        Write {
            session,
            requester: Requester { opens, ..self.requester(connection, request, [].into(), Vec::new(), since_us) },
        }
    }

    pub(super) fn requester(
        &mut self,
        connection: ConnectionKey,
        (xid, op, body): (i32, OpCode, Box<[u8]>),
        identities: Arc<[Id]>,
        reads: Vec<WaitingRead>,
        since_us: i64,
    ) -> Requester {
        self.member.admitted += 1;
        let order = self.member.admitted;
        Requester { connection, xid, op, body, order, identities, reads, since_us, opens: None, error: None }
    }

    /// Without a leader there are only local sessions, and no writes (`ReadOnlyZooKeeperServer`).
    fn answer_read_only(&mut self, Submission { connection, what }: Submission) {
        let (ConnectionKey { reactor, number }, engine) = (connection, &mut self.member.engine);
        match what {
            Wanted::NewSession { timeout_ms } if engine.opens_local_sessions() => {
                self.open_local_session(connection, timeout_ms);
            }
            Wanted::NewSession { .. } => self.notify(reactor, Item::NotReadOnly { number }),
            // Only a leader knows whether a global session lives, so the client goes on looking for one. The session
            // may also have been created after this server's last transaction.
            Wanted::Resume { session, .. }
                if !engine.opens_local_sessions()
                    || self.shared.read(|tree| tree.sessions().contains_key(&session)) =>
            {
                self.disconnect(connection, CloseReason::ReadOnly);
            }
            Wanted::Resume { session, password, timeout_ms } if engine.is_local(session) => {
                self.resume(connection, session, password.as_deref(), timeout_ms);
            }
            Wanted::Resume { .. } => self.notify(reactor, Item::SessionRefused { number }),
            Wanted::Write { session, xid, op, .. } => {
                let closes = op == OpCode::CLOSE_SESSION && engine.is_local(session);
                if closes {
                    engine.local_sessions.remove(session);
                }
                let outcome = if closes { Outcome::Done } else { Outcome::Failed(ErrorCode::NOT_READ_ONLY) };
                let (zxid, mut reply, mut delivery) = (self.shared.read(Tree::zxid), Vec::new(), Delivery::default());
                put_write_reply(&mut reply, xid, zxid, op, &outcome);
                delivery.written(number, &reply, xid, zxid, closes);
                self.deliver(reactor, delivery);
            }
        }
    }
}
