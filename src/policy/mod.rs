//! Admission policy: throttling and resource budgets.
//!
//! These modules only decide, and their callers enforce. They use no I/O, clock, thread or randomness, and must not
//! depend on any layer but `wire`.

pub mod guard;
pub(crate) mod size_limit;
pub mod throttle;
