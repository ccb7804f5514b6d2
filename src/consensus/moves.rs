//! The order in which sessions have moved between connections: a log that the leader replicates in memory only.
//!
//! A member that holds connections through an election must close those that their clients have abandoned (ORDER-2). It
//! compares its log with the next leader's, as Zab does with transactions. "Moved sessions" in
//! `docs/contributing/leader-changes.md` has the argument. Must not depend on the member;
//! `member/clients/sessions/move_log.rs` drives it.

use crate::mutant::{self, Mutant};
use crate::wire::proto::session::SessionId;
use std::collections::VecDeque;

/// The limit of a log, at 32 bytes an entry. A member that has missed more is in doubt.
const ENTRIES_MAX: usize = 1 << 16;
/// The entries in one packet, which must fit in `jute.maxbuffer`.
const TAIL_MAX: usize = 1_000;

/// Only one leader writes the entries of an epoch, so two logs that share a position agree up to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    pub epoch: i64,
    pub number: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    /// The epoch begins. Its leader knows every earlier move after which a `sync` was answered.
    Begin,
    /// The epoch begins, and its leader may lack such a move.
    Gap,
    Move(SessionId),
    /// The leader accepts no more `sync` requests.
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry {
    pub at: Position,
    pub event: Event,
}

impl Entry {
    fn session(&self) -> Option<SessionId> {
        if let Event::Move(session) = self.event { Some(session) } else { None }
    }
}

/// Consecutive entries, at least one. The receiver should have the first, which shows where the others belong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Tail(Vec<Entry>);

impl Tail {
    pub(crate) fn last(&self) -> Position {
        self.0.last().expect("a tail is not empty").at
    }

    /// The sessions that move after the first entry.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = SessionId> {
        self.0[1..].iter().filter_map(Entry::session)
    }

    pub(crate) fn to_numbers(&self) -> Vec<i64> {
        let numbers = |&Entry { at, event }: &Entry| match event {
            Event::Begin => [at.epoch, at.number, 0, 0],
            Event::Gap => [at.epoch, at.number, 1, 0],
            Event::Move(session) => [at.epoch, at.number, 2, session],
            Event::End => [at.epoch, at.number, 3, 0],
        };
        self.0.iter().flat_map(numbers).collect()
    }

    pub(crate) fn from_numbers(numbers: &[i64]) -> Option<Tail> {
        let entry = |&[epoch, number, kind, session]: &[i64; 4]| {
            let event = match kind {
                0 => Event::Begin,
                2 => Event::Move(session),
                3 => Event::End,
                _ => Event::Gap,
            };
            Entry { at: Position { epoch, number }, event }
        };
        let entries = Vec::from_iter(numbers.as_chunks().0.iter().map(entry));

        let is_ordered = entries.is_sorted_by(|left, right| left.at < right.at);
        (is_ordered && !entries.is_empty()).then_some(Tail(entries))
    }
}

/// What a member announces about its log when it connects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub last: Option<Position>,
    /// It has every move that it may have helped to confirm, so it counts for the next leader's quorum.
    pub is_witness: bool,
}

#[derive(Debug, Default)]
pub(crate) struct MoveLog {
    entries: VecDeque<Entry>,
    /// See [`Progress::is_witness`]. Only service under a leader makes up for a restart, and no peer's log does.
    is_witness: bool,
    is_in_doubt: bool,
}

impl MoveLog {
    fn last(&self) -> Option<Position> {
        self.entries.back().map(|entry| entry.at)
    }

    pub(crate) fn progress(&self) -> Progress {
        Progress { last: self.last(), is_witness: self.is_witness }
    }

    /// Whether a move of this member's sessions may have escaped it since the last call.
    pub(crate) fn take_doubt(&mut self) -> bool {
        std::mem::take(&mut self.is_in_doubt)
    }

    /// This member stops serving. During a reconfiguration, its leader may have confirmed moves with the old voters alone.
    pub(crate) fn leave_epoch(&mut self, is_reconfiguring: bool) {
        self.is_witness = !self.entries.is_empty() && !is_reconfiguring;
    }

    /// The index of the first [`Event::End`], if the epoch just before `epoch` has one.
    fn end_before(&self, epoch: i64) -> Option<usize> {
        let previous = self.entries.iter().enumerate().rev().take_while(|(_, entry)| entry.at.epoch == epoch - 1);
        previous.filter(|(_, entry)| entry.event == Event::End).map(|(index, _)| index).min()
    }

    /// This member begins to lead. `has_witnesses` says whether it has merged the logs of a quorum of witnesses.
    pub(crate) fn begin(&mut self, epoch: i64, has_witnesses: bool) {
        // The ensemble has been set back, or the log stems from another one.
        if self.last().is_some_and(|last| last.epoch >= epoch) {
            self.entries.clear();
        }

        let is_complete = has_witnesses || self.end_before(epoch).is_some() || mutant::is(Mutant::ForgetfulQuorum);
        let event = if is_complete { Event::Begin } else { Event::Gap };
        self.is_in_doubt |= !is_complete;
        self.push(Entry { at: Position { epoch, number: 0 }, event });
    }

    /// The leader of `epoch` keeps no log. Returns the sessions whose moves the previous leader never confirmed.
    pub(crate) fn abandon(&mut self, epoch: i64) -> Vec<SessionId> {
        let end = self.end_before(epoch);
        self.is_in_doubt |= end.is_none();
        self.is_witness = false;

        let entries = std::mem::take(&mut self.entries);
        end.map_or_else(Vec::new, |end| entries.range(end..).filter_map(Entry::session).collect())
    }

    /// On a leader: appends an entry, and returns it for the learners. `None` if this server keeps no log.
    pub(crate) fn record(&mut self, event: Event) -> Option<Tail> {
        let last = *self.entries.back()?;
        let entry = Entry { at: Position { number: last.at.number + 1, ..last.at }, event };

        self.push(entry);
        Some(Tail(vec![last, entry]))
    }

    fn push(&mut self, entry: Entry) {
        if self.entries.len() == ENTRIES_MAX {
            self.entries.pop_front();
        }
        self.entries.push_back(entry);
    }

    /// What makes a peer's log, which ends at `peer`, continue like this one. A peer without a log holds no connection
    /// that the log could vouch for, so it gets only one packet.
    pub(crate) fn tails_for(&self, peer: Option<Position>) -> Vec<Tail> {
        let Some(last) = self.entries.len().checked_sub(1) else { return Vec::new() };
        let first = match peer {
            Some(peer) => self.entries.partition_point(|entry| entry.at <= peer).saturating_sub(1),
            None => self.entries.len().saturating_sub(TAIL_MAX),
        };

        let tail = |from: usize| Tail(self.entries.range(from..).take(TAIL_MAX).copied().collect());
        (first..last.max(first + 1)).step_by(TAIL_MAX - 1).map(tail).collect()
    }

    /// Makes this log end with the tail. Returns the sessions whose connections on this member must not be held: those
    /// that have moved since, and those whose move is dropped, because another member may hold their earlier connection.
    pub(crate) fn adopt(&mut self, Tail(tail): &Tail) -> Vec<SessionId> {
        let last = self.last();
        let shared = self.entries.binary_search_by_key(&tail[0].at, |entry| entry.at);

        let mut sessions = Vec::new();
        if let Ok(shared) = shared {
            let dropped = self.entries.drain(shared + 1..).filter(|_| !mutant::is(Mutant::DroppedMoveKept));
            sessions.extend(dropped.chain(tail[1..].iter().copied()).filter_map(|entry| entry.session()));
            self.is_in_doubt |= tail[1..].iter().any(|entry| entry.event == Event::Gap);
        } else {
            sessions.extend(tail.iter().filter(|entry| Some(entry.at) > last).filter_map(Entry::session));
            self.is_in_doubt = true;
            self.entries = VecDeque::from([tail[0]]);
        }

        tail[1..].iter().for_each(|entry| self.push(*entry));
        sessions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log of a leader of epoch 1 after these moves.
    fn log_of(sessions: impl IntoIterator<Item = SessionId>) -> MoveLog {
        let mut log = MoveLog::default();
        log.begin(1, true);
        sessions.into_iter().for_each(|session| drop(log.record(Event::Move(session))));
        log
    }

    /// Returns the sessions that the learner must not hold, and whether it is in doubt about the others.
    fn join(learner: &mut MoveLog, leader: &MoveLog) -> (Vec<SessionId>, bool) {
        let tails = leader.tails_for(learner.last());
        let sessions = tails.iter().flat_map(|tail| learner.adopt(tail)).collect();

        assert_eq!(learner.last(), leader.last());
        (sessions, learner.take_doubt())
    }

    #[test]
    fn a_learner_gets_the_moves_that_it_has_missed_over_several_epochs() {
        let mut leader = log_of([7, 8]);
        leader.begin(2, true);
        leader.record(Event::Move(9));
        leader.begin(4, true);

        let mut learner = log_of([7]);
        assert_eq!(join(&mut learner, &leader), (vec![8, 9], false));
        assert_eq!(join(&mut learner, &leader), (vec![], false));
    }

    #[test]
    fn a_move_that_the_next_leader_lacks_is_reported() {
        let mut leader = log_of([7]);
        leader.begin(2, true);

        assert_eq!(join(&mut log_of([7, 8]), &leader), (vec![8], false));
    }

    #[test]
    fn a_learner_from_an_epoch_that_the_leader_lacks_is_in_doubt_if_their_logs_part_earlier() {
        let (mut learner, mut leader) = (log_of([7]), log_of([7, 8]));
        learner.begin(2, true);
        leader.begin(3, true);

        assert!(join(&mut learner, &leader).1);
    }

    #[test]
    fn a_leader_without_witnesses_puts_those_in_doubt_who_served_before_it() {
        let mut leader = log_of([7]);
        leader.begin(2, false);
        assert!(leader.take_doubt());

        let mut learner = log_of([]);
        assert_eq!(join(&mut learner, &leader), (vec![7], true));

        leader.begin(3, true);
        assert_eq!(join(&mut learner, &leader), (vec![], false));
    }

    #[test]
    fn the_end_of_the_previous_epoch_needs_no_witnesses_and_no_log_of_the_next_leader() {
        for (epoch, is_in_doubt) in [(2, false), (3, true)] {
            let [mut leader, mut learner] = [(); 2].map(|()| {
                let mut log = log_of([7]);
                log.record(Event::End);
                log.record(Event::Move(8));
                log
            });

            leader.begin(epoch, false);
            assert_eq!(leader.take_doubt(), is_in_doubt);
            assert_eq!((learner.abandon(epoch) == [8], learner.take_doubt()), (!is_in_doubt, is_in_doubt));
            assert_eq!(learner.progress(), Progress::default());
        }
    }

    #[test]
    fn a_witness_has_served_with_its_log_and_has_not_left_during_a_reconfiguration() {
        let mut log = MoveLog::default();
        join(&mut log, &log_of([7]));
        assert!(!log.progress().is_witness);

        for is_reconfiguring in [true, false] {
            log.leave_epoch(is_reconfiguring);
            assert_eq!(log.progress().is_witness, !is_reconfiguring);
        }
    }

    #[test]
    fn bounded_a_log_and_its_packets_have_limits() {
        let leader = log_of(1..=100_000);
        assert_eq!(leader.entries.len(), ENTRIES_MAX);

        assert_eq!(join(&mut log_of(1..=40_000), &leader), ((40_001..=100_000).collect(), false));
        assert!(join(&mut log_of([1]), &leader).1, "it has missed too much");
        assert!(leader.tails_for(log_of([]).last()).iter().all(|tail| tail.0.len() <= TAIL_MAX));
        assert_eq!(leader.tails_for(None).len(), 1);
    }

    #[test]
    fn only_an_ordered_tail_is_decoded() {
        let mut log = log_of([-7]);
        log.record(Event::End);
        log.begin(3, false);
        let tail = log.tails_for(None).remove(0);

        assert_eq!(Tail::from_numbers(&tail.to_numbers()), Some(tail));
        assert_eq!(Tail::from_numbers(&[]), None);
        assert_eq!(Tail::from_numbers(&[1, 2, 0, 0, 1, 2, 0, 0]), None);
    }
}
