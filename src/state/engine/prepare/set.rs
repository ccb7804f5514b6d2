//! setData, setACL, and check, which changes nothing and occurs only inside a multi.

use super::fatal_to_java::is_fatal_to_set;
use super::{AclOf, Engine, NodeView, Refusal, TxnContext, next_version, validate_quota_text};
use crate::wire::proto::records::{PathVersionRequest, SetAclRequest, SetDataRequest};
use crate::wire::proto::txn::Txn;
use crate::wire::proto::{ErrorCode, OpCode, acl, path};

impl Engine {
    pub(super) fn set_data(
        &mut self,
        at: &TxnContext<'_>,
        request: &SetDataRequest<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        self.check_session(&at.request)?;
        let (full, node) = self.existing(at, request.path.as_deref())?;
        self.permit(at, &node, acl::WRITE)?;
        if is_fatal_to_set(full, request.data) {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let data_len = request.data.map_or(0, <[u8]>::len);
        validate_quota_text(full, request.data)?;
        self.within_quota(at, full, 0, data_len as i64 - node.data_len as i64)?;
        let version = next_version(node.stat.version, request.version)?;
        let mut after = node.clone();
        after.stat.version = version;
        after.stat.mzxid = at.zxid.0;
        after.stat.mtime = at.request.time_ms;
        after.digest = self.node_digest(if full == "/" { "" } else { full }, request.data, &after.stat);
        after.data_len = data_len;
        self.outstanding.put_resolved(at.zxid, &node);
        self.put(at, full, Some(&node), Some(after));
        Txn::SetData { path: Some(full.into()), data: request.data, version }.encode(OpCode::SET_DATA, out);
        Ok(())
    }

    pub(super) fn set_acl(
        &mut self,
        at: &TxnContext<'_>,
        request: &SetAclRequest<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        self.check_session(&at.request)?;
        let full = valid(request.path.as_deref())?;
        let list = self.rules.policy.fix_acl_with(&request.acl, at.request.identities, self.has_key_scheme)?;
        let node = self.node(at, full)?;
        self.permit(at, &node, acl::ADMIN)?;
        let version = next_version(node.stat.aversion, request.version)?;
        let mut after = node.clone();
        after.stat.aversion = version;
        after.acl = AclOf::pending(&list);
        let start = out.len();
        Txn::SetAcl { path: Some(full.into()), acl: Some(list), version }.encode(OpCode::SET_ACL, out);
        self.within_record(at, out.len() - start)?;
        self.put_stat(at, full, &node, after);
        Ok(())
    }

    pub(super) fn check(
        &mut self,
        at: &TxnContext<'_>,
        request: &PathVersionRequest<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        self.check_session(&at.request)?;
        let (full, node) = self.existing(at, request.path.as_deref())?;
        self.permit(at, &node, acl::READ)?;
        let version = next_version(node.stat.version, request.version)?;
        Txn::Check { path: Some(full.into()), version }.encode(OpCode::CHECK, out);
        Ok(())
    }
}

impl Engine {
    /// Looks up a node. The path is validated only on a miss, because an existing node has a valid path. The exception
    /// is the empty path, which would find the root.
    pub(super) fn existing<'p>(
        &self,
        at: &TxnContext<'_>,
        path: Option<&'p str>,
    ) -> Result<(&'p str, NodeView), Refusal> {
        let full = path.filter(|full| !full.is_empty()).ok_or(ErrorCode::BAD_ARGUMENTS)?;
        match self.node(at, full) {
            Ok(node) => Ok((full, node)),
            Err(missing) => valid(path).and(Err(missing)),
        }
    }
}

fn valid(full: Option<&str>) -> Result<&str, Refusal> {
    full.filter(|full| path::is_valid(full)).ok_or(ErrorCode::BAD_ARGUMENTS)
}
