//! Changes that have a zxid and are not applied yet (`ZooKeeperServer.outstandingChanges`). They form an overlay over
//! the tree, so that a pipelined request is validated against the state to which it will be applied.

use crate::security::auth::IndexedAcl;
use crate::state::tree::{AclId, Node, NodeId, Owner, Tree};
use crate::wire::proto::Zxid;
use crate::wire::proto::records::StatPersisted;
use crate::wire::proto::session::SessionId;
use hashbrown::hash_map::{Entry, EntryRef};
use hashbrown::{HashMap, HashSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A write does not verify a node with more data, because a large parent would slow down every create.
const VERIFIED_BYTES_MAX: usize = 16 << 10;

/// The ACL of a node that may not be in the tree yet.
#[derive(Debug, Clone)]
pub(super) enum AclOf {
    Stored(AclId),
    Pending(IndexedAcl),
}

/// The part of a node's state that validation needs (`ChangeRecord`).
#[derive(Debug, Clone)]
pub(super) struct NodeView {
    pub stat: StatPersisted,
    pub children: i64,
    pub acl: AclOf,
    pub digest: u32,
    pub data_len: usize,
}

#[derive(Debug, Clone)]
struct Record {
    zxid: Zxid,
    /// `None` once deleted.
    node: Option<NodeView>,
}

#[derive(Debug)]
struct Change {
    zxid: Zxid,
    path: Arc<str>,
    /// The node's ephemeral owner after this change, or 0.
    owner: SessionId,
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
    by_path: HashMap<Arc<str>, Record>,
    in_order: VecDeque<Change>,
    /// For each session, the paths of the changes that leave it as the node's owner, in zxid order.
    by_owner: HashMap<SessionId, VecDeque<Arc<str>>>,
    closes: VecDeque<Close>,
    /// The sessions of `closes`.
    closing: HashSet<SessionId>,
    /// The records that the current multi has overwritten, for a rollback.
    undo: Option<Vec<(Arc<str>, Option<Record>)>>,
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
        if !self.by_path.is_empty()
            && let Some(record) = self.by_path.get(path)
        {
            return record.node.clone();
        }
        let is_closing =
            |node: &Node| matches!(tree.owner(node), Owner::Session(owner) if self.closing.contains(&owner));
        let node = tree.get(path).filter(|node| !is_closing(node))?;
        // A transaction would make a flipped version or sequence counter durable on all members.
        if node.data_len() <= VERIFIED_BYTES_MAX {
            tree.verify_node(path, node);
        }
        Some(NodeView {
            stat: node.stat,
            children: node.children().len() as i64,
            acl: AclOf::Stored(node.acl()),
            digest: node.digest(),
            data_len: node.data_len(),
        })
    }

    /// The paths that have a change in flight, in no order.
    pub(super) fn paths(&self) -> impl ExactSizeIterator<Item = &str> {
        self.by_path.keys().map(|path| &**path)
    }

    pub(super) fn changes(&self, path: &str) -> bool {
        self.by_path.get(path).is_some_and(|record| Some(record.zxid) > self.applied)
    }

    /// How many changes were queued, and how many were applied.
    pub(super) fn counts(&self) -> (u64, u64) {
        let changes = self.in_order.partition_point(|change| Some(change.zxid) <= self.applied) as u64;
        let closes = self.closes.iter().take_while(|close| Some(close.zxid) <= self.applied);
        (self.queued, self.removed + changes + closes.map(|close| close.changes).sum::<u64>())
    }

    pub(super) fn reset_counts(&mut self) {
        self.remove_applied();
        (self.queued, self.removed) = (0, 0);
    }

    pub(super) fn put(&mut self, zxid: Zxid, path: &str, node: Option<NodeView>) {
        let path = if path == "/" { "" } else { path };
        let owner = node.as_ref().map_or(0, |node| node.stat.ephemeral_owner);
        let record = Record { zxid, node };
        let (path, before) = match self.by_path.entry_ref(path) {
            EntryRef::Occupied(mut entry) => {
                let before = entry.insert(record);
                (entry.key().clone(), Some(before))
            }
            EntryRef::Vacant(entry) => (entry.insert_entry(record).key().clone(), None),
        };
        if let Some(undo) = &mut self.undo {
            undo.push((path.clone(), before));
        }
        if owner != 0 {
            self.by_owner.entry(owner).or_default().push_back(path.clone());
        }
        self.in_order.push_back(Change { zxid, path, owner });
        self.queued += 1;
    }

    /// Starts recording changes for a possible rollback.
    pub(super) fn begin(&mut self) {
        assert!(self.undo.is_none(), "ATOMIC: the previous multi was neither kept nor rolled back");
        self.undo = Some(Vec::new());
    }

    /// Keeps the changes since `begin`.
    pub(super) fn keep(&mut self) {
        self.undo = None;
    }

    /// Undoes the changes since `begin`.
    pub(super) fn roll_back(&mut self) {
        for (path, before) in self.undo.take().unwrap_or_default().into_iter().rev() {
            if let Some(change) = self.in_order.pop_back() {
                debug_assert_eq!(change.path, path, "ATOMIC: rolling back a change of {} out of order", change.zxid);
                self.disown(change.owner, VecDeque::pop_back);
            }
            match before {
                Some(record) => drop(self.by_path.insert(path, record)),
                None => drop(self.by_path.remove(&path)),
            }
        }
    }

    pub(super) fn applied(&mut self, zxid: Zxid) {
        self.applied = self.applied.max(Some(zxid));
    }

    /// To be called before a request is prepared. Unlike the thread that applies, the one that prepares has the changes
    /// in its CPU cache, and does not hold the tree's write lock.
    pub(super) fn remove_applied(&mut self) {
        let Some(zxid) = self.applied.take() else { return };
        while let Some(close) = self.closes.pop_front_if(|close| close.zxid <= zxid) {
            self.removed += close.changes;
            self.closing.remove(&close.session);
        }
        while let Some(change) = self.in_order.pop_front_if(|change| change.zxid <= zxid) {
            self.removed += 1;
            self.disown(change.owner, VecDeque::pop_front);
            if let Entry::Occupied(entry) = self.by_path.entry(change.path)
                && entry.get().zxid <= zxid
            {
                entry.remove();
            }
        }
    }

    /// Removes the oldest or the newest entry of an owner from `by_owner`.
    fn disown(&mut self, owner: SessionId, pop: fn(&mut VecDeque<Arc<str>>) -> Option<Arc<str>>) {
        if let Entry::Occupied(mut paths) = self.by_owner.entry(owner) {
            pop(paths.get_mut());
            if paths.get().is_empty() {
                paths.remove();
            }
        }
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
            if !self.by_path.contains_key(path) {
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
    pub(super) fn changing_ephemerals(&self, session: SessionId) -> BTreeSet<Arc<str>> {
        // A later change may have deleted the node, or given its path to another session.
        let stays = |path: &&Arc<str>| {
            let node = self.by_path.get(*path).and_then(|record| record.node.as_ref());
            node.is_some_and(|node| node.stat.ephemeral_owner == session)
        };
        self.by_owner.get(&session).into_iter().flatten().filter(stays).cloned().collect()
    }
}
