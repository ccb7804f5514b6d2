//! Decides who is right when [`super::digests`] finds that a learner's tree differs from its leader's.
//!
//! The learner leaves and rebuilds its tree from its files. If that changes the tree, its memory was wrong. Otherwise it
//! has a dispute with that leader, which only a quorum can settle:
//!
//! - A quorum follows a leader without this member: the member takes that leader's snapshot.
//! - The votes of a quorum carry this member's fingerprint: it is right, and may lead.
//! - Until then it is no candidate. Only if the others elect no leader does it offer its log, and never its tree. Each
//!   follower compares fingerprints before it acknowledges NEWLEADER, so this member then serves only if it is right.
//!
//! A snapshot makes a learner agree without a comparison. So a serving leader first lets its followers check its tree,
//! and a member refuses the snapshot of the disputed leader until that leader has a quorum. If the logs differ in length
//! and only a snapshot could align them, the trees cannot be compared. A quorum that disputes one leader then outvotes it.

use super::digests::Mismatch;
use super::guard::Guard;
use super::role::{Looking, Role};
use super::{Quorum, SharedTree, Step};
use crate::consensus::election::{Notification, PeerState};
use crate::consensus::extension::{Extension, Field};
use crate::consensus::zab::{LEADER, LinkId, ServerId, Voters};
use crate::mutant::{self, Mutant};
use crate::reactor::CloseReason;
use crate::state::tree::{Fingerprint, Tree};
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

/// How long a voter is no candidate after it has voted for a leader from which this member has diverged.
const SUPPORTER_TIMEOUT_MS: i64 = 5_000;

/// What this member has learned since it last began to serve.
#[derive(Default)]
pub(super) struct Divergence {
    dispute: Option<Dispute>,
    voters: BTreeMap<ServerId, VoterTree>,
    /// The tree has been rebuilt, so another rebuild would show nothing new.
    is_rebuilt: bool,
    /// The last follower that has left this serving leader for a mismatch, and when. Cleared by its next sync.
    disputed_by: Option<(ServerId, i64)>,
}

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

/// What a voter's last vote has said about its tree.
struct VoterTree {
    last: Zxid,
    fingerprint: Fingerprint,
    /// The leader with which it has a dispute.
    disputes: Option<ServerId>,
}

struct Dispute {
    mismatch: Mismatch,
    leader: ServerId,
    verdict: Verdict,
    /// This member has left a sync to ask for a snapshot.
    has_yielded: bool,
    /// This member was elected, and could not synchronize a learner from its log.
    has_withheld: bool,
    /// The disputed leader has offered a snapshot instead of its log.
    has_refused: bool,
    /// That leader now has this member's tree, for example after a rebuild.
    leader_agrees: bool,
    /// Since when this member has been voting in vain.
    looking_since_ms: Option<i64>,
    shuns_until_ms: i64,
    stance: Stance,
    /// When each voter last voted for the leader.
    supporters: BTreeMap<ServerId, i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Open,
    /// A quorum has this member's tree, or has outvoted the leader and cannot compare its trees.
    Confirmed,
    /// No quorum can have it.
    Outvoted,
    /// No quorum has any one tree, and every voter has a dispute. The next leader's tree counts.
    Tied,
}

/// How this member votes. A change needs a new round of the election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stance {
    is_candidate: bool,
    shuns_leader: bool,
}

impl Divergence {
    /// The state at a start, with the dispute that the state record names.
    pub fn new(disputed: Option<(i64, ServerId)>) -> Self {
        let dispute = disputed.map(|(zxid, leader)| Dispute::new(Mismatch::of_digest(Zxid(zxid), false), leader, None));
        Divergence { dispute, ..Divergence::default() }
    }

    pub fn guard(&self) -> Option<Guard> {
        self.dispute.as_ref().map(|dispute| Guard::Diverged(dispute.mismatch.zxid, dispute.leader))
    }

    /// This member begins to serve.
    pub fn clear(&mut self) {
        *self = Divergence::default();
    }

    /// The followers of a leader that still `lacks_quorum` may not have compared their trees with it yet.
    pub fn wants_snapshot(&self, lacks_quorum: bool) -> bool {
        self.dispute.as_ref().is_some_and(|dispute| dispute.has_yielded || !lacks_quorum)
    }

    pub fn may_lead(&self) -> bool {
        self.dispute.as_ref().is_none_or(|dispute| dispute.stance.is_candidate)
    }

    /// Whether this is a vote for the leader from which this member has diverged. If a majority differs from that
    /// leader, it must not be elected again. Votes for a server that supports that leader are ignored too, because it
    /// does not vote for itself and so would never start to lead. `from` is the sender, if it is a voter.
    pub fn shuns(&mut self, from: Option<ServerId>, notification: &Notification, now_ms: i64) -> bool {
        let applies = |dispute: &&mut Dispute| dispute.stance.shuns_leader && notification.state == PeerState::Looking;
        let Some(dispute) = self.dispute.as_mut().filter(applies) else { return false };
        if notification.vote.leader == dispute.leader {
            dispute.supporters.extend(from.map(|voter| (voter, now_ms)));
            return true;
        }
        self.is_supporter(notification.vote.leader, now_ms)
    }

    pub fn is_supporter(&self, voter: ServerId, now_ms: i64) -> bool {
        let voted_ms = self.dispute.as_ref().and_then(|dispute| dispute.supporters.get(&voter));
        voted_ms.is_some_and(|voted_ms| now_ms - voted_ms < SUPPORTER_TIMEOUT_MS)
    }

    /// Weighs the fingerprints of the voters that are at this member's `last` transaction. Returns whether the stance has
    /// changed.
    fn review(&mut self, voters: &Voters, own: (ServerId, Zxid, Fingerprint), now_ms: i64, sync_ms: i64) -> bool {
        let (Some(dispute), (me, last, own)) = (&mut self.dispute, own) else { return false };
        let peer = |id| self.voters.get(&id).filter(|peer| peer.last == last);
        let tree_of = |id| if id == me { Some(own) } else { peer(id).map(|peer| peer.fingerprint) };
        let has_quorum = |tree| voters.is_quorum(|id| tree_of(id) == Some(tree));
        let is_unsettled = |id| id == me || peer(id).is_some_and(|it| it.has_dispute() && !has_quorum(it.fingerprint));
        // A voter that was down may still have a dispute from an earlier epoch of that leader.
        let objects = |it: &VoterTree| it.disputes == Some(dispute.leader) && it.last.epoch() == last.epoch();
        let is_ally = |id| tree_of(id).map_or(self.voters.get(&id).is_some_and(objects), |tree| tree == own);
        // If the leader offers only a snapshot, waiting does not align the logs.
        let may_agree = |id| id != dispute.leader && (!dispute.has_refused || self.voters.get(&id).is_none_or(objects));
        // The members that have logged a foreign DIFF agree with each other on a mixture of two histories.
        let may_be_right = !dispute.mismatch.may_be_foreign;
        let verdict = match dispute.verdict {
            Verdict::Confirmed => Verdict::Confirmed,
            _ if may_be_right && has_quorum(own) => {
                tracing::warn!(leader = dispute.leader, "a quorum has this member's data, so the leader's was wrong");
                Verdict::Confirmed
            }
            // Logs of different lengths cannot be compared, and no undisputed member is left to send a snapshot.
            _ if dispute.has_withheld
                && voters.ids().all(|id| id == me || self.voters.get(&id).is_some_and(VoterTree::has_dispute)) =>
            {
                Verdict::Tied
            }
            _ if may_be_right && (dispute.has_withheld || dispute.has_refused) && voters.is_quorum(is_ally) => {
                tracing::warn!(leader = dispute.leader, "a quorum disputes the leader's data, so it counts as wrong");
                Verdict::Confirmed
            }
            _ if voters.is_quorum(|id| tree_of(id).map_or(may_agree(id), |tree| tree == own)) => Verdict::Open,
            _ if voters.ids().all(is_unsettled) => Verdict::Tied,
            _ => Verdict::Outvoted,
        };
        if verdict == Verdict::Confirmed && dispute.verdict != verdict {
            dispute.shuns_until_ms = dispute.shuns_until_ms.max(now_ms + 2 * sync_ms);
        }
        (dispute.verdict, dispute.leader_agrees) = (verdict, tree_of(dispute.leader) == Some(own));
        if verdict == Verdict::Confirmed {
            // These voters reach the same verdict, whatever they have voted for before it.
            dispute.supporters.retain(|id, _| !peer(*id).is_some_and(|it| it.has_dispute() && it.fingerprint == own));
        }
        let has_waited = now_ms - *dispute.looking_since_ms.get_or_insert(now_ms) >= sync_ms;
        let stance = Stance {
            is_candidate: matches!(dispute.verdict, Verdict::Confirmed | Verdict::Tied)
                || may_be_right && has_waited
                || mutant::is(Mutant::DisputedTreeLeads),
            shuns_leader: !dispute.yields() && now_ms < dispute.shuns_until_ms && !dispute.leader_agrees,
        };
        std::mem::replace(&mut dispute.stance, stance) != stance
    }
}

impl VoterTree {
    fn has_dispute(&self) -> bool {
        self.disputes.is_some()
    }
}

impl Dispute {
    fn new(mismatch: Mismatch, leader: ServerId, shuns_until_ms: Option<i64>) -> Self {
        Dispute {
            mismatch,
            leader,
            verdict: Verdict::Open,
            has_yielded: false,
            has_withheld: false,
            has_refused: false,
            leader_agrees: false,
            looking_since_ms: None,
            shuns_until_ms: shuns_until_ms.unwrap_or(i64::MIN),
            stance: Stance { is_candidate: false, shuns_leader: shuns_until_ms.is_some() },
            supporters: BTreeMap::new(),
        }
    }

    /// Whether waiting cannot show that this member is right.
    fn yields(&self) -> bool {
        matches!(self.verdict, Verdict::Outvoted | Verdict::Tied)
    }

    /// Whether this member refuses the snapshot of a `leader` that has no quorum yet.
    fn refuses_snapshot_of(&self, leader: ServerId) -> bool {
        let is_undecided = self.verdict == Verdict::Open && !self.mismatch.is_of_sessions;
        let may_be_wrong = !self.leader_agrees && (is_undecided || self.verdict == Verdict::Confirmed);
        leader == self.leader && !self.has_yielded && may_be_wrong
    }

    /// Whether this member takes the snapshot of a `leader` that has not confirmed its tree, even if that leader has no
    /// quorum without it.
    fn yields_to(&self, leader: ServerId, has_extension: bool, mismatch: Option<Mismatch>) -> bool {
        match mismatch {
            // Sessions expire by the leader's table anyway, so they are not worth an outage.
            Some(mismatch) if mismatch.is_of_sessions => self.verdict != Verdict::Confirmed,
            Some(_) => self.yields() || !has_extension && leader != self.leader,
            None => !has_extension,
        }
    }
}

impl Quorum {
    /// The last zxid and the epoch for this member's vote. With epoch 0, every member with data is the better candidate.
    pub(super) fn own_vote(&mut self, last: Zxid) -> (Zxid, i64) {
        let (last, epoch) = self.healing.own_vote(last);
        (last, if self.divergence.may_lead() { epoch } else { epoch.min(0) })
    }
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
        let (leader, has_extension, times) = (learning.dial.leader, learning.has_extension, member.settings.times);
        let (mismatch, divergence) = (member.digests.mismatch(learning.learner.epoch()), &mut quorum.divergence);
        let is_unconfirmed = mismatch.is_some() || !member.digests.has_compared() && member.settings.has_extension;
        let yields = |dispute: &&mut Dispute| is_unconfirmed && dispute.yields_to(leader, has_extension, mismatch);
        if let Some(dispute) = divergence.dispute.as_mut().filter(yields) {
            dispute.has_yielded = true;
            (quorum.successor, member.digests.is_leaving) = (Some(leader), true);
            self.end_role("this server's data is in doubt; requesting a SNAP sync");
            return true;
        }
        let Some(mismatch) = mismatch else { return false };
        // A leader with the extension rebuilds its tree too, and the next sync compares the two before either serves.
        let shuns_until_ms = match (has_extension, &divergence.dispute) {
            (false, _) => Some(i64::MAX),
            (true, Some(_)) => Some(now_ms + 2 * times.sync_ms),
            (true, None) => None,
        };
        divergence.dispute = Some(Dispute::new(mismatch, leader, shuns_until_ms));
        if !divergence.is_rebuilt && !mutant::is(Mutant::DisputedTreeLeads) {
            tree.set_fault(format!("it differs from the leader's after {}", mismatch.zxid));
        }
        (quorum.successor, member.ending, member.digests.is_leaving) = (None, None, true);
        if has_extension && self.member.mode().forwards() {
            // The first vote follows only after the rebuild.
            self.send(LEADER, Extension(vec![Field::Dispute(leader)]).packet());
        }
        self.set_guard(Guard::Diverged(mismatch.zxid, leader));
        if !mismatch.may_be_foreign {
            self.record_dispute(mismatch.zxid, (!mismatch.is_of_sessions).then_some(leader));
        }
        self.disconnect_all_clients(CloseReason::DataInDoubt);
        self.end_role_and_pause("this server's data differs from the leader's", times.tick_ms);
        true
    }

    /// The tree has been rebuilt from the files. If it has changed, the dispute is void.
    pub(super) fn review_rebuilt_tree(&mut self, has_changed: bool) {
        let divergence = &mut self.member.quorum().divergence;
        divergence.is_rebuilt = true;
        if has_changed {
            tracing::error!("the data in memory differed from the files; check this machine's memory");
            divergence.dispute = None;
            self.withdraw_dispute();
        }
    }

    /// A leader without a quorum begins a SNAP sync, which would make this member agree without a comparison. Leaves if
    /// that leader may be wrong.
    pub(super) fn refuse_disputed_snapshot(&mut self) -> bool {
        let (leader, times, now_ms) =
            (self.member.role.as_learner().dial.leader, self.member.settings.times, self.now.ms());
        let applies = |it: &&mut Dispute| it.refuses_snapshot_of(leader);
        let Some(dispute) = self.member.quorum().divergence.dispute.as_mut().filter(applies) else { return false };
        dispute.shuns_until_ms = dispute.shuns_until_ms.max(now_ms + 2 * times.sync_ms);
        dispute.has_refused = true;
        self.end_role_and_pause("it sends a snapshot, but no quorum has confirmed its data", times.tick_ms);
        true
    }

    /// The leader's snapshot is about to be installed. Returns why the files must be set aside, and whether they may
    /// be the only copy of acknowledged writes.
    pub(super) fn end_divergence_by_snapshot(&mut self) -> Option<(String, bool)> {
        let dispute = self.member.quorum().divergence.dispute.take()?;
        self.member.digests.repaired();
        let Mismatch { zxid, is_of_sessions, .. } = dispute.mismatch;
        Some((format!("its digest differed from the leader's after {zxid}"), !is_of_sessions))
    }

    /// On a leader whose tree no quorum has confirmed: whether this sync could make a learner agree without a comparison.
    pub(super) fn withholds_sync(&mut self, member: ServerId, is_snapshot: bool) -> bool {
        let applies = self.member.settings.has_extension && !mutant::is(Mutant::DisputedTreeLeads);
        self.member.quorum().divergence.dispute.as_mut().is_some_and(|dispute| {
            let is_unconfirmed = matches!(dispute.verdict, Verdict::Open | Verdict::Outvoted);
            dispute.has_withheld |= applies && is_unconfirmed && is_snapshot;
            applies && is_unconfirmed && (is_snapshot || member == dispute.leader)
        })
    }

    /// A sync of `member` begins. An Apache ZooKeeper learner gets its snapshot at once, as from a Java leader.
    pub(super) fn plan_tree_check(&mut self, link: LinkId, member: ServerId) -> TreeCheck {
        self.member.quorum().divergence.disputed_by.take_if(|(voter, _)| *voter == member);
        let has_extension = self.member.role.leading().is_some_and(|leading| leading.learners.has_extension(link));
        if has_extension && self.member.settings.self_healing { TreeCheck::NotBegun } else { TreeCheck::Over }
    }

    /// On a leader: the learner on `link` is about to leave, because its tree differs.
    pub(super) fn dispute_received(&mut self, link: LinkId) {
        let leader = &self.member.role.as_leader().leader;
        if let Some(voter) = leader.member(link).filter(|_| leader.votes(link)) {
            self.member.quorum().divergence.disputed_by = Some((voter, self.now.ms()));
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
                let recent = self.member.quorum().divergence.disputed_by.filter(|(_, at_ms)| *at_ms >= since_ms);
                let Some((voter, _)) = recent else { return TreeCheck::Over };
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
            let dispute = self.member.quorum().divergence.dispute.as_ref();
            extension.0.extend(dispute.map(|dispute| Field::Dispute(dispute.leader)));
            extension.0.push(self.fingerprint_at(self.member.role.history().last()));
        }
        extension
    }

    /// Takes in what a vote says about its sender's tree. A leader that has lost its quorum to a dispute rebuilds its own.
    pub(super) fn tree_described(&mut self, from: ServerId, extension: Option<&Extension>) {
        let may_rebuild = matches!(self.member.role, Role::Looking(..) | Role::Leading(_));
        let applies = self.member.settings.self_healing && !self.member.is_in_epoch();
        let Quorum { me, divergence, election, .. } = self.member.quorum();
        let Some(Extension(fields)) = extension.filter(|_| applies && election.membership().is_voter(from)) else {
            return;
        };
        let disputes =
            fields.iter().find_map(|field| if let Field::Dispute(leader) = field { Some(*leader) } else { None });
        for field in fields {
            if let Field::Fingerprint(last, sums) = *field {
                divergence.voters.insert(from, VoterTree { last, fingerprint: sums.into(), disputes });
            }
        }
        if may_rebuild && !divergence.is_rebuilt && disputes == Some(*me) {
            self.doubt_tree(from);
        }
        self.review_dispute();
    }

    /// Runs with each vote and with the periodic checks.
    pub(super) fn review_dispute(&mut self) {
        let (member, now_ms) = (&mut *self.member, self.now.ms());
        let Some(Quorum { me, divergence, election, membership, .. }) = &mut member.quorum else { return };
        match (&member.role, &mut divergence.dispute) {
            // If this attempt fails, the other voters get their turn again.
            (Role::Leading(_), Some(dispute)) => dispute.looking_since_ms = None,
            (Role::Looking(leaderless, looking), Some(_)) => {
                let own = (*me, leaderless.history.last(), self.shared.read(Tree::fingerprint));
                let (voters, sync_ms) = (Voters::of(membership.active()), member.settings.times.sync_ms);
                if divergence.review(&voters, own, now_ms, sync_ms) && matches!(looking, Looking::Voting { .. }) {
                    let voters = election.membership().clone();
                    self.restart_election(voters);
                }
            }
            _ => {}
        }
    }
}
