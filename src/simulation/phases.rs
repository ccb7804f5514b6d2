//! The course of a run: faults, recovery, quiet, and the final comparison. The liveness checks are here.

use super::coverage::{Fault, Situation};
use super::driver::{Death, Process};
use super::plan::Finale;
use super::world::World;
use crate::consensus::zab::{ServerId, Voters};
use crate::disk::EpochFile;
use crate::member::{Guard, Mode};

/// How long an ensemble may take to serve again after the last fault.
const RECOVERY_MS: i64 = 30_000;
/// How long each of the later phases may take.
const PHASE_MS: i64 = 10_000;

impl World {
    /// Runs to the end or to the first violation.
    pub fn run(&mut self) {
        self.run_until(self.plan.faults_until, |_| false);
        self.calm_down();
        self.run_until(self.now + 1_500, |_| false);
        match self.settle() {
            Ok(()) => {
                self.compare_all();
                match self.plan.finale.filter(|_| !self.is_over()) {
                    Some(Finale::ForeignData) => self.start_on_foreign_data(),
                    Some(Finale::MajorityWiped) => self.wipe_majority(),
                    Some(Finale::Divergence) | None => {}
                }
            }
            Err(_) if self.is_over() => {}
            Err(_) if self.has_lost_quorum() => self.reach(Situation::QuorumLost),
            Err(_) if self.waits_for_operator() => self.report.unheard += 1,
            Err(what) => self.history.fail(format!("liveness: the faults have ended, but {what}")),
        }
        if self.verbose && self.has_failed() {
            self.print_memberships();
        }
    }

    fn settle(&mut self) -> Result<(), &'static str> {
        let phase = |world: &mut World, limit_ms, goal: fn(&World) -> bool, what| {
            world.run_until(world.now + limit_ms, goal).then_some(()).ok_or(what)
        };
        phase(self, RECOVERY_MS, World::commits, "the ensemble does not serve and commit")?;
        // A tree that is corrupted on a majority, or on the only other voter, cannot be told from the right one.
        if self.plan.finale == Some(Finale::Divergence) && (0..self.nodes.len()).all(|n| self.is_dispensable(n)) {
            self.cause_divergence();
            let count = self.history.committed.len();
            self.run_until(self.now + 1_500, |_| false);
            self.corrupts_next_leader = false;
            phase(self, RECOVERY_MS, World::commits, "the ensemble does not serve after a divergence")?;
            if !self.history.committed[count..].iter().any(|committed| self.history.has_digest(committed.zxid)) {
                self.end_run(0, Situation::DivergenceUnseen);
                return Err("nothing has shown the divergence");
            }
        }
        self.try_single_fault();
        self.clients.iter_mut().for_each(|client| client.is_stopped = true);
        let is_answered = |world: &World| world.clients.iter().all(|client| !client.waits());
        phase(self, PHASE_MS, is_answered, "a client's request is neither answered nor dropped with its connection")?;
        (0..self.clients.len()).for_each(|c| self.leave(c));
        phase(self, RECOVERY_MS, World::serves, "the ensemble does not serve")?;
        phase(self, PHASE_MS, World::has_cleaned_up, "a session, ephemeral node, empty container or TTL node stays")?;
        let is_settled = |world: &World| world.has_cleaned_up() && world.is_settled();
        phase(self, PHASE_MS, is_settled, "a server does not apply all that is committed")?;
        if self.has_unseen_divergence() {
            self.end_run(0, Situation::DivergenceUnseen);
            return Err("nothing has shown the divergence");
        }
        Ok(())
    }

    fn all_processes(&self, holds: impl Fn(&Process) -> bool) -> bool {
        self.nodes.iter().all(|node| node.process.as_deref().is_some_and(&holds))
    }

    /// All servers serve in the newest epoch.
    pub(super) fn serves(&self) -> bool {
        let epoch = self.history.newest_epoch();
        let has_grown =
            |p: &Process| !self.plan.grows || p.active().is_some_and(|all| all.members.len() == self.nodes.len());
        self.all_processes(|p| p.commits() && !p.status.is_stopping && p.epoch() == epoch && has_grown(p))
    }

    /// And a transaction of that epoch is committed.
    fn commits(&self) -> bool {
        self.serves() && i64::from(self.history.last().epoch()) == self.history.newest_epoch()
    }

    /// Everything that expires without clients has expired.
    fn has_cleaned_up(&self) -> bool {
        self.history.is_cleaned_up() && self.all_processes(|p| p.member.engine().local_sessions.is_empty())
    }

    fn is_settled(&self) -> bool {
        let (count, last) = (self.history.committed.len(), self.history.last());
        self.serves()
            && self.nodes.iter().all(|node| node.files.transactions.len() == count)
            && self.all_processes(|p| p.disk.is_idle() && p.tree().zxid() >= last && p.member.outstanding() == 0)
    }

    /// A member that restarts with the epochs of another ensemble must stay out, and must not disturb the others.
    fn start_on_foreign_data(&mut self) {
        let voters = Voters::of(self.history.configuration());
        let is_dispensable = |n: &usize| {
            self.nodes[*n].process.as_ref().is_some_and(|p| p.status.mode != Mode::Leading)
                && !self.nodes[*n].files.is_damaged
                && voters.is_quorum(|id| id != *n as ServerId + 1)
        };
        let Some(n) = (0..self.nodes.len()).rev().find(is_dispensable) else { return };
        let epoch = self.history.newest_epoch();
        self.kill(n, Death::Kill);
        for file in [EpochFile::Accepted, EpochFile::Current] {
            self.nodes[n].storage.write_epoch(file, epoch + 100).expect("a disk without faults");
        }
        let stays_out = |p: &Process| matches!(p.member.guard(), Some(Guard::ForeignHistory { .. }));
        if !self
            .run_until(self.now + RECOVERY_MS, |world| world.nodes[n].process.as_ref().is_some_and(|p| stays_out(p)))
        {
            self.fail(n, "does not stay out, although its data is that of another ensemble");
        } else if self.history.newest_epoch() != epoch {
            self.fail(n, "has caused an election with the data of another ensemble");
        }
        self.reach(Situation::ForeignData);
    }

    /// The other members lose their disks and found a new ensemble, perhaps with a later epoch, before a member restarts.
    fn wipe_majority(&mut self) {
        let (survivor, epoch) = (self.index(self.nodes.len()), self.history.newest_epoch());
        // Only its top-level znodes tell one history from another.
        if self.history.tree.get("/").is_some_and(|root| root.children().len() == 1)
            || self.nodes[survivor].files.is_damaged
        {
            return;
        }
        self.count(Fault::MajorityWiped);
        (self.history.is_forked, self.expects_fork, self.nodes[survivor].is_off) = (true, true, true);
        self.kill(survivor, Death::Kill);
        let accepted = self.range(0, 2 * epoch);
        for n in (0..self.nodes.len()).filter(|n| *n != survivor) {
            self.wipe(n);
            let storage = &self.nodes[n].storage;
            let written = storage.open(|_| Ok(())).and_then(|()| storage.write_epoch(EpochFile::Accepted, accepted));
            written.expect("a disk without faults");
        }
        let is_founded =
            |world: &World| world.nodes.iter().any(|node| node.process.as_ref().is_some_and(|p| p.commits()));
        self.run_until(self.now + 5_000, is_founded);
        self.switch_on(survivor);
        self.run_until(self.now + 4_000, |_| false);
        self.check_history_kept(survivor);
    }

    /// The longest log is that of a server that votes only in a proposed configuration, and members that are needed have
    /// not received that configuration, so they cannot follow it. As in Apache ZooKeeper, an operator has to act.
    fn waits_for_operator(&self) -> bool {
        let members = || {
            let nodes = self.nodes.iter().zip(1..);
            nodes.filter_map(|(node, id)| Some((id, node, node.process.as_ref()?.membership.as_ref()?)))
        };
        let pending = members().map(|(.., membership)| membership).filter(|membership| membership.is_pending());
        let Some(newest) = pending.max_by_key(|membership| membership.last_seen().version) else { return false };
        let (active, next) = (Voters::of(newest.active()), Voters::of(newest.last_seen()));
        let longest = |votes_now| {
            let may_lead = |id| if active.contains(id) { active.weight(id) > 0 } else { next.weight(id) > 0 };
            let voters = members().filter(|(id, node, _)| may_lead(*id) && node.files.is_trusted());
            let voters = voters.filter(|(id, ..)| active.contains(*id) == votes_now);
            voters.map(|(_, node, _)| (node.files.current_epoch, node.files.durable)).max()
        };
        let version = newest.last_seen().version;
        let has_heard = |id| {
            members()
                .any(|(of, node, known)| of == id && node.files.is_trusted() && known.last_seen().version >= version)
        };
        longest(false) > longest(true) && !(active.is_quorum(has_heard) && next.is_quorum(has_heard))
    }

    fn print_memberships(&self) {
        let line = |text: String| text.replace('\n', " ").replace(":2888:3888", "");
        eprintln!("committed: {}", line(self.history.configuration().to_string()));
        for p in self.nodes.iter().filter_map(|node| node.process.as_ref()) {
            let known = p.membership.iter().map(|known| format!("{}; proposed: {}", known.active(), known.last_seen()));
            self.say(p.n, format_args!("{:?} at {}: {}", p.status.mode, p.tree().zxid(), line(known.collect())));
        }
    }
}
