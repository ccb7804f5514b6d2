//! Clients: each has one session at a time, writes, syncs, reads and watches through any server, loses its connection, and
//! comes back to another one with its session. They speak the bytes of the protocol, several requests at a time.

use super::check::{Found, Wish};
use super::reconfigurations::{Part, members};
use super::watches::{Kind, Watch, set_watches};
use super::world::{Event, World};
use crate::wire::jute::{Decode, Encode, Reader};
use crate::wire::proto::acl::Acl;
use crate::wire::proto::records::{
    ConnectRequest, ConnectResponse, CreateRequest, MultiHeader, PathModeRequest, PathRequest, PathVersionRequest,
    PathWatchRequest, ReconfigRequest, ReplyHeader, RequestHeader, SetAclRequest, SetDataRequest, WatcherEvent,
};
use crate::wire::proto::session::password;
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use bytes::Bytes;
use std::collections::VecDeque;

/// What a client says.
#[derive(Debug, Clone)]
pub enum ToServer {
    /// On a new connection.
    Connect(Vec<u8>),
    Frame(Vec<u8>),
    Bye,
}

/// What a client hears.
#[derive(Debug, Clone)]
pub enum ToClient {
    /// Whole frames, from a server that serves in a term of this epoch.
    Frames {
        bytes: Vec<u8>,
        epoch: i64,
    },
    Closed,
}

/// What a request is for.
#[derive(Debug, Clone, PartialEq, Eq)]
enum What {
    Write,
    Close,
    Sync,
    /// getData, exists or getChildren, and whether it leaves a watch.
    Read {
        op: OpCode,
        path: String,
        watch: bool,
    },
    AddWatch {
        path: String,
        kind: Kind,
    },
    RemoveWatches {
        path: String,
    },
    SetWatches,
}

/// Something a client waits for.
#[derive(Debug, Clone)]
struct Asked {
    xid: i32,
    what: What,
    at: i64,
    /// What had been acknowledged to anybody by then.
    told: Zxid,
}

/// A client.
#[derive(Debug, Default)]
pub struct Client {
    /// The server it talks to, that server's life, and the number of the connection.
    pub connected: Option<(usize, u64, u64)>,
    pub ready: bool,
    pub session: i64,
    pub timeout_ms: i32,
    pub last_seen: Zxid,
    xid: i32,
    asked: VecDeque<Asked>,
    /// What a sync that was answered has promised.
    promised: Option<Zxid>,
    since: i64,
    last_at: i64,
    pub done: u64,
    counter: u64,
    pub stopped: bool,
    pub watches: Vec<Watch>,
    /// The place of the last event it has heard.
    pub heard: usize,
}

/// Nodes that clients fight for.
const PATHS: i64 = 6;
/// The number of a setWatches, as the clients of the original have it.
const SET_WATCHES_XID: i32 = -8;
/// removeWatches: whichever there are (`Watcher.WatcherType.Any`).
const ANY_WATCH: i32 = 3;

pub fn acl(which: i32) -> Vec<Acl> {
    let mut list = Acl::open_unsafe();
    if which > 0 {
        list.push(Acl::new(which, "ip", "127.0.0.1"));
    }
    list
}

/// A wish as a request.
pub fn encode(wish: &Wish) -> (OpCode, Vec<u8>) {
    let mut body = Vec::new();
    let list = |which| {
        acl(which)
            .into_iter()
            .map(|acl| crate::wire::proto::acl::AclEntry {
                perms: acl.perms,
                scheme: Some(acl.id.scheme.clone().into()),
                id: Some(acl.id.id.clone().into()),
            })
            .collect::<Vec<_>>()
    };
    let create = |path: &str, data: &[u8], flags: i32, body: &mut Vec<u8>| {
        CreateRequest { path: Some(path.to_owned().into()), data: Some(data), acl: Some(list(0)), flags }.encode(body);
    };
    let op = match wish {
        Wish::Create { path, data, ephemeral } => {
            create(path, data, i32::from(*ephemeral), &mut body);
            OpCode::CREATE
        }
        Wish::Set { path, data, version } => {
            SetDataRequest { path: Some(path.as_str().into()), data: Some(data), version: *version }.encode(&mut body);
            OpCode::SET_DATA
        }
        Wish::Delete { path, version } => {
            PathVersionRequest { path: Some(path.as_str().into()), version: *version }.encode(&mut body);
            OpCode::DELETE
        }
        Wish::SetAcl { path, acl } => {
            SetAclRequest { path: Some(path.as_str().into()), acl: Some(list(*acl)), version: -1 }.encode(&mut body);
            OpCode::SET_ACL
        }
        Wish::Multi { set, data, create: made } => {
            MultiHeader { op: OpCode::SET_DATA.0, done: false, err: -1 }.encode(&mut body);
            SetDataRequest { path: Some(set.as_str().into()), data: Some(data), version: -1 }.encode(&mut body);
            MultiHeader { op: OpCode::CREATE.0, done: false, err: -1 }.encode(&mut body);
            create(made, data, 0, &mut body);
            MultiHeader { op: -1, done: true, err: -1 }.encode(&mut body);
            OpCode::MULTI
        }
        Wish::Reconfigure { members } => {
            let new_members = Some(members.as_str().into());
            ReconfigRequest { joining_servers: None, leaving_servers: None, new_members, cur_config_id: -1 }
                .encode(&mut body);
            OpCode::RECONFIG
        }
        Wish::CloseSession => OpCode::CLOSE_SESSION,
    };
    (op, body)
}

impl Client {
    /// One that has done nothing yet.
    pub fn new(timeout_ms: i32) -> Self {
        Client { timeout_ms, ..Client::default() }
    }

    fn disconnected(&mut self) {
        self.connected = None;
        self.ready = false;
        self.heard = 0;
        self.promised = None;
        self.asked.clear();
    }

    /// The session is no more, and its watches with it.
    fn forget_session(&mut self) {
        (self.session, self.xid, self.last_seen) = (0, 0, Zxid::ZERO);
        self.watches.clear();
        self.disconnected();
    }
}

impl World {
    /// A client does something.
    pub fn client_acts(&mut self, c: usize) {
        let again = self.now + self.range(1, self.plan.client_pause);
        self.at(again, Event::Client(c));
        let now = self.now;
        if self.clients[c].stopped {
            return;
        }
        if self.clients[c].connected.is_none() {
            return self.connect(c);
        }
        let client = &self.clients[c];
        let oldest = client.asked.front().map_or(now, |asked| asked.at);
        if (!client.ready && now - client.since > 2500) || now - oldest > 2500 {
            return self.leave(c);
        }
        if !client.ready {
            return;
        }
        if self.chance(0.004) {
            // A client that moves keeps its session.
            return self.leave(c);
        }
        let asked = &self.clients[c].asked;
        if asked.len() >= 4 || asked.iter().any(|asked| asked.what == What::Close) {
            return;
        }
        if self.chance(0.2) {
            return self.request(c, -2, OpCode::PING, &[]);
        }
        if self.plan.reconfigures && self.chance(0.03) {
            let wish = self.another_membership();
            return self.writes(c, What::Write, wish);
        }
        // Several in one go: what is in front of a write, behind it, and behind another write in front of it.
        for _ in 0..if self.chance(0.2) { 3 } else { 1 } {
            self.asks_for_something(c);
        }
    }

    fn asks_for_something(&mut self, c: usize) {
        let roll = self.range(0, 125);
        let path = format!("/n{}", self.range(0, PATHS));
        let ephemeral = format!("/e{}", self.range(0, PATHS));
        self.clients[c].counter += 1;
        let data = Bytes::from(format!("{c}.{}", self.clients[c].counter));
        let idle = self.clients[c].asked.is_empty();
        let wish = match roll {
            0..25 => {
                let path = if self.chance(0.8) { path } else { ephemeral };
                let op = if self.chance(0.7) { OpCode::GET_DATA } else { OpCode::EXISTS };
                let watch = self.chance(0.4);
                return self.reads(c, op, path, watch);
            }
            25..32 => return self.ask_for(c, What::Sync, OpCode::SYNC, &encoded(&path_request("/n0"))),
            32..50 => Wish::Set { path, data, version: if roll % 3 == 0 { roll as i32 % 4 } else { -1 } },
            50..66 => Wish::Create { path, data, ephemeral: false },
            66..76 => Wish::Delete { path, version: -1 },
            76..86 => Wish::Create { path: ephemeral, data, ephemeral: true },
            86..90 => Wish::Delete { path: ephemeral, version: -1 },
            90..93 => Wish::SetAcl { path, acl: self.range(0, 31) as i32 },
            93..98 => Wish::Multi { set: path, data, create: format!("/n{}", self.range(0, PATHS)) },
            98 if idle => Wish::CloseSession,
            100..112 => {
                let (op, watch) = (OpCode::GET_CHILDREN2, self.chance(0.6));
                return self.reads(c, op, "/".to_owned(), watch);
            }
            112..118 => {
                let (path, kind) = match self.range(0, 4) {
                    0 => ("/".to_owned(), Kind::Recursive),
                    1 => ("/".to_owned(), Kind::Persistent),
                    2 => (path, Kind::Recursive),
                    _ => (path, Kind::Persistent),
                };
                let mode = i32::from(kind == Kind::Recursive);
                let body = encoded(&PathModeRequest { path: Some(path.as_str().into()), mode });
                return self.ask_for(c, What::AddWatch { path, kind }, OpCode::ADD_WATCH, &body);
            }
            118..120 => {
                let path = if self.chance(0.5) { "/".to_owned() } else { path };
                let body = encoded(&PathModeRequest { path: Some(path.as_str().into()), mode: ANY_WATCH });
                return self.ask_for(c, What::RemoveWatches { path }, OpCode::REMOVE_WATCHES, &body);
            }
            _ => Wish::Set { path, data, version: -1 },
        };
        let what = if wish == Wish::CloseSession { What::Close } else { What::Write };
        self.writes(c, what, wish);
    }

    /// Who votes, who observes and who is no member, drawn anew.
    fn another_membership(&mut self) -> Wish {
        let count = self.nodes.len();
        let mut parts: Vec<Part> = (0..count)
            .map(|_| match self.range(0, 10) {
                0..6 => Part::Votes,
                6..8 => Part::Observes,
                _ => Part::Nothing,
            })
            .collect();
        while parts.iter().filter(|part| **part == Part::Votes).count() < 2 {
            let n = self.range(0, count as i64) as usize;
            parts[n] = Part::Votes;
        }
        Wish::Reconfigure { members: members(&parts, self.plan.grouped) }
    }

    fn writes(&mut self, c: usize, what: What, wish: Wish) {
        let (op, body) = encode(&wish);
        let session = self.clients[c].session;
        let xid = self.clients[c].xid + 1;
        self.check.wishes(session, xid, wish);
        self.ask_for(c, what, op, &body);
    }

    fn reads(&mut self, c: usize, op: OpCode, path: String, watch: bool) {
        let body = encoded(&PathWatchRequest { path: Some(path.as_str().into()), watch });
        self.ask_for(c, What::Read { op, path, watch }, op, &body);
    }

    fn ask_for(&mut self, c: usize, what: What, op: OpCode, body: &[u8]) {
        self.clients[c].xid += 1;
        let xid = self.clients[c].xid;
        self.ask_as(c, xid, what, op, body);
    }

    fn ask_as(&mut self, c: usize, xid: i32, what: What, op: OpCode, body: &[u8]) {
        if self.verbose {
            eprintln!("{:>6} client {c} asks for {what:?} by {xid}", self.now);
        }
        let told = self.check.told;
        self.clients[c].asked.push_back(Asked { xid, what, at: self.now, told });
        self.request(c, xid, op, body);
    }

    fn request(&mut self, c: usize, xid: i32, op: OpCode, body: &[u8]) {
        let mut content = encoded(&RequestHeader { xid, op: op.0 });
        content.extend_from_slice(body);
        self.says(c, ToServer::Frame(frame(&content)));
    }

    fn connect(&mut self, c: usize) {
        let n = self.range(0, self.nodes.len() as i64) as usize;
        self.connections += 1;
        let connection = self.connections;
        let incarnation = self.nodes[n].incarnation;
        let client = &mut self.clients[c];
        client.connected = Some((n, incarnation, connection));
        (client.ready, client.since, client.last_at) = (false, self.now, self.now);
        let password = password(client.session);
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: client.last_seen.0,
            timeout_ms: client.timeout_ms,
            session_id: client.session,
            password: Some(if client.session == 0 { &[0; 16] } else { &password }),
        };
        let mut content = encoded(&request);
        false.encode(&mut content);
        self.says(c, ToServer::Connect(frame(&content)));
    }

    /// The client leaves its connection.
    pub fn leave(&mut self, c: usize) {
        if self.clients[c].connected.is_some() {
            self.says(c, ToServer::Bye);
        }
        self.clients[c].disconnected();
    }

    fn says(&mut self, c: usize, message: ToServer) {
        let Some((n, incarnation, connection)) = self.clients[c].connected else { return };
        if self.verbose {
            eprintln!("{:>6} client {c} to server {} by {connection}: {message:02x?}", self.now, n + 1);
        }
        let at = (self.now + self.range(1, 4)).max(self.clients[c].last_at);
        self.clients[c].last_at = at;
        self.at(at, Event::ToServer { node: n, incarnation, connection, client: c, message: Box::new(message) });
    }

    /// A server tells a client something; returns when it arrives.
    pub fn tell_client(&mut self, c: usize, connection: u64, after: i64, message: ToClient) -> i64 {
        let at = (self.now + self.range(1, 4)).max(after);
        self.at(at, Event::ToClient { client: c, connection, message: Box::new(message) });
        at
    }

    /// A client hears something.
    pub fn client_hears(&mut self, c: usize, connection: u64, message: ToClient) {
        let is_its = |world: &World| world.clients[c].connected.is_some_and(|(_, _, of)| of == connection);
        if !is_its(self) {
            return;
        }
        if self.verbose {
            eprintln!("{:>6} client {c} hears by {connection}: {message:02x?}", self.now);
        }
        match message {
            ToClient::Closed => self.clients[c].disconnected(),
            ToClient::Frames { bytes, epoch } => {
                let mut reader = Reader::unlimited(&bytes);
                while !reader.is_empty() && self.check.violation.is_none() && is_its(self) {
                    let frame = reader.buffer().expect("whole frames").expect("a length");
                    match self.clients[c].ready {
                        true => self.hears(c, frame, epoch),
                        false => self.session_answered(c, frame),
                    }
                }
            }
        }
    }

    fn session_answered(&mut self, c: usize, frame: &[u8]) {
        let answer = ConnectResponse::decode(&mut Reader::unlimited(frame)).expect("a server has encoded it");
        let client = &mut self.clients[c];
        if answer.session_id == 0 {
            let session = client.session;
            client.forget_session();
            return self.check.refused(session);
        }
        if client.session != 0 && client.session != answer.session_id {
            let asked = client.session;
            return self.check.fail(format!("client {c} asks for {asked:#x} and gets {:#x}", answer.session_id));
        }
        (client.ready, client.session) = (true, answer.session_id);
        if !client.watches.is_empty() {
            let (standard, persistent) = set_watches(client);
            let mut body = encoded(&standard);
            persistent.encode(&mut body);
            self.ask_as(c, SET_WATCHES_XID, What::SetWatches, OpCode::SET_WATCHES2, &body);
        }
    }

    /// An answer or an event.
    fn hears(&mut self, c: usize, frame: &[u8], epoch: i64) {
        let mut reader = Reader::unlimited(frame);
        let header = ReplyHeader::decode(&mut reader).expect("a server has encoded it");
        let zxid = Zxid(header.zxid);
        if header.xid == -2 {
            return;
        }
        if header.xid == -1 {
            let event = WatcherEvent::decode(&mut reader).expect("a server has encoded it");
            let resumes = self.clients[c].asked.front().is_some_and(|asked| asked.what == What::SetWatches);
            return self.event(c, zxid, event.kind, &event.path.unwrap_or_default(), resumes);
        }
        let client = &mut self.clients[c];
        let Some(asked) = client.asked.pop_front().filter(|asked| asked.xid == header.xid) else {
            return self.check.fail(format!("ORDER-2: client {c} hears of {}, and it is not its turn", header.xid));
        };
        let last = client.last_seen;
        if zxid < last {
            return self.check.fail(format!("D14: client {c} hears of {zxid} after {last}"));
        }
        match asked.what {
            What::SetWatches => self.resumed(c, zxid),
            _ => self.shows(c, zxid),
        }
        let client = &mut self.clients[c];
        client.last_seen = zxid;
        client.done += 1;
        let session = client.session;
        match asked.what {
            // As in the original, a leader that does not know yet that it was replaced answers, too.
            What::Sync if self.check.newest_epoch() == epoch => client.promised = Some(asked.told),
            What::Sync => self.stale_syncs += 1,
            What::Write => self.check.acknowledged(session, asked.xid, frame, asked.told),
            What::Close => {
                if header.err == 0 {
                    client.forget_session();
                }
                self.check.acknowledged(session, asked.xid, frame, asked.told);
            }
            What::Read { op, path, watch } => {
                let promised = client.promised.take();
                let found = found(op, header.err, &mut reader);
                let at_least = promised.unwrap_or_default().max(self.check.last_upto(last));
                self.check.read(&path, &found, zxid, at_least, promised.is_some());
                let kind = match (op, found.is_there()) {
                    (OpCode::GET_CHILDREN2, _) => Kind::Child,
                    (_, true) => Kind::Data,
                    _ => Kind::Exist,
                };
                if watch && (found.is_there() || op == OpCode::EXISTS) {
                    self.watches_from(c, &path, kind, zxid);
                }
            }
            What::AddWatch { path, kind } => self.watches_from(c, &path, kind, zxid),
            What::RemoveWatches { path } => {
                let before = client.watches.len();
                client.watches.retain(|watch| watch.path != path);
                if (client.watches.len() < before) != (header.err == 0) {
                    self.check.fail(format!("WATCH-3: client {c} removes its watches of {path}: {}", header.err));
                }
            }
            What::SetWatches => {}
        }
    }
}

fn encoded(record: &impl Encode) -> Vec<u8> {
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    bytes
}

fn path_request(path: &str) -> PathRequest<'_> {
    PathRequest { path: Some(path.into()) }
}

fn frame(content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    crate::wire::jute::put_bytes(&mut bytes, content);
    bytes
}

/// What the answer to a read says.
fn found(op: OpCode, error: i32, reader: &mut Reader<'_>) -> Found {
    let good = error == ErrorCode::OK.0;
    match op {
        OpCode::GET_DATA if good => {
            let data = reader.buffer().expect("a server has encoded it");
            Found::Data(Bytes::copy_from_slice(data.unwrap_or_default()))
        }
        OpCode::EXISTS if good => Found::There,
        OpCode::GET_CHILDREN2 if good => {
            let names: Vec<Option<_>> = reader.list().expect("a server has encoded it").unwrap_or_default();
            let mut names: Vec<String> = names
                .into_iter()
                .map(|name: Option<std::borrow::Cow<'_, str>>| name.unwrap_or_default().into())
                .collect();
            names.sort();
            Found::Children(names)
        }
        _ => Found::Nothing,
    }
}
