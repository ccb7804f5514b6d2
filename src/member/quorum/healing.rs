//! Drives the [`Arbiter`]: gives it the facts, the votes and the packets of discovery, and carries out its decisions.
//! Must not decide whose data counts.

use super::Quorum;
use crate::arbiter::{Arbiter, Change, Data, Facts, Guard, JOIN_MS, Offer, Refusal, Screening};
use crate::consensus::election::{Notification, PeerState, Vote};
use crate::consensus::extension::{self, Extension, Field};
use crate::consensus::membership::parse;
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::{Introduction, LEADER, Leader, LinkId, Packet, ServerId, kind};
use crate::disk::Epochs;
use crate::disk::markers::Markers;
use crate::member::context::Context;
use crate::member::replica::{Extent, Replica};
use crate::member::role::{Leading, Learning, Role};
use crate::member::step::lifecycle::REPORT_INTERVAL_MS;
use crate::member::{Job, Member, Output, Settings, SharedTree};
use crate::mutant::{self, Mutant};
use crate::state::tree::Tree;
use crate::wire::jute::Reader;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::TxnRecord;
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;

/// Logs a new guard at once, and a lasting one now and then.
#[derive(Default)]
pub(in crate::member) struct GuardLog {
    label: Option<&'static str>,
    due_ms: i64,
}

impl GuardLog {
    fn note(&mut self, guard: Option<&Guard>, config_file: &str, now_ms: i64) {
        let before = std::mem::replace(&mut self.label, guard.map(Guard::label));
        let Some(guard) = guard else { return };

        if before != self.label {
            // A quorum may end the guard at once, so the advice for a lost quorum waits.
            let cause = guard.repairable_cause();
            self.due_ms = if guard.is_ordinary() || cause.is_some() { now_ms + JOIN_MS } else { now_ms };
            cause.iter().for_each(|cause| tracing::error!("not serving: {cause}"));
        }
        if now_ms >= self.due_ms {
            self.due_ms = now_ms + REPORT_INTERVAL_MS;
            tracing::error!("not serving: {}", guard.describe(config_file));
        }
    }
}

impl Member {
    /// Why self-healing keeps this member from serving.
    pub(crate) fn guard(&self) -> Option<&Guard> {
        self.quorum.as_ref()?.arbiter.guard()
    }

    /// What must be written again if the files are lost. The epochs are lower bounds. `None` on a standalone server.
    pub(crate) fn persistent_state(&self) -> Option<(Epochs, Markers)> {
        Some(self.quorum.as_ref()?.arbiter.persistent_state())
    }
}

fn reads_summaries(settings: &Settings) -> bool {
    settings.self_healing && settings.has_extension && !mutant::is(Mutant::LineageIgnored)
}

fn summary_in(packet: &Packet, settings: &Settings) -> Option<Summary> {
    extension::attached(packet).find_map(|it| it.summary().cloned()).filter(|_| reads_summaries(settings))
}

fn last_old_session_in(packet: &Packet) -> Option<SessionId> {
    extension::attached(packet).flat_map(|it| it.0).find_map(|field| match field {
        Field::LastOldSession(session) => Some(session),
        _ => None,
    })
}

/// The last write that a leader has committed, if its tree lacks it because its own log is far behind.
fn last_unapplied_write(role: &Role, tree: &Tree) -> Option<Zxid> {
    role.leading()?;

    let mut committed = role.history().decided_and_unapplied();
    committed.rfind(|(_, record)| is_write(record, tree)).map(|(zxid, _)| *zxid)
}

fn has_undecided_write(role: &Role, tree: &Tree) -> bool {
    role.leading().is_some_and(|leading| leading.leader.maybe_committed().any(|(_, record)| is_write(record, tree)))
}

fn is_write(record: &[u8], tree: &Tree) -> bool {
    let TxnRecord { header, txn, .. } = TxnRecord::decode(record).expect("the leader has prepared the record");
    tree.must_be_write(OpCode(header.op), &txn)
}

impl Quorum {
    /// Asks the arbiter, and emits its changes.
    pub(in crate::member) fn arbitrate<T>(
        &mut self,
        Extent { last, is_partial }: Extent,
        cx: &mut Context<impl SharedTree>,
        ask: impl FnOnce(&mut Arbiter, &Facts<'_>) -> T,
    ) -> T {
        let serving = cx.status.is_in_epoch().then_some(cx.status.epoch_start);
        let voters = self.election.membership();
        let is_electable = voters.is_voter(self.me) && voters.may_lead(self.me);

        let now = cx.now;
        let answer = cx.shared.read(|tree| {
            let whole_log = self.undecided.as_ref().map(|undecided| undecided.after(tree));
            let data = whole_log.as_ref().map_or(tree as &dyn Data, |it| it);
            let facts = Facts { now_ms: now.ms(), wall_ms: now.wall_ms, data, last, serving, is_electable, is_partial };
            ask(&mut self.arbiter, &facts)
        });

        self.carry_out_arbitration(cx);
        answer
    }

    pub(in crate::member) fn carry_out_arbitration(&mut self, cx: &mut Context<impl SharedTree>) {
        self.guard_log.note(self.arbiter.guard(), &cx.settings.config_file, cx.now.ms());

        for change in self.arbiter.take_changes() {
            cx.emit(match change {
                Change::SaveState(state) => Output::Job(Job::SaveMemberState(Box::new(state))),
                Change::SaveCommitted(known) => Output::SaveCommitted(known),
                Change::LowerCommitted(known) => Output::Job(Job::LowerCommitted(known)),
                Change::WriteEpoch(file, epoch, state) => {
                    Output::Job(Job::WriteEpoch(file, epoch, state.map(Box::new)))
                }
                Change::SetDataAside { reason, is_only_copy, prefix_of } => {
                    Output::Job(Job::SetDataAside { reason, is_only_copy, prefix_of })
                }
            });
        }
    }

    /// Asks the arbiter about the leader. If it refuses, ends the role and returns false.
    pub(in crate::member) fn check_leader(
        &mut self,
        cx: &mut Context<impl SharedTree>,
        ask: impl FnOnce(&mut Arbiter) -> Result<(), Refusal>,
    ) -> bool {
        let answer = ask(&mut self.arbiter);
        self.carry_out_arbitration(cx);

        let Err(Refusal { why, pause_ms }) = answer else { return true };
        cx.end_role_and_pause(why, pause_ms);
        false
    }

    /// Runs with the periodic checks.
    pub(in crate::member) fn update_guard(&mut self, role: &Role, cx: &mut Context<impl SharedTree>) {
        let shortfall = role.leading().and_then(|leading| leading.leader.guarded(cx.now.ms()));
        let lacks_database = matches!(role, Role::Looking(leaderless, _) if leaderless.history.last() < Zxid::ZERO);

        self.arbiter.update_guard(shortfall, lacks_database, cx.now.ms());
        self.carry_out_arbitration(cx);
    }

    /// The last committed transaction that each voter is known to have logged.
    pub(in crate::member) fn voters_progress(&self, leader: &Leader) -> Vec<(ServerId, Zxid)> {
        let history = leader.history();
        let logged = Vec::from_iter(leader.voting_followers().chain([(history.logged(), self.me)]));

        let progress = |id| {
            let now = logged.iter().find(|(_, voter)| *voter == id).map(|(zxid, _)| history.decided().min(*zxid));
            (id, now.filter(|zxid| zxid.counter() > 0).unwrap_or(self.arbiter.acknowledged_by(id)))
        };
        self.membership.active().voters().map(|voter| progress(voter.id)).collect()
    }

    pub(in crate::member) fn progress_reported(&mut self, reported: &[(ServerId, Zxid)]) {
        self.arbiter.progress_reported(self.membership.active().voters().map(|voter| voter.id), reported);
    }

    /// Records that this member serves, and how far its tree is. Unless this `is_last` in the role, the write may be left
    /// to a later call.
    pub(in crate::member) fn note_committed(
        &mut self,
        role: &Role,
        replica: &Replica,
        is_last: bool,
        cx: &mut Context<impl SharedTree>,
    ) {
        let applies = cx.settings.self_healing && cx.status.is_in_epoch();
        if !applies || (!is_last && !self.arbiter.may_save_committed(cx.now.ms())) {
            return;
        }

        let progress = role.leading().map_or_else(Vec::new, |leading| self.voters_progress(&leading.leader));
        self.progress_reported(&progress);

        let is_sound = replica.is_sound(cx);
        self.arbitrate(replica.extent(role.history()), cx, |arbiter, facts| {
            arbiter.note_serving(facts, is_sound, is_last)
        });
    }

    fn own_summary(
        &mut self,
        recipient: Option<ServerId>,
        role: &Role,
        replica: &Replica,
        cx: &mut Context<impl SharedTree>,
    ) -> Field {
        let extent = replica.extent(role.history());
        let mut summary = self.arbitrate(extent, cx, |arbiter, facts| arbiter.summary(facts, recipient));

        if let Some(write) = cx.shared.read(|tree| last_unapplied_write(role, tree)) {
            summary.last_write = write;
        }
        Field::Summary(summary.into())
    }

    /// The extension of a notification. A learner is no candidate, and its tree may be being replaced.
    pub(in crate::member) fn vote_extension(
        &mut self,
        to: ServerId,
        role: &Role,
        replica: &Replica,
        cx: &mut Context<impl SharedTree>,
    ) -> Option<Extension> {
        if !cx.settings.has_extension {
            return None;
        }
        if !cx.settings.self_healing || !matches!(role, Role::Looking(..) | Role::Leading(_)) {
            return Some(Extension(Vec::new()));
        }

        let mut fields = vec![self.own_summary(Some(to), role, replica, cx)];
        if matches!(role, Role::Looking(..)) {
            self.describe_tree(&mut fields, replica.extent(role.history()), cx);
        }
        Some(Extension(fields))
    }

    /// Adds this member's summary to the packets of discovery and to NEWLEADER.
    pub(in crate::member) fn with_summary(
        &mut self,
        link: LinkId,
        packet: Bytes,
        role: &Role,
        replica: &Replica,
        cx: &mut Context<impl SharedTree>,
    ) -> Bytes {
        let packet_kind = Reader::unlimited(&packet).int();
        let is_wanted = match packet_kind {
            Ok(kind::FOLLOWERINFO) => cx.settings.has_extension,
            Ok(kind::ACKEPOCH) => role.learning().is_some_and(|learning| learning.has_extension),
            Ok(kind::LEADERINFO | kind::NEWLEADER) => role.has_extended_learner(link),
            _ => false,
        };
        if !is_wanted || !cx.settings.self_healing {
            return packet;
        }

        let recipient = match link {
            LEADER => role.leader(self.me),
            _ => role.leading().and_then(|leading| leading.leader.member(link)),
        };
        let mut fields = vec![self.own_summary(recipient, role, replica, cx)];
        fields.extend(cx.shared.read(|tree| has_undecided_write(role, tree)).then_some(Field::UndecidedWrite));
        if packet_kind == Ok(kind::NEWLEADER)
            && let Some(session) = self.arbiter.last_old_session()
            && cx.shared.read(|tree| tree.sessions().contains_key(&session))
        {
            fields.push(Field::LastOldSession(session));
        }
        extension::attach(packet, &Extension(fields))
    }

    /// Shows a vote to the arbiter. Returns whether the peers need a review.
    pub(in crate::member) fn note_vote(
        &mut self,
        from: ServerId,
        notification: &Notification,
        extension: Option<&Extension>,
        role: &Role,
        replica: &Replica,
        cx: &mut Context<impl SharedTree>,
    ) -> bool {
        let Notification { state, vote, .. } = *notification;
        let is_voter = self.election.membership().is_voter(from);
        let is_heard = is_voter && !cx.status.is_in_epoch() && !role.has_file_job();
        let summary = extension.and_then(Extension::summary).filter(|_| reads_summaries(cx.settings));

        self.arbitrate(replica.extent(role.history()), cx, |arbiter, facts| {
            arbiter.server_seen(facts, from, is_voter, vote);
            if is_voter && matches!(role, Role::Looking(..)) {
                arbiter.voter_seen(state, vote);
            }
            match summary {
                _ if !is_heard => {}
                Some(summary) => arbiter.hear(facts, from, summary.clone()),
                None => arbiter.hear_no_summary(from, extension.is_some(), state == PeerState::Following),
            }
        });

        if is_heard
            && summary.is_some()
            && *notification.config != *self.election.membership().text().as_bytes()
            && parse(&notification.config).is_ok_and(|list| !list.members.contains_key(&self.me))
        {
            self.arbiter.note_outsider(from);
        }
        is_heard
    }

    /// Returns the notification as the election may see it. A vote for a refused candidate becomes the worst possible
    /// one, so that its round still counts.
    pub(in crate::member) fn screen_vote(
        &mut self,
        from: ServerId,
        notification: &Notification,
        settings: &Settings,
    ) -> Option<Notification> {
        if !settings.self_healing {
            return Some(notification.clone());
        }

        let Notification { state, vote, .. } = *notification;
        match self.arbiter.screen(from, state, vote) {
            Screening::Whole => Some(notification.clone()),
            Screening::RoundOnly => {
                Some(Notification { vote: Vote { zxid: Zxid::ZERO, epoch: -2, ..vote }, ..notification.clone() })
            }
            Screening::Nothing => None,
        }
    }

    /// Returns whether the summaries of its peers have changed the vote of this LOOKING member.
    pub(in crate::member) fn review_vote(&mut self, extent: Extent, cx: &mut Context<impl SharedTree>) -> bool {
        let candidate = self.election.vote().leader;
        self.arbitrate(extent, cx, |arbiter, facts| {
            let was_shunned = arbiter.shuns(candidate);
            arbiter.review(facts) || (!was_shunned && arbiter.shuns(candidate))
        })
    }
}

impl Leading {
    /// Looks at a packet of discovery before Zab does. Returns false if this server steps down for it.
    pub(in crate::member) fn examine_learner(
        &mut self,
        link: LinkId,
        packet: &Packet,
        quorum: &mut Quorum,
        replica: &Replica,
        cx: &mut Context<impl SharedTree>,
    ) -> bool {
        if !matches!(packet.kind, kind::FOLLOWERINFO | kind::ACKEPOCH) {
            return true;
        }
        let extent = replica.extent(self.leader.history());
        let peer = summary_in(packet, cx.settings);

        if let (kind::ACKEPOCH, Some(peer), Some(epoch)) = (packet.kind, &peer, self.leader.epoch()) {
            let shared =
                quorum.arbitrate(extent, cx, |arbiter, facts| arbiter.truncation_for(facts, epoch, peer, packet.zxid));
            self.learners.set_truncation(link, shared);
        }
        if let Some(peer) = peer.as_ref().filter(|peer| peer.standing != Standing::Damaged) {
            let is_incomplete = peer.standing == Standing::Incomplete;
            self.leader.introduce(link, Introduction { rank: peer.rank, is_incomplete });
        }

        let greeted = || Reader::unlimited(packet.data.as_deref()?).long().ok();
        let member = self.leader.member(link).or_else(greeted).unwrap_or(-1);
        if !self.leader.is_discovering() || !quorum.election.membership().is_voter(member) {
            return true;
        }

        let may_lead = quorum.election.membership().may_lead(member);
        let steps_down = quorum.arbitrate(extent, cx, |arbiter, facts| match &peer {
            None => packet.kind == kind::ACKEPOCH && arbiter.stock_voter_connected(packet.zxid),
            Some(peer) => {
                arbiter.hear(facts, member, peer.clone());
                let has_vote_changed = arbiter.review(facts);
                let is_better = may_lead && arbiter.is_better_leader(facts, member, peer);
                if is_better {
                    self.leader.note_newer_log(member, peer.rank);
                }
                has_vote_changed || is_better
            }
        });
        if steps_down {
            cx.end_role(format!("server.{member} has connected, and knows of transactions that this server lacks"));
        }
        !steps_down
    }
}

impl Learning {
    /// Looks at a packet of the leader before Zab does. Ends the role if the leader is refused.
    pub(in crate::member) fn examine_leader(
        &mut self,
        packet: &Packet,
        quorum: &mut Quorum,
        replica: &Replica,
        cx: &mut Context<impl SharedTree>,
    ) {
        if !cx.settings.self_healing || cx.status.is_in_epoch() {
            return;
        }

        let now_ms = cx.now.ms();
        if packet.kind == kind::SNAP && !quorum.check_leader(cx, |arbiter| arbiter.check_disputed_snapshot(now_ms)) {
            return;
        }

        let extent = replica.extent(self.learner.history());
        match packet.kind {
            kind::LEADERINFO => self.consider_offer(packet, quorum, extent, cx),
            kind::DIFF | kind::TRUNC | kind::SNAP => {
                self.snapshot = extension::attached(packet).find_map(|it| it.snapshot_head());
                quorum.arbitrate(extent, cx, |arbiter, facts| arbiter.sync_begins(facts, packet.kind == kind::DIFF));
            }
            kind::NEWLEADER => {
                if let Some(leader) = summary_in(packet, cx.settings) {
                    quorum.arbiter.sync_ends(&leader);
                }
                // Under a leader that ends no sessions, their clients resume them. No later election may end them then.
                quorum.arbiter.set_last_old_session(last_old_session_in(packet));
            }
            _ => {}
        }
    }

    fn consider_offer(
        &mut self,
        packet: &Packet,
        quorum: &mut Quorum,
        extent: Extent,
        cx: &mut Context<impl SharedTree>,
    ) {
        let leader = self.dial.leader;
        let offer = Offer {
            vote: Vote { leader, ..quorum.election.vote() },
            was_unanimous: quorum.election.was_unanimous() && !quorum.candidacy.has_lacked_candidate(),
            epoch: packet.zxid.0 >> 32,
            summary: summary_in(packet, cx.settings),
            lists: packet.server_lists().filter_map(|text| parse(text.as_bytes()).ok()).collect(),
            is_direct: quorum.dialler.learner_master() == leader,
            has_undecided_write: extension::attached(packet).any(|it| it.0.contains(&Field::UndecidedWrite)),
            is_for_observer: self.learner.observes(),
        };

        let answer = match quorum.arbitrate(extent, cx, |arbiter, facts| arbiter.consider_offer(facts, offer)) {
            Ok(answer) => answer,
            Err(Refusal { why, pause_ms }) => return cx.end_role_and_pause(why, pause_ms),
        };

        self.learner.claim_epoch(answer.epoch);
        if let Some(current) = answer.abstention {
            self.learner.abstain(current);
        }
        if answer.wants_snapshot {
            self.learner.want_copy();
        }
        if answer.forgets_epochs {
            self.epochs = Epochs { accepted: 0, current: 0 };
            self.learner.lower_accepted_epoch(0);
        }
    }
}
