//! Certificate policies along a path (RFC 5280, 6.1). OpenSSL's own check refuses every path that requires an explicit
//! policy unless it is given an initial policy set, which its bindings cannot set. Must not depend on stores or on
//! trust.

use super::certificate::Certificate;
use std::collections::HashSet;
use x509_parser::extensions::ParsedExtension;

const ANY_POLICY: &str = "2.5.29.32.0";

/// Checks a path from the leaf up to, but without, the trust anchor. Any policy is acceptable, as in Java, so the set
/// of expected policies can replace the RFC's tree.
pub(super) fn check(path: &[Certificate]) -> Result<(), String> {
    let mut expected = HashSet::from([ANY_POLICY.to_owned()]);
    let [mut explicit, mut mapping, mut any] = [u32::MAX; 3];
    for (depth, certificate) in path.iter().enumerate().rev() {
        let parsed = certificate.parsed();
        let is_rollover = depth > 0 && certificate.names_as_issuer(certificate);
        let (mut valid, mut mappings, mut limits) = (HashSet::new(), Vec::new(), [None; 3]);
        for extension in parsed.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::CertificatePolicies(policies) => {
                    for policy in policies.iter().map(|policy| policy.policy_id.to_id_string()) {
                        if policy == ANY_POLICY {
                            valid.extend(expected.iter().filter(|_| any > 0 || is_rollover).cloned());
                        } else if expected.contains(&policy) || expected.contains(ANY_POLICY) {
                            valid.insert(policy);
                        }
                    }
                }
                ParsedExtension::PolicyMappings(all) if depth > 0 => mappings.extend(
                    all.mappings
                        .iter()
                        .map(|one| (one.issuer_domain_policy.to_id_string(), &one.subject_domain_policy)),
                ),
                ParsedExtension::PolicyConstraints(constraints) => {
                    (limits[0], limits[1]) = (constraints.require_explicit_policy, constraints.inhibit_policy_mapping);
                }
                ParsedExtension::InhibitAnyPolicy(inhibit) => limits[2] = Some(inhibit.skip_certs),
                _ => {}
            }
        }
        let is_required = explicit == 0 || depth == 0 && (explicit == 1 || limits[0] == Some(0));
        if is_required && valid.is_empty() {
            return Err(format!("the certificate {} has no certificate policy that its CAs allow", certificate.name()));
        }
        expected = valid.iter().filter(|policy| mappings.iter().all(|(from, _)| from != *policy)).cloned().collect();
        let applies = |from: &str| mapping > 0 && (valid.contains(from) || valid.contains(ANY_POLICY));
        expected.extend(mappings.iter().filter(|(from, _)| applies(from)).map(|(_, to)| to.to_id_string()));
        for (counter, limit) in [&mut explicit, &mut mapping, &mut any].into_iter().zip(limits) {
            *counter = counter.saturating_sub(u32::from(!is_rollover)).min(limit.unwrap_or(u32::MAX));
        }
    }
    Ok(())
}
