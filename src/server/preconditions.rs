//! What a start proves before it changes a file: no other server uses the directories or the ports. The ports also
//! reveal a server that this user cannot see. Must not write.

use super::net::addresses::Reservation;
use super::{ServerError, clients, peers};
use crate::config::Config;
use crate::consensus::membership::startup::effective_config;
use crate::disk::{Dirs, Disk, DryDisk, FolderLock, RealDisk};

pub(super) fn check_directories(config: &Config) -> Result<(), ServerError> {
    let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));

    // The start creates the other directories later, or says why it cannot use them.
    let usable =
        Vec::from_iter([&dirs.snapshots, &dirs.logs].into_iter().filter(|dir| RealDisk.check_writable(dir).is_ok()));
    if let [first, .., last] | [first @ last] = usable[..] {
        FolderLock::take(&Dirs { snapshots: first.clone(), logs: last.clone() })?;
    }

    // The start opens this file before the directories, and it may be that of another user's server.
    if config.audit_enable && config.audit_file.is_some() {
        dirs.check(&RealDisk, config.datadir_autocreate)?;
    }
    Ok(())
}

/// Holds the client and election ports without listening, so that clients go on to another member while the data loads.
pub(super) fn reserve_ports(config: &Config) -> Result<Vec<Reservation>, ServerError> {
    let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));
    // A reconfiguration may have moved the ports away from those in zoo.cfg. The real recovery logs this again.
    let saved = || effective_config(&DryDisk::default(), config, &dirs, None).unwrap_or_else(|_| config.clone());

    let mut reserved = reserve_client_ports(config).or_else(|_| reserve_client_ports(&saved()))?;
    if let Some(me) = config.more.my_id.filter(|_| config.is_quorum()) {
        let election = peers::reserve_election_port(config, me);
        reserved.extend(election.or_else(|_| peers::await_election_port(&saved(), me))?);
    }
    Ok(reserved)
}

fn reserve_client_ports(config: &Config) -> Result<Vec<Reservation>, ServerError> {
    let addresses = clients::endpoints(config)?.into_iter().flat_map(|endpoint| endpoint.addresses);
    addresses.map(|address| Reservation::at(address).map_err(|error| ServerError::Listen { address, error })).collect()
}
