//! Key stores in Java's own format (JKS, as `sun.security.provider.JavaKeyStore` writes it): certificates in plain, keys behind the
//! password, a checksum over all of it.

use sha1::{Digest as _, Sha1};
use x509_parser::asn1_rs::{Any, FromDer};

const MAGIC: u32 = 0xfeed_feed;
/// What the checksum is mixed with.
const WHITENER: &[u8] = b"Mighty Aphrodite";
/// In front of an encrypted key: its salt; behind it: a checksum.
const HASH: usize = 20;

/// What is in a store.
#[derive(Debug, PartialEq, Eq)]
pub enum Entry {
    /// A private key (PKCS#8, still behind the password) and its certificates, the own one first.
    Key(Vec<u8>, Vec<Vec<u8>>),
    /// A certificate that is trusted.
    Trusted(Vec<u8>),
}

/// Why a store cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// It begins with other bytes.
    #[error("not a JKS file")]
    NoStore,
    /// It ends early, or says what cannot be.
    #[error("the file is damaged")]
    Damaged,
    /// The checksum does not fit.
    #[error("the password is wrong, or the file is damaged")]
    Password,
}

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], Flaw> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(Flaw::Damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    fn int(&mut self) -> Result<u32, Flaw> {
        self.take(4)?.try_into().map(u32::from_be_bytes).map_err(|_| Flaw::Damaged)
    }

    fn text(&mut self) -> Result<&'a [u8], Flaw> {
        let length = self.take(2)?;
        self.take(usize::from(length[0]) << 8 | usize::from(length[1]))
    }

    fn long(&mut self) -> Result<&'a [u8], Flaw> {
        let length = self.int()?;
        self.take(length as usize)
    }

    fn certificate(&mut self, version: u32) -> Result<Vec<u8>, Flaw> {
        // cert-manager calls it X509, which is another name of the same to Java.
        if version == 2 && ![b"X.509", &b"X509"[..]].contains(&self.text()?) {
            return Err(Flaw::Damaged);
        }
        Ok(self.long()?.to_vec())
    }
}

/// Passwords are hashed as UTF-16.
fn wide(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// The entries of a store, in order. Without a password nobody checks whether it is whole.
pub fn read(file: &[u8], password: Option<&str>) -> Result<Vec<Entry>, Flaw> {
    let body = file.len().checked_sub(HASH).map(|end| &file[..end]).ok_or(Flaw::NoStore)?;
    let mut cursor = Cursor(body);
    let (magic, version) = (cursor.int()?, cursor.int()?);
    if magic != MAGIC || !(1..=2).contains(&version) {
        return Err(Flaw::NoStore);
    }
    if let Some(password) = password {
        let sum = Sha1::new().chain_update(wide(password)).chain_update(WHITENER).chain_update(body).finalize();
        if sum[..] != file[body.len()..] {
            return Err(Flaw::Password);
        }
    }
    let mut entries = Vec::new();
    for _ in 0..cursor.int()? {
        let kind = cursor.int()?;
        let (_alias, _made) = (cursor.text()?, cursor.take(8)?);
        entries.push(match kind {
            1 => {
                let key = cursor.long()?.to_vec();
                let count = cursor.int()?;
                Entry::Key(key, (0..count).map(|_| cursor.certificate(version)).collect::<Result<_, _>>()?)
            }
            2 => Entry::Trusted(cursor.certificate(version)?),
            _ => return Err(Flaw::Damaged),
        });
    }
    Ok(entries)
}

/// The PKCS#8 key behind a password (`sun.security.provider.KeyProtector`): the bytes are mixed with a chain of hashes.
pub fn open_key(sealed: &[u8], password: &str) -> Result<Vec<u8>, Flaw> {
    // An EncryptedPrivateKeyInfo of two parts: which method, and an octet string.
    let (_, info) = Any::from_der(sealed).map_err(|_| Flaw::Damaged)?;
    let (rest, _method) = Any::from_der(info.data).map_err(|_| Flaw::Damaged)?;
    let (_, bytes) = <&[u8]>::from_der(rest).map_err(|_| Flaw::Damaged)?;
    let salt = bytes.get(..HASH).ok_or(Flaw::Damaged)?;
    let (hidden, sum) = bytes[HASH..].split_last_chunk::<HASH>().ok_or(Flaw::Damaged)?;
    let password = wide(password);
    let (mut link, mut key) = (salt.to_vec(), Vec::with_capacity(hidden.len()));
    for part in hidden.chunks(HASH) {
        link = Sha1::new().chain_update(&password).chain_update(&link).finalize().to_vec();
        key.extend(part.iter().zip(&link).map(|(hidden, mask)| hidden ^ mask));
    }
    let found = Sha1::new().chain_update(&password).chain_update(&key).finalize();
    if found[..] == sum[..] { Ok(key) } else { Err(Flaw::Password) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by keytool: a key with its certificate, and the same certificate as a trusted one.
    const STORE: &[u8] = include_bytes!("testdata/server.jks");

    #[test]
    fn a_store_of_keytools_is_read() {
        let entries = read(STORE, Some("password")).unwrap();
        let [Entry::Trusted(trusted), Entry::Key(sealed, chain)] = &entries[..] else { panic!("other entries") };
        assert_eq!((chain.len(), &chain[0]), (1, trusted));
        let key = open_key(sealed, "password").unwrap();
        openssl::pkey::PKey::private_key_from_der(&key).unwrap();
        assert_eq!(open_key(sealed, "other"), Err(Flaw::Password));
        assert_eq!(read(STORE, Some("other")), Err(Flaw::Password));
    }

    #[test]
    fn torn_and_foreign_files_are_refused_wherever_they_end() {
        for end in 0..STORE.len() {
            assert!(read(&STORE[..end], Some("password")).is_err());
            let _ = read(&STORE[..end], None);
        }
        let Entry::Key(sealed, _) = &read(STORE, None).unwrap()[1] else { panic!() };
        for end in 0..sealed.len() {
            assert!(open_key(&sealed[..end], "password").is_err());
        }
        assert_eq!(read(&[0; 100], None), Err(Flaw::NoStore));
    }
}
