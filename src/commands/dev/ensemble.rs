//! Supervises the member processes: starts, monitors, restarts and stops them.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::member::{self, Member};
use super::plan::{Place, Plan};
use super::report::{Console, Known, State, state, table};
use super::{Args, Refusal};

/// The interval at which the processes are checked for exits.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The delay before an exited member is restarted.
const RESTART_AFTER: Duration = Duration::from_secs(1);
/// The time between SIGTERM and SIGKILL.
const PATIENCE: Duration = Duration::from_secs(10);

enum Event {
    /// The member with this id reports a new role; `None` if it is not serving.
    Role(u8, Option<String>),
    /// A termination signal arrived. The value is the exit code.
    Signal(u8),
}

/// A member's layout, process and last reported role.
struct Slot {
    place: Place,
    process: Option<Member>,
    again_at: Option<Instant>,
    role: Option<String>,
}

/// A running ensemble.
pub struct Ensemble {
    plan: Plan,
    program: PathBuf,
    slots: Vec<Slot>,
    console: Arc<Console>,
    events: Receiver<Event>,
    restart: bool,
    verbose: bool,
    /// The last reported state.
    told: Option<(State, Vec<Known>)>,
    was_whole: bool,
}

impl Ensemble {
    /// Starts all members.
    pub fn start(plan: Plan, args: &Args, console: Console) -> Result<Self, Refusal> {
        let system = |what: &str, error: std::io::Error| Refusal::new(format!("{what}: {error}"));
        let program = std::env::current_exe().map_err(|error| system("cannot locate the oxkeeper binary", error))?;
        let (tell, events) = channel();
        let signals = tell.clone();
        std::thread::spawn(move || {
            while crate::os::signals::wait().is_ok_and(|code| signals.send(Event::Signal(code)).is_ok()) {}
        });
        let slots = plan.members.iter().cloned();
        let slots = slots.map(|place| Slot { place, process: None, again_at: None, role: None }).collect();
        let (restart, verbose) = (args.restart, args.verbose);
        let mut ensemble = Ensemble {
            plan,
            program,
            slots,
            console: Arc::new(console),
            events,
            restart,
            verbose,
            told: None,
            was_whole: false,
        };
        let text = format!("starting {} members in {}", ensemble.slots.len(), ensemble.plan.folder.display());
        ensemble.console.say("starting", &text, &[("directory", json!(ensemble.plan.folder.to_string_lossy()))]);
        for at in 0..ensemble.slots.len() {
            if let Err(error) = ensemble.start_member(at) {
                ensemble.end(0);
                return Err(system("cannot start a member", error));
            }
            let (id, tell) = (ensemble.slots[at].place.id, tell.clone());
            member::watch(ensemble.slots[at].place.port, move |role| tell.send(Event::Role(id, role)).is_ok());
        }
        Ok(ensemble)
    }

    fn start_member(&mut self, at: usize) -> std::io::Result<()> {
        let slot = &mut self.slots[at];
        slot.again_at = None;
        slot.process = Some(Member::start(&self.program, &slot.place, self.verbose, &self.console)?);
        Ok(())
    }

    /// Runs until a signal arrives or all members have exited. Returns the exit code.
    pub fn run(mut self) -> u8 {
        loop {
            match self.events.recv_timeout(LOOK_EVERY) {
                Ok(Event::Signal(code)) => return self.end(code),
                Ok(Event::Role(id, role)) => {
                    if let Some(slot) = self.slots.iter_mut().find(|slot| slot.place.id == id) {
                        slot.role = role;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return self.end(1),
            }
            self.bury();
            self.start_again();
            self.tell();
            if self.slots.iter().all(|slot| slot.process.is_none() && slot.again_at.is_none()) {
                self.console.say("stopped", "all members have exited", &[]);
                return 1;
            }
        }
    }

    /// Reaps the members that have exited, and schedules their restart with `--restart`.
    fn bury(&mut self) {
        for slot in &mut self.slots {
            let Some(status) = slot.process.as_mut().and_then(Member::ended) else { continue };
            slot.process = None;
            slot.role = None;
            let next = match self.restart {
                true => {
                    slot.again_at = Some(Instant::now() + RESTART_AFTER);
                    "restarting it".to_owned()
                }
                false => format!("to restart it: oxkeeper server {}", slot.place.config().display()),
            };
            let text = format!("member {} exited: {}; {next}", slot.place.id, member::how(status));
            self.console.say("exited", &text, &[("member", json!(slot.place.id))]);
        }
    }

    fn start_again(&mut self) {
        for at in 0..self.slots.len() {
            if self.slots[at].again_at.is_some_and(|due| due <= Instant::now()) {
                let id = self.slots[at].place.id;
                if let Err(error) = self.start_member(at) {
                    self.console.say(
                        "error",
                        &format!("cannot restart member {id}: {error}"),
                        &[("member", json!(id))],
                    );
                }
            }
        }
    }

    /// Prints the state of the ensemble if it has changed.
    fn tell(&mut self) {
        let known: Vec<_> = self.slots.iter().map(Slot::known).collect();
        let now = state(&known);
        if self.told.as_ref().is_some_and(|told| *told == (now, known.clone())) {
            return;
        }
        let before = self.told.as_ref().map(|(state, _)| *state);
        let (servers, table) = (self.plan.connection_string(), table(&known));
        let say = |event, text: String| {
            self.console.say(event, &text, &[("servers", json!(servers)), ("members", json!(known))]);
        };
        match now {
            // The order in which the members first come up is of no interest.
            State::Partly | State::Down if !self.was_whole => {}
            State::Whole if !self.was_whole => {
                let data = self.plan.folder.display();
                let hints =
                    format!("Try: oxkeeper cli -server {servers}\nCtrl-C stops the ensemble; its data stays in {data}");
                say("ready", format!("ready: {servers}\n{table}\n{hints}"));
            }
            State::Whole => say("healthy", format!("all members are serving again:\n{table}")),
            State::Partly => say("degraded", format!("serving with a quorum, but not all members are up:\n{table}")),
            State::Down if before != Some(State::Down) => {
                say("unavailable", format!("no leader, not serving clients:\n{table}"));
            }
            State::Down => {}
        }
        self.was_whole |= now == State::Whole;
        self.told = Some((now, known));
    }

    /// Stops all members with SIGTERM. After a second signal or the timeout, kills them.
    fn end(&mut self, code: u8) -> u8 {
        self.console.say("stopping", "stopping the members", &[]);
        self.signal(Signal::TERM);
        let deadline = Instant::now() + PATIENCE;
        let mut killed = false;
        while self.slots.iter().any(|slot| slot.process.is_some()) {
            let again = matches!(self.events.recv_timeout(LOOK_EVERY / 4), Ok(Event::Signal(_)));
            for slot in &mut self.slots {
                let Some(status) = slot.process.as_mut().and_then(Member::ended) else { continue };
                slot.process = None;
                // 143 is the exit code of a clean shutdown after SIGTERM.
                if status.code() != Some(143) {
                    let text = format!("member {} exited: {}", slot.place.id, member::how(status));
                    self.console.say("exited", &text, &[("member", json!(slot.place.id))]);
                }
            }
            if !killed && (again || Instant::now() > deadline) {
                killed = true;
                self.signal(Signal::KILL);
            }
        }
        self.console.say("stopped", "all members have stopped", &[]);
        code
    }

    fn signal(&self, signal: Signal) {
        self.slots.iter().filter_map(|slot| slot.process.as_ref()).for_each(|process| process.signal(signal));
    }
}

impl Slot {
    fn known(&self) -> Known {
        let Place { id, port, votes, .. } = self.place;
        Known { id, port, votes, process: self.process.as_ref().map(Member::id), role: self.role.clone() }
    }
}
