//! What the fingerprint and the verification of memory notice, and what they must ignore.

use super::*;
use crate::wire::proto::OpCode;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{CreateKind, CreateTxn, Txn, TxnHeader};

const STATS: &str = "/zookeeper/quota/a/zookeeper_stats";
const LIMITS: &str = "/zookeeper/quota/a/zookeeper_limits";

fn apply(tree: &mut Tree, op: OpCode, txn: Txn<'_>) {
    tree.apply(&TxnHeader { client_id: 7, cxid: 0, zxid: tree.zxid().0 + 1, time_ms: 0, op: op.0 }, &txn, None);
}

fn sample(digest_enabled: bool) -> Tree {
    let mut tree = Tree::new(OwnerRules::default(), digest_enabled);
    apply(&mut tree, OpCode::CREATE_SESSION, Txn::CreateSession { timeout_ms: 10 });
    for path in ["/a", "/gone", "/zookeeper/quota/a", LIMITS, STATS, "/a/é"] {
        let (acl, kind) = (Some(vec![Acl::new(31, "digest", path)]), CreateKind::Persistent);
        let create = CreateTxn { path: Some(path.into()), data: Some(b"count=5"), acl, kind, parent_cversion: -1 };
        apply(&mut tree, OpCode::CREATE, Txn::Create(create));
    }
    apply(&mut tree, OpCode::DELETE, Txn::Delete { path: Some("/gone".into()) });
    tree
}

fn set_acl(tree: &mut Tree, path: &str, acl: Vec<Acl>) {
    apply(tree, OpCode::SET_ACL, Txn::SetAcl { path: Some(path.into()), acl: Some(acl), version: 0 });
}

/// The steps of a pass.
fn verify(tree: &Tree, work_max: usize) -> usize {
    let mut verification = Verification::default();
    (1..100).find(|_| !verification.step(tree, work_max)).unwrap()
}

#[test]
fn the_fingerprint_ignores_what_healthy_members_store_differently() {
    let mut tree = sample(false);
    tree.set_config("server.1=a:1:2", 5, 6);
    assert!(tree.corrupt(STATS));
    set_acl(&mut tree, "/", Acl::open_unsafe());
    assert_eq!((tree.fingerprint(), tree.digest()), (sample(true).fingerprint(), 0));
}

#[test]
fn the_fingerprint_covers_what_the_digest_leaves_out() {
    let changes: [fn(&mut Tree); 4] = [
        |tree| assert!(tree.corrupt(LIMITS)),
        |tree| tree.restore_session(7, 11),
        |tree| tree.restore_session(8, 10),
        |tree| {
            set_acl(tree, "/a", vec![Acl::new(31, "digest", "/a/é")]);
            set_acl(tree, "/a/é", vec![Acl::new(31, "digest", "/a")]);
        },
    ];
    for change in changes {
        let (mut tree, before) = (sample(true), sample(true));
        change(&mut tree);
        verify(&tree, usize::MAX);
        assert!(tree.digest() == before.digest() && tree.fingerprint() != before.fingerprint());
        assert_eq!(tree.fault(), None);
    }
}

#[test]
fn a_pass_in_bounded_steps_finds_each_kind_of_flipped_bit() {
    for (flip, digest_enabled) in Flip::ALL.into_iter().flat_map(|flip| [(flip, true), (flip, false)]) {
        let mut tree = sample(digest_enabled);
        assert_eq!((verify(&tree, 1), tree.fault()), (10, None));
        assert!(tree.flip("/a/é", flip));
        verify(&tree, 1);
        assert!(tree.fault().is_some(), "{flip:?}");
    }
}

#[test]
fn a_wrong_link_to_an_acl_or_a_parent_is_a_fault() {
    let changes: [fn(&mut Node, NodeId); 3] =
        [|node, _| node.acl = AclId::OPEN, |node, own| node.parent = own, |node, _| node.parent.0 ^= 1 << 30];
    for change in changes {
        let mut tree = sample(true);
        let id = tree.find("/a").unwrap();
        change(tree.pages.get_mut(id), id);
        verify(&tree, usize::MAX);
        assert!(tree.fault().is_some());
    }
}

#[test]
fn any_flipped_bit_of_a_packed_leaf_is_a_fault() {
    for bit in 0..8 * (1 + "é".len() + "count=5".len()) {
        let mut tree = sample(true);
        let id = tree.find("/a/é").unwrap();
        tree.pages.get_mut(id).content.packed_mut().unwrap()[bit / 8] ^= 1 << (bit % 8);
        verify(&tree, usize::MAX);
        assert!(tree.fault().is_some(), "bit {bit}");
    }
}

#[test]
fn a_resolved_id_that_belongs_to_another_node_is_ignored() {
    for id in (0..12).map(NodeId) {
        let mut tree = sample(true);
        let resolved = Some(Resolved { id, digest: tree.get("/a").unwrap().digest() });
        let header = TxnHeader { zxid: 100, op: OpCode::SET_DATA.0, ..TxnHeader::default() };
        let txn = Txn::SetData { path: Some("/a".into()), data: Some(b"new"), version: 1 };
        tree.apply_resolved(&header, &txn, [resolved].into_iter(), None);
        assert_eq!(tree.get("/a").unwrap().data(), Some(&b"new"[..]), "{id:?}");
    }
}
