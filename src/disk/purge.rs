//! Removes snapshots and logs that no recovery will need (`org.apache.zookeeper.server.PurgeTxnLog`). When to do it is
//! the caller's; which files recovery would pick is [`super::recovery`]'s, and both ask the same check.

use super::dirs::Dirs;
use super::disk::Disk;
use super::error::StoreError;
use super::recovery::looks_whole;
use super::supersede::{forget_outdated, remove};
use crate::wire::proto::Zxid;

/// Fewer snapshots are never kept.
pub const RETAIN_MIN: usize = 3;

/// What was removed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Purged {
    /// Names of snapshots.
    pub snapshots: Vec<String>,
    /// Names of logs.
    pub logs: Vec<String>,
}

/// Keeps the `retain` newest snapshots that look whole, and every log that may hold a transaction after the oldest of
/// them. Removes nothing when there is no such snapshot. What a leader's copy has replaced goes once so many snapshots are newer.
pub fn purge<D: Disk>(disk: &D, dirs: &Dirs, retain: usize) -> Result<Purged, StoreError> {
    super::markers::refuse_unfinished_rescue(disk, dirs)?;
    let mut purged = Purged::default();
    let mut kept = Vec::new();
    let snapshots = dirs.list_snapshots(disk)?;
    for snapshot in &snapshots {
        if kept.len() < retain.max(RETAIN_MIN) && looks_whole(disk, dirs, snapshot).unwrap_or(false) {
            kept.push(snapshot.zxid);
        }
    }
    let (Some(newest), Some(oldest)) = (kept.first().copied(), kept.last().copied()) else { return Ok(purged) };
    purged.snapshots.extend(snapshots.into_iter().filter(|old| old.zxid < oldest).map(|old| old.name));
    // Oldest first. The snapshot of a Java server's SNAP sync is the only sign that the logs before it end in a gap, and
    // a DIFF sync trusts the logs from the oldest snapshot on (`Dirs::copies_known_from`).
    purged.snapshots.iter().rev().try_for_each(|name| remove(disk, &dirs.snapshots.join(name)))?;
    // One that is being written is newer than any that is finished.
    for unfinished in dirs.list_unfinished_snapshots(disk)?.into_iter().filter(|file| file.zxid < newest) {
        remove(disk, &dirs.snapshots.join(&unfinished.name))?;
        purged.snapshots.push(unfinished.name);
    }
    let logs = dirs.list_log_files(disk)?;
    // The newest log that starts at the snapshot or before may hold what comes after it.
    let needed = logs.iter().map(|log| log.zxid).filter(|zxid| *zxid <= oldest).max().unwrap_or(Zxid::ZERO);
    for log in logs.into_iter().filter(|log| log.zxid < needed) {
        remove(disk, &dirs.logs.join(&log.name))?;
        purged.logs.push(log.name);
    }
    let outdated = forget_outdated(disk, dirs)?;
    purged.logs.extend(outdated.iter().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())));
    Ok(purged)
}
