//! Changes that have a zxid and are not applied yet (`ZooKeeperServer.outstandingChanges`). They form an overlay over
//! the tree, so that a pipelined request is validated against the state to which it will be applied.

use super::change_queue::{ChangeQueue, Position};
use super::pending_usage::PendingUsage;
use crate::security::auth::IndexedAcl;
use crate::state::tree::{AclId, Node, NodeId, Owner, Resolved, Tree, is_open_acl};
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::records::StatPersisted;
use crate::wire::proto::session::SessionId;
use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A write does not verify a node with more data, because a large parent would slow down every create.
const VERIFIED_BYTES_MAX: usize = 16 << 10;

/// The ACL of a node that may not be in the tree yet.
#[derive(Debug, Clone)]
pub(super) enum AclOf {
    Stored(AclId),
    Pending(IndexedAcl),
}

impl AclOf {
    pub(super) fn pending(list: &[Acl]) -> Self {
        if is_open_acl(list) { AclOf::Stored(AclId::OPEN) } else { AclOf::Pending(IndexedAcl::new(list.into())) }
    }
}

/// The part of a node's state that validation needs (`ChangeRecord`).
#[derive(Debug, Clone)]
pub(super) struct NodeView {
    /// `None` if the view descends from a create that was outstanding.
    pub id: Option<NodeId>,
    pub stat: StatPersisted,
    pub children: i64,
    pub acl: AclOf,
    pub digest: u32,
    pub data_len: usize,
}

#[derive(Debug)]
struct Change {
    zxid: Zxid,
    /// `None` once deleted.
    node: Option<NodeView>,
}

impl Change {
    /// The node's ephemeral owner after this change.
    fn owner(&self) -> Option<SessionId> {
        self.node.as_ref().map(|node| node.stat.ephemeral_owner).filter(|owner| *owner != 0)
    }
}

/// For each session, the changes that leave it as the node's owner, in zxid order.
type ByOwner = HashMap<SessionId, VecDeque<Position>>;

/// Removes the oldest or the newest change of an owner.
fn disown(by_owner: &mut ByOwner, change: &Change, pop: fn(&mut VecDeque<Position>) -> Option<Position>) {
    if let Some(owner) = change.owner()
        && let Entry::Occupied(mut positions) = by_owner.entry(owner)
    {
        pop(positions.get_mut());
        if positions.get().is_empty() {
            positions.remove();
        }
    }
}

/// A closeSession that deletes nodes of the tree.
#[derive(Debug)]
struct Close {
    zxid: Zxid,
    session: SessionId,
    /// The changes that have no record. The metrics count two for each node, its own and its parent's, as on the Java
    /// server.
    changes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Outstanding {
    pub usage: PendingUsage,
    queue: ChangeQueue<Change>,
    by_owner: ByOwner,
    /// One for each create and setData, in their order. Kept separate from `queue`, because another thread reads it.
    resolved: VecDeque<(Zxid, Option<Resolved>)>,
    closes: VecDeque<Close>,
    /// The sessions of `closes`.
    closing: HashSet<SessionId>,
    /// The first change of the current multi, for a rollback.
    undo: Option<Position>,
    /// The changes up to this transaction are applied, and wait for [`Outstanding::remove_applied`].
    applied: Option<Zxid>,
    /// The numbers of changes that were queued and removed, for the metrics.
    queued: u64,
    removed: u64,
}

impl Outstanding {
    /// The node as it will be once everything in flight is applied.
    pub(super) fn node(&self, tree: &Tree, path: &str) -> Option<NodeView> {
        let path = if path == "/" { "" } else { path };
        if let Some(change) = self.queue.latest(path) {
            return change.node.clone();
        }
        let is_closing =
            |node: &Node| matches!(tree.owner(node), Owner::Session(owner) if self.closing.contains(&owner));
        let id = tree.find(path).filter(|id| !is_closing(tree.node(*id)))?;
        let node = tree.node(id);
        // A transaction would make a flipped version or sequence counter durable on all members.
        if node.data_len() <= VERIFIED_BYTES_MAX {
            tree.verify_node(path, node);
        }
        Some(NodeView {
            id: Some(id),
            stat: node.stat,
            children: node.children().len() as i64,
            acl: AclOf::Stored(node.acl()),
            digest: node.digest(),
            data_len: node.data_len(),
        })
    }

    /// The paths that have a change in flight, in no order.
    pub(super) fn paths(&self) -> impl ExactSizeIterator<Item = &str> {
        self.queue.paths()
    }

    pub(super) fn changes(&self, path: &str) -> bool {
        self.queue.latest(path).is_some_and(|change| Some(change.zxid) > self.applied)
    }

    /// How many changes were queued, and how many were applied.
    pub(super) fn counts(&self) -> (u64, u64) {
        let changes = self.queue.partition_point(|change| Some(change.zxid) <= self.applied) as u64;
        let closes = self.closes.iter().take_while(|close| Some(close.zxid) <= self.applied);
        (self.queued, self.removed + changes + closes.map(|close| close.changes).sum::<u64>())
    }

    pub(super) fn reset_counts(&mut self) {
        self.remove_applied();
        (self.queued, self.removed) = (0, 0);
    }

    pub(super) fn put(&mut self, zxid: Zxid, path: &str, node: Option<NodeView>) {
        let path = if path == "/" { "" } else { path };
        let change = Change { zxid, node };
        if let Some(owner) = change.owner() {
            self.by_owner.entry(owner).or_default().push_back(self.queue.end());
        }
        self.queue.push(path, change);
        self.queued += 1;
    }

    /// Keeps the node of a valid setData, or the parent of a valid create, as it is before that operation.
    pub(super) fn put_resolved(&mut self, zxid: Zxid, node: &NodeView) {
        self.resolved.push_back((zxid, node.id.map(|id| Resolved { id, digest: node.digest })));
    }

    /// What was kept for the next transaction to be applied.
    pub(super) fn resolved(&self, zxid: Zxid) -> impl Iterator<Item = Option<Resolved>> {
        self.resolved.iter().map_while(move |(of, resolved)| (*of == zxid).then_some(*resolved))
    }

    /// Starts recording changes for a possible rollback.
    pub(super) fn begin(&mut self) {
        assert!(self.undo.is_none(), "ATOMIC: the previous multi was neither kept nor rolled back");
        self.undo = Some(self.queue.end());
    }

    /// Keeps the changes since `begin`.
    pub(super) fn keep(&mut self) {
        self.undo = None;
    }

    /// Undoes the changes since `begin`.
    pub(super) fn roll_back(&mut self) {
        let Some(start) = self.undo.take() else { return };
        while self.queue.end() > start
            && let Some(change) = self.queue.pop_back()
        {
            disown(&mut self.by_owner, &change, VecDeque::pop_back);
            self.usage.roll_back(change.zxid);
        }
    }

    pub(super) fn applied(&mut self, zxid: Zxid) {
        self.applied = self.applied.max(Some(zxid));
        self.usage.applied(zxid);
        while self.resolved.pop_front_if(|(of, _)| *of <= zxid).is_some() {}
    }

    /// To be called before a request is prepared. Unlike the thread that applies, the one that prepares has the changes
    /// in its CPU cache, and does not hold the tree's write lock.
    pub(super) fn remove_applied(&mut self) {
        let Some(zxid) = self.applied.take() else { return };
        while let Some(close) = self.closes.pop_front_if(|close| close.zxid <= zxid) {
            self.removed += close.changes;
            self.closing.remove(&close.session);
        }
        let count = self.queue.partition_point(|change| change.zxid <= zxid);
        self.removed += count as u64;
        self.queue.remove_front(count, |change| disown(&mut self.by_owner, change, VecDeque::pop_front));
    }

    /// Deletes and visits the session's ephemeral nodes that have no change in flight. They get no record each, so that
    /// a session with many of them ends quickly. Returns their parents, with the number of children that each loses;
    /// the caller puts those changes.
    pub(super) fn close(
        &mut self,
        tree: &Tree,
        zxid: Zxid,
        session: SessionId,
        mut visit: impl FnMut(&str, &Node),
    ) -> BTreeMap<NodeId, i64> {
        let (mut parents, mut count) = (BTreeMap::new(), 0);
        if self.closing.contains(&session) {
            return parents;
        }
        tree.visit_ephemerals(session, |id, path| {
            if self.queue.latest(path).is_none() {
                count += 1;
                *parents.entry(tree.node(id).parent()).or_default() += 1;
                visit(path, tree.node(id));
            }
        });
        if count > 0 {
            let changes = 2 * count - parents.len() as u64;
            self.queued += changes;
            self.closes.push_back(Close { zxid, session, changes });
            self.closing.insert(session);
        }
        parents
    }

    /// The nodes that have a change in flight and that the session will own once all changes are applied.
    pub(super) fn changing_ephemerals(&self, session: SessionId) -> BTreeSet<String> {
        // A later change may have deleted the node, or given its path to another session.
        let stays = |path: &&str| self.queue.latest(path).and_then(Change::owner) == Some(session);
        let paths = self.by_owner.get(&session).into_iter().flatten().map(|position| self.queue.path(*position));
        paths.filter(stays).map(String::from).collect()
    }
}
