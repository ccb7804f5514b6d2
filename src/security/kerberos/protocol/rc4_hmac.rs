//! The encryption type rc4-hmac of Active Directory, and its GSSAPI tokens (RFC 4757). It is weak: krb5.conf must allow
//! it.

use super::ciphers::mac;
use super::{Side, frame, framed};
use crate::security::mechanism::same;
use md5::{Digest as _, Md5};
use rc4::{KeyInit, Rc4, StreamCipher};

const CHECKSUM: usize = 16;
const CONFOUNDER: usize = 8;
const WRAP_TOKEN_ID: [u8; 2] = [2, 1];
/// The bytes after the token id: signed with HMAC, not encrypted, and two filler bytes.
const ALGORITHMS: [u8; 6] = [0x11, 0, 0xff, 0xff, 0xff, 0xff];
const WRAP_USAGE: i32 = 13;

/// Translates a key usage to the message type of RFC 4757.
fn salt(usage: i32) -> [u8; 4] {
    // An AS-REP uses the same number as a TGS-REP.
    i32::to_le_bytes(if usage == 3 { 8 } else { usage })
}

fn rc4(key: &[u8], bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    Rc4::new_from_slice(key).expect("the key is an MD5 hash").apply_keystream(&mut bytes);
    bytes
}

pub(super) fn encrypt(key: &[u8], usage: i32, text: &[u8]) -> Vec<u8> {
    let key = mac::<Md5>(key, &[&salt(usage)]);
    // A random confounder would hide that two plaintexts are equal. Ours contain the time and never repeat, so the
    // confounder can be derived.
    let text = [&mac::<Md5>(&key, &[b"confounder", text])[..CONFOUNDER], text].concat();
    let checksum = mac::<Md5>(&key, &[&text]);
    [&checksum[..], &rc4(&mac::<Md5>(&key, &[&checksum]), &text)].concat()
}

pub(super) fn decrypt(key: &[u8], usage: i32, encrypted: &[u8]) -> Option<Vec<u8>> {
    let (key, (checksum, encrypted)) = (mac::<Md5>(key, &[&salt(usage)]), encrypted.split_at_checked(CHECKSUM)?);
    let text = rc4(&mac::<Md5>(&key, &[checksum]), encrypted);
    text.get(CONFOUNDER..).filter(|_| same(&mac::<Md5>(&key, &[&text]), checksum)).map(<[u8]>::to_vec)
}

pub(super) fn sign(key: &[u8], usage: i32, text: &[u8]) -> Vec<u8> {
    let hash = Md5::new().chain_update(salt(usage)).chain_update(text).finalize();
    mac::<Md5>(&mac::<Md5>(key, &[b"signaturekey\0"]), &[&hash[..]])
}

/// The checksum of a token's body, and the key that encrypts its sequence number.
fn protection(key: &[u8], body: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let checksum = sign(key, WRAP_USAGE, &[&WRAP_TOKEN_ID[..], &ALGORITHMS, body].concat())[..8].to_vec();
    let sequence_key = mac::<Md5>(&mac::<Md5>(key, &[&[0; 4]]), &[&checksum]);
    (checksum, sequence_key)
}

fn direction(side: Side) -> [u8; 4] {
    match side {
        Side::Initiator => [0; 4],
        Side::Acceptor => [0xff; 4],
    }
}

/// A token that is signed and not encrypted. Its body is a confounder, the text and one byte of padding.
pub(super) fn wrap(key: &[u8], side: Side, sequence: u32, text: &[u8]) -> Vec<u8> {
    let sequence = [sequence.to_be_bytes(), direction(side)].concat();
    let body = [&mac::<Md5>(key, &[b"confounder", &sequence])[..CONFOUNDER], text, &[1]].concat();
    let (checksum, sequence_key) = protection(key, &body);
    frame(WRAP_TOKEN_ID, &[&ALGORITHMS[..], &rc4(&sequence_key, &sequence), &checksum, &body].concat())
}

pub(super) fn unwrap(key: &[u8], side: Side, token: &[u8]) -> Option<Vec<u8>> {
    let (sequence, rest) = framed(WRAP_TOKEN_ID, token)?.strip_prefix(&ALGORITHMS)?.split_at_checked(8)?;
    let (checksum, body) = rest.split_at_checked(8)?;
    let (expected, sequence_key) = protection(key, body);
    let is_authentic = same(&expected, checksum) && rc4(&sequence_key, sequence)[4..] == direction(side);
    let end = body.len().checked_sub(usize::from(*body.last()?))?;
    body.get(CONFOUNDER..end).filter(|_| is_authentic).map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_accepted_only_unchanged_and_from_its_side() {
        let (key, token) = ([5; 16], wrap(&[5; 16], Side::Acceptor, 7, b"offer"));
        assert_eq!(unwrap(&key, Side::Acceptor, &token).as_deref(), Some(&b"offer"[..]));
        assert_eq!(unwrap(&key, Side::Initiator, &token), None);
        assert_eq!(unwrap(&[6; 16], Side::Acceptor, &token), None);
        assert!((0..token.len()).all(|length| unwrap(&key, Side::Acceptor, &token[..length]).is_none()));
    }
}
