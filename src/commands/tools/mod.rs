//! Tools for data directories written by Oxkeeper or Apache ZooKeeper: inspect snapshots and transaction logs, check,
//! purge, back up, restore and recover. Inspection never writes. A tool that writes first checks whether a server is
//! using the directory (`in_use`).
//!
//! Must not depend on reactors, nor on the server, except for its dry run of startup.

mod backup;
mod disk_trouble;
mod doctor;
mod history;
mod in_use;
mod init;
mod log_check;
pub(super) mod new_dirs;
mod output;
mod preflight;
mod purge;
mod recover;
pub(super) mod setup;
mod snapshot;
mod time;
mod timeline;
mod tool_disk;
mod txnlog;
mod user;

#[cfg(test)]
mod command_tests;
#[cfg(test)]
mod java_tests;
#[cfg(test)]
mod testing;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Subcommand;

use super::installation;
use crate::config::Properties;
use crate::disk::inventory::Inventory;
use crate::disk::markers::{Record, STATE_COPY};
use crate::disk::procedures::disaster_recovery::ChosenCopy;
use crate::disk::{Dirs, Disk, LogName, Privacy, RealDisk, SnapshotName, WATERMARK};
use crate::wire::proto::Zxid;

use crate::state::tree::OwnerRules;
pub(crate) use output::{Failure, Output};
pub(crate) use preflight::{AskReliance, Reliance};

/// Decodes `ephemeralOwner` with all znode types enabled. Data files do not record `extendedTypesEnabled`, and digests
/// do not depend on it.
const OWNERS: OwnerRules = OwnerRules { extended_types: true, emulate_353: false };

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Check whether a server would start with a zoo.cfg. Safe beside a running server.
    ///
    /// Exit code 0: ready, 1: ready, with warnings, 2: a server would not start.
    Check(preflight::Check),
    /// Inspect and compare snapshots.
    #[command(subcommand)]
    Snapshot(snapshot::Command),
    /// Inspect, verify and repair transaction logs.
    #[command(subcommand)]
    Txnlog(txnlog::Command),
    /// Create a consistent backup of a server's data, also while it runs.
    Backup(backup::Backup),
    /// Restore a backup into a data directory: completely, up to a zxid, or up to a point in time.
    Restore(backup::RestoreArgs),
    /// Verify a backup by replaying it.
    ///
    /// Exit code 0: intact, 1: digest mismatch, 2: cannot be restored.
    Verify(backup::Verify),
    /// List who changed a znode or its subtree, when, and to what; or sum its growth.
    ///
    /// Reads the transaction logs of a data directory or a backup. Each line has the time, the zxid, the session, the
    /// operation and the path, and with history.recordClients the client. Exit code 0: the list is complete, 1: the logs have gaps or damage in the
    /// requested period.
    History(history::History),
    /// Put a deleted or changed subtree back into the running ensemble.
    ///
    /// Without --time or --zxid, this undoes the last deletion of the znode, such as a deleteall. It deletes nothing,
    /// and can be interrupted and run again. Exit code 0: done, 1: failed.
    Undelete(history::Undelete),
    /// Delete old snapshots and transaction logs that recovery no longer needs.
    Purge(purge::Purge),
    /// Check a data directory and recommend repairs.
    ///
    /// Exit code 0: healthy, 1: warnings, 2: data is at risk.
    Doctor(doctor::Doctor),
    /// Create the data directories of a new server.
    Init(init::Init),
    /// Recover from quorum loss: make one member's data the ensemble's, or compare several members and choose the newest.
    Recover(recover::Recover),
}

/// Parses a zxid as Apache ZooKeeper's tools do: decimal, or hexadecimal after `0x`.
fn parse_zxid(text: &str) -> Result<Zxid, String> {
    let number = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(hex) => i64::from_str_radix(hex, 16),
        None => text.parse(),
    };
    number.map(Zxid).map_err(|_| format!("{text} is not a zxid: use decimal (31) or hexadecimal (0x1f)"))
}

/// The raw properties of a zoo.cfg. A member's full configuration cannot be loaded before its myid exists.
fn settings(file: &Path) -> Result<Properties, Failure> {
    let failed =
        |why: &dyn std::fmt::Display| Failure::new(format!("{}: cannot read the configuration: {why}", file.display()));
    Properties::parse(&crate::config::text::read_bytes(file).map_err(|error| failed(&error))?)
        .map_err(|error| failed(&error))
}

/// The dataDir of a zoo.cfg, and its dataLogDir if that is set.
fn configured_dirs(file: &Path) -> Result<(PathBuf, Option<PathBuf>), Failure> {
    let config = settings(file)?;
    let named = |key| config.get(key).map(|entry| PathBuf::from(&entry.value));
    let data_dir = named("dataDir").ok_or_else(|| Failure::new(format!("{}: dataDir is not set", file.display())))?;
    // An empty dataLogDir defaults to dataDir.
    Ok((data_dir, named("dataLogDir").filter(|dir| !dir.as_os_str().is_empty())))
}

/// Whether an argument that may name a snapshot or a transaction log names a configuration file instead.
fn is_config(path: &Path) -> bool {
    // Data files are binary, and a znode in them may hold the text of a configuration.
    let is_text = || crate::config::text::read_bytes(path).is_ok_and(|bytes| !bytes.contains(&0));
    path.extension().is_some_and(|it| it == "cfg") || path.is_file() && is_text() && configured_dirs(path).is_ok()
}

/// Resolves an argument to the data directories. It may name dataDir, its `version-2`, or a zoo.cfg.
fn resolve_dirs(path: &Path, log_dir: Option<&Path>) -> Result<Dirs, Failure> {
    let (data_dir, named_log_dir) =
        if installation::names_config(path) { configured_dirs(path)? } else { (path.to_owned(), None) };
    backup::refuse_as_source(path)?;
    let inner = |dir: &Path| {
        let version = dir.join("version-2");
        Ok::<_, Failure>(if path_exists(&version)? || !holds_data(dir)? { version } else { dir.to_owned() })
    };
    let logs = inner(log_dir.or(named_log_dir.as_deref()).unwrap_or(&data_dir))?;
    Ok(Dirs { snapshots: inner(&data_dir)?, logs })
}

/// Whether `path` exists. An inaccessible path is an error, so that it is not mistaken for a missing one.
fn path_exists(path: &Path) -> Result<bool, Failure> {
    path.try_exists().map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("{}: cannot read: {error}", path.display()))
}

/// Makes `dir` and its files as private as their source. Some file systems have no permissions, so a failure is a warning.
fn keep_private(dir: &Path, privacy: Privacy) {
    static WARNED: std::sync::Once = std::sync::Once::new();
    if let Err(error) = privacy.restrict(dir) {
        let why = "cannot set the permissions, so more users may be able to read this copy than its source";
        WARNED.call_once(|| output::print_diagnostic(&format!("{}: {why}: {error}", dir.display())));
    }
}

/// The advice for a directory without logs. `option` is the flag that names the log directory.
fn no_log_advice(option: &str) -> String {
    format!(
        "if zoo.cfg has a dataLogDir, pass it with {option}, or pass zoo.cfg instead of the directory; otherwise pass this directory with {option}"
    )
}

/// Rejects a directory without logs, unless `option` or a zoo.cfg has named the log directory. Otherwise the
/// transactions in a separate dataLogDir would be omitted silently.
fn refuse_without_log(named: &Path, dirs: &Dirs, log_dir: Option<&Path>, option: &str) -> Result<(), Failure> {
    if log_dir.is_none()
        && named.is_dir()
        && dirs.logs == dirs.snapshots
        && dirs.list_logs(&RealDisk).is_ok_and(|logs| logs.is_empty())
        && !awaits_first_log(dirs)
        && ChosenCopy::read(&RealDisk, &dirs.snapshots).is_none()
    {
        let advice = match named.file_name().filter(|_| named.parent().is_some_and(|it| it.ends_with("version-2"))) {
            Some(name) => format!(
                "if the server's dataLogDir has a version-2/{}, pass that with {option}; otherwise pass this directory \
                 with {option}",
                name.display()
            ),
            None => no_log_advice(option),
        };
        return Err(Failure::new(format!("{}: no transaction log found: {advice}", dirs.logs.display())));
    }
    Ok(())
}

/// Whether the state record shows that a member keeps its logs in this directory, and has none since a SNAP sync.
fn awaits_first_log(dirs: &Dirs) -> bool {
    let record = Record::read(&RealDisk, dirs);
    let has = |name| dirs.logs.join(name).is_file();
    let has_synced =
        !has(WATERMARK) || Inventory::take(&RealDisk, dirs).is_ok_and(|files| files.syncs().next().is_some());
    record.markers.state.is_some() && record.files.log_dir.is_none() && has(STATE_COPY) && has_synced
}

fn holds_data(dir: &Path) -> Result<bool, Failure> {
    let names =
        if path_exists(dir)? { RealDisk.list(dir).map_err(|error| unreadable(dir, &error))? } else { Vec::new() };
    Ok(names.iter().any(|name| LogName::parse(name).is_some() || SnapshotName::parse(name).is_some()))
}

/// Runs a command on standard output, reports its failure, and returns its exit code.
pub(crate) fn finish(command: impl FnOnce(&mut Output) -> Result<u8, Failure>) -> ExitCode {
    let mut out = Output::to_stdout();
    let result = command(&mut out);
    let result = result.and_then(|code| out.flush().map(|()| code));
    match result {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            // Flush the results first, so that they appear before the error.
            let _ = out.flush();
            failure.tell();
            ExitCode::from(failure.code)
        }
    }
}

/// What the tools can ask of a running ensemble.
pub(crate) struct Questions {
    pub reliance: AskReliance,
    pub sessions: preflight::AskSessions,
    pub past_clients: history::AskMembers,
}

/// Runs a command; the result is the exit code.
pub(crate) fn execute(command: Command, ask: &Questions, out: &mut Output) -> Result<u8, Failure> {
    match command {
        Command::Check(args) => preflight::run(&args, ask, out),
        Command::Snapshot(command) => snapshot::run(command, out),
        Command::Txnlog(command) => txnlog::run(command, out),
        Command::Backup(args) => backup::backup(&args, out),
        Command::Restore(args) => backup::restore(&args, out),
        Command::Verify(args) => backup::verify(&args, out),
        Command::History(args) => history::history(&args, ask.past_clients, out),
        Command::Undelete(args) => history::undelete(&args, out),
        Command::Purge(args) => purge::run(&args, out),
        Command::Doctor(args) => doctor::run(&args, out),
        Command::Init(args) => init::run(&args, out),
        Command::Recover(args) => recover::run(&args, out),
    }
}
