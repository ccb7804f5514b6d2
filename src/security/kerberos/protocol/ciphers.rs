//! The encryption types. AES with SHA-1 (RFC 3962) and AES with SHA-2 (RFC 8009) are composed here from OpenSSL's AES
//! with ciphertext stealing and its HMAC.

use super::{RC4_HMAC, rc4_hmac};
use crate::security::hash::{constant_time_eq, hmac};
use openssl::cipher_ctx::CipherCtx;
use openssl::hash::MessageDigest;
use openssl::symm::Mode;

const BLOCK: usize = 16;
const ZERO_IV: &[u8] = &[0; BLOCK];

/// The purpose of a derived key. Its value follows the key usage in the input of the derivation (RFC 3961, 5.3).
#[derive(Clone, Copy)]
enum Purpose {
    Encryption = 0xaa,
    Integrity = 0x55,
    Checksum = 0x99,
    /// Not in the RFC. The receiver discards the confounder, so it never needs this key.
    Confounder = 0xc0,
}

/// An encryption type, with its checksum type.
pub enum Cipher {
    Aes(Aes),
    Rc4,
}

/// The parameters of an AES encryption type.
pub struct Aes {
    hash: MessageDigest,
    key_bytes: usize,
    mac_bytes: usize,
    checksum_kind: i64,
}

impl Cipher {
    /// The encryption type with this number, if it is supported.
    pub fn of(kind: i64) -> Option<Cipher> {
        Some(Cipher::Aes(match kind {
            17 => Aes { hash: MessageDigest::sha1(), key_bytes: 16, mac_bytes: 12, checksum_kind: 15 },
            18 => Aes { hash: MessageDigest::sha1(), key_bytes: 32, mac_bytes: 12, checksum_kind: 16 },
            19 => Aes { hash: MessageDigest::sha256(), key_bytes: 16, mac_bytes: 16, checksum_kind: 19 },
            20 => Aes { hash: MessageDigest::sha384(), key_bytes: 32, mac_bytes: 24, checksum_kind: 20 },
            RC4_HMAC => return Some(Cipher::Rc4),
            _ => return None,
        }))
    }

    /// The number of the checksum type.
    pub fn checksum_kind(&self) -> i64 {
        match self {
            Cipher::Aes(aes) => aes.checksum_kind,
            Cipher::Rc4 => -138,
        }
    }

    /// Returns `None` unless the message is intact, and was encrypted with this key and key usage.
    pub fn decrypt(&self, key: &[u8], usage: i32, encrypted: &[u8]) -> Option<Vec<u8>> {
        let Cipher::Aes(aes) = self else { return rc4_hmac::decrypt(key, usage, encrypted) };
        let (ciphertext, mac) = encrypted.split_at(encrypted.len().checked_sub(aes.mac_bytes)?);
        let mut plaintext = aes_cts(Mode::Decrypt, &aes.derive(key, usage, Purpose::Encryption)?, ciphertext)?;
        let expected = aes.integrity_mac(key, usage, &plaintext, ciphertext)?;
        constant_time_eq(&expected, mac).then(|| plaintext.split_off(BLOCK))
    }

    /// Returns `None` if the key has the wrong length.
    pub fn encrypt(&self, key: &[u8], usage: i32, text: &[u8]) -> Option<Vec<u8>> {
        let Cipher::Aes(aes) = self else { return Some(rc4_hmac::encrypt(key, usage, text)) };
        // A random confounder would hide that two plaintexts are equal. Ours contain the time and never repeat, so the
        // confounder can be derived.
        let confounder = hmac(aes.hash, &aes.derive(key, usage, Purpose::Confounder)?, &[text])?;
        let plaintext = [&confounder[..BLOCK], text].concat();
        let ciphertext = aes_cts(Mode::Encrypt, &aes.derive(key, usage, Purpose::Encryption)?, &plaintext)?;
        let mac = aes.integrity_mac(key, usage, &plaintext, &ciphertext)?;
        Some([ciphertext, mac].concat())
    }

    /// The keyed checksum of `text`.
    pub fn sign(&self, key: &[u8], usage: i32, text: &[u8]) -> Option<Vec<u8>> {
        match self {
            Cipher::Aes(aes) => aes.mac(&aes.derive(key, usage, Purpose::Checksum)?, &[text]),
            Cipher::Rc4 => Some(rc4_hmac::sign(key, usage, text)),
        }
    }
}

impl Aes {
    fn uses_sha1(&self) -> bool {
        self.hash == MessageDigest::sha1()
    }

    fn mac(&self, key: &[u8], parts: &[&[u8]]) -> Option<Vec<u8>> {
        Some(hmac(self.hash, key, parts)?[..self.mac_bytes].to_vec())
    }

    /// RFC 3962 authenticates the plaintext, and RFC 8009 the ciphertext.
    fn integrity_mac(&self, key: &[u8], usage: i32, plaintext: &[u8], ciphertext: &[u8]) -> Option<Vec<u8>> {
        let key = self.derive(key, usage, Purpose::Integrity)?;
        if self.uses_sha1() { self.mac(&key, &[plaintext]) } else { self.mac(&key, &[ZERO_IV, ciphertext]) }
    }

    /// `DK` (RFC 3961, 5.1) or `KDF-HMAC-SHA2` (RFC 8009, 3).
    fn derive(&self, key: &[u8], usage: i32, purpose: Purpose) -> Option<Vec<u8>> {
        if key.len() != self.key_bytes {
            return None;
        }
        if self.uses_sha1() {
            let mut derived = aes_cts(Mode::Encrypt, key, &n_fold(usage, purpose))?;
            if self.key_bytes > BLOCK {
                derived.extend(aes_cts(Mode::Encrypt, key, &derived)?);
            }
            return Some(derived);
        }
        let length = if matches!(purpose, Purpose::Encryption) { self.key_bytes } else { self.mac_bytes };
        let bits = (length as u32 * 8).to_be_bytes();
        let derived = hmac(self.hash, key, &[&1u32.to_be_bytes(), &usage.to_be_bytes(), &[purpose as u8, 0], &bits])?;
        Some(derived[..length].to_vec())
    }
}

/// Stretches the 40 bits of the usage and the purpose to one block (RFC 3961, 5.1). Sixteen copies, each rotated right
/// by another 13 bits, fill five blocks, which are added in ones' complement.
fn n_fold(usage: i32, purpose: Purpose) -> [u8; BLOCK] {
    let (mut bits, mut copies) = (u64::from(usage as u32) << 8 | purpose as u64, Vec::new());
    for _ in 0..BLOCK {
        copies.extend_from_slice(&bits.to_be_bytes()[3..]);
        bits = bits >> 13 | (bits & 0x1fff) << 27;
    }
    let add = |sum: u128, block: &[u8; BLOCK]| {
        let (sum, carry) = sum.overflowing_add(u128::from_be_bytes(*block));
        sum + u128::from(carry)
    };
    copies.as_chunks().0.iter().fold(0, add).to_be_bytes()
}

/// AES-CBC with ciphertext stealing, for at least one block. OpenSSL's bindings offer only the variant CS1. Kerberos
/// uses CS3, which swaps the last two blocks of the ciphertext.
fn aes_cts(mode: Mode, key: &[u8], input: &[u8]) -> Option<Vec<u8>> {
    let last_two = input.len().checked_sub(BLOCK)?.saturating_sub(1) / BLOCK * BLOCK;
    let cipher = openssl::cipher::Cipher::fetch(None, &format!("AES-{}-CBC-CTS", key.len() * 8), None).ok()?;
    let (mut context, mut output) = (CipherCtx::new().ok()?, Vec::new());
    match mode {
        Mode::Encrypt => {
            context.encrypt_init(Some(&cipher), Some(key), Some(ZERO_IV)).ok()?;
            context.cipher_update_vec(input, &mut output).ok()?;
            output[last_two..].rotate_right(BLOCK);
        }
        Mode::Decrypt => {
            let mut input = input.to_vec();
            input[last_two..].rotate_left(BLOCK);
            context.decrypt_init(Some(&cipher), Some(key), Some(ZERO_IV)).ok()?;
            context.cipher_update_vec(&input, &mut output).ok()?;
        }
    }
    Some(output)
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
        for (kind, key, purpose, expected) in [
            (19, &short, Purpose::Checksum, "B31A018A48F54776F403E9A396325DC3"),
            (19, &short, Purpose::Encryption, "9B197DD1E8C5609D6E67C3E37C62C72E"),
            (19, &short, Purpose::Integrity, "9FDA0E56AB2D85E1569A688696C26A6C"),
            (20, &long, Purpose::Checksum, "EF5718BE86CC84963D8BBB5031E9F5C4BA41F28FAF69E73D"),
            (20, &long, Purpose::Encryption, "56AB22BEE63D82D7BC5227F6773F8EA7A5EB1C825160C38312980C442E5C7E49"),
            (20, &long, Purpose::Integrity, "69B16514E3CD8E56B82010D5C73012B622C4D00FFC23ED1F"),
        ] {
            let Some(Cipher::Aes(aes)) = Cipher::of(kind) else { panic!("{kind} is an AES type") };
            assert_eq!(aes.derive(key, 2, purpose), Some(bytes(expected)));
        }
    }

    /// Appendix A of RFC 8009.
    #[test]
    fn the_ciphertexts_of_the_standard_are_decrypted() {
        let key = bytes("3705D96080C17728A0E800EAB6E0D23C");
        for (encrypted, text) in [
            ("EF85FB890BB8472F4DAB20394DCA781DAD877EDA39D50C870C0D5A0A8E48C718", ""),
            ("84D7F30754ED987BAB0BF3506BEB09CFB55402CEF7E6877CE99E247E52D16ED4421DFDF8976C", "000102030405"),
        ] {
            assert_eq!(Cipher::of(19).unwrap().decrypt(&key, 2, &bytes(encrypted)), Some(bytes(text)));
        }
    }

    /// The ciphertexts and checksums were computed by another implementation, picky-krb 0.13.
    #[test]
    fn the_sha1_types_agree_with_another_implementation() {
        for (kind, key, text, encrypted, checksum) in [
            (
                17,
                &[5; 16][..],
                &[7; 6][..],
                "544D2697B1F29E10E8C46BCF4751F21790274E31F109872326A49932927921B4008C",
                "F13C56EB7837CECADA2EE656",
            ),
            (
                18,
                &[5; 32],
                &[7; 16],
                "217B5C01FC7DD0FCAC809158C3BDEF5B7A9F8959719D1C565CF11626E42D7A86DF90BE178014DD5AA1A4FEBC",
                "6B9A50842D4424AE9B7779C1",
            ),
        ] {
            let cipher = Cipher::of(kind).unwrap();
            assert_eq!(cipher.decrypt(key, 12, &bytes(encrypted)).as_deref(), Some(text));
            assert_eq!(cipher.sign(key, 12, text), Some(bytes(checksum)));
        }
    }

    #[test]
    fn decryption_needs_the_same_key_and_usage() {
        for (kind, length) in [(17, 16), (18, 32), (19, 16), (20, 32), (RC4_HMAC, 16)] {
            let (cipher, key) = (Cipher::of(kind).unwrap(), vec![5; length]);
            for text in (0..70).map(|length| vec![7; length]) {
                let encrypted = cipher.encrypt(&key, 12, &text).unwrap();
                assert_eq!(cipher.decrypt(&key, 12, &encrypted).as_ref(), Some(&text), "{kind} {}", text.len());
                assert!(cipher.decrypt(&key, 11, &encrypted).is_none());
                assert!(cipher.decrypt(&key[1..], 12, &encrypted).is_none());
                assert!((0..encrypted.len()).all(|length| cipher.decrypt(&key, 12, &encrypted[..length]).is_none()));
            }
        }
    }
}
