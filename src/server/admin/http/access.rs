//! Identifies the caller of the admin port, and decides what it may do. A caller that the client ports would keep out
//! needs an identity that the operator has named.

use super::super::command_runner::Viewer;
use super::Peer;
use super::routes::{HOST_REJECTED, may_be_dns_rebinding};
use super::{Running, Shared};
use crate::security::auth::{self, AuthOutcome, Policy};
use crate::state::tree::AclList;
use crate::wire::proto::acl::{self, Acl, Id};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use std::net::IpAddr;
use std::sync::Arc;

const NOT_NAMED: &str = "Not authorized: clients of this server must authenticate, so the command needs the super user \
                         (DigestAuthenticationProvider.superDigest), or a digest or ip identity that the ACL of / names";

/// The caller, with the identities of its address and of its `Authorization` header. Invalid credentials add no
/// identity.
pub(super) fn viewer(shared: &Shared, request: &Request) -> Viewer {
    let mut policy = shared.policy();
    let running = shared.running.get();
    let mut identities = authenticate(shared, request).unwrap_or_default();
    identities.extend(peer(shared, request).map(auth::ip_identity).filter(|own| !identities.contains(own)));
    let moved_to = running.and_then(|running| running.runner.moved_to());
    let mut may_connect = shared.settings.page_access.include(request.extensions().get(), moved_to);
    // HTTP has no SASL. A caller that may download the snapshot counts as logged in.
    if running.is_some_and(|it| needs_login(shared, it, request) && permission(shared, it, request).is_ok()) {
        (policy, may_connect) = (Arc::new(Policy { enforced_schemes: None, ..Policy::clone(&policy) }), true);
    }
    Viewer { policy, identities, may_connect: may_connect && !may_be_dns_rebinding(request) }
}

/// Succeeds if the caller may run a command that reads all data or changes the server. Logs a refusal.
pub(super) fn authorize(
    shared: &Shared,
    running: &Running,
    command: &str,
    request: &Request,
) -> Result<(), (StatusCode, &'static str)> {
    permission(shared, running, request).inspect_err(|(_, why)| {
        tracing::warn!(command, caller = viewer(shared, request).name(), why, "rejected an admin command");
    })
}

fn permission(shared: &Shared, running: &Running, request: &Request) -> Result<(), (StatusCode, &'static str)> {
    if may_be_dns_rebinding(request) {
        return Err((StatusCode::FORBIDDEN, HOST_REJECTED));
    }
    if !request.headers().contains_key(header::AUTHORIZATION) {
        return Err((StatusCode::UNAUTHORIZED, "Auth info is missing for the command"));
    }
    let policy = &shared.settings.policy;
    let identities = authenticate(shared, request).ok_or((StatusCode::UNAUTHORIZED, "Not authenticated"))?;
    let root: Option<AclList> = running.driver.tree.read(|tree| tree.acl(tree.get("/")?.acl()).cloned());
    if !policy.permits_each(root.as_deref(), acl::ALL, &identities) {
        return Err((StatusCode::FORBIDDEN, "Not authorized"));
    }
    if needs_login(shared, running, request) && !is_named(policy, root.as_deref().unwrap_or_default(), &identities) {
        return Err((StatusCode::FORBIDDEN, NOT_NAMED));
    }
    Ok(())
}

/// Whether every client port that this caller can reach demands a login or a certificate.
fn needs_login(shared: &Shared, running: &Running, request: &Request) -> bool {
    let settings = &shared.settings;
    let has_plain_port = || {
        running.runner.has_plain_port()
            && settings.plain_port.include(request.extensions().get(), running.runner.moved_to())
    };
    settings.policy.enforced_schemes.is_some()
        || settings.needs_certificate && running.runner.has_secure_port() && !has_plain_port()
}

/// A super user, or an identity to which an entry of its own grants ADMIN. `skipACL` names no identity.
fn is_named(policy: &Policy, root: &[Acl], identities: &[Id]) -> bool {
    let policy = Policy { skip_acl: false, ..policy.clone() };
    let grants = |entry: &Acl| policy.permits(Some(std::slice::from_ref(entry)), acl::ADMIN, identities);
    policy.is_unbound(identities) || root.iter().any(|entry| entry.id.scheme != "world" && grants(entry))
}

/// The caller's address. Behind a proxy it is the last entry of X-Forwarded-For, because the caller can set all others.
fn peer(shared: &Shared, request: &Request) -> Option<IpAddr> {
    match request.headers().get_all("x-forwarded-for").iter().next_back() {
        Some(header) if shared.settings.trusts_forwarded_for => {
            header.to_str().ok()?.rsplit(',').next()?.trim().parse().ok()
        }
        _ => request.extensions().get::<Peer>().map(|peer| peer.address),
    }
}

/// Authenticates the header `Authorization: scheme [credentials]`. Returns at least one identity, or `None`.
pub(super) fn authenticate(shared: &Shared, request: &Request) -> Option<Vec<Id>> {
    let header = String::from_utf8_lossy(request.headers().get(header::AUTHORIZATION)?.as_bytes());
    // Like Java's `String.split`, ignore trailing empty strings.
    let mut parts: Vec<&str> = header.split(' ').collect();
    while parts.last().is_some_and(|word| word.is_empty()) {
        parts.pop();
    }
    let (scheme, credentials) = match parts[..] {
        [scheme] => (scheme, None),
        [scheme, credentials] => (scheme, Some(credentials.as_bytes())),
        _ => return None,
    };
    match shared.policy().authenticate(Some(scheme), credentials, peer(shared, request)?, &[]) {
        AuthOutcome::Accepted(identities) if !identities.is_empty() => Some(identities),
        _ => None,
    }
}
