//! Connections that read the same large value or child list share its bytes.

use super::heavy::{crowd, read_of, with_a_node_of};
use super::*;
use crate::reactor::POOL_BYTES;

const SIZE: usize = 1_000_000;
const READS: [OpCode; 3] = [OpCode::GET_DATA, OpCode::GET_CHILDREN, OpCode::GET_CHILDREN2];

/// `/a` has about `size` bytes of data, and as many of child names.
fn with_a_large_parent(size: usize, shares: bool) -> (World, Client) {
    let (mut world, writer) = with_a_node_of(size);
    for n in 0..40 {
        world.create(writer, 3, &format!("/a/{n}{}", "x".repeat(size / 40)), 0);
        world.settle();
        world.take(writer);
    }

    if !shares {
        world.reactors[0].make_replies_differ();
    }
    (world, writer)
}

fn add_child(world: &mut World, writer: Client, name: usize) {
    world.create(writer, 4, &format!("/a/{name}"), 0);
    world.settle();
    world.take(writer);
}

/// All that a client gets through a socket that takes `room` bytes at a time.
fn drain(world: &mut World, client: Client, room: usize) -> Vec<u8> {
    let mut received = Vec::new();
    loop {
        world.offer(client, &[]);
        let written = world.reactors[0].write_output(client.number, |parts| {
            let mut left = room;
            for part in parts {
                let count = part.len().min(left);
                received.extend_from_slice(&part[..count]);
                left -= count;
            }
            Ok::<_, ()>(room - left)
        });

        world.reactors[0].sent(client.number, written.unwrap(), || 0);
        if written == Ok(0) {
            return received;
        }
    }
}

/// The address of the shared part of a client's reply.
fn shared_body(world: &mut World, client: Client) -> Option<usize> {
    let mut address = None;
    let written = world.reactors[0].write_output(client.number, |[_, body, _]| {
        address = (!body.is_empty()).then_some(body.as_ptr().addr());
        Ok::<_, ()>(0)
    });
    assert_eq!(written, Ok(0));
    address
}

#[test]
fn watch_1_sharing_changes_no_byte_and_no_metric() {
    for (size, room) in [(50_000, 999), (100_000, 30_000), (100_000, SIZE)] {
        let [copied, shared] = [false, true].map(|shares| {
            let (mut world, writer) = with_a_large_parent(size, shares);
            let reader = world.connect(0);
            world.send(reader, 1, OpCode::GET_CHILDREN2, &PathWatchRequest { path: Some("/a".into()), watch: true });
            assert_eq!(shared_body(&mut world, reader).is_some(), shares);
            add_child(&mut world, writer, 0);

            for op in READS.repeat(2) {
                world.offer(reader, &[read_of(OpCode::EXISTS, "/a"), read_of(op, "/a")].concat());
            }
            let bytes = drain(&mut world, reader, room);
            assert!(bytes.len() > 7 * size);

            let readings = &world.reactors[0].readings;
            let counters = readings.counters().map(|(.., count)| count);
            let sums = readings.summaries().map(|(.., values)| values.sum());
            (bytes, Vec::from_iter(counters.chain(sums)))
        });

        assert!(copied.0 == shared.0, "{size} bytes, {room} at a time");
        assert_eq!(copied.1, shared.1);
    }
}

#[test]
fn all_readers_of_one_version_hold_one_copy() {
    let (mut world, _) = with_a_large_parent(100_000, true);
    let [data, list, list_with_stat] = READS.map(|op| {
        let [first, second] = [(); 2].map(|()| {
            let reader = world.connect(0);
            world.offer(reader, &read_of(op, "/a"));
            shared_body(&mut world, reader).unwrap()
        });
        assert_eq!(first, second);
        first
    });

    assert!(data != list && list == list_with_stat);
}

#[test]
fn bounded_many_versions_wait_for_the_pool_and_one_that_is_held_does_not() {
    let (mut world, writer) = with_a_large_parent(SIZE, true);
    let [early, late] = [(); 2].map(|()| world.connect(0));
    world.offer(early, &read_of(OpCode::GET_DATA, "/a"));

    let mut readers = crowd(&mut world, 45);
    for (name, reader) in readers.iter().enumerate() {
        add_child(&mut world, writer, name);
        world.offer(*reader, &read_of(OpCode::GET_CHILDREN, "/a"));
    }
    let served = readers.iter().filter(|reader| world.reactors[0].connection(reader.number).unwrap().has_output());
    assert_eq!(served.count(), 2 * POOL_BYTES / SIZE);

    world.offer(late, &read_of(OpCode::GET_DATA, "/a"));
    assert!(drain(&mut world, late, SIZE).len() > SIZE);

    // The pool does not admit the waiting readers in their order of arrival.
    for _ in 0..readers.len() {
        world.turn(0, None);
        readers.retain(|reader| drain(&mut world, *reader, SIZE).len() < SIZE);
    }
    assert!(readers.is_empty() && world.closed.is_empty());
}
