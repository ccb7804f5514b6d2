//! Recognizes requests that Java servers log and then crash on, in `org.apache.zookeeper.server.DataTree`. All members
//! crash, and again at every start when they replay the transaction. Oxkeeper rejects these requests, and does not
//! forward them to a Java leader.

use crate::wire::proto::path;

/// Whether Java servers crash when this node is deleted, explicitly or with its session. That happens for a limits node
/// whose quota path is blank. Java cuts off the length of `/zookeeper/quota` to get that path, even for nodes outside
/// that subtree (`Quotas.trimQuotaPath`, `PathTrie.deletePath`).
pub(super) fn is_fatal_to_delete(full: &str) -> bool {
    let Some((parent, path::QUOTA_LIMITS)) = path::split(full) else { return false };
    let mut top = parent.chars().skip(path::QUOTA.len());
    parent.starts_with(path::ZOOKEEPER) && top.all(|c| c == '/' || c <= ' ')
}

/// Whether Java servers crash when this node is created, or later because it exists. At startup, Java cuts the quota
/// path at the first `/zookeeper_limits` (`DataTree.traverseNode`).
pub(super) fn is_fatal_to_create(full: &str) -> bool {
    let is_limits = full.rsplit('/').next() == Some(path::QUOTA_LIMITS);
    let top = full.strip_prefix(path::QUOTA).and_then(|top| top.strip_prefix('/'));
    is_fatal_to_delete(full) || (is_limits && top.is_some_and(|top| top.starts_with(path::QUOTA_LIMITS)))
}

/// Whether setting this data on a quota's stats node makes Java servers crash at the next write below the quota. A
/// create with such data is safe, because the server overwrites the data at once.
pub(super) fn is_fatal_to_set(full: &str, data: Option<&[u8]>) -> bool {
    let below = full.strip_prefix(path::QUOTA).filter(|below| below.starts_with('/')).and_then(path::split);
    let is_counted = below.is_some_and(|(top, name)| !top.is_empty() && name == path::QUOTA_STATS);
    is_counted && !data.is_some_and(is_statistics)
}

/// Whether `org.apache.zookeeper.StatsTrack` can parse the text. Java's `split` drops trailing empty strings.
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
    fn a_limits_node_with_a_blank_quota_path_is_fatal() {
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

    /// The expected results are those of `new StatsTrack(text)`.
    #[test]
    fn statistics_are_parsed_as_in_java() {
        for good in ["", "count=1,bytes=2", "count=1,bytes=2=;a=3", "x=-1,;y=+1;", ",;", "a==b", "=5", "count=1="] {
            assert!(is_statistics(good.as_bytes()), "{good:?}");
        }
        for bad in ["x", "count=", "=", ",a=1", "a=1,b", "a= 1", "a=1.5", "a=9223372036854775808", "a=-"] {
            assert!(!is_statistics(bad.as_bytes()), "{bad:?}");
        }
    }
}
