//! Acts on a difference between two trees that [`super::digests`] has found. Must not decide who is right: the arbiter
//! does, in `arbiter/dispute.rs`.

use super::role::{Looking, Role};
use super::{Quorum, SharedTree, Step};
use crate::arbiter::Reaction;
use crate::consensus::extension::{Extension, Field};
use crate::consensus::zab::{LEADER, LinkId, ServerId, Voters};
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::tree::Tree;

/// The comparison of a serving leader's tree by its followers, before a SNAP sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TreeCheck {
    NotBegun,
    /// The pings of `round` follow the leader's fingerprint. A follower that finds a mismatch leaves.
    Running {
        round: i64,
        until_ms: i64,
    },
    Over,
}

impl<S: SharedTree> Step<'_, S> {
    /// Runs before a learner acknowledges NEWLEADER and before it serves. Returns whether it leaves instead.
    pub(super) fn leave_if_diverged(&mut self) -> bool {
        let shared = self.shared;
        shared.read(|tree| self.leave_if_differs(tree))
    }

    /// After a mismatch, stops serving at once. The pause gives the other followers time to compare the same state: if
    /// they leave too, no quorum leads this member back to the leader.
    pub(super) fn leave_if_differs(&mut self, tree: &Tree) -> bool {
        let (member, now_ms) = (&mut *self.member, self.now.ms());
        let (Role::Learning(learning), Some(quorum)) = (&member.role, &mut member.quorum) else { return false };
        if member.digests.is_leaving || !member.settings.self_healing || mutant::is(Mutant::DivergenceServed) {
            return member.digests.is_leaving;
        }
        let leader = learning.dial.leader;
        let has_extension = learning.has_extension;
        let mismatch = member.digests.mismatch(learning.learner.epoch());
        if mismatch.is_none() && (member.digests.has_compared() || !member.settings.has_extension) {
            return false;
        }

        let Some(reaction) = quorum.arbiter.tree_unconfirmed(leader, has_extension, mismatch, now_ms) else {
            return false;
        };
        member.digests.is_leaving = true;
        let Reaction::Dispute { after, must_rebuild } = reaction else {
            quorum.successor = Some(leader);
            self.end_role("this server's data is in doubt; requesting a SNAP sync");
            return true;
        };

        quorum.successor = None;
        member.ending = None;
        if must_rebuild {
            tree.set_fault(format!("it differs from the leader's after {after}"));
        }
        if has_extension && self.member.mode().forwards() {
            // The first vote follows only after the rebuild.
            self.send(LEADER, Extension(vec![Field::Dispute(leader)]).packet());
        }

        self.carry_out_arbitration();
        self.disconnect_all_clients(CloseReason::DataInDoubt);
        self.end_role_and_pause("this server's data differs from the leader's", self.member.settings.times.tick_ms);
        true
    }

    pub(super) fn withholds_sync(&mut self, member: ServerId, is_snapshot: bool) -> bool {
        let applies = self.member.settings.has_extension && !mutant::is(Mutant::DisputedTreeLeads);
        applies && self.member.quorum().arbiter.disputes.withhold_sync(member, is_snapshot)
    }

    /// A sync of `member` begins. An Apache ZooKeeper learner gets its snapshot at once, as from a Java leader.
    pub(super) fn plan_tree_check(&mut self, link: LinkId, member: ServerId) -> TreeCheck {
        self.member.quorum().arbiter.disputes.end_objection(member);
        let has_extension = self.member.role.leading().is_some_and(|leading| leading.learners.has_extension(link));
        if has_extension && self.member.settings.self_healing { TreeCheck::NotBegun } else { TreeCheck::Over }
    }

    /// On a leader: the learner on `link` is about to leave, because its tree differs.
    pub(super) fn dispute_received(&mut self, link: LinkId) {
        let leader = &self.member.role.as_leader().leader;
        if let Some(voter) = leader.member(link).filter(|_| leader.votes(link)) {
            self.member.quorum().arbiter.disputes.note_objection(voter, self.now.ms());
        }
    }

    /// The wait is limited, because the leader may need this learner for its quorum. If a follower has just disputed the
    /// tree, the leader rebuilds it instead of sending it.
    pub(super) fn continue_tree_check(&mut self, check: TreeCheck) -> TreeCheck {
        let now_ms = self.now.ms();
        match check {
            TreeCheck::NotBegun if self.member.is_in_epoch() => {
                self.share_fingerprint_now();
                let (leader, mut out) = (&mut self.member.role.as_leader().leader, Vec::new());
                let round = leader.next_round();
                leader.confirm_leadership(&mut out);
                self.perform(out);
                self.continue_tree_check(TreeCheck::Running {
                    round,
                    until_ms: now_ms + self.member.settings.health.unit_ms,
                })
            }
            TreeCheck::Running { round, .. } if self.member.role.as_leader().leader.has_led_in(round) => {
                TreeCheck::Over
            }
            TreeCheck::Running { until_ms, .. } if now_ms >= until_ms => {
                let since_ms = now_ms - self.member.settings.times.sync_ms;
                let recent = self.member.quorum().arbiter.disputes.objector_since(since_ms);
                let Some(voter) = recent else { return TreeCheck::Over };
                self.doubt_tree(voter);
                check
            }
            _ => check,
        }
    }

    fn doubt_tree(&self, voter: ServerId) {
        self.shared.read(|tree| tree.set_fault(format!("it differed from that of server.{voter}")));
    }

    /// Adds this member's fingerprint and its dispute to a vote.
    pub(super) fn describe_tree(&mut self, mut extension: Extension) -> Extension {
        let is_whole = matches!(self.member.role, Role::Looking(..)) && !self.member.is_partial;
        if is_whole && self.member.settings.self_healing && !self.has_faulty_tree() {
            extension.0.extend(self.member.quorum().arbiter.disputes.opponent().map(Field::Dispute));
            extension.0.push(self.fingerprint_at(self.member.role.history().last()));
        }
        extension
    }

    /// Takes in what a vote says about its sender's tree. A leader that has lost its quorum to a dispute rebuilds its own.
    pub(super) fn tree_described(&mut self, from: ServerId, extension: Option<&Extension>) {
        let may_rebuild = matches!(self.member.role, Role::Looking(..) | Role::Leading(_));
        let applies = self.member.settings.self_healing && !self.member.is_in_epoch();
        let Quorum { me, arbiter, election, .. } = self.member.quorum();
        let Some(Extension(fields)) = extension.filter(|_| applies && election.membership().is_voter(from)) else {
            return;
        };
        let disputes =
            fields.iter().find_map(|field| if let Field::Dispute(leader) = field { Some(*leader) } else { None });
        for field in fields {
            if let Field::Fingerprint(last, sums) = *field {
                arbiter.disputes.note_voter(from, last, sums.into(), disputes);
            }
        }
        if may_rebuild && !arbiter.disputes.is_rebuilt() && disputes == Some(*me) {
            self.doubt_tree(from);
        }
        self.review_dispute();
    }

    /// Runs with each vote and with the periodic checks.
    pub(super) fn review_dispute(&mut self) {
        let (member, now_ms) = (&mut *self.member, self.now.ms());
        let Some(Quorum { me, arbiter, election, membership, .. }) = &mut member.quorum else { return };
        match &member.role {
            Role::Leading(_) => arbiter.disputes.note_leading(),
            Role::Looking(leaderless, looking) if arbiter.disputes.opponent().is_some() => {
                let own = (*me, leaderless.history.last(), self.shared.read(Tree::fingerprint));
                let (voters, sync_ms) = (Voters::of(membership.active()), member.settings.times.sync_ms);
                if arbiter.disputes.review(&voters, own, now_ms, sync_ms) && matches!(looking, Looking::Voting { .. }) {
                    let voters = election.membership().clone();
                    self.restart_election(voters);
                }
            }
            _ => {}
        }
    }
}
