//! Who commits a lone write sends its reply. The desk of reactor 0 has real sockets here, and no thread: whatever a client gets was
//! sent by somebody else.

use super::*;
use crate::server::clients::reactor_thread::Desk;
use crate::server::locked;
use std::io::Read;
use std::sync::Mutex;
use std::task::{Context, Waker};

struct Lent {
    pipeline: Arc<Pipeline>,
    desk: Arc<Mutex<Desk>>,
    /// The ends of the clients.
    sockets: Vec<std::net::TcpStream>,
}

impl Lent {
    async fn of(mut world: World, clients: &[Client]) -> Lent {
        let pipeline = Arc::new(world.pipeline);
        let mut desk = Desk::new(0, pipeline.clone(), world.reactors.remove(0));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut sockets = Vec::new();
        for client in clients {
            sockets.push(std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap());
            let (stream, _) = listener.accept().await.unwrap();
            stream.writable().await.unwrap();
            desk.open(client.number, stream, None);
        }
        let desk = Arc::new(Mutex::new(desk));
        Desk::lend(&desk);
        Lent { pipeline, desk, sockets }
    }

    fn sync(&self) {
        self.pipeline.logged(self.pipeline.next_batch(Duration::ZERO).unwrap().last().unwrap().0);
    }

    /// Whether the reactor's thread would wake up.
    fn is_woken(&self) -> bool {
        let woken = std::pin::pin!(self.pipeline.mailboxes[0].woken());
        woken.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// The xid of the next frame that a client gets.
    fn hears(&self, client: usize) -> i32 {
        let (mut socket, mut length) = (&self.sockets[client], [0; 4]);
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        socket.read_exact(&mut length).unwrap();
        let mut frame = vec![0; i32::from_be_bytes(length) as usize];
        socket.read_exact(&mut frame).unwrap();
        Reader::unlimited(&frame).int().unwrap()
    }
}

/// Two clients of reactor 0 and a node `/a`. The audit log would be the reactor's to write.
fn two_clients() -> (World, [Client; 2]) {
    let mut world = World::with(|settings| settings.audit = false);
    let clients = [world.connect(0), world.connect(0)];
    world.create(clients[0], 1, "/a", 0);
    world.settle();
    world.replies(clients[0]);
    (world, clients)
}

#[tokio::test]
async fn watch_1_who_commits_a_lone_write_sends_event_reply_and_the_read_behind_it() {
    let (mut world, [a, _]) = two_clients();
    world.get(a, 2, "/a", true);
    world.replies(a);
    world.set(a, 3, "/a", b"new");
    world.get(a, 4, "/a", false);
    let lent = Lent::of(world, &[a]).await;
    lent.is_woken();
    lent.sync();
    assert!(!lent.is_woken());
    assert_eq!([0; 3].map(|client| lent.hears(client)), [-1, 3, 4]);
}

#[tokio::test]
async fn a_reactor_that_is_busy_sends_its_replies_itself() {
    let (mut world, [a, _]) = two_clients();
    world.set(a, 2, "/a", b"new");
    let lent = Lent::of(world, &[a]).await;
    lent.is_woken();
    let mut desk = locked(&lent.desk);
    lent.sync();
    assert!(lent.is_woken());
    desk.take_turn(None);
    assert_eq!(lent.hears(0), 2);
}

/// There may be thousands of them, and the other thread has its own work.
#[tokio::test]
async fn a_reactor_whose_other_clients_are_to_be_told_does_that_itself() {
    let (mut world, [a, b]) = two_clients();
    world.get(b, 1, "/a", true);
    world.replies(b);
    world.set(a, 2, "/a", b"new");
    let lent = Lent::of(world, &[a, b]).await;
    lent.is_woken();
    lent.sync();
    assert!(lent.is_woken());
    let mut desk = locked(&lent.desk);
    assert!(desk.reactor.connections().all(|(_, connection)| connection.has_output()));
    desk.take_turn(None);
    assert_eq!((lent.hears(0), lent.hears(1)), (2, -1));
}
