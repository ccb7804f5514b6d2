use super::*;
use crate::wire::proto::OpCode;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{CreateKind, CreateTxn, Txn, TxnHeader};

fn header(zxid: i64, op: OpCode) -> TxnHeader {
    TxnHeader { client_id: 7, cxid: 1, zxid, time_ms: 1000 + zxid, op: op.0 }
}

fn create<'a>(path: &'a str, data: &'a [u8], parent_cversion: i32) -> Txn<'a> {
    create_kind(path, data, parent_cversion, CreateKind::Persistent)
}

fn create_kind<'a>(path: &'a str, data: &'a [u8], parent_cversion: i32, kind: CreateKind) -> Txn<'a> {
    Txn::Create(CreateTxn {
        path: Some(path.into()),
        data: Some(data),
        acl: Some(Acl::open_unsafe()),
        kind,
        parent_cversion,
    })
}

fn tree() -> Tree {
    Tree::new(OwnerRules { extended_types: true, emulate_353: false }, true)
}

fn apply(tree: &mut Tree, zxid: i64, op: OpCode, txn: &Txn<'_>) -> Vec<Change> {
    let mut changes = Vec::new();
    tree.apply(&header(zxid, op), txn, Some(&mut changes));
    assert_eq!(tree.digest(), tree.digest_from_scratch());
    assert_eq!(tree.descendant_count(NodeId::ROOT), tree.pages.len() - 1);
    changes
}

#[test]
fn descendants_are_counted_as_nodes_come_and_go() {
    let mut tree = tree();
    let counts = |tree: &Tree| ["/a", "/a/b", "/a/d"].map(|path| tree.find(path).map(|id| tree.descendant_count(id)));
    for (zxid, path) in (1..).zip(["/a", "/a/b", "/a/b/c", "/a/b/c/e", "/a/d"]) {
        apply(&mut tree, zxid, OpCode::CREATE, &create(path, b"", -1));
    }
    assert_eq!(counts(&tree), [Some(4), Some(2), Some(0)]);
    // Replay over a fuzzy snapshot may delete a node that has children.
    apply(&mut tree, 6, OpCode::DELETE, &Txn::Delete { path: Some("/a/b/c".into()) });
    assert_eq!(counts(&tree), [Some(2), Some(0), Some(0)]);
}

#[test]
fn the_acl_of_a_change_has_its_index_while_a_node_has_the_acl() {
    let mut tree = tree();
    let Txn::Create(open) = create("/a", b"", -1) else { unreachable!() };
    let acl = Some((0..100).map(|n| Acl::new(31, "ip", &format!("10.0.0.{n}"))).collect());
    let changes = apply(&mut tree, 1, OpCode::CREATE, &Txn::Create(CreateTxn { acl, ..open }));
    let Audience::List(list) = &changes[0].audience else { panic!("the node is not open to everyone") };
    assert!(tree.find_acl(list).is_some_and(|acl| std::sync::Arc::ptr_eq(acl.list(), list)));
    apply(&mut tree, 2, OpCode::DELETE, &Txn::Delete { path: Some("/a".into()) });
    assert!(tree.find_acl(list).is_none());
}

#[test]
fn an_empty_tree_has_the_same_digest_as_in_java() {
    assert_eq!(tree().digest(), 0x51c6_d660);
    assert_eq!(tree().node_count(), 5);
}

#[test]
fn system_nodes_start_with_negative_cversions() {
    let tree = tree();
    assert_eq!(tree.stat(tree.get("/").unwrap()).cversion, -1);
    assert_eq!(tree.stat(tree.get("/zookeeper").unwrap()).cversion, -2);
    assert_eq!(tree.stat(tree.get("/zookeeper/config").unwrap()).aversion, -1);
}

/// No leader makes such a transaction; a file can hold it.
#[test]
fn a_node_below_one_without_a_name_is_not_created() {
    let mut tree = tree();
    apply(&mut tree, 1, OpCode::CREATE, &create("//a", b"", 1));
    assert!(tree.find("/a").is_none() && tree.find("//a").is_none());
    assert_eq!(tree.digest(), tree.digest_from_scratch());
    let mut restored = Tree::new(OwnerRules { extended_types: true, emulate_353: false }, true);
    restored.restore_node("", None, -1, Default::default()).unwrap();
    assert!(restored.restore_node("//a", None, -1, Default::default()).is_err());
}

#[test]
fn creation_and_deletion_both_move_the_shown_cversion() {
    let mut tree = tree();
    apply(&mut tree, 1, OpCode::CREATE, &create("/a", b"x", 1));
    apply(&mut tree, 2, OpCode::CREATE, &create("/a/b", b"y", 1));
    assert_eq!(tree.stat(tree.get("/a").unwrap()).cversion, 1);
    let changes = apply(&mut tree, 3, OpCode::DELETE, &Txn::Delete { path: Some("/a/b".into()) });
    assert_eq!(changes[0].kind, ChangeKind::Deleted);
    let stat = tree.stat(tree.get("/a").unwrap());
    assert_eq!((stat.cversion, stat.num_children, stat.pzxid), (2, 0, 3));
}

#[test]
fn the_slot_of_a_deleted_node_is_reused() {
    let mut tree = tree();
    let mut free = vec![tree.free_bytes()];
    for (zxid, op, txn) in [
        (1, OpCode::CREATE, create("/a", b"x", 1)),
        (2, OpCode::DELETE, Txn::Delete { path: Some("/a".into()) }),
        (3, OpCode::CREATE, create("/b", b"x", 2)),
    ] {
        apply(&mut tree, zxid, op, &txn);
        free.push(tree.free_bytes());
    }
    assert_eq!(free, [0, 0, size_of::<Node>() + size_of::<NodeId>(), 0]);
}

#[test]
fn bounded_the_tables_shrink_with_the_tree() {
    let mut tree = tree();
    let paths = Vec::from_iter((0..1000).map(|number| format!("/{number}")));
    apply(&mut tree, 1, OpCode::CREATE_SESSION, &Txn::CreateSession { timeout_ms: 10 });
    for (zxid, path) in (2..).zip(&paths) {
        apply(&mut tree, zxid, OpCode::CREATE, &create_kind(path, b"", 1, CreateKind::Ephemeral));
    }
    for (zxid, path) in (2000..).zip(&paths[1..]) {
        apply(&mut tree, zxid, OpCode::DELETE, &Txn::Delete { path: Some(path.as_str().into()) });
    }

    assert_eq!(tree.ephemeral_count(), 1);
    assert!(tree.ephemerals.values().all(|owned| owned.capacity() < 100));
}

#[test]
fn closing_a_session_takes_its_ephemerals_named_or_not() {
    let mut tree = tree();
    apply(&mut tree, 1, OpCode::CREATE_SESSION, &Txn::CreateSession { timeout_ms: 10 });
    apply(&mut tree, 2, OpCode::CREATE, &create_kind("/e", b"", 1, CreateKind::Ephemeral));
    apply(&mut tree, 3, OpCode::CREATE, &create_kind("/f", b"", 2, CreateKind::Ephemeral));
    assert_eq!(tree.ephemeral_count(), 2);
    let changes =
        apply(&mut tree, 4, OpCode::CLOSE_SESSION, &Txn::CloseSession { paths: Some(vec![Some("/e".into())]) });
    assert_eq!(changes.len(), 2);
    assert_eq!(tree.ephemeral_count(), 0);
    assert!(tree.sessions().is_empty());
}

/// Otherwise a standalone server that starts without `extendedTypesEnabled` would delete them.
#[test]
fn ttl_nodes_belong_to_no_session_also_where_extended_types_are_off() {
    let mut tree = Tree::new(OwnerRules::default(), true);
    apply(&mut tree, 1, OpCode::CREATE_TTL, &create_kind("/ttl", b"", 1, CreateKind::Ttl(5)));
    assert_eq!((tree.orphaned_sessions(), tree.has_unread_ttls()), (vec![], true));
    apply(&mut tree, 2, OpCode::CREATE, &create_kind("/lost", b"", 2, CreateKind::Ephemeral));
    assert_eq!(tree.orphaned_sessions().len(), 1);
}

#[test]
fn replay_of_a_create_that_is_there_moves_the_acl_and_the_counter_only() {
    let mut tree = tree();
    apply(&mut tree, 5, OpCode::CREATE, &create("/a", b"new", 3));
    let again = Txn::Create(CreateTxn {
        path: Some("/a".into()),
        data: Some(b"old"),
        acl: Some(vec![Acl::new(1, "world", "anyone")]),
        kind: CreateKind::Persistent,
        parent_cversion: 4,
    });
    apply(&mut tree, 6, OpCode::CREATE, &again);
    let node = tree.get("/a").unwrap();
    assert_eq!(node.data(), Some(&b"new"[..]));
    assert_eq!(tree.acl(node.acl()).unwrap()[0].perms, 1);
    assert_eq!(tree.get("/").unwrap().stat.cversion, 4);
}

#[test]
fn replay_of_a_delete_under_a_child_from_the_future_leaves_no_orphan() {
    let mut tree = tree();
    apply(&mut tree, 1, OpCode::CREATE, &create("/a", b"", 1));
    apply(&mut tree, 9, OpCode::CREATE, &create("/a/b", b"", 1));
    apply(&mut tree, 2, OpCode::DELETE, &Txn::Delete { path: Some("/a".into()) });
    assert!(tree.get("/a/b").is_none());
    assert_eq!(tree.node_count(), 5);
}

#[test]
fn a_failed_multi_changes_nothing_and_reports_each_operation() {
    let mut tree = tree();
    let items = vec![
        (OpCode::ERROR, Txn::Error { err: 0 }),
        (OpCode::ERROR, Txn::Error { err: -101 }),
        (OpCode::ERROR, Txn::Error { err: -2 }),
    ];
    let txn = Txn::Multi(items);
    let digest = tree.digest();
    let Outcome::Multi(outcomes) = tree.apply(&header(1, OpCode::MULTI), &txn, None) else { panic!() };
    assert_eq!(outcomes[1].1, Outcome::Failed(crate::wire::proto::ErrorCode::NO_NODE));
    assert_eq!(tree.digest(), digest);
    assert_eq!(tree.zxid(), Zxid(1));
}

#[test]
fn quota_statistics_follow_in_place() {
    let mut tree = tree();
    apply(&mut tree, 1, OpCode::CREATE, &create("/q", b"12345", 1));
    apply(&mut tree, 2, OpCode::CREATE, &create("/zookeeper/quota/q", b"", 1));
    apply(&mut tree, 3, OpCode::CREATE, &create("/zookeeper/quota/q/zookeeper_limits", b"count=2,bytes=-1", 1));
    apply(&mut tree, 4, OpCode::CREATE, &create("/zookeeper/quota/q/zookeeper_stats", b"count=0,bytes=0", 2));
    apply(&mut tree, 5, OpCode::CREATE, &create("/q/a", b"123", 1));
    let stats = tree.get("/zookeeper/quota/q/zookeeper_stats").unwrap();
    assert_eq!(stats.data(), Some(&b"count=2,bytes=8"[..]));
    assert_eq!((stats.stat.version, stats.stat.mzxid), (0, 4));
    assert!(!tree.exceeds_quota("/q/b", 1, 0).unwrap().hard);
    assert!(tree.exceeds_quota("/q", 0, 100).is_none());
}

/// The expected text is that of Apache ZooKeeper 3.9.7.
#[test]
fn a_write_of_equal_length_formats_the_quota_statistics_again() {
    const STATS: &str = "/zookeeper/quota/q/zookeeper_stats";
    let set = |path: &'static str, text: &'static str| Txn::SetData {
        path: Some(path.into()),
        data: Some(text.as_bytes()),
        version: 1,
    };

    let mut tree = tree();
    for (zxid, path) in (1..).zip(["/q", "/zookeeper/quota/q", "/zookeeper/quota/q/zookeeper_limits", STATS]) {
        apply(&mut tree, zxid, OpCode::CREATE, &create(path, b"x", -1));
    }
    apply(&mut tree, 5, OpCode::SET_DATA, &set(STATS, "countHardLimit=6"));
    apply(&mut tree, 6, OpCode::SET_DATA, &set("/q", "y"));

    assert_eq!(tree.get(STATS).unwrap().data(), Some(&b"count=-1,bytes=-1=;countHardLimit=6"[..]));
}

/// Each creation of statistics counts a subtree, and a request of 1 MB can hold 8,000 of them: to count a million nodes
/// each time would take minutes.
#[test]
fn the_cached_usage_of_a_large_subtree_follows_its_changes() {
    const STATS: [&str; 4] = ["", "/a", "/a/b", "/a/b/c"];
    let (mut tree, mut zxid) = (tree(), 0);
    let mut apply = |tree: &mut Tree, op, txn: &Txn<'_>| {
        zxid += 1;
        tree.apply(&header(zxid, op), txn, None);
    };
    for path in ["/a", "/a/b", "/a/b/c", "/zookeeper/quota/a", "/zookeeper/quota/a/b", "/zookeeper/quota/a/b/c"] {
        apply(&mut tree, OpCode::CREATE, &create(path, b"12", -1));
    }
    (0..3_000).for_each(|n| apply(&mut tree, OpCode::CREATE, &create(&format!("/a/b/c/{n}"), b"1", -1)));
    for n in 0..2_900 {
        let top = STATS[n % 4];
        let stats = format!("/zookeeper/quota{top}/zookeeper_stats");
        apply(&mut tree, OpCode::CREATE, &create(&stats, b"", -1));
        if n % 100 < 4 {
            // Count independently with a walk, excluding the text that the recount has just written.
            let (mut count, mut bytes) = (0, 0);
            Walk::default().chunk(&tree, usize::MAX, |path, node| {
                if path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) {
                    count += 1;
                    bytes += if path == stats { 0 } else { node.data_len() };
                }
            });
            let text = format!("count={count},bytes={bytes}");
            assert_eq!(tree.get(&stats).unwrap().data(), Some(text.as_bytes()), "{stats}, the {n}th time");
        }
        apply(&mut tree, OpCode::DELETE, &Txn::Delete { path: Some(stats.into()) });
        let (gone, set) = (format!("/a/b/c/{n}"), format!("/a/b/c/{}", n + 1));
        apply(&mut tree, OpCode::DELETE, &Txn::Delete { path: Some(gone.into()) });
        apply(&mut tree, OpCode::SET_DATA, &Txn::SetData { path: Some(set.into()), data: Some(b"123"), version: 1 });
    }
}

#[test]
fn quotas_are_counted_after_the_snapshot_and_not_after_the_log() {
    const LIMITS: &str = "/zookeeper/quota/q/zookeeper_limits";
    const STATS: &str = "/zookeeper/quota/q/zookeeper_stats";
    let counted = |tree: &Tree| String::from_utf8(tree.get(STATS).unwrap().data().unwrap().to_vec()).unwrap();
    let set = |text: &'static str| Txn::SetData { path: Some(STATS.into()), data: Some(text.as_bytes()), version: 1 };
    let mut tree = tree();
    apply(&mut tree, 1, OpCode::CREATE, &create("/q", b"12345", 1));
    apply(&mut tree, 2, OpCode::CREATE, &create("/zookeeper/quota/q", b"", 1));
    apply(&mut tree, 3, OpCode::CREATE, &create(LIMITS, b"count=2", 1));
    apply(&mut tree, 4, OpCode::CREATE, &create(STATS, b"", 2));
    apply(&mut tree, 5, OpCode::SET_DATA, &set("count=77,bytes=77"));
    tree.restore_done();
    assert_eq!(counted(&tree), "count=77,bytes=77", "a client has set it, and the log says so");
    tree.restore_snapshot_done(crate::wire::proto::Zxid(5));
    assert_eq!(counted(&tree), "count=1,bytes=5");
    // After a load, a limits node that has children is ignored.
    apply(&mut tree, 6, OpCode::CREATE, &create(&format!("{LIMITS}/x"), b"", 1));
    tree.restore_snapshot_done(crate::wire::proto::Zxid(6));
    apply(&mut tree, 7, OpCode::CREATE, &create("/q/a", b"123", 1));
    assert_eq!(counted(&tree), "count=1,bytes=5");
}

#[test]
fn a_walk_in_chunks_meets_parents_first_and_every_lasting_node() {
    let mut tree = tree();
    for n in 0..500 {
        apply(&mut tree, n * 2 + 1, OpCode::CREATE, &create(&format!("/a{n}"), b"", -1));
        apply(&mut tree, n * 2 + 2, OpCode::CREATE, &create(&format!("/a{n}/b"), b"", -1));
    }
    let (mut walk, mut seen) = (Walk::default(), std::collections::HashSet::new());
    let mut zxid = 2000;
    let mut doomed = 0..50;
    while walk.chunk(&tree, 20, |path, _| {
        let (parent, _) = path.rsplit_once('/').unwrap_or_default();
        assert!(path.is_empty() || seen.contains(parent), "{path} before its parent");
        assert!(seen.insert(path.to_owned()));
    }) {
        if let Some(n) = doomed.next() {
            zxid += 2;
            apply(&mut tree, zxid, OpCode::DELETE, &Txn::Delete { path: Some(format!("/a{n}/b").into()) });
            apply(&mut tree, zxid + 1, OpCode::CREATE, &create(&format!("/new{n}"), b"", -1));
        }
    }
    for n in 50..500 {
        assert!(seen.contains(&format!("/a{n}/b")));
    }
}

/// A member that is still sending a snapshot can become a follower and receive one.
#[test]
fn a_walk_survives_the_replacement_of_the_tree() {
    let mut large = tree();
    for n in 0..5_000 {
        large.apply(&header(n + 1, OpCode::CREATE), &create(&format!("/{n}"), b"", n as i32 + 1), None);
    }
    assert_eq!(large.digest(), large.digest_from_scratch());
    assert_eq!(large.descendant_count(NodeId::ROOT), large.pages.len() - 1);
    let (mut walk, mut visited) = (super::Walk::default(), 0);
    assert!(walk.chunk(&large, 1, |_, _| visited += 1));
    assert!(!walk.chunk(&tree(), 10_000, |_, _| visited += 1));
    assert!(visited < 10, "{visited}");
}
