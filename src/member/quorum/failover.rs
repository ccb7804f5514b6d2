//! Decides when a silent leader is replaced, long before `syncLimit`. Must not depend on `Member`; [`crate::member::step::supervision`]
//! supplies the facts and acts on the verdict.
//!
//! A leader is *silent* if it sends nothing, or reports that it has no quorum. The *leader timeout* is
//! `failover.leaderTimeoutMs`, by default a tenth of `syncLimit` and at least a second. Slow links, slow disks and a
//! series of short epochs raise it.
//!
//! 1. After half of the timeout, a follower asks the other voters whether the leader is silent (Raft's pre-vote).
//! 2. A voter's answer shows that the network works, but the leader's packets may still be on their way. So the voter's
//!    agreement counts only after a further wait: half a timeout, or as long as the answer took if that is longer.
//!    A slow first answer also raises the timeout, like any other sign of a slow link.
//! 3. As soon as a quorum asks, the voters rehearse the election ([`super::rehearsal`]). A voter agrees only if that has
//!    succeeded, and the clients can bear its time.
//! 4. If the voters of a quorum agree, the follower deposes the leader. So one bad link causes no election.
//! 5. Every member that learns of this leaves the epoch too, including the leader. A member that rejoined the same epoch
//!    could not tell whether its clients' unanswered writes are still on their way.
//!
//! A member also leaves its epoch if others serve a later one, and its leader has not shown within the last timeout
//! that a quorum follows it.
//!
//! Session leases cut the old leader's clients off before their locks can expire. Apache ZooKeeper has none, so while the
//! leader or any learner runs it, only `syncLimit` applies.
//!
//! Other causes of an election include a closed connection to the leader (`packets`), a planned `handover`, a
//! `reconfig`, a leader's faulty tree (`supervision`), and a lost quorum, a stalled log or an exhausted zxid counter
//! (`consensus::zab::leader`).

use super::rehearsal::Forecast;
use super::voter_reports::VoterReports;
use crate::consensus::election::Notification;
use crate::consensus::extension::Leadership;
use crate::consensus::zab::{ServerId, Voters};
use crate::member::clients::lease;
use crate::member::settings::HealthTimes;
use crate::member::{Now, Settings};
use crate::mutant::{self, Mutant};
use std::collections::BTreeMap;

/// An epoch that lasts fewer leader timeouts is short.
const SHORT_EPOCH: i64 = 10;
/// After this many short epochs in a row, each further one doubles the leader timeout.
const SHORT_EPOCHS_MAX: u32 = 3;
/// The round trips and file writes between leaving one leader and the first renewal of the leases under the next.
pub(in crate::member) const STEPS_TO_REJOIN: i64 = 8;

/// The leader timeout that a member needs if a round trip and the write of a file together take `step_ms`.
/// `longest_below` finds its longest session timeout below a limit.
///
/// A client gives up a connection when a ping has waited for a third of its session timeout. If the leader pauses for a
/// quarter of that timeout, only a twelfth is left for an election. A member that needs longer raises the leader
/// timeout, so that such a pause causes no election.
pub(in crate::member) fn needed_timeout_ms(
    step_ms: i64,
    times: HealthTimes,
    longest_below: impl Fn(i64) -> Option<i64>,
) -> i64 {
    longest_below(12 * STEPS_TO_REJOIN * step_ms).map_or(0, |session_ms| session_ms / 4 + times.heartbeat_ms)
}

/// The time without service if an election begins now.
#[derive(Clone, Copy)]
pub(in crate::member) struct Outage {
    pub silence_ms: i64,
    pub election_ms: i64,
}

impl Outage {
    pub(crate) fn length_ms(self) -> i64 {
        self.silence_ms + self.election_ms
    }

    /// An election of ordinary length is always bearable. `has_session` says whether any session's timeout meets a
    /// condition.
    pub(crate) fn is_bearable(
        self,
        settings: &Settings,
        has_session: impl FnOnce(&dyn Fn(i64) -> bool) -> bool,
    ) -> bool {
        self.election_ms <= settings.health.unit_ms
            || self.election_ms <= settings.times.sync_ms / 2 && !has_session(&|timeout_ms| self.harms(timeout_ms))
    }

    /// Whether a client with this session timeout may lose a connection that it would keep if the leader returned now.
    /// Every client outlasts a quarter of its timeout, and most outlast a half.
    fn harms(self, timeout_ms: i64) -> bool {
        let bearable_ms = if self.silence_ms < timeout_ms / 4 { timeout_ms / 4 } else { timeout_ms / 2 };
        self.length_ms() > bearable_ms && timeout_ms > lease::longest_closed_timeout_ms(self.silence_ms)
    }
}

/// What a member knows about the epoch in which it serves.
pub(in crate::member) struct Facts {
    pub leadership: Leadership,
    pub serving_since_ms: i64,
    /// The last contact with a working leader or, on the leader, with a quorum.
    pub heard_ms: i64,
    /// When a quorum is last known to have followed the leader.
    pub proven_ms: i64,
    pub timeout_ms: i64,
    /// This member is a follower, and its leader reports that all learners have the peer extension.
    pub may_depose: bool,
    pub voters: Voters,
}

impl Facts {
    /// A raised timeout saves the connections of a slow member. It must not cost a session, which a client ends itself
    /// when it has long been without a connection. So it lasts only until the first lease runs out. `shortest_session_ms`
    /// reads all sessions, and is called only while the leader is silent.
    pub(crate) fn limit_timeout(
        &mut self,
        times: HealthTimes,
        now: Now,
        shortest_session_ms: impl FnOnce() -> Option<i64>,
    ) {
        let is_raised = self.may_depose && self.timeout_ms > times.leader_timeout_ms;
        let is_silent = now.silence_ms(self.heard_ms) >= times.leader_timeout_ms / 2;

        if is_raised
            && is_silent
            && let Some(session_ms) = shortest_session_ms()
        {
            self.timeout_ms = lease::closing_age_ms(session_ms).clamp(times.leader_timeout_ms, self.timeout_ms);
        }
    }
}

/// Why a member leaves its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::member) enum Verdict {
    /// A quorum agrees that the leader is silent.
    Depose,
    /// Other members already serve in a later epoch.
    Superseded,
}

pub(in crate::member) struct Failover {
    me: ServerId,
    times: HealthTimes,
    question: Option<Question>,
    is_leader_silent: bool,
    wants_election: bool,
    /// The log has said why this silence causes no election.
    has_explained: bool,
    next_ms: Option<i64>,
    short_epochs: u32,
    avoided: Option<Avoided>,
}

struct Question {
    /// When the silence began.
    heard_ms: i64,
    asked_ms: i64,
    /// How long the first answer took.
    round_trip_ms: Option<i64>,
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
    pub(crate) fn new(me: ServerId, times: HealthTimes) -> Self {
        Failover {
            me,
            times,
            question: None,
            is_leader_silent: false,
            wants_election: false,
            has_explained: false,
            next_ms: None,
            short_epochs: 0,
            avoided: None,
        }
    }

    /// This member begins to serve. Returns the notifications that it has ignored, whose senders wait for an answer.
    pub(crate) fn begin_role(&mut self) -> BTreeMap<ServerId, Notification> {
        self.avoided.take().map(|avoided| avoided.ignored).unwrap_or_default()
    }

    /// This member has left its epoch. Returns whether the leader was silent.
    pub(crate) fn end_role(&mut self) -> bool {
        self.question = None;
        self.wants_election = false;
        std::mem::take(&mut self.is_leader_silent)
    }

    /// Runs with each heartbeat and each report of another voter.
    pub(crate) fn tick(
        &mut self,
        facts: &Facts,
        forecast: &Forecast,
        reports: &VoterReports,
        now: Now,
    ) -> Option<Verdict> {
        let silence_ms = now.silence_ms(facts.heard_ms);
        if facts.heard_ms - facts.serving_since_ms >= SHORT_EPOCH * facts.timeout_ms {
            self.short_epochs = 0;
        }
        let timeout_ms = facts.timeout_ms << self.short_epochs.saturating_sub(SHORT_EPOCHS_MAX).min(10);

        self.is_leader_silent = silence_ms >= timeout_ms;
        let is_rehearsed = matches!(forecast, Forecast::Takes { .. }) || mutant::is(Mutant::DeposesWithoutRehearsal);
        self.wants_election =
            self.is_leader_silent && facts.may_depose && is_rehearsed && !mutant::is(Mutant::SilentLeaderStays);
        self.explain(forecast, facts.may_depose && silence_ms >= 2 * timeout_ms);

        // A question stays open if its answer has raised the timeout.
        let has_asked = self.question.as_ref().is_some_and(|question| question.heard_ms == facts.heard_ms);
        if facts.may_depose && (has_asked || silence_ms >= timeout_ms / 2) {
            self.ask(reports, facts.heard_ms, timeout_ms, now.ms());
        } else {
            self.question = None;
        }

        let answers = self.question.iter().flat_map(|question| question.counts_from_ms.values().copied());
        let times = answers.chain([facts.heard_ms + timeout_ms / 2, facts.heard_ms + timeout_ms]);
        self.next_ms = times.filter(|at_ms| *at_ms > now.ms()).min();

        // A later epoch counts only while the leader has no proven quorum: another ensemble's member may report any.
        let is_unproven = now.ms() - facts.proven_ms >= facts.timeout_ms;
        if is_unproven && reports.serving_epoch(now.ms()) > facts.leadership.epoch {
            return Some(Verdict::Superseded);
        }
        (self.wants_election && facts.voters.is_quorum(|id| self.agrees(id, reports, now))).then_some(Verdict::Depose)
    }

    fn explain(&mut self, forecast: &Forecast, is_overdue: bool) {
        let why = match forecast {
            _ if !self.is_leader_silent => return self.has_explained = false,
            Forecast::Fails(why) => why,
            Forecast::Unknown if is_overdue => {
                "too few voters miss it, or one has not finished its part of the rehearsal"
            }
            _ => return,
        };

        if !std::mem::replace(&mut self.has_explained, true) {
            tracing::warn!(why, "keeping the silent leader for up to syncLimit");
        }
    }

    fn ask(&mut self, reports: &VoterReports, heard_ms: i64, timeout_ms: i64, now_ms: i64) {
        let new = Question { heard_ms, asked_ms: now_ms, round_trip_ms: None, counts_from_ms: BTreeMap::new() };
        let question = self.question.get_or_insert(new);
        let taken_ms = now_ms - question.asked_ms;

        for voter in reports.answering(self.me, question.asked_ms) {
            question.counts_from_ms.entry(voter).or_insert(now_ms + taken_ms.max(timeout_ms / 2));
            question.round_trip_ms.get_or_insert(taken_ms);
        }
    }

    fn agrees(&self, voter: ServerId, reports: &VoterReports, now: Now) -> bool {
        let from_ms = self.question.as_ref().and_then(|question| question.counts_from_ms.get(&voter));
        let counts = from_ms.is_some_and(|from_ms| now.read_until_ms >= *from_ms);
        let wants_election = reports.recent(now.ms()).any(|(id, report)| id == voter && report.wants_election);

        voter == self.me || (counts && wants_election) || mutant::is(Mutant::LeavesWithoutPreVote)
    }

    /// The next time at which [`Failover::tick`] may decide otherwise.
    pub(crate) fn deadline(&self) -> Option<i64> {
        self.next_ms
    }

    pub(crate) fn question(&self) -> Option<i64> {
        self.question.as_ref().map(|question| question.asked_ms)
    }

    /// The round trip to the nearest voter since the leader fell silent, or 0.
    pub(crate) fn round_trip_ms(&self) -> i64 {
        self.question.as_ref().and_then(|question| question.round_trip_ms).unwrap_or(0)
    }

    pub(crate) fn wants_election(&self) -> bool {
        self.wants_election
    }

    /// The voter `by` has deposed the leader under which this member last served.
    pub(crate) fn deposed(&mut self, leadership: Leadership, by: ServerId, now_ms: i64) {
        if self.avoided.is_none() && leadership.leader != self.me {
            self.short_epochs += 1;
            self.avoid(leadership, now_ms);
        }
        self.avoided.iter_mut().for_each(|avoided| avoided.is_deposed_here |= by == self.me);
    }

    /// The leader whose deposition this member must announce.
    pub(crate) fn announcement(&self) -> Option<Leadership> {
        self.avoided.as_ref().filter(|avoided| avoided.is_deposed_here).map(|avoided| avoided.leadership)
    }

    /// The next election first tries to do without this leader.
    pub(crate) fn avoid(&mut self, leadership: Leadership, now_ms: i64) {
        if leadership.leader != self.me && self.avoided.as_ref().is_none_or(|it| it.leadership != leadership) {
            let until_ms = now_ms + 2 * self.times.unit_ms;
            self.avoided = Some(Avoided { leadership, until_ms, is_deposed_here: false, ignored: BTreeMap::new() });
        }
    }

    pub(crate) fn avoided_leader(&self) -> Option<ServerId> {
        self.avoided.as_ref().map(|avoided| avoided.leadership.leader)
    }

    /// Sets a voter's notification aside if it names the avoided leader. Returns whether it does.
    pub(crate) fn set_aside(&mut self, from: ServerId, notification: &Notification) -> bool {
        let Some(Avoided { leadership, ignored, .. }) = &mut self.avoided else { return false };
        let names_it = notification.vote.leader == leadership.leader && notification.vote.epoch <= leadership.epoch;

        if names_it {
            ignored.insert(from, notification.clone());
        }
        names_it
    }

    /// Stops avoiding a leader when the time is up. Returns whether notifications were ignored meanwhile.
    pub(crate) fn stop_avoiding_if_due(&mut self, now_ms: i64) -> bool {
        self.avoided.take_if(|avoided| now_ms >= avoided.until_ms).is_some_and(|avoided| !avoided.ignored.is_empty())
    }
}
