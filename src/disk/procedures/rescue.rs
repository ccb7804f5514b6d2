//! Saves a stopped server's state from memory after its data files were removed or replaced. Must not depend on how the
//! loss was noticed.
//!
//! The new files are written to a staging directory. A journal there makes their installation atomic: a start finishes
//! it after a crash, and so never reads the files of two histories together.

use super::journal::{self, timestamp};
use super::{ReadTree, Storage};
use crate::consensus::membership::startup::STATE_FILES;
use crate::disk::format::epoch::valid_epoch;
use crate::disk::fs::set_aside::{remove_durably, sync_dir};
use crate::disk::markers::{
    self, Markers, MemberState, Phase, RESCUE_JOURNAL, RESCUE_KEPT, RESCUE_STAGING, STATE_COPY,
};
use crate::disk::{self, Dirs, Disk, EpochFile, Epochs, StoreError};
use crate::state::tree::Tree;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The read limit for `myid` and the membership's files.
const TEXT_BYTES_MAX: usize = 16 << 20;

/// What a running server has last seen in its own files.
pub(crate) struct Observed {
    epochs: Epochs,
    membership: [Option<Vec<u8>>; STATE_FILES.len()],
    /// The record at the start. A standalone server on a member's directory has one too, and never changes it.
    markers: Markers,
}

/// The state that a server saves in addition to its tree.
#[derive(Default)]
pub(crate) struct RescueState {
    /// Set if the file `myid` is missing or wrong.
    pub(crate) my_id: Option<i64>,
    /// The tree comes from a SNAP sync that is not complete.
    pub(crate) is_partial: bool,
    /// `None` unless the directory is a member's.
    pub(crate) member: Option<(Epochs, Markers)>,
    /// The content of the membership's [`STATE_FILES`].
    pub(crate) membership: [Option<Vec<u8>>; STATE_FILES.len()],
}

/// The plan for installing the staged files. It is written once they are all durable.
#[derive(Serialize, Deserialize)]
pub(crate) struct Journal {
    /// The wall clock, which names the subdirectory for the files that are replaced.
    time_ms: i64,
    staged: BTreeSet<String>,
    replaced: BTreeSet<String>,
}

impl<D: Disk> Storage<D> {
    /// To be called once the data is loaded.
    pub(crate) fn begin_watch(&self) -> Observed {
        let epochs = Epochs { accepted: 0, current: 0 };
        let mut seen = Observed { epochs, membership: Default::default(), markers: self.markers() };
        self.observe(&mut seen, || true);
        seen
    }

    /// Reads the epochs and the membership. `is_own` then tells whether the directory is still this server's.
    pub(crate) fn observe(&self, seen: &mut Observed, is_own: impl FnOnce() -> bool) {
        let Storage { disk, dirs, .. } = self;
        let [accepted, current] = [EpochFile::Accepted, EpochFile::Current].map(|file| valid_epoch(disk, dirs, file));
        let membership =
            STATE_FILES.map(|name| disk::read_small(disk, &dirs.snapshots.join(name), TEXT_BYTES_MAX).ok());
        // A higher accepted epoch is safe whatever its source. A lower one could let this member follow an older
        // leader after it has sent ACKEPOCH to a newer one.
        seen.epochs.accepted = seen.epochs.accepted.max(accepted.unwrap_or(0));
        if is_own() {
            seen.epochs.current = current.unwrap_or(seen.epochs.current);
            seen.membership.iter_mut().zip(membership).for_each(|(kept, read)| *kept = read.or(kept.take()));
        }
    }

    /// The state to save beside the tree. `known` is what a member holds in memory; its current epoch describes the
    /// tree, whatever the file said.
    pub(crate) fn rescue_state(
        &self,
        seen: &Observed,
        known: Option<(Epochs, Markers)>,
        is_partial: bool,
    ) -> RescueState {
        let mut member = known.or_else(|| seen.markers.state.is_some().then(|| (seen.epochs, seen.markers.clone())));
        if let Some((epochs, _)) = &mut member {
            epochs.accepted = epochs.accepted.max(seen.epochs.accepted);
        }
        // The directory may have been replaced by another member's.
        let found = disk::read_small(&self.disk, &disk::folder_of(&self.dirs.snapshots).join("myid"), TEXT_BYTES_MAX);
        let found = found.ok().and_then(|text| String::from_utf8_lossy(&text).split_whitespace().next()?.parse().ok());
        let my_id = self.config.more.my_id.filter(|id| self.config.is_quorum() && found != Some(*id));
        RescueState { my_id, is_partial, member, membership: seen.membership.clone() }
    }

    pub(crate) fn rescue_staging(&self) -> PathBuf {
        self.dirs.snapshots.join(RESCUE_STAGING)
    }

    /// Whether all staged files still exist, and no other program has added a file.
    pub(crate) fn can_install_rescue(&self, Journal { staged, replaced, .. }: &Journal) -> Result<bool, StoreError> {
        let (present, waiting) = (self.data_file_names()?, self.names_in(&self.rescue_staging())?);
        Ok(waiting.contains(RESCUE_JOURNAL)
            && present.is_subset(&(staged | replaced))
            && staged.is_subset(&(&present | &waiting)))
    }

    /// Writes the new files and their journal. Returns the path that the snapshot will have.
    pub(crate) fn stage_rescue(
        &self,
        tree: &impl ReadTree,
        state: &RescueState,
        time_ms: i64,
    ) -> Result<(PathBuf, Journal), StoreError> {
        let (disk, dir) = (&self.disk, self.rescue_staging());
        let staging = Dirs { snapshots: dir.clone(), logs: dir.clone() };
        let write = |name: &str, content: &[u8]| {
            let path = dir.join(name);
            disk::replace_small(disk, &path, content).map_err(StoreError::io(&path, "write the file"))
        };
        staging.open(disk, true)?;
        self.discard_rescue()?;
        if let Some((epochs, markers)) = &state.member {
            let current = epochs.current.max(tree.read(Tree::last_transaction).epoch().into());
            let accepted = epochs.accepted.max(current);
            disk::write_epoch(disk, &staging, EpochFile::Accepted, accepted)?;
            disk::write_epoch(disk, &staging, EpochFile::Current, current)?;
            if let Some(state) = markers.state.clone() {
                markers::write_member_state(disk, &staging, &MemberState { accepted: accepted..=accepted, ..state })?;
                markers::write_committed(disk, &staging, &markers.committed)?;
            }
        }
        // The state record must exist first, so that the snapshot notes its last write there.
        let snapshot = self.in_dirs(staging.clone()).write_snapshot(tree, state.is_partial)?;
        if state.is_partial {
            disk::begin_copy(disk, &staging, snapshot.zxid)?;
        }
        // The next start writes the record's second copy, which belongs into the log directory.
        remove_durably(disk, &dir, STATE_COPY)?;
        for (name, content) in STATE_FILES.iter().zip(&state.membership) {
            content.iter().try_for_each(|content| write(name, content))?;
        }
        // `myid` is written in place, because a starting member reads it before it reads the journal.
        if let Some(id) = state.my_id {
            let path = disk::folder_of(&self.dirs.snapshots).join("myid");
            let written = disk::replace_small(disk, &path, format!("{id}\n").as_bytes());
            written.map_err(StoreError::io(&path, "write the file"))?;
        }
        let journal = Journal { time_ms, staged: self.names_in(&dir)?, replaced: self.data_file_names()? };
        journal::write(disk, &dir.join(RESCUE_JOURNAL), &journal)?;
        Ok((self.dirs.snapshots.join(snapshot.path.file_name().unwrap_or_default()), journal))
    }

    /// Moves the staged files into the snapshot directory, and all other files into a subdirectory, where no server
    /// reads or purges them: they may have a gap, or belong to another history. Returns those subdirectories.
    pub(crate) fn install_rescue(&self, journal: &Journal) -> Result<BTreeSet<PathBuf>, StoreError> {
        let (Storage { disk, dirs, .. }, staging) = (self, self.rescue_staging());
        let aside = |dir: &Path| dir.join(format!("displaced-{}", timestamp(journal.time_ms)));
        let waiting = &self.names_in(&staging)? & &journal.staged;
        // Install the new files before moving the remaining old ones, so that a Java server never finds an empty
        // directory and creates a new database.
        self.move_files(&(&self.names_in(&dirs.snapshots)? & &waiting), &dirs.snapshots, &aside(&dirs.snapshots))?;
        self.move_files(&waiting, &staging, &dirs.snapshots)?;
        for dir in [&dirs.snapshots, &dirs.logs] {
            self.move_files(&(&self.names_in(dir)? - &journal.staged), dir, &aside(dir))?;
        }
        self.discard_rescue()?;
        Ok([aside(&dirs.snapshots), aside(&dirs.logs)].into_iter().filter(|dir| disk.is_dir(dir)).collect())
    }

    /// At a start: finishes an interrupted installation, unless its files have been changed or damaged since.
    pub(super) fn resume_rescue(&self) -> Result<(), StoreError> {
        let staging = self.rescue_staging();
        if !self.disk.is_file(&staging.join(RESCUE_JOURNAL)) {
            return Ok(());
        }
        let Some(journal) = self.usable_journal()? else {
            if self.heals() {
                return self.abandon_rescue();
            }
            let why = "the server was interrupted while it saved its state from memory, and files have been changed or \
                       damaged since. A snapshot in this directory may be the only copy of the newest data: move this \
                       directory away, keep it, and follow \"Data files were removed under a running server\" in \
                       docs/reference/troubleshooting.md before you start the server";
            return Err(StoreError::Folder { path: staging, why: why.into() });
        };

        // A killed process may have renamed the journal without syncing it. A power cut must not undo that once files move.
        sync_dir(&self.disk, &staging)?;
        let displaced = self.install_rescue(&journal)?;
        tracing::warn!(?displaced, "finished an interrupted save of the state from memory");
        Ok(())
    }

    /// `None` if the journal is damaged or outdated. What an operator can correct, such as a permission, is an error.
    fn usable_journal(&self) -> Result<Option<Journal>, StoreError> {
        match journal::read(&self.disk, &self.rescue_staging().join(RESCUE_JOURNAL)) {
            Ok(Some(journal)) => Ok(self.can_install_rescue(&journal)?.then_some(journal)),
            Err(error) if error.is_damage() && self.heals() => Ok(None),
            unusable => unusable,
        }
    }

    /// The directories may hold parts of two histories, so the member starts without data and syncs from the leader.
    /// The files that are still staged are kept.
    fn abandon_rescue(&self) -> Result<(), StoreError> {
        let staging = self.rescue_staging();
        let mut names = (1u64..).map(|number| self.dirs.snapshots.join(format!("{RESCUE_KEPT}{number}")));
        let kept = names.find(|dir| !self.disk.is_file(&dir.join(RESCUE_JOURNAL))).expect("the numbers do not end");
        let staged = Dirs { snapshots: staging.clone(), logs: staging.clone() };
        let promised = valid_epoch(&self.disk, &staged, EpochFile::Accepted).unwrap_or(0);
        let accepted = self.epochs_without_data().accepted.max(promised);
        let reason = format!("a save of the state from memory cannot be finished; see {}", kept.display());
        // The record that is in place may be missing, or belong to another ensemble.
        let Markers { state: own, committed } = Markers::read(&self.disk, &staged);
        self.update_record(|record| {
            record.markers.state = own.or(record.markers.state.take());
            let state = self.member_state(record);
            if matches!(state.phase, Phase::Chosen { .. }) {
                state.set_generation(0, 0);
            }
            (state.phase, state.accepted) = (Phase::Replacing(reason.clone()), accepted..=accepted);
        })?;
        if self.disk.is_file(&staging.join(markers::COMMITTED)) {
            self.lower_committed(&committed)?;
        }
        markers::mark_data_lost(&self.disk, &self.dirs, &reason)?;
        if !self.disk.is_dir(&kept) {
            self.disk.create_dir(&kept).map_err(StoreError::io(&kept, "create the directory"))?;
        }
        sync_dir(&self.disk, &self.dirs.snapshots)?;
        // The journal moves last, so that a start after a crash repeats these steps with the same directory.
        let journal = BTreeSet::from([RESCUE_JOURNAL.to_owned()]);
        self.move_files(&(&self.names_in(&staging)? - &journal), &staging, &kept)?;
        self.move_files(&journal, &staging, &kept)
    }

    /// Empties the staging directory, beginning with the journal.
    pub(crate) fn discard_rescue(&self) -> Result<(), StoreError> {
        let staging = self.rescue_staging();
        journal::discard(&self.disk, &staging.join(RESCUE_JOURNAL), &[&staging])
    }

    /// Creates `to` if any file moves there.
    fn move_files(&self, names: &BTreeSet<String>, from: &Path, to: &Path) -> Result<(), StoreError> {
        if !self.disk.is_dir(to) {
            if names.is_empty() {
                return Ok(());
            }
            self.disk.create_dir(to).map_err(StoreError::io(to, "create the directory"))?;
        }
        sync_dir(&self.disk, from)?;
        journal::move_files(&self.disk, names, from, to)
    }

    fn data_file_names(&self) -> Result<BTreeSet<String>, StoreError> {
        Ok(&self.names_in(&self.dirs.snapshots)? | &self.names_in(&self.dirs.logs)?)
    }

    fn names_in(&self, dir: &Path) -> Result<BTreeSet<String>, StoreError> {
        self.disk.list(dir).map(BTreeSet::from_iter).map_err(StoreError::io(dir, "list the directory"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::disk::SimDisk;
    use crate::disk::markers::Committed;
    use crate::disk::procedures::tests::member;
    use crate::wire::proto::Zxid;

    const OWN: Zxid = Zxid(0x1_0000_0001);
    const FOREIGN: Zxid = Zxid(0x2_0000_0001);

    /// A directory with a later history than the one in memory.
    fn replaced_directory(seed: u64) -> Storage<SimDisk> {
        let (storage, tree) = member(seed, &[FOREIGN]);
        storage.write_snapshot(&tree, false).unwrap();
        storage.epochs(FOREIGN).unwrap();
        storage
    }

    fn stage(storage: &Storage<SimDisk>) -> Result<Journal, StoreError> {
        let markers = Markers {
            state: Some(MemberState { standalone_after: Some(1), ..MemberState::chosen(3, 0, false) }),
            committed: Committed { zxid: OWN.0, ..Committed::default() },
        };
        let epochs = Epochs { accepted: 4, current: 3 };
        let state = RescueState { my_id: Some(7), member: Some((epochs, markers)), ..Default::default() };
        Ok(storage.stage_rescue(&member(0, &[OWN]).1, &state, 0)?.1)
    }

    /// A write that never happened would displace those of another member's standalone run.
    #[test]
    fn a_saved_session_does_not_count_as_a_write() {
        let storage = replaced_directory(0);
        storage.install_rescue(&stage(&storage).unwrap()).unwrap();
        storage.open(|_| Ok(())).unwrap();

        let tree = storage.load().unwrap().tree;
        assert_eq!((tree.zxid(), tree.last_write().zxid), (OWN, Zxid::ZERO));
    }

    #[test]
    fn a_crash_at_any_point_leaves_one_history_with_its_own_epochs_and_markers() {
        for seed in 0..16 {
            for calls in 0.. {
                let storage = replaced_directory(seed * 1_000 + calls);
                let Storage { disk, dirs, .. } = &storage;
                disk.burn_fuse(calls);
                let staged = stage(&storage);
                let is_installed = staged.as_ref().is_ok_and(|journal| storage.install_rescue(journal).is_ok());
                if seed % 2 == 0 {
                    disk.power_cut()
                } else {
                    disk.orphan_files()
                }
                // The next start loses power too.
                disk.burn_fuse(seed * 2);
                let _ = storage.open(|_| Ok(()));
                disk.power_cut();

                storage.open(|_| Ok(())).unwrap();
                let last = storage.load().unwrap().tree.zxid();
                let (epochs, Markers { state, committed }) = (storage.epochs(last).unwrap(), storage.markers());
                let forces_election = state.as_ref().is_some_and(|state| matches!(state.phase, Phase::Chosen { .. }));
                let standalone_after = state.and_then(|state| state.standalone_after);
                let found = (last, epochs.accepted, epochs.current, standalone_after, committed.zxid, forces_election);
                if staged.is_ok() || last == OWN {
                    assert_eq!(found, (OWN, 4, 3, Some(1), OWN.0, true), "seed {seed}, call {calls}");
                    assert_eq!(disk.content(Path::new("/data/myid")).unwrap(), b"7\n");
                    assert!(disk.is_file(&dirs.logs.join("displaced-19700101T000000.000Z/log.200000001")));
                } else {
                    assert_eq!(found, (FOREIGN, 9, 2, None, 0, false), "seed {seed}, call {calls}");
                }
                if is_installed {
                    break;
                }
            }
        }
    }

    /// Changes that make a journal unusable.
    const CHANGES: [fn(&SimDisk, &Path); 3] = [
        |disk, staging| disk.install(&staging.with_file_name("log.300000001"), Vec::new()),
        |disk, staging| disk.install(&staging.join(RESCUE_JOURNAL), b"{".into()),
        |disk, staging| disk.remove(&staging.join("snapshot.100000001")).and_then(|()| disk.sync_dir(staging)).unwrap(),
    ];

    #[test]
    fn a_standalone_server_refuses_an_unusable_journal_and_moves_nothing() {
        for change in CHANGES {
            let config = Config { data_dir: "/data".into(), data_log_dir: "/data".into(), ..Config::default() };
            let storage = Storage::new(replaced_directory(0).disk, &config, || 0);
            stage(&storage).unwrap();
            change(&storage.disk, &storage.rescue_staging());
            let before = storage.data_file_names().unwrap();
            assert!(storage.open(|_| Ok(())).unwrap_err().to_string().contains("move this directory away"));
            assert_eq!(storage.data_file_names().unwrap(), before);
        }
    }

    #[test]
    fn a_member_keeps_its_journal_while_a_directory_cannot_be_listed() {
        let storage = replaced_directory(0);
        stage(&storage).unwrap();
        let without_logs = storage.in_dirs(Dirs { logs: "/absent".into(), ..storage.dirs.clone() });
        assert!(without_logs.resume_rescue().unwrap_err().to_string().contains("/absent"));
        storage.open(|_| Ok(())).unwrap();
        assert_eq!(storage.load().unwrap().tree.zxid(), OWN);
    }

    #[test]
    fn a_member_with_an_unusable_journal_starts_without_data_and_keeps_its_files_and_its_epoch() {
        let read_error: fn(&SimDisk, &Path) = |disk, staging| disk.set_unreadable(Some(&staging.join(RESCUE_JOURNAL)));
        for change in CHANGES.into_iter().chain([read_error]) {
            for calls in 0.. {
                let storage = replaced_directory(calls);
                let (disk, staging) = (&storage.disk, storage.rescue_staging());
                stage(&storage).unwrap();
                disk.install(&staging.join("acceptedEpoch"), b"12".into());
                change(disk, &staging);
                let (in_place, staged) = (storage.data_file_names().unwrap(), storage.names_in(&staging).unwrap());
                disk.burn_fuse(calls);
                let is_done = storage.open(|_| Ok(())).is_ok();
                disk.power_cut();
                let guards = [staging.join(RESCUE_JOURNAL), staging.with_file_name(markers::DATA_LOST)];
                assert!(guards.iter().any(|path| disk.is_file(path)), "release 23a6941 would start after call {calls}");

                storage.open(|_| Ok(())).unwrap();
                assert!(storage.load().unwrap().loss.unwrap().contains("rescue-"), "call {calls}");
                assert_eq!(valid_epoch(disk, &storage.dirs, EpochFile::Accepted), Some(12), "call {calls}");
                let Markers { state, committed } = storage.markers();
                assert_eq!((state.unwrap().standalone_after, committed.zxid), (Some(1), OWN.0), "call {calls}");
                let removed = &in_place - &storage.data_file_names().unwrap();
                assert_eq!(Vec::from_iter(removed), ["currentEpoch"], "call {calls}");
                assert_eq!(storage.names_in(&staging.with_file_name("rescue-1")).unwrap(), staged, "call {calls}");
                if is_done {
                    break;
                }
            }
        }
    }
}
