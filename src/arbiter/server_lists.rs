//! The server lists under which a leader may be serving. After a restart with other voters, a leader needs so many
//! voters of each that the rest is no quorum, or the ensemble could have two leaders.

use super::Arbiter;
use crate::config::Ensemble;
use crate::consensus::membership::parse;
use crate::consensus::membership::startup::is_from_reconfig;
use crate::consensus::zab::{ServerId, Voters};
use crate::disk::markers::MemberState;
use std::collections::BTreeSet;

/// Whether member `me` needs voters of the `earlier` list to lead the `active` one. Servers that have only copied
/// another ensemble's data have promised it nothing.
pub(crate) fn binds(earlier: &Ensemble, active: &Ensemble, me: ServerId) -> bool {
    let was_listed = |id| earlier.members.contains_key(&id);
    Voters::of(earlier) != Voters::of(active) && (was_listed(me) || active.voters().any(|voter| was_listed(voter.id)))
}

pub(super) fn recorded(state: &MemberState) -> impl Iterator<Item = Ensemble> {
    state.server_lists.iter().filter_map(|text| parse(text.as_bytes()).ok())
}

/// The voters and the text of the lists that bind this member.
pub(super) fn earlier(state: &MemberState, active: &Ensemble, me: ServerId) -> impl Iterator<Item = (Voters, String)> {
    recorded(state).filter(move |list| binds(list, active, me)).map(|list| (Voters::of(&list), list.to_string()))
}

/// The voters of the lists that `resetMembership` has replaced since this member last served.
pub(super) fn replaced(state: &MemberState) -> impl Iterator<Item = Voters> {
    state.replaced_lists.iter().filter_map(|text| parse(text.as_bytes()).ok()).map(|list| Voters::of(&list))
}

/// The voters that this member has never seen, or that are new in the server list.
pub(super) fn newcomers(state: &MemberState, lists: &[Ensemble], active: &Ensemble) -> BTreeSet<ServerId> {
    let is_new = |id: &ServerId| !lists.is_empty() && lists.iter().all(|list| !list.members.contains_key(id));
    state.never_seen.iter().copied().chain(active.voters().map(|voter| voter.id).filter(is_new)).collect()
}

impl Arbiter {
    /// Remembers a server list, unless a reconfig made it.
    pub(super) fn add_list(&mut self, list: &Ensemble) {
        if !is_from_reconfig(list) && !recorded(&self.state).any(|other| Voters::of(&other) == Voters::of(list)) {
            self.state.server_lists.push(list.to_string());
        }
    }

    /// NEWLEADER has told the leader's server list. Until that leader serves, the earlier lists count too.
    pub(crate) fn server_list_seen(&mut self, list: Option<Ensemble>) {
        list.iter().for_each(|list| self.add_list(list));
        self.sync.leaders_list = list;
        self.save();
    }
}
