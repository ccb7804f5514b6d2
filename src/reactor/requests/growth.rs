//! Whether a write adds to the data or only removes some, judged by the local tree. Budgets and rate limits use this to
//! spare the requests that end an overload.

use crate::state::tree::Tree;
use crate::wire::jute::{Decode, Encode, Reader};
use crate::wire::proto::OpCode;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::keeper::{Operation, operations};
use crate::wire::proto::records::{CreateRequest, SetAclRequest, SetDataRequest};
use hashbrown::HashMap;

/// The create modes that append a number to the name.
const SEQUENTIAL_FLAGS: [i32; 3] = [2, 3, 6];
/// About what a znode takes beside its path, data and ACL.
const NODE_BYTES: usize = 128;

fn is_removal(op: OpCode) -> bool {
    matches!(op, OpCode::DELETE | OpCode::TRY_REMOVE | OpCode::REMOVE_RECURSIVE)
}

/// The first path that a request deletes, if it has only deletes and conditions.
pub(in crate::reactor) fn only_removes(op: OpCode, body: &[u8]) -> Option<&str> {
    if !is_removal(op) && op != OpCode::MULTI {
        return None;
    }

    let mut first = None;
    for part in operations(op, body) {
        match part.ok()? {
            Operation { op: OpCode::CHECK | OpCode::CHECK_NOT_EXISTS | OpCode::CHECK_STAT, .. } => {}
            part if is_removal(part.op) => first = first.or(Some(part.path)),
            _ => return None,
        }
    }
    str::from_utf8(first?).ok()
}

/// Whether a request of deletes and conditions can delete nothing, or must fail. `is_current`: as for [`adds_nothing`].
pub(in crate::reactor) fn is_futile_removal(tree: &Tree, op: OpCode, body: &[u8], is_current: bool) -> bool {
    let mut removals = 0;
    for part in operations(op, body).flatten().filter(|part| is_removal(part.op)) {
        let Ok(path) = str::from_utf8(part.path) else { return true };
        let is_possible = !matches!(path, "/" | "/zookeeper" | "/zookeeper/config" | "/zookeeper/quota")
            && (!is_current
                || tree
                    .get(path)
                    .is_some_and(|node| part.op == OpCode::REMOVE_RECURSIVE || node.children().len() <= removals));

        if !is_possible && part.op == OpCode::DELETE {
            return true;
        }
        removals += usize::from(is_possible);
    }
    removals == 0
}

/// Whether the tree is no larger after this write. `is_current`: no earlier write of the client is outstanding.
pub(super) fn adds_nothing(tree: &Tree, op: OpCode, body: &[u8], is_current: bool) -> bool {
    let growth = match op {
        OpCode::SET_ACL => acl_growth(tree, body),
        _ => {
            let mut sizes = Sizes { tree, is_current, changed: HashMap::new() };
            operations(op, body).map(|part| sizes.growth(part.ok()?)).sum()
        }
    };
    growth.is_some_and(|bytes| bytes <= 0)
}

fn acl_bytes(tree: &Tree, path: &str) -> Option<usize> {
    let list = tree.acl(tree.get(path)?.acl()).map_or_else(Acl::open_unsafe, |list| list.to_vec());
    Some(Some(list).to_bytes().len())
}

fn acl_growth(tree: &Tree, body: &[u8]) -> Option<i64> {
    let request = SetAclRequest::decode(&mut Reader::unlimited(body)).ok()?;
    // Such an entry expands to the client's identities.
    if request.acl.iter().flatten().any(|entry| entry.scheme.as_deref() == Some("auth")) {
        return None;
    }
    Some(request.acl.to_bytes().len() as i64 - acl_bytes(tree, request.path.as_deref()?)? as i64)
}

/// The sizes of the znodes while the operations of one request take effect.
struct Sizes<'a> {
    tree: &'a Tree,
    is_current: bool,
    /// The lengths of the data and the ACL, or `None` after a delete.
    changed: HashMap<&'a str, Option<(usize, usize)>>,
}

impl<'a> Sizes<'a> {
    /// The bytes that an operation adds; `None` if it is malformed.
    fn growth(&mut self, part: Operation<'a>) -> Option<i64> {
        let path = str::from_utf8(part.path).ok()?;
        let size =
            |node: Option<(usize, usize)>| node.map_or(0, |(data, acl)| (NODE_BYTES + path.len() + data + acl) as i64);
        let before = self
            .changed
            .get(path)
            .copied()
            .unwrap_or_else(|| Some((self.tree.get(path)?.data_len(), acl_bytes(self.tree, path)?)));

        let after = match part.op {
            OpCode::CHECK | OpCode::CHECK_NOT_EXISTS | OpCode::CHECK_STAT => before,
            OpCode::DELETE => None,
            // It may delete no znode, or many.
            OpCode::TRY_REMOVE | OpCode::REMOVE_RECURSIVE => {
                self.is_current = false;
                before
            }
            OpCode::SET_DATA if before.is_none() && self.is_current => None,
            OpCode::SET_DATA => {
                let data = part.decode::<SetDataRequest<'_>>().ok()?.data.map_or(0, <[u8]>::len);
                Some((data, before.map_or(0, |(_, acl)| acl)))
            }
            _ => {
                let create: CreateRequest<'_> = part.decode().ok()?;
                let created = Some((create.data.map_or(0, <[u8]>::len), create.acl.to_bytes().len()));
                if SEQUENTIAL_FLAGS.contains(&create.flags) {
                    return Some(size(created));
                }
                // The create of an existing znode fails, or has no effect.
                if self.is_current {
                    before.or(created)
                } else {
                    std::cmp::max_by_key(before, created, |node| size(*node))
                }
            }
        };

        self.changed.insert(path, after);

        // An outstanding write may have freed the same data. A znode itself can be deleted only once.
        let freed_max = match part.op {
            _ if self.is_current => size(before),
            OpCode::DELETE => size(before.map(|(_, acl)| (0, acl))),
            _ => 0,
        };
        Some((size(after) - size(before)).max(-freed_max))
    }
}
