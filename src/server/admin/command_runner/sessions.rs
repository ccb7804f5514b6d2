//! Lists, disconnects, expires and blocks the sessions of this server. It may wait for the core, so it runs on a worker.

use super::listing::in_steps;
use super::{CommandRunner, JsonList, Viewer};
use crate::policy::guard::ClientPattern;
use crate::reactor::messages::Delivery;
use crate::reactor::{Bar, CloseReason, Connection, Reactor, Submission, Wanted};
use crate::server::driver::Driver;
use crate::server::locked;
use crate::server::threads::blocking;
use crate::state::engine::{ConnectionKey, Standing};
use crate::state::tree::{Node, Owner, Tree};
use crate::survey::{PastClient, Session};
use crate::wire::proto::OpCode;
use crate::wire::proto::session::SessionId;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

/// The most paths, and bytes of paths, in one list of a session.
const PATHS_MAX: usize = 1_000;
const PATH_BYTES_MAX: usize = 1 << 20;
/// The most addresses and identities that can be blocked by command. Each handshake is compared with all.
const BLOCKS_MAX: usize = 1_000;
/// The digits that end the name of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;
/// How long a socket may take to close, and a closeSession to commit.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(2);
/// Covers both waits, and the command's visits to the other members.
const EXPIRY_BAR_MS: i64 = 60_000;
/// A moved session is sent on for this share of its timeout. A client that knows no other member then returns in time.
const REBALANCE_BAR_PERCENT: i64 = 20;
const REBALANCE_BAR_MAX_MS: i64 = 5_000;
/// The Java client may take two seconds to reconnect.
const MOVABLE_TIMEOUT_MIN_MS: i32 = 4_000;
/// Connections are numbered from 1, so the reply to this one is dropped.
const NO_CONNECTION: ConnectionKey = ConnectionKey { reactor: 0, number: 0 };

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::server) enum Selection {
    /// Those with a connection to this server.
    Connected,
    /// Also the other global sessions.
    All,
    /// With its paths.
    One(SessionId),
}

/// Why sessions are disconnected, which decides how long they may not return.
#[derive(Clone, Copy)]
pub(in crate::server) enum Purpose {
    Disconnect,
    Rebalance,
    Expire,
}

impl Purpose {
    fn bar(self, timeout_ms: i32, now_ms: i64) -> Bar {
        let (reason, ms) = match self {
            Purpose::Disconnect => (CloseReason::Disconnected, 0),
            Purpose::Rebalance => {
                (CloseReason::Rebalanced, REBALANCE_BAR_MAX_MS.min(i64::from(timeout_ms) * REBALANCE_BAR_PERCENT / 100))
            }
            Purpose::Expire => (CloseReason::ExpiredByOperator, EXPIRY_BAR_MS),
        };
        Bar { reason, until_ms: now_ms + ms }
    }
}

fn some_paths(paths: impl Iterator<Item = String>) -> Vec<String> {
    let mut bytes = 0;
    let fits = |path: &String| {
        bytes += path.len();
        bytes <= PATH_BYTES_MAX
    };
    BTreeSet::from_iter(paths.take(PATHS_MAX).take_while(fits)).into_iter().collect()
}

fn connected(reactor: &Reactor, selection: Selection, member: i64, now_ms: i64) -> Vec<(SessionId, Session)> {
    let watches: HashMap<_, _> = reactor.watches().paths_by_connection().collect();
    let is_single = matches!(selection, Selection::One(_));

    let describe = |(number, connection): (_, &Connection)| {
        let id = connection.session().filter(|id| !is_single || selection == Selection::One(*id))?;
        let mut address = connection.remote();
        address.set_ip(address.ip().to_canonical());

        Some((
            id,
            Session {
                member: Some(member),
                address: Some(address.to_string()),
                port: Some(connection.transport.port),
                tls: Some(connection.transport.is_tls),
                certificate_expiry_ms: connection.transport.certificate_expiry_s.map(|seconds| seconds * 1_000),
                identities: connection.public_names(&reactor.settings().policy),
                timeout_ms: connection.timeout_ms(),
                requests: connection.stats().received,
                connected_ms: now_ms - connection.stats().established_ms,
                watches: watches.get(&number).copied().unwrap_or(0),
                can_move: !connection.is_clickhouse && connection.timeout_ms() >= MOVABLE_TIMEOUT_MIN_MS,
                watched_paths: is_single.then(|| some_paths(reactor.watches().paths_of(number).map(String::from))),
                ..Session::default()
            },
        ))
    };
    reactor.connections().filter_map(describe).collect()
}

/// The session of a connection, also while that is closing.
fn session_of(connection: &Connection) -> Option<SessionId> {
    connection.session().or_else(|| connection.close_reason()?.1)
}

/// The owner of an ephemeral znode. For the parent of a lock or an election, that of the first ephemeral child.
fn owner(tree: &Tree, path: &str) -> Result<(SessionId, String), String> {
    let session = |node: &Node| if let Owner::Session(session) = tree.owner(node) { Some(session) } else { None };
    let id = tree.find(path).ok_or_else(|| format!("the znode {path} does not exist"))?;

    let owned =
        [&id].into_iter().chain(tree.node(id).children()).filter_map(|id| Some((session(tree.node(*id))?, *id)));
    let first = owned.min_by_key(|(_, id)| {
        let node = tree.node(*id);
        let number = node.name_bytes().last_chunk::<SEQUENCE_DIGITS>().filter(|end| end.iter().all(u8::is_ascii_digit));
        (number.is_none(), number, node.stat.czxid)
    });
    first
        .map(|(session, id)| (session, tree.path(id)))
        .ok_or_else(|| format!("neither {path} nor any of its children is ephemeral"))
}

impl CommandRunner {
    /// The session that holds a znode, and the path of its ephemeral znode.
    pub(in crate::server) fn owner_of(&self, path: &str) -> Result<(SessionId, String), String> {
        self.driver.tree.read(|tree| owner(tree, path))
    }

    /// The field `sessions` of a [`crate::survey::SessionListing`].
    pub(in crate::server) async fn sessions(&self, selection: Selection) -> JsonList {
        let member = self.settings.server_id;
        let found =
            self.query_reactors(move |reactor, driver| connected(reactor, selection, member, driver.clock.now_ms()));
        let found = found.await;
        let connected = HashMap::<_, _>::from_iter(found.iter().flatten().map(|(id, session)| (*id, session)));

        let mut ids: Vec<_> = self.driver.tree.read(|tree| match selection {
            Selection::Connected => Vec::new(),
            Selection::All => tree.sessions().keys().copied().collect(),
            Selection::One(id) => vec![id],
        });
        ids.extend(connected.keys());
        ids.sort_unstable();
        ids.dedup();

        let mut list = JsonList::new("sessions");
        in_steps(&self.driver.tree, ids, |tree, id| {
            let mut session = match (connected.get(&id), tree.sessions().get(&id)) {
                (Some(session), _) => Session::clone(session),
                (None, Some(timeout_ms)) => Session { timeout_ms: *timeout_ms, ..Session::default() },
                (None, None) => return true,
            };
            session.id = format!("{id:#x}");
            session.ephemerals = tree.ephemerals(id).count();
            session.can_move &= tree.sessions().contains_key(&id);
            if selection == Selection::One(id) {
                session.ephemeral_paths = Some(some_paths(tree.ephemerals(id).map(|node| tree.path(node))));
            }

            list.push(&session);
            true
        });
        list
    }

    /// The files are read on another thread, so that a hung disk does not hold up the other commands for an incident.
    pub(in crate::server) async fn past_clients(&self) -> Result<JsonList, String> {
        let config = self.driver.live.config();
        if !config.history_record_clients {
            return Err("it has history.recordClients=false".into());
        }

        let read = blocking(move || {
            let mut list = JsonList::new("past");
            PastClient::read(&config.data_dir, |entry| list.push(&entry)).map(|()| list)
        });
        tokio::time::timeout(TIMEOUT, read).await.ok().and_then(Result::ok).ok_or("its disk does not answer")?
    }

    pub(in crate::server) async fn blocked(&self) -> Vec<String> {
        let lists =
            self.query_reactors(|reactor, _| Vec::from_iter(reactor.exclusions.blocked().map(ToString::to_string)));
        lists.await.pop().unwrap_or_default()
    }

    /// Whether the client port would refuse this caller.
    pub(in crate::server) fn is_blocked(&self, caller: &Viewer) -> bool {
        let Some(address) = caller.address() else { return false };
        let names = Vec::from_iter(caller.identities.iter().map(|id| caller.policy.public_name(id)));

        let configured =
            ClientPattern::parse_list(&self.driver.live.config().blocked_clients.clone()).unwrap_or_default();
        let matches = |pattern: &ClientPattern| pattern.matches(address, &names);
        configured.iter().any(matches) || locked(&self.blocks).iter().any(matches)
    }

    /// Until the server restarts.
    pub(in crate::server) async fn block(&self, pattern: ClientPattern) -> Result<(), String> {
        let blocks = locked(&self.blocks).len();
        if blocks >= BLOCKS_MAX {
            return Err(format!("{blocks} clients are blocked already; block a network instead"));
        }

        locked(&self.blocks).insert(pattern.clone());
        self.query_reactors(move |reactor, _| reactor.exclusions.block(pattern.clone())).await;
        Ok(())
    }

    pub(in crate::server) async fn unblock(&self, pattern: ClientPattern) {
        locked(&self.blocks).remove(&pattern);
        self.query_reactors(move |reactor, _| reactor.exclusions.unblock(&pattern)).await;
    }

    /// Returns the number of connections that it closes. For an expiry, it returns when their sockets are closed.
    pub(in crate::server) async fn disconnect(
        &self,
        sessions: &[SessionId],
        purpose: Purpose,
    ) -> Result<usize, String> {
        let now_ms = self.driver.clock.now_ms();
        let bars: HashMap<_, _> = self.driver.tree.read(|tree| {
            sessions
                .iter()
                .map(|id| (*id, purpose.bar(tree.sessions().get(id).copied().unwrap_or(0), now_ms)))
                .collect()
        });

        let close = move |reactor: &mut Reactor, driver: &Driver| {
            bars.iter()
                .filter(|(_, bar)| bar.until_ms > now_ms)
                .for_each(|(id, bar)| reactor.exclusions.bar(*id, *bar));

            let mut delivery = Delivery::default();
            let mut closing = Vec::new();
            for (number, connection) in reactor.connections() {
                if let Some(bar) = session_of(connection).and_then(|id| bars.get(&id)) {
                    delivery.close(number, bar.reason);
                    closing.push(reactor.key(number));
                }
            }

            if let Some(mailbox) = closing.first().map(|key| &driver.mailboxes[usize::from(key.reactor)]) {
                mailbox.deliver(delivery);
                mailbox.wake();
            }
            closing
        };
        let closing = self.query_reactors(close).await.concat();

        let count = closing.len();
        if matches!(purpose, Purpose::Expire) {
            tokio::time::timeout(TIMEOUT, self.await_closed(closing))
                .await
                .map_err(|_| "the connection has not closed yet")?;
        }
        Ok(count)
    }

    async fn await_closed(&self, connections: Vec<ConnectionKey>) {
        for key in connections {
            let has_it = move |reactor: &mut Reactor, _: &Driver| {
                reactor.key(key.number) == key && reactor.connection(key.number).is_some()
            };
            while self.query_reactors(has_it).await.contains(&true) {
                tokio::time::sleep(POLL).await;
            }
        }
    }

    /// Closes the session's connection to this server, and only then the session. That is an ordinary closeSession,
    /// which any leader accepts from any member.
    pub(in crate::server) async fn expire(&self, session: SessionId) -> Result<(), String> {
        let exists = || {
            self.driver.member(|member| {
                member.engine().is_local(session) || member.engine().sessions.standing(session) != Standing::Unknown
            })
        };
        if !exists() {
            return Err(format!("there is no session {session:#x}"));
        }
        self.disconnect(&[session], Purpose::Expire).await?;

        let generation = self.query_reactors(|reactor, _| reactor.generation()).await.pop().unwrap_or(0);
        let what = Wanted::Write {
            session,
            xid: i32::MAX,
            op: OpCode::CLOSE_SESSION,
            body: [].into(),
            identities: [].into(),
            reads: Vec::new(),
        };
        self.driver.submit(generation, &mut vec![Submission { connection: NO_CONNECTION, what }]);

        let ended = async {
            // Without a leader, the tree may hold transactions that are not committed.
            while exists() || !self.is_serving() {
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(TIMEOUT, ended).await.map_err(|_| "no leader has closed the session yet; try again".into())
    }
}
