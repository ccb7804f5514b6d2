//! What the other voters report on the election port. The reports are the pre-vote against a silent leader, show a
//! member that the ensemble goes on without it, and test the election links before an election needs them.

use crate::consensus::extension::{Extension, PreVote, VoterReport};
use crate::consensus::zab::ServerId;
use crate::member::Now;
use crate::member::settings::HealthTimes;
use std::collections::{BTreeMap, BTreeSet};

/// Servers that are remembered as recipients. Any server may send a vote, also one that is added only later.
const RECIPIENTS_MAX: usize = 1_024;

pub(in crate::member) struct VoterReports {
    times: HealthTimes,
    /// The members that have the extension. No other gets a report.
    recipients: BTreeSet<ServerId>,
    /// The last report of each voter, and when it arrived.
    received: BTreeMap<ServerId, (VoterReport, i64)>,
    /// For each voter that has reported: when its last report or vote arrived.
    heard_ms: BTreeMap<ServerId, i64>,
    /// For each voter that is known to run: since when its election link has not been seen to work both ways.
    unproven_since_ms: BTreeMap<ServerId, i64>,
    /// The questions and answers in the last report of each voter.
    pre_votes: BTreeMap<ServerId, PreVote>,
    sent: (Extension, i64),
}

impl VoterReports {
    pub(crate) fn new(times: HealthTimes) -> Self {
        let (recipients, received, heard_ms, unproven_since_ms, pre_votes, sent) = Default::default();
        VoterReports { times, recipients, received, heard_ms, unproven_since_ms, pre_votes, sent }
    }

    /// A notification of a listed member has arrived. Without the extension, another program has taken its place.
    pub(crate) fn note(&mut self, me: ServerId, from: ServerId, extension: Option<&Extension>, now_ms: i64) {
        let Some(extension) = extension else {
            self.recipients.remove(&from);
            self.received.remove(&from);
            self.heard_ms.remove(&from);
            self.pre_votes.remove(&from);
            return;
        };
        let Some(report) = extension.voter_report() else {
            self.heard_ms.entry(from).and_modify(|heard_ms| *heard_ms = now_ms);
            return;
        };

        self.heard_ms.insert(from, now_ms);
        if report.receives.contains(&me) {
            self.unproven_since_ms.entry(from).and_modify(|since_ms| *since_ms = now_ms);
        }
        self.received.insert(from, (report.clone(), now_ms));
        self.pre_votes.insert(from, extension.pre_vote().cloned().unwrap_or_default());
    }

    /// When the last report or vote of this voter arrived. `None` if it has never reported.
    pub(crate) fn heard_ms(&self, voter: ServerId) -> Option<i64> {
        self.heard_ms.get(&voter).copied()
    }

    /// Whether `voter` has recently reported that the reports of `other` do not reach it.
    pub(crate) fn misses(&self, voter: ServerId, other: ServerId, now_ms: i64) -> bool {
        self.recent(now_ms).any(|(id, report)| id == voter && !report.receives.contains(&other))
    }

    /// The time after which a report is repeated.
    pub(crate) fn interval_ms(&self) -> i64 {
        self.times.unit_ms / 2
    }

    /// The open questions of the other voters.
    pub(crate) fn questions(&self) -> Vec<(ServerId, i64)> {
        self.pre_votes.iter().filter_map(|(id, pre_vote)| Some((*id, pre_vote.question?))).collect()
    }

    /// Whether the last report of this voter says that its leader is silent, or that it has none.
    pub(crate) fn misses_leader(&self, voter: ServerId) -> bool {
        self.pre_votes.get(&voter).is_some_and(|pre_vote| pre_vote.question.is_some())
            || self.received.get(&voter).is_some_and(|(report, _)| report.wants_election)
    }

    /// The voters whose last report answers this member's question.
    pub(crate) fn answering(&self, me: ServerId, asked_ms: i64) -> impl Iterator<Item = ServerId> {
        self.pre_votes.iter().filter(move |(_, pre_vote)| pre_vote.answers.contains(&(me, asked_ms))).map(|(id, _)| *id)
    }

    pub(crate) fn add_recipient(&mut self, id: ServerId) {
        if self.recipients.len() >= RECIPIENTS_MAX {
            self.recipients.pop_last();
        }
        self.recipients.insert(id);
    }

    /// The leader receives heartbeats from these other voters, so their reports should arrive too.
    pub(crate) fn expect(&mut self, running: &[ServerId], now_ms: i64) {
        self.unproven_since_ms.retain(|id, _| running.contains(id));
        for id in running {
            self.unproven_since_ms.entry(*id).or_insert(now_ms);
        }
    }

    /// The voters whose last reports are recent.
    pub(crate) fn recent(&self, now_ms: i64) -> impl Iterator<Item = (ServerId, &VoterReport)> {
        let recent = self.received.iter().filter(move |(_, (_, at_ms))| now_ms - at_ms < self.times.unit_ms * 3 / 2);
        recent.map(|(id, (report, _))| (*id, report))
    }

    /// The last report of each voter, however old, and when it arrived.
    pub(crate) fn last(&self) -> impl Iterator<Item = (ServerId, &VoterReport, i64)> {
        self.received.iter().map(|(id, (report, at_ms))| (*id, report, *at_ms))
    }

    /// The latest epoch in which another voter serves fresh data, or 0.
    pub(crate) fn serving_epoch(&self, now_ms: i64) -> i64 {
        self.recent(now_ms).map(|(_, report)| report.serving_epoch).max().unwrap_or(0)
    }

    /// Whether this member or another one receives the reports of a voter.
    pub(crate) fn is_running(&self, voter: ServerId, now_ms: i64) -> bool {
        self.recent(now_ms).any(|(id, report)| id == voter || report.receives.contains(&voter))
    }

    /// Whether the reports of a voter have ended together with the packets of a leader that was last heard at `heard_ms`,
    /// and have been missing for that leader's timeout. If they ended earlier, only its election link may be broken.
    pub(crate) fn has_fallen_silent(&self, voter: ServerId, heard_ms: i64, timeout_ms: i64, now: Now) -> bool {
        let unit_ms = self.times.unit_ms;
        let last_ms = self.received.get(&voter).map(|(_, at_ms)| *at_ms);

        last_ms.is_some_and(|at_ms| at_ms > heard_ms - 2 * unit_ms && now.silence_ms(at_ms) >= timeout_ms.max(unit_ms))
    }

    /// The running voters to which the election link is broken, and whether the links to all running voters, at least
    /// two, are failing.
    pub(crate) fn broken_links(&self, now: Now) -> (Vec<ServerId>, bool) {
        let older = |ms| self.unproven_since_ms.iter().filter(move |(_, since_ms)| now.silence_ms(**since_ms) >= ms);
        // Links that break together reach the limit a moment apart.
        let are_all = older(2 * self.times.unit_ms).count() == self.unproven_since_ms.len().max(2);
        (older(self.times.sick_after_ms()).map(|(id, _)| *id).collect(), are_all)
    }

    /// The members to which this report is due: it is sent when it changes, and regularly.
    pub(crate) fn take_due(&mut self, report: &Extension, now_ms: i64) -> Vec<ServerId> {
        if *report == self.sent.0 && now_ms - self.sent.1 < self.interval_ms() {
            return Vec::new();
        }
        self.sent = (report.clone(), now_ms);
        self.recipients.iter().copied().collect()
    }
}
