//! What the ACLs let the caller of a session command see and remove. It follows the client protocol: a name needs READ on
//! its parent, an owner needs READ on the znode, and a removal needs DELETE on the parent.

use super::listing::in_steps;
use super::{CommandRunner, Viewer};
use crate::state::tree::{AclId, Node, Tree};
use crate::survey::Session;
use crate::wire::proto::acl::{DELETE, READ};
use crate::wire::proto::session::SessionId;
use std::collections::{BTreeSet, HashMap};

pub(in crate::server) struct Rights {
    /// `None` for an operator, whom no ACL binds.
    caller: Option<Viewer>,
    /// An ACL can be long, and many znodes share it.
    known: HashMap<(AclId, i32), bool>,
}

impl Rights {
    pub fn new(caller: Viewer, is_operator: bool) -> Self {
        Rights { caller: (!is_operator).then_some(caller), known: HashMap::new() }
    }

    fn has(&mut self, tree: &Tree, node: &Node, wanted: i32) -> bool {
        let Some(Viewer { policy, identities, .. }) = &self.caller else { return true };
        let check = || policy.permits(tree.acl(node.acl()).map(|list| &**list), wanted, identities);
        *self.known.entry((node.acl(), wanted)).or_insert_with(check)
    }

    /// True for a missing znode, whose absence any client can see.
    pub fn may_read(&mut self, runner: &CommandRunner, path: &str) -> bool {
        runner.driver.tree.read(|tree| tree.get(path).is_none_or(|node| self.has(tree, node, READ)))
    }

    /// Whether the caller could find all the paths that are listed for this session.
    pub fn may_see(&mut self, runner: &CommandRunner, session: &Session) -> bool {
        let mut owned = session.ephemeral_paths.iter().flatten();
        let may_list = |path: &String| {
            runner.driver.tree.read(|tree| {
                let mut ancestors = path.match_indices('/').map_while(|(at, _)| tree.get(&path[..at]));
                ancestors.all(|node| self.has(tree, node, READ))
            })
        };
        owned.clone().chain(session.watched_paths.iter().flatten()).all(may_list)
            && owned.all(|path| self.may_read(runner, path))
    }

    /// The sessions that own a znode which the caller may not delete, among these or among all.
    pub fn protected(&mut self, runner: &CommandRunner, among: Option<&[SessionId]>) -> BTreeSet<SessionId> {
        let mut protected = BTreeSet::new();
        if self.caller.is_none() {
            return protected;
        }

        let all = || runner.driver.tree.read(|tree| tree.ephemeral_owners().collect());
        in_steps(&runner.driver.tree, among.map_or_else(all, Vec::from), |tree, session| {
            if tree.ephemerals(session).any(|id| !self.has(tree, tree.node(tree.node(id).parent()), DELETE)) {
                protected.insert(session);
            }
            true
        });
        protected
    }
}
