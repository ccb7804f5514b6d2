//! Elections among Oxkeeper and Java servers while a configuration is proposed. If quorums of both configurations are
//! up, a leader is eventually elected, for any set of servers, any logs and any order of messages.

use super::fast_leader_election::{Election, Output, Pauses};
use super::membership::Membership;
use super::notification::{Notification, PeerState, Vote};
use crate::wire::proto::Zxid;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How long a leader waits for its followers, ms (`initLimit`).
const INIT_LIMIT_MS: i64 = 20_000;
const NO_CANDIDATE: i64 = i64::MIN;

/// A model of `FastLeaderElection.lookForLeader` in 3.9.
struct JavaElection {
    me: i64,
    membership: Membership,
    round: i64,
    state: PeerState,
    initial: Vote,
    vote: Vote,
    received: BTreeMap<i64, (PeerState, Vote)>,
    settled: BTreeMap<i64, (PeerState, Vote)>,
    pause_ms: i64,
    due_ms: i64,
    is_final: bool,
}

impl JavaElection {
    fn new(me: i64, membership: Membership) -> Self {
        let vote = Vote { leader: me, zxid: Zxid::ZERO, round: 0, epoch: 0 };
        let (received, settled) = (BTreeMap::new(), BTreeMap::new());
        // Any state but LOOKING, so that no timer runs before `look`.
        let state = PeerState::Observing;
        JavaElection {
            me,
            membership,
            round: 0,
            state,
            initial: vote,
            vote,
            received,
            settled,
            pause_ms: 0,
            due_ms: 0,
            is_final: false,
        }
    }

    fn look(&mut self, log: (i64, i64), now_ms: i64, out: &mut Vec<Output>) {
        (self.state, self.is_final, self.pause_ms) = (PeerState::Looking, false, 200);
        self.received.clear();
        self.settled.clear();
        // A server that does not vote in the active configuration has no candidate (`getInitId`).
        let leader = if self.membership.votes_now(self.me) { self.me } else { NO_CANDIDATE };
        self.initial = Vote { leader, zxid: Zxid(log.1), round: 0, epoch: log.0 };
        self.due_ms = now_ms + self.pause_ms;
        self.send_vote(self.round + 1, self.initial, out);
        self.count(now_ms);
    }

    fn send_vote(&mut self, round: i64, vote: Vote, out: &mut Vec<Output>) {
        self.round = round;
        self.vote = Vote { round, ..vote };
        self.received.insert(self.me, (self.state, self.vote));
        let others = self.membership.voters().into_iter().filter(|id| *id != self.me);
        out.extend(others.map(|id| self.answer(id)));
    }

    fn answer(&self, to: i64) -> Output {
        Output::Send(to, Notification::new(self.state, self.vote, self.membership.text()))
    }

    fn is_better(&self, vote: &Vote, than: &Vote) -> bool {
        (vote.epoch, vote.zxid, vote.leader) > (than.epoch, than.zxid, than.leader)
    }

    fn count(&mut self, now_ms: i64) {
        let known = self.membership.is_voter(self.vote.leader);
        let agrees = |id: i64| self.received.get(&id).is_some_and(|(_, vote)| *vote == self.vote);
        if known && self.membership.is_quorum(agrees) {
            (self.is_final, self.due_ms) = (true, now_ms + 200);
        }
    }

    fn decide(&mut self, vote: Vote, out: &mut Vec<Output>) {
        self.state = if vote.leader == self.me { PeerState::Leading } else { PeerState::Following };
        self.vote = vote;
        out.push(Output::Decided(self.state, vote));
    }

    fn tick(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        if self.is_final {
            return self.decide(self.vote, out);
        }
        self.send_vote(self.round, self.vote, out);
        self.pause_ms = (self.pause_ms * 2).min(60_000);
        self.due_ms = now_ms + self.pause_ms;
    }

    fn receive(&mut self, from: i64, notification: &Notification, now_ms: i64, out: &mut Vec<Output>) {
        let (looks, vote) = (notification.state == PeerState::Looking, notification.vote);
        let is_behind = looks && (self.state != PeerState::Looking || vote.round < self.round);
        if !self.membership.is_voter(from) || is_behind {
            out.push(self.answer(from));
        }
        if self.state != PeerState::Looking || !self.membership.is_voter(from) {
            return;
        }
        if self.is_final && !self.is_better(&vote, &self.vote) {
            self.due_ms = now_ms + 200;
            return;
        }
        (self.is_final, self.due_ms) = (false, now_ms + self.pause_ms);
        if !self.membership.is_voter(vote.leader) || (looks && vote.round < self.round) {
            return;
        }
        if looks {
            if vote.round > self.round {
                self.received.clear();
                let best = if self.is_better(&vote, &self.initial) { vote } else { self.initial };
                self.send_vote(vote.round, best, out);
            } else if self.is_better(&vote, &self.vote) {
                self.send_vote(self.round, vote, out);
            }
            self.received.insert(from, (notification.state, vote));
            return self.count(now_ms);
        }
        for of_round in [true, false] {
            if of_round && vote.round != self.round {
                continue;
            }
            let votes = if of_round { &mut self.received } else { &mut self.settled };
            votes.insert(from, (notification.state, vote));
            let agrees = |id: i64| {
                votes.get(&id).is_some_and(|(state, other)| match state {
                    PeerState::Looking => *other == vote,
                    _ => (other.leader, other.epoch) == (vote.leader, vote.epoch),
                })
            };
            let leads = match vote.leader == self.me {
                true => vote.round == self.round,
                false => votes.get(&vote.leader).is_some_and(|(state, _)| *state == PeerState::Leading),
            };
            if leads && self.membership.is_quorum(agrees) {
                self.round = vote.round;
                return self.decide(vote, out);
            }
        }
    }
}

enum Voter {
    Ours(Box<Election>),
    Java(Box<JavaElection>),
}

struct Server {
    voter: Voter,
    log: (i64, i64),
    /// Whether the server has seen the proposed configuration.
    saw_proposal: bool,
    /// The number of elections that the server has started.
    election: u64,
    /// Set while the server leads.
    followers: Option<BTreeSet<i64>>,
}

impl Server {
    fn membership(&self) -> &Membership {
        match &self.voter {
            Voter::Ours(election) => election.membership(),
            Voter::Java(java) => &java.membership,
        }
    }

    fn due_ms(&self) -> Option<i64> {
        match &self.voter {
            Voter::Ours(election) => election.deadline_ms(),
            Voter::Java(java) => (java.state == PeerState::Looking).then_some(java.due_ms),
        }
    }
}

#[derive(Debug, Clone)]
enum Event {
    Look,
    /// A notification arrives from this server.
    Notified(i64, Box<Notification>),
    /// The server connects to this leader, after this many failed attempts.
    Dials(i64, u32),
}

fn configuration(voters: &BTreeSet<i64>, version: i64) -> Membership {
    let lines: String = voters.iter().map(|id| format!("server.{id}=a:1:2\n")).collect();
    Membership::parse(format!("{lines}version={version}").as_bytes()).unwrap()
}

/// A random ensemble that can elect a leader: either quorums of both configurations have seen the proposal, or they can
/// agree on a voter of the active configuration.
fn ensemble(random: &mut StdRng, with_java: bool) -> Option<BTreeMap<i64, Server>> {
    let size = random.random_range(3..7);
    let mut pick = || (1..=size).filter(|_| random.random_bool(0.7)).collect::<BTreeSet<i64>>();
    let (now, next) = (pick(), pick());
    if now.is_empty() || next.is_empty() || now == next {
        return None;
    }
    let (now, next) = (configuration(&now, 0).active().clone(), configuration(&next, 9).active().clone());
    let (both, mut up) = (Membership::new(now.clone(), Some(&next)), BTreeMap::new());
    for id in both.voters() {
        if random.random_bool(0.25) {
            continue;
        }
        let (java, saw_proposal) = (with_java && random.random(), random.random_bool(0.7));
        let (membership, log) = match saw_proposal {
            true => (both.clone(), (random.random_range(1..3), random.random_range(6..9))),
            false => (Membership::new(now.clone(), None), (1, 5)),
        };
        let voter = match java {
            true => Voter::Java(Box::new(JavaElection::new(id, membership))),
            false => Voter::Ours(Box::new(Election::new(id, membership, Pauses::default()))),
        };
        up.insert(id, Server { voter, log, saw_proposal, election: 0, followers: None });
    }
    let may_agree = |voters_now: bool| {
        let stands = |(id, server): &(&i64, &Server)| {
            server.saw_proposal && (both.votes_now(**id) || (!voters_now && matches!(server.voter, Voter::Ours(_))))
        };
        let best = up.iter().filter(stands).map(|(_, server)| server.log).max();
        let follows = |id: i64, server: &Server| server.saw_proposal || (voters_now && both.votes_now(id));
        both.is_quorum(|id| up.get(&id).is_some_and(|server| follows(id, server) && Some(server.log) <= best))
    };
    (may_agree(false) || may_agree(true)).then_some(up)
}

/// The time in ms at which a leader has a quorum, or `None` if that takes over ten minutes.
fn ends_after(mut servers: BTreeMap<i64, Server>, random: &mut StdRng) -> Option<i64> {
    let mut events: BTreeMap<(i64, u64), (i64, u64, Event)> = BTreeMap::new();
    let mut last_arrival: BTreeMap<(i64, i64), i64> = BTreeMap::new();
    let mut count = 0;
    let mut steps = 0;
    let mut soon: VecDeque<(i64, i64, u64, Event)> =
        servers.keys().map(|id| (random.random_range(0..600), *id, 0, Event::Look)).collect();
    loop {
        for (at, id, election, event) in soon.drain(..) {
            count += 1;
            events.insert((at, count), (id, election, event));
        }
        let timer = servers.iter().filter_map(|(id, server)| Some((server.due_ms()?, *id))).min();
        let next = events.first_key_value().map(|((at, _), _)| *at);
        let (now, me, event) = match timer.filter(|(at, _)| next.is_none_or(|next| *at < next)) {
            Some((at, id)) => (at, id, None),
            None => {
                let ((at, _), (id, election, event)) = events.pop_first()?;
                let is_vote = matches!(event, Event::Notified(..));
                if if is_vote { servers[&id].election == 0 } else { servers[&id].election != election } {
                    continue;
                }
                (at, id, Some(event))
            }
        };
        steps += 1;
        if now > 600_000 || steps > 100_000 {
            return None;
        }
        let mut out = Vec::new();
        if let Some(Event::Dials(leader, times)) = event {
            let log = servers[&me].log;
            let fits = servers.get(&leader).is_some_and(|leader| leader.log >= log);
            match servers.get_mut(&leader).filter(|_| fits) {
                Some(Server { followers: Some(followers), .. }) => {
                    followers.insert(me);
                    let followers = followers.clone();
                    if servers[&leader].membership().is_quorum(|id| followers.contains(&id)) {
                        return Some(now);
                    }
                }
                _ if fits && times < 5 => {
                    soon.push_back((now + 110, me, servers[&me].election, Event::Dials(leader, times + 1)))
                }
                _ => soon.push_back((now + 10, me, servers[&me].election, Event::Look)),
            }
            continue;
        }
        if let Some(Event::Look) = event {
            let left = servers.get_mut(&me).and_then(|server| server.followers.take()).unwrap_or_default();
            let left = left.into_iter().filter(|id| *id != me);
            soon.extend(left.map(|id| (now + 5, id, servers[&id].election, Event::Look)));
        }
        let server = servers.get_mut(&me).unwrap();
        match (&mut server.voter, event) {
            (Voter::Ours(election), None) => election.tick(now, &mut out),
            (Voter::Java(java), None) => java.tick(now, &mut out),
            (Voter::Ours(election), Some(Event::Notified(from, notification))) => {
                election.receive(from, &notification, now, &mut out)
            }
            (Voter::Java(java), Some(Event::Notified(from, notification))) => {
                java.receive(from, &notification, now, &mut out)
            }
            (voter, _) => {
                server.election += 1;
                match voter {
                    Voter::Ours(election) => election.look(Zxid(server.log.1), server.log.0, now, &mut out),
                    Voter::Java(java) => java.look(server.log, now, &mut out),
                }
            }
        }
        let election = server.election;
        for output in out {
            match output {
                Output::Send(to, notification) if servers.contains_key(&to) && random.random_bool(0.99) => {
                    let before = last_arrival.get(&(me, to)).copied().unwrap_or(0);
                    let at = before.max(now + random.random_range(1..20));
                    last_arrival.insert((me, to), at);
                    soon.push_back((at, to, 0, Event::Notified(me, Box::new(notification))));
                }
                Output::Decided(PeerState::Leading, _) => {
                    servers.get_mut(&me).unwrap().followers = Some(BTreeSet::from([me]));
                    if servers[&me].membership().is_quorum(|id| id == me) {
                        return Some(now);
                    }
                    soon.push_back((now + INIT_LIMIT_MS, me, election, Event::Look));
                }
                Output::Decided(_, vote) => soon.push_back((now + 3, me, election, Event::Dials(vote.leader, 0))),
                _ => {}
            }
        }
    }
}

fn all_end(with_java: bool, longest_ms: i64) {
    let mut times = Vec::new();
    for seed in 0..4000 {
        let random = &mut StdRng::seed_from_u64(seed);
        let Some(servers) = ensemble(random, with_java) else { continue };
        let took = ends_after(servers, random).filter(|took| *took < longest_ms);
        times.push(took.unwrap_or_else(|| panic!("seed {seed}: no leader after {longest_ms} ms")));
    }
    times.sort_unstable();
    assert!(
        times.len() > 500 && times[times.len() / 2] < 2000,
        "{} elections, half of them in {} ms",
        times.len(),
        times[times.len() / 2]
    );
}

#[test]
fn elections_end_while_a_configuration_is_proposed() {
    all_end(false, 60_000);
}

/// A Java server that is being promoted cannot join an already elected leader, and waits for the next election.
#[test]
fn elections_with_java_servers_end_while_a_configuration_is_proposed() {
    all_end(true, 600_000);
}
