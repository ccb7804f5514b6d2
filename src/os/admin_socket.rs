//! The local socket on which a server takes admin commands, as HTTP. As on the reload socket, the kernel identifies both
//! ends, and only root and the server's user are served.

use super::http_client::{self, Timeout};
use super::reload_socket::{ACCEPT_PAUSE, named_address};
use hyper::{Request, Response};
use std::io;
use std::os::unix::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

const NAME: &str = "admin";
/// Further callers wait.
const CALLERS_MAX: usize = 16;

fn may_call(caller: u32, server: u32) -> bool {
    caller == 0 || caller == server
}

/// Binds the socket, and returns the task that passes each connection to `serve`, with the caller's user id.
pub(crate) fn listen<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(tokio::net::UnixStream, u32) -> F,
) -> io::Result<impl Future<Output = io::Result<()>>> {
    let listener = UnixListener::bind_addr(&named_address(std::process::id(), NAME)?)?;
    listener.set_nonblocking(true)?;

    Ok(async move {
        let listener = tokio::net::UnixListener::from_std(listener)?;
        let mut callers = JoinSet::new();
        loop {
            if callers.len() >= CALLERS_MAX {
                callers.join_next().await;
            }
            match listener.accept().await.and_then(|(socket, _)| Ok((socket.peer_cred()?.uid(), socket))) {
                Ok((user, socket)) if may_call(user, rustix::process::geteuid().as_raw()) => {
                    _ = callers.spawn(serve(socket, user))
                }
                Ok(_) => {}
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    })
}

/// Sends a request to the server with this process id.
pub(crate) fn send(
    pid: u32,
    request: Request<Vec<u8>>,
    timeout: Timeout,
    bytes_max: usize,
) -> io::Result<Response<Vec<u8>>> {
    let socket = UnixStream::connect_addr(&named_address(pid, NAME)?)?;
    socket.set_nonblocking(true)?;

    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let socket = tokio::net::UnixStream::from_std(socket)?;
        let server = socket.peer_cred()?;
        if server.pid() != i32::try_from(pid).ok() {
            return Err(io::Error::other("another process has its socket"));
        }
        http_client::exchange(socket, request, timeout, bytes_max).await
    })
}
