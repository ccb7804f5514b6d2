//! Loads a large snapshot on two threads. The calling thread reads, decompresses, verifies and decodes it, and a worker
//! builds the tree. The nodes keep their order, so the tree does not depend on timing. Must not depend on the source of
//! the snapshot.

use super::progress::Meter;
use crate::disk::{NodeRefused, Restore, SnapshotNode};
use crate::state::engine::Replay;
use crate::state::tree::Content;
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::records::StatPersisted;
use crate::wire::proto::txn::{TxnDigest, TxnRecord};
use std::ops::Range;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Scope, ScopedJoinHandle};

/// The size of a batch, not counting znode data, which moves into the tree. A snapshot smaller than one batch needs no
/// worker.
const BATCH_BYTES: usize = 256 << 10;
/// The capacity of the worker's queue. When it is full, the reading thread blocks.
const BATCHES_MAX: usize = 4;

/// Calls `read` with a [`Restore`] that fills `replay`.
pub(super) fn build<R>(replay: &mut Replay, meter: Meter<'_>, read: impl FnOnce(&mut Builder<'_, '_, '_>) -> R) -> R {
    let replay = Mutex::new(replay);
    thread::scope(|scope| read(&mut Builder { scope, replay: &replay, meter, batch: Batch::default(), worker: None }))
}

struct DecodedNode {
    /// A range of [`Batch::paths`].
    path: Range<usize>,
    content: Content,
    acl_key: i64,
    stat: StatPersisted,
}

#[derive(Default)]
struct Batch {
    paths: String,
    nodes: Vec<DecodedNode>,
}

impl Batch {
    fn add_to(self, replay: &Mutex<&mut Replay>) -> Result<(), NodeRefused> {
        let (Batch { paths, nodes }, mut replay) = (self, lock(replay));
        nodes
            .into_iter()
            .try_for_each(|node| replay.add_node(&paths[node.path], node.content, node.acl_key, node.stat))
            .map_err(|why| NodeRefused(format!("{why} (at an earlier offset)")))
    }
}

struct Worker<'scope> {
    batches: SyncSender<Batch>,
    thread: ScopedJoinHandle<'scope, Result<(), NodeRefused>>,
}

/// Passes nodes to the worker in batches. An invalid node is therefore reported by a later call, at the latest by
/// [`Restore::nodes_done`].
pub(super) struct Builder<'scope, 'env, 'replay> {
    scope: &'scope Scope<'scope, 'env>,
    replay: &'env Mutex<&'replay mut Replay>,
    meter: Meter<'env>,
    batch: Batch,
    worker: Option<Worker<'scope>>,
}

impl<'scope> Builder<'scope, '_, '_> {
    fn send_batch(&mut self) -> Result<(), NodeRefused> {
        let Batch { paths, nodes } = &self.batch;
        let next = Batch { paths: String::with_capacity(paths.len()), nodes: Vec::with_capacity(nodes.len()) };
        let batch = std::mem::replace(&mut self.batch, next);
        self.worker = self.worker.take().or_else(|| self.spawn());
        match &self.worker {
            // The thread ends early only if it has refused a node.
            Some(worker) => worker.batches.send(batch).or_else(|_| self.join()),
            None => batch.add_to(self.replay),
        }
    }

    fn spawn(&self) -> Option<Worker<'scope>> {
        // Other threads have allocated the tree that this one replaces. Keeping its memory would double the peak.
        crate::os::memory::release_freed();
        let ((batches, received), replay) = (sync_channel::<Batch>(BATCHES_MAX), self.replay);
        let work = move || received.iter().try_for_each(|batch| batch.add_to(replay));
        let thread = thread::Builder::new().name("tree-builder".into()).spawn_scoped(self.scope, work).ok()?;
        Some(Worker { batches, thread })
    }

    /// Waits until the batches that were sent are in the tree.
    fn join(&mut self) -> Result<(), NodeRefused> {
        let Some(Worker { batches, thread }) = self.worker.take() else { return Ok(()) };
        drop(batches);
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

fn lock<T>(replay: &Mutex<T>) -> MutexGuard<'_, T> {
    replay.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Restore for Builder<'_, '_, '_> {
    fn clear(&mut self) {
        // An error would concern the previous snapshot, which is being discarded.
        let _ = self.join();
        self.batch = Batch::default();
        self.meter.restart();
        lock(self.replay).clear();
    }

    fn session(&mut self, id: i64, timeout_ms: i32) {
        lock(self.replay).session(id, timeout_ms);
    }

    fn acl(&mut self, key: i64, acl: Vec<Acl>) {
        lock(self.replay).acl(key, acl);
    }

    fn nodes_begin(&mut self) {
        lock(self.replay).nodes_begin();
    }

    fn node(&mut self, SnapshotNode { path, data, acl_key, stat }: SnapshotNode<'_>) -> Result<(), NodeRefused> {
        self.meter.count(1, data.map_or(0, <[u8]>::len));

        let Batch { paths, nodes } = &mut self.batch;
        let start = paths.len();
        paths.push_str(path);
        nodes.push(DecodedNode { path: start..paths.len(), content: Content::at(path, data), acl_key, stat });
        if paths.len() + size_of_val(nodes.as_slice()) < BATCH_BYTES { Ok(()) } else { self.send_batch() }
    }

    fn nodes_done(&mut self) -> Result<(), NodeRefused> {
        self.join()?;
        std::mem::take(&mut self.batch).add_to(self.replay)?;
        lock(self.replay).nodes_done()
    }

    fn snapshot_done(&mut self, zxid: Zxid, digest: Option<(Zxid, TxnDigest)>, last_zxid: Option<Zxid>) {
        assert!(self.batch.nodes.is_empty() && self.worker.is_none(), "nodes_done was not called");
        lock(self.replay).snapshot_done(zxid, digest, last_zxid);
    }

    fn replay(&mut self, record: &TxnRecord<'_>, body: &[u8]) {
        self.meter.count_transaction(body.len());
        lock(self.replay).replay(record, body);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::procedures::progress::Stage;
    use crate::disk::{STREAM_END, encode_node, encode_tables, read_stream};
    use crate::state::tree::{OwnerRules, Tree};

    /// More nodes than the worker's queue holds.
    const NODES: usize = 20_000;

    fn build<R>(replay: &mut Replay, read: impl FnOnce(&mut Builder<'_, '_, '_>) -> R) -> R {
        super::build(replay, Meter::new(&Default::default(), &|| 0, Stage::Loading, None), read)
    }

    fn empty() -> Replay {
        Replay::new(Tree::new(OwnerRules::default(), true))
    }

    fn stream(nodes: usize, path: impl Fn(usize) -> String) -> Vec<u8> {
        let mut bytes = Vec::new();
        encode_tables(&mut bytes, &[], [].into_iter());
        for path in [String::new()].into_iter().chain((0..nodes).map(path)) {
            encode_node(&mut bytes, &path, Some(path.as_bytes()), -1, &StatPersisted::default());
        }
        [&bytes[..], &STREAM_END].concat()
    }

    #[test]
    fn a_snapshot_after_a_truncated_one_loads_as_on_one_thread() {
        let other = stream(NODES, |n| format!("/other-{n}"));
        for nodes in [3, NODES] {
            let (bytes, mut expected, mut found) = (stream(nodes, |n| format!("/{n}")), empty(), empty());
            read_stream(&bytes[..], Zxid(1), &mut expected).unwrap();
            build(&mut found, |builder| {
                read_stream(&other[..other.len() / 2], Zxid(2), builder).unwrap_err();
                assert!(builder.worker.is_some());
                read_stream(&bytes[..], Zxid(1), builder).unwrap();
            });
            assert_eq!(found.tree.node_count(), expected.tree.node_count());
            assert_eq!(found.tree.digest(), expected.tree.digest());
            assert_eq!(found.tree.get("/2").unwrap().data(), Some(&b"/2"[..]));
        }
    }

    #[test]
    fn a_bad_node_is_reported_in_any_batch() {
        for position in [1, NODES - 3_000, NODES - 1] {
            for (bad, why) in [("/no/parent", "appears before its parent"), ("/0", "appears twice")] {
                let bytes = stream(NODES, |n| if n == position { bad.into() } else { format!("/{n}") });
                let error = build(&mut empty(), |builder| read_stream(&bytes[..], Zxid(1), builder)).unwrap_err();
                assert!(error.why.starts_with(&format!("node {bad:?} {why}")), "{error}");
            }
        }
    }
}
