//! What a member of an ensemble does for the others, and what it decides by itself for its clients.

use super::super::member::Machine;
use super::super::pipeline::Wakes;
use super::*;
use crate::consensus::zab::{Output, Packet, kind};
use crate::state::engine::MemberRules;
use crate::wire::proto::txn::{Txn, TxnHeader};

#[test]
fn a_write_that_the_access_lists_here_forbid_takes_no_transaction() {
    let member = MemberRules { me: 1, local_sessions: true, upgrading: true };
    let mut world = World::build(Some(member), |settings| settings.eager_acl_check = true);
    world.lead();
    let (client, _) = world.asks(0, Some(false));
    let for_readers = AclEntry { perms: 1, scheme: Some("world".into()), id: Some("anyone".into()) };
    let request = CreateRequest { acl: Some(vec![for_readers]), ..create_request("/a", 0) };
    world.send(client, 1, OpCode::CREATE, &request);
    // Behind another write: whoever judges that judges this.
    world.set(client, 2, "/a", b"1");
    world.settle();
    world.set(client, 3, "/a", b"1");
    world.create(client, 4, "/a/b", 0);
    world.send(client, 5, OpCode::DELETE, &PathVersionRequest { path: Some("/a/b".into()), version: -1 });
    let of_nobody = AclEntry { perms: 1, scheme: Some("nonsense".into()), id: Some("x".into()) };
    let malformed = CreateRequest { acl: Some(vec![of_nobody]), ..create_request("/a/b", 0) };
    world.send(client, 6, OpCode::CREATE, &malformed);
    world.create(client, 7, "/missing/b", 0);
    world.settle();
    let found: Vec<_> = world.replies(client).iter().map(|reply| (reply.xid, reply.err)).collect();
    let refused = ErrorCode::NO_AUTH;
    assert_eq!(found[..5], [(1, ErrorCode::OK), (2, refused), (3, refused), (4, refused), (5, refused)]);
    assert_eq!(found[5..], [(6, ErrorCode::INVALID_ACL), (7, ErrorCode::NO_NODE)]);
    assert_eq!(world.pipeline.gate.read(Tree::zxid), Zxid::new(1, 3), "of 1, 2 and 7");
}

#[test]
fn an_observer_is_brought_up_to_date_when_there_is_room_and_a_voter_at_once() {
    let mut world = World::member(false, false);
    world.lead();
    let pipeline = &world.pipeline;
    let (voter, observer, other) = (7, 8, 9);
    if let Machine::Leading(leader) = &mut pipeline.lock().member.machine {
        leader.opened(voter, 0);
        let greeting = [&2i64.to_bytes()[..], &0x1_0000i32.to_bytes(), &0i64.to_bytes()].concat();
        leader.receive(voter, Packet::with(kind::FOLLOWERINFO, Zxid(0), greeting), 0, &mut Vec::new());
    }
    let copied = pipeline.try_sync(observer, true, 1);
    assert!(copied.is_some() && pipeline.try_sync(other, true, 1).is_none());
    assert!(pipeline.try_sync(other, false, 1).is_some(), "it is sent what it lacks");
    assert!(pipeline.try_sync(voter, true, 1).is_some());
    drop(copied);
    assert!(pipeline.try_sync(other, true, 1).is_some());
    assert!(pipeline.begin_sync(other, true, 0).is_err(), "it is not there any more, and nobody waits for it");
}

#[test]
fn a_new_leader_ends_what_is_left_of_sessions_that_nobody_knows() {
    let mut world = World::member(false, false);
    world.lead();
    let (client, _) = world.asks(0, Some(false));
    world.create(client, 1, "/mine", 1);
    world.settle();
    let request = create_request("/lost", 0).to_bytes();
    let body = [&request[..request.len() - 4], &[1], &(-1i32).to_be_bytes()].concat();
    let txn = Txn::decode(OpCode::CREATE, &mut Reader::unlimited(&body)).unwrap();
    world.pipeline.gate.write(|tree| {
        let header = TxnHeader { client_id: 77, cxid: 0, zxid: tree.zxid().0, time_ms: 0, op: OpCode::CREATE.0 };
        tree.apply(&header, &txn, None);
        assert!(tree.get("/lost").is_some());
    });
    world.pipeline.end_orphans();
    world.settle();
    world.pipeline.gate.read(|tree| assert!(tree.get("/lost").is_none() && tree.get("/mine").is_some()));
}

#[test]
fn what_the_engine_has_counted_stays_when_the_next_term_begins() {
    let world = World::new();
    let counted = || {
        let mut readings = crate::telemetry::metrics::Readings::new(crate::telemetry::metrics::Provider::Prometheus);
        world.pipeline.readings_into(&mut readings);
        let over_quota = crate::telemetry::metrics::QUOTA_EXCEEDED_ERROR_PER_NAMESPACE;
        readings.counters().find(|(counter, ..)| *counter == over_quota).map(|(.., times)| times)
    };
    world.pipeline.engine(|engine| engine.over_quota.insert("a".into(), 2));
    assert_eq!(counted(), Some(2));
    world.pipeline.begin(&mut world.pipeline.lock());
    assert_eq!(counted(), Some(2));
}

#[test]
fn srst_forgets_the_sizes_of_proposals_and_nothing_that_prometheus_counts() {
    use crate::telemetry::metrics::Provider;
    for (provider, kept) in [(Provider::Default, false), (Provider::Prometheus, true)] {
        let member = MemberRules { me: 1, local_sessions: false, upgrading: false };
        let mut world = World::build(Some(member), |settings| settings.provider = provider);
        world.lead();
        let (client, _) = world.asks(0, Some(false));
        world.create(client, 1, "/a", 0);
        world.settle();
        assert_ne!(world.pipeline.proposal_sizes(), Some([-1; 3]));
        world.pipeline.reset_readings();
        let reactor = &mut world.reactors[0];
        reactor.stats.refused = 1;
        reactor.reset_statistics();
        assert_eq!(world.pipeline.proposal_sizes(), Some([-1; 3]));
        let stats = &reactor.stats;
        assert_eq!((stats.bytes_received > 0, stats.refused > 0, stats.received), (kept, kept, 0));
    }
}

/// The reaper makes a list, and may come to a node much later.
#[test]
fn a_node_whose_time_was_over_and_that_was_written_to_stays() {
    let mut world = World::new();
    let client = world.connect(0);
    for (xid, path, ttl_ms) in [(1i32, "/over", 1i64), (2, "/written", 60_000)] {
        let header = [&xid.to_be_bytes()[..], &OpCode::CREATE_TTL.0.to_be_bytes()].concat();
        world.send_body(client, &[&header[..], &create_request(path, 5).to_bytes(), &ttl_ms.to_be_bytes()].concat());
    }
    world.settle();
    std::thread::sleep(std::time::Duration::from_millis(5));
    let reaped =
        |path: &str| (0, OpCode::DELETE_CONTAINER, [&(path.len() as u32).to_be_bytes()[..], path.as_bytes()].concat());
    world.pipeline.submit_own(&[reaped("/over"), reaped("/written")]);
    world.settle();
    let stays = |path| world.pipeline.gate.read(|tree| tree.get(path).is_some());
    assert_eq!((stays("/over"), stays("/written")), (false, true));
}

impl World {
    /// The client of a session comes by a new connection, to the other reactor.
    pub(super) fn comes_back(&mut self, session: i64) -> Client {
        let number = self.reactors[1].open("127.0.0.1:1".parse().unwrap(), 0);
        let new = Client { reactor: 1, number };
        let password = crate::wire::proto::session::password(session);
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: 5000,
            session_id: session,
            password: Some(&password),
        };
        self.send_body(new, &request.to_bytes());
        self.wake();
        assert_eq!(self.raw(new).len(), 40, "it is connected at once");
        new
    }
}

/// A client looks for its lock by a new connection, and would make another one.
#[test]
fn order_2_who_comes_back_reads_behind_what_it_had_asked_for() {
    let mut world = World::new();
    let (old, _) = world.asks(0, Some(false));
    let session = world.reactors[0].connection(old.number).unwrap().session().unwrap();
    world.create(old, 1, "/lock", 0);
    let new = world.comes_back(session);
    world.get(new, 1, "/lock", false);
    world.create(new, 2, "/lock", 0);
    world.get(new, 3, "/lock", false);
    assert!(world.replies(new).is_empty());
    world.settle();
    let found: Vec<_> = world.replies(new).iter().map(|reply| (reply.xid, reply.err)).collect();
    assert_eq!(found, [(1, ErrorCode::OK), (2, ErrorCode::NODE_EXISTS), (3, ErrorCode::OK)]);
    world.get(new, 4, "/lock", false);
    assert_eq!(xids(&world.replies(new)), [4]);
}

/// Its place is taken back by its own word alone; what stands behind it would wait for ever.
#[test]
fn an_answer_that_overtakes_the_place_of_its_connection_leaves_it_there() {
    let mut world = World::new();
    let (old, _) = world.asks(0, Some(false));
    let session = world.reactors[0].connection(old.number).unwrap().session().unwrap();
    world.create(old, 1, "/a", 0);
    let new = world.comes_back(session);
    world.create(new, 1, "/b", 0);
    world.get(new, 2, "/b", false);
    let mut delivery = crate::reactor::Delivery::default();
    delivery.written(new.number, &[], 1, Zxid::ZERO, false);
    world.pipeline.mailboxes[new.reactor].deliver(delivery);
    world.wake();
    assert!(world.replies(new).is_empty(), "the read stays where it is");
    world.pipeline.tell(new.reactor as u16, crate::reactor::Item::CaughtUp { number: new.number });
    world.wake();
    assert_eq!(xids(&world.replies(new)), [2]);
}

/// Otherwise a server with much to do (`globalOutstandingLimit`) would never look at what it has sent meanwhile.
#[test]
fn who_has_its_place_is_read_again_and_may_send_one_request_before() {
    let mut world = World::new();
    let (old, _) = world.asks(0, Some(false));
    let session = world.reactors[0].connection(old.number).unwrap().session().unwrap();
    world.create(old, 1, "/a", 0);
    let new = world.comes_back(session);
    assert!(world.reactors[new.reactor].wants_input(new.number, 9_999));
    world.sync();
    let (pipeline, mut turn) = (&world.pipeline, Turn::default());
    pipeline.gate.read(|tree| {
        world.reactors[new.reactor].deliver(tree, pipeline.mailboxes[new.reactor].deliveries(), 9_999, 0, &mut turn);
    });
    assert_eq!(turn.flush, [new.number]);
}

/// A client with a new session.
fn in_session(world: &mut World) -> (Client, i64) {
    let (client, _) = world.asks(0, Some(false));
    world.settle();
    world.replies(client);
    (client, world.reactors[0].connection(client.number).unwrap().session().unwrap())
}

/// Its client and the leader do not agree on where it is; an answer would leave it at that, and every write would fail (ZOOKEEPER-710).
#[test]
fn a_client_whose_session_is_said_to_have_moved_is_sent_away_without_an_answer() {
    let mut world = World::member(false, false);
    world.lead();
    for op in [OpCode::CREATE, OpCode::MULTI] {
        let (client, session) = in_session(&mut world);
        world.pipeline.lock().engine.sessions.set_owner(session, 7);
        match op {
            OpCode::CREATE => world.create(client, 1, "/a", 0),
            _ => world.send(client, 1, op, &crate::wire::proto::records::MultiHeader { op: -1, done: true, err: -1 }),
        }
        world.settle();
        assert!(world.replies(client).is_empty());
        assert!(world.closed.contains(&(0, client.number)));
    }
}

/// Its old connection would keep the session alive when the new one is gone, and show it what others write until it writes itself.
#[test]
fn a_leader_sends_away_whose_session_has_come_to_another_member() {
    let mut world = World::member(false, false);
    world.lead();
    let (client, session) = in_session(&mut world);
    // A question that has waited for a quorum may be older than the connection.
    for (asked, sure, closed) in [(session + 1, false, false), (session, true, false), (session, false, true)] {
        let data = [asked.to_bytes(), 5000i32.to_bytes()].concat();
        let wakes = &mut crate::server::pipeline::Wakes::default();
        assert!(world.pipeline.revalidate(&mut world.pipeline.lock(), 7, &data, sure, wakes).is_ok());
        world.wake();
        assert_eq!(world.closed.contains(&(0, client.number)), closed);
    }
}

/// The error may be of an older request with the same number. Clients that get their answers in another order break.
#[test]
fn order_2_what_was_read_in_front_of_a_write_that_is_said_to_be_elsewhere_is_not_told() {
    let mut world = World::member(false, false);
    world.lead();
    let (client, session) = in_session(&mut world);
    world.create(client, 1, "/a", 0);
    world.get(client, 2, "/a", false);
    world.pipeline.lock().engine.sessions.set_owner(session, 7);
    world.create(client, 3, "/b", 0);
    world.settle();
    assert_eq!(xids(&world.replies(client)), [1]);
    assert!(world.closed.contains(&(0, client.number)));
}

/// Refused, it would leave its ephemeral nodes to nobody.
#[test]
fn a_session_that_is_said_to_have_moved_can_be_ended_all_the_same() {
    let mut world = World::member(false, false);
    world.lead();
    let (client, session) = in_session(&mut world);
    world.create(client, 1, "/a", 1);
    world.settle();
    world.replies(client);
    world.pipeline.lock().engine.sessions.set_owner(session, 7);
    world.send_body(
        client,
        &crate::wire::proto::records::RequestHeader { xid: 2, op: OpCode::CLOSE_SESSION.0 }.to_bytes(),
    );
    world.settle();
    assert_eq!(
        world.replies(client).iter().map(|reply| (reply.xid, reply.err)).collect::<Vec<_>>(),
        [(2, ErrorCode::OK)]
    );
    assert!(world.pipeline.gate.read(|tree| tree.get("/a").is_none() && tree.sessions().is_empty()));
}

/// What is applied when a term ends may never have been committed.
#[test]
fn who_is_sent_away_reads_nothing_of_what_comes_behind() {
    let mut world = World::new();
    let (writer, reader) = (world.connect(0), world.connect(1));
    world.create(writer, 1, "/a", 0);
    world.settle();
    world.get(reader, 1, "/a", true);
    world.replies(reader);
    world.set(writer, 2, "/a", b"never committed");
    // Its reactor has had no time for the news yet.
    world.pipeline.mailboxes[1].close_all();
    world.sync();
    world.get(reader, 2, "/a", false);
    assert!(world.replies(reader).is_empty());
}

/// A server of the original sends on what its clients say. One that asks for what nobody may ask for gets a refusal, and his server
/// stays in the ensemble.
#[test]
fn a_request_of_another_members_client_that_makes_no_sense_is_refused_by_a_transaction() {
    let mut world = World::member(false, false);
    world.lead();
    let (pipeline, mut wakes) = (&world.pipeline, Wakes::default());
    for (op, body, count) in [(OpCode::DELETE_CONTAINER, &b"\0\0\0\x02/a"[..], 1), (OpCode::CREATE_SESSION, b"", 2)] {
        let data = [&5i64.to_bytes()[..], &1i32.to_bytes(), &op.0.to_bytes(), body].concat();
        let request = Output::Request { link: 7, data: data.into(), ids: Vec::new() };
        let mut state = pipeline.lock();
        pipeline.perform(&mut state, vec![request], &mut wakes);
        assert_eq!(state.engine.zxid(), Zxid::new(1, count));
    }
}

#[test]
fn bounded_the_record_of_a_refused_write_does_not_keep_the_room_of_its_request() {
    let mut world = World::member(false, false);
    world.lead();
    let data = [&5i64.to_bytes()[..], &1i32.to_bytes(), &OpCode::DELETE_CONTAINER.0.to_bytes(), &[0; 1 << 20]].concat();
    let request = Output::Request { link: 7, data: data.into(), ids: Vec::new() };
    let mut state = world.pipeline.lock();
    world.pipeline.perform(&mut state, vec![request], &mut Wakes::default());
    let record = state.to_log.pop().unwrap().record;
    drop(state);
    drop(world);
    assert!(record.try_into_mut().unwrap().capacity() < 1_000);
}
