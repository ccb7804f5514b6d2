//! A reactor with the sockets of its connections: all that a turn needs, and nothing that waits.

use crate::reactor::{Number, Reactor, Turn};
use crate::server::disk::log_thread::Log;
use crate::server::pipeline::Pipeline;
use crate::server::security::tls::Secured;
use crate::telemetry::metrics;
use crate::wire::proto::Zxid;
use hashbrown::HashMap;
use socket2::SockRef;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Bytes read from a socket at once.
const READ_MAX: usize = 64 << 10;
/// Requests for the engine that gather, while other sockets are read, before they are submitted at the latest.
const SUBMISSIONS_MAX: usize = 256;
/// A client that has been the only one for so long is taken to be alone: its reactor may wait for the disk.
const LONE_MS: i64 = 100;
/// How often a socket is read whose client is gone.
const LAST_READS_MAX: usize = 64;

/// The socket of a connection.
struct Slot {
    stream: TcpStream,
    secured: Option<Secured>,
    /// Of the connection's task.
    waker: Option<Waker>,
    /// That task sleeps until the socket has something to read.
    listens: bool,
    /// Output is left that the socket did not take.
    blocked: bool,
    /// End once the output is sent.
    closing: bool,
}

impl Slot {
    fn wake(&self) {
        self.waker.iter().for_each(Waker::wake_by_ref);
    }
}

/// What the task of a connection has to do next.
pub enum Ready {
    Read,
    /// The output has drained, or the last turn was long, and requests were waiting for that.
    Resume,
    Write,
    Close,
}

/// What is left of the requests of a client that is gone.
pub enum Leftover {
    More,
    /// They wait for room in a pool, or expensive writes are still in flight: leaving must not be a way around the limits.
    Waiting,
    Nothing,
}

/// A reactor and its sockets.
pub struct Desk {
    id: usize,
    pipeline: Arc<Pipeline>,
    pub reactor: Reactor,
    slots: HashMap<Number, Slot>,
    /// What turns have left to do.
    pub turn: Turn,
    /// The connection that sent something last, and since when it has been the only one, ms.
    talker: (Number, i64),
    buffer: Box<[u8]>,
}

impl Desk {
    /// For the reactor that has this mailbox of the pipeline.
    pub fn new(id: usize, pipeline: Arc<Pipeline>, reactor: Reactor) -> Self {
        let buffer = vec![0; READ_MAX].into_boxed_slice();
        Desk { id, pipeline, reactor, slots: HashMap::new(), turn: Turn::default(), talker: (0, 0), buffer }
    }

    /// The socket of a connection that the reactor has opened.
    pub fn open(&mut self, number: Number, stream: TcpStream, secured: Option<Secured>) {
        let slot = Slot { stream, secured, waker: None, listens: false, blocked: false, closing: false };
        self.slots.insert(number, slot);
    }

    /// One turn of the reactor: everything delivered, then these bytes; then out with what came of it. Words, and submissions that are
    /// few, are left in [`Desk::turn`].
    pub fn take_turn(&mut self, input: Option<(Number, &[u8])>) {
        self.think(input);
        if let Some(audit) = &self.pipeline.audit
            && !self.turn.audited.is_empty()
        {
            audit.write(std::mem::take(&mut self.turn.audited));
        }
        if self.turn.submissions.len() >= SUBMISSIONS_MAX {
            self.pipeline.submit(&mut self.turn.submissions, None);
        }
        self.send_out();
    }

    /// The part of a turn that has shared access to the tree.
    fn think(&mut self, input: Option<(Number, &[u8])>) {
        let Desk { pipeline, reactor, turn, .. } = self;
        let mailbox = &pipeline.mailboxes[self.id];
        let (now_ms, load) = (pipeline.clock.now_ms(), pipeline.outstanding());
        if let Some((number, _)) = input.filter(|(number, _)| *number != self.talker.0) {
            self.talker = (number, now_ms);
        }
        reactor.set_read_only(pipeline.is_read_only());
        reactor.set_begun(Zxid(pipeline.begun.load(Ordering::Relaxed)));
        reactor.set_sharers(pipeline.sharers.load(Ordering::Relaxed));
        let ((), waited_us) = pipeline.gate.read_waited(|tree| {
            let began_us = pipeline.clock.now_us();
            let now_ms = began_us / 1_000;
            reactor.deliver(tree, mailbox.deliveries(), load, now_ms, turn);
            if let Some((number, bytes)) = input {
                reactor.receive(tree, number, bytes, load, now_ms, turn);
            }
            mailbox.set_watching(!reactor.watches().is_empty());
            if reactor.wants_time() {
                let spent_us = u64::try_from(pipeline.clock.now_us() - began_us).unwrap_or(0);
                reactor.settle(spent_us, now_ms);
            }
        });
        pipeline.watches.update(self.id, reactor);
        reactor.readings.observe(metrics::GATE_WAIT_SECONDS, "readers", waited_us, 1);
        reactor.count_reads(|| pipeline.clock.now_ms() - now_ms);
    }

    /// Sends what turns have said, and ends the connections that they have ended.
    fn send_out(&mut self) {
        let mut flush = std::mem::take(&mut self.turn.flush);
        flush.sort_unstable();
        flush.dedup();
        for number in flush.drain(..) {
            self.flush(number);
            let Some(slot) = self.slots.get(&number) else { continue };
            // A task that would only go to sleep again is left alone.
            let resumes = || self.reactor.can_resume(number, self.pipeline.outstanding());
            if !slot.listens || slot.blocked || slot.closing || resumes() {
                slot.wake();
            }
        }
        self.turn.flush = flush;
        while let Some(number) = self.turn.close.pop() {
            self.close(number);
        }
        self.ask_for_turn();
    }

    /// Has the reactor's thread take another turn if the reactor needs one.
    fn ask_for_turn(&self) {
        if self.reactor.needs_turn() {
            self.pipeline.mailboxes[self.id].wake();
        }
    }

    /// The reactor has forgotten a connection, outside a turn.
    pub fn closed(&mut self) {
        self.pipeline.watches.update(self.id, &mut self.reactor);
        self.ask_for_turn();
    }

    /// Closes the connections that hold memory which others need.
    pub fn enforce_limits(&mut self, now_ms: i64) {
        self.reactor.enforce_limits(self.pipeline.watches.bytes_of_others(self.id), now_ms, &mut self.turn);
        self.pipeline.watches.update(self.id, &mut self.reactor);
        self.send_out();
    }

    /// Submits what turns want of the engine. For a client that is alone, the record is written right here.
    pub fn submit(&mut self, log: &Log) {
        if !self.turn.submissions.is_empty() {
            let lone = self.pipeline.clock.now_ms() - self.talker.1 >= LONE_MS;
            self.pipeline.submit(&mut self.turn.submissions, lone.then_some(log));
        }
    }

    /// Gives the socket what it takes.
    pub fn flush(&mut self, number: Number) {
        let (Some(slot), Some(output)) = (self.slots.get_mut(&number), self.reactor.output(number)) else { return };
        let sent = match &mut slot.secured {
            Some(secured) => secured.send(&slot.stream, output.waiting()),
            None => send(&slot.stream, output.waiting()),
        };
        let locked = sent.is_ok() && slot.secured.as_ref().is_some_and(Secured::is_blocked);
        let sent = sent.unwrap_or_else(|_| {
            // The client is gone; its task will see it.
            slot.closing = true;
            output.clear();
            0
        });
        let waits = self.reactor.sent(number, sent, || self.pipeline.clock.now_ms());
        slot.blocked = waits || locked;
    }

    /// The same outside a turn: what the socket takes may make room for a connection that waits.
    pub fn flush_more(&mut self, number: Number) {
        self.flush(number);
        self.ask_for_turn();
    }

    /// The connection ends once its output is sent.
    pub fn close(&mut self, number: Number) {
        if let Some(slot) = self.slots.get_mut(&number) {
            slot.closing = true;
            slot.wake();
        }
    }

    /// There may be room again for the requests of clients that do not take their answers: nobody else tells their tasks.
    pub fn look_again(&self) {
        self.slots.values().filter(|slot| slot.blocked && !slot.listens).for_each(Slot::wake);
    }

    /// For the task of a connection: what there is to do.
    pub fn poll(&mut self, number: Number, context: &mut Context<'_>) -> Poll<Ready> {
        let Some(slot) = self.slots.get_mut(&number).filter(|slot| !slot.closing) else {
            return Poll::Ready(Ready::Close);
        };
        if !slot.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            slot.waker = Some(context.waker().clone());
        }
        if slot.blocked && slot.stream.poll_write_ready(context).is_ready() {
            return Poll::Ready(Ready::Write);
        }
        let load = self.pipeline.outstanding();
        if self.reactor.can_resume(number, load) {
            return Poll::Ready(Ready::Resume);
        }
        slot.listens = self.reactor.wants_input(number, load);
        if slot.listens && slot.stream.poll_read_ready(context).is_ready() {
            return Poll::Ready(Ready::Read);
        }
        Poll::Pending
    }

    /// For the task of a connection that ends: whether output is left, once the socket takes more of it.
    pub fn poll_last_words(&self, number: Number, context: &mut Context<'_>) -> Poll<bool> {
        match self.slots.get(&number).filter(|slot| slot.blocked) {
            Some(slot) => slot.stream.poll_write_ready(context).map(|ready| ready.is_ok()),
            None => Poll::Ready(false),
        }
    }

    /// A turn with what the socket has. Returns whether the client is still there.
    pub fn hear(&mut self, number: Number) -> bool {
        let Some(slot) = self.slots.get_mut(&number) else { return false };
        let received = match &mut slot.secured {
            Some(secured) => secured.receive(&slot.stream, &mut self.buffer),
            None => read(&slot.stream, &mut self.buffer[..self.reactor.read_max(number).min(READ_MAX)]),
        };
        match received {
            Ok(count @ 1..) => self.take_turn_with_buffer(number, count),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            _ => {
                self.reactor.readings.add(metrics::CONNECTION_DROP_COUNT, 1);
                return false;
            }
        }
        true
    }

    fn take_turn_with_buffer(&mut self, number: Number, count: usize) {
        let buffer = std::mem::take(&mut self.buffer);
        self.take_turn(Some((number, &buffer[..count])));
        self.buffer = buffer;
    }

    /// The client is gone, and what it had sent is still processed: it may have closed its session behind replies that it did not
    /// wait for. Takes one turn for that, with `reads` counting the reads of the socket. Returns what the connection's task does next.
    pub fn hear_out(&mut self, number: Number, reads: &mut usize) -> Leftover {
        let Some(slot) = self.slots.get_mut(&number) else { return Leftover::Nothing };
        let mut count = 0;
        if !self.reactor.can_resume(number, self.pipeline.outstanding()) {
            if self.reactor.is_pooled(number) {
                return Leftover::Waiting;
            }
            let received = match &mut slot.secured {
                _ if *reads == LAST_READS_MAX => Ok(0),
                Some(secured) => secured.receive(&slot.stream, &mut self.buffer),
                // Whatever the runtime has heard of it so far.
                None => (&*SockRef::from(&slot.stream)).read(&mut self.buffer),
            };
            let Ok(received @ 1..) = received else { return Leftover::Nothing };
            (count, *reads) = (received, *reads + 1);
        }
        self.take_turn_with_buffer(number, count);
        Leftover::More
    }

    /// Returns the socket, which is no longer this desk's.
    pub fn remove(&mut self, number: Number) -> Option<TcpStream> {
        let Slot { stream, mut secured, .. } = self.slots.remove(&number)?;
        secured.iter_mut().for_each(|secured| secured.close(&stream));
        Some(stream)
    }
}

/// What the socket takes of this.
fn send(stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    let mut sent = 0;
    while sent < bytes.len() {
        match stream.try_write(&bytes[sent..]) {
            Ok(count) => sent += count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(sent)
}

/// What the socket has, up to the size of the buffer. Where that is less, the socket is empty, and is not asked again
/// before it says so.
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
