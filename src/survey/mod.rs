//! Finds the members of an ensemble from any one address, queries each for its state, and evaluates the ensemble's
//! health. It serves `oxkeeper status` and the web page.
//!
//! `report` defines the state of one server, `probe` queries one server, `discover` queries all, `peers` fills the gaps,
//! `status` evaluates the results, and `separate` checks that the named servers belong together. `rehearsal`,
//! `can_stop`, `can_elect` and `handover` say whether the next election would work, and `intake` whether clients could move.
//! Must not depend on the member core, the server or the commands.

mod can_elect;
mod can_stop;
#[cfg(test)]
mod can_stop_tests;
mod confinement;
mod discover;
mod findings;
pub(crate) mod four_letter;
mod handover;
mod intake;
mod next_step;
mod observer;
mod past_clients;
mod peers;
mod probe;
mod quorum;
mod rehearsal;
#[cfg(test)]
mod rehearsal_tests;
mod report;
mod separate;
mod session_secrets;
mod sessions;
mod slow_writes;
mod stages;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use crate::consensus::successor::Move;
pub(crate) use can_stop::Overrides;
pub(crate) use confinement::{ConfinementMode, ConfinementReport, RefusalListing};
pub(crate) use discover::{ReadConfig, Seed};
pub(crate) use findings::{Cause, Duplicate, FINDINGS_FIELD, Findings};
pub(crate) use intake::{Intake, PortLoad};
pub(crate) use observer::ObserverProgress;
pub(crate) use past_clients::PastClient;
pub(crate) use peers::{Peer, PeerView};
pub(crate) use probe::{NOT_SERVING, Prober, RESPONSE_TIMEOUT, TIMED_OUT, TLS_RESPONSE_TIMEOUT, fields};
pub(crate) use quorum::failures_tolerated;
pub(crate) use rehearsal::{blamed_voters, has_missed_any};
pub(crate) use report::{
    AdminEndpoint, BRIEF_FIELD, DiskSpace, FsyncTime, LocalEndpoint, REHEARSAL_REQUEST, REPORT_REQUEST, Report,
    Resources, Role, TRIAL_REQUEST,
};
pub(crate) use session_secrets::SecretsReport;
pub(crate) use sessions::{Session, SessionListing, session_id};
pub(crate) use stages::LAST_STAGE;
pub(crate) use status::{Health, MemberStatus, Status};

/// What `/readyz` says during a start. The client port is closed until then.
pub(crate) const LOADING: &str = "the server is loading its data";
