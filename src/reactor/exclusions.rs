//! The clients and sessions that an operator keeps away from this server. The sweep closes their connections, and their
//! handshakes are refused. Four-letter words still work from a blocked address.

use super::connection::Connection;
use super::{CloseReason, Number, Reactor, Turn};
use crate::policy::guard::ClientPattern;
use crate::security::auth::Policy;
use crate::wire::proto::session::SessionId;
use hashbrown::HashMap;
use std::collections::BTreeSet;

/// Why, and until when, a session may not resume here.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bar {
    pub reason: CloseReason,
    pub until_ms: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Exclusions {
    /// `blockedClients`.
    configured: Vec<ClientPattern>,
    /// From `oxkeeper session block`.
    temporary: BTreeSet<ClientPattern>,
    bars: HashMap<SessionId, Bar>,
    /// The open connections have yet to be compared with the blocks.
    has_new_blocks: bool,
}

impl Exclusions {
    pub(super) fn configure(&mut self, patterns: &[ClientPattern]) {
        self.has_new_blocks |= self.configured != patterns;
        self.configured = patterns.to_vec();
    }

    pub(crate) fn block(&mut self, pattern: ClientPattern) {
        self.has_new_blocks |= self.temporary.insert(pattern);
    }

    pub(crate) fn unblock(&mut self, pattern: &ClientPattern) {
        self.temporary.remove(pattern);
    }

    pub(crate) fn blocked(&self) -> impl Iterator<Item = &ClientPattern> {
        self.configured.iter().chain(&self.temporary)
    }

    /// Does not shorten an earlier bar.
    pub(crate) fn bar(&mut self, session: SessionId, bar: Bar) {
        if self.bars.get(&session).is_none_or(|earlier| earlier.until_ms < bar.until_ms) {
            self.bars.insert(session, bar);
        }
    }

    pub(super) fn blocks(&self, policy: &Policy, connection: &Connection) -> bool {
        if self.blocked().next().is_none() {
            return false;
        }
        let names = connection.public_names(policy);
        self.blocked().any(|pattern| pattern.matches(connection.remote.ip(), &names))
    }

    pub(super) fn bars(&self, session: SessionId, now_ms: i64) -> Option<CloseReason> {
        self.bars.get(&session).filter(|bar| now_ms < bar.until_ms).map(|bar| bar.reason)
    }
}

impl Reactor {
    pub(super) fn is_blocked(&self, number: Number) -> bool {
        self.connections.get(number).is_some_and(|connection| self.exclusions.blocks(&self.settings.policy, connection))
    }

    /// Part of the sweep.
    pub(super) fn enforce_exclusions(&mut self, now_ms: i64, turn: &mut Turn) {
        self.exclusions.bars.retain(|_, bar| now_ms < bar.until_ms);
        if !std::mem::take(&mut self.exclusions.has_new_blocks) {
            return;
        }

        // A connection without a timeout has sent no ConnectRequest.
        let blocked = self.connections.iter().filter(|(number, it)| it.timeout_ms() > 0 && self.is_blocked(*number));
        for number in BTreeSet::from_iter(blocked.map(|(number, _)| number)) {
            self.close_within_lease(number, CloseReason::Blocked, now_ms, turn);
        }
    }
}
