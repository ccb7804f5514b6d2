//! Finds the members of an ensemble from any one address, asks each for its state, and judges the whole. It serves
//! `oxkeeper status` and the web page.
//!
//! `report` is what one server says, `probe` asks one server, `discover` asks all, and `status` is the verdict. Must not
//! depend on the member core, the server or the commands.

mod can_stop;
mod discover;
mod findings;
mod probe;
mod report;
mod status;
#[cfg(test)]
mod tests;

pub(crate) use discover::{ReadConfig, Seed};
pub(crate) use findings::{Cause, FINDINGS_FIELD, Findings};
pub(crate) use probe::{NOT_SERVING, Prober, RESPONSE_TIMEOUT, fields};
pub(crate) use report::{AdminEndpoint, DiskSpace, REPORT_REQUEST, Report, Role};
pub(crate) use status::{Health, MemberStatus, Status, failures_tolerated};
