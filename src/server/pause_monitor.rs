//! `jvm.pause.monitor`: a thread that sleeps, and reports by how much it overslept (`JvmPauseMonitor`). It only
//! reports; no timeout may depend on it.

use super::disk_threads::disk_metrics::DiskMetrics;
use super::{ServerError, thread, threads};
use crate::config::Config;
use crate::telemetry::metrics;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CAUSES: &str =
    "the process or its host did not run; look for CPU throttling, swapping or a paused virtual machine";

/// Starts the thread if it is enabled.
pub(super) fn start(config: &Config, disk_metrics: Arc<DiskMetrics>) -> Result<(), ServerError> {
    if !config.jvm_pause_monitor {
        return Ok(());
    }
    let sleep = Duration::from_millis(config.jvm_pause_sleep_time_ms.max(1).unsigned_abs());
    let (info_ms, warn_ms) = (config.jvm_pause_info_threshold_ms, config.jvm_pause_warn_threshold_ms);
    let run = move || {
        let mut woke = Instant::now();
        while threads::sleep(sleep) {
            let before = std::mem::replace(&mut woke, Instant::now());
            let pause_ms = (woke - before).saturating_sub(sleep).as_millis() as i64;
            disk_metrics.with(|readings| readings.record(metrics::JVM_PAUSE_TIME_MS, pause_ms));
            if pause_ms > warn_ms {
                tracing::warn!("Detected pause of approximately {pause_ms} ms: {CAUSES}");
            } else if pause_ms > info_ms {
                tracing::info!("Detected pause of approximately {pause_ms} ms: {CAUSES}");
            }
        }
    };
    thread("pause-monitor".into(), run).map(drop)
}
