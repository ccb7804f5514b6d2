//! Closes the plaintext client ports that the server lines of an adopted ensemble name, and opens them again. A member
//! keeps its server list through every bundle, so this takes a `reconfig`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::plan::Change;
use super::{Failure, Target, Waiter, member, refused};
use crate::config::{ClientAddress, Member};

/// Gives the members' lines these client addresses. Returns the lines that it has changed.
pub(super) fn set(
    target: &Target,
    wanted: &BTreeMap<i64, Option<ClientAddress>>,
    timeout: Duration,
) -> Result<Vec<String>, Failure> {
    let (mut waiter, mut changed) = (Waiter::new(timeout), BTreeMap::new());
    loop {
        let ensemble = target.status()?.ensemble;
        let outdated = |line: &Member| {
            let client = wanted.get(&line.id).filter(|client| client.is_some() != line.client.is_some())?;
            Some(Member { client: client.clone(), ..line.clone() })
        };
        let Some(line) = ensemble.members.values().find_map(outdated) else {
            return Ok(changed.into_values().collect());
        };

        changed.insert(line.id, format!("server.{}={line}", line.id));
        let obstacle = member::reconfig(target, &Change::Join(line), &ensemble)?;
        let obstacle = obstacle.unwrap_or_else(|| "the members take the new configuration".into());
        if !waiter.pause(&obstacle) {
            return Err(refused(format!("{obstacle}: timed out; run the command again to continue")));
        }
    }
}
