//! Self-healing: members whose data is damaged, lost or different, and leaders that lack committed transactions.

use super::*;
use crate::consensus::zab::ServerId;
use crate::disk::markers::{Committed, MemberState, Phase};
use crate::member::tests::roles::connecting::tree_at;

/// A member of three whose log ends at transaction 5 of epoch 1.
fn with_data() -> Setup {
    let setup = Setup { epochs: Epochs { accepted: 1, current: 1 }, ..Setup::ensemble(&[1, 2, 3], &[]) };
    setup.with(|setup| {
        setup.tree.set_zxid(z(5));
        setup.markers.state = Some(MemberState::new(1));
    })
}

fn damaged() -> Setup {
    with_data().with(|setup| {
        setup.tree.set_zxid(Zxid(-1));
        setup.loss = Some("a checksum is wrong".into());
    })
}

pub(super) fn guard(world: &World) -> Option<&'static str> {
    world.member.guard().map(Guard::label)
}

/// The zxid and the epoch of the last vote.
pub(super) fn own_vote(world: &World) -> (Zxid, i64) {
    let vote = |output: &Output| match output {
        Output::SendVote { notification, .. } => Some((notification.vote.zxid, notification.vote.epoch)),
        _ => None,
    };
    world.outputs.iter().rev().find_map(vote).expect("no vote was sent")
}

/// Server 2 offers `epoch`. Returns the zxid and the current epoch of the ACKEPOCH.
fn offer_epoch(world: &mut World, epoch: u32) -> (Zxid, i32) {
    world.connect_to_leader();
    world.leader_sends(kind::LEADERINFO, Zxid::new(epoch, 0), &[]);
    let answer = world.peer_reads(world.leader_link(), kind::ACKEPOCH).expect("no ACKEPOCH");
    (answer.zxid, Reader::unlimited(&answer.data.unwrap()).int().unwrap())
}

fn sets_data_aside(world: &World) -> bool {
    world.has_output(|output| matches!(output, Output::Job(Job::SetDataAside { .. })))
}

/// Server 2 sends a snapshot, and the member serves in epoch 2.
fn take_snapshot(world: &mut World) {
    world.leader_sends(kind::SNAP, z(9), &[]);
    assert!(!sets_data_aside(world), "the files stay until the snapshot has arrived");
    let mut tree = tree_at(z(8));
    let header = TxnHeader { client_id: SESSION, cxid: 0, zxid: z(9).0, time_ms: 0, op: OpCode::CREATE.0 };
    tree.apply(&header, &create_txn("/later", CreateKind::Persistent), None);
    world.finish_job(Done::Received(tree));
    assert!(sets_data_aside(world));
    world.finish_job(Done::Installed);
    world.leader_sends(kind::NEWLEADER, Zxid::new(2, 0), &[]);
    world.leader_sends(kind::UPTODATE, Zxid(-1), &[]);
    assert_eq!((world.status.mode, guard(world)), (Mode::Following, None));
}

/// A learner reports its epochs and its last zxid to the leader.
fn connect_learner(world: &mut World, link: LinkId, epoch: i32, last: Zxid) {
    world.input(Input::PeerOpened(link));
    let data = [(link as i64).to_bytes(), crate::consensus::zab::PROTOCOL.to_bytes(), 0i64.to_bytes()].concat();
    world.peer_sends(link, kind::FOLLOWERINFO, Zxid::new(epoch as u32, 0), &data);
    if world.peer_reads(link, kind::LEADERINFO).is_some() {
        world.peer_sends(link, kind::ACKEPOCH, last, &epoch.to_bytes());
    }
}

#[test]
fn a_damaged_member_abstains_and_takes_a_snapshot() {
    let mut world = damaged().start();
    assert_eq!((own_vote(&world), guard(&world)), ((Zxid(-1), -1), Some("damaged")));
    assert_eq!(offer_epoch(&mut world, 2), (Zxid(-1), -1));
    take_snapshot(&mut world);
}

#[test]
fn a_member_without_a_database_says_why_it_waits() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.tree.set_zxid(Zxid(-1))).start();
    world.advance(TIMES.tick_ms);
    assert_eq!(world.member.guard(), Some(&Guard::NoDatabase));
}

#[test]
fn a_damaged_member_neither_leads_nor_serves_read_only_clients() {
    let mut world = damaged().with(|setup| setup.member.read_only_after_ms = Some(1_000)).start();
    world.input(Input::FalseElection(1));
    world.advance(10_000);
    assert_eq!((world.member.elected(), world.status.mode), (None, Mode::Looking));
}

#[test]
fn writes_of_a_standalone_run_are_set_aside_for_those_of_a_stock_leader() {
    let mut world =
        with_data().with(|setup| setup.markers.state.as_mut().unwrap().standalone_after = Some(z(3).0)).start();
    assert_eq!((own_vote(&world), guard(&world)), ((z(4), 1), Some("standalone")));
    assert_eq!(offer_epoch(&mut world, 2), (Zxid(-1), 0));
    take_snapshot(&mut world);
}

#[test]
fn writes_of_a_standalone_run_do_not_replace_a_stock_voters_later_transaction() {
    let mut world =
        with_data().with(|setup| setup.markers.state.as_mut().unwrap().standalone_after = Some(z(3).0)).lead();
    connect_learner(&mut world, 2, 1, z(4));
    assert_eq!((world.epochs.current, world.member.elected()), (1, None));
}

#[test]
fn a_member_counts_as_empty_until_its_first_sync_is_complete() {
    for (setup, epoch, phase) in
        [(damaged(), 1, Phase::Rejoining), (Setup::ensemble(&[1, 2, 3], &[]), 0, Phase::Founding)]
    {
        let mut world = setup.start();
        offer_epoch(&mut world, 2);
        world.leader_sends(kind::SNAP, z(9), &[]);
        world.finish_job(Done::Received(tree_at(z(9))));
        world.finish_job(Done::Installed);
        // The installation has raised the file to the epoch of the snapshot.
        world.epochs.current = 1;
        world.peer_closes(world.leader_link());
        assert_eq!(own_vote(&world), (z(9), epoch));
        assert_eq!(world.member.persistent_state().unwrap().1.state.unwrap().phase, phase);

        // A rejoining member reports no history to a stock leader, which must not count it yet.
        assert_eq!(offer_epoch(&mut world, 3).0, if phase == Phase::Rejoining { Zxid(-1) } else { z(9) });
        world.leader_sends(kind::SNAP, z(9), &[]);
        world.finish_job(Done::Received(tree_at(z(9))));
        world.finish_job(Done::Installed);
        world.leader_sends(kind::NEWLEADER, Zxid::new(3, 0), &[]);
        world.peer_closes(world.leader_link());
        assert_eq!(own_vote(&world), (z(9), 3));
    }
}

#[test]
fn a_salvaged_member_says_that_a_stock_leader_cannot_count_it() {
    let mut world = with_data().with(|setup| setup.markers.state.as_mut().unwrap().is_salvaged = true).start();

    assert_eq!(offer_epoch(&mut world, 2).0, Zxid(-1));
    assert_eq!(guard(&world), Some("damaged"));
}

#[test]
fn the_time_of_a_snap_sync_is_durable_with_the_epoch() {
    let mut world = damaged().start();
    let mut snapshot = empty_tree();
    snapshot.replace_at(z(9));

    offer_epoch(&mut world, 2);
    world.leader_sends(kind::SNAP, z(9), &[]);
    world.finish_job(Done::Received(snapshot.into()));
    world.finish_job(Done::Installed);
    world.leader_sends(kind::NEWLEADER, Zxid::new(2, 0), &[]);

    let (_, markers) = world.quorum().arbiter.persistent_state();
    let after_power_cut = crate::disk::markers::Markers { committed: Default::default(), ..markers };
    let service = after_power_cut.service(z(9));

    assert!(service.zxid == z(9).0 && service.latest_ms > 0, "{service:?}");
    assert_eq!(after_power_cut.service(z(8)), Default::default(), "it says nothing about other data");
}

#[test]
fn writes_of_a_standalone_run_are_set_aside_if_the_member_had_no_transaction() {
    let mut setup = with_data().with(|setup| setup.markers.state.as_mut().unwrap().standalone_after = Some(0));
    let header = TxnHeader { client_id: SESSION, cxid: 1, zxid: 1, time_ms: 0, op: OpCode::CREATE.0 };
    setup.tree.apply(&header, &create_txn("/standalone", CreateKind::Persistent), None);
    setup.tree.set_zxid(Zxid(1));
    let mut world = setup.start();
    offer_epoch(&mut world, 2);
    take_snapshot(&mut world);
}

#[test]
fn a_standalone_run_without_writes_changes_nothing() {
    let world = with_data().with(|setup| setup.markers.state.as_mut().unwrap().standalone_after = Some(z(5).0)).start();
    assert_eq!((own_vote(&world), guard(&world)), ((z(5), 1), None));
}

#[test]
fn a_wiped_voter_counts_only_when_all_voters_are_present() {
    let mut world = with_data().lead();
    connect_learner(&mut world, 2, 0, Zxid(-1));
    world.advance(2 * TIMES.tick_ms);
    assert_eq!((world.epochs.accepted, guard(&world)), (1, Some("empty_voters")));
    connect_learner(&mut world, 3, 0, Zxid(-1));
    assert_eq!(world.epochs.accepted, 2);
}

#[test]
fn only_a_voter_that_is_ahead_ends_the_wait_for_empty_voters() {
    for (member, leads_on) in [(2, false), (6, true)] {
        let mut world = with_data().with(|setup| setup.markers.state.as_mut().unwrap().phase = Phase::Rejoining).lead();
        world.greet(2, kind::FOLLOWERINFO);
        connect_learner(&mut world, 3, 0, Zxid(-1));
        world.peer_closes(2);
        connect_learner(&mut world, member, 1, z(6));
        assert_eq!(world.member.elected().is_some(), leads_on, "{member}");
    }
}

#[test]
fn an_empty_voter_counts_if_it_has_never_run_or_the_operator_says_so() {
    let changes: [fn(&mut Setup); 3] = [
        |setup| setup.markers.state.as_mut().unwrap().never_seen = vec![2],
        |setup| setup.markers.state.as_mut().unwrap().phase = Phase::Chosen { rolls_back: false },
        |setup| setup.member.self_healing = false,
    ];
    for (change, epoch) in changes.into_iter().zip([2, 1_001, 2]) {
        let mut world = with_data().with(change).lead();
        connect_learner(&mut world, 2, 0, Zxid::ZERO);
        world.advance(1);
        assert_eq!(world.epochs.current, epoch);
    }
}

#[test]
fn a_longer_server_list_needs_a_majority_of_the_earlier_one() {
    let mut setup = with_data().with(|setup| setup.servers = Some(servers(&[1, 2, 3, 4, 5], &[], 0)));
    setup.markers.state.as_mut().unwrap().server_lists = vec![servers(&[1, 2, 3], &[], 0)];
    let mut world = setup.lead();
    (4..=5).for_each(|link| connect_learner(&mut world, link, 0, Zxid(-1)));
    world.advance(2 * TIMES.tick_ms);
    assert_eq!((world.epochs.accepted, guard(&world)), (1, Some("earlier_voters")));
    connect_learner(&mut world, 2, 1, z(5));
    assert_eq!(world.epochs.accepted, 2);
}

#[test]
fn a_follower_records_what_is_committed() {
    let mut world = World::follower();
    world.leader_sends_create(kind::PROPOSAL, 1, 1, "/a");
    let saved = |output: &Output| matches!(output, Output::SaveCommitted(known) if known.zxid == z(1).0);
    assert!(!world.has_output(saved));
    world.leader_commits(1);
    assert!(world.has_output(saved));
}

#[test]
fn only_uncommitted_transactions_are_given_up() {
    for (kind, counter, is_accepted) in
        [(kind::TRUNC, 4, true), (kind::TRUNC, 3, false), (kind::SNAP, 4, true), (kind::SNAP, 3, false)]
    {
        let mut world = with_data().with(|setup| setup.markers.committed.zxid = z(4).0).start();
        offer_epoch(&mut world, 2);
        world.leader_sends(kind, z(counter), &[]);
        assert_eq!(world.member.role.has_file_job(), is_accepted);
        assert_eq!(guard(&world), (!is_accepted).then_some("foreign_history"));
    }
}

#[test]
fn a_refused_history_stays_refused_when_it_has_grown_and_after_a_restart() {
    let mut world = with_data().with(|setup| setup.markers.committed.zxid = z(4).0).start();
    world.quorum().election.set_epoch(2);
    offer_epoch(&mut world, 2);
    world.leader_sends(kind::TRUNC, z(3), &[]);
    let Some(Output::SaveCommitted(saved)) = world.outputs.iter().rfind(|it| matches!(it, Output::SaveCommitted(_)))
    else {
        panic!("the refusal is not saved")
    };
    let mut world = with_data().with(|setup| setup.markers.committed = saved.clone()).start();
    offer_epoch(&mut world, 2);
    world.leader_sends(kind::SNAP, Zxid::new(2, 1), &[]);
    assert_eq!((world.member.role.has_file_job(), guard(&world)), (false, Some("foreign_history")));
}

#[test]
fn a_newer_snapshot_of_another_history_is_refused() {
    let known =
        Committed { zxid: z(4).0, creations: 1, nodes: vec![(z(2).0, 77)], is_complete: true, ..Committed::default() };
    let mut world = with_data().with(|setup| setup.markers.committed = known).start();
    offer_epoch(&mut world, 2);
    world.leader_sends(kind::SNAP, z(9), &[]);
    let mut foreign = tree_at(z(1));
    let header = TxnHeader { client_id: SESSION, cxid: 0, zxid: z(2).0, time_ms: 78, op: OpCode::CREATE.0 };
    foreign.apply(&header, &create_txn("/other", CreateKind::Persistent), None);
    foreign.set_zxid(z(9));
    world.finish_job(Done::Received(foreign));
    assert!(matches!(world.outputs.last(), Some(Output::Job(Job::Reload))));
    world.finish_job(Done::Reloaded { tree: tree_at(z(5)), is_partial: false, loss: None, failure: None });
    assert_eq!((world.status.mode, guard(&world)), (Mode::Looking, Some("foreign_history")));
}

/// The member installs the snapshot of a leader of five voters that has last served with the `earlier` ones.
fn install_from_five_voters(setup: Setup, earlier: &[ServerId], zxid: Zxid) -> World {
    let mut leader = with_data().with(|setup| setup.servers = Some(servers(&[1, 2, 3, 4, 5], &[], 0)));
    leader.markers.state.as_mut().unwrap().server_lists = vec![servers(earlier, &[], 0)];
    let mut leader = leader.lead();
    (2..=3).for_each(|link| connect_learner(&mut leader, link, 1, z(5)));
    let info = leader.peer_reads(2, kind::LEADERINFO).expect("no LEADERINFO");

    let mut world = setup.start();
    world.connect_to_leader();
    world.input(Input::Packets { link: world.leader_link(), packets: vec![info] });
    world.leader_sends(kind::SNAP, zxid, &[]);
    world.finish_job(Done::Received(tree_at(zxid)));
    world.finish_job(Done::Installed);
    world
}

/// Otherwise it could lead the new voters while the earlier ones have a leader of their own.
#[test]
fn a_new_voter_inherits_the_earlier_server_list_until_its_leader_serves() {
    let voters = [1, 2, 3, 4, 5];
    for (has_served, accepted) in [(false, 2), (true, 3)] {
        let mut world = install_from_five_voters(Setup::ensemble(&voters, &[]), &[1, 2, 3], z(5));
        world.leader_sends(kind::NEWLEADER, Zxid::new(2, 0), servers(&voters, &[], 0).as_bytes());
        if has_served {
            world.leader_sends(kind::UPTODATE, Zxid(-1), &[]);
        }
        world.peer_closes(world.leader_link());
        world.elect(1);
        (4..=5).for_each(|link| connect_learner(&mut world, link, 2, z(5)));
        assert_eq!(world.epochs.accepted, accepted);
    }
}

#[test]
fn an_earlier_voter_inherits_the_new_server_list_even_if_its_sync_is_interrupted() {
    let mut world = install_from_five_voters(with_data(), &[1, 2, 3, 4, 5], Zxid::new(2, 9));
    world.epochs.current = 2;
    world.peer_closes(world.leader_link());
    world.elect(1);
    connect_learner(&mut world, 2, 2, Zxid::new(2, 8));
    world.advance(2 * TIMES.tick_ms);
    assert_eq!((world.epochs.accepted, guard(&world)), (2, Some("earlier_voters")));
}
