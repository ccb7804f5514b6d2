//! Binds and connects sockets. Must not depend on a protocol.

use crate::os::platform;
use crate::os::resolver::is_link_local;
use crate::server::thread;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::time::Duration;

/// How much earlier an address is dialled than the next one.
const HEAD_START: Duration = Duration::from_millis(250);

/// A link-local address can be bound only together with its interface, which the configuration does not keep.
fn with_interface(address: SocketAddr) -> SocketAddr {
    let SocketAddr::V6(mut scoped) = address else { return address };
    if is_link_local(address.ip()) && scoped.scope_id() == 0 {
        scoped.set_scope_id(platform::interface_index(*scoped.ip()).unwrap_or(0));
    }
    scoped.into()
}

/// The wildcard addresses, in the order to try: IPv6, which also accepts IPv4, then IPv4 for hosts without IPv6.
pub(in crate::server) fn anywhere(port: u16) -> [SocketAddr; 2] {
    [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()]
}

/// Binds a socket, without listening yet. As in Java, `0.0.0.0` and `::` both mean all IPv4 and IPv6 addresses.
pub(in crate::server) fn socket_at(address: SocketAddr) -> io::Result<Socket> {
    bound_socket(address, true)
}

/// Keeps other processes from listening on a port. Connections are refused meanwhile.
pub(in crate::server) struct Reservation(Socket);

impl Reservation {
    /// Only a socket without `SO_REUSEADDR` excludes others, but the connections of an earlier server may prevent its bind.
    pub fn at(address: SocketAddr) -> io::Result<Reservation> {
        let socket = bound_socket(address, false).or_else(|_| socket_at(address))?;
        socket.set_reuse_address(false)?;
        Ok(Reservation(socket))
    }
}

impl Drop for Reservation {
    /// A child process that is just starting may still have a copy of the socket.
    fn drop(&mut self) {
        let _ = self.0.set_reuse_address(true);
    }
}

fn bound_socket(address: SocketAddr, reuses_address: bool) -> io::Result<Socket> {
    let open = |address: SocketAddr| {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_reuse_address(reuses_address)?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.bind(&address.into())?;
        Ok(socket)
    };
    if !address.ip().is_unspecified() {
        return open(with_interface(address));
    }
    let [all, of_ipv4] = anywhere(address.port());
    match open(all) {
        // A system without IPv6.
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => open(of_ipv4),
        opened => opened,
    }
}

/// The configured IP address of a listener, with the port that it is bound to.
pub(in crate::server) fn configured_address(listener: &TcpListener, written: IpAddr) -> io::Result<SocketAddr> {
    listener.local_addr().map(|bound| SocketAddr::new(written, bound.port()))
}

/// Opens a listener for a quorum, election or HTTP port.
pub(in crate::server) fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = socket_at(address)?;
    socket.listen(128)?;
    Ok(socket.into())
}

/// Connects to the first address that accepts. Each has a head start over the next.
pub(in crate::server) fn connect_to_any(found: Vec<SocketAddr>, timeout: Duration) -> io::Result<TcpStream> {
    if let [only] = found[..] {
        return TcpStream::connect_timeout(&only, timeout);
    }
    let mut error = io::Error::new(io::ErrorKind::NotFound, "its host name cannot be resolved");
    let (to, outcomes) = channel();
    let mut tried = 0;
    let mut waiting = found.into_iter();
    loop {
        match waiting.next() {
            Some(address) => {
                let to = to.clone();
                let dialing = thread("dial".into(), move || {
                    // Sending fails if another address has connected first.
                    let _ = to.send(TcpStream::connect_timeout(&address, timeout));
                });
                tried += usize::from(dialing.is_ok());
            }
            None if tried == 0 => return Err(error),
            None => {}
        }
        let pause = if waiting.len() > 0 { HEAD_START } else { timeout + HEAD_START };
        match outcomes.recv_timeout(pause) {
            Ok(Ok(socket)) => return Ok(socket),
            Ok(Err(refused)) => {
                tried -= 1;
                error = refused;
            }
            Err(_) if waiting.len() == 0 => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    #[test]
    fn of_several_addresses_one_that_answers_is_enough() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let there = listener.local_addr().unwrap();
        // A listener whose accept queue is full never answers.
        let full = TcpListener::bind("127.0.0.1:0").unwrap();
        socket2::SockRef::from(&full).listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = TcpStream::connect(silent).unwrap();
        for found in [vec![silent, free, there], vec![there, silent], vec![free, there], vec![there]] {
            let socket = connect_to_any(found, Duration::from_secs(5)).unwrap();
            assert_eq!(socket.peer_addr().unwrap(), there);
        }
        assert!(connect_to_any(vec![free, free], Duration::from_secs(5)).is_err());
        assert!(connect_to_any(Vec::new(), Duration::from_secs(5)).is_err());
    }

    #[test]
    fn the_wildcard_listener_accepts_ipv4() {
        let listener = anywhere(0).into_iter().find_map(|address| bind(address).ok()).unwrap();
        TcpStream::connect((HOME.ip(), listener.local_addr().unwrap().port())).unwrap();
    }
}
