//! Drives the [`Arbiter`]: gives it the facts, the votes and the packets of discovery, and carries out its decisions.
//! Must not decide whose data counts.

use super::lifecycle::REPORT_INTERVAL_MS;
use super::role::Role;
use super::{Job, Member, Output, SharedTree, Step};
use crate::arbiter::{Arbiter, Change, Facts, Guard, JOIN_MS, Offer, Refusal, Screening};
use crate::consensus::election::{Notification, PeerState, Vote};
use crate::consensus::extension::{self, Extension, Field};
use crate::consensus::membership::parse;
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::{Introduction, LEADER, LinkId, Packet, ServerId, kind};
use crate::disk::Epochs;
use crate::disk::markers::Markers;
use crate::mutant::{self, Mutant};
use crate::wire::jute::Reader;
use crate::wire::proto::Zxid;
use bytes::Bytes;

/// Logs a new guard at once, and a lasting one now and then.
#[derive(Default)]
pub(super) struct GuardLog {
    label: Option<&'static str>,
    due_ms: i64,
}

impl GuardLog {
    fn note(&mut self, guard: Option<&Guard>, config_file: &str, now_ms: i64) {
        let before = std::mem::replace(&mut self.label, guard.map(Guard::label));
        let Some(guard) = guard else { return };

        if before != self.label {
            self.due_ms = if guard.is_ordinary() { now_ms + JOIN_MS } else { now_ms };
        }
        if now_ms >= self.due_ms {
            self.due_ms = now_ms + REPORT_INTERVAL_MS;
            tracing::error!("not serving: {}", guard.describe(config_file));
        }
    }
}

impl Member {
    /// Why self-healing keeps this member from serving.
    pub fn guard(&self) -> Option<&Guard> {
        self.quorum.as_ref()?.arbiter.guard()
    }

    /// What must be written again if the files are lost. The epochs are lower bounds. `None` on a standalone server.
    pub fn persistent_state(&self) -> Option<(Epochs, Markers)> {
        Some(self.quorum.as_ref()?.arbiter.persistent_state())
    }

    fn reads_summaries(&self) -> bool {
        self.settings.self_healing && self.settings.has_extension && !mutant::is(Mutant::LineageIgnored)
    }

    fn summary_in(&self, packet: &Packet) -> Option<Summary> {
        extension::attached(packet).find_map(|it| it.summary().cloned()).filter(|_| self.reads_summaries())
    }

    /// On a leader: the last committed transaction that each voter is known to have logged.
    fn voters_progress(&self) -> Vec<(ServerId, Zxid)> {
        let (Some(leading), Some(quorum)) = (self.role.leading(), &self.quorum) else { return Vec::new() };
        let history = leading.leader.history();
        let logged = Vec::from_iter(leading.leader.voting_followers().chain([(history.logged(), quorum.me)]));

        let progress = |id| {
            let now = logged.iter().find(|(_, voter)| *voter == id).map(|(zxid, _)| history.decided().min(*zxid));
            (id, now.filter(|zxid| zxid.counter() > 0).unwrap_or(quorum.arbiter.acknowledged_by(id)))
        };
        quorum.membership.active().voters().map(|voter| progress(voter.id)).collect()
    }

    /// The fields with which a leader tells its learners the progress of all voters.
    pub(super) fn progress_report(&self) -> Vec<Field> {
        let Some(quorum) = self.quorum.as_ref().filter(|_| self.settings.self_healing) else { return Vec::new() };
        vec![Field::Progress(self.voters_progress()), Field::TreeConfirmed(quorum.arbiter.confirmed())]
    }

    pub(super) fn progress_reported(&mut self, reported: &[(ServerId, Zxid)]) {
        let quorum = self.quorum();
        quorum.arbiter.progress_reported(quorum.membership.active().voters().map(|voter| voter.id), reported);
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// Asks the arbiter, and emits its changes.
    pub(super) fn arbitrate<T>(&mut self, ask: impl FnOnce(&mut Arbiter, &Facts<'_>) -> T) -> T {
        self.arbitrate_at(self.member.role.history().last(), ask)
    }

    /// The same between two roles, where the log ends at `last`.
    pub(super) fn arbitrate_at<T>(&mut self, last: Zxid, ask: impl FnOnce(&mut Arbiter, &Facts<'_>) -> T) -> T {
        let serving = self.member.is_in_epoch().then_some(self.member.status.epoch_start);
        let is_partial = self.member.is_partial;
        let quorum = self.member.quorum();
        let voters = quorum.election.membership();
        let is_electable = voters.is_voter(quorum.me) && voters.may_lead(quorum.me);

        let now = self.now;
        let answer = self.shared.read(|data| {
            let facts = Facts { now_ms: now.ms(), wall_ms: now.wall_ms, data, last, serving, is_electable, is_partial };
            ask(&mut quorum.arbiter, &facts)
        });
        self.carry_out_arbitration();
        answer
    }

    pub(super) fn carry_out_arbitration(&mut self) {
        let Some(quorum) = &mut self.member.quorum else { return };
        quorum.guard_log.note(quorum.arbiter.guard(), &self.member.settings.config_file, self.now.ms());

        for change in quorum.arbiter.take_changes() {
            self.emit(match change {
                Change::SaveState(state) => Output::Job(Job::SaveMemberState(state)),
                Change::SaveCommitted(known) => Output::SaveCommitted(known),
                Change::LowerCommitted(known) => Output::Job(Job::LowerCommitted(known)),
                Change::WriteEpoch(file, epoch) => Output::Job(Job::WriteEpoch(file, epoch)),
                Change::SetDataAside { reason, is_only_copy } => {
                    Output::Job(Job::SetDataAside { reason, is_only_copy })
                }
            });
        }
    }

    /// Asks the arbiter about the leader, and ends the role if it refuses.
    pub(super) fn check_leader<T>(
        &mut self,
        ask: impl FnOnce(&mut Arbiter, &Facts<'_>) -> Result<T, Refusal>,
    ) -> Option<T> {
        self.arbitrate(ask).map_err(|Refusal { why, pause_ms }| self.end_role_and_pause(why, pause_ms)).ok()
    }

    /// Runs with the periodic checks.
    pub(super) fn check_guard(&mut self) {
        self.review_peers();

        let role = &self.member.role;
        let shortfall = role.leading().and_then(|leading| leading.leader.guarded(self.now.ms()));
        let lacks_database = matches!(role, Role::Looking(leaderless, _) if leaderless.history.last() < Zxid::ZERO);
        self.member.quorum().arbiter.update_guard(shortfall, lacks_database, self.now.ms());
        self.carry_out_arbitration();
    }

    /// Records that this member serves, and how far its tree is. Unless this `is_last` in the role, the write may be left
    /// to a later call.
    pub(super) fn note_committed(&mut self, is_last: bool) {
        let member = &*self.member;
        let Some(quorum) = member.quorum.as_ref().filter(|_| member.settings.self_healing) else { return };
        if !member.is_in_epoch() || !is_last && !quorum.arbiter.may_save_committed(self.now.ms()) {
            return;
        }

        // A start would take a log that ends before the recorded transaction for damaged.
        let is_sound = member.digests.agree() && !member.is_tree_ahead && !self.has_faulty_tree();
        self.member.progress_reported(&self.member.voters_progress());
        self.arbitrate(|arbiter, facts| arbiter.note_serving(facts, is_sound, is_last));
    }

    fn own_summary(&mut self, recipient: Option<ServerId>) -> Field {
        Field::Summary(self.arbitrate(|arbiter, facts| arbiter.summary(facts, recipient)).into())
    }

    /// The extension of a notification. A learner is no candidate, and its tree may be being replaced.
    pub(super) fn vote_extension(&mut self, to: ServerId) -> Option<Extension> {
        let settings = &self.member.settings;
        let has_summary = settings.self_healing && matches!(self.member.role, Role::Looking(..) | Role::Leading(_));

        settings.has_extension.then(|| Extension(Vec::from_iter(has_summary.then(|| self.own_summary(Some(to))))))
    }

    /// Adds this member's summary to the packets of discovery and to NEWLEADER.
    pub(super) fn with_summary(&mut self, link: LinkId, packet: Bytes) -> Bytes {
        let role = &mut self.member.role;
        let is_wanted = match Reader::unlimited(&packet).int() {
            Ok(kind::FOLLOWERINFO) => self.member.settings.has_extension,
            Ok(kind::ACKEPOCH) => role.as_learner().has_extension,
            Ok(kind::LEADERINFO | kind::NEWLEADER) => role.learners().is_some_and(|it| it.has_extension(link)),
            _ => false,
        };
        if !is_wanted || !self.member.settings.self_healing {
            return packet;
        }

        let recipient = match link {
            LEADER => self.member.elected(),
            _ => self.member.role.leading().and_then(|leading| leading.leader.member(link)),
        };
        extension::attach(packet, &Extension(vec![self.own_summary(recipient)]))
    }

    /// Returns the notification as the election may see it. A vote for a refused candidate becomes the worst possible
    /// one, so that its round still counts.
    pub(super) fn screen_vote(
        &mut self,
        from: ServerId,
        notification: &Notification,
        extension: Option<&Extension>,
    ) -> Option<Notification> {
        if !self.member.settings.self_healing {
            return Some(notification.clone());
        }
        let Notification { state, vote, .. } = *notification;
        let is_voter = self.member.quorum().election.membership().is_voter(from);
        let is_looking = matches!(self.member.role, Role::Looking(..));
        let is_heard = is_voter && !self.member.is_in_epoch() && !self.member.role.has_file_job();
        let summary = extension.and_then(Extension::summary).filter(|_| self.member.reads_summaries());

        self.arbitrate(|arbiter, facts| {
            arbiter.server_seen(facts, from, is_voter, vote);
            if is_voter && is_looking {
                arbiter.voter_seen(state, vote);
            }
            match summary {
                _ if !is_heard => {}
                Some(summary) => arbiter.hear(facts, from, summary.clone()),
                None => arbiter.hear_no_summary(from, extension.is_some(), state == PeerState::Following),
            }
        });
        if is_heard {
            let quorum = self.member.quorum();
            if summary.is_some()
                && *notification.config != *quorum.election.membership().text().as_bytes()
                && parse(&notification.config).is_ok_and(|list| !list.members.contains_key(&quorum.me))
            {
                quorum.arbiter.note_outsider(from);
            }
            self.review_peers();
        }

        match self.member.quorum().arbiter.screen(from, state, vote) {
            Screening::Whole => Some(notification.clone()),
            Screening::RoundOnly => {
                Some(Notification { vote: Vote { zxid: Zxid::ZERO, epoch: -2, ..vote }, ..notification.clone() })
            }
            Screening::Nothing => None,
        }
    }

    /// Until a leader's history is fixed, a peer's summary can change this member's vote. Only a new round withdraws one.
    fn review_peers(&mut self) {
        match &self.member.role {
            Role::Looking(..) => {
                let candidate = self.member.quorum().election.vote().leader;
                let has_changed = self.arbitrate(|arbiter, facts| {
                    let was_shunned = arbiter.shuns(candidate);
                    arbiter.review(facts) || !was_shunned && arbiter.shuns(candidate)
                });
                if has_changed {
                    let voters = self.member.quorum().election.membership().clone();
                    self.restart_election(voters);
                }
            }
            Role::Leading(leading) if leading.leader.is_discovering() => {
                let has_changed = self.arbitrate(Arbiter::review);
                if has_changed {
                    self.end_role("another voter's history has changed this server's vote");
                }
            }
            _ => {}
        }
    }

    /// On a leader: looks at a packet of discovery before Zab does. Returns false if this server steps down for it.
    pub(super) fn examine_learner(&mut self, link: LinkId, packet: &Packet) -> bool {
        let Some(leading) =
            self.member.role.leading().filter(|_| matches!(packet.kind, kind::FOLLOWERINFO | kind::ACKEPOCH))
        else {
            return true;
        };
        let peer = self.member.summary_in(packet);
        if let Some((peer, epoch)) = peer.as_ref().zip(leading.leader.epoch()).filter(|_| packet.kind == kind::ACKEPOCH)
        {
            let shared = self.arbitrate(|arbiter, facts| arbiter.truncation_for(facts, epoch, peer, packet.zxid));
            self.member.role.as_leader().learners.set_truncation(link, shared);
        }

        let leader = &mut self.member.role.as_leader().leader;
        if let Some(peer) = peer.as_ref().filter(|peer| peer.standing != Standing::Damaged) {
            leader.introduce(
                link,
                Introduction { rank: peer.rank, is_incomplete: peer.standing == Standing::Incomplete },
            );
        }
        let greeted = || Reader::unlimited(packet.data.as_deref()?).long().ok();
        let member = leader.member(link).or_else(greeted).unwrap_or(-1);
        if !leader.is_discovering() || !self.member.quorum().election.membership().is_voter(member) {
            return true;
        }

        let may_lead = self.member.quorum().election.membership().may_lead(member);
        let steps_down = self.arbitrate(|arbiter, facts| match &peer {
            None => packet.kind == kind::ACKEPOCH && arbiter.stock_voter_connected(packet.zxid),
            Some(peer) => {
                arbiter.hear(facts, member, peer.clone());
                arbiter.review(facts) || may_lead && arbiter.is_better_leader(facts, member, peer)
            }
        });
        if steps_down {
            self.end_role(format!("server.{member} has connected, and knows of transactions that this server lacks"));
        }
        !steps_down
    }

    /// On a learner: looks at a packet of the leader before Zab does. Ends the role if the leader is refused.
    pub(super) fn examine_leader(&mut self, packet: &Packet) {
        match packet.kind {
            _ if !self.member.settings.self_healing || self.member.is_in_epoch() => {}
            kind::LEADERINFO => self.consider_offer(packet),
            kind::SNAP
                if self.check_leader(|arbiter, facts| arbiter.check_disputed_snapshot(facts.now_ms)).is_none() => {}
            kind::DIFF | kind::TRUNC | kind::SNAP => {
                self.arbitrate(|arbiter, facts| arbiter.sync_begins(facts, packet.kind == kind::DIFF));
            }
            kind::NEWLEADER => {
                self.member.summary_in(packet).iter().for_each(|leader| self.member.quorum().arbiter.sync_ends(leader));
            }
            _ => {}
        }
    }

    fn consider_offer(&mut self, packet: &Packet) {
        let summary = self.member.summary_in(packet);
        let learning = self.member.role.as_learner();
        let leader = learning.dial.leader;
        let is_for_observer = learning.learner.observes();

        let quorum = self.member.quorum();
        let offer = Offer {
            vote: Vote { leader, ..quorum.election.vote() },
            was_unanimous: quorum.election.was_unanimous(),
            epoch: packet.zxid.0 >> 32,
            summary,
            lists: packet.server_lists().filter_map(|text| parse(text.as_bytes()).ok()).collect(),
            is_direct: quorum.learner_master == leader,
            is_for_observer,
        };
        let Some(answer) = self.check_leader(|arbiter, facts| arbiter.consider_offer(facts, offer)) else { return };

        let learning = self.member.role.as_learner();
        learning.learner.claim_epoch(answer.epoch);
        answer.abstention.into_iter().for_each(|current| learning.learner.abstain(current));
        if answer.wants_snapshot {
            learning.learner.want_copy();
        }
        if answer.forgets_epochs {
            learning.epochs = Epochs { accepted: 0, current: 0 };
            learning.learner.lower_accepted_epoch(0);
        }
    }
}
