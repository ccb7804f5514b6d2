//! A session that outlives its connections (`org.apache.zookeeper.ClientCnxn`): it reconnects, sends its credentials
//! and watches again, and reports state changes. Must not depend on any command. `crate::client` implements one
//! connection, and `operations` the requests.

use super::error::Failure;
use super::watches::{Received, Watches, event_name, lists};
use crate::client::{self, Client, Error, Events, Login, Options, addresses};
use crate::commands::pipeline::{Request, pipelined};
use crate::os::threads;
use crate::security::tls::Dialler;
use crate::survey::{Prober, Report, TLS_RESPONSE_TIMEOUT};
use crate::wire::proto::ErrorCode;
use rand::RngExt;
use rand::seq::SliceRandom;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Longest pause between two rounds over all servers.
const PAUSE_MAX_MS: u64 = 1_000;
/// How long to wait for the reply to closeSession.
const CLOSE_MAX: Duration = Duration::from_secs(2);

/// `ZooKeeper.States`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// Connecting or reconnecting.
    Connecting,
    Connected,
    /// Connected to a server in read-only mode.
    ConnectedReadOnly,
    /// Closed by us, or expired.
    Closed,
    /// The server rejected the credentials.
    AuthFailed,
}

impl State {
    /// The name in the prompt.
    pub(super) fn name(self) -> &'static str {
        match self {
            State::Connecting => "CONNECTING",
            State::Connected => "CONNECTED",
            State::ConnectedReadOnly => "CONNECTEDREADONLY",
            State::Closed => "CLOSED",
            State::AuthFailed => "AUTH_FAILED",
        }
    }

    /// Whether the session can still send requests, now or after it reconnects.
    pub(super) fn is_alive(self) -> bool {
        !matches!(self, State::Closed | State::AuthFailed)
    }

    fn is_connected(self) -> bool {
        matches!(self, State::Connected | State::ConnectedReadOnly)
    }
}

/// A watch event or a session state change (`WatchedEvent`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WatchedEvent {
    /// `SyncConnected`, `Disconnected`, ...
    pub state: &'static str,
    /// `None`, `NodeCreated`, ...
    pub kind: &'static str,
    /// `None` for a state change.
    pub path: Option<String>,
    /// The zxid of the change, or -1.
    pub zxid: i64,
}

/// The callback for events (`Watcher`).
pub(super) type Listener = Box<dyn Fn(&WatchedEvent) + Send + Sync>;

/// The settings of a session.
pub(crate) struct Settings {
    /// Each server as `host:port`.
    pub servers: Vec<String>,
    /// The chroot path; empty if there is none.
    pub chroot: String,
    /// The schemes and credentials to authenticate with before the first request.
    pub identities: Vec<(String, String)>,
    /// The session timeout to request.
    pub timeout: Duration,
    /// Whether a server in read-only mode is acceptable.
    pub read_only: bool,
    /// Longest wait for one reply, if limited.
    pub request_timeout: Option<Duration>,
    /// The TLS settings, if TLS is enabled.
    pub tls: Option<Dialler>,
    /// The SASL login for each connection.
    pub(crate) login: Option<Login>,
}

/// The current state and connection of a session.
#[derive(Debug)]
struct Status {
    state: State,
    client: Option<Client>,
    /// The number of rounds over all servers in which none was reachable. A waiting request fails after one more.
    failed_rounds: u64,
    cause: Option<String>,
}

struct Shared {
    settings: Settings,
    status: watch::Sender<Status>,
    watches: Mutex<Watches>,
    identities: Mutex<Vec<(String, Option<Vec<u8>>)>>,
    /// The tasks that wait for the replies to auth requests.
    pending_auth: Mutex<Vec<JoinHandle<()>>>,
    /// The last state reported to the listener, to suppress duplicates.
    reported_state: Mutex<&'static str>,
    listener: Listener,
}

/// A session of the shell.
pub(super) struct Session {
    shared: Arc<Shared>,
    runtime: Arc<Runtime>,
    interrupts: Arc<Notify>,
}

/// The runtime that all sessions of a shell share. Its one worker thread serves the connection.
pub(super) fn runtime() -> std::io::Result<Arc<Runtime>> {
    // tokio panics if it cannot start the worker, so a trial comes first.
    let _ = threads::spawn("connection", || ())?.join();
    Builder::new_multi_thread().worker_threads(1).enable_all().build().map(Arc::new)
}

impl Session {
    /// Starts connecting in the background. A notification on `interrupts` aborts a blocking call.
    pub(super) fn open(
        runtime: &Arc<Runtime>,
        settings: Settings,
        interrupts: &Arc<Notify>,
        listener: Listener,
    ) -> Self {
        let status = Status { state: State::Connecting, client: None, failed_rounds: 0, cause: None };
        let identities =
            settings.identities.iter().map(|(scheme, auth)| (scheme.clone(), Some(auth.clone().into_bytes())));
        let shared = Arc::new(Shared {
            identities: Mutex::new(identities.collect()),
            settings,
            status: watch::Sender::new(status),
            watches: Mutex::default(),
            pending_auth: Mutex::default(),
            reported_state: Mutex::new("Disconnected"),
            listener,
        });
        runtime.spawn(shared.clone().keep_connected());
        Session { shared, runtime: runtime.clone(), interrupts: interrupts.clone() }
    }

    pub(super) fn state(&self) -> State {
        self.shared.status.borrow().state
    }

    /// The registered watches.
    pub(super) fn watches(&self) -> MutexGuard<'_, Watches> {
        locked(&self.shared.watches)
    }

    /// Reports an event that the client generates itself, such as the removal of a watch.
    pub(super) fn emit_event(&self, kind: &'static str, path: &str) {
        let state = *locked(&self.shared.reported_state);
        (self.shared.listener)(&WatchedEvent { state, kind, path: Some(path.to_owned()), zxid: -1 });
    }

    /// Prepends the chroot to a path.
    pub(super) fn server_path(&self, path: &str) -> String {
        self.shared.server_path(path)
    }

    /// Strips the chroot from a path that the server returned.
    pub(super) fn client_path(&self, path: &str) -> String {
        self.shared.client_path(path)
    }

    /// Waits until the session is connected. Returns false on a timeout, or if the session has ended.
    pub(super) fn wait_connected(&self, limit: Duration) -> bool {
        let mut status = self.shared.status.subscribe();
        let connected =
            async { status.wait_for(|status| status.state.is_connected() || !status.state.is_alive()).await.map(drop) };
        let _ = self.wait(async { timeout(limit, connected).await });
        self.state().is_connected()
    }

    /// Waits until the session is connected or every server was tried once.
    pub(super) fn wait_first_round(&self, limit: Duration) {
        let mut status = self.shared.status.subscribe();
        let tried = async {
            status.wait_for(|status| status.state != State::Connecting || status.failed_rounds > 0).await.map(drop)
        };
        let _ = self.wait(async { timeout(limit, tried).await });
    }

    /// Blocks on `work`. In an interactive shell, Ctrl-C aborts it.
    pub(super) fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.interrupts.notified() => Err(Failure::Interrupted),
                done = work => Ok(done),
            }
        })
    }

    /// The status report of the server that the session is connected to.
    pub(super) fn server_report(&self) -> Option<Report> {
        let address = self.shared.status.borrow().client.as_ref()?.address();

        // The certificate must match the host name in the connect string.
        let is_connected = |server: &&String| client::addresses(server).is_ok_and(|all| all.contains(&address));
        let server = self.shared.settings.servers.iter().find(is_connected)?;
        Prober { tls: self.shared.settings.tls.clone(), timeout: TLS_RESPONSE_TIMEOUT }.report(server).ok()
    }

    /// Waits for a connection. Fails if the session has ended, or after a round in which no server was reachable.
    pub(super) async fn client(&self) -> Result<Client, Failure> {
        let mut status = self.shared.status.subscribe();
        let failed_before = status.borrow().failed_rounds;
        loop {
            {
                let now = status.borrow_and_update();
                let failure = |code| Failure::Keeper { code, path: None, cause: now.cause.clone() };
                match (now.state, &now.client) {
                    (State::AuthFailed, _) => return Err(failure(ErrorCode::AUTH_FAILED)),
                    (State::Closed, _) => return Err(failure(ErrorCode::SESSION_EXPIRED)),
                    (_, Some(client)) => return Ok(client.clone()),
                    (_, None) if now.failed_rounds > failed_before => return Err(failure(ErrorCode::CONNECTION_LOSS)),
                    _ => {}
                }
            }
            if status.changed().await.is_err() {
                return Err(Failure::keeper(ErrorCode::CONNECTION_LOSS, None));
            }
        }
    }

    /// Sends a request and waits for the reply. `path` is only used in the error.
    pub(super) fn request<T>(
        &self,
        path: Option<&str>,
        operation: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        let work = async {
            let client = self.client().await?;
            operation(&client).await.map_err(|error| failure(error, None))
        };
        let result = self.wait(async {
            match self.request_timeout() {
                Some(limit) => {
                    timeout(limit, work).await.unwrap_or(Err(Failure::keeper(ErrorCode::REQUEST_TIMEOUT, None)))
                }
                None => work.await,
            }
        })?;
        result.map_err(|failure| with_path(failure, path))
    }

    /// Pipelines a request for each item on one connection, and handles the results in order.
    pub(super) fn request_each<I, T: Send + 'static>(
        &self,
        items: impl Iterator<Item = I>,
        mut send: impl AsyncFnMut(&Client, &I) -> Request<T>,
        handle: impl FnMut(I, Result<T, Error>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.wait(async {
            let client = self.client().await?;
            pipelined(items, async |item| Ok(send(&client, item).await.within(self.request_timeout())), handle).await
        })?
    }

    pub(super) fn request_timeout(&self) -> Option<Duration> {
        self.shared.settings.request_timeout
    }

    /// Sends credentials now and on each later connection. If the server rejects them, the session ends.
    pub(super) fn add_identity(&self, scheme: &str, auth: Option<Vec<u8>>) -> Result<(), Failure> {
        if !self.state().is_alive() {
            return Ok(());
        }
        locked(&self.shared.identities).push((scheme.to_owned(), auth.clone()));
        let client = self.shared.status.borrow().client.clone();
        // Without a connection, the credentials are sent after the next handshake.
        let Some(client) = client else { return Ok(()) };
        let shared = self.shared.clone();
        // Send before returning, so that the next request is authenticated.
        let Ok(pending) = self.wait(async { client.send_auth(scheme, auth.as_deref()).await })? else { return Ok(()) };
        let pending_auth = self.runtime.spawn(async move { shared.await_auth(pending).await });
        locked(&self.shared.pending_auth).push(pending_auth);
        Ok(())
    }

    /// Ends the session, and its ephemeral nodes with it.
    pub(super) fn close(&self) {
        let client = self.shared.status.borrow().client.clone();
        if !self.state().is_alive() {
            return;
        }
        self.shared.set_state(State::Closed, None);
        if let Some(client) = client {
            let _ = self.runtime.block_on(async { timeout(CLOSE_MAX, client.close()).await });
        }
        self.shared.report_state("Closed");
    }
}

/// Locks a mutex, ignoring poisoning.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Converts a client error to the failure of a command.
pub(super) fn failure(error: Error, path: Option<&str>) -> Failure {
    let (code, cause) = match error {
        Error::Server(code) => (code, None),
        Error::SessionRefused => (ErrorCode::SESSION_EXPIRED, None),
        Error::Malformed(error) => (ErrorCode::MARSHALLING_ERROR, Some(error.to_string())),
        Error::Io(error) => (ErrorCode::CONNECTION_LOSS, Some(error.to_string())),
        Error::Closed => (ErrorCode::CONNECTION_LOSS, None),
    };
    Failure::Keeper { code, path: path.map(str::to_owned), cause }
}

/// Adds `path` to a ZooKeeper error that has none.
fn with_path(failure: Failure, path: Option<&str>) -> Failure {
    match failure {
        Failure::Keeper { code, path: None, cause } => Failure::Keeper { code, path: path.map(str::to_owned), cause },
        other => other,
    }
}

impl Shared {
    fn server_path(&self, path: &str) -> String {
        match path {
            "/" if !self.settings.chroot.is_empty() => self.settings.chroot.clone(),
            _ => format!("{}{path}", self.settings.chroot),
        }
    }

    /// `SendThread.stripChroot`.
    fn client_path(&self, path: &str) -> String {
        match path.strip_prefix(self.settings.chroot.as_str()) {
            Some("") => "/".to_owned(),
            Some(rest) if rest.starts_with('/') => rest.to_owned(),
            _ => path.to_owned(),
        }
    }

    fn set_state(&self, state: State, client: Option<Client>) {
        self.status.send_modify(|status| {
            // `Closed` and `AuthFailed` are final.
            if status.state.is_alive() {
                status.state = state;
                status.client = client;
            }
        });
    }

    fn report_state(&self, state: &'static str) {
        let last = std::mem::replace(&mut *locked(&self.reported_state), state);
        if last != state {
            (self.listener)(&WatchedEvent { state, kind: "None", path: None, zxid: -1 });
        }
    }

    fn is_alive(&self) -> bool {
        self.status.borrow().state.is_alive()
    }

    /// Waits for the reply to an auth request, and ends the session on AuthFailed.
    async fn await_auth(&self, pending: client::Pending) {
        if let Err(Error::Server(ErrorCode::AUTH_FAILED)) = pending.reply().await {
            self.set_state(State::AuthFailed, None);
            self.report_state("AuthFailed");
        }
    }

    /// Keeps the session connected for as long as it lives.
    async fn keep_connected(self: Arc<Self>) {
        let settings = &self.settings;
        let servers = u32::try_from(settings.servers.len()).unwrap_or(1).max(1);
        let mut options = Options {
            session_timeout: settings.timeout,
            connect_timeout: settings.timeout / servers,
            read_only: settings.read_only,
            ..Options::default()
        };
        let mut order = settings.servers.clone();
        order.shuffle(&mut rand::rng());
        let (mut pause_ms, mut received) = (50, Received::default());
        loop {
            match self.try_servers(&order, &options).await {
                Ok((client, events)) => {
                    pause_ms = 50;
                    // The session of a read-only server is local and cannot be resumed on another server.
                    if !client.read_only() {
                        options.resume = Some(*client.session());
                    }
                    self.serve(&client, events, options.last_zxid, &mut received).await;
                    // A server disconnects after it replies AuthFailed. Handle that reply first, so that the session
                    // does not reconnect.
                    let pending_auth = std::mem::take(&mut *locked(&self.pending_auth));
                    for one in pending_auth {
                        let _ = one.await;
                    }
                    options.last_zxid = options.last_zxid.max(client.last_zxid());
                    if !self.is_alive() {
                        return;
                    }
                    self.set_state(State::Connecting, None);
                    self.report_state("Disconnected");
                    order.rotate_left(1);
                }
                Err(Error::SessionRefused) => {
                    self.set_state(State::Closed, None);
                    self.report_state("Expired");
                    return;
                }
                Err(error) if error.is_rejected_login() => {
                    self.status.send_modify(|status| status.cause = Some(error.to_string()));
                    self.report_state("AuthFailed");
                    self.set_state(State::AuthFailed, None);
                    return;
                }
                Err(error) => self.status.send_modify(|status| {
                    status.failed_rounds += 1;
                    status.cause = Some(error.to_string());
                }),
            }
            let pause = rand::rng().random_range(0..=pause_ms);
            sleep(Duration::from_millis(pause)).await;
            pause_ms = (pause_ms * 2).min(PAUSE_MAX_MS);
            if !self.is_alive() {
                return;
            }
        }
    }

    /// Connects to one server. Its certificate and Kerberos principal must match the host name in the connect string.
    async fn connect(&self, server: &str, found: &[SocketAddr], options: &Options) -> Result<(Client, Events), Error> {
        let host = client::split(server).map_or(server, |(host, _)| host);
        let options = Options { tls: self.settings.tls.as_ref().map(|tls| tls.to(host)), ..options.clone() };
        Client::connect_as(found, &options, self.settings.login.as_ref().map(|login| login.to(host))).await
    }

    /// Tries the servers in order, and returns the first connection that succeeds.
    async fn try_servers(&self, order: &[String], options: &Options) -> Result<(Client, Events), Error> {
        let mut last = Error::Closed;
        for server in order {
            match resolve(server).await {
                Ok(found) => match self.connect(server, &found, options).await {
                    Ok(opened) => return Ok(opened),
                    Err(Error::SessionRefused) => return Err(Error::SessionRefused),
                    Err(error) if error.is_rejected_login() => return Err(error),
                    Err(error) => last = error,
                },
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    }

    /// Restores the credentials and watches on a new connection, then delivers its events until it closes.
    async fn serve(&self, client: &Client, mut events: Events, last_zxid: i64, received: &mut Received) {
        let identities = locked(&self.identities).clone();
        let mut pending_auth = Vec::new();
        for (scheme, auth) in &identities {
            let Ok(pending) = client.send_auth(scheme, auth.as_deref()).await else { return };
            pending_auth.push(self.await_auth(pending));
        }
        for one in pending_auth {
            one.await;
        }
        let batches = locked(&self.watches).batches(|path| self.server_path(path));
        for batch in &batches {
            if client.set_watches(last_zxid, &lists(batch)).await.is_err() {
                return;
            }
        }
        let (state, reported_state) = match client.read_only() {
            true => (State::ConnectedReadOnly, "ConnectedReadOnly"),
            false => (State::Connected, "SyncConnected"),
        };
        // Report the state before releasing the waiting commands, so that it is printed before their output.
        if self.is_alive() {
            self.report_state(reported_state);
            if self.settings.login.is_some() {
                (self.listener)(&WatchedEvent { state: "SaslAuthenticated", kind: "None", path: None, zxid: -1 });
            }
        }
        self.set_state(state, Some(client.clone()));
        let earlier = received.clone();
        while let Some(event) = events.recv().await {
            let Some(kind) = event_name(event.kind).filter(|_| !earlier.contains(&event)) else { continue };
            received.add(&event);
            let path = self.client_path(&event.path);
            if locked(&self.watches).fire(event.kind, &path) {
                (self.listener)(&WatchedEvent { state: reported_state, kind, path: Some(path), zxid: event.zxid });
            }
        }
    }
}

async fn resolve(server: &str) -> std::io::Result<Vec<SocketAddr>> {
    let server = server.to_owned();
    threads::run("look-up", move || addresses(&server)).await?
}
