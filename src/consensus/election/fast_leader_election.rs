//! Fast Leader Election. LOOKING servers exchange votes and adopt any better vote. A server decides when a quorum
//! agrees and no better vote arrives within a short wait. A server that has a leader answers LOOKING servers with its
//! vote for that leader.

use super::ballot::{Ballot, Ballots, is_as_long, is_better};
use super::membership::{Compared, Membership};
use super::notification::{Notification, PeerState, Vote};
use crate::config::Ensemble;
use crate::consensus::zab::ServerId;
use crate::wire::proto::Zxid;
use std::collections::{BTreeMap, BTreeSet};

/// How long to wait for a better vote once a quorum agrees (`FastLeaderElection.finalizeWait`).
const FINALIZE_WAIT_MS: i64 = 200;
/// How long a leader that has stepped down for a chosen successor or for a newer log votes for that server, in ms.
const NOMINATION_MS: i64 = 1_000;
/// How long a decision waits for a vote for a newer log to be repeated in the current round, in ms.
const REPETITION_MS: i64 = 1_000;
/// The longest resend interval of an observer, and of a voter that stands back. Only the answers of Java servers show
/// whether they run, and whom they have elected.
const NON_CANDIDATE_REPEAT_MS: i64 = 500;
/// The most servers outside the configuration that are notified when a leader is elected. Any others learn of the
/// leader when they resend their notification. Also the most servers whose different configuration is reported.
const NON_VOTERS_MAX: usize = 64;

/// A member that has a leader parses the configuration in a vote only if that text is at most this many bytes longer
/// than the member's own. Such a member would only log the difference, and parsing a long text delays its pings and
/// writes.
const COMPARED_EXCESS_MAX: usize = 4 << 10;

/// The limit on servers whose last answered vote is recorded.
const ANSWERED_MAX: usize = 256;

/// The bounds of the resend interval while a proposed configuration adds a voter. Each resend then starts a new round
/// (see [`Membership::may_stand`]), but only once the interval has reached the lower bound: shorter rounds would not
/// give all servers time to agree.
const ROUND_INTERVAL_MS: std::ops::RangeInclusive<i64> = 800..=3200;

/// Rounds increase by one, so no real election reaches this value. Ignoring higher ones prevents an overflow.
const ROUND_MAX: i64 = 1 << 60;

/// How long to wait for votes before resending the notification: `fastleader.minNotificationInterval`, doubled each
/// time up to `fastleader.maxNotificationInterval`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pauses {
    /// The initial interval.
    pub min_ms: i64,
    /// The longest interval.
    pub max_ms: i64,
}

impl Default for Pauses {
    fn default() -> Self {
        Pauses { min_ms: 200, max_ms: 60_000 }
    }
}

/// An action or event for the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Output {
    /// Send a notification to the given server, connecting first if necessary. It supersedes any that is still queued.
    Send(ServerId, Notification),
    /// The election is over.
    Decided(PeerState, Vote),
    /// The given server has sent a newer configuration. If reconfiguration is enabled, call [`Election::install`].
    Newer(ServerId, Box<Ensemble>),
    /// The given server's configuration has the same version but other content, or cannot be parsed. Each difference is
    /// reported once, and the server's votes still count.
    Differs(ServerId, String),
    /// A voter that elected this leader is LOOKING again (`Leader.reportLookingSid`).
    Deserted(ServerId),
    /// A voter is LOOKING while this server leads as the designated leader of a reconfiguration, without an election.
    /// That voter joins only after other voters have given this leader a quorum.
    Unaware(ServerId),
}

#[derive(Debug)]
struct Search {
    /// This server's vote for itself.
    initial: Vote,
    proposal: Vote,
    ballots: Ballots,
    repeat_ms: i64,
    repeat_at_ms: i64,
    /// Set when a quorum agrees: the time at which the proposal becomes final, unless a better vote arrives.
    final_at_ms: Option<i64>,
    /// Another voter's notification has arrived since the last resend.
    has_received: bool,
    /// The voters that could not be reached and have sent nothing since.
    unreachable: BTreeSet<ServerId>,
    /// The successor that this server votes for, and until when.
    nominee: Option<(ServerId, i64)>,
    /// The vote of [`Election::await_vote`], and until when this server casts it.
    awaited: Option<(Vote, i64)>,
    /// The vote for the newest log that has arrived in any round, and until when no older log wins without all voters.
    newest: Option<(Vote, i64)>,
}

/// The election of one server, over all its rounds.
#[derive(Debug)]
pub(crate) struct Election {
    me: ServerId,
    membership: Membership,
    pauses: Pauses,
    /// The logical clock: the number of this server's last election.
    round: i64,
    state: PeerState,
    /// The vote that this server reports once it has a leader.
    current: Vote,
    /// This server has had a leader since it started.
    has_had_leader: bool,
    search: Option<Search>,
    /// The previous role has ended, and the next election has not started.
    is_between_roles: bool,
    /// The LOOKING notifications that arrived while `is_between_roles` was set. They are kept because a Java server may
    /// not resend its vote for a minute.
    missed: BTreeMap<ServerId, Notification>,
    /// While leading: the voters that elected this server, or `None` if a reconfiguration designated it.
    electors: Option<BTreeSet<ServerId>>,
    /// The voters that became unreachable, and have sent nothing since.
    lost_voters: BTreeSet<ServerId>,
    /// The non-voters that sent a notification while there was no leader. They are notified after every later election,
    /// because their next resend may be a minute away and a leader may not last that long.
    waiting_non_voters: BTreeSet<ServerId>,
    /// For each server, the last vote that was answered, and when.
    answered: BTreeMap<ServerId, (Vote, i64)>,
    /// Each voter's last vote for itself. Its zxid is normally the voter's last, but -1 if it abstains, and one higher
    /// if it has nominated itself. It is 0 if the voter stands back.
    own_votes: BTreeMap<ServerId, Vote>,
    /// For each server with a different configuration, the difference that was last reported.
    reported_differences: Vec<(ServerId, String)>,
    /// The oracle's answer, if one is configured: whether this server may continue alone.
    oracle: Option<bool>,
    /// Whether all voters took part in the last election and chose its leader.
    was_unanimous: bool,
    /// The successor to vote for in the next election.
    nominee: Option<ServerId>,
    /// The vote for that successor with which this server answers between its roles, and until when.
    nomination: Option<(Vote, i64)>,
    /// The vote of [`Election::await_vote`], for the next election.
    awaited: Option<Vote>,
    /// This server is no candidate in the current election.
    stands_back: bool,
}

impl Election {
    /// A server that has not voted yet.
    pub(crate) fn new(me: ServerId, membership: Membership, pauses: Pauses) -> Self {
        let current = Vote { leader: me, zxid: Zxid::ZERO, round: 0, epoch: 0 };
        Election {
            me,
            membership,
            pauses: Pauses { min_ms: pauses.min_ms.max(1), max_ms: pauses.max_ms.max(1) },
            round: 0,
            state: PeerState::Looking,
            current,
            has_had_leader: false,
            search: None,
            is_between_roles: false,
            missed: BTreeMap::new(),
            electors: None,
            lost_voters: BTreeSet::new(),
            waiting_non_voters: BTreeSet::new(),
            answered: BTreeMap::new(),
            own_votes: BTreeMap::new(),
            reported_differences: Vec::new(),
            oracle: None,
            was_unanimous: false,
            nominee: None,
            nomination: None,
            awaited: None,
            stands_back: false,
        }
    }

    /// This server's state.
    pub(crate) fn state(&self) -> PeerState {
        self.state
    }

    /// The vote that this server sends in its notifications.
    pub(crate) fn vote(&self) -> Vote {
        self.search.as_ref().map_or(self.current, |search| search.proposal)
    }

    /// The active configuration, and the proposed one if there is any.
    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Begins a round, with the last transaction in this server's log, committed or not, and its current epoch.
    pub(crate) fn look(&mut self, zxid: Zxid, epoch: i64, now_ms: i64, out: &mut Vec<Output>) {
        self.round += 1;
        self.is_between_roles = false;
        self.nomination = None;
        self.state = PeerState::Looking;
        let initial = self.own_vote(zxid, epoch);
        self.search = Some(Search {
            initial,
            proposal: initial,
            ballots: Ballots::default(),
            repeat_ms: self.pauses.min_ms,
            repeat_at_ms: now_ms.saturating_add(self.pauses.min_ms),
            final_at_ms: None,
            has_received: false,
            unreachable: BTreeSet::new(),
            nominee: self.nominee.take().map(|id| (id, now_ms.saturating_add(NOMINATION_MS))),
            awaited: self.awaited.take().map(|vote| (vote, now_ms.saturating_add(NOMINATION_MS))),
            newest: None,
        });
        self.begin(self.round, now_ms);
        self.notify_voters(out);
        self.count(now_ms);
        for (from, notification) in std::mem::take(&mut self.missed) {
            self.receive(from, &notification, now_ms, out);
        }
    }

    /// Makes the next election begin with a vote for `successor`, which must have all of this server's transactions.
    pub(crate) fn nominate(&mut self, successor: ServerId) {
        self.nominee = Some(successor);
    }

    /// This server has won, and steps down for the newer log of `voter`. That voter's vote came too late, and would do so
    /// again. So the next election begins as if it had arrived.
    pub(crate) fn await_vote(&mut self, voter: ServerId, (epoch, zxid): (i64, Zxid)) {
        self.awaited = (zxid >= Zxid::ZERO).then_some(Vote { leader: voter, zxid, round: 0, epoch });
    }

    /// This leader's role has ended with the transaction `last`. It votes for its nominee at once, because the others may
    /// have chosen by the time its own log is closed. That vote names the nominee's log, which is durable.
    pub(crate) fn announce_nominee(&mut self, last: Zxid, now_ms: i64, out: &mut Vec<Output>) {
        let Some(successor) = self.nominee.filter(|id| *id != self.me) else { return };
        let own = Vote { leader: self.me, zxid: last, round: self.round + 1, epoch: self.current.epoch };
        let vote = nomination(successor, own);

        self.nomination = Some((vote, now_ms.saturating_add(NOMINATION_MS)));
        self.send_to_voters(vote, out);
    }

    /// A voter that still followed when the nomination arrived has discarded it.
    fn repeat_nomination(&mut self, to: ServerId, theirs: Vote, now_ms: i64, out: &mut Vec<Output>) {
        let Some((vote, _)) = self.nomination.filter(|(_, until_ms)| now_ms < *until_ms) else { return };
        let vote = Vote { round: vote.round.max(theirs.round), ..vote };

        if vote != theirs && self.should_answer(to, theirs, now_ms) {
            out.push(Output::Send(to, self.notification(PeerState::Looking, vote)));
        }
    }

    /// Whether this server is no candidate in the current election.
    pub(crate) fn stands_back(&self) -> bool {
        self.stands_back
    }

    /// From the next round on, and until the election ends, this server does not vote for itself. It still adopts only
    /// the vote for a log that is at least as new as its own.
    pub(crate) fn stand_back(&mut self) {
        self.stands_back = true;
    }

    /// Ends [`Election::stand_back`]. A vote that this server has adopted meanwhile stays, because it may have won.
    pub(crate) fn stand_again(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        self.stands_back = false;
        let Some(search) = self.search.as_mut().filter(|search| search.proposal.stands_back()) else { return };

        search.proposal = search.initial;
        self.notify_voters(out);
        self.count(now_ms);
    }

    /// This voter's election port cannot be reached. The finalize wait may then be skipped without its vote, unless it
    /// is the candidate or this is the first election.
    pub(crate) fn voter_unreachable(&mut self, voter: ServerId, now_ms: i64) {
        if !self.membership.is_voter(voter) {
            return;
        }

        self.lost_voters.insert(voter);
        if let Some(search) = &mut self.search {
            search.unreachable.insert(voter);
            self.count(now_ms);
        }
    }

    /// Reports that this server's role has ended, and cancels any running election. Notifications are not answered
    /// until the next election starts.
    pub(crate) fn rest(&mut self) {
        (self.search, self.is_between_roles) = (None, true);
        self.stands_back = false;
    }

    /// Moves to `round` and resets the proposal.
    fn begin(&mut self, round: i64, now_ms: i64) {
        self.round = round;
        let Some(search) = &mut self.search else { return };
        search.ballots.next_round(search.proposal);
        search.initial.round = round;
        search.proposal = if self.stands_back { Vote::standing_back(self.me, round) } else { search.initial };
        if let Some((leader, _)) = search.nominee.filter(|(_, until_ms)| now_ms < *until_ms) {
            search.proposal = nomination(leader, search.initial);
        }
        if let Some((vote, until_ms)) = search.awaited
            && now_ms < until_ms
            && search.initial.zxid != Zxid(-1)
            && is_better(&self.membership, &vote, &search.initial)
            && self.membership.may_stand(vote.leader, round)
        {
            search.proposal = Vote { round, ..vote };
        }
        if !self.membership.may_stand(self.me, round) {
            // Send the worst possible vote. No server adopts it, and each replies with its own candidate.
            let leader = self.membership.voters_now().next().unwrap_or(self.me);
            search.proposal = Vote { leader, zxid: Zxid::ZERO, round, epoch: -1 };
        }
        search.final_at_ms = None;
        if self.membership.takes_turns() {
            // Restart the timer, so that the round lasts a full interval on every server.
            search.repeat_at_ms = now_ms.saturating_add(search.repeat_ms);
        }
    }

    fn own_vote(&self, zxid: Zxid, epoch: i64) -> Vote {
        if self.membership.is_voter(self.me) {
            Vote { leader: self.me, zxid, round: self.round, epoch }
        } else {
            // An observer has no candidate.
            Vote { leader: i64::MIN, zxid: Zxid(i64::MIN), round: self.round, epoch: i64::MIN }
        }
    }

    /// Switches to another configuration. A running election restarts with this last zxid and epoch.
    pub(crate) fn install(
        &mut self,
        membership: Membership,
        zxid: Zxid,
        epoch: i64,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) {
        self.membership = membership;
        self.reported_differences.clear();
        self.waiting_non_voters.clear();
        if self.search.is_some() {
            self.look(zxid, epoch, now_ms, out);
        } else {
            // A promoted observer must report FOLLOWING, so that servers that join later count it for the leader's
            // quorum.
            self.state = self.state_under(self.current.leader);
        }
    }

    /// Puts the newly established epoch into this server's vote, for servers that join later.
    pub(crate) fn set_epoch(&mut self, epoch: i64) {
        self.current.epoch = epoch;
    }

    /// Adopts the designated leader without an election (`QuorumPeer.processReconfig`). Returns the new state.
    pub(crate) fn hand_over(&mut self, leader: ServerId) -> PeerState {
        self.search = None;
        self.is_between_roles = false;
        self.missed.clear();
        self.stands_back = false;
        self.was_unanimous = false;
        self.electors = None;
        self.current.leader = leader;
        self.has_had_leader = true;
        self.state = self.state_under(leader);
        self.state
    }

    /// Sets the oracle's current answer, or `None` if there is no oracle. It matters only with exactly two voters.
    pub(crate) fn set_oracle(&mut self, allows: Option<bool>) {
        self.oracle = allows;
    }

    pub(crate) fn own_vote_of(&self, voter: ServerId) -> Option<Vote> {
        self.own_votes.get(&voter).copied()
    }

    /// Whether all voters took part in the last election and chose its leader, which therefore has the longest history.
    pub(crate) fn was_unanimous(&self) -> bool {
        self.was_unanimous
    }

    fn leads(&self) -> bool {
        self.state == PeerState::Leading && !self.is_between_roles
    }

    /// Whether this notification shows that a voter which elected this server is in another election now, or that
    /// another voter leads in a later epoch. A repetition of the vote that elected this server shows neither.
    ///
    /// Any LOOKING voter counts if an elector is unreachable. Without that elector's vote, it may never join this leader.
    pub(crate) fn is_abandoned_by(&self, from: ServerId, notification: &Notification) -> bool {
        let Notification { state, vote, .. } = *notification;
        let counts = self.electors.as_ref().is_some_and(|electors| {
            electors.contains(&from) || (self.membership.is_voter(from) && !electors.is_disjoint(&self.lost_voters))
        });
        let repeats = (vote.leader, vote.round) == (self.me, self.current.round);

        let elector_left = state == PeerState::Looking && counts && !repeats;
        let has_rival =
            state == PeerState::Leading && self.membership.is_voter(from) && vote.epoch > self.current.epoch;
        self.leads() && (elector_left || has_rival)
    }

    /// Tells a voter again that this server leads. A leader of a later epoch answers.
    pub(crate) fn repeat_leading(&self, to: ServerId, out: &mut Vec<Output>) {
        if self.leads() {
            out.push(Output::Send(to, self.notification(self.state, self.current)));
        }
    }

    /// Why the election has found no leader so far, for the log. `connected` tells which servers have a connection.
    pub(crate) fn explain(&self, connected: impl Fn(ServerId) -> bool) -> Option<String> {
        let search = self.search.as_ref()?;
        let ballot = |id| search.ballots.of(id).filter(|_| connected(id));
        let cause = if search.initial.zxid == Zxid(-1) {
            "this server does not vote: it has no database (unusable data, or db.autocreate=false without an initialize file), \
             or it protects committed transactions that the leader lacks"
        } else if self.membership.is_quorum(|id| id == self.me || ballot(id).is_some()) {
            "the voters have not agreed on a leader"
        } else if self.membership.is_quorum_by_now(|id| id == self.me || ballot(id).is_some()) {
            "too few voters of a pending reconfiguration take part"
        } else {
            "too few voters take part"
        };
        let state = |id| match ballot(id) {
            None if connected(id) => format!("server.{id} is connected but has sent no valid vote"),
            None => format!("server.{id} is unreachable"),
            Some(Ballot { vote, .. }) if vote.leader == id && vote.stands_back() => {
                format!("server.{id} is no candidate")
            }
            Some(Ballot { state: PeerState::Looking, vote, .. }) => format!("server.{id} votes for {}", vote.leader),
            Some(Ballot { state: PeerState::Leading, .. }) => format!("server.{id} is LEADING"),
            Some(Ballot { vote, .. }) => format!("server.{id} is FOLLOWING {}", vote.leader),
        };
        let others = self.membership.voters().into_iter().filter(|id| *id != self.me).map(state);
        let others = Vec::from_iter(others).join(", ");
        Some(format!("{cause}: {}", if others.is_empty() { "there is no other voter" } else { &others }))
    }

    /// The time at which [`Election::tick`] is next due.
    pub(crate) fn deadline_ms(&self) -> Option<i64> {
        let search = self.search.as_ref()?;
        Some(search.final_at_ms.map_or(search.repeat_at_ms, |at| at.min(search.repeat_at_ms)))
    }

    /// Finalizes the election or resends the notifications, if either is due.
    pub(crate) fn tick(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        let Some(search) = &mut self.search else { return };
        let proposal = search.proposal;
        if search.final_at_ms.is_some_and(|at| now_ms >= at) {
            if !self.membership.is_voter(self.me) {
                // A proposed configuration that this server has not received may make it a voter, so the voters may
                // need its vote.
                self.notify_voters(out);
            }
            return self.decide(proposal, out);
        }
        if now_ms < search.repeat_at_ms {
            return;
        }
        let alternates = self.membership.takes_turns() && self.membership.is_voter(self.me);
        // Resends advance the rounds, so the interval must reach `ROUND_INTERVAL_MS` even if the configured maximum is
        // lower.
        let longest = if alternates {
            self.pauses.max_ms.clamp(*ROUND_INTERVAL_MS.start(), *ROUND_INTERVAL_MS.end())
        } else if self.stands_back || !self.membership.is_voter(self.me) {
            self.pauses.max_ms.min(NON_CANDIDATE_REPEAT_MS)
        } else {
            self.pauses.max_ms
        };
        search.repeat_ms = search.repeat_ms.saturating_mul(2).min(longest);
        search.repeat_at_ms = now_ms.saturating_add(search.repeat_ms);
        // If the other of two voters is silent and the oracle allows it, this server elects itself. It drops any vote
        // for the other voter, which is not available to lead.
        let silent = !std::mem::replace(&mut search.has_received, false) && search.initial.zxid != Zxid(-1);
        if silent && self.oracle == Some(true) && self.membership.is_pair() && self.membership.is_voter(self.me) {
            search.proposal = search.initial;
            let alone = search.initial;
            return self.decide(alone, out);
        }
        if alternates && search.final_at_ms.is_none() && search.repeat_ms >= *ROUND_INTERVAL_MS.start() {
            self.begin(self.round + 1, now_ms);
        }
        self.notify_voters(out);
    }

    /// Handles a notification from another server.
    pub(crate) fn receive(&mut self, from: ServerId, notification: &Notification, now_ms: i64, out: &mut Vec<Output>) {
        if from == self.me {
            return;
        }
        self.lost_voters.remove(&from);
        if self.search.is_some() || notification.config.len() <= self.membership.text().len() + COMPARED_EXCESS_MAX {
            self.compare(from, &notification.config, out);
        }
        if !self.membership.is_voter(from) {
            // Answer only LOOKING senders. Otherwise two servers that regard each other as non-voters would reply
            // forever.
            return if notification.state == PeerState::Looking {
                self.on_non_voter(from, notification.vote, now_ms, out)
            };
        }
        if notification.state == PeerState::Looking && notification.vote.leader == from {
            self.own_votes.insert(from, notification.vote);
        }
        let is_voter = self.membership.is_voter(self.me);
        let Some(search) = &mut self.search else {
            if notification.state == PeerState::Looking && self.is_between_roles {
                self.missed.insert(from, notification.clone());
                self.repeat_nomination(from, notification.vote, now_ms, out);
            } else if notification.state == PeerState::Looking {
                match &self.electors {
                    _ if self.state != PeerState::Leading => {}
                    Some(electors) => out.extend(electors.contains(&from).then_some(Output::Deserted(from))),
                    None => out.push(Output::Unaware(from)),
                }
                if self.should_answer(from, notification.vote, now_ms) {
                    out.push(Output::Send(from, self.notification(self.state, self.current)));
                }
            } else if notification.state == PeerState::Leading && notification.vote.epoch < self.current.epoch {
                // Only the leader of the later epoch answers, so the exchange ends.
                self.repeat_leading(from, out);
            }
            return;
        };
        search.has_received = true;
        search.unreachable.remove(&from);
        let is_newest = search.newest.is_none_or(|(newest, _)| !is_as_long(&newest, &notification.vote));
        if notification.state == PeerState::Looking && is_newest && self.membership.may_lead(notification.vote.leader) {
            search.newest = Some((notification.vote, now_ms.saturating_add(REPETITION_MS)));
        }
        if notification.state == PeerState::Looking && notification.vote.round < self.round {
            if is_voter {
                let proposal = search.proposal;
                if self.should_answer(from, notification.vote, now_ms) {
                    out.push(Output::Send(from, self.notification(PeerState::Looking, proposal)));
                }
                return self.count(now_ms);
            }
            // A non-voter adopts the voters' round, even a lower one. A proposed configuration that it has not received
            // may make it a voter, so they may need its vote.
            self.begin(notification.vote.round.max(0), now_ms);
        }
        // A Java server that follows a designated leader reports the round -1.
        let first = if notification.state == PeerState::Looking { 0 } else { -1 };
        if !self.membership.is_voter(notification.vote.leader) || !(first..ROUND_MAX).contains(&notification.vote.round)
        {
            return;
        }
        let ballot = Ballot { state: notification.state, vote: notification.vote, version: notification.version };
        match notification.state {
            PeerState::Looking => self.on_looking_vote(from, ballot, now_ms, out),
            PeerState::Following | PeerState::Leading => self.on_settled_vote(from, ballot, out),
            PeerState::Observing => {}
        }
    }

    /// Handles a notification from an observer or a server outside the configuration, whose vote does not count. Java
    /// replies even while LOOKING, which starts an endless exchange with the observer. This server replies once it has
    /// a leader.
    fn on_non_voter(&mut self, from: ServerId, vote: Vote, now_ms: i64, out: &mut Vec<Output>) {
        if self.search.is_none() && !self.is_between_roles {
            if !self.should_answer(from, vote, now_ms) {
                return;
            }
            out.push(Output::Send(from, self.notification(self.state, Vote { round: self.round, ..self.current })));
        } else if self.membership.active().members.contains_key(&from) || self.waiting_non_voters.len() < NON_VOTERS_MAX
        {
            self.waiting_non_voters.insert(from);
        }
    }

    /// Whether to answer a vote. A Java server that regards this one as a non-voter answers every reply with the same
    /// vote, so immediate duplicates are ignored. A later duplicate is answered, because its sender may have restarted.
    fn should_answer(&mut self, from: ServerId, vote: Vote, now_ms: i64) -> bool {
        if self.answered.len() >= ANSWERED_MAX {
            self.answered.clear();
        }
        let before = self.answered.get(&from);
        let should_answer =
            before.is_none_or(|(previous, at)| *previous != vote || now_ms - at >= self.pauses.min_ms / 2);
        if should_answer {
            self.answered.insert(from, (vote, now_ms));
        }
        should_answer
    }

    /// Handles a LOOKING vote of this round or a later one.
    fn on_looking_vote(&mut self, from: ServerId, ballot: Ballot, now_ms: i64, out: &mut Vec<Output>) {
        let Some(search) = &mut self.search else { return };
        // A server with an uninitialized database takes no part in the vote.
        if search.initial.zxid == Zxid(-1) || ballot.vote.zxid == Zxid(-1) {
            return;
        }
        let later = ballot.vote.round > self.round;
        if later {
            self.begin(ballot.vote.round, now_ms);
        }
        let Some(search) = &mut self.search else { return };
        let better = is_better(&self.membership, &ballot.vote, &search.proposal)
            && is_as_long(&ballot.vote, &search.initial)
            && self.membership.may_stand(ballot.vote.leader, self.round);
        if better {
            search.proposal = Vote { round: self.round, ..ballot.vote };
            search.final_at_ms = None;
        }
        let is_newly_looking = search.ballots.put(from, ballot);
        if (later || better) && self.membership.is_voter(self.me) {
            self.notify_voters(out);
        } else if later || better {
            // Defer the new vote. Java servers answer a non-voter at once, so an immediate send would loop forever.
            search.repeat_at_ms = search.repeat_at_ms.min(now_ms.saturating_add(self.pauses.min_ms));
        } else if is_newly_looking && search.proposal != ballot.vote {
            // The sender has just entered LOOKING, and discarded the votes that it received earlier. Resend now; Java
            // waits for the next interval.
            let proposal = search.proposal;
            out.push(Output::Send(from, self.notification(PeerState::Looking, proposal)));
        }
        self.count(now_ms);
    }

    /// Handles a FOLLOWING or LEADING vote. Joins that leader if a quorum supports it and it reports LEADING itself.
    fn on_settled_vote(&mut self, from: ServerId, ballot: Ballot, out: &mut Vec<Output>) {
        let Some(search) = &mut self.search else { return };
        if ballot.vote.round == self.round {
            search.ballots.put(from, ballot);
        }
        search.ballots.put_settled(from, ballot);
        let led = search.ballots.is_led(&ballot, &self.membership, self.me, self.round, search.proposal);
        // The other of two voters leads alone with its oracle's permission, and this server's oracle denies permission.
        let yields = ballot.state == PeerState::Leading
            && ballot.vote.leader == from
            && self.membership.is_pair()
            && self.oracle == Some(false);
        if led || yields {
            if ballot.vote.round >= 0 {
                self.round = ballot.vote.round;
            }
            self.decide(ballot.vote, out);
        }
    }

    /// Schedules the decision if a quorum agrees with the proposal, and cancels it otherwise.
    fn count(&mut self, now_ms: i64) {
        let me = self.me;
        let Some(search) = &mut self.search else { return };
        let mine = Ballot::looking(search.proposal);
        let leader = search.proposal.leader;
        let agrees = |id| id == me || search.ballots.agrees(id, &mine);
        let is_decided = |id| agrees(id) || (id != leader && search.unreachable.contains(&id));
        // LOOKING Java voters answer a non-voter with their previous leader, which may be dead. So a non-voter never
        // decides for its own previous leader from LOOKING votes. If it is elected again, the voters report FOLLOWING.
        let is_lost = leader == self.current.leader && !self.membership.is_voter(me);
        let possible = self.membership.is_voter(leader) && self.membership.may_lead(leader) && !is_lost;
        let is_withdrawn = leader == me && search.proposal.stands_back();
        if !possible || is_withdrawn || !self.membership.is_quorum(agrees) {
            search.final_at_ms = None;
        } else if self.has_had_leader && self.membership.voters().into_iter().all(is_decided) {
            // No better vote can arrive. The first election still waits, because members that start together briefly
            // refuse connections and so appear unreachable.
            search.final_at_ms = Some(now_ms);
        } else {
            // A vote of an earlier round does not count, and a far voter needs a round trip to repeat it. If a near voter
            // has lost writes, the far one may have their only copy.
            let usual_ms = search.final_at_ms.unwrap_or(now_ms.saturating_add(FINALIZE_WAIT_MS));
            let newer = search.newest.filter(|(newest, _)| !is_as_long(&search.proposal, newest));
            search.final_at_ms = Some(newer.map_or(usual_ms, |(_, until_ms)| until_ms.max(usual_ms)));
        }
    }

    fn decide(&mut self, vote: Vote, out: &mut Vec<Output>) {
        let Some(search) = self.search.take() else { return };
        let chose =
            |id| search.ballots.of(id).is_some_and(|ballot| ballot.state == PeerState::Looking && ballot.vote == vote);
        self.was_unanimous =
            self.membership.voters().into_iter().all(|id| id == self.me || id == vote.leader || chose(id));
        self.current = vote;
        self.has_had_leader = true;
        self.stands_back = false;
        self.state = self.state_under(vote.leader);
        if self.state == PeerState::Leading {
            let (voters, mine) = (self.membership.voters(), Ballot::looking(vote));
            self.electors = Some(voters.into_iter().filter(|id| search.ballots.agrees(*id, &mine)).collect());
        }
        out.push(Output::Decided(self.state, vote));
        let answer = self.notification(self.state, vote);
        // A leader notifies all voters: one that has seen a proposed configuration may be waiting for a larger quorum
        // than this server needed.
        let leads = self.state == PeerState::Leading;
        let voters = self.membership.voters().into_iter().filter(|id| *id != self.me);
        let later = voters.filter(|id| leads || !self.membership.votes_now(*id));
        let recipients: BTreeSet<ServerId> = self.waiting_non_voters.iter().copied().chain(later).collect();
        out.extend(recipients.into_iter().map(|id| Output::Send(id, answer.clone())));
    }

    fn state_under(&self, leader: ServerId) -> PeerState {
        if leader == self.me {
            PeerState::Leading
        } else if self.membership.is_voter(self.me) {
            PeerState::Following
        } else {
            PeerState::Observing
        }
    }

    /// Compares another server's configuration with this one's, and reports each difference once.
    fn compare(&mut self, from: ServerId, text: &[u8], out: &mut Vec<Output>) {
        let (difference, output) = match self.membership.compare(text) {
            Compared::Known => return self.reported_differences.retain(|(id, _)| *id != from),
            // Only a LOOKING server adopts a configuration from a vote. The others receive it from their leader.
            Compared::Newer(_) if self.search.is_none() => return,
            Compared::Newer(theirs) => (format!("version {:x}", theirs.version), Output::Newer(from, theirs)),
            Compared::Differs(why) => (why.clone(), Output::Differs(from, why)),
        };
        let index = self.reported_differences.iter().position(|(id, _)| *id == from);
        match index {
            Some(at) if self.reported_differences[at].1 == difference => {}
            Some(at) => {
                self.reported_differences[at].1 = difference;
                out.push(output);
            }
            None if self.reported_differences.len() < NON_VOTERS_MAX => {
                self.reported_differences.push((from, difference));
                out.push(output);
            }
            None => {}
        }
    }

    fn notification(&self, state: PeerState, vote: Vote) -> Notification {
        Notification::new(state, vote, self.membership.text())
    }

    fn notify_voters(&self, out: &mut Vec<Output>) {
        self.send_to_voters(self.vote(), out);
    }

    fn send_to_voters(&self, vote: Vote, out: &mut Vec<Output>) {
        let notification = self.notification(PeerState::Looking, vote);
        let others = self.membership.voters().into_iter().filter(|id| *id != self.me);
        out.extend(others.map(|id| Output::Send(id, notification.clone())));
    }
}

/// The vote for a `successor` that has the log of the vote `own`.
///
/// It claims a longer log, because among equal logs the highest id would win. This is safe: in discovery the leader checks
/// its followers' logs. The claimed zxid must also exceed the start of the epoch (counter 0), because a follower votes with
/// that zxid after a SNAP sync in an epoch without transactions.
fn nomination(successor: ServerId, own: Vote) -> Vote {
    let last = own.zxid.max(Zxid(own.epoch << 32));
    Vote { leader: successor, zxid: last.next(), ..own }
}

#[cfg(test)]
mod tests;
