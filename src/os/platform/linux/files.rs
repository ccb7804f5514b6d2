//! Direct I/O, holes and fsync.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The `statfs(2)` types of the file systems whose direct writes are known to be durable.
const EXT4: u64 = 0xEF53;
const XFS: u64 = 0x5846_5342;

pub fn open_uncached(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags(rustix::fs::OFlags::DIRECT.bits() as i32).open(path)
}

pub fn open_durable(path: &Path) -> io::Result<File> {
    use rustix::fs::OFlags;
    let flags = OFlags::DIRECT | OFlags::DSYNC;
    let file = OpenOptions::new().write(true).custom_flags(flags.bits() as i32).open(path)?;
    // Other file systems may accept the flags without making the writes durable.
    match rustix::fs::fstatfs(&file)?.f_type as u64 {
        EXT4 | XFS => Ok(file),
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

pub fn next_data(file: &File, offset: u64) -> io::Result<Option<u64>> {
    match rustix::fs::seek(file, rustix::fs::SeekFrom::Data(offset)) {
        Ok(position) => Ok(Some(position)),
        Err(rustix::io::Errno::NXIO) => Ok(None),
        // The file system does not support `SEEK_DATA`.
        Err(rustix::io::Errno::INVAL | rustix::io::Errno::OPNOTSUPP) => Ok(Some(offset)),
        Err(error) => Err(error.into()),
    }
}

pub fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()
}

pub fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Whether the entries of this canonical directory may stand for open descriptors.
pub fn has_descriptors(dir: &Path) -> bool {
    dir.starts_with("/proc") || dir.starts_with("/dev/fd")
}
