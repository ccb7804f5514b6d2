//! The user as which the server will run. When root runs `check`, files are opened with that user's permissions.

use crate::os::platform;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// The user of the packages' systemd unit.
const SERVICE_USER: &str = "zookeeper";

#[derive(Debug, Clone)]
pub(super) struct User {
    pub id: u32,
    /// The primary group comes first.
    groups: Vec<u32>,
}

/// Runs `id`, because a static binary cannot use the system's name services.
fn ids(flag: &str, user: &str) -> Option<Vec<u32>> {
    let output = Command::new("id").args([flag, "--", user]).output().ok().filter(|it| it.status.success())?;
    let ids: Option<Vec<_>> =
        String::from_utf8_lossy(&output.stdout).split_whitespace().map(|id| id.parse().ok()).collect();
    ids.filter(|ids| !ids.is_empty())
}

impl User {
    fn look_up(name: &str) -> Option<User> {
        Some(User { id: ids("-u", name)?[0], groups: ids("-G", name)? })
    }

    /// A name or a number. A number without an account has the group with the same number.
    pub fn parse(name: &str) -> Result<User, String> {
        let number = || name.parse().ok().filter(|id| *id != u32::MAX).map(|id| User { id, groups: vec![id] });
        User::look_up(name).or_else(number).ok_or_else(|| "there is no such user".into())
    }

    /// The owner of the data directory. If that is root or missing, the service's user for the service's configuration.
    pub fn of_server(data_dir: &Path, is_service: bool) -> Option<User> {
        match data_dir.metadata().ok().filter(|dir| dir.uid() != 0) {
            Some(dir) if dir.uid() == rustix::process::geteuid().as_raw() => None,
            Some(dir) => {
                User::look_up(&dir.uid().to_string()).or(Some(User { id: dir.uid(), groups: vec![dir.gid()] }))
            }
            None => is_service.then(|| User::look_up(SERVICE_USER))?,
        }
    }

    /// Runs `work` on a thread with this user's permissions. Fails unless the caller is root.
    pub fn run<R: Send>(&self, work: impl FnOnce() -> R + Send) -> io::Result<R> {
        std::thread::scope(|scope| {
            let work = || platform::set_thread_user(self.id, &self.groups).map(|()| work());
            let thread = std::thread::Builder::new().spawn_scoped(scope, work)?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}
