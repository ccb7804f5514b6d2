//! Silent leaders, slow disks and slow links: when a member acts, and when it must not.

use super::*;
use crate::consensus::election::{Notification, PeerState, Vote};
use crate::consensus::extension::{Extension, Field, LeaderReport, Leadership, PreVote, VoterReport};
use crate::consensus::rehearsal::{DialTimes, Part, RehearsalReport};

pub(crate) fn voter_sends(world: &mut World, from: ServerId, state: PeerState, fields: Vec<Field>) {
    let vote = Vote { leader: 2, zxid: z(0), round: 1, epoch: 1 };
    let notification = Notification::new(state, vote, &servers(&[1, 2, 3], &[], 0));
    world.input(Input::Vote { from, notification, extension: Some(Extension(fields)) });
}

/// The fields that the member has sent on the election port, the newest first.
pub(crate) fn reported(world: &World) -> impl Iterator<Item = &Field> {
    world.outputs.iter().rev().flat_map(|output| match output {
        Output::SendVote { extension: Some(Extension(fields)), .. } => &fields[..],
        _ => &[],
    })
}

/// Lets all tasks of a rehearsal succeed, and returns the report of a voter whose part has succeeded too.
fn rehearse(world: &mut World) -> Field {
    while let Some(at) = world.outputs.iter().position(|output| matches!(output, Output::Rehearse(_))) {
        let outcome = match world.outputs.remove(at) {
            Output::Rehearse(RehearsalTask::Write { .. }) => RehearsalOutcome::Written(Ok(0)),
            Output::Rehearse(RehearsalTask::Listen) => RehearsalOutcome::Listening(Ok(())),
            Output::Rehearse(RehearsalTask::Dial { round, to, .. }) => {
                RehearsalOutcome::Dialled { round, to, result: Ok(DialTimes::default()) }
            }
            Output::Rehearse(RehearsalTask::Probe { round, to, .. }) => {
                RehearsalOutcome::Probed { round, to, is_open: true }
            }
            _ => continue,
        };
        world.input(Input::Rehearsed(outcome));
    }

    let round = world.quorum().rehearser.report().round;
    let part = Part { write_ms: Some(0), dials: [(1, DialTimes::default())].into() };
    Field::Rehearsal(Box::new(RehearsalReport { round, is_listening: true, part, ..RehearsalReport::default() }))
}

/// The report answers the member's last question, and its rehearsal.
fn voter_reports(world: &mut World, from: ServerId, wants_election: bool, serving_epoch: i64) {
    let question = reported(world).find_map(|field| if let Field::PreVote(it) = field { it.question } else { None });
    let pre_vote = PreVote { question: None, answers: Vec::from_iter(question.map(|question| (1, question))) };
    let report = VoterReport { wants_election, serving_epoch, receives: vec![1] };
    let fields = vec![Field::Voter(report), Field::PreVote(pre_vote), rehearse(world)];
    voter_sends(world, from, PeerState::Observing, fields);
    rehearse(world);
}

/// For this long, the leader is silent and server 3 answers promptly.
fn leader_is_silent(world: &mut World, ms: i64, agrees: bool) {
    for _ in 0..ms / 50 {
        world.advance(50);
        voter_reports(world, 3, agrees, 0);
    }
}

pub(crate) fn voter_deposes(world: &mut World, leader: ServerId, epoch: i64) {
    let fields = vec![Field::Voter(VoterReport::default()), Field::Deposed(Leadership { leader, epoch })];
    voter_sends(world, 3, PeerState::Observing, fields);
}

fn is_sick(world: &World, member: ServerId, cause: Cause) -> bool {
    world.member.health(world.now()).sick.contains(&Sickness { member, cause })
}

#[test]
fn sick_1_a_follower_leaves_a_silent_leader_only_with_a_quorum_and_if_all_learners_have_leases() {
    for (silent_ms, agrees, is_replaceable, leaves) in
        [(1_000, true, true, true), (950, true, true, false), (4_000, false, true, false), (4_000, true, false, false)]
    {
        let mut world = World::extended_follower();
        let report = LeaderReport { is_replaceable, ..LeaderReport::default() };
        world.peer_extends(world.leader_link(), vec![Field::Leader(report)]);
        leader_is_silent(&mut world, silent_ms, agrees);
        assert_eq!(world.status.mode == Mode::Looking, leaves, "{silent_ms} {agrees} {is_replaceable}");
    }
}

#[test]
fn sick_2_a_follower_blames_its_own_pause_on_itself() {
    let mut world = World::extended_follower();
    world.stall.wakes(world.now_ms, world.now_ms + 200, world.now_ms + 4_000);
    world.now_ms += 4_000;
    world.advance(0);
    voter_reports(&mut world, 3, true, 0);
    assert_eq!(world.status.mode, Mode::Following);
    assert_eq!(world.member.health(world.now()).sick, [Sickness { member: 1, cause: Cause::Pause }]);
}

#[test]
fn sick_2_repeated_silences_below_the_timeout_do_not_add_up() {
    let mut world = World::extended_follower();
    for _ in 0..10 {
        leader_is_silent(&mut world, 950, true);
        world.leader_sends(kind::PING, z(0), &[]);
    }
    assert_eq!(world.status.mode, Mode::Following);
}

#[test]
fn sick_2_after_a_stall_of_all_links_the_leader_gets_as_long_as_the_answer_took() {
    let mut world = World::extended_follower();
    world.advance(1_450);
    leader_is_silent(&mut world, 1_000, true);
    assert_eq!(world.status.mode, Mode::Following);

    leader_is_silent(&mut world, 50, true);
    assert_eq!(world.status.mode, Mode::Looking);
}

#[test]
fn sick_2_a_report_that_answers_no_question_does_not_count() {
    let mut world = World::extended_follower();
    for _ in 0..10 {
        world.advance(200);
        let report = Field::Voter(VoterReport { wants_election: true, ..VoterReport::default() });
        let fields = vec![report, Field::PreVote(PreVote::default()), rehearse(&mut world)];
        voter_sends(&mut world, 3, PeerState::Observing, fields);
    }
    assert_eq!(world.status.mode, Mode::Following);
}

#[test]
fn sick_4_beside_a_voter_that_cannot_rehearse_a_follower_neither_deposes_nor_agrees_nor_dials() {
    let mut world = World::extended_follower();
    for _ in 0..15 {
        world.advance(200);
        let pre_vote = PreVote {
            question: Some(1),
            answers: Vec::from_iter(world.quorum().failover.question().map(|ms| (1, ms))),
        };
        let report = VoterReport { wants_election: true, ..VoterReport::default() };
        voter_sends(&mut world, 3, PeerState::Observing, vec![Field::Voter(report), Field::PreVote(pre_vote)]);
    }

    assert_eq!(world.status.mode, Mode::Following);
    assert!(!reported(&world).any(|field| matches!(field, Field::Voter(report) if report.wants_election)));
    assert!(!world.has_output(|output| matches!(output, Output::Rehearse(RehearsalTask::Dial { .. }))));
}

#[test]
fn a_leader_that_cannot_bind_its_port_steps_down_unless_it_serves() {
    for (mut world, mode) in
        [(Setup::ensemble(&[1, 2, 3], &[]).lead(), Mode::Looking), (World::leader(), Mode::Leading)]
    {
        world.input(Input::ListenFailed("address in use".into()));
        assert_eq!(world.status.mode, mode);
    }
}

#[test]
fn every_member_leaves_a_deposed_epoch_and_no_other() {
    for (mut world, leader) in [(World::leader(), 1), (World::extended_follower(), 2), (World::observer(), 2)] {
        voter_deposes(&mut world, leader, 0);
        voter_deposes(&mut world, 3, 1);
        assert!(world.status.mode.serves());

        voter_deposes(&mut world, leader, 1);
        assert_eq!(world.status.mode, Mode::Looking);
    }
}

#[test]
fn a_later_epoch_ends_the_role_of_a_leader_that_was_paused_and_not_of_one_with_a_quorum() {
    let mut world = World::leader();
    voter_reports(&mut world, 3, false, 2);
    assert_eq!(world.status.mode, Mode::Leading);

    world.now_ms += 1_300;
    voter_reports(&mut world, 3, false, 2);
    assert_eq!(world.status.mode, Mode::Looking);
}

#[test]
fn a_distant_member_with_short_sessions_delays_the_election_by_at_most_half_of_sync_limit() {
    let mut world = World::extended_follower();
    world.resume(0);
    for (round_trip_ms, needed_ms) in [(52, 0), (53, 1_450), (400, 1_450)] {
        world.advance(400);
        for _ in 0..2 {
            let confirmation = Field::Confirmation { sent_ms: world.now_ms - round_trip_ms, quorum_age_ms: 0 };
            world.peer_extends(world.leader_link(), vec![confirmation]);
        }

        let Member { quorum, clients: Clients { leases, .. }, settings, .. } = &world.member;
        assert_eq!(quorum.as_ref().unwrap().leader_timeout_for(leases.round_trip_ms(), leases, settings), needed_ms);
    }

    world.peer_extends(world.leader_link(), vec![Field::LeaderTimeout(60_000)]);
    for (silent_ms, mode) in [(2_450, Mode::Following), (50, Mode::Looking)] {
        leader_is_silent(&mut world, silent_ms, true);
        assert_eq!(world.status.mode, mode);
    }
}

#[test]
fn a_lag_that_only_the_answer_shows_delays_the_election_too() {
    for (answer_ms, silent_ms) in [(52, 1_050), (53, 1_450)] {
        let mut world = World::extended_follower();
        world.resume(0);
        world.advance(500);
        world.advance(answer_ms);
        voter_reports(&mut world, 3, true, 0);

        leader_is_silent(&mut world, silent_ms - 600, true);
        assert_eq!(world.status.mode, Mode::Following, "{answer_ms}");
        leader_is_silent(&mut world, 50, true);
        assert_eq!(world.status.mode, Mode::Looking, "{answer_ms}");
    }
}

#[test]
fn a_follower_returns_to_a_silent_leader_only_after_a_pause() {
    let mut world = World::extended_follower();
    leader_is_silent(&mut world, 1_200, true);
    for expected in [None, Some(2)] {
        voter_sends(&mut world, 3, PeerState::Following, Vec::new());
        voter_sends(&mut world, 2, PeerState::Leading, Vec::new());
        assert_eq!(world.member.elected(), expected);
        world.advance(2_200);
    }
}

#[test]
fn a_follower_without_round_trips_accepts_clients_but_is_not_ready_if_another_member_serves() {
    for serving_epoch in [1, 0] {
        let mut world = World::extended_follower();
        for _ in 0..8 {
            world.leader_sends(kind::PING, z(0), &[]);
            voter_reports(&mut world, 3, false, serving_epoch);
            world.advance(500);
        }
        let client = world.begin_handshake(0, SESSION, 0);
        world.wake();
        assert!(is_sick(&world, 1, Cause::Link));
        assert_eq!((world.status.mode, world.is_closed(client)), (Mode::Following, false));
        assert_eq!(world.member.health(world.now()).withdrawn.is_some(), serving_epoch > 0);
        world.confirm_heartbeats(1_600);
        assert_eq!(world.member.health(world.now()).withdrawn, None);
    }
}

#[test]
fn a_broken_election_link_is_blamed_on_the_member_that_reaches_no_other() {
    for (reporting, blamed) in [(&[2, 3][..], None), (&[2], Some(3)), (&[], Some(1))] {
        let mut world = World::extended_follower();
        for _ in 0..10 {
            reporting.iter().for_each(|from| voter_reports(&mut world, *from, false, 1));
            world.confirm_heartbeats(400);
        }
        let health = world.member.health(world.now());
        assert_eq!(health.sick, Vec::from_iter(blamed.map(|member| Sickness { member, cause: Cause::ElectionPort })));
        assert_eq!(health.election_peers.as_deref(), Some(reporting));
    }
}

#[test]
fn sick_3_a_follower_applies_commits_ahead_of_a_slow_log_and_records_nothing_ahead_of_it() {
    let mut world = World::extended_follower();
    world.leader_sends_create(kind::PROPOSAL, 1, 0, "/committed");
    world.leader_sends(kind::COMMIT, z(1), &[]);
    assert!(world.has_node("/committed"));
    world.confirm_heartbeats(3_400);
    world.leader_sends_create(kind::PROPOSAL, 2, 0, "/proposed");
    assert!(world.has_node("/committed") && !world.has_node("/proposed") && is_sick(&world, 1, Cause::Disk));
    assert!(!world.tree().is_logged(z(1)));
    assert!(!world.has_output(|output| matches!(output, Output::SaveCommitted(saved) if saved.zxid > 0)));
    assert_eq!(world.tree().last_logged(), Zxid::ZERO, "the scrubber expects no more");
    world.fsync();
    let acks = [(); 2].map(|()| world.peer_reads(world.leader_link(), kind::ACK).unwrap().zxid);
    assert_eq!((acks, world.tree().is_logged(z(1))), ([z(1), z(2)], true));
}

#[test]
fn h3_committed_zxid_follows_a_log_that_never_catches_up_with_the_tree() {
    let mut world = World::extended_follower();
    let recorded = |world: &World| {
        let saved = |output: &Output| if let Output::SaveCommitted(saved) = output { saved.zxid } else { 0 };
        Zxid(world.outputs.iter().map(saved).max().unwrap())
    };
    let commit = |world: &mut World, counter| {
        world.leader_sends_create(kind::PROPOSAL, counter, 0, &format!("/{counter}"));
        world.leader_sends(kind::COMMIT, z(counter), &[]);
    };

    commit(&mut world, 1);
    for counter in 2..20 {
        world.confirm_heartbeats(200);
        commit(&mut world, counter);
        world.input(Input::Logged(z(counter - 1)));

        assert!(world.has_node(&format!("/{counter}")));
        assert_eq!(recorded(&world), z(counter - 1));
    }

    world.input(Input::Logged(z(19)));
    assert_eq!(recorded(&world), z(19));
}

#[test]
fn a_leader_with_a_hung_disk_serves_until_too_much_waits_for_its_log() {
    let mut world = Setup::ensemble(&[1, 2, 3], &[]).with(|setup| setup.member.history_bytes_max = 0).lead();
    [2, 3].into_iter().for_each(|link| world.join(link, kind::FOLLOWERINFO));
    let client = world.connect_with_quorum();
    world.create(client, 1, "/a", 0);

    let mut written = 0;
    while world.status.mode == Mode::Leading && written < 100 {
        written += 1;
        world.set(client, written + 1, "/a", &vec![0; 1_000_000]);
        for link in [2, 3] {
            world.acknowledge(link);
            world.answer_pings(link);
        }
        world.advance(200);
        world.wake();
        assert_eq!(is_sick(&world, 1, Cause::Disk), written >= 15, "{written}");
    }
    assert!((64..72).contains(&written), "{written}");
}

#[test]
fn sick_2_a_leader_whose_large_packet_is_still_arriving_is_not_silent() {
    let mut world = World::extended_follower();
    for _ in 0..10 {
        world.input(Input::Packets { link: world.leader_link(), packets: Vec::new() });
        world.advance(300);
        voter_reports(&mut world, 3, true, 0);
    }
    assert_eq!(world.status.mode, Mode::Following);
}

#[test]
fn reports_go_to_observers_with_the_extension_and_to_no_member_without_it() {
    let mut world = Setup::ensemble(&[1], &[4, 5]).lead();
    [4, 5].into_iter().for_each(|link| world.join(link, kind::OBSERVERINFO));
    world.peer_extends(4, vec![Field::Heartbeat(Default::default())]);
    world.outputs.clear();
    world.advance(900);
    let gets_report = |id| world.has_output(|output| matches!(output, Output::SendVote { to, .. } if *to == id));
    assert_eq!([1, 4, 5].map(gets_report), [false, true, false]);
}

#[test]
fn a_leader_with_a_hung_disk_steps_down_after_sync_limit_if_its_followers_are_no_quorum() {
    let mut world = World::leader();
    world.begin_handshake(0, 0, 0);
    world.acknowledge(2);
    while world.status.mode == Mode::Leading && world.now_ms < 9_000 {
        world.answer_pings(2);
        world.advance(100);
    }
    assert!((5_000..6_000).contains(&world.now_ms), "{}", world.now_ms);
}

#[test]
fn a_follower_leaves_when_it_is_sync_limit_behind_members_that_serve() {
    for (behind_ms, serving_epoch, leaves) in [(4_800, 1, false), (5_400, 1, true), (5_400, 0, false)] {
        let mut world = World::extended_follower();
        while world.now_ms < behind_ms && world.status.mode == Mode::Following {
            world.leader_sends(kind::PING, z(0), &[]);
            voter_reports(&mut world, 3, false, serving_epoch);
            world.advance(200);
        }
        assert_eq!(world.status.mode == Mode::Looking, leaves, "{behind_ms} {serving_epoch}");
    }
}

#[test]
fn a_lagging_member_answers_pings_early_only_while_no_other_member_serves() {
    for serving_epoch in [1, 0] {
        let mut world = World::extended_follower();
        let client = world.resume(0);
        world.confirm_heartbeats(200);
        world.set(client, 1, "/", b"");

        let ping = |world: &mut World| {
            world.send(client, -2, OpCode::PING, &Raw(Vec::new()));
            world.reactors[0].enforce_limits(world.now_ms, &mut Turn::default());
            !world.replies(client).is_empty()
        };
        let answers = [(); 9].map(|()| {
            world.member.clients.leases.prolong(world.now_ms);
            world.leader_sends(kind::PING, z(0), &[]);
            voter_reports(&mut world, 3, false, serving_epoch);
            world.advance(500);
            ping(&mut world)
        });
        assert_eq!([answers[4], answers[8]], [true, serving_epoch == 0]);

        world.confirm_heartbeats(1_600);
        assert!(ping(&mut world) && !world.is_closed(client));
    }
}

#[test]
fn a_leader_whose_disk_hangs_does_not_publish_its_epoch_before_it_is_saved() {
    let mut world = Setup::ensemble(&[1], &[]).start();
    world.holds_jobs = true;
    world.elect(1);

    while world.member.is_blocked() && world.epochs.current == 0 {
        world.advance(TIMES.sync_ms + 1_000);
        assert_eq!(world.status.epoch_start, Zxid::ZERO);

        let saves_epoch = |output: &Output| matches!(output, Output::Job(Job::WriteEpoch(EpochFile::Current, ..)));
        world.epochs.current = world.has_output(saves_epoch).into();
        world.finish_job(Done::Saved);
    }
    assert_eq!(world.epochs.current, 1);
}

#[test]
fn a_standalone_server_reports_a_hung_disk_and_keeps_its_clients() {
    let mut world = World::new();
    let client = world.connect(0);
    world.create(client, 1, "/a", 0);

    world.advance(2_999);
    assert!(!is_sick(&world, 0, Cause::Disk));

    let text = logged(|| world.advance(2_000));
    assert!(is_sick(&world, 0, Cause::Disk));
    assert_eq!(text.matches("disk is stalled").count(), 1, "{text}");
    assert_eq!(world.member.health(world.now()).withdrawn, None);

    world.send(client, -2, OpCode::PING, &Raw(Vec::new()));
    world.settle();
    assert!(!is_sick(&world, 0, Cause::Disk));
    assert_eq!(world.results_without_pings(client), [(1, ErrorCode::OK)]);
}

#[test]
fn a_standalone_server_that_is_idle_busy_or_paused_does_not_blame_its_disk() {
    let mut world = World::new();
    world.advance(10_000);
    assert!(!is_sick(&world, 0, Cause::Disk));

    // The log advances, but never catches up.
    let client = world.connect(0);
    world.create(client, 1, "/1", 0);
    for xid in 2..10 {
        world.create(client, xid, &format!("/{xid}"), 0);
        world.advance(500);
        assert!(!is_sick(&world, 0, Cause::Disk));

        let (oldest, _) = world.unlogged.remove(0);
        world.input(Input::Logged(oldest));
    }

    world.stall.wakes(world.now_ms, world.now_ms + 200, world.now_ms + 4_000);
    world.now_ms += 4_000;
    assert!(!is_sick(&world, 0, Cause::Disk));
}
