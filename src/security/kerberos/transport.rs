//! Sends one request over UDP or TCP and waits for its reply, for KDCs and name servers. Must not depend on either
//! protocol.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

/// The longest reply. A ticket of Active Directory lists every group of its owner.
const REPLY_MAX: usize = 1 << 17;

fn timed_out(timeout: Duration) -> io::Error {
    io::Error::new(ErrorKind::TimedOut, format!("no response within {timeout:?}"))
}

pub(super) fn over_udp(address: SocketAddr, request: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.send(request)?;
    let mut reply = vec![0; u16::MAX.into()];
    let is_late = |error: &io::Error| error.kind() == ErrorKind::WouldBlock;
    let length = socket.recv(&mut reply).map_err(|error| if is_late(&error) { timed_out(timeout) } else { error })?;
    reply.truncate(length);
    Ok(reply)
}

/// Each message follows its length, which takes `PREFIX` bytes. The timeout covers the whole exchange.
pub(super) fn over_tcp<const PREFIX: usize>(
    address: SocketAddr,
    request: &[u8],
    timeout: Duration,
) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + timeout;
    let mut socket = TcpStream::connect_timeout(&address, timeout)?;
    socket.set_write_timeout(Some(timeout))?;
    socket.write_all(&[&(request.len() as u64).to_be_bytes()[8 - PREFIX..], request].concat())?;
    let (mut reply, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        if let Some((prefix, rest)) = reply.split_first_chunk::<PREFIX>() {
            match prefix.iter().fold(0, |length, byte: &u8| length << 8 | usize::from(*byte)) {
                length if length > REPLY_MAX => return Err(io::Error::other("the reply is too long")),
                length if rest.len() >= length => return Ok(rest[..length].to_vec()),
                _ => {}
            }
        }
        let left = Some(deadline.saturating_duration_since(Instant::now())).filter(|left| !left.is_zero());
        socket.set_read_timeout(Some(left.ok_or_else(|| timed_out(timeout))?))?;
        match socket.read(&mut chunk) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => reply.extend_from_slice(&chunk[..count]),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
}
