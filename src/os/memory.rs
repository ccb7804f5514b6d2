//! Control of the allocator. It has no effect in a program that embeds the server and uses another one.

use std::sync::Mutex;
use std::time::Duration;
use tikv_jemalloc_ctl::{Access, Name, arenas, background_thread};

/// The time over which jemalloc itself returns freed pages.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps returning freed memory to the kernel. By itself, jemalloc does so only during allocations.
pub fn keep_releasing_freed() {
    // jemalloc has no background thread with musl or on macOS.
    if background_thread::write(true).is_ok() {
        return;
    }

    let release = || {
        loop {
            std::thread::sleep(RELEASE_INTERVAL);
            release_freed();
        }
    };
    if let Err(error) = super::threads::spawn::<()>("allocator", release) {
        tracing::warn!(%error, "an idle server will keep the memory that it has freed");
    }
}

/// Returns freed memory to the kernel. Otherwise it stays for a while in the arena of the thread that allocated it,
/// where a thread with another arena cannot use it.
pub fn release_freed() {
    // A second caller would read the temporary decay time, and make it permanent.
    static PURGING: Mutex<()> = Mutex::new(());
    let _guard = PURGING.lock();
    for arena in 0..arenas::narenas::read().unwrap_or(0) {
        // This fails for an arena that was never used.
        let _ = purge(arena);
    }
}

#[expect(unsafe_code)]
fn purge(arena: u32) -> tikv_jemalloc_ctl::Result<()> {
    let key = format!("arena.{arena}.dirty_decay_ms\0");
    // SAFETY: jemalloc(3) documents this setting as a `ssize_t`, and validates what is written to it.
    let decay = unsafe { Name::<isize>::new(key.as_bytes()) }?;
    let usual_ms = decay.read()?;
    [0, usual_ms].into_iter().try_for_each(|decay_ms| decay.write(decay_ms))
}
