//! `check --for-java`: whether a Java member could work with the other members.

use std::net::IpAddr;
use std::path::Path;

use super::super::log_check::{Finding, Level};
use super::for_java::Release;
use super::note;
use crate::commands::installation::is_service;
use crate::commands::tools::setup::Installed;
use crate::config::{Config, Properties, shell_word, text};
use crate::security::tls::{Rules, check_peer};
use crate::server::certificates_of_members;

/// Java verifies an incoming connection by the peer's address or its reverse DNS name, and never by the name in a server line
/// (`ZKTrustManager`). It can still join, because it dials out, so the fault would show only when it leads.
pub(super) fn certificates(release: Release, config: &Config) -> Vec<Finding> {
    if !config.ssl_quorum_hostname_verification || !config.ssl_quorum_client_hostname_verification {
        return Vec::new();
    }
    let looks_up_names = match config.is_said("ssl.quorum.allowReverseDnsLookup") {
        true => config.ssl_quorum_allow_reverse_dns_lookup,
        false => !release.is_at_least(10, 0),
    };

    let mut findings = Vec::new();
    for (id, presented) in certificates_of_members(config) {
        match presented {
            Ok((address, chain)) => {
                let reverse_dns = looks_up_names.then_some(address);
                let verdict = check_peer(Some(&chain), &[address.to_string()], reverse_dns, Rules::Own, "");
                findings.extend(verdict.is_err().then(|| refusal(release, config, id, address, looks_up_names)));
            }
            Err(error) => findings.push(note(format!("the certificate of server.{id} was not checked: {error}"))),
        }
    }
    findings
}

/// From stage 2 on, the members of an adopted ensemble keep a newer server list than the zoo.cfg of their Java servers has. A
/// Java server that takes no `reconfig` restarts its election whenever it hears of that list, and so never joins.
pub(super) fn outdated_original(release: Release, file: &Path, config: &Config) -> Option<Finding> {
    let original = is_service(file).then(Installed::read)?.ok()?.original_config?;
    let lines = Properties::parse(&text::read_bytes(&original).ok()?).ok()?;
    let dynamic = lines.get("dynamicConfigFile").map(|line| Path::new(&line.value));

    let text = format!("{release} could not join with {}, whose server list is outdated", original.display());
    let remedy = format!("Run cat {} > {}", shell_word(file), shell_word(&original));
    (dynamic != config.dynamic_config_file.as_deref()).then(|| Finding::new(Level::Warning, text).remedy(remedy))
}

fn refusal(release: Release, config: &Config, id: i64, address: IpAddr, looks_up_names: bool) -> Finding {
    let lack = if looks_up_names { "neither its address nor its reverse DNS name" } else { "no address of it" };
    let text = format!("as the leader, {release} would refuse server.{id}, whose certificate has {lack}");

    let host = config.more.ensemble.members[&id].addresses[0].host.as_str();
    Finding::new(Level::Warning, text).remedy(format!(
        "Do not start Java yet. Add {address} to that certificate: with a setup directory, run oxkeeper setup member {host} \
         --alt-name {address}, and update the members"
    ))
}
