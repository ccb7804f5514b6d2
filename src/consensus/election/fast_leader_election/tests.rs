use super::*;

const THREE: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=0";

fn looking(leader: ServerId, round: i64) -> Notification {
    Notification::new(PeerState::Looking, Vote { leader, zxid: Zxid::ZERO, round, epoch: 0 }, THREE)
}

/// Server 3, which server 2 has voted for.
fn supported() -> Election {
    let mut election = Election::new(3, Membership::parse(THREE.as_bytes()).unwrap(), Pauses::default());
    election.look(Zxid::ZERO, 0, 0, &mut Vec::new());
    election.receive(2, &looking(3, 1), 0, &mut Vec::new());
    election
}

#[test]
fn only_an_elector_with_a_new_vote_has_abandoned_its_leader() {
    let mut election = supported();
    assert!(!election.is_abandoned_by(2, &looking(2, 2)), "not elected yet");
    election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
    for (from, leader, round, expected) in [(2, 3, 1, false), (1, 1, 2, false), (2, 3, 2, true), (2, 2, 1, true)] {
        assert_eq!(election.is_abandoned_by(from, &looking(leader, round)), expected, "{from} {leader} {round}");
    }
}

#[test]
fn another_looking_voter_counts_only_while_an_elector_is_unreachable() {
    let mut election = supported();
    election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
    election.voter_unreachable(1, 300);
    assert!(!election.is_abandoned_by(1, &looking(1, 1)));

    election.voter_unreachable(2, 300);
    assert!(election.is_abandoned_by(1, &looking(1, 1)));
    assert!(!election.is_abandoned_by(4, &looking(4, 1)), "not a voter");

    election.receive(2, &looking(3, 1), 400, &mut Vec::new());
    assert!(!election.is_abandoned_by(1, &looking(1, 1)));
}

#[test]
fn a_designated_leader_was_not_elected_unanimously() {
    let mut election = supported();
    election.receive(1, &looking(3, 1), 0, &mut Vec::new());
    election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
    assert!(election.was_unanimous());
    election.hand_over(2);
    assert!(!election.was_unanimous());
}

#[test]
fn only_the_first_election_waits_for_a_voter_that_is_unreachable() {
    let mut election = supported();
    election.voter_unreachable(1, 5);
    assert_eq!(election.deadline_ms(), Some(FINALIZE_WAIT_MS));
    election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
    election.look(Zxid::ZERO, 0, 1_000, &mut Vec::new());
    election.receive(2, &looking(3, 2), 1_000, &mut Vec::new());
    assert_eq!(election.deadline_ms(), Some(1_000 + FINALIZE_WAIT_MS));
    election.voter_unreachable(1, 1_005);
    assert_eq!(election.deadline_ms(), Some(1_005));
}

/// A Java server that follows a designated leader reports the round -1, and a server that joins them adopts that vote.
#[test]
fn a_server_that_has_joined_a_designated_leader_does_not_wait_in_its_next_election() {
    let designated = |state| Notification::new(state, Vote { leader: 1, zxid: Zxid::ZERO, round: -1, epoch: 0 }, THREE);
    let mut election = Election::new(3, Membership::parse(THREE.as_bytes()).unwrap(), Pauses::default());
    election.look(Zxid::ZERO, 0, 0, &mut Vec::new());
    election.receive(1, &designated(PeerState::Leading), 0, &mut Vec::new());
    election.receive(2, &designated(PeerState::Following), 0, &mut Vec::new());
    assert_eq!(election.state(), PeerState::Following);

    election.look(Zxid::ZERO, 0, 1_000, &mut Vec::new());
    election.voter_unreachable(1, 1_000);
    election.receive(2, &looking(3, 2), 1_005, &mut Vec::new());
    assert_eq!(election.deadline_ms(), Some(1_005));
}

fn newer(round: i64) -> Notification {
    Notification::new(PeerState::Looking, Vote { leader: 1, zxid: Zxid(1), round, epoch: 0 }, THREE)
}

#[test]
fn a_decision_waits_for_the_repetition_of_a_vote_for_a_newer_log() {
    for votes in [[(1, newer(1)), (2, looking(3, 2))], [(2, looking(3, 2)), (1, newer(1))]] {
        let (mut election, mut out) = (supported(), Vec::new());
        votes.iter().for_each(|(from, vote)| election.receive(*from, vote, 10, &mut out));
        election.tick(REPETITION_MS, &mut out);
        assert_eq!(election.state(), PeerState::Looking);

        election.receive(1, &newer(2), REPETITION_MS, &mut out);
        election.tick(REPETITION_MS + FINALIZE_WAIT_MS, &mut out);
        assert_eq!((election.state(), election.vote().leader), (PeerState::Following, 1));
    }
}

#[test]
fn only_a_newer_log_delays_the_decision_and_only_once() {
    for (earlier, decided_at_ms) in [(looking(1, 1), FINALIZE_WAIT_MS), (newer(1), REPETITION_MS)] {
        let (mut election, mut out) = (supported(), Vec::new());
        election.receive(2, &looking(3, 2), 0, &mut out);
        election.receive(1, &earlier, 0, &mut out);
        election.receive(1, &earlier, decided_at_ms - 1, &mut out);

        election.tick(decided_at_ms, &mut out);
        assert_eq!(election.state(), PeerState::Leading);
    }
}

#[test]
fn bounded_a_member_with_a_leader_parses_no_configuration_that_is_much_longer_than_its_own() {
    for (has_leader, lines, is_parsed) in [(true, 1, true), (true, 1_000, false), (false, 1_000, true)] {
        let (mut election, mut out) = (supported(), Vec::new());
        if has_leader {
            election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
        }
        let config = b"server.1=a:1:2\n".repeat(lines);
        election.receive(99, &Notification { config, ..looking(99, 1) }, 0, &mut out);
        assert_eq!(out.iter().any(|output| matches!(output, Output::Differs(99, _))), is_parsed, "{lines}");
    }
}

#[test]
fn a_nominee_wins_against_a_snapshot_from_the_start_of_an_idle_epoch() {
    let mut election = supported();
    election.nominate(1);
    election.look(Zxid::new(1, 7), 2, 0, &mut Vec::new());
    let vote = Vote { leader: 2, zxid: Zxid::new(2, 0), round: 2, epoch: 2 };
    election.receive(2, &Notification::new(PeerState::Looking, vote, THREE), 0, &mut Vec::new());
    assert_eq!(election.vote().leader, 1);
}

#[test]
fn a_leader_answers_with_its_nominee_for_a_second_while_it_closes_its_log() {
    let mut election = supported();
    election.tick(FINALIZE_WAIT_MS, &mut Vec::new());
    election.nominate(1);
    election.rest();
    election.announce_nominee(Zxid(7), 1_000, &mut Vec::new());

    let nomination = Notification::new(
        PeerState::Looking,
        Vote { leader: 1, zxid: Zxid(8), round: 5, epoch: 0 },
        election.membership().text(),
    );
    for (now_ms, expected) in [(1_010, vec![Output::Send(2, nomination)]), (1_000 + NOMINATION_MS, vec![])] {
        let mut out = Vec::new();
        election.receive(2, &looking(2, 5), now_ms, &mut out);
        assert_eq!(out, expected);
    }
}

#[test]
fn h8_a_server_that_stands_back_adopts_an_equal_log_and_no_older_one() {
    for (zxid, expected) in [(6, 3), (7, 1)] {
        let mut election = supported();
        election.stand_back();
        election.look(Zxid(7), 1, 0, &mut Vec::new());
        let vote = Vote { leader: 1, zxid: Zxid(zxid), round: 2, epoch: 1 };
        election.receive(1, &Notification::new(PeerState::Looking, vote, THREE), 0, &mut Vec::new());
        assert_eq!(election.vote().stands_back(), expected == 3);

        election.stand_again(0, &mut Vec::new());
        assert_eq!(election.vote(), Vote { leader: expected, zxid: Zxid(7), ..vote });
    }
}

#[test]
fn the_explanation_names_the_cause_and_each_voter() {
    let explain = |connected: &[ServerId]| supported().explain(|id| connected.contains(&id)).unwrap();
    assert_eq!(
        explain(&[1]),
        "too few voters take part: server.1 is connected but has sent no valid vote, server.2 is unreachable"
    );
    assert_eq!(explain(&[2]), "the voters have not agreed on a leader: server.1 is unreachable, server.2 votes for 3");
}
