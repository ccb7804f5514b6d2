//! Builds TLS configurations from the key stores, trust stores and settings. The server's ports and the client commands
//! share them.
//!
//! Must not depend on the server or on any ZooKeeper protocol; it uses only `config` and `printable`.

mod dial;
mod jks;
mod names;
mod pem;
mod stores;
mod trust;

pub use dial::Dialler;
pub use names::{Rules, check_host, rfc2253};

use crate::config::{ClientAuth, Config};
use rustls::client::ResolvesClientCert;
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    CipherSuiteCommon, ClientConfig, ServerConfig, Side, SignatureScheme, SupportedCipherSuite,
    SupportedProtocolVersion, Tls12CipherSuite, version,
};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use stores::Store;
use trust::Trust;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};

/// The first byte of a TLS connection.
pub const HANDSHAKE: u8 = 0x16;

/// What is wrong with the settings of TLS or with their files.
#[derive(Debug, thiserror::Error)]
#[error("TLS for {whom}: {why}")]
pub struct Flaw {
    whom: &'static str,
    why: String,
}

/// The content of a DER element with this tag, and what follows it.
fn element(bytes: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let [first, length, rest @ ..] = bytes else { return None };
    let (length, rest) = match *length {
        short @ 0..0x80 => (usize::from(short), rest),
        long => {
            let digits = rest.split_at_checked(usize::from(long & 0x7f)).filter(|(digits, _)| digits.len() <= 4);
            let (digits, rest) = digits?;
            (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
        }
    };
    (*first == tag).then(|| rest.split_at_checked(length)).flatten()
}

/// One key for everybody, also with a certificate of version 1.
#[derive(Debug)]
struct Own(Arc<CertifiedKey>);

impl ResolvesClientCert for Own {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ResolvesServerCert for Own {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }
}

/// Records that one side of a connection may lock by AES-GCM in TLS 1.2, which never renews a key. Rustls ends the connection after 2^24:
/// between busy members within hours, and the term with it. That keeps an attacker's chance to tell records of full length from noise
/// below 2^-60 (draft-irtf-cfrg-aead-limits, 5.1.1); here it is 2^-44, and less for short ones. NIST allows 2^32 even where nonces are
/// random, and sets no bound where they are counted, as here (SP 800-38D, 8.3).
const RECORDS_MAX: u64 = 1 << 32;

/// The cipher suites, best first. Of TLS 1.2 that is ChaCha20-Poly1305, which has no such bound.
static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
    let mut suites = ring::DEFAULT_CIPHER_SUITES.to_vec();
    for suite in &mut suites {
        if let SupportedCipherSuite::Tls12(of) = *suite
            && of.common.confidentiality_limit < RECORDS_MAX
        {
            let common = CipherSuiteCommon { confidentiality_limit: RECORDS_MAX, ..of.common };
            *suite = SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*of })));
        }
    }
    let wears_out = |suite: &SupportedCipherSuite| matches!(suite, SupportedCipherSuite::Tls12(of) if of.common.confidentiality_limit == RECORDS_MAX);
    suites.sort_by_key(wears_out);
    suites
});

/// What locks are made of. Rustls prefers another library, for the sake of post-quantum algorithms; no Java client has them, and
/// that library is half as large as this server.
#[expect(deprecated)]
fn algorithms() -> CryptoProvider {
    CryptoProvider { cipher_suites: SUITES.clone(), ..ring::default_provider() }
}

/// What the configuration says of TLS, for one kind of connections.
pub struct Settings<'a> {
    /// Who the others are.
    whom: &'static str,
    /// What the keys begin with.
    prefix: &'static str,
    key: Option<Store>,
    trust: Option<Store>,
    /// Versions by their Java names.
    versions: &'a [String],
    suites: &'a [String],
    auth: ClientAuth,
    revocation: bool,
    is_reload: bool,
}

impl<'a> Settings<'a> {
    /// `ssl.*`, for the server's port.
    pub fn of_clients(config: &'a Config) -> Self {
        let key = config.ssl_key_store_location.clone().map(|file| Store {
            file,
            password: config.ssl_key_store_password.clone(),
            password_file: config.ssl_key_store_password_path.clone(),
            kind: config.ssl_key_store_type,
        });
        let trust = config.ssl_trust_store_location.clone().map(|file| Store {
            file,
            password: config.ssl_trust_store_password.clone(),
            password_file: config.ssl_trust_store_password_path.clone(),
            kind: config.ssl_trust_store_type,
        });
        Settings {
            whom: "clients",
            prefix: "ssl.",
            key,
            trust,
            versions: match config.ssl_enabled_protocols.is_empty() {
                // Java clients up to 3.9.1 offer only TLS 1.2, so only an explicit setting restricts the versions.
                true if config.is_said("ssl.protocol") || config.ssl_protocol != "TLSv1.3" => {
                    std::slice::from_ref(&config.ssl_protocol)
                }
                _ => &config.ssl_enabled_protocols,
            },
            suites: &config.ssl_cipher_suites,
            auth: config.ssl_client_auth,
            revocation: config.ssl_crl || config.ssl_ocsp,
            is_reload: false,
        }
    }

    /// `ssl.*`, for a program that asks servers.
    fn of_servers(config: &'a Config) -> Self {
        Settings { whom: "servers", ..Self::of_clients(config) }
    }

    /// `ssl.quorum.*`.
    pub fn of_members(config: &'a Config) -> Self {
        let key = config.ssl_quorum_key_store_location.clone().map(|file| Store {
            file,
            password: config.ssl_quorum_key_store_password.clone(),
            password_file: config.ssl_quorum_key_store_password_path.clone(),
            kind: config.ssl_quorum_key_store_type,
        });
        let trust = config.ssl_quorum_trust_store_location.clone().map(|file| Store {
            file,
            password: config.ssl_quorum_trust_store_password.clone(),
            password_file: config.ssl_quorum_trust_store_password_path.clone(),
            kind: config.ssl_quorum_trust_store_type,
        });
        Settings {
            whom: "the quorum",
            prefix: "ssl.quorum.",
            key,
            trust,
            versions: &config.ssl_quorum_enabled_protocols,
            suites: &config.ssl_quorum_cipher_suites,
            auth: config.ssl_quorum_client_auth,
            revocation: config.ssl_quorum_crl || config.ssl_quorum_ocsp,
            is_reload: false,
        }
    }

    fn flawed(&self, why: impl std::fmt::Display) -> Flaw {
        Flaw { whom: self.whom, why: why.to_string() }
    }

    /// The files that a context is made of.
    pub fn files(&self) -> Vec<PathBuf> {
        [&self.key, &self.trust].into_iter().flatten().flat_map(Store::files).map(Path::to_path_buf).collect()
    }

    /// The versions that are spoken; both without a list.
    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, Flaw> {
        let mut versions = Vec::new();
        for name in self.versions {
            match name.as_str() {
                "TLSv1.3" => versions.push(&version::TLS13),
                "TLSv1.2" => versions.push(&version::TLS12),
                // Java's word for whatever it has.
                "TLS" | "Default" => versions.extend([&version::TLS13, &version::TLS12]),
                other => tracing::warn!(
                    version = other,
                    "ignoring an unsupported TLS version; only TLSv1.3 and TLSv1.2 are supported"
                ),
            }
        }
        match (versions.is_empty(), self.versions.is_empty()) {
            (false, _) => Ok(versions),
            (true, true) => Ok(vec![&version::TLS13, &version::TLS12]),
            (true, false) => {
                Err(self.flawed("none of the configured protocol versions is supported; enable TLSv1.3 or TLSv1.2"))
            }
        }
    }

    /// The cipher suites of the operator's list that exist here, in its order; all without a list.
    fn provider(&self) -> Result<Arc<CryptoProvider>, Flaw> {
        let mut provider = algorithms();
        if !self.suites.is_empty() {
            let known = std::mem::take(&mut provider.cipher_suites);
            // Java leaves the version out of the names of TLS 1.3.
            let name = |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
            let find = |wanted: &String| known.iter().find(|suite| name(suite) == *wanted).copied();
            provider.cipher_suites = self.suites.iter().filter_map(find).collect();
            if provider.cipher_suites.is_empty() {
                let known: Vec<String> = known.iter().map(name).collect();
                let (prefix, known) = (self.prefix, known.join(", "));
                return Err(self.flawed(format!("none of {prefix}ciphersuites is supported; choose from {known}")));
            }
        }
        Ok(Arc::new(provider))
    }

    /// What both sides have in common: whom they trust, and how they speak.
    pub fn parts(&self) -> Result<Parts, Flaw> {
        let prefix = self.prefix;
        if self.revocation {
            return Err(self.flawed(format!(
                "{prefix}crl and {prefix}ocsp are not supported: certificate revocation cannot be checked; remove these settings"
            )));
        }
        let provider = self.provider()?;
        let trust = match &self.trust {
            None => None,
            Some(store) => {
                let trusted =
                    store.trusted().map_err(|flaw| self.flawed(format!("{prefix}trustStore.location: {flaw}")))?;
                let trust = Trust::new(trusted, self.auth == ClientAuth::Need, &provider);
                Some(Arc::new(trust.map_err(|why| self.flawed(why))?))
            }
        };
        Ok(Parts { provider, versions: self.versions()?, trust })
    }

    /// The own key for this side of a handshake, if there is a store.
    fn key(&self, parts: &Parts, side: Side) -> Result<Option<Arc<Own>>, Flaw> {
        let Some(store) = &self.key else { return Ok(None) };
        let flawed = |flaw| self.flawed(format!("{}keyStore.location: {flaw}", self.prefix));
        let (key, chain) = store.identity(side).map_err(flawed)?;
        let key = parts.provider.key_provider.load_private_key(key).map_err(|error| {
            self.flawed(format!(
                "{}keyStore.location: the private key does not belong to the first certificate, or it is not RSA of 2,048 \
                 bits or more, P-256, P-384 or Ed25519 ({error})",
                self.prefix
            ))
        })?;
        let key = CertifiedKey::new(chain, key);
        match unusable(&key) {
            Some(why) if self.is_reload => return Err(self.flawed(format!("{}keyStore.location: {why}", self.prefix))),
            // The plain port works without it.
            Some(why) => tracing::warn!(key = format!("{}keyStore.location", self.prefix), file = ?store.file, "{why}"),
            None => {}
        }
        Ok(Some(Arc::new(Own(Arc::new(key)))))
    }

    /// For stores that replace working ones: a certificate that peers would reject is an error.
    pub(crate) fn reloading(self, is_reload: bool) -> Self {
        Settings { is_reload, ..self }
    }

    /// What the side needs that is dialled.
    pub fn accepting(&self, parts: &Parts) -> Result<Arc<ServerConfig>, Flaw> {
        let prefix = self.prefix;
        let key = self.key(parts, Side::Server)?;
        let key =
            key.ok_or_else(|| self.flawed(format!("{prefix}keyStore.location is missing; set it to the file with this server's private key and certificate")))?;
        let builder = ServerConfig::builder_with_provider(parts.provider.clone());
        let builder = builder.with_protocol_versions(&parts.versions).map_err(|error| self.flawed(error))?;
        let builder = match (self.auth, &parts.trust) {
            (ClientAuth::None, _) => builder.with_no_client_auth(),
            (_, Some(trust)) => builder.with_client_cert_verifier(trust.clone()),
            (_, None) => {
                return Err(self.flawed(format!(
                    "{prefix}trustStore.location is missing: it is needed to verify client certificates; set it, or \
                     set {prefix}clientAuth=none"
                )));
            }
        };
        let mut config = builder.with_cert_resolver(key);
        // Of the suites that both sides have, the operator's list says which is best.
        config.ignore_client_order = !self.suites.is_empty();
        // Who resumes would not be asked for a certificate that is still good.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// What the side needs that dials. Names are not checked by it: see [`check_host`].
    pub fn dialling(&self, parts: &Parts) -> Result<Arc<ClientConfig>, Flaw> {
        let prefix = self.prefix;
        let trust = parts.trust.clone();
        let trust = trust.ok_or_else(|| {
            self.flawed(format!(
                "{prefix}trustStore.location is missing; set it to the file with the trusted CA certificates"
            ))
        })?;
        let builder = ClientConfig::builder_with_provider(parts.provider.clone());
        let builder = builder.with_protocol_versions(&parts.versions).map_err(|error| self.flawed(error))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(trust);
        Ok(Arc::new(match self.key(parts, Side::Client)? {
            Some(key) => builder.with_client_cert_resolver(key),
            None => builder.with_no_client_auth(),
        }))
    }
}

/// Why peers will reject this key. They would show no reason on this side.
fn unusable(key: &CertifiedKey) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(key.cert.first()?).ok()?;
    let public = key.key.public_key();
    let public = public.as_ref().and_then(|public| SubjectPublicKeyInfo::from_der(public).ok());
    let (subject, validity) = (rfc2253(certificate.subject()), certificate.validity());
    if public
        .is_some_and(|(_, public)| public.subject_public_key.data != certificate.public_key().subject_public_key.data)
    {
        return Some(format!(
            "the private key does not belong to the first certificate, {subject:?}, so every handshake will fail; put \
             the key's own certificate first"
        ));
    }
    (!validity.is_valid()).then(|| {
        let (from, until) = (validity.not_before, validity.not_after);
        format!(
            "the certificate in the key store is expired or not yet valid ({from} to {until}); peers will reject it"
        )
    })
}

/// What both sides of a handshake are made of.
pub struct Parts {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    trust: Option<Arc<Trust>>,
}

/// What a handshake with a client of this server needs.
pub fn for_clients(config: &Config) -> Result<Arc<ServerConfig>, Flaw> {
    load_for_clients(config, false)
}

/// The same, at the start or for a reload.
pub(crate) fn load_for_clients(config: &Config, is_reload: bool) -> Result<Arc<ServerConfig>, Flaw> {
    let settings = Settings::of_clients(config).reloading(is_reload);
    if config.ssl_client_hostname_verification && config.ssl_hostname_verification {
        return Err(settings.flawed("ssl.clientHostnameVerification is not supported; remove the setting"));
    }
    settings.accepting(&settings.parts()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_port_accepts_tls_1_2_unless_a_setting_excludes_it() {
        let versions = |lines: &str, properties: &[(&str, &str)]| {
            let system = crate::config::SystemProperties::of(properties.iter().copied());
            let config = Config::parse(format!("dataDir=/nowhere\n{lines}").as_bytes(), Path::new("zoo.cfg"), &system);
            Settings::of_clients(&config.unwrap()).versions().unwrap()
        };
        assert_eq!(versions("", &[]), [&version::TLS13, &version::TLS12]);
        assert_eq!(versions("ssl.protocol=TLSv1.2", &[]), [&version::TLS12]);
        assert_eq!(versions("ssl.protocol=TLSv1.3", &[]), [&version::TLS13]);
        assert_eq!(versions("", &[("zookeeper.ssl.protocol", "TLSv1.3")]), [&version::TLS13]);
        assert_eq!(versions("ssl.enabledProtocols=TLSv1.3", &[]), [&version::TLS13]);
    }

    #[test]
    fn a_reload_refuses_a_key_that_is_not_that_of_the_certificate() {
        let sealed = include_str!("testdata/sealed-aes.pem");
        let file = tempfile::Builder::new().suffix(".pem").tempfile().unwrap();
        std::fs::write(&file, format!("{}{sealed}", include_str!("testdata/paths.pem"))).unwrap();
        let config = Config {
            ssl_key_store_location: Some(file.path().into()),
            ssl_key_store_password: Some(crate::config::Secret::new("sesame")),
            ssl_client_auth: ClientAuth::None,
            ..Config::default()
        };
        assert!(load_for_clients(&config, true).unwrap_err().to_string().contains("does not belong"));
    }

    /// Rustls would end it after 2^24 records.
    #[test]
    fn a_connection_of_tls_1_2_lasts_for_weeks_of_records_and_by_choice_for_ever() {
        let suites = algorithms().cipher_suites;
        let of_tls12 = suites.iter().filter_map(|suite| match suite {
            SupportedCipherSuite::Tls12(of) => Some(of.common.confidentiality_limit),
            SupportedCipherSuite::Tls13(_) => None,
        });
        let limits: Vec<u64> = of_tls12.collect();
        assert_eq!(limits, [u64::MAX, u64::MAX, 1 << 32, 1 << 32, 1 << 32, 1 << 32]);
        assert!(suites[0].tls13().is_some(), "the newer version renews its keys");
    }
}
