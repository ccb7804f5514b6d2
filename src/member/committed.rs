//! A member never discards transactions that it knows were committed. It records the last one, and refuses a leader
//! whose history ends before it or does not contain it.

use super::guard::Guard;
use super::lifecycle::REPORT_INTERVAL_MS;
use super::{Output, SharedTree, Step};
use crate::disk::markers::{Committed, Markers};
use crate::mutant::{self, Mutant};
use crate::state::tree::{Node, Tree, is_sequence_exhausted};
use crate::wire::proto::Zxid;

/// The average time between two writes of the marker.
const SAVE_INTERVAL_MS: i64 = 100;
/// How many writes may follow each other without that pause. An idle ensemble so records every transaction at once.
const SAVE_BURST: i64 = 10;

/// What is known to be committed.
#[derive(Default)]
pub(super) struct Commitment {
    pub known: Committed,
    /// The state of the rate limit on marker writes. Each write advances it by [`SAVE_INTERVAL_MS`].
    busy_until_ms: i64,
    /// When this member began to refuse leaders that lack its committed transactions.
    refusing_since_ms: Option<i64>,
    /// This member no longer votes, because the other members would lose their data if it won an election.
    pub stays_out: bool,
}

impl Commitment {
    /// All that a standalone server wrote is committed, unless it ran on a member's directory. So data of epoch 0 needs
    /// no marker.
    pub fn new(Markers { state, committed: marked, .. }: Markers, tree: &Tree) -> Self {
        let was_member = state.is_some_and(|state| state.standalone_after.is_some());
        let known = match tree.zxid() {
            last if last.0 > 0 && last.epoch() == 0 && marked.zxid == 0 && !was_member => describe(tree),
            // forceSync=no has lost the end of the log.
            last if last.0 >= 0 && last.0 < marked.zxid => Committed::default(),
            _ => marked,
        };
        Commitment { known, ..Commitment::default() }
    }

    /// A leader has accepted this member's history, or this member leads.
    pub fn end_refusal(&mut self) {
        (self.refusing_since_ms, self.stays_out) = (None, false);
        self.known.is_lost_elsewhere = false;
    }
}

fn root(tree: &Tree) -> &Node {
    tree.get("/").expect("every tree has a root")
}

/// The czxid and ctime of the top-level znodes that clients have created.
fn top_level(tree: &Tree) -> impl Iterator<Item = (i64, i64)> {
    let stats = root(tree).children().iter().map(|id| &tree.node(*id).stat);
    stats.map(|stat| (stat.czxid, stat.ctime)).filter(|(czxid, _)| *czxid > 0)
}

fn describe(tree: &Tree) -> Committed {
    let nodes = Vec::from_iter(top_level(tree).take(Committed::NODES_MAX));
    let is_complete = top_level(tree).nth(Committed::NODES_MAX).is_none();
    Committed { zxid: tree.zxid().0, creations: root(tree).stat.cversion, nodes, is_complete, is_lost_elsewhere: false }
}

/// Whether a fuzzy snapshot from after `known` belongs to another history. ZooKeeper has no ensemble id, so this
/// compares the top-level znodes and the root's cversion with `known`. It has no false positives, but may miss a
/// foreign history.
fn contradicts(known: &Committed, later: &Tree) -> bool {
    let root = &root(later).stat;
    let mut added = 0;
    for (czxid, _) in top_level(later).filter(|node| !known.nodes.contains(node)) {
        if czxid > known.zxid {
            // The root was read first, and may not count the newest children.
            added += i32::from(czxid <= root.pzxid);
        } else if known.is_complete || known.nodes.iter().any(|(same, _)| *same == czxid) {
            return true;
        }
    }
    known.zxid > 0 && !is_sequence_exhausted(root) && root.cversion.wrapping_sub(known.creations) < added
}

impl<S: SharedTree> Step<'_, S> {
    /// Records how far the tree is, which holds only committed transactions while clients are served. Unless this
    /// `is_last` in the role, the write may be left to a later call.
    pub(super) fn note_committed(&mut self, is_last: bool) {
        let (now_ms, member) = (self.now.ms(), &mut *self.member);
        let Some(quorum) = member.quorum.as_mut().filter(|_| member.settings.self_healing) else { return };
        let commitment = &mut quorum.commitment;
        let is_busy = commitment.busy_until_ms - now_ms >= SAVE_BURST * SAVE_INTERVAL_MS;
        if is_busy && !is_last || member.status.epoch_start == Zxid::ZERO || !member.digests.agree() {
            return;
        }
        // A start would take a log that ends before the marker for damaged.
        if member.is_tree_ahead {
            return;
        }
        // The start of an epoch is no transaction, and a TRUNC may go back behind it.
        let is_news = |tree: &Tree| tree.zxid().0 > commitment.known.zxid && tree.zxid().counter() > 0;
        if let Some(known) = self.shared.read(|tree| is_news(tree).then(|| describe(tree))) {
            commitment.busy_until_ms = commitment.busy_until_ms.max(now_ms) + SAVE_INTERVAL_MS;
            commitment.known = known.clone();
            self.emit(Output::SaveCommitted(known));
        }
    }

    fn protected(&mut self) -> Option<&Committed> {
        let protects = self.member.settings.self_healing && !mutant::is(Mutant::CommittedDiscarded);
        protects.then(|| &self.member.quorum().commitment.known)
    }

    /// Checks a TRUNC or SNAP to `zxid`. A true leader whose own log lags can send one that is too old, so the member
    /// tries again. A legitimate leader has all commits of earlier epochs, so the refusal is permanent if the missing
    /// transaction is from an earlier epoch.
    pub(super) fn accepts_sync_to(&mut self, zxid: Zxid) -> bool {
        let lacks = |known: &&Committed| zxid.0 < known.zxid || known.is_lost_elsewhere;
        let Some(known) = self.protected().filter(lacks).map(|known| Zxid(known.zxid)) else { return true };
        if self.member.role.as_learner().learner.epoch() > i64::from(known.epoch()) {
            self.refuse_for_good();
        }
        let theirs = match zxid < known {
            true => format!("its history ends at {zxid}"),
            false => format!("its history has gone on to {zxid} without them"),
        };
        let guard = self.foreign_history(theirs, format!("this member's is committed up to {known}"));
        self.set_guard(guard);
        self.refuse_leader(self.member.settings.times.tick_ms, 2 * self.member.settings.times.sync_ms);
        false
    }

    /// Checks the leader's snapshot. Each attempt costs a transfer and a reload, so they are rare.
    pub(super) fn accepts_snapshot(&mut self, tree: &Tree) -> bool {
        let Some(known) = self.protected().filter(|known| contradicts(known, tree)).map(|known| Zxid(known.zxid))
        else {
            return true;
        };
        self.refuse_for_good();
        let guard = self.foreign_history(
            format!("its snapshot of {} has other top-level znodes", tree.zxid()),
            format!("this member's history is committed up to {known}"),
        );
        self.set_guard(guard);
        self.refuse_leader(REPORT_INTERVAL_MS, 0);
        false
    }

    /// For `syncLimit`, every leader has had an older epoch than this member's data.
    pub(super) fn refuse_older_epoch(&mut self, own_epoch: i64, leader_epoch: i64) {
        let guard = self.foreign_history(
            format!("it is in epoch {leader_epoch}"),
            format!("this member's data has epoch {own_epoch}"),
        );
        self.set_guard(guard);
        self.refuse_leader(self.member.settings.times.sync_ms, 0);
    }

    fn refuse_for_good(&mut self) {
        let known = &mut self.member.quorum().commitment.known;
        if !std::mem::replace(&mut known.is_lost_elsewhere, true) {
            let known = known.clone();
            self.emit(Output::SaveCommitted(known));
        }
    }

    fn foreign_history(&mut self, theirs: String, ours: String) -> Guard {
        Guard::ForeignHistory { leader: self.member.role.as_learner().dial.leader, theirs, ours }
    }

    fn refuse_leader(&mut self, pause_ms: i64, stay_out_after_ms: i64) {
        let (now_ms, commitment) = (self.now.ms(), &mut self.member.quorum().commitment);
        commitment.stays_out |= now_ms - *commitment.refusing_since_ms.get_or_insert(now_ms) >= stay_out_after_ms;
        self.end_role_and_pause("it lacks transactions that were committed", pause_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::records::StatPersisted;

    #[test]
    fn a_root_whose_counter_has_stopped_is_no_sign_of_another_history() {
        for (cversion, is_foreign) in [(7, true), (i32::MAX, false)] {
            let mut later = Tree::new(Default::default(), false);
            later.restore_owned("", None, -1, StatPersisted { cversion, pzxid: 9, ..Default::default() }).unwrap();
            later.restore_owned("/new", None, -1, StatPersisted { czxid: 8, ..Default::default() }).unwrap();
            let known = Committed { zxid: 5, creations: cversion, ..Committed::default() };
            assert_eq!(contradicts(&known, &later), is_foreign);
        }
    }
}
