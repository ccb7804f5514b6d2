//! Checks that the dashboard and the alert rules in `conf/` use only exported metrics.

use super::process::Process;
use super::prometheus::text;
use super::prometheus_tests::everything;
use std::collections::BTreeSet;

/// PromQL keywords. Functions and aggregations need no entry, because a parenthesis or a grouping follows them.
const KEYWORDS: &[&str] =
    &["by", "on", "and", "or", "unless", "without", "ignoring", "group_left", "group_right", "bool", "offset"];
/// The series that Prometheus itself generates for a target.
const FROM_PROMETHEUS: &[&str] = &["up"];

/// Returns the sample names that a query uses.
fn samples_of(query: &str) -> BTreeSet<String> {
    // Labels and ranges name no metrics.
    let (mut bare, mut depth) = (String::new(), 0);
    for c in query.chars() {
        match c {
            '{' | '[' => depth += 1,
            '}' | ']' => depth -= 1,
            c if depth == 0 => bare.push(c),
            _ => {}
        }
    }
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let (mut names, mut rest, mut labels) = (BTreeSet::new(), &*bare, false);
    while let Some(at) = rest.find(is_part) {
        labels &= !rest[..at].contains(')');
        let word = &rest[at..rest[at..].find(|c| !is_part(c)).map_or(rest.len(), |end| at + end)];
        rest = &rest[at + word.len()..];
        let opens = ["(", "by ", "without "].iter().any(|next| rest.trim_start().starts_with(next));
        if ["by", "on", "without", "ignoring"].contains(&word) {
            labels = true;
        } else if !labels && !opens && !KEYWORDS.contains(&word) && !word.starts_with(|c: char| c.is_ascii_digit()) {
            names.insert(word.to_owned());
        }
    }
    names
}

fn exported() -> BTreeSet<String> {
    let text = text(&everything(), Some(&Process::this()));
    let samples = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    samples
        .filter_map(|line| line.split(['{', ' ']).next())
        .chain(FROM_PROMETHEUS.iter().copied())
        .map(str::to_owned)
        .collect()
}

fn check(of: &str, query: &str, exported: &BTreeSet<String>) {
    let names = samples_of(query);
    assert!(!names.is_empty(), "{of} uses no metric: {query}");
    let unknown: Vec<_> = names.difference(exported).collect();
    assert!(unknown.is_empty(), "{of} names {unknown:?}, which are not exported: {query}");
}

#[test]
fn queries_are_read() {
    let names = |query| samples_of(query).into_iter().collect::<Vec<_>>();
    assert_eq!(
        names(r#"sum by (le, instance) (rate(a_bucket{x="b"}[5m])) / on (job) b_total > 0.5"#),
        ["a_bucket", "b_total"]
    );
    assert_eq!(names("count(a) or vector(0)"), ["a"]);
    assert_eq!(names("a unless count by (job) (b)"), ["a", "b"]);
}

#[test]
fn the_dashboard_uses_only_exported_metrics() {
    let dashboard: serde_json::Value =
        serde_json::from_str(include_str!("../../../conf/grafana-dashboard.json")).unwrap();
    let exported = exported();
    let mut queries = 0;
    for panel in dashboard["panels"].as_array().unwrap() {
        let title = panel["title"].as_str().unwrap();
        for target in panel["targets"].as_array().into_iter().flatten() {
            check(title, target["expr"].as_str().unwrap(), &exported);
            queries += 1;
        }
    }
    assert!(queries > 40, "{queries} queries");
}

#[test]
fn the_alert_rules_use_only_exported_metrics() {
    let exported = exported();
    let rules: Vec<&str> = include_str!("../../../conf/prometheus-alerts.yml").split("- alert: ").skip(1).collect();
    assert!(rules.len() > 10, "{} rules", rules.len());
    for rule in rules {
        let name = rule.lines().next().unwrap();
        let query = rule
            .lines()
            .find_map(|line| line.trim().strip_prefix("expr: "))
            .unwrap_or_else(|| panic!("{name} has no query"));
        check(name, query, &exported);
        for part in ["labels: { severity: ", "summary: ", "description: "] {
            assert!(rule.contains(part), "{name} has no {part}");
        }
    }
}

/// The seconds in a duration such as `5m`.
fn seconds(duration: &str) -> u64 {
    let (number, unit) = duration.split_at(duration.len() - 1);
    let unit = match unit {
        "m" => 60,
        "h" => 3_600,
        _ => panic!("{duration} has an unknown unit"),
    };
    number.parse::<u64>().unwrap() * unit
}

#[test]
fn a_short_incident_leaves_a_rate_before_its_alert_fires() {
    for rule in include_str!("../../../conf/prometheus-alerts.yml").split("- alert: ").skip(1) {
        let field = |name| rule.lines().find_map(|line| line.trim().strip_prefix(name));
        let (Some(query), Some(wait)) = (field("expr: "), field("for: ")) else { continue };

        for call in query.split("rate(").skip(1) {
            let window = call.split(['[', ']']).nth(1).unwrap();
            assert!(seconds(window) < seconds(wait), "{query} looks back for {window}, and waits for {wait}");
        }
        assert!(!query.contains("quantile=") || query.contains("rate("), "{query} looks back for ten minutes");
    }
}

#[test]
fn no_figure_of_the_dashboard_outlasts_its_source() {
    let dashboard: serde_json::Value =
        serde_json::from_str(include_str!("../../../conf/grafana-dashboard.json")).unwrap();

    for panel in dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] == "stat") {
        assert_eq!(panel["targets"][0]["instant"], true, "{}", panel["title"]);
    }
}
