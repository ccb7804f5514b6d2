//! The shell of a reactor: one thread with a runtime of its own moves bytes between sockets and the pure
//! [`Reactor`]. A connection is one small task that waits for its socket; bytes are read into one buffer of the thread,
//! so that an idle connection owns none.

mod census;
mod desk;

pub(in crate::server) use census::WatchCensus;

use super::client_port::Listeners;
use super::limits::{Admitted, Callers, Connections};
use super::mailbox::Arrival;
use crate::policy::auth::Policy;
use crate::policy::throttle::LogLimiter;
use crate::reactor::{Number, Reactor, Settings, TURN_WORK};
use crate::server::admin::words::{Viewer, Words};
use crate::server::disk::log_thread::Log;
use crate::server::locked;
use crate::server::pipeline::Pipeline;
use crate::server::security::tls::{SecurePort, Secured};
use crate::telemetry::admin::memory::Memory;
use crate::telemetry::metrics;
use desk::{Desk, Leftover, Ready};
use std::cell::{Cell, RefCell, RefMut};
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::{LocalSet, spawn_local};

/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);
/// Between two lines about clients that get no connection.
const COMPLAINT_INTERVAL_MS: i64 = 10_000;
/// How long a client may take none of the last bytes of its connection.
const LINGER: Duration = Duration::from_secs(5);
/// Work of heavy connections after which the thread polls its sockets again.
const SLICE_WORK: usize = 2 * TURN_WORK;
/// How often the requests of a client that is gone are tried again while they wait for a pool.
const LEFTOVER_PAUSE: Duration = Duration::from_millis(10);

/// What all reactor threads share.
pub struct ReactorShared {
    /// The write path.
    pub pipeline: Arc<Pipeline>,
    /// Where writes end up.
    pub log: Arc<Log>,
    /// Places at the plain port.
    pub limits: Connections,
    /// Four-letter words.
    pub words: Arc<Words>,
    /// `clientTcpKeepAlive`.
    pub keep_alive: bool,
    /// `setWatches.maxBytes`.
    pub set_watches_max: usize,
    /// `client.portUnification`: finds out who speaks TLS to the plain port.
    pub decides: Option<Arc<SecurePort>>,
    /// Of lines about clients that get no connection.
    pub complaints: Complaints,
}

/// One line at a time: a single wild client could fill the disk.
pub struct Complaints {
    refused: Mutex<LogLimiter>,
    failed: Mutex<LogLimiter>,
}

impl Default for Complaints {
    fn default() -> Self {
        let limiter = || Mutex::new(LogLimiter::new(COMPLAINT_INTERVAL_MS));
        Complaints { refused: limiter(), failed: limiter() }
    }
}

impl ReactorShared {
    /// A place for a client of a port, if there is one; otherwise its connection ends.
    pub fn admit(&self, limits: &Connections, socket: &TcpStream, peer: SocketAddr) -> Option<Admitted> {
        let leaves_files = Callers::Clients.may_keep(socket);
        let place = if leaves_files { limits.admit(peer.ip()) } else { None };
        if place.is_none() {
            if let Some(withheld) = self.may_complain(&self.complaints.refused) {
                let from = peer.ip();
                if leaves_files {
                    tracing::warn!(
                        withheld,
                        "Too many connections from {from} (maxClientCnxns, maxCnxns): closing the new one"
                    );
                } else {
                    let why = "the remaining file descriptors are reserved for data files (ulimit -n, LimitNOFILE)";
                    tracing::warn!(withheld, "closing a new connection from {from}: {why}");
                }
            }
            self.pipeline.count_event(|readings| readings.add(metrics::CONNECTION_REJECTED, 1));
            let _ = socket2::SockRef::from(socket).set_linger(Some(Duration::ZERO));
        }
        place
    }

    /// Pauses after an accept that failed: there are no file descriptors, most likely.
    pub async fn accept_failed(&self, error: io::Error) {
        if let Some(withheld) = self.may_complain(&self.complaints.failed) {
            tracing::warn!(%error, withheld, "accept failed");
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }

    fn may_complain(&self, about: &Mutex<LogLimiter>) -> Option<u64> {
        locked(about).pass(self.pipeline.clock.now_ms())
    }

    /// The reactor with the fewest clients; it has one more from here on.
    fn place(&self) -> usize {
        let mailboxes = &self.pipeline.mailboxes;
        let fewest = |id: &usize| mailboxes[*id].connections.load(Ordering::Relaxed);
        let least = (0..mailboxes.len()).min_by_key(fewest).unwrap_or(0);
        mailboxes[least].connections.fetch_add(1, Ordering::Relaxed);
        least
    }

    /// Gives a client to a reactor.
    pub fn give(&self, arrival: Arrival) {
        self.pipeline.mailboxes[self.place()].arrive(arrival);
    }
}

struct Shell {
    id: usize,
    shared: Arc<ReactorShared>,
    desk: RefCell<Desk>,
    /// Wakes [`Shell::submit_gathered`].
    gathered: Notify,
    /// Heavy connections queue here for their turns, first come first served.
    heavy: tokio::sync::Mutex<()>,
    /// The reactor's work when the current slice began.
    slice_began: Cell<usize>,
    policy: Arc<Policy>,
    /// Four-letter words that the tasks of their connections have not picked up yet.
    words: RefCell<HashMap<Number, Word>>,
}

/// A four-letter word and its argument.
type Word = ([u8; 4], Vec<u8>);

/// Runs a reactor on this thread for ever.
/// The first one also accepts connections and deals them out; a new listener takes the place of the one before.
pub fn run(
    id: usize,
    shared: Arc<ReactorShared>,
    settings: Arc<Settings>,
    listeners: Option<Listeners>,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (throttle, policy) = (settings.throttle, settings.policy.clone());
    let mut reactor = Reactor::new(id as u16, settings);
    reactor.share_limits(shared.pipeline.mailboxes.len(), Memory::of_this_process().limit);
    (reactor.set_watches_max, reactor.probes) = (shared.set_watches_max, true);
    let desk = RefCell::new(Desk::new(id, shared.pipeline.clone(), reactor));
    let shell = Rc::new(Shell {
        id,
        shared,
        desk,
        gathered: Notify::new(),
        heavy: Default::default(),
        slice_began: Cell::new(0),
        policy,
        words: RefCell::default(),
    });
    LocalSet::new().block_on(&runtime, async move {
        spawn_local(shell.clone().sweep());
        spawn_local(shell.clone().submit_gathered());
        if let Some(listeners) = listeners {
            spawn_local(shell.clone().listen(listeners));
        }
        if throttle.max_requests > 0 {
            let stall = Duration::from_millis(u64::try_from(throttle.stall_time_ms).unwrap_or(1).max(1));
            spawn_local(shell.clone().unstall(stall));
        }
        shell.serve_mailbox().await;
    });
    Ok(())
}

impl Shell {
    fn desk(&self) -> RefMut<'_, Desk> {
        self.desk.borrow_mut()
    }

    /// Takes turns, and sees to what they leave for other tasks.
    fn turns<R>(self: &Rc<Self>, turns: impl FnOnce(&mut Desk) -> R) -> R {
        let mut desk = self.desk();
        let result = turns(&mut desk);
        if !desk.turn.submissions.is_empty() {
            self.gathered.notify_one();
        }
        for (number, word, argument) in std::mem::take(&mut desk.turn.words) {
            self.words.borrow_mut().insert(number, (word, argument));
            desk.close(number);
        }
        result
    }

    /// Takes a turn for a connection. All heavy connections together get one slice between two polls of the sockets, so the wait of
    /// the others does not grow with their number.
    async fn fair_turn<R>(self: &Rc<Self>, number: Number, turn: impl FnOnce(&mut Desk) -> R) -> R {
        let is_heavy = self.desk().reactor.is_heavy(number, || self.shared.pipeline.clock.now_ms());
        if !is_heavy {
            return self.turns(turn);
        }
        let _head_of_queue = self.heavy.lock().await;
        let work_done = self.desk().reactor.work_done();
        if work_done.wrapping_sub(self.slice_began.get()) >= SLICE_WORK {
            tokio::task::yield_now().await;
            self.slice_began.set(self.desk().reactor.work_done());
        }
        self.turns(turn)
    }

    async fn serve_mailbox(self: Rc<Self>) {
        let pipeline = self.shared.pipeline.clone();
        let mailbox = &pipeline.mailboxes[self.id];
        loop {
            mailbox.woken().await;
            let (arrivals, questions) = mailbox.others();
            for Arrival { socket, peer, place, secured } in arrivals {
                match socket.set_nonblocking(true).and_then(|()| TcpStream::from_std(socket)) {
                    Ok(stream) => drop(spawn_local(self.clone().serve(stream, peer, place, secured))),
                    Err(error) => {
                        tracing::warn!(%peer, %error, "closing the connection: cannot register its socket");
                        mailbox.connections.fetch_sub(1, Ordering::Relaxed);
                    }
                }
            }
            let is_busy = self.turns(|desk| {
                let before = desk.reactor.work_done();
                desk.take_turn(None);
                questions.into_iter().for_each(|question| question(&mut desk.reactor));
                desk.reactor.needs_turn() || desk.reactor.work_done().wrapping_sub(before) >= TURN_WORK
            });
            if is_busy {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Accepts at the last address that was said.
    async fn listen(self: Rc<Self>, mut listeners: Listeners) {
        let mut accepting: Option<tokio::task::JoinHandle<()>> = None;
        while let Some(listener) = listeners.recv().await {
            let Some(listener) = listener else {
                accepting.take().inspect(|before| before.abort());
                continue;
            };
            match listener.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener)) {
                Ok(listener) => {
                    let before = accepting.replace(spawn_local(self.clone().accept(listener)));
                    before.inspect(|before| before.abort());
                }
                Err(error) => {
                    tracing::error!(%error, "cannot accept connections");
                    std::process::exit(1);
                }
            }
        }
    }

    /// Takes new connections, within the limits, and gives each to the reactor with the fewest.
    async fn accept(self: Rc<Self>, listener: tokio::net::TcpListener) {
        let shared = &self.shared;
        loop {
            let (socket, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    shared.accept_failed(error).await;
                    continue;
                }
            };
            // IPv4 clients of a dual-stack socket are IPv4 clients.
            let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
            let Some(place) = shared.admit(&shared.limits, &socket, peer) else { continue };
            let least = if shared.decides.is_none() { shared.place() } else { usize::MAX };
            if least == self.id {
                spawn_local(self.clone().serve(socket, peer, place, None));
                continue;
            }
            match (socket.into_std(), &shared.decides) {
                (Ok(socket), Some(port)) => port.decide(socket, peer, place),
                (Ok(socket), None) => {
                    shared.pipeline.mailboxes[least].arrive(Arrival { socket, peer, place, secured: None });
                }
                (Err(error), _) => {
                    tracing::warn!(%peer, %error, "closing the connection: cannot hand its socket to a reactor")
                }
            }
        }
    }

    /// Lets requests enter that had to wait, once there is room (`request_throttle_stall_time`).
    async fn unstall(self: Rc<Self>, stall: Duration) {
        loop {
            tokio::time::sleep(stall).await;
            self.turns(|desk| {
                desk.reactor.stalled().into_iter().for_each(|number| desk.take_turn(Some((number, &[]))))
            });
        }
    }

    /// Closes connections that say nothing.
    async fn sweep(self: Rc<Self>) {
        let mut interval = tokio::time::interval(Duration::from_secs(1));
        let mut silent = Vec::new();
        loop {
            interval.tick().await;
            let now_ms = self.shared.pipeline.clock.now_ms();
            let mut desk = self.desk();
            let reactor = &mut desk.reactor;
            reactor.silent(self.shared.pipeline.stall.heard_until(now_ms), &mut silent);
            reactor.count_talkers(now_ms);
            reactor.readings.turn(now_ms);
            reactor.readings.add(metrics::SESSIONLESS_CONNECTIONS_EXPIRED, silent.len() as i64);
            for number in silent.drain(..) {
                tracing::debug!(number, "closing the connection: idle timeout");
                desk.close(number);
            }
            desk.enforce_limits(now_ms);
            desk.look_again();
        }
    }

    /// Submits what the turns want of the engine. Its turn comes after the sockets that are readable by now: what they
    /// bring is synced as one group, and the log thread is woken once.
    async fn submit_gathered(self: Rc<Self>) {
        loop {
            self.gathered.notified().await;
            self.desk().submit(&self.shared.log);
        }
    }

    async fn serve(self: Rc<Self>, stream: TcpStream, peer: SocketAddr, place: Admitted, secured: Option<Secured>) {
        let mailbox = &self.shared.pipeline.mailboxes[self.id];
        if !cfg!(target_os = "linux") {
            // A socket that takes no option is closing already, and is seen to be when it is read.
            let _ = stream.set_nodelay(true);
            let _ = socket2::SockRef::from(&stream).set_keepalive(self.shared.keep_alive);
        }
        let number = {
            let mut desk = self.desk();
            let name = secured.as_ref().and_then(|secured| secured.name.as_deref());
            let number = desk.reactor.open_as(peer, name, place.is_secure(), self.shared.pipeline.clock.now_ms());
            desk.open(number, stream, secured);
            number
        };
        self.converse(number).await;
        self.hear_out(number).await;
        self.turns(|desk| {
            let stream = desk.remove(number);
            // Who hears that it is out may come again at once.
            drop(place);
            if let Some(stream) = &stream {
                let _ = socket2::SockRef::from(stream).shutdown(std::net::Shutdown::Write);
            }
            if let Some(session) = desk.reactor.closed(number) {
                self.shared.pipeline.unbind(session, desk.reactor.key(number));
            }
            desk.closed();
            mailbox.connections.fetch_sub(1, Ordering::Relaxed);
        });
        // A word that arrived with the client's last bytes.
        self.words.borrow_mut().remove(&number);
    }

    /// Processes what a client has sent before it left.
    async fn hear_out(self: &Rc<Self>, number: Number) {
        self.desk().reactor.left(number);
        let mut reads = 0;
        loop {
            match self.fair_turn(number, |desk| desk.hear_out(number, &mut reads)).await {
                Leftover::More => {}
                Leftover::Waiting => tokio::time::sleep(LEFTOVER_PAUSE).await,
                Leftover::Nothing => return,
            }
        }
    }

    async fn converse(self: &Rc<Self>, number: Number) {
        loop {
            match poll_fn(|context| self.desk().poll(number, context)).await {
                Ready::Close => break,
                Ready::Write => self.desk().flush_more(number),
                Ready::Resume => {
                    // Others come first.
                    tokio::task::yield_now().await;
                    self.fair_turn(number, |desk| desk.take_turn(Some((number, &[])))).await;
                }
                Ready::Read if self.fair_turn(number, |desk| desk.hear(number)).await => {}
                Ready::Read => return,
            }
        }
        let word = self.words.borrow_mut().remove(&number);
        match word {
            // Boxed: its state is several KB, which every idle connection's task would hold.
            Some(word) => Box::pin(self.answer_word(number, word)).await,
            None => drop(self.drain(number).await),
        }
    }

    /// Sends a closing connection's output for as long as the client reads. Returns whether all of it was sent.
    async fn drain(&self, number: Number) -> bool {
        let takes_more = || poll_fn(|context| self.desk().poll_last_words(number, context));
        while tokio::time::timeout(LINGER, takes_more()).await == Ok(true) {
            self.desk().flush(number);
        }
        self.desk().reactor.connection(number).is_some_and(|connection| !connection.has_output())
    }

    async fn answer_word(&self, number: Number, (word, argument): Word) {
        let caller =
            self.desk().reactor.connection(number).map(|caller| (caller.is_secure(), caller.identities().to_vec()));
        let Some((secure, identities)) = caller else { return };
        let viewer = Viewer { policy: self.policy.clone(), identities, may_connect: true };
        for chunk in self.shared.words.answer(word, &argument, secure, viewer).await.map_while(Result::ok) {
            if let Some(output) = self.desk().reactor.output(number) {
                output.end().extend_from_slice(&chunk);
            }
            self.desk().flush(number);
            if !self.drain(number).await {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}
