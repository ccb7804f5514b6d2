//! Decides when a serving leader hands over by itself (PLACE-1). Must not depend on `Member`, and takes no part in an
//! election. [`crate::member::step::supervision`] supplies the facts, and [`trial`] tests whether a client would be harmed.
//!
//! There are two reasons:
//!
//! - The operator has listed the preferred voters. The leader is not among them, and one has been healthy for long.
//! - Without such a list: an early election, which Apache ZooKeeper would not have held, has made writes much slower.
//!
//! A leader that its predecessor has named stays for that epoch. So the operator's `move-leader` holds, and lists that disagree cause
//! one hand-over instead of many.

mod trial;

use crate::consensus::extension::Consent;
use crate::consensus::rehearsal::{Rehearsal, RehearsalReport};
use crate::consensus::successor::{Candidates, is_much_slower};
use crate::consensus::zab::{LinkId, ServerId};
use crate::member::settings::Preference;
use crate::mutant::{self, Mutant};
use std::collections::BTreeMap;
use trial::{Progress, Trial};

/// When an early election may be undone. Before this time its members may still be rejoining, with held clients.
const UNDO_AFTER_MS: std::ops::Range<i64> = 5_000..300_000;
/// The pause after a failed trial. It doubles, because each trial writes to the members' disks.
const RETRY_MS: std::ops::RangeInclusive<i64> = 2_000..=600_000;
/// A hand-over to a preferred voter has succeeded when that voter has led for this many times its delay.
const PROBATION_DELAYS: i64 = 5;
/// The pause after a failed hand-over doubles up to this many times.
const DOUBLINGS_MAX: u32 = 6;

/// What a serving leader knows.
pub(in crate::member) struct Facts {
    pub candidates: Candidates,
    pub learners: Vec<Learner>,
    pub is_healthy: bool,
    /// A hand-over before the deposed leader's return would give the sessions of dead clients a new timeout (CALM-5).
    pub awaits_predecessor: bool,
    /// This leader's own answer to the running trial.
    pub consent: Option<Consent>,
    /// While a trial runs: the last rehearsal with its round, unless another one has begun.
    pub rehearsal: Option<(i64, Rehearsal)>,
}

pub(in crate::member) struct Learner {
    pub link: LinkId,
    /// Observers may share an id.
    pub id: ServerId,
    pub is_voter: bool,
    /// Completes the sentence "server.N ...".
    pub trouble: Option<&'static str>,
}

/// What a member knows about the epoch in which it serves.
#[derive(Clone, Copy)]
pub(in crate::member) struct Epoch {
    pub leader: ServerId,
    /// The shortest time in which a quorum has answered that leader's pings. No write is faster.
    pub round_trip_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::member) enum Action {
    Rehearse,
    HandOver(ServerId),
}

enum Reason {
    /// With the voters that have been healthy for long enough.
    Preferred(Vec<ServerId>),
    /// With the leader that the early election has replaced.
    Undo(ServerId),
}

/// The last hand-over of this member, until it has succeeded or failed.
struct Attempt {
    successor: ServerId,
    probation_ms: i64,
}

#[derive(Default)]
pub(in crate::member) struct Placement {
    me: ServerId,
    unit_ms: i64,
    /// The current epoch or, between two, the last one.
    epoch: Option<Epoch>,
    /// The leader of that epoch has voted for this member as its successor.
    is_nominated: bool,
    /// This member leads that epoch because it was nominated.
    is_named: bool,
    /// The epoch that an early election has ended, and when this member began to lead in its place.
    deposed: Option<(Epoch, i64)>,
    /// Since when the learner on each link has been healthy.
    healthy_since_ms: BTreeMap<LinkId, i64>,

    trial: Option<Trial>,
    /// The last pause after a failed trial, and its end.
    retry: Option<(i64, i64)>,
    logged_obstacle: String,

    attempt: Option<Attempt>,
    /// The hand-overs in a row that are not known to have succeeded.
    attempts: u32,
    next_attempt_ms: i64,
}

impl Placement {
    pub(crate) fn new(me: ServerId, unit_ms: i64) -> Self {
        Placement { me, unit_ms, ..Placement::default() }
    }

    /// This member begins to serve under `leader`.
    pub(crate) fn begin_epoch(&mut self, leader: ServerId, is_early: bool, now_ms: i64) {
        let before = self.epoch.replace(Epoch { leader, round_trip_ms: None });
        self.is_named = std::mem::take(&mut self.is_nominated) && leader == self.me;
        if leader != self.me {
            self.deposed = None;
        } else if is_early {
            self.deposed = before.map(|epoch| (epoch, now_ms));
        }

        self.attempt.take_if(|attempt| attempt.successor != leader);
        self.healthy_since_ms.clear();
        self.logged_obstacle.clear();
        self.start_afresh();
    }

    /// Runs with each heartbeat of a member that has served in this epoch for `serving_ms`.
    pub(crate) fn note_epoch(&mut self, round_trip_ms: Option<i64>, serving_ms: i64) {
        self.epoch.iter_mut().for_each(|epoch| epoch.round_trip_ms = round_trip_ms);

        if self.attempt.take_if(|attempt| serving_ms >= attempt.probation_ms).is_some() {
            self.forget_failures();
        }
    }

    /// A voter has voted for this member, with the claim of a longer log that marks a hand-over. Returns whether it is the
    /// last leader.
    pub(crate) fn nominated_by(&mut self, voter: ServerId) -> bool {
        let is_leader = voter != self.me && self.epoch.is_some_and(|epoch| epoch.leader == voter);
        self.is_nominated |= is_leader && !mutant::is(Mutant::NamedLeaderMovesOn);
        is_leader
    }

    /// Whether this member has received the leadership in a hand-over.
    pub(crate) fn is_named(&self) -> bool {
        self.is_named
    }

    /// A reload has changed the list, which is then the operator's latest wish.
    pub(crate) fn list_changed(&mut self) {
        self.is_nominated = false;
        self.is_named = false;
        self.forget_failures();
        self.start_afresh();
    }

    fn forget_failures(&mut self) {
        self.attempts = 0;
        self.next_attempt_ms = 0;
    }

    fn start_afresh(&mut self) {
        self.trial = None;
        self.retry = None;
    }

    /// The number of the running trial, which the leader announces to its learners.
    pub(crate) fn trial(&self) -> Option<i64> {
        self.trial.as_ref().map(Trial::number)
    }

    pub(crate) fn consent_received(&mut self, link: LinkId, consent: Consent) {
        self.trial.iter_mut().for_each(|trial| trial.note_consent(link, consent));
    }

    /// An observer has sent its part in the rehearsal.
    pub(crate) fn part_received(&mut self, link: LinkId, report: &RehearsalReport) {
        self.trial.iter_mut().for_each(|trial| trial.note_part(link, report));
    }

    /// Runs with each heartbeat of a serving leader.
    pub(crate) fn tick(&mut self, facts: &Facts, preference: &Preference, now_ms: i64) -> Option<Action> {
        self.watch_health(facts, now_ms);

        let is_pausing = facts.awaits_predecessor || self.retry.is_some_and(|(_, until_ms)| now_ms < until_ms);
        let Some(reason) = self.reason(facts, preference, now_ms).filter(|_| !is_pausing) else {
            self.trial = None;
            return None;
        };

        let trial = self.trial.get_or_insert_with(|| Trial::new(self.me, self.unit_ms, now_ms));
        let successor = match trial.advance(facts, now_ms) {
            Progress::Waits => return None,
            Progress::NeedsRehearsal => return Some(Action::Rehearse),
            Progress::Failed(why) => Err(why),
            Progress::Rehearsed(rehearsal) => trial
                .choose(&reason.successors(&facts.candidates, rehearsal), facts, rehearsal)
                .unwrap_or_else(|| Err(reason.lack_of_successors().into())),
        };

        self.trial = None;
        match successor {
            Ok(successor) => Some(self.hand_over(successor, &reason, preference, now_ms)),
            Err(why) => {
                self.postpone(why, &reason, now_ms);
                None
            }
        }
    }

    /// A trial covers the members that were healthy when it began, and another set of them may pass where it failed.
    fn watch_health(&mut self, facts: &Facts, now_ms: i64) {
        let healthy = facts.learners.iter().filter(|learner| learner.trouble.is_none());
        let since = |link| self.healthy_since_ms.get(&link).copied().unwrap_or(now_ms);
        let healthy_since_ms = BTreeMap::from_iter(healthy.map(|learner| (learner.link, since(learner.link))));

        if healthy_since_ms != self.healthy_since_ms {
            self.healthy_since_ms = healthy_since_ms;
            self.start_afresh();
        }
    }

    fn reason(&self, facts: &Facts, preference: &Preference, now_ms: i64) -> Option<Reason> {
        if self.is_named || now_ms < self.next_attempt_ms || preference.voters.contains(&self.me) {
            return None;
        }
        if preference.voters.is_empty() {
            return self.reason_to_undo(now_ms);
        }

        let is_ready = |learner: &Learner| {
            let since_ms = self.healthy_since_ms.get(&learner.link);
            learner.may_lead(facts) && since_ms.is_some_and(|since_ms| now_ms - since_ms >= preference.delay_ms)
        };
        let is_ready = |id: &ServerId| facts.learners.iter().any(|learner| learner.id == *id && is_ready(learner));

        let ready = Vec::from_iter(preference.voters.iter().copied().filter(is_ready));
        (!ready.is_empty()).then_some(Reason::Preferred(ready))
    }

    fn reason_to_undo(&self, now_ms: i64) -> Option<Reason> {
        let (deposed, _) = self.deposed.filter(|(_, since_ms)| UNDO_AFTER_MS.contains(&(now_ms - since_ms)))?;
        let before_ms = deposed.round_trip_ms?;

        is_much_slower(self.epoch?.round_trip_ms?, before_ms).then_some(Reason::Undo(deposed.leader))
    }

    fn hand_over(&mut self, successor: ServerId, reason: &Reason, preference: &Preference, now_ms: i64) -> Action {
        tracing::info!(successor, reason = reason.text(), "handing over the leadership");

        let probation_ms = match reason {
            Reason::Preferred(_) => PROBATION_DELAYS * preference.delay_ms,
            Reason::Undo(_) => 0,
        };
        self.attempt = Some(Attempt { successor, probation_ms });
        self.attempts = self.attempts.saturating_add(1);
        self.next_attempt_ms = now_ms + (preference.delay_ms << self.attempts.min(DOUBLINGS_MAX));

        Action::HandOver(successor)
    }

    fn postpone(&mut self, obstacle: String, reason: &Reason, now_ms: i64) {
        let pause_ms = self.retry.map_or(*RETRY_MS.start(), |(last_ms, _)| (2 * last_ms).min(*RETRY_MS.end()));
        self.retry = Some((pause_ms, now_ms + pause_ms));

        if obstacle != self.logged_obstacle {
            tracing::warn!(reason = reason.text(), obstacle, "postponing a hand-over of the leadership");
            self.logged_obstacle = obstacle;
        }
    }
}

impl Learner {
    fn may_lead(&self, facts: &Facts) -> bool {
        self.is_voter && facts.candidates.voters.weight(self.id) > 0
    }
}

impl Reason {
    fn text(&self) -> &'static str {
        match self {
            Reason::Preferred(_) => "failover.preferredLeaders lists another voter",
            Reason::Undo(_) => "an early election has made writes much slower",
        }
    }

    /// The voters that would serve this purpose, the best one first.
    fn successors(&self, candidates: &Candidates, rehearsal: &Rehearsal) -> Vec<ServerId> {
        match self {
            Reason::Preferred(ready) => {
                candidates.ranking(Some(rehearsal)).into_iter().filter(|id| ready.contains(id)).collect()
            }
            Reason::Undo(former) => {
                let round_trip_ms = |id| candidates.quorum_round_trip_ms(id, rehearsal);
                let Some(own_ms) = round_trip_ms(candidates.leader) else { return Vec::new() };
                let is_much_nearer = |id: &ServerId| round_trip_ms(*id).is_some_and(|ms| is_much_slower(own_ms, ms));

                let ranking = Candidates { deposed: Some(*former), ..candidates.clone() }.ranking(Some(rehearsal));
                ranking.into_iter().filter(is_much_nearer).collect()
            }
        }
    }

    fn lack_of_successors(&self) -> &'static str {
        match self {
            Reason::Preferred(_) => "the preferred voter has other data than this leader",
            Reason::Undo(_) => "no follower is much nearer to a quorum than this leader",
        }
    }
}
