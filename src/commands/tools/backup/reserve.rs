//! Keeps a backup from taking the space that the server needs, if both use one file system.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use indicatif::HumanBytes;

use super::series::Series;
use crate::commands::tools::output::{Failure, print_diagnostic};
use crate::config::{Config, SystemProperties};
use crate::disk::{Dirs, Disk, LogReader, ReadOptions, RealDisk, StoreError, size_below};
use crate::wire::proto::Zxid;

/// Beyond a copy of its data, the server keeps a tenth of the file system, but at most this much.
const MARGIN_BYTES_MAX: u64 = 256 << 20;
/// The checksum, the length and the end mark of a log record.
const RECORD_OVERHEAD_BYTES: u64 = 13;

pub(super) struct Reserve<'a> {
    from: &'a Dirs,
    /// The server's directory on the file system of the backup, if there is one.
    shared: Option<&'a PathBuf>,
    margin_bytes: u64,
}

impl<'a> Reserve<'a> {
    /// If `source` is a zoo.cfg, its `diskReserveInMb` stays free too.
    pub fn of(source: &Path, from: &'a Dirs, backup: &Path) -> Self {
        let device =
            |path: &Path| std::path::absolute(path).ok()?.ancestors().find_map(|dir| Some(dir.metadata().ok()?.dev()));
        let shared = [&from.snapshots, &from.logs].into_iter().find(|dir| device(dir) == device(backup));
        let volume = shared.and_then(|dir| rustix::fs::statvfs(dir).ok());
        let volume_bytes = volume.map_or(0, |volume| volume.f_blocks.saturating_mul(volume.f_frsize));

        let config = Config::load(source, &SystemProperties::default()).ok();
        let configured_mb = config.and_then(|config| u64::try_from(config.disk_reserve_mb).ok()).unwrap_or(0);
        let margin_bytes = (volume_bytes / 10).min(MARGIN_BYTES_MAX) + (configured_mb << 20);

        // Some file systems report no size.
        Reserve { from, shared: shared.filter(|_| volume_bytes > 0), margin_bytes }
    }

    /// Fails unless there is space for a new backup, or for the transactions after `copied`. Older backups of a `series`
    /// give way.
    pub fn ensure(&self, copied: Option<Zxid>, series: Option<&Series>) -> Result<(), Failure> {
        let Some(dir) = self.shared else { return Ok(()) };
        let free = || RealDisk.free_space(dir).map_err(StoreError::io(dir, "measure the free space"));

        // This bound spares most runs the reading of the logs.
        let all_files = size_below(&self.from.snapshots) + size_below(&self.from.logs);
        if free()? >= 2 * all_files + self.margin_bytes {
            return Ok(());
        }

        let data = self.data_bytes()?;
        let wanted = copied.map_or(data, |zxid| self.log_bytes_after(zxid)) + data + self.margin_bytes;
        if let Some(series) = series {
            let older = series.all_but_newest()?;
            let sizes = Vec::from_iter(older.iter().map(|backup| size_below(backup)));
            for backup in &older[..count_to_remove(&sizes, free()?, wanted)] {
                print_diagnostic(&format!("{}: removing this backup to leave space for the server", backup.display()));
                series.remove(backup)?;
            }
        }

        match free()? {
            free if free >= wanted => Ok(()),
            free => Err(Failure::new(format!(
                "{}: the backup would leave too little space for the server: both need {}, and {} are free. Back up to \
                 another file system",
                dir.display(),
                HumanBytes(wanted),
                HumanBytes(free)
            ))),
        }
    }

    /// The size of a new backup, which is also the estimate for the server's next snapshot.
    fn data_bytes(&self) -> Result<u64, StoreError> {
        let Some(newest) = self.from.list_snapshots(&RealDisk)?.into_iter().next() else { return Ok(0) };
        let snapshot = self.from.snapshots.join(newest.name).metadata().map_or(0, |file| file.len());
        Ok(snapshot + self.log_bytes_after(newest.zxid))
    }

    /// Logs are preallocated, so their lengths do not tell. An error ends the count, and the copy reports it.
    fn log_bytes_after(&self, zxid: Zxid) -> u64 {
        let opened = LogReader::open(&RealDisk, self.from, zxid.next(), Some(zxid), ReadOptions::default());
        let Ok(mut reader) = opened else { return 0 };

        std::iter::from_fn(|| Some(reader.next_record().ok()??.body.len() as u64 + RECORD_OVERHEAD_BYTES)).sum()
    }
}

/// How many of the backups with these sizes must go, from the first on. They stay if something else has filled the disk:
/// their removal would neither allow the next backup nor double the server's space.
fn count_to_remove(sizes: &[u64], free: u64, wanted: u64) -> usize {
    let freed_by = |count: usize| sizes[..count].iter().sum::<u64>();
    let enough = (0..=sizes.len()).find(|count| free + freed_by(*count) >= wanted);
    enough.unwrap_or_else(|| if freed_by(sizes.len()) >= free { sizes.len() } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_are_removed_only_as_far_as_that_helps() {
        for (free, wanted, expected) in [(50, 50, 0), (50, 51, 1), (50, 80, 3), (50, 81, 0), (5, 81, 3)] {
            assert_eq!(count_to_remove(&[10, 10, 10], free, wanted), expected, "{free} of {wanted}");
        }
    }
}
