//! Sends a four-letter word and reads the response, for the survey and for `oxkeeper 4lw`. Must not depend on any word.

use crate::security::tls::Dialler;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub(crate) struct Response {
    pub bytes: Vec<u8>,
    /// An error if the response has ended neither with an orderly close nor at the size limit.
    pub end: io::Result<()>,
}

trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

/// `timeout` is called before the request, and again before each read.
pub(crate) fn exchange(
    socket: TcpStream,
    tls: Option<&Dialler>,
    request: &[u8],
    bytes_max: usize,
    timeout: impl Fn() -> io::Result<Duration>,
) -> io::Result<Response> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout()?))?;
    socket.set_write_timeout(Some(timeout()?))?;
    let timer = socket.try_clone()?;

    let mut stream: Box<dyn Stream> = match tls {
        None => Box::new(socket),
        Some(tls) => Box::new(tls.lock_blocking(socket)?),
    };
    stream.write_all(request)?;

    let mut bytes = Vec::new();
    let mut buffer = [0; 8192];
    while bytes.len() < bytes_max {
        // This may fail once the server has closed the connection, and the read then returns at once.
        let _ = timer.set_read_timeout(Some(timeout()?));
        match stream.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => bytes.extend_from_slice(&buffer[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Ok(Response { bytes, end: Err(error) }),
        }
    }
    Ok(Response { bytes, end: Ok(()) })
}
