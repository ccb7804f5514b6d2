//! What a leader and a learner do if the learner knows a later epoch than the leader proposes.
//! Must not decide whose data counts: the arbiter does.

use super::{Leading, Learning};
use crate::consensus::election::Election;
use crate::consensus::zab::{self, LinkId, ServerId};
use crate::disk::Epochs;
use crate::member::context::Context;
use crate::member::quorum::Quorum;
use crate::member::{Fatal, Now, Output, SharedTree};
use crate::wire::proto::Zxid;

impl Leading {
    /// The leader steps down for a voter that has accepted a later epoch, unless its vote shows another history.
    pub(in crate::member) fn voter_has_later_epoch(
        &mut self,
        link: LinkId,
        member: ServerId,
        accepted: i64,
        election: &Election,
        now: Now,
    ) -> Vec<zab::Output> {
        let Leading { leader, foreign, .. } = self;
        let rank = leader.rank_of(link).or(election.own_vote_of(member).map(|vote| (vote.epoch, vote.zxid)));
        // A voter that has decided to stay out votes with -1, and still has that history.
        let is_known = |last: Zxid| foreign.get(&member).is_some_and(|known| last == *known || last == Zxid(-1));

        let mut out = Vec::new();
        match rank {
            Some((_, last)) if is_known(last) => leader.send_leader_info(link, now.ms(), &mut out),
            Some((epoch, last)) if leader.epoch() < Some(epoch) || leader.never_proposed(last) => {
                foreign.insert(member, last);
                leader.reject_foreign_voter(link, now.ms(), &mut out);
            }
            _ => leader.outrun(link, accepted, None, now.ms(), &mut out),
        }
        out
    }
}

impl Learning {
    /// Checks the epoch of LEADERINFO, and ends the role if it is too old.
    pub(in crate::member) fn check_epoch(
        &mut self,
        epoch: i64,
        quorum: &mut Quorum,
        cx: &mut Context<impl SharedTree>,
    ) {
        let Epochs { accepted, current } = self.epochs;
        // Without a pause, this server would be back at once.
        let pause_ms = cx.settings.check_interval_ms;
        quorum.dialler.wants_snapshot = false;

        if epoch < current {
            // The leader may not know yet that it was replaced. If such leaders persist, a quorum has committed a
            // different history, which it would lose if this server won an election.
            let has_lasted = quorum.note_stale_leader(epoch, cx);
            if has_lasted && cx.settings.self_healing {
                quorum.check_leader(cx, |arbiter| Err(arbiter.refuse_older_epoch(current, epoch)));
            } else if has_lasted {
                cx.emit(Output::Fatal(Fatal::ForeignData { own_epoch: current, leader_epoch: epoch }));
            }

            let why = format!("the leader's epoch {epoch} is older than this server's current epoch {current}");
            return cx.end_role_and_pause(why, pause_ms);
        }

        if epoch < accepted {
            // A leader begins a later epoch for a voter that has accepted one, but not for an observer or a server outside
            // the membership. So in the end these follow it anyway. Their `acceptedEpoch` stays, in case they vote again.
            let may_join = cx.settings.self_healing && !quorum.membership.votes();
            if !may_join || !quorum.note_stale_leader(epoch, cx) {
                return cx.end_role_and_pause(zab::Rejection::StaleLeader { epoch, accepted }.to_string(), pause_ms);
            }
            self.learner.lower_accepted_epoch(epoch);
        }

        quorum.stale_leaders_since_ms = None;
    }
}

impl Quorum {
    /// Returns whether leaders with too old an epoch have persisted for `syncLimit`.
    fn note_stale_leader(&mut self, epoch: i64, cx: &Context<impl SharedTree>) -> bool {
        // An epoch that the votes do not name yet is not established, and has no data.
        if self.election.vote().epoch != epoch {
            return false;
        }

        let since_ms = *self.stale_leaders_since_ms.get_or_insert(cx.now.ms());
        cx.now.ms() - since_ms >= cx.settings.times.sync_ms
    }
}
