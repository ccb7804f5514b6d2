//! The directories and files that a restart of a running server would read, and whether they are still in place.
//!
//! Writes to an unlinked or renamed file succeed, so the log writer cannot notice that its file is gone. The writers
//! report their files here, and another thread compares them with the file system. A commit costs no system call.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::fs::dirs::{Dirs, length};
use crate::disk::fs::error::StoreError;
use crate::disk::fs::real_disk::RealDisk;
use crate::wire::proto::Zxid;

/// A path that was removed, renamed, replaced or truncated by another process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Loss {
    /// A data directory or the open log: new writes would not survive a restart.
    Active(PathBuf),
    /// The newest snapshot or a closed log after it: a new snapshot repairs this.
    Closed(PathBuf),
}

/// A directory or file that is expected at a path.
#[derive(Debug, Clone)]
struct Expected {
    path: PathBuf,
    /// Set while the server writes to it. An open descriptor keeps the inode number from changing or being reused.
    open: Option<Arc<File>>,
    bytes_min: u64,
    /// The last transaction in the file.
    last: Zxid,
}

impl Expected {
    fn closed(path: PathBuf, bytes_min: u64, last: Zxid) -> Self {
        Expected { path, open: None, bytes_min, last }
    }

    fn opened(path: PathBuf, file: Option<File>, last: Zxid) -> Self {
        let mut expected = Expected { path, open: file.map(Arc::new), bytes_min: 0, last };
        // Some FUSE file systems have no stable inode numbers. Only the name can be checked there.
        if expected.is_lost() {
            expected.open = None;
        }
        expected
    }

    /// Errors that do not prove a loss, such as EIO, are left to the writers.
    fn is_lost(&self) -> bool {
        use io::ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
        let found = match fs::metadata(&self.path) {
            Ok(found) => found,
            Err(error) => return matches!(error.kind(), NotFound | NotADirectory | StaleNetworkFileHandle),
        };
        let is_another = |open: Metadata| (open.dev(), open.ino()) != (found.dev(), found.ino());
        found.len() < self.bytes_min || self.open.as_ref().is_some_and(|open| open.metadata().is_ok_and(is_another))
    }
}

#[derive(Debug, Default)]
struct State {
    directories: Vec<Expected>,
    snapshot: Option<Expected>,
    /// Closed logs with transactions after the snapshot.
    closed_logs: Vec<Expected>,
    open_log: Option<Expected>,
    /// How many files the log writer has begun.
    logs_begun: u64,
    /// The first [`Loss::Active`]. It is final, even if the path reappears.
    lost: Option<PathBuf>,
}

impl State {
    fn forget_covered_logs(&mut self) {
        let covered = self.snapshot.as_ref().map(|snapshot| snapshot.last);
        self.closed_logs.retain(|log| Some(log.last) > covered);
    }

    fn closed_files(&self) -> impl Iterator<Item = &Expected> {
        self.snapshot.iter().chain(&self.closed_logs)
    }
}

/// The files that hold a running server's state. The lock is never held during a system call.
#[derive(Debug)]
pub(crate) struct LiveFiles {
    dirs: Dirs,
    state: Mutex<State>,
}

impl LiveFiles {
    /// Creates a tracker that expects no files yet.
    pub(crate) fn new(dirs: Dirs) -> Self {
        LiveFiles { dirs, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Expects the directories that are at the configured paths now, unless they are expected already. A member creates
    /// a missing log directory only during a sync.
    fn expect_directories(&self) -> Result<(), StoreError> {
        for path in [&self.dirs.snapshots, &self.dirs.logs] {
            if !path.is_dir() || self.state().directories.iter().any(|known| known.path == *path) {
                continue;
            }
            let file = File::open(path).map_err(StoreError::io(path, "open the directory"))?;
            let directory = Expected::opened(path.clone(), Some(file), Zxid::ZERO);
            self.state().directories.push(directory);
        }
        Ok(())
    }

    /// Expects the directories, the newest snapshot and the logs after it, which end at `last`. No log may be open.
    pub(crate) fn expect_files(&self, last: Zxid) -> Result<(), StoreError> {
        self.expect_directories()?;
        if !self.state().directories.iter().any(|known| known.path == self.dirs.logs) {
            return Ok(());
        }
        let found = |path: PathBuf, last| length(&RealDisk, &path).map(|bytes| Expected::closed(path, bytes, last));
        let newest = self.dirs.list_snapshots(&RealDisk)?.into_iter().next();
        let covered = newest.as_ref().map(|snapshot| snapshot.zxid);
        let snapshot = newest.map(|snapshot| found(self.dirs.snapshots.join(snapshot.name), snapshot.zxid));
        let (mut logs, mut end) = (Vec::new(), last);
        for log in self.dirs.list_logs(&RealDisk)?.into_iter().rev().filter(|log| log.zxid <= last) {
            if Some(end) <= covered {
                break;
            }
            logs.push(found(self.dirs.logs.join(log.name), end)?);
            end = Zxid(log.zxid.0 - 1);
        }
        let snapshot = snapshot.transpose()?;
        let mut state = self.state();
        (state.snapshot, state.closed_logs) = (snapshot, logs);
        Ok(())
    }

    /// Stops tracking files before the server itself removes or truncates them. The caller then calls
    /// [`LiveFiles::expect_files`].
    pub(crate) fn forget_files(&self) {
        self.log_closed();
        let mut state = self.state();
        (state.snapshot, state.closed_logs) = (None, Vec::new());
    }

    /// Records a commit of `first..=last`. `logs_begun` counts the files that the log writer has created. `open_bytes`
    /// is the size of the open log, or 0 if the commit closed it.
    pub(crate) fn logged(&self, (first, last): (Zxid, Zxid), logs_begun: u64, open_bytes: u64) {
        let mut state = self.state();
        if state.logs_begun != logs_begun {
            drop(state);
            let path = self.dirs.log_path(first);
            let log = Expected::opened(path.clone(), File::open(path).ok(), last);
            state = self.state();
            (state.logs_begun, state.open_log) = (logs_begun, Some(log));
        }
        if let Some(log) = &mut state.open_log {
            (log.last, log.bytes_min) = (last, log.bytes_min.max(open_bytes));
        }
        drop(state);
        if open_bytes == 0 {
            self.log_closed();
        }
    }

    /// Records that the log writer has closed its file.
    pub(crate) fn log_closed(&self) {
        let Some(log) = self.state().open_log.take() else { return };
        // Compare the inodes now, because the descriptor is about to be closed.
        let is_lost = log.is_lost();
        let mut state = self.state();
        if is_lost {
            state.lost.get_or_insert(log.path.clone());
        }
        state.closed_logs.push(Expected::closed(log.path, log.bytes_min, log.last));
        state.forget_covered_logs();
    }

    /// The last transaction of the closed logs that the newest snapshot does not cover.
    pub(crate) fn closed_up_to(&self) -> Option<Zxid> {
        self.state().closed_logs.iter().map(|log| log.last).max()
    }

    /// Records a snapshot that covers all transactions up to `zxid`. Older files are no longer needed.
    pub(crate) fn snapshot_written(&self, path: PathBuf, bytes: u64, zxid: Zxid) {
        let mut state = self.state();
        state.snapshot = Some(Expected::closed(path, bytes, zxid));
        state.forget_covered_logs();
    }

    /// Compares the expected files with the file system.
    pub(crate) fn check(&self) -> Option<Loss> {
        let (active, closed): (Vec<_>, Vec<_>) = {
            let state = self.state();
            (
                state.directories.iter().chain(&state.open_log).cloned().collect(),
                state.closed_files().cloned().collect(),
            )
        };
        let (active, closed) = (active.into_iter().find(Expected::is_lost), closed.into_iter().find(Expected::is_lost));
        // The server may have finished with a file meanwhile, and purged it.
        let mut state = self.state();
        let still = |lost: &Expected, now: &Expected| now.path == lost.path && now.bytes_min >= lost.bytes_min;
        if let Some(lost) = active
            && state.directories.iter().chain(&state.open_log).any(|now| still(&lost, now))
        {
            state.lost.get_or_insert(lost.path);
        }
        let closed = closed.filter(|lost| state.closed_files().any(|now| still(lost, now)));
        state.lost.clone().map(Loss::Active).or(closed.map(|lost| Loss::Closed(lost.path)))
    }

    /// The permissions that the snapshot directory had, even if it has been removed.
    pub(crate) fn directory_permissions(&self) -> Option<fs::Permissions> {
        let directory = self.state().directories.first()?.open.clone()?;
        Some(directory.metadata().ok()?.permissions())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Compression;
    use std::path::Path;

    /// `snapshot.4`, the closed logs 1..=2 and 3..=6, and the open log 7..=8, with a separate `dataLogDir`.
    fn running() -> (tempfile::TempDir, Dirs, LiveFiles) {
        let top = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(&top.path().join("data"), Some(&top.path().join("logs")));
        dirs.open(&RealDisk, true).unwrap();
        for path in [dirs.snapshot_path(Zxid(4), Compression::None), dirs.log_path(Zxid(1)), dirs.log_path(Zxid(3))] {
            fs::write(path, [1; 10]).unwrap();
        }
        let files = LiveFiles::new(dirs.clone());
        files.expect_directories().unwrap();
        files.expect_files(Zxid(6)).unwrap();
        fs::write(dirs.log_path(Zxid(7)), [1; 10]).unwrap();
        files.logged((Zxid(7), Zxid(8)), 1, 10);
        assert_eq!(files.check(), None);
        (top, dirs, files)
    }

    fn replace(path: &Path) {
        let old = path.with_file_name("old");
        fs::rename(path, &old).unwrap();
        if old.is_dir() {
            fs::create_dir(path).unwrap();
        } else {
            fs::copy(old, path).unwrap();
        }
    }

    #[test]
    fn a_directory_or_the_open_log_that_is_removed_renamed_or_replaced_is_noticed() {
        let remove = |path: &Path| fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).unwrap();
        let rename = |path: &Path| fs::rename(path, path.with_file_name("old")).unwrap();
        for damage in [remove, rename, replace] {
            for name in ["data", "logs", "data/version-2", "logs/version-2", "logs/version-2/log.7"] {
                let (top, _, files) = running();
                damage(&top.path().join(name));
                assert!(matches!(files.check(), Some(Loss::Active(_))), "{name}");
            }
        }
    }

    #[test]
    fn a_log_that_is_truncated_or_replaced_just_before_it_is_closed_is_noticed() {
        for damage in [|path: &Path| fs::write(path, [1; 9]).unwrap(), replace] {
            let (_top, dirs, files) = running();
            damage(&dirs.log_path(Zxid(7)));
            files.log_closed();
            assert_eq!(files.check(), Some(Loss::Active(dirs.log_path(Zxid(7)))));
        }
    }

    #[test]
    fn closed_files_are_needed_until_a_snapshot_covers_them() {
        let (_top, dirs, files) = running();
        fs::remove_file(dirs.log_path(Zxid(1))).unwrap();
        assert_eq!(files.check(), None, "a purge may remove it");
        fs::remove_file(dirs.log_path(Zxid(3))).unwrap();
        assert_eq!(files.check(), Some(Loss::Closed(dirs.log_path(Zxid(3)))));
        let snapshot = dirs.snapshot_path(Zxid(6), Compression::None);
        fs::write(&snapshot, [1; 10]).unwrap();
        files.snapshot_written(snapshot.clone(), 10, Zxid(6));
        assert_eq!(files.check(), None);
        fs::remove_file(&snapshot).unwrap();
        assert_eq!(files.check(), Some(Loss::Closed(snapshot)));
    }
}
