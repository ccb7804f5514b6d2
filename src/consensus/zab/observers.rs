//! What a follower does for observers that learn from it instead of the leader (`ObserverMaster`,
//! `ObserverMasterLearnerHandler`): it brings them in step from its own history, tells them what the leader has committed,
//! and relays what their clients want. It decides nothing: no observer counts for a quorum, and the epoch is the leader's.

use super::learner::configuration_of;
use super::packet::{greeting, put_history};
use super::{History, LEADER, LinkId, Output, PROTOCOL, Packet, Plan, Rejection, ServerId, Times, Violation, kind};
use crate::wire::jute::{Decode, Encode, Reader};
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::{TxnHeader, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use bytes::Bytes;
use std::collections::BTreeMap;

/// How far an observer has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// It has to say who it is.
    Greeting,
    /// It has to accept the epoch.
    Accepting,
    /// It is about to be brought up to date.
    Joining,
    /// It has to say that what it was sent is on its disk.
    Synchronizing,
    /// It serves.
    Serving,
}

impl Step {
    /// What the follower waits for, for messages.
    fn awaited(self) -> &'static str {
        match self {
            Step::Greeting => "OBSERVERINFO",
            Step::Accepting => "ACKEPOCH",
            Step::Joining => "the sync to be sent",
            Step::Synchronizing => "the ACK of NEWLEADER",
            Step::Serving => "a reply to PING",
        }
    }
}

#[derive(Debug)]
struct Observer {
    member: ServerId,
    step: Step,
    /// When its patience ends in this step.
    deadline_ms: i64,
}

impl Observer {
    fn is_informed(&self) -> bool {
        matches!(self.step, Step::Synchronizing | Step::Serving)
    }
}

/// The observers of a follower that serves.
#[derive(Debug)]
pub(super) struct Observers {
    me: ServerId,
    epoch: i64,
    times: Times,
    links: BTreeMap<LinkId, Observer>,
    /// Requests that something else was sent for, because the session was said to have moved.
    refused: Vec<(LinkId, SessionId, i32)>,
    next_ping_ms: i64,
}

impl Observers {
    /// None yet, in the leader's epoch.
    pub fn new(me: ServerId, epoch: i64, times: Times) -> Self {
        let (links, refused) = (BTreeMap::new(), Vec::new());
        Observers { me, epoch, times, links, refused, next_ping_ms: 0 }
    }

    /// Those that are told what is committed.
    pub fn informed(&self) -> impl Iterator<Item = (LinkId, ServerId)> + '_ {
        self.links.iter().filter(|(_, link)| link.is_informed()).map(|(id, link)| (*id, link.member))
    }

    /// Somebody has connected.
    pub fn opened(&mut self, link: LinkId, now_ms: i64) {
        let deadline_ms = now_ms + self.times.init_ms;
        self.links.insert(link, Observer { member: -1, step: Step::Greeting, deadline_ms });
    }

    /// A connection is gone.
    pub fn closed(&mut self, link: LinkId) {
        self.links.remove(&link);
        self.refused.retain(|(waiting, ..)| *waiting != link);
    }

    fn close(&mut self, link: LinkId, why: String, out: &mut Vec<Output>) {
        self.closed(link);
        out.push(Output::Close { link, why });
    }

    /// A packet has come. A violation ends the link, with a [`Output::Close`].
    pub fn receive(&mut self, link: LinkId, packet: Packet, version: i64, now_ms: i64, out: &mut Vec<Output>) {
        if self.links.contains_key(&link)
            && let Err(violation) = self.handle(link, packet, version, now_ms, out)
        {
            self.close(link, violation.0, out);
        }
    }

    fn handle(
        &mut self,
        id: LinkId,
        packet: Packet,
        version: i64,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Violation> {
        let init_ms = self.times.init_ms;
        let link = self.links.get_mut(&id).expect("the caller has seen it");
        match (link.step, packet.kind) {
            (Step::Greeting, kind::OBSERVERINFO) => return self.greeted(id, &packet, version, now_ms, out),
            (Step::Accepting, kind::ACKEPOCH) => {
                link.step = Step::Joining;
                out.push(Output::Join { link: id, member: link.member, peer: packet.zxid });
            }
            (Step::Synchronizing, kind::ACK) if packet.zxid == Zxid(self.epoch << 32) => {
                (link.step, link.deadline_ms) = (Step::Serving, now_ms + self.times.sync_ms);
                out.push(Output::Send { link: id, packet: Packet::bare(kind::UPTODATE, Zxid(-1)).encode() });
            }
            (Step::Serving, what) => {
                link.deadline_ms = now_ms + self.times.sync_ms;
                let data = packet.data.clone().unwrap_or_default();
                match what {
                    kind::PING => out.push(Output::Touched(data)),
                    // The leader would hang up on this follower.
                    kind::REVALIDATE if data.len() < 12 => {
                        return Err(Violation::new("REVALIDATE packet lacks the session id or the timeout"));
                    }
                    kind::REVALIDATE => out.push(Output::Revalidate { link: id, data, sure: false }),
                    kind::REQUEST => {
                        let op = Reader::unlimited(data.get(12..).unwrap_or_default()).int();
                        let op = op.map_err(|_| Violation::new("REQUEST packet is shorter than its 16-byte header"))?;
                        if OpCode(op) == OpCode::SYNC {
                            out.push(Output::SyncOf(id));
                            out.push(Output::Send { link: LEADER, packet: packet.encode() });
                        } else {
                            out.push(Output::Request { link: id, data, ids: packet.ids.unwrap_or_default() });
                        }
                    }
                    // As in the original, what is unknown does no harm.
                    _ => {}
                }
                return Ok(());
            }
            (step, kind) => return Err(Rejection::UnexpectedPacket { kind, awaited: step.awaited() }.into()),
        }
        if link.step != Step::Serving {
            link.deadline_ms = now_ms + init_ms;
        }
        Ok(())
    }

    fn greeted(
        &mut self,
        id: LinkId,
        packet: &Packet,
        version: i64,
        now_ms: i64,
        out: &mut Vec<Output>,
    ) -> Result<(), Violation> {
        let member = greeting(packet, self.me, version)?;
        let deadline_ms = now_ms + self.times.init_ms;
        self.links.insert(id, Observer { member, step: Step::Accepting, deadline_ms });
        let info = Packet::with(kind::LEADERINFO, Zxid(self.epoch << 32), PROTOCOL.to_bytes());
        out.push(Output::Send { link: id, packet: info.encode() });
        Ok(())
    }

    /// Whether one is being brought up to date.
    pub fn awaits(&self) -> bool {
        self.links.values().any(|link| link.step == Step::Joining)
    }

    /// As [`super::Leader::join`]. What is committed and not applied here yet is told at once: others have it on disk.
    pub fn join(
        &mut self,
        id: LinkId,
        peer: Zxid,
        history: &History,
        committed: Zxid,
        config: Bytes,
        out: &mut Vec<Output>,
    ) -> Option<Plan> {
        let link = self.links.get_mut(&id).filter(|link| link.step == Step::Joining)?;
        let pending = history.pending().iter().take_while(|(zxid, _)| *zxid <= committed);
        // It may have been told more than this server has on its own disk.
        let is_ahead = pending.clone().any(|(zxid, _)| *zxid == peer);
        if !is_ahead && i64::from(peer.epoch()) == self.epoch && peer > committed {
            // Or than it has heard of: the leader knows more.
            return None;
        }
        let plan = if is_ahead { Plan::Diff { from: peer, to: peer } } else { history.plan(peer) };
        let (Plan::Diff { from, .. } | Plan::Trunc(from)) = plan else { return Some(plan) };
        // With them another configuration may be in force.
        let reconfigured =
            pending.clone().filter_map(|(_, record)| configuration_of(&TxnRecord::decode(record).ok()?)).last();
        history
            .after(from)
            .chain(pending.filter(|(zxid, _)| *zxid > from))
            .for_each(|(zxid, record)| put_history(id, *zxid, record, out));
        (link.step, link.deadline_ms) = (Step::Synchronizing, i64::MAX);
        let new_leader = Packet::with(kind::NEWLEADER, Zxid(self.epoch << 32), reconfigured.unwrap_or(config));
        out.push(Output::Send { link: id, packet: new_leader.encode() });
        Some(plan)
    }

    /// See [`super::Leader::brought`].
    pub fn brought(&mut self, id: LinkId, now_ms: i64) {
        if let Some(link) = self.links.get_mut(&id).filter(|link| link.step == Step::Synchronizing) {
            link.deadline_ms = now_ms + self.times.init_ms;
        }
    }

    /// An observer spoke for a client that is said to be elsewhere: the error that the leader makes of that is told to it as
    /// SessionMoved. Should the client be there all the same, it is sent away, comes back, and is where it is. Returns the number under which
    /// the leader is to make it: where the client is now, it may wait for an answer of the same number.
    pub fn refuse(&mut self, link: LinkId, session: SessionId, xid: i32) -> i32 {
        if self.links.contains_key(&link) {
            self.refused.push((link, session, other(xid)));
        }
        other(xid)
    }

    /// The link that waits for this error, and what it is told.
    fn refusal(&mut self, record: &Bytes) -> Option<(LinkId, Bytes)> {
        let header = TxnHeader::decode(&mut Reader::unlimited(record)).ok()?;
        let is_it = |(_, session, xid): &(LinkId, SessionId, i32)| (*session, *xid) == (header.client_id, header.cxid);
        let refused = self.refused.iter().position(is_it).filter(|_| header.op == OpCode::ERROR.0)?;
        let (link, ..) = self.refused.remove(refused);
        let mut moved = TxnHeader { cxid: other(header.cxid), ..header }.to_bytes();
        ErrorCode::SESSION_MOVED.0.encode(&mut moved);
        moved.extend_from_slice(record.get(moved.len()..)?);
        Some((link, moved.into()))
    }

    /// The leader has committed a transaction; with it another may lead on.
    pub fn committed(&mut self, zxid: Zxid, record: &Bytes, leads_on: Option<ServerId>, out: &mut Vec<Output>) {
        if self.links.is_empty() {
            return;
        }
        let packet = match leads_on {
            None => Packet::with(kind::INFORM, zxid, record.clone()),
            Some(leader) => Packet::with(kind::INFORMANDACTIVATE, zxid, [&leader.to_bytes()[..], record].concat()),
        };
        let packet = packet.encode();
        let refusal = if self.refused.is_empty() { None } else { self.refusal(record) };
        let told = |link| match &refusal {
            Some((refused, moved)) if *refused == link => Packet::with(kind::INFORM, zxid, moved.clone()).encode(),
            _ => packet.clone(),
        };
        out.extend(self.informed().map(|(link, _)| Output::Send { link, packet: told(link) }));
    }

    /// Time has passed: pings, and patience.
    pub fn tick(&mut self, last: Zxid, now_ms: i64, out: &mut Vec<Output>) {
        // Bringing up to date ends by itself, with its connection.
        let late = self.links.iter().filter(|(_, link)| link.step != Step::Joining && now_ms >= link.deadline_ms);
        let late: Vec<_> =
            late.map(|(id, link)| (*id, format!("timed out while waiting for {}", link.step.awaited()))).collect();
        late.into_iter().for_each(|(link, why)| self.close(link, why, out));
        if now_ms >= self.next_ping_ms {
            self.next_ping_ms = now_ms + self.times.tick_ms / 2;
            let ping = Packet::bare(kind::PING, last).encode();
            out.extend(self.informed().map(|(link, _)| Output::Send { link, packet: ping.clone() }));
        }
    }
}

/// A number that no client gives to a request, and back.
fn other(xid: i32) -> i32 {
    xid ^ i32::MIN
}
