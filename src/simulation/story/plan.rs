//! The ensemble of a story: three voters with an empty tree, short ticks and otherwise the default settings.

use crate::config::Config;
use crate::disk::{Filling, LogOptions};
use crate::member::Settings;
use crate::security::auth::Policy;
use crate::simulation::FaultMode;
use crate::simulation::clients::SUPER_USER;
use crate::simulation::plan::{Plan, STREAM_PAUSE_MS, Sessions, default_config};
use crate::simulation::size::Size;
use crate::telemetry::metrics::Provider;

pub(super) const SESSION_TIMEOUT_MS: i64 = 6_000;
pub(super) const SYNC_LIMIT_MS: i64 = 5_000;

/// Three voters and an observer, whose clients have sessions of eight times `syncLimit`.
pub(super) fn long_sessions_and_observer() -> Plan {
    Plan { observers: 1, session_timeout_ms: 8 * SYNC_LIMIT_MS as i32, ..three_voters() }
}

/// Three voters whose leader sends its whole tree in every sync.
pub(super) fn only_snap_syncs() -> Plan {
    let mut plan = three_voters();
    plan.config.force_snapshot_sync = true;
    plan.settings = Settings::new(&plan.config, 1, Provider::default());
    plan
}

pub(super) fn with_follower_commit(mut plan: Plan) -> Plan {
    plan.settings.follower_commit = true;
    plan
}

/// Three voters and an observer, with `reconfigEnabled` and a super user.
pub(super) fn reconfigurable() -> Plan {
    let policy = Policy::default();
    let super_digest = Some(policy.digest_algorithm.identity(SUPER_USER));
    let policy = Policy { super_digest, ..policy }.into();

    let mut plan = Plan { observers: 1, reconfigures: true, policy, ..three_voters() };
    plan.config.reconfig_enabled = true;
    plan.settings = Settings::new(&plan.config, 1, Provider::default());
    plan
}

pub(super) fn three_voters() -> Plan {
    let config = Config {
        tick_time_ms: 500,
        init_limit_ticks: 10,
        sync_limit_ticks: 10,
        standalone_enabled: false,
        extended_types_enabled: true,
        ..default_config()
    };

    Plan {
        mode: FaultMode::Strict,
        mild: None,
        is_standalone: false,
        voters: 3,
        grouped: false,
        observers: 0,
        zones: None,
        preferred_leaders: None,
        joiners: 0,
        oracle: None,
        reconfigures: false,
        sessions: Sessions::Global,
        size: Size { znodes: 0, files: 0 },
        has_orphan: false,
        grows: false,
        drill: None,
        log_volumes: 0,
        scrub_pause_ms: 600_000,
        has_proxy: false,
        linearizable: Vec::new(),
        stock_servers: 0,
        older_servers: 0,
        drift_per_mille: [0; 8],
        has_clock_jumps: false,
        memory_bytes: None,
        settings: Settings::new(&config, 1, Provider::default()),
        log: LogOptions { preallocate: 0, filling: Filling::Inline, ..LogOptions::default() },
        config,
        policy: Default::default(),

        // The story adds its clients.
        root: "",
        sets_root_acl: false,
        clients: 0,
        movers: 0,
        has_reader: false,
        has_holder: false,
        tenant: None,
        client_pause_ms: SESSION_TIMEOUT_MS / 12,
        session_timeout_ms: SESSION_TIMEOUT_MS as i32,
        varies_timeouts: false,
        clients_wait: true,

        // The story causes all faults.
        kinds: Vec::new(),
        fault_pause_ms: 0,
        faults_until: 0,
        accidents: Vec::new(),
        accident_pause_ms: 0,
        delay: 0.0,
        false_elections: false,
        stream_pause_ms: STREAM_PAUSE_MS,
        snapshot_pause_ms: 0,
        java_syncs: 0.0,
    }
}
