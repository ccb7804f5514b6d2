//! Connections to other members: the election port and the quorum port.

pub(super) mod addresses;
pub(super) mod allowance;
pub(super) mod election;
pub(super) mod leader;
pub(super) mod learner;
pub(super) mod link;
pub(super) mod own_names;
pub(super) mod strangers;
