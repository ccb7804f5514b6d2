//! All that monitoring reads from file systems, each through a [`Probe`]. Must not depend on the driver: a process that
//! waits for disk space exports these gauges too.

use super::probe::Probe;
use super::set_aside;
use crate::config::Config;
use crate::disk::{Dirs, RealDisk, kept, read_small, size_below};
use crate::server::oracle::oracle_grants;
use crate::survey::DiskSpace;
use crate::telemetry::admin::view::Sizes;
use crate::telemetry::metrics::{self, Readings};
use crate::wire::proto::Zxid;
use std::path::Path;
use std::time::Duration;

pub(in crate::server) struct FileGauges {
    data_dir: Probe<DataDir>,
    log_space: Probe<Option<DiskSpace>>,
    /// The time in `backup.metricsFile`.
    last_backup: Option<Probe<u64>>,
    /// The bytes below `dataDir` and `dataLogDir`. They take longer to measure, and few commands show them.
    sizes: [Probe<u64>; 2],
    newest_snapshot: Probe<Option<(Zxid, i64)>>,
    oracle: Option<Probe<bool>>,
}

#[derive(Clone, Default)]
struct DataDir {
    space: Option<DiskSpace>,
    set_aside_count: usize,
    set_aside_warning: Option<String>,
}

/// The state of `dataDir` and `dataLogDir`, in that order.
pub(super) struct Disks {
    pub space: [Option<DiskSpace>; 2],
    ages: [Duration; 2],
    set_aside_count: usize,
    pub set_aside_warning: Option<String>,
}

impl Disks {
    /// Sentences without their subject.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.set_aside_warning.clone().into_iter().chain(self.delays())
    }

    /// The warnings about figures that are not current.
    pub(super) fn delays(&self) -> impl Iterator<Item = String> {
        let late = ["dataDir", "dataLogDir"].into_iter().zip(self.ages).filter(|(_, age)| !age.is_zero());
        late.map(|(key, age)| {
            format!("waits for the file system of {key}; its figures are {:.0} s old", age.as_secs_f64().ceil())
        })
    }
}

impl FileGauges {
    pub(crate) fn new(config: &Config) -> Self {
        let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));
        let [data, logs, newest] = [(); 3].map(|()| dirs.clone());

        FileGauges {
            data_dir: Probe::new(move || {
                let kept = kept(&RealDisk, &data);
                DataDir {
                    space: space_of(&data.snapshots),
                    set_aside_count: kept.len(),
                    set_aside_warning: set_aside::warning(&kept),
                }
            }),
            log_space: Probe::new(move || space_of(&logs.logs)),
            last_backup: config
                .backup_metrics_file
                .clone()
                .map(|file| Probe::new(move || last_backup(&file).unwrap_or(0))),
            sizes: [dirs.snapshots, dirs.logs].map(|dir| Probe::new(move || size_below(&dir))),
            newest_snapshot: Probe::new(move || newest.newest_snapshot()),
            oracle: config.oracle_path.clone().map(|path| Probe::new(move || oracle_grants(&path))),
        }
    }

    pub(super) fn disks(&self) -> Disks {
        let (data, log) = (self.data_dir.begin(), self.log_space.begin());
        let (data, log) = (data.wait(), log.wait());

        let DataDir { space, set_aside_count, set_aside_warning } = data.value;
        Disks { space: [space, log.value], ages: [data.age, log.age], set_aside_count, set_aside_warning }
    }

    /// `None` without `oraclePath`.
    pub(super) fn oracle(&self) -> Option<bool> {
        Some(self.oracle.as_ref()?.begin().wait().value)
    }

    pub(super) fn sizes(&self) -> Sizes {
        let [data_dir, log_dir] = self.sizes.each_ref().map(Probe::begin).map(|size| size.wait().value);
        Sizes { data_dir, log_dir }
    }

    pub(super) fn newest_snapshot(&self) -> Option<(Zxid, i64)> {
        self.newest_snapshot.begin().wait().value
    }

    pub(crate) fn readings_into(&self, readings: &mut Readings) {
        let backup = self.last_backup.as_ref().map(Probe::begin);
        let disks = self.disks();

        for ((label, space), age) in ["data", "log"].into_iter().zip(disks.space).zip(disks.ages) {
            readings.set_own(metrics::DISK_READING_AGE_SECONDS, label, age.as_secs_f64());

            let Some(space) = space else { continue };
            readings.set_own(metrics::DISK_FREE_BYTES, label, space.free_bytes as f64);
            readings.set_own(metrics::DISK_SIZE_BYTES, label, space.size_bytes as f64);
        }
        readings.set_own(metrics::SET_ASIDE_HISTORIES, "", disks.set_aside_count as f64);

        if let Some(backup) = backup.map(|backup| backup.wait()) {
            readings.set_own(metrics::DISK_READING_AGE_SECONDS, "backup", backup.age.as_secs_f64());
            readings.set_own(metrics::BACKUP_VERIFIED_TIMESTAMP_SECONDS, "", backup.value as f64);
        }
    }
}

/// A full disk may have kept the server from creating `version-2`.
fn space_of(dir: &Path) -> Option<DiskSpace> {
    DiskSpace::of(dir).or_else(|| DiskSpace::of(dir.parent()?))
}

/// The value of the only sample in the file that `backup --metrics-file` writes.
fn last_backup(file: &Path) -> Option<u64> {
    let bytes = file.is_file().then(|| read_small(&RealDisk, file, 4096))?.ok()?;
    String::from_utf8_lossy(&bytes).lines().find(|line| !line.starts_with('#'))?.rsplit(' ').next()?.parse().ok()
}
