//! Lets timeouts continue after a change of the leader has restarted them. `member/clients/session_expiry/succession.rs`
//! decides when they do.

use super::SessionTable;
use crate::wire::proto::session::SessionId;

/// The state of a session's timeout when its member began to hold the connection.
pub(crate) struct HeldTimeout {
    pub id: SessionId,
    /// How much of the timeout had passed.
    pub silence_ms: i64,
    touched_ms: i64,
}

impl SessionTable {
    /// The sessions that have no live client on this server, each with the start of its timeout, in no order.
    pub(crate) fn unused(&self, now_ms: i64) -> impl Iterator<Item = (SessionId, i64)> {
        let unused = self.sessions.iter().filter(move |(_, it)| !it.is_connected || it.is_silent(now_ms));
        unused.map(|(id, it)| (*id, it.counts_from_ms()))
    }

    /// Lets a timeout that an election has restarted at `restarted_ms` count from `earlier_ms`, unless the session has
    /// shown a sign of life since. Returns whether it does.
    pub(crate) fn backdate(&mut self, id: SessionId, restarted_ms: i64, earlier_ms: i64) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else { return false };
        if session.owner.is_some() || session.touch.is_closing() || session.counts_from_ms() > restarted_ms {
            return false;
        }

        session.restarted_ms = earlier_ms;
        if session.connection.is_none() {
            session.touch.touch(earlier_ms);
        }
        self.renew(id);
        true
    }

    /// The timeouts of the sessions that have a connection on this server, in no order.
    pub(crate) fn held_timeouts(&self, now_ms: i64) -> impl Iterator<Item = HeldTimeout> {
        self.recently_connected.iter().filter_map(move |id| {
            let session = self.sessions.get(id).filter(|session| session.is_connected)?;
            let silence_ms = now_ms - session.counts_from_ms();
            Some(HeldTimeout { id: *id, silence_ms, touched_ms: session.touch.last_ms() })
        })
    }

    /// Lets the timeout go on where the hold has stopped it, if the connection is still open. Returns whether it is.
    /// The client's earlier packets are then not reported to the new leader.
    pub(crate) fn continue_held(&mut self, held: &HeldTimeout, now_ms: i64) -> bool {
        let Some(session) = self.sessions.get_mut(&held.id) else { return false };
        if !session.is_connected || session.touch.is_closing() {
            return false;
        }

        session.restarted_ms = now_ms - held.silence_ms;
        session.reported_ms = Some(held.touched_ms);
        self.renew(held.id);
        true
    }
}
