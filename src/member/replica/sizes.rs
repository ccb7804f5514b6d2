//! Warns of znodes, lists of children and sessions that are near `jute.maxbuffer`. It reads only the tree, so it works
//! in every role and under a Java leader. The reactors watch the requests and the replies.

use crate::member::SharedTree;
use crate::member::context::Context;
use crate::policy::size_limit::{is_near, ratio, shortened};
use crate::state::tree::{Bulk, NodeId, SizeScan, Tree};
use crate::telemetry::metrics::{self, Readings};

/// The znodes that one tick looks at.
const STEP_NODES: usize = 8_192;
/// Within this time, a subject is named once, and at most [`WARNINGS_MAX`] subjects of each kind.
const REPEAT_MS: i64 = 3_600_000;
const WARNINGS_MAX: usize = 16;

/// For each kind of [`Bulk`]: the label of its gauge, and its description in the log.
const KINDS: [(&str, &str); 3] = [
    ("data", "the data of a znode"),
    ("children", "the list of a znode's children"),
    ("ephemerals", "the list of a session's ephemeral znodes"),
];

#[derive(Default)]
pub(in crate::member) struct SizeWarnings {
    scan: SizeScan,
    /// In the order of [`KINDS`].
    kinds: [Sizes; KINDS.len()],
}

/// What is known about one kind.
#[derive(Default)]
struct Sizes {
    /// The most bytes in the current pass, and in the one before it.
    largest: usize,
    largest_before: usize,
    /// The subjects of the recent warnings, each with its time.
    warned: Vec<(Bulk, i64)>,
}

impl SizeWarnings {
    pub fn review(&mut self, cx: &Context<impl SharedTree>) {
        let limit = cx.settings.frame_max;
        let now_ms = cx.now.ms();
        for sizes in &mut self.kinds {
            sizes.warned.retain(|(_, at_ms)| now_ms - at_ms < REPEAT_MS);
        }

        let has_more = cx.shared.read(|tree| {
            self.scan.step(tree, STEP_NODES, |bulk, bytes| {
                let sizes = &mut self.kinds[kind_of(bulk)];
                sizes.largest = sizes.largest.max(bytes);

                if is_near(bytes, limit) && sizes.may_warn(bulk) {
                    sizes.warned.push((bulk, now_ms));
                    warn(tree, bulk, bytes, limit);
                }
            })
        });

        if !has_more {
            for sizes in &mut self.kinds {
                sizes.largest_before = std::mem::take(&mut sizes.largest);
            }
        }
    }

    pub fn readings_into(&self, limit: usize, readings: &mut Readings) {
        for ((label, _), sizes) in KINDS.iter().zip(&self.kinds) {
            readings.set_own(metrics::SIZE_LIMIT_RATIO, label, ratio(sizes.largest.max(sizes.largest_before), limit));
        }
    }
}

impl Sizes {
    fn may_warn(&self, bulk: Bulk) -> bool {
        self.warned.len() < WARNINGS_MAX && self.warned.iter().all(|(named, _)| *named != bulk)
    }
}

fn kind_of(bulk: Bulk) -> usize {
    match bulk {
        Bulk::Data(_) => 0,
        Bulk::Children(_) => 1,
        Bulk::Ephemerals(_) => 2,
    }
}

/// For a session, the path is that of one of its znodes.
fn warn(tree: &Tree, bulk: Bulk, bytes: usize, limit: usize) {
    let (node, session) = match bulk {
        Bulk::Data(id) | Bulk::Children(id) => (Some(id), None),
        Bulk::Ephemerals(session) => (tree.ephemerals(session).next(), Some(format!("0x{session:x}"))),
    };
    let path = node.map(|id| if id == NodeId::ROOT { "/".into() } else { tree.path(id) });
    let (_, subject) = KINDS[kind_of(bulk)];

    tracing::warn!(
        path = path.as_deref().map(shortened),
        session = session.map(tracing::field::display),
        bytes,
        limit,
        "{subject} is near or above jute.maxbuffer"
    );
}
