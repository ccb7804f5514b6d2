//! Keeps one copy of a large reply that many connections have yet to read. After a watch event, every watcher fetches
//! the same znode, and a copy for each slow reader would fill the pool for replies. Bodies are compared byte by byte, so
//! this module must not depend on operations or ACLs.

use super::pool::Pool;
use hashbrown::HashMap;
use std::cell::Cell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

/// The bytes at each end of a body that its key covers.
const SAMPLE_BYTES: usize = 256;

/// A connection's reference to a shared body.
#[derive(Debug)]
pub(super) struct Share(u64);

#[derive(Debug)]
struct Entry {
    body: Arc<[u8]>,
    shares: usize,
}

/// A part of a reply that can be shared.
#[derive(Debug)]
pub(super) struct Body {
    key: u64,
    pub bytes: Arc<[u8]>,
}

/// The result of [`SharedReplies::find`].
pub(super) enum Found {
    /// Another reference to it takes no memory.
    Held(Body),
    Vacant(Vacancy),
    /// A different body has the same key.
    Collision,
}

/// The key of a body that no connection holds.
pub(super) struct Vacancy(u64);

impl Vacancy {
    pub(super) fn fill(self, bytes: Arc<[u8]>) -> Body {
        Body { key: self.0, bytes }
    }
}

/// Lets a read omit a large value or child list from the reply that it encodes. The frame's length includes it.
pub(super) struct Splice<'a> {
    pub replies: &'a SharedReplies,
    /// The omitted part, and its position in the vector to which the read has appended.
    pub omitted: Cell<Option<(usize, Body)>>,
}

/// The shared bodies of a reactor. Each counts once against the pool.
#[derive(Debug, Default)]
pub(super) struct SharedReplies {
    entries: HashMap<u64, Entry>,
    #[cfg(test)]
    pub always_collides: bool,
}

impl SharedReplies {
    /// Looks for a copy of `body`. `version` distinguishes bodies that may differ only in the middle.
    pub(super) fn find(&self, body: &[u8], version: i64) -> Found {
        #[cfg(test)]
        if self.always_collides {
            return Found::Collision;
        }

        let sample = (version, body.len(), body.first_chunk::<SAMPLE_BYTES>(), body.last_chunk::<SAMPLE_BYTES>());
        let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(sample);

        match self.entries.get(&key) {
            None => Found::Vacant(Vacancy(key)),
            Some(entry) if std::ptr::eq(&*entry.body, body) || *entry.body == *body => {
                Found::Held(Body { key, bytes: Arc::clone(&entry.body) })
            }
            Some(_) => Found::Collision,
        }
    }

    /// Like [`SharedReplies::find`], but copies a body that is new.
    pub(super) fn find_or_copy(&self, body: &[u8]) -> Option<Body> {
        match self.find(body, 0) {
            Found::Held(held) => Some(held),
            Found::Vacant(vacancy) => Some(vacancy.fill(body.into())),
            Found::Collision => None,
        }
    }

    /// Counts a reference to the body of the latest search.
    pub(super) fn acquire(&mut self, body: &Body, pool: &mut Pool) -> Share {
        let entry = self.entries.entry(body.key).or_insert_with(|| Entry { body: Arc::clone(&body.bytes), shares: 0 });
        assert!(Arc::ptr_eq(&entry.body, &body.bytes), "BOUNDED: two copies of a reply would count as one");
        if entry.shares == 0 {
            pool.set(&mut 0, body.bytes.len());
        }

        entry.shares += 1;
        Share(body.key)
    }

    pub(super) fn release(&mut self, Share(key): Share, pool: &mut Pool) {
        let entry = self.entries.get_mut(&key).expect("an entry lives as long as its shares");
        entry.shares -= 1;
        if entry.shares == 0 {
            pool.set(&mut entry.body.len(), 0);
            self.entries.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_bodies_are_shared_and_they_count_once() {
        let mut pool = Pool::new(10_000, 0, 1);
        let mut replies = SharedReplies::default();
        let mut body = [7; 1_000];
        let shares = [(); 2].map(|()| replies.acquire(&replies.find_or_copy(&body).unwrap(), &mut pool));

        body[500] = 8;
        assert!(replies.find_or_copy(&body).is_none());
        assert!(matches!(replies.find(&body, 1), Found::Vacant(_)));

        for share in shares {
            assert_eq!(pool.used, 1_000);
            replies.release(share, &mut pool);
        }
        assert_eq!((pool.used, replies.entries.len()), (0, 0));
    }
}
