//! Drives the core as the server does, with tasks in place of threads. It decides when something happens, never what:
//! a decision here would be one that the simulator does not test.
//!
//! This file has the process, its timer and the outputs. `lifecycle` starts and ends a process, and `disk`, `peers`,
//! `purge`, `reactors`, `rehearsal`, `rescue` and `scrub` stand in for the server's threads. `hazards` has the faults that must strike
//! in the middle of a procedure, and `standalone` runs a standalone server on a member's directory.

mod disk;
mod hazards;
mod lifecycle;
mod peers;
mod purge;
mod reactors;
mod rehearsal;
mod rescue;
mod scrub;
mod standalone;

pub(super) use lifecycle::{Death, Node};
pub(super) use peers::Link;
pub(super) use reactors::Shared;
pub(super) use rehearsal::Latent;

use super::check::RoleView;
use super::coverage::{Fault, Situation};
use super::network::{Ballot, LEARNER};
use super::size::Size;
use super::world::{Event, World};
use crate::config::Ensemble;
use crate::consensus::extension::Extension;
use crate::consensus::extension::Field;
use crate::consensus::membership::Membership;
use crate::consensus::zab::{LinkId, ServerId};
use crate::disk::SimDisk;
use crate::disk::procedures::PurgeJob;
use crate::member::{Input, Job, Member, Mode, Now, Output, Port, RehearsalOutcome, Stall, Status};
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use disk::{DiskThreads, Finished};
use peers::Dial;
use reactors::ReactorThread;
use rehearsal::RehearsalDial;
use std::cell::Ref;
use std::collections::{BTreeMap, VecDeque};

/// The wall clock at the beginning of a run.
const WALL_START_MS: i64 = 1_700_000_000_000;

/// A piece of work that one of the server's threads would do without interruption.
#[derive(Debug)]
pub(super) enum Task {
    Start,
    /// The timer that was set for this time.
    Timer(i64),
    ReadVotes,
    /// The election connection to this server has ended, or cannot be made.
    Unreachable(ServerId),
    FalseElection(ServerId),
    /// A false election that a drill causes, after the random faults have ended.
    Follow(ServerId),
    MoveLeader(Option<ServerId>),
    /// An admin command asks for a rehearsal.
    Rehearse,
    /// The scratch files are written, after this delay.
    RehearseWrite {
        delay_ms: i64,
        is_thorough: bool,
    },
    RehearseDial(RehearsalDial),
    Rehearsed(RehearsalOutcome),
    /// A leader cannot bind its quorum port.
    ListenFailed,
    /// The attempt with this number succeeds or fails.
    Dial(u64),
    Read {
        wire: u64,
        side: usize,
    },
    /// The next part of the transfer on this wire.
    Transfer(u64),
    /// Reads from a client connection.
    Receive(u64),
    /// A reactor was woken.
    Turn(u16),
    /// A reactor submits what it has gathered.
    Submit(u16),
    WriteLog,
    Logged(Zxid),
    RunJob(Box<Job>),
    JobDone(Finished),
    SnapshotStep,
    PurgeStep,
    /// A SNAP sync that has made no progress since this time fails.
    SnapshotTimeout(i64),
    Restore(Vec<u8>),
    /// An admin command such as `mntr`.
    Report,
    Scrub,
    Shutdown,
    Abort,
    Exit,
}

/// A running server.
pub(super) struct Process {
    /// Its index in `World::nodes`; its server id is one more.
    pub n: usize,
    pub member: Member,
    /// The configurations with their files; `None` on a standalone server.
    pub membership: Option<Membership<SimDisk>>,
    /// The version of the last [`Output::Configuration`], which may not be saved yet.
    pub running_version: i64,
    /// The last [`Output::Status`].
    pub status: Status,
    pub shared: Shared,
    reactors: Vec<ReactorThread>,
    pub disk: DiskThreads,
    size: Size,
    purge: Option<PurgeJob<SimDisk>>,
    outputs: Vec<Output>,
    stall: Stall,
    /// When the timer began to sleep and when it is to wake, on the process's clock.
    timer: Option<(i64, i64)>,
    pub paused_until: i64,
    pub next_reactor_pause_ms: Option<i64>,
    listening: Option<Port>,
    pub listens_for_rehearsal: bool,
    dials: Vec<Dial>,
    pub links: BTreeMap<LinkId, Link>,
    /// Some readers wait for `Member::wants_packets`.
    has_waiting_readers: bool,
    /// They wait for the log.
    has_backpressure: bool,
    /// The newest notification for each server.
    pub sent_votes: BTreeMap<usize, Ballot>,
    pub received_votes: VecDeque<(usize, Ballot)>,
    /// It has opened the quorum port in its current role.
    pub is_leader: bool,
    repair: Option<scrub::Repair>,
    /// Its data directories were removed under it.
    has_lost_files: bool,
    /// A bit has flipped in its memory, and it has not rebuilt its tree since.
    pub has_flipped_bit: bool,
    /// The session in whose timeout that bit is, and the timeout with it.
    pub flipped_session: Option<(i64, i32)>,
    /// While it served: when it last read from its leader, or last was the leader.
    pub leader_read_ms: i64,
    /// What the checkers remember about the current role.
    pub role: RoleView,
}

impl Process {
    pub(super) fn id(&self) -> ServerId {
        self.n as ServerId + 1
    }

    pub(super) fn tree(&self) -> Ref<'_, Tree> {
        self.shared.tree.borrow()
    }

    /// The epoch in which clients are served.
    pub(super) fn epoch(&self) -> i64 {
        self.status.epoch_start.epoch().into()
    }

    /// Whether everything that it applies is committed.
    pub(super) fn commits(&self) -> bool {
        self.status.mode.serves() && self.status.mode != Mode::ReadOnly
    }

    /// The same, and it neither stops nor waits for a file to be written.
    pub(super) fn is_steady(&self) -> bool {
        self.commits() && !self.status.is_stopping && !self.member.is_blocked()
    }

    /// Whether it commits, or is a leader that hands over.
    pub(super) fn is_in_epoch(&self) -> bool {
        self.commits() || self.status.epoch_start != Zxid::ZERO
    }

    pub(super) fn active(&self) -> Option<&Ensemble> {
        self.membership.as_ref().map(Membership::active)
    }

    pub(super) fn wakes_at_ms(&self) -> Option<i64> {
        self.timer.map(|(_, planned_ms)| planned_ms)
    }

    /// Until when the thread of this task cannot run.
    fn busy_until(&self, task: &Task, world: &World) -> i64 {
        let reactor = match task {
            Task::Turn(reactor) | Task::Submit(reactor) => Some(*reactor),
            Task::Receive(connection) => world.connections.get(connection).map(|connection| connection.reactor),
            _ => None,
        };
        let reactor_until = reactor.map_or(0, |reactor| self.reactors[usize::from(reactor)].paused_until);
        self.paused_until.max(reactor_until)
    }
}

impl World {
    /// The monotonic clock of server `n`.
    pub(super) fn clock(&self, n: usize) -> i64 {
        self.nodes[n].clock(self.now)
    }

    pub(super) fn wall_clock(&self, n: usize) -> i64 {
        WALL_START_MS + self.now + self.nodes[n].wall_offset_ms
    }

    pub(super) fn time_of(&self, p: &Process) -> Now {
        p.stall.now(self.clock(p.n) * 1_000, self.wall_clock(p.n))
    }

    /// Schedules a task for the current process of server `n`, after a random delay.
    pub(super) fn later(&mut self, n: usize, min_ms: i64, max_ms: i64, task: Task) {
        self.within(min_ms, max_ms, Event::Task { node: n, incarnation: self.nodes[n].incarnation, task });
    }

    /// Runs a task, or postpones it if its thread cannot run. Postponed tasks run in a random order.
    pub(super) fn run_task(&mut self, n: usize, task: Task) {
        let Some(mut p) = self.nodes[n].process.take() else { return };
        let _span = self.journal.is_verbose.then(|| tracing::info_span!("server", id = n + 1, at = self.now).entered());
        let busy_ms = p.busy_until(&task, self) - self.now;
        let ran = if busy_ms > 0 {
            self.later(n, busy_ms, busy_ms + 3, task);
            Ok(())
        } else {
            self.perform_task(&mut p, task)
        };
        self.nodes[n].process = Some(p);
        if let Err(death) = ran.and_then(|()| self.has_power(n)) {
            self.kill(n, death);
        }
    }

    fn has_power(&self, n: usize) -> Result<(), Death> {
        if self.nodes[n].disk.is_dead() { Err(Death::PowerCut) } else { Ok(()) }
    }

    fn perform_task(&mut self, p: &mut Process, task: Task) -> Result<(), Death> {
        match task {
            Task::Start => self.step(p, Input::Start),
            Task::Timer(planned_ms) => self.fire_timer(p, planned_ms),
            Task::ReadVotes => self.read_votes(p),
            Task::Unreachable(voter) => self.step(p, Input::VoterUnreachable(voter)),
            Task::MoveLeader(successor) if p.member.candidates(successor).is_ok_and(|it| !it.followers.is_empty()) => {
                self.count(Fault::MoveLeader);
                self.note(p.n, "moves the leader to", successor.unwrap_or(0), 0);
                self.step(p, Input::MoveLeader(successor))
            }
            Task::MoveLeader(_) => Ok(()),
            Task::FalseElection(_) if self.is_calm => Ok(()),
            Task::FalseElection(leader) | Task::Follow(leader) => self.elect_falsely(p, leader),
            Task::Rehearse => self.step(p, Input::Rehearse),
            Task::RehearseWrite { delay_ms, is_thorough } => {
                self.rehearse_write(p, delay_ms, is_thorough);
                Ok(())
            }
            Task::RehearseDial(dial) => self.finish_rehearsal_dial(p, dial),
            Task::Rehearsed(outcome) => self.step(p, Input::Rehearsed(outcome)),
            Task::ListenFailed if p.listening.is_none() => self.step(p, Input::ListenFailed("address in use".into())),
            Task::ListenFailed => Ok(()),
            Task::Dial(number) => self.finish_dial(p, number),
            Task::Read { wire, side } => self.read_wire(p, wire, side),
            Task::Transfer(wire) => self.continue_transfer(p, wire),
            Task::Receive(connection) => self.receive_from_client(p, connection),
            Task::Turn(reactor) => self.turn(p, reactor, None),
            Task::Submit(reactor) => self.submit(p, reactor),
            Task::WriteLog => self.write_log(p),
            Task::Logged(zxid) => self.report_logged(p, zxid),
            Task::RunJob(job) => self.run_job(p, *job),
            Task::JobDone(finished) => self.finish_job(p, finished),
            Task::SnapshotStep => self.step_snapshot(p),
            Task::PurgeStep => {
                self.step_purge(p);
                Ok(())
            }
            Task::SnapshotTimeout(since) => self.time_out_snapshot(p, since),
            Task::Restore(backup) => self.restore(p, backup),
            Task::Report => {
                let now = self.time_of(p);
                self.check().report(p, now);
                Ok(())
            }
            Task::Scrub => self.scrub(p),
            Task::Shutdown => self.shut_down(p, false),
            Task::Abort => self.shut_down(p, true),
            Task::Exit => self.exit(p),
        }
    }

    /// One step of the core. The process may die between any two of its outputs.
    fn step(&mut self, p: &mut Process, input: Input) -> Result<(), Death> {
        let n = p.n;
        self.has_power(n)?;
        let mut outputs = std::mem::take(&mut p.outputs);
        let is_from_leader = match &input {
            Input::Packets { link, .. } => p.links.get(link).is_some_and(|it| it.side == LEARNER),
            Input::Vote { extension: Some(it), .. } => it.0.iter().any(|field| matches!(field, Field::Express(_))),
            _ => false,
        };
        let (was_paused, pause_changes) = (p.shared.is_paused(), p.shared.pause_changes.get());
        if (is_from_leader || p.is_leader || !p.commits()) && !was_paused {
            p.leader_read_ms = self.clock(n);
        }
        p.member.handle(self.time_of(p), input, &p.shared, &mut outputs);
        if was_paused && p.shared.pause_changes.get() != pause_changes {
            self.check().resumed(p, &outputs);
        }
        self.check().step(p);
        for output in outputs.drain(..) {
            if let Some((left, death)) = &mut self.nodes[n].dies_after {
                let death = *death;
                if *left == 0 {
                    self.count(Fault::DiesBetweenOutputs);
                    return Err(death);
                }
                *left -= 1;
            }
            self.perform(p, output)?;
        }
        p.outputs = outputs;
        self.check().applied_ahead(p);
        self.check_wakes(p);
        self.start_log_write(p);
        self.resume_readers(p);
        self.set_timer(p);
        self.check_holds(p);
        Ok(())
    }

    fn perform(&mut self, p: &mut Process, output: Output) -> Result<(), Death> {
        if !matches!(output, Output::Send { .. } | Output::Append { .. } | Output::SendVote { .. } | Output::Wake(_)) {
            self.say(p.n, format_args!("outputs {output:x?}"));
        }
        match output {
            Output::SendVote { to, notification, extension } => {
                if extension.as_ref().and_then(Extension::voter_report).is_none() {
                    self.check().vote(p, to, &notification);
                    p.sent_votes.insert(to as usize - 1, (notification.clone(), extension.clone()));
                }
                self.send_vote(p.n, to as usize - 1, (notification, extension));
            }
            Output::Configuration(configuration) => {
                self.check().announced(p, &configuration.active);
                p.sent_votes.clear();
            }
            Output::Dial { link, to, port, timeout_ms } => self.dial(p, link, to, port, timeout_ms),
            Output::Listen(port) => self.listen(p, port),
            Output::Rehearse(task) => self.start_rehearsal_task(p, task),
            Output::Send { link, packet } => self.send(p, link, &packet),
            Output::Transfer { link, what } => self.start_transfer(p, link, what),
            Output::Close { link, .. } => self.close_link(p, link),
            Output::Append { zxid, record, since_us } => self.append(p, zxid, record, since_us),
            Output::PauseLog => p.disk.pause_log(),
            Output::ResumeLog => p.disk.resume_log(),
            Output::Job(job) => self.start_job(p, job),
            Output::SaveCommitted(committed) => {
                self.check().committed_marker(p, Zxid(committed.zxid));
                self.nodes[p.n].storage.save_committed(&committed);
            }
            Output::TakeSnapshot { is_extra } => self.start_missing_snapshot(p, is_extra),
            Output::Wake(reactor) => self.wake(p, reactor),
            Output::Status(status) => {
                let before = std::mem::replace(&mut p.status, status);
                if before.mode == Mode::Leading && status.mode == Mode::Syncing {
                    self.note_hand_over(p.epoch());
                }
                self.check().status(p, before);
            }
            Output::Restored(zxid) => self.restored(p, zxid),
            Output::Stopped => self.stopped(p),
            Output::Fatal(fatal) => {
                self.check().fatal(p, fatal);
                return Err(Death::Exit);
            }
            Output::NoQuorum { .. } => drop(p.member.explain_election(|_| true)),
            // Election connections are not simulated, and neither is the audit log.
            Output::RedialVoters { .. } | Output::Audit { .. } => {}
        }
        Ok(())
    }

    fn set_timer(&mut self, p: &mut Process) {
        let now_ms = self.clock(p.n);
        let Some(deadline) = p.member.next_deadline().map(|deadline| deadline.max(now_ms + 1)) else { return };
        if p.timer.is_none_or(|(_, planned_ms)| deadline < planned_ms) {
            p.timer = Some((now_ms, deadline));
            self.later(
                p.n,
                (deadline - now_ms) * 1_000 / (1_000 + self.plan.drift_per_mille[p.n].min(0)),
                0,
                Task::Timer(deadline),
            );
        }
    }

    fn fire_timer(&mut self, p: &mut Process, planned_ms: i64) -> Result<(), Death> {
        let Some((slept_ms, _)) = p.timer.take_if(|timer| timer.1 == planned_ms) else { return Ok(()) };
        let now_ms = self.clock(p.n);
        p.stall.wakes(slept_ms, planned_ms, now_ms);
        let unread_ms = now_ms - p.stall.read_until(now_ms);
        if unread_ms > 0 {
            self.say(p.n, format_args!("has not read the input of {unread_ms} ms, and its clock shows {now_ms}"));
            self.reach(Situation::Stall);
        }
        self.step(p, Input::Timeout)?;
        self.check().closing_sessions(p);
        Ok(())
    }
}
