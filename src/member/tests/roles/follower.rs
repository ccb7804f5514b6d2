//! What a follower or an observer guarantees its clients, and what a follower relays for its observers.

use super::*;
use crate::state::engine::ConnectionKey;

/// The link, and the server id, of an observer.
const OBSERVER: LinkId = 7;

fn observer_master() -> World {
    let mut follower = World::follower();
    follower.join(OBSERVER, kind::OBSERVERINFO);
    follower
}

/// The observer forwards a create. Returns whether it is relayed unchanged, and the xid that the leader gets.
fn relay(follower: &mut World, xid: i32) -> (bool, i32) {
    let data = forwarded(SESSION, xid, OpCode::CREATE, &create_request("/lock", 0));
    follower.peer_sends(OBSERVER, kind::REQUEST, Zxid(-1), &data);
    let relayed = follower.leader_reads(kind::REQUEST);
    (relayed == data, i32::from_be_bytes(relayed[8..12].try_into().unwrap()))
}

fn propose_session(follower: &mut World) {
    let txn = Txn::CreateSession { timeout_ms: TIMEOUT_MS };
    follower.leader_sends_txn(kind::PROPOSAL, 1, 0, OpCode::CREATE_SESSION, txn);
}

/// Operators alert on `zk_outstanding_requests`, and `globalOutstandingLimit` applies to it.
#[test]
fn a_request_is_outstanding_once_and_only_on_the_server_of_its_client() {
    let mut follower = World::follower();
    let client = follower.resume(0);
    follower.create(client, 1, "/a", 0);
    follower.leader_sends_create(kind::PROPOSAL, 1, 1, "/a");
    follower.create(client, 2, "/b", 0);
    assert_eq!(follower.outstanding(), 2);
    follower.leader_commits(1);
    assert_eq!(follower.outstanding(), 1);
    follower.leader_sends_create(kind::PROPOSAL, 2, 2, "/b");
    follower.leader_sends_create(kind::PROPOSAL, 3, 9, "/by-another-member");
    follower.leader_commits(2);
    assert_eq!(follower.outstanding(), 0);
}

/// Many clients restart their xids with each connection.
#[test]
fn order_2_a_resumed_session_does_not_get_the_reply_to_an_older_request() {
    let mut follower = World::follower();
    follower.leader_sends_create(kind::PROPOSAL, 1, 1, "/lock");
    let client = follower.resume(1);
    follower.create(client, 1, "/lock", 0);
    follower.get(client, 2, "/lock", false);
    follower.leader_commits(1);
    assert_eq!(follower.results(client), []);
    follower.leader_sends_txn(kind::PROPOSAL, 2, 1, OpCode::ERROR, Txn::Error { err: ErrorCode::NODE_EXISTS.0 });
    follower.leader_commits(2);
    assert_eq!(follower.results(client), [(1, ErrorCode::NODE_EXISTS), (2, ErrorCode::OK)]);
}

/// An observer learns of a transaction when it is committed, which may be after the client has connected.
#[test]
fn order_2_a_session_on_an_observer_does_not_get_the_reply_to_an_older_request() {
    let mut observer = World::observer();
    let client = observer.resume(1);
    observer.create(client, 1, "/lock", 0);
    observer.leader_sends_create(kind::INFORM, 1, 1, "/lock");
    observer.settle();
    assert_eq!(observer.results(client), []);
    observer.leader_sends_txn(kind::INFORM, 2, 1, OpCode::ERROR, Txn::Error { err: ErrorCode::NODE_EXISTS.0 });
    observer.settle();
    assert_eq!(observer.results(client), [(1, ErrorCode::NODE_EXISTS)]);
}

#[test]
fn order_2_a_resumed_session_reads_after_its_writes_through_every_member() {
    let mut follower = World::follower();
    let first = follower.resume(0);
    follower.create(first, 1, "/here", 0);
    follower.leader_sends_create(kind::PROPOSAL, 1, 1, "/here");
    follower.leader_sends_create(kind::PROPOSAL, 2, 1, "/elsewhere");
    let second = follower.resume(2);
    follower.get(second, 1, "/elsewhere", false);
    follower.leader_commits(1);
    assert_eq!(follower.results(second), []);
    follower.leader_commits(2);
    assert_eq!(follower.results(second), [(1, ErrorCode::OK)]);
}

/// An observer serves a session once it is committed, while the disk of its follower may be stalled.
#[test]
fn a_session_that_an_observer_touches_is_reported_before_its_creation_is_applied() {
    let mut follower = observer_master();
    let reported = |follower: &mut World| {
        follower.peer_sends(OBSERVER, kind::PING, z(0), &touch(SESSION));
        follower.leader_sends(kind::PING, z(0), &[]);
        follower.leader_reads(kind::PING)
    };
    assert!(reported(&mut follower).is_empty(), "an unknown session");
    propose_session(&mut follower);
    assert_eq!(reported(&mut follower), touch(SESSION));
}

/// A Java leader accepts no more than 174,000 in one packet.
#[test]
fn many_sessions_are_reported_in_several_packets() {
    let mut follower = World::follower();
    let engine = &mut follower.member.clients.engine;
    for id in 1..=25_000 {
        engine.sessions.track(id, 4000, 0);
        engine.sessions.bind(id, ConnectionKey { reactor: 0, number: 1 });
    }
    follower.leader_sends(kind::PING, z(0), &[]);
    let mut seen = std::collections::HashSet::new();
    for expected in [10_000, 10_000, 5_000] {
        let data = follower.leader_reads(kind::PING);
        assert_eq!(data.len(), expected * 12);
        seen.extend(data.chunks(12).map(<[u8]>::to_vec));
    }
    assert_eq!(seen.len(), 25_000);
}

#[test]
fn order_2_a_session_may_move_between_observers_before_its_creation_is_applied() {
    let (mut follower, other) = (observer_master(), OBSERVER + 1);
    follower.join(other, kind::OBSERVERINFO);
    follower.peer_sends(other, kind::REVALIDATE, Zxid(-1), &touch(SESSION));
    propose_session(&mut follower);
    follower.leader_revalidates(1);
    follower.leader_commits(1);
    assert!(!relay(&mut follower, 1).0, "a request of the abandoned connection is relayed");
}

/// The leader sees both as requests of the follower, so it cannot tell that the session has moved.
#[test]
fn order_2_a_follower_refuses_requests_of_a_session_that_moves_between_it_and_its_observer() {
    let mut follower = observer_master();
    propose_session(&mut follower);
    follower.leader_commits(1);
    assert_eq!(relay(&mut follower, 1), (true, 1));
    let client = follower.resume(1);
    let (is_unchanged, other) = relay(&mut follower, 2);
    assert!(!is_unchanged, "a placeholder is sent instead");
    follower.create(client, 2, "/lock", 0);
    follower.leader_reads(kind::REQUEST);
    follower.leader_sends_txn(kind::PROPOSAL, 2, other, OpCode::ERROR, Txn::Error { err: ErrorCode::BAD_ARGUMENTS.0 });
    follower.leader_sends_create(kind::PROPOSAL, 3, 2, "/lock");
    follower.leader_commits(2);
    assert_eq!(follower.results(client), []);
    follower.leader_commits(3);
    assert_eq!(follower.results(client), [(2, ErrorCode::OK)]);
    // The session moves back, while the reactor still has requests of the connection here.
    follower.peer_sends(OBSERVER, kind::REVALIDATE, Zxid(-1), &touch(SESSION));
    assert_eq!(follower.leader_reads(kind::REVALIDATE), touch(SESSION));
    follower.submit_late(client, SESSION, 3, OpCode::CREATE, &create_request("/late", 0));
    assert_eq!(relay(&mut follower, 4), (true, 4), "the late create was not forwarded");
    follower.submit_late(client, SESSION, 5, OpCode::CLOSE_SESSION, &Raw(Vec::new()));
    assert_eq!(follower.leader_reads(kind::REQUEST)[12..16], OpCode::CLOSE_SESSION.0.to_bytes());
    follower.wake();
    assert!(follower.is_closed(client));
}

/// They would take effect after newer writes through another member.
#[test]
fn order_2_requests_of_older_connections_are_dropped_once_a_resume_has_begun() {
    for was_connected in [true, false] {
        let mut follower = observer_master();
        let old = was_connected.then(|| follower.resume(0));
        follower.begin_resume(Zxid::ZERO);
        if let Some(old) = old {
            follower.submit_late(old, SESSION, 3, OpCode::CREATE, &create_request("/late", 0));
        }
        let (_, xid) = relay(&mut follower, 4);
        assert!(xid != 3 && xid != 4, "{xid}");
    }
}

/// Between its two attempts, the client has written through another member.
#[test]
fn order_2_the_answer_to_an_older_revalidation_does_not_complete_a_handshake() {
    let mut follower = World::follower();
    follower.begin_resume(Zxid::ZERO);
    let client = follower.begin_resume(Zxid::ZERO);
    follower.leader_revalidates(0);
    assert!(follower.raw(client).is_empty());
    follower.leader_sends_create(kind::PROPOSAL, 1, 1, "/elsewhere");
    follower.leader_revalidates(1);
    assert_eq!(follower.raw(client).len(), 40);
    follower.get(client, 1, "/elsewhere", false);
    assert_eq!(follower.results(client), []);
    follower.leader_commits(1);
    assert_eq!(follower.results(client), [(1, ErrorCode::OK)]);
}

#[test]
fn a_resuming_client_is_disconnected_when_its_session_moves_to_an_observer() {
    let mut follower = observer_master();
    let client = follower.begin_resume(Zxid::ZERO);
    follower.peer_sends(OBSERVER, kind::REVALIDATE, Zxid(-1), &touch(SESSION));
    follower.wake();
    assert!(follower.is_closed(client));
}

/// A leader may still propose after it has designated its successor, whose log this one must not get ahead of.
#[test]
fn no_packet_of_a_batch_is_processed_after_the_role_ends() {
    let mut follower = World::follower();
    let link = follower.leader_link();
    let packets = vec![Packet::bare(kind::REVALIDATE, z(0)), Packet::bare(kind::PING, z(0))];
    follower.input(Input::Packets { link, packets });
    assert_eq!((follower.status.mode, follower.peer_reads(link, kind::PING)), (Mode::Looking, None));
}

/// Otherwise they would believe that they hold locks which other clients have by now.
#[test]
fn a_stalled_follower_disconnects_its_clients_before_their_sessions_expire() {
    // In the first case, the stall began before this role did.
    for (began_ms, stalled_ms, is_closed) in [(-4_000, 5_000, false), (0, 2_999, false), (0, 3_000, true)] {
        let mut follower = World::follower();
        let client = follower.resume(0);
        follower.stall.begins(began_ms);
        follower.advance(began_ms + stalled_ms);
        follower.wake();
        assert_eq!((follower.status.mode, follower.is_closed(client)), (Mode::Following, is_closed), "{began_ms}");
        assert_eq!(follower.leader_reads(kind::PING), touch(SESSION), "the leader is told unasked");
    }
}

/// A leader reports the start of its epoch before any write. In an idle ensemble, its clients could not move otherwise.
#[test]
fn a_client_that_has_seen_the_start_of_the_epoch_is_not_ahead() {
    let mut follower = World::follower();
    for (seen, is_closed) in [(z(0), false), (z(1), true)] {
        let client = follower.begin_handshake(0, 0, seen.0);
        assert_eq!(follower.is_closed(client), is_closed, "{seen}");
    }
}

/// Other clients do not get that zxid, because Java followers would then refuse them.
#[test]
fn monotone_a_client_that_has_seen_the_start_of_the_epoch_gets_no_earlier_zxid() {
    for seen in [Zxid::ZERO, z(0)] {
        let mut follower = World::follower();
        let client = follower.begin_resume(seen);
        follower.leader_revalidates(0);
        follower.raw(client);
        let root = Some(&b"/"[..]).to_bytes();
        let ask = |xid: i32, op: OpCode, record: &[u8]| [&xid.to_bytes(), &op.0.to_bytes(), record].concat();
        follower.get(client, 1, "/none", false);
        follower.send_body(client, &ask(2, OpCode::CHECK_WATCHES, &[root.clone(), 3i32.to_bytes()].concat()));
        follower.send_body(client, &ask(3, OpCode::SYNC, &root));
        // This read is submitted with the next write.
        follower.get(client, 4, "/none", false);
        follower.create(client, 5, "/a", 0);
        follower.leader_sends(kind::SYNC, Zxid::ZERO, &[]);
        follower.leader_sends_create(kind::PROPOSAL, 1, 5, "/a");
        follower.leader_commits(1);
        let zxids: Vec<_> = follower.replies(client).iter().map(|reply| Zxid(reply.zxid)).collect();
        assert_eq!(zxids, [seen, seen, seen, seen, z(1)]);
    }
}

#[test]
fn bounded_a_follower_stops_reading_proposals_while_its_log_is_behind() {
    let mut follower = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.member.unlogged_bytes_max = 100).follow();
    follower.leader_sends_create(kind::PROPOSAL, 1, 1, "/a");
    assert!(follower.member.wants_packets());
    follower.leader_sends_create(kind::PROPOSAL, 2, 2, "/b");
    assert!(!follower.member.wants_packets());
    follower.fsync();
    assert!(follower.member.wants_packets());
}
