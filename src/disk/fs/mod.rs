//! What the store asks of a file system, as a trait: the server runs on [`RealDisk`](real_disk::RealDisk), the crash tests
//! and the simulator on [`SimDisk`](sim_disk::SimDisk), with the same code above. No format is known here.
//!
//! Nothing is durable before it was asked for: [`DiskFile::sync_data`] makes the bytes of a file durable, never its name;
//! [`Disk::sync_dir`] makes names durable. After a failed sync the bytes it was to save may be gone, and a later sync of
//! the same file says nothing about them.

pub(super) mod directory_lock;
pub(super) mod dirs;
pub(super) mod dry_disk;
pub(super) mod error;
pub(crate) mod process_scan;
pub(super) mod real_disk;
pub(super) mod set_aside;
pub(crate) mod sim_disk;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What durable writes begin and end at.
pub(crate) const PAGE: usize = 4096;

/// A file system.
pub trait Disk: Clone + Send + Sync + 'static {
    /// An open file.
    type File: DiskFile;

    /// Creates a file to read and write, or empties the one of that name.
    fn create(&self, path: &Path) -> io::Result<Self::File>;
    /// Creates a file for whoever may read and write `like`, which is there.
    fn create_like(&self, path: &Path, like: &Path) -> io::Result<Self::File>;
    /// Opens a file to read.
    fn open(&self, path: &Path) -> io::Result<Self::File>;
    /// Opens a file to read what the device holds, without using or changing the page cache. Reads begin and end at
    /// pages of 4096 bytes, in the file and in memory.
    fn open_uncached(&self, _path: &Path) -> io::Result<Self::File> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Opens a file that is there to read and write. Sync errors are reported to each opening of a file by itself.
    fn open_write(&self, path: &Path) -> io::Result<Self::File>;
    /// Opens a file that is there so that writes are durable when they return. They begin and end at pages of 4096 bytes, in the file
    /// and in memory. Fails where the file system is not known to keep that promise.
    fn open_durable(&self, path: &Path) -> io::Result<Self::File>;
    /// Gives a file another name, replacing whoever had it. Durable after [`Disk::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Durable after [`Disk::sync_dir`].
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Names of the files of a directory, in no order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// True for a directory that is there.
    fn is_dir(&self, dir: &Path) -> bool;
    /// True for a file that is there.
    fn is_file(&self, path: &Path) -> bool;
    /// Creates one directory in a parent that is there.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Fails when no files can be made in the directory.
    fn check_writable(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names of a directory durable: creations, renames and removals.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Bytes that can still be written.
    fn free_space(&self, dir: &Path) -> io::Result<u64>;
}

/// An open file. Positions are explicit, so that several threads may use one file.
pub trait DiskFile: Send + Sync + 'static {
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Reads at `offset`; fewer bytes than asked for may come, none at the end.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes at `offset`; fewer bytes than given may be taken.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Cuts the file, or extends it by zeros.
    fn set_len(&self, length: u64) -> io::Result<()>;
    /// Makes content and length durable.
    fn sync_data(&self) -> io::Result<()>;
    /// The first position from `offset` on that may hold anything but zeros, or `None` up to the end.
    fn next_data(&self, offset: u64) -> io::Result<Option<u64>>;

    /// True for a file without bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Writes all of `bytes`, however many steps it takes.
    fn write_all_at(&self, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.write_at(bytes, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    bytes = &bytes[count..];
                    offset += count as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Fills `buffer` from `offset` on as far as the file reaches, and says how far that was.
    fn read_full_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

/// A file as a stream from its beginning.
pub struct FileStream<F> {
    file: Arc<F>,
    offset: u64,
}

impl<F: DiskFile> FileStream<F> {
    /// Streams `file` from `offset` on.
    pub fn new(file: Arc<F>, offset: u64) -> Self {
        FileStream { file, offset }
    }
}

impl<F: DiskFile> io::Read for FileStream<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// Bytes that are copied at a time.
const PIECE: usize = 1 << 20;

/// Copies what a file holds from `offset` on to another one, without the zeros where a file system need not keep any.
pub fn copy_data<F: DiskFile>(from: &F, offset: u64, to: &F, start: u64) -> io::Result<()> {
    let (mut at, mut buffer) = (offset, vec![0; PIECE]);
    while let Some(data) = from.next_data(at)? {
        let count = from.read_full_at(&mut buffer, data)?;
        if count == 0 {
            break;
        }
        to.write_all_at(&buffer[..count], data - offset + start)?;
        at = data + count as u64;
    }
    to.set_len(from.len()?.saturating_sub(offset) + start)
}

/// A whole file that is known to be small.
pub fn read_small<D: Disk>(disk: &D, path: &Path, max: usize) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let mut bytes = vec![0; usize::try_from(file.len()?).unwrap_or(max).min(max)];
    let count = file.read_full_at(&mut bytes, 0)?;
    bytes.truncate(count);
    Ok(bytes)
}

/// Writes a small file so that a crash leaves the old one or the new one: temporary name, sync, rename, sync of the
/// directory.
pub fn replace_small<D: Disk>(disk: &D, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(disk, path, bytes, |temporary| disk.create(temporary))
}

/// The same, for whoever may read and write `like`: a file with passwords, or a copy of one.
pub fn replace_small_like<D: Disk>(disk: &D, path: &Path, bytes: &[u8], like: &Path) -> io::Result<()> {
    replace(disk, path, bytes, |temporary| disk.create_like(temporary, like))
}

fn replace<D: Disk>(
    disk: &D,
    path: &Path,
    bytes: &[u8],
    create: impl FnOnce(&Path) -> io::Result<D::File>,
) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    let file = create(temporary)?;
    file.write_all_at(bytes, 0)?;
    file.sync_data()?;
    disk.rename(temporary, path)?;
    disk.sync_dir(&folder_of(path))
}

/// The folder that a file or folder is in. `Path::parent` gives an empty one for a bare name, which cannot be opened, and for `.`, which
/// is in another one.
pub fn folder_of(path: &Path) -> PathBuf {
    match path.parent() {
        _ if path.file_name().is_none() => path.join(".."),
        Some(dir) if !dir.as_os_str().is_empty() => dir.to_owned(),
        _ => PathBuf::from("."),
    }
}

/// True for the errors that mean "no room", as opposed to a broken disk.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_is_in_a_folder_that_can_be_opened() {
        for (path, folder) in [
            ("snapshot.1", "."),
            ("./snapshot.1", "."),
            ("data/version-2", "data"),
            ("/data", "/"),
            (".", "./.."),
            ("data/..", "data/../.."),
        ] {
            assert_eq!(folder_of(Path::new(path)), Path::new(folder), "{path}");
        }
    }
}
