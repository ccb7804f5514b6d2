//! Caches the encoded child lists of znodes with many children, for getChildren. An entry is used only while the
//! znode's czxid, pzxid, cversion and child count match. Any change of the children alters one of these, so a stale
//! entry is never served.

use crate::state::tree::{Node, NodeId, Tree};
use crate::wire::jute::{put_bytes, put_length};
use hashbrown::HashMap;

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

/// Encoded lists of children.
#[derive(Debug, Default)]
pub struct Listings {
    lists: HashMap<NodeId, (State, Box<[u8]>)>,
    bytes: usize,
    /// The number of cache hits.
    pub found: u64,
}

impl Listings {
    /// Appends the list of a node's children.
    pub fn put(&mut self, tree: &Tree, id: NodeId, node: &Node, out: &mut Vec<u8>) {
        let children = node.children().len();
        if children < CHILDREN_MIN {
            return put_children(tree, node, out);
        }
        let stat = &node.stat;
        let state = State { czxid: stat.czxid, pzxid: stat.pzxid, cversion: stat.cversion, children };
        if let Some((cached, bytes)) = self.lists.get(&id)
            && *cached == state
        {
            self.found += 1;
            return out.extend_from_slice(bytes);
        }
        let start = out.len();
        put_children(tree, node, out);
        if let Some((_, old)) = self.lists.remove(&id) {
            self.bytes -= old.len();
        }
        if out.len() - start > BYTES_MAX {
            return;
        }
        let bytes: Box<[u8]> = out[start..].into();
        if self.bytes + bytes.len() > BYTES_MAX {
            (self.lists, self.bytes) = (HashMap::new(), 0);
        }
        self.bytes += bytes.len();
        self.lists.insert(id, (state, bytes));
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
