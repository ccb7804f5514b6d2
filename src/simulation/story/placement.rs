//! The stories of automatic hand-overs: when a leader makes one (PLACE-1), and that it closes no connection (PLACE-2).

use super::clients::{Client, create, create_ephemeral};
use super::plan::three_voters;
use super::tests::fails_with;
use super::{Server, Story};
use crate::config::Config;
use crate::member::{Mode, Settings};
use crate::mutant::Mutant;
use crate::simulation::delays::{Bandwidth, Bottleneck};
use crate::simulation::driver::Latent;
use crate::simulation::plan::Plan;
use crate::telemetry::metrics::Provider;

pub(super) const THREE: [Server; 3] = [Server(0), Server(1), Server(2)];
const OBSERVER: Server = Server(3);
/// `failover.preferredLeaderDelayMs`.
pub(super) const DELAY_MS: i64 = 4_000;
/// The time of a trial and its hand-over.
pub(super) const HAND_OVER_MS: i64 = 2_000;

type Change = fn(&mut Settings);

fn with_observer() -> Plan {
    Plan { observers: 1, ..three_voters() }
}

impl Story {
    /// Reloads the list on these members. A member that restarts gets the list of the last call.
    pub(super) fn prefer(&mut self, list: &str, servers: &[Server]) {
        self.prefer_after(DELAY_MS, list, servers);
    }

    fn prefer_after(&mut self, delay_ms: i64, list: &str, servers: &[Server]) {
        let keys = format!("failover.preferredLeaders={list}\nfailover.preferredLeaderDelayMs={delay_ms}");
        let text = format!("dataDir=/data\nclientPort=2181\n{keys}");
        let config = Config::parse(text.as_bytes(), "zoo.cfg".as_ref(), &Default::default()).unwrap();
        self.world.plan.settings.preference = Settings::new(&config, 1, Provider::default()).preference;

        for server in servers {
            let now = self.world.time_of(self.process(*server).unwrap());
            self.world.nodes[server.0].process.as_mut().unwrap().member.reload(&config, now);
        }
    }

    /// Restarts a follower or an observer with other settings.
    pub(super) fn restart_with(&mut self, server: Server, change: Change) {
        let usual = self.world.plan.settings.clone();
        change(&mut self.world.plan.settings);

        self.stop(server);
        self.start(server);
        self.wait_until("it serves", |story| story.role(server).is_some());
        self.world.plan.settings = usual;
    }

    pub(super) fn leader(&self) -> Server {
        Server(self.world.history.newest_leader())
    }

    fn connect_to_all(&mut self) -> Vec<Client> {
        (0..self.world.nodes.len()).map(|n| self.connect(Server(n))).collect()
    }

    #[track_caller]
    fn expect_no_election(&mut self, rule: &str, ms: i64) {
        let epoch = self.world.history.newest_epoch();
        self.wait(ms);
        assert!(self.world.history.newest_epoch() == epoch, "{rule}: {:?} has taken over", self.leader());
    }

    #[track_caller]
    pub(super) fn expect_leader(&mut self, successor: Server, within_ms: i64) {
        let began = self.world.now;
        self.wait_until("it leads", |story| story.role(successor) == Some(Mode::Leading));
        assert!(
            self.world.now - began <= within_ms,
            "PLACE-1: {successor:?} leads after {} ms",
            self.world.now - began
        );
    }

    #[track_caller]
    fn expect_connections(&mut self, clients: &[Client]) {
        self.wait(1_500);
        assert!(clients.iter().all(|client| self.is_connected(*client)), "PLACE-2: a connection has closed");
    }
}

/// Server 3 has won an ordinary election, and all members have a client.
fn begin_under_server_3(plan: Plan) -> (Story, Vec<Client>) {
    let mut story = Story::begin_under_server_1(plan);
    story.stop(Server(0));
    story.wait_until("server 3 leads", |story| story.role(Server(2)) == Some(Mode::Leading));
    story.start(Server(0));
    story.wait_until("all members serve", |story| story.world.serves());

    let clients = story.connect_to_all();
    (story, clients)
}

#[test]
fn place_1_the_first_preferred_voter_takes_over_once_it_has_been_healthy_for_long() {
    let (mut story, clients) = begin_under_server_3(with_observer());
    story.prefer("4,9,1,2", &THREE);
    story.stop(Server(1));

    story.expect_no_election("PLACE-1", DELAY_MS - 500);
    story.expect_leader(Server(0), 500 + HAND_OVER_MS);
    story.expect_connections(&[clients[0], clients[2], clients[3]]);
    story.call(clients[3], create("/a", "through the observer"));
    story.end();
}

#[test]
fn calm_5_a_hand_over_does_not_restart_the_timeout_of_a_dead_client() {
    let timeout_ms = 3 * DELAY_MS;
    let (mut story, clients) = begin_under_server_3(Plan { session_timeout_ms: timeout_ms as i32, ..three_voters() });
    story.call(clients[1], create_ephemeral("/lock", "of a client that dies with its member"));
    story.stop(Server(1));
    let died_at = story.world.now;

    story.prefer("1", &[Server(0), Server(2)]);
    story.expect_leader(Server(0), DELAY_MS + HAND_OVER_MS);
    story.wait_until("the lock is free", |story| story.data(Server(0), "/lock").is_none());

    let kept_ms = story.world.now - died_at;
    assert!((timeout_ms - 500..timeout_ms + HAND_OVER_MS).contains(&kept_ms), "CALM-5: it stays for {kept_ms} ms");
    story.expect_connections(&[clients[0], clients[2]]);
    story.end();
}

#[test]
fn calm_5_a_hand_over_waits_for_the_return_of_a_deposed_leader() {
    let timeout_ms = 5 * DELAY_MS;
    let mut story = Story::begin_under_server_1(Plan { session_timeout_ms: timeout_ms as i32, ..three_voters() });
    story.prefer_after(1_000, "1,2", &THREE);
    let client = story.connect(Server(1));
    story.call(client, create_ephemeral("/lock", "of a client that dies with its member"));
    story.stop(Server(1));
    let died_at = story.world.now;
    story.start(Server(1));
    story.wait_until("all members serve", |story| story.world.serves());
    story.wait(DELAY_MS);

    story.pause(Server(0), DELAY_MS);
    story.expect_leader(Server(2), DELAY_MS);
    story.wait_until("it has handed over", |story| story.leader() != Server(2) && story.world.serves());
    story.wait_until("the lock is free", |story| story.data(Server(1), "/lock").is_none());

    let kept_ms = story.world.now - died_at;
    assert!(kept_ms < timeout_ms + DELAY_MS, "CALM-5: it stays for {kept_ms} ms");
    story.end();
}

#[test]
fn place_1_a_listed_leader_stays() {
    let (mut story, _) = begin_under_server_3(three_voters());
    story.prefer("1,3", &THREE);
    story.expect_no_election("PLACE-1", 2 * DELAY_MS);
}

#[test]
fn place_1_a_preferred_voter_that_keeps_pausing_does_not_take_over() {
    let (mut story, _) = begin_under_server_3(three_voters());
    story.prefer("1", &THREE);

    for _ in 0..3 {
        story.pause(Server(0), 1_300);
        story.expect_no_election("PLACE-1", 1_300 + DELAY_MS);
    }
}

#[test]
fn place_1_lists_that_disagree_cause_one_hand_over() {
    let (mut story, _) = begin_under_server_3(three_voters());
    for (list, server) in ["2", "3", "1"].into_iter().zip(THREE) {
        story.prefer(list, &[server]);
    }

    story.expect_leader(Server(0), DELAY_MS + HAND_OVER_MS);
    story.expect_no_election("PLACE-1", 3 * DELAY_MS);
}

#[test]
fn place_1_the_operators_move_holds_until_the_list_changes() {
    let mut story = Story::begin_under_server_1(three_voters());
    story.prefer("1", &THREE);
    story.move_leader(Server(2));
    story.prefer("1", &THREE);
    story.expect_no_election("PLACE-1", 3 * DELAY_MS);

    story.prefer("2", &THREE);
    story.expect_leader(Server(1), HAND_OVER_MS);
    story.end();
}

#[test]
fn a_story_finds_a_named_leader_that_moves_on() {
    fails_with(Mutant::NamedLeaderMovesOn, place_1_lists_that_disagree_cause_one_hand_over);
}

#[test]
fn place_1_a_preferred_voter_that_crashes_as_the_leader_waits_longer_each_time() {
    let (mut story, _) = begin_under_server_3(three_voters());
    story.prefer("1", &THREE);
    story.expect_leader(Server(0), DELAY_MS + HAND_OVER_MS);

    for pause_ms in [2 * DELAY_MS, 4 * DELAY_MS] {
        story.wait(500);
        story.stop(Server(0));
        assert_eq!(story.elect(&[Server(1), Server(2)]), Server(2));
        story.start(Server(0));

        story.expect_no_election("PLACE-1", pause_ms - 1_500);
        story.expect_leader(Server(0), 1_500 + HAND_OVER_MS);
    }
    story.end();
}

/// The crashes fall on each step of a trial and of a hand-over.
#[test]
fn place_2_a_preferred_voter_that_crashes_and_returns_20_times_closes_no_other_connection() {
    let (mut story, clients) = begin_under_server_3(with_observer());

    for crash in 0..20 {
        // A new list ends the pause after a failure.
        story.prefer(if crash % 2 == 0 { "1" } else { "1,9" }, &THREE);
        story.wait(DELAY_MS + crash * 70);
        story.send(clients[1], create(&format!("/{crash}"), "in flight"));

        story.stop(Server(0));
        story.elect(&[Server(1), Server(2), OBSERVER]);
        story.start(Server(0));
        story.wait_until("all members serve", |story| story.world.serves());
        assert!(clients[1..].iter().all(|client| story.is_connected(*client)), "PLACE-2: crash {crash}");
    }
    story.end();
}

#[test]
fn place_2_a_member_that_could_not_follow_prevents_the_hand_over_until_it_can() {
    let troubles = [
        (OBSERVER, Latent::Login),
        (OBSERVER, Latent::ControlFiles),
        (Server(0), Latent::Firewall),
        (Server(1), Latent::ControlFiles),
        (Server(2), Latent::Login),
    ];
    for (broken, trouble) in troubles {
        let (mut story, clients) = begin_under_server_3(with_observer());
        story.set_latent(broken, Some(trouble));
        story.prefer("1", &THREE);
        story.expect_no_election("PLACE-2", DELAY_MS + 6_000);

        story.set_latent(broken, None);
        story.expect_leader(Server(0), 20_000);
        story.expect_connections(&clients);
    }
}

#[test]
fn place_2_a_port_that_is_open_when_an_election_begins_stays_open_until_that_ends() {
    let (mut story, _) = begin_under_server_3(three_voters());
    let is_open = |story: &Story| story.process(Server(0)).unwrap().listens_for_rehearsal;
    story.wait(DELAY_MS);
    story.prefer("1", &THREE);
    story.wait_until("its port is open", is_open);

    story.stop(Server(1));
    story.stop(Server(2));
    story.wait(2_000);
    assert!(is_open(&story));

    story.start(Server(2));
    story.wait_until("it serves", |story| story.role(Server(0)).is_some());
    story.wait(500);
    assert!(!is_open(&story));
    story.end();
}

#[test]
fn a_story_finds_a_hand_over_without_proof() {
    fails_with(Mutant::HandOverUnproven, place_2_a_member_that_could_not_follow_prevents_the_hand_over_until_it_can);
}

#[test]
fn place_2_settings_that_would_close_connections_prevent_the_hand_over() {
    let rows: [(Server, Change); 6] = [
        (OBSERVER, |settings| settings.holds_clients = false),
        (OBSERVER, |settings| settings.observer_election_delay_ms = 1_500),
        (OBSERVER, |settings| settings.observer_masters = true),
        (Server(1), |settings| settings.holds_clients = false),
        (Server(0), |settings| settings.leader_serves = false),
        (Server(0), |settings| settings.force_snapshot_sync = true),
    ];
    for (server, change) in rows {
        let (mut story, _) = begin_under_server_3(with_observer());
        story.restart_with(server, change);
        story.prefer("1", &THREE);
        story.expect_no_election("PLACE-2", DELAY_MS + 2 * HAND_OVER_MS);
    }
}

#[test]
fn place_2_a_member_without_the_extension_prevents_the_hand_over() {
    for stock_servers in [0b0010, 0b1000] {
        let (mut story, _) = begin_under_server_3(Plan { stock_servers, ..with_observer() });
        story.prefer("1", &THREE);
        story.expect_no_election("PLACE-2", DELAY_MS + 2 * HAND_OVER_MS);
    }
}

#[test]
fn place_2_an_election_that_would_outlast_a_client_is_not_begun() {
    for (durable_step_ms, is_kept) in [(10, false), (250, true)] {
        let (mut story, clients) = begin_under_server_3(with_observer());
        story.world.nodes[OBSERVER.0].durable_step_ms = durable_step_ms;
        story.prefer("1", &THREE);

        story.wait(DELAY_MS + 2 * HAND_OVER_MS);
        assert_eq!(story.leader() == Server(2), is_kept, "{durable_step_ms}");
        story.expect_connections(&clients);
    }
}

#[test]
fn place_2_a_long_queue_on_a_followers_link_prevents_the_hand_over_until_it_drains() {
    for (wait_max_ms, is_kept) in [(20, false), (600, true)] {
        let (mut story, clients) = begin_under_server_3(three_voters());
        // A link that is always full delays each packet by its longest wait.
        let bottleneck = Bottleneck::Downlink(1);
        story.world.delays.bandwidth = Some(Bandwidth { bottleneck, bytes_per_second: 1, wait_max_ms });
        story.wait(HAND_OVER_MS);
        story.prefer("1", &THREE);

        story.wait(DELAY_MS + 2 * HAND_OVER_MS);
        assert_eq!(story.leader() == Server(2), is_kept, "{wait_max_ms}");

        story.world.delays.bandwidth = None;
        story.expect_leader(Server(0), 3 * DELAY_MS);
        story.expect_connections(&clients);
    }
}

#[test]
fn place_1_an_early_election_of_a_distant_voter_is_undone() {
    for (voters, round_trip_ms) in [(3, 20), (3, 100), (3, 250), (5, 100)] {
        let plan = Plan { voters, session_timeout_ms: 10_000, ..three_voters() };
        let mut story = Story::begin_with_a_distant_voter(plan, round_trip_ms);
        let (former, far) = (Server(0), Server(voters - 1));
        let clients = story.connect_to_all();
        story.wait(1_000);

        story.pause(former, 3_000);
        story.wait_until("the distant voter leads", |story| story.role(far) == Some(Mode::Leading));
        let began = story.world.now;
        story.wait_until("it has handed over", |story| story.leader() != far && story.world.serves());

        assert!(story.world.now - began < 12_000, "{round_trip_ms}: {} ms", story.world.now - began);
        assert_ne!(story.leader(), former, "a neighbour is as fast");
        story.expect_connections(&clients);
        story.expect_no_election("PLACE-1", 10_000);
        story.end();
    }
}

#[test]
fn place_1_an_early_election_is_undone_without_the_former_leader_if_others_are_as_fast() {
    let mut story = Story::begin_with_a_distant_voter(Plan { voters: 5, ..three_voters() }, 100);
    story.cut_off(Server(0));
    story.expect_leader(Server(4), 3_000);

    story.wait(12_000);
    assert_ne!(story.leader(), Server(4));
    story.end();
}

#[test]
fn place_1_nothing_is_undone_after_an_ordinary_election_or_if_writes_are_as_fast() {
    for (round_trip_ms, is_early) in [(100, false), (4, true)] {
        let mut story = Story::begin_with_a_distant_voter(three_voters(), round_trip_ms);
        if is_early {
            story.pause(Server(0), 2_000);
        } else {
            story.stop(Server(0));
            story.wait(1_000);
            story.start(Server(0));
        }

        story.expect_leader(Server(2), 3_000);
        story.expect_no_election("PLACE-1", 15_000);
    }
}
