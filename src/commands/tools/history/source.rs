//! The arguments that `history` and `undelete` share. Must not depend on the client.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::commands::tools::output::{Failure, parse_time};
use crate::commands::tools::{installation, path_exists, refuse_without_log, resolve_dirs};
use crate::disk::Dirs;
use crate::wire::proto::path;

/// The arguments that `history` and `undelete` share.
#[derive(Debug, Args)]
#[command(about = None, long_about = None)]
pub(super) struct Source {
    /// The znode, such as /app.
    #[arg(value_parser = parse_path)]
    pub path: String,
    /// A data directory, a backup, or a zoo.cfg. The server may be running [default: the installed zoo.cfg, or ./data]
    #[arg(value_parser = installation::parse_path)]
    source: Option<PathBuf>,
    /// The directory of the transaction logs, if it is separate (dataLogDir).
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
}

impl Source {
    pub(super) fn dirs(&self) -> Result<Dirs, Failure> {
        let installed = || Some(installation::default_source()).filter(|source| source.exists());
        let source = self.source.clone().or_else(installed).ok_or_else(|| {
            Failure::new(
                "there is no /etc/zookeeper/zoo.cfg and no ./data: name a data directory, a backup or a zoo.cfg after the znode",
            )
        })?;
        let dirs = resolve_dirs(&source, self.log_dir.as_deref())?;
        for dir in [&dirs.snapshots, &dirs.logs] {
            if !path_exists(dir)? {
                let hint =
                    if Path::new(&self.path).exists() { ". The znode comes first, then the directory" } else { "" };
                return Err(Failure::new(format!(
                    "{}: there is neither a data directory nor a backup{hint}",
                    dir.display()
                )));
            }
        }
        if !source.join("backup.json").is_file() {
            refuse_without_log(&source, &dirs, self.log_dir.as_deref(), "--log-dir")?;
        }
        Ok(dirs)
    }
}

pub(super) fn parse_path(text: &str) -> Result<String, String> {
    match path::is_valid(text) {
        true => Ok(text.to_owned()),
        false => Err("expected the absolute path of a znode, such as /app, without a trailing slash".into()),
    }
}

/// An absolute time as [`parse_time`] reads it, or a time ago: `90s`, `15m`, `2h`, `1d`.
pub(super) fn parse_moment(text: &str) -> Result<i64, String> {
    let units = [('s', 1_000), ('m', 60_000), ('h', 3_600_000), ('d', 86_400_000)];
    let ago_ms =
        units.into_iter().find_map(|(unit, ms)| Some(i64::from(text.strip_suffix(unit)?.parse::<u32>().ok()?) * ms));
    match ago_ms {
        Some(ago_ms) => Ok(jiff::Timestamp::now().as_millisecond() - ago_ms),
        None => parse_time(text).map_err(|why| format!("{why}, or a time ago (90s, 15m, 2h, 1d)")),
    }
}

/// The start of a period: a moment, or a date with an optional time in UTC, as `history` prints them.
pub(super) fn parse_since(text: &str) -> Result<i64, String> {
    parse_bound(text, ["T00:00:00Z", ":00Z", "Z"])
}

/// Like [`parse_since`], but the period includes the whole day, minute or second that is named.
pub(super) fn parse_until(text: &str) -> Result<i64, String> {
    parse_bound(text, ["T23:59:59.999Z", ":59.999Z", ".999Z"])
}

fn parse_bound(text: &str, endings: [&str; 3]) -> Result<i64, String> {
    let completed = || endings.iter().find_map(|ending| parse_time(&format!("{text}{ending}")).ok());
    parse_moment(text).or_else(|why| completed().ok_or_else(|| format!("{why}, or a date (2026-11-22)")))
}

/// Whether `path` is `top` or below it. The root may be written as "/" or as "".
pub(super) fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_may_be_named_by_dates() {
        for (text, since, until) in [
            ("1970-01-02", 86_400_000, 172_799_999),
            ("1970-01-01 00:01", 60_000, 119_999),
            ("1970-01-01T00:00:01", 1_000, 1_999),
            ("1970-01-01T00:00:01Z", 1_000, 1_000),
        ] {
            assert_eq!([parse_since(text), parse_until(text)], [Ok(since), Ok(until)], "{text}");
        }
        for bad in ["1970-02-30", "1970-01-01T00:01+02:00", "today"] {
            assert!(parse_since(bad).is_err(), "{bad}");
        }
    }
}
