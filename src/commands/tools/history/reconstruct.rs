//! Reconstructs a subtree from a snapshot and the logs: as of a transaction, or as a recursive delete found it. Only
//! the subtree and its ancestors are loaded, so a large tree does not need its memory twice. Must not depend on the
//! client.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::scan::{is_within, operations, scan};
use crate::commands::tools::OWNERS;
use crate::commands::tools::backup::{base_for, newest, target_zxid};
use crate::commands::tools::output::{Failure, rfc3339};
use crate::disk::fs::FileStream;
use crate::disk::{
    Decompress, Dirs, Disk, NodeRefused, RealDisk, Restore, SnapshotName, SnapshotNode, StoreError, read_snapshot,
};
use crate::state::engine::Replay;
use crate::state::tree::{Node, Owner, Tree};
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{Txn, TxnDigest, TxnHeader, TxnRecord};
use crate::wire::proto::{Zxid, path};

/// A longer pause between two deletes of a session separates two deletions.
const DELETION_PAUSE_MAX_MS: i64 = 10_000;

/// An earlier state of a znode.
pub(super) struct Znode {
    pub data: Option<Vec<u8>>,
    pub acl: Vec<Acl>,
    pub owner: Owner,
    /// The number of its next sequential child.
    pub counter: Option<u32>,
}

/// Znodes by path, with all their ancestors below the root. The order puts parents before their children.
pub(super) type Znodes = BTreeMap<String, Znode>;

/// Consecutive deletes by one session in the subtree, as `deleteall` and the recursive deletes of client libraries send
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Deletion {
    pub session: i64,
    /// The transaction before the first delete.
    pub before: Zxid,
    last: Zxid,
    /// The time of the first delete.
    pub time_ms: i64,
    /// The time of the session's latest delete, also outside the subtree.
    active_ms: i64,
    pub znodes: u64,
}

impl std::fmt::Display for Deletion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "session {:#x} deleted {} znodes at {}", self.session, self.znodes, rfc3339(self.time_ms))
    }
}

/// The last deletion that removed `top` itself, and the deletion that removed the most znodes of its subtree.
pub(super) fn find_deletions(dirs: &Dirs, top: &str) -> Result<(Option<Deletion>, Option<Deletion>), Failure> {
    let (mut of_top, mut largest) = (None, None::<Deletion>);
    let mut ongoing: HashMap<i64, Deletion> = HashMap::new();
    scan(dirs, (None, None), |record| {
        let (session, zxid, time_ms) = (record.header.client_id, record.header.zxid(), record.header.time_ms);
        let before = Zxid(zxid.0.saturating_sub(1));
        let is_over = |deletion: &Deletion| time_ms.saturating_sub(deletion.active_ms) > DELETION_PAUSE_MAX_MS;
        if matches!(record.txn, Txn::CloseSession { .. }) || ongoing.get(&session).is_some_and(is_over) {
            ongoing.remove(&session);
        }
        for (path, _, txn) in operations(record) {
            match (txn, is_within(path, top)) {
                (Txn::Delete { .. }, true) => {
                    let new = Deletion { session, before, last: zxid, time_ms, active_ms: time_ms, znodes: 0 };
                    let deletion = ongoing.entry(session).or_insert(new);
                    *deletion = Deletion { last: zxid, active_ms: time_ms, znodes: deletion.znodes + 1, ..*deletion };
                    largest = largest.filter(|largest| largest.znodes > deletion.znodes).or(Some(*deletion));
                    if path == top {
                        of_top = ongoing.remove(&session);
                    }
                }
                (Txn::Delete { .. }, false) => {
                    ongoing.entry(session).and_modify(|deletion| deletion.active_ms = time_ms);
                }
                (Txn::Create(_), true) => drop(ongoing.remove(&session)),
                _ => {}
            }
        }
        Ok(())
    })?;
    Ok((of_top, largest))
}

/// The subtree after the transaction `zxid`.
pub(super) fn as_of(dirs: &Dirs, top: &str, zxid: Zxid) -> Result<Znodes, Failure> {
    let tree = replay(dirs, top, (zxid, zxid), |_, _, _| ())?;
    let mut znodes = Znodes::new();
    let mut next: Vec<_> = tree.find(top).into_iter().collect();
    while let Some(id) = next.pop() {
        remember(&mut znodes, &tree, &tree.path(id));
        next.extend(tree.node(id).children());
    }
    Ok(znodes)
}

/// The znodes that a deletion removed, each as it was at that moment: other clients may have written meanwhile.
pub(super) fn removed_by(dirs: &Dirs, top: &str, deletion: &Deletion) -> Result<Znodes, Failure> {
    let mut znodes = Znodes::new();
    replay(dirs, top, (deletion.before, deletion.last), |tree, header, path| {
        if header.client_id == deletion.session && header.zxid() > deletion.before && is_within(path, top) {
            znodes.remove(path);
            remember(&mut znodes, tree, path);
        }
    })?;
    Ok(znodes)
}

/// Adds a znode and the ancestors that are not there yet.
fn remember(znodes: &mut Znodes, tree: &Tree, mut path: &str) {
    let copy = |node: &Node| Znode {
        data: node.data().map(<[u8]>::to_vec),
        acl: tree.acl(node.acl()).map_or_else(Acl::open_unsafe, |acl| acl.to_vec()),
        owner: tree.owner(node),
        counter: u32::try_from(node.stat.cversion).ok(),
    };
    while let Some((node, (parent, _))) = tree.get(path).zip(path::split(path)).filter(|_| !znodes.contains_key(path)) {
        znodes.insert(path.to_owned(), copy(node));
        path = parent;
    }
}

/// Replays up to `until`, from a snapshot without changes after `exact_from`. Calls `before_delete` for each delete.
fn replay(
    dirs: &Dirs,
    top: &str,
    (exact_from, until): (Zxid, Zxid),
    mut before_delete: impl FnMut(&Tree, &TxnHeader, &str),
) -> Result<Tree, Failure> {
    let mut loader = Loader { top, replay: Replay::new(Tree::new(OWNERS, false)) };
    let base = load_base(dirs, exact_from, &mut loader)?;
    let mut tree = loader.replay.tree;
    let scanned = scan(dirs, (Some(base), Some(until)), |record| {
        if matches!(record.txn, Txn::CloseSession { .. }) {
            tree.apply(&record.header, &record.txn, None);
        }
        for (path, op, txn) in operations(record).filter(|(path, ..)| is_loaded(path, top)) {
            if matches!(txn, Txn::Delete { .. }) {
                before_delete(&tree, &record.header, path);
            }
            tree.apply(&TxnHeader { op: op.0, ..record.header }, txn, None);
        }
        Ok(())
    })?;
    if let Some(gap) = scanned.gaps.first() {
        return Err(elsewhere(gap));
    }
    // The start of an epoch is a valid zxid without a transaction.
    match scanned.last.map_or(base, |(zxid, _)| zxid) {
        reached if reached < until && until.counter() > 0 => {
            Err(elsewhere(&format!("transaction {until} is not in the logs; the last one before it is {reached}")))
        }
        _ => Ok(tree),
    }
}

/// Loads the newest snapshot without changes after `zxid`. Returns the zxid after which replay begins.
pub(super) fn load_base(dirs: &Dirs, zxid: Zxid, into: &mut impl Restore) -> Result<Zxid, Failure> {
    let base =
        base_for(dirs, zxid).or_else(|failure| base_of_end(dirs, zxid).ok_or_else(|| elsewhere(&failure.text)))?;
    let path = dirs.snapshots.join(&base.name);
    let file = RealDisk.open(&path).map_err(StoreError::io(&path, "open the snapshot"))?;
    into.clear();
    read_snapshot(Decompress::new(FileStream::new(Arc::new(file), 0), base.compression), base.zxid, into)
        .map_err(|why| elsewhere(&format!("{}: {why}", path.display())))?;
    Ok(base.zxid)
}

/// The snapshot of a SNAP sync does not record its last transaction, so only the end of the data is known to be after it.
fn base_of_end(dirs: &Dirs, zxid: Zxid) -> Option<SnapshotName> {
    let (base, seen) = newest(dirs).ok()?;
    (seen <= zxid && zxid >= target_zxid(dirs, None, None).ok()?).then_some(base)
}

fn elsewhere(why: &str) -> Failure {
    Failure::new(format!("{why}. Use an older backup, or the files of another member"))
}

fn is_loaded(path: &str, top: &str) -> bool {
    is_within(path, top) || is_within(top, path)
}

/// Loads one subtree and its ancestors from a snapshot.
struct Loader<'a> {
    top: &'a str,
    replay: Replay,
}

impl Restore for Loader<'_> {
    fn clear(&mut self) {
        self.replay.clear();
    }
    fn session(&mut self, _: i64, _: i32) {}
    fn acl(&mut self, key: i64, acl: Vec<Acl>) {
        self.replay.acl(key, acl);
    }
    fn node(&mut self, node: SnapshotNode<'_>) -> Result<(), NodeRefused> {
        if is_loaded(node.path, self.top) { self.replay.node(node) } else { Ok(()) }
    }
    fn snapshot_done(&mut self, zxid: Zxid, digest: Option<(Zxid, TxnDigest)>, last_zxid: Option<Zxid>) {
        self.replay.snapshot_done(zxid, digest, last_zxid);
    }
    fn replay(&mut self, _: &TxnRecord<'_>, _: &[u8]) {}
}
