//! `check --for-java`: whether a Java member would accept the other members' certificates. It verifies an incoming connection
//! by the peer's address or its reverse DNS name, and never by the name in a server line (`ZKTrustManager`). It can still
//! join, because it dials out, so the fault would show only when it leads.

use std::net::IpAddr;

use super::super::log_check::{Finding, Level};
use super::for_java::Release;
use super::note;
use crate::config::Config;
use crate::security::tls::{Rules, check_peer};
use crate::server::certificates_of_members;

pub(super) fn findings(release: Release, config: &Config) -> Vec<Finding> {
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

fn refusal(release: Release, config: &Config, id: i64, address: IpAddr, looks_up_names: bool) -> Finding {
    let lack = if looks_up_names { "neither its address nor its reverse DNS name" } else { "no address of it" };
    let text = format!("as the leader, {release} would refuse server.{id}, whose certificate has {lack}");

    let host = config.more.ensemble.members[&id].addresses[0].host.as_str();
    Finding::new(Level::Warning, text).remedy(format!(
        "Do not start Java yet. Add {address} to that certificate: with a setup directory, run oxkeeper setup member {host} \
         --alt-name {address}, and update the members"
    ))
}
