//! The local socket through which `oxkeeper reload --pid` reaches a server. The kernel identifies both ends, so a service
//! manager needs neither the admin port nor a password. Unlike a signal, it returns the result.

use super::local_socket::{self, Process};
use crate::config::ReloadMode;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// How long a caller may take to send its one byte, and to read the response.
const CALLER_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// Dry runs have their own socket, because release 1.1.0 takes any request for a real reload.
fn name(is_dry_run: bool) -> &'static str {
    if is_dry_run { "dry-run" } else { "reload" }
}

/// Binds the sockets, and returns the task that serves root and this process's user. `reload` gets the user id.
pub(crate) fn listen(
    reload: impl Fn(u32, ReloadMode) -> String + Clone,
) -> io::Result<impl Future<Output = io::Result<()>>> {
    let [real, dry] = [false, true].map(|is_dry_run| {
        let reload = reload.clone();
        listen_at(is_dry_run, move |user, is_forced| reload(user, ReloadMode { is_forced, is_dry_run }))
    });
    let real = real?;
    let dry = dry?;
    Ok(async move { tokio::try_join!(real, dry).map(drop) })
}

fn listen_at(
    is_dry_run: bool,
    reload: impl Fn(u32, bool) -> String,
) -> io::Result<impl Future<Output = io::Result<()>>> {
    let listener = local_socket::bind(name(is_dry_run))?;

    Ok(async move {
        let listener = listener.await?;
        loop {
            let (caller, user) = listener.accept().await;
            // The caller reports a failed exchange.
            drop(answer(caller, user, &reload).await);
        }
    })
}

async fn answer(
    mut caller: tokio::net::UnixStream,
    user: u32,
    reload: &impl Fn(u32, bool) -> String,
) -> io::Result<()> {
    let is_forced = timeout(CALLER_TIMEOUT, caller.read_u8()).await?? == 1;
    let response = reload(user, is_forced);
    timeout(CALLER_TIMEOUT, caller.write_all(response.as_bytes())).await?
}

/// Asks the server with this process id to reload, and returns its response.
pub(crate) fn request(pid: u32, ReloadMode { is_forced, is_dry_run }: ReloadMode) -> io::Result<String> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut server = local_socket::connect(Process { pid, namespace: None }, name(is_dry_run))?;
        server.write_u8(is_forced.into()).await?;
        let mut response = String::new();
        timeout(RESPONSE_TIMEOUT, server.take(RESPONSE_BYTES_MAX).read_to_string(&mut response)).await??;
        Ok(response)
    })
}
