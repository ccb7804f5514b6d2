//! Admission policy: authentication, ACLs, throttling and resource budgets.

pub mod auth;
pub mod guard;
pub mod throttle;
