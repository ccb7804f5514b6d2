//! The sync mark: 16 bytes in the padding of the current log, which state the offset at which the last fsync group
//! begins. An fsync group is the records of one group commit. Everything before that offset was durable when the mark
//! was written, so it cannot be part of a torn tail.
//!
//! The mark is written with its group and costs no system call. The next group overwrites it, and trimming the log
//! removes it. The mark occupies the end of a sector and is preceded by at least 12 zero bytes, which Apache ZooKeeper
//! reads as the end of the log.

use std::io;

use super::log_framing::{FRAME_HEAD, SECTOR};
use crate::disk::fs::DiskFile;

const MAGIC: [u8; 4] = *b"OXSM";
/// Magic, offset, and a CRC-32 of both and of the position of the mark.
const LENGTH: usize = 16;
/// Bytes that are searched at a time; whole sectors.
const CHUNK: usize = 64 << 10;

fn encode(durable: u64, sector_end: u64) -> [u8; LENGTH] {
    let mut mark = [0; LENGTH];
    mark[..4].copy_from_slice(&MAGIC);
    mark[4..12].copy_from_slice(&durable.to_be_bytes());
    let mut sum = crc32fast::Hasher::new();
    sum.update(&mark[..12]);
    sum.update(&sector_end.to_be_bytes());
    mark[12..].copy_from_slice(&sum.finalize().to_be_bytes());
    mark
}

/// The offset stated by a mark at the end of `bytes`, which end at `sector_end` in the file.
fn decode(bytes: &[u8], sector_end: u64) -> Option<u64> {
    let mark = bytes.last_chunk::<LENGTH>().filter(|mark| mark.starts_with(&MAGIC))?;
    let durable = u64::from_be_bytes(*mark[4..].first_chunk()?);
    (durable < sector_end && *mark == encode(durable, sector_end)).then_some(durable)
}

/// Appends the padding and the mark that follow a group of records from `start` to `end`.
pub(super) fn append(out: &mut Vec<u8>, start: u64, end: u64) {
    let sector_end = position_after(end);
    out.resize(out.len() + (sector_end - end) as usize - LENGTH, 0);
    out.extend_from_slice(&encode(start, sector_end));
}

/// The file offset just after the sync mark, for a group whose records end at `end`.
fn position_after(end: u64) -> u64 {
    (end + (FRAME_HEAD + LENGTH) as u64).next_multiple_of(SECTOR)
}

/// Whether `bytes`, which end at `end` in the file, are padding: zeros, and possibly a mark.
pub(super) fn is_padding(bytes: &[u8], end: u64) -> bool {
    let marked = if decode(bytes, end).is_some() { LENGTH } else { 0 };
    bytes[..bytes.len() - marked].iter().all(|byte| *byte == 0)
}

/// The highest offset stated by a mark after `offset`.
pub(super) fn find(file: &impl DiskFile, mut offset: u64) -> io::Result<Option<u64>> {
    let (mut buffer, mut found) = (vec![0; CHUNK], None);
    while let Some(data) = file.next_data(offset)? {
        let start = data / SECTOR * SECTOR;
        let count = file.read_full_at(&mut buffer, start)?;
        let sectors = buffer[..count].as_chunks::<{ SECTOR as usize }>().0.iter().zip(1..);
        found = found.max(sectors.filter_map(|(sector, number)| decode(sector, start + number * SECTOR)).max());
        if count < CHUNK {
            break;
        }
        offset = start + CHUNK as u64;
    }
    Ok(found)
}
