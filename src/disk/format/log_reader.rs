//! Reads transaction logs: all records from a zxid on, across files, with the original's rules for where a file ends
//! (`org.apache.zookeeper.server.persistence.FileTxnLog`) and stricter ones against silent loss: good records behind the
//! end of a file, and transactions missing between files, are refused. Changes nothing on disk; [`crate::disk::procedures::recovery::replay`]
//! drives it, [`super::log_writer`] writes what is read here.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::log_framing::{BODY_MIN, FRAME_HEAD, time_of};
use super::read_buffer::Window;
use super::torn_tail::{self, Verdict, Writer};
use super::watermark::{self, Watermark};
use crate::disk::fs::dirs::{Dirs, LogName};
use crate::disk::fs::error::{ACCEPT_DAMAGE, MEMBER_REMEDY, StoreError};
use crate::disk::fs::{Disk, DiskFile, FileStream};
use crate::wire::jute::DecodeError;
use crate::wire::proto::Zxid;
use crate::wire::proto::txn::TxnRecord;

/// `ZKLG`.
pub(super) const MAGIC: [u8; 4] = *b"ZKLG";
/// Magic, version 2, dbid 0.
pub(crate) const HEADER: [u8; 16] = *b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";
/// A shorter log cannot hold a transaction.
pub(crate) const LOG_LENGTH_MIN: u64 = (HEADER.len() + FRAME_HEAD + BODY_MIN + 1) as u64;

/// How logs are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadOptions {
    /// Longest body that is believed without looking (`jute.maxbuffer` + `jute.maxbuffer.extrasize`). A longer one is
    /// taken when it is wholly there: a closeSession names every ephemeral and has no bound.
    pub body_max: usize,
    /// Read on where transactions are lost, as far as the original would.
    pub accept_damage: bool,
}

impl Default for ReadOptions {
    fn default() -> Self {
        ReadOptions { body_max: 2 * crate::wire::proto::JUTE_MAX_BUFFER, accept_damage: false }
    }
}

/// A record of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRecord<'a> {
    /// Its transaction.
    pub zxid: Zxid,
    /// Where its frame starts in [`LogReader::path`].
    pub offset: u64,
    /// Header, body and digest.
    pub body: &'a [u8],
}

impl<'a> LogRecord<'a> {
    /// The transaction.
    pub fn decode(&self) -> Result<TxnRecord<'a>, DecodeError> {
        TxnRecord::decode(self.body)
    }
}

/// A place where records of a log were given up: cut off by a crash, or lost and accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// File.
    pub path: PathBuf,
    /// Where the last good record ends.
    pub offset: u64,
    /// What is wrong there.
    pub what: String,
    /// Good records behind it that are not read.
    pub records_behind: u64,
    /// True if an interrupted write explains it, and nothing shows that it had been synced.
    pub unsynced: bool,
    /// True if Apache ZooKeeper refuses to start on it.
    pub blocks_original: bool,
}

/// Reads logs, oldest record first.
pub struct LogReader<D: Disk> {
    disk: D,
    dir: PathBuf,
    files: Vec<LogName>,
    /// The file after the one that is open.
    next_file: usize,
    open: Option<OpenLog<D::File>>,
    options: ReadOptions,
    from: Zxid,
    /// The last transaction before the next one that is handed out; `None` at the very beginning.
    previous: Option<Zxid>,
    /// The last record seen, handed out or skipped.
    seen: Option<Zxid>,
    ends: Vec<LogEnd>,
    /// Where the good records of the last file that was read end.
    last_end: Option<(PathBuf, u64)>,
    empty_tail: Option<PathBuf>,
    backwards: u64,
    /// Read before the logs are listed, so that it is not ahead of them while a server writes.
    watermark: Watermark,
    watermark_path: PathBuf,
    /// The latest timestamp of the records seen.
    time_ms: i64,
    /// The entries of `ends` at which a file has to be truncated.
    cuts: Vec<LogEnd>,
    /// The end of the last file has been reached and checked.
    finished: bool,
}

struct OpenLog<F> {
    path: PathBuf,
    writer: Writer,
    file: Arc<F>,
    window: Window<FileStream<F>>,
    /// Bytes of the record that was handed out last.
    handed_out: usize,
}

/// What is known about the first bytes of a file.
enum Header {
    Good,
    /// No transaction was ever written.
    Blank,
}

impl<D: Disk> LogReader<D> {
    /// Reads everything from `from` on. `previous` is the transaction that the first of them must follow: the snapshot's.
    pub fn open(
        disk: &D,
        dirs: &Dirs,
        from: Zxid,
        previous: Option<Zxid>,
        options: ReadOptions,
    ) -> Result<Self, StoreError> {
        let watermark = Watermark::read(disk, dirs);
        let files = dirs.list_logs(disk)?;
        // Older files than the one that may hold `from` are never opened.
        let next_file = files.iter().rposition(|file| file.zxid <= from).unwrap_or(0);
        Ok(LogReader {
            disk: disk.clone(),
            dir: dirs.logs.clone(),
            files,
            next_file,
            open: None,
            options,
            from,
            previous,
            seen: None,
            ends: Vec::new(),
            last_end: None,
            empty_tail: None,
            backwards: 0,
            watermark,
            watermark_path: watermark::path_in(dirs),
            time_ms: i64::MIN,
            cuts: Vec::new(),
            finished: false,
        })
    }

    /// The next record, or `None` after the last.
    pub fn next_record(&mut self) -> Result<Option<LogRecord<'_>>, StoreError> {
        let Some((zxid, total)) = self.advance()? else { return Ok(None) };
        let open = self.open.as_ref().expect("advance has found a record in the open file");
        let body = &open.window.bytes()[FRAME_HEAD..total - 1];
        Ok(Some(LogRecord { zxid, offset: open.window.position(), body }))
    }

    /// The file of the last record.
    pub fn path(&self) -> Option<&Path> {
        self.open.as_ref().map(|open| open.path.as_path())
    }

    /// Where records were given up so far.
    pub fn ends(&self) -> &[LogEnd] {
        &self.ends
    }

    /// The file that was read to its end last, and where its good records end.
    pub(crate) fn last_end(&self) -> Option<(&Path, u64)> {
        self.last_end.as_ref().map(|(path, end)| (path.as_path(), *end))
    }

    /// The places where the records of a file stop before its end.
    pub(crate) fn cuts(&self) -> &[LogEnd] {
        &self.cuts
    }

    /// The latest timestamp of the records seen so far.
    pub(crate) fn time_ms(&self) -> i64 {
        self.time_ms
    }

    /// The last file, if no transaction was ever written to it.
    pub fn empty_tail(&self) -> Option<&Path> {
        self.empty_tail.as_deref()
    }

    /// Records handed out whose zxid is below the one before.
    pub fn backwards(&self) -> u64 {
        self.backwards
    }

    /// Moves to the next record that counts; its frame is the beginning of the view.
    fn advance(&mut self) -> Result<Option<(Zxid, usize)>, StoreError> {
        loop {
            let Some(open) = &mut self.open else {
                if !self.open_next()? {
                    self.expect_watermark()?;
                    return Ok(None);
                }
                continue;
            };
            open.window.consume(std::mem::take(&mut open.handed_out));
            let looked = torn_tail::look(&mut open.window, &*open.file, self.options.body_max);
            match looked.map_err(StoreError::io(&open.path, "read the log"))? {
                Ok(total) => {
                    let zxid = open.zxid(total)?;
                    self.time_ms = self.time_ms.max(time_of(&open.window.bytes()[FRAME_HEAD..]));
                    self.seen = Some(zxid);
                    if zxid < self.from {
                        open.window.consume(total);
                        continue;
                    }
                    let (path, offset) = (open.path.clone(), open.window.position());
                    open.handed_out = total;
                    self.expect_follows(zxid, path, offset)?;
                    self.previous = Some(zxid);
                    return Ok(Some((zxid, total)));
                }
                Err(_) => {
                    let mut open = self.open.take().expect("it was open above");
                    if self.check_end(&mut open)? {
                        self.last_end = Some((open.path, open.window.position()));
                    } else {
                        self.open = Some(open);
                    }
                }
            }
        }
    }

    /// Opens the next file; false after the last.
    fn open_next(&mut self) -> Result<bool, StoreError> {
        let Some(name) = self.files.get(self.next_file) else { return Ok(false) };
        let last = self.next_file + 1 == self.files.len();
        self.next_file += 1;
        let path = self.dir.join(&name.name);
        let file = Arc::new(self.disk.open(&path).map_err(StoreError::io(&path, "open the log"))?);
        match header(&path, &*file, last)? {
            Header::Good => {
                let stream = FileStream::new(file.clone(), HEADER.len() as u64);
                let window = Window::new(stream, HEADER.len() as u64);
                let writer = self.watermark.writer_of(name.zxid);
                self.open = Some(OpenLog { path, writer, file, window, handed_out: 0 });
                Ok(true)
            }
            Header::Blank => {
                self.empty_tail = Some(path);
                Ok(false)
            }
        }
    }

    /// Refuses a hole before `zxid`.
    fn expect_follows(&mut self, zxid: Zxid, path: PathBuf, offset: u64) -> Result<(), StoreError> {
        let after = self.previous.unwrap_or(Zxid::ZERO);
        if self.previous.is_some_and(|previous| zxid <= previous) {
            self.backwards += 1;
            return Ok(());
        }
        if self.watermark.follows(after, zxid) {
            return Ok(());
        }
        let remedy = format!("A log file is missing or was truncated. {}", remedy_for_loss());
        if self.options.accept_damage {
            let what = format!("transactions between {after} and {zxid} are missing");
            self.ends.push(LogEnd { path, offset, what, records_behind: 0, unsynced: false, blocks_original: false });
            return Ok(());
        }
        Err(StoreError::Hole { path, offset, after, found: zxid, remedy })
    }

    /// Refuses logs that end before the last transaction that is known to have been durable.
    fn expect_watermark(&mut self) -> Result<(), StoreError> {
        // Without any snapshot or log, the operator has emptied the directory.
        let is_empty = self.previous.is_none() && self.files.is_empty();
        if std::mem::replace(&mut self.finished, true) || is_empty {
            return Ok(());
        }
        let last = self.seen.max(self.previous).unwrap_or(Zxid::ZERO);
        let Some(durable) = self.watermark.missing_after(last, self.time_ms) else { return Ok(()) };
        let (path, offset) = self.last_end.clone().unwrap_or_else(|| (self.dir.clone(), 0));
        let mut what = format!("the logs end with transaction {last}, but they had been synced up to {durable}");
        // What looked like a torn tail is damage, then.
        let flawed = self.cuts.last_mut().filter(|cut| cut.path == path);
        what = match &flawed {
            Some(cut) => format!("{}; {what}", cut.what),
            None => what + ": the newest log is missing, truncated or damaged",
        };
        if !self.options.accept_damage {
            let remedy = format!("{}. {}", remedy_for_loss(), watermark::remedy_if_intended(&self.watermark_path));
            return Err(StoreError::Damaged { path, offset, what, remedy });
        }
        let mut end = LogEnd { path, offset, what, records_behind: 0, unsynced: false, blocks_original: false };
        if let Some(cut) = flawed {
            self.ends.retain(|end| end != cut);
            end = LogEnd { what: end.what, unsynced: false, ..cut.clone() };
            *cut = end.clone();
        }
        self.ends.push(end);
        Ok(())
    }

    /// Decides whether a file may end where its records do. False if there is a further record by now: a server is writing the file.
    fn check_end(&mut self, open: &mut OpenLog<D::File>) -> Result<bool, StoreError> {
        // A server that started after a crash goes on in a new file, right behind the last record that was good: then
        // the rest of this one was given up before.
        let good = self.seen.max(self.previous);
        let next = self.files.get(self.next_file).map(|file| file.zxid);
        if next.is_some() && next == good.map(Zxid::next) {
            return Ok(true);
        }
        let (path, offset) = (open.path.clone(), open.window.position());
        let verdict = torn_tail::examine(&open.file, offset, self.options.body_max, open.writer);
        let flaw = match verdict.map_err(StoreError::io(&path, "read the log"))? {
            Verdict::End => return Ok(true),
            Verdict::Record => {
                open.window = Window::new(FileStream::new(open.file.clone(), offset), offset);
                return Ok(false);
            }
            Verdict::Flawed(flaw) => flaw,
        };
        if !flaw.torn && !self.options.accept_damage {
            return Err(StoreError::Damaged { path, offset, what: flaw.what, remedy: remedy_for_loss() });
        }
        let end = LogEnd {
            path,
            offset,
            what: flaw.what,
            records_behind: flaw.records_behind,
            unsynced: flaw.torn,
            blocks_original: flaw.blocks_apache,
        };
        self.cuts.push(end.clone());
        self.ends.push(end);
        Ok(true)
    }
}

/// What the operator can do about transactions that are lost.
pub(crate) fn remedy_for_loss() -> String {
    format!(
        "{MEMBER_REMEDY}. On a standalone server, restore the files from a backup, or accept the loss by starting once with \
         {ACCEPT_DAMAGE}=true"
    )
}

impl<F: DiskFile> OpenLog<F> {
    /// The transaction of the record in view.
    fn zxid(&self, total: usize) -> Result<Zxid, StoreError> {
        let body = &self.window.bytes()[FRAME_HEAD..total - 1];
        match body.get(..BODY_MIN).and_then(|header| header[12..].first_chunk::<8>()) {
            Some(zxid) => Ok(Zxid(i64::from_be_bytes(*zxid))),
            None => Err(StoreError::Damaged {
                path: self.path.clone(),
                offset: self.window.position(),
                what: format!("a record of {} bytes is too short for a transaction header", body.len()),
                remedy: "Restore the file from a backup or another member".into(),
            }),
        }
    }
}

/// Checks the header of a file. The last file may lack it: a crash or a full disk can interrupt its creation.
fn header<F: DiskFile>(path: &Path, file: &F, last: bool) -> Result<Header, StoreError> {
    let read = || StoreError::io(path, "read the log");
    if last && file.len().map_err(read())? < LOG_LENGTH_MIN {
        return Ok(Header::Blank);
    }
    let mut head = [0; HEADER.len()];
    let count = file.read_full_at(&mut head, 0).map_err(read())?;
    if count == HEADER.len() && head.starts_with(&MAGIC) {
        return Ok(Header::Good);
    }
    if last && is_blank(file).map_err(read())? {
        return Ok(Header::Blank);
    }
    let what = match count {
        0 => "the file is empty, but later logs follow".to_owned(),
        count if count < HEADER.len() => format!("the file ends inside its header, after {count} bytes"),
        _ => format!("not a transaction log: magic {:02x?}", &head[..4]),
    };
    let remedy = format!(
        "If the file does not belong here, move it away. Otherwise its transactions are lost. {MEMBER_REMEDY}. On a standalone \
         server, restore the files from a backup, or accept the loss: move the file away and start once with {ACCEPT_DAMAGE}=true"
    );
    Err(StoreError::Damaged { path: path.to_owned(), offset: 0, what, remedy })
}

/// True for a file of zeros alone.
pub(super) fn is_blank<F: DiskFile>(file: &F) -> io::Result<bool> {
    let mut offset = 0;
    let mut buffer = vec![0; 64 << 10];
    while let Some(data) = file.next_data(offset)? {
        let count = file.read_full_at(&mut buffer, data)?;
        if count == 0 {
            break;
        }
        if buffer[..count].iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
        offset = data + count as u64;
    }
    Ok(true)
}
