//! Lets a follower commit by itself, a round trip before the leader can (D16). Apache ZooKeeper has no such packet.
//!
//! A conditional COMMIT says that the leader's log has a transaction. It goes only to a follower that is a quorum together
//! with the leader. Once that follower has logged the transaction too, a quorum has it on disk in this epoch, so every later
//! leader has it. That is Zab's own condition for a commit; only the server that notices it differs.
//!
//! The leader does not know whether the follower has committed, so no sync may remove the transaction from any log until the
//! leader has committed it too. That follower waits whatever it reports, because it reports an empty log if it wants a snapshot.
//!
//! Members then learn of a write at different times, so the packet is sent only if all have `followerCommit.enabled`.

use super::{Leader, Link, Phase, Step};
use crate::consensus::zab::{LinkId, Output, ServerId, kind};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use bytes::Bytes;

impl Leader {
    /// The learner on this link has announced that it accepts conditional COMMITs.
    pub(crate) fn accepts_conditions(&mut self, id: LinkId) {
        self.links.entry(id).and_modify(|link| link.accepts_conditions = true);
    }

    fn can_commit_alone(&self, link: &Link) -> bool {
        let is_quorum = || self.active.voters.is_quorum(|id| id == self.me || id == link.member);
        let is_ready = link.accepts_conditions && !link.observer && link.step == Step::Serving;

        is_ready && (is_quorum() || mutant::is(Mutant::ConditionWithoutQuorum))
    }

    /// Whether no learner with clients would be left to wait for the ordinary COMMIT.
    pub(crate) fn can_all_commit_alone(&self) -> bool {
        self.links.values().all(|link| link.step != Step::Serving || self.can_commit_alone(link))
    }

    /// Sends a conditional COMMIT of what this server has logged, to the followers for which that is safe.
    pub(crate) fn commit_conditionally(&mut self, out: &mut Vec<Output>) {
        // A proposed configuration has quorums of its own (D12).
        let reconfigures = self.next.is_some() && !mutant::is(Mutant::ConditionDuringReconfig);
        let synchronizes = self.links.values().any(|link| matches!(link.step, Step::Postponed(_) | Step::Joining));
        if self.phase != Phase::Broadcast || self.ended || self.is_retired() || reconfigures || synchronizes {
            return;
        }

        let logged =
            if mutant::is(Mutant::ConditionBeforeOwnLog) { self.history.last() } else { self.history.logged() };
        // The reply to a sync must precede the commits of later writes (ORDER-2).
        let first_sync = self.syncs.front().filter(|_| !mutant::is(Mutant::ConditionOvertakesSync));
        let upto = first_sync.map_or(logged, |(last, ..)| logged.min(*last));
        if upto <= self.committed {
            return;
        }

        for (id, link) in &self.links {
            if self.can_commit_alone(link) && self.conditions.insert(link.member, upto) != Some(upto) {
                let packet = self.encoder.encode(kind::CONDITIONAL_COMMIT, upto, &[], None);
                out.push(Output::Send { link: *id, packet });
            }
        }
    }

    /// The proposals that a follower may have committed, and this leader has not.
    pub(crate) fn maybe_committed(&self) -> impl Iterator<Item = &(Zxid, Bytes)> {
        let last = self.conditions.values().max().copied();
        self.history.undecided().take_while(move |(zxid, _)| Some(*zxid) <= last)
    }

    /// A transaction that a follower may have committed, and that a sync could remove from the log of this member. That log
    /// is reported to end at `peer`.
    pub(super) fn endangered(&self, member: ServerId, peer: Zxid) -> Option<Zxid> {
        let reported = self.conditions.values().max().map(|last| peer.min(*last));
        let last = reported.max(self.conditions.get(&member).copied());

        last.filter(|zxid| *zxid > self.committed && !mutant::is(Mutant::SyncedBeforeDecided))
    }

    /// Starts the syncs that have waited for a commit. Steps down if a voter still waits at its deadline: the quorum may need
    /// it, and an election keeps its transactions.
    pub(super) fn resume_syncs(&mut self, read_until_ms: i64, now_ms: i64, out: &mut Vec<Output>) {
        let postponed = |(id, link): (&LinkId, &Link)| match link.step {
            Step::Postponed(peer) => {
                Some((*id, link.member, peer, !link.observer && read_until_ms >= link.deadline_ms))
            }
            _ => None,
        };

        for (id, member, peer, is_overdue) in Vec::from_iter(self.links.iter().filter_map(postponed)) {
            match self.endangered(member, peer) {
                None if !self.ended => self.start_sync(id, now_ms, out),
                Some(zxid) if is_overdue => self.end(
                    format!("server.{member} has reconnected, and cannot join until a follower acknowledges {zxid}"),
                    out,
                ),
                _ => {}
            }
        }
    }
}
