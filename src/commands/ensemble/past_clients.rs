//! Collects the members' records of clients, for `oxkeeper history`. A write is recorded only on its client's member.

use super::census::{AdminArgs, Census};
use super::{Failure, Target, invalid};
use crate::commands::connect::ConnectArgs;
use crate::survey::{PastClient, Prober, TLS_RESPONSE_TIMEOUT};

/// A member's response.
#[derive(serde::Deserialize)]
struct Record {
    past: Vec<PastClient>,
}

/// Visits the entries of all members, and returns a note for each member that is left out. `pid` is a server to start from.
pub(crate) fn past_clients(
    connection: &ConnectArgs,
    pid: Option<u32>,
    visit: &mut dyn FnMut(PastClient),
) -> Result<Vec<String>, Failure> {
    let connector = connection.connector().map_err(invalid)?;
    let prober = Prober { tls: connector.configuration.tls.clone(), timeout: TLS_RESPONSE_TIMEOUT };
    let target = Target::new(connector, prober);
    let mut census = Census::new(&target, &AdminArgs::starting_from(pid))?;

    census.ask_each("GET", "sessions?past=true", |_, record: Record| record.past.into_iter().for_each(&mut *visit))?;
    Ok(census.notes())
}
