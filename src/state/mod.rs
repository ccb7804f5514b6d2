//! The replicated state: the data tree, sessions and request preparation.

pub mod engine;
pub mod tree;
