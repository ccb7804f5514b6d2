//! `oxkeeper status --refusals`: what the members' confinement refuses, as lines for `confinement.file`.

use std::collections::BTreeMap;

use serde_json::json;

use super::admin::{control_url, send};
use super::{Failure, Outcome, Target, invalid, refused};
use crate::survey::{MemberStatus, RefusalListing};
use crate::wire::printable::escape;

/// Asks the admin server of every member. The exit code is 1 if the list is incomplete.
pub(super) fn run(target: &Target) -> Result<Outcome, Failure> {
    let members = target.admin_status(&[])?.members;
    let mut results = Vec::from_iter(members.iter().map(|member| (member.id, listing(target, member))));

    if results.iter().all(|(_, result)| result.is_err())
        && let Some((_, Err(failure))) = results.pop()
    {
        return Err(failure);
    }
    Ok(outcome(results))
}

pub(super) fn listing(target: &Target, member: &MemberStatus) -> Result<RefusalListing, Failure> {
    let url = control_url(member, target).map_err(refused)?;
    let refusals = send(target, &url, "GET", "member_report")?["refusals"].take();

    let listing: Option<_> =
        serde_json::from_value(refusals).map_err(|error| invalid(format!("{}: {error}", url.server)))?;
    listing.ok_or_else(|| refused("confinement.mode is off, or the release is older than 2.0; set it to observe, and run oxkeeper reload --all"))
}

fn outcome(results: Vec<(i64, Result<RefusalListing, Failure>)>) -> Outcome {
    let (mut rules, mut gaps) = (BTreeMap::<String, u64>::new(), Vec::new());
    for (id, result) in results {
        let listing = result.unwrap_or_else(|failure| {
            gaps.push(format!("server.{id} is missing: {}", failure.text));
            RefusalListing::default()
        });

        for (rule, count) in listing.rules {
            let sum = rules.entry(rule).or_default();
            *sum = sum.saturating_add(count);
        }
        if listing.unlisted > 0 {
            gaps.push(format!(
                "server.{id} has more refusals ({}) than it can list; add rules, reload, and ask again",
                listing.unlisted
            ));
        }
    }

    let mut lines = Vec::from_iter(gaps.iter().map(|gap| format!("# {}", escape(gap))));
    if rules.is_empty() {
        lines.push("# no request was outside the rules".into());
    }
    lines.extend(rules.iter().map(|(rule, count)| format!("# requests: {count}\n{}", escape(rule))));

    let rules = Vec::from_iter(rules.iter().map(|(rule, count)| json!({"rule": rule, "requests": count})));
    Outcome { code: u8::from(!gaps.is_empty()), text: lines.join("\n"), json: json!({"refusals": rules, "gaps": gaps}) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_members_are_summed_and_a_gap_is_a_comment() {
        let listing =
            |count, unlisted| Ok(RefusalListing { rules: [("read /a sasl:a".into(), count)].into(), unlisted });

        let whole = outcome(vec![(1, listing(1, 0)), (2, listing(2, 0))]);
        assert_eq!((whole.code, &*whole.text), (0, "# requests: 3\nread /a sasl:a"));

        let partial = outcome(vec![(1, listing(1, 5)), (2, Err(refused("it is\ndown")))]);
        assert_eq!(partial.code, 1);
        assert_eq!(Vec::from_iter(partial.text.lines().filter(|line| !line.starts_with('#'))), ["read /a sasl:a"]);
    }
}
