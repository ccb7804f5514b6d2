//! Watch events: who is told of a change, in the order of the changes (WATCH-1). Knows connections and their output; which
//! connections watch a path is known to `watches`.

use super::buffer::KEEP;
use super::connection::{Connection, State};
use super::read::{event, put_event};
use super::{Number, Reactor, Turn};
use crate::state::tree::{Audience, Change, ChangeKind, Tree};
use crate::telemetry::metrics::{self, Summary};
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::READ;
use std::sync::Arc;

/// An event for at least this many connections is kept once, unless it is small and can be sent at once.
const SHARERS_MIN: usize = 4;

struct Event<'a> {
    zxid: Zxid,
    kind: i32,
    path: &'a str,
    audience: &'a Audience,
}

impl Reactor {
    /// As if so much waited for so many others.
    #[cfg(test)]
    pub fn leave_unread(&mut self, bytes: usize, clients: usize) {
        self.limits.events.bytes += bytes;
        self.limits.events.clients += clients;
    }

    /// What waits for how many.
    #[cfg(test)]
    pub fn unread(&self) -> (usize, usize) {
        (self.limits.events.bytes, self.limits.events.clients)
    }

    /// Tells the watchers of one change: of the node, then of its parent's children, each only if it may read.
    pub(super) fn notify(&mut self, tree: &Tree, change: &Change, now_ms: i64, turn: &mut Turn) {
        if self.watches.is_empty() {
            return;
        }
        let mut told = std::mem::take(&mut self.told);
        let counted = match change.kind {
            ChangeKind::Created => metrics::NODE_CREATED_WATCH_COUNT,
            ChangeKind::Deleted => metrics::NODE_DELETED_WATCH_COUNT,
            ChangeKind::DataSet => metrics::NODE_CHANGED_WATCH_COUNT,
        };
        let kind = event::of(change.kind);
        let mut frame = Vec::new();
        let path: &str = if change.path.is_empty() { "/" } else { &change.path };
        let node_event = Event { zxid: change.zxid, kind, path, audience: &change.audience };
        self.watches.trigger_data(path, &mut told);
        self.count_triggered(counted, &told);
        self.tell(tree, &told, &node_event, &mut frame, now_ms, turn);
        if change.kind == ChangeKind::Deleted {
            let already = std::mem::take(&mut told);
            self.watches.trigger_child(path, &mut told);
            self.count_triggered(counted, &told);
            told.retain(|number| already.binary_search(number).is_err());
            self.tell(tree, &told, &node_event, &mut frame, now_ms, turn);
        }
        if change.kind != ChangeKind::DataSet
            && let Some((parent, _)) = path.rsplit_once('/')
        {
            let parent = if parent.is_empty() { "/" } else { parent };
            self.watches.trigger_child(parent, &mut told);
            self.count_triggered(metrics::NODE_CHILDREN_WATCH_COUNT, &told);
            frame.clear();
            let (kind, audience) = (event::CHILDREN_CHANGED, &change.parent_audience);
            self.tell(tree, &told, &Event { kind, path: parent, audience, ..node_event }, &mut frame, now_ms, turn);
        }
        self.told = told;
    }

    /// How many watchers one change found, if any (`WatchManager.triggerWatch`).
    fn count_triggered(&mut self, summary: Summary, told: &[Number]) {
        if !told.is_empty() {
            self.readings.record(summary, told.len() as i64);
        }
    }

    fn tell(
        &mut self,
        tree: &Tree,
        told: &[Number],
        event: &Event<'_>,
        frame: &mut Vec<u8>,
        now_ms: i64,
        turn: &mut Turn,
    ) {
        if told.is_empty() {
            return;
        }
        if frame.is_empty() {
            put_event(frame, event.zxid.0, event.kind, event.path);
        }
        let list = match event.audience {
            Audience::Everyone => None,
            Audience::List(list) => Some(list),
        };
        // The tree has no index for the ACL of a node that is gone.
        let indexed = list.and_then(|list| tree.find_acl(list));
        let mut shared: Option<Arc<[u8]>> = None;
        for number in told {
            let open = |connection: &&mut Connection| !matches!(connection.state, State::Closing);
            let Some(connection) = self.connections.get_mut(number).filter(open) else { continue };
            let (policy, identities) = (&self.settings.policy, &connection.identities);
            let may_read = match indexed {
                Some(acl) => self.verdicts.check(policy, acl, READ, identities),
                None => self.verdicts.permits(policy, list, READ, identities),
            };
            if !may_read {
                continue;
            }
            // A full socket is written when it reports that it has room.
            if !(connection.backlog && self.is_scheduled) {
                self.send_queue.push(*number, connection, frame.len());
            }
            // Answers do not count: the client asked for them, and they may be large. Of what waited before, no more can be
            // events than is left.
            let events = connection.events_waiting.min(connection.output.len()) + frame.len();
            self.limits.events.set(&mut connection.events_waiting, events);
            if connection.backlog {
                let stalled = connection.events_stalled + frame.len();
                self.limits.stalled_events.set(&mut connection.events_stalled, stalled);
            }
            let output = &mut connection.output;
            if told.len() >= SHARERS_MIN && (frame.len() > KEEP || connection.backlog || output.has_shared()) {
                output.push_shared(Arc::clone(shared.get_or_insert_with(|| frame[..].into())));
            } else {
                output.end().extend_from_slice(frame);
            }
            self.large_replies.check(connection, None, frame.len(), || Some(event.path), now_ms);
            connection.tally.bytes += frame.len() as u64;
            connection.stats.sent += 1;
            self.stats.sent += 1;
            super::statistics::count_event(
                &mut self.readings,
                &mut self.stats,
                frame,
                connection.stats.last_response_ms,
            );
            if self.limits.has_too_many_events(connection) {
                self.evict(*number, "it does not read its watch events", now_ms, turn);
            }
        }
    }
}
