//! The side that has a ticket and shows it. As Java's, it asks for no proof of the server: the server's offer is one, for it is
//! signed with a key that only who opens the ticket gets to see.

use super::der::{integer, message, no_flags, octets, principal, record, time};
use super::{Key, NO_LAYER, Refusal, Side, VERSION, frame};
use picky_krb::constants::gss_api::AP_REQ_TOKEN_ID;
use picky_krb::constants::key_usages::AP_REQ_AUTHENTICATOR;

/// The type of the name of a user or a program (`NT-PRINCIPAL`).
pub(super) const CLIENT: i64 = 1;
/// What GSSAPI has in the place of a checksum (RFC 4121, 4.1.1), and its type: no channel binding; messages can be signed.
const WISHES: (i64, [u8; 24]) = (0x8003, [16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x20, 0, 0, 0]);

/// The time and chance that one message needs.
pub struct Fresh {
    /// Microseconds since 1970.
    pub now_us: i64,
    /// Becomes a nonce or a sequence number.
    pub number: u32,
    /// Becomes a key.
    pub bytes: [u8; 32],
}

impl Fresh {
    /// The second, and the microsecond in it.
    pub(super) fn time(&self) -> (Vec<u8>, Vec<u8>) {
        (time(self.now_us.div_euclid(1_000_000)), integer(self.now_us.rem_euclid(1_000_000)))
    }

    /// Some take it for a signed one, and count on from it.
    pub(super) fn small_number(&self) -> u32 {
        self.number >> 2
    }
}

/// What a KDC has given.
#[derive(Clone)]
pub struct Ticket {
    /// Who has it, as `name@REALM`.
    pub(super) client: String,
    /// What it is for, as `name/host@REALM`.
    pub(super) service: String,
    /// As it came: only its service can read it.
    pub(super) sealed: Vec<u8>,
    pub(super) session: Key,
    /// When it ends, seconds since 1970.
    pub until_s: i64,
}

impl Ticket {
    pub(crate) fn new(client: String, service: String, sealed: Vec<u8>, session: Key, until_s: i64) -> Self {
        Ticket { client, service, sealed, session, until_s }
    }

    pub(crate) fn client(&self) -> &str {
        &self.client
    }

    /// For a ticket-granting ticket: the realm whose KDC accepts it.
    pub(crate) fn granting_realm(&self) -> Option<&str> {
        Some(self.service.strip_prefix("krbtgt/")?.rsplit_once('@')?.0)
    }

    /// AP-REQ: the ticket, and a proof for this use with a checksum of this type, and maybe a key and a sequence number.
    pub(super) fn show(
        &self,
        usage: i32,
        (kind, checksum): (i64, &[u8]),
        own: Option<&Initiator>,
        fresh: &Fresh,
    ) -> Result<Vec<u8>, Refusal> {
        let ((realm, name), (second, us)) = (principal(CLIENT, &self.client), fresh.time());
        let checksum = record(&[(0, &integer(kind)), (1, &octets(checksum))]);
        let own = own.map(|Initiator { key, sequence }| {
            (record(&[(0, &integer(key.kind)), (1, &octets(&key.bytes))]), integer((*sequence).into()))
        });
        let ((key, sequence), version) = (own.unwrap_or_default(), integer(VERSION));
        let proof = message(
            2,
            &[
                (0, &version),
                (1, &realm),
                (2, &name),
                (3, &checksum),
                (4, &us),
                (5, &second),
                (6, &key),
                (7, &sequence),
            ],
        );
        let proof = self.session.seal(usage, &proof)?;
        Ok(message(14, &[(0, &version), (1, &integer(14)), (2, &no_flags()), (3, &self.sealed), (4, &proof)]))
    }
}

/// An exchange that waits for the server's offer.
pub struct Initiator {
    key: Key,
    sequence: u32,
}

impl Initiator {
    /// With the first token.
    pub fn begin(ticket: &Ticket, fresh: &Fresh) -> Result<(Self, Vec<u8>), Refusal> {
        let bytes = fresh.bytes.get(..ticket.session.bytes.len()).ok_or(Refusal::Malformed)?.to_vec();
        let own = Initiator { key: Key { kind: ticket.session.kind, bytes }, sequence: fresh.small_number() };
        let request = ticket.show(AP_REQ_AUTHENTICATOR, (WISHES.0, &WISHES.1), Some(&own), fresh)?;
        Ok((own, frame(AP_REQ_TOKEN_ID, &request)))
    }

    /// The answer to the server's offer: no security layer, and no other name than that of the ticket.
    pub fn choose(&self, offer: &[u8]) -> Result<Vec<u8>, Refusal> {
        match self.key.unwrap(Side::Acceptor, offer)?[..] {
            [layers, _, _, _] if layers & 1 != 0 => self.key.wrap(Side::Initiator, self.sequence, &NO_LAYER),
            _ => Err(Refusal::Malformed),
        }
    }
}
