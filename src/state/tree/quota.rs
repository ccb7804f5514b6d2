//! Quotas: the text of limits and statistics, and which prefix a path counts for
//! (`org.apache.zookeeper.StatsTrack`, `org.apache.zookeeper.common.PathTrie`).

use super::node::{Node, NodeId, Pages};
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::hash::{BuildHasher, Hasher};

/// Limits, or statistics, of a subtree; -1 is unset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// Nodes, the top one included.
    pub count: i64,
    /// Bytes of data.
    pub bytes: i64,
    /// Nodes that may never be exceeded.
    pub count_hard_limit: i64,
    /// Bytes that may never be exceeded.
    pub byte_hard_limit: i64,
}

impl Quota {
    /// Nothing limited.
    pub const UNSET: Quota = Quota { count: -1, bytes: -1, count_hard_limit: -1, byte_hard_limit: -1 };

    /// Reads `count=N,bytes=M=;byteHardLimit=X;countHardLimit=Y`; what is missing or malformed is unset.
    pub fn parse(text: &[u8]) -> Quota {
        let mut quota = Quota::UNSET;
        for word in String::from_utf8_lossy(text).split([',', ';']) {
            let mut parts = word.split('=');
            let (Some(key), Some(value)) = (parts.next(), parts.next()) else { continue };
            let Ok(value) = value.trim().parse() else { continue };
            match key {
                "count" => quota.count = value,
                "bytes" => quota.bytes = value,
                "countHardLimit" => quota.count_hard_limit = value,
                "byteHardLimit" => quota.byte_hard_limit = value,
                _ => {}
            }
        }
        quota
    }

    /// The text of the original, its stray `=` included.
    pub fn text(&self) -> String {
        let mut text = format!("count={},bytes={}", self.count, self.bytes);
        if self.byte_hard_limit > -1 || self.count_hard_limit > -1 {
            let _ = write!(text, "=;byteHardLimit={};countHardLimit={}", self.byte_hard_limit, self.count_hard_limit);
        }
        text
    }
}

/// The text of statistics after a change of so many nodes and bytes. The original keeps whatever else the text holds, sorted by its
/// names; of several values for one, the last counts.
pub(super) fn counted(text: &[u8], count: i64, bytes: i64) -> String {
    let text = String::from_utf8_lossy(text);
    let pairs = text.split([',', ';']).filter_map(|word| {
        let mut parts = word.split('=');
        let (key, value) = (parts.next()?, parts.next()?.trim());
        Some((key, if value.is_empty() { -1 } else { value.parse().ok()? }))
    });
    let mut rest: BTreeMap<&str, i64> = pairs.collect();
    let mut moved = |key, by| rest.remove(key).unwrap_or(-1).wrapping_add(by);
    let mut counted = format!("count={},bytes={}", moved("count", count), moved("bytes", bytes));
    let mut separator = "=;";
    for (key, value) in rest {
        let _ = write!(counted, "{separator}{key}={value}");
        separator = ";";
    }
    counted
}

/// The limit that a change would break.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exceeded {
    /// Subtree with the quota.
    pub prefix: String,
    /// `count` or `bytes`.
    pub what: &'static str,
    /// True when the change must be refused, false when it is only worth a warning.
    pub hard: bool,
    /// What there would be.
    pub value: i64,
    /// What is allowed.
    pub limit: i64,
}

/// What a subtree holds: its nodes, the top one included, and their bytes of data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Held {
    pub nodes: i64,
    pub bytes: i64,
}

impl Held {
    pub(super) fn by(node: &Node) -> Held {
        Held { nodes: 1, bytes: node.data_len() as i64 }
    }

    fn add(&mut self, other: Held) {
        self.nodes += other.nodes;
        self.bytes += other.bytes;
    }
}

/// Nodes of a subtree up to which it is counted anew each time.
const SMALL: i64 = 1_000;

/// Subtrees with a quota and what they hold.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    prefixes: HashTable<(u64, Box<str>)>,
    seed: DefaultHashBuilder,
    /// Of the large subtrees that were counted once.
    held: HashMap<NodeId, Held>,
}

impl Quotas {
    pub(super) fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }

    pub(super) fn register(&mut self, prefix: &str) {
        if let Some((_, hash)) = self.prefixes_with_hashes(prefix).last()
            && self.find(prefix, hash).is_none()
        {
            self.prefixes.insert_unique(hash, (hash, prefix.into()), |(hash, _)| *hash);
        }
    }

    pub(super) fn unregister(&mut self, prefix: &str) {
        if let Some((_, hash)) = self.prefixes_with_hashes(prefix).last()
            && let Ok(entry) = self.prefixes.find_entry(hash, |(_, other)| **other == *prefix)
        {
            entry.remove();
        }
    }

    /// The longest registered prefix of `path`, itself included.
    pub(super) fn prefix_of<'p>(&self, path: &'p str) -> Option<&'p str> {
        if self.is_empty() {
            return None;
        }
        let prefixes = self.prefixes_with_hashes(path);
        prefixes.filter(|(prefix, hash)| self.find(prefix, *hash).is_some()).last().map(|(prefix, _)| prefix)
    }

    fn find(&self, prefix: &str, hash: u64) -> Option<&(u64, Box<str>)> {
        self.prefixes.find(hash, |(_, other)| **other == *prefix)
    }

    /// From the shortest to the path itself; the root is none. Each hash goes on from the one before, since a client decides how deep a
    /// path is.
    fn prefixes_with_hashes<'p>(&self, path: &'p str) -> impl Iterator<Item = (&'p str, u64)> {
        let mut hasher = self.seed.build_hasher();
        let names =
            path.strip_prefix('/').filter(|names| !names.is_empty()).into_iter().flat_map(|names| names.split('/'));
        names.scan(0, move |end, name| {
            hasher.write(name.as_bytes());
            hasher.write_u8(b'/');
            *end += 1 + name.len();
            Some((&path[..*end], hasher.finish()))
        })
    }

    /// Counts a subtree. Any client may want that, thousands of times with one request, so a node is counted about once: what large
    /// subtrees hold is remembered, also of those in this one.
    pub(super) fn count(&mut self, pages: &Pages, top: NodeId) -> Held {
        if let Some(held) = self.held.get(&top) {
            return *held;
        }
        // Its children that are counted already, and what it holds with them. A client decides how deep the tree is.
        let mut at = (top, 0, Held::by(pages.get(top)));
        let mut above = Vec::new();
        loop {
            let (id, counted, held) = &mut at;
            if let Some(child) = pages.get(*id).children().get(*counted) {
                *counted += 1;
                match self.held.get(child) {
                    Some(known) => held.add(*known),
                    None => above.push(std::mem::replace(&mut at, (*child, 0, Held::by(pages.get(*child))))),
                }
                continue;
            }
            let (id, _, held) = at;
            if held.nodes > SMALL {
                self.held.insert(id, held);
            }
            let Some(parent) = above.pop() else { return held };
            at = parent;
            at.2.add(held);
        }
    }

    /// A node holds so much more, and so do those above it.
    pub(super) fn grown(&mut self, pages: &Pages, mut id: NodeId, by: Held) {
        while !self.held.is_empty() && id != NodeId::NONE {
            if let Some(held) = self.held.get_mut(&id) {
                held.add(by);
            }
            id = pages.get(id).parent;
        }
    }

    /// A node without children goes.
    pub(super) fn removed(&mut self, pages: &Pages, id: NodeId) {
        let Held { nodes, bytes } = Held::by(pages.get(id));
        self.grown(pages, id, Held { nodes: -nodes, bytes: -bytes });
        self.held.remove(&id);
    }

    pub(super) fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(|(_, prefix)| &**prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_back_with_the_stray_equals_sign() {
        let quota = Quota { count: 3, bytes: 5, count_hard_limit: 10, byte_hard_limit: -1 };
        assert_eq!(quota.text(), "count=3,bytes=5=;byteHardLimit=-1;countHardLimit=10");
        assert_eq!(Quota::parse(quota.text().as_bytes()), quota);
        assert_eq!(Quota { count_hard_limit: -1, ..quota }.text(), "count=3,bytes=5");
    }

    #[test]
    fn statistics_keep_what_else_their_text_holds() {
        assert_eq!(counted(b"count=3,bytes=5", 1, 2), "count=4,bytes=7");
        assert_eq!(counted(b"countHardLimit=3", 1, 2), "count=0,bytes=1=;countHardLimit=3");
        assert_eq!(
            counted(b"count=3,bytes=5=;byteHardLimit=-1;countHardLimit=-1", 0, 1),
            "count=3,bytes=6=;byteHardLimit=-1;countHardLimit=-1"
        );
        assert_eq!(counted(b" count=3,bytes=5,x=7", 1, 2), "count=0,bytes=7=; count=3;x=7");
        assert_eq!(
            counted(b"y=1,x==5,bytes=9223372036854775807,y=2", 1, 1),
            "count=0,bytes=-9223372036854775808=;x=-1;y=2"
        );
    }

    #[test]
    fn the_longest_prefix_counts_by_component() {
        let mut quotas = Quotas::default();
        quotas.register("/a");
        quotas.register("/a/b");
        assert_eq!(quotas.prefix_of("/a/b/c"), Some("/a/b"));
        assert_eq!(quotas.prefix_of("/a/bc"), Some("/a"));
        assert_eq!(quotas.prefix_of("/ab"), None);
        quotas.register("/a/b");
        quotas.unregister("/a/b");
        quotas.unregister("/a/c");
        quotas.register("/");
        assert_eq!((quotas.prefix_of("/a/b/c"), quotas.prefix_of("/")), (Some("/a"), None));
        assert_eq!(quotas.prefixes().collect::<Vec<_>>(), ["/a"]);
    }

    /// A path of 1 MB has half a million prefixes: to hash each of them from its start would take minutes.
    #[test]
    fn the_prefix_of_a_deep_path_is_found_at_once() {
        let mut quotas = Quotas::default();
        quotas.register("/a/a/a");
        assert_eq!(quotas.prefix_of(&"/a".repeat(500_000)), Some("/a/a/a"));
    }
}
