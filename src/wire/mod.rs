//! Wire formats: Jute serialization, the client protocol, and the escaping of untrusted text.

pub mod jute;
pub(crate) mod printable;
pub mod proto;
