//! Who a connection is: the packets auth and sasl, which the reactor answers itself. What an identity may do is decided in
//! `auth`.

use super::read::{begin_reply, end_reply};
use super::{Number, Reactor, Turn};
use crate::security::auth::sasl::Step;
use crate::security::auth::{AuthOutcome, key};
use crate::state::tree::Tree;
use crate::telemetry::metrics;
use crate::wire::jute::{Decode, Encode, Reader};
use crate::wire::proto::ErrorCode;
use crate::wire::proto::records::{AuthPacket, SaslToken};

impl Reactor {
    pub(super) fn authenticate(
        &mut self,
        tree: &Tree,
        number: Number,
        xid: i32,
        body: &[u8],
        now_ms: i64,
        turn: &mut Turn,
    ) {
        let Some(connection) = self.connections.get(&number) else { return };
        let packet = AuthPacket::decode(&mut Reader::new(body, self.settings.field_max));
        let Ok(AuthPacket { scheme, auth, .. }) = packet else { return self.hang_up(number, turn) };
        let policy = &self.settings.policy;
        let outcome = match scheme.as_deref() {
            Some(key::SCHEME) if self.has_key_scheme => {
                key::authenticate(tree.get(key::NODE).and_then(|node| node.data()), auth, &connection.identities)
            }
            scheme => Some(policy.authenticate(scheme, auth, connection.remote.ip(), &connection.identities)),
        };
        let Some(outcome) = outcome else {
            return self.refuse_identity(number, xid, (key::SCHEME, &"wrong key"), now_ms, turn);
        };
        if scheme.as_deref() == Some("ensemble") {
            // As `EnsembleAuthenticationProvider` does.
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
                let new: Vec<_> = ids.into_iter().filter(|id| !connection.identities.contains(id)).collect();
                if !new.is_empty() {
                    self.identify(number, new);
                }
                let Some(connection) = self.connections.get_mut(&number) else { return };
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
                if let Some(withheld) = self.complaints.ensemble.pass(now_ms) {
                    tracing::warn!(peer = %connection.remote, withheld, "closing the connection: the client expects another ensemble (ensembleAuthName)");
                }
                self.hang_up(number, turn);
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
        if let Some(connection) = self.connections.get(&number)
            && let Some(withheld) = self.complaints.identity.pass(now_ms)
        {
            tracing::warn!(peer = %connection.remote, scheme, %why, withheld, "authentication failed");
        }
        self.last_words(number, xid, 0, ErrorCode::AUTH_FAILED, turn);
    }

    pub(super) fn sasl(&mut self, number: Number, xid: i32, body: &[u8], now_ms: i64, turn: &mut Turn) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        // Java trips over a null token, and closes.
        let packet = SaslToken::decode(&mut Reader::new(body, self.settings.field_max));
        let Ok(SaslToken { token: Some(token) }) = packet else { return self.hang_up(number, turn) };
        // Without logins the original answers every token with none, and nothing is proven.
        let Some(logins) = self.settings.sasl.clone() else { return self.say_token(number, xid, None, turn) };
        match logins.receive(&mut connection.sasl, token, [u64::from(self.id), number]) {
            Ok(Step::Challenge(challenge)) => self.say_token(number, xid, Some(&challenge), turn),
            Ok(Step::Proven(last, user)) => {
                let ids = self.settings.policy.sasl_ids(&user);
                let new: Vec<_> = ids.into_iter().filter(|id| !connection.identities.contains(id)).collect();
                self.identify(number, new);
                self.say_token(number, xid, last.as_deref(), turn);
            }
            Err(why) => {
                self.stats.identities_refused += 1;
                if let Some(withheld) = self.complaints.sasl.pass(now_ms) {
                    tracing::warn!(peer = %connection.remote, %why, withheld, "SASL authentication failed");
                }
                let required = self.settings.policy.requires_sasl();
                if logins.tolerant && !required {
                    return self.say_token(number, xid, None, turn);
                }
                let error = if required { ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH } else { ErrorCode::AUTH_FAILED };
                self.put_token(number, xid, error, None);
                self.end_behind_output(number, turn);
            }
        }
    }

    fn say_token(&mut self, number: Number, xid: i32, token: Option<&[u8]>, turn: &mut Turn) {
        self.put_token(number, xid, ErrorCode::OK, token);
        turn.flush.push(number);
    }

    fn put_token(&mut self, number: Number, xid: i32, error: ErrorCode, token: Option<&[u8]>) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        let out = connection.output.end();
        let frame = begin_reply(out, xid, 0, error);
        SaslToken { token }.encode(out);
        end_reply(out, frame);
        connection.stats.sent += 1;
        self.stats.sent += 1;
    }
}
