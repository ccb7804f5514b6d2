//! The server lists under which a leader may be serving. After a restart with other voters, a leader needs a majority
//! of each, or the ensemble could have two leaders.

use super::Healing;
use crate::config::Ensemble;
use crate::consensus::membership::parse;
use crate::consensus::membership::startup::is_from_reconfig;
use crate::consensus::zab::{ServerId, Voters};
use crate::disk::markers::MemberState;
use crate::member::{SharedTree, Step};
use std::collections::BTreeSet;

/// Whether member `me` needs a majority of the `earlier` list to lead the `active` one. Servers that have only copied
/// another ensemble's data have promised it nothing.
pub fn binds(earlier: &Ensemble, active: &Ensemble, me: ServerId) -> bool {
    let was_listed = |id| earlier.members.contains_key(&id);
    Voters::of(earlier) != Voters::of(active) && (was_listed(me) || active.voters().any(|voter| was_listed(voter.id)))
}

fn recorded(state: &MemberState) -> impl Iterator<Item = Ensemble> {
    state.server_lists.iter().filter_map(|text| parse(text.as_bytes()).ok())
}

/// The voters and the text of the lists that bind this member.
pub(super) fn earlier(state: &MemberState, active: &Ensemble, me: ServerId) -> impl Iterator<Item = (Voters, String)> {
    recorded(state).filter(move |list| binds(list, active, me)).map(|list| (Voters::of(&list), list.to_string()))
}

/// The voters that this member has never seen, or that are new in the server list.
pub(super) fn newcomers(state: &MemberState, active: &Ensemble) -> BTreeSet<ServerId> {
    let lists = Vec::from_iter(recorded(state));
    let is_new = |id: &ServerId| !lists.is_empty() && lists.iter().all(|list| !list.members.contains_key(id));
    state.never_seen.iter().copied().chain(active.voters().map(|voter| voter.id).filter(is_new)).collect()
}

impl Healing {
    /// Remembers a server list, unless a reconfig made it.
    pub(super) fn add_list(&mut self, list: &Ensemble) {
        if !is_from_reconfig(list) && !recorded(&self.state).any(|other| Voters::of(&other) == Voters::of(list)) {
            self.state.server_lists.push(list.to_string());
        }
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// NEWLEADER has told the leader's server list. Until that leader serves, the earlier lists count too.
    pub(in crate::member) fn server_list_seen(&mut self, text: &[u8]) {
        if !self.member.is_in_epoch() && self.member.role.learning().is_some() {
            let (list, healing) = (parse(text).ok(), self.healing());
            list.iter().for_each(|list| healing.add_list(list));
            healing.offer.leaders_list = list;
            self.save_member_state();
        }
    }

    /// The leader serves, so the epochs under the earlier lists have ended.
    pub(super) fn keep_only_leaders_list(&mut self) {
        let (leads, quorum) = (self.member.role.leading().is_some(), self.member.quorum());
        let healing = &mut quorum.healing;
        let list = if leads { Some(quorum.membership.active().clone()) } else { healing.offer.leaders_list.take() };
        healing.state.server_lists.clear();
        list.iter().for_each(|list| healing.add_list(list));
    }
}
