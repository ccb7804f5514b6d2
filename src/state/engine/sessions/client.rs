//! What a server knows of a session's client beyond its current connection. Reactors write it, and the core reads it.
//! Expiry must not depend on it.

use super::SessionTable;
use crate::wire::proto::session::SessionId;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering::Relaxed};

/// No field is ordered with another access.
#[derive(Debug, Default)]
pub(crate) struct ClientRecord {
    /// The address of the last connection to this server; port 0 if there was none. Two handshakes at the same instant can mix
    /// their addresses, so it serves only the log.
    ip: [AtomicU64; 2],
    port: AtomicU16,
}

impl ClientRecord {
    pub fn set_address(&self, address: SocketAddr) {
        let bits = match address.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
            IpAddr::V6(ip) => ip.to_bits(),
        };
        self.ip[0].store((bits >> 64) as u64, Relaxed);
        self.ip[1].store(bits as u64, Relaxed);
        self.port.store(address.port(), Relaxed);
    }

    fn address(&self) -> Option<SocketAddr> {
        let bits = (u128::from(self.ip[0].load(Relaxed)) << 64) | u128::from(self.ip[1].load(Relaxed));
        let port = self.port.load(Relaxed);
        (port != 0).then(|| SocketAddr::new(Ipv6Addr::from_bits(bits).to_canonical(), port))
    }
}

/// Where a session's client was last.
pub(crate) struct LastSeen {
    pub timeout_ms: i32,
    /// `None` unless its last connection was to this server.
    pub address: Option<SocketAddr>,
    pub owner: Option<u64>,
}

impl SessionTable {
    /// `me` is the owner that stands for this server.
    pub(crate) fn last_seen(&self, id: SessionId, me: u64) -> Option<LastSeen> {
        let session = self.sessions.get(&id)?;
        let address = session.touch.client.address().filter(|_| !session.has_moved && !self.has_left(id, me));
        Some(LastSeen { timeout_ms: session.timeout_ms, address, owner: session.owner })
    }

    /// Keeps what the table of the previous role knew.
    pub(crate) fn copy_client_records(&self, old: &SessionTable, me: u64) {
        for (id, session) in &self.sessions {
            if let Some(address) = old.last_seen(*id, me).and_then(|seen| seen.address) {
                session.touch.client.set_address(address);
            }
        }
    }
}
