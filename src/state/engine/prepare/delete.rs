//! delete and deleteContainer, the latter only for the server's own reaper.

use super::fatal_to_java::is_fatal_to_delete;
use super::{Engine, NodeView, Refusal, TxnContext, next_version};
use crate::state::tree::Owner;
use crate::wire::proto::records::PathVersionRequest;
use crate::wire::proto::txn::Txn;
use crate::wire::proto::{ErrorCode, OpCode, acl, path};

impl Engine {
    pub(super) fn delete(
        &mut self,
        at: &TxnContext<'_>,
        request: &PathVersionRequest<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        self.check_session(&at.request)?;
        let full = request.path.as_deref().ok_or(ErrorCode::MARSHALLING_ERROR)?;
        let (parent_path, _) = deletable(full)?;
        let parent = self.node(at, parent_path)?;
        self.permit(at, &parent, acl::DELETE)?;
        let node = self.node(at, full)?;
        next_version(node.stat.version, request.version)?;
        if node.children > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }
        self.put_stat(at, parent_path, &parent, with_fewer_children(at, &parent, 1));
        self.put(at, full, Some(&node), None);
        Txn::Delete { path: Some(full.into()) }.encode(OpCode::DELETE, out);
        Ok(())
    }

    /// Checks the conditions again, because the node may have changed since the reaper selected it.
    pub(super) fn delete_container(
        &mut self,
        at: &TxnContext<'_>,
        full: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        let full = full.ok_or(ErrorCode::MARSHALLING_ERROR)?;
        deletable(full)?;
        let node = self.node(at, full)?;
        if node.children > 0 {
            return Err(ErrorCode::NOT_EMPTY);
        }
        match self.rules.owners.owner(node.stat.ephemeral_owner) {
            Owner::Container => {}
            Owner::Ttl(ttl_ms) if at.request.time_ms - node.stat.mtime > ttl_ms => {}
            // The node was replaced or modified meanwhile. Java deletes it regardless.
            _ => return Err(ErrorCode::BAD_VERSION),
        }
        self.put_deleted(at, full);
        Txn::Delete { path: Some(full.into()) }.encode(OpCode::DELETE_CONTAINER, out);
        Ok(())
    }

    /// Records the deletion of a node and the change to its parent.
    pub(super) fn put_deleted(&mut self, at: &TxnContext<'_>, full: &str) {
        if let Some((parent_path, _)) = path::split(full) {
            self.put_fewer_children(at, parent_path, 1);
        }
        let node = self.node(at, full).ok();
        self.put(at, full, node.as_ref(), None);
    }

    pub(super) fn put_fewer_children(&mut self, at: &TxnContext<'_>, parent_path: &str, count: i64) {
        if let Ok(parent) = self.node(at, parent_path) {
            self.put_stat(at, parent_path, &parent, with_fewer_children(at, &parent, count));
        }
    }
}

fn with_fewer_children(at: &TxnContext<'_>, parent: &NodeView, count: i64) -> NodeView {
    let mut after = parent.clone();
    after.children -= count;
    after.stat.pzxid = at.zxid.0;
    after
}

/// No syntax check beyond this: a malformed path simply does not exist.
pub(super) fn deletable(full: &str) -> Result<(&str, &str), Refusal> {
    let special = matches!(full, "/" | path::ZOOKEEPER | path::QUOTA | path::CONFIG) || is_fatal_to_delete(full);
    path::split(full).filter(|_| !special && !full.contains('\0')).ok_or(ErrorCode::BAD_ARGUMENTS)
}
