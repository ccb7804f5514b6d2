//! Builds TLS configurations from the key stores, trust stores and settings. The server's ports and the client commands
//! share them. Rustls runs the protocol; OpenSSL validates certificates and handles signatures.
//!
//! Must not depend on the server or on any ZooKeeper protocol; it uses only `config`, `os` and `printable`.

mod accepting;
mod certificate;
mod certificate_policies;
mod cipher_suites;
mod dial;
mod distinguished_name;
mod download;
mod inspect;
mod jks;
mod own_keys;
mod pem;
mod pkcs12;
mod revocation;
mod shared_trust;
mod signatures;
mod stores;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod verify_certificate;
mod verify_host_name;

pub(crate) use accepting::Accepting;
pub(crate) use dial::Dialler;
pub(crate) use dial::server_name;
pub(crate) use distinguished_name::rfc2253;
pub(crate) use own_keys::expiries;
pub(crate) use shared_trust::{SharedCa, ca_of_clients_and_members};
pub(crate) use verify_certificate::explain;
pub(crate) use verify_host_name::Rules;
pub(crate) use verify_host_name::check_peer;

use crate::config::{ClientAuth, Config};
use cipher_suites::algorithms;
use own_keys::Keys;
use revocation::Revocation;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ServerConfig, Side, SupportedCipherSuite, SupportedProtocolVersion, version};
use sha2::{Digest, Sha256};
use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stores::Store;
use verify_certificate::{Policy, Trust};

/// The first byte of a TLS connection.
pub(crate) const HANDSHAKE: u8 = 0x16;

/// An error in the TLS settings or in the files that they name.
#[derive(Debug, thiserror::Error)]
#[error("TLS for {peers}: {why}")]
pub(crate) struct Flaw {
    peers: &'static str,
    why: String,
}

/// The TLS settings for one kind of connection.
pub(crate) struct Settings<'a> {
    /// The kind of peer, for messages.
    peers: &'static str,
    /// The prefix of the settings, such as `ssl.quorum.`.
    prefix: &'static str,
    key: Option<Store>,
    trust: Option<Store>,
    /// `client.keyStore` replaces `key` on outgoing connections.
    client_key: Option<Store>,
    /// `server.trustStore` replaces `trust` on incoming connections.
    server_trust: Option<Store>,
    /// Versions by their Java names.
    versions: Cow<'a, [String]>,
    suites: Cow<'a, [String]>,
    auth: ClientAuth,
    revocation: Option<Revocation>,
    allows_weak: bool,
    is_reload: bool,
}

fn revocation(crl: bool, ocsp: bool) -> Option<Revocation> {
    if ocsp { Some(Revocation::Ocsp) } else { crl.then_some(Revocation::Crl) }
}

impl<'a> Settings<'a> {
    /// `ssl.*`, for the server's port.
    pub(crate) fn of_clients(config: &'a Config) -> Self {
        Settings {
            peers: "clients",
            prefix: "ssl.",
            key: Store::new(
                "ssl.keyStore",
                config.ssl_key_store_location.clone(),
                config.ssl_key_store_password.clone(),
                config.ssl_key_store_password_path.clone(),
                config.ssl_key_store_type,
            ),
            trust: Store::new(
                "ssl.trustStore",
                config.ssl_trust_store_location.clone(),
                config.ssl_trust_store_password.clone(),
                config.ssl_trust_store_password_path.clone(),
                config.ssl_trust_store_type,
            ),
            client_key: Store::new(
                "ssl.client.keyStore",
                config.ssl_client_key_store_location.clone(),
                config.ssl_client_key_store_password.clone(),
                config.ssl_client_key_store_password_path.clone(),
                config.ssl_client_key_store_type,
            ),
            server_trust: Store::new(
                "ssl.server.trustStore",
                config.ssl_server_trust_store_location.clone(),
                config.ssl_server_trust_store_password.clone(),
                config.ssl_server_trust_store_password_path.clone(),
                config.ssl_server_trust_store_type,
            ),
            versions: Cow::Borrowed(match config.ssl_enabled_protocols.is_empty() {
                // Java clients up to 3.9.1 offer only TLS 1.2, so only an explicit setting restricts the versions.
                true if config.is_said("ssl.protocol") || config.ssl_protocol != "TLSv1.3" => {
                    std::slice::from_ref(&config.ssl_protocol)
                }
                _ => &config.ssl_enabled_protocols,
            }),
            suites: Cow::Borrowed(&config.ssl_cipher_suites),
            auth: config.ssl_client_auth,
            revocation: revocation(config.ssl_crl, config.ssl_ocsp),
            allows_weak: config.ssl_allow_weak_algorithms,
            is_reload: false,
        }
    }

    /// `ssl.*`, for a client command.
    fn of_servers(config: &'a Config) -> Self {
        Settings { peers: "servers", server_trust: None, ..Self::of_clients(config) }
    }

    /// `ssl.quorum.*`.
    pub(crate) fn of_members(config: &'a Config) -> Self {
        Settings {
            peers: "the quorum",
            prefix: "ssl.quorum.",
            key: Store::new(
                "ssl.quorum.keyStore",
                config.ssl_quorum_key_store_location.clone(),
                config.ssl_quorum_key_store_password.clone(),
                config.ssl_quorum_key_store_password_path.clone(),
                config.ssl_quorum_key_store_type,
            ),
            trust: Store::new(
                "ssl.quorum.trustStore",
                config.ssl_quorum_trust_store_location.clone(),
                config.ssl_quorum_trust_store_password.clone(),
                config.ssl_quorum_trust_store_password_path.clone(),
                config.ssl_quorum_trust_store_type,
            ),
            client_key: Store::new(
                "ssl.quorum.client.keyStore",
                config.ssl_quorum_client_key_store_location.clone(),
                config.ssl_quorum_client_key_store_password.clone(),
                config.ssl_quorum_client_key_store_password_path.clone(),
                config.ssl_quorum_client_key_store_type,
            ),
            server_trust: Store::new(
                "ssl.quorum.server.trustStore",
                config.ssl_quorum_server_trust_store_location.clone(),
                config.ssl_quorum_server_trust_store_password.clone(),
                config.ssl_quorum_server_trust_store_password_path.clone(),
                config.ssl_quorum_server_trust_store_type,
            ),
            versions: Cow::Borrowed(&config.ssl_quorum_enabled_protocols),
            suites: Cow::Borrowed(&config.ssl_quorum_cipher_suites),
            auth: config.ssl_quorum_client_auth,
            revocation: revocation(config.ssl_quorum_crl, config.ssl_quorum_ocsp),
            allows_weak: config.ssl_quorum_allow_weak_algorithms,
            is_reload: false,
        }
    }

    /// The admin server uses the quorum's settings, without revocation checking (`JettyAdminServer`).
    pub(crate) fn of_admin(config: &'a Config) -> Self {
        let auth = if config.admin_need_client_auth { ClientAuth::Need } else { ClientAuth::None };
        let own_trust = Store::new("admin.trustStore", config.admin_trust_store_location.clone(), None, None, None);
        let mut members = Self::of_members(config);
        let server_trust = own_trust.or(members.server_trust.take());
        Settings { peers: "the admin server", auth, revocation: None, client_key: None, server_trust, ..members }
    }

    /// `metricsProvider.ssl.*`.
    pub(crate) fn of_metrics(config: &'a Config) -> Self {
        let trust = Store::new(
            "metricsProvider.ssl.trustStore",
            config.metrics_trust_store_location.clone(),
            config.metrics_trust_store_password.clone(),
            None,
            config.metrics_trust_store_type,
        );
        Settings {
            peers: "the metrics port",
            prefix: "metricsProvider.ssl.",
            key: Store::new(
                "metricsProvider.ssl.keyStore",
                config.metrics_key_store_location.clone(),
                config.metrics_key_store_password.clone(),
                None,
                config.metrics_key_store_type,
            ),
            auth: match (config.metrics_need_client_auth, config.metrics_want_client_auth && trust.is_some()) {
                (true, _) => ClientAuth::Need,
                (false, true) => ClientAuth::Want,
                (false, false) => ClientAuth::None,
            },
            trust,
            client_key: None,
            server_trust: None,
            versions: config.metrics_enabled_protocols.as_slice().into(),
            suites: config.metrics_cipher_suites.as_slice().into(),
            revocation: None,
            allows_weak: config.metrics_allow_weak_algorithms,
            is_reload: false,
        }
    }

    fn error(&self, why: impl std::fmt::Display) -> Flaw {
        Flaw { peers: self.peers, why: why.to_string() }
    }

    /// The files of all stores and passwords.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let stores = [&self.key, &self.trust, &self.client_key, &self.server_trust];
        stores.into_iter().flatten().flat_map(Store::files).map(Path::to_path_buf).collect()
    }

    /// The kind of peer, for messages.
    pub(crate) fn peers(&self) -> &'static str {
        self.peers
    }

    /// A hash of the stores' settings and of the contents of their files.
    pub(crate) fn fingerprint(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        for store in [&self.key, &self.trust, &self.client_key, &self.server_trust].into_iter().flatten() {
            store.hash_into(&mut hash);
        }
        hash.finalize().into()
    }

    /// The enabled protocol versions. The default is TLS 1.3 and TLS 1.2.
    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, Flaw> {
        let mut versions = Vec::new();
        for name in self.versions.iter() {
            match name.as_str() {
                "TLSv1.3" => versions.push(&version::TLS13),
                "TLSv1.2" => versions.push(&version::TLS12),
                // In Java, these names select all supported versions.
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
                Err(self.error("none of the configured protocol versions is supported; enable TLSv1.3 or TLSv1.2"))
            }
        }
    }

    /// A provider with the configured cipher suites that are supported, in the configured order. The default is all
    /// suites.
    fn provider(&self) -> Result<Arc<CryptoProvider>, Flaw> {
        let mut provider = algorithms();
        if !self.suites.is_empty() {
            let known = std::mem::take(&mut provider.cipher_suites);
            // Java's names of the TLS 1.3 suites do not contain the version.
            let name = |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
            let find = |wanted: &String| known.iter().find(|suite| name(suite) == *wanted).copied();
            provider.cipher_suites = self.suites.iter().filter_map(find).collect();
            if provider.cipher_suites.is_empty() {
                let known: Vec<String> = known.iter().map(name).collect();
                let (prefix, known) = (self.prefix, known.join(", "));
                return Err(self.error(format!(
                    "none of {prefix}ciphersuites is supported (CBC suites are not); choose from {known}"
                )));
            }
        }
        Ok(Arc::new(provider))
    }

    /// Loads the trust stores and selects the algorithms. With `crl` or `ocsp`, a handshake that uses the result may
    /// block on a download.
    pub(crate) fn parts(&self) -> Result<Parts, Flaw> {
        let load = |store: &Store| {
            let policy = Policy {
                store: format!("{}.location={}", store.setting, store.file.display()),
                prefix: self.prefix,
                requires_certificate: self.auth == ClientAuth::Need,
                allows_weak: self.allows_weak,
                revocation: self.revocation,
            };
            let trust = Trust::new(store.trusted().map_err(|why| self.error(why))?, policy);
            trust.map(Arc::new).map_err(|error| self.error(store.error(error)))
        };
        let (provider, versions) = (self.provider()?, self.versions()?);
        let trust_in_servers = self.trust.as_ref().map(load).transpose()?;
        let trust_in_clients = self.server_trust.as_ref().map(load).transpose()?.or_else(|| trust_in_servers.clone());
        Ok(Parts { provider, versions, trust_in_servers, trust_in_clients })
    }

    fn keys(&self, store: &Store, side: Side) -> Result<Arc<Keys>, Flaw> {
        let (keys, defect) = Keys::load(store, side, self.prefix, self.allows_weak).map_err(|why| self.error(why))?;
        match defect {
            Some(why) if self.is_reload => return Err(self.error(store.error(why))),
            // At startup this is only a warning, because the plain port works without a valid certificate.
            Some(why) => tracing::warn!(key = format!("{}.location", store.setting), file = ?store.file, "{why}"),
            None => {}
        }
        Ok(keys)
    }

    /// For stores that replace working ones: a certificate that peers would reject is an error.
    pub(crate) fn reloading(self, is_reload: bool) -> Self {
        Settings { is_reload, ..self }
    }

    /// The configuration for incoming connections.
    pub(crate) fn accepting(&self, parts: &Parts) -> Result<Accepting, Flaw> {
        let prefix = self.prefix;
        let store = self.key.as_ref().ok_or_else(|| {
            self.error(format!(
                "{prefix}keyStore.location is missing; set it to the file with this server's private key and certificate"
            ))
        })?;
        let keys = self.keys(store, Side::Server)?;
        Accepting::new(&parts.provider, |provider| self.server_config(parts, provider, keys.clone()))
    }

    fn server_config(&self, parts: &Parts, provider: CryptoProvider, keys: Arc<Keys>) -> Result<ServerConfig, Flaw> {
        let prefix = self.prefix;
        let builder = ServerConfig::builder_with_provider(provider.into());
        let builder = builder.with_protocol_versions(&parts.versions).map_err(|error| self.error(error))?;
        let builder = match (self.auth, &parts.trust_in_clients) {
            (ClientAuth::None, _) => builder.with_no_client_auth(),
            (_, Some(trust)) => builder.with_client_cert_verifier(trust.clone()),
            (_, None) => {
                let switch = match self.peers {
                    "the admin server" => "admin.needClientAuth=false".into(),
                    "the metrics port" => format!("{prefix}need.client.auth=false"),
                    _ => format!("{prefix}clientAuth=none"),
                };
                return Err(self.error(format!(
                    "{prefix}trustStore.location is missing: it is needed to verify client certificates; set it, or \
                     set {switch}"
                )));
            }
        };
        let mut config = builder.with_cert_resolver(keys);
        // If the operator has listed cipher suites, that order takes precedence over the client's.
        config.ignore_client_order = !self.suites.is_empty();
        // A resumed session would skip the check of a certificate that has expired or been revoked since.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// The configuration for outgoing connections. It does not check host names: see [`verify_host_name::check_host`].
    pub(crate) fn dialling(&self, parts: &Parts) -> Result<Arc<ClientConfig>, Flaw> {
        let prefix = self.prefix;
        let trust = parts.trust_in_servers.clone().ok_or_else(|| {
            self.error(format!(
                "{prefix}trustStore.location is missing; set it to the file with the trusted CA certificates"
            ))
        })?;
        let builder = ClientConfig::builder_with_provider(parts.provider.clone());
        let builder = builder.with_protocol_versions(&parts.versions).map_err(|error| self.error(error))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(trust);
        let mut config = match self.client_key.as_ref().or(self.key.as_ref()) {
            Some(store) => builder.with_client_cert_resolver(self.keys(store, Side::Client)?),
            None => builder.with_no_client_auth(),
        };
        config.resumption = rustls::client::Resumption::disabled();
        Ok(Arc::new(config))
    }
}

/// The files of all stores that a server with this configuration may load.
pub(crate) fn server_files(config: &Config) -> Vec<PathBuf> {
    [
        Settings::of_clients(config),
        Settings::of_members(config),
        Settings::of_admin(config),
        Settings::of_metrics(config),
    ]
    .map(|one| one.files())
    .concat()
}

/// The algorithms, versions and trust stores that the configurations for incoming and outgoing connections share.
pub(crate) struct Parts {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    trust_in_servers: Option<Arc<Trust>>,
    trust_in_clients: Option<Arc<Trust>>,
}

/// The TLS configuration of the client port. Fails if `config` enables the verification of client host names, which a
/// `ServerConfig` cannot do.
#[cfg(any(test, feature = "simulation"))]
pub(crate) fn for_clients(config: &Config) -> Result<Accepting, Flaw> {
    let settings = Settings::of_clients(config);
    if config.ssl_client_hostname_verification && config.ssl_hostname_verification {
        return Err(settings.error("ssl.clientHostnameVerification needs a call of check_host after the handshake"));
    }
    settings.accepting(&settings.parts()?)
}
