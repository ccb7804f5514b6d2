//! Takes data files out of use: removes them, or renames them with a prefix that no server reads, so that an operator
//! can still recover their content. The callers decide which files.

use std::io;
use std::path::{Path, PathBuf};

use super::Disk;
use super::dirs::Dirs;
use super::error::StoreError;

/// What files are called that another history has replaced.
pub const SUPERSEDED: &str = "superseded-";
/// What files are called that hold what was taken back: nothing but that, and no history by themselves.
pub(crate) const CUT: &str = "superseded-cut-";

/// Where a log is kept out of which records were given up. Nobody reads it as a log.
pub(crate) fn given_up(log: &Path) -> PathBuf {
    log.with_file_name(format!("given-up-{}", log.file_name().unwrap_or_default().to_string_lossy()))
}

/// A file is none of this server's history any more, for good.
pub(crate) fn set_aside<D: Disk>(disk: &D, dir: &Path, name: &str, prefix: &str) -> Result<(), StoreError> {
    let path = dir.join(name);
    match disk.rename(&path, &dir.join(format!("{prefix}{name}"))) {
        // A purge was quicker.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        renamed => renamed.map_err(StoreError::io(&path, "rename the file"))?,
    }
    disk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))
}

/// What was set aside, and stands there still.
pub(crate) fn superseded<D: Disk>(disk: &D, dirs: &Dirs) -> Result<Vec<PathBuf>, StoreError> {
    let mut found = Vec::new();
    let both = [&dirs.snapshots, &dirs.logs];
    for dir in &both[..if dirs.snapshots == dirs.logs { 1 } else { 2 }] {
        let names = disk.list(dir).map_err(StoreError::io(dir, "list the directory"))?;
        found.extend(names.into_iter().filter(|name| name.starts_with(SUPERSEDED)).map(|name| dir.join(name)));
    }
    Ok(found)
}

/// Somebody else's cleaning may have been quicker.
pub(crate) fn remove<D: Disk>(disk: &D, path: &Path) -> Result<(), StoreError> {
    match disk.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StoreError::io(path, "remove the file")),
    }
}
