//! Zab's discovery phase on the leader. A quorum reports its accepted epochs (FOLLOWERINFO), the leader proposes a
//! higher one (LEADERINFO), and a quorum accepts it (ACKEPOCH). The leader's history is then the initial history of the
//! new epoch, and synchronization begins.

use super::{Leader, NewerLog, Pending, Phase, Step};
use crate::consensus::zab::packet::parse_learner_info;
use crate::consensus::zab::{LinkId, Output, PROTOCOL, Packet, ServerId, Violation, kind};
use crate::disk::EpochFile;
use crate::mutant::{self, Mutant};
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

impl Leader {
    pub(super) fn on_learner_info(
        &mut self,
        id: LinkId,
        packet: &Packet,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Violation> {
        let member = parse_learner_info(packet, self.me, self.active.version)?;
        let accepted = packet.zxid.0 >> 32;
        // The next epoch would overflow into negative zxids. A Java leader does not check this.
        if accepted >= i64::from(i32::MAX) {
            return Err(Violation(format!("its accepted epoch (zxid {}) is the highest possible one", packet.zxid)));
        }
        let observer = packet.kind == kind::OBSERVERINFO;
        // A voter has one connection, the newest. Several observers may share an id, as in Apache ZooKeeper.
        let mut older = Vec::new();
        for (other, link) in &mut self.links {
            if *other != id && link.step != Step::Greeting && link.member == member {
                link.is_replaced = true;
                older.extend((!(observer && link.observer)).then_some(*other));
            }
        }
        for older in older {
            self.close(older, format!("server.{member} opened a new connection"), out);
        }
        if !mutant::is(Mutant::RejoinedAcksCount) {
            self.logged.remove(&member);
        }
        let link = self.links.get_mut(&id).expect("the caller checked that the link exists");
        (link.member, link.observer, link.step) = (member, observer, Step::Waiting);
        link.deadline_ms = now_ms + self.times.init_ms;
        let is_near = accepted <= self.credible_epoch_max;
        if !is_near && accepted > self.epoch && self.active.voters.contains(member) {
            tracing::error!(
                member,
                accepted,
                "a member cannot join: its accepted epoch is far ahead of the ensemble's. Check whether its data \
                 directory belongs to another ensemble"
            );
        }
        if self.phase == Phase::Discovery {
            if !mutant::is(Mutant::EpochOfLeaderAlone) {
                self.epoch = self.epoch.max(accepted.min(self.credible_epoch_max) + 1);
            }
            self.reported.insert(member, !observer);
            self.note_standing(id, accepted);
            self.try_choose_epoch(now_ms, out);
        } else if accepted > self.epoch && is_near && !observer && self.active.voters.contains(member) {
            out.push(Output::Outrun { link: id, member, accepted });
        } else {
            self.send_leader_info(id, now_ms, out);
        }
        Ok(())
    }

    /// A voter that has accepted a later epoch cannot follow in this one. Usually that epoch was never established, and
    /// the leader steps down so that the next epoch includes the voter. Apache ZooKeeper continues without that voter.
    /// But if `current`, the epoch of the voter's data, is later too, that data is not this ensemble's, and the voter
    /// stays out.
    pub(crate) fn outrun(
        &mut self,
        id: LinkId,
        accepted: i64,
        current: Option<i64>,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) {
        let Some(member) = self.member(id) else { return };
        if current.is_some_and(|current| current > self.epoch) {
            self.reject_foreign_voter(id, now_ms, out);
        } else {
            out.push(Output::WriteEpoch(EpochFile::Accepted, accepted));
            self.end(
                format!("server.{member} has accepted the higher epoch {accepted}; an election starts a later one"),
                out,
            );
        }
    }

    /// Whether `zxid` is of this epoch, but was not proposed here. Only another ensemble can have written it.
    pub(crate) fn never_proposed(&self, zxid: Zxid) -> bool {
        i64::from(zxid.epoch()) == self.epoch && zxid.counter() > 0 && zxid > self.history.last()
    }

    /// Refuses a voter whose data would win the next election, by sending it an epoch that it cannot accept.
    pub(crate) fn reject_foreign_voter(&mut self, id: LinkId, now_ms: i64, out: &mut Vec<Output>) {
        tracing::error!(
            member = self.member(id),
            "a member cannot join: it has data of a later epoch than the ensemble, or transactions that this leader has \
             not proposed. Either its data belongs to another ensemble, or a quorum of this one has lost data. Stop that \
             member until you know which data is right: it would win the next election"
        );
        self.send_leader_info(id, now_ms, out);
    }

    /// Chooses the new epoch once a quorum has reported its accepted epochs (`Leader.getEpochToPropose`). The epoch is
    /// durable before LEADERINFO is sent (D4).
    pub(super) fn try_choose_epoch(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        assert_eq!(self.phase, Phase::Discovery, "I1: epoch {} is already chosen", self.epoch);
        if !self.is_discovery_quorum(&self.reported) {
            return;
        }
        // Without a quorum, a raised epoch would displace the members that may still serve.
        self.epoch = self.epoch.max(self.safeguards.epoch_min(|id| self.reported.contains_key(&id)));
        if let [first, _] = self.active.voters.ids().collect::<Vec<_>>()[..] {
            // An oracle may let each of two voters lead in turn, without contact with the other. One uses odd epochs
            // and the other even ones, so that different transactions never get the same zxid.
            self.epoch += i64::from((self.epoch % 2 == 1) != (first == self.me));
        }
        self.phase = Phase::Accepting;
        self.phase_deadline_ms = now_ms + self.times.init_ms;
        let late = mutant::is(Mutant::LeaderInfoBeforeEpoch);
        if !late {
            out.push(Output::WriteEpoch(EpochFile::Accepted, self.epoch));
        }
        let start = Zxid(self.epoch << 32);
        match std::mem::replace(&mut self.pending, Pending::Nothing) {
            Pending::Nothing => {}
            Pending::Proposed(next) => self.next = Some((start, next)),
            Pending::Unversioned => {
                let next = self.active.versioned(start);
                out.push(Output::Seen(next.text.clone()));
                self.next = Some((start, next));
            }
        }
        let waiting: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| link.step == Step::Waiting).map(|(id, _)| *id).collect();
        for link in waiting {
            self.send_leader_info(link, now_ms, out);
        }
        if late {
            out.push(Output::WriteEpoch(EpochFile::Accepted, self.epoch));
        }
        self.accepted.insert(self.me, true);
        self.try_start_synchronization(now_ms, out);
    }

    /// Whether these members are a quorum of the active configuration, and of the proposed one if there is any. Other
    /// servers may have activated the proposed one and elected their own leader. Java checks only the active
    /// configuration, which allows two leaders in one epoch (I1).
    ///
    /// Observers count for the proposed configuration. A server that has not received its promotion connects as an
    /// observer, but like a follower it rejects any leader whose epoch is below its `acceptedEpoch`.
    fn is_discovery_quorum(&self, members: &BTreeMap<ServerId, bool>) -> bool {
        let next = match &self.pending {
            Pending::Proposed(next) => Some(next),
            _ => self.next.as_ref().map(|(_, next)| next),
        };
        let alone = self.granted_alone();
        let counts = |id| members.contains_key(&id) && self.counts(id, members);
        self.active.voters.decide(alone, |id| members.get(&id) == Some(&true) && counts(id))
            && next.is_none_or(|next| next.voters.decide(alone, counts))
            && self.safeguards.earlier_voters_agree(counts)
    }

    /// The followers on these links that have accepted this epoch, and so have left all earlier leaders for good.
    pub(crate) fn accepting_voters(&self, is_included: impl Fn(LinkId) -> bool) -> impl Iterator<Item = ServerId> {
        let accepted =
            self.links.iter().filter(|(_, it)| !matches!(it.step, Step::Greeting | Step::Waiting | Step::Accepting));
        accepted.filter(move |(id, link)| !link.observer && is_included(**id)).map(|(_, link)| link.member)
    }

    pub(crate) fn send_leader_info(&mut self, id: LinkId, now_ms: i64, out: &mut Vec<Output>) {
        let link = self.links.get_mut(&id).expect("the caller checked that the link exists");
        link.step = Step::Accepting;
        link.deadline_ms = now_ms + self.times.init_ms;
        let info = Packet::with(kind::LEADERINFO, Zxid(self.epoch << 32), PROTOCOL.to_bytes());
        out.push(Output::Send { link: id, packet: Packet { ids: self.server_lists(), ..info }.encode() });
    }

    pub(super) fn on_ack_epoch(
        &mut self,
        id: LinkId,
        packet: &Packet,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Violation> {
        let current = Reader::unlimited(packet.data.as_deref().unwrap_or_default()).int();
        let current = i64::from(current.map_err(|_| Violation::new("ACKEPOCH packet lacks the current epoch"))?);
        let (peer, link) = (packet.zxid, self.links.get_mut(&id).expect("the caller checked that the link exists"));
        let (member, votes, introduction) = (link.member, !link.observer, link.introduction);
        link.step = Step::Accepted(peer);
        link.deadline_ms = now_ms + self.times.init_ms;
        if self.phase != Phase::Accepting {
            // A quorum has already accepted this leader's history. Any further transactions of a late learner were
            // never committed, and the sync removes them (`Leader.waitForEpochAck`).
            self.start_sync(id, now_ms, out);
            return Ok(());
        }
        // -1 means that the learner had already accepted this epoch, possibly from another leader. It is synchronized,
        // but does not count for the quorum.
        if current != -1 || mutant::is(Mutant::AnyAckEpochCounts) {
            let (current, peer) = introduction.map_or((current, peer), |it| it.rank);

            // A voter that cannot be elected may have joined a later epoch that added nothing to this history.
            let adds_nothing = votes && peer == self.initial.1 && self.voter_sets().all(|it| it.weight(member) == 0);
            if (current, peer) > self.initial && !adds_nothing && !mutant::is(Mutant::LongerHistoryIgnored) {
                let why = format!("it is ahead of the leader (current epoch {current}, last zxid {peer})");
                // One of the `Safeguards` may block the epoch until this voter joins. Step down, so that the voter wins
                // the next election.
                if votes && self.is_guarded() && self.voter_sets().any(|voters| voters.contains(member)) {
                    self.note_newer_log(member, (current, peer));
                    self.end(format!("server.{member} has connected, and {why}"), out);
                }
                return Err(Violation(why));
            }
            self.note_standing(id, current);
            // A server that lost its data must not help to choose the initial history, unless a safeguard allows it.
            if peer.0 != -1 || (current == 0 && self.safeguards.newcomers.is_some()) {
                self.accepted.insert(member, votes);
            }
        }
        self.try_start_synchronization(now_ms, out);
        Ok(())
    }

    /// This leader steps down for the log of `voter`.
    pub(crate) fn note_newer_log(&mut self, voter: ServerId, rank: (i64, Zxid)) {
        self.newer_log = Some(NewerLog { voter, rank });
    }

    pub(crate) fn newer_log(&self) -> Option<NewerLog> {
        self.newer_log
    }

    /// Enters the synchronization phase once a quorum has sent ACKEPOCH (`Leader.waitForEpochAck`).
    pub(super) fn try_start_synchronization(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        assert_eq!(self.phase, Phase::Accepting, "I2: counting ACKEPOCH for epoch {} out of phase", self.epoch);
        if !self.is_discovery_quorum(&self.accepted) {
            return;
        }
        self.phase = Phase::Synchronization;
        self.phase_deadline_ms = now_ms + self.times.init_ms;
        out.push(Output::WriteEpoch(EpochFile::Current, self.epoch));
        self.logged.insert(self.me, self.history.logged());
        let ready: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| matches!(link.step, Step::Accepted(_))).map(|(id, _)| *id).collect();
        for link in ready {
            self.start_sync(link, now_ms, out);
        }
        self.try_start_broadcast(now_ms, out);
    }

    /// This server has waited for its own disk, which does not count against the time that its learners have to join.
    pub(crate) fn postpone_handshakes(&mut self, waited_ms: i64) {
        if self.phase == Phase::Broadcast {
            return;
        }

        self.phase_deadline_ms += waited_ms;
        for link in self.links.values_mut() {
            link.deadline_ms = link.deadline_ms.saturating_add(waited_ms);
        }
    }

    /// Reports that a voter is LOOKING. Either it had elected this server, or it has not learned that this server is
    /// the designated leader. Steps down if no epoch was chosen within `timeout_ms`, because the others may have
    /// elected another leader (`Leader.reportLookingSid`). Returns whether it stepped down.
    pub(crate) fn deserted(&mut self, timeout_ms: i64, now_ms: i64, out: &mut Vec<Output>) -> bool {
        let since_ms = self.phase_deadline_ms - self.times.init_ms;
        let quits = !self.ended && self.phase == Phase::Discovery && now_ms - since_ms > timeout_ms;
        if quits {
            self.end("a voter is LOOKING again and no quorum has agreed on an epoch".into(), out);
        }
        quits
    }
}
