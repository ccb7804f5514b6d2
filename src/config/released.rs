//! Stores what a `server.N` line has gained since [`Member`] was released. No other module knows where it is kept.
//!
//! All fields of `Member` are public, so another one would break the programs that construct it. A private copy of the
//! type would not help: `Member::secure_client` is released too, and a program hands its members to the server inside a
//! `Config`. So the released value must carry the additions, and its hosts are its only parts with private fields.

use super::servers::{ClientAddress, Member};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LineAdditions {
    secure_client: Option<Box<ClientAddress>>,
}

impl Member {
    /// The client address for TLS, if the line carries one (ZooKeeper 3.10).
    pub fn secure_client(&self) -> Option<&ClientAddress> {
        self.addresses.first()?.host.additions.secure_client.as_deref()
    }

    /// The same line with another client address for TLS. ZooKeeper 3.9 can read only a line without one.
    pub(crate) fn with_secure_client(mut self, secure_client: Option<ClientAddress>) -> Member {
        for address in &mut self.addresses {
            address.host.additions.secure_client = secure_client.clone().map(Box::new);
        }
        self
    }
}
