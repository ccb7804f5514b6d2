//! The ciphers of tickets. Those with SHA-1 (RFC 3962) are a library's; those with SHA-2 (RFC 8009) are put together here from a
//! library's AES and HMAC.

use crate::policy::auth::digest_md5::same;
use aes::{Aes128, Aes256};
use cbc::cipher::block_padding::NoPadding;
use cbc::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit};
use picky_krb::crypto::CipherSuite;
use ring::hmac;

const BLOCK: usize = 16;
/// What keys are derived for, behind the number of their use.
const SEALING: u8 = 0xaa;
const CHECKING: u8 = 0x55;
const SIGNING: u8 = 0x99;

/// A cipher with its checksum.
pub enum Cipher {
    /// aes128-cts-hmac-sha1-96, aes256-cts-hmac-sha1-96.
    Sha1(CipherSuite),
    /// aes128-cts-hmac-sha256-128, aes256-cts-hmac-sha384-192: the length of the key and that of a checksum, bytes.
    Sha2(hmac::Algorithm, usize, usize),
}

impl Cipher {
    /// The numbers of all, in the order in which MIT's library and Java's ask for them.
    pub const KINDS: [i64; 4] = [18, 17, 20, 19];

    /// By the number that Kerberos has for it.
    pub fn of(kind: i64) -> Option<Cipher> {
        match kind {
            17 => Some(Cipher::Sha1(CipherSuite::Aes128CtsHmacSha196)),
            18 => Some(Cipher::Sha1(CipherSuite::Aes256CtsHmacSha196)),
            19 => Some(Cipher::Sha2(hmac::HMAC_SHA256, 16, 16)),
            20 => Some(Cipher::Sha2(hmac::HMAC_SHA384, 32, 24)),
            _ => None,
        }
    }

    /// The number that Kerberos has for its checksums.
    pub fn checksum_kind(&self) -> i64 {
        match self {
            Cipher::Sha1(CipherSuite::Aes128CtsHmacSha196) => 15,
            Cipher::Sha1(_) => 16,
            Cipher::Sha2(_, 16, _) => 19,
            Cipher::Sha2(..) => 20,
        }
    }

    /// Opens what was sealed with this key for this use.
    pub fn open(&self, key: &[u8], usage: i32, sealed: &[u8]) -> Option<Vec<u8>> {
        let (hash, length, checksum) = match self {
            Cipher::Sha1(suite) => return suite.cipher().decrypt(key, usage, sealed).ok(),
            Cipher::Sha2(hash, length, checksum) => (*hash, *length, *checksum),
        };
        let (sealed, check) = sealed.split_at_checked(sealed.len().checked_sub(checksum)?)?;
        let expected = tag(hash, &derive(hash, key, usage, CHECKING, checksum), &[&[0; BLOCK], sealed], checksum);
        if sealed.len() < BLOCK || key.len() != length || !same(&expected, check) {
            return None;
        }
        let mut opened = unchain(&derive(hash, key, usage, SEALING, length), sealed)?;
        opened.drain(..BLOCK);
        Some(opened)
    }

    /// Seals with this key for this use.
    pub fn seal(&self, key: &[u8], usage: i32, text: &[u8]) -> Option<Vec<u8>> {
        let (hash, length, checksum) = match self {
            Cipher::Sha1(suite) => return suite.cipher().encrypt(key, usage, text).ok(),
            Cipher::Sha2(hash, length, checksum) => (*hash, *length, *checksum),
        };
        let checking = derive(hash, key, usage, CHECKING, checksum);
        // What comes first hides whether two texts are the same. No two are: they tell the time.
        let first = tag(hash, &checking, &[text], BLOCK);
        let mut sealed = chain(&derive(hash, key, usage, SEALING, length), &[&first, text].concat())?;
        let check = tag(hash, &checking, &[&[0; BLOCK], &sealed], checksum);
        sealed.extend(check);
        Some(sealed)
    }

    /// The checksum of a text with this key for this use.
    pub fn sign(&self, key: &[u8], usage: i32, text: &[u8]) -> Option<Vec<u8>> {
        match self {
            Cipher::Sha1(suite) => suite.cipher().checksum_type().hasher().checksum(key, usage, text).ok(),
            Cipher::Sha2(hash, _, length) => {
                Some(tag(*hash, &derive(*hash, key, usage, SIGNING, *length), &[text], *length))
            }
        }
    }
}

fn tag(hash: hmac::Algorithm, key: &[u8], parts: &[&[u8]], length: usize) -> Vec<u8> {
    let mut context = hmac::Context::with_key(&hmac::Key::new(hash, key));
    parts.iter().for_each(|part| context.update(part));
    context.sign().as_ref()[..length].to_vec()
}

/// `KDF-HMAC-SHA2` (RFC 8009, section 3).
fn derive(hash: hmac::Algorithm, key: &[u8], usage: i32, purpose: u8, length: usize) -> Vec<u8> {
    let bits = (length as u32 * 8).to_be_bytes();
    tag(hash, key, &[&1u32.to_be_bytes(), &usage.to_be_bytes(), &[purpose, 0], &bits], length)
}

/// CBC from a block of zeros over whole blocks.
fn cbc(key: &[u8], blocks: &mut [u8], opens: bool) -> Option<()> {
    let (start, length) = ([0; BLOCK], blocks.len());
    match (key.len(), opens) {
        (16, true) => {
            cbc::Decryptor::<Aes128>::new_from_slices(key, &start).ok()?.decrypt_padded::<NoPadding>(blocks).ok()?
        }
        (16, false) => cbc::Encryptor::<Aes128>::new_from_slices(key, &start)
            .ok()?
            .encrypt_padded::<NoPadding>(blocks, length)
            .ok()?,
        (_, true) => {
            cbc::Decryptor::<Aes256>::new_from_slices(key, &start).ok()?.decrypt_padded::<NoPadding>(blocks).ok()?
        }
        (_, false) => cbc::Encryptor::<Aes256>::new_from_slices(key, &start)
            .ok()?
            .encrypt_padded::<NoPadding>(blocks, length)
            .ok()?,
    };
    Some(())
}

/// With the last two blocks in each other's place, and the then last one cut to the length of the text (ciphertext stealing).
fn chain(key: &[u8], text: &[u8]) -> Option<Vec<u8>> {
    let mut blocks = text.to_vec();
    blocks.resize(text.len().next_multiple_of(BLOCK), 0);
    cbc(key, &mut blocks, false)?;
    swap_last(&mut blocks);
    blocks.truncate(text.len());
    Some(blocks)
}

fn unchain(key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (mut blocks, missing) = (sealed.to_vec(), sealed.len().next_multiple_of(BLOCK) - sealed.len());
    if missing > 0 {
        let whole = sealed.len() / BLOCK * BLOCK;
        let mut last = sealed[whole - BLOCK..whole].to_vec();
        cbc(key, &mut last, true)?;
        blocks.extend_from_slice(&last[BLOCK - missing..]);
    }
    swap_last(&mut blocks);
    cbc(key, &mut blocks, true)?;
    blocks.truncate(sealed.len());
    Some(blocks)
}

fn swap_last(blocks: &mut [u8]) {
    if let Some(at) = blocks.len().checked_sub(2 * BLOCK) {
        let (one, other) = blocks[at..].split_at_mut(BLOCK);
        one.swap_with_slice(other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    }

    /// Appendix A of RFC 8009.
    #[test]
    fn keys_are_derived_as_the_standard_shows() {
        let short = bytes("3705D96080C17728A0E800EAB6E0D23C");
        let long = bytes("6D404D37FAF79F9DF0D33568D320669800EB4836472EA8A026D16B7182460C52");
        for (hash, key, purpose, expected) in [
            (hmac::HMAC_SHA256, &short, SIGNING, "B31A018A48F54776F403E9A396325DC3"),
            (hmac::HMAC_SHA256, &short, SEALING, "9B197DD1E8C5609D6E67C3E37C62C72E"),
            (hmac::HMAC_SHA256, &short, CHECKING, "9FDA0E56AB2D85E1569A688696C26A6C"),
            (hmac::HMAC_SHA384, &long, SIGNING, "EF5718BE86CC84963D8BBB5031E9F5C4BA41F28FAF69E73D"),
            (hmac::HMAC_SHA384, &long, SEALING, "56AB22BEE63D82D7BC5227F6773F8EA7A5EB1C825160C38312980C442E5C7E49"),
            (hmac::HMAC_SHA384, &long, CHECKING, "69B16514E3CD8E56B82010D5C73012B622C4D00FFC23ED1F"),
        ] {
            assert_eq!(derive(hash, key, 2, purpose, expected.len() / 2), bytes(expected));
        }
    }

    #[test]
    fn what_is_sealed_is_opened_with_the_same_key_for_the_same_use() {
        for (kind, length) in [(17, 16), (18, 32), (19, 16), (20, 32)] {
            let (cipher, key) = (Cipher::of(kind).unwrap(), vec![5; length]);
            for text in (0..70).map(|length| vec![7; length]) {
                let sealed = cipher.seal(&key, 12, &text).unwrap();
                assert_eq!(cipher.open(&key, 12, &sealed).as_ref(), Some(&text), "{kind} {}", text.len());
                assert!(cipher.open(&key, 11, &sealed).is_none());
                assert!(cipher.open(&key[1..], 12, &sealed).is_none());
                assert!((0..sealed.len()).all(|length| cipher.open(&key, 12, &sealed[..length]).is_none()));
            }
        }
    }
}
