//! Who writes to a leader. While one client alone writes without a pause, and waits for each answer, the followers that the last
//! commit did without get proposals and commits in groups, a moment later. They sync once for many, and are not in the way of
//! those that the client waits for. Only the time of sending changes: nothing of what is sent, nor its order.

use crate::consensus::zab::{Leader, LinkId, kind};
use crate::server::clients::reactor_thread::LONE_MS;
use crate::wire::proto::session::SessionId;

/// A write that comes later than this behind the last one ends a streak, µs.
const PAUSE_US: i64 = 1000;
/// So many writes make a streak: who writes a few, and waits for others to see them, never waits longer.
const WRITES: u32 = 16;

/// The session that wrote last.
#[derive(Debug, Default)]
pub struct Streak {
    session: SessionId,
    /// Since when nobody else has written, µs.
    since_us: i64,
    last_us: i64,
    /// Writes without a pause.
    writes: u32,
    spared: Vec<LinkId>,
}

impl Streak {
    /// A write is about to be proposed, which has come by a learner or from a client of this server.
    pub fn writes(&mut self, session: SessionId, by: Option<LinkId>, leader: &Leader, now_us: i64) {
        let waited = leader.history().undecided().next().is_none();
        self.count(session, waited, leader.done_without().filter(|link| Some(*link) != by), now_us);
    }

    /// `waited`: all before it is committed.
    fn count(&mut self, session: SessionId, waited: bool, unneeded: impl Iterator<Item = LinkId>, now_us: i64) {
        let goes_on = session == self.session && waited && now_us - self.last_us <= PAUSE_US;
        if session != self.session {
            (self.session, self.since_us) = (session, now_us);
        }
        self.last_us = now_us;
        self.writes = if goes_on { self.writes.saturating_add(1) } else { 0 };
        self.spared.clear();
        if self.writes >= WRITES {
            self.spared.extend(unneeded);
        }
    }

    /// Whether one session has been the only one to write for some time.
    pub fn is_lone(&self, now_us: i64) -> bool {
        now_us - self.since_us >= LONE_MS * 1000
    }

    /// Whether a packet may wait for more.
    pub fn spares(&self, link: LinkId, packet: &[u8]) -> bool {
        self.spared.contains(&link)
            && matches!(packet.first_chunk().copied().map(i32::from_be_bytes), Some(kind::PROPOSAL | kind::COMMIT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::zab::Packet;
    use crate::wire::proto::Zxid;

    fn spared(streak: &Streak, link: LinkId, what: i32) -> bool {
        streak.spares(link, &Packet::bare(what, Zxid(1)).encode())
    }

    /// Session 1 has written until the time 0, and link 8 was not needed.
    fn streak() -> Streak {
        let mut streak = Streak::default();
        for before in (0..=i64::from(WRITES)).rev() {
            assert!(!spared(&streak, 8, kind::PROPOSAL));
            streak.count(1, true, [8].into_iter(), -before * PAUSE_US);
        }
        streak
    }

    #[test]
    fn only_transactions_wait_and_only_for_who_was_not_needed() {
        let streak = streak();
        assert!(spared(&streak, 8, kind::PROPOSAL) && spared(&streak, 8, kind::COMMIT));
        assert!(!spared(&streak, 7, kind::PROPOSAL));
        for what in [kind::SYNC, kind::PING, kind::REVALIDATE, kind::COMMITANDACTIVATE] {
            assert!(!spared(&streak, 8, what));
        }
    }

    #[test]
    fn another_writer_a_pause_or_two_writes_at_once_end_it() {
        for (session, waited, now_us) in [(2, true, 1), (1, true, PAUSE_US + 1), (1, false, 1)] {
            let mut streak = streak();
            streak.count(session, waited, [8].into_iter(), now_us);
            assert!(!spared(&streak, 8, kind::PROPOSAL));
        }
    }
}
