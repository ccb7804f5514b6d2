//! What the directories of one stopped member hold, and the two changes that an operator can make to them.

use super::history::{Files, History, new_tree};
use super::{Journal, ToolDisk, aside_at, is_epoch, latest_epoch, record_choice, replaceable, touch};
use crate::config::{Config, SnapshotCompression};
use crate::consensus::membership::startup::RESET_FILE;
use crate::disk::markers::{self, MARKERS, Markers, MemberState, Phase};
use crate::disk::procedures::Storage;
use crate::disk::{self, Compression, Dirs, EpochFile, RecoverOptions, StoreError};
use crate::state::engine::Replay;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;

/// One member's directories, and what they hold.
pub(crate) struct Survivor {
    pub dirs: Dirs,
    pub markers: Markers,
    /// `None` for a file that is missing or damaged.
    pub accepted_epoch: Option<i64>,
    pub current_epoch: Option<i64>,
    /// The latest epoch of which any file has a trace.
    pub latest_epoch: i64,
    /// The data that is in place, or the problems that leave none.
    pub current: Result<History, Vec<String>>,
    pub superseded: Vec<History>,
    pub pending: Option<Journal>,
}

/// The data with which an ensemble continues.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Current(&'a History),
    Superseded(&'a History),
    EmptyTree,
}

impl<'a> Source<'a> {
    pub(crate) fn history(self) -> Option<&'a History> {
        match self {
            Source::Current(history) | Source::Superseded(history) => Some(history),
            Source::EmptyTree => None,
        }
    }

    /// The last transaction that the data reflects.
    pub(crate) fn zxid(self) -> Zxid {
        self.history().map_or(Zxid::ZERO, |history| history.partial_up_to.unwrap_or(history.last))
    }

    /// Whether a new snapshot replaces the snapshots and logs.
    pub(crate) fn rewrites(self) -> bool {
        !matches!(self, Source::Current(history) if history.problems.is_empty())
    }

    /// An error names `staging`.
    fn tree(self, disk: &impl ToolDisk, staging: &Dirs) -> Result<Tree, StoreError> {
        let tree = self.history().map_or_else(|| Ok(new_tree()), |history| history.tree(disk));
        tree.map_err(|why| StoreError::Folder { path: staging.snapshots.clone(), why })
    }

    fn has_digests(self) -> bool {
        self.history().is_some_and(|history| history.has_digests)
    }
}

/// The state in which the chosen member starts.
pub(crate) struct Choice<'a> {
    pub source: Source<'a>,
    pub accepted_epoch: i64,
    pub current_epoch: i64,
    /// The configured server list replaces the membership in the data.
    pub resets_membership: bool,
}

impl Survivor {
    /// Reads all histories. Changes nothing.
    pub(crate) fn examine(disk: &impl ToolDisk, dirs: Dirs) -> Result<Survivor, StoreError> {
        let epoch = |which| disk::read_epoch(disk, &dirs, which).ok().flatten();
        let (mut current, superseded) = (Files::current(disk, &dirs)?.best(disk), Files::superseded(disk, &dirs)?);
        if let Ok(Some(misplaced)) = disk::misplaced_logs(disk, &dirs) {
            current
                .as_mut()
                .map_or_else(|problems| problems, |history| &mut history.problems)
                .push(misplaced.to_string());
        }
        let logged = current.iter().chain(&superseded).map(|history| history.lost_up_to.unwrap_or(history.last));
        Ok(Survivor {
            markers: Markers::read(disk, &dirs),
            accepted_epoch: epoch(EpochFile::Accepted),
            current_epoch: epoch(EpochFile::Current),
            latest_epoch: logged.map(|zxid| i64::from(zxid.epoch())).fold(latest_epoch(disk, &dirs)?, i64::max),
            current,
            superseded,
            pending: Journal::pending(disk, &dirs)?,
            dirs,
        })
    }

    /// The last transaction of the ensemble, if a standalone server has written after it.
    pub(crate) fn standalone_after(&self) -> Option<Zxid> {
        self.markers.state.as_ref()?.standalone_writes_after(self.current.as_ref().ok()?.last)
    }

    /// Whether the member had begun to replace its data with a leader's.
    pub(crate) fn is_replacing(&self) -> bool {
        self.markers.state.as_ref().is_some_and(|state| matches!(state.phase, Phase::Replacing(_)))
    }

    /// The choice of `source`, as far as this member's files determine it. Data that has lost transactions can claim
    /// only the epoch of its last one.
    pub(crate) fn choice<'a>(&self, source: Source<'a>) -> Choice<'a> {
        let is_whole = matches!(source, Source::Current(History { lost_up_to: None, partial_up_to: None, .. }));
        let is_plausible = |epoch| is_epoch(epoch) && self.accepted_epoch.is_none_or(|accepted| epoch <= accepted);
        let claimed = self.current_epoch.filter(|epoch| is_whole && is_plausible(*epoch));
        let current_epoch = claimed.unwrap_or(0).max(source.zxid().epoch().into());
        Choice { source, accepted_epoch: self.latest_epoch.max(current_epoch), current_epoch, resets_membership: false }
    }

    /// Stages the files of the chosen member. [`Journal::finish`] puts them in place.
    pub(crate) fn prepare(
        &self,
        disk: &impl ToolDisk,
        choice: &Choice<'_>,
        wall_ms: i64,
    ) -> Result<Journal, StoreError> {
        let (source, staging) = (choice.source, Journal::stage(disk, &self.dirs)?);
        if source.rewrites() {
            let mut tree = source.tree(disk, &staging)?;
            tree.replace_at(source.zxid());
            write_tree(disk, tree, source.has_digests(), Compression::None, &staging)?;
        }

        let lineage = source.history().map(|history| history.lineage.clone()).unwrap_or_default();
        let is_own = matches!(source, Source::Current(_));
        let (mut state, committed) = self.markers.after_choice(&lineage, is_own, choice.accepted_epoch, wall_ms);
        state.is_salvaged |= source.history().is_some_and(|history| history.partial_up_to.is_some());

        record_choice(disk, &staging, &state, choice.current_epoch, choice.resets_membership)?;
        if let Some(committed) = committed {
            markers::write_committed(disk, &staging, committed)?;
        }

        let mut old = replaceable(disk, &self.dirs)?;
        old.retain(|name| source.rewrites() || MARKERS.contains(&&**name) || name.contains("Epoch"));
        Journal::commit(disk, &self.dirs, &aside_at(wall_ms), old, Some(source.zxid().0))
    }

    /// The zxid after which a standalone server continues: above all that its files may have had.
    pub(crate) fn standalone_start(&self) -> Zxid {
        Zxid((self.latest_epoch + 1) << 32)
    }

    /// Stages the data of a server that has never been a member. No other copy of it competes, so nothing has to wait
    /// until it serves: the sessions end here, and no choice is recorded.
    pub(crate) fn prepare_standalone(
        &self,
        disk: &impl ToolDisk,
        source: Source<'_>,
        wall_ms: i64,
    ) -> Result<Journal, StoreError> {
        let staging = Journal::stage(disk, &self.dirs)?;
        let mut tree = source.tree(disk, &staging)?;
        tree.end_sessions(|_, _| true);
        tree.replace_at(self.standalone_start());
        write_tree(disk, tree, source.has_digests(), Compression::None, &staging)?;

        Journal::commit(disk, &self.dirs, &aside_at(wall_ms), replaceable(disk, &self.dirs)?, Some(source.zxid().0))
    }

    /// Sets the data aside, or completes an interrupted attempt to do so.
    pub(crate) fn empty(&self, disk: &impl ToolDisk, wall_ms: i64, resets_membership: bool) -> Result<(), StoreError> {
        let dirs = &self.dirs;
        if let Some(journal) = self.pending.as_ref().filter(|journal| journal.chosen.is_none()) {
            return journal.finish(disk, dirs);
        }
        let staging = Journal::stage(disk, dirs)?;
        // The phase keeps emptied members from founding their own ensemble, in whatever order they start.
        markers::write_member_state(disk, &staging, &MemberState { phase: Phase::Rejoining, ..MemberState::new(0) })?;
        if resets_membership {
            touch(disk, &staging.snapshots.join(RESET_FILE))?;
        }
        Journal::commit(disk, dirs, &aside_at(wall_ms), replaceable(disk, dirs)?, None)?.finish(disk, dirs)
    }

    /// Lets the emptied member vote although `db.autocreate` is false.
    pub(crate) fn allow_vote(&self, disk: &impl ToolDisk) -> Result<(), StoreError> {
        self.dirs.initialize_paths().take(1).try_for_each(|path| touch(disk, &path))
    }
}

/// Writes the tree as one snapshot, and reads it back.
pub(crate) fn write_tree(
    disk: &impl ToolDisk,
    tree: Tree,
    has_digests: bool,
    compression: Compression,
    to: &Dirs,
) -> Result<(), StoreError> {
    // Write both optional sections or neither. A Java server with digest.enabled=false would misread a digest, and one
    // with digests would misread a last zxid that no digest precedes.
    let config = Config {
        digest_enabled: has_digests,
        serialize_last_processed_zxid_enabled: has_digests,
        snapshot_compression: match compression {
            Compression::None => SnapshotCompression::None,
            Compression::Gz => SnapshotCompression::Gz,
            Compression::Snappy => SnapshotCompression::Snappy,
        },
        ..Config::default()
    };
    Storage::new(disk.clone(), &config, || 0).in_dirs(to.clone()).write_snapshot(&tree, false)?;
    let expected = (tree.zxid(), tree.digest());
    drop(tree);

    let mut replay = Replay::new(new_tree());
    let found = disk::examine(disk, to, &RecoverOptions::default(), &mut replay)?;
    if (found.last_zxid, replay.tree.digest()) != expected {
        let why = "the new snapshot reads back differently: check the disk".into();
        return Err(StoreError::Folder { path: to.snapshots.clone(), why });
    }
    Ok(())
}
