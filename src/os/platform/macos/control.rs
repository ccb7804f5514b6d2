//! The signals, priorities, users and limits of this process.

use crate::os::threads;
use rustix::process::{Rlimit, Signal, getpid, kill_process};
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::signal::unix::SignalKind;

/// setrlimit(2) may refuse more open files than this, although the hard limit is unlimited.
const OPEN_MAX: u64 = 10_240;
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A nice value would apply to the whole process.
#[expect(unsafe_code)]
pub fn lower_thread_priority() {
    // SAFETY: the call takes no pointer, and changes only the scheduling of this thread.
    unsafe { libc::pthread_set_qos_class_self_np(libc::qos_class_t::QOS_CLASS_UTILITY, 0) };
}

/// macOS has deprecated users for single threads.
pub fn set_thread_user(_user: u32, _groups: &[u32]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn terminate_with_parent(parent: u32) {
    let watching = threads::spawn("parent", move || {
        while std::os::unix::process::parent_id() == parent {
            std::thread::sleep(PARENT_POLL_INTERVAL);
        }
        kill_process(getpid(), Signal::TERM)
    });
    if let Err(error) = watching {
        tracing::warn!(%error, "this process will outlive its parent");
    }
}

pub fn open_files_max(limit: Rlimit) -> Option<u64> {
    limit.current.map(|current| current.max(limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX)))
}

/// After an upgrade, the path names the new binary.
pub fn executable_path(program: PathBuf) -> PathBuf {
    program
}

#[expect(unsafe_code)]
pub fn ignores_signal(kind: SignalKind) -> bool {
    let mut action = libc::sigaction { sa_sigaction: libc::SIG_DFL, sa_mask: 0, sa_flags: 0 };
    // SAFETY: without a new action, the call only writes the current one to `action`.
    unsafe { libc::sigaction(kind.as_raw_value(), std::ptr::null(), &raw mut action) };
    action.sa_sigaction == libc::SIG_IGN
}
