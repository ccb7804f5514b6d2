//! Where the admin server listens.

use super::Bound;
use crate::server::net::addresses::{bind as listen, look_up, place_of};
use std::io;
use std::net::SocketAddr;

/// The port could not be had.
#[derive(Debug, thiserror::Error)]
#[error("the admin server cannot listen on {host}:{port}: {error}")]
pub struct Refused {
    host: String,
    port: u16,
    error: io::Error,
}

/// Listens at the first address of `host` that can be had; port 0 takes any.
pub fn bind(host: &str, port: u16) -> Result<Bound, Refused> {
    let open = |address: SocketAddr| -> io::Result<Bound> {
        let listener = listen(address)?;
        listener.set_nonblocking(true)?;
        let address = place_of(&listener, address.ip())?;
        Ok((listener, address))
    };
    let mut failure = io::Error::other("cannot resolve the host name");
    for address in look_up(host, port) {
        match open(address) {
            Ok(bound) => return Ok(bound),
            Err(error) => failure = error,
        }
    }
    Err(Refused { host: host.to_owned(), port, error: failure })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_where_java_has_it() {
        assert_eq!(bind("localhost", 0).unwrap().1.ip().to_string(), "127.0.0.1");
        assert!(
            bind("nobody.invalid", 0)
                .unwrap_err()
                .to_string()
                .ends_with("nobody.invalid:0: cannot resolve the host name")
        );
    }
}
