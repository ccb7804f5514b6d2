//! Takes data files out of use: removes them, or renames them with a prefix that no server reads, so that an operator
//! can still recover their content. The callers decide which files.

use std::io;
use std::path::{Path, PathBuf};

use super::Disk;
use super::dirs::Dirs;
use super::error::StoreError;

/// The name prefix of files that another history has replaced.
pub const SUPERSEDED: &str = "superseded-";
/// The name prefix of files that a TRUNC sync has removed. They hold only the truncated part, not a complete history.
pub(crate) const CUT: &str = "superseded-cut-";

/// The path that preserves a log whose records recovery has discarded. No server reads a file of that name.
pub(crate) fn discarded_log_path(log: &Path) -> PathBuf {
    log.with_file_name(format!("given-up-{}", log.file_name().unwrap_or_default().to_string_lossy()))
}

/// Durably renames a file with `prefix`, which removes it from this server's history.
pub(crate) fn set_aside<D: Disk>(disk: &D, dir: &Path, name: &str, prefix: &str) -> Result<(), StoreError> {
    let path = dir.join(name);
    match disk.rename(&path, &dir.join(format!("{prefix}{name}"))) {
        // A concurrent purge has removed the file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        renamed => renamed.map_err(StoreError::io(&path, "rename the file"))?,
    }
    disk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))
}

/// The paths of all `superseded-*` files.
pub(crate) fn superseded<D: Disk>(disk: &D, dirs: &Dirs) -> Result<Vec<PathBuf>, StoreError> {
    let mut found = Vec::new();
    let both = [&dirs.snapshots, &dirs.logs];
    for dir in &both[..if dirs.snapshots == dirs.logs { 1 } else { 2 }] {
        let names = disk.list(dir).map_err(StoreError::io(dir, "list the directory"))?;
        found.extend(names.into_iter().filter(|name| name.starts_with(SUPERSEDED)).map(|name| dir.join(name)));
    }
    Ok(found)
}

/// Removes a file. A missing file is not an error, because a concurrent purge may have removed it.
pub(crate) fn remove<D: Disk>(disk: &D, path: &Path) -> Result<(), StoreError> {
    match disk.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StoreError::io(path, "remove the file")),
    }
}

/// Removes a file and fsyncs its directory.
pub(crate) fn remove_durably<D: Disk>(disk: &D, dir: &Path, name: &str) -> Result<(), StoreError> {
    remove(disk, &dir.join(name))?;
    disk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))
}
