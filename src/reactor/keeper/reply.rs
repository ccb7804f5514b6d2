//! Replies to Keeper's writes. The transaction has only Apache ZooKeeper's operations, so the opcodes of the results
//! come from the request.

use crate::reactor::read::{begin_reply, end_reply};
use crate::reactor::requests::reply::{put_part, put_write_reply};
use crate::state::tree::Outcome;
use crate::wire::jute::{Encode, put_bytes};
use crate::wire::proto::records::{MULTI_END, MultiHeader};
use crate::wire::proto::txn::{Txn, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode, keeper};

/// Appends the reply frame of the request that has led to `record`. Only the record shows what has changed, so if the
/// request `is_audited`, the record follows the frame. The reactor sends only the frame to the client.
pub(crate) fn put_reply(
    out: &mut Vec<u8>,
    (op, body): (OpCode, &[u8]),
    record: &TxnRecord<'_>,
    outcome: &Outcome<'_>,
    is_audited: bool,
) {
    let (xid, zxid) = (record.header.cxid, record.header.zxid());
    let has_failed = |(_, result): &(OpCode, Outcome<'_>)| matches!(result, Outcome::Failed(_));
    let mut results = match (&record.txn, outcome) {
        (Txn::Multi(txns), Outcome::Multi(results)) if !results.iter().any(has_failed) => txns.iter().zip(results),
        _ => return put_write_reply(out, xid, zxid, op, outcome),
    };
    let frame = begin_reply(out, xid, zxid.0, ErrorCode::OK);
    for part in keeper::operations(op, body).flatten() {
        let is_descendant = |txn: &Txn<'_>| match txn {
            Txn::Delete { path: Some(path) } => part.op == OpCode::REMOVE_RECURSIVE && path.as_bytes() != part.path,
            _ => false,
        };
        let Some((_, (logged_op, result))) = results.find(|((_, txn), _)| !is_descendant(txn)) else { break };
        if !keeper::is_write(part.op) {
            put_part(out, *logged_op, result);
        } else if op == keeper::MULTI {
            MultiHeader { op: part.op.0, done: false, err: 0 }.encode(out);
        }
        if part.op == OpCode::CREATE_IF_NOT_EXISTS {
            put_bytes(out, part.path);
        }
    }
    if op == keeper::MULTI {
        MULTI_END.encode(out);
    }
    end_reply(out, frame);
    if is_audited {
        record.encode(out);
    }
}
