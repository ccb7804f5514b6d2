//! What a start proves before it changes a file: no other server uses the directories or the ports. The ports also
//! reveal a server that this user cannot see. Must not write.

use super::net::addresses::socket_at;
use super::{ServerError, clients, peers};
use crate::config::Config;
use crate::consensus::membership::startup::effective_config;
use crate::disk::{Dirs, Disk, DryDisk, FolderLock, RealDisk};

pub(super) fn check(config: &Config) -> Result<(), ServerError> {
    let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));

    // The start creates the other directories later, or says why it cannot use them.
    let usable =
        Vec::from_iter([&dirs.snapshots, &dirs.logs].into_iter().filter(|dir| RealDisk.check_writable(dir).is_ok()));
    if let [first, .., last] | [first @ last] = usable[..] {
        FolderLock::take(&Dirs { snapshots: first.clone(), logs: last.clone() })?;
    }

    // A reconfiguration may have moved the ports away from those in zoo.cfg. The real recovery logs this again.
    let saved = || effective_config(&DryDisk::default(), config, &dirs, None).unwrap_or_else(|_| config.clone());
    try_client_ports(config).or_else(|_| try_client_ports(&saved()))?;
    if peers::election_port_obstacle(config).is_some() {
        peers::await_election_port(&saved());
    }
    Ok(())
}

/// Binds without listening, so that clients go on to another member while the data loads.
fn try_client_ports(config: &Config) -> Result<(), ServerError> {
    for address in clients::endpoints(config)?.into_iter().flat_map(|endpoint| endpoint.addresses) {
        socket_at(address).map_err(|error| ServerError::Listen { address, error })?;
    }
    Ok(())
}
