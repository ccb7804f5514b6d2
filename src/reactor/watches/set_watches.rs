//! setWatches: a client that reconnects gets the events that it has missed since its zxid, before the reply, and its
//! other watches are registered again (`DataTree.setWatches`).
//!
//! Some clients send all their watches in one request, and retry forever if it is refused. So the request may exceed
//! `jute.maxbuffer`, and is processed in batches. Each path is compared with the tree at the time of its batch, so no
//! change is missed. A request with persistent watches first runs `catch_up`.

use super::WatchKind;
use super::catch_up::{Batch, CatchUp, End, REQUEST_BYTES_MAX, Replay, Restored, WATCHES_MAX};
use crate::mutant::{self, Mutant};
use crate::reactor::limits::work::{NODE_WORK, WATCH_WORK};
use crate::reactor::read::{NULL_PATH, ReadRequest, WatchAction, event, put_event};
use crate::security::auth::IndexedAcl;
use crate::state::tree::{Node, Tree, is_sequence_exhausted};
use crate::wire::jute::{DecodeError, Reader};
use crate::wire::proto::{OpCode, Zxid};

/// An event takes at most this many times the bytes that its path takes in the request.
pub(in crate::reactor) const EVENT_GROWTH: usize = 8;
/// Once a parent's sequence counter is exhausted, its pzxid does not show new children, so their czxids are examined.
/// With more children than this, the child watch fires without that check.
const EXAMINED_CHILDREN_MAX: usize = 1_000;

pub(in crate::reactor) fn is_set_watches(op: OpCode) -> bool {
    matches!(op, OpCode::SET_WATCHES | OpCode::SET_WATCHES2)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum List {
    Data,
    Exist,
    Child,
    Persistent,
    Recursive,
}

impl List {
    fn kind(self) -> WatchKind {
        match self {
            List::Data | List::Exist => WatchKind::Data,
            List::Child => WatchKind::Child,
            List::Persistent => WatchKind::Persistent,
            List::Recursive => WatchKind::PersistentRecursive,
        }
    }
}

/// The lists of paths in the order of the request. Only setWatches2 has the last two.
const LISTS: [List; 5] = [List::Data, List::Exist, List::Child, List::Persistent, List::Recursive];

/// How far a request has been processed.
#[derive(Debug)]
pub(in crate::reactor) struct Cursor {
    since: i64,
    /// The current list and those behind it.
    lists: &'static [List],
    /// Paths left in the current list; `None` until its length has been read.
    left: Option<i32>,
    /// Position in the request.
    at: usize,
    /// Whether the request has persistent watches whose catch-up has not ended.
    is_behind: bool,
    catch_up: Option<CatchUp>,
    /// For each path, whether the catch-up has already triggered its one-time watch.
    fired: Vec<bool>,
    /// The number of paths processed.
    position: usize,
}

/// Decodes all watches for the catch-up. Returns `None` if the request is too large, or has a null list or path.
fn restored<'a>(request: &ReadRequest<'a>) -> Option<Restored<'a>> {
    let body = request.body.get(size_of::<i64>()..).filter(|_| request.body.len() <= REQUEST_BYTES_MAX)?;
    let (mut reader, mut watches) = (Reader::new(body, request.field_max), Vec::new());
    for list in LISTS {
        let count = reader.int().ok().filter(|count| *count != -1)?;
        if watches.len() + count.max(0) as usize > WATCHES_MAX {
            return None;
        }
        for _ in 0..count {
            watches.push((reader.text().ok()??, list.kind()));
        }
    }
    Some(Restored::new(watches))
}

impl Cursor {
    /// Checks the encoding of the whole request: a malformed one has no effect.
    pub(in crate::reactor) fn begin(request: &ReadRequest<'_>) -> Result<Cursor, DecodeError> {
        let lists = if request.op == OpCode::SET_WATCHES2 { &LISTS[..] } else { &LISTS[..3] };
        let mut reader = Reader::new(request.body, request.field_max);
        let since = reader.long()?;
        let (mut paths, mut is_behind) = (0, false);
        for list in lists {
            for _ in 0..reader.int()? {
                reader.buffer()?;
                (paths, is_behind) = (paths + 1, list.kind().is_persistent());
            }
        }
        let fired = vec![false; if is_behind { paths.min(WATCHES_MAX) } else { 0 }];
        Ok(Cursor { since, lists, left: None, at: size_of::<i64>(), is_behind, catch_up: None, fired, position: 0 })
    }

    /// Runs a batch of the catch-up, if one is due. Returns how it has ended, and its work. Call [`Cursor::run`] after
    /// the last batch.
    pub(in crate::reactor) fn catch_up(
        &mut self,
        tree: &Tree,
        request: &ReadRequest<'_>,
        may_read: impl Fn(&IndexedAcl) -> bool,
        batch: Batch<'_>,
        out: &mut Vec<u8>,
        actions: &mut Vec<WatchAction>,
    ) -> (End, usize) {
        if !std::mem::take(&mut self.is_behind) {
            return (End::Complete, 0);
        }
        // A client that reports the zxid 0 has received no reply yet. It has missed nothing, and must not get the
        // events of the whole history.
        let Some(restored) = restored(request).filter(|_| self.since > 0) else {
            batch.counts.incomplete += 1;
            return (End::Incomplete, 0);
        };
        let at = self.catch_up.get_or_insert_with(|| CatchUp::new(Zxid(self.since).max(batch.received), batch.now_ms));
        let (end, work) = Replay { tree, restored, batch, may_read, fired: &mut self.fired }.run(at, out, actions);
        match end {
            End::Complete => self.lists = &LISTS[..3],
            End::Incomplete => {}
            End::More | End::TooLarge(_) => self.is_behind = true,
        }
        (end, work + request.body.len())
    }

    pub(in crate::reactor) fn is_done(&self) -> bool {
        self.lists.is_empty()
    }

    /// Processes paths until the request ends or `work_max` is used. A null list or path fails the request, but the
    /// paths before it keep their effect. Events carry zxid -1. As in ZooKeeper 3.9.7, an event for a node that the
    /// client may not read is dropped, and its watch is not registered again.
    pub(in crate::reactor) fn run(
        &mut self,
        tree: &Tree,
        request: &ReadRequest<'_>,
        may_read: impl Fn(&Node) -> bool,
        work_max: usize,
        out: &mut Vec<u8>,
        actions: &mut Vec<WatchAction>,
    ) -> Result<(), DecodeError> {
        const NULL: DecodeError = DecodeError::Length(-1);
        let (mut reader, mut work) = (Reader::new(&request.body[self.at..], request.field_max), 0);
        let is_new = |zxid: i64| zxid > self.since || tree.has_replaced(self.since);
        while let Some((list, behind)) = self.lists.split_first() {
            let left = match self.left {
                Some(left) => left,
                None => Some(reader.int()?).filter(|count| *count != -1).ok_or(NULL)?,
            };
            if left <= 0 {
                (self.lists, self.left) = (behind, None);
                continue;
            }
            self.left = Some(left);
            if work >= work_max {
                break;
            }
            self.left = Some(left - 1);
            let (path, is_persistent) = (reader.text()?, list.kind().is_persistent());
            let path = path.as_deref().or(is_persistent.then_some(NULL_PATH)).ok_or(NULL)?;
            work += WATCH_WORK + EVENT_GROWTH * path.len();
            self.position += 1;
            if self.fired.get(self.position - 1) == Some(&true) {
                continue;
            }
            let node = if is_persistent { None } else { tree.get(path) };
            let missed = match (list, node) {
                (List::Data | List::Child, None) => Some(event::DELETED),
                (List::Data, Some(node)) => is_new(node.stat.mzxid).then_some(event::DATA_CHANGED),
                (List::Exist, node) => node.map(|_| event::CREATED),
                // Once the sequence counter is exhausted, only deletions update the pzxid.
                (List::Child, Some(node)) if is_sequence_exhausted(&node.stat) && !is_new(node.stat.pzxid) => {
                    let children = node.children();
                    work += NODE_WORK * children.len().min(EXAMINED_CHILDREN_MAX);
                    let has_new = || children.iter().any(|child| is_new(tree.node(*child).stat.czxid));
                    (children.len() > EXAMINED_CHILDREN_MAX || has_new()).then_some(event::CHILDREN_CHANGED)
                }
                (List::Child, Some(node)) => is_new(node.stat.pzxid).then_some(event::CHILDREN_CHANGED),
                (List::Persistent | List::Recursive, _) => None,
            };
            match missed.filter(|_| !mutant::is(Mutant::MissedNotTold)) {
                Some(event) if node.is_none_or(&may_read) => put_event(out, -1, event, path),
                Some(_) => {}
                None => actions.push(WatchAction::Add(path.into(), list.kind())),
            }
        }
        self.at = request.body.len() - reader.rest().len();
        Ok(())
    }
}
