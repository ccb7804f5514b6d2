//! House rules as a test: who may know whom, and what the pure rooms may not touch (see ARCHITECTURE.md).

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Rooms and the rooms they may name. `tests.rs` and `#[cfg(test)]` parts may name more.
const ROOMS: &[(&str, &[&str])] = &[
    ("jute", &[]),
    ("proto", &["jute"]),
    ("tree", &["jute", "proto", "auth"]),
    ("auth", &["jute", "proto"]),
    ("throttle", &["proto"]),
    ("talkers", &["jute", "proto"]),
    ("audit", &["jute", "proto"]),
    ("guard", &["jute", "proto"]),
    ("engine", &["jute", "proto", "tree", "auth", "throttle", "store", "config", "quorum", "zab", "metrics"]),
    ("zab", &["mutant", "jute", "proto", "store", "config"]),
    (
        "reactor",
        &["mutant", "jute", "proto", "tree", "auth", "engine", "throttle", "talkers", "audit", "guard", "metrics"],
    ),
    ("store", &["mutant", "jute", "proto", "config"]),
    ("config", &[]),
    ("terminal", &[]),
    ("quorum", &["mutant", "jute", "proto", "zab", "config"]),
    ("membership", &["config", "store", "zab"]),
    ("metrics", &["proto"]),
    ("admin", &["proto", "metrics", "auth", "talkers"]),
    ("tls", &["config"]),
    ("client", &["jute", "proto", "tls"]),
    ("cli", &["client", "proto", "config", "admin", "clock", "tls", "terminal"]),
    ("dev", &["cli", "config", "server", "signals"]),
    ("top", &["admin", "talkers", "cli", "tls"]),
    ("tools", &["jute", "proto", "store", "tree", "engine", "admin", "config", "terminal", "membership"]),
];

/// Rooms that run unchanged in a simulator.
const PURE: &[&str] = &[
    "jute", "proto", "tree", "auth", "throttle", "talkers", "audit", "guard", "engine", "zab", "reactor", "quorum",
    "metrics",
];

/// What a pure room must not say. Shared counters are allowed; clocks, threads, locks, files, sockets and chance are not.
const IMPURE: &[&str] = &[
    "std::fs",
    "std::io",
    "std::thread",
    "std::time",
    "std::process",
    "std::env",
    "Mutex",
    "RwLock",
    "Condvar",
    "tokio",
    "rand::",
    "SystemTime",
    "Instant",
    "TcpStream",
];

const LAYERS: &[&str] = &["wire", "os", "policy", "telemetry", "consensus", "state", "commands"];

fn holds(module: &str) -> impl Fn(&PathBuf) -> bool {
    move |dir| !module.is_empty() && (dir.join(module).is_dir() || dir.join(format!("{module}.rs")).is_file())
}

fn files(room: &str) -> Vec<PathBuf> {
    fn walk(dir: &Path, out: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, out);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                out.push(path);
            }
        }
    }
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let src = LAYERS.iter().map(|layer| src.join(layer)).find(holds(room)).unwrap_or(src);
    let mut out = Vec::new();
    match src.join(room).is_dir() {
        true => walk(&src.join(room), &mut out),
        false => out.push(src.join(format!("{room}.rs"))),
    }
    out
}

/// The lines of a file in front of its tests, comments left out.
fn code(path: &Path) -> Vec<String> {
    let name = path.file_name().unwrap().to_string_lossy();
    if name.contains("test") || path.components().any(|part| part.as_os_str() == "tests") {
        return Vec::new();
    }
    let text = fs::read_to_string(path).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    // Tests in a file of their own are only named here.
    let begins = |two: &[&str]| two[0].starts_with("#[cfg(test)]") && !two[1].ends_with(';');
    let end = lines.windows(2).position(begins).unwrap_or(lines.len());
    let code = lines[..end].iter().filter(|line| !line.trim_start().starts_with("//"));
    code.map(|line| (*line).to_owned()).collect()
}

#[test]
fn rooms_know_only_whom_they_may() {
    for (room, allowed) in ROOMS {
        for file in files(room) {
            for line in code(&file) {
                for (at, _) in line.match_indices("crate::") {
                    let rest = &line[at + "crate::".len()..];
                    let inside = |layer: &&str| rest.strip_prefix(layer)?.strip_prefix("::");
                    let rest = LAYERS.iter().find_map(inside).unwrap_or(rest);
                    let named: String = rest.chars().take_while(|c| c.is_ascii_lowercase() || *c == '_').collect();
                    let fine =
                        named.is_empty() || named == *room || named == "printable" || allowed.contains(&named.as_str());
                    let macro_of_jute = named == "jute" && rest.starts_with("jute!");
                    assert!(fine || macro_of_jute, "{} names crate::{named}:\n{line}", file.display());
                }
            }
        }
    }
}

#[test]
fn pure_rooms_touch_no_clock_file_socket_thread_or_chance() {
    for room in PURE {
        for file in files(room) {
            for line in code(&file) {
                for word in IMPURE {
                    assert!(!line.contains(word), "{} says {word}:\n{line}", file.display());
                }
            }
        }
    }
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Keys that are obeyed in `config` itself, or asked for by a method there.
const ASKED_OTHERWISE: &[(&str, &str)] = &[
    ("election_alg", "another than the default is refused"),
    ("four_letter_word_whitelist", "four_letter_word_allowed"),
    ("peer_type", "compared with the list of servers"),
    ("request_rate_identities", "identity_rates"),
    ("request_rate_prefixes", "prefix_rates"),
];

#[test]
fn a_key_that_is_said_to_work_is_read_by_somebody() {
    let config = files("config");
    let others = files("").into_iter().filter(|file| !config.contains(file));
    let code: Vec<String> = others.flat_map(|file| code(&file)).collect();
    let fields: HashSet<&str> = code.iter().flat_map(|line| line.split('.').skip(1)).map(first_word).collect();
    for entry in crate::config::ENTRIES.iter().filter(|entry| entry.key.applies == crate::config::Applies::Now) {
        let otherwise = ASKED_OTHERWISE.iter().any(|(field, _)| *field == entry.field);
        assert!(otherwise || fields.contains(entry.field), "{} is tagged Now, and nobody reads it", entry.key.name);
    }
}

/// Those of the original, as scripts that wait for a server and rules that alert on its log look for them.
#[test]
fn the_log_says_what_scripts_look_for() {
    let code: String = ["server", "store"].into_iter().flat_map(files).flat_map(|file| code(&file)).collect();
    for phrase in [
        "binding to port ",
        "fsync-ing the write ahead log",
        "Too many connections from ",
        "Expiring session 0x",
        "LEADING - LEADER ELECTION TOOK",
    ] {
        assert!(code.contains(phrase), "nobody says {phrase:?}");
    }
}

#[test]
fn no_file_outgrows_a_head() {
    for file in files("") {
        let lines = fs::read_to_string(&file).unwrap().lines().count();
        assert!(lines <= 800, "{} has {lines} lines: split it", file.display());
    }
}
