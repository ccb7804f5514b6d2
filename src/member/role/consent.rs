//! A member's answer to a leader that considers a hand-over: whether its clients would keep their connections, and for
//! how long. `quorum/placement` judges the answers.

use super::Learning;
use super::propose::THIS_SERVER;
use crate::consensus::extension::{Consent, Refusal};
use crate::member::Settings;
use crate::member::clients::Clients;
use crate::member::quorum::Quorum;
use crate::member::quorum::failover::STEPS_TO_REJOIN;

/// `learning` is `None` on the leader itself. `round_trip_ms` is the time that this member's heartbeats take now.
pub(in crate::member) fn consent(
    trial: i64,
    learning: Option<&Learning>,
    round_trip_ms: i64,
    clients: &Clients,
    quorum: &Quorum,
    settings: &Settings,
) -> Consent {
    let observes = quorum.membership.observes();
    let has_observers = learning.is_some_and(|learning| learning.learners.links().next().is_some());
    let delays_ms = [settings.observer_election_delay_ms, settings.observer_reconnect_delay_ms];
    let delay_ms = if observes { delays_ms.into_iter().map(|ms| ms.max(0)).fold(0, i64::saturating_add) } else { 0 };

    let refusal = if !settings.holds_clients {
        Some(Refusal::HoldsNoClients)
    } else if has_observers || (observes && settings.observer_masters) {
        Some(Refusal::ObserverMaster)
    } else {
        // A member lets its clients go if others serve for two units while it has not begun to join them.
        (delay_ms > settings.health.unit_ms).then_some(Refusal::ObserverDelay)
    };

    // A member that is behind must first catch up. If packets queue on its link, they may also do so at each step of
    // joining the successor, which the small packets of a rehearsal do not show.
    let queued_ms = learning.and_then(|it| it.news.round_trip_ms).map_or(0, |shortest_ms| round_trip_ms - shortest_ms);
    let lag_ms = round_trip_ms + quorum.disk.delay_ms() + STEPS_TO_REJOIN * queued_ms.max(0);
    let lacks_keeper_writes = learning.is_some_and(|it| it.has_keeper_writes) && !settings.prepares_keeper_writes();

    Consent {
        trial,
        refusal,
        bearable_ms: (bearable_hold_ms(clients, settings) - lag_ms).saturating_sub(delay_ms).max(0),
        keeps_clients_as_leader: settings.leader_serves && !settings.force_snapshot_sync && !lacks_keeper_writes,
    }
}

/// Every client outlasts a quarter of its session timeout. A longer hold could also end as futile, or in read-only mode.
fn bearable_hold_ms(clients: &Clients, settings: &Settings) -> i64 {
    let tables = [&clients.engine.sessions, &clients.engine.local_sessions];
    let quarters =
        tables.into_iter().flat_map(|table| table.connected(THIS_SERVER)).map(|it| i64::from(it.timeout_ms) / 4);

    let limit_ms = settings.health.sick_after_ms().min(settings.times.sync_ms / 2);
    quarters.chain(settings.read_only_after_ms).fold(limit_ms, i64::min)
}
