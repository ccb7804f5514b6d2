//! Collects the facts on which failover and health decide. Must not change any state.

use crate::consensus::extension::{LeaderReport, Leadership};
use crate::consensus::zab::Voters;
use crate::member::health::{self, Health, LearnerFacts};
use crate::member::role::{Leading, Role};
use crate::member::{Member, Mode, Now, Quorum, failover};

/// When the voters of a quorum had all last sent a packet to this leader.
fn quorum_heard_ms(leading: &Leading, quorum: &Quorum) -> i64 {
    let voters = Voters::of(quorum.membership.active());
    let has_sent = |id, since_ms| id == quorum.me || leading.contacts_ms.get(&id).is_some_and(|ms| *ms >= since_ms);

    let times = leading.contacts_ms.values().copied().filter(|ms| voters.is_quorum(|id| has_sent(id, *ms)));
    times.fold(leading.rounds.answered_ms(), i64::max)
}

impl Member {
    pub fn health(&self, now: Now) -> Health {
        let Some(quorum) = &self.quorum else { return Health { read_age_ms: Some(0), ..Health::default() } };
        let facts = self.health_facts(quorum, now);
        let (broken, _) = quorum.reports.broken_links(now);
        let voters = quorum.membership.active().voters().map(|voter| voter.id);

        Health {
            sick: quorum.vitals.sicknesses(&facts, &quorum.reports, now),
            withdrawn: quorum.vitals.obstacle(&facts),
            election_peers: Some(voters.filter(|id| *id != quorum.me && !broken.contains(id)).collect()),
            read_age_ms: self.read_age_ms(now.ms()),
        }
    }

    pub(in crate::member) fn read_age_ms(&self, now_ms: i64) -> Option<i64> {
        self.leases.proven_ms().filter(|_| self.is_in_epoch()).map(|proven_ms| now_ms - proven_ms)
    }

    /// When the tree was last known to be current.
    pub(super) fn current_ms(&self) -> i64 {
        self.leases.proven_ms().unwrap_or(0).max(self.status.serving_since_ms)
    }

    /// The last contact with a working leader or, on the leader, with a quorum. `None` outside an epoch.
    fn heard_ms(&self) -> Option<i64> {
        let quorum = self.quorum.as_ref().filter(|_| self.is_in_epoch())?;
        let heard_ms = match &self.role {
            Role::Leading(leading) => quorum_heard_ms(leading, quorum),
            role => role.learning()?.news.heard_ms(),
        };

        Some(heard_ms.max(quorum.reading_since_ms).max(self.status.serving_since_ms))
    }

    fn silence_ms(&self, now: Now) -> i64 {
        self.heard_ms().map_or(0, |heard_ms| now.silence_ms(heard_ms))
    }

    /// The leader timeout that this member's sessions need and, on a leader, those of its learners.
    pub(in crate::member) fn needed_leader_timeout_ms(&self) -> i64 {
        self.leader_timeout_for(self.leases.round_trip_ms())
    }

    /// The leader timeout that a learner asks for. A heartbeat that is still unanswered shows a new lag one round trip
    /// sooner. If the cause is a frozen leader instead, that leader does not pass the request on.
    pub(in crate::member) fn requested_leader_timeout_ms(&self, now_ms: i64) -> i64 {
        let waited_ms = self.leases.answered_ms().map_or(0, |ms| now_ms - ms - 2 * self.settings.health.heartbeat_ms);

        self.leader_timeout_for(self.leases.round_trip_ms().max(waited_ms))
    }

    fn leader_timeout_for(&self, round_trip_ms: i64) -> i64 {
        // Replacing a file takes two fsyncs.
        let step_ms = round_trip_ms + self.quorum.as_ref().map_or(0, |quorum| 2 * quorum.disk.delay_ms());
        let own_ms =
            failover::needed_timeout_ms(step_ms, self.settings.health, |ms| self.leases.longest_timeout_below(ms));

        own_ms.max(self.role.leading().map_or(0, |leading| leading.claims.needed_leader_timeout_ms()))
    }

    pub(super) fn failover_facts(&self) -> Option<failover::Facts> {
        let learning = self.role.learning();
        let needed_ms = match learning {
            // A stock leader is silent for half a tick between its pings.
            Some(learning) if !learning.has_extension => self.settings.times.sync_ms * 3 / 4,
            Some(learning) => learning
                .news
                .leader_timeout_ms
                .max(self.needed_leader_timeout_ms())
                .min(self.settings.times.sync_ms / 2),
            None => 0,
        };

        Some(failover::Facts {
            heard_ms: self.heard_ms()?,
            leadership: Leadership { leader: self.elected()?, epoch: self.epoch() },
            serving_since_ms: self.status.serving_since_ms,
            proven_ms: self.current_ms(),
            timeout_ms: self.settings.health.leader_timeout_ms.max(needed_ms),
            may_depose: self.mode() == Mode::Following && learning.is_some_and(|it| it.news.report.is_replaceable),
            voters: Voters::of(self.quorum.as_ref()?.membership.active()),
        })
    }

    pub(super) fn health_facts(&self, quorum: &Quorum, now: Now) -> health::Facts {
        let extended = self.role.learning().filter(|learning| learning.has_extension);
        let has_prompt_leader =
            extended.is_some_and(|it| it.news.shows_quorum_within(self.settings.health.unit_ms, now));

        let learners = self.role.leading().into_iter().flat_map(|leading| {
            leading.claims.heartbeats().filter_map(move |(link, heartbeat, received_ms)| {
                let silence_ms = now.silence_ms(received_ms.max(quorum.reading_since_ms));
                Some(LearnerFacts { member: leading.leader.member(link)?, causes: heartbeat.causes, silence_ms })
            })
        });

        health::Facts {
            current_ms: self.is_in_epoch().then(|| self.current_ms()),
            silence_ms: self.silence_ms(now),
            waits_for_log: !self.wants_packets() || self.leases.can_renew(self.role.history().last()),
            is_disk_trailing: quorum.disk.is_sick(),
            log_wait_ms: quorum.disk.stalled_ms(now.ms()),
            dialling_ms: if let Role::Connecting(_, dial) = &self.role { dial.elapsed_ms(now.ms()) } else { 0 },
            others_serve: has_prompt_leader || quorum.reports.serving_epoch(now.ms()) > 0,
            learners: learners.collect(),
        }
    }

    /// This leader's status, or the last one that this learner has received.
    pub(in crate::member) fn leader_report(&self, now: Now) -> Option<LeaderReport> {
        let quorum = self.quorum.as_ref()?;
        let Some(leading) = self.role.leading() else { return Some(self.role.learning()?.news.report.clone()) };
        let is_live = |received_ms| now.silence_ms(received_ms) < self.settings.health.unit_ms;
        let live = leading.claims.heartbeats().filter(|(.., received_ms)| is_live(*received_ms));
        let is_stock = |link| leading.leader.member(link).is_some() && !leading.learners.has_extension(link);

        Some(LeaderReport {
            lacks_quorum: self.silence_ms(now) >= self.settings.health.leader_timeout_ms,
            is_replaceable: !leading.learners.links().any(is_stock)
                && !leading.claims.heartbeats().any(|(_, heartbeat, _)| heartbeat.has_stock_observers),
            commit_wait_ms: quorum.disk.commit_wait_ms(),
            live: live.filter_map(|(link, ..)| leading.leader.member(link)).chain([quorum.me]).collect(),
        })
    }
}
