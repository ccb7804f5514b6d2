//! The handshakes for 64-bit xids and trace contexts.

use super::*;

const TRACE: &[u8] = b"\x015c9e4a3b-0000-4000-8000-000000000001\n77\nvendor=a\\nb\n1\n";

/// A ConnectRequest as ClickHouse sends it, with a length that omits the flags.
fn hello(version: i32, flags: &[u8]) -> Vec<u8> {
    let password = Some(&[0; 16][..]);
    let stock =
        ConnectRequest { protocol_version: 0, last_zxid_seen: 0, timeout_ms: TIMEOUT_MS, session_id: 0, password };
    [&45i32.to_bytes(), &version.to_bytes(), flags, &stock.to_bytes()[4..], &[1]].concat()
}

fn long_request(xid: i64, (op, record): Call) -> Vec<u8> {
    Some(&[xid.to_bytes(), op.0.to_bytes(), record].concat()[..]).to_bytes()
}

/// Sends `input` in pieces of this size, and receives in pieces of 7 bytes. Returns the frames.
fn exchange(world: &mut World, input: &[u8], size: usize) -> (Client, Vec<Vec<u8>>) {
    let (client, mut received) = (world.open(0), Vec::new());
    for piece in input.chunks(size).chain([&[][..]; 100]) {
        world.turn(0, Some((client.number, piece)));
        world.settle();
        let output = world.reactors[0].output(client.number).unwrap().waiting();
        let count = output.len().min(7);
        received.extend_from_slice(&output[..count]);
        world.reactors[0].sent(client.number, count, || 0);
    }
    let mut reader = Reader::unlimited(&received);
    (client, std::iter::from_fn(|| Some(reader.buffer().ok()??.to_vec())).collect())
}

#[test]
fn every_reply_and_event_has_a_long_xid() {
    for (version, flags, suffix) in [(11, &[0][..], &[][..]), (12, &[1, 0], &[0]), (12, &[1, 0], TRACE)] {
        let calls = [
            (-2, (OpCode::PING, Vec::new())),
            (0xffff_ffff, on(OpCode::EXISTS, "/a", &[1])),
            (0x1_ffff_ffff, create("/a")),
            (i64::MAX, (OpCode::CLOSE_SESSION, Vec::new())),
        ];
        let requests = calls.map(|(xid, call)| [&long_request(xid, call), suffix].concat());
        for size in [1, 5, 1_000] {
            let input = [hello(version, flags), requests.concat()].concat();
            let (_, frames) = exchange(&mut start(Setup::standalone()), &input, size);
            assert_eq!((frames[0].len(), Reader::unlimited(&frames[0]).int()), (37, Ok(version)));
            let xids = Vec::from_iter(frames[1..].iter().map(|frame| Reader::unlimited(frame).long().unwrap()));
            assert_eq!(xids, [-2, 0xffff_ffff, -1, 0x1_ffff_ffff, i64::MAX], "version {version} in pieces of {size}");
        }
    }
}

#[test]
fn a_write_is_executed_only_if_its_trace_context_is_well_formed() {
    for (suffix, is_valid) in [(TRACE, true), (&[2], false), (&vec![1; (1 << 20) + 2], false)] {
        let mut world = start(Setup::standalone());
        let input = [&hello(12, &[0, 0]), &request(1, OpCode::CREATE, &create_request("/a", 0)), suffix].concat();
        let (client, _) = exchange(&mut world, &input, 51.max(suffix.len() / 8));
        assert_eq!((world.has_node("/a"), world.is_closed(client)), (is_valid, !is_valid));
    }
}

#[test]
fn an_invalid_length_closes_the_connection() {
    for length in [-1, 11, i32::MAX] {
        let mut world = start(Setup::standalone());
        let (client, _) = exchange(&mut world, &[hello(11, &[0]), length.to_bytes(), vec![0; 12]].concat(), 50);
        assert!(world.is_closed(client), "{length}");
    }
}

#[test]
fn a_part_of_a_header_behind_the_handshake_waits_for_its_rest() {
    let mut world = start(Setup::standalone());
    let request = long_request(1, create("/a"));
    let (client, _) = exchange(&mut world, &[&hello(11, &[0]), &request[..9]].concat(), 100);
    assert!(world.reactors[0].wants_input(client.number, 0) && !world.reactors[0].can_resume(client.number, 0));

    world.turn(0, Some((client.number, &request[9..])));
    world.settle();
    assert!(world.has_node("/a"));
}

#[test]
fn compression_is_declined() {
    let mut world = start(Setup::standalone());
    for input in [hello(11, &[1]), hello(12, &[0, 1])] {
        let (client, frames) = exchange(&mut world, &input, 100);
        assert!(world.is_closed(client) && frames.is_empty() && world.tree().sessions().is_empty());
    }
    assert_eq!(exchange(&mut world, &hello(10, &[]), 100).1[0][..4], [0; 4]);
}
