//! Whether a server holds a data folder. Asked before anything is written there, and said aloud when the answer is yes.
//!
//! Four signs are looked at: the lock that an Oxkeeper server keeps on its folders for its lifetime; a process that has
//! a file in them open, as any server has once it has written; a running server of Apache's whose configuration names
//! them; and a pid file of zkServer.sh. A server on another machine, on a shared file system, shows none of them.

use std::path::Path;

use super::output::Failure;
use crate::disk::{Dirs, FolderLock, RealDisk, folder_of, holder as processes, markers};

/// What shows that a folder is in use; `None` when nothing does.
pub fn holder(dirs: &Dirs) -> Option<String> {
    let locked = [&dirs.snapshots, &dirs.logs].into_iter().find_map(|dir| locked(dir));
    locked.or_else(|| pid_file(dirs)).or_else(|| processes::writer(dirs)).or_else(|| processes::apache_server(dirs))
}

/// Takes the folders for a tool that changes them, or says which server holds them.
pub fn hold(dirs: &Dirs) -> Result<FolderLock, Failure> {
    refuse_if_held(dirs)?;
    Ok(FolderLock::take(dirs)?)
}

/// Fails when a server holds the directories, or was interrupted while it replaced their files.
pub fn refuse_if_held(dirs: &Dirs) -> Result<(), Failure> {
    match holder(dirs) {
        None => Ok(markers::refuse_unfinished_rescue(&RealDisk, dirs)?),
        Some(sign) => Err(Failure::new(format!(
            "{}: a server holds this directory: {sign}. Stop it first; nothing was changed",
            dirs.snapshots.display()
        ))),
    }
}

/// An exclusive lock is in somebody's hands.
fn locked(dir: &Path) -> Option<String> {
    FolderLock::is_taken(dir).then(|| format!("{} is locked by a running server or tool", dir.display()))
}

fn pid_file(dirs: &Dirs) -> Option<String> {
    let path = folder_of(&dirs.snapshots).join("zookeeper_server.pid");
    let pid: u32 = std::fs::read_to_string(&path).ok()?.trim().parse().ok()?;
    processes::is_server(pid).then(|| format!("{} names the running process {pid}", path.display()))
}
