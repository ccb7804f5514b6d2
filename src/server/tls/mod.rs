//! TLS on the server's sockets: for clients, for HTTP ports and between members. Handshakes are too slow to run on a
//! reactor thread. Key stores and trust stores are in `crate::security::tls`.

mod clients;
mod https;
mod member_stores;
mod members;
mod stores;
mod trial;

#[cfg(test)]
pub(in crate::server) mod tests;

pub(in crate::server) use clients::{TlsSession, accept_handshake};
pub(in crate::server) use https::{Https, Stream};
pub(in crate::server) use member_stores::MemberStores;
pub(crate) use member_stores::{certificate_obstacles, certificates_of_members};
pub(in crate::server) use members::Members;
pub(in crate::server) use stores::PortStores;
