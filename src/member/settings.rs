//! The settings of a member, derived from the configuration file.

use super::{Member, Now};
use crate::config::{ANY_CONFIG_FILE, Config};
use crate::consensus::election::Pauses;
use crate::consensus::rehearsal;
use crate::consensus::zab::{ServerId, Times};
use crate::policy::size_limit::IgnoredPrefixes;
use crate::policy::throttle::{ConnectionThrottle, ConnectionThrottleSettings, SessionWeights};
use crate::state::engine::ReaperRules;
use crate::telemetry::metrics::Provider;

/// The least time without a leader before read-only clients are served (`QuorumPeer.run`).
const READ_ONLY_AFTER_MS: i64 = 2_000;
/// No buffer is smaller than this, however small the memory budget is.
const BUFFER_BYTES_MIN: usize = 1 << 20;

/// The times of heartbeats and of failure detection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HealthTimes {
    pub heartbeat_ms: i64,
    /// `failover.leaderTimeoutMs`.
    pub leader_timeout_ms: i64,
    /// The default of that timeout. The other limits are multiples of it.
    pub unit_ms: i64,
}

impl HealthTimes {
    fn new(config: &Config, times: Times) -> Self {
        let positive = |ms: i32| Some(i64::from(ms)).filter(|ms| *ms > 0);
        let unit_ms = rehearsal::unit_ms(times.sync_ms);
        let leader_timeout_ms = positive(config.failover_leader_timeout_ms).map_or(unit_ms, |ms| ms.max(100));
        let session_min_ms = positive(config.min_session_timeout_ms).unwrap_or(2 * times.tick_ms);
        // A proof is up to two heartbeats old, and the shortest lease must outlast that well.
        let heartbeat_ms = (leader_timeout_ms.min(unit_ms) / 5).min(session_min_ms / 20).max(10);
        HealthTimes { heartbeat_ms, leader_timeout_ms, unit_ms }
    }

    /// How long a fault lasts before its member counts as sick.
    pub(crate) fn sick_after_ms(self) -> i64 {
        3 * self.unit_ms
    }
}

/// Where the operator wants the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Preference {
    /// `failover.preferredLeaders`.
    pub voters: Vec<ServerId>,
    /// `failover.preferredLeaderDelayMs`.
    pub delay_ms: i64,
}

impl Preference {
    fn new(config: &Config) -> Self {
        let ids = &config.failover_preferred_leaders;
        Preference {
            voters: ids.iter().filter_map(|id| id.parse().ok()).collect(),
            delay_ms: config.failover_preferred_leader_delay_ms.into(),
        }
    }
}

/// Everything that the core reads from the configuration. The simulator shrinks the limits, so that small runs reach them.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// The number of reactors.
    pub reactors: u16,
    /// `jute.maxbuffer`.
    pub frame_max: usize,
    /// The longest string or buffer in a request.
    pub field_max: usize,
    /// `sizeWarning.ignoredPrefixes`.
    pub ignored_sizes: IgnoredPrefixes,
    pub times: Times,
    pub health: HealthTimes,
    /// `rehearsal.intervalMs`, unless the periodic rehearsals are off.
    pub rehearsal_interval_ms: Option<i64>,
    pub preference: Preference,
    /// `maxSessionTimeout`: a distant member raises a short session timeout at most to this.
    pub session_timeout_max_ms: i32,
    /// Whether the peer extension is announced. Only simulated members lack it, as stand-ins for Apache ZooKeeper.
    pub has_extension: bool,
    /// Whether the extension includes cumulative ACKs and COMMITs. The simulator turns this off to model older releases.
    pub is_cumulative: bool,
    /// `followerCommit.enabled`.
    pub follower_commit: bool,
    /// The time between two checks of Zab's timeouts.
    pub check_interval_ms: i64,
    /// How long a learner tries to connect (`connectToLearnerMasterLimit`).
    pub connect_timeout_ms: i64,
    /// `leaderConnectDelayDuringRetryMs`.
    pub redial_delay_ms: i64,
    /// `observer.reconnectDelayMs`.
    pub observer_reconnect_delay_ms: i64,
    /// `observer.election.DelayMs`.
    pub observer_election_delay_ms: i64,
    /// `leader.maxTimeToWaitForEpoch`.
    pub epoch_timeout_ms: Option<i64>,
    /// Set if `readonlymode.enabled`: the time without a leader after which read-only clients are served.
    pub read_only_after_ms: Option<i64>,
    pub notification_pauses: Pauses,
    /// Whether `observerMasterPort` is set.
    pub observer_masters: bool,
    /// Whether `oraclePath` is set.
    pub oracle: bool,
    /// Whether the audit log is on.
    pub audit: bool,
    /// Whether `KeyAuthenticationProvider` is configured.
    pub has_key_scheme: bool,
    /// `sequenceOverflow.refuse`.
    pub refuses_sequence_overflow: bool,
    /// `keeperExtensions.enabled`.
    pub keeper_extensions: bool,
    /// `selfHealing.enabled`.
    pub self_healing: bool,
    /// `forceSync`.
    pub force_sync: bool,
    /// After this many transactions a leader starts a new epoch. Zab itself ends the epoch when half of the rest is used.
    pub epoch_zxids_max: u32,
    /// `holdClients.enabled`.
    pub holds_clients: bool,
    /// `leaderServes`.
    pub leader_serves: bool,
    /// `standaloneEnabled`.
    pub standalone_enabled: bool,
    /// `multiAddress.enabled`.
    pub multi_address: bool,
    /// `forceSnapshotSync`.
    pub force_snapshot_sync: bool,
    /// `leader.maxConcurrentDiffSyncs`.
    pub diff_syncs_max: usize,
    /// `leader.maxConcurrentSnapSyncs`.
    pub snap_syncs_max: usize,
    /// `commitLogCount`.
    pub history_max: usize,
    /// `memoryBudgetInMb`, from which [`Settings::limit_buffers`] derives the limits in bytes.
    pub budget_mb: i64,
    /// The bytes of the transactions that are retained for learners.
    pub history_bytes_max: usize,
    /// The bytes of transactions that may wait for a slow log, once unapplied and once applied, and for the end of a sync.
    pub lag_bytes_max: usize,
    /// The bytes of packets that stay in memory for one learner, and that may be on their way to a quorum.
    pub link_bytes_max: usize,
    /// How many transactions the tree may be ahead of the log. A server is limited only by their memory, which the
    /// simulator's workloads are too small to reach.
    pub ahead_max: usize,
    /// `watchCatchUp.maxBytes`.
    pub changes_bytes_max: u32,
    /// The bytes of a DIFF that may be queued for one learner.
    pub diff_bytes_max: usize,
    /// The bytes that a learner may have unlogged before it stops reading from the leader.
    pub unlogged_bytes_max: usize,
    /// The sessions that expiry handles in one step, while clients wait for the core.
    pub expiry_batch_max: usize,
    /// The transactions that are applied in one hold of the write lock.
    pub apply_batch_max: usize,
    /// `leader.ackLoggingFrequency`.
    pub ack_logging_frequency: i64,
    pub reaper: ReaperRules,
    pub throttle: ConnectionThrottleSettings,
    pub provider: Provider,
    /// The path of zoo.cfg as a shell word, for the commands that the log advises. The server sets it.
    pub config_file: String,
}

impl Settings {
    /// The settings for a server with this configuration.
    pub(crate) fn new(config: &Config, reactors: u16, provider: Provider) -> Settings {
        let size = |value: i32| usize::try_from(value).unwrap_or(0);
        let tick_ms = i64::from(config.tick_time_ms);
        let ticks = |count: i32| tick_ms * i64::from(count.max(1));
        let init_ms = ticks(config.init_limit_ticks);
        let times = Times { tick_ms, init_ms, sync_ms: ticks(config.sync_limit_ticks) };
        let mut settings = Settings {
            reactors,
            frame_max: size(config.jute_max_buffer),
            field_max: size(config.jute_max_buffer).saturating_add(size(config.jute_extra_size)),
            ignored_sizes: IgnoredPrefixes::new(&config.size_warning_ignored_prefixes),
            times,
            health: HealthTimes::new(config, times),
            rehearsal_interval_ms: rehearsal_interval_ms(config),
            preference: Preference::new(config),
            session_timeout_max_ms: config.max_session_timeout_ms,
            has_extension: true,
            is_cumulative: true,
            follower_commit: config.follower_commit_enabled,
            check_interval_ms: (tick_ms / 4).clamp(5, 500),
            // An unreachable leader waits for `initLimit` too. Learners that gave up at the same moment would elect it again.
            connect_timeout_ms: Some(config.connect_to_learner_master_limit_ticks)
                .filter(|limit| *limit > 0)
                .map_or(init_ms / 2, ticks),
            redial_delay_ms: i64::from(config.leader_connect_delay_during_retry_ms).max(0),
            observer_reconnect_delay_ms: config.observer_reconnect_delay_ms,
            observer_election_delay_ms: config.observer_election_delay_ms,
            epoch_timeout_ms: Some(i64::from(config.leader_max_time_to_wait_for_epoch_ms)).filter(|ms| *ms >= 0),
            read_only_after_ms: config.read_only_mode.then(|| tick_ms.max(READ_ONLY_AFTER_MS)),
            notification_pauses: notification_pauses(config),
            observer_masters: config.observer_master_port > 0,
            oracle: config.oracle_path.is_some(),
            audit: config.audit_enable,
            has_key_scheme: config.auth_schemes().contains(crate::security::auth::key::SCHEME),
            refuses_sequence_overflow: config.sequence_overflow_refuse,
            keeper_extensions: config.keeper_extensions_enabled,
            epoch_zxids_max: u32::MAX - (1 << 25),
            self_healing: config.self_healing_enabled,
            force_sync: config.force_sync,
            holds_clients: config.hold_clients_enabled,
            leader_serves: config.leader_serves,
            standalone_enabled: config.standalone_enabled,
            multi_address: config.multi_address_enabled,
            force_snapshot_sync: config.force_snapshot_sync,
            diff_syncs_max: size(config.leader_max_concurrent_diff_syncs).max(1),
            snap_syncs_max: size(config.leader_max_concurrent_snap_syncs).max(1),
            history_max: usize::try_from(config.commit_log_count).unwrap_or(500),
            ahead_max: usize::MAX,
            budget_mb: 0,
            history_bytes_max: 0,
            lag_bytes_max: 0,
            link_bytes_max: 0,
            changes_bytes_max: u32::try_from(config.watch_catch_up_max_bytes).unwrap_or(0),
            diff_bytes_max: 0,
            unlogged_bytes_max: 0,
            expiry_batch_max: 1_000,
            apply_batch_max: 64,
            ack_logging_frequency: i64::from(config.leader_ack_logging_frequency),
            reaper: ReaperRules {
                interval_ms: u64::try_from(config.container_check_interval_ms).unwrap_or(0).max(1),
                max_per_minute: u32::try_from(config.container_max_per_minute).unwrap_or(0).max(1),
                never_used_ms: config.container_max_never_used_interval_ms,
            },
            throttle: connection_throttle(config),
            provider,
            config_file: ANY_CONFIG_FILE.into(),
        };
        settings.limit_buffers(config.memory_budget_mb);
        settings
    }

    /// Other members' clients fill these buffers, so the budget cannot refuse their writes. A memory limit leaves room for an
    /// eighth of the budget for the retained transactions, and for about as much for the rest (`policy::guard::Footprint`).
    fn limit_buffers(&mut self, budget_mb: i64) {
        let budget =
            usize::try_from(budget_mb).ok().filter(|mb| *mb > 0).map_or(usize::MAX, |mb| mb.saturating_mul(1 << 20));
        let share = |divisor: usize, max_mb: usize| (budget / divisor).clamp(BUFFER_BYTES_MIN, max_mb << 20);

        self.budget_mb = budget_mb;
        self.history_bytes_max = budget / 8;
        self.unlogged_bytes_max = share(16, 64);
        self.lag_bytes_max = share(32, 64);
        self.link_bytes_max = share(32, 128);
        self.diff_bytes_max = share(32, 4);
    }
}

impl Member {
    /// Takes the keys that a reload can change. They apply to later requests only, so this has no outputs.
    pub(crate) fn reload(&mut self, config: &Config, now: Now) {
        self.clients.engine.set_enforce_quota(config.enforce_quota);
        self.settings.ignored_sizes = IgnoredPrefixes::new(&config.size_warning_ignored_prefixes);
        self.settings.rehearsal_interval_ms = rehearsal_interval_ms(config);

        if config.memory_budget_mb != self.settings.budget_mb {
            self.settings.limit_buffers(config.memory_budget_mb);
            self.role.limit_buffers(&self.settings);
        }

        let before = std::mem::replace(&mut self.settings.preference, Preference::new(config));
        if let Some(quorum) = &mut self.quorum
            && before.voters != self.settings.preference.voters
        {
            quorum.placement.list_changed();
        }

        let throttle = connection_throttle(config);
        if throttle != self.settings.throttle {
            self.settings.throttle = throttle;
            self.clients.intake.throttle = ConnectionThrottle::new(throttle, now.ms());
        }
    }
}

fn rehearsal_interval_ms(config: &Config) -> Option<i64> {
    Some(i64::from(config.rehearsal_interval_ms)).filter(|ms| *ms > 0)
}

fn notification_pauses(config: &Config) -> Pauses {
    Pauses {
        min_ms: i64::from(config.fastleader_min_notification_interval_ms),
        max_ms: i64::from(config.fastleader_max_notification_interval_ms),
    }
}

fn connection_throttle(config: &Config) -> ConnectionThrottleSettings {
    ConnectionThrottleSettings {
        tokens: config.connection_throttle_tokens,
        fill_time_ms: config.connection_throttle_fill_time_ms,
        fill_count: config.connection_throttle_fill_count,
        freeze_time_ms: config.connection_throttle_freeze_time_ms,
        drop_increase: config.connection_throttle_drop_increase,
        drop_decrease: config.connection_throttle_drop_decrease,
        decrease_ratio: config.connection_throttle_decrease_ratio,
        weights: config.connection_throttle_weight_enabled.then(|| {
            SessionWeights::new(
                config.connection_throttle_global_session_weight,
                config.connection_throttle_local_session_weight,
                config.connection_throttle_renew_session_weight,
            )
        }),
    }
}
