//! What all ports share: name resolution, binding, dialling, connection limits and rate limits for log lines.
//! Must not depend on any other part of the server.

pub(crate) mod addresses;
pub(super) mod endpoint;
pub(super) mod limits;
pub(super) mod log_limit;
pub(super) mod named_port;
pub(super) mod names;
pub(super) mod own_names;
pub(super) mod port_moves;
