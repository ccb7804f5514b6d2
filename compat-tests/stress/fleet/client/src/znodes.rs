//! The names of the fleet's znodes, and the check of a child list. ../turn.py creates the persistent ones.

use crate::Result;
use crate::wire::Reader;
use std::collections::HashSet;

pub const PARENT: &str = "/fleet/instances";
pub const BYSTANDER_READS: &str = "/fleet/read";
pub const BYSTANDER_WRITES: &str = "/fleet/written";
pub const VALUE: [u8; 100] = [b'x'; 100];
const NAME_BYTES: usize = 20;

pub fn shared_path(index: usize) -> String {
    format!("/fleet/configuration/setting-{index:06}")
}

pub fn own_path(id: usize, index: usize) -> String {
    format!("/fleet/assignments/{id:06}-to-{index:06}")
}

/// All names have one length, so the length of a list shows whether it is complete.
pub fn instance_name(id: usize, starts: usize) -> String {
    format!("instance-{id:06}-{:04}", starts % 10_000)
}

/// Returns the number of children in a list of `length` bytes. The names are checked if `kept` has them all.
pub fn check_list(kept: &[u8], length: usize, own_name: impl FnOnce() -> String) -> Result<usize> {
    let mut reader = Reader(kept);
    let count = usize::try_from(reader.int()?)?;
    if length != 4 + count * (4 + NAME_BYTES) {
        return Err(format!("a list of {count} children has {length} bytes").into());
    }
    if kept.len() < length {
        return Ok(count);
    }

    let mut names = HashSet::with_capacity(count);
    for _ in 0..count {
        let name = reader.string()?;
        if name.len() != NAME_BYTES || !name.starts_with("instance-") || !names.insert(name) {
            return Err(format!("a list has the unknown or repeated child {name:?}").into());
        }
    }
    if !names.contains(own_name().as_str()) {
        return Err("a list lacks the reader's own ephemeral".into());
    }
    Ok(count)
}
