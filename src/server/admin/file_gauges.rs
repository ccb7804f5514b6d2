//! The gauges that come from the file system. Must not depend on the driver: a process that waits for disk space
//! exports them too.

use super::set_aside;
use crate::config::Config;
use crate::disk::{Dirs, RealDisk, read_small};
use crate::survey::DiskSpace;
use crate::telemetry::metrics::{self, Readings};
use std::path::{Path, PathBuf};

pub(in crate::server) struct FileGauges {
    data_dir: PathBuf,
    log_dir: PathBuf,
    /// `backup.metricsFile`.
    backup_file: Option<PathBuf>,
}

impl FileGauges {
    pub fn new(config: &Config) -> Self {
        FileGauges {
            data_dir: config.data_dir.clone(),
            log_dir: config.data_log_dir.clone(),
            backup_file: config.backup_metrics_file(),
        }
    }

    pub fn readings_into(&self, readings: &mut Readings) {
        for (label, dir) in [("data", &self.data_dir), ("log", &self.log_dir)] {
            let Some(disk) = DiskSpace::of(dir) else { continue };
            readings.set_own(metrics::DISK_FREE_BYTES, label, disk.free_bytes as f64);
            readings.set_own(metrics::DISK_SIZE_BYTES, label, disk.size_bytes as f64);
        }

        let dirs = Dirs::new(&self.data_dir, Some(&self.log_dir));
        readings.set_own(metrics::SET_ASIDE_HISTORIES, "", set_aside::count(&dirs) as f64);

        if let Some(file) = &self.backup_file {
            readings.set_own(metrics::BACKUP_VERIFIED_TIMESTAMP_SECONDS, "", last_backup(file).unwrap_or(0) as f64);
        }
    }
}

/// The value of the only sample in the file that `backup --metrics-file` writes.
fn last_backup(file: &Path) -> Option<u64> {
    let bytes = file.is_file().then(|| read_small(&RealDisk, file, 4096))?.ok()?;
    String::from_utf8_lossy(&bytes).lines().find(|line| !line.starts_with('#'))?.rsplit(' ').next()?.parse().ok()
}
