//! The read-write lock around the tree, which has no synchronization of its own. Must not depend on any other part of
//! the server.

use crate::disk::procedures::ReadTree;
use crate::state::tree::Tree;
use std::sync::{LockResult, PoisonError, RwLock, TryLockResult};
use std::time::Instant;

/// Readers and the writer wait for each other, so every hold must be short. Poisoning is ignored: a panic ends the
/// process.
#[derive(Debug)]
pub struct TreeLock(RwLock<Tree>);

impl TreeLock {
    pub fn new(tree: Tree) -> Self {
        TreeLock(RwLock::new(tree))
    }

    pub fn read<R>(&self, visit: impl FnOnce(&Tree) -> R) -> R {
        visit(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Also returns how long the lock was waited for, in microseconds.
    pub fn read_waited<R>(&self, visit: impl FnOnce(&Tree) -> R) -> (R, u64) {
        let (tree, waited_us) = acquire(self.0.try_read(), || self.0.read());
        (visit(&tree), waited_us)
    }

    /// Also returns how long the lock was waited for, in microseconds.
    pub fn write_waited<R>(&self, change: impl FnOnce(&mut Tree) -> R) -> (R, u64) {
        let (mut tree, waited_us) = acquire(self.0.try_write(), || self.0.write());
        (change(&mut tree), waited_us)
    }

    /// Puts another tree in place and returns the old one, which the caller drops outside the lock.
    pub fn swap(&self, tree: Tree) -> Tree {
        self.write_waited(|current| std::mem::replace(current, tree)).0
    }
}

/// Reads the clock only if it has to wait.
fn acquire<G>(tried: TryLockResult<G>, wait: impl FnOnce() -> LockResult<G>) -> (G, u64) {
    tried.map(|guard| (guard, 0)).unwrap_or_else(|error| {
        drop(error);
        let began = Instant::now();
        (wait().unwrap_or_else(PoisonError::into_inner), began.elapsed().as_micros() as u64)
    })
}

impl ReadTree for TreeLock {
    fn read<R>(&self, visit: impl FnOnce(&Tree) -> R) -> R {
        TreeLock::read(self, visit)
    }
}
