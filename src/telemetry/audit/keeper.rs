//! Audit events for the writes of ClickHouse Keeper. A successful request has one event for each change in its
//! transaction, so a removeRecursive has many, and an operation without effect has none.

use super::request::create_mode;
use super::{Event, Operation, Request, Result};
use crate::wire::jute::{Decode, Reader};
use crate::wire::proto::records::CreateRequest;
use crate::wire::proto::txn::{CreateKind, Txn, TxnRecord};
use crate::wire::proto::{OpCode, keeper};
use std::collections::BTreeSet;

/// `record` is the encoded transaction, and is empty if the request has failed.
pub(crate) fn events(request: &Request<'_>, record: &[u8]) -> Vec<Event> {
    if let Ok(TxnRecord { txn: Txn::Multi(parts), .. }) = TxnRecord::decode(record) {
        let requested = keeper::operations(request.op, request.body).flatten().map(|part| part.path).collect();
        return parts.iter().filter_map(|(_, txn)| change(request, &requested, txn)).collect();
    }
    let path = || Reader::unlimited(request.body).text().ok().flatten().map(Into::into);
    let mode = || create_mode(CreateRequest::decode(&mut Reader::unlimited(request.body)).ok()?.flags);
    let (operation, znode, znode_type) = match request.op {
        OpCode::CREATE_IF_NOT_EXISTS => (Operation::Create, path(), mode()),
        OpCode::REMOVE_RECURSIVE | OpCode::TRY_REMOVE => (Operation::Delete, path(), None),
        keeper::MULTI => (Operation::Multi, None, None),
        _ => return Vec::new(),
    };
    vec![Event { znode, znode_type, ..request.event(operation, Result::Failure) }]
}

fn change(request: &Request<'_>, requested: &BTreeSet<&[u8]>, txn: &Txn<'_>) -> Option<Event> {
    let (operation, path, znode_type) = match txn {
        Txn::Create(create) => {
            let mode = match create.kind {
                CreateKind::Persistent => "persistent",
                CreateKind::Ephemeral => "ephemeral",
                CreateKind::Container => "container",
                CreateKind::Ttl(_) => "persistent_with_ttl",
            };
            // As in a stock multi, a sequential znode has no type.
            let is_requested = create.path.as_deref().is_some_and(|path| requested.contains(path.as_bytes()));
            (Operation::Create, &create.path, is_requested.then_some(mode))
        }
        Txn::Delete { path } => (Operation::Delete, path, None),
        Txn::SetData { path, .. } => (Operation::SetData, path, None),
        _ => return None,
    };
    Some(Event { znode: path.as_deref().map(Into::into), znode_type, ..request.event(operation, Result::Success) })
}
