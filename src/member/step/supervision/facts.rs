//! Collects the facts on which failover and health decide. Must not change any state.

use crate::consensus::extension::{LeaderReport, Leadership};
use crate::consensus::zab::Voters;
use crate::member::clients::lease::Leases;
use crate::member::quorum::Quorum;
use crate::member::quorum::failover;
use crate::member::quorum::health::{self, Cause, Health, LearnerFacts, Sickness};
use crate::member::quorum::hold_watch::{self, Activity};
use crate::member::quorum::join_watch;
use crate::member::role::{Leading, Role};
use crate::member::{Member, Mode, Now, Settings, Status};

/// When the voters of a quorum had all last sent a packet to this leader.
fn quorum_heard_ms(leading: &Leading, quorum: &Quorum) -> i64 {
    let voters = Voters::of(quorum.membership.active());
    let has_sent = |id, since_ms| id == quorum.me || leading.contacts_ms.get(&id).is_some_and(|ms| *ms >= since_ms);

    let times = leading.contacts_ms.values().copied().filter(|ms| voters.is_quorum(|id| has_sent(id, *ms)));
    times.fold(leading.rounds.answered_ms(), i64::max)
}

impl Member {
    /// `None` on a standalone server.
    pub(in crate::member) fn view(&self, now: Now) -> Option<View<'_>> {
        Some(View {
            role: &self.role,
            quorum: self.quorum.as_ref()?,
            leases: &self.clients.leases,
            status: &self.status,
            settings: &self.settings,
            is_blocked: self.is_blocked(),
            now,
        })
    }

    pub(crate) fn health(&self, now: Now) -> Health {
        let Some(view @ View { quorum, .. }) = self.view(now) else {
            return self.standalone_health(now);
        };
        let facts = view.health_facts();
        let (broken, _) = quorum.reports.broken_links(now);
        let voters = quorum.membership.active().voters().map(|voter| voter.id);

        Health {
            sick: quorum.vitals.sicknesses(&facts, &quorum.reports, now),
            withdrawn: quorum.vitals.obstacle(&facts),
            election_peers: Some(voters.filter(|id| *id != quorum.me && !broken.contains(id)).collect()),
            read_age_ms: view.leases.read_age_ms(&self.status, now),
        }
    }

    /// A standalone server never withdraws. Its reads are current, and its clients have no better server.
    fn standalone_health(&self, now: Now) -> Health {
        let is_stalled = self.replica.log_stall.is_stalled(self.settings.health, now);
        let sickness = is_stalled.then_some(Sickness { member: 0, cause: Cause::Disk });

        Health { sick: Vec::from_iter(sickness), read_age_ms: Some(0), ..Health::default() }
    }
}

impl Quorum {
    /// From when the silence of a peer counts that was last heard at `heard_ms`. `None` outside an epoch.
    fn silent_since_ms(&self, heard_ms: i64, status: &Status) -> Option<i64> {
        status.is_in_epoch().then(|| heard_ms.max(self.reading_since_ms).max(status.serving_since_ms))
    }

    /// The leader timeout that this member's sessions need.
    pub(in crate::member) fn leader_timeout_for(
        &self,
        round_trip_ms: i64,
        leases: &Leases,
        settings: &Settings,
    ) -> i64 {
        // Replacing a file takes two fsyncs.
        let step_ms = round_trip_ms + 2 * self.disk.delay_ms();
        failover::needed_timeout_ms(step_ms, settings.health, |ms| leases.longest_timeout_below(ms))
    }
}

impl Leading {
    pub(in crate::member) fn report(
        &self,
        quorum: &Quorum,
        status: &Status,
        settings: &Settings,
        now: Now,
    ) -> LeaderReport {
        let heard_ms = quorum.silent_since_ms(quorum_heard_ms(self, quorum), status);
        let silence_ms = heard_ms.map_or(0, |heard_ms| now.silence_ms(heard_ms));

        let is_live = |received_ms| now.silence_ms(received_ms) < settings.health.unit_ms;
        let live = self.claims.heartbeats().filter(|(.., received_ms)| is_live(*received_ms));
        let is_stock = |link| self.leader.member(link).is_some() && !self.learners.has_extension(link);

        LeaderReport {
            lacks_quorum: silence_ms >= settings.health.leader_timeout_ms,
            is_replaceable: !self.learners.links().any(is_stock)
                && !self.claims.heartbeats().any(|(_, heartbeat, _)| heartbeat.has_stock_observers),
            commit_wait_ms: quorum.disk.commit_wait_ms(),
            live: live.filter_map(|(link, ..)| self.leader.member(link)).chain([quorum.me]).collect(),
        }
    }
}

/// Read access to the state from which the facts are taken, for a step and for a driver's questions.
#[derive(Clone, Copy)]
pub(in crate::member) struct View<'a> {
    pub role: &'a Role,
    pub quorum: &'a Quorum,
    pub leases: &'a Leases,
    pub status: &'a Status,
    pub settings: &'a Settings,
    pub is_blocked: bool,
    pub now: Now,
}

impl View<'_> {
    /// When the tree was last known to be current.
    pub(super) fn current_ms(&self) -> i64 {
        self.leases.proven_ms().unwrap_or(0).max(self.status.serving_since_ms)
    }

    /// The last contact with a working leader or, on the leader, with a quorum. `None` outside an epoch.
    fn heard_ms(&self) -> Option<i64> {
        let heard_ms = match self.role {
            Role::Leading(leading) => quorum_heard_ms(leading, self.quorum),
            role => role.learning()?.news.heard_ms(),
        };

        self.quorum.silent_since_ms(heard_ms, self.status)
    }

    /// Whether this member serves under that leader or, between two epochs, has not served under a later one.
    pub(super) fn is_current(&self, Leadership { leader, epoch }: Leadership) -> bool {
        let is_latest = match self.status.is_in_epoch() {
            true => self.status.epoch() == epoch && self.role.leader(self.quorum.me) == Some(leader),
            false => i64::from(self.status.last_epoch_start.epoch()) <= epoch,
        };

        is_latest && self.quorum.election.membership().is_voter(leader)
    }

    /// How long the leader says that its commits take. `None` if this member cannot compare its log with the quorum.
    pub(super) fn leaders_wait_ms(&self) -> Option<i64> {
        match self.role {
            _ if !self.status.is_in_epoch() => None,
            Role::Learning(learning) if learning.learner.observes() && !learning.has_extension => None,
            Role::Learning(learning) => Some(learning.news.report.commit_wait_ms),
            _ => Some(0),
        }
    }

    pub(super) fn failover_facts(&self) -> Option<failover::Facts> {
        let View { role, quorum, leases, status, settings, .. } = *self;
        let learning = role.learning();
        let needed_ms = match learning {
            // A stock leader is silent for half a tick between its pings.
            Some(learning) if !learning.has_extension => settings.times.sync_ms * 3 / 4,
            Some(learning) => {
                let round_trip_ms = leases.round_trip_ms().max(quorum.failover.round_trip_ms());
                let own_ms = quorum.leader_timeout_for(round_trip_ms, leases, settings);
                learning.news.leader_timeout_ms.max(own_ms).min(settings.times.sync_ms / 2)
            }
            None => 0,
        };

        Some(failover::Facts {
            heard_ms: self.heard_ms()?,
            leadership: Leadership { leader: role.leader(quorum.me)?, epoch: status.epoch() },
            serving_since_ms: status.serving_since_ms,
            proven_ms: self.current_ms(),
            timeout_ms: settings.health.leader_timeout_ms.max(needed_ms),
            may_depose: role.mode() == Mode::Following && learning.is_some_and(|it| it.news.report.is_replaceable),
            voters: Voters::of(quorum.membership.active()),
        })
    }

    /// `None` unless this member has elected another server, and has no proof yet that this server leads.
    pub(super) fn join_facts(&self) -> Option<join_watch::Facts> {
        let View { role, quorum, leases, settings, .. } = *self;
        let (leader, received_ms) = match role {
            Role::Connecting(_, dial) => (dial.leader, 0),
            Role::Learning(learning) if learning.serves() && leases.proven_ms().is_some() => return None,
            Role::Learning(learning) => (learning.dial.leader, learning.news.received_ms),
            _ => return None,
        };
        let needed_ms = quorum.leader_timeout_for(leases.round_trip_ms(), leases, settings);

        Some(join_watch::Facts {
            leader,
            heard_ms: received_ms.max(quorum.reading_since_ms),
            timeout_ms: settings.health.leader_timeout_ms.max(needed_ms.min(settings.times.sync_ms / 2)),
            voters: Voters::of(quorum.membership.active()),
        })
    }

    pub(super) fn health_facts(&self) -> health::Facts {
        let View { role, quorum, leases, status, settings, is_blocked, now } = *self;
        let extended = role.learning().filter(|learning| learning.has_extension);
        let has_prompt_leader = extended.is_some_and(|it| it.news.shows_quorum_within(settings.health.unit_ms, now));

        let learners = role.leading().into_iter().flat_map(|leading| {
            leading.claims.heartbeats().filter_map(move |(link, heartbeat, received_ms)| {
                let silence_ms = now.silence_ms(received_ms.max(quorum.reading_since_ms));
                Some(LearnerFacts { member: leading.leader.member(link)?, causes: heartbeat.causes, silence_ms })
            })
        });

        health::Facts {
            current_ms: status.is_in_epoch().then(|| self.current_ms()),
            silence_ms: self.heard_ms().map_or(0, |heard_ms| now.silence_ms(heard_ms)),
            waits_for_log: is_blocked || !role.wants_packets(settings) || leases.can_renew(role.history().last()),
            is_disk_trailing: quorum.disk.is_sick(),
            log_wait_ms: quorum.disk.stalled_ms(now.ms()),
            dialling_ms: if let Role::Connecting(_, dial) = role { dial.elapsed_ms(now.ms()) } else { 0 },
            others_serve: has_prompt_leader || quorum.reports.serving_epoch(now.ms()) > 0,
            learners: learners.collect(),
        }
    }

    pub(super) fn hold_facts(&self) -> hold_watch::Facts {
        let activity = match self.role {
            Role::Looking(..) if !self.is_blocked => Activity::Voting,
            Role::Connecting(..) if !self.is_blocked => Activity::Dialling,
            _ => Activity::Joining,
        };
        let silent_since_ms = self.quorum.hold_watch.silent_since_ms(self.current_ms());

        hold_watch::Facts {
            activity,
            others_serve: self.quorum.reports.serving_epoch(self.now.ms()) > 0,
            is_past_sync_limit: self.now.silence_ms(silent_since_ms) >= self.settings.times.sync_ms,
            voters: Voters::of(self.quorum.membership.active()),
        }
    }

    /// This leader's status, or the last one that this learner has received.
    pub(crate) fn leader_report(&self) -> Option<LeaderReport> {
        match self.role {
            Role::Leading(leading) => Some(leading.report(self.quorum, self.status, self.settings, self.now)),
            role => Some(role.learning()?.news.report.clone()),
        }
    }
}
