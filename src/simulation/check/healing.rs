//! Checks the invariants H1 to H4 of self-healing (`docs/contributing/invariants.md`).
//!
//! The fault injector reports each accident here, and [`Files`] remembers it. When a member then gives up its files,
//! rebuilds its tree or finds damage, an accident must explain that. Otherwise the repair would hide a bug.

use super::Check;
use super::files::Files;
use crate::consensus::zab::{ServerId, Voters};
use crate::simulation::coverage::Situation;
use crate::simulation::driver::Process;
use crate::wire::proto::Zxid;

/// Stands for an epoch that the member may have lost. It is lower than any real one, so the next start may find any
/// (D6).
const LOST_EPOCH: i64 = -1;

/// What the injector has done to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Harm {
    /// A snapshot or log that a start needs is damaged or gone.
    Data,
    /// A snapshot or log that no start needs is damaged or gone.
    OldData,
    /// An epoch file, or another control file that exists only once, is damaged or gone.
    SingleFile,
    /// A control file is damaged or gone whose content the member has elsewhere too, or can do without.
    RedundantFile,
    /// The tree in memory is wrong.
    Memory,
}

/// A set of servers, with one bit for each.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Servers(u8);

impl Servers {
    /// Adds the server with the index `n`, whose id is `n + 1`.
    pub(super) fn insert(&mut self, n: usize) {
        self.0 |= 1 << n;
    }

    pub(super) fn has(self, id: ServerId) -> bool {
        let n = id - 1;
        (self.0 & (1 << n)) != 0
    }
}

impl Files {
    /// The log may be shorter after an accident, so this remembers how far the member may have acknowledged it.
    pub(super) fn record_accident(&mut self) {
        self.is_harmed = true;
        self.acknowledged = self.highest_logged();
    }

    /// From now on, the member need not remember its `acceptedEpoch` and `currentEpoch`.
    pub(super) fn forget_epochs(&mut self) {
        self.accepted_epoch = LOST_EPOCH;
        self.current_epoch = LOST_EPOCH;
    }

    /// Whether its member has had an accident since it last served.
    pub(crate) fn is_harmed(&self) -> bool {
        self.is_harmed
    }

    /// The end of the log, or its end before an accident if that was later.
    fn highest_logged(&self) -> Zxid {
        self.durable.max(self.acknowledged)
    }

    /// The highest zxid that the member has vouched for, with an ACK or by accepting an epoch. Once a quorum has
    /// committed a later transaction without this member, nothing depends on its data.
    pub(crate) fn promised(&self) -> Zxid {
        let accepted_epoch_start = Zxid(self.accepted_epoch << 32);
        self.highest_logged().max(accepted_epoch_start)
    }

    /// The current epoch and the end of the log, by which Zab compares candidates.
    pub(crate) fn rank(&self) -> (i64, Zxid) {
        (self.current_epoch, self.durable)
    }

    /// Whether the transaction is on disk, or was when the member acknowledged it.
    pub(super) fn has_had(&self, zxid: Zxid) -> bool {
        self.highest_logged() >= zxid
    }

    /// Whether the member has lost transactions, and is able to notice that. A leader must not count it then (H1).
    pub(super) fn must_not_count(&self) -> bool {
        self.lacks_data && !self.is_disguised
    }

    /// Whether a start may find these files unusable.
    fn may_fail_to_load(&self) -> bool {
        // An interrupted SNAP sync renames the newest logs first, so a damaged older one may now be the last.
        let needs_damaged_log = self.has_old_damage && self.installing.is_some();

        // A Java server leaves no marker of an incomplete SNAP sync, so the digests of its fuzzy range look wrong.
        let last_on_disk = self.last().min(self.durable);
        let looks_damaged = self.has_leftovers && !self.is_whole_at(last_on_disk);

        self.is_damaged || needs_damaged_log || looks_damaged
    }
}

/// The accidents that the injector reports, and the events that end their effects.
impl Check<'_> {
    /// The injector is about to damage a file or the tree of member `n`.
    pub(crate) fn harmed(&mut self, n: usize, mut harm: Harm) {
        let files = &mut self.state.files[n];
        // An earlier accident may have destroyed the other copy.
        if harm == Harm::RedundantFile && files.is_harmed {
            harm = Harm::SingleFile;
        }
        files.record_accident();

        match harm {
            Harm::Data => {
                files.is_damaged = true;
                files.has_old_damage = true;
                files.dropped = None;
                files.may_have_standalone_write |= files.standalone_write.is_some();
                self.loses_standalone_writes(n);
            }
            Harm::OldData => {
                files.has_old_damage = true;
                // The injector takes a file for old by its name. That is reliable only in an unbroken history.
                if files.has_leftovers || !files.gaps.is_empty() {
                    files.is_damaged = true;
                }
            }
            Harm::SingleFile => {
                files.is_damaged = true;
                files.forget_epochs();
            }
            Harm::RedundantFile => {}
            Harm::Memory => {
                files.is_diverged = true;
                // A comparison shows only that two trees differ, so any member may suspect its own.
                self.state.may_doubt.fill(true);
            }
        }
    }

    /// An accident destroys the writes of a standalone run on member `n`, if it has any. The other members cannot know
    /// that, and may still wait for them.
    pub(super) fn loses_standalone_writes(&mut self, n: usize) {
        let lost_write = self.state.files[n].standalone_write.take();
        if lost_write.is_some() {
            self.state.may_expect_standalone.fill(true);
        }
    }

    /// Other data directories take the place of those of member `n`. Its configuration files stay.
    pub(crate) fn replaced(&mut self, n: usize, other: Files) {
        self.loses_standalone_writes(n);

        // What the member has acknowledged remains a fact, whichever files it has now.
        let old = &self.state.files[n];
        self.state.files[n] = Files {
            is_harmed: true,
            lacks_data: other.lacks_data || other.durable < old.durable,
            acknowledged: old.highest_logged(),
            version: old.version,
            is_disguised: old.is_disguised,
            ..other
        };
    }

    /// Member `n` has its own directories again, after it had none or a wrong one.
    pub(crate) fn returned(&mut self, n: usize, own: Files) {
        self.state.files[n] = Files { is_harmed: true, version: self.state.files[n].version, ..own };
    }

    /// The last accident of member `n` may have left no evidence.
    pub(crate) fn disguised(&mut self, n: usize) {
        self.state.files[n].is_disguised = true;
    }

    /// A member serves, and is not waiting for its disk. Its accidents are over.
    pub(super) fn healed(&mut self, p: &Process) {
        let files = &mut self.state.files[p.n];
        files.is_disguised = false;
        if files.is_harmed {
            files.is_harmed = false;
            self.reach(Situation::Healed);
        }
    }

    /// The scrubber has finished a pass that began after the last damage. A start must succeed from here on.
    pub(crate) fn scrubbed(&mut self, n: usize) {
        self.state.files[n].is_damaged = false;
    }
}

/// The actions of a member that the invariants restrict.
impl Check<'_> {
    /// A leader is about to enter `epoch`. Checks the voters that it has counted for that (H1, I1).
    pub(super) fn counted(&mut self, p: &Process, epoch: i64) {
        let Some(voters) = p.active().map(Voters::of) else { return };
        // An oracle lets one of two voters lead without a quorum.
        if self.plan.oracle.is_some() {
            return;
        }

        // I1: a voter that had accepted this epoch before may have accepted it from another leader.
        let has_fresh_quorum = voters.is_quorum(|id| id == p.id() || p.role.promised.has(id));
        self.rule(p.n, has_fresh_quorum, format_args!("I1: counts a member that had accepted epoch {epoch} before"));

        // The role records only the learners, so add the leader.
        let mut present = p.role.present;
        present.insert(p.n);
        let mut countable = p.role.countable;
        if !self.state.files[p.n].must_not_count() {
            countable.insert(p.n);
        }

        // H1: if the voters that are absent or have lost data form a quorum, they may have committed a transaction that
        // the leader cannot see. That is allowed only if all voters are present, because waiting could not bring it
        // back.
        let may_miss_commit = voters.is_quorum(|id| !countable.has(id));
        let are_all_present = voters.ids().all(|id| present.has(id));
        let is_allowed = are_all_present || !may_miss_commit;
        self.rule(p.n, is_allowed, format_args!("H1: counts a member that has lost data for epoch {epoch}"));
    }

    /// Member `n` finds its files unusable, or sets them aside. That needs a reason (H2). `has_replacement` is true if
    /// it does so for a leader's data.
    pub(crate) fn data_given_up(&mut self, n: usize, why: &str, has_replacement: bool) {
        let files = &self.state.files[n];
        // The tree is wrong, or a corrupted leader's digest in the log makes it look so.
        let has_mismatch = files.is_diverged || self.ends_with_wrong_digest(n);
        // A suspicion is enough only if a leader's data takes the place of the files.
        let is_suspect = files.is_harmed || files.is_misled;
        let has_reason = files.may_fail_to_load() || has_mismatch || (is_suspect && has_replacement);

        let files = &mut self.state.files[n];
        files.record_accident();
        files.forget_epochs();
        files.is_lost = true;
        files.is_damaged = true;

        self.note(n, "gives up its files", 0, 0);
        if !has_reason {
            self.fail(n, format_args!("H2: gives up its files, which are intact: {why}"));
        }
    }

    /// A member rebuilds its tree. That is allowed only if its own tree or another member's was corrupted (H2).
    pub(crate) fn rebuilds(&mut self, p: &Process) {
        self.note(p.n, "rebuilds its tree", 0, 0);
        // One follower's objection does not tell a leader whose tree is wrong. `receives_vote` counts the objections.
        if p.role.objected_ms.is_none() {
            self.state.files[p.n].unnoticed_snapshots.clear();
        }
        if !p.has_flipped_bit && !self.state.may_doubt[p.n] {
            self.fail(p.n, "H2: finds a difference, and no tree was corrupted");
        }
    }

    /// The scrubber of member `n` reports damage, which must be real (H2).
    pub(crate) fn damage_found(&mut self, n: usize, what: &dyn std::fmt::Debug) {
        let files = &self.state.files[n];
        if !files.is_damaged && !files.has_old_damage && !files.has_leftovers {
            self.fail(n, format_args!("H2: scrubbing finds damage in intact files: {what:?}"));
        }
    }

    /// Member `n` records `zxid` as committed, which must be true (H3).
    pub(crate) fn committed_marker(&mut self, p: &Process, zxid: Zxid) {
        let (n, durable) = (p.n, self.state.files[p.n].durable);
        let is_logged = zxid <= durable || !p.is_in_epoch();
        self.rule(n, is_logged, format_args!("D1: records {zxid} as committed, and its disk ends at {durable}"));

        if !self.history.is_committed(zxid) {
            self.commit_conditionally(p, zxid);
        }
        if !self.history.is_committed(zxid) && zxid != Zxid::ZERO && !self.nodes[n].is_misconfigured {
            self.fail(n, format_args!("H3: records {zxid} as committed"));
        }
    }

    /// A serving member has a corrupted tree. A learner must stop serving in the step that shows the mismatch (H4).
    pub(super) fn diverged(&mut self, p: &mut Process) {
        let zxid = p.tree().zxid();
        let differs = self.history.digest_at(zxid).is_some_and(|digest| digest != p.tree().digest());
        // A leader has no digest to compare with. A learner has one in a transaction that follows its sync.
        let can_know = p.status.mode.forwards() && self.history.has_digest(zxid) && zxid > p.role.synced;
        if !differs || !can_know {
            return;
        }

        // The first step with a mismatch is the one that shows it. There must be no second.
        let has_served_on = p.role.has_seen_mismatch;
        p.role.has_seen_mismatch = true;
        if has_served_on {
            self.fail(p.n, "H4: serves on after a digest mismatch");
        }
    }
}
