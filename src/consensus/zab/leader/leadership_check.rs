//! Confirms that this server is still the leader, like Raft's ReadIndex. Apache ZooKeeper has no such check.
//!
//! A deposed leader may be unaware of a newer leader's writes and sessions. So it answers a sync, or reports a session
//! as expired, only after a quorum has answered a ping that was sent after the request arrived. That quorum still
//! followed this leader, so no other leader can have served before the request (D13, D14).
//!
//! A forwarded sync stands for its sender's answer to such a ping. The sender forwarded it on a link of this epoch, after
//! the client had sent it, and a member closes that link before it accepts a later epoch. So neither the sender nor this
//! leader had accepted a later epoch when the sync began. If the two are a quorum, no later leader can have served by then,
//! and no ping is needed. That holds for a follower of three voters, and for the observers that it is the master of.
//!
//! The check needs no clock. A round of pings confirms all requests that preceded it. Each batch of syncs gets a round at
//! once, so rounds overlap. The other requests wait while a round is in flight for an earlier request.

use super::{Leader, Link, Step};
use crate::consensus::zab::{LinkId, Output, Packet, ROUNDS, kind};
use crate::mutant::{self, Mutant};
use crate::wire::proto::Zxid;
use bytes::Bytes;
use std::collections::VecDeque;

/// The limit of each queue of waiting requests. A learner or client that exceeds it is disconnected.
const WAITING_MAX: usize = 1 << 20;

/// Identifies a client connection of this server. Only the caller interprets the two numbers.
pub(crate) type Client = (u16, u64);

/// The requests that wait for a round of pings. Rounds count from 1.
#[derive(Debug, Default)]
pub(super) struct LeadershipChecks {
    /// The last round that was sent.
    sent: i64,
    /// The last round that a quorum has answered.
    confirmed: i64,
    /// The rounds that syncs wait for, in ascending order.
    syncs: VecDeque<i64>,
    /// REVALIDATE requests: the round, the learner's link, and the encoded session id and timeout.
    learners: VecDeque<(i64, LinkId, [u8; 12])>,
    /// This server's clients whose session is unknown: the round, the connection, and the time of arrival.
    clients: VecDeque<(i64, Client, i64)>,
}

impl LeadershipChecks {
    /// The round that the oldest request waits for.
    fn first(&self) -> Option<i64> {
        let learner = self.learners.front().map(|(round, ..)| *round);
        let sync = self.syncs.front().copied();
        learner.into_iter().chain(self.clients.front().map(|(round, ..)| *round)).chain(sync).min()
    }

    pub(super) fn forget(&mut self, link: LinkId) {
        self.learners.retain(|(_, requester, _)| *requester != link);
    }

    /// Records a learner's reply to a ping. Java learners also echo the zxid field, without interpreting it.
    pub(super) fn answered(&self, link: &mut Link, Zxid(zxid): Zxid) {
        if zxid <= ROUNDS.start + self.sent {
            link.round = link.round.max(zxid - ROUNDS.start);
        }
    }
}

impl Leader {
    /// The round of pings that confirms a request which arrives now.
    pub(crate) fn next_round(&self) -> i64 {
        self.checks.sent + 1
    }

    pub(crate) fn confirmed_round(&self) -> i64 {
        if mutant::is(Mutant::SyncUnconfirmed) { i64::MAX } else { self.checks.confirmed }
    }

    /// The round that a sync must wait for, which has just arrived on this link.
    pub(super) fn round_for_sync(&self, sender: LinkId) -> i64 {
        let is_confirmed = self.leads_with(|id| id == sender) || mutant::is(Mutant::SyncConfirmedBySender);
        if is_confirmed { self.checks.confirmed } else { self.next_round() }
    }

    /// Sends the pings of [`Leader::next_round`].
    pub(crate) fn confirm_leadership(&mut self, out: &mut Vec<Output>) {
        self.request_round();
        self.send_requested_round(out);
    }

    pub(super) fn request_round(&mut self) {
        let round = self.next_round();
        if self.checks.syncs.back() != Some(&round) {
            self.checks.syncs.push_back(round);
        }
    }

    /// The caller runs this after each batch of a learner's packets, so that the syncs among them share a round.
    pub(crate) fn send_requested_round(&mut self, out: &mut Vec<Output>) {
        if self.checks.syncs.back() == Some(&self.next_round()) {
            self.send_round(out);
            self.advance_checks(out);
        }
    }

    /// Whether a learner's REVALIDATE may be answered now. If not, [`Output::Revalidate`] repeats it with `sure` set
    /// after the leadership check. If the leader steps down first, the client tries another server. The answers on a
    /// link stay in order, because a Java follower matches them to its observers' requests by order only.
    pub(crate) fn may_answer(&mut self, id: LinkId, request: &[u8], alive: bool, out: &mut Vec<Output>) -> bool {
        let waits = !alive || self.links.get(&id).is_some_and(|link| link.revalidations > 0);
        if waits {
            self.queue_revalidation(id, request, out);
        }
        !waits
    }

    /// The last link whose REVALIDATE of this session still waits.
    pub(crate) fn revalidating(&self, session: i64) -> Option<LinkId> {
        let is_for_it = |request: &[u8]| request.starts_with(&session.to_be_bytes());
        self.checks.learners.iter().rev().find(|(.., request)| is_for_it(request)).map(|(_, link, _)| *link)
    }

    fn queue_revalidation(&mut self, id: LinkId, request: &[u8], out: &mut Vec<Output>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        match request.first_chunk() {
            None => self.close(id, "REVALIDATE packet lacks the session id or the timeout".into(), out),
            Some(_) if self.checks.learners.len() >= WAITING_MAX => {
                self.close(id, "too many session revalidations are waiting for a quorum to answer a ping".into(), out);
            }
            Some(request) => {
                link.revalidations += 1;
                self.checks.learners.push_back((self.checks.sent + 1, id, *request));
                self.advance_checks(out);
            }
        }
    }

    /// Starts the check for a client of this server whose session is not alive. [`Output::Refuse`] follows within a
    /// tick.
    pub(crate) fn refuse(&mut self, client: Client, now_ms: i64, out: &mut Vec<Output>) {
        if self.checks.clients.len() >= WAITING_MAX {
            return out.push(Output::Refuse { client, expired: false });
        }
        self.checks.clients.push_back((self.checks.sent + 1, client, now_ms));
        self.advance_checks(out);
    }

    /// Takes the clients that still wait for [`Output::Refuse`].
    pub(crate) fn take_waiting_clients(&mut self) -> Vec<Client> {
        self.checks.clients.drain(..).map(|(_, client, _)| client).collect()
    }

    /// Releases the requests whose round a quorum has answered. Sends the next round if the oldest request needs
    /// it.
    pub(super) fn advance_checks(&mut self, out: &mut Vec<Output>) {
        while let Some(round) = self.checks.first() {
            if round > self.checks.sent {
                self.send_round(out);
            }
            assert!(
                round <= self.checks.sent,
                "D13: checking round {round}, but {} was the last sent",
                self.checks.sent
            );
            if !self.has_led_in(round) {
                break;
            }
            self.checks.confirmed = self.checks.confirmed.max(round);
            self.checks.syncs.pop_front_if(|of| *of <= round);
            while let Some((_, id, request)) = self.checks.learners.pop_front_if(|(of, ..)| *of <= round) {
                self.links.get_mut(&id).expect("closing a link removes its revalidations").revalidations -= 1;
                out.push(Output::Revalidate { link: id, data: Bytes::copy_from_slice(&request), sure: true });
            }
            while let Some((_, client, _)) = self.checks.clients.pop_front_if(|(of, ..)| *of <= round) {
                out.push(Output::Refuse { client, expired: true });
            }
        }
        self.answer_confirmed_syncs(out);
    }

    /// Runs with each periodic ping. Disconnects the clients that have waited for a whole ping interval, so that they
    /// try another server. Sends a new round, which also reaches followers that have joined since the last one.
    pub(super) fn retry_checks(&mut self, now_ms: i64, out: &mut Vec<Output>) {
        let timeout_ms = self.times.tick_ms / 2;
        while let Some((_, client, _)) = self.checks.clients.pop_front_if(|(.., since)| now_ms - *since >= timeout_ms) {
            out.push(Output::Refuse { client, expired: false });
        }
        if self.checks.first().is_some() {
            self.send_round(out);
            // After a reconfiguration this server may be a quorum by itself.
            self.advance_checks(out);
        }
    }

    /// Pings all followers, and returns the number of the round.
    pub(crate) fn send_round(&mut self, out: &mut Vec<Output>) -> i64 {
        self.checks.sent += 1;
        let ping = Packet::bare(kind::PING, Zxid(ROUNDS.start + self.checks.sent)).encode();
        let followers = self.links.iter().filter(|(_, link)| !link.observer && link.step == Step::Serving);
        out.extend(followers.map(|(id, _)| Output::Send { link: *id, packet: ping.clone() }));
        self.checks.sent
    }

    /// Whether the follower on this link has answered this round or a later one.
    fn has_answered(&self, id: LinkId, round: i64) -> bool {
        self.links.get(&id).is_some_and(|link| link.round >= round)
    }

    /// Whether a quorum has answered this round or a later one, and this server has not designated another leader.
    pub(crate) fn has_led_in(&self, round: i64) -> bool {
        self.leads_with(|id| self.has_answered(id, round))
    }

    /// Whether this server and the followers on these links are a quorum, and it has not designated another leader.
    pub(crate) fn leads_with(&self, is_included: impl Fn(LinkId) -> bool) -> bool {
        let followers = || self.links.iter().filter(|(id, link)| !link.observer && is_included(**id));
        let has = |member| member == self.me || followers().any(|(_, link)| link.member == member);
        !self.is_retired() && self.active.voters.decide(self.granted_alone(), has)
    }
}
