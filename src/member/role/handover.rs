//! A planned change of the leader. It takes no more writes, waits until its successor has logged all transactions, and
//! then votes for that server in an ordinary election. Apache ZooKeeper's members follow that vote too.

use super::{Leading, Phase, Role};
use crate::consensus::successor::{Candidates, Follower};
use crate::consensus::zab::{ServerId, Voters};
use crate::member::clients::pending::PendingQueue;
use crate::member::context::Context;
use crate::member::quorum::Quorum;
use crate::member::{Member, Settings, SharedTree};
use crate::wire::proto::Zxid;

impl Member {
    /// The followers among which this leader can choose. Fails if it cannot hand over now, or not to the `wanted` one.
    pub(crate) fn candidates(&self, wanted: Option<ServerId>) -> Result<Candidates, String> {
        let quorum = self.quorum.as_ref().ok_or("a standalone server has no leader to move")?;
        quorum.candidates(&self.role, wanted, &self.settings)
    }

    pub(crate) fn preferred_leaders(&self) -> Vec<ServerId> {
        self.settings.preference.voters.clone()
    }
}

impl Quorum {
    /// See [`Member::candidates`].
    pub(in crate::member) fn candidates(
        &self,
        role: &Role,
        wanted: Option<ServerId>,
        settings: &Settings,
    ) -> Result<Candidates, String> {
        let Some(leading) = role.leading().filter(|leading| matches!(leading.phase, Phase::Serving(_))) else {
            return Err(match role.leader(self.me).filter(|leader| *leader != self.me) {
                Some(leader) => format!("this server is not the leader; send the command to server.{leader}"),
                None => "the leader is changing; try again".into(),
            });
        };
        if leading.leader.reconfigures() {
            return Err("a reconfiguration is in progress; try again".into());
        }

        let voters = Voters::of(self.membership.active());
        let followers = leading.leader.voting_followers().map(|(acked, id)| self.describe_follower(leading, id, acked));
        let followers = Vec::from_iter(followers);

        match wanted {
            Some(id) if id == self.me => Err(format!("server.{id} is the leader already")),
            Some(id) if !voters.contains(id) => Err(format!("server.{id} is not a voter")),
            Some(id) if voters.weight(id) == 0 => Err(format!("server.{id} has weight 0")),
            Some(id) if followers.iter().all(|follower| follower.id != id) => {
                Err(format!("server.{id} is not following this leader; start it, or wait for its sync"))
            }
            _ => {
                let preferred = settings.preference.voters.clone();
                Ok(Candidates { voters, leader: self.me, followers, preferred, deposed: None })
            }
        }
    }

    fn describe_follower(&self, leading: &Leading, id: ServerId, acked: Zxid) -> Follower {
        let mut heartbeats = leading.claims.heartbeats().filter(|(link, ..)| leading.voter_on(*link) == Some(id));

        Follower {
            id,
            has_other_data: heartbeats.any(|(_, heartbeat, _)| heartbeat.has_other_data),
            is_healthy: !self.vitals.is_sick(id),
            lag: u64::try_from(leading.leader.history().last().0 - acked.0).unwrap_or(0),
        }
    }

    /// The operator asks for a hand-over. Returns the successor, if there is one.
    pub(in crate::member) fn accept_move(
        &self,
        role: &Role,
        wanted: Option<ServerId>,
        settings: &Settings,
    ) -> Option<ServerId> {
        let successor = self.candidates(role, wanted, settings).ok()?.choose(wanted, None).ok()?.successor;
        tracing::info!(successor, "handing over the leadership on request");
        Some(successor)
    }
}

impl Phase {
    pub(in crate::member) fn yielding(successor: ServerId, cx: &Context<impl SharedTree>) -> Phase {
        Phase::Yielding { successor, until_ms: cx.now.ms() + cx.settings.times.tick_ms }
    }
}

impl Leading {
    /// Whether this leader must hand over to itself. Logs the reason.
    pub(in crate::member) fn needs_new_epoch(&self, settings: &Settings) -> bool {
        let is_exhausted = self.leader.history().last().counter() > settings.epoch_zxids_max;
        let is_due = is_exhausted && matches!(self.phase, Phase::Serving(_));

        if is_due {
            tracing::info!("the zxid counter of this epoch is nearly exhausted; starting a new epoch");
        }
        is_due
    }

    /// Ends the role once the successor has everything. If it takes more than a tick, the election decides freely.
    pub(in crate::member) fn yield_if_due(
        &self,
        pending: &PendingQueue,
        quorum: &mut Quorum,
        cx: &mut Context<impl SharedTree>,
    ) {
        let Phase::Yielding { successor, until_ms } = self.phase else { return };
        let last = self.leader.history().last();
        let has_all = |(logged, id)| id == successor && (logged >= last || last.counter() == 0);

        if pending.is_empty() && (successor == quorum.me || self.leader.voting_followers().any(has_all)) {
            quorum.election.nominate(successor);
            cx.end_role(format!("server.{successor} is to lead the next epoch"));
        } else if cx.now.ms() >= until_ms {
            cx.end_role(format!("server.{successor} has not caught up within a tick"));
        }
    }
}
