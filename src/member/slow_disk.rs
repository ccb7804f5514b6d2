//! Keeps one slow or hung disk from delaying clients.
//!
//! While its log is slow, a member applies committed transactions ahead of it, as Apache ZooKeeper always does: a quorum
//! has them on disk. The disk is sick only if it is much slower than the quorum, so nothing moves when all disks are slow.
//! A leader with a sick disk hands over.

use super::role::Role;
use super::settings::HealthTimes;
use super::{SharedTree, Step};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;

/// A log trails if it takes this many times as long as the quorum. Group commit alone makes waits differ by a factor of two.
const TRAILING_FACTOR: i64 = 4;
/// The minimum time between two hand-overs by one member, in multiples of `HealthTimes::unit_ms`. It may be the
/// leader's work that makes a disk slow.
const HAND_OVER_INTERVAL: i64 = 60;

/// Measures how long transactions wait for something, one at a time.
#[derive(Default)]
struct Wait {
    sample: Option<(Zxid, i64)>,
    longest_ms: Option<i64>,
}

impl Wait {
    fn observe(&mut self, done: Zxid, last: Zxid, now_ms: i64) {
        if let Some((_, since_ms)) = self.sample.take_if(|(zxid, _)| *zxid <= done) {
            self.longest_ms = self.longest_ms.max(Some(now_ms - since_ms));
        }
        if done < last {
            self.sample.get_or_insert((last, now_ms));
        }
    }

    fn current_ms(&self, now_ms: i64) -> i64 {
        self.sample.map_or(0, |(_, since_ms)| now_ms - since_ms)
    }

    /// The longest wait since the last call, and whether any has ended.
    fn take(&mut self, now_ms: i64) -> (i64, bool) {
        let ended = self.longest_ms.take();
        (self.current_ms(now_ms).max(ended.unwrap_or(0)), ended.is_some())
    }
}

/// Compares this member's log with the quorum.
#[derive(Default)]
pub(super) struct DiskLag {
    log: Wait,
    commit: Wait,
    /// The recent peak of `commit`.
    commit_wait_ms: i64,
    /// The time in which the log has trailed, less the time in which it has kept up.
    trailed_ms: i64,
    is_slow: bool,
    is_sick: bool,
    next_hand_over_ms: i64,
}

impl DiskLag {
    /// The member begins to serve. During the sync its log also waited for barrier jobs, which does not show a slow disk.
    pub fn begin_role(&mut self) {
        self.discard_samples();
        self.is_slow &= self.is_sick;
    }

    /// The samples include a pause of the process, or belong to an earlier role.
    pub fn discard_samples(&mut self) {
        (self.log, self.commit) = Default::default();
    }

    /// Runs with each heartbeat. An observer sees no proposals, so the leader says how long its commits take. Returns
    /// whether the log trails now, and has done so for long.
    fn assess(&mut self, leaders_wait_ms: Option<i64>, now_ms: i64, times: HealthTimes) -> bool {
        let ((log_ms, has_logged), (commit_ms, _)) = (self.log.take(now_ms), self.commit.take(now_ms));
        self.commit_wait_ms = commit_ms.max(self.commit_wait_ms - times.heartbeat_ms / 2);
        self.is_slow = log_ms > times.unit_ms / 20 || self.is_slow && !has_logged;
        let is_slower = |leaders_ms: i64| log_ms > TRAILING_FACTOR * self.commit_wait_ms.max(leaders_ms);
        let is_slower = leaders_wait_ms.is_some_and(is_slower) || mutant::is(Mutant::DiskJudgedAlone);
        let trails = log_ms > times.unit_ms / 10 && is_slower;
        self.trailed_ms += match (trails, has_logged) {
            (true, _) => times.heartbeat_ms,
            (false, true) => -times.heartbeat_ms,
            (false, false) => -times.heartbeat_ms / 4,
        };
        self.trailed_ms = self.trailed_ms.clamp(0, times.sick_after_ms());
        let has_lasted = self.trailed_ms == times.sick_after_ms();
        self.is_sick = has_lasted || self.is_sick && self.trailed_ms > 0;
        has_lasted
    }

    pub fn commit_wait_ms(&self) -> i64 {
        self.commit_wait_ms
    }

    /// Whether the log trails the quorum.
    pub fn is_sick(&self) -> bool {
        self.is_sick
    }

    /// How long the current write has taken, whatever the other disks do.
    pub fn stalled_ms(&self, now_ms: i64) -> i64 {
        self.log.current_ms(now_ms)
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// Runs after every input.
    pub(super) fn measure_disk(&mut self) {
        let (role, Some(quorum)) = (&self.member.role, &mut self.member.quorum) else { return };
        let history = role.history();
        let committed = role.learning().map_or(history.decided(), |learning| learning.learner.committed());
        quorum.disk.log.observe(history.logged(), history.last(), self.now.ms());
        quorum.disk.commit.observe(committed, history.last(), self.now.ms());
    }

    pub(super) fn watch_disk(&mut self) {
        let (now_ms, times) = (self.now.ms(), self.member.settings.health);
        let leaders_wait_ms = match &self.member.role {
            _ if !self.member.is_in_epoch() => None,
            Role::Learning(learning) if learning.learner.observes() && !learning.has_extension => None,
            role => Some(role.learning().map_or(0, |learning| learning.report.commit_wait_ms)),
        };
        let disk = &mut self.member.quorum().disk;
        let hands_over = disk.assess(leaders_wait_ms, now_ms, times) && now_ms >= disk.next_hand_over_ms;
        let applies_ahead = disk.is_slow && !mutant::is(Mutant::ClientsWaitForSlowDisk);
        if !self.member.is_in_epoch() {
            return;
        }
        let mut out = Vec::new();
        match &mut self.member.role {
            Role::Leading(leading) => leading.leader.apply_ahead(applies_ahead, &mut out),
            role => role.as_learner().learner.apply_ahead(applies_ahead, &mut out),
        }
        self.perform(out);
        if hands_over
            && self.others_can_elect()
            && let Ok(successor) = self.member.successor(None)
        {
            tracing::warn!(successor, "handing over the leadership: this server's disk is much slower than a quorum");
            self.member.quorum().disk.next_hand_over_ms = now_ms + HAND_OVER_INTERVAL * times.unit_ms;
            self.hand_over(successor);
        }
    }

    /// Tells snapshots how far the log is, if the tree has been ahead of it.
    pub(super) fn publish_log_position(&mut self) {
        if self.member.is_tree_ahead {
            let logged = self.member.role.history().logged_if_behind();
            self.member.is_tree_ahead = logged.is_some();
            self.shared.write(|tree| tree.set_logged(logged));
        }
    }
}
