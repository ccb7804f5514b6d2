//! The end of a sequence counter.

use super::*;
use crate::state::tree::SEQUENCE_RESERVE;

const SEQUENTIAL: i32 = 2;

/// A server whose snapshot has `/q` with this many numbers left.
fn with_left(left: i32) -> Setup {
    Setup::standalone().with(|setup| {
        for (path, cversion) in [("", 1), ("/q", i32::MAX - left)] {
            setup.tree.restore_node(path, None, -1, StatPersisted { cversion, ..Default::default() }).unwrap();
        }
        setup.tree.restore_snapshot_done(Zxid::ZERO);
    })
}

#[test]
fn no_number_is_assigned_twice_unless_the_operator_allows_it() {
    for (refuses, last) in [(true, ErrorCode::BAD_ARGUMENTS), (false, ErrorCode::OK)] {
        let mut world = with_left(1).with(|setup| setup.member.refuses_sequence_overflow = refuses).start();
        let client = world.connect(0);
        for (xid, path, flags) in [(1, "/q/a", SEQUENTIAL), (2, "/q/b", SEQUENTIAL), (3, "/q/c", 0), (4, "/q/d", 3)] {
            world.create(client, xid, path, flags);
        }
        world.settle();
        assert_eq!(world.results(client), [(1, ErrorCode::OK), (2, last), (3, ErrorCode::OK), (4, last)]);
        assert!(world.has_node("/q/a2147483646"));
        assert_eq!(world.has_node("/q/d2147483647"), !refuses);
    }
}

#[test]
fn a_multi_that_passes_the_end_uses_no_number() {
    let mut world = with_left(1).start();
    let client = world.connect(0);
    let creates = ["/q/a", "/q/b"].map(|path| create_request(path, SEQUENTIAL));
    world.send(client, 1, OpCode::MULTI, &multi(OpCode::CREATE, creates));
    world.create(client, 2, "/q/c", SEQUENTIAL);
    world.settle();
    assert!(!world.has_node("/q/a2147483646") && world.has_node("/q/c2147483646"));
}

#[test]
fn a_counter_in_the_snapshot_is_reported_once_and_forgotten_with_its_parent() {
    for (left, warnings) in [(SEQUENCE_RESERVE, 0), (SEQUENCE_RESERVE - 1, 1), (0, 1)] {
        let text = logged(|| {
            let mut world = with_left(left).start();
            world.advance(10_000);
            let client = world.connect(0);
            world.send(client, 1, OpCode::DELETE, &PathVersionRequest { path: Some("/q".into()), version: -1 });
            world.settle();
            assert_eq!(world.tree().ending_sequences(), []);
        });
        assert_eq!(text.matches("parent=\"/q\"").count(), warnings, "{text}");
    }
}

#[test]
fn a_follower_warns_whenever_half_of_the_rest_is_used() {
    let mut world = World::follower();
    for (counter, left, warns) in [(1, 100, true), (2, 51, false), (3, 50, true), (4, 0, true)] {
        let (path, kind) = (Some(format!("/{counter}").into()), CreateKind::Persistent);
        let txn = CreateTxn { path, data: None, acl: None, kind, parent_cversion: i32::MAX - left };
        world.leader_sends_txn(kind::PROPOSAL, counter, 1, OpCode::CREATE, Txn::Create(txn));
        world.leader_commits(counter);
        assert_eq!(logged(|| world.advance(TIMES.tick_ms)).contains("parent=\"/\""), warns, "{left}");
    }
}

#[test]
fn watch_4_a_child_watch_misses_no_create_after_the_counter_has_stopped() {
    let mut world = with_left(0).start();
    let client = world.connect(0);
    world.create(client, 1, "/q/a", 0);
    world.settle();
    let created = world.replies(client)[0].zxid;
    for (relative_zxid, expected) in [(created - 1, &[-1, -8][..]), (created, &[-8])] {
        let (data_watches, exist_watches, child_watches) = (Some(vec![]), Some(vec![]), Some(vec![Some("/q".into())]));
        let request = SetWatches { relative_zxid, data_watches, exist_watches, child_watches };
        world.send(client, -8, OpCode::SET_WATCHES, &request);
        assert_eq!(xids(&world.replies(client)), expected);
    }
}
