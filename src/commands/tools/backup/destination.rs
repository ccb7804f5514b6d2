//! The data directories that a restore fills. At any point of interruption, a server finds either the complete data or
//! the placeholder that stops it, and another restore can begin again. Must not read the source.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::command::discard;
use crate::commands::tools::output::Failure;
use crate::commands::tools::recover::{create_dir, give_owner};
use crate::commands::tools::{in_use, keep_private, unreadable};
use crate::disk::markers::MARKERS;
use crate::disk::restore_placeholder::{self as placeholder, STAGING};
use crate::disk::{Dirs, Disk, FolderLock, Privacy, RealDisk, SnapshotName, StoreError, WATERMARK, replace_small};

/// Locked directories without data.
pub struct Destination {
    dirs: Dirs,
    /// Where the files are written.
    pub staging: Dirs,
    /// The directories that did not exist, children first.
    created: Vec<PathBuf>,
    /// An earlier restore has not finished here.
    was_unfinished: bool,
    _lock: FolderLock,
}

impl Destination {
    /// Locks the directories and writes the placeholder. Fails if they are in use or contain data.
    pub fn claim(dirs: &Dirs) -> Result<Destination, Failure> {
        in_use::refuse_if_held(dirs)?;
        leftovers(dirs)?;
        dirs.check(&RealDisk, true)?;
        let missing = both(dirs).into_iter().flat_map(Path::ancestors).filter(|dir| !dir.exists());
        let created = missing.map(Path::to_owned).collect();
        both(dirs).into_iter().try_for_each(create_dir)?;
        let _lock = FolderLock::take(dirs)?;
        let was_unfinished = placeholder::is_unfinished(&RealDisk, dirs)?;
        let staging = Dirs { snapshots: dirs.snapshots.join(STAGING), logs: dirs.logs.join(STAGING) };
        let destination = Destination { dirs: dirs.clone(), staging, created, was_unfinished, _lock };
        // A server may have written here before the lock was taken.
        leftovers(dirs)?;
        both(&destination.staging).into_iter().try_for_each(create_dir)?;
        if !dirs.snapshots.join(placeholder::NAME).is_file() {
            destination.write_placeholder(&[])?;
        }
        Ok(destination)
    }

    /// Undoes [`Destination::claim`]. Errors are ignored, so that they do not hide the reason for giving up.
    pub fn release(self) {
        if !self.was_unfinished {
            let _ = fs::remove_file(self.dirs.snapshots.join(placeholder::NAME));
            remove_staging(&self.dirs);
            self.created.iter().for_each(|dir| drop(fs::remove_dir(dir)));
        }
    }

    /// Removes the files of an earlier restore, and closes the new directories to users who cannot read the source.
    pub fn prepare(&self, privacy: Privacy) -> Result<(), Failure> {
        for path in leftovers(&self.dirs)? {
            RealDisk.remove(&path).map_err(StoreError::io(&path, "remove the file"))?;
        }
        both(&self.dirs).into_iter().try_for_each(sync)?;
        discard(&self.staging);
        let is_new = |dir: &&Path| self.was_unfinished || self.created.iter().any(|created| created == dir);
        for dir in both(&self.dirs).into_iter().filter(is_new).chain(both(&self.staging)) {
            keep_private(dir, privacy);
        }
        Ok(())
    }

    /// Moves the staged files into place. The snapshot is last, and completes the restore.
    pub fn commit(&self, privacy: Privacy) -> Result<(), Failure> {
        let (mut snapshots, mut others) = (Vec::new(), Vec::new());
        for (from, to) in both(&self.staging).into_iter().zip(both(&self.dirs)) {
            for name in RealDisk.list(from).map_err(|error| unreadable(from, &error))? {
                give_owner(&from.join(&name), to);
                let list = if SnapshotName::parse(&name).is_some() { &mut snapshots } else { &mut others };
                list.push((from.join(&name), to.join(&name)));
            }
            keep_private(from, privacy);
        }
        self.write_placeholder(&Vec::from_iter(others.iter().filter_map(|(staged, _)| identity(staged))))?;
        for moves in [others, snapshots] {
            for (from, to) in moves {
                RealDisk.rename(&from, &to).map_err(StoreError::io(&to, "move the restored file into place"))?;
            }
            both(&self.dirs).into_iter().try_for_each(sync)?;
        }
        placeholder::remove_if_finished(&RealDisk, &self.dirs)?;
        remove_staging(&self.dirs);
        sync(&self.dirs.snapshots)
    }

    /// `moved` identifies the files that another restore may remove.
    fn write_placeholder(&self, moved: &[String]) -> Result<(), Failure> {
        let [staged, path] = [&self.staging, &self.dirs].map(|dirs| dirs.snapshots.join(placeholder::NAME));
        let written = replace_small(&RealDisk, &staged, placeholder::content(moved).as_bytes()).and_then(|()| {
            // Apache ZooKeeper skips a snapshot that it may not read.
            let _ = fs::set_permissions(&staged, fs::Permissions::from_mode(0o644));
            RealDisk.rename(&staged, &path)
        });
        written.map_err(StoreError::io(&path, "write the file"))?;
        sync(&self.dirs.snapshots)
    }
}

/// Removes the staged files of a restore. If that fails in a directory without data, a server reports it.
pub fn remove_staging(dirs: &Dirs) {
    both(dirs).into_iter().for_each(|dir| drop(fs::remove_dir_all(dir.join(STAGING))));
}

/// The log directory, and the snapshot directory if it is another one.
fn both(dirs: &Dirs) -> Vec<&Path> {
    let mut both = vec![dirs.logs.as_path(), dirs.snapshots.as_path()];
    both.dedup();
    both
}

fn sync(dir: &Path) -> Result<(), Failure> {
    Ok(RealDisk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))?)
}

/// Tells a restored file from another one of the same name.
fn identity(path: &Path) -> Option<String> {
    let found = path.symlink_metadata().ok()?;
    Some(format!("{} {} {}.{}", path.file_name()?.display(), found.len(), found.mtime(), found.mtime_nsec()))
}

/// The files that a restore removes: those that an unfinished one has moved into place, and markers without data. Any
/// other file is an error.
fn leftovers(dirs: &Dirs) -> Result<Vec<PathBuf>, Failure> {
    let moved = fs::read_to_string(dirs.snapshots.join(placeholder::NAME)).unwrap_or_default();
    let mut paths = Vec::new();
    for dir in both(dirs).into_iter().filter(|dir| dir.is_dir()) {
        let names = RealDisk.list(dir).map_err(|error| unreadable(dir, &error))?;
        for name in names.into_iter().filter(|name| name != placeholder::NAME) {
            let path = dir.join(&name);
            let was_moved = identity(&path).is_some_and(|identity| moved.lines().any(|line| line == identity));
            if !was_moved && name != WATERMARK && !MARKERS.contains(&name.as_str()) {
                return Err(Failure::new(format!(
                    "{}: the directory is not empty ({name}): move its content away first. Nothing was changed",
                    dir.display()
                )));
            }
            paths.push(path);
        }
    }
    Ok(paths)
}
