//! What an untrusted caller gets from the admin port: nothing that the ACLs or the client port would refuse it. Such a
//! caller is no administrator, no reader, and not on a member's host. Must not grant a right; `access` decides who may call at all.

use super::super::command_runner::Viewer;
use super::access::{is_named, is_operator, reaches_plain_port, root_acl, viewer};
use super::{Running, Shared};
use crate::disk::procedures::Sessions;
use crate::telemetry::admin::{Command, Part, Work};
use crate::wire::proto::acl::{ADMIN, ALL, Acl, READ};
use axum::extract::Request;

pub(super) const OPERATORS_ONLY: &str =
    "Not authorized: this command needs an administrator or a caller on a member's host";
const NO_CLIENT: &str = "Not authorized: the client port is closed to this caller, so the command needs the super user, \
                         or an identity that the ACL of / names";
const PROTECTED: &str = "Not authorized: an ACL protects a znode from this caller, so the command needs the super user, \
                         or an identity that the ACL of / names";
const HAS_SESSIONS: &str = "Not authorized: a restore would end the sessions of clients, so it needs the super user, or \
                            an identity that the ACL of / names";

/// The caller, and whether it is untrusted. It may wait for the core.
pub(super) fn visitor(shared: &Shared, request: &Request) -> Viewer {
    let viewer = viewer(shared, request);
    if is_operator(shared, &viewer, request) || viewer.is_reader() {
        return viewer;
    }

    let is_blocked = shared.running.get().is_some_and(|running| running.runner.is_blocked(&viewer));
    Viewer { is_untrusted: true, may_connect: viewer.may_connect && !is_blocked, ..viewer }
}

/// The same for a command that needs no credentials. If its four-letter word is whitelisted, every caller is trusted.
pub(super) fn visitor_of(command: &Command, shared: &Shared, request: &Request) -> Viewer {
    let visitor = visitor(shared, request);
    let hides_names = visitor.is_untrusted && shared.settings.hides_data && command.parts.contains(&Part::Talk);

    Viewer {
        is_untrusted: visitor.is_untrusted && !shared.config().four_letter_word_allowed(command.word),
        may_connect: visitor.may_connect && !hides_names,
        ..visitor
    }
}

/// The limits of a call of `snapshot` or `restore`. They are checked before and after the transfer, because a client may
/// protect a znode meanwhile.
pub(super) struct Transfer {
    work: Work,
    /// `None` for an operator, and for a caller that the ACL of `/` names.
    untrusted: Option<Viewer>,
    may_connect: bool,
}

impl Transfer {
    pub(super) fn new(work: Work, shared: &Shared, running: &Running, request: &Request) -> Self {
        let (visitor, root) = (visitor(shared, request), root_acl(running));
        let is_listed = is_named(&visitor.policy, root.as_deref().unwrap_or_default(), ALL, &visitor.identities);

        let reaches_port = reaches_plain_port(shared, running, request) || running.runner.has_secure_port();
        let may_connect = reaches_port && !running.runner.is_blocked(&visitor);
        let is_untrusted = !is_operator(shared, &visitor, request);
        Transfer { work, untrusted: (is_untrusted && !is_listed).then_some(visitor), may_connect }
    }

    pub(super) fn check(&self, running: &Running) -> Result<(), &'static str> {
        let Some(Viewer { policy, identities, .. }) = &self.untrusted else { return Ok(()) };
        if !self.may_connect {
            return Err(NO_CLIENT);
        }

        // An ACL can be long, so it is searched outside the lock.
        let (lists, has_sessions) = running
            .driver
            .tree
            .read(|tree| (Vec::from_iter(tree.protecting_acls().cloned()), !tree.sessions().is_empty()));
        if !lists.iter().all(|list| policy.permits_each(Some(&**list), self.needs(list), identities)) {
            return Err(PROTECTED);
        }
        if self.work == Work::Restore && has_sessions { Err(HAS_SESSIONS) } else { Ok(()) }
    }

    /// What a download shows. The word `cons` would show the session ids to anyone.
    pub(super) fn sessions(&self, shared: &Shared) -> Sessions {
        let is_hidden = self.untrusted.is_some() && !shared.config().four_letter_word_allowed("cons");
        if is_hidden { Sessions::Owners } else { Sessions::All }
    }

    /// The permissions with which a client could do the same to a znode that has this ACL.
    fn needs(&self, list: &[Acl]) -> i32 {
        match self.work {
            Work::Restore => ALL,
            // getACL shows the hash of a password only with ADMIN.
            _ if list.iter().any(|entry| entry.id.scheme == "digest") => READ | ADMIN,
            _ => READ,
        }
    }
}
