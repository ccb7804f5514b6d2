//! Collects the watches of all reactors for `wchs`, `wchc`, `wchp` and `top`. Runs on a worker thread, one command at a
//! time.

use super::{CommandRunner, ListingBudget};
use crate::reactor::{Number, Reactor, WATCH_SHARDS};
use crate::telemetry::admin::view::WatchSummary;
use crate::wire::proto::session::SessionId;
use std::collections::BTreeMap;

/// Counts the data watches, without visiting any.
pub(super) async fn summary(runner: &CommandRunner) -> WatchSummary {
    let count = |reactor: &Reactor| (reactor.watches().data_connections().count(), reactor.watches().data_count());
    let mut summary = WatchSummary::default();
    for (connections, total) in runner.query_reactors(move |reactor, _| count(reactor)).await {
        summary.connections += connections;
        summary.total += total;
    }
    WatchSummary { paths: runner.driver.watches.paths(), ..summary }
}

/// Lists the data watches by session. A reactor lists one shard at a time, and serves its clients in between.
pub(super) async fn listing(
    runner: &CommandRunner,
    listing_budget: &mut ListingBudget,
) -> Vec<(SessionId, Vec<String>)> {
    let session = |reactor: &Reactor, number: Number| reactor.connection(number)?.session();
    let sessions = move |reactor: &Reactor| -> Vec<_> {
        reactor.watches().data_connections().filter_map(|number| session(reactor, number)).collect()
    };
    let sessions = runner.query_reactors(move |reactor, _| sessions(reactor)).await.into_iter().flatten();
    let mut by_session: BTreeMap<SessionId, Vec<String>> = sessions.map(|session| (session, Vec::new())).collect();
    'shards: for shard in 0..WATCH_SHARDS {
        let list = move |reactor: &Reactor| {
            let mut watches = Vec::new();
            for (path, numbers) in reactor.watches().data_watches_in(shard) {
                watches.extend(numbers.filter_map(|number| Some((session(reactor, number)?, path.clone()))));
            }
            watches
        };
        for (session, path) in runner.query_reactors(move |reactor, _| list(reactor)).await.into_iter().flatten() {
            if !listing_budget.take(&path) {
                break 'shards;
            }
            by_session.entry(session).or_default().push(path.to_string());
        }
    }
    by_session.into_iter().collect()
}
