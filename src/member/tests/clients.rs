//! Scripted clients. They exchange real frames with the reactors.

use super::*;

/// The session timeout that every client asks for.
pub(super) const TIMEOUT_MS: i32 = 5_000;

#[derive(Clone, Copy)]
pub(super) struct Client {
    pub reactor: usize,
    pub number: Number,
}

/// A reply or a watch event.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub xid: i32,
    pub zxid: i64,
    pub err: ErrorCode,
    pub body: Vec<u8>,
}

/// A record that is encoded already.
pub(super) struct Raw(pub Vec<u8>);

impl Encode for Raw {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }
}

impl World {
    /// A connection that has sent nothing yet.
    pub(super) fn open(&mut self, reactor: usize) -> Client {
        Client { reactor, number: self.reactors[reactor].open("127.0.0.1:1".parse().unwrap(), self.now_ms) }
    }

    /// A connection that has sent its ConnectRequest. Session 0 asks for a new one.
    pub(super) fn begin_handshake(&mut self, reactor: usize, session: SessionId, last_zxid_seen: i64) -> Client {
        let client = self.open(reactor);
        self.send_body(client, &connect_request(session, last_zxid_seen));
        client
    }

    /// A client with a new session, on a server that needs no peer to commit.
    pub(super) fn connect(&mut self, reactor: usize) -> Client {
        self.connect_with(reactor, 0)
    }

    pub(super) fn connect_with(&mut self, reactor: usize, last_zxid_seen: i64) -> Client {
        let client = self.begin_handshake(reactor, 0, last_zxid_seen);
        self.settle();
        if !self.is_closed(client) {
            assert_eq!(self.raw(client).len(), 40, "a ConnectResponse without the readOnly flag");
        }
        client
    }

    /// Connects to reactor 0, with the readOnly flag if one is given. Returns the frame of the response too.
    pub(super) fn handshake(&mut self, session: SessionId, read_only: Option<bool>) -> (Client, Vec<u8>) {
        let (client, mut body) = (self.open(0), connect_request(session, 0));
        read_only.inspect(|read_only| read_only.encode(&mut body));
        self.send_body(client, &body);
        self.settle();
        (client, self.raw(client))
    }

    /// Resumes a session on reactor 1 of a leader or a standalone server, without an fsync.
    pub(super) fn reconnect(&mut self, session: SessionId) -> Client {
        let client = self.begin_handshake(1, session, 0);
        self.wake();
        assert_eq!(self.raw(client).len(), 40, "the handshake waits for no write");
        client
    }

    pub(super) fn session(&self, client: Client) -> SessionId {
        self.reactors[client.reactor].connection(client.number).unwrap().session().unwrap()
    }

    pub(super) fn is_closed(&self, client: Client) -> bool {
        self.closed.contains(&(client.reactor, client.number))
    }

    pub(super) fn send_body(&mut self, client: Client, body: &[u8]) {
        self.turn(client.reactor, Some((client.number, &Some(body).to_bytes())));
    }

    pub(super) fn send(&mut self, client: Client, xid: i32, op: OpCode, record: &impl Encode) {
        self.turn(client.reactor, Some((client.number, &request(xid, op, record))));
    }

    pub(super) fn get(&mut self, client: Client, xid: i32, path: &str, watch: bool) {
        self.send(client, xid, OpCode::GET_DATA, &PathWatchRequest { path: Some(path.into()), watch });
    }

    pub(super) fn set(&mut self, client: Client, xid: i32, path: &str, data: &[u8]) {
        let request = SetDataRequest { path: Some(path.into()), data: Some(data), version: -1 };
        self.send(client, xid, OpCode::SET_DATA, &request);
    }

    pub(super) fn create(&mut self, client: Client, xid: i32, path: &str, flags: i32) {
        self.send(client, xid, OpCode::CREATE, &create_request(path, flags));
    }

    pub(super) fn close_session(&mut self, client: Client, xid: i32) {
        self.send(client, xid, OpCode::CLOSE_SESSION, &Raw(Vec::new()));
    }

    /// Submits a request that the reactor had read before the connection was closed.
    pub(super) fn submit_late(
        &mut self,
        client: Client,
        session: SessionId,
        xid: i32,
        op: OpCode,
        record: &impl Encode,
    ) {
        let (body, identities) = (record.to_bytes().into(), [].into());
        let what = Wanted::Write { session, xid, op, body, identities, reads: Vec::new() };
        let connection = self.reactors[client.reactor].key(client.number);
        self.submit(client.reactor, vec![Submission { connection, what }]);
    }

    /// Takes the bytes that wait for a client.
    pub(super) fn raw(&mut self, client: Client) -> Vec<u8> {
        if !self.reactors[client.reactor].may_send(client.number, || self.now_ms) {
            return Vec::new();
        }
        let output = self.reactors[client.reactor].output(client.number);
        output.map(std::mem::take).unwrap_or_default().waiting().to_vec()
    }

    pub(super) fn replies(&mut self, client: Client) -> Vec<Reply> {
        let bytes = self.raw(client);
        let (mut reader, mut replies) = (Reader::unlimited(&bytes), Vec::new());
        while !reader.is_empty() {
            let length = reader.int().unwrap() as usize;
            let mut frame = Reader::unlimited(reader.take(length).unwrap());
            let ReplyHeader { xid, zxid, err } = ReplyHeader::decode(&mut frame).unwrap();
            replies.push(Reply { xid, zxid, err: ErrorCode(err), body: frame.rest().to_vec() });
        }
        replies
    }

    /// Takes the replies, and returns the xid and the error of each.
    pub(super) fn results(&mut self, client: Client) -> Vec<(i32, ErrorCode)> {
        self.replies(client).iter().map(|reply| (reply.xid, reply.err)).collect()
    }

    pub(super) fn results_without_pings(&mut self, client: Client) -> Vec<(i32, ErrorCode)> {
        self.results(client).into_iter().filter(|(xid, _)| *xid != -2).collect()
    }
}

pub(super) fn connect_request(session_id: SessionId, last_zxid_seen: i64) -> Vec<u8> {
    let password = session::password(session_id);
    let password = (session_id != 0).then_some(&password[..]);
    ConnectRequest { protocol_version: 0, last_zxid_seen, timeout_ms: TIMEOUT_MS, session_id, password }.to_bytes()
}

/// The session in the frame of a ConnectResponse; 0 if it has expired.
pub(super) fn session_of(response: &[u8]) -> SessionId {
    i64::from_be_bytes(response[12..20].try_into().unwrap())
}

pub(super) fn create_request(path: &str, flags: i32) -> CreateRequest<'_> {
    let open = AclEntry { perms: 31, scheme: Some("world".into()), id: Some("anyone".into()) };
    CreateRequest { path: Some(path.into()), data: Some(b"0"), acl: Some(vec![open]), flags }
}

/// The record of a multi whose operations are all of one kind.
pub(super) fn multi(op: OpCode, parts: impl IntoIterator<Item = impl Encode>) -> Raw {
    let mut body = Vec::new();
    for part in parts {
        MultiHeader { op: op.0, done: false, err: -1 }.encode(&mut body);
        part.encode(&mut body);
    }
    MULTI_END.encode(&mut body);
    Raw(body)
}

/// The frame of a request.
pub(super) fn request(xid: i32, op: OpCode, record: &impl Encode) -> Vec<u8> {
    let mut body = RequestHeader { xid, op: op.0 }.to_bytes();
    record.encode(&mut body);
    Some(&body[..]).to_bytes()
}

/// The data in the reply to a getData.
pub(super) fn data(reply: &Reply) -> Vec<u8> {
    GetDataResponse::decode(&mut Reader::unlimited(&reply.body)).unwrap().data.unwrap().to_vec()
}

pub(super) fn xids(replies: &[Reply]) -> Vec<i32> {
    replies.iter().map(|reply| reply.xid).collect()
}
