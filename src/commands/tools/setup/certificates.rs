//! Creates and checks CAs, requests and certificates with OpenSSL, as PEM text with P-256 keys. Must not touch files.

use std::collections::BTreeSet;
use std::net::IpAddr;

use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{Id, PKey, Private};
use openssl::stack::Stack;
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName, SubjectKeyIdentifier,
};
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{
    GeneralNameRef, X509, X509Builder, X509Name, X509PurposeId, X509Ref, X509Req, X509StoreContext, X509VerifyResult,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::security::tls::rfc2253;

const CA_DAYS: u32 = 3650;
/// A certificate is valid on a host whose clock is this far behind.
const BACKDATING_SECONDS: i64 = 24 * 3600;
/// The limit of RFC 5280. A host is verified by its alternative names, which may be longer.
pub(super) const COMMON_NAME_CHARS_MAX: usize = 64;
const SERIAL_NUMBER_BITS: i32 = 127;
/// OpenSSL's level that refuses SHA-1 and RSA keys below 2,048 bits, as the members do.
const STRENGTH: i32 = 2;

/// The holder of a certificate.
pub(super) struct Subject {
    pub name: String,
    /// The names and addresses at which it serves. A client has none.
    pub hosts: BTreeSet<String>,
}

impl Subject {
    fn alternative_names(&self) -> SubjectAlternativeName {
        let mut names = SubjectAlternativeName::new();
        for host in &self.hosts {
            match host.parse::<IpAddr>() {
                Ok(_) => names.ip(host),
                Err(_) => names.dns(host),
            };
        }
        names
    }

    fn host_missing_in(&self, certificate: &X509) -> Option<&String> {
        let named = hosts_of(certificate);
        self.hosts.iter().find(|host| !named.iter().any(|name| name.eq_ignore_ascii_case(host)))
    }
}

pub(super) struct Authority {
    key: PKey<Private>,
    certificate: X509,
}

fn text(pem: Result<Vec<u8>, ErrorStack>) -> Result<String, ErrorStack> {
    Ok(String::from_utf8_lossy(&pem?).into_owned())
}

pub(super) fn new_key() -> Result<String, ErrorStack> {
    text(generate_key()?.private_key_to_pem_pkcs8())
}

fn generate_key() -> Result<PKey<Private>, ErrorStack> {
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
    PKey::from_ec_key(EcKey::generate(&curve)?)
}

/// With an empty passphrase, OpenSSL fails on an encrypted key instead of asking at the terminal.
fn parse_key(pem: &str) -> Result<PKey<Private>, ErrorStack> {
    PKey::private_key_from_pem_passphrase(pem.as_bytes(), b"")
}

/// A certificate without an issuer, an end and extensions.
fn begin(key: &PKey<Private>, subject: &X509Name) -> Result<X509Builder, ErrorStack> {
    let mut number = BigNum::new()?;
    number.rand(SERIAL_NUMBER_BITS, MsbOption::ONE, false)?;
    let number = number.to_asn1_integer()?;
    let start = Asn1Time::from_unix(jiff::Timestamp::now().as_second() - BACKDATING_SECONDS)?;

    let mut builder = X509::builder()?;
    builder.set_version(2)?;
    builder.set_serial_number(&number)?;
    builder.set_subject_name(subject)?;
    builder.set_pubkey(key)?;
    builder.set_not_before(&start)?;

    let identifier = SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?;
    builder.append_extension(identifier)?;
    Ok(builder)
}

fn common_name(text: &str) -> Result<X509Name, ErrorStack> {
    let mut name = X509Name::builder()?;
    name.append_entry_by_nid(Nid::COMMONNAME, &String::from_iter(text.chars().take(COMMON_NAME_CHARS_MAX)))?;
    Ok(name.build())
}

/// The self-signed certificate of a CA.
pub(super) fn new_authority(key: &str, name: &str) -> Result<String, ErrorStack> {
    let (key, name, end) = (parse_key(key)?, common_name(name)?, Asn1Time::days_from_now(CA_DAYS)?);

    let mut builder = begin(&key, &name)?;
    builder.set_issuer_name(&name)?;
    builder.set_not_after(&end)?;
    builder.append_extension(BasicConstraints::new().critical().ca().pathlen(0).build()?)?;
    builder.append_extension(KeyUsage::new().critical().key_cert_sign().crl_sign().build()?)?;
    builder.sign(&key, MessageDigest::sha256())?;
    text(builder.build().to_pem())
}

impl Authority {
    /// During a change of the CA, `certificates` has several. The one that belongs to the key signs.
    pub(super) fn parse(key: &str, certificates: &str) -> Result<Authority, &'static str> {
        let key = parse_key(key).map_err(|_| "its key is not an unencrypted private key in PEM format")?;
        let all = X509::stack_from_pem(certificates.as_bytes()).map_err(|_| "it is not in PEM format")?;
        let own = all.into_iter().find(|one| one.public_key().is_ok_and(|public| public.public_eq(&key)));
        Ok(Authority { certificate: own.ok_or("it has no certificate for the CA's key")?, key })
    }

    pub(super) fn days_left(&self) -> i32 {
        days_until_end(&self.certificate).unwrap_or(0)
    }

    /// A new key and its certificate. The certificate ends with the CA's at the latest, so that the alerts on its
    /// expiry are right.
    pub(super) fn issue(&self, subject: &Subject, days: u16) -> Result<String, ErrorStack> {
        let (key, end) = (generate_key()?, Asn1Time::days_from_now(days.into())?);
        let mut builder = begin(&key, &common_name(&subject.name)?)?;
        builder.set_issuer_name(self.certificate.subject_name())?;
        builder.set_not_after(if self.days_left() < days.into() { self.certificate.not_after() } else { &end })?;

        builder.append_extension(BasicConstraints::new().critical().build()?)?;
        builder.append_extension(KeyUsage::new().critical().digital_signature().build()?)?;
        let context = builder.x509v3_context(Some(&self.certificate), None);
        let issuer = AuthorityKeyIdentifier::new().keyid(false).issuer(false).build(&context)?;
        builder.append_extension(issuer)?;

        let mut purposes = ExtendedKeyUsage::new();
        purposes.client_auth();
        if !subject.hosts.is_empty() {
            purposes.server_auth();
            let names = subject.alternative_names().build(&builder.x509v3_context(Some(&self.certificate), None))?;
            builder.append_extension(names)?;
        }
        builder.append_extension(purposes.build()?)?;

        let has_own_hash = [Id::ED25519, Id::ED448].contains(&self.key.id());
        builder.sign(&self.key, if has_own_hash { MessageDigest::null() } else { MessageDigest::sha256() })?;
        Ok(text(key.private_key_to_pem_pkcs8())? + &text(builder.build().to_pem())?)
    }

    /// Whether `pem` has a certificate from this CA with exactly the hosts of `subject`, or for a client with its name.
    pub(super) fn has_issued(&self, pem: &str, subject: &Subject) -> bool {
        let Ok(certificate) = X509::from_pem(pem.as_bytes()) else { return false };
        let hosts = hosts_of(&certificate);

        let mut common_names = certificate.subject_name().entries_by_nid(Nid::COMMONNAME);
        let has_name = common_names.any(|entry| entry.data().as_slice() == subject.name.as_bytes());

        hosts == subject.hosts
            && (has_name || !hosts.is_empty())
            && self.certificate.issued(&certificate) == X509VerifyResult::OK
            && certificate.verify(&self.key).unwrap_or(false)
    }
}

/// A signing request: for a server if the subject has hosts, and otherwise for a client.
pub(super) fn request(key: &str, subject: &Subject) -> Result<String, ErrorStack> {
    let key = parse_key(key)?;
    let mut builder = X509Req::builder()?;
    builder.set_version(0)?;
    builder.set_subject_name(&*common_name(&subject.name)?)?;
    builder.set_pubkey(&key)?;

    let mut extensions = Stack::new()?;
    extensions.push(KeyUsage::new().critical().digital_signature().build()?)?;
    if subject.hosts.is_empty() {
        extensions.push(ExtendedKeyUsage::new().client_auth().build()?)?;
    } else {
        extensions.push(ExtendedKeyUsage::new().server_auth().build()?)?;
        extensions.push(subject.alternative_names().build(&builder.x509v3_context(None))?)?;
    }
    builder.add_extensions(&extensions)?;

    builder.sign(&key, MessageDigest::sha256())?;
    text(builder.build().to_pem())
}

/// Whether a request asks for the same as a new one would. The signatures always differ.
pub(super) fn is_request_for(present: &str, key: &str, subject: &Subject) -> bool {
    let content = |pem: &str| {
        let der = X509Req::from_pem(pem.as_bytes()).ok()?.to_der().ok()?;
        let (_, parsed) = x509_parser::certification_request::X509CertificationRequest::from_der(&der).ok()?;
        Some(parsed.certification_request_info.raw.to_vec())
    };
    request(key, subject).is_ok_and(|new| content(&new) == content(present))
}

/// Checks a certificate from an outside CA. Returns it together with its intermediate CAs, which `pool` supplies.
pub(super) fn verify(certificate: &X509, subject: &Subject, pool: &[X509], trusted: &str) -> Result<String, String> {
    if let Some(host) = subject.host_missing_in(certificate) {
        return Err(format!("it lacks the alternative name {host}. Have the CA copy the extensions of the request"));
    }

    let attempt = || {
        let mut parameters = X509VerifyParam::new()?;
        parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        parameters.set_auth_level(STRENGTH);
        parameters.set_purpose(if subject.hosts.is_empty() {
            X509PurposeId::SSL_CLIENT
        } else {
            X509PurposeId::SSL_SERVER
        })?;

        let (mut store, mut others) = (X509StoreBuilder::new()?, Stack::new()?);
        store.set_param(&parameters)?;
        X509::stack_from_pem(trusted.as_bytes())?.into_iter().try_for_each(|ca| store.add_cert(ca))?;
        pool.iter().try_for_each(|other| others.push(other.clone()))?;

        X509StoreContext::new()?.init(&store.build(), certificate, &others, |context| {
            if !context.verify_cert()? {
                return Ok(Err(context.error().error_string()));
            }
            let chain = Vec::from_iter(context.chain().into_iter().flatten());
            chain[..chain.len().saturating_sub(1).max(1)]
                .iter()
                .map(|it| to_pem(it))
                .collect::<Result<String, _>>()
                .map(Ok)
        })
    };
    attempt().map_err(|error: ErrorStack| error.to_string())?.map_err(|why| {
        format!("OpenSSL reports \"{why}\". It must be valid now, allow its purpose, and lead to ca/outside.pem through the given files")
    })
}

pub(super) fn to_pem(certificate: &X509Ref) -> Result<String, ErrorStack> {
    text(certificate.to_pem())
}

/// `pem` has the private key.
pub(super) fn is_for_key(certificate: &X509, pem: &str) -> bool {
    parse_key(pem).is_ok_and(|key| certificate.public_key().is_ok_and(|public| public.public_eq(&key)))
}

/// Whether the first certificate in `pem` names all hosts of the subject.
pub(super) fn has_hosts(pem: &str, subject: &Subject) -> bool {
    X509::from_pem(pem.as_bytes()).is_ok_and(|certificate| subject.host_missing_in(&certificate).is_none())
}

fn inspect<T>(certificate: &X509, read: impl FnOnce(&X509Certificate<'_>) -> T) -> Option<T> {
    X509Certificate::from_der(&certificate.to_der().ok()?).ok().map(|(_, parsed)| read(&parsed))
}

pub(super) fn is_authority(certificate: &X509) -> bool {
    inspect(certificate, |parsed| parsed.is_ca()).unwrap_or(false)
}

/// As the id of the scheme `x509` has it.
pub(super) fn subject_of(certificate: &X509) -> String {
    inspect(certificate, |parsed| rfc2253(parsed.subject())).unwrap_or_default()
}

/// When a certificate expires.
pub(super) struct End {
    pub subject: String,
    /// In UTC.
    pub day: String,
    pub days_left: i32,
}

pub(super) fn ends(pem: &str) -> Vec<End> {
    let end = |certificate: &X509| {
        let second = inspect(certificate, |parsed| parsed.validity().not_after.timestamp())?;
        let day = jiff::Timestamp::from_second(second).unwrap_or(jiff::Timestamp::MAX).strftime("%F").to_string();
        Some(End { subject: subject_of(certificate), day, days_left: days_until_end(certificate)? })
    };
    X509::stack_from_pem(pem.as_bytes()).unwrap_or_default().iter().filter_map(end).collect()
}

fn hosts_of(certificate: &X509) -> BTreeSet<String> {
    certificate.subject_alt_names().iter().flat_map(|names| names.iter()).filter_map(host_of).collect()
}

fn host_of(name: &GeneralNameRef) -> Option<String> {
    let Some(bytes) = name.ipaddress() else { return name.dnsname().map(str::to_owned) };
    let address = <[u8; 4]>::try_from(bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(address.ok()?.to_string())
}

/// The days until the first certificate in `pem` expires, rounded up. It has expired unless this is positive.
pub(super) fn days_left(pem: &str) -> Option<i32> {
    days_until_end(&X509::from_pem(pem.as_bytes()).ok()?)
}

fn days_until_end(certificate: &X509) -> Option<i32> {
    let left = Asn1Time::days_from_now(0).ok()?.diff(certificate.not_after()).ok()?;
    Some(left.days + i32::from(left.secs > 0))
}
