//! The stories of who wins an election: a winner that did not get to serve, a distant voter, and a named successor.

use super::clients::create;
use super::plan::{SYNC_LIMIT_MS, three_voters};
use super::tests::fails_with;
use super::{Server, Story};
use crate::member::{Mode, Settings};
use crate::mutant::Mutant;
use crate::simulation::coverage::Fault;
use crate::simulation::delays::Lag;
use crate::simulation::driver::{Latent, Task};
use crate::simulation::inject::copies::Image;
use crate::simulation::plan::Plan;
use crate::telemetry::metrics::Provider;
use crate::wire::proto::Zxid;

const THREE: [Server; 3] = [Server(0), Server(1), Server(2)];
const FIVE: [Server; 5] = [Server(0), Server(1), Server(2), Server(3), Server(4)];

/// Voters that count whatever they have lost, as Java servers do.
fn unguarded(voters: usize) -> Plan {
    let mut plan = Plan { voters, ..three_voters() };

    plan.config.self_healing_enabled = false;
    plan.settings = Settings::new(&plan.config, 1, Provider::default());
    assert!(!plan.settings.self_healing);
    plan
}

impl Story {
    /// Server 1 leads, and all members have a write and know that of each other.
    pub(super) fn begin_under_server_1(plan: Plan) -> Story {
        let mut story = Story::begin_with_any_voters(plan);
        story.move_leader(Server(0));

        let writer = story.connect(Server(0));
        story.call(writer, create("/before", "on all members"));
        story.wait(1_000);
        story
    }

    /// Server 1 leads, and the last voter has this round trip to the others.
    pub(super) fn begin_with_a_distant_voter(plan: Plan, round_trip_ms: i64) -> Story {
        let member = plan.voters - 1;
        let mut story = Story::begin_under_server_1(plan);
        let one_way_ms = round_trip_ms / 2;

        story.world.delays.lag =
            Some(Lag { member, inbound_ms: one_way_ms, outbound_ms: one_way_ms, since: 0, growth_ms: 1 });
        story.wait(2_000);
        story
    }

    /// Returns when all members serve again.
    #[track_caller]
    pub(super) fn move_leader(&mut self, successor: Server) {
        let leader = self.world.history.newest_leader();
        self.world.later(leader, 0, 0, Task::MoveLeader(Some(successor.0 as i64 + 1)));

        self.wait_until("the successor leads", |story| story.role(successor) == Some(Mode::Leading));
        self.wait_until("all members serve", |story| story.world.serves());
    }

    fn drop_dials_to(&mut self, server: Server, drops: bool) {
        self.set_latent(server, drops.then_some(Latent::Firewall));
    }

    pub(super) fn has_won(&self, server: Server) -> bool {
        self.process(server).is_some_and(|p| p.is_leader && p.member.elected() == Some(p.id()))
    }

    fn stands_back(&self, server: Server) -> bool {
        self.process(server).is_some_and(|p| p.sent_votes.values().any(|(it, _)| it.vote.stands_back()))
    }

    /// Lets the time pass, in which the member must not stand back.
    #[track_caller]
    fn expect_candidacy(&mut self, server: Server, ms: i64) {
        for _ in 0..ms {
            self.advance(1);
            assert!(!self.stands_back(server), "{server:?} stands back");
        }
    }

    /// `winner` is elected by the `electors`, which stop before they can reach it. Returns when it gives up.
    fn win_in_vain(&mut self, winner: Server, electors: &[Server]) {
        self.drop_dials_to(winner, true);
        electors.iter().chain([&winner]).for_each(|server| self.start(*server));
        self.wait_until("it has won", |story| story.has_won(winner));

        electors.iter().for_each(|server| self.stop(*server));
        self.wait_until("it gives up", |story| !story.has_won(winner));
        self.drop_dials_to(winner, false);
    }

    pub(super) fn snapshots(&self, server: Server) -> Vec<Zxid> {
        let node = &self.world.nodes[server.0];
        node.storage.dirs().list_snapshots(&node.disk).unwrap().iter().rev().map(|it| it.zxid).collect()
    }
}

#[test]
fn h8_an_unreachable_winner_stands_back_for_two_healthy_voters_with_or_without_the_extension() {
    for stock_servers in 0..4 {
        let mut story = Story::begin_under_server_1(Plan { stock_servers, ..three_voters() });
        let [leader, _, unreachable] = THREE;
        story.drop_dials_to(unreachable, true);
        story.stop(leader);
        story.wait_until("it has won", |story| story.has_won(unreachable));

        // The two followers give up at different times.
        story.wait(2_200);
        story.start(leader);
        let began = story.world.now;
        story.wait_until("it stands back", |story| story.stands_back(unreachable));
        story.elect(&THREE);
        assert!(story.world.now - began < SYNC_LIMIT_MS, "{stock_servers}: {} ms", story.world.now - began);
        story.end();
    }
}

#[test]
fn a_winner_whose_elector_has_stopped_does_not_keep_another_voter_waiting_for_init_limit() {
    let mut story = Story::begin_under_server_1(three_voters());
    let [leader, elector, winner] = THREE;
    story.stop(leader);
    story.wait_until("it has won", |story| story.has_won(winner));
    story.stop(elector);

    story.start(leader);
    let began = story.world.now;
    story.elect(&[leader, winner]);
    assert!(story.world.now - began < 2_500, "{} ms", story.world.now - began);
    story.end();
}

#[test]
fn h8_an_unreachable_winner_stands_back_for_three_intact_voters_beside_a_wiped_one() {
    let mut story = Story::begin_under_server_1(Plan { voters: 5, ..three_voters() });
    let [leader, wiped, .., unreachable] = FIVE;
    story.drop_dials_to(unreachable, true);
    story.stop(wiped);
    story.wipe(wiped);
    story.stop(leader);
    story.wait_until("it has won", |story| story.has_won(unreachable));

    story.wait(2_200);
    story.start(wiped);
    story.start(leader);
    story.elect(&FIVE);
    assert_eq!(story.data(wiped, "/before"), Some("on all members".into()));
    story.end();
}

#[test]
fn h8_a_winner_with_the_only_copy_of_a_write_does_not_stand_back_for_a_wiped_and_a_lagging_voter() {
    for stock_servers in [0, 1, 2] {
        let mut story = Story::begin_under_server_1(Plan { stock_servers, ..three_voters() });
        let [wiped, lagging, unreachable] = THREE;
        let writer = story.connect(wiped);
        story.stop(lagging);
        story.call(writer, create("/a", "on two members"));

        story.drop_dials_to(unreachable, true);
        story.stop(wiped);
        story.wipe(wiped);
        story.start(wiped);
        story.start(lagging);
        story.expect_candidacy(unreachable, 3 * SYNC_LIMIT_MS);
        assert_eq!(THREE.map(|server| story.role(server)), [None; 3]);

        story.drop_dials_to(unreachable, false);
        assert_eq!(story.elect(&THREE), unreachable);
        assert_eq!(story.data(wiped, "/a"), Some("on two members".into()));
        story.end();
    }
}

#[test]
fn h8_a_winner_does_not_stand_back_for_one_intact_voter_and_a_wiped_one() {
    let mut story = Story::begin_under_server_1(three_voters());
    let [wiped, _, unreachable] = THREE;
    story.drop_dials_to(unreachable, true);
    story.stop(wiped);
    story.wipe(wiped);
    story.start(wiped);
    story.expect_candidacy(unreachable, 2 * SYNC_LIMIT_MS);

    story.drop_dials_to(unreachable, false);
    story.end();
}

/// Nothing shows that a Java voter was restored from an old copy.
#[test]
fn h8_a_winner_does_not_stand_back_for_a_quorum_with_older_logs() {
    // The winner can stand back only if it hears of both returning voters at once, so the latencies vary.
    (1..=4).for_each(|run| older_logs_return(run * 100));
}

fn older_logs_return(idle_ms: i64) {
    let mut story = Story::begin_under_server_1(unguarded(3));
    let [restored, lagging, winner] = THREE;
    let writer = story.connect(restored);
    story.wait(idle_ms);
    let copy = Image::of(&story.world, restored.0);
    story.stop(lagging);
    story.call(writer, create("/a", "on two members"));

    story.stop(restored);
    story.stop(winner);
    copy.mount(&mut story.world, restored.0, Fault::Rollback);
    story.world.check().disguised(restored.0);
    story.win_in_vain(winner, &[lagging]);

    let vote_at = story.world.now + 400;
    for server in [restored, lagging] {
        story.start(server);
        story.wait_until("it runs", |story| story.process(server).is_some());
        story.pause(server, vote_at - story.world.now);
    }
    assert_eq!(story.elect(&THREE), winner);
    story.end();
}

/// The other voters with data are a quorum and have the write, but one of them takes no part.
#[test]
fn h8_a_winner_does_not_stand_back_beside_a_wiped_voter_that_would_count() {
    let mut story = Story::begin_under_server_1(unguarded(5));
    let [wiped, lagging, also_lagging, frozen, winner] = FIVE;
    let writer = story.connect(wiped);
    story.stop(lagging);
    story.stop(also_lagging);
    story.call(writer, create("/a", "on three members"));

    [wiped, frozen, winner].into_iter().for_each(|server| story.stop(server));
    story.wipe(wiped);
    story.world.check().disguised(wiped.0);
    story.drop_dials_to(winner, true);
    story.start(winner);
    story.wait_until("it runs", |story| story.process(winner).is_some());
    story.start(frozen);
    story.start(lagging);
    story.wait_until("it has won", |story| story.has_won(winner));

    story.pause(frozen, 2 * SYNC_LIMIT_MS);
    story.stop(lagging);
    story.wait_until("it gives up", |story| !story.has_won(winner));
    story.drop_dials_to(winner, false);

    [wiped, lagging, also_lagging].into_iter().for_each(|server| story.start(server));
    assert_eq!(story.elect(&[wiped, lagging, also_lagging, winner]), winner);
    story.end();
}

#[test]
fn a_story_finds_standing_back_for_an_older_log() {
    fails_with(Mutant::StandsBackForOlderLog, h8_a_winner_does_not_stand_back_for_a_quorum_with_older_logs);
}

#[test]
fn a_story_finds_standing_back_beside_an_empty_voter() {
    fails_with(
        Mutant::StandsBackBesideEmptyVoter,
        h8_a_winner_does_not_stand_back_beside_a_wiped_voter_that_would_count,
    );
}

#[test]
fn h5_a_winner_whose_disk_hangs_or_is_too_slow_for_its_epoch_does_not_stop_two_healthy_voters() {
    for hangs in [true, false] {
        let mut story = Story::begin_under_server_1(three_voters());
        let [leader, healthy, winner] = THREE;
        story.stop(leader);
        story.wait_until("it has won", |story| story.has_won(winner));

        let began = story.world.now;
        match hangs {
            true => story.world.nodes[winner.0].hangs_until = began + 4 * SYNC_LIMIT_MS,
            false => story.world.nodes[winner.0].durable_step_ms = SYNC_LIMIT_MS * 6 / 10,
        }
        story.start(leader);
        story.elect(&[leader, healthy]);
        assert!(story.world.now - began < 2 * SYNC_LIMIT_MS, "{} ms", story.world.now - began);

        story.world.nodes[winner.0].durable_step_ms = 0;
        story.end();
    }
}

#[test]
fn among_equal_logs_the_highest_id_wins_however_far_it_is() {
    let mut story = Story::begin_with_a_distant_voter(three_voters(), 100);
    let [leader, near, far] = THREE;

    story.stop(leader);
    assert_eq!(story.elect(&[near, far]), far);
    story.end();
}

#[test]
fn d1_a_distant_voter_with_a_newer_log_wins() {
    let mut story = Story::begin_with_a_distant_voter(three_voters(), 100);
    let [leader, near, far] = THREE;
    let writer = story.connect(leader);

    story.world.partition(leader.0, near.0, i64::MAX);
    story.call(writer, create("/a", "not on the near voter"));
    story.stop(leader);
    assert_eq!(story.elect(&[near, far]), far);
    story.end();
}

/// The leader and a distant voter acknowledge a write, with as many others as a quorum needs. All but the distant voter
/// then return empty. They agree with the lagging voters before its vote can arrive.
fn outvote_the_newest_log(voters: usize, round_trip_ms: i64) {
    let mut story = Story::begin_with_a_distant_voter(Plan { voters, ..three_voters() }, round_trip_ms);
    let all = Vec::from_iter((0..voters).map(Server));
    let (wiped, lagging) = all[..voters - 1].split_at(voters / 2);
    let far = all[voters - 1];

    let writer = story.connect(wiped[0]);
    story.wait(1_000);
    lagging.iter().for_each(|server| story.stop(*server));
    story.call(writer, create("/a", "on a bare quorum"));

    story.pause(far, 2_000);
    for server in wiped {
        story.stop(*server);
        story.wipe(*server);
    }
    wiped.iter().chain(lagging).for_each(|server| story.start(*server));
    story.wait(2_000);

    let began = story.world.now;
    assert_eq!(story.elect(&[lagging, &[far]].concat()), far, "H5: {voters} voters, {round_trip_ms} ms");
    let took_ms = story.world.now - began;
    assert!(took_ms < 2 * SYNC_LIMIT_MS, "H5: {voters} voters, {round_trip_ms} ms: a leader after {took_ms} ms");
    story.end();
}

#[test]
fn h5_near_voters_do_not_outvote_the_newest_log_again_and_again() {
    for (voters, round_trip_ms) in [(3, 150), (3, 300), (3, 500), (5, 300), (5, 500)] {
        outvote_the_newest_log(voters, round_trip_ms);
    }
}

#[test]
fn a_story_finds_a_winner_that_forgets_the_newer_log() {
    fails_with(Mutant::NewerLogForgotten, h5_near_voters_do_not_outvote_the_newest_log_again_and_again);
}

#[test]
fn a_distant_voter_leads_if_the_operator_names_it() {
    let mut story = Story::begin_with_a_distant_voter(three_voters(), 100);
    let epoch = story.world.history.newest_epoch();

    story.move_leader(Server(2));
    assert_eq!(story.world.history.newest_epoch(), epoch + 1);
    story.end();
}

#[test]
fn the_named_successor_leads_while_the_disk_of_the_old_leader_hangs() {
    for stock_servers in [0, 2, 4, 6] {
        let mut story = Story::begin_under_server_1(Plan { stock_servers, ..three_voters() });
        let [leader, named, other] = THREE;

        story.world.nodes[leader.0].hangs_until = story.world.now + 2_000;
        story.world.later(leader.0, 0, 0, Task::MoveLeader(Some(2)));
        assert_eq!(story.elect(&[named, other]), named);
        assert_eq!(story.elect(&THREE), named);
        story.end();
    }
}

#[test]
fn a_member_keeps_only_its_last_snapshot_of_a_hand_over_or_an_early_election() {
    let mut story = Story::begin_under_server_1(three_voters());
    story.move_leader(Server(2));
    story.wait(1_000);

    for _ in 0..4 {
        let leader = story.elect(&THREE);
        story.connect(leader);
        story.wait(100);
        story.pause(leader, 2_500);

        let successor = story.elect(&Vec::from_iter(THREE.into_iter().filter(|server| *server != leader)));
        let last = story.last_logged(successor);
        story.wait_until("it has a new snapshot", |story| story.snapshots(successor).last() >= Some(&last));
        story.wait(12_000);

        let snapshots = story.snapshots(successor);
        assert_eq!(snapshots[..snapshots.len() - 1], [Zxid::ZERO]);
    }
    story.end();
}
