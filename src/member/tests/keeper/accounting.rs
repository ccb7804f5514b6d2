//! Quotas, top talkers and audit events count Keeper's requests like stock ones.

use super::*;
use crate::telemetry::talkers::Summary;

fn ensure_with(path: &str, data: &[u8]) -> Call {
    (OpCode::CREATE_IF_NOT_EXISTS, CreateRequest { data: Some(data), ..create_request(path, 0) }.to_bytes())
}

#[test]
fn a_quota_counts_only_what_has_changed() {
    const STATS: &str = "/zookeeper/quota/q/zookeeper_stats";
    let mut world = start(Setup::standalone().with(|setup| setup.enforce_quota = true));
    let a = world.connect(0);
    world.read_flags(a);
    let limits =
        ensure_with("/zookeeper/quota/q/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=9;countHardLimit=3");
    for call in [create("/q"), create("/zookeeper/quota/q"), limits, ensure_with(STATS, b"count=0,bytes=0")] {
        assert_eq!(world.call(a, call).err, OK);
    }
    for (call, error, usage) in [
        (ensure_with("/q/a", &[0; 9]), ErrorCode::QUOTA_EXCEEDED, "count=1,bytes=1"),
        (batch(OpCode::MULTI, [ensure("/q/a", 0), ensure("/q/a/b", 0)]), OK, "count=3,bytes=3"),
        (ensure("/q/c", 0), ErrorCode::QUOTA_EXCEEDED, "count=3,bytes=3"),
        (ensure_with("/q/a", &[0; 9]), OK, "count=3,bytes=3"),
        (with_int(OpCode::TRY_REMOVE, "/q/a", -1), OK, "count=3,bytes=3"),
        (remove_all("/q/a"), OK, "count=1,bytes=1"),
        (ensure("/q/c", 0), OK, "count=2,bytes=2"),
        (with_int(OpCode::TRY_REMOVE, "/q/c", -1), OK, "count=1,bytes=1"),
    ] {
        assert_eq!(world.call(a, call.clone()).err, error, "{call:?}");
        assert_eq!(data(&world.call(a, on(OpCode::GET_DATA, STATS, &[0]))), usage.as_bytes(), "{call:?}");
    }
}

#[test]
fn top_talkers_count_each_request_under_its_operation_and_prefix() {
    let (mut world, a) = with_nodes(&[]);
    let calls = [
        ensure("/a", 0),
        on(OpCode::FILTERED_LIST, "/a", &[0, 0]),
        on(OpCode::LIST_WITH_DATA, "/a", &[0, 0, 1, 1]),
        with_int(OpCode::LIST_RECURSIVE, "/a", 9),
        on(OpCode::CHECK_STAT, "/a", &[0xff; 72]),
        with_int(OpCode::TRY_REMOVE, "/a", 7),
        remove_all("/a"),
        with_int(OpCode::CHECK_NOT_EXISTS, "/a", -1),
        batch(OpCode::MULTI, [ensure("/a", 0)]),
        batch(OpCode::MULTI_READ, [on(OpCode::EXISTS, "/a", &[0])]),
    ];
    calls.iter().for_each(|call| assert_eq!(world.call(a, call.clone()).err, OK));
    let reactor = &mut world.reactors[0];
    reactor.settle(1_000, 0);
    reactor.count_talkers(1_000);
    let summary = Summary::of(&Vec::from_iter(reactor.ledger().cloned()), 20);
    for (op, _) in calls {
        let talker = summary.operations.by[0].iter().find(|talker| talker.key == op);
        assert_eq!(talker.map(|talker| talker.rate.requests), Some(1.0), "{op}");
    }
    let busiest = &summary.prefixes.by[0][0];
    assert_eq!((busiest.key.as_str(), busiest.rate.requests), ("/a", 10.0));
}

#[test]
fn a_create_has_the_same_audit_event_as_a_stock_one() {
    let events = |call| {
        let (mut world, a) = with_nodes(&[]);
        world.call(a, call);
        assert_eq!(world.audited.len(), 1);
        format!("{:?}", world.audited)
    };
    let stock = |path, flags| (OpCode::CREATE, create_request(path, flags).to_bytes());
    for (path, flags) in [("/a", 0), ("/a", 1), ("/missing/a", 0), ("/missing/a", 1)] {
        assert_eq!(events(ensure(path, flags)), events(stock(path, flags)));
    }
    for flags in 0..=4 {
        let extended = batch(OpCode::MULTI, [remove_all("/missing"), stock("/a", flags)]);
        assert_eq!(events(extended), events(batch(OpCode::MULTI, [stock("/a", flags)])));
    }
}
