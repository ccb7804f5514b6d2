//! Keeps `OXKEEPER_LOG` filters working after modules move. The target of a log line is the path of its module, so a
//! filter that names a former path gets additional directives for the current one.
//!
//! Must not depend on any other module.

const CRATE: &str = "oxkeeper::";

/// A module path of release `cda12de`, and the module with its log statements in `23a6941`. A row also covers
/// submodules that kept their names. A module that was split has one row for each part.
const MOVED_AFTER_CDA12DE: &[(&str, &str)] = &[
    ("admin", "telemetry::admin"),
    ("audit", "telemetry::audit"),
    ("auth", "policy::auth"),
    ("bench", "commands::bench"),
    ("cli", "commands::cli"),
    ("client", "commands::client"),
    ("clock", "os::clock"),
    ("dev", "commands::dev"),
    ("engine", "state::engine"),
    ("guard", "policy::guard"),
    ("jute", "wire::jute"),
    ("membership", "consensus::membership"),
    ("metrics", "telemetry::metrics"),
    ("proto", "wire::proto"),
    ("quorum", "consensus::quorum"),
    ("reactor::events", "reactor::limits"),
    ("server::addresses", "server::net::addresses"),
    ("server::audit_log", "server::disk::audit_log"),
    ("server::budgets", "server::clients::budgets"),
    ("server::client_port", "server::clients::client_port"),
    ("server::credentials", "server::security::credentials"),
    ("server::digests", "member::digests"),
    ("server::election", "server::peers::election"),
    ("server::election", "member::election"),
    ("server::give_up", "server::disk::give_up"),
    ("server::http", "server::admin::http"),
    ("server::http::restore", "server::admin::http::upload"),
    ("server::kerberos", "server::security::kerberos"),
    ("server::known", "member::reconfig"),
    ("server::leader", "server::peers::leader"),
    ("server::leader", "member::sync"),
    ("server::leader", "storage::sync"),
    ("server::learner", "server::peers::learner"),
    ("server::learner", "member::dial"),
    ("server::learner", "storage::sync"),
    ("server::limits", "server::net::limits"),
    ("server::link", "server::peers::link"),
    ("server::load", "storage::load"),
    ("server::local", "member::expiry"),
    ("server::local", "member::lifecycle"),
    ("server::log_thread", "server::disk::log_thread"),
    ("server::logins", "server::security::logins"),
    ("server::mailbox", "server::driver::mailbox"),
    ("server::member", "member::lifecycle"),
    ("server::member", "member::reconfig"),
    ("server::member", "member::expiry"),
    ("server::member", "server::driver"),
    ("server::monitor", "server::admin::monitor"),
    ("server::own", "member::expiry"),
    ("server::pipeline", "member::apply"),
    ("server::pipeline", "member::propose"),
    ("server::pipeline", "member::requests"),
    ("server::quorum", "member::election"),
    ("server::quorum", "member::lifecycle"),
    ("server::quorum", "server::driver"),
    ("server::reactor_thread", "server::clients::reactor_thread"),
    ("server::resume", "member::sessions"),
    ("server::scrape", "server::admin::scrape"),
    ("server::snapshots", "server::disk::snapshots"),
    ("server::snapshots", "storage::snapshot"),
    ("server::stall", "member::stall"),
    ("server::strangers", "server::peers::handshakes"),
    ("server::syncs", "member::sync"),
    ("server::tls", "server::security::tls"),
    ("server::tls::port", "server::clients::secure_port"),
    ("server::words", "server::admin::words"),
    ("signals", "os::signals"),
    ("talkers", "telemetry::talkers"),
    ("throttle", "policy::throttle"),
    ("tls", "os::tls"),
    ("tools", "commands::tools"),
    ("top", "commands::top"),
    ("tree", "state::tree"),
    ("zab", "consensus::zab"),
];

/// The same from release `23a6941` to 1.1.0.
const MOVED_AFTER_23A6941: &[(&str, &str)] = &[
    ("commands::client", "client"),
    ("consensus::quorum", "consensus::election"),
    ("login::jaas", "security::jaas"),
    ("login::keytab", "security::kerberos::keytab"),
    ("member::expiry", "member::containers"),
    ("member::expiry", "member::session_expiry"),
    ("os::tls", "security::tls"),
    ("policy::auth", "security::auth"),
    ("reactor::complaints", "reactor::client_log"),
    ("server::admin::words", "server::admin::command_runner"),
    ("server::disk", "server::disk_threads"),
    ("server::disk::give_up", "server::disk_threads::restart"),
    ("server::disk::rescue", "server::disk_threads::lost_files"),
    ("server::net::addresses", "os::resolver"),
    ("server::rehearsal", "server::dry_run"),
    ("server::security::credentials", "server::peers::authentication"),
    ("server::security::kerberos", "security::kerberos::service"),
    ("server::security::logins", "security::logins"),
    ("server::security::tls", "server::tls"),
    ("storage::load", "disk::procedures::recovery::startup"),
    ("storage::purge", "disk::procedures::purge"),
    ("storage::repair", "disk::procedures::recovery::self_healing"),
    ("storage::rescue", "disk::procedures::rescue"),
    ("storage::snapshot", "disk::procedures::snapshot"),
    ("storage::sync", "disk::procedures::sync"),
    ("store::dirs", "disk::fs::dirs"),
    ("store::folder_lock", "disk::fs::directory_lock"),
    ("store::log", "disk::format::log_writer"),
    ("store::log_fill", "disk::format::log_preallocation"),
    ("store::log_pages", "disk::format::log_direct_io"),
    ("store::real_disk", "disk::fs::real_disk"),
    ("store::recovery", "disk::procedures::recovery::replay"),
    ("store::supersede", "disk::procedures::supersede"),
    ("store::watermark", "disk::format::watermark"),
];

/// The same from release 1.1.0 to the current code.
const MOVED_AFTER_1_1_0: &[(&str, &str)] = &[
    ("member::apply", "member::clients::apply"),
    ("member::containers", "member::role::containers"),
    ("member::dial", "member::role::dial"),
    ("member::digests", "member::replica::digests"),
    ("member::election", "member::step::election"),
    ("member::handover", "member::role::handover"),
    ("member::healing", "member::quorum::healing"),
    ("member::health", "member::quorum::health"),
    ("member::heartbeat", "member::role::heartbeat"),
    ("member::hold", "member::clients::hold"),
    ("member::install", "member::role::install"),
    ("member::keeper", "member::clients::keeper"),
    ("member::lifecycle", "member::step::lifecycle"),
    ("member::memory", "member::replica::memory"),
    ("member::propose", "member::role::propose"),
    ("member::reconfig", "member::step::reconfig"),
    ("member::requests", "member::clients::requests"),
    ("member::sequences", "member::replica::sequences"),
    ("member::session_expiry", "member::clients::session_expiry"),
    ("member::sessions", "member::clients::sessions"),
    ("member::stall", "member::step::stall"),
    ("member::sync", "member::role::sync"),
    ("reactor::admission", "reactor::requests::admission"),
    ("reactor::client_log", "reactor::statistics::client_log"),
    ("reactor::close_reason", "reactor::connection::close_reason"),
    ("reactor::events", "reactor::watches::events"),
    ("reactor::handshake", "reactor::connection::handshake"),
    ("reactor::identities", "reactor::connection::identities"),
    ("reactor::large_replies", "reactor::statistics::large_replies"),
    ("reactor::oversize", "reactor::requests::oversize"),
    ("reactor::slow", "reactor::statistics::slow"),
];

/// The tables, oldest first.
const MOVED: [&[(&str, &str)]; 3] = [MOVED_AFTER_CDA12DE, MOVED_AFTER_23A6941, MOVED_AFTER_1_1_0];

/// Returns `filter` with the directives added that its released module paths imply.
pub(super) fn translate(filter: &str) -> String {
    MOVED.iter().fold(filter.to_owned(), |filter, moved| translate_with(moved, &filter))
}

fn translate_with(moved: &[(&str, &str)], filter: &str) -> String {
    let mut directives: Vec<(&str, &str)> = filter.split(',').filter_map(split_directive).collect();
    // Of two directives with the same target the later one wins, so the more specific must come later.
    directives.sort_by_key(|(path, _)| path.len());
    let mut translated = String::new();
    for &(path, rest) in &directives {
        // The filter's own directive for a current path wins over one that is only inherited from a former parent.
        let has_own_directive = |new: &str| {
            let unconditional = directives.iter().filter(|(_, rest)| !rest.starts_with('['));
            unconditional.map(|(other, _)| other).any(|other| new.starts_with(other) && !path.starts_with(other))
        };
        for &(old, new) in moved {
            let submodule = match path.strip_prefix(old) {
                Some(submodule) if submodule.is_empty() || submodule.starts_with(':') => submodule,
                // Targets match as string prefixes, not by whole path segments.
                None if old.starts_with(path) && !new.starts_with(path) && !has_own_directive(new) => "",
                _ => continue,
            };
            translated.extend([CRATE, new, submodule, rest, ","]);
        }
    }
    translated + filter
}

/// Splits `oxkeeper::path[span]=level` into the path and what follows it. Returns `None` for other targets.
fn split_directive(directive: &str) -> Option<(&str, &str)> {
    let directive = directive.strip_prefix(CRATE)?;
    Some(directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::path::Path;
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    /// The most verbose level that `filter` enables for a module.
    fn level(filter: &Targets, module: &str) -> Option<Level> {
        let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
        levels.into_iter().find(|level| filter.would_enable(&format!("{CRATE}{module}"), level))
    }

    /// The moves from a release to the current code, for each release.
    fn moves() -> [Vec<(&'static str, String)>; MOVED.len()] {
        let follow = |path: String, table: &&[(&str, &str)]| {
            let moved = |(old, new): &(&str, &str)| Some(format!("{new}{}", path.strip_prefix(old)?));
            table.iter().rev().find_map(moved).unwrap_or(path)
        };
        std::array::from_fn(|release| {
            let current = |path: &str| MOVED[release + 1..].iter().fold(path.to_owned(), follow);
            MOVED[release].iter().map(|(old, new)| (*old, current(new))).collect()
        })
    }

    #[test]
    fn every_current_path_is_a_module() {
        for (_, new) in moves().concat() {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(new.replace("::", "/"));
            assert!(path.with_extension("rs").is_file() || path.join("mod.rs").is_file(), "{new} is not a module");
        }
    }

    #[test]
    fn any_two_released_paths_select_what_they_selected_before() {
        moves().iter().for_each(|moved| check_pairs_of_paths(moved));
    }

    fn check_pairs_of_paths(moved: &[(&str, String)]) {
        let others = ["server", "server::election::dial", "zab::leader", "reactor", "store", "server::lea"];
        let paths: BTreeSet<&str> = moved.iter().map(|(old, _)| *old).chain(others).collect();
        for (first, second) in paths.iter().flat_map(|first| paths.iter().map(move |second| (first, second))) {
            let filter = format!("info,{CRATE}{first}=debug,{CRATE}{second}=error");
            let (before, now): (Targets, Targets) = (filter.parse().unwrap(), translate(&filter).parse().unwrap());
            for (_, module) in moved.iter().filter(|(old, _)| old.starts_with(first) || old.starts_with(second)) {
                // A module that merges several released ones takes the level of one of them.
                let mut sources = moved.iter().filter(|(_, new)| module.starts_with(new));
                assert!(sources.any(|(old, _)| level(&before, old) == level(&now, module)), "{module} under {filter}");
            }
        }
    }

    #[test]
    fn the_most_specific_directive_wins_in_any_order() {
        let moved = [
            ("server::election", "server::peers::election"),
            ("server::election", "member::lifecycle"),
            ("server::own", "member::expiry"),
            ("zab", "consensus::zab"),
        ];
        for (directives, module, expected) in [
            (["server=warn", "store=debug"], "member::expiry", Level::WARN),
            (["server=warn", "server::election=debug"], "member::lifecycle", Level::DEBUG),
            (["server=warn", "server::election=debug"], "server::peers::election::dial", Level::DEBUG),
            (["server=warn", "server::own_names=debug"], "member::expiry", Level::WARN),
            (["zab=warn", "zab::leader"], "consensus::zab::leader::broadcast", Level::TRACE),
            (["zab=warn", "zab::leader"], "consensus::zab::learner", Level::WARN),
            // Released and current paths in one filter.
            (["server=warn", "member=debug"], "member::expiry", Level::DEBUG),
            (["server=warn", "server::peers=debug"], "server::peers::election", Level::DEBUG),
            (["consensus=warn", "zab=debug"], "consensus::zab", Level::DEBUG),
            (["consensus::zab=warn", "zab=debug"], "consensus::zab", Level::WARN),
        ] {
            for [first, second] in [directives, [directives[1], directives[0]]] {
                let filter = format!("oxkeeper=info,{CRATE}{first},{CRATE}{second}");
                let translated = translate_with(&moved, &filter).parse().unwrap();
                assert_eq!(level(&translated, module), Some(expected), "{module} under {filter}");
            }
        }
    }

    #[test]
    fn field_conditions_are_kept_and_other_filters_are_unchanged() {
        let filter = "oxkeeper::zab[{peer}]=debug";
        assert_eq!(translate(filter), format!("oxkeeper::consensus::zab[{{peer}}]=debug,{filter}"));
        for filter in ["", "debug", "oxkeeper=warn,hyper=off", "oxkeeper::config=debug", "oxkeeper::", "=[,é"] {
            assert_eq!(translate(filter), filter);
        }
    }
}
