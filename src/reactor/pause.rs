//! While a member has no leader, its sessions' requests wait unread, because the tree may hold transactions that are not
//! committed. A little input is still taken, so that a client that leaves is noticed.

use super::connection::{Connection, State};
use super::{Listings, Reactor, Turn};

impl Reactor {
    /// `changes` is how often the reactors have been paused or resumed. The caller holds the tree's read lock from before
    /// it reads that number until [`Reactor::run`] has returned.
    #[inline]
    pub(crate) fn set_pause_changes(&mut self, changes: u64, turn: &mut Turn) {
        if self.pause_changes != changes {
            self.pause_changes = changes;
            self.pause_changed(turn);
        }
    }

    fn pause_changed(&mut self, turn: &mut Turn) {
        // The tree may have been loaded again, with other numbers for its nodes.
        self.listings = Listings::default();
        let is_paused = self.is_paused();
        for (number, connection) in &mut self.connections {
            if connection.left {
                // Its session may be on another member by now.
                connection.state = State::Closing;
                turn.close.push(*number);
            } else if !is_paused {
                turn.flush.push(*number);
                self.free.extend((connection.held_back || connection.reads_wait()).then_some((*number, false)));
            }
        }
        // The order of a hash table must not reach the outputs.
        self.free.sort_unstable();
    }

    pub(super) fn is_paused(&self) -> bool {
        self.pause_changes % 2 == 1
    }
}

impl Connection {
    /// Handshakes and four-letter words do not wait.
    pub(super) fn waits_in_pause(&self, is_paused: bool) -> bool {
        is_paused && matches!(self.state, State::Open { .. })
    }
}
