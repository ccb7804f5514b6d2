//! Caches the encoded child lists of znodes with many children, for getChildren. An entry is used only while the
//! znode's czxid, pzxid, cversion and child count match. Any change of the children alters one of these, so a stale
//! entry is never served.

use crate::state::tree::{Node, NodeId, Tree};
use crate::wire::jute::{put_bytes, put_length};
use hashbrown::HashMap;
use std::sync::Arc;

/// Shorter lists are not cached, because encoding them is as fast as a lookup.
const CHILDREN_MIN: usize = 32;
/// The cache is cleared when its lists would exceed this size.
const BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    czxid: i64,
    pzxid: i64,
    cversion: i32,
    children: usize,
}

impl State {
    fn of(node: &Node) -> Self {
        let stat = &node.stat;
        State { czxid: stat.czxid, pzxid: stat.pzxid, cversion: stat.cversion, children: node.children().len() }
    }
}

/// Encoded lists of children.
#[derive(Debug, Default)]
pub struct Listings {
    /// The names with their lengths, without the count in front.
    lists: HashMap<NodeId, (State, Arc<[u8]>)>,
    bytes: usize,
    /// The number of cache hits.
    pub found: u64,
}

impl Listings {
    /// Appends the list of a node's children.
    pub fn put(&mut self, tree: &Tree, id: NodeId, node: &Node, out: &mut Vec<u8>) {
        if let Some(names) = self.cached(id, node) {
            put_length(out, node.children().len());
            out.extend_from_slice(names);
            self.found += 1;
            return;
        }

        let start = out.len() + size_of::<i32>();
        put_children(tree, node, out);
        if node.children().len() >= CHILDREN_MIN {
            self.insert(id, node, &out[start..]);
        }
    }

    /// The encoded names of a node's children, if they are cached. Counts no hit.
    pub(super) fn cached(&self, id: NodeId, node: &Node) -> Option<&Arc<[u8]>> {
        if node.children().len() < CHILDREN_MIN {
            return None;
        }
        self.lists.get(&id).filter(|(state, _)| *state == State::of(node)).map(|(_, names)| names)
    }

    fn insert(&mut self, id: NodeId, node: &Node, names: &[u8]) {
        if let Some((_, old)) = self.lists.remove(&id) {
            self.bytes -= old.len();
        }
        if names.len() > BYTES_MAX {
            return;
        }

        if self.bytes + names.len() > BYTES_MAX {
            self.lists = HashMap::new();
            self.bytes = 0;
        }
        self.bytes += names.len();
        self.lists.insert(id, (State::of(node), names.into()));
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

    #[test]
    fn a_list_that_is_too_long_to_cache_evicts_no_other() {
        let mut tree = Tree::new(OwnerRules::default(), false);
        let mut zxid = 0;
        let mut create = |path: String| {
            zxid += 1;
            let kind = CreateKind::Persistent;
            let txn =
                Txn::Create(CreateTxn { path: Some(path.into()), data: None, acl: None, kind, parent_cversion: -1 });
            tree.apply(&TxnHeader { zxid, op: OpCode::CREATE.0, ..TxnHeader::default() }, &txn, None);
        };
        for (parent, length) in [("/short", 10), ("/long", BYTES_MAX / CHILDREN_MIN)] {
            create(parent.into());
            (0..CHILDREN_MIN).for_each(|n| create(format!("{parent}/{n}{}", "x".repeat(length))));
        }
        let mut listings = Listings::default();
        for path in ["/short", "/long", "/short", "/long"] {
            let id = tree.find(path).unwrap();
            listings.put(&tree, id, tree.node(id), &mut Vec::new());
        }
        assert_eq!((listings.found, listings.lists.len()), (1, 1));
    }
}
