//! Connects the core to `peers`: sends the core's outputs, and passes received packets and votes to it as inputs. Must
//! not interpret a packet.

use super::step::Effects;
use super::{Driver, State};
use crate::consensus::election::Notification;
use crate::consensus::extension::Extension;
use crate::consensus::zab::{LinkId, Packet, ServerId};
use crate::disk::procedures::{NODES_PER_STEP, SnapshotStream};
use crate::member::{Disconnect, Input, Output, Port, RehearsalOutcome, Transfer};
use crate::server::net::port_moves::PortMoves;
use crate::server::peers::{self, Election, Host, Link, Listener, Loan, Peers, Records};
use crate::server::threads::Group;
use crate::telemetry::metrics;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

/// Bytes of a transfer that are written to the socket at once.
const TRANSFER_BUFFER: usize = 64 << 10;

/// The ports of a member of an ensemble. Dropping this frees them.
pub(super) struct Network {
    pub peers: Arc<Peers>,
    pub election: Election,
    pub listener: Option<Listener>,
    /// The quorum port of a voter that does not lead.
    pub rehearsal_listener: Option<Listener>,
    pub client_ports: PortMoves,
}

impl State {
    pub(super) fn wants_packets(&self) -> bool {
        self.member.wants_packets() && !self.is_replacing_files
    }

    /// Queues the packets of a step, with one hold of each link's lock.
    pub(super) fn send_staged(&mut self, effects: &mut Effects) {
        if let Some(network) = self.network.as_ref().filter(|_| !self.staged.is_empty()) {
            let (logged, bytes_max) = self.member.link_limits();
            network.peers.backlog.allow_spills(logged, bytes_max);
        }

        for (link, packets) in self.staged.drain() {
            effects.flush.extend(self.links.get(&link).filter(|link| link.send(packets)).cloned());
        }
    }

    pub(super) fn queue_for_peers(&mut self, output: Output, effects: &mut Effects) {
        if let Output::Transfer { link, .. } | Output::Close { link, .. } = &output
            && let Some(packets) = self.staged.remove(link)
        {
            effects.flush.extend(self.links.get(link).filter(|link| link.send(packets)).cloned());
        }
        let Some(Network { peers, election, listener, rehearsal_listener, client_ports }) = &mut self.network else {
            return;
        };
        match output {
            Output::Send { link, packet } => self.staged.entry(link).or_default().push(packet),
            Output::Transfer { link, what } => {
                effects.flush.extend(self.links.get(&link).filter(|link| link.transfer(what)).cloned());
            }
            Output::Close { link, why } => effects.close.extend(self.links.remove(&link).map(|link| (link, why))),
            Output::Dial { link, to, port, timeout_ms } => {
                if let Err(error) = peers::dial(peers, link, (to, port), election.source_of(to), timeout_ms) {
                    tracing::error!(%error, "this server cannot continue as a member; stopping");
                    Group::current().fail(error);
                }
            }
            Output::Listen(port) => {
                *listener = None;
                let rehearsed = rehearsal_listener.take_if(|_| port == Some(Port::Quorum));
                rehearsal_listener.take_if(|_| port.is_some() && peers.shares_quorum_port());
                *listener = rehearsed.and_then(Listener::take_over).or_else(|| Some(Listener::open(peers, port?)));
            }
            Output::SendVote { to, notification, extension } => election.send(to, &notification, extension.as_ref()),
            Output::RedialVoters { after_ms } => election.redial(after_ms),
            Output::NoQuorum { seconds } => {
                if let Some(guard) = self.member.guard().filter(|guard| guard.rejects_peers()) {
                    tracing::warn!(seconds, guard = guard.label(), "still LOOKING: a guard keeps this member out");
                } else if let Some(why) = self.member.explain_election(|peer| election.is_connected(peer)) {
                    tracing::warn!(seconds, why, "still LOOKING: no quorum");
                }
            }
            Output::Configuration(configuration) => {
                election.configure(&configuration);
                client_ports.activate(&configuration.active);
            }
            output => unreachable!("{output:?} is not for peers"),
        }
    }
}

impl Driver {
    /// Waits until the core wants packets.
    fn wait_for_core(&self, is_stall: bool) {
        if is_stall { self.stall_until(State::wants_packets) } else { drop(self.wait_until(State::wants_packets)) }
    }
}

impl Host for Driver {
    fn voted(&self, from: ServerId, notification: Notification, extension: Option<Extension>) {
        let vote = Input::Vote { from, notification, extension };
        self.step_locked(self.wait_until(|state| !state.member.is_blocked()), vote);
    }

    fn unreachable(&self, peer: ServerId) {
        self.step_locked(self.wait_until(|state| !state.member.is_blocked()), Input::VoterUnreachable(peer));
    }

    fn rehearsed(&self, outcome: RehearsalOutcome) {
        self.step(Input::Rehearsed(outcome));
    }

    fn cannot_listen(&self, why: String) {
        self.step(Input::ListenFailed(why));
    }

    fn opened(&self, link: &Link) {
        let mut state = self.lock();
        if state.is_stopped {
            return link.close(None);
        }
        state.links.insert(link.id, link.clone());
        self.step_locked(state, Input::PeerOpened(link.id));
    }

    fn received(&self, link: LinkId, packets: Vec<Packet>, is_stall: bool) {
        if !self.step_locked(self.lock(), Input::Packets { link, packets }) {
            self.wait_for_core(is_stall);
        }
    }

    fn borrow(&self, loan: Loan) {
        if self.is_serving() {
            drop(self.loans.try_send(loan));
        }
    }

    fn loan_ended(&self, is_stall: bool) {
        let barrier = self.lock().barrier_for_lender.take();
        if let Some(job) = barrier {
            self.take_over_barrier(job);
        }
        self.wait_for_core(is_stall);
    }

    fn closed(&self, link: LinkId, reason: Disconnect) {
        let mut state = self.lock();
        state.links.remove(&link);
        self.step_locked(state, Input::PeerClosed { link, reason });
    }

    fn record_closing(&self, took: Duration) {
        self.lock().member.readings().record(metrics::SOCKET_CLOSING_TIME, took.as_millis() as i64);
    }

    fn records(&self) -> Records {
        Box::new(self.storage.logged_records())
    }

    fn transfer(&self, link: LinkId, what: Transfer, socket: &mut dyn Write) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(TRANSFER_BUFFER, socket);
        let is_sent = match what {
            Transfer::Queued => true,
            Transfer::Log { member, head, from, to, is_unlimited } => {
                self.storage.send_diff(member, head, (from, to), is_unlimited, |bytes| out.write_all(&bytes))?
            }
            Transfer::Snapshot => {
                let (mut stream, mut part, mut has_more) = (SnapshotStream::default(), Vec::new(), true);
                while has_more {
                    part.clear();
                    has_more = stream.step(&self.tree, NODES_PER_STEP, &mut part);
                    out.write_all(&part)?;
                }
                stream.failure.map_or(Ok(true), Err)?
            }
        };
        out.flush()?;
        self.step(if is_sent { Input::Transferred(link) } else { Input::TransferRefused(link) });
        Ok(())
    }
}
