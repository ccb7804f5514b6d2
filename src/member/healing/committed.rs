//! Records the last transaction that this member knows to be committed, and how far each voter has acknowledged.

use super::stock_leader::{describe, has_client_znodes};
use crate::consensus::extension::Field;
use crate::consensus::zab::ServerId;
use crate::disk::markers::Committed;
use crate::member::{Job, Member, Output, SharedTree, Step};
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// The average time between two writes of `committedZxid`.
const SAVE_INTERVAL_MS: i64 = 100;
/// How many writes may follow each other without that pause. An idle ensemble so records every transaction at once.
const SAVE_BURST: i64 = 10;

#[derive(Default)]
pub(super) struct Commitment {
    known: Committed,
    has_unsaved_progress: bool,
    /// The file names a transaction that the data lacks.
    is_file_ahead: bool,
    /// The state of the rate limit on writes. Each write advances it by [`SAVE_INTERVAL_MS`].
    busy_until_ms: i64,
}

impl Commitment {
    /// All that a standalone server wrote is committed, unless it ran on a member's directory. So data of epoch 0 needs
    /// no record.
    pub fn new(recorded: Committed, tree: &Tree, describes_tree: bool, standalone_after: Option<Zxid>) -> Self {
        let last = tree.zxid();
        let is_file_ahead = !describes_tree || (0..recorded.zxid).contains(&last.0);
        let known = if is_file_ahead {
            // A prefix of committed transactions is committed.
            let prefix = standalone_after.unwrap_or(last);
            Committed {
                zxid: if describes_tree && prefix.counter() > 0 { prefix.0 } else { 0 },
                ..Committed::default()
            }
        } else if last.epoch() == 0 && recorded.zxid == 0 && standalone_after.is_none() && has_client_znodes(tree) {
            describe(tree)
        } else {
            recorded
        };
        Commitment { known, is_file_ahead, ..Commitment::default() }
    }

    pub fn known(&self) -> &Committed {
        &self.known
    }

    pub fn zxid(&self) -> Zxid {
        Zxid(self.known.zxid)
    }

    pub fn acknowledged_by(&self, voter: ServerId) -> Zxid {
        Zxid(self.known.progress.iter().find(|(id, _)| *id == voter).map_or(0, |(_, zxid)| *zxid))
    }

    /// Returns whether that is a change.
    pub fn set_lost_elsewhere(&mut self, is_lost: bool) -> bool {
        std::mem::replace(&mut self.known.is_lost_elsewhere, is_lost) != is_lost
    }

    /// The data is about to be replaced.
    pub fn forget(&mut self) {
        *self = Commitment { is_file_ahead: true, ..Commitment::default() };
    }
}

impl Member {
    /// On a leader: the last committed transaction that each voter is known to have logged.
    fn voters_progress(&self) -> Vec<(ServerId, Zxid)> {
        let (Some(leading), Some(quorum)) = (self.role.leading(), &self.quorum) else { return Vec::new() };
        let (history, known) = (leading.leader.history(), &quorum.healing.commitment);
        let logged = Vec::from_iter(leading.leader.voting_followers().chain([(history.logged(), quorum.me)]));
        let progress = |id| {
            let now = logged.iter().find(|(_, voter)| *voter == id).map(|(zxid, _)| history.decided().min(*zxid));
            (id, now.filter(|zxid| zxid.counter() > 0).unwrap_or(known.acknowledged_by(id)))
        };
        quorum.membership.active().voters().map(|voter| progress(voter.id)).collect()
    }

    /// The field with which a leader tells its learners the progress of all voters.
    pub(in crate::member) fn progress_report(&self) -> Option<Field> {
        self.settings.self_healing.then(|| Field::Progress(self.voters_progress()))
    }
}

impl<S: SharedTree> Step<'_, S> {
    pub(in crate::member) fn progress_reported(&mut self, reported: &[(ServerId, Zxid)]) {
        let quorum = self.member.quorum();
        let commitment = &mut quorum.healing.commitment;
        let of = |id| {
            let found = reported.iter().find(|(voter, zxid)| *voter == id && *zxid > Zxid::ZERO);
            (id, found.map_or(commitment.acknowledged_by(id), |(_, zxid)| *zxid).0)
        };
        let others = quorum.membership.active().voters().map(|voter| voter.id).filter(|id| *id != quorum.me);
        let progress = Vec::from_iter(others.map(of).filter(|(_, zxid)| *zxid > 0));
        commitment.has_unsaved_progress |= progress != commitment.known.progress;
        commitment.known.progress = progress;
    }

    /// Records how far the tree is, which holds only committed transactions while clients are served. Unless this
    /// `is_last` in the role, the write may be left to a later call.
    pub(in crate::member) fn note_committed(&mut self, is_last: bool) {
        let (now_ms, member) = (self.now.ms(), &*self.member);
        let Some(quorum) = member.quorum.as_ref().filter(|_| member.settings.self_healing) else { return };
        let is_busy = quorum.healing.commitment.busy_until_ms - now_ms >= SAVE_BURST * SAVE_INTERVAL_MS;
        // A start would take a log that ends before the recorded transaction for damaged.
        if is_busy && !is_last || !member.is_in_epoch() || !member.digests.agree() || member.is_tree_ahead {
            return;
        }
        if self.has_faulty_tree() {
            return;
        }
        self.progress_reported(&self.member.voters_progress());
        self.record_tree_as_committed();
    }

    pub(super) fn record_tree_as_committed(&mut self) {
        let (now_ms, healing) = (self.now.ms(), &mut self.member.quorum().healing);
        let newer = self.shared.read(|tree| {
            // The start of an epoch is no transaction, and a TRUNC may go back behind it.
            let last = tree.last_transaction();
            let entry = || healing.lineage(tree).entries().last().copied();
            (last > healing.commitment.zxid() && last.counter() > 0)
                .then(|| Committed { entry: entry(), ..describe(tree) })
        });
        let commitment = &mut healing.commitment;
        if !std::mem::take(&mut commitment.has_unsaved_progress) && newer.is_none() {
            return;
        }
        if let Some(newer) = newer {
            commitment.known = Committed { progress: std::mem::take(&mut commitment.known.progress), ..newer };
        }
        commitment.busy_until_ms = commitment.busy_until_ms.max(now_ms) + SAVE_INTERVAL_MS;
        let known = commitment.known.clone();
        self.emit(Output::SaveCommitted(known));
    }

    /// The record of a standalone run is about to end, but the epoch that takes over its writes may never get a quorum.
    pub(super) fn protect_standalone_writes(&mut self) {
        if self.healing().standalone.is_some_and(|run| run.has_writes) {
            self.record_tree_as_committed();
            // That job is durable before the next one begins.
            self.healing().commitment.is_file_ahead = true;
            self.lower_committed_if_due();
        }
    }

    /// The file must not name a transaction of a history that this member leaves.
    pub(super) fn lower_committed_if_due(&mut self) {
        let commitment = &mut self.healing().commitment;
        if std::mem::take(&mut commitment.is_file_ahead) {
            let known = commitment.known.clone();
            self.emit(Output::Job(Job::LowerCommitted(known)));
        }
    }
}
