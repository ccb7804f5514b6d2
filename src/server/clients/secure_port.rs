//! The port for clients with TLS (`secureClientPort`), and the plain one where it takes both (`client.portUnification`). One thread
//! holds all handshakes; a finished connection goes to a reactor, and is one of its clients.

use super::client_port::listen_on;
use super::reactor_thread::ReactorShared;
use crate::config::Config;
use crate::os::tls::{HANDSHAKE, Settings, for_clients, load_for_clients};
use crate::server::ServerError;
use crate::server::driver::Arrival;
use crate::server::net::addresses::place_of;
use crate::server::net::limits::{Admitted, Connections};
use crate::server::security::tls::{Secured, reload, shake_hands};
use crate::telemetry::metrics;
use rustls::ServerConfig;
use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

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
        if !Self::is_wanted(config) {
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

    pub fn is_wanted(config: &Config) -> bool {
        config.secure_client_port.is_some() || config.client_port_unification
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
            tokio::spawn(reload(files, move || {
                *served.context.lock().unwrap_or_else(PoisonError::into_inner) = load_for_clients(&self.config, true)?;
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
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, socket.peek(&mut first)).await {
            Ok(Ok(1)) if first[0] == HANDSHAKE => self.secure(socket, peer, place).await,
            Ok(Ok(1)) => self.hand_over(socket, peer, place, None),
            _ => {}
        }
    }

    async fn secure(self: Arc<Self>, socket: TcpStream, peer: SocketAddr, place: Admitted) {
        let count = |metric| self.reactors.driver.count(metric);
        if self.early_drop && !self.reactors.driver.serves_clients() {
            return;
        }
        let handshakes = &self.reactors.driver.handshakes;
        if handshakes.fetch_add(1, Ordering::Relaxed) >= self.handshakes_max {
            handshakes.fetch_sub(1, Ordering::Relaxed);
            return count(metrics::TLS_HANDSHAKE_EXCEEDED);
        }
        let context = self.context.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let secured = tokio::time::timeout(HANDSHAKE_TIMEOUT, shake_hands(&socket, context)).await;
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
        self.reactors.driver.auth_failed.fetch_add(1, Ordering::Relaxed);
        count(metrics::UNSUCCESSFUL_HANDSHAKE);
    }

    fn hand_over(&self, socket: TcpStream, peer: SocketAddr, place: Admitted, secured: Option<Secured>) {
        match socket.into_std() {
            Ok(socket) => self.reactors.give(Arrival { socket, peer, place, secured }),
            Err(error) => tracing::warn!(%peer, %error, "closing the connection: cannot register the socket"),
        }
    }
}
