//! Compares the loaded data with the state record: it is whole, a usable prefix, or damaged. Must not change a file, so
//! that a verdict ends with its cause. [`super::self_healing`] acts on it, and `oxkeeper doctor` reports it.

use crate::config::shell_word;
use crate::disk::format::epoch::{EPOCHS, valid_epoch};
use crate::disk::fs::dirs::length;
use crate::disk::markers::{MemberState, Phase, Record, STATE_COPY};
use crate::disk::{self, Dirs, Disk, EpochFile, Epochs, Recovered, StoreError, WATERMARK, Watermark};
use crate::wire::proto::Zxid;

/// The error to report if the logs are probably elsewhere: their directory is missing, or `dataLogDir` has changed and
/// the new directory has none.
pub(crate) fn misplaced_logs(disk: &impl Disk, dirs: &Dirs) -> Result<Option<StoreError>, StoreError> {
    let record = Record::read(disk, dirs);
    let Some(before) = record.moved_log_dir(dirs).filter(|_| disk.is_dir(&dirs.snapshots)) else {
        return dirs.lost_logs(disk);
    };
    let Some(newest) = dirs.list_snapshots(disk)?.into_iter().next() else { return Ok(None) };
    let (old, watermark) = (Dirs { logs: before.into(), ..dirs.clone() }, dirs.logs.join(WATERMARK));
    // An empty directory with the current copy of the record is that of a server that had no logs.
    let had_none = |dirs: &Dirs| !has_logs(disk, dirs) && !Record::read(disk, dirs).needs_rewrite;
    let is_confirmed = disk.is_file(&watermark) && length(disk, &watermark)? == 0;
    if has_logs(disk, dirs)
        || is_confirmed
        || had_none(dirs)
        || had_none(&old) && !disk.is_file(&old.logs.join(WATERMARK))
    {
        return dirs.lost_logs(disk);
    }
    let why = format!(
        "there are no transaction logs here, and this server last kept them in {before}; without them, all writes after \
         {} are lost. Correct dataLogDir, or move the logs here. If the logs no longer exist, run `mkdir -p {} && : > {}`",
        newest.name,
        shell_word(&dirs.logs),
        shell_word(&watermark)
    );
    Ok(Some(StoreError::Folder { path: dirs.logs.clone(), why }))
}

fn has_logs(disk: &impl Disk, dirs: &Dirs) -> bool {
    dirs.list_logs(disk).is_ok_and(|logs| !logs.is_empty())
}

/// Why a gapless history may end early without any damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Excuse {
    /// All snapshots and logs were deleted.
    Reset,
    /// The separate log directory is new or was emptied.
    NoLogs,
    /// The files were copied from a running server, or were replaced by a backup.
    Copy,
    /// The operator has deleted `durableZxid`, or an earlier start has recorded the shortfall.
    Accepted,
}

impl Excuse {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Excuse::Reset => "the snapshots and logs were deleted",
            Excuse::NoLogs => "the directory of the transaction logs is empty",
            Excuse::Copy => "the files were copied from a running server, or replaced by a backup",
            Excuse::Accepted => "the logs were shortened or replaced",
        }
    }
}

/// The evidence that a server once had more than the loaded data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shortfall {
    /// At least the transaction after the loaded data.
    pub(crate) reached: Zxid,
    /// `None` if the original files have lost transactions.
    pub(crate) excuse: Option<Excuse>,
    /// The snapshot holds parts of the missing transactions, and that is excused too.
    pub(crate) is_fuzzy: bool,
}

/// The last transaction of which the loaded snapshot holds parts, if the logs end before it.
pub(super) fn fuzzy_end(recovered: &Recovered) -> Option<Zxid> {
    let (seen, _) = recovered.snapshot.as_ref()?.1.digest?;
    // The start of an epoch is not a transaction.
    (seen > recovered.last_zxid && seen.counter() > 0).then_some(seen)
}

impl Shortfall {
    /// Must run before recovery repairs the files. `unreached` is the transaction in `durableZxid`, if the logs of a
    /// copy end before it.
    pub(crate) fn find(
        disk: &impl Disk,
        dirs: &Dirs,
        record: &Record,
        recovered: &Recovered,
        unreached: Option<Zxid>,
    ) -> Option<Shortfall> {
        let (state, last) = (record.markers.state.as_ref(), recovered.last_zxid.max(Zxid::ZERO));
        let (watermark, has_watermark) = (Watermark::read(disk, dirs), disk.is_file(&dirs.logs.join(WATERMARK)));
        let is_empty = recovered.snapshot.is_none() && recovered.replayed == 0;
        let is_moved = record.moved_log_dir(dirs).is_some();
        let lacks_logs = !has_logs(disk, dirs) && (is_moved || dirs.logs != dirs.snapshots && !has_watermark);
        let current = valid_epoch(disk, dirs, EpochFile::Current).max(state.and_then(|state| state.current));
        let has_lost_files = match is_empty {
            true => current > Some(0),
            false if is_moved => lacks_logs && has_watermark,
            false => lacks_logs && record.files.log_dir.is_some() && !disk.is_file(&dirs.logs.join(STATE_COPY)),
        };
        let drops_records = watermark.is_copy() && recovered.ends.iter().any(|end| end.records_behind > 0);
        let committed = Some(Zxid(record.markers.committed.zxid)).filter(|committed| *committed > last);
        let known = unreached.max(committed).max((has_lost_files || drops_records).then(|| last.next()));
        let reached = known.max(fuzzy_end(recovered))?;

        let is_recorded = |state: &MemberState| state.phase == Phase::Rejoining || state.acknowledged >= reached.0;
        let excuse = match is_empty {
            true => Some(Excuse::Reset),
            false if lacks_logs => Some(Excuse::NoLogs),
            false if watermark.is_copy() || watermark.log_ends_with_write(disk, dirs, last) => Some(Excuse::Copy),
            false => (!has_watermark || state.is_some_and(is_recorded)).then_some(Excuse::Accepted),
        };
        let is_known_fuzzy = record.files.fuzzy == recovered.snapshot.as_ref().map(|(name, _)| name.zxid.0);
        // After a SNAP sync, a member has neither a log nor a watermark that could reveal a copy.
        let is_after_sync = !has_watermark && !has_logs(disk, dirs) && state.is_some_and(|it| it.current.is_some());
        if fuzzy_end(recovered).is_some()
            && (is_known_fuzzy || is_after_sync || matches!(excuse, Some(Excuse::NoLogs | Excuse::Copy)))
        {
            return Some(Shortfall { reached, excuse: excuse.or(Some(Excuse::Accepted)), is_fuzzy: true });
        }
        Some(Shortfall { reached: known?, excuse, is_fuzzy: false })
    }
}

/// The values for a member's epoch files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EpochRepair {
    pub(crate) epochs: Epochs,
    /// Otherwise the member may have had higher epochs, and must synchronize before it counts.
    pub(crate) is_exact: bool,
}

impl EpochRepair {
    /// `None` if the epoch files agree with the record and with data that ends at `last`.
    pub(crate) fn plan(disk: &impl Disk, dirs: &Dirs, state: Option<&MemberState>, last: Zxid) -> Option<EpochRepair> {
        let (examined, of_data) = (disk::examine_epochs(disk, dirs, last), (last.0 >> 32).max(0));
        if examined.as_ref().is_err_and(|error| !error.is_damage()) {
            return None;
        }
        let [accepted, current] = [EpochFile::Accepted, EpochFile::Current].map(|file| valid_epoch(disk, dirs, file));
        let Some(state) = state.filter(|state| (1..EPOCHS.end).contains(state.accepted.end())) else {
            let epochs = Epochs { accepted: accepted.max(current).unwrap_or(0).max(of_data), current: of_data };
            return examined.is_err().then_some(EpochRepair { epochs, is_exact: false });
        };
        let promised = accepted.unwrap_or(0).max(*state.accepted.end());
        let own = current.filter(|current| *current <= promised);
        let is_settled = matches!(state.phase, Phase::Settled | Phase::Chosen { .. });
        let is_lowered = is_settled && own < state.current;
        if examined.is_ok() && accepted >= Some(*state.accepted.start()) && own.is_some() && !is_lowered {
            return None;
        }
        // The recorded epoch claims the whole history up to that epoch, so it applies only to the data that it describes.
        let is_described = is_settled && last.0 >= state.acknowledged && !Watermark::read(disk, dirs).is_copy();
        let recorded = state.current.filter(|current| is_described && *current <= promised);
        let is_exact = of_data <= promised && (recorded.is_some() || own.is_some() && !is_lowered);
        let epochs = Epochs { accepted: promised.max(of_data), current: own.max(recorded).unwrap_or(0).max(of_data) };
        Some(EpochRepair { epochs, is_exact })
    }
}
