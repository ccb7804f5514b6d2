//! Clients that stay connected through a change of the leader, planned hand-overs, and confirmed syncs.

use super::*;
use crate::consensus::extension::Extension;
use crate::consensus::moves::Event;
use crate::consensus::zab::ROUNDS;
use crate::reactor::Linearizable;

/// A follower with a client of [`SESSION`], which transaction 1 has created. Transaction 2 has created `/a`.
fn follower_with_client() -> (World, Client) {
    let mut world = World::follower();
    world.leader_sends_txn(kind::PROPOSAL, 1, 0, OpCode::CREATE_SESSION, Txn::CreateSession { timeout_ms: TIMEOUT_MS });
    world.leader_sends_create(kind::PROPOSAL, 2, 0, "/a");
    (1..=2).for_each(|counter| world.leader_commits(counter));
    let client = world.resume(2);
    (world, client)
}

/// The leader says that no session has moved, and leaves.
fn lose_leader(world: &mut World) {
    world.member.clients.moves.begin(world.status.epoch(), true);
    world.member.clients.moves.record(Event::End);
    lose_leader_without_a_word(world);
}

fn lose_leader_without_a_word(world: &mut World) {
    world.peer_closes(world.leader_link());
    world.wake();
}

/// Server 2 leads in `epoch`, and begins the sync with this packet.
fn begin_sync(world: &mut World, epoch: u32, head: i32, zxid: Zxid) {
    world.connect_to_leader();
    world.leader_sends(kind::LEADERINFO, Zxid::new(epoch, 0), &[]);
    world.leader_sends(head, zxid, &[]);
}

fn end_sync(world: &mut World, epoch: u32) {
    world.leader_sends(kind::NEWLEADER, Zxid::new(epoch, 0), &[]);
    world.settle();
    world.leader_sends(kind::UPTODATE, Zxid(-1), &[]);
    world.wake();
    assert_eq!(world.status.mode, Mode::Following);
}

fn rejoin(world: &mut World, epoch: u32) {
    begin_sync(world, epoch, kind::DIFF, Zxid::ZERO);
    end_sync(world, epoch);
}

/// The xids of the requests that the leader has not read yet.
fn forwarded_xids(world: &mut World) -> Vec<i32> {
    let link = world.leader_link();
    let requests = std::iter::from_fn(|| world.peer_reads(link, kind::REQUEST));
    requests.map(|packet| role::forward::ForwardedRequest::decode(&packet.data.unwrap()).xid).collect()
}

fn sync(world: &mut World, client: Client, xid: i32) {
    world.send(client, xid, OpCode::SYNC, &PathRequest { path: Some("/".into()) });
}

#[test]
fn a_held_client_gets_no_answer_until_there_is_a_leader() {
    let (mut world, client) = follower_with_client();
    lose_leader(&mut world);
    world.send(client, -2, OpCode::PING, &Raw(Vec::new()));
    world.get(client, 1, "/a", false);
    world.create(client, 2, "/b", 0);
    assert!(world.replies(client).is_empty());
    rejoin(&mut world, 2);
    assert_eq!((xids(&world.replies(client)), forwarded_xids(&mut world)), (vec![-2, 1], vec![2]));
    assert!(!world.is_closed(client));
}

#[test]
fn writes_in_the_new_history_are_answered_and_the_others_are_sent_again() {
    let (mut world, client) = follower_with_client();
    world.send(client, 1, OpCode::EXISTS, &PathWatchRequest { path: Some("/c".into()), watch: true });
    world.create(client, 2, "/b", 0);
    sync(&mut world, client, 3);
    world.create(client, 4, "/c", 0);
    world.create(client, 5, "/d", 0);
    sync(&mut world, client, 6);
    world.leader_sends_create(kind::PROPOSAL, 3, 2, "/b");
    assert_eq!(xids(&world.replies(client)), [1]);
    lose_leader(&mut world);
    begin_sync(&mut world, 2, kind::DIFF, z(4));
    world.leader_sends_create(kind::PROPOSAL, 4, 4, "/c");
    world.leader_commits(4);
    world.settle();
    assert!(world.has_node("/c") && world.replies(client).is_empty(), "no quorum has the new history yet");
    end_sync(&mut world, 2);
    assert_eq!((xids(&world.replies(client)), forwarded_xids(&mut world)), (vec![2, 3, -1, 4], vec![5, 6]));
}

#[test]
fn a_truncated_write_fires_no_watch_and_is_sent_again() {
    let (mut world, client) = follower_with_client();
    world.send(client, 1, OpCode::EXISTS, &PathWatchRequest { path: Some("/b".into()), watch: true });
    world.create(client, 2, "/b", 0);
    world.leader_sends_create(kind::PROPOSAL, 3, 2, "/b");
    lose_leader(&mut world);
    begin_sync(&mut world, 2, kind::TRUNC, z(2));
    world.finish_job(Done::LogCut);
    end_sync(&mut world, 2);
    assert_eq!((xids(&world.replies(client)), forwarded_xids(&mut world)), (vec![1], vec![2]));
}

/// A follower has logged the creates of `/b` and `/c`, and has lost its leader.
fn with_undecided_proposals() -> (World, Client) {
    let (mut world, client) = follower_with_client();
    for (counter, xid, path) in [(3, 1, "/b"), (4, 2, "/c")] {
        world.create(client, xid, path, 0);
        world.leader_sends_create(kind::PROPOSAL, counter, xid, path);
    }
    lose_leader(&mut world);
    (world, client)
}

#[test]
fn d15_a_trunc_applies_the_proposals_that_stay_and_only_cuts_the_log() {
    let (mut world, client) = with_undecided_proposals();
    assert_eq!((world.quorum().election.vote().zxid, world.has_node("/b")), (z(4), false));

    begin_sync(&mut world, 2, kind::TRUNC, z(3));
    assert!(world.has_output(|output| matches!(output, Output::Job(Job::CutLog(zxid)) if *zxid == z(3))));
    world.finish_job(Done::LogCut);
    end_sync(&mut world, 2);

    assert!(world.has_node("/b") && !world.has_node("/c"));
    assert_eq!((xids(&world.replies(client)), forwarded_xids(&mut world)), (vec![1], vec![2]));
}

#[test]
fn d15_undecided_proposals_outlast_a_failed_trunc_and_belong_to_this_members_own_epoch() {
    let (mut world, _) = with_undecided_proposals();
    begin_sync(&mut world, 2, kind::TRUNC, z(2));
    world.finish_job(Done::CannotTruncate(String::new()));
    let (link, ..) = world.last_dial();
    world.input(Input::PeerClosed { link, reason: Disconnect::Failed(String::new()) });
    assert!(!world.has_node("/b"));

    world.elect(1);
    assert!(world.has_node("/c"));
}

#[test]
fn the_same_leader_may_still_have_a_write_so_its_connection_is_closed() {
    for writes in [false, true] {
        let (mut world, client) = follower_with_client();
        if writes {
            world.create(client, 1, "/b", 0);
        }
        lose_leader(&mut world);
        rejoin(&mut world, 1);
        assert_eq!((world.is_closed(client), forwarded_xids(&mut world)), (writes, vec![]));
    }
}

#[test]
fn order_2_a_held_session_on_an_observer_does_not_get_the_reply_to_an_older_request() {
    let mut world = World::observer();
    world.leader_sends_txn(kind::INFORM, 1, 0, OpCode::CREATE_SESSION, Txn::CreateSession { timeout_ms: TIMEOUT_MS });
    world.settle();
    let client = world.resume(2);
    lose_leader(&mut world);
    world.advance(TIMES.tick_ms);
    begin_sync(&mut world, 1, kind::DIFF, z(1));
    world.finish_sync();
    world.wake();
    world.create(client, 1, "/lock", 0);
    assert_eq!(forwarded_xids(&mut world), [1]);
    world.leader_sends_create(kind::INFORM, 2, 1, "/lock");
    world.settle();
    assert_eq!(world.results(client), []);
}

#[test]
fn a_held_connection_is_closed_a_third_of_its_timeout_after_the_leader_was_heard() {
    let (mut world, client) = follower_with_client();
    world.advance(1_000);
    lose_leader(&mut world);
    world.advance(i64::from(TIMEOUT_MS / 3) - 1_001);
    world.wake();
    assert!(!world.is_closed(client));
    world.advance(1);
    world.wake();
    assert!(world.is_closed(client) && world.member.clients.hold.is_none());
}

#[test]
fn a_held_connection_is_closed_in_time_while_an_epoch_write_hangs() {
    let (mut world, client) = follower_with_client();
    lose_leader(&mut world);
    world.connect_to_leader();
    world.holds_jobs = true;
    world.leader_sends(kind::LEADERINFO, Zxid::new(2, 0), &[]);
    world.advance((TIMEOUT_MS / 3).into());
    world.wake();
    assert!(world.member.is_blocked() && world.is_closed(client));
}

#[test]
fn clients_that_cannot_be_held_are_disconnected() {
    let cases: [fn(&mut World); 6] = [
        |world| {
            world.member.settings.holds_clients = false;
            lose_leader(world);
        },
        |world| {
            world.member.settings.read_only_after_ms = Some(100);
            lose_leader(world);
            world.advance(100);
        },
        |world| {
            lose_leader(world);
            begin_sync(world, 2, kind::SNAP, z(9));
        },
        |world| {
            world.leader_sends(kind::PING, Zxid(ROUNDS.start), &SESSION.to_bytes());
            lose_leader(world);
        },
        // The session writes through another member, or expires.
        |world| {
            world.leader_sends_create(kind::PROPOSAL, 3, 7, "/elsewhere");
            lose_leader(world);
            rejoin(world, 2);
        },
        |world| {
            world.leader_sends_txn(kind::PROPOSAL, 3, 0, OpCode::CLOSE_SESSION, Txn::CloseSession { paths: None });
            lose_leader(world);
            rejoin(world, 2);
        },
    ];
    for (number, case) in cases.into_iter().enumerate() {
        let (mut world, client) = follower_with_client();
        case(&mut world);
        world.wake();
        assert!(world.is_closed(client), "case {number}");
    }
}

#[test]
fn order_2_after_a_java_leader_only_a_connection_with_an_unanswered_write_is_closed() {
    let write: fn(&mut World, Client) = |world, client| world.create(client, 2, "/b", 0);
    let read: fn(&mut World, Client) = |world, client| sync(world, client, 2);

    for (request, is_closed) in [(write, true), (read, false)] {
        for is_forwarded in [true, false] {
            let (mut world, client) = follower_with_client();
            if is_forwarded {
                request(&mut world, client);
            }
            lose_leader_without_a_word(&mut world);
            if !is_forwarded {
                world.get(client, 1, "/a", false);
                request(&mut world, client);
            }

            rejoin(&mut world, 2);
            assert_eq!((world.is_closed(client), forwarded_xids(&mut world).is_empty()), (is_closed, is_closed));
        }
    }
}

#[test]
fn order_2_a_write_outlasts_a_leader_of_release_1_4_only_if_that_leaves_in_order() {
    for (silence_ms, election_ms, epoch, is_closed) in
        [(0, 0, 2, false), (500, 0, 2, true), (0, 700, 2, true), (0, 0, 3, true)]
    {
        let mut world = World::follower_of(Extension::default());
        world.leader_sends_txn(
            kind::PROPOSAL,
            1,
            0,
            OpCode::CREATE_SESSION,
            Txn::CreateSession { timeout_ms: TIMEOUT_MS },
        );
        world.leader_commits(1);
        let client = world.begin_resume(Zxid::ZERO);
        world.leader_revalidates(1);
        world.member.settings.health.leader_timeout_ms = 300;
        world.confirm_heartbeats(500);
        world.wake();
        assert_eq!(world.raw(client).len(), 40);
        world.create(client, 1, "/b", 0);

        world.advance(silence_ms);
        lose_leader_without_a_word(&mut world);
        world.advance(election_ms);
        world.wake();
        assert!(!world.is_closed(client));

        rejoin(&mut world, epoch);
        assert_eq!(world.is_closed(client), is_closed, "{silence_ms} {election_ms} {epoch}");
    }
}

#[test]
fn a_local_session_survives_the_election() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.local_sessions = true).follow();
    let client = world.connect(0);
    lose_leader_without_a_word(&mut world);
    rejoin(&mut world, 2);
    world.create(client, 1, "/b", 0);
    assert!(world.member.clients.engine.is_local(world.session(client)));
    assert_eq!(forwarded_xids(&mut world), [1]);
}

#[test]
fn order_2_a_local_session_ends_if_the_same_leader_may_still_have_its_write() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.local_sessions = true).follow();
    let (writer, reader) = (world.connect(0), world.connect(0));
    let sessions = [world.session(writer), world.session(reader)];
    world.create(writer, 1, "/b", 0);
    lose_leader(&mut world);
    rejoin(&mut world, 1);
    assert_eq!(sessions.map(|session| world.member.clients.engine.is_local(session)), [false, true]);
}

#[test]
fn a_follower_that_becomes_the_leader_proposes_the_held_writes() {
    let (mut world, client) = follower_with_client();
    world.create(client, 1, "/b", 0);
    lose_leader(&mut world);
    world.elect(1);
    world.input(Input::PeerOpened(3));
    let info = [3i64.to_bytes(), crate::consensus::zab::PROTOCOL.to_bytes(), 0i64.to_bytes()].concat();
    world.peer_sends(3, kind::FOLLOWERINFO, z(0), &info);
    world.peer_sends(3, kind::ACKEPOCH, z(2), &1i32.to_bytes());
    world.advance(0);
    world.peer_sends(3, kind::ACK, Zxid::new(2, 0), &[]);
    world.acknowledge(3);
    world.settle();
    assert_eq!(world.results(client), [(1, ErrorCode::OK)]);
}

#[test]
fn a_leader_hands_over_once_its_successor_has_everything() {
    let mut world = World::leader();
    let client = world.connect_with_quorum();
    world.create(client, 1, "/a", 0);
    assert!(world.member.candidates(Some(3)).is_err_and(|why| why.contains("not following")));
    assert!(world.member.candidates(Some(9)).is_err_and(|why| why.contains("not a voter")));
    world.input(Input::MoveLeader(Some(2)));
    world.settle();
    assert_eq!(world.member.elected(), Some(1));
    world.acknowledge(2);
    let nominates = |output: &Output| matches!(output, Output::SendVote { notification: it, .. } if (it.vote.leader, it.vote.zxid) == (2, z(3)));
    assert!(world.has_output(nominates));
    rejoin(&mut world, 2);
    assert_eq!(world.results(client), [(1, ErrorCode::OK)]);
}

/// The leader of epoch 2, which has no transaction yet, and a client from epoch 1. The log ends at transaction 1.
fn leader_of_an_idle_epoch() -> (World, Client) {
    let mut world = World::leader();
    let client = world.connect_with_quorum();
    world.input(Input::MoveLeader(Some(2)));
    world.settle();
    world.elect(1);
    world.join(3, kind::FOLLOWERINFO);
    assert_eq!(world.tree().zxid(), Zxid::new(2, 0));
    (world, client)
}

#[test]
fn the_leader_of_an_idle_epoch_rejoins_with_its_last_transaction() {
    let (mut world, client) = leader_of_an_idle_epoch();
    world.get(client, 1, "/", false);
    world.input(Input::MoveLeader(Some(3)));
    world.settle();
    begin_sync(&mut world, 3, kind::DIFF, z(1));
    assert_eq!(world.peer_reads(world.leader_link(), kind::ACKEPOCH).unwrap().zxid, z(1));
    end_sync(&mut world, 3);
    world.get(client, 2, "/", false);
    let zxids = Vec::from_iter(world.replies(client).iter().map(|reply| reply.zxid));
    assert_eq!(zxids, [Zxid::new(2, 0).0; 2], "the client's zxid never goes back");
}

#[test]
fn clients_are_held_when_the_first_transaction_of_an_epoch_is_truncated() {
    let (mut world, client) = leader_of_an_idle_epoch();
    world.create(client, 1, "/a", 0);
    world.peer_closes(3);
    world.advance(i64::from(TIMEOUT_MS) / 4);
    world.settle();
    begin_sync(&mut world, 3, kind::TRUNC, z(1));
    world.wake();
    assert!(!world.is_closed(client));
}

#[test]
fn a_snapshot_from_an_idle_epoch_is_named_after_its_last_transaction() {
    for (peer, expected) in [(Zxid(-1), z(1)), (Zxid::new(1, 0), z(1)), (z(2), Zxid::new(2, 0))] {
        let (mut world, _) = leader_of_an_idle_epoch();
        world.member.settings.force_snapshot_sync = true;
        world.begin_join(7, kind::OBSERVERINFO, peer);
        assert_eq!(world.peer_reads(7, kind::SNAP).unwrap().zxid, expected, "{peer}");
    }
}

#[test]
fn a_handshake_that_waits_for_a_ping_round_is_closed_when_the_other_clients_are_held() {
    let mut world = World::leader();
    let (held, waiting) = (world.connect_with_quorum(), world.begin_handshake(0, SESSION + 1, 0));
    world.wake();
    assert!(!world.is_closed(waiting));
    world.input(Input::MoveLeader(Some(2)));
    world.wake();
    assert_eq!([held, waiting].map(|client| world.is_closed(client)), [false, true]);
}

#[test]
fn a_leader_does_not_hand_over_to_a_voter_of_weight_0() {
    let servers = format!("group.1=1:2\nweight.1=1\nweight.2=0\n{}", servers(&[1, 2], &[], 0));
    let mut world = Setup { servers: Some(servers), ..Setup::ensemble(&[1, 2], &[]) }.lead();
    world.join(2, kind::FOLLOWERINFO);
    assert!(world.member.candidates(Some(2)).is_err_and(|why| why.contains("weight 0")));
    assert!(world.member.candidates(None).unwrap().choose(None, None).unwrap_err().contains("no other voter"));
}

#[test]
fn a_stopping_follower_answers_what_it_has_forwarded() {
    let (mut world, client) = follower_with_client();
    world.create(client, 1, "/b", 0);
    world.input(Input::Shutdown);
    assert!(!world.has_output(|output| matches!(output, Output::Stopped)));
    world.leader_sends_create(kind::PROPOSAL, 3, 1, "/b");
    world.leader_commits(3);
    assert!(world.has_output(|output| matches!(output, Output::Stopped)));
    assert_eq!(world.results(client), [(1, ErrorCode::OK)]);
}

#[test]
fn a_leader_answers_syncs_after_a_quorum_has_answered_a_later_ping() {
    let mut world = World::leader();
    let client = world.connect_with_quorum();
    world.sent.clear();
    sync(&mut world, client, 1);
    sync(&mut world, client, 2);
    for answered in [1, 2] {
        world.settle();
        assert!(world.replies(client).is_empty());
        let ping = world.peer_reads(2, kind::PING).unwrap();
        world.peer_sends(2, kind::PING, ping.zxid, &[]);
        world.wake();
        assert_eq!(xids(&world.replies(client)), [answered]);
    }
}

#[test]
fn a_followers_sync_is_answered_at_once_and_confirms_no_other() {
    let mut world = World::leader();
    let client = world.connect_with_quorum();
    sync(&mut world, client, 1);
    world.settle();

    // The follower may have sent it before the leader's own client began.
    world.peer_sends(2, kind::REQUEST, Zxid(-1), &forwarded(SESSION, 1, OpCode::SYNC, &Raw(vec![0; 4])));
    world.settle();
    assert!(world.sent[&2].iter().any(|packet| packet.kind == kind::SYNC));
    assert!(world.replies(client).is_empty());
}

#[test]
fn a_later_commit_confirms_a_sync_and_follows_it() {
    let mut world = World::leader();
    let client = world.connect_with_quorum();
    sync(&mut world, client, 1);
    world.create(client, 2, "/a", 0);
    world.acknowledge(2);
    world.settle();
    assert_eq!(xids(&world.replies(client)), [1, 2]);
}

#[test]
fn a_linearizable_read_waits_for_a_sync_that_its_client_does_not_see() {
    let (mut world, client) = follower_with_client();
    world.reactors[0].change(|settings| settings.linearizable = Linearizable::new(&["/b".into()]));
    world.get(client, 1, "/a", false);
    world.get(client, 2, "/b", false);
    world.get(client, 3, "/b", false);
    assert_eq!((xids(&world.replies(client)), forwarded_xids(&mut world)), (vec![1], vec![2, 3]));
    world.leader_sends_create(kind::PROPOSAL, 3, 9, "/b");
    world.leader_commits(3);
    (0..2).for_each(|_| world.leader_sends(kind::SYNC, Zxid::ZERO, &[]));
    world.wake();
    assert_eq!(world.results(client), [(2, ErrorCode::OK), (3, ErrorCode::OK)]);
}
