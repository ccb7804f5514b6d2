//! The stories. Each name begins with the id of its invariant. The tests at the end show that each story can fail.

use super::clients::{create, create_ephemeral};
use super::plan::{SESSION_TIMEOUT_MS, SYNC_LIMIT_MS, long_sessions_and_observer, only_snap_syncs};
use super::{Server, Story};
use crate::member::Mode;
use crate::mutant::{self, Mutant};
use crate::simulation::clients::Request;
use crate::simulation::reveals;
use crate::wire::proto::ErrorCode;

const OBSERVER: Server = Server(3);
const LOG_HEADER_BYTES: usize = 16;

#[test]
fn d1_an_acknowledged_write_survives_the_crash_of_the_leader() {
    // The member that misses the write has the higher id, which wins an election between equal logs.
    let (mut story, leader, [follower, lagging]) = Story::begin();
    let writer = story.connect(leader);

    story.stop(lagging);
    story.call(writer, create("/a", "acknowledged"));
    story.crash(leader);
    story.crash(follower);

    story.start(follower);
    story.start(lagging);
    assert_eq!(story.elect(&[follower, lagging]), follower);

    let reader = story.connect(lagging);
    assert_eq!(story.read(reader, "/a"), Ok("acknowledged".into()));
    story.end();
}

#[test]
fn d10_a_proposal_that_only_a_cut_off_leader_has_logged_is_truncated() {
    let (mut story, leader, followers) = Story::begin();
    let writer = story.connect(leader);
    let committed = story.last_logged(leader);

    story.cut_off(leader);
    story.send(writer, create("/a", "only proposed"));
    story.wait_until("the leader has logged the proposal", |story| story.last_logged(leader) > committed);
    story.elect(&followers);

    // A start applies the whole log.
    story.stop(leader);
    story.start(leader);
    story.wait_until("the old leader runs", |story| story.process(leader).is_some());
    assert_eq!(story.data(leader, "/a"), Some("only proposed".into()));

    story.heal();
    story.wait_until("the old leader follows", |story| story.role(leader) == Some(Mode::Following));
    assert_eq!(story.data(leader, "/a"), None);
    assert_eq!(story.last_logged(leader), committed);
    story.end();
}

/// Returns a member whose old log appears to lead up to its new one, although it has missed a write in between.
fn begin_with_a_gap() -> (Story, Server) {
    let (mut story, leader, [follower, lagging]) = Story::begin_with(only_snap_syncs());
    let writer = story.connect(leader);
    story.call(writer, create("/before", "in the old log"));
    story.wait(100);

    story.stop(lagging);
    story.call(writer, create("/missed", "only in the snapshot"));
    story.stop(leader);
    story.start(lagging);
    story.elect(&[follower, lagging]);

    let writer = story.connect(lagging);
    story.call(writer, create("/after", "in the new log"));
    (story, lagging)
}

#[test]
fn d8_an_older_snapshot_is_not_continued_across_the_gap_of_a_snap_sync() {
    let (story, _) = begin_with_a_gap();
    story.end();
}

#[test]
fn d8_does_not_bind_older_snapshots_once_an_accident_has_destroyed_the_record_of_a_gap() {
    let (mut story, member) = begin_with_a_gap();
    story.remove_file(member, "durableZxid");
    story.end();
}

#[test]
fn d8_does_not_bind_a_snapshot_of_a_wrong_tree_that_a_snap_sync_has_replaced_before_any_comparison() {
    let (mut story, leader, [member, other]) = Story::begin_with(only_snap_syncs());
    let writer = story.connect(leader);
    story.call(writer, create("/private", "right"));
    story.wait(100);

    // The member logs a write, so the sync leaves no gap. It never applies that write, whose digest would differ.
    let before = story.last_logged(member);
    story.send(writer, create("/after", "only in its log"));
    story.wait_until("it has logged the write", |story| story.last_logged(member) > before);
    story.cut_off(member);
    story.save_wrong_tree(member);
    story.wait_until("it has left", |story| story.role(member).is_none());

    story.heal();
    story.elect(&[leader, other, member]);
    assert_eq!(story.data(member, "/private").as_deref(), Some("right"));
    story.end();
}

#[test]
fn d8_an_outvoted_leader_has_no_older_snapshot_to_fall_back_on_after_a_snap_sync() {
    let (mut story, leader, followers) = Story::begin_with(only_snap_syncs());
    let writer = story.connect(leader);
    story.call(writer, create("/private", "right"));
    story.wait(100);
    story.save_wrong_tree(leader);
    let last = story.last_logged(leader);
    story.wait_until("it has lost its quorum", |story| story.role(leader).is_none());
    story.elect(&[followers[0], followers[1], leader]);

    assert_eq!(story.snapshots(leader), [last]);
    assert_eq!(story.data(leader, "/private").as_deref(), Some("right"));
    story.end();
}

#[test]
fn h2_a_leader_keeps_its_files_if_only_one_follower_has_disputed_its_tree() {
    let (mut story, leader, [wrong, absent]) = Story::begin_with(only_snap_syncs());
    let writer = story.connect(leader);
    story.call(writer, create("/private", "right"));
    story.wait(100);
    story.stop(absent);
    story.save_wrong_tree(wrong);
    story.wait_until("it has lost its quorum", |story| story.role(leader).is_none());
    story.wait(SYNC_LIMIT_MS);

    story.cut_off(leader);
    story.start(absent);
    story.elect(&[absent, wrong]);
    story.end();
}

/// A record is a checksum of 8 bytes, a length of 4, the transaction, and one more byte.
fn end_of_records(log: &[u8]) -> usize {
    let mut end = LOG_HEADER_BYTES;
    while let Some(length @ 1..) = log.get(end + 8..end + 12).map(|bytes| u32::from_be_bytes(bytes.try_into().unwrap()))
    {
        end += 13 + length as usize;
    }
    end
}

#[test]
fn d7_a_diff_does_not_cross_the_gap_in_a_log_that_a_java_server_has_continued_after_a_snap_sync() {
    let (mut story, member) = begin_with_a_gap();
    story.wait(100);
    story.stop(member);

    // A Java server appends to the log that it has open, and keeps no record of the gap.
    let node = &story.world.nodes[member.0];
    let (disk, dirs) = (node.disk.clone(), node.storage.dirs().clone());
    let logs = dirs.list_logs(&disk).unwrap();
    let [old, new] = [2, 1].map(|from_end| dirs.logs.join(&logs[logs.len() - from_end].name));
    let mut joined = disk.content(&old).unwrap();
    joined.truncate(end_of_records(&joined));
    joined.extend(&disk.content(&new).unwrap()[LOG_HEADER_BYTES..]);
    disk.overwrite(&old, joined);
    disk.erase(&new);
    story.remove_file(member, "durableZxid");
    story.end();
}

#[test]
fn h1_a_wiped_member_and_a_lagging_one_wait_for_the_member_that_has_the_write() {
    let (mut story, leader, [wiped, lagging]) = Story::begin();
    let writer = story.connect(leader);
    story.call(writer, create("/before", "on all members"));
    // The members record that their peers have data.
    story.wait(1_000);

    story.stop(lagging);
    story.call(writer, create("/a", "on two members"));
    story.stop(leader);
    story.stop(wiped);
    story.wipe(wiped);

    story.start(wiped);
    story.start(lagging);
    story.wait(10_000);
    assert_eq!([story.role(wiped), story.role(lagging)], [None, None]);

    story.start(leader);
    story.elect(&[leader, wiped, lagging]);
    let reader = story.connect(wiped);
    assert_eq!(story.read(reader, "/a"), Ok("on two members".into()));
    story.end();
}

#[test]
fn lease_1_a_cut_off_lock_owner_is_disconnected_before_its_lock_expires() {
    let (mut story, leader, [follower, _]) = Story::begin();
    let owner = story.connect(follower);
    let rival = story.connect(leader);
    story.call(owner, create_ephemeral("/lock", "owner"));

    // The member freezes just before it would close the connection, so only the owner's read timeout is left.
    story.cut_off(follower);
    story.wait(SESSION_TIMEOUT_MS * 55 / 100);
    story.pause(follower, SESSION_TIMEOUT_MS);

    story.wait_until("the owner is disconnected", |story| !story.is_connected(owner));
    assert_eq!(story.read(rival, "/lock"), Ok("owner".into()));

    story.wait_until("the lock has expired", |story| story.data(leader, "/lock").is_none());
    story.call(rival, create_ephemeral("/lock", "rival"));
    story.end();
}

/// Creates a znode through a follower, across a leader change. Returns the error that the client gets, if any.
fn create_while_held(path: &str) -> Option<ErrorCode> {
    let (mut story, leader, [follower, other]) = Story::begin();
    let writer = story.connect(follower);
    story.call(writer, create("/existing", "once"));
    let committed = story.last_logged(follower);

    // The follower logs the proposal, and the leader stops before it can commit it.
    story.cut_off(other);
    let write = story.send(writer, create(path, "once"));
    story.wait_until("the follower has logged the proposal", |story| story.last_logged(follower) > committed);
    story.stop(leader);
    story.heal();

    let error = story.reply(write).err();
    assert_eq!(story.read(writer, path), Ok("once".into()));
    story.end();
    error
}

#[test]
fn d14_a_held_write_takes_effect_once_across_a_leader_change() {
    // A second execution would give NODE_EXISTS, and a closed connection CONNECTION_LOSS.
    assert_eq!(create_while_held("/new"), None);
}

#[test]
fn d14_a_held_write_that_has_failed_is_not_executed_again() {
    assert_eq!(create_while_held("/existing"), Some(ErrorCode::NODE_EXISTS));
}

#[test]
fn d14_a_read_after_sync_on_a_deposed_leader_is_not_stale() {
    let (mut story, deposed, followers) = Story::begin();
    let reader = story.connect(deposed);

    // The leader wakes up within the reader's lease, and no member can tell it that it was replaced.
    story.cut_off(deposed);
    story.pause(deposed, SESSION_TIMEOUT_MS / 4);
    let leader = story.elect(&followers);
    let writer = story.connect(leader);
    story.call(writer, create("/a", "new"));

    assert_eq!(story.role(deposed), Some(Mode::Leading));
    let sync = story.send(reader, Request::Sync);
    story.wait(SESSION_TIMEOUT_MS / 8);
    story.heal();

    assert_eq!(story.reply(sync).err(), None);
    assert_eq!(story.read(reader, "/a"), Ok("new".into()));
    story.end();
}

#[test]
fn d14_a_read_after_sync_on_the_observer_of_a_deposed_leader_is_not_stale() {
    let (mut story, deposed, followers) = Story::begin_with(long_sessions_and_observer());
    let reader = story.connect(OBSERVER);

    story.cut_off_together(&[deposed, OBSERVER]);
    let leader = story.elect(&followers);
    let writer = story.connect(leader);
    story.call(writer, create("/a", "new"));

    assert_eq!(story.role(deposed), Some(Mode::Leading));
    let sync = story.send(reader, Request::Sync);
    story.wait(500);
    story.heal();

    assert_eq!(story.reply(sync).err(), None);
    assert_eq!(story.read(reader, "/a"), Ok("new".into()));
    story.end();
}

#[test]
fn f3_a_cut_off_member_closes_long_sessions_after_the_sync_limit() {
    for role in [Mode::Following, Mode::Leading, Mode::Observing] {
        let (mut story, leader, [follower, _]) = Story::begin_with(long_sessions_and_observer());
        let members = [leader, follower, OBSERVER];
        let cut = members.into_iter().find(|member| story.role(*member) == Some(role)).unwrap();
        let client = story.connect(cut);

        story.cut_off(cut);
        story.wait(SYNC_LIMIT_MS - 500);
        assert!(story.is_connected(client), "{role:?}");

        story.wait(2_000);
        assert!(!story.is_connected(client), "{role:?}");
        story.end();
    }
}

#[test]
fn f3_a_member_whose_peers_are_gone_closes_long_sessions_before_the_sync_limit() {
    let (mut story, leader, [follower, other]) = Story::begin_with(long_sessions_and_observer());
    let client = story.connect(follower);

    // The follower cannot tell this from a firewall that rejects its connections.
    story.stop(leader);
    story.stop(other);
    story.wait(SYNC_LIMIT_MS - 1_000);

    assert!(!story.is_connected(client));
    story.end();
}

#[test]
fn a_story_finds_a_vote_that_ignores_the_log() {
    fails_with(Mutant::VoteIgnoresLog, d1_an_acknowledged_write_survives_the_crash_of_the_leader);
}

#[test]
fn a_story_finds_a_truncation_that_keeps_the_tree() {
    fails_with(Mutant::UncommittedTreeKept, d10_a_proposal_that_only_a_cut_off_leader_has_logged_is_truncated);
}

#[test]
fn a_story_finds_an_empty_voter_that_counts() {
    fails_with(Mutant::EmptyVoterCounts, h1_a_wiped_member_and_a_lagging_one_wait_for_the_member_that_has_the_write);
}

#[test]
fn a_story_finds_an_answer_without_a_lease() {
    fails_with(Mutant::AnswersUntilClose, lease_1_a_cut_off_lock_owner_is_disconnected_before_its_lock_expires);
}

#[test]
fn a_story_finds_a_repeated_held_write() {
    fails_with(Mutant::HeldWriteRepeated, d14_a_held_write_that_has_failed_is_not_executed_again);
}

#[test]
fn a_story_finds_a_sync_without_a_quorum() {
    fails_with(Mutant::SyncUnconfirmed, d14_a_read_after_sync_on_a_deposed_leader_is_not_stale);
}

#[test]
fn a_story_finds_a_sync_that_only_an_observer_confirms() {
    fails_with(Mutant::SyncConfirmedBySender, d14_a_read_after_sync_on_the_observer_of_a_deposed_leader_is_not_stale);
}

#[test]
fn a_story_finds_a_forgotten_gap() {
    fails_with(Mutant::GapForgotten, d8_an_older_snapshot_is_not_continued_across_the_gap_of_a_snap_sync);
}

#[test]
fn a_story_finds_a_diff_across_the_gap_of_a_java_server() {
    fails_with(
        Mutant::CopyPassedOver,
        d7_a_diff_does_not_cross_the_gap_in_a_log_that_a_java_server_has_continued_after_a_snap_sync,
    );
}

/// The story must fail with a violation of one of the bug's own invariants.
#[track_caller]
pub(super) fn fails_with(bug: Mutant, story: fn()) {
    mutant::choose(Some(bug));
    let outcome = std::panic::catch_unwind(story);
    mutant::choose(None);

    let Err(panic) = outcome else { panic!("the story passes although {}", bug.text()) };
    let violation = panic.downcast_ref::<String>().map_or("", String::as_str);
    assert!(reveals(violation, bug), "the story does not fail for {:?}: {violation}", Vec::from_iter(bug.rules()));
}
