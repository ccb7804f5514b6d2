//! Takes all of a member's data out of use before a leader's snapshot is installed. None of it may be replayed on top
//! of that snapshot, whenever the power fails. Must not decide whether the data is replaced: the core does.
//!
//! Data that may be the only copy of acknowledged writes moves to the subdirectories `kept-N`, which no server removes.

use super::Storage;
use crate::disk::format::watermark;
use crate::disk::fs::set_aside::{SUPERSEDED, set_aside};
use crate::disk::markers::{self, Phase};
use crate::disk::{Dirs, Disk, StoreError, replace_small};

/// The file in a `kept-N` directory that says why the data was replaced. It is written last.
pub(crate) const KEPT_REASON: &str = "reason";
/// The search for `kept-N` ends after this many unused numbers. Operators may have removed earlier directories.
const GAP_MAX: usize = 100;

fn kept_dirs(dirs: &Dirs, number: usize) -> Dirs {
    let name = format!("kept-{number}");
    Dirs { snapshots: dirs.snapshots.join(&name), logs: dirs.logs.join(name) }
}

fn kept_numbers(disk: &impl Disk, dirs: &Dirs) -> impl Iterator<Item = usize> {
    let exists = |number: &usize| {
        let kept = kept_dirs(dirs, *number);
        disk.is_dir(&kept.snapshots) || disk.is_dir(&kept.logs)
    };
    std::iter::successors(Some(0), move |last| (last + 1..=last + GAP_MAX).find(exists)).skip(1)
}

/// The directories with data that this member has set aside for good, oldest first.
pub(crate) fn kept(disk: &impl Disk, dirs: &Dirs) -> Vec<Dirs> {
    kept_numbers(disk, dirs).map(|number| kept_dirs(dirs, number)).collect()
}

impl<D: Disk> Storage<D> {
    /// Renames all snapshots and logs. After an error the member must stop.
    pub(crate) fn set_data_aside(&self, reason: &str, is_only_copy: bool) -> Result<(), StoreError> {
        let Storage { disk, dirs, .. } = self;
        let kept = if is_only_copy { Some(self.begin_keeping()?) } else { self.unfinished_kept() };
        self.update_record(|record| self.member_state(record).phase = Phase::Replacing(reason.into()))?;
        markers::mark_data_lost(disk, dirs, reason)?;
        kept.as_ref().unwrap_or(dirs).open(disk, true)?;
        self.update_record(|record| record.files.log_dir = markers::separate_log_dir(dirs))?;
        watermark::forget(disk, dirs)?;
        // The newest go first, each durably before the next, so that a Java server always finds a gapless prefix.
        let logs = dirs.list_log_files(disk)?.into_iter().rev().map(|log| (false, log.name));
        let snapshots = dirs.list_snapshots(disk)?.into_iter().map(|snapshot| (true, snapshot.name));
        let mut files = Vec::new();
        for (is_snapshot, name) in logs.chain(snapshots) {
            let dir = |dirs: &Dirs| if is_snapshot { dirs.snapshots.clone() } else { dirs.logs.clone() };
            match &kept {
                Some(kept) => self.move_files(&[name.clone()].into(), &dir(dirs), &dir(kept))?,
                None => set_aside(disk, &dir(dirs), &name, SUPERSEDED)?,
            }
            files.push(name);
        }
        let Some(kept) = kept else {
            tracing::warn!(
                ?files,
                reason,
                "replacing this member's data with the leader's; its files were renamed to superseded-*"
            );
            return Ok(());
        };
        tracing::warn!(
            reason,
            "replacing this member's data with the leader's; its files may be the only copy of acknowledged writes, and \
             stay in {kept} until you remove them"
        );
        let path = kept.snapshots.join(KEPT_REASON);
        replace_small(disk, &path, format!("{reason}\n").as_bytes()).map_err(StoreError::io(&path, "write the file"))
    }

    fn unfinished_kept(&self) -> Option<Dirs> {
        let disk = &self.disk;
        let is_unfinished =
            |kept: &Dirs| disk.is_dir(&kept.snapshots) && !disk.is_file(&kept.snapshots.join(KEPT_REASON));
        kept(disk, &self.dirs).pop().filter(is_unfinished)
    }

    /// Records durably that the data is to be kept, and returns where.
    fn begin_keeping(&self) -> Result<Dirs, StoreError> {
        let next = || kept_dirs(&self.dirs, kept_numbers(&self.disk, &self.dirs).last().unwrap_or(0) + 1);
        let kept = self.unfinished_kept().unwrap_or_else(next);
        Dirs { logs: kept.snapshots.clone(), ..kept.clone() }.open(&self.disk, true).map(|()| kept)
    }
}
