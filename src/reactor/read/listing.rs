//! Caches the encoded child lists of znodes with many children, for getChildren. An entry is used only while the
//! znode's czxid, pzxid, cversion and child count match. Any change of the children alters one of these, so a stale
//! entry is never served. All reactors of a server share one cache.

use crate::reactor::common::Lock;
use crate::state::tree::{Node, NodeId, Tree};
use crate::wire::jute::{put_bytes, put_length};
use hashbrown::HashMap;
use std::sync::Arc;

/// Shorter lists are not cached, because encoding them is as fast as a lookup.
const CHILDREN_MIN: usize = 32;
/// Lists are evicted when they would exceed this size together. Longer lists are kept apart, and evict only each other.
const BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    /// A reactor may still add a list of a tree that another reactor has left behind (see `Mode::era`).
    era: (u64, u64),
    czxid: i64,
    pzxid: i64,
    cversion: i32,
    children: usize,
}

impl State {
    fn of(node: &Node, era: (u64, u64)) -> Self {
        let stat = &node.stat;
        State { era, czxid: stat.czxid, pzxid: stat.pzxid, cversion: stat.cversion, children: node.children().len() }
    }
}

#[derive(Debug, Default)]
struct Lists {
    /// The names with their lengths, without the count in front.
    by_node: HashMap<NodeId, (State, Arc<[u8]>)>,
    bytes: usize,
}

impl Lists {
    fn remove(&mut self, id: NodeId) {
        if let Some((_, names)) = self.by_node.remove(&id) {
            self.bytes -= names.len();
        }
    }

    fn insert(&mut self, id: NodeId, state: State, names: Arc<[u8]>) {
        if self.bytes + names.len() > BYTES_MAX {
            // Evicting a list that an unsent reply shares would free nothing, and its next reader would encode it again.
            self.by_node.retain(|_, (_, names)| Arc::strong_count(names) > 1);
            self.by_node.shrink_to_fit();
            self.bytes = self.by_node.values().map(|(_, names)| names.len()).sum();
        }

        self.bytes += names.len();
        self.by_node.insert(id, (state, names));
    }
}

/// The lists of up to [`BYTES_MAX`], and the longer ones.
#[derive(Debug, Default)]
pub(crate) struct ListingCache(Lock<[Lists; 2]>);

impl ListingCache {
    /// Returns the bytes that it held.
    pub(crate) fn clear(&self) -> usize {
        self.0.with(std::mem::take).iter().map(|lists| lists.bytes).sum()
    }

    fn insert(&self, id: NodeId, state: State, names: &[u8]) {
        let names = Arc::<[u8]>::from(names);

        self.0.with(|[short, long]| {
            short.remove(id);
            long.remove(id);

            let lists = if names.len() > BYTES_MAX { long } else { short };
            lists.insert(id, state, names);
        });
    }
}

/// Encoded lists of children.
#[derive(Debug, Default)]
pub(crate) struct Listings {
    /// Outside a server, it is allocated with the first list.
    cache: Option<Arc<ListingCache>>,
    era: (u64, u64),
    /// The number of cache hits.
    pub found: u64,
}

impl Listings {
    pub(in crate::reactor) fn within(cache: Arc<ListingCache>) -> Self {
        Listings { cache: Some(cache), ..Listings::default() }
    }

    /// For a carried read. If the tree has been reloaded since, no reactor uses the lists of that era any more.
    pub(in crate::reactor) fn in_era(cache: Arc<ListingCache>, era: (u64, u64)) -> Self {
        Listings { era, ..Listings::within(cache) }
    }

    pub(in crate::reactor) fn begin_era(&mut self, era: (u64, u64)) {
        self.era = era;
        if let Some(cache) = &self.cache {
            cache.clear();
        }
    }

    /// Appends the list of a node's children.
    pub(crate) fn put(&mut self, tree: &Tree, id: NodeId, node: &Node, out: &mut Vec<u8>) {
        if let Some(names) = self.cached(id, node) {
            put_length(out, node.children().len());
            out.extend_from_slice(&names);
            self.found += 1;
            return;
        }

        let start = out.len() + size_of::<i32>();
        put_children(tree, node, out);
        if node.children().len() >= CHILDREN_MIN {
            self.cache.get_or_insert_default().insert(id, State::of(node, self.era), &out[start..]);
        }
    }

    /// The encoded names of a node's children, if they are cached. Counts no hit.
    pub(super) fn cached(&self, id: NodeId, node: &Node) -> Option<Arc<[u8]>> {
        let cache = self.cache.as_ref().filter(|_| node.children().len() >= CHILDREN_MIN)?;

        cache.0.with(|both| {
            let (state, names) = both.iter().find_map(|lists| lists.by_node.get(&id))?;
            (*state == State::of(node, self.era)).then(|| names.clone())
        })
    }
}

fn put_children(tree: &Tree, node: &Node, out: &mut Vec<u8>) {
    let children = node.children();
    out.reserve(children.len() * 16);
    put_length(out, children.len());
    children.iter().for_each(|id| put_bytes(out, tree.node(*id).name_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tree::OwnerRules;
    use crate::wire::proto::OpCode;
    use crate::wire::proto::txn::{CreateKind, CreateTxn, Txn, TxnHeader};

    #[test]
    fn a_list_is_cached_until_a_child_is_created_or_deleted() {
        let mut tree = Tree::new(OwnerRules::default(), false);
        let mut zxid = 0;
        let mut apply = |tree: &mut Tree, op: OpCode, txn: Txn<'_>| {
            zxid += 1;
            tree.apply(&TxnHeader { zxid, op: op.0, ..TxnHeader::default() }, &txn, None);
        };
        let create = |path: String| {
            let kind = CreateKind::Persistent;
            Txn::Create(CreateTxn { path: Some(path.into()), data: None, acl: None, kind, parent_cversion: -1 })
        };
        apply(&mut tree, OpCode::CREATE, create("/a".into()));
        (0..100).for_each(|n| apply(&mut tree, OpCode::CREATE, create(format!("/a/{n}"))));
        let mut listings = Listings::default();
        let mut check = |tree: &Tree| {
            let id = tree.find("/a").unwrap();
            let (mut cached, mut fresh) = (Vec::new(), Vec::new());
            listings.put(tree, id, tree.node(id), &mut cached);
            put_children(tree, tree.node(id), &mut fresh);
            assert_eq!(cached, fresh);
        };
        check(&tree);
        check(&tree);
        apply(&mut tree, OpCode::DELETE, Txn::Delete { path: Some("/a/50".into()) });
        check(&tree);
        apply(&mut tree, OpCode::CREATE, create("/a/new".into()));
        check(&tree);
    }

    /// A tree with these parents, whose lists have a little more than these bytes.
    fn tree_with(parents: &[(&str, usize)]) -> Tree {
        let mut tree = Tree::new(OwnerRules::default(), false);
        let mut zxid = 0;
        let mut create = |path: String| {
            zxid += 1;
            let kind = CreateKind::Persistent;
            let txn =
                Txn::Create(CreateTxn { path: Some(path.into()), data: None, acl: None, kind, parent_cversion: -1 });
            tree.apply(&TxnHeader { zxid, op: OpCode::CREATE.0, ..TxnHeader::default() }, &txn, None);
        };
        for &(parent, bytes) in parents {
            create(parent.into());
            (0..CHILDREN_MIN).for_each(|n| create(format!("{parent}/{n}{}", "x".repeat(bytes / CHILDREN_MIN))));
        }
        tree
    }

    fn list(listings: &mut Listings, tree: &Tree, path: &str) {
        let id = tree.find(path).unwrap();
        listings.put(tree, id, tree.node(id), &mut Vec::new());
    }

    fn cached(listings: &Listings, tree: &Tree, path: &str) -> Option<Arc<[u8]>> {
        let id = tree.find(path).unwrap();
        listings.cached(id, tree.node(id))
    }

    #[test]
    fn a_long_list_and_a_short_one_do_not_evict_each_other() {
        let tree = tree_with(&[("/short", 0), ("/long", BYTES_MAX)]);
        let mut listings = Listings::default();
        for path in ["/short", "/long", "/short", "/long"] {
            list(&mut listings, &tree, path);
        }
        assert_eq!(listings.found, 2);
    }

    #[test]
    fn a_list_is_evicted_only_when_no_reply_shares_it() {
        for bytes in [BYTES_MAX / 2, BYTES_MAX] {
            let paths = ["/shared", "/sent", "/new"];
            let tree = tree_with(&paths.map(|path| (path, bytes)));
            let mut listings = Listings::default();

            list(&mut listings, &tree, "/shared");
            let _reply = cached(&listings, &tree, "/shared");
            list(&mut listings, &tree, "/sent");
            list(&mut listings, &tree, "/new");
            assert_eq!(paths.map(|path| cached(&listings, &tree, path).is_some()), [true, false, true]);
        }
    }

    #[test]
    fn reactors_share_their_lists_unless_they_may_read_different_trees() {
        let tree = tree_with(&[("/a", 0)]);
        let mut listings = Listings::default();
        list(&mut listings, &tree, "/a");

        let mut other = Listings::within(listings.cache.clone().unwrap());
        assert!(cached(&other, &tree, "/a").is_some());

        other.begin_era((1, 0));
        list(&mut listings, &tree, "/a");
        assert!(cached(&other, &tree, "/a").is_none());
    }
}
