//! The paths that one connection watches. A large set is split into shards, so that no insertion or removal rehashes
//! all of it. Must not depend on the kinds of watches.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::sync::Arc;

/// The number of shards of a table of paths. Growing or listing one shard blocks the reactor only briefly.
pub(crate) const WATCH_SHARDS: usize = 256;
/// A connection's set is split when it reaches this many paths, and merged again when it falls to a quarter.
const SPLIT_PATHS: usize = 4096;

/// The shard of a path's hash. It depends on the middle bits, because the hash table within a shard uses the lowest and
/// the highest ones.
///
/// The first shard gets twice as many paths as the last. Shards of equal size would all have to grow at the same
/// moment.
pub(crate) fn watch_shard(hash: u64) -> usize {
    const ONE: u64 = 1 << 16;
    let x = (hash >> 32) % ONE;
    // (x² + 2x) / 3 maps the unit interval onto itself, and its slope at 1 is twice its slope at 0.
    (x * (x + 2 * ONE) * WATCH_SHARDS as u64 / (3 * ONE * ONE)) as usize
}

/// Frees the memory of a table that is nearly empty: the limits count watches, not capacity.
pub(super) fn shrink<T>(table: &mut HashTable<T>, hash: impl Fn(&T) -> u64) {
    if table.capacity() > 64 + 8 * table.len() {
        table.shrink_to(2 * table.len(), hash);
    }
}

type Table = HashTable<(u64, Arc<str>)>;

/// The hashes and paths of a set, shard by shard.
pub(super) type IntoPaths = std::iter::Flatten<std::iter::Chain<std::iter::Once<Table>, std::vec::IntoIter<Table>>>;

/// A set of paths with their hashes. Paths are compared by pointer, not by content.
#[derive(Debug, Default)]
pub(super) struct WatchedPaths {
    /// Holds the paths while `shards` is empty.
    unsplit: Table,
    shards: Vec<Table>,
    len: usize,
}

impl WatchedPaths {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Adds or removes a path. Returns whether that changed the set.
    pub(super) fn set(&mut self, hash: u64, path: &Arc<str>, is_watched: bool) -> bool {
        let table = self.table(hash);
        match table.entry(hash, |(_, other)| Arc::ptr_eq(other, path), |(hash, _)| *hash) {
            Entry::Vacant(entry) if is_watched => {
                entry.insert((hash, path.clone()));
                self.len += 1;
            }
            Entry::Occupied(entry) if !is_watched => {
                entry.remove();
                shrink(table, |(hash, _)| *hash);
                self.len -= 1;
            }
            _ => return false,
        }
        match self.shards.is_empty() {
            true if self.len >= SPLIT_PATHS => self.redistribute(WATCH_SHARDS),
            false if self.len <= SPLIT_PATHS / 4 => self.redistribute(0),
            _ => {}
        }
        true
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.unsplit.iter().chain(self.shards.iter().flatten()).map(|(_, path)| &**path)
    }

    pub(super) fn into_paths(self) -> IntoPaths {
        std::iter::once(self.unsplit).chain(self.shards).flatten()
    }

    fn table(&mut self, hash: u64) -> &mut Table {
        self.shards.get_mut(watch_shard(hash)).unwrap_or(&mut self.unsplit)
    }

    #[cold]
    fn redistribute(&mut self, shards: usize) {
        let new = WatchedPaths { unsplit: Table::new(), shards: vec![Table::new(); shards], len: self.len };
        for (hash, path) in std::mem::replace(self, new).into_paths() {
            self.table(hash).insert_unique(hash, (hash, path), |(hash, _)| *hash);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn shards_range_from_one_size_to_its_double() {
        let mut sizes = [0; WATCH_SHARDS];
        (0..1 << 16).for_each(|bits| sizes[watch_shard(bits << 32)] += 1);
        assert_eq!([0, WATCH_SHARDS / 2, WATCH_SHARDS - 1].map(|shard| sizes[shard] / 10), [38, 24, 19]);
        assert_eq!(watch_shard(u64::MAX), WATCH_SHARDS - 1);
    }

    #[test]
    fn bounded_a_large_set_has_only_small_tables_and_is_merged_when_it_shrinks() {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        let paths = Vec::from_iter((0..4 * SPLIT_PATHS).map(|n| (random.random::<u64>(), Arc::from(format!("/{n}")))));
        let mut set = WatchedPaths::default();
        assert!(paths.iter().all(|(hash, path)| set.set(*hash, path, true)));
        assert!(paths.iter().all(|(hash, path)| !set.set(*hash, path, true)));
        assert!(set.unsplit.is_empty() && set.shards.iter().all(|shard| shard.len() < 200));
        assert!(paths[1..].iter().all(|(hash, path)| set.set(*hash, path, false)));
        assert!(set.len() == 1 && set.shards.is_empty() && set.unsplit.capacity() < 100);
        assert_eq!(Vec::from_iter(set.into_paths()), paths[..1]);
    }
}
