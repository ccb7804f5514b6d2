//! Optional resource limits that Apache ZooKeeper does not have. Memory and disk budgets reject writes that add data
//! before the machine runs out of either. Rate limits apply by identity and by path prefix.
//!
//! The caller supplies the measurements and the time. The counters are relaxed atomics, so that all reactors share one
//! limit without a lock. Must not depend on any layer but `wire`.

mod budget;
mod client_pattern;
mod client_rates;
mod connections;
mod footprint;
mod hits;
mod rate;
mod subject;

pub(crate) use budget::{Budget, Budgets, Shortage, Usage};
pub(crate) use client_pattern::ClientPattern;
pub(crate) use client_rates::ClientRates;
pub(crate) use connections::{ConnectionCounts, ConnectionLimits, Source};
pub(crate) use footprint::Footprint;
pub(crate) use hits::{ACTIVE_MS, Limit, LimitHits};
pub(crate) use rate::{PrefixRates, Rate, Rates};
