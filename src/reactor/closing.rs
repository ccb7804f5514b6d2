//! The ways in which a reactor ends a connection.

use super::connection::State;
use super::{Number, Reactor, Turn};
use crate::wire::proto::ErrorCode;

impl Reactor {
    /// An error reply, then the end.
    pub(super) fn last_words(&mut self, number: Number, xid: i32, zxid: i64, error: ErrorCode, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.output.reply(xid, zxid, error);
            connection.stats.sent += 1;
            self.stats.sent += 1;
            self.end_behind_output(number, turn);
        }
    }

    /// Nothing more is heard; what was said is still sent.
    pub(super) fn end_behind_output(&mut self, number: Number, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.state = State::Closing;
            turn.flush.push(number);
            turn.close.push(number);
        }
    }

    pub(super) fn hang_up(&mut self, number: Number, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.state = State::Closing;
            turn.close.push(number);
        }
    }
}
