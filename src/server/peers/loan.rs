//! Lends the reading of a busy link to an event loop, which then serves peers and clients in one wake-up. Must not
//! depend on that loop, or on the state of the protocol.
//!
//! The link's own thread sleeps during a loan. It takes the link back for everything that may block or take long: bulk
//! data, an error, or a core that takes no input. It also does so if the loop has read nothing for [`PATIENCE`], so a
//! loop that is stuck cannot make a peer look silent.

use super::Peers;
use super::link::Link;
use crate::consensus::zab::Packet;
use crate::server::locked;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How often the link's thread checks that the borrower reads.
const PATIENCE: Duration = Duration::from_millis(20);
/// A link is lent after this many reads, each within [`PATIENCE`] of the one before. A loan takes several system calls.
const BUSY_READS: u32 = 16;

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Default)]
struct State {
    /// The borrower has received bytes since the last check.
    has_read: bool,
    has_ended: bool,
    error: Option<io::Error>,
}

impl Shared {
    fn wait_for_end(&self, patience: Duration) -> io::Result<()> {
        let mut state = locked(&self.state);
        while !state.has_ended {
            state = self.ended.wait_timeout(state, patience).unwrap_or_else(PoisonError::into_inner).0;
            state.has_ended |= !std::mem::take(&mut state.has_read);
        }
        state.error.take().map_or(Ok(()), Err)
    }
}

/// Used by a link's thread between two reads.
pub(super) struct Lender {
    last_read: Instant,
    reads: u32,
}

impl Lender {
    pub fn new() -> Lender {
        Lender { last_read: Instant::now(), reads: 0 }
    }

    /// Returns when this thread must read again, or with the error that the borrower has met.
    pub fn lend_if_busy(&mut self, peers: &Peers, link: &Link, is_stall: bool) -> io::Result<()> {
        let is_drained = link.reader().is_drained();
        if !self.count_read(Instant::now(), is_drained) {
            return Ok(());
        }
        let shared = Arc::new(Shared::default());
        peers.host.borrow(Loan { link: link.clone(), shared: shared.clone() });
        let outcome = shared.wait_for_end(PATIENCE);
        peers.host.loan_ended(is_stall);
        outcome
    }

    /// Returns whether the link is busy.
    fn count_read(&mut self, now: Instant, is_drained: bool) -> bool {
        let gap = now - std::mem::replace(&mut self.last_read, now);
        self.reads = if is_drained && gap < PATIENCE { self.reads % BUSY_READS + 1 } else { 0 };
        self.reads == BUSY_READS
    }
}

/// The right to read a link. Dropping it returns the link to its thread.
pub(in crate::server) struct Loan {
    pub link: Link,
    shared: Arc<Shared>,
}

impl Loan {
    /// Keeps the link's thread from taking the link back. `None` if the loan has ended.
    pub fn lock(&self) -> Option<LoanGuard<'_>> {
        Some(LoanGuard { loan: self, state: locked(&self.shared.state) }).filter(|guard| !guard.state.has_ended)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.lock().iter_mut().for_each(LoanGuard::end);
    }
}

/// Must live until the core has the packets that were read, or later ones could overtake them.
pub(in crate::server) struct LoanGuard<'a> {
    loan: &'a Loan,
    state: MutexGuard<'a, State>,
}

impl LoanGuard<'_> {
    /// Never blocks. Afterwards the socket is empty, or the loan has ended. `None` if no bytes have arrived.
    pub fn read(&mut self) -> Option<Vec<Packet>> {
        match self.loan.link.try_read() {
            Ok((packets, is_drained)) => {
                self.state.has_read = true;
                if !is_drained {
                    self.end();
                }
                return Some(packets);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => {
                self.state.error = Some(error);
                self.end();
            }
        }
        None
    }

    pub fn end(&mut self) {
        self.state.has_ended = true;
        self.loan.shared.ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::super::link::tests::{link_on, sockets};
    use super::*;
    use crate::consensus::zab::kind;
    use crate::wire::proto::Zxid;
    use std::io::Write;
    use std::net::TcpStream;

    fn lent() -> (Loan, TcpStream) {
        let (near, far) = sockets();
        (Loan { link: link_on(near, Arc::default()), shared: Arc::default() }, far)
    }

    /// The packets that the borrower reads until the loan ends.
    fn borrowed(loan: &Loan) -> impl Iterator<Item = Packet> {
        std::iter::from_fn(|| loan.lock().map(|mut guard| guard.read())).flatten().flatten()
    }

    #[test]
    fn only_a_link_with_many_small_reads_is_lent() {
        for (gap, is_drained, loans) in [(PATIENCE / 2, true, 2), (PATIENCE, true, 0), (Duration::ZERO, false, 0)] {
            let mut lender = Lender::new();
            let count = (0..2 * BUSY_READS).filter(|_| lender.count_read(lender.last_read + gap, is_drained)).count();
            assert_eq!(count, loans);
        }
    }

    #[test]
    fn the_thread_reads_what_a_stuck_borrower_has_left() {
        let (loan, mut far) = lent();
        assert_eq!(loan.lock().unwrap().read(), None);
        let [first, second] = [1, 2].map(|zxid| Packet::bare(kind::ACK, Zxid(zxid)));
        far.write_all(&[&first.encode()[..], &second.encode()[..5]].concat()).unwrap();
        assert_eq!(borrowed(&loan).next(), Some(first));
        assert!(loan.lock().is_some());
        far.write_all(&second.encode()[5..]).unwrap();
        loan.shared.wait_for_end(Duration::ZERO).unwrap();
        assert!(loan.lock().is_none());
        assert_eq!(loan.link.read(|_| Ok(())).unwrap(), [second]);
    }

    #[test]
    fn bulk_data_returns_the_link_and_loses_nothing() {
        let (loan, mut far) = lent();
        let id = crate::wire::proto::acl::Id::new("digest", "x".repeat(300_000));
        let long = Packet { ids: Some(vec![id]), ..Packet::bare(kind::REQUEST, Zxid(1)) };
        std::thread::scope(|scope| {
            scope.spawn(|| far.write_all(&long.encode()).unwrap());
            assert_eq!(borrowed(&loan).count(), 0);
            assert_eq!(loan.link.read(|_| Ok(())).unwrap()[0], long);
        });
    }

    #[test]
    fn the_thread_gets_the_error_that_has_ended_the_loan() {
        let (loan, _) = lent();
        assert_eq!(borrowed(&loan).count(), 0);
        assert_eq!(loan.shared.wait_for_end(Duration::MAX).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
