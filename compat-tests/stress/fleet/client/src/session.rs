//! A session that pings, times out and reconnects as the Java client's `ClientCnxn` and `StaticHostProvider` do.
//! A lost connection is a notice to the owner. A wrong reply is an error, which ends the process.

use crate::event_loop::Report;
use crate::frames::Frame;
use crate::stream::{SCRATCH_BYTES, Stream};
use crate::wire::{self, Bytes, Reader, Record};
use crate::{Result, tls};
use mio::event::Event;
use mio::{Registry, Token, net::TcpStream};
use nix::errno::Errno;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn, sockopt};
use rustls::{ClientConfig, ClientConnection};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub const TIMEOUT_MS: u64 = 18_000;
const READ_TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS * 2 / 3);
const PING_INTERVAL: Duration = Duration::from_millis(TIMEOUT_MS / 3);
/// A client that reaches no server for this long gives up its session.
const EXPIRATION_TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS * 4 / 3);
const RECONNECT_DELAY_MAX_MS: u64 = 1000;
/// The additional delay after all servers were tried.
const SPIN_DELAY: Duration = Duration::from_secs(1);

/// What the sessions of a process share.
pub struct Connector {
    pub servers: Vec<SocketAddrV4>,
    pub tls: Option<Arc<ClientConfig>>,
    registry: Registry,
    scratch: Vec<u8>,
    /// Established connections that were lost, including `timed_out`.
    closed: u64,
    timed_out: u64,
    failed_attempts: u64,
    expired: u64,
}

impl Connector {
    pub fn new(registry: Registry, servers: &str, certificates: Option<&Path>) -> Result<Self> {
        let servers = servers.split(',').map(|server| Ok(server.parse()?)).collect::<Result<_>>()?;
        let tls = certificates.map(tls::client).transpose()?;
        let scratch = vec![0; SCRATCH_BYTES];
        Ok(Self { servers, tls, registry, scratch, closed: 0, timed_out: 0, failed_attempts: 0, expired: 0 })
    }

    pub fn report(&self) -> Report {
        vec![
            ("closed", self.closed),
            ("timed_out", self.timed_out),
            ("failed_attempts", self.failed_attempts),
            ("expired", self.expired),
        ]
    }

    fn connect(&self, source: Ipv4Addr, server: SocketAddrV4, token: Token) -> Result<Stream> {
        let socket = socket::socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_NONBLOCK, None)?;
        // Otherwise bind reserves a port, and a large fleet leaves none for the other programs of the machine.
        socket::setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
        socket::bind(socket.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(source, 0)))?;
        match socket::connect(socket.as_raw_fd(), &SockaddrIn::from(server)) {
            // The first write reports a refusal.
            Ok(()) | Err(Errno::EINPROGRESS | Errno::ECONNREFUSED) => {}
            Err(error) => return Err(format!("cannot connect to {server}: {error}").into()),
        }

        let tls = self.tls.clone().map(|config| ClientConnection::new(config, (*server.ip()).into())).transpose()?;
        Ok(Stream::new(TcpStream::from_std(socket.into()), tls.map(Into::into), &self.registry, token)?)
    }
}

pub enum Notice {
    /// The requests of the previous connection will get no reply.
    Connected,
    /// The session has expired or was closed. The next connection opens a new one.
    Ended,
    Event {
        kind: i32,
        path: String,
    },
    Reply(Reply),
}

pub struct Reply {
    pub opcode: i32,
    pub zxid: u64,
    frame: Frame,
}

impl Reply {
    /// Only the beginning of a large body is kept.
    pub fn body(&self) -> &[u8] {
        &self.frame.head[wire::REPLY_HEADER_BYTES..]
    }

    pub fn body_length(&self) -> usize {
        self.frame.length - wire::REPLY_HEADER_BYTES
    }
}

enum State {
    Waiting { until: Instant },
    Connecting { stream: Stream, until: Instant },
    Connected { stream: Stream },
}

pub struct Session {
    state: State,
    token: Token,
    source: Ipv4Addr,
    /// The current server is the first.
    servers: Vec<SocketAddrV4>,
    /// Changes of server since the last established connection.
    attempts: usize,
    id: u64,
    password: [u8; 16],
    is_closing: bool,
    zxid: u64,
    xid: i32,
    /// The xid and the opcode of each unanswered request.
    pending: VecDeque<(i32, i32)>,
    last_sent: Instant,
    last_received: Instant,
}

impl Session {
    /// The first server follows from the token, so that all get the same share. The others have a random order.
    pub fn new(token: Token, source: Ipv4Addr, connector: &Connector) -> Self {
        let mut servers = connector.servers.clone();
        servers.swap(0, token.0 % connector.servers.len());
        fastrand::shuffle(&mut servers[1..]);

        let now = Instant::now();
        Self {
            state: State::Waiting { until: now },
            token,
            source,
            servers,
            attempts: 0,
            id: 0,
            password: [0; 16],
            is_closing: false,
            zxid: 0,
            xid: 0,
            pending: VecDeque::new(),
            last_sent: now,
            last_received: now,
        }
    }

    pub fn is_connected(&self) -> bool {
        matches!(self.state, State::Connected { .. })
    }

    pub fn is_idle(&self) -> bool {
        self.is_connected() && self.pending.is_empty()
    }

    /// When `poll` must be called even without a socket event.
    pub fn deadline(&self) -> Instant {
        match self.state {
            State::Waiting { until } | State::Connecting { until, .. } => until,
            State::Connected { .. } => (self.last_sent + PING_INTERVAL).min(self.last_received + READ_TIMEOUT),
        }
    }

    /// Queues a request, unless the session is disconnected.
    pub fn send(&mut self, opcode: i32, body: Bytes) {
        let State::Connected { stream } = &mut self.state else { return };

        self.xid += 1;
        let xid = match opcode {
            wire::PING => wire::PING_XID,
            wire::SET_WATCHES => wire::SET_WATCHES_XID,
            _ => self.xid,
        };
        let mut header = Record::default().int(xid).int(opcode);
        if opcode == wire::SET_WATCHES {
            header = header.long(self.zxid);
        }
        stream.queue(header.frame(body.len()));
        stream.queue(body);

        if opcode != wire::PING {
            self.pending.push_back((xid, opcode));
        }
        self.is_closing |= opcode == wire::CLOSE_SESSION;
        self.last_sent = Instant::now();
    }

    pub fn keep_next_large_reply(&mut self) {
        if let Some(stream) = self.stream() {
            stream.frames.keeps_next = true;
        }
    }

    pub fn flush(&mut self, connector: &mut Connector) {
        if self.stream().is_some_and(|stream| stream.flush().is_err()) {
            self.lose_connection(connector);
        }
    }

    /// Handles a socket event and the passing of time. Call `flush` afterwards.
    pub fn poll(&mut self, event: Option<&Event>, connector: &mut Connector) -> Result<Vec<Notice>> {
        let mut notices = Vec::new();
        let now = Instant::now();

        // A reply that waits in our own socket must not count as the server's silence.
        if event.is_some_and(Event::is_readable) || self.has_timed_out(now) {
            self.receive(event.is_some_and(Event::is_read_closed), connector, &mut notices)?;
        }
        if self.has_timed_out(now) {
            connector.timed_out += u64::from(self.is_connected());
            self.lose_connection(connector);
        }

        match self.state {
            State::Waiting { .. } if self.id != 0 && now >= self.last_received + EXPIRATION_TIMEOUT => {
                notices.push(self.end(connector));
            }
            State::Waiting { until } if now >= until => self.connect(connector)?,
            State::Connected { .. } if now >= self.last_sent + PING_INTERVAL => self.send(wire::PING, Bytes::default()),
            _ => {}
        }
        Ok(notices)
    }

    fn has_timed_out(&self, now: Instant) -> bool {
        match self.state {
            State::Waiting { .. } => false,
            State::Connecting { until, .. } => now >= until,
            State::Connected { .. } => now >= self.last_received + READ_TIMEOUT,
        }
    }

    fn stream(&mut self) -> Option<&mut Stream> {
        match &mut self.state {
            State::Waiting { .. } => None,
            State::Connecting { stream, .. } | State::Connected { stream } => Some(stream),
        }
    }

    fn connect(&mut self, connector: &Connector) -> Result<()> {
        let mut stream = connector.connect(self.source, self.servers[0], self.token)?;
        let request = Record::default().int(0).long(self.zxid).int(TIMEOUT_MS as i32).long(self.id);
        stream.queue(request.buffer(self.password).flag(false).frame(0));

        self.last_sent = Instant::now();
        let until = self.last_sent + Duration::from_millis(TIMEOUT_MS / self.servers.len() as u64);
        self.state = State::Connecting { stream, until };
        Ok(())
    }

    fn receive(&mut self, has_peer_closed: bool, connector: &mut Connector, notices: &mut Vec<Notice>) -> Result<()> {
        let Some(stream) = self.stream() else { return Ok(()) };
        let received = stream.receive(&mut connector.scratch, has_peer_closed);

        for frame in std::mem::take(&mut stream.frames.complete) {
            // As in the Java client, a part of a reply does not restart the read timeout.
            self.last_received = Instant::now();
            match self.state {
                State::Waiting { .. } => break,
                State::Connecting { .. } => notices.push(self.handshake(&frame, connector)?),
                State::Connected { .. } => notices.extend(self.reply(frame, connector)?),
            }
        }

        if received.is_err() {
            self.lose_connection(connector);
        }
        Ok(())
    }

    fn handshake(&mut self, frame: &Frame, connector: &mut Connector) -> Result<Notice> {
        let mut reader = Reader(&frame.head);
        let _protocol = reader.int()?;
        let timeout_ms = reader.int()?;
        let id = reader.long()?;
        if timeout_ms <= 0 {
            return Ok(self.end(connector));
        }
        if timeout_ms != TIMEOUT_MS as i32 || (self.id != 0 && self.id != id) {
            return Err(format!("session {:#x} got the id {id:#x} and a timeout of {timeout_ms} ms", self.id).into());
        }

        self.id = id;
        self.password = reader.buffer()?.try_into()?;
        self.attempts = 0;

        let placeholder = State::Waiting { until: self.last_received };
        if let State::Connecting { stream, .. } = std::mem::replace(&mut self.state, placeholder) {
            self.state = State::Connected { stream };
        }
        Ok(Notice::Connected)
    }

    fn reply(&mut self, frame: Frame, connector: &mut Connector) -> Result<Option<Notice>> {
        let mut reader = Reader(&frame.head);
        let xid = reader.int()?;
        let zxid = reader.long()?;
        let error = reader.int()?;
        if xid == wire::PING_XID {
            return Ok(None);
        }
        if xid == wire::EVENT_XID {
            let kind = reader.int()?;
            let _state = reader.int()?;
            return Ok(Some(Notice::Event { kind, path: reader.string()?.to_owned() }));
        }

        let Some((_, opcode)) = self.pending.pop_front().filter(|&(expected, _)| expected == xid) else {
            return Err(format!("the reply with xid {xid} is out of order").into());
        };
        match (opcode, error) {
            (wire::CLOSE_SESSION, 0) | (_, wire::SESSION_EXPIRED) => Ok(Some(self.end(connector))),
            (_, wire::SESSION_MOVED) => {
                self.lose_connection(connector);
                Ok(None)
            }
            // A create is repeated if its reply was lost.
            (_, 0) | (wire::CREATE, wire::NODE_EXISTS) => {
                self.zxid = self.zxid.max(zxid);
                Ok(Some(Notice::Reply(Reply { opcode, zxid, frame })))
            }
            _ => Err(format!("a request with opcode {opcode} failed with error {error}").into()),
        }
    }

    fn lose_connection(&mut self, connector: &mut Connector) {
        match self.state {
            State::Waiting { .. } => return,
            State::Connecting { .. } => connector.failed_attempts += 1,
            State::Connected { .. } => connector.closed += u64::from(!self.is_closing),
        }

        self.servers.rotate_left(1);
        self.attempts += 1;
        self.wait(if self.attempts.is_multiple_of(self.servers.len()) { SPIN_DELAY } else { Duration::ZERO });
    }

    fn end(&mut self, connector: &mut Connector) -> Notice {
        connector.expired += u64::from(!self.is_closing);

        *self = Self::new(self.token, self.source, connector);
        self.wait(Duration::ZERO);
        Notice::Ended
    }

    fn wait(&mut self, at_least: Duration) {
        let delay = at_least + Duration::from_millis(fastrand::u64(..RECONNECT_DELAY_MAX_MS));
        self.state = State::Waiting { until: Instant::now() + delay };
        self.pending.clear();
    }
}
