//! Converts requests to transactions, like `PrepRequestProcessor`. The engine validates a request against the tree and
//! the outstanding changes, assigns a zxid, and encodes the transaction once for both the log and the proposal.
//! [`tree`](super::tree) applies it after the commit.
//!
//! The caller supplies the time and random numbers. Must not do I/O or depend on reactors or the server.

mod change_queue;
#[cfg(test)]
mod golden_tests;
#[cfg(test)]
mod model_tests;
mod outstanding;
mod pending_usage;
mod prepare;
mod reaper;
mod replay;
mod session_ids;
mod sessions;

#[cfg(any(test, feature = "simulation"))]
pub(crate) use prepare::targets::{Target, targets};
pub(crate) use prepare::{Configurations, Prepared, Request};
pub(crate) use prepare::{forwarding_error, is_multi_of_writes};
pub(crate) use reaper::{Reaper, ReaperRules};
pub(crate) use replay::Divergence;
pub(crate) use replay::Replay;
pub(crate) use session_ids::SessionIds;
pub(crate) use sessions::Connected;
pub(crate) use sessions::{ConnectionKey, HeldTimeout, SessionTable, Standing, Touch};

use crate::policy::throttle::LogLimiter;
use crate::security::auth::Policy;
use crate::state::tree::{Change, Outcome, OwnerRules, Tree};
use crate::telemetry::metrics::{self, Readings};
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::TxnRecord;
use crate::wire::proto::{OpCode, Zxid};
use outstanding::Outstanding;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The minimum interval between two log messages of the same kind.
const WARNING_INTERVAL_MS: i64 = 1_000;

/// The settings that affect how requests become transactions.
#[derive(Debug, Clone)]
pub(crate) struct Rules {
    /// The ACL policy.
    pub policy: Arc<Policy>,
    /// Which owners are TTL nodes; with extended types off, TTL creates are refused.
    pub owners: OwnerRules,
    /// Whether hard quotas are enforced (`zookeeper.enforceQuota`).
    pub enforce_quota: bool,
    /// Whether transactions carry the tree digest (`zookeeper.digest.enabled`).
    pub digest: bool,
    /// Whether closeSession names the ephemerals it removes (`zookeeper.closeSessionTxn.enabled`).
    pub close_session_paths: bool,
    /// Whether membership may change (`reconfigEnabled`).
    pub reconfig: bool,
    /// The settings of an ensemble member, or `None` on a standalone server.
    pub member: Option<MemberRules>,
}

/// The session settings of an ensemble member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberRules {
    /// The server's id, as session ids carry it.
    pub me: u8,
    /// New sessions are local: known to their server alone, and without a transaction (`localSessionsEnabled`).
    pub local_sessions: bool,
    /// A local session becomes global at its first ephemeral (`localSessionsUpgradingEnabled`).
    pub upgrading: bool,
}

/// The action that a local session needs before a write is prepared (`QuorumZooKeeperServer.checkUpgradeSession`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Before {
    /// The write can proceed.
    Nothing,
    /// Upgrade the session to a global one first.
    Upgrade,
    /// Reject the write with EphemeralOnLocalSession.
    Refuse,
}

/// The serial stage in front of the log, on the leader or a standalone server.
#[derive(Debug)]
pub(crate) struct Engine {
    rules: Rules,
    /// The global sessions, with their connections and expiry times.
    pub sessions: SessionTable,
    /// Local sessions of this server.
    pub local_sessions: SessionTable,
    /// It outlasts the engine, which ends with a role.
    pub(crate) session_ids: SessionIds,
    /// The ensemble, on a leader.
    pub configurations: Option<Configurations>,
    /// Whether `KeyAuthenticationProvider` is configured.
    pub(crate) has_key_scheme: bool,
    /// `sequenceOverflow.refuse`.
    pub(crate) refuses_sequence_overflow: bool,
    outstanding: Outstanding,
    /// The last assigned zxid.
    zxid: Zxid,
    /// The digest of the tree once everything in flight is applied.
    digest: u64,
    /// Changes that a hard quota refused, by namespace.
    pub(crate) over_quota: BTreeMap<String, i64>,
    /// The wall-clock time of the last such refusal.
    pub(crate) over_quota_ms: Option<i64>,
    /// Rate limits for warnings that clients can cause. Every write waits while such a warning is logged.
    soft_quota: LogLimiter,
    hard_quota: LogLimiter,
    too_long: LogLimiter,
    sequence_overflow: LogLimiter,
}

impl Engine {
    /// Continues from the tree's zxid and digest.
    pub(crate) fn new(rules: Rules, sessions: SessionTable, tree: &Tree) -> Self {
        Engine {
            rules,
            local_sessions: SessionTable::new(sessions.tick_ms()),
            sessions,
            session_ids: SessionIds::default(),
            configurations: None,
            has_key_scheme: false,
            refuses_sequence_overflow: true,
            outstanding: Outstanding::default(),
            zxid: tree.zxid(),
            digest: tree.digest(),
            over_quota: BTreeMap::new(),
            over_quota_ms: None,
            hard_quota: LogLimiter::new(WARNING_INTERVAL_MS),
            soft_quota: LogLimiter::new(WARNING_INTERVAL_MS),
            too_long: LogLimiter::new(WARNING_INTERVAL_MS),
            sequence_overflow: LogLimiter::new(WARNING_INTERVAL_MS),
        }
    }

    /// The last assigned zxid.
    pub(crate) fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Whether new sessions are local.
    pub(crate) fn opens_local_sessions(&self) -> bool {
        self.rules.member.is_some_and(|member| member.local_sessions)
    }

    /// Whether a session is known to this server alone.
    pub(crate) fn is_local(&self, session: SessionId) -> bool {
        self.local_sessions.standing(session) != Standing::Unknown
    }

    /// The local table for a local session, and otherwise the global table.
    pub(crate) fn table_of(&mut self, session: SessionId) -> &mut SessionTable {
        if self.is_local(session) { &mut self.local_sessions } else { &mut self.sessions }
    }

    /// An id that no open session has.
    pub(crate) fn new_session_id(&mut self) -> SessionId {
        loop {
            let id = self.session_ids.issue();
            if self.sessions.standing(id) == Standing::Unknown && !self.is_local(id) {
                return id;
            }
        }
    }

    /// Opens a local session on this connection.
    pub(crate) fn open_locally(
        &mut self,
        connection: ConnectionKey,
        timeout_ms: i32,
        now_ms: i64,
    ) -> (SessionId, Arc<Touch>) {
        let session = self.new_session_id();
        let touch = self.local_sessions.track(session, timeout_ms, now_ms);
        self.local_sessions.bind(session, connection);
        (session, touch)
    }

    /// Makes a local session global and returns its timeout. The caller must submit the createSession.
    pub(crate) fn upgrade(&mut self, session: SessionId) -> Option<i32> {
        self.sessions.upgrade(session, &mut self.local_sessions)
    }

    /// Checks whether a write needs its local session to be upgraded first.
    pub(crate) fn before(&self, session: SessionId, op: OpCode, body: &[u8], field_max: usize) -> Before {
        if !self.is_local(session) || !prepare::makes_ephemerals(op, body, field_max) {
            return Before::Nothing;
        }
        match self.rules.member.is_some_and(|member| member.upgrading) {
            true => Before::Upgrade,
            false => Before::Refuse,
        }
    }

    /// The engine's settings.
    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    pub(crate) fn set_enforce_quota(&mut self, enforces: bool) {
        self.rules.enforce_quota = enforces;
    }

    /// Whether a transaction that is not applied yet changes this node.
    pub(crate) fn is_changing(&self, path: &str) -> bool {
        self.outstanding.changes(path)
    }

    /// [`Tree::apply`] and [`Engine::applied`]. If this engine has prepared the transaction, the paths of its create and
    /// setData operations are not resolved again.
    pub(crate) fn apply<'a>(
        &mut self,
        tree: &mut Tree,
        record: &'a TxnRecord<'_>,
        changes: Option<&mut Vec<Change>>,
    ) -> Outcome<'a> {
        let zxid = record.header.zxid();
        let outcome = tree.apply_resolved(&record.header, &record.txn, self.outstanding.resolved(zxid), changes);
        self.applied(zxid);
        outcome
    }

    /// Reports that the transactions up to `zxid` are applied, so their outstanding changes can be dropped.
    pub(crate) fn applied(&mut self, zxid: Zxid) {
        self.outstanding.applied(zxid);
    }

    /// Adds the engine's counters to the metrics (`PrepRequestProcessor.addChangeRecord`,
    /// `ZooKeeperServer.processTxn`).
    pub(crate) fn count_into(&self, readings: &mut Readings) {
        let (queued, removed) = self.outstanding.counts();
        readings.add(metrics::OUTSTANDING_CHANGES_QUEUED, queued as i64);
        readings.add(metrics::OUTSTANDING_CHANGES_REMOVED, removed as i64);
        for (namespace, times) in &self.over_quota {
            readings.add_for(metrics::QUOTA_EXCEEDED_ERROR_PER_NAMESPACE, namespace, *times);
        }
    }

    /// Resets the counters to 0, and keeps their namespaces (`srst`).
    pub(crate) fn reset_counts(&mut self) {
        self.outstanding.reset_counts();
        self.over_quota.values_mut().for_each(|times| *times = 0);
    }
}
