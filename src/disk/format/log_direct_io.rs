//! Writes records over zeros that are on the disk already, past the page cache: one call, which returns when they are durable. A sync
//! has the kernel look for the pages that were changed first, and where a disk can be told with the write to keep it, that is one
//! request instead of two.

use std::io;
use std::path::Path;

use crate::disk::fs::{Disk, DiskFile, PAGE};

/// Longer pieces are written and synced as in any file: it is those who write little that wait for each call, and what a busy server
/// writes is better kept in memory for others to read.
const PIECE_MAX: usize = PAGE;

/// The end of a log, as whole pages.
pub(super) struct Pages<D: Disk> {
    /// `None` where there are no such writes.
    file: Option<D::File>,
    /// From `start` on, where a page of memory begins: what the file's last page holds, and room for a piece behind it.
    room: Vec<u8>,
    start: usize,
    /// Bytes that the last page holds.
    held: usize,
}

impl<D: Disk> Pages<D> {
    /// For the file at `path`, which holds nothing but `header`.
    pub fn new(disk: &D, path: &Path, header: &[u8]) -> Self {
        let file =
            disk.open_durable(path).inspect_err(|error| tracing::debug!(%error, "direct I/O is not available for the transaction log; using write and fsync")).ok();
        let room = vec![0; if file.is_some() { PIECE_MAX + 3 * PAGE } else { 0 }];
        let mut pages = Pages { file, start: room.as_ptr().align_offset(PAGE), room, held: 0 };
        pages.written(header);
        pages
    }

    /// Writes `piece` at `end`, where the file's records end, and up to the end of that page zeros, which must be there. The first
    /// `records` bytes of it are records; the rest is padding, which the next piece overwrites. False where it has to be written and
    /// synced as in any file.
    pub fn write(&mut self, piece: &[u8], records: usize, end: u64) -> io::Result<bool> {
        let Some(file) = self.file.as_ref().filter(|_| records <= PIECE_MAX) else { return Ok(false) };
        let filled = self.held + piece.len();
        let pages = &mut self.room[self.start..][..filled.next_multiple_of(PAGE)];
        pages[self.held..filled].copy_from_slice(piece);
        pages[filled..].fill(0);
        match file.write_all_at(pages, end - self.held as u64) {
            // The disk wants larger pages, or has taken half of one.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                tracing::debug!(%error, "direct I/O is not available for the transaction log; using write and fsync");
                self.file = None;
                return Ok(false);
            }
            written => written?,
        }
        self.written(&piece[..records]);
        Ok(true)
    }

    /// Writes `piece` to `file` at `end`, as any file is written. Its first page whole, so that the disk need not be asked for the rest
    /// of it, which such writes have driven out of memory.
    pub fn write_by(&mut self, file: &D::File, piece: &[u8], records: usize, end: u64) -> io::Result<()> {
        let missing = PAGE - self.held;
        if self.file.is_some() && missing < PAGE && missing <= piece.len() {
            let page = &mut self.room[self.start..][..PAGE];
            page[self.held..].copy_from_slice(&piece[..missing]);
            file.write_all_at(page, end - self.held as u64)?;
            file.write_all_at(&piece[missing..], end + missing as u64)?;
        } else {
            file.write_all_at(piece, end)?;
        }
        self.written(&piece[..records]);
        Ok(())
    }

    /// `piece` stands at the end now.
    fn written(&mut self, piece: &[u8]) {
        if self.file.is_none() {
            return;
        }
        let filled = self.held + piece.len();
        let last = filled / PAGE * PAGE;
        let (at, new) = if last == 0 { (self.held, piece) } else { (0, &piece[last - self.held..]) };
        self.room[self.start + at..][..new.len()].copy_from_slice(new);
        self.held = filled - last;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{RealDisk, SimDisk};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    /// Pieces of any length, some of them written by others, one behind the other. Returns how many were written here.
    fn fill<D: Disk>(disk: &D, path: &Path, seed: u64) -> usize {
        let mut random = StdRng::seed_from_u64(seed);
        let file = disk.create(path).unwrap();
        file.write_all_at(&[0; 1 << 20], 0).unwrap();
        file.write_all_at(b"header", 0).unwrap();
        let (mut expected, mut count) = (b"header".to_vec(), 0);
        let mut pages = Pages::new(disk, path, b"header");
        while expected.len() < (1 << 20) - 20 * PAGE {
            let longest = [10, 200, PAGE + 2, 20 * PAGE][random.random_range(0..4)];
            let piece: Vec<u8> = (0..random.random_range(1..=longest)).map(|_| random.random()).collect();
            let end = expected.len() as u64;
            if random.random_bool(0.8) && pages.write(&piece, piece.len(), end).unwrap() {
                count += 1;
            } else {
                pages.write_by(&file, &piece, piece.len(), end).unwrap();
            }
            expected.extend(piece);
        }
        let mut found = vec![1; 1 << 20];
        assert_eq!(file.read_full_at(&mut found, 0).unwrap(), found.len());
        assert!(found.starts_with(&expected), "seed {seed}");
        assert!(found[expected.len()..].iter().all(|byte| *byte == 0), "seed {seed}");
        count
    }

    #[test]
    fn whole_pages_hold_what_was_there_and_what_comes_behind_it() {
        let folder = tempfile::tempdir().unwrap();
        for seed in 0..20 {
            let path = Path::new("/log");
            assert!(fill(&SimDisk::new(seed), path, seed) > 0);
            // Whether this file system has such writes or not.
            fill(&RealDisk, &folder.path().join("log"), seed);
        }
    }

    #[test]
    fn durable_what_such_a_write_has_taken_survives_the_power() {
        let (disk, path) = (SimDisk::new(1), Path::new("/log"));
        disk.create(path)
            .and_then(|file| file.write_all_at(&[0; 2 * PAGE], 0).and_then(|()| file.sync_data()))
            .unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        assert!(Pages::new(&disk, path, b"").write(b"record", 6, 0).unwrap());
        disk.power_cut();
        assert!(disk.content(path).unwrap().starts_with(b"record\0"));
    }
}
