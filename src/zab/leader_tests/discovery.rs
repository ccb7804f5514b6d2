//! How a term begins.

use super::*;

#[test]
fn a_term_begins_step_by_step_and_each_epoch_is_on_disk_before_anybody_hears_of_it() {
    let mut led = Led::new(history(&[z(1, 1), z(1, 2)]));
    assert_eq!(led.take(), [], "one of three is no quorum");
    led.greets(7, 2, 5);
    let told = led.take();
    assert_eq!(told[0], Output::WriteEpoch(EpochFile::Accepted, 6), "one more than anybody has accepted");
    assert!(matches!(&told[..], [_, Output::Send { link: 7, .. }]), "{told:?}");
    led.accepts(7, 1, z(1, 1));
    let agreed = led.take();
    assert_eq!(agreed[0], Output::WriteEpoch(EpochFile::Current, 6));
    assert_eq!(agreed[1..], [Output::Join { link: 7, member: 2, peer: z(1, 1) }]);
    let plan = led.leader.join(7, z(1, 1), &mut led.out);
    assert_eq!(plan, Some(Plan::Diff { from: z(1, 1), to: z(1, 2) }));
    assert_eq!(led.packets(7), [(2, z(1, 2)), (4, z(1, 2)), (10, z(6, 0))]);
    assert!(!led.leader.serves());
    led.ack(7, z(6, 0));
    assert_eq!(led.out[0], Output::Serve { epoch: 6 });
    assert_eq!(led.packets(7), [(kind::UPTODATE, Zxid(-1))]);
}

#[test]
fn a_member_with_more_history_is_refused_while_history_is_decided_and_cut_afterwards() {
    let mut led = Led::new(history(&[z(1, 1)]));
    led.greets(7, 2, 1);
    led.accepts(7, 1, z(1, 2));
    assert!(matches!(led.take().last(), Some(Output::Close { link: 7, .. })));
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 2));
    assert_eq!(led.leader.join(8, z(1, 2), &mut led.out), Some(Plan::Trunc(z(1, 1))));
}

#[test]
fn a_server_that_accepted_the_epoch_before_or_lost_its_disk_does_not_decide() {
    for (current, last) in [(-1, z(1, 1)), (0, Zxid(-1))] {
        let mut led = Led::new(history(&[z(1, 1)]));
        led.greets(7, 2, 1);
        led.accepts(7, current, last);
        assert!(!led.take().iter().any(|output| matches!(output, Output::Join { .. })), "{current}");
    }
}

#[test]
fn the_last_epoch_of_all_is_not_believed() {
    let mut led = Led::new(history(&[z(1, 1)]));
    led.greets(7, 2, i64::from(i32::MAX));
    assert!(matches!(led.take()[..], [Output::Close { link: 7, .. }]), "and no epoch is written");
}

/// One packet of a stranger used up all epochs, for good.
#[test]
fn an_epoch_far_ahead_is_not_taken_up() {
    let far = i64::from(i32::MAX) - 1;
    let mut led = Led::new(history(&[z(1, 1)]));
    (1..10).for_each(|step| led.greets(7, 9, step * 65_536));
    led.greets(8, 2, far);
    assert_eq!(led.leader.epoch(), Some(2 + 65_536), "nor step by step");
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 1, far);
    assert_eq!(led.packets(8), [(kind::LEADERINFO, z(2, 0))], "the term goes on, as the original's does");
}

#[test]
fn a_leader_without_an_epoch_gives_up_when_a_voter_looks_for_another_and_one_with_an_epoch_does_not() {
    let mut led = Led::new(history(&[z(1, 1)]));
    led.leader.deserted(300, 300, &mut led.out);
    assert!(!led.take().iter().any(|output| matches!(output, Output::End(_))), "not yet");
    led.leader.deserted(300, 301, &mut led.out);
    assert!(led.take().iter().any(|output| matches!(output, Output::End(_))));
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.leader.deserted(300, 900, &mut led.out);
    assert!(!led.take().iter().any(|output| matches!(output, Output::End(_))));
}
