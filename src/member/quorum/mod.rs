//! The state machines that only a member of an ensemble has. Must not replace the role. [`super::step::election`],
//! [`healing`] and [`super::step::supervision`] drive them.

pub(super) mod candidacy;
pub(super) mod contacts;
pub(super) mod failover;
pub(super) mod healing;
pub(super) mod health;
pub(super) mod hold_watch;
pub(super) mod join_watch;
pub(super) mod placement;
pub(super) mod rehearsal;
pub(super) mod slow_disk;
pub(super) mod undecided;
mod voter_reports;

use super::Settings;
use super::role::dial::Dialler;
use super::step::reconfig;
use crate::arbiter::{self, Arbiter};
use crate::consensus::election::Election;
use crate::consensus::membership::Membership;
use crate::consensus::zab::ServerId;
use crate::disk::markers::Markers;
use crate::state::tree::Tree;
use candidacy::Candidacy;
use failover::Failover;
use healing::GuardLog;
use health::Vitals;
use hold_watch::HoldWatch;
use join_watch::JoinWatch;
use placement::Placement;
use rehearsal::Rehearser;
use slow_disk::DiskLag;
use undecided::Undecided;
use voter_reports::VoterReports;

/// What a member of an ensemble keeps across its roles.
pub(super) struct Quorum {
    pub me: ServerId,
    pub election: Election,
    pub candidacy: Candidacy,
    pub membership: Membership<()>,
    pub arbiter: Arbiter,
    /// Set from the end of a role until its last proposals are applied or dropped.
    pub undecided: Option<Undecided>,
    pub guard_log: GuardLog,
    pub failover: Failover,
    pub join_watch: JoinWatch,
    pub reports: VoterReports,
    pub rehearser: Rehearser,
    pub placement: Placement,
    pub hold_watch: HoldWatch,
    pub disk: DiskLag,
    pub vitals: Vitals,
    /// When the core last refused packets. The silence of its peers counts from then at the earliest.
    pub reading_since_ms: i64,
    /// The leader of the next role, if it is known without an election.
    pub successor: Option<ServerId>,
    /// Since when every leader has had an older epoch than this server's data.
    pub stale_leaders_since_ms: Option<i64>,
    pub dialler: Dialler,
}

impl Quorum {
    pub(super) fn new(
        membership: Membership<()>,
        settings: &Settings,
        tree: &Tree,
        loss: Option<String>,
        markers: Markers,
    ) -> Self {
        let mut election = Election::new(membership.me(), reconfig::voters(&membership), settings.notification_pauses);
        election.rest();
        let rules = arbiter::Settings {
            me: membership.me(),
            is_enabled: settings.self_healing,
            force_sync: settings.force_sync,
            has_oracle: settings.oracle,
            times: settings.times,
            pause_min_ms: settings.check_interval_ms,
            silence_max_ms: settings.times.sync_ms.max(3 * settings.health.unit_ms),
        };

        Quorum {
            me: membership.me(),
            election,
            candidacy: Candidacy::new(settings.health.unit_ms, settings.times.init_ms.max(settings.connect_timeout_ms)),
            arbiter: Arbiter::new(rules, markers, loss, tree, membership.active()),
            undecided: None,
            guard_log: Default::default(),
            failover: Failover::new(membership.me(), settings.health),
            join_watch: JoinWatch::new(membership.me(), settings.health),
            reports: VoterReports::new(settings.health),
            rehearser: Rehearser::new(membership.me(), settings.health),
            placement: Placement::new(membership.me(), settings.health.unit_ms),
            hold_watch: HoldWatch::new(membership.me(), settings.health),
            disk: Default::default(),
            vitals: Vitals::new(membership.me(), settings.health, settings.times.sync_ms),
            reading_since_ms: 0,
            membership,
            successor: None,
            stale_leaders_since_ms: None,
            dialler: Dialler::default(),
        }
    }
}
