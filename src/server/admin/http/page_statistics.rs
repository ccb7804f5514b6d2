//! Computes the expensive parts of the web page: the status of the whole ensemble, latency percentiles, and the largest
//! subtrees. Each has a bounded cost.

use super::super::command_runner::Viewer;
use super::Running;
use crate::config::Config;
use crate::security::tls::Dialler;
use crate::server::threads::blocking;
use crate::server::tree_lock::TreeLock;
use crate::state::tree::{Node, Tree};
use crate::survey::{Prober, RESPONSE_TIMEOUT, Seed};
use crate::telemetry::metrics;
use crate::wire::proto::acl;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// However many pages are open, the other members are queried at most this often.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// Children of one znode that are ranked, and how many of them under one hold of the tree's lock.
const RANKED_MAX: usize = 1_000_000;
const RANKED_PER_STEP: usize = 5_000;
/// The children with the most znodes, whose bytes are measured.
const MEASURED_MAX: usize = 100;
/// Znodes that are visited under one hold of the lock. The bytes of a larger subtree are extrapolated.
const SAMPLE_MAX: usize = 5_000;
/// Pause after each release of the lock, so that a waiting writer can acquire it.
const STEP_PAUSE: Duration = Duration::from_micros(200);
/// A child with a longer name is left out.
const NAME_BYTES_MAX: usize = 1024;

/// Surveys the ensemble for the page.
pub(super) struct EnsembleView {
    /// Set on a member without a plaintext client port. It queries the others over TLS, with its own certificate.
    tls: Option<Arc<Config>>,
    latest: tokio::sync::Mutex<Option<(Instant, Value)>>,
}

impl EnsembleView {
    pub(super) fn new(config: &Config) -> Self {
        let needs_tls = config.is_quorum() && config.client_port.is_none() && config.secure_client_port.is_some();
        EnsembleView { tls: needs_tls.then(|| Arc::new(config.clone())), latest: Default::default() }
    }

    pub(super) async fn status(&self, running: &Running) -> Value {
        let mut latest = self.latest.lock().await;
        if let Some((_, status)) = latest.as_ref().filter(|(at, _)| at.elapsed() < SURVEY_INTERVAL) {
            return status.clone();
        }
        let (tls, runner) = (self.tls.clone(), running.runner.clone());
        let survey = move || {
            // The stores are loaded for each survey, because they may have been rotated.
            let prober = Prober { tls: tls.and_then(|config| Dialler::new(&config).ok()), timeout: RESPONSE_TIMEOUT };
            let report = runner.status_report(0);
            let (id, address) = (report.id, runner.own_address(&report));
            let status = prober.survey_from(&[Seed { address, report }], Some(&|| runner.status_report(0)));
            status.map_or_else(|why| json!({ "error": why }), |status| json!({ "own_id": id, "status": status }))
        };
        let status = blocking(survey).await.unwrap_or_default();
        latest.insert((Instant::now(), status)).1.clone()
    }
}

/// Percentiles in milliseconds, as `mntr` has them.
pub(super) fn latencies(readings: &metrics::Readings) -> Value {
    let row = |name: &str, wanted| {
        let (.., values) = readings.summaries().find(|(summary, ..)| *summary == wanted)?;
        let [p50, p90, p99, p999] = [0.5, 0.9, 0.99, 0.999].map(|quantile| values.ranked(quantile));
        Some(json!({ "name": name, "count": values.count(), "p50": p50, "p90": p90, "p99": p99, "p999": p999 }))
    };
    let rows = [row("reads", metrics::READLATENCY), row("writes", metrics::UPDATELATENCY)];
    let is_recent = readings.provider() == metrics::Provider::Prometheus;
    json!({ "rows": rows.into_iter().flatten().collect::<Value>(), "is_recent": is_recent })
}

fn may_read(tree: &Tree, node: &Node, viewer: &Viewer) -> bool {
    viewer.policy.permits(tree.acl(node.acl()).map(|list| &**list), acl::READ, &viewer.identities)
}

/// The largest children of `path`. `None` if it does not exist, or the viewer may not list it.
pub(super) fn largest_subtrees(tree_lock: &TreeLock, path: &str, viewer: &Viewer) -> Option<Value> {
    let (mut largest, mut total) = (BinaryHeap::new(), 0);
    for start in (0..RANKED_MAX).step_by(RANKED_PER_STEP) {
        total = tree_lock.read(|tree| {
            let children = tree.get(path).filter(|node| may_read(tree, node, viewer))?.children();
            for id in children.iter().skip(start).take(RANKED_PER_STEP) {
                let node = tree.node(*id);
                let size = (tree.descendant_count(*id), node.data_len());
                let is_larger =
                    largest.len() < MEASURED_MAX || largest.peek().is_some_and(|Reverse((least, _))| size > *least);
                if is_larger && node.name().len() <= NAME_BYTES_MAX && may_read(tree, node, viewer) {
                    largest.push(Reverse((size, node.name().to_owned())));
                }
                if largest.len() > MEASURED_MAX {
                    largest.pop();
                }
            }
            Some(children.len())
        })?;
        if start + RANKED_PER_STEP >= total {
            break;
        }
        std::thread::sleep(STEP_PAUSE);
    }
    let measured = largest.into_sorted_vec().into_iter().filter_map(|Reverse((_, name))| {
        std::thread::sleep(STEP_PAUSE);
        tree_lock.read(|tree| measure(tree, format!("{}/{name}", path.trim_end_matches('/')), viewer))
    });
    Some(json!({ "path": path, "children": total, "subtrees": measured.collect::<Value>() }))
}

/// Counts the znodes and data bytes of a subtree. Only data that the viewer may read is counted.
fn measure(tree: &Tree, path: String, viewer: &Viewer) -> Option<Value> {
    let top = tree.find(&path)?;
    let (nodes, tops) = (tree.descendant_count(top) + 1, [top]);
    let (mut levels, mut visits, mut covered, mut bytes) = (vec![tops.iter()], 0, 0, 0);
    let mut verdict = None;
    while let Some(level) = levels.last_mut().filter(|_| visits < SAMPLE_MAX) {
        let Some(id) = level.next() else {
            levels.pop();
            continue;
        };
        let node = tree.node(*id);
        // Consecutive znodes usually have the same ACL, so the last result is reused.
        verdict = verdict
            .filter(|(list, _)| *list == node.acl())
            .or_else(|| Some((node.acl(), may_read(tree, node, viewer))));
        (visits, covered) = (visits + 1, covered + 1);
        if verdict.is_some_and(|(_, is_readable)| is_readable) {
            bytes += node.data_len() as u64;
            levels.push(node.children().iter());
        } else {
            covered += tree.descendant_count(*id);
        }
    }
    let bytes = bytes.saturating_mul(nodes as u64) / covered as u64;
    Some(json!({ "path": path, "nodes": nodes, "bytes": bytes, "is_estimate": covered < nodes }))
}
