//! Which stops are refused, and which must not be. Member 1 leads.

use super::rehearsal_tests::{rehearsal, rehearsed, stoppable};
use super::status::Observation;
use super::*;
use crate::config::Ensemble;
use crate::consensus::rehearsal::{Failure, Rehearsal, Step};

/// Members with these server lines, whose reports `edit` may change.
fn with_lines(lines: &str, fresh: Rehearsal, edit: impl Fn(i64, &mut Report)) -> Status {
    let ensemble = Ensemble::parse_text(lines, false, false).unwrap();
    let observe = |id: &i64| {
        let is_voter = ensemble.voters().any(|voter| voter.id == *id);
        let role = if is_voter { Role::Follower } else { Role::Observer };
        let mut report = Report {
            role: if *id == 1 { Role::Leader } else { role },
            zxid: Some(9),
            rehearsal: Some(fresh.clone()),
            rehearsal_unit_ms: Some(1_000),
            ..Report::default()
        };
        edit(*id, &mut report);
        (*id, Observation { address: Some("zk:2181".into()), is_guess: false, report: Ok(report) })
    };

    let observed = ensemble.members.keys().map(observe).collect();
    Status { fresh_rehearsal: Some(fresh.clone()), ..Status::of(ensemble.clone(), observed) }
}

fn lines(voters: i64, more: &str) -> String {
    String::from_iter((1..=voters).map(|id| format!("server.{id}=zk{id}:2888:3888\n"))) + more
}

#[test]
fn a_refusal_names_the_winner_and_a_move_that_avoids_it() {
    let refusal = rehearsed("OOOOO", rehearsal(5, &[(5, None)])).can_stop(1).unwrap_err();

    assert!(refusal.why.starts_with("server.5 would win"), "{refusal:?}");
    assert!(refusal.remedy.starts_with("run oxkeeper move-leader 4 first"), "{refusal:?}");
}

#[test]
fn a_broken_voter_with_a_lower_id_wins_only_with_a_newer_log() {
    for (acked, is_approved) in
        [([9, 9, 9, 9], true), ([8, 9, 9, 8], true), ([9, 8, 8, 9], true), ([9, 8, 8, 8], false)]
    {
        let status = with_lines(&lines(5, ""), rehearsal(5, &[(2, None)]), |id, report| {
            report.followers = (id == 1).then(|| (2..).zip(acked).collect());
        });

        let verdict = status.can_stop(1);
        assert_eq!(verdict.is_ok(), is_approved, "{acked:?}");
        assert!(verdict.iter().all(|approval| approval.left_behind == [2].into() && approval.warnings.len() == 2));
    }
}

#[test]
fn a_voter_that_cannot_vote_or_lead_does_not_win() {
    let stalled = with_lines(&lines(5, ""), rehearsal(5, &[(5, None)]), |_, report| {
        report.findings.sick = vec![(5, Cause::Disk)];
    });
    let weightless = with_lines(&lines(5, "group.1=1:2:3:4:5\nweight.5=0"), rehearsal(5, &[(5, None)]), |_, _| {});

    assert!(stalled.can_stop(1).is_ok() && weightless.can_stop(1).is_ok());
}

#[test]
fn the_next_voter_may_win_if_the_first_is_far_away() {
    let mut fresh = rehearsal(5, &[(4, None)]);
    fresh.parts.get_mut(&5).unwrap().dials.get_mut(&1).unwrap().round_trip_ms = 300;

    assert!(rehearsed("OOOOO", fresh).can_stop(1).unwrap_err().why.starts_with("server.4 would win"));
}

#[test]
fn java_followers_would_meet_the_port_that_no_other_voter_reaches() {
    let mut fresh = rehearsal(5, &[(1, Some(5)), (4, Some(5))]);
    fresh.parts.retain(|id, _| ![2, 3].contains(id));

    assert_eq!(stoppable(&rehearsed("OJJOO", fresh)), [2, 3, 4, 5]);
}

#[test]
fn a_member_that_is_in_no_quorum_can_stop_beside_broken_voters() {
    let text = lines(4, "server.5=zk5:2888:3888:observer\ngroup.1=1:2:3:4\nweight.4=0");
    assert_eq!(stoppable(&with_lines(&text, rehearsal(4, &[(2, None), (3, None)]), |_, _| {})), [4, 5]);
}

#[test]
fn the_port_of_a_voter_of_weight_0_and_a_shared_one_are_no_trouble() {
    let closed = rehearsal(4, &[(1, Some(4)), (2, Some(4)), (3, Some(4))]);
    let weightless = with_lines(&lines(4, "group.1=1:2:3:4\nweight.4=0"), closed, |_, _| {});

    let mut taken = rehearsal(3, &[]);
    taken.parts.values_mut().for_each(|part| part.dials.retain(|to, _| *to == 1));
    taken.failures =
        [2, 3].map(|member| Failure { member, peer: None, step: Step::Listen, cause: String::new() }).into();
    let shared = with_lines("server.1=a:1:2\nserver.2=a:1:3\nserver.3=a:1:4", taken.clone(), |_, _| {});

    for status in [weightless, shared] {
        assert_eq!((status.health, stoppable(&status).len()), (Health::Healthy, status.members.len()));
    }
    assert!(rehearsed("OOO", taken).can_stop(1).is_err());
}

#[test]
fn a_closed_election_port_keeps_a_member_only_if_it_could_not_rejoin_a_bare_quorum() {
    for (voters, closed, expected, health) in [
        ("OOO", &[1, 2, 3][..], &[][..], Health::Degraded),
        ("OOO", &[1], &[1], Health::Degraded),
        ("OOO", &[2], &[1, 2, 3], Health::Degraded),
        // The highest id dials all others.
        ("OOO", &[3], &[1, 2, 3], Health::Healthy),
        ("OOOOO", &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5], Health::Degraded),
    ] {
        let count = voters.len() as i64;
        let dials =
            closed.iter().flat_map(|to| (1..=count).filter(move |from| from != to).map(move |from| (from, *to)));
        let status = rehearsed(voters, Rehearsal { closed_election_ports: dials.collect(), ..rehearsal(count, &[]) });

        assert_eq!((&stoppable(&status)[..], status.health), (expected, health), "{closed:?}");
        assert_eq!(status.warnings.is_empty(), health == Health::Healthy);
        assert!(status.successor(None).is_ok_and(|planned| planned.left_behind.is_empty()));
    }
}

#[test]
fn the_clients_are_a_reason_that_the_operator_can_override() {
    let status = with_lines(&lines(3, ""), rehearsal(3, &[]), |id, report| {
        report.intake = Some(Intake { has_valid_certificate: Some(id == 3), ..Intake::default() });
    });

    assert_eq!(stoppable(&status), [1, 2]);
    assert!(status.can_stop(3).unwrap_err().remedy.ends_with("--ignore-clients"));
    assert!(status.can_stop_despite(3, Overrides { clients: true, digests: false }).is_ok());
}

/// Three voters, of which these have other data than the leader.
fn with_other_data(differing: &[i64], leader: &str) -> Status {
    with_lines(&lines(3, ""), rehearsal(3, &[]), |id, report| {
        report.digests = vec![(9, differing.contains(&id).into())];
        report.implementation = if id == 1 { leader } else { "zookeeper" }.into();
    })
}

#[test]
fn the_leader_cannot_stop_if_a_voter_with_other_data_would_win() {
    let status = with_other_data(&[3], "oxkeeper");
    let refusal = status.can_stop(1).unwrap_err();

    assert!(refusal.why.starts_with("server.3 would win"), "{refusal:?}");
    assert!(refusal.remedy.starts_with("run oxkeeper move-leader 2 first"), "{refusal:?}");
    assert_eq!(stoppable(&status), [2, 3]);
    assert!(status.can_stop_despite(1, Overrides { clients: true, digests: false }).is_err());
}

#[test]
fn other_data_on_a_voter_that_would_lose_is_only_a_warning() {
    let approval = with_other_data(&[2], "oxkeeper").can_stop(1).unwrap();
    assert_eq!(approval.warnings, ["server.2 has other data than the leader, and may win the election"]);
}

#[test]
fn digests_do_not_block_the_last_step_of_a_migration() {
    for (differing, leader) in [(&[2, 3][..], "zookeeper"), (&[3], "zookeeper"), (&[2, 3], "oxkeeper")] {
        let status = with_other_data(differing, leader);
        let Err(refusal) = status.can_stop(1) else { panic!("{differing:?}") };

        assert!(refusal.remedy.ends_with("--ignore-digests") && !refusal.remedy.contains("move-leader"), "{refusal:?}");
        assert!(status.can_stop_despite(1, Overrides { clients: false, digests: true }).is_ok());
    }
}

#[test]
fn the_successor_follows_the_leaders_list_or_else_another_members() {
    for (leaders_list, expected) in [(Some(vec![1, 2]), 2), (Some(vec![]), 3), (None, 2)] {
        let status = with_lines(&lines(3, ""), rehearsal(3, &[]), |id, report| {
            report.preferred_leaders = if id == 1 { leaders_list.clone() } else { Some(vec![2]) };
        });
        assert_eq!(status.successor(None).unwrap().successor, expected, "{leaders_list:?}");
    }
}
