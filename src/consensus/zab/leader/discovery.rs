//! How a term begins: members tell which epochs they have accepted, and a quorum accepts the next one. From then on this leader's
//! history is the one, and learners are brought in step.

use super::{Leader, Pending, Phase, Step};
use crate::consensus::zab::packet::greeting;
use crate::consensus::zab::{LinkId, Output, PROTOCOL, Packet, ServerId, Violation, kind};
use crate::disk::EpochFile;
use crate::mutant::{self, Mutant};
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

impl Leader {
    pub(super) fn greeted(
        &mut self,
        id: LinkId,
        packet: &Packet,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Violation> {
        let member = greeting(packet, self.me, self.active.version)?;
        let accepted = packet.zxid.0 >> 32;
        // The next epoch must be one that has transactions; the original would lead on in a negative one.
        if accepted >= i64::from(i32::MAX) {
            return Err(Violation(format!("its accepted epoch (zxid {}) is the highest possible one", packet.zxid)));
        }
        let observer = packet.kind == kind::OBSERVERINFO;
        // A voter has one connection, the newest. Several observers may have one id, as in Apache ZooKeeper.
        let mut older = Vec::new();
        for (other, link) in &mut self.links {
            if *other != id && link.step != Step::Greeting && link.member == member {
                link.is_replaced = true;
                older.extend((!(observer && link.observer)).then_some(*other));
            }
        }
        for older in older {
            self.close(
                older,
                format!("server.{member} opened a new connection; if this repeats, two servers have the same myid"),
                out,
            );
        }
        if !mutant::is(Mutant::RejoinedAcksCount) {
            self.logged.remove(&member);
        }
        let link = self.links.get_mut(&id).expect("the caller has it");
        (link.member, link.observer, link.step) = (member, observer, Step::Waiting);
        link.deadline_ms = now_ms + self.times.init_ms;
        let is_near = accepted <= self.believed_max;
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
                self.epoch = self.epoch.max(accepted.min(self.believed_max) + 1);
            }
            self.told.insert(member, !observer);
            self.empty.extend((accepted <= 0).then_some(member));
            self.settle_epoch(now_ms, out);
        } else if accepted > self.epoch && is_near && !observer && self.active.voters.contains(member) {
            out.push(Output::Outrun { link: id, member, accepted });
        } else {
            self.tell_epoch(id, now_ms, out);
        }
        Ok(())
    }

    /// A voter that has accepted a later epoch cannot follow in this one. Usually that epoch was never established, and
    /// the leader steps down so that the next epoch includes the voter. Apache ZooKeeper runs on without it. But if
    /// `current`, the epoch of the voter's data, is later too, that data is not this ensemble's, and the voter stays out.
    pub fn outrun(&mut self, id: LinkId, accepted: i64, current: Option<i64>, now_ms: i64, out: &mut Vec<Output>) {
        let Some(member) = self.member(id) else { return };
        if current.is_some_and(|current| current > self.epoch) {
            self.keep_out(id, now_ms, out);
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

    /// Refuses a voter whose data would win the next election. It hears this epoch, which it cannot accept.
    pub(crate) fn keep_out(&mut self, id: LinkId, now_ms: i64, out: &mut Vec<Output>) {
        tracing::error!(
            member = self.member(id),
            "a member cannot join: it has data of a later epoch than the ensemble, or transactions that this leader has \
             not proposed. Either its data belongs to another ensemble, or a quorum of this one has lost data. Stop that \
             member until you know which data is right: it would win the next election"
        );
        self.tell_epoch(id, now_ms, out);
    }

    /// Once a quorum has told its epochs, the next one is this term's: on disk before anybody hears of it.
    pub(super) fn settle_epoch(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        if !self.agree(&self.told) {
            return;
        }
        if let [first, _] = self.active.voters.ids().collect::<Vec<_>>()[..] {
            // An oracle may let each of two lead alone, and neither hears of it: they have no epochs in common, or two histories would look
            // like one.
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
            self.tell_epoch(link, now_ms, out);
        }
        if late {
            out.push(Output::WriteEpoch(EpochFile::Accepted, self.epoch));
        }
        self.accepted.insert(self.me, true);
        self.settle_leader(now_ms, out);
    }

    /// Whether these members are a quorum, and also one of a proposed configuration: it may be in force for others, who have a leader
    /// of their own by it. The original asks the active one alone, and then two may lead in one epoch. Who has not heard of its vote
    /// to come observes, and keeps its word all the same.
    fn agree(&self, members: &BTreeMap<ServerId, bool>) -> bool {
        let next = match &self.pending {
            Pending::Proposed(next) => Some(next),
            _ => self.next.as_ref().map(|(_, next)| next),
        };
        let alone = self.granted_alone();
        let counts = |id| members.contains_key(&id) && self.counts(id, members);
        self.active.voters.decide(alone, |id| members.get(&id) == Some(&true) && counts(id))
            && next.is_none_or(|next| next.voters.decide(alone, counts))
            && self.earlier_voters_agree(counts)
    }

    pub(crate) fn tell_epoch(&mut self, id: LinkId, now_ms: i64, out: &mut Vec<Output>) {
        let link = self.links.get_mut(&id).expect("the caller has it");
        link.step = Step::Accepting;
        link.deadline_ms = now_ms + self.times.init_ms;
        let info = Packet::with(kind::LEADERINFO, Zxid(self.epoch << 32), PROTOCOL.to_bytes());
        out.push(Output::Send { link: id, packet: Packet { ids: self.server_lists(), ..info }.encode() });
    }

    pub(super) fn epoch_accepted(
        &mut self,
        id: LinkId,
        packet: &Packet,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Violation> {
        let current = Reader::unlimited(packet.data.as_deref().unwrap_or_default()).int();
        let current = i64::from(current.map_err(|_| Violation::new("ACKEPOCH packet lacks the current epoch"))?);
        let (peer, link) = (packet.zxid, self.links.get_mut(&id).expect("the caller has it"));
        let (member, votes) = (link.member, !link.observer);
        link.step = Step::Accepted(peer);
        link.deadline_ms = now_ms + self.times.init_ms;
        if self.phase != Phase::Accepting {
            // What a latecomer has beyond a history that a quorum agreed on was never committed: it is cut
            // (`Leader.waitForEpochAck`).
            self.ask_to_join(id, now_ms, out);
            return Ok(());
        }
        // It had accepted this epoch before: it is served, and does not count.
        if current != -1 || mutant::is(Mutant::AnyAckEpochCounts) {
            if (current, peer) > self.initial && !mutant::is(Mutant::LongerHistoryIgnored) {
                let why = format!("it is ahead of the leader (current epoch {current}, last zxid {peer})");
                // It may be the voter that a safeguard waits for, and it wins the next election.
                if votes && self.is_guarded() && self.voter_sets().any(|voters| voters.contains(member)) {
                    self.end(format!("server.{member} has connected, and {why}"), out);
                }
                return Err(Violation(why));
            }
            self.empty.extend((current == 0).then_some(member));
            // A server that lost its disk must not help to decide what history is, unless a safeguard allows it.
            if peer.0 != -1 || current == 0 && self.safeguards.newcomers.is_some() {
                self.accepted.insert(member, votes);
            }
        }
        self.settle_leader(now_ms, out);
        Ok(())
    }

    /// Once a quorum has accepted the epoch, this history is the one.
    pub(super) fn settle_leader(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        if !self.agree(&self.accepted) {
            return;
        }
        self.phase = Phase::Synchronization;
        self.phase_deadline_ms = now_ms + self.times.init_ms;
        out.push(Output::WriteEpoch(EpochFile::Current, self.epoch));
        self.logged.insert(self.me, self.history.logged());
        let ready: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| matches!(link.step, Step::Accepted(_))).map(|(id, _)| *id).collect();
        for link in ready {
            self.ask_to_join(link, now_ms, out);
        }
        self.settle_history(now_ms, out);
    }

    /// A voter that made this server the leader, or has not heard of a hand-over, looks for another: after so much time without an agreed
    /// epoch the term is given up, for the others may have elected somebody else (`Leader.reportLookingSid`). Returns whether it is.
    pub fn deserted(&mut self, patience_ms: i64, now_ms: i64, out: &mut Vec<Output>) -> bool {
        let since_ms = self.phase_deadline_ms - self.times.init_ms;
        let quits = !self.ended && self.phase == Phase::Discovery && now_ms - since_ms > patience_ms;
        if quits {
            self.end("a voter is LOOKING again and no quorum has agreed on an epoch".into(), out);
        }
        quits
    }
}
