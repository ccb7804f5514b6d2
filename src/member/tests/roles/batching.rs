//! Batches of forwarded writes, and cumulative ACKs and COMMITs.

use super::*;
use crate::consensus::extension::{self, Extension, Field};
use crate::consensus::zab::PROTOCOL;
use crate::member::role::Phase;
use crate::state::tree::Flip;

fn announce(world: &mut World, link: LinkId, greeting: &Packet, fields: &[Field]) {
    let encoded = extension::attach(greeting.encode(), &Extension(fields.into()));
    world.input(Input::Packets { link, packets: Vec::from_iter(Packet::decode(&mut encoded.into(), 100).unwrap()) });
}

/// Server 3 announces these fields, and gets NEWLEADER.
fn begin_sync(world: &mut World, fields: &[Field]) {
    world.input(Input::PeerOpened(3));
    let info = [3i64.to_bytes(), PROTOCOL.to_bytes(), 0i64.to_bytes()].concat();
    announce(world, 3, &Packet::with(kind::FOLLOWERINFO, Zxid::ZERO, info), fields);
    world.peer_sends(3, kind::ACKEPOCH, Zxid::ZERO, &0i32.to_bytes());
    world.advance(0);
    world.peer_reads(3, kind::NEWLEADER).expect("no NEWLEADER");
}

/// A leader with a Java follower on link 2, and one that has announced these fields on link 3.
fn leader(fields: &[Field]) -> World {
    let mut world = World::leader();
    begin_sync(&mut world, fields);
    world.peer_sends(3, kind::ACK, z(0), &[]);
    world
}

/// A follower that has logged three proposals of a leader that has announced these fields.
fn follower(fields: &[Field]) -> World {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).start();
    world.connect_to_leader();
    let link = world.leader_link();
    announce(&mut world, link, &Packet::bare(kind::LEADERINFO, z(0)), fields);
    world.leader_sends(kind::DIFF, Zxid::ZERO, &[]);
    world.finish_sync();
    (1..=3).for_each(|counter| world.leader_sends_create(kind::PROPOSAL, counter, 0, &format!("/n{counter}")));
    world.fsync();
    world
}

fn packet(op: OpCode, record: &impl Encode) -> Packet {
    Packet::with(kind::REQUEST, Zxid(-1), forwarded(SESSION, 1, op, record))
}

/// Three writes, each of which depends on the one before.
fn writes() -> Vec<Packet> {
    let create = |path| packet(OpCode::CREATE, &create_request(path, 0));
    vec![packet(OpCode::CREATE_SESSION, &TIMEOUT_MS), create("/a"), create("/a/b")]
}

fn commit(world: &mut World, link: LinkId, packets: Vec<Packet>) {
    world.input(Input::Packets { link, packets });
    world.fsync();
    world.acknowledge(link);
}

/// The type, the zxid's counter and the number of transactions of each commit and SYNC on a link.
fn commits(world: &World, link: LinkId) -> Vec<(i32, u32, u32)> {
    let wanted = world.sent[&link].iter().filter(|it| matches!(it.kind, kind::COMMIT | kind::INFORM | kind::SYNC));
    wanted.map(|packet| (packet.kind, packet.zxid.counter(), packet.commit_count())).collect()
}

fn one_each(kind: i32) -> [(i32, u32, u32); 3] {
    [1, 2, 3].map(|counter| (kind, counter, 1))
}

#[test]
fn the_forwarded_writes_of_one_read_share_a_buffer_and_see_each_other() {
    let mut world = World::leader();
    world.input(Input::Packets { link: 2, packets: writes() });
    assert!(world.unlogged.windows(2).all(|pair| pair[0].1.as_ptr_range().end == pair[1].1.as_ptr()));
    world.fsync();
    world.acknowledge(2);
    assert!(world.has_node("/a/b"));
    assert_eq!(world.counter(metrics::PREP_PROCESSOR_REQUEST_QUEUED), 3);
}

#[test]
fn the_writes_before_a_malformed_request_are_proposed_and_later_ones_are_not() {
    let (mut world, mut packets) = (World::leader(), writes());
    packets.insert(2, Packet::bare(kind::REQUEST, Zxid(-1)));
    world.input(Input::Packets { link: 2, packets });
    assert_eq!(world.unlogged.len(), 2);
    assert!(world.has_output(|output| matches!(output, Output::Close { link: 2, .. })));
}

#[test]
fn only_a_follower_that_has_announced_it_gets_a_cumulative_commit() {
    for (fields, expected) in [(&[Field::Cumulative][..], &[(kind::COMMIT, 3, 3)][..]), (&[], &one_each(kind::COMMIT))]
    {
        let mut world = leader(fields);
        world.join(7, kind::OBSERVERINFO);
        commit(&mut world, 3, writes());
        assert_eq!(commits(&world, 3), expected);
        assert_eq!(commits(&world, 2), one_each(kind::COMMIT));
        assert_eq!(commits(&world, 7), one_each(kind::INFORM));
    }
}

#[test]
fn a_follower_gets_no_cumulative_commit_before_uptodate() {
    let mut world = World::leader();
    begin_sync(&mut world, &[Field::Cumulative]);
    commit(&mut world, 2, writes());
    assert_eq!(commits(&world, 3), one_each(kind::COMMIT));
}

#[test]
fn order_2_a_sync_keeps_its_place_in_a_batch_and_among_cumulative_commits() {
    let (mut world, mut packets) = (leader(&[Field::Cumulative]), writes());
    packets.insert(2, packet(OpCode::SYNC, &Raw(b"\0\0\0\x01/".to_vec())));
    commit(&mut world, 3, packets);
    assert_eq!(commits(&world, 3), [(kind::COMMIT, 2, 2), (kind::SYNC, 0, 1), (kind::COMMIT, 3, 1)]);
}

/// A follower forwards a write and a sync together. Returns whether the write is proposed, and whether the sync is answered.
fn write_and_sync(prepare: impl FnOnce(&mut World)) -> (bool, bool) {
    let mut world = World::leader();
    commit(&mut world, 2, vec![packet(OpCode::CREATE_SESSION, &TIMEOUT_MS)]);
    prepare(&mut world);

    let write = packet(OpCode::CREATE, &create_request("/next-", 2));
    world.input(Input::Packets { link: 2, packets: vec![write, packet(OpCode::SYNC, &Raw(b"\0\0\0\x01/".to_vec()))] });

    let is_proposed = world.member.role.history().last() == z(2);
    if is_proposed {
        world.fsync();
        world.acknowledge(2);
    }
    (is_proposed, world.sent[&2].iter().any(|packet| packet.kind == kind::SYNC))
}

#[test]
fn order_2_a_serving_leader_answers_a_sync_after_a_write() {
    assert_eq!(write_and_sync(|_| {}), (true, true));
}

#[test]
fn order_2_no_sync_is_answered_after_a_write_that_has_found_a_flipped_bit() {
    let flip = |world: &mut World| assert!(world.shared.tree.borrow_mut().flip("/", Flip::Counter));

    assert_eq!(write_and_sync(flip), (false, false));
}

#[test]
fn order_2_no_sync_is_answered_after_a_reconfig_has_designated_another_leader() {
    assert_eq!(write_and_sync(|world| world.leading().phase = Phase::HandingOver), (false, false));
}

#[test]
fn ack_latency_has_the_same_samples_with_single_and_cumulative_acks() {
    for counters in [&[1, 2, 3][..], &[3]] {
        let mut world = World::leader();
        world.member.settings.ack_logging_frequency = 2;
        world.input(Input::Packets { link: 2, packets: writes() });
        let packets = counters.iter().map(|counter| Packet::bare(kind::ACK, z(*counter))).collect();
        world.input(Input::Packets { link: 2, packets });
        let readings = world.readings();
        let found = readings.summaries().find(|(summary, ..)| *summary == metrics::ACK_LATENCY);
        assert_eq!(found.map(|(.., values)| values.count()), Some(1));
    }
}

#[test]
fn only_a_leader_that_has_announced_it_gets_a_cumulative_ack() {
    for (fields, expected) in [(&[Field::Cumulative][..], &[0, 0, 3][..]), (&[], &[0, 0, 1, 2, 3])] {
        let world = follower(fields);
        let acks = world.sent[&world.leader_link()].iter().filter(|packet| packet.kind == kind::ACK);
        assert_eq!(Vec::from_iter(acks.map(|packet| packet.zxid.counter())), expected);
    }
}

#[test]
fn each_transaction_of_a_cumulative_commit_is_applied_counted_and_relayed() {
    let mut world = follower(&[Field::Cumulative]);
    world.join(7, kind::OBSERVERINFO);
    world.leader_sends(kind::COMMIT, z(2), &2i32.to_bytes());
    assert_eq!(["/n1", "/n2", "/n3"].map(|path| world.has_node(path)), [true, true, false]);
    assert_eq!(world.counter(metrics::LEARNER_COMMIT_RECEIVED_COUNT), 2);
    assert_eq!(commits(&world, 7), one_each(kind::INFORM)[..2]);
}

#[test]
fn c3_a_cumulative_commit_must_match_the_oldest_proposals() {
    for (counter, count) in [(3, 2i32), (2, 3), (4, 4), (2, 0), (3, -1)] {
        let mut world = follower(&[Field::Cumulative]);
        world.leader_sends(kind::COMMIT, z(counter), &count.to_bytes());
        assert!(world.member.take_rejection().is_some(), "{count} up to {counter}");
    }
}
