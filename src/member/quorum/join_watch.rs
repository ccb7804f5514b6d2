//! Decides when a member gives up an elected leader that falls silent before it has answered the first heartbeat (SICK-6).
//! From then on, [`super::failover`] does. Must not depend on `Member`; [`crate::member::step::supervision`] supplies the facts.
//!
//! Progress says nothing here, because a leader with a slow disk or a large tree may need all of `initLimit`. Its reports on
//! the election port go on meanwhile. A leader that has never reported, such as Apache ZooKeeper, gets `initLimit`.
//!
//! A member leaves only if a quorum misses those reports. Otherwise only its own election link may be broken, or no other
//! leader could be elected.

use super::voter_reports::VoterReports;
use crate::consensus::zab::{ServerId, Voters};
use crate::member::Now;
use crate::member::settings::HealthTimes;

/// The timeout doubles up to this many times.
const DOUBLINGS_MAX: u32 = 10;

/// What a member knows while it dials its leader, synchronizes with it, or awaits its first answer.
pub(in crate::member) struct Facts {
    pub leader: ServerId,
    /// The last packet on the quorum link, or when this member began to read again.
    pub heard_ms: i64,
    /// The leader timeout.
    pub timeout_ms: i64,
    pub voters: Voters,
}

pub(in crate::member) struct JoinWatch {
    me: ServerId,
    times: HealthTimes,
    /// The leaders that this member has given up since it last served. Each gives the next one twice the time, so that
    /// overloaded hosts get a leader too.
    given_up: u32,
}

impl JoinWatch {
    pub(crate) fn new(me: ServerId, times: HealthTimes) -> Self {
        JoinWatch { me, times, given_up: 0 }
    }

    pub(crate) fn begin_serving(&mut self) {
        self.given_up = 0;
    }

    /// Runs with each heartbeat and each report. Returns the length of the silence if the member gives the leader up.
    pub(crate) fn tick(&mut self, facts: &Facts, reports: &VoterReports, now: Now) -> Option<i64> {
        let silence_ms = now.silence_ms(reports.heard_ms(facts.leader)?.max(facts.heard_ms));
        let timeout_ms = facts.timeout_ms.max(self.times.unit_ms) << self.given_up.min(DOUBLINGS_MAX);
        if silence_ms < reports.interval_ms() + timeout_ms {
            return None;
        }

        let misses_leader = |voter| voter == self.me || reports.misses(voter, facts.leader, now.ms());
        if !facts.voters.is_quorum(|voter| voter != facts.leader && misses_leader(voter)) {
            return None;
        }

        self.given_up += 1;
        Some(silence_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::extension::{Extension, Field, VoterReport};

    const TIMES: HealthTimes = HealthTimes { heartbeat_ms: 200, leader_timeout_ms: 1_000, unit_ms: 1_000 };

    fn report(receives: &[ServerId]) -> Extension {
        Extension(vec![Field::Voter(VoterReport { receives: receives.into(), ..VoterReport::default() })])
    }

    /// When server 1 gives up server 3, whose last report came at the time 0. Server 2 keeps reporting whom it receives.
    fn gives_up_at(watch: &mut JoinWatch, second_receives: &[ServerId], heard_ms: i64) -> Option<i64> {
        let facts = Facts { leader: 3, heard_ms, timeout_ms: 1_000, voters: Voters::majority(1..=3) };
        let mut reports = VoterReports::new(TIMES);
        reports.note(1, 3, Some(&report(&[])), 0);

        (0..20_000).step_by(100).find(|&ms| {
            reports.note(1, 2, Some(&report(second_receives)), ms);
            let now = Now { us: ms * 1_000, wall_ms: 0, read_until_ms: ms, stalled_ms: 0 };
            watch.tick(&facts, &reports, now).is_some()
        })
    }

    #[test]
    fn sick_6_each_leader_that_is_given_up_doubles_the_time_of_the_next() {
        let mut watch = JoinWatch::new(1, TIMES);
        assert_eq!([(); 3].map(|()| gives_up_at(&mut watch, &[1], 0)), [1_500, 2_500, 4_500].map(Some));

        watch.begin_serving();
        assert_eq!(gives_up_at(&mut watch, &[1], 0), Some(1_500));
    }

    #[test]
    fn sick_6_a_leader_that_another_voter_or_the_quorum_link_shows_alive_is_kept() {
        assert_eq!(gives_up_at(&mut JoinWatch::new(1, TIMES), &[1, 3], 0), None);
        assert_eq!(gives_up_at(&mut JoinWatch::new(1, TIMES), &[1], 5_000), Some(6_500));
    }
}
