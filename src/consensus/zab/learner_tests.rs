use super::*;
use crate::disk::Epochs;
use crate::wire::jute::Encode;
use crate::wire::proto::txn::{Txn, TxnHeader, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode};

const TIMES: Times = Times { tick_ms: 100, init_ms: 1000, sync_ms: 500 };

fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(epoch, counter)
}

fn record(zxid: Zxid) -> Bytes {
    let header = TxnHeader { client_id: 1, cxid: 0, zxid: zxid.0, time_ms: 0, op: OpCode::ERROR.0 };
    let record = TxnRecord { header, txn: Txn::Error { err: -101 }, digest: None };
    let mut out = Vec::new();
    record.encode(&mut out);
    out.into()
}

/// A follower whose log ends at 1:1, in the epoch 1.
struct Follower {
    learner: Learner,
    out: Vec<Output>,
}

impl Follower {
    fn new(observer: bool) -> Self {
        Follower::with_limit(observer, usize::MAX)
    }

    /// It applies at most `ahead_max` transactions that its log lacks.
    fn with_limit(observer: bool, ahead_max: usize) -> Self {
        let mut history = History::new(z(1, 0), 500);
        history.ahead_max = ahead_max;
        history.append(z(1, 1), record(z(1, 1))).unwrap();
        history.synced(z(1, 1));
        history.fast_forward();
        let (epochs, mut out) = (Epochs { accepted: 1, current: 1 }, Vec::new());
        let learner = Learner::new(4, observer, 0, history, epochs, TIMES, 0, &mut out);
        Follower { learner, out }
    }

    fn receive(&mut self, packet_kind: i32, zxid: Zxid, data: Option<Bytes>) -> Result<(), Violation> {
        self.learner.receive(Packet { kind: packet_kind, zxid, data, ids: None }, 0, &mut self.out)
    }

    fn propose(&mut self, zxid: Zxid) -> Result<(), Violation> {
        self.receive(kind::PROPOSAL, zxid, Some(record(zxid)))
    }

    fn logged(&mut self, zxid: Zxid) {
        self.learner.logged(zxid, 0, &mut self.out);
    }

    /// Takes the outputs as text. A packet is shown as its type and zxid.
    fn take(&mut self) -> Vec<String> {
        let shown = |output| match output {
            Output::Send { link, packet } => {
                let packet = Packet::decode(&mut (&packet[..]).into(), 1 << 20).unwrap().unwrap();
                let to = if link == LEADER { String::new() } else { format!(" to {link}") };
                format!("send {} {}{to}", packet.kind, packet.zxid)
            }
            Output::Append { zxid, .. } => format!("append {zxid}"),
            other => format!("{other:?}"),
        };
        std::mem::take(&mut self.out).into_iter().map(shown).collect()
    }

    /// Delivers a packet from observer 9 on link 7.
    fn observer_sends(&mut self, packet_kind: i32, zxid: Zxid, data: Option<Vec<u8>>) {
        let packet = Packet { kind: packet_kind, zxid, data: data.map(Bytes::from), ids: None };
        self.learner.receive_of(7, packet, 5, 0, &mut self.out);
    }

    fn greeting(member: ServerId, version: i64) -> Option<Vec<u8>> {
        Some([&member.to_bytes()[..], &PROTOCOL.to_bytes(), &version.to_bytes()].concat())
    }

    /// A serving follower with an observer whose log ends at 1:1.
    fn observed() -> Self {
        let mut follower = Follower::serving();
        follower.learner.observer_opened(7, 0, &mut follower.out);
        follower.observer_sends(kind::OBSERVERINFO, z(1, 0), Follower::greeting(9, 5));
        follower.observer_sends(kind::ACKEPOCH, z(1, 1), Some(1i32.to_bytes()));
        follower.learner.join_observer(7, z(1, 1), Bytes::from_static(b"config"), &mut follower.out);
        follower.observer_sends(kind::ACK, z(2, 0), None);
        follower.take();
        follower
    }

    fn synchronizing() -> Self {
        Follower::new(false).begin_sync()
    }

    fn serving() -> Self {
        Follower::synchronizing().end_sync()
    }

    fn begin_sync(mut self) -> Self {
        self.receive(kind::LEADERINFO, z(2, 0), Some(PROTOCOL.to_bytes().into())).unwrap();
        self.receive(kind::DIFF, z(1, 1), None).unwrap();
        self.take();
        self
    }

    fn end_sync(mut self) -> Self {
        self.receive(kind::NEWLEADER, z(2, 0), None).unwrap();
        self.receive(kind::UPTODATE, Zxid(-1), None).unwrap();
        self.take();
        self
    }
}

#[test]
fn the_accepted_epoch_is_durable_before_ackepoch_and_counts_once() {
    let mut follower = Follower::new(false);
    assert_eq!(follower.take(), ["send 11 0x100000000"]);
    follower.receive(kind::LEADERINFO, z(2, 0), None).unwrap();
    assert_eq!(follower.take(), ["WriteEpoch(Accepted, 2)", "send 18 0x100000001"]);
    let mut again = Follower::new(true);
    assert_eq!(again.take(), ["send 16 0x100000000"]);
    again.receive(kind::LEADERINFO, z(1, 0), None).unwrap();
    let Some(Output::Send { packet, .. }) = again.out.first() else { panic!("{:?}", again.out) };
    assert_eq!(packet[16..20], (-1i32).to_be_bytes(), "it was accepted before");
    assert!(Follower::new(false).receive(kind::LEADERINFO, z(0, 0), None).is_err(), "an older epoch");
}

#[test]
fn at_newleader_the_log_comes_first_then_the_epoch_then_the_answer() {
    let mut follower = Follower::synchronizing();
    for zxid in [z(1, 2), z(1, 3), z(1, 4)] {
        follower.propose(zxid).unwrap();
    }
    follower.receive(kind::COMMIT, z(1, 2), None).unwrap();
    follower.receive(kind::COMMIT, z(1, 3), None).unwrap();
    follower.receive(kind::NEWLEADER, z(2, 0), None).unwrap();
    assert_eq!(follower.take(), ["append 0x100000002", "append 0x100000003", "Flush"]);
    follower.logged(z(1, 2));
    assert_eq!(follower.take(), ["Apply(Zxid(0x100000002))"]);
    follower.logged(z(1, 3));
    let order = ["Apply(Zxid(0x100000003))", "WriteEpoch(Current, 2)", "send 3 0x200000000"];
    assert_eq!(follower.take(), order, "and no ACK of a proposal");
    follower.receive(kind::COMMIT, z(1, 4), None).unwrap();
    assert_eq!(follower.take(), Vec::<String>::new(), "nothing more is logged before UPTODATE");
    follower.receive(kind::UPTODATE, Zxid(-1), None).unwrap();
    // A fuzzy snapshot may contain parts of the commits during the sync, so serving waits until they are applied.
    assert_eq!(follower.take(), ["send 3 0x200000000", "append 0x100000004"]);
    follower.logged(z(1, 4));
    assert_eq!(follower.take(), ["send 3 0x100000004", "Apply(Zxid(0x100000004))", "Serve { epoch: 2 }"]);
}

#[test]
fn a_log_never_runs_ahead_of_its_epoch() {
    let mut follower = Follower::synchronizing();
    for zxid in [z(1, 2), z(2, 1)] {
        follower.propose(zxid).unwrap();
        follower.receive(kind::COMMIT, zxid, None).unwrap();
    }
    assert_eq!(follower.take(), ["append 0x100000002"]);
    follower.receive(kind::NEWLEADER, z(2, 0), None).unwrap();
    assert_eq!(follower.take(), ["append 0x200000001", "Flush"]);
}

#[test]
fn proposals_are_acknowledged_from_disk_and_applied_when_committed() {
    let mut follower = Follower::serving();
    for zxid in [z(2, 1), z(2, 2), z(2, 3)] {
        follower.propose(zxid).unwrap();
    }
    assert_eq!(follower.take(), ["append 0x200000001", "append 0x200000002", "append 0x200000003"]);
    follower.receive(kind::COMMIT, z(2, 1), None).unwrap();
    assert_eq!(follower.take(), ["Apply(Zxid(0x200000001))"]);
    follower.logged(z(2, 2));
    assert_eq!(follower.take(), ["send 3 0x200000001", "send 3 0x200000002"]);
    follower.receive(kind::COMMIT, z(2, 2), None).unwrap();
    assert_eq!(follower.take(), ["Apply(Zxid(0x200000002))"]);
    assert!(follower.receive(kind::COMMIT, z(2, 4), None).is_err(), "not the next");
}

#[test]
fn gaps_and_invalid_packets_are_violations_in_every_phase() {
    assert!(Follower::synchronizing().propose(z(1, 3)).is_err(), "a gap");
    assert!(Follower::synchronizing().propose(z(2, 2)).is_err(), "an epoch begins with 1");
    assert!(Follower::synchronizing().receive(kind::COMMIT, z(1, 2), None).is_err(), "nothing was proposed");
    assert!(Follower::synchronizing().receive(kind::UPTODATE, Zxid(-1), None).is_err(), "no NEWLEADER before");
    assert!(Follower::synchronizing().receive(kind::NEWLEADER, z(3, 0), None).is_err(), "another epoch");
    assert!(Follower::synchronizing().receive(kind::PROPOSAL, z(1, 2), Some(record(z(1, 3)))).is_err());
    assert!(Follower::serving().propose(z(2, 2)).is_err(), "a gap");
    assert!(Follower::serving().receive(kind::PROPOSAL, z(2, 1), Some(Bytes::from_static(b"x"))).is_err());
    assert!(Follower::new(false).receive(kind::DIFF, Zxid::ZERO, None).is_err(), "no epoch yet");
    for packet_kind in [kind::COMMITANDACTIVATE, kind::INFORMANDACTIVATE] {
        assert!(Follower::serving().receive(packet_kind, z(2, 1), Some(Bytes::from_static(b"short"))).is_err());
    }
}

#[test]
fn transactions_that_the_snapshot_contains_are_skipped() {
    let mut follower = Follower::new(false);
    follower.receive(kind::LEADERINFO, z(2, 0), None).unwrap();
    follower.receive(kind::SNAP, z(1, 8), None).unwrap();
    assert_eq!(follower.out.last(), Some(&Output::Install(z(1, 8))));
    assert!(follower.receive(kind::PROPOSAL, z(1, 9), None).is_err(), "the snapshot is not installed");
    follower.learner.installed(z(1, 8), 0);
    follower.take();
    for zxid in [z(1, 7), z(1, 8), z(1, 9)] {
        follower.propose(zxid).unwrap();
        follower.receive(kind::COMMIT, zxid, None).unwrap();
    }
    assert_eq!(follower.take(), ["append 0x100000009"]);
}

/// BOUNDED: a new member has no epoch yet, and receives all commits from the time of the snapshot transfer before
/// NEWLEADER.
#[test]
fn bounded_much_history_of_a_newer_epoch_does_not_wait_for_newleader() {
    let mut follower = Follower::synchronizing();
    let written = |counter| {
        let (zxid, data) = (z(2, counter), vec![0; 1 << 20]);
        let header = TxnHeader { client_id: 1, cxid: 0, zxid: zxid.0, time_ms: 0, op: OpCode::SET_DATA.0 };
        let txn = Txn::SetData { path: Some("/a".into()), data: Some(&data), version: 1 };
        let mut out = Vec::new();
        TxnRecord { header, txn, digest: None }.encode(&mut out);
        out
    };
    let logged = |follower: &mut Follower| follower.take().iter().filter(|out| out.starts_with("append")).count();
    for (counters, expected) in [(1..64, 0), (64..66, 64), (66..70, 0)] {
        for counter in counters {
            follower.receive(kind::PROPOSAL, z(2, counter), Some(written(counter).into())).unwrap();
            follower.receive(kind::COMMIT, z(2, counter), None).unwrap();
        }
        assert_eq!(logged(&mut follower), expected);
    }
}

/// The log record of a reconfig transaction.
fn reconfiguration(zxid: Zxid, text: &'static str) -> Bytes {
    let header = TxnHeader { client_id: 1, cxid: 0, zxid: zxid.0, time_ms: 0, op: OpCode::RECONFIG.0 };
    let data = Some(text.as_bytes());
    let txn = Txn::SetData { path: Some("/zookeeper/config".into()), data, version: -1 };
    let mut out = Vec::new();
    TxnRecord { header, txn, digest: None }.encode(&mut out);
    out.into()
}

/// Simulator seed 16: a reconfiguration that committed between the sync plan and the snapshot was never activated.
#[test]
fn a_reconfiguration_in_the_snapshot_is_activated_even_if_newleader_lacks_it() {
    for observer in [false, true] {
        let mut follower = Follower::new(observer);
        follower.receive(kind::LEADERINFO, z(2, 0), None).unwrap();
        follower.receive(kind::SNAP, z(2, 5), None).unwrap();
        follower.learner.installed(z(2, 5), 0);
        follower.receive(kind::NEWLEADER, z(2, 0), Some(Bytes::from_static(b"before"))).unwrap();
        let reconfig = reconfiguration(z(2, 4), "in the copy");
        let designated = 3i64.to_bytes();
        if observer {
            let with_leader = [&designated[..], &reconfig].concat();
            follower.receive(kind::INFORMANDACTIVATE, z(2, 4), Some(with_leader.into())).unwrap();
        } else {
            follower.receive(kind::PROPOSAL, z(2, 4), Some(reconfig)).unwrap();
            follower.receive(kind::COMMITANDACTIVATE, z(2, 4), Some(designated.into())).unwrap();
        }
        follower.take();
        follower.receive(kind::UPTODATE, Zxid(-1), None).unwrap();
        let sent = follower.take();
        let activated = Output::Activate { text: Some("in the copy".into()), leader: None };
        assert_eq!(sent[1], format!("{activated:?}"), "{sent:?}");
        // The next reconfiguration is activated with its own designated leader.
        let next = reconfiguration(z(2, 6), "next");
        let designated = 5i64.to_bytes();
        if observer {
            follower.receive(kind::INFORMANDACTIVATE, z(2, 6), Some([&designated[..], &next].concat().into())).unwrap();
        } else {
            follower.receive(kind::PROPOSAL, z(2, 6), Some(next)).unwrap();
            follower.receive(kind::COMMITANDACTIVATE, z(2, 6), Some(designated.into())).unwrap();
        }
        follower.logged(z(2, 6));
        let activated = Output::Activate { text: Some("next".into()), leader: Some(5) };
        assert!(follower.take().contains(&format!("{activated:?}")));
    }
}

/// Simulator seed 866. A Java leader sends an uncommitted configuration in NEWLEADER as if it were active.
#[test]
fn a_proposed_configuration_is_activated_only_by_its_commit() {
    for (text, is_active) in [
        ("version=200000004", false),
        ("version=200000003", true),
        ("version=200000000", true),
        ("version=100000009", true),
    ] {
        let mut follower = Follower::new(false);
        follower.receive(kind::LEADERINFO, z(2, 0), None).unwrap();
        follower.receive(kind::SNAP, z(2, 3), None).unwrap();
        follower.learner.installed(z(2, 3), 0);
        follower.receive(kind::PROPOSAL, z(2, 4), Some(reconfiguration(z(2, 4), "version=200000004"))).unwrap();
        follower.receive(kind::NEWLEADER, z(2, 0), Some(Bytes::from_static(text.as_bytes()))).unwrap();
        follower.take();
        follower.receive(kind::UPTODATE, Zxid(-1), None).unwrap();
        assert_eq!(follower.take().iter().any(|sent| sent.starts_with("Activate")), is_active, "{text}");
        follower.logged(z(2, 4));
        follower.receive(kind::COMMITANDACTIVATE, z(2, 4), Some(3i64.to_bytes().into())).unwrap();
        let activated = Output::Activate { text: Some("version=200000004".into()), leader: Some(3) };
        assert_eq!(follower.take().last(), Some(&format!("{activated:?}")));
    }
}

#[test]
fn an_observer_logs_informs_and_acknowledges_nothing() {
    let mut observer = Follower::new(true);
    observer.receive(kind::LEADERINFO, z(2, 0), None).unwrap();
    observer.receive(kind::DIFF, z(1, 1), None).unwrap();
    observer.receive(kind::NEWLEADER, z(2, 0), None).unwrap();
    observer.receive(kind::UPTODATE, Zxid(-1), None).unwrap();
    observer.take();
    observer.receive(kind::INFORM, z(2, 1), Some(record(z(2, 1)))).unwrap();
    assert_eq!(observer.take(), ["append 0x200000001", "Apply(Zxid(0x200000001))"]);
    observer.logged(z(2, 1));
    // The proposal that promotes the observer.
    observer.receive(kind::PROPOSAL, z(2, 2), Some(reconfiguration(z(2, 2), "next"))).unwrap();
    assert_eq!(observer.out, [Output::Seen(Bytes::from_static(b"next"))]);
}

#[test]
fn a_failed_trunc_requests_a_snapshot_only_in_the_same_epoch() {
    for (epoch, last) in [(1, Zxid(-1)), (2, z(1, 1))] {
        let mut follower = Follower::new(false);
        follower.learner.want_copy();
        follower.take();
        follower.receive(kind::LEADERINFO, z(epoch, 0), None).unwrap();
        let sent = follower.take();
        assert_eq!(sent.last(), Some(&format!("send {} {last}", kind::ACKEPOCH)));
        assert_eq!(follower.receive(kind::DIFF, z(1, 1), None).is_err(), epoch == 1);
    }
}

#[test]
fn a_silent_leader_is_left() {
    let mut follower = Follower::serving();
    follower.learner.tick(499, &mut follower.out);
    assert_eq!(follower.take(), Vec::<String>::new());
    follower.learner.tick(500, &mut follower.out);
    assert_eq!(follower.take(), [r#"End("syncLimit expired while waiting for PING")"#]);
}

#[test]
fn a_leader_that_falls_silent_after_newleader_is_left_at_sync_limit() {
    let mut follower = Follower::synchronizing();
    follower.receive(kind::NEWLEADER, z(2, 0), None).unwrap();
    follower.take();

    follower.learner.tick(499, &mut follower.out);
    assert_eq!(follower.take(), Vec::<String>::new());
    follower.learner.tick(500, &mut follower.out);
    assert_eq!(follower.take(), [r#"End("syncLimit expired while waiting for UPTODATE")"#]);
}

#[test]
fn a_leader_that_pings_may_wait_for_its_quorum_beyond_sync_limit() {
    let mut follower = Follower::synchronizing();
    follower.receive(kind::NEWLEADER, z(2, 0), None).unwrap();

    for now_ms in [499, 998] {
        follower.learner.tick(now_ms, &mut follower.out);
        follower.learner.receive(Packet::bare(kind::PING, z(2, 0)), now_ms, &mut follower.out).unwrap();
    }
    assert!(!follower.out.iter().any(|output| matches!(output, Output::End(_))));
}

#[test]
fn an_observer_syncs_with_a_follower_and_receives_commits() {
    let mut follower = Follower::serving();
    follower.propose(z(2, 1)).unwrap();
    follower.logged(z(2, 1));
    follower.receive(kind::COMMIT, z(2, 1), None).unwrap();
    for zxid in [z(2, 2), z(2, 3)] {
        follower.propose(zxid).unwrap();
    }
    follower.receive(kind::COMMIT, z(2, 2), None).unwrap();
    follower.take();
    follower.learner.observer_opened(7, 0, &mut follower.out);
    follower.observer_sends(kind::OBSERVERINFO, z(1, 0), Follower::greeting(9, 5));
    assert_eq!(follower.take(), ["send 17 0x200000000 to 7"], "LEADERINFO with the leader's epoch, at once");
    follower.observer_sends(kind::ACKEPOCH, z(1, 1), Some(1i32.to_bytes()));
    assert_eq!(follower.take(), ["Join { link: 7, member: 9, peer: Zxid(0x100000001) }"]);
    let plan = follower.learner.join_observer(7, z(1, 1), Bytes::from_static(b"config"), &mut follower.out);
    assert_eq!(plan, Some(Plan::Diff { from: z(1, 1), to: z(2, 2) }));
    // The second transaction is committed, but not on this follower's disk yet. The third is not committed.
    let packets = ["2 0x200000001", "4 0x200000001", "2 0x200000002", "4 0x200000002", "10 0x200000000"];
    assert_eq!(follower.take(), packets.map(|packet| format!("send {packet} to 7")));
    follower.receive(kind::COMMIT, z(2, 3), None).unwrap();
    let informed = ["send 8 0x200000003 to 7", "Apply(Zxid(0x200000003))"];
    assert_eq!(follower.take(), informed, "INFORM follows NEWLEADER without waiting for its ACK");
    follower.observer_sends(kind::ACK, z(2, 0), None);
    assert_eq!(follower.take(), ["send 12 0xffffffffffffffff to 7"]);
    assert_eq!(follower.learner.observers().collect::<Vec<_>>(), [(7, 9)]);
    follower.propose(z(2, 4)).unwrap();
    follower.receive(kind::COMMITANDACTIVATE, z(2, 4), Some(3i64.to_bytes().into())).unwrap();
    let [.., Output::Send { link: 7, packet }, Output::Apply(_), Output::Activate { .. }] = &follower.out[..] else {
        panic!("{:?}", follower.out)
    };
    let packet = Packet::decode(&mut (&packet[..]).into(), 1 << 20).unwrap().unwrap();
    assert_eq!((packet.kind, packet.zxid), (kind::INFORMANDACTIVATE, z(2, 4)));
    assert_eq!(packet.data.unwrap(), [&3i64.to_bytes()[..], &record(z(2, 4))].concat());
}

/// INFORMANDACTIVATE was sent before this observer connected.
#[test]
fn a_joining_observer_receives_a_committed_but_unapplied_configuration() {
    let mut follower = Follower::with_limit(false, 0).begin_sync().end_sync();
    let reconfig = reconfiguration(z(2, 1), "the next");
    follower.receive(kind::PROPOSAL, z(2, 1), Some(reconfig)).unwrap();
    follower.receive(kind::COMMITANDACTIVATE, z(2, 1), Some(3i64.to_bytes().into())).unwrap();
    follower.learner.observer_opened(7, 0, &mut follower.out);
    follower.observer_sends(kind::OBSERVERINFO, z(1, 0), Follower::greeting(9, 5));
    follower.observer_sends(kind::ACKEPOCH, z(1, 1), Some(1i32.to_bytes()));
    follower.learner.join_observer(7, z(1, 1), Bytes::from_static(b"before"), &mut follower.out).unwrap();
    let Some(Output::Send { link: 7, packet }) = follower.out.pop() else { panic!("{:?}", follower.out) };
    let packet = Packet::decode(&mut (&packet[..]).into(), 1 << 20).unwrap().unwrap();
    assert_eq!((packet.kind, packet.data), (kind::NEWLEADER, Some(Bytes::from_static(b"the next"))));
}

/// This follower's disk is slower than the quorum's. A TRUNC would make the observer drop committed transactions and
/// reload its whole tree.
#[test]
fn an_observer_ahead_of_the_followers_disk_gets_a_diff() {
    let mut follower = Follower::serving();
    (1..=3).for_each(|counter| follower.propose(z(2, counter)).unwrap());
    (1..=3).for_each(|counter| follower.receive(kind::COMMIT, z(2, counter), None).unwrap());
    follower.learner.observer_opened(7, 0, &mut follower.out);
    follower.observer_sends(kind::OBSERVERINFO, z(1, 0), Follower::greeting(9, 5));
    follower.observer_sends(kind::ACKEPOCH, z(2, 2), Some(1i32.to_bytes()));
    follower.take();
    let plan = follower.learner.join_observer(7, z(2, 2), Bytes::new(), &mut follower.out);
    assert_eq!(plan, Some(Plan::Diff { from: z(2, 2), to: z(2, 3) }));
    assert_eq!(
        follower.take(),
        ["2 0x200000003", "4 0x200000003", "10 0x200000000"].map(|sent| format!("send {sent} to 7"))
    );
}

/// A client reconnects through this observer, and then a delayed REVALIDATE from another observer moves its session.
/// Unless SessionMoved makes the client reconnect, all its writes fail.
#[test]
fn an_observer_receives_session_moved_for_a_moved_session() {
    let mut follower = Follower::observed();
    let refused = follower.learner.refuse(7, 77, 5);
    assert_eq!(follower.learner.refuse(7, 77, 5), refused, "a client may reuse an xid");
    assert!(refused < -1000, "clients use no such xid");
    for (zxid, xid, expected) in [(z(2, 1), 5, ErrorCode::BAD_ARGUMENTS), (z(2, 2), refused, ErrorCode::SESSION_MOVED)]
    {
        let header = TxnHeader { client_id: 77, cxid: xid, zxid: zxid.0, time_ms: 0, op: OpCode::ERROR.0 };
        let mut error = Vec::new();
        TxnRecord { header, txn: Txn::Error { err: ErrorCode::BAD_ARGUMENTS.0 }, digest: None }.encode(&mut error);
        follower.receive(kind::PROPOSAL, zxid, Some(error.into())).unwrap();
        follower.take();
        follower.receive(kind::COMMIT, zxid, None).unwrap();
        let sent = follower.out.iter().find_map(|output| match output {
            Output::Send { link: 7, packet } => Packet::decode(&mut (&packet[..]).into(), 1 << 20).unwrap(),
            _ => None,
        });
        let record = sent.unwrap().data.unwrap();
        let TxnRecord { header, txn: Txn::Error { err }, .. } = TxnRecord::decode(&record).unwrap() else {
            panic!("{record:?}")
        };
        assert_eq!((err, header.cxid), (expected.0, 5));
    }
}

/// The leader cannot detect a hanging disk on an observer, which sends no ACKs.
#[test]
fn a_learner_whose_disk_hangs_ends_its_role() {
    let mut follower = Follower::serving();
    follower.propose(z(2, 1)).unwrap();
    for (now_ms, ends) in [(0, false), (TIMES.sync_ms, false), (TIMES.sync_ms + 1, true)] {
        follower.take();
        follower.learner.watch_disk(now_ms, &mut follower.out);
        assert_eq!(follower.take().iter().any(|output| output.starts_with("End")), ends, "{now_ms}");
    }
}

#[test]
fn a_follower_relays_observer_requests_and_their_replies() {
    let mut follower = Follower::observed();
    let request = |op: OpCode| Some([&77i64.to_bytes()[..], &1i32.to_bytes(), &op.0.to_bytes(), b"body"].concat());
    follower.observer_sends(kind::REQUEST, Zxid(-1), request(OpCode::CREATE));
    assert!(follower.take()[0].starts_with("Request { link: 7"));
    follower.observer_sends(kind::REQUEST, Zxid(-1), request(OpCode::SYNC));
    assert_eq!(follower.take(), ["SyncOf(7)", "send 1 0xffffffffffffffff"], "the sync is queued and then forwarded");
    let answer = Bytes::from([&77i64.to_bytes()[..], &[1]].concat());
    follower.observer_sends(kind::REVALIDATE, Zxid(-1), Some([&77i64.to_bytes()[..], &4000i32.to_bytes()].concat()));
    assert!(follower.take()[0].starts_with("Revalidate { link: 7"));
    follower.receive(kind::REVALIDATE, Zxid(-1), Some(answer)).unwrap();
    assert!(follower.take()[0].starts_with("Revalidated"));
    follower.observer_sends(kind::PING, Zxid(0), Some(vec![0; 12]));
    assert!(follower.take()[0].starts_with("Touched"));
    follower.receive(kind::PING, Zxid(i64::MIN + 1), None).unwrap();
    assert_eq!(follower.take(), ["send 5 0x8000000000000001"], "a leadership check is answered without sessions");
}

#[test]
fn a_follower_disconnects_invalid_and_silent_observers_and_keeps_its_role() {
    let closed = |out: Vec<String>| out.len() == 1 && out[0].starts_with("Close { link: 7");
    let mut early = Follower::synchronizing();
    early.learner.observer_opened(7, 0, &mut early.out);
    assert!(closed(early.take()), "it does not follow yet");
    for (packet_kind, data) in [
        (kind::FOLLOWERINFO, Follower::greeting(9, 5)),
        (kind::OBSERVERINFO, Follower::greeting(9, 6)),
        (kind::OBSERVERINFO, Follower::greeting(4, 5)),
        (kind::OBSERVERINFO, Some(vec![0; 11])),
        (kind::OBSERVERINFO, None),
        (kind::ACKEPOCH, None),
        (kind::REQUEST, None),
    ] {
        let mut follower = Follower::serving();
        follower.learner.observer_opened(7, 0, &mut follower.out);
        follower.observer_sends(packet_kind, z(1, 0), data);
        assert!(closed(follower.take()), "packet {packet_kind}");
        follower.observer_sends(kind::OBSERVERINFO, z(1, 0), Follower::greeting(9, 5));
        assert!(follower.take().is_empty(), "packets on a closed link are ignored");
    }
    for data in [None, Some(vec![0; 15])] {
        let mut follower = Follower::observed();
        follower.observer_sends(kind::REQUEST, Zxid(-1), data);
        assert!(closed(follower.take()));
        let mut follower = Follower::observed();
        follower.observer_sends(kind::REVALIDATE, Zxid(-1), Some(vec![1; 11]));
        assert!(closed(follower.take()));
    }
    let mut follower = Follower::observed();
    follower.learner.tick(TIMES.sync_ms - 1, &mut follower.out);
    assert_eq!(follower.take(), ["send 5 0x100000001 to 7"], "a ping");
    follower.learner.observer_opened(8, 0, &mut follower.out);
    let again = Packet::with(kind::OBSERVERINFO, z(1, 0), Follower::greeting(9, 5).unwrap());
    follower.learner.receive_of(8, again, 5, 0, &mut follower.out);
    assert!(!follower.take()[0].starts_with("Close"), "observers may share an id");
    follower.learner.tick(TIMES.init_ms, &mut follower.out);
    assert!(follower.take().iter().any(|output| output.starts_with("Close { link: 8")), "it never accepted the epoch");
}

/// BOUNDED: the leader has queued all that it committed during the sync, and only then UPTODATE.
#[test]
fn bounded_a_backlog_between_newleader_and_uptodate_does_not_stay_in_memory() {
    let mut follower = Follower::synchronizing();
    follower.learner.history_mut().limit_bytes(usize::MAX, record(z(2, 1)).len());
    let commit = |follower: &mut Follower, zxid| {
        follower.propose(zxid).unwrap();
        follower.receive(kind::COMMIT, zxid, None).unwrap();
    };

    commit(&mut follower, z(1, 2));
    follower.receive(kind::NEWLEADER, z(2, 0), None).unwrap();
    commit(&mut follower, z(2, 1));
    assert!(!follower.learner.is_full_until_logged());
    commit(&mut follower, z(2, 2));
    assert!(follower.learner.is_full_until_logged());

    follower.logged(z(1, 2));
    follower.take();
    assert!(!follower.learner.is_full_until_logged());
    commit(&mut follower, z(2, 3));
    assert_eq!(follower.take(), [1, 2, 3].map(|counter| format!("append {}", z(2, counter))));

    // A Java leader drops a follower that leaves out an ACK.
    follower.logged(z(2, 3));
    assert_eq!(follower.take()[..3], [1, 2, 3].map(|counter| format!("send {} {}", kind::ACK, z(2, counter))));
    follower.receive(kind::UPTODATE, Zxid(-1), None).unwrap();
    assert!(follower.learner.serves());
}

/// It has three proposals, and has logged two.
fn with_two_logged() -> Follower {
    let mut follower = Follower::serving();
    (1..=3).for_each(|counter| follower.propose(z(2, counter)).unwrap());
    follower.logged(z(2, 2));
    follower
}

#[test]
fn d16_a_follower_commits_by_itself_what_both_logs_have() {
    let mut follower = with_two_logged();
    for (condition, committed) in [(1, 1), (3, 2)] {
        follower.receive(kind::CONDITIONAL_COMMIT, z(2, condition), None).unwrap();
        assert_eq!(follower.learner.committed(), z(2, committed));
    }

    follower.logged(z(2, 3));
    assert_eq!(follower.learner.committed(), z(2, 3));
    assert!(follower.receive(kind::CONDITIONAL_COMMIT, z(2, 4), None).is_err());
}

#[test]
fn c3_the_leaders_commits_are_checked_after_a_follower_has_committed_by_itself() {
    let two = || Some(Bytes::from_static(&[0, 0, 0, 2]));
    let mut follower = with_two_logged();
    follower.receive(kind::CONDITIONAL_COMMIT, z(2, 2), None).unwrap();

    assert!(follower.receive(kind::COMMIT, z(2, 2), None).is_err());
    follower.receive(kind::COMMIT, z(2, 1), None).unwrap();
    follower.receive(kind::COMMIT, z(2, 3), two()).unwrap();
    assert_eq!(follower.learner.committed(), z(2, 3));
}
