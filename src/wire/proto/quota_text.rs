//! The text of a quota's limits or statistics (`org.apache.zookeeper.StatsTrack`), for the server and the shell:
//! `count=N,bytes=M=;byteHardLimit=X;countHardLimit=Y`.

use std::fmt::Write;

/// The keys and values, in order. An empty value is -1; other values that are not numbers are skipped.
pub(crate) fn pairs(text: &str) -> impl Iterator<Item = (&str, i64)> {
    text.split([',', ';']).filter_map(|pair| {
        let mut parts = pair.split('=');
        let key = parts.next()?;
        let value = parts.next()?.trim();
        Some((key, if value.is_empty() { -1 } else { value.parse().ok()? }))
    })
}

pub(crate) fn format<'a>(count: i64, bytes: i64, others: impl IntoIterator<Item = (&'a str, i64)>) -> String {
    let mut text = format!("count={count},bytes={bytes}");

    // The extra `=` makes the parser of older ZooKeeper releases ignore the remaining keys.
    let mut separator = "=;";
    for (key, value) in others {
        let _ = write!(text, "{separator}{key}={value}");
        separator = ";";
    }
    text
}
