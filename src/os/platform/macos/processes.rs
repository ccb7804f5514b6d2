//! Other processes. Their open files come from `lsof`, which is part of macOS.

use std::ffi::{OsStr, OsString};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use sysinfo::UpdateKind::Always;
use sysinfo::{Pid, Process, ProcessRefreshKind as Details, ProcessesToUpdate, System};

pub(super) fn inspect<T>(pid: u32, details: Details, read: impl FnOnce(&Process) -> T) -> Option<T> {
    let mut system = System::new().ok()?;
    let pid = Pid::from_u32(pid);

    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, details);
    system.process(pid).map(read)
}

fn strings(texts: &[OsString]) -> Vec<String> {
    texts.iter().map(|text| text.to_string_lossy().into_owned()).collect()
}

pub fn processes() -> impl Iterator<Item = u32> {
    let pids = System::new().map(|mut system| {
        system.refresh_processes_specifics(ProcessesToUpdate::All, false, Details::nothing());
        Vec::from_iter(system.processes().keys().map(|pid| pid.as_u32()))
    });
    pids.unwrap_or_default().into_iter().filter(|pid| *pid != std::process::id())
}

pub fn parent(pid: u32) -> Option<u32> {
    inspect(pid, Details::nothing(), Process::parent)?.map(Pid::as_u32).filter(|parent| *parent > 0)
}

/// macOS has no namespaces.
pub fn own_pid_namespace() -> Option<u64> {
    None
}

pub fn innermost_pid(_pid: u32) -> Option<(u32, u64)> {
    None
}

pub fn command_line(pid: u32) -> Option<Vec<String>> {
    inspect(pid, Details::nothing().with_cmd(Always), |process| strings(process.cmd()))
}

pub fn environment(pid: u32) -> Vec<String> {
    inspect(pid, Details::nothing().with_environ(Always), |process| strings(process.environ())).unwrap_or_default()
}

pub fn user_of(pid: u32) -> Option<u32> {
    inspect(pid, Details::nothing().with_user(Always), |process| process.effective_user_id().map(|user| **user))?
}

pub fn path_as_seen_by(pid: u32, path: &str) -> Option<PathBuf> {
    if path.starts_with('/') {
        return Some(path.into());
    }
    inspect(pid, Details::nothing().with_cwd(Always), |process| process.cwd().map(|dir| dir.join(path)))?
}

/// macOS grants leases only to entitled programs.
pub fn has_other_writer(_path: &Path) -> bool {
    false
}

pub fn listeners(port: u16) -> Vec<(IpAddr, u32)> {
    // One field a line: the process id, then each of its sockets, such as `*:2181` or `[::1]:2181`.
    let fields = lsof(["-Fpn", "-sTCP:LISTEN", &format!("-iTCP:{port}")]).unwrap_or_default();
    let mut found = Vec::new();
    let mut owner = None;

    for field in fields.lines().filter_map(|line| line.split_at_checked(1)) {
        match field {
            ("p", pid) => owner = pid.parse().ok().filter(|pid| *pid != std::process::id()),
            ("n", name) => {
                let ip = name.parse().map_or(Ipv6Addr::UNSPECIFIED.into(), |address: SocketAddr| address.ip());
                found.extend(owner.map(|pid| (ip.to_canonical(), pid)));
            }
            _ => {}
        }
    }
    found
}

pub(crate) fn has_open(pid: u32, path: &Path) -> bool {
    let pids = lsof([OsStr::new("-t"), OsStr::new("--"), path.as_os_str()]).unwrap_or_default();
    pids.lines().any(|line| line.parse() == Ok(pid))
}

pub fn writer(directories: &[&Path]) -> Option<(u32, PathBuf)> {
    directories.iter().find_map(|dir| {
        // One field a line: the process id, then the access mode and the name of each of its files.
        let fields = lsof([OsStr::new("-Fpan"), OsStr::new("+d"), dir.canonicalize().ok()?.as_os_str()])?;
        let (mut pid, mut writes) = (0, false);
        for field in fields.lines().filter_map(|line| line.split_at_checked(1)) {
            match field {
                ("p", id) => pid = id.parse().ok()?,
                ("a", mode) => writes = matches!(mode, "w" | "u"),
                ("n", name) if writes && pid != std::process::id() => return Some((pid, name.into())),
                _ => {}
            }
        }
        None
    })
}

fn lsof(arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Option<String> {
    let output = Command::new("/usr/sbin/lsof").arg("-nPw").args(arguments).output().ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}
