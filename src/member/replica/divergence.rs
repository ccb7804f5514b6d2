//! Acts on a difference between two trees that [`super::digests`] has found. Must not decide who is right: the arbiter
//! does, in `arbiter/dispute.rs`.

use super::Extent;
use super::digests::{Digests, fingerprint_at};
use crate::arbiter::{Arbiter, Reaction, VoterTree};
use crate::consensus::extension::{Extension, Field};
use crate::consensus::zab::{LinkId, ServerId, Voters};
use crate::member::context::Context;
use crate::member::quorum::Quorum;
use crate::member::role::{Leading, Learning, Role};
use crate::member::{Now, SharedTree};
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::engine::Engine;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// The comparison of a serving leader's tree by its followers, before a SNAP sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::member) enum TreeCheck {
    NotBegun,
    /// The pings of `round` follow the leader's fingerprint. A follower that finds a mismatch leaves.
    Running {
        round: i64,
        until_ms: i64,
    },
    Over,
}

impl Learning {
    /// After a mismatch, stops serving at once. The pause gives the other followers time to compare the same state: if
    /// they leave too, no quorum leads this member back to the leader.
    ///
    /// Returns the reason if all clients must be disconnected.
    pub(in crate::member) fn leave_if_differs(
        &self,
        tree: &Tree,
        digests: &mut Digests,
        quorum: &mut Quorum,
        cx: &mut Context<impl SharedTree>,
    ) -> Option<CloseReason> {
        if digests.is_leaving() || !cx.settings.self_healing || mutant::is(Mutant::DivergenceServed) {
            return None;
        }
        let mismatch = digests.mismatch(self.learner.epoch());
        if mismatch.is_none() && (digests.has_compared() || !cx.settings.has_extension) {
            return None;
        }

        let leader = self.dial.leader;
        let reaction = quorum.arbiter.tree_unconfirmed(leader, self.has_extension, mismatch, cx.now.ms())?;
        digests.begin_leaving();

        let Reaction::Dispute { after, must_rebuild } = reaction else {
            quorum.successor = Some(leader);
            cx.end_role("this server's data is in doubt; requesting a SNAP sync");
            return None;
        };

        if must_rebuild {
            tree.set_fault(format!("it differs from the leader's after {after}"));
        }
        if self.has_extension && self.serves() {
            // The first vote follows only after the rebuild.
            cx.send(self.link, Extension(vec![Field::Dispute(leader)]).packet());
        }
        quorum.carry_out_arbitration(cx);

        // A dispute needs the pause and an election, so it replaces any earlier plan for the end of this role.
        quorum.successor = None;
        *cx.ending = None;
        cx.end_role_and_pause("this server's data differs from the leader's", cx.settings.times.tick_ms);
        Some(CloseReason::DataInDoubt)
    }
}

impl Leading {
    /// The learner on `link` is about to leave, because its tree differs.
    pub(in crate::member) fn dispute_received(&self, link: LinkId, arbiter: &mut Arbiter, now: Now) {
        if let Some(voter) = self.voter_on(link) {
            arbiter.disputes.note_objection(voter, now.ms());
        }
    }

    /// The wait is limited, because the leader may need this learner for its quorum. If a follower has just disputed the
    /// tree, the leader rebuilds it instead of sending it.
    pub(in crate::member) fn continue_tree_check(
        &mut self,
        mut check: TreeCheck,
        digests: &mut Digests,
        arbiter: &mut Arbiter,
        engine: &mut Engine,
        cx: &mut Context<impl SharedTree>,
    ) -> TreeCheck {
        let now_ms = cx.now.ms();
        if check == TreeCheck::NotBegun && cx.status.is_in_epoch() {
            digests.share_now(self, arbiter, cx);
            check =
                TreeCheck::Running { round: self.leader.next_round(), until_ms: now_ms + cx.settings.health.unit_ms };

            let mut out = Vec::new();
            self.leader.confirm_leadership(&mut out);
            self.perform_all(out, engine, cx);
        }

        match check {
            TreeCheck::Running { round, .. } if self.leader.has_led_in(round) => TreeCheck::Over,
            TreeCheck::Running { until_ms, .. } if now_ms >= until_ms => {
                let objector = arbiter.disputes.objector_since(now_ms - cx.settings.times.sync_ms);
                let Some(voter) = objector else { return TreeCheck::Over };
                doubt_tree(voter, cx.shared);
                check
            }
            _ => check,
        }
    }
}

fn doubt_tree(voter: ServerId, shared: &impl SharedTree) {
    shared.read(|tree| tree.set_fault(format!("it differed from that of server.{voter}")));
}

impl Quorum {
    /// Adds the fingerprint and the dispute of a LOOKING member to its vote.
    pub(in crate::member) fn describe_tree(
        &self,
        fields: &mut Vec<Field>,
        extent: Extent,
        cx: &Context<impl SharedTree>,
    ) {
        if !extent.is_partial && !cx.has_faulty_tree() && self.undecided.is_none() {
            fields.extend(self.arbiter.disputes.opponent().map(Field::Dispute));
            fields.extend(self.arbiter.disputes.epoch().map(Field::DisputedEpoch));
            fields.push(fingerprint_at(extent.last, cx.shared));
        }
    }

    /// Takes in what a vote says about its sender's tree. A leader that has lost its quorum to a dispute rebuilds its own.
    /// Returns whether the dispute needs a review.
    pub(in crate::member) fn tree_described(
        &mut self,
        from: ServerId,
        Extension(fields): &Extension,
        role: &Role,
        cx: &Context<impl SharedTree>,
    ) -> bool {
        if !cx.settings.self_healing || cx.status.is_in_epoch() || !self.election.membership().is_voter(from) {
            return false;
        }

        let opponent =
            fields.iter().find_map(|field| if let Field::Dispute(leader) = field { Some(*leader) } else { None });
        let disputed_epoch =
            fields.iter().find_map(|field| if let Field::DisputedEpoch(epoch) = field { Some(*epoch) } else { None });

        for field in fields {
            if let Field::Fingerprint(last, sums) = *field {
                let tree = VoterTree { last, fingerprint: sums.into(), disputes: opponent, disputed_epoch };
                self.arbiter.disputes.note_voter(from, tree);
            }
        }

        if opponent == Some(self.me) {
            self.arbiter.disputes.count_objections(&Voters::of(self.membership.active()), self.me);
        }

        let may_rebuild = matches!(role, Role::Looking(..) | Role::Leading(_)) && !self.arbiter.disputes.is_rebuilt();
        if may_rebuild && opponent == Some(self.me) {
            doubt_tree(from, cx.shared);
        }
        true
    }

    /// Returns whether the vote of this LOOKING member has changed. Its log ends at `last`.
    pub(in crate::member) fn review_dispute(&mut self, last: Zxid, cx: &Context<impl SharedTree>) -> bool {
        if self.arbiter.disputes.opponent().is_none() {
            return false;
        }

        let own = (self.me, last, cx.shared.read(Tree::fingerprint));
        let voters = Voters::of(self.membership.active());
        self.arbiter.disputes.review(&voters, own, cx.now.ms(), cx.settings.times.sync_ms)
    }
}
