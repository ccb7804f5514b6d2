//! Reconciles a member's epoch files with the data that it has loaded (D5).
//! The rules extend those of `org.apache.zookeeper.server.quorum.QuorumPeer.loadDataBase`.

use crate::disk::format::epoch::{EpochFile, Epochs, read_epoch, read_number, write_epoch};
use crate::disk::format::watermark;
use crate::disk::fs::Disk;
use crate::disk::fs::dirs::Dirs;
use crate::disk::fs::error::{MEMBER_REMEDY, StoreError};
use crate::disk::procedures::supersede::begin_copy;
use crate::wire::proto::Zxid;

/// Left by some 3.4 releases between a snapshot and the update of the epoch.
const UPDATING: &str = "updatingEpoch";

/// Brings both files in line with the data at the start of a quorum member, or refuses.
pub fn settle_epochs<D: Disk>(disk: &D, dirs: &Dirs, last_zxid: Zxid) -> Result<Epochs, StoreError> {
    let epochs = examine_epochs(disk, dirs, last_zxid)?;
    let before = read_epoch(disk, dirs, EpochFile::Current)?;
    // The promise first: a current epoch above it would be refused.
    if read_epoch(disk, dirs, EpochFile::Accepted)?.is_none() {
        write_epoch(disk, dirs, EpochFile::Accepted, epochs.accepted)?;
    }
    if before != Some(epochs.current) {
        write_epoch(disk, dirs, EpochFile::Current, epochs.current)?;
    }
    let updating = dirs.snapshots.join(UPDATING);
    if before.is_some_and(|before| before < epochs.current) && disk.is_file(&updating) {
        disk.remove(&updating).map_err(StoreError::io(&updating, "remove the file"))?;
    }
    Ok(epochs)
}

/// To be called before a member whose logs are lost has new ones. It goes back to its newest snapshot, and has an epoch's history no
/// further than that: by its old epoch it would win elections against members that have more. The snapshot is incomplete like a copy.
pub fn forget_logs<D: Disk>(disk: &D, dirs: &Dirs) -> Result<(), StoreError> {
    let Some(newest) = dirs.list_snapshots(disk)?.into_iter().next() else { return Ok(()) };
    watermark::forget(disk, dirs)?;
    begin_copy(disk, dirs, newest.zxid)?;
    write_epoch(disk, dirs, EpochFile::Current, i64::from(newest.zxid.epoch()))
}

/// What [`settle_epochs`] would make of the files, with nothing changed on disk: for tools.
pub fn examine_epochs<D: Disk>(disk: &D, dirs: &Dirs, last_zxid: Zxid) -> Result<Epochs, StoreError> {
    // A member without any data, not even a beginning, has zxid -1 and epoch -1, as in the original.
    let of_data = last_zxid.0 >> 32;
    let mut current = read_epoch(disk, dirs, EpochFile::Current)?.unwrap_or(of_data);
    let accepted = read_epoch(disk, dirs, EpochFile::Accepted)?;
    if of_data > current {
        let path = EpochFile::Current.path(dirs);
        current = if accepted.is_some_and(|accepted| accepted >= of_data) {
            // It stopped while it got in step with the leader of an epoch that it had accepted: it has the beginning of that
            // leader's history, as a follower of its last transaction's epoch has. The leader's own epoch would claim more.
            of_data
        } else if let Ok(Some(epoch)) = read_number(disk, path.with_extension("tmp")) {
            epoch
        } else if disk.is_file(&dirs.snapshots.join(UPDATING)) {
            of_data
        } else {
            let why = format!(
                "the current epoch, {current}, is older than the last zxid, {last_zxid}; the file does not belong to \
                 this data. {MEMBER_REMEDY}"
            );
            return Err(StoreError::Epoch { path, why });
        };
    }
    let accepted = accepted.unwrap_or(of_data);
    if accepted < current {
        let why = format!("the accepted epoch, {accepted}, is less than the current epoch, {current}. {MEMBER_REMEDY}");
        return Err(StoreError::Epoch { path: EpochFile::Accepted.path(dirs), why });
    }
    Ok(Epochs { accepted, current })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;
    use std::path::Path;

    fn folder(files: &[(&str, &str)]) -> (SimDisk, Dirs) {
        let disk = SimDisk::new(3);
        let dirs = Dirs::new(Path::new("/data"), None);
        dirs.open(&disk, true).unwrap();
        for (name, text) in files {
            disk.install(&dirs.snapshots.join(name), text.as_bytes().to_vec());
        }
        (disk, dirs)
    }

    fn settle(files: &[(&str, &str)], zxid: Zxid) -> Result<(i64, i64), StoreError> {
        let (disk, dirs) = folder(files);
        let epochs = settle_epochs(&disk, &dirs, zxid)?;
        assert_eq!(read_epoch(&disk, &dirs, EpochFile::Current).unwrap(), Some(epochs.current));
        assert_eq!(read_epoch(&disk, &dirs, EpochFile::Accepted).unwrap(), Some(epochs.accepted));
        Ok((epochs.accepted, epochs.current))
    }

    #[test]
    fn missing_files_take_the_epoch_of_the_data() {
        assert_eq!(settle(&[], Zxid::new(4, 7)).unwrap(), (4, 4));
        assert_eq!(settle(&[("currentEpoch", "5\n")], Zxid::new(4, 7)).unwrap_err().exit_code(), 1);
        assert_eq!(settle(&[("acceptedEpoch", "6")], Zxid::new(4, 7)).unwrap(), (6, 4));
    }

    /// It lost its disk, and `db.autocreate=false`: whatever a leader's epoch, it must be above this one's.
    #[test]
    fn a_member_without_any_data_is_behind_every_epoch() {
        assert_eq!(settle(&[], Zxid(-1)).unwrap(), (-1, -1));
        assert_eq!(settle(&[("acceptedEpoch", "-1"), ("currentEpoch", "-1")], Zxid(-1)).unwrap(), (-1, -1));
    }

    #[test]
    fn data_ahead_of_the_current_epoch_needs_a_reason() {
        let files = [("currentEpoch", "1"), ("acceptedEpoch", "2")];
        assert!(settle(&files, Zxid::new(3, 1)).is_err());
        assert!(settle(&[files[0], files[1], ("currentEpoch.tmp", "")], Zxid::new(3, 1)).is_err());
        assert!(settle(&[files[0], files[1], ("currentEpoch.tmp", "3")], Zxid::new(3, 1)).is_err());
        assert_eq!(settle(&[files[0], ("currentEpoch.tmp", "3")], Zxid::new(3, 1)).unwrap(), (3, 3));
        assert_eq!(settle(&[files[0], ("updatingEpoch", "")], Zxid::new(3, 1)).unwrap(), (3, 3));
    }

    #[test]
    fn who_stops_while_getting_in_step_has_the_epoch_of_its_data() {
        let files = [("currentEpoch", "1"), ("acceptedEpoch", "4"), ("currentEpoch.tmp", "")];
        assert_eq!(settle(&files, Zxid::new(2, 1)).unwrap(), (4, 2));
    }

    /// By its old epoch it would be elected before members that have more.
    #[test]
    fn who_has_lost_its_logs_has_the_epoch_of_its_snapshot() {
        let (disk, dirs) = folder(&[("currentEpoch", "5"), ("acceptedEpoch", "6"), ("snapshot.400000007", "")]);
        forget_logs(&disk, &dirs).unwrap();
        let epochs = settle_epochs(&disk, &dirs, Zxid::new(4, 7)).unwrap();
        assert_eq!((epochs.accepted, epochs.current), (6, 4));
        assert!(crate::disk::is_incomplete(&disk, &dirs).unwrap());
    }

    #[test]
    fn what_is_no_number_is_refused() {
        for text in ["", "x", "1 2", "99999999999999999999"] {
            let error = settle(&[("currentEpoch", text)], Zxid::ZERO).unwrap_err().to_string();
            assert!(error.contains(MEMBER_REMEDY), "{text:?}: {error}");
        }
    }

    #[test]
    fn a_power_cut_leaves_the_old_epoch_or_the_new() {
        for seed in 0..500 {
            let disk = SimDisk::new(seed);
            let dirs = Dirs::new(Path::new("/data"), None);
            dirs.open(&disk, true).unwrap();
            write_epoch(&disk, &dirs, EpochFile::Current, 1).unwrap();
            disk.burn_fuse(seed % 8);
            let written = write_epoch(&disk, &dirs, EpochFile::Current, 2).is_ok();
            disk.power_cut();
            let found = read_epoch(&disk, &dirs, EpochFile::Current).unwrap();
            assert!(found == Some(2) || (!written && found == Some(1)), "seed {seed}: {found:?}");
        }
    }
}
