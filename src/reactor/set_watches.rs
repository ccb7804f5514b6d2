//! setWatches: a client that reconnects is told at once what it has missed since its zxid, in front of the reply, and its other
//! watches are registered again (`DataTree.setWatches`). Some clients send all their watches in one request, so it may exceed
//! `jute.maxbuffer` (a client whose request is refused repeats it for ever) and is processed in batches.
//! Each path is compared with the tree of its own batch, so no change is missed.

use super::read::{NULL_PATH, ReadRequest, WatchAction, event, put_event};
use super::watches::WatchKind;
use super::work::WATCH_WORK;
use crate::mutant::{self, Mutant};
use crate::state::tree::{Node, Tree};
use crate::wire::jute::{DecodeError, Reader};
use crate::wire::proto::OpCode;

/// An event takes at most this many times the bytes that its path takes in the request.
pub(super) const EVENT_GROWTH: usize = 8;

pub(super) fn is_set_watches(op: OpCode) -> bool {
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

/// In the order of the request. The last two are in setWatches2 only.
const LISTS: [List; 5] = [List::Data, List::Exist, List::Child, List::Persistent, List::Recursive];

/// How far a request has been processed.
#[derive(Debug)]
pub(super) struct Cursor {
    since: i64,
    /// The current list and those behind it.
    lists: &'static [List],
    /// Paths left in the current list; `None` in front of its count.
    left: Option<i32>,
    /// Position in the request.
    at: usize,
}

impl Cursor {
    /// Checks the encoding of the whole request: a malformed one has no effect.
    pub(super) fn begin(request: &ReadRequest<'_>) -> Result<Cursor, DecodeError> {
        let lists = if request.op == OpCode::SET_WATCHES2 { &LISTS[..] } else { &LISTS[..3] };
        let mut reader = Reader::new(request.body, request.field_max);
        let since = reader.long()?;
        for _ in lists {
            for _ in 0..reader.int()? {
                reader.buffer()?;
            }
        }
        Ok(Cursor { since, lists, left: None, at: size_of::<i64>() })
    }

    pub(super) fn is_done(&self) -> bool {
        self.lists.is_empty()
    }

    /// Processes paths until the request ends or `work_max` is used. A null list or path fails the request where it stands; what came
    /// before it is done. Events carry zxid -1. As in ZooKeeper 3.9.7, an event for a node that the client may not read is dropped, and
    /// its watch is used up.
    pub(super) fn run(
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
            let (path, is_persistent) = (reader.text()?, matches!(list, List::Persistent | List::Recursive));
            let path = path.as_deref().or(is_persistent.then_some(NULL_PATH)).ok_or(NULL)?;
            work += WATCH_WORK + EVENT_GROWTH * path.len();
            let node = if is_persistent { None } else { tree.get(path) };
            let (kind, missed) = match (list, node) {
                (List::Data, None) => (WatchKind::Data, Some(event::DELETED)),
                (List::Data, Some(node)) => (WatchKind::Data, is_new(node.stat.mzxid).then_some(event::DATA_CHANGED)),
                (List::Exist, node) => (WatchKind::Data, node.map(|_| event::CREATED)),
                (List::Child, None) => (WatchKind::Child, Some(event::DELETED)),
                (List::Child, Some(node)) => {
                    (WatchKind::Child, is_new(node.stat.pzxid).then_some(event::CHILDREN_CHANGED))
                }
                (List::Persistent, _) => (WatchKind::Persistent, None),
                (List::Recursive, _) => (WatchKind::PersistentRecursive, None),
            };
            match missed.filter(|_| !mutant::is(Mutant::MissedNotTold)) {
                Some(event) if node.is_none_or(&may_read) => put_event(out, -1, event, path),
                Some(_) => {}
                None => actions.push(WatchAction::Add(path.into(), kind)),
            }
        }
        self.at = request.body.len() - reader.rest().len();
        Ok(())
    }
}
