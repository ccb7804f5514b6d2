//! Drives the arbiters through elections and syncs, in the order in which the core calls them. No message is lost, and
//! no member stops before all have settled.

use super::directory::History;
use super::site::{HOSTS, Mode, STEP_MS, Site};
use crate::arbiter::{self, Answer, Arbiter, Change, Data, Facts, Offer, Screening};
use crate::config::Ensemble;
use crate::consensus::election::{PeerState, Vote};
use crate::consensus::membership::parse;
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::{Introduction, Safeguards, ServerId, Shortfall, Times, Voters};
use crate::disk::EpochFile;
use crate::wire::proto::Zxid;
use std::rc::Rc;
use std::sync::LazyLock;

const TIMES: Times = Times { tick_ms: 2_000, init_ms: 20_000, sync_ms: 10_000 };
/// Members whose votes change more often never settle.
const ROUNDS_MAX: usize = 12;

/// The server lists of each host alone, and of all three.
static LISTS: LazyLock<[Ensemble; 4]> = LazyLock::new(|| {
    [1..=1, 2..=2, 3..=3, 1..=3].map(|ids| {
        let lines = String::from_iter(ids.map(|id| format!("server.{id}=h{id}:1:2\n")));
        parse(format!("{lines}version=0").as_bytes()).expect("these are server lines")
    })
});

fn id(n: usize) -> ServerId {
    n as ServerId + 1
}

impl Site {
    fn list(&self, n: usize) -> &'static Ensemble {
        &LISTS[if self.hosts[n].mode == Mode::SoleVoter { n } else { 3 }]
    }

    fn arbiter(&self, n: usize) -> &Arbiter {
        self.hosts[n].arbiter.as_ref().expect("the member runs")
    }

    fn facts<'a>(&self, n: usize, data: &'a History) -> Facts<'a> {
        let serving = self.hosts[n].leader.map(|_| Zxid(self.hosts[n].directory.epochs.current << 32));
        Facts {
            now_ms: self.now_ms,
            wall_ms: self.wall_ms(n),
            data,
            last: data.zxid(),
            serving,
            is_electable: true,
            is_partial: false,
        }
    }

    /// Asks the arbiter of a member, and makes its changes.
    fn ask<T>(&mut self, n: usize, ask: impl FnOnce(&mut Arbiter, &Facts<'_>) -> T) -> T {
        let history = self.history(n).clone();
        let facts = self.facts(n, &history);
        let arbiter = Rc::make_mut(self.hosts[n].arbiter.as_mut().expect("the member runs"));
        let answer = ask(arbiter, &facts);

        for change in arbiter.take_changes() {
            let directory = self.directory(n);
            match change {
                Change::SaveState(state) => directory.markers.state = Some(state),
                Change::SaveCommitted(known) | Change::LowerCommitted(known) => directory.markers.committed = known,
                Change::WriteEpoch(file, epoch, state) => {
                    match file {
                        EpochFile::Accepted => directory.epochs.accepted = epoch,
                        EpochFile::Current => directory.epochs.current = epoch,
                    }
                    directory.markers.state = state.or(directory.markers.state.take());
                }
                Change::SetDataAside { is_only_copy: true, .. } => directory.kept = Some(history.clone()),
                Change::SetDataAside { .. } => {}
            }
        }
        answer
    }

    fn summary(&self, from: usize, to: usize) -> Summary {
        self.arbiter(from).summary(&self.facts(from, self.history(from)), Some(id(to)))
    }

    fn vote(&self, n: usize) -> Vote {
        let (zxid, epoch) = self.arbiter(n).vote(self.history(n).zxid());
        Vote { leader: id(n), zxid, epoch, round: 1 }
    }

    pub(super) fn start(&mut self, n: usize, mode: Mode) {
        let settings = arbiter::Settings {
            me: id(n),
            is_enabled: true,
            force_sync: true,
            has_oracle: false,
            times: TIMES,
            pause_min_ms: 100,
            silence_max_ms: TIMES.sync_ms,
        };
        self.hosts[n].mode = mode;

        let markers = self.hosts[n].directory.markers.clone();
        self.hosts[n].arbiter = Some(Arbiter::new(settings, markers, None, self.history(n), self.list(n)).into());
        self.look(n);
    }

    fn look(&mut self, n: usize) {
        let list = self.list(n);
        let mut epochs = self.hosts[n].directory.epochs;
        self.ask(n, |arbiter, facts| arbiter.epochs_read(facts, &mut epochs, list));
    }

    pub(super) fn stop(&mut self, n: usize) {
        if let Some(leader) = self.hosts[n].leader.filter(|_| self.hosts[n].arbiter.is_some()) {
            let keeps_quorum = leader != n && self.hosts.iter().all(|host| host.leader == Some(leader));
            if keeps_quorum { self.end_role(n) } else { self.end_epoch(leader) }
        }

        let host = &mut self.hosts[n];
        host.mode = Mode::Stopped;
        host.leader = None;
        host.arbiter = None;
    }

    fn end_epoch(&mut self, leader: usize) {
        self.hosts_where(|host| host.leader == Some(leader)).for_each(|n| self.end_role(n));
    }

    fn end_role(&mut self, n: usize) {
        self.ask(n, |arbiter, facts| arbiter.note_serving(facts, true, true));
        self.hosts[n].leader = None;
        self.look(n);
    }

    /// The leader's members record its last commit, and who has it.
    pub(super) fn share_progress(&mut self, leader: usize) {
        let last = self.history(leader).zxid();
        for n in self.hosts_where(|host| host.leader == Some(leader) && host.arbiter.is_some()) {
            let follows = |m: usize| self.hosts[m].leader == Some(leader);
            let progress =
                HOSTS.map(|m| (id(m), if follows(m) { last } else { self.arbiter(leader).acknowledged_by(id(m)) }));
            let voters = self.list(n).voters().map(|voter| voter.id);

            self.ask(n, |arbiter, facts| {
                arbiter.progress_reported(voters, &progress);
                arbiter.note_serving(facts, true, false);
            });
        }
    }

    pub(super) fn settle(&mut self) {
        for n in self.hosts_where(|host| host.mode == Mode::SoleVoter && host.leader.is_none()) {
            self.ledger.sole_voters[n] |= self.establish(n, &[]);
        }

        let mut refusals = 0;
        for _ in 0..ROUNDS_MAX {
            let looking = Vec::from_iter(self.hosts_where(|host| host.mode == Mode::Member && host.leader.is_none()));
            let leader = self.quorum_leader();
            if self.exchange_votes(&looking, leader) {
                continue;
            }

            let goes_on = match (leader, looking.first()) {
                (_, None) => false,
                (None, _) => self.elect(&looking),
                (Some(leader), Some(n)) => {
                    // A quorum that lasts is treated differently, so the member tries again later.
                    refusals += u8::from(!self.join(*n, leader));
                    self.now_ms += STEP_MS / 2;
                    refusals < 3
                }
            };
            if !goes_on {
                let now_ms = self.now_ms + arbiter::JOIN_MS;
                return looking
                    .iter()
                    .for_each(|n| self.ask(*n, |arbiter, _| arbiter.update_guard(None, false, now_ms)));
            }
        }
        self.ledger.violate("the votes never settle");
    }

    pub(super) fn quorum_leader(&self) -> Option<usize> {
        self.hosts.iter().find_map(|host| host.leader.filter(|_| host.mode == Mode::Member))
    }

    /// Returns whether a vote has changed.
    fn exchange_votes(&mut self, looking: &[usize], leader: Option<usize>) -> bool {
        let members = self.hosts_where(|host| host.mode == Mode::Member);
        let mut has_changed = false;

        for &n in looking {
            for from in members.clone().filter(|from| *from != n) {
                let vote = self.vote(leader.unwrap_or(from));
                let summary = leader.is_none_or(|leader| leader == from).then(|| self.summary(from, n));
                self.ask(n, |arbiter, facts| {
                    arbiter.note_contact(id(from), facts.now_ms);
                    arbiter.server_seen(facts, id(from), true, vote);
                    arbiter.voter_seen(leader.map_or(PeerState::Looking, |_| PeerState::Leading), vote);
                    match summary {
                        Some(summary) => arbiter.hear(facts, id(from), summary),
                        None => arbiter.hear_no_summary(id(from), true, true),
                    }
                });

                if leader.is_some() {
                    let vote = self.vote(n);
                    self.ask(from, |arbiter, facts| arbiter.server_seen(facts, id(n), true, vote));
                }
            }
            has_changed |= self.ask(n, Arbiter::review);
        }
        has_changed
    }

    /// Each member votes for the best candidate that it does not shun. Returns whether a leader now serves.
    fn elect(&mut self, looking: &[usize]) -> bool {
        let choice = |n: usize| {
            let candidates = looking.iter().copied().filter(|m| *m == n || !self.arbiter(n).shuns(id(*m)));
            candidates.max_by_key(|m| (self.vote(*m).epoch, self.vote(*m).zxid))
        };
        let electors =
            |leader| Vec::from_iter(looking.iter().copied().filter(|n| *n != leader && choice(*n) == Some(leader)));

        let standing = looking.iter().copied().filter(|n| choice(*n) == Some(*n) && self.arbiter(*n).may_lead());
        let elected = standing.map(|n| (n, electors(n))).find(|(_, electors)| !electors.is_empty());
        elected.is_some_and(|(leader, electors)| self.establish(leader, &electors))
    }

    /// Discovery and the sync of the first followers.
    fn establish(&mut self, leader: usize, electors: &[usize]) -> bool {
        let vote = self.vote(leader);
        let list = self.list(leader);
        let voters = || list.voters().map(|voter| voter.id).collect();
        let all = || electors.iter().copied().chain([leader]);
        all().for_each(|n| self.ask(n, |arbiter, _| arbiter.note_elected(vote, voters())));

        let mut safeguards = self.arbiter(leader).safeguards(self.history(leader).zxid(), list, voters());
        for &n in electors {
            let Summary { rank, standing, .. } = self.summary(n, leader);
            let epoch = rank.0.min(self.hosts[n].directory.epochs.accepted);
            safeguards.note(
                id(n),
                true,
                epoch,
                Some(Introduction { rank, is_incomplete: standing == Standing::Incomplete }),
            );
        }
        if !self.has_quorum(leader, &safeguards, electors) {
            return false;
        }

        let epoch = all().map(|n| self.hosts[n].directory.epochs.accepted).fold(0, i64::max) + 1;
        let epoch = epoch.max(safeguards.epoch_min(|voter| all().any(|n| id(n) == voter)));
        self.ask(leader, |arbiter, facts| arbiter.accept_epoch(facts, epoch));
        let answer = |n: &usize| Some((*n, self.offer(leader, *n, vote, electors.len() == 2)?));
        let (followers, answers): (Vec<_>, Vec<_>) = electors.iter().filter_map(answer).unzip();
        if !self.has_quorum(leader, &safeguards, &followers) {
            return false;
        }

        self.ask(leader, |arbiter, facts| arbiter.enter_epoch(facts, epoch, true));
        followers.iter().zip(answers).for_each(|(n, answer)| self.synchronize(*n, leader, &answer));
        self.ask(leader, |arbiter, _| arbiter.begin_serving(Some(list)));
        self.hosts[leader].leader = Some(leader);
        self.share_progress(leader);
        true
    }

    fn has_quorum(&mut self, leader: usize, safeguards: &Safeguards, followers: &[usize]) -> bool {
        let voters = Voters::of(self.list(leader));
        let is_present = |voter| voter == id(leader) || followers.iter().any(|n| id(*n) == voter);
        let counts = |voter| is_present(voter) && safeguards.counts(voter, [&voters].into_iter(), is_present);

        let shortfall = match (safeguards.earlier_voters_agree(counts), voters.is_quorum(counts)) {
            (true, true) => return true,
            (false, _) => Shortfall::Earlier(Vec::new()),
            (_, false) => Shortfall::Empty(Vec::new()),
        };
        self.ask(leader, |arbiter, facts| arbiter.update_guard(Some(shortfall), false, facts.now_ms));
        false
    }

    /// LEADERINFO.
    fn offer(&mut self, leader: usize, n: usize, vote: Vote, was_unanimous: bool) -> Option<Answer> {
        let epoch = self.hosts[leader].directory.epochs.accepted;
        let summary = Some(self.summary(leader, n));
        let offer = Offer {
            vote,
            was_unanimous,
            epoch,
            summary,
            lists: Vec::new(),
            is_direct: true,
            has_undecided_write: false,
            is_for_observer: false,
        };
        let answer = self.ask(n, |arbiter, facts| arbiter.consider_offer(facts, offer)).ok()?;

        let own = self.hosts[n].directory.epochs;
        if epoch < own.accepted {
            self.ask(n, |arbiter, _| arbiter.refuse_older_epoch(own.current, epoch));
            return None;
        }
        self.ask(n, |arbiter, facts| arbiter.accept_epoch(facts, epoch));
        Some(answer)
    }

    /// Returns false if the member stays out.
    fn join(&mut self, n: usize, leader: usize) -> bool {
        let vote = self.vote(leader);
        if self.ask(n, |arbiter, _| arbiter.screen(id(leader), PeerState::Leading, vote)) == Screening::Nothing {
            return false;
        }

        // The leader begins a later epoch for a voter that has accepted one, unless that voter's data would win.
        let accepted = self.hosts[n].directory.epochs.accepted;
        if accepted > vote.epoch && self.summary(n, leader).rank <= (vote.epoch, vote.zxid.max(Zxid(vote.epoch << 32)))
        {
            self.ask(leader, |arbiter, facts| arbiter.accept_epoch(facts, accepted));
            self.end_epoch(leader);
            return true;
        }

        let Some(answer) = self.offer(leader, n, vote, false) else { return false };
        self.synchronize(n, leader, &answer);
        self.share_progress(leader);
        self.hosts[n].leader.is_some()
    }

    /// A TRUNC counts as a snapshot that sets nothing aside.
    fn synchronize(&mut self, n: usize, leader: usize, answer: &Answer) {
        let own = self.history(n).clone();
        let theirs = self.history(leader).clone();
        let is_diff = answer.abstention.is_none() && (own.all == 0 || theirs.has_zxid(own.zxid()));
        self.ask(n, |arbiter, facts| arbiter.sync_begins(facts, is_diff));

        // The model has no fingerprints. A real learner finds this at NEWLEADER, and begins a dispute.
        let is_hidden = own.is_from_snapshot || theirs.is_from_snapshot || own.has_hidden_fork_from(&theirs);
        let lacks_proof = self.ledger.may_lack_proof() && is_hidden;
        let is_disputed = is_diff && !theirs.contains(&own) && lacks_proof;

        // Without a record of a standalone run, only the digests show that.
        if is_diff && !theirs.contains(&own) && !self.ledger.has_unmarked_run && !is_disputed {
            self.ledger.violate("a DIFF mixes two histories");
        } else if !is_diff {
            let check = |it: &mut Arbiter, facts: &Facts<'_>| {
                it.check_sync_to(theirs.zxid(), facts.now_ms).and_then(|()| it.check_snapshot(&theirs))
            };
            if self.ask(n, check).is_err() {
                return;
            }
            self.ask(n, |arbiter, _| arbiter.prepare_for_snapshot(theirs.zxid()));
        }
        let is_continued = is_diff && theirs.contains(&own);
        self.directory(n).history = if is_continued { own.continued_by(&theirs) } else { theirs.under_snapshot() };
        if is_disputed {
            // The model lets the leader win, where real members ask a majority, so it cannot judge these writes.
            self.ledger.given_up |= own.writes;
        } else {
            self.check_kept(n, &own);
        }

        let epoch = self.hosts[leader].directory.epochs.current;
        let list = self.list(leader);
        self.ask(n, |arbiter, facts| {
            if !is_diff {
                arbiter.adopt_history(facts);
            }
            arbiter.enter_epoch(facts, epoch, false);
            arbiter.begin_serving(Some(list));
        });
        self.hosts[n].leader = Some(leader);
    }
}
