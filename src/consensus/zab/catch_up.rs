//! How a learner gets in step (`LearnerHandler.syncFollower`): with a copy of everything or with transactions from the log files
//! where memory does not reach back far enough, and with the rest from memory. It joins last: what happens meanwhile waits
//! in no queue, and is history to it, which it applies before it serves.
//!
//! Whoever has its connection asks for the [`Next`] thing, does it, and asks again. What it does then may take long: others
//! write meanwhile.

use super::{Lacks, Packet, Plan, Violation, kind};
use crate::wire::proto::Zxid;

/// What a learner gets now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// Nothing, until fewer others get a copy, or what they lack.
    Turn {
        /// It will get a copy.
        by_copy: bool,
    },
    /// Nothing for a moment.
    Pause,
    /// These packets.
    Send(Vec<Packet>),
    /// What the log files hold behind `from` and up to `to`, each as [`Packet::history`].
    Files {
        /// Comes first. With it the files may still be refused, before anything is sent: see [`CatchUp::refused`].
        head: Option<Packet>,
        /// It has this one.
        from: Zxid,
        /// The last.
        to: Zxid,
    },
    /// This packet, and a copy of everything, which begins now or later.
    Copy(Packet),
    /// It has joined: what comes first, if it has not heard yet how it gets in step, and then what was put out for it.
    Joined(Plan, Option<Packet>),
}

/// How far it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// It has heard nothing, and has no turn.
    New,
    /// It may get what it lacks.
    Turn,
    /// It may get a copy, once the tree has all that was decided by then. It may have some of that on its disk, which few others have, and
    /// loses it with the copy.
    CopyTurn(Option<Zxid>),
    /// It has heard how it gets in step: nothing but transactions can follow.
    Told,
}

/// A learner that is brought up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CatchUp {
    /// With what it was sent, it has everything up to here.
    reached: Zxid,
    stage: Stage,
}

impl CatchUp {
    /// Of a learner whose log ends at `peer`. With nothing (-1) it gets a copy.
    pub fn new(peer: Zxid) -> Self {
        CatchUp { reached: peer, stage: Stage::New }
    }

    /// With what it was sent, it has everything up to here.
    pub fn reached(&self) -> Zxid {
        self.reached
    }

    /// What comes next for a learner that `lacks` this behind what it has reached, when `newest` is the last transaction in the
    /// tree, `tree` its zxid, and `decided` what a quorum has. `join` lets it have everything from here on: in the same moment, or it might lack more again.
    pub fn next(
        &mut self,
        lacks: Lacks,
        newest: Zxid,
        tree: Zxid,
        decided: Zxid,
        join: impl FnOnce(Zxid) -> Option<Plan>,
    ) -> Result<Next, Violation> {
        Ok(match (self.stage, lacks) {
            (Stage::CopyTurn(until), _) if tree < until.unwrap_or(decided) => {
                self.stage = Stage::CopyTurn(until.or(Some(decided)));
                Next::Pause
            }
            (Stage::CopyTurn(_), _) => {
                *self = CatchUp { reached: newest, stage: Stage::Told };
                Next::Copy(Packet::bare(kind::SNAP, tree))
            }
            (Stage::Told, Lacks::Everything) => {
                return Err(Violation(format!("the transactions after {} are no longer available", self.reached)));
            }
            (Stage::New | Stage::Turn, lacks) if self.needs_copy(&lacks) => {
                self.stage = Stage::CopyTurn(None);
                Next::Turn { by_copy: true }
            }
            // To look into the files is work too, and much may happen until its turn comes.
            (Stage::New, _) => {
                self.stage = Stage::Turn;
                Next::Turn { by_copy: false }
            }
            (_, Lacks::Files(to)) => {
                let from = std::mem::replace(&mut self.reached, to);
                Next::Files { head: self.head(kind::DIFF, to), from, to }
            }
            (_, Lacks::Much(first)) => {
                self.reached = first.last().map_or(self.reached, |(zxid, _)| *zxid);
                let first = first.into_iter().flat_map(|(zxid, record)| Packet::history(zxid, record));
                Next::Send(self.head(kind::DIFF, newest).into_iter().chain(first).collect())
            }
            (stage, _) => match join(self.reached) {
                Some(plan @ Plan::Diff { to, .. }) => Next::Joined(plan, self.head(kind::DIFF, to)),
                Some(plan @ Plan::Trunc(last)) if stage != Stage::Told => {
                    Next::Joined(plan, self.head(kind::TRUNC, last))
                }
                Some(plan) => {
                    return Err(Violation(format!(
                        "the sync reached {} and cannot continue with {plan:?}",
                        self.reached
                    )));
                }
                None => return Err(Violation::new("the connection was closed or this server changed its role")),
            },
        })
    }

    /// The log files do not hold all that it lacks, or too much of it: it gets a copy.
    pub fn refused(&mut self) {
        *self = CatchUp::new(Zxid(-1));
    }

    /// The first snapshot of a server may hold what no log does: who has nothing gets no files.
    fn needs_copy(&self, lacks: &Lacks) -> bool {
        matches!(lacks, Lacks::Everything) || matches!(lacks, Lacks::Files(_)) && self.reached <= Zxid::ZERO
    }

    /// Tells it how it gets in step, once.
    fn head(&mut self, how: i32, zxid: Zxid) -> Option<Packet> {
        (std::mem::replace(&mut self.stage, Stage::Told) != Stage::Told).then(|| Packet::bare(how, zxid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::zab::History;

    /// A leader that remembers `recent_max` transactions; a record is as long as its number.
    struct Led(History);

    impl Led {
        fn new(recent_max: usize, count: u32) -> Self {
            let mut led = Led(History::new(Zxid::new(1, 0), recent_max));
            led.0.awaited_max = 0;
            led.writes(count);
            led
        }

        fn writes(&mut self, count: u32) {
            for _ in 0..count {
                let zxid = self.0.last().next();
                self.0.append(zxid, vec![0; zxid.counter() as usize].into()).unwrap();
                self.0.synced(zxid);
            }
            self.0.fast_forward();
        }

        /// What comes next: a line for each packet, or for what else is to be done.
        fn next(&self, learner: &mut CatchUp) -> String {
            let (lacks, newest) = (self.0.lacks(learner.reached(), 10), self.0.newest());
            let said = |packet: &Packet| match packet.kind {
                kind::DIFF => format!("DIFF {}", packet.zxid.counter()),
                kind::TRUNC => format!("TRUNC {}", packet.zxid.counter()),
                kind::SNAP => format!("SNAP {}", packet.zxid.counter()),
                kind::PROPOSAL => format!("+{}", packet.zxid.counter()),
                _ => String::new(),
            };
            let head = |head: Option<Packet>| head.iter().map(|head| said(head) + ", ").collect::<String>();
            match learner.next(lacks, newest, self.0.applied(), self.0.decided(), |peer| Some(self.0.plan(peer))) {
                Ok(Next::Turn { by_copy }) => if by_copy { "turn for a copy" } else { "turn" }.into(),
                Ok(Next::Pause) => "pause".into(),
                Ok(Next::Send(packets)) => {
                    packets.iter().map(said).filter(|said| !said.is_empty()).collect::<Vec<_>>().join(" ")
                }
                Ok(Next::Files { head: first, from, to }) => {
                    format!("{}files {}-{}", head(first), from.counter(), to.counter())
                }
                Ok(Next::Copy(first)) => format!("{}copy", head(Some(first))),
                Ok(Next::Joined(_, first)) => format!("{}joins at {}", head(first), learner.reached().counter()),
                Err(violation) => violation.0,
            }
        }
    }

    #[test]
    fn a_little_comes_with_joining() {
        let led = Led::new(500, 3);
        for (peer, joins) in [(3, "DIFF 3, joins at 3"), (2, "DIFF 3, joins at 2"), (7, "TRUNC 3, joins at 7")] {
            let mut learner = CatchUp::new(Zxid::new(1, peer));
            assert_eq!([led.next(&mut learner), led.next(&mut learner)], ["turn", joins]);
        }
    }

    /// All of it at once would be more than may wait for a member.
    #[test]
    fn much_comes_in_portions_under_one_head() {
        let mut led = Led::new(500, 8);
        let mut learner = CatchUp::new(Zxid::new(1, 1));
        assert_eq!(led.next(&mut learner), "turn");
        assert_eq!(led.next(&mut learner), "DIFF 8 +2 +3 +4 +5");
        led.writes(1);
        assert_eq!(led.next(&mut learner), "+6 +7");
        led.writes(1);
        assert_eq!(led.next(&mut learner), "+8 +9");
        assert_eq!(led.next(&mut learner), "joins at 9");
    }

    #[test]
    fn what_memory_does_not_hold_comes_from_files_also_behind_a_portion() {
        let mut led = Led::new(4, 9);
        let mut learner = CatchUp::new(Zxid::new(1, 2));
        assert_eq!(led.next(&mut learner), "turn");
        // Others write while it waits.
        led.writes(1);
        assert_eq!(led.next(&mut learner), "DIFF 10, files 2-10");
        led.writes(3);
        assert_eq!(led.next(&mut learner), "+11");
        led.writes(9);
        assert_eq!(led.next(&mut learner), "files 11-22");
        assert_eq!(led.next(&mut learner), "joins at 22");
    }

    #[test]
    fn a_copy_comes_once_and_is_followed_by_what_happened_meanwhile() {
        let mut led = Led::new(4, 9);
        let mut refused = CatchUp::new(Zxid::new(1, 2));
        assert_eq!([led.next(&mut refused), led.next(&mut refused)], ["turn", "DIFF 9, files 2-9"]);
        refused.refused();
        // Who has nothing gets no files: the first snapshot may hold what they do not.
        for mut learner in [refused, CatchUp::new(Zxid(-1)), CatchUp::new(Zxid::ZERO), CatchUp::new(Zxid::new(3, 0))] {
            assert_eq!(led.next(&mut learner), "turn for a copy");
            led.writes(1);
            let last = led.0.last().counter();
            assert_eq!(led.next(&mut learner), format!("SNAP {last}, copy"));
            led.writes(6);
            assert_eq!(led.next(&mut learner), format!("files {last}-{}", last + 6));
            assert_eq!(led.next(&mut learner), format!("joins at {}", last + 6));
        }
    }

    /// The learner might be one of the few that have it on disk, and what it has goes with the copy.
    #[test]
    fn a_copy_waits_until_the_tree_has_what_a_quorum_has() {
        let mut led = Led::new(4, 9);
        let mut learner = CatchUp::new(Zxid(-1));
        assert_eq!(led.next(&mut learner), "turn for a copy");
        for decided in [12, 14] {
            while led.0.last() < Zxid::new(1, decided) {
                led.0.append(led.0.last().next(), Default::default()).unwrap();
            }
            led.0.decide(Zxid::new(1, decided), |_, _| {});
            assert_eq!(led.next(&mut learner), "pause");
        }
        led.0.synced(Zxid::new(1, 12));
        led.0.advance(Zxid::new(1, 14), |_, _| {});
        assert_eq!(led.next(&mut learner), "SNAP 12, copy", "it does not wait for ever");
    }

    /// What it was sent cannot be taken back by another head.
    #[test]
    fn who_was_told_how_it_gets_in_step_is_told_nothing_else() {
        let mut learner = CatchUp::new(Zxid::new(1, 1));
        let led = Led::new(500, 8);
        assert_eq!([led.next(&mut learner), led.next(&mut learner)], ["turn", "DIFF 8 +2 +3 +4 +5"]);
        let (lacks, last) = (Lacks::Everything, Zxid::new(1, 8));
        assert!(learner.next(lacks, last, last, last, |_| unreachable!("it cannot join")).is_err());
        for plan in [Plan::Trunc(Zxid::new(1, 4)), Plan::Snap] {
            assert!(learner.next(Lacks::Little, last, last, last, |_| Some(plan)).is_err());
        }
    }
}
