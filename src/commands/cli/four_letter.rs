//! `oxkeeper 4lw`: asks a server one of the four-letter words and prints the answer
//! (`org.apache.zookeeper.client.FourLetterWordMain`). zkServer.sh and health checks use it, which so need no netcat.

use crate::config::SystemProperties;
use crate::security::tls::Dialler;
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

/// What is printed when the words make no sense.
const USAGE: &str = "Usage: oxkeeper 4lw <host> <port> <command> [secure: true|false]";
/// How long each step may take, as in the original.
const PATIENCE: Duration = Duration::from_secs(5);
/// The longest answer: a dump of very many watches.
const ANSWER_MAX: u64 = 1 << 30;

/// Asks, and returns the exit code. `variable` looks a variable of the environment up.
pub fn run(words: impl IntoIterator<Item = String>, variable: impl Fn(&str) -> Option<String>) -> u8 {
    let words: Vec<_> = words.into_iter().collect();
    let complain = |what: &str, code| {
        let _ = writeln!(std::io::stderr(), "{what}");
        code
    };
    let (host, port, word, secure) = match words.as_slice() {
        [host, port, word] => (host, port, word, "false"),
        [host, port, word, secure] if secure == "true" || secure == "false" => (host, port, word, secure.as_str()),
        _ => return complain(USAGE, 2),
    };
    let Ok(port) = port.parse() else { return complain(&format!("{port} is not a valid port number"), 2) };
    let tls = match secure {
        "true" => match Dialler::of(&properties(variable)) {
            Ok(tls) => Some(tls.for_words()),
            Err(why) => return complain(&why, 2),
        },
        _ => None,
    };
    let mut out = crate::commands::terminal::stdout();
    match ask(host, port, word, tls.as_ref()).and_then(|answer| out.write_all(&answer)).and_then(|()| out.flush()) {
        Ok(()) => 0,
        Err(error) => complain(&format!("{host}:{port}: {error}"), 1),
    }
}

/// The system properties of a program that asks servers, from the variables that the original reads.
pub fn properties(variable: impl Fn(&str) -> Option<String>) -> SystemProperties {
    SystemProperties::collect([], "CLIENT_JVMFLAGS", variable).0
}

/// One question, to the first address of the host that answers. IPv6 addresses may stand in brackets.
pub fn ask(host: &str, port: u16, word: &str, tls: Option<&Dialler>) -> std::io::Result<Vec<u8>> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let tls = tls.map(|tls| tls.to(host));
    let mut last = std::io::Error::other("the host name resolves to no address");
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, PATIENCE).and_then(|stream| patient(stream, word, tls.as_ref())) {
            Ok(answer) => return Ok(answer),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn patient(stream: TcpStream, word: &str, tls: Option<&Dialler>) -> std::io::Result<Vec<u8>> {
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    match tls {
        None => converse(stream, word),
        Some(tls) => converse(tls.lock_blocking(stream)?, word),
    }
}

fn converse(mut stream: impl Read + Write, word: &str) -> std::io::Result<Vec<u8>> {
    stream.write_all(word.as_bytes())?;
    let mut answer = Vec::new();
    stream.take(ANSWER_MAX).read_to_end(&mut answer)?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_sent_and_the_answer_is_read_to_its_end() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = server.local_addr().unwrap().port();
        let told = std::thread::spawn(move || {
            let (mut stream, _) = server.accept().unwrap();
            let mut word = [0; 4];
            stream.read_exact(&mut word).unwrap();
            stream.write_all(b"Mode: standalone\n").unwrap();
            word
        });
        // In brackets, as zoo.cfg may have IPv6 addresses, which not every machine has.
        assert_eq!(ask("[127.0.0.1]", port, "srvr", None).unwrap(), b"Mode: standalone\n");
        assert_eq!(&told.join().unwrap(), b"srvr");
        assert_eq!(run(["127.0.0.1".to_owned()], |_| None), 2);
    }
}
