//! SASL with Kerberos (GSSAPI: RFC 4752): a ticket and the proof of who sends it (RFC 4120), then the agreement on no security
//! layer (RFC 4121). Here is the side that accepts; `initiator` is the other one, and `kdc` how it comes by its tickets.

mod ciphers;
mod der;
pub(crate) mod fuzz;
mod initiator;
mod kdc;
mod rc4_hmac;

pub use initiator::{Fresh, Initiator, Ticket};
pub use kdc::{Denial, Request};

use crate::security::auth::digest_md5::same;
use crate::security::auth::sasl::Refusal;
use ciphers::Cipher;
use der::{Fields, application, content, integer, message, number, octets, record, tagged, untagged};
use picky_krb::constants::gss_api::{AP_REP_TOKEN_ID, AP_REQ_TOKEN_ID, WRAP_TOKEN_ID};
use picky_krb::constants::key_usages::{ACCEPTOR_SEAL, AP_REP_ENC, AP_REQ_AUTHENTICATOR, INITIATOR_SEAL, TICKET_REP};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::sync::Arc;

/// Seconds by which the clocks of both sides may differ (`clockskew` of krb5.conf, where nothing is said).
pub const SKEW_S: i64 = 300;
/// The AES encryption types, in the order in which MIT's library and Java's ask for them.
pub(crate) const AES_ENCTYPES: [i64; 4] = [18, 17, 20, 19];
/// The encryption type rc4-hmac.
pub(crate) const RC4_HMAC: i64 = 23;
/// All supported encryption types.
pub(crate) const ALL_ENCTYPES: &[i64] = &[18, 17, 20, 19, RC4_HMAC];
const UNSUPPORTED_ENCTYPE: Refusal = Refusal::Kerberos(
    "the ticket has an encryption type that is unsupported or not in permitted_enctypes of krb5.conf: give the service AES \
     keys, or set allow_weak_crypto = true for RC4",
);
/// The mechanism Kerberos: 1.2.840.113554.1.2.2, as an encoded identifier.
const MECHANISM: &[u8] = &[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2];
/// Of Kerberos.
const VERSION: i64 = 5;
/// Bytes of the header of a wrapped message.
const HEADER: usize = 16;
/// No security layer, as a server offers it and as a client chooses it.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// A key of a service, shared with the KDC.
#[derive(Clone, PartialEq, Eq)]
pub struct Key {
    /// Its type, as Kerberos numbers them.
    pub kind: i64,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

/// What an exchange needs to know.
pub trait Surroundings: Send + Sync {
    /// The keys that tickets may be for, as they are now.
    fn keys(&self) -> Arc<[Key]>;
    /// Seconds since 1970.
    fn now_s(&self) -> i64;
    /// Whether this proof has never come before; it has from here on. To be remembered for twice the clock skew.
    fn is_new(&self, proof: [u8; 32]) -> bool;

    /// Seconds by which the clocks of both sides may differ.
    fn skew_s(&self) -> i64 {
        SKEW_S
    }

    /// Whether tickets and session keys may have this encryption type.
    fn permits(&self, kind: i64) -> bool {
        AES_ENCTYPES.contains(&kind)
    }
}

/// An exchange whose client is known.
#[derive(Clone, PartialEq, Eq)]
pub struct Context {
    /// Who it is, as `name@REALM`.
    pub client: String,
    key: Key,
    sequence: u32,
    /// The layers were offered.
    offered: bool,
}

/// Shows no key.
impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("client", &self.client).finish_non_exhaustive()
    }
}

/// A client's first token. Returns what to answer.
pub fn accept(token: &[u8], world: &dyn Surroundings) -> Result<(Context, Vec<u8>), Refusal> {
    read(token, world)?.ok_or(Refusal::Malformed)
}

/// `None` where the token is not what it should be.
fn read(token: &[u8], world: &dyn Surroundings) -> Result<Option<(Context, Vec<u8>)>, Refusal> {
    let Some(request) = framed(AP_REQ_TOKEN_ID, token).and_then(|message| application(message, 14)) else {
        return Ok(None);
    };
    let Some(sealed) = request.get(3).and_then(|ticket| application(ticket, 1)).and_then(|ticket| ticket.within(3))
    else {
        return Ok(None);
    };
    let ticket = open_ticket(&sealed, world)?;
    let Some(ticket) = application(&ticket, 3) else { return Ok(None) };
    let Some(session) = ticket.within(1).and_then(|key| key.key()) else { return Ok(None) };
    let Some(proof) = request.within(4).and_then(|sealed| sealed.get(2)).and_then(content) else { return Ok(None) };
    let opened = cipher_of(session.kind)?.open(&session.bytes, AP_REQ_AUTHENTICATOR, proof).ok_or(Refusal::Unproven)?;
    let Some(said) = application(&opened, 2) else { return Ok(None) };
    let (Some(client), Some(also)) = (ticket.name(2, 3), said.name(1, 2)) else { return Ok(None) };
    let (Some(until), Some(made)) = (ticket.time(7), said.time(5)) else { return Ok(None) };
    let (from, now_s, skew_s) = (ticket.time(6).or(ticket.time(5)).unwrap_or(0), world.now_s(), world.skew_s());
    // The KDC has yet to say whether it holds, when its time comes.
    if ticket.get(0).and_then(content).and_then(|flags| flags.get(1)).is_none_or(|flags| flags & 1 != 0) {
        return Err(Refusal::Kerberos("the ticket is postdated, and was not validated"));
    }
    if client != also {
        return Err(Refusal::Unproven);
    }
    if (now_s - made).abs() > skew_s {
        return Err(Refusal::Kerberos(
            "the clocks of client and server differ by more than clockskew of krb5.conf (default: five minutes)",
        ));
    }
    if now_s > until + skew_s || now_s < from - skew_s {
        return Err(Refusal::Kerberos("the ticket has expired or is not yet valid"));
    }
    if !world.is_new(Sha256::digest(proof).into()) {
        return Err(Refusal::Kerberos("the authenticator is a replay"));
    }
    // Options of the request, and flags behind the channel binding in what GSSAPI calls a checksum: who asks for a proof of the server.
    let asks_in_options =
        request.get(2).and_then(content).is_some_and(|options| options.get(1).is_some_and(|byte| byte & 0x20 != 0));
    let checksum = said.within(3).and_then(|checksum| checksum.get(1)).and_then(content);
    let asks = asks_in_options || checksum.is_some_and(|checksum| checksum.get(20).is_some_and(|flags| flags & 2 != 0));
    let sequence = said.get(7).and_then(number).unwrap_or(0) as u32;
    let own = said.within(6).and_then(|key| key.key());
    if !own.iter().chain([&session]).all(|key| world.permits(key.kind)) {
        return Err(UNSUPPORTED_ENCTYPE);
    }
    let mut context = Context { client, key: own.unwrap_or_else(|| session.clone()), sequence, offered: false };
    let (Some(at), Some(us)) = (said.get(5), said.get(4)) else { return Ok(None) };
    let answer = if asks { prove(&session, at, us, sequence)? } else { context.offer()? };
    Ok(Some((context, answer)))
}

impl Context {
    /// Another token of the client. `None` when it has agreed to everything.
    pub fn receive(&mut self, token: &[u8]) -> Result<Option<Vec<u8>>, Refusal> {
        if !self.offered {
            return if token.is_empty() { self.offer().map(Some) } else { Err(Refusal::Malformed) };
        }
        let choice = self.key.unwrap(Side::Initiator, token)?;
        match choice.split_first_chunk::<4>() {
            // The last three bytes are the longest message that the client would take, which does not matter without a layer.
            // Active Directory ignores the case of names.
            Some(([1, ..], id)) if id.is_empty() || id.eq_ignore_ascii_case(self.client.as_bytes()) => Ok(None),
            Some(([1, ..], _)) => Err(Refusal::OTHER_IDENTITY),
            Some(_) => Err(Refusal::Kerberos(
                "the client requests SASL integrity or confidentiality, which is not supported; use TLS",
            )),
            None => Err(Refusal::Malformed),
        }
    }

    fn offer(&mut self) -> Result<Vec<u8>, Refusal> {
        self.offered = true;
        self.key.wrap(Side::Acceptor, self.sequence, &NO_LAYER)
    }
}

/// Who sends a wrapped message; its flags say so.
#[derive(Clone, Copy)]
enum Side {
    Initiator = 0,
    Acceptor = 1,
}

impl Key {
    /// `EncryptedData` of a text, for this use.
    fn seal(&self, usage: i32, text: &[u8]) -> Result<Vec<u8>, Refusal> {
        let sealed = cipher_of(self.kind)?.seal(&self.bytes, usage, text).ok_or(Refusal::Malformed)?;
        Ok(record(&[(0, &integer(self.kind)), (2, &octets(&sealed))]))
    }

    /// A message that is signed, and not sealed.
    fn wrap(&self, side: Side, sequence: u32, text: &[u8]) -> Result<Vec<u8>, Refusal> {
        if self.kind == RC4_HMAC {
            return Ok(rc4_hmac::wrap(&self.bytes, side, sequence, text));
        }
        let mut header = [0; HEADER];
        (header[..2]).copy_from_slice(&WRAP_TOKEN_ID);
        (header[2], header[3]) = (side as u8, 0xff);
        header[12..].copy_from_slice(&sequence.to_be_bytes());
        let signature = self.sign(side, text, header)?;
        header[5] = signature.len() as u8;
        Ok([&header[..], text, &signature].concat())
    }

    fn unwrap(&self, side: Side, token: &[u8]) -> Result<Vec<u8>, Refusal> {
        if self.kind == RC4_HMAC {
            return rc4_hmac::unwrap(&self.bytes, side, token).ok_or(Refusal::Malformed);
        }
        let (header, body) = token.split_first_chunk::<HEADER>().ok_or(Refusal::Malformed)?;
        let (signed, turned) = (u16::from_be_bytes([header[4], header[5]]), u16::from_be_bytes([header[6], header[7]]));
        let (mut body, signed) = (body.to_vec(), usize::from(signed));
        // From that side, and neither sealed nor with a key of the acceptor's.
        if header[..2] != WRAP_TOKEN_ID || header[2] != side as u8 || body.len() < signed || body.is_empty() {
            return Err(Refusal::Malformed);
        }
        let turned = usize::from(turned) % body.len();
        body.rotate_left(turned);
        let signature = body.split_off(body.len() - signed);
        let mut header = *header;
        header[4..8].fill(0);
        if !same(&self.sign(side, &body, header)?, &signature) {
            return Err(Refusal::Unproven);
        }
        Ok(body)
    }

    fn sign(&self, side: Side, text: &[u8], header: [u8; HEADER]) -> Result<Vec<u8>, Refusal> {
        let usage = match side {
            Side::Initiator => INITIATOR_SEAL,
            Side::Acceptor => ACCEPTOR_SEAL,
        };
        cipher_of(self.kind)?.sign(&self.bytes, usage, &[text, &header].concat()).ok_or(Refusal::Malformed)
    }
}

/// What only a key of the service opens.
fn open_ticket(sealed: &Fields<'_>, world: &dyn Surroundings) -> Result<Vec<u8>, Refusal> {
    let (Some(kind), Some(text)) = (sealed.get(0).and_then(number), sealed.get(2).and_then(content)) else {
        return Err(Refusal::Malformed);
    };
    let (cipher, keys) = (Cipher::of(kind).filter(|_| world.permits(kind)).ok_or(UNSUPPORTED_ENCTYPE)?, world.keys());
    let fitting = keys.iter().filter(|key| key.kind == kind);
    let opened = fitting.filter_map(|key| cipher.open(&key.bytes, TICKET_REP, text)).next();
    opened.ok_or(Refusal::Kerberos(
        "no key in the keytab decrypts the ticket: it is for another service, or the KDC has newer keys than the keytab",
    ))
}

fn cipher_of(kind: i64) -> Result<Cipher, Refusal> {
    Cipher::of(kind).ok_or(UNSUPPORTED_ENCTYPE)
}

/// AP-REP: only who has opened the ticket can say when the client made its proof.
fn prove(session: &Key, at: &[u8], us: &[u8], sequence: u32) -> Result<Vec<u8>, Refusal> {
    let sealed = session.seal(AP_REP_ENC, &message(27, &[(0, at), (1, us), (3, &integer(sequence.into()))]))?;
    Ok(frame(AP_REP_TOKEN_ID, &message(15, &[(0, &integer(VERSION)), (1, &integer(15)), (2, &sealed)])))
}

/// A token of the mechanism.
fn frame(kind: [u8; 2], message: &[u8]) -> Vec<u8> {
    tagged(0, &[MECHANISM, &kind, message].concat())
}

/// The message in a token of the mechanism.
fn framed(kind: [u8; 2], token: &[u8]) -> Option<&[u8]> {
    untagged(token, 0)?.strip_prefix(MECHANISM)?.strip_prefix(&kind)
}

#[cfg(test)]
mod tests;
