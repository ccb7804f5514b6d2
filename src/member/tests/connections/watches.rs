//! Watch events, and their order among the replies.

use super::*;

#[test]
fn watch_1_the_event_comes_before_any_reply_that_shows_the_change() {
    let mut world = World::new();
    let (a, b) = (world.connect(0), world.connect(1));
    world.create(a, 1, "/a", 0);
    world.settle();
    world.get(b, 1, "/a", true);
    world.replies(b);
    world.set(a, 2, "/a", b"new");
    world.fsync();
    // The reactor of b is not woken; it runs because of this request.
    world.get(b, 2, "/a", false);
    let replies = world.replies(b);
    assert_eq!(xids(&replies), [-1, 2]);
    assert_eq!(data(&replies[1]), b"new");
    assert!(replies[0].zxid <= replies[1].zxid);
}

#[test]
fn watch_1_a_read_that_waited_for_a_write_follows_the_events_of_what_it_shows() {
    let mut world = World::new();
    let (a, b) = (world.connect(0), world.connect(1));
    world.create(a, 1, "/a", 0);
    world.create(a, 2, "/b", 0);
    world.settle();
    world.get(a, 3, "/b", true);
    world.replies(a);
    world.set(a, 4, "/a", b"own");
    world.get(a, 5, "/b", true);
    world.set(b, 1, "/b", b"new");
    // Both writes are committed before the reactor wakes up.
    world.settle();
    let replies = world.replies(a);
    assert_eq!(xids(&replies), [4, -1, 5]);
    assert_eq!(data(&replies[2]), b"new");
    world.set(b, 2, "/b", b"newer");
    world.settle();
    assert_eq!(xids(&world.replies(a)), [-1], "the second watch waits for the next change");
}

#[test]
fn watch_1_a_clients_own_event_comes_before_its_own_reply() {
    let mut world = World::new();
    let a = world.connect(0);
    world.create(a, 1, "/a", 0);
    world.settle();
    world.get(a, 2, "/a", true);
    world.replies(a);
    world.set(a, 3, "/a", b"new");
    world.settle();
    let replies = world.replies(a);
    assert_eq!(xids(&replies), [-1, 3]);
    assert_eq!(replies[0].zxid, replies[1].zxid);
}

#[test]
fn watch_2_a_watch_that_is_set_between_writes_fires_once_for_the_next_change() {
    let mut world = World::new();
    let a = world.connect(0);
    world.create(a, 1, "/a", 0);
    world.settle();
    world.replies(a);
    world.set(a, 2, "/a", b"one");
    world.get(a, 3, "/a", true); // reads "one" between the writes, in the core
    world.set(a, 4, "/a", b"two");
    world.set(a, 5, "/a", b"three");
    world.settle();
    assert_eq!(xids(&world.replies(a)), [2, 3, -1, 4, 5]);
}

#[test]
fn watch_3_no_reply_carries_a_zxid_above_the_events_already_sent() {
    let mut world = World::new();
    let (a, b) = (world.connect(0), world.connect(1));
    world.create(a, 1, "/a", 0);
    world.settle();
    world.get(b, 1, "/a", true);
    world.replies(b);
    world.set(a, 2, "/a", b"x");
    world.fsync();
    world.send(b, -2, OpCode::PING, &Raw(Vec::new()));
    let replies = world.replies(b);
    assert_eq!(xids(&replies), [-1, -2], "the ping's zxid shows the change, so the event goes first");
    assert_eq!(replies[1].zxid, replies[0].zxid);
}
