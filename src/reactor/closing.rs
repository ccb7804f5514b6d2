//! The ways in which a reactor closes a connection.

use super::connection::State;
use super::{Number, Reactor, Turn};
use crate::wire::proto::ErrorCode;

impl Reactor {
    /// Sends an error reply, then closes the connection.
    pub(super) fn close_with_error(&mut self, number: Number, xid: i32, zxid: i64, error: ErrorCode, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.output.reply(xid, zxid, error);
            connection.stats.sent += 1;
            self.stats.sent += 1;
            self.flush_and_close(number, turn);
        }
    }

    /// Stops processing input, and has the driver send the remaining output and close the socket.
    pub(super) fn flush_and_close(&mut self, number: Number, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.state = State::Closing;
            turn.flush.push(number);
            turn.close.push(number);
        }
    }

    pub(super) fn disconnect(&mut self, number: Number, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.state = State::Closing;
            turn.close.push(number);
        }
    }
}
