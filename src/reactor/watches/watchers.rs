//! The connections that watch one path, by kind of watch. Most paths have one watcher, which needs no allocation. Must
//! not depend on paths.

use super::owners::{ids_of, reactor_of};
use super::slab::ID_BITS;
use super::sorted_set::SortedSet;
use super::{KINDS, Kinds, OwnerId};
use std::ops::Range;

/// The memory of a [`Crowd`] with its first leaf.
pub(super) const CROWD_BYTES: usize = 80;

#[derive(Debug)]
pub(super) enum Watchers {
    /// Without kinds, the path has no watcher.
    One(OwnerId, Kinds),
    Many(Box<Crowd>),
}

#[derive(Debug, Default)]
pub(super) struct Crowd {
    /// Each value has the index of a kind above the owner's id. So a change visits only the watches that it triggers.
    watches: SortedSet,
    counts: [u32; KINDS as usize],
}

/// The indexes of the bits that are set.
fn indexes(kinds: Kinds) -> impl Iterator<Item = u32> {
    (0..KINDS).filter(move |index| kinds & (1 << index) != 0)
}

impl Crowd {
    fn change(&mut self, owner: OwnerId, before: Kinds, after: Kinds) {
        for index in indexes(after & !before) {
            self.watches.insert((index << ID_BITS) | owner);
            self.counts[index as usize] += 1;
        }
        for index in indexes(before & !after) {
            self.watches.remove((index << ID_BITS) | owner);
            self.counts[index as usize] -= 1;
        }
    }

    fn with(&self, kinds: Kinds, Range { start, end }: Range<OwnerId>) -> impl Iterator<Item = OwnerId> {
        indexes(kinds).filter(|index| self.counts[*index as usize] > 0).flat_map(move |index| {
            let base = index << ID_BITS;
            self.watches.iter_from(base + start).map(move |watch| watch - base).take_while(move |owner| *owner < end)
        })
    }

    /// Visits only the first watcher of each reactor.
    fn reactors(&self, kinds: Kinds) -> u64 {
        let mut reactors = 0;
        for index in indexes(kinds).filter(|index| self.counts[*index as usize] > 0) {
            let base = index << ID_BITS;
            let mut from = base;

            while let Some(watch) = self.watches.first_from(from).filter(|watch| watch >> ID_BITS == index) {
                let reactor = reactor_of(watch - base);
                reactors |= 1 << reactor;
                from = base + ids_of(reactor).end;
            }
        }
        reactors
    }
}

impl Watchers {
    pub(super) const NONE: Self = Watchers::One(0, 0);

    /// The number of watches of these kinds.
    #[inline]
    pub(super) fn count(&self, kinds: Kinds) -> usize {
        match self {
            Watchers::One(_, own) => (own & kinds).count_ones() as usize,
            Watchers::Many(crowd) => indexes(kinds).map(|index| crowd.counts[index as usize] as usize).sum(),
        }
    }

    /// The memory that does not depend on the number of watches.
    pub(super) fn fixed_bytes(&self) -> usize {
        if matches!(self, Watchers::Many(_)) { CROWD_BYTES } else { 0 }
    }

    /// Replaces the kinds of watch that an owner has.
    pub(super) fn change(&mut self, owner: OwnerId, before: Kinds, after: Kinds) {
        match self {
            Watchers::Many(crowd) => crowd.change(owner, before, after),
            Watchers::One(other, kinds) if *other != owner && *kinds != 0 => {
                let mut crowd = Box::<Crowd>::default();
                crowd.change(*other, 0, *kinds);
                crowd.change(owner, before, after);
                *self = Watchers::Many(crowd);
            }
            Watchers::One(..) => *self = Watchers::One(owner, after),
        }
    }

    /// One bit for each reactor that has a watch of these kinds.
    pub(super) fn reactors(&self, kinds: Kinds) -> u64 {
        match self {
            Watchers::One(owner, own) => u64::from(own & kinds != 0) << reactor_of(*owner),
            Watchers::Many(crowd) => crowd.reactors(kinds),
        }
    }

    /// The owners among `ids` of watches of these kinds. One that has several kinds may be repeated.
    pub(super) fn with(&self, kinds: Kinds, ids: Range<OwnerId>) -> impl Iterator<Item = OwnerId> {
        let (one, many) = match self {
            Watchers::One(owner, own) => ((own & kinds != 0 && ids.contains(owner)).then_some(*owner), None),
            Watchers::Many(crowd) => (None, Some(crowd.with(kinds, ids))),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }
}
