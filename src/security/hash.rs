//! Hashes and HMACs from OpenSSL, and their comparison. Must not use I/O, clocks or randomness.

use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::sha::{Sha1, Sha256};
use openssl::sign::Signer;
use subtle::ConstantTimeEq as _;

/// The SHA-1 hash of the concatenated parts. It bypasses OpenSSL's providers, so no `openssl.cnf` can make it fail.
pub(super) fn sha1(parts: &[&[u8]]) -> [u8; 20] {
    let mut hash = Sha1::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finish()
}

/// Like [`sha1`], with SHA-256.
pub(super) fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut hash = Sha256::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finish()
}

/// The HMAC of the concatenated parts. Returns `None` if OpenSSL rejects the hash function or the key.
pub(super) fn hmac(hash: MessageDigest, key: &[u8], parts: &[&[u8]]) -> Option<Vec<u8>> {
    let key = PKey::hmac(key).ok()?;
    let mut signer = Signer::new(hash, &key).ok()?;
    parts.iter().try_for_each(|part| signer.update(part)).ok()?;
    signer.sign_to_vec().ok()
}

/// Compares two secrets in a time that does not reveal where they differ.
pub(super) fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    one.ct_eq(other).into()
}
