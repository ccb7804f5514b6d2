//! A planned change of the leader. It takes no more writes, waits until its successor has logged all transactions, and
//! then votes for that server in an ordinary election. Apache ZooKeeper's members follow that vote too.

use super::role::{Phase, Role};
use super::{Member, SharedTree, Step};
use crate::consensus::zab::ServerId;

impl Member {
    /// The follower to which this leader can hand over: the `wanted` one, or the one that has logged most.
    pub fn successor(&self, wanted: Option<ServerId>) -> Result<ServerId, String> {
        let quorum = self.quorum.as_ref().ok_or("a standalone server has no leader to move")?;
        let leading = self.role.leading().filter(|leading| matches!(leading.phase, Phase::Serving(_)));
        let Some(leading) = leading else {
            return Err(match self.elected().filter(|leader| *leader != quorum.me) {
                Some(leader) => format!("this server is not the leader; send the command to server.{leader}"),
                None => "the leader is changing; try again".into(),
            });
        };
        if leading.leader.reconfigures() {
            return Err("a reconfiguration is in progress; try again".into());
        }
        let mut followers =
            leading.leader.voting_followers().filter(|(_, id)| quorum.election.membership().may_lead(*id));
        match wanted {
            Some(id) if id == quorum.me => Err(format!("server.{id} is the leader already")),
            Some(id) if !quorum.election.membership().is_voter(id) => Err(format!("server.{id} is not a voter")),
            Some(id) if !quorum.election.membership().may_lead(id) => Err(format!("server.{id} has weight 0")),
            Some(id) if followers.any(|(_, other)| other == id) => Ok(id),
            Some(id) => Err(format!("server.{id} is not following this leader; start it, or wait for its sync")),
            None => followers.max().map(|(_, id)| id).ok_or("no other voter is following this leader".into()),
        }
    }
}

impl<S: SharedTree> Step<'_, S> {
    /// The operator asks for it. Nothing happens if [`Member::successor`] refuses.
    pub(super) fn move_leader(&mut self, wanted: Option<ServerId>) {
        if let Ok(successor) = self.member.successor(wanted) {
            tracing::info!(successor, "handing over the leadership on request");
            self.hand_over(successor);
        }
    }

    pub(super) fn renew_epoch_if_due(&mut self) {
        let Some(leading) = self.member.role.leading() else { return };
        if matches!(leading.phase, Phase::Serving(_))
            && leading.leader.history().last().counter() > self.member.settings.epoch_zxids_max
        {
            tracing::info!("the zxid counter of this epoch is nearly exhausted; starting a new epoch");
            let me = self.member.quorum().me;
            self.hand_over(me);
        }
    }

    fn hand_over(&mut self, successor: ServerId) {
        self.hold_clients();
        let until_ms = self.now.ms() + self.member.settings.times.tick_ms;
        self.member.role.as_leader().phase = Phase::Yielding { successor, until_ms };
        self.publish_status();
    }

    /// Ends the role once the successor has everything. If it takes more than a tick, the election decides freely.
    pub(super) fn yield_if_due(&mut self) {
        let (Role::Leading(leading), Some(quorum)) = (&self.member.role, &mut self.member.quorum) else { return };
        let Phase::Yielding { successor, until_ms } = leading.phase else { return };
        let last = leading.leader.history().last();
        let has_all = |(logged, id)| id == successor && (logged >= last || last.counter() == 0);
        if self.member.pending.is_empty() && (successor == quorum.me || leading.leader.voting_followers().any(has_all))
        {
            quorum.election.nominate(successor);
            self.end_role(format!("server.{successor} is to lead the next epoch"));
        } else if self.now.ms() >= until_ms {
            self.end_role(format!("server.{successor} has not caught up within a tick"));
        }
    }
}
