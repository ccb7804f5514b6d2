//! Drives the election. This is the only place that interprets its outputs.

use super::Step;
use super::lifecycle::REPORT_INTERVAL_MS;
use crate::arbiter::Arbiter;
use crate::config::Ensemble;
use crate::consensus::election::{self, Election, Notification, PeerState};
use crate::consensus::extension::{Extension, Field};
use crate::consensus::zab::ServerId;
use crate::member::context::Context;
use crate::member::quorum::Quorum;
use crate::member::quorum::candidacy;
use crate::member::role::dial::Dial;
use crate::member::role::{Leaderless, Looking, Phase, ReadOnly, Role, Stage};
use crate::member::{Job, Output, SharedTree};
use crate::mutant::{self, Mutant};
use crate::telemetry::metrics;
use crate::wire::proto::Zxid;

/// How often voters without a connection are dialled. Votes are repeated after up to a minute, and a network that has
/// healed would otherwise wait for that.
const REDIAL_MS: i64 = 1_000;
/// The same at the start of an election. A proxy accepts a connection and closes it if its target does not answer,
/// and the notification on that connection is lost.
const EARLY_REDIAL_MS: i64 = 200;
/// An election that takes longer is not an ordinary fail-over: it slows down, and logs why it has no leader.
const ORDINARY_ELECTION_MS: i64 = 3_000;
/// How often a leader that waits for a quorum tells the missing voters that it leads.
const ANNOUNCEMENT_MS: i64 = 1_000;

impl Looking {
    fn voting(now_ms: i64) -> Looking {
        Looking::Voting {
            since_ms: now_ms,
            redial_ms: now_ms + EARLY_REDIAL_MS,
            report_ms: now_ms + ORDINARY_ELECTION_MS,
        }
    }

    fn redial_if_due(&mut self, cx: &mut Context<impl SharedTree>) {
        let now_ms = cx.now.ms();
        let Looking::Voting { since_ms, redial_ms, report_ms } = self else { return };
        if now_ms < *redial_ms {
            return;
        }

        let elapsed_ms = now_ms - *since_ms;
        if now_ms >= *report_ms {
            *report_ms = now_ms + REPORT_INTERVAL_MS;
            cx.emit(Output::NoQuorum { seconds: elapsed_ms / 1_000 });
        }

        let after_ms = if elapsed_ms >= ORDINARY_ELECTION_MS { REDIAL_MS } else { EARLY_REDIAL_MS };
        *redial_ms = now_ms + after_ms;
        cx.emit(Output::RedialVoters { after_ms });
    }
}

impl Quorum {
    /// This `role` ends.
    pub(super) fn note_failure_to_serve(&mut self, role: &Role) {
        let failed = role.leading().filter(|leading| matches!(leading.phase, Phase::Establishing));
        self.candidacy.end_role(failed.is_some());

        if let Some(newer) = failed.and_then(|leading| leading.leader.newer_log())
            && !self.arbiter.shuns(newer.voter)
            && !mutant::is(Mutant::NewerLogForgotten)
        {
            self.election.await_vote(newer.voter, newer.rank);
        }
    }

    /// Decides whether this member, whose log ends at `last`, stands back. Tells the election only if it begins to.
    fn stand_back_if_due(&mut self, last: Zxid, now_ms: i64) -> bool {
        let Quorum { candidacy, election, arbiter, .. } = self;
        let (zxid, epoch) = arbiter.vote(last);
        let is_ordinary = arbiter.leads_unchanged() && arbiter.may_lead() && arbiter.disputes.opponent().is_none();
        let facts = candidacy::Facts {
            log: is_ordinary.then_some((epoch, zxid)),
            voters: election.membership(),
            supports: &|id| !arbiter.shuns(id),
        };

        let Some(substitute) = candidacy.review(&facts, now_ms) else { return false };
        if !election.stands_back() {
            tracing::warn!(
                substitute,
                "standing back in this election, because this server won the last one and did not get to serve"
            );
        }
        election.stand_back();
        true
    }

    /// Whether the leader that this member tries to join has given up, and votes again. Its port may not show that.
    fn has_leader_given_up(&self, from: ServerId, notification: &Notification, role: &Role) -> bool {
        let is_waiting = role.learning().is_none_or(|learning| learning.stage == Stage::Greeting);
        let is_later = notification.state == PeerState::Looking && notification.vote.round > self.election.vote().round;

        from != self.me && role.leader(self.me) == Some(from) && is_waiting && is_later
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// Finds the next leader: the designated one, or by an election that begins no earlier than `not_before_ms`.
    pub(super) fn look(&mut self, leaderless: Leaderless, not_before_ms: i64) {
        let last = leaderless.history.last();
        let epoch = leaderless.epochs.current;
        tracing::info!(%last, epoch, "LOOKING: starting leader election");
        self.cx.metrics.readings.add(metrics::LOOKING_COUNT, 1);

        *self.role = Role::Looking(leaderless, Looking::Pausing { until_ms: not_before_ms });
        if let Some(quorum) = self.quorum
            && let Some(leader) = quorum.successor.take()
        {
            quorum.election.hand_over(leader);
            self.elected(leader);
        } else {
            self.election_timeout();
        }
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(super) fn false_election(&mut self, leader: ServerId) {
        if let (Role::Looking(_, Looking::Voting { .. }), Some(quorum)) = (&self.role, &mut self.quorum) {
            quorum.election.hand_over(leader);
            self.elected(leader);
        }
    }

    pub(super) fn election_timeout(&mut self) {
        let now_ms = self.cx.now.ms();
        match self.role {
            Role::Looking(_, Looking::Pausing { until_ms }) if now_ms >= *until_ms => self.begin_voting(),
            Role::Looking(_, voting @ Looking::Voting { .. }) => {
                voting.redial_if_due(&mut self.cx);
                self.review_candidacy();
                self.step_election(|election, out| election.tick(now_ms, out));
            }
            _ => {}
        }
    }

    fn begin_voting(&mut self) {
        let now_ms = self.cx.now.ms();
        self.forget_lost_configuration();
        self.review_dispute();

        let (Role::Looking(leaderless, looking), Some(quorum)) = (&mut self.role, &mut self.quorum) else {
            unreachable!("the caller has checked")
        };
        *looking = Looking::voting(now_ms);
        if let Some(after_ms) = self.cx.settings.read_only_after_ms.filter(|_| !self.replica.is_partial) {
            leaderless.read_only = ReadOnly::DueAt(now_ms + after_ms);
        }

        let last = leaderless.history.last();
        assert!(leaderless.history.logged() >= last, "D9: the vote names {last}, which is not on disk");
        quorum.candidacy.begin_voting(now_ms);
        quorum.stand_back_if_due(last, now_ms);

        let (last, epoch) = quorum.arbiter.vote(last);
        self.step_election(|election, out| election.look(last, epoch, now_ms, out));

        if let Some(quorum) = self.quorum
            && let Some(failed) = quorum.failover.avoided_leader()
        {
            quorum.election.voter_unreachable(failed, now_ms);
        }
        self.read_oracle();
    }

    pub(super) fn vote_received(&mut self, from: ServerId, notification: &Notification, extension: Option<&Extension>) {
        let Some(quorum) = self.quorum else { return };
        quorum.note_contact(from, notification.state, extension, self.cx.now);
        if from != quorum.me && quorum.election.membership().is_voter(from) {
            quorum.candidacy.hear(from, notification, extension, self.cx.now.ms());
        }

        // A notification with a report is only its carrier.
        if let Some(report) = extension.filter(|extension| extension.voter_report().is_some()) {
            return self.report_received(from, report);
        }

        if notification.nominates(quorum.me, self.role.history().last()) && quorum.placement.nominated_by(from) {
            let epoch = self.cx.status.last_epoch_start.epoch().into();
            self.clients.succession.named(epoch, self.cx.now.ms() + self.cx.settings.times.sync_ms);
        }

        if extension.and_then(Extension::did_not_serve).is_some()
            && quorum.has_leader_given_up(from, notification, self.role)
        {
            // The vote is kept for the next election.
            quorum.election.rest();
            self.cx.end_role("it did not get to serve, and has begun another election");
        }

        if let Some(extension) = extension
            && quorum.tree_described(from, extension, self.role, &self.cx)
        {
            // A dispute is decided by the fingerprints at the ends of the logs, and only a new round sends this member's.
            let is_disputed = extension.0.iter().any(|field| matches!(field, Field::Dispute(_)));
            if is_disputed && matches!(self.role, Role::Looking(..)) && self.apply_whole_log() {
                self.restart_election(None);
            }
            self.review_dispute();
        }
        if self.leave_if_faulty()
            && let Some(quorum) = self.quorum
        {
            quorum.election.rest();
        }

        if self.cx.settings.self_healing
            && let Some(quorum) = self.quorum
            && quorum.note_vote(from, notification, extension, self.role, self.replica, &mut self.cx)
        {
            self.review_peers();
        }
        self.review_candidacy();
        self.count_vote(from, notification);
    }

    /// Runs before a vote is counted, and with the timers of the election.
    pub(super) fn review_candidacy(&mut self) {
        let (Role::Looking(leaderless, Looking::Voting { .. }), Some(quorum)) = (&self.role, &mut self.quorum) else {
            return;
        };
        let now_ms = self.cx.now.ms();
        let stood_back = quorum.election.stands_back();
        let stands_back = quorum.stand_back_if_due(leaderless.history.last(), now_ms);

        if stood_back && !stands_back {
            self.step_election(|election, out| election.stand_again(now_ms, out));
        } else if stands_back && !stood_back && quorum.election.vote().leader == quorum.me {
            // Only a new round withdraws a vote.
            self.restart_election(None);
        }
    }

    /// Passes a vote to the election, unless the arbiter or the failover objects to its candidate.
    fn count_vote(&mut self, from: ServerId, notification: &Notification) {
        let now_ms = self.cx.now.ms();
        let Some(quorum) = self.quorum else { return };
        let Some(notification) = &quorum.screen_vote(from, notification, self.cx.settings) else { return };

        let Quorum { election, failover, arbiter, .. } = quorum;
        let voter = election.membership().is_voter(from).then_some(from);
        if voter.is_some() && !notification.vote.stands_back() && failover.set_aside(from, notification) {
            return;
        }

        if arbiter.disputes.shuns(voter, notification, now_ms) {
            // Only a new round withdraws a vote.
            if election.state() == PeerState::Looking && arbiter.disputes.is_supporter(election.vote().leader, now_ms) {
                self.restart_election(None);
            }
            return;
        }

        // An operator who sets `leader.maxTimeToWaitForEpoch` has chosen how long a leader waits.
        if election.is_abandoned_by(from, notification)
            && self.cx.settings.epoch_timeout_ms.is_none()
            && let Role::Leading(leading) = self.role
        {
            leading.leader.elector_left(now_ms);
        }
        self.step_election(|election, out| election.receive(from, notification, now_ms, out));
    }

    /// Until a leader's history is fixed, a peer's summary can change this member's vote. Only a new round withdraws one.
    pub(super) fn review_peers(&mut self) {
        let extent = self.replica.extent(self.role.history());
        match (&self.role, &mut self.quorum) {
            (Role::Looking(..), Some(quorum)) => {
                let has_changed = quorum.review_vote(extent, &mut self.cx);
                if has_changed {
                    self.restart_election(None);
                }
            }
            (Role::Leading(leading), Some(quorum)) if leading.leader.is_discovering() => {
                let has_changed = quorum.arbitrate(extent, &mut self.cx, Arbiter::review);
                if has_changed {
                    self.cx.end_role("another voter's history has changed this server's vote");
                }
            }
            _ => {}
        }
    }

    /// Runs with each vote and with the periodic checks.
    pub(in crate::member) fn review_dispute(&mut self) {
        match (&self.role, &mut self.quorum) {
            (Role::Leading(_), Some(quorum)) => quorum.arbiter.disputes.note_leading(),
            (Role::Looking(leaderless, looking), Some(quorum)) => {
                let has_changed = quorum.review_dispute(leaderless.history.last(), &self.cx);
                if has_changed && matches!(looking, Looking::Voting { .. }) {
                    self.restart_election(None);
                }
            }
            _ => {}
        }
    }

    /// This member begins to serve, and tells the voters that still vote for its last leader.
    pub(super) fn answer_ignored_votes(&mut self) {
        let Some(quorum) = self.quorum else { return };
        let now_ms = self.cx.now.ms();

        for (from, notification) in quorum.failover.begin_role() {
            self.step_election(|election, out| election.receive(from, &notification, now_ms, out));
        }
    }

    /// A leader can miss that its voters have elected another, because a notification is lost with its connection, or
    /// replaced by the next one. It learns that from the other leader's answer to an announcement.
    pub(super) fn announce_leadership_if_due(&mut self) {
        let now_ms = self.cx.now.ms();
        let Role::Leading(leading) = self.role else { return };
        if now_ms - leading.announced_ms < ANNOUNCEMENT_MS || !leading.leader.awaits_connections() {
            return;
        }

        leading.announced_ms = now_ms;
        for voter in leading.leader.missing_voters() {
            self.step_election(|election, out| election.repeat_leading(voter, out));
        }
    }

    /// An election that is running starts over, with `new_voters` if the configuration has changed.
    pub(super) fn restart_election(&mut self, new_voters: Option<election::Membership>) {
        let Some(quorum) = self.quorum else { return };
        let voters = new_voters.unwrap_or_else(|| quorum.election.membership().clone());
        let (last, epoch) = quorum.arbiter.vote(self.role.history().last());

        let now_ms = self.cx.now.ms();
        self.step_election(|election, out| election.install(voters, last, epoch, now_ms, out));
    }

    pub(super) fn step_election(&mut self, step: impl FnOnce(&mut Election, &mut Vec<election::Output>)) {
        let Some(quorum) = self.quorum else { return };
        let mut out = Vec::new();
        step(&mut quorum.election, &mut out);

        // A newer configuration restarts the election. The votes from before must not replace those of the restart.
        if out.iter().any(|output| matches!(output, election::Output::Newer(..))) {
            out.sort_by_key(|output| !matches!(output, election::Output::Send(..)));
        }
        out.into_iter().for_each(|output| self.perform_election(output));
    }

    fn perform_election(&mut self, output: election::Output) {
        let Some(quorum) = self.quorum else { return };
        match output {
            election::Output::Send(to, notification) => {
                let mut extension = quorum.vote_extension(to, self.role, self.replica, &mut self.cx);
                if let Some(Extension(fields)) = extension.as_mut().filter(|_| quorum.candidacy.did_not_serve()) {
                    fields.push(Field::DidNotServe { stands_back: quorum.election.stands_back() });
                }
                self.cx.emit(Output::SendVote { to, notification, extension });
            }
            election::Output::Decided(_, vote) => self.elected(vote.leader),
            election::Output::Newer(peer, ensemble) => self.newer_configuration(peer, *ensemble),
            election::Output::Differs(peer, why) => {
                tracing::warn!(
                    peer,
                    why,
                    "a member disagrees about who the members are: make the server lines the same on all members, or \
                     the ensemble may elect no leader or two"
                );
            }
            election::Output::Deserted(_) => self.voter_is_looking(self.cx.settings.epoch_timeout_ms),
            // A voter that knows of the hand-over connects at once. Apache ZooKeeper waits for the others until `initLimit`.
            election::Output::Unaware(_) => self.voter_is_looking(Some(self.cx.settings.times.tick_ms)),
        }
    }

    fn newer_configuration(&mut self, peer: ServerId, ensemble: Ensemble) {
        let version = format!("{:x}", ensemble.version);
        if self.clients.engine.rules().reconfig {
            tracing::info!(peer, version, "adopting the newer configuration of another member");
            self.activate_configuration(ensemble, -1);
        } else {
            tracing::warn!(
                peer,
                version,
                "ignoring the newer configuration of another member because reconfigEnabled is false here; set it to the \
                 same value on all members"
            );
        }
    }

    /// A leader that has had no epoch for `timeout_ms` steps down, because the others may have elected another.
    fn voter_is_looking(&mut self, timeout_ms: Option<i64>) {
        let (Role::Leading(leading), Some(timeout_ms)) = (&mut self.role, timeout_ms) else { return };

        let mut out = Vec::new();
        let quits = leading.leader.deserted(timeout_ms, self.cx.now.ms(), &mut out);
        self.cx.metrics.count_disloyal_voter(quits);
        self.perform(out);
    }

    fn elected(&mut self, leader: ServerId) {
        // A leader's whole log is the history of its epoch.
        if self.quorum.as_ref().is_some_and(|quorum| leader == quorum.me) {
            self.apply_whole_log();
        }

        let (Role::Looking(leaderless, looking), Some(quorum)) = (self.role.take(), &mut self.quorum) else {
            unreachable!("server.{leader} was elected outside an election")
        };

        let took_ms = if let Looking::Voting { since_ms, .. } = looking { self.cx.now.ms() - since_ms } else { 0 };
        // As in Apache ZooKeeper, only voters report it.
        if !quorum.membership.observes() {
            self.cx.metrics.readings.record(metrics::ELECTION_TIME, took_ms);
        }
        quorum.candidacy.end_election();
        quorum.arbiter.note_elected(quorum.election.vote(), quorum.election.membership().voters());

        if leader != quorum.me {
            tracing::info!(leader, "FOLLOWING - LEADER ELECTION TOOK - {took_ms} MS");
            *self.role = Role::Connecting(leaderless, Dial::new(leader, quorum, &mut self.cx));
        } else if quorum.arbiter.may_lead() {
            tracing::info!("LEADING - LEADER ELECTION TOOK - {took_ms} MS");
            self.lead(leaderless);
        } else {
            // Followers that have not noticed this server's restart still name it.
            quorum.election.rest();
            self.look(leaderless, self.cx.now.ms() + self.cx.settings.check_interval_ms);
        }
    }

    /// Reads `oraclePath` in the roles that use it. The job is a barrier, so its answer is newer than every input so far.
    pub(super) fn read_oracle(&mut self) {
        if self.cx.settings.oracle && matches!(self.role, Role::Looking(..) | Role::Leading(_)) {
            self.cx.emit(Output::Job(Job::ReadOracle));
        }
    }

    pub(super) fn oracle_read(&mut self, grants: bool) {
        let Some(quorum) = self.quorum else { return };
        quorum.election.set_oracle(Some(grants));

        if let Role::Leading(leading) = self.role {
            let mut out = Vec::new();
            leading.leader.hear_oracle(grants && !self.replica.is_partial, self.cx.now.ms(), &mut out);
            self.perform(out);
            self.check_role();
        }
    }
}
