//! Follows the wrong digests and fingerprints of a corrupted server to its learners (H2, H4). A learner sees only that the
//! two differ, so it may doubt its own data until it serves again.

use super::Check;
use crate::consensus::extension::{Extension, Field};
use crate::consensus::zab::{Packet, Voters, kind};
use crate::member::Mode;
use crate::simulation::driver::Process;
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::TxnRecord;

/// A transaction that closes a session or raises its timeout takes a flipped bit of the old timeout into the sum that
/// members compare.
pub(super) fn has_replaced_flipped_timeout(p: &Process) -> bool {
    p.flipped_session.is_some_and(|(session, flipped_ms)| p.tree().sessions().get(&session) != Some(&flipped_ms))
}

impl Check<'_> {
    /// Whether the injector has corrupted this tree, and nothing has repaired or overwritten that.
    pub(super) fn has_wrong_tree(&self, p: &Process) -> bool {
        self.state.files[p.n].is_diverged
            && self.history.digest_at(p.tree().last_transaction()) != Some(p.tree().digest())
    }

    pub(super) fn dispute_begins(&mut self) {
        self.state.may_doubt.fill(true);
    }

    /// Member `n` begins to serve. It has no more reason for a rebuild if no trace of a wrong tree is left.
    pub(super) fn end_doubts_if_settled(&mut self, n: usize) {
        let files = &self.state.files;
        let has_trace =
            (0..files.len()).any(|m| files[m].is_diverged || files[m].is_misled || self.ends_with_wrong_digest(m));

        self.state.may_doubt[n] &= has_trace;
        self.state.may_expect_standalone[n] = false;
        self.state.files[n].may_have_standalone_write = false;
    }

    /// A leader or an observer master sends a packet.
    pub(super) fn master_sends(&mut self, p: &Process, wire: u64) {
        if self.has_wrong_tree(p) || has_replaced_flipped_timeout(p) {
            self.state.misleading.insert(wire);
            self.dispute_begins();
        }
    }

    /// Learner `n` receives a packet from a leader of `epoch`.
    pub(super) fn learner_receives(&mut self, n: usize, wire: u64, epoch: i64, packet: &Packet) {
        let is_compared =
            matches!(packet.kind, kind::PROPOSAL | kind::INFORM) && i64::from(packet.zxid.epoch()) == epoch;
        if is_compared && self.history.wrong_digests.contains(&packet.zxid) {
            self.state.misleading.insert(wire);
        }
        self.state.files[n].is_misled |= self.state.misleading.contains(&wire);
    }

    /// Returns whether a peer disputes the tree of a member that follows no leader.
    pub(super) fn note_objection(&self, p: &mut Process, extension: &Extension) -> bool {
        let is_objection = extension.0.contains(&Field::Dispute(p.id())) && !p.role.has_leader;
        if is_objection {
            p.role.objected_ms = Some(self.clock(p.n));
        }
        is_objection
    }

    /// A former leader knows that its snapshots may be wrong once a quorum has objected to its tree in one election (D8).
    pub(crate) fn receives_vote(&mut self, p: &mut Process, from: usize, extension: Option<&Extension>) {
        if !extension.is_some_and(|it| self.note_objection(p, it)) || p.status.mode != Mode::Looking {
            return;
        }

        p.role.objectors.insert(from);
        if p.active().is_some_and(|it| Voters::of(it).is_quorum(|id| p.role.objectors.has(id))) {
            self.state.files[p.n].unnoticed_snapshots.clear();
        }
    }

    /// Whether the last digest in the log of server `n` is that of a leader's corrupted tree.
    pub(super) fn ends_with_wrong_digest(&self, n: usize) -> bool {
        let files = &self.state.files[n];
        let has_digest = |record: &[u8]| TxnRecord::decode(record).is_ok_and(|it| it.digest.is_some());
        let last = files.transactions.iter().rfind(|(zxid, record)| *zxid <= files.durable && has_digest(record));
        self.history.wrong_digests.contains(&last.map_or(Zxid::ZERO, |(zxid, _)| *zxid))
    }
}
