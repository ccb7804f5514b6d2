//! TLS handshakes for `secureClientPort`, and for the plaintext port with `client.portUnification`. One thread accepts
//! the connections, and passes them in turn to a few workers. These hand each established connection to a reactor.

use super::client_port::{ClientPort, Listeners};
use super::over_limit;
use super::reactor_thread::ReactorShared;
use crate::config::Config;
use crate::reactor::CloseReason;
use crate::security::tls::{Accepting, Flaw, HANDSHAKE, Rules, Settings, check_peer, explain};
use crate::server::driver::Arrival;
use crate::server::net::limits::{Admitted, Connections};
use crate::server::net::named_port::NamedPort;
use crate::server::net::origin::{Origin, Peer};
use crate::server::threads::blocking;
use crate::server::tls::{PortStores, TlsSession, accept_handshake};
use crate::server::{ServerError, task_thread};
use crate::telemetry::metrics;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most threads that compute handshakes. A smaller host has one for each core.
const WORKERS_MAX: usize = 8;

/// A connection on its way to another thread. The limits on connections bound their number.
type Accepted = (std::net::TcpStream, SocketAddr, Admitted);

/// A handle to the handshake thread.
pub(crate) struct SecurePort {
    /// The address of `secureClientPort`, if it is set.
    pub address: Option<SocketAddr>,
    unified: UnboundedSender<Accepted>,
}

impl SecurePort {
    /// Binds the configured port. Returns `None` if TLS is not configured. [`HandshakeThread::start`] accepts the
    /// connections.
    pub(crate) fn open(config: &Config) -> Result<Option<(Arc<SecurePort>, ClientPort, HandshakeThread)>, ServerError> {
        let Some(stores) = first_stores(config)? else { return Ok(None) };
        let (port, address, listeners) = ClientPort::open_secure(config)?;
        let (unified, incoming) = unbounded_channel();
        let handshakes = HandshakeThread { config: config.clone(), stores, listeners, incoming };
        Ok(Some((Arc::new(SecurePort { address, unified }), port, handshakes)))
    }

    /// Passes a connection of the unified port to the handshake thread, which detects whether it uses TLS.
    pub(crate) fn detect_tls(&self, socket: std::net::TcpStream, peer: SocketAddr, permit: Admitted) {
        // The thread ends with the server.
        let _ = self.unified.send((socket, peer, permit));
    }
}

/// The TLS context at startup; `None` if the server serves no TLS.
pub(in crate::server) fn first_context(config: &Config) -> Result<Option<Accepting>, Flaw> {
    Ok(first_stores(config)?.map(|stores| stores.context()))
}

fn first_stores(config: &Config) -> Result<Option<Arc<PortStores>>, Flaw> {
    let is_wanted = config.secure_client_port.is_some() || config.client_port_unification;
    match config.may_serve_tls().then(|| PortStores::of_port(config, |config| Settings::of_clients(config))) {
        Some(Err(error)) if !is_wanted => {
            tracing::warn!(%error, "a reconfiguration will not be able to open a secure client port");
            Ok(None)
        }
        stores => stores.transpose(),
    }
}

/// The state that the handshake thread starts with.
pub(crate) struct HandshakeThread {
    config: Config,
    pub(super) stores: Arc<PortStores>,
    listeners: Listeners,
    incoming: UnboundedReceiver<Accepted>,
}

/// The state and settings that all handshakes share.
struct Shared {
    reactors: Arc<ReactorShared>,
    stores: Arc<PortStores>,
    workers: Vec<UnboundedSender<Accepted>>,
    /// Only the accepting thread uses it.
    next_worker: AtomicUsize,
    /// `netty.server.outstandingHandshake.limit`.
    handshakes_max: usize,
    /// `netty.server.earlyDropSecureConnectionHandshakes`.
    early_drop: bool,
    /// `ssl.crl` or `ssl.ocsp`.
    checks_revocation: bool,
    /// `ssl.clientHostnameVerification`.
    checks_names: bool,
    /// `ssl.allowReverseDnsLookup`.
    reverse_dns: bool,
}

/// Zero or a negative value means no limit (`org.apache.zookeeper.server.NettyServerCnxnFactory`).
fn handshakes_max(limit: i32) -> usize {
    usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

fn handshake_timeout(permit: &Admitted) -> Duration {
    if permit.is_spare() { over_limit::TIMEOUT } else { HANDSHAKE_TIMEOUT }
}

impl HandshakeThread {
    /// Starts the workers and the accepting thread.
    pub(crate) fn start(self, reactors: Arc<ReactorShared>) -> Result<(), ServerError> {
        let count = crate::os::threads::cores().min(WORKERS_MAX);
        let (workers, queues): (_, Vec<_>) = (0..count).map(|_| unbounded_channel()).unzip();
        let shared = Arc::new(Shared {
            reactors,
            stores: self.stores.clone(),
            workers,
            next_worker: AtomicUsize::new(0),
            handshakes_max: handshakes_max(self.config.netty_outstanding_handshake_limit),
            early_drop: self.config.netty_early_drop_secure_connection_handshakes,
            checks_revocation: self.config.ssl_crl || self.config.ssl_ocsp,
            checks_names: self.config.ssl_hostname_verification && self.config.ssl_client_hostname_verification,
            reverse_dns: self.config.ssl_allow_reverse_dns_lookup,
        });

        for (id, queue) in queues.into_iter().enumerate() {
            task_thread(&format!("tls-{id}"), shared.clone().serve_each(queue, Shared::secure))?;
        }
        task_thread("tls", self.run(shared))
    }

    async fn run(self, shared: Arc<Shared>) {
        tokio::spawn(shared.clone().listen(self.listeners, shared.reactors.driver.client_ports[1].clone()));
        // The stores are always reloaded, because Apache ZooKeeper reads them for each connection
        // (`NettyServerCnxnFactory.initSSL`).
        tokio::spawn(self.stores.watch());
        shared.serve_each(self.incoming, Shared::detect_tls).await;
        // Without port unification the channel closes, but the tasks of the secure port must keep running.
        std::future::pending().await
    }
}

impl Shared {
    /// Starts a task on this thread for each connection of the queue.
    async fn serve_each<Task: Future<Output = ()> + Send + 'static>(
        self: Arc<Self>,
        mut queue: UnboundedReceiver<Accepted>,
        serve: fn(Arc<Self>, TcpStream, SocketAddr, Admitted) -> Task,
    ) {
        while let Some((socket, peer, permit)) = queue.recv().await {
            match TcpStream::from_std(socket) {
                Ok(socket) => drop(tokio::spawn(serve(self.clone(), socket, peer, permit))),
                Err(error) => self.reactors.socket_failed(peer, &error),
            }
        }
    }

    fn pass_to_worker(&self, socket: TcpStream, peer: SocketAddr, permit: Admitted) {
        let worker = &self.workers[self.next_worker.fetch_add(1, Ordering::Relaxed) % self.workers.len()];
        match socket.into_std() {
            // The worker ends with the server.
            Ok(socket) => drop(worker.send((socket, peer, permit))),
            Err(error) => self.reactors.socket_failed(peer, &error),
        }
    }

    /// Accepts on the most recent listener. A reconfiguration may replace or close it.
    async fn listen(self: Arc<Self>, mut listeners: Listeners, limits: Connections) {
        let mut current = None;
        loop {
            current = tokio::select! {
                Some(next) = listeners.recv() => next,
                () = self.accept(current.as_mut(), &limits) => return,
            };
        }
    }

    async fn accept(self: &Arc<Self>, listener: Option<&mut NamedPort>, limits: &Connections) {
        let Some(listener) = listener else { return std::future::pending().await };
        loop {
            match listener.accept().await {
                Ok((socket, peer)) => {
                    if let Some(permit) = self.reactors.admit(limits, &socket, peer) {
                        self.pass_to_worker(socket, peer, permit);
                    }
                }
                Err(error) => self.reactors.accept_failed(error).await,
            }
        }
    }

    async fn detect_tls(self: Arc<Self>, socket: TcpStream, peer: SocketAddr, permit: Admitted) {
        let mut first = [0];
        match tokio::time::timeout(handshake_timeout(&permit), socket.peek(&mut first)).await {
            Ok(Ok(1)) if first[0] == HANDSHAKE => self.pass_to_worker(socket, peer, permit),
            Ok(Ok(1)) => self.hand_over(socket, peer, permit, None),
            _ if permit.is_spare() => self.reactors.reject(&socket, peer),
            Err(_) => self.reactors.report_close(CloseReason::IdleTimeout, peer),
            Ok(_) => {}
        }
    }

    async fn secure(self: Arc<Self>, socket: TcpStream, peer: SocketAddr, permit: Admitted) {
        let count = |metric| self.reactors.driver.count(metric);
        if self.early_drop && !self.reactors.driver.serves_clients() {
            return self.reactors.report_close(CloseReason::NotServing, peer);
        }
        let handshakes = &self.reactors.driver.handshakes;
        if handshakes.fetch_add(1, Ordering::Relaxed) >= self.handshakes_max {
            handshakes.fetch_sub(1, Ordering::Relaxed);
            self.reactors.report_close(CloseReason::TooManyConnections, peer);
            return count(metrics::TLS_HANDSHAKE_EXCEEDED);
        }
        let tls_session = tokio::time::timeout(handshake_timeout(&permit), self.handshake(&socket, peer.ip())).await;
        handshakes.fetch_sub(1, Ordering::Relaxed);
        let error = match tls_session {
            Ok(Ok(tls_session)) => return self.admit_certified(socket, peer, permit, tls_session),
            _ if permit.is_spare() => return self.reactors.reject(&socket, peer),
            Ok(Err(error)) => explain(error),
            Err(_) => io::Error::other("timed out"),
        };
        // A TCP health check connects and closes, which is not worth a warning.
        if error.kind() != io::ErrorKind::UnexpectedEof {
            tracing::warn!(%peer, why = %error, "closing the connection: the TLS handshake failed");
            self.reactors.report_close(CloseReason::TlsFailed, peer);
        }
        self.reactors.driver.auth_failed.fetch_add(1, Ordering::Relaxed);
        count(metrics::UNSUCCESSFUL_HANDSHAKE);
    }

    async fn handshake(&self, socket: &TcpStream, peer: IpAddr) -> io::Result<TlsSession> {
        let tls_session = accept_handshake(socket, self.stores.context(), self.checks_revocation).await?;
        if !self.checks_names || tls_session.certificates().is_none() {
            return Ok(tls_session);
        }
        let is_local = Peer::of(socket, peer).origin() == Origin::Loopback;
        let hosts = Vec::from_iter([peer.to_string()].into_iter().chain(is_local.then(|| "localhost".into())));
        let reverse_dns = self.reverse_dns.then_some(peer);
        let check = move || {
            check_peer(tls_session.certificates(), &hosts, reverse_dns, Rules::Own, "ssl.clientHostnameVerification")
                .map(|()| tls_session)
        };
        blocking(check).await.map_err(io::Error::other)?
    }

    /// From now on, the connection counts for its certificate, if it has one.
    fn admit_certified(&self, socket: TcpStream, peer: SocketAddr, permit: Admitted, tls_session: TlsSession) {
        let permit = match tls_session.name.as_deref() {
            Some(subject) => permit.with_certificate(subject, &self.reactors.driver.live.config()),
            None => Some(permit),
        };
        match permit {
            Some(permit) => self.hand_over(socket, peer, permit, Some(tls_session)),
            None => self.reactors.reject(&socket, peer),
        }
    }

    fn hand_over(&self, socket: TcpStream, peer: SocketAddr, permit: Admitted, tls_session: Option<TlsSession>) {
        match socket.into_std() {
            Ok(socket) => self.reactors.dispatch(Arrival { socket, peer, permit, tls_session }),
            Err(error) => self.reactors.socket_failed(peer, &error),
        }
    }
}
