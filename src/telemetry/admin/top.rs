//! The load report, an Oxkeeper extension. The admin command `top` and the four-letter word `otop` write it as JSON,
//! and `oxkeeper top` parses it. Totals are cumulative, so a caller can derive rates from two reports. The rates of the
//! top talkers cover a decaying window; see `talkers`.

use super::jackson::Document;
use super::json::Fields;
use super::view::{View, WatchSummary};
use crate::telemetry::talkers::{Measure, Ranking, Summary};
use crate::wire::proto::OpCode;
use crate::wire::proto::session::SessionId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The number of top talkers in each ranking.
pub(crate) const TALKERS_SHOWN: usize = 20;
/// A rate never decays to zero, so a talker below both of these is left out.
const REQUESTS_PER_S_MIN: f64 = 0.005;
const BYTES_PER_S_MIN: f64 = 1.0;

/// The data that only `top` and `watch_counts` need.
#[derive(Debug, Clone, Default)]
pub(crate) struct Talk {
    /// The rankings, merged from all reactors.
    pub talkers: Summary,
    /// The client address of each session that is connected to this server.
    pub clients: BTreeMap<SessionId, SocketAddr>,
    /// The number of watched paths of each session that is connected to this server.
    pub watches: Vec<(SessionId, usize)>,
    /// The number of sessions that the server tracks.
    pub sessions: usize,
    /// Time since the server started, in milliseconds.
    pub uptime_ms: i64,
    /// Bytes received since the server started.
    pub bytes_received: u64,
    /// Requests rejected by a memory or disk budget, or by a rate limit.
    pub refused: u64,
    /// Wall clock, ms since the Unix epoch.
    pub now_ms: i64,
}

/// The load report of a server.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Top {
    /// The version string, as `srvr` prints it.
    pub version: String,
    /// Role, as `srvr` calls it.
    pub mode: String,
    /// Wall clock, ms since the Unix epoch.
    pub now_ms: i64,
    /// Time since the server started, in milliseconds.
    pub uptime_ms: i64,
    /// The last applied zxid, in hexadecimal with the prefix `0x`.
    pub zxid: String,
    /// The number of znodes.
    pub znodes: usize,
    /// The number of client connections.
    pub connections: usize,
    /// The number of sessions that the server tracks.
    pub sessions: usize,
    /// The number of outstanding requests.
    pub outstanding: usize,
    /// Packets received since the start, or since `srst`.
    pub packets_received: u64,
    /// Packets sent.
    pub packets_sent: u64,
    /// Bytes received.
    pub bytes_received: u64,
    /// Requests rejected by a memory or disk budget, or by a rate limit.
    pub refused: u64,
    /// Request latency statistics.
    pub latency: Latencies,
    /// Watch counts, in total and by session.
    pub watches: WatchFigures,
    /// The top talkers; empty if `topTalkers.enabled` is false.
    pub talkers: Talkers,
}

/// Latencies of requests since the start, or since `srst`, ms.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Latencies {
    /// The lowest latency; 0 before the first request.
    pub min_ms: i64,
    /// The highest latency.
    pub max_ms: i64,
    /// The sum of all latencies.
    pub sum_ms: i64,
    /// The number of requests.
    pub count: u64,
}

/// Watch counts. The watched paths are not included.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct WatchFigures {
    /// Connections with data watches.
    pub connections: usize,
    /// Paths with data watches.
    pub paths: usize,
    /// The total number of data watches.
    pub total: usize,
    /// The sessions with the most watched paths.
    pub sessions: Vec<Watching>,
}

/// The watch count of one session.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Watching {
    /// The session id, in hexadecimal with the prefix `0x`.
    pub session: String,
    /// The client's address.
    pub client: Option<SocketAddr>,
    /// The number of paths with a watch of any kind.
    pub paths: usize,
}

/// The largest sources of load in each dimension.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Talkers {
    /// The half-life of the counts, in milliseconds.
    pub half_life_ms: i64,
    /// By session id, in hexadecimal with the prefix `0x`.
    pub sessions: Ranked,
    /// By client address.
    pub addresses: Ranked,
    /// By authenticated identity. Unauthenticated clients count as `world:anyone`.
    pub identities: Ranked,
    /// By path prefix.
    pub prefixes: Ranked,
    /// By operation type.
    pub operations: Ranked,
}

/// The rankings of one dimension, each in descending order.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ranked {
    /// Ranked by requests per second.
    pub by_requests: Vec<Row>,
    /// Ranked by bytes per second.
    pub by_bytes: Vec<Row>,
    /// Ranked by processing time per second.
    pub by_time: Vec<Row>,
}

impl Ranked {
    /// Returns the ranking for `measure`.
    pub(crate) fn by(&self, measure: Measure) -> &[Row] {
        match measure {
            Measure::Requests => &self.by_requests,
            Measure::Bytes => &self.by_bytes,
            Measure::Time => &self.by_time,
        }
    }
}

/// One entry of a ranking, with its rates over the decaying window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Row {
    /// The session, address, identity, prefix or operation.
    pub name: String,
    /// The client's address, if this row is a session that is connected to this server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<SocketAddr>,
    /// Requests per second.
    pub requests_per_s: f64,
    /// Bytes received and sent per second.
    pub bytes_per_s: f64,
    /// Microseconds of processing time per second.
    pub time_us_per_s: f64,
    /// The maximum overestimate of the rate that the ranking is sorted by.
    pub error_per_s: f64,
}

impl Top {
    /// Builds the report from a view.
    pub(crate) fn of(view: &View) -> Top {
        let (statistics, talk, WatchSummary { connections, paths, total }) =
            (&view.statistics, &view.talk, view.watch_summary);
        let latency = statistics.latency;
        let client = |session: &SessionId| talk.clients.get(session).copied();
        let mut watching = talk.watches.clone();
        watching.sort_by_key(|(session, paths)| (std::cmp::Reverse(*paths), *session));
        watching.truncate(TALKERS_SHOWN);
        let watching = watching.into_iter().map(|(session, paths)| Watching {
            session: hexadecimal(session),
            client: client(&session),
            paths,
        });
        let talkers = &talk.talkers;
        Top {
            version: super::version::full().into(),
            mode: statistics.mode.name().into(),
            now_ms: talk.now_ms,
            uptime_ms: talk.uptime_ms,
            zxid: hexadecimal(statistics.zxid.0),
            znodes: statistics.nodes,
            connections: statistics.connections,
            sessions: talk.sessions,
            outstanding: statistics.outstanding,
            packets_received: statistics.received,
            packets_sent: statistics.sent,
            bytes_received: talk.bytes_received,
            refused: talk.refused,
            latency: Latencies { min_ms: latency.min, max_ms: latency.max, sum_ms: latency.sum, count: latency.count },
            watches: WatchFigures { connections, paths, total, sessions: watching.collect() },
            talkers: Talkers {
                half_life_ms: talkers.half_life_ms,
                sessions: ranked(&talkers.sessions, |session| hexadecimal(*session), client),
                addresses: ranked(&talkers.addresses, ToString::to_string, |_| None),
                identities: ranked(&talkers.identities, Clone::clone, |_| None),
                prefixes: ranked(&talkers.prefixes, Clone::clone, |_| None),
                operations: ranked(&talkers.operations, OpCode::to_string, |_| None),
            },
        }
    }
}

fn hexadecimal(id: i64) -> String {
    format!("0x{id:x}")
}

fn ranked<K>(ranking: &Ranking<K>, name: impl Fn(&K) -> String, client: impl Fn(&K) -> Option<SocketAddr>) -> Ranked {
    // The sketches are not accurate beyond three decimals.
    let rounded = |value: f64| (value * 1e3).round() / 1e3;
    let rows = |measure: Measure| {
        let talkers = ranking.by[measure as usize].iter();
        let rows = talkers.map(|talker| Row {
            name: name(&talker.key),
            client: client(&talker.key),
            requests_per_s: rounded(talker.rate.requests),
            bytes_per_s: rounded(talker.rate.bytes),
            time_us_per_s: rounded(talker.rate.time_us),
            error_per_s: rounded(talker.error),
        });
        rows.filter(|row| row.requests_per_s >= REQUESTS_PER_S_MIN || row.bytes_per_s >= BYTES_PER_S_MIN).collect()
    };
    Ranked { by_requests: rows(Measure::Requests), by_bytes: rows(Measure::Bytes), by_time: rows(Measure::Time) }
}

pub(super) fn text(view: &View, out: &mut String) {
    let document = serde_json::to_string_pretty(&Top::of(view)).expect("these types have only text keys");
    out.push_str(&crate::wire::printable::escape_json(&document));
    out.push('\n');
}

/// Adds the report to the admin server's response.
pub(super) fn json(view: &View, out: &mut Fields) {
    if let Ok(Value::Object(fields)) = serde_json::to_value(Top::of(view)) {
        out.extend(fields);
    }
}

/// Renders the admin command `watch_counts`: the number of watched paths of each session.
pub(super) fn watch_counts_json(view: &View, out: &mut Document) {
    // A session that has just moved may still have two connections.
    let counts = BTreeMap::from_iter(view.talk.watches.iter().copied());
    let counts = counts.into_iter().map(|(session, paths)| (hexadecimal(session), paths));
    out.put_map("session_id_to_watched_path_count", counts);
}

/// Renders `wcnt`: the number of watched paths of each session, in descending order.
pub(super) fn watch_counts(view: &View, out: &mut String) {
    let mut watches = view.talk.watches.clone();
    watches.sort_by_key(|(session, paths)| (std::cmp::Reverse(*paths), *session));
    for (session, paths) in watches {
        out.push_str(&format!("0x{session:x}\t{paths}\n"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::talkers::{Cost, Talker};

    fn view() -> View {
        let rate = Cost { requests: 2.0, bytes: 3.5, time_us: 0.0004 };
        let talker = Talker { key: 0x10, rate, error: 0.25 };
        let gone = Talker { key: 0x11, rate: Cost::default(), error: 0.0 };
        let sessions = Ranking { by: [vec![talker.clone(), gone], vec![talker], Vec::new()] };
        let mut view = View { serving: true, ..View::not_serving() };
        view.talk = Talk {
            talkers: Summary { half_life_ms: 60_000, sessions, ..Summary::default() },
            clients: [(0x10, ([10, 0, 0, 1], 4711).into())].into(),
            watches: vec![(0x12, 1), (0x10, 3), (0x11, 3)],
            ..Talk::default()
        };
        view
    }

    #[test]
    fn the_report_round_trips_through_json() {
        let mut out = String::new();
        text(&view(), &mut out);
        let top: Top = serde_json::from_str(&out).unwrap();
        assert_eq!(top, Top::of(&view()));
        assert_eq!(top.talkers.sessions.by_requests.len(), 1, "idle sessions are omitted");
        let row = &top.talkers.sessions.by(Measure::Bytes)[0];
        assert_eq!((row.name.as_str(), row.client), ("0x10", Some(([10, 0, 0, 1], 4711).into())));
        assert_eq!((row.requests_per_s, row.bytes_per_s, row.time_us_per_s, row.error_per_s), (2.0, 3.5, 0.0, 0.25));
        let watching: Vec<_> = top.watches.sessions.iter().map(|one| (one.session.as_str(), one.paths)).collect();
        assert_eq!(watching, [("0x10", 3), ("0x11", 3), ("0x12", 1)]);
    }

    #[test]
    fn watches_are_counted_by_session_without_a_path() {
        let mut out = String::new();
        watch_counts(&view(), &mut out);
        assert_eq!(out, "0x10\t3\n0x11\t3\n0x12\t1\n");
    }
}
