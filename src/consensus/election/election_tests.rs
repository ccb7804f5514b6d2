//! Whole elections, message by message.

use super::fast_leader_election::{Election, Output, Pauses};
use super::membership::Membership;
use super::notification::{Notification, PeerState, Vote};
use crate::wire::proto::Zxid;
use proptest::prelude::*;
use std::collections::{BTreeMap, VecDeque};

fn membership(text: &str) -> Membership {
    Membership::parse(text.as_bytes()).unwrap()
}

fn election(me: i64, voters: &[i64]) -> Election {
    let lines: Vec<String> = voters.iter().map(|id| format!("server.{id}=a:1:2")).collect();
    Election::new(me, membership(&lines.join("\n")), Pauses::default())
}

/// A server with an active and a proposed configuration.
fn changing(me: i64, now: &str, next: &str) -> Election {
    let (now, next) = (membership(now).active().clone(), membership(next).active().clone());
    Election::new(me, Membership::new(now, Some(&next)), Pauses::default())
}

fn notification(state: PeerState, leader: i64, zxid: i64, round: i64, epoch: i64) -> Notification {
    Notification::new(state, Vote { leader, zxid: Zxid(zxid), round, epoch }, "")
}

fn decided(out: &[Output]) -> Option<(PeerState, i64)> {
    out.iter().find_map(|output| match output {
        Output::Decided(state, vote) => Some((*state, vote.leader)),
        _ => None,
    })
}

fn sent(out: &[Output]) -> Vec<(i64, PeerState, i64)> {
    let one = |output: &Output| match output {
        Output::Send(to, notification) => Some((*to, notification.state, notification.vote.leader)),
        _ => None,
    };
    out.iter().filter_map(one).collect()
}

#[test]
fn the_only_voter_elects_itself() {
    let (mut one, mut out) = (election(1, &[1]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.tick(one.deadline_ms().unwrap(), &mut out);
    assert_eq!(decided(&out), Some((PeerState::Leading, 1)));
}

#[test]
fn a_better_vote_is_adopted_sent_and_decided_after_the_wait() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    assert_eq!(sent(&out), [(2, PeerState::Looking, 1), (3, PeerState::Looking, 1)]);
    out.clear();
    one.receive(2, &notification(PeerState::Looking, 2, 7, 1, 1), 10, &mut out);
    assert_eq!(sent(&out), [(2, PeerState::Looking, 2), (3, PeerState::Looking, 2)]);
    out.clear();
    one.tick(209, &mut out);
    assert_eq!(decided(&out), None, "a better vote may still arrive");
    one.receive(3, &notification(PeerState::Looking, 3, 8, 1, 1), 205, &mut out);
    one.tick(405, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 3)));
}

#[test]
fn a_longer_log_beats_an_id_and_a_later_epoch_beats_both() {
    let rows = [((1, 9), (2, 8), 1), ((1, 9), (2, 9), 2), ((1, 0x1_0000_0000), (2, 0x9), 1)];
    for ((one_id, one_zxid), (two_id, two_zxid), leader) in rows {
        let (mut one, mut out) = (election(one_id, &[1, 2]), Vec::new());
        one.look(Zxid(one_zxid), one_zxid >> 32, 0, &mut out);
        one.receive(two_id, &notification(PeerState::Looking, two_id, two_zxid, 1, two_zxid >> 32), 1, &mut out);
        one.receive(
            two_id,
            &notification(PeerState::Looking, leader, one_zxid.max(two_zxid), 1, one_zxid >> 32),
            1,
            &mut out,
        );
        one.tick(201, &mut out);
        assert_eq!(decided(&out).map(|(_, leader)| leader), Some(leader));
    }
}

#[test]
fn an_older_round_is_answered_and_a_newer_round_is_adopted() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.look(Zxid(7), 1, 0, &mut out);
    out.clear();
    one.receive(2, &notification(PeerState::Looking, 2, 7, 1, 1), 1, &mut out);
    assert_eq!(sent(&out), [(2, PeerState::Looking, 1)]);
    out.clear();
    one.receive(2, &notification(PeerState::Looking, 1, 7, 5, 1), 2, &mut out);
    assert_eq!(one.vote().round, 5);
    one.tick(202, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Leading, 1)));
}

#[test]
fn a_quorum_that_has_a_leader_is_joined_whatever_round_and_zxid_it_kept() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(0x4_0000_0007), 4, 0, &mut out);
    one.receive(2, &notification(PeerState::Following, 3, 0, 9, 4), 1, &mut out);
    assert_eq!(decided(&out), None);
    one.receive(3, &notification(PeerState::Leading, 3, 5, 8, 4), 2, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 3)));
}

#[test]
fn ones_own_vote_counts_when_the_others_settled_on_it_first() {
    // Two of five servers are down, and the LOOKING vote of server 5 was lost.
    let (mut one, mut out) = (election(1, &[1, 2, 3, 4, 5]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.receive(2, &notification(PeerState::Looking, 5, 7, 1, 1), 1, &mut out);
    one.receive(2, &notification(PeerState::Following, 5, 7, 1, 1), 2, &mut out);
    assert_eq!(decided(&out), None, "5 has not reported LEADING yet");
    one.receive(5, &notification(PeerState::Leading, 5, 7, 1, 1), 3, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 5)));
    // This server's vote does not count for another round.
    let (mut one, mut out) = (election(1, &[1, 2, 3, 4, 5]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.receive(2, &notification(PeerState::Looking, 5, 7, 1, 1), 1, &mut out);
    one.receive(2, &notification(PeerState::Following, 5, 7, 4, 1), 2, &mut out);
    one.receive(5, &notification(PeerState::Leading, 5, 7, 4, 1), 3, &mut out);
    assert_eq!(decided(&out), None);
}

/// Simulator seed 4104: the reconfiguration needed this server's ACK, and also kept it from rejoining.
#[test]
fn a_proposed_configuration_does_not_prevent_joining_a_leader() {
    let lines = |ids: &[i64]| ids.iter().map(|id| format!("server.{id}=a:1:2\n")).collect::<String>();
    let ensemble = |text: String| crate::config::Ensemble::parse_text(&text, false, false).unwrap();
    let next = ensemble(lines(&[1, 4, 5]) + "version=9");
    let membership = Membership::new(ensemble(lines(&[1, 2, 3])), Some(&next));
    let (mut one, mut out) = (Election::new(1, membership, Pauses::default()), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.receive(2, &notification(PeerState::Following, 3, 7, 4, 1), 1, &mut out);
    one.receive(3, &notification(PeerState::Leading, 3, 7, 4, 1), 2, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 3)));
    // Becoming the leader still needs quorums of both configurations.
    let membership = Membership::new(ensemble(lines(&[1, 2, 3])), Some(&next));
    let (mut three, mut out) = (Election::new(3, membership, Pauses::default()), Vec::new());
    three.look(Zxid(9), 1, 0, &mut out);
    three.receive(1, &notification(PeerState::Looking, 3, 9, 1, 1), 1, &mut out);
    three.receive(2, &notification(PeerState::Looking, 3, 9, 1, 1), 2, &mut out);
    assert_eq!(three.deadline_ms().map(|at| at > 205), Some(false), "a repetition, no decision");
    three.tick(1000, &mut out);
    assert_eq!(decided(&out), None);
}

/// Simulator seed 20007145: only server 3 still had a proposal to remove it. Its vote elected 1 and 2 in turn, but it
/// followed neither, because it waited for a quorum of the proposed configuration.
#[test]
fn an_elector_follows_its_leader_despite_a_proposed_configuration() {
    let (now, next) = ("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2", "server.1=a:1:2\nserver.2=b:1:2\nversion=9");
    let (mut three, mut out) = (changing(3, now, next), Vec::new());
    three.look(Zxid(6), 1, 0, &mut out);
    three.receive(1, &notification(PeerState::Looking, 1, 7, 1, 1), 1, &mut out);
    three.tick(300, &mut out);
    assert_eq!((three.vote().leader, decided(&out)), (1, None), "2 has to agree before 1 is made the leader");
    three.receive(1, &notification(PeerState::Leading, 1, 7, 1, 1), 301, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 1)));
}

/// Server 4, which a proposed configuration adds to the voters 1, 2 and 3.
fn proposed() -> Election {
    let three = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
    changing(4, three, &format!("{three}server.4=d:1:2\nversion=9"))
}

#[test]
fn a_new_voter_is_a_candidate_only_in_even_rounds() {
    let (mut four, mut out) = (proposed(), Vec::new());
    four.look(Zxid(7), 1, 0, &mut out);
    assert_eq!((four.vote().leader, four.vote().epoch), (1, -1), "the worst possible vote");
    four.receive(1, &notification(PeerState::Looking, 1, 6, 1, 1), 1, &mut out);
    assert_eq!(four.vote().epoch, -1, "a shorter log would lose what this one has");
    four.receive(2, &notification(PeerState::Looking, 2, 7, 1, 1), 2, &mut out);
    assert_eq!(four.vote().leader, 2);
    // Without a quorum, the next round starts.
    four.tick(200, &mut out);
    assert_eq!(four.vote().round, 1, "some may still agree");
    four.tick(600, &mut out);
    assert_eq!((four.vote().leader, four.vote().zxid, four.vote().round), (4, Zxid(7), 2));
    four.receive(2, &notification(PeerState::Looking, 2, 7, 2, 1), 601, &mut out);
    assert_eq!(four.vote().leader, 4);
    // A Java server 2 would keep voting for 4, which 1 and 3 do not list as a voter. A new round resets all votes.
    four.receive(2, &notification(PeerState::Looking, 4, 7, 2, 1), 602, &mut out);
    four.tick(1400, &mut out);
    assert_eq!((four.vote().epoch, four.vote().round, decided(&out)), (-1, 3, None));
}

/// Simulator seed 9006289: server 2 voted for 3 because of its higher id, but 1 had not seen the proposal and could not
/// follow 3.
#[test]
fn an_active_voter_adopts_a_new_voter_only_in_even_rounds() {
    let (now, next) = ("server.1=a:1:2\nserver.2=b:1:2", "server.2=b:1:2\nserver.3=c:1:2\nversion=9");
    let (mut two, mut out) = (changing(2, now, next), Vec::new());
    two.look(Zxid(7), 1, 0, &mut out);
    two.receive(3, &notification(PeerState::Looking, 3, 7, 1, 1), 1, &mut out);
    assert_eq!(two.vote().leader, 2);
    two.tick(200, &mut out);
    two.tick(600, &mut out);
    two.receive(3, &notification(PeerState::Looking, 3, 7, 2, 1), 601, &mut out);
    assert_eq!((two.vote().leader, two.vote().round), (3, 2));
    two.tick(1400, &mut out);
    assert_eq!((two.vote().leader, two.vote().round), (2, 3));
}

#[test]
fn a_server_unaware_of_its_promotion_joins_the_round_of_the_voters() {
    // Server 4 acts as an observer. The voters have seen its promotion, and wait for its vote.
    let (mut four, mut out) = (election(4, &[1, 2, 3]), Vec::new());
    (0..5).for_each(|_| four.look(Zxid(3), 1, 0, &mut out));
    out.clear();
    four.receive(2, &notification(PeerState::Looking, 2, 7, 1, 1), 1, &mut out);
    assert_eq!(sent(&out), [], "an immediate reply would loop with a Java server");
    four.tick(201, &mut out);
    assert_eq!(sent(&out), [(1, PeerState::Looking, 2), (2, PeerState::Looking, 2), (3, PeerState::Looking, 2)]);
    assert_eq!(four.vote().round, 1);
}

#[test]
fn servers_that_do_not_know_each_other_as_voters_do_not_answer_without_end() {
    // Server 4 is in a later round. Server 1 acts as a Java server whose configuration lacks server 4, so it answers
    // every notification.
    let (mut four, mut out) = (election(4, &[1, 2, 3, 4]), Vec::new());
    (0..2).for_each(|_| four.look(Zxid(7), 1, 0, &mut out));
    let behind = notification(PeerState::Looking, 1, 7, 1, 1);
    let answers = |four: &mut Election, now_ms| {
        let mut out = Vec::new();
        four.receive(1, &behind, now_ms, &mut out);
        out.len()
    };
    assert_eq!([answers(&mut four, 1), answers(&mut four, 2), answers(&mut four, 99)], [1, 0, 0]);
    assert_eq!(answers(&mut four, 101), 1, "a later duplicate is answered: the sender may have restarted");
    // The non-voter 9 already has a leader, so its notification needs no reply.
    four.receive(2, &notification(PeerState::Looking, 4, 7, 2, 1), 3, &mut out);
    four.receive(3, &notification(PeerState::Looking, 4, 7, 2, 1), 4, &mut out);
    four.tick(500, &mut out);
    assert_eq!(four.state(), PeerState::Leading);
    out.clear();
    four.receive(9, &notification(PeerState::Observing, 4, 7, 2, 1), 501, &mut out);
    assert_eq!(sent(&out), []);
}

/// After a leader crash, the follower with the better vote may enter LOOKING first, while the other still discards
/// votes. Waiting for the resend would cost 200 ms.
#[test]
fn a_newly_looking_server_is_sent_a_better_vote_at_once() {
    let (mut two, mut out) = (election(2, &[1, 2, 3]), Vec::new());
    two.look(Zxid(7), 1, 0, &mut out);
    two.receive(1, &notification(PeerState::Following, 3, 6, 1, 1), 1, &mut out);
    out.clear();
    two.receive(1, &notification(PeerState::Looking, 1, 7, 1, 1), 5, &mut out);
    assert_eq!(sent(&out), [(1, PeerState::Looking, 2)]);
    out.clear();
    two.receive(1, &notification(PeerState::Looking, 1, 7, 1, 1), 6, &mut out);
    assert_eq!(sent(&out), [], "once is enough");
    two.receive(1, &notification(PeerState::Looking, 2, 7, 1, 1), 7, &mut out);
    assert_eq!(sent(&out), [], "it agrees");
    two.tick(207, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Leading, 2)));
}

/// LOOKING Java voters answer an observer at once, with the vote for their previous leader.
#[test]
fn an_observer_follows_the_leader_it_has_lost_only_if_that_one_leads_again() {
    for next in [2, 3] {
        let (mut four, mut out) = (election(4, &[1, 2, 3]), Vec::new());
        four.look(Zxid(7), 1, 0, &mut out);
        four.receive(1, &notification(PeerState::Following, 3, 7, 1, 1), 1, &mut out);
        four.receive(3, &notification(PeerState::Leading, 3, 7, 1, 1), 2, &mut out);
        assert_eq!(decided(&out), Some((PeerState::Observing, 3)));
        out.clear();
        four.look(Zxid(7), 1, 1000, &mut out);
        for voter in [1, 2] {
            four.receive(voter, &notification(PeerState::Looking, 3, 7, 2, 1), 1001, &mut out);
        }
        four.tick(1300, &mut out);
        assert_eq!(decided(&out), None);
        four.receive(1, &notification(PeerState::Following, next, 7, 2, 1), 1301, &mut out);
        four.receive(next, &notification(PeerState::Leading, next, 7, 2, 1), 1302, &mut out);
        assert_eq!(decided(&out), Some((PeerState::Observing, next)));
    }
}

/// Java voters tell an observer nothing unless it asks. Each answer with another round brings its next question forward.
#[test]
fn an_observer_keeps_asking_java_voters_twice_a_second() {
    let (mut four, mut out) = (election(4, &[1, 2, 3]), Vec::new());
    four.look(Zxid(7), 1, 0, &mut out);

    let mut now = 0;
    for question in 0..40 {
        if question < 20 {
            four.receive(1, &notification(PeerState::Looking, 1, 7, 1, 1), now, &mut out);
            four.receive(2, &notification(PeerState::Looking, 2, 7, 5, 1), now, &mut out);
        }

        let due = four.deadline_ms().unwrap();
        assert!(due - now <= 500, "it waits for {} ms", due - now);
        now = due;
        four.tick(now, &mut out);
    }
    assert_eq!(decided(&out), None);
}

#[test]
fn a_quorum_after_a_long_wait_brings_the_deadline_forward() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    let mut now = 0;
    while one.deadline_ms().unwrap() - now < 60_000 {
        now = one.deadline_ms().unwrap();
        one.tick(now, &mut out);
    }
    one.receive(2, &notification(PeerState::Looking, 2, 7, 1, 1), now + 5, &mut out);
    assert_eq!(one.deadline_ms(), Some(now + 205));
}

#[test]
fn followers_alone_do_not_make_a_leader_that_is_gone() {
    let (mut one, mut out) = (election(1, &[1, 2, 3, 4, 5]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    for follower in [2, 3, 4] {
        one.receive(follower, &notification(PeerState::Following, 5, 7, 1, 1), 1, &mut out);
    }
    assert_eq!(decided(&out), None);
}

/// Java servers that follow a designated leader report the round -1.
#[test]
fn a_leader_without_an_election_is_followed() {
    let (mut one, mut out) = (election(3, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.receive(2, &notification(PeerState::Following, 1, 7, -1, 2), 10, &mut out);
    assert_eq!(decided(&out), None);
    one.receive(1, &notification(PeerState::Leading, 1, 7, -1, 2), 11, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 1)));
    out.clear();
    one.look(Zxid(7), 2, 20, &mut out);
    assert_eq!(one.vote().round, 2, "the server keeps its own round");
}

/// Flushing the log may take long. If the server still reported LEADING meanwhile, others would keep connecting to it.
#[test]
fn a_server_between_roles_reports_no_leader() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    let lead = |one: &mut Election, round, out: &mut Vec<Output>| {
        one.look(Zxid(7), 1, 0, out);
        one.receive(2, &notification(PeerState::Looking, 1, 7, round, 1), 10, out);
        one.tick(300, out);
        assert_eq!(decided(out), Some((PeerState::Leading, 1)));
        out.clear();
    };
    lead(&mut one, 1, &mut out);
    one.rest();
    for from in [2, 9] {
        one.receive(from, &notification(PeerState::Looking, from, 7, 2, 1), 400, &mut out);
    }
    assert_eq!(out, []);
    one.look(Zxid(7), 1, 500, &mut out);
    assert_eq!(sent(&out)[..2], [(2, PeerState::Looking, 1), (3, PeerState::Looking, 1)]);
    assert_eq!(one.vote().leader, 2, "votes that arrived between the roles count");
    out.clear();
    lead(&mut one, 3, &mut out);
    one.receive(3, &notification(PeerState::Looking, 3, 7, 3, 1), 900, &mut out);
    assert_eq!(sent(&out), [(3, PeerState::Leading, 1)]);
}

#[test]
fn a_server_with_a_leader_reports_it_to_looking_servers() {
    let (mut one, mut out) = (election(1, &[1]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.tick(200, &mut out);
    one.set_epoch(2);
    out.clear();
    one.receive(9, &notification(PeerState::Looking, i64::MIN, i64::MIN, 1, i64::MIN), 300, &mut out);
    let Output::Send(9, answer) = &out[0] else { panic!("{out:?}") };
    assert_eq!((answer.state, answer.vote.epoch, answer.vote.leader), (PeerState::Leading, 2, 1));
}

#[test]
fn an_observer_follows_without_voting() {
    let (mut nine, mut out) = (election(9, &[1, 2, 3]), Vec::new());
    nine.look(Zxid(7), 1, 0, &mut out);
    assert_eq!(sent(&out).len(), 3);
    nine.receive(1, &notification(PeerState::Following, 2, 0, 1, 1), 1, &mut out);
    nine.receive(2, &notification(PeerState::Leading, 2, 0, 1, 1), 1, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Observing, 2)));
}

#[test]
fn an_uninitialized_server_waits_for_an_established_leader() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(-1), 0, 0, &mut out);
    one.receive(2, &notification(PeerState::Looking, 2, 5, 1, 0), 1, &mut out);
    one.receive(3, &notification(PeerState::Looking, 2, 5, 1, 0), 1, &mut out);
    one.tick(500, &mut out);
    assert_eq!(decided(&out), None);
    one.receive(2, &notification(PeerState::Leading, 2, 5, 1, 1), 600, &mut out);
    one.receive(3, &notification(PeerState::Following, 2, 5, 1, 1), 600, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 2)));
}

proptest! {
    /// Messages are FIFO on each connection, and otherwise arrive in any order. All servers elect the best log.
    #[test]
    fn all_servers_decide_for_the_best(
        logs in prop::collection::vec((0i64..3, 0i64..4), 1..6),
        picks in prop::collection::vec(any::<usize>(), 400),
    ) {
        let ids: Vec<i64> = (1..=logs.len() as i64).collect();
        let mut servers: Vec<Election> = ids.iter().map(|id| election(*id, &ids)).collect();
        let mut wires: BTreeMap<(i64, i64), VecDeque<Notification>> = BTreeMap::new();
        let mut decisions = BTreeMap::new();
        let mut deliver = |from: i64, out: Vec<Output>, wires: &mut BTreeMap<_, VecDeque<_>>| {
            for output in out {
                match output {
                    Output::Send(to, notification) => wires.entry((from, to)).or_default().push_back(notification),
                    Output::Decided(_, vote) => { decisions.insert(from, vote.leader); }
                    other => panic!("{other:?}"),
                }
            }
        };
        for (id, (epoch, counter)) in ids.iter().zip(&logs) {
            let mut out = Vec::new();
            servers[*id as usize - 1].look(Zxid((epoch << 32) | counter), *epoch, 0, &mut out);
            deliver(*id, out, &mut wires);
        }
        let mut now = 0;
        let mut picks = picks.into_iter().cycle();
        for _ in 0..10_000 {
            wires.retain(|_, wire| !wire.is_empty());
            let mut out = Vec::new();
            let id = if wires.is_empty() {
                // No message is in flight: advance to the next deadline.
                let Some((at, next)) =
                    servers.iter().enumerate().filter_map(|(at, s)| Some((at, s.deadline_ms()?))).min_by_key(|d| d.1)
                else { break };
                now = next.max(now);
                servers[at].tick(now, &mut out);
                at as i64 + 1
            } else {
                let nth = picks.next().unwrap_or(0) % wires.len();
                let ((from, to), wire) = wires.iter_mut().nth(nth).unwrap();
                let notification = wire.pop_front().unwrap();
                servers[*to as usize - 1].receive(*from, &notification, now, &mut out);
                *to
            };
            deliver(id, out, &mut wires);
        }
        let best = ids.iter().zip(&logs).map(|(id, log)| (log, id)).max().map(|(_, id)| *id);
        prop_assert_eq!(decisions.len(), ids.len());
        prop_assert!(decisions.values().all(|leader| Some(*leader) == best), "{:?} of {:?}", decisions, logs);
    }
}

fn grouped() -> &'static str {
    // Two groups with weight, and server 7 with weight 0.
    "server.1=a:1:2\nserver.2=a:1:2\nserver.3=a:1:2\nserver.4=a:1:2\nserver.5=a:1:2\nserver.6=a:1:2\nserver.7=a:1:2\n\
     group.1=1:2:3\ngroup.2=4:5:6\ngroup.3=7\nweight.7=0"
}

#[test]
fn a_server_that_weighs_nothing_is_never_the_better_candidate_and_never_leads() {
    let (mut one, mut out) = (Election::new(1, membership(grouped()), Pauses::default()), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.receive(7, &notification(PeerState::Looking, 7, 99, 1, 1), 1, &mut out);
    assert_eq!(one.vote().leader, 1);
    let (mut seven, mut out) = (Election::new(7, membership(grouped()), Pauses::default()), Vec::new());
    seven.look(Zxid(99), 1, 0, &mut out);
    for id in 1..=6 {
        seven.receive(id, &notification(PeerState::Looking, 7, 99, 1, 1), 1, &mut out);
    }
    seven.tick(500, &mut out);
    assert_eq!(decided(&out), None);
}

#[test]
fn a_quorum_of_groups_is_one_of_most_groups() {
    let (mut one, mut out) = (Election::new(1, membership(grouped()), Pauses::default()), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    for id in [2, 3, 5, 7] {
        one.receive(id, &notification(PeerState::Looking, 1, 7, 1, 1), 1, &mut out);
    }
    one.tick(201, &mut out);
    assert_eq!(decided(&out), None, "of the second group only one");
    one.receive(6, &notification(PeerState::Looking, 1, 7, 1, 1), 210, &mut out);
    one.tick(410, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Leading, 1)));
}

#[test]
fn a_waiting_non_voter_is_notified_as_soon_as_there_is_a_leader() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    out.clear();
    let asks = notification(PeerState::Looking, i64::MIN, i64::MIN, 9, i64::MIN);
    one.receive(9, &asks, 1, &mut out);
    assert_eq!(sent(&out), [], "a reply without a leader would only provoke another");
    one.receive(2, &notification(PeerState::Looking, 1, 7, 1, 1), 2, &mut out);
    one.tick(202, &mut out);
    assert_eq!(sent(&out), [2, 3, 9].map(|id| (id, PeerState::Leading, 1)), "voters, too: some may need more votes");
    // An observer does not answer voters in an older round.
    let (mut nine, mut out) = (election(9, &[1, 2, 3]), Vec::new());
    nine.look(Zxid(7), 1, 0, &mut out);
    nine.look(Zxid(7), 1, 0, &mut out);
    out.clear();
    nine.receive(1, &notification(PeerState::Looking, 1, 7, 1, 1), 1, &mut out);
    assert_eq!(out, []);
}

#[test]
fn an_observer_may_decide_from_the_votes_of_those_that_look() {
    let (mut nine, mut out) = (election(9, &[1, 2, 3]), Vec::new());
    nine.look(Zxid(7), 1, 0, &mut out);
    nine.receive(1, &notification(PeerState::Looking, 2, 7, 1, 1), 1, &mut out);
    nine.receive(2, &notification(PeerState::Looking, 2, 7, 1, 1), 2, &mut out);
    nine.tick(202, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Observing, 2)));
}

fn oracled(allows: bool) -> (Election, Vec<Output>) {
    let (mut one, mut out) = (election(1, &[1, 2]), Vec::new());
    one.set_oracle(Some(allows));
    one.look(Zxid(7), 1, 0, &mut out);
    (one, out)
}

#[test]
fn of_two_voters_the_one_the_oracle_names_leads_alone_and_the_other_follows() {
    let (mut one, mut out) = oracled(true);
    one.tick(199, &mut out);
    assert_eq!(decided(&out), None, "the other voter may still answer");
    one.tick(200, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Leading, 1)));
    let (mut one, mut out) = oracled(false);
    one.tick(200, &mut out);
    assert_eq!(decided(&out), None);
    one.receive(2, &notification(PeerState::Leading, 2, 9, 4, 3), 300, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 2)));
}

#[test]
fn the_oracle_is_ignored_if_the_other_voter_answers_or_more_than_two_vote() {
    let (mut one, mut out) = oracled(true);
    one.receive(2, &notification(PeerState::Looking, 2, 9, 1, 1), 100, &mut out);
    one.tick(200, &mut out);
    assert_eq!(decided(&out), None, "the other has more");
    // The other voter sends one vote and fails before both agree.
    let (mut one, mut out) = oracled(true);
    one.receive(2, &notification(PeerState::Looking, 1, 3, 0, 1), 100, &mut out);
    one.tick(200, &mut out);
    assert_eq!(decided(&out), None, "it was there a moment ago");
    one.tick(600, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Leading, 1)));
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.set_oracle(Some(true));
    one.look(Zxid(7), 1, 0, &mut out);
    one.tick(200, &mut out);
    one.tick(600, &mut out);
    assert_eq!(decided(&out), None);
}

#[test]
fn rounds_alternate_even_with_a_short_notification_interval() {
    let now = membership("server.1=a:1:2\nserver.2=a:1:2\nversion=1");
    let next = membership("server.1=a:1:2\nserver.2=a:1:2\nserver.3=a:1:2\nversion=2");
    let members = Membership::new(now.active().clone(), Some(next.active()));
    let mut one = Election::new(1, members, Pauses { min_ms: 10, max_ms: 50 });
    let mut out = Vec::new();
    one.look(Zxid(7), 1, 0, &mut out);
    for now_ms in (0..20_000).step_by(10) {
        one.tick(now_ms, &mut out);
    }
    assert!(one.vote().round > 3);
}

#[test]
fn a_newer_configuration_is_reported_once_and_installing_it_restarts_the_election() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    out.clear();
    let text = "server.1=a:1:2:participant\nserver.2=a:1:2:participant\nversion=100000005";
    let later = Notification::new(PeerState::Looking, one.vote(), text);
    let newer = |out: &[Output]| out.iter().filter(|output| matches!(output, Output::Newer(2, _))).count();
    one.receive(2, &later, 1, &mut out);
    one.receive(2, &later, 2, &mut out);
    assert_eq!(newer(&out), 1);
    out.clear();
    one.install(membership(text), Zxid(7), 1, 3, &mut out);
    assert_eq!((sent(&out), one.vote().round), (vec![(2, PeerState::Looking, 1)], 2));
    // A server that has a leader does not adopt configurations from votes.
    let (mut one, mut out) = (election(1, &[1]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.tick(200, &mut out);
    one.receive(2, &later, 300, &mut out);
    assert_eq!(newer(&out), 0);
}

#[test]
fn a_different_server_list_is_reported_once_and_the_vote_counts() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    let text = "server.1=a:1:2\nserver.2=a:1:2\nversion=0";
    for _ in 0..2 {
        one.receive(2, &Notification::new(PeerState::Looking, one.vote(), text), 1, &mut out);
        one.receive(3, &Notification::new(PeerState::Looking, one.vote(), "\0nonsense"), 1, &mut out);
    }
    let differs: Vec<_> = out.iter().filter(|output| matches!(output, Output::Differs(..))).collect();
    assert_eq!(differs.len(), 2, "{differs:?}");
    one.tick(201, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Leading, 1)));
}

#[test]
fn a_leader_reports_an_elector_that_is_looking_again() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    one.receive(2, &notification(PeerState::Looking, 1, 7, 1, 1), 1, &mut out);
    one.tick(201, &mut out);
    out.clear();
    one.receive(3, &notification(PeerState::Looking, 3, 7, 2, 1), 300, &mut out);
    assert!(!out.contains(&Output::Deserted(3)), "it never voted for this leader");
    one.receive(2, &notification(PeerState::Looking, 2, 7, 2, 1), 300, &mut out);
    assert!(out.contains(&Output::Deserted(2)));
    for (leader, expected) in [(2, false), (1, true)] {
        one.hand_over(leader);
        one.receive(3, &notification(PeerState::Looking, 3, 7, 2, 1), 400, &mut out);
        assert_eq!(out.contains(&Output::Unaware(3)), expected, "after a hand-over, any LOOKING voter is reported");
    }
}

#[test]
fn an_implausible_round_is_ignored() {
    let (mut one, mut out) = (election(1, &[1, 2, 3]), Vec::new());
    one.look(Zxid(7), 1, 0, &mut out);
    for state in [PeerState::Looking, PeerState::Following, PeerState::Leading] {
        for round in [i64::MAX, i64::MAX / 2, i64::MIN] {
            one.receive(2, &notification(state, 2, 7, round, 1), 1, &mut out);
            one.receive(3, &notification(state, 2, 7, round, 1), 1, &mut out);
        }
    }
    one.look(Zxid(7), 1, 2, &mut out);
    assert_eq!((one.vote().round, decided(&out)), (2, None));
}

#[test]
fn a_hand_over_needs_no_election() {
    let mut one = election(1, &[1, 2, 3]);
    one.look(Zxid(7), 1, 0, &mut Vec::new());
    assert_eq!(one.hand_over(2), PeerState::Following);
    assert_eq!((one.deadline_ms(), one.vote().leader), (None, 2));
    assert_eq!(one.hand_over(1), PeerState::Leading);
    assert_eq!(election(9, &[1, 2, 3]).hand_over(1), PeerState::Observing);
}

proptest! {
    /// As on real connections, only the newest message to each server is queued. Some messages are duplicated, and some
    /// are lost with their connection, after which the last one is resent. With groups, weights and an observer, all
    /// servers elect the same leader, whose weight is not 0.
    #[test]
    fn all_decide_though_messages_are_replaced_lost_and_repeated(
        logs in prop::collection::vec((0i64..3, 0i64..4), 7),
        picks in prop::collection::vec(any::<u16>(), 200..600),
    ) {
        let ids: Vec<i64> = (1..=8).collect();
        let make = |id: &i64| Election::new(*id, membership(grouped()), Pauses::default());
        let mut servers: Vec<Election> = ids.iter().map(make).collect();
        let mut slots: BTreeMap<(i64, i64), Notification> = BTreeMap::new();
        let mut last: BTreeMap<(i64, i64), Notification> = BTreeMap::new();
        let mut decisions: BTreeMap<i64, (PeerState, i64)> = BTreeMap::new();
        let mut now = 0;
        let mut deliver = |from: i64, out: Vec<Output>, slots: &mut BTreeMap<_, _>, last: &mut BTreeMap<_, _>| {
            for output in out {
                match output {
                    Output::Send(to, notification) => {
                        slots.insert((from, to), notification.clone());
                        last.insert((from, to), notification);
                    }
                    Output::Decided(state, vote) => drop(decisions.insert(from, (state, vote.leader))),
                    other => panic!("{other:?}"),
                }
            }
        };
        for id in &ids {
            let (epoch, counter) = logs.get(*id as usize - 1).copied().unwrap_or_default();
            let mut out = Vec::new();
            servers[*id as usize - 1].look(Zxid((epoch << 32) | counter), epoch, 0, &mut out);
            deliver(*id, out, &mut slots, &mut last);
        }
        for step in 0..20_000 {
            let pick = picks.get(step).copied();
            let mut out = Vec::new();
            let (id, notification) = if let Some((at, _)) = (!slots.is_empty()).then(|| {
                let nth = pick.map_or(step, usize::from) % slots.len();
                slots.iter().nth(nth).map(|(at, notification)| (*at, notification.clone())).unwrap()
            }) {
                let notification = slots.remove(&at).unwrap();
                match pick.map(|pick| pick % 11) {
                    // The connection breaks. The next connection starts with the latest message.
                    Some(0) => { slots.insert(at, last[&at].clone()); continue }
                    Some(1) => drop(slots.insert(at, notification.clone())),
                    _ => {}
                }
                (at, Some(notification))
            } else {
                let due = |at: &usize| servers[*at].deadline_ms();
                let Some(at) = (0..servers.len()).filter(|at| due(at).is_some()).min_by_key(due) else { break };
                now = now.max(due(&at).unwrap());
                ((0, at as i64 + 1), None)
            };
            let (from, to) = id;
            let server = &mut servers[to as usize - 1];
            match notification {
                Some(notification) => server.receive(from, &notification, now, &mut out),
                None => server.tick(now, &mut out),
            }
            deliver(to, out, &mut slots, &mut last);
        }
        let rank = |id: i64| (logs[id as usize - 1], id);
        let leaders: std::collections::BTreeSet<i64> = decisions.values().map(|(_, leader)| *leader).collect();
        prop_assert_eq!(decisions.len(), ids.len(), "{:?}", decisions);
        prop_assert_eq!(leaders.len(), 1, "{:?} of {:?}", decisions, logs);
        let leader = *leaders.first().unwrap();
        prop_assert!(leader <= 6, "{} weighs nothing", leader);
        // A quorum may decide before the best candidate's vote arrives. But the leader is always the best of some
        // quorum.
        let behind: Vec<i64> = (1..=6).filter(|id| rank(*id) < rank(leader)).collect();
        let have = |group: std::ops::RangeInclusive<i64>| group.filter(|id| behind.contains(id) || *id == leader).count() >= 2;
        prop_assert!(have(1..=3) && have(4..=6), "{} of {:?}", leader, logs);
        prop_assert_eq!(decisions[&leader].0, PeerState::Leading);
        prop_assert_eq!(decisions[&8].0, PeerState::Observing);
    }
}

/// If the promoted observer still reported OBSERVING, a third server would never see that a quorum follows the leader.
#[test]
fn a_promoted_observer_reports_following() {
    let (mut two, mut out) = (election(2, &[1]), Vec::new());
    two.look(Zxid(7), 1, 0, &mut out);
    two.receive(1, &notification(PeerState::Leading, 1, 7, 1, 1), 1, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Observing, 1)));
    out.clear();
    two.install(membership("server.1=a:1:2\nserver.2=a:1:2"), Zxid(7), 1, 2, &mut out);
    two.receive(3, &notification(PeerState::Looking, 3, 0, 1, 0), 3, &mut out);
    assert_eq!(sent(&out), [(3, PeerState::Following, 1)]);
}

/// Server 3 is down, and 1 is elected by 2 and 4. Server 2 receives the result after it has moved to the next round.
#[test]
fn a_server_follows_the_leader_that_it_elected_in_the_previous_round() {
    let (mut two, mut out) = (Election::new(2, proposed().membership().clone(), Pauses::default()), Vec::new());
    two.look(Zxid(7), 1, 0, &mut out);
    two.receive(1, &notification(PeerState::Looking, 1, 8, 1, 1), 1, &mut out);
    two.tick(200, &mut out);
    two.tick(600, &mut out);
    assert_eq!((two.vote().leader, two.vote().round), (2, 2));
    two.receive(1, &notification(PeerState::Leading, 1, 8, 1, 1), 601, &mut out);
    assert_eq!(decided(&out), Some((PeerState::Following, 1)));
}

#[test]
fn a_server_of_weight_zero_adopts_a_candidate_with_an_equal_log() {
    let now = "server.1=a:1:2\nserver.2=b:1:2\ngroup.1=1:2\nweight.1=1\nweight.2=0";
    let (mut two, mut out) = (changing(2, now, "server.1=a:1:2\nserver.2=b:1:2\nversion=9"), Vec::new());
    two.look(Zxid(7), 1, 0, &mut out);
    two.receive(1, &notification(PeerState::Looking, 1, 7, 1, 1), 1, &mut out);
    assert_eq!(two.vote().leader, 1);
}
