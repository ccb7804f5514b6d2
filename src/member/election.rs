//! Drives the election. This is the only place that interprets its outputs.

use super::lifecycle::REPORT_INTERVAL_MS;
use super::role::{Leaderless, Looking, ReadOnly, Role};
use super::{Job, Output, SharedTree, Step};
use crate::config::Ensemble;
use crate::consensus::election::{self, Election, Notification, PeerState};
use crate::consensus::extension::Extension;
use crate::consensus::zab::ServerId;
use crate::telemetry::metrics;

/// How often voters without a connection are dialled. Votes are repeated after up to a minute, and a network that has
/// healed would otherwise wait for that.
const REDIAL_MS: i64 = 1_000;
/// The same at the start of an election. A proxy accepts a connection and closes it if its target does not answer,
/// and the notification on that connection is lost.
const EARLY_REDIAL_MS: i64 = 200;
/// An election that takes longer is not an ordinary fail-over: it slows down, and logs why it has no leader.
const ORDINARY_ELECTION_MS: i64 = 3_000;

impl<S: SharedTree> Step<'_, S> {
    /// Finds the next leader: the designated one, or by an election that begins no earlier than `not_before_ms`.
    pub(super) fn look(&mut self, leaderless: Leaderless, not_before_ms: i64) {
        let (last, epoch) = (leaderless.history.last(), leaderless.epochs.current);
        tracing::info!(%last, epoch, "LOOKING: starting leader election");
        self.member.metrics.readings.add(metrics::LOOKING_COUNT, 1);
        self.member.role = Role::Looking(leaderless, Looking::Pausing { until_ms: not_before_ms });
        match self.member.quorum().successor.take() {
            Some(leader) => self.appoint(leader),
            None => self.election_timeout(),
        }
    }

    fn appoint(&mut self, leader: ServerId) {
        self.member.quorum().election.hand_over(leader);
        self.elected(leader);
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(super) fn false_election(&mut self, leader: ServerId) {
        if matches!(self.member.role, Role::Looking(_, Looking::Voting { .. })) {
            self.appoint(leader);
        }
    }

    pub(super) fn election_timeout(&mut self) {
        let now_ms = self.now.ms();
        match &mut self.member.role {
            Role::Looking(_, Looking::Pausing { until_ms }) if now_ms >= *until_ms => self.begin_voting(),
            Role::Looking(_, Looking::Voting { since_ms, redial_ms, report_ms }) => {
                if now_ms >= *redial_ms {
                    let elapsed_ms = now_ms - *since_ms;
                    let after_ms = if elapsed_ms >= ORDINARY_ELECTION_MS { REDIAL_MS } else { EARLY_REDIAL_MS };
                    *redial_ms = now_ms + after_ms;
                    if now_ms >= *report_ms {
                        *report_ms = now_ms + REPORT_INTERVAL_MS;
                        self.emit(Output::NoQuorum { seconds: elapsed_ms / 1_000 });
                    }
                    self.emit(Output::RedialVoters { after_ms });
                }
                self.step_election(|election, out| election.tick(now_ms, out));
            }
            _ => {}
        }
    }

    fn begin_voting(&mut self) {
        let now_ms = self.now.ms();
        self.forget_lost_configuration();
        self.review_dispute();
        let Role::Looking(leaderless, looking) = &mut self.member.role else { unreachable!("the caller has checked") };
        let (redial_ms, report_ms) = (now_ms + EARLY_REDIAL_MS, now_ms + ORDINARY_ELECTION_MS);
        *looking = Looking::Voting { since_ms: now_ms, redial_ms, report_ms };
        if let Some(after_ms) = self.member.settings.read_only_after_ms.filter(|_| !self.member.is_partial) {
            leaderless.read_only = ReadOnly::DueAt(now_ms + after_ms);
        }
        let last = leaderless.history.last();
        assert!(leaderless.history.logged() >= last, "D9: the vote names {last}, which is not on disk");
        let (last, epoch) = self.member.quorum().arbiter.vote(last);
        self.step_election(|election, out| election.look(last, epoch, now_ms, out));
        let quorum = self.member.quorum();
        if let Some(failed) = quorum.failover.avoided_leader() {
            quorum.election.voter_unreachable(failed, now_ms);
        }
        self.read_oracle();
    }

    pub(super) fn vote_received(&mut self, from: ServerId, notification: &Notification, extension: Option<&Extension>) {
        self.member.quorum().arbiter.note_contact(from, self.now.ms());
        if self.extension_from_voter(from, extension) {
            return;
        }
        let now_ms = self.now.ms();
        self.tree_described(from, extension);
        if self.leave_if_faulty() {
            self.member.quorum().election.rest();
        }
        let Some(notification) = &self.screen_vote(from, notification, extension) else { return };
        let quorum = self.member.quorum();
        let voter = quorum.election.membership().is_voter(from).then_some(from);
        if voter.is_some() && quorum.failover.set_aside(from, notification) {
            return;
        }
        if quorum.arbiter.disputes.shuns(voter, notification, now_ms) {
            // Only a new round withdraws a vote.
            let candidate = quorum.election.vote().leader;
            if quorum.election.state() == PeerState::Looking && quorum.arbiter.disputes.is_supporter(candidate, now_ms)
            {
                let voters = quorum.election.membership().clone();
                self.restart_election(voters);
            }
            return;
        }
        // An operator who sets `leader.maxTimeToWaitForEpoch` has chosen how long a leader waits.
        if self.member.quorum().election.is_abandoned_by(from, notification)
            && self.member.settings.epoch_timeout_ms.is_none()
            && let Role::Leading(leading) = &mut self.member.role
        {
            leading.leader.elector_left(now_ms);
        }
        self.step_election(|election, out| election.receive(from, notification, now_ms, out));
    }

    /// This member begins to serve, and tells the voters that still vote for its last leader.
    pub(super) fn answer_ignored_votes(&mut self) {
        let now_ms = self.now.ms();
        for (from, notification) in self.member.quorum().failover.begin_role() {
            self.step_election(|election, out| election.receive(from, &notification, now_ms, out));
        }
    }

    /// The configuration has changed. An election that is running starts over.
    pub(super) fn restart_election(&mut self, voters: election::Membership) {
        let (last, now_ms) = (self.member.role.history().last(), self.now.ms());
        let (last, epoch) = self.member.quorum().arbiter.vote(last);
        self.step_election(|election, out| election.install(voters, last, epoch, now_ms, out));
    }

    fn step_election(&mut self, step: impl FnOnce(&mut Election, &mut Vec<election::Output>)) {
        let mut out = Vec::new();
        step(&mut self.member.quorum().election, &mut out);
        // A newer configuration restarts the election. The votes from before must not replace those of the restart.
        if out.iter().any(|output| matches!(output, election::Output::Newer(..))) {
            out.sort_by_key(|output| !matches!(output, election::Output::Send(..)));
        }
        for output in out {
            match output {
                election::Output::Send(to, notification) => {
                    let extension = self.vote_extension(to).map(|extension| self.describe_tree(extension));
                    self.emit(Output::SendVote { to, notification, extension });
                }
                election::Output::Decided(_, vote) => self.elected(vote.leader),
                election::Output::Newer(peer, ensemble) => self.newer_configuration(peer, *ensemble),
                election::Output::Differs(peer, why) => tracing::warn!(
                    peer,
                    why,
                    "a member disagrees about who the members are: make the server lines the same on all members, or \
                     the ensemble may elect no leader or two"
                ),
                election::Output::Deserted(_) => self.voter_is_looking(self.member.settings.epoch_timeout_ms),
                // A voter that knows of the hand-over connects at once. Apache ZooKeeper waits for the others until `initLimit`.
                election::Output::Unaware(_) => self.voter_is_looking(Some(self.member.settings.times.tick_ms)),
            }
        }
    }

    fn newer_configuration(&mut self, peer: ServerId, ensemble: Ensemble) {
        let version = format!("{:x}", ensemble.version);
        if self.member.engine.rules().reconfig {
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
        let (Role::Leading(leading), Some(timeout_ms)) = (&mut self.member.role, timeout_ms) else { return };
        let mut out = Vec::new();
        let quits = leading.leader.deserted(timeout_ms, self.now.ms(), &mut out);
        self.member.metrics.count_disloyal_voter(quits);
        self.perform(out);
    }

    fn elected(&mut self, leader: ServerId) {
        let Role::Looking(leaderless, looking) = self.member.role.take() else {
            unreachable!("server.{leader} was elected outside an election")
        };
        let took_ms = if let Looking::Voting { since_ms, .. } = looking { self.now.ms() - since_ms } else { 0 };
        // As in Apache ZooKeeper, only voters report it.
        if !self.member.quorum().membership.observes() {
            self.member.metrics.readings.record(metrics::ELECTION_TIME, took_ms);
        }
        let quorum = self.member.quorum();
        quorum.arbiter.note_elected(quorum.election.vote(), quorum.election.membership().voters());
        if leader == quorum.me && !quorum.arbiter.may_lead() {
            // Followers that have not noticed this server's restart still name it.
            quorum.election.rest();
            self.look(leaderless, self.now.ms() + self.member.settings.check_interval_ms);
        } else if leader == quorum.me {
            tracing::info!("LEADING - LEADER ELECTION TOOK - {took_ms} MS");
            self.lead(leaderless);
        } else {
            tracing::info!(leader, "FOLLOWING - LEADER ELECTION TOOK - {took_ms} MS");
            self.follow(leaderless, leader);
        }
    }

    /// Reads `oraclePath` in the roles that use it. The job is a barrier, so its answer is newer than every input so far.
    pub(super) fn read_oracle(&mut self) {
        if self.member.settings.oracle && matches!(self.member.role, Role::Looking(..) | Role::Leading(_)) {
            self.emit(Output::Job(Job::ReadOracle));
        }
    }

    pub(super) fn oracle_read(&mut self, grants: bool) {
        self.member.quorum().election.set_oracle(Some(grants));
        if let Role::Leading(leading) = &mut self.member.role {
            let mut out = Vec::new();
            leading.leader.hear_oracle(grants && !self.member.is_partial, self.now.ms(), &mut out);
            self.perform(out);
            self.check_role();
        }
    }
}
