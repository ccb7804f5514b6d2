//! Fast Leader Election: servers tell each other whom they would follow, adopt the better vote, and are decided once a
//! quorum agrees and nobody better was heard of for a moment. A server that has a leader tells those that look for one.

use super::ballot::{Ballot, Ballots, is_as_long, is_better};
use super::membership::{Compared, Membership};
use super::notification::{Notification, PeerState, Vote};
use crate::config::Ensemble;
use crate::consensus::zab::ServerId;
use crate::wire::proto::Zxid;
use std::collections::{BTreeMap, BTreeSet};

/// How long a quorum waits for somebody better (`FastLeaderElection.finalizeWait`), ms.
const FINALIZE_WAIT_MS: i64 = 200;
/// How long a leader that has handed over votes for its successor, ms.
const NOMINATION_MS: i64 = 1_000;
/// Servers without a vote that are answered once there is a leader; more have to ask again.
const ASKING_MAX: usize = 64;

/// A member that has a leader parses the configuration in a vote only if it exceeds its own by at most this many bytes. It
/// could only log the difference, and parsing delays its pings and writes.
const COMPARED_EXCESS_MAX: usize = 4 << 10;

/// Servers whose last question is remembered.
const ANSWERED_MAX: usize = 256;

/// While somebody is to get a vote, the next round has its turn with each repetition but the first, which comes too soon for some
/// to agree. The pauses of the others, ms, are between these.
const TURN_MS: std::ops::RangeInclusive<i64> = 800..=3200;

/// Rounds are counted one by one; a number beyond this is nobody's, and would leave no number for the next round.
const ROUND_MAX: i64 = 1 << 60;

/// How long to wait for votes before saying one's own again, ms: `fastleader.minNotificationInterval`, doubled each
/// time up to `fastleader.maxNotificationInterval`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pauses {
    /// The first.
    pub min_ms: i64,
    /// The longest.
    pub max_ms: i64,
}

impl Default for Pauses {
    fn default() -> Self {
        Pauses { min_ms: 200, max_ms: 60_000 }
    }
}

/// What the owner has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Tell this server, dialling it if need be. What waits for it already is out of date.
    Send(ServerId, Notification),
    /// The election is over.
    Decided(PeerState, Vote),
    /// A server knows a later configuration; whoever may should install it ([`Election::install`]).
    Newer(ServerId, Box<Ensemble>),
    /// The configuration of this server says something else under the same version, or cannot be read. Said once for
    /// each text; its votes count all the same.
    Differs(ServerId, String),
    /// A server whose vote made this one the leader looks for a leader again (`Leader.reportLookingSid`).
    Deserted(ServerId),
    /// A voter looks for a leader, while this server leads without an election. It follows only whom a quorum follows without it.
    Unaware(ServerId),
}

#[derive(Debug)]
struct Search {
    /// The vote for itself.
    initial: Vote,
    proposal: Vote,
    ballots: Ballots,
    repeat_ms: i64,
    repeat_at_ms: i64,
    /// A quorum agrees; unless somebody better is heard of, this is when it counts.
    final_at_ms: Option<i64>,
    /// Another voter has spoken since the last repetition.
    heard: bool,
    /// The voters that could not be reached, and have not spoken since.
    unreachable: BTreeSet<ServerId>,
    /// The successor that this server votes for, and until when.
    nominee: Option<(ServerId, i64)>,
}

/// The election of one server, over all its rounds.
#[derive(Debug)]
pub struct Election {
    me: ServerId,
    membership: Membership,
    pauses: Pauses,
    /// The logical clock: the number of this server's last election.
    round: i64,
    state: PeerState,
    /// What others are told once there is a leader.
    current: Vote,
    search: Option<Search>,
    /// Neither looks nor has a leader.
    rests: bool,
    /// What voters that look have said meanwhile. A server of the original may not say it again for a minute.
    missed: BTreeMap<ServerId, Notification>,
    /// While leading: those whose votes made it so; `None` where the role was handed on.
    electors: Option<BTreeSet<ServerId>>,
    /// Servers without a vote that asked for the leader when there was none. They hear of each one from then on: their next question
    /// may be a minute away, and a term may end before.
    asking: BTreeSet<ServerId>,
    /// Who was answered last: what it had said, and when.
    answered: BTreeMap<ServerId, (Vote, i64)>,
    /// Each voter's last vote for itself, which names the epoch and the last zxid of its data.
    own_votes: BTreeMap<ServerId, Vote>,
    /// Of each server whose configuration is another: what was last said of it.
    remarks: Vec<(ServerId, String)>,
    /// What the oracle says, where there is one: whether this server may go on alone.
    oracle: Option<bool>,
    /// Whether all voters took part in the last election and chose its leader.
    was_unanimous: bool,
    /// The successor for the next search.
    nominee: Option<ServerId>,
}

impl Election {
    /// A server that has not voted yet.
    pub fn new(me: ServerId, membership: Membership, pauses: Pauses) -> Self {
        let current = Vote { leader: me, zxid: Zxid::ZERO, round: 0, epoch: 0 };
        Election {
            me,
            membership,
            pauses: Pauses { min_ms: pauses.min_ms.max(1), max_ms: pauses.max_ms.max(1) },
            round: 0,
            state: PeerState::Looking,
            current,
            search: None,
            rests: false,
            missed: BTreeMap::new(),
            electors: None,
            asking: BTreeSet::new(),
            answered: BTreeMap::new(),
            own_votes: BTreeMap::new(),
            remarks: Vec::new(),
            oracle: None,
            was_unanimous: false,
            nominee: None,
        }
    }

    /// What this server is.
    pub fn state(&self) -> PeerState {
        self.state
    }

    /// What it tells others.
    pub fn vote(&self) -> Vote {
        self.search.as_ref().map_or(self.current, |search| search.proposal)
    }

    /// The configuration in force.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Begins a round, with the last transaction in this server's log, committed or not, and its current epoch.
    pub fn look(&mut self, zxid: Zxid, epoch: i64, now_ms: i64, out: &mut Vec<Output>) {
        self.round += 1;
        self.rests = false;
        self.state = PeerState::Looking;
        let initial = self.own_vote(zxid, epoch);
        self.search = Some(Search {
            initial,
            proposal: initial,
            ballots: Ballots::default(),
            repeat_ms: self.pauses.min_ms,
            repeat_at_ms: now_ms.saturating_add(self.pauses.min_ms),
            final_at_ms: None,
            heard: false,
            unreachable: BTreeSet::new(),
            nominee: self.nominee.take().map(|id| (id, now_ms.saturating_add(NOMINATION_MS))),
        });
        self.begin(self.round, now_ms);
        self.tell_all(out);
        self.count(now_ms);
        for (from, told) in std::mem::take(&mut self.missed) {
            self.receive(from, &told, now_ms, out);
        }
    }

    /// The next search begins with a vote for this server, which has all transactions of this one.
    pub(crate) fn nominate(&mut self, successor: ServerId) {
        self.nominee = Some(successor);
    }

    /// This voter's election port cannot be reached, so the running search does not wait for its vote.
    pub(crate) fn voter_unreachable(&mut self, voter: ServerId, now_ms: i64) {
        if let Some(search) = self.search.as_mut().filter(|_| self.membership.is_voter(voter)) {
            search.unreachable.insert(voter);
            self.count(now_ms);
        }
    }

    /// The term is over, and the next round has not begun: whoever asks for the leader waits until then.
    pub fn rest(&mut self) {
        self.rests = true;
    }

    /// Goes on in this round.
    fn begin(&mut self, round: i64, now_ms: i64) {
        self.round = round;
        let Some(search) = &mut self.search else { return };
        search.ballots.next_round(search.proposal);
        search.initial.round = round;
        search.proposal = search.initial;
        if let Some((leader, _)) = search.nominee.filter(|(_, until_ms)| now_ms < *until_ms) {
            // Of equal logs the highest id would win. Zab does not rely on the vote: the leader checks its followers' logs.
            // After a SNAP sync in an idle epoch, a follower votes with the start of that epoch.
            let last = search.initial.zxid.max(Zxid(search.initial.epoch << 32));
            search.proposal = Vote { leader, zxid: last.next(), ..search.initial };
        }
        if !self.membership.may_stand(self.me, round) {
            // An empty log of no epoch: nobody agrees with that, and everybody answers with a candidate of his own.
            let leader = self.membership.voters_now().next().unwrap_or(self.me);
            search.proposal = Vote { leader, zxid: Zxid::ZERO, round, epoch: -1 };
        }
        search.final_at_ms = None;
        if self.membership.takes_turns() {
            // The whole of it, for everybody.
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

    /// Takes up another configuration, with this server's last transaction and epoch. A search begins anew.
    pub fn install(&mut self, membership: Membership, zxid: Zxid, epoch: i64, now_ms: i64, out: &mut Vec<Output>) {
        self.membership = membership;
        self.remarks.clear();
        self.asking.clear();
        if self.search.is_some() {
            self.look(zxid, epoch, now_ms, out);
        } else {
            // Who followed without a vote may have one now, and then counts for those who come later.
            self.state = self.state_under(self.current.leader);
        }
    }

    /// The leader and its followers have agreed on a new epoch: later joiners must hear of it in the vote.
    pub fn set_epoch(&mut self, epoch: i64) {
        self.current.epoch = epoch;
    }

    /// The next role was handed on without an election (`QuorumPeer.processReconfig`, the designated leader).
    pub fn hand_over(&mut self, leader: ServerId) -> PeerState {
        self.search = None;
        self.rests = false;
        self.missed.clear();
        self.electors = None;
        self.current.leader = leader;
        self.state = self.state_under(leader);
        self.state
    }

    /// What the oracle says now; `None` without one. It is asked only where two servers vote.
    pub fn set_oracle(&mut self, says: Option<bool>) {
        self.oracle = says;
    }

    /// The epoch of a voter's data, as far as it has told it.
    pub fn epoch_of(&self, voter: ServerId) -> Option<i64> {
        self.own_vote_of(voter).map(|vote| vote.epoch)
    }

    pub(crate) fn own_vote_of(&self, voter: ServerId) -> Option<Vote> {
        self.own_votes.get(&voter).copied()
    }

    /// Whether all voters took part in the last election and chose its leader, which so has the longest history.
    pub(crate) fn was_unanimous(&self) -> bool {
        self.was_unanimous
    }

    /// Whether this notification shows that a voter which elected this server is in another election now. A repetition of
    /// the vote that elected it does not.
    pub(crate) fn is_abandoned_by(&self, from: ServerId, told: &Notification) -> bool {
        let leads = self.state == PeerState::Leading && !self.rests;
        let elected = self.electors.as_ref().is_some_and(|electors| electors.contains(&from));
        let repeats = (told.vote.leader, told.vote.round) == (self.me, self.current.round);
        leads && elected && told.state == PeerState::Looking && !repeats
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
            Some(Ballot { state: PeerState::Looking, vote, .. }) => format!("server.{id} votes for {}", vote.leader),
            Some(Ballot { state: PeerState::Leading, .. }) => format!("server.{id} is LEADING"),
            Some(Ballot { vote, .. }) => format!("server.{id} is FOLLOWING {}", vote.leader),
        };
        let others = self.membership.voters().into_iter().filter(|id| *id != self.me).map(state);
        Some(format!("{cause}: {}", Vec::from_iter(others).join(", ")))
    }

    /// When [`Election::tick`] has something to do.
    pub fn deadline_ms(&self) -> Option<i64> {
        let search = self.search.as_ref()?;
        Some(search.final_at_ms.map_or(search.repeat_at_ms, |at| at.min(search.repeat_at_ms)))
    }

    /// Time has passed.
    pub fn tick(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        let Some(search) = &mut self.search else { return };
        let proposal = search.proposal;
        if search.final_at_ms.is_some_and(|at| now_ms >= at) {
            if !self.membership.is_voter(self.me) {
                // Its vote may be waited for, by a configuration of which it has not heard.
                self.tell_all(out);
            }
            return self.decide(proposal, out);
        }
        if now_ms < search.repeat_at_ms {
            return;
        }
        let turns = self.membership.takes_turns() && self.membership.is_voter(self.me);
        // Turns come by repetitions, also for who repeats himself quickly.
        let longest =
            if turns { self.pauses.max_ms.clamp(*TURN_MS.start(), *TURN_MS.end()) } else { self.pauses.max_ms };
        search.repeat_ms = search.repeat_ms.saturating_mul(2).min(longest);
        search.repeat_at_ms = now_ms.saturating_add(search.repeat_ms);
        // The other of two voters is silent, and somebody who knows better than the network says to go on without it. Whoever it
        // was for when it still spoke, it is not there to lead.
        let silent = !std::mem::replace(&mut search.heard, false) && search.initial.zxid != Zxid(-1);
        if silent && self.oracle == Some(true) && self.membership.is_pair() && self.membership.is_voter(self.me) {
            search.proposal = search.initial;
            let alone = search.initial;
            return self.decide(alone, out);
        }
        if turns && search.final_at_ms.is_none() && search.repeat_ms >= *TURN_MS.start() {
            self.begin(self.round + 1, now_ms);
        }
        self.tell_all(out);
    }

    /// A notification has come in.
    pub fn receive(&mut self, from: ServerId, told: &Notification, now_ms: i64, out: &mut Vec<Output>) {
        if from == self.me {
            return;
        }
        if self.search.is_some() || told.config.len() <= self.membership.text().len() + COMPARED_EXCESS_MAX {
            self.compare(from, &told.config, out);
        }
        if !self.membership.is_voter(from) {
            // Only who looks: two servers that do not know each other as voters would answer without end.
            return if told.state == PeerState::Looking {
                self.hear_asking(from, told.vote, now_ms, out)
            };
        }
        if told.state == PeerState::Looking && told.vote.leader == from {
            self.own_votes.insert(from, told.vote);
        }
        let voice = self.membership.is_voter(self.me);
        let Some(search) = &mut self.search else {
            if told.state == PeerState::Looking && self.rests {
                self.missed.insert(from, told.clone());
            } else if told.state == PeerState::Looking {
                match &self.electors {
                    _ if self.state != PeerState::Leading => {}
                    Some(electors) => out.extend(electors.contains(&from).then_some(Output::Deserted(from))),
                    None => out.push(Output::Unaware(from)),
                }
                if self.is_news(from, told.vote, now_ms) {
                    out.push(Output::Send(from, self.told(self.state, self.current)));
                }
            }
            return;
        };
        search.heard = true;
        search.unreachable.remove(&from);
        if told.state == PeerState::Looking && told.vote.round < self.round {
            if voice {
                let proposal = search.proposal;
                if self.is_news(from, told.vote, now_ms) {
                    out.push(Output::Send(from, self.told(PeerState::Looking, proposal)));
                }
                return;
            }
            // Who has no voice joins the round of those that have one, and does not call them to its own. They may wait for it: a
            // configuration of which it has not heard may give it a vote.
            self.begin(told.vote.round.max(0), now_ms);
        }
        // A server of the original that follows whom a reconfiguration has named gives that vote no round: -1.
        let first = if told.state == PeerState::Looking { 0 } else { -1 };
        if !self.membership.is_voter(told.vote.leader) || !(first..ROUND_MAX).contains(&told.vote.round) {
            return;
        }
        let ballot = Ballot { state: told.state, vote: told.vote, version: told.version };
        match told.state {
            PeerState::Looking => self.hear_candidate(from, ballot, now_ms, out),
            PeerState::Following | PeerState::Leading => self.hear_settled(from, ballot, out),
            PeerState::Observing => {}
        }
    }

    /// Observers, and servers that this configuration does not know yet, are answered and not listened to. The original
    /// answers while it looks, too; an observer answers that, and so on: here the answer comes once it helps.
    fn hear_asking(&mut self, from: ServerId, vote: Vote, now_ms: i64, out: &mut Vec<Output>) {
        if self.search.is_none() && !self.rests {
            if !self.is_news(from, vote, now_ms) {
                return;
            }
            out.push(Output::Send(from, self.told(self.state, Vote { round: self.round, ..self.current })));
        } else if self.membership.active().members.contains_key(&from) || self.asking.len() < ASKING_MAX {
            self.asking.insert(from);
        }
    }

    /// Whether to answer a vote. A server of the original that does not know this one as a voter answers each answer, and says the same
    /// again; who was started again says it again, too, but after a moment.
    fn is_news(&mut self, from: ServerId, vote: Vote, now_ms: i64) -> bool {
        if self.answered.len() >= ANSWERED_MAX {
            self.answered.clear();
        }
        let before = self.answered.get(&from);
        let is_news = before.is_none_or(|(said, at)| *said != vote || now_ms - at >= self.pauses.min_ms / 2);
        if is_news {
            self.answered.insert(from, (vote, now_ms));
        }
        is_news
    }

    /// Somebody looks for a leader as well, in this round or a later one.
    fn hear_candidate(&mut self, from: ServerId, ballot: Ballot, now_ms: i64, out: &mut Vec<Output>) {
        let Some(search) = &mut self.search else { return };
        // A database that was never initialized has no say.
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
        let begins = search.ballots.put(from, ballot);
        if (later || better) && self.membership.is_voter(self.me) {
            self.tell_all(out);
        } else if later || better {
            // Servers of the original answer at once whom they do not know as a voter, and an answer to that would have no end.
            search.repeat_at_ms = search.repeat_at_ms.min(now_ms.saturating_add(self.pauses.min_ms));
        } else if begins && search.proposal != ballot.vote {
            // It has just begun to look, and what was told it before that is lost. The original leaves it to the next
            // repetition.
            let proposal = search.proposal;
            out.push(Output::Send(from, self.told(PeerState::Looking, proposal)));
        }
        self.count(now_ms);
    }

    /// Somebody has a leader. It is joined when a quorum follows it and it says itself that it leads.
    fn hear_settled(&mut self, from: ServerId, ballot: Ballot, out: &mut Vec<Output>) {
        let Some(search) = &mut self.search else { return };
        if ballot.vote.round == self.round {
            search.ballots.put(from, ballot);
        }
        search.ballots.put_settled(from, ballot);
        let led = search.ballots.is_led(&ballot, &self.membership, self.me, self.round, search.proposal);
        // Of two voters the other leads alone, by leave of its oracle; this one's says not to.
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

    /// Looks whether a quorum agrees with the proposal.
    fn count(&mut self, now_ms: i64) {
        let me = self.me;
        let Some(search) = &mut self.search else { return };
        let mine = Ballot::looking(search.proposal);
        let leader = search.proposal.leader;
        let agrees = |id| id == me || search.ballots.agrees(id, &mine);
        let is_decided = |id| agrees(id) || id != leader && search.unreachable.contains(&id);
        // Voters of the original answer who has no voice also while they look, and then still name the leader that is lost. If it leads
        // again, they say so.
        let is_lost = leader == self.current.leader && !self.membership.is_voter(me);
        let possible = self.membership.is_voter(leader) && self.membership.may_lead(leader) && !is_lost;
        if !possible || !self.membership.is_quorum(agrees) {
            search.final_at_ms = None;
        } else if self.current.round > 0 && self.membership.voters().into_iter().all(is_decided) {
            // No better vote can arrive. The first election does wait: members that start together refuse each other for a moment.
            search.final_at_ms = Some(now_ms);
        } else if search.final_at_ms.is_none() {
            search.final_at_ms = Some(now_ms.saturating_add(FINALIZE_WAIT_MS));
        }
    }

    fn decide(&mut self, vote: Vote, out: &mut Vec<Output>) {
        let Some(search) = self.search.take() else { return };
        let chose =
            |id| search.ballots.of(id).is_some_and(|ballot| ballot.state == PeerState::Looking && ballot.vote == vote);
        self.was_unanimous =
            self.membership.voters().into_iter().all(|id| id == self.me || id == vote.leader || chose(id));
        self.current = vote;
        self.state = self.state_under(vote.leader);
        if self.state == PeerState::Leading {
            let (voters, mine) = (self.membership.voters(), Ballot::looking(vote));
            self.electors = Some(voters.into_iter().filter(|id| search.ballots.agrees(*id, &mine)).collect());
        }
        out.push(Output::Decided(self.state, vote));
        let answer = self.told(self.state, vote);
        // A leader says so to all voters: who knows of a proposed configuration may wait for more votes than were needed here.
        let leads = self.state == PeerState::Leading;
        let voters = self.membership.voters().into_iter().filter(|id| *id != self.me);
        let later = voters.filter(|id| leads || !self.membership.votes_now(*id));
        let told: BTreeSet<ServerId> = self.asking.iter().copied().chain(later).collect();
        out.extend(told.into_iter().map(|id| Output::Send(id, answer.clone())));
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

    /// Says what is to be said of another server's configuration, once for each thing to say.
    fn compare(&mut self, from: ServerId, text: &[u8], out: &mut Vec<Output>) {
        let (remark, output) = match self.membership.compare(text) {
            Compared::Known => return self.remarks.retain(|(id, _)| *id != from),
            // Taken up only by those that look for a leader: the others get it from theirs.
            Compared::Newer(_) if self.search.is_none() => return,
            Compared::Newer(theirs) => (format!("version {:x}", theirs.version), Output::Newer(from, theirs)),
            Compared::Differs(why) => (why.clone(), Output::Differs(from, why)),
        };
        let said = self.remarks.iter().position(|(id, _)| *id == from);
        match said {
            Some(at) if self.remarks[at].1 == remark => {}
            Some(at) => {
                self.remarks[at].1 = remark;
                out.push(output);
            }
            None if self.remarks.len() < ASKING_MAX => {
                self.remarks.push((from, remark));
                out.push(output);
            }
            None => {}
        }
    }

    fn told(&self, state: PeerState, vote: Vote) -> Notification {
        Notification::new(state, vote, self.membership.text())
    }

    fn tell_all(&self, out: &mut Vec<Output>) {
        let told = self.told(PeerState::Looking, self.vote());
        let others = self.membership.voters().into_iter().filter(|id| *id != self.me);
        out.extend(others.map(|id| Output::Send(id, told.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=0";

    fn looking(leader: ServerId, round: i64) -> Notification {
        Notification::new(PeerState::Looking, Vote { leader, zxid: Zxid::ZERO, round, epoch: 0 }, THREE)
    }

    /// Server 3, which server 2 has voted for.
    fn supported() -> Election {
        let mut election = Election::new(3, Membership::parse(THREE.as_bytes()).unwrap(), Pauses::default());
        election.look(Zxid::ZERO, 0, 0, &mut Vec::new());
        election.receive(2, &looking(3, 1), 0, &mut Vec::new());
        election
    }

    #[test]
    fn only_an_elector_with_a_new_vote_has_abandoned_its_leader() {
        let mut election = supported();
        assert!(!election.is_abandoned_by(2, &looking(2, 2)), "not elected yet");
        election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
        for (from, leader, round, expected) in [(2, 3, 1, false), (1, 1, 2, false), (2, 3, 2, true), (2, 2, 1, true)] {
            assert_eq!(election.is_abandoned_by(from, &looking(leader, round)), expected, "{from} {leader} {round}");
        }
    }

    #[test]
    fn only_the_first_election_waits_for_a_voter_that_is_unreachable() {
        let mut election = supported();
        election.voter_unreachable(1, 5);
        assert_eq!(election.deadline_ms(), Some(FINALIZE_WAIT_MS));
        election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
        election.look(Zxid::ZERO, 0, 1_000, &mut Vec::new());
        election.receive(2, &looking(3, 2), 1_000, &mut Vec::new());
        assert_eq!(election.deadline_ms(), Some(1_000 + FINALIZE_WAIT_MS));
        election.voter_unreachable(1, 1_005);
        assert_eq!(election.deadline_ms(), Some(1_005));
    }

    #[test]
    fn bounded_a_member_with_a_leader_parses_no_configuration_that_is_much_longer_than_its_own() {
        for (has_leader, lines, is_parsed) in [(true, 1, true), (true, 1_000, false), (false, 1_000, true)] {
            let (mut election, mut out) = (supported(), Vec::new());
            if has_leader {
                election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
            }
            let config = b"server.1=a:1:2\n".repeat(lines);
            election.receive(99, &Notification { config, ..looking(99, 1) }, 0, &mut out);
            assert_eq!(out.iter().any(|output| matches!(output, Output::Differs(99, _))), is_parsed, "{lines}");
        }
    }

    #[test]
    fn a_nominee_wins_against_a_snapshot_from_the_start_of_an_idle_epoch() {
        let mut election = supported();
        election.nominate(1);
        election.look(Zxid::new(1, 7), 2, 0, &mut Vec::new());
        let vote = Vote { leader: 2, zxid: Zxid::new(2, 0), round: 2, epoch: 2 };
        election.receive(2, &Notification::new(PeerState::Looking, vote, THREE), 0, &mut Vec::new());
        assert_eq!(election.vote().leader, 1);
    }

    #[test]
    fn the_explanation_names_the_cause_and_each_voter() {
        let explain = |connected: &[ServerId]| supported().explain(|id| connected.contains(&id)).unwrap();
        assert_eq!(
            explain(&[1]),
            "too few voters take part: server.1 is connected but has sent no valid vote, server.2 is unreachable"
        );
        assert_eq!(
            explain(&[2]),
            "the voters have not agreed on a leader: server.1 is unreachable, server.2 votes for 3"
        );
    }
}
