//! The one order of committed transactions, and the reference tree that it produces. What servers apply and what
//! clients are told is compared with it.

use super::writes::Requests;
use crate::config::Ensemble;
use crate::consensus::membership::parse;
use crate::consensus::zab::{ServerId, Voters};
use crate::disk;
use crate::disk::procedures::SnapshotStream;
use crate::reactor::{event, put_write_reply};
use crate::simulation::coverage::Situation;
use crate::simulation::plan::{Plan, Sessions, empty_tree};
use crate::state::engine::Replay;
use crate::state::tree::{Change, ChangeKind, Tree, Walk};
use crate::wire::jute::{Decode, Reader};
use crate::wire::proto::acl::Acl;
use crate::wire::proto::path::CONFIG;
use crate::wire::proto::records::ReplyHeader;
use crate::wire::proto::session::SessionId;
use crate::wire::proto::txn::{CreateKind, CreateTxn, Txn, TxnHeader, TxnRecord};
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use bytes::Bytes;
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeMap;

/// An ephemeral node whose session no server knows, as a Java server's snapshot may have one.
const ORPHAN: &str = "/orphan";
pub(super) const ORPHAN_SESSION: SessionId = 0x77;

/// A server, and the number of the role in which it leads.
type Leader = (usize, u64);

#[derive(Debug, Clone)]
pub(crate) struct Committed {
    pub zxid: Zxid,
    record: Bytes,
    /// The tree's digest after the transaction.
    digest: u64,
    /// The frame that its client must receive.
    pub(super) reply: Vec<u8>,
}

/// A change as a watch reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    pub zxid: Zxid,
    /// The type of the event.
    pub event: i32,
    pub path: String,
}

/// The result of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Found {
    Nothing,
    Exists,
    Data(Bytes),
    /// Sorted.
    Children(Vec<String>),
}

pub(crate) struct History {
    pub committed: Vec<Committed>,
    /// The committed configurations, from the first on.
    configurations: BTreeMap<Zxid, Ensemble>,
    pub tree: Tree,
    /// Every value that a node has had, and since when.
    values: BTreeMap<String, Vec<(Zxid, Option<Bytes>)>>,
    /// Everything that a watch could report, in order.
    pub seen: Vec<Seen>,
    /// Each proposal, with the number of the role in which it was made.
    proposals: HashMap<Zxid, (Bytes, u64)>,
    /// The sessions whose close was proposed.
    pub closing: HashSet<SessionId>,
    /// The sessions whose expiry is committed, so that a rival can see their ephemeral nodes gone.
    pub expired: HashSet<SessionId>,
    /// The server that has entered each epoch as its leader, and the one that has established it.
    leaders: BTreeMap<i64, Leader>,
    established: BTreeMap<i64, Leader>,
    pub(super) requests: Requests,
    pub(super) sessions: Sessions,
    /// The server list of each epoch's leader is the configuration of that epoch.
    grows: bool,
    pub(super) never_used_ms: i64,
    /// The last write that was acknowledged to any client.
    pub acknowledged: Zxid,
    pub reached: Vec<Situation>,
    pub violation: Option<String>,
    /// The newest epoch of a leader that is a quorum alone. It commits its log before it has written that epoch.
    pub sole_epoch: i64,
    /// The proposals that a leader has made while its tree was corrupted.
    pub wrong_digests: HashSet<Zxid>,
    /// The injector has stayed within the fault budget, so there must be one history.
    is_single: bool,
}

/// The tree that all servers have on disk at the beginning.
pub(crate) fn first_tree(plan: &Plan) -> Tree {
    let mut tree = empty_tree();
    if plan.has_orphan {
        let header = TxnHeader { client_id: ORPHAN_SESSION, cxid: 1, zxid: 0, time_ms: 0, op: OpCode::CREATE.0 };
        let (path, acl) = (Some(ORPHAN.into()), Some(Acl::open_unsafe()));
        let create = CreateTxn { path, data: Some(b""), acl, kind: CreateKind::Ephemeral, parent_cversion: 1 };
        tree.apply(&header, &Txn::Create(create), None);
    }
    tree
}

/// The tree of [`History::backup`].
pub(crate) fn read_backup(bytes: &[u8]) -> Tree {
    let mut replay = Replay::new(empty_tree());
    disk::read_stream(bytes, Zxid::ZERO, &mut replay).expect("a whole snapshot");
    replay.tree.restore_done();
    replay.tree
}

impl History {
    pub(crate) fn new(plan: &Plan, first: Ensemble) -> Self {
        let mut history = History {
            committed: Vec::new(),
            configurations: [(Zxid::ZERO, first)].into(),
            tree: first_tree(plan),
            values: BTreeMap::new(),
            seen: Vec::new(),
            proposals: HashMap::new(),
            closing: HashSet::new(),
            expired: HashSet::new(),
            leaders: BTreeMap::new(),
            established: BTreeMap::new(),
            requests: Requests::default(),
            sessions: plan.sessions,
            grows: plan.grows,
            never_used_ms: plan.settings.reaper.never_used_ms,
            acknowledged: Zxid::ZERO,
            reached: Vec::new(),
            violation: None,
            sole_epoch: 0,
            wrong_digests: HashSet::new(),
            is_single: true,
        };
        // A standalone server deletes it at its start, without a transaction.
        if plan.is_standalone {
            history.tree.drop_ephemerals(ORPHAN_SESSION);
        }
        history.record_value(ORPHAN, Zxid::ZERO);
        history
    }

    /// Records the violation of a rule that presumes one history.
    pub(crate) fn fail(&mut self, what: impl Into<String>) {
        if self.is_single {
            self.fail_always(what);
        }
    }

    /// Records a violation. The first one counts.
    pub(crate) fn fail_always(&mut self, what: impl Into<String>) {
        self.violation.get_or_insert_with(|| what.into());
    }

    pub(crate) fn is_single(&self) -> bool {
        self.is_single
    }

    /// The injector exceeds the fault budget. This history ends, and `forks` takes over.
    pub(crate) fn allow_forks(&mut self) {
        self.is_single = false;
        self.expired.clear();
    }

    /// The last transaction that has created a znode or set its data. A reconfig is none, and ephemeral znodes do not count.
    pub(crate) fn last_write(&self) -> Zxid {
        let writes = self.seen.iter().filter(|seen| matches!(seen.event, event::CREATED | event::DATA_CHANGED));
        let last = writes
            .rev()
            .find(|seen| seen.path != crate::wire::proto::path::CONFIG && !super::forks::is_ephemeral(&seen.path));
        last.map_or(Zxid::ZERO, |seen| seen.zxid)
    }

    /// The last configuration that was committed.
    pub(crate) fn configuration(&self) -> &Ensemble {
        self.configurations.last_key_value().expect("the first one stays").1
    }

    /// The leader of `epoch` has activated a configuration. An epoch may begin with one that was only proposed, and whose
    /// transaction is lost: quorums of both configurations have agreed to it.
    pub(crate) fn activated(&mut self, epoch: i64, ensemble: &Ensemble) {
        let start = Zxid(epoch << 32);
        let is_new = (self.configuration().version + 1..=start.0).contains(&ensemble.version)
            || self.grows && Voters::of(self.configuration()) != Voters::of(ensemble);
        if is_new && epoch >= self.newest_epoch() {
            self.configurations.insert(start, ensemble.clone());
        }
    }

    /// The operator has given all servers this list.
    pub(crate) fn replace_configuration(&mut self, ensemble: Ensemble) {
        self.configurations.insert(self.last().next().max(Zxid(self.newest_epoch() << 32)), ensemble);
    }

    pub(crate) fn reconfigurations(&self) -> u64 {
        self.configurations.len() as u64 - 1
    }

    /// A transaction needs a quorum of the configuration before it, and of the one that it makes, if any.
    pub(crate) fn has_quorum(&self, zxid: Zxid, has: impl Fn(ServerId) -> bool + Copy) -> bool {
        let before = self.configurations.range(..zxid).next_back().map(|(_, ensemble)| ensemble);
        before.into_iter().chain(self.configurations.get(&zxid)).all(|ensemble| Voters::of(ensemble).is_quorum(has))
    }

    /// The newest epoch that is established.
    pub(crate) fn newest_epoch(&self) -> i64 {
        self.established.last_key_value().map_or(0, |(epoch, _)| *epoch)
    }

    /// The server that has established it.
    pub(crate) fn newest_leader(&self) -> usize {
        self.established.last_key_value().map_or(0, |(_, (node, _))| *node)
    }

    pub(crate) fn last(&self) -> Zxid {
        self.committed.last().map_or(Zxid::ZERO, |last| last.zxid)
    }

    fn find(&self, zxid: Zxid) -> Option<&Committed> {
        self.committed.binary_search_by_key(&zxid, |committed| committed.zxid).ok().map(|at| &self.committed[at])
    }

    pub(crate) fn is_committed(&self, zxid: Zxid) -> bool {
        self.find(zxid).is_some()
    }

    /// The digest of the tree after this transaction, if it is committed.
    pub(crate) fn digest_at(&self, zxid: Zxid) -> Option<u64> {
        self.find(zxid).map(|committed| committed.digest)
    }

    /// Whether this committed transaction tells a learner which digest its tree must have.
    pub(crate) fn has_digest(&self, zxid: Zxid) -> bool {
        self.find(zxid).is_some_and(|it| TxnRecord::decode(&it.record).is_ok_and(|record| record.digest.is_some()))
    }

    /// I1: an epoch has one leader.
    pub(crate) fn leads(&mut self, epoch: i64, leader: Leader) {
        let other = *self.leaders.entry(epoch).or_insert(leader);
        if other != leader {
            self.fail(format!("I1: epoch {epoch} is led by server {} and by server {}", other.0 + 1, leader.0 + 1));
        }
    }

    /// I2: a quorum has a leader's history.
    pub(crate) fn established(&mut self, epoch: i64, leader: Leader, transactions: &[(Zxid, Bytes)]) {
        let other = *self.established.entry(epoch).or_insert(leader);
        if other != leader {
            self.fail(format!("I2: epoch {epoch} was established by server {} and {}", other.0 + 1, leader.0 + 1));
        }
        // A deposed leader does no harm as long as it commits nothing, which `commit` checks.
        if epoch == self.newest_epoch() {
            self.commit_all(leader.0, transactions);
        }
    }

    /// All of a leader's history is committed, and all that is committed is in it (I9, D1).
    pub(crate) fn commit_all(&mut self, node: usize, transactions: &[(Zxid, Bytes)]) {
        for (at, (zxid, record)) in transactions.iter().enumerate() {
            self.commit(at, *zxid, record, node, None);
        }
        if let Some(lost) = self.committed.get(transactions.len()).map(|lost| lost.zxid) {
            self.fail(format!("I9/D1: server {} leads without {lost}, which was committed", node + 1));
        }
    }

    /// A server takes its transaction number `at` for committed, while it serves in `epoch`.
    pub(crate) fn commit(&mut self, at: usize, zxid: Zxid, record: &Bytes, node: usize, epoch: Option<i64>) {
        let (last, newest) = (self.last(), self.newest_epoch());
        let violation = match (self.committed.get(at), epoch) {
            _ if self.violation.is_some() || !self.is_single => return,
            (Some(known), _) if known.zxid == zxid && is_same(&known.record, record) => return,
            (Some(known), _) => format!("I3: has {zxid} where {} was committed", known.zxid),
            _ if at > self.committed.len() => format!("I6: skips to {zxid}"),
            _ if zxid <= last => format!("I8: commits {zxid} after {last}"),
            (_, Some(epoch)) if epoch < newest => format!("I9: commits {zxid} in epoch {epoch}, after {newest} began"),
            (_, Some(epoch)) if epoch != i64::from(zxid.epoch()) => format!("I9: commits {zxid} in epoch {epoch}"),
            _ => match self.proposals.get(&zxid).map(|(proposed, _)| proposed.clone()) {
                Some(proposed) if is_same(&proposed, record) => return self.apply(zxid, proposed),
                Some(_) => format!("I4: {zxid} is not what was proposed"),
                None => format!("I4: no leader proposed {zxid}"),
            },
        };
        self.fail(format!("server {}: {violation}", node + 1));
    }

    fn apply(&mut self, zxid: Zxid, record: Bytes) {
        let decoded = TxnRecord::decode(&record).expect("a leader has encoded it");
        self.recompute(&decoded);
        match decoded.txn {
            Txn::CloseSession { .. } if decoded.header.cxid == 0 => _ = self.expired.insert(decoded.header.client_id),
            _ => {}
        }
        if let (OpCode::RECONFIG, Txn::SetData { data, .. }) = (OpCode(decoded.header.op), &decoded.txn) {
            let next = parse(data.unwrap_or_default()).expect("a leader has validated it");
            if next.version != zxid.0 {
                self.fail(format!("D12: the configuration made by {zxid} has version {}", Zxid(next.version)));
            }
            self.configurations.insert(zxid, next);
        }
        let (mut changes, mut reply) = (Vec::new(), Vec::new());
        let outcome = self.tree.apply(&decoded.header, &decoded.txn, Some(&mut changes));
        put_write_reply(&mut reply, decoded.header.cxid, zxid, OpCode(decoded.header.op), &outcome);
        for change in &changes {
            self.record_value(&change.path, zxid);
            self.record_events(change);
        }
        let digest = self.tree.digest();
        let has_wrong_digest = decoded.digest.is_some_and(|logged| logged.tree_digest as u64 != digest);
        if has_wrong_digest && !self.wrong_digests.contains(&zxid) {
            self.fail(format!("D11: after {zxid} the digest differs from the leader's"));
        }
        self.committed.push(Committed { zxid, record: record.clone(), digest, reply });
    }

    fn record_value(&mut self, path: &str, zxid: Zxid) {
        let value = self.tree.get(path).map(|node| Bytes::copy_from_slice(node.data().unwrap_or_default()));
        self.values.entry(path.to_owned()).or_default().push((zxid, value));
    }

    fn record_events(&mut self, change: &Change) {
        let (zxid, path) = (change.zxid, &*change.path);
        let own = match change.kind {
            ChangeKind::Created => event::CREATED,
            ChangeKind::Deleted => event::DELETED,
            ChangeKind::DataSet => event::DATA_CHANGED,
        };
        self.seen.push(Seen { zxid, event: own, path: path.to_owned() });
        if change.kind != ChangeKind::DataSet {
            self.seen.push(Seen { zxid, event: event::CHILDREN_CHANGED, path: parent(path).to_owned() });
        }
    }

    /// Records a proposal of the role with this number, and returns whether it is new.
    pub(crate) fn proposed(&mut self, zxid: Zxid, record: &Bytes, role: u64) -> bool {
        match self.proposals.get(&zxid) {
            None => return self.proposals.insert(zxid, (record.clone(), role)).is_none(),
            Some((known, by)) if *by == role && known == record => {}
            Some(_) => self.fail(format!("C2: {zxid} is proposed twice")),
        }
        false
    }

    /// A standalone server assigns the zxids again that a crash has lost.
    pub(crate) fn forget_proposals_after(&mut self, last: Zxid) {
        self.proposals.retain(|zxid, _| *zxid <= last);
    }

    /// The committed tree, as a snapshot stream.
    pub(crate) fn backup(&self) -> Vec<u8> {
        let (mut stream, mut bytes) = (SnapshotStream::default(), Vec::new());
        while stream.step(&self.tree, 64, &mut bytes) {}
        bytes
    }

    /// A backup has replaced the tree.
    pub(crate) fn restore(&mut self, zxid: Zxid, mut tree: Tree) {
        if zxid <= self.last() {
            self.fail(format!("MONOTONE: a backup is restored as {zxid}, after {}", self.last()));
        }
        tree.end_sessions_changed_in(&self.tree);
        tree.replace_at(zxid);
        self.expired.retain(|session| !tree.sessions().contains_key(session));
        self.tree = tree;
        let paths: Vec<String> = self.values.keys().cloned().collect();
        paths.iter().for_each(|path| self.record_value(path, zxid));
        self.committed.push(Committed { zxid, record: Bytes::new(), digest: self.tree.digest(), reply: Vec::new() });
    }

    /// A client receives the reply to a write that it sent when `before` had been acknowledged (D1, D14).
    pub(crate) fn acknowledge(&mut self, session: SessionId, xid: i32, reply: &[u8], before: Zxid) {
        let header = ReplyHeader::decode(&mut Reader::unlimited(reply)).expect("its client has read it");
        let zxid = Zxid(header.zxid);
        let committed = self.find(zxid);
        let record = committed.and_then(|committed| TxnRecord::decode(&committed.record).ok());
        let own = record.filter(|record| record.header.client_id == session && record.header.cxid == xid);
        let (Some(committed), Some(record)) = (committed, own) else {
            return self.fail(format!("D1: {zxid} was acknowledged to session {session:#x}, and is not its write"));
        };
        let error = if let Txn::Error { err } = record.txn { err } else { ErrorCode::OK.0 };
        if header.err != error {
            return self.fail(format!("D14: {zxid} has the result {error}, and its client is told {}", header.err));
        }
        if reply != &committed.reply[4..] {
            return self.fail(format!("D14: the reply to {zxid} does not say what was done"));
        }
        if zxid <= before {
            return self.fail(format!("linearizability: {zxid} was sent after {before} was acknowledged"));
        }
        self.acknowledged = self.acknowledged.max(zxid);
    }

    /// A client is told that its global session has expired (D13).
    pub(crate) fn check_refusal(&mut self, session: SessionId) {
        if self.tree.sessions().contains_key(&session) && !self.closing.contains(&session) {
            self.fail(format!("D13: session {session:#x} is refused, and its close was never proposed"));
        }
    }

    /// D13: every ephemeral node has a session.
    pub(crate) fn check_ephemerals(&mut self, node: usize, tree: &Tree) {
        let is_orphan = |owner: &SessionId| *owner != ORPHAN_SESSION && !tree.sessions().contains_key(owner);
        if let Some(owner) = tree.ephemeral_owners().filter(is_orphan).min() {
            self.fail(format!("server {}: D13: has ephemeral nodes of {owner:#x}, which is closed", node + 1));
        }
    }

    /// Whether everything is gone that expires when there are no clients.
    pub(crate) fn is_cleaned_up(&self) -> bool {
        let tree = &self.tree;
        let stays = |id| {
            let node = tree.node(id);
            !node.children().is_empty() || node.stat.cversion == 0 && self.never_used_ms == 0
        };
        tree.sessions().is_empty()
            && tree.ephemeral_owners().chain(tree.ttls().map(|_| 0)).next().is_none()
            && tree.containers().all(stays)
    }

    /// The index in `seen` of the first event after this transaction.
    pub(crate) fn seen_until(&self, zxid: Zxid) -> usize {
        self.seen.partition_point(|seen| seen.zxid <= zxid)
    }

    /// The start of an epoch stands for the last transaction before it; any other zxid for itself.
    pub(crate) fn last_up_to(&self, zxid: Zxid) -> Zxid {
        if zxid.counter() > 0 {
            return zxid;
        }
        let count = self.committed.partition_point(|committed| committed.zxid <= zxid);
        self.committed[..count].last().map_or(Zxid::ZERO, |last| last.zxid)
    }

    /// The data of a node after this transaction.
    pub(crate) fn value(&self, path: &str, zxid: Zxid) -> Option<&Bytes> {
        value_at(self.values.get(path)?, zxid)
    }

    /// A client has read a node, or its children, from a tree at `zxid` (D14).
    pub(crate) fn check_read(&mut self, path: &str, found: &Found, zxid: Zxid) {
        let is_right = match (found, self.value(path, zxid)) {
            (Found::Children(names), _) => {
                let existing = self.values.iter().filter(|(_, values)| value_at(values, zxid).is_some());
                let children = existing.filter(|(child, _)| parent(child) == path);
                let children = children.filter_map(|(child, _)| child.rsplit('/').next());
                children.chain((path == "/").then_some("zookeeper")).eq(names.iter().map(String::as_str))
            }
            (Found::Data(data), value) => value == Some(data),
            (found, value) => (*found == Found::Exists) == value.is_some(),
        };
        if !is_right {
            self.fail(format!("D14: {path} at {zxid} reads {found:?}; its data is {:?}", self.value(path, zxid)));
        }
    }

    /// The digest of a server's tree once it has applied `count` transactions (D11).
    pub(crate) fn check_digest(&mut self, node: usize, count: usize, digest: u64) {
        let last = count.checked_sub(1).and_then(|at| self.committed.get(at));
        if let Some(zxid) = last.filter(|last| last.digest != digest).map(|last| last.zxid) {
            self.fail(format!("server {}: D11: has another tree after {zxid}", node + 1));
        }
    }
}

fn value_at(values: &[(Zxid, Option<Bytes>)], zxid: Zxid) -> Option<&Bytes> {
    values.iter().rev().find(|(since, _)| *since <= zxid)?.1.as_ref()
}

/// An observer master that refuses a moved session's request tells its observer so in the error transaction that took
/// the request's place, which therefore differs in its xid and error code.
pub(crate) fn is_same(committed: &[u8], other: &[u8]) -> bool {
    let is_rewritten = || {
        let (committed, other) = (TxnRecord::decode(committed).ok()?, TxnRecord::decode(other).ok()?);
        let is_moved = other.txn == Txn::Error { err: ErrorCode::SESSION_MOVED.0 };
        let header = TxnHeader { cxid: other.header.cxid ^ i32::MIN, ..other.header };
        Some(is_moved && committed.header == header)
    };
    committed == other || is_rewritten() == Some(true)
}

pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty()).unwrap_or("/")
}

/// The nodes and sessions of a tree as sorted lines, for comparison.
pub(super) fn dump(tree: &Tree) -> Vec<String> {
    let mut lines = Vec::new();
    let (mut walk, mut more) = (Walk::default(), true);
    while more {
        more = walk.chunk(tree, 64, |path, node| {
            // Each server writes this one itself.
            if path != CONFIG {
                let acl: Option<Vec<Acl>> = tree.acl(node.acl()).map(|list| list.to_vec());
                lines.push(format!("{path} {:?} {acl:?} {:?}", node.data(), node.stat));
            }
        });
    }
    lines.extend(tree.sessions().iter().map(|(id, timeout_ms)| format!("session {id:#x} {timeout_ms}")));
    lines.sort();
    lines
}
