//! The CPU time, memory and descriptors of a process.

use super::processes::inspect;
use crate::os::platform::{Memory, Sample, Usage};
use rustix::process::{Resource, getrlimit};
use std::io;
use sysinfo::{Process, ProcessRefreshKind as Details, System};

/// `sysinfo` reports neither the number of threads nor the share of the system time.
#[expect(unsafe_code)]
fn task(pid: u32) -> io::Result<libc::proc_taskinfo> {
    let (mut task, size) =
        (std::mem::MaybeUninit::<libc::proc_taskinfo>::uninit(), size_of::<libc::proc_taskinfo>() as i32);
    // SAFETY: the kernel writes at most `size` bytes, and returns their number. All fields are integers.
    unsafe {
        let written = libc::proc_pidinfo(pid.cast_signed(), libc::PROC_PIDTASKINFO, 0, task.as_mut_ptr().cast(), size);
        if written == size { Ok(task.assume_init()) } else { Err(io::Error::last_os_error()) }
    }
}

fn cpu_ms(pid: u32) -> u64 {
    inspect(pid, Details::nothing().with_cpu(), Process::accumulated_cpu_time).unwrap_or(0)
}

pub fn usage() -> Usage {
    let pid = std::process::id();
    let Ok(task) = task(pid) else { return Usage::default() };
    Usage {
        cpu_seconds: cpu_ms(pid) as f64 / 1000.0,
        start_seconds: inspect(pid, Details::nothing(), Process::start_time).unwrap_or(0) as f64,
        max_fds: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        virtual_bytes: task.pti_virtual_size,
        resident_bytes: task.pti_resident_size,
        threads: task.pti_threadnum as u64,
    }
}

pub fn resident_bytes() -> Option<u64> {
    task(std::process::id()).ok().map(|task| task.pti_resident_size)
}

/// macOS has no cgroups.
pub fn imposed_memory_limit() -> Option<u64> {
    None
}

pub(crate) fn shared_memory_gauge() -> Option<fn() -> Option<crate::os::platform::SharedMemory>> {
    None
}

pub(crate) fn volunteer_for_oom_kill() {}

pub fn open_fds() -> u64 {
    std::fs::read_dir("/dev/fd").map_or(0, |entries| entries.count() as u64)
}

impl Memory {
    pub(crate) fn of_this_process() -> Self {
        let Ok(mut system) = System::new() else { return Memory { limit: None, available: None } };
        system.refresh_memory();
        let known = |bytes: u64| (bytes > 0).then_some(bytes);
        Memory { limit: known(system.total_memory()), available: known(system.available_memory()) }
    }
}

impl Sample {
    /// The sample has no threads and no peak.
    pub fn of(pid: u32) -> io::Result<Self> {
        let task = task(pid).map_err(|error| io::Error::new(error.kind(), format!("process {pid}: {error}")))?;
        // The unit of these times depends on the processor.
        let user_share = task.pti_total_user as f64 / (task.pti_total_user + task.pti_total_system).max(1) as f64;
        let total_ms = cpu_ms(pid);
        let user_ms = (total_ms as f64 * user_share) as u64;
        Ok(Sample { user_ms, system_ms: total_ms - user_ms, rss_bytes: task.pti_resident_size, ..Sample::default() })
    }
}
