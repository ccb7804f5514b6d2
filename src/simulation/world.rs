//! The state of the driver: machines, network, clients and the queue of events. It has no access to the injector. Everything
//! follows from the seed: nothing here may read a real clock, or iterate over a hash table where the order matters.

use super::check::{Checker, History};
use super::clients::{Client, Connection};
use super::coverage::{FAULTS, Fault, SITUATIONS, Situation};
use super::delays::Delays;
use super::driver::{Node, Task};
use super::ensemble::{Part, first, members};
use super::inject::Action;
use super::journal::Journal;
use super::mild::Harms;
use super::network::{Ballot, Wire};
use super::plan::{GROWN_VOTERS, Plan};
use super::{Options, Report};
use rand::RngExt;
use rand::rngs::StdRng;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::fmt::Arguments;

/// Something that will happen.
#[derive(Debug)]
pub(super) enum Event {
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
        /// Those of the sender and the recipient, when the vote was sent.
        incarnations: [u64; 2],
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
    /// The injector acts.
    Inject(Action),
    /// A partition ends in one direction.
    Heal {
        from: usize,
        to: usize,
    },
    RepairDisk(usize),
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

/// Over a hundred times the events of an average seed. A message storm would otherwise use up the memory.
const EVENTS_MAX: u64 = 2_000_000;

pub(super) struct World {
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
    pub delays: Delays,
    pub harms: Harms,
    pub clients: Vec<Client>,
    pub connections: BTreeMap<u64, Connection>,
    pub history: History,
    pub checker: Checker,
    pub report: Report,
    pub journal: Journal,
    /// No more faults are injected.
    pub is_calm: bool,
    /// Clients may ask for a reconfiguration.
    pub may_reconfigure: bool,
    pub corrupts_next_leader: bool,
}

impl World {
    pub(super) fn new(plan: Plan, mut random: StdRng, options: Options) -> Self {
        let mut parts = vec![Part::Votes; plan.voters];
        parts.extend(vec![Part::Observes; plan.observers]);
        parts.extend(vec![Part::Nothing; plan.joiners]);
        let node = |n: usize| {
            if n >= parts.len() {
                let lines = members(&[Part::Votes; GROWN_VOTERS], false);
                let mut node = Node::new(&plan, n, &lines, random.random());
                node.is_off = true;
                return node;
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
            delays: Delays::new(&plan),
            harms: Harms::default(),
            clients: (0..plan.clients).map(|c| Client::new(&plan, c)).collect(),
            connections: BTreeMap::new(),
            history: History::new(&plan, first(&members(&parts, plan.grouped))),
            checker: Checker::new(&plan, options),
            report: Report { faults: vec![0; FAULTS.len()], ..Report::default() },
            journal: Journal::new(plan.mode, options),
            is_calm: false,
            may_reconfigure: plan.reconfigures,
            corrupts_next_leader: false,
            plan,
        };
        world.report.situations = vec![0; SITUATIONS.len()];
        (0..world.nodes.len()).for_each(|n| world.within(0, 100, Event::Boot(n)));
        if world.plan.mild.is_none() {
            (0..world.clients.len()).for_each(|c| world.at(500, Event::Client(c)));
        }
        world
    }

    /// A number from `from` up to but excluding `to`.
    pub(super) fn range(&mut self, from: i64, to: i64) -> i64 {
        if from >= to { from } else { self.random.random_range(from..to) }
    }

    /// A number below `count`.
    pub(super) fn index(&mut self, count: usize) -> usize {
        self.random.random_range(0..count)
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.random.random_bool(probability)
    }

    /// A number that this run has not used before.
    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn count(&mut self, fault: Fault) {
        self.report.faults[fault as usize] += 1;
    }

    pub(super) fn reach(&mut self, situation: Situation) {
        self.report.situations[situation as usize] += 1;
    }

    pub(super) fn at(&mut self, at: i64, event: Event) {
        let key = (at.max(self.now), self.next_number());
        self.queue.push(Scheduled { key, event });
    }

    /// Schedules an event after a random delay.
    pub(super) fn within(&mut self, min_ms: i64, max_ms: i64, event: Event) {
        let at = self.now + self.range(min_ms, max_ms);
        self.at(at, event);
    }

    /// Records a violation by server `n`.
    pub(super) fn fail(&mut self, n: usize, what: impl std::fmt::Display) {
        self.history.fail_always(format!("server {}: {what}", n + 1));
    }

    pub(super) fn has_failed(&self) -> bool {
        self.history.violation.is_some()
    }

    pub(super) fn note(&mut self, n: usize, what: &'static str, a: i64, b: i64) {
        self.journal.note(self.now, n, what, a, b);
    }

    pub(super) fn say(&self, n: usize, what: Arguments<'_>) {
        self.journal.say(self.now, n, what);
    }

    /// Adds to the number that two runs of a seed must share.
    pub(super) fn fingerprint(&mut self, number: u64) {
        self.report.fingerprint = (self.report.fingerprint ^ number).wrapping_mul(0x0100_0000_01b3);
    }

    /// Runs events until `goal` is reached, which returns true, or until `end` or a violation. `inject` gets the injector's.
    pub(super) fn run_until(
        &mut self,
        end: i64,
        goal: &dyn Fn(&World) -> bool,
        inject: &mut dyn FnMut(&mut World, Action),
    ) -> bool {
        while !self.has_failed() {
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
            if self.report.events > EVENTS_MAX {
                self.history.fail_always(format!("livelock: more than {EVENTS_MAX} events"));
            }
            self.fingerprint(at as u64 ^ number << 20);
            self.dispatch(event, inject);
            self.check_locks();
        }
        false
    }

    fn dispatch(&mut self, event: Event, inject: &mut dyn FnMut(&mut World, Action)) {
        match event {
            Event::Boot(n) => self.boot(n),
            Event::Task { node, incarnation, task } => {
                if self.nodes[node].incarnation == incarnation {
                    self.run_task(node, task);
                }
            }
            Event::Vote { from, to, incarnations, notification } => {
                self.vote_arrives(from, to, incarnations, *notification)
            }
            Event::Wire { wire, side } => self.messages_arrive(wire, side),
            Event::Client(c) => self.client_acts(c),
            Event::ToClient(connection) => self.client_receives(connection),
            Event::Inject(action) => inject(self, action),
            Event::Heal { from, to } => self.heal(from, to),
            Event::RepairDisk(n) => self.repair_disk(n),
            Event::BreakOneOf(n) => self.break_a_wire(Some(n)),
        }
    }
}
