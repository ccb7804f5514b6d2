//! After a command has discarded history, no client resumes its session (R7). Nothing else ends one.

use super::clients::{Client, create, create_ephemeral};
use super::plan::long_sessions_and_observer;
use super::{Server, Story};
use crate::consensus::membership::startup::RESET_FILE;
use crate::simulation::ensemble::{Part, first, members};
use crate::simulation::inject::copies::CONFIG_VOLUME;
use crate::simulation::inject::operator;
use crate::simulation::plan::CONFIG_FILE;
use std::path::Path;

const OBSERVER: Server = Server(3);

impl Story {
    /// Three voters and an observer, which all have the session of a client and one of its writes.
    fn begin_with_client() -> (Story, Server, [Server; 2], Client) {
        let (mut story, leader, followers) = Story::begin_with(long_sessions_and_observer());
        let client = story.connect(followers[0]);
        story.call(client, create("/app", ""));
        story.wait(1_000);
        (story, leader, followers, client)
    }

    /// Stops all members. The operator's next command may give up writes.
    fn stop_for_command(&mut self) {
        operator::stop_all(&mut self.world);
        operator::think(&mut self.world);
        self.world.history.allow_forks();
    }

    /// `oxkeeper recover --yes`.
    fn recover(&mut self, server: Server) {
        let chosen = self.world.nodes[server.0].storage.choose_own_data(self.world.wall_clock(server.0));
        self.world.check().chosen(server.0, chosen.unwrap().expect("it has data"));
    }

    /// These stopped members become the only voters.
    fn reset_membership(&mut self, voters: [Server; 2]) {
        let part = |n| if voters.contains(&Server(n)) { Part::Votes } else { Part::Nothing };
        let lines = members(&[0, 1, 2, 3].map(part), false);
        for node in voters.map(|server| &self.world.nodes[server.0]) {
            node.disk.erase(Path::new(CONFIG_VOLUME));
            node.disk.install(Path::new(CONFIG_FILE), lines.clone().into());
            node.disk.install(&node.storage.dirs().snapshots.join(RESET_FILE), Vec::new());
        }
        self.world.check().server_list_replaced(first(&lines));
    }

    /// Starts two members in this order, and returns the epoch in which they serve.
    #[track_caller]
    fn serve_with(&mut self, servers: [Server; 2]) -> i64 {
        for server in servers {
            self.start(server);
            self.wait(150);
        }
        self.elect(&servers);
        self.world.history.newest_epoch()
    }
}

#[test]
fn r7_the_owner_of_a_lock_that_recover_has_lost_cannot_resume_and_has_a_lower_token() {
    let (mut story, leader, [follower, survivor], owner) = Story::begin_with_client();
    story.stop(survivor);
    story.stop(leader);
    story.start(leader);
    story.elect(&[leader, follower]);
    story.resume(owner, follower);
    story.call(owner, create_ephemeral("/lock.e", ""));
    let lost_epoch = story.world.history.newest_epoch();

    story.stop_for_command();
    story.wipe(leader);
    story.recover(survivor);

    assert!(story.serve_with([survivor, leader]) > lost_epoch);
    assert!(!story.can_resume(owner, leader));
}

#[test]
fn r7_a_follower_ends_the_sessions_if_the_chosen_leader_stops_before_it_has() {
    let (mut story, chosen, [heir, other], client) = Story::begin_with_client();
    story.stop_for_command();
    story.recover(chosen);

    story.start(chosen);
    story.wait(150);
    story.start(heir);
    story.wait_until("the follower has entered the epoch", |story| {
        story.world.nodes[heir.0].storage.markers().state.is_some_and(|state| state.current > Some(1_000))
    });
    story.stop(chosen);
    story.stop(heir);
    assert_eq!(story.last_logged(heir).epoch(), 1);

    story.serve_with([heir, other]);
    assert!(!story.can_resume(client, other));
}

#[test]
fn r7_an_election_after_a_recovery_ends_no_session() {
    let (mut story, chosen, [follower, _], _) = Story::begin_with_client();
    story.stop_for_command();
    story.recover(chosen);
    let epoch = story.serve_with([chosen, follower]);
    let client = story.connect(follower);

    story.stop(chosen);
    story.stop(follower);
    assert!(story.serve_with([chosen, follower]) < epoch + 10);
    assert!(story.can_resume(client, follower));
}

#[test]
fn r7_a_void_choice_ends_no_session_and_skips_no_epoch() {
    let (mut story, leader, [follower, chosen], client) = Story::begin_with_client();
    story.stop_for_command();
    story.recover(chosen);
    story.wait(100);
    story.serve_with([leader, follower]);
    story.wait(1_000);

    story.start(chosen);
    story.elect(&[leader, follower, chosen]);
    story.stop(leader);
    story.elect(&[follower, chosen]);

    assert!(story.world.history.newest_epoch() < 10);
    assert!(story.can_resume(client, chosen));
}

#[test]
fn r7_a_reset_ends_the_sessions_only_if_the_absent_voters_are_a_quorum() {
    for drops_quorum in [false, true] {
        let (mut story, _, [first, second], client) = Story::begin_with_client();
        let voters = [first, if drops_quorum { OBSERVER } else { second }];
        story.stop_for_command();
        story.reset_membership(voters);

        // The first start removes the file.
        for server in voters {
            story.start(server);
            story.wait(500);
            story.stop(server);
        }

        assert_eq!(story.serve_with(voters) > 1_000, drops_quorum);
        assert_eq!(story.can_resume(client, first), !drops_quorum);
    }
}
