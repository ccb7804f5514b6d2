//! The *archives* of a data directory: subdirectories `history-NUMBER-ZXID` with the snapshots and logs from before a
//! repair. Each is a data directory of its own. Tools and purges read them. Must not be read by a start or a sync.
//!
//! Release 1.2.0 also made one at each SNAP sync. A sync now does that only if the old files cannot stay in place.

use std::collections::BTreeSet;

use super::Disk;
use super::dirs::Dirs;
use super::error::StoreError;
use super::set_aside::sync_dir;
use crate::wire::proto::Zxid;

const PREFIX: &str = "history-";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Archive {
    /// Orders the archives. Zxids cannot do that, because they go back if an ensemble loses its data.
    number: u32,
    /// The snapshot that has taken the place of these files. Their transactions after it do not count.
    pub(crate) replaced_at: Zxid,
}

impl Archive {
    /// The archives of `dirs`, oldest first.
    pub(crate) fn list(disk: &impl Disk, dirs: &Dirs) -> Result<Vec<Archive>, StoreError> {
        let mut found = BTreeSet::new();
        for dir in dirs.distinct().filter(|dir| disk.is_dir(dir)) {
            let names = disk.list_subdirectories(dir).map_err(StoreError::io(dir, "list the directory"))?;
            found.extend(names.iter().filter_map(|name| Archive::parse(name)));
        }
        Ok(Vec::from_iter(found))
    }

    pub(crate) fn after(newest: Option<Archive>, replaced_at: Zxid) -> Archive {
        Archive { number: newest.map_or(1, |newest| newest.number.saturating_add(1)), replaced_at }
    }

    pub(crate) fn parse(name: &str) -> Option<Archive> {
        let (number, zxid) = name.strip_prefix(PREFIX)?.split_once("-0x")?;
        let archive = Archive { number: number.parse().ok()?, replaced_at: Zxid(i64::from_str_radix(zxid, 16).ok()?) };
        (archive.name() == name).then_some(archive)
    }

    /// The `0x` keeps a purge away from an operator's directory such as `history-2026-11`.
    pub(crate) fn name(self) -> String {
        format!("{PREFIX}{}-{:#x}", self.number, self.replaced_at.0)
    }

    /// Where its files belong.
    pub(crate) fn dirs(self, parent: &Dirs) -> Dirs {
        Dirs { snapshots: parent.snapshots.join(self.name()), logs: parent.logs.join(self.name()) }
    }

    /// Like [`Archive::dirs`], for reading. If only one directory exists, it stands for both.
    pub(crate) fn existing_dirs(self, disk: &impl Disk, parent: &Dirs) -> Dirs {
        let Dirs { snapshots, logs } = self.dirs(parent);
        match (disk.is_dir(&snapshots), disk.is_dir(&logs)) {
            (true, true) => Dirs { snapshots, logs },
            (true, false) => Dirs { logs: snapshots.clone(), snapshots },
            (false, _) => Dirs { snapshots: logs.clone(), logs },
        }
    }

    /// Makes the moves of a process durable that was killed while it filled an archive.
    pub(crate) fn sync_newest(disk: &impl Disk, dirs: &Dirs) -> Result<(), StoreError> {
        let Some(newest) = Archive::list(disk, dirs)?.pop() else { return Ok(()) };
        match newest.existing_dirs(disk, dirs).distinct().try_for_each(|dir| sync_dir(disk, dir)) {
            // No move is pending in a directory that a purge has removed, or that belongs to another user.
            Err(_) if newest.dirs(dirs).distinct().any(|dir| disk.check_writable(dir).is_err()) => Ok(()),
            synced => synced,
        }
    }
}
