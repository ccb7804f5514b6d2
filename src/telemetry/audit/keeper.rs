//! Audit events for the writes of ClickHouse Keeper. A successful request has one event for each change in its
//! transaction, so a removeRecursive has many, and an operation without effect has none.

use super::{Event, Operation, Request, Result};
use crate::wire::jute::Reader;
use crate::wire::proto::txn::{CreateKind, Txn, TxnRecord};
use crate::wire::proto::{OpCode, keeper};

/// `record` is the encoded transaction, and is empty if the request has failed.
pub(crate) fn events(request: &Request<'_>, record: &[u8]) -> Vec<Event> {
    if let Ok(TxnRecord { txn: Txn::Multi(parts), .. }) = TxnRecord::decode(record) {
        return parts.iter().filter_map(|(_, txn)| change(request, txn)).collect();
    }
    let path = || Reader::unlimited(request.body).text().ok().flatten().map(Into::into);
    let (operation, znode) = match request.op {
        OpCode::CREATE_IF_NOT_EXISTS => (Operation::Create, path()),
        OpCode::REMOVE_RECURSIVE | OpCode::TRY_REMOVE => (Operation::Delete, path()),
        keeper::MULTI => (Operation::Multi, None),
        _ => return Vec::new(),
    };
    vec![Event { znode, ..request.event(operation, Result::Failure) }]
}

fn change(request: &Request<'_>, txn: &Txn<'_>) -> Option<Event> {
    let (operation, path, znode_type) = match txn {
        Txn::Create(create) => {
            let mode = match create.kind {
                CreateKind::Persistent => "persistent",
                CreateKind::Ephemeral => "ephemeral",
                CreateKind::Container => "container",
                CreateKind::Ttl(_) => "persistent_with_ttl",
            };
            (Operation::Create, &create.path, Some(mode))
        }
        Txn::Delete { path } => (Operation::Delete, path, None),
        Txn::SetData { path, .. } => (Operation::SetData, path, None),
        _ => return None,
    };
    Some(Event { znode: path.as_deref().map(Into::into), znode_type, ..request.event(operation, Result::Success) })
}
