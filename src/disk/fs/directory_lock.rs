//! Who may write to data folders. A server keeps an exclusive lock on the folders themselves for its lifetime, and a
//! tool while it changes something; no file is added that Apache's server would wonder at. The system releases the lock
//! when its holder ends, however it ends. Apache's server knows nothing of it, and is recognized by other signs.

use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};

use super::dirs::Dirs;
use super::error::StoreError;
use super::process_scan;

/// So long a folder that is in use is tried again: a tool that only looks takes its lock for an instant, and a server that
/// was told to stop may not have ended.
const PATIENCE: Duration = Duration::from_millis(500);

/// The locks of a server's or a tool's folders, until dropped.
#[derive(Debug)]
pub struct FolderLock {
    _folders: Vec<File>,
}

impl FolderLock {
    /// Locks folders that are there. Fails when somebody else holds one of them, or a server of Apache's uses it; on a file system without locks there is
    /// nothing to hold, and the log says so.
    pub fn take(dirs: &Dirs) -> Result<Self, StoreError> {
        let mut folders = vec![&dirs.snapshots];
        if dirs.logs != dirs.snapshots {
            folders.push(&dirs.logs);
        }
        let mut locked = Vec::new();
        for dir in folders {
            locked.extend(take(dir)?);
        }
        let started = Instant::now();
        while let Some(sign) = process_scan::apache_server(dirs) {
            if started.elapsed() > PATIENCE {
                let why = format!(
                    "another server is using this directory: {sign}. Two servers would corrupt the data; stop the other one first"
                );
                return Err(StoreError::Held { path: dirs.snapshots.clone(), why });
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(FolderLock { _folders: locked })
    }

    /// True when somebody holds the lock of a folder.
    pub fn is_taken(dir: &Path) -> bool {
        let Ok(file) = File::open(dir) else { return false };
        flock(&file, FlockOperation::NonBlockingLockShared) == Err(rustix::io::Errno::WOULDBLOCK)
    }
}

fn take(dir: &Path) -> Result<Option<File>, StoreError> {
    let file = File::open(dir).map_err(StoreError::io(dir, "open the directory"))?;
    let started = Instant::now();
    loop {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(Some(file)),
            Err(rustix::io::Errno::WOULDBLOCK) if started.elapsed() < PATIENCE => {
                std::thread::sleep(Duration::from_millis(20));
            }
            Err(rustix::io::Errno::WOULDBLOCK) => {
                let why = "another server or tool has locked this directory. Two writers would corrupt the data; stop the other one first";
                // Not `Held`: a lock may outlive its holder, one that hangs in the kernel or whose machine died, and a service is to
                // come up once it is gone.
                return Err(StoreError::Folder { path: dir.to_owned(), why: why.into() });
            }
            Err(error) => {
                let error = io::Error::from(error);
                tracing::warn!(dir = %dir.display(), %error, "this file system does not support locks: a second server on this directory would not be detected");
                return Ok(None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_holder_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        let dirs = Dirs::new(dir.path(), None);
        let lock = FolderLock::take(&dirs).unwrap();
        assert!(FolderLock::is_taken(&dirs.snapshots));
        let error = FolderLock::take(&dirs).unwrap_err();
        assert_eq!(error.exit_code(), 3, "a service is started again");
        assert!(error.to_string().contains("another server or tool"), "{error}");
        drop(lock);
        assert!(!FolderLock::is_taken(&dirs.snapshots));
        FolderLock::take(&dirs).unwrap();
    }
}
