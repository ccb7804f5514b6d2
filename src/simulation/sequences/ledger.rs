//! Checks the rules R1 to R5 of `docs/contributing/invariants.md`, from its own record of what was acknowledged and what
//! the operator has done. Must not read a member's records.

use super::directory::{History, Transactions};
use super::site::{Action, HOSTS, Mode, Site, Step};
use crate::arbiter::Data;
use hashbrown::HashSet;

/// The beginnings of the rows of "What is not detected" in `docs/guarantees/self-healing.md`.
const ROLLED_BACK: &str = "A voter is rolled back";
const MAJORITY_WIPED: &str = "A majority is wiped";
const LAST_COPY: &str = "Every copy of a write";
const ABSENT: &str = "A member has taken writes on its own";
const FORGOTTEN: &str = "A forgotten choice";
const CLOCK: &str = "A clock is set";
const UNMARKED: &str = "A standalone server has written";
const UNRECORDED: &str = "A quorum serves without the newest";

/// What has happened to a member's directory since it last served in a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Mishap {
    Wiped,
    Emptied,
    Copied,
    RolledBack,
    /// It has missed a change of the history: a choice, or a loss.
    LeftBehind,
}

#[derive(Clone, Default)]
pub(super) struct Ledger {
    /// The acknowledged writes that have not left the served tree.
    pub live: Transactions,
    /// Those of them that no quorum has served.
    pub lone: Transactions,
    /// Those after which the operator has given a command. Any later service of a quorum ends that command.
    pub given_up: Transactions,

    pub mishaps: [Option<Mishap>; 3],
    /// The following have happened to a member since it last served in a quorum.
    pub choices: [bool; 3],
    pub sole_voters: [bool; 3],
    pub java: [bool; 3],
    pub has_choice: bool,
    pub has_moved_clock: bool,
    /// The transactions of standalone servers, and whether a backup or Java has taken over some of them.
    pub standalone: Transactions,
    pub has_unmarked_run: bool,
    /// The accidents and commands so far.
    pub counted_steps: u8,
    /// A backup or Java has left data without a record of its lineage.
    pub has_lost_lineage: bool,
    pub has_snapshot: bool,

    pub accepted_loss: Option<&'static str>,
    pub violation: Option<&'static str>,
}

impl Ledger {
    pub(super) fn violate(&mut self, rule: &'static str) {
        self.violation.get_or_insert(rule);
    }

    /// The members' evidence is wrong, so a guard may be needless.
    fn is_misled(&self) -> bool {
        self.has_moved_clock || self.has_unmarked_run
    }

    /// R6: after two accidents or commands, a snapshot without a record may leave two histories impossible to compare.
    pub(super) fn may_lack_proof(&self) -> bool {
        self.counted_steps >= 2 && self.has_lost_lineage && self.has_snapshot
    }

    pub(super) fn acknowledged(&mut self, write: Transactions, is_lone: bool) {
        self.live |= write;
        self.lone |= if is_lone { write } else { 0 };
    }

    pub(super) fn chosen(&mut self, n: usize) {
        self.given_up = self.live;
        self.choices[n] = true;
        self.has_choice = true;
    }

    fn served(&mut self, writes: Transactions, members: [bool; 3]) {
        let is_new_history =
            self.live & !self.lone & !writes != 0 || HOSTS.into_iter().any(|n| members[n] && self.mishaps[n].is_some());
        self.live = writes;
        self.lone = 0;
        self.given_up = 0;

        for n in HOSTS {
            if members[n] {
                self.mishaps[n] = None;
                self.choices[n] = false;
                self.sole_voters[n] = false;
                self.java[n] = false;
            } else if is_new_history {
                self.mishaps[n].get_or_insert(Mishap::LeftBehind);
            }
        }
    }

    /// Java members apply none of the rules.
    pub(super) fn served_by_java(&mut self, writes: Transactions, absent: usize) {
        self.served(writes, HOSTS.map(|n| n != absent));
        self.java = HOSTS.map(|n| n != absent || self.java[n]);
    }
}

impl Site {
    /// Runs after each step.
    pub(super) fn check(&mut self) {
        self.check_guards();
        let Some(leader) = self.quorum_leader() else { return };
        let served = self.history(leader).writes;
        let members = self.hosts.each_ref().map(|host| host.leader == Some(leader));

        let lost = self.ledger.live & !self.ledger.given_up & !served;
        for write in (0..128).map(|n| 1 << n).filter(|write| lost & write != 0) {
            match self.row_for(write, members) {
                Some(row) => self.ledger.accepted_loss = Some(row),
                None => {
                    self.ledger.violate("R1/R3: an acknowledged write leaves the tree, and no command has followed it")
                }
            }
        }
        self.ledger.served(served, members);
    }

    /// Why the quorum of these members could not have known of this write.
    fn row_for(&self, write: Transactions, members: [bool; 3]) -> Option<&'static str> {
        let ledger = &self.ledger;
        let quorum = || HOSTS.into_iter().filter(|n| members[*n]);
        let mishaps = || quorum().map(|n| ledger.mishaps[n]);
        let has = |n: usize| self.before[n] & write != 0;
        let holders = || HOSTS.into_iter().filter(|n| has(*n) && self.hosts[*n].mode == Mode::Member);
        let is_related = |n: usize| quorum().any(|m| m != n && self.before[m] & self.before[n] != 0);
        let is_lone = ledger.lone & write != 0;
        let has_changed = |n: usize| ledger.mishaps[n].is_some() || ledger.sole_voters[n];

        Some(match () {
            () if is_lone && !holders().any(is_related) => ABSENT,
            () if !HOSTS.into_iter().any(has) => LAST_COPY,
            () if (ledger.has_choice || is_lone) && ledger.has_moved_clock => CLOCK,
            () if ledger.has_choice && mishaps().any(|it| it.is_some_and(|it| it != Mishap::LeftBehind)) => FORGOTTEN,
            () if ledger.has_unmarked_run => UNMARKED,
            () if quorum().any(has_changed) && holders().any(|n| ledger.java[n]) => UNRECORDED,
            () if quorum().all(has_changed) => MAJORITY_WIPED,
            // A member that has the write prevails, unless a majority has another history.
            () if holders().any(|n| quorum().all(|m| self.history(n).contains(self.history(m)))) => return None,
            () if quorum().any(|n| ledger.mishaps[n] == Some(Mishap::RolledBack) || ledger.sole_voters[n]) => {
                ROLLED_BACK
            }
            () => return None,
        })
    }

    /// R5. Java records no commits, so a member cannot tell its writes from proposals that a leader has dropped.
    pub(super) fn check_kept(&mut self, n: usize, before: &History) {
        let directory = &self.hosts[n].directory;
        if directory.kept.iter().chain([&directory.history]).any(|history| history.has_writes_of(before)) {
            return;
        }

        let lacks_proof = self.ledger.may_lack_proof() && before.has_hidden_fork_from(&directory.history);
        match () {
            () if self.ledger.java[n] || lacks_proof => self.ledger.accepted_loss = Some(UNRECORDED),
            () if self.ledger.has_unmarked_run => self.ledger.accepted_loss = Some(UNMARKED),
            () => self.ledger.violate("R5: a member gives up writes, and does not keep them"),
        }
    }

    /// R2 and R4.
    fn check_guards(&mut self) {
        let running = Vec::from_iter(self.hosts_where(|host| host.mode == Mode::Member));
        let mut waiting = running.iter().copied().filter(|n| self.hosts[*n].leader.is_none());
        let ledger = &self.ledger;

        // Writes that a quorum has served without must not return by themselves.
        let has_all = |n: &usize| {
            self.history(*n).writes & !ledger.live == 0
                && running.iter().all(|m| self.history(*n).has_writes_of(self.history(*m)))
        };
        let are_whole = running.len() == 3
            || running
                .iter()
                .all(|n| ledger.mishaps[*n].is_none() && !ledger.choices[*n] && self.history(*n).writes != 0);
        let awaits_chosen =
            HOSTS.into_iter().any(|n| ledger.choices[n] && ledger.sole_voters[n] && !running.contains(&n));
        let is_silent = |n: &usize| self.hosts[*n].arbiter.as_ref().is_some_and(|arbiter| arbiter.guard().is_none());

        let rule = match self.quorum_leader() {
            None if running.len() > 1 && running.iter().all(is_silent) => "R4: a quorum waits, and no member says why",
            _ if ledger.is_misled() || ledger.may_lack_proof() => return,
            Some(leader) if waiting.any(|n| self.history(leader).has_writes_of(self.history(n))) => {
                "R4: a member stays out, and has no write to protect"
            }
            None if running.len() > 1 && are_whole && !awaits_chosen && running.iter().any(has_all) => {
                "R4: a quorum waits, although one of its members has all writes"
            }

            _ => return,
        };
        self.ledger.violate(rule);
    }

    /// Follows the advice of each guard. One command must be enough.
    pub(super) fn try_remedies(&mut self, tried: &mut HashSet<u64>) {
        let running = Vec::from_iter(self.hosts_where(|host| host.mode == Mode::Member));
        let guarded = self.hosts_where(|host| host.arbiter.as_ref().is_some_and(|arbiter| arbiter.guard().is_some()));

        for n in guarded {
            let mut sites = Vec::new();
            if self.hosts[n].mode == Mode::SoleVoter {
                sites.extend(self.after_recover(n, &[], tried));
            } else if running.len() > 1 {
                sites.extend(self.after_recover(n, &running, tried));
                sites.extend(self.quorum_leader().map(|_| self.after_rejoin(n)));
            }

            if let Some(failed) = sites.into_iter().find(|site| site.ledger.violation.is_some()) {
                return *self = failed;
            }
        }
    }

    fn after_recover(&self, n: usize, running: &[usize], tried: &mut HashSet<u64>) -> Option<Site> {
        let mut site = self.clone();
        site.image = None;
        site.stop_all();
        site.take(Step(Action::Recover, n));
        site.take(Step(if running.is_empty() { Action::StartAlone } else { Action::Start }, n));

        let others = running.iter().copied().filter(|m| *m != n);
        tried.insert(site.shape_with(HOSTS.map(|m| running.contains(&m)))).then_some(())?;
        others.clone().for_each(|m| site.take(Step(Action::Start, m)));

        // The row "`recover` prefers another member's unrelated data" of "What is not detected".
        let chosen = self.history(n);
        let seems_newer = |other: &History| other.zxid() > chosen.zxid() && chosen.has_hidden_fork_from(other);
        let is_mistaken = self.ledger.may_lack_proof() && others.clone().any(|m| seems_newer(self.history(m)));

        let has_wrong_clock = self.ledger.has_moved_clock && self.ledger.has_choice;
        let may_fail = self.ledger.has_unmarked_run || has_wrong_clock || is_mistaken;
        let serves_chosen = |m: usize| site.hosts[m].leader.is_some() && site.history(m).has_writes_of(chosen);
        if !may_fail && !others.chain([n]).all(serves_chosen) {
            site.ledger.violate("R2/R4: after the guard's `recover`, a member does not serve the chosen writes");
        }
        Some(site)
    }

    fn after_rejoin(&self, n: usize) -> Site {
        let mut site = self.clone();
        [Action::Stop, Action::Rejoin, Action::Start].into_iter().for_each(|action| site.take(Step(action, n)));
        site
    }
}
