//! Authenticates connections. The reactor answers auth and SASL packets itself, without the member core.
//! `security::auth` checks the credentials and defines the permissions of an identity.

use crate::policy::guard::Rate;
use crate::reactor::read::{begin_reply, end_reply};
use crate::reactor::statistics::client_log::Topic;
use crate::reactor::{CloseReason, Confined, Connection, Number, Reactor, Settings, Turn};
use crate::security::auth::sasl::Step;
use crate::security::auth::{AuthOutcome, Policy, key};
use crate::state::tree::Tree;
use crate::telemetry::metrics;
use crate::wire::jute::{Decode, Encode, Reader};
use crate::wire::proto::acl::Id;
use crate::wire::proto::records::{AuthPacket, SaslToken};
use crate::wire::proto::{ErrorCode, OpCode};
use std::sync::Arc;

/// The identities of a connection, with the name, the rate limit and the scope that follow from them. Authentication
/// replaces it as a whole, and queued requests keep the identities that they were sent with.
#[derive(Debug)]
pub(in crate::reactor) struct Principal {
    ids: Arc<[Id]>,
    name: Arc<str>,
    rate: Option<Arc<Rate>>,
    confined: Option<Box<Confined>>,
    /// From this time on, a write puts these identities into the record of clients.
    pub(in crate::reactor) note_due_ms: i64,
}

impl Principal {
    pub(in crate::reactor) fn ids(&self) -> &Arc<[Id]> {
        &self.ids
    }

    /// The name for logs and top talkers. It contains neither the address nor a password digest.
    pub(in crate::reactor) fn name(&self) -> &str {
        &self.name
    }

    pub(in crate::reactor) fn rate(&self) -> Option<&Arc<Rate>> {
        self.rate.as_ref()
    }

    /// `None` if nothing confines the connection.
    pub(in crate::reactor) fn confined(&self) -> Option<&Confined> {
        self.confined.as_deref()
    }

    /// Whether a request needs the whole check of `confinement`.
    #[inline]
    pub(in crate::reactor) fn may_be_foreign(&mut self, op: OpCode, body: &[u8]) -> bool {
        self.confined.as_mut().is_some_and(|confined| !confined.is_own_read(op, body))
    }

    pub(in crate::reactor) fn find_scope(&mut self, settings: &Settings) {
        self.confined = settings.confinement.as_ref().and_then(|confinement| confinement.of(&self.ids));
    }

    pub(in crate::reactor) fn find_rate(&mut self, settings: &Settings) {
        self.rate = settings.rates.as_ref().and_then(|rates| {
            let address = self.ids.iter().find(|id| id.scheme == "ip")?;
            rates.of(&format!("ip:{}", address.id), &public_names(&settings.policy, &self.ids))
        });
    }
}

fn public_names(policy: &Policy, ids: &[Id]) -> Vec<String> {
    ids.iter().filter(|id| id.scheme != "ip").map(|id| policy.public_name(id)).collect()
}

impl Connection {
    /// The identities that the client has authenticated, without secrets.
    pub(crate) fn public_names(&self, policy: &Policy) -> Vec<String> {
        public_names(policy, self.identities())
    }
}

impl Reactor {
    pub(in crate::reactor) fn principal_of(&self, ids: Arc<[Id]>) -> Principal {
        let name = self.talkers.label(&public_names(&self.settings.policy, &ids));
        let mut principal = Principal { ids, name, rate: None, confined: None, note_due_ms: 0 };
        principal.find_scope(&self.settings);
        principal.find_rate(&self.settings);
        principal
    }

    fn add_identities(&mut self, number: Number, new: Vec<Id>) {
        let Some(connection) = self.connections.get(number) else { return };
        let principal = self.principal_of(connection.principal.ids.iter().cloned().chain(new).collect());
        let Some(connection) = self.connections.get_mut(number) else { return };
        // The load up to now is attributed to the previous name.
        self.talkers.collect(connection);
        connection.principal = principal;
    }

    pub(in crate::reactor) fn authenticate(
        &mut self,
        tree: &Tree,
        number: Number,
        xid: i32,
        body: &[u8],
        now_ms: i64,
        turn: &mut Turn,
    ) {
        let Some(connection) = self.connections.get(number) else { return };
        let packet = AuthPacket::decode(&mut Reader::new(body, self.settings.field_max));
        let Ok(AuthPacket { scheme, auth, .. }) = packet else {
            return self.disconnect(number, CloseReason::BadRequest, turn);
        };
        let policy = &self.settings.policy;
        let outcome = match scheme.as_deref() {
            Some(key::SCHEME) if self.settings.has_key_scheme => {
                key::authenticate(tree.get(key::NODE).and_then(|node| node.data()), auth, connection.principal.ids())
            }
            scheme => Some(policy.authenticate(scheme, auth, connection.remote.ip(), connection.principal.ids())),
        };
        let Some(outcome) = outcome else {
            return self.refuse_identity(number, xid, (key::SCHEME, &"wrong key"), now_ms, turn);
        };
        if scheme.as_deref() == Some("ensemble") {
            // The same metrics as in `EnsembleAuthenticationProvider`.
            let skips = auth.is_none_or(<[u8]>::is_empty) || policy.ensemble_names.is_none();
            match outcome {
                AuthOutcome::Accepted(_) if skips => self.readings.add(metrics::ENSEMBLE_AUTH_SKIP, 1),
                AuthOutcome::Accepted(_) => self.readings.add(metrics::ENSEMBLE_AUTH_SUCCESS, 1),
                AuthOutcome::WrongEnsemble => self.readings.add(metrics::ENSEMBLE_AUTH_FAIL, 1),
                AuthOutcome::Refused(_) => {}
            }
        }
        match outcome {
            AuthOutcome::Accepted(ids) => {
                let new: Vec<_> = ids.into_iter().filter(|id| !connection.principal.ids().contains(id)).collect();
                if !new.is_empty() {
                    self.add_identities(number, new);
                }
                // After a mere close, the client would reconnect at once.
                if self.is_blocked(number) {
                    return self.close_with_error(number, (xid, 0, ErrorCode::AUTH_FAILED), CloseReason::Blocked, turn);
                }
                let Some(connection) = self.connections.get_mut(number) else { return };
                connection.output.reply(xid, 0, ErrorCode::OK);
                connection.stats.sent += 1;
                self.stats.sent += 1;
                turn.flush.push(number);
            }
            AuthOutcome::Refused(why) => {
                self.refuse_identity(number, xid, (scheme.as_deref().unwrap_or("null"), &why), now_ms, turn);
            }
            AuthOutcome::WrongEnsemble => {
                self.stats.identities_refused += 1;
                if let Some(withheld) = self.log.pass(Topic::WrongEnsemble, now_ms) {
                    tracing::warn!(peer = %connection.remote, withheld, "closing the connection: the client expects another ensemble (ensembleAuthName)");
                }
                self.disconnect(number, CloseReason::AuthFailed, turn);
            }
        }
    }

    fn refuse_identity(
        &mut self,
        number: Number,
        xid: i32,
        (scheme, why): (&str, &dyn std::fmt::Display),
        now_ms: i64,
        turn: &mut Turn,
    ) {
        self.stats.identities_refused += 1;
        if let Some(connection) = self.connections.get(number)
            && let Some(withheld) = self.log.pass(Topic::AuthFailed, now_ms)
        {
            tracing::warn!(peer = %connection.remote, scheme, %why, withheld, "authentication failed");
        }
        self.close_with_error(number, (xid, 0, ErrorCode::AUTH_FAILED), CloseReason::AuthFailed, turn);
    }

    pub(in crate::reactor) fn sasl(&mut self, number: Number, xid: i32, body: &[u8], now_ms: i64, turn: &mut Turn) {
        let Some(connection) = self.connections.get_mut(number) else { return };
        // Apache ZooKeeper throws an exception on a null token, and closes the connection.
        let packet = SaslToken::decode(&mut Reader::new(body, self.settings.field_max));
        let Ok(SaslToken { token: Some(token) }) = packet else {
            return self.disconnect(number, CloseReason::BadRequest, turn);
        };
        // Without a SASL configuration, Apache ZooKeeper replies with a null token and adds no identity.
        let Some(logins) = self.settings.sasl.clone() else { return self.send_token(number, xid, None, turn) };
        match logins.receive(&mut connection.sasl, token, [u64::from(self.id), number]) {
            Ok(Step::Challenge(challenge)) => self.send_token(number, xid, Some(&challenge), turn),
            Ok(Step::Proven(last, user)) => {
                let ids = self.settings.policy.sasl_ids(&user);
                let new: Vec<_> = ids.into_iter().filter(|id| !connection.principal.ids().contains(id)).collect();
                self.add_identities(number, new);
                if self.is_blocked(number) {
                    self.put_token(number, xid, ErrorCode::AUTH_FAILED, None);
                    return self.flush_and_close(number, CloseReason::Blocked, turn);
                }
                self.send_token(number, xid, last.as_deref(), turn);
                turn.sasl_logins.push((number, user));
            }
            Err(why) => {
                self.stats.identities_refused += 1;
                if let Some(withheld) = self.log.pass(Topic::SaslFailed, now_ms) {
                    tracing::warn!(peer = %connection.remote, %why, withheld, "SASL authentication failed");
                }
                let required = self.settings.policy.requires_sasl();
                if logins.tolerant && !required {
                    return self.send_token(number, xid, None, turn);
                }
                let error = if required { ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH } else { ErrorCode::AUTH_FAILED };
                self.put_token(number, xid, error, None);
                self.flush_and_close(number, CloseReason::AuthFailed, turn);
            }
        }
    }

    /// Closes a connection whose SASL user is at `maxClientCnxns`. The client still gets the end of its exchange, and
    /// then tries another member. After a failed or broken exchange, it would give up for good.
    pub(crate) fn close_over_limit(&mut self, number: Number, user: &str, now_ms: i64, turn: &mut Turn) {
        let Some(connection) = self.connections.get(number) else { return };
        if let Some(withheld) = self.log.pass(Topic::TooManyConnections, now_ms) {
            let from = connection.remote.ip();
            tracing::warn!(user, withheld, "Too many connections from {from} (maxClientCnxns): closing the new one");
        }

        self.readings.add(metrics::CONNECTION_REJECTED, 1);
        self.flush_and_close(number, CloseReason::TooManyConnections, turn);
    }

    fn send_token(&mut self, number: Number, xid: i32, token: Option<&[u8]>, turn: &mut Turn) {
        self.put_token(number, xid, ErrorCode::OK, token);
        turn.flush.push(number);
    }

    fn put_token(&mut self, number: Number, xid: i32, error: ErrorCode, token: Option<&[u8]>) {
        let Some(connection) = self.connections.get_mut(number) else { return };
        let out = connection.output.end();
        let frame = begin_reply(out, xid, 0, error);
        SaslToken { token }.encode(out);
        end_reply(out, frame);
        connection.stats.sent += 1;
        self.stats.sent += 1;
    }
}
