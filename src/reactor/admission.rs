//! Admission checks for a request: the memory and disk budgets, the rate limits, and the eager ACL check. The rules
//! themselves are in `policy::guard` and `security::auth`.

use super::set_watches::is_set_watches;
use super::{Number, Reactor};
use crate::state::tree::Tree;
use crate::telemetry::talkers::path_of;
use crate::wire::jute::{Decode, Reader};
use crate::wire::proto::acl;
use crate::wire::proto::records::{CreateRequest, SetAclRequest};
use crate::wire::proto::{Class, ErrorCode, OpCode, path};

impl Reactor {
    /// The error for a request that exceeds a budget or a rate limit. Pings, setWatches and closeSession are always
    /// served, so that a client can keep, resume and close its session.
    pub(super) fn refusal(&mut self, number: Number, op: OpCode, body: &[u8], now_ms: i64) -> Option<ErrorCode> {
        let settings = &self.settings;
        if !matches!(op.class(), Some(Class::Read | Class::Write)) || is_set_watches(op) {
            return None;
        }
        let refusal = if settings.budget.refuses(op, body, settings.field_max) {
            ErrorCode::QUOTA_EXCEEDED
        } else {
            let rate = settings.rates.as_ref().and_then(|_| self.connections.get(number)?.principal.rate());
            let identity = rate.is_none_or(|rate| rate.admits(now_ms));
            let prefix = || {
                settings.prefix_rates.is_empty()
                    || path_of(op, body).is_none_or(|path| settings.prefix_rates.admit(path, now_ms))
            };
            if identity && prefix() {
                return None;
            }
            self.stats.refused_for_rate += 1;
            ErrorCode::THROTTLED_OP
        };
        self.stats.refused += 1;
        Some(refusal)
    }

    /// The error for a write that the ACLs in the local tree forbid (`ZooKeeperServer.authWriteRequest`). Unlike in
    /// Apache ZooKeeper, the check is left to the leader while the client has a write in flight, which may change the
    /// ACLs.
    pub(super) fn eager_acl_error(&self, tree: &Tree, number: Number, op: OpCode, body: &[u8]) -> Option<ErrorCode> {
        let connection = self.connections.get(number).filter(|connection| !connection.queue.has_writes())?;
        let mut reader = Reader::new(body, self.settings.field_max);
        let (permission, new_acl) = match op {
            OpCode::CREATE | OpCode::CREATE2 => (acl::CREATE, Some(CreateRequest::decode(&mut reader).ok()?.acl)),
            OpCode::DELETE => (acl::DELETE, None),
            OpCode::SET_DATA => (acl::WRITE, None),
            OpCode::SET_ACL => (acl::ADMIN, Some(SetAclRequest::decode(&mut reader).ok()?.acl)),
            _ => return None,
        };
        let path = path_of(op, body)?;
        let of_parent = matches!(permission, acl::CREATE | acl::DELETE);
        let checked = if of_parent { path::split(path)?.0 } else { path };
        let (policy, identities) = (&self.settings.policy, connection.principal.ids());
        // An invalid ACL is reported before any missing permission.
        if let Some(Err(error)) = new_acl.map(|list| policy.fix_acl_with(&list, identities, self.has_key_scheme)) {
            return Some(error);
        }
        let acl = tree.indexed_acl(tree.get(checked)?.acl())?;
        (!acl.permits(policy, permission, identities)).then_some(ErrorCode::NO_AUTH)
    }
}
