//! The released paths of the items of `disk`.

pub use crate::disk::*;
