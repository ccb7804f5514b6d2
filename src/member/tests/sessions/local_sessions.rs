//! Local sessions and read-only mode.

use super::*;
use crate::consensus::election;

fn with_local_sessions(upgrades_sessions: bool) -> Setup {
    Setup { local_sessions: true, upgrades_sessions, ..Setup::ensemble(&[1], &[]) }
}

/// Ends the role of a sole voter. Its election gets a second voter, or it would lead again at once.
fn lose_quorum(world: &mut World) {
    let voters = election::Membership::parse(servers(&[1, 2], &[], 0).as_bytes()).unwrap();
    world.quorum().election.install(voters, Zxid::ZERO, 0, 0, &mut Vec::new());

    world.member.ending = Some(Ending { why: "the test ends the role".into(), pause_ms: 0 });
    world.input(Input::Timeout);
}

/// A member of three that has found no leader for as long as read-only mode waits.
fn without_a_leader(mut setup: Setup) -> World {
    (setup.servers, setup.member.read_only_after_ms) = (Some(servers(&[1, 2, 3], &[], 0)), Some(2_000));
    let mut world = setup.start();
    world.advance(1_999);
    assert_eq!(world.status.mode, Mode::Looking);
    world.advance(1);
    world
}

fn read_only(setup: Setup) -> World {
    let world = without_a_leader(setup);
    assert_eq!(world.status.mode, Mode::ReadOnly);
    world
}

/// The error of the client's only outstanding request.
fn only_error(world: &mut World, client: Client) -> ErrorCode {
    world.settle();
    let [(_, error)] = world.results(client)[..] else { panic!("not exactly one reply") };
    error
}

fn ephemeral_in_multi() -> Raw {
    multi(OpCode::CREATE, [create_request("/in-multi", 1)])
}

#[test]
fn a_local_session_opens_and_closes_without_a_transaction() {
    let mut world = with_local_sessions(true).lead();
    let (client, answer) = world.handshake(0, Some(false));
    assert_eq!(answer.len(), 41, "a session");
    assert_eq!((world.tree().zxid(), world.tree().sessions().len()), (Zxid::new(1, 0), 0));
    world.create(client, 1, "/a", 0);
    assert_eq!(only_error(&mut world, client), ErrorCode::OK);
    world.set(client, 2, "/a", b"1");
    world.close_session(client, 3);
    world.settle();
    assert_eq!(xids(&world.replies(client)), [2, 3], "the close waits for the earlier write");
    assert!(world.is_closed(client));
    assert_eq!(world.tree().zxid(), Zxid::new(1, 2), "the close takes no transaction either");
    let (_, again) = world.handshake(session_of(&answer), Some(false));
    assert_eq!(session_of(&again), 0, "the session is closed");
}

#[test]
fn the_first_ephemeral_makes_a_local_session_global() {
    for multi in [false, true] {
        let mut world = with_local_sessions(true).lead();
        let (client, answer) = world.handshake(0, Some(false));
        match multi {
            false => world.create(client, 1, "/e", 1),
            true => world.send(client, 1, OpCode::MULTI, &ephemeral_in_multi()),
        }
        assert_eq!(only_error(&mut world, client), ErrorCode::OK);
        assert_eq!(
            (world.tree().zxid(), world.tree().sessions().len()),
            (Zxid::new(1, 2), 1),
            "createSession comes first"
        );
        let owner = world.shared.read(|tree| tree.ephemeral_owners().next());
        assert_eq!(owner, Some(session_of(&answer)));
        let (again, resumed) = world.handshake(session_of(&answer), Some(false));
        assert_eq!(session_of(&resumed), session_of(&answer));
        world.close_session(again, 2);
        world.settle();
        assert_eq!((world.tree().zxid(), world.tree().sessions().len()), (Zxid::new(1, 3), 0));
        assert_eq!(world.tree().ephemeral_count(), 0);
    }
}

#[test]
fn without_upgrading_an_ephemeral_is_refused() {
    let mut world = with_local_sessions(false).lead();
    let (client, _) = world.handshake(0, Some(false));
    world.create(client, 1, "/e", 1);
    assert_eq!(only_error(&mut world, client), ErrorCode::EPHEMERAL_ON_LOCAL_SESSION);
    assert_eq!(world.tree().zxid(), Zxid::new(1, 1), "like every refused write, it takes a zxid");
    world.send(client, 2, OpCode::MULTI, &ephemeral_in_multi());
    world.settle();
    let replies = world.replies(client);
    let error = ErrorCode::EPHEMERAL_ON_LOCAL_SESSION.0.to_be_bytes();
    assert!(replies[0].body.windows(4).any(|bytes| bytes == error), "{replies:?}");
    world.create(client, 3, "/p", 0);
    assert_eq!(only_error(&mut world, client), ErrorCode::OK);
    assert_eq!(world.tree().sessions().len(), 0);
}

#[test]
fn a_local_session_is_resumed_and_expired_by_its_own_server() {
    let mut world = with_local_sessions(true).lead();
    let (first, answer) = world.handshake(0, Some(false));
    let session = session_of(&answer);
    let (second, resumed) = world.handshake(session, Some(false));
    assert_eq!(session_of(&resumed), session);
    world.wake();
    assert!(world.is_closed(first) && !world.is_closed(second), "a session has one connection");
    assert_eq!(session_of(&world.handshake(session + 1, Some(false)).1), 0, "an unknown session");
    world.advance(6_000);
    world.wake();
    assert!(world.is_closed(second));
    let (_, late) = world.handshake(session, Some(false));
    assert_eq!(session_of(&late), 0);
    assert_eq!(world.tree().zxid(), Zxid::new(1, 0));
}

#[test]
fn local_sessions_expire_in_one_sweep_however_many_are_due() {
    let mut world = with_local_sessions(false).lead();
    let (client, _) = world.handshake(0, None);
    (1..=2_500).for_each(|id| drop(world.member.clients.engine.local_sessions.track(id, 60_000, 0)));
    world.advance(59_000);
    world.wake();
    assert!(world.is_closed(client));
    assert_eq!(world.member.clients.engine.local_sessions.len(), 2_500);
    world.advance(2_500);
    assert!(world.member.clients.engine.local_sessions.is_empty());
}

#[test]
fn a_follower_closes_a_local_session_after_its_forwarded_writes() {
    let mut follower = Setup { local_sessions: true, ..Setup::ensemble(&[1, 2, 3], &[]) }.follow();
    let (client, _) = follower.handshake(0, None);
    follower.send(client, 1, OpCode::SYNC, &PathRequest { path: Some("/".into()) });
    follower.close_session(client, 2);
    follower.wake();
    assert_eq!(follower.results(client), []);
    follower.leader_sends(kind::SYNC, Zxid::ZERO, &[]);
    follower.wake();
    assert_eq!(follower.results(client), [(1, ErrorCode::OK), (2, ErrorCode::OK)]);
    assert!(follower.is_closed(client) && follower.member.clients.engine.local_sessions.is_empty());
}

#[test]
fn read_only_mode_accepts_only_read_only_clients_and_refuses_writes() {
    let mut world = read_only(with_local_sessions(true));
    for refused in [None, Some(false)] {
        let (client, answer) = world.handshake(0, refused);
        assert!(answer.is_empty() && world.is_closed(client), "{refused:?}");
    }
    let (client, answer) = world.handshake(0, Some(true));
    assert_eq!((answer.len(), answer[40]), (41, 1), "the response has the readOnly flag");
    world.get(client, 1, "/", false);
    world.create(client, 2, "/a", 0);
    world.set(client, 3, "/a", b"1");
    world.send(client, 4, OpCode::SYNC, &PathRequest { path: Some("/".into()) });
    world.send(client, 5, OpCode::MULTI, &ephemeral_in_multi());
    world.send(client, -2, OpCode::PING, &Raw(Vec::new()));
    world.close_session(client, 6);
    world.settle();
    let replies = world.replies(client);
    let found: Vec<_> = replies.iter().map(|reply| (reply.xid, reply.err.0)).collect();
    assert_eq!(found, [(1, 0), (2, -119), (3, -119), (4, -119), (5, -119), (-2, 0), (6, 0)]);
    assert!(world.is_closed(client));
    assert_eq!((world.tree().zxid(), world.tree().sessions().len()), (Zxid::ZERO, 0));
}

#[test]
fn read_only_mode_opens_no_session_unless_sessions_are_local() {
    let mut world = read_only(Setup::ensemble(&[1, 2, 3], &[]));
    let (client, answer) = world.handshake(0, Some(true));
    assert_eq!(answer, [&16i32.to_bytes()[..], &[0; 12], &(-119i32).to_bytes()].concat());
    assert!(world.is_closed(client));
    // A session that other members may know is not reported as expired.
    let (client, answer) = world.handshake(0x1_0000_0000_0007, Some(true));
    assert!(answer.is_empty() && world.is_closed(client));
}

#[test]
fn read_only_mode_resumes_no_global_session_and_ends_with_an_election() {
    let mut world = with_local_sessions(true).with(|setup| setup.member.read_only_after_ms = Some(100)).lead();
    let (client, answer) = world.handshake(0, Some(true));
    assert_eq!(answer[40], 0, "there is a leader");
    world.create(client, 1, "/e", 1);
    assert_eq!(only_error(&mut world, client), ErrorCode::OK);
    lose_quorum(&mut world);
    assert_eq!(world.member.role.history().newest(), z(2));
    world.advance(100);
    world.wake();
    assert_eq!(world.status.mode, Mode::ReadOnly);
    let (refused, silence) = world.handshake(session_of(&answer), Some(true));
    assert!(silence.is_empty() && world.is_closed(refused));
    let (reader, _) = world.handshake(0, Some(true));
    assert!(!world.is_closed(reader));
    world.elect(1);
    world.wake();
    assert!(world.status.mode == Mode::Leading && world.is_closed(reader));
    assert_eq!(session_of(&world.handshake(session_of(&answer), Some(true)).1), session_of(&answer));
}

#[test]
fn read_only_mode_accepts_a_client_that_has_seen_the_start_of_an_idle_epoch() {
    let mut world = with_local_sessions(true).with(|setup| setup.member.read_only_after_ms = Some(100)).lead();
    lose_quorum(&mut world);
    world.advance(100);
    world.wake();
    assert_eq!(world.status.mode, Mode::ReadOnly);
    for (seen, is_refused) in [(z(0), false), (z(1), true)] {
        let client = world.open(0);
        world.send_body(client, &[connect_request(0, seen.0), true.to_bytes()].concat());
        world.settle();
        assert_eq!(world.is_closed(client), is_refused, "{seen}");
    }
}

/// A fuzzy snapshot holds parts of transactions that have not arrived.
#[test]
fn read_only_mode_does_not_serve_an_incomplete_snap_sync() {
    for (is_partial, mode) in [(true, Mode::Looking), (false, Mode::ReadOnly)] {
        assert_eq!(without_a_leader(Setup { is_partial, ..with_local_sessions(false) }).status.mode, mode);
    }
}
