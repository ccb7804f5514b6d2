//! What `recover`, `restore`, `init` and `doctor` share of the real file system: owners, permissions and the
//! subdirectories of `version-2`. Must not depend on any of these tools.

use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use super::output::{ProgressReader, bar};
use crate::disk::procedures::disaster_recovery::{ASIDE, ToolDisk};
use crate::disk::{Dirs, Disk, Privacy, RealDisk, restore_placeholder};

/// How to go back to the data in one of [`data_set_aside`].
pub const UNDO: &str =
    "To use this data again, run `oxkeeper recover --rejoin`, and move these files back up one level";

impl ToolDisk for RealDisk {
    /// Errors are ignored, because only root may change the owner.
    fn give_owner(&self, path: &Path, like: &Path) {
        let _ = like.metadata().and_then(|like| lchown(path, Some(like.uid()), Some(like.gid())));
    }

    fn keep_private(&self, dir: &Path, like: &Dirs) {
        super::keep_private(dir, Privacy::of_data(like));
    }

    fn remove_empty_dir(&self, dir: &Path) {
        let _ = fs::remove_dir(dir);
    }

    fn with_progress<R: Read>(&self, snapshot: R, bytes: u64) -> impl Read {
        ProgressReader::new(snapshot, bar("loading", bytes))
    }
}

/// The subdirectories into which snapshots have been set aside, the oldest first.
pub fn data_set_aside(dirs: &Dirs) -> Vec<PathBuf> {
    let entries = fs::read_dir(&dirs.snapshots).into_iter().flatten().flatten();
    let ours = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(ASIDE)).map(|entry| entry.path());
    let has_data =
        |dir: &PathBuf| RealDisk.list(dir).is_ok_and(|names| names.iter().any(|name| name.starts_with("snapshot.")));
    let mut found = Vec::from_iter(ours.filter(has_data));
    found.sort();
    found
}

/// Removes the staged files of a restore. If that fails in a directory without data, a server reports it.
pub fn remove_staging(dirs: &Dirs) {
    for dir in [&dirs.logs, &dirs.snapshots] {
        let _ = fs::remove_dir_all(dir.join(restore_placeholder::STAGING));
    }
}
