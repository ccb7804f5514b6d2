//! Totals over the watches of all reactors: the number of distinct watched paths, and their memory. Each reactor
//! reports its changes after a step, so reading a total visits no watch.

use crate::reactor::{Reactor, WATCH_SHARDS, watch_shard};
use crate::server::locked;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

pub struct WatchTotals {
    /// Maps the hash of a path to the number of reactors that have a data watch on it.
    paths: Vec<Mutex<HashMap<u64, u8>>>,
    /// Memory for watches, by reactor. The values are independent, so relaxed ordering is enough.
    bytes: Vec<AtomicUsize>,
}

impl WatchTotals {
    pub fn new(reactors: usize) -> Self {
        WatchTotals {
            paths: (0..WATCH_SHARDS).map(|_| Mutex::default()).collect(),
            bytes: (0..reactors).map(|_| AtomicUsize::new(0)).collect(),
        }
    }

    /// Applies the watch changes of the reactor with this id.
    pub fn update(&self, id: usize, reactor: &mut Reactor) {
        reactor.publish_watches(|changes, bytes| {
            changes.iter().for_each(|(hash, added)| self.count(*hash, *added));
            self.bytes[id].store(bytes, Ordering::Relaxed);
        });
    }

    /// Memory for the watches of all reactors but this one.
    pub fn bytes_of_others(&self, id: usize) -> usize {
        let others = self.bytes.iter().enumerate().filter(|(other, _)| *other != id);
        others.map(|(_, bytes)| bytes.load(Ordering::Relaxed)).sum()
    }

    fn count(&self, hash: u64, added: bool) {
        let mut paths = locked(&self.paths[watch_shard(hash)]);
        match paths.entry(hash) {
            entry if added => *entry.or_default() += 1,
            Entry::Occupied(mut entry) if *entry.get() > 1 => *entry.get_mut() -= 1,
            Entry::Occupied(entry) => drop(entry.remove()),
            Entry::Vacant(_) => unreachable!("a reactor reports a path before it reports its removal"),
        }
        if paths.capacity() > 64 + 8 * paths.len() {
            paths.shrink_to_fit();
        }
    }

    /// Distinct paths with a data watch.
    pub fn paths(&self) -> usize {
        self.paths.iter().map(|paths| locked(paths).len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_counts_once_until_the_last_reactor_has_removed_its_watches() {
        let totals = WatchTotals::new(2);
        for (hash, added, paths) in
            [(7, true, 1), (7, true, 1), (8, true, 2), (7, false, 2), (7, false, 1), (8, false, 0)]
        {
            totals.count(hash, added);
            assert_eq!(totals.paths(), paths);
        }
    }
}
