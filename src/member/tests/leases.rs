//! Leases on followers, observers and leaders, with and without the peer extension.

use super::*;
use crate::consensus::extension::{Extension, Field, Heartbeat};

fn ping(world: &mut World, client: Client) -> bool {
    world.send(client, -2, OpCode::PING, &Raw(Vec::new()));
    world.wake();
    !world.replies(client).is_empty()
}

fn follower_with_client() -> (World, Client) {
    let mut world = World::extended_follower();
    let client = world.resume(0);
    world.confirm_heartbeats(200);
    (world, client)
}

#[test]
fn lease_1_a_follower_that_only_receives_withholds_replies_and_then_closes() {
    let (mut world, client) = follower_with_client();
    for (answers, is_closed) in [(true, false), (false, false), (false, true)] {
        world.advance(1_000);
        world.leader_sends(kind::PING, z(0), &[]);
        assert_eq!((ping(&mut world, client), world.is_closed(client)), (answers, is_closed), "{}", world.now_ms);
    }
}

#[test]
fn a_renewal_delivers_what_was_withheld() {
    let (mut world, client) = follower_with_client();
    world.advance(2_000);
    assert!(!ping(&mut world, client));
    world.confirm_heartbeats(200);
    assert_eq!((xids(&world.replies(client)), world.is_closed(client)), (vec![-2], false));
}

#[test]
fn lease_1_a_leader_without_a_quorum_renews_nothing() {
    let (mut world, client) = follower_with_client();
    world.advance(2_000);
    let confirmation = Field::Confirmation { sent_ms: world.now_ms, quorum_age_ms: 2_000 };
    world.peer_extends(world.leader_link(), vec![confirmation]);
    assert!(!ping(&mut world, client));
    assert_eq!(world.member.health(world.now()).read_age_ms, Some(2_000));
}

#[test]
fn a_silent_client_is_released_but_stays_connected_until_its_session_ends() {
    for has_ended in [false, true] {
        let (mut world, client) = follower_with_client();
        assert!(world.confirm_heartbeats(4_400).contains(&Field::Releases(vec![SESSION])));
        assert!(!ping(&mut world, client) && !world.is_closed(client));
        world.advance(200);
        assert!(world.peer_reads_fields(world.leader_link()).contains(&Field::Claims(vec![SESSION])));
        world.peer_extends(world.leader_link(), Vec::from_iter(has_ended.then(|| Field::Refusals(vec![SESSION]))));
        world.confirm_heartbeats(200);
        assert_eq!(world.replies(client).is_empty(), has_ended);
    }
}

#[test]
fn lease_1_under_a_stock_leader_the_connection_lasts_while_probes_are_answered() {
    for answers in [true, false] {
        let mut world = World::follower();
        let client = world.resume(0);
        for _ in 0..8 {
            world.advance(500);
            world.leader_sends(kind::PING, z(0), &[]);
            for _ in 0..std::mem::take(&mut world.probes) * usize::from(answers) {
                world.leader_sends(kind::REVALIDATE, Zxid(-1), &[0; 9]);
            }
            ping(&mut world, client);
        }
        assert_eq!(world.is_closed(client), !answers);
        assert_eq!(world.peer_reads_fields(world.leader_link()), []);
    }
}

#[test]
fn lease_1_a_leader_answers_its_clients_only_while_a_quorum_answers_it() {
    let mut world = World::leader();
    let client = world.connect_with_quorum();
    world.advance(2_000);
    assert!(!ping(&mut world, client));
    world.answer_pings(2);
    assert_eq!(xids(&world.replies(client)), [-2]);
}

#[test]
fn lease_1_a_claimed_session_lives_for_its_timeout_after_the_last_heartbeat() {
    for (releases, disconnects) in [(false, false), (false, true), (true, false)] {
        let mut world = World::sole_leader();
        world.join(4, kind::OBSERVERINFO);
        world.peer_sends(4, kind::REQUEST, Zxid(-1), &forwarded(SESSION, 0, OpCode::CREATE_SESSION, &TIMEOUT_MS));
        world.peer_extends(4, vec![Field::Claims(vec![SESSION, 99])]);
        assert!(world.peer_reads_fields(4).contains(&Field::Refusals(vec![99])));
        let lives_after = |world: &mut World, ms| {
            world.fsync();
            world.advance(ms);
            world.fsync();
            world.tree().sessions().contains_key(&SESSION)
        };
        assert!(lives_after(&mut world, 3_000));
        world.peer_sends(4, kind::PING, z(0), &[]);
        let last = if releases { Field::Releases(vec![SESSION]) } else { Field::Heartbeat(Heartbeat::default()) };
        world.peer_extends(4, vec![last]);
        if disconnects {
            world.peer_closes(4);
        }
        assert_eq!([lives_after(&mut world, 4_900), lives_after(&mut world, 1_200)], [!releases, false]);
    }
}

#[test]
fn a_leader_that_needs_no_follower_answers_held_clients_only_when_its_epoch_is_saved() {
    let mut world = World::sole_leader();
    let client = world.connect(0);
    world.member.ending = Some(role::Ending { why: String::new(), pause_ms: 0 });
    world.input(Input::Timeout);
    world.holds_jobs = true;
    world.elect(1);
    assert!(!ping(&mut world, client));
    world.holds_jobs = false;
    world.finish_job(Done::Saved);
    assert_eq!(xids(&world.replies(client)), [-2]);
}

#[test]
fn a_malformed_extension_packet_closes_only_its_link() {
    let mut world = World::leader();
    let cut = &Extension(vec![Field::Via(1)]).encode()[..10];
    world.peer_sends(2, crate::consensus::extension::PACKET, Zxid(-1), cut);
    assert!(world.has_output(|output| matches!(output, Output::Close { link: 2, why: Some(_) })));
    assert_eq!(world.status.mode, Mode::Leading);
}

#[test]
fn a_connection_whose_handshake_was_withheld_is_not_held() {
    let mut world = World::extended_follower();
    world.advance(2_000);
    let client = world.begin_resume(Zxid::ZERO);
    world.leader_revalidates(0);
    assert!(world.raw(client).is_empty());
    world.peer_closes(world.leader_link());
    world.wake();
    assert!(world.is_closed(client) && world.raw(client).is_empty());
}

#[test]
fn a_local_session_needs_no_lease_in_read_only_mode() {
    let setup = Setup::ensemble(&[1, 2, 3], &[]);
    let mut world = setup.with(|it| (it.local_sessions, it.member.read_only_after_ms) = (true, Some(3_500))).follow();
    let client = world.connect(0);
    let session = world.session(client);
    world.peer_closes(world.leader_link());
    world.advance(3_500);
    world.wake();
    assert_eq!(session_of(&world.handshake(session, Some(true)).1), session);
}

#[test]
fn a_client_that_a_paused_leader_disconnects_has_its_whole_timeout_to_return() {
    let mut world = World::sole_leader();
    let client = world.connect(0);
    let session = world.session(client);
    world.now_ms += 4_000;
    world.advance(4_900);
    world.settle();
    assert!(world.is_closed(client) && world.tree().sessions().contains_key(&session));
}

#[test]
fn lease_1_a_close_does_not_flush_a_handshake_reply_that_has_no_lease() {
    let mut world = World::leader();
    let first = world.connect_with_quorum();
    let session = world.session(first);
    world.advance(2_000);
    let second = world.begin_handshake(0, session, 0);
    world.input(Input::Abort);
    world.wake();
    assert!(world.is_closed(second) && world.raw(second).is_empty());
}

#[test]
fn f1_a_withheld_ping_is_not_answered_after_the_leader_is_lost() {
    let (mut world, client) = follower_with_client();
    world.advance(2_000);
    assert!(!ping(&mut world, client));
    let confirmation = Field::Confirmation { sent_ms: world.now_ms, quorum_age_ms: 0 };
    world.peer_extends(world.leader_link(), vec![confirmation]);
    world.peer_closes(world.leader_link());
    world.wake();
    assert!(!world.is_closed(client) && world.raw(client).is_empty());
}

#[test]
fn a_leader_expires_no_session_while_it_refuses_clients() {
    let mut world = World::leader();
    let client = world.connect_with_quorum();
    let session = world.session(client);
    for answers_rounds in [false, true] {
        for _ in 0..60 {
            world.advance(250);
            world.peer_sends(2, kind::PING, z(0), &[]);
            if answers_rounds {
                world.answer_pings(2);
            }
            if world.member.engine.sessions.standing(session) != crate::state::engine::Standing::Alive {
                return assert!(answers_rounds && !world.member.is_withdrawn());
            }
        }
        assert!(world.member.is_withdrawn(), "the leader has caught up, and the session does not expire");
    }
    panic!("the leader does not catch up");
}
