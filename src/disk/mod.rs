//! Everything that is kept on disk: transaction logs, snapshots, epoch files, and how a server gets its state back from
//! them. Knows jute and the records of [`crate::wire::proto`], but no tree: recovery fills whatever implements [`Restore`].
//! The bytes are those of the original (`org.apache.zookeeper.server.persistence`); [`disk`] is the only way to a file.

mod between;
mod compress;
#[cfg(test)]
mod damage_tests;
mod dirs;
pub mod disk;
mod dry_disk;
mod epoch;
mod error;
mod flaw;
mod folder_lock;
#[cfg(test)]
pub(crate) mod golden_tests;
pub mod holder;
mod live_files;
mod log;
mod log_fill;
mod log_pages;
mod log_reader;
mod log_scan;
#[cfg(test)]
mod log_tests;
pub(crate) mod markers;
#[cfg(test)]
pub(crate) mod naive_tree;
mod policy;
pub(crate) mod procedures;
mod purge;
mod real_disk;
mod recovery;
mod restore;
pub mod sim_disk;
mod snapshot;
#[cfg(test)]
mod snapshot_tests;
mod snapshot_writer;
mod supersede;
mod sync_mark;
mod tear;
mod truncate;
mod watermark;
mod window;

pub use between::between;
pub use compress::{Compression, Decompress};
pub use dirs::{Dirs, LogName, SPACE_TO_RESTART, SnapshotName, size_below};
pub use disk::{Disk, DiskFile, folder_of, is_full, read_small, replace_small, replace_small_like};
pub(crate) use dry_disk::DryDisk;
pub use epoch::{EpochFile, Epochs, examine_epochs, forget_logs, read_epoch, settle_epochs, write_epoch};
pub use error::{MEMBER_REMEDY, StoreError};
pub(crate) use flaw::{Flaw, Verdict, Writer};
pub use folder_lock::FolderLock;
pub(crate) use live_files::{LiveFiles, Loss};
pub use log::{LogOptions, LogStats, LogWriter};
pub use log_fill::Filling;
pub(crate) use log_reader::LOG_LENGTH_MIN;
pub use log_reader::{LogEnd, LogReader, LogRecord, ReadOptions};
pub use log_scan::{Frame, HeaderFound, LogHeader, LogScan, ScanEnd};
pub use policy::SnapshotPolicy;
pub use purge::{Purged, RETAIN_MIN, purge};
pub use real_disk::RealDisk;
pub use recovery::{Fresh, RecoverOptions, Recovered, examine, initialize_done, looks_whole, recover};
pub use restore::{NodeRefused, Restore, SnapshotNode};
pub use sim_disk::SimDisk;
pub use snapshot::{BadSnapshot, STREAM_END, SnapshotSummary, read_snapshot, read_stream};
pub use snapshot_writer::{SnapshotWriter, WRITE_SNAPSHOT, encode_node, encode_tables};
#[cfg(any(test, feature = "simulation"))]
pub(crate) use supersede::INCOMPLETE;
pub use supersede::{
    SUPERSEDED, begin_copy, end_copy, forget_outdated, forget_superseded, is_incomplete, remove_unfinished, supersede,
};
pub use tear::Behind;
pub(crate) use truncate::truncate_served;
pub use truncate::{Truncated, base_snapshot, truncate};
pub(crate) use watermark::{WATERMARK, Watermark, lower_watermark};

/// The operator's word that records lost to damage may stay lost; [`ReadOptions::accept_damage`] carries it.
pub const ACCEPT_DAMAGE: &str = "txnLog.acceptDamage";
