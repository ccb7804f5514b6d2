//! Keeps a copy of data as private as its source. It compares the group and the permission bits of files and of the
//! directories above them, and does not read POSIX ACLs.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use super::dirs::{Dirs, LogName, SnapshotName};
use super::{Disk, real_disk::RealDisk};

/// Who can read a file, besides its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Privacy {
    Public,
    Group(u32),
    Owner,
}

impl Privacy {
    /// Who can reach and read `file`. A file that has been removed restricts nothing.
    pub(crate) fn of(file: &Path) -> Privacy {
        let Ok(file) = file.canonicalize() else { return Privacy::Public };
        let of_one = |path: &Path| {
            let Ok(found) = fs::metadata(path) else { return Privacy::Public };
            let needed = if found.is_dir() { 0o1 } else { 0o4 };
            match (found.mode() & needed != 0, found.mode() & (needed << 3) != 0) {
                (true, _) => Privacy::Public,
                (false, true) => Privacy::Group(found.gid()),
                (false, false) => Privacy::Owner,
            }
        };
        file.ancestors().map(of_one).fold(Privacy::Public, Privacy::and)
    }

    /// Who can read all snapshots and logs.
    pub(crate) fn of_data(dirs: &Dirs) -> Privacy {
        let is_data = |name: &String| LogName::parse(name).is_some() || SnapshotName::parse(name).is_some();
        let of_dir = |dir: &Path| {
            let names = RealDisk.list(dir).unwrap_or_default().into_iter().filter(is_data);
            names.map(|name| Privacy::of(&dir.join(name))).fold(Privacy::of(dir), Privacy::and)
        };
        of_dir(&dirs.snapshots).and(of_dir(&dirs.logs))
    }

    /// Who can read both.
    pub(crate) fn and(self, other: Privacy) -> Privacy {
        match (self, other) {
            (Privacy::Public, stricter) | (stricter, Privacy::Public) => stricter,
            _ if self == other => self,
            _ => Privacy::Owner,
        }
    }

    /// The part of `mode` that `file` may have. Gives it the source's group, if that group may read.
    pub(crate) fn permitted(self, file: &File, mode: u32) -> Permissions {
        Permissions::from_mode(match self {
            Privacy::Public => mode,
            Privacy::Group(gid) if fchown(file, None, Some(gid)).is_ok() => mode & !0o007,
            Privacy::Group(_) | Privacy::Owner => mode & !0o077,
        })
    }

    /// Takes away the permissions of `dir` and its files that the source does not grant. Call it before data is written
    /// there, and again for the new files.
    pub(crate) fn restrict(self, dir: &Path) -> io::Result<()> {
        let restrict_one = |path: &Path| {
            let file = File::open(path)?;
            let before = file.metadata()?.permissions();
            let after = self.permitted(&file, before.mode());
            if after == before { Ok(()) } else { file.set_permissions(after) }
        };
        restrict_one(dir)?;
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                restrict_one(&entry.path())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_loses_only_the_permissions_that_its_source_lacks() {
        let dir = tempfile::tempdir().unwrap();
        let (file, gid) = (dir.path().join("log.1"), dir.path().metadata().unwrap().gid());
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        let steps = [Privacy::Public, Privacy::Group(gid), Privacy::Owner, Privacy::Public];
        for (privacy, mode) in steps.into_iter().zip([0o644, 0o640, 0o600, 0o600]) {
            privacy.restrict(dir.path()).unwrap();
            assert_eq!(file.metadata().unwrap().mode() & 0o777, mode, "{privacy:?}");
        }
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        assert_eq!(Privacy::of(&file), Privacy::Owner, "its directory is private");
        assert_eq!(Privacy::Group(1).and(Privacy::Group(2)), Privacy::Owner);
    }
}
