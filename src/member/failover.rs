//! Replaces a silent leader long before `syncLimit`.
//!
//! A follower that receives nothing for the leader timeout says so to the other voters, and leaves only when a quorum
//! agrees. So one bad link causes no election. The leases keep the locks of the old leader's clients safe.

use super::role::Role;
use super::settings::HealthTimes;
use super::{Member, Output, SharedTree, Step};
use crate::consensus::election::{Notification, PeerState};
use crate::consensus::extension::{Extension, Field, VoterReport};
use crate::consensus::zab::{ServerId, Voters};
use crate::mutant::{self, Mutant};

/// A silence of this share of the leader timeout counts as a flap.
const FLAP_PERCENT: i64 = 60;
/// A leader whose recent flaps add up to this many timeouts is suspected at its next one.
const FLAPS_MAX: i64 = 3;
/// An epoch that lasts fewer leader timeouts is short.
const SHORT_EPOCH: i64 = 10;
/// After this many short epochs in a row, each further one doubles the leader timeout.
const SHORT_EPOCHS_MAX: u32 = 3;

/// What a learner knows about the silences of its leader.
#[derive(Default)]
pub(super) struct Silence {
    received_ms: i64,
    /// When the last heartbeat reply arrived, and how long before that reply a quorum had last confirmed the leader.
    confirmed: (i64, i64),
    /// The sum of the flaps, less a quarter of the time between them.
    flaps_ms: i64,
}

impl Silence {
    /// Packets have arrived after a silence of this length.
    pub fn ended(&mut self, length_ms: i64, now_ms: i64, times: HealthTimes) {
        let is_flap = length_ms >= times.leader_timeout_ms * FLAP_PERCENT / 100;
        let change_ms =
            if is_flap { length_ms.min(times.leader_timeout_ms) } else { self.received_ms / 4 - now_ms / 4 };
        self.flaps_ms = (self.flaps_ms + change_ms).clamp(0, 2 * FLAPS_MAX * times.leader_timeout_ms);
        self.received_ms = now_ms;
    }

    pub fn confirmed(&mut self, now_ms: i64, quorum_age_ms: i64) {
        self.confirmed = (now_ms, quorum_age_ms);
    }

    /// Whether a heartbeat reply arrived within the last `unit_ms`, from a leader that a quorum had confirmed less than
    /// `unit_ms` before it replied.
    pub fn shows_prompt_quorum(&self, now_ms: i64, times: HealthTimes) -> bool {
        let (at_ms, quorum_age_ms) = self.confirmed;
        now_ms - at_ms < times.unit_ms && quorum_age_ms < times.unit_ms
    }
}

/// What a member remembers about its leaders across roles.
#[derive(Default)]
pub(super) struct Failover {
    suspects_leader: bool,
    short_epochs: u32,
    avoided: Option<Avoided>,
}

/// A leader whose quorum port has just failed. Its election port may still work, and would lead this member back to it.
struct Avoided {
    leader: ServerId,
    epoch: i64,
    until_ms: i64,
    has_ignored_votes: bool,
}

impl Failover {
    /// Whether a notification names the avoided leader, and must be ignored for now.
    pub fn ignores(&mut self, Notification { vote, .. }: &Notification) -> bool {
        let avoided = self.avoided.as_mut().filter(|it| vote.leader == it.leader && vote.epoch <= it.epoch);
        avoided.map(|avoided| avoided.has_ignored_votes = true).is_some()
    }

    pub fn avoided_leader(&self) -> Option<ServerId> {
        self.avoided.as_ref().map(|avoided| avoided.leader)
    }

    /// This member begins to serve.
    pub fn begin_role(&mut self) {
        (self.suspects_leader, self.avoided) = (false, None);
    }
}

impl Member {
    /// How long a learner has had no contact with a working leader, or a leader with a quorum. The time restarts
    /// whenever this member was not reading its links.
    pub(super) fn silence_ms(&self, now_ms: i64) -> i64 {
        let Some(quorum) = self.quorum.as_ref().filter(|_| self.is_in_epoch()) else { return 0 };
        let last_ms = match &self.role {
            Role::Learning(learning) if learning.report.lacks_quorum => {
                let (at_ms, quorum_age_ms) = learning.silence.confirmed;
                at_ms - quorum_age_ms
            }
            Role::Learning(learning) => learning.silence.received_ms,
            Role::Leading(leading) => self.last_contact_ms(now_ms).unwrap_or(0).max(leading.rounds.confirmed_ms()),
            _ => now_ms,
        };
        now_ms - last_ms.max(quorum.vitals.reading_since_ms()).max(self.status.serving_since_ms)
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// Returns whether the notification is only the carrier of a report.
    pub(super) fn extension_from_voter(&mut self, from: ServerId, extension: Option<&Extension>) -> bool {
        let (now_ms, quorum) = (self.now.ms(), self.member.quorum());
        if extension.is_some() {
            quorum.reports.add_recipient(from);
        }
        if extension.is_none() || quorum.membership.active().members.contains_key(&from) {
            quorum.reports.note(quorum.me, from, extension, now_ms);
        }
        let is_report = extension.and_then(Extension::voter_report).is_some();
        if is_report && quorum.failover.suspects_leader {
            self.watch_leader();
        }
        is_report
    }

    pub(super) fn watch_leader(&mut self) {
        let now_ms = self.now.ms();
        if !matches!(self.member.role, Role::Flushing(_)) {
            self.member.quorum().failover.suspects_leader = self.suspects_leader();
        }
        self.send_voter_report();
        if self.member.is_in_epoch() && self.member.quorum().failover.suspects_leader {
            self.leave_silent_leader();
        }
        let quorum = self.member.quorum();
        let ended = quorum.failover.avoided.take_if(|avoided| now_ms >= avoided.until_ms);
        if ended.is_some_and(|it| it.has_ignored_votes) && quorum.election.state() == PeerState::Looking {
            // A new round makes the others repeat the votes that were ignored.
            let voters = quorum.election.membership().clone();
            self.restart_election(voters);
        }
    }

    /// A leader suspects itself when it receives nothing from a quorum.
    fn suspects_leader(&mut self) -> bool {
        let (now_ms, timeout_ms) = (self.now.ms(), self.member.settings.health.leader_timeout_ms);
        let has_lasted = now_ms - self.member.status.serving_since_ms >= SHORT_EPOCH * timeout_ms;
        let silence_ms = self.member.silence_ms(now_ms);
        if self.member.role.learning().is_some_and(|learning| !learning.has_extension) {
            // A stock leader is silent for half a tick between its pings.
            return silence_ms >= self.member.settings.times.sync_ms * 3 / 4;
        }
        if has_lasted && self.member.is_in_epoch() && silence_ms < timeout_ms {
            self.member.quorum().failover.short_epochs = 0;
        }
        let doublings = self.member.quorum().failover.short_epochs.saturating_sub(SHORT_EPOCHS_MAX).min(10);
        let flaps = self.member.role.learning().is_some_and(|it| it.silence.flaps_ms >= FLAPS_MAX * timeout_ms);
        silence_ms >= (if flaps { timeout_ms * FLAP_PERCENT / 100 } else { timeout_ms }) << doublings
    }

    fn leave_silent_leader(&mut self) {
        let (now_ms, epoch) = (self.now.ms(), i64::from(self.member.status.epoch_start.epoch()));
        let (silence_ms, wants_election) = (self.member.silence_ms(now_ms), self.wants_election());
        let quorum = self.member.quorum();
        let agrees = |id| {
            let has_said_so = quorum.reports.recent(now_ms).any(|(from, it)| from == id && it.wants_election);
            id == quorum.me || has_said_so || mutant::is(Mutant::LeavesWithoutPreVote)
        };
        if quorum.reports.serving_epoch(now_ms) > epoch {
            self.end_role(format!("no contact for {silence_ms} ms, and other members serve in a later epoch"));
        } else if wants_election && Voters::of(quorum.membership.active()).is_quorum(agrees) {
            quorum.failover.short_epochs += 1;
            self.end_role(format!("it has been silent for {silence_ms} ms, and a quorum agrees to replace it"));
        }
    }

    fn wants_election(&mut self) -> bool {
        let suspects = self.member.quorum().failover.suspects_leader;
        match &self.member.role {
            Role::Looking(..) => true,
            Role::Flushing(_) => suspects,
            Role::Learning(learning) => {
                suspects && learning.report.is_replaceable && !mutant::is(Mutant::SilentLeaderStays)
            }
            _ => false,
        }
    }

    fn send_voter_report(&mut self) {
        let (now_ms, unit_ms) = (self.now.ms(), self.member.settings.health.unit_ms);
        let is_fresh = self.member.read_age_ms(now_ms).is_some_and(|age_ms| age_ms < unit_ms);
        let serving_epoch = if is_fresh { self.member.status.epoch_start.epoch().into() } else { 0 };
        let mut running = match &self.member.role {
            _ if !is_fresh => Vec::new(),
            Role::Learning(learning) => learning.report.live.clone(),
            _ => self.member.leader_report(now_ms).unwrap_or_default().live,
        };
        let (wants_election, has_extension) = (self.wants_election(), self.member.settings.has_extension);
        let quorum = self.member.quorum();
        let voters = quorum.election.membership();
        let sends = has_extension && voters.is_voter(quorum.me);
        running.iter().for_each(|id| quorum.reports.add_recipient(*id));
        running.retain(|id| sends && *id != quorum.me && voters.is_voter(*id));
        quorum.reports.expect(&running, now_ms);
        let receives = quorum.reports.recent(now_ms).map(|(id, _)| id).collect();
        let report = VoterReport { wants_election, serving_epoch, receives };
        let mut recipients = quorum.reports.take_due(&report, now_ms);
        recipients.retain(|id| sends && *id != quorum.me && quorum.membership.active().members.contains_key(id));
        for to in recipients {
            // Use the state OBSERVING, so that the recipient counts no vote if it has just been replaced by a Java
            // server.
            let election = &self.member.quorum().election;
            let notification = Notification::new(PeerState::Observing, election.vote(), election.membership().text());
            let extension = Some(Extension(vec![Field::Voter(report.clone())]));
            self.emit(Output::SendVote { to, notification, extension });
        }
    }

    /// A role ends. If its leader was silent or `is_unreachable`, the next election first tries to do without it.
    pub(super) fn avoid_failed_leader(&mut self, is_unreachable: bool) {
        let until_ms = self.now.ms() + 2 * self.member.settings.health.unit_ms;
        let (leader, quorum) = (self.member.elected(), self.member.quorum());
        let is_dispensable = |leader: &ServerId| quorum.election.membership().is_quorum(|id| id != *leader);
        if let Some(leader) = leader.filter(|leader| *leader != quorum.me).filter(is_dispensable)
            && (is_unreachable || quorum.failover.suspects_leader)
        {
            let epoch = quorum.election.vote().epoch;
            quorum.failover.avoided = Some(Avoided { leader, epoch, until_ms, has_ignored_votes: false });
        }
    }
}
