//! The log explains an expiry, and a reply that a client will refuse.

use super::*;

const EXPIRY: &str = "timeout of 5000ms exceeded last_address=127.0.0.1:1";

#[test]
fn an_expiry_names_the_timeout_and_the_address() {
    let local = Setup::ensemble(&[1], &[]).with(|setup| setup.local_sessions = true).lead();
    for mut world in [World::new(), local] {
        world.connect(0);
        let text = logged(|| {
            world.advance(7_000);
            world.settle();
        });
        assert_eq!(text.matches(EXPIRY).count(), 1, "{text}");
    }
}

#[test]
fn a_follower_names_the_address_unless_the_client_has_closed_or_moved() {
    for (xid, has_moved, is_logged) in [(0, false, true), (7, false, false), (0, true, false)] {
        let mut world = World::follower();
        world.resume(0);
        if has_moved {
            world.leader_sends_create(kind::PROPOSAL, 1, 1, "/elsewhere");
            world.leader_commits(1);
        }
        let counter = 1 + u32::from(has_moved);
        world.leader_sends_txn(kind::PROPOSAL, counter, xid, OpCode::CLOSE_SESSION, Txn::CloseSession { paths: None });
        assert_eq!(logged(|| world.leader_commits(counter)).contains(EXPIRY), is_logged);
    }
}

#[test]
fn a_reply_is_logged_once_if_a_default_client_refuses_it() {
    let mut world = World::new();
    let client = world.connect(0);
    // The header, the length of the data and the stat take 88 bytes.
    for (path, length, lines) in [("/fits", 0xfffff, 0), ("/a", 0x100000, 1), ("/b", 0x100000, 1)] {
        world.create(client, 1, path, 0);
        world.set(client, 2, path, &vec![0; length - 88]);
        world.settle();
        world.raw(client);
        let text = logged(|| {
            for _ in 0..3 {
                world.get(client, 3, path, false);
                assert_eq!(world.raw(client).len(), length + 4);
            }
        });
        assert_eq!(text.matches(&format!("path={path:?} length=")).count(), lines, "{text}");
    }
}

#[test]
fn the_large_reply_of_a_multi_is_logged() {
    let mut world = World::new();
    let client = world.connect(0);
    let sets = (0..14_000).map(|_| SetDataRequest { path: Some("/".into()), data: None, version: -1 });
    world.send(client, 1, OpCode::MULTI, &multi(OpCode::SET_DATA, sets));
    assert!(logged(|| world.settle()).contains("path=\"/\" length="));
}
