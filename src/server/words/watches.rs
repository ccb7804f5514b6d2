//! Collects the watches of all reactors for `wchs`, `wchc`, `wchp` and `top`. Runs on a worker thread, one command at a time.

use super::{Allowance, Words};
use crate::admin::view::WatchSummary;
use crate::proto::session::SessionId;
use crate::reactor::Reactor;
use std::collections::{BTreeMap, HashSet};
use std::hash::BuildHasher;

/// Counts the data watches.
pub(super) async fn summary(words: &Words) -> WatchSummary {
    let count = |reactor: &Reactor| {
        // Hashes of the paths: several reactors may watch the same path.
        let (mut paths, mut total) = (Vec::new(), 0);
        for (path, numbers) in reactor.watches().data_watches() {
            paths.push(foldhash::fast::FixedState::default().hash_one(path));
            total += numbers.count();
        }
        (reactor.watches().data_connections().count(), paths, total)
    };
    let (mut summary, mut distinct) = (WatchSummary::default(), HashSet::new());
    for (connections, paths, total) in words.ask(move |reactor, _| count(reactor)).await {
        summary.connections += connections;
        summary.total += total;
        distinct.extend(paths);
    }
    WatchSummary { paths: distinct.len(), ..summary }
}

/// Lists the data watches by session.
pub(super) async fn listing(words: &Words, allowance: &mut Allowance) -> Vec<(SessionId, Vec<String>)> {
    let list = |reactor: &Reactor| {
        let session = |number| reactor.connection(number).and_then(|connection| connection.session());
        let mut by_session: BTreeMap<SessionId, Vec<String>> =
            reactor.watches().data_connections().filter_map(session).map(|session| (session, Vec::new())).collect();
        for (path, numbers) in reactor.watches().data_watches() {
            for session in numbers.filter_map(session) {
                by_session.entry(session).or_default().push(path.to_owned());
            }
        }
        by_session
    };
    let mut all: Vec<_> = words.ask(move |reactor, _| list(reactor)).await.into_iter().flatten().collect();
    all.iter_mut().for_each(|(_, paths)| paths.retain(|path| allowance.take(path)));
    all
}
