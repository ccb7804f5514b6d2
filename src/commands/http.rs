//! One request to an admin server, over HTTP or HTTPS. Must not depend on the server's modules.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::security::tls::Dialler;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// The base URL of an admin server's commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdminUrl {
    pub is_https: bool,
    /// `host:port`.
    pub server: String,
    /// `admin.commandURL`, without a slash at its end.
    pub path: String,
}

pub(crate) struct Request<'a> {
    pub method: &'a str,
    /// The command's name, and its query if it has one.
    pub command: &'a str,
    /// The value of the header `Authorization`.
    pub authorization: Option<&'a str>,
    /// Required for HTTPS.
    pub tls: Option<&'a Dialler>,
    pub timeout: Duration,
}

pub(crate) struct Response {
    /// 0 if the response is not HTTP.
    pub status: u16,
    /// With the status line and the headers.
    pub whole: Vec<u8>,
}

impl Response {
    pub(crate) fn body(&self) -> &[u8] {
        let end = self.whole.windows(4).position(|window| window == b"\r\n\r\n");
        end.map_or(&[], |end| &self.whole[end + 4..])
    }
}

impl AdminUrl {
    /// `[http://|https://]host:port[/commandURL]`.
    pub(crate) fn parse(text: &str) -> AdminUrl {
        let rest = text.strip_prefix("https://").or(text.strip_prefix("http://")).unwrap_or(text).trim_end_matches('/');
        let (server, path) = rest.find('/').map_or((rest, "/commands"), |at| rest.split_at(at));
        AdminUrl { is_https: text.starts_with("https://"), server: server.into(), path: path.into() }
    }

    /// HTTP/1.0: the response ends with the connection.
    pub(crate) fn send(&self, request: &Request<'_>) -> io::Result<Response> {
        let socket = self.connect()?;
        socket.set_read_timeout(Some(request.timeout))?;
        socket.set_write_timeout(Some(request.timeout))?;
        // On its own machine, the server rejects most host names, to prevent DNS rebinding.
        let peer = socket.peer_addr()?;
        let host = if peer.ip().is_loopback() { peer.to_string() } else { self.server.clone() };
        let authorization = request.authorization.map(|value| format!("Authorization: {}\r\n", value.trim()));
        let head = format!(
            "{} {}/{} HTTP/1.0\r\nHost: {host}\r\n{}Content-Length: 0\r\nConnection: close\r\n\r\n",
            request.method,
            self.path,
            request.command,
            authorization.unwrap_or_default()
        );
        let whole = match (self.is_https, request.tls) {
            (false, _) => exchange(socket, &head),
            (true, None) => Err(io::Error::other("HTTPS needs zookeeper.ssl.trustStore.location in CLIENT_JVMFLAGS")),
            (true, Some(tls)) => {
                let name = self.server.rsplit_once(':').map_or("", |(name, _)| name).trim_matches(['[', ']']);
                exchange(tls.to(name).lock_blocking(socket)?, &head)
            }
        }?;
        let status = whole.strip_prefix(b"HTTP/1.").and_then(|rest| str::from_utf8(rest.get(2..5)?).ok()?.parse().ok());
        Ok(Response { status: status.unwrap_or(0), whole })
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let mut failure = io::Error::other("the host name has no address");
        for address in self.server.to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
                Ok(socket) => return Ok(socket),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

fn exchange(mut stream: impl Read + Write, head: &str) -> io::Result<Vec<u8>> {
    stream.write_all(head.as_bytes())?;
    let mut response = Vec::new();
    match stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response) {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
        _ => Ok(response),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_and_the_path_are_optional() {
        let url = |is_https, path: &str| AdminUrl { is_https, server: "zk1:8080".into(), path: path.into() };
        assert_eq!(AdminUrl::parse("zk1:8080"), url(false, "/commands"));
        assert_eq!(AdminUrl::parse("http://zk1:8080/"), url(false, "/commands"));
        assert_eq!(AdminUrl::parse("https://zk1:8080/zk/admin/"), url(true, "/zk/admin"));
    }
}
