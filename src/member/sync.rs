//! The sending side of a sync (`LearnerHandler.syncFollower`), on a leader or an observer master.
//! `zab/history/diff_trunc_snap.rs` chooses DIFF, TRUNC or SNAP, and `zab::catch_up` orders the steps; this module
//! paces the steps and limits how many syncs run at once.

use super::divergence::TreeCheck;
use super::role::Role;
use super::{Output, SharedTree, Step, Transfer};
use crate::consensus::zab::catch_up::{CatchUp, Next};
use crate::consensus::zab::{self, LinkId, Plan, ServerId, Violation};
use crate::state::tree::Tree;
use crate::telemetry::metrics;
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

/// The pause before a sync that must wait is tried again.
const RETRY_MS: i64 = 20;

/// The connections of the servers that learn from this one.
#[derive(Default)]
pub(super) struct LearnerLinks {
    open: BTreeMap<LinkId, Introduction>,
    syncs: BTreeMap<LinkId, Sync>,
}

/// What a learner's handshake has shown.
#[derive(Debug, Clone, Copy, Default)]
struct Introduction {
    has_extension: bool,
    holds_clients: bool,
    /// Its transactions after this zxid were never committed.
    truncation: Option<Zxid>,
}

struct Sync {
    member: ServerId,
    /// The learner's last zxid.
    peer: Zxid,
    catch_up: CatchUp,
    permit: Permit,
    tree_check: TreeCheck,
    /// When the next step is due; `None` during a transfer.
    due_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Permit {
    None,
    Awaited(Kind),
    Held(Kind),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Diff,
    Snap,
}

impl LearnerLinks {
    pub fn insert(&mut self, link: LinkId) {
        assert!(self.open.insert(link, Introduction::default()).is_none(), "link {link} was opened twice");
    }

    pub fn links(&self) -> impl Iterator<Item = LinkId> {
        self.open.keys().copied()
    }

    pub fn set_extension(&mut self, link: LinkId, holds_clients: bool) {
        if let Some(learner) = self.open.get_mut(&link) {
            learner.has_extension = true;
            learner.holds_clients = holds_clients;
        }
    }

    pub fn set_truncation(&mut self, link: LinkId, shared: Option<Zxid>) {
        self.open.entry(link).and_modify(|learner| learner.truncation = shared);
    }

    fn introduction(&self, link: LinkId) -> Introduction {
        self.open.get(&link).copied().unwrap_or_default()
    }

    pub fn has_extension(&self, link: LinkId) -> bool {
        self.introduction(link).has_extension
    }

    pub fn deadline(&self) -> Option<i64> {
        self.syncs.values().filter_map(|sync| sync.due_ms).min()
    }

    fn running(&self, kind: Kind) -> usize {
        self.syncs.values().filter(|sync| sync.permit == Permit::Held(kind)).count()
    }
}

impl<S: SharedTree> Step<'_, S> {
    fn learner_links(&mut self) -> &mut LearnerLinks {
        self.member.role.learners().expect("only leaders and followers have learners")
    }

    fn sync(&mut self, link: LinkId) -> &mut Sync {
        self.learner_links().syncs.get_mut(&link).expect("the sync is running")
    }

    /// Returns whether the link was open.
    pub(super) fn remove_learner_link(&mut self, link: LinkId) -> bool {
        let was_open = self.member.role.learners().is_some_and(|learners| learners.open.remove(&link).is_some());
        if was_open {
            self.end_sync(link);
        }
        was_open
    }

    /// The first step runs from the timer, after the remaining outputs of Zab's current step.
    pub(super) fn begin_sync(&mut self, link: LinkId, member: ServerId, peer: Zxid) {
        let has_extension = self.learner_links().has_extension(link);
        let sends_snapshot = self.member.settings.force_snapshot_sync
            || self.arbitrate(|arbiter, facts| arbiter.must_send_snapshot(facts, peer, has_extension));
        let catch_up = match self.learner_links().introduction(link).truncation {
            _ if sends_snapshot => CatchUp::new(Zxid(-1)),
            Some(to) => {
                tracing::info!(member, %peer, %to, "TRUNC sync: the member must truncate its log");
                CatchUp::after_truncation(to)
            }
            None => CatchUp::new(peer),
        };

        let tree_check = self.plan_tree_check(link, member);
        let sync = Sync { member, peer, catch_up, permit: Permit::None, tree_check, due_ms: Some(self.now.ms()) };
        self.learner_links().syncs.insert(link, sync);
    }

    fn end_sync(&mut self, link: LinkId) {
        if self.learner_links().syncs.contains_key(&link) {
            self.set_permit(link, Permit::None);
            self.learner_links().syncs.remove(&link);
        }
    }

    pub(super) fn transferred(&mut self, link: LinkId, was_sent: bool) {
        let Some(sync) = self.member.role.learners().and_then(|learners| learners.syncs.get_mut(&link)) else { return };
        assert!(sync.due_ms.is_none(), "link {link} has no transfer");
        if !was_sent {
            sync.catch_up.refused();
        }
        self.continue_sync(link);
    }

    pub(super) fn continue_syncs(&mut self) {
        let Some(learners) = self.member.role.learners() else { return };
        let due = learners.syncs.iter().filter(|(_, sync)| sync.due_ms.is_some_and(|at_ms| at_ms <= self.now.ms()));
        for link in Vec::from_iter(due.map(|(link, _)| *link)) {
            self.continue_sync(link);
        }
    }

    fn continue_sync(&mut self, link: LinkId) {
        let retry_ms = self.now.ms() + RETRY_MS;
        let sync = self.sync(link);
        let (member, peer) = (sync.member, sync.peer);
        sync.due_ms = Some(retry_ms);
        if !self.acquire_permit(link) || self.awaits_tree_check(link) {
            return;
        }
        let mut out = Vec::new();
        let what = match self.next_sync_step(link, &mut out) {
            Err(violation) => return self.close_link(link, Some(format!("the sync failed: {violation}"))),
            Ok(next) if self.withholds_sync(member, matches!(next, Next::Copy(_))) => {
                return self.close_link(link, Some("no quorum has confirmed this server's data yet".into()));
            }
            Ok(Next::Pause) => return,
            Ok(Next::Turn { by_copy }) => {
                return self.request_permit(link, if by_copy { Kind::Snap } else { Kind::Diff });
            }
            Ok(Next::Joined(plan, head)) => {
                head.into_iter().for_each(|head| self.send(link, head.encode()));
                self.send_fingerprint(link);
                self.perform(out);
                return self.sync_sent(link, plan);
            }
            Ok(Next::Send(packets)) => {
                packets.into_iter().for_each(|packet| self.send(link, packet.encode()));
                Transfer::Queued
            }
            Ok(Next::Files { head, from, to }) => {
                let is_unlimited = self.learner_links().introduction(link).holds_clients;
                Transfer::Log { member, head: head.map(|head| head.encode()), from, to, is_unlimited }
            }
            Ok(Next::Copy(mut head)) => {
                // The start of an epoch is in no log, so that zxid would cause more SNAP syncs after the next election. But
                // it keeps a Java learner from replaying later transactions of its own on top of the snapshot.
                let newest = self.member.role.history().newest();
                if head.zxid.counter() == 0 && peer <= newest && newest > Zxid::ZERO {
                    head.zxid = newest;
                }
                tracing::info!(member, %peer, upto = %head.zxid, "SNAP sync: sending a snapshot");
                self.send(link, head.encode());
                self.sync(link).tree_check = TreeCheck::Over;
                Transfer::Snapshot
            }
        };
        self.sync(link).due_ms = None;
        self.emit(Output::Transfer { link, what });
    }

    fn awaits_tree_check(&mut self, link: LinkId) -> bool {
        let Sync { permit: Permit::Held(Kind::Snap), tree_check, .. } = *self.sync(link) else { return false };
        let tree_check = self.continue_tree_check(tree_check);
        self.sync(link).tree_check = tree_check;
        matches!(tree_check, TreeCheck::Running { .. })
    }

    fn next_sync_step(&mut self, link: LinkId, out: &mut Vec<zab::Output>) -> Result<Next, Violation> {
        let mut catch_up = self.sync(link).catch_up.clone();
        let history = self.member.role.history();
        let lacks = history.lacks(catch_up.reached(), self.member.settings.diff_bytes_max);
        let (newest, decided) = (history.newest(), history.decided());
        let next = catch_up.next(lacks, newest, self.shared.read(Tree::zxid), decided, |peer| {
            if let Role::Leading(leading) = &mut self.member.role {
                return leading.leader.join(link, peer, out);
            }
            let configuration = self.member.quorum().membership.active().to_string();
            self.member.role.as_learner().learner.join_observer(link, peer, configuration.into(), out)
        });
        self.sync(link).catch_up = catch_up;
        next
    }

    /// Everything that the learner lacked is queued. From now on `initLimit` applies to it.
    fn sync_sent(&mut self, link: LinkId, plan: Plan) {
        let Sync { member, peer, permit, .. } = *self.sync(link);
        match plan {
            Plan::Trunc(to) => tracing::info!(member, %peer, %to, "TRUNC sync: the member must truncate its log"),
            Plan::Diff { from, to } => {
                tracing::info!(member, %peer, %from, %to, "DIFF sync: sending the latest transactions");
            }
            Plan::Snap => unreachable!("a snapshot is sent before the learner joins"),
        }
        let counts = &mut self.member.metrics.leader;
        *(if permit == Permit::Held(Kind::Snap) { &mut counts.snaps } else { &mut counts.diffs }) += 1;
        self.end_sync(link);
        match &mut self.member.role {
            Role::Leading(leading) => leading.leader.brought(link, self.now.ms()),
            role => role.as_learner().learner.brought_observer(link, self.now.ms()),
        }
    }

    fn request_permit(&mut self, link: LinkId, kind: Kind) {
        self.set_permit(link, Permit::Awaited(kind));
        if self.acquire_permit(link) {
            return self.continue_sync(link);
        }
        tracing::info!(
            max = self.syncs_max(kind),
            snap = kind == Kind::Snap,
            "an observer waits to synchronize (leader.maxConcurrentSnapSyncs, leader.maxConcurrentDiffSyncs)"
        );
    }

    /// A voter never waits. An observer does, so that many of them cannot take the disk and the network from the
    /// voters. Apache ZooKeeper disconnects it instead, and it comes back at once (`LearnerSyncThrottler`).
    fn acquire_permit(&mut self, link: LinkId) -> bool {
        let Permit::Awaited(kind) = self.sync(link).permit else { return true };
        let votes = self.member.role.leading().is_some_and(|leading| leading.leader.votes(link));
        let is_free = votes || self.learner_links().running(kind) < self.syncs_max(kind);
        if is_free {
            self.set_permit(link, Permit::Held(kind));
        }
        is_free
    }

    fn syncs_max(&self, kind: Kind) -> usize {
        if kind == Kind::Snap { self.member.settings.snap_syncs_max } else { self.member.settings.diff_syncs_max }
    }

    fn set_permit(&mut self, link: LinkId, permit: Permit) {
        for changed in [std::mem::replace(&mut self.sync(link).permit, permit), permit] {
            if let Permit::Held(kind) = changed {
                let summary =
                    if kind == Kind::Snap { metrics::INFLIGHT_SNAP_COUNT } else { metrics::INFLIGHT_DIFF_COUNT };
                let running = self.learner_links().running(kind);
                self.member.metrics.readings.record(summary, running as i64);
            }
        }
    }
}
