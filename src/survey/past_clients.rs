//! The record of clients: who was behind each session that has written through one server. It has one JSON object on each
//! line, in two files in `dataDir`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Bytes that are read from a file at once.
const READ_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PastClient {
    pub time_ms: i64,
    /// In hexadecimal.
    pub session: String,
    /// The entry applies to the session's transactions after this one. Unlike times, zxids compare across members.
    pub after_zxid: i64,
    pub address: String,
    /// The authenticated identities, joined by commas, or `world:anyone`.
    pub identity: String,
}

impl PastClient {
    /// At this size, the newer file replaces the older one.
    pub(crate) const FILE_BYTES_MAX: u64 = 8 << 20;

    /// The older and the newer file.
    pub(crate) fn files(data_dir: &Path) -> [PathBuf; 2] {
        ["clients.old.jsonl", "clients.jsonl"].map(|name| data_dir.join(name))
    }

    /// Visits the entries, oldest first. A missing file has no entries, and a damaged line is skipped.
    pub(crate) fn read(data_dir: &Path, mut visit: impl FnMut(PastClient)) -> Result<(), String> {
        for path in Self::files(data_dir) {
            if let Err(error) = Self::read_file(&path, &mut visit)
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(format!("cannot read {}: {error}", path.display()));
            }
        }
        Ok(())
    }

    fn read_file(path: &Path, visit: &mut impl FnMut(PastClient)) -> io::Result<()> {
        let file = File::open(path)?.take(Self::FILE_BYTES_MAX);
        for line in BufReader::with_capacity(READ_BYTES, file).split(b'\n') {
            if let Ok(entry) = serde_json::from_slice(&line?) {
                visit(entry);
            }
        }
        Ok(())
    }
}
