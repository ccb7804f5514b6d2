//! What a start records of the operator's commands: `resetMembership`, and a choice that a standalone server finds.
//! Must not change the data. The core ends the sessions, with transactions.

use crate::config::Ensemble;
use crate::consensus::membership::parse;
use crate::consensus::membership::startup::{RESET_FILE, reconfigured_lists};
use crate::consensus::zab::Voters;
use crate::disk::markers::{Phase, Record};
use crate::disk::procedures::Storage;
use crate::disk::{Disk, StoreError};
use crate::state::tree::Tree;
use crate::wire::proto::path;

/// The operator has created `resetMembership`.
pub(super) struct Reset {
    /// The memberships in the data, which the start is about to discard.
    reconfigured: Vec<Ensemble>,
}

impl<D: Disk> Storage<D> {
    pub(super) fn pending_reset(&self, tree: &Tree) -> Result<Option<Reset>, StoreError> {
        if !self.disk.is_file(&self.dirs.snapshots.join(RESET_FILE)) {
            return Ok(None);
        }

        let config_node = tree.get(path::CONFIG).and_then(|node| node.data());
        Ok(Some(Reset { reconfigured: reconfigured_lists(&self.disk, &self.dirs, config_node)? }))
    }

    /// The record is saved before the start removes `resetMembership`, so no restart before the first quorum forgets it.
    pub(super) fn note_commands(&self, record: &mut Record, reset: Option<Reset>, tree: &Tree) {
        let has_reconfigured = reset.as_ref().is_some_and(|reset| !reset.reconfigured.is_empty());
        if record.markers.state.is_none() && !(has_reconfigured && self.config.self_healing_enabled) {
            return;
        }
        let state = self.member_state(record);

        let mut replaced = Vec::new();
        if let Some(Reset { reconfigured }) = reset {
            let configured = std::mem::take(&mut state.server_lists);
            // The record may still have the list from before the first reconfiguration.
            replaced = match has_reconfigured {
                true => reconfigured,
                false => configured.iter().filter_map(|text| parse(text.as_bytes()).ok()).collect(),
            };
        }
        state.replaced_lists.extend(replaced.iter().map(Ensemble::to_string));
        state.replaced_lists.sort();
        state.replaced_lists.dedup();

        // A standalone server is its own new leader, and all other voters are absent.
        if !self.config.is_quorum() {
            let is_absent = |id| Some(id) != self.config.more.my_id;
            let drops_quorum = replaced.iter().any(|list| Voters::of(list).is_quorum(is_absent));
            if drops_quorum || matches!(state.phase, Phase::Chosen { .. }) {
                state.last_old_session = tree.last_session();
            }
            state.end_choice_for_standalone();
        }
    }
}
