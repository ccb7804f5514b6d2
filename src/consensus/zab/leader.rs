//! A term as leader (`Leader`, `LearnerHandler`): agree on an epoch, agree that this history is the one, bring learners in
//! step; then it broadcasts.

mod broadcast;
mod discovery;
mod doubts;
mod safeguards;
mod shortfall;

use super::packet::put_history;
use super::{History, LinkId, Output, Packet, Plan, Rejection, ServerId, Times, Violation, Voters, kind};
use crate::disk::Epochs;
use crate::mutant::{self, Mutant};
use crate::wire::jute::Reader;
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;
use doubts::Doubts;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub use doubts::Client;
pub(crate) use safeguards::{Safeguards, Shortfall};

/// So many numbers of an epoch are left unused: a term ends before it runs out of them.
const ZXIDS_LEFT: u32 = 1 << 24;

/// A term moves the epoch no further than this, whatever members say: there are only 2^31, and one that was taken up is gone for good.
/// Who really is further ahead does not accept the epoch, and is reached by later terms.
const EPOCHS_AHEAD_MAX: i64 = 1 << 16;

/// Who votes, and the text that says so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// The voters.
    pub voters: Voters,
    /// The configuration, as it travels.
    pub text: Bytes,
    /// Its version: the zxid of the transaction that made it.
    pub version: i64,
    /// Whether the server that leads votes in it, and can be reached where it was.
    pub leads_on: bool,
}

/// What becomes the active configuration together with the history that a term begins with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pending {
    /// Nothing: it is active already.
    Nothing,
    /// A configuration that was proposed when an earlier term ended.
    Proposed(Membership),
    /// The active one has never had a version, and gets that of the epoch (`Leader.lead`).
    Unversioned,
}

impl Membership {
    /// The same members under the version of an epoch's start.
    fn versioned(&self, start: Zxid) -> Membership {
        let text = String::from_utf8_lossy(&self.text);
        let members = text.lines().filter(|line| !line.starts_with("version="));
        let text: String = members.flat_map(|line| [line, "\n"]).collect();
        let text = format!("{text}version={:x}", start.0);
        Membership { text: text.into(), version: start.0, ..self.clone() }
    }
}

/// How far the term has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// A quorum has to tell which epochs it has accepted.
    Discovery,
    /// A quorum has to accept the epoch.
    Accepting,
    /// A quorum has to have this history on disk.
    Synchronization,
    /// Transactions are proposed.
    Broadcast,
}

/// How far a learner has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// It has to say who it is.
    Greeting,
    /// It waits for the epoch.
    Waiting,
    /// It has to accept the epoch.
    Accepting,
    /// It waits until the leader is agreed upon; its log ends here.
    Accepted(Zxid),
    /// It is about to be brought up to date.
    Joining,
    /// It has to say that everything up to here is on its disk.
    Synchronizing(Zxid),
    /// It waits for the others.
    Ready,
    /// It serves.
    Serving,
}

impl Step {
    /// What the leader waits for, for messages.
    fn awaited(self) -> &'static str {
        match self {
            Step::Greeting => "FOLLOWERINFO or OBSERVERINFO",
            Step::Waiting | Step::Accepted(_) => "a quorum to accept the epoch",
            Step::Accepting => "ACKEPOCH",
            Step::Joining => "the sync to be sent",
            Step::Synchronizing(_) => "the ACK of NEWLEADER",
            Step::Ready | Step::Serving => "a reply to PING",
        }
    }

    /// The setting that limits this wait.
    fn limit(self) -> &'static str {
        if matches!(self, Step::Ready | Step::Serving) { "syncLimit" } else { "initLimit" }
    }
}

/// Numbers of learners.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Learners {
    /// All that have said who they are.
    pub connected: usize,
    /// Those that acknowledge what is proposed.
    pub followers: usize,
    /// Those among them that are in no configuration yet.
    pub without_vote: usize,
    /// Those that get what is committed.
    pub observers: usize,
}

#[derive(Debug)]
struct Link {
    member: ServerId,
    observer: bool,
    step: Step,
    /// When its patience ends in this step.
    deadline_ms: i64,
    /// A proposal that it has not acknowledged, and since when it has acknowledged none.
    awaited: Option<(Zxid, i64)>,
    acked: Zxid,
    /// The last round of [`Doubts`] that it has answered.
    round: i64,
    /// Questions of its own that wait there.
    doubts: usize,
    /// The last commit came before its acknowledgement.
    done_without: bool,
    /// A later connection has the same server id.
    is_replaced: bool,
}

impl Link {
    /// Whether it is being brought up to date, and not for too long: it would have to begin again if its leader left, but meanwhile
    /// writes wait for it.
    fn joins(&self, now_ms: i64) -> bool {
        self.step == Step::Joining && now_ms < self.deadline_ms
    }

    /// Whether proposals go to it.
    fn gets_proposals(&self) -> bool {
        let late = mutant::is(Mutant::ForwardingLate);
        matches!(self.step, Step::Ready | Step::Serving) || matches!(self.step, Step::Synchronizing(_)) && !late
    }
}

/// A leader.
#[derive(Debug)]
pub struct Leader {
    me: ServerId,
    active: Membership,
    /// A reconfiguration on its way: from this zxid on, transactions want a quorum of both.
    next: Option<(Zxid, Membership)>,
    times: Times,
    history: History,
    /// Where the history ends with which the term began, and its epoch.
    initial: (i64, Zxid),
    phase: Phase,
    epoch: i64,
    /// The latest epoch of another member that this term goes behind.
    believed_max: i64,
    /// Members that told an epoch, and whether they acknowledge transactions.
    told: BTreeMap<ServerId, bool>,
    /// Voters that accepted the epoch.
    accepted: BTreeMap<ServerId, bool>,
    safeguards: Safeguards,
    /// Members that have no data of this ensemble.
    empty: BTreeSet<ServerId>,
    /// Where each voter's disk is, as far as it said so in this term by its present connection.
    logged: BTreeMap<ServerId, Zxid>,
    links: BTreeMap<LinkId, Link>,
    committed: Zxid,
    /// Each waits for a transaction and for a round of pings.
    syncs: VecDeque<(Zxid, i64, LinkId)>,
    doubts: Doubts,
    phase_deadline_ms: i64,
    next_ping_ms: i64,
    /// When a quorum was last heard.
    healthy_ms: i64,
    /// What becomes active with the history.
    pending: Pending,
    /// Another leads on: nothing is committed here any more. Learners go when they hear of it; since when they may.
    retired: Option<Option<i64>>,
    /// An oracle lets this server go on without the other one of two.
    granted: bool,
    /// When a voter that elected this leader was heard to be in another election.
    abandoned_ms: Option<i64>,
    ended: bool,
}

impl Leader {
    /// Begins a term. `history` has applied everything it has.
    #[allow(clippy::too_many_arguments)]
    pub fn new(
        me: ServerId,
        active: Membership,
        pending: Pending,
        history: History,
        epochs: Epochs,
        times: Times,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Self {
        Leader::with_safeguards(me, (active, pending), (history, epochs), Safeguards::default(), times, now_ms, out)
    }

    /// [`Leader::new`] with further conditions for the new epoch.
    pub(crate) fn with_safeguards(
        me: ServerId,
        (active, pending): (Membership, Pending),
        (history, epochs): (History, Epochs),
        safeguards: Safeguards,
        times: Times,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Self {
        let mut leader = Leader {
            safeguards,
            empty: BTreeSet::from_iter((epochs.current <= 0).then_some(me)),
            initial: (epochs.current, history.last()),
            epoch: epochs.accepted + 1,
            believed_max: epochs.accepted + EPOCHS_AHEAD_MAX,
            phase_deadline_ms: now_ms + times.init_ms,
            next_ping_ms: now_ms,
            healthy_ms: now_ms,
            pending,
            ..Leader::bare(me, active, history, times)
        };
        leader.told.insert(me, true);
        leader.settle_epoch(now_ms, out);
        leader
    }

    /// A standalone server: it serves at once, alone, in the epoch of its files, and remembers nothing for others.
    pub fn alone(me: ServerId, last: Zxid) -> Self {
        let times = Times { tick_ms: i64::MAX, init_ms: i64::MAX, sync_ms: i64::MAX };
        let active = Membership { voters: Voters::majority([me]), text: Bytes::new(), version: 0, leads_on: true };
        Leader {
            phase: Phase::Broadcast,
            epoch: i64::from(last.epoch()),
            logged: BTreeMap::from([(me, last)]),
            ..Leader::bare(me, active, History::new(last, 0), times)
        }
    }

    /// Before anything was said, and without an end to its patience.
    fn bare(me: ServerId, active: Membership, history: History, times: Times) -> Self {
        Leader {
            me,
            active,
            next: None,
            times,
            committed: history.applied(),
            initial: (0, history.last()),
            history,
            phase: Phase::Discovery,
            epoch: 0,
            believed_max: 0,
            told: BTreeMap::new(),
            accepted: BTreeMap::new(),
            safeguards: Safeguards::default(),
            empty: BTreeSet::new(),
            logged: BTreeMap::new(),
            links: BTreeMap::new(),
            syncs: VecDeque::new(),
            doubts: Doubts::default(),
            phase_deadline_ms: i64::MAX,
            next_ping_ms: i64::MAX,
            healthy_ms: 0,
            pending: Pending::Nothing,
            retired: None,
            granted: false,
            abandoned_ms: None,
            ended: false,
        }
    }

    /// The history, once the role is over.
    pub fn into_history(self) -> History {
        self.history
    }

    /// What is remembered, and what is on its way.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The epoch of this term, once it is agreed on.
    pub fn epoch(&self) -> Option<i64> {
        (self.phase != Phase::Discovery).then_some(self.epoch)
    }

    /// Whether clients are served.
    pub fn serves(&self) -> bool {
        self.phase == Phase::Broadcast
    }

    /// Who learns from this leader (`LeaderZooKeeperServer.registerMetrics`).
    pub fn count(&self) -> Learners {
        let synced =
            |observer: bool| self.links.values().filter(move |link| link.gets_proposals() && link.observer == observer);
        Learners {
            connected: self.links.values().filter(|link| link.step != Step::Greeting).count(),
            followers: synced(false).count(),
            without_vote: synced(false).filter(|link| !self.active.voters.contains(link.member)).count(),
            observers: synced(true).count(),
        }
    }

    /// Observers that get what is committed, by their links.
    pub fn observers(&self) -> impl Iterator<Item = (LinkId, ServerId)> + '_ {
        let observing = self.links.iter().filter(|(_, link)| link.observer && link.gets_proposals());
        observing.map(|(id, link)| (*id, link.member))
    }

    /// Members that acknowledge what is proposed now, or will in a moment, this one included: a new configuration needs a quorum of them.
    /// Observers do not, so it could never be committed with them (`Leader.isQuorumSynced`).
    pub fn in_step(&self) -> impl Iterator<Item = ServerId> + '_ {
        let voting = self.links.values().filter(|link| !link.observer && link.gets_proposals());
        std::iter::once(self.me).chain(voting.map(|link| link.member))
    }

    /// The voters that serve clients, each after the last transaction that it has logged.
    pub(crate) fn voting_followers(&self) -> impl Iterator<Item = (Zxid, ServerId)> + '_ {
        let votes =
            |link: &&Link| link.step == Step::Serving && !link.observer && self.active.voters.contains(link.member);
        self.links.values().filter(votes).map(|link| (link.acked, link.member))
    }

    /// The learners that may have clients.
    pub(crate) fn serving_links(&self) -> impl Iterator<Item = LinkId> + '_ {
        self.links.iter().filter(|(_, link)| link.step == Step::Serving).map(|(id, _)| *id)
    }

    /// Who is at the other end of a link, once it said so.
    pub fn member(&self, link: LinkId) -> Option<ServerId> {
        self.links.get(&link).map(|link| link.member).filter(|member| *member >= 0)
    }

    /// Whether a later connection has come with the server id of this one.
    pub(crate) fn is_replaced(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|link| link.is_replaced)
    }

    /// Whether who is at the other end of a link acknowledges what is proposed.
    pub fn votes(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|link| !link.observer)
    }

    /// Syncs that wait for a transaction.
    pub fn pending_syncs(&self) -> usize {
        self.syncs.len()
    }

    /// Followers that had not acknowledged the last transaction when it was committed.
    #[deprecated(note = "the server sends every proposal to all followers at once, and no longer calls this")]
    pub fn done_without(&self) -> impl Iterator<Item = LinkId> + '_ {
        self.links.iter().filter(|(_, link)| link.done_without).map(|(id, _)| *id)
    }

    /// Whether a reconfiguration is on its way.
    pub fn reconfigures(&self) -> bool {
        self.next.is_some()
    }

    /// Somebody has connected.
    pub fn opened(&mut self, link: LinkId, now_ms: i64) {
        let opened = Link {
            member: -1,
            observer: true,
            step: Step::Greeting,
            deadline_ms: now_ms + self.times.init_ms,
            awaited: None,
            acked: Zxid::ZERO,
            round: 0,
            doubts: 0,
            done_without: false,
            is_replaced: false,
        };
        self.links.insert(link, opened);
    }

    /// A connection is gone. With it goes what the oracle said before: it is asked anew by whoever is alone from now on.
    pub fn closed(&mut self, link: LinkId) {
        self.links.remove(&link);
        self.syncs.retain(|(.., waiting)| *waiting != link);
        self.doubts.forget(link);
        self.granted = false;
    }

    /// A packet has come. A violation ends the link, with a [`Output::Close`].
    pub fn receive(&mut self, link: LinkId, packet: Packet, now_ms: i64, out: &mut Vec<Output>) {
        // The reason is in the output as well.
        let _ = self.try_receive(link, packet, now_ms, out);
    }

    /// [`Leader::receive`], which also returns why the link was closed.
    pub(crate) fn try_receive(
        &mut self,
        link: LinkId,
        packet: Packet,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Rejection> {
        if self.ended || !self.links.contains_key(&link) {
            return Ok(());
        }
        self.handle(link, packet, now_ms, out).inspect_err(|rejection| self.close(link, rejection.to_string(), out))
    }

    fn close(&mut self, link: LinkId, why: String, out: &mut Vec<Output>) {
        self.closed(link);
        out.push(Output::Close { link, why });
    }

    fn handle(&mut self, id: LinkId, packet: Packet, now_ms: i64, out: &mut Vec<Output>) -> Result<(), Rejection> {
        let step = self.links[&id].step;
        match (step, packet.kind) {
            (Step::Greeting, kind::FOLLOWERINFO | kind::OBSERVERINFO) => Ok(self.greeted(id, &packet, now_ms, out)?),
            (Step::Accepting, kind::ACKEPOCH) => Ok(self.epoch_accepted(id, &packet, now_ms, out)?),
            // The original's learners before 3.8.5 and 3.9.2 log on another thread, which may be quicker (ZOOKEEPER-4685).
            (Step::Synchronizing(_), kind::ACK) if packet.zxid.counter() > 0 => {
                self.acknowledged_early(id, packet.zxid)
            }
            (Step::Synchronizing(upto), kind::ACK) => self.in_step_with(id, upto, &packet, now_ms, out),
            (Step::Ready | Step::Serving, what) => {
                let link = self.links.get_mut(&id).expect("looked up above");
                link.deadline_ms = now_ms + self.times.sync_ms;
                match what {
                    kind::ACK if !link.observer => self.acknowledged(id, packet.zxid, now_ms, out),
                    kind::PING => {
                        self.doubts.answered(link, packet.zxid);
                        out.push(Output::Touched(packet.data.unwrap_or_default()));
                        self.settle_doubts(out);
                        Ok(())
                    }
                    kind::REVALIDATE => {
                        out.push(Output::Revalidate { link: id, data: packet.data.unwrap_or_default(), sure: false });
                        Ok(())
                    }
                    // Another leads on: writes are not taken any more, and a sync behind one would seem to answer it.
                    kind::REQUEST if self.retired.is_some() => Ok(()),
                    kind::REQUEST => {
                        let data = packet.data.unwrap_or_default();
                        match Reader::unlimited(data.get(12..).unwrap_or_default()).int() {
                            Ok(op) if OpCode(op) == OpCode::SYNC => self.sync(id, out),
                            Ok(_) => out.push(Output::Request { link: id, data, ids: packet.ids.unwrap_or_default() }),
                            Err(_) => {
                                return Err(Violation::new("REQUEST packet is shorter than its 16-byte header").into());
                            }
                        }
                        Ok(())
                    }
                    // As in the original, what is unknown does no harm.
                    _ => Ok(()),
                }
            }
            (step, kind) => Err(Rejection::UnexpectedPacket { kind, awaited: step.awaited() }),
        }
    }

    fn ask_to_join(&mut self, id: LinkId, now_ms: i64, out: &mut Vec<Output>) {
        let link = self.links.get_mut(&id).expect("the caller has it");
        let Step::Accepted(peer) = link.step else { return };
        link.step = Step::Joining;
        link.deadline_ms = now_ms + self.times.init_ms + self.times.sync_ms;
        out.push(Output::Join { link: id, member: link.member, peer });
    }

    /// Brings a learner up to date whose log ends at `peer` (or that was sent everything up to `peer`, as a copy or from files):
    /// decides how, queues what it lacks from memory, and lets it have every proposal from here on, all in one step. The
    /// head of the plan goes out before the packets of this step. When only a copy helps, nothing has happened. `None` when the link
    /// is gone, or has no business here.
    pub fn join(&mut self, id: LinkId, peer: Zxid, out: &mut Vec<Output>) -> Option<Plan> {
        let link = self.links.get_mut(&id).filter(|link| link.step == Step::Joining)?;
        let plan = self.history.plan(peer);
        let (Plan::Diff { from: mut upto, .. } | Plan::Trunc(mut upto)) = plan else { return Some(plan) };
        for (zxid, record) in self.history.after(upto) {
            put_history(id, *zxid, record, out);
            upto = *zxid;
        }
        // What NEWLEADER tells is in force for a learner once it serves. So it tells what comes into force with this term,
        // and later what is in force; a reconfiguration that is only proposed comes behind it, as a proposal.
        let broadcast = self.phase == Phase::Broadcast && !mutant::is(Mutant::ProposedInForce);
        let known = self.next.as_ref().filter(|_| !broadcast).map_or(&self.active, |(_, next)| next);
        let new_leader = Packet::with(kind::NEWLEADER, Zxid(self.epoch << 32), known.text.clone());
        // In front of NEWLEADER, as the original's leader has them, proposals are forgotten by followers of 3.8 and before 3.9.3, which
        // leave when the commit comes (ZOOKEEPER-4394).
        let pending = self.history.undecided().filter(|_| !link.observer);
        let proposals = pending.map(|(zxid, record)| Packet::with(kind::PROPOSAL, *zxid, record.clone()));
        let packets = [new_leader].into_iter().chain(proposals);
        out.extend(packets.map(|packet| Output::Send { link: id, packet: packet.encode() }));
        link.step = Step::Synchronizing(upto);
        link.deadline_ms = i64::MAX;
        Some(plan)
    }

    /// Everything that a learner lacked was given to its socket: only now it can be expected to be in step in time.
    pub fn brought(&mut self, id: LinkId, now_ms: i64) {
        if let Some(link) = self.links.get_mut(&id).filter(|link| matches!(link.step, Step::Synchronizing(_))) {
            link.deadline_ms = now_ms + self.times.init_ms;
        }
    }

    /// A learner has this on disk, and has not said yet that it is in step: it counts from then on, and is not said again.
    fn acknowledged_early(&mut self, id: LinkId, zxid: Zxid) -> Result<(), Rejection> {
        let last = self.history.last();
        let link = self.links.get_mut(&id).filter(|link| !link.observer && zxid <= last);
        let Some(link) = link else {
            return Err(Rejection::UnexpectedAck { zxid, last });
        };
        link.acked = link.acked.max(zxid);
        Ok(())
    }

    /// A learner has everything up to `upto` on disk.
    fn in_step_with(
        &mut self,
        id: LinkId,
        upto: Zxid,
        packet: &Packet,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Rejection> {
        if packet.zxid != Zxid(self.epoch << 32) {
            return Err(Rejection::UnexpectedAck { zxid: packet.zxid, last: self.history.last() });
        }
        let link = self.links.get_mut(&id).expect("the caller has it");
        link.step = Step::Ready;
        link.acked = link.acked.max(upto);
        link.deadline_ms = now_ms + self.times.sync_ms;
        // What was proposed meanwhile waited behind what it lacked.
        link.awaited = link.awaited.map(|(zxid, _)| (zxid, now_ms));
        if !link.observer {
            let (member, acked) = (link.member, link.acked);
            self.logged.insert(member, acked);
        }
        if self.phase == Phase::Broadcast {
            self.let_serve(id, out);
            self.commit(None, out);
        } else {
            self.settle_history(now_ms, out);
        }
        Ok(())
    }

    /// Once a quorum has this history on disk, clients are served.
    fn settle_history(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        let in_step = |id: ServerId| {
            id == self.me || self.links.values().any(|link| link.member == id && link.step == Step::Ready)
        };
        let alone = self.granted_alone();
        let next = self.next.as_ref().is_none_or(|(_, next)| next.voters.decide(alone, in_step));
        let quorum = self.active.voters.decide(alone, in_step) || mutant::is(Mutant::ServesBeforeQuorum);
        if self.phase != Phase::Synchronization || !quorum || !next || !self.earlier_voters_agree(in_step) {
            return;
        }
        self.phase = Phase::Broadcast;
        let start = Zxid(self.epoch << 32);
        self.history.begin_epoch(start);
        self.committed = start;
        self.healthy_ms = now_ms;
        self.next_ping_ms = now_ms;
        out.push(Output::Serve { epoch: self.epoch });
        // Behind it: when another leads on, this server takes no writes.
        if let Some(leader) = self.next.as_ref().map(|_| self.designated(Zxid::ZERO)) {
            self.activate(leader, out);
        }
        let ready: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| link.step == Step::Ready).map(|(id, _)| *id).collect();
        for id in ready {
            self.links.get_mut(&id).expect("just found").deadline_ms = now_ms + self.times.sync_ms;
            self.let_serve(id, out);
        }
    }

    fn ping(&mut self, now_ms: i64, whom: impl Fn(&Link) -> bool, out: &mut Vec<Output>) {
        self.next_ping_ms = now_ms + self.times.tick_ms / 2;
        let ping = Packet::bare(kind::PING, self.history.last()).encode();
        let pinged = self.links.iter().filter(|(_, link)| whom(link));
        out.extend(pinged.map(|(id, _)| Output::Send { link: *id, packet: ping.clone() }));
    }

    fn let_serve(&mut self, id: LinkId, out: &mut Vec<Output>) {
        let link = self.links.get_mut(&id).expect("the caller has it");
        link.step = Step::Serving;
        out.push(Output::Send { link: id, packet: Packet::bare(kind::UPTODATE, Zxid(-1)).encode() });
        // Observers get no proposals. One that is to have a vote must hear of it, to come back as somebody who acknowledges; one of the
        // original lets it pass.
        let joins = self.next.as_ref().filter(|(_, next)| link.observer && next.voters.contains(link.member));
        let proposed = |(zxid, _): &&(Zxid, Bytes)| joins.is_some_and(|(since, _)| since == zxid);
        if let Some((zxid, record)) = self.history.pending().iter().find(proposed) {
            out.push(Output::Send { link: id, packet: Packet::with(kind::PROPOSAL, *zxid, record.clone()).encode() });
        }
    }

    fn end(&mut self, why: String, out: &mut Vec<Output>) {
        if !std::mem::replace(&mut self.ended, true) {
            out.push(Output::End(why));
        }
    }
    /// What the oracle says: whether this server may go on while the other one of two voters is away. What waits for that is
    /// decided at once.
    pub fn hear_oracle(&mut self, grants: bool, now_ms: i64, out: &mut Vec<Output>) {
        self.granted = grants;
        let alone = self.granted_alone();
        if self.ended || alone.is_none() {
            return;
        }
        match self.phase {
            Phase::Discovery => self.settle_epoch(now_ms, out),
            Phase::Accepting => self.settle_leader(now_ms, out),
            Phase::Synchronization => self.settle_history(now_ms, out),
            Phase::Broadcast => self.commit(alone, out),
        }
        self.settle_doubts(out);
    }

    /// This server, if the oracle lets it decide alone: as long as no voter is in step.
    fn granted_alone(&self) -> Option<ServerId> {
        let in_step = |link: &Link| !link.observer && matches!(link.step, Step::Ready | Step::Serving);
        let followed = || self.links.values().any(in_step);
        (self.granted && !followed()).then_some(self.me)
    }

    /// Time has passed: pings, patience, and whether a quorum still follows.
    pub fn tick(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        self.tick_deaf(now_ms, now_ms, out);
    }

    /// The same, where what learners have said since `heard_ms` may be unread.
    pub fn tick_deaf(&mut self, heard_ms: i64, now_ms: i64, out: &mut Vec<Output>) {
        if self.ended {
            return;
        }
        let late: Vec<(LinkId, String)> = self
            .links
            .iter()
            .filter_map(|(id, link)| {
                let unacked = link
                    .awaited
                    .filter(|(_, since)| heard_ms - since > self.times.sync_ms && link.step == Step::Serving);
                match (link.step, unacked) {
                    (_, Some((zxid, _))) => Some((*id, format!("no ACK of proposal {zxid} within syncLimit"))),
                    // Bringing up to date ends by itself, with its connection.
                    (Step::Joining, _) => None,
                    // It sends nothing until a quorum has synchronized.
                    (Step::Ready, _) if self.phase != Phase::Broadcast => None,
                    (step, _) => (heard_ms >= link.deadline_ms)
                        .then(|| (*id, format!("{} expired while waiting for {}", step.limit(), step.awaited()))),
                }
            })
            .collect();
        for (link, why) in late {
            self.close(link, why, out);
        }
        if self.phase != Phase::Broadcast {
            if now_ms >= self.phase_deadline_ms {
                self.end(format!("no quorum within initLimit: {}", self.shortfall()), out);
            } else if now_ms >= self.next_ping_ms {
                // Those that are in step wait no longer than `sync_ms` for a word.
                self.ping(now_ms, |link| link.step == Step::Ready, out);
            }
            return;
        }
        if let Some(since) = &mut self.retired {
            let since = *since.get_or_insert(now_ms);
            if self.links.is_empty() || now_ms - since >= self.times.sync_ms {
                self.end("a reconfiguration designated another leader".into(), out);
                return;
            }
        }
        if now_ms >= self.next_ping_ms {
            self.ping(now_ms, Link::gets_proposals, out);
            self.ask_again(now_ms, out);
        }
        // The unlogged transactions stay in memory, and the others can do without this server.
        if let Some(logged) = self.history.stuck(now_ms, self.times.sync_ms).filter(|_| !self.links.is_empty()) {
            self.end(format!("the transaction log is stalled: nothing after {logged} was fsynced within syncLimit; check the disk, or whether this process was paused"), out);
            return;
        }
        let follows = |id: ServerId| {
            // An observer that is to get a vote acknowledges nothing before it comes back as a voter: without this term.
            let voting =
                |link: &Link| link.member == id && !link.observer && (link.joins(now_ms) || link.gets_proposals());
            id == self.me || self.links.values().any(voting)
        };
        let alone = self.granted_alone();
        if self.active.voters.decide(alone, follows)
            && self.next.as_ref().is_none_or(|(_, next)| next.voters.decide(alone, follows))
        {
            self.healthy_ms = now_ms;
        } else if now_ms - self.healthy_ms >= self.times.tick_ms {
            self.end(format!("lost the quorum: {}", self.shortfall()), out);
        }
        if self.history.last().counter() > u32::MAX - ZXIDS_LEFT {
            self.end("the zxid counter of this epoch is nearly exhausted; an election starts a new epoch".into(), out);
        }
    }
}
