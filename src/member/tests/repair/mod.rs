//! Members that are sick, or whose data is damaged or different.

mod divergence;
mod healing;
mod history;
pub(super) mod sickness;

use super::*;
