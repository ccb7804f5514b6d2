//! Authentication and authorization: the identities of a connection, permission checks, and the validation and
//! expansion of ACLs. Each scheme has its own submodule.
//!
//! Must not depend on sockets, clocks, the data tree or `config`; the caller supplies plain values.

mod acl_index;
pub(crate) mod confinement;
mod digest;
pub(crate) mod digest_md5;
mod ip;
mod java_regex;
pub(crate) use super::kerberos::protocol as kerberos;
pub(crate) mod key;
pub(crate) mod names;
mod permission_cache;
pub(crate) mod sasl;
pub(crate) mod session_password;
mod x500;

#[cfg(test)]
mod tests;

pub(crate) use acl_index::IndexedAcl;
pub(crate) use digest::Algorithm;
pub(crate) use ip::identity as ip_identity;
pub(crate) use permission_cache::Verdicts;

use crate::wire::jute::lossy;
use crate::wire::proto::ErrorCode;
use crate::wire::proto::acl::{Acl, AclEntry, Id, READ};
use std::collections::HashSet;
use std::net::IpAddr;

/// The maximum number of identities of a connection, far more than clients use. Java has no limit, but every ACL check
/// costs time for each identity.
pub(crate) const IDENTITIES_MAX: usize = 100;
/// The maximum number of entries in an ACL that a client sets. Java has no limit, but every request for the znode
/// checks the ACL.
pub(crate) const ENTRIES_MAX: usize = 10_000;
/// The maximum size of a connection's identities. A learner forwards them to the leader with each request.
pub(crate) const IDENTITY_BYTES_MAX: usize = 64 << 10;
/// The maximum size to which the `auth` entries of one ACL may expand. It grows with entries times identities.
pub(crate) const EXPANSION_BYTES_MAX: usize = 1 << 20;

/// The scheme that marks a login of `readerDigests`. Like `super`, it has no provider.
const READER: &str = "reader";

/// The settings for authentication and authorization. The default is that of an unconfigured server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Policy {
    /// `skipACL`: nothing is checked.
    pub skip_acl: bool,
    /// `DigestAuthenticationProvider.enabled`.
    pub digest_enabled: bool,
    /// `DigestAuthenticationProvider.digestAlg`.
    pub digest_algorithm: Algorithm,
    /// `DigestAuthenticationProvider.superDigest`: the digest identity that is also a super user.
    pub super_digest: Option<String>,
    /// `operatorDigests`: further ones.
    pub operator_digests: Vec<String>,
    /// `readerDigests`: the digest identities that have READ on every znode.
    pub reader_digests: Vec<String>,
    /// The SASL provider is registered: `sasl` entries are valid and match.
    pub sasl: bool,
    /// `letAnySaslUserDoX`: an entry with exactly this id matches each SASL identity.
    pub let_any_sasl_user: Option<String>,
    /// Values of `superUser` and `superUser.*`: SASL identities that are super users.
    pub sasl_super_users: Vec<String>,
    /// The X.509 provider is registered.
    pub x509: bool,
    /// `X509AuthenticationProvider.superUser`.
    pub x509_super_user: Option<String>,
    /// The ensemble provider is registered.
    pub ensemble: bool,
    /// `ensembleAuthName`; `None` accepts every name.
    pub ensemble_names: Option<Vec<String>>,
    /// Schemes of which a connection must hold one (`enforce.auth.schemes`, or `sasl` when sessions require SASL);
    /// `None` when nothing is enforced.
    pub enforced_schemes: Option<Vec<String>>,
}

impl Default for Policy {
    fn default() -> Self {
        Policy {
            skip_acl: false,
            digest_enabled: true,
            digest_algorithm: Algorithm::default(),
            super_digest: None,
            operator_digests: Vec::new(),
            reader_digests: Vec::new(),
            sasl: false,
            let_any_sasl_user: None,
            sasl_super_users: Vec::new(),
            x509: false,
            x509_super_user: None,
            ensemble: false,
            ensemble_names: None,
            enforced_schemes: None,
        }
    }
}

/// The result of an auth packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AuthOutcome {
    /// Reply OK, and add these identities to the connection. It may hold some of them already.
    Accepted(Vec<Id>),
    /// Reply `AUTH_FAILED`, then close.
    Refused(Refusal),
    /// The client named another ensemble. Close without a reply, so that it tries another server; after an error reply
    /// it would give up (`EnsembleAuthenticationProvider`).
    WrongEnsemble,
}

/// Why an auth packet was refused; for the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    /// No provider of that name.
    #[error("no authentication provider for this scheme")]
    UnknownScheme,
    /// The data was null.
    #[error("no credentials in the packet")]
    NoData,
    /// SASL has its own exchange.
    #[error("the sasl scheme needs a SASL exchange, not an auth packet")]
    SaslPacket,
    /// X.509 identities come from the TLS handshake.
    #[error("the connection has no client certificate")]
    NoCertificate,
    /// More than [`IDENTITIES_MAX`] or [`IDENTITY_BYTES_MAX`].
    #[error("the connection holds too many identities")]
    TooManyIdentities,
}

/// A setting that contradicts another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PolicyError {
    /// Authentication is enforced, but by no scheme.
    #[error("zookeeper.enforce.auth.enabled is true, so zookeeper.enforce.auth.schemes must be configured")]
    NoEnforcedScheme,
    /// Authentication is enforced by a scheme that has no provider.
    #[error("authentication scheme {0} in zookeeper.enforce.auth.schemes is not available")]
    UnknownEnforcedScheme(String),
}

/// The authentication provider of a scheme.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Provider {
    Ip,
    Digest,
    Sasl,
    X509,
    Ensemble,
    Key,
}

impl Policy {
    /// Rejects settings that would lock out every client. Call it once, at startup.
    pub(crate) fn validate(&self) -> Result<(), PolicyError> {
        let Some(schemes) = &self.enforced_schemes else { return Ok(()) };
        if schemes.is_empty() {
            return Err(PolicyError::NoEnforcedScheme);
        }
        match schemes.iter().find(|scheme| self.provider(scheme).is_none()) {
            Some(scheme) => Err(PolicyError::UnknownEnforcedScheme(scheme.clone())),
            None => Ok(()),
        }
    }

    /// The provider of a scheme, if this server has it (`ProviderRegistry`). `world`, `auth` and `super` have none.
    /// `key` is always known here. Whether it is configured matters only where its identities and ACL entries are
    /// created.
    fn provider(&self, scheme: &str) -> Option<Provider> {
        match scheme {
            "ip" => Some(Provider::Ip),
            "digest" if self.digest_enabled => Some(Provider::Digest),
            "sasl" if self.sasl => Some(Provider::Sasl),
            "x509" if self.x509 => Some(Provider::X509),
            "ensemble" if self.ensemble => Some(Provider::Ensemble),
            key::SCHEME => Some(Provider::Key),
            _ => None,
        }
    }

    /// Whether a connection with these identities has one of the wanted permissions (`ZooKeeperServer.checkACL`).
    /// No list, or an empty one, is open to all.
    pub(crate) fn permits(&self, list: Option<&[Acl]>, wanted: i32, ids: &[Id]) -> bool {
        let list = list.unwrap_or_default();
        list.is_empty()
            || self.is_unbound(ids)
            || list.iter().any(|acl| self.grants(acl, wanted, ids))
            || wanted & READ != 0 && is_reader(ids)
    }

    /// Whether all of the wanted permissions are granted (the admin server's rule for snapshot and restore).
    pub(crate) fn permits_each(&self, list: Option<&[Acl]>, wanted: i32, ids: &[Id]) -> bool {
        (0..32).map(|bit| wanted & (1 << bit)).filter(|bit| *bit != 0).all(|bit| self.permits(list, bit, ids))
    }

    /// Whether the connection bypasses ACL checks: it is a superuser, or `skipACL` is set.
    pub(crate) fn is_unbound(&self, ids: &[Id]) -> bool {
        self.skip_acl || ids.iter().any(|id| id.scheme == "super")
    }

    fn grants(&self, acl: &Acl, wanted: i32, ids: &[Id]) -> bool {
        if acl.perms & wanted == 0 {
            return false;
        }
        if is_anyone(&acl.id.scheme, &acl.id.id) {
            return true;
        }
        let Some(provider) = self.provider(&acl.id.scheme) else { return false };
        ids.iter().any(|id| id.scheme == acl.id.scheme && self.matches(provider, &id.id, &acl.id.id))
    }

    fn matches(&self, provider: Provider, id: &str, expression: &str) -> bool {
        match provider {
            Provider::Ip => ip::matches(id, expression),
            Provider::Digest | Provider::Key => id == expression,
            Provider::Sasl => {
                id == expression || id == "super" || self.let_any_sasl_user.as_deref() == Some(expression)
            }
            Provider::X509 => id == expression || self.x509_super_user.as_deref() == Some(id),
            Provider::Ensemble => false,
        }
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn fix_acl(&self, acl: &Option<Vec<AclEntry<'_>>>, ids: &[Id]) -> Result<Vec<Acl>, ErrorCode> {
        self.fix_acl_with(acl, ids, false)
    }

    /// The ACL that create and setACL store (`PrepRequestProcessor.fixupACL`): removes duplicates, validates each
    /// entry, and replaces `auth` with the connection's identities. A null id gives `MARSHALLING_ERROR` where Java
    /// throws a `NullPointerException`, and `INVALID_ACL` where Java rejects the entry without reading the id. The
    /// server may have the scheme `key`.
    pub(crate) fn fix_acl_with(
        &self,
        acl: &Option<Vec<AclEntry<'_>>>,
        ids: &[Id],
        has_key_scheme: bool,
    ) -> Result<Vec<Acl>, ErrorCode> {
        let sent = acl.as_deref().unwrap_or_default();
        if sent.is_empty() {
            return Err(ErrorCode::INVALID_ACL);
        }
        let mut fixed = Vec::with_capacity(sent.len());
        let mut expansion = Expansion { ids: self.proven(ids), bytes_left: EXPANSION_BYTES_MAX };
        for entry in without_duplicates(sent)? {
            let Some(scheme) = entry.scheme.as_deref() else { return Err(ErrorCode::INVALID_ACL) };
            match scheme {
                key::SCHEME if !has_key_scheme => return Err(ErrorCode::INVALID_ACL),
                "auth" => expansion.expand(entry.perms, &mut fixed)?,
                _ => {
                    let id = self.valid_id(scheme, entry.id.as_deref())?;
                    fixed.push(Acl::new(entry.perms, scheme, id));
                }
            }
        }
        if fixed.len() > ENTRIES_MAX { Err(ErrorCode::INVALID_ACL) } else { Ok(fixed) }
    }

    /// Returns the id of an entry if it is valid for its scheme.
    fn valid_id<'a>(&self, scheme: &str, id: Option<&'a str>) -> Result<&'a str, ErrorCode> {
        if scheme == "world" {
            return match id {
                Some("anyone") => Ok("anyone"),
                Some(_) => Err(ErrorCode::INVALID_ACL),
                None => Err(ErrorCode::MARSHALLING_ERROR),
            };
        }
        let provider = self.provider(scheme).ok_or(ErrorCode::INVALID_ACL)?;
        if provider == Provider::Ensemble {
            return Err(ErrorCode::INVALID_ACL);
        }
        let id = id.ok_or(ErrorCode::MARSHALLING_ERROR)?;
        let valid = match provider {
            Provider::Ip => ip::is_valid(id),
            Provider::Digest => digest::is_valid(id),
            Provider::Sasl => names::is_kerberos_name(id),
            Provider::X509 => x500::is_valid(id),
            Provider::Key => true,
            Provider::Ensemble => false,
        };
        if valid { Ok(id) } else { Err(ErrorCode::INVALID_ACL) }
    }

    /// The identities that `auth` expands to: those whose provider authenticates the client. The `ip` provider does
    /// not, and `super` has no provider.
    fn proven<'a>(&self, ids: &'a [Id]) -> Vec<&'a Id> {
        let proves = |id: &&Id| {
            matches!(
                self.provider(&id.scheme),
                Some(Provider::Digest | Provider::Sasl | Provider::X509 | Provider::Key)
            )
        };
        ids.iter().filter(proves).collect()
    }

    /// Processes an auth packet of a connection from `remote` that holds `ids`.
    pub(crate) fn authenticate(
        &self,
        scheme: Option<&str>,
        data: Option<&[u8]>,
        remote: IpAddr,
        ids: &[Id],
    ) -> AuthOutcome {
        let added = match scheme.and_then(|scheme| self.provider(scheme)) {
            // `key::authenticate` needs the tree.
            None | Some(Provider::Key) => Err(Refusal::UnknownScheme),
            Some(Provider::Ip) => Ok(vec![ip_identity(remote)]),
            Some(Provider::Digest) => data.ok_or(Refusal::NoData).map(|data| self.digest_ids(data)),
            Some(Provider::Sasl) => Err(Refusal::SaslPacket),
            // The TLS handshake has already added the identities of the certificate chain.
            Some(Provider::X509) if ids.iter().any(|id| id.scheme == "x509") => Ok(Vec::new()),
            Some(Provider::X509) => Err(Refusal::NoCertificate),
            Some(Provider::Ensemble) if self.is_our_ensemble(data.unwrap_or_default()) => Ok(Vec::new()),
            Some(Provider::Ensemble) => return AuthOutcome::WrongEnsemble,
        };
        match added {
            Ok(added) if !fits(ids, &added) => AuthOutcome::Refused(Refusal::TooManyIdentities),
            Ok(added) => AuthOutcome::Accepted(added),
            Err(refusal) => AuthOutcome::Refused(refusal),
        }
    }

    fn digest_ids(&self, data: &[u8]) -> Vec<Id> {
        let digest = self.digest_algorithm.identity(&lossy(data));
        let is_super = self.super_digest.as_ref() == Some(&digest) || self.operator_digests.contains(&digest);
        let super_id = is_super.then(|| Id::new("super", ""));
        let reader_id = self.reader_digests.contains(&digest).then(|| Id::new(READER, ""));
        super_id.into_iter().chain(reader_id).chain([Id::new("digest", digest)]).collect()
    }

    fn is_our_ensemble(&self, name: &[u8]) -> bool {
        let Some(names) = &self.ensemble_names else { return true };
        name.is_empty() || names.iter().any(|ours| *ours == lossy(name))
    }

    /// Identities of a completed SASL exchange.
    pub(crate) fn sasl_ids(&self, authorization_id: &str) -> Vec<Id> {
        let is_super =
            !authorization_id.is_empty() && self.sasl_super_users.iter().any(|user| user == authorization_id);
        let super_id = is_super.then(|| Id::new("super", ""));
        [Id::new("sasl", authorization_id)].into_iter().chain(super_id).collect()
    }

    /// Identities of an accepted client certificate, named by its subject in the form of RFC 2253.
    pub(crate) fn x509_ids(&self, subject: &str) -> Vec<Id> {
        let is_super = self.x509_super_user.as_deref() == Some(subject);
        let super_id = is_super.then(|| Id::new("super", subject));
        super_id.into_iter().chain([Id::new("x509", subject)]).collect()
    }

    /// Whether the connection has an identity of an enforced scheme (`AuthenticationHelper`). If not, the caller
    /// replies `SESSION_CLOSED_REQUIRE_SASL_AUTH`, whatever the scheme is, and closes it. Auth and SASL packets are
    /// exempt.
    pub(crate) fn admits(&self, ids: &[Id]) -> bool {
        match &self.enforced_schemes {
            None => true,
            Some(schemes) => ids.iter().any(|id| schemes.iter().any(|scheme| *scheme == id.scheme)),
        }
    }

    /// Whether a failed SASL exchange ends the connection with `SESSION_CLOSED_REQUIRE_SASL_AUTH`.
    pub(crate) fn requires_sasl(&self) -> bool {
        self.enforced_schemes.as_ref().is_some_and(|schemes| schemes.iter().any(|scheme| scheme == "sasl"))
    }

    /// The user name that whoAmI shows for an identity. It is empty if the scheme has no provider
    /// (`AuthUtil.getClientInfos`).
    pub(crate) fn user<'a>(&self, id: &'a Id) -> &'a str {
        match self.provider(&id.scheme) {
            None => "",
            Some(Provider::Digest) => digest::user(&id.id),
            Some(_) => &id.id,
        }
    }

    /// An identity without its secret, as `scheme:user`. If digest credentials had no colon, the user name is the
    /// secret, so only the scheme is shown.
    pub(crate) fn public_name(&self, id: &Id) -> String {
        let user = self.user(id);
        match id.scheme == "digest" && self.digest_algorithm.identity(user) == id.id {
            true => id.scheme.to_string(),
            false => format!("{}:{user}", id.scheme),
        }
    }

    /// The users of a connection as the audit log shows them: joined by commas, `None` when there are none.
    pub(crate) fn users(&self, ids: &[Id]) -> Option<String> {
        let users: Vec<&str> = ids.iter().map(|id| self.user(id)).filter(|user| !user.trim().is_empty()).collect();
        (!users.is_empty()).then(|| users.join(","))
    }
}

/// Hides password digests, as getACL does for a connection that has READ but not ADMIN permission.
pub(crate) fn redact(list: &[Acl]) -> Vec<Acl> {
    let hide = |acl: &Acl| match (acl.id.scheme.as_str(), acl.id.id.split_once(':')) {
        ("digest", Some((user, _))) => Acl::new(acl.perms, "digest", &format!("{user}:x")),
        _ => acl.clone(),
    };
    list.iter().map(hide).collect()
}

/// The union of the permissions of the `world:anyone` entries.
pub(crate) fn world_permissions(list: &[Acl]) -> i32 {
    list.iter().filter(|acl| is_anyone(&acl.id.scheme, &acl.id.id)).fold(0, |perms, acl| perms | acl.perms)
}

pub(crate) fn is_reader(ids: &[Id]) -> bool {
    ids.iter().any(|id| id.scheme == READER)
}

fn is_anyone(scheme: &str, id: &str) -> bool {
    scheme == "world" && id == "anyone"
}

fn fits(ids: &[Id], added: &[Id]) -> bool {
    let new: Vec<&Id> = added.iter().filter(|id| !ids.contains(id)).collect();
    let bytes: usize = ids.iter().chain(new.iter().copied()).map(|id| id.scheme.len() + id.id.len()).sum();
    new.is_empty() || (ids.len() + new.len() <= IDENTITIES_MAX && bytes <= IDENTITY_BYTES_MAX)
}

/// Expands `auth` entries to the connection's authenticated identities, within a size limit.
struct Expansion<'a> {
    ids: Vec<&'a Id>,
    bytes_left: usize,
}

impl Expansion<'_> {
    fn expand(&mut self, perms: i32, fixed: &mut Vec<Acl>) -> Result<(), ErrorCode> {
        let bytes: usize = self.ids.iter().map(|id| 12 + id.scheme.len() + id.id.len()).sum();
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(ErrorCode::INVALID_ACL)?;
        if self.ids.is_empty() {
            return Err(ErrorCode::INVALID_ACL);
        }
        fixed.extend(self.ids.iter().map(|id| Acl { perms, id: (*id).clone() }));
        Ok(())
    }
}

/// Keeps the first of equal entries. Before it validates any entry, Java compares each with the earlier ones, field by
/// field. A comparison that reaches a null field throws, which the client sees as `MARSHALLING_ERROR`.
fn without_duplicates<'s, 'a>(sent: &'s [AclEntry<'a>]) -> Result<Vec<&'s AclEntry<'a>>, ErrorCode> {
    if sent.len() == 1 {
        return Ok(vec![&sent[0]]);
    }
    let mut kept = Vec::with_capacity(sent.len());
    let (mut seen, mut compared) = (HashSet::with_capacity(sent.len()), HashSet::with_capacity(sent.len()));
    for entry in sent {
        let (perms, scheme, id) = (entry.perms, entry.scheme.as_deref(), entry.id.as_deref());
        let throws_in_java = match (scheme, id) {
            (None, _) => compared.contains(&(perms, None)),
            (scheme, None) => compared.contains(&(perms, scheme)),
            _ => false,
        };
        if throws_in_java {
            return Err(ErrorCode::MARSHALLING_ERROR);
        }
        compared.extend([(perms, None), (perms, scheme)]);
        if seen.insert((perms, scheme, id)) {
            kept.push(entry);
        }
    }
    Ok(kept)
}
