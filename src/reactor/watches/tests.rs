//! The rules of watches, their memory, and a comparison with a plain set of watches.

use super::*;
use crate::reactor::limits::work::WATCH_WORK;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;

fn data(watches: &mut Watches, path: &str) -> Vec<Number> {
    let mut watchers = Vec::new();
    watches.trigger_data(path, &mut watchers);
    watchers
}

#[test]
fn a_standard_watch_fires_once_and_leaves_nothing_behind() {
    let mut watches = Watches::default();
    watches.add(1, "/a", WatchKind::Data);
    watches.add(1, "/a", WatchKind::Data);
    assert_eq!(data(&mut watches, "/a"), [1]);
    assert!(data(&mut watches, "/a").is_empty());
    assert!(watches.is_empty());
}

#[test]
fn a_recursive_watch_fires_once_for_each_change_below_it() {
    let mut watches = Watches::default();
    watches.add(1, "/", WatchKind::PersistentRecursive);
    watches.add(1, "/a/b", WatchKind::Data);
    watches.add(2, "/a", WatchKind::PersistentRecursive);
    // The empty string is not a valid path, and is no znode's ancestor.
    watches.add(3, "", WatchKind::PersistentRecursive);
    assert_eq!(data(&mut watches, "/a/b"), [1, 2]);
    assert_eq!(data(&mut watches, "/a/b"), [1, 2]);
    assert_eq!(data(&mut watches, "/ab"), [1]);
    assert_eq!(data(&mut watches, "/"), [1]);
    let mut watchers = Vec::new();
    watches.trigger_child("/a", &mut watchers);
    assert!(watchers.is_empty());
}

/// A path of 1 MB has half a million ancestors. Hashing each from its start would take minutes.
#[test]
fn recursive_watchers_of_a_deep_path_are_found_in_linear_time() {
    let mut watches = Watches::default();
    watches.add(1, "/a/a/a", WatchKind::PersistentRecursive);
    watches.add(2, "/a/b/a", WatchKind::PersistentRecursive);
    watches.add(3, "/", WatchKind::PersistentRecursive);
    assert_eq!(data(&mut watches, &"/a".repeat(500_000)), [1, 3]);
}

#[test]
fn modes_at_one_path_are_independent() {
    let mut watches = Watches::default();
    watches.add(1, "/a", WatchKind::Data);
    watches.add(1, "/a", WatchKind::Persistent);
    watches.add(1, "/a", WatchKind::PersistentRecursive);
    assert_eq!(data(&mut watches, "/a"), [1]);
    assert!(!watches.contains(1, "/a", WatcherType::Data));
    assert!(watches.remove(1, "/a", WatcherType::PersistentRecursive));
    assert!(watches.contains(1, "/a", WatcherType::Persistent));
    assert!(watches.remove(1, "/a", WatcherType::Any));
    assert!(!watches.remove(1, "/a", WatcherType::Any));
    assert!(watches.is_empty());
    assert_eq!((watches.counts.recursive, watches.subscribers(), watches.read(|table| table.bytes)), (0, 0, 0));
}

/// Changes are routed by the hashes of paths, and a client may watch any text.
#[test]
fn invalid_paths_have_different_hashes() {
    let paths = ["", "\0", "\0a", "\0b", ".", "..", "a", "aa", "/", "//"];
    assert_eq!(BTreeSet::from(paths.map(hash_of)).len(), paths.len());
}

/// The expected values are the Java server's answers to `wchs` after the same steps.
#[test]
fn a_connection_counts_until_it_closes_or_removes_its_last_data_watch() {
    let mut watches = Watches::default();
    let listed = |watches: &Watches| {
        let mut numbers: Vec<_> = watches.data_connections().collect();
        numbers.sort_unstable();
        numbers
    };
    watches.add(1, "/x", WatchKind::Data);
    assert_eq!(data(&mut watches, "/x"), [1]);
    assert_eq!(listed(&watches), [1]);
    watches.add(2, "/x", WatchKind::Child);
    assert_eq!(listed(&watches), [1]);
    watches.add(2, "/y", WatchKind::Persistent);
    watches.add(2, "/y", WatchKind::Data);
    assert_eq!(listed(&watches), [1, 2]);
    assert!(watches.remove(2, "/y", WatcherType::Data));
    assert_eq!(listed(&watches), [1, 2]);
    assert!(watches.remove(2, "/y", WatcherType::Any));
    assert_eq!(listed(&watches), [1]);
    watches.remove_connection(1);
    watches.remove_connection(2);
    assert!(listed(&watches).is_empty() && watches.is_empty());
}

#[test]
fn closing_a_connection_removes_its_watches() {
    let mut watches = Watches::default();
    watches.add(1, "/a", WatchKind::PersistentRecursive);
    watches.add(1, "/b", WatchKind::Child);
    watches.add(2, "/b", WatchKind::Child);
    watches.remove_connection(1);
    assert_eq!(watches.count(), 1);
    assert_eq!((watches.counts.recursive, watches.subscribers()), (0, 0));
}

#[test]
fn bounded_the_watches_of_a_closed_connection_are_removed_in_batches() {
    let mut watches = Watches::default();
    (0..10_000).for_each(|n| watches.add(1, &format!("/{n}"), WatchKind::Data));
    watches.add(2, "/7", WatchKind::Data);
    watches.close(1);
    assert!(watches.bytes() < 2 * PATH_BYTES, "the limit closes no other connection meanwhile");
    assert_eq!(data(&mut watches, "/8"), [1], "the reactor skips a connection that is gone");
    while watches.has_closed() {
        let before = watches.count();
        watches.remove_closed(100 * WATCH_WORK);
        assert!(before - watches.count() <= 100);
    }
    assert_eq!((watches.count(), watches.data_connections().count()), (1, 1));
    assert_eq!(data(&mut watches, "/7"), [2]);
    assert!(watches.is_empty() && watches.read(|table| table.paths.by_id.is_freed()));
}

#[test]
fn bounded_the_watches_of_closed_connections_are_removed_faster_than_others_are_added() {
    let mut watches = Watches::default();
    (100..200).for_each(|n| watches.add(1, &format!("/{n}"), WatchKind::Data));
    watches.close(1);
    watches.remove_closed(0);
    assert_eq!(watches.count(), 100);
    (100..110).for_each(|n| watches.add(2, &format!("/{n}"), WatchKind::Data));
    watches.remove_closed(0);
    assert_eq!(watches.count(), 90);
}

#[test]
fn bounded_a_shared_path_counts_once_for_all_and_fully_for_each_connection() {
    let mut watches = Watches::default();
    for number in 0..100 {
        (100..130).for_each(|n| watches.add(number, &format!("/{n}"), WatchKind::Data));
    }

    assert!(watches.bytes() <= 16 * watches.count());
    assert_eq!(watches.bytes_of(7), 30 * (PATH_BYTES + 4 + WATCH_BYTES));
    assert_eq!([watches.take_grown(), watches.take_grown()], [Some(watches.bytes_of(7)), None]);
}

/// Every watch, as its connection, path and kind.
type Model = BTreeSet<(Number, &'static str, Kinds)>;

const PATHS: [&str; 6] = ["/", "/a", "/a/b", "/a/b/c", "/ab", "/b"];

fn is_within(path: &str, top: &str) -> bool {
    top == "/" || path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The connections that get an event which also triggers the one-time watches of the kind `once`.
fn notified(model: &Model, path: &str, once: Kinds) -> Vec<Number> {
    let watches = model.iter().filter(|(_, watched, kind)| match *kind {
        RECURSIVE => once == DATA && is_within(path, watched),
        kind => *watched == path && (kind == once || kind == PERSISTENT),
    });
    Vec::from_iter(BTreeSet::from_iter(watches.map(|watch| watch.0)))
}

fn assert_same(watches: &mut Watches, model: &Model) {
    let with = |kinds: Kinds| model.iter().filter(move |watch| watch.2 & kinds != 0);
    let pairs = |kinds| BTreeSet::from_iter(with(kinds).map(|watch| (watch.0, watch.1)));

    let mut listed = Vec::from_iter(watches.data_watches().flat_map(|(path, all)| all.map(move |one| (one, path))));
    listed.sort_unstable();
    assert_eq!(listed, Vec::from_iter(pairs(OF_NODE)));
    assert_eq!(watches.data_count(), listed.len());
    assert_eq!(watches.count(), listed.len() + pairs(OF_CHILDREN).len());
    assert_eq!(watches.subscribers(), BTreeSet::from_iter(with(LASTING).map(|watch| watch.0)).len());
    assert_eq!(watches.is_empty(), model.is_empty());

    let mut owned = BTreeSet::new();
    for (number, count) in watches.paths_by_connection() {
        assert_eq!(watches.paths_of(number).count(), count);
        owned.extend(watches.paths_of(number).map(|path| (number, *PATHS.iter().find(|it| ***it == *path).unwrap())));
    }
    assert_eq!(owned, pairs(ANY));

    let paths = BTreeSet::from_iter(with(ANY).map(|watch| watch.1));
    let least = paths.iter().map(|path| PATH_BYTES + path.len()).sum::<usize>() + WATCH_BYTES * model.len();
    assert!((least..=least + paths.len() * watchers::CROWD_BYTES).contains(&watches.bytes()));

    assert_eq!(watches.shared.data_paths(), watches.data_watches().count());
}

#[test]
fn random_operations_match_a_model() {
    let kinds = [WatchKind::Data, WatchKind::Child, WatchKind::Persistent, WatchKind::PersistentRecursive];
    for (connections, steps) in [(1, 500), (3, 2_000), (20, 2_000), (400, 5_000)] {
        let mut random = rand::rngs::StdRng::seed_from_u64(connections);
        let mut open = Vec::from_iter(0..connections);
        let mut model = Model::new();
        let mut watches = Watches::default();

        for step in 0..steps {
            let index = random.random_range(0..open.len());
            let number = open[index];
            let path = PATHS[random.random_range(0..PATHS.len())];

            match random.random_range(0..30) {
                0 => {
                    watches.close(number);
                    model.retain(|watch| watch.0 != number);
                    open[index] += connections;
                }
                1 => watches.remove_closed(WATCH_WORK),
                choice @ 2..4 => {
                    let once = if choice == 2 { DATA } else { CHILD };
                    let trigger = if once == DATA { Watches::trigger_data } else { Watches::trigger_child };
                    let subscribed = watches.is_subscribed(number, path, once == CHILD);
                    let audience = watches.audience(path);

                    let mut fired = Vec::new();
                    trigger(&mut watches, path, &mut fired);
                    assert!(fired.len() <= audience);
                    fired.retain(|number| open[(number % connections) as usize] == *number);
                    assert_eq!(fired, notified(&model, path, once));

                    model.retain(|watch| (watch.1, watch.2) != (path, once));
                    assert_eq!(subscribed, notified(&model, path, once).contains(&number));
                }
                4..12 => {
                    let wire = random.random_range(1..6);
                    let selected: &[Kinds] = match wire {
                        1 => &[CHILD],
                        2 => &[DATA],
                        3 => &[DATA, CHILD, PERSISTENT, RECURSIVE],
                        4 => &[PERSISTENT],
                        _ => &[RECURSIVE],
                    };
                    let removed = selected.iter().filter(|kind| model.remove(&(number, path, **kind))).count();
                    assert_eq!(watches.remove(number, path, WatcherType::from_wire(wire).unwrap()), removed > 0);
                }
                _ => {
                    let kind = random.random_range(0..kinds.len());
                    watches.add(number, path, kinds[kind]);
                    model.insert((number, path, 1 << kind));
                }
            }

            if step % (3 * connections) == 0 {
                watches.remove_closed(usize::MAX);
                assert_same(&mut watches, &model);
            }
        }

        open.into_iter().for_each(|number| watches.remove_connection(number));
        assert_same(&mut watches, &Model::new());
        assert!(watches.read(|table| table.paths.by_id.is_freed() && table.owners.is_freed()));
    }
}

#[test]
fn watch_2_a_change_is_routed_to_exactly_the_reactors_in_which_it_triggers_a_watch() {
    let kinds = [WatchKind::Data, WatchKind::Child, WatchKind::Persistent, WatchKind::PersistentRecursive];
    let mut random = rand::rngs::StdRng::seed_from_u64(1);
    let table = WatchTable::new(64);
    // Each reactor is compared with one that has a table of its own.
    let mut pairs = [0, 1, 2, 31, 62, 63].map(|id| [Watches::within(table.clone(), id), Watches::default()]);

    for _ in 0..10_000 {
        let path = PATHS[random.random_range(0..PATHS.len())];
        let number = random.random_range(0..3);
        let pair = &mut pairs[random.random_range(0..6)];

        match random.random_range(0..9) {
            kind @ 0..4 => pair.iter_mut().for_each(|watches| watches.add(number, path, kinds[kind])),
            4..6 => pair.iter_mut().for_each(|watches| watches.remove_connection(number)),
            kind => {
                let kind = [ChangeKind::Created, ChangeKind::Deleted, ChangeKind::DataSet][kind - 6];
                let routed = table.reactors_for(kind, path);
                for [shared, alone] in &mut pairs {
                    let fired = triggered(alone, kind, path);
                    assert_eq!(triggered(shared, kind, path), fired);
                    assert_eq!(routed & (1 << shared.reactor) != 0, !fired.is_empty());
                    assert_eq!(shared.count(), alone.count());
                }
            }
        }
    }
}

fn triggered(watches: &mut Watches, kind: ChangeKind, path: &str) -> Vec<Number> {
    let mut all = data(watches, path);
    let parent = &path[..path.rfind('/').unwrap().max(1)];

    for (listed, applies) in [(path, kind == ChangeKind::Deleted), (parent, kind != ChangeKind::DataSet)] {
        if applies {
            let mut watchers = Vec::new();
            watches.trigger_child(listed, &mut watchers);
            all.extend(watchers);
        }
    }
    all
}

#[test]
fn bounded_shared_watches_take_the_same_memory_with_any_number_of_reactors() {
    let bytes = |count: u16| {
        let table = WatchTable::new(count);
        let mut reactors = Vec::from_iter((0..count).map(|id| Watches::within(table.clone(), id)));
        for client in 0..64 {
            let paths = (0..100).map(|n| (format!("/{n}"), WatchKind::Data));
            reactors[usize::from(client % count)].add_all(client.into(), paths);
        }
        (reactors[0].bytes(), table.data_paths())
    };
    assert_eq!(bytes(64), bytes(1));
}
