//! The reason that a connection has when the server closes it.

use super::*;

fn reason_after(act: impl FnOnce(&mut World, Client)) -> Option<CloseReason> {
    let mut world = World::new();
    let client = world.connect(0);
    let session = world.session(client);

    act(&mut world, client);
    world.settle();

    let (reason, closed_session) = world.reactors[0].connection(client.number).unwrap().close_reason()?;
    assert_eq!(closed_session, Some(session));
    Some(reason)
}

#[test]
fn the_end_or_move_of_a_session_is_named() {
    assert_eq!(reason_after(|world, client| world.close_session(client, 1)), Some(CloseReason::SessionClosed));
    assert_eq!(reason_after(|world, _| world.advance(2 * i64::from(TIMEOUT_MS))), Some(CloseReason::SessionExpired));
    assert_eq!(
        reason_after(|world, client| _ = world.reconnect(world.session(client))),
        Some(CloseReason::SessionMoved)
    );
}

#[test]
fn the_first_reason_counts() {
    let reason = reason_after(|world, client| {
        world.send_body(client, b"abc");
        world.advance(2 * i64::from(TIMEOUT_MS));
    });
    assert_eq!(reason, Some(CloseReason::BadRequest));
}

#[test]
fn a_connection_that_the_client_has_closed_gets_no_reason() {
    let reason = reason_after(|world, client| {
        world.close_session(client, 1);
        world.reactors[0].left(client.number);
    });
    assert_eq!(reason, None);
}
