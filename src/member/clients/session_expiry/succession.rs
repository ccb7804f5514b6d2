//! Keeps an early election or a hand-over from changing when sessions expire. Must not depend on `Member`.
//!
//! Not sooner: clients may wait on the deposed leader, which Apache ZooKeeper would have kept for `syncLimit`. So the
//! timeouts start when that time is up, or when that server has rejoined.
//!
//! Not much later: a leader that rejoins tells its successor for how long the unused sessions had been silent. Their
//! timeouts continue, so repeated elections do not keep a dead client's locks. Every lease of its epoch came from that
//! leader, so none outlasts these timeouts.
//!
//! That leader cannot judge a session that a member still claims, although its client may have vanished. So after a
//! hand-over, the member that has held the connection tells the successor. It does so behind its claim, which covers its lease.

use crate::consensus::extension::Leadership;
use crate::consensus::zab::ServerId;
use crate::mutant::{self, Mutant};
use crate::state::engine::{HeldTimeout, SessionTable};
use crate::wire::proto::session::SessionId;
use hashbrown::HashSet;
use std::collections::BTreeMap;

struct Deposed {
    epoch: i64,
    /// When `syncLimit` would have ended its leadership.
    limit_ms: i64,
    rejoined_ms: Option<i64>,
}

#[derive(Default)]
pub(in crate::member) struct Succession {
    deposed: BTreeMap<ServerId, Deposed>,
    /// The last epoch whose leader has named this member as its successor, and until when that explains an election.
    named: Option<(i64, i64)>,
    /// The timeouts of the connections that this member holds.
    pub(super) held: Vec<HeldTimeout>,
    /// The epoch that this server has just led, and the silence of its unused sessions.
    legacy: Option<(i64, Vec<(SessionId, i64)>)>,
    /// On a leader: the sessions whose timeouts continue from the last epoch.
    continued: HashSet<SessionId>,
}

impl Succession {
    pub(crate) fn deposed(&mut self, Leadership { leader, epoch }: Leadership, limit_ms: i64) {
        self.deposed.insert(leader, Deposed { epoch, limit_ms, rejoined_ms: None });
    }

    /// The leader of `epoch` has named this member as its successor.
    pub(crate) fn named(&mut self, epoch: i64, limit_ms: i64) {
        self.named = Some((epoch, limit_ms));
    }

    pub(crate) fn named_in(&self) -> Option<i64> {
        self.named.map(|(epoch, _)| epoch)
    }

    pub(crate) fn knows(&self, Leadership { leader, epoch }: Leadership) -> bool {
        self.deposed.get(&leader).is_some_and(|deposed| deposed.epoch == epoch)
    }

    /// Whether a deposed leader may still report its silences. Only the leader of the next epoch can take them.
    pub(crate) fn awaits_predecessor(&self, epoch: i64, now_ms: i64) -> bool {
        self.deposed.values().any(|it| it.epoch + 1 == epoch && it.rejoined_ms.is_none() && now_ms < it.limit_ms)
    }

    /// These members serve in `epoch`.
    pub(crate) fn note_live(&mut self, live: &[ServerId], epoch: i64, now_ms: i64) {
        for (_, deposed) in self.deposed.iter_mut().filter(|(id, it)| it.epoch < epoch && live.contains(id)) {
            deposed.rejoined_ms.get_or_insert(now_ms);
        }
    }

    /// The time from which the timeout of a session counts at the earliest, for the leader of `epoch`.
    pub(crate) fn renewed_ms(&self, session: SessionId, epoch: i64, now_ms: i64) -> Option<i64> {
        let earlier = self.deposed.values().filter(|it| it.epoch < epoch);
        let relevant = earlier.filter(|it| it.rejoined_ms.is_none() || !self.continued.contains(&session));
        relevant.map(|it| it.limit_ms.min(it.rejoined_ms.unwrap_or(now_ms))).max()
    }

    /// This server has stopped leading `epoch`.
    pub(super) fn set_legacy(&mut self, epoch: i64, silences: Vec<(SessionId, i64)>) {
        self.legacy = Some((epoch, silences));
        self.continued = HashSet::new();
    }

    /// This server begins to serve in `epoch`. After an epoch in between, its record is out of date.
    pub(super) fn take_legacy(&mut self, epoch: i64) -> Vec<(SessionId, i64)> {
        self.legacy.take().filter(|(led, _)| led + 1 == epoch).map(|(_, silences)| silences).unwrap_or_default()
    }

    /// On the leader that has served since `since_ms`: its predecessor, which led `epoch`, has rejoined.
    pub(super) fn inherit(
        &mut self,
        epoch: i64,
        silences: &[(SessionId, i64)],
        table: &mut SessionTable,
        since_ms: i64,
        now_ms: i64,
    ) {
        let is_handed_over = self.named.is_some_and(|(of, limit_ms)| of == epoch && now_ms < limit_ms);
        match self.deposed.values_mut().find(|it| it.epoch == epoch && now_ms < it.limit_ms) {
            Some(deposed) => _ = deposed.rejoined_ms.get_or_insert(now_ms),
            None if is_handed_over => {}
            // After any other election, Apache ZooKeeper restarts the timeouts too.
            None => return,
        }

        for (session, silence_ms) in silences.iter().filter(|_| !mutant::is(Mutant::ElectionRestartsTimeouts)) {
            // The member that has held the connection knows better.
            if !self.continued.contains(session) && table.backdate(*session, since_ms, since_ms - silence_ms) {
                self.continued.insert(*session);
            }
        }
    }

    /// On the leader that has served since `since_ms`: a member has held these sessions through the hand-over.
    pub(super) fn inherit_held(
        &mut self,
        silences: &[(SessionId, i64)],
        table: &mut SessionTable,
        since_ms: i64,
        now_ms: i64,
    ) {
        for (session, silence_ms) in silences {
            if table.backdate(*session, since_ms, now_ms - silence_ms) {
                self.continued.insert(*session);
            }
        }
    }
}
