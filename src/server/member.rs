//! The write path of a member of an ensemble: what the pipeline does with the machines of `crate::consensus::zab`. All of it happens
//! under the lock of the pipeline, so proposals, commits and the joining of a learner have one order.

mod between;
mod forward;
mod receive;
mod relay;
mod voters;

use super::in_flight::{Forwarded, InFlight};
use super::known::Known;
use super::peers::link::Link;
use super::pipeline::{Pipeline, State, Wakes};
use super::resume::{Asker, refusal};
use crate::config::Ensemble;
use crate::consensus::membership::Consequence;
use crate::consensus::zab::catch_up::{CatchUp, Next};
use crate::consensus::zab::{
    History, LEADER, Leader, Learner, Learners, LinkId, Membership, Output, Pending, ServerId, Times, Violation,
};
use crate::state::engine::{Engine, SessionTable};
use crate::state::tree::Tree;
use crate::store::{EpochFile, Epochs, StoreError};
use crate::wire::proto::session::{self, SessionId};
use crate::wire::proto::txn::{TxnHeader, TxnRecord};
use crate::wire::proto::{OpCode, Zxid};
use bytes::Bytes;
use hashbrown::HashMap;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

/// What a server is at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Standalone.
    Alone,
    /// Without a leader: nobody is served.
    Looking,
    /// Coming to terms with a leader, or as one: nobody is served.
    Syncing,
    /// Leads and serves.
    Leading,
    /// Follows and serves.
    Following,
    /// Observes and serves.
    Observing,
    /// Without a leader for a while: clients that only read are served.
    ReadOnly,
}

impl Role {
    /// Whether clients are served.
    pub fn serves(self) -> bool {
        matches!(self, Role::Alone | Role::Leading | Role::Following | Role::Observing | Role::ReadOnly)
    }

    /// Whether a leader is asked about what clients want.
    pub fn learns(self) -> bool {
        matches!(self, Role::Following | Role::Observing)
    }
}

/// The part of Zab that this server plays.
pub(super) enum Machine {
    /// None: between two terms.
    Resting(History),
    Leading(Box<Leader>),
    Learning(Box<Learner>),
}

impl Machine {
    pub fn history(&self) -> &History {
        match self {
            Machine::Resting(history) => history,
            Machine::Leading(leader) => leader.history(),
            Machine::Learning(learner) => learner.history(),
        }
    }

    /// A learner's connection is gone.
    fn closed(&mut self, link: LinkId) {
        match self {
            Machine::Leading(leader) => leader.closed(link),
            Machine::Learning(learner) => learner.observer_closed(link),
            Machine::Resting(_) => {}
        }
    }

    /// Ends the part, and returns the history.
    fn rest(&mut self) -> &mut History {
        let machine = std::mem::replace(self, Machine::Resting(History::new(Zxid::ZERO, 0)));
        *self = Machine::Resting(match machine {
            Machine::Resting(history) => history,
            Machine::Leading(leader) => leader.into_history(),
            Machine::Learning(learner) => learner.into_history(),
        });
        let Machine::Resting(history) = self else { unreachable!("just put there") };
        history
    }
}

/// What a member does beside talking: files, and telling the election.
pub struct Duties {
    /// Writes an epoch, durably. What cannot be written ends the process.
    pub write_epoch: Box<dyn Fn(EpochFile, i64) + Send + Sync>,
    /// The configurations.
    pub known: Arc<Known>,
    /// Called once the epoch of a term is settled.
    pub settled: Box<dyn Fn(i64) + Send + Sync>,
    /// The epoch of a member's data, as it said when it looked for a leader last.
    pub voted: Box<dyn Fn(ServerId) -> Option<i64> + Send + Sync>,
}

/// Bytes of history that may wait for a member that joins; more is sent to it before.
const PORTION: usize = 4 << 20;

/// Work on files that a learner does outside the lock, before the next packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Cut the log behind this transaction.
    Truncate(Zxid),
    /// Take a copy of everything from the connection.
    Install(Zxid),
}

/// A sync that the leader was asked for.
enum Syncing {
    /// By a client of this server.
    Own(InFlight),
    /// By an observer that learns from this server.
    Observer(LinkId),
}

impl Syncing {
    fn session(&self) -> Option<SessionId> {
        match self {
            Syncing::Own(sync) => Some(sync.session),
            Syncing::Observer(_) => None,
        }
    }
}

/// The part of the pipeline's state that only members of an ensemble use.
pub(super) struct Member {
    pub role: Role,
    pub machine: Machine,
    pub duties: Option<Duties>,
    /// Connections to other members; a learner's to its leader is [`LEADER`].
    pub links: HashMap<LinkId, Link>,
    pub(super) waiting: Forwarded,
    /// On a learner: places in `waiting` whose turn has come with the transaction that is being applied.
    pub reached: Vec<InFlight>,
    /// On a learner: syncs that the leader has not answered.
    syncs: VecDeque<Syncing>,
    /// On a follower: sessions that its observers have heard, with their timeouts, since the leader asked last.
    heard: HashMap<SessionId, i32>,
    /// On a learner: sessions the leader is asked about, with who wants them.
    pub(super) resuming: HashMap<SessionId, VecDeque<Asker>>,
    /// On a learner: ends of local sessions, which wait for what the sessions asked for before.
    local_ends: Vec<InFlight>,
    /// Counts the elections.
    pub term: u64,
    /// Somebody waits until the log has written all it was given, and closed its file.
    pub roll: Option<SyncSender<()>>,
    /// What a learner has to do before the next packet.
    work: Option<Work>,
    /// Why the term is over.
    ended: Option<String>,
    /// As leader: transactions wait for the oracle.
    asks_oracle: bool,
    /// The tree is a leader's copy, and what came behind it has not come yet: it is nobody's to read.
    pub(super) is_partial: bool,
    /// Who leads, on a learner.
    leader: ServerId,
    /// Whom a learner learns from: an observer, perhaps a follower.
    learner_master: ServerId,
    /// Who leads in the next term, by the will of a reconfiguration.
    successor: Option<ServerId>,
    pub counts: LeaderCounts,
    /// Whom the last election found.
    elected: Option<ServerId>,
}

/// What this server has done as a leader since it started; a standalone server counts nothing here, as the original.
#[derive(Debug, Clone, Copy, Default)]
pub struct LeaderCounts {
    /// Transactions proposed to followers.
    pub proposals: i64,
    /// Of these, committed.
    pub commits: i64,
    /// Learners brought up to date by a copy of everything.
    pub snaps: i64,
    /// Learners brought up to date by what they lacked.
    pub diffs: i64,
}

impl Member {
    /// Whether everything for other members has been sent.
    pub fn nothing_to_send(&self) -> bool {
        self.links.values().all(|link| link.waiting() == 0)
    }

    pub fn new(role: Role, machine: Machine) -> Self {
        Member {
            role,
            machine,
            duties: None,
            links: HashMap::new(),
            waiting: Forwarded::default(),
            syncs: VecDeque::new(),
            heard: HashMap::new(),
            resuming: HashMap::new(),
            reached: Vec::new(),
            local_ends: Vec::new(),
            term: 0,
            roll: None,
            work: None,
            ended: None,
            asks_oracle: false,
            is_partial: false,
            leader: -1,
            learner_master: -1,
            successor: None,
            counts: LeaderCounts::default(),
            elected: None,
        }
    }

    /// Whether this server turns requests into transactions.
    pub fn judges(&self) -> bool {
        matches!(self.role, Role::Alone | Role::Leading)
    }

    /// Before a transaction is applied: it meets the request it came from.
    pub fn adopt(&mut self, write: InFlight) -> InFlight {
        if self.role == Role::Leading && !write.record.is_empty() {
            self.counts.commits += 1;
        }
        if write.record.is_empty() || !self.waiting.has_of(write.session) {
            return write;
        }
        // Clients may count anew with each connection: an older request, by way of another member, can look the same.
        let is_its = |first: &mut InFlight| {
            let looks_the_same = first.xid == write.xid && (first.op == write.op || write.op == OpCode::ERROR);
            looks_the_same && write.zxid > first.zxid
        };
        let mine = self.waiting.pop_if(write.session, is_its);
        while let Some(place) = self.waiting.pop_if(write.session, |first| first.is_place()) {
            self.reached.push(place);
        }
        if write.op == OpCode::CLOSE_SESSION {
            self.waiting.forget(write.session);
        }
        match mine {
            Some(mine) => InFlight { zxid: write.zxid, record: write.record, ..mine },
            None => write,
        }
    }

    /// Takes out the ends of local sessions that nothing stands before.
    pub fn local_ends_ready(&mut self) -> Vec<InFlight> {
        if self.local_ends.is_empty() {
            return Vec::new();
        }
        let busy =
            |session| self.waiting.has_of(session) || self.syncs.iter().any(|sync| sync.session() == Some(session));
        let (waits, ready) = std::mem::take(&mut self.local_ends).into_iter().partition(|end| busy(end.session));
        self.local_ends = waits;
        ready
    }

    fn known(&self) -> Option<Arc<Known>> {
        self.duties.as_ref().map(|duties| duties.known.clone())
    }
}

/// What was promised to others cannot be kept: a quorum survives one lost member better than one wrong member.
fn give_up(error: StoreError) -> ! {
    tracing::error!(%error, "cannot save the membership; stopping");
    super::disk::give_up::give_up(&error.into())
}

impl Pipeline {
    /// What this server is.
    pub fn role(&self) -> Role {
        self.lock().member.role
    }

    /// The number of the election, or of the term that came of it.
    pub fn term(&self) -> u64 {
        self.lock().member.term
    }

    /// Whether requests become transactions here: on a leader, or alone.
    pub fn judges(&self) -> bool {
        self.lock().member.judges()
    }

    /// Limits the applied transactions that stay in memory for learners. Called before the first election.
    pub fn limit_history(&self, bytes: usize) {
        self.lock().member.machine.rest().limit_bytes(bytes);
    }

    /// Who learns from this server.
    pub fn learners(&self) -> Learners {
        match &self.lock().member.machine {
            Machine::Leading(leader) => leader.count(),
            Machine::Learning(learner) => Learners { observers: learner.observers().count(), ..Learners::default() },
            Machine::Resting(_) => Learners::default(),
        }
    }

    /// Whom the last election found; nobody while there is none.
    pub fn elected(&self) -> Option<ServerId> {
        self.lock().member.elected
    }

    /// An election has found a leader.
    pub fn set_elected(&self, leader: ServerId) {
        self.lock().member.elected = Some(leader);
    }

    /// Whom this server has learned from last; -1 before.
    pub fn learner_master(&self) -> ServerId {
        self.lock().member.learner_master
    }

    /// This server learns from that one.
    pub fn set_learner_master(&self, master: ServerId) {
        self.lock().member.learner_master = master;
    }

    /// Observers that learn from this leader or follower.
    pub fn observers(&self) -> Vec<(ServerId, Link)> {
        let state = self.lock();
        let links: Vec<_> = match &state.member.machine {
            Machine::Leading(leader) => leader.observers().collect(),
            Machine::Learning(learner) => learner.observers().collect(),
            Machine::Resting(_) => Vec::new(),
        };
        links.into_iter().filter_map(|(link, id)| Some((id, state.member.links.get(&link)?.clone()))).collect()
    }

    /// What was done as a leader.
    pub fn leader_counts(&self) -> LeaderCounts {
        self.lock().member.counts
    }

    /// Carries out what a machine has put out, in its order. Only that transactions are applied together: neither the log
    /// nor another member asks how far the tree is.
    pub(super) fn perform(&self, state: &mut State, out: Vec<Output>, wakes: &mut Wakes) {
        let mut due = None;
        for output in out {
            if !matches!(output, Output::Apply(_) | Output::Append { .. } | Output::Flush | Output::Send { .. })
                && let Some(zxid) = due.take()
            {
                self.apply(state, zxid, wakes);
            }
            match output {
                Output::Send { link, packet } => {
                    if let Some(link) = state.member.links.get(&link) {
                        wakes.send(link, &packet);
                    }
                }
                Output::Close { link, why } => {
                    if let Some(closed) = state.member.links.remove(&link) {
                        closed.close_because(why);
                    }
                }
                Output::WriteEpoch(which, epoch) => {
                    if let Some(duties) = &state.member.duties {
                        (duties.write_epoch)(which, epoch);
                    }
                }
                Output::Append { zxid, record } => self.append(state, zxid, record, wakes),
                // Whatever was appended is on its way to the disk; the log thread syncs each group.
                Output::Flush => {}
                Output::Apply(zxid) => due = Some(zxid),
                Output::Join { link, member, peer } => {
                    if let Some(link) = state.member.links.get(&link) {
                        link.join(member, peer);
                        wakes.link(link);
                    }
                }
                Output::Truncate(zxid) => state.member.work = Some(Work::Truncate(zxid)),
                Output::Install(zxid) => state.member.work = Some(Work::Install(zxid)),
                Output::Serve { epoch } => self.serve(state, epoch),
                Output::Request { link, data, ids } if state.member.role.learns() => {
                    self.relay(state, link, data, ids, wakes);
                }
                Output::Revalidate { link, data, .. } if state.member.role.learns() => {
                    self.relay_revalidation(state, link, data, wakes);
                }
                Output::Request { link, data, ids } => {
                    if let Err(violation) = self.submit_of(state, link, &data, &ids, wakes) {
                        self.hang_up(state, link, violation);
                    }
                }
                Output::Revalidate { link, data, sure } => {
                    if let Err(violation) = self.revalidate(state, link, &data, sure, wakes) {
                        self.hang_up(state, link, violation);
                    }
                }
                Output::Refuse { client, expired } => self.tell(client.0, refusal(client, expired)),
                Output::Touched(data) => self.touched(state, &data),
                Output::SyncOf(link) => state.member.syncs.push_back(Syncing::Observer(link)),
                Output::Outrun { link, member, accepted } => {
                    let voted = state.member.duties.as_ref().and_then(|duties| (duties.voted)(member));
                    let mut out = Vec::new();
                    if let Machine::Leading(leader) = &mut state.member.machine {
                        leader.outrun(link, accepted, voted, self.clock.now_ms(), &mut out);
                    }
                    self.perform(state, out, wakes);
                }
                Output::Pong(zxid) => self.pong(state, zxid, wakes),
                Output::Synced => self.synced(state, wakes),
                Output::Revalidated(data) => self.revalidated(state, &data, wakes),
                Output::Seen(text) => {
                    let Some(known) = state.member.known() else { continue };
                    if let Err(error) = known.propose(&text) {
                        give_up(error);
                    }
                    let observes = matches!(&state.member.machine, Machine::Learning(learner) if learner.observes());
                    if observes && !known.observes() {
                        state.member.successor = Some(state.member.leader);
                        let is_listed = known.configurations().last_seen.members.contains_key(&self.me);
                        let why = match is_listed {
                            true => "a reconfiguration makes this observer a voter; reconnecting as a follower",
                            false => "a reconfiguration removes this server",
                        };
                        state.member.ended.get_or_insert(why.into());
                        self.term_changed.notify_all();
                    }
                }
                Output::Activate { text, leader } => {
                    if let Some(text) = text {
                        self.activate(state, &text, leader);
                    }
                }
                Output::AskOracle => {
                    state.member.asks_oracle = true;
                    self.term_changed.notify_all();
                }
                Output::End(why) => {
                    state.member.ended.get_or_insert(why);
                    self.term_changed.notify_all();
                }
            }
        }
        if let Some(zxid) = due {
            self.apply(state, zxid, wakes);
        }
        self.finish_local_ends(state, wakes);
    }

    /// Another configuration is in force. What it makes of this server may end the term, and the next begins without an
    /// election when the old leader has said who leads on.
    fn activate(&self, state: &mut State, text: &[u8], designated: Option<ServerId>) {
        let Some(known) = state.member.known() else { return };
        let leads = matches!(state.member.machine, Machine::Leading(_));
        let leader = if leads { self.me } else { state.member.leader };
        let activated = known.activate(text, leader).unwrap_or_else(|error| give_up(error));
        self.show_configuration(state, &known);
        match activated.consequence(leads, leader, designated) {
            Consequence::Nothing => return,
            // What it proposed from here on would be more than who leads on has: that one could not take it back as a follower.
            Consequence::EndsBehindLearners => state.member.role = Role::Syncing,
            Consequence::Ends => {
                state.member.ended.get_or_insert("a reconfiguration changed this server's role or its leader".into());
                self.term_changed.notify_all();
            }
        }
        state.member.successor = designated;
    }

    /// The configuration in force stands in the tree, also one that no transaction has brought: it came with an epoch, with a leader's
    /// greeting or with a vote.
    fn show_configuration(&self, state: &mut State, known: &Known) {
        let (active, wall_ms) = (known.active(), self.clock.wall_ms());
        self.gate.write(|tree| {
            let node = tree.get(crate::wire::proto::path::CONFIG);
            if node.is_some_and(|node| node.stat.mzxid < active.version) {
                tree.set_config(&active.to_string(), active.version, wall_ms);
            }
        });
        if let Some(configurations) = &mut state.engine.configurations {
            *configurations = known.configurations();
        }
        self.share_limit(state);
    }

    /// `globalOutstandingLimit` is that of the ensemble: its voters divide it (`LeaderZooKeeperServer.getGlobalOutstandingLimit`).
    fn share_limit(&self, state: &State) {
        let voters = state.member.known().map_or(0, |known| known.active().voters().count());
        let shares = voters > 2 && matches!(state.member.role, Role::Leading | Role::Following);
        self.sharers.store(if shares { voters as i32 - 1 } else { 1 }, Ordering::Relaxed);
    }

    /// A vote was of a later configuration: this one is in force somewhere.
    pub fn take_up(&self, next: Ensemble, known: &Known) -> Result<(), StoreError> {
        known.take_up(next, -1)?;
        self.show_configuration(&mut self.lock(), known);
        Ok(())
    }

    /// What a transaction that was just judged makes of the ensemble. It is on disk before anybody hears of it.
    pub(super) fn reconfiguration(&self, state: &State, zxid: Zxid) -> Option<Membership> {
        let next = &state.engine.configurations.as_ref()?.last_seen;
        if next.version != zxid.0 {
            return None;
        }
        let known = state.member.known()?;
        if let Err(error) = known.propose(next.to_string().as_bytes()) {
            give_up(error);
        }
        Some(known.proposed())
    }

    /// As learner: the next term has the same leader, without an election.
    pub fn learn_again(&self) {
        let mut state = self.lock();
        state.member.successor = Some(state.member.leader);
    }

    /// Who leads in the term that begins, if that is known without an election.
    pub fn take_successor(&self) -> Option<ServerId> {
        self.lock().member.successor.take()
    }

    fn hang_up(&self, state: &mut State, id: LinkId, violation: Violation) {
        if let Some(link) = state.member.links.remove(&id) {
            link.close_because(violation.0);
        }
        state.member.machine.closed(id);
    }

    /// A proposal goes to the log, and waits for its commit.
    fn append(&self, state: &mut State, zxid: Zxid, record: Bytes, wakes: &mut Wakes) {
        let header = TxnRecord::decode(&record).expect("the machine has read it").header;
        let TxnHeader { client_id: session, cxid: xid, op, .. } = header;
        state.count_proposal(&record, self.clock.wall_ms());
        let since_us = self.clock.now_us();
        self.to_disk(state, zxid, record.clone(), since_us, wakes);
        state.in_flight.push(InFlight { record, since_us, ..InFlight::of_nobody(zxid, session, xid, OpCode(op)) });
    }

    /// Engine and sessions anew, from the tree; every session gets its full timeout.
    pub(super) fn begin(&self, state: &mut State) {
        let (now_ms, wall_ms) = (self.clock.now_ms(), self.clock.wall_ms());
        let tick_ms = state.engine.sessions.tick_ms();
        let mut sessions = SessionTable::new(tick_ms, session::first_id(self.session_member, wall_ms as u64));
        let rules = state.engine.rules().clone();
        // What it has counted stays.
        state.engine.count_into(&mut state.readings);
        self.gate.read(|tree| {
            for (id, timeout_ms) in tree.sessions() {
                sessions.track(*id, *timeout_ms, now_ms);
            }
            state.engine = Engine::new(rules, sessions, tree);
        });
        self.count(state);
    }

    /// A quorum has this history: clients are served.
    fn serve(&self, state: &mut State, epoch: i64) {
        state.member.role = match &state.member.machine {
            Machine::Leading(_) => Role::Leading,
            Machine::Learning(learner) if learner.observes() => Role::Observing,
            _ => Role::Following,
        };
        state.member.is_partial = false;
        if state.member.role == Role::Leading {
            self.gate.write(|tree| tree.set_zxid(Zxid(epoch << 32)));
        }
        self.begin(state);
        state.digests.begin_term(state.in_flight.back().map_or(Zxid(0), |last| last.zxid));
        state.available(self.clock.now_us());
        if state.member.role == Role::Leading {
            state.engine.configurations = state.member.known().map(|known| known.configurations());
            let version = state.engine.configurations.as_ref().map_or(0, |known| known.active.version);
            if version >> 32 > epoch {
                tracing::warn!(
                    version = format_args!("{version:x}"),
                    epoch,
                    "reconfig is not possible: the configuration version is later than the epoch of the data. On every \
                     member, rename the dynamicConfigFile to a name without a version, create the file \
                     version-2/resetMembership in dataDir, and restart"
                );
            }
        }
        self.begun.store(epoch << 32, Ordering::Relaxed);
        self.begin_statistics();
        self.share_limit(state);
        if let Some(duties) = &state.member.duties {
            (duties.settled)(epoch);
        }
        tracing::info!(epoch, role = ?state.member.role, "serving clients");
    }

    /// A step of the machine, and what comes of it.
    fn step<R>(&self, step: impl FnOnce(&mut Machine, i64, &mut Vec<Output>) -> R) -> R {
        let mut guard = self.lock();
        let state = &mut *guard;
        let (mut out, mut wakes) = (Vec::new(), Wakes::default());
        let result = step(&mut state.member.machine, self.clock.now_ms(), &mut out);
        self.perform(state, out, &mut wakes);
        drop(guard);
        self.wake(&wakes);
        result
    }

    /// A term as leader begins.
    pub fn begin_leading(&self, active: Membership, pending: Pending, epochs: Epochs, times: Times) {
        self.begin_term(|me, history, now_ms, out| {
            Machine::Leading(Leader::new(me, active, pending, history, epochs, times, now_ms, out).into())
        });
    }

    /// A term as learner begins, over a link to the leader.
    #[allow(clippy::too_many_arguments)]
    pub fn begin_learning(
        &self,
        id: ServerId,
        leader: Link,
        observer: bool,
        version: i64,
        wants_copy: bool,
        epochs: Epochs,
        times: Times,
    ) {
        {
            let mut state = self.lock();
            state.member.links.insert(LEADER, leader);
            state.member.leader = id;
            state.learning_since_us = Some(self.clock.now_us());
        }
        self.begin_term(|me, history, now_ms, out| {
            let mut learner = Learner::new(me, observer, version, history, epochs, times, now_ms, out);
            if wants_copy {
                learner.want_copy();
            }
            Machine::Learning(learner.into())
        });
    }

    fn begin_term(&self, begin: impl FnOnce(ServerId, History, i64, &mut Vec<Output>) -> Machine) {
        let mut guard = self.lock();
        let state = &mut *guard;
        state.member.role = Role::Syncing;
        self.end_read_only(state);
        let history = std::mem::replace(state.member.machine.rest(), History::new(Zxid::ZERO, 0));
        let (mut out, mut wakes) = (Vec::new(), Wakes::default());
        state.member.machine = begin(self.me, history, self.clock.now_ms(), &mut out);
        self.perform(state, out, &mut wakes);
        drop(guard);
        self.wake(&wakes);
    }

    /// Time has passed. Who should have spoken by `heard_ms` was heard if it has.
    pub fn tick(&self, heard_ms: i64) {
        self.step(|machine, now_ms, out| match machine {
            Machine::Leading(leader) => leader.tick_deaf(heard_ms, now_ms, out),
            Machine::Learning(learner) => {
                learner.tick(heard_ms, out);
                learner.watch_disk(now_ms, out);
            }
            Machine::Resting(_) => {}
        });
    }

    /// As leader: what the oracle says of this server (`oraclePath`).
    pub fn hear_oracle(&self, grants: bool) {
        let grants = grants && !self.lock().member.is_partial;
        self.step(|machine, now_ms, out| {
            if let Machine::Leading(leader) = machine {
                leader.hear_oracle(grants, now_ms, out);
            }
        });
    }

    /// As leader: whether the other end of a link says that it is a member of the configuration.
    pub fn is_listed(&self, id: LinkId) -> bool {
        let state = self.lock();
        let Machine::Leading(leader) = &state.member.machine else { return false };
        let known = state.member.duties.as_ref().map(|duties| duties.known.active());
        leader.member(id).is_some_and(|member| known.is_some_and(|known| known.members.contains_key(&member)))
    }

    /// Waits so long for the end of the term, or until the oracle is to be asked; returns why the term ended.
    pub fn ended(&self, patience: Duration) -> Option<String> {
        let state = self.lock();
        let waited = self.term_changed.wait_timeout_while(state, patience, |state| {
            state.member.ended.is_none() && !std::mem::take(&mut state.member.asks_oracle)
        });
        waited.unwrap_or_else(std::sync::PoisonError::into_inner).0.member.ended.clone()
    }

    /// As leader: whether a quorum has all that was proposed, and everybody is told.
    pub fn owes_nothing(&self) -> bool {
        let state = self.lock();
        state.member.machine.history().undecided().next().is_none() && state.member.nothing_to_send()
    }

    /// A learner has connected to this leader or follower.
    pub fn opened(&self, link: Link) {
        let id = link.id;
        self.lock().member.links.insert(id, link);
        self.step(|machine, now_ms, out| match machine {
            Machine::Leading(leader) => leader.opened(id, now_ms),
            Machine::Learning(learner) => learner.observer_opened(id, now_ms, out),
            Machine::Resting(_) => out.push(Output::Close { link: id, why: "this server is LOOKING".into() }),
        });
    }

    /// A learner is gone.
    pub fn parted(&self, id: LinkId) {
        let mut state = self.lock();
        state.member.links.remove(&id);
        state.member.machine.closed(id);
    }

    /// What a learner of this leader or follower gets next.
    pub fn next_for(&self, id: LinkId, learner: &mut CatchUp) -> Result<Next, Violation> {
        let known = self.lock().member.known();
        // Under the lock, as it changes.
        let config = || known.map(|known| known.active().to_string()).unwrap_or_default();
        self.step(|machine, _, out| {
            let history = machine.history();
            let (lacks, newest) = (history.lacks(learner.reached(), PORTION), history.newest());
            learner.next(lacks, newest, self.gate.read(Tree::zxid), history.decided(), |peer| match machine {
                Machine::Leading(leader) => leader.join(id, peer, out),
                Machine::Learning(learner) => learner.join_observer(id, peer, config().into(), out),
                Machine::Resting(_) => None,
            })
        })
    }

    /// Everything that a learner lacked was given to its socket.
    pub fn brought(&self, id: LinkId) {
        self.step(|machine, now_ms, _| match machine {
            Machine::Leading(leader) => leader.brought(id, now_ms),
            Machine::Learning(learner) => learner.brought_observer(id, now_ms),
            Machine::Resting(_) => {}
        });
    }
}
