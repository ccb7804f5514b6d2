//! A leader admits writes no faster than a quorum receives them, and none after a pause until a quorum has answered.
//! A request that waits here is not validated yet, so to the rest of the core it is still on its way.

mod queue;
mod window;

pub(in crate::member) use queue::Admission;
pub(in crate::member) use window::{Mark, Window};
