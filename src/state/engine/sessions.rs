//! Session timeouts and expiry (`org.apache.zookeeper.server.SessionTrackerImpl`). Sessions expire in buckets of
//! one tick. Every request touches its session, which must not need a lock. So a touch is one relaxed atomic store, and
//! the table reads it only when the session's bucket is due.

mod client;
mod continued;
mod kept;

pub(crate) use continued::HeldTimeout;

use crate::wire::proto::session::{self, SessionId};
use hashbrown::{HashMap, HashSet};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// Identifies a client connection of this server. A key is never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ConnectionKey {
    /// The index of the reactor that owns the connection.
    pub reactor: u16,
    /// The connection's number within that reactor.
    pub number: u64,
}

/// The part of a session that its connection shares with the table.
#[derive(Debug)]
pub(crate) struct Touch {
    /// The time of the last touch, on the monotonic clock. Not ordered with any other access: it only moves the expiry.
    last_ms: AtomicI64,
    closing: AtomicBool,
    /// Until when the client may be answered. A renewal is not ordered with any other access: the reactor is woken after it.
    leased_until_ms: AtomicI64,
    /// The session does not expire before this time. [`kept`] orders it with the end of a lease.
    kept_until_ms: AtomicI64,
    /// Whether the current connection has been sent a reply. A stale value closes a connection that could have been
    /// held.
    is_answered: AtomicBool,
    pub(crate) client: client::ClientRecord,
}

impl Touch {
    /// Records activity of the client, which restarts the session timeout.
    pub(crate) fn touch(&self, now_ms: i64) {
        self.last_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(crate) fn last_ms(&self) -> i64 {
        self.last_ms.load(Ordering::Relaxed)
    }

    /// Every client library pings within two thirds of the session timeout.
    pub(crate) fn has_missed_ping(silence_ms: i64, timeout_ms: i64) -> bool {
        silence_ms >= Touch::ping_limit_ms(timeout_ms)
    }

    fn ping_limit_ms(timeout_ms: i64) -> i64 {
        timeout_ms * 2 / 3
    }

    /// The client may be answered until it has missed a ping.
    pub(crate) fn lease_until_silence(&self, timeout_ms: i32) {
        self.lease_until(self.last_ms() + Touch::ping_limit_ms(timeout_ms.into()));
    }

    pub(crate) fn lease_until(&self, until_ms: i64) {
        self.leased_until_ms.store(until_ms, Ordering::Relaxed);
    }

    pub(crate) fn set_answered(&self) {
        self.is_answered.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_leased(&self, now_ms: i64) -> bool {
        now_ms < self.leased_until_ms.load(Ordering::Relaxed)
    }

    /// Whether the session is closing or closed. Its requests are then no longer answered.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct Session {
    timeout_ms: i32,
    /// The timeout in the session's last createSession, whether or not that is committed.
    proposed_timeout_ms: i32,
    /// The timeout in the tree, which a new leader would use. It is 0 until the session's creation is applied.
    committed_timeout_ms: i32,
    /// The timeout counts from this time if the last touch is earlier. An election or a renewal sets it.
    restarted_ms: i64,
    /// On a leader: when a member last released the session, because its client had left or was silent.
    released_ms: Option<i64>,
    due_ms: i64,
    /// The session's current or last connection.
    connection: Option<ConnectionKey>,
    is_connected: bool,
    /// The session has been seen on another member since that connection took it.
    has_moved: bool,
    /// On a leader: the member to which the client is connected, with 0 for this server, or `None` before its first
    /// request. On a follower: likewise the observer or this server, once the client has reconnected there.
    owner: Option<u64>,
    touch: Arc<Touch>,
    /// The last touch time that [`SessionTable::heard`] has reported.
    reported_ms: Option<i64>,
}

impl Session {
    fn counts_from_ms(&self) -> i64 {
        let kept_from_ms = self.touch.kept_until_ms.load(Ordering::Relaxed).saturating_sub(self.timeout_ms.into());
        self.touch.last_ms().max(self.restarted_ms).max(kept_from_ms)
    }

    /// A lease may rely on the logged timeout, although a late packet of another member has set one that is this much
    /// shorter.
    fn shortened_ms(&self) -> i64 {
        (i64::from(self.proposed_timeout_ms) - i64::from(self.timeout_ms)).max(0)
    }

    /// Whether the session was released by this time, and has not been touched since its release.
    fn was_abandoned_by(&self, at_ms: i64) -> bool {
        self.released_ms.is_some_and(|released_ms| self.touch.last_ms() <= released_ms && released_ms <= at_ms)
    }

    fn is_silent(&self, now_ms: i64) -> bool {
        Touch::has_missed_ping(now_ms - self.touch.last_ms(), self.timeout_ms.into())
    }
}

/// A session that has a connection on this server.
pub(crate) struct Connected {
    pub id: SessionId,
    pub connection: ConnectionKey,
    pub timeout_ms: i32,
    /// The time of the last touch. `reported_ms` is the last such time that was reported to the leader.
    pub heard_ms: i64,
    pub reported_ms: Option<i64>,
    /// The client has moved to another member.
    pub has_moved: bool,
    /// Its handshake has been answered.
    pub is_answered: bool,
}

/// A position in the expiry order: the time of a bucket and a session in it.
pub(super) type DueSession = (i64, SessionId);

/// The state of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The session is open.
    Alive,
    /// The session is being closed.
    Closing,
    /// There is no such session.
    Unknown,
}

/// The result of reconnecting to a session.
#[derive(Debug)]
pub(crate) struct Attached {
    /// The handle with which the connection touches the session.
    pub touch: Arc<Touch>,
}

/// All sessions.
#[derive(Debug)]
pub(crate) struct SessionTable {
    tick_ms: i64,
    sessions: HashMap<SessionId, Session>,
    due: BTreeMap<i64, BTreeSet<SessionId>>,
    /// The sessions that are connected to this server, or have been since the last call of [`SessionTable::heard`].
    recently_connected: HashSet<SessionId>,
}

impl SessionTable {
    /// An empty table.
    pub(crate) fn new(tick_ms: i64) -> Self {
        SessionTable { tick_ms, sessions: HashMap::new(), due: BTreeMap::new(), recently_connected: HashSet::new() }
    }

    /// The granularity of expiry (`tickTime`).
    pub(crate) fn tick_ms(&self) -> i64 {
        self.tick_ms
    }

    /// Starts tracking a new or recovered session, with its full timeout.
    pub(crate) fn track(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) -> Arc<Touch> {
        if let Some(session) = self.sessions.get(&id) {
            session.touch.touch(now_ms);
            return session.touch.clone();
        }
        let touch = Arc::new(Touch {
            last_ms: AtomicI64::new(now_ms),
            closing: AtomicBool::new(false),
            leased_until_ms: AtomicI64::new(i64::MAX),
            kept_until_ms: AtomicI64::new(i64::MIN),
            is_answered: AtomicBool::new(false),
            client: Default::default(),
        });
        let due_ms = self.due_after(now_ms, timeout_ms);
        let session = Session {
            timeout_ms,
            proposed_timeout_ms: timeout_ms,
            committed_timeout_ms: 0,
            restarted_ms: i64::MIN,
            released_ms: None,
            due_ms,
            connection: None,
            is_connected: false,
            has_moved: false,
            owner: None,
            touch: touch.clone(),
            reported_ms: None,
        };
        self.sessions.insert(id, session);
        self.due.entry(due_ms).or_default().insert(id);
        touch
    }

    /// Gives all sessions their full timeouts again.
    pub(crate) fn touch_all(&self, now_ms: i64) {
        self.sessions.values().for_each(|session| session.touch.touch(now_ms));
    }

    /// The same for the sessions whose timeout is at most `timeout_max_ms`, and whose clients may have been connected at
    /// `since_ms` or later.
    pub(crate) fn touch_up_to(
        &self,
        timeout_max_ms: i64,
        since_ms: i64,
        is_claimed: impl Fn(SessionId) -> bool,
        now_ms: i64,
    ) {
        for (id, session) in self.sessions.iter().filter(|(_, it)| i64::from(it.timeout_ms) <= timeout_max_ms) {
            if !session.was_abandoned_by(since_ms) || session.is_connected || is_claimed(*id) {
                session.touch.last_ms.fetch_max(now_ms, Ordering::Relaxed);
            }
        }
    }

    /// A member has stopped serving these sessions.
    pub(crate) fn note_releases(&mut self, ids: &[SessionId], now_ms: i64) {
        for id in ids {
            self.sessions.entry(*id).and_modify(|session| session.released_ms = Some(now_ms));
        }
    }

    /// Lets the timeout of a session count from this time, unless it was touched later.
    pub(crate) fn touch_no_earlier(&self, id: SessionId, at_ms: i64) {
        if let Some(session) = self.sessions.get(&id) {
            session.touch.last_ms.fetch_max(at_ms + session.shortened_ms(), Ordering::Relaxed);
        }
    }

    /// Tracks a session that the tree has with this timeout.
    pub(crate) fn track_committed(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) {
        self.track(id, timeout_ms, now_ms);
        self.sessions.entry(id).and_modify(|session| session.committed_timeout_ms = timeout_ms);
    }

    /// On a leader: a createSession has been prepared.
    pub(super) fn set_proposed_timeout(&mut self, id: SessionId, timeout_ms: i32) {
        self.sessions.entry(id).and_modify(|session| session.proposed_timeout_ms = timeout_ms);
    }

    /// On a leader: the timeout at the end of its log, or 0 for an unknown session.
    pub(crate) fn proposed_timeout_ms(&self, id: SessionId) -> i32 {
        self.sessions.get(&id).map_or(0, |session| session.proposed_timeout_ms)
    }

    /// The timeout in the tree, or 0 if that lacks the session.
    pub(crate) fn committed_timeout_ms(&self, id: SessionId) -> i32 {
        self.sessions.get(&id).map_or(0, |session| session.committed_timeout_ms)
    }

    /// Binds a session to its connection.
    pub(crate) fn bind(&mut self, id: SessionId, connection: ConnectionKey) {
        if let Some(session) = self.sessions.get_mut(&id) {
            (session.connection, session.is_connected) = (Some(connection), true);
            self.recently_connected.insert(id);
        }
    }

    /// Whether `member` owns the session. If the session has no owner yet, `member` becomes the owner.
    pub(crate) fn own(&mut self, id: SessionId, member: u64) -> bool {
        self.sessions.get_mut(&id).is_none_or(|session| *session.owner.get_or_insert(member) == member)
    }

    /// Whether the session is owned by a member other than `member`.
    pub(crate) fn has_left(&self, id: SessionId, member: u64) -> bool {
        self.sessions.get(&id).and_then(|session| session.owner).is_some_and(|owner| owner != member)
    }

    /// Records that the session's client is now connected to `member`.
    pub(crate) fn set_owner(&mut self, id: SessionId, member: u64) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.owner = Some(member);
        }
    }

    /// Touches a session for a learner, which has negotiated this timeout. Returns false if the session is not alive.
    pub(crate) fn touch(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) -> bool {
        let Some(session) = self.sessions.get_mut(&id).filter(|session| !session.touch.is_closing()) else {
            return false;
        };
        session.touch.touch(now_ms);
        // If the client has since moved to this server, the timeout that was negotiated here applies.
        let agreed_here = session.owner == Some(0);
        if !agreed_here && std::mem::replace(&mut session.timeout_ms, timeout_ms) != timeout_ms {
            self.renew(id);
        }
        true
    }

    /// The sessions that were touched on this server since the last call, with their timeouts. Includes sessions that
    /// have since disconnected, because their clients may reconnect.
    pub(crate) fn heard(&mut self) -> Vec<(SessionId, i32)> {
        let mut touched = Vec::new();
        self.recently_connected.retain(|id| {
            let Some(session) = self.sessions.get_mut(id) else { return false };
            // Compare with the last reported touch, not with the time of the last call. A touch carries the start time
            // of a reactor's iteration, which can precede that call.
            let last_ms = Some(session.touch.last_ms.load(Ordering::Relaxed));
            if std::mem::replace(&mut session.reported_ms, last_ms) != last_ms {
                touched.push((*id, session.timeout_ms));
            }
            session.is_connected
        });
        touched
    }

    /// The connection is gone; the session stays.
    pub(crate) fn unbind(&mut self, id: SessionId, connection: ConnectionKey) {
        if let Some(session) = self.sessions.get_mut(&id)
            && session.connection == Some(connection)
        {
            session.is_connected = false;
        }
    }

    /// The session no longer belongs to this connection.
    pub(crate) fn disown(&mut self, id: SessionId, connection: ConnectionKey) {
        if let Some(session) = self.sessions.get_mut(&id).filter(|session| session.connection == Some(connection)) {
            (session.connection, session.is_connected) = (None, false);
        }
    }

    /// All connections are being closed.
    pub(crate) fn disown_all(&mut self) {
        for id in &self.recently_connected {
            self.sessions.get_mut(id).into_iter().for_each(|session| session.is_connected = false);
        }
    }

    /// The session has been seen on another member.
    pub(crate) fn set_moved(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.has_moved = true;
        }
    }

    /// Whether the session has this connection, and is not known to have moved.
    pub(crate) fn is_at(&self, id: SessionId, connection: ConnectionKey) -> bool {
        self.connection(id) == Some(connection) && !self.sessions[&id].has_moved
    }

    /// The sessions that have a connection, in no order. `me` is the owner that stands for this server.
    pub(crate) fn connected(&self, me: u64) -> impl Iterator<Item = Connected> {
        self.recently_connected.iter().filter_map(move |id| {
            let session = self.sessions.get(id)?;
            Some(Connected {
                id: *id,
                connection: self.connection(*id)?,
                timeout_ms: session.timeout_ms,
                heard_ms: session.touch.last_ms.load(Ordering::Relaxed),
                reported_ms: session.reported_ms,
                has_moved: session.has_moved || self.has_left(*id, me),
                is_answered: session.touch.is_answered.load(Ordering::Relaxed),
            })
        })
    }

    /// Takes over the connections of the `old` table, with full timeouts. Sessions that are unknown here go to
    /// `others`.
    pub(crate) fn inherit(&mut self, old: SessionTable, mut others: Option<&mut SessionTable>, now_ms: i64) {
        for (id, session) in old.sessions.into_iter().filter(|(_, it)| it.is_connected && !it.touch.is_closing()) {
            let table = if self.sessions.contains_key(&id) { Some(&mut *self) } else { others.as_deref_mut() };
            let Some(table) = table else { continue };
            table.track(id, session.timeout_ms, now_ms);
            // The new leader gets a touch of every client that may be alive.
            let reported_ms = session.is_silent(now_ms).then(|| session.touch.last_ms());
            let Session { due_ms, proposed_timeout_ms, committed_timeout_ms, .. } = table.sessions[&id];
            let session = Session { due_ms, proposed_timeout_ms, committed_timeout_ms, ..session };
            table.sessions.insert(id, Session { restarted_ms: now_ms, owner: None, reported_ms, ..session });
            table.recently_connected.insert(id);
            table.renew(id);
        }
    }

    /// Moves a session and its connection from the `local` table to this one. Returns its timeout.
    pub(crate) fn upgrade(&mut self, id: SessionId, local: &mut SessionTable) -> Option<i32> {
        let session = local.sessions.get(&id).filter(|session| !session.touch.is_closing())?;
        let (timeout_ms, due_ms) = (session.timeout_ms, session.due_ms);
        local.leave_bucket(id, due_ms);
        let session = local.sessions.remove(&id)?;
        if local.recently_connected.remove(&id) {
            self.recently_connected.insert(id);
        }
        self.due.entry(due_ms).or_default().insert(id);
        self.sessions.insert(id, session);
        Some(timeout_ms)
    }

    /// The connection that has a session now.
    pub(crate) fn connection(&self, id: SessionId) -> Option<ConnectionKey> {
        self.sessions.get(&id).filter(|session| session.is_connected)?.connection
    }

    /// The connection that has a session now, or had it last.
    pub(crate) fn last_connection(&self, id: SessionId) -> Option<ConnectionKey> {
        self.sessions.get(&id)?.connection
    }

    /// Reconnects a client to its session. Returns `None` for a wrong password or a session that is not alive. The
    /// caller has already closed the old connection, which Java does even before it checks the password.
    pub(crate) fn attach(
        &mut self,
        id: SessionId,
        password: Option<&[u8]>,
        timeout_ms: i32,
        connection: ConnectionKey,
        now_ms: i64,
    ) -> Option<Attached> {
        if id == 0 || password != Some(&session::password(id)[..]) {
            return None;
        }
        let session = self.sessions.get_mut(&id).filter(|session| !session.touch.is_closing())?;
        (session.timeout_ms, session.has_moved) = (timeout_ms, false);
        (session.connection, session.is_connected) = (Some(connection), true);
        session.touch.touch(now_ms);
        session.touch.is_answered.store(false, Ordering::Relaxed);
        session.touch.kept_until_ms.store(i64::MIN, Ordering::Relaxed);
        let touch = session.touch.clone();
        self.recently_connected.insert(id);
        self.renew(id);
        Some(Attached { touch })
    }

    /// The state of a session.
    pub(crate) fn standing(&self, id: SessionId) -> Standing {
        match self.sessions.get(&id) {
            None => Standing::Unknown,
            Some(session) if session.touch.is_closing() => Standing::Closing,
            Some(_) => Standing::Alive,
        }
    }

    /// Marks a session as closing: its closeSession is submitted and not applied yet.
    pub(crate) fn set_closing(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.touch.closing.store(true, Ordering::Relaxed);
            let due_ms = session.due_ms;
            self.leave_bucket(id, due_ms);
        }
    }

    /// Removes a closed session. Returns its connection, if it has one.
    pub(crate) fn remove(&mut self, id: SessionId) -> Option<ConnectionKey> {
        self.recently_connected.remove(&id);
        let session = self.sessions.remove(&id)?;
        session.touch.closing.store(true, Ordering::Relaxed);
        self.leave_bucket(id, session.due_ms);
        session.connection.filter(|_| session.is_connected)
    }

    /// Marks all timed-out sessions as closing, and returns them in expiry order.
    pub(crate) fn expire(&mut self, now_ms: i64) -> Vec<SessionId> {
        std::iter::from_fn(|| self.expire_next(now_ms)).collect()
    }

    /// Marks the first timed-out session as closing, and returns it. The others stay alive until a later call, so their
    /// clients can still reconnect.
    pub(crate) fn expire_next(&mut self, now_ms: i64) -> Option<SessionId> {
        self.expire_next_unless(now_ms, |_| None)
    }

    /// Like [`SessionTable::expire_next`], but a session's timeout counts from `renewed_ms` if that is after its last
    /// touch.
    pub(crate) fn expire_next_unless(
        &mut self,
        now_ms: i64,
        renewed_ms: impl Fn(SessionId) -> Option<i64>,
    ) -> Option<SessionId> {
        while let Some((_, bucket)) = self.due.first_key_value().filter(|(due_ms, _)| **due_ms <= now_ms) {
            let id = *bucket.first().expect("empty buckets are removed");
            self.renew(id);
            if let Some(session) = self.sessions.get_mut(&id).filter(|session| session.due_ms <= now_ms)
                && let Some(at_ms) = renewed_ms(id)
            {
                // This is no touch, which would make a dead client look alive.
                session.restarted_ms = session.restarted_ms.max(at_ms + session.shortened_ms());
                self.renew(id);
            }
            if self.sessions[&id].due_ms <= now_ms {
                self.set_closing(id);
                return Some(id);
            }
        }
        None
    }

    /// Checks up to `most` due sessions after the position `last`, and moves the touched ones to later buckets. This
    /// bounds the work of [`SessionTable::expire_next`]. Returns the position to continue from, if more may be due.
    pub(crate) fn renew_due(&mut self, now_ms: i64, last: DueSession, most: usize) -> Option<DueSession> {
        let behind = |due_ms| if due_ms == last.0 { Bound::Excluded(last.1) } else { Bound::Unbounded };
        let due = self.due.range(last.0..=now_ms.max(last.0));
        let due =
            due.flat_map(|(due_ms, bucket)| bucket.range((behind(*due_ms), Bound::Unbounded)).map(|id| (*due_ms, *id)));
        let due: Vec<_> = due.take(most).collect();
        due.iter().for_each(|(_, id)| self.renew(*id));
        due.last().copied().filter(|_| due.len() == most)
    }

    /// When the next bucket is due.
    #[cfg(test)]
    pub(crate) fn next_due_ms(&self) -> Option<i64> {
        self.due.first_key_value().map(|(due, _)| *due)
    }

    /// The expiry time and id of each session that is not closing, in no order.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = (i64, SessionId)> {
        let open = self.sessions.iter().filter(|(_, session)| !session.touch.is_closing());
        open.map(|(id, session)| (self.due_after(session.counts_from_ms(), session.timeout_ms), *id))
    }

    /// The number of sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether the table has no session.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// The first tick boundary after the timeout. A session therefore expires up to one tick late, and never early.
    fn due_after(&self, touched_ms: i64, timeout_ms: i32) -> i64 {
        ((touched_ms + i64::from(timeout_ms)).div_euclid(self.tick_ms) + 1) * self.tick_ms
    }

    fn renew(&mut self, id: SessionId) {
        let session = &self.sessions[&id];
        let before = session.due_ms;
        let due_ms = self.due_after(session.counts_from_ms(), session.timeout_ms);
        self.leave_bucket(id, before);
        self.due.entry(due_ms).or_default().insert(id);
        self.sessions.get_mut(&id).expect("just read").due_ms = due_ms;
    }

    fn leave_bucket(&mut self, id: SessionId, due_ms: i64) {
        if let Some(bucket) = self.due.get_mut(&due_ms) {
            bucket.remove(&id);
            if bucket.is_empty() {
                self.due.remove(&due_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONNECTION: ConnectionKey = ConnectionKey { reactor: 0, number: 1 };

    #[test]
    fn a_session_expires_between_its_timeout_and_a_tick_later() {
        let mut table = SessionTable::new(500);
        table.track(9, 1000, 100);
        assert_eq!(table.next_due_ms(), Some(1500));
        assert!(table.expire(1499).is_empty());
        assert_eq!(table.expire(1500), [9]);
        assert_eq!(table.standing(9), Standing::Closing);
        assert!(table.expire(9999).is_empty(), "it expires once");
    }

    #[test]
    fn a_timed_out_session_can_reconnect_until_it_is_expired() {
        let mut table = SessionTable::new(500);
        (1..=5).for_each(|id| drop(table.track(id, 1000, 100)));
        assert_eq!([table.expire_next(1500), table.expire_next(1500)], [Some(1), Some(2)]);
        assert!(table.attach(4, Some(&session::password(4)), 1000, CONNECTION, 1600).is_some());
        assert_eq!(table.expire(1500), [3, 5]);
        assert_eq!(table.expire(3000), [4]);
    }

    #[test]
    fn a_renewal_delays_the_expiry_and_leaves_the_client_silent() {
        let mut table = SessionTable::new(500);
        table.track(9, 1000, 100);
        table.bind(9, CONNECTION);

        assert_eq!(table.expire_next_unless(1500, |_| Some(1400)), None);
        assert_eq!(Vec::from_iter(table.connected(0).map(|session| session.heard_ms)), [100]);
        assert_eq!(Vec::from_iter(table.unused(1500)), [(9, 1400)]);
        assert_eq!([table.expire_next(2499), table.expire_next(2500)], [None, Some(9)]);
    }

    #[test]
    fn touched_sessions_are_renewed_in_batches() {
        let mut table = SessionTable::new(500);
        let touches: Vec<_> = (1..=5).map(|id| table.track(id, 1000, 100)).collect();
        (6..=7).for_each(|id| drop(table.track(id, 1000, 600)));
        touches.iter().skip(1).for_each(|touch| touch.touch(1_600));
        let mut last = (0, 0);
        for expected in [(1500, 2), (1500, 4), (2000, 6)] {
            last = table.renew_due(2000, last, 2).unwrap();
            assert_eq!(last, expected);
        }
        assert_eq!(table.renew_due(2000, last, 2), None);
        assert_eq!(
            table.due.iter().map(|(due_ms, ids)| (*due_ms, ids.len())).collect::<Vec<_>>(),
            [(1500, 1), (2000, 2), (3000, 4)]
        );
        assert_eq!(table.expire(2000), [1, 6, 7]);
    }

    /// Startup may take longer than a session timeout.
    #[test]
    fn no_session_expires_for_the_time_before_serving() {
        let mut table = SessionTable::new(500);
        table.track(9, 1000, 0);
        table.touch_all(60_000);
        assert!(table.expire(60_500).is_empty());
        assert_eq!(table.expire(61_500), [9]);
    }

    #[test]
    fn a_touch_postpones_expiry_without_access_to_the_table() {
        let mut table = SessionTable::new(500);
        let touch = table.track(9, 1000, 0);
        touch.touch(1400);
        assert!(table.expire(1500).is_empty());
        assert!(table.expire(2000).is_empty());
        assert_eq!(table.expire(2500), [9]);
    }

    #[test]
    fn a_touch_from_a_learner_updates_the_timeout() {
        let mut table = SessionTable::new(500);
        table.track(9, 1000, 0);
        assert!(table.touch(9, 4000, 100));
        assert!(table.expire(4000).is_empty());
        assert!(table.touch(9, 1000, 4000));
        assert_eq!(table.expire(5500), [9]);
        assert!(!table.touch(9, 1000, 5500));
        table.track(8, 4000, 0);
        table.set_owner(8, 0);
        assert!(table.touch(8, 1000, 100));
        assert!(table.expire(4000).is_empty(), "its client is here by now");
    }

    #[test]
    fn the_touch_of_a_disconnected_session_is_reported_once() {
        let mut table = SessionTable::new(500);
        table.track(8, 1000, 0);
        table.track(9, 1000, 0);
        table.bind(9, CONNECTION);
        assert!(table.touch(9, 1000, 700));
        table.unbind(9, CONNECTION);
        assert_eq!(table.heard(), [(9, 1000)]);
        assert!(table.heard().is_empty());
    }

    /// A reactor reads the clock at the start of an iteration, so a touch can carry an earlier time than the last
    /// report.
    #[test]
    fn a_touch_with_an_earlier_time_is_still_reported() {
        let mut table = SessionTable::new(500);
        let touch = table.track(9, 1000, 0);
        table.bind(9, CONNECTION);
        touch.touch(1004);
        assert_eq!(table.heard(), [(9, 1000)]);
        assert!(table.heard().is_empty());
        touch.touch(1000);
        assert_eq!(table.heard(), [(9, 1000)]);
    }

    #[test]
    fn reconnecting_needs_the_password_and_sets_the_timeout() {
        let mut table = SessionTable::new(500);
        table.track(9, 1000, 0);
        assert!(table.attach(9, Some(&[0; 16]), 4000, CONNECTION, 100).is_none());
        assert!(table.attach(9, None, 4000, CONNECTION, 100).is_none());
        assert!(table.attach(9, Some(&session::password(9)), 4000, CONNECTION, 100).is_some());
        assert_eq!(table.next_due_ms(), Some(4500));
        assert_eq!(table.connection(9), Some(CONNECTION));
        table.set_closing(9);
        assert!(table.attach(9, Some(&session::password(9)), 4000, CONNECTION, 100).is_none());
    }

    #[test]
    fn an_upgraded_session_keeps_its_connection_and_what_its_client_touches() {
        let (mut global, mut local) = (SessionTable::new(500), SessionTable::new(500));
        let touch = local.track(9, 1000, 0);
        local.bind(9, CONNECTION);
        assert_eq!(global.upgrade(9, &mut local), Some(1000));
        assert_eq!((local.standing(9), global.standing(9)), (Standing::Unknown, Standing::Alive));
        assert_eq!(global.connection(9), Some(CONNECTION));
        touch.touch(1400);
        assert!(local.expire(9999).is_empty() && global.expire(2000).is_empty());
        assert_eq!(global.expire(2500), [9]);
        assert_eq!(global.upgrade(9, &mut local), None, "once");
        local.track(8, 1000, 0);
        local.set_closing(8);
        assert_eq!(global.upgrade(8, &mut local), None, "it is about to end");
    }
}
