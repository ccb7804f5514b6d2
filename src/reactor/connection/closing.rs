//! The ways in which a reactor closes a connection. Each takes a [`CloseReason`], which the driver reports.

use super::{Connection, State};
use crate::reactor::{CloseReason, Number, Reactor, Turn};
use crate::wire::proto::ErrorCode;
use crate::wire::proto::session::SessionId;

impl Connection {
    /// Stops processing input.
    pub(in crate::reactor) fn begin_close(&mut self, reason: CloseReason) {
        self.note_close(reason);
        self.state = State::Closing;
    }

    /// The first reason counts. A connection that the client has closed first gets none.
    pub(super) fn note_close(&mut self, reason: CloseReason) {
        if self.close.is_none() && !self.is_disconnected {
            self.close = Some((reason, self.session()));
        }
    }

    /// Why the server closes this connection, and the session that it had then.
    pub(crate) fn close_reason(&self) -> Option<(CloseReason, Option<SessionId>)> {
        self.close
    }
}

impl Reactor {
    /// Records why the driver closes a connection.
    pub(crate) fn note_close(&mut self, number: Number, reason: CloseReason) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.note_close(reason);
        }
    }

    /// Sends an error reply, then closes the connection.
    pub(in crate::reactor) fn close_with_error(
        &mut self,
        number: Number,
        (xid, zxid, error): (i32, i64, ErrorCode),
        reason: CloseReason,
        turn: &mut Turn,
    ) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.output.reply(xid, zxid, error);
            connection.stats.sent += 1;
            self.stats.sent += 1;
            self.flush_and_close(number, reason, turn);
        }
    }

    /// Stops processing input, and has the driver send the remaining output and close the socket.
    pub(in crate::reactor) fn flush_and_close(&mut self, number: Number, reason: CloseReason, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.begin_close(reason);
            turn.flush.push(number);
            turn.close.push(number);
        }
    }

    pub(in crate::reactor) fn disconnect(&mut self, number: Number, reason: CloseReason, turn: &mut Turn) {
        if let Some(connection) = self.connections.get_mut(number) {
            connection.begin_close(reason);
            turn.close.push(number);
        }
    }
}
