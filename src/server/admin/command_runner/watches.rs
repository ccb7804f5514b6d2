//! Collects the watches of all reactors for `wchs`, `wchc`, `wchp` and `top`. Runs on a worker thread, one command at a
//! time.

use super::{Allowance, Words};
use crate::reactor::{Number, Reactor, WATCH_SHARDS};
use crate::telemetry::admin::view::WatchSummary;
use crate::wire::proto::session::SessionId;
use std::collections::BTreeMap;

/// Counts the data watches, without visiting any.
pub(super) async fn summary(words: &Words) -> WatchSummary {
    let count = |reactor: &Reactor| (reactor.watches().data_connections().count(), reactor.watches().data_count());
    let mut summary = WatchSummary::default();
    for (connections, total) in words.ask(move |reactor, _| count(reactor)).await {
        summary.connections += connections;
        summary.total += total;
    }
    WatchSummary { paths: words.driver.watches.paths(), ..summary }
}

/// Lists the data watches by session. A reactor lists one shard at a time, and serves its clients in between.
pub(super) async fn listing(words: &Words, allowance: &mut Allowance) -> Vec<(SessionId, Vec<String>)> {
    let session = |reactor: &Reactor, number: Number| reactor.connection(number)?.session();
    let sessions = move |reactor: &Reactor| -> Vec<_> {
        reactor.watches().data_connections().filter_map(|number| session(reactor, number)).collect()
    };
    let sessions = words.ask(move |reactor, _| sessions(reactor)).await.into_iter().flatten();
    let mut by_session: BTreeMap<SessionId, Vec<String>> = sessions.map(|session| (session, Vec::new())).collect();
    'shards: for shard in 0..WATCH_SHARDS {
        let list = move |reactor: &Reactor| {
            let mut watches = Vec::new();
            for (path, numbers) in reactor.watches().data_watches_in(shard) {
                watches.extend(numbers.filter_map(|number| Some((session(reactor, number)?, path.clone()))));
            }
            watches
        };
        for (session, path) in words.ask(move |reactor, _| list(reactor)).await.into_iter().flatten() {
            if !allowance.take(&path) {
                break 'shards;
            }
            by_session.entry(session).or_default().push(path.to_string());
        }
    }
    by_session.into_iter().collect()
}
