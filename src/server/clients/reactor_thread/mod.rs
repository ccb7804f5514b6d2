//! The event loop of a reactor: one thread with its own runtime moves bytes between client sockets and the pure
//! [`Reactor`]. It schedules work and must not make protocol decisions. Each connection is one small task. All
//! connections share one read buffer, so an idle connection owns none.

mod heavy_queue;
mod large_writes;
mod sockets;
mod sweeps;

use super::client_port::Listeners;
use super::over_limit;
use super::reload::ClientSettings;
use super::secure_port::SecurePort;
use crate::member::Input;
use crate::os::platform;
use crate::policy::throttle::LogLimiter;
use crate::reactor::{CloseReason, ITERATION_WORK, Number, Reactor};
use crate::server::admin::command_runner::{CommandRunner, Viewer};
use crate::server::driver::Arrival;
use crate::server::driver::Driver;
use crate::server::locked;
use crate::server::net::limits::{Admitted, Connections, PortKind};
use crate::server::net::named_port::NamedPort;
use crate::server::threads::until_cancelled;
use crate::server::tls::TlsSession;
use crate::telemetry::metrics;
use heavy_queue::HeavyQueue;
use sockets::{Leftover, Ready, Sockets};
use std::cell::{Cell, RefCell, RefMut};
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::runtime::LocalOptions;
use tokio::sync::Notify;
use tokio::task::{JoinSet, spawn_local};

/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);
/// The least time between two log lines about rejected connections.
const LOG_INTERVAL_MS: i64 = 10_000;
/// The least time between two log lines about busy reactors.
const BUSY_LOG_INTERVAL_MS: i64 = 600_000;
/// How long a closing connection waits for its client to read more of the remaining output.
const LINGER: Duration = Duration::from_secs(5);
/// Work of heavy connections after which the thread polls its sockets again.
const SLICE_WORK: usize = 2 * ITERATION_WORK;
/// Once this many connections have become heavy (see `reactor/limits/work.rs`), any other connection with much unread input
/// waits in `EventLoop::maybe_heavy` before it is served.
const NEWLY_HEAVY_MAX: usize = 16;
/// Unsent bytes that the kernel keeps for a connection (`TCP_NOTSENT_LOWAT`). By default it takes megabytes for each
/// client that does not read, outside the reactor's limits. Bytes in flight do not count, so this does not limit
/// throughput.
const KERNEL_UNSENT_MAX: u32 = 128 << 10;
/// How often a batch of writes is put off because the core is locked. Then the thread waits, so that they cannot starve.
const DEFERRALS_MAX: usize = 4;
/// The pause between retries while the requests of a disconnected client wait for a pool.
const LEFTOVER_PAUSE: Duration = Duration::from_millis(10);

/// The state and settings that all reactor threads share.
pub(crate) struct ReactorShared {
    /// The write path.
    pub driver: Arc<Driver>,
    /// Connection limits of the plaintext port.
    pub limits: Connections,
    /// Runs four-letter words.
    pub runner: Arc<CommandRunner>,
    /// `clientTcpKeepAlive`.
    pub keep_alive: bool,
    /// The bytes that the process may use.
    pub memory_limit: Option<u64>,
    pub settings: Arc<ClientSettings>,
    /// `client.portUnification`: detects TLS on the plaintext port.
    pub tls_detector: Option<Arc<SecurePort>>,
    /// Rate limits for log lines.
    pub log_limits: LogLimits,
}

/// Rate limits for log lines that clients cause. Otherwise one client could fill the disk.
pub(crate) struct LogLimits {
    refused: Mutex<LogLimiter>,
    failed: Mutex<LogLimiter>,
    busy: Mutex<LogLimiter>,
}

impl Default for LogLimits {
    fn default() -> Self {
        let limiter = || Mutex::new(LogLimiter::new(LOG_INTERVAL_MS));
        LogLimits { refused: limiter(), failed: limiter(), busy: Mutex::new(LogLimiter::new(BUSY_LOG_INTERVAL_MS)) }
    }
}

impl ReactorShared {
    /// A permit for a new connection, if the limits allow one. Otherwise the socket is reset when it is dropped.
    pub(crate) fn admit(&self, limits: &Connections, socket: &TcpStream, peer: SocketAddr) -> Option<Admitted> {
        let from = peer.ip();
        let permit = PortKind::Clients
            .may_keep(socket)
            .then(|| limits.admit_client(from, &self.driver.live.config()).or_else(|| limits.admit_spare(from)))
            .flatten();
        if permit.is_none() {
            self.reject(socket, peer);
        }
        permit
    }

    /// Logs and counts a connection beyond the limits. The socket is reset when it is dropped.
    pub(crate) fn reject(&self, socket: &TcpStream, peer: SocketAddr) {
        if let Some(withheld) = self.may_log(&self.log_limits.refused) {
            let from = peer.ip();
            if PortKind::Clients.may_keep(socket) {
                tracing::warn!(
                    withheld,
                    "Too many connections from {from} (maxClientCnxns, maxCnxns): closing the new one"
                );
            } else {
                let why = "the remaining file descriptors are reserved for data files (ulimit -n, LimitNOFILE)";
                tracing::warn!(withheld, "closing a new connection from {from}: {why}");
            }
        }
        self.driver.count(metrics::CONNECTION_REJECTED);
        self.report_close(CloseReason::TooManyConnections, peer);
        let _ = socket2::SockRef::from(socket).set_linger(Some(Duration::ZERO));
    }

    /// Logs and counts the close of a connection that has not reached a reactor.
    pub(crate) fn report_close(&self, reason: CloseReason, peer: SocketAddr) {
        self.driver.closes.record(reason, peer, None, self.driver.clock.now_ms());
    }

    /// Reports a connection whose socket cannot be moved to another thread.
    pub(crate) fn socket_failed(&self, peer: SocketAddr, error: &io::Error) {
        if let Some(withheld) = self.may_log(&self.log_limits.failed) {
            tracing::warn!(%peer, %error, withheld, "closing the connection: cannot register its socket");
        }
        self.report_close(CloseReason::SocketError, peer);
    }

    /// Logs a failed accept and pauses. The usual cause is a lack of file descriptors.
    pub(crate) async fn accept_failed(&self, error: io::Error) {
        if let Some(withheld) = self.may_log(&self.log_limits.failed) {
            tracing::warn!(%error, withheld, "accept failed");
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }

    fn may_log(&self, about: &Mutex<LogLimiter>) -> Option<u64> {
        locked(about).pass(self.driver.clock.now_ms())
    }

    /// Picks the reactor with the fewest connections, and counts one more for it.
    fn assign_reactor(&self) -> usize {
        let mailboxes = &self.driver.mailboxes;
        let fewest = |id: &usize| mailboxes[*id].connections.load(Ordering::Relaxed);
        let least = (0..mailboxes.len()).min_by_key(fewest).unwrap_or(0);
        mailboxes[least].connections.fetch_add(1, Ordering::Relaxed);
        least
    }

    /// Hands a connection to a reactor.
    pub(crate) fn dispatch(&self, arrival: Arrival) {
        self.driver.mailboxes[self.assign_reactor()].arrive(arrival);
    }
}

struct EventLoop {
    id: usize,
    shared: Arc<ReactorShared>,
    sockets: RefCell<Sockets>,
    /// Wakes [`EventLoop::submit_pending`].
    submissions_pending: Notify,
    /// Wakes [`EventLoop::write_large_replies`].
    writes_pending: Notify,
    /// Heavy connections queue here for their steps, in FIFO order.
    heavy: HeavyQueue,
    /// The work of the steps that have waited in either queue. It wraps around.
    queued_work: Cell<usize>,
    /// The reactor's work when the current slice began.
    slice_began: Cell<usize>,
    /// While many connections are becoming heavy, others with much input queue here for their first step. They do not
    /// wait for `heavy`.
    maybe_heavy: HeavyQueue,
    /// Connections that have turned out to be heavy since `maybe_heavy` last yielded, or since the last sweep.
    newly_heavy: Cell<usize>,
    /// When [`EventLoop::resume_paced`] wakes up by itself, and how it is woken earlier.
    pacing_ms: Cell<Option<i64>>,
    pacing_changed: Notify,
    /// Wakes [`EventLoop::unstall`] after queries, one of which may have been a reload.
    queried: Notify,
    /// Set while [`EventLoop::sweep`] waits for the next step.
    is_idle: Cell<bool>,
    idle_ended: Notify,
    /// Four-letter words that the tasks of their connections have not picked up yet.
    pending_words: RefCell<HashMap<Number, Word>>,
}

/// A four-letter word and its argument.
type Word = ([u8; 4], Vec<u8>);

/// Runs a reactor on this thread until the server ends. The reactor that gets `listeners` also accepts and distributes
/// connections.
pub(crate) fn run(id: usize, shared: Arc<ReactorShared>, listeners: Option<Listeners>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    let mut reactor = Reactor::within(&shared.driver.common, id as u16, shared.settings.current());
    reactor.limit_memory(shared.memory_limit);
    let sockets = RefCell::new(Sockets::new(id, shared.driver.clone(), reactor));
    let event_loop = Rc::new(EventLoop {
        id,
        shared,
        sockets,
        submissions_pending: Notify::new(),
        writes_pending: Notify::new(),
        heavy: Default::default(),
        queued_work: Cell::new(0),
        slice_began: Cell::new(0),
        maybe_heavy: Default::default(),
        newly_heavy: Cell::new(0),
        pacing_ms: Cell::new(None),
        pacing_changed: Notify::new(),
        queried: Notify::new(),
        is_idle: Cell::new(false),
        idle_ended: Notify::new(),
        pending_words: RefCell::default(),
    });
    runtime.block_on(async move {
        let mut tasks = JoinSet::new();
        tasks.spawn_local(event_loop.clone().sweep());
        tasks.spawn_local(event_loop.clone().submit_pending());
        tasks.spawn_local(event_loop.clone().write_large_replies());
        tasks.spawn_local(event_loop.clone().watch_links());
        if let Some(listeners) = listeners {
            tasks.spawn_local(event_loop.clone().listen(listeners));
        }
        tasks.spawn_local(event_loop.clone().unstall());
        tasks.spawn_local(event_loop.clone().resume_paced());
        // In a task of its own: the runtime polls the sockets before it resumes this future, which would delay
        // each delivery by a system call.
        tasks.spawn_local(event_loop.serve_mailbox());

        // Every connection needs these tasks, so a panic in one of them ends the server.
        while let Some(ended) = until_cancelled(tasks.join_next()).await.flatten() {
            ended.map_err(io::Error::other)?;
        }
        Ok(())
    })
}

/// Sets the options of a client socket. That fails only on a socket that is closing, which the first read detects.
fn set_options(stream: &TcpStream, keep_alive: bool) {
    let socket = socket2::SockRef::from(stream);
    if !platform::INHERITS_LISTENER_OPTIONS {
        let _ = stream.set_nodelay(true);
        let _ = socket.set_keepalive(keep_alive);
    }
    let _ = platform::limit_unsent(&socket, KERNEL_UNSENT_MAX);
}

impl EventLoop {
    fn sockets(&self) -> RefMut<'_, Sockets> {
        self.sockets.borrow_mut()
    }

    /// Runs steps, and passes their submissions and four-letter words to the tasks that handle them.
    fn run<R>(self: &Rc<Self>, steps: impl FnOnce(&mut Sockets) -> R) -> R {
        let mut sockets = self.sockets();
        if self.is_idle.get() {
            self.end_idle(&mut sockets.reactor);
        }

        let result = steps(&mut sockets);
        if sockets.reactor.pacing_deadline() != self.pacing_ms.get() {
            self.pacing_changed.notify_one();
        }
        if !sockets.effects.submissions.is_empty() {
            self.submissions_pending.notify_one();
        }
        if sockets.large_writes.has_waiting() {
            self.writes_pending.notify_one();
        }
        for (number, word, argument) in std::mem::take(&mut sockets.effects.words) {
            self.pending_words.borrow_mut().insert(number, (word, argument));
            sockets.close(number);
        }
        result
    }

    /// Runs a step for a connection. All heavy connections together get one slice between two polls of the sockets, so
    /// the wait of the others does not grow with their number.
    async fn run_fairly<R>(self: &Rc<Self>, number: Number, steps: impl FnOnce(&mut Sockets) -> R) -> R {
        if !self.is_heavy(number) {
            return self.run_probe(number, steps).await;
        }

        let head = self.heavy.wait(|| self.light_work()).await;
        let work_done = self.sockets().reactor.work_done();
        if head.is_some() && work_done.wrapping_sub(self.slice_began.get()) >= SLICE_WORK {
            tokio::task::yield_now().await;
            self.slice_began.set(self.sockets().reactor.work_done());
        }
        self.run_queued(&self.heavy, steps)
    }

    fn run_queued<R>(self: &Rc<Self>, queue: &HeavyQueue, steps: impl FnOnce(&mut Sockets) -> R) -> R {
        let before = self.sockets().reactor.work_done();
        let result = self.run(steps);
        let work = self.sockets().reactor.work_done().wrapping_sub(before);

        queue.count_step(work);
        self.queued_work.set(self.queued_work.get().wrapping_add(work));
        result
    }

    fn light_work(&self) -> usize {
        self.sockets().reactor.work_done().wrapping_sub(self.queued_work.get())
    }

    /// Runs a short step for a connection that is not known to be heavy. Many heavy connections may become readable at
    /// once, and even their short steps would add up. So after [`NEWLY_HEAVY_MAX`] of them, only connections with
    /// little input are served immediately.
    async fn run_probe<R>(self: &Rc<Self>, number: Number, steps: impl FnOnce(&mut Sockets) -> R) -> R {
        let are_many_heavy = || self.newly_heavy.get() >= NEWLY_HEAVY_MAX;
        let must_wait = are_many_heavy() && self.sockets().has_much_input(number);
        if must_wait {
            let head = self.maybe_heavy.wait(|| self.light_work()).await;
            if head.is_some() && are_many_heavy() {
                tokio::task::yield_now().await;
                self.newly_heavy.set(0);
            }
        }

        let result = if must_wait { self.run_queued(&self.maybe_heavy, steps) } else { self.run(steps) };
        self.newly_heavy.set(self.newly_heavy.get() + usize::from(self.is_heavy(number)));
        result
    }

    fn is_heavy(&self, number: Number) -> bool {
        self.sockets().reactor.is_heavy(number, || self.shared.driver.clock.now_ms())
    }

    async fn serve_mailbox(self: Rc<Self>) {
        let driver = self.shared.driver.clone();
        let mailbox = &driver.mailboxes[self.id];
        loop {
            mailbox.woken().await;
            driver.report_logged();
            let (arrivals, queries) = mailbox.take_arrivals_and_queries();
            for Arrival { socket, peer, permit, tls_session } in arrivals {
                match socket.set_nonblocking(true).and_then(|()| TcpStream::from_std(socket)) {
                    Ok(stream) => drop(spawn_local(self.clone().serve(stream, peer, permit, tls_session))),
                    Err(error) => {
                        self.shared.socket_failed(peer, &error);
                        mailbox.connections.fetch_sub(1, Ordering::Relaxed);
                    }
                }
            }
            if !queries.is_empty() {
                self.queried.notify_one();
            }
            let is_busy = self.run(|sockets| {
                let before = sockets.reactor.work_done();
                sockets.step(None);
                queries.into_iter().for_each(|query| query(&mut sockets.reactor));
                sockets.needs_step() || sockets.reactor.work_done().wrapping_sub(before) >= ITERATION_WORK
            });
            if is_busy {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Accepts on the most recent listener. A reconfiguration may replace it.
    async fn listen(self: Rc<Self>, mut listeners: Listeners) {
        let mut accepting: Option<tokio::task::JoinHandle<()>> = None;
        while let Some(listener) = listeners.recv().await {
            accepting.inspect(|before| before.abort());
            accepting = listener.map(|listener| spawn_local(self.clone().accept(listener)));
        }
    }

    /// Accepts connections within the limits, and assigns each to a reactor.
    async fn accept(self: Rc<Self>, mut listener: NamedPort) {
        let shared = &self.shared;
        loop {
            let (socket, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    shared.accept_failed(error).await;
                    continue;
                }
            };
            let Some(permit) = shared.admit(&shared.limits, &socket, peer) else { continue };
            let least = if shared.tls_detector.is_none() { shared.assign_reactor() } else { usize::MAX };
            if least == self.id {
                spawn_local(self.clone().serve(socket, peer, permit, None));
                continue;
            }
            match (socket.into_std(), &shared.tls_detector) {
                (Ok(socket), Some(port)) => port.detect_tls(socket, peer, permit),
                (Ok(socket), None) => {
                    shared.driver.mailboxes[least].arrive(Arrival { socket, peer, permit, tls_session: None });
                }
                (Err(error), _) => shared.socket_failed(peer, &error),
            }
        }
    }

    /// Retries the requests that the request throttle has stalled (`request_throttle_stall_time`).
    async fn unstall(self: Rc<Self>) {
        loop {
            let throttle = self.sockets().reactor.settings().throttle;
            if self.is_idle.get() {
                self.idle_ended.notified().await;
                continue;
            }
            if throttle.max_requests <= 0 {
                self.queried.notified().await;
                continue;
            }

            tokio::time::sleep(Duration::from_millis(throttle.stall_time_ms.max(1).unsigned_abs())).await;
            let stalled = self.sockets().reactor.stalled();
            stalled.into_iter().for_each(|number| self.run(|sockets| sockets.step(Some((number, &[])))));
        }
    }

    /// Resumes the requests that a rate limit has delayed.
    async fn resume_paced(self: Rc<Self>) {
        let clock = self.shared.driver.clock;
        loop {
            self.sockets().resume_paced(clock.now_ms());
            self.pacing_ms.set(self.sockets().reactor.pacing_deadline());

            let changed = self.pacing_changed.notified();
            match self.pacing_ms.get() {
                Some(due_ms) => drop(tokio::time::timeout(clock.until(due_ms), changed).await),
                None => changed.await,
            }
        }
    }

    /// Submits the collected requests. This task runs after those of the sockets that are readable now, so their writes
    /// share one fsync and one wake-up of the log thread.
    async fn submit_pending(self: Rc<Self>) {
        loop {
            self.submissions_pending.notified().await;
            self.serve_while_core_is_locked().await;
            self.sockets().submit();
        }
    }

    /// Writes one slice of the waiting large replies after each poll of the sockets.
    async fn write_large_replies(self: Rc<Self>) {
        loop {
            self.writes_pending.notified().await;
            tokio::task::yield_now().await;
            self.run(Sockets::write_slice);
        }
    }

    /// Lets the connections run while another thread has the core, for as long as they have work.
    async fn serve_while_core_is_locked(&self) {
        for _ in 0..DEFERRALS_MAX {
            if !self.shared.driver.is_core_locked() {
                return;
            }
            let before = self.sockets().reactor.work_done();
            tokio::task::yield_now().await;
            if self.sockets().reactor.work_done() == before {
                return;
            }
        }
    }

    /// Wakes [`EventLoop::submit_pending`] when a borrowed quorum link is readable.
    async fn watch_links(self: Rc<Self>) {
        poll_fn(|context| {
            if self.sockets().feeder.poll_links(context) {
                self.submissions_pending.notify_one();
            }
            Poll::Pending
        })
        .await
    }

    async fn serve(
        self: Rc<Self>,
        stream: TcpStream,
        peer: SocketAddr,
        permit: Admitted,
        mut tls_session: Option<TlsSession>,
    ) {
        let mailbox = &self.shared.driver.mailboxes[self.id];
        let mut word = None;
        if permit.is_spare() {
            // A connection beyond the limits does not count as a client while its four-letter word is awaited.
            mailbox.connections.fetch_sub(1, Ordering::Relaxed);
            word = Box::pin(over_limit::read_word(&stream, tls_session.as_mut())).await;
            if word.is_none() {
                return self.shared.reject(&stream, peer);
            }
            mailbox.connections.fetch_add(1, Ordering::Relaxed);
        }
        set_options(&stream, self.shared.keep_alive);
        let number = self.run(|sockets| {
            let name = tls_session.as_ref().and_then(|tls_session| tls_session.name.as_deref());
            let number = sockets.reactor.open_as(peer, name, permit.is_secure(), self.shared.driver.clock.now_ms());
            sockets.open(number, stream, tls_session, permit);
            number
        });
        if let Some(word) = word {
            self.run(|sockets| sockets.step(Some((number, &word))));
        }
        self.exchange(number).await;
        self.process_remaining(number).await;
        self.run(|sockets| {
            sockets.report_close(number);
            let stream = sockets.remove(number);
            if let Some(stream) = &stream {
                let _ = socket2::SockRef::from(stream).shutdown(std::net::Shutdown::Write);
            }
            if let Some(session) = sockets.reactor.closed(number) {
                self.shared.driver.step(Input::ClientClosed { session, connection: sockets.reactor.key(number) });
            }
            sockets.request_step();
            mailbox.connections.fetch_sub(1, Ordering::Relaxed);
        });
        // A four-letter word may have arrived with the client's last bytes.
        self.pending_words.borrow_mut().remove(&number);
    }

    /// Processes the requests that a client sent before it disconnected.
    async fn process_remaining(self: &Rc<Self>, number: Number) {
        self.sockets().reactor.left(number);
        let mut reads = 0;
        loop {
            match self.run_fairly(number, |sockets| sockets.process_remaining(number, &mut reads)).await {
                Leftover::More => {}
                Leftover::Waiting => tokio::time::sleep(LEFTOVER_PAUSE).await,
                Leftover::Nothing => return,
            }
        }
    }

    async fn exchange(self: &Rc<Self>, number: Number) {
        loop {
            match poll_fn(|context| self.sockets().poll(number, context)).await {
                Ready::Close => break,
                Ready::Write => self.run(|sockets| sockets.flush_more(number)),
                Ready::Resume => {
                    // Other connections run first.
                    tokio::task::yield_now().await;
                    self.run_fairly(number, |sockets| sockets.step(Some((number, &[])))).await;
                }
                Ready::Read if self.run_fairly(number, |sockets| sockets.receive(number)).await => {}
                Ready::Read => return,
            }
        }
        // Events may still be in the reactor's send queue.
        self.sockets().flush_remaining(number);
        let word = self.pending_words.borrow_mut().remove(&number);
        match word {
            // Boxed: its state is several KB, which every idle connection's task would hold.
            Some(word) => Box::pin(self.answer_word(number, word)).await,
            None => drop(self.drain(number).await),
        }
    }

    /// Sends a closing connection's output for as long as the client reads. Returns whether all of it was sent.
    async fn drain(&self, number: Number) -> bool {
        let takes_more = || poll_fn(|context| self.sockets().poll_drain(number, context));
        while tokio::time::timeout(LINGER, takes_more()).await == Ok(true) {
            self.sockets().flush(number);
        }
        self.sockets().reactor.connection(number).is_some_and(|connection| !connection.has_output())
    }

    async fn answer_word(&self, number: Number, (word, argument): Word) {
        let caller =
            self.sockets().reactor.connection(number).map(|caller| (caller.is_secure(), caller.identities().to_vec()));
        let Some((secure, identities)) = caller else { return };
        let policy = self.sockets().reactor.settings().policy.clone();
        let confined = self.shared.driver.confinement.get().and_then(|confinement| confinement.of(&identities));
        let viewer = Viewer { policy, identities, may_connect: true, is_untrusted: false, confined };
        for chunk in self.shared.runner.answer(word, &argument, secure, viewer).await.map_while(Result::ok) {
            if let Some(output) = self.sockets().reactor.output(number) {
                output.end().extend_from_slice(&chunk);
            }
            self.sockets().flush(number);
            if !self.drain(number).await {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bounded_the_kernel_keeps_little_for_a_client_that_does_not_read() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = tokio::net::TcpSocket::new_v4().unwrap();
        client.set_recv_buffer_size(4096).unwrap();
        let _client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        set_options(&stream, false);
        stream.writable().await.unwrap();
        let accepted: usize = std::iter::from_fn(|| stream.try_write(&[7; 10_000]).ok()).sum();
        assert!((1..2 * KERNEL_UNSENT_MAX as usize).contains(&accepted), "{accepted} bytes were accepted");
    }
}
