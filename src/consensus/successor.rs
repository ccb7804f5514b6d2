//! The one ranking of a leader's successors (PLACE-3). An automatic hand-over, `oxkeeper move-leader` and the admin command
//! each gather the [`Candidates`], and ask here. Must not decide whether a hand-over is wanted.

use super::rehearsal::{Failure, Rehearsal};
use super::zab::{ServerId, Voters};
use std::cmp::Reverse;

/// Round trips that differ by less count as equal.
const NOISE_MS: i64 = 10;

/// A voter that follows the leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Follower {
    pub id: ServerId,
    /// Its digest is known to differ from the leader's.
    pub has_other_data: bool,
    pub is_healthy: bool,
    /// The transactions by which it trails the leader.
    pub lag: u64,
}

/// The voters that work together now.
#[derive(Clone)]
pub(crate) struct Candidates {
    pub voters: Voters,
    pub leader: ServerId,
    pub followers: Vec<Follower>,
    /// `failover.preferredLeaders`.
    pub preferred: Vec<ServerId>,
    /// Set if the hand-over undoes an early election: the leader that had fallen silent, and may do so again.
    pub deposed: Option<ServerId>,
}

/// A hand-over that a quorum can follow.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub successor: ServerId,
    /// The voters that cannot, each with the reason.
    pub left_behind: Vec<(ServerId, String)>,
}

/// The fields are in the order of their weight, and the least rank is the best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_sick: bool,
    left_behind: usize,
    is_unrehearsed: bool,
    place_in_list: usize,
    is_far: bool,
    is_deposed: bool,
    distance: i64,
    lag: u64,
    id: Reverse<ServerId>,
}

impl Candidates {
    /// The followers that may be chosen without their id, the best one first.
    pub(crate) fn ranking(&self, rehearsal: Option<&Rehearsal>) -> Vec<ServerId> {
        let may_lead = |follower: &&Follower| self.voters.weight(follower.id) > 0 && !follower.has_other_data;
        let mut followers = Vec::from_iter(self.followers.iter().filter(may_lead));

        let round_trip_ms = |id| self.quorum_round_trip_ms(id, rehearsal?);
        let nearest_ms = followers.iter().filter_map(|follower| round_trip_ms(follower.id)).min().unwrap_or(0);

        followers.sort_by_cached_key(|&&Follower { id, is_healthy, lag, .. }| Rank {
            is_sick: !is_healthy,
            left_behind: self.try_move(id, rehearsal).map_or(usize::MAX, |planned| planned.left_behind.len()),
            is_unrehearsed: rehearsal.is_none_or(|rehearsal| !rehearsal.parts.contains_key(&id)),
            place_in_list: self.preferred.iter().position(|listed| *listed == id).unwrap_or(usize::MAX),
            is_far: round_trip_ms(id).is_none_or(|ms| is_much_slower(ms, nearest_ms)),
            is_deposed: self.deposed == Some(id),
            distance: round_trip_ms(id).map_or(i64::MAX, |ms| ms / NOISE_MS),
            lag,
            id: Reverse(id),
        });
        followers.into_iter().map(|follower| follower.id).collect()
    }

    /// The `wanted` follower, or else the best one that can take over. The error is the obstacle of the best one.
    pub(crate) fn choose(&self, wanted: Option<ServerId>, rehearsal: Option<&Rehearsal>) -> Result<Move, String> {
        let ranking = match wanted {
            Some(id) => vec![id],
            None => self.ranking(rehearsal),
        };

        let mut first_obstacle = None;
        for id in ranking {
            match self.try_move(id, rehearsal) {
                Ok(planned) => return Ok(planned),
                Err(why) => _ = first_obstacle.get_or_insert(format!("server.{id} cannot take over, because {why}")),
            }
        }
        Err(first_obstacle.unwrap_or_else(|| self.explain_empty_ranking()))
    }

    fn explain_empty_ranking(&self) -> String {
        match self.followers.iter().find(|follower| follower.has_other_data && self.voters.weight(follower.id) > 0) {
            Some(Follower { id, .. }) => format!(
                "no follower is known to have the leader's data, and the digest of server.{id} differs; repair it, or \
                 name its id if you accept its data"
            ),
            None => "no other voter is following the leader".into(),
        }
    }

    /// Who would follow this successor. Without a rehearsal, no obstacle is known.
    fn try_move(&self, successor: ServerId, rehearsal: Option<&Rehearsal>) -> Result<Move, String> {
        let Some(rehearsal) = rehearsal else { return Ok(Move { successor, left_behind: Vec::new() }) };
        rehearsal.led_by(successor, &[]).map_err(|failure| failure.explain())?;

        let mut following = Vec::new();
        let mut left_behind = Vec::new();
        for voter in self.followers.iter().map(|follower| follower.id).chain([self.leader]) {
            match self.obstacle(rehearsal, voter, successor) {
                Some(failure) => left_behind.push((voter, failure.explain())),
                None => following.push(voter),
            }
        }

        match left_behind.first() {
            Some((_, why)) if !self.voters.is_quorum(|id| following.contains(&id)) => Err(why.clone()),
            _ => Ok(Move { successor, left_behind }),
        }
    }

    /// Why this voter could not follow the successor.
    fn obstacle(&self, rehearsal: &Rehearsal, voter: ServerId, successor: ServerId) -> Option<Failure> {
        if voter == successor {
            return None;
        }
        if !rehearsal.unable.contains(&voter) {
            return rehearsal.led_by(successor, &[voter]).err();
        }

        // Only the leader's dial shows what a follower that cannot rehearse would meet.
        rehearsal.latent_failures().find(|it| it.member == self.leader && it.peer == Some(successor)).cloned()
    }

    /// The time in which a quorum would answer this leader.
    pub(crate) fn quorum_round_trip_ms(&self, leader: ServerId, rehearsal: &Rehearsal) -> Option<i64> {
        let dialled = |from, to| Some(rehearsal.parts.get(&from)?.dials.get(&to)?.round_trip_ms);
        // A busy host lengthens single round trips, and never shortens one.
        let round_trip =
            |id| if id == leader { Some(0) } else { dialled(id, leader).into_iter().chain(dialled(leader, id)).min() };

        let is_enough = |limit_ms: &i64| self.voters.is_quorum(|id| round_trip(id).is_some_and(|ms| ms <= *limit_ms));
        self.voters.ids().filter_map(round_trip).filter(is_enough).min()
    }
}

/// A round trip is much slower if it takes at least twice as long, after the noise is taken off.
pub(crate) fn is_much_slower(round_trip_ms: i64, than_ms: i64) -> bool {
    round_trip_ms >= than_ms.saturating_mul(2).saturating_add(NOISE_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::rehearsal::{DialTimes, Part};

    type Change = fn(&mut Candidates, &mut Rehearsal);

    /// Server 1 leads two equal followers, and all have passed the rehearsal.
    fn three() -> (Candidates, Rehearsal) {
        let followers = [2, 3].map(|id| Follower { id, has_other_data: false, is_healthy: true, lag: 0 }).into();
        let voters = Voters::majority(1..=3);
        let candidates = Candidates { voters, leader: 1, followers, preferred: Vec::new(), deposed: None };

        let dials = |id| (1..=3).filter(|to| *to != id).map(|to| (to, DialTimes::default())).collect();
        let parts = (1..=3).map(|id| (id, Part { write_ms: Some(1), dials: dials(id) })).collect();
        (candidates, Rehearsal { parts, ..Rehearsal::default() })
    }

    fn set_distance(rehearsal: &mut Rehearsal, member: ServerId, ms: i64) {
        for (from, part) in &mut rehearsal.parts {
            for (to, dial) in &mut part.dials {
                if [*from, *to].contains(&member) {
                    dial.round_trip_ms = ms;
                }
            }
        }
    }

    fn successor_after(changes: &[Change]) -> ServerId {
        let (mut candidates, mut rehearsal) = three();
        for change in changes {
            change(&mut candidates, &mut rehearsal);
        }
        candidates.choose(None, Some(&rehearsal)).unwrap().successor
    }

    #[test]
    fn place_3_each_criterion_outweighs_all_later_ones() {
        // Each row overturns the choice of the rows above it.
        let rows: [(Change, ServerId); 7] = [
            (|_, _| {}, 3),
            (|it, _| it.followers[1].lag = 1, 2),
            (|_, rehearsal| set_distance(rehearsal, 2, 40), 3),
            (|it, _| it.preferred = vec![1, 2, 3], 2),
            (
                |_, rehearsal| {
                    rehearsal.parts.remove(&2);
                    rehearsal.unable = vec![2];
                },
                3,
            ),
            (|it, _| it.followers[1].is_healthy = false, 2),
            (|it, _| it.followers[0].has_other_data = true, 3),
        ];

        let changes = rows.map(|(change, _)| change);
        for (row, (_, expected)) in rows.iter().enumerate() {
            assert_eq!(successor_after(&changes[..=row]), *expected, "row {row}");
        }
    }

    #[test]
    fn place_3_the_noise_of_a_local_network_is_no_distance() {
        assert_eq!(successor_after(&[|_, rehearsal| set_distance(rehearsal, 3, 4)]), 3);
    }

    #[test]
    fn place_3_a_deposed_leader_yields_only_to_a_voter_that_is_as_near() {
        let depose: Change = |it, _| it.deposed = Some(3);

        assert_eq!(successor_after(&[depose]), 2);
        assert_eq!(successor_after(&[depose, |_, rehearsal| set_distance(rehearsal, 2, 40)]), 3);
    }

    #[test]
    fn place_3_a_voter_with_other_data_is_chosen_only_by_its_id() {
        let (mut candidates, _) = three();
        candidates.followers.truncate(1);
        candidates.followers[0].has_other_data = true;

        assert!(candidates.choose(None, None).unwrap_err().contains("the digest of server.2 differs"));
        assert_eq!(candidates.choose(Some(2), None).unwrap().successor, 2);
    }
}
