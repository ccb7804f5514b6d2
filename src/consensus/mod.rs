//! Consensus: Zab, leader election and ensemble membership.

pub mod membership;
pub mod quorum;
pub mod zab;
