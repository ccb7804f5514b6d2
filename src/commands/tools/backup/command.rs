//! `oxkeeper backup`: creates a backup or continues one, and with `--follow` keeps copying new transactions.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;

use super::copy::HistoryCopy;
use super::log_end::{committed_by, end_of};
use super::manifest::{Manifest, dirs_of};
use crate::commands::tools::output::{Failure, Output, print_diagnostic, rfc3339};
use crate::commands::tools::{in_use, parse_zxid, refuse_without_log, resolve_dirs};
use crate::disk::fs::FileStream;
use crate::disk::{
    Decompress, Dirs, Disk, EpochFile, FolderLock, NodeRefused, RealDisk, Restore, SnapshotName, SnapshotNode,
    StoreError, base_snapshot, looks_whole, read_epoch, read_snapshot, replace_small,
};
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Acl;
use crate::wire::proto::txn::{TxnDigest, TxnRecord};

/// The number of attempts beside a running server, which may purge files or write snapshots during the backup.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);
/// The marker file of an incomplete first backup. A run that finds it may discard the files and start again.
const UNFINISHED: &str = "unfinished-backup";

/// Arguments of `backup`.
#[derive(Debug, Args)]
pub struct Backup {
    /// The data directory of the server (dataDir), or its zoo.cfg. The server may be running.
    dir: PathBuf,
    /// A new directory, or an existing backup of the same server, which is then continued.
    backup: PathBuf,
    /// The directory of the transaction logs, if it is separate (dataLogDir).
    #[arg(long)]
    log_dir: Option<PathBuf>,
    /// The last transaction to copy, such as 0x1f or 31. Default: the last one in the log.
    #[arg(long, value_parser = parse_zxid)]
    zxid: Option<Zxid>,
    /// Ask this server (host:port) for the last committed transaction, and copy no further: a member of an ensemble
    /// logs transactions before they are committed, and may have to truncate them.
    #[arg(long, conflicts_with = "zxid")]
    server: Option<String>,
    /// Keep copying new transactions, until SIGINT or SIGTERM.
    #[arg(long, conflicts_with = "zxid")]
    follow: bool,
    /// Seconds between checks for new transactions with --follow.
    #[arg(long, default_value_t = 1.0, value_parser = seconds)]
    interval: f64,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

fn seconds(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(seconds) if (0.01..=86_400.0).contains(&seconds) => Ok(seconds),
        _ => Err("expected a number of seconds from 0.01 to 86400".into()),
    }
}

/// Creates or continues a backup. The exit code is 1 on a digest mismatch.
pub fn backup(args: &Backup, out: &mut Output) -> Result<u8, Failure> {
    let from = resolve_dirs(&args.dir, args.log_dir.as_deref())?;
    for dir in [&from.snapshots, &from.logs] {
        if !dir.is_dir() {
            return Err(Failure::new(format!("{}: there is no such directory", dir.display())));
        }
    }
    refuse_without_log(&args.dir, &from, args.log_dir.as_deref(), "--log-dir")?;
    let to = dirs_of(&args.backup);
    refuse_inside(&from, &args.backup)?;
    let held = in_use::evidence(&from);
    if let Some(sign) = &held {
        print_diagnostic(&format!("a server is using the directory ({sign}): its files are read while it writes"));
    }
    if Manifest::read(&args.backup)?.is_none() && !is_new(&args.backup)? {
        let why = "the directory is not empty and is not a backup: name a new directory";
        return Err(Failure::new(format!("{}: {why}", args.backup.display())));
    }
    to.open(&RealDisk, true)?;
    let _lock = FolderLock::take(&to)?;
    // Read the manifest again under the lock: another run may have just finished the backup.
    let mut copied = match &Manifest::read(&args.backup)? {
        Some(manifest) => resume(args, &from, &to, manifest)?,
        None => begin(args, &from, &to, if held.is_some() { ATTEMPTS } else { 1 })?,
    };
    copied.read_back()?;
    let manifest = write_manifest(&copied, &from, &args.backup)?;
    if is_unfinished(&to) {
        let path = to.snapshots.join(UNFINISHED);
        RealDisk.remove(&path).map_err(StoreError::io(&path, "remove the file"))?;
    }
    print_result(args, &manifest, copied.differences(), out)?;
    if args.follow {
        follow(args, &from, &mut copied, out)?;
    }
    Ok(u8::from(copied.replay.digest_mismatches > 0))
}

/// Rejects a backup within the server's data directories, where the server would find its files.
fn refuse_inside(from: &Dirs, backup: &Path) -> Result<(), Failure> {
    let Ok(backup) = backup.canonicalize() else { return Ok(()) };
    let own = [&from.snapshots, &from.logs].into_iter().filter_map(|dir| dir.canonicalize().ok());
    if own.into_iter().any(|dir| dir == backup.join("version-2") || backup.starts_with(&dir)) {
        return Err(Failure::new(format!(
            "{}: this is the server's own data directory: name another one",
            backup.display()
        )));
    }
    Ok(())
}

/// Whether the directory holds an incomplete first backup.
pub fn is_unfinished(backup: &Dirs) -> bool {
    backup.snapshots.join(UNFINISHED).is_file()
}

/// True if the directory is missing or empty, or holds only the remains of a failed backup.
fn is_new(dir: &Path) -> Result<bool, Failure> {
    let failed = |error: std::io::Error| Failure::new(format!("{}: cannot list the directory: {error}", dir.display()));
    if !dir.exists() || is_unfinished(&dirs_of(dir)) {
        return Ok(true);
    }
    for entry in std::fs::read_dir(dir).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let empty = path.is_dir() && std::fs::read_dir(&path).map_err(failed)?.next().is_none();
        if !(empty && path.file_name().is_some_and(|name| name == "version-2")) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The last transaction to copy.
fn target(args: &Backup, from: &Dirs) -> Result<Option<Zxid>, Failure> {
    let committed = args.server.as_deref().map(committed_by).transpose()?;
    let end = end_of(from)?.map(|end| end.zxid);
    let Some(requested) = args.zxid else {
        return Ok(match (end, committed) {
            (Some(end), Some(committed)) => Some(end.min(committed)),
            (end, committed) => end.or(committed),
        });
    };
    let newest = from.list_snapshots(&RealDisk)?.first().map(|name| name.zxid);
    match end.max(newest) {
        Some(last) if requested <= last => Ok(Some(requested)),
        last => Err(Failure::new(format!(
            "transaction {requested} is not in the data: the data ends with {}",
            last.unwrap_or_default()
        ))),
    }
}

fn begin(args: &Backup, from: &Dirs, to: &Dirs, attempts: u32) -> Result<HistoryCopy, Failure> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        discard(to);
        let marker = to.snapshots.join(UNFINISHED);
        replace_small(&RealDisk, &marker, b"").map_err(StoreError::io(&marker, "write the file"))?;
        let result = try_begin(args, from, to);
        match result {
            Ok(copied) => return Ok(copied),
            Err(failure) => {
                // Remove the partial files: the next run would mistake them for unrelated data.
                discard(to);
                if attempt == attempts {
                    return Err(failure);
                }
                tracing::debug!(why = failure.text, attempt, "the data directory changed during the backup; retrying");
                std::thread::sleep(PAUSE);
            }
        }
    }
}

/// Removes the files of an incomplete backup or restore, the marker last. The directories were empty before it.
pub fn discard(to: &Dirs) {
    for dir in [&to.snapshots, &to.logs] {
        let mut names = RealDisk.list(dir).unwrap_or_default();
        names.sort_by_key(|name| name == UNFINISHED);
        for name in names {
            // A cleanup error must not hide the failure that caused the cleanup.
            let _ = RealDisk.remove(&dir.join(name));
        }
    }
}

/// One attempt at a first backup. It chooses the snapshot before it finds the end of the logs, so that the logs cover
/// all changes in that fuzzy snapshot.
fn try_begin(args: &Backup, from: &Dirs, to: &Dirs) -> Result<HistoryCopy, Failure> {
    let (base, seen) = match args.zxid {
        Some(zxid) => (base_for(from, zxid)?, zxid),
        None => newest(from)?,
    };
    let end = target(args, from)?.unwrap_or(base.zxid).max(base.zxid);
    if seen > end {
        return Err(Failure::new(format!(
            "{}: {} holds changes up to {seen}, but the logs, as far as they are committed, end with {end}. Run \
             oxkeeper doctor",
            from.snapshots.display(),
            base.name
        )));
    }
    let mut copied = HistoryCopy::begin(&from.snapshots.join(&base.name), &base, to)?;
    copied.follow(from, end)?;
    if copied.zxid < end && args.zxid.is_none() {
        return Err(Failure::new(format!("the logs end with {}, but {end} was seen in them", copied.zxid)));
    }
    Ok(copied)
}

/// The newest snapshot from which replay reaches the state at `zxid`. It must contain no later change.
pub fn base_for(from: &Dirs, zxid: Zxid) -> Result<SnapshotName, Failure> {
    let snapshots = from.list_snapshots(&RealDisk)?;
    base_snapshot(&RealDisk, from, &snapshots, zxid).map_err(|why| {
        let oldest =
            snapshots.last().map_or_else(|| "there is none".to_owned(), |name| format!("the oldest is {}", name.name));
        Failure::new(format!("{}: no snapshot leads to {zxid}: {why} ({oldest})", from.snapshots.display()))
    })
}

/// The newest valid snapshot, and the zxid of the latest change in it.
pub fn newest(from: &Dirs) -> Result<(SnapshotName, Zxid), Failure> {
    for name in from.list_snapshots(&RealDisk)? {
        if !matches!(looks_whole(&RealDisk, from, &name), Ok(true)) {
            continue;
        }
        let Ok(file) = RealDisk.open(&from.snapshots.join(&name.name)) else { continue };
        let mut seen = Latest(name.zxid);
        let stream = Decompress::new(FileStream::new(Arc::new(file), 0), name.compression);
        if let Ok(summary) = read_snapshot(stream, name.zxid, &mut seen) {
            let ended = summary.seen().unwrap_or_default();
            return Ok((name, seen.0.max(ended)));
        }
    }
    Err(Failure::new(format!("{}: there is no valid snapshot to start from", from.snapshots.display())))
}

/// Finds the highest zxid among the znodes of a snapshot.
pub struct Latest(pub Zxid);

impl Restore for Latest {
    fn clear(&mut self) {}
    fn session(&mut self, _: i64, _: i32) {}
    fn acl(&mut self, _: i64, _: Vec<Acl>) {}
    fn node(&mut self, node: SnapshotNode<'_>) -> Result<(), NodeRefused> {
        if node.path != crate::wire::proto::path::CONFIG {
            self.0 = self.0.max(Zxid(node.stat.mzxid.max(node.stat.pzxid)));
        }
        Ok(())
    }
    fn snapshot_done(&mut self, _: Zxid, _: Option<(Zxid, TxnDigest)>, _: Option<Zxid>) {}
    fn replay(&mut self, _: &TxnRecord<'_>, _: &[u8]) {}
}

fn resume(args: &Backup, from: &Dirs, to: &Dirs, manifest: &Manifest) -> Result<HistoryCopy, Failure> {
    let mut copied = HistoryCopy::resume(to)?;
    let manifest_zxid = manifest.zxid()?;
    if copied.zxid < manifest_zxid {
        let why = "the backup is damaged: it ends before the transaction in its manifest";
        return Err(Failure::new(format!("{}: {why} ({} before {manifest_zxid})", args.backup.display(), copied.zxid)));
    }
    match target(args, from)? {
        Some(end) if end < copied.zxid => {
            print_diagnostic(&format!(
                "the backup already contains {}, which is later than {end}: nothing to copy",
                copied.zxid
            ));
        }
        Some(end) => drop(copied.follow(from, end)?),
        None => {}
    }
    Ok(copied)
}

fn write_manifest(copied: &HistoryCopy, from: &Dirs, backup: &Path) -> Result<Manifest, Failure> {
    let digest = copied.replay.tree.digest();
    let mut manifest =
        Manifest::new(copied.zxid, digest, copied.digest_proven(), copied.base.name.clone(), copied.nodes());
    manifest.last_time_ms = copied.time_ms;
    manifest.accepted_epoch = read_epoch(&RealDisk, from, EpochFile::Accepted)?;
    manifest.current_epoch = read_epoch(&RealDisk, from, EpochFile::Current)?;
    manifest.write(backup)?;
    Ok(manifest)
}

fn print_result(
    args: &Backup,
    manifest: &Manifest,
    differences: Option<String>,
    out: &mut Output,
) -> Result<(), Failure> {
    let backup = &args.backup;
    if args.json {
        let result = serde_json::json!({
            "backup": backup.to_string_lossy(), "zxid": manifest.zxid.to_string(), "nodes": manifest.nodes,
            "digest": manifest.digest, "digestProven": manifest.digest_proven, "differences": differences,
        });
        writeln!(out, "{result}")?;
        return out.flush();
    }
    let made = manifest.last_time_ms.map_or_else(String::new, |ms| format!(", written {}", rfc3339(ms)));
    let proof = match differences {
        Some(differences) => differences,
        None if manifest.digest_proven => "the server logged the same digest".into(),
        None => "the log has no digest to compare".into(),
    };
    writeln!(
        out,
        "{}: {} from {}{made}: {} nodes, digest {} ({proof})",
        backup.display(),
        manifest.zxid,
        manifest.snapshot,
        manifest.nodes,
        manifest.digest
    )?;
    out.flush()
}

/// Copies new transactions at each interval, until a signal arrives. The backup is consistent after each round.
fn follow(args: &Backup, from: &Dirs, copied: &mut HistoryCopy, out: &mut Output) -> Result<(), Failure> {
    let stop = on_signal()?;
    let interval = Duration::from_secs_f64(args.interval);
    let (mut manifest, mut last_error) = (None, String::new());
    while !stop.load(Ordering::Relaxed) {
        std::thread::sleep(interval);
        let end = match target(args, from) {
            Ok(Some(end)) => end,
            Ok(None) => continue,
            // The server may be restarting or purging. Retry, and do not repeat the same message.
            Err(failure) => {
                if failure.text != last_error {
                    print_diagnostic(&failure.text);
                    last_error = failure.text;
                }
                continue;
            }
        };
        if copied.follow(from, end)? > 0 {
            manifest = Some(write_manifest(copied, from, &args.backup)?);
        }
    }
    match manifest {
        Some(manifest) => print_result(args, &manifest, copied.differences(), out),
        None => Ok(()),
    }
}

/// Becomes true at SIGINT or SIGTERM.
fn on_signal() -> Result<Arc<AtomicBool>, Failure> {
    use tokio::signal::unix::{SignalKind, signal};
    let failed = |error: std::io::Error| Failure::new(format!("cannot wait for signals: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().map_err(failed)?;
    let (mut terminate, mut interrupt) = {
        let _inside = runtime.enter();
        (signal(SignalKind::terminate()).map_err(failed)?, signal(SignalKind::interrupt()).map_err(failed)?)
    };
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = stop.clone();
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        });
        stopped.store(true, Ordering::Relaxed);
    });
    Ok(stop)
}
