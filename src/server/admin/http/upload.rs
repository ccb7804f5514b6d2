//! Reads a snapshot from an untrusted stream into a new tree, within a memory limit.
//!
//! Neither the size of the body nor the lengths and counts in it are trusted. Everything that the decompressor, the
//! parser and the tree allocate is charged against the limit by an upper estimate while the stream is read.

use crate::disk::{BadSnapshot, Compression, Decompress, NodeRefused, Restore, SnapshotNode, read_snapshot};
use crate::state::engine::Replay;
use crate::state::tree::{OwnerRules, Tree};
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{TxnDigest, TxnRecord};
use crate::wire::proto::{Zxid, path};
use std::cell::Cell;
use std::io::{self, Read};

/// Bytes read at a time, so that the limit is checked often.
const READ_BYTES_MAX: usize = 16 << 10;
/// Memory for each byte of the record being parsed: the parser's buffer doubles, and an ACL entry decodes to several
/// times its size.
const RECORD_FACTOR: u64 = 32;
/// Memory for each byte of the compressed block being read: the block itself and what snappy may expand it to.
const BLOCK_FACTOR: u64 = 66;
/// Memory of a node without its path and data, of a session, and of an ACL or one of its entries without their texts.
/// Each includes its share of hash tables while they grow.
const NODE_BYTES: u64 = 384;
const SESSION_BYTES: u64 = 256;
const ACL_BYTES: u64 = 256;
/// Copies of a path: the node's name, a quota's prefix, and the list of nodes without an ACL.
const PATH_COPIES: u64 = 3;

/// The bytes of the item that is being read, and the most that any item had: buffers do not shrink.
#[derive(Default)]
struct Buffered {
    now: Cell<u64>,
    peak: Cell<u64>,
}

impl Buffered {
    fn add(&self, bytes: u64) {
        self.now.set(self.now.get() + bytes);
        self.peak.set(self.peak.get().max(self.now.get()));
    }
}

/// The estimated memory use of one upload.
#[derive(Default)]
struct Account {
    limit: u64,
    block: Buffered,
    record: Buffered,
    tree: Cell<u64>,
}

impl Account {
    /// Marks the current record as complete, and charges the `bytes` that it occupies in the tree.
    fn store(&self, bytes: u64) {
        self.record.now.set(0);
        self.tree.set(self.tree.get() + bytes);
    }

    fn check(&self) -> io::Result<()> {
        let used = self.tree.get() + self.record.peak.get() * RECORD_FACTOR + self.block.peak.get() * BLOCK_FACTOR;
        if used <= self.limit {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the snapshot is larger than memory allows ({} MB); stop the server and use oxkeeper restore",
            self.limit >> 20
        )))
    }
}

/// Reports each read to `charge`, which may refuse it.
struct Metered<R, F> {
    source: R,
    charge: F,
}

impl<R: Read, F: FnMut(u64) -> io::Result<()>> Read for Metered<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(READ_BYTES_MAX);
        let count = self.source.read(&mut buffer[..length])?;
        (self.charge)(count as u64)?;
        Ok(count)
    }
}

/// Reads a snapshot, compressed or not, into a new tree, with at most `memory_max` bytes of memory.
pub(super) fn read(
    mut source: impl Read,
    memory_max: u64,
    owners: OwnerRules,
    digest: bool,
) -> Result<Tree, BadSnapshot> {
    let unreadable = |error: io::Error| BadSnapshot { offset: 0, why: error.to_string() };
    let mut head = Vec::new();
    source.by_ref().take(8).read_to_end(&mut head).map_err(unreadable)?;
    let account = Account { limit: memory_max, ..Account::default() };
    let compressed = Metered {
        source: head.as_slice().chain(source),
        charge: |bytes| {
            account.block.add(bytes);
            account.check()
        },
    };
    let total = Cell::new(0);
    let mut plain = Metered {
        source: Decompress::new(compressed, Compression::of_content(&head)),
        charge: |bytes| {
            total.set(total.get() + bytes);
            account.block.now.set(0);
            account.record.add(bytes);
            account.check()
        },
    };
    let mut upload = Upload { replay: Replay::new(Tree::new(owners, digest)), account: &account, zxid: None };
    upload.clear();
    let summary = read_snapshot(&mut plain, Zxid::ZERO, &mut upload)?;
    let refused = |why: &str| BadSnapshot { offset: summary.bytes, why: why.into() };
    if plain.read(&mut [0]).map_err(unreadable)? > 0 || total.get() != summary.bytes {
        return Err(refused("unexpected data after the end of the snapshot"));
    }
    let zxid = upload.zxid.ok_or_else(|| {
        refused("the snapshot has no valid last zxid; was it written without serializeLastProcessedZxid.enabled?")
    })?;
    if upload.replay.digest_mismatches > 0 {
        tracing::warn!(%zxid, "the digest of the restored data differs from the snapshot's, as it may in a fuzzy snapshot");
    }
    let mut tree = upload.replay.tree;
    let without_acl = tree.restore_done();
    if let Some(first) = without_acl.first() {
        tracing::error!(
            count = without_acl.len(),
            ?first,
            "nodes have lost their ACL: only a super user can access them"
        );
    }
    for session in tree.orphaned_sessions() {
        tree.drop_ephemerals(session);
    }
    tree.set_zxid(zxid);
    Ok(tree)
}

/// Fills the tree and charges the account. An upload has no file name, so its zxid comes from its content.
struct Upload<'a> {
    replay: Replay,
    account: &'a Account,
    zxid: Option<Zxid>,
}

/// Memory for a buffer: the allocator rounds up by at most a quarter.
fn allocated(length: usize) -> u64 {
    (length + length / 4) as u64
}

impl Restore for Upload<'_> {
    fn clear(&mut self) {
        self.replay.clear();
    }

    fn session(&mut self, id: i64, timeout_ms: i32) {
        self.account.store(SESSION_BYTES);
        self.replay.session(id, timeout_ms);
    }

    fn acl(&mut self, key: i64, acl: Vec<Acl>) {
        // The tree keeps an index of the entries beside the list.
        let entries = acl.iter().map(|entry| ACL_BYTES + 2 * allocated(entry.id.scheme.len() + entry.id.id.len()));
        self.account.store(ACL_BYTES + entries.sum::<u64>());
        self.replay.acl(key, acl);
    }

    fn node(&mut self, node: SnapshotNode<'_>) -> Result<(), NodeRefused> {
        // No server writes such znodes. Closing their session would delete znodes that must exist.
        if node.path.ends_with('/') {
            return Err(NodeRefused("a node has an empty name".into()));
        }
        if node.stat.ephemeral_owner != 0 && ["", path::ZOOKEEPER].contains(&node.path) {
            return Err(NodeRefused("the root or /zookeeper is not a persistent node".into()));
        }
        let data = node.data.map_or(0, <[u8]>::len);
        self.account.store(NODE_BYTES + PATH_COPIES * node.path.len() as u64 + allocated(data));
        self.replay.node(node)
    }

    fn snapshot_done(&mut self, _: Zxid, digest: Option<(Zxid, TxnDigest)>, last_zxid: Option<Zxid>) {
        // In the last epoch, the zxids that follow could overflow.
        let usable = Zxid::ZERO..Zxid(i64::from(i32::MAX) << 32);
        self.zxid = last_zxid.or(digest.map(|(zxid, _)| zxid)).filter(|zxid| usable.contains(zxid));
        self.replay.snapshot_done(self.zxid.unwrap_or_default(), digest, last_zxid);
    }

    fn replay(&mut self, record: &TxnRecord<'_>, body: &[u8]) {
        self.replay.replay(record, body);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::encode_node;
    use crate::wire::proto::records::StatPersisted;
    use std::io::Write;

    const MEMORY_MAX: u64 = 4 << 20;

    fn ints(values: &[i32]) -> Vec<u8> {
        values.iter().flat_map(|value| value.to_be_bytes()).collect()
    }

    fn snapshot(rest: &[u8]) -> Vec<u8> {
        [b"ZKSN", &ints(&[2, -1, -1])[..], rest].concat()
    }

    fn nodes(paths: impl IntoIterator<Item = String>, ephemeral_owner: i64) -> Vec<u8> {
        let (mut out, stat) = (snapshot(&ints(&[0, 0])), StatPersisted { ephemeral_owner, ..StatPersisted::default() });
        paths.into_iter().for_each(|path| encode_node(&mut out, &path, None, -1, &stat));
        out
    }

    fn refusal(source: impl Read) -> String {
        read(source, MEMORY_MAX, OwnerRules::default(), true).unwrap_err().to_string()
    }

    #[test]
    fn false_lengths_and_counts_are_refused_long_before_the_stream_ends() {
        let most = i32::MAX;
        for (what, head) in [
            ("sessions", snapshot(&ints(&[most]))),
            ("ACLs", snapshot(&ints(&[0, most]))),
            ("entries of an ACL", snapshot(&ints(&[0, 1, 0, 1, most]))),
            ("scheme", snapshot(&ints(&[0, 1, 0, 1, 1, 31, most]))),
            ("path", snapshot(&ints(&[0, 0, most]))),
            ("data", snapshot(&ints(&[0, 0, 0, most]))),
            ("snappy block", [b"\x82SNAPPY\0", &ints(&[1, 1, 60 << 20])[..]].concat()),
        ] {
            let mut zeros = io::repeat(0).take(MEMORY_MAX / 8);
            let why = refusal(head.as_slice().chain(&mut zeros));
            assert!(why.contains("larger than memory allows") && zeros.limit() > 0, "{what}: {why}");
        }
    }

    #[test]
    fn small_nodes_are_charged_by_their_memory_and_not_by_their_compressed_size() {
        let paths = [String::new()].into_iter().chain((0..12_000).map(|number| format!("/{number}")));
        let mut body = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        body.write_all(&nodes(paths, 0)).unwrap();
        let why = refusal(&body.finish().unwrap()[..]);
        assert!(why.contains("larger than memory allows"), "{why}");
    }

    #[test]
    fn nodes_that_no_server_writes_are_refused() {
        assert!(refusal(&nodes([String::new()], 7)[..]).contains("not a persistent node"));
        assert!(refusal(&nodes(["", "/a", "/a/"].map(String::from), 0)[..]).contains("empty name"));
    }
}
