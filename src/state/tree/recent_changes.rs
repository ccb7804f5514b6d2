//! The most recent changes of a tree, from which watches catch up after a reconnect. Every write adds to them, so a
//! change must not need its own allocation: changes are appended to one generation, and the previous generation is
//! dropped as a whole. Must not depend on the watch tables.

use super::acl::{AclId, AclTable};
use super::{ChangeKind, Tree};
use crate::security::auth::IndexedAcl;
use crate::wire::proto::Zxid;
use hashbrown::HashMap;

/// A past change, with the ACLs at that time. An ACL is `None` if all clients had READ.
#[derive(Debug)]
pub(crate) struct PastChange<'a> {
    pub zxid: Zxid,
    pub kind: ChangeKind,
    pub path: &'a str,
    pub acl: Option<&'a IndexedAcl>,
    pub parent_acl: Option<&'a IndexedAcl>,
}

/// In the place of an index into [`Generation::acls`]: everyone had READ.
const PUBLIC: u32 = u32::MAX;

#[derive(Debug)]
struct Entry {
    zxid: Zxid,
    /// The end of the path in [`Generation::paths`]. The path starts where the previous entry's ends.
    path_end: u32,
    acl: u32,
    parent_acl: u32,
    kind: ChangeKind,
}

#[derive(Debug, Default)]
struct Generation {
    entries: Vec<Entry>,
    paths: String,
    /// These may outlive their nodes, so they count towards the limit.
    acls: Vec<IndexedAcl>,
    acls_by_address: HashMap<usize, u32>,
    bytes: usize,
}

impl Generation {
    fn keep_acl(&mut self, table: &AclTable, id: AclId) -> u32 {
        let Some((acl, bytes)) = table.restricts_reads(id) else { return PUBLIC };
        *self.acls_by_address.entry(acl.list().as_ptr() as usize).or_insert_with(|| {
            self.bytes += bytes;
            self.acls.push(acl.clone());
            self.acls.len() as u32 - 1
        })
    }

    fn get(&self, index: usize) -> PastChange<'_> {
        let entry = &self.entries[index];
        let path_start = index.checked_sub(1).map_or(0, |before| self.entries[before].path_end);
        PastChange {
            zxid: entry.zxid,
            kind: entry.kind,
            path: &self.paths[path_start as usize..entry.path_end as usize],
            acl: self.acls.get(entry.acl as usize),
            parent_acl: self.acls.get(entry.parent_acl as usize),
        }
    }

    fn count_up_to(&self, zxid: Zxid) -> usize {
        self.entries.partition_point(|entry| entry.zxid <= zxid)
    }
}

/// Two generations, each limited to half of the memory budget.
#[derive(Debug)]
pub(super) struct RecentChanges {
    older: Generation,
    newer: Generation,
    /// Every change after this transaction is here.
    complete_after: Zxid,
    generation_bytes: usize,
}

impl Tree {
    /// Keeps up to `bytes_max` of changes from now on, unless it does so already. The tree must be exact: transactions
    /// that are replayed over a fuzzy snapshot do not make the changes that they made at first.
    pub(crate) fn keep_changes(&mut self, bytes_max: u32) {
        if self.recent.is_none() && bytes_max > 0 {
            let (older, newer) = Default::default();
            let generation_bytes = bytes_max as usize / 2;
            self.recent = Some(Box::new(RecentChanges { older, newer, complete_after: self.zxid, generation_bytes }));
        }
    }

    /// The changes after a transaction in their order, without the first `skipped`. `None` if they are not all known.
    pub(crate) fn changes_after(&self, zxid: Zxid, skipped: usize) -> Option<impl Iterator<Item = PastChange<'_>>> {
        if zxid < self.recent.as_ref().map_or(self.zxid, |recent| recent.complete_after) {
            return None;
        }
        Some(self.recent.iter().flat_map(move |recent| {
            let RecentChanges { older, newer, .. } = &**recent;
            let (first, split) = (older.count_up_to(zxid) + newer.count_up_to(zxid) + skipped, older.entries.len());
            let get = move |index| if index < split { older.get(index) } else { newer.get(index - split) };
            (first..split + newer.entries.len()).map(get)
        }))
    }

    pub(super) fn remember(&mut self, zxid: i64, kind: ChangeKind, path: &str, acl: AclId, parent_acl: AclId) {
        let Some(recent) = &mut self.recent else { return };
        let newer = &mut recent.newer;
        let (acl, parent_acl) = (newer.keep_acl(&self.acls, acl), newer.keep_acl(&self.acls, parent_acl));
        newer.paths.push_str(if path.is_empty() { "/" } else { path });
        let path_end = u32::try_from(newer.paths.len()).expect("a generation and a path each take less than 2 GB");
        newer.entries.push(Entry { zxid: Zxid(zxid), path_end, acl, parent_acl, kind });
        newer.bytes += size_of::<Entry>() + path.len();
        if newer.bytes >= recent.generation_bytes {
            let dropped = std::mem::replace(&mut recent.older, std::mem::take(newer));
            recent.complete_after = dropped.entries.last().map_or(recent.complete_after, |entry| entry.zxid);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tree::OwnerRules;
    use crate::wire::proto::acl::{Acl, READ};

    fn keeping(bytes_max: u32) -> Tree {
        let mut tree = Tree::new(OwnerRules { extended_types: false, emulate_353: false }, false);
        tree.keep_changes(bytes_max);
        tree
    }

    fn after(tree: &Tree, zxid: i64, skipped: usize) -> Option<Vec<&str>> {
        Some(tree.changes_after(Zxid(zxid), skipped)?.map(|change| change.path).collect())
    }

    #[test]
    fn a_transaction_that_is_dropped_in_part_is_not_known() {
        // Two changes fill a generation.
        let mut tree = keeping(4 * (size_of::<Entry>() as u32 + 2));
        for (zxid, path) in [(1, "/a"), (2, "/b"), (2, "/c"), (3, "/d"), (3, "/e")] {
            tree.remember(zxid, ChangeKind::DataSet, path, AclId::OPEN, AclId::OPEN);
        }
        assert_eq!(after(&tree, 1, 0), None);
        assert_eq!(after(&tree, 2, 0).unwrap(), ["/d", "/e"]);
        assert_eq!(after(&tree, 2, 1).unwrap(), ["/e"]);
        assert!(after(&tree, 3, 0).unwrap().is_empty());
    }

    #[test]
    fn bounded_the_acls_of_past_changes_count_once_and_are_released() {
        let mut tree = keeping(1 << 20);
        for zxid in 1..=100 {
            let acl = tree.acls.intern(&[Acl::new(READ, "digest", &format!("{zxid:03}").repeat(33_000))]);
            (0..10).for_each(|_| tree.remember(zxid, ChangeKind::DataSet, "/a", acl, AclId::OPEN));
            tree.acls.drop_node(acl);
        }
        let RecentChanges { older, newer, .. } = &**tree.recent.as_ref().unwrap();
        assert!((5..=12).contains(&(older.acls.len() + newer.acls.len())));
        assert_eq!(after(&tree, 96, 0).unwrap().len(), 40);
    }
}
