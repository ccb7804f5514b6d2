//! Verifies the tree's memory against the checksums that were computed when it was written. Any reader may record a
//! fault, which then stays with the tree. Must not decide what follows from it.

use super::{AclId, Node, NodeId, Tree, digest, fingerprint};

/// The work for a node without its path and data. The unit of work is one byte of a short checksum.
const NODE_WORK: usize = 128;
/// The checksum of long data is at least this many times quicker.
const DATA_BYTES_PER_WORK: usize = 4;

/// A pass over the whole tree in the order of its memory. Transactions may be applied between its steps.
#[derive(Debug, Default)]
pub(crate) struct Verification {
    next: u32,
}

impl Verification {
    /// Does about this much work. Returns false at the end of a pass or at a fault; the next step begins another pass.
    pub(crate) fn step(&mut self, tree: &Tree, work_max: usize) -> bool {
        let (mut path, mut work) = (String::new(), 0);
        // Neighbours usually share their parent and their ACL.
        let (mut parent, mut name_start, mut acl) = (NodeId::NONE, 0, AclId::OPEN);
        while let Some(node) = tree.pages.find(NodeId(self.next)).filter(|_| tree.fault().is_none()) {
            if work >= work_max {
                return true;
            }
            self.next += 1;
            work += NODE_WORK;
            if !node.is_live() {
                continue;
            }
            if std::mem::replace(&mut parent, node.parent) != node.parent {
                path = tree.prefix_of(node);
                name_start = path.len();
                work += NODE_WORK / 2 * path.matches('/').count();
            }
            path.truncate(name_start);
            path.push_str(node.name());
            work += path.len() + node.data_len() / DATA_BYTES_PER_WORK;
            tree.verify_node(&path, node);
            if std::mem::replace(&mut acl, node.acl) != node.acl {
                match tree.acls.verify(acl) {
                    Some(bytes) => work += bytes,
                    None => tree.set_fault(format!("the ACL of {path:?} does not match its checksum")),
                }
            }
        }
        if fingerprint::of_sessions(tree.sessions.iter().map(|(id, ms)| (*id, *ms))) != tree.fingerprint.sessions {
            tree.set_fault("the session table does not match its checksum".into());
        }
        self.next = 0;
        false
    }
}

impl Tree {
    /// Why this tree must be neither served nor saved.
    pub(crate) fn fault(&self) -> Option<&str> {
        self.fault.get().map(String::as_str)
    }

    /// The first reason stays.
    pub(crate) fn set_fault(&self, why: String) {
        self.fault.get_or_init(|| why);
    }

    /// Records a fault if the node does not match its checksum. `path` only saves time: a walk may have an outdated one.
    pub(crate) fn verify_node(&self, path: &str, node: &Node) {
        let is_intact = |path: &str| digest::of(path, node.data(), &node.stat) == node.digest();
        if !is_intact(path) && !is_intact(&(self.prefix_of(node) + node.name())) {
            self.set_fault(format!("the znode {path:?} does not match its checksum"));
        }
    }

    /// A node's path without its name. Unlike [`Tree::path`], it survives a wrong link to a parent.
    fn prefix_of(&self, node: &Node) -> String {
        let ancestors = std::iter::successors(self.pages.find(node.parent), |node| self.pages.find(node.parent));
        let names = Vec::from_iter(ancestors.take(self.pages.len()).map(Node::name));
        names.into_iter().rev().flat_map(|name| [name, "/"]).collect()
    }
}

/// Where [`Tree::flip`] changes a bit.
#[cfg(any(test, feature = "simulation"))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flip {
    Data,
    /// The node's ctime.
    Stat,
    /// The node's sequence counter.
    Counter,
    /// The ADMIN permission in the node's ACL, which other nodes may share.
    Acl,
    /// The timeout of the session with the lowest id.
    Session,
}

#[cfg(any(test, feature = "simulation"))]
impl Flip {
    pub(crate) const ALL: [Flip; 5] = [Flip::Data, Flip::Stat, Flip::Counter, Flip::Acl, Flip::Session];
}

#[cfg(any(test, feature = "simulation"))]
impl Tree {
    /// Changes one bit and no checksum, as faulty memory does. Returns whether there is such a bit.
    pub(crate) fn flip(&mut self, path: &str, what: Flip) -> bool {
        let Some(id) = self.find(path) else { return false };
        let node = self.pages.get_mut(id);
        match what {
            Flip::Stat => node.stat.ctime ^= 1,
            Flip::Counter => node.stat.cversion ^= 1 << 20,
            Flip::Data => {
                return node.content.data_mut().and_then(<[u8]>::first_mut).map(|byte| *byte ^= 0x40).is_some();
            }
            Flip::Acl => return self.acls.flip(node.acl),
            Flip::Session => return self.sessions.iter_mut().min().map(|(_, ms)| *ms ^= 1).is_some(),
        }
        true
    }
}
