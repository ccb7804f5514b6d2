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

#[test]
fn a_leader_whose_elector_left_steps_down_unless_a_quorum_is_connected() {
    let steps_down = |mut led: Led| {
        led.leader.elector_left(0);
        led.leader.elector_left(500);
        assert!(!led.leader.step_down_if_abandoned(999, &mut led.out), "another voter may be about to connect");
        led.leader.step_down_if_abandoned(1000, &mut led.out).then(|| led.out.pop())
    };
    let greeted = || {
        let mut led = Led::new(history(&[z(1, 1)]));
        led.greets(7, 2, 1);
        led
    };
    assert!(matches!(steps_down(Led::new(history(&[z(1, 1)]))), Some(Some(Output::End(_)))));
    assert_eq!(steps_down(greeted()), None);
    assert_eq!(steps_down(Led::serving(history(&[z(1, 1)]), z(1, 1))), None);
    let mut cut_off = greeted();
    cut_off.leader.closed(7);
    assert!(steps_down(cut_off).is_some(), "also after the epoch was agreed on");
}

#[test]
fn a_leader_without_a_quorum_names_the_voters_that_it_lacks() {
    let mut led = Led::of(&[1, 2, 3, 4], history(&[z(1, 1)]));
    led.leader.opened(7, 0);
    led.leader.tick(TIMES.init_ms, &mut led.out);
    let Some(Output::End(why)) = led.out.pop() else { panic!("{:?}", led.out) };
    assert!([1, 2, 4].iter().all(|id| why.contains(&format!("server.{id} is not connected"))), "{why}");
    assert_eq!(Led::serving(history(&[z(1, 1)]), z(1, 1)).leader.missing_voters(), [1]);
}
