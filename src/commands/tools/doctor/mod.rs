//! `oxkeeper doctor`: reports the state of a data directory, the zxid up to which it is provably intact, and the
//! recommended repairs. It runs the server's own recovery code in memory, and changes no file.

mod epochs;
mod report;
#[cfg(test)]
mod tests;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::Args;

use super::log_check::{Category, Finding, Level, LogReport};
use super::output::{Failure, Output, progress};
use super::tool_disk::config_argument;
use super::{OWNERS, disk_trouble, in_use, path_exists, unreadable};
use crate::commands::tools::installation::{default_source, parse_path};
use crate::disk::inventory::{CheckedSnapshot, Inventory, Severity, TORN_TAIL};
use crate::disk::markers::Markers;
use crate::disk::{
    Archive, Dirs, Disk, DryDisk, Fresh, LogName, RETAIN_MIN, RealDisk, RecoverOptions, Recovered, SUPERSEDED,
    SnapshotName, StoreError, examine_end, is_incomplete, lower_watermark, misplaced_logs,
};
use crate::server::describe_dispute;
use crate::state::engine::Replay;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use report::Report;

/// From this zxid counter on, warn that the epoch is running out of zxids.
const ZXID_COUNTER_NEAR: u32 = 0xf000_0000;

/// Arguments of `doctor`.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// The data directory: dataDir, its version-2, or the zoo.cfg that names it, which is then checked as by `check`.
    /// Default: the installed zoo.cfg, or ./data.
    #[arg(default_value_os_t = default_source(), hide_default_value = true, value_parser = parse_path)]
    dir: PathBuf,
    /// The directory of the transaction logs, if it is separate (dataLogDir).
    #[arg(long)]
    log_dir: Option<PathBuf>,
    /// A system property that the server will get, for the check of a zoo.cfg.
    #[arg(short = 'D', value_name = "key=value")]
    properties: Vec<String>,
    /// Read all snapshots and transaction logs, and warn of damage that no start depends on. Default: the newest three
    /// valid snapshots, and the logs after them.
    #[arg(long)]
    all: bool,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Examines and reports. Exit code 0: healthy, 1: warnings, 2: data is at risk, cannot be read, or a server would not
/// start.
pub(super) fn run(args: &Doctor, out: &mut Output) -> Result<u8, Failure> {
    let report = examined(args).map_err(Failure::at_risk)?;
    if args.json {
        report.json(out)?
    } else {
        report.text(out)?
    }
    Ok(report.level().exit_code())
}

fn examined(args: &Doctor) -> Result<Report, Failure> {
    for dir in [Some(&args.dir), args.log_dir.as_ref()].into_iter().flatten() {
        if !path_exists(dir)? {
            return Err(Failure::new(format!("{}: there is no such directory", dir.display())));
        }
    }
    if !args.properties.is_empty() && !args.dir.is_file() {
        return Err(Failure::new("-D applies to a configuration: name the zoo.cfg instead of the directory"));
    }

    let dirs = super::resolve_dirs(&args.dir, args.log_dir.as_deref())?;
    let mut report = diagnose(&dirs, config_argument(&args.dir), args.all)?;
    if args.dir.is_file() {
        // A second load would only repeat a finding about the data, or look for the logs elsewhere.
        let loads_data = report.level() < Level::Risk && args.log_dir.is_none();
        if loads_data {
            // The dry run knows the configuration, so its predictions are the better ones.
            report.findings.retain(|finding| finding.category != Category::Prediction);
        }
        let mut of_start = super::preflight::examine(&args.dir, &args.properties, loads_data);
        of_start.retain(|finding| !report.findings.contains(finding));
        if of_start.iter().any(|it| it.level == Level::Warning && !affects_serving(it)) {
            let text = "the verdict is about the data, but `oxkeeper check` has warnings about this configuration";
            of_start.push(Finding::new(Level::Fine, text));
        }

        let of_start = of_start.into_iter().map(|finding| match finding.level {
            Level::Risk => Finding {
                text: format!("a server refuses to start: {}", finding.text),
                category: Category::Configuration,
                ..finding
            },
            _ if affects_serving(&finding) => finding,
            // The verdict is about the data, and whether a server starts and serves.
            _ => Finding { level: Level::Fine, ..finding },
        });
        report.findings.extend(of_start);
    } else {
        report.findings.extend(disk_trouble::lack_of_space(&dirs));
    }
    Ok(report)
}

/// Whether a warning of `oxkeeper check` says that a server does not serve, or would not.
fn affects_serving(finding: &Finding) -> bool {
    matches!(finding.category, Category::Prediction | Category::Disk)
}

/// Runs all checks on the data directories.
pub(super) fn diagnose(dirs: &Dirs, config_file: String, covers_all: bool) -> Result<Report, Failure> {
    let mut report = Report { covers_all, ..Report::new(dirs, config_file, in_use::evidence(dirs)) };
    // After an interrupted save from memory, the files in place are not those that a server would load.
    crate::disk::markers::refuse_unfinished_rescue(&RealDisk, dirs)?;
    if let Err(error) = crate::disk::restore_placeholder::refuse_unfinished(&RealDisk, dirs) {
        report.findings.push(Finding::new(Level::Risk, format!("a server refuses to start: {error}")));
        return Ok(report);
    }
    report.findings.extend(check_names(dirs)?);
    if !dirs.snapshots.is_dir() && !dirs.logs.is_dir() {
        report.findings.push(empty(dirs));
        return Ok(report);
    }
    check_files(dirs, &mut report)?;
    check_recovery(dirs, &mut report);
    epochs::check(dirs, &mut report)?;
    report.tolerate_writes_in_progress();
    Ok(report)
}

/// Reads the snapshots and logs, each by itself.
fn check_files(dirs: &Dirs, report: &mut Report) -> Result<(), Failure> {
    let files = Inventory::of_existing(&RealDisk, dirs)?;
    report.snapshots = check_snapshots(&files, if report.covers_all { usize::MAX } else { RETAIN_MIN });
    let oldest = report.snapshots.last().map(|oldest| oldest.file.zxid);
    let unread = files.snapshots.iter().filter(|snapshot| Some(snapshot.zxid) < oldest).count();

    // Reading large snapshots takes long enough for a running server to change its logs.
    let files = Inventory::of_existing(&RealDisk, dirs)?;
    let logs = oldest.filter(|_| unread > 0).map_or(&files.logs[..], |oldest| files.logs_after(oldest.previous()));
    let checked = files.check_logs(&RealDisk, logs, progress("checking"));
    report.logs = checked.into_iter().filter(|log| !is_gone(&log.path)).map(LogReport::of).collect();

    if unread > 0 {
        let older = files.logs.len() - logs.len();
        let text = format!("{unread} older snapshots and {older} older logs were not read: no start needs them");
        report.findings.push(Finding::new(Level::Fine, text).remedy("To check them too, add --all"));
    }
    check_archives(dirs, report)
}

/// Checks the snapshots, newest first, until `wanted` are valid.
fn check_snapshots(files: &Inventory, wanted: usize) -> Vec<CheckedSnapshot> {
    let (mut checked, mut valid) = (Vec::new(), 0);
    for file in files.snapshots.iter().rev() {
        if valid == wanted {
            break;
        }

        let snapshot = file.check(&RealDisk, progress("checking"));
        valid += usize::from(snapshot.summary.is_ok());
        if snapshot.summary.is_ok() || !is_gone(&file.path) {
            checked.push(snapshot);
        }
    }
    checked
}

/// Whether a concurrent purge has removed the file. A dangling symbolic link does exist, and is reported.
fn is_gone(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// No start reads an archive, so its files are checked only with `--all`.
fn check_archives(dirs: &Dirs, report: &mut Report) -> Result<(), Failure> {
    let archives = Archive::list(&RealDisk, dirs)?;
    let Some(newest) = archives.last() else { return Ok(()) };
    let text = format!("files from before a SNAP sync or a repair are in history-*; the newest is {}", newest.name());
    let remedy = "history, undelete and restore read these files, and a purge removes them. --all checks them";
    report.findings.push(Finding::new(Level::Fine, text).remedy(remedy));
    if !report.covers_all {
        return Ok(());
    }

    for archive in &archives {
        let files = Inventory::of_existing(&RealDisk, &archive.existing_dirs(&RealDisk, dirs))?;
        let mut damage = Vec::new();
        for snapshot in check_snapshots(&files, usize::MAX) {
            damage.extend(snapshot.summary.err().map(|why| format!("{}: {why}", snapshot.file.path.display())));
        }

        for log in files.check_logs(&RealDisk, &files.logs, progress("checking")) {
            let faults = log.problems.iter().filter(|(severity, _)| !matches!(severity, Severity::Gap { .. }));
            damage.extend(faults.map(|(_, text)| format!("{}: {text}", log.path.display())));
        }

        let remedy = "No start needs this file, but history, undelete and restore may. Check the disk";
        report.findings.extend(damage.into_iter().map(|text| Finding::new(Level::Warning, text).remedy(remedy)));
    }
    Ok(())
}

/// Only members of an ensemble have epoch files.
fn is_member(dirs: &Dirs) -> bool {
    dirs.snapshots.join("currentEpoch").is_file()
}

fn empty(dirs: &Dirs) -> Finding {
    let marker = if dirs.may_initialize(&RealDisk) { " (the file initialize allows it)" } else { "" };
    let text = format!("there is no data: a server creates a new database here{marker}");
    let remedy = if marker.is_empty() {
        "With db.autocreate=false it needs the file initialize, which oxkeeper init creates"
    } else {
        ""
    };
    Finding::new(Level::Fine, text).remedy(remedy)
}

/// Checks the file names for stray files, and for a swapped dataDir and dataLogDir.
fn check_names(dirs: &Dirs) -> Result<Vec<Finding>, Failure> {
    let mut findings = Vec::new();
    let list = |dir: &Path| {
        if dir.is_dir() { RealDisk.list(dir).map_err(|error| unreadable(dir, &error)) } else { Ok(Vec::new()) }
    };
    if dirs.logs != dirs.snapshots {
        for (dir, prefix, what) in [(&dirs.logs, "snapshot.", "snapshots"), (&dirs.snapshots, "log.", "logs")] {
            if let Some(name) = list(dir)?.into_iter().find(|name| name.starts_with(prefix)) {
                let text = format!(
                    "{}: {name}: the directory contains {what}, which belong in the other data directory; a server \
                     refuses to start",
                    dir.display()
                );
                let remedy = "Check whether dataDir and dataLogDir are swapped; if not, move these files over";
                findings.push(Finding::new(Level::Risk, text).remedy(remedy));
            }
        }
    }
    let mut all = list(&dirs.snapshots)?;
    if dirs.logs != dirs.snapshots {
        all.extend(list(&dirs.logs)?);
    }
    all.sort();
    for name in all {
        let (text, remedy) = if name.starts_with("snapshot.") && name.ends_with(".tmp") {
            (
                "an unfinished snapshot: Oxkeeper ignores it, but Apache ZooKeeper tries to read it",
                "Remove it, or let oxkeeper purge do it",
            )
        } else if name.starts_with("unfinished-snapshot.") {
            ("an unfinished snapshot: no server reads it", "Remove it, or let oxkeeper purge do it")
        } else if name.starts_with("given-up-log.") {
            (
                "a copy of a log, made before a start truncated records from it",
                "Remove it once you are sure that no data is missing",
            )
        } else if name.starts_with(SUPERSEDED) {
            (
                "data that a SNAP sync or a repair replaced, or that a TRUNC sync removed (superseded-cut-*)",
                "If the ensemble lacks data, see `oxkeeper recover --superseded`. Otherwise a later purge removes it",
            )
        } else if odd_suffix(&name) {
            (
                "the name of a log or snapshot with an extra suffix: a server may read the file as data",
                "Move it elsewhere",
            )
        } else if (name.starts_with("log") && LogName::parse(&name).is_none())
            || (name.starts_with("snapshot") && SnapshotName::parse(&name).is_none())
        {
            ("not a valid name for a log or snapshot: servers ignore it", "Move it out of the data directory")
        } else {
            continue;
        };
        let level = if name.starts_with(SUPERSEDED) { Level::Fine } else { Level::Warning };
        let finding = Finding::new(level, format!("{name}: {text}")).remedy(remedy);
        findings.push(if name.ends_with(".tmp") { finding.category(Category::Unfinished) } else { finding });
    }
    Ok(findings)
}

/// Detects names such as `log.4c.fixed` or `snapshot.4a.bak`. A server parses only the zxid after the first dot.
fn odd_suffix(name: &str) -> bool {
    let suffix = name.splitn(3, '.').nth(2);
    let known = if LogName::parse(name).is_some() {
        suffix.is_none()
    } else {
        SnapshotName::parse(name).is_none() || matches!(suffix, None | Some("gz" | "snappy"))
    };
    !known
}

/// Runs recovery in memory, and uses its result to rate the findings about single files.
fn check_recovery(dirs: &Dirs, report: &mut Report) {
    let mut replay = Replay::new(Tree::new(OWNERS, true));
    let without_logs = accept_deleted_logs(dirs);
    let result = match [&dirs.snapshots, &dirs.logs].into_iter().find(|dir| !dir.is_dir()) {
        Some(dir) => Err(misplaced_logs(&RealDisk, dirs).ok().flatten().unwrap_or_else(|| StoreError::Folder {
            path: dir.clone(),
            why: "this data directory is missing, but the other one exists".into(),
        })),
        None => match &without_logs {
            Some((disk, _)) => examine_end(disk, dirs, &RecoverOptions::default(), &mut replay),
            None => examine_end(&RealDisk, dirs, &RecoverOptions::default(), &mut replay),
        },
    };
    let is_fuzzy = match (&result, without_logs) {
        (Ok((recovered, _)), Some((_, durable))) => {
            let last = recovered.last_zxid;
            let text = format!(
                "the transaction logs were deleted: the data ends at {last}, but the member had transaction {durable}"
            );
            report.findings.push(Finding::new(Level::Warning, text).remedy(epochs::if_incomplete(report)));
            true
        }
        (Ok((recovered, unreached)), None) => epochs::check_shortfall(recovered, *unreached, report),
        (Err(_), _) => false,
    };
    match result.map(|(recovered, _)| recovered) {
        Ok(recovered) if recovered.fresh != Fresh::No => report.findings.push(empty(dirs)),
        Ok(recovered) => match replay.diverged_at().filter(|_| !matches!(is_incomplete(&RealDisk, dirs), Ok(true))) {
            Some(zxid) => {
                if let Some((at, _)) = Markers::read(&RealDisk, dirs).dispute_at(zxid) {
                    let finding = Finding::new(Level::Warning, describe_dispute(Zxid(at)));
                    report.findings.push(finding.category(Category::Prediction));
                    (replay.digest_mismatches, replay.compared) = (0, None);
                    loaded(recovered, replay, is_fuzzy, report);
                } else {
                    refused(&StoreError::diverged(&RealDisk, dirs, zxid), &replay, report);
                }
                // The digests do not show where the history went wrong.
                report.safe = None;
            }
            None => loaded(recovered, replay, is_fuzzy, report),
        },
        Err(error) => refused(&error, &replay, report),
    }
}

/// A member whose logs were all deleted starts with its snapshot. Returns the files as that start reads them, and the
/// last transaction that the logs had.
fn accept_deleted_logs(dirs: &Dirs) -> Option<(DryDisk, Zxid)> {
    let files = Inventory::take(&RealDisk, dirs).ok().filter(|files| is_member(dirs) && files.logs.is_empty())?;
    let (disk, last) = (DryDisk::default(), files.newest_snapshot()?);
    let durable = files.durable_after(last, None)?;

    lower_watermark(&disk, dirs, last).ok()?;
    Some((disk, durable))
}

fn refused(error: &StoreError, replay: &Replay, report: &mut Report) {
    let safe = replay.tree.zxid();
    report.safe = (safe > Zxid::ZERO || replay.replayed > 0).then_some(safe);
    // The error's text includes the remedy.
    let heals = is_member(&report.dirs) && error.is_damage();
    let effect = if heals { "the member cannot use its data" } else { "a server refuses to start" };
    report.findings.push(Finding::new(Level::Risk, format!("{effect}: {error}")));
}

/// `is_fuzzy`: the snapshot lacks its logs, which has been reported and does not stop a server.
fn loaded(recovered: Recovered, replay: Replay, is_fuzzy: bool, report: &mut Report) {
    let base = recovered.snapshot.as_ref().map_or(Zxid::ZERO, |(name, _)| name.zxid);
    downgrade_log_findings(base, report);
    for (at, (name, why)) in recovered.skipped.iter().enumerate() {
        let text = format!("{name} cannot be used ({why}); an older snapshot and the logs after it contain all data");
        let remedy = "Remove the file, or keep it aside for analysis; the next snapshot takes its place";
        // The Java server writes a snapshot under its final name, so the newest one may still be in progress.
        let category = if at == 0 { Category::Unfinished } else { Category::Fault };
        report.findings.push(Finding::new(Level::Warning, text).remedy(remedy).category(category));
    }
    for end in &recovered.ends {
        let path = end.path.file_name().unwrap_or_default().to_string_lossy();
        let apache =
            if end.blocks_original { "; Apache ZooKeeper refuses to start on it, Oxkeeper truncates it" } else { "" };
        let text = format!("{path}: offset {}: {}: {TORN_TAIL}{apache}", end.offset, end.what);
        let remedy = "No action is needed: the next start continues after the last valid record";
        report.findings.push(Finding::new(Level::Warning, text).remedy(remedy).category(Category::Unfinished));
    }
    if recovered.backwards > 0 {
        let text = format!("{} transactions are out of order in the logs", recovered.backwards);
        report
            .findings
            .push(Finding::new(Level::Warning, text).remedy("Compare this server's tree with another member's"));
    }
    if !is_fuzzy {
        check_fuzzy_range(&recovered, report);
    }
    if !is_fuzzy || !report.logs.is_empty() {
        check_unlogged_changes(&recovered, report);
    }
    if report.logs.is_empty() && !is_fuzzy {
        let text = format!("there is a snapshot of {base}, but no log at all: any later writes are missing");
        let elsewhere = if report.dirs.logs == report.dirs.snapshots {
            "Otherwise restore the logs. If they are in a dataLogDir, pass zoo.cfg or --log-dir"
        } else {
            "Otherwise restore the logs"
        };
        let remedy = format!("This is normal right after a SNAP sync, a restore, or a save of lost files. {elsewhere}");
        // This is normal for a member right after a SNAP sync, and for a standalone server without any write.
        let member = is_member(&report.dirs);
        let fresh = if base > Zxid::ZERO { member && report.snapshots.len() == 1 } else { !member };
        report.findings.push(Finding::new(if fresh { Level::Fine } else { Level::Warning }, text).remedy(remedy));
    }
    if recovered.snapshot.as_ref().is_some_and(|(_, summary)| summary.digest.is_none() && summary.last_zxid.is_some()) {
        let text = "the newest snapshot was written with digest.enabled=false: Apache ZooKeeper can read it only with that \
             setting";
        report.findings.push(
            Finding::new(Level::Warning, text).remedy("No action is needed for Oxkeeper, which reads both formats"),
        );
    }
    tree(&recovered, replay, report);
}

/// Lowers the findings in logs to warnings, because recovery succeeded without the affected records. Those
/// about transactions that a start does not read become notes.
fn downgrade_log_findings(base: Zxid, report: &mut Report) {
    let from = base.next();
    let name =
        |log: &LogReport| log.file.path.file_name().and_then(|name| LogName::parse(name.to_str()?)).map(|log| log.zxid);
    let needed = report.logs.iter().rposition(|log| name(log).is_some_and(|zxid| zxid <= from)).unwrap_or(0);
    let member = is_member(&report.dirs);
    let valid: Vec<_> =
        report.snapshots.iter().filter(|snapshot| snapshot.summary.is_ok()).map(|it| &it.file).collect();
    for (at, log) in report.logs.iter_mut().enumerate() {
        for finding in log.findings.iter_mut().filter(|finding| finding.level == Level::Risk) {
            finding.level = Level::Warning;
            if let (Category::Gap(before), Some((first, _))) = (finding.category, log.file.range)
                && let Some(snapshot) =
                    valid.iter().find(|snapshot| snapshot.zxid > before && first.follows(snapshot.zxid))
                && member
            {
                finding.text = format!(
                    "continues after {}, but the older logs end with {before}: this is normal after a SNAP sync, \
                     otherwise a log was lost; a start does not need the missing transactions",
                    snapshot.name()
                );
                finding.level = Level::Fine;
                finding.remedy = "No action is needed; the next purge removes the older files".into();
            } else if at < needed {
                finding.text += "; no start needs this file, but older snapshots cannot be used without it";
                finding.remedy = "Let oxkeeper purge remove it with the snapshots it belongs to".into();
            }
        }

        let is_old = |finding: &&mut Finding| at < needed || matches!(finding.category, Category::Gap(it) if it < base);
        for finding in log.findings.iter_mut().filter(is_old).filter(|_| !report.covers_all) {
            finding.level = Level::Fine;
        }
    }
}

/// Checks that the logs cover the fuzzy base snapshot. It holds parts of later transactions, and is consistent only
/// after those have been replayed.
fn check_fuzzy_range(recovered: &Recovered, report: &mut Report) {
    let Some((name, summary)) = &recovered.snapshot else { return };
    let Some(seen) = report.snapshots.iter().find(|snapshot| snapshot.file.name() == name.name) else { return };
    let last = recovered.last_zxid;
    if seen.latest > last {
        let text = format!(
            "{} holds changes up to {}, but the logs end with {last}: the transactions in between are applied only in \
             part",
            name.name, seen.latest
        );
        let remedy = format!("Restore the missing logs, or run {} on a member of an ensemble", report.rejoin_command());
        report.findings.push(Finding::new(Level::Risk, text).remedy(remedy));
    } else if let Some(ended) = summary.seen().filter(|ended| *ended > last) {
        let text = format!(
            "{} was finished at {ended}, but the logs end with {last}; no change of a node is missing",
            name.name
        );
        report
            .findings
            .push(Finding::new(Level::Warning, text).remedy("Compare the sessions and ACLs with another member's"));
    }
}

/// Reports fuzzy snapshots whose later changes are in no log. Either logs were lost, or a TRUNC sync truncated them and
/// kept the snapshot, so that uncommitted transactions can reappear (ZOOKEEPER-4837).
fn check_unlogged_changes(recovered: &Recovered, report: &mut Report) {
    let base = recovered.snapshot.as_ref().map(|(name, _)| name.name.as_str());
    let mut ranges = Vec::from_iter(report.logs.iter().filter_map(|log| log.file.range));
    ranges.sort_unstable();

    let mut found = Vec::new();
    for snapshot in
        report.snapshots.iter().filter(|snapshot| snapshot.summary.is_ok() && snapshot.latest > snapshot.file.zxid)
    {
        let begun = &ranges[..ranges.partition_point(|(first, _)| *first <= snapshot.latest)];
        let is_logged = begun.iter().rev().any(|(_, last)| *last > snapshot.file.zxid);
        if Some(snapshot.file.name().as_str()) == base || is_logged {
            continue;
        }
        let text = format!(
            "{} holds changes up to {}, which no log has: logs were lost, or transactions that a TRUNC sync removed \
             have reappeared",
            snapshot.file.name(),
            snapshot.latest
        );
        let rejoin = report.rejoin_command();
        let remedy = format!("On a member of an ensemble, run {rejoin}. On a standalone server, compare with a backup");
        let is_outdated = recovered.snapshot.as_ref().is_some_and(|(base, _)| base.zxid > snapshot.latest);
        found.push(match is_outdated {
            true => Finding::new(Level::Fine, text + "; a SNAP sync also explains this, and no start needs the file"),
            false => Finding::new(Level::Risk, text).remedy(remedy),
        });
    }
    report.findings.extend(found);
}

/// Checks and records the state that a server would serve.
fn tree(recovered: &Recovered, mut replay: Replay, report: &mut Report) {
    for path in replay.tree.restore_done() {
        let text = format!("{path}: its ACL is missing: only a super user can access the znode");
        report.findings.push(Finding::new(Level::Risk, text).remedy("Set a new ACL as a super user"));
    }
    if replay.digest_mismatches > 0 {
        let first = replay.first_mismatch.unwrap_or_default();
        let text = format!(
            "digest mismatch after {} transactions, first after {first}; healthy Java servers also produce this kind, \
             and a server starts",
            replay.digest_mismatches
        );
        let remedy = "To be sure, compare this server's tree with another member's (oxkeeper snapshot compare)";
        report.findings.push(Finding::new(Level::Warning, text).remedy(remedy));
    }
    let last = recovered.last_zxid;
    // On a standalone server, the counter simply overflows into the next epoch.
    if last.counter() >= ZXID_COUNTER_NEAR && is_member(&report.dirs) {
        let left = u32::MAX - last.counter();
        let text = format!("{left} transactions are left in this epoch");
        report.findings.push(
            Finding::new(Level::Warning, text).remedy("Plan an election of a new leader, which begins a new epoch"),
        );
    }
    for (left, path) in replay.tree.ending_sequences() {
        let text = match left {
            0 => format!("{path}: the counter for sequential nodes is exhausted: the next sequential create fails"),
            _ => format!("{path}: the counter for sequential nodes has {left} numbers left"),
        };
        let remedy = "Delete the parent and create it again, or use another parent for sequential nodes";
        report.findings.push(Finding::new(Level::Warning, text).remedy(remedy));
    }
    let orphans = replay.tree.orphaned_sessions();
    if !orphans.is_empty() {
        let text =
            format!("ephemerals of {} sessions that no longer exist; a standalone server removes them", orphans.len());
        report.findings.push(Finding::new(Level::Fine, text));
    }
    if replay.tree.ttls().next().is_some() {
        let text = "there are TTL nodes: without extendedTypesEnabled=true they never expire, and a standalone Java server \
             removes them at startup";
        report.findings.push(Finding::new(Level::Fine, text));
    }
    report.safe = Some(last);
    report.state = Some(report::State {
        snapshot: recovered.snapshot.as_ref().map(|(name, _)| name.name.clone()),
        replayed: recovered.replayed,
        nodes: replay.tree.node_count() as u64 - 1,
        sessions: replay.tree.sessions().len() as u64,
        digest: replay.tree.digest(),
        digest_proven: replay.digest_mismatches == 0 && replay.compared == Some(last),
    });
}
