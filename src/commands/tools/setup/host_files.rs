//! Reads and writes, as root, in the directories of a host that the server's user can change too.

use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, openat};

use super::Failure;
use super::files::{self, PUBLIC, failed};
use super::plan::Configuration;
use crate::commands::tools::new_dirs;
use crate::config::text;
use crate::disk::{Dirs, RealDisk};

const FILE_BYTES_MAX: u64 = 16 << 20;

/// Opens a file in a directory that the server's user can write. A link there could lead to any file of root.
pub(super) fn open_installed(path: &Path) -> Result<Option<File>, Failure> {
    let not_regular = || failed(path, "this is not a regular file; nothing was changed. Move it away");
    match File::options().read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK).open(path) {
        Ok(file) if file.metadata().is_ok_and(|found| found.is_file()) => Ok(Some(file)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) if !path.is_symlink() => Err(failed(path, format!("cannot read: {error}"))),
        _ => Err(not_regular()),
    }
}

pub(super) fn read_installed(path: &Path) -> Result<Option<String>, Failure> {
    let Some(file) = open_installed(path)? else { return Ok(None) };
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).map_err(|error| failed(path, format!("cannot read: {error}")))?;
    text::normalize(&bytes).map(Some).map_err(|error| failed(path, error))
}

/// The `dataDir` and the `dataLogDir` of a configuration.
pub(super) fn data_dirs(configuration: &Configuration) -> Option<(PathBuf, PathBuf)> {
    let dir = |key: &str| configuration.settings.get(key).filter(|dir| !dir.is_empty()).map(PathBuf::from);
    Some((dir("dataDir")?, dir("dataLogDir").or(dir("dataDir"))?))
}

pub(super) fn has_data((data_dir, log_dir): &(PathBuf, PathBuf)) -> Result<bool, Failure> {
    let dirs = Dirs::new(data_dir, Some(log_dir));
    for dir in [&dirs.snapshots, &dirs.logs] {
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            entries => entries.map_err(|error| failed(dir, format!("cannot read: {error}")))?,
        };
        let mut names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        if names.any(|name| name.contains("snapshot.") || name.contains("log.")) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn create_data_dirs(
    (data_dir, log_dir): &(PathBuf, PathBuf),
    zoo_cfg: &Path,
    is_from_bundle: bool,
) -> Result<(), Failure> {
    let dirs = Dirs::new(data_dir, Some(log_dir));
    new_dirs::create(data_dir, log_dir, Some(zoo_cfg), (!is_from_bundle).then_some(zoo_cfg))?;
    dirs.open(&RealDisk, true)?;
    dirs.sync_parents();
    Ok(())
}

/// Writes a file into the data directory, for the owner of that directory.
pub(super) fn write_for_server(path: &Path, text: &str, data_dir: &Path) -> Result<(), Failure> {
    files::write(path, text, PUBLIC)?;
    // The file is readable without that, and some file systems have no owners.
    let _ = give_to_owner(data_dir, path.file_name().unwrap_or_default().as_ref());
    Ok(())
}

/// The directory stays open meanwhile, so that the server's user cannot redirect the path to obtain a file elsewhere.
fn give_to_owner(dir: &Path, name: &Path) -> std::io::Result<()> {
    let dir = File::open(dir)?;
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let (file, like) = (File::from(openat(&dir, name, flags, Mode::empty())?), dir.metadata()?);
    if file.metadata()?.nlink() == 1 { fchown(&file, Some(like.uid()), Some(like.gid())) } else { Ok(()) }
}
