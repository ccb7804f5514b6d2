//! A leader admits writes no faster than a quorum receives them, and none after a pause until a quorum has answered.
//! A request that waits here is not validated yet, so to the rest of the core it is still on its way.

mod queue;
mod window;

pub(super) use queue::Admission;
pub(super) use window::{Mark, Window};
