//! Decides which connections may send the writes of ClickHouse Keeper. Only a leader that has announced them can prepare
//! them. A client reads the feature flags once, so its connection is closed when another kind of leader takes over.

use super::role::Role;
use super::{Member, SharedTree, Step};
use crate::consensus::extension::Field;
use crate::reactor::CloseReason;

impl Member {
    /// Whether the current leader, which may be this member, prepares Keeper's writes.
    pub(super) fn has_keeper_writes(&self) -> bool {
        match &self.role {
            Role::Leading(_) => self.settings.keeper_extensions && self.settings.has_extension,
            role => role.learning().is_some_and(|learning| learning.has_keeper_writes),
        }
    }

    /// The field for LEADERINFO. An observer master passes on what its leader has announced.
    pub(super) fn keeper_announcement(&self) -> Option<Field> {
        self.has_keeper_writes().then_some(Field::KeeperWrites)
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// To be called before held clients resume. The reactors are paused, so none makes an offer meanwhile.
    pub(super) fn review_keeper_offers(&mut self) {
        let (is_allowed, engine) = (self.member.has_keeper_writes(), &self.member.engine);
        let tables = [&engine.sessions, &engine.local_sessions];
        let revoked = tables.map(|table| table.allow_keeper_writes(is_allowed)).concat();
        if !revoked.is_empty() {
            tracing::warn!(
                connections = revoked.len(),
                "closing ClickHouse connections: the new leader does not have keeperExtensions.enabled"
            );
        }
        revoked
            .into_iter()
            .for_each(|(session, connection)| self.drop_client(session, connection, CloseReason::KeeperExtensions));
    }
}
