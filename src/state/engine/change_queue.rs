//! A queue of changes that also finds the latest change of a path. Every write passes through it, so a change needs no
//! allocation of its own, and its removal neither hashes nor compares a path. Must not depend on what a change is.

use hashbrown::hash_table::Entry as Slot;
use hashbrown::{DefaultHashBuilder, HashTable};
use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::ops::Range;

/// The capacity of the buffer for paths that remains after a burst.
const KEPT_PATH_BYTES: usize = 256 << 10;

/// The number of changes before this one, including those that have left the front of the queue.
pub(super) type Position = u64;

#[derive(Debug)]
struct Entry<T> {
    change: T,
    hash: u64,
    /// Counted from the first path that the queue has ever had.
    path: Range<u64>,
    /// The change of the same path that this one hides.
    previous: Option<Position>,
}

#[derive(Debug)]
struct Entries<T> {
    queue: VecDeque<Entry<T>>,
    first: Position,
    paths: String,
    /// The bytes that were cut from the start of `paths`.
    paths_start: u64,
}

impl<T> Entries<T> {
    fn at(&self, position: Position) -> &Entry<T> {
        &self.queue[(position - self.first) as usize]
    }

    fn path(&self, position: Position) -> &str {
        let Range { start, end } = self.at(position).path;
        &self.paths[(start - self.paths_start) as usize..(end - self.paths_start) as usize]
    }
}

#[derive(Debug)]
pub(super) struct ChangeQueue<T> {
    entries: Entries<T>,
    latest: HashTable<Position>,
    seed: DefaultHashBuilder,
}

impl<T> Default for ChangeQueue<T> {
    fn default() -> Self {
        let entries = Entries { queue: VecDeque::new(), first: 0, paths: String::new(), paths_start: 0 };
        ChangeQueue { entries, latest: HashTable::new(), seed: DefaultHashBuilder::default() }
    }
}

impl<T> ChangeQueue<T> {
    /// The position of the next change.
    pub(super) fn end(&self) -> Position {
        self.entries.first + self.entries.queue.len() as u64
    }

    /// The path of a change that is in the queue.
    pub(super) fn path(&self, position: Position) -> &str {
        self.entries.path(position)
    }

    /// Each path once, in no order.
    pub(super) fn paths(&self) -> impl ExactSizeIterator<Item = &str> {
        self.latest.iter().map(|position| self.path(*position))
    }

    pub(super) fn latest(&self, path: &str) -> Option<&T> {
        if self.latest.is_empty() {
            return None;
        }
        let position = self.latest.find(self.seed.hash_one(path), |position| self.path(*position) == path)?;
        Some(&self.entries.at(*position).change)
    }

    /// As [`VecDeque::partition_point`].
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        self.entries.queue.partition_point(|entry| is_before(&entry.change))
    }

    pub(super) fn push(&mut self, path: &str, change: T) {
        let (hash, position, entries) = (self.seed.hash_one(path), self.end(), &mut self.entries);
        let previous = match self.latest.entry(hash, |at| entries.path(*at) == path, |at| entries.at(*at).hash) {
            Slot::Occupied(slot) => Some(std::mem::replace(slot.into_mut(), position)),
            Slot::Vacant(slot) => {
                slot.insert(position);
                None
            }
        };
        let start = entries.paths_start + entries.paths.len() as u64;
        entries.paths.push_str(path);
        entries.queue.push_back(Entry { change, hash, path: start..start + path.len() as u64, previous });
    }

    /// Removes the newest change. The one that it has hidden is the latest of its path again.
    pub(super) fn pop_back(&mut self) -> Option<T> {
        let (entry, position) = (self.entries.queue.pop_back()?, self.end());
        let slot = self.latest.find_entry(entry.hash, |at| *at == position).expect("nothing hides the newest change");
        match entry.previous.filter(|previous| *previous >= self.entries.first) {
            Some(previous) => *slot.into_mut() = previous,
            None => drop(slot.remove()),
        }
        self.entries.paths.truncate((entry.path.start - self.entries.paths_start) as usize);
        Some(entry.change)
    }

    /// Visits and removes the oldest `count` changes.
    pub(super) fn remove_front(&mut self, count: usize, mut visit: impl FnMut(&T)) {
        let Entries { queue, first, paths, paths_start } = &mut self.entries;
        for entry in queue.range(..count) {
            visit(&entry.change);
            if let Ok(slot) = self.latest.find_entry(entry.hash, |at| at == first) {
                slot.remove();
            }
            *first += 1;
        }
        queue.drain(..count);
        let unused = queue.front().map_or(paths.len(), |entry| (entry.path.start - *paths_start) as usize);
        // This moves fewer bytes than it frees.
        if unused > paths.len() / 2 {
            paths.drain(..unused);
            *paths_start += unused as u64;
        }
        if paths.is_empty() {
            paths.shrink_to(KEPT_PATH_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use std::collections::BTreeSet;

    #[test]
    fn the_queue_agrees_with_a_plain_list() {
        let paths = Vec::from_iter((0..20).map(|depth| "/é".repeat(depth)));
        let (mut random, mut queue) = (StdRng::seed_from_u64(1), ChangeQueue::default());
        let mut list: Vec<(&str, u32)> = Vec::new();
        for change in 0..5_000 {
            match random.random_range(0..10) {
                0 => {
                    let (count, mut removed) = (random.random_range(0..=list.len()), Vec::new());
                    queue.remove_front(count, |change| removed.push(*change));
                    assert_eq!(removed, Vec::from_iter(list.drain(..count).map(|(_, change)| change)));
                    assert!(queue.entries.paths.len() <= list.iter().map(|(path, _)| 2 * path.len()).sum());
                }
                1..=3 => assert_eq!(queue.pop_back(), list.pop().map(|(_, change)| change)),
                _ => {
                    let path = &paths[random.random_range(0..paths.len())];
                    queue.push(path, change);
                    list.push((path, change));
                }
            }
            for path in &paths {
                assert_eq!(queue.latest(path), list.iter().rfind(|(of, _)| of == path).map(|(_, change)| change));
            }
            let distinct = BTreeSet::from_iter(list.iter().map(|(path, _)| *path));
            assert_eq!((queue.paths().len(), queue.paths().collect()), (distinct.len(), distinct));
        }
    }
}
