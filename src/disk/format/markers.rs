//! The marker files with which a member protects committed transactions, in `version-2` of `dataDir`. Apache ZooKeeper
//! ignores them. `member` interprets them; this module must not depend on it.
//!
//! `memberState` and `committedZxid` consist of one line of JSON and one with its CRC-32. If a file is missing, the
//! member skips the corresponding checks and behaves as Apache ZooKeeper does.

use super::epoch::{EpochFile, read_epoch, write_epoch};
use crate::disk::fs::dirs::Dirs;
use crate::disk::fs::error::StoreError;
use crate::disk::fs::set_aside::remove;
use crate::disk::fs::{Disk, DiskFile, read_small, replace_small};
use crate::wire::proto::Zxid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::path::PathBuf;

pub const STATE: &str = "memberState";
const COMMITTED: &str = "committedZxid";
/// While this file exists and the current epoch is 0, the snapshots and logs are not loaded. It holds the reason.
pub const DATA_LOST: &str = "dataLost";
/// Created by `oxkeeper recover`, and removed when the member serves.
pub const FORCE_ELECTION: &str = "forceElection";
/// Exists while `oxkeeper recover` replaces files.
pub const RECOVERY_JOURNAL: &str = "unfinished-recovery.json";
/// The subdirectory in which a server saves its state from memory.
pub const RESCUE_STAGING: &str = "rescue.tmp";
/// Exists in [`RESCUE_STAGING`] while those files replace the data.
pub const RESCUE_JOURNAL: &str = "journal.json";
/// All marker files. They describe the data beside them, and become invalid when that data is replaced.
pub const MARKERS: [&str; 4] = [STATE, COMMITTED, DATA_LOST, FORCE_ELECTION];
/// [`COMMITTED`] is rewritten in place, so it must fit into one sector.
const SECTOR: usize = 512;
const STATE_BYTES_MAX: usize = 16 << 20;
const REASON_BYTES_MAX: usize = 4096;

/// The persistent facts about a member and its ensemble. A change is durable before the member acts on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberState {
    /// The values of `acceptedEpoch` before and after its next update. Any other value shows that Apache ZooKeeper or
    /// an operator has used the directory since; `memberState` and `committedZxid` are then out of date.
    pub accepted: RangeInclusive<i64>,
    /// The server lists under which a leader may be serving.
    pub server_lists: Vec<String>,
    /// The voters with which this member has had no contact since they were first listed.
    pub never_seen: Vec<i64>,
    /// The member has no data, but its configuration, another voter or the operator has shown that the ensemble had
    /// some.
    pub had_data: bool,
    /// The last transaction before a standalone server was started on the directory; -1 if it found no database.
    pub standalone_after: Option<i64>,
    /// The member had no data, and has not finished its first sync. Its files may lack transactions that it once
    /// acknowledged.
    pub is_joining: bool,
}

impl MemberState {
    /// The initial state of a member with this accepted epoch.
    pub fn new(accepted: i64) -> Self {
        MemberState {
            accepted: accepted..=accepted,
            server_lists: Vec::new(),
            never_seen: Vec::new(),
            had_data: false,
            standalone_after: None,
            is_joining: false,
        }
    }

    /// The last zxid from the ensemble, if a standalone server has written since. `last` is the last zxid on disk.
    pub(crate) fn standalone_writes_after(&self, last: Zxid) -> Option<Zxid> {
        self.standalone_after.filter(|after| *after < last.0).map(|after| Zxid(after.max(0)))
    }
}

/// A transaction that is known to be committed, and a fingerprint of the history up to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    pub zxid: i64,
    /// How many top-level znodes had ever been created.
    pub creations: i32,
    /// The czxid and the ctime of up to [`Committed::NODES_MAX`] top-level znodes.
    pub nodes: Vec<(i64, i64)>,
    /// Whether `nodes` lists all top-level znodes.
    pub is_complete: bool,
    /// A leader of a later epoch lacked this transaction. Its successors lack it too, although their zxids are higher.
    pub is_lost_elsewhere: bool,
}

impl Committed {
    pub const NODES_MAX: usize = 9;
}

/// All marker files of a member.
#[derive(Debug, Clone, Default)]
pub struct Markers {
    pub state: Option<MemberState>,
    pub committed: Committed,
    pub forces_election: bool,
}

impl Markers {
    /// Reads the marker files, ignoring those that are missing, damaged or out of date.
    pub fn read(disk: &impl Disk, dirs: &Dirs) -> Markers {
        let accepted = read_epoch(disk, dirs, EpochFile::Accepted).ok().flatten();
        let state = read::<MemberState>(disk, dirs, STATE)
            .filter(|state| accepted.is_none_or(|accepted| state.accepted.contains(&accepted)));
        let exists = |name| disk.is_file(&dirs.snapshots.join(name));
        Markers {
            committed: state.as_ref().and_then(|_| read(disk, dirs, COMMITTED)).unwrap_or_default(),
            forces_election: exists(FORCE_ELECTION) && (state.is_some() || !exists(STATE)),
            state,
        }
    }
}

fn read<T: DeserializeOwned>(disk: &impl Disk, dirs: &Dirs, name: &str) -> Option<T> {
    let bytes = read_small(disk, &dirs.snapshots.join(name), STATE_BYTES_MAX).ok()?;
    serde_json::from_str(verified(&bytes)?).ok()
}

fn verified(bytes: &[u8]) -> Option<&str> {
    let (json, sum) = str::from_utf8(bytes).ok()?.trim_end().split_once('\n')?;
    (u32::from_str_radix(sum, 16) == Ok(crc32fast::hash(json.as_bytes()))).then_some(json)
}

/// The path of `memberState`, if its checksum is wrong. The file is replaced atomically, so no crash explains that.
pub fn damaged_state(disk: &impl Disk, dirs: &Dirs) -> Option<PathBuf> {
    let path = dirs.snapshots.join(STATE);
    read_small(disk, &path, STATE_BYTES_MAX).is_ok_and(|bytes| verified(&bytes).is_none()).then_some(path)
}

/// The path of `committedZxid`, if its checksum is wrong.
pub fn damaged_committed(disk: &impl Disk, dirs: &Dirs) -> Option<PathBuf> {
    let path = dirs.snapshots.join(COMMITTED);
    read_small(disk, &path, STATE_BYTES_MAX).is_ok_and(|bytes| verified(&bytes).is_none()).then_some(path)
}

fn encode(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).expect("markers hold numbers and strings");
    format!("{json}\n{:08x}\n", crc32fast::hash(json.as_bytes()))
}

/// Replaces the state durably. Outdated markers are removed first, or they would become valid again.
pub fn write_member_state(disk: &impl Disk, dirs: &Dirs, state: &MemberState) -> Result<(), StoreError> {
    let valid = Markers::read(disk, dirs);
    if valid.state.is_none() {
        remove_durably(disk, dirs, COMMITTED)?;
    }
    if !valid.forces_election {
        remove_durably(disk, dirs, FORCE_ELECTION)?;
    }
    let path = dirs.snapshots.join(STATE);
    replace_small(disk, &path, encode(state).as_bytes()).map_err(StoreError::io(&path, "write the file"))
}

/// Creates `committedZxid` in advance. Creation takes two fsyncs, and a member that is killed during them would have
/// recorded nothing.
pub fn create_committed(disk: &impl Disk, dirs: &Dirs) -> Result<(), StoreError> {
    if disk.is_file(&dirs.snapshots.join(COMMITTED)) {
        Ok(())
    } else {
        write_committed(disk, dirs, &Committed::default())
    }
}

/// Overwrites `committedZxid` in place. Only its creation is fsynced, because an older value still names a committed
/// transaction.
pub fn write_committed(disk: &impl Disk, dirs: &Dirs, committed: &Committed) -> Result<(), StoreError> {
    let (path, text) = (dirs.snapshots.join(COMMITTED), format!("{:SECTOR$}", encode(committed)));
    let written = match disk.open_write(&path) {
        Ok(file) => file.write_all_at(text.as_bytes(), 0),
        Err(_) => replace_small(disk, &path, text.as_bytes()),
    };
    written.map_err(StoreError::io(&path, "write the file"))
}

/// The reason why the files must not be loaded, if [`mark_data_lost`] was called and the directory has not been
/// synchronized with a leader since.
pub fn data_loss(disk: &impl Disk, dirs: &Dirs) -> Option<String> {
    let reason = read_small(disk, &dirs.snapshots.join(DATA_LOST), REASON_BYTES_MAX).ok()?;
    let has_synchronized = matches!(read_epoch(disk, dirs, EpochFile::Current), Ok(Some(1..)));
    (!has_synchronized).then(|| String::from_utf8_lossy(&reason).trim_end().to_owned())
}

/// Keeps later starts from loading the files, and leaves valid epoch files. With a current epoch of 0, a Java server
/// that is started on the remaining files does not win an election against a member that has the data.
pub fn mark_data_lost(disk: &impl Disk, dirs: &Dirs, reason: &str) -> Result<(), StoreError> {
    let path = dirs.snapshots.join(DATA_LOST);
    replace_small(disk, &path, format!("{reason}\n").as_bytes()).map_err(StoreError::io(&path, "write the file"))?;
    if !matches!(read_epoch(disk, dirs, EpochFile::Accepted), Ok(Some(0..))) {
        let accepted = Markers::read(disk, dirs).state.map_or(0, |state| 0.max(*state.accepted.end()));
        write_epoch(disk, dirs, EpochFile::Accepted, accepted)?;
    }
    write_epoch(disk, dirs, EpochFile::Current, 0)
}

/// Removes [`DATA_LOST`] after a leader's snapshot has replaced the lost data.
pub fn end_data_loss(disk: &impl Disk, dirs: &Dirs) -> Result<(), StoreError> {
    remove_durably(disk, dirs, DATA_LOST)
}

/// Removes [`FORCE_ELECTION`] once the member serves and no longer needs the operator's override.
pub fn end_forced_election(disk: &impl Disk, dirs: &Dirs) -> Result<(), StoreError> {
    remove_durably(disk, dirs, FORCE_ELECTION)
}

/// Fails during an unfinished save from memory. The directories may then hold the files of two histories, which only a
/// server start can separate.
pub fn refuse_unfinished_rescue(disk: &impl Disk, dirs: &Dirs) -> Result<(), StoreError> {
    let path = dirs.snapshots.join(RESCUE_STAGING);
    if !disk.is_file(&path.join(RESCUE_JOURNAL)) {
        return Ok(());
    }
    let why = "the server has not finished saving its state from memory, and the newest data may be in this directory. \
               Start the server once to finish the save";
    Err(StoreError::Folder { path, why: why.into() })
}

fn remove_durably(disk: &impl Disk, dirs: &Dirs, name: &str) -> Result<(), StoreError> {
    let path = dirs.snapshots.join(name);
    if !disk.is_file(&path) {
        return Ok(());
    }
    remove(disk, &path)?;
    disk.sync_dir(&dirs.snapshots).map_err(StoreError::io(&dirs.snapshots, "sync the directory"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;
    use std::path::Path;

    fn member() -> (SimDisk, Dirs) {
        let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
        dirs.open(&disk, true).unwrap();
        write_epoch(&disk, &dirs, EpochFile::Accepted, 3).unwrap();
        write_member_state(&disk, &dirs, &MemberState::new(3)).unwrap();
        (disk, dirs)
    }

    #[test]
    fn the_largest_committed_marker_fits_into_a_sector() {
        let nodes = vec![(i64::MAX, 9_999_999_999_999); Committed::NODES_MAX];
        assert!(
            encode(&Committed {
                zxid: i64::MAX,
                creations: i32::MIN,
                nodes,
                is_complete: false,
                is_lost_elsewhere: false
            })
            .len()
                <= SECTOR
        );
    }

    #[test]
    fn markers_stay_invalid_once_another_server_has_accepted_an_epoch() {
        let (disk, dirs) = member();
        write_committed(&disk, &dirs, &Committed { zxid: 7, ..Committed::default() }).unwrap();
        assert_eq!(Markers::read(&disk, &dirs).committed.zxid, 7);
        disk.install(&dirs.snapshots.join(FORCE_ELECTION), Vec::new());
        assert!(Markers::read(&disk, &dirs).forces_election);
        write_epoch(&disk, &dirs, EpochFile::Accepted, 4).unwrap();
        assert_eq!(Markers::read(&disk, &dirs).state, None);
        write_member_state(&disk, &dirs, &MemberState::new(4)).unwrap();
        assert_eq!(Markers::read(&disk, &dirs).committed, Committed::default());
        assert!(!Markers::read(&disk, &dirs).forces_election);
    }

    #[test]
    fn a_changed_byte_never_gives_another_state() {
        let (disk, dirs) = member();
        let (path, whole) = (dirs.snapshots.join(STATE), encode(&MemberState::new(3)).into_bytes());
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 4;
            disk.install(&path, damaged);
            assert!(Markers::read(&disk, &dirs).state.is_none_or(|state| state == MemberState::new(3)), "byte {at}");
        }
    }

    #[test]
    fn a_loss_leaves_valid_epochs_on_a_member_that_had_no_database() {
        let (disk, dirs) = member();
        write_epoch(&disk, &dirs, EpochFile::Accepted, -1).unwrap();
        write_member_state(&disk, &dirs, &MemberState::new(-1)).unwrap();
        mark_data_lost(&disk, &dirs, "a snapshot is damaged").unwrap();
        assert_eq!(read_epoch(&disk, &dirs, EpochFile::Accepted).unwrap(), Some(0));
    }

    #[test]
    fn a_loss_ends_when_any_server_has_synchronized() {
        let (disk, dirs) = member();
        mark_data_lost(&disk, &dirs, "a log is damaged").unwrap();
        assert_eq!(data_loss(&disk, &dirs).as_deref(), Some("a log is damaged"));
        write_epoch(&disk, &dirs, EpochFile::Current, 3).unwrap();
        assert_eq!(data_loss(&disk, &dirs), None);
    }
}
