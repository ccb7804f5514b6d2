//! A reactor together with the sockets of its connections. A step runs the reactor once under the tree's read lock, and
//! then writes its output. Nothing here is asynchronous or decides the content of a reply; the parent module schedules
//! the steps.

use super::large_writes::LargeWrites;
use crate::reactor::{ByNumber, Connection, ITERATION_WORK, Number, Reactor, Transport, Turn};
use crate::server::driver::{Driver, Feeder};
use crate::server::net::limits::Admitted;
use crate::server::tls::TlsSession;
use crate::telemetry::metrics;
use socket2::SockRef;
use std::io::{self, IoSlice, Read};
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Bytes read from a socket at once.
const READ_MAX: usize = 64 << 10;
/// This much input may hold enough requests to make a connection heavy.
const MUCH_INPUT: usize = 1 << 10;
/// Write requests are collected across sockets, and submitted at once when there are this many.
const SUBMISSIONS_MAX: usize = 256;
/// Connections that one step closes. Each takes several system calls, and the reactor may end thousands at once.
const CLOSES_MAX: usize = 16;
/// The most reads from the socket of a client that has disconnected.
const LAST_READS_MAX: usize = 64;

/// The socket of a connection.
struct Slot {
    stream: TcpStream,
    tls_session: Option<TlsSession>,
    permit: Admitted,
    /// Wakes the connection's task.
    waker: Option<Waker>,
    /// The connection's task is waiting for the socket to become readable.
    awaits_input: bool,
    /// The socket's send buffer is full, and output is still pending.
    blocked: bool,
    /// The connection waits in [`LargeWrites`].
    is_queued: bool,
    /// The connection is closed once its output is sent.
    closing: bool,
}

impl Slot {
    fn wake(&self) {
        self.waker.iter().for_each(Waker::wake_by_ref);
    }
}

/// The next action of a connection's task.
pub(super) enum Ready {
    Read,
    /// Buffered requests can be processed now.
    Resume,
    Write,
    Close,
}

/// The unprocessed requests of a client that has disconnected.
pub(super) enum Leftover {
    More,
    /// The requests wait for room in a pool, or expensive writes are still in flight. Disconnecting must not bypass the
    /// limits.
    Waiting,
    Nothing,
}

/// A reactor and its sockets.
pub(super) struct Sockets {
    id: usize,
    driver: Arc<Driver>,
    pub feeder: Feeder,
    /// The reactor's work when all borrowed links were last read.
    links_read_at: usize,
    pub reactor: Reactor,
    slots: ByNumber<Slot>,
    pub large_writes: LargeWrites,
    /// The reactor's outputs that have not been carried out yet.
    pub effects: Turn,
    buffer: Box<[u8]>,
}

impl Sockets {
    /// `id` is the index of the reactor's mailbox.
    pub(super) fn new(id: usize, driver: Arc<Driver>, reactor: Reactor) -> Self {
        let buffer = vec![0; READ_MAX].into_boxed_slice();
        Sockets {
            id,
            feeder: Feeder::new(driver.clone()),
            links_read_at: 0,
            driver,
            reactor,
            slots: ByNumber::default(),
            large_writes: LargeWrites::default(),
            effects: Turn::default(),
            buffer,
        }
    }

    /// Adds the socket of a connection that the reactor has opened.
    pub(super) fn open(
        &mut self,
        number: Number,
        stream: TcpStream,
        tls_session: Option<TlsSession>,
        permit: Admitted,
    ) {
        let transport = Transport {
            port: stream.local_addr().map_or(0, |address| address.port()),
            is_tls: tls_session.is_some(),
            certificate_expiry_s: tls_session.as_ref().and_then(|tls_session| tls_session.certificate_expiry_s),
        };
        self.reactor.set_transport(number, transport);

        let slot = Slot {
            stream,
            tls_session,
            permit,
            waker: None,
            awaits_input: false,
            blocked: false,
            is_queued: false,
            closing: false,
        };
        self.slots.insert(number, slot);
    }

    /// Processes all deliveries and then `input`, and sends the output. Four-letter words and small batches of
    /// submissions stay in [`Sockets::effects`].
    pub(super) fn step(&mut self, input: Option<(Number, &[u8])>) {
        self.process(input);
        if let Some(audit) = &self.driver.audit
            && !self.effects.audited.is_empty()
        {
            audit.write(std::mem::take(&mut self.effects.audited));
        }
        if !self.effects.writers.is_empty() {
            self.driver.client_record.add(self.effects.writers.drain(..), self.driver.clock.wall_ms());
        }
        if !self.effects.sasl_logins.is_empty() {
            self.count_logins();
        }
        if self.are_links_overdue() || self.effects.submissions.len() >= SUBMISSIONS_MAX {
            self.submit();
        }
        self.flush_and_close(input.map(|(number, _)| number));
    }

    /// Counts each connection for the SASL user that it has just proven.
    fn count_logins(&mut self) {
        for (number, user) in std::mem::take(&mut self.effects.sasl_logins) {
            let Some(slot) = self.slots.get_mut(number) else { continue };
            if !slot.permit.log_in(&user, &self.driver.live.config()) {
                self.reactor.close_over_limit(number, &user, self.driver.clock.now_ms(), &mut self.effects);
            }
        }
    }

    /// Peers wait for no more than [`ITERATION_WORK`], however many clients are ready.
    fn are_links_overdue(&mut self) -> bool {
        let work_done = self.reactor.work_done();
        if work_done.wrapping_sub(self.links_read_at) < ITERATION_WORK || self.driver.is_core_locked() {
            return false;
        }
        self.links_read_at = work_done;
        self.feeder.assume_readable()
    }

    /// The part of a step that holds the tree's read lock.
    fn process(&mut self, input: Option<(Number, &[u8])>) {
        let Sockets { driver, reactor, effects, .. } = self;
        let mailbox = &driver.mailboxes[self.id];
        let load = driver.outstanding();
        driver.update(reactor);
        let (began_us, waited_us) = driver.tree.read_waited(Some(self.id), |tree| {
            let began_us = driver.clock.now_us();
            let now_ms = began_us / 1_000;
            reactor.set_pause_changes(driver.pause_changes(), effects);
            reactor.run(tree, mailbox.deliveries(), input, load, now_ms, effects);
            if reactor.wants_time() {
                let spent_us = u64::try_from(driver.clock.now_us() - began_us).unwrap_or(0);
                reactor.settle(spent_us, now_ms);
            }
            began_us
        });
        let now_ms = began_us.saturating_sub_unsigned(waited_us) / 1_000;
        reactor.readings.observe(metrics::GATE_WAIT_SECONDS, "readers", waited_us, 1);
        reactor.count_reads(|| driver.clock.now_ms() - now_ms);
    }

    /// Writes the output that the reactor has produced, and closes the connections that it has ended. The replies
    /// to `requester` go ahead of the watch events for other connections.
    fn flush_and_close(&mut self, requester: Option<Number>) {
        let mut flush = std::mem::take(&mut self.effects.flush);
        flush.sort_unstable_by_key(|number| (Some(*number) != requester, *number));
        flush.dedup();
        for number in flush.drain(..) {
            self.flush_fairly(number);
            self.wake_if_ready(number);
        }
        self.effects.flush = flush;
        for _ in 0..CLOSES_MAX {
            let Some(number) = self.effects.close.pop() else { break };
            self.close(number);
        }
        self.request_step();
    }

    /// Wakes a connection's task after a write, if it has something to do.
    fn wake_if_ready(&self, number: Number) {
        let Some(slot) = self.slots.get(number) else { return };
        let resumes = || self.reactor.can_resume(number, self.driver.outstanding());
        if !slot.awaits_input || slot.blocked || slot.closing || resumes() {
            slot.wake();
        }
    }

    /// Like [`Sockets::flush`], but a shared reply may have to wait for [`Sockets::write_slice`].
    fn flush_fairly(&mut self, number: Number) {
        let is_shared = self.reactor.connection(number).is_some_and(Connection::has_shared_reply);
        // Output without a lease is withheld at once (LEASE-1).
        if !is_shared || !self.reactor.may_send(number, || self.driver.clock.now_ms()) {
            self.flush(number);
            return;
        }

        let Some(slot) = self.slots.get_mut(number).filter(|slot| !slot.is_queued) else { return };
        slot.is_queued = !self.large_writes.admit(number, slot.blocked);
        if !slot.is_queued {
            let sent = self.flush(number);
            self.large_writes.count_written(sent);
        }
    }

    /// Writes one slice of the shared replies that wait.
    pub(super) fn write_slice(&mut self) {
        self.large_writes.begin_slice();
        while let Some(number) = self.large_writes.dequeue() {
            let Some(slot) = self.slots.get_mut(number) else { continue };
            slot.is_queued = false;

            // The task of a closing connection writes the rest itself.
            if !slot.closing {
                let sent = self.flush(number);
                self.large_writes.count_written(sent);
                self.wake_if_ready(number);
            }
        }
        self.request_step();
    }

    /// Whether work is left that needs no input.
    pub(super) fn needs_step(&self) -> bool {
        self.reactor.needs_step() || !self.effects.close.is_empty()
    }

    /// Schedules another step for each reactor that needs one.
    pub(super) fn request_step(&mut self) {
        self.reactor.take_wakes().for_each(|other| self.driver.mailboxes[usize::from(other)].wake());
        if self.needs_step() {
            self.driver.mailboxes[self.id].wake();
        }
    }

    /// Runs the reactor's periodic check of all connections.
    pub(super) fn enforce_limits(&mut self, now_ms: i64) {
        // These clients wait for the server, and must not count as stalled.
        self.large_writes.not_begun().for_each(|number| self.reactor.excuse_stall(number));

        self.reactor.enforce_limits(now_ms, &mut self.effects);
        self.flush_and_close(None);
    }

    /// Wakes the connections whose turn in a rate limit has come.
    pub(super) fn resume_paced(&mut self, now_ms: i64) {
        let mut turn = Turn::default();
        self.reactor.resume_paced(now_ms, &mut turn);
        turn.flush.iter().filter_map(|number| self.slots.get(*number)).for_each(Slot::wake);
    }

    /// Submits the collected requests and the packets of peers.
    pub(super) fn submit(&mut self) {
        self.feeder.feed(self.reactor.generation(), &mut self.effects.submissions);
    }

    /// Writes as much output as the socket accepts, and returns the number of bytes.
    pub(super) fn flush(&mut self, number: Number) -> usize {
        let Some(slot) = self.slots.get_mut(number) else { return 0 };
        if !self.reactor.may_send(number, || self.driver.clock.now_ms()) {
            slot.blocked = false;
            return 0;
        }
        let sent = self.reactor.write_output(number, |parts| match &mut slot.tls_session {
            Some(tls_session) => tls_session.send(&slot.stream, &mut parts.map(IoSlice::new)),
            None if matches!(parts, [[], [], _]) => send(&slot.stream, &mut [IoSlice::new(parts[2])]),
            None => send(&slot.stream, &mut parts.map(IoSlice::new)),
        });
        let tls_blocked = sent.is_ok() && slot.tls_session.as_ref().is_some_and(TlsSession::is_blocked);
        let sent = sent.unwrap_or_else(|_| {
            // The client has disconnected. The connection's task will close it.
            slot.closing = true;
            0
        });
        let waits = self.reactor.sent(number, sent, || self.driver.clock.now_ms());
        slot.blocked = waits || tls_blocked;
        sent
    }

    /// Continues to write to a socket that was full. The sent bytes may free memory for a waiting connection.
    pub(super) fn flush_more(&mut self, number: Number) {
        self.flush_fairly(number);
        self.request_step();
    }

    /// Starts to write the output of a closing connection, unless its socket is full.
    pub(super) fn flush_remaining(&mut self, number: Number) {
        let is_writable = self.slots.get(number).is_some_and(|slot| !slot.blocked);
        if is_writable && self.reactor.connection(number).is_some_and(Connection::has_output) {
            self.flush(number);
            self.request_step();
        }
    }

    /// Closes the connection once its output is sent.
    pub(super) fn close(&mut self, number: Number) {
        if let Some(slot) = self.slots.get_mut(number) {
            slot.closing = true;
            slot.wake();
        }
    }

    /// Wakes the blocked connections that stopped reading ahead. No other event wakes them when memory is free again.
    pub(super) fn wake_blocked(&self) {
        self.slots.iter().map(|(_, slot)| slot).filter(|slot| slot.blocked && !slot.awaits_input).for_each(Slot::wake);
    }

    /// Polls for the next action of the connection's task.
    pub(super) fn poll(&mut self, number: Number, context: &mut Context<'_>) -> Poll<Ready> {
        let Some(slot) = self.slots.get_mut(number).filter(|slot| !slot.closing) else {
            return Poll::Ready(Ready::Close);
        };
        if !slot.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            slot.waker = Some(context.waker().clone());
        }
        if slot.blocked && !slot.is_queued && slot.stream.poll_write_ready(context).is_ready() {
            return Poll::Ready(Ready::Write);
        }
        let load = self.driver.outstanding();
        if self.reactor.can_resume(number, load) {
            return Poll::Ready(Ready::Resume);
        }
        slot.awaits_input = self.reactor.wants_input(number, load);
        if slot.awaits_input && slot.stream.poll_read_ready(context).is_ready() {
            return Poll::Ready(Ready::Read);
        }
        Poll::Pending
    }

    /// Waits until a closing connection's socket is writable. Returns false if there is nothing more to send.
    pub(super) fn poll_drain(&self, number: Number, context: &mut Context<'_>) -> Poll<bool> {
        match self.slots.get(number).filter(|slot| slot.blocked) {
            Some(slot) => slot.stream.poll_write_ready(context).map(|ready| ready.is_ok()),
            None => Poll::Ready(false),
        }
    }

    /// Whether at least [`MUCH_INPUT`] bytes wait in the connection's socket.
    pub(super) fn has_much_input(&self, number: Number) -> bool {
        let peek = |slot: &Slot| SockRef::from(&slot.stream).peek(&mut [MaybeUninit::uninit(); MUCH_INPUT]).ok();
        self.slots.get(number).and_then(peek) == Some(MUCH_INPUT)
    }

    /// Reads the socket and runs a step. Returns whether the client is still connected.
    pub(super) fn receive(&mut self, number: Number) -> bool {
        let Some(slot) = self.slots.get_mut(number) else { return false };
        let received = match &mut slot.tls_session {
            Some(tls_session) => tls_session.receive(&slot.stream, &mut self.buffer),
            None => read(&slot.stream, &mut self.buffer[..self.reactor.read_max(number).min(READ_MAX)]),
        };
        match received {
            Ok(count @ 1..) => self.step_with_buffer(number, count),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            _ => {
                self.reactor.readings.add(metrics::CONNECTION_DROP_COUNT, 1);
                return false;
            }
        }
        true
    }

    fn step_with_buffer(&mut self, number: Number, count: usize) {
        let buffer = std::mem::take(&mut self.buffer);
        self.step(Some((number, &buffer[..count])));
        self.buffer = buffer;
    }

    /// Runs one step for a client that has disconnected, because its last requests may include closeSession. `reads`
    /// counts the reads of its socket.
    pub(super) fn process_remaining(&mut self, number: Number, reads: &mut usize) -> Leftover {
        let Some(slot) = self.slots.get_mut(number) else { return Leftover::Nothing };
        let mut count = 0;
        if !self.reactor.can_resume(number, self.driver.outstanding()) {
            if self.reactor.is_pooled(number) {
                return Leftover::Waiting;
            }
            let received = match &mut slot.tls_session {
                _ if *reads == LAST_READS_MAX => Ok(0),
                Some(tls_session) => tls_session.receive(&slot.stream, &mut self.buffer),
                // Ignores the runtime's readiness state, which may be out of date.
                None => (&*SockRef::from(&slot.stream)).read(&mut self.buffer),
            };
            let Ok(received @ 1..) = received else { return Leftover::Nothing };
            (count, *reads) = (received, *reads + 1);
        }
        self.step_with_buffer(number, count);
        Leftover::More
    }

    /// Logs and counts the close of a connection, unless the client has closed it. Tells all reactors of a blocked session.
    pub(super) fn report_close(&self, number: Number) {
        let Some(connection) = self.reactor.connection(number) else { return };
        let Some((reason, session)) = connection.close_reason() else { return };
        let now_ms = self.driver.clock.now_ms();
        self.driver.closes.record(reason, connection.remote(), session, now_ms);

        if let Some(blocked) = self.reactor.blocked_session(number, now_ms) {
            for mailbox in &self.driver.mailboxes {
                let blocked = blocked.clone();
                mailbox.query(Box::new(move |reactor| reactor.exclusions.block_session(blocked)));
            }
        }
    }

    /// Removes a connection's socket and returns it.
    pub(super) fn remove(&mut self, number: Number) -> Option<TcpStream> {
        let Slot { stream, mut tls_session, permit, .. } = self.slots.remove(number)?;
        // Release the permit first: the client may reconnect as soon as it sees the close.
        drop(permit);
        tls_session.iter_mut().for_each(|tls_session| tls_session.close(&stream));
        Some(stream)
    }
}

/// Writes until the socket would block. Returns the number of bytes written.
fn send(stream: &TcpStream, mut parts: &mut [IoSlice<'_>]) -> io::Result<usize> {
    // Skips the empty parts in front.
    IoSlice::advance_slices(&mut parts, 0);

    let mut sent = 0;
    loop {
        let written = match &*parts {
            [] => break,
            [only] => stream.try_write(only),
            several => stream.try_write_vectored(several),
        };
        match written {
            Ok(count) => {
                sent += count;
                IoSlice::advance_slices(&mut parts, count);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(sent)
}

/// Reads once. A short read means that the socket is empty, so it also clears the readiness, which saves a system call.
fn read(stream: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    let mut count = 0;
    let tried = stream.try_io(Interest::READABLE, || {
        count = (&*SockRef::from(stream)).read(buffer)?;
        if (1..buffer.len()).contains(&count) { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    });
    match tried {
        Err(_) if count > 0 => Ok(count),
        tried => tried.map(|()| count),
    }
}
