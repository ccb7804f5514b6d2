//! Checks that a reactor makes before it submits a request: budgets, rates, ACLs and malformed input.

use super::*;
use crate::policy::guard::{Budget, Budgets, PrefixRates, Usage};

#[test]
fn order_2_writes_over_the_budget_are_refused_in_order_until_usage_falls() {
    let budget = Arc::new(Budget::new(Budgets { memory: 100, disk: 0, reserve: 0 }));
    let mut world = World::with(|settings| settings.budget = budget.clone());
    let a = world.connect(0);
    world.create(a, 1, "/a", 0);
    world.settle();
    world.replies(a);
    budget.measured(&Usage { memory: 101, ..Usage::default() });
    world.send(a, 2, OpCode::SYNC, &PathRequest { path: Some("/".into()) });
    world.set(a, 3, "/a", b"more");
    world.get(a, 4, "/a", false);
    let delete = PathVersionRequest { path: Some("/a".into()), version: -1 };
    world.send(a, 5, OpCode::DELETE, &delete);
    world.create(a, 6, "/b", 0);
    world.get(a, 7, "/a", false);
    world.settle();
    let replies = world.results(a);
    let (ok, full) = (ErrorCode::OK, ErrorCode::QUOTA_EXCEEDED);
    assert_eq!(replies, [(2, ok), (3, full), (4, ok), (5, ok), (6, full), (7, ErrorCode::NO_NODE)]);
    assert_eq!((world.reactors[0].stats.refused, world.reactors[0].stats.refused_for_rate), (2, 0));
    assert_eq!(world.tree().zxid(), Zxid(3), "refused writes take no zxid");
    budget.measured(&Usage { memory: 90, ..Usage::default() });
    world.create(a, 8, "/b", 0);
    world.settle();
    assert_eq!(world.replies(a)[0].err, ErrorCode::OK);
}

#[test]
fn order_2_a_read_before_a_refused_request_does_not_see_a_later_write() {
    let budget = Arc::new(Budget::new(Budgets { memory: 100, disk: 0, reserve: 0 }));
    let mut world = World::with(|settings| settings.budget = budget.clone());
    let a = world.connect(0);
    world.create(a, 1, "/a", 0);
    world.create(a, 2, "/b", 0);
    world.settle();
    world.replies(a);
    budget.measured(&Usage { memory: 101, ..Usage::default() });
    let delete = |path: &'static str| PathVersionRequest { path: Some(path.into()), version: -1 };
    world.send(a, 3, OpCode::DELETE, &delete("/a"));
    world.get(a, 4, "/b", false);
    world.set(a, 5, "/b", b"more");
    world.send(a, 6, OpCode::DELETE, &delete("/b"));
    world.settle();
    let replies = world.results(a);
    let (ok, full) = (ErrorCode::OK, ErrorCode::QUOTA_EXCEEDED);
    assert_eq!(replies, [(3, ok), (4, ok), (5, full), (6, ok)]);
}

#[test]
fn a_rate_limit_spares_pings_and_set_watches() {
    let rates = Arc::new(PrefixRates::new([("/a".to_owned(), 2)]));
    let mut world = World::with(|settings| settings.prefix_rates = rates);
    let a = world.connect(0);
    for xid in 1..5 {
        world.get(a, xid, "/a/b", false);
    }
    world.get(a, 5, "/b", false);
    world.send(a, -2, OpCode::PING, &PathRequest { path: None });
    let watches = SetWatches {
        relative_zxid: 0,
        data_watches: Some(vec![Some("/a".into())]),
        exist_watches: Some(Vec::new()),
        child_watches: Some(Vec::new()),
    };
    world.send(a, -8, OpCode::SET_WATCHES, &watches);
    let errors: Vec<_> = world.replies(a).iter().filter(|reply| reply.xid != -1).map(|reply| reply.err).collect();
    let (none, slow, ok) = (ErrorCode::NO_NODE, ErrorCode::THROTTLED_OP, ErrorCode::OK);
    assert_eq!(errors, [none, none, slow, slow, none, ok, ok]);
}

#[test]
fn a_write_that_fails_the_eager_acl_check_takes_no_transaction() {
    let setup = Setup { local_sessions: true, upgrades_sessions: true, ..Setup::ensemble(&[1], &[]) };
    let mut world = setup.with(|setup| setup.reactor.eager_acl_check = true).lead();
    let (client, _) = world.handshake(0, Some(false));
    let for_readers = AclEntry { perms: 1, scheme: Some("world".into()), id: Some("anyone".into()) };
    let request = CreateRequest { acl: Some(vec![for_readers]), ..create_request("/a", 0) };
    world.send(client, 1, OpCode::CREATE, &request);
    // Behind a pending write, the check is left to the leader.
    world.set(client, 2, "/a", b"1");
    world.settle();
    world.set(client, 3, "/a", b"1");
    world.create(client, 4, "/a/b", 0);
    world.send(client, 5, OpCode::DELETE, &PathVersionRequest { path: Some("/a/b".into()), version: -1 });
    let unknown_scheme = AclEntry { perms: 1, scheme: Some("nonsense".into()), id: Some("x".into()) };
    let malformed = CreateRequest { acl: Some(vec![unknown_scheme]), ..create_request("/a/b", 0) };
    world.send(client, 6, OpCode::CREATE, &malformed);
    world.create(client, 7, "/missing/b", 0);
    world.settle();
    let found = world.results(client);
    let refused = ErrorCode::NO_AUTH;
    assert_eq!(found[..5], [(1, ErrorCode::OK), (2, refused), (3, refused), (4, refused), (5, refused)]);
    assert_eq!(found[5..], [(6, ErrorCode::INVALID_ACL), (7, ErrorCode::NO_NODE)]);
    assert_eq!(world.tree().zxid(), Zxid::new(1, 3), "only requests 1, 2 and 7 take a zxid");
}

#[test]
fn bounded_repeated_client_errors_are_logged_once_per_kind() {
    let mut world = World::new();
    let text = logged(|| {
        for _ in 0..50 {
            let client = world.open(0);
            world.turn(0, Some((client.number, b"GET / HTTP/1.1")));
            let client = world.open(0);
            world.send_body(client, b"");
            world.connect_with(0, 1_000_000);
            let client = world.connect(0);
            world.send_body(client, b"");
            for (scheme, auth) in [("nobody", "knows"), ("digest", "")] {
                let client = world.connect(0);
                let packet = AuthPacket { kind: 0, scheme: Some(scheme.into()), auth: Some(auth.as_bytes()) };
                world.send(client, -4, OpCode::AUTH, &packet);
            }
        }
    });
    for phrase in [
        "exceeds jute.maxbuffer",
        "is not a ConnectRequest",
        "has seen a later zxid than this server",
        "too short for a request header",
        "authentication failed",
    ] {
        assert_eq!(text.matches(phrase).count(), 1, "{phrase}: {text}");
    }
}
