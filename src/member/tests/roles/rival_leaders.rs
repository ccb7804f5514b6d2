//! Two members that have each won an election.

use super::*;
use crate::consensus::election::{Notification, PeerState, Vote};

fn hear_leading(world: &mut World, from: ServerId, epoch: i64) {
    let vote = Vote { leader: from, zxid: Zxid::ZERO, round: 1, epoch };
    let notification = Notification::new(PeerState::Leading, vote, servers(&[1, 2, 3], &[], 0).as_str());
    world.input(Input::Vote { from, notification, extension: None });
}

/// The recipients of LEADING notifications since the last call.
fn announcements(world: &mut World) -> Vec<ServerId> {
    let recipient = |output: Output| match output {
        Output::SendVote { to, notification, .. } if notification.state == PeerState::Leading => Some(to),
        _ => None,
    };
    world.outputs.drain(..).filter_map(recipient).collect()
}

fn waiting_leader() -> World {
    Setup::ensemble(&[1, 2, 3], &[]).lead()
}

#[test]
fn a_leader_announces_itself_every_second_until_a_quorum_is_connected() {
    let mut world = waiting_leader();
    for _ in 0..2 {
        world.advance(950);
        assert!(announcements(&mut world).is_empty());
        world.advance(50);
        assert_eq!(announcements(&mut world), [2, 3]);
    }

    world.greet(2, kind::FOLLOWERINFO);
    world.advance(3_000);
    assert!(announcements(&mut world).is_empty());
}

#[test]
fn only_the_leader_of_a_later_epoch_answers_an_announcement() {
    for (mut world, epoch, answers) in [
        (World::leader(), 0, true),
        (World::leader(), 1, false),
        (World::leader(), 2, false),
        (World::follower(), 0, false),
    ] {
        world.outputs.clear();
        hear_leading(&mut world, 3, epoch);
        assert_eq!(announcements(&mut world) == [3], answers, "epoch {epoch}");
    }
}

#[test]
fn a_leader_without_followers_gives_way_only_to_a_voter_that_leads_a_later_epoch() {
    for (rival, epoch, steps_down) in [(3, 1, true), (3, 0, false), (9, 1, false)] {
        let mut world = waiting_leader();
        hear_leading(&mut world, rival, epoch);
        world.advance(1_000);
        assert_eq!(world.member.role.leading().is_none(), steps_down, "server.{rival} in epoch {epoch}");
    }
}

#[test]
fn a_leader_whose_followers_are_slow_keeps_waiting() {
    let mut world = waiting_leader();
    world.advance(TIMES.init_ms - 1);
    world.join(2, kind::FOLLOWERINFO);
    assert_eq!(world.status.mode, Mode::Leading);
}

#[test]
fn a_leader_with_a_connected_quorum_ignores_a_rival() {
    let mut world = waiting_leader();
    hear_leading(&mut world, 3, 1);
    world.advance(999);
    world.greet(2, kind::FOLLOWERINFO);
    world.advance(3_000);
    assert!(world.member.role.leading().is_some());
}
