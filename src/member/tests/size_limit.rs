//! The warnings and the gauge for sizes near `jute.maxbuffer`.

use super::*;

/// The reactors look only at replies above `SMALL_REPLY`.
const LIMIT: usize = 100_000;
const EPHEMERAL: i32 = 1;

fn start() -> (World, Client) {
    let setup = Setup::standalone().with(|setup| {
        setup.member.frame_max = LIMIT;
        setup.reactor.frame_max = LIMIT;
    });
    let mut world = setup.start();

    let client = world.connect(0);
    world.create(client, 1, "/a", 0);
    world.settle();
    (world, client)
}

/// The kinds for which the alert fires.
fn near(world: &mut World) -> Vec<String> {
    let mut readings = world.readings();
    world.shared.common().readings_into(world.now_ms, &mut readings);

    let gauges = readings.own().filter(|(own, _, ratio)| *own == metrics::SIZE_LIMIT_RATIO && *ratio >= 0.8);
    gauges.map(|(_, kind, _)| kind.to_owned()).collect()
}

fn write_and_read(world: &mut World, client: Client, bytes: usize) {
    world.set(client, 2, "/a", &vec![0; bytes]);
    world.settle();

    world.get(client, 3, "/a", false);
    world.replies(client);
    world.advance(TIMES.tick_ms);
}

#[test]
fn large_data_is_named_once_for_each_way_in_which_it_meets_the_limit() {
    let (mut world, client) = start();

    let text = logged(|| write_and_read(&mut world, client, 79_000));
    assert!(!text.contains("jute.maxbuffer"), "{text}");
    assert!(near(&mut world).is_empty());

    let text = logged(|| (0..5).for_each(|_| write_and_read(&mut world, client, 80_000)));
    assert_eq!(text.matches("path=\"/a\"").count(), 3, "{text}");
    assert_eq!(near(&mut world), ["data", "reply", "request"]);

    write_and_read(&mut world, client, 10);
    assert_eq!(near(&mut world), ["reply", "request"]);

    world.advance(600_000);
    assert!(near(&mut world).is_empty());
}

#[test]
fn children_and_ephemerals_are_named_although_no_client_lists_them() {
    let (mut world, client) = start();
    for xid in 0..400 {
        world.create(client, xid, &format!("/a/{xid:0200}"), EPHEMERAL);
        world.settle();
        world.replies(client);
    }

    let text = logged(|| world.advance(2 * TIMES.tick_ms));
    assert_eq!(text.matches("children is near or above jute.maxbuffer").count(), 1, "{text}");
    assert_eq!(text.matches("ephemeral znodes is near or above jute.maxbuffer").count(), 1, "{text}");
    assert!(text.contains("path=\"/a\""), "{text}");
    assert_eq!(near(&mut world), ["children", "ephemerals"]);
}

#[test]
fn a_large_multi_of_small_operations_is_named_by_its_first_path() {
    let (mut world, client) = start();
    let paths = Vec::from_iter((0..90).map(|number| format!("/a/{number:0900}")));
    let creates = paths.iter().map(|path| create_request(path, 0));

    let text = logged(|| world.send(client, 2, OpCode::MULTI, &multi(OpCode::CREATE, creates)));
    assert!(text.contains("a request is near or above jute.maxbuffer") && text.contains(&paths[0]), "{text}");
}
