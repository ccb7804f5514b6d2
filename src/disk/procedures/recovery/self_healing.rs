//! The file side of self-healing. A member whose files are damaged starts without data, and leaves them untouched until
//! it has received a leader's snapshot: the operator may still need them. Must not depend on the role of the server.

use super::startup::{LoadTimes, Loaded};
use crate::consensus::membership::startup::{RESET_FILE, damaged_membership};
use crate::disk::format::watermark;
use crate::disk::fs::set_aside::{SUPERSEDED, set_aside};
use crate::disk::markers::{self, Committed, Markers, MemberState};
use crate::disk::procedures::Storage;
use crate::disk::{self, Dirs, Disk, EpochFile, Epochs, Fresh, Recovered, StoreError};
use crate::wire::proto::Zxid;
use std::path::Path;

impl<D: Disk> Storage<D> {
    /// Whether this server may replace its data with another member's.
    pub(crate) fn heals(&self) -> bool {
        let has_peers = self.config.more.ensemble.voters().any(|voter| Some(voter.id) != self.config.more.my_id);
        self.config.self_healing_enabled() && self.config.is_quorum() && has_peers
    }

    /// The second step of a start, and the last of a TRUNC sync: reads the files into a new tree.
    pub(crate) fn load(&self) -> Result<Loaded, StoreError> {
        let Storage { disk, dirs, .. } = self;
        if self.heals() {
            let membership = damaged_membership(disk, dirs).filter(|_| !disk.is_file(&dirs.snapshots.join(RESET_FILE)));
            for path in membership.into_iter().chain(markers::damaged_state(disk, dirs)) {
                mark_lost_for_damaged_file(disk, dirs, &path)?;
            }
        }
        let mut loss = match markers::data_loss(disk, dirs) {
            Some(reason) if self.heals() => reason,
            Some(reason) => {
                let why = format!(
                    "this member's data was found unusable and has not been replaced yet ({reason}). Start it with its \
                     ensemble's zoo.cfg and selfHealing.enabled=true, or run `oxkeeper recover`"
                );
                return Err(StoreError::Folder { path: dirs.snapshots.clone(), why });
            }
            None => match self.load_files().and_then(|loaded| self.check_member(loaded)) {
                Err(error) if self.heals() && error.is_damage() => {
                    if matches!(error, StoreError::Epoch { .. }) {
                        markers::mark_data_lost(disk, dirs, &error.cause())?;
                    }
                    error.cause()
                }
                loaded => return loaded,
            },
        };
        // The member needs valid epoch files, but recreating them would hide the loss from the next start, so the loss
        // is recorded. Other files stay as they are.
        if self.check_epochs(Zxid(-1)).is_err() {
            markers::mark_data_lost(disk, dirs, &loss)?;
        }
        if disk.is_file(&dirs.snapshots.join(markers::RECOVERY_JOURNAL)) {
            loss.push_str("; `oxkeeper recover` was interrupted here: stop all members and run it again");
        }
        let mut tree = self.empty_tree();
        tree.set_zxid(Zxid(-1));
        let (recovered, times) = (Recovered::nothing(), LoadTimes::default());
        Ok(Loaded { tree, is_partial: false, loss: Some(loss), recovered, times })
    }

    /// Finds the losses that only a member's epoch and marker files reveal.
    fn check_member(&self, loaded: Loaded) -> Result<Loaded, StoreError> {
        let (Storage { disk, dirs, .. }, last) = (self, loaded.tree.zxid());
        if !self.heals() {
            return Ok(loaded);
        }
        let (epochs, committed) = (self.check_epochs(last)?, self.markers().committed);
        let what = if loaded.recovered.fresh != Fresh::No && epochs.current > 0 {
            format!("there is no snapshot, although this member took part in epoch {}", epochs.current)
        } else if last.0.max(0) < committed.zxid && self.config.force_sync {
            format!("the data ends at {last}, but this member had transaction {}", Zxid(committed.zxid))
        } else {
            // Remove a stale `dataLost` marker: Apache ZooKeeper may have synchronized this directory with a leader.
            return markers::end_data_loss(disk, dirs).map(|()| loaded);
        };
        Err(StoreError::Damaged { path: dirs.logs.clone(), offset: 0, what, remedy: String::new() })
    }

    /// Fails if an epoch file is invalid, has been lost, or contradicts data that ends at `last`.
    fn check_epochs(&self, last: Zxid) -> Result<Epochs, StoreError> {
        let Storage { disk, dirs, .. } = self;
        let epochs = disk::examine_epochs(disk, dirs, last)?;
        let is_missing = |file: &EpochFile| matches!(disk::read_epoch(disk, dirs, *file), Ok(None));
        if self.markers().state.is_some_and(|state| *state.accepted.end() > 0)
            && let Some(file) = [EpochFile::Accepted, EpochFile::Current].into_iter().find(is_missing)
        {
            return Err(StoreError::Epoch { path: file.path(dirs), why: "this epoch file is missing".into() });
        }
        Ok(epochs)
    }

    /// Reads the member's marker files.
    pub(crate) fn markers(&self) -> Markers {
        Markers::read(&self.disk, &self.dirs)
    }

    /// At a start: makes the member forget earlier server lists if the operator resets the membership, and records the
    /// start of a standalone server on a member's data. `last` is its last zxid, or `None` if there is no database.
    pub(super) fn note_start(&self, last: Option<Zxid>) -> Result<(), StoreError> {
        let Storage { disk, dirs, config, .. } = self;
        let epoch = |file| disk::read_epoch(disk, dirs, file).ok().flatten().unwrap_or(0);
        let before = self.markers().state.unwrap_or_else(|| MemberState::new(epoch(EpochFile::Accepted)));
        let mut state = before.clone();
        if disk.is_file(&dirs.snapshots.join(RESET_FILE)) {
            state.server_lists.clear();
        }
        if !config.is_quorum() && config.self_healing_enabled() && epoch(EpochFile::Current) > 0 {
            // A new database counts as a write. Otherwise the member would vote with its old epoch and an empty tree.
            state.standalone_after = Some(last.map_or(-1, |last| state.standalone_after.unwrap_or(last.0)));
        }
        if let Some(path) = markers::damaged_committed(disk, dirs) {
            tracing::warn!(
                ?path,
                "the checksum is wrong; until this member serves, it cannot refuse a leader that lacks committed writes"
            );
        }
        if state == before { Ok(()) } else { self.save_member_state(&state) }
    }

    /// Replaces `memberState` durably. After an error the member must stop.
    pub(crate) fn save_member_state(&self, state: &MemberState) -> Result<(), StoreError> {
        markers::write_member_state(&self.disk, &self.dirs, state)
    }

    /// Updates `committedZxid`. A failure is harmless, because the older value still names a committed transaction.
    pub(crate) fn save_committed(&self, committed: &Committed) {
        if let Err(error) = markers::write_committed(&self.disk, &self.dirs, committed) {
            tracing::debug!(%error, "cannot record the last committed transaction");
        }
    }

    /// Renames damaged or diverged data before a leader's snapshot is installed. None of that data may be replayed on
    /// top of the snapshot, whenever the power fails. After an error the member must stop.
    pub(crate) fn set_data_aside(&self, reason: &str) -> Result<(), StoreError> {
        markers::mark_data_lost(&self.disk, &self.dirs, reason)?;
        let files = set_data_aside(&self.disk, &self.dirs)?;
        tracing::warn!(
            ?files,
            reason,
            "replacing this member's data with the leader's; its files were renamed to superseded-*"
        );
        Ok(())
    }
}

/// Marks the data as lost because of a damaged file that only a sync with the leader can replace, and renames that
/// file.
fn mark_lost_for_damaged_file(disk: &impl Disk, dirs: &Dirs, path: &Path) -> Result<(), StoreError> {
    markers::mark_data_lost(disk, dirs, &format!("{}: the checksum is wrong", path.display()))?;
    set_aside(disk, &dirs.snapshots, &path.file_name().unwrap_or_default().to_string_lossy(), SUPERSEDED)
}

/// Renames all snapshots and logs, after [`markers::mark_data_lost`]. Returns their names.
fn set_data_aside(disk: &impl Disk, dirs: &Dirs) -> Result<Vec<String>, StoreError> {
    watermark::forget(disk, dirs)?;
    let logs = dirs.list_log_files(disk)?.into_iter().rev().map(|log| (&dirs.logs, log.name));
    let snapshots = dirs.list_snapshots(disk)?.into_iter().map(|snapshot| (&dirs.snapshots, snapshot.name));
    logs.chain(snapshots).map(|(dir, name)| set_aside(disk, dir, &name, SUPERSEDED).map(|()| name)).collect()
}
