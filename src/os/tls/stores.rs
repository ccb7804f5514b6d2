//! Key and trust stores: files in the formats that the original takes (PEM, PKCS#12, JKS), as keys and certificates.

use super::{jks, pem};
use crate::config::{Secret, StoreType, text};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::PrivateKeyInfoRef;
use pkcs8::der::asn1::{ObjectIdentifier, OctetStringRef};
use pkcs8::der::{Decode, Encode, Reader, SliceReader};
use rustls::Side;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::path::{Path, PathBuf};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ExtendedKeyUsage;
use x509_parser::prelude::FromDer;

/// `id-ecPublicKey`.
const ON_A_CURVE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");

/// Where a store is, and what opens it.
#[derive(Debug, Clone)]
pub struct Store {
    /// `keyStore.location` or `trustStore.location`.
    pub file: PathBuf,
    /// `.password`.
    pub password: Option<Secret>,
    /// `.passwordPath`: the file that holds the password, and wins.
    pub password_file: Option<PathBuf>,
    /// `.type`; by the ending of the name when not said.
    pub kind: Option<StoreType>,
}

/// Why a store is of no use.
#[derive(Debug, thiserror::Error)]
#[error("cannot load {}: {why}", file.display())]
pub struct StoreFlaw {
    file: PathBuf,
    why: String,
}

/// A server's own key and certificates, its own first.
pub type Identity = (PrivateKeyDer<'static>, Vec<CertificateDer<'static>>);

impl Store {
    fn flaw(&self, why: impl ToString) -> StoreFlaw {
        StoreFlaw { file: self.file.clone(), why: why.to_string() }
    }

    fn kind(&self) -> Result<StoreType, StoreFlaw> {
        let ending = self.file.extension().and_then(|ending| ending.to_str()).unwrap_or_default().to_lowercase();
        let by_name = || match ending.as_str() {
            "jks" => Some(StoreType::Jks),
            "pem" => Some(StoreType::Pem),
            "p12" => Some(StoreType::Pkcs12),
            "bcfks" => Some(StoreType::Bcfks),
            _ => None,
        };
        self.kind.or_else(by_name).ok_or_else(|| {
            self.flaw(
                "unknown store type: use the extension .jks, .pem or .p12, or set keyStore.type or trustStore.type",
            )
        })
    }

    fn open(&self) -> Result<(StoreType, Vec<u8>, String), StoreFlaw> {
        let kind = self.kind()?;
        let bytes = text::read_bytes(&self.file).map_err(|error| self.flaw(error))?;
        let password = match &self.password_file {
            Some(file) => text::read(file)
                .map_err(|error| self.flaw(format!("cannot read the password file {}: {error}", file.display())))?
                .trim_end_matches('\n')
                .to_owned(),
            None => self.password.as_ref().map(|password| password.expose().to_owned()).unwrap_or_default(),
        };
        // Java opens both formats under either name (`keystore.type.compat`), and since Java 9 keytool writes PKCS#12 whatever
        // the file is called.
        let kind = match (kind, bytes.first()) {
            (StoreType::Jks, Some(0x30)) => StoreType::Pkcs12,
            (StoreType::Pkcs12, Some(0xfe)) => StoreType::Jks,
            (kind, _) => kind,
        };
        Ok((kind, bytes, password))
    }

    /// The key to prove oneself with on this side of a handshake.
    pub fn identity(&self, side: Side) -> Result<Identity, StoreFlaw> {
        let (kind, bytes, password) = self.open()?;
        let (key, chain) = match kind {
            StoreType::Pem => self.pem_identity(&bytes, &password)?,
            StoreType::Pkcs12 => {
                let store = self.pkcs12(&bytes, &password)?;
                let identities = store.entries().filter_map(|(_, entry)| match entry {
                    KeyStoreEntry::PrivateKeyChain(chain) => Some((
                        pkcs8(chain.key().as_der()),
                        chain.certs().iter().map(|certificate| certificate.as_der().to_vec().into()).collect(),
                    )),
                    _ => None,
                });
                best(identities, side).ok_or_else(|| self.flaw("the store contains no private key"))?
            }
            StoreType::Jks => {
                let entries = jks::read(&bytes, Some(&password)).map_err(|flaw| self.flaw(flaw))?;
                let keys = entries.into_iter().filter_map(|entry| match entry {
                    jks::Entry::Key(key, chain) => Some((key, chain.into_iter().map(CertificateDer::from).collect())),
                    jks::Entry::Trusted(_) => None,
                });
                let (sealed, chain) = best(keys, side).ok_or_else(|| self.flaw("the store contains no private key"))?;
                let key = jks::open_key(&sealed, &password).map_err(|flaw| self.flaw(flaw))?;
                (pkcs8(&key), chain)
            }
            StoreType::Bcfks => {
                return Err(self.flaw("BCFKS stores are not supported; convert the file to PKCS12 or PEM"));
            }
        };
        let own = chain.first().ok_or_else(|| self.flaw("the store contains no certificate for its private key"))?;
        Ok((with_public_half(&key, own).unwrap_or(key), chain))
    }

    fn pem_identity(&self, bytes: &[u8], password: &str) -> Result<Identity, StoreFlaw> {
        let blocks = pem::blocks(bytes).map_err(|why| self.flaw(why))?;
        let key = blocks.iter().find(|(label, _)| label.ends_with("PRIVATE KEY"));
        let (label, key) = key.ok_or_else(|| self.flaw("the store contains no private key"))?;
        let key = match label.as_str() {
            "ENCRYPTED PRIVATE KEY" => {
                let keys = Pkcs12Archive::from_pkcs12(&boxed(key), password)
                    .map_err(|error| self.flaw(format!("cannot decrypt the private key; check the password: {error}")))?
                    .keys;
                pkcs8(keys.first().ok_or_else(|| self.flaw("the store contains no private key"))?.key.as_der())
            }
            _ => PrivateKeyDer::try_from(key.clone())
                .map_err(|why| self.flaw(format!("cannot read the {label}: {why}")))?,
        };
        Ok((key, pem::certificates(&blocks)))
    }

    fn pkcs12(&self, bytes: &[u8], password: &str) -> Result<KeyStore, StoreFlaw> {
        KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict).map_err(|error| match error {
            p12_keystore::error::Error::MacError(_) => self.flaw(jks::Flaw::Password),
            other => self.flaw(other),
        })
    }

    /// The certificates that others are trusted by. Those of keys are not among them, as in Java (`PKIXBuilderParameters`).
    pub fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, StoreFlaw> {
        let (kind, bytes, password) = self.open()?;
        let found: Vec<CertificateDer<'static>> = match kind {
            StoreType::Pem => pem::certificates(&pem::blocks(&bytes).map_err(|why| self.flaw(why))?),
            StoreType::Pkcs12 => {
                let store = self.pkcs12(&bytes, &password)?;
                let of_entry = |entry: &KeyStoreEntry| match entry {
                    KeyStoreEntry::Certificate(certificate) => Some(certificate.as_der().to_vec().into()),
                    _ => None,
                };
                store.entries().filter_map(|(_, entry)| of_entry(entry)).collect()
            }
            StoreType::Jks => {
                // As in Java, who only trusts needs no password.
                let password = Some(password.as_str()).filter(|password| !password.is_empty());
                let entries = jks::read(&bytes, password).map_err(|flaw| self.flaw(flaw))?;
                let of_entry = |entry| match entry {
                    jks::Entry::Trusted(certificate) => Some(certificate.into()),
                    jks::Entry::Key(..) => None,
                };
                entries.into_iter().filter_map(of_entry).collect()
            }
            StoreType::Bcfks => {
                return Err(self.flaw("BCFKS stores are not supported; convert the file to PKCS12 or PEM"));
            }
        };
        if found.is_empty() {
            Err(self.flaw("the store contains no trusted certificate (certificates of key entries do not count); add one with keytool -importcert"))
        } else {
            Ok(found)
        }
    }

    /// The files that a change of the store shows in.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        std::iter::once(self.file.as_path()).chain(self.password_file.as_deref())
    }
}

/// The key that Java's key manager prefers: whose certificate is for this side, and valid today. Who renews one may leave the old one
/// beside it.
fn best<K>(
    keys: impl Iterator<Item = (K, Vec<CertificateDer<'static>>)>,
    side: Side,
) -> Option<(K, Vec<CertificateDer<'static>>)> {
    let is_for_side = |usage: &ExtendedKeyUsage<'_>| match side {
        Side::Client => usage.any || usage.client_auth,
        Side::Server => usage.any || usage.server_auth,
    };
    let flaws = |chain: &[CertificateDer<'_>]| {
        let own = chain.first().and_then(|own| X509Certificate::from_der(own).ok());
        own.map_or((true, true), |(_, own)| {
            let usage = own.extended_key_usage();
            let fits = usage.is_ok_and(|usage| usage.is_none_or(|usage| is_for_side(usage.value)));
            (!fits, !own.validity().is_valid())
        })
    };
    keys.min_by_key(|(_, chain)| flaws(chain))
}

/// A key on an elliptic curve, with its public half from the certificate: Java's keytool leaves that out, and it is asked for here.
/// `None` for other keys.
fn with_public_half(key: &PrivateKeyDer<'_>, own: &CertificateDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let PrivateKeyDer::Pkcs8(key) = key else { return None };
    let info = PrivateKeyInfoRef::from_der(key.secret_pkcs8_der()).ok()?;
    let private = SliceReader::new(info.private_key.as_bytes()).ok()?.sequence(|reader| {
        u8::decode(reader)?;
        let private = <&OctetStringRef>::decode(reader)?;
        reader.read_slice(reader.remaining_len())?;
        Ok::<_, pkcs8::der::Error>(private.as_bytes())
    });
    let (_, own) = X509Certificate::from_der(own).ok()?;
    let public = element(0x03, &[&[0], &*own.public_key().subject_public_key.data].concat());
    let private = element(0x30, &[&[0x02, 1, 1], &*element(0x04, private.ok()?), &element(0xa1, &public)].concat());
    let algorithm = info.algorithm.to_der().ok().filter(|_| info.algorithm.oid == ON_A_CURVE)?;
    Some(pkcs8(&element(0x30, &[&[0x02, 1, 0], &*algorithm, &element(0x04, &private)].concat())))
}

fn pkcs8(key: &[u8]) -> PrivateKeyDer<'static> {
    PrivatePkcs8KeyDer::from(key.to_vec()).into()
}

/// A PKCS#12 store with nothing but this encrypted key: who reads those knows the old ciphers too, of which Java 17 takes no newer
/// ones in PEM files (`openssl pkcs8 -v1 PBE-SHA1-3DES`).
fn boxed(sealed: &[u8]) -> Vec<u8> {
    /// The object identifiers `data` of PKCS#7 and `pkcs8ShroudedKeyBag` of PKCS#12.
    const DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
    const KEY: &[u8] = &[0x06, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 2];
    let content = |content: &[u8]| element(0x30, &[DATA, &element(0xa0, &element(0x04, content))].concat());
    let key = element(0x30, &[KEY, &element(0xa0, sealed)].concat());
    let safe = content(&element(0x30, &key));
    element(0x30, &[&[0x02, 1, 3], &content(&element(0x30, &safe))[..]].concat())
}

/// An element of DER.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap_or(u32::MAX).to_be_bytes();
    let digits = &length[length.iter().take_while(|digit| **digit == 0).count().min(3)..];
    let long = (content.len() > 0x7f).then_some(0x80 | digits.len() as u8);
    [&[tag], long.as_slice(), digits, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by openssl: one key, sealed in both ways, with its certificate behind it.
    const OLD: &[u8] = include_bytes!("testdata/sealed-3des.pem");
    const NEW: &[u8] = include_bytes!("testdata/sealed-aes.pem");

    fn store(file: &str, kind: StoreType) -> Store {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/os/tls/testdata").join(file);
        Store { file, password: Some(Secret::new("password")), password_file: None, kind: Some(kind) }
    }

    /// The keys `client` and `server`, for clients and for servers alone.
    #[test]
    fn each_side_shows_the_key_that_is_for_it() {
        for (side, expected) in [(Side::Client, "CN=client"), (Side::Server, "CN=server")] {
            let (_, chain) = store("roles.jks", StoreType::Jks).identity(side).unwrap();
            assert_eq!(X509Certificate::from_der(&chain[0]).unwrap().1.subject().to_string(), expected);
        }
    }

    /// Made by Java 17's `keytool -genkeypair -keyalg EC`, with one key for each curve.
    #[test]
    fn a_key_on_a_curve_by_keytool_can_sign() {
        for file in ["ec256.p12", "ec384.p12"] {
            let (key, chain) = store(file, StoreType::Pkcs12).identity(Side::Server).unwrap();
            let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
            rustls::sign::CertifiedKey::new(chain, key).keys_match().unwrap();
        }
    }

    #[test]
    fn java_stores_are_opened_under_either_name() {
        let read = |file: &str, kind| {
            let store = store(file, kind);
            (store.identity(Side::Server).unwrap(), store.trusted().unwrap().len())
        };
        let expected = read("server.jks", StoreType::Jks);
        assert_eq!(expected.1, 1, "the key in it is trusted by its other entry alone");
        for (file, kind) in
            [("server.jks", StoreType::Pkcs12), ("server.p12", StoreType::Jks), ("server.p12", StoreType::Pkcs12)]
        {
            assert_eq!(read(file, kind), expected, "{file} as {kind:?}");
        }
    }

    #[test]
    fn sealed_keys_are_opened_in_front_of_their_certificates() {
        let store = Store { file: "a.pem".into(), password: None, password_file: None, kind: None };
        let (key, chain) = store.pem_identity(OLD, "sesame").unwrap();
        assert_eq!((key.secret_der()[0], chain.len()), (0x30, 1));
        assert_eq!(store.pem_identity(NEW, "sesame").unwrap(), (key, chain));
        for sealed in [OLD, NEW] {
            assert!(store.pem_identity(sealed, "other").unwrap_err().to_string().contains("password"));
            for end in (0..sealed.len()).step_by(41) {
                let _ = store.pem_identity(&sealed[..end], "sesame");
            }
        }
    }
}
