//! Counts the round trips between members that each event takes in a row. `docs/contributing/round-trips.md` has the numbers.

use super::clients::create;
use super::plan::{three_voters, with_follower_commit};
use super::{Server, Story};
use crate::simulation::clients::Request;
use crate::simulation::plan::Plan;

/// Two times that a message takes. They differ by much more than the other latencies of a story.
const ONE_WAY_MS: [i64; 2] = [60, 160];
const OBSERVER: Server = Server(3);

pub(super) type Event = Box<dyn Fn(&mut Story)>;

/// The kind of member through which a client acts.
#[derive(Debug, Clone, Copy)]
pub(super) enum Via {
    Leader,
    Follower,
    Observer,
    FollowersObserver,
}

impl Via {
    fn plan(self) -> Plan {
        let observers = usize::from(matches!(self, Via::Observer | Via::FollowersObserver));
        let mut plan = Plan { observers, ..three_voters() };
        plan.settings.observer_masters = matches!(self, Via::FollowersObserver);
        plan
    }

    fn member(self, story: &Story) -> Server {
        let leader = story.world.history.newest_leader();
        match self {
            Via::Leader => Server(leader),
            Via::Follower => Server((leader + 1) % story.world.plan.voters),
            Via::Observer | Via::FollowersObserver => OBSERVER,
        }
    }
}

/// Runs the event that `prepare` returns at two distances, and compares how long it takes.
pub(super) fn round_trips(plan: impl Fn() -> Plan, prepare: impl Fn(&mut Story) -> Event) -> f64 {
    let [near, far] = ONE_WAY_MS.map(|one_way_ms| {
        let mut story = Story::begin_apart(plan(), one_way_ms);
        let event = prepare(&mut story);
        story.wait(1_000);

        let began = story.world.now;
        event(&mut story);
        story.world.now - began
    });
    ((far - near) as f64 / (ONE_WAY_MS[1] - ONE_WAY_MS[0]) as f64).round() / 2.0
}

/// Through the leader, a follower, an observer and a follower's observer.
fn through_each_member(prepare: impl Fn(&mut Story, Server) -> Event) -> [f64; 4] {
    [Via::Leader, Via::Follower, Via::Observer, Via::FollowersObserver]
        .map(|via| round_trips(|| via.plan(), |story| prepare(story, via.member(story))))
}

pub(super) fn write_through(story: &mut Story, via: Via) -> Event {
    let client = story.connect(via.member(story));
    Box::new(move |story| story.call(client, create("/a", "")))
}

/// Until `watcher` has applied a write, which is when its watches fire.
fn event_of(story: &mut Story, writer: Via, watcher: Server) -> Event {
    let client = story.connect(writer.member(story));
    Box::new(move |story| {
        story.send(client, create("/a", ""));
        story.wait_until("the watcher's member has it", |story| story.data(watcher, "/a").is_some());
    })
}

#[test]
fn a_write_takes_as_many_round_trips_as_on_java() {
    let counts = through_each_member(|story, member| {
        let client = story.connect(member);
        Box::new(move |story| story.call(client, create("/a", "")))
    });
    assert_eq!(counts, [1.0, 2.0, 2.0, 3.0]);
}

#[test]
fn a_new_session_takes_as_many_as_a_write() {
    let counts = through_each_member(|_, member| Box::new(move |story| _ = story.connect(member)));
    assert_eq!(counts, [1.0, 2.0, 2.0, 3.0]);
}

#[test]
fn a_sync_takes_one_round_trip_through_any_voter() {
    let counts = through_each_member(|story, member| {
        let client = story.connect(member);
        Box::new(move |story| story.call(client, Request::Sync))
    });
    assert_eq!(counts, [1.0, 1.0, 2.0, 2.0]);
}

#[test]
fn all_direct_learners_have_a_write_half_a_round_trip_after_the_leader() {
    assert_eq!(through_each_member(|story, member| event_of(story, Via::Leader, member)), [1.0, 1.5, 1.5, 2.0]);
    assert_eq!(through_each_member(|story, member| event_of(story, Via::Follower, member)), [1.5, 2.0, 2.0, 2.5]);
}

#[test]
fn a_followers_own_commit_saves_one_round_trip() {
    let count = |prepare: fn(&mut Story) -> Event| round_trips(|| with_follower_commit(three_voters()), prepare);

    assert_eq!(count(|story| write_through(story, Via::Follower)), 1.0);
    assert_eq!(count(|story| event_of(story, Via::Leader, Via::Follower.member(story))), 0.5);
}

#[test]
fn a_failover_takes_six_round_trips_to_the_leaders_first_write() {
    let counts = [Via::Leader, Via::Follower].map(|via| {
        round_trips(three_voters, |story| {
            let leader = Via::Leader.member(story);
            let followers = Vec::from_iter((0..3).map(Server).filter(|server| *server != leader));

            Box::new(move |story| {
                story.stop(leader);
                let successor = story.elect(&followers);
                let other = followers.iter().find(|server| **server != successor).expect("there are two");
                story.connect(if matches!(via, Via::Leader) { successor } else { *other });
            })
        })
    });
    assert_eq!(counts, [6.0, 7.0]);
}
