//! Order, atomicity, durability and monotonicity, as the clients of one server see them.

use super::*;

#[test]
fn order_1_transactions_apply_in_zxid_order_each_once() {
    let mut world = World::new();
    let (a, b) = (world.connect(0), world.connect(1));
    world.create(a, 1, "/a", 0);
    for n in 0..50 {
        world.set(if n % 2 == 0 { a } else { b }, 10 + n, "/a", &n.to_bytes());
    }
    world.settle();
    let mut zxids: Vec<_> = world.replies(a).iter().chain(&world.replies(b)).map(|reply| reply.zxid).collect();
    zxids.sort_unstable();
    assert_eq!(zxids, (3..=53).collect::<Vec<_>>());
    world.shared.read(|tree| {
        let node = tree.get("/a").unwrap();
        assert_eq!((node.stat.version, node.data().unwrap()), (50, &49i32.to_bytes()[..]));
        assert_eq!((tree.zxid(), tree.digest()), (Zxid(53), tree.digest_from_scratch()));
    });
}

#[test]
fn order_1_zxids_of_a_standalone_server_continue_past_the_end_of_an_epoch() {
    for start in [0xffff_fffe, 0xffff_ffff, 0x1_0000_0000] {
        let mut world = Setup::standalone().with(|setup| setup.tree.set_zxid(Zxid(start))).start();
        let a = world.connect(0);
        world.create(a, 1, "/a", 0);
        world.set(a, 2, "/a", b"x");
        world.settle();
        let zxids: Vec<_> = world.replies(a).iter().map(|reply| (reply.err, reply.zxid - start)).collect();
        assert_eq!(zxids, [(ErrorCode::OK, 2), (ErrorCode::OK, 3)]);
    }
}

#[test]
fn order_2_a_read_between_two_writes_sees_the_first_and_not_the_second() {
    let mut world = World::new();
    let a = world.connect(0);
    world.create(a, 1, "/a", 0);
    world.settle();
    world.replies(a);
    world.set(a, 2, "/a", b"first");
    world.get(a, 3, "/a", false);
    world.set(a, 4, "/a", b"second");
    world.get(a, 5, "/a", false);
    // Both writes commit before the reactor wakes up.
    world.settle();
    let replies = world.replies(a);
    assert_eq!(xids(&replies), [2, 3, 4, 5]);
    assert_eq!(data(&replies[1]), b"first");
    assert_eq!(data(&replies[3]), b"second");
    assert!(replies.is_sorted_by_key(|reply| reply.zxid), "the zxids of one connection never decrease");
}

#[test]
fn order_2_refusals_and_pings_are_answered_in_request_order() {
    let mut world = World::new();
    let a = world.connect(0);
    world.create(a, 1, "/a", 0);
    world.get(a, 2, "/missing", false);
    world.send(a, 3, OpCode::SET_DATA, &0i64); // not a SetDataRequest
    world.send(a, -2, OpCode::PING, &PathRequest { path: None });
    world.create(a, 5, "/a", 0);
    world.settle();
    let replies = world.replies(a);
    assert_eq!(xids(&replies), [1, 2, 3, -2, 5]);
    assert_eq!(replies[2].err, ErrorCode::MARSHALLING_ERROR);
    assert_eq!(replies[4].err, ErrorCode::NODE_EXISTS);
}

#[test]
fn order_2_a_request_has_only_the_identities_that_were_added_before_it() {
    let authenticate = |world: &mut World, client| {
        let packet = AuthPacket { kind: 0, scheme: Some("digest".into()), auth: Some(b"bob:hush") };
        world.send(client, -4, OpCode::AUTH, &packet);
    };
    let mut world = World::new();
    let bob = world.connect(0);
    authenticate(&mut world, bob);
    let own = AclEntry { perms: 31, scheme: Some("auth".into()), id: Some("".into()) };
    world.send(bob, 1, OpCode::CREATE, &CreateRequest { acl: Some(vec![own]), ..create_request("/secret", 0) });
    world.settle();
    // The read waits in the reactor, or is submitted with the next write.
    for is_submitted in [false, true] {
        let late = world.connect(1);
        world.audited.clear();
        world.create(late, 1, "/a", 0);
        world.get(late, 2, "/secret", false);
        authenticate(&mut world, late);
        if is_submitted {
            world.create(late, 3, "/a", 0);
        }
        world.get(late, 4, "/secret", false);
        world.settle();
        let replies = world.replies(late);
        let error = |xid| replies.iter().find(|reply| reply.xid == xid).map(|reply| reply.err);
        assert_eq!((error(2), error(4)), (Some(ErrorCode::NO_AUTH), Some(ErrorCode::OK)), "{is_submitted}");
        assert_eq!(world.audited[0].user.as_deref(), Some("127.0.0.1"));
    }
}

#[test]
fn atomic_a_failed_multi_changes_nothing_and_a_successful_one_appears_at_once() {
    let mut world = World::new();
    let (a, b) = (world.connect(0), world.connect(1));
    let creates = |paths: &[&str]| multi(OpCode::CREATE, paths.iter().map(|path| create_request(path, 0)));
    world.send(a, 1, OpCode::MULTI, &creates(&["/x", "/y", "/missing/z"]));
    world.send(a, 2, OpCode::MULTI, &creates(&["/p", "/p/q"]));
    world.get(b, 1, "/p", false);
    world.fsync();
    // The other reactor has not been woken, but its next read sees the whole multi.
    world.get(b, 2, "/p/q", false);
    world.get(b, 3, "/p", false);
    world.get(b, 4, "/x", false);
    world.wake();
    let errors: Vec<_> = world.replies(b).into_iter().map(|reply| reply.err).collect();
    assert_eq!(errors, [ErrorCode::NO_NODE, ErrorCode::OK, ErrorCode::OK, ErrorCode::NO_NODE]);
    world.shared.read(|tree| assert_eq!(tree.digest(), tree.digest_from_scratch()));
}

#[test]
fn durable_a_write_is_neither_answered_nor_visible_before_the_fsync() {
    let mut world = World::new();
    let (a, b) = (world.connect(0), world.connect(1));
    world.create(a, 1, "/a", 0);
    world.wake();
    assert!(world.replies(a).is_empty());
    world.get(b, 1, "/a", false);
    assert_eq!(world.replies(b)[0].err, ErrorCode::NO_NODE);
    world.settle();
    assert_eq!(xids(&world.replies(a)), [1]);
}

#[test]
fn monotone_a_client_that_has_seen_a_later_zxid_is_disconnected_without_a_response() {
    let mut world = World::new();
    let ahead = world.connect_with(0, 1_000_000);
    assert!(world.is_closed(ahead));
    assert!(world.raw(ahead).is_empty());
}

/// Its log would have no snapshot to start from, and the next start would refuse it.
#[test]
fn monotone_a_server_without_a_database_accepts_no_client() {
    let mut world = Setup::standalone().with(|setup| setup.tree.set_zxid(Zxid(-1))).start();
    for seen in [0, -1, i64::MIN] {
        let client = world.connect_with(0, seen);
        assert!(world.is_closed(client), "last zxid seen: {seen}");
    }
}

#[test]
fn prepared_digests_match_the_tree_even_after_a_failed_multi() {
    let mut world = World::new();
    let a = world.connect(0);
    let part = |op: OpCode, record: &dyn Fn(&mut Vec<u8>), body: &mut Vec<u8>| {
        MultiHeader { op: op.0, done: false, err: -1 }.encode(body);
        record(body);
    };
    world.create(a, 1, "/a", 0);
    world.create(a, 2, "/a/s", 2);
    world.create(a, 3, "/zookeeper/x", 0);
    let mut body = Vec::new();
    part(OpCode::CREATE, &|out| create_request("/a/b", 1).encode(out), &mut body);
    part(OpCode::DELETE, &|out| PathVersionRequest { path: Some("/a/b".into()), version: 5 }.encode(out), &mut body);
    MULTI_END.encode(&mut body);
    world.send(a, 4, OpCode::MULTI, &Raw(body));
    world.set(a, 5, "/", b"root");
    world.create(a, 6, "/a/b", 1);
    world.create(a, 7, "/missing/x", 0);
    world.close_session(a, 8);
    let batch = &world.unlogged;
    let mut replayed = empty_tree();
    for (zxid, record) in batch {
        let record = TxnRecord::decode(record).unwrap();
        replayed.apply(&record.header, &record.txn, None);
        if let Some(digest) = record.digest {
            assert_eq!(digest.tree_digest as u64, replayed.digest(), "after {zxid}");
        }
    }
    assert!(batch.iter().any(|(_, record)| TxnRecord::decode(record).unwrap().digest.is_none()));
}
