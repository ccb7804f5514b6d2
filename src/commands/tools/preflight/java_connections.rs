//! `check --for-java`: the addresses that have more connections than Java admits. Java counts by address, and Oxkeeper
//! by address and login.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::super::in_use::server_of;
use super::super::log_check::{Finding, Level};
use super::for_java::Release;
use crate::config::Config;
use crate::disk::Dirs;
use crate::survey::Session;

/// Returns the sessions that are connected to the server with this process id.
pub(crate) type AskSessions = fn(u32) -> Result<Vec<Session>, String>;

/// Finds nothing unless Oxkeeper runs on these directories.
pub(super) fn findings(release: Release, config: &Config, ask: AskSessions) -> Vec<Finding> {
    let Ok(max @ 1..) = usize::try_from(config.max_client_cnxns) else { return Vec::new() };
    let Some(pid) = server_of(&Dirs::new(&config.data_dir, Some(&config.data_log_dir))) else { return Vec::new() };

    match ask(pid) {
        Ok(sessions) => above_limit(release, max, &sessions),
        Err(why) => {
            let text = format!("the addresses with more connections than {release} admits are unknown: {why}");
            vec![Finding::new(Level::Fine, text).remedy("Run the command as root, or as the server's user")]
        }
    }
}

/// Each client port counts separately.
fn above_limit(release: Release, max: usize, sessions: &[Session]) -> Vec<Finding> {
    let mut counts = BTreeMap::<_, usize>::new();
    for session in sessions {
        if let Some(Ok(address)) = session.address.as_deref().map(str::parse::<SocketAddr>) {
            *counts.entry((address.ip(), session.port)).or_default() += 1;
        }
    }

    let finding = |((address, _), count)| {
        let text = format!("{release} would admit only {max} of the {count} connections from {address}");
        Finding::new(Level::Warning, text).remedy("Raise maxClientCnxns: Java counts all logins of an address together")
    };
    counts.into_iter().filter(|(_, count)| *count > max).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_above_the_limit_of_one_port_is_named() {
        let clients = [("10.0.0.1:1", 2181), ("10.0.0.1:2", 2281), ("10.0.0.2:1", 2181), ("10.0.0.2:2", 2181)];
        let sessions = clients.map(|(address, port)| Session {
            address: Some(address.into()),
            port: Some(port),
            ..Session::default()
        });

        let findings = above_limit(Release::parse("3.9").unwrap(), 1, &sessions);
        let texts = Vec::from_iter(findings.iter().map(|finding| &finding.text));
        assert_eq!(texts, ["ZooKeeper 3.9 would admit only 1 of the 2 connections from 10.0.0.2"]);
    }
}
