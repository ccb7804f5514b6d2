//! Writes and conditions, and the stock transactions that they become.

use super::*;
use crate::policy::guard::{Budget, Budgets, Usage};

/// The types of the records in the last transaction, which must be a multi with the right digest. Applies it.
fn commit_multi(world: &mut World) -> Vec<OpCode> {
    let (_, bytes) = world.unlogged.last().unwrap().clone();
    let TxnRecord { txn: Txn::Multi(parts), digest, .. } = TxnRecord::decode(&bytes).unwrap() else {
        panic!("no multi")
    };
    world.settle();
    assert_eq!(digest.unwrap().tree_digest as u64, world.tree().digest_from_scratch());
    parts.iter().map(|(op, _)| *op).collect()
}

#[test]
fn each_operation_is_logged_as_its_effect() {
    let (check, delete) = (OpCode::CHECK, OpCode::DELETE);
    for (call, expected) in [
        (with_int(OpCode::CHECK_NOT_EXISTS, "/x/y", -1), Ok(vec![check])),
        (with_int(OpCode::CHECK_NOT_EXISTS, "/a", 7), Ok(vec![check])),
        (with_int(OpCode::CHECK_NOT_EXISTS, "/a", 0), Err(ErrorCode::NODE_EXISTS)),
        (ensure("/a", 0), Ok(vec![check])),
        (ensure("/x", 0), Ok(vec![OpCode::CREATE])),
        (ensure("/x/y", 0), Err(ErrorCode::NO_NODE)),
        (ensure("/x", 2), Err(ErrorCode::BAD_ARGUMENTS)),
        (with_int(OpCode::TRY_REMOVE, "/a/b", 0), Ok(vec![delete])),
        (with_int(OpCode::TRY_REMOVE, "/a/b", 7), Ok(vec![check])),
        (with_int(OpCode::TRY_REMOVE, "/a", -1), Ok(vec![check])),
        (with_int(OpCode::TRY_REMOVE, "/x/y", -1), Ok(vec![check])),
        (with_int(OpCode::REMOVE_RECURSIVE, "/a", 2), Ok(vec![delete, delete])),
        (with_int(OpCode::REMOVE_RECURSIVE, "/a", 1), Err(ErrorCode::NOT_EMPTY)),
        (remove_all("/x/y"), Ok(vec![check])),
        (remove_all("/"), Err(ErrorCode::BAD_ARGUMENTS)),
        (remove_all("/zookeeper"), Err(ErrorCode::BAD_ARGUMENTS)),
    ] {
        let (mut world, a) = with_nodes(&["/a", "/a/b"]);
        world.post(a, 1, call.clone());
        match &expected {
            Ok(records) => assert_eq!(&commit_multi(&mut world), records, "{call:?}"),
            Err(_) => world.settle(),
        }
        assert_eq!(world.results(a), [(1, expected.err().unwrap_or(OK))], "{call:?}");
    }
}

#[test]
fn check_stat_compares_every_field_that_is_given() {
    let (mut world, a) = with_nodes(&["/a", "/a/b"]);
    let exact = [0i32.to_bytes(), world.stat_of("/a").to_bytes()].concat();
    assert_eq!([&exact[..], &[0xff; 72]].map(|it| world.call(a, on(OpCode::CHECK_STAT, "/a", it)).err), [OK; 2]);
    for at in 0..exact.len() {
        let mut other = exact.clone();
        other[at] ^= 1;
        assert_eq!(world.call(a, on(OpCode::CHECK_STAT, "/a", &other)).err, ErrorCode::BAD_VERSION, "byte {at}");
    }
}

#[test]
fn atomic_a_multi_has_one_result_for_each_operation() {
    let (mut world, a) = with_nodes(&["/a", "/a/b"]);
    let failed = world.call(a, batch(OpCode::MULTI, [remove_all("/a"), ensure("/a/b", 0), create("/c")]));
    let errors = [OK, ErrorCode::NO_NODE, ErrorCode::RUNTIME_INCONSISTENCY];
    assert_eq!(failed.body, results(errors.map(|error| (OpCode::ERROR, error, error.0.to_bytes()))));
    let parts = [ensure("/a/b", 0), remove_all("/a"), remove_all("/a"), create("/a")];
    world.post(a, 2, batch(OpCode::MULTI, parts.clone()));
    assert_eq!(commit_multi(&mut world), [13, 2, 2, 13, 1].map(OpCode));
    let records = [&b"\0\0\0\x04/a/b"[..], b"", b"", b"\0\0\0\x02/a"];
    assert_eq!(world.replies(a)[0].body, results(parts.iter().zip(records).map(|(part, it)| (part.0, OK, it.into()))));
}

#[test]
fn remove_recursive_sees_the_changes_in_flight() {
    let (mut world, a) = with_nodes(&["/a", "/a/gone", "/a/again", "/a/again/x"]);
    let b = world.connect(1);
    world.call(b, (OpCode::CREATE, create_request("/a/ephemeral", 1).to_bytes()));
    world.close_session(b, 2);
    let remove = |path| with_int(OpCode::REMOVE_RECURSIVE, path, 2);
    for call in [remove("/a/gone"), remove("/a/again"), create("/a/again"), create("/a/again/y"), create("/ab")] {
        world.post(a, 1, call);
    }
    world.post(a, 2, batch(OpCode::MULTI, [create("/a/again/y/z"), with_int(OpCode::REMOVE_RECURSIVE, "/a", 4)]));
    world.wake();
    assert_eq!(commit_multi(&mut world), [1, 2, 2, 2, 2].map(OpCode));
    assert!(!world.has_node("/a") && world.has_node("/ab"));
}

#[test]
fn bounded_one_request_removes_a_limited_number_of_nodes_and_bytes() {
    for (count, width) in [(keeper::REMOVED_NODES_MAX, 1), (2, 100_000)] {
        let (mut world, a) = with_nodes(&["/a"]);
        let path = |index: usize| format!("/a/{}{index}", "x".repeat(width));
        world.call(a, batch(OpCode::MULTI, (0..=count).map(|index| create(&path(index)))));
        assert_eq!(world.call(a, remove_all("/a")).err, ErrorCode::NOT_EMPTY);
        world.call(a, remove_all(&path(0)));
        world.post(a, 2, remove_all("/a"));
        assert_eq!(commit_multi(&mut world).len(), count + 1);
    }
}

#[test]
fn every_operation_checks_its_permission() {
    for (path, permission, call) in [
        ("/a", acl::READ, with_int(OpCode::CHECK_NOT_EXISTS, "/a", 7)),
        ("/a", acl::READ, on(OpCode::CHECK_STAT, "/a", &[0xff; 72])),
        ("/a", acl::CREATE, ensure("/a/b", 0)),
        ("/a/b", acl::DELETE, with_int(OpCode::TRY_REMOVE, "/a/b/c", -1)),
        ("/", acl::DELETE, remove_all("/a")),
        ("/a/b", acl::DELETE, remove_all("/a")),
    ] {
        let (mut world, a) = with_nodes(&["/a", "/a/b", "/a/b/c"]);
        world.revoke(a, path, permission);
        assert_eq!(world.call(a, call).err, ErrorCode::NO_AUTH, "{path} {permission}");
        assert_eq!(world.call(a, create("/a/b/c")).err, ErrorCode::NODE_EXISTS);
    }
}

#[test]
fn watches_and_the_audit_log_report_only_what_has_changed() {
    let (mut world, a) = with_nodes(&["/a", "/a/b"]);
    world.call(a, with_int(OpCode::ADD_WATCH, "/a", 1));
    for call in [ensure("/a", 0), with_int(OpCode::TRY_REMOVE, "/a", -1), remove_all("/a"), ensure("/a/b", 0)] {
        world.post(a, 1, call);
        world.settle();
    }
    assert_eq!(world.watch_events(a), ["2 /a/b", "2 /a"]);
    let lines =
        world.audited.iter().map(|it| format!("{:?} {} {:?}", it.operation, it.znode.as_ref().unwrap(), it.result));
    assert_eq!(Vec::from_iter(lines), ["Delete /a/b Success", "Delete /a Success", "Create /a/b Failure"]);
}

#[test]
fn an_exceeded_budget_refuses_creates_and_allows_removals() {
    let budget = Arc::new(Budget::new(Budgets { memory: 1, ..Budgets::default() }));
    budget.measured(&Usage { memory: 2, ..Usage::default() });
    let mut world = start(Setup::standalone().with(|setup| setup.reactor.budget = budget));
    let a = world.connect(0);
    world.read_flags(a);
    let checked = batch(OpCode::MULTI, [on(OpCode::CHECK_STAT, "/", &[0xff; 72]), ensure("/a", 0)]);
    let errors = [ensure("/a", 0), checked, remove_all("/a")].map(|call| world.call(a, call).err);
    assert_eq!(errors, [ErrorCode::OPERATION_TIMEOUT, ErrorCode::OPERATION_TIMEOUT, OK]);
}
