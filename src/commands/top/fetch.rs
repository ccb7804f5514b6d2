//! Fetches a sample from a server, with the four-letter word `otop` or from its admin server.

use crate::commands::cli::four_letter;
use crate::commands::http::{AdminUrl, Request};
use crate::security::tls::Dialler;
use crate::telemetry::admin::top::Top;
use crate::wire::printable;
use std::io;
use std::time::Duration;

/// The timeout for the admin server.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why a sample could not be fetched.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// The server cannot be reached.
    #[error("{server}: {error}")]
    Connection { server: String, error: io::Error },
    /// The response is not a sample, for example because the server is not serving or `otop` is not whitelisted.
    #[error("unexpected response from {server}: {text}")]
    Answer {
        server: String,
        /// The start of the response.
        text: String,
    },
}

/// Fetches a sample with the four-letter word `otop`.
pub fn word(server: &str, tls: Option<&Dialler>) -> Result<Top, AskError> {
    let connection = |error| AskError::Connection { server: server.into(), error };
    let address = server.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = address.unwrap_or((server, 2181));
    let answer = four_letter::ask(host, port, "otop", tls).map_err(connection)?;
    if answer.is_empty() {
        let text = "empty; the server may not support the four-letter word otop, which only Oxkeeper has".into();
        return Err(AskError::Answer { server: server.into(), text });
    }
    parse(server, &answer)
}

/// Fetches a sample with the admin command `top`. `authorization` is the value of the HTTP header.
pub fn admin(server: &str, authorization: Option<&str>, tls: Option<&Dialler>) -> Result<Top, AskError> {
    let request = Request { method: "GET", command: "top", authorization, tls, timeout: TIMEOUT };
    let sent = AdminUrl::parse(server).send(&request);
    match sent.map_err(|error| AskError::Connection { server: server.into(), error })? {
        response if response.status == 200 => parse(server, response.body()),
        response => Err(AskError::Answer { server: server.into(), text: beginning(&response.whole) }),
    }
}

fn parse(server: &str, answer: &[u8]) -> Result<Top, AskError> {
    serde_json::from_slice(answer).map_err(|_| AskError::Answer { server: server.into(), text: beginning(answer) })
}

fn beginning(answer: &[u8]) -> String {
    let text = String::from_utf8_lossy(&answer[..answer.len().min(200)]).into_owned();
    printable::escape(text.lines().next().unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    /// Starts a server that reads one request, sends a fixed response and disconnects. Returns its address.
    fn answering(answer: &'static [u8]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let _ = stream.read(&mut [0; 512]);
            let _ = stream.write_all(answer);
        });
        address
    }

    #[test]
    fn credentials_are_sent_to_the_admin_server() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let asking = std::thread::spawn(move || admin(&address, Some("digest bob:secret"), None).is_ok());
        let lines = io::BufRead::lines(io::BufReader::new(listener.accept().unwrap().0)).map(Result::unwrap);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head.contains(&"Authorization: digest bob:secret".to_owned()), "{head:?}");
        assert!(!asking.join().unwrap(), "the connection was closed without a response");
    }

    #[test]
    fn an_answer_that_is_no_datum_is_shown_as_it_is() {
        let refused = b"otop is not executed because it is not in the whitelist.\n";
        let error = word(&answering(refused), None).unwrap_err().to_string();
        assert!(error.ends_with(": otop is not executed because it is not in the whitelist."), "{error}");
        let error = word(&answering(b""), None).unwrap_err().to_string();
        assert!(error.contains("only Oxkeeper has"), "{error}");
        let error = admin(&answering(b"HTTP/1.1 404 Not Found\r\n\r\n{}"), None, None).unwrap_err().to_string();
        assert!(error.ends_with(": HTTP/1.1 404 Not Found"), "{error}");
        let error = admin(&answering(b"HTTP/1.1 200 OK\r\n\r\n{\"error\": null}"), None, None).unwrap_err().to_string();
        assert!(error.ends_with(": {\"error\": null}"), "{error}");
        assert!(matches!(word("127.0.0.1:1", None), Err(AskError::Connection { .. })));
    }
}
