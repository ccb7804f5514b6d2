//! Decides when a voter *stands back*: it takes part in an election, but is no candidate. Must not depend on `Member`;
//! [`crate::member::step::election`] supplies the facts. `docs/contributing/leader-changes.md` argues why it is safe.
//!
//! Among equal logs the highest id wins, even if it cannot serve. So a server that has won the last election, and did
//! not get to serve, lets another voter win, the *substitute*. The other running voters must be an intact quorum.
//!
//! A vote for itself is also how a server keeps the others from electing an older log. So it stands back only while the
//! substitute's log is at least as new, and while no running voter would help an older log to a quorum after losing its
//! own. It still adopts no vote for an older log. It stands back for one election, and for a limited time.

use crate::consensus::election::{Membership, Notification, PeerState};
use crate::consensus::extension::Extension;
use crate::consensus::summary::{Standing, Summary};
use crate::consensus::zab::ServerId;
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use std::collections::BTreeMap;

/// The current epoch and the last zxid, by which logs are ordered.
pub(in crate::member) type Log = (i64, Zxid);

pub(in crate::member) struct Facts<'a> {
    /// `None` if this member's data is special in any way, for example chosen by `recover`.
    pub log: Option<Log>,
    pub voters: &'a Membership,
    /// Whether this member may vote for a server.
    pub supports: &'a dyn Fn(ServerId) -> bool,
}

/// What a voter's votes have said about its data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Data {
    /// It has not voted since it last served.
    #[default]
    Unknown,
    Intact(Log),
    /// It may have lost transactions, and self-healing keeps it from counting.
    Guarded,
    /// It may have lost transactions, and would count. A Java server with an empty directory does.
    Unguarded,
}

impl Data {
    fn of(summary: &Summary) -> Data {
        let is_intact = summary.standing == Standing::Intact && summary.choice.is_none() && summary.rank.0 > 0;
        if is_intact { Data::Intact(summary.rank) } else { Data::Guarded }
    }
}

#[derive(Default)]
struct Voter {
    heard_ms: i64,
    data: Data,
    /// While it is LOOKING: the log of its candidate. It offers nothing newer, whatever it has.
    offer: Option<Log>,
    /// Set if it has won the last election in vain: whether it stands back.
    did_not_serve: Option<bool>,
}

pub(in crate::member) struct Candidacy {
    unit_ms: i64,
    /// The longest time for which a follower tries to join its leader.
    join_ms: i64,
    /// This member has won the last election in vain.
    did_not_serve: bool,
    /// When this member began to vote.
    since_ms: i64,
    voters: BTreeMap<ServerId, Voter>,
    /// Another voter stood back in the last election.
    has_lacked_candidate: bool,
}

impl Candidacy {
    pub(crate) fn new(unit_ms: i64, join_ms: i64) -> Self {
        let voters = BTreeMap::new();
        Candidacy { unit_ms, join_ms, did_not_serve: false, since_ms: 0, voters, has_lacked_candidate: false }
    }

    /// The logs of the other voters move on from here.
    pub(crate) fn begin_serving(&mut self) {
        self.voters.clear();
    }

    pub(crate) fn end_role(&mut self, has_won_in_vain: bool) {
        self.did_not_serve = has_won_in_vain;
    }

    pub(crate) fn begin_voting(&mut self, now_ms: i64) {
        self.since_ms = now_ms;
    }

    pub(crate) fn end_election(&mut self) {
        self.did_not_serve = false;
        self.has_lacked_candidate = self.voters.values().any(|voter| voter.did_not_serve == Some(true));
    }

    /// Whether a winner that did not serve stood back in the last election, which therefore was not unanimous.
    pub(crate) fn has_lacked_candidate(&self) -> bool {
        self.has_lacked_candidate
    }

    pub(crate) fn did_not_serve(&self) -> bool {
        self.did_not_serve
    }

    /// A vote or a report of another voter has arrived.
    pub(crate) fn hear(
        &mut self,
        from: ServerId,
        notification: &Notification,
        extension: Option<&Extension>,
        now_ms: i64,
    ) {
        let voter = self.voters.entry(from).or_default();
        voter.heard_ms = now_ms;

        if let Some(report) = extension.and_then(Extension::voter_report) {
            if report.serving_epoch > 0 {
                *voter = Voter { heard_ms: now_ms, ..Voter::default() };
            }
            return;
        }

        let Notification { state, vote, .. } = *notification;
        let log = (vote.epoch, vote.zxid);
        voter.offer = (state == PeerState::Looking).then_some(log);
        voter.did_not_serve = extension.and_then(Extension::did_not_serve);

        voter.data = match extension.and_then(Extension::summary) {
            Some(summary) => Data::of(summary),
            None if state != PeerState::Looking || vote.stands_back() => voter.data,
            None if vote.leader == from && vote.epoch > 0 && vote.zxid >= Zxid::ZERO => Data::Intact(log),
            None if vote.leader == from || voter.data == Data::Unknown => Data::Unguarded,
            None => voter.data,
        };
    }

    /// The voter may return with other data.
    pub(crate) fn voter_unreachable(&mut self, voter: ServerId) {
        self.voters.remove(&voter);
    }

    /// Runs while this member votes. Returns the voter for which it stands back, if it does.
    pub(crate) fn review(&mut self, facts: &Facts<'_>, now_ms: i64) -> Option<ServerId> {
        // Java and older followers notice only when their own time is up that this server does not lead.
        if now_ms - self.since_ms >= self.join_ms + self.silence_max_ms() {
            self.did_not_serve = false;
        }

        if self.did_not_serve { self.substitute(facts, now_ms) } else { None }
    }

    /// A running voter reports, or answers a vote, at least three times within this time.
    fn silence_max_ms(&self) -> i64 {
        self.unit_ms * 3 / 2
    }

    /// A LOOKING Java server does not answer a vote of its own round.
    fn is_running(&self, voter: &Voter, now_ms: i64) -> bool {
        now_ms - voter.heard_ms < self.silence_max_ms() || (voter.offer.is_some() && voter.heard_ms >= self.since_ms)
    }

    fn substitute(&self, facts: &Facts<'_>, now_ms: i64) -> Option<ServerId> {
        let own = facts.log?;
        let is_unguarded = |voter: &Voter| voter.data == Data::Unguarded && self.is_running(voter, now_ms);
        if self.voters.values().any(is_unguarded) && !mutant::is(Mutant::StandsBackBesideEmptyVoter) {
            return None;
        }

        // The voters of the last election get the time to answer. A Java server that had adopted a first vote for this
        // server would miss its withdrawal.
        let may_answer = now_ms - self.since_ms < self.silence_max_ms();
        let running = |id| self.voters.get(&id).filter(|voter| may_answer || self.is_running(voter, now_ms));
        let is_intact = |id| running(id).is_some_and(|voter| matches!(voter.data, Data::Intact(_)));
        if !facts.voters.is_quorum(is_intact) {
            return None;
        }

        let is_as_new = |log: Log| log >= own || mutant::is(Mutant::StandsBackForOlderLog);
        let fits = |voter: &Voter| {
            matches!(voter.data, Data::Intact(log) if is_as_new(log)) && voter.offer.is_none_or(is_as_new)
        };

        let candidates = facts.voters.voters_now().filter(|id| facts.voters.may_lead(*id) && (facts.supports)(*id));
        candidates.filter(|id| running(*id).is_some_and(|voter| voter.did_not_serve.is_none() && fits(voter))).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::election::Vote;
    use crate::consensus::extension::Field;

    const OWN: Log = (2, Zxid(7));
    const OLDER: Log = (2, Zxid(6));
    const EMPTY: Log = (0, Zxid::ZERO);
    const JOIN_MS: i64 = 20_000;

    /// Server 5 of five voters, which begins to vote at the time 0.
    struct Five(Candidacy);

    impl Five {
        fn hear(&mut self, from: ServerId, state: PeerState, log: Log, fields: Option<Vec<Field>>, now_ms: i64) {
            let leader = if state == PeerState::Looking { from } else { 5 };
            let notification = Notification::new(state, Vote { leader, zxid: log.1, round: 1, epoch: log.0 }, "");
            self.0.hear(from, &notification, fields.map(Extension).as_ref(), now_ms);
        }

        /// Java servers from 1 on vote for themselves.
        fn with_java(mut self, logs: &[Log]) -> Five {
            logs.iter().zip(1..).for_each(|(log, id)| self.hear(id, PeerState::Looking, *log, None, 0));
            self
        }

        fn with_summary(mut self, id: ServerId, summary: Summary) -> Five {
            self.hear(id, PeerState::Looking, summary.rank, Some(vec![Field::Summary(summary.into())]), 0);
            self
        }

        fn review_with(&mut self, log: Option<Log>, supports: bool, now_ms: i64) -> Option<ServerId> {
            let lines = String::from_iter((1..=5).map(|id| format!("server.{id}=a:1:2\n")));
            let voters = Membership::parse(lines.as_bytes()).unwrap();
            self.0.review(&Facts { log, voters: &voters, supports: &|_| supports }, now_ms)
        }

        fn review(&mut self, now_ms: i64) -> Option<ServerId> {
            self.review_with(Some(OWN), true, now_ms)
        }
    }

    fn loser() -> Five {
        let mut candidacy = Candidacy::new(1_000, JOIN_MS);
        candidacy.end_role(true);
        Five(candidacy)
    }

    #[test]
    fn h8_a_winner_stands_back_only_for_an_intact_quorum_with_its_log() {
        let rows: [(&[Log], _); 6] = [
            (&[OWN, OLDER, OLDER], Some(1)),
            (&[OLDER, (3, Zxid(1)), OLDER, OLDER], Some(2)),
            (&[OWN, OWN], None),
            (&[OLDER, OLDER, OLDER, OLDER], None),
            (&[OWN, OWN, EMPTY], None),
            (&[OWN, OWN, OWN, EMPTY], None),
        ];
        for (logs, expected) in rows {
            assert_eq!(loser().with_java(logs).review(0), expected, "{logs:?}");
        }
    }

    #[test]
    fn h8_a_voter_that_guards_itself_neither_counts_nor_objects() {
        let summary = |standing, choice| Summary { standing, choice, rank: OWN, ..Summary::default() };
        let doubtful = [Standing::New, Standing::Incomplete, Standing::Damaged].map(|it| summary(it, None));

        for summary in doubtful.into_iter().chain([summary(Standing::Intact, Some(false))]) {
            assert_eq!(loser().with_java(&[OWN; 2]).with_summary(4, summary.clone()).review(0), None, "{summary:?}");
            assert_eq!(loser().with_java(&[OWN; 3]).with_summary(4, summary).review(0), Some(3));
        }
    }

    #[test]
    fn h8_a_member_with_special_data_or_without_an_acceptable_substitute_stands() {
        assert_eq!(loser().with_java(&[OWN; 4]).review_with(None, true, 0), None);
        assert_eq!(loser().with_java(&[OWN; 4]).review_with(Some(OWN), false, 0), None);
    }

    #[test]
    fn a_voter_that_returns_empty_or_is_gone_ends_it() {
        let mut five = loser().with_java(&[OWN; 3]);
        five.hear(4, PeerState::Looking, EMPTY, None, 10);
        assert_eq!(five.review(10), None);

        five.0.voter_unreachable(4);
        assert_eq!(five.review(20), Some(3));
        five.0.voter_unreachable(3);
        assert_eq!(five.review(30), None);
    }

    #[test]
    fn a_substitute_that_still_dials_is_awaited_while_it_answers_but_not_for_ever() {
        let mut five = loser().with_java(&[OLDER, OLDER, OWN]);
        five.hear(3, PeerState::Following, OWN, None, 0);
        assert_eq!([five.review(1_499), five.review(1_500)], [Some(3), None]);

        for (now_ms, expected) in [(JOIN_MS, Some(3)), (JOIN_MS + 1_500, None)] {
            five.hear(3, PeerState::Following, OWN, None, now_ms);
            assert_eq!(five.review(now_ms), expected);
        }
    }

    #[test]
    fn two_winners_do_not_wait_for_each_other() {
        for stands_back in [false, true] {
            let mut five = loser().with_java(&[OLDER; 3]);
            five.hear(4, PeerState::Looking, OWN, Some(vec![Field::DidNotServe { stands_back }]), 0);
            assert_eq!(five.review(0), None);

            five.0.end_election();
            assert_eq!(five.0.has_lacked_candidate(), stands_back);
        }
    }

    #[test]
    fn it_lasts_for_one_election() {
        let mut five = loser().with_java(&[OWN; 4]);
        five.0.end_election();
        assert_eq!(five.review(0), None);
    }
}
