//! Decides which connections may send the writes of ClickHouse Keeper. Only a leader that has announced them can prepare
//! them. A client reads the feature flags once, so its connection is closed when another kind of leader takes over.

use super::Clients;
use crate::member::context::Context;
use crate::member::role::Role;
use crate::member::{Settings, SharedTree};
use crate::reactor::CloseReason;

impl Settings {
    /// Whether this server prepares Keeper's writes when it leads.
    pub(in crate::member) fn prepares_keeper_writes(&self) -> bool {
        self.keeper_extensions && self.has_extension
    }
}

impl Role {
    /// Whether the current leader, which may be this member, prepares Keeper's writes.
    pub(in crate::member) fn has_keeper_writes(&self, settings: &Settings) -> bool {
        match self {
            Role::Leading(_) => settings.prepares_keeper_writes(),
            Role::Learning(learning) => learning.has_keeper_writes,
            _ => false,
        }
    }
}

impl Clients {
    /// To be called before held clients resume. The reactors are paused, so none makes an offer meanwhile.
    pub(super) fn review_keeper_offers(&mut self, is_allowed: bool, cx: &mut Context<impl SharedTree>) {
        let tables = [&self.engine.sessions, &self.engine.local_sessions];
        let revoked = tables.map(|table| table.allow_keeper_writes(is_allowed)).concat();
        if !revoked.is_empty() {
            tracing::warn!(
                connections = revoked.len(),
                "closing ClickHouse connections: the new leader does not have keeperExtensions.enabled"
            );
        }

        for (session, connection) in revoked {
            self.drop_client(session, connection, CloseReason::KeeperExtensions, cx);
        }
    }
}
