//! The watches of one reactor's connections (`org.apache.zookeeper.server.watch.WatchManager`). A path has data
//! watchers, which are notified of the node itself, and child watchers, which are notified of its list of children. A
//! persistent watch is both; a persistent recursive watch is a data watch that also covers everything below. There is
//! no lock: only the reactor registers watches and matches changes, in zxid order (WATCH-2).
//!
//! No operation visits all watches at once: counts are kept incrementally, a listing takes one shard at a time, and the
//! watches of a closed connection are removed in batches.

use super::watched_paths::{IntoPaths, WATCH_SHARDS, WatchedPaths, shrink, watch_shard};
use super::watchers::Watchers;
use super::work::WATCH_WORK;
use foldhash::SharedSeed;
use foldhash::quality::FoldHasher;
use hashbrown::{HashMap, HashTable};
use std::hash::Hasher;
use std::sync::Arc;

/// Identifies a connection within its reactor.
pub type Number = u64;

/// The watch modes that a connection can have on a path, as independent bits.
const STANDARD: u8 = 1;
const PERSISTENT: u8 = 2;
const RECURSIVE: u8 = 4;
const ANY: u8 = STANDARD | PERSISTENT | RECURSIVE;

/// The approximate memory for a connection's watches on one path, without the path itself.
const WATCH_BYTES: usize = 200;

/// The kinds of watch that a client can register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WatchKind {
    /// The one-time watch of exists and getData.
    Data,
    /// The one-time watch of getChildren.
    Child,
    /// addWatch mode 0.
    Persistent,
    /// addWatch mode 1.
    PersistentRecursive,
}

impl WatchKind {
    pub(super) fn is_persistent(self) -> bool {
        matches!(self, WatchKind::Persistent | WatchKind::PersistentRecursive)
    }
}

/// The watches that checkWatches and removeWatches select (`org.apache.zookeeper.Watcher.WatcherType`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WatcherType {
    /// Standard child watches.
    Children,
    /// Standard data watches.
    Data,
    /// Any watch.
    Any,
    /// Persistent watches.
    Persistent,
    /// Persistent recursive watches.
    PersistentRecursive,
}

impl WatcherType {
    /// Decodes the wire value. Returns `None` for an unknown one.
    pub fn from_wire(number: i32) -> Option<Self> {
        Some(match number {
            1 => WatcherType::Children,
            2 => WatcherType::Data,
            3 => WatcherType::Any,
            4 => WatcherType::Persistent,
            5 => WatcherType::PersistentRecursive,
            _ => return None,
        })
    }
}

/// The hashes of the ancestors of a path and of the path itself, each with its length. Each hash continues from the one
/// before, so that the time stays linear even if a client sends a very deep path. All reactors of a process compute the
/// same hashes; clients cannot predict them.
pub(super) fn prefixes(path: &str) -> impl Iterator<Item = (usize, u64)> {
    let mut hasher = FoldHasher::with_seed(0, SharedSeed::global_random());
    // Makes the state random. With a state of zero, the hash would ignore the length of a path, and paths that begin
    // with zero bytes would collide.
    hasher.write(b"watched path");
    // The root's prefix is `/`. Every other ancestor ends just before a slash.
    let slashes = path.bytes().enumerate().skip(2).filter(|(_, byte)| *byte == b'/').map(|(at, _)| at);
    let ends = (path.len() > 1 && path.starts_with('/')).then_some(1).into_iter().chain(slashes).chain([path.len()]);
    ends.scan((0, hasher), |(start, hasher), end| {
        hasher.write(&path.as_bytes()[*start..end]);
        *start = end;
        Some((end, hasher.finish()))
    })
}

pub(super) fn hash_of(path: &str) -> u64 {
    prefixes(path).last().map_or(0, |(_, hash)| hash)
}

/// The watchers of one path.
#[derive(Debug)]
struct Watched {
    hash: u64,
    path: Arc<str>,
    data: Watchers,
    child: Watchers,
    /// How many of the data watchers are recursive.
    recursive: usize,
}

/// The watches of one connection.
#[derive(Debug, Default)]
struct Owned {
    paths: WatchedPaths,
    bytes: usize,
    /// Paths with a persistent watch, recursive or not.
    persistent: usize,
}

/// All watches of a reactor.
#[derive(Debug)]
pub struct Watches {
    shards: Vec<HashTable<Watched>>,
    by_connection: HashMap<Number, Owned>,
    /// The number of paths on which each connection has a data watch. As in Apache ZooKeeper, a connection whose
    /// watches have all fired stays listed, with 0, until it closes; one that removed its last watch does not.
    data_paths: HashMap<Number, usize>,
    /// Watches of closed connections that are still in the shards.
    closed: Vec<(Number, IntoPaths)>,
    /// The cost of the watches that were added since the last call of `remove_closed`, in the units of `work.rs`.
    added_work: usize,
    data_count: usize,
    child_count: usize,
    recursive_count: usize,
    /// Connections with a persistent watch.
    subscribers: usize,
    /// Memory for the watches of open connections.
    bytes: usize,
    /// Hashes of the paths that got their first data watcher (true) or lost their last, if the server collects them.
    journal: Option<Vec<(u64, bool)>>,
    has_grown: bool,
}

impl Default for Watches {
    fn default() -> Self {
        Watches {
            shards: (0..WATCH_SHARDS).map(|_| HashTable::new()).collect(),
            by_connection: HashMap::new(),
            data_paths: HashMap::new(),
            closed: Vec::new(),
            added_work: 0,
            data_count: 0,
            child_count: 0,
            recursive_count: 0,
            subscribers: 0,
            bytes: 0,
            journal: None,
            has_grown: false,
        }
    }
}

impl Watches {
    /// Registers a watch; doing so twice changes nothing.
    pub fn add(&mut self, number: Number, path: &str, kind: WatchKind) {
        let (data, child) = match kind {
            WatchKind::Data => (STANDARD, 0),
            WatchKind::Child => (0, STANDARD),
            WatchKind::Persistent => (PERSISTENT, PERSISTENT),
            WatchKind::PersistentRecursive => (RECURSIVE, 0),
        };
        if self.has_closed() {
            self.added_work += WATCH_WORK + path.len();
        }
        self.update(number, path, hash_of(path), |modes| (modes.0 | data, modes.1 | child));
        self.has_grown = true;
    }

    /// Whether a watch was added since the last call, so that the memory limit has to be checked.
    pub(super) fn take_grown(&mut self) -> bool {
        std::mem::take(&mut self.has_grown)
    }

    /// Whether a connection has such a watch.
    pub fn contains(&self, number: Number, path: &str, kind: WatcherType) -> bool {
        let (data, child) = kind.modes();
        let watched = self.find(path, hash_of(path));
        watched.is_some_and(|watched| watched.data.get(number) & data != 0 || watched.child.get(number) & child != 0)
    }

    /// Whether a connection has a persistent watch that covers a znode's own events or, with `of_children`, its
    /// NodeChildrenChanged events.
    pub(super) fn is_subscribed(&self, number: Number, path: &str, of_children: bool) -> bool {
        let recursive = if of_children { 0 } else { RECURSIVE };
        let covers = |(length, hash)| {
            let modes = if length == path.len() { PERSISTENT | recursive } else { recursive };
            let is_match =
                |it: &Watched| it.hash == hash && it.data.get(number) & modes != 0 && *it.path == path[..length];
            self.shards[watch_shard(hash)].find(hash, is_match).is_some()
        };
        self.is_subscriber(number) && prefixes(path).any(covers)
    }

    /// Whether a connection has a persistent watch.
    pub(super) fn is_subscriber(&self, number: Number) -> bool {
        self.by_connection.get(&number).is_some_and(|owned| owned.persistent > 0)
    }

    /// Removes such a watch; false when there was none.
    pub fn remove(&mut self, number: Number, path: &str, kind: WatcherType) -> bool {
        if !self.contains(number, path, kind) {
            return false;
        }
        let ((data, child), before) = (kind.modes(), self.data_count);
        self.update(number, path, hash_of(path), |modes| (modes.0 & !data, modes.1 & !child));
        if self.data_count < before && self.data_paths.get(&number) == Some(&0) {
            self.data_paths.remove(&number);
        }
        true
    }

    /// Removes all watches of a connection at once.
    pub fn remove_connection(&mut self, number: Number) {
        self.close(number);
        self.remove_closed(usize::MAX);
    }

    /// Forgets a connection, and leaves its watches to [`Watches::remove_closed`].
    pub(super) fn close(&mut self, number: Number) {
        self.data_paths.remove(&number);
        if let Some(owned) = self.by_connection.remove(&number) {
            self.bytes -= owned.bytes;
            self.subscribers -= usize::from(owned.persistent > 0);
            self.closed.push((number, owned.paths.into_paths()));
        }
    }

    /// Whether watches of closed connections are left.
    pub(crate) fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Removes a batch of the watches of closed connections. Its budget is `work_max` plus twice the work of the
    /// watches added since the last batch, so removal outpaces registration.
    pub(super) fn remove_closed(&mut self, work_max: usize) {
        let (mut work, work_max) = (0, work_max.saturating_add(2 * std::mem::take(&mut self.added_work)));
        while work < work_max
            && let Some((number, paths)) = self.closed.last_mut()
        {
            match (*number, paths.next()) {
                (number, Some((hash, path))) => {
                    self.update(number, &path, hash, |_| (0, 0));
                    work += WATCH_WORK + path.len();
                }
                (_, None) => drop(self.closed.pop()),
            }
        }
    }

    /// Fills `watchers` with the connections that watch this znode, or an ancestor recursively, each once. Removes the
    /// one-time watches among them.
    pub fn trigger_data(&mut self, path: &str, watchers: &mut Vec<Number>) {
        watchers.clear();
        let mut own = 0;
        for (length, hash) in prefixes(path) {
            own = hash;
            if self.recursive_count == 0 || length == path.len() {
                continue;
            }
            // The path is compared last. Otherwise watching every ancestor of a deep path would take quadratic time.
            let adds =
                |above: &Watched| above.data.with(RECURSIVE).any(|number| watchers.binary_search(&number).is_err());
            let is_match = |it: &Watched| it.hash == hash && it.recursive > 0 && adds(it) && *it.path == path[..length];
            if let Some(above) = self.shards[watch_shard(hash)].find(hash, is_match) {
                watchers.extend(above.data.with(RECURSIVE));
                watchers.sort_unstable();
                watchers.dedup();
            }
        }
        let Some(watched) = self.find(path, own) else { return };
        watchers.extend(watched.data.with(ANY));
        watchers.sort_unstable();
        watchers.dedup();
        for number in watched.data.with(STANDARD).collect::<Vec<_>>() {
            self.update(number, path, own, |(data, child)| (data & !STANDARD, child));
        }
    }

    /// Fills `watchers` with the connections that watch the children of `path`, and removes their one-time watches.
    pub fn trigger_child(&mut self, path: &str, watchers: &mut Vec<Number>) {
        watchers.clear();
        if self.child_count == 0 {
            return;
        }
        let hash = hash_of(path);
        let Some(watched) = self.find(path, hash) else { return };
        watchers.extend(watched.child.with(ANY));
        watchers.sort_unstable();
        for number in watched.child.with(STANDARD).collect::<Vec<_>>() {
            self.update(number, path, hash, |(data, child)| (data, child & !STANDARD));
        }
    }

    /// How many events a change of this node causes at most.
    pub(super) fn audience(&self, path: &str) -> usize {
        let parent = path.rfind('/').map(|at| at.max(1));
        let events = |(length, hash)| {
            let watched = self.shards[watch_shard(hash)].find(hash, |watched| watched.hash == hash)?;
            Some(match length {
                _ if length == path.len() => watched.data.len() + watched.child.len(),
                _ if Some(length) == parent => watched.recursive + watched.child.len(),
                _ => watched.recursive,
            })
        };
        prefixes(path).filter_map(events).sum()
    }

    fn find(&self, path: &str, hash: u64) -> Option<&Watched> {
        self.shards[watch_shard(hash)].find(hash, |watched| watched.hash == hash && *watched.path == *path)
    }

    /// Changes the data and child modes of a connection at a path. Also updates all counters that depend on the modes.
    fn update(&mut self, number: Number, path: &str, hash: u64, change: impl FnOnce((u8, u8)) -> (u8, u8)) {
        let shard = &mut self.shards[watch_shard(hash)];
        let new = || Watched { hash, path: path.into(), data: Watchers::None, child: Watchers::None, recursive: 0 };
        let mut entry = shard.entry(hash, |it| it.hash == hash && *it.path == *path, |it| it.hash).or_insert_with(new);
        let watched = entry.get_mut();
        let before = (watched.data.get(number), watched.child.get(number));
        let after = change(before);
        let recount = |count: &mut usize, is_counted: fn((u8, u8)) -> bool| {
            *count = *count + usize::from(is_counted(after)) - usize::from(is_counted(before));
        };
        let was_unwatched = watched.data.is_empty();
        watched.data.set(number, after.0);
        watched.child.set(number, after.1);
        if let Some(journal) = self.journal.as_mut().filter(|_| was_unwatched != watched.data.is_empty()) {
            journal.push((hash, was_unwatched));
        }
        recount(&mut self.data_count, |(data, _)| data != 0);
        recount(&mut self.child_count, |(_, child)| child != 0);
        recount(&mut self.recursive_count, |(data, _)| data & RECURSIVE != 0);
        recount(&mut watched.recursive, |(data, _)| data & RECURSIVE != 0);
        if before == (0, 0) {
            self.by_connection.entry(number).or_default();
        }
        if before.0 == 0 && after.0 != 0 {
            self.data_paths.entry(number).or_default();
        }
        // A closed connection has no entry in `data_paths` or `by_connection`.
        if let Some(paths) = self.data_paths.get_mut(&number) {
            recount(paths, |(data, _)| data != 0);
        }
        if let Some(owned) = self.by_connection.get_mut(&number) {
            self.subscribers -= usize::from(owned.persistent > 0);
            recount(&mut owned.persistent, |(data, _)| data & !STANDARD != 0);
            self.subscribers += usize::from(owned.persistent > 0);
            self.bytes -= owned.bytes;
            owned.list(hash, &watched.path, after != (0, 0));
            self.bytes += owned.bytes;
            if owned.paths.len() == 0 {
                self.by_connection.remove(&number);
            }
        }
        if watched.data.is_empty() && watched.child.is_empty() {
            entry.remove();
            shrink(shard, |it| it.hash);
        }
    }

    /// Whether no open connection has a watch, so that the reactor needs no changes delivered.
    pub fn is_empty(&self) -> bool {
        self.by_connection.is_empty()
    }

    /// The number of data watches and child watches, for the metric `watch_count`.
    pub fn count(&self) -> usize {
        self.data_count + self.child_count
    }

    /// The number of data watches, which `wchs` reports.
    pub(crate) fn data_count(&self) -> usize {
        self.data_count
    }

    /// Connections that can get an event from every write: those with a persistent watch.
    pub(super) fn subscribers(&self) -> usize {
        self.subscribers
    }

    /// Memory for the watches of all open connections.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Memory for the watches of one connection.
    pub(super) fn bytes_of(&self, number: Number) -> usize {
        self.by_connection.get(&number).map_or(0, |owned| owned.bytes)
    }

    /// The connection whose watches take the most memory.
    pub(super) fn largest(&self) -> Option<Number> {
        self.by_connection.iter().max_by_key(|(number, owned)| (owned.bytes, **number)).map(|(number, _)| *number)
    }

    /// The hashes of paths that got their first data watcher (true) or lost their last. Recording begins with the first
    /// call.
    pub(super) fn journal(&mut self) -> &mut Vec<(u64, bool)> {
        let watched = self.shards.iter().flatten().filter(|watched| !watched.data.is_empty());
        self.journal.get_or_insert_with(|| watched.map(|watched| (watched.hash, true)).collect())
    }

    /// How many paths each connection watches, in any way.
    pub fn paths_by_connection(&self) -> impl Iterator<Item = (Number, usize)> {
        self.by_connection.iter().map(|(number, owned)| (*number, owned.paths.len()))
    }

    /// The paths on which a connection has a watch of any kind, in no order.
    pub(crate) fn paths_of(&self, number: Number) -> impl Iterator<Item = &str> {
        self.by_connection.get(&number).into_iter().flat_map(|owned| owned.paths.iter())
    }

    /// The connections that `wchs` counts and `wchc` lists: also those whose data watches have all fired.
    pub fn data_connections(&self) -> impl Iterator<Item = Number> {
        self.data_paths.keys().copied()
    }

    /// Data watches with their connections, as `wchs`, `wchc` and `wchp` list them.
    pub fn data_watches(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = Number>)> {
        (0..WATCH_SHARDS).flat_map(|shard| self.data_watches_in(shard)).map(|(path, numbers)| (&**path, numbers))
    }

    /// The data watches of one shard.
    pub(crate) fn data_watches_in(
        &self,
        shard: usize,
    ) -> impl Iterator<Item = (&Arc<str>, impl Iterator<Item = Number>)> {
        let watched = self.shards[shard].iter().filter(|watched| !watched.data.is_empty());
        watched.map(|watched| (&watched.path, watched.data.with(ANY)))
    }
}

impl WatcherType {
    /// The data and child modes that this type selects.
    fn modes(self) -> (u8, u8) {
        match self {
            WatcherType::Children => (0, STANDARD),
            WatcherType::Data => (STANDARD, 0),
            WatcherType::Any => (ANY, ANY),
            WatcherType::Persistent => (PERSISTENT, PERSISTENT),
            WatcherType::PersistentRecursive => (RECURSIVE, 0),
        }
    }
}

impl Owned {
    /// Adds a path to this connection's set, or removes it, and updates `bytes`. `path` must be the `Arc` from
    /// `Watches::shards`, because the set compares addresses.
    fn list(&mut self, hash: u64, path: &Arc<str>, is_watched: bool) {
        if self.paths.set(hash, path, is_watched) {
            let bytes = WATCH_BYTES + path.len();
            self.bytes = if is_watched { self.bytes + bytes } else { self.bytes - bytes };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(watches: &mut Watches, path: &str) -> Vec<Number> {
        let mut watchers = Vec::new();
        watches.trigger_data(path, &mut watchers);
        watchers
    }

    #[test]
    fn a_standard_watch_fires_once_and_leaves_nothing_behind() {
        let mut watches = Watches::default();
        watches.add(1, "/a", WatchKind::Data);
        watches.add(1, "/a", WatchKind::Data);
        assert_eq!(data(&mut watches, "/a"), [1]);
        assert!(data(&mut watches, "/a").is_empty());
        assert!(watches.is_empty());
    }

    #[test]
    fn a_recursive_watch_fires_once_for_each_change_below_it() {
        let mut watches = Watches::default();
        watches.add(1, "/", WatchKind::PersistentRecursive);
        watches.add(1, "/a/b", WatchKind::Data);
        watches.add(2, "/a", WatchKind::PersistentRecursive);
        // The empty string is not a valid path, and is no znode's ancestor.
        watches.add(3, "", WatchKind::PersistentRecursive);
        assert_eq!(data(&mut watches, "/a/b"), [1, 2]);
        assert_eq!(data(&mut watches, "/a/b"), [1, 2]);
        assert_eq!(data(&mut watches, "/ab"), [1]);
        assert_eq!(data(&mut watches, "/"), [1]);
        let mut watchers = Vec::new();
        watches.trigger_child("/a", &mut watchers);
        assert!(watchers.is_empty());
    }

    /// A path of 1 MB has half a million ancestors. Hashing each from its start would take minutes.
    #[test]
    fn recursive_watchers_of_a_deep_path_are_found_in_linear_time() {
        let mut watches = Watches::default();
        watches.add(1, "/a/a/a", WatchKind::PersistentRecursive);
        watches.add(2, "/a/b/a", WatchKind::PersistentRecursive);
        watches.add(3, "/", WatchKind::PersistentRecursive);
        assert_eq!(data(&mut watches, &"/a".repeat(500_000)), [1, 3]);
    }

    #[test]
    fn modes_at_one_path_are_independent() {
        let mut watches = Watches::default();
        watches.add(1, "/a", WatchKind::Data);
        watches.add(1, "/a", WatchKind::Persistent);
        watches.add(1, "/a", WatchKind::PersistentRecursive);
        assert_eq!(data(&mut watches, "/a"), [1]);
        assert!(!watches.contains(1, "/a", WatcherType::Data));
        assert!(watches.remove(1, "/a", WatcherType::PersistentRecursive));
        assert!(watches.contains(1, "/a", WatcherType::Persistent));
        assert!(watches.remove(1, "/a", WatcherType::Any));
        assert!(!watches.remove(1, "/a", WatcherType::Any));
        assert!(watches.is_empty());
        assert_eq!((watches.recursive_count, watches.subscribers, watches.bytes), (0, 0, 0));
    }

    /// `wchs` counts paths by their hashes, and a client may watch any text.
    #[test]
    fn invalid_paths_have_different_hashes() {
        let paths = ["", "\0", "\0a", "\0b", ".", "..", "a", "aa", "/", "//"];
        assert_eq!(std::collections::BTreeSet::from(paths.map(hash_of)).len(), paths.len());
    }

    /// The expected values are the Java server's answers to `wchs` after the same steps.
    #[test]
    fn a_connection_counts_until_it_closes_or_removes_its_last_data_watch() {
        let mut watches = Watches::default();
        let listed = |watches: &Watches| {
            let mut numbers: Vec<_> = watches.data_connections().collect();
            numbers.sort_unstable();
            numbers
        };
        watches.add(1, "/x", WatchKind::Data);
        assert_eq!(data(&mut watches, "/x"), [1]);
        assert_eq!(listed(&watches), [1]);
        watches.add(2, "/x", WatchKind::Child);
        assert_eq!(listed(&watches), [1]);
        watches.add(2, "/y", WatchKind::Persistent);
        watches.add(2, "/y", WatchKind::Data);
        assert_eq!(listed(&watches), [1, 2]);
        assert!(watches.remove(2, "/y", WatcherType::Data));
        assert_eq!(listed(&watches), [1, 2]);
        assert!(watches.remove(2, "/y", WatcherType::Any));
        assert_eq!(listed(&watches), [1]);
        watches.remove_connection(1);
        watches.remove_connection(2);
        assert!(watches.data_paths.is_empty() && watches.is_empty());
    }

    #[test]
    fn closing_a_connection_removes_its_watches() {
        let mut watches = Watches::default();
        watches.add(1, "/a", WatchKind::PersistentRecursive);
        watches.add(1, "/b", WatchKind::Child);
        watches.add(2, "/b", WatchKind::Child);
        watches.remove_connection(1);
        assert_eq!(watches.count(), 1);
        assert_eq!((watches.recursive_count, watches.subscribers), (0, 0));
    }

    #[test]
    fn bounded_the_watches_of_a_closed_connection_are_removed_in_batches() {
        let mut watches = Watches::default();
        (0..10_000).for_each(|n| watches.add(1, &format!("/{n}"), WatchKind::Data));
        watches.add(2, "/7", WatchKind::Data);
        watches.close(1);
        assert_eq!(watches.bytes(), WATCH_BYTES + 2);
        assert_eq!(data(&mut watches, "/8"), [1], "the reactor skips a connection that is gone");
        while watches.has_closed() {
            let before = watches.count();
            watches.remove_closed(100 * WATCH_WORK);
            assert!(before - watches.count() <= 100);
        }
        assert_eq!((watches.count(), watches.data_connections().count()), (1, 1));
        assert_eq!(data(&mut watches, "/7"), [2]);
        assert!(watches.is_empty() && watches.shards.iter().all(HashTable::is_empty));
    }

    #[test]
    fn bounded_the_watches_of_closed_connections_are_removed_faster_than_others_are_added() {
        let mut watches = Watches::default();
        (100..200).for_each(|n| watches.add(1, &format!("/{n}"), WatchKind::Data));
        watches.close(1);
        watches.remove_closed(0);
        assert_eq!(watches.count(), 100);
        (100..110).for_each(|n| watches.add(2, &format!("/{n}"), WatchKind::Data));
        watches.remove_closed(0);
        assert_eq!(watches.count(), 90);
    }

    #[test]
    fn incremental_counts_match_a_recount() {
        use rand::{RngExt, SeedableRng};
        let (mut rng, mut watches) = (rand::rngs::StdRng::seed_from_u64(1), Watches::default());
        let kinds = [WatchKind::Data, WatchKind::Child, WatchKind::Persistent, WatchKind::PersistentRecursive];
        watches.journal();
        for _ in 0..2_000 {
            let (number, path) = (rng.random_range(1..4), ["/", "/a", "/a/b", "/b"][rng.random_range(0..4)]);
            match rng.random_range(0..20) {
                0 => watches.remove_connection(number),
                1..3 => watches.trigger_data(path, &mut Vec::new()),
                3..5 => watches.trigger_child(path, &mut Vec::new()),
                5..12 => drop(watches.remove(number, path, WatcherType::from_wire(rng.random_range(1..6)).unwrap())),
                _ => watches.add(number, path, kinds[rng.random_range(0..4)]),
            }
            let paths: isize = watches.journal().iter().map(|(_, added)| if *added { 1 } else { -1 }).sum();
            assert_eq!(paths as usize, watches.data_watches().count());
            let all = || watches.shards.iter().flatten();
            assert_eq!(watches.data_count(), all().map(|it| it.data.iter().count()).sum::<usize>());
            assert_eq!(watches.child_count, all().map(|it| it.child.iter().count()).sum::<usize>());
            let has = |number, modes| all().filter(move |it| (it.data.get(number) | it.child.get(number)) & modes != 0);
            assert_eq!(watches.subscribers(), (1..4).filter(|number| has(*number, !STANDARD).count() > 0).count());
            let bytes = (1..4).flat_map(|number| has(number, ANY)).map(|it| WATCH_BYTES + it.path.len());
            assert_eq!(watches.bytes(), bytes.sum::<usize>());
        }
    }
}
