//! Detects whether a server is using a data directory. Tools check this before they write there.
//!
//! There are four kinds of evidence: the lock that an Oxkeeper server holds for its lifetime; a process with an open
//! file in the directory, as any server has after its first write; a running Java server whose configuration names the
//! directory; and the pid file of zkServer.sh. None detects a server on another machine that shares the file system.

use std::path::Path;

use super::output::Failure;
use crate::disk::{Dirs, FolderLock, RealDisk, folder_of, markers, owner, process_scan};

/// Describes the evidence that the directories are in use; `None` if there is none.
pub(super) fn evidence(dirs: &Dirs) -> Option<String> {
    let locked = [&dirs.snapshots, &dirs.logs].into_iter().find_map(|dir| locked(dir));
    locked
        .or_else(|| pid_file(dirs))
        .or_else(|| process_scan::writer(dirs))
        .or_else(|| process_scan::apache_server(dirs))
        .or_else(|| process_scan::log_writer(dirs))
}

/// The process id of the Oxkeeper server that runs on these directories.
pub(super) fn server_of(dirs: &Dirs) -> Option<u32> {
    let mut pids = FolderLock::is_taken(&dirs.snapshots).then(process_scan::command_lines)?.map(|(pid, _)| pid);
    pids.find(|pid| process_scan::is_server(*pid) && process_scan::is_server_of(*pid, dirs))
}

/// Locks the directories for a tool that changes them. Fails if a server is using them.
pub(super) fn hold(dirs: &Dirs) -> Result<FolderLock, Failure> {
    refuse_if_held(dirs)?;
    owner::act_for_owners(dirs);
    Ok(FolderLock::take(dirs)?)
}

/// Fails when a server holds the directories, or was interrupted while it replaced their files.
pub(super) fn refuse_if_held(dirs: &Dirs) -> Result<(), Failure> {
    if let Some(user) = process_scan::hidden_user(dirs) {
        return Err(Failure::new(format!(
            "{}: user id {user} has written the newest files, and this user cannot see whether that server still runs. \
             Run this command as root; nothing was changed",
            dirs.snapshots.display()
        )));
    }

    match evidence(dirs) {
        None => Ok(markers::refuse_unfinished_rescue(&RealDisk, dirs)?),
        Some(sign) => Err(Failure::new(format!(
            "{}: a server holds this directory: {sign}. Stop it first; nothing was changed",
            dirs.snapshots.display()
        ))),
    }
}

/// Reports an exclusive lock on `dir`.
fn locked(dir: &Path) -> Option<String> {
    FolderLock::is_taken(dir).then(|| format!("{} is locked by a running server or tool", dir.display()))
}

fn pid_file(dirs: &Dirs) -> Option<String> {
    let path = folder_of(&dirs.snapshots).join("zookeeper_server.pid");
    let pid: u32 = std::fs::read_to_string(&path).ok()?.trim().parse().ok()?;
    process_scan::is_server(pid).then(|| format!("{} names the running process {pid}", path.display()))
}
