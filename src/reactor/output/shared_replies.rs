//! Keeps one copy of a large reply that many connections have yet to read. After a watch event, every watcher fetches
//! the same znode, and a copy for each slow reader would fill the pool for replies. Bodies are compared byte by byte, so
//! this module must not depend on operations or ACLs.

use crate::reactor::common::Lock;
use crate::reactor::limits::pool::Pool;
use hashbrown::HashMap;
use std::cell::Cell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

/// The bytes at each end of a body that its key covers.
const SAMPLE_BYTES: usize = 256;

/// A connection's reference to a shared body.
#[derive(Debug)]
pub(in crate::reactor) enum Share {
    /// The key of its entry.
    Entry(u64),
    /// The length of a body that counts by itself, because another reactor has filled the vacancy first.
    Copy(usize),
}

#[derive(Debug)]
struct Entry {
    body: Arc<[u8]>,
    shares: usize,
}

/// A part of a reply that can be shared.
#[derive(Debug)]
pub(in crate::reactor) struct Body {
    key: u64,
    pub bytes: Arc<[u8]>,
}

/// The result of [`SharedReplies::find`].
pub(in crate::reactor) enum Found {
    /// Another reference to it takes no memory.
    Held(Body),
    Vacant(Vacancy),
    /// A different body has the same key.
    Collision,
}

/// The key of a body that no connection holds.
pub(in crate::reactor) struct Vacancy(u64);

impl Vacancy {
    pub(in crate::reactor) fn fill(self, bytes: Arc<[u8]>) -> Body {
        Body { key: self.0, bytes }
    }
}

/// Lets a read omit a large value or child list from the reply that it encodes. The frame's length includes it.
pub(in crate::reactor) struct Splice<'a> {
    pub replies: &'a SharedReplies,
    /// The omitted part, and its position in the vector to which the read has appended.
    pub omitted: Cell<Option<(usize, Body)>>,
}

/// The shared bodies of a server. Each counts once against the pool.
#[derive(Debug, Clone, Default)]
pub(in crate::reactor) struct SharedReplies {
    entries: Arc<Lock<HashMap<u64, Entry>>>,
    #[cfg(test)]
    pub always_collides: bool,
}

impl SharedReplies {
    /// Looks for a copy of `body`. `version` distinguishes bodies that may differ only in the middle.
    pub(in crate::reactor) fn find(&self, body: &[u8], version: i64) -> Found {
        #[cfg(test)]
        if self.always_collides {
            return Found::Collision;
        }

        let sample = (version, body.len(), body.first_chunk::<SAMPLE_BYTES>(), body.last_chunk::<SAMPLE_BYTES>());
        let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(sample);

        match self.entries.with(|entries| entries.get(&key).map(|entry| entry.body.clone())) {
            None => Found::Vacant(Vacancy(key)),
            Some(bytes) if std::ptr::eq(&*bytes, body) || *bytes == *body => Found::Held(Body { key, bytes }),
            Some(_) => Found::Collision,
        }
    }

    /// Like [`SharedReplies::find`], but copies a body that is new.
    pub(in crate::reactor) fn find_or_copy(&self, body: &[u8]) -> Option<Body> {
        match self.find(body, 0) {
            Found::Held(held) => Some(held),
            Found::Vacant(vacancy) => Some(vacancy.fill(body.into())),
            Found::Collision => None,
        }
    }

    /// Counts a reference to the body of the latest search.
    pub(in crate::reactor) fn acquire(&self, body: &Body, pool: &mut Pool) -> Share {
        self.entries.with(|entries| {
            let entry = entries.entry(body.key).or_insert_with(|| Entry { body: Arc::clone(&body.bytes), shares: 0 });
            let is_copy = !Arc::ptr_eq(&entry.body, &body.bytes);
            if is_copy || entry.shares == 0 {
                pool.set(&mut 0, body.bytes.len());
            }
            if is_copy {
                return Share::Copy(body.bytes.len());
            }

            entry.shares += 1;
            Share::Entry(body.key)
        })
    }

    pub(in crate::reactor) fn release(&self, share: Share, pool: &mut Pool) {
        match share {
            Share::Copy(mut bytes) => pool.set(&mut bytes, 0),
            Share::Entry(key) => self.entries.with(|entries| {
                let entry = entries.get_mut(&key).expect("an entry lives as long as its shares");
                entry.shares -= 1;
                if entry.shares == 0 {
                    pool.set(&mut entry.body.len(), 0);
                    entries.remove(&key);
                }
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_bodies_are_shared_and_they_count_once() {
        let mut pool = Pool::new(&Arc::default(), 0, 10_000, 0, 1);
        let replies = SharedReplies::default();
        let mut body = [7; 1_000];
        let shares = [(); 2].map(|()| replies.acquire(&replies.find_or_copy(&body).unwrap(), &mut pool));

        body[500] = 8;
        assert!(replies.find_or_copy(&body).is_none());
        assert!(matches!(replies.find(&body, 1), Found::Vacant(_)));

        for share in shares {
            assert_eq!(pool.used(), 1_000);
            replies.release(share, &mut pool);
        }
        assert_eq!((pool.used(), replies.entries.with(|entries| entries.len())), (0, 0));
    }

    #[test]
    fn two_reactors_that_fill_one_vacancy_both_count() {
        let mut pool = Pool::new(&Arc::default(), 0, 10_000, 0, 1);
        let replies = SharedReplies::default();
        let bodies = [(); 2].map(|()| replies.find_or_copy(&[7; 1_000]).unwrap());

        let shares = bodies.map(|body| replies.acquire(&body, &mut pool));
        assert_eq!(pool.used(), 2_000);

        shares.into_iter().for_each(|share| replies.release(share, &mut pool));
        assert_eq!(pool.used(), 0);
    }
}
