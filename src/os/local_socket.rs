//! The abstract Unix sockets of a server, which leave no file behind. Their names belong to a network namespace, in which
//! several containers can each have a process 1. So a name has the process id and its PID namespace.
//!
//! Release 1.2.0 knows only a name without the namespace. A server binds that too if it is free, and a caller tries it last.

use super::platform;
use std::io;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::task::Poll;
use std::time::Duration;
use tokio::net::UnixStream;

const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A server's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Process {
    pub pid: u32,
    /// The PID namespace in which it has that id. `None` stands for the caller's.
    pub namespace: Option<u64>,
}

impl Process {
    pub fn own() -> Process {
        Process { pid: std::process::id(), namespace: platform::own_pid_namespace() }
    }

    /// How the process with this id sees itself, if this user may inspect it.
    fn behind(pid: u32) -> Option<Process> {
        platform::innermost_pid(pid).map(|(pid, namespace)| Process { pid, namespace: Some(namespace) })
    }

    fn address(self, name: &str) -> io::Result<SocketAddr> {
        let namespace = self.namespace.map(|namespace| format!("{namespace}/")).unwrap_or_default();
        let address = platform::unix_address(format!("@oxkeeper/{}/{namespace}{name}", self.pid).as_ref())?;
        match address.as_pathname() {
            None => Ok(address),
            Some(_) => Err(io::Error::new(io::ErrorKind::Unsupported, "this needs Linux")),
        }
    }
}

pub(super) struct Listener(Vec<tokio::net::UnixListener>);

/// Binds this process's socket `name`. The result must be awaited in the runtime that serves it.
pub(super) fn bind(name: &str) -> io::Result<impl Future<Output = io::Result<Listener>> + use<>> {
    let bind = |process: Process| {
        let listener = UnixListener::bind_addr(&process.address(name)?)?;
        listener.set_nonblocking(true).map(|()| listener)
    };
    let own = Process::own();
    let mut listeners = vec![bind(own)?];
    listeners.extend(bind(Process { namespace: None, ..own }).ok());

    Ok(async { listeners.into_iter().map(tokio::net::UnixListener::from_std).collect::<io::Result<_>>().map(Listener) })
}

impl Listener {
    /// The next caller that is root or this process's user, with its user id.
    pub async fn accept(&self) -> (UnixStream, u32) {
        loop {
            let accepted = std::future::poll_fn(|context| {
                self.0
                    .iter()
                    .map(|listener| listener.poll_accept(context))
                    .find(Poll::is_ready)
                    .unwrap_or(Poll::Pending)
            });
            match accepted.await.and_then(|(socket, _)| Ok((socket.peer_cred()?.uid(), socket))) {
                Ok((user, socket)) if user == 0 || user == rustix::process::geteuid().as_raw() => {
                    return (socket, user);
                }
                Ok(_) => {}
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }
}

/// Connects to the socket `name` of a server, and has the kernel confirm who listens there. It needs a runtime.
pub(super) fn connect(server: Process, name: &str) -> io::Result<UnixStream> {
    let attempt = |process: Process, is_server: &dyn Fn(u32) -> bool| {
        let socket = std::os::unix::net::UnixStream::connect_addr(&process.address(name)?)?;
        socket.set_nonblocking(true)?;
        let socket = UnixStream::from_std(socket)?;
        match socket.peer_cred()?.pid().and_then(|pid| u32::try_from(pid).ok()).is_some_and(is_server) {
            true => Ok(socket),
            false => Err(io::Error::other("another process has its socket")),
        }
    };

    let namespace = platform::own_pid_namespace();
    if server.namespace.is_some_and(|theirs| Some(theirs) != namespace) {
        // The kernel gives the id 0 for a process that is not visible from this namespace.
        return attempt(server, &|pid| pid == 0 || Process::behind(pid) == Some(server));
    }

    let is_server = |pid| pid == server.pid;
    let mut names = [Some(Process { namespace, ..server }), Process::behind(server.pid)].into_iter().flatten();
    let connected = names.find_map(|process| attempt(process, &is_server).ok());
    connected.map_or_else(|| attempt(Process { namespace: None, ..server }, &is_server), Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn short_name(name: &str) -> SocketAddr {
        Process { namespace: None, ..Process::own() }.address(name).unwrap()
    }

    #[tokio::test]
    async fn both_ends_work_with_the_name_of_release_1_2_0() {
        if Process::own().namespace.is_none() {
            return eprintln!("skipped: this needs Linux");
        }
        let listener = bind("new-server").unwrap().await.unwrap();
        let _caller = std::os::unix::net::UnixStream::connect_addr(&short_name("new-server")).unwrap();
        assert_eq!(listener.accept().await.1, rustix::process::geteuid().as_raw());

        let _old_server = UnixListener::bind_addr(&short_name("old-server")).unwrap();
        connect(Process { namespace: None, ..Process::own() }, "old-server").unwrap();
    }

    #[tokio::test]
    async fn a_server_is_reached_although_another_container_has_the_short_name() {
        if Process::own().namespace.is_none() {
            return eprintln!("skipped: this needs Linux");
        }
        let _other = UnixListener::bind_addr(&short_name("shared")).unwrap();
        let listener = bind("shared").unwrap().await.unwrap();

        let _caller = connect(Process { namespace: None, ..Process::own() }, "shared").unwrap();
        tokio::time::timeout(Duration::from_secs(60), listener.accept()).await.unwrap();
    }
}
