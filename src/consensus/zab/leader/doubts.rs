//! A leader is the last to learn that it was replaced. So it answers a sync, or calls a session expired, only after a quorum has
//! answered a ping that was sent after the request: those members had not left then, and no other leader can have served (D13).
//! This needs no clock. One round of pings is in flight at a time, and confirms all requests before it. Apache ZooKeeper does not check.

use super::{Leader, Link, Step};
use crate::consensus::zab::{LinkId, Output, Packet, ROUNDS, kind};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use bytes::Bytes;
use std::collections::VecDeque;

/// So many questions wait at most; who asks one more is sent away.
const WAITING_MAX: usize = 1 << 20;

/// A connection of one of this server's own clients, by two numbers that its caller understands.
pub type Client = (u16, u64);

/// Questions that wait for a round of pings. Rounds count from 1.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    /// The last round that was sent.
    sent: i64,
    /// The last round that a quorum has answered, and the last one that a sync waits for.
    confirmed: i64,
    wanted: i64,
    /// Round, who asks, session and timeout.
    learners: VecDeque<(i64, LinkId, [u8; 12])>,
    /// Round, who asks, since when.
    clients: VecDeque<(i64, Client, i64)>,
}

impl Doubts {
    /// The round that the oldest question waits for.
    fn first(&self) -> Option<i64> {
        let learner = self.learners.front().map(|(round, ..)| *round);
        let sync = (self.wanted > self.confirmed).then_some(self.confirmed + 1);
        learner.into_iter().chain(self.clients.front().map(|(round, ..)| *round)).chain(sync).min()
    }

    pub fn forget(&mut self, link: LinkId) {
        self.learners.retain(|(_, asker, _)| *asker != link);
    }

    /// A learner has answered a ping. Those of the original repeat its zxid too, and do not look at it.
    pub fn answered(&self, link: &mut Link, Zxid(zxid): Zxid) {
        if zxid <= ROUNDS.start + self.sent {
            link.round = link.round.max(zxid - ROUNDS.start);
        }
    }
}

impl Leader {
    /// The round of pings that confirms a request which arrives now.
    pub(crate) fn next_round(&self) -> i64 {
        self.doubts.sent + 1
    }

    pub(crate) fn confirmed_round(&self) -> i64 {
        if mutant::is(Mutant::SyncUnconfirmed) { i64::MAX } else { self.doubts.confirmed }
    }

    /// Sends [`Leader::next_round`], at once or when the one in flight has been answered.
    pub(crate) fn confirm_leadership(&mut self, out: &mut Vec<Output>) {
        self.doubts.wanted = self.next_round();
        self.settle_doubts(out);
    }

    /// Whether a learner's question about a session may be answered now. Otherwise it is put out again, as sure; if the term ends first,
    /// the client asks elsewhere. Answers keep their order, for a follower of the original matches those for its observers by that alone.
    pub fn may_answer(&mut self, id: LinkId, asked: &[u8], alive: bool, out: &mut Vec<Output>) -> bool {
        let waits = !alive || self.links.get(&id).is_some_and(|link| link.doubts > 0);
        if waits {
            self.doubt(id, asked, out);
        }
        !waits
    }

    /// The last link whose REVALIDATE of this session still waits.
    pub(crate) fn revalidating(&self, session: i64) -> Option<LinkId> {
        let is_for_it = |asked: &[u8]| asked.starts_with(&session.to_be_bytes());
        self.doubts.learners.iter().rev().find(|(.., asked)| is_for_it(asked)).map(|(_, link, _)| *link)
    }

    fn doubt(&mut self, id: LinkId, asked: &[u8], out: &mut Vec<Output>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        match asked.first_chunk() {
            None => self.close(id, "REVALIDATE packet lacks the session id or the timeout".into(), out),
            Some(_) if self.doubts.learners.len() >= WAITING_MAX => {
                self.close(id, "too many session revalidations are waiting for a quorum to answer a ping".into(), out);
            }
            Some(asked) => {
                link.doubts += 1;
                self.doubts.learners.push_back((self.doubts.sent + 1, id, *asked));
                self.settle_doubts(out);
            }
        }
    }

    /// The session that a client of this server wants does not live here. [`Output::Refuse`] follows within a tick.
    pub fn refuse(&mut self, client: Client, now_ms: i64, out: &mut Vec<Output>) {
        if self.doubts.clients.len() >= WAITING_MAX {
            return out.push(Output::Refuse { client, expired: false });
        }
        self.doubts.clients.push_back((self.doubts.sent + 1, client, now_ms));
        self.settle_doubts(out);
    }

    /// Takes the clients that still wait for [`Output::Refuse`].
    pub(crate) fn take_unrefused(&mut self) -> Vec<Client> {
        self.doubts.clients.drain(..).map(|(_, client, _)| client).collect()
    }

    /// Puts out what a quorum has answered for, and begins the next round when none is on its way.
    pub(super) fn settle_doubts(&mut self, out: &mut Vec<Output>) {
        while let Some(round) = self.doubts.first() {
            if round > self.doubts.sent {
                self.send_round(out);
            }
            if !self.has_led_in(round) {
                break;
            }
            self.doubts.confirmed = self.doubts.confirmed.max(round);
            while let Some((_, id, asked)) = self.doubts.learners.pop_front_if(|(of, ..)| *of <= round) {
                self.links.get_mut(&id).expect("questions go with their link").doubts -= 1;
                out.push(Output::Revalidate { link: id, data: Bytes::copy_from_slice(&asked), sure: true });
            }
            while let Some((_, client, _)) = self.doubts.clients.pop_front_if(|(of, ..)| *of <= round) {
                out.push(Output::Refuse { client, expired: true });
            }
        }
        self.answer_confirmed_syncs(out);
    }

    /// With every ping: who has come meanwhile is asked too, and clients that have waited since the last one try elsewhere.
    pub(super) fn ask_again(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        let patience_ms = self.times.tick_ms / 2;
        while let Some((_, client, _)) = self.doubts.clients.pop_front_if(|(.., since)| now_ms - *since >= patience_ms)
        {
            out.push(Output::Refuse { client, expired: false });
        }
        if self.doubts.first().is_some() {
            self.send_round(out);
            // By another configuration this server may be a quorum alone.
            self.settle_doubts(out);
        }
    }

    /// Pings all followers, and returns the number of the round.
    pub(crate) fn send_round(&mut self, out: &mut Vec<Output>) -> i64 {
        self.doubts.sent += 1;
        let ping = Packet::bare(kind::PING, Zxid(ROUNDS.start + self.doubts.sent)).encode();
        let asked = self.links.iter().filter(|(_, link)| !link.observer && link.step == Step::Serving);
        out.extend(asked.map(|(id, _)| Output::Send { link: *id, packet: ping.clone() }));
        self.doubts.sent
    }

    /// Whether a quorum has answered this round or a later one, and this server has not named another to lead on.
    pub(crate) fn has_led_in(&self, round: i64) -> bool {
        let answered = |link: &Link| !link.observer && link.round >= round;
        let has = |id| id == self.me || self.links.values().any(|link| link.member == id && answered(link));
        self.retired.is_none() && self.active.voters.decide(self.granted_alone(), has)
    }
}
