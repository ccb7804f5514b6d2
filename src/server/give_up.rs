//! The end of a process that cannot go on. A full disk heals, so then it starts over; from everything else it ends with the
//! exit code of the original.

use super::{ServerError, budgets};
use crate::config::Config;
use crate::store::{self, Dirs, Disk, FolderLock, RealDisk, SPACE_TO_RESTART, StoreError, WRITE_SNAPSHOT};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Tells the program, in its environment, that it has ended because a disk was full, and what it could not do: it then waits for space.
const DISK_WAS_FULL: &str = "OXKEEPER_DISK_WAS_FULL";
/// After so long a snapshot is tried again in the space that was too little for it: the tree may be smaller by now.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(60);

/// A full disk heals: this program starts over in the same process, which ends all connections and gives up what memory
/// holds beyond the disk, and then waits for space. Returns if there was another reason, or it cannot be started.
pub fn start_over(error: &ServerError) {
    use std::os::unix::process::CommandExt;
    let ServerError::Store(StoreError::DiskFull { doing, .. }) = error else { return };
    let Ok(program) = std::env::current_exe().map(still_there) else { return };
    let mut words = std::env::args_os();
    let name = words.next().unwrap_or_default();
    tracing::error!(
        %error,
        "the disk is full: no client is served; the server starts again by itself once there is space"
    );
    let error = std::process::Command::new(program).arg0(name).args(words).env(DISK_WAS_FULL, doing).exec();
    tracing::error!(%error, "cannot start again");
}

/// In a program that has started over: returns when there is space. A snapshot that did not fit has given its own back, which is too
/// little: a member would ask its leader for a copy of everything once a second.
pub fn wait_for_space(config: &Config) {
    let Some(doing) = std::env::var_os(DISK_WAS_FULL) else { return };
    let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));
    let free = || RealDisk.free_space(&dirs.snapshots).unwrap_or(0);
    let given_back = if doing == WRITE_SNAPSHOT { free() } else { 0 };
    let (began, wanted_bytes) = (Instant::now(), given_back + SPACE_TO_RESTART);
    tracing::warn!(wanted_bytes, "waiting for free space in {dirs}");
    if let Err(error) = make_room(&dirs) {
        tracing::warn!(%error, "no room was made");
    }
    loop {
        std::thread::sleep(Duration::from_secs(1));
        let is_enough = free() >= wanted_bytes;
        if (is_enough || began.elapsed() >= SNAPSHOT_PAUSE) && dirs.have_space(&RealDisk) {
            let said = if is_enough { "there is space again" } else { "trying again with the space that there is" };
            return tracing::info!("{said}");
        }
    }
}

/// Gives up what no server will read, unless another one has taken the folder meanwhile.
fn make_room(dirs: &Dirs) -> Result<(), StoreError> {
    let _lock = FolderLock::take(dirs)?;
    store::remove_unfinished(&RealDisk, dirs)?;
    budgets::forget_superseded(dirs);
    Ok(())
}

/// An upgrade has replaced the program: its file has no name any more, and Linux still has it.
fn still_there(program: PathBuf) -> PathBuf {
    if program.exists() { program } else { Path::new("/proc/self/exe").into() }
}

/// For threads that nobody waits for.
pub(super) fn give_up(error: &ServerError) -> ! {
    start_over(error);
    std::process::exit(error.exit_code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_was_replaced_can_start_again() {
        let program = std::env::current_exe().unwrap();
        assert_eq!(still_there(program.clone()), program);
        let replaced = PathBuf::from(format!("{} (deleted)", program.display()));
        assert_eq!(still_there(replaced).canonicalize().unwrap(), program.canonicalize().unwrap());
    }
}
