//! Decides whether digest mismatches mean that the tree is not the one that the log was written for.
//!
//! The tree digest is a sum over nodes, so the difference between the logged digest and ours stays constant until a
//! transaction touches a node on which the two disagree. A change of the difference is harmless if it has one of the
//! causes known from Apache ZooKeeper, or if it is undone by the end of the log:
//!
//! - A Java server hashes paths in its default charset, which may not be UTF-8.
//! - After setData or setACL on `/`, a Java server's digest of the root depends on the name last used for it.
//! - A Java leader computes the digest with a child counter that has wrapped around, which the tree does not store.
//!   Its later digests build on that one for as long as it has outstanding transactions.
//! - A standalone server removes the ephemerals of unknown sessions at startup, without a transaction.

use crate::state::tree::{Tree, is_sequence_exhausted};
use crate::wire::proto::Zxid;
use crate::wire::proto::records::StatPersisted;
use crate::wire::proto::txn::Txn;

/// The state of the comparison.
#[derive(Debug, Default)]
pub(crate) struct Divergence {
    /// The tree has, or has had, a path that is not ASCII.
    has_non_ascii: bool,
    /// The data or the ACL of the root has been set.
    root_is_set: bool,
    /// The tree has, or has had, a parent whose sequence counter is exhausted.
    has_exhausted_sequence: bool,
    /// A transaction since the last comparison may have changed the difference harmlessly.
    excused: bool,
    /// The transaction of the last comparison.
    compared: Option<Zxid>,
    /// The last difference that was harmless.
    harmless: u64,
    /// The transaction since which the difference has not been harmless.
    since: Option<Zxid>,
}

impl Divergence {
    /// The transaction from which on the digests differ for no harmless reason.
    pub fn since(&self) -> Option<Zxid> {
        self.since
    }

    /// Takes note of a node of the snapshot.
    pub fn node(&mut self, path: &str, stat: &StatPersisted) {
        self.has_non_ascii |= !path.is_ascii();
        self.has_exhausted_sequence |= is_sequence_exhausted(stat);
        self.root_is_set |= path.is_empty() && (stat.mzxid != 0 || stat.aversion != 0);
    }

    /// Takes note of all nodes of a tree that is loaded already.
    pub fn tree(&mut self, tree: &Tree) {
        let mut nodes = Vec::from_iter(tree.get("/"));
        while let Some(node) = nodes.pop() {
            self.node(node.name(), &node.stat);
            nodes.extend(node.children().iter().map(|id| tree.node(*id)));
        }
    }

    /// Takes note of a transaction, whether it is compared or not.
    pub fn transaction(&mut self, txn: &Txn<'_>) {
        match txn {
            Txn::Create(create) => {
                self.excused |= create.parent_cversion < -1;
                self.has_exhausted_sequence |= create.parent_cversion < -1;
                self.touch(create.path.as_deref());
            }
            Txn::Delete { path } | Txn::SetData { path, .. } | Txn::SetAcl { path, .. } => self.touch(path.as_deref()),
            Txn::CloseSession { paths: Some(paths) } => paths.iter().for_each(|path| self.touch(path.as_deref())),
            Txn::CloseSession { paths: None } => self.excused |= self.depends_on_writer(),
            Txn::Multi(items) => items.iter().for_each(|(_, txn)| self.transaction(txn)),
            Txn::CreateSession { .. } | Txn::Error { .. } | Txn::Check { .. } => {}
        }
    }

    /// Compares `tree` with the digest that was logged for the transaction `zxid`.
    pub fn compare(&mut self, zxid: Zxid, logged: u64, tree: &Tree) {
        let difference = logged.wrapping_sub(tree.digest());
        // The create that wrapped the counter may precede the first comparison.
        let may_have_wrapped = self.has_exhausted_sequence && (self.compared.is_none() || self.harmless != 0);
        let is_new_writer = self.compared.replace(zxid).is_none_or(|before| before.epoch() != zxid.epoch());
        // While the writer computes digests differently, the end of a fuzzy range cannot be recognized either.
        let may_differ = self.depends_on_writer() && (is_new_writer || self.harmless != 0);
        let excused = std::mem::take(&mut self.excused) || may_differ || may_have_wrapped;
        if difference == 0 || difference == self.harmless {
            (self.harmless, self.since) = (difference, None);
        } else if self.since.is_none() {
            if excused || !tree.orphaned_sessions().is_empty() {
                self.harmless = difference;
            } else {
                self.since = Some(zxid);
            }
        }
    }

    /// Whether two healthy servers can have different digests for this tree.
    fn depends_on_writer(&self) -> bool {
        self.has_non_ascii || self.root_is_set
    }

    fn touch(&mut self, path: Option<&str>) {
        let path = path.unwrap_or_default();
        self.has_non_ascii |= !path.is_ascii();
        self.root_is_set |= path == "/";
        // Creating or deleting a child of the root changes the root.
        self.excused |= !path.is_ascii() || (self.root_is_set && path.rfind('/') == Some(0));
    }
}
