//! Withholds a connection's output while its session has no lease (LEASE-1). Any byte restarts a client's read timeout,
//! and so prolongs the time in which it believes that it holds its locks. The member core renews the leases.

use super::connection::State;
use super::{Number, Reactor, Turn};

impl Reactor {
    /// The driver asks this before it writes to a connection's socket. After a refusal, the connection is flushed again
    /// whenever the reactor is woken.
    #[inline]
    pub(crate) fn may_send(&mut self, number: Number, now_ms: impl FnOnce() -> i64) -> bool {
        if !self.settings.ensemble {
            return true;
        }
        // A proof may take effect after its leader is lost. What waited for it then waits for the next leader (F1).
        let is_held = self.is_paused() && self.withheld.contains(&number);
        let Some(connection) = self.connections.get_mut(&number) else { return true };
        let State::Open { touch, .. } = &connection.state else {
            if self.withheld.remove(&number) {
                connection.output.clear();
            }
            return true;
        };
        let may_send = !is_held && touch.is_leased(now_ms());
        if may_send {
            touch.set_answered();
            self.withheld.remove(&number);
        } else {
            self.withheld.insert(number);
        }
        may_send
    }

    /// The core closes a connection. Without a lease, its remaining output is dropped.
    pub(super) fn close_for_core(&mut self, number: Number, now_ms: i64, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(&number) {
            if matches!(&connection.state, State::Open { touch, .. } if !touch.is_leased(now_ms)) {
                self.withheld.insert(number);
            }
            connection.state = State::Closing;
            turn.close.push(number);
        }
    }

    pub(super) fn flush_withheld(&mut self, turn: &mut Turn) {
        self.withheld.retain(|number| self.connections.contains_key(number));
        turn.flush.extend(&self.withheld);
    }
}
