//! Two voters and an oracle.

use super::*;

/// With an oracle, one of two voters goes on alone when it may, and stops when it may not; while the other follows, it is asked
/// as ever.
#[test]
fn an_oracle_stands_in_for_the_other_one_of_two() {
    let mut led = Led::of(&[2, 3], history(&[z(1, 1)]));
    led.leader.hear_oracle(false, 0, &mut led.out);
    assert!(!led.leader.serves());
    led.leader.hear_oracle(true, 0, &mut led.out);
    assert!(led.leader.serves());
    // Its word of before is not enough.
    led.propose(z(2, 1));
    led.take();
    led.leader.logged(z(2, 1), &mut led.out);
    assert_eq!(led.take(), [Output::AskOracle]);
    led.leader.hear_oracle(false, 0, &mut led.out);
    assert_eq!(led.take(), []);
    led.leader.hear_oracle(true, 0, &mut led.out);
    assert!(led.take().contains(&Output::Apply(z(2, 1))));
    // The other one comes, and counts once it is in step, however long that takes.
    led.greets(7, 2, 1);
    led.accepts(7, 1, z(1, 1));
    led.leader.join(7, z(1, 1), &mut led.out);
    for now_ms in [0, 200, 400] {
        led.leader.hear_oracle(true, now_ms, &mut led.out);
        led.leader.tick(now_ms, &mut led.out);
    }
    assert!(led.leader.serves() && !led.take().iter().any(|output| matches!(output, Output::End(_))));
    led.ack(7, z(2, 0));
    led.take();
    led.propose(z(2, 2));
    led.leader.logged(z(2, 2), &mut led.out);
    led.leader.hear_oracle(true, 1, &mut led.out);
    assert!(!led.take().contains(&Output::Apply(z(2, 2))), "it is asked");
    // It goes: what waited for it is decided by the oracle.
    led.leader.closed(7);
    led.leader.hear_oracle(false, 2, &mut led.out);
    assert!(!led.take().contains(&Output::Apply(z(2, 2))));
    led.leader.hear_oracle(true, 3, &mut led.out);
    assert!(led.take().contains(&Output::Apply(z(2, 2))));
    for now_ms in [3, 200, 400] {
        led.leader.hear_oracle(true, now_ms, &mut led.out);
        led.leader.tick(now_ms, &mut led.out);
    }
    assert!(led.leader.serves() && !led.take().iter().any(|output| matches!(output, Output::End(_))));
    led.leader.hear_oracle(false, 500, &mut led.out);
    led.leader.tick(501, &mut led.out);
    assert!(led.take().iter().any(|output| matches!(output, Output::End(_))), "nobody may go on without a quorum");
}

/// Each has led while the other was away, and has accepted nothing since they last met.
#[test]
fn two_that_an_oracle_lets_lead_one_after_the_other_have_no_epoch_in_common() {
    let epochs = [1, 2].map(|me| {
        [1, 2, 3].map(|accepted| {
            let active =
                Membership { voters: Voters::majority([1, 2]), text: Bytes::new(), version: 0, leads_on: true };
            let (epochs, mut out) = (Epochs { accepted, current: accepted }, Vec::new());
            let mut leader = Leader::new(me, active, Pending::Nothing, history(&[z(1, 1)]), epochs, TIMES, 0, &mut out);
            leader.hear_oracle(true, 0, &mut out);
            let epoch = leader.epoch().unwrap();
            assert!(out.contains(&Output::WriteEpoch(EpochFile::Accepted, epoch)), "{out:?}");
            epoch
        })
    });
    assert_eq!(epochs, [[3, 3, 5], [2, 4, 4]]);
}
