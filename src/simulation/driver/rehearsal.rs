//! Latent troubles, and the tasks of a rehearsal. A latent trouble leaves open connections and the log alone, so only an
//! election or a rehearsal meets it.

use super::{Death, Process, Task};
use crate::consensus::rehearsal::{DialTimes, Step};
use crate::consensus::zab::ServerId;
use crate::member::{Input, Port, RehearsalOutcome, RehearsalTask};
use crate::simulation::world::World;

/// How long the server tries to bind its quorum port before it tells the core.
const BIND_TIMEOUT_MS: i64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Latent {
    /// New connections to the member's quorum port are dropped.
    Firewall,
    /// Its quorum port cannot be bound.
    TakenPort,
    /// New quorum connections from it and to it fail in the handshake.
    Login,
    /// It cannot write an epoch file.
    ControlFiles,
    /// New connections to its election port are dropped. Only a rehearsal's probes are simulated, so no seed draws it.
    ElectionFirewall,
}

impl Latent {
    pub(crate) const ALL: [Latent; 4] = [Latent::Firewall, Latent::TakenPort, Latent::Login, Latent::ControlFiles];
}

/// A dial of a rehearsal that is under way.
#[derive(Debug)]
pub(crate) struct RehearsalDial {
    round: i64,
    to: usize,
    began_at: i64,
    answered_at: i64,
    deadline: i64,
}

impl World {
    pub(super) fn has_latent(&self, n: usize, trouble: Latent) -> bool {
        self.nodes[n].latent == Some(trouble)
    }

    /// Whether a new connection gets no answer.
    pub(super) fn drops_dial(&self, from: usize, to: usize, port: Port) -> bool {
        let is_filtered = port == Port::Quorum && self.has_latent(to, Latent::Firewall);
        is_filtered || self.cut.contains(&(from, to)) || self.cut.contains(&(to, from))
    }

    pub(super) fn refuses_login(&self, from: usize, to: usize) -> bool {
        self.has_latent(from, Latent::Login) || self.has_latent(to, Latent::Login)
    }

    pub(super) fn listen(&mut self, p: &mut Process, port: Option<Port>) {
        let leads = port == Some(Port::Quorum);
        let is_taken = leads && self.has_latent(p.n, Latent::TakenPort);

        p.is_leader |= leads;
        p.listens_for_rehearsal &= !leads;
        p.listening = port.filter(|_| !is_taken);
        if is_taken {
            self.later(p.n, BIND_TIMEOUT_MS, 0, Task::ListenFailed);
        }
    }

    pub(super) fn start_rehearsal_task(&mut self, p: &mut Process, task: RehearsalTask) {
        match task {
            RehearsalTask::Write { is_thorough } => {
                self.note_rehearsal(p.n);
                let delay_ms = self.disk_delay(p.n);
                self.later(p.n, delay_ms, 0, Task::RehearseWrite { delay_ms, is_thorough });
            }
            RehearsalTask::Listen if self.has_latent(p.n, Latent::TakenPort) => {
                let outcome = RehearsalOutcome::Listening(Err("address in use".into()));
                self.later(p.n, BIND_TIMEOUT_MS, 0, Task::Rehearsed(outcome));
            }
            RehearsalTask::Listen => {
                p.listens_for_rehearsal = true;
                self.later(p.n, 0, 2, Task::Rehearsed(RehearsalOutcome::Listening(Ok(()))));
            }
            RehearsalTask::StopListening => p.listens_for_rehearsal = false,
            RehearsalTask::Probe { round, to, timeout_ms } => {
                let peer = to as usize - 1;
                let is_cut = self.cut.contains(&(p.n, peer)) || self.cut.contains(&(peer, p.n));
                let is_open = !is_cut && !self.has_latent(peer, Latent::ElectionFirewall);

                let answered_at = self.delays.arrival(peer, p.n, self.delays.arrival(p.n, peer, self.now));
                let wait_ms = if is_open { (answered_at - self.now).min(timeout_ms) } else { timeout_ms };
                self.later(p.n, wait_ms, wait_ms + 2, Task::Rehearsed(RehearsalOutcome::Probed { round, to, is_open }));
            }
            RehearsalTask::Dial { round, to, timeout_ms } => {
                let to = to as usize - 1;
                // One round trip opens the connection, and one carries the large packets.
                let mut answered_at = self.now;
                for _ in 0..2 {
                    answered_at = self.delays.arrival(to, p.n, self.delays.arrival(p.n, to, answered_at));
                }

                let wait_ms = (answered_at - self.now).min(timeout_ms);
                let dial =
                    RehearsalDial { round, to, began_at: self.now, answered_at, deadline: self.now + timeout_ms };
                self.later(p.n, wait_ms + 1, wait_ms + 4, Task::RehearseDial(dial));
            }
        }
    }

    pub(super) fn rehearse_write(&mut self, p: &mut Process, delay_ms: i64, is_thorough: bool) {
        let steps = self.nodes[p.n].disk.steps();
        let written = match self.has_latent(p.n, Latent::ControlFiles) {
            true => Err("read-only file system".into()),
            false => self.nodes[p.n].storage.rehearse_election(is_thorough).map_err(|error| error.to_string()),
        };

        let steps_ms = self.steps_ms(p.n, steps);
        let outcome = RehearsalOutcome::Written(written.map(|()| delay_ms + steps_ms));
        self.later(p.n, steps_ms, 0, Task::Rehearsed(outcome));
    }

    pub(super) fn finish_rehearsal_dial(&mut self, p: &mut Process, dial: RehearsalDial) -> Result<(), Death> {
        let RehearsalDial { round, to, began_at, answered_at, deadline } = dial;
        let peer = self.nodes[to].process.as_ref();
        let is_listening = peer.is_some_and(|it| it.listens_for_rehearsal || it.listening == Some(Port::Quorum));
        let is_paused = peer.is_some_and(|it| it.paused_until > self.now);

        let is_unanswered = self.now < answered_at || is_paused || self.drops_dial(p.n, to, Port::Quorum);
        if is_unanswered && self.now < deadline {
            self.later(p.n, (deadline - self.now).min(200), 0, Task::RehearseDial(dial));
            return Ok(());
        }

        let round_trip_ms = (self.now - began_at) / 2;
        let result = if is_unanswered || !is_listening {
            Err((Step::Connect, "no connection".into()))
        } else if self.refuses_login(p.n, to) {
            Err((Step::Authenticate, "login refused".into()))
        } else {
            Ok(DialTimes { connect_ms: round_trip_ms, round_trip_ms })
        };
        self.step(p, Input::Rehearsed(RehearsalOutcome::Dialled { round, to: to as ServerId + 1, result }))
    }
}
