//! Where the reactor asks whether a request is served: budgets, rates, and access lists before the leader looks at them.
//! The decisions are in `guard` and `auth`.

use super::set_watches::is_set_watches;
use super::{Number, Reactor};
use crate::policy::guard::Rate;
use crate::state::tree::Tree;
use crate::telemetry::talkers::path_of;
use crate::wire::jute::{Decode, Reader};
use crate::wire::proto::acl::{self, Id};
use crate::wire::proto::records::{CreateRequest, SetAclRequest};
use crate::wire::proto::{Class, ErrorCode, OpCode, path};
use std::sync::Arc;

impl Reactor {
    /// Why a request is refused, if it is. What keeps a session alive, gets it back or ends it is always served.
    pub(super) fn refusal(&mut self, number: Number, op: OpCode, body: &[u8], now_ms: i64) -> Option<ErrorCode> {
        let settings = &self.settings;
        if !matches!(op.class(), Some(Class::Read | Class::Write)) || is_set_watches(op) {
            return None;
        }
        let refusal = if settings.budget.refuses(op, body, settings.field_max) {
            ErrorCode::QUOTA_EXCEEDED
        } else {
            let rate = settings.rates.as_ref().and_then(|_| self.connections.get(&number)?.rate.as_ref());
            let identity = rate.is_none_or(|rate| rate.admits(now_ms));
            let place = || {
                settings.prefix_rates.is_empty()
                    || path_of(op, body).is_none_or(|path| settings.prefix_rates.admit(path, now_ms))
            };
            if identity && place() {
                return None;
            }
            self.stats.refused_for_rate += 1;
            ErrorCode::THROTTLED_OP
        };
        self.stats.refused += 1;
        Some(refusal)
    }

    /// Whether a write is refused by the access lists as they are here (`ZooKeeperServer.authWriteRequest`). What comes
    /// behind a write of the same client, which may change them, is left to the leader; the original judges it all the same.
    pub(super) fn forbidden(&self, tree: &Tree, number: Number, op: OpCode, body: &[u8]) -> Option<ErrorCode> {
        let connection = self.connections.get(&number).filter(|connection| connection.writes_in_flight == 0)?;
        let mut reader = Reader::new(body, self.settings.field_max);
        let (permission, new_list) = match op {
            OpCode::CREATE | OpCode::CREATE2 => (acl::CREATE, Some(CreateRequest::decode(&mut reader).ok()?.acl)),
            OpCode::DELETE => (acl::DELETE, None),
            OpCode::SET_DATA => (acl::WRITE, None),
            OpCode::SET_ACL => (acl::ADMIN, Some(SetAclRequest::decode(&mut reader).ok()?.acl)),
            _ => return None,
        };
        let path = path_of(op, body)?;
        let of_parent = matches!(permission, acl::CREATE | acl::DELETE);
        let judged = if of_parent { path::split(path)?.0 } else { path };
        let (policy, identities) = (&self.settings.policy, &connection.identities);
        // A list that is none is refused as such, whoever sends it.
        if let Some(Err(flaw)) = new_list.map(|list| policy.fix_acl_with(&list, identities, self.has_key_scheme)) {
            return Some(flaw);
        }
        let acl = tree.indexed_acl(tree.get(judged)?.acl())?;
        (!acl.permits(policy, permission, identities)).then_some(ErrorCode::NO_AUTH)
    }

    /// The rate that binds a connection with these identities.
    pub(super) fn rate_of(&self, identities: &[Id]) -> Option<Arc<Rate>> {
        let rates = self.settings.rates.as_ref()?;
        let address = identities.iter().find(|id| id.scheme == "ip")?;
        rates.of(&format!("ip:{}", address.id), &self.names_of(identities))
    }
}
