//! Reads snapshots to their end, to validate them and to find their latest changes.

use crate::commands::tools::output::{Failure, ProgressReader, bar};
use crate::disk::fs::FileStream;
use crate::disk::{
    Compression, Decompress, Dirs, Disk, DiskFile, NodeRefused, RealDisk, Restore, SnapshotNode, read_snapshot,
};
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::path;
use crate::wire::proto::txn::{TxnDigest, TxnRecord};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

/// The result of checking one snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    /// File name.
    pub name: String,
    /// The zxid in the file name.
    pub zxid: Zxid,
    /// Bytes on disk.
    pub bytes: u64,
    /// Nodes read.
    pub nodes: u64,
    /// The latest change of any node.
    pub latest: Zxid,
    /// Why the snapshot is invalid; `None` if it is valid.
    pub bad: Option<String>,
}

/// Checks the snapshots, newest first, until `wanted` are valid. Skips files that a concurrent purge removes.
pub fn check(dirs: &Dirs, wanted: usize) -> Result<Vec<Checked>, Failure> {
    let (mut checked, mut valid) = (Vec::new(), 0);
    for name in dirs.list_snapshots(&RealDisk)? {
        if valid == wanted {
            break;
        }

        let path = dirs.snapshots.join(&name.name);
        let opened = RealDisk.open(&path).and_then(|file| Ok((file.len()?, file)));
        let (bytes, file) = match opened {
            Ok(opened) => opened,
            Err(_) if is_gone(&path) => continue,
            Err(error) => {
                let bad = Some(format!("cannot read: {error}"));
                checked.push(Checked { name: name.name, zxid: name.zxid, bytes: 0, nodes: 0, latest: Zxid::ZERO, bad });
                continue;
            }
        };
        let source = ProgressReader::new(FileStream::new(Arc::new(file), 0), bar("checking", bytes));
        let mut seen = Seen { nodes: 0, latest: Zxid::ZERO };
        let result = read_snapshot(Decompress::new(source, Compression::of_name(&name.name)), name.zxid, &mut seen);
        valid += usize::from(result.is_ok());
        checked.push(Checked {
            name: name.name,
            zxid: name.zxid,
            bytes,
            nodes: seen.nodes,
            latest: seen.latest,
            bad: result.err().map(|why| why.to_string()),
        });
    }
    Ok(checked)
}

/// Whether the directory entry no longer exists. A dangling symbolic link does exist, and is reported.
pub fn is_gone(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

struct Seen {
    nodes: u64,
    latest: Zxid,
}

impl Restore for Seen {
    fn clear(&mut self) {}
    fn session(&mut self, _: i64, _: i32) {}
    fn acl(&mut self, _: i64, _: Vec<Acl>) {}
    fn node(&mut self, node: SnapshotNode<'_>) -> Result<(), NodeRefused> {
        self.nodes += 1;
        // The zxids of `/zookeeper/config` hold the configuration version, which need not be a logged transaction.
        if node.path != path::CONFIG {
            let stat = &node.stat;
            self.latest = self.latest.max(Zxid(stat.czxid.max(stat.mzxid).max(stat.pzxid)));
        }
        Ok(())
    }
    fn snapshot_done(&mut self, _: Zxid, _: Option<(Zxid, TxnDigest)>, _: Option<Zxid>) {}
    fn replay(&mut self, _: &TxnRecord<'_>, _: &[u8]) {}
}
