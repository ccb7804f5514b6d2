//! A leader and its learners: forwarded requests, sync permits, lost voters and the oracle.

use super::*;
use crate::consensus::election::{Notification, PeerState, Vote};
use crate::consensus::zab;

/// A Java follower forwards whatever its client sends. The client gets an error, and the follower stays connected.
#[test]
fn an_invalid_forwarded_request_is_refused_by_a_transaction() {
    let mut world = World::leader();
    for (op, body, counter) in [(OpCode::DELETE_CONTAINER, &b"\0\0\0\x02/a"[..], 1), (OpCode::CREATE_SESSION, b"", 2)] {
        world.peer_sends(2, kind::REQUEST, Zxid(-1), &forwarded(SESSION, 1, op, &Raw(body.to_vec())));
        let proposal = world.peer_reads(2, kind::PROPOSAL).unwrap();
        let op = TxnRecord::decode(&proposal.data.unwrap()).unwrap().header.op;
        assert_eq!((proposal.zxid, op), (z(counter), OpCode::ERROR.0));
    }
}

#[test]
fn order_2_a_write_on_the_earlier_link_of_an_observer_is_refused() {
    let mut world = Setup::ensemble(&[1], &[7]).lead();
    world.join(7, kind::OBSERVERINFO);
    world.peer_sends(7, kind::REQUEST, Zxid(-1), &forwarded(SESSION, 0, OpCode::CREATE_SESSION, &TIMEOUT_MS));
    world.input(Input::PeerOpened(8));
    let info = [7i64.to_bytes(), crate::consensus::zab::PROTOCOL.to_bytes(), 0i64.to_bytes()].concat();
    world.peer_sends(8, kind::OBSERVERINFO, z(0), &info);
    world.peer_sends(7, kind::REQUEST, Zxid(-1), &forwarded(SESSION, 1, OpCode::CREATE, &create_request("/a", 0)));
    let (_, record) = world.unlogged.pop().unwrap();
    assert_eq!(TxnRecord::decode(&record).unwrap().txn, Txn::Error { err: ErrorCode::SESSION_MOVED.0 });
}

#[test]
fn bounded_the_record_of_a_refused_write_does_not_keep_the_memory_of_its_request() {
    let mut world = World::leader();
    let data = forwarded(SESSION, 1, OpCode::DELETE_CONTAINER, &Raw(vec![0; 1 << 20]));
    world.peer_sends(2, kind::REQUEST, Zxid(-1), &data);
    let (_, record) = world.unlogged.pop().unwrap();
    drop(world);
    assert!(record.try_into_mut().unwrap().capacity() < 1_000);
}

#[test]
fn an_observer_waits_for_a_sync_permit_and_a_voter_does_not() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.member.snap_syncs_max = 1).lead();
    world.join(2, kind::FOLLOWERINFO);
    let gets_snapshot = |world: &World, to| {
        world.has_output(|output| matches!(output, Output::Transfer { link, what: Transfer::Snapshot } if *link == to))
    };
    [7, 8, 9].into_iter().for_each(|link| world.begin_join(link, kind::OBSERVERINFO, Zxid(-1)));
    world.begin_join(3, kind::FOLLOWERINFO, Zxid(-1));
    assert_eq!([7, 8, 9, 3].map(|link| gets_snapshot(&world, link)), [true, false, false, true]);
    // A DIFF has its own limit.
    world.join(10, kind::OBSERVERINFO);
    world.peer_closes(8);
    world.input(Input::Transferred(7));
    world.peer_closes(3);
    world.advance(100);
    assert_eq!([8, 9].map(|link| gets_snapshot(&world, link)), [false, true]);
    let counts = world.member.leader_counts();
    assert_eq!((counts.snaps, counts.diffs), (1, 2));
}

#[test]
fn a_learner_gets_a_snapshot_if_the_log_files_cannot_serve_its_diff() {
    let mut world = Setup::ensemble(&[1], &[]).with(|setup| setup.tree.set_zxid(Zxid(9))).lead();
    world.begin_join(7, kind::OBSERVERINFO, Zxid(4));
    let is_diff = |what: &Transfer| matches!(what, Transfer::Log { head: Some(_), from: Zxid(4), to: Zxid(9), .. });
    assert!(world.has_output(|output| matches!(output, Output::Transfer { what, .. } if is_diff(what))));
    world.input(Input::TransferRefused(7));
    assert!(world.peer_reads(7, kind::SNAP).is_some());
}

fn last_vote(world: &World) -> Notification {
    let vote = |output: &Output| match output {
        Output::SendVote { to: 2, notification, .. } => Some(notification.clone()),
        _ => None,
    };
    world.outputs.iter().rev().find_map(vote).unwrap()
}

#[test]
fn a_new_leader_steps_down_when_its_elector_is_looking_again() {
    // With `leader.maxTimeToWaitForEpoch`, and without.
    for (epoch_timeout_ms, waits_ms) in [(Some(70), 0), (None, 1_000)] {
        let setup = Setup::ensemble(&[1, 2, 3], &[]);
        let mut world = setup.with(|setup| setup.member.epoch_timeout_ms = epoch_timeout_ms).start();
        let mut notification = last_vote(&world);
        world.input(Input::Vote { from: 2, notification: notification.clone(), extension: None });
        world.advance(300);
        assert_eq!(world.member.elected(), Some(1));
        notification.vote = Vote { leader: 2, round: notification.vote.round + 1, ..notification.vote };
        world.input(Input::Vote { from: 2, notification, extension: None });
        assert_eq!(world.member.elected().is_some(), waits_ms > 0);
        world.advance(waits_ms);
        assert_eq!((world.member.elected(), world.counter(metrics::QUIT_LEADING_DUE_TO_DISLOYAL_VOTER)), (None, 1));
    }
}

/// A vote replaces the one that is queued, so the vote of the restarted election must be the last.
#[test]
fn a_newer_configuration_in_a_vote_restarts_the_election() {
    let mut world = Setup { reconfig: true, ..Setup::ensemble(&[1, 2, 3], &[]) }.start();
    let vote = Vote { leader: 2, ..last_vote(&world).vote };
    let notification = Notification::new(PeerState::Looking, vote, &servers(&[1, 2, 4], &[], 7));
    world.input(Input::Vote { from: 2, notification, extension: None });
    let last = last_vote(&world);
    assert!(last.config.ends_with(b"version=7") && last.vote.round == vote.round + 1, "{last:?}");
}

/// Server 3 has accepted epoch 2, and its log ends at `last`. It votes and connects.
fn voter_with_a_later_epoch(world: &mut World, link: LinkId, last: Zxid) {
    let vote = Vote { leader: 3, zxid: last, round: 1, epoch: last.0 >> 32 };
    let notification = Notification::new(PeerState::Looking, vote, &servers(&[1, 2, 3], &[], 0));
    world.input(Input::Vote { from: 3, notification, extension: None });
    world.input(Input::PeerOpened(link));
    let info = [3i64.to_bytes(), zab::PROTOCOL.to_bytes(), 0i64.to_bytes()].concat();
    world.peer_sends(link, kind::FOLLOWERINFO, Zxid::new(2, 0), &info);
}

#[test]
fn a_leader_steps_down_for_a_later_accepted_epoch_unless_the_voter_has_another_history() {
    for (last, keeps_leading) in [(Zxid(-1), false), (z(0), false), (z(1), false), (z(2), true)] {
        let mut world = World::leader();
        world.connect_with_quorum();
        voter_with_a_later_epoch(&mut world, 3, last);
        assert_eq!(world.member.elected() == Some(1), keeps_leading, "{last}");
    }
}

#[test]
fn a_voter_with_another_history_stays_out_when_the_leader_reaches_its_zxid() {
    let mut world = World::leader();
    voter_with_a_later_epoch(&mut world, 3, z(1));
    world.connect_with_quorum();
    voter_with_a_later_epoch(&mut world, 4, z(1));
    assert_eq!(world.member.elected(), Some(1));
    voter_with_a_later_epoch(&mut world, 5, Zxid::ZERO);
    assert_eq!(world.member.elected(), None, "the voter has given up that history");
}

#[test]
fn a_voter_with_data_of_a_later_epoch_causes_no_election_when_it_stops_voting() {
    let mut world = World::leader();
    voter_with_a_later_epoch(&mut world, 3, Zxid::new(2, 1));
    voter_with_a_later_epoch(&mut world, 4, Zxid(-1));
    assert_eq!(world.member.elected(), Some(1));
}

/// One of two voters, which the oracle lets lead alone.
fn alone_with_oracle() -> World {
    let mut world = Setup::ensemble(&[1, 2], &[]).with(|setup| setup.member.oracle = true).start();
    world.oracle_grants = true;
    world.advance(1_000);
    assert_eq!(world.status.mode, Mode::Leading);
    world
}

#[test]
fn a_leader_that_is_alone_asks_the_oracle_before_each_commit() {
    let mut world = alone_with_oracle();
    let client = world.connect(0);
    world.oracle_grants = false;
    world.create(client, 1, "/a", 0);
    world.settle();
    assert_eq!(world.results(client), []);
    world.advance(1_500);
    assert_eq!(world.status.mode, Mode::Looking);
}

/// Each closed link makes the leader forget the oracle's last answer.
#[test]
fn connections_that_come_and_go_do_not_depose_a_leader_that_is_alone() {
    let mut world = alone_with_oracle();
    for link in 10..40 {
        world.input(Input::PeerOpened(link));
        world.peer_closes(link);
        world.advance(100);
        assert_eq!(world.status.mode, Mode::Leading, "after {} ms", world.now_ms);
    }
}

#[test]
fn a_write_whose_zxid_is_the_active_configuration_version_is_no_reconfig() {
    let mut setup = Setup::ensemble(&[1], &[]);
    (setup.servers, setup.reconfig) = (Some(servers(&[1], &[], z(1).0)), true);
    let mut world = setup.lead();
    world.begin_handshake(0, 0, 0);
    assert_eq!(world.unlogged.last().unwrap().0, z(1));
    assert!(!world.leading().leader.reconfigures());
}
