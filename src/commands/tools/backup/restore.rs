//! `oxkeeper restore`: creates a data directory from a backup, up to its end, a zxid or a point in time.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;

use super::command::{discard, is_unfinished, newest};
use super::copy::HistoryCopy;
use super::destination::Destination;
use super::log_end::end_of_live_copy;
use super::manifest::Manifest;
use super::replaced::Replaced;
use crate::commands::tools::installation::{default_source, is_quick_start, load_config, names_config, parse_path};
use crate::commands::tools::output::{Failure, Output, print_diagnostic};
use crate::commands::tools::time::{self, Moment, rfc3339};
use crate::commands::tools::timeline::{Timeline, base_for, last_zxid};
use crate::commands::tools::{
    OWNERS, configured_dirs, new_dirs, parse_zxid, refuse_without_log, resolve_dirs, settings,
};
use crate::config::{Config, SystemProperties};
use crate::disk::fs::FileStream;
use crate::disk::owner;
use crate::disk::procedures::disaster_recovery::{ChosenCopy, aside_at, write_tree};
use crate::disk::restore_placeholder::refuse_unfinished;
use crate::disk::{
    Compression, Decompress, Dirs, Disk, DiskFile, EpochFile, Privacy, RealDisk, SnapshotName, StoreError, WATERMARK,
    folder_of, read_epoch, read_snapshot, write_epoch,
};
use crate::os::memory;
use crate::state::engine::Replay;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// Arguments of `restore`.
#[derive(Debug, Args)]
#[command(after_help = time::HELP)]
pub(crate) struct RestoreArgs {
    /// A backup, a data directory, a zoo.cfg that names one, or a single snapshot from the admin server.
    backup: PathBuf,
    /// The data directory to create (dataDir), or a zoo.cfg that names dataDir and dataLogDir. They must not contain
    /// data, except with --replace. A directory gets an exact copy. With the zoo.cfg of a standalone server, the sessions
    /// end. That of a member needs --replace or --new-ensemble.
    /// Default: the installed zoo.cfg, or ./data.
    #[arg(default_value_os_t = default_source(), hide_default_value = true, value_parser = parse_path)]
    dir: PathBuf,
    /// The directory for the restored transaction logs, if it is separate (dataLogDir).
    #[arg(long)]
    log_dir: Option<PathBuf>,
    /// The directory of the transaction logs of the source, if it is separate (its dataLogDir).
    #[arg(long)]
    from_log_dir: Option<PathBuf>,
    /// The last transaction to restore, such as 0x1f or 31, or the one before it if this zxid does not exist. Default:
    /// all transactions.
    #[arg(long, value_parser = parse_zxid)]
    zxid: Option<Zxid>,
    /// Leave out transactions after this time.
    #[arg(long, value_parser = Moment::parse, conflicts_with = "zxid")]
    time: Option<Moment>,
    /// Start a new ensemble from this data: reset the epochs to that of the last transaction. Restore the same data on
    /// every member. The sessions end, with their ephemeral znodes.
    #[arg(long)]
    new_ensemble: bool,
    /// Replace the data of a whole ensemble, or of a standalone server. Stop all members, and run this on one with its
    /// zoo.cfg as DIR. The others take the restored data when they start. All keep their old files. The sessions
    /// end, with their ephemeral znodes.
    #[arg(long, conflicts_with_all = ["new_ensemble", "log_dir"])]
    replace: bool,
    /// Restore a single snapshot although it holds parts of transactions.
    #[arg(long)]
    accept_torn: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Runs the command. The exit code is also 1 if it has filled an empty directory with files that a server refuses.
pub(crate) fn restore(args: &RestoreArgs, out: &mut Output) -> Result<u8, Failure> {
    let time_ms = args.time.as_ref().map(Moment::point_ms).transpose()?;
    let (data_dir, log_dir) =
        if names_config(&args.dir) { configured_dirs(&args.dir)? } else { (args.dir.clone(), None) };
    let to = Dirs::new(&data_dir, args.log_dir.as_deref().or(log_dir.as_deref()));
    let replaced = args.replace.then(|| config_to_replace(&args.dir)).transpose()?;
    let config = Some(args.dir.as_path()).filter(|dir| names_config(dir));
    if let Some(file) = config
        && !args.replace
        && !args.new_ensemble
    {
        refuse_member(file)?;
    }
    if config.is_some() && !to.snapshots.exists() {
        new_dirs::provide(&data_dir, &folder_of(&to.logs), config, config)?;
        owner::act_for_owners(&to);
    }
    // Reading a large source takes long, so servers are kept out first.
    let destination = Destination::claim(&to, args.replace)?;
    let source = match single_snapshot(args).and_then(|single| single.map_or_else(|| source(args, time_ms, &to), Ok)) {
        Ok(source) => source,
        Err(failure) => {
            destination.release();
            return Err(failure);
        }
    };
    let privacy = Privacy::of_data(&source.from).and(Privacy::of(&source.snapshot));
    let wall_ms = jiff::Timestamp::now().as_millisecond();
    let restored = match &replaced {
        Some(config) => destination.replace(privacy, &aside_at(wall_ms), |staging| {
            let old = Replaced::examine(config, &to)?;
            let restored = stage(args, &source, staging, Some(&old))?;
            old.record_choice(staging, restored.zxid, wall_ms)?;
            Ok((restored.last, restored))
        })?,
        None => {
            let staged = destination.prepare(privacy).and_then(|()| stage(args, &source, &destination.staging, None));
            staged.and_then(|restored| destination.commit(privacy).map(|()| restored)).map_err(|failure| {
                discard(&destination.staging);
                Failure::new(format!("{}\nNo server starts on {to} until a restore has finished there", failure.text))
            })?
        }
    };
    let aside = Some(to.snapshots.join(aside_at(wall_ms))).filter(|aside| aside.is_dir());
    let logs_aside = Some(to.logs.join(aside_at(wall_ms))).filter(|aside| to.logs != to.snapshots && aside.is_dir());
    let made = restored.time_ms.map_or_else(String::new, |ms| format!(", written {}", rfc3339(ms)));
    let Restored { zxid, nodes, digest, .. } = restored;
    if args.json {
        let result = serde_json::json!({
            "dataDir": data_dir.to_string_lossy(), "zxid": zxid.to_string(), "nodes": nodes,
            "digest": format!("{digest:#x}"), "differences": restored.differences,
            "setAsideIn": aside.as_ref().map(|aside| aside.to_string_lossy()),
            "logsSetAsideIn": logs_aside.as_ref().map(|aside| aside.to_string_lossy()),
        });
        writeln!(out, "{result}")?;
    } else {
        writeln!(out, "{}: {zxid}{made}: {nodes} nodes, digest {digest:#x}", data_dir.display())?;
    }
    out.flush()?;
    if let Some(differences) = &restored.differences {
        print_diagnostic(differences);
    }
    if restored.ends_sessions {
        print_diagnostic("All sessions have ended, with their ephemeral znodes: clients must open new ones");
    }
    if restored.last > zxid {
        print_diagnostic(&format!("Zxids continue after {}, above those of the old files", restored.last));
    }
    let has_record = source.manifest.is_some() || ChosenCopy::read(&RealDisk, &source.from.snapshots).is_some();
    if args.backup.is_dir() && !has_record && !source.from.logs.join(WATERMARK).is_file() {
        print_diagnostic(&format!(
            "{} has no backup.json or other record of its last zxid, which is normal for the data of a Java server. \
             Missing transactions at its end cannot be detected, so check that {zxid} is the one that you expect",
            args.backup.display()
        ));
    }
    if let Some(aside) = aside {
        print_diagnostic(&format!("The old files are in {}", aside.display()));
    }
    if let Some(aside) = logs_aside {
        print_diagnostic(&format!("The old transaction logs are in {}", aside.display()));
    }
    if let Some(config) = replaced {
        if config.is_quorum() {
            print_diagnostic(
                "All other members must be stopped: one that serves after this command cancels it. Start this member, \
                 and the others once it answers: they take its data. Members that run Apache ZooKeeper or an earlier \
                 release need `oxkeeper recover --rejoin --yes` with their zoo.cfg first",
            );
        }
    } else if args.new_ensemble {
        print_diagnostic(&format!("Copy {to} onto every member of the new ensemble before the first of them starts"));
    } else if read_epoch(&RealDisk, &to, EpochFile::Current)?.is_some() {
        print_diagnostic(
            "This is the data of a member of an ensemble. If the other members have later data, do not start it with \
             them: run `oxkeeper recover --rejoin --yes` with its zoo.cfg first. If all members have lost their data, \
             use --replace on one member, or --new-ensemble on each",
        );
    }
    Ok(u8::from(restored.has_diverged && !args.replace))
}

/// One member cannot end sessions by itself, and with an exact copy it would let their clients resume them.
fn refuse_member(file: &Path) -> Result<(), Failure> {
    let lists_servers = |key: &str| key.starts_with("server.") || key == "dynamicConfigFile";
    let is_member = match load_config(file, &SystemProperties::default()) {
        Ok(config) => config.is_quorum(),
        // A member's configuration cannot be loaded before its myid exists.
        Err(_) => settings(file)?.entries.iter().any(|entry| lists_servers(&entry.key)),
    };
    if !is_member {
        return Ok(());
    }

    Err(Failure::new(format!(
        "{}: this is the configuration of a member of an ensemble. To replace the data of all members, stop them and add \
         --replace on one, or --new-ensemble on each. To repair only this member, run `oxkeeper recover --rejoin --yes` \
         with its zoo.cfg. Nothing was changed",
        file.display()
    )))
}

/// The configuration of the server whose data `--replace` replaces. A member must be able to pass the data on.
fn config_to_replace(file: &Path) -> Result<Config, Failure> {
    let refusal = |why: &str| Failure::new(format!("{}: {why}. Nothing was changed", file.display()));
    if !file.is_file() && !is_quick_start(file) {
        return Err(refusal("with --replace, name the server's zoo.cfg"));
    }
    let config = load_config(file, &SystemProperties::default()).map_err(|error| refusal(&error.to_string()))?;
    if config.is_quorum() && !config.more.my_id.is_some_and(|id| config.more.ensemble.may_lead(id)) {
        return Err(refusal("this member is not a voter, or has weight 0, and cannot lead: use another member"));
    }
    if config.is_quorum() && !config.self_healing_enabled {
        return Err(refusal(
            "with selfHealing.enabled=false, the other members would bring their data back: move version-2 away on \
             every member, and restore there with --new-ensemble",
        ));
    }
    Ok(config)
}

/// What a restore has staged. The first five fields describe the source.
struct Restored {
    zxid: Zxid,
    time_ms: Option<i64>,
    nodes: u64,
    digest: u64,
    differences: Option<String>,
    /// A server refuses these files.
    has_diverged: bool,
    ends_sessions: bool,
    /// The zxid at which the files end.
    last: Zxid,
}

/// The files to restore from.
struct Source {
    from: Dirs,
    /// `from`, or its archive that has the target.
    files: Dirs,
    manifest: Option<Manifest>,
    /// The base snapshot, and its name in the restored directory.
    snapshot: PathBuf,
    base: SnapshotName,
    /// The last transaction.
    target: Zxid,
}

/// The logs that belong to `dir`, if that is a subdirectory such as `kept-1` of the server with the directories `own`.
fn logs_set_aside(dir: &Path, own: &Dirs) -> Option<PathBuf> {
    let dir = dir.canonicalize().ok()?;
    let is_own = dir.parent()? == own.snapshots.canonicalize().ok()?;
    Some(own.logs.join(dir.file_name()?)).filter(|logs| is_own && own.logs != own.snapshots && logs.is_dir())
}

fn source(args: &RestoreArgs, time_ms: Option<i64>, to: &Dirs) -> Result<Source, Failure> {
    let mut from = resolve_dirs(&args.backup, args.from_log_dir.as_deref())?;
    if args.from_log_dir.is_none() && from.list_logs(&RealDisk).is_ok_and(|logs| logs.is_empty()) {
        from.logs = logs_set_aside(&args.backup, to).unwrap_or(from.logs);
    }
    if !from.snapshots.is_dir() {
        return Err(Failure::new(format!("{}: there is neither a backup nor a data directory", args.backup.display())));
    }
    refuse_unfinished(&RealDisk, &from)?;
    let manifest = if args.backup.is_dir() { Manifest::read(&args.backup)? } else { None };
    if manifest.is_none() {
        if is_unfinished(&from) {
            return Err(Failure::new(format!("{}: this backup was never finished", args.backup.display())));
        }
        refuse_without_log(&args.backup, &from, args.from_log_dir.as_deref(), "--from-log-dir")?;
    }
    let timeline = Timeline::of(&from)?;
    let target = timeline.target(args.zxid, time_ms)?;
    if let Some(manifest) = manifest.as_ref().filter(|_| args.zxid.is_none())
        && target < manifest.zxid()?
        && last_zxid(&from).is_ok_and(|last| last == target)
    {
        return Err(Failure::new(format!(
            "{}: the backup is damaged: it ends with {target}, but its manifest says {}. To restore what is left, use \
             --zxid {target}",
            args.backup.display(),
            manifest.zxid
        )));
    }
    let newest = if args.zxid.is_none() && args.time.is_none() { Some(newest(&from)?) } else { None };
    let copied_end = newest.as_ref().map(|(_, seen)| end_of_live_copy(&from, *seen)).transpose()?;
    let target = copied_end.flatten().unwrap_or(target);
    let files = timeline.files_with(target)?.clone();
    let base = match newest {
        Some((base, seen)) if seen <= target => base,
        // A fuzzy snapshot with changes after `target` would leave transactions partly applied.
        _ => base_for(&files, target)?,
    };
    Ok(Source { snapshot: files.snapshots.join(&base.name), from, files, manifest, base, target })
}

/// The source if the argument is a single snapshot file, whose content records its last zxid. `None` for anything else,
/// such as a zoo.cfg.
fn single_snapshot(args: &RestoreArgs) -> Result<Option<Source>, Failure> {
    let path = &args.backup;
    if !path.is_file() {
        return Ok(None);
    }
    let file = RealDisk.open(path).map_err(StoreError::io(path, "open the file"))?;
    let mut head = [0; 8];
    let length = file.read_full_at(&mut head, 0).map_err(StoreError::read(path, "the file"))?;
    let compression = Compression::of_content(&head[..length]);
    if compression == Compression::None && !head.starts_with(b"ZKSN") {
        return Ok(None);
    }
    let failed = |why: &str| Failure::new(format!("{}: {why}", path.display()));
    if args.zxid.is_some() || args.time.is_some() {
        return Err(failed("--zxid and --time do not apply to a single snapshot"));
    }
    let beside = folder_of(path);
    let from = Dirs { snapshots: beside.clone(), logs: beside };
    if args.from_log_dir.is_some() || !from.list_logs(&RealDisk)?.is_empty() {
        return Err(failed("this snapshot is complete only with its logs: name the directory that contains it"));
    }
    let stream = Decompress::new(FileStream::new(Arc::new(file), 0), compression);
    let mut replay = Replay::new(Tree::new(OWNERS, true));
    let summary = read_snapshot(stream, Zxid::ZERO, &mut replay);
    let summary = summary.map_err(|why| failed(&format!("not a valid snapshot: {why}")))?;
    let digest = summary.digest.filter(|(zxid, _)| *zxid > Zxid::ZERO).map(|(_, digest)| digest.tree_digest as u64);
    if !args.accept_torn && digest.is_some_and(|digest| !replay.tree.may_have_digest(digest)) {
        return Err(failed(
            "this snapshot is torn: clients wrote while it was taken, so it holds parts of transactions. Use another \
             backup, or restore it as it is with --accept-torn. Nothing was changed",
        ));
    }
    drop(replay);
    memory::release_freed();

    let target = summary.last_zxid.or(summary.digest.map(|(zxid, _)| zxid));
    let base = target.and_then(|zxid| SnapshotName::parse(&format!("snapshot.{:x}{}", zxid.0, compression.suffix())));
    let base = base.ok_or_else(|| failed("the snapshot does not record its last transaction"))?;
    Ok(Some(Source { files: from.clone(), from, manifest: None, snapshot: path.clone(), target: base.zxid, base }))
}

fn stage(args: &RestoreArgs, source: &Source, to: &Dirs, old: Option<&Replaced<'_>>) -> Result<Restored, Failure> {
    let copied = copy(args, source, to)?;
    let is_for_server = args.new_ensemble || names_config(&args.dir) || is_quick_start(&args.dir);
    let restored = Restored {
        zxid: copied.zxid,
        time_ms: copied.time_ms,
        nodes: copied.nodes(),
        digest: copied.replay.tree.digest(),
        // Without a log, only a torn snapshot can differ.
        differences: copied.differences().filter(|_| copied.time_ms.is_some()),
        has_diverged: copied.replay.diverged_at().is_some(),
        // Once the zxids have passed a client's, nothing else keeps it out, although the restore has removed its lock.
        ends_sessions: args.replace || is_for_server && copied.replay.diverged_at().is_none(),
        last: old.map_or(copied.zxid, |old| old.next_zxid(copied.zxid)),
    };
    if restored.has_diverged && old.is_some_and(|old| !old.config.accept_damage) {
        return Err(Failure::new(restored.differences.unwrap_or_default()));
    }

    let has_sessions = !copied.replay.tree.sessions().is_empty() || !copied.replay.tree.orphaned_sessions().is_empty();
    if restored.ends_sessions && has_sessions || restored.last > restored.zxid {
        let compression = copied.base.compression;
        let Replay { mut tree, compared, .. } = copied.into_replay();
        tree.restore_done();
        tree.end_sessions(|_, _| true);
        tree.replace_at(restored.last);

        discard(to);
        write_tree(&RealDisk, tree, compared.is_some(), compression, to)?;
    }

    epochs(args, source.manifest.as_ref(), &source.from, to, restored.zxid)?;
    if args.new_ensemble {
        // The data may hold the membership of the old ensemble, which the new server list is to replace.
        let reset = to.snapshots.join(crate::consensus::membership::startup::RESET_FILE);
        crate::disk::replace_small(&RealDisk, &reset, b"").map_err(StoreError::io(&reset, "create the file"))?;
    }
    Ok(restored)
}

fn copy(args: &RestoreArgs, source: &Source, to: &Dirs) -> Result<HistoryCopy, Failure> {
    let Source { files, manifest, snapshot, base, target, .. } = source;
    let (manifest, target) = (manifest.as_ref(), *target);
    let mut copied = HistoryCopy::begin(snapshot, base, to)?;
    copied.follow(files, target)?;
    if args.zxid.is_none() && copied.zxid < target {
        return Err(Failure::new(format!(
            "{}: the logs end with {}, before {target}",
            files.logs.display(),
            copied.zxid
        )));
    }
    if args.time.is_some() || copied.zxid < target {
        copied.confirm_end(files)?;
    }
    copied.read_back()?;
    if let Some(manifest) = manifest {
        verify_digest(manifest, &copied)?;
    }
    Ok(copied)
}

/// Checks that a replay of the whole backup has the digest in the manifest.
pub(super) fn verify_digest(manifest: &Manifest, copied: &HistoryCopy) -> Result<(), Failure> {
    let digest = format!("{:#x}", copied.replay.tree.digest());
    if manifest.zxid()? == copied.zxid && manifest.digest != digest {
        return Err(Failure::new(format!(
            "the backup is damaged: its manifest has the digest {} for {}, but its files lead to {digest}",
            manifest.digest, manifest.zxid
        )));
    }
    Ok(())
}

fn epochs(args: &RestoreArgs, manifest: Option<&Manifest>, from: &Dirs, to: &Dirs, zxid: Zxid) -> Result<(), Failure> {
    let (accepted, current) = match manifest {
        _ if args.new_ensemble => (Some(i64::from(zxid.epoch())), Some(i64::from(zxid.epoch()))),
        Some(manifest) => (manifest.accepted_epoch, manifest.current_epoch),
        None => (read_epoch(&RealDisk, from, EpochFile::Accepted)?, read_epoch(&RealDisk, from, EpochFile::Current)?),
    };
    // The data has no history of a later epoch. With that currentEpoch, the member would win an election against
    // members that have more transactions.
    let current = current.map(|current| current.min(i64::from(zxid.epoch())));
    // Write acceptedEpoch first: a server rejects a currentEpoch that is higher.
    for (which, epoch) in [(EpochFile::Accepted, accepted), (EpochFile::Current, current)] {
        if let Some(epoch) = epoch {
            write_epoch(&RealDisk, to, which, epoch)?;
        }
    }
    Ok(())
}
