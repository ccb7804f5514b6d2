//! What a change of the configuration means for this member. Each change is saved by a barrier job, so it is on disk
//! before any peer learns of it.

use super::role::{Phase, Role};
use super::{Configuration, Job, Member, MembershipChange, Output, SharedTree, Step};
use crate::config::Ensemble;
use crate::consensus::election;
use crate::consensus::membership::{Activated, Consequence, Membership, parse};
use crate::consensus::zab::{self, ServerId};
use crate::state::engine::Configurations;
use crate::state::tree::Tree;
use crate::wire::proto::{Zxid, path};

/// The voters, as the election counts them.
pub(super) fn voters(membership: &Membership<()>) -> election::Membership {
    election::Membership::new(membership.active().clone(), Some(membership.last_seen()))
}

/// Writes the active configuration into a tree that was loaded or received. A configuration that the log holds and
/// that is not committed yet stays, for elections and for learners that get a snapshot.
pub(super) fn put_configuration(membership: &Membership<()>, tree: &mut Tree, wall_ms: i64) {
    if !tree.get(path::CONFIG).is_some_and(|node| membership.awaits(node.stat.mzxid)) {
        tree.set_config(&membership.active().to_string(), membership.active().version, wall_ms);
    }
}

impl Member {
    /// The active and the proposed configuration; `None` on a standalone server.
    pub fn configuration(&self) -> Option<Configuration> {
        let membership = &self.quorum.as_ref()?.membership;
        let proposed = membership.is_pending().then(|| membership.last_seen().clone());
        Some(Configuration { active: membership.active().clone(), proposed })
    }

    /// Gives a leader's engine the configurations against which it validates a reconfig.
    fn share_configurations(&mut self) {
        let (standalone, multi_address) = (self.settings.standalone_enabled, self.settings.multi_address);
        let quorum = self.quorum();
        let (active, last_seen) = (quorum.membership.active().clone(), quorum.membership.last_seen().clone());
        let synced = [quorum.me].into();
        self.engine.configurations = Some(Configurations { active, last_seen, synced, standalone, multi_address });
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// A leader begins to serve.
    pub(super) fn allow_reconfiguration(&mut self, epoch: i64) {
        self.member.share_configurations();
        let version = self.member.quorum().membership.active().version;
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

    /// On a leader: the configuration that the transaction `zxid` proposes, if it is a reconfig.
    pub(super) fn prepared_configuration(&mut self, zxid: Zxid) -> Option<zab::Membership> {
        let Configurations { active, last_seen: next, .. } = self.member.engine.configurations.as_ref()?;
        // After a restore that kept the configuration files, an ordinary write can get the active version as its zxid.
        if next.version != zxid.0 || next.version == active.version {
            return None;
        }
        // Parsed from its text, so that the leader holds exactly what its learners will.
        self.configuration_proposed(next.to_string().as_bytes());
        Some(self.member.quorum().membership.proposed())
    }

    pub(super) fn configuration_proposed(&mut self, text: &[u8]) {
        match parse(text) {
            _ if !self.member.engine.rules().reconfig => {}
            Ok(next) => self.propose_configuration(next),
            Err(flaw) => tracing::error!(%flaw, "cannot parse the proposed configuration; ignoring it"),
        }
        let (Role::Learning(learning), Some(quorum)) = (&self.member.role, &mut self.member.quorum) else { return };
        if learning.learner.observes() && !quorum.membership.observes() {
            quorum.successor = Some(learning.dial.leader);
            let is_listed = quorum.membership.last_seen().members.contains_key(&quorum.me);
            self.end_role(match is_listed {
                true => "a reconfiguration makes this observer a voter; reconnecting as a follower",
                false => "a reconfiguration removes this server",
            });
        } else if quorum.membership.votes() && learning.epochs.accepted > learning.learner.epoch() {
            // As a voter it must acknowledge nothing in this epoch. When it reconnects, the leader begins a later one.
            self.end_role("a reconfiguration makes this server a voter, and it has accepted a later epoch");
        }
    }

    pub(super) fn propose_configuration(&mut self, next: Ensemble) {
        let membership = &mut self.member.quorum().membership;
        let before = membership.last_seen().version;
        if membership.note_proposed(&next) {
            let has_changed = membership.last_seen().version != before;
            self.emit(Output::Job(Job::SaveMembership(Box::new(MembershipChange::Propose(next)))));
            if has_changed {
                self.announce_configuration();
            }
        }
    }

    /// Before an election: withdraws a proposed configuration that the log does not hold.
    pub(super) fn forget_lost_configuration(&mut self) {
        let last = self.member.role.history().last();
        let membership = &self.member.quorum().membership;
        let in_tree = |tree: &Tree| membership.after_loss(last.0, tree.get(path::CONFIG).and_then(|node| node.data()));
        if let Some(next) = self.shared.read(in_tree) {
            self.propose_configuration(next);
        }
    }

    /// A committed configuration may end the role. The next one begins without an election if the leader has
    /// `designated` its successor.
    pub(super) fn configuration_committed(&mut self, text: &[u8], designated: Option<ServerId>) {
        let next = match parse(text) {
            Ok(next) => next,
            Err(flaw) => {
                return tracing::error!(%flaw, "cannot parse the committed configuration; this server keeps its previous one");
            }
        };
        let me = self.member.quorum().me;
        let leader = self.member.role.leader(me).expect("only a leader commits");
        match self.activate_configuration(next, leader).consequence(leader == me, leader, designated) {
            Consequence::Nothing => return,
            Consequence::EndsBehindLearners => {
                self.hold_clients();
                self.member.role.as_leader().phase = Phase::HandingOver;
                self.publish_status();
            }
            Consequence::Ends => self.end_role("a reconfiguration changed this server's role or its leader"),
        }
        self.member.quorum().successor = designated;
    }

    pub(super) fn activate_configuration(&mut self, next: Ensemble, leader: ServerId) -> Activated {
        let activated = self.member.quorum().membership.note_activated(&next, leader);
        if let Some(activated) = &activated {
            tracing::info!(
                version = format_args!("{:x}", next.version),
                members_changed = activated.differs,
                "new configuration is active"
            );
            self.emit(Output::Job(Job::SaveMembership(Box::new(MembershipChange::Activate(next)))));
            self.announce_configuration();
        }
        // The node shows a configuration that came with an epoch, a NEWLEADER packet or a vote, not only with a transaction.
        let (active, wall_ms) = (self.member.quorum().membership.active(), self.now.wall_ms);
        self.shared.write(|tree| {
            if tree.get(path::CONFIG).is_some_and(|node| node.stat.mzxid < active.version) {
                tree.set_config(&active.to_string(), active.version, wall_ms);
            }
        });
        if self.member.engine.configurations.is_some() {
            self.member.share_configurations();
        }
        self.publish_status();
        activated.unwrap_or(Activated::NOTHING)
    }

    fn announce_configuration(&mut self) {
        let configuration = self.member.configuration().expect("only an ensemble is reconfigured");
        self.emit(Output::Configuration(Box::new(configuration)));
        let voters = voters(&self.member.quorum().membership);
        self.restart_election(voters);
    }
}
