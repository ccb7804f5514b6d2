//! The roles of a member. Each owns its data, so leaving a role drops its queues and timers.
//!
//! ```text
//! Flushing -> Looking -> Leading ----------------> Flushing (or Stopped)
//!                    \-> Connecting -> Learning -/
//! ```

pub(super) mod admission;
pub(super) mod claims;
pub(super) mod consent;
mod containers;
pub(super) mod dial;
mod epochs;
pub(super) mod forward;
pub(super) mod handover;
pub(super) mod heartbeat;
pub(super) mod install;
mod links;
mod observer_master;
pub(super) mod propose;
pub(super) mod sync;

use super::clients::pending::PendingQueue;
use super::clients::session_expiry::SessionExpiry;
use super::clients::sessions::{LearnerSessions, LongerTimeouts};
use super::clients::{Clients, Service};
use super::context::Context;
use super::replica::memory::Rebuild;
use super::{Mode, Now, Settings, SharedTree, earliest};
use crate::consensus::extension::SnapshotHead;
use crate::consensus::moves;
use crate::consensus::zab::{History, Leader, Learner, LinkId, ServerId};
use crate::disk::Epochs;
use crate::reactor::CloseReason;
use crate::state::tree::Tree;
use crate::wire::proto::Zxid;
use crate::wire::proto::session::SessionId;
use admission::{Admission, Window};
use claims::{Claims, Rounds};
use containers::ContainerManager;
use dial::Dial;
use forward::Forwarding;
use heartbeat::LeaderNews;
use std::collections::{BTreeMap, VecDeque};
use sync::LearnerLinks;

pub(super) enum Role {
    Flushing(Flushing),
    Looking(Leaderless, Looking),
    Connecting(Leaderless, Dial),
    /// A standalone server is a leader with a quorum of one.
    Leading(Box<Leading>),
    Learning(Box<Learning>),
    /// A standalone server writes a restored tree. It keeps the previous one in case that fails.
    Restoring(History, Box<Tree>),
    Stopped(History),
}

/// Why a role ends, and how long the next election waits.
pub(super) struct Ending {
    pub why: String,
    pub pause_ms: i64,
}

/// Between two roles: the log is written out, so that the vote names a transaction that is on disk.
pub(super) struct Flushing {
    pub history: History,
    pub next: Next,
    /// When the flush began, or was last reported as slow.
    pub reported_ms: i64,
}

impl Flushing {
    pub(super) fn new(history: History, next: Next, now: Now) -> Self {
        Flushing { history, next, reported_ms: now.ms() }
    }
}

/// What follows a flush.
pub(super) enum Next {
    Election {
        not_before_ms: i64,
    },
    Restore(Box<Tree>),
    /// The log is written out, and the tree is being rebuilt.
    Rebuilt(Box<Rebuild>),
}

/// What a member has from the end of a flush until it leads or learns. The tree holds the whole log,
/// except for [`super::quorum::undecided`] proposals.
pub(super) struct Leaderless {
    pub history: History,
    pub epochs: Epochs,
    pub read_only: ReadOnly,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadOnly {
    Off,
    DueAt(i64),
    On,
}

pub(super) enum Looking {
    Pausing { until_ms: i64 },
    Voting { since_ms: i64, redial_ms: i64, report_ms: i64 },
}

pub(super) struct Leading {
    pub leader: Leader,
    pub phase: Phase,
    pub learners: LearnerLinks,
    /// The earliest time of the next warning about voters that do not follow.
    pub warn_ms: i64,
    /// When this server last told the voters that it leads.
    pub announced_ms: i64,
    /// When the last packet of each voter arrived.
    pub contacts_ms: BTreeMap<ServerId, i64>,
    /// The last zxid of each voter that is kept out for another history. This leader's own zxids may reach it later.
    pub foreign: BTreeMap<ServerId, Zxid>,
    pub claims: Claims,
    pub longer_timeouts: LongerTimeouts,
    pub rounds: Rounds,
    pub admission: Admission,
    /// The `currentEpoch` that this leader writes once it has sent NEWLEADER, and before it serves.
    pub unsaved_epoch: Option<i64>,
    /// If the tree has this session when the leader begins to serve, it ends all sessions.
    pub last_old_session: Option<SessionId>,
    is_standalone: bool,
}

impl Leading {
    pub(super) fn new(leader: Leader, phase: Phase, warn_ms: i64, settings: &Settings, now: Now) -> Box<Leading> {
        let (learners, contacts_ms, foreign, claims, longer_timeouts) = Default::default();
        Box::new(Leading {
            leader,
            phase,
            learners,
            warn_ms,
            announced_ms: now.ms(),
            contacts_ms,
            foreign,
            claims,
            longer_timeouts,
            rounds: Rounds::new(now.ms()),
            admission: Admission::new(Window::new(settings.health, settings.link_bytes_max)),
            unsaved_epoch: None,
            last_old_session: None,
            is_standalone: false,
        })
    }

    pub(super) fn standalone(tree: &Tree, settings: &Settings, now: Now) -> Box<Leading> {
        let phase = Phase::Serving(Cleanup::new(tree, settings, now));
        let mut leading = Leading::new(Leader::alone(0, tree.zxid()), phase, 0, settings, now);
        leading.is_standalone = true;
        leading
    }

    pub(super) fn mode(&self) -> Mode {
        match self.phase {
            Phase::Establishing | Phase::HandingOver | Phase::Yielding { .. } => Mode::Syncing,
            _ if self.is_standalone => Mode::Standalone,
            Phase::Serving(_) | Phase::Draining { .. } => Mode::Leading,
        }
    }

    pub(super) fn service(&self, settings: &Settings) -> Service {
        Service {
            needs_lease: !self.is_standalone,
            has_keeper_writes: settings.prepares_keeper_writes(),
            logs_timeouts: true,
        }
    }

    /// `None` unless this leader accepts writes.
    pub(super) fn cleanup(&mut self) -> Option<&mut Cleanup> {
        let Phase::Serving(cleanup) = &mut self.phase else { return None };
        (!self.admission.window.awaits_quorum()).then_some(cleanup)
    }
}

pub(super) enum Phase {
    /// Discovery and synchronization.
    Establishing,
    Serving(Cleanup),
    /// A reconfiguration has designated another leader. Any further proposal would put this log ahead of that
    /// server's, which could then not accept this one as a follower.
    HandingOver,
    /// A planned hand-over waits until then for the successor to log everything.
    Yielding {
        successor: ServerId,
        until_ms: i64,
    },
    /// A shutdown began at `since_ms`. The log was last seen to be behind at `logging_ms`.
    Draining {
        since_ms: i64,
        logging_ms: i64,
    },
}

/// The sources of a leader's own writes.
pub(super) struct Cleanup {
    pub sessions: SessionExpiry,
    pub containers: ContainerManager,
}

impl Cleanup {
    pub(super) fn new(tree: &Tree, settings: &Settings, now: Now) -> Cleanup {
        Cleanup { sessions: SessionExpiry::new(tree, now), containers: ContainerManager::new(settings, now) }
    }

    fn deadline(&self, history: &History) -> Option<i64> {
        earliest([self.sessions.deadline(history.decided()), Some(self.containers.deadline())])
    }
}

pub(super) struct Learning {
    pub learner: Learner,
    /// The connection to the leader, or to an observer master.
    pub link: LinkId,
    pub dial: Dial,
    pub epochs: Epochs,
    pub stage: Stage,
    pub forwarding: Forwarding,
    pub sessions: LearnerSessions,
    /// The earliest time at which the leader's last packet may have arrived.
    pub contact_ms: i64,
    pub connected_ms: i64,
    /// Both ends of the link have announced the extension.
    pub has_extension: bool,
    /// The leader has announced that it prepares the writes of ClickHouse Keeper.
    pub has_keeper_writes: bool,
    /// The leader has announced that it logs the longer timeout of a resumed session.
    pub leader_logs_timeouts: bool,
    /// The leader has announced that the leader of this epoch named it as its successor.
    pub leader_named_in: Option<i64>,
    /// What the first heartbeat tells such a leader about the held connections.
    pub held_silences: Vec<(SessionId, i64)>,
    /// What the leader has announced about its log of moves, if it keeps one.
    pub leader_moves: Option<moves::Progress>,
    /// What the leader has said about the snapshot that it sends.
    pub snapshot: Option<SnapshotHead>,
    /// When the progress of the sync was last logged.
    pub reported_ms: i64,
    pub news: LeaderNews,
    /// Until when a shutdown waits for the forwarded requests.
    pub drain_until_ms: i64,
    /// The observers of a follower.
    pub learners: LearnerLinks,
    /// The size of each record that is not durable yet, and their sum.
    pub unlogged: VecDeque<(Zxid, usize)>,
    pub unlogged_bytes: usize,
}

impl Learning {
    pub(super) fn new(learner: Learner, link: LinkId, dial: Dial, epochs: Epochs, now: Now) -> Box<Learning> {
        Box::new(Learning {
            learner,
            link,
            dial,
            epochs,
            stage: Stage::Greeting,
            sessions: Default::default(),
            forwarding: Default::default(),
            contact_ms: now.ms(),
            connected_ms: now.ms(),
            has_extension: false,
            has_keeper_writes: false,
            leader_logs_timeouts: false,
            leader_named_in: None,
            held_silences: Vec::new(),
            leader_moves: None,
            snapshot: None,
            reported_ms: now.ms(),
            news: Default::default(),
            drain_until_ms: 0,
            learners: Default::default(),
            unlogged: VecDeque::new(),
            unlogged_bytes: 0,
        })
    }

    pub(super) fn serves(&self) -> bool {
        self.stage == Stage::Serving
    }

    pub(super) fn service(&self) -> Service {
        Service {
            needs_lease: true,
            has_keeper_writes: self.has_keeper_writes,
            logs_timeouts: self.leader_logs_timeouts,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// No packet has arrived yet.
    Greeting,
    Syncing,
    /// A TRUNC or SNAP job is running. The role cannot end before it does.
    ReplacingFiles,
    Serving,
}

impl Role {
    pub(super) fn history(&self) -> &History {
        match self {
            Role::Flushing(Flushing { history, .. }) | Role::Restoring(history, _) | Role::Stopped(history) => history,
            Role::Looking(leaderless, _) | Role::Connecting(leaderless, _) => &leaderless.history,
            Role::Leading(leading) => leading.leader.history(),
            Role::Learning(learning) => learning.learner.history(),
        }
    }

    /// The memory budget has changed.
    pub(super) fn limit_buffers(&mut self, settings: &Settings) {
        let history = match self {
            Role::Flushing(Flushing { history, .. }) | Role::Restoring(history, _) | Role::Stopped(history) => history,
            Role::Looking(leaderless, _) | Role::Connecting(leaderless, _) => &mut leaderless.history,
            Role::Learning(learning) => learning.learner.history_mut(),
            Role::Leading(leading) => {
                leading.admission.window.limit(settings.link_bytes_max);
                leading.leader.history_mut()
            }
        };
        history.limit_bytes(settings.history_bytes_max, settings.lag_bytes_max);
    }

    pub(super) fn into_history(self) -> History {
        match self {
            Role::Flushing(Flushing { history, .. }) | Role::Restoring(history, _) | Role::Stopped(history) => history,
            Role::Looking(leaderless, _) | Role::Connecting(leaderless, _) => leaderless.history,
            Role::Leading(leading) => leading.leader.into_history(),
            Role::Learning(learning) => learning.learner.into_history(),
        }
    }

    /// Moves the role out. The caller puts the next one in its place.
    pub(super) fn take(&mut self) -> Role {
        std::mem::replace(self, Role::Stopped(History::new(Zxid::ZERO, 0)))
    }

    pub(super) fn mode(&self) -> Mode {
        match self {
            Role::Leading(leading) => leading.mode(),
            Role::Learning(learning) if learning.stage != Stage::Serving => Mode::Syncing,
            Role::Learning(learning) if learning.learner.observes() => Mode::Observing,
            Role::Learning(_) => Mode::Following,
            _ if self.read_only() == ReadOnly::On => Mode::ReadOnly,
            _ => Mode::Looking,
        }
    }

    pub(super) fn read_only(&self) -> ReadOnly {
        match self {
            Role::Looking(leaderless, _) | Role::Connecting(leaderless, _) => leaderless.read_only,
            _ => ReadOnly::Off,
        }
    }

    /// The leader that the last election found, if this server `me` still has it.
    pub(super) fn leader(&self, me: ServerId) -> Option<ServerId> {
        match self {
            Role::Connecting(_, dial) => Some(dial.leader),
            Role::Learning(learning) => Some(learning.dial.leader),
            Role::Leading(_) => Some(me),
            _ => None,
        }
    }

    pub(super) fn leading(&self) -> Option<&Leading> {
        if let Role::Leading(leading) = self { Some(leading) } else { None }
    }

    pub(super) fn learning(&self) -> Option<&Learning> {
        if let Role::Learning(learning) = self { Some(learning) } else { None }
    }

    /// The last transaction that is known to be committed.
    pub(super) fn committed(&self) -> Zxid {
        self.learning().map_or(self.history().decided(), |learning| learning.learner.committed())
    }

    /// The requests of this server's clients that wait for a reply.
    pub(super) fn outstanding(&self, pending: &PendingQueue) -> usize {
        let waiting = self.leading().map_or(0, |leading| leading.admission.own_count());
        let forwarded = self.learning().map_or(0, |learning| learning.forwarding.len());
        waiting + forwarded + pending.requesters()
    }

    pub(super) fn wants_packets(&self, settings: &Settings) -> bool {
        let is_behind = self.learning().is_some_and(|learning| {
            learning.unlogged_bytes > settings.unlogged_bytes_max || learning.learner.is_full_until_logged()
        });
        !self.has_file_job() && !is_behind
    }

    /// Disconnects all clients, and drops their requests that wait for admission.
    pub(super) fn disconnect_clients(
        &mut self,
        clients: &mut Clients,
        reason: CloseReason,
        cx: &mut Context<impl SharedTree>,
    ) {
        if let Role::Leading(leading) = self {
            leading.admission.take_own();
        }
        clients.disconnect_all(reason, cx);
    }

    pub(super) fn learners(&mut self) -> Option<&mut LearnerLinks> {
        match self {
            Role::Leading(leading) => Some(&mut leading.learners),
            Role::Learning(learning) => Some(&mut learning.learners),
            _ => None,
        }
    }

    /// Whether the files and the tree are being replaced.
    pub(super) fn has_file_job(&self) -> bool {
        match self {
            Role::Learning(learning) => learning.stage == Stage::ReplacingFiles,
            Role::Flushing(flushing) => matches!(flushing.next, Next::Restore(_) | Next::Rebuilt(_)),
            Role::Restoring(..) => true,
            _ => false,
        }
    }

    /// The role's next timer.
    pub(super) fn deadline(&self) -> Option<i64> {
        let read_only = if let ReadOnly::DueAt(at_ms) = self.read_only() { Some(at_ms) } else { None };
        match self {
            Role::Looking(_, Looking::Pausing { until_ms: at_ms } | Looking::Voting { redial_ms: at_ms, .. }) => {
                earliest([read_only, Some(*at_ms)])
            }
            Role::Connecting(_, dial) => earliest([read_only, dial.deadline()]),
            Role::Leading(leading) => {
                let cleanup = match &leading.phase {
                    _ if leading.admission.window.awaits_quorum() => None,
                    Phase::Serving(cleanup) => cleanup.deadline(leading.leader.history()),
                    _ => None,
                };
                earliest([cleanup, leading.learners.deadline()])
            }
            Role::Learning(learning) => learning.learners.deadline(),
            Role::Flushing(_) | Role::Restoring(..) | Role::Stopped(_) => None,
        }
    }
}
