//! Members that compare their lineages: forks, copies, standalone runs and the operator's choice.

use super::healing::{guard, own_vote};
use super::*;
use crate::consensus::election::{Notification, PeerState, Vote};
use crate::consensus::extension::{self, Extension, Field};
use crate::consensus::summary::{Recency, Standing, Summary};
use crate::consensus::zab::PROTOCOL;
use crate::disk::markers::{MemberState, Phase, Service};
use crate::lineage::Tracker;

/// The times of the transactions of this ensemble and of another one.
const OURS: i64 = 100;
const FOREIGN: i64 = 200;

/// A tree with this many writes in each epoch, from epoch 1 on.
fn written(time_ms: i64, counts: &[u32]) -> Tree {
    let mut tree = empty_tree();
    for zxid in (1..).zip(counts).flat_map(|(epoch, count)| (1..=*count).map(move |n| Zxid::new(epoch, n))) {
        let header = TxnHeader { client_id: SESSION, cxid: zxid.0 as i32, zxid: zxid.0, time_ms, op: OpCode::CREATE.0 };
        let path = if zxid == z(1) { "/app".into() } else { format!("/app/{zxid}") };
        tree.apply(&header, &create_txn(&path, CreateKind::Persistent), None);
    }
    tree
}

/// A member with five transactions, of which it knows three to be committed.
fn member(change: impl FnOnce(&mut MemberState)) -> Setup {
    Setup::ensemble(&[1, 2, 3], &[]).with(|setup| {
        (setup.tree, setup.epochs) = (written(OURS, &[5]), Epochs { accepted: 1, current: 1 });
        setup.markers.committed.zxid = z(3).0;
        change(setup.markers.state.insert(MemberState { lineage: setup.tree.lineage(), ..MemberState::new(1) }));
    })
}

fn peer(time_ms: i64, counts: &[u32]) -> Summary {
    let tree = written(time_ms, counts);
    let rank = (counts.len() as i64, tree.zxid());
    Summary { rank, last_write: tree.zxid(), lineage: tree.lineage(), ..Summary::default() }
}

fn extension_of(summary: &Summary) -> Extension {
    Extension(vec![Field::Summary(summary.clone().into())])
}

/// A peer votes for itself in this member's round. Returns this member's candidate.
fn stands(world: &mut World, from: ServerId, summary: &Summary) -> ServerId {
    let vote = Vote { leader: from, zxid: summary.rank.1, epoch: summary.rank.0, ..world.quorum().election.vote() };
    let notification = Notification::new(PeerState::Looking, vote, &servers(&[1, 2, 3], &[], 0));
    world.input(Input::Vote { from, notification, extension: Some(extension_of(summary)) });
    world.quorum().election.vote().leader
}

fn sends(world: &mut World, link: LinkId, packet: Packet, summary: &Summary) {
    sends_with(world, link, packet, &extension_of(summary));
}

fn sends_with(world: &mut World, link: LinkId, packet: Packet, extension: &Extension) {
    let encoded = extension::attach(packet.encode(), extension);
    let packets = Vec::from_iter(Packet::decode(&mut encoded.into(), usize::MAX).unwrap());
    world.input(Input::Packets { link, packets });
}

/// Server 2 serves in epoch 5. Returns the zxid of the ACKEPOCH.
fn offers(world: &mut World, summary: Summary) -> Option<Zxid> {
    world.connect_to_leader();
    let link = world.leader_link();
    sends(world, link, Packet::bare(kind::LEADERINFO, Zxid::new(5, 0)), &Summary { serves: true, ..summary });
    world.peer_reads(link, kind::ACKEPOCH).map(|packet| packet.zxid)
}

/// Returns whether the leader has accepted a new epoch.
fn connects(world: &mut World, link: LinkId, summary: &Summary) -> bool {
    world.input(Input::PeerOpened(link));
    let data = [(link as i64).to_bytes(), PROTOCOL.to_bytes(), 0i64.to_bytes()].concat();
    sends(world, link, Packet::with(kind::FOLLOWERINFO, z(0), data), summary);
    world.epochs.accepted > 1
}

fn keeps_only_copy(world: &mut World, snapshot: Tree) -> bool {
    world.leader_sends(kind::SNAP, snapshot.zxid(), &[]);
    world.finish_job(Done::Received(snapshot.into()));
    world.has_output(|it| matches!(it, Output::Job(Job::SetDataAside { is_only_copy: true, .. })))
}

#[test]
fn a_history_that_lacks_a_commit_gets_neither_a_vote_nor_an_epoch() {
    for (theirs, is_accepted) in [
        (peer(OURS, &[9]), true),
        (peer(OURS, &[3, 1]), true),
        (peer(OURS, &[2, 1]), false),
        (peer(OURS, &[2, 0]), false),
        (peer(FOREIGN, &[9]), false),
    ] {
        let mut world = member(|_| {}).start();
        assert_eq!(stands(&mut world, 2, &theirs) == 2, is_accepted, "{theirs:?}");
        assert_eq!(offers(&mut world, theirs), is_accepted.then_some(z(5)));
        let expected = if is_accepted { (5, None) } else { (1, Some("foreign_history")) };
        assert_eq!((world.epochs.accepted, guard(&world)), expected);
    }
}

#[test]
fn only_the_foreign_voter_is_refused_and_only_until_its_data_is_corrected() {
    let mut world = member(|_| {}).start();
    assert_eq!(stands(&mut world, 3, &peer(FOREIGN, &[9, 9])), 1);
    assert_eq!(stands(&mut world, 2, &peer(OURS, &[6])), 2);
    assert_eq!(stands(&mut world, 3, &peer(OURS, &[7])), 3);
}

#[test]
fn an_incomplete_member_counts_only_when_all_voters_are_present() {
    let causes: [fn(&mut MemberState); 4] = [
        |state| state.acknowledged = z(6).0,
        |state| state.server_id = Some(2),
        |state| state.lineage = written(FOREIGN, &[5]).lineage(),
        |state| state.phase = Phase::Rejoining,
    ];
    let intact = peer(OURS, &[5]);
    let incomplete = Summary { standing: Standing::Incomplete, ..intact.clone() };
    for cause in causes {
        let mut world = member(cause).lead();
        assert_eq!([connects(&mut world, 2, &intact), connects(&mut world, 3, &incomplete)], [false, true]);
    }
    assert!(!connects(&mut member(|_| {}).lead(), 2, &incomplete));
    assert!(connects(&mut member(|state| state.acknowledged = z(5).0).lead(), 2, &intact));
}

#[test]
fn a_peer_of_the_same_history_reveals_a_rollback() {
    for (time_ms, counter, force_sync, is_incomplete) in
        [(OURS, 6, true, true), (OURS, 5, true, false), (FOREIGN, 6, true, false), (OURS, 6, false, false)]
    {
        let mut world = member(|_| {}).with(|setup| setup.member.force_sync = force_sync).start();
        stands(&mut world, 2, &Summary { acknowledged: z(counter), ..peer(time_ms, &[6]) });
        world.advance(TIMES.tick_ms);
        assert_eq!(guard(&world) == Some("damaged"), is_incomplete);
        assert_eq!(world.member.persistent_state().unwrap().1.state.unwrap().acknowledged, 0);
    }
}

#[test]
fn a_clone_with_another_leader_of_the_same_epoch_reveals_no_rollback() {
    for (time_ms, is_incomplete) in [(OURS, true), (FOREIGN, false)] {
        let mut world = member(|_| {})
            .with(|it| (it.tree, it.epochs) = (written(OURS, &[5, 1]), Epochs { accepted: 2, current: 2 }))
            .start();
        let entries = [written(OURS, &[5]).lineage().entries()[0], written(time_ms, &[5, 9]).lineage().entries()[1]];
        let lineage = crate::lineage::Lineage::new(entries.into()).unwrap();
        stands(&mut world, 2, &Summary { acknowledged: Zxid::new(2, 9), lineage, ..peer(OURS, &[5, 9]) });
        world.advance(TIMES.tick_ms);
        assert_eq!(guard(&world) == Some("damaged"), is_incomplete);
        assert_eq!(world.member.persistent_state().unwrap().1.state.unwrap().acknowledged, 0);
    }
}

#[test]
fn a_repair_within_the_same_history_keeps_the_committed_zxid() {
    let mut world = after_standalone_run();
    offers(&mut world, peer(OURS, &[3, 1]));
    assert!(keeps_only_copy(&mut world, written(OURS, &[3, 1])));
    assert_eq!(world.member.persistent_state().unwrap().1.committed.zxid, z(3).0);
}

/// After a crash, the snapshot would otherwise count as the writes of that run.
#[test]
fn the_record_of_a_standalone_run_ends_before_a_snapshot_replaces_it() {
    let mut world = after_standalone_run();
    offers(&mut world, peer(OURS, &[3, 1]));

    assert!(keeps_only_copy(&mut world, written(OURS, &[3, 1])));
    assert_eq!(world.member.persistent_state().unwrap().1.state.unwrap().standalone_after, None);
}

#[test]
fn the_leaders_lineage_is_saved_before_its_snapshot_is_installed() {
    let (empty, forked) = (Setup::ensemble(&[1, 2, 3], &[]).start(), member(|_| {}).start());
    // The last two transactions of a member are not in the history [3, 1].
    for (mut world, counts, end) in [
        (empty, [5, 1], Zxid::new(2, 1)),
        (member(|_| {}).start(), [5, 1], Zxid::new(2, 1)),
        (after_standalone_run(), [3, 1], Zxid::new(2, 1)),
        (forked, [3, 1], z(3)),
    ] {
        offers(&mut world, peer(OURS, &counts));
        keeps_only_copy(&mut world, written(OURS, &counts));
        let saved = world.member.persistent_state().unwrap().1.state.unwrap().lineage;
        assert_eq!((saved.end(), saved.entries().len()), (end, end.epoch() as usize));
        assert_eq!(written(OURS, &counts).lineage().relation_to(&saved), crate::lineage::Relation::Contains);
    }
}

fn after_standalone_run() -> World {
    member(|state| state.standalone_after = Some(z(3).0)).start()
}

#[test]
fn a_standalone_run_outranks_only_its_own_past_and_elects_no_other_history() {
    for (counter, voted) in [(3, 4), (4, 3)] {
        let mut world = after_standalone_run();
        stands(&mut world, 2, &peer(OURS, &[counter]));
        assert_eq!(stands(&mut world, 2, &peer(OURS, &[counter])), 1);
        assert_eq!(own_vote(&world), (z(voted), 1));
    }
}

/// Server 2 has served alone after transaction 3, until this long ago.
fn lone_writer(service_age_ms: i64) -> Summary {
    let lineage = written(OURS, &[9]).lineage().with_standalone_runs(z(3), &[], 7);
    let recency = Some(Recency { service_age_ms, has_served_alone: true, ..Recency::default() });
    Summary { lineage, recency, rank: (1, z(3)), ..peer(OURS, &[9]) }
}

#[test]
fn r1_a_member_waits_for_rival_writes_unless_it_has_served_since_or_the_rival_stops() {
    for (age_ms, waits) in [(0, true), (1 << 50, false)] {
        let mut world = member(|_| {}).start();
        stands(&mut world, 2, &lone_writer(age_ms));
        assert_eq!(stands(&mut world, 3, &peer(OURS, &[5])) != 3, waits);

        world.advance(2 * TIMES.sync_ms);
        assert_eq!(stands(&mut world, 3, &peer(OURS, &[5])), 3);
    }
}

#[test]
fn r4_a_lagging_member_does_not_wait_if_a_peer_has_served_since() {
    let mut world = member(|_| {}).start();
    stands(&mut world, 2, &lone_writer(60_000));

    let ahead = Summary { recency: Some(Recency::default()), ..peer(OURS, &[5, 1]) };
    stands(&mut world, 3, &ahead);
    assert_eq!(stands(&mut world, 3, &ahead), 3);
}

#[test]
fn r4_a_level_peer_that_has_served_since_still_counts_while_it_gives_way() {
    let mut world = member(|_| {}).start();
    let lineage = written(OURS, &[9]).lineage().with_standalone_runs(z(5), &[], 7);
    stands(&mut world, 2, &Summary { lineage, rank: (1, z(5)), ..lone_writer(1) });
    assert_eq!(own_vote(&world), (Zxid::ZERO, -1));

    let level = Summary { recency: Some(Recency::default()), ..peer(OURS, &[5]) };
    for rank in [level.rank, (-1, Zxid::ZERO)] {
        stands(&mut world, 3, &Summary { rank, ..level.clone() });
        assert_eq!(own_vote(&world), (z(5), 1), "{rank:?}");
    }
}

#[test]
fn r4_read_only_mode_ends_when_a_quorum_serves_another_history() {
    let mut world = member(|_| {}).with(|setup| setup.member.read_only_after_ms = Some(1_000)).start();
    world.advance(1_000);
    assert_eq!(world.status.mode, Mode::ReadOnly);

    stands(&mut world, 2, &Summary { serves: true, ..peer(OURS, &[2, 1]) });
    world.advance(TIMES.tick_ms);
    assert_eq!(world.status.mode, Mode::Looking);
}

#[test]
fn an_old_vote_of_the_leader_does_not_keep_a_standalone_run_out() {
    let mut world = after_standalone_run();
    let vote = Vote { leader: 2, zxid: z(3), epoch: 2, round: 1 };
    let notification = Notification::new(PeerState::Leading, vote, &servers(&[1, 2, 3], &[], 0));
    let old = Summary { serves: true, last_write: z(3), ..peer(OURS, &[3, 1]) };
    world.input(Input::Vote { from: 2, notification, extension: Some(extension_of(&old)) });
    assert_eq!(offers(&mut world, peer(OURS, &[3, 2])), Some(Zxid(-1)));
}

#[test]
fn a_standalone_run_on_a_shortened_copy_keeps_its_committed_prefix() {
    let setup = member(|state| state.standalone_after = Some(z(3).0));
    let mut world = setup.with(|setup| setup.markers.committed.zxid = z(9).0).start();
    assert_eq!(offers(&mut world, peer(FOREIGN, &[9, 1])), None);
}

#[test]
fn standalone_writes_give_way_only_to_competing_writes_and_are_kept() {
    let mut world = after_standalone_run();
    assert_eq!(offers(&mut world, peer(OURS, &[3, 1])), Some(Zxid(-1)));
    assert!(keeps_only_copy(&mut world, written(OURS, &[3, 1])));

    let mut world = after_standalone_run();
    assert_eq!(offers(&mut world, Summary { last_write: z(3), ..peer(OURS, &[3, 1]) }), None);
    world.advance(TIMES.tick_ms);
    assert_eq!((offers(&mut world, peer(OURS, &[3, 2])), guard(&world)), (None, Some("foreign_history")));
}

#[test]
fn a_standalone_run_asks_again_if_a_follower_may_have_committed_a_competing_write() {
    let mut world = after_standalone_run();
    let mut extension = extension_of(&Summary { serves: true, last_write: z(3), ..peer(OURS, &[3, 1]) });
    extension.0.push(Field::UndecidedWrite);

    world.connect_to_leader();
    let link = world.leader_link();
    sends_with(&mut world, link, Packet::bare(kind::LEADERINFO, Zxid::new(5, 0)), &extension);
    assert_eq!(world.peer_reads(link, kind::ACKEPOCH), None);

    world.advance(TIMES.tick_ms);
    assert_eq!(offers(&mut world, peer(OURS, &[3, 1])), Some(Zxid(-1)));
}

#[test]
fn a_leader_reports_a_committed_write_that_its_tree_still_lacks() {
    for (followers, expected) in [(&[2][..], Zxid::ZERO), (&[2, 3], z(2))] {
        let mut world = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.member.ahead_max = 0).lead();
        [2, 3].into_iter().for_each(|link| world.join(link, kind::FOLLOWERINFO));
        let client = world.connect_with_quorum();

        world.create(client, 1, "/a", 0);
        followers.iter().for_each(|link| world.acknowledge(*link));
        assert!(!world.has_node("/a"));

        let vote = Vote { leader: 3, zxid: Zxid::ZERO, epoch: 0, round: 1 };
        let notification = Notification::new(PeerState::Looking, vote, &servers(&[1, 2, 3], &[], 0));
        world.outputs.clear();
        world.input(Input::Vote { from: 3, notification, extension: Some(Extension::default()) });

        let last_write = world.outputs.iter().find_map(|output| match output {
            Output::SendVote { extension, .. } => Some(extension.as_ref()?.summary()?.last_write),
            _ => None,
        });
        assert_eq!(last_write, Some(expected), "acknowledged by {followers:?}");
    }
}

#[test]
fn a_start_on_a_partial_tree_records_that_the_member_has_not_served_it() {
    let start = |is_partial, served| {
        let mut world = member(|_| {})
            .with(|setup| {
                setup.tree.swap_tracker(&mut Tracker::default());
                setup.is_partial = is_partial;
                setup.markers.committed.served = served;
            })
            .start();
        world.advance(0);
        let saved = |output: &Output| if let Output::SaveCommitted(it) = output { Some(it.served) } else { None };
        world.outputs.iter().rev().find_map(saved).unwrap_or(served)
    };
    let recorded = Service::at(OURS, z(3));

    assert!(start(false, recorded).latest_ms > OURS, "it may have served the whole tree until this start");
    assert_eq!(start(false, start(true, recorded)).latest_ms, OURS);
}

#[test]
fn a_member_without_a_record_of_its_service_yields_to_a_choice_of_1_0_after_its_last_transaction() {
    for (time_ms, chosen_ms, choice, yields) in [
        (OURS, OURS + 1, Some(true), true),
        (FOREIGN, OURS + 1, Some(false), true),
        (OURS, OURS - 1, Some(true), false),
        (OURS, OURS + 1, Some(false), false),
        (FOREIGN, OURS + 1, None, true),
        (FOREIGN, OURS - 1, None, false),
    ] {
        let (mut world, mut chosen) = (member(|_| {}).start(), peer(time_ms, &[2]));
        chosen.choice = choice;
        chosen.lineage = chosen.lineage.in_generation(chosen_ms);
        stands(&mut world, 2, &chosen);
        assert_eq!(own_vote(&world) == (Zxid::ZERO, -1), yields, "{chosen:?}");
        if yields {
            assert_eq!(offers(&mut world, chosen), Some(Zxid(-1)));
            assert!(keeps_only_copy(&mut world, written(time_ms, &[2])));
        }
    }
}

#[test]
fn a_restored_member_does_not_vote_for_the_history_that_it_rolls_back() {
    for (rolls_back, candidate) in [(false, 2), (true, 1)] {
        let mut world = member(|state| *state = MemberState::chosen(1, OURS + 1, rolls_back)).start();
        assert_eq!(stands(&mut world, 2, &peer(OURS, &[9])), candidate);
        assert_eq!(world.member.persistent_state().unwrap().1.state.unwrap().phase, Phase::Chosen { rolls_back });
    }
}

#[test]
fn a_serving_quorum_cancels_a_choice_for_good() {
    for (rolls_back, counts, joins) in
        [(true, [5, 1], true), (true, [4, 1], false), (false, [4, 1], true), (false, [2, 1], false)]
    {
        let mut world = member(|state| *state = MemberState::chosen(1, OURS + 1, rolls_back)).start();
        assert_eq!(offers(&mut world, peer(OURS, &counts)).is_some(), joins);
        let state = world.member.persistent_state().unwrap().1.state.unwrap();
        assert_eq!((state.phase, state.lineage.generation()), (Phase::Rejoining, 0));
    }
}

#[test]
fn the_sync_with_a_chosen_leader_is_no_service_after_its_choice() {
    let mut world = member(|_| {}).start();
    let mut chosen = Summary { choice: Some(true), ..peer(FOREIGN, &[9]) };
    chosen.lineage = chosen.lineage.in_generation(OURS + 1);
    let mut snapshot = empty_tree();
    snapshot.replace_at(z(9));

    stands(&mut world, 2, &chosen);
    offers(&mut world, chosen);
    keeps_only_copy(&mut world, snapshot);
    world.finish_job(Done::Installed);
    world.leader_sends(kind::NEWLEADER, Zxid::new(5, 0), &[]);

    assert_eq!(world.member.persistent_state().unwrap().1.service(z(9)), Service::at(OURS, z(9)));
}

#[test]
fn a_salvaged_tree_takes_no_diff() {
    for (is_salvaged, reported) in [(false, z(5)), (true, Zxid(-1))] {
        let chosen = MemberState { is_salvaged, ..MemberState::chosen(1, OURS + 1, false) };
        let mut world = member(|state| *state = chosen).start();

        assert_eq!(offers(&mut world, peer(OURS, &[9])), Some(reported));
    }
}

#[test]
fn a_longer_history_wins_after_recover_without_proof() {
    let lineage = crate::lineage::Lineage::default().ending_at(z(2)).in_generation(OURS + 1);
    let mut world = member(|_| {}).start();
    stands(&mut world, 2, &Summary { choice: Some(false), lineage, ..peer(OURS, &[2]) });
    assert_eq!(own_vote(&world), (z(5), 1));
}

#[test]
fn a_longer_history_needs_proof_that_it_continues_chosen_standalone_data() {
    let lineage = crate::lineage::Lineage::default().ending_at(Zxid(2)).in_generation(OURS + 1);
    let mut setup = member(|state| state.lineage = Default::default());
    setup.tree = empty_tree();
    setup.tree.replace_at(z(5));
    setup.markers.committed.served = Service::at(OURS, z(5));

    let mut world = setup.start();
    stands(&mut world, 2, &Summary { choice: Some(false), lineage, rank: (0, Zxid(2)), ..Summary::default() });
    assert_eq!(own_vote(&world), (Zxid::ZERO, -1));
}

#[test]
fn a_longer_history_with_standalone_writes_needs_proof_that_it_continues_the_choice() {
    let (copied, last) = (Zxid::new(2, 3), Zxid::new(2, 4));
    let mut chosen = Summary { choice: Some(false), ..peer(FOREIGN, &[5]) };
    chosen.lineage = chosen.lineage.in_generation(OURS + 1);

    for (standalone_after, vote) in [(None, (last, 2)), (Some(copied.0), (Zxid::ZERO, -1))] {
        let mut setup = member(|state| *state = MemberState { standalone_after, ..MemberState::new(1) });
        setup.epochs = Epochs { accepted: 2, current: 2 };
        setup.markers.committed.zxid = 0;
        setup.markers.committed.served = Service::at(OURS, last);

        let header = TxnHeader { client_id: SESSION, cxid: 1, zxid: last.0, time_ms: OURS, op: OpCode::CREATE.0 };
        setup.tree = empty_tree();
        setup.tree.replace_at(copied);
        setup.tree.apply(&header, &create_txn("/other", CreateKind::Persistent), None);

        let mut world = setup.start();
        stands(&mut world, 2, &chosen);
        assert_eq!(own_vote(&world), vote);
    }
}

#[test]
fn an_empty_member_saves_at_once_that_the_ensemble_exists() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).start();
    let vote = Vote { leader: 3, zxid: z(5), epoch: 1, round: 1 };
    let notification = Notification::new(PeerState::Following, vote, &servers(&[1, 2, 3], &[], 0));
    world.input(Input::Vote { from: 2, notification, extension: None });
    assert!(world.has_output(|it| matches!(it, Output::Job(Job::SaveMemberState(it)) if it.phase == Phase::Rejoining)));
}

#[test]
fn a_server_list_does_not_bind_servers_that_only_copied_its_data() {
    for (voters, observers, leads) in
        [([4, 5, 6], vec![], true), ([4, 5, 6], vec![1], false), ([3, 4, 5], vec![], false)]
    {
        let mut world = member(|state| state.server_lists = vec![servers(&voters, &observers, 0)]).lead();
        assert_eq!(connects(&mut world, 2, &peer(OURS, &[5])), leads);
    }
}

#[test]
fn r4_a_leader_waits_only_for_absent_voters_that_are_a_quorum() {
    for (earlier, leads) in [(&[1, 2, 4, 5][..], true), (&[1, 2, 4, 5, 6], false)] {
        let mut world = member(|state| state.server_lists = vec![servers(earlier, &[], 0)]).lead();
        assert_eq!(connects(&mut world, 2, &peer(OURS, &[5])), leads);
    }
}

#[test]
fn replaced_files_stay_ordinary_history_only_if_they_are_an_intact_prefix() {
    for (counts, is_salvaged, stays) in [([5, 1], false, true), ([5, 1], true, false), ([4, 1], false, false)] {
        let mut world = member(|state| state.is_salvaged = is_salvaged).start();
        let mut chosen = Summary { choice: Some(true), ..peer(OURS, &counts) };
        chosen.lineage = chosen.lineage.in_generation(OURS + 1);

        stands(&mut world, 2, &chosen);
        offers(&mut world, chosen);
        keeps_only_copy(&mut world, written(OURS, &counts));

        let is_set_aside = world.has_output(|it| matches!(it, Output::Job(Job::SetDataAside { prefix_of: None, .. })));
        assert_eq!(is_set_aside, !stays, "{counts:?} {is_salvaged}");
    }
}
