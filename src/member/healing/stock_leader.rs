//! Protects committed transactions from a leader whose lineage is not known, such as a Java server. The only evidence
//! is the zxid of its sync and the top-level znodes of its snapshot.

use crate::consensus::election::Vote;
use crate::consensus::zab::ServerId;
use crate::disk::markers::Committed;
use crate::member::guard::Guard;
use crate::member::lifecycle::REPORT_INTERVAL_MS;
use crate::member::{Output, SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::state::tree::{Node, Tree, is_sequence_exhausted};
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

/// The leaders that this member has refused since it last began to serve.
#[derive(Default)]
pub(super) struct Refusal {
    since_ms: Option<i64>,
    /// The last pause after refusing a leader that had no quorum yet.
    pause_ms: i64,
    /// This member no longer votes, because Java members would lose their data if it won an election.
    pub stays_out: bool,
    /// The leaders that had no quorum yet, each with the zxid of its vote.
    candidates: BTreeMap<ServerId, Zxid>,
}

impl Refusal {
    /// Whether this is a vote for a refused candidate. One that returns with other data gets another chance.
    pub fn shuns(&mut self, from: ServerId, vote: Vote) -> bool {
        self.candidates.retain(|id, zxid| *id != from || vote.leader != from || *zxid == vote.zxid);
        self.candidates.contains_key(&vote.leader)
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

pub(super) fn has_client_znodes(tree: &Tree) -> bool {
    top_level(tree).next().is_some()
}

pub(super) fn describe(tree: &Tree) -> Committed {
    let nodes = Vec::from_iter(top_level(tree).take(Committed::NODES_MAX));
    let is_complete = top_level(tree).nth(Committed::NODES_MAX).is_none();
    Committed {
        zxid: tree.last_transaction().0,
        creations: root(tree).stat.cversion,
        nodes,
        is_complete,
        ..Committed::default()
    }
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
    fn protects_committed(&mut self) -> bool {
        self.member.settings.self_healing
            && self.healing().yields_to_ms.is_none()
            && !mutant::is(Mutant::CommittedDiscarded)
    }

    /// Checks a TRUNC or SNAP to `zxid`. A true leader whose own log lags can send one that is too old, so the member
    /// tries again. A legitimate leader has all commits of earlier epochs, so the refusal is permanent if the missing
    /// transaction is from an earlier epoch.
    pub(in crate::member) fn accepts_sync_to(&mut self, zxid: Zxid) -> bool {
        let (leader, healing) = (self.member.role.as_learner().dial.leader, self.healing());
        let known = healing.commitment.zxid();
        let was_refused =
            healing.commitment.known().is_lost_elsewhere || healing.refusal.candidates.contains_key(&leader);
        if zxid >= known && (healing.offer.is_verified || !was_refused) || !self.protects_committed() {
            return true;
        }
        if self.member.role.as_learner().learner.epoch() > i64::from(known.epoch()) {
            self.refuse_for_good();
        }
        let theirs = match zxid < known {
            true => format!("its history ends at {zxid}"),
            false => format!("its history has gone on to {zxid} without them"),
        };
        let times = self.member.settings.times;
        self.refuse_leader(
            theirs,
            format!("this member's is committed up to {known}"),
            times.tick_ms,
            2 * times.sync_ms,
        );
        false
    }

    /// Checks the leader's snapshot. Each attempt costs a transfer and a reload, so they are rare.
    pub(in crate::member) fn accepts_snapshot(&mut self, tree: &Tree) -> bool {
        // A summary takes all of its sender's own snapshot for writes, so it may show a competitor where there is none.
        let is_verified = self.healing().offer.is_verified;
        if !self.protects_committed() || is_verified && self.healing().offer.replacement.is_none() {
            return true;
        }
        let healing = self.healing();
        let (theirs, ours) = match healing.standalone {
            _ if !is_verified && contradicts(healing.commitment.known(), tree) => (
                format!("its snapshot of {} has other top-level znodes", tree.zxid()),
                format!("this member's history is committed up to {}", healing.commitment.zxid()),
            ),
            Some(run) if run.has_writes && tree.last_change().0 <= run.after => (
                format!("it has no write after {}", run.after),
                "a standalone server has acknowledged later writes here".into(),
            ),
            _ => return true,
        };
        self.refuse_for_good();
        self.refuse_leader(theirs, ours, REPORT_INTERVAL_MS, 0);
        false
    }

    /// For `syncLimit`, every leader has had an older epoch than this member's data.
    pub(in crate::member) fn refuse_older_epoch(&mut self, own_epoch: i64, leader_epoch: i64) {
        self.healing().offer.is_established = true;
        let (theirs, ours) =
            (format!("it is in epoch {leader_epoch}"), format!("this member's data has epoch {own_epoch}"));
        self.refuse_leader(theirs, ours, self.member.settings.times.sync_ms, 0);
    }

    /// Once a quorum has the leader's history, its successors lack the same transactions.
    fn refuse_for_good(&mut self) {
        let quorum = self.member.quorum();
        let (healing, vote) = (&mut quorum.healing, quorum.election.vote());
        healing.refusal.candidates.insert(vote.leader, vote.zxid);
        if healing.offer.is_established && healing.commitment.set_lost_elsewhere(true) {
            let known = healing.commitment.known().clone();
            self.emit(Output::SaveCommitted(known));
        }
    }

    /// Doubles up to a tick, so that a conflict that only the operator can end does not flood the log.
    pub(super) fn pause_after_candidate(&mut self) -> i64 {
        let (first_ms, tick_ms) = (self.member.settings.check_interval_ms, self.member.settings.times.tick_ms);
        let pause_ms = &mut self.healing().refusal.pause_ms;
        *pause_ms = (2 * *pause_ms).min(tick_ms).max(first_ms);
        *pause_ms
    }

    /// Unless the leader has a quorum, the other voters may need this member to elect another one.
    fn refuse_leader(&mut self, theirs: String, ours: String, mut pause_ms: i64, stay_out_after_ms: i64) {
        let leader = self.member.role.as_learner().dial.leader;
        self.set_guard(Guard::ForeignHistory { leader, theirs, ours });
        let (now_ms, healing) = (self.now.ms(), self.healing());
        if healing.offer.is_established {
            let has_lasted = now_ms - *healing.refusal.since_ms.get_or_insert(now_ms) >= stay_out_after_ms;
            healing.refusal.stays_out |= has_lasted && healing.peers.have_stock_voter();
        } else {
            pause_ms = self.pause_after_candidate();
        }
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
            later.restore_node("", None, -1, StatPersisted { cversion, pzxid: 9, ..Default::default() }).unwrap();
            later.restore_node("/new", None, -1, StatPersisted { czxid: 8, ..Default::default() }).unwrap();
            let known = Committed { zxid: 5, creations: cversion, ..Committed::default() };
            assert_eq!(contradicts(&known, &later), is_foreign);
        }
    }
}
