//! Leaders, followers and observers, and the changes between these roles.

mod admission;
mod batching;
pub(super) mod connecting;
mod follower;
mod leader;
mod lifecycle;
mod rival_leaders;

use super::*;
