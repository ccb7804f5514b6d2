//! Barrier jobs, shutdown and restore.

use super::connecting::{replacing_files, tree_at};
use super::*;
use crate::disk::markers::MemberState;
use crate::reactor::event;

fn has_stopped(world: &World) -> bool {
    world.has_output(|output| matches!(output, Output::Stopped))
}

#[test]
fn a_barrier_holds_back_outputs_and_defers_inputs() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.member.self_healing = false).start();
    world.connect_to_leader();
    world.holds_jobs = true;
    world.outputs.clear();
    world.leader_sends(kind::LEADERINFO, z(0), &[]);
    world.leader_sends(kind::DIFF, Zxid::ZERO, &[]);
    world.leader_sends(kind::NEWLEADER, z(0), &[]);
    world.input(Input::Shutdown);
    assert!(matches!(world.outputs[..], [Output::Job(Job::WriteEpoch(EpochFile::Accepted, 1, _))]));
    assert!(!world.member.wants_packets() && world.member.next_deadline() == world.member.timers.next_heartbeat_ms);
    // The deferred inputs run until the next barrier.
    world.finish_job(Done::Saved);
    assert!(matches!(
        world.outputs[1..],
        [Output::Send { .. }, Output::Job(Job::WriteEpoch(EpochFile::Current, 1, _))]
    ));
    world.finish_job(Done::Saved);
    assert!(matches!(world.outputs[3..], [Output::Send { .. }, .., Output::Stopped]));
}

#[test]
fn barriers_of_one_step_run_one_after_the_other() {
    let mut world = Setup::ensemble(&[1], &[]).with(|setup| setup.member.self_healing = false).start();
    world.holds_jobs = true;
    world.elect(1);
    for expected in ["WriteEpoch(Accepted, 1, None)", "WriteEpoch(Current, 1, None)", "CompleteSync"] {
        assert_eq!(format!("{:?}", world.outputs.last().unwrap()), format!("Job({expected})"));
        assert_eq!(world.status.mode, Mode::Syncing);
        world.finish_job(Done::Saved);
    }
    assert_eq!(world.status.mode, Mode::Leading);
}

#[test]
fn a_stopping_standalone_server_answers_the_writes_that_it_has_taken() {
    let mut world = World::new();
    let client = world.connect(0);
    world.create(client, 1, "/taken", 0);
    world.input(Input::Shutdown);
    world.create(client, 2, "/late", 0);
    world.advance(60_000);
    assert!(world.status.is_stopping && !has_stopped(&world));
    world.send(client, -2, OpCode::PING, &Raw(Vec::new()));
    world.settle();
    assert_eq!(world.results_without_pings(client), [(1, ErrorCode::OK)]);
    assert!(has_stopped(&world) && world.is_closed(client) && !world.has_node("/late"));
}

#[test]
fn a_stopping_leader_waits_one_tick_for_a_quorum() {
    for has_quorum in [true, false] {
        let mut world = World::leader();
        let client = world.connect_with_quorum();
        world.create(client, 1, "/a", 0);
        world.input(Input::Shutdown);
        world.peer_sends(2, kind::REQUEST, Zxid(-1), &forwarded(SESSION, 1, OpCode::CREATE, &create_request("/b", 0)));
        assert_eq!(world.unlogged.len(), 1, "no more writes are taken");
        world.fsync();
        world.advance(TIMES.tick_ms - 1);
        assert!(!has_stopped(&world));
        if has_quorum {
            world.acknowledge(2);
        } else {
            world.advance(1);
        }
        world.wake();
        assert!(has_stopped(&world) && world.is_closed(client));
        assert_eq!(world.results(client).len(), usize::from(has_quorum));
    }
}

/// A leader that goes on proposing would keep the log busy for as long as other clients write.
#[test]
fn a_stopped_follower_disconnects_its_clients_and_logs_no_more() {
    let mut world = World::follower();
    let (client, link) = (world.resume(0), world.leader_link());
    world.input(Input::Shutdown);
    world.peer_sends(link, kind::PING, z(0), &[]);
    world.wake();
    assert!(has_stopped(&world) && world.is_closed(client));
    assert_eq!((world.peer_reads(link, kind::PING), world.member.next_deadline()), (None, None));
}

#[test]
fn a_member_that_does_not_serve_stops_at_once_and_ignores_late_inputs() {
    let setup = || Setup::ensemble(&[1, 2, 3], &[]);
    let (mut dialling, mut flushing) = (setup().start(), World::follower());
    dialling.elect(2);
    flushing.holds_jobs = true;
    flushing.peer_closes(flushing.leader_link());
    let late = [
        Input::Timeout,
        Input::PeerOpened(2),
        Input::PeerOpened(dialling.last_dial().0),
        Input::JobDone(Done::Flushed(None)),
    ];
    for (mut world, input) in [setup().start(), setup().lead(), dialling, flushing].into_iter().zip(late) {
        world.input(Input::Shutdown);
        assert!(has_stopped(&world));
        world.outputs.clear();
        world.input(input);
        world.input(Input::Shutdown);
        assert!(matches!(world.outputs[..], [] | [Output::Close { .. }]), "{:?}", world.outputs);
        assert_eq!(world.member.next_deadline(), None);
    }
}

#[test]
fn a_file_job_may_finish_after_the_shutdown() {
    let reloaded = |failure| Done::Reloaded { tree: tree_at(Zxid(5)), is_partial: false, loss: None, failure };
    for (kind, results) in [
        (kind::TRUNC, vec![reloaded(None)]),
        (kind::TRUNC, vec![Done::CannotTruncate(String::new())]),
        (kind::SNAP, vec![reloaded(Some("the connection was closed".into()))]),
        (kind::SNAP, vec![Done::Received(tree_at(Zxid(5))), Done::Installed]),
    ] {
        let mut world = replacing_files(kind, Zxid(5));
        world.input(Input::Shutdown);
        assert!(has_stopped(&world));
        world.outputs.clear();
        results.into_iter().for_each(|done| world.finish_job(done));
        assert!(matches!(world.outputs[..], [] | [Output::Job(Job::InstallSnapshot(..))]), "{:?}", world.outputs);
        assert!(matches!(world.member.role, Role::Stopped(_)));
    }
}

#[test]
fn an_abort_applies_what_is_logged_and_nothing_else() {
    let mut world = World::follower();
    world.leader_sends_create(kind::PROPOSAL, 1, 1, "/logged");
    world.fsync();
    world.leader_sends_create(kind::PROPOSAL, 2, 2, "/unlogged");
    world.input(Input::Abort);
    assert!(has_stopped(&world) && world.has_node("/logged") && !world.has_node("/unlogged"));
}

/// Returns the result of the restore.
fn restore(world: &mut World, tree: Tree, is_saved: bool) -> Option<Zxid> {
    world.input(Input::Restore(Box::new(tree)));
    assert!(matches!(world.outputs.last(), Some(Output::Job(Job::SaveRestored))) && !world.status.mode.serves());
    world.finish_job(Done::RestoreSaved(is_saved));
    let Some(&Output::Restored(result)) = world.outputs.last() else { panic!("the restore has not ended") };
    result
}

#[test]
fn r7_a_restore_of_later_zxids_ends_the_sessions_that_the_server_does_not_know() {
    let (mut world, mut tree) = (World::new(), *tree_at(Zxid(7)));
    tree.restore_session(SESSION, 4_000);
    restore(&mut world, tree, true);
    assert!(world.shared.tree.borrow().sessions().is_empty());
}

#[test]
fn r7_a_standalone_server_ends_all_sessions_only_while_it_has_the_last_old_one() {
    for (last_old_session, remaining) in [(Some(8), 0), (Some(9), 2), (None, 2)] {
        let mut setup = Setup::standalone();
        setup.tree.restore_session(7, 4_000);
        setup.tree.restore_session(8, 4_000);
        setup.markers.state = Some(MemberState { last_old_session, ..MemberState::new(0) });

        let mut world = setup.start();
        world.settle();
        assert_eq!(world.shared.tree.borrow().sessions().len(), remaining);
    }
}

/// The zxids in the nodes of the older data say that nothing has changed.
#[test]
fn watch_1_set_watches_after_a_restore_reports_every_node_as_changed() {
    let with_nodes = || {
        let mut world = World::new();
        let a = world.connect(0);
        ["/a", "/gone"].iter().for_each(|path| world.create(a, 1, path, 0));
        world.settle();
        (world, a)
    };
    let (mut world, a) = with_nodes();
    world.set(a, 2, "/a", b"rolled back");
    world.create(a, 3, "/a/b", 0);
    world.create(a, 4, "/new", 0);
    world.settle();
    let seen = world.replies(a).last().unwrap().zxid;
    assert_eq!(restore(&mut world, with_nodes().0.shared.tree.into_inner(), true), Some(Zxid(seen + 1)));
    world.wake();
    let list = |paths: &[&'static str]| Some(paths.iter().map(|path| Some((*path).into())).collect());
    let mut events = |since| {
        let client = world.connect_with(0, since);
        let standard = SetWatches {
            relative_zxid: since,
            data_watches: list(&["/a", "/new"]),
            exist_watches: list(&["/gone", "/never"]),
            child_watches: list(&["/a", "/new"]),
        };
        let persistent =
            SetPersistentWatches { persistent_watches: list(&["/a"]), persistent_recursive_watches: list(&["/"]) };
        world.send(client, -8, OpCode::SET_WATCHES2, &Raw([standard.to_bytes(), persistent.to_bytes()].concat()));
        let events = world.replies(client).into_iter().filter(|reply| reply.xid == -1);
        events.map(|event| i32::from_be_bytes(*event.body.first_chunk().unwrap())).collect::<Vec<_>>()
    };
    let always = [event::DELETED, event::CREATED, event::DELETED];
    assert_eq!(events(seen), [event::DATA_CHANGED, always[0], always[1], event::CHILDREN_CHANGED, always[2]]);
    assert_eq!(events(seen + 1), always, "a client that has seen the restored data gets real changes only");
}

/// An earlier request of the same client may have been lost.
#[test]
fn order_2_requests_that_were_read_before_all_clients_were_disconnected_are_dropped() {
    for reactor_knows in [false, true] {
        let (mut world, mut turn) = (World::new(), Turn::default());
        let a = world.connect(0);
        world.react(0, Some((a.number, &request(1, OpCode::CREATE, &create_request("/a", 0)))), &mut turn);
        assert_eq!(turn.submissions.len(), 1);
        let tree = world.shared.tree.replace(empty_tree());
        restore(&mut world, tree, true);
        if reactor_knows {
            world.react(0, None, &mut turn);
        }
        world.submit(0, turn.submissions);
        world.settle();
        assert!(!world.has_node("/a"), "{reactor_knows}");
    }
}

#[test]
fn a_failed_restore_serves_the_previous_data_with_every_logged_write() {
    let mut world = World::new();
    let client = world.connect(0);
    let session = world.session(client);
    world.create(client, 1, "/a", 0);
    assert_eq!(restore(&mut world, empty_tree(), false), None);
    world.wake();
    assert!(world.is_closed(client));
    let client = world.reconnect(session);
    world.set(client, 2, "/a", b"");
    world.settle();
    assert!(matches!(world.replies(client)[..], [Reply { zxid: 3, err: ErrorCode::OK, .. }]));
}

#[test]
fn only_a_running_standalone_server_begins_a_restore() {
    let (mut stopped, mut restoring) = (World::new(), World::new());
    stopped.input(Input::Shutdown);
    restoring.input(Input::Restore(tree_at(Zxid(1))));
    for mut world in [World::sole_leader(), stopped, restoring] {
        world.outputs.clear();
        world.input(Input::Restore(tree_at(Zxid(7))));
        assert!(matches!(world.outputs[..], [Output::Restored(None)]));
    }
}

#[test]
fn a_restore_is_answered_after_a_shutdown() {
    let mut world = World::new();
    world.input(Input::Restore(tree_at(Zxid(7))));
    world.input(Input::Shutdown);
    world.finish_job(Done::RestoreSaved(true));
    assert!(matches!(world.outputs.last(), Some(Output::Restored(Some(Zxid(7))))));
    assert!(world.status.is_stopping && matches!(world.member.role, Role::Stopped(_)));
}

#[test]
fn only_a_successful_restore_replaces_an_incomplete_snap_sync() {
    for is_saved in [false, true] {
        let mut world = Setup { is_partial: true, ..Setup::standalone() }.start();
        restore(&mut world, empty_tree(), is_saved);
        assert_eq!(world.member.is_partial(), !is_saved);
    }
}
