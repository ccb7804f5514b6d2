//! Watches self-healing (H1 to H5): what a member that has had an accident may do, and which outcomes no server could
//! prevent. A run that reaches one of those ends there, and is counted.

use super::files::Files;
use crate::consensus::membership::parse;
use crate::consensus::zab::{ServerId, Voters};
use crate::disk::Watermark;
use crate::member::Guard;
use crate::simulation::coverage::{SITUATIONS, Situation};
use crate::simulation::driver::Process;
use crate::simulation::network::SnapshotEnd;
use crate::simulation::world::World;
use crate::wire::proto::Zxid;

/// How a member has lost data. Each kind is harder to notice than those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Damage,
    StandaloneRun,
    Wipe,
    /// Damage after the last transaction that `durableZxid` records, where it looks like a write that a crash has torn.
    Tail,
    Rollback,
}

/// The accidents since a member last served, and what it had promised before them.
#[derive(Debug, Clone, Copy)]
pub struct Harm {
    pub loss: Loss,
    accepted_epoch: i64,
    /// Its current epoch and last transaction.
    history: (i64, Zxid),
}

/// A set of servers, by their indexes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Servers(u8);

impl Servers {
    pub fn insert(&mut self, n: usize) {
        self.0 |= 1 << n;
    }

    fn has(self, id: ServerId) -> bool {
        self.0 >> (id - 1) & 1 == 1
    }
}

impl Files {
    pub fn suffer(&mut self, loss: Loss) {
        let history = (self.current_epoch, self.durable);
        let harm = self.harm.get_or_insert(Harm { loss, accepted_epoch: self.accepted_epoch, history });
        (harm.loss, harm.accepted_epoch) = (harm.loss.max(loss), harm.accepted_epoch.max(self.accepted_epoch));
        harm.history = harm.history.max(history);
        self.is_damaged |= loss == Loss::Damage;
        self.acknowledged = self.acknowledged.max(self.durable);
    }

    /// Other data directories take the place of these. The configuration files stay.
    pub fn replace(&mut self, other: Files, loss: Loss) {
        self.suffer(loss);
        *self = Files { harm: self.harm, acknowledged: self.acknowledged, version: self.version, ..other };
    }

    /// Whether its member stands for election with this data.
    pub fn is_trusted(&self) -> bool {
        !self.is_lost && !self.has_standalone_writes
    }

    pub(super) fn has_lost_tail(&self) -> bool {
        self.harm.is_some_and(|harm| harm.loss == Loss::Tail)
    }

    /// Whether the transaction is on disk, or was when the member acknowledged it.
    pub fn has_had(&self, zxid: Zxid) -> bool {
        self.durable.max(self.acknowledged) >= zxid
    }
}

impl World {
    fn files(&self, id: ServerId) -> &Files {
        &self.nodes[id as usize - 1].files
    }

    /// The committed voters, and those of the configurations of these processes.
    fn voter_sets<'a>(&self, processes: impl Iterator<Item = &'a Process>) -> Vec<Voters> {
        let known =
            processes.filter_map(|p| p.membership.as_ref()).flat_map(|known| [known.active(), known.last_seen()]);
        let mut sets = Vec::from_iter(known.map(Voters::of));
        sets.push(Voters::of(self.history.configuration()));
        sets
    }

    /// Whether the other voters that have their data are a quorum.
    pub fn is_dispensable(&self, n: usize) -> bool {
        let is_intact = |id| self.files(id).harm.is_none() && self.files(id).has_served;
        Voters::of(self.history.configuration()).is_quorum(|id| id != n as ServerId + 1 && is_intact(id))
    }

    /// The voters with trusted data are no quorum, and one that may have the newest data cannot lead: it is damaged, or has
    /// weight 0. The ensemble must then wait (H5).
    pub fn has_lost_quorum(&self) -> bool {
        let mut guards = self.nodes.iter().filter_map(|node| node.process.as_ref()?.member.guard());
        let is_noticed = guards.any(|guard| matches!(guard, Guard::Diverged(..)));
        let is_trusted =
            |files: &Files| files.has_served && !files.has_standalone_writes && !(files.is_diverged && is_noticed);
        let mut sets = self.voter_sets(self.nodes.iter().filter_map(|node| node.process.as_deref()));
        let states = self.nodes.iter().filter(|_| self.plan.grows).filter_map(|node| node.storage.markers().state);
        sets.extend(
            states
                .flat_map(|state| state.server_lists)
                .filter_map(|list| parse(list.as_bytes()).ok())
                .map(|list| Voters::of(&list)),
        );
        sets.iter().any(|voters| voters.ids().any(|id| self.files(id).is_lost || voters.weight(id) == 0))
            && self.nodes.iter().any(|node| node.files.harm.is_some())
            && sets.iter().any(|voters| !voters.is_quorum(|id| is_trusted(self.files(id))))
    }

    /// Before a start reads the files.
    pub fn check_watermark(&mut self, n: usize) {
        let node = &mut self.nodes[n];
        if node.files.is_damaged {
            let recorded = Watermark::read(&node.disk, node.storage.dirs()).missing_after(Zxid(-1), i64::MIN);
            node.files.watermark = recorded.unwrap_or_default();
        }
    }

    /// A member takes its files for unusable, or sets them aside (H2).
    pub fn check_data_given_up(&mut self, n: usize, why: &str) {
        let files = &mut self.nodes[n].files;
        // A later write may have repaired the leader whose digest differed.
        let may_differ = files.is_diverged || files.has_standalone_writes || self.history.has_wrong_digests;
        // A Java server leaves no marker of an incomplete SNAP sync, so the digests of its fuzzy range look wrong.
        let looks_damaged = files.has_leftovers
            && !files.is_whole_at(files.transactions.last().map_or(Zxid::ZERO, |it| it.0).min(files.durable));
        if !files.is_damaged && !may_differ && !looks_damaged {
            return self.fail(n, format_args!("H2: gives up its files, which are intact: {why}"));
        }
        files.suffer(Loss::Damage);
        (files.is_lost, files.has_served, files.accepted_epoch, files.current_epoch) = (true, false, -1, -1);
        self.note(n, "gives up its files", 0, 0);
    }

    /// What a member records as committed is committed (H3).
    pub fn check_committed_marker(&mut self, n: usize, zxid: Zxid) {
        if !self.history.is_committed(zxid) {
            self.fail(n, format_args!("H3: records {zxid} as committed"));
        }
    }

    /// A member serves, and is not waiting for its disk.
    pub(super) fn check_healed(&mut self, p: &Process) {
        let files = &mut self.nodes[p.n].files;
        // A member keeps no record of a server that is not in its list yet.
        let listed = p.active().filter(|_| self.plan.grows).map_or(u8::MAX, |all| (1 << all.members.len()) - 1);
        files.contacts.0 |= p.heard_from.0 & listed;
        files.has_served = true;
        if files.harm.take().is_some() {
            self.reach(Situation::Healed);
        }
    }

    /// A learner whose tree differs stops serving in the step that shows it (H4). A leader cannot know.
    pub(super) fn check_diverged(&mut self, p: &mut Process) {
        let zxid = p.tree().zxid();
        let differs = self.history.digest_at(zxid).is_some_and(|digest| digest != p.tree().digest());
        let can_know = p.status.mode.forwards() && self.history.has_digest(zxid) && zxid > p.role.synced;
        if differs && can_know && std::mem::replace(&mut p.role.has_seen_mismatch, true) {
            self.fail(p.n, "H4: serves on after a digest mismatch");
        }
    }

    /// Whether a member has a corrupted tree, and has compared no digest since it last began to serve.
    pub fn has_unseen_divergence(&self) -> bool {
        let mut processes =
            self.nodes.iter().filter(|node| node.files.is_diverged).filter_map(|node| node.process.as_ref());
        let last = self.history.committed.iter().rev().map(|it| it.zxid).find(|zxid| self.history.has_digest(*zxid));
        processes.any(|p| last <= Some(p.role.synced))
    }

    /// A corrupted tree agrees with the digests of its own member, so only a learner that has seen a mismatch can know.
    pub fn check_snapshot_source(&mut self, p: &Process, end: &SnapshotEnd) {
        let n = p.n;
        if end.is_diverged && self.nodes[n].files.is_lost && p.role.has_reported_mismatch {
            self.fail(n, "H4: replaces its data with that of a leader that differs from the majority");
        } else if end.is_diverged {
            self.end_run(n, Situation::DivergenceCopied);
        }
    }

    pub fn end_run(&mut self, n: usize, case: Situation) {
        self.note(n, SITUATIONS[case as usize], 0, 0);
        self.reach(case);
        self.history.is_forked = true;
    }

    /// A leader is about to enter `epoch`. Ends the run if its quorum needs members that would have refused it, had they
    /// not forgotten their promises, and if nothing could tell that they have.
    pub(super) fn check_forgotten_promises(&mut self, p: &Process, epoch: i64) {
        let (leader, mut present) = (self.files(p.id()), p.role.accepted_by);
        present.insert(p.n);
        let sets = self.voter_sets([p].into_iter());
        let are_all_present = sets[..2].iter().flat_map(Voters::ids).all(|id| present.has(id));
        let has_data = |id| self.files(id).has_served && !self.files(id).has_standalone_writes;
        if leader.has_standalone_writes && are_all_present && !sets[0].ids().any(has_data) {
            return self.end_run(p.n, Situation::AllCopiesLost);
        }
        // A server that is new in the list counts until the leader has served with that list.
        let must_know = leader.has_served && !leader.has_standalone_writes && !are_all_present && !self.plan.grows;
        let counts = |id| present.has(id) && !(p.role.wiped.has(id) && leader.contacts.has(id));
        if must_know && !sets[0].is_quorum(counts) && self.plan.oracle.is_none() && self.checks_rules {
            return self.fail(p.n, format_args!("H1: counts a wiped member for epoch {epoch}"));
        }
        // A member that had its data would also know of an earlier server list.
        let lacks_list = self.plan.grows && !leader.has_served;
        let objection = |id| {
            let refuses = |harm: &Harm| {
                lacks_list && harm.accepted_epoch > 0 && harm.loss != Loss::Damage
                    || self.plan.grows && harm.loss == Loss::Rollback
                    || harm.accepted_epoch >= epoch
                    || harm.history > (leader.current_epoch, leader.durable)
            };
            let harm = if id == p.id() { leader.harm } else { p.role.harms.get(&id).copied() };
            // A member that was rolled back after its ACKEPOCH may have returned to an earlier leader.
            let later = self.files(id).harm.filter(|harm| harm.loss == Loss::Rollback && present.has(id));
            later.or(harm).filter(refuses)
        };
        // Its epoch makes its log look newer than those that have what it has lost.
        if leader.has_lost_tail() && objection(p.id()).is_some() {
            return self.end_run(p.n, Situation::UnnoticedTail);
        }
        let excuse = |id| match objection(id)?.loss {
            Loss::Damage => None,
            Loss::Rollback => Some(Situation::UnnoticedRollback),
            Loss::Tail => Some(Situation::UnnoticedTail),
            _ if !leader.has_served => Some(Situation::FoundedAgain),
            _ if are_all_present => Some(Situation::AllCopiesLost),
            _ if id != p.id() && !leader.contacts.has(id) => Some(Situation::TakenForNew),
            _ => None,
        };
        let is_short = |voters: &&Voters| {
            voters.is_quorum(|id| present.has(id) && (objection(id).is_none() || excuse(id).is_some()))
                && !voters.is_quorum(|id| present.has(id) && objection(id).is_none())
        };
        if let Some(case) = sets.iter().filter(is_short).flat_map(Voters::ids).find_map(excuse) {
            self.end_run(p.n, case);
        }
    }
}
