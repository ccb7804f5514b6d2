//! What a server has logged, applied, and still remembers (`ZKDatabase.committedLog` and the proposals behind it), across
//! roles. A committed transaction is applied once it is in this server's own log, or earlier if the caller allows that
//! because the disk is slow.

use super::Violation;
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use bytes::Bytes;
use std::collections::VecDeque;

/// Bytes of applied transactions that stay in memory. A learner that lacks older ones gets them from the log files.
const RECENT_BYTES_MAX: usize = 32 << 20;

/// Bytes of transactions remembered beyond the usual number, for a learner that is being brought up to date.
const AWAITED_MAX: usize = 64 << 20;

/// Memory that a leader's own disk may cost by being behind those of a quorum; from there on, the ensemble goes at its pace.
const LAG_MAX: usize = 64 << 20;
/// What a transaction that is not applied yet takes beside its record, roughly: the request, and what it changes.
const OVERHEAD: usize = 1 << 10;

/// How a learner is brought up to date (`LearnerHandler.syncFollower`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plan {
    /// What it lacks behind this transaction follows; the second is the last that follows.
    Diff {
        /// The last that it has in common with this server.
        from: Zxid,
        /// The last committed one.
        to: Zxid,
    },
    /// It must take back what comes after this transaction; the rest follows.
    Trunc(Zxid),
    /// It gets everything.
    Snap,
}

/// What a learner has to be sent before it can join with the little that is left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lacks {
    /// Little: it may join.
    Little,
    /// More than can wait for it at once: these come first.
    Much(Vec<(Zxid, Bytes)>),
    /// Transactions up to this one that only the log files may hold.
    Files(Zxid),
    /// A copy of everything.
    Everything,
}

/// Transactions by their place on the way: appended, on disk, applied.
#[derive(Debug)]
pub struct History {
    /// Applied ones, for learners that were away.
    recent: VecDeque<(Zxid, Bytes)>,
    /// The one in front of them.
    before_recent: Zxid,
    recent_max: usize,
    recent_bytes: usize,
    recent_bytes_max: usize,
    /// A learner is being brought up to date, and will lack what happens meanwhile.
    awaited: bool,
    /// Beyond the usual number, transactions of so many bytes in all are remembered then.
    pub awaited_max: usize,
    /// Handed to the log, not applied.
    pending: VecDeque<(Zxid, Bytes)>,
    /// Their records.
    pending_bytes: usize,
    logged: Zxid,
    /// On a leader: where a quorum's disks are. Nobody is told to take back anything up to here.
    decided: Zxid,
    applied: Zxid,
    /// The last applied transaction, or where the files ended at first: never the start of an own epoch.
    newest: Zxid,
    /// What the log has had to write since then.
    due: Option<(Zxid, i64)>,
    applies_ahead: bool,
}

impl History {
    /// Of a server whose log ends at `last`, all of it applied. Remembers `recent_max` transactions (`commitLogCount`).
    pub fn new(last: Zxid, recent_max: usize) -> Self {
        let (recent, pending) = (VecDeque::new(), VecDeque::new());
        History {
            recent,
            before_recent: last,
            recent_max,
            recent_bytes: 0,
            recent_bytes_max: RECENT_BYTES_MAX,
            awaited: false,
            awaited_max: AWAITED_MAX,
            pending,
            pending_bytes: 0,
            logged: last,
            decided: last,
            applied: last,
            newest: last,
            due: None,
            applies_ahead: false,
        }
    }

    /// Everything anew, after the files were replaced.
    pub fn reset(&mut self, last: Zxid) {
        let (awaited_max, recent_bytes_max) = (self.awaited_max, self.recent_bytes_max);
        *self = History { awaited_max, recent_bytes_max, ..History::new(last, self.recent_max) };
    }

    /// Keeps no more than `bytes` of applied transactions, also while a learner is synchronized.
    pub(crate) fn limit_bytes(&mut self, bytes: usize) {
        self.recent_bytes_max = self.recent_bytes_max.min(bytes);
        self.awaited_max = self.awaited_max.min(bytes);
    }

    /// Lets committed transactions be applied before they are in this server's log, within [`LAG_MAX`].
    pub(crate) fn set_applies_ahead(&mut self, is_allowed: bool) {
        self.applies_ahead = is_allowed;
    }

    /// The end of the log, if transactions after it are applied.
    pub(crate) fn logged_if_behind(&self) -> Option<Zxid> {
        (self.logged < self.applied).then_some(self.logged)
    }

    /// The number of retained transactions up to this one.
    fn retained_until(&self, last: Zxid) -> usize {
        self.recent.partition_point(|(zxid, _)| *zxid <= last)
    }

    fn may_apply_ahead(&self) -> bool {
        let unlogged = || self.recent.len() - self.retained_until(self.logged);
        self.applies_ahead && self.recent_bytes + unlogged() * OVERHEAD <= self.recent_bytes_max + LAG_MAX
    }

    /// The transactions in memory after `behind` and up to `upto`. Unlogged ones are always in memory.
    pub(super) fn zxids_in(&self, behind: Zxid, upto: Zxid) -> impl Iterator<Item = Zxid> {
        let from = if behind < self.applied { self.retained_until(behind) } else { self.recent.len() };
        let both = self.recent.range(from..).chain(self.pending_in(behind, upto));
        both.map(|(zxid, _)| *zxid).take_while(move |zxid| *zxid <= upto)
    }

    fn retains_too_much(&self) -> bool {
        let is_awaited = self.awaited && self.recent_bytes <= self.awaited_max;
        !is_awaited && (self.recent.len() > self.recent_max || self.recent_bytes > self.recent_bytes_max)
    }

    /// The last transaction handed to the log.
    pub fn last(&self) -> Zxid {
        self.pending.back().map_or(self.applied, |(zxid, _)| *zxid)
    }

    /// The last one that is on this server's disk.
    pub fn logged(&self) -> Zxid {
        self.logged
    }

    /// The last one that the tree has seen.
    pub fn applied(&self) -> Zxid {
        self.applied
    }

    /// Transactions handed to the log and not applied, oldest first.
    pub fn pending(&self) -> &VecDeque<(Zxid, Bytes)> {
        &self.pending
    }

    /// A transaction goes to the log. A hole must not be spread: it follows the last one, or begins an epoch.
    pub fn append(&mut self, zxid: Zxid, record: Bytes) -> Result<(), Violation> {
        let last = self.last();
        if !zxid.follows(last) {
            return Err(Violation(format!("gap in the transactions: PROPOSAL {zxid} does not follow {last}")));
        }
        self.pending_bytes += record.len();
        self.pending.push_back((zxid, record));
        Ok(())
    }

    /// The log has synced everything up to `zxid`.
    pub fn synced(&mut self, zxid: Zxid) {
        debug_assert!(zxid <= self.last(), "{zxid} is on disk, and {} was the last", self.last());
        self.logged = self.logged.max(zxid);
    }

    /// Where the log is, if for longer than this it has not written the next transaction, or on a leader what a quorum had by then: its
    /// clients wait for that. To be asked again and again.
    pub fn stuck(&mut self, now_ms: i64, patience_ms: i64) -> Option<Zxid> {
        self.due = match self.due {
            Some((due, since)) if self.logged < due => Some((due, since)),
            _ => {
                let next = self.zxids_in(self.logged, Zxid(i64::MAX)).next();
                next.map(|next| (self.decided.max(next), now_ms))
            }
        };
        self.due.filter(|(_, since)| now_ms - since > patience_ms).map(|_| self.logged)
    }

    /// As leader: everything up to `zxid` is on the disks of a quorum, and will be history whatever becomes of this server; `each` sees
    /// what is news.
    pub fn decide(&mut self, zxid: Zxid, mut each: impl FnMut(Zxid, &Bytes)) {
        let before = std::mem::replace(&mut self.decided, zxid);
        self.pending_in(before, zxid).for_each(|(zxid, record)| each(*zxid, record));
    }

    /// Transactions that are not applied, behind the first and up to the second.
    fn pending_in(&self, behind: Zxid, upto: Zxid) -> impl DoubleEndedIterator<Item = &(Zxid, Bytes)> {
        let at = |limit| self.pending.partition_point(|(zxid, _)| *zxid <= limit);
        let from = at(behind);
        self.pending.range(from..at(upto).max(from))
    }

    /// Where a quorum's disks are, as a leader knows it; elsewhere what is applied.
    pub fn decided(&self) -> Zxid {
        self.decided
    }

    /// Whether so much waits to be applied that memory runs out if it goes on.
    pub fn lags_behind(&self) -> bool {
        self.pending_bytes + self.pending.len() * OVERHEAD > LAG_MAX
    }

    /// Proposals on which nothing is decided, oldest first.
    pub fn undecided(&self) -> impl Iterator<Item = &(Zxid, Bytes)> {
        self.pending_in(self.decided, Zxid(i64::MAX))
    }

    /// Applies what is committed and on disk; `each` sees every transaction once. Returns how far, if that is news.
    pub fn advance(&mut self, committed: Zxid, mut each: impl FnMut(Zxid, &Bytes)) -> Option<Zxid> {
        let logged = if self.may_apply_ahead() || mutant::is(Mutant::AppliedBeforeLogged) {
            Zxid(i64::MAX)
        } else {
            self.logged
        };
        let limit = committed.min(logged);
        let mut news = None;
        while let Some((zxid, record)) = self.pending.pop_front_if(|(zxid, _)| *zxid <= limit) {
            each(zxid, &record);
            (self.applied, self.newest) = (zxid, zxid);
            news = Some(zxid);
            self.pending_bytes -= record.len();
            self.recent_bytes += record.len();
            self.recent.push_back((zxid, record));
        }
        while self.retains_too_much() {
            let Some((zxid, record)) = self.recent.pop_front_if(|(zxid, _)| *zxid <= self.logged) else { break };
            (self.before_recent, self.recent_bytes) = (zxid, self.recent_bytes - record.len());
        }
        self.decided = self.decided.max(self.applied);
        news
    }

    /// Whether a learner is being brought up to date: more is remembered then, or it would lack something again when it is done, and
    /// depend on the log files.
    pub fn await_learner(&mut self, awaited: bool) {
        self.awaited = awaited;
    }

    /// The end of a role: what is on disk counts as history, as it would after a restart.
    pub fn fast_forward(&mut self) -> Option<Zxid> {
        assert!(self.logged >= self.last(), "the log was not written out");
        self.advance(Zxid(i64::MAX), |_, _| {})
    }

    /// A leader's epoch begins: its zxid is nobody's transaction, yet the last that was seen.
    pub fn begin_epoch(&mut self, start: Zxid) {
        assert!(self.pending.is_empty() && start >= self.applied, "epoch {start} begins on unfinished business");
        (self.applied, self.logged, self.decided) = (start, start, start);
    }

    /// Undoes [`History::begin_epoch`] if no transaction has followed, as a restart would. The other members have never heard of that
    /// zxid: to a new leader, this member would seem to be ahead of it, or to need a snapshot. Returns the last zxid.
    pub(crate) fn forget_epoch_start(&mut self) -> Zxid {
        assert!(self.pending.is_empty(), "transactions are not applied");
        (self.applied, self.logged, self.decided) = (self.newest, self.newest, self.newest);
        self.newest
    }

    /// The oldest and the newest that is remembered; with nothing remembered, behind the last one.
    fn bounds(&self) -> (Zxid, Zxid) {
        match (self.recent.front(), self.recent.back()) {
            (Some(first), Some(last)) => (first.0, last.0),
            _ => (self.newest, self.newest),
        }
    }

    /// Whether a server whose log ends at `peer` lacks nothing but what is remembered, from the first of it. Not one that has nothing:
    /// data may begin with a snapshot that is named after no transaction.
    fn leads_up_to_memory(&self, peer: Zxid) -> bool {
        let leads = |first: Zxid| peer.next() == first || peer == self.before_recent && peer > Zxid::ZERO;
        self.recent.front().map_or(peer == self.newest, |(first, _)| leads(*first))
    }

    /// The newest logged transaction in memory, if a learner at `peer` may lack some that only the log files hold. Once it has that one,
    /// as many may follow as memory holds before it lacks anything again.
    pub fn missing_from_memory(&self, peer: Zxid) -> Option<Zxid> {
        let (min, mut max) = self.bounds();
        if max > self.logged {
            max = self.retained_until(self.logged).checked_sub(1).map_or(self.before_recent, |at| self.recent[at].0);
        }
        (peer != self.applied && peer < min && !self.leads_up_to_memory(peer)).then_some(max)
    }

    /// What a learner whose log ends at `peer` lacks, when it should be sent no more than about `portion` bytes at once.
    pub fn lacks(&self, peer: Zxid, portion: usize) -> Lacks {
        if let Some(newest) = self.missing_from_memory(peer) {
            return Lacks::Files(newest);
        }
        match self.plan(peer) {
            Plan::Snap => Lacks::Everything,
            Plan::Trunc(_) => Lacks::Little,
            Plan::Diff { from, .. } => {
                let mut bytes = 0;
                let fits = |(_, record): &&(Zxid, Bytes)| {
                    let fits = bytes < portion;
                    bytes += record.len();
                    fits
                };
                let first: Vec<_> = self.after(from).take_while(fits).cloned().collect();
                match (first.last(), self.after(from).next_back()) {
                    (Some((last, _)), Some((newest, _))) if last < newest => Lacks::Much(first),
                    _ => Lacks::Little,
                }
            }
        }
    }

    /// The last applied transaction; the start of an epoch is none.
    pub fn newest(&self) -> Zxid {
        self.newest
    }

    /// How a learner whose log ends at `peer` gets in step.
    pub fn plan(&self, peer: Zxid) -> Plan {
        let (min, max) = self.bounds();
        let starts_epoch = peer.counter() == 0;
        let decided = if mutant::is(Mutant::DecidedTakenBack) { self.applied } else { self.decided };
        if (self.applied..=decided).contains(&peer) {
            return Plan::Diff { from: peer, to: decided };
        }
        let to = if decided > self.applied { decided } else { max };
        if peer > max && !starts_epoch {
            // The original cuts behind the first transaction that is not before the one it is told: it has to be one.
            let last = if peer > to { to } else { max };
            return if last.counter() == 0 { Plan::Snap } else { Plan::Trunc(last) };
        }
        if self.leads_up_to_memory(peer) {
            return Plan::Diff { from: peer, to };
        }
        if peer < min || peer > max {
            return Plan::Snap;
        }
        let at = self.recent.partition_point(|(zxid, _)| *zxid < peer);
        match (self.recent.get(at), at.checked_sub(1).and_then(|before| self.recent.get(before))) {
            (Some((zxid, _)), _) if *zxid == peer => Plan::Diff { from: peer, to },
            // The start of an epoch: the learner has everything before it, which ends at the one before.
            (Some(_), Some((before, _))) if starts_epoch => Plan::Diff { from: *before, to },
            // It has one that never became history: cut before it, unless that was in another epoch.
            (Some((next, _)), Some((before, _))) if next.epoch() == peer.epoch() => Plan::Trunc(*before),
            _ => Plan::Snap,
        }
    }

    /// What is remembered behind `from`, and what is decided.
    pub fn after(&self, from: Zxid) -> impl DoubleEndedIterator<Item = &(Zxid, Bytes)> {
        let recent = self.recent.range(self.recent.partition_point(|(zxid, _)| *zxid <= from)..);
        recent.chain(self.pending_in(from, self.decided))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    fn history(zxids: &[(u32, u32)]) -> History {
        let mut history = History::new(Zxid::ZERO, 500);
        for (epoch, counter) in zxids {
            let zxid = Zxid::new(*epoch, *counter);
            history.append(zxid, Bytes::new()).unwrap();
            history.synced(zxid);
        }
        history.fast_forward();
        history
    }

    #[test]
    fn plans_are_those_of_the_original() {
        let mut history = history(&[(1, 1), (1, 2), (1, 3), (2, 1), (2, 2)]);
        for (peer, plan) in [
            (z(2, 2), Plan::Diff { from: z(2, 2), to: z(2, 2) }),
            (z(1, 1), Plan::Diff { from: z(1, 1), to: z(2, 2) }),
            (z(1, 3), Plan::Diff { from: z(1, 3), to: z(2, 2) }),
            (z(2, 3), Plan::Trunc(z(2, 2))),
            // It has one of epoch 1 that nobody else has, and the next is of another epoch.
            (z(1, 4), Plan::Snap),
            (z(2, 0), Plan::Diff { from: z(1, 3), to: z(2, 2) }),
            (z(1, 0), Plan::Diff { from: z(1, 0), to: z(2, 2) }),
            (z(0, 9), Plan::Snap),
            (Zxid::ZERO, Plan::Snap),
            (z(3, 0), Plan::Snap),
            // It says that it has nothing.
            (Zxid(-1), Plan::Snap),
        ] {
            assert_eq!(history.plan(peer), plan, "{peer}");
        }
        history.begin_epoch(z(3, 0));
        assert_eq!(history.plan(z(3, 0)), Plan::Diff { from: z(3, 0), to: z(3, 0) });
        assert_eq!(history.plan(z(2, 2)), Plan::Diff { from: z(2, 2), to: z(2, 2) });
        assert_eq!(history.after(z(1, 3)).map(|(zxid, _)| *zxid).collect::<Vec<_>>(), [z(2, 1), z(2, 2)]);
        assert_eq!(history.missing_from_memory(z(0, 9)), Some(z(2, 2)));
        assert_eq!(history.missing_from_memory(z(1, 0)), None);
        assert_eq!(history.missing_from_memory(z(1, 1)), None);
    }

    #[test]
    fn a_server_that_remembers_nothing_lets_nobody_in_who_lacks_something() {
        let mut history = History::new(z(1, 5), 500);
        assert_eq!(history.plan(z(1, 4)), Plan::Snap, "the last one is on disk, and not in memory");
        assert_eq!(history.missing_from_memory(z(1, 4)), Some(z(1, 5)));
        assert_eq!(history.plan(z(1, 6)), Plan::Trunc(z(1, 5)));
        history.begin_epoch(z(2, 0));
        assert_eq!(history.plan(z(1, 5)), Plan::Diff { from: z(1, 5), to: z(1, 5) });
        assert_eq!((history.plan(z(1, 4)), history.missing_from_memory(z(1, 4))), (Plan::Snap, Some(z(1, 5))));
        // What was proposed in this epoch, and is not committed, is taken back to a transaction that the other has.
        assert_eq!(history.plan(z(2, 1)), Plan::Trunc(z(1, 5)));
    }

    /// A leader whose disk is slower than those of the others would keep its own clients waiting, longer and longer.
    #[test]
    fn a_log_that_writes_on_is_stuck_when_it_is_too_far_behind_a_quorum() {
        let mut history = History::new(Zxid::ZERO, 500);
        (1..=9).for_each(|counter| history.append(z(1, counter), Bytes::new()).unwrap());
        let mut asked = |logged, decided, now_ms| {
            history.synced(z(1, logged));
            history.decide(z(1, decided), |_, _| {});
            history.stuck(now_ms, 10)
        };
        assert_eq!(asked(1, 5, 0), None);
        assert_eq!(asked(2, 6, 10), None);
        assert_eq!(asked(4, 7, 11), Some(z(1, 4)), "a quorum had the fifth long ago");
        assert_eq!(asked(5, 7, 12), None, "it has that, and is to have the seventh now");
        assert_eq!(asked(7, 7, 22), None);
        assert_eq!(asked(7, 7, 33), Some(z(1, 7)), "it has stood still since");
        assert_eq!(asked(9, 9, 34), None);
        assert_eq!(asked(9, 9, 99), None, "there is nothing to write");
    }

    /// A copy was thrown away when the first write of a term came while it was sent.
    #[test]
    fn who_has_all_but_the_first_write_of_a_term_gets_that() {
        let mut history = History::new(z(1, 5), 2);
        history.begin_epoch(z(2, 0));
        for (counter, last) in [(1, z(1, 5)), (2, z(1, 5)), (3, z(2, 1))] {
            history.append(z(2, counter), Bytes::new()).unwrap();
            history.synced(z(2, counter));
            history.advance(z(2, counter), |_, _| {});
            assert_eq!(history.missing_from_memory(last), None);
            assert_eq!(history.plan(last), Plan::Diff { from: last, to: z(2, counter) });
        }
        assert_eq!(
            history.missing_from_memory(z(1, 5)),
            Some(z(2, 3)),
            "it is not the last one in front of memory any more"
        );
    }

    /// A Java member would keep the first transaction behind the start of an epoch, which nobody else has.
    #[test]
    fn nothing_is_taken_back_up_to_the_start_of_an_epoch() {
        let mut history = History::new(z(3, 0), 500);
        history.begin_epoch(z(4, 0));
        assert_eq!(history.plan(z(3, 1)), Plan::Snap);
        assert_eq!(History::new(Zxid::ZERO, 500).plan(z(1, 1)), Plan::Snap);
    }

    /// While it was sent what memory does not hold, others have written: it must not lack something again at once.
    #[test]
    fn a_member_that_gets_transactions_from_files_keeps_up_with_writes() {
        let mut history = History::new(Zxid::ZERO, 4);
        let write = |history: &mut History, counters: std::ops::RangeInclusive<u32>| {
            counters.for_each(|counter| history.append(Zxid::new(1, counter), Bytes::new()).unwrap());
            history.synced(history.last());
            history.fast_forward();
        };
        write(&mut history, 1..=9);
        let reached = history.missing_from_memory(Zxid::new(1, 2)).unwrap();
        write(&mut history, 10..=13);
        assert_eq!(history.missing_from_memory(reached), None);
        assert_eq!(history.plan(reached), Plan::Diff { from: reached, to: Zxid::new(1, 13) });
    }

    /// A copy takes longer than five hundred writes do, and the files may be slow to read, or damaged.
    #[test]
    fn what_happens_while_a_member_is_brought_up_to_date_is_remembered() {
        let mut history = History::new(z(1, 0), 4);
        let write = |history: &mut History, counters: std::ops::RangeInclusive<u32>, size: usize| {
            counters.for_each(|counter| history.append(z(1, counter), vec![0; size].into()).unwrap());
            history.synced(history.last());
            history.fast_forward();
        };
        write(&mut history, 1..=9, 1);
        history.await_learner(true);
        write(&mut history, 10..=99, 1);
        assert_eq!(history.missing_from_memory(z(1, 9)), None);
        write(&mut history, 100..=120, 4 << 20);
        assert_eq!(history.recent.len(), 16, "within limits");
        history.await_learner(false);
        write(&mut history, 121..=121, 1);
        assert_eq!((history.recent.len(), history.recent_bytes), (4, (12 << 20) + 1));
    }

    #[test]
    fn bounded_retained_transactions_are_limited_in_bytes() {
        let record = Bytes::from(vec![0; 1 << 20]);
        for (limit, awaited, retained) in
            [(usize::MAX, false, 32), (8 << 20, false, 8), (8 << 20, true, 8), (1, false, 0)]
        {
            let mut history = History::new(Zxid::ZERO, 500);
            history.limit_bytes(limit);
            history.reset(z(1, 0));
            history.await_learner(awaited);
            (1..=100).for_each(|counter| history.append(z(1, counter), record.clone()).unwrap());
            history.synced(z(1, 100));
            history.fast_forward();
            let oldest = z(1, 100 - retained);
            assert_eq!(history.plan(oldest), Plan::Diff { from: oldest, to: z(1, 100) });
            assert_eq!(history.lacks(z(1, 99 - retained), 1), Lacks::Files(z(1, 100)));
        }
    }

    /// All of it at once would be more than may wait for a member, which was cut off and came back for ever.
    #[test]
    fn a_member_that_lacks_much_gets_it_in_portions() {
        let mut history = History::new(z(1, 0), 500);
        for counter in 1..=9 {
            history.append(z(1, counter), vec![0; 10].into()).unwrap();
        }
        history.synced(z(1, 9));
        history.fast_forward();
        let (mut reached, mut portions) = (z(1, 1), Vec::new());
        while let Lacks::Much(portion) = history.lacks(reached, 25) {
            portions.push(portion.len());
            reached = portion.last().unwrap().0;
        }
        assert_eq!((portions, reached), (vec![3, 3], z(1, 7)));
        assert_eq!(history.lacks(reached, 25), Lacks::Little);
        assert_eq!(history.lacks(z(3, 0), 25), Lacks::Everything);
        assert_eq!(History::new(z(1, 5), 500).lacks(z(1, 2), 25), Lacks::Files(z(1, 5)));
    }

    #[test]
    fn a_peer_in_a_gap_of_its_own_epoch_is_cut_before_it() {
        let mut history = History::new(Zxid::ZERO, 500);
        history.recent = [1, 2, 5].map(|counter| (Zxid::new(1, counter), Bytes::new())).into();
        history.applied = Zxid::new(1, 5);
        assert_eq!(history.plan(Zxid::new(1, 3)), Plan::Trunc(Zxid::new(1, 2)));
    }

    #[test]
    fn nothing_is_applied_before_it_is_on_disk_or_before_it_is_committed() {
        let mut history = History::new(Zxid(4), 1);
        for zxid in [5, 6, 7] {
            history.append(Zxid(zxid), Bytes::new()).unwrap();
        }
        assert_eq!(history.advance(Zxid(7), |_, _| ()), None);
        history.synced(Zxid(6));
        let mut seen = Vec::new();
        assert_eq!(history.advance(Zxid(5), |zxid, _| seen.push(zxid)), Some(Zxid(5)));
        assert_eq!(history.advance(Zxid(7), |zxid, _| seen.push(zxid)), Some(Zxid(6)));
        assert_eq!((seen, history.recent.len()), (vec![Zxid(5), Zxid(6)], 1));
        assert!(history.append(Zxid(9), Bytes::new()).is_err(), "a hole");
        assert!(history.append(Zxid(7), Bytes::new()).is_err(), "twice");
        assert!(history.append(Zxid::new(1, 2), Bytes::new()).is_err(), "an epoch begins with 1");
        assert!(history.append(Zxid::new(1, 1), Bytes::new()).is_ok());
    }
}
