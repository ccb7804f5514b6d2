//! Another tree is put in the place of the one that clients know.

use super::*;
use crate::reactor::event;

/// Nodes of the older data say of themselves that nothing has changed for long.
#[test]
fn watch_1_who_comes_back_after_a_restore_hears_that_everything_may_be_different() {
    let made = || {
        let mut world = World::new();
        let a = world.connect(0);
        ["/a", "/gone"].iter().for_each(|path| world.create(a, 1, path, 0));
        world.settle();
        (world, a)
    };
    let (mut world, a) = made();
    world.set(a, 2, "/a", b"rolled back");
    world.create(a, 3, "/a/b", 0);
    world.create(a, 4, "/new", 0);
    world.settle();
    let seen = world.replies(a).last().unwrap().zxid;
    let (older, _) = made();
    let empty = Tree::new(OwnerRules { extended_types: true, emulate_353: false }, true);
    let tree = older.pipeline.gate.write(|tree| std::mem::replace(tree, empty));
    std::thread::scope(|scope| {
        scope.spawn(|| while super::take_roll(&world.pipeline).is_none_or(|roll| roll.send(()).is_err()) {});
        assert_eq!(world.pipeline.restore(tree, || Ok::<_, ()>(())), Ok(Zxid(seen + 1)));
    });
    world.wake();
    let list = |paths: &[&'static str]| Some(paths.iter().map(|path| Some((*path).into())).collect());
    let mut told = |since| {
        let client = world.connect_with(0, since);
        let standard = SetWatches {
            relative_zxid: since,
            data_watches: list(&["/a", "/new"]),
            exist_watches: list(&["/gone", "/never"]),
            child_watches: list(&["/a", "/new"]),
        };
        let persistent =
            SetPersistentWatches { persistent_watches: list(&["/a"]), persistent_recursive_watches: list(&["/"]) };
        let body = [standard.to_bytes(), persistent.to_bytes()].concat();
        world.send(client, -8, OpCode::SET_WATCHES2, &Raw(body));
        let events = world.replies(client).into_iter().filter(|reply| reply.xid == -1);
        events.map(|event| i32::from_be_bytes(*event.body.first_chunk().unwrap())).collect::<Vec<_>>()
    };
    let anyway = [event::DELETED, event::CREATED, event::DELETED];
    assert_eq!(told(seen), [event::DATA_CHANGED, anyway[0], anyway[1], event::CHILDREN_CHANGED, anyway[2]]);
    assert_eq!(told(seen + 1), anyway, "who has seen the restored data is told of its changes only");
}

/// The one before may be lost with the term, and would be missing.
#[test]
fn order_2_what_was_read_and_not_submitted_ends_with_the_term() {
    for hears in [false, true] {
        let mut world = World::new();
        let a = world.connect(0);
        let mut request = Vec::new();
        put_request(&mut request, 1, OpCode::CREATE, &create_request("/a", 0));
        let mut turn = Turn { submissions: world.react(0, Some((a.number, &request))), ..Turn::default() };
        assert_eq!(turn.submissions.len(), 1);
        let empty = Tree::new(OwnerRules { extended_types: true, emulate_353: false }, true);
        let tree = world.pipeline.gate.write(|tree| std::mem::replace(tree, empty));
        std::thread::scope(|scope| {
            scope.spawn(|| while super::take_roll(&world.pipeline).is_none_or(|roll| roll.send(()).is_err()) {});
            world.pipeline.restore(tree, || Ok::<_, ()>(())).unwrap();
        });
        if hears {
            let (reactor, mailbox) = (&mut world.reactors[0], &world.pipeline.mailboxes[0]);
            world.pipeline.gate.read(|tree| reactor.deliver(tree, mailbox.deliveries(), 0, 0, &mut turn));
        }
        world.pipeline.submit(&mut turn.submissions, None);
        world.settle();
        assert!(world.pipeline.gate.read(|tree| tree.get("/a").is_none()), "{hears}");
    }
}
