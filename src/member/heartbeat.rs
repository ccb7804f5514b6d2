//! The round trips that renew leases, and the other packets of the extension on quorum links.
//!
//! A learner sends its claims and a heartbeat. The leader answers at once, behind its commits, and says when a quorum last
//! followed it. An observer master relays both directions. No step waits for a disk.
//!
//! While these answers are late, the learner also sends express heartbeats on the election port, where they do not wait
//! behind transactions. They prolong the leases that an ordinary heartbeat has begun.

mod news;

pub(super) use news::LeaderNews;

use super::lease::{Proof, Terms};
use super::role::Role;
use super::sessions::Revalidator;
use super::{Member, Mode, Output, SharedTree, Step};
use crate::consensus::extension::{ClaimantId, ExpressHeartbeat, Extension, Field, Heartbeat, SESSIONS_MAX};
use crate::consensus::zab::{LEADER, LinkId, Packet, ServerId};
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::engine::{ConnectionKey, Touch};
use crate::wire::jute::Encode;
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;
use std::sync::Arc;

/// Under a stock leader, the round trip is a REVALIDATE of this session, which no client has. Unlike a `sync`, it is
/// answered while the disks stall.
pub(super) const PROBE_SESSION: SessionId = 0;
/// A proof is late when it is this many heartbeats old. Without delays it gets at most two heartbeats old.
const LATE_HEARTBEATS: i64 = 2;

impl Member {
    /// Whether this member has begun to serve in its current role. A leader may be handing over by now.
    pub(super) fn is_in_epoch(&self) -> bool {
        self.status.epoch_start != Zxid::ZERO
    }

    /// The synchronized peers that have the extension.
    pub(super) fn extended_links(&self) -> Vec<LinkId> {
        match &self.role {
            Role::Leading(leading) => {
                leading.leader.serving_links().filter(|link| leading.learners.has_extension(*link)).collect()
            }
            Role::Learning(learning) if learning.has_extension && self.mode().forwards() => {
                let observers = learning.learner.observers().map(|(link, _)| link);
                observers.filter(|link| learning.learners.has_extension(*link)).chain([LEADER]).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The links on which a driver sends an empty extension packet while the core is too busy for heartbeats.
    pub fn keepalive_links(&self) -> impl Iterator<Item = LinkId> {
        let to_leader = self.role.learning().map_or(LEADER, |learning| learning.link);
        self.extended_links().into_iter().map(move |link| if link == LEADER { to_leader } else { link })
    }

    /// The time without a step of the timer after which it does so.
    pub fn keepalive_interval_ms(&self) -> i64 {
        2 * self.settings.health.heartbeat_ms
    }

    /// The epoch in which this member serves, or 0.
    pub(super) fn epoch(&self) -> i64 {
        self.status.epoch_start.epoch().into()
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// This member begins to serve. A leader that is a quorum by itself may still be saving its epoch, and no client may
    /// see that epoch before then. Its first proof follows the barrier.
    pub(super) fn begin_leases(&mut self) {
        let (terms, at_ms) = match &self.member.role {
            Role::Leading(_) if self.member.is_blocked() => {
                self.member.leases.suspend_all();
                (Terms::Claimed, None)
            }
            Role::Leading(leading) => (Terms::Claimed, Some(leading.rounds.confirmed_ms())),
            Role::Learning(learning) if !learning.has_extension => (Terms::Reported, Some(learning.connected_ms)),
            _ => (Terms::Claimed, None),
        };
        self.member.leases.begin_role(terms, at_ms.map(|at_ms| Proof { sent_ms: at_ms, at_ms }));
        self.member.next_heartbeat_ms = Some(self.now.ms());
    }

    /// Sets the terms of a new connection, before its handshake is answered.
    pub(super) fn open_lease(
        &mut self,
        session: SessionId,
        connection: ConnectionKey,
        touch: &Arc<Touch>,
        timeout_ms: i32,
    ) {
        touch.client.reset_keeper_writes(self.member.has_keeper_writes());
        if matches!(self.member.mode(), Mode::Standalone | Mode::ReadOnly) {
            // A local session may have had a lease before read-only mode began.
            touch.lease_until(i64::MAX);
        } else {
            self.member.leases.open(session, connection, touch.clone(), timeout_ms.into(), self.now.ms());
        }
    }

    /// Runs after every input.
    pub(super) fn renew_leases(&mut self) {
        let applied = self.member.role.history().applied();
        if !self.member.leases.can_renew(applied) || !self.member.mode().serves() {
            return;
        }
        // The leader may have expired these sessions before it gave the proof.
        self.close_overdue_leases();
        if self.member.leases.renew(applied, self.now.ms()) {
            (0..self.member.settings.reactors).for_each(|reactor| self.emit(Output::Wake(reactor)));
        }
    }

    pub(super) fn close_overdue_leases(&mut self) {
        let mut overdue = self.member.leases.take_overdue(self.now.ms());
        overdue.retain(|(id, connection)| self.member.engine.table_of(*id).connection(*id) == Some(*connection));
        if let Some((first, _)) = overdue.first() {
            tracing::warn!(
                connections = overdue.len(),
                first = format_args!("0x{first:x}"),
                "closing client connections: no leader has confirmed their sessions in time"
            );
        }
        for (session, connection) in overdue {
            // After a pause, the connection may have pings that will now never be read.
            self.member.engine.table_of(session).touch_no_earlier(session, self.now.ms());
            self.drop_client(session, connection, CloseReason::LeaseRanOut);
        }
    }

    /// A barrier has ended. Heartbeats were skipped meanwhile, and clients may be waiting for one to renew their
    /// leases.
    pub(super) fn resume_heartbeats(&mut self) {
        self.member.next_heartbeat_ms = Some(self.now.ms() + 1);
        if !self.member.is_blocked() && self.member.role.leading().is_some() && self.member.leases.proven_ms().is_none()
        {
            self.send_heartbeat();
        }
    }

    pub(super) fn send_heartbeat(&mut self) {
        if !self.member.is_in_epoch() {
            return;
        }
        let Member { leases, engine, settings, .. } = &mut *self.member;
        let tables = [&engine.sessions, &engine.local_sessions];
        let is_connected = |id, connection| tables.iter().any(|table| table.connection(id) == Some(connection));
        let has_swept = leases.sweep(self.now, settings.health.unit_ms.min(settings.times.tick_ms / 2), is_connected);
        let (releases, mut claims) = leases.take_changes(self.now);
        claims.retain(|session| !engine.is_local(*session));
        match self.member.role.learning().map(|learning| learning.has_extension) {
            None => {
                self.ping_quorum();
                // Learners cannot tell by themselves that nothing reaches their leader.
                if self.member.leader_report(self.now).is_some_and(|report| report.lacks_quorum) {
                    self.report_to_learners();
                }
            }
            Some(true) => {
                self.send_claims(&releases, &claims);
                self.send_express_if_late();
            }
            Some(false) if has_swept || !claims.is_empty() => {
                self.report_sessions(self.member.role.history().last());
                let data = [PROBE_SESSION.to_bytes(), 0i32.to_bytes()].concat();
                self.request_revalidation(PROBE_SESSION, data.into(), Revalidator::Probe(self.now.ms()));
            }
            Some(false) => {}
        }
    }

    fn send_claims(&mut self, releases: &[SessionId], claims: &[SessionId]) {
        if !releases.is_empty() {
            // The timeout of a released session counts from its last touch.
            self.report_sessions(self.member.role.history().last());
        }
        let learners = &self.member.role.as_learner().learners;
        let has_stock_observers = learners.links().any(|link| !learners.has_extension(link));
        let causes = self.member.quorum().vitals.own_causes();
        let heartbeat = Heartbeat { sent_ms: self.now.ms(), causes, has_stock_observers };

        let releases = releases.chunks(SESSIONS_MAX).map(|chunk| Field::Releases(chunk.into()));
        let claims = claims.chunks(SESSIONS_MAX).map(|chunk| Field::Claims(chunk.into()));
        for field in releases.chain(claims) {
            self.send(LEADER, Extension(vec![field]).packet());
        }

        let timeout_ms = self.member.requested_leader_timeout_ms(self.now.ms());
        let fields = vec![Field::LeaderTimeout(timeout_ms), Field::Heartbeat(heartbeat)];
        self.send(LEADER, Extension(fields).packet());
    }

    /// As in Apache ZooKeeper, a follower may serve while it is up to `syncLimit` behind, and an observer without a limit.
    fn send_express_if_late(&mut self) {
        let Some(age_ms) = self.member.read_age_ms(self.now.ms()) else { return };
        let is_late = age_ms > LATE_HEARTBEATS * self.member.settings.health.heartbeat_ms
            && !mutant::is(Mutant::ProofsBehindWrites);
        let may_serve = age_ms < self.member.settings.times.sync_ms || self.member.mode() == Mode::Observing;

        let Some(learning) = self.member.role.learning().filter(|_| is_late && may_serve) else { return };
        let LeaderNews { claimant: Some(claimant), leader_ms, .. } = learning.news else { return };
        let epoch = self.member.epoch();
        let heartbeat = ExpressHeartbeat { epoch, claimant, learner_ms: self.now.ms(), leader_ms, quorum_age_ms: 0 };
        self.send_express(learning.dial.leader, heartbeat);
    }

    fn send_express(&mut self, to: ServerId, heartbeat: ExpressHeartbeat) {
        let mut report = self.voter_report();
        report.0.push(Field::Express(heartbeat));
        self.send_report(to, report);
    }

    pub(super) fn express_received(&mut self, from: ServerId, heartbeat: ExpressHeartbeat) {
        let ExpressHeartbeat { epoch, claimant, learner_ms, leader_ms, quorum_age_ms } = heartbeat;
        let now_ms = self.now.ms();
        if !self.member.is_in_epoch() || epoch != self.member.epoch() {
            return;
        }

        match &mut self.member.role {
            Role::Learning(learning) if learning.dial.leader == from && learning.news.claimant == Some(claimant) => {
                learning.news.leader_ms = leader_ms;
                self.member.leases.prolong(learner_ms.min(now_ms) - quorum_age_ms);
            }
            Role::Leading(leading) if claimant.1.is_some() || leading.leader.member(claimant.0) == Some(from) => {
                if !leading.claims.renew(claimant, leader_ms.min(now_ms), now_ms) {
                    return;
                }
                if let Some(at_ms) = leading.rounds.confirm(leading.claims.followed_ms(&leading.leader)) {
                    self.member.leases.prove(leading.leader.history().decided(), Proof { sent_ms: at_ms, at_ms });
                }

                let quorum_age_ms = leading.rounds.quorum_age_ms(&leading.leader, claimant, now_ms);
                self.send_express(from, ExpressHeartbeat { leader_ms: now_ms, quorum_age_ms, ..heartbeat });
            }
            _ => {}
        }
    }

    pub(super) fn ping_quorum(&mut self) {
        let (leading, mut out) = (self.member.role.as_leader(), Vec::new());
        leading.rounds.sent(leading.leader.send_round(&mut out), leading.admission.window.mark(self.now.ms()));
        self.perform(out);
        self.confirm_rounds();
    }

    /// On a leader: a round that a quorum has answered is the proof for its own clients.
    pub(super) fn confirm_rounds(&mut self) {
        let leading = self.member.role.as_leader();
        if let Some(at_ms) = leading.rounds.take_answered(&leading.leader, &mut leading.admission.window, self.now.ms())
        {
            self.member.leases.prove(leading.leader.history().decided(), Proof { sent_ms: at_ms, at_ms });
        }
    }

    pub(super) fn report_to_learners(&mut self) {
        let Some(report) = self.member.role.leading().and(self.member.leader_report(self.now)) else { return };
        let packet = Extension(vec![Field::Leader(report)]).packet();
        for link in Vec::from_iter(self.member.role.as_leader().claims.heartbeats().map(|(link, ..)| link)) {
            self.send(link, packet.clone());
        }
    }

    /// On a learner: the leader has answered the heartbeat or the probe that was sent at `sent_ms`.
    pub(super) fn round_trip_completed(&mut self, sent_ms: i64, quorum_age_ms: i64) {
        let (learning, sent_ms) = (self.member.role.as_learner(), sent_ms.min(self.now.ms()));
        learning.news.confirmed_ms = self.now.ms();
        learning.news.quorum_age_ms = quorum_age_ms;
        self.member.leases.prove(learning.learner.committed(), Proof { sent_ms, at_ms: sent_ms - quorum_age_ms });
    }

    pub(super) fn extension_from_leader(&mut self, packet: &Packet) {
        let mut extension = match Extension::decode(packet.data.as_deref().unwrap_or_default()) {
            Ok(extension) => extension,
            Err(error) => return self.end_role(format!("cannot decode its extension packet: {error}")),
        };
        if let Some(observer) = extension.take_via() {
            if self.member.role.as_learner().learners.has_extension(observer) {
                self.send(observer, extension.packet());
            }
            return;
        }
        self.receive_receipts(LEADER, &mut extension);
        for field in extension.0 {
            match field {
                Field::Refusals(sessions) => sessions.into_iter().for_each(|id| self.member.leases.refuse(id)),
                Field::Confirmation { sent_ms, quorum_age_ms } => self.round_trip_completed(sent_ms, quorum_age_ms),
                Field::Fingerprint(zxid, sums) => self.fingerprint_received(zxid, sums.into()),
                Field::Leader(report) => self.member.role.as_learner().news.report = report,
                Field::Claimant(claimant) => self.member.role.as_learner().news.claimant = Some(claimant),
                Field::LeaderTimeout(ms) => self.member.role.as_learner().news.leader_timeout_ms = ms,
                Field::Progress(voters) => self.member.progress_reported(&voters),
                Field::TreeConfirmed(zxid) => {
                    let zxid = zxid.min(self.member.digests.matched);
                    self.member.quorum().arbiter.tree_confirmed(zxid);
                }
                _ => {}
            }
        }
    }

    /// Only a learner that has been synchronized is answered: nothing may be sent on a link during a transfer.
    pub(super) fn extension_from_learner(&mut self, link: LinkId, packet: &Packet) {
        let is_synchronized = match &self.member.role {
            Role::Leading(leading) => leading.leader.serving_links().any(|serving| serving == link),
            _ => self.member.observers().iter().any(|(observer, _)| *observer == link),
        };
        match Extension::decode(packet.data.as_deref().unwrap_or_default()) {
            _ if !is_synchronized => {}
            Err(error) => self.close_link(link, Some(format!("cannot decode its extension packet: {error}"))),
            Ok(mut extension) => {
                self.receive_receipts(link, &mut extension);
                match self.member.role {
                    Role::Leading(_) => self.answer_claimant((link, extension.take_via()), extension),
                    _ => self.relay_extension(link, extension.0),
                }
            }
        }
    }

    pub(super) fn relay_extension(&mut self, observer: LinkId, fields: Vec<Field>) {
        if fields.iter().any(|field| matches!(field, Field::Releases(_))) {
            self.report_sessions(self.member.role.history().last());
        }
        for field in fields {
            self.send(LEADER, Extension(vec![Field::Via(observer), field]).packet());
        }
    }

    fn answer_claimant(&mut self, by: ClaimantId, extension: Extension) {
        let (now_ms, (link, via), mut answer) = (self.now.ms(), by, Vec::new());
        for field in extension.0 {
            let (leading, sessions) = (self.member.role.as_leader(), &self.member.engine.sessions);
            match field {
                Field::Departed => return leading.claims.remove(|other| other == by, sessions),
                Field::Dispute(_) if via.is_none() => self.dispute_received(link),
                Field::Silences { epoch, sessions } if via.is_none() => self.inherit_silences(epoch, &sessions),
                Field::LeaderTimeout(ms) => leading.claims.set_needed_leader_timeout(by, ms),
                Field::Releases(released) => leading.claims.release(by, &released),
                Field::Claims(claimed) => {
                    let new = leading.admission.new_sessions(link).collect();
                    let ended = leading.claims.claim(by, claimed, sessions, &new);
                    answer.extend((!ended.is_empty()).then_some(Field::Refusals(ended)));
                }
                Field::Heartbeat(heartbeat) => {
                    leading.claims.note_heartbeat(by, heartbeat);
                    let quorum_age_ms = leading.rounds.quorum_age_ms(&leading.leader, by, now_ms);
                    answer.push(Field::Confirmation { sent_ms: heartbeat.sent_ms, quorum_age_ms });
                    answer.push(Field::Claimant(by));
                    answer.push(Field::LeaderTimeout(self.member.needed_leader_timeout_ms()));
                }
                _ => {}
            }
        }
        self.member.role.as_leader().claims.received(by, now_ms);
        if !answer.is_empty() {
            let report =
                self.member.leader_report(self.now).map(Field::Leader).into_iter().chain(self.member.progress_report());
            self.send(link, Extension(via.map(Field::Via).into_iter().chain(answer).chain(report).collect()).packet());
        }
    }
}
