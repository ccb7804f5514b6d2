//! Keeps one copy of a large reply that many connections have yet to read. After a watch event, every watcher fetches
//! the same znode, and a copy for each slow reader would fill the pool for replies. Bodies are compared byte by byte, so
//! this module must not depend on operations or ACLs.

use super::pool::Pool;
use hashbrown::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

/// The bytes at each end of a body that its key covers. Most bodies end with the znode's stat.
const SAMPLE_BYTES: usize = 256;

/// A connection's reference to a shared body.
#[derive(Debug)]
pub(super) struct Share(u64);

#[derive(Debug)]
struct Entry {
    body: Arc<[u8]>,
    shares: usize,
}

/// The shared bodies of a reactor. Each counts once against the pool.
#[derive(Debug, Default)]
pub(super) struct SharedReplies {
    entries: HashMap<u64, Entry>,
}

impl SharedReplies {
    /// Returns the shared copy of `body`, or `None` if a different body has the same key.
    pub(super) fn acquire(&mut self, body: &[u8], pool: &mut Pool) -> Option<(Share, Arc<[u8]>)> {
        let sample = (body.len(), body.first_chunk::<SAMPLE_BYTES>(), body.last_chunk::<SAMPLE_BYTES>());
        let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(sample);

        let entry = self.entries.entry(key).or_insert_with(|| Entry { body: body.into(), shares: 0 });
        if entry.shares == 0 {
            pool.set(&mut 0, body.len());
        } else if *entry.body != *body {
            return None;
        }
        entry.shares += 1;
        Some((Share(key), Arc::clone(&entry.body)))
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
        let shares = [(); 2].map(|()| replies.acquire(&body, &mut pool).unwrap().0);

        body[500] = 8;
        assert!(replies.acquire(&body, &mut pool).is_none());

        for share in shares {
            assert_eq!(pool.used, 1_000);
            replies.release(share, &mut pool);
        }
        assert_eq!((pool.used, replies.entries.len()), (0, 0));
    }
}
