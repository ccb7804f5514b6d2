//! When a leader may say that a session has expired (D13).

use super::*;

impl Led {
    /// The ping that a link has just been sent, and nothing else.
    fn round(&mut self, link: LinkId) -> Zxid {
        let [(kind::PING, round)] = self.packets(link)[..] else { panic!("one ping is sent") };
        round
    }

    fn answers(&mut self, link: LinkId, round: Zxid) {
        self.receive(link, Packet::bare(kind::PING, round));
    }

    /// Link, session, and whether it may be refused.
    fn asked(&self) -> Vec<(LinkId, u8, bool)> {
        let of = |output: &Output| match output {
            Output::Revalidate { link, data, sure } => Some((*link, data[0], *sure)),
            _ => None,
        };
        self.out.iter().filter_map(of).collect()
    }

    /// Connection, and whether it is told that its session has expired.
    fn refused(&self) -> Vec<(u64, bool)> {
        let of = |output: &Output| match output {
            Output::Refuse { client: (_, number), expired } => Some((*number, *expired)),
            _ => None,
        };
        self.out.iter().filter_map(of).collect()
    }
}

/// Seed 15021778 of the simulator: what its followers had said before they left was on its way.
#[test]
fn words_from_before_the_question_say_nothing() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.leader.refuse((0, 1), 0, &mut led.out);
    let first = led.round(7);
    led.leader.refuse((0, 2), 0, &mut led.out);
    assert_eq!(led.take(), [], "one round at a time");
    for other in [z(2, 0), Zxid(-1), Zxid(first.0 + 1)] {
        led.answers(7, other);
    }
    assert_eq!(led.refused(), []);
    led.answers(7, first);
    assert_eq!(led.refused(), [(1, true)]);
    let second = led.round(7);
    // A long answer comes in several packets.
    led.answers(7, first);
    assert_eq!(led.refused(), []);
    led.answers(7, second);
    assert_eq!(led.refused(), [(2, true)]);
}

#[test]
fn who_has_no_quorum_sends_its_clients_elsewhere_within_a_tick() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.leader.refuse((0, 1), 1, &mut led.out);
    led.leader.tick(TIMES.tick_ms / 2, &mut led.out);
    assert_eq!(led.refused(), []);
    led.leader.tick(TIMES.tick_ms, &mut led.out);
    assert_eq!(led.refused(), [(1, false)]);
}

#[test]
fn a_standalone_server_asks_nobody() {
    let mut out = Vec::new();
    Leader::alone(3, z(1, 1)).refuse((0, 1), 0, &mut out);
    assert_eq!(out, [Output::Refuse { client: (0, 1), expired: true }]);
}

#[test]
fn questions_of_a_learner_keep_their_order_and_hold_up_no_other() {
    let mut led = of_three();
    led.take();
    assert!(!led.leader.may_answer(7, &[1; 12], false, &mut led.out));
    let round = led.round(8);
    assert!(!led.leader.may_answer(7, &[2; 12], true, &mut led.out));
    assert!(led.leader.may_answer(8, &[3; 12], true, &mut led.out));
    assert_eq!(led.take(), []);
    led.answers(8, round);
    assert_eq!(led.asked(), [(7, 1, true)]);
    let round = led.round(8);
    led.answers(8, round);
    assert_eq!(led.asked(), [(7, 2, true)]);
    assert!(led.leader.may_answer(7, &[4; 12], true, &mut led.out));
}

#[test]
fn who_comes_meanwhile_is_asked_too_and_who_goes_takes_its_questions_along() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    assert!(!led.leader.may_answer(7, &[1; 12], false, &mut led.out));
    led.leader.refuse((0, 1), 0, &mut led.out);
    led.leader.closed(7);
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 1));
    assert!(led.leader.join(8, z(1, 1), &mut led.out).is_some());
    led.ack(8, z(2, 0));
    led.take();
    led.leader.tick(1, &mut led.out);
    let (_, round) = led.packets(8).pop().unwrap();
    led.answers(8, round);
    assert_eq!((led.asked(), led.refused()), (vec![], vec![(1, true)]));
}
