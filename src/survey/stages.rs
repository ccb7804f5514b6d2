//! The stages that the members of an ensemble run while `oxkeeper setup` adopts it. No I/O.

use std::collections::BTreeMap;

use super::status::{Status, servers};

/// From this stage on, an adopted ensemble is like a new one.
pub(crate) const LAST_STAGE: u16 = 3;

impl Status {
    /// The stage of each member. It is 0 before the adoption, and `None` if the member does not respond.
    pub(crate) fn stages(&self) -> BTreeMap<i64, Option<u16>> {
        self.members
            .iter()
            .map(|it| (it.id, it.response().map(|(_, report)| report.setup_stage.unwrap_or(0))))
            .collect()
    }

    pub(super) fn is_being_adopted(&self) -> bool {
        self.stages().into_values().flatten().any(|stage| (1..LAST_STAGE).contains(&stage))
    }

    pub(super) fn with_stages_compared(mut self) -> Status {
        let mut groups = BTreeMap::<u16, Vec<i64>>::new();
        for (id, stage) in self.stages() {
            stage.into_iter().for_each(|stage| groups.entry(stage).or_default().push(id));
        }

        if groups.len() > 1 || self.is_being_adopted() {
            let parts = Vec::from_iter(groups.iter().map(|(stage, ids)| format!("{} at stage {stage}", servers(ids))));
            self.warnings
                .push(format!("oxkeeper setup has not finished its {LAST_STAGE} stages: {}", parts.join("; ")));
        }
        self
    }
}
