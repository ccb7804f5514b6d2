//! Two voters and an oracle.

use super::*;

/// One of two voters continues alone only while the oracle allows it. While the other voter follows, commits need its
/// ACK as usual.
#[test]
fn an_oracle_stands_in_for_the_other_one_of_two() {
    let mut fixture = Fixture::of(&[2, 3], history(&[z(1, 1)]));
    fixture.leader.hear_oracle(false, 0, &mut fixture.out);
    assert!(!fixture.leader.serves());
    fixture.leader.hear_oracle(true, 0, &mut fixture.out);
    assert!(fixture.leader.serves());
    // Each commit needs a fresh answer from the oracle.
    fixture.propose(z(2, 1));
    fixture.take();
    fixture.leader.logged(z(2, 1), &mut fixture.out);
    assert_eq!(fixture.take(), [Output::AskOracle]);
    fixture.leader.hear_oracle(false, 0, &mut fixture.out);
    assert_eq!(fixture.take(), []);
    fixture.leader.hear_oracle(true, 0, &mut fixture.out);
    assert!(fixture.take().contains(&Output::Apply(z(2, 1))));
    // The other voter connects. It is needed only once it is synchronized, however long that takes.
    fixture.follower_info(7, 2, 1);
    fixture.ack_epoch(7, 1, z(1, 1));
    fixture.leader.join(7, z(1, 1), &mut fixture.out);
    for now_ms in [0, 200, 400] {
        fixture.leader.hear_oracle(true, now_ms, &mut fixture.out);
        fixture.leader.tick(now_ms, &mut fixture.out);
    }
    assert!(fixture.leader.serves() && !fixture.take().iter().any(|output| matches!(output, Output::End(_))));
    fixture.ack(7, z(2, 0));
    fixture.take();
    fixture.propose(z(2, 2));
    fixture.leader.logged(z(2, 2), &mut fixture.out);
    fixture.leader.hear_oracle(true, 1, &mut fixture.out);
    assert!(!fixture.take().contains(&Output::Apply(z(2, 2))), "the commit needs the follower's ACK");
    // The follower disconnects, and the oracle decides on the outstanding proposal.
    fixture.leader.closed(7);
    fixture.leader.hear_oracle(false, 2, &mut fixture.out);
    assert!(!fixture.take().contains(&Output::Apply(z(2, 2))));
    fixture.leader.hear_oracle(true, 3, &mut fixture.out);
    assert!(fixture.take().contains(&Output::Apply(z(2, 2))));
    for now_ms in [3, 200, 400] {
        fixture.leader.hear_oracle(true, now_ms, &mut fixture.out);
        fixture.leader.tick(now_ms, &mut fixture.out);
    }
    assert!(fixture.leader.serves() && !fixture.take().iter().any(|output| matches!(output, Output::End(_))));
    fixture.leader.hear_oracle(false, 500, &mut fixture.out);
    fixture.leader.tick(501, &mut fixture.out);
    assert!(
        fixture.take().iter().any(|output| matches!(output, Output::End(_))),
        "the leader has neither quorum nor permission"
    );
}

/// Each voter leads while the other is down, so neither has seen the other's latest epoch.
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
