//! Carries out what the machines put out, one by one and in order, as the server's shell does; between any two of them the
//! process may die.

use super::files::{inspect, load};
use super::network::{CopyEnd, Message};
use super::process::{Death, Input, Joining, Process, Role, Write};
use super::world::{COPY_PAUSE, Event, Fault, World};
use crate::consensus::membership::parse;
use crate::consensus::quorum::{self, PeerState};
use crate::consensus::zab::catch_up::{CatchUp, Next};
use crate::consensus::zab::{History, LEADER, Leader, Learner, LinkId, Output, Packet, Plan, kind};
use crate::mutant::{self, Mutant};
use crate::reactor::Item;
use crate::state::engine::Standing;
use crate::storage::{LogEntry, Receive, SnapshotStream};
use crate::store::StoreError;
use crate::wire::jute::{Encode, Reader};
use crate::wire::proto::path::CONFIG;
use crate::wire::proto::txn::TxnRecord;
use crate::wire::proto::{OpCode, Zxid};
use bytes::{Bytes, BytesMut};

/// Longest time until a learner's turn comes to get in step, and between two things that it gets then: it has to be quicker than
/// those who write.
const TURN_PAUSE: i64 = 20;
const BRING_PAUSE: i64 = 4;

impl World {
    /// Runs a process until it waits for something.
    pub fn pump(&mut self, n: usize) {
        let Some(mut p) = self.nodes[n].process.take() else { return };
        match self.work(n, &mut p) {
            Ok(()) if !self.nodes[n].disk.is_dead() => self.nodes[n].process = Some(p),
            Ok(()) => self.died(n, p, Death::Power),
            Err(death) => self.died(n, p, death),
        }
    }

    fn work(&mut self, n: usize, p: &mut Process) -> Result<(), Death> {
        while self.check.violation.is_none() {
            if self.now < p.blocked_until {
                break;
            }
            if let Some(output) = p.outputs.pop_front() {
                if let Some((left, death)) = &mut self.nodes[n].dies_in {
                    if *left == 0 {
                        let death = *death;
                        self.nodes[n].dies_in = None;
                        self.count(Fault::DiesBetweenOutputs);
                        return Err(death);
                    }
                    *left -= 1;
                }
                self.carry(n, p, output)?;
            } else if let Some(input) = p.inbox.pop_front() {
                self.input(n, p, input)?;
            } else {
                break;
            }
            if self.nodes[n].disk.is_dead() {
                return Err(Death::Power);
            }
        }
        self.try_to_look(n, p)?;
        self.kick_log(n, p);
        if p.blocked_until > self.now {
            let incarnation = self.nodes[n].incarnation;
            self.at(p.blocked_until, Event::Pump(n, incarnation));
        }
        Ok(())
    }

    /// The process has ended: connections break, and it starts again some time later.
    pub fn died(&mut self, n: usize, mut p: Box<Process>, death: Death) {
        // A kill, too, comes between any two calls, and leaves what is not durable for the next start to see.
        let death = match self.nodes[n].disk.is_dead() {
            true if self.chance(0.4) => Death::Kill,
            true => Death::Power,
            false => death,
        };
        self.note(
            n,
            match death {
                Death::Kill => "killed",
                Death::Power => "power",
                Death::Exit => "exits",
            },
            0,
            0,
        );
        self.count(match death {
            Death::Kill => Fault::Kill,
            Death::Power => Fault::PowerCut,
            Death::Exit => Fault::DiskFailure,
        });
        self.nodes[n].dies_in = None;
        match death {
            Death::Power => self.nodes[n].disk.power_cut(),
            Death::Kill | Death::Exit => self.nodes[n].disk.orphan_files(),
        }
        // A machine without power says no good-bye.
        let silent = death == Death::Power && self.chance(0.5);
        for wire in std::mem::take(&mut p.wires).into_values() {
            match silent {
                true => self.abandon(wire, n),
                false => self.hang_up(wire, n),
            }
        }
        for of in std::mem::take(&mut p.connections).into_values() {
            self.tell_client(of.client, of.id, of.last_at, super::clients::ToClient::Closed);
        }
        drop(p);
        self.nodes[n].mail.clear();
        let at = self.now + if self.chance(0.3) { self.range(1000, 4000) } else { self.range(20, 600) };
        self.at(at, Event::Boot(n));
    }

    fn input(&mut self, n: usize, p: &mut Process, input: Input) -> Result<(), Death> {
        let now = self.clock(n);
        let mut out = Vec::new();
        match input {
            Input::Tick => {
                let mut elected = Vec::new();
                p.election.tick(now, &mut elected);
                self.elections(n, p, elected);
                match &mut p.role {
                    Role::Leading(leader) => {
                        leader.step_down_if_abandoned(now, &mut out);
                        leader.tick(now, &mut out);
                    }
                    Role::Learning(learner) => {
                        learner.tick(now, &mut out);
                        learner.watch_disk(now, &mut out);
                    }
                    _ => {}
                }
                p.outputs.extend(out);
                if p.copy.is_some() && now - p.copied_ms > self.plan.times.init_ms {
                    self.stand_down(n, p, "the copy does not go on");
                }
                if p.serving && matches!(p.role, Role::Leading(_)) {
                    for session in p.engine.sessions.expire(now) {
                        self.expiries += 1;
                        self.submit(n, p, session, 0, OpCode::CLOSE_SESSION, &[], 0, None)?;
                    }
                }
            }
            Input::Notification(from, notification) => {
                if p.election.is_abandoned_by(from as i64 + 1, &notification) {
                    p.inbox.push_back(Input::ElectorLeft);
                }
                let mut elected = Vec::new();
                p.election.receive(from as i64 + 1, &notification, now, &mut elected);
                self.elections(n, p, elected);
            }
            Input::Connected(wire) => {
                let Role::Dialing { .. } = p.role else {
                    self.hang_up(wire, n);
                    return Ok(());
                };
                let Role::Dialing { history, tries, .. } =
                    std::mem::replace(&mut p.role, Role::Looking(History::new(Zxid::ZERO, 0)))
                else {
                    unreachable!("looked at above")
                };
                p.dial_tries = tries;
                p.wires.insert(LEADER, wire);
                let (observer, version) = (p.membership.observes(), p.membership.active().version);
                let mut learner =
                    Learner::new(n as i64 + 1, observer, version, history, p.epochs, self.plan.times, now, &mut out);
                if p.wants_copy {
                    learner.want_copy();
                }
                p.role = Role::Learning(Box::new(learner));
                p.outputs.extend(out);
            }
            Input::Newer(next) => self.take_up(n, p, *next)?,
            Input::Unaware => {
                if let Role::Leading(leader) = &mut p.role {
                    leader.deserted(self.plan.times.tick_ms, now, &mut out);
                    p.outputs.extend(out);
                }
            }
            Input::ElectorLeft => {
                if let Role::Leading(leader) = &mut p.role {
                    leader.elector_left(now);
                }
            }
            Input::Chance(leader) => {
                if matches!(p.role, Role::Looking(_)) && !self.is_calm() {
                    self.count(Fault::FalseElection);
                    self.note(n, "decided by chance", leader as i64 + 1, 0);
                    p.election.hand_over(leader as i64 + 1);
                    self.decided(n, p, leader == n, leader);
                }
            }
            Input::Refused => {
                if let Role::Dialing { leader, tries, .. } = &mut p.role {
                    *tries += 1;
                    let (leader, tries) = (*leader, *tries);
                    if tries >= 5 {
                        self.stand_down(n, p, "the leader cannot be reached");
                    } else {
                        let incarnation = self.nodes[n].incarnation;
                        self.at(self.now + 100, Event::Dial { from: n, incarnation, to: leader });
                    }
                }
            }
            Input::Opened(link) => {
                if let Role::Leading(leader) = &mut p.role {
                    leader.opened(link, now);
                }
            }
            Input::Packet(link, packet) => self.receive_packet(n, p, link, packet),
            Input::Copy(bytes, end) => self.receive_copy(n, p, &bytes, end)?,
            Input::Closed(link) => {
                if p.wires.remove(&link).is_some() {
                    match &mut p.role {
                        Role::Leading(leader) => {
                            leader.closed(link);
                            p.joining.remove(&link);
                        }
                        Role::Learning(_) => self.leader_closed(n, p),
                        _ => {}
                    }
                }
            }
            Input::Bring(link) => self.bring_up_to_date(n, p, link),
            Input::LogWrite => self.write_log(n, p)?,
            Input::LogDone(zxid) => {
                p.log_busy = false;
                match &mut p.role {
                    Role::Leading(leader) => leader.logged(zxid, &mut out),
                    Role::Learning(learner) => learner.logged(zxid, now, &mut out),
                    Role::StandingDown(history) | Role::Looking(history) | Role::Dialing { history, .. } => {
                        history.synced(zxid.min(history.last()));
                    }
                }
                p.outputs.extend(out);
            }
            // The admin server's snapshot command.
            Input::Snapshot if p.serving => self.begin_snapshot(n, p),
            Input::Snapshot => {}
            Input::SnapshotStep => {
                let nodes = self.range(1, 6) as usize;
                self.step_snapshot(p, nodes);
                self.snapshot_later(n, p);
            }
            Input::Turn => {
                p.turn_due = false;
                self.turn(n, p, None)?;
            }
            Input::Client { connection, client, message } => {
                self.client_says(n, p, connection, client, message)?;
            }
        }
        Ok(())
    }

    pub fn begin_snapshot(&mut self, n: usize, p: &mut Process) {
        if p.job.is_none() {
            p.job = Some(p.storage.begin_snapshot(false));
            self.snapshot_later(n, p);
        }
    }

    fn step_snapshot(&mut self, p: &mut Process, nodes: usize) {
        let Some(mut job) = p.job.take() else { return };
        match job.step(&p.tree, nodes) {
            Ok(None) => p.job = Some(job),
            Ok(Some(_)) => {
                self.snapshots += 1;
                if self.chance(0.3) {
                    p.storage.purge();
                }
            }
            // The logs still hold everything.
            Err(_) => {}
        }
    }

    fn snapshot_later(&mut self, n: usize, p: &Process) {
        if p.job.is_some() {
            let incarnation = self.nodes[n].incarnation;
            let at = self.now + self.range(1, 40);
            self.at(at, Event::Input(n, incarnation, Box::new(Input::SnapshotStep)));
        }
    }

    /// What an election puts out.
    pub fn elections(&mut self, n: usize, p: &mut Process, out: Vec<quorum::Output>) {
        for output in out {
            match output {
                quorum::Output::Send(to, notification) => self.send_vote(n, to as usize - 1, notification),
                quorum::Output::Newer(_, next) => p.inbox.push_back(Input::Newer(next)),
                quorum::Output::Unaware(_) => p.inbox.push_back(Input::Unaware),
                quorum::Output::Differs(..) | quorum::Output::Deserted(_) => {}
                quorum::Output::Decided(state, vote) => {
                    self.note(n, "decided", vote.leader, vote.zxid.0);
                    self.decided(n, p, state == PeerState::Leading, vote.leader as usize - 1);
                }
            }
        }
    }

    /// The election is over, or chance says so.
    pub fn decided(&mut self, n: usize, p: &mut Process, leads: bool, leader: usize) {
        let Role::Looking(_) = p.role else { return };
        let Role::Looking(history) = std::mem::replace(&mut p.role, Role::Looking(History::new(Zxid::ZERO, 0))) else {
            unreachable!("looked at above")
        };
        p.term += 1;
        (p.leader, p.heard_epoch) = (leader, 0);
        (p.told_epoch, p.told_history, p.in_sync_stream) = (0, Zxid::ZERO, true);
        if leads {
            let (now, mut out) = (self.clock(n), Vec::new());
            let ((active, pending), times) = (p.membership.term(), self.plan.times);
            let leader = Leader::new(n as i64 + 1, active, pending, history, p.epochs, times, now, &mut out);
            p.role = Role::Leading(Box::new(leader));
            p.outputs.extend(out);
        } else {
            p.role = Role::Dialing { history, leader, tries: 0 };
            let incarnation = self.nodes[n].incarnation;
            let at = self.now + self.range(1, 5);
            self.at(at, Event::Dial { from: n, incarnation, to: leader });
        }
    }

    fn carry(&mut self, n: usize, p: &mut Process, output: Output) -> Result<(), Death> {
        match output {
            Output::Send { link, packet } => {
                self.send(n, p, link, packet);
            }
            Output::Close { link, why } => {
                if self.verbose {
                    self.say(n, &format!("closes link {link}: {why}"));
                }
                p.joining.remove(&link);
                if let Some(wire) = p.wires.remove(&link) {
                    self.hang_up(wire, n);
                }
            }
            Output::WriteEpoch(which, epoch) => self.write_epoch(n, p, which, epoch)?,
            Output::Append { zxid, record } => {
                let header = TxnRecord::decode(&record).expect("the machine has read it").header;
                p.to_log.push(LogEntry { zxid, record: record.clone(), since_us: 0 });
                let (op, xid, session) = (OpCode(header.op), header.cxid, header.client_id);
                p.unapplied.push_back(Write { zxid, record, op, xid, session, asker: None, sync: None });
            }
            Output::Flush => {}
            Output::Apply(zxid) => self.apply(n, p, zxid),
            Output::Join { link, peer, .. } => {
                p.joining.insert(link, Joining { learner: CatchUp::new(peer), copy: None });
                self.bring_later(n, link, TURN_PAUSE);
            }
            Output::Outrun { link, member, accepted } => {
                let voted = p.election.epoch_of(member);
                let (now, mut out) = (self.clock(n), Vec::new());
                if let Role::Leading(leader) = &mut p.role {
                    leader.outrun(link, accepted, voted, now, &mut out);
                }
                out.into_iter().rev().for_each(|output| p.outputs.push_front(output));
            }
            Output::Truncate(zxid) => self.truncate(n, p, zxid)?,
            Output::Install(zxid) => {
                p.copy = Some((zxid, Vec::new()));
                p.copied_ms = self.clock(n);
            }
            Output::Serve { epoch } => self.serve(n, p, epoch),
            Output::Request { link, data, .. } => {
                let mut reader = Reader::unlimited(&data);
                let (Ok(session), Ok(xid), Ok(op)) = (reader.long(), reader.int(), reader.int()) else { return Ok(()) };
                let (op, body) = (OpCode(op), reader.rest());
                if op == OpCode::CREATE_SESSION {
                    let (timeout_ms, now) = (Reader::unlimited(body).int().unwrap_or(1000), self.clock(n));
                    p.engine.sessions.track(session, timeout_ms, now);
                    p.engine.sessions.set_owner(session, link);
                }
                self.submit(n, p, session, xid, op, body, link, None)?;
            }
            Output::Revalidate { link, data, sure } => {
                let mut reader = Reader::unlimited(&data);
                let (session, timeout_ms) = (reader.long().unwrap_or(0), reader.int().unwrap_or(1000));
                if !sure && p.engine.sessions.standing(session) == Standing::Alive {
                    p.engine.sessions.set_owner(session, link);
                    if let Some(old) = p.engine.sessions.connection(session) {
                        p.delivery.items.push(Item::Close { number: old.number });
                    }
                }
                let alive = p.engine.sessions.touch(session, timeout_ms, self.clock(n))
                    && !mutant::is(Mutant::LivingSessionRefused);
                let mut out = Vec::new();
                if let Role::Leading(leader) = &mut p.role
                    && !sure
                    && !leader.may_answer(link, &data, alive, &mut out)
                {
                    out.into_iter().rev().for_each(|output| p.outputs.push_front(output));
                    return Ok(());
                }
                let mut answer = session.to_bytes();
                alive.encode(&mut answer);
                self.send(n, p, link, Packet::with(kind::REVALIDATE, p.engine.zxid(), answer).encode());
            }
            Output::Refuse { client: (_, number), expired } => {
                p.delivery.items.push(if expired { Item::SessionRefused { number } } else { Item::Close { number } });
                self.turn_later(n, p);
            }
            Output::Touched(data) => {
                let now = self.clock(n);
                for pair in data.chunks_exact(12) {
                    let mut reader = Reader::unlimited(pair);
                    if let (Ok(session), Ok(timeout_ms)) = (reader.long(), reader.int()) {
                        p.engine.sessions.touch(session, timeout_ms, now);
                    }
                }
            }
            Output::Pong(zxid) => {
                let mut heard = p.engine.sessions.heard();
                heard.sort_unstable();
                let mut data = Vec::new();
                for (session, timeout_ms) in heard {
                    session.encode(&mut data);
                    timeout_ms.encode(&mut data);
                }
                self.send(n, p, LEADER, Packet::with(kind::PING, zxid, data).encode());
            }
            Output::Synced => self.synced(n, p),
            Output::SyncOf(_) => unreachable!("observers learn from the leader here"),
            Output::AskOracle => unreachable!("there is no oracle here"),
            Output::Revalidated(data) => self.revalidated(n, p, &data),
            Output::Seen(text) => {
                let next = parse(&text).expect("a leader has judged it");
                self.proposed(n, p, next)?;
            }
            Output::Activate { text: Some(text), leader } => {
                let next = parse(&text).expect("a leader has judged it");
                self.activated(n, p, next, leader)?;
            }
            Output::Activate { text: None, .. } => {}
            Output::End(why) => self.stand_down(n, p, &why),
        }
        Ok(())
    }

    /// A packet leaves; what it promises must be on disk (D2 to D4).
    fn send(&mut self, n: usize, p: &Process, link: LinkId, packet: Bytes) {
        let Some(wire) = p.wires.get(&link).copied() else { return };
        let what = i32::from_be_bytes([packet[0], packet[1], packet[2], packet[3]]);
        let node = &self.nodes[n];
        let zxid = Zxid(i64::from_be_bytes(packet[4..12].try_into().expect("a packet has 20 bytes at least")));
        let broken = match (what, &p.role) {
            (kind::ACK, Role::Learning(_)) if zxid.counter() == 0 => {
                // The same leaves once more at UPTODATE, when newer proposals may be on their way to the log.
                let history = p.told_history;
                (node.current != zxid.0 >> 32 || history.counter() != 0 && history > node.durable).then(|| {
                    let (current, durable) = (node.current, node.durable);
                    format!("D3: ACK of NEWLEADER {zxid} with epoch {current} and {durable} of {history} on disk")
                })
            }
            (kind::ACK, _) => (zxid > node.durable).then(|| format!("D2: ACK of {zxid}, on disk is {}", node.durable)),
            (kind::ACKEPOCH, _) => {
                (node.accepted != p.told_epoch).then(|| format!("D4: accepted is {}", node.accepted))
            }
            (kind::LEADERINFO, _) if zxid.0 >> 32 <= p.heard_epoch => {
                Some(format!("I1: LEADERINFO of {zxid} to one that has accepted {}", p.heard_epoch))
            }
            (kind::LEADERINFO, _) => {
                (node.accepted != zxid.0 >> 32).then(|| format!("D4: LEADERINFO of {zxid}, on disk {}", node.accepted))
            }
            _ => None,
        };
        if let Some(why) = broken
            && self.promises_checked
        {
            self.check.fail(format!("server {}: {why}", n + 1));
        }
        self.transmit(wire, n, Message::Packet(packet));
    }

    /// Clients are served from here on.
    fn serve(&mut self, n: usize, p: &mut Process, epoch: i64) {
        p.epoch = epoch;
        p.serving = true;
        p.storage.complete_sync();
        p.reactor.set_begun(Zxid(epoch << 32));
        p.election.set_epoch(epoch);
        let leads = matches!(p.role, Role::Leading(_));
        self.note(n, if leads { "leads" } else { "follows" }, epoch, p.tree.zxid().0);
        let ghost = std::mem::take(&mut self.nodes[n].ghost);
        if leads {
            self.terms += 1;
            let incarnation = self.nodes[n].incarnation;
            self.model(super::model::Step::Established {
                node: n,
                epoch,
                history: ghost.iter().map(|(zxid, _)| *zxid).collect(),
            });
            self.check.established(epoch, n, incarnation << 16 | p.term, &ghost);
            p.tree.set_zxid(Zxid(epoch << 32));
        } else {
            self.model(super::model::Step::Joined {
                node: n,
                epoch,
                history: ghost.iter().map(|(zxid, _)| *zxid).collect(),
            });
            for (at, (zxid, record)) in ghost.iter().enumerate() {
                self.check.commit(at, *zxid, record, n, Some(epoch));
            }
        }
        let count = ghost.len();
        self.nodes[n].ghost = ghost;
        if self.nodes[n].ghost.last().is_none_or(|(zxid, _)| *zxid >= self.nodes[n].fuzzy_until) {
            self.check.digest(n, count, p.tree.digest());
        }
        p.engine = self.fresh_engine(n, &p.tree);
        let orphans = super::check::orphans(&p.tree);
        if !orphans.is_empty() && self.nodes[n].ghost.last().is_none_or(|(zxid, _)| *zxid >= self.nodes[n].fuzzy_until)
        {
            self.check.fail(format!("D13: server {} has ephemerals of {orphans:x?}, which live no more", n + 1));
        }
    }

    /// Takes back what never became history, and reads the files anew.
    fn truncate(&mut self, n: usize, p: &mut Process, zxid: Zxid) -> Result<(), Death> {
        self.truncations += 1;
        self.note(n, "truncates", zxid.0, 0);
        self.wait_for_snapshot(p);
        let (disk, dirs) = (self.nodes[n].disk.clone(), self.nodes[n].dirs.clone());
        // What was durable may be gone from here on, also if the truncation is not finished.
        let durable = self.nodes[n].durable;
        self.nodes[n].durable = durable.min(zxid);
        if !self.is_calm() && self.chance(0.1) {
            disk.burn_fuse(self.range(0, 20) as u64);
        }
        let loaded = match p.storage.truncate(zxid, |empty| std::mem::replace(&mut p.tree, empty)) {
            Err(StoreError::CannotTruncate { why, .. }) if !disk.is_dead() => {
                self.nodes[n].durable = durable;
                self.stuck += 1;
                (p.wants_copy, p.learn_again) = (true, Some(p.leader));
                self.note(n, "cannot truncate", zxid.0, 0);
                self.stand_down(n, p, &why);
                return Ok(());
            }
            loaded => self.reloaded(n, loaded.and_then(|loaded| inspect(&disk, &dirs, loaded)))?,
        };
        let node = &mut self.nodes[n];
        node.ghost.retain(|(zxid, _)| *zxid <= loaded.base);
        node.ghost.extend(loaded.records);
        node.fuzzy_until = node.fuzzy_until.min(zxid);
        p.tree = loaded.tree;
        self.put_configuration(n, p);
        self.replaced(n, p, zxid);
        Ok(())
    }

    /// D10: only a failing disk keeps a sync from reading its own files.
    fn reloaded<T>(&mut self, n: usize, result: Result<T, StoreError>) -> Result<T, Death> {
        if let Err(error) = &result
            && !matches!(error, StoreError::Io { .. } | StoreError::DiskFull { .. })
            && !self.nodes[n].disk.is_dead()
        {
            self.check.fail(format!("D10: server {} refuses its files during a sync: {error}", n + 1));
        }
        self.kept(n, result)
    }

    /// A snapshot that is being written is of the tree before.
    fn wait_for_snapshot(&mut self, p: &mut Process) {
        while p.job.is_some() {
            self.step_snapshot(p, usize::MAX);
        }
    }

    fn replaced(&mut self, n: usize, p: &mut Process, zxid: Zxid) {
        p.unapplied.clear();
        p.engine = self.fresh_engine(n, &p.tree);
        self.nodes[n].durable = zxid;
        let now = self.clock(n);
        if let Role::Learning(learner) = &mut p.role {
            learner.installed(zxid, now);
        }
    }

    /// Takes everything from the leader.
    fn receive_copy(&mut self, n: usize, p: &mut Process, bytes: &[u8], end: Option<CopyEnd>) -> Result<(), Death> {
        let Some((_, buffer)) = &mut p.copy else { return Ok(()) };
        buffer.extend_from_slice(bytes);
        p.copied_ms = self.nodes[n].jump_ms + self.now;
        match p.copy.take_if(|_| end.is_some()) {
            Some((zxid, bytes)) => self.install_snapshot(n, p, zxid, &bytes, end),
            None => Ok(()),
        }
    }

    /// Installs the leader's snapshot. Without an `end`, the connection broke after these bytes.
    pub fn install_snapshot(
        &mut self,
        n: usize,
        p: &mut Process,
        zxid: Zxid,
        bytes: &[u8],
        end: Option<CopyEnd>,
    ) -> Result<(), Death> {
        self.wait_for_snapshot(p);
        let (disk, dirs) = (self.nodes[n].disk.clone(), self.nodes[n].dirs.clone());
        let mut leftovers = false;
        if let Some(mut end) = end {
            self.copies += 1;
            self.note(n, "installs", zxid.0, end.fuzzy_until.0);
            end.history.retain(|(at, _)| *at <= zxid);
            // From here on a start may find the snapshot, or what was there before.
            self.nodes[n].installing = Some((zxid, end));
            self.nodes[n].durable = self.nodes[n].durable.min(zxid);
            // Where its files go beyond the snapshot, the Java server is wrong at its next start (ZOOKEEPER-4837).
            leftovers =
                !self.is_calm() && self.chance(0.1) && load(&disk.fork(), &dirs).is_ok_and(|before| before.last < zxid);
            if leftovers {
                self.count(Fault::Leftovers);
                self.nodes[n].leftovers = true;
            }
        }
        let received = p.storage.receive_snapshot(zxid, bytes, |empty| std::mem::replace(&mut p.tree, empty));
        match self.reloaded(n, received)? {
            Receive::Done { tree, .. } => {
                p.tree = *tree;
                let before = p.membership.last_seen().version;
                self.kept(n, p.membership.copied(p.tree.get(CONFIG).and_then(|node| node.data())))?;
                if p.membership.last_seen().version != before {
                    self.install(n, p);
                }
                self.put_configuration(n, p);
                if !self.is_calm() && self.chance(0.4) {
                    disk.burn_fuse(self.range(0, 45) as u64);
                }
                let installed = match leftovers {
                    // A Java server has taken this one's place for a while: it leaves the older files.
                    true => p.storage.write_snapshot(&p.tree, true).and_then(|_| p.storage.epochs(zxid)).map(drop),
                    false => p.storage.install_snapshot(zxid, &p.tree).map(drop),
                };
                self.reloaded(n, installed)?;
                let node = &mut self.nodes[n];
                let (_, end) = node.installing.take().expect("only a whole stream is installed");
                (node.leftovers, node.fuzzy_until, node.ghost) = (leftovers, end.fuzzy_until, end.history);
                self.replaced(n, p, zxid);
            }
            Receive::Interrupted { reloaded, why } => {
                p.tree = reloaded.tree;
                self.put_configuration(n, p);
                match &mut p.role {
                    Role::StandingDown(history) => history.reset(p.tree.zxid()),
                    _ => self.check.fail(format!("server {} cannot read a snapshot: {why}", n + 1)),
                }
            }
        }
        Ok(())
    }

    fn bring_later(&mut self, n: usize, link: LinkId, pause: i64) {
        let incarnation = self.nodes[n].incarnation;
        let at = self.now + self.range(0, pause);
        self.at(at, Event::Input(n, incarnation, Box::new(Input::Bring(link))));
    }

    /// As leader: the next thing for a learner that gets in step. The tree and the history go on meanwhile.
    fn bring_up_to_date(&mut self, n: usize, p: &mut Process, link: LinkId) {
        let Some(mut joining) = p.joining.remove(&link) else { return };
        let Role::Leading(leader) = &mut p.role else { return };
        let mut pause = BRING_PAUSE;
        if let Some(copy) = joining.copy.take() {
            joining.copy = self.stream(n, p, link, copy);
            // Once all has healed, copies are quick: the ensemble has to be whole in time while clients go on changing roles.
            pause = if self.now < self.plan.faults_until { self.plan.copy_pause } else { COPY_PAUSE };
        } else {
            let (learner, history, mut out) = (&mut joining.learner, leader.history(), Vec::new());
            let (lacks, newest) = (history.lacks(learner.reached(), self.plan.portion), history.newest());
            let decided = history.decided();
            match learner.next(lacks, newest, p.tree.zxid(), decided, |peer| leader.join(link, peer, &mut out)) {
                Ok(Next::Turn { .. } | Next::Pause) => pause = TURN_PAUSE,
                Ok(Next::Send(packets)) => {
                    self.portions += 1;
                    packets.into_iter().for_each(|packet| self.send(n, p, link, packet.encode()));
                }
                Ok(Next::Files { head, from, to }) => {
                    let (is_first, mut packets) = (head.is_some(), Vec::new());
                    let sent = p.storage.send_diff(0, head.map(|head| head.encode()), (from, to), |packet| {
                        packets.push(packet);
                        Ok(())
                    });
                    match sent {
                        Ok(true) => {
                            self.from_files += 1;
                            self.overtaken += u64::from(!is_first);
                            packets.into_iter().for_each(|packet| self.send(n, p, link, packet));
                        }
                        Ok(false) => learner.refused(),
                        // It has to come again.
                        Err(_) => {
                            leader.closed(link);
                            p.wires.remove(&link).into_iter().for_each(|wire| self.hang_up(wire, n));
                            return;
                        }
                    }
                }
                Ok(Next::Copy(head)) => {
                    self.send(n, p, link, head.encode());
                    joining.copy = Some(SnapshotStream::default());
                }
                Ok(Next::Joined(plan, head)) => {
                    self.note(n, "plan", i64::from(matches!(plan, Plan::Trunc(_))), learner.reached().0);
                    leader.brought(link, self.clock(n));
                    head.into_iter().for_each(|head| self.send(n, p, link, head.encode()));
                    out.into_iter().rev().for_each(|output| p.outputs.push_front(output));
                    return;
                }
                Err(violation) => {
                    self.check.fail(format!("server {} cannot bring a learner up to date: {violation}", n + 1));
                    return;
                }
            }
        }
        p.joining.insert(link, joining);
        self.bring_later(n, link, pause);
    }

    /// Sends the next part of a snapshot, which is returned if there is more.
    fn stream(&mut self, n: usize, p: &Process, link: LinkId, mut stream: SnapshotStream) -> Option<SnapshotStream> {
        let mut encoded = Vec::new();
        let more = stream.step(&p.tree, self.range(1, 12) as usize, &mut encoded);
        let mut last = None;
        if !more {
            let history = self.nodes[n].ghost.clone();
            let fuzzy_until = history.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
            last = Some(CopyEnd { fuzzy_until, history });
        }
        self.transmit(p.wires[&link], n, Message::Copy { bytes: encoded.into(), last });
        more.then_some(stream)
    }
}

/// A packet as it arrives.
pub fn decode(bytes: &Bytes) -> Packet {
    let mut buffer = BytesMut::from(&bytes[..]);
    Packet::decode(&mut buffer, 1 << 20).ok().flatten().expect("a machine has encoded it")
}
