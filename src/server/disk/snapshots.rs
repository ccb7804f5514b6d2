//! Writes fuzzy snapshots: visits a few hundred nodes at a time while transactions go on, encodes them under shared access,
//! and writes outside.

use super::autopurge;
use crate::server::measures::Measures;
use crate::server::pipeline::Pipeline;
use crate::state::tree::{SnapshotWalk, Tree};
use crate::store::{
    self, Compression, Dirs, LiveFiles, Loss, RealDisk, STREAM_END, SnapshotWriter, StoreError, encode_node,
    encode_tables,
};
use crate::telemetry::metrics;
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::{DIGEST_VERSION, TxnDigest};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

/// Nodes encoded in one visit of the tree: some ten microseconds, also where the scheduler then takes the core away.
const CHUNK: usize = 32;
/// Clients come first: where cores are short, the thread that writes a snapshot gives way by so much.
const NICENESS: i32 = 10;

/// What the operator decides about snapshots.
#[derive(Debug, Clone)]
pub struct SnapshotOptions {
    /// `snapshot.compression.method`.
    pub compression: Compression,
    /// `digest.enabled`.
    pub digest: bool,
    /// `serializeLastProcessedZxid.enabled`.
    pub last_zxid: bool,
    /// `autopurge.snapRetainCount`, if autopurge is on.
    pub purge_retain: Option<usize>,
}

/// Writes one snapshot at a time.
pub struct Snapshotter {
    pipeline: Arc<Pipeline>,
    dirs: Dirs,
    options: SnapshotOptions,
    running: AtomicBool,
    measures: Arc<Measures>,
    /// The files that a restart would read.
    pub(in crate::server) files: LiveFiles,
    written: AtomicU64,
    /// Files were lost during a TRUNC or SNAP sync, which may have left the tree empty.
    sync_interrupted: AtomicBool,
}

/// Held while a snapshot is written, or while none may be.
pub struct SnapshotLock<'a>(&'a AtomicBool);

impl Drop for SnapshotLock<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// Held during a TRUNC or SNAP sync, which replaces the tree and removes files.
pub struct Turn<'a> {
    snapshotter: &'a Snapshotter,
    _lock: SnapshotLock<'a>,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let snapshotter = self.snapshotter;
        let expected = snapshotter.expect_files();
        if matches!(snapshotter.files.check(), Some(Loss::Active(_))) {
            snapshotter.sync_interrupted.store(true, Ordering::Relaxed);
        } else if let Err(error) = expected {
            tracing::warn!(%error, "cannot list the data files; their removal goes unnoticed until the next snapshot");
        }
    }
}

impl Snapshotter {
    /// For the tree of this pipeline.
    pub fn new(pipeline: Arc<Pipeline>, dirs: Dirs, options: SnapshotOptions, measures: Arc<Measures>) -> Arc<Self> {
        Arc::new(Snapshotter {
            files: LiveFiles::new(dirs.clone()),
            pipeline,
            dirs,
            options,
            running: AtomicBool::new(false),
            measures,
            written: AtomicU64::new(0),
            sync_interrupted: AtomicBool::new(false),
        })
    }

    /// Expects the files that are on disk now to stay. The tree must be at the end of the log.
    pub(in crate::server) fn expect_files(&self) -> Result<(), StoreError> {
        self.files.expect_files(self.pipeline.gate.read(Tree::zxid))
    }

    /// Closes the pipeline if a data directory or the open log is lost, and says so. `Server::wait` then saves the state.
    pub(in crate::server) fn close_if_files_lost(&self) -> bool {
        let is_lost = matches!(self.files.check(), Some(Loss::Active(_)));
        if is_lost {
            self.pipeline.close();
        }
        is_lost
    }

    /// Whether the tree is a state worth saving.
    pub(in crate::server) fn has_whole_tree(&self) -> bool {
        !self.sync_interrupted.load(Ordering::Relaxed) && self.pipeline.gate.read(Tree::zxid) >= Zxid::ZERO
    }

    /// Whether the snapshot lock is taken.
    pub(in crate::server) fn is_busy(&self) -> bool {
        self.running.load(Ordering::Acquire)
    }

    /// Snapshots written since the start.
    pub(in crate::server) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Writes a snapshot in the background, unless one is being written.
    pub fn start(self: &Arc<Self>) {
        if self.running.swap(true, Ordering::AcqRel) {
            tracing::warn!("skipping a snapshot: the previous snapshot or purge has not finished");
            return;
        }
        let me = self.clone();
        let spawned = std::thread::Builder::new().name("snapshot".into()).spawn(move || {
            // On Linux this is a property of the thread. Without it the snapshot is written all the same.
            let _ = rustix::process::nice(NICENESS);
            if let Err(error) = me.take() {
                me.measures.with(|readings| readings.add(metrics::SNAPSHOT_ERROR_COUNT, 1));
                tracing::error!(%error, "the snapshot failed; the transaction logs still hold all data");
            }
            me.running.store(false, Ordering::Release);
        });
        if let Err(error) = spawned {
            self.running.store(false, Ordering::Release);
            tracing::error!(%error, "cannot start the snapshot thread; the transaction logs still hold all data");
        }
    }

    /// Writes a snapshot once no other is being written; where it stands.
    pub fn take_in_turn(&self) -> Result<(Zxid, PathBuf), StoreError> {
        let _ = rustix::process::nice(NICENESS);
        let _lock = self.lock();
        let zxid = self.take()?;
        Ok((zxid, self.dirs.snapshot_path(zxid, self.options.compression)))
    }

    /// Puts another tree in the place of all data, durably; nothing has changed when that fails. Only for a server that
    /// is alone.
    pub fn restore(&self, tree: Tree) -> Result<Zxid, StoreError> {
        let _lock = self.lock();
        self.pipeline.restore(tree, || {
            self.write(false, |zxid, _| zxid).map(drop).inspect_err(|error| {
                let zxid = self.pipeline.gate.read(Tree::zxid);
                let newest = self.dirs.list_snapshots(&RealDisk).ok().and_then(|all| all.into_iter().next());
                // It has its name already: the next start would begin with it, and forget what is written from here on.
                if newest.is_none_or(|newest| newest.zxid >= zxid) {
                    tracing::error!(%error, "the restore failed after its snapshot was renamed; exiting so that a restart loads what is on disk");
                    std::process::exit(1);
                }
            })
        })
    }

    /// Waits until no snapshot is being written, and keeps others from it until what it returns is dropped.
    pub fn lock(&self) -> SnapshotLock<'_> {
        while self.running.swap(true, Ordering::AcqRel) {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        SnapshotLock(&self.running)
    }

    /// Takes the snapshot lock for a TRUNC or SNAP sync. The log must be closed.
    pub fn turn(&self) -> Turn<'_> {
        let lock = self.lock();
        self.files.forget_files();
        Turn { snapshotter: self, _lock: lock }
    }

    /// Sends everything to another member: a snapshot without its frame, fuzzy like one; what happens meanwhile follows.
    pub fn stream(&self, out: &mut impl io::Write) -> io::Result<()> {
        let gate = &self.pipeline.gate;
        let (sessions, mut walk) = gate.read(|tree| {
            let sessions: Vec<(i64, i32)> = tree.sessions().iter().map(|(id, timeout)| (*id, *timeout)).collect();
            (sessions, SnapshotWalk::begin(tree))
        });
        let mut encoded = Vec::new();
        encode_tables(&mut encoded, &sessions, walk.acls().iter().map(|(key, list)| (*key, &**list)));
        let mut more = true;
        while more {
            more = gate.read(|tree| {
                walk.chunk(tree, CHUNK, |path, node, acl_key| {
                    encode_node(&mut encoded, path, node.data(), acl_key, &node.stat);
                })
            });
            out.write_all(&encoded)?;
            encoded.clear();
        }
        out.write_all(&STREAM_END)
    }

    /// Writes a snapshot now. The start of an epoch is nobody's transaction: a snapshot of that name says that a copy was installed, and
    /// that the logs before it lead nowhere (`store::between`).
    pub fn take(&self) -> Result<Zxid, StoreError> {
        let zxid = self.write(false, last_transaction)?;
        match store::forget_outdated(&RealDisk, &self.dirs) {
            Ok(files) if files.is_empty() => {}
            Ok(files) => tracing::info!(?files, "removed outdated files that a SNAP or TRUNC sync had superseded"),
            Err(error) => tracing::warn!(%error, "cannot remove the files that a SNAP or TRUNC sync superseded"),
        }
        Ok(zxid)
    }

    /// Writes a copy that another member has sent. It holds parts of transactions that are yet to come, and nobody knows up to which:
    /// a digest in it would accuse the next ones, when they are read from the log.
    pub fn take_copy(&self) -> Result<Zxid, StoreError> {
        self.write(true, |zxid, _| zxid)
    }

    /// Writes a snapshot to other directories. The caller holds the snapshot lock.
    pub(in crate::server) fn save_to(&self, dirs: &Dirs, copy: bool) -> Result<(Zxid, PathBuf), StoreError> {
        self.write_to(dirs, copy, last_transaction).map(|(zxid, path, _)| (zxid, path))
    }

    /// Writes a snapshot. If it does not fit and autopurge frees space, writes it again.
    fn write(&self, copy: bool, name_of: fn(Zxid, Zxid) -> Zxid) -> Result<Zxid, StoreError> {
        let purges = || self.options.purge_retain.is_some_and(|retain| autopurge::purge(&self.dirs, retain));
        let (zxid, path, bytes) = match self.write_to(&self.dirs, copy, name_of) {
            Err(StoreError::DiskFull { .. }) if purges() => self.write_to(&self.dirs, copy, name_of)?,
            written => written?,
        };
        self.files.snapshot_written(path, bytes, zxid);
        self.written.fetch_add(1, Ordering::Relaxed);
        Ok(zxid)
    }

    /// Returns the zxid, path and size of the snapshot.
    fn write_to(
        &self,
        dirs: &Dirs,
        copy: bool,
        name_of: fn(Zxid, Zxid) -> Zxid,
    ) -> Result<(Zxid, PathBuf, u64), StoreError> {
        let started = Instant::now();
        let gate = &self.pipeline.gate;
        // Its lock comes before that of the tree.
        let newest = || self.pipeline.lock().member.machine.history().newest();
        let before = newest();
        // From here on the file holds everything up to this zxid, and perhaps some of what follows.
        let (zxid, mut sessions, mut walk) = gate.read(|tree| {
            let sessions: Vec<(i64, i32)> = tree.sessions().iter().map(|(id, timeout)| (*id, *timeout)).collect();
            (name_of(tree.zxid(), before), sessions, SnapshotWalk::begin(tree))
        });
        sessions.sort_unstable();
        let lists = walk.acls().iter().map(|(key, list)| (*key, &**list));
        let mut writer = SnapshotWriter::begin(&RealDisk, dirs, zxid, self.options.compression, &sessions, lists)?;
        let (mut more, mut nodes) = (true, 0u64);
        while more {
            more = writer.nodes(|out| {
                gate.read(|tree| {
                    walk.chunk(tree, CHUNK, |path, node, acl_key| {
                        nodes += 1;
                        encode_node(out, path, node.data(), acl_key, &node.stat);
                    })
                })
            })?;
        }
        let after = newest();
        let (last, tree_digest) = gate.read(|tree| (name_of(tree.zxid(), after), tree.digest() as i64));
        let digest =
            TxnDigest { version: DIGEST_VERSION, tree_digest: if last == Zxid::ZERO { 0 } else { tree_digest } };
        // Who reads a digest takes what stands behind it for the last zxid: both are left out.
        let written = writer.finish(
            (self.options.digest && !copy).then_some((last, digest)),
            (self.options.last_zxid && !copy).then_some(last),
        )?;
        let took_ms = started.elapsed().as_millis() as i64;
        self.measures.with(|readings| readings.record(metrics::SNAPSHOTTIME, took_ms));
        tracing::info!(%zxid, nodes, bytes = written.bytes, ms = started.elapsed().as_millis() as u64, "snapshot written");
        Ok((zxid, written.path, written.bytes))
    }
}

/// The tree's zxid, or the newest transaction if that zxid is only the start of an epoch.
fn last_transaction(zxid: Zxid, newest: Zxid) -> Zxid {
    if zxid.counter() == 0 { newest } else { zxid }
}
