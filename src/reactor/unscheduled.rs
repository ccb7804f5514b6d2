//! The released entry points, for programs that drive a reactor themselves. Such a program cannot ask whether another
//! iteration is due, so these calls leave no watch events for one. The drivers of this crate use `Reactor::run`.

use super::work::ITERATION_WORK;
use super::{Delivery, Number, Reactor, Turn};
use crate::state::tree::Tree;

impl Reactor {
    /// Processes the deliveries of the member core, which must be complete up to the tree's zxid.
    pub fn deliver(
        &mut self,
        tree: &Tree,
        deliveries: impl IntoIterator<Item = Delivery>,
        load: usize,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        self.watches.remove_closed(ITERATION_WORK);
        self.process_deliveries(tree, deliveries, load, now_ms, turn);

        while !self.send_queue.is_empty() {
            self.flush_events(turn);
        }
    }

    /// Processes bytes from a client. A connection starts with either a four-letter word or a ConnectRequest.
    pub fn receive(&mut self, tree: &Tree, number: Number, bytes: &[u8], load: usize, now_ms: i64, turn: &mut Turn) {
        self.work.begin_input(bytes.len(), false);
        self.process_received(tree, number, bytes, load, now_ms, turn);
    }
}
