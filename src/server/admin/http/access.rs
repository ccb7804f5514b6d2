//! Identifies the caller of the admin port, and decides what it may do. A caller that the client ports would keep out
//! needs an identity that the operator has named. `untrusted` limits the remote callers without one.

use super::super::command_runner::Viewer;
use super::local::LocalUser;
use super::page_relay::Visitor;
use super::routes::{HOST_REJECTED, may_be_dns_rebinding};
use super::untrusted::{OPERATORS_ONLY, Transfer};
use super::{Running, Shared};
use crate::config::Ensemble;
use crate::os::resolver;
use crate::security::auth::{self, AuthOutcome, Policy};
use crate::server::net::origin::{Origin, Peer};
use crate::state::tree::AclList;
use crate::telemetry::admin::commands::named;
use crate::wire::proto::acl::{self, Acl, Id};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

const NOT_NAMED: &str = "Not authorized: clients of this server must authenticate, so the command needs the super user \
                         (DigestAuthenticationProvider.superDigest), or a digest or ip identity that the ACL of / names";
const ADMINISTRATORS_ONLY: &str = "Not authorized: admin.requireAdministrator is on, so the command needs the super user \
                                   (DigestAuthenticationProvider.superDigest), or a digest or ip identity that the ACL of / names";

/// The caller, with the identities of its address and of its `Authorization` header. Invalid credentials add no
/// identity.
pub(super) fn viewer(shared: &Shared, request: &Request) -> Viewer {
    let mut policy = shared.policy();
    if let Some(LocalUser(user)) = request.extensions().get() {
        return Viewer {
            policy,
            identities: vec![Viewer::local_identity(*user)],
            may_connect: true,
            is_untrusted: false,
            confined: None,
        };
    }

    let running = shared.running.get();
    let mut identities = authenticate(shared, request).unwrap_or_default();
    identities.extend(peer(shared, request).map(auth::ip_identity).filter(|own| !identities.contains(own)));
    let moved_to = running.and_then(|running| running.runner.moved_to());
    let mut may_connect = shared.settings.page_access.include(request, moved_to);
    // HTTP has no SASL. A caller that may download the snapshot counts as logged in, and so does a reader.
    let is_logged_in = |it: &Running| needs_login(shared, it, request) && permission(shared, it, request).is_ok();
    if running.is_some_and(is_logged_in) || auth::is_reader(&identities) {
        (policy, may_connect) = (Arc::new(Policy { enforced_schemes: None, ..Policy::clone(&policy) }), true);
    }
    may_connect &= !may_be_dns_rebinding(request);

    let confined = running.and_then(|running| running.driver.confinement.get()?.of(&identities));
    Viewer { policy, identities, may_connect, is_untrusted: false, confined }
}

/// Succeeds if the caller may run a command that reads all data or changes the server. Logs a refusal.
pub(super) fn authorize(
    shared: &Shared,
    running: &Running,
    command: &str,
    request: &Request,
) -> Result<(), (StatusCode, &'static str)> {
    let limit_untrusted = |()| {
        let verdict = match named(command) {
            Some(command) => Transfer::new(command.work, shared, running, request).check(running),
            None if is_operator(shared, &viewer(shared, request), request) => Ok(()),
            None => Err(OPERATORS_ONLY),
        };
        verdict.map_err(|why| (StatusCode::FORBIDDEN, why))
    };
    let confine = |()| viewer(shared, request).check_unconfined().map_err(|why| (StatusCode::FORBIDDEN, why));

    permission(shared, running, request).and_then(limit_untrusted).and_then(confine).inspect_err(|(_, why)| {
        tracing::warn!(command, caller = viewer(shared, request).name(), why, "rejected an admin command");
    })
}

fn permission(shared: &Shared, running: &Running, request: &Request) -> Result<(), (StatusCode, &'static str)> {
    if is_local_user(request) {
        return Ok(());
    }
    if may_be_dns_rebinding(request) {
        return Err((StatusCode::FORBIDDEN, HOST_REJECTED));
    }
    if !request.headers().contains_key(header::AUTHORIZATION) {
        return Err((StatusCode::UNAUTHORIZED, "Auth info is missing for the command"));
    }
    let policy = &shared.settings.policy;
    let identities = authenticate(shared, request).ok_or((StatusCode::UNAUTHORIZED, "Not authenticated"))?;
    let root = root_acl(running);
    if !policy.permits_each(root.as_deref(), acl::ALL, &identities) {
        return Err((StatusCode::FORBIDDEN, "Not authorized"));
    }

    if is_named(policy, root.as_deref().unwrap_or_default(), acl::ADMIN, &identities) {
        Ok(())
    } else if needs_login(shared, running, request) {
        Err((StatusCode::FORBIDDEN, NOT_NAMED))
    } else if shared.config().admin_require_administrator {
        Err((StatusCode::FORBIDDEN, ADMINISTRATORS_ONLY))
    } else {
        Ok(())
    }
}

pub(super) fn root_acl(running: &Running) -> Option<AclList> {
    running.driver.tree.read(|tree| tree.acl(tree.get("/")?.acl()).cloned())
}

pub(super) fn is_local_user(request: &Request) -> bool {
    request.extensions().get::<LocalUser>().is_some()
}

/// Whether the caller is an administrator, or on a member's host. Any other caller is untrusted.
pub(super) fn is_operator(shared: &Shared, Viewer { policy, identities, .. }: &Viewer, request: &Request) -> bool {
    let running = shared.running.get();
    is_local_user(request)
        || is_at_member(shared, request)
        || is_named(policy, running.and_then(root_acl).as_deref().unwrap_or_default(), acl::ADMIN, identities)
}

/// Whether the caller is on the host of this or another member.
pub(super) fn is_at_member(shared: &Shared, request: &Request) -> bool {
    let running = shared.running.get();
    let is_member = |address| {
        running.and_then(|running| running.driver.ensemble()).is_some_and(|it| member_addresses(&it).contains(&address))
    };
    is_on_member_host(request, is_member) && !may_be_dns_rebinding(request)
}

fn is_on_member_host(request: &Request, is_member: impl Fn(IpAddr) -> bool) -> bool {
    holds_for_caller(request, |peer| match peer.origin() {
        Origin::Loopback | Origin::OwnAddress => true,
        Origin::Sidecar => false,
        Origin::Remote => is_member(peer.address.to_canonical()),
    })
}

/// Whether `rule` holds for the connection, and also for the caller that a proxy names in X-Forwarded-For. Any caller
/// can send that header, so it can only take a right away.
pub(super) fn holds_for_caller(request: &Request, rule: impl Fn(Peer) -> bool) -> bool {
    let Some(&peer) = request.extensions().get::<Peer>() else { return false };

    match forwarded_for(request) {
        None => rule(peer),
        Some(forwarded) => rule(peer) && forwarded.is_some_and(|address| rule(Peer { address, ..peer })),
    }
}

/// The last known addresses of the hosts in the server lines. It starts new lookups, and waits for none.
pub(super) fn member_addresses(ensemble: &Ensemble) -> Vec<IpAddr> {
    let mut found = Vec::new();
    for host in ensemble.members.values().flat_map(|member| &member.addresses).map(|address| address.host.as_str()) {
        match crate::config::address_literal(host) {
            Some(address) => found.push(address.to_canonical()),
            None => found.extend(resolver::refresh(host).iter().map(|address| address.ip().to_canonical())),
        }
    }
    found
}

/// Whether every client port that this caller can reach demands a login or a certificate.
fn needs_login(shared: &Shared, running: &Running, request: &Request) -> bool {
    let settings = &shared.settings;
    settings.policy.enforced_schemes.is_some()
        || settings.needs_certificate
            && running.runner.has_secure_port()
            && !reaches_plain_port(shared, running, request)
}

pub(super) fn reaches_plain_port(shared: &Shared, running: &Running, request: &Request) -> bool {
    running.runner.has_plain_port() && shared.settings.plain_port.include(request, running.runner.moved_to())
}

/// A super user, or an identity to which an entry of its own grants a `wanted` permission. `skipACL` names no identity.
pub(super) fn is_named(policy: &Policy, root: &[Acl], wanted: i32, identities: &[Id]) -> bool {
    let policy = Policy { skip_acl: false, ..policy.clone() };
    let grants = |entry: &Acl| policy.permits(Some(std::slice::from_ref(entry)), wanted, identities);
    policy.is_unbound(identities) || root.iter().any(|entry| entry.id.scheme != "world" && grants(entry))
}

/// The last entry of X-Forwarded-For, because the caller can set all others. `Some(None)` if it is no address.
fn forwarded_for(request: &Request) -> Option<Option<IpAddr>> {
    let header = request.headers().get_all("x-forwarded-for").iter().next_back()?;
    Some(header.to_str().ok().and_then(|list| list.rsplit(',').next()?.trim().parse().ok()))
}

/// The caller's address, also behind a proxy. The visitor of another member's page has none that an ACL could trust.
pub(super) fn peer(shared: &Shared, request: &Request) -> Option<IpAddr> {
    if let Some(visitor) = request.extensions().get::<Visitor>() {
        return Some(if visitor.address.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        });
    }

    let forwarded = forwarded_for(request).filter(|_| shared.settings.trusts_forwarded_for);
    forwarded.unwrap_or_else(|| request.extensions().get::<Peer>().map(|peer| peer.address))
}

/// Authenticates the header `Authorization: scheme [credentials]`. Returns at least one identity, or `None`.
/// The web page sends `base64 scheme credentials`, with the last encoded, because a password may have any character.
pub(super) fn authenticate(shared: &Shared, request: &Request) -> Option<Vec<Id>> {
    let header = String::from_utf8_lossy(request.headers().get(header::AUTHORIZATION)?.as_bytes());
    // Like Java's `String.split`, ignore trailing empty strings.
    let mut parts: Vec<&str> = header.split(' ').collect();
    while parts.last().is_some_and(|word| word.is_empty()) {
        parts.pop();
    }
    let (scheme, credentials) = match parts[..] {
        [scheme] => (scheme, None),
        [scheme, credentials] => (scheme, Some(credentials.into())),
        ["base64", scheme, encoded] => (scheme, Some(BASE64.decode(encoded).ok()?)),
        _ => return None,
    };
    match shared.policy().authenticate(Some(scheme), credentials.as_deref(), peer(shared, request)?, &[]) {
        AuthOutcome::Accepted(identities) if !identities.is_empty() => Some(identities),
        _ => None,
    }
}
