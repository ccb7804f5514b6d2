//! A server's process: what is in memory, and what a start makes of the files. The machines, the engine, the tree and the
//! store are the real ones; threads and sockets are events of the [`World`].

use super::files::{inspect, member_config};
use super::network::CopyEnd;
use super::reconfigurations::votes;
use super::requests::{reply, settings};
use super::world::{Event, Fault, World};
use crate::config::{Config, Ensemble};
use crate::consensus::membership::Membership;
use crate::consensus::quorum::{Election, Notification, Pauses};
use crate::consensus::zab::catch_up::CatchUp;
use crate::consensus::zab::{History, Leader, Learner, LinkId, Output, Packet, ServerId};
use crate::mutant::{self, Mutant};
use crate::policy::auth::Policy;
use crate::reactor::{Delivery, Number, Reactor, WaitingRead};
use crate::state::engine::{ConnectionKey, Engine, Rules, SessionTable, Touch};
use crate::state::tree::{OwnerRules, Tree};
use crate::storage::{LogEntry, SnapshotJob, SnapshotStream, Storage, TxnLog};
use crate::store::{Dirs, EpochFile, Epochs, LogOptions, SimDisk, StoreError};
use crate::wire::proto::acl::Id;
use crate::wire::proto::path::CONFIG;
use crate::wire::proto::session::first_id;
use crate::wire::proto::txn::{Txn, TxnRecord};
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;
use rand::Rng;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

/// How a process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Death {
    /// Killed; what it wrote is in the system's cache.
    Kill,
    /// The power is gone.
    Power,
    /// It ended itself: its disk failed.
    Exit,
}

/// A server: its files, and what the simulator knows about it across its lives.
pub struct Node {
    /// Its configurations give it a vote.
    pub votes: bool,
    pub disk: SimDisk,
    pub dirs: Dirs,
    pub incarnation: u64,
    pub process: Option<Box<Process>>,
    /// Every transaction that its tree has seen, in order.
    pub ghost: Vec<(Zxid, Bytes)>,
    /// A copy that may be on disk after a crash.
    pub installing: Option<(Zxid, CopyEnd)>,
    /// It took a copy as a server of Apache's does, who may have had its place: older files stand there, and lead nowhere.
    pub leftovers: bool,
    /// Up to here the tree may hold parts of transactions that it has not seen.
    pub fuzzy_until: Zxid,
    /// Its log ended here when a sync last succeeded.
    pub durable: Zxid,
    pub accepted: i64,
    pub current: i64,
    /// How far its clocks are off.
    pub jump_ms: i64,
    pub wall_ms: i64,
    /// It dies after so many outputs.
    pub dies_in: Option<(u32, Death)>,
    pub slow_until: i64,
    pub boots: u64,
    /// The last vote sent to each other server: sent again once the way is free.
    pub mail: BTreeMap<usize, Notification>,
}

impl Node {
    pub fn new(seed: u64) -> Self {
        Node {
            votes: false,
            disk: SimDisk::new(seed),
            dirs: Dirs::new(Path::new("/data"), seed.is_multiple_of(2).then_some(Path::new("/datalog"))),
            incarnation: 0,
            process: None,
            ghost: Vec::new(),
            installing: None,
            leftovers: false,
            fuzzy_until: Zxid::ZERO,
            durable: Zxid::ZERO,
            accepted: 0,
            current: 0,
            jump_ms: 0,
            wall_ms: 0,
            dies_in: None,
            slow_until: 0,
            boots: 0,
            mail: BTreeMap::new(),
        }
    }
}

/// A transaction between prepare and apply.
#[derive(Debug)]
pub struct Write {
    pub zxid: Zxid,
    pub record: Bytes,
    pub op: OpCode,
    pub xid: i32,
    pub session: i64,
    /// `None` for the server's own, and for what comes from other members.
    pub asker: Option<Asker>,
    /// What a sync asks for; it is no transaction.
    pub sync: Option<Box<[u8]>>,
}

/// Who waits for a write.
#[derive(Debug)]
pub struct Asker {
    pub connection: ConnectionKey,
    pub identities: Arc<[Id]>,
    /// What it wants to read before.
    pub reads: Vec<WaitingRead>,
    /// The session that it opens.
    pub opened: Option<(i32, Arc<Touch>)>,
}

/// What a server is.
pub enum Role {
    /// The log is written out before the next election.
    StandingDown(History),
    Looking(History),
    Dialing {
        history: History,
        leader: usize,
        tries: u32,
    },
    Leading(Box<Leader>),
    Learning(Box<Learner>),
}

/// A learner that is brought up to date.
pub struct Joining {
    pub learner: CatchUp,
    /// The copy that is on its way to it.
    pub copy: Option<SnapshotStream>,
}

/// Something that happens to a process.
#[derive(Debug)]
pub enum Input {
    Tick,
    Notification(usize, Notification),
    /// Another server has a later configuration.
    Newer(Box<Ensemble>),
    /// A voter has not heard that this server leads without an election.
    Unaware,
    /// A voter that elected this server is in another election.
    ElectorLeft,
    /// Chance elects this server, whatever the votes say.
    Chance(usize),
    Connected(u64),
    Refused,
    Opened(LinkId),
    Packet(LinkId, Packet),
    Copy(Bytes, Option<CopyEnd>),
    Closed(LinkId),
    /// A learner gets what comes next for it.
    Bring(LinkId),
    LogWrite,
    LogDone(Zxid),
    Snapshot,
    SnapshotStep,
    /// The reactor hears of what was delivered.
    Turn,
    Client {
        connection: u64,
        client: usize,
        message: super::clients::ToServer,
    },
}

pub struct Connection {
    pub client: usize,
    /// What the client calls it.
    pub id: u64,
    pub last_at: i64,
}

pub struct Process {
    pub tree: Tree,
    pub engine: Engine,
    pub storage: Storage<SimDisk>,
    pub log: TxnLog<SimDisk>,
    pub election: Election,
    pub role: Role,
    pub epochs: Epochs,
    pub membership: Membership<SimDisk>,
    pub outputs: VecDeque<Output>,
    pub inbox: VecDeque<Input>,
    pub blocked_until: i64,
    pub unapplied: VecDeque<Write>,
    pub to_log: Vec<LogEntry>,
    pub batch: Vec<LogEntry>,
    pub log_busy: bool,
    pub wires: BTreeMap<LinkId, u64>,
    pub joining: BTreeMap<LinkId, Joining>,
    pub copy: Option<(Zxid, Vec<u8>)>,
    /// When a part of it last came.
    pub copied_ms: i64,
    pub serving: bool,
    pub epoch: i64,
    /// The epoch that the leader has told.
    pub told_epoch: i64,
    /// Failed attempts before the present connection to the leader.
    pub dial_tries: u32,
    /// As leader: the latest epoch that a follower had accepted, of those that were asked before the epoch was decided.
    pub heard_epoch: i64,
    /// What the leader has told to be committed in front of NEWLEADER, and whether that has yet to come.
    pub told_history: Zxid,
    pub in_sync_stream: bool,
    pub term: u64,
    pub reactor: Reactor,
    /// What the reactor has yet to hear of, and whether its turn comes.
    pub delivery: Delivery,
    pub turn_due: bool,
    /// Changes are told to the reactor.
    pub watching: bool,
    pub connections: BTreeMap<Number, Connection>,
    /// With the last transaction that was known when the leader was asked.
    pub waiting: BTreeMap<i64, VecDeque<(Zxid, i32, OpCode, Asker)>>,
    pub syncs: VecDeque<Write>,
    pub resuming: VecDeque<(i64, ConnectionKey, i32)>,
    pub job: Option<SnapshotJob<SimDisk>>,
    pub wants_copy: bool,
    /// Whom it learns from, and whether it does so in the next term, too.
    pub leader: usize,
    pub learn_again: Option<usize>,
    /// Who leads in the next term, by the word of a leader.
    pub successor: Option<ServerId>,
}

impl Process {
    pub fn history(&self) -> &History {
        match &self.role {
            Role::StandingDown(history) | Role::Looking(history) | Role::Dialing { history, .. } => history,
            Role::Leading(leader) => leader.history(),
            Role::Learning(learner) => learner.history(),
        }
    }
}

pub const SESSION_TICK_MS: i64 = 200;

fn rules(reconfig: bool) -> Rules {
    Rules {
        policy: Arc::new(Policy::default()),
        owners: OwnerRules::default(),
        enforce_quota: false,
        digest: true,
        close_session_paths: true,
        reconfig,
        member: None,
    }
}

impl World {
    /// The files of a server, with the settings of this run.
    fn storage(&self, n: usize) -> Storage<SimDisk> {
        let config = Config {
            snap_count: self.plan.snap_count,
            snapshot_size_factor: self.plan.snapshot_size_factor,
            autopurge_purge_interval_hours: 1,
            ..member_config()
        };
        Storage::new(self.nodes[n].disk.clone(), &config, || 0).in_dirs(self.nodes[n].dirs.clone())
    }

    pub fn options_of_log(&mut self) -> LogOptions {
        LogOptions {
            preallocate: self.plan.preallocate,
            size_limit: self.plan.log_limit,
            filling: self.plan.filling,
            ..LogOptions::default()
        }
    }

    /// A server starts.
    pub fn boot(&mut self, n: usize) {
        if self.nodes[n].process.is_some() {
            return;
        }
        let (disk, dirs) = (self.nodes[n].disk.clone(), self.nodes[n].dirs.clone());
        self.nodes[n].incarnation += 1;
        self.nodes[n].boots += 1;
        let storage = self.storage(n);
        let start = || {
            storage.open(|_| Ok(()))?;
            let mut loaded = storage.load()?;
            let membership = self.read_membership(n)?;
            let unsaved = storage.finish_start(&mut loaded)?.unsaved;
            let loaded = inspect(&disk, &dirs, loaded)?;
            Ok((storage.epochs(loaded.last)?, loaded, membership, unsaved))
        };
        let (epochs, loaded, membership, unsaved) = match start() {
            Ok(started) => started,
            Err(error) => {
                if disk.is_dead() {
                    disk.power_cut();
                    self.count(Fault::PowerDuringStart);
                } else if !matches!(
                    error,
                    StoreError::Io { .. } | StoreError::DiskFull { .. } | StoreError::Poisoned { .. }
                ) {
                    self.check.fail(format!("D5/D7: server {} does not start: {error}", n + 1));
                }
                let at = self.now + self.range(100, 1500);
                self.at(at, Event::Boot(n));
                return;
            }
        };
        self.check_start(n, &loaded, epochs);
        self.note(n, "boot", loaded.last.0, epochs.current);
        let log = storage.open_log(self.options_of_log(), self.random.random(), unsaved);
        let engine = self.fresh_engine(n, &loaded.tree);
        let mut history = History::new(loaded.last, self.plan.recent_max);
        history.awaited_max = self.plan.awaited_max;
        let election = Election::new(n as i64 + 1, votes(&membership), Pauses::default());
        self.nodes[n].votes = votes(&membership).is_voter(n as ServerId + 1);
        let mut process = Box::new(Process {
            tree: loaded.tree,
            engine,
            storage,
            log,
            election,
            role: Role::StandingDown(history),
            epochs,
            membership,
            outputs: VecDeque::new(),
            inbox: VecDeque::new(),
            blocked_until: 0,
            unapplied: VecDeque::new(),
            to_log: Vec::new(),
            batch: Vec::new(),
            log_busy: false,
            wires: BTreeMap::new(),
            joining: BTreeMap::new(),
            copy: None,
            copied_ms: 0,
            serving: false,
            epoch: 0,
            told_epoch: 0,
            dial_tries: 0,
            heard_epoch: 0,
            told_history: Zxid::ZERO,
            in_sync_stream: false,
            term: 0,
            reactor: Reactor::new(0, settings()),
            delivery: Delivery::default(),
            turn_due: false,
            watching: false,
            connections: BTreeMap::new(),
            waiting: BTreeMap::new(),
            syncs: VecDeque::new(),
            resuming: VecDeque::new(),
            job: None,
            wants_copy: false,
            leader: n,
            learn_again: None,
            successor: None,
        });
        self.put_configuration(n, &mut process);
        process.inbox.push_back(Input::Tick);
        let incarnation = self.nodes[n].incarnation;
        self.nodes[n].process = Some(process);
        self.at(self.now + 25, Event::Tick(n, incarnation));
        self.pump(n);
    }

    pub fn fresh_engine(&self, n: usize, tree: &Tree) -> Engine {
        let node = &self.nodes[n];
        let wall_ms = (super::world::EPOCH_MS + self.now + node.wall_ms) as u64;
        let mut sessions = SessionTable::new(SESSION_TICK_MS, first_id(n as u8 + 1, wall_ms));
        for (id, timeout_ms) in tree.sessions() {
            sessions.track(*id, *timeout_ms, self.now + node.jump_ms);
        }
        Engine::new(rules(self.plan.reconfigures), sessions, tree)
    }

    /// The role is over: connections end, the log is written out, then comes an election.
    pub fn stand_down(&mut self, n: usize, p: &mut Process, why: &str) {
        let role = std::mem::replace(&mut p.role, Role::StandingDown(History::new(Zxid::ZERO, 0)));
        let history = match role {
            Role::StandingDown(history) | Role::Looking(history) | Role::Dialing { history, .. } => history,
            Role::Leading(leader) => leader.into_history(),
            Role::Learning(learner) => learner.into_history(),
        };
        self.note(n, "stands down", history.last().0, 0);
        if self.verbose {
            self.say(n, why);
        }
        for wire in std::mem::take(&mut p.wires).into_values() {
            self.hang_up(wire, n);
        }
        p.serving = false;
        p.reactor.set_begun(Zxid::ZERO);
        p.joining.clear();
        p.outputs.clear();
        p.inbox.retain(|input| {
            matches!(input, Input::LogWrite | Input::LogDone(_) | Input::Snapshot | Input::SnapshotStep | Input::Tick)
                || matches!(input, Input::Notification(..) | Input::Newer(_) | Input::Turn)
        });
        self.close_all(n, p);
        p.waiting.clear();
        p.syncs.clear();
        p.resuming.clear();
        p.unapplied.retain(|write| write.sync.is_none());
        p.unapplied.iter_mut().for_each(|write| write.asker = None);
        p.role = Role::StandingDown(history);
    }

    /// Once the log has written everything, what is in it counts, and an election begins.
    pub fn try_to_look(&mut self, n: usize, p: &mut Process) -> Result<(), Death> {
        if !matches!(p.role, Role::StandingDown(_)) || p.log_busy {
            return Ok(());
        }
        if let Some((zxid, bytes)) = p.copy.take() {
            self.install_snapshot(n, p, zxid, &bytes, None)?;
        }
        let flushed = p.log.flush(&std::mem::take(&mut p.to_log), |group| self.nodes[n].durable = group.last);
        self.kept(n, flushed)?;
        let Role::StandingDown(history) = &mut p.role else { unreachable!("checked above") };
        let committed = history.applied();
        if history.logged() < history.last() {
            history.synced(self.nodes[n].durable.min(history.last()));
        }
        history.fast_forward();
        let last = history.last();
        self.apply(n, p, Zxid(i64::MAX));
        p.engine = self.fresh_engine(n, &p.tree);
        let disk = self.nodes[n].disk.clone();
        let settled = p.storage.epochs(last);
        match settled {
            Ok(epochs) => p.epochs = epochs,
            Err(StoreError::Epoch { why, .. }) => {
                self.check.fail(format!("D5: {why}"));
                return Err(Death::Exit);
            }
            Err(_) => return Err(if disk.is_dead() { Death::Power } else { Death::Exit }),
        }
        // D9: the vote speaks of what is on disk; the start of an epoch is nobody's transaction.
        let durable = self.nodes[n].durable;
        if last.counter() != 0 && last > durable {
            self.check.fail(format!("D9: server {} votes with {last}, and its disk ends at {durable}", n + 1));
        }
        if self.chance(0.1) && p.job.is_none() {
            self.compare_with_disk(n, p, last);
        }
        let Role::StandingDown(history) = std::mem::replace(&mut p.role, Role::Looking(History::new(Zxid::ZERO, 0)))
        else {
            unreachable!("looked at above")
        };
        p.role = Role::Looking(history);
        self.note(n, "looks", last.0, p.epochs.current);
        if let Some(leader) = p.successor.take() {
            p.election.hand_over(leader);
            self.decided(n, p, leader == n as ServerId + 1, leader as usize - 1);
            return Ok(());
        }
        if let Some(leader) = p.learn_again.take() {
            p.election.hand_over(leader as i64 + 1);
            self.decided(n, p, false, leader);
            return Ok(());
        }
        if p.membership.is_pending() {
            let forgotten = p.membership.forget_lost(last.0, p.tree.get(CONFIG).and_then(|node| node.data()));
            self.kept(n, forgotten)?;
            self.install(n, p);
        }
        let vote = if mutant::is(Mutant::VoteOfCommitted) { committed } else { last };
        let (now, mut out) = (self.clock(n), Vec::new());
        p.election.look(vote, p.epochs.current, now, &mut out);
        let votes = p.election.membership().votes_now(n as ServerId + 1);
        if p.election.vote().zxid != last && votes && self.promises_checked {
            let said = p.election.vote().zxid;
            self.check.fail(format!("D9: server {} votes with {said}, and has {last}", n + 1));
        }
        self.elections(n, p, out);
        // What is committed must be safe whoever is elected, and by whom.
        if self.plan.false_elections && self.chance(0.4) {
            let voters: Vec<ServerId> = p.membership.active().voters().map(|member| member.id).collect();
            let any = voters[self.range(0, voters.len() as i64) as usize] as usize - 1;
            let leader = if voters.contains(&(n as ServerId + 1)) && self.chance(0.4) { n } else { any };
            let (incarnation, at) = (self.nodes[n].incarnation, self.now + self.range(1, 500));
            self.at(at, Event::Input(n, incarnation, Box::new(Input::Chance(leader))));
        }
        Ok(())
    }

    /// Writes an epoch; what comes behind waits for it.
    pub fn write_epoch(&mut self, n: usize, p: &mut Process, which: EpochFile, epoch: i64) -> Result<(), Death> {
        self.kept(n, p.storage.write_epoch(which, epoch))?;
        let node = &mut self.nodes[n];
        let before = match which {
            EpochFile::Accepted => std::mem::replace(&mut node.accepted, epoch),
            EpochFile::Current => std::mem::replace(&mut node.current, epoch),
        };
        if epoch < before {
            self.check.fail(format!("D6: server {} writes {which:?} epoch {epoch} after {before}", n + 1));
        }
        self.note(n, if which == EpochFile::Current { "current" } else { "accepted" }, epoch, 0);
        if which == EpochFile::Current && matches!(p.role, Role::Leading(_)) {
            let incarnation = self.nodes[n].incarnation;
            self.check.leads(epoch, n, incarnation << 16 | p.term);
            self.model(super::model::Step::Leads { node: n, epoch });
        }
        if self.nodes[n].slow_until > self.now {
            p.blocked_until = self.now + self.range(1, 300);
            self.count(Fault::SlowSync);
        }
        Ok(())
    }

    /// Starts the log thread when it has something to do.
    pub fn kick_log(&mut self, n: usize, p: &mut Process) {
        if p.log_busy || p.to_log.is_empty() {
            return;
        }
        p.log_busy = true;
        p.batch = std::mem::take(&mut p.to_log);
        let slow = self.nodes[n].slow_until > self.now;
        if slow {
            self.count(Fault::SlowSync);
        }
        let delay = if slow { self.range(5, 250) } else { self.range(0, 3) };
        let incarnation = self.nodes[n].incarnation;
        self.at(self.now + delay, Event::Input(n, incarnation, Box::new(Input::LogWrite)));
    }

    /// The log thread writes and syncs its group; that it did so is told later.
    pub fn write_log(&mut self, n: usize, p: &mut Process) -> Result<(), Death> {
        let batch = std::mem::take(&mut p.batch);
        let mut last = None;
        let written = p.log.write(&batch, |group| last = Some(group.last));
        let written = written.and_then(|()| p.log.roll_for_snapshot(|| p.serving));
        if written.as_ref().is_ok_and(|is_due| *is_due) {
            self.begin_snapshot(n, p);
        }
        if let Err(error) = written {
            self.note(n, "log fails", 0, 0);
            if self.verbose {
                self.say(n, &error.to_string());
            }
            return Err(if self.nodes[n].disk.is_dead() { Death::Power } else { Death::Exit });
        }
        if let Some(last) = last {
            self.nodes[n].durable = last;
            let incarnation = self.nodes[n].incarnation;
            let delay = if self.nodes[n].slow_until > self.now { self.range(1, 150) } else { self.range(0, 2) };
            self.at(self.now + delay, Event::Input(n, incarnation, Box::new(Input::LogDone(last))));
        } else {
            p.log_busy = false;
        }
        Ok(())
    }

    /// A server that serves applies only what is on its own disk and on the disks of a quorum (D1).
    fn committed_where_it_says(&mut self, n: usize, zxid: Zxid) {
        if !self.promises_checked {
            return;
        }
        if zxid > self.nodes[n].durable {
            let durable = self.nodes[n].durable;
            self.check.fail(format!("D1: server {} applies {zxid}, on its disk is {durable}", n + 1));
        }
        let has = |id: i64| self.nodes[id as usize - 1].durable >= zxid;
        if !self.check.quorums_of(zxid).all(|voters| voters.is_quorum(has)) {
            let disks: Vec<Zxid> = self.nodes.iter().map(|node| node.durable).collect();
            self.check.fail(format!("D1: server {} commits {zxid}, and on the disks are {disks:?}", n + 1));
        }
    }

    /// Applies what is before or at `limit`.
    pub fn apply(&mut self, n: usize, p: &mut Process, limit: Zxid) {
        while p.unapplied.front().is_some_and(|write| write.zxid <= limit) {
            let mut write = p.unapplied.pop_front().expect("looked at above");
            if write.sync.is_some() {
                self.finish_sync(p, &write);
                continue;
            }
            Self::adopt(p, &mut write);
            Self::read_ahead(p, &write);
            let bytes = write.record.clone();
            let mut record = TxnRecord::decode(&bytes).expect("it was decoded before");
            if let Txn::CreateSession { timeout_ms } = record.txn {
                let now = self.clock(n);
                p.engine.sessions.track(write.session, timeout_ms, now);
            }
            if mutant::is(Mutant::EphemeralsSurvive)
                && record.header.op == OpCode::CLOSE_SESSION.0
                && matches!(p.role, Role::Learning(_))
            {
                record.txn = Txn::CloseSession { paths: Some(Vec::new()) };
            }
            let mut changes = p.watching.then(Vec::new);
            let reply = reply(&write, &p.tree.apply(&record.header, &record.txn, changes.as_mut()));
            p.engine.applied(write.zxid);
            self.nodes[n].ghost.push((write.zxid, write.record.clone()));
            let count = self.nodes[n].ghost.len();
            if p.serving {
                self.model(super::model::Step::Deliver { node: n, zxid: write.zxid });
                self.check.commit(count - 1, write.zxid, &write.record, n, Some(p.epoch));
                self.committed_where_it_says(n, write.zxid);
                if write.zxid >= self.nodes[n].fuzzy_until {
                    self.check.digest(n, count, p.tree.digest());
                }
            }
            self.finish(p, write, &record.txn, &reply, changes);
        }
        self.turn_later(n, p);
    }
}
