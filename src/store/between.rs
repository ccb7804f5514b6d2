//! What a member lacks, from the log files of another one.

use super::{Dirs, Disk, LogReader, ReadOptions};
use crate::wire::proto::Zxid;
use std::io;

/// Shows `each` transaction of the log files behind `peer` up to `until`; an error if one is not there. Where a snapshot stands without
/// its transaction, a copy was installed, and what is before it belongs to another history.
pub fn between<D: Disk>(
    disk: &D,
    dirs: &Dirs,
    options: ReadOptions,
    peer: Zxid,
    until: Zxid,
    mut each: impl FnMut(Zxid, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let before = if peer.counter() == 0 { peer } else { Zxid(peer.0 - 1) };
    let mut reader = LogReader::open(disk, dirs, peer, Some(before), options).map_err(io::Error::other)?;
    let mut unseen = dirs.snapshots_within(disk, peer, until).map_err(io::Error::other)?;
    let known_from = dirs.copies_known_from(disk).map_err(io::Error::other)?;
    let follows = |zxid: Zxid, last: Zxid| zxid == last.next() || zxid.follows(last) && last >= known_from;
    let mut last = None;
    while let Some(record) = reader.next_record().map_err(io::Error::other)? {
        match last {
            // It must be the learner's last: otherwise that never became history here.
            None if record.zxid == peer => {}
            // The start of an epoch is nobody's transaction.
            None if peer.counter() == 0 && record.zxid == peer.next() => each(record.zxid, record.body)?,
            Some(last) if follows(record.zxid, last) => each(record.zxid, record.body)?,
            _ => break,
        }
        last = Some(record.zxid);
        unseen.retain(|zxid| *zxid != record.zxid);
        if record.zxid == until && unseen.is_empty() {
            return Ok(());
        }
    }
    Err(io::Error::other(format!("the log files do not contain all transactions from {peer} to {until}")))
}
