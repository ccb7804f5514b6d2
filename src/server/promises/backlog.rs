//! What a client has not taken yet: how much of it there may be, and what becomes of the client meanwhile.

use super::*;
use crate::reactor::{EVENTS_MAX, EVENTS_OF_ALL_MAX, INPUT_MAX, INPUT_OF_ALL_MAX};

/// A client with its own node `/a` of this size.
fn with_a_node_of(size: usize) -> (World, Client) {
    let mut world = World::new();
    let a = world.connect(0);
    world.create(a, 1, "/a", 0);
    world.set(a, 2, "/a", &vec![7; size]);
    world.settle();
    world.replies(a);
    (world, a)
}

/// Its pings wait behind the backlog, unread. The socket takes bytes of a client that is dead as well, until the buffers on
/// the way are full.
#[test]
fn a_client_that_works_off_a_backlog_is_alive_and_one_that_takes_nothing_is_not() {
    let (mut world, a) = with_a_node_of(500_000);
    let expired = |world: &World, now_ms| world.pipeline.engine(|engine| engine.sessions.expire(now_ms).len());
    let silent = |world: &World, now_ms| {
        let mut silent = Vec::new();
        world.reactors[0].silent(now_ms, &mut silent);
        silent.len()
    };
    world.get(a, 3, "/a", false);
    assert!(world.reactors[0].sent(a.number, 100_000, || unreachable!("that much fits into buffers")));
    for now_ms in (4_000..=40_000).step_by(4_000) {
        assert_eq!((expired(&world, now_ms), silent(&world, now_ms)), (0, 0), "after {now_ms} ms");
        assert!(world.reactors[0].sent(a.number, 10_000, || now_ms));
    }
    assert!(world.reactors[0].sent(a.number, 0, || 44_000));
    assert_eq!((expired(&world, 47_000), silent(&world, 61_000)), (1, 1));
}

/// A client that does not take an answer, and a request of it.
fn behind_an_answer() -> (World, Client, Vec<u8>) {
    let (mut world, a) = with_a_node_of(500_000);
    world.get(a, 3, "/a", false);
    let (mut request, data) = (Vec::new(), vec![8; 900_000]);
    let set = SetDataRequest { path: Some("/a".into()), data: Some(&data), version: -1 };
    put_request(&mut request, 4, OpCode::SET_DATA, &set);
    (world, a, request)
}

/// Sends a request again and again while the socket is read, `most` times at most. Returns how often it was taken to its end.
fn sends(world: &mut World, a: Client, request: &[u8], most: usize) -> usize {
    let mut is_taken = |piece| {
        let wants = world.reactors[0].wants_input(a.number, 0);
        wants.then(|| world.turn(0, Some((a.number, piece)))).is_some()
    };
    (0..most).take_while(|_| request.chunks(60_000).all(&mut is_taken)).count()
}

/// The answer in front waits for the client to read, and the client for the server to take its next requests.
#[test]
fn requests_behind_an_answer_that_nobody_takes_are_kept_and_done_when_it_is_taken() {
    let (mut world, a, request) = behind_an_answer();
    assert_eq!(sends(&mut world, a, &request, 20), 20);
    world.settle();
    let mut seen = xids(&world.replies(a));
    assert_eq!(seen, [3], "none of them was looked at");
    for _ in 0..20 {
        world.turn(0, Some((a.number, &[])));
        world.settle();
        seen.extend(xids(&world.replies(a)));
    }
    assert_eq!((&seen[1..], world.reactors[0].keep_for_others(0)), (&[4; 20][..], 0));
}

#[test]
fn bounded_requests_behind_an_answer_that_nobody_takes_have_an_end() {
    for (of_others, expected) in [(0, INPUT_MAX / 900_000), (INPUT_OF_ALL_MAX, 0)] {
        let (mut world, a, request) = behind_an_answer();
        world.reactors[0].keep_for_others(of_others);
        assert_eq!(sends(&mut world, a, &request, 1_000), expected);
        world.reactors[0].closed(a.number);
        assert_eq!(world.reactors[0].keep_for_others(0), of_others);
    }
}

/// The tree is closed to writers meanwhile, and `globalOutstandingLimit` is looked at between turns.
#[test]
fn bounded_requests_that_were_kept_are_worked_off_in_many_turns() {
    let (mut world, a, request) = behind_an_answer();
    assert_eq!(sends(&mut world, a, &request, 20), 20);
    world.replies(a);
    for turns in 1..=8 {
        let reactor = &world.reactors[0];
        assert!(reactor.can_resume(a.number, 0) && !reactor.wants_input(a.number, 0), "what is there comes first");
        world.turn(0, Some((a.number, &[])));
        assert_eq!(world.pipeline.outstanding(), turns);
    }
    world.settle();
    assert_eq!(world.pipeline.outstanding(), 1, "also behind many replies");
}

/// A turn takes fewer of these requests than one read of a socket brings.
#[test]
fn bounded_no_more_is_read_while_requests_wait_for_their_turn() {
    let (mut world, a) = with_a_node_of(0);
    let mut requests = Vec::new();
    let watch = PathModeRequest { path: Some("/".into()), mode: 0 };
    (0..2_000).for_each(|xid| put_request(&mut requests, xid, OpCode::ADD_WATCH, &watch));
    assert_eq!(sends(&mut world, a, &requests, 10), 1);
}

#[test]
fn a_client_that_writes_behind_an_answer_is_alive() {
    let (mut world, a, request) = behind_an_answer();
    for (piece, now_ms) in request.chunks(60_000).zip((4_000..).step_by(4_000)) {
        assert!(world.pipeline.engine(|engine| engine.sessions.expire(now_ms).is_empty()), "after {now_ms} ms");
        let World { pipeline, reactors, .. } = &mut world;
        pipeline.gate.read(|tree| reactors[0].receive(tree, a.number, piece, 0, now_ms, &mut Turn::default()));
    }
}

#[test]
fn bounded_a_client_that_leaves_far_ahead_of_its_answers_is_not_heard_out() {
    for (sent, done) in [(2, 2), (20, 0)] {
        let (mut world, a, request) = behind_an_answer();
        assert_eq!(sends(&mut world, a, &request, sent), sent);
        world.reactors[0].left(a.number);
        (0..sent).for_each(|_| world.turn(0, Some((a.number, &[]))));
        assert_eq!(world.pipeline.outstanding(), done);
    }
}

#[test]
fn an_event_behind_large_answers_costs_neither_them_nor_the_connection() {
    let (mut world, a) = with_a_node_of(600_000);
    world.create(a, 3, "/x", 0);
    world.settle();
    world.get(a, 4, "/x", true);
    world.replies(a);
    world.set(a, 5, "/missing", b"");
    (0..32).for_each(|n| world.get(a, 10 + n, "/a", false));
    world.set(a, 50, "/x", b"new");
    let mut seen = Vec::new();
    for _ in 0..40 {
        world.settle();
        seen.extend(xids(&world.replies(a)));
        world.turn(0, Some((a.number, &[])));
    }
    assert!(world.closed.is_empty());
    assert_eq!(seen, [5].into_iter().chain(10..42).chain([-1, 50]).collect::<Vec<_>>());
}

#[test]
fn bounded_a_client_that_does_not_take_its_events_is_closed() {
    let mut world = World::new();
    let (a, b) = (world.connect(0), world.connect(1));
    let path = format!("/{}", "x".repeat(500_000));
    world.create(a, 1, &path, 0);
    world.settle();
    world.send(b, 1, OpCode::ADD_WATCH, &PathModeRequest { path: Some(path.as_str().into()), mode: 0 });
    for n in 0..=EVENTS_MAX / 500_000 {
        assert!(world.closed.is_empty(), "after {n} events");
        world.replies(a);
        world.set(a, 2, &path, b"new");
        world.settle();
    }
    assert_eq!(world.closed, [(1, b.number)]);
}

#[test]
fn bounded_when_too_many_events_wait_for_all_who_keeps_up_does_not_pay_for_those_that_do_not() {
    let mut world = World::new();
    let (a, slow, good) = (world.connect(0), world.connect(1), world.connect(1));
    let path = format!("/{}", "x".repeat(50_000));
    world.create(a, 1, &path, 0);
    world.settle();
    for client in [slow, good] {
        world.send(client, 1, OpCode::ADD_WATCH, &PathModeRequest { path: Some(path.as_str().into()), mode: 0 });
    }
    let (of_others, share) = ((EVENTS_OF_ALL_MAX, 1_000), EVENTS_OF_ALL_MAX / 1_002);
    world.reactors[1].leave_unread(of_others.0, of_others.1);
    // More than its share at once is nobody's fault.
    for _ in 0..=share / 50_000 {
        world.set(a, 2, &path, b"new");
        world.settle();
    }
    assert!(world.closed.is_empty());
    for client in [slow, good] {
        let waiting = world.reactors[1].output(client.number).unwrap().len();
        world.reactors[1].sent(client.number, waiting, || 0);
    }
    for n in 0..=share / 50_000 {
        assert!(world.closed.is_empty(), "after {n} events");
        world.set(a, 2, &path, b"new");
        world.settle();
        let waiting = world.reactors[1].output(good.number).unwrap().len();
        world.reactors[1].sent(good.number, waiting, || 0);
        world.reactors[1].sent(slow.number, 0, || 0);
    }
    assert_eq!(world.closed, [(1, slow.number)]);
    assert_eq!(world.reactors[1].unread(), of_others);
    // What waits for a client is forgotten with it.
    world.set(a, 2, &path, b"new");
    world.settle();
    assert!(world.reactors[1].unread().0 > of_others.0);
    world.reactors[1].closed(good.number);
    assert_eq!(world.reactors[1].unread(), of_others);
    // Also who keeps up pays when those of everybody are too many at once.
    let late = world.connect(1);
    world.send(late, 1, OpCode::ADD_WATCH, &PathModeRequest { path: Some(path.as_str().into()), mode: 0 });
    world.reactors[1].leave_unread(of_others.0, of_others.1);
    for _ in 0..=share / 50_000 {
        world.set(a, 2, &path, b"new");
        world.settle();
    }
    assert!(world.closed.contains(&(1, late.number)));
}

#[test]
fn bounded_reads_between_many_writes_do_not_pile_up_their_answers() {
    let (mut world, a) = with_a_node_of(100_000);
    let mut requests = Vec::new();
    for xid in 0..660 {
        match xid % 33 {
            0 => {
                let set = SetDataRequest { path: Some("/missing".into()), data: None, version: -1 };
                put_request(&mut requests, xid, OpCode::SET_DATA, &set);
            }
            _ => {
                let get = PathWatchRequest { path: Some("/a".into()), watch: false };
                put_request(&mut requests, xid, OpCode::GET_DATA, &get);
            }
        }
    }
    world.turn(0, Some((a.number, &requests)));
    let (mut seen, mut most) = (Vec::new(), 0);
    for _ in 0..2_000 {
        world.settle();
        most = most.max(world.reactors[0].output(a.number).unwrap().len());
        seen.extend(xids(&world.replies(a)));
        world.turn(0, Some((a.number, &[])));
    }
    assert_eq!(seen, (0..660).collect::<Vec<_>>());
    assert!(most <= OUTPUT_SOFT_MAX + 33 * 101_000, "{most} bytes wait");
}

fn multi_read(path: &str, times: usize) -> Raw {
    let mut body = Vec::new();
    for _ in 0..times {
        MultiHeader { op: OpCode::GET_DATA.0, done: false, err: -1 }.encode(&mut body);
        PathWatchRequest { path: Some(path.into()), watch: false }.encode(&mut body);
    }
    MULTI_END.encode(&mut body);
    Raw(body)
}

#[test]
fn bounded_a_multi_read_that_names_a_large_node_again_and_again_is_refused() {
    let (mut world, a) = with_a_node_of(1_000_000);
    world.send(a, 3, OpCode::MULTI_READ, &multi_read("/a", 10));
    let replies = world.replies(a);
    assert!(replies[0].err == ErrorCode::OK && replies[0].body.len() > 10_000_000);
    world.send(a, 4, OpCode::MULTI_READ, &multi_read("/a", 100));
    world.send(a, 5, OpCode::PING, &Raw(Vec::new()));
    let replies = world.replies(a);
    assert_eq!((replies[0].err, replies[0].body.len(), replies.len()), (ErrorCode::BAD_ARGUMENTS, 0, 2));
}

/// The client takes whatever there is, again and again. Returns how many bytes waited at most.
fn takes_twenty_answers(world: &mut World, a: Client) -> usize {
    let (mut seen, mut most) = (Vec::new(), 0);
    for _ in 0..100 {
        world.settle();
        most = most.max(world.reactors[0].output(a.number).unwrap().len());
        seen.extend(xids(&world.replies(a)));
        world.turn(0, Some((a.number, &[])));
    }
    assert_eq!(seen, (0..20).collect::<Vec<_>>());
    most
}

#[test]
fn bounded_multi_reads_in_front_of_writes_travel_one_at_a_time() {
    let (mut world, a) = with_a_node_of(1_000_000);
    for xid in 0..10 {
        world.set(a, 2 * xid, "/missing", b"");
        world.send(a, 2 * xid + 1, OpCode::MULTI_READ, &multi_read("/a", 5));
    }
    let most = takes_twenty_answers(&mut world, a);
    assert!(most < 11_000_000, "{most} bytes wait");
}

#[test]
fn bounded_long_listings_in_front_of_writes_travel_one_at_a_time() {
    let (mut world, a) = with_a_node_of(0);
    for n in 0..11 {
        world.create(a, 100 + n, &format!("/a/{n}{}", "x".repeat(100_000)), 0);
        world.settle();
        world.replies(a);
    }
    for xid in 0..10 {
        world.set(a, 2 * xid, "/missing", b"");
        let list = PathWatchRequest { path: Some("/a".into()), watch: false };
        world.send(a, 2 * xid + 1, OpCode::GET_CHILDREN, &list);
    }
    let most = takes_twenty_answers(&mut world, a);
    assert!(most < 2_300_000, "{most} bytes wait");
}

/// It was held back, and gave up before it had an answer: a client that ends often does. Its locks must not outlive it.
#[test]
fn the_end_of_a_session_is_heard_whatever_its_client_left_in_front_of_it() {
    for (limit, throttle) in [(1, 0), (1_000, 0), (1_000, 1)] {
        let mut world = World::with(|settings| {
            (settings.outstanding_max, settings.throttle.max_requests) = (limit, throttle);
        });
        let client = world.connect(0);
        world.create(client, 1, "/lock", 1);
        world.settle();
        (2..4).for_each(|xid| world.set(client, xid, "/lock", b"held"));
        (4..100).for_each(|xid| world.get(client, xid, "/lock", false));
        world.send_body(
            client,
            &crate::wire::proto::records::RequestHeader { xid: 100, op: OpCode::CLOSE_SESSION.0 }.to_bytes(),
        );
        assert!(!world.reactors[0].can_resume(client.number, 9), "it is held back");
        world.reactors[0].left(client.number);
        assert!(world.reactors[0].can_resume(client.number, 9));
        world.turn(0, Some((client.number, &[])));
        world.settle();
        assert!(
            world.pipeline.gate.read(|tree| tree.get("/lock").is_none() && tree.sessions().is_empty()),
            "{limit}, {throttle}"
        );
    }
}

/// The shell sends what is there once more before it closes.
#[test]
fn nothing_is_said_behind_the_end_of_a_connection() {
    let (mut world, a) = with_a_node_of(10);
    let mut requests = Vec::new();
    let check = PathModeRequest { path: Some("/a".into()), mode: 3 };
    let delete = PathVersionRequest { path: Some("/missing".into()), version: -1 };
    put_request(&mut requests, 3, OpCode::DELETE, &delete);
    put_request(&mut requests, 4, OpCode::CHECK_WATCHES, &check);
    put_request(&mut requests, 5, OpCode::DELETE, &delete);
    requests.extend_from_slice(&[0xff; 4]);
    world.turn(0, Some((a.number, &requests)));
    assert_eq!(world.closed, [(0, a.number)], "no frame is of that length");
    world.settle();
    assert!(world.replies(a).is_empty());
}
