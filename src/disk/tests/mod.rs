//! Tests that write or damage files and then run recovery on them, and the reference model for their results.

mod damage;
pub(crate) mod golden;
pub(super) mod log;
pub(crate) mod naive_tree;
mod snapshot;
