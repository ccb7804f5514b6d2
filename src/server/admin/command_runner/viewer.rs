//! Decides which names and session ids the caller of a listing may see. Paths and user names come from other clients'
//! requests, so they follow the ACLs and the confinement rules. A hidden name or id is replaced; its figures stay visible.

use crate::policy::guard::Source;
use crate::reactor::Confined;
use crate::security::auth::Policy;
use crate::security::auth::confinement::Access;
use crate::server::tree_lock::TreeLock;
use crate::state::tree::AclList;
use crate::telemetry::admin::Part;
use crate::telemetry::admin::view::{Sessions, View};
use crate::telemetry::logging::CALLERS;
use crate::telemetry::talkers::Summary;
use crate::wire::proto::acl::{self, Acl, Id};
use crate::wire::proto::session::SessionId;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// Replaces a name that the caller may not see.
const HIDDEN: &str = "(hidden)";
/// A longer user name is cut in the log.
const NAME_CHARS_MAX: usize = 200;
/// No provider has this scheme, so no client can authenticate with it.
const LOCAL_SCHEME: &str = "uid";
/// The response to a confined caller. The tools recognize its end.
const CONFINED: &str = "Not authorized: confinement.mode is enforce, so the command needs the super user, an identity \
                        with the rule \"write /\", or the local socket";

/// The caller of an admin command.
pub(in crate::server) struct Viewer {
    pub policy: Arc<Policy>,
    /// Its address, and the identities that it has authenticated.
    pub identities: Vec<Id>,
    /// False if it could not open a client connection, for example without a certificate. It then sees no names.
    pub may_connect: bool,
    /// It sees no session id, and only the paths that it could list.
    pub is_untrusted: bool,
    /// `None` if the confinement rules do not restrict it.
    pub confined: Option<Box<Confined>>,
}

impl Viewer {
    /// Names a caller of the local socket in the log.
    pub(crate) fn local_identity(user: u32) -> Id {
        Id { scheme: LOCAL_SCHEME.into(), id: user.to_string().into() }
    }

    pub(super) fn address(&self) -> Option<IpAddr> {
        self.identities.iter().find(|id| id.scheme == "ip")?.id.parse().ok()
    }

    /// What the connection of a four-letter word counts for. It has no SASL user.
    pub(super) fn source(&self) -> Option<Source> {
        let source = Source::new(self.address()?);
        match self.identities.iter().find(|id| id.scheme == "x509") {
            Some(certificate) => Some(source.with_certificate(&certificate.id)),
            None => Some(source),
        }
    }

    /// The caller's address and user names, without secrets.
    pub(crate) fn name(&self) -> String {
        let names = self.identities.iter().map(|id| match id.scheme == LOCAL_SCHEME {
            true => format!("{LOCAL_SCHEME}:{}", id.id),
            false => self.policy.public_name(id),
        });
        let names = names.map(|name| String::from_iter(name.trim_end_matches(':').chars().take(NAME_CHARS_MAX)));
        Vec::from_iter(names).join(",")
    }

    /// Logs that this caller runs a command that changes the server or reads all data.
    pub(crate) fn log_change(&self, command: &str, arguments: Option<&str>) {
        tracing::info!(target: CALLERS, command, arguments, caller = self.name(), "running an admin command");
    }

    /// Fails if confinement keeps the caller from a command that concerns all data.
    pub(crate) fn check_unconfined(&self) -> Result<(), &'static str> {
        if self.confined.as_ref().is_none_or(|it| it.admits(Access::Write, "/")) { Ok(()) } else { Err(CONFINED) }
    }

    /// The same for a command with these parts, if they list the paths of all clients.
    pub(crate) fn check_listing(&self, parts: &[Part]) -> Result<(), &'static str> {
        if parts.contains(&Part::Sessions) || parts.contains(&Part::Watches) { self.check_unconfined() } else { Ok(()) }
    }

    /// Whether confinement lets the caller read this subtree. The ACLs apply too.
    pub(crate) fn is_own(&self, path: &str) -> bool {
        self.confined.as_ref().is_none_or(|confined| confined.admits(Access::Read, path))
    }

    /// Whether the caller has a login of `readerDigests`.
    pub(crate) fn is_reader(&self) -> bool {
        crate::security::auth::is_reader(&self.identities)
    }

    fn sees_all_subtrees(&self) -> bool {
        self.confined.as_ref().is_none_or(|confined| confined.may_list("/"))
    }

    fn is_admitted(&self) -> bool {
        self.may_connect && self.policy.admits(&self.identities)
    }

    fn may_list(&self, tree_lock: &TreeLock, path: &str) -> bool {
        let permits = |list: Option<AclList>| self.policy.permits(list.as_deref(), acl::READ, &self.identities);
        self.is_admitted() && acl_of(tree_lock, path).is_some_and(permits)
    }

    /// Whether the metrics may name the top-level znodes.
    pub(crate) fn sees_namespaces(&self, tree_lock: &TreeLock) -> bool {
        !self.is_untrusted || self.may_list(tree_lock, "/") && self.sees_all_subtrees()
    }

    /// Numbers the sessions from 1, and cuts the paths that this caller could not list.
    pub(super) fn conceal(&self, tree_lock: &TreeLock, view: &mut View) {
        let mut numbers = HashMap::new();
        let mut renumber = |id: &mut SessionId| {
            let next = numbers.len() as i64 + 1;
            *id = *numbers.entry(*id).or_insert(next);
        };

        let connections = view.connections.iter_mut().chain(&mut view.secure_connections);
        connections.filter_map(|connection| connection.session.as_mut()).for_each(|session| renumber(&mut session.id));

        let (Sessions::Tracked { local, .. } | Sessions::Learned { local, .. }) = &mut view.sessions;
        local.iter_mut().flatten().flat_map(|(_, ids)| ids).for_each(&mut renumber);
        match &mut view.sessions {
            Sessions::Tracked { global, .. } => global.iter_mut().flat_map(|(_, ids)| ids).for_each(&mut renumber),
            Sessions::Learned { global, .. } => global.iter_mut().for_each(|(id, _)| renumber(id)),
        }

        let talk = &mut view.talk;
        talk.talkers.sessions.by.iter_mut().flatten().for_each(|talker| renumber(&mut talker.key));
        talk.watches.iter_mut().for_each(|(id, _)| renumber(id));
        for (mut id, address) in std::mem::take(&mut talk.clients) {
            renumber(&mut id);
            talk.clients.insert(id, address);
        }

        for (id, paths) in view.ephemerals.iter_mut().chain(&mut view.watches) {
            renumber(id);
            paths.iter_mut().for_each(|path| hide_path(path, |parent| self.may_list(tree_lock, parent)));
        }
    }

    /// Replaces the path prefixes and user names that this caller may not see.
    pub(super) fn redact(&self, tree_lock: &TreeLock, talkers: &mut Summary) {
        let root = acl_of(tree_lock, "/").flatten();
        let sees_names = self.is_reader() || self.is_administrator(root.as_deref().unwrap_or_default());
        if self.is_admitted() && self.sees_all_subtrees() && sees_names {
            return;
        }

        for talker in talkers.prefixes.by.iter_mut().flatten() {
            hide_path(&mut talker.key, |parent| self.may_list(tree_lock, parent));
            if let Some(confined) = &self.confined {
                hide_foreign(&mut talker.key, |path| confined.may_know(path));
            }
        }
        // Even the caller's own name is hidden: any client can authenticate as any digest user name, with any password.
        for talker in talkers.identities.by.iter_mut().flatten() {
            if let Some((scheme, _)) = talker.key.split_once(':').filter(|(scheme, _)| *scheme != "world") {
                talker.key = format!("{scheme}:{HIDDEN}");
            }
        }
    }

    /// A super user, or an identity to which the root's ACL grants ADMIN. `world:anyone` does not count: the root is
    /// open by default, also where applications protect their own subtrees.
    fn is_administrator(&self, root: &[Acl]) -> bool {
        let grants = |entry: &Acl| self.policy.permits(Some(std::slice::from_ref(entry)), acl::ADMIN, &self.identities);
        self.policy.is_unbound(&self.identities) || root.iter().any(|entry| entry.id.scheme != "world" && grants(entry))
    }
}

/// The outer `None` is a missing node, the inner one the open ACL. ACLs are searched outside the lock.
fn acl_of(tree_lock: &TreeLock, path: &str) -> Option<Option<AclList>> {
    tree_lock.read(|tree| tree.get(path).map(|node| tree.acl(node.acl()).cloned()))
}

/// Cuts a path at the first name whose parent cannot be listed. A parent that does not exist hides its children too: it
/// may have been protected until it was deleted.
fn hide_path(path: &mut String, may_list: impl Fn(&str) -> bool) {
    let mut slashes = path.match_indices('/').map(|(at, _)| at);
    if let Some(slash) = slashes.find(|slash| slash + 1 < path.len() && !may_list(&path[..(*slash).max(1)])) {
        path.replace_range(slash + 1.., HIDDEN);
    }
}

/// Cuts a path at the first znode that the caller may not know.
fn hide_foreign(path: &mut String, may_know: impl Fn(&str) -> bool) {
    let end_of_name = |start: usize| path[start..].find('/').map_or(path.len(), |length| start + length);
    let mut starts = path.match_indices('/').map(|(slash, _)| slash + 1);

    if let Some(start) = starts.find(|start| *start < path.len() && !may_know(&path[..end_of_name(*start)])) {
        path.replace_range(start.., HIDDEN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_cut_below_the_first_parent_that_cannot_be_listed() {
        let shown = |path: &str, listable: &[&str]| {
            let mut path = path.to_owned();
            hide_path(&mut path, |parent| listable.contains(&parent));
            path
        };
        assert_eq!(shown("/a/b/c", &["/", "/a", "/a/b"]), "/a/b/c");
        assert_eq!(shown("/a/b/c", &["/", "/a/b"]), "/a/(hidden)");
        assert_eq!(shown("/a//c", &["/", "/a"]), "/a//(hidden)");
        assert_eq!(shown("/a/b", &["/a"]), "/(hidden)");
        assert_eq!(shown("/", &[]), "/");
    }

    #[test]
    fn a_path_is_cut_at_the_first_foreign_znode() {
        let shown = |path: &str| {
            let mut path = path.to_owned();
            hide_foreign(&mut path, |path| ["/apps", "/apps/own"].contains(&path));
            path
        };

        assert_eq!(["/", "/apps", "/apps/own"].map(shown), ["/", "/apps", "/apps/own"]);
        assert_eq!(["/other/own", "/apps/other"].map(shown), ["/(hidden)", "/apps/(hidden)"]);
    }
}
