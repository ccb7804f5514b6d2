//! Code that all ports share: binding, dialling, connection limits, and following changes of this server's addresses.
//! Must not depend on a protocol.

pub(super) mod addresses;
pub(super) mod endpoint;
pub(super) mod limits;
pub(super) mod named_port;
pub(super) mod own_names;
pub(super) mod port_moves;

pub(super) use crate::os::{log_limit, resolver as names};

impl From<crate::security::logins::LoginError> for super::ServerError {
    fn from(error: crate::security::logins::LoginError) -> Self {
        Self::Unsupported(error.0)
    }
}
