//! Connections beyond `maxClientCnxns` or `maxCnxns`. They get a moment to send a four-letter word, so that an operator
//! can inspect a server whose connections have leaked. Must not depend on a reactor.

use crate::server::tls::TlsSession;
use crate::telemetry::admin::four_letter::is_word;
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// How long such a connection may take for its TLS handshake, and for its word.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);
/// Enough for a four-letter word, its argument and a line end.
const INPUT_BYTES_MAX: usize = 256;

/// The first input of a connection, if it arrives in time and starts with a four-letter word.
pub(super) async fn read_word(stream: &TcpStream, mut tls_session: Option<&mut TlsSession>) -> Option<Vec<u8>> {
    let read = async {
        let (mut input, mut length) = ([0; INPUT_BYTES_MAX], 0);
        loop {
            if let Some(word) = input[..length].first_chunk() {
                return is_word(*word).then(|| input[..length].to_vec());
            }
            let received = match &mut tls_session {
                Some(tls_session) => tls_session.receive(stream, &mut input[length..]),
                None => stream.try_read(&mut input[length..]),
            };
            match received {
                Ok(count @ 1..) => length += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => stream.readable().await.ok()?,
                _ => return None,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, read).await.ok()?
}
