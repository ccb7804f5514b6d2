//! What can go wrong with the files, in words for the operator who has to put it right: what, where, what now.
//! At start the server refuses with it; while it runs, an error of the log ends the process.

use std::io;
use std::path::{Path, PathBuf};

use super::is_full;
use crate::wire::jute::DecodeError;
use crate::wire::proto::Zxid;

/// The configuration key with which an operator accepts the loss of damaged transactions.
pub const ACCEPT_DAMAGE: &str = "txnLog.acceptDamage";

/// How a member is repaired. It must not accept a loss by itself, because it could make the others lose the same data.
pub const MEMBER_REMEDY: &str = "A member of an ensemble replaces its data with the leader's when it starts (with selfHealing.enabled=false, run \
     `oxkeeper recover --rejoin` first)";

/// An error of the store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A system call failed.
    #[error("{}: cannot {doing}: {source}", path.display())]
    Io {
        /// File or folder.
        path: PathBuf,
        /// What was tried.
        doing: &'static str,
        /// The system's word.
        source: io::Error,
    },
    /// No room is left.
    #[error("{}: the disk is full: cannot {doing} ({source}). No acknowledged write is lost; free some space and start \
         the server again", path.display())]
    DiskFull {
        /// File or folder.
        path: PathBuf,
        /// What was tried.
        doing: &'static str,
        /// The system's word.
        source: io::Error,
    },
    /// A log cannot be used as it is.
    #[error("{}: offset {offset}: {what}. {remedy}", path.display())]
    Damaged {
        /// File.
        path: PathBuf,
        /// Where in the file.
        offset: u64,
        /// What is wrong.
        what: String,
        /// What the operator can do.
        remedy: String,
    },
    /// Transactions are missing between the snapshot and the logs, or between two logs.
    #[error("{}: offset {offset}: transaction {found} follows {after}: the transactions in between are missing. {remedy}", path.display())]
    Hole {
        /// File that starts too late.
        path: PathBuf,
        /// Where in the file.
        offset: u64,
        /// The last transaction before the hole.
        after: Zxid,
        /// The first behind it.
        found: Zxid,
        /// What the operator can do.
        remedy: String,
    },
    /// A data folder is missing, not writable, locked, or swapped with the other.
    #[error("{}: {why}", path.display())]
    Folder {
        /// Folder.
        path: PathBuf,
        /// What is wrong, and what to do.
        why: String,
    },
    /// A server of Apache's uses a data folder.
    #[error("{}: {why}", path.display())]
    Held {
        /// Folder.
        path: PathBuf,
        /// Who, and what to do.
        why: String,
    },
    /// There are snapshots, and none can be read.
    #[error(
        "{}: not able to find a valid snapshot: {tried}. {MEMBER_REMEDY}. On a standalone server, restore a snapshot \
         from a backup together with all later logs",
        dir.display()
    )]
    NoValidSnapshot {
        /// Folder.
        dir: PathBuf,
        /// Each file, and why it was not taken.
        tried: String,
    },
    /// There are log records and no snapshot at all.
    #[error(
        "{}: no snapshot found, but the logs hold transactions from {first} on. {MEMBER_REMEDY}. On a standalone \
         server, restore the snapshots. Only if there never was one, with data of a server before 3.5.3, set \
         snapshot.trust.empty=true for one start",
        dir.display()
    )]
    LogWithoutSnapshot {
        /// Folder.
        dir: PathBuf,
        /// First transaction found.
        first: Zxid,
    },
    /// An epoch file contradicts the data or the other epoch file.
    #[error("{}: {why}", path.display())]
    Epoch {
        /// File.
        path: PathBuf,
        /// What is wrong, and what to do.
        why: String,
    },
    /// The log was asked to go on after a failed write or sync.
    #[error("{}: the log is closed after an earlier error: {cause}", path.display())]
    Poisoned {
        /// Folder of the logs.
        path: PathBuf,
        /// The earlier error.
        cause: String,
    },
    /// The data cannot be cut back to a transaction.
    #[error("{}: cannot truncate the log after {zxid}: {why}", dir.display())]
    CannotTruncate {
        /// Folder of the logs.
        dir: PathBuf,
        /// The last transaction to keep.
        zxid: Zxid,
        /// Why not.
        why: String,
    },
}

impl StoreError {
    /// Wraps the error of a system call; to be used with `map_err`.
    pub fn io(path: &Path, doing: &'static str) -> impl FnOnce(io::Error) -> StoreError {
        move |source| {
            let path = path.to_owned();
            if is_full(&source) {
                StoreError::DiskFull { path, doing, source }
            } else {
                StoreError::Io { path, doing, source }
            }
        }
    }

    /// A record whose checksum is right, but whose body is no transaction that is known.
    pub fn undecodable(path: PathBuf, offset: u64, zxid: Zxid, why: DecodeError) -> StoreError {
        let what = format!("the checksum of transaction {zxid} is valid, but its body cannot be read: {why}");
        let remedy = "If a newer version wrote it, start that version; otherwise restore a backup".into();
        StoreError::Damaged { path, offset, what, remedy }
    }

    /// Whether data was lost or changed on disk, as opposed to a directory or a disk that cannot be used.
    pub(crate) fn is_damage(&self) -> bool {
        use StoreError::{Damaged, Epoch, Hole, Io, LogWithoutSnapshot, NoValidSnapshot};
        match self {
            Damaged { .. } | Hole { .. } | NoValidSnapshot { .. } | LogWithoutSnapshot { .. } | Epoch { .. } => true,
            Io { doing, source, .. } => doing.starts_with("read") && source.raw_os_error() == Some(libc::EIO),
            _ => false,
        }
    }

    /// The message without its advice.
    pub(crate) fn cause(&self) -> String {
        let message = self.to_string();
        let advice = match self {
            StoreError::Damaged { remedy, .. } | StoreError::Hole { remedy, .. } => message.len() - remedy.len(),
            _ => message.find(MEMBER_REMEDY).unwrap_or(message.len()),
        };
        message.get(..advice).unwrap_or(&message).trim_end_matches([' ', '.', ';']).to_owned()
    }

    /// The exit code with which the original ends when it meets this at start.
    pub fn exit_code(&self) -> i32 {
        match self {
            StoreError::Folder { .. } => 3,
            // As for a wrong configuration: it does not mend itself.
            StoreError::Held { .. } => 2,
            _ => 1,
        }
    }
}
