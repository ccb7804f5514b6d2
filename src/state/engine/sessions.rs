//! Sessions: ids, timeouts, expiry in ticks (`org.apache.zookeeper.server.SessionTrackerImpl`). Every received request
//! touches its session; that must not cost a lock, so the touch is one relaxed store to a shared number, and the table
//! looks at it when the session's bucket is due.

mod client;

use crate::wire::proto::session::{self, SessionId};
use hashbrown::{HashMap, HashSet};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// Names a connection of this server: which reactor, and its number there, never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnectionKey {
    /// Reactor.
    pub reactor: u16,
    /// Number in the reactor.
    pub number: u64,
}

/// The part of a session that its connection shares with the table.
#[derive(Debug)]
pub struct Touch {
    /// When the client was last heard, ms of the monotonic clock. Ordered with nothing: a late value only expires later.
    last_ms: AtomicI64,
    closing: AtomicBool,
    /// Until when the client may be answered. Ordered with nothing: the reactor is woken after a renewal.
    leased_until_ms: AtomicI64,
    /// Its current connection has been sent something. A late value closes a connection that could have been held.
    is_answered: AtomicBool,
    pub(crate) client: client::ClientRecord,
}

impl Touch {
    /// The client was heard.
    pub fn touch(&self, now_ms: i64) {
        self.last_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(crate) fn last_ms(&self) -> i64 {
        self.last_ms.load(Ordering::Relaxed)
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

    /// Nothing this session asks for is answered any more.
    pub fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct Session {
    timeout_ms: i32,
    due_ms: i64,
    /// The connection that has it, or had it last.
    connection: Option<ConnectionKey>,
    is_connected: bool,
    /// The session has been seen on another member since that connection took it.
    has_moved: bool,
    /// On a leader: through which member the client talks, 0 for this one; `None` until it does. On a follower the same of its
    /// observers, once the client has come back by one of them or to this server.
    owner: Option<u64>,
    touch: Arc<Touch>,
    /// When the client had been heard last, as somebody was told who asked for that.
    told_ms: Option<i64>,
}

/// A session that has a connection on this server.
pub(crate) struct Connected {
    pub id: SessionId,
    pub connection: ConnectionKey,
    pub timeout_ms: i32,
    /// When its client was last heard, and the last such time that was reported to the leader.
    pub heard_ms: i64,
    pub reported_ms: Option<i64>,
    /// Its client has gone to another member.
    pub has_moved: bool,
    /// Its handshake has been answered.
    pub is_answered: bool,
}

/// A session in the order in which they are due.
pub type DueSession = (i64, SessionId);

/// What the table says of a session that asks for something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It lives.
    Alive,
    /// It is being closed.
    Closing,
    /// There is no such session.
    Unknown,
}

/// A connection took a session over.
#[derive(Debug)]
pub struct Attached {
    /// What to touch.
    pub touch: Arc<Touch>,
}

/// All sessions.
#[derive(Debug)]
pub struct SessionTable {
    tick_ms: i64,
    next_id: SessionId,
    sessions: HashMap<SessionId, Session>,
    due: BTreeMap<i64, BTreeSet<SessionId>>,
    /// Who has a connection here, or had one when somebody asked last who was heard.
    here: HashSet<SessionId>,
}

impl SessionTable {
    /// An empty table that gives out ids from `first_id`.
    pub fn new(tick_ms: i64, first_id: SessionId) -> Self {
        SessionTable {
            tick_ms,
            next_id: first_id,
            sessions: HashMap::new(),
            due: BTreeMap::new(),
            here: HashSet::new(),
        }
    }

    /// How finely it expires.
    pub fn tick_ms(&self) -> i64 {
        self.tick_ms
    }

    /// A fresh id.
    pub fn next_id(&mut self) -> SessionId {
        loop {
            let id = self.next_id;
            self.next_id = self.next_id.wrapping_add(1);
            if id != 0 && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    /// Follows a session from now on: a new one, or one found on disk, which gets its full timeout again.
    pub fn track(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) -> Arc<Touch> {
        if let Some(session) = self.sessions.get(&id) {
            session.touch.touch(now_ms);
            return session.touch.clone();
        }
        let touch = Arc::new(Touch {
            last_ms: AtomicI64::new(now_ms),
            closing: AtomicBool::new(false),
            leased_until_ms: AtomicI64::new(i64::MAX),
            is_answered: AtomicBool::new(false),
            client: Default::default(),
        });
        let due_ms = self.due_after(now_ms, timeout_ms);
        let session = Session {
            timeout_ms,
            due_ms,
            connection: None,
            is_connected: false,
            has_moved: false,
            owner: None,
            touch: touch.clone(),
            told_ms: None,
        };
        self.sessions.insert(id, session);
        self.due.entry(due_ms).or_default().insert(id);
        touch
    }

    /// Gives all sessions their full timeouts again.
    pub fn touch_all(&self, now_ms: i64) {
        self.sessions.values().for_each(|session| session.touch.touch(now_ms));
    }

    /// Lets the timeout of a session count from this time, unless it was touched later.
    pub(crate) fn touch_no_earlier(&self, id: SessionId, at_ms: i64) {
        if let Some(session) = self.sessions.get(&id) {
            session.touch.last_ms.fetch_max(at_ms, Ordering::Relaxed);
        }
    }

    /// Binds a session to its connection.
    pub fn bind(&mut self, id: SessionId, connection: ConnectionKey) {
        if let Some(session) = self.sessions.get_mut(&id) {
            (session.connection, session.is_connected) = (Some(connection), true);
            self.here.insert(id);
        }
    }

    /// Whether a request of the session may come through this member. The first that does owns it.
    pub fn own(&mut self, id: SessionId, member: u64) -> bool {
        self.sessions.get_mut(&id).is_none_or(|session| *session.owner.get_or_insert(member) == member)
    }

    /// Whether the client is known to talk through another member than this.
    pub fn has_left(&self, id: SessionId, member: u64) -> bool {
        self.sessions.get(&id).and_then(|session| session.owner).is_some_and(|owner| owner != member)
    }

    /// The client of the session talks through this member from now on.
    pub fn set_owner(&mut self, id: SessionId, member: u64) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.owner = Some(member);
        }
    }

    /// A member has heard the client, with which it has agreed on this timeout. False when the session is not alive.
    pub fn touch(&mut self, id: SessionId, timeout_ms: i32, now_ms: i64) -> bool {
        let Some(session) = self.sessions.get_mut(&id).filter(|session| !session.touch.is_closing()) else {
            return false;
        };
        session.touch.touch(now_ms);
        // Where the client has come to this server since, it has agreed on the timeout here.
        let agreed_here = session.owner == Some(0);
        if !agreed_here && std::mem::replace(&mut session.timeout_ms, timeout_ms) != timeout_ms {
            self.renew(id);
        }
        true
    }

    /// Sessions that were heard here since the last such question, with their timeouts, also by connections that are gone since then:
    /// their clients may come back.
    pub fn heard(&mut self) -> Vec<(SessionId, i32)> {
        let mut heard = Vec::new();
        self.here.retain(|id| {
            let Some(session) = self.sessions.get_mut(id) else { return false };
            // Not by the time of the question: a touch has the time at which a reactor's turn began, and may come later than that.
            let last_ms = Some(session.touch.last_ms.load(Ordering::Relaxed));
            if std::mem::replace(&mut session.told_ms, last_ms) != last_ms {
                heard.push((*id, session.timeout_ms));
            }
            session.is_connected
        });
        heard
    }

    /// The connection is gone; the session stays.
    pub fn unbind(&mut self, id: SessionId, connection: ConnectionKey) {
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
        for id in &self.here {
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
        self.here.iter().filter_map(move |id| {
            let session = self.sessions.get(id)?;
            Some(Connected {
                id: *id,
                connection: self.connection(*id)?,
                timeout_ms: session.timeout_ms,
                heard_ms: session.touch.last_ms.load(Ordering::Relaxed),
                reported_ms: session.told_ms,
                has_moved: session.has_moved || self.has_left(*id, me),
                is_answered: session.touch.is_answered.load(Ordering::Relaxed),
            })
        })
    }

    /// Takes over the connections of the `old` table, with full timeouts. Sessions that are unknown here go to `others`.
    pub(crate) fn inherit(&mut self, old: SessionTable, mut others: Option<&mut SessionTable>, now_ms: i64) {
        for (id, session) in old.sessions.into_iter().filter(|(_, it)| it.is_connected && !it.touch.is_closing()) {
            let table = if self.sessions.contains_key(&id) { Some(&mut *self) } else { others.as_deref_mut() };
            let Some(table) = table else { continue };
            table.track(id, session.timeout_ms, now_ms);
            session.touch.touch(now_ms);
            let due_ms = table.sessions[&id].due_ms;
            table.sessions.insert(id, Session { due_ms, owner: None, told_ms: None, ..session });
            table.here.insert(id);
            table.renew(id);
        }
    }

    /// A local session becomes one of this table, with its connection and all. Returns its timeout.
    pub fn upgrade(&mut self, id: SessionId, local: &mut SessionTable) -> Option<i32> {
        let session = local.sessions.get(&id).filter(|session| !session.touch.is_closing())?;
        let (timeout_ms, due_ms) = (session.timeout_ms, session.due_ms);
        local.leave_bucket(id, due_ms);
        let session = local.sessions.remove(&id)?;
        if local.here.remove(&id) {
            self.here.insert(id);
        }
        self.due.entry(due_ms).or_default().insert(id);
        self.sessions.insert(id, session);
        Some(timeout_ms)
    }

    /// The connection that has a session now.
    pub fn connection(&self, id: SessionId) -> Option<ConnectionKey> {
        self.sessions.get(&id).filter(|session| session.is_connected)?.connection
    }

    /// The connection that has a session now, or had it last.
    pub(crate) fn last_connection(&self, id: SessionId) -> Option<ConnectionKey> {
        self.sessions.get(&id)?.connection
    }

    /// A client wants its session back. The caller has closed the old connection already, as the original does even
    /// before it looks at the password.
    pub fn attach(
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
        let touch = session.touch.clone();
        self.here.insert(id);
        self.renew(id);
        Some(Attached { touch })
    }

    /// May this session still ask for something?
    pub fn standing(&self, id: SessionId) -> Standing {
        match self.sessions.get(&id) {
            None => Standing::Unknown,
            Some(session) if session.touch.is_closing() => Standing::Closing,
            Some(_) => Standing::Alive,
        }
    }

    /// The session ends soon: its closeSession is on its way.
    pub fn set_closing(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.touch.closing.store(true, Ordering::Relaxed);
            let due_ms = session.due_ms;
            self.leave_bucket(id, due_ms);
        }
    }

    /// The session has ended. Returns the connection it had.
    pub fn remove(&mut self, id: SessionId) -> Option<ConnectionKey> {
        self.here.remove(&id);
        let session = self.sessions.remove(&id)?;
        session.touch.closing.store(true, Ordering::Relaxed);
        self.leave_bucket(id, session.due_ms);
        session.connection.filter(|_| session.is_connected)
    }

    /// Sessions that were not heard in time, marked as closing, in the order of their buckets.
    pub fn expire(&mut self, now_ms: i64) -> Vec<SessionId> {
        std::iter::from_fn(|| self.expire_next(now_ms)).collect()
    }

    /// The first of them. The others live on until they are asked for: their clients may come back.
    pub fn expire_next(&mut self, now_ms: i64) -> Option<SessionId> {
        self.expire_next_unless(now_ms, |_| None)
    }

    /// The same, but the timeout of a session that would expire counts from `renewed_ms`, if that is later.
    pub(crate) fn expire_next_unless(
        &mut self,
        now_ms: i64,
        renewed_ms: impl Fn(SessionId) -> Option<i64>,
    ) -> Option<SessionId> {
        while let Some((_, bucket)) = self.due.first_key_value().filter(|(due_ms, _)| **due_ms <= now_ms) {
            let id = *bucket.first().expect("a bucket goes with the last session in it");
            self.renew(id);
            if self.sessions[&id].due_ms <= now_ms
                && let Some(at_ms) = renewed_ms(id)
            {
                self.touch_no_earlier(id, at_ms);
                self.renew(id);
            }
            if self.sessions[&id].due_ms <= now_ms {
                self.set_closing(id);
                return Some(id);
            }
        }
        None
    }

    /// Looks at so many due sessions behind the one that was looked at last, and gives those that were heard meanwhile another bucket:
    /// [`SessionTable::expire_next`] need not pass them by. Returns where there may be more.
    pub fn renew_due(&mut self, now_ms: i64, last: DueSession, most: usize) -> Option<DueSession> {
        let behind = |due_ms| if due_ms == last.0 { Bound::Excluded(last.1) } else { Bound::Unbounded };
        let due = self.due.range(last.0..=now_ms.max(last.0));
        let due =
            due.flat_map(|(due_ms, bucket)| bucket.range((behind(*due_ms), Bound::Unbounded)).map(|id| (*due_ms, *id)));
        let due: Vec<_> = due.take(most).collect();
        due.iter().for_each(|(_, id)| self.renew(*id));
        due.last().copied().filter(|_| due.len() == most)
    }

    /// When the next bucket is due.
    pub fn next_due_ms(&self) -> Option<i64> {
        self.due.first_key_value().map(|(due, _)| *due)
    }

    /// Sessions by the instant at which they expire if they are not heard, in order.
    pub fn by_expiry(&self) -> BTreeMap<i64, Vec<SessionId>> {
        let mut buckets: BTreeMap<i64, Vec<SessionId>> = BTreeMap::new();
        for (due, id) in self.expiries() {
            buckets.entry(due).or_default().push(id);
        }
        buckets.values_mut().for_each(|ids| ids.sort_unstable());
        buckets
    }

    /// The expiry time and id of each session that is not closing, in no order.
    pub(crate) fn expiries(&self) -> impl Iterator<Item = (i64, SessionId)> {
        let open = self.sessions.iter().filter(|(_, session)| !session.touch.is_closing());
        open.map(|(id, session)| {
            (self.due_after(session.touch.last_ms.load(Ordering::Relaxed), session.timeout_ms), *id)
        })
    }

    /// Sessions known.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// No session at all.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// The first tick that lies wholly behind the timeout: a session lives between timeout and timeout + tick.
    fn due_after(&self, touched_ms: i64, timeout_ms: i32) -> i64 {
        ((touched_ms + i64::from(timeout_ms)).div_euclid(self.tick_ms) + 1) * self.tick_ms
    }

    fn renew(&mut self, id: SessionId) {
        let session = &self.sessions[&id];
        let before = session.due_ms;
        let due_ms = self.due_after(session.touch.last_ms.load(Ordering::Relaxed), session.timeout_ms);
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
    fn a_session_dies_between_its_timeout_and_a_tick_later() {
        let mut table = SessionTable::new(500, 1);
        table.track(9, 1000, 100);
        assert_eq!(table.next_due_ms(), Some(1500));
        assert!(table.expire(1499).is_empty());
        assert_eq!(table.expire(1500), [9]);
        assert_eq!(table.standing(9), Standing::Closing);
        assert!(table.expire(9999).is_empty(), "it expires once");
    }

    #[test]
    fn of_many_that_expire_those_that_wait_may_come_back() {
        let mut table = SessionTable::new(500, 1);
        (1..=5).for_each(|id| drop(table.track(id, 1000, 100)));
        assert_eq!([table.expire_next(1500), table.expire_next(1500)], [Some(1), Some(2)]);
        assert!(table.attach(4, Some(&session::password(4)), 1000, CONNECTION, 1600).is_some());
        assert_eq!(table.expire(1500), [3, 5]);
        assert_eq!(table.expire(3000), [4]);
    }

    #[test]
    fn those_that_were_heard_are_found_a_few_at_a_time() {
        let mut table = SessionTable::new(500, 1);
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

    /// A start may take longer than sessions last.
    #[test]
    fn nobody_expires_for_the_time_in_which_nobody_could_speak() {
        let mut table = SessionTable::new(500, 1);
        table.track(9, 1000, 0);
        table.touch_all(60_000);
        assert!(table.expire(60_500).is_empty());
        assert_eq!(table.expire(61_500), [9]);
    }

    #[test]
    fn a_touch_postpones_without_the_table_being_told() {
        let mut table = SessionTable::new(500, 1);
        let touch = table.track(9, 1000, 0);
        touch.touch(1400);
        assert!(table.expire(1500).is_empty());
        assert!(table.expire(2000).is_empty());
        assert_eq!(table.expire(2500), [9]);
    }

    #[test]
    fn a_member_that_has_agreed_on_another_timeout_says_so_with_each_touch() {
        let mut table = SessionTable::new(500, 1);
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
    fn who_was_heard_and_is_gone_is_told_once() {
        let mut table = SessionTable::new(500, 1);
        table.track(8, 1000, 0);
        table.track(9, 1000, 0);
        table.bind(9, CONNECTION);
        assert!(table.touch(9, 1000, 700));
        table.unbind(9, CONNECTION);
        assert_eq!(table.heard(), [(9, 1000)]);
        assert!(table.heard().is_empty());
    }

    /// A reactor looks at the clock when its turn begins, and a turn takes time.
    #[test]
    fn who_is_heard_in_a_turn_that_began_before_the_question_is_told_with_the_next() {
        let mut table = SessionTable::new(500, 1);
        let touch = table.track(9, 1000, 0);
        table.bind(9, CONNECTION);
        touch.touch(1004);
        assert_eq!(table.heard(), [(9, 1000)]);
        assert!(table.heard().is_empty());
        touch.touch(1000);
        assert_eq!(table.heard(), [(9, 1000)]);
    }

    #[test]
    fn only_the_right_password_brings_a_session_back_and_its_timeout_counts() {
        let mut table = SessionTable::new(500, 1);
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
        let (mut global, mut local) = (SessionTable::new(500, 1), SessionTable::new(500, 1));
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

    #[test]
    fn ids_of_living_sessions_are_not_given_again() {
        let mut table = SessionTable::new(500, 5);
        table.track(5, 1000, 0);
        assert_eq!(table.next_id(), 6);
    }
}
