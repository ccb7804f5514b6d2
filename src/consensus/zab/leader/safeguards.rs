//! The conditions that a new leader checks in addition to Zab's quorums, because voters may have lost their data or
//! have another server list.

use super::{Leader, Phase};
use crate::consensus::zab::{LinkId, Packet, ServerId, Voters};
use crate::wire::proto::Zxid;
use crate::wire::proto::acl::Id;
use std::collections::{BTreeMap, BTreeSet};

/// LEADERINFO carries each server list as an id of this scheme in its `authinfo`, which Apache ZooKeeper ignores.
const SERVER_LIST: &str = "serverList";

/// How far a new epoch lies above the leader's current one if a command discards history. The discarded history may have
/// had later epochs, whose zxids clients use as fencing tokens.
const EPOCHS_SKIPPED: i64 = 1_000;
const _: () = assert!(EPOCHS_SKIPPED < super::EPOCHS_AHEAD_MAX);

/// The enabled safeguards. The default enables none, as in Apache ZooKeeper.
#[derive(Debug, Default)]
pub(crate) struct Safeguards {
    /// The voters and the text of earlier server lists. The voters of each list that take no part in the new epoch must
    /// not be a quorum, or they could have another leader.
    pub earlier: Vec<(Voters, String)>,
    /// If set, a voter without data counts for the quorum in discovery only if it is in this set, if all voters have
    /// connected, or if every quorum has a connected voter with data.
    pub newcomers: Option<BTreeSet<ServerId>>,
    /// Whether LEADERINFO carries the server lists.
    pub shares_lists: bool,
    /// Replaces this server's current epoch and last zxid in the comparison with its learners.
    pub rank: Option<(i64, Zxid)>,
    /// An oracle may let one of two voters lead alone.
    pub has_oracle: bool,
    /// The members that have no data, or incomplete data.
    pub empty: BTreeSet<ServerId>,
    /// The operator has chosen this leader's data.
    pub is_chosen: bool,
    /// The voters of each list that `resetMembership` has replaced. The leader does not wait for them.
    pub replaced: Vec<Voters>,
    /// The voters that have shown in the election that their data is intact, and not ahead of this leader's.
    pub outvoted: BTreeSet<ServerId>,
}

impl Safeguards {
    /// Marks a learner as a member without data if it reports an epoch of 0 or less, or may have lost acknowledged
    /// transactions. A learner that sets intact data aside has a negative rank, and counts.
    pub(crate) fn note(&mut self, member: ServerId, votes: bool, epoch: i64, introduction: Option<Introduction>) {
        let is_incomplete = introduction.is_some_and(|it| it.is_incomplete);
        let gives_way = introduction.is_some_and(|it| it.rank == (-1, Zxid::ZERO));
        if is_incomplete || (epoch <= 0 && !gives_way) {
            self.empty.insert(member);
        }

        // A voter that has lost data proves that the ensemble is not new.
        if is_incomplete && votes {
            self.newcomers.get_or_insert_default();
        }
    }

    /// Whether this member, which is present, counts towards the quorums of these lists.
    pub(crate) fn counts<'a>(
        &self,
        id: ServerId,
        mut lists: impl Iterator<Item = &'a Voters>,
        is_present: impl Fn(ServerId) -> bool,
    ) -> bool {
        let Some(newcomers) = &self.newcomers else { return true };
        let has_data = |id| is_present(id) && !self.empty.contains(&id);

        has_data(id)
            || newcomers.contains(&id)
            || lists.all(|voters| {
                voters.ids().all(&is_present) || (self.earlier.is_empty() && self.meets_every_quorum(voters, has_data))
            })
    }

    pub(crate) fn earlier_voters_agree(&self, agrees: impl Fn(ServerId) -> bool) -> bool {
        self.earlier.iter().all(|(voters, _)| self.meets_every_quorum(voters, &agrees))
    }

    /// Whether a command lets the epoch begin although committed transactions may exist only on other members (R7).
    fn discards_history(&self, is_present: impl Fn(ServerId) -> bool) -> bool {
        let has_data = |id| (is_present(id) || self.outvoted.contains(&id)) && !self.empty.contains(&id);
        self.is_chosen || self.replaced.iter().any(|voters| !self.meets_every_quorum(voters, has_data))
    }

    /// The lowest possible new epoch. It counts from the current one, so that attempts which fail in discovery do not add up.
    pub(crate) fn epoch_min(&self, is_present: impl Fn(ServerId) -> bool) -> i64 {
        match self.rank {
            Some((current, _)) if self.discards_history(is_present) => {
                (current + EPOCHS_SKIPPED).min(i64::from(i32::MAX) - 1)
            }
            _ => 0,
        }
    }

    fn meets_every_quorum(&self, voters: &Voters, is_in: impl Fn(ServerId) -> bool) -> bool {
        if self.has_oracle { voters.is_quorum(is_in) } else { !voters.is_quorum(|id| !is_in(id)) }
    }
}

/// A learner's state from the peer extension. `rank` is the epoch and zxid that discovery compares with the leader's.
/// That zxid can differ from the end of the learner's log. ACKEPOCH has space for only one zxid, which the leader needs
/// to choose DIFF, TRUNC or SNAP.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Introduction {
    pub rank: (i64, Zxid),
    /// It may have lost transactions that it had acknowledged.
    pub is_incomplete: bool,
}

/// The safeguard that keeps a leader from serving.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Shortfall {
    /// These voters have no data, or incomplete data.
    Empty(Vec<ServerId>),
    /// Too few of these voters of an earlier server list are connected.
    Earlier(Vec<ServerId>),
}

impl Packet {
    /// The server lists in a LEADERINFO packet.
    pub(crate) fn server_lists(&self) -> impl Iterator<Item = &str> {
        self.ids.iter().flatten().filter(|id| id.scheme == SERVER_LIST).map(|id| id.id.as_str())
    }
}

impl Leader {
    pub(crate) fn introduce(&mut self, link: LinkId, introduction: Introduction) {
        self.links.entry(link).and_modify(|link| link.introduction = Some(introduction));
    }

    pub(crate) fn rank_of(&self, link: LinkId) -> Option<(i64, Zxid)> {
        Some(self.links.get(&link)?.introduction?.rank)
    }

    /// Whether the initial history of the epoch is not chosen yet.
    pub(crate) fn is_discovering(&self) -> bool {
        matches!(self.phase, Phase::Discovery | Phase::Accepting)
    }

    /// Whether the initial history, which a quorum has just accepted, may lack transactions that clients have seen.
    pub(crate) fn discards_history(&self) -> bool {
        self.safeguards.discards_history(|id| self.accepted.contains_key(&id))
    }

    pub(super) fn note_standing(&mut self, link: LinkId, epoch: i64) {
        let link = &self.links[&link];
        self.safeguards.note(link.member, self.active.voters.contains(link.member), epoch, link.introduction);
    }

    /// The `authinfo` of LEADERINFO: the server lists of which this leader needs a quorum. A learner that has received
    /// any of this leader's data can win the next election, and then needs the same quorums, whatever its own
    /// configuration says.
    pub(super) fn server_lists(&self) -> Option<Vec<Id>> {
        let active = String::from_utf8_lossy(&self.active.text);
        let earlier = self.safeguards.earlier.iter().filter(|_| self.phase != Phase::Broadcast);
        let lists = earlier.map(|(_, text)| text.as_str()).chain([&*active]);
        self.safeguards.shares_lists.then(|| lists.map(|text| Id::new(SERVER_LIST, text)).collect())
    }

    /// Whether this member, which is among those `present`, counts towards a quorum.
    pub(super) fn counts(&self, id: ServerId, present: &BTreeMap<ServerId, bool>) -> bool {
        self.safeguards.counts(id, self.voter_sets(), |id| present.contains_key(&id))
    }

    /// Whether a safeguard is in use.
    pub(super) fn is_guarded(&self) -> bool {
        let checks_empty_members = self.safeguards.newcomers.is_some() && !self.safeguards.empty.is_empty();
        !self.safeguards.earlier.is_empty() || checks_empty_members
    }

    /// The safeguard that blocks discovery, if a quorum is connected and the phase has lasted for a tick.
    pub(crate) fn guarded(&self, now_ms: i64) -> Option<Shortfall> {
        let present = match self.phase {
            Phase::Discovery => &self.reported,
            Phase::Accepting => &self.accepted,
            Phase::Synchronization | Phase::Broadcast => return None,
        };
        let waited_ms = now_ms - (self.phase_deadline_ms - self.times.init_ms);
        if waited_ms < self.times.tick_ms || !self.active.voters.is_quorum(|id| present.contains_key(&id)) {
            return None;
        }
        let empty = Vec::from_iter(present.keys().copied().filter(|id| !self.counts(*id, present)));
        let earlier = self
            .safeguards
            .earlier
            .iter()
            .find(|(voters, _)| !self.safeguards.meets_every_quorum(voters, |id| present.contains_key(&id)));
        match earlier {
            Some((voters, _)) => Some(Shortfall::Earlier(voters.ids().collect())),
            None => (!empty.is_empty()).then_some(Shortfall::Empty(empty)),
        }
    }
}
