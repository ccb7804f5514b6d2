//! The data tree: znodes and the session table, like `DataTree`. It is a single-threaded structure: `&Tree` reads, and
//! `&mut Tree` applies whole transactions in zxid order. The server does the locking.
//!
//! Uses no I/O, clock or thread, and no randomness except for the seed of its hash index. Must not depend on
//! [`engine`](super::engine), consensus or `disk`.

mod acl;
mod apply;
mod change;
mod charsets;
mod content;
pub(crate) mod digest;
mod fingerprint;
mod history;
mod index;
mod node;
mod preserved;
mod quota;
mod recent_changes;
mod relocate;
mod restore;
mod sequences;
mod sizes;
mod verify;
mod walk;

pub(crate) use crate::wire::proto::owner::{CONTAINER_OWNER, TTL_MAX_MS, TTL_OWNER};
pub(crate) use acl::is_open_acl;
pub(crate) use acl::{AclId, AclList};
pub(crate) use apply::Outcome;
pub(crate) use apply::Resolved;
pub(crate) use change::{Audience, Change, ChangeKind};
pub(crate) use content::Content;
pub(crate) use fingerprint::Fingerprint;
pub(crate) use node::client_stat;
pub(crate) use node::{Node, NodeId, Owner, OwnerRules};
pub(crate) use quota::{Exceeded, Quota};
pub(crate) use recent_changes::PastChange;
pub(crate) use relocate::PrepareMove;
pub(crate) use sequences::{SEQUENCE_RESERVE, is_sequence_exhausted};
pub(crate) use sizes::{Bulk, SizeScan};
#[cfg(any(test, feature = "simulation"))]
pub(crate) use verify::Flip;
pub(crate) use verify::Verification;
pub(crate) use walk::{SnapshotWalk, Walk};

use crate::lineage::Tracker;
use crate::security::auth::IndexedAcl;
use crate::wire::proto::records::{Stat, StatPersisted};
use crate::wire::proto::session::SessionId;
use crate::wire::proto::{Zxid, path};
use hashbrown::{HashMap, HashSet};
use index::Index;
use node::Pages;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The database of a server: znodes, ACLs, and the sessions with their timeouts.
#[derive(Debug)]
pub(crate) struct Tree {
    rules: OwnerRules,
    digest_enabled: bool,
    pages: Pages,
    index: Index,
    acls: acl::AclTable,
    sessions: HashMap<SessionId, i32>,
    ephemerals: HashMap<SessionId, HashSet<NodeId>>,
    containers: HashSet<NodeId>,
    ttls: HashSet<NodeId>,
    ending_sequences: HashSet<NodeId>,
    quotas: quota::Quotas,
    zxid: Zxid,
    /// `zxid`, except after [`Tree::set_zxid`].
    transaction: Zxid,
    replaced: Zxid,
    tracker: Tracker,
    /// The end of the log, while later transactions are applied.
    logged: Option<Zxid>,
    digest: u64,
    /// The last compared transaction, if a Java leader has predicted its digest wrongly. The next comparison needs this
    /// after a restart or a reconnect too.
    pub(crate) mispredicted: Option<Zxid>,
    /// See [`Tree::digest_counts`]. No other access is ordered with them.
    digest_counts: [AtomicU64; 2],
    fingerprint: Fingerprint,
    fault: OnceLock<String>,
    /// The nodes whose name is not ASCII.
    non_ascii_names: usize,
    data_size: u64,
    restoring: restore::Restoring,
    recent: Option<Box<recent_changes::RecentChanges>>,
    preserved: Option<Box<preserved::Preserved>>,
}

impl Tree {
    /// An empty tree: the root and the system nodes.
    pub(crate) fn new(rules: OwnerRules, digest_enabled: bool) -> Self {
        let mut tree = Tree::bare(rules, digest_enabled);
        tree.insert_root(StatPersisted::default(), AclId::OPEN, Content::new("", Some(&[])));
        for (path, data) in [(path::ZOOKEEPER, &[][..]), (path::QUOTA, &[]), (path::CONFIG, &[])] {
            tree.insert_system(path, data);
        }
        tree
    }

    fn bare(rules: OwnerRules, digest_enabled: bool) -> Self {
        Tree {
            rules,
            digest_enabled,
            pages: Pages::default(),
            index: Index::new(),
            acls: acl::AclTable::new(),
            sessions: HashMap::new(),
            ephemerals: HashMap::new(),
            containers: HashSet::new(),
            ttls: HashSet::new(),
            ending_sequences: HashSet::new(),
            quotas: quota::Quotas::default(),
            zxid: Zxid::ZERO,
            transaction: Zxid::ZERO,
            replaced: Zxid::ZERO,
            tracker: Tracker::default(),
            logged: None,
            digest: 0,
            mispredicted: None,
            digest_counts: Default::default(),
            fingerprint: Fingerprint::default(),
            fault: OnceLock::new(),
            non_ascii_names: 0,
            data_size: 0,
            restoring: restore::Restoring::default(),
            recent: None,
            preserved: None,
        }
    }

    /// The system nodes are there before the first transaction, with no zxid, no time, and uncounted in their parents.
    fn insert_system(&mut self, path: &str, data: &[u8]) {
        let (parent, name) = path::split(path).expect("system paths are absolute");
        let parent = self.find(parent).expect("the parents of system nodes come first");
        let (acl, aversion) = match path {
            path::CONFIG => (self.acls.intern(&[crate::wire::proto::acl::Acl::new(1, "world", "anyone")]), -1),
            _ => (AclId::OPEN, 0),
        };
        let stat = StatPersisted { aversion, ..StatPersisted::default() };
        self.insert(parent, path, Content::new(name, Some(data)), acl, stat);
    }

    /// Adds the nodes that every server has and a snapshot of an old release may lack.
    pub(crate) fn ensure_system_nodes(&mut self) {
        for path in [path::ZOOKEEPER, path::QUOTA, path::CONFIG] {
            if self.find(path).is_none() {
                self.insert_system(path, &[]);
            }
        }
    }

    /// Sets `/zookeeper/config` from the member's configuration files, without a transaction
    /// (`ZKDatabase.initConfigInZKDatabase`). That node is not part of the digest.
    pub(crate) fn set_config(&mut self, text: &str, version: i64, time_ms: i64) {
        if let Some(id) = self.find(path::CONFIG) {
            self.store_data(id, path::CONFIG, Some(text.as_bytes()), |stat| {
                (stat.mtime, stat.mzxid, stat.version) = (time_ms, version, -1);
            });
        }
    }

    /// Changes a node's data and its checksums, as a wrongly applied transaction does. Returns whether there is such a node.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn corrupt(&mut self, path: &str) -> bool {
        let Some(id) = self.find(path) else { return false };
        let flipped = Vec::from_iter(self.node(id).data().unwrap_or_default().iter().map(|byte| byte ^ 0x40));
        self.store_data(id, path, Some(&flipped), |_| {});
        true
    }

    pub(crate) fn set_logged(&mut self, logged: Option<Zxid>) {
        self.logged = logged;
    }

    /// The last applied transaction that is in this server's log.
    pub(crate) fn last_logged(&self) -> Zxid {
        match self.logged {
            // The start of an epoch is no transaction, and the one before it is not known here.
            Some(logged) if logged.counter() == 0 => Zxid::ZERO,
            Some(logged) => logged.min(self.transaction),
            None => self.transaction,
        }
    }

    /// Whether an applied transaction is in this server's log.
    pub(crate) fn is_logged(&self, zxid: Zxid) -> bool {
        self.logged.is_none_or(|logged| zxid <= logged)
    }

    /// The last transaction applied.
    pub(crate) fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// As [`Tree::zxid`], but not the start of an epoch that a leader has set: the zxid at which the files end.
    pub(crate) fn last_transaction(&self) -> Zxid {
        if self.zxid.counter() == 0 { self.transaction } else { self.zxid }
    }

    /// After how many transactions this tree had the logged digest, and after how many it had another. This covers the
    /// replay of the log, and the transactions of a Java leader.
    pub(crate) fn digest_counts(&self) -> [u64; 2] {
        self.digest_counts.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    pub(crate) fn count_digest(&self, logged: u64) {
        self.digest_counts[usize::from(logged != self.digest())].fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the last applied transaction without applying one (a member that joins at an epoch's start).
    pub(crate) fn set_zxid(&mut self, zxid: Zxid) {
        self.zxid = zxid;
    }

    /// Marks this tree as having replaced another tree at `zxid`, as if by one transaction.
    pub(crate) fn replace_at(&mut self, zxid: Zxid) {
        (self.zxid, self.transaction, self.replaced) = (zxid, zxid, zxid);
        self.tracker = Tracker::default();
        self.recent = None;
    }

    /// Whether the tree was replaced after a client's last seen zxid, `since`. The zxids in the nodes' stats then do
    /// not show which changes that client has missed.
    pub(crate) fn has_replaced(&self, since: i64) -> bool {
        since < self.replaced.0
    }

    /// The digest of the tree as it is; 0 when digests are off.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether digests are kept.
    pub(crate) fn digest_enabled(&self) -> bool {
        self.digest_enabled
    }

    pub(crate) fn has_non_ascii_path(&self) -> bool {
        self.non_ascii_names > 0
    }

    /// The rules for interpreting a stored `ephemeralOwner`.
    pub(crate) fn rules(&self) -> OwnerRules {
        self.rules
    }

    /// The node count as Java reports it. The root counts twice, as "" and as "/".
    pub(crate) fn node_count(&self) -> usize {
        self.pages.len() + 1
    }

    /// The memory in the slots of deleted nodes. New nodes reuse it. It is freed only in pages of 4,096 slots.
    pub(crate) fn free_bytes(&self) -> usize {
        self.pages.free_bytes()
    }

    /// Moves the names, data, child lists and ACLs in a range of slots to new allocations, so that the allocator can
    /// free sparse pages. Nothing else changes. Returns false if the range reaches beyond the last slot.
    pub(crate) fn compact(&mut self, slots: Range<u32>, prepare: PrepareMove) -> bool {
        if slots.start == 0 {
            self.acls.begin_pass();
        }

        for id in slots.map(NodeId) {
            let Some(node) = self.pages.find(id) else { return false };
            if node.is_live() {
                self.acls.relocate(node.acl, prepare);
                self.pages.get_mut(id).content.relocate(prepare);
            }
        }
        true
    }

    /// Ephemeral nodes of all sessions.
    pub(crate) fn ephemeral_count(&self) -> usize {
        self.ephemerals.values().map(HashSet::len).sum()
    }

    /// The approximate size of all paths and data, in bytes. It includes one byte for the root's second path, "/".
    pub(crate) fn approximate_data_size(&self) -> u64 {
        self.data_size + 1
    }

    /// Looks a path up. The root is "" or "/".
    pub(crate) fn find(&self, path: &str) -> Option<NodeId> {
        let path = if path == "/" { "" } else { path };
        self.index.find(&self.pages, path, self.index.hash(path))
    }

    /// Looks the parent of a path up, by its own path as [`crate::wire::proto::path::split`] gives it. The root is only
    /// "" there: "/" would be a node without a name, and there is none.
    fn find_parent(&self, path: &str) -> Option<NodeId> {
        if path == "/" { None } else { self.find(path) }
    }

    /// A node by its id, which must be live.
    pub(crate) fn node(&self, id: NodeId) -> &Node {
        self.pages.get(id)
    }

    /// Looks a path up.
    pub(crate) fn get(&self, path: &str) -> Option<&Node> {
        self.find(path).map(|id| self.node(id))
    }

    /// Whether a node is persistent, ephemeral, a container or a TTL node.
    pub(crate) fn owner(&self, node: &Node) -> Owner {
        self.rules.owner(node.stat.ephemeral_owner)
    }

    /// A node's stat as clients see it.
    pub(crate) fn stat(&self, node: &Node) -> Stat {
        node::client_stat(&node.stat, self.rules, node.data_len(), node.children().len())
    }

    /// The whole path of a node; "" for the root.
    pub(crate) fn path(&self, id: NodeId) -> String {
        let mut path = String::new();
        self.path_into(id, &mut path);
        path
    }

    /// Appends the whole path of a node. Iterative, since a client decides how deep the tree is.
    pub(crate) fn path_into(&self, id: NodeId, out: &mut String) {
        let mut names = Vec::with_capacity(16);
        let mut node = self.node(id);
        while node.parent != NodeId::NONE {
            names.push(node.name());
            node = self.node(node.parent);
        }
        for name in names.iter().rev() {
            out.push('/');
            out.push_str(name);
        }
    }

    /// All nodes below `id`, itself not counted.
    pub(crate) fn descendant_count(&self, id: NodeId) -> usize {
        self.node(id).content.children().map_or(0, |children| children.descendants)
    }

    /// The ACL with this id, or `None` for [`AclId::OPEN`]. An unresolved ACL grants no permission.
    pub(crate) fn acl(&self, id: AclId) -> Option<&AclList> {
        self.acls.list(id)
    }

    /// Like [`Tree::acl`], with the index for permission checks.
    pub(crate) fn indexed_acl(&self, id: AclId) -> Option<&IndexedAcl> {
        self.acls.indexed(id)
    }

    /// The index of a list that was taken from this tree, while a node still has the list.
    pub(crate) fn find_acl(&self, list: &AclList) -> Option<&IndexedAcl> {
        self.acls.find(list)
    }

    /// The ACLs with which clients protect znodes, each once, in no order.
    pub(crate) fn protecting_acls(&self) -> impl Iterator<Item = &AclList> {
        self.acls.restricting(self.get(crate::wire::proto::path::CONFIG).map(Node::acl))
    }

    /// The permissions that an ACL grants to `world:anyone`.
    pub(crate) fn world_permissions(&self, id: AclId) -> i32 {
        match id {
            AclId::OPEN => crate::wire::proto::acl::ALL,
            id => self.acls.world(id),
        }
    }

    /// Sessions with their timeouts in ms.
    pub(crate) fn sessions(&self) -> &HashMap<SessionId, i32> {
        &self.sessions
    }

    /// The highest session id. Visits every session.
    pub(crate) fn last_session(&self) -> Option<SessionId> {
        self.sessions.keys().copied().max()
    }

    /// Ephemerals of one session.
    pub(crate) fn ephemerals(&self, session: SessionId) -> impl Iterator<Item = NodeId> {
        self.ephemerals.get(&session).into_iter().flatten().copied()
    }

    /// Visits the ephemeral nodes of a session with their paths, in the order in which they lie in memory.
    pub(crate) fn visit_ephemerals(&self, session: SessionId, mut visit: impl FnMut(NodeId, &str)) {
        let mut ids = Vec::from_iter(self.ephemerals(session));
        ids.sort_unstable();
        let mut path = String::new();
        for siblings in ids.chunk_by(|a, b| self.node(*a).parent == self.node(*b).parent) {
            path.clear();
            self.path_into(self.node(siblings[0]).parent, &mut path);
            path.push('/');
            let name_start = path.len();
            for id in siblings {
                path.truncate(name_start);
                path.push_str(self.node(*id).name());
                visit(*id, &path);
            }
        }
    }

    /// Sessions that own ephemerals.
    pub(crate) fn ephemeral_owners(&self) -> impl Iterator<Item = SessionId> {
        self.ephemerals.keys().copied()
    }

    /// Containers, for the reaper.
    pub(crate) fn containers(&self) -> impl Iterator<Item = NodeId> {
        self.containers.iter().copied()
    }

    /// TTL nodes, for the reaper.
    pub(crate) fn ttls(&self) -> impl Iterator<Item = NodeId> {
        self.ttls.iter().copied()
    }

    pub(crate) fn ttl_count(&self) -> i64 {
        self.ttls.len() as i64
    }

    /// Whether an id, possibly from before the lock was last released, belongs to a container or TTL node.
    pub(crate) fn may_be_reaped(&self, id: NodeId) -> bool {
        self.containers.contains(&id) || self.ttls.contains(&id)
    }

    /// The paths of the subtrees that have a quota.
    pub(crate) fn quota_prefixes(&self) -> impl Iterator<Item = &str> {
        self.quotas.prefixes()
    }

    /// The limits and the usage of one of these subtrees.
    pub(crate) fn quota(&self, prefix: &str) -> (Quota, Quota) {
        let text = |name| self.get(&format!("{}{prefix}/{name}", path::QUOTA)).and_then(Node::data);
        let quota = |name| text(name).map_or(Quota::UNSET, Quota::parse);
        (quota(path::QUOTA_LIMITS), quota(path::QUOTA_STATS))
    }

    /// Whether an id, possibly from before the lock was last released, belongs to an ephemeral node of this session.
    pub(crate) fn is_ephemeral_of(&self, session: SessionId, id: NodeId) -> bool {
        self.ephemerals.get(&session).is_some_and(|owned| owned.contains(&id))
    }

    /// The quota that adding `count` nodes and `bytes` bytes at `path` would exceed. Ignores outstanding changes.
    pub(crate) fn exceeds_quota(&self, path: &str, count: i64, bytes: i64) -> Option<Exceeded> {
        let prefix = self.quotas.prefix_of(path)?;
        let limits = Quota::parse(self.get(&format!("{}{prefix}/{}", path::QUOTA, path::QUOTA_LIMITS))?.data()?);
        let usage = Quota::parse(self.get(&format!("{}{prefix}/{}", path::QUOTA, path::QUOTA_STATS))?.data()?);
        let over = |what, change: i64, used: i64, soft: i64, hard_limit: i64| {
            let (hard, limit) = if hard_limit > -1 { (true, hard_limit) } else { (false, soft) };
            let value = used.saturating_add(change);
            (change != 0 && limit > -1 && value > limit).then(|| Exceeded {
                prefix: prefix.into(),
                what,
                hard,
                value,
                limit,
            })
        };
        let count = over("count", count, usage.count, limits.count, limits.count_hard_limit);
        let bytes = over("bytes", bytes, usage.bytes, limits.bytes, limits.byte_hard_limit);
        match (count, bytes) {
            (Some(count), Some(bytes)) if bytes.hard && !count.hard => Some(bytes),
            (count, bytes) => count.or(bytes),
        }
    }

    /// The path whose quota counts this one.
    pub(crate) fn quota_prefix<'p>(&self, path: &'p str) -> Option<&'p str> {
        self.quotas.prefix_of(path)
    }

    fn audience(&self, id: AclId) -> Audience {
        match id {
            AclId::OPEN => Audience::Everyone,
            id if self.acls.world(id) & crate::wire::proto::acl::READ != 0 => Audience::Everyone,
            id => self.acls.list(id).map_or(Audience::Everyone, |list| Audience::List(list.clone())),
        }
    }

    fn insert_root(&mut self, stat: StatPersisted, acl: AclId, content: Content) {
        let node = Node::new("", content, stat, acl, NodeId::NONE, 0);
        self.sum_node("", 0, node.digest());
        self.sum_acl("", AclId::OPEN, acl);
        self.data_size += node.data_len() as u64;
        let id = self.pages.insert(node);
        assert_eq!(id, NodeId::ROOT, "the root is the first node");
        self.index.insert(self.index.hash(""), id);
        self.track_sequence(id, stat.cversion);
    }

    /// Adds a node that does not exist yet. The caller has already added the reference to its ACL.
    fn insert(&mut self, parent: NodeId, path: &str, content: Content, acl: AclId, stat: StatPersisted) -> NodeId {
        let siblings = self.node(parent).children();
        let slot = u32::try_from(siblings.len()).expect("a node has fewer than 2^32 children");
        let node = Node::new(path, content, stat, acl, parent, slot);
        self.sum_node(path, 0, node.digest());
        self.sum_acl(path, AclId::OPEN, acl);
        self.non_ascii_names += usize::from(!node.name_bytes().is_ascii());
        let usage = quota::Usage::by(&node);
        self.data_size += (path.len() + node.data_len()) as u64;
        let id = self.pages.insert(node);
        self.leave_out(id);
        self.quotas.grown(&self.pages, parent, usage);
        self.pages.get_mut(parent).content.children_mut().ids.push(id);
        self.pages.count_descendant(parent, 1);
        self.index.insert(self.index.hash(path), id);
        self.track_sequence(id, stat.cversion);
        match self.rules.owner(stat.ephemeral_owner) {
            Owner::Nobody => {}
            Owner::Container => drop(self.containers.insert(id)),
            Owner::Ttl(_) => drop(self.ttls.insert(id)),
            Owner::Session(session) => drop(self.ephemerals.entry(session).or_default().insert(id)),
        }
        id
    }

    /// Removes a node, and any descendants that a fuzzy snapshot contains. Log replay creates those again.
    fn remove(&mut self, id: NodeId, path: &str) {
        let mut below: Vec<NodeId> = self.node(id).children().to_vec();
        let mut next = 0;
        while next < below.len() {
            below.extend_from_slice(self.pages.get(below[next]).children());
            next += 1;
        }
        for child in below.into_iter().rev() {
            let child_path = self.path(child);
            self.remove_leaf(child, &child_path);
        }
        self.remove_leaf(id, path);
    }

    fn remove_leaf(&mut self, id: NodeId, path: &str) {
        self.preserve(id);
        self.index.remove(self.index.hash(path), id);
        self.sum_node(path, self.node(id).digest(), 0);
        self.sum_acl(path, self.node(id).acl, AclId::OPEN);
        let node = self.pages.get(id);
        assert!(node.children().is_empty(), "removing {path:?} would orphan {} children", node.children().len());
        self.non_ascii_names -= usize::from(!node.name_bytes().is_ascii());
        let (parent, slot, owner, acl) = (node.parent, node.slot, node.stat.ephemeral_owner, node.acl);
        self.data_size -= (path.len() + node.data_len()) as u64;
        if sequences::is_ending(node.stat.cversion) {
            self.ending_sequences.remove(&id);
        }
        self.quotas.removed(&self.pages, id);
        match self.rules.owner(owner) {
            Owner::Nobody => {}
            Owner::Container => remove_id(&mut self.containers, id),
            Owner::Ttl(_) => remove_id(&mut self.ttls, id),
            Owner::Session(session) => {
                if let Some(owned) = self.ephemerals.get_mut(&session) {
                    remove_id(owned, id);
                    if owned.is_empty() {
                        self.ephemerals.remove(&session);
                    }
                }
            }
        }
        self.acls.drop_node(acl);
        self.pages.count_descendant(parent, -1);
        let parent = self.pages.get_mut(parent);
        let siblings = &mut parent.content.children_mut().ids;
        assert_eq!(siblings[slot as usize], id, "{path:?} is not in slot {slot} of its parent");
        siblings.swap_remove(slot as usize);
        let moved = siblings.get(slot as usize).copied();
        if siblings.is_empty() {
            *siblings = Vec::new();
        } else if siblings.capacity() > 64 && siblings.len() < siblings.capacity() / 4 {
            siblings.shrink_to(siblings.len() * 2);
        }
        if let Some(moved) = moved {
            self.pages.get_mut(moved).slot = slot;
        }
        self.pages.remove(id);
    }

    /// Changes the stat of a node, and the digests with it.
    fn change_stat(&mut self, id: NodeId, path: &str, change: impl FnOnce(&mut StatPersisted)) {
        self.preserve(id);
        let node = self.pages.get_mut(id);
        let stat_before = node.stat;
        change(&mut node.stat);
        let after = digest::with_stat(node.digest(), &stat_before, &node.stat);
        let before = node.replace_digest(after);
        self.sum_node(path, before, after);
    }
}

/// The capacity to which a mostly empty table shrinks. Otherwise the memory budget would count deleted nodes for ever.
fn reduced_capacity(len: usize, capacity: usize) -> Option<usize> {
    (capacity > 64 + 4 * len).then_some(2 * len)
}

fn remove_id(ids: &mut HashSet<NodeId>, id: NodeId) {
    ids.remove(&id);
    if let Some(capacity) = reduced_capacity(ids.len(), ids.capacity()) {
        ids.shrink_to(capacity);
    }
}

#[cfg(test)]
mod checksum_tests;
#[cfg(test)]
mod tests;
