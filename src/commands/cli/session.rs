//! A session that outlives its connections (`org.apache.zookeeper.ClientCnxn`): it reconnects, sends its credentials
//! and watches again, and reports state changes. Must not depend on any command. `crate::client` implements one
//! connection, and `operations` the requests.

use super::error::Failure;
use super::watches::{Received, Watches, event_name, lists};
use crate::client::{self, Client, Error, Events, Login, Options, addresses};
use crate::security::tls::Dialler;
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
pub enum State {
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
    pub fn name(self) -> &'static str {
        match self {
            State::Connecting => "CONNECTING",
            State::Connected => "CONNECTED",
            State::ConnectedReadOnly => "CONNECTEDREADONLY",
            State::Closed => "CLOSED",
            State::AuthFailed => "AUTH_FAILED",
        }
    }

    /// Whether the session can still send requests, now or after it reconnects.
    pub fn is_alive(self) -> bool {
        !matches!(self, State::Closed | State::AuthFailed)
    }

    fn is_connected(self) -> bool {
        matches!(self, State::Connected | State::ConnectedReadOnly)
    }
}

/// A watch event or a session state change (`WatchedEvent`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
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
pub type Listener = Box<dyn Fn(&Notice) + Send + Sync>;

/// The settings of a session.
pub struct Settings {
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
struct Life {
    state: State,
    client: Option<Client>,
    /// The number of rounds over all servers in which none was reachable. A waiting request fails after one more.
    failed_rounds: u64,
    trouble: Option<String>,
}

struct Shared {
    settings: Settings,
    life: watch::Sender<Life>,
    watches: Mutex<Watches>,
    identities: Mutex<Vec<(String, Option<Vec<u8>>)>>,
    /// The tasks that wait for the replies to auth requests.
    judged: Mutex<Vec<JoinHandle<()>>>,
    /// The last state reported to the listener, to suppress duplicates.
    told: Mutex<&'static str>,
    listener: Listener,
}

/// A session of the shell.
pub struct Session {
    shared: Arc<Shared>,
    runtime: Arc<Runtime>,
    interrupts: Arc<Notify>,
}

/// The runtime that all sessions of a shell share. Its one worker thread serves the connection.
pub fn runtime() -> std::io::Result<Arc<Runtime>> {
    Builder::new_multi_thread().worker_threads(1).max_blocking_threads(2).enable_all().build().map(Arc::new)
}

impl Session {
    /// Starts connecting in the background. A notification on `interrupts` aborts a blocking call.
    pub fn open(runtime: &Arc<Runtime>, settings: Settings, interrupts: &Arc<Notify>, listener: Listener) -> Self {
        let life = Life { state: State::Connecting, client: None, failed_rounds: 0, trouble: None };
        let identities =
            settings.identities.iter().map(|(scheme, auth)| (scheme.clone(), Some(auth.clone().into_bytes())));
        let shared = Arc::new(Shared {
            identities: Mutex::new(identities.collect()),
            settings,
            life: watch::Sender::new(life),
            watches: Mutex::default(),
            judged: Mutex::default(),
            told: Mutex::new("Disconnected"),
            listener,
        });
        runtime.spawn(shared.clone().keep());
        Session { shared, runtime: runtime.clone(), interrupts: interrupts.clone() }
    }

    pub fn state(&self) -> State {
        self.shared.life.borrow().state
    }

    /// The registered watches.
    pub fn watches(&self) -> MutexGuard<'_, Watches> {
        locked(&self.shared.watches)
    }

    /// Reports an event that the client generates itself, such as the removal of a watch.
    pub fn tell(&self, kind: &'static str, path: &str) {
        let state = *locked(&self.shared.told);
        (self.shared.listener)(&Notice { state, kind, path: Some(path.to_owned()), zxid: -1 });
    }

    /// Prepends the chroot to a path.
    pub fn server_path(&self, path: &str) -> String {
        self.shared.server_path(path)
    }

    /// Strips the chroot from a path that the server returned.
    pub fn own_path(&self, path: &str) -> String {
        self.shared.own_path(path)
    }

    /// Waits until the session is connected. Returns false on a timeout, or if the session has ended.
    pub fn wait_connected(&self, most: Duration) -> bool {
        let mut life = self.shared.life.subscribe();
        let connected =
            async { life.wait_for(|life| life.state.is_connected() || !life.state.is_alive()).await.map(drop) };
        let _ = self.wait(async { timeout(most, connected).await });
        self.state().is_connected()
    }

    /// Waits until the session is connected or every server was tried once.
    pub fn wait_first_round(&self, most: Duration) {
        let mut life = self.shared.life.subscribe();
        let tried =
            async { life.wait_for(|life| life.state != State::Connecting || life.failed_rounds > 0).await.map(drop) };
        let _ = self.wait(async { timeout(most, tried).await });
    }

    /// Blocks on `work`. In an interactive shell, Ctrl-C aborts it.
    pub fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.interrupts.notified() => Err(Failure::Interrupted),
                done = work => Ok(done),
            }
        })
    }

    /// Waits for a connection. Fails if the session has ended, or after a round in which no server was reachable.
    pub async fn client(&self) -> Result<Client, Failure> {
        let mut life = self.shared.life.subscribe();
        let failed_before = life.borrow().failed_rounds;
        loop {
            {
                let now = life.borrow_and_update();
                let failure = |code| Failure::Keeper { code, path: None, trouble: now.trouble.clone() };
                match (now.state, &now.client) {
                    (State::AuthFailed, _) => return Err(failure(ErrorCode::AUTH_FAILED)),
                    (State::Closed, _) => return Err(failure(ErrorCode::SESSION_EXPIRED)),
                    (_, Some(client)) => return Ok(client.clone()),
                    (_, None) if now.failed_rounds > failed_before => return Err(failure(ErrorCode::CONNECTION_LOSS)),
                    _ => {}
                }
            }
            if life.changed().await.is_err() {
                return Err(Failure::keeper(ErrorCode::CONNECTION_LOSS, None));
            }
        }
    }

    /// Sends a request and waits for the reply. `path` is only used in the error.
    pub fn ask<T>(
        &self,
        path: Option<&str>,
        question: impl AsyncFnOnce(&Client) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        let work = async {
            let client = self.client().await?;
            question(&client).await.map_err(|error| failure(error, None))
        };
        let limit = self.shared.settings.request_timeout;
        let answer = self.wait(async {
            match limit {
                Some(limit) => {
                    timeout(limit, work).await.unwrap_or(Err(Failure::keeper(ErrorCode::REQUEST_TIMEOUT, None)))
                }
                None => work.await,
            }
        })?;
        answer.map_err(|failure| about(failure, path))
    }

    /// The runtime, for spawning concurrent requests.
    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Sends credentials now and on each later connection. If the server rejects them, the session ends.
    pub fn add_identity(&self, scheme: &str, auth: Option<Vec<u8>>) -> Result<(), Failure> {
        if !self.state().is_alive() {
            return Ok(());
        }
        locked(&self.shared.identities).push((scheme.to_owned(), auth.clone()));
        let client = self.shared.life.borrow().client.clone();
        // Without a connection, the credentials are sent after the next handshake.
        let Some(client) = client else { return Ok(()) };
        let shared = self.shared.clone();
        // Send before returning, so that the next request is authenticated.
        let Ok(pending) = self.wait(async { client.send_auth(scheme, auth.as_deref()).await })? else { return Ok(()) };
        let judged = self.runtime.spawn(async move { shared.judge(pending).await });
        locked(&self.shared.judged).push(judged);
        Ok(())
    }

    /// Ends the session, and its ephemeral nodes with it.
    pub fn close(&self) {
        let client = self.shared.life.borrow().client.clone();
        if !self.state().is_alive() {
            return;
        }
        self.shared.become_state(State::Closed, None);
        if let Some(client) = client {
            let _ = self.runtime.block_on(async { timeout(CLOSE_MAX, client.close()).await });
        }
        self.shared.tell_state("Closed");
    }
}

/// Locks a mutex, ignoring poisoning.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Converts a client error to the failure of a command.
pub fn failure(error: Error, path: Option<&str>) -> Failure {
    let (code, trouble) = match error {
        Error::Server(code) => (code, None),
        Error::SessionRefused => (ErrorCode::SESSION_EXPIRED, None),
        Error::Malformed(error) => (ErrorCode::MARSHALLING_ERROR, Some(error.to_string())),
        Error::Io(error) => (ErrorCode::CONNECTION_LOSS, Some(error.to_string())),
        Error::Closed => (ErrorCode::CONNECTION_LOSS, None),
    };
    Failure::Keeper { code, path: path.map(str::to_owned), trouble }
}

/// Adds `path` to a ZooKeeper error that has none.
fn about(failure: Failure, path: Option<&str>) -> Failure {
    match failure {
        Failure::Keeper { code, path: None, trouble } => {
            Failure::Keeper { code, path: path.map(str::to_owned), trouble }
        }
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
    fn own_path(&self, path: &str) -> String {
        match path.strip_prefix(self.settings.chroot.as_str()) {
            Some("") => "/".to_owned(),
            Some(rest) if rest.starts_with('/') => rest.to_owned(),
            _ => path.to_owned(),
        }
    }

    fn become_state(&self, state: State, client: Option<Client>) {
        self.life.send_modify(|life| {
            // `Closed` and `AuthFailed` are final.
            if life.state.is_alive() {
                life.state = state;
                life.client = client;
            }
        });
    }

    fn tell_state(&self, state: &'static str) {
        let last = std::mem::replace(&mut *locked(&self.told), state);
        if last != state {
            (self.listener)(&Notice { state, kind: "None", path: None, zxid: -1 });
        }
    }

    fn is_alive(&self) -> bool {
        self.life.borrow().state.is_alive()
    }

    /// Waits for the reply to an auth request, and ends the session on AuthFailed.
    async fn judge(&self, pending: client::Pending) {
        if let Err(Error::Server(ErrorCode::AUTH_FAILED)) = pending.reply().await {
            self.become_state(State::AuthFailed, None);
            self.tell_state("AuthFailed");
        }
    }

    /// Keeps the session connected for as long as it lives.
    async fn keep(self: Arc<Self>) {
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
            match self.round(&order, &options).await {
                Ok((client, events)) => {
                    pause_ms = 50;
                    // The session of a read-only server is local and cannot be resumed on another server.
                    if !client.read_only() {
                        options.resume = Some(*client.session());
                    }
                    self.serve(&client, events, options.last_zxid, &mut received).await;
                    // A server disconnects after it replies AuthFailed. Handle that reply first, so that the session
                    // does not reconnect.
                    let judged = std::mem::take(&mut *locked(&self.judged));
                    for one in judged {
                        let _ = one.await;
                    }
                    options.last_zxid = options.last_zxid.max(client.last_zxid());
                    if !self.is_alive() {
                        return;
                    }
                    self.become_state(State::Connecting, None);
                    self.tell_state("Disconnected");
                    order.rotate_left(1);
                }
                Err(Error::SessionRefused) => {
                    self.become_state(State::Closed, None);
                    self.tell_state("Expired");
                    return;
                }
                Err(error) if error.is_rejected_login() => {
                    self.life.send_modify(|life| life.trouble = Some(error.to_string()));
                    self.tell_state("AuthFailed");
                    self.become_state(State::AuthFailed, None);
                    return;
                }
                Err(error) => self.life.send_modify(|life| {
                    life.failed_rounds += 1;
                    life.trouble = Some(error.to_string());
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
    async fn round(&self, order: &[String], options: &Options) -> Result<(Client, Events), Error> {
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
        let mut judged = Vec::new();
        for (scheme, auth) in &identities {
            let Ok(pending) = client.send_auth(scheme, auth.as_deref()).await else { return };
            judged.push(self.judge(pending));
        }
        for one in judged {
            one.await;
        }
        let pieces = locked(&self.watches).pieces(|path| self.server_path(path));
        for piece in &pieces {
            if client.set_watches(last_zxid, &lists(piece)).await.is_err() {
                return;
            }
        }
        let (state, told) = match client.read_only() {
            true => (State::ConnectedReadOnly, "ConnectedReadOnly"),
            false => (State::Connected, "SyncConnected"),
        };
        // Report the state before releasing the waiting commands, so that it is printed before their output.
        if self.is_alive() {
            self.tell_state(told);
            if self.settings.login.is_some() {
                (self.listener)(&Notice { state: "SaslAuthenticated", kind: "None", path: None, zxid: -1 });
            }
        }
        self.become_state(state, Some(client.clone()));
        let earlier = received.clone();
        while let Some(event) = events.recv().await {
            let Some(kind) = event_name(event.kind).filter(|_| !earlier.contains(&event)) else { continue };
            received.add(&event);
            let path = self.own_path(&event.path);
            if locked(&self.watches).fire(event.kind, &path) {
                (self.listener)(&Notice { state: told, kind, path: Some(path), zxid: event.zxid });
            }
        }
    }
}

async fn resolve(server: &str) -> std::io::Result<Vec<SocketAddr>> {
    let server = server.to_owned();
    tokio::task::spawn_blocking(move || addresses(&server)).await.unwrap_or_else(|error| Err(error.into()))
}
