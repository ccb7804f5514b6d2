//! Tests whether a hand-over would close a connection now (PLACE-2). Must not decide whether one is wanted: [`super`] does.
//!
//! 1. The leader announces the trial with its answers to heartbeats. Each learner replies with its [`Consent`], which
//!    says how long its clients can wait. Apache ZooKeeper and releases up to 1.4.0 do not reply.
//! 2. All members rehearse the election. During a trial the observers do too, and the followers keep their ports open
//!    for them.
//! 3. The leader asks for the consents again, under a new number. A link that has begun to lag meanwhile then shows.
//! 4. A successor passes if every member could follow it before its clients' time is up.

use super::{Facts, Learner};
use crate::consensus::extension::{Consent, Refusal};
use crate::consensus::rehearsal::{Failure, Rehearsal, RehearsalReport, WAIT_UNITS};
use crate::consensus::zab::{LinkId, ServerId};
use crate::mutant::{self, Mutant};
use std::collections::BTreeMap;

/// How long the learners have to reply, as a multiple of `HealthTimes::unit_ms`.
const CONSENT_UNITS: i64 = 3;

pub(super) enum Progress<'a> {
    Waits,
    NeedsRehearsal,
    Rehearsed(&'a Rehearsal),
    Failed(String),
}

pub(super) struct Trial {
    me: ServerId,
    unit_ms: i64,
    /// When the leader last asked for the consents.
    asked_ms: i64,
    /// When the rehearsal was requested.
    requested_ms: Option<i64>,
    has_asked_again: bool,
    consents: BTreeMap<LinkId, Consent>,
    observers_parts: BTreeMap<LinkId, RehearsalReport>,
}

impl Trial {
    pub(super) fn new(me: ServerId, unit_ms: i64, now_ms: i64) -> Trial {
        let (consents, observers_parts) = Default::default();
        Trial { me, unit_ms, asked_ms: now_ms, requested_ms: None, has_asked_again: false, consents, observers_parts }
    }

    pub(super) fn number(&self) -> i64 {
        self.asked_ms
    }

    pub(super) fn note_consent(&mut self, link: LinkId, consent: Consent) {
        if consent.trial == self.number() {
            self.consents.insert(link, consent);
        }
    }

    pub(super) fn note_part(&mut self, link: LinkId, report: &RehearsalReport) {
        self.observers_parts.insert(link, report.clone());
    }

    pub(super) fn advance<'a>(&mut self, facts: &'a Facts, now_ms: i64) -> Progress<'a> {
        if let Some(why) = self.objection(facts) {
            return Progress::Failed(why);
        }

        if let Some(Learner { id, .. }) = facts.learners.iter().find(|it| !self.consents.contains_key(&it.link)) {
            let why = || format!("server.{id} has not agreed; it must run release 2.0 or later, and must not lag");
            let is_overdue = now_ms - self.asked_ms >= CONSENT_UNITS * self.unit_ms;
            return if is_overdue { Progress::Failed(why()) } else { Progress::Waits };
        }
        if facts.consent.is_none() {
            return Progress::Waits;
        }

        let Some(requested_ms) = self.requested_ms else {
            self.requested_ms = Some(now_ms);
            return Progress::NeedsRehearsal;
        };
        let waited_ms = now_ms - requested_ms;

        match &facts.rehearsal {
            Some((round, rehearsal))
                if rehearsal.age_ms <= waited_ms && self.have_observers_finished(*round, facts) =>
            {
                if std::mem::replace(&mut self.has_asked_again, true) {
                    return Progress::Rehearsed(rehearsal);
                }
                self.asked_ms = now_ms;
                self.consents.clear();
                Progress::Waits
            }
            _ if waited_ms >= WAIT_UNITS * self.unit_ms => {
                Progress::Failed("not all members have finished the rehearsal".into())
            }
            _ => Progress::Waits,
        }
    }

    /// What rules out every successor.
    fn objection(&self, facts: &Facts) -> Option<String> {
        let own = (!facts.is_healthy).then_some("is sick").or(facts.consent.and_then(refusal_text));
        let learners = facts
            .learners
            .iter()
            .map(|it| (it.id, it.trouble.or_else(|| self.consents.get(&it.link).copied().and_then(refusal_text))));

        learners.chain([(self.me, own)]).find_map(|(id, why)| Some(format!("server.{id} {}", why?)))
    }

    fn have_observers_finished(&self, round: i64, facts: &Facts) -> bool {
        let has_finished = |link| self.observers_parts.get(link).is_some_and(|it| it.round == round && !it.is_busy);
        facts.learners.iter().all(|learner| learner.is_voter || has_finished(&learner.link))
    }

    /// The first of the candidates that passes. The error is the obstacle of the first one. `None` without a candidate.
    pub(super) fn choose(
        &self,
        candidates: &[ServerId],
        facts: &Facts,
        rehearsal: &Rehearsal,
    ) -> Option<Result<ServerId, String>> {
        let mut first_obstacle = None;
        for &candidate in candidates {
            match self.check(candidate, facts, rehearsal) {
                Err(why) if !mutant::is(Mutant::HandOverUnproven) => _ = first_obstacle.get_or_insert(why),
                _ => return Some(Ok(candidate)),
            }
        }
        first_obstacle.map(Err)
    }

    fn check(&self, successor: ServerId, facts: &Facts, rehearsal: &Rehearsal) -> Result<(), String> {
        let followers = facts.learners.iter().filter(|learner| learner.is_voter);
        let voters = Vec::from_iter(followers.map(|follower| follower.id).chain([self.me]));
        let voters_ms = rehearsal.led_by(successor, &voters).map_err(|failure| failure.to_string())?;
        facts.consent.map_or(Ok(()), |own| check_time(self.me, own, voters_ms))?;

        for &Learner { link, id, is_voter, .. } in &facts.learners {
            let consent = self.consents[&link];
            if is_voter && id == successor && !consent.keeps_clients_as_leader {
                return Err(format!(
                    "server.{id} would close connections as the leader, because of its leaderServes, forceSnapshotSync \
                     or keeperExtensions.enabled"
                ));
            }

            let election_ms = match is_voter {
                true => voters_ms,
                false => with_observer(rehearsal, id, &self.observers_parts[&link])
                    .led_by(successor, &[&voters[..], &[id]].concat())
                    .map_err(|failure| failure.to_string())?,
            };
            check_time(id, consent, election_ms)?;
        }
        Ok(())
    }
}

fn refusal_text(consent: Consent) -> Option<&'static str> {
    consent.refusal.map(|refusal| match refusal {
        Refusal::HoldsNoClients => "has holdClients.enabled=false",
        Refusal::ObserverMaster => "is or uses an observer master, which no rehearsal covers",
        Refusal::ObserverDelay => {
            "would wait too long, because of observer.election.DelayMs or observer.reconnectDelayMs"
        }
        Refusal::Other => "has refused",
    })
}

fn check_time(member: ServerId, consent: Consent, election_ms: i64) -> Result<(), String> {
    if election_ms <= consent.bearable_ms {
        return Ok(());
    }
    Err(format!(
        "it would take {election_ms} ms, and the clients of server.{member} can wait for only {} ms",
        consent.bearable_ms
    ))
}

fn with_observer(rehearsal: &Rehearsal, id: ServerId, report: &RehearsalReport) -> Rehearsal {
    let mut whole = rehearsal.clone();
    whole.parts.insert(id, report.part.clone());
    whole.failures.extend(report.failures.iter().map(|failure| Failure { member: id, ..failure.clone() }));
    whole
}
