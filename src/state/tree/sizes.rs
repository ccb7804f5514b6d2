//! Measures what grows towards `jute.maxbuffer`, even if no client reads it yet. The scan runs in the background, so
//! that a write keeps no count. Must not depend on the limit, nor on how a size is reported.

use super::{NodeId, Tree};
use crate::wire::proto::session::SessionId;

/// A reply's header, a stat, and the length or the count in front of the content.
const REPLY_OVERHEAD: usize = 16 + 68 + 4;
/// A shorter list is not measured. It reaches the default limit only with entries of several kilobytes.
const ENTRIES_MIN: usize = 128;
/// The size of a list is estimated from this many entries.
const SAMPLES: usize = 128;

/// Something that must fit into one packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bulk {
    Data(NodeId),
    Children(NodeId),
    /// The paths of a session's ephemeral znodes, as in its closeSession transaction.
    Ephemerals(SessionId),
}

/// A pass over the znodes in the order of their memory, and then over the sessions. Transactions may be applied between
/// its steps.
#[derive(Debug, Default)]
pub(crate) struct SizeScan {
    next: u32,
    /// The sessions that are left, once all znodes have been visited.
    sessions: Option<Vec<SessionId>>,
}

impl SizeScan {
    /// Looks at about `nodes_max` znodes, and passes each size in bytes to `visit`. Returns false at the end of a pass;
    /// the next step begins another one.
    pub(crate) fn step(&mut self, tree: &Tree, nodes_max: usize, mut visit: impl FnMut(Bulk, usize)) -> bool {
        let mut work = 0;

        while let Some(node) = tree.pages.find(NodeId(self.next)) {
            if work >= nodes_max {
                return true;
            }
            let id = NodeId(self.next);
            self.next += 1;
            work += 1;
            if !node.is_live() {
                continue;
            }

            visit(Bulk::Data(id), REPLY_OVERHEAD + node.data_len());

            let children = node.children();
            if children.len() >= ENTRIES_MIN {
                let samples = (0..SAMPLES).map(|sample| children[sample * children.len() / SAMPLES]);
                let lengths = samples.map(|child| tree.node(child).name_bytes().len());
                visit(Bulk::Children(id), list_bytes(children.len(), lengths));
                work += SAMPLES;
            }
        }

        let sessions = self.sessions.get_or_insert_with(|| {
            let owners = tree.ephemerals.iter().filter(|(_, owned)| owned.len() >= ENTRIES_MIN);
            owners.map(|(session, _)| *session).collect()
        });
        while let Some(session) = sessions.pop() {
            let Some(owned) = tree.ephemerals.get(&session) else { continue };
            let lengths = owned.iter().take(SAMPLES).map(|id| tree.path(*id).len());
            visit(Bulk::Ephemerals(session), list_bytes(owned.len(), lengths));

            // Building a path visits the ancestors too.
            work += 8 * SAMPLES;
            if work >= nodes_max {
                return true;
            }
        }

        *self = SizeScan::default();
        false
    }
}

/// The size of a reply with `count` strings, given the lengths of some of them.
fn list_bytes(count: usize, lengths: impl Iterator<Item = usize>) -> usize {
    let (samples, bytes) = lengths.fold((0, 0), |(samples, bytes), length| (samples + 1, bytes + length));
    REPLY_OVERHEAD + count * size_of::<i32>() + count * bytes / usize::max(samples, 1)
}
