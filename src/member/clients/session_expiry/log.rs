//! The log lines of an expired session. Only the member that served the client knows its address, so the leader names that
//! member, and the member logs the address when it applies the close.

use crate::member::clients::sessions::member_of;
use crate::member::role::propose::THIS_SERVER;
use crate::state::engine::Engine;
use crate::wire::proto::OpCode;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::TxnHeader;

/// This server expires a session. The message is that of `ZooKeeperServer.expire`.
pub(super) fn log_expiry(engine: &mut Engine, session: SessionId) {
    let Some(seen) = engine.table_of(session).last_seen(session, THIS_SERVER) else { return };
    tracing::info!(
        last_address = seen.address.map(tracing::field::display),
        last_server = seen.owner.and_then(member_of),
        local = engine.is_local(session).then_some(true),
        "Expiring session 0x{session:x}, timeout of {}ms exceeded",
        seen.timeout_ms
    );
}

/// A learner calls this before it applies a transaction. A leader's own closeSession has the xid 0, also in Apache ZooKeeper.
pub(in crate::member) fn log_expiry_by_leader(engine: &Engine, header: &TxnHeader) {
    if header.op == OpCode::CLOSE_SESSION.0
        && header.cxid == 0
        && let Some(seen) = engine.sessions.last_seen(header.client_id, THIS_SERVER)
        && let Some(last_address) = seen.address
    {
        tracing::info!(
            %last_address,
            "the leader has expired session 0x{:x}, timeout of {}ms exceeded",
            header.client_id,
            seen.timeout_ms
        );
    }
}
