//! Reads the transaction logs of a data directory or a backup once, and finds the znodes that each transaction changed.
//! It holds one record at a time, changes no file, and may run beside a server. Must not depend on the client.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::commands::tools::backup::{ExpectedSnapshots, end_of};
use crate::commands::tools::output::{Failure, bar, parse_time};
use crate::commands::tools::{installation, path_exists, refuse_without_log, resolve_dirs};
use crate::disk::{Dirs, LogReader, ReadOptions, RealDisk, StoreError};
use crate::wire::proto::txn::{Txn, TxnRecord};
use crate::wire::proto::{OpCode, Zxid, path};

/// Transactions between two updates of the progress bar.
const PROGRESS_INTERVAL: u64 = 4096;

/// The arguments that `history` and `undelete` share.
#[derive(Debug, Args)]
#[command(about = None, long_about = None)]
pub(super) struct Source {
    /// The znode, such as /app.
    #[arg(value_parser = parse_path)]
    pub path: String,
    /// A data directory, a backup, or a zoo.cfg. The server may be running [default: the installed zoo.cfg]
    #[arg(value_parser = installation::parse_path)]
    source: Option<PathBuf>,
    /// The directory of the transaction logs, if it is separate (dataLogDir).
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
}

impl Source {
    pub(super) fn dirs(&self) -> Result<Dirs, Failure> {
        let installed = || Some(installation::default_config()).filter(|file| file.is_file());
        let source = self.source.clone().or_else(installed).ok_or_else(|| {
            Failure::new(
                "there is no /etc/zookeeper/zoo.cfg: name a data directory, a backup or a zoo.cfg after the znode",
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

/// Whether `path` is `top` or below it. The root may be written as "/" or as "".
pub(super) fn is_within(path: &str, top: &str) -> bool {
    path.strip_prefix(top.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The operations of a transaction that change one znode each, with their paths. A failed multi has none.
pub(super) fn operations<'r>(record: &'r TxnRecord<'r>) -> impl Iterator<Item = (&'r str, OpCode, &'r Txn<'r>)> {
    let parts = match &record.txn {
        Txn::Multi(parts) if !parts.iter().any(|(_, part)| matches!(part, Txn::Error { .. })) => parts.as_slice(),
        _ => &[],
    };
    let all = parts.iter().map(|(op, part)| (*op, part)).chain([(OpCode(record.header.op), &record.txn)]);
    all.filter_map(|(op, txn)| match txn {
        Txn::Create(create) => Some((create.path.as_deref()?, op, txn)),
        Txn::Delete { path } | Txn::SetData { path, .. } | Txn::SetAcl { path, .. } => {
            Some((path.as_deref()?, op, txn))
        }
        _ => None,
    })
}

/// The summary of a scan.
#[derive(Default)]
pub(super) struct Scanned {
    pub transactions: u64,
    /// The zxid and the time of the first transaction.
    pub first: Option<(Zxid, i64)>,
    /// The zxid and the time of the last transaction.
    pub last: Option<(Zxid, i64)>,
    /// Where transactions are missing or damaged.
    pub gaps: Vec<String>,
}

/// Visits the transactions after `after`, or all of them, up to `until` or to the end that the logs have now. The scan
/// continues after a gap, and reports it.
pub(super) fn scan(
    dirs: &Dirs,
    (after, until): (Option<Zxid>, Option<Zxid>),
    mut visit: impl FnMut(&TxnRecord) -> Result<(), Failure>,
) -> Result<Scanned, Failure> {
    // Stopping at the last complete record keeps the reader away from where a server writes. If the last log is
    // damaged, the reader reports that.
    let until = until.or_else(|| end_of(dirs).ok().flatten().map(|end| end.zxid));
    let logs = dirs.list_logs(&RealDisk)?;
    let after = after.or_else(|| logs.first().map(|log| Zxid(log.zxid.0.saturating_sub(1)))).unwrap_or(Zxid::ZERO);
    let options = ReadOptions { accept_damage: true, ..ReadOptions::default() };
    let mut reader = LogReader::open(&RealDisk, dirs, after.next(), Some(after), options)?;
    let newest = until.unwrap_or(Zxid(i64::MAX));
    let mut snapshots = ExpectedSnapshots::within(dirs, after, newest)?;

    let sizes: Vec<u64> =
        logs.iter().map(|log| dirs.logs.join(&log.name).metadata().map_or(0, |file| file.len())).collect();
    let progress = bar("reading", sizes.iter().sum());
    let (mut scanned, mut previous) = (Scanned::default(), after);
    while previous < newest {
        let Some(record) = reader.next_record()?.filter(|record| record.zxid <= newest) else { break };
        let (zxid, offset) = (record.zxid, record.offset);
        // The zxids alone do not show a gap before the first transaction of an epoch.
        if let Some(snapshot) = snapshots.skipped_before(zxid) {
            if zxid.follows(previous) {
                scanned
                    .gaps
                    .push(format!("a SNAP sync or a restore replaced the transactions from {previous} to {snapshot}"));
            }
            snapshots = ExpectedSnapshots::within(dirs, zxid, newest)?;
        }
        let txn = match record.decode() {
            Ok(txn) => txn,
            Err(why) => {
                let path = reader.path().unwrap_or(&dirs.logs).to_owned();
                return Err(StoreError::undecodable(path, offset, zxid, why).into());
            }
        };
        visit(&txn)?;
        scanned.last = Some((zxid, txn.header.time_ms));
        scanned.first = scanned.first.or(scanned.last);
        scanned.transactions += 1;
        previous = zxid;
        if scanned.transactions.is_multiple_of(PROGRESS_INTERVAL) {
            let finished = logs.iter().filter(|log| log.zxid <= zxid).count().saturating_sub(1);
            progress.set_position(sizes[..finished].iter().sum::<u64>() + offset);
        }
    }
    progress.finish_and_clear();
    let damaged = reader.ends().iter().filter(|end| !end.unsynced);
    scanned.gaps.extend(damaged.map(|end| format!("{}: offset {}: {}", end.path.display(), end.offset, end.what)));
    Ok(scanned)
}
