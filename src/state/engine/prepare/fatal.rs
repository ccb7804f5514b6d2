//! What servers of the original log for a client and then die of, in `org.apache.zookeeper.server.DataTree`: all of them, and
//! again at each start, when they replay it. It is refused here, and kept from a leader of theirs.

use crate::wire::proto::path;

/// Whether they die when this node is deleted, or goes with its session: the limits of a quota whose subtree has no name. They look for
/// it where it would stand in a path below `/zookeeper/quota`, also elsewhere (`Quotas.trimQuotaPath`, `PathTrie.deletePath`).
pub(super) fn is_fatal_to_delete(full: &str) -> bool {
    let Some((parent, path::QUOTA_LIMITS)) = path::split(full) else { return false };
    let mut top = parent.chars().skip(path::QUOTA.len());
    parent.starts_with(path::ZOOKEEPER) && top.all(|c| c == '/' || c <= ' ')
}

/// Whether they die when this node is created, or later because of it. A start takes the name of the subtree to end where the first
/// `/zookeeper_limits` does (`DataTree.traverseNode`).
pub(super) fn is_fatal_to_create(full: &str) -> bool {
    let is_limits = full.rsplit('/').next() == Some(path::QUOTA_LIMITS);
    let top = full.strip_prefix(path::QUOTA).and_then(|top| top.strip_prefix('/'));
    is_fatal_to_delete(full) || is_limits && top.is_some_and(|top| top.starts_with(path::QUOTA_LIMITS))
}

/// Whether they die when the next change of a subtree is counted, because the statistics of its quota have this text. Created with it,
/// the node gets another one at once.
pub(super) fn is_fatal_to_set(full: &str, data: Option<&[u8]>) -> bool {
    let below = full.strip_prefix(path::QUOTA).filter(|below| below.starts_with('/')).and_then(path::split);
    let is_counted = below.is_some_and(|(top, name)| !top.is_empty() && name == path::QUOTA_STATS);
    is_counted && !data.is_some_and(is_statistics)
}

/// Whether `org.apache.zookeeper.StatsTrack` can read it. Java's `split` forgets what is empty at the end.
pub(super) fn is_statistics(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text);
    let is_pair = |pair: &str| {
        let value = pair.trim_end_matches('=').split('=').nth(1);
        value.is_some_and(|value| value.is_empty() || value.parse::<i64>().is_ok())
    };
    let text = text.trim_end_matches([',', ';']);
    !text.starts_with([',', ';']) && text.split([',', ';']).filter(|pair| !pair.is_empty()).all(is_pair)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_without_the_name_of_a_subtree_are_fatal_wherever_the_original_looks_for_it() {
        for (parent, created, deleted) in [
            ("/zookeeper", true, true),
            ("/zookeeper/quota", true, true),
            ("/zookeeper/quota/ ", true, true),
            ("/zookeeper/abcde/ / ", true, true),
            ("/zookeeperäöü", true, true),
            ("/zookeeper/quota/zookeeper_limits.old/a", true, false),
            ("/zookeeper/quota/a", false, false),
            ("/zookeeper/quota/a/zookeeper_limits.old", false, false),
            ("/zookeeper/other", true, true),
            ("/zookeeper/config", false, false),
            ("", false, false),
            ("/zoo", false, false),
        ] {
            let limits = format!("{parent}/zookeeper_limits");
            assert_eq!((is_fatal_to_create(&limits), is_fatal_to_delete(&limits)), (created, deleted), "{parent:?}");
            assert!(!is_fatal_to_create(&format!("{parent}/x")));
        }
    }

    /// As `new StatsTrack(text)` answers.
    #[test]
    fn statistics_are_read_as_the_original_reads_them() {
        for good in ["", "count=1,bytes=2", "count=1,bytes=2=;a=3", "x=-1,;y=+1;", ",;", "a==b", "=5", "count=1="] {
            assert!(is_statistics(good.as_bytes()), "{good:?}");
        }
        for bad in ["x", "count=", "=", ",a=1", "a=1,b", "a= 1", "a=1.5", "a=9223372036854775808", "a=-"] {
            assert!(!is_statistics(bad.as_bytes()), "{bad:?}");
        }
    }
}
