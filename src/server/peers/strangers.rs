//! What somebody may cost who connects to a port between members and has not said yet who it is: few connections at once, and
//! one line in the log for each address and minute.

use crate::server::clients::limits::Callers;
use crate::server::locked;
use crate::server::log_limit::LogLimit;
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::{Arc, Mutex};

/// Handshakes at once. A member sends its own with the connection, so that the oldest is the likeliest to be no member's.
const HANDSHAKES_MAX: usize = 64;

/// Those of one port.
#[derive(Debug, Default)]
pub(in crate::server) struct Strangers {
    pending: Mutex<VecDeque<Arc<TcpStream>>>,
    remarks: LogLimit<Option<IpAddr>>,
}

/// The place of a stranger, free again when dropped.
#[derive(Debug)]
pub(in crate::server) struct Place<'a> {
    strangers: &'a Strangers,
    socket: Arc<TcpStream>,
}

impl Strangers {
    /// Whether one more may keep this socket. If not, the one that has taken longest makes room for who tries again.
    pub fn may_keep(&self, socket: &TcpStream) -> bool {
        if Callers::Members.may_keep(socket) {
            return true;
        }
        let from = socket.peer_addr().ok().map(|peer| peer.ip());
        if self.may_remark(from) {
            let why = "the remaining file descriptors are reserved for data files (raise ulimit -n or LimitNOFILE)";
            tracing::warn!(?from, "closing a connection on the quorum or election port: {why}");
        }
        if let Some(oldest) = locked(&self.pending).pop_front() {
            let _ = oldest.shutdown(Shutdown::Both);
        }
        false
    }

    /// A place for one more. If there is none left, the one that has taken longest loses its connection.
    pub fn admit(&self, socket: Arc<TcpStream>) -> io::Result<Place<'_>> {
        // It is a second descriptor of the connection.
        if !self.may_keep(&socket) {
            return Err(io::Error::other("the remaining file descriptors are reserved for data files"));
        }
        let mut pending = locked(&self.pending);
        if pending.len() >= HANDSHAKES_MAX
            && let Some(oldest) = pending.pop_front()
        {
            let _ = oldest.shutdown(Shutdown::Both);
        }
        pending.push_back(socket.clone());
        Ok(Place { strangers: self, socket })
    }

    /// How many there are.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        locked(&self.pending).len()
    }

    /// Whether a line in the log is due about this address.
    pub fn may_remark(&self, from: Option<IpAddr>) -> bool {
        self.remarks.allows(from)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        locked(&self.strangers.pending).retain(|socket| !Arc::ptr_eq(socket, &self.socket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::net::TcpListener;

    #[test]
    fn the_oldest_stranger_makes_room_and_a_place_is_free_again() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let strangers = Strangers::default();
        let mut far = Vec::new();
        let mut places = Vec::new();
        for _ in 0..=HANDSHAKES_MAX {
            far.push(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
            places.push(strangers.admit(Arc::new(listener.accept().unwrap().0)).unwrap());
        }
        assert_eq!(strangers.len(), HANDSHAKES_MAX);
        assert_eq!(far[0].read(&mut [0]).unwrap(), 0, "the first has lost its connection");
        places.clear();
        assert_eq!(strangers.len(), 0);
    }
}
