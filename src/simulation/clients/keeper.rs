//! The requests of a client that speaks ClickHouse Keeper's dialect, and the checks of its reads. `check::keeper` checks
//! its writes.

use super::requests::{Pending, Request, Write, acl, put_create};
use super::watches::Kind;
use crate::simulation::check::Found;
use crate::simulation::coverage::Situation;
use crate::simulation::world::World;
use crate::wire::jute::{Decode, DecodeError, Encode, Reader, Text, put_text};
use crate::wire::proto::keeper::STAT_BYTES;
use crate::wire::proto::records::{GetDataResponse, MULTI_END, MultiHeader, PathWatchRequest, Stat};
use crate::wire::proto::txn::CreateKind;
use crate::wire::proto::{ErrorCode, OpCode, Zxid};
use bytes::Bytes;

/// The subtree that only these clients change, sorted.
const SUBTREE: [&str; 4] = ["/k", "/k/a", "/k/a/x", "/k/b"];
/// Nodes that other clients change too. The last one is ephemeral.
const SHARED: [&str; 3] = ["/n0", "/n1", "/e0"];
/// CHECK_NOT_EXISTS, in the first byte of the flags.
const WRITE_FLAG: u8 = 0x20;

/// What the server has offered to the current connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Offer {
    #[default]
    Nothing,
    Reads,
    Writes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    pub op: OpCode,
    pub path: &'static str,
    /// The version, the limit, the create flags or the watch flag. For checkStat, the number of children.
    pub number: i32,
}

/// One operation by itself, or several in a multi or a multiRead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    pub operations: Vec<Operation>,
    pub data: Bytes,
}

impl Batch {
    pub fn is_multi(&self) -> bool {
        self.operations.len() > 1
    }

    pub fn is_ephemeral(&self) -> bool {
        matches!(self.operations[..], [Operation { op: OpCode::CREATE_IF_NOT_EXISTS, number: 1, .. }])
    }

    pub fn encode(&self, multi: OpCode, body: &mut Vec<u8>) -> OpCode {
        for &Operation { op, path, number } in &self.operations {
            if self.is_multi() {
                MultiHeader { op: op.0, done: false, err: -1 }.encode(body);
            }
            if matches!(op, OpCode::CREATE | OpCode::CREATE_IF_NOT_EXISTS) {
                let kind = if number == 1 { CreateKind::Ephemeral } else { CreateKind::Persistent };
                put_create(path, &self.data, kind, &acl(0), body);
                continue;
            }
            put_text(body, path);
            match op {
                OpCode::EXISTS | OpCode::GET_DATA => body.push(number as u8),
                OpCode::FILTERED_LIST => body.extend([number as u8, 1]),
                OpCode::LIST_WITH_DATA => body.extend([number as u8, 0, 0, 1]),
                OpCode::CHECK_STAT => {
                    let any = Stat::decode(&mut Reader::unlimited(&[0xff; STAT_BYTES])).expect("a whole stat");
                    (-1i32).encode(body);
                    Stat { num_children: number, ..any }.encode(body);
                }
                _ => number.encode(body),
            }
        }
        if !self.is_multi() {
            return self.operations[0].op;
        }
        MULTI_END.encode(body);
        multi
    }
}

impl World {
    /// Sends a request of the dialect now and then. Returns whether it did.
    pub(super) fn send_keeper_request(&mut self, c: usize, is_reader: bool) -> bool {
        if !self.plan.settings.keeper_extensions || c == 1 || self.clients[c].is_read_only || self.chance(0.6) {
            return false;
        }
        let (offer, count) = (self.clients[c].offer, [1, 1, 2, 4][self.index(4)]);
        if offer == Offer::Nothing {
            let body = PathWatchRequest { path: Some("/keeper/feature_flags".into()), watch: false }.to_bytes();
            self.request(c, Request::KeeperFlags, OpCode::GET_DATA, &body);
        } else if offer == Offer::Writes && !is_reader && self.chance(0.7) {
            self.clients[c].counter += 1;
            let data = Bytes::from(format!("{c}.{}", self.clients[c].counter));
            let operations = (0..count).map(|_| self.draw_keeper_write(count > 1)).collect();
            self.write(c, Write::Keeper(Batch { operations, data }));
        } else {
            let operations = (0..count).map(|_| self.draw_keeper_read(count > 1)).collect();
            let (batch, mut body) = (Batch { operations, data: Bytes::new() }, Vec::new());
            let op = batch.encode(OpCode::MULTI_READ, &mut body);
            self.request(c, Request::KeeperRead(batch), op, &body);
        }
        true
    }

    fn draw_keeper_write(&mut self, is_multi: bool) -> Operation {
        let path =
            if self.chance(0.8) { SUBTREE[self.index(4)] } else { SHARED[self.index(3 - usize::from(is_multi))] };
        let small = self.index(3) as i32 - 1;
        let (op, number) = match self.index(12) {
            0 => (OpCode::CHECK_NOT_EXISTS, small),
            1 => (OpCode::CHECK_STAT, small),
            2 => (OpCode::TRY_REMOVE, small),
            3 | 4 => (OpCode::REMOVE_RECURSIVE, [1, 2, 100, 100][self.index(4)]),
            5 if is_multi => (OpCode::CREATE, 0),
            _ => (OpCode::CREATE_IF_NOT_EXISTS, i32::from(path == SHARED[2])),
        };
        Operation { op, path, number }
    }

    fn draw_keeper_read(&mut self, is_multi: bool) -> Operation {
        let (parent, node, watch) = (SUBTREE[self.index(2)], SHARED[self.index(3)], self.index(2) as i32);
        let (op, path, number) = match self.index(if is_multi { 5 } else { 3 }) {
            0 => (OpCode::FILTERED_LIST, parent, watch),
            1 => (OpCode::LIST_WITH_DATA, parent, watch),
            2 => (OpCode::LIST_RECURSIVE, parent, 100),
            3 => (OpCode::EXISTS, node, watch),
            _ => (OpCode::GET_DATA, node, watch),
        };
        Operation { op, path, number }
    }

    pub(super) fn receive_keeper_flags(&mut self, c: usize, reply: &mut Reader<'_>) {
        match reply.buffer() {
            Ok(Some([first, _])) if first & WRITE_FLAG != 0 => self.clients[c].offer = Offer::Writes,
            Ok(Some([_, _])) => self.clients[c].offer = Offer::Reads,
            other => self.history.fail(format!("client {c}: the feature flags are {other:?}")),
        }
    }

    /// All results must show the tree at `zxid`. The client had seen `before`.
    pub(super) fn check_keeper_read(
        &mut self,
        c: usize,
        (batch, pending): (&Batch, &Pending),
        (error, reply): (ErrorCode, &mut Reader<'_>),
        (zxid, before): (Zxid, Zxid),
    ) {
        self.reach(Situation::KeeperRead);
        for &Operation { op, path, number } in &batch.operations {
            let alone = MultiHeader { op: op.0, done: false, err: error.0 };
            let header = if batch.is_multi() { MultiHeader::decode(reply).unwrap_or(MULTI_END) } else { alone };
            let found = match ErrorCode(header.err) {
                ErrorCode::OK => self.keeper_result(op, path, reply, zxid).ok(),
                error => (error == ErrorCode::NO_NODE).then_some(Found::Nothing),
            };
            let Some(found) = found.filter(|_| header.op == op.0) else {
                return self.history.fail(format!("client {c}: {op} of {path} has the bad result {header:?}"));
            };
            if self.plan.linearizable.iter().any(|prefix| prefix == path) {
                self.clients[c].synced = Some(pending.acknowledged);
            }
            self.check_read(c, path, &found, zxid, before);
            let kind = match (op, found) {
                (_, Found::Nothing) => (op == OpCode::EXISTS).then_some(Kind::Exist),
                (OpCode::EXISTS | OpCode::GET_DATA, _) => Some(Kind::Data),
                _ => Some(Kind::Child),
            };
            kind.filter(|_| number == 1).into_iter().for_each(|kind| self.watches_from(c, path, kind, zxid));
        }
    }

    /// Reads a successful result, and checks what it says about the descendants of `top`.
    fn keeper_result(
        &mut self,
        op: OpCode,
        top: &str,
        reply: &mut Reader<'_>,
        zxid: Zxid,
    ) -> Result<Found, DecodeError> {
        let data = |data: Option<&[u8]>| Found::Data(Bytes::copy_from_slice(data.unwrap_or_default()));
        let names: Vec<Text<'_>> = match op {
            OpCode::EXISTS => return Stat::decode(reply).map(|_| Found::Exists),
            OpCode::GET_DATA => return GetDataResponse::decode(reply).map(|response| data(response.data)),
            _ => reply.list()?.unwrap_or_default(),
        };
        let (is_recursive, prefix) = (op == OpCode::LIST_RECURSIVE, format!("{top}/"));
        let omitted = if is_recursive { "" } else { &prefix };
        let mut paths = Vec::from_iter(names.iter().flatten().map(|name| format!("{omitted}{name}")));
        reply.take(if is_recursive { 0 } else { STAT_BYTES })?;
        if op == OpCode::LIST_WITH_DATA {
            let (_stats, _count) = (reply.list::<Stat>()?, reply.int()?);
            for path in &paths {
                self.history.check_read(path, &data(reply.buffer()?), zxid);
            }
        }
        paths.sort();
        let is_listed =
            |path: &&str| path.strip_prefix(&prefix).is_some_and(|rest| is_recursive || !rest.contains('/'));
        let expected = SUBTREE.into_iter().filter(is_listed).filter(|path| self.history.value(path, zxid).is_some());
        if !expected.eq(paths.iter().map(String::as_str)) {
            self.history.fail(format!("D14: {op} of {top} at {zxid} gives {paths:?}"));
        }
        Ok(Found::Exists)
    }
}
