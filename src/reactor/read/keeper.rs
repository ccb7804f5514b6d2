//! The reads of ClickHouse Keeper: filtered and recursive lists, and its dialect of multiRead. In that multiRead, an
//! operation may set a watch. The result of a failed operation is only a header, with the operation's opcode and the
//! error code.

use super::{Failure, Listings, Read, WatchAction, WatchKind};
use crate::state::tree::{Node, Owner};
use crate::wire::jute::{Encode, Reader, put_length, put_text};
use crate::wire::proto::keeper::{ListRequest, Operation, RecursiveRequest, STAT_BYTES, operations};
use crate::wire::proto::records::{MULTI_END, MultiHeader, PathWatchRequest};
use crate::wire::proto::{ErrorCode, OpCode, acl};
use std::collections::VecDeque;

/// A multiRead starts no further operation once it has skipped this many znodes more than the tree has, which takes
/// repeated paths. Filtered and unreadable children are not in the reply, so the reply's size does not bound the work.
const SKIPPED_EXCESS_MAX: usize = 1_000_000;
/// The error for an exceeded limit, which fails the whole request. No operation returns this code for another reason,
/// so it can be told from the failure of a single operation.
const OVER_LIMIT: ErrorCode = ErrorCode::BAD_ARGUMENTS;

/// The reply that is being built.
struct Reply<'r, 'a> {
    read: &'r Read<'r, 'a>,
    listings: &'r mut Listings,
    out: &'r mut Vec<u8>,
    actions: &'r mut Vec<WatchAction>,
    start: usize,

    skipped: usize,
}

pub(super) fn run(
    read: &Read<'_, '_>,
    listings: &mut Listings,
    out: &mut Vec<u8>,
    actions: &mut Vec<WatchAction>,
) -> Result<(), Failure> {
    let (op, start) = (read.request.op, out.len());
    let mut reply = Reply { read, listings, out, actions, start, skipped: 0 };
    for (index, part) in operations(op, read.request.body).enumerate() {
        let part = part?;
        if op != OpCode::MULTI_READ {
            return reply.operation(part);
        }
        if index >= read.multi_read.ops_max || reply.skipped > read.tree.node_count() + SKIPPED_EXCESS_MAX {
            return Err(OVER_LIMIT.into());
        }
        read.visit(1);
        let (header, header_at) = (MultiHeader { op: part.op.0, done: false, err: 0 }, reply.out.len());
        header.encode(reply.out);
        match reply.operation(part) {
            Err(Failure::Code(code)) if code != OVER_LIMIT => {
                reply.out.truncate(header_at);
                MultiHeader { err: code.0, ..header }.encode(reply.out);
            }
            result => result?,
        }
        reply.may_add(0)?;
    }
    MULTI_END.encode(out);
    Ok(())
}

impl Reply<'_, '_> {
    fn may_add(&self, bytes: usize) -> Result<(), Failure> {
        let total = self.out.len() - self.start + bytes;
        // Like getChildren, a filteredList outside a multiRead has no size limit.
        if total > self.read.multi_read.bytes_max && self.read.request.op != OpCode::FILTERED_LIST {
            return Err(OVER_LIMIT.into());
        }
        self.read.part_fits(total)
    }

    fn operation(&mut self, part: Operation<'_>) -> Result<(), Failure> {
        match part.op {
            OpCode::EXISTS | OpCode::GET_DATA => self.get(part.op, &part.decode()?),
            OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 | OpCode::FILTERED_LIST | OpCode::LIST_WITH_DATA => {
                self.list(part.op, &ListRequest::decode(part.op, &mut Reader::unlimited(part.record))?)
            }
            OpCode::LIST_RECURSIVE => self.list_recursive(&part.decode()?),
            _ => Err(Failure::Decode),
        }
    }

    fn get(&mut self, op: OpCode, request: &PathWatchRequest<'_>) -> Result<(), Failure> {
        let (read, path) = (self.read, request.path.as_deref().unwrap_or_default());
        let found = read.readable(path);
        let awaits_creation = op == OpCode::EXISTS && matches!(found, Err(Failure::Code(ErrorCode::NO_NODE)));
        if request.watch && (found.is_ok() || awaits_creation) {
            self.actions.push(WatchAction::Add(path.into(), WatchKind::Data));
        }
        let (_, node) = found?;
        if op == OpCode::GET_DATA {
            self.may_add(node.data_len())?;
            read.put_data(node, self.out);
        } else {
            read.tree.stat(node).encode(self.out);
        }
        Ok(())
    }

    fn list(&mut self, op: OpCode, request: &ListRequest<'_>) -> Result<(), Failure> {
        let (read, tree, path) = (self.read, self.read.tree, request.path.as_deref().unwrap_or_default());
        let (id, parent) = read.readable(path)?;
        let mut children: Vec<&Node> = Vec::new();
        if request.ephemeral.is_none() && !request.with_stats && !request.with_data {
            read.put_children(id, self.listings, self.out)?;
        } else {
            read.visit(parent.children().len());
            self.skipped += parent.children().len();
            let mut bytes = 0;
            for child in parent.children().iter().map(|child| tree.node(*child)) {
                // Filtering reveals whether a child is ephemeral, so it needs READ permission on the child, as its stat
                // and data do.
                read.permit(child, acl::READ)?;
                if request.ephemeral.is_none_or(|wanted| wanted == matches!(tree.owner(child), Owner::Session(_))) {
                    bytes += 4 + child.name_bytes().len() + usize::from(request.with_stats) * STAT_BYTES;
                    bytes += usize::from(request.with_data) * (4 + child.data_len());
                    self.may_add(bytes)?;
                    children.push(child);
                }
            }
            self.skipped -= children.len();
            self.out.reserve(bytes + STAT_BYTES + 12);
            put_length(self.out, children.len());
            children.iter().for_each(|child| put_text(self.out, child.name()));
        }
        if op != OpCode::GET_CHILDREN {
            tree.stat(parent).encode(self.out);
        }
        if op == OpCode::LIST_WITH_DATA {
            let [stats, data] = [request.with_stats, request.with_data].map(|is| if is { &children[..] } else { &[] });
            put_length(self.out, stats.len());
            stats.iter().for_each(|child| tree.stat(child).encode(self.out));
            put_length(self.out, data.len());
            data.iter().for_each(|child| child.data().encode(self.out));
        }
        if request.watch {
            self.actions.push(WatchAction::Add(path.into(), WatchKind::Child));
        }
        Ok(())
    }

    /// Lists a subtree breadth-first. At the limit in the request, the list simply ends. Exceeding the server's limit
    /// is an error, because the client would mistake a shortened list for the whole subtree.
    fn list_recursive(&mut self, request: &RecursiveRequest<'_>) -> Result<(), Failure> {
        let (read, top) = (self.read, request.path.as_deref().unwrap_or_default());
        let (_, node) = read.readable(top)?;
        let (top, count_at, mut count) = (top.trim_end_matches('/'), self.out.len(), 0);
        put_length(self.out, 0);
        // The znodes whose children are still to be listed, each with the range of `out` that holds its path relative
        // to `top`.
        let mut parents = VecDeque::from([(node, 0..0)]);
        'list: while let Some((parent, below)) = parents.pop_front() {
            for child in parent.children().iter().map(|child| read.tree.node(*child)) {
                if count == request.nodes_max {
                    break 'list;
                }
                let length = top.len() + below.len() + 1 + child.name_bytes().len();
                read.visit(1);
                if read.permit(child, acl::READ).is_err() {
                    self.skipped += 1;
                    continue;
                }
                self.may_add(4 + length)?;
                put_length(self.out, length);
                self.out.extend_from_slice(top.as_bytes());
                let below_at = self.out.len();
                self.out.extend_from_within(below.clone());
                self.out.push(b'/');
                self.out.extend_from_slice(child.name_bytes());
                count += 1;
                if !child.children().is_empty() {
                    parents.push_back((child, below_at..self.out.len()));
                }
            }
        }
        self.out[count_at..count_at + 4].copy_from_slice(&(count as u32).to_be_bytes());
        Ok(())
    }
}
