//! Socket options and addresses.

use socket2::Socket;
use std::ffi::{OsStr, c_int};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

pub const INHERITS_LISTENER_OPTIONS: bool = false;
pub const SEND_HONOURS_DONTWAIT: bool = false;

// From <netinet/tcp.h>.
const TCP_RXT_CONNDROPTIME: c_int = 0x80;
const TCP_NOTSENT_LOWAT: c_int = 0x201;
const INTERRUPT_TIMEOUT: Duration = Duration::from_millis(100);

pub fn limit_unsent(socket: &Socket, bytes: u32) -> io::Result<()> {
    set_tcp_option(socket, TCP_NOTSENT_LOWAT, bytes.into())
}

pub fn limit_unacknowledged(socket: &Socket, timeout: Duration) -> io::Result<()> {
    set_tcp_option(socket, TCP_RXT_CONNDROPTIME, timeout.as_secs().max(1))
}

#[expect(unsafe_code)]
fn set_tcp_option(socket: &Socket, option: c_int, value: u64) -> io::Result<()> {
    let (value, size) = (c_int::try_from(value).unwrap_or(c_int::MAX), size_of::<c_int>() as libc::socklen_t);
    // SAFETY: the descriptor is open, and the kernel reads `size` bytes of `value` during the call.
    match unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, option, (&raw const value).cast(), size) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// A listener cannot be shut down, so a connection wakes the thread.
pub fn interrupt_accept(listener: &TcpListener) {
    let Ok(mut address) = listener.local_addr() else { return };
    if address.ip().is_unspecified() {
        // The server's wildcard listeners all accept IPv4.
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let _ = TcpStream::connect_timeout(&address, INTERRUPT_TIMEOUT);
}

pub fn interface_index(address: Ipv6Addr) -> Option<u32> {
    nix::ifaddrs::getifaddrs().ok()?.find_map(|interface| {
        let own = *interface.address?.as_sockaddr_in6()?;
        (own.ip() == address).then(|| own.scope_id())
    })
}

pub fn unix_address(name: &OsStr) -> io::Result<SocketAddr> {
    SocketAddr::from_pathname(name)
}
