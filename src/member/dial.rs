//! How a learner connects: to whom, how often, and when it gives up (`Learner.connectToLeader`,
//! `Observer.findLearnerMaster`).

use super::role::{Leaderless, Learning, ReadOnly, Role, Stage};
use super::{Disconnect, Output, Port, SharedTree, Step};
use crate::consensus::zab::{Learner, LinkId, ServerId};
use rand::seq::SliceRandom;
use std::collections::VecDeque;

/// The maximum number of attempts to connect to the leader.
const ATTEMPTS_MAX: u32 = 25;
/// The pause between attempts grows to at least this, even if `leaderConnectDelayDuringRetryMs` is less.
const STEADY_PAUSE_MIN_MS: i64 = 10;
/// How long an observer tries the followers, which may still be synchronizing. After that it learns from the leader.
/// A pending reconfiguration may make the leader wait for this observer, so it is at most half of `initLimit`.
const OBSERVER_MASTERS_TIMEOUT_MS: i64 = 2_000;
/// How long a leader is dialled again after connections that were accepted and then closed before its first packet.
/// A proxy in front of a port that is not open yet does that, where a direct connection would be refused.
const CLOSED_REDIAL_TIMEOUT_MS: i64 = 2_000;
/// After a leader was unreachable for long, the next election waits until the other members have noticed that too.
/// Their votes would otherwise lead this server back to it.
const UNREACHABLE_PAUSE_MS: i64 = 1_000;
/// Dialled links are numbered from here, apart from the accepted ones.
const FIRST_DIALLED_LINK: LinkId = 1 << 63;

/// The attempts to reach one elected leader.
pub(super) struct Dial {
    pub leader: ServerId,
    /// When the election ended, or an observer gave up on the observer masters.
    began_ms: i64,
    /// The connections that were accepted and then closed before the first packet.
    closed_early: u32,
    target: Target,
    attempt: Attempt,
}

enum Target {
    /// The voters in random order, again and again. The leader is among them, and refuses.
    ObserverMasters {
        voters: Vec<ServerId>,
        failures: usize,
        until_ms: i64,
    },
    Leader {
        since_ms: i64,
        failures: u32,
    },
}

#[derive(Clone, Copy)]
enum Attempt {
    DueAt(i64),
    Outstanding(LinkId, ServerId),
}

impl Dial {
    pub fn deadline(&self) -> Option<i64> {
        if let Attempt::DueAt(at_ms) = self.attempt { Some(at_ms) } else { None }
    }

    pub fn elapsed_ms(&self, now_ms: i64) -> i64 {
        now_ms - self.began_ms
    }

    pub fn is_waiting_for(&self, link: LinkId) -> bool {
        matches!(self.attempt, Attempt::Outstanding(dialled, _) if dialled == link)
    }
}

/// The pause after this many failed attempts. It doubles from 1 ms, because a follower usually finishes the election a moment
/// before its leader opens the port, and clients wait meanwhile.
fn pause_ms(failures: u32, redial_ms: i64) -> i64 {
    2i64.saturating_pow(failures - 1).min(redial_ms.max(STEADY_PAUSE_MIN_MS))
}

/// Whether this server dialled a link, rather than accepted it.
pub(super) fn is_dialled(link: LinkId) -> bool {
    link >= FIRST_DIALLED_LINK
}

impl<S: SharedTree> Step<'_, S> {
    /// Another server was elected.
    pub(super) fn follow(&mut self, leaderless: Leaderless, leader: ServerId) {
        let began_ms = self.now.ms();
        let (target, attempt) = self.first_target(began_ms);
        self.member.role = Role::Connecting(leaderless, Dial { leader, began_ms, closed_early: 0, target, attempt });
        self.dial_if_due();
    }

    fn first_target(&mut self, at_ms: i64) -> (Target, Attempt) {
        let quorum = self.member.quorum();
        let uses_masters = quorum.membership.observes() && !std::mem::take(&mut quorum.skips_observer_masters);
        let mut voters = Vec::from_iter(quorum.membership.active().voters().map(|voter| voter.id));
        if !uses_masters || !self.member.settings.observer_masters {
            return self.leader_as_target(at_ms);
        }
        voters.shuffle(&mut self.member.random);
        let until_ms = at_ms + OBSERVER_MASTERS_TIMEOUT_MS.min(self.member.settings.times.init_ms / 2);
        (Target::ObserverMasters { voters, failures: 0, until_ms }, Attempt::DueAt(at_ms))
    }

    fn leader_as_target(&mut self, mut at_ms: i64) -> (Target, Attempt) {
        if self.member.quorum().membership.observes() {
            at_ms += self.member.observer_delay_ms(self.member.settings.observer_reconnect_delay_ms);
        }
        (Target::Leader { since_ms: at_ms, failures: 0 }, Attempt::DueAt(at_ms))
    }

    fn dial(&mut self) -> &mut Dial {
        let Role::Connecting(_, dial) = &mut self.member.role else { unreachable!("this server is not connecting") };
        dial
    }

    pub(super) fn dial_if_due(&mut self) {
        let (now_ms, connect_ms) = (self.now.ms(), self.member.settings.connect_timeout_ms);
        let Role::Connecting(_, dial) = &self.member.role else { return };
        if dial.deadline().is_none_or(|at_ms| now_ms < at_ms) {
            return;
        }
        let (to, port, timeout_ms) = match &dial.target {
            Target::ObserverMasters { voters, failures, .. } => {
                (voters[failures % voters.len()], Port::ObserverMaster, connect_ms / voters.len() as i64)
            }
            Target::Leader { since_ms, .. } => (dial.leader, Port::Quorum, since_ms + connect_ms - now_ms),
        };
        let quorum = self.member.quorum();
        quorum.dials += 1;
        let link = FIRST_DIALLED_LINK + quorum.dials;
        self.dial().attempt = Attempt::Outstanding(link, to);
        self.emit(Output::Dial { link, to, port, timeout_ms: timeout_ms.max(1) });
    }

    /// The outstanding attempt has failed.
    pub(super) fn dial_failed(&mut self, reason: Disconnect) {
        match reason {
            Disconnect::Unreachable(error) => self.unreachable(&error),
            // Behind a proxy, that is how the port of a follower that does not serve refuses a connection.
            Disconnect::ClosedByPeer if matches!(self.dial().target, Target::ObserverMasters { .. }) => {
                self.unreachable("it closed the connection");
            }
            Disconnect::ClosedByPeer => self.closed_early(),
            Disconnect::Failed(error) => self.end_role(format!("the handshake on its quorum port failed: {error}")),
        }
    }

    fn unreachable(&mut self, error: &str) {
        let now_ms = self.now.ms();
        let (connect_ms, redial_ms) = (self.member.settings.connect_timeout_ms, self.member.settings.redial_delay_ms);
        let observes = self.member.quorum().membership.observes();
        let dial = self.dial();
        match &mut dial.target {
            Target::ObserverMasters { voters, failures, until_ms } => {
                *failures += 1;
                let has_tried_all = *failures % voters.len() == 0;
                dial.attempt = Attempt::DueAt(if has_tried_all { now_ms + redial_ms } else { now_ms });
                // Apache ZooKeeper's observer does not go to the leader when it can reach no follower.
                if has_tried_all && now_ms >= *until_ms {
                    let (target, attempt) = self.leader_as_target(now_ms);
                    (self.dial().target, self.dial().attempt, self.dial().began_ms) = (target, attempt, now_ms);
                }
            }
            Target::Leader { since_ms, failures } => {
                *failures += 1;
                let pause_ms = pause_ms(*failures, redial_ms);
                let elapsed_ms = now_ms - *since_ms;
                // A port that accepted a connection a moment ago and refuses one now belongs to a leader that stepped down.
                let was_open = dial.closed_early > 0 && !observes;
                if !was_open && *failures < ATTEMPTS_MAX && elapsed_ms + pause_ms < connect_ms {
                    dial.attempt = Attempt::DueAt(now_ms + pause_ms);
                } else {
                    let leader = dial.leader;
                    let why = format!("cannot connect to the leader's quorum port {}: {error}", self.ports_of(leader));
                    self.avoid_failed_leader(!was_open);
                    self.end_role_and_pause(why, if elapsed_ms >= connect_ms / 2 { UNREACHABLE_PAUSE_MS } else { 0 });
                }
            }
        }
    }

    fn ports_of(&mut self, id: ServerId) -> String {
        let membership = &self.member.quorum().membership;
        let member = membership.active().members.get(&id).or(membership.last_seen().members.get(&id));
        let addresses = member.into_iter().flat_map(|member| &member.addresses);
        Vec::from_iter(addresses.map(|at| format!("{}:{}", at.host.as_str(), at.quorum_port))).join("|")
    }

    fn closed_early(&mut self) {
        let (now_ms, redial_ms) = (self.now.ms(), self.member.settings.redial_delay_ms);
        let dial = self.dial();
        if now_ms - dial.began_ms >= CLOSED_REDIAL_TIMEOUT_MS {
            return self.end_role(
                "the connection to its quorum port was accepted and then closed: the leader is not listening behind a \
                 proxy, or it rejects this server (see its log)",
            );
        }
        dial.closed_early += 1;
        let pause_ms = pause_ms(dial.closed_early, redial_ms);
        let (target, attempt) = self.leader_as_target(now_ms + pause_ms);
        (self.dial().target, self.dial().attempt) = (target, attempt);
    }

    /// The outstanding attempt has succeeded: discovery begins.
    pub(super) fn connected(&mut self) {
        let Role::Connecting(leaderless, dial) = self.member.role.take() else { unreachable!("nothing was dialled") };
        let Attempt::Outstanding(link, master) = dial.attempt else { unreachable!("nothing was dialled") };
        let Leaderless { history, epochs, read_only } = leaderless;
        self.leave_read_only(read_only);
        let (times, mut out) = (self.member.settings.times, Vec::new());
        let quorum = self.member.quorum();
        quorum.learner_master = master;
        let (observes, version) = (quorum.membership.observes(), quorum.membership.active().version);
        let mut learner = Learner::new(quorum.me, observes, version, history, epochs, times, self.now.ms(), &mut out);
        // After an interrupted SNAP sync, the tree may reflect transactions that the observer master has not received.
        // A DIFF from it could leave the tree inconsistent, so request a snapshot.
        let is_observer_master = matches!(dial.target, Target::ObserverMasters { .. });
        if self.member.quorum().wants_snapshot || is_observer_master && self.member.is_partial {
            learner.want_copy();
        }
        self.member.digests.begin_role();
        if is_observer_master {
            tracing::info!(master, "connected to a follower's observerMasterPort");
        }
        self.member.role = Role::Learning(Box::new(Learning {
            learner,
            link,
            dial,
            epochs,
            stage: Stage::Greeting,
            sessions: Default::default(),
            forwarding: Default::default(),
            contact_ms: self.now.ms(),
            connected_ms: self.now.ms(),
            has_extension: false,
            has_keeper_writes: false,
            news: Default::default(),
            drain_until_ms: 0,
            learners: Default::default(),
            unlogged: VecDeque::new(),
            unlogged_bytes: 0,
        }));
        self.member.metrics.sync_begins(self.now);
        self.publish_status();
        self.perform(out);
    }

    /// The connection to the leader has ended. Before its first packet, that counts as a failed attempt.
    pub(super) fn leader_closed(&mut self, reason: Disconnect) {
        if self.member.role.as_learner().stage != Stage::Greeting {
            return match reason {
                Disconnect::ClosedByPeer => self.end_role("it closed the connection"),
                Disconnect::Unreachable(error) | Disconnect::Failed(error) => self.end_role(error),
            };
        }
        self.close_links();
        let Role::Learning(learning) = self.member.role.take() else { unreachable!("checked above") };
        let Learning { learner, epochs, dial, .. } = *learning;
        let leaderless = Leaderless { history: learner.into_history(), epochs, read_only: ReadOnly::Off };
        self.member.role = Role::Connecting(leaderless, dial);
        self.publish_status();
        self.dial_failed(reason);
    }
}
