//! What a leader does about voters that do not follow it.

use super::super::pipeline::Pipeline;
use super::Machine;
use crate::consensus::zab::{Leader, Output, ServerId};
use crate::server::peers::election::Desertion;
use crate::telemetry::metrics;

impl Pipeline {
    /// The election has heard from a voter that is LOOKING.
    pub fn deserted(&self, desertion: Desertion) {
        self.may_step_down(|leader, now_ms, out| match desertion {
            Desertion::After(timeout_ms) => leader.deserted(timeout_ms, now_ms, out),
            Desertion::ElectorLeft => {
                leader.elector_left(now_ms);
                false
            }
        });
    }

    /// Called with each tick of a leader.
    pub fn step_down_if_abandoned(&self) {
        self.may_step_down(Leader::step_down_if_abandoned);
    }

    fn may_step_down(&self, decide: impl FnOnce(&mut Leader, i64, &mut Vec<Output>) -> bool) {
        let quits = self.step(|machine, now_ms, out| match machine {
            Machine::Leading(leader) => decide(leader, now_ms, out),
            _ => false,
        });
        self.count_event(|readings| readings.add(metrics::QUIT_LEADING_DUE_TO_DISLOYAL_VOTER, i64::from(quits)));
    }

    /// The voters that do not follow this leader.
    pub fn missing_voters(&self) -> Vec<ServerId> {
        match &self.lock().member.machine {
            Machine::Leading(leader) => leader.missing_voters(),
            _ => Vec::new(),
        }
    }
}
