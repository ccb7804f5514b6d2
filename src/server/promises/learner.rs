//! What a member that follows a leader, or observes, promises its clients. The leader's words come from the test.

use super::super::member::Machine;
use super::super::pipeline::Wakes;
use super::*;
use crate::consensus::zab::{LEADER, Output, Packet, Times, kind};
use crate::reactor::Wanted;
use crate::server::peers::link::{Link, PacketReader};
use crate::store::{Dirs, Epochs};
use crate::telemetry::metrics;
use crate::wire::proto::session::{self, SessionId};
use crate::wire::proto::txn::{Txn, TxnHeader, TxnRecord};
use std::net::{TcpListener, TcpStream};

const TIMES: Times = Times { tick_ms: 1000, init_ms: 10_000, sync_ms: 5000 };
const SESSION: SessionId = 5;

fn z(counter: u32) -> Zxid {
    Zxid::new(1, counter)
}

/// A member that serves clients in epoch 1, and what its leader hears.
struct Learning {
    world: World,
    leader: PacketReader,
}

impl Learning {
    fn new(observer: bool) -> Learning {
        let world = World::member(false, false);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (link, _) = Link::new(LEADER, address, TcpStream::connect(address).unwrap(), Arc::default());
        let leader = PacketReader::new(listener.accept().unwrap().0, 1 << 20);
        world.pipeline.begin_learning(2, link, observer, 0, false, Epochs { accepted: 0, current: 0 }, TIMES);
        let learning = Learning { world, leader };
        for (what, zxid) in [(kind::LEADERINFO, z(0)), (kind::DIFF, Zxid::ZERO), (kind::NEWLEADER, z(0))] {
            learning.hears(what, zxid, &[]);
        }
        learning.hears(kind::UPTODATE, Zxid(-1), &[]);
        assert!(learning.world.pipeline.role().learns());
        learning
    }

    fn performs(&self, output: impl FnOnce(&mut Machine) -> Vec<Output>) {
        let (mut guard, mut wakes) = (self.world.pipeline.lock(), Wakes::default());
        let out = output(&mut guard.member.machine);
        self.world.pipeline.perform(&mut guard, out, &mut wakes);
        drop(guard);
        self.world.pipeline.wake(&wakes);
    }

    /// The leader says something.
    fn hears(&self, what: i32, zxid: Zxid, data: &[u8]) {
        self.performs(|machine| {
            let Machine::Learning(learner) = machine else { panic!("it has no leader") };
            let mut out = Vec::new();
            learner.receive(Packet::with(what, zxid, data.to_vec()), 0, &mut out).unwrap();
            out
        });
    }

    /// A transaction that the session has asked for, here or elsewhere, as this kind of packet.
    fn learns(&self, what: i32, counter: u32, xid: i32, op: OpCode, txn: Txn<'_>) {
        let header = TxnHeader { client_id: SESSION, cxid: xid, zxid: z(counter).0, time_ms: 0, op: op.0 };
        let mut record = Vec::new();
        TxnRecord { header, txn, digest: None }.encode(&mut record);
        self.hears(what, z(counter), &record);
    }

    /// As [`Learning::learns`]: the session has made this node.
    fn learns_create(&self, what: i32, counter: u32, xid: i32, path: &str) {
        let request = create_request(path, 0).to_bytes();
        let mut body = request[..request.len() - 4].to_vec();
        false.encode(&mut body);
        (-1i32).encode(&mut body);
        let txn = Txn::decode(OpCode::CREATE, &mut Reader::unlimited(&body)).unwrap();
        self.learns(what, counter, xid, OpCode::CREATE, txn);
    }

    /// What is on its way to the disk is there, then the leader commits this one.
    fn commits(&mut self, counter: u32) {
        self.world.sync();
        self.hears(kind::COMMIT, z(counter), &[]);
        self.world.wake();
    }

    /// The client comes by a new connection; the leader is asked.
    fn tries(&mut self) -> Client {
        self.tries_after(Zxid::ZERO)
    }

    /// The same, when it has seen this.
    fn tries_after(&mut self, Zxid(last_zxid_seen): Zxid) -> Client {
        let number = self.world.reactors[0].open("127.0.0.1:1".parse().unwrap(), 0);
        let client = Client { reactor: 0, number };
        let password = session::password(SESSION);
        let (session_id, password) = (SESSION, Some(&password[..]));
        let request = ConnectRequest { protocol_version: 0, last_zxid_seen, timeout_ms: 5000, session_id, password };
        self.world.send_body(client, &request.to_bytes());
        assert_eq!(self.tells(kind::REVALIDATE).data.unwrap()[..8], SESSION.to_bytes());
        client
    }

    /// The client comes back; the leader has given out this many transactions.
    fn comes_back(&mut self, counter: u32) -> Client {
        let client = self.tries();
        self.hears(kind::REVALIDATE, z(counter), &[&SESSION.to_bytes()[..], &[1]].concat());
        self.world.wake();
        assert_eq!(self.world.raw(client).len(), 40, "it is connected at once");
        client
    }

    fn answers(&mut self, client: Client) -> Vec<(i32, ErrorCode)> {
        self.world.replies(client).iter().map(|reply| (reply.xid, reply.err)).collect()
    }

    /// The next packet of this kind that the leader gets.
    fn tells(&mut self, what: i32) -> Packet {
        loop {
            let packet = self.leader.next_packet().unwrap().expect("a socket of endless patience");
            if packet.kind == what {
                return packet;
            }
        }
    }
}

/// `zk_outstanding_requests` alarms operators, and holds clients back at `globalOutstandingLimit`.
#[test]
fn a_request_is_outstanding_once_and_where_its_client_is() {
    let mut follower = Learning::new(false);
    let client = follower.comes_back(0);
    follower.world.create(client, 1, "/a", 0);
    follower.learns_create(kind::PROPOSAL, 1, 1, "/a");
    follower.world.create(client, 2, "/b", 0);
    assert_eq!(follower.world.pipeline.outstanding(), 2);
    follower.commits(1);
    assert_eq!(follower.world.pipeline.outstanding(), 1);
    follower.learns_create(kind::PROPOSAL, 2, 2, "/b");
    follower.learns_create(kind::PROPOSAL, 3, 9, "/by-another-member");
    follower.commits(2);
    assert_eq!(follower.world.pipeline.outstanding(), 0);
}

/// Many clients count their requests from 1 again with each connection.
#[test]
fn order_2_who_comes_back_does_not_get_the_answer_to_an_older_request() {
    let mut follower = Learning::new(false);
    follower.learns_create(kind::PROPOSAL, 1, 1, "/lock");
    let client = follower.comes_back(1);
    follower.world.create(client, 1, "/lock", 0);
    follower.world.get(client, 2, "/lock", false);
    follower.commits(1);
    assert_eq!(follower.answers(client), []);
    follower.learns(kind::PROPOSAL, 2, 1, OpCode::ERROR, Txn::Error { err: ErrorCode::NODE_EXISTS.0 });
    follower.commits(2);
    assert_eq!(follower.answers(client), [(1, ErrorCode::NODE_EXISTS), (2, ErrorCode::OK)]);
}

/// It hears of transactions when they are committed, which may be later than the client comes.
#[test]
fn order_2_who_comes_to_an_observer_does_not_get_the_answer_to_an_older_request() {
    let mut observer = Learning::new(true);
    let client = observer.comes_back(1);
    observer.world.create(client, 1, "/lock", 0);
    observer.learns_create(kind::INFORM, 1, 1, "/lock");
    observer.world.settle();
    assert_eq!(observer.answers(client), []);
    observer.learns(kind::INFORM, 2, 1, OpCode::ERROR, Txn::Error { err: ErrorCode::NODE_EXISTS.0 });
    observer.world.settle();
    assert_eq!(observer.answers(client), [(1, ErrorCode::NODE_EXISTS)]);
}

#[test]
fn order_2_who_comes_back_reads_behind_what_it_asked_for_here_and_then_elsewhere() {
    let mut follower = Learning::new(false);
    let first = follower.comes_back(0);
    follower.world.create(first, 1, "/here", 0);
    follower.learns_create(kind::PROPOSAL, 1, 1, "/here");
    follower.learns_create(kind::PROPOSAL, 2, 1, "/elsewhere");
    let second = follower.comes_back(2);
    follower.world.get(second, 1, "/elsewhere", false);
    follower.commits(1);
    assert_eq!(follower.answers(second), []);
    follower.commits(2);
    assert_eq!(follower.answers(second), [(1, ErrorCode::OK)]);
}

/// An observer serves a new session as soon as that is committed; the disk of the follower between it and the leader may hang.
#[test]
fn a_session_that_an_observer_hears_is_told_before_its_beginning_is_applied() {
    let mut follower = Learning::new(false);
    let heard = [&SESSION.to_bytes()[..], &4000i32.to_bytes()].concat();
    let touched = |follower: &Learning| follower.performs(|_| vec![Output::Touched(heard.clone().into())]);
    touched(&follower);
    follower.hears(kind::PING, z(0), &[]);
    assert_eq!(follower.tells(kind::PING).data.unwrap(), b""[..], "nobody knows it");
    follower.learns(kind::PROPOSAL, 1, 0, OpCode::CREATE_SESSION, Txn::CreateSession { timeout_ms: 4000 });
    touched(&follower);
    follower.hears(kind::PING, z(1), &[]);
    assert_eq!(follower.tells(kind::PING).data.unwrap(), heard);
}

/// A leader of the original takes no more than 174,000 in one packet.
#[test]
fn many_sessions_are_told_in_several_packets() {
    let mut follower = Learning::new(false);
    follower.world.pipeline.engine(|engine| {
        for id in 1..=25_000 {
            engine.sessions.track(id, 4000, 0);
            engine.sessions.bind(id, crate::state::engine::ConnectionKey { reactor: 0, number: 1 });
        }
    });
    follower.hears(kind::PING, z(0), &[]);
    let mut told = std::collections::HashSet::new();
    for expected in [10_000, 10_000, 5_000] {
        let data = follower.tells(kind::PING).data.unwrap();
        assert_eq!(data.len(), expected * 12);
        told.extend(data.chunks(12).map(<[u8]>::to_vec));
    }
    assert_eq!(told.len(), 25_000);
}

/// To the leader both come from the follower, so it does not see that the session has moved.
#[test]
fn order_2_what_an_observer_says_for_a_client_that_has_left_it_is_refused_by_the_follower_between() {
    let mut follower = Learning::new(false);
    follower.learns(kind::PROPOSAL, 1, 0, OpCode::CREATE_SESSION, Txn::CreateSession { timeout_ms: 4000 });
    follower.commits(1);
    let asks = |follower: &mut Learning, xid: i32| {
        let mut data = [&SESSION.to_bytes()[..], &xid.to_bytes(), &OpCode::CREATE.0.to_bytes()].concat();
        create_request("/lock", 0).encode(&mut data);
        follower.performs(|_| vec![Output::Request { link: 7, data: data.clone().into(), ids: Vec::new() }]);
        let told = follower.tells(kind::REQUEST).data.unwrap();
        (told == data).then_some(xid).ok_or_else(|| i32::from_be_bytes(told[8..12].try_into().unwrap()))
    };
    assert_eq!(asks(&mut follower, 1), Ok(1));
    let client = follower.comes_back(1);
    let other = asks(&mut follower, 2).expect_err("something else takes its place");
    follower.world.create(client, 2, "/lock", 0);
    follower.tells(kind::REQUEST);
    follower.learns(kind::PROPOSAL, 2, other, OpCode::ERROR, Txn::Error { err: ErrorCode::BAD_ARGUMENTS.0 });
    follower.learns_create(kind::PROPOSAL, 3, 2, "/lock");
    follower.commits(2);
    assert_eq!(follower.answers(client), []);
    follower.commits(3);
    assert_eq!(follower.answers(client), [(2, ErrorCode::OK)]);
    // And back again, while the last words of the connection here are on their way.
    let data = [&SESSION.to_bytes()[..], &4000i32.to_bytes()].concat();
    follower.performs(|_| vec![Output::Revalidate { link: 7, data: data.clone().into(), sure: false }]);
    assert_eq!(follower.tells(kind::REVALIDATE).data.unwrap(), data);
    let (connection, body) = (follower.world.reactors[0].key(client.number), create_request("/late", 0).to_bytes());
    let (identities, reads) = ([].into(), Vec::new());
    let what = Wanted::Write { session: SESSION, xid: 3, op: OpCode::CREATE, body: body.into(), identities, reads };
    follower.world.pipeline.submit(&mut vec![Submission { connection, what }], None);
    assert_eq!(asks(&mut follower, 4), Ok(4), "nothing was sent before");
    // Its ephemeral nodes would stay.
    let (op, identities) = (OpCode::CLOSE_SESSION, [].into());
    let what = Wanted::Write { session: SESSION, xid: 5, op, body: [].into(), identities, reads: Vec::new() };
    follower.world.pipeline.submit(&mut vec![Submission { connection, what }], None);
    assert_eq!(follower.tells(kind::REQUEST).data.unwrap()[12..16], op.0.to_bytes());
    follower.world.wake();
    assert!(follower.world.closed.contains(&(0, client.number)));
}

/// Behind newer writes by another member, theirs would be the last.
#[test]
fn order_2_the_last_words_by_an_older_connection_are_late_once_another_has_tried_to_come_back() {
    for is_known in [true, false] {
        let mut follower = Learning::new(false);
        if is_known {
            let old = follower.comes_back(0);
            let connection = follower.world.reactors[0].key(old.number);
            follower.tries();
            let (identities, body) = ([].into(), create_request("/late", 0).to_bytes().into());
            let what =
                Wanted::Write { session: SESSION, xid: 3, op: OpCode::CREATE, body, identities, reads: Vec::new() };
            follower.world.pipeline.submit(&mut vec![Submission { connection, what }], None);
        } else {
            follower.tries();
        }
        let data = [&SESSION.to_bytes()[..], &4i32.to_bytes(), &OpCode::CREATE.0.to_bytes()].concat();
        follower.performs(|_| vec![Output::Request { link: 7, data: data.into(), ids: Vec::new() }]);
        let told = follower.tells(kind::REQUEST).data.unwrap();
        assert!(told[8..12] != 3i32.to_bytes() && told[8..12] != 4i32.to_bytes(), "{told:?}");
    }
}

/// The leader's words were late: between two askings the client was elsewhere, and has asked for something there.
#[test]
fn order_2_who_comes_again_is_not_let_in_by_the_answer_to_an_older_asking() {
    let mut follower = Learning::new(false);
    let lives = [&SESSION.to_bytes()[..], &[1]].concat();
    follower.tries();
    let client = follower.tries();
    follower.hears(kind::REVALIDATE, z(0), &lives);
    follower.world.wake();
    assert!(follower.world.raw(client).is_empty());
    follower.learns_create(kind::PROPOSAL, 1, 1, "/elsewhere");
    follower.hears(kind::REVALIDATE, z(1), &lives);
    follower.world.wake();
    assert_eq!(follower.world.raw(client).len(), 40);
    follower.world.get(client, 1, "/elsewhere", false);
    assert_eq!(follower.answers(client), []);
    follower.commits(1);
    assert_eq!(follower.answers(client), [(1, ErrorCode::OK)]);
}

/// The client has gone on to an observer that learns from this follower.
#[test]
fn who_waits_for_a_session_that_is_asked_for_elsewhere_is_sent_away() {
    let mut follower = Learning::new(false);
    let client = follower.tries();
    let data = [&SESSION.to_bytes()[..], &4000i32.to_bytes()].concat();
    follower.performs(|_| vec![Output::Revalidate { link: 7, data: data.into(), sure: false }]);
    follower.world.wake();
    assert!(follower.world.closed.contains(&(0, client.number)));
}

/// The leader goes on proposing after it has said who leads on. Who logs some of that has more history than that one.
#[test]
fn behind_the_end_of_a_term_nothing_more_is_taken() {
    let follower = Learning::new(false);
    follower.performs(|_| vec![Output::End("another leads on".into())]);
    let folder = tempfile::tempdir().unwrap();
    let log = crate::server::disk::log_thread::tests::log_in(&Dirs::new(folder.path(), None));
    let more = || -> Result<Option<Packet>, crate::consensus::zab::Violation> { panic!("nothing more is asked for") };
    let received = follower.world.pipeline.receive(Packet::bare(kind::PING, z(0)), more, &log).unwrap();
    assert!(received.ended.is_some());
}

/// Otherwise it would believe that it holds a lock which others have by now.
#[test]
fn clients_of_a_member_that_hears_nobody_are_sent_away_before_their_sessions_expire() {
    let mut follower = Learning::new(false);
    let client = follower.comes_back(0);
    // The first has begun another term since it was deaf.
    let (new, old, sync_ms) = (i64::MAX / 2, i64::MIN / 2, TIMES.sync_ms);
    for (since_ms, deaf_ms, closed) in [(new, sync_ms, false), (old, sync_ms - 1, false), (old, sync_ms, true)] {
        follower.world.pipeline.served_since_ms.store(since_ms, std::sync::atomic::Ordering::Relaxed);
        follower.world.pipeline.let_go(deaf_ms, sync_ms);
        follower.world.wake();
        assert_eq!(follower.world.closed.contains(&(client.reactor, client.number)), closed, "{deaf_ms}");
    }
}

/// A leader tells where its term begins before anybody has written: in a quiet ensemble its clients could go nowhere else.
#[test]
fn who_has_seen_the_beginning_of_this_term_has_seen_nothing_that_is_missing_here() {
    let mut follower = Learning::new(false);
    let begun = Zxid(follower.world.pipeline.begun.load(std::sync::atomic::Ordering::Relaxed));
    follower.world.reactors[0].set_begun(begun);
    for (last_zxid_seen, closed) in [(z(0).0, false), (z(1).0, true)] {
        let number = follower.world.reactors[0].open("127.0.0.1:1".parse().unwrap(), 0);
        let request =
            ConnectRequest { protocol_version: 0, last_zxid_seen, timeout_ms: 5000, session_id: 0, password: None };
        follower.world.send_body(Client { reactor: 0, number }, &request.to_bytes());
        assert_eq!(follower.world.closed.contains(&(0, number)), closed, "{last_zxid_seen:x}");
    }
}

/// Those who have not seen it are not told of it: followers of the original would refuse them.
#[test]
fn monotone_who_has_seen_the_beginning_of_this_term_is_told_nothing_before_it() {
    for seen in [Zxid::ZERO, z(0)] {
        let mut follower = Learning::new(false);
        follower.world.reactors[0].set_begun(z(0));
        let client = follower.tries_after(seen);
        follower.hears(kind::REVALIDATE, z(0), &[&SESSION.to_bytes()[..], &[1]].concat());
        follower.world.wake();
        follower.world.raw(client);
        let root = Some(&b"/"[..]).to_bytes();
        let ask = |xid: i32, op: OpCode, record: &[u8]| [&xid.to_bytes(), &op.0.to_bytes(), record].concat();
        follower.world.get(client, 1, "/none", false);
        follower.world.send_body(client, &ask(2, OpCode::CHECK_WATCHES, &[root.clone(), 3i32.to_bytes()].concat()));
        follower.world.send_body(client, &ask(3, OpCode::SYNC, &root));
        // It travels with the write.
        follower.world.get(client, 4, "/none", false);
        follower.world.create(client, 5, "/a", 0);
        follower.hears(kind::SYNC, Zxid::ZERO, &[]);
        follower.learns_create(kind::PROPOSAL, 1, 5, "/a");
        follower.commits(1);
        let told: Vec<_> = follower.world.replies(client).iter().map(|reply| Zxid(reply.zxid)).collect();
        assert_eq!(told, [seen, seen, seen, seen, z(1)]);
    }
}

/// Alarms go by it before a leader has to stand down, and ask every member.
#[test]
fn a_member_that_follows_tells_how_many_zxids_are_left() {
    let mut follower = Learning::new(false);
    let left = |follower: &Learning| {
        let mut readings = metrics::Readings::new(metrics::Provider::Prometheus);
        follower.world.pipeline.readings_into(&mut readings);
        readings.own().find(|(own, ..)| *own == metrics::ZXIDS_LEFT).map(|(.., left)| left)
    };
    assert_eq!(left(&follower), Some(f64::from(u32::MAX)));
    follower.learns_create(kind::PROPOSAL, 1, 1, "/a");
    follower.commits(1);
    assert_eq!(left(&follower), Some(f64::from(u32::MAX - 1)));
}
