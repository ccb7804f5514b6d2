//! Completes the purge of an operator's own job, or of Apache's `PurgeTxnLog`. These know only `snapshot.*` and `log.*`,
//! so archives and truncated transactions would stay for ever. Must remove nothing where no purge runs.

use std::path::{Path, PathBuf};

use super::Storage;
use super::purge::{RETAIN_MIN, purge_archive};
use super::supersede::{is_incomplete, is_installing, zxid_of};
use crate::disk::fs::set_aside::{CUT, SUPERSEDED, remove, superseded};
use crate::disk::{Archive, Dirs, Disk, SnapshotName, StoreError, read_small, replace_small};
use crate::wire::proto::Zxid;

/// The file in an archive with the zxid of the snapshot that follows it, if the server has moved the one in its name.
pub(super) const SUCCESSOR: &str = "successor";

impl<D: Disk> Storage<D> {
    /// Whether there is any file that [`Storage::follow_outside_purge`] could remove.
    pub(crate) fn has_files_hidden_from_purges(&self) -> bool {
        let Storage { disk, dirs, .. } = self;
        Archive::list(disk, dirs).is_ok_and(|archives| !archives.is_empty())
            || superseded(disk, dirs).is_ok_and(|paths| paths.iter().any(|path| is_cut(path)))
    }

    /// Removes the archives and the truncated transactions that are older than a snapshot which a purge has removed.
    pub(crate) fn follow_outside_purge(&self) -> Result<(), StoreError> {
        let Storage { disk, dirs, .. } = self;
        let snapshots = dirs.list_snapshots(disk)?;
        let Some(oldest) = snapshots.last().map(|oldest| oldest.zxid) else { return Ok(()) };
        if is_installing(disk, dirs) || is_incomplete(disk, dirs)? {
            return Ok(());
        }
        let moved = moved_snapshots(disk, dirs)?;

        // Truncated transactions are of no use without an earlier snapshot, but a repair may just have moved that one.
        if snapshots.len() >= RETAIN_MIN || moved.iter().all(|zxid| *zxid == Zxid::ZERO) {
            let is_outdated = |path: &PathBuf| is_cut(path) && zxid_of(path).is_some_and(|zxid| zxid < oldest);
            superseded(disk, dirs)?.into_iter().filter(is_outdated).try_for_each(|path| remove(disk, &path))?;
        }

        let archives = Archive::list(disk, dirs)?;
        let Some(newest) = archives.last() else { return Ok(()) };
        let note = newest.existing_dirs(disk, dirs).snapshots.join(SUCCESSOR);
        let successor = read_zxid(disk, &note).unwrap_or(newest.replaced_at);
        if oldest <= successor {
            return Ok(());
        }
        if moved.iter().any(|zxid| (successor..oldest).contains(zxid)) {
            let text = format!("{:x}\n", oldest.0);
            return replace_small(disk, &note, text.as_bytes()).map_err(StoreError::io(&note, "write the file"));
        }

        for archive in archives {
            purge_archive(disk, &archive.existing_dirs(disk, dirs))?;
            tracing::info!(archive = archive.name(), "removed an archive, because a later snapshot has been purged");
        }
        Ok(())
    }
}

/// The snapshots that a sync, a repair or a command has taken out of use, which no purge is to blame for.
fn moved_snapshots(disk: &impl Disk, dirs: &Dirs) -> Result<Vec<Zxid>, StoreError> {
    let top = &dirs.snapshots;
    let mut names = disk.list(top).map_err(StoreError::io(top, "list the directory"))?;
    names.retain(|name| name.starts_with(SUPERSEDED));

    let subdirectories = disk.list_subdirectories(top).map_err(StoreError::io(top, "list the directory"))?;
    for subdirectory in subdirectories.iter().filter(|name| Archive::parse(name).is_none()) {
        names.extend(disk.list(&top.join(subdirectory)).unwrap_or_default());
    }

    let original = |name: &String| SnapshotName::parse(name.trim_start_matches(CUT).trim_start_matches(SUPERSEDED));
    Ok(names.iter().filter_map(original).map(|snapshot| snapshot.zxid).collect())
}

fn is_cut(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(CUT))
}

fn read_zxid(disk: &impl Disk, path: &Path) -> Option<Zxid> {
    let text = String::from_utf8(read_small(disk, path, 32).ok()?).ok()?;
    i64::from_str_radix(text.trim_end(), 16).ok().map(Zxid)
}
