//! The state of a simulation and its queue of events. Everything follows from the seed: nothing here may read a real
//! clock, or iterate over a hash table where the order matters.

use super::Report;
use super::check::{History, Step};
use super::clients::{Client, Connection};
use super::coverage::{FAULTS, Fault, SITUATIONS, Situation};
use super::driver::{Node, Task};
use super::ensemble::{Part, first, members};
use super::network::{Ballot, Wire};
use super::plan::{GROWN_VOTERS, Plan};
use crate::disk::fs::sim_disk::Faults as DiskFaults;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::fmt::Arguments;

/// How many notes a failure report has.
const NOTES_MAX: usize = 400;

/// Something that will happen.
#[derive(Debug)]
pub enum Event {
    Boot(usize),
    /// Work for a thread of a server, if that process still runs.
    Task {
        node: usize,
        incarnation: u64,
        task: Task,
    },
    Vote {
        from: usize,
        to: usize,
        notification: Box<Ballot>,
    },
    /// Messages arrive at this side of a quorum connection.
    Wire {
        wire: u64,
        side: usize,
    },
    /// A client acts.
    Client(usize),
    /// Bytes arrive at the client of this connection.
    ToClient(u64),
    Fault,
    Accident,
    /// The next server gets the longer server list.
    Grow,
    /// A partition ends in one direction.
    Heal {
        from: usize,
        to: usize,
    },
    RepairDisk(usize),
    Pause {
        node: usize,
        until: i64,
    },
    /// A quorum connection of this server breaks.
    BreakOneOf(usize),
}

struct Scheduled {
    /// The time, and the order of scheduling.
    key: (i64, u64),
    event: Event,
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        other.key.cmp(&self.key)
    }
}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Scheduled {}

pub struct World {
    pub random: StdRng,
    /// Milliseconds since the beginning.
    pub now: i64,
    queue: BinaryHeap<Scheduled>,
    last_number: u64,
    pub plan: Plan,
    pub nodes: Vec<Node>,
    pub wires: BTreeMap<u64, Wire>,
    /// The directions that a partition has cut: from, to.
    pub cut: BTreeSet<(usize, usize)>,
    /// The narrow directions: the time that each message takes, and until when.
    pub narrow: BTreeMap<(usize, usize), (i64, i64)>,
    pub clients: Vec<Client>,
    pub connections: BTreeMap<u64, Connection>,
    pub history: History,
    /// A snapshot of the committed tree, which an operator may restore.
    pub backup: Option<Vec<u8>>,
    pub report: Report,
    notes: VecDeque<(i64, usize, &'static str, i64, i64)>,
    pub trace: Option<Vec<Step>>,
    pub verbose: bool,
    /// Whether the single rules D1 to D4 and D9 are checked, or only their consequences.
    pub checks_rules: bool,
    /// No more faults are injected.
    pub is_calm: bool,
    /// The run goes on although the history has forked.
    pub expects_fork: bool,
    pub corrupts_next_leader: bool,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let plan = Plan::draw(seed, &mut random);
        let mut parts = vec![Part::Votes; plan.voters];
        parts.extend(vec![Part::Observes; plan.observers]);
        parts.extend(vec![Part::Nothing; plan.joiners]);
        let node = |n: usize| {
            if n >= parts.len() {
                let lines = members(&[Part::Votes; GROWN_VOTERS], false);
                return Node { is_off: true, ..Node::new(&plan, n, &lines, random.random()) };
            }
            // A server that is to join lists the members and itself.
            let mut parts = parts.clone();
            if parts[n] == Part::Nothing {
                parts[n] = if random.random_bool(0.5) { Part::Votes } else { Part::Observes };
            }
            Node::new(&plan, n, &members(&parts, plan.grouped), random.random())
        };
        let nodes = (0..plan.servers()).map(node).collect();
        let mut world = World {
            random,
            now: 0,
            queue: BinaryHeap::new(),
            last_number: 0,
            nodes,
            wires: BTreeMap::new(),
            cut: BTreeSet::new(),
            narrow: BTreeMap::new(),
            clients: (0..plan.clients).map(|c| Client::new(&plan, c)).collect(),
            connections: BTreeMap::new(),
            history: History::new(&plan, first(&members(&parts, plan.grouped))),
            backup: None,
            report: Report { faults: vec![0; FAULTS.len()], ..Report::default() },
            notes: VecDeque::new(),
            trace: None,
            verbose: false,
            checks_rules: true,
            is_calm: false,
            expects_fork: false,
            corrupts_next_leader: false,
            plan,
        };
        world.report.situations = vec![0; SITUATIONS.len()];
        (0..world.nodes.len()).for_each(|n| world.within(0, 100, Event::Boot(n)));
        (0..world.clients.len()).for_each(|c| world.at(500, Event::Client(c)));
        world.within(800, 1_300, Event::Fault);
        if !world.plan.accidents.is_empty() {
            world.within(500, 2_000, Event::Accident);
        }
        if world.plan.grows {
            world.within(500, 4_000, Event::Grow);
        }
        world
    }

    /// A number from `from` up to but excluding `to`.
    pub fn range(&mut self, from: i64, to: i64) -> i64 {
        if from >= to { from } else { self.random.random_range(from..to) }
    }

    /// A number below `count`.
    pub fn index(&mut self, count: usize) -> usize {
        self.random.random_range(0..count)
    }

    pub fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.random.random_bool(probability)
    }

    /// A number that this run has not used before.
    pub fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub fn count(&mut self, fault: Fault) {
        self.report.faults[fault as usize] += 1;
    }

    pub fn reach(&mut self, situation: Situation) {
        self.report.situations[situation as usize] += 1;
    }

    pub fn at(&mut self, at: i64, event: Event) {
        let key = (at.max(self.now), self.next_number());
        self.queue.push(Scheduled { key, event });
    }

    /// Schedules an event after a random delay.
    pub fn within(&mut self, min_ms: i64, max_ms: i64, event: Event) {
        let at = self.now + self.range(min_ms, max_ms);
        self.at(at, event);
    }

    /// Records a violation by server `n`.
    pub fn fail(&mut self, n: usize, what: impl std::fmt::Display) {
        self.history.fail(format!("server {}: {what}", n + 1));
    }

    pub fn has_failed(&self) -> bool {
        self.history.violation.is_some()
    }

    /// Whether the run has found a violation, or has had an accident that no server could notice.
    pub fn is_over(&self) -> bool {
        self.has_failed() || self.history.is_forked && !self.expects_fork
    }

    /// Remembers an important event of server `n` for the failure report.
    pub fn note(&mut self, n: usize, what: &'static str, a: i64, b: i64) {
        self.say(n, format_args!("{what} {a:#x} {b:#x}"));
        self.notes.push_back((self.now, n, what, a, b));
        if self.notes.len() > NOTES_MAX {
            self.notes.pop_front();
        }
    }

    /// Prints a detail of server `n`, if the run is verbose.
    pub fn say(&self, n: usize, what: Arguments<'_>) {
        if self.verbose {
            eprintln!("{:>6} server {} {what}", self.now, n + 1);
        }
    }

    /// The latest notes.
    pub fn story(&self) -> Vec<String> {
        self.notes.iter().map(|(at, n, what, a, b)| format!("{at:>6} server {} {what} {a:#x} {b:#x}", n + 1)).collect()
    }

    /// Adds to the number that two runs of a seed must share.
    pub fn fingerprint(&mut self, number: u64) {
        self.report.fingerprint = (self.report.fingerprint ^ number).wrapping_mul(0x0100_0000_01b3);
    }

    /// Adds a step to the trace that the model evaluates.
    pub fn model(&mut self, step: impl FnOnce(&World) -> Step) {
        if self.trace.is_some() && !self.history.is_forked {
            let step = step(self);
            self.trace.get_or_insert_default().push(step);
        }
    }

    /// Runs events until `goal` is reached, which returns true, or until `end` or a violation.
    pub fn run_until(&mut self, end: i64, goal: impl Fn(&World) -> bool) -> bool {
        while !self.is_over() {
            if self.report.events.is_multiple_of(16) && goal(self) {
                return true;
            }
            if self.queue.peek().is_none_or(|next| next.key.0 > end) {
                self.now = end;
                return goal(self);
            }
            let Scheduled { key: (at, number), event } = self.queue.pop().expect("just seen");
            self.now = at;
            self.report.events += 1;
            self.fingerprint(at as u64 ^ number << 20);
            self.dispatch(event);
            self.check_locks();
        }
        false
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Boot(n) => self.boot(n),
            Event::Task { node, incarnation, task } => {
                if self.nodes[node].incarnation == incarnation {
                    self.run_task(node, task);
                }
            }
            Event::Vote { from, to, notification } => self.vote_arrives(from, to, *notification),
            Event::Wire { wire, side } => self.messages_arrive(wire, side),
            Event::Client(c) => self.client_acts(c),
            Event::ToClient(connection) => self.client_receives(connection),
            Event::Fault | Event::Accident | Event::Pause { .. } if self.is_calm => {}
            Event::Pause { node, until } => self.pause(node, until),
            Event::Accident => self.cause_accident(),
            Event::Grow => self.grow(),
            Event::Fault => {
                self.within(1, 1 + 2 * self.plan.fault_pause_ms, Event::Fault);
                self.inject_fault();
            }
            Event::Heal { from, to } => self.heal(from, to),
            Event::RepairDisk(n) => self.nodes[n].disk.set_faults(DiskFaults::default()),
            Event::BreakOneOf(n) => self.break_a_wire(Some(n)),
        }
    }
}
