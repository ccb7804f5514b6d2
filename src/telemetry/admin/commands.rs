//! The table of admin commands. Each entry has the command's names, the data that it needs, its side effect, and its
//! text and JSON renderers. The four-letter words and the admin server share this table.

use super::jackson::Document;
use super::json::{self, Fields};
use super::{monitor, text, top, view::View};

/// A part of the [`View`]. Some parts are expensive to collect, so each command lists those that it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// The counts of requests, packets and znodes, and the server's role.
    Statistics,
    /// The listener's connections.
    Connections,
    /// Sessions by expiry, and their ephemeral nodes.
    Sessions,
    /// Numbers of watches.
    WatchSummary,
    /// Every watch.
    Watches,
    /// The sizes of the data directories.
    Sizes,
    /// The effective settings.
    Settings,
    /// Digests of the tree.
    Digests,
    /// The merged metrics of all threads, and the server's role.
    Metrics,
    /// The host, operating system and user account.
    Environment,
    /// The system properties.
    Properties,
    /// The newest snapshot on disk.
    Snapshot,
    /// The voters, the leader, the connected observers and the server's role.
    Ensemble,
    /// The top talkers, and the number of watched paths of each session.
    Talk,
}

/// A side effect of a command. The server applies it before it renders the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Resets latencies, packet counts and the sizes of responses and proposals, and calls
    /// [`crate::telemetry::metrics::Readings::reset`].
    ResetStatistics,
    /// Resets the statistics of the listener's connections: packets and latencies to 0, the last operation to none, and
    /// the last zxid and cxid to -1.
    ResetConnections,
    /// Resets the statistics of observer connections.
    ResetObservers,
    /// Sets the trace mask.
    SetTraceMask(i64),
}

/// The action that the admin server performs for a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Only send the JSON response.
    Answer,
    /// Take a snapshot and send it. Needs every permission on the root node.
    Snapshot,
    /// Replace all data with the snapshot in the body of a POST. Needs every permission on the root node.
    Restore,
}

/// A command of the admin server, which may also be a four-letter word.
#[derive(Debug)]
pub(crate) struct Command {
    /// The primary name in the admin server's URL.
    pub name: &'static str,
    /// Other names that the admin server accepts, in addition to the four-letter word.
    pub aliases: &'static [&'static str],
    /// The four-letter word; empty if the command has none.
    pub word: &'static str,
    /// The four-letter word's response while the server is not serving; `None` if it responds normally.
    pub(super) not_serving: Option<&'static str>,
    /// Whether the admin server rejects the command while the server is not serving. The four-letter word may differ.
    pub needs_server: bool,
    /// The parts of the view that both the text and the JSON output need.
    pub parts: &'static [Part],
    /// The additional parts that only the JSON output needs.
    pub(super) parts_of_json: &'static [Part],
    /// The side effect of a command that takes no argument.
    pub(super) effect: Option<Effect>,
    pub(super) text: fn(&View, &mut String),
    pub(super) json: fn(&View, &mut Fields),
    /// Writes the fields that grow with the clients or the data. They follow those of `json`.
    pub(super) lists: fn(&View, &mut Document),
    /// The action that the admin server performs for a command.
    pub work: Work,
}

/// The response of most commands while the server is not serving.
pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";
const NOT_SERVING_LINE: &str = "This ZooKeeper instance is not currently serving requests\n";

/// The commands of Apache ZooKeeper, sorted by name.
pub(crate) static COMMANDS: &[Command] = &[
    Command {
        aliases: &["config"],
        ..both("configuration", "conf", &[Part::Settings, Part::Sizes], text::configuration, json::configuration)
    },
    resetting("connection_stat_reset", "crst", Effect::ResetConnections, text::connections_reset),
    listing("connections", "cons", &[Part::Connections], text::connections, json::connections),
    both("dirs", "dirs", &[Part::Sizes], text::dirs, json::dirs),
    listing("dump", "dump", &[Part::Sessions, Part::Connections], text::dump, json::dump),
    Command {
        aliases: &["env"],
        ..always("environment", "envi", &[Part::Environment], text::environment, json::environment)
    },
    always("get_trace_mask", "gtmk", &[], text::trace_mask, json::trace_mask),
    Command { not_serving: Some(NOT_SERVING), ..both("hash", "hash", &[Part::Digests], text::digests, json::digests) },
    only_admin("initial_configuration", &["icfg"], &[Part::Settings], json::initial_configuration),
    Command { not_serving: Some("null"), ..both("is_read_only", "isro", &[], text::is_read_only, json::is_read_only) },
    only_admin("last_snapshot", &["lsnp"], &[Part::Snapshot], json::last_snapshot),
    only_admin("leader", &["lead"], &[Part::Ensemble], json::leader),
    // While the server is not serving, `mntr` prints NOT_SERVING, but the admin server responds with HTTP 500.
    Command { needs_server: false, ..both("monitor", "mntr", &[Part::Metrics], monitor::text, monitor::json) },
    Command {
        effect: Some(Effect::ResetObservers),
        ..only_admin("observer_connection_stat_reset", &["orst"], &[], json::nothing)
    },
    only_admin("observers", &["obsr"], &[Part::Ensemble], json::observers),
    Command { work: Work::Restore, ..only_admin("restore", &["rest"], &[], json::nothing) },
    Command { not_serving: None, ..both("ruok", "ruok", &[], text::imok, json::nothing) },
    Command {
        parts_of_json: &[Part::Sizes, Part::Metrics],
        ..both("server_stats", "srvr", &[Part::Statistics], text::server_stats, json::server_stats)
    },
    always("set_trace_mask", "stmk", &[], text::trace_mask, json::trace_mask),
    Command { work: Work::Snapshot, ..only_admin("snapshot", &["snap"], &[], json::nothing) },
    resetting("stat_reset", "srst", Effect::ResetStatistics, text::statistics_reset),
    Command {
        parts_of_json: &[Part::Sizes, Part::Metrics],
        lists: json::brief_connections,
        ..both("stats", "stat", &[Part::Statistics, Part::Connections], text::stats, json::server_stats)
    },
    Command {
        needs_server: false,
        ..only_admin("system_properties", &["sysp"], &[Part::Properties], json::system_properties)
    },
    only_admin("voting_view", &[], &[Part::Ensemble], json::voting_view),
    both("watch_summary", "wchs", &[Part::WatchSummary], text::watch_summary, json::watch_summary),
    listing("watches", "wchc", &[Part::Watches], text::watches, json::watches),
    listing("watches_by_path", "wchp", &[Part::Watches], text::watches_by_path, json::watches_by_path),
    Command { needs_server: false, ..only_admin("zabstate", &[], &[Part::Ensemble], json::zab_state) },
];

/// The commands that only Oxkeeper has. The admin server's index omits them, so that it matches Java's.
pub(crate) static OWN: &[Command] = &[
    both("top", "otop", &[Part::Talk, Part::Statistics, Part::WatchSummary], top::text, top::json),
    listing("watch_counts", "wcnt", &[Part::Talk], top::watch_counts, top::watch_counts_json),
];

/// Iterates over [`COMMANDS`] and [`OWN`].
pub(crate) fn all() -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().chain(OWN)
}

/// Looks up a command by its name, an alias or its four-letter word.
pub(crate) fn named(name: &str) -> Option<&'static Command> {
    let is_it = |command: &&Command| {
        command.name == name || (!name.is_empty() && command.word == name) || command.aliases.contains(&name)
    };
    all().find(is_it)
}

const fn both(
    name: &'static str,
    word: &'static str,
    parts: &'static [Part],
    text: fn(&View, &mut String),
    json: fn(&View, &mut Fields),
) -> Command {
    let not_serving = Some(NOT_SERVING_LINE);
    Command {
        name,
        aliases: &[],
        word,
        not_serving,
        needs_server: true,
        parts,
        parts_of_json: &[],
        effect: None,
        text,
        json,
        lists: |_, _| {},
        work: Work::Answer,
    }
}

const fn listing(
    name: &'static str,
    word: &'static str,
    parts: &'static [Part],
    text: fn(&View, &mut String),
    lists: fn(&View, &mut Document),
) -> Command {
    Command { lists, ..both(name, word, parts, text, json::nothing) }
}

const fn always(
    name: &'static str,
    word: &'static str,
    parts: &'static [Part],
    text: fn(&View, &mut String),
    json: fn(&View, &mut Fields),
) -> Command {
    Command { not_serving: None, needs_server: false, ..both(name, word, parts, text, json) }
}

const fn only_admin(
    name: &'static str,
    aliases: &'static [&'static str],
    parts: &'static [Part],
    json: fn(&View, &mut Fields),
) -> Command {
    Command { aliases, ..both(name, "", parts, text::nothing, json) }
}

const fn resetting(name: &'static str, word: &'static str, effect: Effect, text: fn(&View, &mut String)) -> Command {
    Command { effect: Some(effect), ..both(name, word, &[], text, json::nothing) }
}
