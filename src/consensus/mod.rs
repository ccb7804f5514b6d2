//! Consensus: Zab, leader election and ensemble membership.
//!
//! Transactions are opaque bytes here. This layer must not depend on the data tree, client connections or the server.

pub(crate) mod duplicate_id;
pub(crate) mod election;
pub(crate) mod extension;
pub(crate) mod membership;
pub(crate) mod moves;
pub(crate) mod rehearsal;
pub(crate) mod successor;
pub(crate) mod summary;
pub(crate) mod zab;
