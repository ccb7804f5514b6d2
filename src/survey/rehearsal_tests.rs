//! The verdicts that rest on a rehearsal.

use std::io;

use super::status::Observation;
use super::*;
use crate::config::Ensemble;
use crate::consensus::rehearsal::{DialTimes, Failure, Part, Rehearsal, Step};

/// The member that fails, and the one that it dials. Without that, it cannot write.
pub(super) type Trouble = (i64, Option<i64>);

pub(super) fn rehearsal(voters: i64, troubles: &[Trouble]) -> Rehearsal {
    let part = |id| {
        let reached = (1..=voters).filter(|peer| *peer != id && !troubles.contains(&(id, Some(*peer))));
        let write_ms = (!troubles.contains(&(id, None))).then_some(5);
        (id, Part { write_ms, dials: reached.map(|peer| (peer, DialTimes::default())).collect() })
    };
    let failure = |&(member, peer): &Trouble| {
        let step = if peer.is_some() { Step::Connect } else { Step::Write };
        Failure { member, peer, step, cause: "no\u{1b}".into() }
    };

    let failures = troubles.iter().map(failure).collect();
    Rehearsal { age_ms: 30_000, parts: (1..=voters).map(part).collect(), failures, ..Rehearsal::default() }
}

/// One letter for each voter: Oxkeeper, Java, Down, an Oxkeeper that has just Restarted, or one whose last result is
/// Earlier and has no failure. The first one leads.
fn status(voters: &str, last: &Rehearsal) -> Status {
    let observe = |(id, letter): (i64, char)| {
        let own = match letter {
            'J' | 'R' => None,
            'E' => Some(Rehearsal { age_ms: 90_000, ..rehearsal(voters.len() as i64, &[]) }),
            _ => Some(last.clone()),
        };
        let report = Report {
            role: if id == 1 { Role::Leader } else { Role::Follower },
            rehearsal: own,
            rehearsal_unit_ms: (letter != 'J').then_some(1_000),
            ..Report::default()
        };
        let report = if letter == 'D' { Err(io::ErrorKind::ConnectionRefused.into()) } else { Ok(report) };
        (id, Observation { address: Some("zk:2181".into()), is_guess: false, report })
    };

    let lines = String::from_iter((1..=voters.len()).map(|id| format!("server.{id}=zk{id}:2888:3888\n")));
    let ensemble = Ensemble::parse_text(&lines, false, false).unwrap();
    Status::of(ensemble, (1..).zip(voters.chars()).map(observe).collect())
}

pub(super) fn rehearsed(voters: &str, fresh: Rehearsal) -> Status {
    let status = status(voters, &fresh);
    Status { fresh_rehearsal: Some(fresh), ..status }
}

pub(super) fn stoppable(status: &Status) -> Vec<i64> {
    status.members.iter().map(|member| member.id).filter(|id| status.can_stop(*id).is_ok()).collect()
}

#[test]
fn a_member_can_stop_if_what_really_follows_has_been_rehearsed() {
    let firewall = [1, 2, 3, 4].map(|id| (id, Some(5)));
    for (voters, troubles, expected, tolerated) in [
        ("OOO", &[][..], &[1, 2, 3][..], 1),
        ("OOO", &[(3, None)], &[3], 0),
        // The stop of a follower causes no election, and only the winner's port is dialled.
        ("OOO", &[(1, Some(3)), (2, Some(3))], &[2, 3], 0),
        ("OOO", &[(1, Some(2)), (3, Some(2))], &[1, 2, 3], 0),
        // A follower could not come back.
        ("OOO", &[(2, Some(1)), (3, Some(1))], &[1], 0),
        ("OOO", &[(2, Some(3))], &[2, 3], 0),
        ("OOO", &[(2, None), (3, None)], &[], 0),
        ("OOOOO", &firewall, &[2, 3, 4, 5], 1),
        ("OOOOO", &[(5, None)], &[2, 3, 4, 5], 1),
        ("OOOOO", &[(4, None)], &[1, 2, 3, 4, 5], 1),
        ("OOOOO", &[(4, None), (5, None)], &[4, 5], 0),
    ] {
        let status = rehearsed(voters, rehearsal(voters.len() as i64, troubles));

        assert_eq!(stoppable(&status), expected, "{troubles:?}");
        assert_eq!(status.failures_tolerated, Some(tolerated), "{troubles:?}");
        assert_eq!(status.health == Health::Healthy, troubles.is_empty());
    }
}

#[test]
fn the_last_rehearsal_approves_no_stop() {
    assert!(stoppable(&status("OOO", &rehearsal(3, &[]))).is_empty());
}

#[test]
fn only_a_voter_that_can_rehearse_must_report() {
    // The others have not learned yet of an upgrade, or of a return to Java.
    for (unable, absent) in [(vec![3], vec![]), (vec![], vec![3])] {
        let fresh = Rehearsal { unable, absent, ..rehearsal(2, &[]) };

        assert_eq!(stoppable(&rehearsed("OOJ", fresh.clone())), [1, 2, 3]);
        assert_eq!(stoppable(&rehearsed("OOO", fresh)), [3]);
    }

    let status = status("OJJ", &rehearsal(1, &[]));
    assert_eq!(stoppable(&status), [1]);
    assert!(status.rehearsal.unwrap().summary.contains("server.2, server.3 cannot rehearse"));
}

#[test]
fn a_failure_is_shown_with_its_age_and_remedy_until_its_member_changes() {
    let last = rehearsal(3, &[(1, Some(3))]);

    let shown = status("OOO", &last);
    assert_eq!(shown.rehearsal.unwrap().summary, "rehearsal 30 s ago: the next election may fail");
    assert!(matches!(&shown.warnings[..], [one] if one.contains("firewall") && !one.contains('\u{1b}')));

    assert!(status("OOD", &last).warnings.is_empty());
    assert_eq!(status("OOR", &last).health, Health::Healthy);
}

#[test]
fn a_dial_to_a_leader_that_was_stopping_is_no_finding() {
    let last = Rehearsal { age_ms: 1_500, ..rehearsal(3, &[(1, Some(3))]) };

    for (voters, health) in [("OOR", Health::Healthy), ("OOE", Health::Healthy), ("ORO", Health::Degraded)] {
        assert_eq!(status(voters, &last).health, health, "{voters}");
    }
}

#[test]
fn a_slow_election_is_a_warning() {
    let mut last = rehearsal(3, &[]);
    last.parts.get_mut(&2).unwrap().write_ms = Some(1_000);

    let status = rehearsed("OOO", last);
    assert!(status.warnings[0].starts_with("an election would take 4.0 s"));
    assert_eq!((status.health, stoppable(&status)), (Health::Healthy, vec![1, 2, 3]));
}

#[test]
fn a_move_needs_a_quorum_and_names_who_stays_behind() {
    for (voters, troubles, wanted, expected) in [
        ("OOO", &[][..], None, Some((3, vec![]))),
        ("OOO", &[(1, Some(3)), (2, Some(3))], None, Some((2, vec![]))),
        ("OOO", &[(1, Some(3)), (2, Some(3))], Some(3), None),
        ("OOO", &[(3, None)], Some(2), Some((2, vec![3]))),
        ("OOO", &[(3, None)], Some(3), None),
        ("OOO", &[(2, None), (3, None)], None, None),
        ("OOO", &[(1, None), (1, Some(2))], Some(2), Some((2, vec![1]))),
        ("OOD", &[(1, None)], Some(2), None),
        ("OOD", &[], None, Some((2, vec![]))),
        ("OOO", &[(1, Some(3))], None, Some((2, vec![]))),
    ] {
        let planned = rehearsed(voters, rehearsal(3, troubles)).successor(wanted).ok();
        let planned = planned.map(|it| (it.successor, Vec::from_iter(it.left_behind.iter().map(|(id, _)| *id))));
        assert_eq!(planned, expected, "{voters} with {troubles:?}");
    }
}

#[test]
fn beside_java_the_leaders_dial_stands_in_for_the_followers() {
    let status = rehearsed("OOJ", Rehearsal { unable: vec![3], ..rehearsal(2, &[(1, Some(2))]) });

    assert!(status.successor(Some(2)).is_err());
    assert_eq!(status.successor(None).unwrap().successor, 3);
}

#[test]
fn a_broken_voter_can_be_removed_but_not_relied_on() {
    let status = rehearsed("OOO", rehearsal(3, &[(3, None)]));
    let can_remove = |id| {
        let mut next = status.ensemble.clone();
        next.members.remove(&id);
        status.can_elect_without(id, &next).is_ok()
    };

    assert_eq!([1, 2, 3].map(can_remove), [false, false, true]);
}
