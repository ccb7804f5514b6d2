//! Silent leaders, slow disks and slow links: when a member acts, and when it must not.

use super::*;
use crate::consensus::election::{Notification, PeerState, Vote};
use crate::consensus::extension::{Extension, Field, LeaderReport, VoterReport};

fn voter_sends(world: &mut World, from: ServerId, state: PeerState, fields: Vec<Field>) {
    let vote = Vote { leader: 2, zxid: z(0), round: 1, epoch: 1 };
    let notification = Notification::new(state, vote, &servers(&[1, 2, 3], &[], 0));
    world.input(Input::Vote { from, notification, extension: Some(Extension(fields)) });
}

fn voter_reports(world: &mut World, from: ServerId, wants_election: bool, serving_epoch: i64) {
    let report = VoterReport { wants_election, serving_epoch, receives: vec![1] };
    voter_sends(world, from, PeerState::Observing, vec![Field::Voter(report)]);
}

fn is_sick(world: &World, member: ServerId, cause: Cause) -> bool {
    world.member.health(world.now()).sick.contains(&Sickness { member, cause })
}

#[test]
fn sick_1_a_follower_leaves_a_silent_leader_only_with_a_quorum_and_if_all_learners_have_leases() {
    for (silent_ms, agrees, is_replaceable, leaves) in
        [(1_200, true, true, true), (700, true, true, false), (4_000, false, true, false), (4_000, true, false, false)]
    {
        let mut world = World::extended_follower();
        let report = LeaderReport { is_replaceable, ..LeaderReport::default() };
        world.peer_extends(world.leader_link(), vec![Field::Leader(report)]);
        world.advance(silent_ms);
        voter_reports(&mut world, 3, agrees, 0);
        assert_eq!(world.status.mode == Mode::Looking, leaves, "{silent_ms} {agrees} {is_replaceable}");
    }
}

#[test]
fn sick_2_a_follower_blames_its_own_pause_on_itself() {
    let mut world = World::extended_follower();
    world.stall.wakes(world.now_ms, world.now_ms + 200, world.now_ms + 4_000);
    world.now_ms += 4_000;
    world.advance(0);
    voter_reports(&mut world, 3, true, 0);
    assert_eq!(world.status.mode, Mode::Following);
    assert_eq!(world.member.health(world.now()).sick, [Sickness { member: 1, cause: Cause::Pause }]);
}

#[test]
fn a_leader_that_flaps_is_replaced_and_one_with_hiccups_is_not() {
    for (silent_ms, leaves) in [(800, true), (300, false)] {
        let mut world = World::extended_follower();
        for _ in 0..10 {
            if world.status.mode == Mode::Following {
                world.confirm_heartbeats(0);
                world.advance(silent_ms);
                voter_reports(&mut world, 3, true, 0);
            }
        }
        assert_eq!(world.status.mode == Mode::Looking, leaves);
    }
}

#[test]
fn a_follower_returns_to_a_silent_leader_only_after_a_pause() {
    let mut world = World::extended_follower();
    world.advance(1_200);
    voter_reports(&mut world, 3, true, 0);
    for expected in [None, Some(2)] {
        voter_sends(&mut world, 3, PeerState::Following, Vec::new());
        voter_sends(&mut world, 2, PeerState::Leading, Vec::new());
        assert_eq!(world.member.elected(), expected);
        world.advance(2_200);
    }
}

#[test]
fn a_follower_without_round_trips_withdraws_only_if_another_member_serves() {
    for serving_epoch in [1, 0] {
        let mut world = World::extended_follower();
        for _ in 0..8 {
            world.leader_sends(kind::PING, z(0), &[]);
            voter_reports(&mut world, 3, false, serving_epoch);
            world.advance(500);
        }
        let client = world.begin_handshake(0, SESSION, 0);
        world.wake();
        assert!(is_sick(&world, 1, Cause::Link));
        assert_eq!((world.status.mode, world.is_closed(client)), (Mode::Following, serving_epoch > 0));
        world.confirm_heartbeats(1_600);
        assert_eq!(world.member.health(world.now()).withdrawn, None);
    }
}

#[test]
fn a_broken_election_link_is_blamed_on_the_member_that_reaches_no_other() {
    for (reporting, blamed) in [(&[2, 3][..], None), (&[2], Some(3)), (&[], Some(1))] {
        let mut world = World::extended_follower();
        for _ in 0..10 {
            reporting.iter().for_each(|from| voter_reports(&mut world, *from, false, 1));
            world.confirm_heartbeats(400);
        }
        let health = world.member.health(world.now());
        assert_eq!(health.sick, Vec::from_iter(blamed.map(|member| Sickness { member, cause: Cause::ElectionPort })));
        assert_eq!(health.election_peers.as_deref(), Some(reporting));
    }
}

#[test]
fn sick_3_a_follower_applies_commits_ahead_of_a_slow_log_and_records_nothing_ahead_of_it() {
    let mut world = World::extended_follower();
    world.leader_sends_create(kind::PROPOSAL, 1, 0, "/committed");
    world.leader_sends(kind::COMMIT, z(1), &[]);
    assert!(!world.has_node("/committed"));
    world.confirm_heartbeats(3_400);
    world.leader_sends_create(kind::PROPOSAL, 2, 0, "/proposed");
    assert!(world.has_node("/committed") && !world.has_node("/proposed") && is_sick(&world, 1, Cause::Disk));
    assert!(!world.tree().is_logged(z(1)) && !world.has_output(|output| matches!(output, Output::SaveCommitted(_))));
    assert_eq!(world.tree().last_logged(), Zxid::ZERO, "the scrubber expects no more");
    world.fsync();
    let acks = [(); 2].map(|()| world.peer_reads(world.leader_link(), kind::ACK).unwrap().zxid);
    assert_eq!((acks, world.tree().is_logged(z(1))), ([z(1), z(2)], true));
}

#[test]
fn a_long_sync_does_not_make_a_follower_apply_ahead_of_its_log() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).start();
    world.connect_to_leader();
    world.leader_sends(kind::LEADERINFO, z(0), &[]);
    world.leader_sends(kind::DIFF, Zxid::ZERO, &[]);
    world.leader_sends_create(kind::PROPOSAL, 1, 0, "/synced");
    world.leader_sends(kind::COMMIT, z(1), &[]);
    world.advance(400);
    world.fsync();
    world.finish_sync();
    world.advance(400);
    world.leader_sends_create(kind::PROPOSAL, 2, 0, "/unlogged");
    world.leader_sends(kind::COMMIT, z(2), &[]);
    assert!(world.has_node("/synced") && !world.has_node("/unlogged"));
}

#[test]
fn a_leader_hands_over_if_its_disk_hangs_and_those_of_a_quorum_do_not() {
    for others_log in [true, false] {
        let mut world = World::leader();
        world.join(3, kind::FOLLOWERINFO);
        world.begin_handshake(0, 0, 0);
        [2, 3].into_iter().filter(|_| others_log).for_each(|link| world.acknowledge(link));
        for _ in 0..20 {
            world.advance(200);
            [2, 3].into_iter().for_each(|link| world.answer_pings(link));
        }
        assert_eq!(world.status.mode != Mode::Leading, others_log);
    }
}

#[test]
fn sick_2_a_leader_whose_large_packet_is_still_arriving_is_not_silent() {
    let mut world = World::extended_follower();
    for _ in 0..10 {
        world.input(Input::Packets { link: world.leader_link(), packets: Vec::new() });
        world.advance(300);
        voter_reports(&mut world, 3, true, 0);
    }
    assert_eq!(world.status.mode, Mode::Following);
}

#[test]
fn reports_go_to_observers_with_the_extension_and_to_no_member_without_it() {
    let mut world = Setup::ensemble(&[1], &[4, 5]).lead();
    [4, 5].into_iter().for_each(|link| world.join(link, kind::OBSERVERINFO));
    world.peer_extends(4, vec![Field::Heartbeat(Default::default())]);
    world.outputs.clear();
    world.advance(900);
    let gets_report = |id| world.has_output(|output| matches!(output, Output::SendVote { to, .. } if *to == id));
    assert_eq!([1, 4, 5].map(gets_report), [false, true, false]);
}
