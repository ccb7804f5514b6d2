//! Reads PKCS12 stores (RFC 7292) and encrypted PKCS8 keys. Must not depend on files or settings.
//!
//! OpenSSL's `PKCS12_parse` returns only the first key, and drops the attribute with which Java marks trusted
//! certificates. This module therefore walks the store itself.

mod ber;
mod password;
#[cfg(test)]
mod tests;

use super::certificate::{CHAIN_MAX, Certificate};
use super::stores::{Contents, Identity, WRONG_PASSWORD};
use ber::Value;
use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::provider::Provider;
use password::Password;
use std::sync::LazyLock;
use x509_parser::asn1_rs::{Any, FromBer, Tag};

/// Java's limit for the iterations that derive a key from a password.
const ITERATIONS_MAX: u32 = 5_000_000;
/// The depth to which nested ASN.1 values are followed.
const NESTING_MAX: usize = 8;
/// The attribute of a trusted certificate (`PKCS12KeyStore`).
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

/// OpenSSL's provider of RC2, RC4 and DES. It is used only to decrypt stores.
static LEGACY_CIPHERS: LazyLock<Option<Provider>> = LazyLock::new(|| Provider::try_load(None, "legacy", true).ok());

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("not a PKCS12 file, or the file is damaged")]
    Damaged,
    #[error("{WRONG_PASSWORD}")]
    WrongPassword,
    #[error("the password is hashed more than {ITERATIONS_MAX} times; write the file with fewer iterations")]
    TooCostly,
    #[error("the algorithm {0} is not supported; write the file with AES-CBC and SHA-256")]
    Unsupported(String),
    #[error("OpenSSL lacks the cipher {0}; install OpenSSL's legacy provider, or write the file with AES-CBC")]
    MissingCipher(String),
    #[error("OpenSSL cannot decrypt the file: {0}")]
    OpenSsl(#[from] ErrorStack),
}

/// The attributes of a bag, which is an entry of a store.
#[derive(Default)]
struct Attributes {
    /// Links a key to its certificate.
    key_id: Option<Vec<u8>>,
    has_alias: bool,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<(Attributes, PKey<Private>)>,
    certificates: Vec<(Attributes, Certificate)>,
    /// A key with a password of its own is skipped if another key can be decrypted.
    key_error: Option<Error>,
}

pub(super) fn read(bytes: &[u8], password: &str) -> Result<Contents, String> {
    LazyLock::force(&LEGACY_CIPHERS);
    let contents = match read_with(bytes, Password::new(password)) {
        // Java and OpenSSL also try both encodings of the empty password.
        Err(error) if password.is_empty() => read_with(bytes, Password::absent()).or(Err(error)),
        contents => contents,
    };
    contents.map_err(|error| error.to_string())
}

fn read_with(bytes: &[u8], mut password: Password<'_>) -> Result<Contents, Error> {
    let pfx = Value::parse(bytes)?;
    let (version, content_info) = (pfx.child(0)?.integer()?, pfx.child(1)?);
    if version != 3 || content_info.type_nid()? != Nid::PKCS7_DATA {
        return Err(Error::Damaged);
    }
    let content = content_info.child(1)?.child(0)?.octets()?;
    if let Some(mac_data) = pfx.optional(2)? {
        password.verify(&mac_data, &content)?;
    }
    let (safes, mut bags) = (Value::parse(&content)?, Bags::default());
    for safe in safes.children() {
        if let Some(plaintext) = decrypt_safe(&safe?, &mut password)? {
            bags.add_all(&Value::parse(&plaintext)?, &mut password, NESTING_MAX)?;
        }
    }
    match bags.key_error {
        Some(error) if bags.keys.is_empty() => Err(error),
        _ => Ok(bags.into_contents(pfx.has_indefinite_length() || safes.has_indefinite_length())),
    }
}

/// The encoded bags in a `ContentInfo`. Returns `None` if it is empty, or encrypted with a public key.
fn decrypt_safe(safe: &Value<'_>, password: &mut Password<'_>) -> Result<Option<Vec<u8>>, Error> {
    let content = safe.child(1)?.child(0)?;
    match safe.type_nid()? {
        Nid::PKCS7_DATA => content.octets().map(Some),
        Nid::PKCS7_ENCRYPTED => {
            let info = content.child(1)?;
            info.optional(2)?.map(|ciphertext| password.decrypt(&info.child(1)?, &ciphertext.octets()?)).transpose()
        }
        _ => Ok(None),
    }
}

impl Attributes {
    fn of(bag: &Value<'_>) -> Result<Self, Error> {
        let mut found = Attributes::default();
        for attribute in bag.optional(2)?.iter().flat_map(Value::children) {
            let attribute = attribute?;
            match attribute.type_nid()? {
                Nid::LOCALKEYID => found.key_id = Some(attribute.child(1)?.child(0)?.octets()?),
                Nid::FRIENDLYNAME => found.has_alias = true,
                _ => found.is_trusted |= attribute.type_id()? == TRUSTED_KEY_USAGE,
            }
        }
        Ok(found)
    }
}

impl Bags {
    /// Skips secret keys, CRLs, and keys and certificates that OpenSSL cannot parse.
    fn add_all(&mut self, bags: &Value<'_>, password: &mut Password<'_>, depth: usize) -> Result<(), Error> {
        for bag in bags.children() {
            let bag = bag?;
            let (tagged, attributes) = (bag.child(1)?, Attributes::of(&bag)?);
            let value = tagged.child(0)?;
            match bag.type_nid()? {
                Nid::KEYBAG => self.add_key(attributes, tagged.content()),
                Nid::PKCS8SHROUDEDKEYBAG => match password.decrypt(&value.child(0)?, &value.child(1)?.octets()?) {
                    Ok(der) => self.add_key(attributes, &der),
                    Err(error) => self.key_error = Some(error),
                },
                Nid::CERTBAG => {
                    let certificate = Certificate::from_der(&value.child(1)?.child(0)?.octets()?);
                    self.certificates.extend(certificate.map(|certificate| (attributes, certificate)));
                }
                Nid::SAFECONTENTSBAG => self.add_all(&value, password, depth.checked_sub(1).ok_or(Error::Damaged)?)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn add_key(&mut self, attributes: Attributes, der: &[u8]) {
        self.keys.extend(PKey::private_key_from_der(der).map(|key| (attributes, key)));
    }

    /// Bouncy Castle, which writes BER, may omit Java's attribute. It gives an alias to trusted certificates, and none
    /// to the CAs in a key's chain. Keytool gives those CAs an alias too, so in a DER file an alias implies no trust.
    fn into_contents(self, is_ber: bool) -> Contents {
        let (bags, all): (Vec<_>, Vec<_>) = self.certificates.into_iter().unzip();
        let (mut identities, mut leaves) = (Vec::new(), Vec::new());
        for (Attributes { key_id, .. }, key) in self.keys {
            let linked = bags.iter().position(|bag| key_id.is_some() && bag.key_id == key_id);
            let has_key = |one: &Certificate| one.x509.public_key().is_ok_and(|public| public.public_eq(&key));
            if let Some(leaf) = linked.or_else(|| all.iter().position(has_key)) {
                identities.push(Identity { chain: chain_of(&all[leaf], &all), key });
                leaves.push(leaf);
            }
        }
        let is_trusted = |at: &usize| {
            let bag = &bags[*at];
            bag.is_trusted || is_ber && bag.has_alias && bag.key_id.is_none() && !leaves.contains(at)
        };
        Contents { identities, trusted: (0..all.len()).filter(is_trusted).map(|at| all[at].clone()).collect() }
    }
}

fn chain_of(own: &Certificate, all: &[Certificate]) -> Vec<Certificate> {
    let mut chain = vec![own.clone()];
    while let Some(last) = chain.last().filter(|last| chain.len() < CHAIN_MAX && !last.names_as_issuer(last)) {
        let issuers = all.iter().filter(|one| last.names_as_issuer(one) && !chain.contains(one));
        let has_signed =
            |one: &Certificate| one.x509.public_key().and_then(|key| last.x509.verify(&key)).unwrap_or(false);
        let Some(issuer) = issuers.filter(|one| has_signed(one)).max_by_key(|one| one.parsed().validity().not_after)
        else {
            break;
        };
        chain.push(issuer.clone());
    }
    chain
}

/// Decrypts an `ENCRYPTED PRIVATE KEY`.
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Result<PKey<Private>, String> {
    prepare_openssl(der, password)?;
    let key = PKey::private_key_from_pkcs8_passphrase(der, password.as_bytes());
    key.map_err(|_| "cannot decrypt the private key; check the password".into())
}

/// Refuses input on which OpenSSL would spend minutes, or its bindings would panic.
fn prepare_openssl(ber: &[u8], password: &str) -> Result<(), String> {
    LazyLock::force(&LEGACY_CIPHERS);
    if is_costly(ber, NESTING_MAX) {
        return Err(Error::TooCostly.to_string());
    }
    if password.contains('\0') { Err("the password contains a NUL character".into()) } else { Ok(()) }
}

/// Outside the octet strings, the only large integers are iteration counts.
fn is_costly(mut ber: &[u8], depth: usize) -> bool {
    while let Ok((rest, element)) = Any::from_ber(ber) {
        let is_large = element.tag() == Tag::Integer && !element.as_u32().is_ok_and(|count| count <= ITERATIONS_MAX);
        if is_large || element.tag() == Tag::Sequence && depth > 0 && is_costly(element.data, depth - 1) {
            return true;
        }
        ber = rest;
    }
    false
}
