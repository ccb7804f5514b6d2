//! The leader's discovery phase.

use super::*;

#[test]
fn the_phases_run_in_order_and_each_epoch_is_durable_before_it_is_sent() {
    let mut fixture = Fixture::new(history(&[z(1, 1), z(1, 2)]));
    assert_eq!(fixture.take(), [], "one of three is no quorum");
    fixture.follower_info(7, 2, 5);
    let sent = fixture.take();
    assert_eq!(sent[0], Output::WriteEpoch(EpochFile::Accepted, 6), "one above the highest accepted epoch");
    assert!(matches!(&sent[..], [_, Output::Send { link: 7, .. }]), "{sent:?}");
    fixture.ack_epoch(7, 1, z(1, 1));
    let agreed = fixture.take();
    assert_eq!(agreed[0], Output::WriteEpoch(EpochFile::Current, 6));
    assert_eq!(agreed[1..], [Output::Join { link: 7, member: 2, peer: z(1, 1) }]);
    let plan = fixture.leader.join(7, z(1, 1), &mut fixture.out);
    assert_eq!(plan, Some(Plan::Diff { from: z(1, 1), to: z(1, 2) }));
    assert_eq!(fixture.packets(7), [(2, z(1, 2)), (4, z(1, 2)), (10, z(6, 0))]);
    assert!(!fixture.leader.serves());
    fixture.ack(7, z(6, 0));
    assert_eq!(fixture.out[0], Output::Serve { epoch: 6 });
    assert_eq!(fixture.packets(7), [(kind::UPTODATE, Zxid(-1))]);
}

#[test]
fn a_learner_that_is_ahead_is_rejected_during_discovery_and_truncated_afterwards() {
    let mut fixture = Fixture::new(history(&[z(1, 1)]));
    fixture.follower_info(7, 2, 1);
    fixture.ack_epoch(7, 1, z(1, 2));
    assert!(matches!(fixture.take().last(), Some(Output::Close { link: 7, .. })));
    let mut fixture = Fixture::serving(history(&[z(1, 1)]), z(1, 1));
    fixture.follower_info(8, 1, 1);
    fixture.ack_epoch(8, 1, z(1, 2));
    assert_eq!(fixture.leader.join(8, z(1, 2), &mut fixture.out), Some(Plan::Trunc(z(1, 1))));
}

#[test]
fn a_server_that_accepted_the_epoch_before_or_lost_its_disk_does_not_decide() {
    for (current, last) in [(-1, z(1, 1)), (0, Zxid(-1))] {
        let mut fixture = Fixture::new(history(&[z(1, 1)]));
        fixture.follower_info(7, 2, 1);
        fixture.ack_epoch(7, current, last);
        assert!(!fixture.take().iter().any(|output| matches!(output, Output::Join { .. })), "{current}");
    }
}

#[test]
fn the_highest_possible_epoch_is_rejected() {
    let mut fixture = Fixture::new(history(&[z(1, 1)]));
    fixture.follower_info(7, 2, i64::from(i32::MAX));
    assert!(matches!(fixture.take()[..], [Output::Close { link: 7, .. }]), "and no epoch is written");
}

/// One packet from an unauthenticated peer must not exhaust the epochs.
#[test]
fn an_epoch_far_ahead_is_not_adopted() {
    let far = i64::from(i32::MAX) - 1;
    let mut fixture = Fixture::new(history(&[z(1, 1)]));
    (1..10).for_each(|step| fixture.follower_info(7, 9, step * 65_536));
    fixture.follower_info(8, 2, far);
    assert_eq!(fixture.leader.epoch(), Some(2 + 65_536), "repeated packets do not raise the limit");
    let mut fixture = Fixture::serving(history(&[z(1, 1)]), z(1, 1));
    fixture.follower_info(8, 1, far);
    assert_eq!(fixture.packets(8), [(kind::LEADERINFO, z(2, 0))], "the leader stays, as in Java");
}

#[test]
fn a_looking_voter_makes_the_leader_step_down_only_before_the_epoch_is_chosen() {
    let mut fixture = Fixture::new(history(&[z(1, 1)]));
    fixture.leader.deserted(300, 300, &mut fixture.out);
    assert!(!fixture.take().iter().any(|output| matches!(output, Output::End(_))), "not yet");
    fixture.leader.deserted(300, 301, &mut fixture.out);
    assert!(fixture.take().iter().any(|output| matches!(output, Output::End(_))));
    let mut fixture = Fixture::serving(history(&[z(1, 1)]), z(1, 1));
    fixture.leader.deserted(300, 900, &mut fixture.out);
    assert!(!fixture.take().iter().any(|output| matches!(output, Output::End(_))));
}

#[test]
fn a_leader_whose_elector_left_steps_down_unless_a_quorum_is_connected() {
    let steps_down = |mut fixture: Fixture| {
        fixture.leader.elector_left(0);
        fixture.leader.elector_left(500);
        assert!(!fixture.leader.step_down_if_abandoned(999, &mut fixture.out), "another voter may be about to connect");
        fixture.leader.step_down_if_abandoned(1000, &mut fixture.out).then(|| fixture.out.pop())
    };
    let greeted = || {
        let mut fixture = Fixture::new(history(&[z(1, 1)]));
        fixture.follower_info(7, 2, 1);
        fixture
    };
    assert!(matches!(steps_down(Fixture::new(history(&[z(1, 1)]))), Some(Some(Output::End(_)))));
    assert_eq!(steps_down(greeted()), None);
    assert_eq!(steps_down(Fixture::serving(history(&[z(1, 1)]), z(1, 1))), None);
    let mut cut_off = greeted();
    cut_off.leader.closed(7);
    assert!(steps_down(cut_off).is_some(), "also after the epoch was agreed on");
}

#[test]
fn a_leader_without_a_quorum_names_the_voters_that_it_lacks() {
    let mut fixture = Fixture::of(&[1, 2, 3, 4], history(&[z(1, 1)]));
    fixture.leader.opened(7, 0);
    fixture.leader.tick(TIMES.init_ms, &mut fixture.out);
    let Some(Output::End(why)) = fixture.out.pop() else { panic!("{:?}", fixture.out) };
    assert!([1, 2, 4].iter().all(|id| why.contains(&format!("server.{id} is not connected"))), "{why}");
    assert_eq!(Fixture::serving(history(&[z(1, 1)]), z(1, 1)).leader.missing_voters(), [1]);
}
