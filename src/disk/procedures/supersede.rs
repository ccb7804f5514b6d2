//! After a copy of everything has come from another server: what stood here before is another history, and gets names that no
//! server reads. Left in place, its logs would seem to lead up to the copy: the first transaction of the next epoch fits behind
//! any last one, so a later reader, or a learner that is brought up to date from these files, would be given transactions that
//! never were (ZOOKEEPER-2846 and its kin). It stays on disk for a while all the same: where others have lost their data, and
//! lead, it is all there is.

use super::purge::RETAIN_MIN;
use crate::disk::format::log_reader::HEADER;
use crate::disk::format::snapshot_reader::SnapshotSummary;
use crate::disk::format::watermark;
use crate::disk::fs::dirs::{Dirs, LogName, SPACE_TEST, SnapshotName, length};
use crate::disk::fs::error::StoreError;
use crate::disk::fs::set_aside::{CUT, SUPERSEDED, remove, set_aside, superseded};
use crate::disk::fs::{Disk, DiskFile, copy_data, read_small, replace_small};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use std::io;
use std::path::{Path, PathBuf};

/// Sets aside every log and every snapshot but that of `zxid`, which is whole and durable. The log is closed. A power cut on the
/// way leaves either that snapshot or what stood here before, in each case with the first of what came behind it; the
/// next start does the rest (`complete`).
pub fn supersede<D: Disk>(disk: &D, dirs: &Dirs, zxid: Zxid) -> Result<(), StoreError> {
    watermark::forget(disk, dirs)?;
    if !mutant::is(Mutant::LogsBeforeCopyStay) {
        put_away_all_but(disk, dirs, zxid)?;
    }
    remove(disk, &dirs.snapshots.join(BEGUN))
}

fn put_away_all_but<D: Disk>(disk: &D, dirs: &Dirs, zxid: Zxid) -> Result<(), StoreError> {
    // The newest first, each for good before the next: what is left never has a hole.
    let logs = dirs.list_log_files(disk)?.into_iter().rev().map(|log| (&dirs.logs, log.name));
    let snapshots = dirs.list_snapshots(disk)?.into_iter().filter(|snapshot| snapshot.zxid != zxid);
    let files: Vec<_> = logs.chain(snapshots.map(|snapshot| (&dirs.snapshots, snapshot.name))).collect();
    let here =
        files.iter().try_fold(0, |sum, (dir, name)| Ok::<_, StoreError>(sum + length(disk, &dir.join(name))?))?;
    let mut aside = Vec::new();
    for path in superseded(disk, dirs)? {
        if !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(CUT)) {
            aside.push((zxid_of(&path), length(disk, &path)?, path));
        }
    }
    // Of several copies in a row, what was there before the first counts, not what little each has left.
    if here < aside.iter().map(|(_, size, _)| *size).max().unwrap_or(0) / 2 {
        return files.iter().try_for_each(|(dir, name)| remove_for_good(disk, dir, name));
    }
    aside.sort();
    let mut kept: u64 = aside.iter().map(|(_, size, _)| size).sum();
    let is_snapshot = |path: &Path| path.file_name().is_some_and(|name| name.to_string_lossy().contains("snapshot."));
    let newest = aside.iter().rev().find(|(.., path)| is_snapshot(path)).map(|(zxid, ..)| *zxid);
    for (zxid, size, path) in aside {
        // There is no room for all that ever was, but for the last of it.
        if kept > 2 * here && newest.is_none_or(|newest| zxid < newest) {
            remove(disk, &path)?;
            kept -= size;
        }
    }
    files.iter().try_for_each(|(dir, name)| set_aside(disk, dir, name, SUPERSEDED))
}

/// Logs go first, so a crash may leave the snapshot `base` without those that were written meanwhile: it holds parts of transactions behind
/// the `last` one that is there. It is set aside then, and the start has to read again. That takes a snapshot whose name is beyond the copy:
/// Apache's server names one by the beginning of its epoch, of which nothing may have been committed. Others are beyond it only where
/// the leader has lost data, and their logs do not fit behind the copy.
pub(super) fn set_aside_stranded<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    base: &SnapshotName,
    summary: &SnapshotSummary,
    last: Zxid,
) -> Result<bool, StoreError> {
    // The beginning of an epoch is in no log.
    let lacks_logs = summary.seen().is_some_and(|seen| seen > last && seen.counter() > 0);
    let is_stranded =
        lacks_logs && base.zxid.counter() == 0 && cut_off_copy(disk, dirs)?.is_some_and(|copy| copy < base.zxid);
    if is_stranded {
        set_aside(disk, &dirs.snapshots, &base.name, SUPERSEDED)?;
    }
    Ok(is_stranded)
}

/// The copy that was begun and written, while files of another history may still stand beside it.
fn cut_off_copy<D: Disk>(disk: &D, dirs: &Dirs) -> Result<Option<Zxid>, StoreError> {
    let Some(copy) = named_in(disk, dirs, BEGUN)?.pop().flatten() else { return Ok(None) };
    Ok(dirs.list_snapshots(disk)?.iter().any(|snapshot| snapshot.zxid == copy).then_some(copy))
}

/// Ends what a crash has left of [`supersede`], whichever history has won: sets aside what is before the snapshot `base` that a start
/// has read, and before the log of the `first` transaction that it has replayed. None of that may lead up to `base`, and yet the logs of
/// the next epoch would fit behind it. What the start has read stays, whoever wrote it. Returns the names.
pub(super) fn complete<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    base: &SnapshotName,
    first: Option<Zxid>,
) -> Result<Vec<String>, StoreError> {
    if !disk.is_file(&dirs.snapshots.join(BEGUN)) {
        return Ok(Vec::new());
    }
    let mut files = Vec::new();
    if let Some(copy) = cut_off_copy(disk, dirs)?.filter(|_| !mutant::is(Mutant::CutOffCopyStays)) {
        files = files_before(disk, dirs, base, first)?;
        // The copy last: as long as it stands there, the next start goes on with this.
        files.sort_by_key(|(_, name)| SnapshotName::parse(name).is_some_and(|snapshot| snapshot.zxid == copy));
    }
    files.iter().try_for_each(|(dir, name)| set_aside(disk, dir, name, SUPERSEDED))?;
    remove(disk, &dirs.snapshots.join(BEGUN))?;
    Ok(files.into_iter().map(|(_, name)| name).collect())
}

/// Folders and names of the logs before that of `first`, or of all, and of the snapshots before `base`.
fn files_before<'a, D: Disk>(
    disk: &D,
    dirs: &'a Dirs,
    base: &SnapshotName,
    first: Option<Zxid>,
) -> Result<Vec<(&'a PathBuf, String)>, StoreError> {
    let mut snapshots = dirs.list_snapshots(disk)?;
    snapshots.retain(|snapshot| snapshot.zxid <= base.zxid && snapshot != base);
    let mut logs = dirs.list_log_files(disk)?;
    if let Some(first) = first {
        let read_from = logs.iter().map(|log| log.zxid).filter(|zxid| *zxid <= first).max();
        logs.retain(|log| Some(log.zxid) < read_from);
    }
    let logs = logs.into_iter().map(|log| (&dirs.logs, log.name));
    Ok(logs.chain(snapshots.into_iter().map(|snapshot| (&dirs.snapshots, snapshot.name))).collect())
}

/// The zxid in the name of a file that was set aside.
fn zxid_of(path: &Path) -> Option<Zxid> {
    let name = path.file_name()?.to_str()?;
    let name = name.strip_prefix(CUT).or_else(|| name.strip_prefix(SUPERSEDED))?;
    LogName::parse(name).map(|log| log.zxid).or_else(|| SnapshotName::parse(name).map(|snapshot| snapshot.zxid))
}

fn remove_for_good<D: Disk>(disk: &D, dir: &Path, name: &str) -> Result<(), StoreError> {
    remove(disk, &dir.join(name))?;
    disk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))
}

/// Keeps what a log holds from this transaction and offset on as a log of its own, before it is cut off. Only with room for it.
pub(super) fn set_tail_aside<D: Disk>(disk: &D, log: &Path, zxid: Zxid, offset: u64) {
    let aside = log.with_file_name(format!("{CUT}log.{:x}", zxid.0));
    let copy = || {
        let (from, to) = (disk.open(log)?, disk.create(&aside)?);
        let mut head = [0; HEADER.len()];
        from.read_full_at(&mut head, 0)?;
        to.write_all_at(&head, 0)?;
        copy_data(&from, offset, &to, head.len() as u64)?;
        to.sync_data()?;
        disk.sync_dir(log.parent().unwrap_or(log))
    };
    if let Err(error) = copy() {
        tracing::warn!(log = %log.display(), %error, "TRUNC sync: cannot keep a copy of the truncated transactions");
        let _ = disk.remove(&aside);
    }
}

/// Removes what was set aside; returns the files.
pub fn forget_superseded<D: Disk>(disk: &D, dirs: &Dirs) -> Result<Vec<PathBuf>, StoreError> {
    let found = superseded(disk, dirs)?;
    found.iter().try_for_each(|path| remove(disk, path))?;
    Ok(found)
}

/// As [`forget_superseded`], once as many snapshots are newer as are always kept: the ensemble has gone on from there.
pub fn forget_outdated<D: Disk>(disk: &D, dirs: &Dirs) -> Result<Vec<PathBuf>, StoreError> {
    let found = superseded(disk, dirs)?;
    let newest = found.iter().filter_map(|path| zxid_of(path)).max().unwrap_or(Zxid::ZERO);
    let newer = dirs.list_snapshots(disk)?.iter().filter(|snapshot| snapshot.zxid > newest).count();
    if newer < RETAIN_MIN { Ok(Vec::new()) } else { forget_superseded(disk, dirs) }
}

/// Says of which snapshots, one to a line: they are copies, and hold parts of transactions that had not come when they were written.
pub(crate) const INCOMPLETE: &str = "incomplete-copy";
/// Says of which snapshot: it is a copy that is being written, and once it is there, files of two histories stand side by side.
const BEGUN: &str = "begun-copy";

/// To be called before a leader's snapshot is written under this zxid. `durableZxid` stays until [`supersede`] removes the
/// logs: after a crash, a start reads them, and must still notice what they have lost.
pub fn begin_copy<D: Disk>(disk: &D, dirs: &Dirs, zxid: Zxid) -> Result<(), StoreError> {
    // Should the power go, the copy before may be what a start finds.
    let before = incomplete(disk, dirs)?.filter(|before| *before != zxid && !mutant::is(Mutant::CopyBeforeForgotten));
    name_in(disk, dirs, INCOMPLETE, before.into_iter().chain([zxid]))?;
    name_in(disk, dirs, BEGUN, [zxid].into_iter())
}

/// What the copy lacked has come. Should the power go first, it is taken to lack it, and that does no harm.
pub fn end_copy<D: Disk>(disk: &D, dirs: &Dirs) -> Result<(), StoreError> {
    remove(disk, &dirs.snapshots.join(INCOMPLETE))
}

/// Whether the newest snapshot is a copy whose rest has never come.
pub fn is_incomplete<D: Disk>(disk: &D, dirs: &Dirs) -> Result<bool, StoreError> {
    Ok(incomplete(disk, dirs)?.is_some())
}

/// The zxid of the newest snapshot, if it is from an interrupted SNAP sync. A damaged marker may have named it.
fn incomplete<D: Disk>(disk: &D, dirs: &Dirs) -> Result<Option<Zxid>, StoreError> {
    let named = named_in(disk, dirs, INCOMPLETE)?;
    let is_named = |newest: &Zxid| named.iter().any(|line| line.is_none_or(|zxid| zxid == *newest));
    Ok(dirs.list_snapshots(disk)?.first().map(|newest| newest.zxid).filter(is_named))
}

/// Replaces one of the two marks, durably.
fn name_in<D: Disk>(disk: &D, dirs: &Dirs, mark: &str, zxids: impl Iterator<Item = Zxid>) -> Result<(), StoreError> {
    let path = dirs.snapshots.join(mark);
    let text: String = zxids.map(|zxid| format!("{:x}\n", zxid.0)).collect();
    replace_small(disk, &path, text.as_bytes()).map_err(StoreError::io(&path, "write the file"))
}

/// The zxid in each line of one of the two markers; `None` for a damaged line.
fn named_in<D: Disk>(disk: &D, dirs: &Dirs, mark: &str) -> Result<Vec<Option<Zxid>>, StoreError> {
    let path = dirs.snapshots.join(mark);
    let text = match read_small(disk, &path, 64) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(StoreError::io(&path, "read the file"))?,
    };
    Ok(String::from_utf8_lossy(&text).lines().map(|line| i64::from_str_radix(line, 16).ok().map(Zxid)).collect())
}

/// Removes snapshots that were never finished, while nobody writes one: they take space. With them goes what a test for space has
/// left.
pub fn remove_unfinished<D: Disk>(disk: &D, dirs: &Dirs) -> Result<(), StoreError> {
    let mut tests = [&dirs.snapshots, &dirs.logs].into_iter().map(|dir| dir.join(SPACE_TEST));
    tests.try_for_each(|path| remove(disk, &path))?;
    dirs.list_unfinished_snapshots(disk)?.iter().try_for_each(|file| remove(disk, &dirs.snapshots.join(&file.name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::tests::log::{Collect, record};
    use crate::disk::{
        Compression, LogOptions, LogWriter, RecoverOptions, Recovered, SimDisk, SnapshotWriter, examine, recover,
    };

    fn snapshot(disk: &SimDisk, dirs: &Dirs, zxid: Zxid) {
        let mut writer =
            SnapshotWriter::begin(disk, dirs, zxid, Compression::None, &[], [].into_iter()).expect("room for it");
        writer.node("", None, -1, &Default::default()).expect("room for it");
        writer.finish(None, Some(zxid)).expect("room for it");
    }

    fn large_snapshot(disk: &SimDisk, dirs: &Dirs, zxid: Zxid) {
        let sessions = vec![(1, 1); 100];
        let mut writer =
            SnapshotWriter::begin(disk, dirs, zxid, Compression::None, &sessions, [].into_iter()).expect("room for it");
        writer.node("", None, -1, &Default::default()).expect("room for it");
        writer.finish(None, Some(zxid)).expect("room for it");
    }

    fn log(disk: &SimDisk, dirs: &Dirs, zxids: &[Zxid]) {
        let mut log = LogWriter::new(disk, dirs, LogOptions { preallocate: 0, ..LogOptions::default() });
        zxids.iter().for_each(|zxid| log.append(*zxid, &record(zxid.0, None)));
        log.commit().expect("room for it");
    }

    #[test]
    fn another_history_does_not_lead_up_to_a_copy() {
        for seed in 0..200 {
            let (disk, dirs) = (SimDisk::new(seed), Dirs::new(Path::new("/data"), None));
            dirs.open(&disk, true).expect("an empty disk");
            snapshot(&disk, &dirs, Zxid::ZERO);
            // The last of these never became history.
            log(&disk, &dirs, &[Zxid::new(4, 1), Zxid::new(4, 2)]);
            let copied = Zxid::new(5, 0);
            snapshot(&disk, &dirs, copied);
            disk.burn_fuse(seed % 6);
            let done = supersede(&disk, &dirs, copied).is_ok();
            disk.power_cut();
            let mut found = Collect::default();
            let recovered = recover(&disk, &dirs, &RecoverOptions::default(), &mut found).expect("the copy is whole");
            assert_eq!((recovered.last_zxid, recovered.replayed), (copied, 0), "seed {seed}");
            if done {
                assert!(dirs.list_logs(&disk).expect("it is there").is_empty(), "seed {seed}");
                assert_eq!(dirs.list_snapshots(&disk).expect("it is there").len(), 1, "seed {seed}");
                let mut aside = forget_superseded(&disk, &dirs).expect("they are there");
                aside.sort();
                let expected = ["superseded-log.400000001", "superseded-snapshot.0"].map(|name| dirs.logs.join(name));
                assert_eq!(aside, expected, "seed {seed}");
                assert_eq!(disk.list(&dirs.logs).expect("it is there"), ["snapshot.500000000"], "seed {seed}");
            }
        }
    }

    /// A server with a history up to 0x400000005, whose snapshots are the start and 0x400000003.
    fn with_history(seed: u64) -> (SimDisk, Dirs) {
        let (disk, dirs) = (SimDisk::new(seed), Dirs::new(Path::new("/data"), Some(Path::new("/datalog"))));
        dirs.open(&disk, true).expect("an empty disk");
        snapshot(&disk, &dirs, Zxid::ZERO);
        log(&disk, &dirs, &[Zxid::new(4, 1), Zxid::new(4, 2)]);
        log(&disk, &dirs, &[Zxid::new(4, 3), Zxid::new(4, 4)]);
        snapshot(&disk, &dirs, Zxid::new(4, 3));
        log(&disk, &dirs, &[Zxid::new(4, 5)]);
        (disk, dirs)
    }

    fn install(disk: &SimDisk, dirs: &Dirs, zxid: Zxid) -> Result<(), StoreError> {
        begin_copy(disk, dirs, zxid)?;
        let mut writer = SnapshotWriter::begin(disk, dirs, zxid, Compression::None, &[], [].into_iter())?;
        writer.node("", None, -1, &Default::default())?;
        writer.finish(None, None)?;
        supersede(disk, dirs, zxid)
    }

    fn start(disk: &SimDisk, dirs: &Dirs) -> Result<Recovered, StoreError> {
        recover(disk, dirs, &RecoverOptions::default(), &mut Collect::default())
    }

    /// Seed 12001042 of the simulator. The logs of the next epoch fit behind each of them, so none may end earlier.
    #[test]
    fn after_a_copy_that_was_cut_off_every_snapshot_leads_to_the_same_transaction() {
        let (mut cut_off, mut whole) = (0, 0);
        for seed in 0..4 * 32 * 12 {
            let (disk, dirs) = with_history(seed);
            let copied = [Zxid::new(4, 1), Zxid::new(4, 3), Zxid::new(4, 9), Zxid::new(5, 0)][seed as usize % 4];
            disk.burn_fuse(seed / 4 % 32);
            *(if install(&disk, &dirs, copied).is_ok() { &mut whole } else { &mut cut_off }) += 1;
            disk.power_cut();
            let before = examine(&disk, &dirs, &RecoverOptions::default(), &mut Collect::default());
            // So is the next start.
            disk.burn_fuse(seed / 128);
            let _ = start(&disk, &dirs);
            disk.power_cut();
            let last = start(&disk, &dirs).expect("one of both").last_zxid;
            assert_eq!(last, before.expect("one of both").last_zxid, "seed {seed}");
            for snapshot in dirs.list_snapshots(&disk).expect("they are there") {
                assert_eq!(start(&disk, &dirs).expect("a whole history").last_zxid, last, "seed {seed}, {snapshot:?}");
                remove(&disk, &dirs.snapshots.join(snapshot.name)).expect("it is there");
            }
        }
        assert!(cut_off > 500 && whole > 50, "{cut_off} {whole}");
    }

    /// Seed 15015982 of the simulator: it led with parts of transactions that never were.
    #[test]
    fn a_copy_that_was_cut_off_leaves_no_snapshot_without_the_logs_of_what_it_has_seen() {
        let (mut old, mut copies) = (0, 0);
        for seed in 0..30 * 8 {
            let (disk, dirs) = with_history(seed);
            let (begun, seen) = (Zxid::new(6, 0), Zxid::new(6, 2));
            let mut fuzzy = SnapshotWriter::begin(&disk, &dirs, begun, Compression::None, &[], [].into_iter())
                .expect("room for it");
            fuzzy.node("", None, -1, &Default::default()).expect("room for it");
            let digest = crate::wire::proto::txn::TxnDigest { version: 2, tree_digest: 1 };
            fuzzy.finish(Some((seen, digest)), Some(seen)).expect("room for it");
            log(&disk, &dirs, &[Zxid::new(6, 1)]);
            log(&disk, &dirs, &[seen]);
            disk.burn_fuse(seed % 30);
            let _ = install(&disk, &dirs, Zxid::new(4, 5));
            disk.power_cut();
            // So is the next start.
            disk.burn_fuse(seed / 30);
            let _ = start(&disk, &dirs);
            disk.power_cut();
            let found = start(&disk, &dirs).expect("one of both");
            let is_old = found.snapshot.is_some_and(|(base, _)| base.zxid == begun);
            assert!(!is_old || found.last_zxid == seen, "seed {seed}: {}", found.last_zxid);
            *(if is_old { &mut old } else { &mut copies }) += 1;
        }
        assert!(old > 20 && copies > 20, "{old} {copies}");
    }

    /// Killed between a rename and the sync of its folder, it had acted on names that the next power cut took back.
    #[test]
    fn what_a_start_has_read_stays_when_the_power_goes() {
        for seed in 0..2 * 30 * 16 {
            let (disk, dirs) = with_history(seed);
            disk.burn_fuse(seed / 2 % 30);
            let _ = install(&disk, &dirs, [Zxid::new(4, 4), Zxid::new(4, 9)][seed as usize % 2]);
            disk.orphan_files();
            let read = examine(&disk, &dirs, &RecoverOptions::default(), &mut Collect::default());
            let read = read.expect("one of both").last_zxid;
            disk.burn_fuse(seed / 60);
            let started = start(&disk, &dirs).is_ok();
            disk.power_cut();
            let last = start(&disk, &dirs).expect("one of both").last_zxid;
            assert!(last == read || !started && last == Zxid::new(4, 5), "seed {seed}: {read}, then {last}");
        }
    }

    /// It was stopped before it served, and a server of Apache's has run there for a year.
    #[test]
    fn a_copy_that_was_not_cut_off_takes_nothing_away_later() {
        let (disk, dirs) = with_history(1);
        install(&disk, &dirs, Zxid::new(4, 9)).expect("room for it");
        log(&disk, &dirs, &[Zxid::new(6, 1), Zxid::new(6, 2)]);
        snapshot(&disk, &dirs, Zxid::new(6, 2));
        assert!(start(&disk, &dirs).expect("it is whole").superseded.is_empty());
    }

    /// A server of Apache's writes on in its log behind a copy, and a purge takes the only sign of that away.
    #[test]
    fn no_learner_is_given_a_change_of_epochs_from_before_the_oldest_snapshot() {
        for (oldest, peer, given) in [((6, 2), (4, 1), false), ((6, 2), (6, 1), true), ((4, 2), (4, 1), true)] {
            let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
            dirs.open(&disk, true).expect("an empty disk");
            log(&disk, &dirs, &[Zxid::new(4, 1), Zxid::new(4, 2), Zxid::new(6, 1), Zxid::new(6, 2), Zxid::new(6, 3)]);
            snapshot(&disk, &dirs, Zxid::new(oldest.0, oldest.1));
            let peer = Zxid::new(peer.0, peer.1);
            let found = crate::disk::between(&disk, &dirs, Default::default(), peer, Zxid::new(6, 3), |_, _| Ok(()));
            assert_eq!(found.is_ok(), given, "{oldest:?} {peer}");
        }
    }

    #[test]
    fn no_diff_goes_on_to_the_log_of_a_new_epoch_unless_nothing_can_be_missing_before_it() {
        for (loses_log, loses_watermark) in [(false, false), (true, false), (true, true)] {
            let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
            dirs.open(&disk, true).expect("an empty disk");
            snapshot(&disk, &dirs, Zxid::ZERO);
            [Zxid::new(4, 1), Zxid::new(4, 2), Zxid::new(6, 1)].into_iter().for_each(|zxid| log(&disk, &dirs, &[zxid]));
            let lost = [(loses_log, dirs.log_path(Zxid::new(4, 2))), (loses_watermark, watermark::path_in(&dirs))];
            lost.iter().filter(|(is_lost, _)| *is_lost).for_each(|(_, path)| disk.remove(path).expect("it exists"));
            let (peer, last) = (Zxid::new(4, 1), Zxid::new(6, 1));
            let found = crate::disk::between(&disk, &dirs, Default::default(), peer, last, |_, _| Ok(()));
            assert_eq!(found.is_ok(), !loses_log, "{loses_log} {loses_watermark}");
        }
    }

    /// A server of Apache's has run there meanwhile, which knows nothing of the mark.
    #[test]
    fn what_was_logged_behind_a_copy_stays() {
        let (disk, dirs) = with_history(1);
        begin_copy(&disk, &dirs, Zxid::new(4, 9)).expect("room for it");
        snapshot(&disk, &dirs, Zxid::new(4, 9));
        log(&disk, &dirs, &[Zxid::new(6, 1), Zxid::new(6, 2)]);
        log(&disk, &dirs, &[Zxid::new(6, 3)]);
        let aside = ["log.400000001", "log.400000003", "log.400000005", "snapshot.400000003", "snapshot.0"];
        assert_eq!(start(&disk, &dirs).expect("it is whole").superseded, aside);
        let again = start(&disk, &dirs).expect("it is whole");
        assert_eq!((again.last_zxid, again.replayed, again.superseded.len()), (Zxid::new(6, 3), 3, 0));
    }

    #[test]
    fn a_copy_that_was_never_written_takes_nothing_away() {
        let (disk, dirs) = with_history(1);
        begin_copy(&disk, &dirs, Zxid::new(4, 9)).expect("room for it");
        assert!(start(&disk, &dirs).expect("it is whole").superseded.is_empty());
    }

    /// It passed for whole, and read-only clients were served parts of transactions.
    #[test]
    fn a_copy_stays_incomplete_when_the_next_one_is_cut_off() {
        for seed in 0..2 * 30 * 3 {
            let (disk, dirs) = with_history(seed);
            install(&disk, &dirs, Zxid::new(4, 7)).expect("room for it");
            disk.burn_fuse(seed / 2 % 30);
            let _ = install(&disk, &dirs, [Zxid::new(4, 6), Zxid::new(4, 8)][seed as usize % 2]);
            disk.power_cut();
            start(&disk, &dirs).expect("one of both");
            assert!(is_incomplete(&disk, &dirs).expect("it is there"), "seed {seed}");
        }
    }

    /// The server was stopped meanwhile.
    #[test]
    fn what_a_test_for_space_has_left_goes_with_unfinished_snapshots() {
        let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), Some(Path::new("/datalog"))));
        dirs.open(&disk, true).expect("an empty disk");
        for path in
            [dirs.snapshots.join("snapshot.5.tmp"), dirs.snapshots.join("space.tmp"), dirs.logs.join("space.tmp")]
        {
            disk.create(&path).expect("room for it");
        }
        remove_unfinished(&disk, &dirs).expect("they are there");
        assert!([&dirs.snapshots, &dirs.logs].iter().all(|dir| disk.list(dir).expect("it is there").is_empty()));
    }

    #[test]
    fn a_copy_is_incomplete_until_its_rest_has_come_or_a_newer_snapshot_is_there() {
        let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
        dirs.open(&disk, true).expect("an empty disk");
        end_copy(&disk, &dirs).expect("there is none");
        for (zxid, ends, expected) in [(5, false, true), (5, true, false), (6, false, true)] {
            begin_copy(&disk, &dirs, Zxid(zxid)).expect("room for it");
            snapshot(&disk, &dirs, Zxid(zxid));
            if ends {
                end_copy(&disk, &dirs).expect("it is there");
            }
            assert_eq!(is_incomplete(&disk, &dirs).expect("it is there"), expected, "{zxid}");
        }
        snapshot(&disk, &dirs, Zxid(7));
        assert!(!is_incomplete(&disk, &dirs).expect("it is there"));
    }

    #[test]
    fn a_damaged_marker_stands_for_the_newest_snapshot() {
        let (disk, dirs) = with_history(1);
        install(&disk, &dirs, Zxid::new(4, 7)).expect("room for it");
        for damaged in [&b"4000p0007\n"[..], b"400000007*", &[0; 10]] {
            disk.install(&dirs.snapshots.join(INCOMPLETE), damaged.to_vec());
            assert!(is_incomplete(&disk, &dirs).expect("it is there"), "{damaged:?}");
        }
    }

    /// The others have lost their data, and lead; their second copy must not take what the first one has left.
    #[test]
    fn what_was_set_aside_stays_until_the_ensemble_has_gone_on_from_there() {
        let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
        dirs.open(&disk, true).expect("an empty disk");
        large_snapshot(&disk, &dirs, Zxid::new(3, 9));
        for (copied, forgotten) in [(Zxid::new(4, 0), 0), (Zxid::new(5, 0), 0), (Zxid::new(5, 7), 0)] {
            assert_eq!(forget_outdated(&disk, &dirs).expect("they are there").len(), forgotten, "{copied}");
            snapshot(&disk, &dirs, copied);
            supersede(&disk, &dirs, copied).expect("room for it");
            let stays = disk.is_file(&dirs.snapshots.join("superseded-snapshot.300000009"));
            assert!(stays && disk.list(&dirs.snapshots).expect("it is there").len() == 2, "{copied}");
        }
        (8..=9).for_each(|counter| snapshot(&disk, &dirs, Zxid::new(5, counter)));
        assert_eq!(forget_outdated(&disk, &dirs).expect("they are there").len(), 1);
    }

    /// It was copied to once, has written since, and then others lose their data, and lead: it is the last that has any.
    #[test]
    fn good_data_is_set_aside_also_beside_many_files_of_before() {
        let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
        dirs.open(&disk, true).expect("an empty disk");
        (1..=6).for_each(|counter| large_snapshot(&disk, &dirs, Zxid::new(1, counter)));
        for (copied, counter) in [(Zxid::new(2, 0), 1), (Zxid::new(3, 0), 0)] {
            large_snapshot(&disk, &dirs, copied);
            supersede(&disk, &dirs, copied).expect("room for it");
            if counter > 0 {
                large_snapshot(&disk, &dirs, Zxid::new(2, counter));
            }
        }
        assert!(disk.is_file(&dirs.snapshots.join("superseded-snapshot.200000001")));
    }

    /// A log without the snapshot that it goes on from is nothing.
    #[test]
    fn the_last_history_that_was_set_aside_stays_whole() {
        let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
        dirs.open(&disk, true).expect("an empty disk");
        large_snapshot(&disk, &dirs, Zxid::new(1, 1));
        log(&disk, &dirs, &(2..12).map(|counter| Zxid::new(1, counter)).collect::<Vec<_>>());
        snapshot(&disk, &dirs, Zxid::new(2, 0));
        supersede(&disk, &dirs, Zxid::new(2, 0)).expect("room for it");
        // What came next is more than half of one of them, and less than half of both.
        let size = |name: &str| length(&disk, &dirs.snapshots.join(name)).expect("it is there");
        let (one, both) = (
            size("superseded-snapshot.100000001"),
            size("superseded-snapshot.100000001") + size("superseded-log.100000002"),
        );
        disk.create(&dirs.log_path(Zxid::new(2, 1))).and_then(|file| file.set_len(one / 2 + 1)).expect("room for it");
        assert!(both > 2 * (one / 2 + 1 + size("snapshot.200000000")), "{one} {both}");
        snapshot(&disk, &dirs, Zxid::new(3, 0));
        supersede(&disk, &dirs, Zxid::new(3, 0)).expect("room for it");
        assert!(disk.is_file(&dirs.snapshots.join("superseded-snapshot.100000001")));
    }

    /// Something little may have been set aside long ago. However often copies of the same size come, not all of them stay.
    #[test]
    fn what_is_more_than_what_was_set_aside_is_set_aside_too() {
        let (disk, dirs) = (SimDisk::new(1), Dirs::new(Path::new("/data"), None));
        dirs.open(&disk, true).expect("an empty disk");
        // Zeros of a log's end are not worth a history.
        disk.create(&dirs.logs.join("superseded-cut-log.1"))
            .and_then(|file| file.set_len(1 << 20))
            .expect("room for it");
        snapshot(&disk, &dirs, Zxid::new(1, 1));
        let mut aside = Vec::new();
        for counter in 2..9 {
            large_snapshot(&disk, &dirs, Zxid::new(1, counter));
            supersede(&disk, &dirs, Zxid::new(1, counter)).expect("room for it");
            aside.push(superseded(&disk, &dirs).expect("they are there").len());
        }
        assert_eq!(aside, [2, 3, 4, 4, 4, 4, 4]);
    }

    #[test]
    fn what_was_longer_than_a_copy_goes_too_and_whoever_is_stopped_has_one_of_both() {
        for seed in 0..400 {
            let (disk, dirs) = (SimDisk::new(seed), Dirs::new(Path::new("/data"), None));
            dirs.open(&disk, true).expect("an empty disk");
            let copied = Zxid::new(4, 1);
            snapshot(&disk, &dirs, Zxid::ZERO);
            log(&disk, &dirs, &[Zxid::new(4, 1), Zxid::new(4, 2)]);
            snapshot(&disk, &dirs, Zxid::new(4, 3));
            log(&disk, &dirs, &[Zxid::new(4, 3), Zxid::new(4, 4)]);
            snapshot(&disk, &dirs, copied);
            disk.burn_fuse(seed % 12);
            let done = supersede(&disk, &dirs, copied).is_ok();
            disk.power_cut();
            let mut found = Collect::default();
            let recovered = recover(&disk, &dirs, &RecoverOptions::default(), &mut found).expect("one of both");
            assert!(recovered.last_zxid == copied || !done && recovered.last_zxid > copied, "seed {seed}");
        }
    }
}
