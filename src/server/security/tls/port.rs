//! The port for clients with TLS (`secureClientPort`), and the plain one where it takes both (`client.portUnification`). One thread
//! holds all handshakes; a finished connection goes to a reactor, and is one of its clients.

use crate::config::Config;
use crate::os::tls::{HANDSHAKE, Settings, for_clients, rfc2253};
use crate::server::ServerError;
use crate::server::clients::client_port::listen_on;
use crate::server::clients::limits::{Admitted, Connections};
use crate::server::clients::mailbox::Arrival;
use crate::server::clients::reactor_thread::ReactorShared;
use crate::server::peers::addresses::place_of;
use crate::telemetry::metrics;
use rustls::{ServerConfig, ServerConnection};
use std::io::{self, Read, Write};
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

/// How long a handshake may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// The lock of a connection whose handshake is done.
pub struct Secured {
    connection: Box<ServerConnection>,
    /// The name in the client's certificate.
    pub name: Option<String>,
}

/// What a socket says and takes without waiting.
struct Now<'a>(&'a TcpStream);

impl Read for Now<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Now<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// How a record of TLS begins: its kind, a version, and its length.
const RECORD_HEAD: usize = 5;

/// A socket that is never read beyond the end of a record. The first request may stand right behind the handshake; a reactor waits
/// for the socket to have something, and must find it there.
struct Records<'a> {
    stream: &'a TcpStream,
    head: Vec<u8>,
    /// Of the record behind the head.
    left: usize,
}

impl Read for Records<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let in_head = self.left == 0;
        let wanted = if in_head { RECORD_HEAD - self.head.len() } else { self.left }.min(buffer.len());
        let count = self.stream.try_read(&mut buffer[..wanted])?;
        if !in_head {
            self.left -= count;
            return Ok(count);
        }
        self.head.extend_from_slice(&buffer[..count]);
        if let [_, _, _, high, low] = self.head[..] {
            self.left = usize::from(high) << 8 | usize::from(low);
            self.head.clear();
        }
        Ok(count)
    }
}

impl Secured {
    /// Encrypts as much of this as there is room for, and gives the socket what it takes. Returns how much was encrypted.
    pub fn send(&mut self, stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
        let mut taken = 0;
        loop {
            taken += self.connection.writer().write(&bytes[taken..])?;
            if !self.connection.wants_write() {
                return Ok(taken);
            }
            match self.connection.write_tls(&mut Now(stream)) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(taken),
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether encrypted bytes wait for the socket.
    pub fn is_blocked(&self) -> bool {
        self.connection.wants_write()
    }

    /// What has come, decrypted; 0 at the end of the connection. A buffer takes several records, so that nothing decrypted is left
    /// here, and the socket alone says when there is more.
    pub fn receive(&mut self, stream: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.connection.reader().read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // Many clients just hang up.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            if self.connection.read_tls(&mut Now(stream))? == 0 {
                return Ok(0);
            }
            if let Err(error) = self.connection.process_new_packets() {
                // Tells the other side why.
                let _ = self.connection.write_tls(&mut Now(stream));
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
        }
    }

    /// The last word.
    pub fn close(&mut self, stream: &TcpStream) {
        self.connection.send_close_notify();
        while self.connection.wants_write() && self.connection.write_tls(&mut Now(stream)).is_ok() {}
    }
}

/// A connection to the plain port that may speak TLS.
type Undecided = (std::net::TcpStream, SocketAddr, Admitted);

/// The thread for handshakes, as others see it.
pub struct SecurePort {
    /// Where clients connect, if there is a port of its own.
    pub address: Option<SocketAddr>,
    undecided: UnboundedSender<Undecided>,
}

impl SecurePort {
    /// Listens where the configuration says; `None` where it says nothing of TLS. What comes is served by [`Work::run`].
    pub fn open(config: &Config) -> Result<Option<(Arc<SecurePort>, Work)>, ServerError> {
        if config.secure_client_port.is_none() && !config.client_port_unification {
            return Ok(None);
        }
        let context = for_clients(config)?;
        let listen = |port| {
            let address =
                SocketAddr::new(config.secure_client_port_address.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), port);
            tracing::info!("binding to port {address} for TLS");
            listen_on(address, config.client_port_listen_backlog, config.client_tcp_keep_alive)
                .and_then(|listener| Ok((place_of(&listener, address.ip())?, listener)))
                .map_err(|error| ServerError::Listen { address, error })
        };
        let listener = config.secure_client_port.map(listen).transpose()?;
        let (undecided, coming) = unbounded_channel();
        let address = listener.as_ref().map(|(address, _)| *address);
        let port = Arc::new(SecurePort { address, undecided });
        let listener = listener.map(|(_, listener)| listener);
        let work = Work { config: config.clone(), context, listener, coming };
        Ok(Some((port, work)))
    }

    /// Finds out what a connection to the plain port speaks.
    pub fn decide(&self, socket: std::net::TcpStream, peer: SocketAddr, place: Admitted) {
        // The thread ends with the process.
        let _ = self.undecided.send((socket, peer, place));
    }
}

/// What the thread does.
pub struct Work {
    config: Config,
    context: Arc<ServerConfig>,
    listener: Option<TcpListener>,
    coming: UnboundedReceiver<Undecided>,
}

/// What all handshakes share.
struct Shared {
    reactors: Arc<ReactorShared>,
    context: Mutex<Arc<ServerConfig>>,
    /// `netty.server.outstandingHandshake.limit`.
    handshakes_max: usize,
    /// `netty.server.earlyDropSecureConnectionHandshakes`.
    early_drop: bool,
}

/// Zero and less are no limit (`org.apache.zookeeper.server.NettyServerCnxnFactory`).
fn handshakes_max(limit: i32) -> usize {
    usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

impl Work {
    /// Holds handshakes until the process ends.
    pub fn run(mut self, reactors: Arc<ReactorShared>) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let shared = Arc::new(Shared {
            reactors,
            context: Mutex::new(self.context),
            handshakes_max: handshakes_max(self.config.netty_outstanding_handshake_limit),
            early_drop: self.config.netty_early_drop_secure_connection_handshakes,
        });
        runtime.block_on(async move {
            if let Some(listener) = self.listener {
                listener.set_nonblocking(true)?;
                let limits = Connections::of_port(&self.config, true);
                tokio::spawn(shared.clone().accept(tokio::net::TcpListener::from_std(listener)?, limits));
            }
            // The original reads the files for each connection (`NettyServerCnxnFactory.initSSL`).
            let (served, files) = (shared.clone(), Settings::of_clients(&self.config).files());
            tokio::spawn(super::reload(files, move || {
                *served.context.lock().unwrap_or_else(PoisonError::into_inner) = for_clients(&self.config)?;
                Ok(())
            }));
            while let Some((socket, peer, place)) = self.coming.recv().await {
                if let Ok(socket) = socket.set_nonblocking(true).and_then(|()| TcpStream::from_std(socket)) {
                    tokio::spawn(shared.clone().decide(socket, peer, place));
                }
            }
            // Nobody asks here what the plain port speaks; the port of its own is served all the same.
            std::future::pending().await
        })
    }
}

impl Shared {
    async fn accept(self: Arc<Self>, listener: tokio::net::TcpListener, limits: Connections) {
        loop {
            match listener.accept().await {
                Ok((socket, peer)) => {
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    if let Some(place) = self.reactors.admit(&limits, &socket, peer) {
                        tokio::spawn(self.clone().secure(socket, peer, place));
                    }
                }
                Err(error) => self.reactors.accept_failed(error).await,
            }
        }
    }

    async fn decide(self: Arc<Self>, socket: TcpStream, peer: SocketAddr, place: Admitted) {
        let mut first = [0];
        match tokio::time::timeout(PATIENCE, socket.peek(&mut first)).await {
            Ok(Ok(1)) if first[0] == HANDSHAKE => self.secure(socket, peer, place).await,
            Ok(Ok(1)) => self.hand_over(socket, peer, place, None),
            _ => {}
        }
    }

    async fn secure(self: Arc<Self>, socket: TcpStream, peer: SocketAddr, place: Admitted) {
        let count = |metric| self.reactors.pipeline.count_event(|readings| readings.add(metric, 1));
        if self.early_drop && !self.reactors.pipeline.serves_clients() {
            return;
        }
        let handshakes = &self.reactors.pipeline.handshakes;
        if handshakes.fetch_add(1, Ordering::Relaxed) >= self.handshakes_max {
            handshakes.fetch_sub(1, Ordering::Relaxed);
            return count(metrics::TLS_HANDSHAKE_EXCEEDED);
        }
        let context = self.context.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let secured = tokio::time::timeout(PATIENCE, shake_hands(&socket, context)).await;
        handshakes.fetch_sub(1, Ordering::Relaxed);
        let error = match secured {
            Ok(Ok(secured)) => return self.hand_over(socket, peer, place, Some(secured)),
            Ok(Err(error)) => error,
            Err(_) => io::Error::other("timed out"),
        };
        // Probes only look whether the port is open.
        if error.kind() != io::ErrorKind::UnexpectedEof {
            tracing::warn!(%peer, why = %error, "closing the connection: the TLS handshake failed");
        }
        self.reactors.pipeline.auth_failed.fetch_add(1, Ordering::Relaxed);
        count(metrics::UNSUCCESSFUL_HANDSHAKE);
    }

    fn hand_over(&self, socket: TcpStream, peer: SocketAddr, place: Admitted, secured: Option<Secured>) {
        match socket.into_std() {
            Ok(socket) => self.reactors.give(Arrival { socket, peer, place, secured }),
            Err(error) => tracing::warn!(%peer, %error, "closing the connection: cannot register the socket"),
        }
    }
}

/// The handshake of one connection.
async fn shake_hands(socket: &TcpStream, context: Arc<ServerConfig>) -> io::Result<Secured> {
    let invalid = |error: rustls::Error| io::Error::new(io::ErrorKind::InvalidData, error);
    let mut connection = Box::new(ServerConnection::new(context).map_err(invalid)?);
    let mut records = Records { stream: socket, head: Vec::with_capacity(RECORD_HEAD), left: 0 };
    loop {
        // Also when the client has said all it has to: a client of TLS 1.2 waits for the server's last words.
        while connection.wants_write() {
            socket.writable().await?;
            match connection.write_tls(&mut Now(socket)) {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
        }
        if !connection.is_handshaking() {
            break;
        }
        socket.readable().await?;
        match connection.read_tls(&mut records) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error),
        }
        if let Err(error) = connection.process_new_packets() {
            // Tells the other side why.
            let _ = connection.write_tls(&mut Now(socket));
            return Err(invalid(error));
        }
    }
    let name = match connection.peer_certificates().and_then(<[_]>::first) {
        None => None,
        Some(certificate) => {
            let (_, certificate) = X509Certificate::from_der(certificate).map_err(io::Error::other)?;
            Some(rfc2253(certificate.subject()))
        }
    };
    Ok(Secured { connection, name })
}
