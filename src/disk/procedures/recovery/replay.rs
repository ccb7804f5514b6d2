//! Brings a server's state back: chooses the snapshot, reads it, replays the logs behind it, and refuses what would be a
//! silent loss. Fills a [`Restore`] and knows nothing of what that makes of it. The rules are those of
//! `org.apache.zookeeper.server.persistence.FileTxnSnapLog`; where they are stricter, [`crate::disk::format::log_reader`] says why.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::disk::format::compression::Decompress;
use crate::disk::format::log_reader::{LogEnd, LogReader, ReadOptions, remedy_for_loss};
use crate::disk::format::log_writer::WRITE_MAX;
use crate::disk::format::restore::Restore;
use crate::disk::format::snapshot_reader::{BadSnapshot, END, SnapshotSummary, read_snapshot};
use crate::disk::format::watermark::{self, Watermark};
use crate::disk::fs::dirs::{Compression, Dirs, SnapshotName};
use crate::disk::fs::error::{ACCEPT_DAMAGE, MEMBER_REMEDY, StoreError};
use crate::disk::fs::set_aside::given_up;
use crate::disk::fs::{Disk, DiskFile, FileStream, copy_data, folder_of};
use crate::disk::procedures::supersede;
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;

/// More snapshots are not tried.
const CANDIDATES_MAX: usize = 100;
/// Shorter files are no snapshots.
const LENGTH_MIN: u64 = 10;

/// How a start goes about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecoverOptions {
    /// Missing folders are made (`datadir.autocreate`).
    pub autocreate_dirs: bool,
    /// An empty folder becomes a new database also without the file `initialize` (`db.autocreate`).
    pub autocreate_db: bool,
    /// Logs without any snapshot are replayed on an empty tree (`snapshot.trust.empty`).
    pub trust_empty: bool,
    /// How logs are read.
    pub read: ReadOptions,
}

impl Default for RecoverOptions {
    fn default() -> Self {
        RecoverOptions { autocreate_dirs: true, autocreate_db: true, trust_empty: false, read: ReadOptions::default() }
    }
}

/// Whether the folder was empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fresh {
    /// There was data.
    No,
    /// It is a new database: the caller writes `snapshot.0`, then calls [`initialize_done`].
    Initialize,
    /// It must not become one (`db.autocreate` is off and there is no file `initialize`): the last zxid is -1.
    Uninitialized,
}

/// What recovery found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The snapshot that was used.
    pub snapshot: Option<(SnapshotName, SnapshotSummary)>,
    /// Newer snapshots that could not be used, and why.
    pub skipped: Vec<(String, String)>,
    /// Files that a copy of everything which was cut off had left, and that are set aside now.
    pub superseded: Vec<String>,
    /// The first transaction that was replayed.
    pub first_zxid: Option<Zxid>,
    /// The last transaction; -1 for [`Fresh::Uninitialized`].
    pub last_zxid: Zxid,
    /// Whether the folder was empty.
    pub fresh: Fresh,
    /// Transactions replayed.
    pub replayed: u64,
    /// Of these, transactions whose zxid is below the one before.
    pub backwards: u64,
    /// Places where records were given up. To be logged, each.
    pub ends: Vec<LogEnd>,
    /// Time for the snapshot.
    pub snapshot_time: Duration,
    /// Time for the logs.
    pub replay_time: Duration,
}

impl Recovered {
    /// No file was read.
    pub(crate) fn nothing() -> Self {
        Recovered {
            snapshot: None,
            skipped: Vec::new(),
            superseded: Vec::new(),
            first_zxid: None,
            last_zxid: Zxid(-1),
            fresh: Fresh::Uninitialized,
            replayed: 0,
            backwards: 0,
            ends: Vec::new(),
            snapshot_time: Duration::ZERO,
            replay_time: Duration::ZERO,
        }
    }
}

/// Opens the folders and fills `restore` from them.
pub fn recover<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    options: &RecoverOptions,
    restore: &mut impl Restore,
) -> Result<Recovered, StoreError> {
    dirs.open(disk, options.autocreate_dirs)?;
    // The server before may have been killed between a rename and its sync: what is read here must not be taken back later.
    for dir in [&dirs.snapshots, &dirs.logs].into_iter().filter(|_| !mutant::is(Mutant::StartTrustsNames)) {
        disk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))?;
    }
    let (mut recovered, mut tail) = read_all(disk, dirs, options, restore)?;
    let mut stranded = Vec::new();
    while let Some((base, summary)) = &recovered.snapshot
        && supersede::set_aside_stranded(disk, dirs, base, summary, recovered.last_zxid)?
    {
        stranded.push(base.name.clone());
        (recovered, tail) = read_all(disk, dirs, options, restore)?;
    }
    if let Some((path, end)) = &tail.last_end {
        save_tail(disk, path, *end)?;
    }
    tidy(disk, &tail.cuts, tail.empty)?;
    let has_replayed = recovered.replayed > 0;
    if recovered.snapshot.is_some() || has_replayed {
        Watermark::read(disk, dirs).store_recovered(disk, dirs, recovered.last_zxid, tail.time_ms, has_replayed)?;
    } else {
        watermark::forget(disk, dirs)?;
    }
    if let Some((base, _)) = &recovered.snapshot {
        recovered.superseded = [stranded, supersede::complete(disk, dirs, base, recovered.first_zxid)?].concat();
    }
    if recovered.snapshot.is_none() && recovered.replayed == 0 {
        settle_fresh(disk, dirs, options.autocreate_db, &mut recovered);
    }
    Ok(recovered)
}

/// What [`recover`] would find, with nothing changed on disk: for tools, and for folders that somebody else may own.
pub fn examine<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    options: &RecoverOptions,
    restore: &mut impl Restore,
) -> Result<Recovered, StoreError> {
    let (mut recovered, _) = read_all(disk, dirs, options, restore)?;
    if recovered.snapshot.is_none() && recovered.replayed == 0 {
        settle_fresh(disk, dirs, options.autocreate_db, &mut recovered);
    }
    Ok(recovered)
}

/// What recovery puts in order behind the last record.
struct Tail {
    /// The file that was read to its end last, and where its good records end.
    last_end: Option<(PathBuf, u64)>,
    /// A last file in which nothing was ever written.
    empty: Option<PathBuf>,
    /// Where files have to be truncated.
    cuts: Vec<LogEnd>,
    /// The latest timestamp of the records read.
    time_ms: i64,
}

fn read_all<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    options: &RecoverOptions,
    restore: &mut impl Restore,
) -> Result<(Recovered, Tail), StoreError> {
    let started = Instant::now();
    let mut skipped = Vec::new();
    let snapshot = load_snapshot(disk, dirs, options.trust_empty, restore, &mut skipped)?;
    let snapshot_time = started.elapsed();
    let zxid = snapshot.as_ref().map(|(name, _)| name.zxid);

    let from = zxid.map_or(Zxid::ZERO, Zxid::next);
    let mut reader = LogReader::open(disk, dirs, from, zxid, options.read)?;
    let last_zxid = zxid.unwrap_or(Zxid::ZERO);
    let mut recovered =
        Recovered { snapshot, skipped, last_zxid, fresh: Fresh::No, snapshot_time, ..Recovered::nothing() };
    let mut unseen = passed_over(disk, dirs, &recovered);
    replay(&mut reader, dirs, options.trust_empty, restore, &mut recovered, &mut unseen)?;
    if let Some((name, why)) = unseen.pop().filter(|_| !options.read.accept_damage) {
        return Err(StoreError::Damaged {
            path: dirs.snapshots.join(name.name),
            offset: 0,
            what: format!(
                "the snapshot cannot be used ({why}), and the logs after the previous snapshot do not lead up to it"
            ),
            remedy: remedy_for_loss(),
        });
    }
    recovered.replay_time = started.elapsed() - snapshot_time;
    recovered.backwards = reader.backwards();
    recovered.ends = reader.ends().to_vec();
    let last_end = reader.last_end().map(|(path, end)| (path.to_owned(), end));
    let empty = reader.empty_tail().map(ToOwned::to_owned);
    let tail = Tail { last_end, empty, cuts: reader.cuts().to_vec(), time_ms: reader.time_ms() };
    Ok((recovered, tail))
}

/// The snapshots that were newer and could not be used, and why. The logs must hold the transaction of each: otherwise it was a copy,
/// and what is before it is another history, or transactions are lost. Those that are cut short do not count: a server of Apache's
/// stopped while it wrote them. The last one that Oxkeeper completed always counts.
fn passed_over<D: Disk>(disk: &D, dirs: &Dirs, recovered: &Recovered) -> Vec<(SnapshotName, String)> {
    let named = recovered.skipped.iter().filter_map(|(name, why)| Some((SnapshotName::parse(name)?, why.clone())));
    let newer = named.filter(|(name, _)| name.zxid > recovered.last_zxid);
    let watermark = Watermark::read(disk, dirs);
    newer.filter(|(name, _)| watermark.completed(name.zxid) || !is_cut_short(disk, dirs, name)).collect()
}

fn is_cut_short<D: Disk>(disk: &D, dirs: &Dirs, name: &SnapshotName) -> bool {
    if name.compression == Compression::None {
        return matches!(looks_whole(disk, dirs, name), Ok(false));
    }
    let Ok(file) = disk.open(&dirs.snapshots.join(&name.name)) else { return false };
    let mut source = Decompress::new(FileStream::new(Arc::new(file), 0), name.compression);
    io::copy(&mut source, &mut io::sink()).is_err_and(|error| error.kind() == io::ErrorKind::UnexpectedEof)
}

/// Removes the marker `initialize`, once the new database is on disk.
pub fn initialize_done<D: Disk>(disk: &D, dirs: &Dirs) -> Result<(), StoreError> {
    for path in dirs.initialize_paths().filter(|path| disk.is_file(path)) {
        disk.remove(&path).map_err(StoreError::io(&path, "remove the file"))?;
        let dir = path.parent().unwrap_or(&path);
        disk.sync_dir(dir).map_err(StoreError::io(dir, "sync the directory"))?;
    }
    Ok(())
}

fn settle_fresh<D: Disk>(disk: &D, dirs: &Dirs, autocreate: bool, recovered: &mut Recovered) {
    if autocreate || dirs.may_initialize(disk) {
        recovered.fresh = Fresh::Initialize;
        recovered.last_zxid = Zxid::ZERO;
    } else {
        recovered.fresh = Fresh::Uninitialized;
        recovered.last_zxid = Zxid(-1);
    }
}

/// Reads the newest snapshot that is whole. `None` when there is not even a candidate: but who has had data, and lost it to a broken
/// file, is no new server, whose epoch would win elections for an empty tree.
fn load_snapshot<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    trust_empty: bool,
    restore: &mut impl Restore,
    skipped: &mut Vec<(String, String)>,
) -> Result<Option<(SnapshotName, SnapshotSummary)>, StoreError> {
    restore.clear();
    let (mut tried, mut had_data, mut unreadable) = (0, false, false);
    for name in dirs.list_snapshots(disk)? {
        had_data |= name.zxid > Zxid::ZERO;
        if tried == CANDIDATES_MAX {
            break;
        }
        // A bad sector in one file is no reason to do without the others.
        let flaw = match looks_whole(disk, dirs, &name) {
            Ok(true) => None,
            Ok(false) => Some("it is truncated or is not a snapshot".into()),
            Err(error) => {
                unreadable = true;
                Some(error.to_string())
            }
        };
        if let Some(flaw) = flaw {
            skipped.push((name.name, flaw));
            continue;
        }
        tried += 1;
        match load(disk, dirs, &name, restore)? {
            Ok(summary) => return Ok(Some((name, summary))),
            Err(bad) => {
                skipped.push((name.name, bad.to_string()));
                restore.clear();
            }
        }
    }
    if tried == 0 && !unreadable && (trust_empty || !had_data) {
        return Ok(None);
    }
    let mut text = String::new();
    for (name, why) in skipped.iter() {
        let separator = if text.is_empty() { "" } else { "; " };
        write!(text, "{separator}{name}: {why}").expect("writing to a string does not fail");
    }
    Err(StoreError::NoValidSnapshot { dir: dirs.snapshots.clone(), tried: text })
}

/// Reads one snapshot; the inner error is the file's fault.
pub(crate) fn load<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    name: &SnapshotName,
    restore: &mut impl Restore,
) -> Result<Result<SnapshotSummary, BadSnapshot>, StoreError> {
    let path = dirs.snapshots.join(&name.name);
    let file = disk.open(&path).map_err(StoreError::io(&path, "open the snapshot"))?;
    let source = Decompress::new(FileStream::new(Arc::new(file), 0), name.compression);
    Ok(read_snapshot(source, name.zxid, restore))
}

/// The cheap check (`org.apache.zookeeper.server.persistence.SnapStream.isValidSnapshot`): the magic of compressed
/// files, the end mark of plain ones.
pub fn looks_whole<D: Disk>(disk: &D, dirs: &Dirs, name: &SnapshotName) -> Result<bool, StoreError> {
    let path = dirs.snapshots.join(&name.name);
    let read = || StoreError::io(&path, "read the snapshot");
    let file = match disk.open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        result => result.map_err(read())?,
    };
    let length = file.len().map_err(read())?;
    if name.compression == Compression::None {
        let mut tail = [0; END.len()];
        file.read_full_at(&mut tail, length.saturating_sub(END.len() as u64)).map_err(read())?;
        return Ok(length >= LENGTH_MIN && tail == END);
    }
    let magic = name.compression.magic();
    let mut head = vec![0; magic.len()];
    file.read_full_at(&mut head, 0).map_err(read())?;
    Ok(head == magic)
}

fn replay<D: Disk>(
    reader: &mut LogReader<D>,
    dirs: &Dirs,
    trust_empty: bool,
    restore: &mut impl Restore,
    recovered: &mut Recovered,
    unseen: &mut Vec<(SnapshotName, String)>,
) -> Result<(), StoreError> {
    let mut path = PathBuf::new();
    loop {
        let Some(record) = reader.next_record()? else { return Ok(()) };
        if recovered.snapshot.is_none() && !trust_empty {
            return Err(StoreError::LogWithoutSnapshot { dir: dirs.logs.clone(), first: record.zxid });
        }
        match record.decode() {
            Ok(txn) => restore.replay(&txn, record.body),
            Err(why) => {
                let (zxid, offset) = (record.zxid, record.offset);
                path.clear();
                path.extend(reader.path());
                return Err(StoreError::undecodable(path, offset, zxid, why));
            }
        }
        unseen.retain(|(name, _)| name.zxid != record.zxid);
        recovered.first_zxid.get_or_insert(record.zxid);
        recovered.last_zxid = recovered.last_zxid.max(record.zxid);
        recovered.replayed += 1;
    }
}

/// Makes durable what was read last. The server before this one may have ended before its sync, or because its sync
/// failed: then the bytes are in memory alone, and syncing would say so no more. So the stretch that can be
/// concerned is written once more.
fn save_tail<D: Disk>(disk: &D, path: &Path, end: u64) -> Result<(), StoreError> {
    let save = || StoreError::io(path, "sync the end of the log");
    let file = match disk.open_write(path) {
        // It belongs to another user, or was made read-only. No server appends to an old log, so a sync is enough.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            return disk.open(path).and_then(|file| file.sync_data()).map_err(save());
        }
        opened => opened.map_err(save())?,
    };
    let start = end.saturating_sub(WRITE_MAX as u64);
    let mut tail = vec![0; (end - start) as usize];
    let count = file.read_full_at(&mut tail, start).map_err(save())?;
    file.write_all_at(&tail[..count], start).map_err(save())?;
    file.sync_data().map_err(save())
}

/// Truncates a log durably. A log that this user may not write is replaced by a shorter copy.
pub(crate) fn truncate_log<D: Disk>(disk: &D, path: &Path, length: u64) -> io::Result<()> {
    match disk.open_write(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        opened => return opened.and_then(|file| file.set_len(length).and_then(|()| file.sync_data())),
    }
    let temporary = path.with_file_name("truncated.tmp");
    let (log, copy) = (disk.open(path)?, disk.create(&temporary)?);
    copy_data(&log, 0, &copy, 0)?;
    copy.set_len(length)?;
    copy.sync_data()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(&folder_of(path))
}

/// Leaves the logs so that the next reader, this one or the original, finds nothing to wonder at: a tail that a power
/// cut tore, or whose loss was accepted, is cut off, and a file in which nothing was ever written is removed.
fn tidy<D: Disk>(disk: &D, cuts: &[LogEnd], empty_tail: Option<PathBuf>) -> Result<(), StoreError> {
    for end in cuts {
        // What may have been acknowledged is not destroyed.
        if !end.unsynced || end.records_behind > 0 {
            keep_copy(disk, &end.path)
                .map_err(StoreError::io(&end.path, "keep a copy of the log before truncating it"))?;
        }
        truncate_log(disk, &end.path, end.offset).map_err(StoreError::io(&end.path, "truncate the log"))?;
    }
    match empty_tail {
        Some(path) => disk.remove(&path).map_err(StoreError::io(&path, "remove the empty log")),
        None => Ok(()),
    }
}

/// Copies a log as it is, durably.
fn keep_copy<D: Disk>(disk: &D, path: &Path) -> io::Result<()> {
    let aside = given_up(path);
    tracing::warn!(from = %path.display(), to = %aside.display(), "keeping a copy of the transaction log before truncating it");
    let copy = || {
        let (log, copy) = (disk.open(path)?, disk.create(&aside)?);
        copy_data(&log, 0, &copy, 0)?;
        copy.sync_data()?;
        disk.sync_dir(path.parent().unwrap_or(path))
    };
    copy().inspect_err(|_| {
        // Half a copy would only take the room that is missing; the log is as it was.
        let _ = disk.remove(&aside);
    })
}

impl StoreError {
    /// From the transaction `zxid` on, the tree does not have the digests that were logged.
    pub(crate) fn diverged<D: Disk>(disk: &D, dirs: &Dirs, zxid: Zxid) -> StoreError {
        let locate = || {
            let mut reader = LogReader::open(disk, dirs, zxid, Some(Zxid(zxid.0 - 1)), ReadOptions::default()).ok()?;
            let offset = reader.next_record().ok()??.offset;
            Some((reader.path()?.to_owned(), offset))
        };
        let (path, offset) = locate().unwrap_or_else(|| (dirs.logs.clone(), 0));
        let what = format!(
            "digest mismatch: from transaction {zxid} on, the digest of the tree differs from the one in the log. Transactions before \
             it are missing or were changed, or the snapshot belongs to other data"
        );
        let remedy = format!(
            "{MEMBER_REMEDY}. On a standalone server, or if all members report this, restore the files from a backup, or accept the \
             data as it is with {ACCEPT_DAMAGE}=true"
        );
        StoreError::Damaged { path, offset, what, remedy }
    }
}
