//! Clients that go from member to member while what they have asked for is still on its way (ORDER-2): a leader, two followers, and
//! two observers that learn from one of them, each with its real pipeline and reactors. Chance decides what moves next: the bytes of a
//! client, packets between two members, a disk, a reactor. Each client writes rising numbers to a node of its own, so what it reads tells
//! whether a write was lost, came late or was seen early.

use super::super::member::Role;
use super::*;
use crate::consensus::zab::catch_up::{CatchUp, Next};
use crate::consensus::zab::{LEADER, Membership, Pending, Times, Voters};
use crate::server::disk::log_thread::{Log, tests::log_in};
use crate::server::peers::link::{Link, Outgoing, PacketReader};
use crate::state::engine::MemberRules;
use crate::store::{Dirs, Epochs};
use crate::wire::proto::session;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};

const TIMES: Times = Times { tick_ms: 1000, init_ms: 100_000, sync_ms: 50_000 };
const SEEDS: u64 = 150;
const STEPS: usize = 2_000;
const CLIENTS: usize = 3;
/// The first of them.
const OBSERVERS: usize = 3;
/// Nodes for each client: a session that is lost leaves its node to nobody.
const NODES: usize = 20;
/// Requests that a client has under way.
const ASKED_MAX: usize = 6;

/// Between a member and the one that it learns from.
struct Wire {
    master: usize,
    learner: usize,
    id: u64,
    outgoing: Outgoing,
    /// What the master hears, and the learner.
    up: PacketReader,
    down: PacketReader,
}

/// A connection of a client.
struct Way {
    member: usize,
    at: Client,
    /// Bytes on their way; nothing stands for their end.
    sent: VecDeque<Option<Vec<u8>>>,
    /// What the server has left when it closed the connection.
    rest: Option<Vec<u8>>,
}

/// A request that a client waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asked {
    Connect,
    Set(usize),
    /// Behind this write by the same connection, if there is one.
    Get(Option<usize>),
    Sync,
    Ephemeral,
    Close,
}

#[derive(Default)]
struct Actor {
    session: i64,
    /// Its session is known to all members.
    global: bool,
    last_seen: i64,
    way: Option<usize>,
    xid: i32,
    asked: VecDeque<(i32, Asked)>,
    node: usize,
    /// The last number that it has sent, and by this connection.
    issued: usize,
    by_this: Option<usize>,
    /// The highest number that it knows to be there.
    known: usize,
    /// It has read this by its connection, and nothing asked for before may change it.
    shown: Option<usize>,
    /// It reads what is settled: always but on an observer, where it takes a sync.
    settled: bool,
    ephemerals: usize,
}

struct Ensemble {
    random: StdRng,
    members: Vec<World>,
    gathered: Vec<[Vec<Submission>; 2]>,
    wires: Vec<Wire>,
    /// Numbers of links.
    linked: u64,
    /// Nothing gets through to this learner for so many steps.
    cut: (usize, usize),
    ways: Vec<Option<Way>>,
    actors: Vec<Actor>,
    log: Log,
    local: bool,
    /// Members lose those that they learn from.
    fails: bool,
    /// Whose disk takes its time; all may be as quick.
    slow: usize,
    /// Sessions that are said to have ended.
    ended: Vec<i64>,
}

fn node(actor: usize, number: usize) -> String {
    format!("/c{actor}.{number}")
}

impl Ensemble {
    fn new(seed: u64, log: Log) -> Ensemble {
        let local = seed % 3 == 2;
        let rules = |me| MemberRules { me, local_sessions: local, upgrading: true };
        let members: Vec<World> = (1..=5).map(|me| World::build(Some(rules(me)), |_| {})).collect();
        let text = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant\nserver.4=d:1:2:observer\nserver.5=e:1:2:observer\nversion=0";
        let active = Membership { voters: Voters::majority([1, 2, 3]), text: text.into(), version: 0, leads_on: true };
        members[0].pipeline.begin_leading(active, Pending::Nothing, Epochs { accepted: 0, current: 0 }, TIMES);
        let gathered = members.iter().map(|_| Default::default()).collect();
        let actors = (0..CLIENTS).map(|_| Actor::default()).collect();
        let random = StdRng::seed_from_u64(seed);
        let mut all = Ensemble {
            random,
            members,
            gathered,
            wires: Vec::new(),
            linked: 10,
            cut: (0, 0),
            ways: Vec::new(),
            actors,
            log,
            local,
            fails: seed % 2 == 1,
            slow: seed as usize % 7,
            ended: Vec::new(),
        };
        all.wire(0, 1);
        all.wire(0, 2);
        all.settle();
        all.wire(1, 3);
        all.wire(1, 4);
        all.settle();
        let roles: Vec<_> = all.members.iter().map(|member| member.pipeline.role()).collect();
        assert_eq!(roles, [Role::Leading, Role::Following, Role::Following, Role::Observing, Role::Observing]);
        let maker = Client { reactor: 0, number: all.members[0].reactors[0].open("127.0.0.1:1".parse().unwrap(), 0) };
        let request =
            ConnectRequest { protocol_version: 0, last_zxid_seen: 0, timeout_ms: 5000, session_id: 0, password: None };
        all.members[0].send_body(maker, &request.to_bytes());
        for number in 0..CLIENTS * NODES {
            all.settle();
            all.members[0].create(maker, number as i32 + 1, &node(number / NODES, number % NODES), 0);
        }
        all.settle();
        all
    }

    fn wire(&mut self, master: usize, learner: usize) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let near = TcpStream::connect(address).unwrap();
        let far = listener.accept().unwrap().0;
        let readers = [&far, &near].map(|socket| {
            socket.set_nodelay(true).unwrap();
            socket.set_nonblocking(true).unwrap();
            PacketReader::new(socket.try_clone().unwrap(), 1 << 20)
        });
        let [up, down] = readers;
        self.linked += 1;
        let id = self.linked;
        let (link, outgoing) = Link::new(id, address, far, Arc::default());
        self.members[master].pipeline.opened(link);
        let (link, _) = Link::new(LEADER, address, near, Arc::default());
        let observer = learner >= OBSERVERS;
        let epoch = i64::from(self.linked > 14);
        let epochs = Epochs { accepted: epoch, current: epoch };
        self.members[learner].pipeline.begin_learning(1, link, observer, 0, false, epochs, TIMES);
        self.wires.push(Wire { master, learner, id, outgoing, up, down });
    }

    /// A follower or an observer loses the one that it learns from, and so do its own observers. They begin anew.
    fn parts_with_its_master(&mut self, learner: usize) {
        let lost = |wire: &Wire| wire.learner == learner || wire.master == learner;
        let (lost, kept): (Vec<Wire>, Vec<Wire>) = std::mem::take(&mut self.wires).into_iter().partition(lost);
        self.wires = kept;
        for Wire { master, id, learner, .. } in &lost {
            self.members[*master].pipeline.parted(*id);
            let World { pipeline, .. } = &self.members[*learner];
            std::thread::scope(|scope| {
                let standing_down = scope.spawn(|| pipeline.stand_down().unwrap());
                while !standing_down.is_finished() {
                    self.members[*learner].sync();
                    if let Some(waits) = super::take_roll(pipeline) {
                        waits.send(()).unwrap();
                    }
                }
            });
        }
        // There are no files from which something could be taken back: what they hold is committed before they are back.
        let zxid = |world: &World| world.pipeline.gate.read(Tree::zxid);
        while lost.iter().any(|wire| zxid(&self.members[wire.learner]) > zxid(&self.members[0])) {
            self.settle();
        }
        // Who serves others has to be served first.
        for Wire { master, learner, .. } in &lost {
            self.wire(*master, *learner);
            while !self.members[*learner].pipeline.role().serves() {
                self.goes_up(self.wires.len() - 1, usize::MAX);
                self.goes_down(self.wires.len() - 1, usize::MAX);
                self.members[*learner].sync();
                if *master != 0 {
                    let above = self.wires.iter().position(|wire| wire.learner == *master).unwrap();
                    self.goes_up(above, usize::MAX);
                    self.goes_down(above, usize::MAX);
                }
            }
        }
    }

    /// Everything arrives, until nothing is on its way. What clients have to say waits.
    fn settle(&mut self) {
        let mut quiet = 0;
        while quiet < 3 {
            let mut moved = false;
            for wire in 0..self.wires.len() {
                moved |= self.goes_up(wire, usize::MAX) | self.goes_down(wire, usize::MAX);
            }
            for member in 0..self.members.len() {
                self.members[member].sync();
                for reactor in 0..2 {
                    self.reacts(member, reactor, None);
                    moved |= self.submits(member, reactor);
                }
            }
            quiet = if moved { 0 } else { quiet + 1 };
        }
    }

    /// Some packets reach the one that is learned from.
    fn goes_up(&mut self, wire: usize, count: usize) -> bool {
        let Wire { master, id, outgoing, up, .. } = &mut self.wires[wire];
        let pipeline = &self.members[*master].pipeline;
        let mut left = count;
        let first = up.next_packet().unwrap();
        let moved = first.is_some();
        if let Some(first) = first {
            let more = || {
                left -= 1;
                if left == 0 { Ok(None) } else { up.read_packet() }
            };
            pipeline.receive_from::<io::Error>(*id, first, more, &self.log).unwrap();
        }
        outgoing.run_now(|_, peer, mut socket| {
            let mut learner = CatchUp::new(peer);
            assert_eq!(pipeline.next_for(*id, &mut learner), Ok(Next::Turn { by_copy: false }));
            match pipeline.next_for(*id, &mut learner) {
                Ok(Next::Joined(_, Some(head))) => socket.write_all(&head.encode())?,
                other => panic!("{other:?}"),
            }
            pipeline.brought(*id);
            Ok(())
        });
        moved
    }

    /// Some packets reach the one that learns.
    fn goes_down(&mut self, wire: usize, count: usize) -> bool {
        let Wire { learner, down, .. } = &mut self.wires[wire];
        let Some(first) = down.next_packet().unwrap() else { return false };
        let mut left = count;
        let more = || {
            left -= 1;
            if left == 0 { Ok::<_, Refusal>(None) } else { Ok(down.read_packet().unwrap()) }
        };
        let received = self.members[*learner].pipeline.receive(first, more, &self.log).unwrap();
        assert!(received.work.is_none() && received.ended.is_none(), "{:?}", received.ended);
        true
    }

    fn reacts(&mut self, member: usize, reactor: usize, input: Option<(Number, &[u8])>) {
        let world = &mut self.members[member];
        let wishes = world.react(reactor, input);
        self.gathered[member][reactor].extend(wishes);
        for (reactor, number) in std::mem::take(&mut world.closed) {
            let is_it = |way: &&mut Way| way.member == member && (way.at.reactor, way.at.number) == (reactor, number);
            let way = self.ways.iter_mut().flatten().find(is_it);
            if let Some(way) = way {
                way.rest = Some(world.raw(way.at));
            }
            Self::parts(world, reactor, number);
        }
    }

    /// A connection is gone, as its server sees it.
    fn parts(world: &mut World, reactor: usize, number: Number) {
        let key = world.reactors[reactor].key(number);
        if let Some(session) = world.reactors[reactor].closed(number) {
            world.pipeline.unbind(session, key);
        }
    }

    fn submits(&mut self, member: usize, reactor: usize) -> bool {
        let wishes = &mut self.gathered[member][reactor];
        let some = !wishes.is_empty();
        self.members[member].pipeline.submit(wishes, None);
        some
    }

    /// Some of what a client has said reaches its server.
    fn arrives(&mut self, way: usize) -> bool {
        let Some(Way { member, at, sent, rest }) = &mut self.ways[way] else { return false };
        let (member, at) = (*member, *at);
        match sent.pop_front() {
            None => return false,
            _ if rest.is_some() => {}
            Some(Some(bytes)) => self.reacts(member, at.reactor, Some((at.number, &bytes))),
            Some(None) => {
                Self::parts(&mut self.members[member], at.reactor, at.number);
                self.ways[way] = None;
            }
        }
        true
    }

    fn step(&mut self) {
        let (members, wires, actors) = (self.members.len(), self.wires.len(), self.actors.len());
        let (member, reactor) = (self.random.random_range(0..members), self.random.random_range(0..2));
        let (wire, count) = (self.random.random_range(0..wires), self.random.random_range(1..6));
        if self.fails && self.random.random_range(0..400) == 0 {
            return self.parts_with_its_master(1 + wire);
        }
        match &mut self.cut {
            (_, 0) if self.random.random_range(0..300) == 0 => self.cut = (1 + wire, self.random.random_range(50..500)),
            (_, steps) => *steps = steps.saturating_sub(1),
        }
        let gets_through = self.cut.1 == 0 || self.wires[wire].learner != self.cut.0;
        match self.random.random_range(0..16) {
            0..2 => drop(self.goes_up(wire, count)),
            2..5 if gets_through => drop(self.goes_down(wire, count)),
            2..5 => {}
            5..7 if member != self.slow || count == 1 => self.members[member].sync(),
            7..9 => self.reacts(member, reactor, None),
            9..11 => drop(self.submits(member, reactor)),
            11..13 => {
                let talks = |way: &usize| self.ways[*way].as_ref().is_some_and(|way| !way.sent.is_empty());
                let ways: Vec<usize> = (0..self.ways.len()).filter(talks).collect();
                if !ways.is_empty() {
                    let way = self.random.random_range(0..ways.len());
                    self.arrives(ways[way]);
                }
            }
            _ => {
                let actor = self.random.random_range(0..actors);
                self.acts(actor);
            }
        }
    }

    fn acts(&mut self, id: usize) {
        self.reads(id);
        let roll = self.random.random_range(0..100);
        let actor = &mut self.actors[id];
        let Some(way) = actor.way else { return self.comes(id) };
        let ends = actor.asked.iter().any(|(_, asked)| *asked == Asked::Close);
        if roll < 6 && !ends {
            return self.leaves(id);
        }
        if actor.asked.len() >= ASKED_MAX
            || ends
            || actor.asked.front().is_some_and(|(_, asked)| *asked == Asked::Connect)
        {
            return;
        }
        actor.xid += 1;
        let (xid, path) = (actor.xid, node(id, actor.node));
        let (asked, op, body) = match roll {
            0..40 => {
                actor.issued += 1;
                actor.by_this = Some(actor.issued);
                let number = actor.issued.to_string();
                let request =
                    SetDataRequest { path: Some(path.as_str().into()), data: Some(number.as_bytes()), version: -1 };
                (Asked::Set(actor.issued), OpCode::SET_DATA, request.to_bytes())
            }
            40..85 => {
                let request = PathWatchRequest { path: Some(path.as_str().into()), watch: false };
                (Asked::Get(actor.by_this), OpCode::GET_DATA, request.to_bytes())
            }
            85..92 => (Asked::Sync, OpCode::SYNC, PathRequest { path: Some(path.as_str().into()) }.to_bytes()),
            92..94 => (Asked::Close, OpCode::CLOSE_SESSION, Vec::new()),
            _ => {
                actor.ephemerals += 1;
                let path = format!("{path}.e{}", actor.ephemerals);
                (Asked::Ephemeral, OpCode::CREATE, create_request(&path, 1).to_bytes())
            }
        };
        actor.asked.push_back((xid, asked));
        let content = [RequestHeader { xid, op: op.0 }.to_bytes(), body].concat();
        self.says(way, &content);
    }

    fn says(&mut self, way: usize, content: &[u8]) {
        let mut frame = (content.len() as i32).to_bytes();
        frame.extend_from_slice(content);
        self.ways[way].as_mut().unwrap().sent.push_back(Some(frame));
    }

    fn comes(&mut self, id: usize) {
        let (member, reactor) = (self.random.random_range(0..self.members.len()), self.random.random_range(0..2));
        let number = self.members[member].reactors[reactor].open("127.0.0.1:1".parse().unwrap(), 0);
        let way = Way { member, at: Client { reactor, number }, sent: VecDeque::new(), rest: None };
        self.ways.push(Some(way));
        let way = self.ways.len() - 1;
        let actor = &mut self.actors[id];
        (actor.way, actor.xid, actor.by_this, actor.shown, actor.settled) =
            (Some(way), 0, None, None, member < OBSERVERS);
        actor.asked = [(0, Asked::Connect)].into();
        let password = session::password(actor.session);
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: actor.last_seen,
            timeout_ms: 50_000,
            session_id: actor.session,
            password: (actor.session != 0).then_some(&password),
        };
        self.says(way, &request.to_bytes());
    }

    fn leaves(&mut self, id: usize) {
        let actor = &mut self.actors[id];
        actor.asked.clear();
        if let Some(way) = actor.way.take().and_then(|way| self.ways[way].as_mut()) {
            way.sent.push_back(None);
        }
    }

    /// A client reads what its server has sent.
    fn reads(&mut self, id: usize) {
        let Some(way) = self.actors[id].way else { return };
        let Some(Way { member, at, rest, .. }) = &mut self.ways[way] else { unreachable!("it has not left") };
        let (bytes, closed) = match rest.take() {
            Some(bytes) => (bytes, true),
            None => (self.members[*member].raw(*at), false),
        };
        let mut reader = Reader::unlimited(&bytes);
        while !reader.is_empty() {
            let length = reader.int().unwrap() as usize;
            self.hears(id, reader.take(length).unwrap());
        }
        if closed {
            self.ways[way] = None;
            let actor = &mut self.actors[id];
            // Who has ended its session does not ask what has become of it.
            if actor.asked.iter().any(|(_, asked)| *asked == Asked::Close) {
                *actor = Actor { node: actor.node + 1, ..Actor::default() };
            }
            actor.way = None;
            actor.asked.clear();
        }
    }

    fn hears(&mut self, id: usize, frame: &[u8]) {
        let (local, actor) = (self.local, &mut self.actors[id]);
        let (xid, asked) = actor.asked.pop_front().expect("it has asked for something");
        let mut reader = Reader::unlimited(frame);
        if asked == Asked::Connect {
            let answer = ConnectResponse::decode(&mut reader).unwrap();
            if answer.session_id == 0 {
                assert!(!actor.global, "client {id}: its session is known to everybody and has not ended");
                let fresh = Actor { node: actor.node + 1, way: actor.way, ..Actor::default() };
                *actor = fresh;
                assert!(actor.node < NODES);
            } else {
                assert!(actor.session == 0 || actor.session == answer.session_id);
                (actor.session, actor.global) = (answer.session_id, actor.global || !local);
            }
            return;
        }
        let header = ReplyHeader::decode(&mut reader).unwrap();
        assert_eq!((header.xid, header.err), (xid, 0), "client {id} waits for {asked:?}");
        assert!(
            header.zxid >= actor.last_seen,
            "client {id} goes back from {:x} to {:x}",
            actor.last_seen,
            header.zxid
        );
        actor.last_seen = header.zxid;
        match asked {
            Asked::Connect => {}
            Asked::Set(number) => {
                let stat = Stat::decode(&mut reader).unwrap();
                assert_eq!(stat.data_length as usize, number.to_string().len());
                actor.known = actor.known.max(number);
            }
            Asked::Get(behind) => {
                let found = GetDataResponse::decode(&mut reader).unwrap().data.unwrap();
                let found: usize = std::str::from_utf8(found).unwrap().parse().unwrap();
                assert!(found >= actor.known, "client {id} knows of {} and reads {found}", actor.known);
                let expected = behind.or(actor.shown).filter(|_| actor.settled || behind.is_some());
                assert_eq!(found, expected.unwrap_or(found), "client {id}, behind {behind:?}");
                (actor.known, actor.shown) = (found, Some(found));
            }
            Asked::Sync => {
                // What it read before may have been older.
                actor.shown = actor.shown.filter(|_| actor.settled);
                actor.settled = true;
            }
            Asked::Ephemeral => actor.global = true,
            Asked::Close => {
                self.ended.push(actor.session);
                actor.asked = [(0, Asked::Close)].into();
            }
        }
    }

    /// Everything arrives, everybody is answered, and all trees are one.
    fn ends(&mut self) {
        for _ in 0..20 {
            for way in 0..self.ways.len() {
                while self.arrives(way) {}
            }
            self.settle();
            for id in 0..self.actors.len() {
                self.reads(id);
                if self.actors[id].way.is_none() {
                    self.comes(id);
                }
            }
        }
        for (id, actor) in self.actors.iter().enumerate() {
            assert_eq!(
                actor.asked,
                [],
                "client {id} waits for ever, at {:?}",
                actor.way.map(|way| {
                    let way = self.ways[way].as_ref().unwrap();
                    (way.member, way.at.reactor)
                })
            );
        }
        let trees: Vec<_> =
            self.members.iter().map(|member| member.pipeline.gate.read(|tree| (tree.zxid(), tree.digest()))).collect();
        assert!(trees.iter().all(|tree| *tree == trees[0]), "{trees:?}");
        let lives = |id: &&i64| self.members[0].pipeline.gate.read(|tree| tree.sessions().contains_key(*id));
        assert_eq!(self.ended.iter().find(lives), None, "it has ended");
    }
}

/// Nothing that a leader says is wrong.
#[derive(Debug)]
struct Refusal(#[allow(dead_code)] crate::consensus::zab::Violation);

impl From<crate::consensus::zab::Violation> for Refusal {
    fn from(violation: crate::consensus::zab::Violation) -> Self {
        Refusal(violation)
    }
}

/// A client of the original leaves when an answer is not to what it has asked for first.
#[test]
fn order_2_a_leader_that_ends_answers_nothing_behind_a_write_that_it_does_not_take() {
    let folder = tempfile::tempdir().unwrap();
    let mut all = Ensemble::new(0, log_in(&Dirs::new(folder.path(), None)));
    let client = Client { reactor: 0, number: all.members[1].reactors[0].open("127.0.0.1:1".parse().unwrap(), 0) };
    let request =
        ConnectRequest { protocol_version: 0, last_zxid_seen: 0, timeout_ms: 5000, session_id: 0, password: None };
    all.members[1].send_body(client, &request.to_bytes());
    all.settle();
    assert!(!all.members[1].raw(client).is_empty());
    all.members[0].pipeline.close();
    all.members[1].create(client, 1, "/late", 0);
    all.members[1].send(client, 2, OpCode::SYNC, &PathRequest { path: Some("/".into()) });
    all.settle();
    assert!(all.members[1].raw(client).is_empty());
}

/// `OXKEEPER_SEEDS=10000..20000 cargo test --lib order_2_clients` looks further.
#[test]
fn order_2_clients_that_move_find_what_they_have_asked_for_and_nothing_comes_late() {
    let folder = tempfile::tempdir().unwrap();
    let asked = std::env::var("OXKEEPER_SEEDS").ok();
    let range = asked.as_deref().and_then(|range| range.split_once(".."));
    let seeds = range.map_or(0..SEEDS, |(from, to)| from.parse().unwrap()..to.parse().unwrap());
    for seed in seeds {
        let told = std::panic::catch_unwind(|| {
            let mut all = Ensemble::new(seed, log_in(&Dirs::new(folder.path(), None)));
            (0..STEPS).for_each(|_| all.step());
            all.ends();
        });
        assert!(told.is_ok(), "seed {seed}");
    }
}
