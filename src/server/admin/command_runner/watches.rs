//! Collects the watches of all reactors for `wchs`, `wchc`, `wchp` and `top`. Runs on a worker thread, one command at a
//! time.

use super::{CommandRunner, ListingBudget};
use crate::reactor::{Reactor, WATCH_SHARDS};
use crate::telemetry::admin::view::WatchSummary;
use crate::wire::proto::session::SessionId;
use hashbrown::HashMap;
use std::collections::BTreeMap;

/// Counts the data watches, without visiting any.
pub(super) async fn summary(runner: &CommandRunner) -> WatchSummary {
    let count = |reactor: &Reactor| (reactor.watches().data_connections().count(), reactor.watches().data_count());
    let mut summary = WatchSummary::default();
    for (connections, total) in runner.query_reactors(move |reactor, _| count(reactor)).await {
        summary.connections += connections;
        summary.total += total;
    }
    WatchSummary { paths: runner.driver.common.watches.data_paths(), ..summary }
}

/// Lists the data watches by session. The table is locked for one shard at a time.
pub(super) async fn listing(
    runner: &CommandRunner,
    listing_budget: &mut ListingBudget,
) -> Vec<(SessionId, Vec<String>)> {
    let sessions = |reactor: &Reactor| {
        let session = |number| Some((reactor.key(number), reactor.connection(number)?.session()?));
        Vec::from_iter(reactor.watches().data_connections().filter_map(session))
    };
    let sessions: HashMap<_, _> =
        runner.query_reactors(move |reactor, _| sessions(reactor)).await.into_iter().flatten().collect();
    let mut by_session = BTreeMap::from_iter(sessions.values().map(|session| (*session, Vec::new())));

    let table = &runner.driver.common.watches;
    'paths: for (path, keys) in (0..WATCH_SHARDS).flat_map(|shard| table.data_watches_in(shard)) {
        for session in keys.iter().filter_map(|key| sessions.get(key)) {
            if !listing_budget.take(&path) {
                break 'paths;
            }
            by_session.entry(*session).or_default().push(path.to_string());
        }
    }
    by_session.into_iter().collect()
}
