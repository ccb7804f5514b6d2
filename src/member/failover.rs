//! Decides when a silent leader is replaced, long before `syncLimit`. Must not depend on `Member`; [`super::supervision`]
//! supplies the facts and acts on the verdict.
//!
//! 1. After half of the leader timeout, a follower sends the other voters a question (Raft's pre-vote).
//! 2. When a voter has answered, the network is known to work, and the leader gets the other half. If the answer took
//!    longer than that, the leader gets as long again: its packets may be held up too.
//! 3. If the voters of a quorum then find the leader silent, the follower deposes it. So one bad link causes no election.
//! 4. Every member that learns of this leaves the epoch too, including the leader. No member is left to rejoin the same
//!    epoch, in which the outcome of its clients' writes would be unknown.
//!
//! The leases keep the locks of the old leader's clients safe.

use super::Now;
use super::settings::HealthTimes;
use super::voter_reports::VoterReports;
use crate::consensus::election::Notification;
use crate::consensus::extension::Leadership;
use crate::consensus::zab::{ServerId, Voters};
use crate::mutant::{self, Mutant};
use std::collections::BTreeMap;

/// An epoch that lasts fewer leader timeouts is short.
const SHORT_EPOCH: i64 = 10;
/// After this many short epochs in a row, each further one doubles the leader timeout.
const SHORT_EPOCHS_MAX: u32 = 3;
/// The round trips, and also the writes of files, between a member's departure from one leader and its first proof from the next.
const STEPS_TO_REJOIN: i64 = 8;

/// The leader timeout that a member needs if a round trip and the write of a file together take `step_ms`.
/// `longest_below` finds its longest session timeout below a limit.
///
/// A client gives up a connection when a ping has waited for a third of its session timeout. After a pause of a quarter,
/// that leaves a twelfth for the election. A member that needs longer asks the voters to sit out such a pause.
pub(super) fn needed_timeout_ms(step_ms: i64, times: HealthTimes, longest_below: impl Fn(i64) -> Option<i64>) -> i64 {
    longest_below(12 * STEPS_TO_REJOIN * step_ms).map_or(0, |session_ms| session_ms / 4 + times.heartbeat_ms)
}

/// What a member knows about the epoch in which it serves.
pub(super) struct Facts {
    pub leadership: Leadership,
    pub serving_since_ms: i64,
    /// The last contact with a working leader or, on the leader, with a quorum.
    pub heard_ms: i64,
    /// When a quorum is last known to have followed the leader.
    pub proven_ms: i64,
    pub timeout_ms: i64,
    /// This member is a follower, and all learners of its leader have leases.
    pub may_depose: bool,
    pub voters: Voters,
}

/// Why a member leaves its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A quorum agrees that the leader is silent.
    Depose,
    /// Other members already serve in a later epoch.
    Superseded,
}

pub(super) struct Failover {
    me: ServerId,
    times: HealthTimes,
    question: Option<Question>,
    is_leader_silent: bool,
    wants_election: bool,
    next_ms: Option<i64>,
    short_epochs: u32,
    avoided: Option<Avoided>,
}

struct Question {
    asked_ms: i64,
    /// For each voter that has answered: from when on its agreement counts.
    counts_from_ms: BTreeMap<ServerId, i64>,
}

/// A leader that has just failed. Its election port may still work, and would lead this member back to it.
struct Avoided {
    leadership: Leadership,
    until_ms: i64,
    is_deposed_here: bool,
    ignored: BTreeMap<ServerId, Notification>,
}

impl Failover {
    pub fn new(me: ServerId, times: HealthTimes) -> Self {
        Failover {
            me,
            times,
            question: None,
            is_leader_silent: false,
            wants_election: false,
            next_ms: None,
            short_epochs: 0,
            avoided: None,
        }
    }

    /// This member begins to serve. Returns the notifications that it has ignored, whose senders wait for an answer.
    pub fn begin_role(&mut self) -> BTreeMap<ServerId, Notification> {
        self.avoided.take().map(|avoided| avoided.ignored).unwrap_or_default()
    }

    /// This member has left its epoch. Returns whether the leader was silent.
    pub fn end_role(&mut self) -> bool {
        self.question = None;
        self.wants_election = false;
        std::mem::take(&mut self.is_leader_silent)
    }

    /// Runs with each heartbeat and each report of another voter.
    pub fn tick(&mut self, facts: &Facts, reports: &VoterReports, now: Now) -> Option<Verdict> {
        let silence_ms = now.silence_ms(facts.heard_ms);
        if facts.heard_ms - facts.serving_since_ms >= SHORT_EPOCH * facts.timeout_ms {
            self.short_epochs = 0;
        }
        let timeout_ms = facts.timeout_ms << self.short_epochs.saturating_sub(SHORT_EPOCHS_MAX).min(10);

        self.is_leader_silent = silence_ms >= timeout_ms;
        self.wants_election = self.is_leader_silent && facts.may_depose && !mutant::is(Mutant::SilentLeaderStays);
        if facts.may_depose && silence_ms >= timeout_ms / 2 {
            self.ask(reports, timeout_ms, now.ms());
        } else {
            self.question = None;
        }

        let answers = self.question.iter().flat_map(|question| question.counts_from_ms.values().copied());
        let times = answers.chain([facts.heard_ms + timeout_ms / 2, facts.heard_ms + timeout_ms]);
        self.next_ms = times.filter(|at_ms| *at_ms > now.ms()).min();

        // A member of another ensemble may report any epoch, so a leader with a quorum is not given up.
        let is_unproven = now.ms() - facts.proven_ms >= facts.timeout_ms;
        if is_unproven && reports.serving_epoch(now.ms()) > facts.leadership.epoch {
            return Some(Verdict::Superseded);
        }
        (self.wants_election && facts.voters.is_quorum(|id| self.agrees(id, reports, now))).then_some(Verdict::Depose)
    }

    fn ask(&mut self, reports: &VoterReports, timeout_ms: i64, now_ms: i64) {
        let question = self.question.get_or_insert(Question { asked_ms: now_ms, counts_from_ms: BTreeMap::new() });
        let wait_ms = (now_ms - question.asked_ms).max(timeout_ms / 2);

        for voter in reports.answering(self.me, question.asked_ms) {
            question.counts_from_ms.entry(voter).or_insert(now_ms + wait_ms);
        }
    }

    fn agrees(&self, voter: ServerId, reports: &VoterReports, now: Now) -> bool {
        let from_ms = self.question.as_ref().and_then(|question| question.counts_from_ms.get(&voter));
        let counts = from_ms.is_some_and(|from_ms| now.read_until_ms >= *from_ms);
        let wants_election = reports.recent(now.ms()).any(|(id, report)| id == voter && report.wants_election);

        voter == self.me || counts && wants_election || mutant::is(Mutant::LeavesWithoutPreVote)
    }

    /// The next time at which [`Failover::tick`] may decide otherwise.
    pub fn deadline(&self) -> Option<i64> {
        self.next_ms
    }

    pub fn question(&self) -> Option<i64> {
        self.question.as_ref().map(|question| question.asked_ms)
    }

    pub fn wants_election(&self) -> bool {
        self.wants_election
    }

    /// The voter `by` has deposed the leader under which this member last served.
    pub fn deposed(&mut self, leadership: Leadership, by: ServerId, now_ms: i64) {
        if self.avoided.is_none() && leadership.leader != self.me {
            self.short_epochs += 1;
            self.avoid(leadership, now_ms);
        }
        self.avoided.iter_mut().for_each(|avoided| avoided.is_deposed_here |= by == self.me);
    }

    /// The leader whose deposition this member must announce.
    pub fn announcement(&self) -> Option<Leadership> {
        self.avoided.as_ref().filter(|avoided| avoided.is_deposed_here).map(|avoided| avoided.leadership)
    }

    /// The next election first tries to do without this leader.
    pub fn avoid(&mut self, leadership: Leadership, now_ms: i64) {
        if leadership.leader != self.me && self.avoided.as_ref().is_none_or(|it| it.leadership != leadership) {
            let until_ms = now_ms + 2 * self.times.unit_ms;
            self.avoided = Some(Avoided { leadership, until_ms, is_deposed_here: false, ignored: BTreeMap::new() });
        }
    }

    pub fn avoided_leader(&self) -> Option<ServerId> {
        self.avoided.as_ref().map(|avoided| avoided.leadership.leader)
    }

    /// Sets a voter's notification aside if it names the avoided leader. Returns whether it does.
    pub fn set_aside(&mut self, from: ServerId, notification: &Notification) -> bool {
        let Some(Avoided { leadership, ignored, .. }) = &mut self.avoided else { return false };
        let names_it = notification.vote.leader == leadership.leader && notification.vote.epoch <= leadership.epoch;

        if names_it {
            ignored.insert(from, notification.clone());
        }
        names_it
    }

    /// Stops avoiding a leader when the time is up. Returns whether notifications were ignored meanwhile.
    pub fn stop_avoiding_if_due(&mut self, now_ms: i64) -> bool {
        self.avoided.take_if(|avoided| now_ms >= avoided.until_ms).is_some_and(|avoided| !avoided.ignored.is_empty())
    }
}
