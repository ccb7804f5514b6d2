//! Connections between members: packets read from a socket, and a link that sends them. Who queued packets gives the
//! socket what it takes at once; only what it does not take, and bulk work, is left to the thread of the link.

use crate::consensus::zab::{LinkId, Packet, ServerId, Violation, kind};
use crate::wire::proto::Zxid;
use bytes::{Buf, Bytes, BytesMut};
use std::collections::VecDeque;
use std::io::{self, IoSlice, Read};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

/// Bytes that may wait for one member that reads slowly; above, it is cut off and starts over.
const QUEUE_MAX: usize = 256 << 20;
/// Packets that may wait for all of them together; above, whoever has more than its share of them is cut off. Most packets are for many,
/// and in memory once: each link only remembers them, with 32 bytes.
const PACKETS_MAX: usize = 16 << 20;
/// Bytes read and written at a time.
const CHUNK: usize = 64 << 10;
/// Packets written at a time: the system takes no more.
const SLICES_MAX: usize = 1024;
/// Who gives packets to the socket does it so often for others who queued more meanwhile; then the thread goes on.
const FLUSHES_MAX: usize = 4;

/// What waits for all links of a server.
#[derive(Debug, Default)]
pub struct Backlog {
    packets: AtomicUsize,
    links: AtomicUsize,
}

impl Backlog {
    /// Whether a link for which so much waits has to go. A member that keeps up does not pay for those that do not.
    fn is_too_much(&self, queue: &Queue) -> bool {
        let share = PACKETS_MAX / self.links.load(Ordering::Relaxed).max(1);
        queue.bytes > QUEUE_MAX || self.packets.load(Ordering::Relaxed) > PACKETS_MAX && queue.packets > share
    }
}

/// Reads packets off a socket.
pub struct PacketReader {
    socket: TcpStream,
    /// Bytes of packets that are not whole yet.
    buffer: BytesMut,
    /// What the socket reads into.
    chunk: Box<[u8]>,
    max: usize,
    /// Packets that have to be short yet.
    short: usize,
}

impl PacketReader {
    /// Of packets with at most `max` bytes of data.
    pub fn new(socket: TcpStream, max: usize) -> Self {
        PacketReader { socket, buffer: BytesMut::new(), chunk: vec![0; CHUNK].into(), max, short: 0 }
    }

    /// Of a learner, whose first two packets are short: who it is, and that it accepts the epoch. Until then it is held to that.
    pub fn of_learner(socket: TcpStream, max: usize) -> Self {
        PacketReader { short: 2, ..PacketReader::new(socket, max) }
    }

    /// The socket.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// The next packet, if it has been read already.
    pub fn read_packet(&mut self) -> io::Result<Option<Packet>> {
        let invalid = |violation| io::Error::new(io::ErrorKind::InvalidData, violation);
        let packet = Packet::decode(&mut self.buffer, self.max).map_err(invalid)?;
        if packet.is_some() {
            self.short = self.short.saturating_sub(1);
        } else if self.short > 0 && self.buffer.len() > CHUNK {
            return Err(invalid(Violation::new("handshake packet is longer than 64 KB")));
        }
        Ok(packet)
    }

    /// The next packet; `None` when the socket's patience has ended without one.
    pub fn next_packet(&mut self) -> io::Result<Option<Packet>> {
        self.next_packet_within(|_| Ok(()))
    }

    /// The same, asking `hold` before it reads on for an incomplete packet of more than a [`CHUNK`], with the bytes so far.
    pub fn next_packet_within(
        &mut self,
        mut hold: impl FnMut(usize) -> Result<(), Violation>,
    ) -> io::Result<Option<Packet>> {
        loop {
            if let Some(packet) = self.read_packet()? {
                return Ok(Some(packet));
            }
            if self.buffer.len() > CHUNK {
                hold(self.buffer.len()).map_err(|violation| io::Error::new(io::ErrorKind::InvalidData, violation))?;
            }
            match self.socket.read(&mut self.chunk) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.buffer.extend_from_slice(&self.chunk[..count]),
                Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                    return Ok(None);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Frees the memory that a large packet has left in the buffer.
    pub fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// Puts back what was read too far.
    pub fn put_back(&mut self, bytes: &[u8]) {
        let rest = std::mem::replace(&mut self.buffer, bytes.into());
        self.buffer.extend_from_slice(&rest);
    }
}

/// The bytes behind the last packet.
impl Read for PacketReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.buffer.is_empty() {
            return self.socket.read(out);
        }
        let count = out.len().min(self.buffer.len());
        out[..count].copy_from_slice(&self.buffer.split_to(count));
        Ok(count)
    }
}

/// What is to be sent, in order.
#[derive(Debug)]
enum Item {
    /// A packet, perhaps the rest of one.
    Packet(Bytes),
    /// Bring the learner up to date.
    Join { member: ServerId, peer: Zxid },
}

/// The sending half of a connection to another member. It lives until [`Link::close`].
#[derive(Debug, Clone)]
pub struct Link {
    /// Never used again in this process.
    pub id: LinkId,
    /// The other end.
    pub peer: SocketAddr,
    /// Since when it is there.
    pub since: SystemTime,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    socket: TcpStream,
    queue: Mutex<Queue>,
    /// There is something for the thread.
    handed_over: Condvar,
    all: Arc<Backlog>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.all.links.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What has gone over a link (`LearnerHandler.getLearnerHandlerInfo`).
#[derive(Debug, Clone, Copy, Default)]
pub struct Traffic {
    /// Packets received.
    pub received: u64,
    /// Requests among them.
    pub requests: u64,
    /// Packets queued, with those that wait.
    pub queued: u64,
    /// The zxid of the last one that had one.
    pub last_zxid: i64,
}

#[derive(Debug, Default)]
struct Queue {
    items: VecDeque<Item>,
    /// Packets that are not sent yet, and their bytes.
    packets: usize,
    bytes: usize,
    traffic: Traffic,
    /// Somebody uses the socket, outside the lock.
    busy: bool,
    closed: bool,
    /// Why this server closed the link, unless it did so because its role ended.
    reason: Option<String>,
}

impl Queue {
    /// Takes packets off the front, a little more than a [`CHUNK`] at most unless one of them is longer.
    fn take(&mut self) -> VecDeque<Bytes> {
        let (mut taken, mut bytes) = (VecDeque::new(), 0);
        while bytes < CHUNK
            && taken.len() < SLICES_MAX
            && let Some(Item::Packet(packet)) = self.items.pop_front_if(|item| matches!(item, Item::Packet(_)))
        {
            bytes += packet.len();
            taken.push_back(packet);
        }
        if self.items.is_empty() {
            self.items.shrink_to(SLICES_MAX);
        }
        taken
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// So many packets and bytes wait no longer.
    fn left(&self, queue: &mut Queue, packets: usize, bytes: usize) {
        queue.packets -= packets;
        queue.bytes -= bytes;
        self.all.packets.fetch_sub(packets, Ordering::Relaxed);
    }

    fn close(&self, queue: &mut Queue, reason: Option<String>) {
        if !std::mem::replace(&mut queue.closed, true) {
            queue.reason = reason;
        }
        queue.items = VecDeque::new();
        self.left(queue, queue.packets, queue.bytes);
        let _ = self.socket.shutdown(Shutdown::Both);
        self.handed_over.notify_one();
    }
}

/// What the thread of a link does.
pub struct Outgoing(Arc<Shared>);

impl Link {
    /// A link over a socket; somebody must run the other half. `all` counts what waits for all links of a server.
    pub fn new(id: LinkId, peer: SocketAddr, socket: TcpStream, all: Arc<Backlog>) -> (Link, Outgoing) {
        all.links.fetch_add(1, Ordering::Relaxed);
        let shared = Arc::new(Shared { socket, queue: Mutex::default(), handed_over: Condvar::new(), all });
        (Link { id, peer, since: SystemTime::now(), shared: shared.clone() }, Outgoing(shared))
    }

    /// Queues a packet; it leaves with the next [`Link::flush`], by which more may have come.
    pub fn send(&self, packet: &Bytes) {
        let mut queue = self.shared.lock();
        if queue.closed {
            return;
        }
        queue.packets += 1;
        queue.bytes += packet.len();
        self.shared.all.packets.fetch_add(1, Ordering::Relaxed);
        queue.traffic.queued += 1;
        if let Some(zxid) = packet.get(4..).and_then(<[u8]>::first_chunk).map(|zxid| i64::from_be_bytes(*zxid))
            && zxid > 0
        {
            queue.traffic.last_zxid = zxid;
        }
        queue.items.push_back(Item::Packet(packet.clone()));
    }

    /// Counts a packet from the other end.
    pub fn heard(&self, packet: &Packet) {
        let traffic = &mut self.shared.lock().traffic;
        traffic.received += 1;
        traffic.requests += u64::from(packet.kind == kind::REQUEST);
    }

    /// What has gone over it, with the number of packets that wait, and their bytes.
    pub fn traffic(&self) -> (Traffic, u64, usize) {
        let queue = self.shared.lock();
        (queue.traffic, queue.packets as u64, queue.bytes)
    }

    /// Counts anew (`LearnerHandler.resetObserverConnectionStats`).
    pub fn reset_traffic(&self) {
        self.shared.lock().traffic = Traffic { last_zxid: -1, ..Traffic::default() };
    }

    /// Lets the link's thread bring the learner up to date; what is queued later waits for that.
    pub fn join(&self, member: ServerId, peer: Zxid) {
        let mut queue = self.shared.lock();
        if !queue.closed {
            queue.items.push_back(Item::Join { member, peer });
        }
    }

    /// Gives the socket what it takes now, and never waits for it. Only then it shows whether the member reads too slowly: any number of
    /// packets may have been queued at once. It takes time: under the lock of the pipeline only while hardly anybody else wants that.
    pub fn flush(&self) {
        let shared = &*self.shared;
        let mut queue = shared.lock();
        for _ in 0..FLUSHES_MAX {
            if queue.busy {
                // Whoever is at it looks again afterwards.
                break;
            }
            let mut packets = queue.take();
            if packets.is_empty() {
                break;
            }
            queue.busy = true;
            drop(queue);
            let count = packets.len();
            let sent = send(&shared.socket, &mut packets, libc::MSG_DONTWAIT);
            queue = shared.lock();
            queue.busy = false;
            match sent {
                _ if queue.closed => return,
                Err(error) => return shared.close(&mut queue, Some(format!("cannot send: {error}"))),
                Ok(bytes) => shared.left(&mut queue, count - packets.len(), bytes),
            }
            if !packets.is_empty() {
                packets.into_iter().rev().for_each(|packet| queue.items.push_front(Item::Packet(packet)));
                break;
            }
        }
        if shared.all.is_too_much(&queue) {
            let reason = format!("it reads too slowly: {} bytes were queued for it", queue.bytes);
            shared.close(&mut queue, Some(reason));
        } else if !queue.busy && !queue.items.is_empty() {
            shared.handed_over.notify_one();
        }
    }

    /// Bytes that wait to be sent.
    pub fn waiting(&self) -> usize {
        self.shared.lock().bytes
    }

    /// Whether this server has closed the link.
    pub fn is_closed(&self) -> bool {
        self.shared.lock().closed
    }

    /// Ends the connection in both directions; what waits is dropped.
    pub fn close(&self) {
        self.shared.close(&mut self.shared.lock(), None);
    }

    /// The same, with a reason for the thread that reads the connection to log.
    pub fn close_because(&self, reason: String) {
        self.shared.close(&mut self.shared.lock(), Some(reason));
    }

    /// Why this server closed the link, unless it did so because its role ended.
    pub fn close_reason(&self) -> Option<String> {
        self.shared.lock().reason.clone()
    }
}

/// Gives the socket packets off the front until it takes no more, and returns their bytes. It may wait unless the flags say otherwise.
fn send(socket: &TcpStream, packets: &mut VecDeque<Bytes>, flags: i32) -> io::Result<usize> {
    let (socket, mut bytes) = (socket2::SockRef::from(socket), 0);
    while !packets.is_empty() {
        let sent = match packets.len() {
            1 => socket.send_with_flags(&packets[0], flags),
            _ => socket.send_vectored_with_flags(&Vec::from_iter(packets.iter().map(|one| IoSlice::new(one))), flags),
        };
        let mut sent = match sent {
            Ok(sent) => sent,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && flags == libc::MSG_DONTWAIT => break,
            Err(error) => return Err(error),
        };
        bytes += sent;
        while let Some(whole) = packets.pop_front_if(|packet| packet.len() <= sent) {
            sent -= whole.len();
        }
        if let Some(first) = packets.front_mut() {
            first.advance(sent);
        }
    }
    Ok(bytes)
}

impl Outgoing {
    /// Does what others leave to it until the link is closed. `join` brings the learner up to date, and writes to the
    /// socket itself.
    pub fn run(self, join: impl Fn(ServerId, Zxid, &TcpStream) -> io::Result<()>) {
        let mut queue = self.0.lock();
        while !queue.closed {
            queue = match queue.busy || queue.items.is_empty() {
                true => self.0.handed_over.wait(queue).unwrap_or_else(PoisonError::into_inner),
                false => self.carry(queue, &join),
            };
        }
    }

    /// Does what there is by now.
    #[cfg(test)]
    pub fn run_now(&self, join: impl Fn(ServerId, Zxid, &TcpStream) -> io::Result<()>) {
        let mut queue = self.0.lock();
        while !queue.items.is_empty() {
            queue = self.carry(queue, &join);
        }
    }

    /// Does what is in front, and leaves the queue to others meanwhile.
    fn carry<'a>(
        &'a self,
        mut queue: MutexGuard<'a, Queue>,
        join: &impl Fn(ServerId, Zxid, &TcpStream) -> io::Result<()>,
    ) -> MutexGuard<'a, Queue> {
        let shared = &*self.0;
        let mut packets = queue.take();
        let (count, next) = (packets.len(), if packets.is_empty() { queue.items.pop_front() } else { None });
        queue.busy = true;
        drop(queue);
        let done = match next {
            Some(Item::Join { member, peer }) => {
                join(member, peer, &shared.socket).map(|()| 0).map_err(|error| format!("the sync failed: {error}"))
            }
            _ => send(&shared.socket, &mut packets, 0).map_err(|error| format!("cannot send: {error}")),
        };
        queue = shared.lock();
        queue.busy = false;
        match done {
            _ if queue.closed => {}
            Ok(bytes) => shared.left(&mut queue, count, bytes),
            Err(reason) => shared.close(&mut queue, Some(reason)),
        }
        queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::acl::Id;
    use std::io::Write;
    use std::net::TcpListener;

    const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    /// Both ends of a connection; the sending one holds little.
    fn sockets() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        socket2::SockRef::from(&near).set_send_buffer_size(8 << 10).unwrap();
        (near, listener.accept().unwrap().0)
    }

    fn packet(number: i64, size: usize) -> Packet {
        Packet::with(kind::PROPOSAL, Zxid(number), vec![7; size])
    }

    #[test]
    fn packets_arrive_in_order_around_a_join_whoever_sends_them() {
        let (near, far) = sockets();
        let (link, outgoing) = Link::new(1, PEER, near, Arc::default());
        let thread = std::thread::spawn(move || {
            outgoing.run(|member, peer, mut socket| {
                assert_eq!((member, peer), (3, Zxid(9)));
                socket.write_all(&packet(1, 100_000).encode())
            });
        });
        link.send(&packet(0, 10).encode());
        link.join(3, Zxid(9));
        // More than the socket holds: what it does not take is the thread's.
        (2..100).for_each(|number| link.send(&packet(number, 10_000).encode()));
        link.flush();
        let mut reader = PacketReader::new(far, 1 << 20);
        for number in 0..100 {
            assert_eq!(reader.next_packet().unwrap().unwrap().zxid, Zxid(number));
        }
        for number in 100..200 {
            link.send(&packet(number, 10).encode());
            link.flush();
            assert_eq!(reader.next_packet().unwrap().unwrap().zxid, Zxid(number));
        }
        link.close();
        thread.join().unwrap();
    }

    #[test]
    fn bounded_a_learner_sends_nothing_long_before_it_has_accepted_the_epoch() {
        for before in 0..3 {
            let (mut near, far) = sockets();
            let long = Packet { ids: Some(vec![Id::new("digest", "x".repeat(3 * CHUNK))]), ..packet(1, 10) };
            let sent = [vec![packet(0, 20).encode(); before].concat(), long.encode().to_vec()].concat();
            let thread = std::thread::spawn(move || near.write_all(&sent));
            let mut reader = PacketReader::of_learner(far, 1 << 20);
            (0..before).for_each(|_| drop(reader.next_packet().unwrap()));
            assert_eq!(reader.next_packet().ok(), (before == 2).then_some(Some(long)));
            drop(reader);
            let _ = thread.join().unwrap();
        }
    }

    /// BOUNDED: what waits for a member that does not read has an end, and is gone with it.
    #[test]
    fn bounded_a_member_that_does_not_read_is_cut_off_and_leaves_nothing() {
        let (near, far) = sockets();
        let all = Arc::new(Backlog::default());
        let (link, outgoing) = Link::new(1, PEER, near, all.clone());
        let thread = std::thread::spawn(move || outgoing.run(|_, _, _| Ok(())));
        let large = packet(0, 1 << 20).encode();
        let mut most = 0;
        for _ in 0..QUEUE_MAX / large.len() + 20 {
            link.send(&large);
            link.flush();
            most = most.max(link.waiting());
        }
        assert!((QUEUE_MAX / 2..=QUEUE_MAX).contains(&most), "{most}");
        link.close();
        assert!(link.close_reason().is_some_and(|reason| reason.contains("too slowly")), "the first reason stays");
        assert_eq!((link.waiting(), all.packets.load(Ordering::Relaxed)), (0, 0));
        thread.join().unwrap();
        let mut reader = PacketReader::new(far, 2 << 20);
        while reader.next_packet().is_ok() {}
    }

    /// BOUNDED: together they have an end as well, and who keeps up stays.
    #[test]
    fn bounded_a_member_that_keeps_up_does_not_pay_for_those_that_do_not() {
        let all = Arc::new(Backlog::default());
        let [(slow, _slow, _slow_far), (good, _good, _good_far)] = [1, 2].map(|id| {
            let (near, far) = sockets();
            let (link, outgoing) = Link::new(id, PEER, near, all.clone());
            (link, outgoing, far)
        });
        // Of very many, for whom much waits.
        let share = 1000;
        all.links.fetch_add(PACKETS_MAX / share, Ordering::Relaxed);
        all.packets.fetch_add(PACKETS_MAX, Ordering::Relaxed);
        let (large, mut sent) = (packet(0, 100_000).encode(), 0);
        while !slow.is_closed() {
            slow.send(&large);
            good.send(&packet(0, 10).encode());
            slow.flush();
            good.flush();
            sent += 1;
        }
        assert!(sent >= share - 1 && !good.is_closed());
        assert!(all.packets.load(Ordering::Relaxed) == PACKETS_MAX);
    }

    /// No socket has seen them yet, and they are in memory once.
    #[test]
    fn many_packets_for_many_members_may_be_queued_at_once() {
        let all = Arc::new(Backlog::default());
        let links: Vec<_> = (0..4)
            .map(|id| {
                let (near, far) = sockets();
                (Link::new(id, PEER, near, all.clone()), far)
            })
            .collect();
        all.links.fetch_add(1000, Ordering::Relaxed);
        let large = packet(0, 1 << 20).encode();
        for _ in 0..200 {
            links.iter().for_each(|((link, _), _)| link.send(&large));
        }
        links.iter().for_each(|((link, _), _)| link.flush());
        assert!(links.iter().all(|((link, _), _)| !link.is_closed()));
    }

    /// Two threads queue and flush; each finds its packets in order at the other end.
    #[test]
    fn nothing_stays_behind_when_several_flush() {
        let (near, far) = sockets();
        let (link, outgoing) = Link::new(1, PEER, near, Arc::default());
        let thread = std::thread::spawn(move || outgoing.run(|_, _, _| Ok(())));
        let senders = [0, 1].map(|sender| {
            let link = link.clone();
            std::thread::spawn(move || {
                for number in 0..5_000 {
                    link.send(&packet(number * 2 + sender, 50).encode());
                    link.flush();
                }
            })
        });
        let (mut reader, mut next) = (PacketReader::new(far, 1 << 20), [0, 1]);
        for _ in 0..10_000 {
            let Zxid(number) = reader.next_packet().unwrap().unwrap().zxid;
            let next = &mut next[(number % 2) as usize];
            assert_eq!(number, *next);
            *next += 2;
        }
        senders.into_iter().for_each(|sender| sender.join().unwrap());
        link.close();
        thread.join().unwrap();
    }
}
