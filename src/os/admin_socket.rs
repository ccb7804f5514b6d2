//! The local socket on which a server takes admin commands, as HTTP. As on the reload socket, the kernel identifies both
//! ends, and only root and the server's user are served.

use super::http_client::{self, Timeout};
use super::local_socket::{self, Process};
use hyper::{Request, Response};
use std::io;
use tokio::task::JoinSet;

const NAME: &str = "admin";
/// Further callers wait.
const CALLERS_MAX: usize = 16;

/// Binds the socket, and returns the task that passes each connection to `serve`, with the caller's user id.
pub(crate) fn listen<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(tokio::net::UnixStream, u32) -> F,
) -> io::Result<impl Future<Output = io::Result<()>>> {
    let listener = local_socket::bind(NAME)?;

    Ok(async move {
        let listener = listener.await?;
        let mut callers = JoinSet::new();
        loop {
            if callers.len() >= CALLERS_MAX {
                callers.join_next().await;
            }
            let (socket, user) = listener.accept().await;
            callers.spawn(serve(socket, user));
        }
    })
}

/// Sends a request to a server.
pub(crate) fn send(
    server: Process,
    request: Request<Vec<u8>>,
    timeout: Timeout,
    bytes_max: usize,
) -> io::Result<Response<Vec<u8>>> {
    let exchange =
        async { http_client::exchange(local_socket::connect(server, NAME)?, request, timeout, bytes_max).await };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(exchange)
}
