//! The index from paths to nodes. An entry has the hash of the full path and the node's id. Paths are not stored: a
//! comparison walks up the parents and matches their names. The stored hash saves node accesses in lookups and resizes.
//! The table is split into parts, so that a resize blocks requests only briefly.

use super::node::{NodeId, Pages};
use super::reduced_capacity;
use foldhash::fast::{FixedState, RandomState};
use hashbrown::HashTable;
use std::hash::BuildHasher;

const PARTS: usize = 256;

#[derive(Debug)]
struct Entry {
    hash: u32,
    id: NodeId,
}

impl Entry {
    fn spread(&self) -> u64 {
        spread(self.hash)
    }
}

#[derive(Debug)]
pub(super) struct Index {
    parts: Vec<HashTable<Entry>>,
    seed: FixedState,
    /// While a snapshot is loaded: the entries that are not in their parts yet. Filling one part at a time keeps it in
    /// the CPU cache.
    deferred: Option<Vec<Vec<Entry>>>,
}

impl Index {
    /// Each index has a random seed, so that clients cannot construct colliding paths.
    pub(super) fn new() -> Self {
        let seed = RandomState::default().hash_one(0x6f78_6b65_6570_6572_u64);
        let parts = (0..PARTS).map(|_| HashTable::new()).collect();
        Index { parts, seed: FixedState::with_seed(seed), deferred: None }
    }

    pub(super) fn hash(&self, path: &str) -> u32 {
        let hash = self.seed.hash_one(path);
        (hash ^ (hash >> 32)) as u32
    }

    pub(super) fn find(&self, pages: &Pages, path: &str, hash: u32) -> Option<NodeId> {
        let same = |entry: &Entry| entry.hash == hash && is_path(pages, entry.id, path);
        self.parts[part(hash)].find(spread(hash), same).map(|entry| entry.id)
    }

    pub(super) fn insert(&mut self, hash: u32, id: NodeId) {
        match &mut self.deferred {
            Some(deferred) => deferred[part(hash)].push(Entry { hash, id }),
            None => drop(self.parts[part(hash)].insert_unique(spread(hash), Entry { hash, id }, Entry::spread)),
        }
    }

    /// Nodes that are inserted from now on cannot be found before [`Index::catch_up`].
    pub(super) fn defer(&mut self) {
        self.deferred.get_or_insert_with(|| (0..PARTS).map(|_| Vec::new()).collect());
    }

    /// Ends the deferral. Fails with a node that has the parent and the name of another.
    pub(super) fn catch_up(&mut self, pages: &Pages) -> Result<(), NodeId> {
        let key = |entry: &Entry| (pages.get(entry.id).parent, pages.get(entry.id).name_bytes());
        for (part, entries) in self.parts.iter_mut().zip(self.deferred.take().unwrap_or_default()) {
            part.reserve(entries.len(), Entry::spread);
            for entry in entries {
                if part.find(entry.spread(), |other| other.hash == entry.hash && key(other) == key(&entry)).is_some() {
                    return Err(entry.id);
                }
                part.insert_unique(entry.spread(), entry, Entry::spread);
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, hash: u32, id: NodeId) {
        let part = &mut self.parts[part(hash)];
        match part.find_entry(spread(hash), |other| other.id == id) {
            Ok(entry) => drop(entry.remove()),
            Err(_) => panic!("node {id:?} is not in the index"),
        }

        if let Some(capacity) = reduced_capacity(part.len(), part.capacity()) {
            part.shrink_to(capacity, Entry::spread);
        }
    }
}

/// The last part gets twice as many entries as the first. Equal parts would all double at the same number of nodes, and
/// then all be half empty.
fn part(hash: u32) -> usize {
    // x (4 - x) / 3 maps the interval from 0 to 1 onto itself, with a slope that falls from 4/3 to 2/3.
    let x = u64::from(hash >> 16);
    ((x * ((4 << 16) - x) / 3 * PARTS as u64) >> 32) as usize
}

/// hashbrown takes its tag from the top bits and the bucket from the low bits, so spread the 32 bits over all 64.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn is_path(pages: &Pages, id: NodeId, path: &str) -> bool {
    let (mut node, mut rest) = (pages.get(id), path.as_bytes());
    while node.parent != NodeId::NONE {
        let name = node.name_bytes();
        match rest.strip_suffix(name).and_then(|head| head.strip_suffix(b"/")) {
            Some(head) => rest = head,
            None => return false,
        }
        node = pages.get(node.parent);
    }
    rest.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounded_a_part_shrinks_with_its_entries() {
        let mut index = Index::new();
        (0..1000).for_each(|number| index.insert(number, NodeId(number)));
        (1..1000).for_each(|number| index.remove(number, NodeId(number)));
        assert_eq!(index.parts[0].len(), 1);
        assert!(index.parts[0].allocation_size() < 2000);
    }

    #[test]
    fn the_shares_of_the_parts_span_one_doubling() {
        let mut shares = [0; PARTS];
        (0..=0xffff).for_each(|high| shares[part(high << 16)] += 1);
        assert!(shares.iter().all(|share| (190..=385).contains(share)));
        assert!(shares[0] < 195 && shares[PARTS - 1] > 380);
    }
}
