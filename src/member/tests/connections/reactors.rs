//! Several reactors behave like one: they share each limit, and a write reaches only those that it concerns.

use super::heavy::{SMALL_MEMORY, crowd, read_of, with_a_node_of, write_of};
use super::*;
use crate::reactor::{POOL_BYTES, WRITE_WORK_MAX};

fn subscribe(world: &mut World, client: Client, path: &str) {
    world.send(client, 1, OpCode::ADD_WATCH, &PathModeRequest { path: Some(path.into()), mode: 1 });
}

#[test]
fn a_write_does_not_reach_a_reactor_that_watches_other_paths() {
    let (mut world, writer) = with_a_node_of(0);
    let watcher = world.connect(1);
    world.get(watcher, 1, "/", true);
    subscribe(&mut world, watcher, "/ab");

    world.set(writer, 3, "/a", b"new");
    world.create(writer, 4, "/b", 0);
    world.fsync();
    assert!(world.shared.take_deliveries(1).is_empty());
}

#[test]
fn watch_2_a_carried_read_gets_the_changes_that_precede_its_registration() {
    let (mut world, writer) = with_a_node_of(0);
    let watcher = world.connect(1);
    world.set(watcher, 1, "/", b"");
    world.get(watcher, 2, "/a", true);
    world.set(watcher, 3, "/", b"");
    world.fsync();

    world.set(writer, 3, "/a", b"new");
    world.settle();
    assert_eq!(xids(&world.replies(watcher)), [1, 2, 3, -1]);

    world.set(writer, 4, "/a", b"newer");
    world.fsync();
    assert!(world.shared.take_deliveries(1).is_empty());
}

#[test]
fn bounded_a_full_pool_holds_up_another_reactor_and_free_space_wakes_it() {
    let (mut world, _) = with_a_node_of(0);
    let write = write_of("/a", 1_000_000);
    let late = world.connect(1);
    let writers = crowd(&mut world, WRITE_WORK_MAX.div_ceil(1_000_000));

    writers.iter().for_each(|writer| _ = world.offer(*writer, &write));
    world.turn(1, Some((late.number, &write)));
    assert_eq!(world.outstanding(), writers.len(), "one reactor uses the whole pool");

    world.fsync();
    world.turn(0, None);
    assert_eq!(Vec::from_iter(world.reactors[0].take_wakes()), [1]);

    world.turn(1, None);
    assert!(world.reactors[1].can_resume(late.number, 0));
    world.turn(1, Some((late.number, &[])));
    world.settle();
    assert_eq!(world.results(late), [(2, ErrorCode::OK)]);
    assert!(!world.reactors.iter().any(Reactor::needs_step));
}

#[test]
fn bounded_more_reactors_neither_enlarge_a_pool_nor_extend_it_faster() {
    let served = |reactors: usize| {
        let (mut world, _) = with_a_node_of(1_000_000);
        world.reactors.iter_mut().for_each(Reactor::make_replies_differ);
        let readers = Vec::from_iter((0..80).map(|n| (n % reactors, world.connect(n % reactors).number)));
        readers.iter().for_each(|(id, number)| world.turn(*id, Some((*number, &read_of(OpCode::GET_DATA, "/a")))));

        for id in 0..reactors {
            world.reactors[id].enforce_limits(0, &mut Turn::default());
            world.wake();
        }
        let waits = |(id, number): &&(usize, Number)| world.reactors[*id].is_pooled(*number);
        readers.len() - readers.iter().filter(waits).count()
    };

    assert!(served(1) < 60);
    assert_eq!(served(2), served(1));
}

#[test]
fn bounded_unread_events_have_one_limit_for_all_reactors() {
    let (mut world, writer) = with_a_node_of(0);
    world.reactors.iter_mut().for_each(|reactor| reactor.limit_memory(SMALL_MEMORY));
    let path = format!("/{}", "x".repeat(POOL_BYTES / 100));
    world.create(writer, 3, &path, 0);
    world.settle();
    let stalled = [0, 1].map(|id| world.connect(id));
    stalled.iter().for_each(|client| subscribe(&mut world, *client, "/"));

    for percent in 0..55 {
        assert!(percent > 48 || world.closed.is_empty());
        (0..2).for_each(|id| _ = world.reactors[id].sent(stalled[id].number, 0, || 0));
        world.take(writer);
        world.offer(writer, &write_of(&path, 0));
        world.settle();
    }
    assert!(stalled.iter().any(|client| world.is_closed(*client)));
}

#[test]
fn bounded_the_client_with_the_most_watches_pays_whichever_reactor_reaches_the_limit() {
    let mut world = World::new();
    world.reactors.iter_mut().for_each(|reactor| reactor.limit_memory(Some(100_000)));
    let clients = [1, 0, 0].map(|id| world.connect(id));

    for (client, bytes) in clients.into_iter().zip([24_000, 15_000, 14_000]) {
        subscribe(&mut world, client, &format!("/{}", "x".repeat(bytes)));
    }
    assert_eq!(Vec::from_iter(world.reactors[0].take_wakes()), [1]);

    world.wake();
    assert_eq!(world.closed, [(1, clients[0].number)]);
}

#[test]
fn only_an_idle_reactor_skips_its_sweeps() {
    let (mut world, client) = with_a_node_of(0);
    assert_eq!(world.reactors[1].idle_until_ms(), Some(i64::MAX));

    let until_ms = world.reactors[0].idle_until_ms().unwrap();
    for (now_ms, count) in [(until_ms - 1, 0), (until_ms, 1)] {
        let mut silent = Vec::new();
        world.reactors[0].silent(now_ms, &mut silent);
        assert_eq!(silent.len(), count);
    }

    let write = write_of("/a", 10);
    for part in [&write[..9], &write[9..]] {
        world.offer(client, part);
        assert_eq!(world.reactors[0].idle_until_ms(), None);
    }
    world.settle();
    assert_eq!(world.reactors[0].idle_until_ms(), None, "the reply is unread");
}
