//! Followers that commit by themselves (D16), and the ensembles in which they must not.

use super::clients::create;
use super::plan::{SYNC_LIMIT_MS, only_snap_syncs, three_voters, with_follower_commit};
use super::round_trips::{Via, round_trips, write_through};
use super::tests::fails_with;
use super::{Server, Story};
use crate::member::Mode;
use crate::mutant::Mutant;
use crate::simulation::clients::Request;
use crate::simulation::plan::Plan;

const ONE_WAY_MS: i64 = 40;
/// The time in which one application tells another at its site of a write.
const MESSAGE_MS: i64 = 8;

fn begin_apart(plan: Plan) -> (Story, Server, [Server; 2]) {
    let mut story = Story::begin_apart(plan, ONE_WAY_MS);
    story.wait(1_000);
    story.with_roles()
}

/// A follower acknowledges a write to its client, but its ACK is lost. Only it and the leader have the write when it returns.
fn lost_ack(plan: Plan) {
    let (mut story, leader, [follower, other]) = begin_apart(with_follower_commit(plan));
    let writer = story.connect(follower);
    story.wait(500);

    story.world.nodes[other.0].hangs_until = story.world.now + SYNC_LIMIT_MS;
    story.call(writer, create("/a", "acknowledged"));
    assert_eq!(story.data(leader, "/a"), None, "the leader has committed it");
    story.world.break_wires_of(follower.0);

    story.wait_until("the leader steps down", |story| story.role(leader) != Some(Mode::Leading));
    story.crash(leader);
    story.crash(other);
    story.world.nodes[other.0].hangs_until = 0;
    story.start(other);
    story.elect(&[follower, other]);

    let reader = story.connect(other);
    assert_eq!(story.read(reader, "/a"), Ok("acknowledged".into()));
    story.end();
}

#[test]
fn d16_a_write_survives_a_lost_ack_and_the_return_of_its_follower() {
    lost_ack(three_voters());
    lost_ack(only_snap_syncs());
    fails_with(Mutant::SyncedBeforeDecided, || lost_ack(three_voters()));
    fails_with(Mutant::SyncedBeforeDecided, || lost_ack(only_snap_syncs()));
}

#[test]
fn d16_a_lost_ack_causes_no_election_while_the_other_follower_works() {
    let (mut story, leader, [follower, other]) = begin_apart(with_follower_commit(three_voters()));
    let (writer, epoch) = (story.connect(follower), story.world.history.newest_epoch());

    story.call(writer, create("/a", ""));
    story.world.break_wires_of(follower.0);
    story.wait(SYNC_LIMIT_MS);

    assert_eq!(story.elect(&[leader, follower, other]), leader);
    assert_eq!(story.world.history.newest_epoch(), epoch);
    story.call(writer, create("/b", ""));
    story.end();
}

fn sync_between_writes() {
    let (mut story, _, [follower, _]) = begin_apart(with_follower_commit(three_voters()));
    let client = story.connect(follower);

    story.send(client, create("/a", ""));
    story.send(client, Request::Sync);
    story.call(client, create("/b", ""));
    story.end();
}

#[test]
fn order_2_a_write_does_not_overtake_an_earlier_sync() {
    sync_between_writes();
    fails_with(Mutant::ConditionOvertakesSync, sync_between_writes);
}

#[test]
fn a_followers_write_takes_two_round_trips_beside_a_member_that_would_learn_of_it_later() {
    let with_observer_master = || {
        let mut plan = Plan { observers: 1, ..three_voters() };
        plan.settings.observer_masters = true;
        plan
    };
    // Server 3 leads, and the client is on server 1.
    let plans: [fn() -> Plan; 5] = [
        || Plan { observers: 1, ..three_voters() },
        with_observer_master,
        || Plan { stock_servers: 0b010, ..three_voters() },
        || Plan { older_servers: 0b010, ..three_voters() },
        || Plan { voters: 5, ..three_voters() },
    ];

    let count =
        |plan: fn() -> Plan| round_trips(|| with_follower_commit(plan()), |story| write_through(story, Via::Follower));
    assert_eq!(plans.map(count), [2.0; 5]);
}

#[test]
fn one_member_without_the_key_keeps_all_followers_from_committing_by_themselves() {
    // Server 3 leads, and the client is on server 1.
    for without_key in [Server(0), Server(1)] {
        let count = round_trips(
            || with_follower_commit(three_voters()),
            |story| {
                story.restart_with(without_key, |settings| settings.follower_commit = false);
                write_through(story, Via::Follower)
            },
        );
        assert_eq!(count, 2.0, "{without_key:?}");
    }
}

#[test]
fn a_follower_commits_by_itself_while_the_other_is_down() {
    let count = round_trips(
        || with_follower_commit(three_voters()),
        |story| {
            story.stop(Server(1));
            write_through(story, Via::Follower)
        },
    );
    assert_eq!(count, 1.0);
}

/// Of 20 writes through one follower: how many a reader misses on the other one, whose disk is a little slower.
fn missed_writes(plan: Plan) -> usize {
    let (mut story, _, [follower, slow]) = begin_apart(plan);
    let writer = story.connect(follower);
    story.wait(500);
    story.world.nodes[slow.0].durable_step_ms = 2 * MESSAGE_MS;

    let mut missed = 0;
    for path in (0..20).map(|number| format!("/{number}")) {
        story.call(writer, create(&path, ""));
        story.wait(MESSAGE_MS);
        missed += usize::from(story.data(slow, &path).is_none());
    }
    missed
}

#[test]
fn by_default_a_reader_on_a_nearby_follower_with_a_slower_disk_sees_each_write() {
    assert_eq!(missed_writes(three_voters()), 0);
    assert!(missed_writes(with_follower_commit(three_voters())) > 0, "the key gives that up");
}

#[test]
fn by_default_the_leader_has_each_acknowledged_write_of_its_only_follower() {
    let (mut story, leader, [follower, other]) = begin_apart(three_voters());
    story.stop(other);
    let writer = story.connect(follower);
    story.wait(500);

    for path in ["/a", "/b", "/c"] {
        story.call(writer, create(path, ""));
        assert!(story.data(leader, path).is_some(), "{path}");
    }
    story.end();
}
