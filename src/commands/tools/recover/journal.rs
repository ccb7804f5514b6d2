//! Replaces files of one member without deleting any, so that an interrupted change can be completed: the new files
//! are staged, a journal names the old ones, and only then is anything renamed. Must not decide what is replaced.

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::names_in;
use crate::commands::tools::keep_private;
use crate::commands::tools::output::Failure;
use crate::disk::markers::RECOVERY_JOURNAL;
use crate::disk::{Dirs, Disk, LogName, Privacy, RealDisk, SnapshotName, StoreError, folder_of, replace_small};

/// The subdirectory for the new files.
const STAGING: &str = "unfinished-recovery";

/// A change that is ready to be carried out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Journal {
    /// The subdirectory that gets the old files.
    pub aside: String,
    old: Vec<String>,
    kept: Vec<String>,
    new: Vec<String>,
    /// The last transaction, if this member was chosen.
    pub chosen: Option<i64>,
}

impl Journal {
    /// The change that an interrupted run has left, unless a server has written here since.
    pub fn pending(dirs: &Dirs) -> Result<Option<Journal>, Failure> {
        let bytes = fs::read(dirs.snapshots.join(RECOVERY_JOURNAL)).unwrap_or_default();
        let Ok(journal) = serde_json::from_slice::<Journal>(&bytes) else { return Ok(None) };
        let is_known =
            |name: &String| [&journal.old, &journal.kept, &journal.new].iter().any(|names| names.contains(name));
        let is_plain = Path::new(&journal.aside).file_name().is_some_and(|name| *name == *journal.aside);
        let is_current = all_names(dirs)?.iter().filter(|name| is_data(name)).all(is_known);
        Ok((is_plain && is_current).then_some(journal))
    }

    /// Lets `stage` write the new files into the directories that it is given, and records the change durably. The
    /// files that a server reads stay as they are.
    pub fn prepare(
        dirs: &Dirs,
        aside: &str,
        (old, kept): (Vec<String>, Vec<String>),
        chosen: Option<i64>,
        stage: impl FnOnce(&Dirs) -> Result<(), Failure>,
    ) -> Result<Journal, Failure> {
        let (path, staging) = (dirs.snapshots.join(RECOVERY_JOURNAL), dirs.snapshots.join(STAGING));
        if path.exists() {
            remove_durably(dirs, &path)?;
        }
        if staging.exists() {
            fs::remove_dir_all(&staging).map_err(StoreError::io(&staging, "remove the directory"))?;
        }
        create_dir(&staging)?;
        let privacy = Privacy::of_data(dirs);
        keep_private(&staging, privacy);
        stage(&Dirs { snapshots: staging.clone(), logs: staging.clone() })?;
        let journal = Journal { aside: aside.into(), old, kept, new: names_in(&staging)?, chosen };
        journal.new.iter().for_each(|name| give_owner(&staging.join(name), &dirs.snapshots));
        keep_private(&staging, privacy);
        let text = serde_json::to_vec(&journal).map_err(|error| Failure::new(error.to_string()))?;
        replace_small(&RealDisk, &path, &text).map_err(StoreError::io(&path, "write the file"))?;
        Ok(journal)
    }

    /// Whether `name` is among the new files.
    pub fn creates(&self, name: &str) -> bool {
        self.new.iter().any(|new| new == name)
    }

    /// Performs the remaining steps of the change. It can be repeated after an interruption.
    pub fn finish(&self, dirs: &Dirs) -> Result<(), Failure> {
        // The epochs and markers go last, so that a server that is started too early notices the loss of its data.
        let mut old = Vec::from_iter(&self.old);
        old.sort_by_key(|name| (!is_data(name), SnapshotName::parse(name).is_none(), SnapshotName::parse(name)));
        for (name, dir) in old.into_iter().flat_map(|name| [(name, &dirs.snapshots), (name, &dirs.logs)]) {
            // Once the old file is aside, a file of that name is the new one.
            let (path, aside) = (dir.join(name), dir.join(&self.aside));
            if names_file(&path) && !names_file(&aside.join(name)) {
                create_dir(&aside)?;
                move_file(&path, &aside.join(name))?;
            }
        }
        let staging = dirs.snapshots.join(STAGING);
        let mut new = names_in(&staging)?;
        new.sort_by_key(|name| name == super::FORCE_ELECTION);
        new.iter().try_for_each(|name| move_file(&staging.join(name), &dirs.snapshots.join(name)))?;
        // An empty directory that stays does no harm.
        let _ = fs::remove_dir(&staging);
        remove_durably(dirs, &dirs.snapshots.join(RECOVERY_JOURNAL))
    }
}

/// The names of the files in both directories, sorted.
pub fn all_names(dirs: &Dirs) -> Result<Vec<String>, Failure> {
    let mut names = [names_in(&dirs.snapshots)?, names_in(&dirs.logs)?].concat();
    names.sort();
    names.dedup();
    Ok(names)
}

/// Whether a server reads this file as a snapshot or a log.
fn is_data(name: &str) -> bool {
    LogName::parse(name).is_some() || SnapshotName::parse(name).is_some()
}

/// Whether the directory entry exists, even as a dangling symbolic link.
fn names_file(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

fn sync(dir: &Path) -> Result<(), Failure> {
    Ok(RealDisk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))?)
}

fn move_file(from: &Path, to: &Path) -> Result<(), Failure> {
    RealDisk.rename(from, to).map_err(StoreError::io(from, "move the file"))?;
    [to, from].into_iter().try_for_each(|path| sync(&folder_of(path)))
}

fn remove_durably(dirs: &Dirs, path: &Path) -> Result<(), Failure> {
    RealDisk.remove(path).map_err(StoreError::io(path, "remove the file"))?;
    sync(&dirs.snapshots)
}

/// Creates `dir` and its missing parents, durably.
pub fn create_dir(dir: &Path) -> Result<(), Failure> {
    if !dir.is_dir() {
        let parent = &folder_of(dir);
        if dir.file_name().is_some() {
            create_dir(parent)?;
        }
        RealDisk.create_dir(dir).map_err(StoreError::io(dir, "create the directory"))?;
        give_owner(dir, parent);
        sync(parent)?;
    }
    Ok(())
}

/// Gives `path` the owner of `like`, so that the server's user owns the files when root runs the tool. Errors are
/// ignored, because only root may change the owner.
pub fn give_owner(path: &Path, like: &Path) {
    let _ = like.metadata().and_then(|like| lchown(path, Some(like.uid()), Some(like.gid())));
}
