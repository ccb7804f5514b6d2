//! Many clients or members at once are too much for nobody.

use super::*;
use crate::state::engine::Standing;

/// All clients of a lost zone may expire at once, and their ends name all their nodes.
#[test]
fn bounded_writes_of_the_server_itself_wait_until_those_before_are_committed() {
    let world = World::new();
    let create = |number| {
        let path = format!("/{number}");
        let request = CreateRequest { data: Some(&[7; 400_000]), ..create_request(&path, 0) };
        (0, OpCode::CREATE, request.to_bytes())
    };
    let own: Vec<_> = (0..10).map(create).collect();
    std::thread::scope(|scope| {
        let submitting = scope.spawn(|| world.pipeline.submit_own(&own));
        while !submitting.is_finished() {
            let backlog = world.pipeline.log_backlog();
            assert!(backlog < 1_500_000, "{backlog} bytes at once");
            if backlog > 0 {
                world.sync();
            }
        }
    });
    world.sync();
    assert!((0..10).all(|number| world.pipeline.gate.read(|tree| tree.get(&format!("/{number}")).is_some())));
}

/// Who hears that its session has expired comes again at once, and makes its nodes anew: the end of the old ones must be on its way.
#[test]
fn of_many_sessions_that_expire_those_whose_end_is_not_proposed_yet_may_come_back() {
    let mut world = World::new();
    let standing = |world: &World, id| world.pipeline.engine(|engine| engine.sessions.standing(id));
    world.pipeline.engine(|engine| (1..=1_500).for_each(|id| drop(engine.sessions.track(id, 1000, 0))));
    let term = world.pipeline.term();
    let last = world.pipeline.expire_some(9_000, term);
    assert_eq!(last, Some(Zxid(1_000)), "more are to come");
    assert_eq!([1_000, 1_001].map(|id| standing(&world, id)), [Standing::Closing, Standing::Alive]);
    world.pipeline.engine(|engine| assert!(engine.sessions.touch(1_001, 1000, 9_000)));
    world.settle();
    assert_eq!(world.pipeline.expire_some(9_000, term), None, "these were all");
    assert_eq!([1_001, 1_500].map(|id| standing(&world, id)), [Standing::Alive, Standing::Closing]);
}
