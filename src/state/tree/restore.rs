//! Loads a tree from a snapshot: sessions, ACLs, and then nodes, parents before children. ACLs get new ids. A key that
//! a node uses but the snapshot lacks stays unresolved until log replay sets the ACL, so it cannot match a later ACL by
//! accident.

use super::acl::AclId;
#[cfg(any(test, feature = "simulation"))]
use super::digest;
use super::node::NodeId;
use super::{Content, Tree, Zxid};
use crate::wire::proto::acl::Acl;
use crate::wire::proto::owner::is_ttl;
use crate::wire::proto::path;
use crate::wire::proto::records::StatPersisted;
use crate::wire::proto::session::SessionId;
use hashbrown::HashMap;
use std::collections::BTreeSet;

/// Why a snapshot is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RestoreError {
    /// A node before its parent.
    #[error("node {0:?} appears before its parent")]
    ParentMissing(String),
    /// A node twice, or a root that is not first.
    #[error("node {0:?} appears twice")]
    Twice(String),
}

/// The state that is needed only while a snapshot is loaded.
#[derive(Debug, Default)]
pub(super) struct Restoring {
    keys: HashMap<i64, AclId>,
    has_root: bool,
    /// See [`Tree::restore_in_bulk`].
    is_bulk: bool,
    /// The path of the last node.
    path: String,
    /// That node and some of its ancestors, each with the length of its path. In a depth-first order, the next parent
    /// is among them.
    ancestors: Vec<(usize, NodeId)>,
}

impl Restoring {
    fn ancestor(&mut self, path: &str) -> Option<NodeId> {
        while self.ancestors.pop_if(|(length, _)| *length > path.len()).is_some() {}
        self.ancestors.last().filter(|(length, _)| self.path[..*length] == *path).map(|(_, id)| *id)
    }
}

impl Tree {
    /// Adds a session from the snapshot.
    pub(crate) fn restore_session(&mut self, session: SessionId, timeout_ms: i32) {
        self.set_session(session, Some(timeout_ms));
    }

    /// Adds an entry of the snapshot's ACL table.
    pub(crate) fn restore_acl(&mut self, key: i64, acl: &[Acl]) {
        // Skip the placeholder for unresolved ACLs, so that its nodes stay unresolved.
        if key == AclId::UNRESOLVED.key() {
            return;
        }
        let id = self.acls.id_of(acl);
        self.restoring.keys.insert(key, id);
    }

    #[cfg(test)]
    pub(crate) fn restore_node(
        &mut self,
        full: &str,
        data: Option<&[u8]>,
        acl_key: i64,
        stat: StatPersisted,
    ) -> Result<(), RestoreError> {
        self.restore_owned(full, Content::at(full, data), acl_key, stat)
    }

    /// Adds a node from the snapshot.
    pub(crate) fn restore_owned(
        &mut self,
        full: &str,
        content: Content,
        acl_key: i64,
        stat: StatPersisted,
    ) -> Result<(), RestoreError> {
        let acl = match acl_key {
            -1 => AclId::OPEN,
            key => self.restoring.keys.get(&key).copied().unwrap_or(AclId::UNRESOLVED),
        };
        let Some((parent_path, _)) = path::split(full) else {
            if !full.is_empty() || self.restoring.has_root {
                return Err(RestoreError::Twice(full.into()));
            }
            self.without_nodes();
            self.restoring.has_root = true;
            self.acls.add_node(acl);
            self.insert_root(stat, acl, content);
            self.restoring.ancestors = vec![(0, NodeId::ROOT)];
            if self.restoring.is_bulk {
                self.index.defer();
            }
            return Ok(());
        };
        let parent = match self.restoring.ancestor(parent_path) {
            Some(id) => id,
            None => {
                self.restore_bulk_done()?;
                let id = self.find_parent(parent_path).filter(|_| self.restoring.has_root);
                let id = id.ok_or_else(|| RestoreError::ParentMissing(full.into()))?;
                self.restoring.ancestors = vec![(parent_path.len(), id)];
                id
            }
        };
        self.restoring.path.clear();
        self.restoring.path.push_str(full);
        if full == "/" || (!self.restoring.is_bulk && self.find(full).is_some()) {
            return Err(RestoreError::Twice(full.into()));
        }
        self.acls.add_node(acl);
        let id = self.insert(parent, full, content, acl, stat);
        self.restoring.ancestors.push((full.len(), id));
        Ok(())
    }

    /// Makes the nodes that follow faster to load, as long as their order is depth-first, as in all snapshots that
    /// servers write. They are indexed, and checked for duplicates, only in [`Tree::restore_bulk_done`].
    pub(crate) fn restore_in_bulk(&mut self) {
        self.restoring.is_bulk = true;
    }

    /// Indexes the nodes that were loaded in bulk. After an error the tree must be emptied.
    pub(crate) fn restore_bulk_done(&mut self) -> Result<(), RestoreError> {
        self.restoring.is_bulk = false;
        self.index.catch_up(&self.pages).map_err(|id| RestoreError::Twice(self.path(id)))
    }

    /// Removes the system nodes before the snapshot's root is added. Keeps the sessions and ACLs that are already
    /// loaded.
    fn without_nodes(&mut self) {
        if let Some(config) = self.get(path::CONFIG).map(|node| node.acl()) {
            // Keep the ACL itself: a key of the snapshot's table may already refer to it.
            self.acls.remove_node(config);
        }
        let mut bare = Tree::bare(self.rules, self.digest_enabled);
        std::mem::swap(&mut bare.sessions, &mut self.sessions);
        bare.fingerprint.sessions = self.fingerprint.sessions;
        std::mem::swap(&mut bare.acls, &mut self.acls);
        std::mem::swap(&mut bare.restoring, &mut self.restoring);
        *self = bare;
    }

    /// The snapshot is read; its zxid is where replay begins.
    pub(crate) fn restore_snapshot_done(&mut self, zxid: Zxid) {
        self.restoring = Restoring::default();
        (self.zxid, self.transaction) = (zxid, zxid);
        self.ensure_system_nodes();
        self.reload_quotas();
    }

    /// Resets the tree to an empty database. The nodes of a snapshot then replace the system nodes.
    pub(crate) fn restore_empty(&mut self) {
        *self = Tree::new(self.rules, self.digest_enabled);
    }

    /// Ends recovery and drops unused ACLs. Returns the paths whose ACL is still unresolved.
    pub(crate) fn restore_done(&mut self) -> Vec<String> {
        self.acls.purge_unused();
        self.pages.iter().filter(|(_, node)| node.acl == AclId::UNRESOLVED).map(|(id, _)| self.path(id)).collect()
    }

    /// The owners of ephemerals that are not in the session table. A standalone server removes their nodes at startup.
    /// TTL nodes are excluded, although they look like ephemerals while extended types are off.
    pub(crate) fn orphaned_sessions(&self) -> Vec<SessionId> {
        let mut orphans: Vec<_> = self.unknown_owners().filter(|owner| !is_ttl(*owner)).collect();
        orphans.sort_unstable();
        orphans
    }

    /// Whether there are TTL nodes, and extended types are off.
    pub(crate) fn has_unread_ttls(&self) -> bool {
        self.unknown_owners().any(is_ttl)
    }

    fn unknown_owners(&self) -> impl Iterator<Item = SessionId> {
        self.ephemeral_owners().filter(|owner| !self.sessions.contains_key(owner))
    }

    /// Removes the ephemerals of a session that no longer exists, without a transaction.
    pub(crate) fn drop_ephemerals(&mut self, session: SessionId) {
        let owned: Vec<_> = self.ephemerals(session).map(|id| self.path(id)).collect();
        for path in owned {
            if let Some(id) = self.find(&path) {
                let (parent_path, _) = path::split(&path).expect("ephemerals have parents");
                let parent = self.find(parent_path).expect("a live node has a parent");
                // The Java server deletes them with its last zxid.
                self.raise_pzxid(parent, parent_path, self.zxid.0);
                self.remove(id, &path);
            }
        }
    }

    /// Ends the chosen sessions and removes their ephemerals, without a transaction. Orphaned ones can be chosen too.
    pub(crate) fn end_sessions(&mut self, is_chosen: impl Fn(&Tree, SessionId) -> bool) {
        let known = self.sessions.keys().copied().chain(self.orphaned_sessions());
        let mut sessions = Vec::from_iter(known.filter(|session| is_chosen(self, *session)));
        sessions.sort_unstable();

        for session in sessions {
            self.drop_ephemerals(session);
            self.set_session(session, None);
        }
        self.reload_quotas();
    }

    /// This tree is about to replace `newer` under a higher zxid, so clients cannot notice what it lacks. Ends each
    /// session that `newer` lacks, or that has taken or released a lock.
    pub(crate) fn end_sessions_changed_in(&mut self, newer: &Tree) {
        let owned = |tree: &Tree, session| {
            BTreeSet::from_iter(tree.ephemerals(session).map(|id| (tree.node(id).stat.czxid, tree.path(id))))
        };
        self.end_sessions(|old, session| {
            !newer.sessions.contains_key(&session) || owned(old, session) != owned(newer, session)
        });
    }

    /// Recomputes the digest from nothing, to check the incremental one.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn digest_from_scratch(&self) -> u64 {
        let mut sum = 0u64;
        super::Walk::default().chunk(self, usize::MAX, |path, node| {
            if digest::counts(path) {
                sum = sum.wrapping_add(digest::node_digest(digest::content_crc(path, node.data()), &node.stat));
            }
        });
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tree::OwnerRules;

    /// The paths that can be found afterwards.
    fn load(paths: &[&'static str], is_bulk: bool) -> Result<Vec<&'static str>, RestoreError> {
        let mut tree = Tree::new(OwnerRules::default(), true);
        if is_bulk {
            tree.restore_in_bulk();
        }
        paths.iter().try_for_each(|path| tree.restore_node(path, None, -1, StatPersisted::default()))?;
        tree.restore_bulk_done()?;
        Ok(paths.iter().copied().filter(|path| tree.find(path).is_some_and(|id| tree.path(id) == *path)).collect())
    }

    #[test]
    fn loading_in_bulk_accepts_and_refuses_the_same_nodes() {
        let twice = |path: &str| Some(RestoreError::Twice(path.into()));
        let orphan = |path: &str| Some(RestoreError::ParentMissing(path.into()));
        for (paths, error) in [
            (&["", "/a", "/a/x", "/a/x/é", "/a/y", "/b", "/b/x"][..], None),
            (&["", "/a", "/b", "/a/x", "/b/x", "/a/x/1", "/ab", "/ab/x"], None),
            (&["", "/a", "/a/x", "/b", "/a"], twice("/a")),
            (&["", "/a", "/b", "/a/x", "/b"], twice("/b")),
            (&["", "/"], twice("/")),
            (&["", "/a", "/b/x"], orphan("/b/x")),
            (&["", "//x"], orphan("//x")),
            (&["/a"], orphan("/a")),
        ] {
            let expected = error.map_or(Ok(paths.to_vec()), Err);
            assert_eq!(load(paths, false), expected);
            assert_eq!(load(paths, true), expected, "in bulk");
        }
    }
}
