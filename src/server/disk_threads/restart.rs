//! Lets a program restart itself after a full disk or lost data files. Only the program calls this, never a server.

use super::lost_files::USE_LOST_FILE;
use crate::config::Config;
use crate::disk::procedures::REBUILD_TREE;
use crate::disk::{Dirs, FolderLock, StoreError, process_scan};
use crate::os::clock::Clock;
use crate::os::platform;
use crate::server::ServerError;
use crate::telemetry::log_output;
use std::time::{Duration, Instant};

/// The environment variable that makes the restarted process wait for disk space. Its value names the failed operation.
const DISK_WAS_FULL: &str = "OXKEEPER_DISK_WAS_FULL";
/// After this time a start is tried even with less free space than planned: the tree may have shrunk, or the volume may
/// be small.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Executes this program again in the same process, if `error` is a full disk or lost data files whose state has been
/// saved. That closes all connections and discards all state that is not on disk. Returns for any other error, or if
/// the exec fails.
pub fn start_over(error: &ServerError) {
    use std::os::unix::process::CommandExt;
    let Ok(program) = std::env::current_exe().map(platform::executable_path) else { return };
    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new(program);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).env_remove(DISK_WAS_FULL);
    match error {
        ServerError::Store(StoreError::DiskFull { doing, .. }) => {
            command.env(DISK_WAS_FULL, doing);
            tracing::error!(
                %error,
                "the disk is full: disconnecting all clients; the server starts again by itself when there is free space"
            );
        }
        ServerError::Store(StoreError::Io { doing: USE_LOST_FILE, .. }) => {
            tracing::warn!(%error, "starting again from the saved state");
        }
        ServerError::Store(StoreError::Io { doing: REBUILD_TREE, .. }) => tracing::warn!(%error, "starting again"),
        _ => return,
    }
    log_output::flush();
    let error = command.exec();
    tracing::error!(%error, "cannot restart the process");
}

/// To be called before a start. After a restart for a full disk, blocks until a start is worth trying.
/// The result of `while_waiting` is kept alive until then.
pub(in crate::server) fn wait_for_space<G>(config: &Config, while_waiting: impl FnOnce() -> G) {
    let storage = super::storage(config, Clock::default());
    let dirs = storage.dirs();
    let Some(doing) = std::env::var_os(DISK_WAS_FULL) else { return };
    let wanted = storage.space_to_restart(&doing.to_string_lossy(), volume_bytes(dirs));
    let _guard = while_waiting();
    loop {
        let advice = if storage.purges() { "" } else { "; autopurge is off (autopurge.purgeInterval)" };
        tracing::warn!(wanted_bytes = wanted.snapshots, "waiting for free space in {dirs}{advice}");
        let removed = FolderLock::take(dirs).and_then(|_lock| storage.make_room());
        let has_purged =
            removed.inspect_err(|error| tracing::warn!(%error, "cannot remove obsolete files")).unwrap_or(false);
        // If the purge has freed any space, try a start at once.
        let retry_at = Instant::now() + if has_purged { Duration::ZERO } else { RETRY_PAUSE };
        while Instant::now() < retry_at {
            std::thread::sleep(Duration::from_secs(1));
            if storage.has_space(wanted) {
                return tracing::info!("there is enough free space; starting again");
            }
        }
        if storage.may_retry_start() {
            return tracing::info!("starting again with little free space");
        }
    }
}

/// The id of the process that waits for space in these directories, if this user may inspect it. The variable stays set
/// when the wait has ended, but the server then has the lock.
pub(crate) fn waiting_server(dirs: &Dirs) -> Option<u32> {
    process_scan::server_with_variable(DISK_WAS_FULL, dirs).filter(|_| !FolderLock::is_taken(&dirs.snapshots))
}

/// The size of the smaller volume.
fn volume_bytes(dirs: &Dirs) -> u64 {
    let sizes = [&dirs.snapshots, &dirs.logs].into_iter().filter_map(|dir| rustix::fs::statvfs(dir).ok());
    sizes.map(|size| size.f_blocks.saturating_mul(size.f_frsize)).min().unwrap_or(u64::MAX)
}
