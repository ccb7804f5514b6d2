//! Reads and writes the files of `setup`, and names a file in each error. Must not depend on the other modules here.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, fchown};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

use super::Failure;
use crate::config::{Properties, text};
use crate::disk::{Disk, RealDisk, folder_of};
use crate::os::platform;

/// The permissions of a file, and its group unless that is the caller's.
#[derive(Debug, Clone, Copy)]
pub(super) struct Access {
    pub mode: u32,
    pub group: Option<u32>,
}

pub(super) const PUBLIC: Access = Access { mode: 0o644, group: None };
pub(super) const PRIVATE: Access = Access { mode: 0o600, group: None };

pub(super) fn failed(path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {why}", path.display()))
}

/// The text of a file, or `None` if it does not exist.
pub(super) fn read(path: &Path) -> Result<Option<String>, Failure> {
    match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Ok(found) if !found.is_file() => Err(failed(path, "this is not a regular file")),
        _ => text::read(path).map(Some).map_err(|error| failed(path, format!("cannot read: {error}"))),
    }
}

pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Failure> {
    let parse = |text: String| serde_json::from_str(&text).map_err(|why| failed(path, format!("it is damaged: {why}")));
    read(path)?.map(parse).transpose()
}

pub(super) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).expect("the keys of all maps are strings") + "\n"
}

pub(super) fn settings(path: &Path, text: &str) -> Result<Properties, Failure> {
    Properties::parse(text.as_bytes()).map_err(|error| failed(path, error))
}

/// Creates a directory and its parents, for the caller alone.
pub(super) fn create_private_dir(dir: &Path) -> io::Result<()> {
    let missing = Vec::from_iter(dir.ancestors().take_while(|part| !part.as_os_str().is_empty() && !part.exists()));
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    missing.iter().try_for_each(|part| RealDisk.sync_dir(&folder_of(part)))
}

/// Replaces a file atomically and durably. It does not follow a symbolic link, because root writes to directories
/// that the server's user can change.
pub(super) fn write(path: &Path, text: &str, access: Access) -> Result<(), Failure> {
    let dir = folder_of(path);
    let attempt = || {
        create_private_dir(&dir)?;
        let mut temporary = tempfile::Builder::new().prefix(TEMPORARY_PREFIX).tempfile_in(&dir)?;
        temporary.write_all(text.as_bytes())?;
        set_access(temporary.as_file(), access)?;
        platform::sync_all(temporary.as_file())?;

        temporary.persist(path)?;
        RealDisk.sync_dir(&dir)
    };
    attempt().map_err(|error| failed(path, format!("cannot write: {error}")))
}

pub(super) const TEMPORARY_PREFIX: &str = ".oxkeeper-setup";

pub(super) fn set_access(file: &File, access: Access) -> io::Result<()> {
    if access.group.is_some() {
        fchown(file, None, access.group)?;
    }
    file.set_permissions(Permissions::from_mode(access.mode))
}

/// Keeps a second command out of `dir` until the result is dropped.
pub(super) fn lock(dir: &Path) -> Result<File, Failure> {
    let file = File::open(dir).map_err(|error| failed(dir, format!("cannot open: {error}")))?;
    match file.try_lock() {
        Err(std::fs::TryLockError::WouldBlock) => Err(failed(dir, "another oxkeeper setup is working here; try again")),
        // Some file systems have no locks.
        _ => Ok(file),
    }
}

fn hex(bytes: &[u8]) -> String {
    String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")))
}

pub(super) fn checksum(text: &str) -> String {
    hex(&Sha256::digest(text.as_bytes()))
}

pub(super) fn random_hex<const BYTES: usize>() -> String {
    let mut bytes = [0; BYTES];
    rand::fill(&mut bytes[..]);
    hex(&bytes)
}
