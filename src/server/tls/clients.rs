//! TLS on a client connection: the handshake, and encryption over a non-blocking socket. Must not depend on a listener
//! or a reactor.

use crate::security::tls::rfc2253;
use rustls::pki_types::CertificateDer;
use rustls::{ServerConfig, ServerConnection};
use std::io::{self, Read, Write};
use std::sync::Arc;
use tokio::net::TcpStream;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

/// The TLS state of a connection whose handshake is done.
pub struct TlsSession {
    connection: Box<ServerConnection>,
    /// The name in the client's certificate.
    pub name: Option<String>,
}

/// Adapts a socket to non-blocking `Read` and `Write`.
struct NonBlocking<'a>(&'a TcpStream);

impl Read for NonBlocking<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The length of a TLS record header: content type, version and payload length.
const RECORD_HEAD: usize = 5;

/// A reader that never reads beyond the end of a TLS record. The first request may directly follow the handshake. It
/// must stay in the socket, because the reactor waits for the socket to become readable.
struct Records<'a> {
    stream: &'a TcpStream,
    head: Vec<u8>,
    /// Unread payload bytes of the current record.
    left: usize,
}

impl Read for Records<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let in_head = self.left == 0;
        let wanted = if in_head { RECORD_HEAD - self.head.len() } else { self.left }.min(buffer.len());
        let count = self.stream.try_read(&mut buffer[..wanted])?;
        if !in_head {
            self.left -= count;
            return Ok(count);
        }
        self.head.extend_from_slice(&buffer[..count]);
        if let [_, _, _, high, low] = self.head[..] {
            self.left = usize::from(high) << 8 | usize::from(low);
            self.head.clear();
        }
        Ok(count)
    }
}

impl TlsSession {
    /// The chain that the client has presented.
    pub fn certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.connection.peer_certificates()
    }

    /// Encrypts as much of `bytes` as the TLS buffer holds, and writes without blocking. Returns the number of
    /// plaintext bytes consumed.
    pub fn send(&mut self, stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
        let mut taken = 0;
        loop {
            taken += self.connection.writer().write(&bytes[taken..])?;
            if !self.connection.wants_write() {
                return Ok(taken);
            }
            match self.connection.write_tls(&mut NonBlocking(stream)) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(taken),
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether encrypted bytes wait for the socket.
    pub fn is_blocked(&self) -> bool {
        self.connection.wants_write()
    }

    /// Reads and decrypts; returns 0 at the end of the connection. `buffer` must have room for several records, so that
    /// no plaintext stays buffered here and the socket's readiness shows whether there is more input.
    pub fn receive(&mut self, stream: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.connection.reader().read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // Many clients disconnect without a close_notify.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            if self.connection.read_tls(&mut NonBlocking(stream))? == 0 {
                return Ok(0);
            }
            if let Err(error) = self.connection.process_new_packets() {
                // Send the TLS alert.
                let _ = self.connection.write_tls(&mut NonBlocking(stream));
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
        }
    }

    /// Sends close_notify, without blocking.
    pub fn close(&mut self, stream: &TcpStream) {
        self.connection.send_close_notify();
        while self.connection.wants_write() && self.connection.write_tls(&mut NonBlocking(stream)).is_ok() {}
    }
}

/// The handshake of one connection. If its verifier `may_block` on a download, that happens on another thread.
pub async fn accept_handshake(
    socket: &TcpStream,
    context: Arc<ServerConfig>,
    may_block: bool,
) -> io::Result<TlsSession> {
    let invalid = |error: rustls::Error| io::Error::new(io::ErrorKind::InvalidData, error);
    let mut connection = Box::new(ServerConnection::new(context).map_err(invalid)?);
    let mut records = Records { stream: socket, head: Vec::with_capacity(RECORD_HEAD), left: 0 };
    loop {
        // Write even after the client's last handshake message: a TLS 1.2 client waits for the server's Finished.
        while connection.wants_write() {
            socket.writable().await?;
            match connection.write_tls(&mut NonBlocking(socket)) {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
        }
        if !connection.is_handshaking() {
            break;
        }
        socket.readable().await?;
        match connection.read_tls(&mut records) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error),
        }
        let process = move || (connection.process_new_packets(), connection);
        let processed;
        (processed, connection) = if may_block { tokio::task::spawn_blocking(process).await? } else { process() };
        if let Err(error) = processed {
            // Send the TLS alert.
            let _ = connection.write_tls(&mut NonBlocking(socket));
            return Err(invalid(error));
        }
    }
    let name = match connection.peer_certificates().and_then(<[_]>::first) {
        None => None,
        Some(certificate) => {
            let (_, certificate) = X509Certificate::from_der(certificate).map_err(io::Error::other)?;
            Some(rfc2253(certificate.subject()))
        }
    };
    Ok(TlsSession { connection, name })
}
