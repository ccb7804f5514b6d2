//! Watches self-healing (H1, H2, H4): what a member may do after the accidents that the injector has reported.

use super::Check;
use super::files::Files;
use crate::consensus::zab::{ServerId, Voters};
use crate::simulation::coverage::Situation;
use crate::simulation::driver::Process;
use crate::wire::proto::Zxid;

/// What the injector has done to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// A snapshot or log that a start needs is damaged or gone.
    Data,
    /// The same for one that no start needs.
    OldData,
    /// An epoch file, or another control file that exists only once, is damaged or gone.
    SingleFile,
    /// A control file is damaged or gone whose content the member has elsewhere too, or can do without.
    RedundantFile,
    /// The tree in memory is wrong.
    Memory,
}

/// A set of servers, by their indexes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Servers(u8);

impl Servers {
    pub fn insert(&mut self, n: usize) {
        self.0 |= 1 << n;
    }

    pub(super) fn has(self, id: ServerId) -> bool {
        self.0 >> (id - 1) & 1 == 1
    }
}

impl Files {
    pub(super) fn suffer(&mut self) {
        (self.is_harmed, self.acknowledged) = (true, self.acknowledged.max(self.durable));
    }

    /// Whether its member has had an accident since it last served.
    pub fn is_harmed(&self) -> bool {
        self.is_harmed
    }

    /// A quorum that commits a later transaction without this member does not depend on any of its promises.
    pub fn promised(&self) -> Zxid {
        self.durable.max(self.acknowledged).max(Zxid(self.accepted_epoch << 32))
    }

    /// The current epoch and the end of the log, by which Zab compares candidates.
    pub fn rank(&self) -> (i64, Zxid) {
        (self.current_epoch, self.durable)
    }

    /// Whether the transaction is on disk, or was when the member acknowledged it.
    pub(super) fn has_had(&self, zxid: Zxid) -> bool {
        self.durable.max(self.acknowledged) >= zxid
    }

    pub(super) fn must_not_count(&self) -> bool {
        self.lacks_data && !self.is_disguised
    }
}

impl Check<'_> {
    pub fn harmed(&mut self, n: usize, harm: Harm) {
        let files = &mut self.state.files[n];
        // It may have been the second copy.
        let harm = if harm == Harm::RedundantFile && files.is_harmed { Harm::SingleFile } else { harm };
        match harm {
            Harm::Data => (files.is_damaged, files.has_old_damage) = (true, true),
            Harm::OldData => {
                files.is_damaged |= files.has_leftovers || !files.gaps.is_empty();
                files.has_old_damage = true;
            }
            Harm::SingleFile => (files.is_damaged, files.accepted_epoch, files.current_epoch) = (true, -1, -1),
            Harm::RedundantFile => {}
            Harm::Memory => {
                files.is_diverged = true;
                self.state.may_doubt.fill(true);
            }
        }
        files.suffer();
        if harm == Harm::Data {
            files.dropped = None;
            self.loses_standalone_writes(n);
        }
    }

    /// The other members cannot know that an accident has destroyed these writes, and may still wait for them.
    pub(super) fn loses_standalone_writes(&mut self, n: usize) {
        if self.state.files[n].standalone_write.take().is_some() {
            self.state.may_expect_standalone.fill(true);
        }
    }

    /// Other data directories take the place of those of member `n`. Its configuration files stay.
    pub fn replaced(&mut self, n: usize, other: Files) {
        self.loses_standalone_writes(n);
        let files = &mut self.state.files[n];
        files.suffer();
        let lacks_data = other.lacks_data || other.durable < files.durable;
        let Files { acknowledged, version, is_disguised, .. } = *files;
        *files = Files { is_harmed: true, lacks_data, acknowledged, version, is_disguised, ..other };
    }

    /// Member `n` has its own directories again, after it had none or a wrong one.
    pub fn returned(&mut self, n: usize, own: Files) {
        self.state.files[n] = Files { is_harmed: true, version: self.state.files[n].version, ..own };
    }

    /// The last accident of member `n` may have left no evidence.
    pub fn disguised(&mut self, n: usize) {
        self.state.files[n].is_disguised = true;
    }

    /// A member takes its files for unusable, or sets them aside (H2).
    pub fn data_given_up(&mut self, n: usize, why: &str, has_replacement: bool) {
        let has_doubts = has_replacement && self.state.files[n].is_misled || self.ends_with_wrong_digest(n);
        let files = &mut self.state.files[n];
        // A Java server leaves no marker of an incomplete SNAP sync, so the digests of its fuzzy range look wrong.
        let looks_damaged = files.has_leftovers
            && !files.is_whole_at(files.transactions.last().map_or(Zxid::ZERO, |it| it.0).min(files.durable));
        // An interrupted SNAP sync renames the newest logs first, so a damaged older one may now be the last.
        let is_damaged = files.is_damaged || files.has_old_damage && files.installing.is_some();
        let may_differ = files.is_diverged || has_doubts || files.is_harmed && has_replacement;
        let is_intact = !is_damaged && !may_differ && !looks_damaged;
        files.suffer();
        (files.is_lost, files.is_damaged, files.accepted_epoch, files.current_epoch) = (true, true, -1, -1);
        self.note(n, "gives up its files", 0, 0);
        if is_intact {
            self.fail(n, format_args!("H2: gives up its files, which are intact: {why}"));
        }
    }

    /// A server builds its tree again only if a tree was corrupted (H2). The repair must not hide a bug.
    pub fn rebuilds(&mut self, p: &Process) {
        self.note(p.n, "rebuilds its tree", 0, 0);
        if !p.has_flipped_bit && !self.state.may_doubt[p.n] {
            self.fail(p.n, "H2: finds a difference, and no tree was corrupted");
        }
    }

    /// What a member records as committed is committed (H3).
    pub fn committed_marker(&mut self, n: usize, zxid: Zxid) {
        if !self.history.is_committed(zxid) && zxid != Zxid::ZERO && !self.nodes[n].is_misconfigured {
            self.fail(n, format_args!("H3: records {zxid} as committed"));
        }
    }

    /// A member serves, and is not waiting for its disk.
    pub(super) fn healed(&mut self, p: &Process) {
        let files = &mut self.state.files[p.n];
        files.is_disguised = false;
        if std::mem::take(&mut files.is_harmed) {
            self.reach(Situation::Healed);
        }
    }

    /// A pass of the scrubber has found damage (H2).
    pub fn damage_found(&mut self, n: usize, what: &dyn std::fmt::Debug) {
        let files = &self.state.files[n];
        if !files.is_damaged && !files.has_old_damage && !files.has_leftovers {
            self.fail(n, format_args!("H2: scrubbing finds damage in intact files: {what:?}"));
        }
    }

    /// A pass of the scrubber has begun after the last damage, and is over. A start must succeed from here on.
    pub fn scrubbed(&mut self, n: usize) {
        self.state.files[n].is_damaged = false;
    }

    /// A learner whose tree differs stops serving in the step that shows it (H4). A leader cannot know.
    pub(super) fn diverged(&mut self, p: &mut Process) {
        let zxid = p.tree().zxid();
        let differs = self.history.digest_at(zxid).is_some_and(|digest| digest != p.tree().digest());
        let can_know = p.status.mode.forwards() && self.history.has_digest(zxid) && zxid > p.role.synced;
        if differs && can_know && std::mem::replace(&mut p.role.has_seen_mismatch, true) {
            self.fail(p.n, "H4: serves on after a digest mismatch");
        }
    }

    /// A leader is about to enter `epoch`. Every quorum has a present member that evidently lacks nothing, unless
    /// all voters are present (H1). Its own has none that may have accepted the epoch from another leader (I1).
    pub(super) fn counted(&mut self, p: &Process, epoch: i64) {
        let Some(voters) = p.active().map(Voters::of) else { return };
        let (mut present, mut countable) = (p.role.present, p.role.countable);
        present.insert(p.n);
        if !self.state.files[p.n].must_not_count() {
            countable.insert(p.n);
        }
        let holds = voters.ids().all(|id| present.has(id)) || !voters.is_quorum(|id| !countable.has(id));
        if self.plan.oracle.is_none() {
            let is_first = voters.is_quorum(|id| id == p.id() || p.role.promised.has(id));
            self.rule(p.n, is_first, format_args!("I1: counts a member that had accepted epoch {epoch} before"));
            self.rule(p.n, holds, format_args!("H1: counts a member that has lost data for epoch {epoch}"));
        }
    }
}
