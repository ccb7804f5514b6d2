//! Fetches CRLs and OCSP responses, bounded in time and size, and caches the results. Must not depend on their formats.

use hyper::Uri;
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// How long one download may take, with its redirects.
const TIMEOUT: Duration = Duration::from_secs(4);
const REDIRECTS_MAX: usize = 3;
const HEADERS_MAX: usize = 64;
/// How long a result is reused. Java's `URICertStore` keeps a CRL equally long.
const SUCCESS_LIFETIME: Duration = Duration::from_secs(30);
const FAILURE_LIFETIME: Duration = Duration::from_secs(5);
const ENTRIES_MAX: usize = 4096;
/// Handshakes that may wait for the downloads of one cache. More fail at once, so that threads remain for the others.
const WAITING_MAX: usize = 200;

/// The content at an `http:` or `file:` URL. An OCSP request is sent with POST.
pub(super) fn get(url: &str, ocsp_request: Option<&[u8]>, bytes_max: usize) -> io::Result<Vec<u8>> {
    if let Some(path) = url.strip_prefix("file:").map(|path| path.trim_start_matches("//localhost")) {
        return match std::fs::metadata(path)? {
            file if file.is_file() && file.len() <= bytes_max as u64 => std::fs::read(path),
            _ => Err(io::Error::other(format!("it is not a regular file of at most {bytes_max} bytes"))),
        };
    }
    let (mut url, deadline) = (url.to_owned(), Instant::now() + TIMEOUT);
    for _ in 0..=REDIRECTS_MAX {
        let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some("http"));
        let uri = uri.ok_or_else(|| io::Error::other("only http: and file: URLs are supported"))?;
        let bytes = exchange(&uri, ocsp_request, bytes_max, deadline)?;
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        let Ok(httparse::Status::Complete(body)) = response.parse(&bytes) else {
            return Err(io::Error::other("the response is not HTTP"));
        };
        let location = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case("location"));
        url = match (response.code.unwrap_or(0), location.map(|header| String::from_utf8_lossy(header.value))) {
            (200, _) => return Ok(bytes[body..].to_vec()),
            (300..400, Some(path)) if path.starts_with('/') => format!("http://{}{path}", authority(&uri)),
            (300..400, Some(url)) => url.into_owned(),
            (code, _) => return Err(io::Error::other(format!("HTTP status {code}"))),
        };
    }
    Err(io::Error::other("too many redirects"))
}

fn authority(uri: &Uri) -> &str {
    uri.authority().map_or("", |authority| authority.as_str())
}

/// One request of HTTP 1.0, whose response is not chunked and ends with the connection.
fn exchange(uri: &Uri, ocsp_request: Option<&[u8]>, bytes_max: usize, deadline: Instant) -> io::Result<Vec<u8>> {
    let timed_out = || io::Error::other(format!("no complete response within {} s", TIMEOUT.as_secs()));
    let left = || deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero()).ok_or_else(timed_out);
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let mut socket = Err(io::Error::other("the host has no address"));
    for address in (host, uri.port_u16().unwrap_or(80)).to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, left()? / 2));
    }
    let mut socket = socket?;
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let line = format!("{}{query} HTTP/1.0\r\nHost: {}\r\n", uri.path(), authority(uri));
    let head = match ocsp_request.map(<[u8]>::len) {
        Some(length) => {
            format!("POST {line}Content-Type: application/ocsp-request\r\nContent-Length: {length}\r\n\r\n")
        }
        None => format!("GET {line}\r\n"),
    };
    socket.set_write_timeout(Some(left()?))?;
    socket.write_all(&[head.as_bytes(), ocsp_request.unwrap_or_default()].concat())?;
    let (mut bytes, mut buffer) = (Vec::new(), [0; 16 << 10]);
    while bytes.len() <= bytes_max {
        socket.set_read_timeout(Some(left()?))?;
        match socket.read(&mut buffer) {
            Ok(0) => return Ok(bytes),
            Ok(count) => bytes.extend_from_slice(&buffer[..count]),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::Error::other(format!("the response is larger than {bytes_max} bytes")))
}

/// The cache key: a URL, and the OCSP request or the CRL's issuer.
type Request = (String, Vec<u8>);
/// A result and the time at which it expires.
type Slot<T> = Arc<OnceLock<(Result<T, String>, Instant)>>;

/// Results by URL and request. Threads that need the same result share one download.
pub(super) struct Cache<T> {
    slots: Mutex<HashMap<Request, Slot<T>>>,
    waiting: AtomicUsize,
}

impl<T: Clone> Cache<T> {
    pub fn new() -> Self {
        Cache { slots: Mutex::default(), waiting: AtomicUsize::new(0) }
    }

    pub fn get(&self, url: &str, request: &[u8], fetch: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
        let slot = {
            let (mut slots, now) = (self.slots.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
            // An empty slot without other owners was left by a thread that exceeded `WAITING_MAX`.
            slots.retain(|_, slot| slot.get().map_or(Arc::strong_count(slot) > 1, |(_, expires)| now < *expires));
            if slots.len() >= ENTRIES_MAX {
                slots.clear();
            }
            slots.entry((url.to_owned(), request.to_vec())).or_default().clone()
        };
        if let Some((result, _)) = slot.get() {
            return result.clone();
        }
        let fetch = || {
            let result = fetch();
            let lifetime = if result.is_ok() { SUCCESS_LIFETIME } else { FAILURE_LIFETIME };
            (result, Instant::now() + lifetime)
        };
        let result = match self.waiting.fetch_add(1, Ordering::Relaxed) < WAITING_MAX {
            true => slot.get_or_init(fetch).0.clone(),
            false => Err(format!("{WAITING_MAX} handshakes are waiting for downloads already")),
        };
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        result
    }
}
