//! The local socket through which `oxkeeper reload --pid` reaches a server. The kernel identifies both ends, so a service
//! manager needs neither the admin port nor a password. Unlike a signal, it returns the result.

use super::platform;
use crate::config::ReloadMode;
use std::io;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// How long a caller may take to send its one byte, and to read the response.
const CALLER_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: u64 = 16 << 20;
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Dry runs have their own address, because release 1.1.0 takes any request for a real reload.
fn address(pid: u32, is_dry_run: bool) -> io::Result<SocketAddr> {
    named_address(pid, if is_dry_run { "dry-run" } else { "reload" })
}

/// An abstract address, which leaves no file behind.
pub(super) fn named_address(pid: u32, name: &str) -> io::Result<SocketAddr> {
    let address = platform::unix_address(format!("@oxkeeper/{pid}/{name}").as_ref())?;
    match address.as_pathname() {
        None => Ok(address),
        Some(_) => Err(io::Error::new(io::ErrorKind::Unsupported, "this needs Linux")),
    }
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
    let listener = UnixListener::bind_addr(&address(std::process::id(), is_dry_run)?)?;
    listener.set_nonblocking(true)?;

    Ok(async move {
        let listener = tokio::net::UnixListener::from_std(listener)?;
        loop {
            match listener.accept().await {
                // The caller reports a failed exchange.
                Ok((caller, _)) => drop(answer(caller, &reload).await),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    })
}

async fn answer(mut caller: tokio::net::UnixStream, reload: &impl Fn(u32, bool) -> String) -> io::Result<()> {
    let user = caller.peer_cred()?.uid();
    if user != 0 && user != rustix::process::geteuid().as_raw() {
        return Ok(());
    }

    let is_forced = timeout(CALLER_TIMEOUT, caller.read_u8()).await?? == 1;
    let response = reload(user, is_forced);
    timeout(CALLER_TIMEOUT, caller.write_all(response.as_bytes())).await?
}

/// Asks the server with this process id to reload, and returns its response.
pub(crate) fn request(pid: u32, ReloadMode { is_forced, is_dry_run }: ReloadMode) -> io::Result<String> {
    let server = UnixStream::connect_addr(&address(pid, is_dry_run)?)?;
    server.set_nonblocking(true)?;

    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut server = tokio::net::UnixStream::from_std(server)?;
        if server.peer_cred()?.pid() != i32::try_from(pid).ok() {
            return Err(io::Error::other("another process has its socket"));
        }

        server.write_u8(is_forced.into()).await?;
        let mut response = String::new();
        timeout(RESPONSE_TIMEOUT, server.take(RESPONSE_BYTES_MAX).read_to_string(&mut response)).await??;
        Ok(response)
    })
}
