//! Drives Zab: passes packets and log progress to the leader or learner, and is the only place that interprets their
//! outputs.

use super::dial::is_dialled;
use super::pending::Pending;
use super::role::{Leading, Phase, Role, Stage};
use super::sessions::moved_session;
use super::{Disconnect, Fatal, Member, Output, Process, SharedTree, Step};
use crate::consensus::extension::{self, Field};
use crate::consensus::membership::parse;
use crate::consensus::zab::{self, LEADER, LinkId, Packet, ServerId, kind};
use crate::disk::EpochFile;
use crate::wire::jute::Reader;
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;

impl Member {
    fn note_rejection(&mut self, _link: LinkId, _rejection: zab::Rejection) {
        #[cfg(any(test, feature = "simulation"))]
        self.rejection.get_or_insert((_link, _rejection));
    }

    /// The first packet that Zab has rejected since the last call. Correct servers send none that violates the protocol.
    #[cfg(any(test, feature = "simulation"))]
    pub fn take_rejection(&mut self) -> Option<(LinkId, zab::Rejection)> {
        self.rejection.take()
    }
}

impl<S: SharedTree> Step<'_, S> {
    pub(super) fn peer_opened(&mut self, link: LinkId) {
        let (now_ms, mut out) = (self.now.ms(), Vec::new());
        match &mut self.member.role {
            Role::Connecting(_, dial) if dial.is_waiting_for(link) => return self.connected(),
            Role::Leading(leading) if !is_dialled(link) => leading.leader.opened(link, now_ms),
            Role::Learning(learning) if !is_dialled(link) => learning.learner.observer_opened(link, now_ms, &mut out),
            _ => return self.emit(Output::Close { link, why: Some("this server is LOOKING".into()) }),
        }
        self.member.role.learners().expect("leaders and learners have them").insert(link);
        self.perform(out);
    }

    pub(super) fn peer_closed(&mut self, link: LinkId, reason: Disconnect) {
        match &self.member.role {
            Role::Connecting(_, dial) if dial.is_waiting_for(link) => self.dial_failed(reason),
            Role::Learning(learning) if learning.link == link => self.leader_closed(reason),
            _ => self.forget_learner(link),
        }
    }

    pub(super) fn close_link(&mut self, link: LinkId, why: Option<String>) {
        self.forget_learner(link);
        self.emit(Output::Close { link, why });
    }

    fn forget_learner(&mut self, link: LinkId) {
        let has_extension = self.member.role.learners().is_some_and(|learners| learners.has_extension(link));
        if !self.remove_learner_link(link) {
            return;
        }
        match &mut self.member.role {
            Role::Leading(leading) => {
                leading.leader.closed(link);
                leading.admission.forget(link);
                leading.claims.remove(|(of, _)| of == link, &self.member.engine.sessions);
            }
            role => {
                role.as_learner().learner.observer_closed(link);
                if has_extension {
                    self.relay_extension(link, vec![Field::Departed]);
                }
            }
        }
    }

    pub(super) fn send(&mut self, link: LinkId, mut packet: Bytes) {
        use kind::{ACK, COMMIT, INFORM, PROPOSAL, REQUEST};
        if !matches!(Reader::unlimited(&packet).int(), Ok(REQUEST | PROPOSAL | ACK | COMMIT | INFORM)) {
            packet = self.with_extensions(link, packet);
        }
        let link = if link == LEADER { self.member.role.as_learner().link } else { link };
        self.emit(Output::Send { link, packet });
    }

    /// Adds the summary and the announcement to the packets of the handshake that carry them.
    #[cold]
    fn with_extensions(&mut self, link: LinkId, packet: Bytes) -> Bytes {
        extension::announce(self.with_summary(link, packet), || {
            let is_wanted = match link {
                LEADER => self.member.settings.has_extension,
                _ => self.member.role.learners().is_some_and(|learners| learners.has_extension(link)),
            };
            let cumulative = self.member.settings.is_cumulative.then_some(Field::Cumulative);
            let holds_clients = (link == LEADER && self.member.hold.is_some()).then_some(Field::HoldsClients);
            let fields = self.member.keeper_announcement().into_iter().chain(cumulative).chain(holds_clients);
            is_wanted.then(|| extension::Extension(fields.collect()))
        })
    }

    pub(super) fn packets(&mut self, link: LinkId, mut packets: Vec<Packet>) {
        if self.member.role.learning().is_some_and(|learning| learning.link == link) {
            return self.packets_from_leader(packets);
        }

        if let Role::Leading(leading) = &mut self.member.role {
            let voter = leading.leader.member(link).filter(|_| leading.leader.votes(link));
            leading.contacts_ms.extend(voter.map(|id| (id, self.now.ms())));

            if leading.leader.serving_links().any(|serving| serving == link) {
                packets = leading.admission.offer_forwarded(link, packets, self.now.ms());
            }
        }
        self.packets_from_learner(link, packets);
    }

    pub(super) fn packets_from_learner(&mut self, link: LinkId, packets: Vec<Packet>) {
        let is_write = |packet: &Packet| packet.requested_op().is_some_and(|op| op != OpCode::SYNC);
        let mut writes = Vec::with_capacity(packets.iter().filter(|packet| is_write(packet)).count());
        let mut packets = packets.into_iter().peekable();
        let (now_ms, mut out) = (self.now.ms(), Vec::new());
        while let Some(packet) = packets.next() {
            // Any other packet ends the batch, so that a sync or a revalidation finds the earlier writes proposed.
            if !is_write(&packet) {
                self.propose_forwarded(link, &writes);
                writes.clear();
            }
            if packet.kind == extension::PACKET {
                self.extension_from_learner(link, &packet);
                continue;
            }
            self.note_announcement(link, &packet);
            if !self.examine_learner(link, &packet) {
                return;
            }
            // A server that stops or hands over takes no writes. A sync that was answered after a dropped write would seem to
            // confirm it.
            let yields = |leading: &Leading| matches!(leading.phase, Phase::Yielding { .. });
            let is_refused = packet.kind == kind::REQUEST
                && (self.member.process == Process::Draining || self.member.role.leading().is_some_and(yields));
            if is_refused || packets.peek().is_some_and(|next| is_implied_by(&packet, next)) {
                continue;
            }
            self.member.count_ack(link, &packet, self.now);
            match (&mut self.member.role, &self.member.quorum) {
                (Role::Leading(leading), _) => {
                    // Zab closes the link itself.
                    if let Err(rejection) = leading.leader.try_receive(link, packet, now_ms, &mut out) {
                        self.member.note_rejection(link, rejection);
                    }
                    let request = out.pop_if(|output| matches!(output, zab::Output::Request { .. }));
                    if let Some(zab::Output::Request { data, ids, .. }) = request {
                        writes.push((data, ids));
                    }
                }
                (Role::Learning(learning), Some(quorum)) => {
                    learning.learner.receive_of(link, packet, quorum.membership.active().version, now_ms, &mut out);
                }
                _ => {}
            }
            if !out.is_empty() {
                self.perform(std::mem::take(&mut out));
            }
        }
        self.propose_forwarded(link, &writes);
        if self.member.role.leading().is_some() {
            // A reply to a ping may have confirmed a sync, or the leases.
            self.apply_due();
            self.confirm_rounds();
        }
    }

    /// An observer master only relays the extension, so it offers none that its own leader lacks.
    fn note_announcement(&mut self, link: LinkId, packet: &Packet) {
        let Some(announced) = extension::announcement(packet).filter(|_| self.member.settings.has_extension) else {
            return;
        };
        match &mut self.member.role {
            Role::Learning(learning) if link == LEADER => {
                learning.has_extension = true;
                learning.has_keeper_writes = announced.0.contains(&extension::Field::KeeperWrites);
            }
            Role::Learning(learning) if !learning.has_extension => {}
            role => {
                let holds_clients = announced.0.contains(&Field::HoldsClients);
                role.learners().into_iter().for_each(|learners| learners.set_extension(link, holds_clients));
            }
        }
        if self.member.settings.is_cumulative && announced.0.contains(&Field::Cumulative) {
            match &mut self.member.role {
                Role::Learning(learning) if link == LEADER => learning.learner.ack_cumulatively(),
                Role::Leading(leading) => leading.leader.commit_cumulatively(link),
                _ => {}
            }
        }
    }

    fn packets_from_leader(&mut self, packets: Vec<Packet>) {
        let mut out = Vec::with_capacity(packets.len());
        self.member.role.as_learner().contact_ms = self.arrival_ms();
        self.member.role.as_learner().news.received_ms = self.now.ms();
        for packet in packets {
            if let Some(session) = moved_session(&packet) {
                self.move_announced(session);
                continue;
            }
            let what = packet.kind;
            // Nothing is logged after the end of the role, or this log could be ahead of the designated leader's.
            if self.member.ending.is_some() {
                break;
            }
            if what == extension::PACKET {
                // Perform the earlier outputs first, so that a packet relayed to an observer follows the commits that
                // preceded it.
                self.perform(std::mem::take(&mut out));
                self.extension_from_leader(&packet);
                continue;
            }
            self.note_announcement(LEADER, &packet);
            self.examine_leader(&packet);
            if self.member.ending.is_some() || what == kind::LEADERINFO && !self.accepts_epoch(packet.zxid.0 >> 32) {
                break;
            }
            self.member.count_commit(&packet);
            let learning = self.member.role.as_learner();
            if learning.stage == Stage::Greeting {
                learning.stage = Stage::Syncing;
            }
            if let Err(rejection) = learning.learner.try_receive(packet, self.now.ms(), &mut out) {
                let link = learning.link;
                self.end_role(rejection.to_string());
                self.member.note_rejection(link, rejection);
            }
            // Proposals and commits are performed together. Any other packet ends the batch, so that a SYNC or
            // REVALIDATE reply is ordered before later commits.
            if !matches!(what, kind::PROPOSAL | kind::COMMIT) {
                self.perform(std::mem::take(&mut out));
            }
        }
        self.perform(out);
    }

    /// The leader steps down for a voter that has accepted a later epoch, unless its vote shows another history.
    fn voter_has_later_epoch(&mut self, link: LinkId, member: ServerId, accepted: i64) {
        let (vote, now_ms) = (self.member.quorum().election.own_vote_of(member), self.now.ms());
        let (Leading { leader, foreign, .. }, mut out) = (self.member.role.as_leader(), Vec::new());
        // A voter that has decided to stay out votes with -1, and still has that history.
        let is_known = |last: Zxid| foreign.get(&member).is_some_and(|known| last == *known || last == Zxid(-1));
        match leader.rank_of(link).or(vote.map(|vote| (vote.epoch, vote.zxid))) {
            Some((_, last)) if is_known(last) => leader.send_leader_info(link, now_ms, &mut out),
            Some((epoch, last)) if leader.epoch() < Some(epoch) || leader.never_proposed(last) => {
                foreign.insert(member, last);
                leader.reject_foreign_voter(link, now_ms, &mut out);
            }
            _ => leader.outrun(link, accepted, None, now_ms, &mut out),
        }
        self.perform(out);
    }

    /// Checks the epoch of LEADERINFO. A leader with an older epoch than this server's data may not know yet that it
    /// was replaced. If such leaders persist for `syncLimit`, a quorum has committed a different history, which it
    /// would lose if this server won an election. An epoch that the votes do not name yet is not established, and has
    /// no data.
    fn accepts_epoch(&mut self, epoch: i64) -> bool {
        let (now_ms, epochs) = (self.now.ms(), self.member.role.as_learner().epochs);
        let (pause_ms, sync_ms) = (self.member.settings.check_interval_ms, self.member.settings.times.sync_ms);
        let quorum = self.member.quorum();
        quorum.wants_snapshot = false;
        if epoch < epochs.current {
            let is_established = quorum.election.vote().epoch == epoch;
            let has_lasted = is_established && now_ms - *quorum.stale_leaders_since_ms.get_or_insert(now_ms) >= sync_ms;
            if has_lasted && self.member.settings.self_healing {
                self.check_leader::<()>(|arbiter, _| Err(arbiter.refuse_older_epoch(epochs.current, epoch)));
            } else if has_lasted {
                self.emit(Output::Fatal(Fatal::ForeignData { own_epoch: epochs.current, leader_epoch: epoch }));
            }
            let why =
                format!("the leader's epoch {epoch} is older than this server's current epoch {}", epochs.current);
            self.end_role_and_pause(why, pause_ms);
        } else if epoch < epochs.accepted {
            if self.joins_earlier_epoch(epoch) {
                return self.member.ending.is_none();
            }
            // Without a pause, this server would be back at once.
            self.end_role_and_pause(
                zab::Rejection::StaleLeader { epoch, accepted: epochs.accepted }.to_string(),
                pause_ms,
            );
        } else {
            quorum.stale_leaders_since_ms = None;
        }
        self.member.ending.is_none()
    }

    /// A leader begins a later epoch for a voter that has accepted one, but not for an observer or a server outside the
    /// membership. So after `syncLimit` these follow an established leader anyway. Their `acceptedEpoch` stays, in case
    /// they vote again.
    fn joins_earlier_epoch(&mut self, epoch: i64) -> bool {
        let (now_ms, sync_ms) = (self.now.ms(), self.member.settings.times.sync_ms);
        let applies = self.member.settings.self_healing && !self.member.quorum().membership.votes();
        let quorum = self.member.quorum();
        let has_lasted = applies
            && quorum.election.vote().epoch == epoch
            && now_ms - *quorum.stale_leaders_since_ms.get_or_insert(now_ms) >= sync_ms;
        if has_lasted {
            quorum.stale_leaders_since_ms = None;
            self.member.role.as_learner().learner.lower_accepted_epoch(epoch);
        }
        has_lasted
    }

    /// The log is durable up to `zxid`. No write is answered before the logs of a quorum are (DURABLE).
    pub(super) fn logged(&mut self, zxid: Zxid) {
        let mut out = Vec::new();
        match &mut self.member.role {
            Role::Leading(leading) => leading.leader.logged(zxid, &mut out),
            Role::Learning(learning) => {
                while let Some((_, bytes)) = learning.unlogged.pop_front_if(|(record, _)| *record <= zxid) {
                    learning.unlogged_bytes -= bytes;
                }
                learning.learner.logged(zxid, self.now.ms(), &mut out);
            }
            Role::Flushing(flushing) => flushing.history.synced(zxid),
            Role::Stopped(history) => history.synced(zxid),
            // The flush has covered it.
            Role::Looking(..) | Role::Connecting(..) | Role::Restoring(..) => {}
        }
        self.perform(out);
        self.publish_log_position();
    }

    /// Performs Zab's outputs in order, except that transactions are applied together after the sends and appends
    /// around them. Neither the log nor a peer depends on how far the tree is.
    pub(super) fn perform(&mut self, outputs: Vec<zab::Output>) {
        let mut committed = None;
        for output in outputs {
            use zab::Output::{Append, Apply, Flush, Send};
            if !matches!(output, Apply(_) | Append { .. } | Flush | Send { .. })
                && let Some(zxid) = committed.take()
            {
                self.apply(zxid);
            }
            committed = self.perform_one(output).or(committed);
        }
        if let Some(zxid) = committed {
            self.apply(zxid);
        }
        self.finish_local_closes();
    }

    /// Returns the transaction up to which the caller must apply.
    fn perform_one(&mut self, output: zab::Output) -> Option<Zxid> {
        let leads = matches!(self.member.role, Role::Leading(_));
        match output {
            zab::Output::Apply(zxid) => return Some(zxid),
            // A learner whose tree differs must not count towards the quorum with which the leader begins to serve.
            zab::Output::WriteEpoch(EpochFile::Current, _) if !leads && self.compare_with_leader() => {}
            zab::Output::Send { link: LEADER, .. } if self.member.digests.is_leaving => {}
            zab::Output::Send { link, packet } => self.send(link, packet),
            zab::Output::Close { link, why } => self.close_link(link, Some(why)),
            zab::Output::WriteEpoch(EpochFile::Accepted, epoch) => {
                self.arbitrate(|arbiter, facts| arbiter.accept_epoch(facts, epoch))
            }
            zab::Output::WriteEpoch(EpochFile::Current, epoch) => {
                let leads = self.member.role.leading().is_some();
                self.arbitrate(|arbiter, facts| arbiter.enter_epoch(facts, epoch, leads));
            }
            zab::Output::Append { zxid, record } => self.append_proposal(zxid, record),
            // The driver syncs every group of appended records without being asked.
            zab::Output::Flush => {}
            zab::Output::Join { link, member, peer } => self.begin_sync(link, member, peer),
            zab::Output::Truncate(zxid) => self.truncate(zxid),
            zab::Output::Install(zxid) => self.receive_snapshot(zxid),
            zab::Output::Serve { epoch } => self.serve(epoch),
            // On a leader, `packets_from_learner` has taken the requests out.
            zab::Output::Request { link, data, ids } => self.relay_request(link, &data, &ids),
            zab::Output::Revalidate { link, data, sure } if leads => self.revalidate(link, &data, sure),
            zab::Output::Revalidate { link, data, .. } => self.relay_revalidation(link, data),
            zab::Output::Refuse { client, expired } => self.refuse_session(client, expired),
            zab::Output::Touched(data) => self.sessions_touched(&data),
            zab::Output::SyncOf(link) => self.member.role.as_learner().forwarding.sync_relayed(link),
            zab::Output::Outrun { link, member, accepted } => self.voter_has_later_epoch(link, member, accepted),
            zab::Output::Pong(zxid) => self.report_sessions(zxid),
            zab::Output::Synced => self.sync_answered(),
            zab::Output::Revalidated(data) => self.revalidated(&data),
            zab::Output::Seen(text) => {
                if !self.member.is_in_epoch() && self.member.role.learning().is_some() {
                    self.arbitrate(|arbiter, _| arbiter.server_list_seen(parse(&text).ok()));
                }
                self.configuration_proposed(&text);
            }
            zab::Output::Activate { text: Some(text), leader } => self.configuration_committed(&text, leader),
            zab::Output::Activate { text: None, .. } => {}
            zab::Output::AskOracle => self.read_oracle(),
            zab::Output::End(why) => self.end_role(why),
        }
        None
    }

    /// On a learner: a proposal goes to the log and waits for its commit.
    fn append_proposal(&mut self, zxid: Zxid, record: Bytes) {
        self.member.count_proposal(&record, self.now);
        let learning = self.member.role.as_learner();
        learning.unlogged.push_back((zxid, record.len()));
        learning.unlogged_bytes += record.len();
        self.emit(Output::Append { zxid, record: record.clone(), since_us: self.now.us });
        self.member.pending.push(Pending::proposal(zxid, record));
    }
}

/// Whether `packet` acknowledges a transaction, and `next` a later one of the same epoch.
fn is_implied_by(packet: &Packet, next: &Packet) -> bool {
    let both_ack = packet.kind == kind::ACK && next.kind == kind::ACK && packet.zxid.counter() > 0;
    both_ack && packet.zxid.epoch() == next.zxid.epoch() && packet.zxid < next.zxid
}
