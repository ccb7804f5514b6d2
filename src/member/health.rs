//! Which members are sick, and why, as far as this member knows. A member that falls behind a working ensemble withdraws:
//! it goes on replicating, but its clients must use the others.

use super::role::Role;
use super::{Member, Now, Quorum, SharedTree, Step};
use crate::consensus::zab::{ServerId, Voters};
use crate::reactor::CloseReason;

/// Why a member is sick.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Its transaction log trails those of a quorum, or hangs. A follower serves committed writes meanwhile.
    Disk,
    /// Its connection to the leader, or as a leader to a quorum, is cut or too slow.
    Link,
    /// It replicates, but votes do not get through.
    ElectionPort,
    /// Its process has just been paused, or it is silent on all connections: paused or cut off.
    Pause,
}

/// One finding about one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sickness {
    pub member: ServerId,
    pub cause: Cause,
}

/// What a member knows about its own health and that of its peers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    pub sick: Vec<Sickness>,
    /// Set while this member has a role but is of no use to clients.
    pub withdrawn: Option<Cause>,
    /// The other voters to which the election link is not known to be broken; `None` on a standalone server.
    pub election_peers: Option<Vec<ServerId>>,
    /// Reads show every write that was acknowledged this long ago; `None` while there is no proof.
    pub read_age_ms: Option<i64>,
}

/// In the order of their bits in a heartbeat, each with its text for the log.
const CAUSES: [(Cause, &str); 4] = [
    (Cause::Disk, "disk: its transaction log is stalled, or much slower than those of a quorum"),
    (Cause::Link, "link: its connection on the quorum port is cut or too slow"),
    (Cause::ElectionPort, "election port: votes do not get through, so the next election may fail"),
    (Cause::Pause, "pause: its process was paused, or its host is cut off"),
];

/// What a member has observed about itself.
#[derive(Default)]
pub(super) struct Vitals {
    reading_since_ms: i64,
    /// When the last long pause of the process ended.
    resumed_ms: Option<i64>,
    /// Since when a flush or a barrier job has been running.
    disk_job_since_ms: Option<i64>,
    /// Since when it has been behind members that serve.
    outpaced_ms: Option<i64>,
    /// Set while clients are refused: when the member was last behind.
    behind_ms: Option<i64>,
    /// The findings of the last heartbeat.
    logged: Vec<Sickness>,
}

impl Vitals {
    /// Before this time the member may not have read its links, so their silence means nothing.
    pub fn reading_since_ms(&self) -> i64 {
        self.reading_since_ms
    }
}

impl Member {
    pub fn health(&self, now: Now) -> Health {
        let Some(quorum) = &self.quorum else { return Health { read_age_ms: Some(0), ..Health::default() } };
        let (broken, _) = quorum.reports.broken_links(now.ms());
        let voters = quorum.membership.active().voters().map(|voter| voter.id);
        let is_cut_off = self.silence_ms(now.ms()) >= self.settings.health.sick_after_ms();
        Health {
            sick: self.sicknesses(quorum, now.ms()),
            withdrawn: (self.is_withdrawn() || is_cut_off).then(|| self.cause_of_lag()),
            election_peers: Some(voters.filter(|id| *id != quorum.me && !broken.contains(id)).collect()),
            read_age_ms: self.read_age_ms(now.ms()),
        }
    }

    pub(super) fn read_age_ms(&self, now_ms: i64) -> Option<i64> {
        self.leases.proven_ms().filter(|_| self.is_in_epoch()).map(|proven_ms| now_ms - proven_ms)
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.is_in_epoch() && self.quorum.as_ref().is_some_and(|quorum| quorum.vitals.behind_ms.is_some())
    }

    /// The causes of this member's own sickness, as the bit mask that a heartbeat carries.
    pub(super) fn own_causes(&self) -> i64 {
        let own = self.quorum.iter().flat_map(|quorum| quorum.vitals.logged.iter().filter(|it| it.member == quorum.me));
        own.map(|sickness| 1 << sickness.cause as u32).sum()
    }

    /// How long the member has gone without a proof, apart from pauses of its own.
    fn lag_ms(&self, now_ms: i64) -> i64 {
        let resumed_ms = self.quorum.as_ref().and_then(|quorum| quorum.vitals.resumed_ms);
        now_ms - self.leases.proven_ms().max(resumed_ms).unwrap_or(0).max(self.status.serving_since_ms)
    }

    fn cause_of_lag(&self) -> Cause {
        let waits_for_log = !self.wants_packets() || self.leases.can_renew(self.role.history().last());
        if waits_for_log { Cause::Disk } else { Cause::Link }
    }

    fn sicknesses(&self, quorum: &Quorum, now_ms: i64) -> Vec<Sickness> {
        let (Quorum { me, vitals, disk, .. }, limit_ms) = (quorum, self.settings.health.sick_after_ms());
        let disk_wait_ms =
            disk.stalled_ms(now_ms).max(vitals.disk_job_since_ms.map_or(0, |since_ms| now_ms - since_ms));
        let lags = self.is_withdrawn() || self.is_in_epoch() && self.lag_ms(now_ms) >= limit_ms;
        let cannot_connect = matches!(&self.role, Role::Connecting(_, dial) if dial.elapsed_ms(now_ms) >= limit_ms);
        let own = [
            (disk.is_sick() || disk_wait_ms >= limit_ms).then_some(Cause::Disk),
            lags.then(|| self.cause_of_lag()),
            cannot_connect.then_some(Cause::Link),
            vitals.resumed_ms.filter(|at_ms| now_ms - at_ms < limit_ms).map(|_| Cause::Pause),
        ];
        let mut sick = Vec::from_iter(own.into_iter().flatten().map(|cause| Sickness { member: *me, cause }));
        let (broken, are_all) = quorum.reports.broken_links(now_ms);
        let blamed = broken.into_iter().map(|peer| if are_all { *me } else { peer });
        sick.extend(blamed.map(|member| Sickness { member, cause: Cause::ElectionPort }));
        if self.silence_ms(now_ms) < self.settings.health.unit_ms {
            self.add_sick_learners(quorum, now_ms, &mut sick);
        }
        sick.sort_unstable();
        sick.dedup();
        sick
    }

    /// On a leader: what its learners say about themselves, and which of them are silent.
    fn add_sick_learners(&self, quorum: &Quorum, now_ms: i64, sick: &mut Vec<Sickness>) {
        let Some(leading) = self.role.leading() else { return };
        for (link, heartbeat, received_ms) in leading.claims.heartbeats() {
            let Some(member) = leading.leader.member(link) else { continue };
            let causes = CAUSES.iter().filter(|(cause, _)| heartbeat.causes & 1 << *cause as u32 != 0);
            sick.extend(causes.map(|(cause, _)| Sickness { member, cause: *cause }));
            if now_ms - received_ms.max(quorum.vitals.reading_since_ms) >= self.settings.health.sick_after_ms() {
                let cause = if quorum.reports.is_running(member, now_ms) { Cause::Link } else { Cause::Pause };
                sick.push(Sickness { member, cause });
            }
        }
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// The heartbeat timer has fired `late_ms` after its time.
    pub(super) fn note_own_delays(&mut self, late_ms: i64, is_blocked: bool) {
        let (now, unit_ms) = (self.now, self.member.settings.health.unit_ms);
        let has_disk_job = is_blocked || matches!(self.member.role, Role::Flushing(_));
        let (is_reading, was_paused) = (!is_blocked && self.member.wants_packets(), late_ms >= unit_ms / 4);
        let Quorum { vitals, disk, reports, .. } = self.member.quorum();
        if was_paused {
            disk.discard_samples();
        }
        if was_paused || !is_reading {
            vitals.reading_since_ms = now.ms();
            reports.expect(&[], now.ms());
        }
        if late_ms.min(now.stalled_ms) >= unit_ms {
            vitals.resumed_ms = Some(now.ms());
        }
        vitals.disk_job_since_ms = has_disk_job.then(|| vitals.disk_job_since_ms.unwrap_or(now.ms()));
    }

    /// Clients are disconnected only if they have a better member to go to, or after `syncLimit`, as in Apache ZooKeeper.
    pub(super) fn withdraw_if_behind(&mut self) {
        let (now_ms, times) = (self.now.ms(), self.member.settings.health);
        let (lag_ms, learning) = (self.member.lag_ms(now_ms), self.member.role.learning());
        let is_synchronizing = learning.is_some() && !self.member.is_in_epoch();
        let has_prompt_leader =
            learning.is_some_and(|it| it.has_extension && it.silence.shows_prompt_quorum(now_ms, times));
        let others_serve = has_prompt_leader || self.member.quorum().reports.serving_epoch(now_ms) > 0;
        let is_behind = lag_ms >= times.sick_after_ms()
            && (others_serve || self.member.is_in_epoch() && lag_ms >= self.member.settings.times.sync_ms);
        let quorum = self.member.quorum();
        // When a fault of the whole ensemble ends, the members recover a moment apart.
        quorum.vitals.outpaced_ms = is_behind.then(|| quorum.vitals.outpaced_ms.unwrap_or(now_ms));
        let is_behind = quorum.vitals.outpaced_ms.is_some_and(|since_ms| now_ms - since_ms >= times.unit_ms / 2);
        if !self.member.is_in_epoch() {
            self.member.quorum().vitals.behind_ms = None;
            if is_behind && !is_synchronizing {
                self.give_up_hold(CloseReason::NoLeader, "other members serve, and this one cannot join them");
            }
        } else if self.member.is_withdrawn() {
            let behind_ms = &mut self.member.quorum().vitals.behind_ms;
            if lag_ms >= 2 * times.unit_ms {
                *behind_ms = Some(now_ms);
            } else if behind_ms.take_if(|at_ms| now_ms - *at_ms >= times.unit_ms).is_some() {
                tracing::info!("this member has caught up; accepting clients again");
            }
        } else if is_behind {
            tracing::warn!(lag_ms, "this member is behind the ensemble; disconnecting its clients until it catches up");
            self.member.quorum().vitals.behind_ms = Some(now_ms);
            self.disconnect_all_clients(CloseReason::NotServing);
        }
        // While the leader cannot renew its leases, no learner can either. Clients then have no server to ping, so
        // their sessions must not expire.
        if self.member.is_withdrawn() && self.member.role.leading().is_some() {
            self.member.engine.sessions.touch_all(now_ms);
        }
    }

    /// On a leader: whether its healthy followers are a quorum without it.
    pub(super) fn others_can_elect(&self) -> bool {
        let (Some(leading), Some(quorum)) = (self.member.role.leading(), &self.member.quorum) else { return false };
        let is_healthy = |id| quorum.vitals.logged.iter().all(|sickness| sickness.member != id);
        let follows = |id| leading.leader.voting_followers().any(|(_, follower)| follower == id);
        Voters::of(quorum.membership.active()).is_quorum(|id| follows(id) && is_healthy(id))
    }

    pub(super) fn log_health(&mut self) {
        let Some(quorum) = &self.member.quorum else { return };
        let (sick, before) = (self.member.sicknesses(quorum, self.now.ms()), &quorum.vitals.logged);
        for Sickness { member, cause } in sick.iter().filter(|sickness| !before.contains(sickness)) {
            tracing::warn!(cause = CAUSES[*cause as usize].1, "server.{member} is sick");
        }
        for Sickness { member, cause } in before.iter().filter(|sickness| !sick.contains(sickness)) {
            tracing::info!(?cause, "server.{member} has recovered, or the connection to it has ended");
        }
        self.member.quorum().vitals.logged = sick;
    }
}
