//! The writes depend on the leader.

use super::*;
use crate::consensus::extension::{self, Extension, Field};

const READ_FLAGS: [u8; 2] = [0xc5, 0x32];

/// Synchronizes with a leader of this epoch, which announces Keeper's writes or not.
fn follow(world: &mut World, epoch: u32, has_writes: bool) {
    world.connect_to_leader();
    let announced = Extension(Vec::from_iter(has_writes.then_some(Field::KeeperWrites)));
    let info = extension::announce(Packet::bare(kind::LEADERINFO, Zxid::new(epoch, 0)).encode(), || Some(announced));
    let packets = Vec::from_iter(Packet::decode(&mut info.into(), 1_000).unwrap());
    world.input(Input::Packets { link: world.leader_link(), packets });
    world.leader_sends(kind::DIFF, Zxid::ZERO, &[]);
    world.leader_sends(kind::NEWLEADER, Zxid::new(epoch, 0), &[]);
    world.settle();
    world.leader_sends(kind::UPTODATE, Zxid(-1), &[]);
    world.wake();
}

fn follower(has_writes: bool) -> (World, Client) {
    let mut world = start(Setup::ensemble(&[1, 2, 3], &[]));
    follow(&mut world, 1, has_writes);
    world.confirm_heartbeats(100);
    world.leader_sends_txn(kind::PROPOSAL, 1, 0, OpCode::CREATE_SESSION, Txn::CreateSession { timeout_ms: TIMEOUT_MS });
    world.leader_commits(1);
    let client = world.resume(1);
    (world, client)
}

fn change_leader(world: &mut World, has_writes: bool) {
    world.peer_closes(world.leader_link());
    world.wake();
    follow(world, 2, has_writes);
}

#[test]
fn a_new_leader_without_the_writes_closes_only_connections_that_were_offered_them() {
    let flags = |has_writes| if has_writes { ALL_FLAGS } else { READ_FLAGS };
    for [before, asks, after] in (0..8).map(|bits| [1, 2, 4].map(|bit| bits & bit != 0)) {
        let (mut world, client) = follower(before);
        if asks {
            assert_eq!(world.read_flags(client), flags(before));
        }
        change_leader(&mut world, after);
        assert_eq!(world.is_closed(client), before && asks && !after);
        if !world.is_closed(client) {
            world.confirm_heartbeats(100);
            assert_eq!(world.read_flags(client), flags(after));
        }
    }
}

#[test]
fn a_held_write_is_executed_once_and_never_sent_to_a_leader_without_the_writes() {
    for has_writes in [true, false] {
        let (mut world, client) = follower(true);
        world.read_flags(client);
        world.post(client, 2, ensure("/a", 0));
        world.post(client, 3, batch(OpCode::MULTI, [ensure("/b", 0)]));
        let logged = Txn::Multi(vec![(OpCode::CREATE, create_txn("/a", CreateKind::Persistent))]);
        world.leader_sends_txn(kind::PROPOSAL, 2, 2, OpCode::MULTI, logged);
        change_leader(&mut world, has_writes);
        let sent = world.peer_reads(world.leader_link(), kind::REQUEST).and_then(|packet| packet.data);
        let sent =
            sent.as_deref().map(role::forward::ForwardedRequest::decode).map(|request| (request.xid, request.op));
        assert_eq!(sent, has_writes.then_some((3, keeper::MULTI)));
        if has_writes {
            world.confirm_heartbeats(100);
            assert_eq!(world.replies(client), [Reply { xid: 2, zxid: z(2).0, err: OK, body: b"\0\0\0\x02/a".into() }]);
        }
    }
}

#[test]
fn a_leader_without_the_setting_refuses_a_forwarded_write() {
    let (mut world, (op, record)) = (World::leader(), ensure("/a", 0));
    world.peer_sends(2, kind::REQUEST, Zxid(-1), &forwarded(SESSION, 1, op, &Raw(record)));
    let (_, logged) = world.unlogged.pop().unwrap();
    assert_eq!(TxnRecord::decode(&logged).unwrap().txn, Txn::Error { err: ErrorCode::UNIMPLEMENTED.0 });
}
