//! The parts of admin commands that grow with the tree: sessions, ephemeral nodes and quotas. They are read in short
//! steps, so a listing is not a consistent snapshot. Everything here blocks, and runs on a worker thread.

use crate::server::driver::Driver;
use crate::server::tree_lock::TreeLock;
use crate::state::engine::SessionTable;
use crate::state::tree::Tree;
use crate::telemetry::admin::view::{ExpiryBuckets, Sessions};
use crate::telemetry::metrics;
use crate::wire::printable;
use crate::wire::proto::session::SessionId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Bytes of one listing of watches or ephemeral nodes. Building the response takes up to three times as much.
const LISTING_BYTES_MAX: usize = 128 << 20;
/// With `memoryBudgetInMb`, a listing is also limited to the budget divided by this.
const BUDGET_DIVISOR: u64 = 8;
/// The bytes that an entry of a listing costs in addition to its path.
const ENTRY_BYTES: usize = 32;
/// The longest escape sequence, `\u{202e}`.
const ESCAPE_BYTES: usize = 8;
/// How long one step holds the tree's read lock.
const STEP: Duration = Duration::from_millis(2);
/// Pause between steps. Without it, the reader could retake the lock before a waiting writer has woken up.
const STEP_PAUSE: Duration = Duration::from_micros(200);
/// The maximum number of quotas that one scrape reads.
const QUOTAS_MAX: usize = 10_000;
/// The maximum total length of the quota paths that one scrape reads.
const QUOTA_PATH_BYTES_MAX: usize = 4 << 20;

/// The remaining size limit of a listing.
pub(in crate::server) struct ListingBudget {
    bytes: usize,
    exceeded: bool,
}

impl ListingBudget {
    /// Creates the limit for one command. `memory_budget` is `memoryBudgetInMb`, in bytes.
    pub(crate) fn new(memory_budget: Option<u64>) -> Self {
        let share = memory_budget.and_then(|budget| usize::try_from(budget / BUDGET_DIVISOR).ok());
        ListingBudget { bytes: share.unwrap_or(usize::MAX).min(LISTING_BYTES_MAX), exceeded: false }
    }

    /// Accounts for one entry. After the first `false` the listing is incomplete, and must stop.
    pub(crate) fn take(&mut self, path: &str) -> bool {
        let escapes = path.chars().filter(|c| printable::is_unsafe(*c)).count();
        match self.bytes.checked_sub(ENTRY_BYTES + path.len() + escapes * ESCAPE_BYTES) {
            Some(left) => self.bytes = left,
            None => (self.bytes, self.exceeded) = (0, true),
        }
        !self.exceeded
    }

    /// Whether entries were left out.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.exceeded
    }
}

/// Visits the items under the tree's read lock, releasing it after each [`STEP`]. Stops when `visit` returns false.
pub(super) fn in_steps<T>(tree_lock: &TreeLock, items: Vec<T>, mut visit: impl FnMut(&Tree, T) -> bool) {
    let mut items = items.into_iter();
    let mut step = |tree: &Tree| {
        let end = Instant::now() + STEP;
        while items.next().is_some_and(|item| visit(tree, item)) {
            if Instant::now() >= end {
                return true;
            }
        }
        false
    };
    while tree_lock.read(&mut step) {
        std::thread::sleep(STEP_PAUSE);
    }
}

/// The sessions that `dump` shows. `tracks` is whether this server expires the global ones.
pub(super) fn sessions(driver: &Driver, tracks: bool) -> Sessions {
    let offset_ms = driver.clock.wall_ms() - driver.clock.now_ms();
    // Writes wait for this lock: copy under it, sort afterwards.
    let copy = |sessions: &SessionTable| sessions.expiries().collect::<Vec<_>>();
    let buckets = |mut expiries: Vec<(i64, SessionId)>| -> ExpiryBuckets {
        expiries.sort_unstable();
        let buckets = expiries.chunk_by(|one, other| one.0 == other.0);
        buckets.map(|bucket| (bucket[0].0 + offset_ms, bucket.iter().map(|(_, id)| *id).collect())).collect()
    };
    let local =
        driver.member(|member| member.engine().opens_local_sessions().then(|| copy(&member.engine().local_sessions)));
    let local = local.map(buckets);
    if tracks {
        return Sessions::Tracked { local, global: buckets(driver.member(|member| copy(&member.engine().sessions))) };
    }
    let mut global: Vec<_> =
        driver.tree.read(|tree| tree.sessions().iter().map(|(id, timeout_ms)| (*id, *timeout_ms)).collect());
    global.sort_unstable();
    Sessions::Learned { local, global }
}

/// The paths of the ephemeral nodes by owner, sorted.
pub(super) fn ephemerals(tree_lock: &TreeLock, listing_budget: &mut ListingBudget) -> Vec<(SessionId, Vec<String>)> {
    let mut owners: Vec<_> = tree_lock.read(|tree| tree.ephemeral_owners().collect());
    owners.sort_unstable();
    let mut nodes = Vec::new();
    in_steps(tree_lock, owners, |tree, owner| {
        nodes.extend(tree.ephemerals(owner).map(|id| (owner, id)));
        nodes.len() <= LISTING_BYTES_MAX / ENTRY_BYTES
    });
    let mut by_owner = BTreeMap::<SessionId, Vec<String>>::new();
    in_steps(tree_lock, nodes, |tree, (owner, id)| {
        // The node may have been deleted since its id was copied.
        if tree.is_ephemeral_of(owner, id) {
            let path = tree.path(id);
            if listing_budget.take(&path) {
                by_owner.entry(owner).or_default().push(path);
            }
        }
        !listing_budget.is_exceeded()
    });
    by_owner.values_mut().for_each(|paths| paths.sort_unstable());
    by_owner.into_iter().collect()
}

/// The subtrees that have a quota, as far as the limits allow.
fn quota_prefixes(tree_lock: &TreeLock) -> Vec<String> {
    let mut bytes = 0;
    tree_lock.read(|tree| {
        let prefixes = tree.quota_prefixes().take(QUOTAS_MAX).take_while(|prefix| {
            bytes += prefix.len();
            bytes <= QUOTA_PATH_BYTES_MAX
        });
        prefixes.map(str::to_owned).collect()
    })
}

pub(super) fn has_hard_quota(tree_lock: &TreeLock) -> bool {
    let mut is_found = false;
    in_steps(tree_lock, quota_prefixes(tree_lock), |tree, prefix| {
        let (limit, _) = tree.quota(&prefix);
        is_found = limit.count_hard_limit > -1 || limit.byte_hard_limit > -1;
        !is_found
    });
    is_found
}

/// Limits and usage of each namespace that has quotas, summed: nodes allowed, bytes allowed, nodes, bytes. A hard limit
/// takes precedence over a soft one (`QuotaMetricsUtils`).
pub(in crate::server) fn quotas(tree_lock: &TreeLock) -> BTreeMap<String, [i64; 4]> {
    let mut all = BTreeMap::<String, [i64; 4]>::new();
    in_steps(tree_lock, quota_prefixes(tree_lock), |tree, prefix| {
        let key = metrics::namespace_of(&prefix).map(metrics::key_of);
        if let Some(key) = key.filter(|key| all.len() < metrics::KEYS_MAX || all.contains_key(*key)) {
            let (limit, usage) = tree.quota(&prefix);
            let hard_first = |hard: i64, soft: i64| if hard > -1 { hard } else { soft };
            let count_limit = hard_first(limit.count_hard_limit, limit.count);
            let values = [count_limit, hard_first(limit.byte_hard_limit, limit.bytes), usage.count, usage.bytes];
            for (sum, value) in all.entry(key.to_owned()).or_default().iter_mut().zip(values) {
                *sum = sum.saturating_add(value);
            }
        }
        true
    });
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tree::OwnerRules;

    #[test]
    fn a_listing_budget_counts_escapes_and_stays_exceeded() {
        let mut listing_budget = ListingBudget::new(Some(200 * BUDGET_DIVISOR));
        assert!(listing_budget.take(&"a".repeat(20)) && !listing_budget.is_exceeded());
        assert!(!listing_budget.take(&"\x1b".repeat(20)));
        assert!(!listing_budget.take("/") && listing_budget.is_exceeded());
    }

    #[test]
    fn a_writer_gets_the_lock_while_a_listing_runs() {
        let tree_lock = TreeLock::new(Tree::new(OwnerRules::default(), false), 1);
        let written = crate::wire::proto::Zxid(7);
        let mut seen = false;
        std::thread::scope(|scope| {
            let mut writer = None;
            in_steps(&tree_lock, vec![(); 5_000], |tree, ()| {
                writer.get_or_insert_with(|| scope.spawn(|| tree_lock.write_waited(|tree| tree.set_zxid(written))));
                std::thread::sleep(STEP);
                seen = tree.zxid() == written;
                !seen
            });
        });
        assert!(seen);
    }
}
