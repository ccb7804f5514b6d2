//! Lets a unit test script whole members. A story takes the place of the injector and of the workload. The driver and the
//! checkers are those of the seeds, and a violation fails the step in which it occurs.
//!
//! This file has the steps of time and of members, and `clients` has those of clients. `plan` is the ensemble, and `tests`
//! has the stories. Each step prints itself among the events and the members' logs, which `cargo test` shows on failure.

mod clients;
mod durable_steps;
mod early_commits;
mod elections;
mod moves;
mod placement;
mod plan;
mod power_cuts;
mod reconfig;
mod recoveries;
mod rehearsals;
mod round_trips;
mod successors;
mod tests;

use super::coverage::Fault;
use super::driver::{Death, Process};
use super::inject::copies;
use super::inject::damage::{self, Damage};
use super::phases::RECOVERY_MS;
use super::plan::Plan;
use super::world::World;
use super::{Options, evaluate};
use crate::member::Mode;
use crate::wire::proto::Zxid;
use rand::SeedableRng;
use rand::rngs::StdRng;
use std::fmt::{Arguments, Debug, Formatter};
use std::panic::Location;
use tracing::subscriber::DefaultGuard;

/// If this environment variable is set, the trace also has every packet and reply.
const DETAILS_VARIABLE: &str = "STORY_DETAILS";
/// It decides only the latencies and the order of simultaneous tasks.
const SEED: u64 = 0;

/// A member, by its index in `World::nodes`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Server(usize);

impl Debug for Server {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        write!(f, "server {}", self.0 + 1)
    }
}

struct Story {
    world: World,
    /// Sends the members' logs to the test's output.
    _logs: DefaultGuard,
}

/// Time.
impl Story {
    /// Starts three voters. Returns when they serve, with their leader and its followers in the order of their ids.
    #[track_caller]
    fn begin() -> (Story, Server, [Server; 2]) {
        Story::begin_with(plan::three_voters())
    }

    /// Like [`Story::begin`], for a variant of that plan. Observers come after the voters.
    #[track_caller]
    fn begin_with(plan: Plan) -> (Story, Server, [Server; 2]) {
        Story::begin_with_any_voters(plan).with_roles()
    }

    fn with_roles(self) -> (Story, Server, [Server; 2]) {
        let leader = self.world.history.newest_leader();
        let followers = Vec::from_iter((0..self.world.plan.voters).filter(|n| *n != leader).map(Server));
        (self, Server(leader), followers.try_into().expect("there are three voters"))
    }

    #[track_caller]
    fn begin_with_any_voters(plan: Plan) -> Story {
        Story::begin_apart(plan, 0)
    }

    /// Every message between two members takes this much longer. With 0, the plan's own distances stay.
    #[track_caller]
    fn begin_apart(plan: Plan, one_way_ms: i64) -> Story {
        let logs = tracing_subscriber::fmt().without_time().with_target(false).with_ansi(false).with_test_writer();
        let details_until = if std::env::var_os(DETAILS_VARIABLE).is_some() { i64::MAX } else { 0 };
        let options =
            Options { verbose: true, details_between: Some((0, details_until)), traced: true, ..Options::default() };

        let mut world = World::new(plan, StdRng::seed_from_u64(SEED), options);
        // This turns off the driver's own hazards, such as a power cut during a sync.
        world.is_calm = true;
        if one_way_ms > 0 {
            world.delays.set_all_distances(one_way_ms);
        }

        let mut story = Story { world, _logs: tracing::subscriber::set_default(logs.finish()) };
        story.wait_until("all members serve", |story| story.world.serves());
        story
    }

    /// Ends all faults, and makes a seed's last checks: every member's tree and files must hold the committed history, and
    /// the trace must conform to Zab's model.
    #[track_caller]
    fn end(mut self) {
        self.heal();
        (0..self.world.nodes.len()).for_each(|n| self.world.switch_on(n));
        self.wait_until("all members have applied what is committed", |story| story.world.is_settled());

        self.world.check().compare_all();
        if let Err(why) = evaluate(self.world.checker.trace()) {
            self.world.history.fail_always(format!("model: {why}"));
        }
        self.fail_on_violation();
    }

    #[track_caller]
    fn wait(&mut self, ms: i64) {
        self.tell(format_args!("wait for {ms} ms"));
        self.advance(ms);
    }

    /// Returns in the first millisecond in which `holds` is true. Fails if that takes longer than a recovery may.
    #[track_caller]
    fn wait_until(&mut self, what: &str, holds: impl Fn(&Story) -> bool) {
        assert!(self.reaches(what, holds), "waited in vain until {what}");
    }

    #[track_caller]
    fn reaches(&mut self, what: &str, holds: impl Fn(&Story) -> bool) -> bool {
        self.tell(format_args!("wait until {what}"));
        let deadline = self.world.now + RECOVERY_MS;

        while !holds(self) && self.world.now < deadline {
            self.advance(1);
        }
        holds(self)
    }

    #[track_caller]
    fn advance(&mut self, ms: i64) {
        self.world.run_until(self.world.now + ms, &|_| false, &mut |_, _| unreachable!("a story has no injector"));
        self.fail_on_violation();
    }

    #[track_caller]
    fn fail_on_violation(&self) {
        if let Some(violation) = &self.world.history.violation {
            panic!("{violation}");
        }
    }

    /// Adds a step to the trace, with its line in the story.
    #[track_caller]
    fn tell(&self, step: Arguments<'_>) {
        let line = Location::caller().line();
        self.world.journal.announce(self.world.now, format_args!("STORY line {line}: {step}"));
    }
}

/// What happens to members. These steps take no time.
impl Story {
    /// Kills the process. Its files keep all that it has written, and it stays down until [`Story::start`].
    #[track_caller]
    fn stop(&mut self, server: Server) {
        self.tell(format_args!("stop {server:?}"));
        self.world.switch_off(server.0, Death::Kill);
    }

    /// Cuts the power. What it has not fsynced may be lost, and its peers may see no connection close.
    #[track_caller]
    fn crash(&mut self, server: Server) {
        self.tell(format_args!("crash {server:?}"));
        self.world.switch_off(server.0, Death::PowerCut);
    }

    #[track_caller]
    fn start(&mut self, server: Server) {
        self.tell(format_args!("start {server:?}"));
        assert!(self.world.nodes[server.0].is_off, "{server:?} is not stopped");
        self.world.switch_on(server.0);
    }

    /// Empties the data directories of a stopped member.
    #[track_caller]
    fn wipe(&mut self, server: Server) {
        self.tell(format_args!("wipe {server:?}"));
        assert!(self.world.nodes[server.0].is_off, "{server:?} is not stopped");
        copies::wipe(&mut self.world, server.0, copies::VOLUMES, Fault::Wipe);
    }

    /// Removes one file from the member's data directories.
    #[track_caller]
    fn remove_file(&mut self, server: Server, name: &str) {
        self.tell(format_args!("remove {name} of {server:?}"));
        let path = damage::named(&self.world, server.0, name).expect("a story removes only existing files");
        damage::damage(&mut self.world, server.0, &path, Damage::Removal);
    }

    /// Gives `/private` other data in the member's tree, and starts a snapshot of that tree.
    #[track_caller]
    fn save_wrong_tree(&mut self, server: Server) {
        self.tell(format_args!("corrupt the tree of {server:?}, and start a snapshot"));
        let mut p = self.world.nodes[server.0].process.take().expect("only a running member has a tree");
        self.world.misapply(&p);
        self.world.start_snapshot(&mut p, false);
        self.world.nodes[server.0].process = Some(p);
    }

    /// Freezes the process for the next `ms`.
    #[track_caller]
    fn pause(&mut self, server: Server, ms: i64) {
        self.tell(format_args!("pause {server:?} for {ms} ms"));
        self.world.pause(server.0, self.world.now + ms);
    }

    /// Nothing passes between this member and the others until [`Story::heal`]. Its clients still reach it.
    #[track_caller]
    fn cut_off(&mut self, server: Server) {
        self.cut_off_together(&[server]);
    }

    /// Like [`Story::cut_off`], but these members still reach each other.
    #[track_caller]
    fn cut_off_together(&mut self, servers: &[Server]) {
        self.tell(format_args!("cut off {servers:?}"));
        for other in (0..self.world.nodes.len()).filter(|n| !servers.contains(&Server(*n))) {
            for server in servers {
                self.world.partition(server.0, other, i64::MAX);
                self.world.partition(other, server.0, i64::MAX);
            }
        }
    }

    #[track_caller]
    fn heal(&mut self) {
        self.tell(format_args!("heal the network"));
        self.world.heal_partitions();
    }
}

/// What members have.
impl Story {
    fn process(&self, server: Server) -> Option<&Process> {
        self.world.nodes[server.0].process.as_deref()
    }

    /// The role in which the member serves clients, if it does.
    fn role(&self, server: Server) -> Option<Mode> {
        self.world.nodes[server.0].steady().map(|p| p.status.mode)
    }

    /// Waits until all these members serve in the newest epoch under one of them, and returns that leader.
    #[track_caller]
    fn elect(&mut self, servers: &[Server]) -> Server {
        let leader = |story: &Story| Server(story.world.history.newest_leader());
        let serves = |story: &Story, server: &Server| {
            story.world.nodes[server.0].steady().is_some_and(|p| p.epoch() == story.world.history.newest_epoch())
        };

        let all_serve = self.reaches(&format!("{servers:?} serve under one of them"), |story| {
            servers.contains(&leader(story)) && servers.iter().all(|server| serves(story, server))
        });
        assert!(all_serve, "H5: {servers:?} find no leader");
        leader(self)
    }

    /// The data of a znode in the member's tree, whether or not it serves.
    #[track_caller]
    fn data(&self, server: Server, path: &str) -> Option<String> {
        let tree = self.process(server).expect("only a running member has a tree").tree();
        tree.get(path).map(|node| text(node.data()))
    }

    /// The last transaction that is durable in the member's log.
    fn last_logged(&self, server: Server) -> Zxid {
        let (_, durable) = self.world.checker.files(server.0).rank();
        durable
    }
}

fn text(data: Option<&[u8]>) -> String {
    String::from_utf8_lossy(data.unwrap_or_default()).into_owned()
}
