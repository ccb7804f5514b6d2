//! The trade of an automatic hand-over (PLACE-2). Its rehearsal proves only the past, so trouble that begins between the
//! start of that rehearsal and the end of the hand-over meets an election that Apache ZooKeeper would not have held.
//!
//! This is the only excuse that depends on what a server has chosen to do. A run counts it.

use super::harms::Harm;
use crate::simulation::coverage::Situation;
use crate::simulation::world::World;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Trouble {
    Delay,
    /// A member may be unable to rejoin until the trouble ends.
    Latent,
}

#[derive(Default)]
pub(super) struct HandOvers {
    /// When each member last began its part of a rehearsal.
    rehearsed_at: BTreeMap<usize, i64>,
    /// When each trouble of this episode began.
    troubles: Vec<(Trouble, i64)>,
    /// The last epoch whose leader has begun to hand over.
    last_epoch: Option<i64>,
    /// The worst trouble of this episode that a hand-over could not foresee.
    unforeseen: Option<Trouble>,
}

impl HandOvers {
    pub(super) fn begin_episode(&mut self) {
        self.troubles.clear();
        self.unforeseen = None;
    }

    pub(super) fn has_begun_since(&self, epoch: i64) -> bool {
        self.last_epoch >= Some(epoch)
    }

    pub(super) fn has_met_latent_trouble(&self) -> bool {
        self.unforeseen == Some(Trouble::Latent)
    }

    /// A delay may cost a connection. Members that cannot rejoin may also lack a quorum, and their clients a server.
    pub(super) fn excuses(&self, harm: Harm) -> bool {
        match self.unforeseen {
            None => false,
            Some(Trouble::Delay) => harm == Harm::ConnectionClosed,
            Some(Trouble::Latent) => {
                [Harm::ConnectionClosed, Harm::RequestFailed, Harm::SessionExpired].contains(&harm)
            }
        }
    }

    fn begin_hand_over(&mut self, epoch: i64) {
        self.last_epoch = Some(epoch);

        let proof_began_at = self.rehearsed_at.values().copied().min().unwrap_or(i64::MAX);
        let unproven = self.troubles.iter().filter(|(_, at)| *at >= proof_began_at).map(|(trouble, _)| *trouble);
        self.unforeseen = self.unforeseen.max(unproven.max());
    }
}

impl World {
    pub(in crate::simulation) fn note_rehearsal(&mut self, n: usize) {
        self.harms.hand_overs.rehearsed_at.insert(n, self.now);
    }

    /// The leader of `epoch` has stopped serving, and keeps its learners.
    pub(in crate::simulation) fn note_hand_over(&mut self, epoch: i64) {
        self.harms.hand_overs.begin_hand_over(epoch);
        if self.harms.hand_overs.unforeseen.is_some() {
            self.reach(Situation::TroubledHandOver);
        }
    }

    pub(super) fn note_trouble(&mut self, trouble: Trouble) {
        self.harms.hand_overs.troubles.push((trouble, self.now));

        if self.is_handing_over() {
            self.harms.hand_overs.unforeseen = self.harms.hand_overs.unforeseen.max(Some(trouble));
            self.reach(Situation::TroubledHandOver);
        }
    }

    /// A hand-over ends when all members serve in a later epoch.
    pub(super) fn is_handing_over(&self) -> bool {
        let Some(epoch) = self.harms.hand_overs.last_epoch else { return false };
        self.nodes
            .iter()
            .any(|node| node.process.as_ref().is_none_or(|p| i64::from(p.status.last_epoch_start.epoch()) <= epoch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rehearsal begins at the time 100.
    fn after(trouble: Trouble, at: i64) -> HandOvers {
        let mut hand_overs = HandOvers { rehearsed_at: [(0, 100), (1, 110)].into(), ..HandOvers::default() };
        hand_overs.troubles.push((trouble, at));
        hand_overs.begin_hand_over(1);
        hand_overs
    }

    #[test]
    fn place_2_trouble_that_the_rehearsal_could_see_excuses_nothing() {
        assert!(!after(Trouble::Latent, 99).excuses(Harm::ConnectionClosed));
    }

    #[test]
    fn place_2_a_later_delay_excuses_only_closed_connections_and_only_in_its_episode() {
        let mut hand_overs = after(Trouble::Delay, 100);
        let others = [Harm::RequestFailed, Harm::SessionExpired, Harm::SnapshotSent, Harm::LockKept];
        assert!(hand_overs.excuses(Harm::ConnectionClosed) && !others.iter().any(|harm| hand_overs.excuses(*harm)));

        hand_overs.begin_episode();
        assert!(!hand_overs.excuses(Harm::ConnectionClosed));
    }
}
