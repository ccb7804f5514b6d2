//! The periodic timers of a member. [`super::step`] runs their work.

use super::role::{Phase, Role};
use super::{Now, Settings};

/// The time between two checks until a leader serves. The ensemble is down while it waits for voters that have left.
const ESTABLISHING_CHECK_MS: i64 = 50;

/// Each is `None` until the start. A standalone server has only the tick.
#[derive(Default)]
pub(super) struct Timers {
    /// When sessions are next examined.
    pub next_tick_ms: Option<i64>,
    /// When Zab's timeouts are next examined.
    pub next_check_ms: Option<i64>,
    pub next_heartbeat_ms: Option<i64>,
}

impl Timers {
    pub fn schedule_tick(&mut self, settings: &Settings, now: Now) {
        let tick_ms = settings.times.tick_ms;
        self.next_tick_ms = Some((now.ms() / tick_ms + 1) * tick_ms);
    }

    pub fn schedule_check(&mut self, role: &Role, settings: &Settings, now: Now) {
        let mut interval_ms = settings.check_interval_ms;
        if role.leading().is_some_and(|leading| matches!(leading.phase, Phase::Establishing)) {
            interval_ms = interval_ms.min(ESTABLISHING_CHECK_MS);
        }

        self.next_check_ms = Some(now.ms() + interval_ms);
    }

    /// The earliest time at which the packets of this step may have arrived. An overdue timer shows a pause that the
    /// driver has not noticed yet.
    pub fn arrival_ms(&self, now: Now) -> i64 {
        now.read_until_ms.min(self.next_check_ms.unwrap_or(i64::MAX))
    }
}
