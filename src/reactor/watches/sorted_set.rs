//! An ordered set of integers in about five bytes each, however sparse they are. A hash table or a `BTreeSet` takes twice
//! that. Must not depend on what the integers mean.

/// The most values in a leaf. An insertion moves half of them on average.
const LEAF_MAX: usize = 256;
/// The least number of values by which a leaf grows.
const GROWTH_MIN: usize = 4;

#[derive(Debug)]
struct Leaf {
    /// Smaller values belong to an earlier leaf, if there is one.
    start: u32,
    /// Sorted, and never empty.
    values: Vec<u32>,
}

/// A sorted list of short sorted arrays.
#[derive(Debug, Default)]
pub(super) struct SortedSet {
    leaves: Vec<Leaf>,
}

impl SortedSet {
    pub(super) fn last(&self) -> Option<u32> {
        self.leaves.last()?.values.last().copied()
    }

    /// The smallest value from `least` on.
    #[inline]
    pub(super) fn first_from(&self, least: u32) -> Option<u32> {
        let (index, at) = self.position(least);
        self.leaves.get(index)?.values.get(at).or_else(|| self.leaves.get(index + 1)?.values.first()).copied()
    }

    /// The values from `least` on, in ascending order.
    pub(super) fn iter_from(&self, least: u32) -> impl Iterator<Item = u32> {
        let (index, at) = self.position(least);
        let mut leaves = self.leaves[index..].iter();
        let first = leaves.next().map_or(&[][..], |leaf| &leaf.values[at..]);
        first.iter().chain(leaves.flat_map(|leaf| &leaf.values)).copied()
    }

    /// Adds a value that is not in the set.
    pub(super) fn insert(&mut self, value: u32) {
        if self.leaves.is_empty() {
            self.leaves = vec![Leaf { start: 0, values: Vec::new() }];
        }

        let (index, at) = self.position(value);
        let values = &mut self.leaves[index].values;
        assert_ne!(values.get(at), Some(&value), "a value is inserted twice");
        if values.len() == values.capacity() {
            values.reserve_exact(capacity_for(values.len()) - values.len());
        }
        values.insert(at, value);

        if values.len() == LEAF_MAX {
            let upper = values.split_off(LEAF_MAX / 2);
            values.shrink_to_fit();
            self.leaves.insert(index + 1, Leaf { start: upper[0], values: upper });
        }
    }

    /// Removes a value that is in the set. The limits count values, so spare capacity is freed.
    pub(super) fn remove(&mut self, value: u32) {
        let (index, at) = self.position(value);
        let values = &mut self.leaves[index].values;
        let removed = values.remove(at);
        assert_eq!(removed, value, "a missing value is removed");

        if values.is_empty() {
            self.remove_leaf(index);
        } else if values.capacity() > values.len() * 3 / 2 + 2 * GROWTH_MIN {
            values.shrink_to(capacity_for(values.len()));
            self.merge_with_next(index);
            self.merge_with_next(index.saturating_sub(1));
        }
    }

    /// The leaf and the index in it at which a value is or belongs.
    #[inline]
    fn position(&self, value: u32) -> (usize, usize) {
        let Some((_, later)) = self.leaves.split_first() else { return (0, 0) };

        // Most values are added and removed at the end, and a search would touch several more cache lines.
        let values = &self.leaves[later.len()].values;
        match values[..] {
            [.., last] if last < value => return (later.len(), values.len()),
            [.., second_last, _] if second_last < value => return (later.len(), values.len() - 1),
            _ => {}
        }

        let index = later.partition_point(|leaf| leaf.start <= value);
        (index, self.leaves[index].values.partition_point(|other| *other < value))
    }

    fn merge_with_next(&mut self, index: usize) {
        if let [leaf, next, ..] = &mut self.leaves[index..]
            && leaf.values.len() + next.values.len() <= LEAF_MAX / 2
        {
            leaf.values.reserve_exact(next.values.len());
            leaf.values.append(&mut next.values);
            self.remove_leaf(index + 1);
        }
    }

    fn remove_leaf(&mut self, index: usize) {
        self.leaves.remove(index);
        if self.leaves.capacity() > 3 * self.leaves.len() {
            self.leaves.shrink_to_fit();
        }
    }
}

/// The next capacity above `len`. There are four for each doubling, like jemalloc's size classes.
fn capacity_for(len: usize) -> usize {
    let needed = len + 1;
    needed.next_multiple_of((needed.next_power_of_two() / 8).max(GROWTH_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::seq::SliceRandom;
    use rand::{RngExt, SeedableRng};
    use std::collections::BTreeSet;

    fn allocated(set: &SortedSet) -> usize {
        let values: usize = set.leaves.iter().map(|leaf| leaf.values.capacity()).sum();
        set.leaves.capacity() * size_of::<Leaf>() + values * size_of::<u32>()
    }

    #[test]
    fn bounded_a_set_matches_a_model_in_less_than_eight_bytes_a_value() {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        let ascending = Vec::from_iter((0..3_000).map(|n| n * 1_000));
        let descending = Vec::from_iter(ascending.iter().rev().copied());
        let mut shuffled = ascending.clone();
        shuffled.shuffle(&mut random);

        let mut set = SortedSet::default();
        let mut model = BTreeSet::new();
        let rounds = [&ascending[..], &shuffled[..2_900], &descending, &ascending[..1_500], &shuffled, &descending];
        for value in rounds.concat() {
            if model.insert(value) {
                set.insert(value);
            } else {
                model.remove(&value);
                set.remove(value);
            }

            let least = random.random_range(0..6_002) * 500;
            assert!(set.iter_from(least).take(3).eq(model.range(least..).take(3).copied()));
            assert_eq!(set.first_from(least), model.range(least..).next().copied());
            assert_eq!(set.last(), model.last().copied());
            assert!(allocated(&set) <= 256 + 7 * model.len(), "{} bytes for {}", allocated(&set), model.len());
        }

        assert!(set.iter_from(0).eq(model.iter().copied()));
        model.into_iter().for_each(|value| set.remove(value));
        assert_eq!(allocated(&set), 0);
    }
}
