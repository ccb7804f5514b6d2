//! What other threads leave for one reactor: deliveries in the order of application, new connections, and questions of
//! admin commands. Must not depend on the reactor's thread.

use crate::reactor::{Delivery, Reactor};
use crate::server::net::limits::Admitted;
use crate::server::tls::Secured;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// A question that the reactor's own thread answers.
pub type Question = Box<dyn FnOnce(&mut Reactor) + Send>;

/// A client that has come.
pub struct Arrival {
    /// Its socket.
    pub socket: TcpStream,
    /// Its address.
    pub peer: SocketAddr,
    /// Its place among all connections.
    pub place: Admitted,
    /// With TLS: what its bytes are unlocked with.
    pub secured: Option<Secured>,
}

/// What waits for a reactor.
#[derive(Default)]
pub struct Mail {
    /// In order.
    pub deliveries: Vec<Delivery>,
    /// Bytes of their replies.
    bytes: usize,
    /// Accepted sockets.
    pub arrivals: Vec<Arrival>,
    /// Commands.
    pub questions: Vec<Question>,
}

/// The mailbox of a reactor.
#[derive(Default)]
pub struct Mailbox {
    mail: Mutex<Mail>,
    wake: Notify,
    /// Set under shared access to the tree when the first watch is registered, read under exclusive access before changes
    /// are told: the tree's lock orders the two.
    watching: AtomicBool,
    /// Connections of this reactor, for placing new ones.
    pub connections: AtomicUsize,
}

impl Mailbox {
    fn lock(&self) -> MutexGuard<'_, Mail> {
        self.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds what was committed; the caller has exclusive access to the tree.
    pub fn deliver(&self, delivery: Delivery) {
        let mut mail = self.lock();
        mail.bytes += delivery.bytes.len();
        mail.deliveries.push(delivery);
    }

    /// Bytes of replies that the reactor has not taken yet.
    pub fn undelivered(&self) -> usize {
        self.lock().bytes
    }

    /// Hands a client over.
    pub fn arrive(&self, arrival: Arrival) {
        self.lock().arrivals.push(arrival);
        self.wake.notify_one();
    }

    /// Asks something.
    pub fn ask(&self, question: Question) {
        self.lock().questions.push(question);
        self.wake.notify_one();
    }

    /// Wakes the reactor.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// Until somebody wakes the reactor.
    pub async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Takes the deliveries; the caller has shared access to the tree.
    pub fn deliveries(&self) -> Vec<Delivery> {
        let mut mail = self.lock();
        mail.bytes = 0;
        std::mem::take(&mut mail.deliveries)
    }

    /// Takes sockets and questions.
    pub fn others(&self) -> (Vec<Arrival>, Vec<Question>) {
        let mut mail = self.lock();
        (std::mem::take(&mut mail.arrivals), std::mem::take(&mut mail.questions))
    }

    /// Whether this reactor wants to hear of changes.
    pub fn is_watching(&self) -> bool {
        self.watching.load(Ordering::Relaxed)
    }

    /// Says whether this reactor wants to hear of changes; the caller has shared access to the tree.
    pub fn set_watching(&self, watching: bool) {
        if self.is_watching() != watching {
            self.watching.store(watching, Ordering::Relaxed);
        }
    }
}
