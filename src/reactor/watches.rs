//! The watches of one reactor's connections (`org.apache.zookeeper.server.watch.WatchManager`). A path has data
//! watchers, which are notified of the node itself, and child watchers, which are notified of its list of children. A
//! persistent watch is both; a persistent recursive watch is a data watch that also covers everything below. There is
//! no lock: only the reactor registers watches and matches changes, in zxid order (WATCH-2).
//!
//! No operation visits all watches at once: counts are kept incrementally, a listing takes one shard at a time, and the
//! watches of a closed connection are removed in batches.
//!
//! Paths and connections have small ids. A watch is one integer in its path's set and one in its connection's set.

mod paths;
mod slab;
mod sorted_set;
#[cfg(test)]
mod tests;
mod watchers;

pub(crate) use paths::{WATCH_SHARDS, watch_shard};
pub(super) use paths::{hash_of, prefixes};

use super::work::WATCH_WORK;
use hashbrown::HashMap;
use paths::{Paths, Watched};
use slab::Slab;
use sorted_set::SortedSet;
use std::sync::Arc;

/// Identifies a connection within its reactor.
pub type Number = u64;

type PathId = u32;
/// Unlike a [`Number`], this id is reused, once all watches of its closed connection are removed.
type OwnerId = u32;

/// The kinds of watch that a connection has on a path, as independent bits.
type Kinds = u8;
const KINDS: u32 = 4;
const DATA: Kinds = 1;
const CHILD: Kinds = 2;
const PERSISTENT: Kinds = 4;
const RECURSIVE: Kinds = 8;
const LASTING: Kinds = PERSISTENT | RECURSIVE;
/// The kinds that make a connection a data watcher.
const OF_NODE: Kinds = DATA | LASTING;
/// The kinds that make a connection a child watcher.
const OF_CHILDREN: Kinds = CHILD | PERSISTENT;
const ANY: Kinds = OF_NODE | OF_CHILDREN;

/// The memory for a watch: its two integers, with spare capacity.
const WATCH_BYTES: usize = 12;
/// The memory for a watched path without its text, including its entry in the server's totals.
const PATH_BYTES: usize = 100;
/// The most memory for a reactor's watches. Their paths then use less than a third of the ids, which leaves enough for
/// those of closed connections.
pub(super) const TABLE_BYTES_MAX: usize = 32_usize.saturating_mul(1 << slab::ID_BITS);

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

    fn kinds(self) -> Kinds {
        match self {
            WatcherType::Children => CHILD,
            WatcherType::Data => DATA,
            WatcherType::Any => ANY,
            WatcherType::Persistent => PERSISTENT,
            WatcherType::PersistentRecursive => RECURSIVE,
        }
    }
}

/// The watches of one connection.
#[derive(Debug, Default)]
struct Owner {
    number: Number,
    /// Each value has the id of a path above the kinds of watch on it.
    watches: SortedSet,
    /// The memory that the watches would take if no other connection shared their paths.
    bytes: usize,
    paths: usize,
    data_paths: usize,
    /// Paths with a persistent watch, recursive or not.
    lasting_paths: usize,
    /// Whether `wchs` counts the connection. As in Apache ZooKeeper, one whose data watches have all fired stays listed
    /// until it closes; one that removed its last data watch does not.
    is_listed: bool,
    is_closed: bool,
}

impl Owner {
    fn kinds(&self, path: PathId) -> Kinds {
        let watch = self.watches.first_from(path << KINDS).filter(|watch| watch >> KINDS == path);
        watch.map_or(0, |watch| watch as Kinds & ANY)
    }

    fn change(&mut self, path: PathId, path_bytes: usize, before: Kinds, after: Kinds) {
        if before != 0 {
            self.watches.remove((path << KINDS) | u32::from(before));
            self.bytes -= path_bytes + watch_bytes(before);
        }
        if after != 0 {
            self.watches.insert((path << KINDS) | u32::from(after));
            self.bytes += path_bytes + watch_bytes(after);
        }

        recount(&mut self.paths, ANY, before, after);
        recount(&mut self.data_paths, OF_NODE, before, after);
        recount(&mut self.lasting_paths, LASTING, before, after);
        self.is_listed |= self.data_paths > 0;
    }
}

fn watch_bytes(kinds: Kinds) -> usize {
    WATCH_BYTES * kinds.count_ones() as usize
}

/// Updates a count of the pairs of connection and path that have one of the `counted` kinds.
fn recount(count: &mut usize, counted: Kinds, before: Kinds, after: Kinds) {
    *count = *count + usize::from(after & counted != 0) - usize::from(before & counted != 0);
}

/// All watches of a reactor.
#[derive(Debug, Default)]
pub struct Watches {
    paths: Paths,
    owners: Slab<Owner>,
    /// The open connections that have had a watch.
    open: HashMap<Number, OwnerId>,
    /// The closed connections whose watches have not all been removed.
    closed: Vec<OwnerId>,
    /// The cost of the watches that were added since the last call of `remove_closed`, in the units of `work.rs`.
    added_work: usize,
    data_count: usize,
    child_count: usize,
    recursive_count: usize,
    /// The sum of [`Owner::paths`] over the open connections.
    open_count: usize,
    /// Open connections with a persistent watch.
    subscribers: usize,
    /// Memory for all watches and their paths.
    bytes: usize,
    /// The sum of [`Owner::bytes`] over the closed connections.
    closed_bytes: usize,
    /// Hashes of the paths that got their first data watcher (true) or lost their last, if the server collects them.
    journal: Option<Vec<(u64, bool)>>,
    grown_bytes: Option<usize>,
}

impl Watches {
    /// Registers a watch; doing so twice changes nothing.
    pub fn add(&mut self, number: Number, path: &str, kind: WatchKind) {
        let kind = match kind {
            WatchKind::Data => DATA,
            WatchKind::Child => CHILD,
            WatchKind::Persistent => PERSISTENT,
            WatchKind::PersistentRecursive => RECURSIVE,
        };
        if self.has_closed() {
            self.added_work += WATCH_WORK + path.len();
        }

        let owner =
            *self.open.entry(number).or_insert_with(|| self.owners.insert(Owner { number, ..Owner::default() }));
        let hash = hash_of(path);
        let id = self.paths.find(path, hash).unwrap_or_else(|| {
            self.bytes += PATH_BYTES + path.len();
            self.paths.insert(path, hash)
        });

        self.update(owner, id, kind, 0);
        self.grown_bytes = self.grown_bytes.max(Some(self.owners[owner].bytes));
    }

    /// The most memory of any connection that has added a watch since the last call.
    pub(super) fn take_grown(&mut self) -> Option<usize> {
        self.grown_bytes.take()
    }

    /// Whether a connection has such a watch.
    pub fn contains(&self, number: Number, path: &str, kind: WatcherType) -> bool {
        self.find(number, path, kind).is_some()
    }

    fn find(&self, number: Number, path: &str, kind: WatcherType) -> Option<(OwnerId, PathId)> {
        let owner = *self.open.get(&number)?;
        let path = self.paths.find(path, hash_of(path))?;
        (self.owners[owner].kinds(path) & kind.kinds() != 0).then_some((owner, path))
    }

    fn owner(&self, number: Number) -> Option<&Owner> {
        self.open.get(&number).map(|id| &self.owners[*id])
    }

    fn open_owners(&self) -> impl Iterator<Item = &Owner> {
        self.open.values().map(|id| &self.owners[*id])
    }

    /// Whether a connection has a persistent watch that covers a znode's own events or, with `of_children`, its
    /// NodeChildrenChanged events.
    pub(super) fn is_subscribed(&self, number: Number, path: &str, of_children: bool) -> bool {
        let Some(owner) = self.owner(number).filter(|owner| owner.lasting_paths > 0) else { return false };
        let recursive = if of_children { 0 } else { RECURSIVE };

        prefixes(path).any(|(length, hash)| {
            let kinds = if length == path.len() { PERSISTENT | recursive } else { recursive };
            self.paths.find_by(hash, |id, it| owner.kinds(id) & kinds != 0 && *it.path == path[..length]).is_some()
        })
    }

    /// Whether a connection has a persistent watch.
    pub(super) fn is_subscriber(&self, number: Number) -> bool {
        self.subscribers > 0 && self.owner(number).is_some_and(|owner| owner.lasting_paths > 0)
    }

    /// Removes such a watch; false when there was none.
    pub fn remove(&mut self, number: Number, path: &str, kind: WatcherType) -> bool {
        let Some((owner, path)) = self.find(number, path, kind) else { return false };
        let before = self.data_count;
        self.update(owner, path, 0, kind.kinds());

        let owner = &mut self.owners[owner];
        if self.data_count < before && owner.data_paths == 0 {
            owner.is_listed = false;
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
        let Some(id) = self.open.remove(&number) else { return };
        let owner = &mut self.owners[id];
        if owner.paths == 0 {
            self.owners.remove(id);
            return;
        }

        owner.is_closed = true;
        self.open_count -= owner.paths;
        self.subscribers -= usize::from(owner.lasting_paths > 0);
        self.closed_bytes += owner.bytes;
        self.closed.push(id);
    }

    /// Whether watches of closed connections are left.
    pub(crate) fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Removes a batch of the watches of closed connections. Its budget is `work_max` plus twice the work of the
    /// watches added since the last batch, so removal outpaces registration.
    pub(super) fn remove_closed(&mut self, work_max: usize) {
        let work_max = work_max.saturating_add(2 * std::mem::take(&mut self.added_work));
        let mut work = 0;

        while work < work_max
            && let Some(&owner) = self.closed.last()
        {
            if let Some(watch) = self.owners[owner].watches.last() {
                let path = watch >> KINDS;
                work += WATCH_WORK + self.paths.by_id[path].path.len();
                self.update(owner, path, 0, ANY);
            } else {
                self.owners.remove(owner);
                self.closed.pop();
            }
        }
    }

    /// Fills `watchers` with the connections that watch this znode, or an ancestor recursively, each once. Removes the
    /// one-time watches among them.
    pub fn trigger_data(&mut self, path: &str, watchers: &mut Vec<Number>) {
        watchers.clear();
        if self.recursive_count > 0 {
            self.collect_above(path, watchers);
        }
        if let Some(id) = self.paths.find(path, hash_of(path)) {
            self.trigger(id, OF_NODE, watchers);
        }
    }

    /// Collects the recursive watchers of a path's ancestors.
    fn collect_above(&self, path: &str, watchers: &mut Vec<Number>) {
        for (length, hash) in prefixes(path).filter(|(length, _)| *length < path.len()) {
            // The path is compared last. Otherwise watching every ancestor of a deep path would take quadratic time.
            let adds =
                |above: &Watched| self.numbers(above, RECURSIVE).any(|number| watchers.binary_search(&number).is_err());
            if let Some(above) = self.paths.find_by(hash, |_, it| adds(it) && *it.path == path[..length]) {
                self.collect(&self.paths.by_id[above], RECURSIVE, watchers);
            }
        }
    }

    /// Fills `watchers` with the connections that watch the children of `path`, and removes their one-time watches.
    pub fn trigger_child(&mut self, path: &str, watchers: &mut Vec<Number>) {
        watchers.clear();
        if self.child_count > 0
            && let Some(id) = self.paths.find(path, hash_of(path))
        {
            self.trigger(id, OF_CHILDREN, watchers);
        }
    }

    fn trigger(&mut self, path: PathId, kinds: Kinds, watchers: &mut Vec<Number>) {
        let watched = &self.paths.by_id[path];
        self.collect(watched, kinds, watchers);

        // In descending order, a removal moves the fewest values.
        let once = kinds & !LASTING;
        for owner in Vec::from_iter(watched.watchers.with(once)).into_iter().rev() {
            self.update(owner, path, 0, once);
        }
    }

    fn numbers(&self, watched: &Watched, kinds: Kinds) -> impl Iterator<Item = Number> {
        watched.watchers.with(kinds).map(|owner| self.owners[owner].number)
    }

    /// Adds a path's watchers of these kinds to a sorted list without duplicates.
    fn collect(&self, watched: &Watched, kinds: Kinds, numbers: &mut Vec<Number>) {
        numbers.extend(self.numbers(watched, kinds));
        numbers.sort_unstable();
        numbers.dedup();
    }

    /// How many events a change of this node causes at most.
    pub(super) fn audience(&self, path: &str) -> usize {
        let parent = path.rfind('/').map(|at| at.max(1));
        let events = |(length, hash)| {
            let watchers = &self.paths.by_id[self.paths.find_by(hash, |_, _| true)?].watchers;
            Some(match length {
                _ if length == path.len() => watchers.count(OF_NODE) + watchers.count(OF_CHILDREN),
                _ if Some(length) == parent => watchers.count(RECURSIVE | OF_CHILDREN),
                _ => watchers.count(RECURSIVE),
            })
        };
        prefixes(path).filter_map(events).sum()
    }

    /// Changes the watches of a connection on a path, and all counters. Removes a path that is left without watchers.
    fn update(&mut self, owner_id: OwnerId, path: PathId, added: Kinds, removed: Kinds) {
        let owner = &mut self.owners[owner_id];
        let before = owner.kinds(path);
        let after = (before | added) & !removed;
        if after == before {
            return;
        }

        let Watched { hash, path: text, watchers } = &mut self.paths.by_id[path];
        let path_bytes = PATH_BYTES + text.len();
        let owner_bytes = owner.bytes;
        let was_subscriber = owner.lasting_paths > 0;
        owner.change(path, path_bytes, before, after);
        if owner.is_closed {
            self.closed_bytes -= owner_bytes - owner.bytes;
        } else {
            self.subscribers = self.subscribers + usize::from(owner.lasting_paths > 0) - usize::from(was_subscriber);
            recount(&mut self.open_count, ANY, before, after);
        }

        recount(&mut self.data_count, OF_NODE, before, after);
        recount(&mut self.child_count, OF_CHILDREN, before, after);
        recount(&mut self.recursive_count, RECURSIVE, before, after);

        let was_watched = watchers.count(OF_NODE) > 0;
        self.bytes -= watchers.fixed_bytes() + watch_bytes(before);
        watchers.change(owner_id, before, after);
        let is_watched = watchers.count(OF_NODE) > 0;
        if let Some(journal) = self.journal.as_mut().filter(|_| is_watched != was_watched) {
            journal.push((*hash, is_watched));
        }

        if is_watched || watchers.count(CHILD) > 0 {
            self.bytes += watchers.fixed_bytes() + watch_bytes(after);
        } else {
            self.bytes -= path_bytes;
            self.paths.remove(path);
        }
    }

    /// Whether no open connection has a watch, so that the reactor needs no changes delivered.
    pub fn is_empty(&self) -> bool {
        self.open_count == 0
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

    /// Memory for the watches of all open connections. Until a closed connection's watches are removed, all their paths
    /// count as freed, so that the limit closes no connection in vain.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.saturating_sub(self.closed_bytes).max(self.open_count * WATCH_BYTES)
    }

    /// Memory for the watches of one connection and for their paths, shared or not.
    pub(super) fn bytes_of(&self, number: Number) -> usize {
        self.owner(number).map_or(0, |owner| owner.bytes)
    }

    /// The connection whose watches take the most memory.
    pub(super) fn largest(&self) -> Option<Number> {
        let watching = self.open_owners().filter(|owner| owner.paths > 0);
        watching.max_by_key(|owner| (owner.bytes, owner.number)).map(|owner| owner.number)
    }

    /// The hashes of paths that got their first data watcher (true) or lost their last. Recording begins with the first
    /// call.
    pub(super) fn journal(&mut self) -> &mut Vec<(u64, bool)> {
        let watched = self.paths.iter().filter(|watched| watched.watchers.count(OF_NODE) > 0);
        self.journal.get_or_insert_with(|| watched.map(|watched| (watched.hash, true)).collect())
    }

    /// How many paths each connection watches, in any way.
    pub fn paths_by_connection(&self) -> impl Iterator<Item = (Number, usize)> {
        self.open_owners().filter(|owner| owner.paths > 0).map(|owner| (owner.number, owner.paths))
    }

    /// The paths on which a connection has a watch of any kind, in no order.
    pub(crate) fn paths_of(&self, number: Number) -> impl Iterator<Item = &str> {
        let watches = self.owner(number).into_iter().flat_map(|owner| owner.watches.iter_from(0));
        watches.map(|watch| &*self.paths.by_id[watch >> KINDS].path)
    }

    /// The connections that `wchs` counts and `wchc` lists: also those whose data watches have all fired.
    pub fn data_connections(&self) -> impl Iterator<Item = Number> {
        self.open_owners().filter(|owner| owner.is_listed).map(|owner| owner.number)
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
        self.paths.in_shard(shard).filter_map(|watched| {
            let mut numbers = Vec::new();
            self.collect(watched, OF_NODE, &mut numbers);
            (!numbers.is_empty()).then(|| (&watched.path, numbers.into_iter()))
        })
    }
}
