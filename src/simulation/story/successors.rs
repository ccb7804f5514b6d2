//! The stories of any hand-over, automatic or not: who succeeds, what a silent successor costs (SICK-6), and when sessions
//! expire (CALM-5).

use super::clients::{Client, create, create_ephemeral};
use super::placement::{DELAY_MS, HAND_OVER_MS, THREE};
use super::plan::{SYNC_LIMIT_MS, three_voters};
use super::{Server, Story};
use crate::member::Mode;
use crate::simulation::driver::Task;
use crate::simulation::plan::Plan;

const TIMEOUT_MS: i64 = 20_000;
/// A session expires up to a tick late, and its timeout does not run during a hand-over.
const EXPIRY_MARGIN_MS: i64 = 1_500;

fn long_sessions() -> Plan {
    Plan { session_timeout_ms: TIMEOUT_MS as i32, ..three_voters() }
}

impl Story {
    /// Returns when the leader has stopped serving.
    fn begin_move(&mut self, successor: Option<Server>) {
        let leader = self.leader();
        self.world.later(leader.0, 0, 0, Task::MoveLeader(successor.map(|server| server.0 as i64 + 1)));
        self.wait_until("the leader yields", |story| story.role(leader) != Some(Mode::Leading));
    }

    /// The client takes a lock, and then its packets are lost. Its connection stays open.
    fn vanish_with_lock(&mut self, server: Server) -> Client {
        let owner = self.connect(server);
        self.call(owner, create_ephemeral("/lock", ""));
        self.set_mute(owner, true);
        owner
    }
}

#[test]
fn place_3_a_move_without_an_id_goes_to_a_listed_voter() {
    let mut story = Story::begin_under_server_1(three_voters());
    story.prefer("1,2", &THREE);

    story.begin_move(None);
    assert_eq!(story.elect(&THREE), Server(1), "PLACE-3");
    story.end();
}

#[test]
fn place_1_the_operators_move_ends_with_its_epoch() {
    let mut story = Story::begin_under_server_1(three_voters());
    story.prefer("1", &THREE);
    story.move_leader(Server(2));

    story.stop(Server(0));
    story.stop(Server(1));
    story.wait_until("it has lost its quorum", |story| story.role(Server(2)).is_none());
    story.start(Server(0));
    story.start(Server(1));
    assert_eq!(story.elect(&THREE), Server(2));

    story.expect_leader(Server(0), DELAY_MS + HAND_OVER_MS);
    story.end();
}

/// The silence begins at each step of the hand-over.
#[test]
fn sick_6_a_silent_successor_costs_about_as_much_as_a_silent_leader() {
    let troubles: [fn(&mut Story, Server); 2] = [|story, server| story.pause(server, TIMEOUT_MS), Story::cut_off];

    for fall_silent in troubles {
        for after_ms in (0..250).step_by(50).chain((250..=375).step_by(25)) {
            let mut story = Story::begin_under_server_1(long_sessions());
            story.world.delays.set_all_distances(25);
            let clients = [Server(0), Server(1)].map(|server| story.connect(server));
            story.wait(500);

            story.begin_move(Some(Server(2)));
            story.wait(after_ms);
            fall_silent(&mut story, Server(2));
            let began = story.world.now;

            story.elect(&[Server(0), Server(1)]);
            let took_ms = story.world.now - began;
            assert!(took_ms < 3_000, "SICK-6: {took_ms} ms, if the silence begins after {after_ms} ms");
            story.call(clients[0], create("/a", ""));
            story.call(clients[1], create("/b", ""));
        }
    }
}

#[test]
fn sick_6_a_successor_with_a_slow_disk_gets_its_time() {
    let mut story = Story::begin_under_server_1(long_sessions());
    story.begin_move(Some(Server(2)));
    story.wait_until("it has won", |story| story.has_won(Server(2)));
    story.world.nodes[2].hangs_until = story.world.now + SYNC_LIMIT_MS - 1_000;

    assert_eq!(story.elect(&THREE), Server(2), "SICK-6");
    story.end();
}

#[test]
fn sick_6_a_successor_that_never_reports_gets_its_time() {
    let mut story = Story::begin_under_server_1(Plan { stock_servers: 0b100, ..long_sessions() });
    story.begin_move(Some(Server(2)));
    story.wait_until("it has won", |story| story.has_won(Server(2)));
    story.pause(Server(2), SYNC_LIMIT_MS - 2_000);

    assert_eq!(story.elect(&THREE), Server(2), "SICK-6");
    story.end();
}

#[test]
fn sick_6_a_member_waits_for_a_silent_successor_if_no_other_quorum_exists() {
    let mut story = Story::begin_under_server_1(long_sessions());
    story.stop(Server(1));
    story.begin_move(Some(Server(2)));
    story.wait_until("it has won", |story| story.has_won(Server(2)));
    story.pause(Server(2), SYNC_LIMIT_MS);

    story.wait(SYNC_LIMIT_MS - 1_000);
    assert_eq!(story.process(Server(0)).unwrap().member.elected(), Some(3), "SICK-6");
}

#[test]
fn calm_5_hand_overs_neither_prolong_nor_shorten_the_lock_of_a_vanished_client() {
    for home in THREE {
        let mut story = Story::begin_under_server_1(long_sessions());
        story.vanish_with_lock(home);
        let vanished_at = story.world.now;

        // The last one comes after the member has released the session.
        for successor in [Server(1), Server(2), Server(0)] {
            story.wait(TIMEOUT_MS / 4);
            story.move_leader(successor);
        }
        story.wait_until("the lock is free", |story| story.data(Server(0), "/lock").is_none());

        let kept_ms = story.world.now - vanished_at;
        let expected_ms = TIMEOUT_MS - 10..TIMEOUT_MS + EXPIRY_MARGIN_MS;
        assert!(expected_ms.contains(&kept_ms), "CALM-5: it stays for {kept_ms} ms on {home:?}");
        story.end();
    }
}

#[test]
fn calm_3_a_client_that_is_silent_during_a_hand_over_keeps_its_session() {
    for resumes_on in [None, Some(Server(0)), Some(Server(1))] {
        let mut story = Story::begin_under_server_1(long_sessions());
        let owner = story.vanish_with_lock(Server(2));
        story.wait(TIMEOUT_MS / 2);
        story.move_leader(Server(1));

        story.wait(1_000);
        story.set_mute(owner, false);
        if let Some(server) = resumes_on {
            story.resume(owner, server);
        }
        story.wait(TIMEOUT_MS);
        assert!(story.data(Server(1), "/lock").is_some(), "CALM-3: {resumes_on:?}");
        story.end();
    }
}

#[test]
fn calm_3_a_hand_over_keeps_the_new_timeout_that_an_election_has_given() {
    let mut story = Story::begin_under_server_1(long_sessions());
    story.vanish_with_lock(Server(1));
    story.wait(TIMEOUT_MS / 4);

    story.stop(Server(0));
    assert_eq!(story.elect(&[Server(1), Server(2)]), Server(2));
    let elected_at = story.world.now;
    story.start(Server(0));
    story.elect(&THREE);
    story.wait(1_000);
    story.move_leader(Server(0));
    story.wait_until("the lock is free", |story| story.data(Server(0), "/lock").is_none());

    let kept_ms = story.world.now - elected_at;
    assert!(kept_ms >= TIMEOUT_MS - 100, "CALM-3: it stays for {kept_ms} ms after the election");
    story.end();
}
