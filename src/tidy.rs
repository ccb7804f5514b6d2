//! Tests of the source tree's structure: the order of the layers, the allowed imports, the purity of the deterministic
//! modules, and size limits. Test code is exempt from everything but the limit on file length.

mod source;

use source::{Module, identifier, modules};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;

/// The modules from the lowest to the highest, each with the modules that it may import. A rule covers submodules too,
/// unless they have a rule of their own, and it allows only modules that come before it.
const RULES: &[(&str, &str)] = &[
    ("mutant", ""),
    ("wire::jute", ""),
    ("wire::printable", ""),
    ("wire::proto", "wire::jute"),
    ("lineage", "wire"),
    ("policy::guard", "wire"),
    ("config", "wire policy::guard"),
    ("os::threads", ""),
    ("os::platform", "os::threads"),
    ("os::dial", "config"),
    ("os", "config"),
    ("policy::group_commit", "wire"),
    ("policy::size_limit", ""),
    ("policy::throttle", "wire"),
    ("disk::fs", "mutant wire config os::platform os::threads"),
    ("disk::format", "mutant wire lineage os::threads disk::fs"),
    ("disk::inventory", "wire disk::fs disk::format"),
    // The items that disk/mod.rs re-exports. None of them depends on the tree or on consensus.
    ("disk", "disk::fs disk::format disk::inventory"),
    ("security::tls", "wire::printable config os"),
    ("security::mechanism", ""),
    ("security::kerberos::protocol", "security::mechanism"),
    ("security::auth", "wire security::mechanism security::kerberos::protocol"),
    ("telemetry::audit", "wire"),
    ("telemetry::metrics", "wire"),
    ("telemetry::talkers", "wire"),
    ("telemetry::admin", "wire os::platform security::auth telemetry::metrics telemetry::talkers"),
    ("telemetry::log_queue", ""),
    ("telemetry::log_output", "telemetry::log_queue"),
    ("telemetry::logging", "wire::printable telemetry::log_output"),
    // JAAS files, keytabs and KDCs.
    ("security", "config os telemetry::admin"),
    ("client", "wire config os::threads os::dial security"),
    ("consensus::zab", "mutant wire config disk"),
    ("consensus::election", "mutant wire config consensus::zab"),
    ("consensus::duplicate_id", ""),
    ("consensus::summary", "wire lineage"),
    ("consensus::rehearsal", "wire::printable"),
    ("consensus::successor", "consensus::rehearsal consensus::zab"),
    ("consensus::moves", "mutant wire"),
    (
        "consensus::extension",
        "wire consensus::moves consensus::rehearsal consensus::summary consensus::zab consensus::election",
    ),
    ("consensus::membership", "mutant wire config disk consensus::zab"),
    (
        "survey",
        "config os::dial security::tls disk wire policy::guard consensus::rehearsal consensus::successor consensus::zab",
    ),
    ("state::tree", "wire lineage security::auth"),
    (
        "state::engine",
        "mutant wire config security::auth policy::throttle disk telemetry::metrics consensus::zab consensus::election state::tree",
    ),
    ("reactor", "mutant wire policy security::auth telemetry::audit telemetry::metrics telemetry::talkers state"),
    ("arbiter", "mutant wire lineage config disk consensus state::tree"),
    ("member", "mutant wire lineage config policy security::auth disk telemetry consensus state reactor arbiter"),
    ("disk::procedures", "mutant wire lineage config os disk consensus state"),
    ("server", "mutant wire config os policy security disk telemetry consensus survey state reactor member"),
    (
        "simulation",
        "mutant wire lineage config policy security::auth disk telemetry consensus state reactor arbiter member",
    ),
    ("commands::terminal", "wire::printable"),
    ("commands::output_file", "os::platform disk"),
    ("commands::environment_file", ""),
    ("commands::installation", "config commands::environment_file"),
    ("commands::own_server", "config os::dial security client commands::installation commands::environment_file"),
    ("commands::bench", "wire config os::platform os::threads os::dial client"),
    ("commands::pipeline", "wire client"),
    ("commands::subtree", "wire client commands::pipeline"),
    (
        "commands::cli",
        "wire config os security::tls telemetry::admin commands::terminal client commands::subtree commands::output_file \
         survey commands::own_server commands::pipeline",
    ),
    ("commands::connect", "config security::tls client commands::cli commands::own_server"),
    ("commands::http", "config os security::tls client survey commands::connect"),
    ("commands::dev", "wire config os telemetry::log_output telemetry::logging server commands::cli"),
    (
        "commands::tools",
        "wire config disk telemetry::admin consensus::membership survey state server commands::terminal commands::own_server client security \
         telemetry::metrics commands::output_file commands::subtree commands::cli commands::connect os os::threads \
         commands::installation commands::environment_file",
    ),
    (
        "commands::ensemble",
        "wire config disk survey commands::terminal client commands::connect commands::http commands::tools \
         commands::output_file commands::own_server os policy::guard security::auth",
    ),
    (
        "commands::top",
        "wire os::threads survey commands::http security::tls telemetry::admin telemetry::talkers commands::cli commands::connect \
         commands::ensemble",
    ),
    (
        "commands::command_line",
        "wire::printable config os survey server commands::ensemble telemetry commands::bench commands::cli commands::connect commands::top commands::dev commands::tools \
         client security::tls commands::own_server",
    ),
    // The public paths. They would hide the layer, so no rule allows them.
    ("proto", "wire::proto"),
    (
        "testing",
        "mutant wire config policy security disk telemetry client consensus state reactor server simulation commands::bench",
    ),
];

/// The modules and layers that run unchanged in the simulator.
const PURE: &str = "wire policy security::mechanism security::auth security::kerberos::protocol \
                    telemetry::audit telemetry::metrics telemetry::talkers consensus::zab consensus::election \
                    consensus::duplicate_id consensus::extension consensus::rehearsal consensus::successor \
                    consensus::summary lineage state reactor arbiter member";

/// The parts of `std` that a pure module must not use. Atomic counters are allowed.
const IMPURE_STD: &str = "env fs io os process thread time sync::mpsc";

/// Other words that a pure module must not contain. A generator with a seed is allowed.
const IMPURE_WORDS: &str = "Mutex RwLock Condvar SystemTime Instant TcpStream TcpListener UdpSocket tokio mio:: crossbeam \
     rand::random rand::rng( rand::fill ThreadRng OsRng from_os_rng";

/// The one pure module with a mutex. It guards the tables that the reactors have in common.
const LEAF_LOCK: &str = "reactor::common::lock";

/// Comments and blank lines do not count towards these limits.
const FILE_LINES_MAX: usize = 800;
const FUNCTION_LINES_MAX: usize = 70;

/// `member::step` and these of its modules may extend `Step`, which can change the whole member. No other may name it,
/// except the root, which creates it.
const STEP_MODULES: &str = "lifecycle election reconfig packets broadcast writes supervision";
const STEP_METHODS_MAX: usize = 120;

/// Whether `path` is, or is inside, one of the space-separated `modules`.
fn is_in(path: &[String], modules: &str) -> bool {
    modules.split_whitespace().any(|module| {
        module.split("::").enumerate().all(|(at, name)| path.get(at).is_some_and(|segment| segment == name))
    })
}

#[track_caller]
fn assert_none(violations: impl IntoIterator<Item = String>) {
    let violations: Vec<String> = violations.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

#[test]
fn the_rules_allow_imports_only_from_above() {
    for (at, (module, allowed)) in RULES.iter().enumerate() {
        for import in allowed.split_whitespace() {
            let is_layer_above = |other: &str| identifier(other) == import && identifier(module) != import;
            let is_above = RULES[..at].iter().any(|(other, _)| *other == import || is_layer_above(other));
            assert!(is_above, "{module} is allowed to import {import}, which is not above it");
        }
    }
}

/// The index of the most specific rule that covers `path`.
fn rule_of(path: &[String]) -> Option<usize> {
    (0..RULES.len()).filter(|at| is_in(path, RULES[*at].0)).max_by_key(|at| RULES[*at].0.len())
}

fn import_violations(module: &Module) -> Vec<String> {
    let file = module.file.display();
    let Some(at) = rule_of(&module.path) else {
        // The crate root and the mod.rs of a layer only declare and re-export modules.
        let is_layer = RULES.iter().any(|(own, _)| module.path == [identifier(own)]);
        return match module.path.is_empty() || is_layer && module.text().trim().is_empty() {
            true => Vec::new(),
            false => vec![format!("{file}: no rule covers this module; add one to RULES")],
        };
    };
    let (own, allowed) = RULES[at];
    let is_allowed = |path: &[String]| (is_in(path, own) || is_in(path, allowed)) && rule_of(path) <= Some(at);
    let imports = module.imports().into_iter().filter(|path| !is_allowed(path));
    imports.map(|path| format!("{file}: {own} must not import crate::{}", path.join("::"))).collect()
}

#[test]
fn every_module_has_a_rule_and_obeys_it() {
    assert_none(modules().iter().flat_map(import_violations));
}

fn purity_violations(module: &Module) -> Vec<String> {
    let text = module.text();
    let std = module.paths_after("std::").into_iter().filter(|path| is_in(path, IMPURE_STD));
    let is_exempt = |word: &str| word == "Mutex" && is_in(&module.path, LEAF_LOCK);
    let words =
        IMPURE_WORDS.split_whitespace().filter(|word| text.contains(word) && !is_exempt(word)).map(str::to_owned);
    let found = std.map(|path| format!("std::{}", path.join("::"))).chain(words);
    found.map(|name| format!("{}: a pure module must not use {name}", module.file.display())).collect()
}

#[test]
fn pure_modules_use_no_io_clock_thread_lock_or_randomness() {
    assert_none(modules().iter().filter(|module| is_in(&module.path, PURE)).flat_map(purity_violations));
}

#[test]
fn only_the_platform_module_depends_on_the_operating_system() {
    assert_none(modules().iter().filter(|module| !is_in(&module.path, "os::platform")).flat_map(|module| {
        let words = ["target_os", "os::linux", "\"/proc", "\"/sys/", "process::nice"].into_iter();
        let found = words.filter(|word| module.text().contains(word));
        found.map(|word| format!("{}: {word} belongs in os::platform", module.file.display()))
    }));
}

#[test]
fn no_code_panics_at_the_limit_on_threads() {
    assert_none(modules().iter().flat_map(|module| {
        let found = ["thread::spawn(", "scope.spawn("].into_iter().filter(|call| module.text().contains(call));
        found.map(|call| format!("{}: use os::threads instead of {call})", module.file.display()))
    }));
}

/// Only [`crate::disk::Operation::Read`] makes an I/O error count as damage.
#[test]
fn a_failed_read_is_reported_as_one() {
    assert_none(modules().iter().flat_map(|module| {
        let found = module.lines.iter().filter(|line| line.contains("StoreError::io(") && line.contains("\"read"));
        found.map(|line| format!("{}: use StoreError::read in {line}", module.file.display()))
    }));
}

/// The import cycles between the direct submodules of `server`, as the imports that are part of one.
fn server_cycles(modules: &[Module]) -> Vec<String> {
    let server = || modules.iter().filter(|module| is_in(&module.path, "server"));
    // What each name in server/mod.rs stands for: a submodule, or an item that it imports from one.
    let mut owners: BTreeMap<String, String> =
        server().filter_map(|module| module.path.get(1)).map(|name| (name.clone(), name.clone())).collect();
    for path in server().filter(|module| module.path.len() == 1).flat_map(|root| root.paths_after("use ")) {
        if owners.contains_key(&path[0]) {
            owners.entry(path[path.len() - 1].clone()).or_insert(path[0].clone());
        }
    }
    let mut edges = BTreeMap::new();
    for module in server().filter(|module| module.path.len() > 1) {
        for path in module.imports().into_iter().filter(|path| is_in(path, "server")) {
            if let Some(to) = path.get(1).and_then(|name| owners.get(name)).filter(|to| **to != module.path[1]) {
                edges.entry((&module.path[1], to)).or_insert(&module.file);
            }
        }
    }
    let reaches = |start: &String, goal: &String| {
        let (mut seen, mut next) = (HashSet::new(), vec![start.clone()]);
        while let Some(at) = next.pop() {
            let targets = edges.keys().filter(|(from, _)| **from == at).map(|(_, to)| *to);
            next.extend(targets.filter(|to| seen.insert(*to)).cloned());
        }
        seen.contains(goal)
    };
    let cyclic = edges.iter().filter(|((from, to), _)| reaches(to, from));
    cyclic.map(|((from, to), file)| format!("{from} -> {to} is part of a cycle ({})", file.display())).collect()
}

#[test]
fn the_server_has_no_import_cycles() {
    assert_none(server_cycles(&modules()));
}

#[test]
fn functions_of_the_member_and_the_server_are_short() {
    let modules = modules();
    assert_none(modules.iter().filter(|module| is_in(&module.path, "member server")).flat_map(|module| {
        let long = module.functions().into_iter().filter(|(_, lines)| *lines > FUNCTION_LINES_MAX);
        long.map(|(name, lines)| format!("{}: {name} has {lines} lines", module.file.display()))
    }));
}

fn step_violation(module: &Module) -> Option<String> {
    let is_allowed = match &module.path[1..] {
        [] => module.impl_blocks("Step").is_empty(),
        [part] if part == "step" => true,
        [part, name] if part == "step" && STEP_MODULES.split(' ').any(|listed| listed == name) => true,
        _ => !module.text().split(|c: char| !c.is_alphanumeric()).any(|word| word == "Step"),
    };

    (!is_allowed).then(|| format!("{}: take the parts that the code needs, not Step", module.file.display()))
}

#[test]
fn step_stays_small_and_in_its_files() {
    let mut modules = modules();
    modules.retain(|module| is_in(&module.path, "member"));
    assert_none(modules.iter().filter_map(step_violation));

    let methods: usize = modules.iter().flat_map(|module| module.impl_blocks("Step")).sum();
    assert!((1..=STEP_METHODS_MAX).contains(&methods), "Step has {methods} methods: move rules into its parts");
}

#[test]
fn the_checks_find_violations() {
    let module = |path: &str, text: &str| {
        let segments: Vec<String> = path.split("::").map(String::from).collect();
        source::parse(&segments, path.as_ref(), text).remove(0)
    };
    for (path, text) in [
        ("wire::unknown", ""),
        ("wire", "fn misplaced() {}"),
        ("disk::format::log", "use crate::{wire::proto::Zxid, server::Server};"),
        ("disk::format::log", "use crate::proto::Zxid;"),
        ("member", "use crate::disk::procedures::Storage;"),
        ("state::tree::node", "use super::super::engine::Engine;"),
    ] {
        assert_eq!(import_violations(&module(path, text)).len(), 1, "{path}: {text}");
    }
    assert_eq!(purity_violations(&module("member", "use std::{fmt, fs::File};")).len(), 1);

    let extension = "impl<S> Step<'_, S> {\n    fn one() {}\n    fn two() {}\n}\nfn free() {}";
    assert_eq!(module("member::step::writes", extension).impl_blocks("Step"), [2]);
    assert_eq!(step_violation(&module("member::step::writes", extension)), None);
    for path in ["member", "member::clients::lease", "member::step::supervision::facts"] {
        assert!(step_violation(&module(path, extension)).is_some(), "{path}");
    }
    assert!(step_violation(&module("member::clients::lease", "fn renew(step: &mut Step<S>) {}")).is_some());

    let server = [
        module("server", "use disk::log::Log;"),
        module("server::admin", "use super::peers;"),
        module("server::peers::link", "use super::super::Log;"),
        module("server::disk::log", "use crate::server::peers::link;"),
    ];
    assert_eq!(server_cycles(&server).len(), 2);
    assert_eq!(server_cycles(&server[..3]).len(), 0);
}

/// Fields of `Config` that only `config` itself reads, with the way in which they take effect.
const READ_INDIRECTLY: &[(&str, &str)] = &[
    ("election_alg", "any value but the default is rejected"),
    ("four_letter_word_whitelist", "four_letter_word_allowed"),
    ("status_report_enabled", "reports_status"),
    ("metrics_http_port", "metrics_plain_port"),
    ("peer_type", "compared with the server list"),
    ("request_rate_identities", "identity_rates"),
    ("request_rate_prefixes", "prefix_rates"),
    ("prefer_ipv4_stack", "AddressFamilies::of"),
    ("prefer_ipv6_addresses", "AddressFamilies::of"),
];

#[test]
fn every_supported_configuration_key_is_read() {
    use crate::config::{Applies, ENTRIES};
    let code: String = modules().iter().filter(|module| !is_in(&module.path, "config")).map(Module::text).collect();
    let indirect = READ_INDIRECTLY.iter().map(|(field, _)| *field);
    let fields: HashSet<&str> = code.split('.').map(identifier).chain(indirect).collect();
    let unread = ENTRIES.iter().filter(|entry| entry.key.applies == Applies::Now && !fields.contains(entry.field));
    assert_none(unread.map(|entry| format!("{} is tagged Now, but no code reads it", entry.key.name)));
}

/// Startup scripts and alerting rules written for Apache ZooKeeper match on these phrases.
#[test]
fn the_log_keeps_the_phrases_that_scripts_match() {
    let modules = modules();
    let shipped = modules.iter().filter(|module| is_in(&module.path, "disk member server"));
    let code: String = shipped.map(Module::text).collect();
    for phrase in [
        "binding to port ",
        "fsync-ing the write ahead log",
        "Too many connections from ",
        "Expiring session 0x",
        "LEADING - LEADER ELECTION TOOK",
    ] {
        assert!(code.contains(phrase), "no log statement contains {phrase:?}");
    }
}

#[test]
fn no_file_is_too_long() {
    let mut paths = vec![source::src()];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let lines = source::code_lines(&fs::read_to_string(&path).unwrap()).len();
            assert!(lines <= FILE_LINES_MAX, "{} has {lines} lines: split it", path.display());
        }
    }
}
