//! What is counted of clients, and from when on.

use super::super::measures::Measures;
use super::*;
use crate::config::Config;
use crate::server::admin::monitor::Monitor;
use crate::storage::LoadTimes;
use crate::telemetry::metrics::{self, Provider, Readings};

/// A client may connect long before it says what it wants, and an old session is no request to the original.
#[test]
fn a_latency_is_that_of_a_new_session_from_its_asking() {
    let mut world = World::new();
    let number = world.reactors[0].open("127.0.0.1:1".parse().unwrap(), -500);
    let request =
        ConnectRequest { protocol_version: 0, last_zxid_seen: 0, timeout_ms: 5000, session_id: 0, password: None };
    world.send_body(Client { reactor: 0, number }, &request.to_bytes());
    world.settle();
    let told = |world: &World, reactor: usize| {
        let stats = &world.reactors[reactor].stats;
        (stats.sent, stats.latency_count, stats.max_latency_ms)
    };
    assert_eq!(told(&world, 0), (1, 1, 0));
    let session = world.reactors[0].connection(number).unwrap().session().unwrap();
    world.comes_back(session);
    assert_eq!(told(&world, 1), (1, 0, 0));
}

/// Who reads without a leader is served by another server, to the original.
#[test]
fn reading_without_a_leader_begins_with_new_statistics() {
    let mut world = World::member(false, false);
    world.reactors[0].stats.received = 9;
    world.pipeline.served_since_ms.store(i64::MIN / 2, std::sync::atomic::Ordering::Relaxed);
    world.read_only();
    let (_, questions) = world.pipeline.mailboxes[0].others();
    questions.into_iter().for_each(|question| question(&mut world.reactors[0]));
    assert_eq!(world.reactors[0].stats.received, 0);
    assert!(world.pipeline.uptime_ms() < 60_000);
}

#[test]
fn srst_forgets_every_counter_unless_it_is_prometheus_that_goes_by_them() {
    for (provider, kept) in [(Provider::Default, false), (Provider::Prometheus, true)] {
        let mut world = World::member(false, false);
        world.pipeline.set_provider(provider);
        world.lead();
        let (client, _) = world.asks(0, Some(false));
        world.create(client, 1, "/a", 0);
        world.settle();
        world.pipeline.engine(|engine| engine.over_quota.insert("a".into(), 1));
        world.pipeline.reset_readings();
        let mut readings = Readings::new(provider);
        world.pipeline.readings_into(&mut readings);
        let engine = [metrics::OUTSTANDING_CHANGES_QUEUED, metrics::QUOTA_EXCEEDED_ERROR_PER_NAMESPACE];
        for (counter, _, events) in readings.counters().filter(|(counter, ..)| engine.contains(counter)) {
            assert_eq!(events > 0, kept, "{}", counter.name());
        }
        assert_eq!(world.pipeline.leader_counts().proposals > 0, kept);
    }
}

/// It writes to a disk that stalls.
#[test]
fn a_reactor_that_hears_nobody_is_shown_as_it_was() {
    let World { pipeline, mut reactors, .. } = World::new();
    let (config, measures) = (Config::default(), Arc::new(Measures::new(Provider::Default)));
    let monitor = Monitor::new(&config, Arc::new(pipeline), measures, LoadTimes::default(), None);
    reactors[1].stats.bytes_received = 7;
    let answer = async {
        for (mailbox, reactor) in monitor.pipeline.mailboxes.iter().zip(&mut reactors) {
            mailbox.others().1.into_iter().for_each(|question| question(reactor));
        }
    };
    let received = |readings: &Readings| {
        let found = readings.counters().find(|(counter, ..)| *counter == metrics::BYTES_RECEIVED_COUNT);
        found.map(|(.., bytes)| bytes)
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let (readings, ()) = tokio::join!(monitor.readings(), answer);
        assert_eq!(received(&readings), Some(7));
        assert_eq!(received(&monitor.readings().await), Some(7));
    });
}
