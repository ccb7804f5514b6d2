mod discovery;
mod doubts;
mod oracle;

use super::*;
use crate::disk::Epochs;
use crate::wire::jute::Encode;

const TIMES: Times = Times { tick_ms: 100, init_ms: 1000, sync_ms: 500 };

fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(epoch, counter)
}

fn history(zxids: &[Zxid]) -> History {
    let mut history = History::new(Zxid::ZERO, 500);
    for zxid in zxids {
        history.append(*zxid, Bytes::new()).unwrap();
        history.synced(*zxid);
    }
    history.fast_forward();
    history
}

/// A leader of voters 1 to 3, with what it put out.
struct Led {
    leader: Leader,
    out: Vec<Output>,
}

impl Led {
    fn new(history: History) -> Led {
        Led::of(&[1, 2, 3], history)
    }

    fn of(voters: &[ServerId], history: History) -> Led {
        let active = Membership {
            voters: Voters::majority(voters.iter().copied()),
            text: Bytes::from_static(b"config"),
            version: 0,
            leads_on: true,
        };
        let mut out = Vec::new();
        let epochs = Epochs { accepted: 1, current: 1 };
        let leader = Leader::new(3, active, Pending::Nothing, history, epochs, TIMES, 0, &mut out);
        Led { leader, out }
    }

    fn take(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.out)
    }

    fn receive(&mut self, link: LinkId, packet: Packet) {
        self.leader.receive(link, packet, 0, &mut self.out);
    }

    fn greets(&mut self, link: LinkId, member: ServerId, accepted: i64) {
        let mut info = member.to_bytes();
        PROTOCOL.encode(&mut info);
        0i64.encode(&mut info);
        self.leader.opened(link, 0);
        self.receive(link, Packet::with(kind::FOLLOWERINFO, Zxid(accepted << 32), info));
    }

    fn accepts(&mut self, link: LinkId, current: i32, last: Zxid) {
        self.receive(link, Packet::with(kind::ACKEPOCH, last, current.to_bytes()));
    }

    fn ack(&mut self, link: LinkId, zxid: Zxid) {
        self.receive(link, Packet::bare(kind::ACK, zxid));
    }

    fn propose(&mut self, zxid: Zxid) {
        self.leader.propose(zxid, Bytes::from_static(b"record"), None, 0, &mut self.out);
    }

    fn packets(&mut self, link: LinkId) -> Vec<(i32, Zxid)> {
        let of_link = |output| match output {
            Output::Send { link: to, packet } if to == link => {
                let packet = Packet::decode(&mut (&packet[..]).into(), 1 << 20).unwrap().unwrap();
                Some((packet.kind, packet.zxid))
            }
            _ => None,
        };
        self.take().into_iter().filter_map(of_link).collect()
    }

    /// Member 2 follows by link 7, in step.
    fn serving(history: History, last: Zxid) -> Led {
        let mut led = Led::new(history);
        led.greets(7, 2, 1);
        led.accepts(7, 1, last);
        assert!(led.leader.join(7, last, &mut led.out).is_some());
        led.ack(7, z(2, 0));
        assert!(led.leader.serves());
        led.take();
        led
    }
}

/// A leader with two followers that are in step, 7 and 8.
fn of_three() -> Led {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 1));
    assert!(led.leader.join(8, z(1, 1), &mut led.out).is_some());
    led.ack(8, z(2, 0));
    led
}

#[test]
fn a_quorum_does_without_the_disk_of_its_leader_and_nobody_takes_back_what_it_has() {
    let mut led = of_three();
    led.propose(z(2, 1));
    led.propose(z(2, 2));
    led.ack(7, z(2, 1));
    led.take();
    led.ack(8, z(2, 1));
    let commit = Packet::bare(kind::COMMIT, z(2, 1)).encode();
    let told = [7, 8].map(|link| Output::Send { link, packet: commit.clone() });
    assert_eq!(led.take(), told, "and this tree waits for this disk");

    // One that has it keeps it; one that has more takes that back; one that has less gets it as history.
    for (link, peer, plan) in [
        (9, z(2, 1), Plan::Diff { from: z(2, 1), to: z(2, 1) }),
        (10, z(2, 2), Plan::Trunc(z(2, 1))),
        (11, z(1, 1), Plan::Diff { from: z(1, 1), to: z(2, 1) }),
    ] {
        led.greets(link, 1, 2);
        led.accepts(link, -1, peer);
        assert_eq!(led.leader.join(link, peer, &mut led.out), Some(plan));
        let history = [(kind::PROPOSAL, z(2, 1)), (kind::COMMIT, z(2, 1))];
        let history = if link == 11 { &history[..] } else { &[] };
        let greeting = [(kind::LEADERINFO, z(2, 0))];
        let rest = [(kind::NEWLEADER, z(2, 0)), (kind::PROPOSAL, z(2, 2))];
        assert_eq!(led.packets(link), [&greeting, history, &rest].concat());
    }
    led.leader.logged(z(2, 2), &mut led.out);
    assert_eq!(led.take(), [Output::Apply(z(2, 1))], "the other one is on this disk alone");
}

#[test]
fn what_one_other_had_while_this_disk_lagged_behind_counts_only_as_long_as_it_has_it() {
    let mut led = of_three();
    led.propose(z(2, 1));
    led.ack(7, z(2, 1));
    led.greets(9, 2, 2);
    led.accepts(9, -1, z(2, 1));
    assert_eq!(led.leader.join(9, z(2, 1), &mut led.out), Some(Plan::Trunc(z(1, 1))));
    led.take();
    led.leader.logged(z(2, 1), &mut led.out);
    assert_eq!(led.take(), [], "it was told to take it back");
}

/// The others have said all that they had to say.
#[test]
fn what_waited_for_a_disk_far_behind_is_committed_as_soon_as_it_is_nearer() {
    let mut led = of_three();
    let record = Bytes::from(vec![0; 1 << 20]);
    (1..=70).for_each(|counter| led.leader.propose(z(2, counter), record.clone(), None, 0, &mut led.out));
    [7, 8].into_iter().for_each(|link| led.ack(link, z(2, 70)));
    assert_eq!(led.leader.history().decided(), z(2, 0));
    led.leader.logged(z(2, 10), &mut led.out);
    assert_eq!(led.leader.history().decided(), z(2, 70));
}

#[test]
fn a_term_ends_for_a_voter_that_has_accepted_a_later_one() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 9, 3);
    assert_eq!(led.packets(8), [(kind::LEADERINFO, z(2, 0))], "it does not vote");
    led.greets(8, 1, 3);
    assert_eq!(led.take().last(), Some(&Output::Outrun { link: 8, member: 1, accepted: 3 }));
    // Data of a later epoch than a quorum has agreed on is none of this ensemble's: it must not win an election.
    led.leader.outrun(8, 3, Some(3), 0, &mut led.out);
    assert_eq!(led.packets(8), [(kind::LEADERINFO, z(2, 0))]);
    led.greets(8, 1, 3);
    led.leader.outrun(8, 3, Some(1), 0, &mut led.out);
    assert!(
        matches!(led.take()[..], [.., Output::WriteEpoch(EpochFile::Accepted, 3), Output::End(_)]),
        "the next term is behind it"
    );
}

#[test]
fn commits_need_a_quorum_and_keep_their_order() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.propose(z(2, 1));
    led.propose(z(2, 2));
    assert_eq!(led.packets(7), [(2, z(2, 1)), (2, z(2, 2))]);
    led.ack(7, z(2, 2));
    assert_eq!(led.take(), [], "a quorum has it, with this server's log only");
    led.leader.logged(z(2, 1), &mut led.out);
    assert_eq!(led.out.last(), Some(&Output::Apply(z(2, 1))));
    assert_eq!(led.packets(7), [(4, z(2, 1))]);
    led.leader.logged(z(2, 2), &mut led.out);
    assert_eq!(led.packets(7), [(4, z(2, 2))]);
}

#[test]
fn what_a_member_acknowledged_by_an_older_connection_counts_no_more() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.propose(z(2, 1));
    led.ack(7, z(2, 1));
    // It lost its disk, and comes again.
    led.greets(8, 2, 2);
    assert!(led.take().iter().any(|output| matches!(output, Output::Close { link: 7, .. })));
    led.leader.logged(z(2, 1), &mut led.out);
    assert_eq!(led.take(), []);
    led.accepts(8, -1, z(1, 1));
    led.leader.join(8, z(1, 1), &mut led.out).unwrap();
    assert!(led.packets(8).ends_with(&[(kind::NEWLEADER, z(2, 0)), (kind::PROPOSAL, z(2, 1))]));
    led.ack(8, z(2, 0));
    assert_eq!(led.packets(8), [(kind::UPTODATE, Zxid(-1))], "in step, and the proposal is not on its disk yet");
    led.ack(8, z(2, 1));
    assert_eq!(led.packets(8), [(4, z(2, 1))]);
}

#[test]
fn an_acknowledgement_of_what_was_never_proposed_ends_the_link() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.propose(z(2, 1));
    led.ack(7, z(2, 2));
    assert!(matches!(led.take().last(), Some(Output::Close { link: 7, .. })));
}

#[test]
fn a_leader_without_followers_steps_down_and_a_silent_follower_is_cut_off() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.leader.tick(499, &mut led.out);
    assert!(!led.take().iter().any(|output| matches!(output, Output::Close { .. } | Output::End(_))));
    led.leader.tick(500, &mut led.out);
    assert!(led.out.iter().any(|output| matches!(output, Output::Close { link: 7, .. })), "{:?}", led.out);
    led.leader.tick(600, &mut led.out);
    assert!(matches!(led.out.last(), Some(Output::End(_))), "{:?}", led.out);
}

/// If it left, the copy that the learner is given would begin anew.
#[test]
fn a_leader_stays_for_who_is_being_brought_up_to_date() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    let ends = |led: &mut Led, now_ms| {
        led.leader.tick(now_ms, &mut led.out);
        led.take().iter().any(|output| matches!(output, Output::End(_)))
    };
    led.greets(8, 2, 2);
    led.accepts(8, -1, Zxid::ZERO);
    let patience = TIMES.init_ms + TIMES.sync_ms;
    assert!(!(0..patience).step_by(100).any(|now_ms| ends(&mut led, now_ms)), "it may take long");
    assert_eq!(led.leader.in_step().collect::<Vec<_>>(), [3], "a new configuration would wait as long");
    led.leader.join(8, z(1, 1), &mut led.out).unwrap();
    assert_eq!(led.leader.in_step().collect::<Vec<_>>(), [3, 2]);
    led.leader.brought(8, patience);
    assert!(!ends(&mut led, patience));
    assert!((1..=20).any(|n| ends(&mut led, patience + n * 100)), "it never says that it has everything");
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 2, 2);
    led.accepts(8, -1, Zxid::ZERO);
    assert!((0..=patience + 200).step_by(100).any(|now_ms| ends(&mut led, now_ms)), "it takes too long");
}

#[test]
#[expect(deprecated)]
fn a_commit_tells_whom_it_did_without() {
    let mut led = of_three();
    for (counter, first, other) in [(1, 7, 8), (2, 8, 7)] {
        led.propose(z(2, counter));
        led.leader.logged(z(2, counter), &mut led.out);
        led.ack(first, z(2, counter));
        led.ack(other, z(2, counter));
        assert_eq!(Vec::from_iter(led.leader.done_without()), [other]);
    }
    led.propose(z(2, 3));
    led.ack(7, z(2, 3));
    led.ack(8, z(2, 3));
    assert_eq!(led.leader.done_without().count(), 0, "the leader's disk was the last");
}

#[test]
fn a_leader_whose_disk_hangs_leaves_it_to_others() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    let ends_at = |led: &mut Led, now_ms| {
        // The follower is well.
        let last = led.leader.history().last();
        led.leader.receive(7, Packet::bare(kind::ACK, last), now_ms, &mut led.out);
        led.leader.receive(7, Packet::bare(kind::PING, last), now_ms, &mut led.out);
        led.leader.tick(now_ms, &mut led.out);
        led.take().iter().any(|output| matches!(output, Output::End(_)))
    };
    assert!(!(0..2000).step_by(100).any(|now_ms| ends_at(&mut led, now_ms)), "there is nothing to write");
    (1..=20).for_each(|counter| led.propose(z(2, counter)));
    for counter in 1..=20 {
        assert!(!ends_at(&mut led, 2000 + i64::from(counter) * 400), "it is slow, and goes on");
        led.leader.logged(z(2, counter), &mut led.out);
    }
    led.propose(z(2, 21));
    assert!(!ends_at(&mut led, 10_100));
    assert!(!ends_at(&mut led, 10_500));
    assert!(ends_at(&mut led, 10_700));
}

#[test]
fn who_is_in_step_waits_for_the_rest_of_the_quorum() {
    let mut led = Led::of(&[1, 2, 3, 4, 5], history(&[z(1, 1)]));
    for (link, member) in [(7, 1), (8, 2)] {
        led.greets(link, member, 1);
    }
    led.accepts(7, 1, z(1, 1));
    led.accepts(8, 1, z(1, 1));
    for link in [7, 8] {
        led.leader.join(link, z(1, 1), &mut led.out).unwrap();
    }
    led.ack(7, z(2, 0));
    led.take();
    // The other one takes longer than `sync_ms`.
    for now_ms in (50..900).step_by(50) {
        led.leader.tick(now_ms, &mut led.out);
    }
    assert!(!led.out.iter().any(|output| matches!(output, Output::Close { link: 7, .. })), "{:?}", led.out);
    assert!(led.packets(7).iter().filter(|(what, _)| *what == kind::PING).count() > 10);
}

#[test]
fn who_waits_to_be_brought_up_to_date_has_all_its_time_behind_that() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 1));
    // The other one is heard all the time.
    let closes_at = |led: &mut Led, now_ms| {
        led.leader.receive(7, Packet::bare(kind::PING, Zxid(0)), now_ms, &mut led.out);
        led.leader.tick(now_ms, &mut led.out);
        led.take().iter().any(|output| matches!(output, Output::Close { .. }))
    };
    assert!((0..=3 * TIMES.init_ms).step_by(100).all(|now_ms| !closes_at(&mut led, now_ms)));
    assert!(led.leader.join(8, z(1, 1), &mut led.out).is_some());
    assert!((3 * TIMES.init_ms..=6 * TIMES.init_ms).step_by(100).all(|now_ms| !closes_at(&mut led, now_ms)));
    led.leader.brought(8, 6 * TIMES.init_ms);
    assert!(!closes_at(&mut led, 6 * TIMES.init_ms + 400));
    assert!((4..8).any(|later| closes_at(&mut led, 6 * TIMES.init_ms + later * 200)));
}

#[test]
fn a_reconfiguration_needs_a_quorum_of_both_and_names_who_leads_on() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    let next = Membership {
        voters: Voters::majority([1, 2]),
        text: Bytes::from_static(b"next"),
        version: z(2, 1).0,
        leads_on: false,
    };
    led.leader.propose(z(2, 1), Bytes::from_static(b"reconfig"), Some(next), 0, &mut led.out);
    led.leader.logged(z(2, 1), &mut led.out);
    led.ack(7, z(2, 1));
    assert_eq!(led.packets(7), [(2, z(2, 1))], "a quorum of the old ones, one of the two new ones");
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 1));
    led.leader.join(8, z(1, 1), &mut led.out).unwrap();
    led.ack(8, z(2, 0));
    led.greets(9, 4, 1);
    led.accepts(9, 1, z(1, 1));
    led.leader.join(9, z(1, 1), &mut led.out).unwrap();
    led.take();
    led.ack(8, z(2, 1));
    let activate = Output::Activate { text: Some(Bytes::from_static(b"next")), leader: Some(2) };
    assert!(led.out.contains(&activate), "{:?}", led.out);
    let late = |output: &Output| matches!(output, Output::Close { link: 9, .. });
    assert!(led.out.iter().any(late), "it was told the one before, and one of the original would keep that");
    assert_eq!(led.packets(7), [(kind::COMMITANDACTIVATE, z(2, 1))]);
    // The shell takes no writes by now, and a sync behind one would seem to be its answer.
    let mut request = [0; 12].to_vec();
    crate::wire::proto::OpCode::SYNC.0.encode(&mut request);
    led.receive(7, Packet::with(kind::REQUEST, Zxid(-1), request));
    assert_eq!(led.take(), []);
    // From here on another commits; the learners hear of it before this one goes.
    led.propose(z(2, 2));
    led.leader.logged(z(2, 2), &mut led.out);
    led.ack(7, z(2, 2));
    led.ack(8, z(2, 2));
    assert_eq!(led.packets(7), [(kind::PROPOSAL, z(2, 2))], "nothing is committed any more");
    led.leader.tick(1, &mut led.out);
    assert!(!led.take().iter().any(|output| matches!(output, Output::End(_))));
    led.leader.closed(7);
    led.leader.closed(8);
    led.leader.tick(2, &mut led.out);
    assert_eq!(led.out.pop(), Some(Output::End("a reconfiguration designated another leader".into())));
}

/// Everybody would dial a dead server, without an election.
#[test]
fn who_is_gone_does_not_lead_on_after_a_reconfiguration() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 1));
    led.leader.join(8, z(1, 1), &mut led.out).unwrap();
    led.ack(8, z(2, 0));
    let voters = Voters::majority([1, 2, 4]);
    let next = Membership { voters, text: Bytes::from_static(b"next"), version: z(2, 1).0, leads_on: false };
    led.leader.propose(z(2, 1), Bytes::from_static(b"reconfig"), Some(next), 0, &mut led.out);
    led.leader.logged(z(2, 1), &mut led.out);
    led.ack(7, z(2, 1));
    led.leader.closed(7);
    led.take();
    led.ack(8, z(2, 1));
    let activate = Output::Activate { text: Some(Bytes::from_static(b"next")), leader: Some(1) };
    assert!(led.out.contains(&activate), "{:?}", led.out);
}

/// Followers of 3.8, and before 3.9.3, forget what came in front of NEWLEADER, and leave when its commit comes (ZOOKEEPER-4394).
#[test]
fn what_is_not_committed_comes_behind_newleader() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.propose(z(2, 1));
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 1));
    led.take();
    led.leader.join(8, z(1, 1), &mut led.out).unwrap();
    assert_eq!(led.packets(8), [(kind::NEWLEADER, z(2, 0)), (kind::PROPOSAL, z(2, 1))]);
}

const MEMBERS: &str = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant\n";

#[test]
fn the_first_leader_gives_the_configuration_the_version_of_its_epoch() {
    let text = |version: &str| Bytes::from(format!("{MEMBERS}version={version}"));
    let active = Membership { voters: Voters::majority([1, 2, 3]), text: text("0"), version: 0, leads_on: true };
    let mut out = Vec::new();
    let epochs = Epochs { accepted: 1, current: 1 };
    let leader = Leader::new(3, active, Pending::Unversioned, history(&[z(1, 1)]), epochs, TIMES, 0, &mut out);
    let mut led = Led { leader, out };
    led.greets(7, 2, 1);
    assert!(led.take().contains(&Output::Seen(text("200000000"))));
    led.accepts(7, 1, z(1, 1));
    led.leader.join(7, z(1, 1), &mut led.out).unwrap();
    let told = Packet::with(kind::NEWLEADER, z(2, 0), text("200000000")).encode();
    assert!(led.take().contains(&Output::Send { link: 7, packet: told }));
    led.ack(7, z(2, 0));
    let activate = Output::Activate { text: Some(text("200000000")), leader: Some(3) };
    let order: Vec<_> = led.out.iter().filter(|output| !matches!(output, Output::Send { .. })).collect();
    assert_eq!(order, [&Output::Serve { epoch: 2 }, &activate]);
    assert!(!led.leader.reconfigures());
}

fn membership(voters: [ServerId; 3], text: &'static str, version: i64, leads_on: bool) -> Membership {
    Membership { voters: Voters::majority(voters), text: Bytes::from_static(text.as_bytes()), version, leads_on }
}

#[test]
fn what_an_earlier_leader_proposed_becomes_active_with_a_quorum_of_both() {
    let (active, next) = (membership([1, 2, 3], "config", 1, true), membership([3, 4, 5], "next", 2, true));
    let mut out = Vec::new();
    let epochs = Epochs { accepted: 1, current: 1 };
    let leader = Leader::new(3, active, Pending::Proposed(next), history(&[z(1, 1)]), epochs, TIMES, 0, &mut out);
    let mut led = Led { leader, out };
    led.greets(7, 2, 1);
    assert_eq!(led.leader.epoch(), None, "others may have a leader by the next configuration, in the same epoch");
    led.greets(8, 4, 1);
    led.accepts(7, 1, z(1, 1));
    assert!(led.leader.join(7, z(1, 1), &mut led.out).is_none());
    led.accepts(8, 1, z(1, 1));
    for link in [7, 8] {
        led.leader.join(link, z(1, 1), &mut led.out).unwrap();
        assert!(!led.leader.serves());
        led.ack(link, z(2, 0));
    }
    assert!(led.leader.serves());
    assert!(led.out.contains(&Output::Activate { text: Some(Bytes::from_static(b"next")), leader: Some(3) }));
}

/// What it proposed from here on would be more than who leads on has.
#[test]
fn who_hands_over_as_its_term_begins_takes_no_writes() {
    let (active, next) = (membership([1, 2, 3], "config", 1, true), membership([1, 2, 4], "next", 2, false));
    let (mut out, epochs) = (Vec::new(), Epochs { accepted: 1, current: 1 });
    let leader = Leader::new(3, active, Pending::Proposed(next), history(&[z(1, 1)]), epochs, TIMES, 0, &mut out);
    let mut led = Led { leader, out };
    led.greets(7, 1, 1);
    led.greets(8, 2, 1);
    led.accepts(7, 1, z(1, 1));
    led.accepts(8, 1, z(1, 1));
    led.leader.join(7, z(1, 1), &mut led.out).unwrap();
    led.leader.join(8, z(1, 1), &mut led.out).unwrap();
    led.take();
    led.ack(7, z(2, 0));
    led.ack(8, z(2, 0));
    let activate = Output::Activate { text: Some(Bytes::from_static(b"next")), leader: Some(2) };
    let order: Vec<_> = led.out.iter().filter(|output| !matches!(output, Output::Send { .. })).collect();
    assert_eq!(order, [&Output::Serve { epoch: 2 }, &activate], "the last word is that another leads on");
    assert!(led.packets(7).contains(&(kind::UPTODATE, Zxid(-1))), "who follows hears of it, and leaves");
    led.leader.refuse((0, 1), 0, &mut led.out);
    let [(kind::PING, round)] = led.packets(7)[..] else { panic!("it asks") };
    [7, 8].into_iter().for_each(|link| led.receive(link, Packet::bare(kind::PING, round)));
    assert!(!led.take().iter().any(|output| matches!(output, Output::Refuse { .. })), "the next one may have sessions");
}

#[test]
fn an_observer_is_informed_and_never_counts() {
    let mut led = Led::new(history(&[z(1, 1)]));
    let mut info = 9i64.to_bytes();
    PROTOCOL.encode(&mut info);
    0i64.encode(&mut info);
    led.leader.opened(9, 0);
    led.receive(9, Packet::with(kind::OBSERVERINFO, Zxid::ZERO, info.clone()));
    assert_eq!(led.take(), [], "an observer makes no quorum");
    led.greets(7, 2, 1);
    led.accepts(7, 1, z(1, 1));
    led.accepts(9, 0, z(1, 1));
    led.leader.join(7, z(1, 1), &mut led.out).unwrap();
    led.leader.join(9, z(1, 1), &mut led.out).unwrap();
    led.ack(9, z(2, 0));
    assert!(!led.leader.serves());
    led.ack(7, z(2, 0));
    assert!(led.leader.serves());
    assert_eq!(led.leader.in_step().collect::<Vec<_>>(), [3, 2], "a configuration cannot be built on an observer");
    led.take();
    led.propose(z(2, 1));
    led.leader.logged(z(2, 1), &mut led.out);
    led.ack(7, z(2, 1));
    assert_eq!(led.packets(9), [(kind::INFORM, z(2, 1))]);
    // It is to get a vote, and there is no quorum without: the next term has it.
    let ends_at = |led: &mut Led, now_ms| {
        for link in [7, 9] {
            led.leader.receive(link, Packet::bare(kind::PING, Zxid(0)), now_ms, &mut led.out);
        }
        led.leader.tick(now_ms, &mut led.out);
        led.take().iter().any(|output| matches!(output, Output::End(_)))
    };
    assert!(!ends_at(&mut led, 0) && !ends_at(&mut led, 100));
    let next = Membership {
        voters: Voters::majority([2, 3, 1, 9]),
        text: Bytes::from_static(b"next"),
        version: z(2, 2).0,
        leads_on: true,
    };
    led.leader.propose(z(2, 2), Bytes::from_static(b"reconfig"), Some(next), 100, &mut led.out);
    led.leader.logged(z(2, 2), &mut led.out);
    // Should it come back meanwhile, the other configuration is still in force, and it hears that it is to acknowledge.
    led.leader.opened(10, 100);
    led.receive(10, Packet::with(kind::OBSERVERINFO, Zxid::ZERO, info));
    led.accepts(10, -1, z(2, 1));
    led.take();
    led.leader.join(10, z(2, 1), &mut led.out).unwrap();
    let told = Packet::with(kind::NEWLEADER, z(2, 0), Bytes::from_static(b"config")).encode();
    assert_eq!(led.take(), [Output::Send { link: 10, packet: told }]);
    led.ack(10, z(2, 0));
    assert_eq!(led.packets(10), [(kind::UPTODATE, Zxid(-1)), (kind::PROPOSAL, z(2, 2))]);
    assert!((200..=400).step_by(100).any(|now_ms| ends_at(&mut led, now_ms)));
}

#[test]
fn a_sync_is_answered_behind_what_was_proposed_before_it() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    let mut request = 5i64.to_bytes();
    1i32.encode(&mut request);
    crate::wire::proto::OpCode::SYNC.0.encode(&mut request);
    led.propose(z(2, 1));
    led.receive(7, Packet::with(kind::REQUEST, Zxid(-1), request.clone()));
    let [(kind::PROPOSAL, _), (kind::PING, round)] = led.packets(7)[..] else { panic!("the quorum is not asked") };
    led.receive(7, Packet::bare(kind::PING, round));
    assert_eq!(led.packets(7), []);
    led.ack(7, z(2, 1));
    led.leader.logged(z(2, 1), &mut led.out);
    assert_eq!(led.packets(7), [(4, z(2, 1)), (kind::SYNC, Zxid(0))]);
    led.receive(7, Packet::with(kind::REQUEST, Zxid(-1), request));
    let [(kind::PING, round)] = led.packets(7)[..] else { panic!("the quorum is not asked") };
    led.receive(7, Packet::bare(kind::PING, round));
    assert_eq!(led.packets(7), [(kind::SYNC, Zxid(0))]);
}

#[test]
fn a_sync_is_answered_before_what_was_proposed_behind_it_also_when_all_is_committed_at_once() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    let mut request = 5i64.to_bytes();
    1i32.encode(&mut request);
    crate::wire::proto::OpCode::SYNC.0.encode(&mut request);
    led.propose(z(2, 1));
    led.receive(7, Packet::with(kind::REQUEST, Zxid(-1), request));
    led.propose(z(2, 2));
    led.packets(7);
    led.leader.logged(z(2, 2), &mut led.out);
    led.ack(7, z(2, 2));
    // A server of the original takes a client's answer in another order for somebody else's.
    assert_eq!(led.packets(7), [(4, z(2, 1)), (kind::SYNC, Zxid(0)), (4, z(2, 2))]);
}

#[test]
fn alone_a_leader_commits_what_it_has_on_disk() {
    let mut out = Vec::new();
    let mut leader = Leader::alone(1, Zxid(5));
    leader.propose(Zxid(6), Bytes::new(), None, 0, &mut out);
    leader.propose(Zxid(7), Bytes::new(), None, 0, &mut out);
    leader.logged(Zxid(6), &mut out);
    assert_eq!(out, [Output::Apply(Zxid(6))]);
    assert_eq!(leader.history().pending().len(), 1);
}

/// What is proposed while a learner gets what it lacks waits behind that, and is not late when it comes to its turn.
#[test]
fn who_took_long_to_get_in_step_has_time_to_acknowledge_what_came_meanwhile() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 1));
    led.leader.join(8, z(1, 1), &mut led.out).unwrap();
    led.propose(z(2, 1));
    led.leader.brought(8, 0);
    let late = TIMES.sync_ms + 100;
    led.leader.receive(7, Packet::bare(kind::ACK, z(2, 1)), late, &mut led.out);
    led.leader.receive(8, Packet::bare(kind::ACK, z(2, 0)), late, &mut led.out);
    led.take();
    led.leader.tick(late + 1, &mut led.out);
    assert!(!led.take().iter().any(|output| matches!(output, Output::Close { .. })));
    led.leader.tick(2 * late, &mut led.out);
    assert!(led.take().iter().any(|output| matches!(output, Output::Close { link: 8, .. })));
}

/// Who has not said yet who it is, is nobody that connects again.
#[test]
fn a_greeting_under_no_id_leaves_others_alone() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.leader.opened(8, 0);
    led.greets(9, -1, 1);
    assert!(!led.take().iter().any(|output| matches!(output, Output::Close { link: 8, .. })));
}

/// Learners of the original before 3.8.5 and 3.9.2 may say so (ZOOKEEPER-4685); and they say it once.
#[test]
fn a_transaction_may_be_acknowledged_before_its_learner_says_that_it_is_in_step() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    led.leader.closed(7);
    led.greets(8, 1, 1);
    led.accepts(8, 1, z(1, 0));
    led.leader.join(8, z(1, 0), &mut led.out).unwrap();
    led.propose(z(2, 1));
    led.leader.logged(z(2, 1), &mut led.out);
    led.take();
    led.ack(8, z(1, 1));
    led.ack(8, z(2, 1));
    assert_eq!(led.take(), [], "it counts when its data is of this epoch");
    led.ack(8, z(2, 0));
    assert_eq!(led.packets(8), [(kind::UPTODATE, Zxid(-1)), (kind::COMMIT, z(2, 1))]);
    led.greets(9, 2, 1);
    led.accepts(9, 1, z(2, 1));
    led.leader.join(9, z(2, 1), &mut led.out).unwrap();
    led.take();
    led.ack(9, z(2, 2));
    assert!(matches!(led.take()[..], [Output::Close { link: 9, .. }]), "nobody has proposed that");
}

#[test]
fn who_is_behind_and_goes_on_acknowledging_stays() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    (1..=20).for_each(|counter| led.propose(z(2, counter)));
    let closes_at = |led: &mut Led, now_ms| {
        led.leader.receive(7, Packet::bare(kind::PING, Zxid(0)), now_ms, &mut led.out);
        led.leader.tick(now_ms, &mut led.out);
        led.take().iter().any(|output| matches!(output, Output::Close { .. }))
    };
    led.leader.logged(z(2, 20), &mut led.out);
    for counter in 1..=19 {
        let now_ms = i64::from(counter) * (TIMES.sync_ms - 100);
        led.leader.receive(7, Packet::bare(kind::ACK, z(2, counter)), now_ms, &mut led.out);
        assert!(!closes_at(&mut led, now_ms + 1));
    }
    let last = 19 * (TIMES.sync_ms - 100);
    led.leader.receive(7, Packet::bare(kind::ACK, z(2, 19)), last + 300, &mut led.out);
    assert!(closes_at(&mut led, last + TIMES.sync_ms + 1), "the same word again is none");
}

/// With the original they observe, too.
#[test]
fn observers_may_share_an_id() {
    let mut led = Led::serving(history(&[z(1, 1)]), z(1, 1));
    for link in [8, 9] {
        let info = [&5i64.to_bytes()[..], &PROTOCOL.to_bytes(), &0i64.to_bytes()].concat();
        led.leader.opened(link, 0);
        led.receive(link, Packet::with(kind::OBSERVERINFO, Zxid::ZERO, info));
        led.accepts(link, 1, z(1, 1));
        led.leader.join(link, z(1, 1), &mut led.out).unwrap();
        led.ack(link, z(2, 0));
    }
    assert!(!led.take().iter().any(|output| matches!(output, Output::Close { .. })));
    assert_eq!(led.leader.observers().count(), 2);
}
